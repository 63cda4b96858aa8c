//! Runs a real Kubernetes control plane as child processes (`tests/go/controlplane`).

use crate::etcd::{EtcdLocation, RealEtcd, Supervisor};
use crate::{Kubectl, paths, pki::KubernetesCa};
use anyhow::{Context, Result};
use kube::config::{KubeConfigOptions, Kubeconfig};
use serde::Deserialize;
use serde_json::Value;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

/// Whether new control planes save processor time at the cost of speed.
static IS_FRUGAL: AtomicBool = AtomicBool::new(true);

/// Gives later control planes all cores, and the API server's usual flow control. Benchmarks need that.
pub fn run_at_full_speed() {
    IS_FRUGAL.store(false, Ordering::Relaxed);
}

/// A running control plane. It stops when it is dropped, and it ends with the process that started it.
#[derive(Debug)]
pub struct ControlPlane {
    ready: Ready,
    /// The CA that signs its serving certificate and its users.
    pub ca: KubernetesCa,
    folder: TempDir,
    // The control plane stops when its standard input is closed, which happens when this is dropped.
    supervisor: Arc<Supervisor>,
    process: Child,
}

/// The line that the control plane prints when it is ready.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Ready {
    url: String,
    kubeconfig: PathBuf,
    audit_log: PathBuf,
    bin: PathBuf,
    #[serde(flatten)]
    etcd: EtcdLocation,
}

/// How the programs of a control plane differ from the usual ones.
#[derive(Clone, Copy)]
enum Variant<'a> {
    Plain,
    Behind(&'a Path),
    Quota(u64),
}

impl ControlPlane {
    /// Starts a control plane whose CA is `ca`, and waits until it is ready.
    pub async fn start(ca: KubernetesCa) -> Result<Self> {
        Self::start_in(ca, audit_folder()?, Variant::Plain).await
    }

    /// Starts a control plane whose audit log is not kept. Tests use it if they act as the controller's account or remove its rights,
    /// because their requests do not show which rights the controller needs.
    pub async fn start_unaudited(ca: KubernetesCa) -> Result<Self> {
        Self::start_in(ca, None, Variant::Plain).await
    }

    /// Starts a control plane whose API server dials Services through the HTTP CONNECT proxy at the socket `proxy`, like one outside the
    /// network of the Pods. Its audit log is not kept.
    pub async fn start_behind(ca: KubernetesCa, proxy: &Path) -> Result<Self> {
        Self::start_in(ca, None, Variant::Behind(proxy)).await
    }

    /// Starts a control plane whose etcd has a quota of so many bytes. Its audit log is not kept.
    pub async fn start_with_quota(ca: KubernetesCa, bytes: u64) -> Result<Self> {
        Self::start_in(ca, None, Variant::Quota(bytes)).await
    }

