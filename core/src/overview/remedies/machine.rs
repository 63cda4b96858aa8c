//! The next steps for a machine.

use super::operation::cancel_by_name;
use super::wording::{IF_EMPTIED, in_git, not_known_step, unreported};
use crate::machines::{REVERT_FIRST, TO_DISCARD, apply_arguments};
use crate::operations::Class;
use crate::operations::steps::{ADVICE_IF_MACHINE_STAYS_DOWN, ADVICE_IF_TALOS_HANGS};
use crate::overview::inventory::{MACHINE, OPERATION};
use crate::overview::machine::{
    AWAITS_APPROVAL, Awaits, CONTROL_PLANE_OFF, Etcd, UNREACHABLE, UNREPORTED,
};
use crate::overview::warnings::Warning;
use crate::overview::{
    Assessment, Dialog, Inventory, Level, MachineDigest, SpecMatch, Step, is_plain,
};
use ichor_crds::conditions::operation::STEP_FAILED;
use ichor_crds::conditions::{LOCKED_OUT, machine as reason};
use k8s_openapi::jiff::Timestamp;

const COMPARE_AND_APPROVE: &str =
    "Open the console of the machine to compare its fingerprint, and approve the machine";
const ONLY_IF_GONE: &str = "Only if it is destroyed or stays off";
const POWER_ON: &str = "If the machine is off, for example after a shutdown, power it on";
const FOLLOW_MACHINE: &str =
    "If the machine only has a new address or UUID, follow the advice in the message";
const REPAIR_FIREWALL: &str = "If there is no other machine, repair the firewall with talosctl (docs/guides/own-cluster-down.md)";
const RESTART_BY_HAND: &str = "Ichor reboots no control plane while another member of etcd is unhealthy. Only if the staged change is the repair, restart the machine with talosctl or its power button";

impl Inventory {
    /// Returns the steps for a machine.
    pub fn machine_steps(&self, name: &str, now: Timestamp) -> Vec<Step> {
        let steps = self.machine_row(name, &self.machine(name, now), now);
        // While an operation waits for the machine, the state is "in progress" and has no steps.
        // That would hide a machine that hangs after an upgrade.
        let machine = self.machines.get(name);
        let may_hang =
            machine.is_some_and(|machine| machine.boots_new_talos && machine.is_silent());
        if steps.is_empty() && may_hang {
            return vec![hanging_boot_step()];
        }
        steps
    }

    /// Returns the arguments that select a machine in a command. A host name is followed by
    /// `--cluster`, because another cluster may have a machine with the same host name.
    pub fn machine_arguments(&self, name: &str) -> String {
        let label = self.label(name);
        match self.machines.get(name) {
            Some(machine) if machine.is_approved && is_plain(label) => {
                format!("{label} --cluster {}", machine.cluster)
            }
            Some(_) | None => name.to_owned(),
        }
    }

    /// Returns the steps for a machine in a list. A list has fewer details than `machine show`, so
    /// that command comes first, unless the cause is already known.
    pub(super) fn machine_item_row(
        &self,
        name: &str,
        state: &Assessment,
        now: Timestamp,
    ) -> Vec<Step> {
        let has_failed_change = self
            .machines
            .get(name)
            .is_some_and(|machine| machine.has_failed_change);
        let purpose = match state.reason.as_str() {
            AWAITS_APPROVAL => Some("To see its hardware"),
            UNREACHABLE
            | reason::UNHEALTHY
            | reason::NOT_RUNNING
            | reason::TALOS_CONNECT_FAILED
            | reason::JOINING
                if state.level == Level::Broken && !has_failed_change =>
            {
                Some("To see why")
            }
            _ => None,
        };
        let show = purpose.map(|text| {
            Step::ichor(
                text,
                format!("machine show {}", self.machine_arguments(name)),
            )
        });
        show.into_iter()
            .chain(self.machine_row(name, state, now))
            .collect()
    }

