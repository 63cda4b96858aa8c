//! Tests the sentences of record 0136 with a real API server, the controller's own role and simulated nodes. `docs/records.md` lists the
//! sentences with their tests.

use crate::common::{alice, ichor, world};
use anyhow::{Context, Result, ensure};
use ichor_crds::{MachineReclaimStatus, ReclaimPhase, VolumeView, conditions};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::request::has_condition;
use ichor_ground::world::operator;
use ichor_ground::{
    ClusterSetup, Controller, GroundCluster, Kubectl, Request, World, ensure_eq, eventually,
};
use ichor_simulator::{KubernetesNode, NodeHandle, Role};
use serde_json::json;

/// "a machine that carries the configuration of a cluster Ichor manages but has no approved TalosMachine (an orphan
/// …) is no longer refused by reclaim"; "once the machine is back in maintenance mode, deletes its Kubernetes Node".
#[tokio::test]
async fn an_orphan_is_wiped_and_its_node_deleted() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let cluster = world.cluster(&ClusterSetup::new("orphan")).await?;
    let orphan = cluster.node("orphan-1")?;
    let (old_boot, old_identity) = (orphan.boot_id(), orphan.node_identity());
    wait_for_node(&cluster, "orphan-orphan-1").await?;
    let ready = ["wait", "--for=condition=Ready", "node/orphan-orphan-1"];
    cluster.kubectl().run(&ready).await?;

    let request = Request::create(&alice, orphan.address(), "orphan").await?;
    let seen = request.inspected().await?;
    let in_use = |text: &String| text.contains("orphan-orphan-1 is Ready and runs");
    ensure!(seen.warnings.iter().any(in_use), "{seen:?}");
    let adopt = format!(
        "ichor adopt --cluster orphan --add-machine {}",
        orphan.address()
    );
    let names_adopt = |text: &String| text.contains(&adopt);
    ensure!(seen.warnings.iter().any(names_adopt), "{seen:?}");
    ensure!(seen.refusals.is_empty(), "{seen:?}");
    ensure!(
        seen.managed_cluster.as_deref() == Some("orphan") && seen.identity.uuid == orphan.uuid(),
        "{seen:?}"
    );
    ensure!(
        seen.node.as_ref().is_some_and(|node| node.matches),
        "{seen:?}"
    );
    ensure!(
        cluster.resets() == 0,
        "a reset was sent before the UUID was typed"
    );

    request.confirm(orphan.uuid()).await?;
    let done = request.reaches(ReclaimPhase::Done).await?;
    ensure!(
        orphan.in_maintenance(),
        "the orphan is not in maintenance mode"
    );
    ensure!(orphan.boot_id() != old_boot, "the orphan did not reboot");
    ensure!(
        orphan.node_identity() != old_identity,
        "the orphan was not wiped"
    );
    ensure!(cluster.resets() == 1, "not exactly one reset was sent");
    ensure!(!node_exists(&cluster, "orphan-orphan-1").await?, "{done:?}");
    ensure!(
        done.result
            .as_deref()
            .is_some_and(|text| text.contains("orphan-orphan-1")),
        "{done:?}"
    );
    ensure!(
        has_condition(&done, conditions::COMPLETE, conditions::reclaim::DONE),
        "{done:?}"
    );
    check_reset(&orphan)?;
    check_history(&done, &orphan)?;
    check_events(&alice, &request).await?;
    check_no_secret_was_written(&cluster).await
}

/// "graceful reset of STATE and EPHEMERAL, reboot into maintenance mode"; the request is exact [name-what-is-wiped].
fn check_reset(orphan: &NodeHandle) -> Result<()> {
    let calls = orphan.calls_of("Reset");
    ensure!(calls.len() == 1, "{calls:?}");
    let wanted = json!({
        "graceful": true, "reboot": true,
        "system_partitions_to_wipe": [{"label": "STATE", "wipe": true}, {"label": "EPHEMERAL", "wipe": true}],
    });
    ensure!(calls[0].request == wanted, "{}", calls[0].request);
    let wiped = orphan.wiped();
    ensure!(wiped == ["STATE", "EPHEMERAL"], "{wiped:?}");
    Ok(())
}

