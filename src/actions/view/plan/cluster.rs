//! Builds the plans of operations that act on a whole cluster.

use super::{Plan, Question};
use crate::actions::operation::versions::Edit;
use crate::actions::operation::{new_operation, new_restore};
use crate::actions::text::rows::visible;
use ichor_core::Parsed;
use ichor_core::common::time::format_duration;
use ichor_core::common::version::Minor;
use ichor_core::operations::{Request, Start};
use ichor_crds::{
    CaRotation, ClusterCa, ClusterShutdown, EtcdAlarm, EtcdDefragment, MachineRole, ManifestState,
    OperationKind, TalosCluster, TalosClusterSpec, TalosEtcdBackup, TalosMachine, TalosOperation,
    TalosUpgrade,
};
use kube::ResourceExt as _;
use std::time::Duration;

impl Plan {
    /// Creates a plan with one paragraph, which the user confirms by typing the cluster's name.
    fn confirmed_by_cluster_name(operation: TalosOperation, text: String, action: &str) -> Self {
        Self {
            questions: vec![Question::name(&operation.spec.cluster_ref.name, action)],
            operation,
            rows: Vec::new(),
            texts: vec![text],
            stages: Vec::new(),
        }
    }

    /// Describes a rolling reboot.
    fn reboot(operation: TalosOperation, cluster: &TalosCluster) -> Self {
        let name = &operation.spec.cluster_ref.name;
        let text = format!(
            "Ichor reboots machines of cluster {name} in this order. A batch starts when the one before it is back{}.",
            windows_and_checks_clause(cluster)
        );
        Self::confirmed_by_cluster_name(operation, text, "reboot them")
    }

    /// Builds and describes the shutdown of a cluster with these machines (record 0067).
    pub fn shutdown(
        cluster: &str,
        namespace: &str,
        machines: &[Parsed<TalosMachine>],
        within: Option<Duration>,
    ) -> Self {
        let (drain, limit) = match within {
            None => (
                "drained and stopped together",
                "If a PodDisruptionBudget blocks a drain, Talos waits five minutes, and then stops the Pod anyway".to_owned(),
            ),
            Some(within) => (
                "WITHOUT a drain",
                format!(
                    "After {}, all remaining machines are asked, even in the middle of another operation. After {}, nothing more is sent",
                    format_duration(within / 2),
                    format_duration(within)
                ),
            ),
        };
        let text = format!(
            "SHUT DOWN cluster {cluster}. Every machine is POWERED OFF and stays off until you start it again: the workers first, {drain}, \
             then the control planes at once. If Ichor runs in this cluster, its own machine is the last one. A Node that is \
             not listed here has no approved TalosMachine, and keeps running. {limit}."
        );
        let of_role = |role| {
            let machines = machines
                .iter()
                .filter(|machine| machine.is_approved() && machine.spec.role == Some(role));
            machines.map(|machine| visible(&machine.label())).collect()
        };
        let mut operation = new_operation(OperationKind::Shutdown, cluster, namespace, None);
        operation.spec.shutdown = within.map(|within| ClusterShutdown {
            within: format_duration(within),
        });
        Self {
            stages: [MachineRole::Worker, MachineRole::ControlPlane]
                .map(of_role)
                .into(),
            ..Self::confirmed_by_cluster_name(operation, text, "shut it down")
        }
    }

    /// Builds and describes a restore from the named snapshot of a backup, or from its newest
    /// snapshot if none is named. `identity` names the Secret that decrypts the snapshot.
    pub fn restore_from(
        backup: &TalosEtcdBackup,
        snapshot: Option<&str>,
        identity: Option<&str>,
    ) -> Result<Self, String> {
        let selected = ichor_core::backup::select_snapshot(backup, snapshot)?;
        let name = selected
            .map(|entry| entry.name.as_str())
            .or(snapshot)
            .ok_or("the backup lists no snapshot; ichor backup list says why")?;
        if identity.is_none() && selected.is_some_and(|entry| entry.encrypted) {
            return Err(
                "the snapshot is encrypted, so the restore needs an identity of age".to_owned(),
            );
        }
        let cluster = &backup.spec.cluster_ref.name;
        let namespace = backup.namespace().unwrap_or_default();
        let operation = new_restore(cluster, &namespace, (&backup.name_any(), name), identity);
        Ok(Self::restore(
            operation,
            selected.and_then(|entry| Some(entry.taken_at.as_ref()?.0)),
        ))
    }

