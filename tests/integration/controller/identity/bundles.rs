//! Secrets are not watched. If a reclaim finds that a secrets bundle is missing or has changed, it wakes the reconciler of its cluster.
//! Otherwise, the cluster would read a valid bundle again only after ten minutes.

use crate::common::{alice, world};
use anyhow::{Result, ensure};
use ichor_crds::conditions::reclaim as reason;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ClusterSetup, GroundCluster, Request, eventually};

/// Waits until the condition Ready of the cluster has this status.
async fn is_ready(cluster: &GroundCluster, want: &str) -> Result<()> {
    let condition = r#"jsonpath={.status.conditions[?(@.type=="Ready")].status}"#;
    let name = cluster.name.as_str();
    let get = [
        "get",
        "taloscluster",
        name,
        "-n",
        NAMESPACE,
        "-o",
        condition,
    ];
    eventually(&format!("Ready to be {want}"), async || {
        let ready = cluster.kubectl().run(&get).await?;
        Ok((ready == want).then_some(()))
    })
    .await
}

#[tokio::test]
async fn a_reclaim_without_a_bundle_wakes_its_cluster() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let cluster = world.cluster(&ClusterSetup::new("bundled")).await?;
    is_ready(&cluster, "True").await?;
    let orphan = cluster.node("orphan-1")?;
    // The request reads the bundle before each retry.
    orphan.power_off();
    let request = Request::create(&alice, orphan.address(), "bundled").await?;
    let waits_for = async |reason: &str| {
        request
            .until(reason, |status| super::has_reason(status, reason))
            .await
    };
    waits_for(reason::UNREACHABLE).await?;
    cluster.kubectl().delete_bundle("bundled").await?;
    waits_for(reason::SECRETS_BUNDLE_UNAVAILABLE).await?;
    is_ready(&cluster, "False").await?;
    cluster.replace_bundle(&cluster.bundle.yaml()?).await?;
    is_ready(&cluster, "True").await?;
    // The Event about the unreachable machine is repeated, and counted as a series.
    waits_for(reason::UNREACHABLE).await?;
    let of_request = format!("--field-selector=involvedObject.name={}", request.name);
    let counts = "jsonpath={.items[*].series.count}";
    let get = ["get", "events", "-n", NAMESPACE, &of_request, "-o", counts];
    eventually("a series of Events", async || {
        let counts = cluster.kubectl().run(&get).await?;
        Ok((!counts.trim().is_empty()).then_some(()))
    })
    .await?;
    orphan.power_on();
    request.inspected().await?;
    ensure!(cluster.resets() == 0);
    Ok(())
}

/// The API server uses the user agent as the name of the field manager.
#[tokio::test]
async fn a_status_has_the_controller_as_its_field_manager() -> Result<()> {
    let cluster = world().await?.cluster(&ClusterSetup::new("signed")).await?;
    is_ready(&cluster, "True").await?;
    let managers = r#"jsonpath={.metadata.managedFields[?(@.subresource=="status")].manager}"#;
    let get = ["get", "taloscluster", "signed", "-n", NAMESPACE];
    let output = cluster
        .kubectl()
        .run(&[&get[..], &["--show-managed-fields", "-o", managers]].concat())
        .await?;
    ensure!(output == "ichor-controller", "{output}");
    Ok(())
}
