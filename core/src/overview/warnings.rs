//! Collects the warnings about machines: problems that a machine has even though it is ready and
//! healthy.

use super::{Assessment, Level, Step};
use crate::HasConditions as _;
use crate::common::text::listed;
use crate::last_change::staged_record;
use crate::talos::membership::is_powered_off;
use ichor_crds::conditions::controller::{BREAKS_NEXT_BOOT, SETTING_NOT_APPLIED};
use ichor_crds::conditions::restart::KUBELET_EXITS;
use ichor_crds::conditions::volume::VOLUMES_NOT_READ;
use ichor_crds::conditions::{
    CONTROLLER_WARNING, DISK_PRESSURE, KEEPS_RESTARTING, LINK_MISSING, OUTSIDE_SUBNETS, PAUSED,
    SERVERS_UNREACHABLE, SETTINGS_KEPT, VOLUME_FAILED,
};
use ichor_crds::{StagePurpose, TalosMachine};
use std::collections::BTreeMap;

/// The conditions of a machine that are warnings.
const CONDITIONS: [&str; 7] = [
    KEEPS_RESTARTING,
    CONTROLLER_WARNING,
    OUTSIDE_SUBNETS,
    VOLUME_FAILED,
    LINK_MISSING,
    SERVERS_UNREACHABLE,
    SETTINGS_KEPT,
];
/// The kind of the warning about a staged change, which has no condition.
const CHANGE_STAGED: &str = "ChangeStaged";
/// Maximum number of items for one kind of warning.
const ITEMS_MAX: usize = 8;

/// A warning about a machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Warning {
    /// The type of the condition that reports the problem.
    pub kind: &'static str,
    pub reason: String,
    pub text: String,
}

impl Warning {
    /// Returns the warnings in the conditions of a machine.
    pub fn of(machine: &TalosMachine) -> Vec<Self> {
        // A failed volume is not reported while the machine is off, because a person may be
        // replacing the disk.
        let is_current = |kind: &&str| *kind != VOLUME_FAILED || !is_powered_off(machine);
        CONDITIONS
            .into_iter()
            .filter(is_current)
            .filter_map(|kind| {
                let condition = machine.condition(kind)?;
                Some(Self {
                    kind,
                    reason: condition.reason.clone(),
                    text: condition.message.clone(),
                })
            })
            // A restarting kubelet makes its machine unhealthy, which has an item already.
            .filter(|warning| warning.reason != KUBELET_EXITS)
            .chain(Self::lasting_stage(machine))
            .collect()
    }

    /// Warns of a change that stays on the disk of a machine although no operation is about to boot it.
    /// A repair is meant to be booted, and the state of a powered-off machine has its own warning.
    fn lasting_stage(machine: &TalosMachine) -> Option<Self> {
        let purpose = staged_record(machine)?.purpose;
        let text = if purpose == Some(StagePurpose::Repair) || is_powered_off(machine) {
            return None;
        } else if machine.condition(PAUSED).is_some() {
            "a change is staged, so any boot activates it. Even after a revert, Ichor withdraws it only when you end the pause"
        } else if purpose == Some(StagePurpose::Accepted) {
            "a change is staged, so any boot activates it. To withdraw it, remove stage from spec.accept of the TalosCluster"
        } else {
            return None;
        };
        Some(Self {
            kind: CHANGE_STAGED,
            reason: CHANGE_STAGED.to_owned(),
            text: text.to_owned(),
        })
    }

    pub(crate) fn disk_pressure() -> Self {
        Self {
            kind: DISK_PRESSURE,
            reason: DISK_PRESSURE.to_owned(),
            text: "the Node has DiskPressure, so its kubelet evicts Pods, and admits no new ones"
                .to_owned(),
        }
    }

    /// Returns the words that lists show instead of "up to date". Returns `None` if the warning
    /// does not make the machine degraded.
    pub(crate) fn degraded_label(&self) -> Option<&'static str> {
        match (self.kind, self.reason.as_str()) {
            (CONTROLLER_WARNING, BREAKS_NEXT_BOOT) | (OUTSIDE_SUBNETS, _) => Some("may not boot"),
            (VOLUME_FAILED, VOLUMES_NOT_READ) => Some("volumes not known"),
            (VOLUME_FAILED, _) => Some("volume failed"),
            (KEEPS_RESTARTING, _) => Some("keeps rebooting"),
            (DISK_PRESSURE, _) => Some("disk pressure"),
            // The other warnings endanger neither the machine's Pods, nor its data, nor its next
            // boot. They appear only as an item of the cluster.
            (_, _) => None,
        }
    }

    /// Returns the next step for the warning, unless its message already has the remedy.
    pub fn step(&self) -> Option<Step> {
        let text = match (self.kind, self.reason.as_str()) {
            (CONTROLLER_WARNING, SETTING_NOT_APPLIED) => {
                "Read the log, and correct that setting. If only some machines have the module or the sysctl, narrow spec.target of its patch to them"
            }
            (CONTROLLER_WARNING, _) => {
                "Read the log. If it shows an error, revert or correct that setting before the machine reboots"
            }
            (OUTSIDE_SUBNETS, _) => "Revert or correct the subnets before the machine reboots",
            (VOLUME_FAILED, _) => {
                "Check the disk, or correct the volume in its TalosStorage or patch (docs/guides/add-volumes.md). talosctl get volumestatus -o yaml -n ADDRESS shows Talos's error"
            }
            (DISK_PRESSURE, _) => {
                "Free space on the partition EPHEMERAL, which has the images, the logs and the files of Pods (docs/guides/sick-machine.md#free-a-full-disk)"
            }
            (KEEPS_RESTARTING, _) => {
                "Unless you have restarted the machine yourself, watch its console for a crash, and check its power supply, memory and cooling. If this began with an upgrade, choose another version of Talos"
            }
            (LINK_MISSING, _) => {
                "Correct the name of the link in the patch or the TalosMachine that has it. Then accept the removal of the address from the old link"
            }
            // The other warnings have their remedy in their message.
            (_, _) => return None,
        };
        Some(Step::say(text))
    }
}

/// Returns one piece of advice for each group of machines with the same warning. Each entry of
/// `warnings` has the label of a machine, and a warning about that machine.
pub(super) fn advice(warnings: &[(&str, Warning)]) -> Vec<Assessment> {
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (label, warning) in warnings {
        // The text of `SETTING_NOT_APPLIED` contains a command with the name of the machine, so it
        // differs on every machine. These warnings are grouped by kind alone.
        let text = (warning.reason != SETTING_NOT_APPLIED).then_some(&warning.text);
        groups
            .entry((warning.kind, text))
            .or_default()
            .push((*label, &warning.text));
    }
    let mut advice: Vec<Assessment> = Vec::new();
    for ((kind, _), mut members) in groups {
        if advice.iter().filter(|known| known.reason == kind).count() == ITEMS_MAX {
            continue;
        }
        members.sort_unstable();
        let labels: Vec<String> = members
            .iter()
            .map(|(label, _)| (*label).to_owned())
            .collect();
        let (first, text) = members[0];
        let message = if members.iter().all(|(_, other_text)| *other_text == text) {
            format!("{}: {text}", listed(&labels))
        } else {
            format!("{}. For {first}: {text}", listed(&labels))
        };
        advice.push(Assessment::new(Level::Waiting, kind, message));
    }
    advice
}