    fn machine_row(&self, name: &str, state: &Assessment, now: Timestamp) -> Vec<Step> {
        let Some(machine) = self.machines.get(name) else {
            return Vec::new();
        };
        let words = self.machine_arguments(name);
        let cluster = &machine.cluster;
        let needs_person = state.level <= Level::Waiting;
        let step = match state.reason.as_str() {
            _ if let Some(step) = self.cancel_wipe_step(name, now) => step,
            _ if state.level == Level::NotKnown => not_known_step(),
            _ if state.level == Level::PoweredOff => Step::say("To use it again, power it on"),
            STEP_FAILED => Step::ichor(
                "To see why the operation has failed, and how to go on",
                "operation list",
            ),
            _ if state.level == Level::Working => {
                let warnings = self.warnings(machine);
                return self
                    .show_wipe_step(name)
                    .into_iter()
                    .chain(warnings.iter().filter_map(Warning::step))
                    .chain(self.ready_row(name, machine))
                    .collect();
            }
            UNREPORTED => unreported(),
            AWAITS_APPROVAL => self.approve_step(name, COMPARE_AND_APPROVE),
            reason::REJECTED => self.approve_step(
                name,
                "Ichor does nothing with this machine. To approve it after all",
            ),
            LOCKED_OUT => Step::say(REPAIR_FIREWALL),
            reason::CONFIGURATION_LOST => return self.lost_configuration_row(name, machine),
            reason::PAUSED => self.unpause_step(name, machine),
            CONTROL_PLANE_OFF => {
                let recovery = "Power on that control plane";
                match self.powered_off_control_plane(cluster, now) {
                    Some((off, digest)) => return self.unreachable_row(recovery, off, digest, now),
                    None => Step::say(recovery),
                }
            }
            _ if needs_person
                && (machine.has_failed_change || machine.awaits == Awaits::FailedChange) =>
            {
                return self.failed_change_row(machine);
            }
            _ if needs_person && machine.awaits == Awaits::Acceptance => {
                return self.awaited_acceptance_row(machine);
            }
            reason::REBOOT_REQUIRED if self.is_staged_beside_sick_member(name, machine) => {
                Step::say(RESTART_BY_HAND)
            }
            reason::UNHEALTHY | reason::NOT_RUNNING
                if machine.awaits_repair_by_reboot
                    && self.is_staged_beside_sick_member(name, machine) =>
            {
                Step::say(RESTART_BY_HAND)
            }
            // A separate cause is set only if a plain reboot is the remedy. Otherwise a reboot may
            // be wrong, and the message explains why.
            reason::REBOOT_REQUIRED if state.cause.is_some() => {
                let reboot =
                    Step::ichor("To reboot", format!("cluster reboot {cluster} --required"));
                self.unless_blocked(cluster, Class::Rollout, reboot.opens(Dialog::Reboot))
            }
            reason::UNHEALTHY | reason::NOT_RUNNING if machine.awaits_repair_by_reboot => {
                return self.repair_by_reboot_row(name, machine);
            }
            reason::NODE_DRIFTED | reason::INSTALL_TIME_ONLY_CHANGE | reason::APPLY_FAILED => {
                Step::ichor("To see the change", format!("config diff {words}"))
            }
            reason::RENDER_FAILED | reason::DRY_RUN_FAILED => Step::ichor(
                "Correct the setting in the message. To see the change",
                format!("config diff {words}"),
            ),
            reason::INSTALL_DISK_REFUSED => Step::ichor(
                "To install Talos on another disk",
                format!("machine approve {words} --disk DISK"),
            ),
            reason::BOOTSTRAP_LOST => Step::ichor(
                "To see how to request another bootstrap",
                format!("cluster show {cluster}"),
            ),
            UNREACHABLE if machine.boots_new_talos => hanging_boot_step(),
            UNREACHABLE => {
                let recovery = format!("{POWER_ON}. {IF_EMPTIED}");
                return self.unreachable_row(&recovery, name, machine, now);
            }
            reason::IDENTITY_MISMATCH => {
                return self.unreachable_row(FOLLOW_MACHINE, name, machine, now);
            }
            _ => return Vec::new(),
        };
        vec![step]
    }

    /// Returns the steps that give a machine its configuration again.
    fn lost_configuration_row(&self, name: &str, machine: &MachineDigest) -> Vec<Step> {
        let words = self.machine_arguments(name);
        vec![
            Step::ichor(
                format!(
                    "{REVERT_FIRST}. Then render its configuration. The file has the cluster's keys, so delete it after the repair"
                ),
                format!("config render {words} --show-secrets --file config.yaml"),
            ),
            Step::talosctl(
                "Send that file with the fingerprint from the last line \"server certificate issued\" on the machine's console, and wait a minute",
                &apply_arguments(machine.address),
            ),
            Step::say(TO_DISCARD),
        ]
    }

    /// Returns the steps for a machine that only another reboot repairs. The operation of its last reboot
    /// may still wait for it, and would never end.
    fn repair_by_reboot_row(&self, name: &str, machine: &MachineDigest) -> Vec<Step> {
        let cluster = &machine.cluster;
        let why = Step::say("Its change takes effect only when you reboot it");
        let words = self.machine_arguments(name);
        // A machine may also be sick for another reason, or still be starting after a power cut.
        let purpose = if machine.has_staged_repair {
            "To reboot"
        } else {
            "Only if that change repairs this fault, reboot now"
        };
        let reboot = Step::ichor(purpose, format!("machine reboot {words}"));
        if let Some(operation) = self.blocking_operation(cluster, Class::Direct)
            && let Some(activities) = self.activities.get(operation)
            && activities
                .awaits_recovery
                .iter()
                .any(|awaited| awaited == name)
        {
            let text = "First end the operation that waits for it";
            return vec![
                why,
                cancel_by_name(text, operation, activities.tool),
                reboot,
            ];
        }
        vec![why, self.unless_blocked(cluster, Class::Direct, reboot)]
    }

