//! Tests how machines that run are kept at what the objects say.

mod addresses;
mod advice;
mod claims;
mod conflicts;
mod contract;
mod crash_loop;
mod endpoint;
mod follow;
mod gate;
mod gone;
mod health;
mod history;
mod late;
mod mistakes;
mod newest;

mod pending;
mod places;
mod readiness;
mod reasons;
mod removal;
mod rendered;
mod replace;
mod requests;
mod requeues;
mod restarts;
mod secret;
mod tags;
mod trial;
mod unchanged;
mod undone;
mod unflushed;
mod unusable;

use super::{NewCluster, Site, ground};
use anyhow::{Context as _, Result, bail, ensure};
use ichor_crds::conditions::machine::{
    CLUSTER_SHUTTING_DOWN, CLUSTER_TRANSITIONING, CONVERGED, CURRENT_CONFIG_UNAVAILABLE,
    NODE_DRIFTED, PAUSED, REBOOT_REQUIRED,
};
use ichor_crds::{TalosConfigPatch, TalosMachine, conditions};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ControlPlane, Kubectl, World, ensure_eq, eventually};
use ichor_simulator::pki::{Algorithm, Authority, Bundle};
use ichor_simulator::{Action, ClusterSpec, Fault, NodeHandle, Subnet};
use k8s_openapi::api::core::v1::Node;
use kube::api::{DeleteParams, PostParams};
use kube::{Api, ResourceExt as _};
use reasons::{PERMISSION_DENIED, refuse};
use serde_json::{Value, json};
use std::net::{IpAddr, Ipv6Addr};

/// A label that the kubelet of a worker may not set.
const ROLE: &str = "node-role.kubernetes.io/gpu";

impl NewCluster {
    /// Starts a cluster whose machines have joined it.
    async fn joined_with(site: impl Into<Site>, hosts: &[&str]) -> Result<Self> {
        let cluster = Self::start(site, hosts).await?;
        cluster.approve().await?;
        cluster.joined().await?;
        Ok(cluster)
    }

    /// Does the same with a Kubernetes API, in which the machines register their Nodes.
    async fn with_kubernetes(site: impl Into<Site>, hosts: &[&str]) -> Result<Self> {
        let plane = &ground().await?.plane;
        let cluster = Self::start_as(site, hosts, registered_in(plane)?).await?;
        cluster.approve().await?;
        cluster.use_kubernetes().await?;
        Ok(cluster)
    }

    /// Waits until the machines have joined, and then gives them the endpoint of the API in which they register.
    async fn use_kubernetes(&self) -> Result<()> {
        let plane = &ground().await?.plane;
        self.joined().await?;
        // A cluster whose API answers before would get no Bootstrap.
        let accept = json!([{"setting": "endpoint", "value": plane.url()}]);
        let spec = json!({"endpoint": plane.url(), "accept": accept});
        self.set(&spec).await?;
        self.all_have(plane.url()).await?;
        self.joined().await
    }

    /// Changes the spec of the cluster, and waits until the controller knows it.
    async fn set(&self, spec: &Value) -> Result<()> {
        let kubectl = ground().await?.plane.kubectl();
        let change = json!({"spec": spec});
        let changed = kubectl.merge("taloscluster", self.name, &change, &[]);
        let changed = changed.await?;
        ensure!(changed.ok, "{changed:?}");
        self.observed().await
    }

    /// Waits until the controller knows the spec of the cluster.
    async fn observed(&self) -> Result<()> {
        eventually("the controller to see the new spec", async || {
            let cluster = self.clusters.get(self.name).await?;
            let seen = cluster.status.unwrap_or_default().observed_generation;
            Ok((seen == cluster.metadata.generation).then_some(()))
        })
        .await
    }

    /// Creates or changes the only patch of the cluster.
    async fn patch(&self, patch: &str) -> Result<()> {
        self.patch_target(&Value::Null, patch).await
    }

    /// Does the same for the machines of one role.
    async fn patch_role(&self, role: &str, patch: &str) -> Result<()> {
        self.patch_target(&json!({"role": role}), patch).await
    }

