//! Handles the restore of a snapshot that is older than a rotation of the cluster's CAs.
//!
//! A restore does not change the CAs on the machines. So the restore needs the keys of the newer
//! CAs, and so does an Ichor that runs in the restored cluster [rotate-in-passes].

use super::Saved;
use crate::access::credential;
use crate::access::keychain::{part, wanted};
use crate::actions::api::error::{ActionError, bounded};
use crate::actions::config::read_keychain;
use anyhow::{Context as _, Result, ensure};
use futures::future::join_all;
use ichor_certs::SecretsBundle;
use ichor_certs::bundle::{CaPair, Part};
use ichor_certs::keys::certificates;
use ichor_core::MachineExt as _;
use ichor_core::backup::restored::{NEWER_CAS_KEY, NewerCas, newer_cas_secret};
use ichor_core::config::rotation::after_restore;
use ichor_crds::{BUNDLE_KEY, ClusterCa, NodeAddress, TalosCluster, TalosMachine};
use ichor_machineconfig::Trust;
use ichor_talos::Dialer;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, Client, ResourceExt as _};
use serde_json::json;

/// The advice in errors about a machine that has other CAs than the restore.
pub(super) const ROTATED_CA_ADVICE: &str = "If a CA was rotated after the snapshot, add --bundle FILE with the secrets bundle from that rotation";

/// Returns the CAs for which the user's bundle is ahead of the machines: every control plane that
/// responds still issues certificates from the CA of the older bundle.
///
/// The control planes in `listed` are read, or those in the saved objects if `listed` is empty.
pub(super) async fn cas_not_yet_rotated(
    dialer: &Dialer,
    saved: &Saved,
    listed: &[NodeAddress],
) -> Vec<String> {
    let Some(older_text) = saved.older.as_deref() else {
        return Vec::new();
    };
    let Ok(older) = SecretsBundle::parse(older_text) else {
        return Vec::new();
    };
    let saved_addresses = saved
        .objects
        .iter()
        .flat_map(|objects| &objects.machines)
        .filter(|machine| listed.is_empty() && machine.is_control_plane())
        .filter_map(|machine| machine.dial_endpoint()?.parse().ok());
    let read_with = async |address: NodeAddress, bundle: &SecretsBundle| {
        let connection = dialer
            .connect(address.ip(), &credential(bundle).ok()?)
            .await
            .ok()?;
        connection.configuration().await.ok()?
    };
    let read = async |address| match read_with(address, &saved.bundle).await {
        None => read_with(address, &older).await,
        read => read,
    };
    let configs = join_all(
        listed
            .iter()
            .copied()
            .chain(saved_addresses)
            .map(|address| Box::pin(read(address))),
    )
    .await;
    let configs: Vec<_> = configs.into_iter().flatten().collect();
    let still_issues_from_older = |ca: &ClusterCa| {
        CaPair::read(older_text, part(*ca)).is_ok_and(|old| {
            let issues = |config: &String| {
                Trust::read(config, *ca).is_some_and(|trust| old.is(&trust.issuing))
            };
            !configs.is_empty() && configs.iter().all(issues)
        })
    };
    ClusterCa::ALL
        .into_iter()
        .filter(still_issues_from_older)
        .map(|ca| ca.field().to_owned())
        .collect()
}

/// Fails if the configuration of a machine has another Kubernetes CA than `bundle`. If the CA
/// cannot be read, returns a warning that the user must confirm.
///
/// The Talos CA needs no check, because the machine has accepted the connection on which `config`
/// was read.
pub(super) fn check_kubernetes_ca(
    bundle: &SecretsBundle,
    address: NodeAddress,
    config: Option<&str>,
    now: jiff::Timestamp,
) -> Result<Option<String>> {
    let Some(running_trust) = config.and_then(|text| Trust::read(text, ClusterCa::Kubernetes))
    else {
        return Ok(Some(format!(
            "Ichor cannot read the Kubernetes CA of {address}, so it does not know whether the secrets of this restore fit. {ROTATED_CA_ADVICE}. --yes does not confirm this"
        )));
    };
    let ca = bundle.kubernetes_ca(now)?;
    let issuing = certificates(running_trust.issuing.as_bytes());
    let is_trusted = ca
        .trusted_der()
        .any(|trusted| issuing.iter().any(|own| own == trusted.as_ref()));
    ensure!(
        is_trusted && running_trust.has(&ca.certificate_pem()),
        "{address} has another Kubernetes CA than the secrets of this restore, so nothing was wiped. {ROTATED_CA_ADVICE}"
    );
    Ok(None)
}

