//! The cluster of the suite: a control plane of the tests, or the cluster of `CONFORMANCE_KUBECONFIG`. Only one test uses it at a time, and
//! each starts without Ichor.

use crate::conformance::egress::Egress;
use crate::conformance::removal;
use anyhow::{Context as _, Result, ensure};
use ichor_ground::kubectl::CommandOutput;
use ichor_ground::pki::KubernetesCa;
use ichor_ground::{ControlPlane, Kubectl, paths};
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use tempfile::TempDir;
use tokio::process::Command;
use tokio::sync::{Mutex, MutexGuard};

/// A cluster to install the chart on.
pub struct Cluster {
    /// kubectl as an administrator.
    pub kubectl: Kubectl,
    /// A control plane of the tests. It has no kubelet, and its controller can reach simulated nodes.
    pub ground: Option<Ground>,
    helm: PathBuf,
    // Helm's own files.
    home: TempDir,
}

/// A control plane of the tests and its egress proxy.
pub struct Ground {
    pub plane: ControlPlane,
    pub egress: Egress,
}

/// The cluster, locked for one test.
pub struct ClusterGuard {
    cluster: Arc<Cluster>,
    _turn: MutexGuard<'static, ()>,
}

impl Deref for ClusterGuard {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl Cluster {
    /// Waits for the other tests, and returns the cluster if it contains nothing of Ichor.
    pub async fn claim() -> Result<ClusterGuard> {
        static TURN: Mutex<()> = Mutex::const_new(());
        // Waiting tests keep the cluster alive, and it is dropped after the last one.
        static SHARED: Mutex<Weak<Cluster>> = Mutex::const_new(Weak::new());
        let mut shared = SHARED.lock().await;
        let cluster = match shared.upgrade() {
            Some(cluster) => cluster,
            None => Arc::new(Self::start().await?),
        };
        *shared = Arc::downgrade(&cluster);
        drop(shared);
        let turn = TURN.lock().await;
        let there = removal::remaining(&cluster).await?;
        ensure!(
            there.is_empty(),
            "the suite deletes all objects of Ichor, so it requires a cluster without them; after an earlier failure, \
             delete them. The cluster has: {}",
            there.join(" ")
        );
        Ok(ClusterGuard {
            cluster,
            _turn: turn,
        })
    }

    pub async fn start() -> Result<Self> {
        let (kubectl, ground) = if let Some(path) = environment_variable("CONFORMANCE_KUBECONFIG") {
            (Kubectl::of(Path::new(&path))?, None)
        } else {
            let egress = Egress::start()?;
            let ca = KubernetesCa::generate()?;
            let plane = ControlPlane::start_behind(ca, &egress.socket()).await?;
            (plane.kubectl(), Some(Ground { plane, egress }))
        };
        Ok(Self {
            kubectl,
            ground,
            helm: paths::helm()?,
            home: tempfile::Builder::new().prefix("ichor-ground-").tempdir()?,
        })
    }

    /// Runs Helm without the user's own Helm settings.
    pub async fn helm(&self, args: &[&str], values: &str) -> Result<String> {
        let mut command = Command::new(&self.helm);
        command.env("GOGC", "1000");
        for folder in ["HELM_CACHE_HOME", "HELM_CONFIG_HOME", "HELM_DATA_HOME"] {
            command.env(folder, self.home.path().join(folder));
        }
        let CommandOutput { ok, out, err, .. } = self.kubectl.exec(command, args, values).await?;
        ensure!(ok, "helm {}: {err}", args.join(" "));
        Ok(out)
    }
}

/// Prints a check that is not possible on this cluster. `make conformance` repeats these lines at its end.
pub fn report_unchecked(what: &str, why: &str) {
    println!("skipped on this cluster: {what}: {why}");
}

/// Prints that a whole test is not possible on this cluster. Rust counts it as passed, and `make conformance` as skipped.
pub fn report_skipped_test(what: &str, why: &str) {
    report_unchecked(&format!("the test of {what}"), why);
}

/// Returns the image that a variable names.
pub fn image(variable: &str) -> Result<String> {
    environment_variable(variable).with_context(|| format!("{variable} is not set: it must be the NAME:TAG of an image that the nodes have or can pull (docs/development.md)"))
}

/// Returns a variable of the environment that is not empty.
fn environment_variable(variable: &str) -> Option<String> {
    std::env::var(variable).ok().filter(|text| !text.is_empty())
}