    async fn patch_target(&self, target: &Value, patch: &str) -> Result<()> {
        let mut object = json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch",
            "metadata": {"name": self.name, "namespace": NAMESPACE},
            "spec": {"clusterRef": {"name": self.name}, "patch": patch},
        });
        if !target.is_null() {
            object["spec"]["target"] = target.clone();
        }
        let kubectl = ground().await?.plane.kubectl();
        kubectl.apply(&object.to_string()).await.map(drop)
    }

    /// Waits until the only patch of the cluster reports that all machines have it.
    async fn patch_is_reported(&self) -> Result<()> {
        let client = ground().await?.plane.client().await?;
        let patches: Api<TalosConfigPatch> = Api::namespaced(client, NAMESPACE);
        let all = i32::try_from(self.fleet.nodes().len())?;
        eventually("the patch to report all machines", async || {
            let status = patches.get(self.name).await?.status.unwrap_or_default();
            ensure!(status.applied_machines == Some(all), "{status:?}");
            Ok(Some(()))
        })
        .await
    }

    /// Deletes the only patch of the cluster.
    async fn delete_patch(&self) -> Result<()> {
        let kubectl = ground().await?.plane.kubectl();
        let delete = ["delete", "talosconfigpatch", self.name, "-n", NAMESPACE];
        kubectl.run(&delete).await.map(drop)
    }

    /// Waits until the configurations of all machines contain a text.
    async fn all_have(&self, text: &str) -> Result<()> {
        self.all_agree(text, true).await
    }

    /// Waits until the configurations of all machines contain a text, or none does.
    async fn all_agree(&self, text: &str, wanted: bool) -> Result<()> {
        let changed = eventually("all machines to have the new configuration", async || {
            for node in self.fleet.nodes() {
                if has(node, text)? != wanted {
                    let ready = self.ready(node).await?;
                    bail!("{} is not changed ({text}): {ready:?}", node.name());
                }
            }
            Ok(Some(()))
        });
        let controller = &ground().await?.controller;
        changed.await.map_err(|error| controller.explain(&error))
    }

    /// Returns the TalosMachine of a machine.
    async fn stored(&self, node: &NodeHandle) -> Result<TalosMachine> {
        Ok(self.machines.get(&node.uuid().to_lowercase()).await?)
    }

    async fn reason(&self, node: &NodeHandle) -> Result<String> {
        let ready = self.ready(node).await?;
        Ok(ready.context("a condition Ready")?.reason)
    }

    /// Waits until a machine is not ready, or ready again, for this reason.
    async fn has_reason(&self, node: &NodeHandle, reason: &str) -> Result<()> {
        let seen = self.gets_reason(node, reason).await;
        let controller = &ground().await?.controller;
        seen.map_err(|error| controller.explain(&error))
    }

    /// Does the same in any control plane.
    async fn gets_reason(&self, node: &NodeHandle, reason: &str) -> Result<()> {
        eventually(reason, async || {
            let seen = self.reason(node).await?;
            ensure!(seen == reason, "{}: {seen}", node.name());
            Ok(Some(()))
        })
        .await
    }

    fn boots(&self) -> Vec<String> {
        self.fleet.nodes().iter().map(NodeHandle::boot_id).collect()
    }

    /// Returns how many machines have rebooted since then.
    fn rebooted(&self, boots: &[String]) -> usize {
        let now = self.boots();
        now.iter()
            .zip(boots)
            .filter(|(now, then)| now != then)
            .count()
    }
}

/// Returns a cluster whose machines register their Nodes in `plane`.
fn registered_in(plane: &ControlPlane) -> Result<ClusterSpec> {
    let kubernetes_ca = Authority {
        certificate: plane.ca.certificate.clone(),
        key: plane.ca.key.clone(),
    };
    let os_ca = Authority::new(Algorithm::Ed25519, Some("talos"))?;
    Ok(ClusterSpec {
        bundle: Some(Bundle::around(&os_ca, &kubernetes_ca)?.yaml()?),
        kubeconfig: Some(plane.admin_kubeconfig().display().to_string()),
        ..ClusterSpec::default()
    })
}

