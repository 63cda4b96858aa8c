//! Runs a real S3 server (versitygw) with TLS and one bucket. Its objects are files in a temporary folder.

use crate::controller::{free_address, tail, watchdog};
use crate::pki::KubernetesCa;
use crate::{eventually, paths};
use anyhow::{Context, Result};
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::Stdio;
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

/// A running S3 server, which requires path-style requests. It is killed when it is dropped.
#[derive(Debug)]
pub struct S3 {
    /// Its URL, such as `https://127.0.0.1:20001`.
    pub endpoint: String,
    /// Name of the bucket.
    pub bucket: &'static str,
    /// Region of the signatures.
    pub region: &'static str,
    /// Access key ID.
    pub access_key: String,
    /// Secret access key.
    pub secret_key: String,
    /// The CA of its certificate, as PEM.
    pub ca: String,
    address: SocketAddr,
    /// The server and its watchdog.
    processes: Option<(Child, Child)>,
    folder: TempDir,
}

impl S3 {
    /// Starts a server with an empty bucket, and waits until it listens.
    pub async fn start() -> Result<Self> {
        Self::start_at(Ipv4Addr::LOCALHOST).await
    }

    /// Does the same at another address of loopback than that of the control planes.
    pub async fn start_at(ip: Ipv4Addr) -> Result<Self> {
        let (address, folder) = (
            SocketAddr::from((ip, free_address()?.port())),
            TempDir::with_prefix("ichor-s3-")?,
        );
        let ca = KubernetesCa::generate()?;
        let pair = ca.server(address.ip(), "localhost")?;
        fs::write(folder.path().join("tls.crt"), pair.certificate)?;
        fs::write(folder.path().join("tls.key"), pair.key)?;
        fs::create_dir(folder.path().join("sidecar"))?;
        let mut server = Self {
            endpoint: format!("https://{address}"),
            bucket: "backups",
            region: "us-east-1",
            access_key: format!("{:016X}", rand::random::<u64>()),
            secret_key: format!("{:032x}", rand::random::<u128>()),
            ca: ca.certificate,
            address,
            processes: None,
            folder,
        };
        fs::create_dir_all(server.path(""))?;
        server.restart().await?;
        Ok(server)
    }

    /// Kills the server (SIGKILL) and waits for its end. The objects stay.
    pub async fn kill(&mut self) -> Result<()> {
        if let Some((mut server, mut watchdog)) = self.processes.take() {
            watchdog.kill().await?;
            server.kill().await?;
        }
        Ok(())
    }

    /// Kills the server if it runs, and starts it on the same port.
    pub async fn restart(&mut self) -> Result<()> {
        self.kill().await?;
        let folder = self.folder.path();
        let log = fs::File::create(folder.join("log"))?;
        let server = Command::new(paths::versitygw()?)
            .env_clear()
            .env("ROOT_ACCESS_KEY", &self.access_key)
            .env("ROOT_SECRET_KEY", &self.secret_key)
            .args(["--port", &self.address.to_string(), "--region", self.region])
            .args(["--keep-alive", "--cert"])
            .arg(folder.join("tls.crt"))
            .arg("--key")
            .arg(folder.join("tls.key"))
            // Files that a test has written have no stored ETag.
            .args(["posix", "--default-etag", "\"0\"", "--sidecar"])
            .args([folder.join("sidecar"), folder.join("buckets")])
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .kill_on_drop(true)
            .spawn()
            .context("start versitygw")?;
        let watchdog = watchdog(server.id().context("versitygw has ended")?)?;
        self.processes = Some((server, watchdog));
        let listens = eventually("the S3 server to listen", async || {
            Ok(Some(TcpStream::connect(self.address).await.map(drop)?))
        });
        listens.await.with_context(|| tail(&self.log()))
    }

    /// Returns the sorted keys of all complete objects.
    pub fn keys(&self) -> Result<Vec<String>> {
        let root = self.path("");
        let (mut keys, mut folders) = (Vec::new(), vec![root.clone()]);
        while let Some(folder) = folders.pop() {
            // The server deletes a folder with its last object.
            for entry in fs::read_dir(folder).into_iter().flatten() {
                let entry = entry?;
                if !entry.file_type()?.is_dir() {
                    keys.push(entry.path().strip_prefix(&root)?.display().to_string());
                } else if entry.file_name() != ".sgwtmp" {
                    folders.push(entry.path());
                }
            }
        }
        keys.sort();
        Ok(keys)
    }

    /// Returns the content of an object.
    pub fn read(&self, key: &str) -> Result<Vec<u8>> {
        fs::read(self.path(key)).with_context(|| format!("read the object {key}"))
    }

    /// Creates an object or replaces its content. Its ETag and metadata do not change.
    pub fn write(&self, key: &str, content: &[u8]) -> Result<()> {
        let path = self.path(key);
        fs::create_dir_all(path.parent().context("a key")?)?;
        let new = tempfile::NamedTempFile::new_in(self.folder.path())?;
        fs::write(new.path(), content)?;
        new.persist(path)?;
        Ok(())
    }

    /// Returns the file of an object. Its modification time is that of the object.
    pub fn path(&self, key: &str) -> PathBuf {
        self.folder
            .path()
            .join("buckets")
            .join(self.bucket)
            .join(key)
    }

    /// Returns the log since the last start, which has a line for each request.
    pub fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }
}