/// Fails if a control plane has another CA of etcd than the restore. A new control plane could not join
/// it, and the restored Ichor would lack that CA.
pub(super) fn check_etcd_ca(
    saved: &Saved,
    address: NodeAddress,
    config: Option<&str>,
) -> Result<()> {
    let running = config.and_then(|text| Trust::read(text, ClusterCa::Etcd));
    // A worker has no such CA, and a bundle without one configures no machine.
    let (Some(running), Ok(own)) = (running, CaPair::read(&saved.text, Part::Etcd)) else {
        return Ok(());
    };
    let older = saved.older.as_deref();
    let older = older.and_then(|text| CaPair::read(text, Part::Etcd).ok());
    let mut known = [Some(&own), older.as_ref()].into_iter().flatten();
    ensure!(
        known.any(|ca| ca.trusts(&running.issuing)) && running.has(own.certificate()),
        "{address} has another etcd CA than the secrets of this restore, so nothing was wiped. {ROTATED_CA_ADVICE}"
    );
    Ok(())
}

/// Passes the current CAs to each Ichor in the restored cluster whose objects still have older CAs.
/// The CAs are compared with those of the control plane `machine`, and stored in a Secret beside
/// each outdated TalosCluster.
pub(super) async fn store_newer_cas(
    client: &Client,
    dialer: &Dialer,
    saved: &Saved,
    machine: &TalosMachine,
) -> Result<()> {
    let all: Api<TalosCluster> = Api::all(client.clone());
    let mut clusters = match bounded(
        "reading the restored objects",
        all.list(&ListParams::default()),
    )
    .await
    {
        // Ichor is not installed in the cluster. Match the code and not the reason `NotFound`,
        // because this response is plain text. An API server that is still starting responds with
        // 503 instead.
        Err(ActionError::Kube(kube::Error::Api(status))) if status.code == 404 => return Ok(()),
        // An object that a newer release of Ichor has written must not stop the restore.
        Err(ActionError::Kube(kube::Error::SerdeError(_))) => return Ok(()),
        listed => listed?.items,
    };
    clusters.retain(|cluster| {
        cluster
            .status
            .as_ref()
            .and_then(|status| status.cluster_id.as_deref())
            == Some(saved.bundle.cluster_id())
    });
    if clusters.is_empty() {
        return Ok(());
    }
    let address: NodeAddress = machine.dial_endpoint().unwrap_or_default().parse()?;
    let connection = dialer
        .connect(address.ip(), &credential(&saved.bundle)?)
        .await?;
    let config = connection.configuration().await?;
    for cluster in &clusters {
        if let Some(secret) = Box::pin(build_newer_cas_secret(
            client,
            cluster,
            saved,
            config.as_deref(),
        ))
        .await?
        {
            let secrets: Api<Secret> =
                Api::namespaced(client.clone(), &cluster.namespace().unwrap_or_default());
            let name = secret.name_any();
            let params = PatchParams::apply("ichor-restore").force();
            bounded(
                "storing the newer CAs",
                secrets.patch(&name, &params, &Patch::Apply(secret)),
            )
            .await?;
        }
    }
    Ok(())
}

