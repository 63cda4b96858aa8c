//! Declares and plans the operations on one machine: `reboot`, `powerOff`, `reset` and `remove`.

use super::declaration::{Kind, Scope, Verb};
use super::{Cluster, Planner, rollout, with_drain};
use crate::common::text::namespace_flag;
use crate::config::disks::BEFORE_GIVING_AWAY;
use crate::operations::steps::Step::{
    self, DeleteMachine, DeleteNode, Drain, Evacuate, LeaveEtcd, PowerOff, Reboot, Reset,
};
use crate::operations::steps::{Terms, volumes};
use ichor_crds::{MachineOperationStatus, NodeOperation, TalosMachine};

pub(super) const BLOCK: &str = "node";

/// What happens to the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeAction {
    /// The machine reboots.
    Reboot,
    /// The machine is switched off.
    PowerOff,
    /// The machine is wiped, and keeps its TalosMachine.
    Reset,
    /// The machine is wiped, and its TalosMachine is deleted.
    Remove,
}

pub(super) fn kind(action: NodeAction, block: &NodeOperation) -> Kind<'_> {
    let verb = match action {
        NodeAction::Reboot | NodeAction::PowerOff => Verb::Create,
        NodeAction::Reset => Verb::Wipe("reset machines"),
        NodeAction::Remove => Verb::Wipe("remove machines"),
    };
    Kind {
        scope: Scope::Node(block),
        removes_machine: action == NodeAction::Remove,
        cycles_power: block.power_cycle == Some(true),
        ..Kind::direct(BLOCK, verb)
    }
}

/// The planner of an operation on one machine.
pub(super) struct OneMachine<'a> {
    pub action: NodeAction,
    pub block: &'a NodeOperation,
}

impl Planner for OneMachine<'_> {
    fn batches<'a>(&self, cluster: &Cluster<'a>) -> Vec<Vec<&'a TalosMachine>> {
        cluster
            .machines
            .iter()
            .copied()
            .filter(|machine| machine.metadata.name == self.block.machine)
            .map(|machine| vec![machine])
            .collect()
    }

    fn steps(&self) -> Vec<Step> {
        match self.action {
            NodeAction::Reboot => with_drain(Reboot, self.block.no_drain),
            NodeAction::PowerOff => with_drain(PowerOff, self.block.no_drain),
            NodeAction::Reset => vec![Evacuate, Drain, LeaveEtcd, Reset, DeleteNode],
            NodeAction::Remove => removal_steps(self.terms().is_gone),
        }
    }

    fn terms(&self) -> Terms {
        Terms {
            force: self.block.force == Some(true),
            is_gone: self.block.unreachable == Some(true),
            ..Terms::default()
        }
    }

    fn result(&self, machines: &[MachineOperationStatus], namespace: Option<&str>) -> String {
        let entry = machines.first().cloned().unwrap_or_default();
        let name = entry.hostname.as_ref().unwrap_or(&self.block.name);
        let result = match self.action {
            NodeAction::Reboot => format!("{name} has rebooted"),
            NodeAction::PowerOff => format!("{name} is powered off"),
            NodeAction::Reset => format!(
                "{name} is wiped and in maintenance mode. To configure it again, approve its new certificate: ichor machine approve {}{}",
                entry.name,
                namespace_flag(namespace)
            ),
            NodeAction::Remove => describe_removal(name, &entry, self.terms().is_gone),
        };
        let volumes = volumes::describe_losses(&entry).unwrap_or_default();
        let note = rollout::note_of(&entry).map(|note| format!(". {note}"));
        format!("{result}{volumes}{}", note.unwrap_or_default())
    }
}

/// Returns the steps of a removal. A machine that is gone can be neither drained nor reset.
pub(super) fn removal_steps(is_gone: bool) -> Vec<Step> {
    if is_gone {
        return vec![LeaveEtcd, DeleteNode, DeleteMachine];
    }
    vec![Evacuate, Drain, LeaveEtcd, Reset, DeleteNode, DeleteMachine]
}

/// Returns the final message of a removal.
pub(super) fn describe_removal(
    name: &str,
    entry: &MachineOperationStatus,
    is_gone: bool,
) -> String {
    if is_gone {
        format!(
            "{name} is removed, but not wiped: its disk still contains the keys of the cluster. Keep the machine off until the disk is wiped"
        )
    } else if Reset.was_requested(entry) {
        format!("{name} is wiped and removed. {BEFORE_GIVING_AWAY}")
    } else {
        format!(
            "{name} is removed. It was in maintenance mode already, so it was not wiped. {BEFORE_GIVING_AWAY}"
        )
    }
}