/// "the request, its inspection and its audit stay in MachineReclaim status and Events as before".
fn check_history(done: &MachineReclaimStatus, orphan: &NodeHandle) -> Result<()> {
    let seen = done.inspection.as_ref().context("the inspection is gone")?;
    ensure!(seen.identity.uuid == orphan.uuid(), "{seen:?}");
    ensure_eq!(
        (done.reset.is_some(), done.completed_at.is_some()),
        (true, true)
    );
    Ok(())
}

/// [events-for-people]: each transition has exactly one Event.
async fn check_events(alice: &Kubectl, request: &Request) -> Result<()> {
    let wanted = [
        conditions::reclaim::INSPECTING,
        conditions::reclaim::AWAITING_CONFIRMATION,
        conditions::reclaim::RESETTING,
        conditions::reclaim::AWAITING_MAINTENANCE,
        conditions::reclaim::DONE,
    ];
    let get = ["get", "events.events.k8s.io", "-n", NAMESPACE, "-o", "json"];
    eventually("an Event for each transition", async || {
        let events: serde_json::Value = serde_json::from_str(&alice.run(&get).await?)?;
        let items = events["items"].as_array().cloned().unwrap_or_default();
        let of_it = items
            .iter()
            .filter(|event| event["regarding"]["name"] == request.name);
        let reasons: Vec<&str> = of_it.filter_map(|event| event["reason"].as_str()).collect();
        let each_once = |reason| reasons.iter().filter(|one| *one == reason).count() == 1;
        Ok(wanted.iter().all(each_once).then_some(()))
    })
    .await
}

/// "No Secret is written for such a request".
async fn check_no_secret_was_written(cluster: &GroundCluster) -> Result<()> {
    // Other tests create Secrets with kubectl, or as "ground".
    let each = r#"jsonpath={range .items[*]}{.metadata.name}{" "}{.metadata.managedFields[*].manager}{"\n"}{end}"#;
    let list = ["get", "secrets", "-n", NAMESPACE, "--show-managed-fields"];
    let list = [&list[..], &["-o", each]].concat();
    let all = cluster.kubectl().run(&list).await?;
    let is_for_tests = |line: &str| line.contains(" kubectl") || line.contains(" ground");
    let is_other = |line: &&str| !is_for_tests(line) && !line.starts_with("ichor-webhook-tls ");
    let others: Vec<&str> = all.lines().filter(is_other).collect();
    ensure!(others.is_empty(), "{others:?}");
    Ok(())
}

/// "the controller dials the node with an os:admin credential built from the cluster's own secrets bundle";
/// "the credential is only used for the one address of the request".
#[tokio::test]
async fn only_the_address_of_the_request_is_dialled_as_os_admin() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let setup = ClusterSetup {
        orphans: 2,
        workers: 1,
        ..ClusterSetup::new("one-address")
    };
    let cluster = world.cluster(&setup).await?;
    let orphan = cluster.node("orphan-1")?;
    let request = Request::create(&alice, orphan.address(), "one-address").await?;
    request.confirm_and_finish(orphan.uuid()).await?;
    let reset = orphan.calls_of("Reset");
    ensure!(
        reset.len() == 1 && reset[0].subject == ["os:admin"],
        "{reset:?}"
    );
    let certificate = &reset[0].certificate;
    ensure!(certificate.is_some());
    for other in ["orphan-2", "worker-1", "cp-1"] {
        let calls = cluster.node(other)?.calls();
        let same = calls.iter().find(|call| call.certificate == *certificate);
        ensure!(same.is_none(), "{other}: {same:?}");
    }
    Ok(())
}

/// "A machine that still has an approved TalosMachine is refused with a pointer to Remove node"; "the approved
/// machine's refusal does not mention adopt".
#[tokio::test]
async fn reclaim_of_an_approved_machine_points_to_remove_node() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let cluster = world
        .cluster(&ClusterSetup {
            workers: 1,
            ..ClusterSetup::new("approved")
        })
        .await?;
    let worker = cluster.node("worker-1")?;
    let request = Request::create(&alice, worker.address(), "approved").await?;
    let status = request.reaches(ReclaimPhase::Refused).await?;
    let text = status.result.clone().unwrap_or_default();
    ensure!(
        text.contains("Use Remove node") && text.contains("ichor machine remove approved-worker-1"),
        "{text}"
    );
    ensure!(!format!("{status:?}").contains("adopt"), "{status:?}");
    ensure!(cluster.resets() == 0);
    Ok(())
}

