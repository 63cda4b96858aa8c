//! Runs commands behind a proxy that holds requests.

use crate::common::{ichor, world};
use anyhow::{Context, Result, ensure};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::proxy::{Gate, Proxy, Seen, Verdict, When};
use ichor_ground::{ClusterSetup, GroundCluster, Kubectl, eventually};
use serde_json::{Value, json};
use std::ffi::OsStr;
use std::process::Stdio;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, ChildStdin, Command};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Time limit for a command.
const MINUTE: Duration = Duration::from_mins(1);

/// Selects the request to hold, before or after the API server processes it.
pub type RequestFilter = fn(&Seen) -> bool;

/// A user with the rights for `--talosconfig`, behind a proxy that holds one request.
pub struct Held {
    pub kubectl: Kubectl,
    reached: watch::Receiver<bool>,
    pub release: watch::Sender<bool>,
    _proxy: Proxy,
}

impl Held {
    pub async fn at(user: &str, filter: RequestFilter) -> Result<Self> {
        Self::behind(user, filter, |_| Verdict::Pass).await
    }

    pub async fn behind(
        user: &str,
        filter: RequestFilter,
        verdict: fn(&Seen) -> Verdict,
    ) -> Result<Self> {
        let (notify, reached) = watch::channel(false);
        let (release, released) = watch::channel(false);
        let notify = Arc::new(notify);
        let gate: Gate = Arc::new(move |seen| {
            let (notify, mut released) = (notify.clone(), released.clone());
            Box::pin(async move {
                if filter(&seen) {
                    notify.send_replace(true);
                    released.wait_for(|released| *released).await.ok();
                }
                verdict(&seen)
            })
        });
        let (kubectl, proxy) = user_behind_proxy(user, gate).await?;
        Ok(Self {
            kubectl,
            reached,
            release,
            _proxy: proxy,
        })
    }

    /// Starts `ichor machine reclaim` with these arguments.
    pub fn start(&self, args: &[&str]) -> Result<Running> {
        Running::start(&self.kubectl, args, Stdio::piped())
    }

    /// Waits until the request is held.
    pub async fn reached(&mut self) -> Result<()> {
        let reached = self.reached.wait_for(|reached| *reached);
        tokio::time::timeout(MINUTE, reached).await??;
        Ok(())
    }
}

/// Returns kubectl as a service account with the rights for `--talosconfig`, behind a proxy with this gate.
pub async fn user_behind_proxy(user: &str, gate: Gate) -> Result<(Kubectl, Proxy)> {
    let plane = &world().await?.plane;
    let proxy = Proxy::start(plane, gate).await?;
    let admin = plane.kubectl();
    let account = json!({"apiVersion": "v1", "kind": "ServiceAccount",
        "metadata": {"name": user, "namespace": NAMESPACE}});
    let secrets = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role",
        "metadata": {"name": user, "namespace": NAMESPACE},
        "rules": [{"apiGroups": [""], "resources": ["secrets"], "verbs": ["create", "get", "patch", "delete"]}]});
    let mut objects = vec![account, secrets];
    for (name, kind, role) in [
        (format!("{user}-secrets"), "Role", user),
        (format!("{user}-operates"), "ClusterRole", "ichor-operator"),
    ] {
        objects.push(
            json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding",
            "metadata": {"name": name, "namespace": NAMESPACE},
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": kind, "name": role},
            "subjects": [{"kind": "ServiceAccount", "name": user, "namespace": NAMESPACE}]}),
        );
    }
    for object in &objects {
        admin.put(object).await?;
    }
    let subject = format!("system:serviceaccount:{NAMESPACE}:{user}");
    for resource in ["secrets", "machinereclaims"] {
        admin.granted(&subject, &[], "get", resource).await?;
    }
    let token = admin
        .run(&["create", "token", user, "-n", NAMESPACE])
        .await?;
    let path = plane.folder().join(format!("{user}.proxied.kubeconfig"));
    plane.write_kubeconfig(&path, user, &json!({"token": token.trim()}), &proxy.url())?;
    Ok((plane.kubectl_with(&path), proxy))
}

/// Returns a command that SIGHUP and SIGINT end, as in a terminal. Tests may run under `nohup` or as a background job of a shell, whose
/// child processes ignore these signals.
pub fn program(path: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("env");
    command.arg("--default-signal=HUP,INT").arg(path);
    command
}

/// A running command.
pub struct Running {
    child: Child,
    stdin: Option<ChildStdin>,
    out: Arc<Mutex<String>>,
    err: Arc<Mutex<String>>,
    /// Read both outputs until their end.
    readers: JoinSet<()>,
}

impl Running {
    pub fn start(person: &Kubectl, args: &[&str], out: Stdio) -> Result<Self> {
        let mut command = program(ichor());
        command.args(["machine", "reclaim"]).args(args);
        Self::of(command, person, out)
    }