    async fn start_in(
        ca: KubernetesCa,
        audit: Option<PathBuf>,
        variant: Variant<'_>,
    ) -> Result<Self> {
        let mut builder = tempfile::Builder::new();
        builder.prefix("ichor-ground-");
        let folder = match &audit {
            Some(audit) => builder.tempdir_in(audit)?,
            None => builder.tempdir()?,
        };
        let (certificate, key) = ca.write(folder.path())?;
        let data = folder.path().join("control-plane");
        std::fs::create_dir(&data)?;
        let log = std::fs::File::create(folder.path().join("control-plane.log"))?;
        let mut command = Command::new(paths::control_plane()?);
        // With their small heaps, the servers would spend much of their time collecting garbage.
        command.env("GOGC", "300");
        let programs = match variant {
            Variant::Plain => None,
            Variant::Behind(proxy) => Some(behind(folder.path(), proxy)?),
            Variant::Quota(bytes) => {
                let flag = format!("--quota-backend-bytes={bytes}");
                Some(with_flag(folder.path(), "etcd", &flag)?)
            }
        };
        command.envs(programs.map(|it| ("CONTROLPLANE_PROGRAMS", it)));
        let mut process = command
            .arg("start")
            .arg("--dir")
            .arg(&data)
            .arg("--ca-cert")
            .arg(&certificate)
            .arg("--ca-key")
            .arg(&key)
            .args(IS_FRUGAL.load(Ordering::Relaxed).then_some("--frugal"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(log)
            .kill_on_drop(false)
            .spawn()
            .context("start the control plane")?;
        let mut stdout = process
            .stdout
            .take()
            .context("the control plane has no output")?;
        let line = BufReader::new(&mut stdout).lines().next_line().await?;
        let Some(line) = line else {
            let log = std::fs::read_to_string(folder.path().join("control-plane.log"))?;
            anyhow::bail!("the control plane ended before it was ready:\n{log}");
        };
        let ready: Ready =
            serde_json::from_str(&line).with_context(|| format!("parse its output {line:?}"))?;
        if let Some(audit) = &audit {
            keep_audit_log(&ready.audit_log, folder.path(), audit)?;
        }
        let stdin = process
            .stdin
            .take()
            .context("the control plane has no input")?;
        Ok(Self {
            supervisor: Arc::new(Supervisor::new(stdin, stdout, ready.etcd.clone())?),
            ready,
            ca,
            folder,
            process,
        })
    }

    /// Stops the control plane and waits until its processes have ended. If it is only dropped, nothing waits for them.
    pub async fn stop(mut self) -> Result<()> {
        drop(self.supervisor);
        let ended = tokio::time::timeout(crate::wait::TIMEOUT, self.process.wait()).await;
        ended.context("the control plane did not stop")??;
        Ok(())
    }

    /// Returns the URL of the API server.
    pub fn url(&self) -> &str {
        &self.ready.url
    }

    /// Returns its etcd, for [`Fleet::set_etcd_data`](ichor_simulator::Fleet::set_etcd_data). No other test may use this control plane.
    pub fn etcd(&self) -> RealEtcd {
        RealEtcd(Arc::downgrade(&self.supervisor))
    }

    /// Restarts the servers if a simulated control plane has other Kubernetes CAs than they have. Clients from before may stop working, but the
    /// administrator's kubeconfig is replaced. No other test may use this control plane.
    pub async fn follow_cas(&self, node: &ichor_simulator::NodeHandle) -> Result<()> {
        let Some((issuing, accepted)) = node.kubernetes_cas() else {
            return Ok(());
        };
        let (file, accepted) = (
            |name| self.ready.kubeconfig.with_file_name(name),
            accepted.concat(),
        );
        if std::fs::read_to_string(file("ca.crt"))? == accepted {
            return Ok(());
        }
        std::fs::write(file("next.crt"), issuing.certificate)?;
        std::fs::write(file("next.key"), issuing.key)?;
        std::fs::write(file("next-accepted.crt"), accepted)?;
        let supervisor = Arc::clone(&self.supervisor);
        tokio::task::spawn_blocking(move || supervisor.command("trust")).await?
    }

    /// Returns the ID of the process that starts and stops the others.
    pub(crate) fn pid(&self) -> Result<i32> {
        let pid = self.process.id().context("the control plane has ended")?;
        Ok(i32::try_from(pid)?)
    }

    /// Returns the process ID of the API server.
    pub fn api_server(&self) -> Result<i32> {
        let supervisor = self.pid()?;
        let threads = std::fs::read_dir(format!("/proc/{supervisor}/task"))?;
        let children = threads
            .map(|thread| std::fs::read_to_string(thread?.path().join("children")))
            .collect::<std::io::Result<String>>()?;
        let is_api_server = |pid: &&str| {
            let name = std::fs::read_to_string(format!("/proc/{pid}/comm"));
            name.is_ok_and(|name| name.trim_end() == "kube-apiserver")
        };
        let pid = children.split_whitespace().find(is_api_server);
        Ok(pid.context("no process kube-apiserver")?.parse()?)
    }

    /// Returns the path of the kubeconfig for a member of `system:masters`.
    pub fn admin_kubeconfig(&self) -> &Path {
        &self.ready.kubeconfig
    }

    /// Returns the path of the audit log, which has one JSON event per line.
    pub fn audit_log(&self) -> &Path {
        &self.ready.audit_log
    }

    /// Returns the events of the audit log so far. The last line may be incomplete.
    pub fn audit_events(&self) -> Result<Vec<Value>> {
        let log = std::fs::read_to_string(self.audit_log()).context("the audit log")?;
        let events = log.lines();
        Ok(events
            .filter_map(|line| serde_json::from_str(line).ok())
            .collect())
    }

    /// Returns a folder for files of the test. It is deleted with the control plane.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Returns kubectl as an administrator.
    pub fn kubectl(&self) -> Kubectl {
        self.kubectl_with(self.admin_kubeconfig())
    }

    /// Returns kubectl with another kubeconfig.
    pub fn kubectl_with(&self, kubeconfig: &Path) -> Kubectl {
        Kubectl::new(&self.ready.bin, kubeconfig)
    }

    /// Returns kubectl as `user` with these groups, with a client certificate of this control plane's CA.
    pub fn kubectl_as(&self, user: &str, groups: &[&str]) -> Result<Kubectl> {
        let pair = self.ca.client(user, groups)?;
        let path = self.folder.path().join(format!("{user}.kubeconfig"));
        let auth = serde_json::json!({
            "client-certificate-data": base64(&pair.certificate),
            "client-key-data": base64(&pair.key),
        });
        self.write_kubeconfig(&path, user, &auth, self.url())?;
        Ok(self.kubectl_with(&path))
    }

    /// Writes a kubeconfig that dials `server` with `auth`, the `user` entry of a kubeconfig.
    pub fn write_kubeconfig(
        &self,
        path: &Path,
        user: &str,
        auth: &serde_json::Value,
        server: &str,
    ) -> Result<()> {
        let issuing = std::fs::read_to_string(self.ready.kubeconfig.with_file_name("issuing.crt"))?;
        let config = serde_json::json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "ground",
            "clusters": [{"name": "ground", "cluster": {
                "server": server, "certificate-authority-data": base64(&issuing)}}],
            "users": [{"name": user, "user": auth}],
            "contexts": [{"name": "ground", "context": {
                "cluster": "ground", "user": user, "namespace": "ichor-system"}}],
        });
        // The file is replaced in one step, because another test may read the kubeconfig of the same user.
        let new = tempfile::NamedTempFile::new_in(self.folder.path())?;
        std::fs::write(new.path(), serde_json::to_vec_pretty(&config)?)?;
        new.persist(path)?;
        Ok(())
    }

