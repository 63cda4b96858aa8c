//! Builds operations, and finds out whether they would have to wait.

use crate::actions::api::error::ActionError;
use crate::actions::api::object::{self, of_cluster, random_name};
use crate::actions::text::ichor_command;
use ichor_core::operations::{Kind, Request, waits_for};
use ichor_core::overview::operation::phase;
use ichor_crds::{
    ApplyManifests, CiliumUpgrade, KubernetesUpgrade, MachineTarget, NodeOperation, OperationKind,
    ReplaceControlPlane, RollingReboot, TalosOperation, TalosOperationSpec, TalosUpgrade,
};
use kube::{Client, ResourceExt as _};

/// What a person requests for one machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "each is a flag")]
pub struct NodeRequest<'a> {
    /// The kind of the operation.
    pub kind: OperationKind,
    /// The name that the person uses for the machine.
    pub name: &'a str,
    /// The name of its TalosMachine.
    pub machine: &'a str,
    /// The cluster of the machine.
    pub cluster: &'a str,
    /// Whether to continue even if etcd loses its quorum.
    pub force: bool,
    /// Whether the machine is gone, so that it cannot be wiped.
    pub unreachable: bool,
    /// Whether the machine stops without a drain.
    pub no_drain: bool,
    /// Whether the machine reboots through its firmware.
    pub power_cycle: bool,
}

impl NodeRequest<'_> {
    /// Builds the operation, with the names that the person must type before it is created. Admission refuses it if it finds another
    /// machine under the name.
    pub fn build(&self, namespace: &str) -> TalosOperation {
        let confirms = matches!(self.kind, OperationKind::Reset | OperationKind::Remove);
        let mut node = NodeOperation {
            name: self.name.to_owned(),
            machine: Some(self.machine.to_owned()),
            confirm: confirms.then(|| self.name.to_owned()),
            no_drain: self.no_drain.then_some(true),
            power_cycle: self.power_cycle.then_some(true),
            ..NodeOperation::default()
        };
        if self.force {
            node.force = Some(true);
            node.confirm_cluster_name = Some(self.cluster.to_owned());
        }
        if self.unreachable {
            node.unreachable = Some(true);
        }
        new_operation(self.kind, self.cluster, namespace, Some(node))
    }

    /// Builds the operation that replaces the machine with the TalosMachine of this name.
    pub fn replace(&self, replacement: &str, namespace: &str) -> TalosOperation {
        let mut operation = new_operation(self.kind, self.cluster, namespace, None);
        operation.spec.replace_control_plane = Some(ReplaceControlPlane {
            machine: self.machine.to_owned(),
            replacement: replacement.to_owned(),
            confirm: self.machine.to_owned(),
            unreachable: self.unreachable.then_some(true),
        });
        operation
    }
}

/// What a person requests for a whole cluster. Each kind takes the fields that it has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct ClusterRequest {
    /// The version to upgrade to, with its `v`.
    pub version: String,
    /// The installer image.
    pub image: Option<String>,
    /// The selected machines; `None` for all.
    pub target: Option<MachineTarget>,
    /// Maximum number of workers in a batch.
    pub max_unavailable: Option<i32>,
    /// The obsolete objects to delete.
    pub prune: Vec<String>,
    /// Whether only the machines reboot whose new configuration requires it.
    pub only_required: bool,
    /// Whether machines stop without a drain.
    pub no_drain: bool,
    /// Whether machines reboot through their firmware.
    pub power_cycle: bool,
    /// Whether machines may go back one minor release of Talos.
    pub downgrade: bool,
}

