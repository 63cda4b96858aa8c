//! Tests `ichor machine reclaim` from the request to the registered address.

use crate::cli::terminal::{check_order, check_output, reclaim, run};
use crate::common::{alice, world};
use anyhow::{Context, Result, ensure};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ClusterSetup, GroundCluster, Request, ensure_eq, eventually, promptly};
use ichor_simulator::NodeHandle;
use serde_json::{Value, json};

/// Returns `spec.discovery.addresses` of a cluster.
async fn discovery(cluster: &GroundCluster) -> Result<Value> {
    let get = [
        "get",
        "taloscluster",
        &cluster.name,
        "-n",
        NAMESPACE,
        "-o",
        "json",
    ];
    let object: Value = serde_json::from_str(&cluster.kubectl().run(&get).await?)?;
    Ok(object["spec"]["discovery"]["addresses"].clone())
}

/// Changes `spec.discovery` of the cluster as another client.
async fn set_discovery(cluster: &GroundCluster, discovery: &Value) -> Result<()> {
    let patch = json!({"spec": {"discovery": discovery}}).to_string();
    let args = [
        "patch",
        "taloscluster",
        &cluster.name,
        "-n",
        NAMESPACE,
        "--type=merge",
        "-p",
        &patch,
    ];
    cluster.kubectl().run(&args).await.map(drop)
}

/// Keeps a machine off after its wipe until the controller has noticed that it does not answer.
async fn stay_off_until_noticed(cluster: &GroundCluster, node: &NodeHandle) -> Result<()> {
    promptly("the wipe", || !node.wiped().is_empty()).await?;
    node.power_off();
    let name = &cluster.name;
    let path = format!("jsonpath={{.items[?(@.spec.clusterRef.name=='{name}')].status.phase}}");
    let get = ["get", "machinereclaims", "-n", NAMESPACE, "-o", &path];
    let noticed = eventually("the phase AwaitingMaintenance", async || {
        let phase = cluster.kubectl().run(&get).await?;
        Ok(phase.contains("AwaitingMaintenance").then_some(()))
    })
    .await;
    node.power_on();
    noticed
}

/// Record 0136: "creates the request as the user …, prints the controller's inspection, asks for the UUID, patches
/// confirmUUID, waits for Done and registers the address".
#[tokio::test]
async fn one_command_reclaims_a_machine() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let setup = ClusterSetup {
        adjust: |node| node.user_volumes = vec!["data".to_owned()],
        ..ClusterSetup::with_talos_1_14("story")
    };
    let cluster = world.cluster(&setup).await?;
    let orphan = cluster.node("orphan-1")?;
    let (address, uuid) = (orphan.address().to_string(), orphan.uuid().to_lowercase());
    eventually("the Node", async || {
        Ok(cluster
            .kubectl()
            .run(&["get", "node", "story-orphan-1"])
            .await
            .ok())
    })
    .await?;
    let typed = format!("{uuid}\n");
    let (output, noticed) = tokio::join!(
        reclaim(&alice, &orphan, "story", &[], &typed),
        stay_off_until_noticed(&cluster, &orphan)
    );
    let output = output?;
    check_output(&output, 0, &[])?;
    noticed?;
    check_order(
        &output,
        &[
            "request machinereclaim/reclaim-",
            "created as alice",
            "inspect",
            &format!("{address} responded with the credentials of cluster story ("),
            "machine",
            &uuid,
            "serial",
            "hostname",
            "story-orphan-1, role worker, Talos v1.14.0-beta.1, cluster story",
            "node",
            "story-orphan-1 (its system UUID matches: it will be deleted)",
            "wiped",
            "STATE, EPHEMERAL",
            "kept",
            "data",
            "warning",
            &format!("ichor adopt --cluster story --add-machine {address}"),
            "Everything on STATE and EPHEMERAL will be lost.",
            "Type the machine's UUID to wipe it:",
            "reset sent (graceful)",
            "reboot the machine has begun to stop",
            "wait in maintenance mode, same UUID, serial and MACs",
            "done",
            "story-orphan-1 deleted",
            &format!("{address} added to discovery of story"),
            "ichor machine discover --cluster story",
            &format!("ichor machine approve {uuid} --role worker"),
            "To give its disk away",
        ],
    )?;
    ensure_eq!((orphan.in_maintenance(), cluster.resets()), (true, 1));
    ensure!(discovery(&cluster).await? == json!([address]));
    ensure!(
        !output.out.contains('\u{1b}'),
        "colours without a terminal: {:?}",
        output.out
    );
    Ok(())
}

