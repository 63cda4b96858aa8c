//! Tests that the controller shows no secret of the configurations that it sends.

use super::{NewCluster, event, ground};
use anyhow::{Context as _, Result, ensure};
use ichor::actions::view::machine_view;
use ichor_crds::conditions::machine::{
    APPLY_FAILED, CONVERGED, DRIFT_CORRECTED, DRY_RUN_FAILED, TALOS_WARNING,
};
use ichor_ground::Sentinels;
use ichor_ground::controller::NAMESPACE;
use ichor_simulator::{Action, Fault};
use serde_json::json;

const PASSWORD: &str = "SENTINEL-PASSWORD-OF-A-PATCH";
const CHANGED: &str = "SENTINEL-PASSWORD-SET-BY-HAND";

/// The gRPC code INVALID_ARGUMENT.
const INVALID: i32 = 3;

/// The configuration is refused, sent, changed by hand, refused again, and corrected [never-show-secrets].
#[tokio::test]
async fn no_output_about_configurations_contains_secrets() -> Result<()> {
    let cluster = NewCluster::start("secret", &["secret-cp"]).await?;
    let patch = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch",
        "metadata": {"name": "secret", "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": "secret"}, "patch": format!(
            "machine: {{files: [{{op: create, path: /var/note, permissions: 384, content: hello}}]}}\n---\n\
             {{apiVersion: v1alpha1, kind: ExtensionServiceConfig, name: agent, environment: [PASSWORD={PASSWORD}]}}"
        )},
    });
    let plane = &ground().await?.plane;
    plane.kubectl().apply(&patch.to_string()).await?;

    let node = cluster.fleet.node("secret-cp")?;
    let name = node.uuid().to_lowercase();
    // Talos quotes what it refuses.
    let token = cluster.fleet.secrets("secret")?.machine_token();
    let refuse = Action::Refuse {
        code: INVALID,
        message: format!("cannot decode {token} {PASSWORD}"),
    };
    let refuse = Fault::on("ApplyConfiguration", refuse);
    node.fault(refuse.clone().times(1));
    cluster.approve().await?;
    let said = "cannot decode (hidden) (hidden)";
    let refused = event(&name, APPLY_FAILED).await?;
    ensure!(refused.contains(said), "{refused}");
    let warned = event(&name, TALOS_WARNING).await?;
    ensure!(warned.contains("is deprecated"), "{warned}");
    cluster.joined().await?;

    node.fault(refuse);
    let config = node.config().context("a configuration")?;
    node.edit_config(&config.replace(PASSWORD, CHANGED))?;
    let refused = event(&name, DRY_RUN_FAILED).await?;
    ensure!(refused.contains(said), "{refused}");
    node.clear_faults();
    event(&name, DRIFT_CORRECTED).await?;
    cluster.reports(&node, CONVERGED).await?;
    check_outputs(&cluster, &name).await
}

/// Only the machine rejects this patch.
#[tokio::test]
async fn the_reason_of_talos_for_a_refusal_is_shown() -> Result<()> {
    let cluster = NewCluster::start("reason", &["reason-cp"]).await?;
    let older =
        json!({"bootstrap": true, "versionContract": "v1.13", "kubernetesVersion": "v1.36.1"});
    cluster.approve_in(&older).await?;
    cluster.joined().await?;
    let patch = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch",
        "metadata": {"name": "reason", "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": "reason"}, "patch": "machine: {kubelet: {extraConfig: {port: 1234}}}"},
    });
    let kubectl = ground().await?.plane.kubectl();
    kubectl.apply(&patch.to_string()).await?;
    let reason = "v1alpha1.Config: kubelet configuration field \"port\" can't be overridden";
    let node = cluster.fleet.node("reason-cp")?;
    cluster.wait_for_message(&node, reason).await?;
    cluster
        .wait_for_message(&node, "the configuration in patch reason:")
        .await
}

async fn check_outputs(cluster: &NewCluster, machine: &str) -> Result<()> {
    let mut sentinels = Sentinels::default();
    sentinels.add_all("bundle", &cluster.fleet.bundle(cluster.name)?)?;
    sentinels.add("the password", PASSWORD);
    sentinels.add("the changed password", CHANGED);

    let ground = ground().await?;
    let kinds = "talosclusters,talosmachines,events";
    let objects = ["get", kinds, "-n", NAMESPACE, "-o", "yaml"];
    let objects = ground.plane.kubectl().run(&objects).await?;
    let statuses = "jsonpath={.items[*].status}";
    let patches = ["get", "talosconfigpatches", "-n", NAMESPACE, "-o", statuses];
    let patches = ground.plane.kubectl().run(&patches).await?;
    let (_, metrics) = ground.controller.get("/metrics").await?;
    let machine = cluster.machines.get(machine).await?;
    let admin = ground.plane.client().await?;
    let state = ichor::actions::view::overview::inventory_for_machine(&admin, &machine).await?;
    let shown = machine_view(&machine, &state, ichor::runtime::clock::now());
    let shown = shown.lines().join("\n");
    for (place, text) in [
        ("statuses and Events", &objects),
        ("the statuses of patches", &patches),
        ("the controller's log", &ground.controller.log()),
        ("the metrics", &metrics),
        ("the view of the machine", &shown),
    ] {
        sentinels.ensure_absent(place, text)?;
    }

    ensure!(shown.contains("environment[0]"), "{shown}");
    Ok(())
}
