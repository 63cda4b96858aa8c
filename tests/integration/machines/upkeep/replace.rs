//! Tests the replacement of control planes.

use super::{NewCluster, ground, registered_in};
use crate::cli::terminal::{check_output, run};
use anyhow::{Result, ensure};
use ichor_crds::conditions::machine::{
    CONTROL_PLANE_OVER_CAP, CONVERGED, CURRENT_CONFIG_UNAVAILABLE,
};
use ichor_ground::{ensure_eq, eventually};
use ichor_simulator::NodeHandle;
use serde_json::json;

#[tokio::test]
async fn a_new_control_plane_votes_before_the_old_one_leaves_unless_that_is_gone() -> Result<()> {
    super::gone::without_dead_members("swap", Box::pin(replace_two_control_planes())).await
}

async fn replace_two_control_planes() -> Result<()> {
    let plane = &ground().await?.plane;
    let hosts = [
        "swap-cp-1",
        "swap-cp-2",
        "swap-cp-3",
        "swap-cp-4",
        "swap-cp-5",
    ];
    let cluster = NewCluster::start_as("swap", &hosts, registered_in(plane)?).await?;
    cluster.approve().await?;
    let (members, spares) = eventually("three members of etcd", async || {
        let (members, spares): (Vec<_>, Vec<_>) = cluster
            .fleet
            .nodes()
            .iter()
            .partition(|it| it.etcd_member_id().is_some());
        Ok((members.len() == 3).then_some((members, spares)))
    })
    .await?;
    let accept = json!([{"setting": "endpoint", "value": plane.url()}]);
    cluster
        .set(&json!({"endpoint": plane.url(), "accept": accept}))
        .await?;
    for member in &members {
        eventually("the new endpoint", async || {
            Ok(super::has(member, plane.url())?.then_some(()))
        })
        .await?;
        cluster.has_reason(member, CONVERGED).await?;
    }
    let kubectl = plane.kubectl();
    let ichor = async |line: String, old: &NodeHandle| {
        run(
            &kubectl,
            &line.split(' ').collect::<Vec<_>>(),
            &format!("{}\n", old.name()),
        )
        .await
    };
    let replace = |old: &NodeHandle, new: &NodeHandle| {
        format!(
            "node replace {} --with {} --watch --timeout 3m",
            old.name(),
            new.name()
        )
    };

    let (old, new) = (members[0], spares[0]);
    cluster.has_reason(new, CONTROL_PLANE_OVER_CAP).await?;
    new.hold_promotion(true);
    let promoted = async {
        let learns = cluster.wait_for_message(new, "copying etcd data").await;
        let resets = old.calls_of("Reset").len();
        new.hold_promotion(false);
        learns.map(|()| resets)
    };
    let (done, resets) = tokio::try_join!(ichor(replace(old, new), old), promoted)?;
    check_output(
        &done,
        0,
        &[&format!(
            "{} has joined, and {} is wiped and removed",
            new.name(),
            old.name()
        )],
    )?;
    ensure_eq!((resets, old.calls_of("Reset").len()), (0, 1));
    cluster
        .has_reason(spares[1], CONTROL_PLANE_OVER_CAP)
        .await?;

    let (old, new) = (members[1], spares[1]);
    check_output(
        &ichor(format!("node power-off {} --watch", old.name()), old).await?,
        0,
        &[],
    )?;
    cluster.has_reason(old, CURRENT_CONFIG_UNAVAILABLE).await?;
    check_output(
        &ichor(replace(old, new), old).await?,
        1,
        &["replace it with --unreachable"],
    )?;
    let done = ichor(replace(old, new) + " --unreachable", old).await?;
    check_output(&done, 0, &["is removed, but not wiped"])?;
    ensure_eq!(old.calls_of("Reset").len(), 0);
    let etcd = cluster.fleet.etcd_members("swap")?;
    ensure!(
        etcd.len() == 3 && etcd.iter().all(|it| it.running && !it.learner),
        "{etcd:?}"
    );
    Ok(())
}