impl ClusterRequest {
    /// Builds the operation. A kind for one machine, a restore and a rotation stay without their block, so admission refuses them.
    pub fn build(self, kind: OperationKind, cluster: &str, namespace: &str) -> TalosOperation {
        let Self {
            version,
            image,
            target,
            max_unavailable,
            prune,
            ..
        } = self;
        let no_drain = self.no_drain.then_some(true);
        let power_cycle = self.power_cycle.then_some(true);
        let mut operation = new_operation(kind, cluster, namespace, None);
        let spec = &mut operation.spec;
        match kind {
            OperationKind::Reboot => {
                let only_required = self.only_required.then_some(true);
                spec.rolling_reboot = Some(RollingReboot {
                    target,
                    only_required,
                    max_unavailable,
                    power_cycle,
                    no_drain,
                });
            }
            OperationKind::TalosUpgrade => {
                spec.talos_upgrade = Some(TalosUpgrade {
                    version,
                    image,
                    max_unavailable,
                    target,
                    power_cycle,
                    no_drain,
                    downgrade: self.downgrade.then_some(true),
                });
            }
            OperationKind::KubernetesUpgrade => {
                spec.kubernetes_upgrade = Some(KubernetesUpgrade {
                    version,
                    max_unavailable,
                });
            }
            OperationKind::CiliumUpgrade => spec.cilium_upgrade = Some(CiliumUpgrade { version }),
            OperationKind::ApplyManifests => spec.apply_manifests = Some(ApplyManifests { prune }),
            OperationKind::Shutdown
            | OperationKind::EtcdDefragment
            | OperationKind::EtcdRestore
            | OperationKind::CaRotation
            | OperationKind::ReplaceControlPlane
            | OperationKind::Reset
            | OperationKind::Remove
            | OperationKind::PowerOff => {}
        }
        operation
    }
}

/// Builds the restore of a cluster from a snapshot of a backup. `identity` names the Secret that decrypts it.
pub fn new_restore(
    cluster: &str,
    namespace: &str,
    (backup, snapshot): (&str, &str),
    identity: Option<&str>,
) -> TalosOperation {
    let mut operation = new_operation(OperationKind::EtcdRestore, cluster, namespace, None);
    operation.spec.etcd_restore = Some(ichor_crds::EtcdRestore {
        backup_ref: ichor_crds::LocalReference::new(backup),
        snapshot: snapshot.to_owned(),
        identity_secret_ref: identity.map(ichor_crds::LocalReference::new),
        confirm: cluster.to_owned(),
    });
    operation
}

/// Builds an operation on a cluster, or on one machine of it.
pub fn new_operation(
    kind: OperationKind,
    cluster: &str,
    namespace: &str,
    node: Option<NodeOperation>,
) -> TalosOperation {
    let spec = TalosOperationSpec {
        node,
        ..TalosOperationSpec::new(cluster, kind)
    };
    let prefix = name_prefix(kind);
    let mut operation = TalosOperation::new(&random_name(&prefix), spec);
    // Ichor deletes old operations only if they have this field. Those from a file would be created again.
    operation.metadata.generate_name = Some(prefix);
    operation.metadata.namespace = Some(namespace.to_owned());
    operation
}

/// Returns the name of the kind in the API, such as `powerOff`.
pub(super) fn kind_name(kind: OperationKind) -> String {
    let name = serde_json::to_value(kind).unwrap_or_default();
    name.as_str().unwrap_or_default().to_owned()
}

/// `power-off-`
fn name_prefix(kind: OperationKind) -> String {
    let mut prefix = String::new();
    for letter in kind_name(kind).chars() {
        if letter.is_ascii_uppercase() {
            prefix.push('-');
        }
        prefix.push(letter.to_ascii_lowercase());
    }
    prefix + "-"
}

/// Returns why the operation cannot start now, if another one of the cluster is not finished. A cluster runs one operation at a time.
pub async fn refusal(
    client: &Client,
    operation: &TalosOperation,
) -> Result<Option<String>, ActionError> {
    let first = blocker(client, operation).await?;
    Ok(first
        .as_ref()
        .map(|other| match Request::of(&operation.spec) {
            Request::EtcdDefragment(_) if Kind::of(&other.spec).is_rollout() => {
                format!(
                    "{}. With --now, a defragmentation passes a paused rollout",
                    unfinished(other)
                )
            }
            Request::Node(
                _,
                NodeOperation {
                    unreachable: Some(true),
                    ..
                },
            )
            | Request::ReplaceControlPlane(ReplaceControlPlane {
                unreachable: Some(true),
                ..
            }) => {
                let cancel = format!("operation cancel {}", other.name_any());
                let cancel = ichor_command(&cancel, &other.namespace().unwrap_or_default());
                format!(
                    "{}\nIf it waits for the machine that is gone, cancel it first: {cancel}",
                    unfinished(other)
                )
            }
            _ => unfinished(other),
        }))
}

