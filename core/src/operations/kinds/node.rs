//! Declares and plans the operations on one machine: `reboot`, `powerOff`, `reset` and `remove`.

use super::declaration::{Kind, Scope, Verb};
use super::{Cluster, Planner, drained};
use crate::common::text::namespace_flag;
use crate::operations::steps::Step::{
    self, DeleteMachine, DeleteNode, Drain, Evacuate, LeaveEtcd, PowerOff, Reboot, Reset,
};
use crate::operations::steps::{Terms, volumes};
use crate::talos::disks::BEFORE_GIVING_AWAY;
use ichor_crds::{MachineOperationStatus, NodeOperation, TalosMachine};

pub(super) const BLOCK: &str = "node";

/// What happens to the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeAction {
    /// It reboots.
    Reboot,
    /// It is switched off.
    PowerOff,
    /// It is wiped, and keeps its TalosMachine.
    Reset,
    /// It is wiped, and its TalosMachine is deleted.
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

pub(super) struct OneMachine<'a>(pub NodeAction, pub &'a NodeOperation);

impl Planner for OneMachine<'_> {
    fn batches<'a>(&self, cluster: &Cluster<'a>) -> Vec<Vec<&'a TalosMachine>> {
        let machines = cluster.machines.iter().copied();
        let named = machines.filter(|it| it.metadata.name == self.1.machine);
        named.map(|machine| vec![machine]).collect()
    }

    fn steps(&self) -> Vec<Step> {
        match self.0 {
            NodeAction::Reboot => drained(Reboot, self.1.no_drain),
            NodeAction::PowerOff => drained(PowerOff, self.1.no_drain),
            NodeAction::Reset => vec![Evacuate, Drain, LeaveEtcd, Reset, DeleteNode],
            NodeAction::Remove => removal(self.terms().is_gone),
        }
    }

    fn terms(&self) -> Terms {
        Terms {
            force: self.1.force == Some(true),
            is_gone: self.1.unreachable == Some(true),
            ..Terms::default()
        }
    }

    fn result(&self, machines: &[MachineOperationStatus], namespace: Option<&str>) -> String {
        let entry = machines.first().cloned().unwrap_or_default();
        let name = entry.hostname.as_ref().unwrap_or(&self.1.name);
        let result = match self.0 {
            NodeAction::Reboot => format!("{name} has rebooted"),
            NodeAction::PowerOff => format!("{name} is powered off"),
            NodeAction::Reset => format!(
                "{name} is wiped and in maintenance mode. To configure it again, approve its new certificate: ichor machine approve {}{}",
                entry.name,
                namespace_flag(namespace)
            ),
            NodeAction::Remove => removed(name, &entry, self.terms().is_gone),
        };
        let volumes = volumes::result(&entry).unwrap_or_default();
        let left = entry.message.map(|left| format!(". {left}"));
        format!("{result}{volumes}{}", left.unwrap_or_default())
    }
}

/// Returns the steps of a removal. A machine that is gone can be neither drained nor reset.
pub(super) fn removal(is_gone: bool) -> Vec<Step> {
    if is_gone {
        return vec![LeaveEtcd, DeleteNode, DeleteMachine];
    }
    vec![Evacuate, Drain, LeaveEtcd, Reset, DeleteNode, DeleteMachine]
}

/// Says what a removal has done.
pub(super) fn removed(name: &str, entry: &MachineOperationStatus, is_gone: bool) -> String {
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
