//! Tests of admission with CRD rules, policies, the webhook and a running controller.

use crate::admission::rules::{Attempt, attempt, fixtures};
use crate::admission::webhook_only::{
    CAROL, EDITOR, WEBHOOK, accepted, audited, create, create_users, refused,
};
use crate::common::{alice, world};
use anyhow::{Context, Result, ensure};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ClusterSetup, Request};
use serde_json::json;

/// The messages are clear, whether the CRD, a policy or the webhook refuses the request.
#[tokio::test]
async fn refusals_are_clear_with_policies_and_crd_rules() -> Result<()> {
    let world = world().await?;
    let admin = world.plane.kubectl();
    create_users(&admin).await?;
    let cluster = world.cluster(&ClusterSetup::new("judged")).await?;
    let address = cluster.node("orphan-1")?.address().to_string();
    let spec =
        json!({"address": address, "clusterRef": {"name": "judged"}, "clusterCredentials": true});
    let output = create(&admin, "judged", &spec, EDITOR).await?;
    refused(&output, "Error from server (Forbidden)")?;
    refused(
        &output,
        "verb \"reclaim\" on machinereclaims.ichor.maesh.dev",
    )?;
    refused(&output, "ichor-operator")?;
    for (extra, why) in [
        (
            json!({"credentialSecretRef": {"name": "x"}}),
            "exactly one of credentialSecretRef and clusterCredentials",
        ),
        (
            json!({"clusterCredentials": null}),
            "exactly one of credentialSecretRef and clusterCredentials",
        ),
        (
            json!({"clusterRef": null}),
            "clusterCredentials requires clusterRef",
        ),
        (
            json!({"clusterRef": {"name": "jugded"}}),
            "Not found: \"jugded\"",
        ),
        (
            json!({"confirmUUID": "4c4c4544-0042-3510-8052-b4c04f463133"}),
            "may not be set on create",
        ),
    ] {
        let mut changed = spec.clone();
        for (key, value) in extra.as_object().context("an object")? {
            changed[key] = value.clone();
        }
        refused(&create(&admin, "judged", &changed, CAROL).await?, why)?;
    }
    ensure!(
        cluster.node("orphan-1")?.calls().is_empty(),
        "a machine was dialled for a refused request"
    );
    accepted(&create(&admin, "judged", &spec, CAROL).await?)
}

/// [consent-after-inspection] [consent-is-final]: `confirmUUID` can be set after the inspection, in upper or lower case. When it matches,
/// it and the force flags are immutable. The audit annotations contain the confirmed UUID.
#[tokio::test]
async fn a_confirmed_uuid_is_audited_and_cannot_change() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let cluster = world.cluster(&ClusterSetup::new("consent")).await?;
    let orphan = cluster.node("orphan-1")?;
    // Before the inspection, a consent is refused.
    orphan.power_off();
    let request = Request::create(&alice, orphan.address(), "consent").await?;
    let early = request.patch(json!({"confirmUUID": orphan.uuid()})).await?;
    refused(&early, "inspected")?;
    orphan.power_on();
    request.inspected().await?;
    let junk = request.patch(json!({"confirmUUID": "yes"})).await?;
    refused(
        &junk,
        "spec.confirmUUID: Invalid value: \"yes\": is not a UUID",
    )?;
    let wrong = request
        .patch(json!({"confirmUUID": "4c4c4544-0042-3510-8052-b4c04f463133"}))
        .await?;
    accepted(&wrong)?;
    ensure!(
        wrong.err.contains("does not match the UUID of the machine"),
        "{wrong:?}"
    );
    // The reset is held, so that the request stays between consent and reset.
    orphan.fault(ichor_simulator::Fault::on(
        "Reset",
        ichor_simulator::Action::Hold,
    ));
    // The UUID is stored as it was typed. The audit log has it in lower case.
    request.confirm(&orphan.uuid().to_uppercase()).await?;
    let spec = request.get().await?.spec;
    ensure!(
        spec.confirm_uuid.as_deref() == Some(orphan.uuid().to_uppercase().as_str()),
        "{spec:?}"
    );
    for (change, path) in [
        (
            json!({"confirmUUID": null}),
            "confirmUUID cannot change after the machine's UUID is confirmed",
        ),
        (
            json!({"force": true}),
            "force cannot change after the machine is inspected",
        ),
        (
            json!({"forceUngraceful": true}),
            "forceUngraceful cannot change after the machine is inspected",
        ),
    ] {
        refused(&request.patch(change).await?, path)?;
    }
    // Changes that the CRD refuses do not reach the webhook, so its last audit event is the consent.
    let audit = audited(world, "alice", &orphan.address().to_string()).await?;
    ensure!(
        audit[format!("{WEBHOOK}/decision")] == "allowed"
            && audit[format!("{WEBHOOK}/confirmed-uuid")] == orphan.uuid().to_lowercase(),
        "{audit}"
    );
    orphan.clear_faults();
    Ok(())
}