/// Changes the spec of an object. After a restart of the controller, the first call to its webhook may fail.
async fn set_spec(kubectl: &Kubectl, kind: &str, name: &str, spec: &Value) -> Result<()> {
    let change = json!({"spec": spec});
    eventually("the change to be admitted", async || {
        let merged = kubectl.merge(kind, name, &change, &[]).await?;
        ensure!(merged.ok, "{merged:?}");
        Ok(Some(()))
    })
    .await
}

fn has(node: &NodeHandle, text: &str) -> Result<bool> {
    let config = node.config().context("a configuration")?;
    Ok(config.contains(text))
}

fn sysctl(name: &str) -> String {
    format!("machine: {{sysctls: {{{name}: \"1\"}}}}")
}

#[tokio::test]
async fn a_patch_and_drift_are_applied_without_a_reboot() -> Result<()> {
    let hosts = ["kept-cp-1", "kept-cp-2", "kept-cp-3", "kept-worker"];
    let cluster = NewCluster::joined_with("kept", &hosts).await?;
    let boots = cluster.boots();
    let worker = cluster.fleet.node("kept-worker")?;
    // These are useful, but not necessary.
    for kind in [
        "Infos.cluster.talos.dev",
        "HostnameStatuses.net.talos.dev",
        "Identities.cluster.talos.dev",
    ] {
        worker.fault(Fault::always(refuse(PERMISSION_DENIED)).resource(kind));
    }
    cluster.patch(&sysctl("vm.first")).await?;
    cluster.all_have("vm.first").await?;
    cluster.patch_is_reported().await?;
    let patches: Api<TalosConfigPatch> =
        Api::namespaced(ground().await?.plane.client().await?, NAMESPACE);
    let kept = eventually("the last working text", async || {
        let status = patches.get("kept").await?.status;
        Ok(status.and_then(|status| status.last_working_patch))
    })
    .await?;
    ensure_eq!(kept, sysctl("vm.first"));
    cluster.has_reason(&worker, CONVERGED).await?;

    let config = worker.config().context("a configuration")?;
    worker.edit_config(&config.replace("vm.first", "vm.drift"))?;
    cluster.all_have("vm.first").await?;
    ensure!(!has(&worker, "vm.drift")?, "both settings");
    cluster.has_reason(&worker, CONVERGED).await?;

    // Nothing is sent to a machine that runs what the objects say.
    let calls = cluster.calls("ApplyConfiguration");
    let read = worker.calls_of("Version").len();
    eventually("more readings of the machine", async || {
        Ok((worker.calls_of("Version").len() > read + 2).then_some(()))
    })
    .await?;
    ensure_eq!(cluster.calls("ApplyConfiguration"), calls);
    ensure_eq!(cluster.rebooted(&boots), 0);
    Ok(())
}

#[tokio::test]
async fn a_machine_is_left_alone_if_a_person_wants_it() -> Result<()> {
    let cluster = NewCluster::joined_with("alone", &["alone-cp"]).await?;
    let node = cluster.fleet.node("alone-cp")?;
    for (spec, reason) in [
        (json!({"driftPolicy": "warnOnly"}), NODE_DRIFTED),
        (json!({"driftPolicy": null, "paused": true}), PAUSED),
    ] {
        cluster.set(&spec).await?;
        cluster.patch(&sysctl("vm.alone")).await?;
        cluster.has_reason(&node, reason).await?;
        ensure!(!has(&node, "vm.alone")?, "{reason}");
    }
    let is_paused = async || {
        let status = cluster.stored(&node).await?.status.unwrap_or_default();
        let mut all = status.conditions.into_iter();
        anyhow::Ok(all.any(|one| one.type_ == conditions::PAUSED))
    };
    ensure!(is_paused().await?, "the condition Paused is missing");
    cluster.set(&json!({"paused": null})).await?;
    cluster.all_have("vm.alone").await?;
    cluster.has_reason(&node, CONVERGED).await?;
    ensure!(!is_paused().await?, "the condition Paused remains");
    revert_while_off(&cluster, &node).await
}