    /// Returns a client as an administrator.
    pub async fn client(&self) -> Result<kube::Client> {
        client(self.admin_kubeconfig()).await
    }
}

/// Creates a folder with the four programs, in which kube-apiserver is configured for the proxy.
fn behind(folder: &Path, proxy: &Path) -> Result<PathBuf> {
    let config = folder.join("egress.json");
    let selection = serde_json::json!({
        "apiVersion": "apiserver.k8s.io/v1beta1", "kind": "EgressSelectorConfiguration",
        "egressSelections": [{"name": "cluster", "connection": {
            "proxyProtocol": "HTTPConnect", "transport": {"uds": {"udsName": proxy}}}}],
    });
    std::fs::write(&config, selection.to_string())?;
    let flag = format!("--egress-selector-config-file={}", config.display());
    with_flag(folder, "kube-apiserver", &flag)
}

/// Creates a folder with the four programs, one of which gets another flag.
fn with_flag(folder: &Path, changed: &str, flag: &str) -> Result<PathBuf> {
    let programs = paths::kubernetes()?;
    let bin = folder.join("bin");
    std::fs::create_dir(&bin)?;
    let all = [
        "etcd",
        "kube-apiserver",
        "kube-controller-manager",
        "kubectl",
    ];
    for name in all.into_iter().filter(|it| *it != changed) {
        std::os::unix::fs::symlink(programs.join(name), bin.join(name))?;
    }
    let program = bin.join(changed);
    let script = format!(
        "#!/bin/sh\nexec '{}' '{flag}' \"$@\"\n",
        programs.join(changed).display()
    );
    std::fs::write(&program, script)?;
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755))?;
    Ok(bin)
}

/// Returns the folder for the audit logs of the whole test run, if it is set.
fn audit_folder() -> Result<Option<PathBuf>> {
    let Some(folder) = std::env::var_os("ICHOR_AUDIT_DIR").filter(|value| !value.is_empty()) else {
        return Ok(None);
    };
    let folder = PathBuf::from(folder);
    std::fs::create_dir_all(&folder)?;
    Ok(Some(folder))
}

/// Returns the user of an audit event; with impersonation, the impersonated user.
pub fn requester(event: &Value) -> Option<&str> {
    let acted = event["impersonatedUser"]["username"].as_str();
    acted.or(event["user"]["username"].as_str())
}

/// Creates a hard link to the log in `audit`, because the folder of the control plane is deleted. That folder is in `audit` as well, so
/// that both are in the same file system.
fn keep_audit_log(log: &Path, folder: &Path, audit: &Path) -> Result<()> {
    let name = folder.file_name().context("a folder without a name")?;
    let kept = audit.join(name).with_extension("audit.log");
    std::fs::hard_link(log, &kept)
        .with_context(|| format!("keep the audit log as {}", kept.display()))
}

/// Creates a client with the kubeconfig in a file.
pub async fn client(kubeconfig: &Path) -> Result<kube::Client> {
    // Several rustls providers might be linked. This is the one that the product uses. It may be installed more than once.
    ichor_simulator::crypto_provider().install_default().ok();
    let config = Kubeconfig::read_from(kubeconfig)?;
    let config =
        kube::Config::from_custom_kubeconfig(config, &KubeConfigOptions::default()).await?;
    Ok(kube::Client::try_from(config)?)
}

pub(crate) fn base64(text: &str) -> String {
    use base64::Engine;
    base64::engine::general_purpose::STANDARD.encode(text)
}