/// What somebody prepares before the approval stays when an approver or a script approves the machine. The policies refuse it without the
/// webhook.
#[tokio::test]
async fn policies_protect_machines_before_and_after_their_approval() -> Result<()> {
    let admin = world().await?.plane.kubectl();
    create_users(&admin).await?;
    // Its cluster does not exist, so it is never configured.
    let mut machine = fixtures::example("TalosMachine");
    let name = machine["metadata"]["name"].clone();
    let name = name.as_str().context("a name")?;
    let route = json!({"spec": {"network": {"routes": [{"gateway": "10.50.0.66"}]}}});
    let label = json!({"metadata": {"labels": {"rack": "b1"}}});
    for approval in ["Pending", "Approved"] {
        machine["spec"]["approval"] = json!(approval);
        admin.apply(&machine.to_string()).await?;
        for change in [&route, &label] {
            let output = admin.merge("talosmachine", name, change, EDITOR).await?;
            refused(&output, "ValidatingAdmissionPolicy 'ichor-approve'")?;
        }
    }
    let storage = Attempt::Create(json!({}));
    let output = attempt(&admin, "TalosStorage", &storage, EDITOR).await?;
    refused(&output, "ValidatingAdmissionPolicy 'ichor-storages'")
}

/// A second TalosStorage for the same machines cannot have a volume with the same name.
#[tokio::test]
async fn volume_names_are_unique_on_a_machine() -> Result<()> {
    let world = world().await?;
    let admin = world.plane.kubectl();
    let _cluster = world.cluster(&ClusterSetup::new("stores")).await?;
    let storage = |name: &str| {
        json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosStorage",
            "metadata": {"name": name, "namespace": NAMESPACE},
            "spec": {
                "clusterRef": {"name": "stores"},
                "volumes": [{"name": "data", "diskSelector": {"match": "!system_disk"}, "minSize": "1GiB"}],
            },
        })
        .to_string()
    };
    accepted(&admin.pipe(&["create", "-f", "-"], &storage("one")).await?)?;
    let output = admin
        .pipe(
            &["create", "-f", "-"],
            &storage("two").replace("1GiB", "2GiB"),
        )
        .await?;
    refused(&output, "spec.volumes[0].name")
}

/// [abandon-before-delete] [declare-in-any-order]: objects in use cannot be deleted by mistake, and a restore requires an existing backup.
#[tokio::test]
async fn objects_in_use_are_not_deleted_and_a_restore_requires_a_backup() -> Result<()> {
    let world = world().await?;
    let admin = world.plane.kubectl();
    let cluster = world.cluster(&ClusterSetup::new("kept")).await?;
    let uuid = cluster.node("cp-1")?.uuid().to_lowercase();
    for (kind, name, why) in [
        (
            "talosmachine",
            uuid.as_str(),
            "is an approved machine of cluster kept and cannot be deleted: it would keep running",
        ),
        ("taloscluster", "kept", "has approved machines"),
    ] {
        let output = admin
            .try_run(&["delete", kind, name, "-n", NAMESPACE, "--dry-run=server"])
            .await?;
        refused(&output, why)?;
    }
    let abandon = [
        "annotate",
        "taloscluster",
        "kept",
        "-n",
        NAMESPACE,
        "ichor.maesh.dev/abandon=true",
    ];
    admin.run(&abandon).await?;
    let delete = [
        "delete",
        "taloscluster",
        "kept",
        "-n",
        NAMESPACE,
        "--dry-run=server",
    ];
    accepted(&admin.try_run(&delete).await?)?;
    let restore = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
        "metadata": {"generateName": "restore-", "namespace": NAMESPACE},
        "spec": {
            "clusterRef": {"name": "kept"}, "kind": "etcdRestore",
            "etcdRestore": {"backupRef": {"name": "nightly"}, "snapshot": "s1", "confirm": "kept"},
        },
    });
    let output = admin
        .pipe(&["create", "-f", "-"], &restore.to_string())
        .await?;
    refused(
        &output,
        "spec.etcdRestore.backupRef.name: Not found: \"nightly\"",
    )
}
