//! Predicts what the controller does with the update of a machine, for the diff of a commit and for the preview of a patch.

use super::timing::{self, Delivery, Topic};
use super::{Change, Reboot, running_status};
use crate::Parsed;
use crate::config::configuration::{Objects, Update};
use crate::config::tested::TestedPatches;
use crate::config::untried::ADVICE;
use crate::git::pruned::Count;
use crate::machines::{
    Facts, Hold, Reading, Running, Stored, expected, is_rolling, risks_only_kubelet,
};
use crate::operations::steps::window::recurrence;
use crate::talos::membership::has_joined;
use ichor_crds::{Acceptance, MachineRole, RiskyChange, TalosCluster, TalosMachine};
use ichor_machineconfig::{Config, Effect, Secrets, effect};
use std::sync::Arc;

const SAME_DISK: &str = "whether the installation disk is exactly the one that Talos runs from. If so, it holds nothing. If not, all these \
    settings wait until you revert the disk or wipe the machine";
const UNTRIED_KUBELET: &str = "Talos cannot try the kubelet's settings on the only control plane together with a change that needs a reboot, so it \
    would not undo a mistake. Make two commits, and merge the second when the machine runs the first";

/// What the rules see of a cluster whose machines are healthy.
pub struct Predictor {
    cluster: TalosCluster,
    control_planes: Vec<Stored>,
    declared: Count,
}

