//! The address of a machine may change, so it does not identify the machine.

use super::has_reason;
use crate::common::{alice, ichor, world};
use anyhow::{Context, Result, ensure};
use ichor_crds::conditions::{OVERDUE, reclaim as reason};
use ichor_crds::{ReclaimPhase, TalosMachine};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::world::operator;
use ichor_ground::{
    ClusterSetup, Controller, GroundCluster, Request, World, ensure_eq, eventually, promptly,
};
use ichor_simulator::{Action, Fault, NodeHandle, NodeSpec, StartMode};
use ichor_talos::{Dialer, DialerOptions};
use serde_json::json;
use std::net::{IpAddr, Ipv4Addr};

/// Returns an unused address in the subnet of the cluster.
pub(crate) fn unused_address(node: &NodeHandle, last: u8) -> IpAddr {
    match node.address() {
        IpAddr::V4(address) => {
            let [a, b, c, _] = address.octets();
            IpAddr::V4(Ipv4Addr::new(a, b, c, last))
        }
        v6 @ IpAddr::V6(_) => v6,
    }
}

/// [same-connection]: the identity is read on the connection that would send the reset. If any part of it differs, no changing call is
/// sent.
#[tokio::test]
async fn no_reset_is_sent_if_the_identity_changed() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let setup = ClusterSetup {
        orphans: 3,
        ..ClusterSetup::new("answers-as")
    };
    let cluster = world.cluster(&setup).await?;
    let answers = [
        Action::AnswerAs {
            uuid: Some("11111111-2222-4333-8444-555555555555".to_owned()),
            serial: None,
            macs: None,
        },
        Action::AnswerAs {
            uuid: None,
            serial: Some("SN-ANOTHER".to_owned()),
            macs: None,
        },
        Action::AnswerAs {
            uuid: None,
            serial: None,
            macs: Some(vec!["02:00:00:00:00:99".to_owned()]),
        },
    ];
    for (short, answer) in ["orphan-1", "orphan-2", "orphan-3"]
        .into_iter()
        .zip(answers)
    {
        let node = cluster.node(short)?;
        let request = Request::create(&alice, node.address(), "answers-as").await?;
        request.inspected().await?;
        node.fault(Fault::always(answer));
        request.confirm(node.uuid()).await?;
        let status = request.reaches(ReclaimPhase::Refused).await?;
        ensure!(
            has_reason(&status, reason::CHANGED_AFTER_CONSENT),
            "{short}: {status:?}"
        );
        ensure_eq!(
            (short, status.reset.is_none(), cluster.resets()),
            (short, true, 0)
        );
    }
    Ok(())
}

/// [ipv6-everywhere] (CABPT 0044f9b, talos-operator#53, talos#13403): a complete reclaim at an IPv6 address.
#[tokio::test]
async fn a_machine_at_an_ipv6_address_is_reclaimed() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let setup = ClusterSetup {
        adjust: |node| {
            if node.name.ends_with("orphan-1") {
                node.address = IpAddr::V6(std::net::Ipv6Addr::LOCALHOST);
            }
        },
        ..ClusterSetup::new("six")
    };
    // ::1 is the only IPv6 loopback address, and another suite uses it for a short time as well.
    let cluster = eventually("::1 to be free", async || {
        world.cluster(&setup).await.map(Some)
    })
    .await?;
    let orphan = cluster.node("orphan-1")?;
    let request = Request::create(&alice, "::1", "six").await?;
    let seen = request.inspected().await?;
    ensure!(
        seen.warnings.iter().any(|text| text.contains("::1")),
        "{seen:?}"
    );
    request.confirm(orphan.uuid()).await?;
    request.reaches(ReclaimPhase::Done).await?;
    ensure_eq!((orphan.in_maintenance(), cluster.resets()), (true, 1));
    Ok(())
}