/// Returns the operation that must end before this one.
pub async fn blocker(
    client: &Client,
    operation: &TalosOperation,
) -> Result<Option<TalosOperation>, ActionError> {
    let namespace = operation.namespace().unwrap_or_default();
    let its = of_cluster(&operation.spec.cluster_ref.name);
    let others = object::list::<TalosOperation>(client, &namespace, &its).await?;
    let others = others.iter().filter_map(object::parsed::<TalosOperation>);
    let others: Vec<_> = others.collect();
    let first = others
        .iter()
        .find(|other| waits_for(&operation.spec, other));
    Ok(first.map(|other| TalosOperation::clone(other)))
}

/// The refusal in the words of record 0067, with the command that shows the operation.
fn unfinished(other: &TalosOperation) -> String {
    let (name, namespace) = (other.name_any(), other.namespace().unwrap_or_default());
    let show = ichor_command(&format!("operation show {name}"), &namespace);
    format!(
        "operation \"{name}\" ({}) on this cluster is not finished (phase \"{:?}\"). To see what it needs: {show}",
        kind_name(other.spec.kind),
        phase(other)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_core::Parsed;
    use serde_json::{Value, json};

    #[test]
    fn a_request_has_only_the_needed_confirmations() {
        let machine = "4c4c4544-0042-3510-8052-b4c04f463133";
        let request = |kind, force, unreachable| NodeRequest {
            kind,
            name: "worker-7",
            machine,
            cluster: "prod",
            force,
            unreachable,
            no_drain: false,
            power_cycle: false,
        };
        for (request, prefix, want) in [
            (
                request(OperationKind::Reboot, false, false),
                "reboot-",
                json!({"name": "worker-7", "machine": machine}),
            ),
            (
                request(OperationKind::PowerOff, false, false),
                "power-off-",
                json!({"name": "worker-7", "machine": machine}),
            ),
            (
                request(OperationKind::Reset, false, false),
                "reset-",
                json!({"name": "worker-7", "machine": machine, "confirm": "worker-7"}),
            ),
            (
                request(OperationKind::Remove, true, true),
                "remove-",
                json!({"name": "worker-7", "machine": machine, "confirm": "worker-7", "force": true,
                    "confirmClusterName": "prod", "unreachable": true}),
            ),
        ] {
            let operation = request.build("ichor-system");
            let node = serde_json::to_value(&operation.spec.node).expect("JSON");
            assert_eq!(node, want);
            let metadata = &operation.metadata;
            assert_eq!(metadata.generate_name.as_deref(), Some(prefix));
            assert!(operation.name_any().starts_with(prefix));
            assert_eq!(operation.spec.cluster_ref.name, "prod");
        }
    }

    fn other(kind: &str, status: &Value, annotations: &Value) -> Parsed<TalosOperation> {
        let operation = json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
            "metadata": {"name": "shutdown-qdr77", "namespace": "ichor-system", "annotations": annotations},
            "spec": {"clusterRef": {"name": "prod"}, "kind": kind}, "status": status,
        });
        Parsed::read(&operation).expect("an operation")
    }

    #[test]
    fn record_0067_an_operation_is_refused_while_another_one_is_not_finished() {
        let recorded = json!({"phase": "InProgress", "machines": [{"name": "a"}]});
        let (planned, completed) = (json!({}), json!({"phase": "Completed"}));
        let (own, copied) = (json!({}), json!({"ichor.maesh.dev/copied": "true"}));
        let (reboot, shutdown) = (OperationKind::Reboot, OperationKind::Shutdown);
        for (kind, other, want) in [
            (reboot, other("shutdown", &recorded, &own), true),
            (reboot, other("shutdown", &planned, &own), true),
            (reboot, other("shutdown", &completed, &own), false),
            (reboot, other("shutdown", &planned, &copied), false),
            (shutdown, other("shutdown", &recorded, &own), true),
            (shutdown, other("shutdown", &planned, &own), false),
            (shutdown, other("talosUpgrade", &recorded, &own), false),
        ] {
            assert_eq!(
                waits_for(&TalosOperationSpec::new("prod", kind), &other),
                want,
                "{kind:?} {other:?}"
            );
        }
        let text = unfinished(&other("shutdown", &recorded, &own));
        let want = "operation \"shutdown-qdr77\" (shutdown) on this cluster is not finished (phase \"InProgress\"). \
            To see what it needs: ichor operation show shutdown-qdr77";
        assert_eq!(text, want);
    }
}