/// "A machine that joined with the user's own talosctl apply-config is also an orphan by this definition".
#[tokio::test]
async fn a_machine_configured_with_talosctl_is_an_orphan() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let setup = ClusterSetup {
        adjust: |node| {
            if node.name.ends_with("orphan-1") {
                node.mode = ichor_simulator::StartMode::Maintenance;
            }
        },
        ..ClusterSetup::new("joined")
    };
    let cluster = world.cluster(&setup).await?;
    let joined = cluster.node("orphan-1")?;
    let config = cluster
        .fleet
        .machine_config("joined", "joined-by-hand", Role::Worker)?;
    ichor_ground::oracle::apply(joined.address(), &config).await?;
    eventually("the machine to run its configuration", async || {
        Ok((joined.stage() == ichor_simulator::Stage::Running).then_some(()))
    })
    .await?;
    let seen = Request::create(&alice, joined.address(), "joined")
        .await?
        .inspected()
        .await?;
    ensure!(
        seen.managed_cluster.as_deref() == Some("joined") && seen.refusals.is_empty(),
        "{seen:?}"
    );
    Ok(())
}

/// "the inspection lists the volumes that are not wiped". A volume whose keys need the salt in STATE cannot be read after the wipe, so it
/// is not listed as kept.
#[tokio::test]
async fn a_volume_whose_keys_need_state_is_listed_as_wiped() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let setup = ClusterSetup {
        adjust: |node| {
            node.user_volumes = vec!["plain".to_owned()];
            node.locked_volumes = vec!["secret".to_owned()];
        },
        ..ClusterSetup::new("locked")
    };
    let cluster = world.cluster(&setup).await?;
    let orphan = cluster.node("orphan-1")?;
    let request = Request::create(&alice, orphan.address(), "locked").await?;
    let seen = request.inspected().await?;
    let entry = "u-secret (encrypted with keys that need STATE: it can never be read again)";
    ensure!(seen.wiped == ["STATE", "EPHEMERAL", entry], "{seen:?}");
    let kept = |name: &str| seen.kept.iter().any(|volume| volume.name == name);
    ensure!(kept("u-plain") && !kept("u-secret"), "{seen:?}");
    let is_meta = |volume: &VolumeView| volume.name.contains("META");
    ensure!(seen.kept.iter().any(is_meta), "{seen:?}");
    request.confirm(orphan.uuid()).await?;
    request.reaches(ReclaimPhase::Done).await?;
    Ok(())
}

/// [consent-to-what-was-shown]: the inspection lists everything that the reset destroys. If the list would be too long, the request is
/// refused.
#[tokio::test]
async fn the_inspection_lists_all_destroyed_volumes() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let setup = ClusterSetup {
        orphans: 2,
        adjust: |node| {
            let count = if node.name.ends_with("orphan-1") {
                40
            } else {
                300
            };
            node.user_directories = (0..count).map(|number| format!("db{number}")).collect();
        },
        ..ClusterSetup::new("many")
    };
    let cluster = world.cluster(&setup).await?;
    let orphan = cluster.node("orphan-1")?;
    let request = Request::create(&alice, orphan.address(), "many").await?;
    let seen = request.inspected().await?;
    ensure!(seen.wiped.len() == 42, "{seen:?}");
    for number in 0..40 {
        let entry = format!("u-db{number} (a directory on EPHEMERAL)");
        ensure!(seen.wiped.contains(&entry), "{entry} is not in {seen:?}");
    }
    let address = cluster.node("orphan-2")?.address();
    let refused = Request::create(&alice, address, "many")
        .await?
        .reaches(ReclaimPhase::Refused)
        .await?;
    let text = refused.result.unwrap_or_default();
    ensure!(
        text.contains("302 volumes") && text.contains("more than the 256 that can be shown"),
        "{text}"
    );
    ensure!(cluster.resets() == 0);
    Ok(())
}