/// [register-uncovered-addresses]: the address is added if no address or CIDR in discovery covers it. Entries of other clients are kept.
#[tokio::test]
async fn an_address_is_registered_unless_discovery_covers_it() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let cluster = world
        .cluster(&ClusterSetup {
            orphans: 3,
            ..ClusterSetup::new("register")
        })
        .await?;
    set_discovery(&cluster, &json!({"addresses": ["127.0.0.9"]})).await?;
    let mut known = vec![json!("127.0.0.9")];
    for short in ["orphan-1", "orphan-2"] {
        let orphan = cluster.node(short)?;
        check_output(
            &reclaim(&alice, &orphan, "register", &[], orphan.uuid()).await?,
            0,
            &["added to discovery of register"],
        )?;
        known.push(json!(orphan.address().to_string()));
        let now = discovery(&cluster).await?;
        let now = now.as_array().context("a list")?;
        ensure!(
            now.len() == known.len() && known.iter().all(|entry| now.contains(entry)),
            "{now:?}"
        );
    }
    let covered = cluster.node("orphan-3")?;
    let network = format!("{}/24", covered.address());
    set_discovery(&cluster, &json!({"cidrs": [network]})).await?;
    let output = reclaim(&alice, &covered, "register", &[], covered.uuid()).await?;
    check_output(
        &output,
        0,
        &[&format!(
            "discovery of register already covers {} ({network})",
            covered.address()
        )],
    )?;
    ensure!(
        discovery(&cluster)
            .await?
            .as_array()
            .is_some_and(|list| list.len() == known.len())
    );
    Ok(())
}

/// Record 0136, "Quorum": with `--force`, the command also asks for the name of the cluster.
#[tokio::test]
async fn force_asks_for_the_name_of_the_cluster() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let setup = ClusterSetup {
        control_planes: 0,
        orphans: 0,
        orphan_control_planes: 1,
        ..ClusterSetup::new("forced")
    };
    let cluster = world.cluster(&setup).await?;
    let orphan = cluster.node("orphan-cp-1")?;
    let output = reclaim(&alice, &orphan, "forced", &[], "").await?;
    check_output(&output, 1, &["refused", "last control plane", "--force"])?;
    let uuid = orphan.uuid();
    let output = reclaim(
        &alice,
        &orphan,
        "forced",
        &["--force"],
        &format!("{uuid}\nprod\nforced\n"),
    )
    .await?;
    check_output(
        &output,
        0,
        &[
            "Type the cluster's name",
            "that is not the cluster's name",
            "done",
        ],
    )?;
    ensure_eq!((orphan.in_maintenance(), cluster.resets()), (true, 1));
    Ok(())
}

/// If another user confirms the request while the command waits for an answer, the command continues with that answer.
#[tokio::test]
async fn a_request_confirmed_elsewhere_is_followed() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let cluster = world.cluster(&ClusterSetup::new("elsewhere")).await?;
    let orphan = cluster.node("orphan-1")?;
    let request = Request::create(&alice, orphan.address(), "elsewhere").await?;
    request.inspected().await?;
    request.confirm(orphan.uuid()).await?;
    let output = run(
        &alice,
        &["machine", "reclaim", "--request", &request.name],
        "",
    )
    .await?;
    check_output(&output, 0, &["done", "added to discovery of elsewhere"])
}