/// Builds the Secret with the newer CAs for a restored TalosCluster. Returns `None` if the restored
/// objects already have the CAs of the machine's configuration `config`.
async fn build_newer_cas_secret(
    client: &Client,
    cluster: &TalosCluster,
    saved: &Saved,
    config: Option<&str>,
) -> Result<Option<Secret>> {
    // If the cluster's bundle cannot be read, a user has to repair that anyway, so do not stop the
    // restore.
    let keychain = match read_keychain(client, cluster).await {
        Err(crate::actions::config::ConfigError::Kubernetes(error)) if !error.is_transient() => {
            return Ok(None);
        }
        read => read?,
    };
    let name = newer_cas_secret(&cluster.name_any());
    let restored = cluster.rotated_cas();
    let mut current = restored.clone();
    let mut file = String::from("{}");
    for ca in ClusterCa::ALL {
        // Ichor cannot have rotated to a CA that it cannot read.
        let Ok(own) = CaPair::read(&saved.text, part(ca)) else {
            continue;
        };
        file = own.put_into(file.as_bytes(), None)?.to_string();
        if let Some(running_trust) = config.and_then(|text| Trust::read(text, ca))
            && let Ok(in_bundle) = keychain.in_bundle(ca)
            && let Some(record) = after_restore(
                &wanted(ca, (&own, &name), &in_bundle, restored),
                &running_trust,
            )
        {
            current.set(ca, record);
        }
    }
    if current == *restored {
        return Ok(None);
    }
    let record = serde_json::to_string(&NewerCas {
        uid: cluster.uid().context("a TalosCluster has no UID")?,
        restored: restored.clone(),
        current,
    })?;
    let secret = json!({
        "metadata": {"name": name},
        "stringData": {BUNDLE_KEY: file, NEWER_CAS_KEY: record},
    });
    Ok(Some(serde_json::from_value(secret)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_control_plane_with_another_etcd_ca_stops_the_restore() -> Result<()> {
        let golden = ichor_ground::paths::workspace().join("machineconfig/tests/golden");
        let read = |file: &str| std::fs::read_to_string(golden.join(file));
        let saved = Saved::of(None, Some(&read("v1.15/secrets.yaml")?), None)?;
        for (file, fits) in [
            ("v1.15/controlplane-default.yaml", true),
            ("v1.14/controlplane-default.yaml", false),
            ("v1.14/worker-default.yaml", true),
        ] {
            let checked = check_etcd_ca(&saved, "10.5.0.2".parse()?, Some(&read(file)?));
            assert_eq!(checked.is_ok(), fits, "{file}");
        }
        // In the pass Issue, the machine still accepts the CA of the snapshot.
        let mut config =
            ichor_machineconfig::Config::parse(&read("v1.15/controlplane-default.yaml")?)?;
        let new = CaPair::read(read("v1.14/secrets.yaml")?.as_bytes(), Part::Etcd)?;
        let old = config.trust(ClusterCa::Etcd).context("a CA")?.issuing;
        let both = Trust {
            issuing: new.certificate().to_owned(),
            accepted: vec![old],
        };
        config.set_trust(ClusterCa::Etcd, &both, new.key());
        assert!(check_etcd_ca(&saved, "10.5.0.2".parse()?, Some(&config.to_yaml())).is_err());
        Ok(())
    }

    #[test]
    fn a_configuration_that_cannot_be_parsed_does_not_pass_the_check() -> Result<()> {
        let golden = ichor_ground::paths::workspace().join("machineconfig/tests/golden");
        let bundle = SecretsBundle::parse(&std::fs::read(golden.join("v1.13/secrets.yaml"))?)?;
        let unparsable = |contract: &str| {
            let text =
                std::fs::read_to_string(golden.join(contract).join("controlplane-default.yaml"))?;
            let text = text.replace("debug: false", "debug: [1]");
            ensure!(ichor_machineconfig::Config::parse(&text).is_err());
            Ok(text)
        };
        let address = "10.5.0.2".parse()?;
        let now = "2027-01-01T00:00:00Z".parse()?;
        assert_eq!(
            check_kubernetes_ca(&bundle, address, Some(&unparsable("v1.13")?), now)?,
            None
        );
        let other = check_kubernetes_ca(&bundle, address, Some(&unparsable("v1.14")?), now);
        assert!(other.is_err_and(|error| error.to_string().contains("another Kubernetes CA")));
        for unread in [None, Some("cluster: [")] {
            let warning =
                check_kubernetes_ca(&bundle, address, unread, now)?.context("no warning")?;
            assert!(warning.contains("cannot read the Kubernetes CA of 10.5.0.2"));
        }
        Ok(())
    }
}