/// "A hostname that differs from the Kubernetes Node name (a custom nodeName) leaves the Node".
#[tokio::test]
async fn a_node_with_another_name_is_kept() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let setup = ClusterSetup {
        adjust: |node| {
            if node.name.ends_with("orphan-1") {
                node.kubernetes_node = KubernetesNode {
                    name: Some("custom-name".to_owned()),
                    ..KubernetesNode::default()
                };
            }
        },
        ..ClusterSetup::new("custom")
    };
    let cluster = world.cluster(&setup).await?;
    let orphan = cluster.node("orphan-1")?;
    wait_for_node(&cluster, "custom-name").await?;
    Request::create(&alice, orphan.address(), "custom")
        .await?
        .confirm_and_finish(orphan.uuid())
        .await?;
    ensure!(node_exists(&cluster, "custom-name").await?);
    Ok(())
}

/// "the controller dials the node only after the cluster named by clusterRef was found".
#[tokio::test]
async fn no_machine_is_dialled_before_its_cluster_is_found() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let cluster = world
        .cluster(&ClusterSetup {
            control_planes: 0,
            ..ClusterSetup::new("vanishing")
        })
        .await?;
    let orphan = cluster.node("orphan-1")?;
    cluster.replace_bundle("not a bundle").await?;
    let request = Request::create(&alice, orphan.address(), "vanishing").await?;
    request
        .until("the condition that the bundle is unavailable", |status| {
            status
                .conditions
                .iter()
                .any(|c| c.reason == conditions::reclaim::SECRETS_BUNDLE_UNAVAILABLE)
        })
        .await?;
    cluster
        .kubectl()
        .run(&["delete", "taloscluster", "vanishing", "-n", NAMESPACE])
        .await?;
    cluster.replace_bundle(&cluster.bundle.yaml()?).await?;
    request
        .until("the condition that the cluster was not found", |status| {
            status
                .conditions
                .iter()
                .any(|c| c.reason == conditions::reclaim::CLUSTER_NOT_FOUND)
        })
        .await?;
    ensure!(orphan.calls().is_empty(), "{:?}", orphan.calls());
    Ok(())
}

/// "an orphan control plane still in etcd is assessed like any other: its members are read"; "the reset is graceful
/// when the cluster answers (leave etcd)"; "An orphan that is still a working member of its cluster … is reset gracefully".
#[tokio::test]
async fn an_orphan_control_plane_leaves_etcd_and_is_wiped() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let setup = ClusterSetup {
        control_planes: 3,
        orphans: 0,
        orphan_control_planes: 1,
        ..ClusterSetup::new("leaving")
    };
    let cluster = world.cluster(&setup).await?;
    let orphan = cluster.node("orphan-cp-1")?;
    let request = Request::create(&alice, orphan.address(), "leaving").await?;
    let seen = request.inspected().await?;
    ensure!(
        seen.etcd_members.len() == 4 && seen.etcd_members.iter().all(|member| member.healthy),
        "{seen:?}"
    );
    request.confirm(orphan.uuid()).await?;
    request.reaches(ReclaimPhase::Done).await?;
    let members = cluster.fleet.etcd_members("leaving")?;
    ensure!(
        members.len() == 3,
        "the member is still in etcd: {members:?}"
    );
    ensure!(orphan.in_maintenance());
    Ok(())
}

