//! Parses the spec of a TalosOperation into a [`Request`].
//!
//! A block is the field of the spec that holds the parameters of one kind, such as
//! `spec.talosUpgrade`. All other code reads the blocks through `Request`, so the compiler finds
//! each place that must handle a new kind.

use super::declaration::{Kind, Verb};
use super::node::NodeAction;
use super::{
    Planner, cilium, defragment, kubernetes_upgrade, manifests, node, reboot, replace, restore,
    rotation, shutdown, talos_upgrade,
};
use crate::operations::endpoint::{Departure, Manner};
use crate::operations::steps::Step;
use ichor_crds::{
    ApplyManifests, CaRotation, CiliumUpgrade, ClusterShutdown, EtcdDefragment, EtcdRestore,
    KubernetesUpgrade, NodeOperation, OperationKind, ReplaceControlPlane, RollingReboot,
    TalosMachine, TalosOperationSpec, TalosUpgrade,
};

/// What an operation asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request<'a> {
    /// Reboot, power off, reset or remove one machine.
    Node(NodeAction, &'a NodeOperation),
    /// Reboot many machines.
    RollingReboot(&'a RollingReboot),
    /// Upgrade Talos.
    TalosUpgrade(&'a TalosUpgrade),
    /// Upgrade Kubernetes.
    KubernetesUpgrade(&'a KubernetesUpgrade),
    /// Install, take over or upgrade Cilium.
    CiliumUpgrade(&'a CiliumUpgrade),
    /// Update the objects of the bootstrap manifests. `spec.applyManifests` is optional.
    ApplyManifests(Option<&'a ApplyManifests>),
    /// Replace a control plane.
    ReplaceControlPlane(&'a ReplaceControlPlane),
    /// Restore etcd.
    EtcdRestore(&'a EtcdRestore),
    /// Shut the cluster down. `spec.shutdown` is optional, and sets a deadline.
    Shutdown(Option<&'a ClusterShutdown>),
    /// Defragment etcd. `spec.etcdDefragment` is optional.
    EtcdDefragment(Option<&'a EtcdDefragment>),
    /// Rotate CAs.
    CaRotation(&'a CaRotation),
    /// The kind needs the spec field with this name, but the field is missing or cannot be decoded.
    /// Admission rejects such a request, and it has no steps.
    Incomplete(&'static str),
}

impl<'a> Request<'a> {
    /// Parses a spec.
    pub fn of(spec: &'a TalosOperationSpec) -> Self {
        let one_machine = |action| {
            required(node::BLOCK, spec.node.as_ref(), |block| {
                Self::Node(action, block)
            })
        };
        match spec.kind {
            OperationKind::Reboot => match (&spec.rolling_reboot, &spec.node) {
                (Some(block), None) => Self::RollingReboot(block),
                _ => one_machine(NodeAction::Reboot),
            },
            OperationKind::PowerOff => one_machine(NodeAction::PowerOff),
            OperationKind::Reset => one_machine(NodeAction::Reset),
            OperationKind::Remove => one_machine(NodeAction::Remove),
            OperationKind::TalosUpgrade => required(
                talos_upgrade::BLOCK,
                spec.talos_upgrade.as_ref(),
                Self::TalosUpgrade,
            ),
            OperationKind::KubernetesUpgrade => required(
                kubernetes_upgrade::BLOCK,
                spec.kubernetes_upgrade.as_ref(),
                Self::KubernetesUpgrade,
            ),
            OperationKind::CiliumUpgrade => required(
                cilium::BLOCK,
                spec.cilium_upgrade.as_ref(),
                Self::CiliumUpgrade,
            ),
            OperationKind::ApplyManifests => Self::ApplyManifests(spec.apply_manifests.as_ref()),
            OperationKind::ReplaceControlPlane => required(
                replace::BLOCK,
                spec.replace_control_plane.as_ref(),
                Self::ReplaceControlPlane,
            ),
            OperationKind::EtcdRestore => required(
                restore::BLOCK,
                spec.etcd_restore.as_ref(),
                Self::EtcdRestore,
            ),
            OperationKind::Shutdown => Self::Shutdown(spec.shutdown.as_ref()),
            OperationKind::EtcdDefragment => Self::EtcdDefragment(spec.etcd_defragment.as_ref()),
            OperationKind::CaRotation => {
                required(rotation::BLOCK, spec.ca_rotation.as_ref(), Self::CaRotation)
            }
        }
    }

    /// Returns the properties of the request.
    pub fn kind(self) -> Kind<'a> {
        match self {
            Self::Node(action, block) => node::kind(action, block),
            Self::RollingReboot(block) => reboot::kind(block),
            Self::TalosUpgrade(block) => talos_upgrade::kind(block),
            Self::KubernetesUpgrade(block) => kubernetes_upgrade::kind(block),
            Self::CiliumUpgrade(block) => cilium::kind(block),
            Self::ApplyManifests(_) => manifests::kind(),
            Self::ReplaceControlPlane(block) => replace::kind(block),
            Self::EtcdRestore(_) => restore::kind(),
            Self::Shutdown(_) => shutdown::kind(),
            Self::EtcdDefragment(block) => defragment::kind(block),
            Self::CaRotation(block) => rotation::kind(block),
            Self::Incomplete(block) => Kind::direct(block, Verb::Create),
        }
    }

    /// Returns the planners of the request's stages, in order.
    pub(super) fn stages(self) -> Vec<Box<dyn Planner + 'a>> {
        match self {
            Self::Node(action, block) => vec![Box::new(node::OneMachine { action, block })],
            Self::RollingReboot(block) => vec![Box::new(block)],
            Self::TalosUpgrade(block) => vec![Box::new(block)],
            Self::KubernetesUpgrade(block) => kubernetes_upgrade::stages(block),
            Self::CiliumUpgrade(block) => vec![Box::new(block)],
            Self::ApplyManifests(block) => vec![Box::new(block.cloned().unwrap_or_default())],
            Self::ReplaceControlPlane(block) => replace::stages(block),
            Self::EtcdRestore(block) => restore::stages(block),
            Self::EtcdDefragment(_) => defragment::stages(),
            Self::CaRotation(block) => rotation::stages(block),
            Self::Shutdown(_) | Self::Incomplete(_) => Vec::new(),
        }
    }

    /// Returns the departure of the machine that the request wipes, removes or switches off
    /// [endpoint-survives]. Returns `None` for other requests, and if that machine is not an
    /// approved machine in `machines`.
    pub(in crate::operations) fn departure(
        self,
        machines: &[TalosMachine],
    ) -> Option<Departure<'_>> {
        let manner = match self {
            Self::Node(NodeAction::PowerOff, _) => Manner::PoweredOff,
            Self::Node(NodeAction::Remove, block) if block.unreachable == Some(true) => {
                Manner::Gone
            }
            Self::ReplaceControlPlane(block) if block.unreachable == Some(true) => Manner::Gone,
            Self::Node(NodeAction::Reset | NodeAction::Remove, block)
                if block.force == Some(true) =>
            {
                Manner::Forced
            }
            Self::Node(NodeAction::Reset | NodeAction::Remove, _)
            | Self::ReplaceControlPlane(_) => Manner::Wiped,
            Self::Node(NodeAction::Reboot, _)
            | Self::RollingReboot(_)
            | Self::TalosUpgrade(_)
            | Self::KubernetesUpgrade(_)
            | Self::CiliumUpgrade(_)
            | Self::ApplyManifests(_)
            | Self::EtcdRestore(_)
            | Self::Shutdown(_)
            | Self::EtcdDefragment(_)
            | Self::CaRotation(_)
            | Self::Incomplete(_) => return None,
        };
        let named = |name: &str| {
            machines.iter().find(|machine| {
                machine.is_approved() && machine.metadata.name.as_deref() == Some(name)
            })
        };
        let kind = self.kind();
        Some(Departure {
            machine: named(kind.machine()?)?,
            successor: kind
                .replacement()
                .and_then(|block| named(&block.replacement)),
            manner,
        })
    }

    /// Whether the request shuts a cluster down.
    pub fn is_shutdown(self) -> bool {
        matches!(self, Self::Shutdown(_))
    }

    /// Whether the request shuts a cluster down with a deadline.
    pub fn has_deadline(self) -> bool {
        matches!(self, Self::Shutdown(Some(_)))
    }

    /// Returns the parameters of a restore.
    pub fn restore(self) -> Option<&'a EtcdRestore> {
        match self {
            Self::EtcdRestore(block) => Some(block),
            _ => None,
        }
    }

    /// Returns the parameters of a rotation.
    pub fn rotation(self) -> Option<&'a CaRotation> {
        match self {
            Self::CaRotation(block) => Some(block),
            _ => None,
        }
    }

    /// Returns the target version of an upgrade.
    pub fn version(self) -> Option<&'a str> {
        self.kind().version
    }

    /// Returns the subject of the request, to show to users: a version, a snapshot or a machine.
    pub fn subject(self) -> Option<&'a str> {
        let kind = self.kind();
        let snapshot = self.restore().map(|block| block.snapshot.as_str());
        let requested_name = kind.node().map(|node| node.name.as_str());
        kind.version
            .or(snapshot)
            .or(requested_name)
            .or(kind.machine())
    }
}

impl<'a> Kind<'a> {
    /// Returns the properties of the request in a spec.
    pub fn of(spec: &'a TalosOperationSpec) -> Self {
        Request::of(spec).kind()
    }
}

/// Builds a request from its block, or returns [`Request::Incomplete`] if the block is missing.
fn required<'a, B>(
    name: &'static str,
    block: Option<&'a B>,
    request: impl FnOnce(&'a B) -> Request<'a>,
) -> Request<'a> {
    block.map_or(Request::Incomplete(name), request)
}

/// Returns the blocks of a spec by name. Admission uses this to check blocks without knowing the
/// kinds.
pub fn blocks(spec: &TalosOperationSpec) -> serde_json::Map<String, serde_json::Value> {
    let Ok(serde_json::Value::Object(mut fields)) = serde_json::to_value(spec) else {
        return serde_json::Map::new();
    };
    let common_fields = [
        "clusterRef",
        "kind",
        "paused",
        "ignoreMaintenanceWindows",
        "confirmDataLoss",
        "accept",
    ];
    fields.retain(|name, _| !common_fields.contains(&name.as_str()));
    fields
}

/// Returns the name and the title of each stage of a request, in order. The list is empty if the
/// request has no stages.
pub fn stage_titles(spec: &TalosOperationSpec) -> Vec<(&'static str, String)> {
    Request::of(spec)
        .stages()
        .into_iter()
        .filter_map(|planner| Some((planner.stage()?, planner.title())))
        .collect()
}

/// Returns the steps of all stages of a request.
pub(in crate::operations) fn all_steps(spec: &TalosOperationSpec) -> Vec<Step> {
    let stages = Request::of(spec).stages();
    stages.iter().flat_map(|stage| stage.steps()).collect()
}

/// Returns the label for the stored ID of a step. If the request has no such step, returns the ID
/// itself.
pub fn step_label<'a>(spec: &TalosOperationSpec, id: &'a str) -> &'a str {
    let step = all_steps(spec).into_iter().find(|step| step.id() == id);
    step.map_or(id, |step| step.label())
}

/// Returns the planner of a stage.
pub(in crate::operations) fn planner<'a>(
    spec: &'a TalosOperationSpec,
    stage: Option<&str>,
) -> Option<Box<dyn Planner + 'a>> {
    Request::of(spec)
        .stages()
        .into_iter()
        .find(|planner| planner.stage() == stage)
}

/// Returns the planner of the stage after `stage`, or of the first stage if `stage` is `None`.
pub(in crate::operations) fn next_stage<'a>(
    spec: &'a TalosOperationSpec,
    stage: Option<&str>,
) -> Option<Box<dyn Planner + 'a>> {
    let mut planners = Request::of(spec)
        .stages()
        .into_iter()
        .filter(|planner| planner.stage().is_some());
    if stage.is_some() {
        // Advance the iterator past the current stage.
        planners.find(|planner| planner.stage() == stage)?;
    }
    planners.next()
}
