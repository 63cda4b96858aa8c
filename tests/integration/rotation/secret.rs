//! [stay-up-when-unready] (tuppr#93, #95): if the Secret or a webhook configuration is deleted or invalid, the process keeps running. It is
//! not ready while its certificate does not verify, and becomes ready again without help.

use crate::rotation::fleet::{Fleet, Replica, SECRET, first};
use anyhow::{Result, ensure};
use ichor_certs::keys;
use ichor_certs::serving::{Injected, Lifetimes, Step, Wanted, carry_out};
use ichor_ground::eventually;
use ichor_ground::handshake::{TlsSettings, connect};
use jiff::SignedDuration;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams};
use serde_json::json;
use std::collections::BTreeMap;

/// Waits until a ready replica serves the stored leaf and a client with the stored bundle accepts it.
async fn wait_until_served(fleet: &Fleet, replica: &Replica) -> Result<Vec<u8>> {
    let shown = eventually("the stored leaf to be served", async || {
        let tls = TlsSettings {
            bundle: fleet.bundle().await?,
            ..TlsSettings::default()
        };
        let (_, shown) = connect(replica.webhook, &tls, "h2").await?;
        ensure!(shown == first(&fleet.stored("tls.crt").await?)?);
        Ok(Some(shown))
    })
    .await?;
    replica.controller.ready().await?;
    Ok(shown)
}

fn secret(data: BTreeMap<String, ByteString>) -> Secret {
    let mut secret = Secret {
        type_: Some("kubernetes.io/tls".to_owned()),
        data: Some(data),
        ..Secret::default()
    };
    secret.metadata.name = Some(SECRET.to_owned());
    secret
}

/// Returns the Secret of an old installation whose CA expired a month ago.
fn expired() -> Result<BTreeMap<String, ByteString>> {
    let wanted = Wanted {
        names: vec![ichor_ground::handshake::NAME.to_owned()],
        lifetimes: Lifetimes::default(),
    };
    let made = ichor::runtime::clock::now() - SignedDuration::from_hours(24 * 395);
    let nothing = Injected {
        bundle: b"",
        settled: b"",
    };
    let old = carry_out(Step::MakeAll, None, nothing, made, &wanted)?.to_data();
    Ok(old
        .into_iter()
        .map(|(key, value)| (key, ByteString(value)))
        .collect())
}

/// Two replicas start with an expired CA, also in the webhook configurations, with an incomplete Secret, and with an invalid one. Each
/// time, they agree on one new certificate.
#[tokio::test(flavor = "multi_thread")]
async fn an_expired_or_invalid_secret_is_replaced_at_the_start() -> Result<()> {
    let fleet = Fleet::start(&[]).await?;
    let old = expired()?;
    let mut torn = old.clone();
    torn.remove("tls.key");
    torn.insert("tls.key".to_owned(), ByteString(Vec::new()));
    let garbage: BTreeMap<_, _> = old
        .keys()
        .map(|key| (key.clone(), ByteString(b"half a write".to_vec())))
        .collect();
    for (what, data) in [("expired", old), ("torn", torn), ("garbage", garbage)] {
        let delete = DeleteParams::default();
        if fleet.secrets().get_opt(SECRET).await?.is_some() {
            fleet.secrets().delete(SECRET, &delete).await?;
        }
        let bundle = data["ca.crt"].0.clone();
        fleet
            .secrets()
            .create(&PostParams::default(), &secret(data.clone()))
            .await?;
        if what == "expired" {
            inject(&fleet, &bundle).await?;
        }
        let replicas = fleet.replicas(2).await?;
        let one = wait_until_served(&fleet, &replicas[0]).await?;
        let other = wait_until_served(&fleet, &replicas[1]).await?;
        ensure!(one == other, "{what}: two leaves");
        ensure!(
            !keys::certificates(&fleet.bundle().await?)
                .contains(&first(&bundle).unwrap_or_default())
        );
        for mut replica in replicas {
            ensure!(
                replica.controller.ended()?.is_none(),
                "{what}: a replica ended"
            );
            replica.controller.kill().await?;
        }
    }
    Ok(())
}