/// "a removal that would break quorum … is refused unless --force and the typed cluster name"; [keep-quorum] (CACPPT#193, #179; omni#1995):
/// one of three members is down, and the request is for a healthy one.
#[tokio::test]
async fn a_reset_that_breaks_quorum_needs_force_and_the_cluster_name() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let setup = ClusterSetup {
        control_planes: 2,
        orphans: 0,
        orphan_control_planes: 1,
        ..ClusterSetup::new("quorum")
    };
    let cluster = world.cluster(&setup).await?;
    let orphan = cluster.node("orphan-cp-1")?;
    cluster.node("cp-2")?.power_off();
    let refused = Request::create(&alice, orphan.address(), "quorum").await?;
    let status = refused.reaches(ReclaimPhase::Refused).await?;
    ensure!(
        status
            .result
            .as_deref()
            .is_some_and(|text| text.contains("quorum") && text.contains("--force")),
        "{status:?}"
    );

    let spec = json!({"address": orphan.address().to_string(), "clusterRef": {"name": "quorum"}, "clusterCredentials": true, "force": true});
    let forced = Request::create_with_spec(&alice, &spec).await?;
    forced.inspected().await?;
    forced.confirm(orphan.uuid()).await?;
    forced
        .until("the request for the cluster's name", |status| {
            format!("{status:?}").contains("confirmClusterName")
        })
        .await?;
    ensure!(cluster.resets() == 0, "force was enough for a reset");
    let output = forced
        .patch(json!({"confirmClusterName": "quorum"}))
        .await?;
    ensure!(output.ok, "{output:?}");
    // etcd does not remove a member that its quorum needs, and a graceful reset requires the removal.
    let failed = forced.reaches(ReclaimPhase::Failed).await?;
    let unwiped = conditions::reclaim::RETURNED_UNWIPED;
    ensure!(
        has_condition(&failed, conditions::FAILED, unwiped),
        "{failed:?}"
    );
    let text = failed.result.unwrap_or_default();
    ensure!(text.contains("forceUngraceful"), "{text}");
    ensure_eq!((orphan.in_maintenance(), cluster.resets()), (false, 1));

    let spec = json!({"address": orphan.address().to_string(), "clusterRef": {"name": "quorum"}, "clusterCredentials": true,
        "force": true, "forceUngraceful": true});
    let forced = Request::create_with_spec(&alice, &spec).await?;
    forced.inspected().await?;
    let output = forced
        .patch(json!({"confirmUUID": orphan.uuid(), "confirmClusterName": "quorum"}))
        .await?;
    ensure!(output.ok, "{output:?}");
    let done = forced.reaches(ReclaimPhase::Done).await?;
    let result = done.result.unwrap_or_default();
    ensure!(result.contains("talosctl etcd remove-member"), "{result}");
    ensure_eq!((orphan.in_maintenance(), cluster.resets()), (true, 2));
    Ok(())
}

/// "a removal that would … remove the last control plane is refused unless --force and the typed cluster name".
#[tokio::test]
async fn a_reset_of_the_last_control_plane_needs_force_and_the_cluster_name() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let setup = ClusterSetup {
        control_planes: 0,
        orphans: 0,
        orphan_control_planes: 1,
        ..ClusterSetup::new("last")
    };
    let cluster = world.cluster(&setup).await?;
    let orphan = cluster.node("orphan-cp-1")?;
    let status = Request::create(&alice, orphan.address(), "last")
        .await?
        .reaches(ReclaimPhase::Refused)
        .await?;
    ensure!(
        status
            .result
            .as_deref()
            .is_some_and(|text| text.contains("last control plane") && text.contains("--force")),
        "{status:?}"
    );

    let spec = json!({"address": orphan.address().to_string(), "clusterRef": {"name": "last"}, "clusterCredentials": true, "force": true});
    let forced = Request::create_with_spec(&alice, &spec).await?;
    forced.inspected().await?;
    let output = forced
        .patch(json!({"confirmUUID": orphan.uuid(), "confirmClusterName": "last"}))
        .await?;
    ensure!(output.ok, "{output:?}");
    forced.reaches(ReclaimPhase::Done).await?;
    ensure_eq!((orphan.in_maintenance(), cluster.resets()), (true, 1));
    Ok(())
}

/// [keep-quorum]: a member that is down can be removed. Record 0136: "A control plane whose cluster does not answer needs
/// --force-ungraceful". [name-leftover-members]: the result names the member that is still in etcd, and the command that removes it.
#[tokio::test]
async fn a_control_plane_of_an_unreachable_cluster_needs_force_ungraceful() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let setup = ClusterSetup {
        control_planes: 3,
        orphans: 0,
        orphan_control_planes: 1,
        ..ClusterSetup::new("silent")
    };
    let cluster = world.cluster(&setup).await?;
    let orphan = cluster.node("orphan-cp-1")?;
    let member = orphan.etcd_member_id().context("a member")?;
    orphan.stop_etcd();
    let status = Request::create(&alice, orphan.address(), "silent")
        .await?
        .reaches(ReclaimPhase::Refused)
        .await?;
    ensure!(
        status
            .result
            .as_deref()
            .is_some_and(|text| text.contains("--force-ungraceful")),
        "{status:?}"
    );

    let spec = json!({"address": orphan.address().to_string(), "clusterRef": {"name": "silent"}, "clusterCredentials": true, "forceUngraceful": true});
    let done = Request::create_with_spec(&alice, &spec)
        .await?
        .confirm_and_finish(orphan.uuid())
        .await?;
    let result = done.result.clone().unwrap_or_default();
    ensure!(
        result.contains(&format!("{member:x}")) && result.contains("talosctl etcd remove-member"),
        "{result}"
    );
    let reset = orphan.calls_of("Reset");
    ensure!(
        reset.len() == 1 && reset[0].request.get("graceful").is_none(),
        "{reset:?}"
    );
    Ok(())
}

