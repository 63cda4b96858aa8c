//! Tests that another machine with the identity of a member gets nothing.

use super::{NewCluster, event, ground, metric};
use anyhow::{Result, ensure};
use ichor_core::setup::discovery::{DISCOVER_NOW, Reason};
use ichor_crds::conditions::machine::CURRENT_CONFIG_UNAVAILABLE;
use ichor_ground::{ensure_eq, eventually};
use ichor_simulator::{ClusterSpec, Fleet, FleetSpec, NodeSpec, Role, Subnet};
use kube::ResourceExt as _;
use serde_json::json;

/// Lets the controller look for machines at an address, and waits until it has.
pub(crate) async fn discover(cluster: &NewCluster, address: &str) -> Result<()> {
    let request = json!({
        "metadata": {"annotations": {DISCOVER_NOW: "true"}},
        "spec": {"discovery": {"addresses": [address]}},
    });
    let kubectl = ground().await?.plane.kubectl();
    let requested = kubectl.merge("taloscluster", cluster.name, &request, &[]);
    let requested = requested.await?;
    ensure!(requested.ok, "{requested:?}");
    eventually("the end of the discovery", async || {
        let seen = cluster.clusters.get(cluster.name).await?;
        let has_ended = !seen.annotations().contains_key(DISCOVER_NOW);
        Ok(has_ended.then_some(()))
    })
    .await
}

/// Both machines have the same UUID, serial number and MAC addresses [same-uuid-is-conflict].
#[tokio::test]
async fn record_0086_a_twin_gets_nothing_and_the_member_keeps_its_address() -> Result<()> {
    let mut cluster = NewCluster::start("twin", &["twin-cp"]).await?;
    cluster.approve().await?;
    cluster.joined().await?;
    let member = cluster.fleet.node("twin-cp")?;
    let twin = member.twin("twin", Subnet::claim()?.address(1));
    let twin = cluster.fleet.add(twin).await?.address().to_string();

    discover(&cluster, &twin).await?;
    let text = event("twin", Reason::Conflict.as_str()).await?;
    ensure!(text.contains(&twin), "{text}");
    metric(r#"ichor_discovery_reported_addresses{reason="Conflict"}"#).await?;

    // Now only the twin answers.
    member.power_off();
    cluster.reports(&member, CURRENT_CONFIG_UNAVAILABLE).await?;
    discover(&cluster, &twin).await?;
    let address = member.address().to_string();
    let machine = cluster.machines.get(&member.uuid().to_lowercase()).await?;
    ensure_eq!(machine.dial_endpoint(), Some(address.as_str()));

    member.power_on();
    cluster.joined().await?;
    ensure_eq!(cluster.calls("ApplyConfiguration"), [1, 0]);
    Box::pin(check_foreign(&cluster)).await
}

/// A machine of an unknown cluster is reported, and gets no TalosMachine (record 0136, amendment).
async fn check_foreign(cluster: &NewCluster) -> Result<()> {
    let subnet = Subnet::claim()?;
    let address = subnet.address(1).to_string();
    let node = NodeSpec::member("foreign-cp", &address, "foreign", Role::ControlPlane)?;
    let fleet = Fleet::start(FleetSpec {
        clusters: vec![ClusterSpec {
            name: "foreign".to_owned(),
            ..ClusterSpec::default()
        }],
        nodes: vec![node],
        ..FleetSpec::default()
    });
    let fleet = fleet.await?;
    discover(cluster, &address).await?;
    let text = event(cluster.name, Reason::AlreadyConfigured.as_str()).await?;
    ensure!(text.contains(&format!("{address} --talosconfig")), "{text}");
    let name = fleet.node("foreign-cp")?.uuid().to_lowercase();
    ensure!(cluster.machines.get_opt(&name).await?.is_none());
    Ok(())
}