/// [follow-moved-machines]: if a machine returns at another address, the request is completed when discovery finds the same identity.
/// Another machine at the old address does not complete it.
#[tokio::test]
async fn a_machine_that_returns_at_another_address_completes_its_request() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let mut cluster = world.cluster(&ClusterSetup::new("moved")).await?;
    let orphan = cluster.node("orphan-1")?;
    let (old, new) = (orphan.address(), unused_address(&orphan, 101));
    let request = Request::create(&alice, old, "moved").await?;
    request.inspected().await?;
    orphan.hold_restart(true);
    request.confirm(orphan.uuid()).await?;
    promptly("the machine to be off", || !orphan.is_on()).await?;
    orphan.move_to(new).await?;
    orphan.hold_restart(false);
    let stranger = cluster
        .fleet
        .add(NodeSpec {
            name: "moved-stranger".to_owned(),
            address: old,
            mode: StartMode::Maintenance,
            ..NodeSpec::default()
        })
        .await?;
    eventually(
        "the return of the machine and a reading of the other one",
        async || Ok((orphan.in_maintenance() && stranger.calls().len() > 4).then_some(())),
    )
    .await?;
    let status = request.status().await?;
    ensure!(
        status.phase == ReclaimPhase::AwaitingMaintenance,
        "the other machine completed the request: {status:?}"
    );

    discover(&cluster, &orphan, new).await?;
    let done = request.reaches(ReclaimPhase::Done).await?;
    let result = done.result.unwrap_or_default();
    ensure!(result.contains(&new.to_string()), "{result}");
    ensure_eq!((cluster.resets(), stranger.calls_of("Reset").len()), (1, 0));
    Ok(())
}

/// A machine with another CA at the address might be the wiped one with a new configuration. The condition asks the user to check this.
#[tokio::test]
async fn an_overdue_request_reports_another_ca_at_the_address() -> Result<()> {
    let (plane, options) = World::exclusive(ichor()).await?;
    let options = options.with("--reclaim-overdue", "3s");
    let _controller = Controller::start(&plane, &options).await?;
    let cluster = GroundCluster::start(&plane, &plane, &ClusterSetup::new("replaced")).await?;
    let others = GroundCluster::start(&plane, &plane, &ClusterSetup::new("replacing")).await?;
    let alice = operator(&plane, "alice").await?;
    let (orphan, other) = (cluster.node("orphan-1")?, others.node("orphan-1")?);
    let old = orphan.address();
    let request = Request::create(&alice, old, "replaced").await?;
    request.inspected().await?;
    orphan.hold_restart(true);
    request.confirm(orphan.uuid()).await?;
    promptly("the machine to be off", || !orphan.is_on()).await?;
    orphan.move_to(unused_address(&orphan, 102)).await?;
    orphan.hold_restart(false);
    other.move_to(old).await?;
    request
        .until("the condition about the other CA", |status| {
            let mut all = status.conditions.iter();
            all.any(|one| one.type_ == OVERDUE && one.message.contains("another CA"))
        })
        .await?;
    other.move_to(unused_address(&other, 103)).await?;
    orphan.move_to(old).await?;
    request.reaches(ReclaimPhase::Done).await?;
    ensure_eq!((cluster.resets(), others.resets()), (1, 0));
    Ok(())
}

/// Creates a pending TalosMachine with the current fingerprint, as discovery does for a machine in maintenance mode.
async fn discover(cluster: &GroundCluster, node: &NodeHandle, address: IpAddr) -> Result<()> {
    let mut options = DialerOptions::new(std::sync::Arc::new(ichor::runtime::clock::now));
    options.allow_local_addresses = true;
    let connection = Dialer::new(options)
        .connect_maintenance(address, None)
        .await?;
    let fingerprint = connection
        .fingerprint()
        .context("a fingerprint")?
        .to_string();
    let uuid = node.uuid().to_lowercase();
    let machine = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine",
        "metadata": {"name": uuid, "namespace": NAMESPACE},
        "spec": {
            "approval": "Pending", "endpoint": address.to_string(),
            "identity": {"uuid": uuid, "serial": node.serial(), "macs": node.macs()},
        },
    });
    cluster.kubectl().apply(&machine.to_string()).await?;
    // Only the controller's account may write a status, and discovery is a part of the controller.
    let status = json!({"status": {"maintenanceFingerprint": fingerprint}});
    serde_json::from_value::<TalosMachine>(machine)?;
    let patch = [
        "patch",
        "talosmachine",
        &uuid,
        "-n",
        NAMESPACE,
        "--subresource=status",
        "--type=merge",
        "-p",
        &status.to_string(),
        "--as=system:serviceaccount:ichor-system:ichor-controller",
        "--as-group=system:masters",
    ];
    cluster.kubectl().run(&patch).await.map(drop)
}