/// The machine boots with a change that was reverted in the meantime. A person must reboot it again.
async fn revert_while_off(cluster: &NewCluster, node: &NodeHandle) -> Result<()> {
    // Otherwise, the earlier change could be the reason of the reboot.
    cluster.has_reason(node, CONVERGED).await?;
    cluster.patch("machine: {env: {REVERTED: \"yes\"}}").await?;
    cluster.has_reason(node, REBOOT_REQUIRED).await?;
    cluster.stop_in_reboot(node).await?;
    cluster.has_reason(node, CURRENT_CONFIG_UNAVAILABLE).await?;
    cluster.patch(&sysctl("vm.alone")).await?;
    node.hold_restart(false);
    cluster.has_reason(node, REBOOT_REQUIRED).await?;
    ensure!(has(node, "REVERTED")?, "the change was not applied");
    cluster.request_reboot(node).await?.completes().await?;
    cluster.has_reason(node, CONVERGED).await?;
    ensure!(!has(node, "REVERTED")?, "the change was not reverted");
    Ok(())
}

/// "Drift correction that needs no reboot is not gated by the lock today and is left alone" (record 0067, decision 3).
#[tokio::test]
async fn record_0067_settings_are_corrected_before_a_cluster_stops() -> Result<()> {
    let cluster = NewCluster::joined_with("stops", &["stops-cp"]).await?;
    let node = cluster.fleet.node("stops-cp")?;
    let shutdown = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
        "metadata": {"name": "stops", "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": "stops"}, "kind": "shutdown", "paused": true},
    });
    let kubectl = ground().await?.plane.kubectl();
    kubectl.apply(&shutdown.to_string()).await?;
    cluster.patch(&sysctl("vm.stops")).await?;
    cluster.all_have("vm.stops").await?;

    // A reboot would interfere.
    cluster.set(&json!({"rebootPolicy": "rolling"})).await?;
    cluster.patch("machine: {env: {STOPS: \"yes\"}}").await?;
    cluster.has_reason(&node, CLUSTER_SHUTTING_DOWN).await
}

/// The table of effects is wrong for a setting.
#[tokio::test]
async fn others_do_not_follow_a_machine_that_reboots_by_itself() -> Result<()> {
    let hosts = ["itself-cp-1", "itself-cp-2", "itself-cp-3"];
    let cluster = NewCluster::joined_with("itself", &hosts).await?;
    for node in cluster.fleet.nodes() {
        node.reboot_for(&["machine.sysctls"]);
    }
    let boots = cluster.boots();
    cluster.patch(&sysctl("vm.itself")).await?;
    eventually("the other machines to wait for a person", async || {
        let mut waiting = 0;
        for node in cluster.fleet.nodes() {
            waiting += usize::from(cluster.reason(node).await? == REBOOT_REQUIRED);
        }
        Ok((waiting == 2).then_some(()))
    })
    .await?;
    ensure_eq!(cluster.rebooted(&boots), 1);
    Ok(())
}