/// Both kinds of credentials: a pasted talosconfig is handled by "the same inspection, assessment, confirmation and reset code"; the Node
/// is deleted for "any reclaim whose inspected cluster ID is a managed cluster's, whichever credential dialled it".
#[tokio::test]
async fn a_reclaim_with_a_talosconfig_also_deletes_the_node() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let cluster = world.cluster(&ClusterSetup::new("pasted")).await?;
    let orphan = cluster.node("orphan-1")?;
    wait_for_node(&cluster, "pasted-orphan-1").await?;
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "type": "ichor.maesh.dev/talosconfig",
        "metadata": {"name": "pasted", "namespace": NAMESPACE},
        "stringData": {"talosconfig": cluster.fleet.admin_talosconfig("pasted")?},
    });
    let admin = cluster.kubectl();
    admin.apply(&secret.to_string()).await?;
    let spec =
        json!({"address": orphan.address().to_string(), "credentialSecretRef": {"name": "pasted"}});
    let refused = Request::try_create(&alice, &spec).await?;
    ensure!(
        !refused.ok && refused.err.contains("get"),
        "alice has no right to get the Secret: {refused:?}"
    );
    admin
        .run(&[
            "create",
            "role",
            "get-pasted",
            "--verb=get",
            "--resource=secrets",
            "--resource-name=pasted",
            "-n",
            NAMESPACE,
        ])
        .await?;
    admin
        .run(&[
            "create",
            "rolebinding",
            "get-pasted",
            "--role=get-pasted",
            "--user=alice",
            "-n",
            NAMESPACE,
        ])
        .await?;
    let request = eventually("the new right to take effect", async || {
        Ok(Request::create_with_spec(&alice, &spec).await.ok())
    })
    .await?;
    request.confirm_and_finish(orphan.uuid()).await?;
    ensure_eq!(
        (
            orphan.in_maintenance(),
            node_exists(&cluster, "pasted-orphan-1").await?
        ),
        (true, false)
    );
    Ok(())
}

/// "Who may ask is unchanged: the reclaim verb on machinereclaims, judged by the webhook"; "creates the request as the
/// user (the webhook checks the audit annotations)".
#[tokio::test]
async fn the_requester_is_recorded_and_cannot_be_forged() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let cluster = world.cluster(&ClusterSetup::new("requester")).await?;
    let request = Request::create(&alice, cluster.node("orphan-1")?.address(), "requester").await?;
    let forged = format!("{}=mallory", ichor_crds::REQUESTED_BY);
    alice
        .run(&[
            "annotate",
            "--overwrite",
            "machinereclaim",
            &request.name,
            "-n",
            NAMESPACE,
            &forged,
        ])
        .await?;
    let annotations = request
        .get()
        .await?
        .metadata
        .annotations
        .unwrap_or_default();
    ensure!(
        annotations
            .get(ichor_crds::REQUESTED_BY)
            .map(String::as_str)
            == Some("alice"),
        "{annotations:?}"
    );
    Ok(())
}

/// [right-kubernetes-api]: with `kubernetesAccess: bundle`, the Node is deleted in another control plane, reached with
/// an administrator's certificate minted from the bundle's Kubernetes CA.
#[tokio::test]
async fn the_node_is_deleted_in_a_cluster_with_bundle_access() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let (second, _) = World::exclusive(ichor()).await?;
    let setup = ClusterSetup {
        access: "bundle",
        ..ClusterSetup::new("remote")
    };
    let cluster = GroundCluster::start(&world.plane, &second, &setup).await?;
    let orphan = cluster.node("orphan-1")?;
    eventually("the Node in the other control plane", async || {
        Ok(second
            .kubectl()
            .run(&["get", "node", "remote-orphan-1"])
            .await
            .ok())
    })
    .await?;
    Request::create(&alice, orphan.address(), "remote")
        .await?
        .confirm_and_finish(orphan.uuid())
        .await?;
    let left = second
        .kubectl()
        .run(&["get", "nodes", "-o", "name"])
        .await?;
    ensure!(
        left.contains("remote-cp-1") && !left.contains("remote-orphan-1"),
        "{left}"
    );
    Ok(())
}

