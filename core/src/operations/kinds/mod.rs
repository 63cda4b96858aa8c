//! The kinds of operations.
//!
//! Each kind has one file with its declaration ([`Kind`]) and its planner. The planner turns a
//! request into batches of machines, and the steps for each machine. [`Request`] lists all kinds.

pub(super) mod canary;
mod cilium;
mod declaration;
mod defragment;
mod kubernetes_upgrade;
mod manifests;
mod node;
mod plan;
mod reboot;
mod replace;
mod request;
mod restore;
mod rollout;
mod rotation;
mod shutdown;
mod talos_upgrade;

pub use declaration::{Class, Holds, Kind, Scope, SnapshotTime, Start, Verb};
pub use node::NodeAction;
pub(super) use plan::MACHINES_MAX;
pub use plan::{Batch, Procedure};
pub use request::{Request, blocks, stage_titles, step_label};
pub(super) use request::{all_steps, next_stage, planner};
pub(super) use rollout::{one_at_a_time, skip_reason};

use crate::config::image::Upgrade;
use crate::operations::steps::{Step, Terms};
use ichor_crds::{MachineOperationStatus, TalosCluster, TalosMachine, TalosOperationSpec};

/// Plans a kind of operation, or one stage of a kind that has several.
pub(super) trait Planner {
    /// Returns the name of the stage, or `None` if the kind has no stages. The name is stored in
    /// the status, so it must never change.
    fn stage(&self) -> Option<&'static str> {
        None
    }

    /// Returns the title of the stage, which is shown to users.
    fn title(&self) -> String {
        self.stage().unwrap_or_default().to_owned()
    }

    /// Returns why the request is refused, if it is.
    fn refusal(&self, _cluster: &Cluster<'_>) -> Option<String> {
        None
    }

    /// Selects machines from the approved machines of the cluster, and groups them into batches.
    /// The batches are stored in the status of the operation.
    fn batches<'a>(&self, cluster: &Cluster<'a>) -> Vec<Vec<&'a TalosMachine>>;

    /// Whether machines that are approved during the stage must also go through it before it ends.
    fn includes_latecomers(&self) -> bool {
        false
    }

    /// Whether the pending changes decide which machine is first.
    fn has_canary(&self) -> bool {
        false
    }

    /// Returns the steps of each machine.
    fn steps(&self) -> Vec<Step>;

    /// Returns why a selected machine is skipped, if it is. Its entry then has the phase `Held`.
    fn skip_reason(&self, _machine: &TalosMachine) -> Option<String> {
        None
    }

    /// Returns what a machine must run afterwards. The error says why the request is refused.
    fn upgrade(
        &self,
        _cluster: &TalosCluster,
        _machine: &TalosMachine,
    ) -> Result<Option<Upgrade>, String> {
        Ok(None)
    }

    /// Returns the options of the request that affect the steps, such as `force`.
    fn terms(&self) -> Terms {
        Terms::default()
    }

    /// Returns the final message: what the operation has done, and what the user still has to do.
    fn result(&self, machines: &[MachineOperationStatus], namespace: Option<&str>) -> String;
}

/// What a planner knows about a cluster.
pub(super) struct Cluster<'a> {
    object: &'a TalosCluster,
    /// The approved machines that match the target of the request.
    machines: Vec<&'a TalosMachine>,
    /// The Node on which Ichor runs, if it runs in this cluster.
    own_node: Option<&'a str>,
}

/// Whether the machine is an approved machine of the operation's cluster. An operation never stops
/// or removes any other machine.
pub(super) fn is_member(spec: &TalosOperationSpec, machine: &TalosMachine) -> bool {
    machine.is_approved() && machine.spec.cluster_ref.as_ref() == Some(&spec.cluster_ref)
}

/// Puts a drain before `step` and an uncordon after it, unless the request says `noDrain`.
fn with_drain(step: Step, no_drain: Option<bool>) -> Vec<Step> {
    if no_drain == Some(true) {
        vec![step]
    } else {
        vec![Step::Drain, step, Step::Uncordon]
    }
}

#[cfg(test)]
mod declaration_tests;
#[cfg(test)]
mod tests;
