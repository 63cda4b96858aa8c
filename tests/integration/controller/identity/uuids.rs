//! Tests UUIDs that several machines share, and UUIDs in the other byte order.

use super::{has_reason, node_exists};
use crate::common::{alice, world};
use anyhow::{Result, ensure};
use ichor::runtime::clock;
use ichor_crds::ReclaimPhase;
use ichor_crds::conditions::reclaim as reason;
use ichor_ground::{ClusterSetup, Request, ensure_eq, eventually};
use ichor_simulator::{KubernetesNode, Stage};

/// [same-uuid-is-conflict] (omni#3341, #2836): while a machine is being reclaimed, the reclaim of another machine with the same UUID is
/// refused and does not affect the first one.
#[tokio::test]
async fn a_second_machine_with_the_same_uuid_is_refused() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let setup = ClusterSetup {
        orphans: 2,
        adjust: |node| {
            if node.name.contains("orphan") {
                node.uuid = Some("9f0e8d7c-1111-4222-8333-0123456789ab".to_owned());
            }
        },
        ..ClusterSetup::new("twins")
    };
    let cluster = world.cluster(&setup).await?;
    let (first, second) = (cluster.node("orphan-1")?, cluster.node("orphan-2")?);
    let request = Request::create(&alice, first.address(), "twins").await?;
    request.inspected().await?;
    // Timestamps in Kubernetes have whole seconds. Of two requests in the same second, either may be the first one.
    let made = clock::now().as_second();
    eventually("the next second", async || {
        Ok((clock::now().as_second() > made).then_some(()))
    })
    .await?;
    let other = Request::create(&alice, second.address(), "twins").await?;
    let refused = other.reaches(ReclaimPhase::Refused).await?;
    ensure!(has_reason(&refused, reason::CONFLICT), "{refused:?}");
    request.confirm(first.uuid()).await?;
    request.reaches(ReclaimPhase::Done).await?;
    ensure_eq!(
        (first.in_maintenance(), second.in_maintenance()),
        (true, false)
    );
    ensure_eq!((second.calls_of("Reset").len(), cluster.resets()), (0, 1));
    Ok(())
}

/// A new machine with the hostname of an approved one is an orphan only if the approved machine is reachable and has another identity.
#[tokio::test]
async fn the_hostname_of_an_unreachable_approved_machine_is_refused() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let setup = ClusterSetup {
        workers: 1,
        adjust: |node| {
            if node.name.ends_with("orphan-1") {
                node.hostname = Some("heir-worker-1".to_owned());
                node.kubernetes_node.skip = true;
            }
        },
        ..ClusterSetup::new("heir")
    };
    let cluster = world.cluster(&setup).await?;
    cluster.settled().await?;
    let (worker, orphan) = (cluster.node("worker-1")?, cluster.node("orphan-1")?);
    worker.power_off();
    let request = Request::create(&alice, orphan.address(), "heir").await?;
    let status = request.reaches(ReclaimPhase::Refused).await?;
    let text = status.result.unwrap_or_default();
    for words in [
        "has the host name of",
        worker.uuid(),
        "does not respond anywhere else",
    ] {
        ensure!(text.contains(words), "{words} is not in {text}");
    }
    worker.power_on();
    eventually("the machine to run", async || {
        Ok((worker.stage() == Stage::Running && worker.serving()).then_some(()))
    })
    .await?;
    let request = Request::create(&alice, orphan.address(), "heir").await?;
    let seen = request.inspected().await?;
    let warned = |warning: &String| warning.contains("which is another machine");
    ensure!(seen.warnings.iter().any(warned), "{seen:?}");
    ensure!(cluster.resets() == 0);
    request.confirm_and_finish(orphan.uuid()).await?;
    Ok(())
}

/// [accept-both-byte-orders]: to delete a Node with the other byte order, its name must match as well, which is the case here.
#[tokio::test]
async fn a_node_with_the_other_byte_order_is_deleted_if_its_name_matches() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let setup = ClusterSetup {
        adjust: |node| {
            if node.name.ends_with("orphan-1") {
                node.uuid = Some("4c4c4544-0042-3510-8052-b4c04f463134".to_owned());
                node.kubernetes_node = KubernetesNode {
                    system_uuid: Some("44454c4c-4200-1035-8052-b4c04f463134".to_owned()),
                    ..KubernetesNode::default()
                };
            }
        },
        ..ClusterSetup::new("kubelet-order")
    };
    let cluster = world.cluster(&setup).await?;
    let node = cluster.node("orphan-1")?;
    let name = "kubelet-order-orphan-1";
    eventually("the Node of the orphan", async || {
        Ok(node_exists(&cluster, name).await?.then_some(()))
    })
    .await?;
    Request::create(&alice, node.address(), "kubelet-order")
        .await?
        .confirm_and_finish(node.uuid())
        .await?;
    ensure!(!node_exists(&cluster, name).await?);
    Ok(())
}

/// [never-by-name-alone]: the second Node may be from before a change of the host name, or that of another machine.
#[tokio::test]
async fn two_nodes_with_the_same_system_uuid_are_kept_and_named() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let cluster = world.cluster(&ClusterSetup::new("same-board")).await?;
    let orphan = cluster.node("orphan-1")?;
    let names = ["same-board-orphan-1", "same-board-before"];
    cluster
        .kubectl()
        .create_node(names[1], orphan.uuid())
        .await?;
    let request = Request::create(&alice, orphan.address(), "same-board").await?;
    let done = request.confirm_and_finish(orphan.uuid()).await?;
    let result = done.result.unwrap_or_default();
    for name in names {
        ensure!(result.contains(name), "{name} is not in {result}");
        ensure!(node_exists(&cluster, name).await?, "{name} was deleted");
    }
    Ok(())
}

/// In a container, Talos has a pair of virtual links, whose addresses change whenever the container is created.
#[tokio::test]
async fn a_machine_with_only_virtual_links_is_refused() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let setup = ClusterSetup {
        adjust: |node| node.container = node.name.ends_with("orphan-1"),
        ..ClusterSetup::new("contained")
    };
    let cluster = world.cluster(&setup).await?;
    let orphan = cluster.node("orphan-1")?;
    let request = Request::create(&alice, orphan.address(), "contained").await?;
    let status = request.reaches(ReclaimPhase::Refused).await?;
    let text = status.result.unwrap_or_default();
    for words in ["0 MAC addresses", "\"eth0\" (virtual: veth)", "\"lo\" (no"] {
        ensure!(text.contains(words), "{words} is not in {text}");
    }
    ensure!(cluster.resets() == 0);
    Ok(())
}
