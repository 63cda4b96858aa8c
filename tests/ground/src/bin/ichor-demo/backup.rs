//! The second part of the demo: alice backs up etcd to a volume, and verifies the snapshot.

use crate::person::Person;
use crate::print;
use age::secrecy::ExposeSecret as _;
use anyhow::Result;
use ichor_ground::ControlPlane;
use std::path::PathBuf;

/// Returns the folder in which the controller finds its volumes. Each folder in it stands for a PersistentVolumeClaim.
pub(crate) fn claims(plane: &ControlPlane) -> PathBuf {
    plane.folder().join("claims")
}

/// Runs the steps.
pub(crate) async fn run(alice: &Person, plane: &ControlPlane) -> Result<()> {
    print("\n=== 2. A backup ===");
    print(
        "\nalice has a volume on her NAS, and a key from age-keygen. She backs up the cluster home every night, and checks that her key opens the snapshot.",
    );
    let volume = claims(plane).join("nas");
    std::fs::create_dir_all(&volume)?;
    #[allow(deprecated, reason = "age-keygen makes such keys")]
    let identity = age::x25519::Identity::generate();
    let key = plane.folder().join("key.txt");
    std::fs::write(&key, identity.to_string().expose_secret())?;

    let create = format!(
        "ichor backup create nightly --cluster home --claim nas --recipient {}",
        identity.to_public()
    );
    alice.run(&create).await?;
    let verify = format!(
        "ichor backup verify --from {}/nightly --identity {}",
        volume.display(),
        key.display()
    );
    alice.run(&verify).await.map(drop)
}