    /// Describes a restore of etcd. `taken_at` is the time of the snapshot, if it is known.
    pub fn restore(operation: TalosOperation, taken_at: Option<jiff::Timestamp>) -> Self {
        let spec = &operation.spec;
        let unknown = || "the snapshot".to_owned();
        let text = format!(
            "RESTORE etcd of cluster {} from {}. Every change of a Kubernetes object since {} is LOST. Ichor verifies the snapshot, and then \
             WIPES etcd on every control plane: its partition ETCD, or without one all of EPHEMERAL, with the local data of Pods. Workers are not \
             wiped. All machines keep their configuration, and so their version of Kubernetes, even if that of the snapshot is older. A restore cannot be paused.",
            spec.cluster_ref.name,
            visible(Request::of(spec).subject().unwrap_or_default()),
            taken_at.map_or_else(unknown, |time| time
                .strftime("%Y-%m-%d %H:%M UTC")
                .to_string())
        );
        Self::confirmed_by_cluster_name(operation, text, "restore it")
    }

    /// Builds and describes a defragmentation of etcd. With `now`, or when etcd is full, the
    /// defragmentation starts at once.
    pub fn defragment(cluster: &TalosCluster, now: bool) -> Self {
        let database = cluster
            .status
            .as_ref()
            .and_then(|status| status.etcd.as_ref());
        let is_full =
            database.is_some_and(|database| database.alarms.contains(&EtcdAlarm::NoSpace));
        let name = cluster.name_any();
        let namespace = cluster.namespace().unwrap_or_default();
        let mut operation = new_operation(OperationKind::EtcdDefragment, &name, &namespace, None);
        let urgent = EtcdDefragment { now: Some(true) };
        operation.spec.etcd_defragment = (now || is_full).then_some(urgent);
        Self::of_cluster(operation, cluster)
    }

    /// Describes the operation of a [`crate::actions::operation::ClusterRequest`].
    pub fn of_cluster(operation: TalosOperation, cluster: &TalosCluster) -> Self {
        let (text, action) = match Request::of(&operation.spec) {
            Request::TalosUpgrade(request) if request.downgrade == Some(true) => {
                (describe_talos_upgrade(cluster, request), "downgrade them")
            }
            Request::TalosUpgrade(request) => {
                (describe_talos_upgrade(cluster, request), "upgrade them")
            }
            Request::KubernetesUpgrade(request) => (
                describe_kubernetes_upgrade(cluster, &request.version),
                "upgrade it",
            ),
            Request::CiliumUpgrade(request) => (
                describe_cilium_upgrade(cluster, &request.version),
                "upgrade it",
            ),
            Request::ApplyManifests(request) => {
                let prunes = request.is_some_and(|request| !request.prune.is_empty());
                (describe_manifests(cluster, prunes), "change these objects")
            }
            Request::EtcdDefragment(_) => (
                describe_defragmentation(&operation, cluster),
                "defragment its etcd",
            ),
            Request::CaRotation(request) => {
                (describe_ca_rotation(request, cluster), "rotate its CAs")
            }
            Request::RollingReboot(_) => return Self::reboot(operation, cluster),
            // These kinds have their own constructors, because their plans need more than the
            // cluster.
            Request::Node(..)
            | Request::ReplaceControlPlane(_)
            | Request::EtcdRestore(_)
            | Request::Shutdown(_)
            | Request::Incomplete(_) => (String::new(), "start it"),
        };
        Self::confirmed_by_cluster_name(operation, text, action)
    }
}

/// Validates a version that a user has typed, and adds the leading `v` if it is missing.
pub fn parse_version(text: &str) -> Result<String, String> {
    let version = format!("v{}", text.trim().trim_start_matches('v'));
    if Minor::of(&version).is_some() {
        return Ok(version);
    }
    let example = match Minor::of_release(&version) {
        Some(minor) => format!("{minor}.0"),
        None => "v1.14.3".to_owned(),
    };
    Err(format!(
        "must be a version with three numbers, such as {example}"
    ))
}

/// Returns the names of the objects that are no longer in the bootstrap manifests.
pub fn obsolete_objects(cluster: &TalosCluster) -> Vec<String> {
    let objects = cluster.status.iter().flat_map(|status| &status.manifests);
    let obsolete = objects.filter(|object| object.state == ManifestState::Obsolete);
    obsolete.map(|object| object.name.clone()).collect()
}

/// Returns a clause that names the cluster's maintenance windows and health checks, which a batch
/// also waits for. It is empty if the cluster has neither.
fn windows_and_checks_clause(cluster: &TalosCluster) -> &'static str {
    let spec = &cluster.spec;
    match (
        spec.maintenance_windows.is_empty(),
        spec.health_checks.is_empty(),
    ) {
        (true, true) => "",
        (false, true) => ", inside a maintenance window",
        (true, false) => ", while the health checks of the cluster pass",
        (false, false) => {
            ", inside a maintenance window, and while the health checks of the cluster pass"
        }
    }
}

