//! Restores a snapshot from before a rotation. The machines keep their CAs, so the restore needs those keys, and so does an Ichor in the
//! restored cluster [rotate-in-passes].

use super::Saved;
use crate::access::credential;
use crate::access::keychain::{part, wanted};
use crate::actions::api::error::{ActionError, bounded};
use crate::actions::config::read_keychain;
use anyhow::{Context as _, Result, ensure};
use futures::future::join_all;
use ichor_certs::SecretsBundle;
use ichor_certs::bundle::CaPair;
use ichor_certs::keys::certificates;
use ichor_core::backup::restored::{NEWER_CAS_KEY, NewerCas, newer_cas_secret};
use ichor_core::config::rotation::after_restore;
use ichor_crds::{BUNDLE_KEY, ClusterCa, MachineRole, NodeAddress, TalosCluster, TalosMachine};
use ichor_machineconfig::Trust;
use ichor_talos::Dialer;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, Client, ResourceExt as _};
use serde_json::json;

/// What to do about a machine that has other CAs.
pub(super) const REMEDY: &str = "If a CA was rotated after the snapshot, add --bundle FILE with the secrets bundle from that rotation";

/// Names the CAs of the given bundle that a rotation has not reached: all control planes that answer still issue from the older ones.
pub(super) async fn not_reached(
    dialer: &Dialer,
    saved: &Saved,
    listed: &[NodeAddress],
) -> Vec<String> {
    let Some((text, older)) = saved
        .older
        .as_deref()
        .and_then(|it| Some((it, SecretsBundle::parse(it).ok()?)))
    else {
        return Vec::new();
    };
    let known = saved.objects.iter().flat_map(|it| &it.machines);
    let known =
        known.filter(|it| listed.is_empty() && it.spec.role == Some(MachineRole::ControlPlane));
    let known = known.filter_map(|it| it.dial_endpoint()?.parse().ok());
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
            .chain(known)
            .map(|it| Box::pin(read(it))),
    )
    .await;
    let configs: Vec<_> = configs.into_iter().flatten().collect();
    let is_older = |ca: &ClusterCa| {
        CaPair::read(text, part(*ca)).is_ok_and(|old| {
            let issues =
                |config: &String| Trust::read(config, *ca).is_some_and(|it| old.is(&it.issuing));
            !configs.is_empty() && configs.iter().all(issues)
        })
    };
    let all = ClusterCa::ALL.into_iter().filter(is_older);
    all.map(|it| it.field().to_owned()).collect()
}

/// Fails if the configuration of a machine has another Kubernetes CA. The connection has proved that it accepts the Talos CA. If the CA cannot
/// be read, returns a warning that a person must confirm.
pub(super) fn check(
    bundle: &SecretsBundle,
    address: NodeAddress,
    config: Option<&str>,
    now: jiff::Timestamp,
) -> Result<Option<String>> {
    let Some(runs) = config.and_then(|text| Trust::read(text, ClusterCa::Kubernetes)) else {
        return Ok(Some(format!(
            "Ichor cannot read the Kubernetes CA of {address}, so it does not know whether the secrets of this restore fit. {REMEDY}. --yes does not confirm this"
        )));
    };
    let ca = bundle.kubernetes_ca(now)?;
    let issuing = certificates(runs.issuing.as_bytes());
    let is_trusted = ca
        .trusted_der()
        .any(|it| issuing.iter().any(|own| own == it.as_ref()));
    ensure!(
        is_trusted && runs.has(&ca.certificate_pem()),
        "{address} has another Kubernetes CA than the secrets of this restore, so nothing was wiped. {REMEDY}"
    );
    Ok(None)
}

/// Leaves the CAs of a control plane for each Ichor in the restored cluster that manages it with older ones.
pub(super) async fn hand_over(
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
        // Ichor is not installed there. That answer is plain text, so its reason is not NotFound. An API server that is still starting answers 503.
        Err(ActionError::Kube(kube::Error::Api(status))) if status.code == 404 => return Ok(()),
        // An object of a newer release must not stop the restore.
        Err(ActionError::Kube(kube::Error::SerdeError(_))) => return Ok(()),
        listed => listed?.items,
    };
    clusters.retain(|it| {
        it.status.as_ref().and_then(|it| it.cluster_id.as_deref())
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
        if let Some(secret) =
            Box::pin(secret_for(client, cluster, saved, config.as_deref())).await?
        {
            let secrets: Api<Secret> =
                Api::namespaced(client.clone(), &cluster.namespace().unwrap_or_default());
            let (name, how) = (
                secret.name_any(),
                PatchParams::apply("ichor-restore").force(),
            );
            bounded(
                "storing the newer CAs",
                secrets.patch(&name, &how, &Patch::Apply(secret)),
            )
            .await?;
        }
    }
    Ok(())
}

/// Returns the Secret that a restored cluster needs; `None` if its objects have the CAs in the configuration.
async fn secret_for(
    client: &Client,
    cluster: &TalosCluster,
    saved: &Saved,
    config: Option<&str>,
) -> Result<Option<Secret>> {
    // Without its bundle, the cluster needs a person anyway.
    let keychain = match read_keychain(client, cluster).await {
        Err(crate::actions::config::ConfigError::Kubernetes(error)) if !error.is_transient() => {
            return Ok(None);
        }
        read => read?,
    };
    let (name, restored) = (newer_cas_secret(&cluster.name_any()), cluster.rotated_cas());
    let (mut current, mut file) = (restored.clone(), String::from("{}"));
    for ca in ClusterCa::ALL {
        let own = CaPair::read(&saved.text, part(ca))?;
        file = own.put_into(file.as_bytes(), None)?.to_string();
        if let Some((runs, in_bundle)) = config
            .and_then(|text| Trust::read(text, ca))
            .zip(keychain.in_bundle(ca).ok())
            && let Some(record) =
                after_restore(&wanted(ca, (&own, &name), &in_bundle, restored), &runs)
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
    let secret = json!({"metadata": {"name": name}, "stringData": {BUNDLE_KEY: file, NEWER_CAS_KEY: record}});
    Ok(Some(serde_json::from_value(secret)?))
}

#[cfg(test)]
mod tests {
    use super::*;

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
            check(&bundle, address, Some(&unparsable("v1.13")?), now)?,
            None
        );
        let other = check(&bundle, address, Some(&unparsable("v1.14")?), now);
        assert!(other.is_err_and(|error| error.to_string().contains("another Kubernetes CA")));
        for unread in [None, Some("cluster: [")] {
            let warning = check(&bundle, address, unread, now)?.context("no warning")?;
            assert!(warning.contains("cannot read the Kubernetes CA of 10.5.0.2"));
        }
        Ok(())
    }
}
