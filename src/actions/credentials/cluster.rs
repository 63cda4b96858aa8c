//! Reads the CAs and the control planes that a talosconfig or a kubeconfig needs. All reads use the
//! user's permissions, and the keys stay in memory.

use crate::actions::api::object::{self, of_cluster};
use crate::actions::config::{ConfigError, read_bundle, read_current};
use anyhow::{Context as _, bail, ensure};
use ichor_certs::{CertificateAuthority, SecretsBundle, file};
use ichor_core::Parsed;
use ichor_core::cluster::access::is_approved_control_plane;
use ichor_crds::{TalosCluster, TalosMachine};
use ichor_machineconfig::Config;
use ichor_talos::{Credential, Dialer};
use kube::{Client, ResourceExt};

/// Reads the secrets bundle of a cluster. Returns `None` if the user may not read it. Fails if the
/// bundle is invalid or belongs to another cluster.
pub async fn bundle(
    client: &Client,
    cluster: &TalosCluster,
) -> anyhow::Result<Option<SecretsBundle>> {
    let text = match read_bundle(client, cluster).await {
        Ok(text) => text,
        Err(ConfigError::NoAccess { .. }) => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    let secret = format!("Secret {}", cluster.spec.secrets_bundle_ref.name);
    file::read(&text).context(secret.clone())?;
    let bundle = SecretsBundle::parse(&text).context(secret.clone())?;
    let known_id = cluster
        .status
        .as_ref()
        .and_then(|status| status.cluster_id.as_deref());
    ensure!(
        known_id.is_none_or(|id| id == bundle.cluster_id()),
        "{secret} contains the secrets of another cluster, which the machines do not accept; restore its previous content"
    );
    Ok(Some(bundle))
}

/// Returns the approved control planes of a cluster.
pub async fn control_planes(
    client: &Client,
    cluster: &TalosCluster,
) -> anyhow::Result<Vec<TalosMachine>> {
    let namespace = cluster.namespace().unwrap_or_default();
    let selector = of_cluster(&cluster.name_any());
    let machines = object::list::<TalosMachine>(client, &namespace, &selector).await?;
    Ok(machines
        .iter()
        .filter_map(object::parsed)
        .filter_map(Parsed::into_complete)
        .filter(is_approved_control_plane)
        .collect())
}

/// Reads the Kubernetes CA from the first control plane that responds. This requires the role
/// `os:admin`.
///
/// Ichor signs kubeconfigs with this CA instead of asking Talos for a kubeconfig, because the
/// certificate that Talos issues is valid for a year.
pub async fn kubernetes_ca(
    control_planes: &[TalosMachine],
    credential: &Credential,
    dialer: &Dialer,
) -> anyhow::Result<CertificateAuthority> {
    ensure!(
        !control_planes.is_empty(),
        "the cluster has no approved control plane"
    );
    let mut failures = Vec::new();
    for machine in control_planes {
        match read_current(machine, credential, dialer).await {
            Ok(config) => return extract_kubernetes_ca(&config),
            Err(error) => failures.push(format!("{:#}", anyhow::Error::from(error))),
        }
    }
    bail!(
        "no control plane gave its configuration, which requires a valid talosconfig of this cluster with the role os:admin:\n  {}",
        failures.join("\n  ")
    )
}

/// Extracts the Kubernetes CA from the configuration of a control plane.
///
/// In a configuration that was generated for Talos 1.14 or later, the CA is PEM in a document of
/// its own. Older configurations have it in `cluster.ca`, as PEM in base64. Only the CA is
/// extracted and not the whole secrets bundle, because a cluster may lack secrets that a kubeconfig
/// does not need.
fn extract_kubernetes_ca(config: &Config) -> anyhow::Result<CertificateAuthority> {
    let pair = config.documents().iter().find_map(|document| {
        let value = document.value();
        if document.kind() == "KubeAPIServerCAConfig" {
            let ca = &value["issuingCA"];
            return Some([ca["cert"].as_str()?, ca["key"].as_str()?].map(Vec::from));
        }
        let ca = &value["cluster"]["ca"];
        let has_key = ca["key"].as_str().is_some_and(|key| !key.is_empty());
        has_key.then(|| [&ca["crt"], &ca["key"]].map(super::decode))
    });
    let [certificate, key] = pair.context("the control plane has no key of the Kubernetes CA")?;
    CertificateAuthority::from_pem(&certificate, &key)
        .context("the Kubernetes CA of the control plane is invalid")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::actions::credentials::encode;
    use crate::actions::credentials::tests::ca;
    use serde_json::json;

    #[test]
    fn the_kubernetes_ca_is_found_in_old_and_new_contracts() {
        let ca = ca();
        let certificate = ca.certificate_pem();
        let key = ca.key_pem().to_string();
        let main = |ca| json!({"version": "v1alpha1", "machine": {}, "cluster": {"ca": ca}});
        let old = main(json!({"crt": encode(&certificate), "key": encode(&key)}));
        let new = json!({
            "apiVersion": "v1alpha1", "kind": "KubeAPIServerCAConfig", "issuingCA": {"cert": certificate, "key": key},
        });
        let worker = main(json!({"crt": encode(&certificate), "key": ""}));
        for (text, want) in [
            (old.to_string(), Some(&certificate)),
            (
                format!("{}\n---\n{new}", main(json!(null))),
                Some(&certificate),
            ),
            (worker.to_string(), None),
        ] {
            let found = extract_kubernetes_ca(&Config::parse(&text).expect("a configuration"));
            assert_eq!(found.ok().map(|ca| ca.certificate_pem()).as_ref(), want);
        }
    }
}
