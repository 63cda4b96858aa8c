//! The second replica receives no events, but still uses its stores.

use crate::staleness::objects::{Pair, ambiguous, cluster, known, list, machine, reclaim};
use crate::staleness::{Ground, in_conflict};
use anyhow::{Context, Result, ensure};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ClusterSetup, Request, eventually};
use ichor_simulator::pki::Bundle;
use serde_json::json;
use std::time::Duration;

/// A value of `--cache-timeout` that is longer than any test.
const NEVER: Duration = Duration::from_hours(1);

/// Two replicas admit a reclaim of the same machine and a cluster with the same bundle. Only the later objects report `Conflict`.
#[tokio::test]
async fn what_both_replicas_admit_ends_in_conflict() -> Result<()> {
    let mut ground = Ground::start().await?;
    let nodes = ground.replicas.cluster(&ClusterSetup::new("twice")).await?;
    let second = ground.second(NEVER).await?;
    second.mute_watches();

    let admin = ground.admin();
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"name": "copied", "namespace": NAMESPACE},
        "stringData": {"bundle": Bundle::generate()?.yaml()?},
    });
    admin.apply(&secret.to_string()).await?;
    let address = nodes.node("orphan-1")?.address().to_string();
    let [earlier, later] = ["earlier", "later"].map(|name| {
        let reclaim = reclaim(name, &address, "twice");
        [reclaim, cluster(name, "copied")]
    });
    admin.apply(&list(&earlier)).await?;
    Request::named(&admin, "earlier").inspected().await?;
    ground.replicas.route_to(&[&second])?;
    let admitted = admin.apply(&list(&later)).await;
    admitted.context("the second replica refused what its stores allow")?;

    let client = ground.replicas.plane.client().await?;
    for object in &later {
        let what = format!("the later {} to report Conflict", object["kind"]);
        eventually(&what, async || {
            Ok(in_conflict(&client, object).await?.then_some(()))
        })
        .await?;
    }
    for object in &earlier {
        let kind = &object["kind"];
        ensure!(
            !in_conflict(&client, object).await?,
            "the earlier {kind} reports Conflict as well"
        );
    }
    Ok(())
}

/// No reconciler checks a deletion or the machine of an operation again, so outdated stores may not decide about them.
#[tokio::test]
async fn deletions_and_names_of_machines_are_judged_live() -> Result<()> {
    const RUN: u8 = 4;
    let mut ground = Ground::start().await?;
    let admin = ground.admin();
    let empty = cluster("empty", "empty");
    admin
        .apply(&list(known(RUN).iter().chain([&empty])))
        .await?;
    let second = ground.second(NEVER).await?;
    second.mute_watches();

    let Pair {
        first: twin,
        second: reboot,
        message,
    } = ambiguous(RUN);
    let member = machine(RUN, 2, "empty");
    admin.apply(&list([&twin, &member])).await?;
    ground.replicas.route_to(&[&second])?;
    let delete = ["delete", "taloscluster", "empty", "-n", NAMESPACE];
    let deleted = admin.try_run(&delete).await?;
    ensure!(
        deleted.err.contains("has approved machines"),
        "the deletion of a cluster with a machine was not refused: {deleted:?}"
    );
    let create = ["create", "-f", "-"];
    let created = admin.pipe(&create, &reboot.to_string()).await?;
    ensure!(
        created.err.contains(&message),
        "the reboot of one of two machines was not refused: {created:?}"
    );
    Ok(())
}