/// One machine before and after an edit.
pub struct Edit<'a> {
    /// Its objects.
    pub objects: [&'a Objects; 2],
    /// Their renders.
    pub configs: [&'a Config; 2],
    /// Why an earlier change waits for a reboot.
    pub staged: Option<&'a str>,
}

impl Predictor {
    /// The running machines must have a [`running_status`].
    pub(super) fn new(cluster: TalosCluster, machines: &[TalosMachine], declared: Count) -> Self {
        let control_planes = machines
            .iter()
            .filter(|machine| is_control_plane(machine) && has_joined(machine));
        Self {
            cluster,
            control_planes: control_planes
                .map(|machine| Arc::new(Parsed::from(machine.clone())))
                .collect(),
            declared,
        }
    }

    /// Takes a stored cluster with its approved machines.
    pub fn of_stored(cluster: &TalosCluster, machines: &[TalosMachine]) -> Self {
        let control_planes = machines.iter().filter(|machine| is_control_plane(machine));
        let running: Vec<_> = control_planes
            .map(|machine| as_running(machine, cluster))
            .collect();
        // A preview prunes nothing, so any number but zero will do.
        Self::new(
            cluster.clone(),
            &running,
            Count {
                from_git: 1,
                all: 1,
                applied: 1,
                ..Count::default()
            },
        )
    }

    /// Predicts an edit of stored objects. The result lists no settings.
    pub fn preview(&self, edit: &Edit<'_>, secrets: &Secrets) -> Change {
        let [_, after] = edit.objects;
        let [current, next] = edit.configs;
        let update = after.compare(current, next.clone(), secrets, &TestedPatches::default());
        let mut change = Change::default();
        if !update.differences.is_empty() {
            self.predict(
                &mut change,
                &as_running(&after.machine, &self.cluster),
                edit,
                update,
            );
        }
        change.keep_missing(&self.cluster.spec.accept);
        change
    }

    /// Adds the effects of an update to a change that already has its upgrades.
    pub(super) fn predict(
        &self,
        change: &mut Change,
        machine: &TalosMachine,
        edit: &Edit<'_>,
        mut update: Update,
    ) {
        let differences = update.differences.clone();
        let accepted = &edit.objects[1].cluster.spec.accept;
        let may_reinstall = update.unconfirmed_disk.take().is_some();
        if may_reinstall {
            change.unknown.push(SAME_DISK.to_owned());
        }
        change.warnings.extend_from_slice(&update.risks.warnings);
        change
            .warnings
            .extend(timing::notes(Topic::Disk, edit.objects, &differences));
        let seen = Running {
            boot_id: Some(String::new()),
            talos_version: machine
                .status
                .as_ref()
                .and_then(|status| status.talos_version.clone()),
            ..Running::default()
        };
        let mut facts = self.facts(machine, Reading::Running(Box::new(seen)));
        // The rules never ask for the entries of single settings, so they must see those that the commit brings.
        if let (Some(untried), Ok(cluster)) =
            (&update.risks.untried_with_api_server, &mut facts.cluster)
        {
            let entries = untried.changes.iter().map(RiskyChange::acceptance);
            for entry in entries.filter(|entry| accepted.contains(entry)) {
                cluster.spec.accept.push(entry.clone());
                change.accept.insert(entry);
            }
        }
        // The controller compares with the running configuration, so its update has the staged change, too.
        if let Some(first) = update
            .differences
            .first_mut()
            .filter(|_| edit.staged.is_some())
        {
            first.effect = first.effect.max(Effect::Reboot);
        }
        if effect(&update.differences) == Effect::Reboot && risks_only_kubelet(&facts, &update) {
            change.warnings.push(UNTRIED_KUBELET.to_owned());
        }
        let (holds, is_automatic) = expected::of_update(facts, update);
        let awaited = holds.iter().flat_map(|hold| &hold.awaits);
        let missing: Vec<_> = awaited
            .filter(|risk| !accepted.contains(&risk.acceptance()))
            .collect();
        if missing
            .iter()
            .any(|risk| risk.setting == Acceptance::WITHOUT_TRY)
        {
            change
                .warnings
                .push(format!("{ADVICE}, or accept {}", Acceptance::WITHOUT_TRY));
        }
        let effect = effect(&differences);
        let delivery = if !missing.is_empty() || holds.iter().any(|hold| hold.awaits.is_empty()) {
            Delivery::Held
        } else if effect == Effect::Immediate && edit.staged.is_none() {
            Delivery::AtOnce
        } else {
            Delivery::Staged
        };
        add_holds(change, holds);
        change.reboot = match effect {
            Effect::Immediate => Reboot::None,
            Effect::Reboot if is_automatic => Reboot::Automatic,
            Effect::Reboot => Reboot::Manual,
            Effect::Installation => Reboot::Reinstall,
        };
        change.worst_reboot = if may_reinstall {
            Reboot::Reinstall
        } else {
            change.reboot
        };
        let order = timing::order(&change.upgrades, delivery, edit.configs, &differences);
        let behind = match effect {
            Effect::Immediate => edit.staged.map(|why| {
                format!(
                    "it needs no reboot itself, but waits for the next one{}, because {why}",
                    self.reboot_window()
                )
            }),
            Effect::Reboot => timing::behind_reboot(&differences),
            Effect::Installation => None,
        };
        let notes = timing::notes(Topic::Time, edit.objects, &differences);
        change.timing = order.into_iter().chain(behind).chain(notes).collect();
    }

    /// ` (Saturday 22:00 UTC)`, if the reboot policy has windows.
    pub fn reboot_window(&self) -> String {
        let windows: Vec<_> = self
            .cluster
            .spec
            .maintenance_windows
            .iter()
            .map(recurrence)
            .collect();
        if windows.is_empty() || !is_rolling(&self.cluster) {
            return String::new();
        }
        format!(" ({})", windows.join(" or "))
    }

    pub(super) fn facts(&self, machine: &TalosMachine, reading: Reading) -> Facts {
        let others = self
            .control_planes
            .iter()
            .filter(|other| other.metadata.name != machine.metadata.name);
        let mut facts = Facts::calm(machine.clone(), self.cluster.clone(), reading);
        facts.others.control_planes = others.cloned().collect();
        facts.objects.count = self.declared;
        facts
    }
}

pub(super) fn add_holds(change: &mut Change, holds: Vec<Hold>) {
    for hold in holds {
        change
            .accept
            .extend(hold.awaits.iter().map(RiskyChange::acceptance));
        if hold.awaits.is_empty() {
            change.waits.push(hold.message);
        }
    }
}

fn as_running(machine: &TalosMachine, cluster: &TalosCluster) -> TalosMachine {
    TalosMachine {
        status: Some(running_status(machine, &cluster.spec)),
        ..machine.clone()
    }
}

fn is_control_plane(machine: &TalosMachine) -> bool {
    machine.spec.role == Some(MachineRole::ControlPlane)
}
