//! Predicts what the controller does with a configuration update of one machine. Both the diff of a
//! commit and the preview of a patch use this prediction.

use super::timing::{self, Delivery, Topic};
use super::{Change, Reboot, Upgrade, running_status};
use crate::config::configuration::{Objects, Update};
use crate::config::restarts;
use crate::config::tested::TestedPatches;
use crate::config::untried::ADVICE;
use crate::git::pruned::Count;
use crate::machines::{
    Facts, Hold, Reading, Running, Stored, adapt_effects, expected, is_rolling, risks_only_kubelet,
};
use crate::operations::steps::window::recurrence;
use crate::talos::membership::has_joined;
use crate::{MachineExt as _, Parsed};
use ichor_crds::{Acceptance, RiskyChange, TalosCluster, TalosMachine};
use ichor_machineconfig::{Config, Difference, Effect, Secrets, effect};
use std::sync::Arc;

const UNKNOWN_INSTALL_DISK: &str = "whether the installation disk is exactly the one that Talos runs from. If so, it holds nothing. If not, all these \
    settings wait until you revert the disk or wipe the machine";
const UNTRIED_KUBELET_WARNING: &str = "Talos cannot try the kubelet's settings on the only control plane together with a change that needs a reboot, so it \
    would not undo a mistake. Make two commits, and merge the second when the machine runs the first";

const ETCD_WARNING: &str = "etcd restarts with this change, on one control plane at a time";

const ONLY_ETCD_WARNING: &str = "the only member of etcd restarts with this change, so the Kubernetes API is down for some seconds";

const TWO_MEMBERS_WARNING: &str =
    "etcd has two members, so it has no quorum while one of them restarts for this change";

const TPM_WARNING: &str = "a volume gets a TPM key, which only a boot can test. From Talos v1.14.9, that boot starts no Pods until the volume has opened";

/// Runs the controller's rules for a cluster, assuming that all its machines are healthy.
pub struct Predictor {
    cluster: TalosCluster,
    control_planes: Vec<Stored>,
    declared: Count,
}

