//! The third part of the demo: alice backs up etcd to a volume, and verifies the snapshot.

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
    print("\n=== 3. A backup ===");
    print(
        "\nalice backs up the etcd of home to her NAS every night, and checks that her age key opens the snapshot.",
    );
    let volume = claims(plane).join("nas");
    std::fs::create_dir_all(&volume)?;
    #[allow(deprecated, reason = "age-keygen makes such keys")]
    let identity = age::x25519::Identity::generate();
    alice.save("key.txt", identity.to_string().expose_secret())?;

    let create = format!(
        "ichor backup create nightly --cluster home --claim nas --recipient {}",
        identity.to_public()
    );
    alice.run(&create).await?;
    alice
        .run("ichor backup verify --from claims/nas/nightly --identity key.txt")
        .await
        .map(drop)
}