fn describe_talos_upgrade(cluster: &TalosCluster, request: &TalosUpgrade) -> String {
    let verb = if request.downgrade == Some(true) {
        "downgrades"
    } else {
        "upgrades"
    };
    format!(
        "Ichor {verb} machines of cluster {} to Talos {} in this order. A batch starts when the one before it is back{}.{}",
        cluster.name_any(),
        request.version,
        windows_and_checks_clause(cluster),
        spec_edit_advice(&cluster.spec, request)
    )
}

fn describe_kubernetes_upgrade(cluster: &TalosCluster, version: &str) -> String {
    let edit = Edit {
        kubernetes_version: Some(version.to_owned()),
        ..Edit::default()
    };
    let change = format!(
        " Afterwards, change spec.kubernetesVersion to {version} in the TalosCluster: in Git, with Update spec in the web UI, or with this command: \
         kubectl patch taloscluster {} -n {} --type merge -p '{}'",
        cluster.name_any(),
        cluster.namespace().unwrap_or_default(),
        edit.patch()
    );
    format!(
        "Ichor upgrades cluster {} to Kubernetes {version} in this order, without a drain or a reboot. A batch starts when the one before it is \
         healthy{}.{}",
        cluster.name_any(),
        windows_and_checks_clause(cluster),
        if cluster.spec.kubernetes_version == version {
            ""
        } else {
            &change
        }
    )
}

fn describe_cilium_upgrade(cluster: &TalosCluster, version: &str) -> String {
    let running = cluster
        .status
        .as_ref()
        .and_then(|status| status.cilium_version.as_deref());
    let wanted =
        ichor_core::cilium::settings(cluster).and_then(|settings| settings.version.as_deref());
    let restart = "The agents restart, which drops connections through their proxy (L7 policies, Ingress and Gateway).";
    format!(
        "Ichor applies the chart of Cilium {version} with the values in TalosCluster {}.{}{}",
        cluster.name_any(),
        running
            .map_or_default(|current| format!(" Cilium {} runs now. {restart}", visible(current))),
        if wanted == Some(version) {
            String::new()
        } else {
            format!(" Afterwards, change spec.cni.cilium.version to {version}.")
        }
    )
}

fn describe_manifests(cluster: &TalosCluster, prunes: bool) -> String {
    let deletes = if prunes {
        "It DELETES the obsolete ones below, and so everything in such a Namespace, or of such a CustomResourceDefinition."
    } else {
        "It deletes obsolete ones only if you ask it to prune."
    };
    let list = if cluster.is_managed() {
        "The list is from its last comparison, at most ten minutes ago."
    } else {
        "It lists them only for a cluster that it has created or adopted."
    };
    format!(
        "Ichor updates the outdated objects of cluster {}, and creates the missing ones. {deletes} {list}",
        cluster.name_any()
    )
}

fn describe_defragmentation(operation: &TalosOperation, cluster: &TalosCluster) -> String {
    let start = match Request::of(&operation.spec).kind().start {
        Start::AtOnce if cluster.spec.maintenance_windows.is_empty() => "at once".to_owned(),
        Start::AtOnce => "at once, also outside a maintenance window".to_owned(),
        Start::Gated => format!("as soon as it can{}", windows_and_checks_clause(cluster)),
    };
    format!(
        "Ichor defragments the members of etcd of cluster {} in this order, after a snapshot if the cluster has a backup. A member does not respond \
         meanwhile, so with fewer than three the Kubernetes API pauses. It starts {start}.",
        operation.spec.cluster_ref.name
    )
}

fn describe_ca_rotation(request: &CaRotation, cluster: &TalosCluster) -> String {
    let names: Vec<_> = request.cas().map(|ca| format!("the {ca}")).collect();
    let consequences = request.cas().map(|ca| match ca {
        ClusterCa::Talos => "Every talosconfig of the cluster STOPS WORKING, also those from access requests.",
        ClusterCa::Kubernetes => {
            "Every kubeconfig of the cluster STOPS WORKING. Kubelets and API servers restart three times. From the second pass, a Pod reaches \
             the Kubernetes API only after it has read the new CA: Ichor restarts kube-proxy, the pod network and CoreDNS, and you restart the others."
        }
        ClusterCa::Etcd => {
            "etcd and the API server restart twice, on one control plane at a time. Your own clients of etcd, such as Prometheus, need new certificates."
        }
    });
    format!(
        "Ichor rotates {} of cluster {} in this order, without a reboot. It waits for no maintenance window. If the cluster has a backup, it takes a snapshot before and \
         after. {}",
        names.join(" and "),
        cluster.name_any(),
        consequences.collect::<Vec<_>>().join(" ")
    )
}