/// [reboot-under-lock] [send-with-reboot]
#[tokio::test]
async fn machines_reboot_one_after_the_other() -> Result<()> {
    let hosts = [
        "rolling-cp-1",
        "rolling-cp-2",
        "rolling-cp-3",
        "rolling-worker",
    ];
    let cluster = NewCluster::with_kubernetes("rolling", &hosts).await?;
    let control_planes = &cluster.fleet.nodes()[..3];
    for (is_added, reboots) in [(true, 1), (false, 2)] {
        // The first one does not come back.
        for node in control_planes {
            node.hold_etcd(true);
        }
        cluster.all_report(CONVERGED).await?;
        let boots = cluster.boots();
        if is_added {
            cluster.patch("machine: {env: {ROLLING: \"yes\"}}").await?;
            // The policy gives the worker only the settle time to report its change.
            cluster.all_report(REBOOT_REQUIRED).await?;
            cluster.set(&json!({"rebootPolicy": "rolling"})).await?;
        } else {
            cluster.delete_patch().await?;
        }
        eventually("the other control planes to wait", async || {
            let (mut waiting, mut away) = (0, 0);
            for (node, boot) in control_planes.iter().zip(&boots) {
                away += usize::from(node.boot_id() != *boot);
                waiting += usize::from(cluster.reason(node).await? == CLUSTER_TRANSITIONING);
            }
            Ok(((waiting, away) == (2, 1)).then_some(()))
        })
        .await?;
        let worker = cluster.fleet.node("rolling-worker")?;
        ensure!(
            !is_added || has(&worker, "ROLLING")?,
            "a control plane has rebooted before the worker"
        );
        for node in control_planes {
            node.hold_etcd(false);
        }
        cluster.all_agree("ROLLING", is_added).await?;
        cluster.joined().await?;
        ensure_eq!(cluster.calls("Reboot"), [reboots; 4]);
    }
    let history = [
        "get",
        "talosoperations",
        "-n",
        NAMESPACE,
        "--field-selector=spec.clusterRef.name=rolling",
    ];
    let kubectl = ground().await?.plane.kubectl();
    let listed = kubectl.run(&history).await?;
    ensure!(listed.contains("reboot-policy-"), "{listed}");
    let nodes: Api<Node> = Api::all(ground().await?.plane.client().await?);
    for node in cluster.fleet.nodes() {
        ensure_eq!(node.waits_for_boot().len(), 0);
        eventually(&format!("{} to be uncordoned", node.name()), async || {
            let spec = nodes.get(node.name()).await?.spec.unwrap_or_default();
            Ok((spec.unschedulable != Some(true)).then_some(()))
        })
        .await?;
    }
    Ok(())
}

/// [ipv6-everywhere] (record 0086)
#[tokio::test]
async fn a_machine_is_followed_through_its_node() -> Result<()> {
    let mut cluster = NewCluster::with_kubernetes("moved", &["moved-cp", "moved-unnamed"]).await?;
    let worker = cluster.fleet.node("moved-unnamed")?;
    // Only the status has the name of its Node.
    let stored = cluster.stored(&worker).await?;
    ensure!(stored.spec.hostname.is_none(), "it has a host name");
    let registered = stored.status.unwrap_or_default().node_name;
    ensure_eq!(registered.as_deref(), Some(worker.name()));
    let kubectl = ground().await?.plane.kubectl();
    let get = ["get", "talosmachine", worker.uuid(), "-n", NAMESPACE];
    let row = kubectl.run(&get).await?;
    ensure!(row.contains(worker.name()), "{row}");
    let declared = worker.address().to_string();
    // ::1 is the only IPv6 loopback address. Other suites use it as well, so the machine leaves it soon.
    for address in [IpAddr::V6(Ipv6Addr::LOCALHOST), Subnet::claim()?.address(7)] {
        addresses::move_when_free(&worker, address).await?;
        let followed = eventually("the new address of the machine", async || {
            let machine = cluster.stored(&worker).await?;
            ensure_eq!(machine.spec.endpoint.as_deref(), Some(declared.as_str()));
            let is_there = machine.dial_endpoint() == Some(address.to_string().as_str());
            Ok(is_there.then_some(()))
        });
        let controller = &ground().await?.controller;
        followed.await.map_err(|error| controller.explain(&error))?;
    }
    cluster.patch(&sysctl("vm.moved")).await?;
    cluster.all_have("vm.moved").await?;
    taint(&cluster, &worker).await?;
    addresses::move_during_installation(&mut cluster).await?;
    addresses::discover_and_install_over_ipv6(&mut cluster).await
}

/// [read-live-before-acting]
#[tokio::test]
async fn a_pause_during_a_reading_prevents_the_change() -> Result<()> {
    let cluster = NewCluster::joined_with("midway", &["midway-cp"]).await?;
    let node = cluster.fleet.node("midway-cp")?;
    // The dry run is the last call before the change.
    node.forget_calls();
    node.fault(Fault::on("ApplyConfiguration", Action::Hold));
    cluster.patch(&sysctl("vm.midway")).await?;
    eventually("the dry run to be held", async || {
        Ok(node.calls_of("ApplyConfiguration").first().map(|_| ()))
    })
    .await?;
    cluster.set(&json!({"paused": true})).await?;
    node.clear_faults();
    cluster.has_reason(&node, PAUSED).await?;
    ensure!(!has(&node, "vm.midway")?, "it was changed during the pause");
    cluster.set(&json!({"paused": null})).await?;
    cluster.all_have("vm.midway").await
}

