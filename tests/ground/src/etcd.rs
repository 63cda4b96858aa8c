//! The etcd data of simulated clusters: a generated snapshot, or the etcd of a real control plane.

use crate::paths;
use anyhow::{Context, Result, ensure};
use ichor_simulator::{Bundle, EtcdData};
use serde::Deserialize;
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use tempfile::TempDir;
use tokio::process::{ChildStdin, ChildStdout};

/// A snapshot of a real etcd that holds the ConfigMap `kube-system/extension-apiserver-authentication` with the Kubernetes CA of a bundle.
/// The file is generated at its first use, and deleted when this is dropped.
#[derive(Debug)]
pub struct GeneratedSnapshot {
    ca: String,
    padding: u64,
    folder: Mutex<Option<TempDir>>,
}

impl GeneratedSnapshot {
    /// Describes a snapshot of the cluster with this bundle.
    pub fn new(bundle: &Bundle) -> Result<Self> {
        Ok(Self {
            ca: bundle.kubernetes_ca()?.certificate,
            padding: 0,
            folder: Mutex::default(),
        })
    }

    /// Adds ConfigMaps of about this total size, which compress to about a half.
    #[must_use]
    pub fn padded(mut self, bytes: u64) -> Self {
        self.padding = bytes;
        self
    }

    /// Returns the path of the file. The first call blocks until it is generated.
    pub fn path(&self) -> Result<PathBuf> {
        let mut folder = self.folder.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(folder) = &*folder {
            return Ok(folder.path().join(FILE));
        }
        let new = TempDir::new()?;
        let (file, ca) = (new.path().join(FILE), new.path().join("ca.crt"));
        std::fs::write(&ca, &self.ca)?;
        run(tool("generate", &file)?
            .arg(ca)
            .arg(self.padding.to_string()))?;
        *folder = Some(new);
        Ok(file)
    }
}

impl EtcdData for GeneratedSnapshot {
    fn snapshot(&self) -> Result<File> {
        self.path()?.snapshot()
    }
}

/// The etcd of a [`ControlPlane`](crate::ControlPlane). Its API server and controller manager stop and start with it.
#[derive(Clone, Debug)]
pub struct RealEtcd(pub(crate) Weak<Supervisor>);

impl RealEtcd {
    fn supervisor(&self) -> Result<Arc<Supervisor>> {
        self.0.upgrade().context("the control plane has ended")
    }

    pub(crate) fn url(&self) -> Result<String> {
        Ok(self.supervisor()?.etcd.url.clone())
    }
}

impl EtcdData for RealEtcd {
    fn snapshot(&self) -> Result<File> {
        let folder = TempDir::new()?;
        let file = folder.path().join(FILE);
        run(tool("save", &file)?.arg(&self.supervisor()?.etcd.url))?;
        // An open file stays readable after its folder is deleted.
        file.snapshot()
    }

    fn destroy(&self) -> Result<()> {
        self.supervisor()?.command("destroy")
    }

    fn restore(&self, snapshot: &Path, skip_hash_check: bool) -> Result<()> {
        self.destroy()?;
        let etcd = &self.supervisor()?.etcd;
        let skip = skip_hash_check.to_string();
        run(tool("restore", snapshot)?.args([&etcd.data, &etcd.peer_url, &skip]))
    }

    fn start(&self) -> Result<()> {
        self.supervisor()?.command("start")
    }
}

/// The addresses and the data directory of an etcd.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct EtcdLocation {
    #[serde(rename = "etcdUrl")]
    url: String,
    #[serde(rename = "etcdPeerUrl")]
    peer_url: String,
    #[serde(rename = "etcdData")]
    data: String,
}

/// The process that starts and stops the servers of a control plane.
#[derive(Debug)]
pub(crate) struct Supervisor {
    // The pipes are blocking, because a control plane may outlive the runtime that started it.
    pipes: Mutex<(File, BufReader<File>)>,
    etcd: EtcdLocation,
}

impl Supervisor {
    pub(crate) fn new(input: ChildStdin, output: ChildStdout, etcd: EtcdLocation) -> Result<Self> {
        let output = BufReader::new(output.into_owned_fd()?.into());
        let pipes = Mutex::new((input.into_owned_fd()?.into(), output));
        Ok(Self { pipes, etcd })
    }

    pub(crate) fn command(&self, command: &str) -> Result<()> {
        let mut pipes = self.pipes.lock().unwrap_or_else(PoisonError::into_inner);
        writeln!(pipes.0, "{command}")?;
        let read = pipes.1.read_line(&mut String::new())?;
        ensure!(read > 0, "{command} failed: see control-plane.log");
        Ok(())
    }
}

const FILE: &str = "etcd.snapshot";

fn tool(action: &str, file: &Path) -> Result<Command> {
    let mut command = Command::new(paths::snapshot()?);
    command.env_clear().arg(action).arg(file);
    Ok(command)
}

fn run(command: &mut Command) -> Result<()> {
    let output = command.output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {errors}");
    Ok(())
}
