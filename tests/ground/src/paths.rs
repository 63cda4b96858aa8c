//! Paths of built programs and of the workspace.

use anyhow::{Result, ensure};
use std::path::{Path, PathBuf};

/// Returns the folder of the workspace.
pub fn workspace() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.ancestors().nth(2).unwrap_or(here).to_owned()
}

/// Returns the folder `target/` of the workspace, where the Go parts are built, regardless of `CARGO_TARGET_DIR`.
pub fn target() -> PathBuf {
    workspace().join("target")
}

/// Returns the path of the program that starts a control plane.
pub fn control_plane() -> Result<PathBuf> {
    built("controlplane")
}

/// Returns the folder of kube-apiserver, kube-controller-manager, etcd and kubectl.
pub fn kubernetes() -> Result<PathBuf> {
    Ok(built("kubectl")?.with_file_name(""))
}

/// Returns the path of the acceptance suite.
pub fn acceptance() -> Result<PathBuf> {
    built("acceptance")
}

/// Returns the path of the oracle.
pub fn oracle() -> Result<PathBuf> {
    built("oracle")
}

/// Returns the path of the program that stands in for Flux and Argo CD.
pub fn gitops() -> Result<PathBuf> {
    built("gitops")
}

/// Returns the path of Helm.
pub fn helm() -> Result<PathBuf> {
    built("helm")
}

/// Returns the path of the program that saves, restores and generates snapshots of etcd.
pub fn snapshot() -> Result<PathBuf> {
    built("snapshot")
}

/// Returns the paths of age and age-keygen.
pub fn age() -> Result<[PathBuf; 2]> {
    Ok([built("age")?, built("age-keygen")?])
}

/// Returns the path of the S3 server.
pub fn versitygw() -> Result<PathBuf> {
    built("versitygw")
}

fn built(name: &str) -> Result<PathBuf> {
    let path = target().join("go").join(name);
    let shown = path.display();
    ensure!(
        path.exists(),
        "{shown} is missing; `make programs` builds it"
    );
    Ok(path)
}