    pub fn of(mut command: Command, person: &Kubectl, out: Stdio) -> Result<Self> {
        let mut child = command
            .env("KUBECONFIG", person.kubeconfig())
            .stdin(Stdio::piped())
            .stdout(out)
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let mut readers = JoinSet::new();
        let out = child.stdout.take();
        let err = child.stderr.take().context("stderr")?;
        Ok(Self {
            stdin: child.stdin.take(),
            out: out.map_or_else(Arc::default, |out| gather(&mut readers, out)),
            err: gather(&mut readers, err),
            readers,
            child,
        })
    }

    pub async fn type_line(&mut self, line: &str) -> Result<()> {
        let stdin = self.stdin.as_mut().context("standard input")?;
        stdin.write_all(format!("{line}\n").as_bytes()).await?;
        Ok(())
    }

    /// Returns both outputs so far as one line.
    pub fn output(&self) -> String {
        let all = format!("{} {}", read(&self.out), read(&self.err));
        all.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    pub async fn wait_for_output(&self, words: &str) -> Result<()> {
        eventually(words, async || {
            Ok(self.output().contains(words).then_some(()))
        })
        .await
    }

    pub async fn signal(&self, name: &str) -> Result<()> {
        let pid = self
            .child
            .id()
            .context("the command has ended")?
            .to_string();
        let sent = Command::new("kill")
            .args([&format!("-{name}"), &pid])
            .status()
            .await?;
        ensure!(sent.success(), "kill -{name} {pid}");
        Ok(())
    }

    /// Sends the signal until the command ends. Two signals may be merged into one if they are sent at the same time.
    pub async fn signal_until_it_ends(&mut self, name: &str) -> Result<()> {
        let signals = async {
            while self.child.try_wait()?.is_none() {
                self.signal(name).await?;
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            Ok(())
        };
        tokio::time::timeout(MINUTE, signals)
            .await
            .context("the command does not end")?
    }

    /// Waits for the end of the command. Checks the exit code and standard error, and returns standard error as one line.
    pub async fn expect_exit(mut self, code: i32, words: &[&str]) -> Result<String> {
        let status = tokio::time::timeout(MINUTE, self.child.wait())
            .await
            .context("the command does not end")??;
        let readers = std::mem::take(&mut self.readers);
        let read_all = tokio::time::timeout(MINUTE, readers.join_all());
        read_all.await.context("the output does not end")?;
        let output = read(&self.err);
        let output = output.split_whitespace().collect::<Vec<_>>().join(" ");
        let missing: Vec<_> = words
            .iter()
            .filter(|word| !output.contains(**word))
            .collect();
        ensure!(
            status.code() == Some(code) && missing.is_empty() && !output.contains("panicked"),
            "expected exit code {code}, missing {missing:?}: {status} {output}"
        );
        Ok(output)
    }
}

fn read(text: &Mutex<String>) -> String {
    text.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

fn gather(
    readers: &mut JoinSet<()>,
    mut from: impl tokio::io::AsyncRead + Unpin + Send + 'static,
) -> Arc<Mutex<String>> {
    let text = Arc::<Mutex<String>>::default();
    let to = text.clone();
    readers.spawn(async move {
        let mut buffer = vec![0; 4096];
        while let Ok(read @ 1..) = from.read(&mut buffer).await {
            let part = String::from_utf8_lossy(&buffer[..read]);
            let mut text = to.lock().unwrap_or_else(PoisonError::into_inner);
            text.push_str(&part);
        }
    });
    text
}

pub fn is_post(seen: &Seen, when: When, resource: &str) -> bool {
    let path = seen.path.split('?').next().unwrap_or_default();
    seen.when == when && seen.method == "POST" && path.ends_with(resource)
}

/// Starts a cluster that Ichor does not dial during the test, and writes its talosconfig to a file.
pub async fn lab(name: &str) -> Result<(GroundCluster, TempDir, String, String)> {
    lab_of(&ClusterSetup::new(name)).await
}

/// Like [`lab`], with another setup.
pub async fn lab_of(setup: &ClusterSetup) -> Result<(GroundCluster, TempDir, String, String)> {
    let cluster = world().await?.cluster(setup).await?;
    let folder = TempDir::new()?;
    let file = folder.path().join("talosconfig");
    std::fs::write(&file, cluster.fleet.admin_talosconfig(&cluster.name)?)?;
    let address = cluster.node("orphan-1")?.address().to_string();
    let file = file.to_str().context("UTF-8")?.to_owned();
    Ok((cluster, folder, address, file))
}

/// Returns the first word with this prefix.
pub fn find_word(text: &str, prefix: &str) -> Result<String> {
    let word = text
        .split([' ', ',', '/'])
        .find(|word| word.starts_with(prefix));
    word.map(str::to_owned)
        .with_context(|| format!("{prefix} in {text}"))
}

pub async fn secret(cluster: &GroundCluster, name: &str) -> Result<Option<Value>> {
    let get = [
        "get",
        "secret",
        name,
        "-n",
        NAMESPACE,
        "-o",
        "json",
        "--ignore-not-found",
    ];
    let text = cluster.kubectl().run(&get).await?;
    Ok((!text.is_empty())
        .then(|| serde_json::from_str(&text))
        .transpose()?)
}