/// [right-kubernetes-api]: `self` is refused if the root CA of the API server is not that of the bundle.
#[tokio::test]
async fn self_access_requires_the_root_ca_of_the_bundle() -> Result<()> {
    let world = world().await?;
    let (second, _) = World::exclusive(ichor()).await?;
    let setup = ClusterSetup {
        access: "self",
        ..ClusterSetup::new("not-self")
    };
    let cluster = GroundCluster::start(&world.plane, &second, &setup).await?;
    let orphan = cluster.node("orphan-1")?;
    wipe_without_kubernetes_access(&alice().await?, &cluster, &orphan).await?;
    ensure!(node_exists(&cluster, orphan.name()).await?);
    Ok(())
}

/// [every-wait-ends]: the result names the command that deletes the Node.
#[tokio::test]
async fn a_reclaim_ends_although_its_node_cannot_be_deleted() -> Result<()> {
    let (plane, options) = World::exclusive(ichor()).await?;
    let options = options.with("--reclaim-overdue", "20s");
    let _controller = Controller::start(&plane, &options).await?;
    let alice = operator(&plane, "alice").await?;
    let (second, _) = World::exclusive(ichor()).await?;
    let setup = ClusterSetup {
        access: "self",
        orphans: 2,
        ..ClusterSetup::new("no-access")
    };
    let cluster = GroundCluster::start(&plane, &second, &setup).await?;
    let nodes = [cluster.node("orphan-1")?, cluster.node("orphan-2")?];
    let mut requests = Vec::new();
    for orphan in &nodes {
        requests.push(wipe_without_kubernetes_access(&alice, &cluster, orphan).await?);
    }
    // This machine gets a new configuration before the controller can delete its Node. The reclaim still succeeds, because the machine was
    // wiped.
    let config = cluster
        .fleet
        .machine_config("no-access", "no-access-orphan-2", Role::Worker)?;
    ichor_ground::oracle::apply(nodes[1].address(), &config).await?;
    for (request, orphan) in requests.iter().zip(&nodes) {
        let done = request.reaches(ReclaimPhase::Done).await?;
        let wanted = format!("kubectl delete node {}", orphan.name());
        let result = done.result.unwrap_or_default();
        ensure!(result.contains(&wanted), "{result}");
        ensure!(node_exists(&cluster, orphan.name()).await?);
    }
    ensure_eq!((cluster.resets(), nodes[1].in_maintenance()), (2, false));
    Ok(())
}

/// Wipes an orphan of a cluster whose `kubernetesAccess: self` is wrong. Returns the request when it reports that the Node is not deleted.
async fn wipe_without_kubernetes_access(
    alice: &Kubectl,
    cluster: &GroundCluster,
    orphan: &NodeHandle,
) -> Result<Request> {
    // The API server that Ichor uses has a Node with the same name and system UUID. It belongs to another cluster and must be kept.
    cluster
        .kubectl()
        .create_node(orphan.name(), orphan.uuid())
        .await?;
    let request = Request::create(alice, orphan.address(), &cluster.name).await?;
    let seen = request.inspected().await?;
    ensure!(seen.node.is_none(), "{seen:?}");
    let warned = |warning: &String| warning.contains("kubernetesAccess");
    ensure!(seen.warnings.iter().any(warned), "{seen:?}");
    request.confirm(orphan.uuid()).await?;
    request
        .until("the condition KubernetesUnavailable", |status| {
            let mut all = status.conditions.iter();
            all.any(|one| one.reason == conditions::reclaim::KUBERNETES_UNAVAILABLE)
        })
        .await?;
    Ok(request)
}

async fn node_exists(cluster: &GroundCluster, name: &str) -> Result<bool> {
    let output = cluster
        .kubectl()
        .try_run(&["get", "node", name, "-o", "name"])
        .await?;
    ensure!(output.ok || output.err.contains("NotFound"), "{output:?}");
    Ok(output.ok)
}

async fn wait_for_node(cluster: &GroundCluster, name: &str) -> Result<()> {
    eventually(&format!("Node {name}"), async || {
        Ok(node_exists(cluster, name).await?.then_some(()))
    })
    .await
}