/// Writes a bundle into every webhook.
pub async fn inject(fleet: &Fleet, bundle: &[u8]) -> Result<()> {
    use base64::Engine;
    let bundle = base64::engine::general_purpose::STANDARD.encode(bundle);
    let kubectl = fleet.plane.kubectl();
    for kind in [
        "mutatingwebhookconfiguration",
        "validatingwebhookconfiguration",
    ] {
        let count = kubectl
            .run(&["get", kind, "ichor", "-o", "jsonpath={.webhooks[*].name}"])
            .await?;
        let operations: Vec<_> = (0..count.split_whitespace().count())
            .map(|number| {
                let path = format!("/webhooks/{number}/clientConfig/caBundle");
                json!({"op": "add", "path": path, "value": bundle})
            })
            .collect();
        let operations = json!(operations).to_string();
        kubectl
            .run(&["patch", kind, "ichor", "--type=json", "-p", &operations])
            .await?;
    }
    Ok(())
}

/// While the replicas run, the Secret is deleted, then replaced with an incomplete one, and the bundle is removed.
#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_or_invalid_secret_is_replaced() -> Result<()> {
    // The served leaf is replaced only after clients had this time to learn the new CA.
    let fleet = Fleet::start(&[("--serving-propagation", "4s")]).await?;
    let replicas = fleet.replicas(2).await?;
    let before = wait_until_served(&fleet, &replicas[0]).await?;
    let known = first(&fleet.bundle().await?)?;

    fleet
        .secrets()
        .delete(SECRET, &DeleteParams::default())
        .await?;
    eventually("another CA", async || {
        let newest = fleet.bundle().await?;
        Ok(
            (first(&newest)? != known && keys::certificates(&newest).contains(&known))
                .then_some(()),
        )
    })
    .await?;
    // Clients need not know the new CA yet.
    let tls = TlsSettings {
        bundle: keys::certificate_pem(&known).into_bytes(),
        ..TlsSettings::default()
    };
    let (_, shown) = connect(replicas[0].webhook, &tls, "h2").await?;
    ensure!(
        shown == before,
        "the leaf was replaced before its CA was known"
    );
    ensure!(replicas[0].controller.get("/readyz").await?.0 == 200);
    let after = wait_until_served(&fleet, &replicas[0]).await?;
    ensure!(after != before);
    wait_until_served(&fleet, &replicas[1]).await?;

    let half = json!({"data": {"ca.key": null}});
    fleet
        .secrets()
        .patch(SECRET, &PatchParams::default(), &Patch::Merge(half))
        .await?;
    eventually("a complete Secret", async || {
        Ok((!fleet.stored("ca.key").await?.is_empty()).then_some(()))
    })
    .await?;
    wait_until_served(&fleet, &replicas[0]).await?;

    let stranger = expired()?["ca.crt"].0.clone();
    inject(&fleet, &stranger).await?;
    wait_until_served(&fleet, &replicas[0]).await?;
    ensure!(!fleet.bundle().await?.ends_with(&stranger));
    Ok(())
}

/// Without one of the webhook configurations, objects are not protected, so the replica is not ready until it exists again.
#[tokio::test(flavor = "multi_thread")]
async fn a_replica_is_not_ready_without_a_webhook_configuration() -> Result<()> {
    let fleet = Fleet::start(&[]).await?;
    let replicas = fleet.replicas(1).await?;
    let kubectl = fleet.plane.kubectl();
    let kept = kubectl
        .run(&[
            "get",
            "validatingwebhookconfiguration",
            "ichor",
            "-o",
            "json",
        ])
        .await?;
    kubectl
        .run(&["delete", "validatingwebhookconfiguration", "ichor"])
        .await?;
    eventually("the replica to be unready", async || {
        let (code, why) = replicas[0].controller.get("/readyz").await?;
        Ok((code == 503 && why.contains("webhook configurations")).then_some(()))
    })
    .await?;
    let mut kept: serde_json::Value = serde_json::from_str(&kept)?;
    kept["metadata"] = json!({"name": "ichor", "labels": kept["metadata"]["labels"]});
    kubectl.apply(&kept.to_string()).await?;
    wait_until_served(&fleet, &replicas[0]).await?;
    Ok(())
}