/// The pause is that of the cluster, so that its end does not change the generation of the machine.
#[tokio::test]
async fn the_last_taint_removed_during_a_pause_leaves_the_node_afterwards() -> Result<()> {
    let cluster = NewCluster::with_kubernetes("untaint", &["untaint-cp", "untaint-worker"]).await?;
    let worker = cluster.fleet.node("untaint-worker")?;
    taint(&cluster, &worker).await?;
    cluster.set(&json!({"paused": true})).await?;
    let World {
        plane, controller, ..
    } = ground().await?;
    let name = worker.uuid().to_lowercase();
    let change = json!({"spec": {"taints": null, "labels": null}});
    let kubectl = plane.kubectl();
    let changed = kubectl.merge("talosmachine", &name, &change, &[]).await?;
    ensure!(changed.ok, "{changed:?}");
    eventually("the controller to see the new spec", async || {
        let machine = cluster.machines.get(&name).await?;
        let seen = machine.status.unwrap_or_default().observed_generation;
        Ok((seen == machine.metadata.generation).then_some(()))
    })
    .await?;
    let nodes: Api<Node> = Api::all(plane.client().await?);
    let is_kept = is_tainted(&nodes, &worker).await?;
    ensure!(is_kept, "the Node was changed during the pause");
    // The first attempts fail, because other Nodes have the same UUID. Ichor lists the Nodes again if their number has changed. Other
    // tests delete Nodes meanwhile, which could hide a single twin.
    let twins = ["a", "b", "c", "d", "e"].map(|letter| format!("untaint-twin-{letter}"));
    for twin in &twins {
        let twin =
            json!({"metadata": {"name": twin}, "status": {"nodeInfo": {"systemUUID": name}}});
        nodes
            .create(&PostParams::default(), &serde_json::from_value(twin)?)
            .await?;
    }
    cluster.set(&json!({"paused": null})).await?;
    cluster
        .wait_for_message(&worker, "has the same system UUID")
        .await?;
    for twin in &twins {
        nodes.delete(twin, &DeleteParams::default()).await?;
    }
    let removed = eventually("the Node to lose its taint", async || {
        let node = nodes.get(worker.name()).await?;
        ensure!(!node.labels().contains_key(ROLE), "it still has its role");
        Ok((!is_tainted(&nodes, &worker).await?).then_some(()))
    });
    removed.await.map_err(|error| controller.explain(&error))
}

async fn is_tainted(nodes: &Api<Node>, worker: &NodeHandle) -> Result<bool> {
    let spec = nodes.get(worker.name()).await?.spec.unwrap_or_default();
    Ok(spec.taints.iter().flatten().any(|taint| taint.key == "gpu"))
}

/// The kubelet of a worker may not change its taints and roles, so Ichor does. It uses its own account if it runs in the cluster.
async fn taint(cluster: &NewCluster, worker: &NodeHandle) -> Result<()> {
    cluster.set(&json!({"kubernetesAccess": "self"})).await?;
    let World {
        plane, controller, ..
    } = ground().await?;
    let name = worker.uuid().to_lowercase();
    let change =
        json!({"spec": {"taints": [{"key": "gpu", "effect": "NoSchedule"}], "labels": {ROLE: ""}}});
    let kubectl = plane.kubectl();
    let changed = kubectl.merge("talosmachine", &name, &change, &[]).await?;
    ensure!(changed.ok, "{changed:?}");
    let nodes: Api<Node> = Api::all(plane.client().await?);
    let tainted = eventually("the taint of the Node", async || {
        let node = nodes.get(worker.name()).await?;
        ensure!(node.labels().contains_key(ROLE), "it has no role");
        Ok(is_tainted(&nodes, worker).await?.then_some(()))
    });
    tainted.await.map_err(|error| controller.explain(&error))
}