/// Tells the user what to change in the specs after a Talos upgrade. An operation never changes a
/// spec itself, because the spec may come from Git.
fn spec_edit_advice(spec: &TalosClusterSpec, upgrade: &TalosUpgrade) -> String {
    // The image is only for some machines. Naming it in the TalosCluster would request it for all
    // other machines, too [keep-what-runs].
    if upgrade.image.is_some() && upgrade.target.is_some() {
        return " Afterwards, name the image in spec.install of these TalosMachines.".to_owned();
    }
    // After a downgrade of only some machines, the others still run their old release.
    let is_partial = upgrade.downgrade == Some(true) && upgrade.target.is_some();
    if is_partial && spec.talos_version != upgrade.version {
        return format!(
            " Once all machines run it, change spec.talosVersion to {} in the TalosCluster.",
            upgrade.version
        );
    }
    let version = (spec.talos_version != upgrade.version)
        .then(|| format!("spec.talosVersion to {}", upgrade.version));
    let image = match (&upgrade.image, &spec.install_image) {
        (Some(_), _) if spec.schematic.is_some() => {
            Some("spec.schematic to that of the image below".to_owned())
        }
        (Some(image), own) if own.as_ref() != Some(image) => {
            Some("spec.installImage to the image below".to_owned())
        }
        (None, Some(own)) if !own.contains(&upgrade.version) => {
            Some("the tag of spec.installImage".to_owned())
        }
        _ => None,
    };
    let changes: Vec<_> = version.into_iter().chain(image).collect();
    if changes.is_empty() {
        return String::new();
    }
    format!(
        " When all machines are upgraded, change {} in the TalosCluster.",
        changes.join(" and ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_image_of_some_machines_is_not_advised_for_the_cluster() {
        let spec = json!({"endpoint": "https://a:6443", "talosVersion": "v1.13.9", "kubernetesVersion": "v1.35.1", "secretsBundleRef": {"name": "a"}, "kubernetesAccess": "bundle"});
        let spec = serde_json::from_value(spec).expect("a spec");
        for (target, want) in [
            (json!(null), "TalosCluster"),
            (json!({"machines": ["pi"]}), "TalosMachines"),
        ] {
            let args = json!({"version": "v1.13.9", "image": "r.example/board", "target": target});
            let text = spec_edit_advice(&spec, &serde_json::from_value(args).expect("an upgrade"));
            assert!(text.ends_with(&format!("{want}.")), "{text}");
        }
    }

    #[test]
    fn a_plan_names_only_the_windows_and_checks_that_its_cluster_has() {
        let window = json!([{"schedule": "0 3 * * *", "duration": "2h"}]);
        let check = json!([{"apiVersion": "v1", "kind": "Node", "expression": "true"}]);
        for (windows, checks) in [(false, false), (true, false), (false, true), (true, true)] {
            let spec = json!({
                "endpoint": "https://a:6443", "talosVersion": "v1.13.9", "kubernetesVersion": "v1.35.1", "secretsBundleRef": {"name": "a"}, "kubernetesAccess": "bundle",
                "maintenanceWindows": if windows { window.clone() } else { json!([]) }, "healthChecks": if checks { check.clone() } else { json!([]) },
            });
            let cluster = TalosCluster::new("prod", serde_json::from_value(spec).expect("a spec"));
            let operation = new_operation(OperationKind::Reboot, "prod", "ichor-system", None);
            let text = Plan::reboot(operation, &cluster).texts.concat();
            let named = (text.contains("window"), text.contains("checks"));
            assert_eq!(named, (windows, checks), "{text}");
        }
    }

    #[test]
    fn record_0067_the_stages_are_listed_with_their_machines() {
        let machine = |name: &str, approval: &str, role: &str| {
            let machine = json!({
                "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine", "metadata": {"name": "4c4c4544"},
                "spec": {"approval": approval, "role": role, "hostname": name, "identity": {"uuid": "4c4c4544"}},
            });
            Parsed::read(&machine).expect("a machine")
        };
        let machines = [
            machine("cp-1", "Approved", "controlplane"),
            machine("worker-1", "Approved", "worker"),
            machine("cp-2", "Approved", "controlplane"),
            machine("worker-2", "Approved", "worker"),
            machine("worker-3", "Pending", "worker"),
        ];
        let plan = Plan::shutdown("prod", "ichor-system", &machines, None);
        assert!(plan.texts[0].starts_with("SHUT DOWN cluster prod. Every machine is POWERED OFF and stays off until you start it again"));
        assert_eq!(plan.stages, [["worker-1", "worker-2"], ["cp-1", "cp-2"]]);
        assert_eq!(plan.questions[0].text, "Type prod to shut it down: ");
    }
}