    /// Whether a control plane has a staged change, and another member of etcd does not work. A reboot
    /// by Ichor would wait for that member.
    fn is_staged_beside_sick_member(&self, name: &str, machine: &MachineDigest) -> bool {
        machine.is_control_plane
            && machine.staged.is_some()
            && self.members(&machine.cluster).any(|(other_name, other)| {
                other_name != name
                    && other.is_control_plane
                    && other.node.is_some()
                    && other.etcd != Etcd::HasLeader
            })
    }

    /// Returns the step for a ready machine that may differ from the specs.
    fn ready_row(&self, name: &str, machine: &MachineDigest) -> Vec<Step> {
        let cluster = &machine.cluster;
        let show = |text: &str| Step::ichor(text, format!("cluster show {cluster}"));
        vec![match self.spec_match(name) {
            SpecMatch::OtherVersions => show(
                "It runs another version than its TalosCluster has. To see the difference, and how to end it",
            ),
            SpecMatch::OtherImage => {
                let version = machine.versions[0]
                    .as_deref()
                    .filter(|version| is_plain(version));
                let upgrade = format!(
                    "upgrade talos {} --cluster {cluster} --dry-run",
                    version.unwrap_or("VERSION")
                );
                Step::ichor("To see what an upgrade would install", upgrade)
            }
            SpecMatch::UpgradeScheduled => show("Its upgrade is scheduled. To see when"),
            SpecMatch::ClusterNotRead => show(
                "Its TalosCluster cannot be read, so it is not known whether the machine needs an upgrade. To see why",
            ),
            SpecMatch::VersionsNotRead => Step::say(
                "Its version of Talos or Kubernetes is not known, so it may need an upgrade. Ichor reads the version of Kubernetes from the tag of the kubelet image in its configuration",
            ),
            SpecMatch::BeingChecked => Step::say("Wait until Ichor has checked its configuration"),
            SpecMatch::OnlyWatched | SpecMatch::Same => return Vec::new(),
        }]
    }

    /// Returns the steps for a machine that is not at its address. Ichor cannot know whether the
    /// machine is gone, so `recovery` comes before its removal.
    fn unreachable_row(
        &self,
        recovery: &str,
        name: &str,
        machine: &MachineDigest,
        now: Timestamp,
    ) -> Vec<Step> {
        let mut steps = vec![Step::say(recovery)];
        let levels = self.machine_levels(&machine.cluster, now);
        // A removal needs a working control plane. It is also not offered if the user cannot read
        // operations, because an operation may be rebooting the machine.
        let can_remove = levels
            .iter()
            .any(|other| other.digest.is_control_plane && other.level != Level::Broken)
            && !self.forbidden.contains(OPERATION);
        if can_remove {
            let remove = Step::ichor(
                ONLY_IF_GONE,
                format!(
                    "machine remove {} --unreachable",
                    self.machine_arguments(name)
                ),
            );
            steps.push(self.unless_blocked(&machine.cluster, Class::Direct, remove));
        } else if machine.is_control_plane
            && levels
                .iter()
                .filter(|other| other.digest.is_control_plane)
                .count()
                == 1
            && !self.forbidden.contains(OPERATION)
        {
            steps.push(Step::ichor(
                "It is the only control plane. Only if it is destroyed, restore etcd on a new machine",
                "backup restore --help",
            ));
        }
        steps
    }

    /// Returns the step that cancels a pending wipe of a machine that is down. The wipe would start
    /// when the machine is powered on, so the user must learn of it first.
    pub(super) fn cancel_wipe_step(&self, name: &str, now: Timestamp) -> Option<Step> {
        let operation = self.waiting_wipe(name, now)?;
        let text = format!(
            "An operation waits to wipe {}. To keep the machine, cancel that before you power it on",
            self.label(name)
        );
        Some(Step::ichor(text, format!("operation cancel {operation}")))
    }

    /// Returns the step that names a pending wipe of a machine that works.
    fn show_wipe_step(&self, name: &str) -> Option<Step> {
        let operation = self.planned_wipe(name)?;
        Some(Step::ichor(
            "An operation will wipe this machine. To see it",
            format!("operation show {operation}"),
        ))
    }

    pub(super) fn unpause_step(&self, name: &str, machine: &MachineDigest) -> Step {
        if !machine.is_paused {
            return self.unpause_cluster_step(&machine.cluster);
        }
        let effect = match self.planned_wipe(name) {
            Some(operation) => format!(", and let operation {operation} wipe the machine"),
            None => String::new(),
        };
        Step::say(format!(
            "To continue{effect}, remove spec.paused from the {MACHINE}{}",
            in_git(machine.tool)
        ))
    }
}

fn hanging_boot_step() -> Step {
    Step::say(format!(
        "It has been unreachable since it installed another Talos. {ADVICE_IF_MACHINE_STAYS_DOWN}. {ADVICE_IF_TALOS_HANGS}"
    ))
}