/// One machine before and after an edit.
pub struct Edit<'a> {
    /// The objects of the machine before and after the edit.
    pub objects: [&'a Objects; 2],
    /// The rendered configuration before and after the edit.
    pub configs: [&'a Config; 2],
    /// Why an earlier change needs a reboot, if the machine has a pending one.
    pub pending: Option<&'a str>,
}

impl Predictor {
    /// Creates a predictor. Each running machine must have a [`running_status`].
    pub(super) fn new(cluster: TalosCluster, machines: &[TalosMachine], declared: Count) -> Self {
        let control_planes = machines
            .iter()
            .filter(|machine| machine.is_control_plane() && has_joined(machine))
            .map(|machine| Arc::new(Parsed::from(machine.clone())))
            .collect();
        Self {
            cluster,
            control_planes,
            declared,
        }
    }

    /// Creates a predictor for a stored cluster and its approved machines.
    pub fn of_stored(cluster: &TalosCluster, machines: &[TalosMachine]) -> Self {
        let running: Vec<_> = machines
            .iter()
            .filter(|machine| machine.is_control_plane())
            .map(|machine| with_running_status(machine, cluster))
            .collect();
        // The rules use these counts to detect that all patches and storages were pruned. A preview
        // prunes nothing, so any number other than zero works.
        let declared = Count {
            from_git: 1,
            all: 1,
            applied: 1,
            ..Count::default()
        };
        Self::new(cluster.clone(), &running, declared)
    }

    /// Predicts the effects of an edit of stored objects. `settings` stays empty in the result.
    pub fn preview(&self, edit: &Edit<'_>, secrets: &Secrets) -> Change {
        let [_, after] = edit.objects;
        let [current, next] = edit.configs;
        let update = after.compare(current, next.clone(), secrets, &TestedPatches::default());
        let mut change = Change::default();
        if !update.differences.is_empty() {
            self.predict(
                &mut change,
                &with_running_status(&after.machine, &self.cluster),
                edit,
                update,
            );
        }
        change.keep_missing_acceptances(&self.cluster.spec.accept);
        change
    }

    /// Adds the holds, warnings, reboot and timing of an update to `change`. The upgrades must
    /// already be in `change`, because the timing depends on them.
    pub(super) fn predict(
        &self,
        change: &mut Change,
        machine: &TalosMachine,
        edit: &Edit<'_>,
        mut update: Update,
    ) {
        let running = Running {
            boot_id: Some(String::new()),
            talos_version: machine.talos_version().map(str::to_owned),
            ..Running::default()
        };
        let mut facts = self.facts(machine, Reading::Running(Box::new(running)));
        adapt_effects(&facts, &mut update);
        let differences = update.differences.clone();
        let [_, after] = edit.objects;
        let accepted = &after.cluster.spec.accept;
        let may_reinstall = update.unconfirmed_disk.take().is_some();
        if may_reinstall {
            change.unknown.push(UNKNOWN_INSTALL_DISK.to_owned());
        }
        change.warnings.extend_from_slice(&update.risks.warnings);
        if machine.is_control_plane() && self.control_planes.len() == 1 {
            let restart = restarts::api_server_warning(&differences, machine.talos_version());
            change.warnings.extend(restart.map(str::to_owned));
        }
        change
            .warnings
            .extend(self.restart_warnings(&update).map(str::to_owned));
        // The timing says that such settings wait for the upgrade, which needs no person.
        update.missing_release = None;
        change
            .warnings
            .extend(timing::notes(Topic::Disk, edit.objects, &differences));
        // The predictor's cluster lacks the entries that the commit adds to `spec.accept`, so that
        // the rules ask for them. A setting that cannot use try mode may also be accepted by an
        // entry of its own. The rules honour such entries but never ask for them, so they are put
        // back here.
        if let (Some(untried), Ok(cluster)) =
            (&update.risks.untried_with_api_server, &mut facts.cluster)
        {
            let entries = untried.changes.iter().map(RiskyChange::acceptance);
            for entry in entries.filter(|entry| accepted.contains(entry)) {
                cluster.spec.accept.push(entry.clone());
                change.accept.insert(entry);
            }
        }
        // The controller compares with the running configuration, so its update also contains the
        // pending change, and therefore needs a reboot.
        if edit.pending.is_some()
            && let Some(first) = update.differences.first_mut()
        {
            first.effect = first.effect.max(Effect::Reboot);
        }
        if effect(&update.differences) == Effect::Reboot && risks_only_kubelet(&facts, &update) {
            change.warnings.push(UNTRIED_KUBELET_WARNING.to_owned());
        }
        let expected::ExpectedUpdate {
            holds,
            is_reboot_automatic: is_automatic,
        } = expected::update_holds(facts, update);
        let unaccepted: Vec<_> = holds
            .iter()
            .flat_map(|hold| &hold.awaits)
            .filter(|risk| !accepted.contains(&risk.acceptance()))
            .collect();
        if unaccepted
            .iter()
            .any(|risk| risk.setting == Acceptance::WITHOUT_TRY)
        {
            change
                .warnings
                .push(format!("{ADVICE}, or accept {}", Acceptance::WITHOUT_TRY));
        }
        let effect = effect(&differences);
        // A hold that awaits no acceptance cannot be ended by an entry in `spec.accept`.
        let has_other_hold = holds.iter().any(|hold| hold.awaits.is_empty());
        let delivery = if !unaccepted.is_empty() || has_other_hold {
            Delivery::Held
        } else if effect == Effect::Immediate && edit.pending.is_none() {
            Delivery::AtOnce
        } else {
            Delivery::WithReboot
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
        change.timing = self.timing_notes(&change.upgrades, delivery, edit, &differences);
    }

    /// Warns if an update restarts etcd, or makes each boot wait for a new volume.
    fn restart_warnings(&self, update: &Update) -> impl Iterator<Item = &'static str> {
        let is_live = effect(&update.differences) == Effect::Immediate;
        let of_etcd = update
            .risks
            .etcd_restart
            .and(match self.control_planes.len() {
                2 => Some(TWO_MEMBERS_WARNING),
                _ if !is_live => None,
                1 => Some(ONLY_ETCD_WARNING),
                _ => Some(ETCD_WARNING),
            });
        let of_tpm = (!is_live && !update.new_tpm_volumes.is_empty()).then_some(TPM_WARNING);
        of_etcd.into_iter().chain(of_tpm)
    }

    /// Returns the notes that say when the changed settings take effect.
    fn timing_notes(
        &self,
        upgrades: &[Upgrade],
        delivery: Delivery,
        edit: &Edit<'_>,
        differences: &[Difference],
    ) -> Vec<String> {
        let order = timing::order_note(upgrades, delivery, edit.configs, differences);
        let reboot_wait = match effect(differences) {
            Effect::Immediate => edit.pending.map(|why| {
                format!(
                    "it needs no reboot itself, but waits for the next one{}, because {why}",
                    self.reboot_window()
                )
            }),
            Effect::Reboot => timing::waiting_for_reboot_note(differences),
            Effect::Installation => None,
        };
        let notes = timing::notes(Topic::Time, edit.objects, differences);
        order.into_iter().chain(reboot_wait).chain(notes).collect()
    }

    /// Returns the maintenance windows as a suffix for a sentence, such as ` (Saturday 22:00 UTC)`.
    /// The result is empty unless the cluster has windows and reboots its machines automatically.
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

    /// Returns the facts that the machine reconciler would gather if nothing else were happening in
    /// the cluster.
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

/// Adds to `change` the acceptances that each hold waits for. For a hold that no acceptance ends,
/// adds its message instead.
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

fn with_running_status(machine: &TalosMachine, cluster: &TalosCluster) -> TalosMachine {
    TalosMachine {
        status: Some(running_status(machine, &cluster.spec)),
        ..machine.clone()
    }
}
