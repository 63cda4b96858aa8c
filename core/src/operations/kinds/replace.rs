//! Declares and plans the replacement of a control plane.
//!
//! Usually, the new control plane joins first, and then the old one leaves. If the old machine is
//! unreachable, it leaves first, because etcd admits no new member while a member is down.

use super::declaration::{Class, Kind, Scope, Verb};
use super::{Cluster, Planner, node};
use crate::HasConditions as _;
use crate::common::text::namespace_flag;
use crate::operations::endpoint::is_down;
use crate::operations::steps::{Step, Terms, volumes};
use crate::talos::membership::is_running;
use ichor_crds::conditions::LOCKED_OUT;
use ichor_crds::{MachineOperationStatus, ReplaceControlPlane, TalosMachine};

pub(super) const BLOCK: &str = "replaceControlPlane";

pub(super) fn kind(block: &ReplaceControlPlane) -> Kind<'_> {
    Kind {
        passed_by: &[Class::Direct, Class::Restore],
        scope: Scope::Replacement(block),
        removes_machine: true,
        ..Kind::direct(BLOCK, Verb::Wipe("replace control planes"))
    }
}

struct Stage<'a> {
    block: &'a ReplaceControlPlane,
    /// Whether this stage adds the new control plane. The other stage removes the old one.
    joins: bool,
}

pub(super) fn stages(block: &ReplaceControlPlane) -> Vec<Box<dyn Planner + '_>> {
    let is_gone = block.unreachable == Some(true);
    // An unreachable machine leaves before the new one joins. Otherwise, the join comes first.
    let joins_by_stage = [!is_gone, is_gone];
    joins_by_stage
        .map(|joins| Box::new(Stage { block, joins }) as _)
        .into()
}

impl Planner for Stage<'_> {
    fn stage(&self) -> Option<&'static str> {
        Some(if self.joins { "join" } else { "leave" })
    }

    fn title(&self) -> String {
        let title = if self.joins {
            "add the new control plane"
        } else {
            "remove the old control plane"
        };
        title.to_owned()
    }

    fn refusal(&self, cluster: &Cluster<'_>) -> Option<String> {
        let old = find_machine(cluster, &self.block.machine)?;
        let name = &self.block.machine;
        let flag = namespace_flag(old.metadata.namespace.as_deref());
        if self.terms().is_gone {
            return None;
        }
        if let Some(lockout) = old.condition(LOCKED_OUT) {
            return Some(lockout.message.clone());
        }
        let has_joined = find_machine(cluster, &self.block.replacement).is_some_and(is_running);
        (self.joins && !has_joined && is_down(old)).then(|| {
            format!(
                "the old machine is not running, and etcd admits no member while one is down. If it is gone, power it off, cancel any operation that waits for it, \
                 and replace it with --unreachable, which wipes nothing. If it \
                 still responds: ichor machine remove {name}{flag}. Then the new one joins by itself"
            )
        })
    }

    fn batches<'a>(&self, cluster: &Cluster<'a>) -> Vec<Vec<&'a TalosMachine>> {
        let name = if self.joins {
            &self.block.replacement
        } else {
            &self.block.machine
        };
        find_machine(cluster, name)
            .map(|machine| vec![machine])
            .into_iter()
            .collect()
    }

    fn steps(&self) -> Vec<Step> {
        if self.joins {
            vec![Step::Join]
        } else {
            node::removal_steps(self.terms().is_gone)
        }
    }

    fn terms(&self) -> Terms {
        let is_gone = self.block.unreachable == Some(true);
        Terms {
            is_gone,
            is_replaced: !is_gone,
            ..Terms::default()
        }
    }

    fn result(&self, machines: &[MachineOperationStatus], _: Option<&str>) -> String {
        let entry_of = |name: &String| {
            machines
                .iter()
                .find(|entry| entry.name == *name)
                .cloned()
                .unwrap_or_default()
        };
        let old = entry_of(&self.block.machine);
        let new = entry_of(&self.block.replacement);
        let removed = node::describe_removal(
            old.hostname.as_ref().unwrap_or(&old.name),
            &old,
            self.terms().is_gone,
        );
        let volumes = volumes::describe_losses(&old).unwrap_or_default();
        let note = old.message.map(|message| format!(". {message}"));
        format!(
            "{} has joined, and {removed}{volumes}{}",
            new.hostname.unwrap_or(new.name),
            note.unwrap_or_default()
        )
    }
}

fn find_machine<'a>(cluster: &Cluster<'a>, name: &str) -> Option<&'a TalosMachine> {
    cluster
        .machines
        .iter()
        .copied()
        .find(|machine| machine.metadata.name.as_deref() == Some(name))
}
