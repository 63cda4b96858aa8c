//! Tests bundles that arrive after their cluster, so that admission has not seen them.

use super::{NewCluster, ground};
use anyhow::Result;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::ensure_eq;
use serde_json::{Value, json};

/// Stores a bundle as Windows PowerShell saves it.
async fn store(bundle: &Value) -> Result<()> {
    let text = format!("\u{feff}---\r\n---\r\n{bundle}\r\n---\r\n");
    let bytes: Vec<_> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"name": "unchecked-later", "namespace": NAMESPACE},
        "data": {"bundle": BASE64_STANDARD.encode(bytes)},
    });
    let kubectl = ground().await?.plane.kubectl();
    kubectl.apply(&secret.to_string()).await.map(drop)
}

#[tokio::test]
async fn a_new_machine_waits_until_its_bundle_is_corrected() -> Result<()> {
    let cluster = NewCluster::start("unchecked", &["unchecked-cp"]).await?;
    let node = cluster.fleet.node("unchecked-cp")?;
    let fields = json!({"bootstrap": true, "secretsBundleRef": {"name": "unchecked-later"}});
    cluster.approve_in(&fields).await?;
    let right: Value = serde_saphyr::from_str(&cluster.fleet.bundle("unchecked")?)?;

    let mut wrong = right.clone();
    wrong["secrets"]["secretboxencryptionsecret"] = json!("${SECRETBOX}");
    store(&wrong).await?;
    let field = "secrets.secretboxencryptionsecret of the secrets bundle is not";
    cluster.wait_for_message(&node, field).await?;
    wrong["certs"]["os"]["key"] = json!("ENC[AES256_GCM,data:c2VjcmV0,type:str]");
    store(&wrong).await?;
    cluster.wait_for_message(&node, "with SOPS").await?;
    ensure_eq!(cluster.calls("ApplyConfiguration"), [0]);

    store(&right).await?;
    cluster.joined().await
}
