//! The table of remedies, which gives each state its next steps, the safest first
//! [remedies-are-values].
//!
//! `ichor status`, `show` and the web UI print these steps. Each `*_row` function returns the steps
//! for some states. A state without a row has its remedy in its message, or needs none.

use super::cluster::{
    CA_EXPIRES, ETCD_FULL, ETCD_NEARLY_FULL, IMAGES_DIFFER, MACHINES_PAUSED, NO_BACKUP,
    NO_CONTROL_PLANE, NO_MACHINES, ORPHANS, PARTLY_POWERED_OFF, QUORUM_LOST, ROTATION_UNFINISHED,
};
use super::inventory::{CLUSTER, CONTROL_PLANE_OFF, MACHINE, OPERATION, PATCH, RECLAIM};
use super::machine::{AWAITS_APPROVAL, Awaits, UNREACHABLE, UNREPORTED};
use super::operation::{self, State};
use super::warnings::Warning;
use super::{
    Assessment, ClusterDigest, Dialog, Inventory, Item, Level, MachineDigest, SpecMatch, Step,
    is_plain, sentences,
};
use crate::common::applied::is_applied;
use crate::common::version::{Minor, is_older};
use crate::git::tools::Tool;
use crate::operations::preflight::{unaccepted, unconfirmed_claims};
use crate::operations::queue::waiting_reason;
use crate::operations::steps::{ADVICE_IF_MACHINE_STAYS_DOWN, ADVICE_IF_TALOS_HANGS};
use crate::operations::{Class, Request, wipe};
use ichor_crds::conditions::operation::{
    CLUSTER_PAUSED, MACHINE_PAUSED, MEMBER_UNHEALTHY, NO_WINDOW, STEP_FAILED, TWO_CONTROL_PLANES,
};
use ichor_crds::conditions::reclaim::{AWAITING_CONFIRMATION, KUBERNETES_UNAVAILABLE};
use ichor_crds::conditions::{
    CHANGE_FAILED, LOCKED_OUT, POWERED_OFF, PULL_KEEPS_FAILING, READY, cluster as cause,
    machine as reason,
};
use ichor_crds::{
    Acceptance, BUNDLE_KEY, COPIED, OperationKind, RETRY, TalosConfigPatch, TalosOperation, YES,
};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;

const GOES_ON: &str = "Ichor keeps trying";
const COMPARE_AND_APPROVE: &str =
    "Open the console of the machine to compare its fingerprint, and approve the machine";
const REPAIR_FIREWALL: &str = "If there is no other machine, repair the firewall with talosctl (docs/guides/own-cluster-down.md)";

impl Inventory {
    /// Returns the steps for an item. If the item has several machines, the steps are for the first
    /// of them.
    pub fn steps(&self, item: &Item, now: Timestamp) -> Vec<Step> {
        let Some(name) = item.names.first() else {
            return Vec::new();
        };
        let state = &item.assessment;
        match (item.kind, state.reason.as_str()) {
            (CLUSTER, _) => self.cluster_row(name, state),
            (MACHINE, _) => self.machine_item_row(name, state, now),
            (OPERATION, KUBERNETES_UNAVAILABLE)
                if let Some(cluster) = self.clusters.get(&item.cluster)
                    && let Some(record) = &cluster.endpoint_name =>
            {
                vec![Step::say(format!(
                    "Check the API servers, and that the DNS record {record} points to a running control plane. {GOES_ON}"
                ))]
            }
            (OPERATION, _) => self.own_steps(OPERATION, name),
            (PATCH, CHANGE_FAILED) => self.own_steps(PATCH, name),
            (RECLAIM, _) => {
                let purpose =
                    if state.level == Level::Waiting && state.reason == AWAITING_CONFIRMATION {
                        "To review and confirm it"
                    } else {
                        "To follow it"
                    };
                vec![Step::ichor(
                    purpose,
                    format!("machine reclaim --request {name}"),
                )]
            }
            ("TalosAccessRequest", "Pending") => {
                vec![Step::ichor(
                    "To approve it",
                    format!("access approve {name}"),
                )]
            }
            (_, _) => Vec::new(),
        }
    }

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

    /// Returns the steps for a cluster. A pending wipe of a machine that is down comes first, then
    /// a failed change, then the cluster's own state. Without any of these, the result has the
    /// steps for the cluster's advice, and for the most urgent of its other objects.
    pub fn cluster_steps(&self, name: &str, now: Timestamp) -> Vec<Step> {
        let mut members = self.members(name);
        if let Some(step) = members.find_map(|(machine, _)| self.cancel_wipe_step(machine, now)) {
            return vec![step];
        }
        let own = self.cluster_row(name, &self.cluster(name, now));
        let mut items = self.items(now);
        items.retain(|item| item.cluster == name && item.assessment.level <= Level::Waiting);
        if let Some(change) = self.failed_changes(&items, now).pop() {
            return [change.steps, own].concat();
        }
        if !own.is_empty() {
            return own;
        }
        let first_other = items.iter().position(|item| item.kind != CLUSTER);
        let mut steps = Vec::new();
        for (index, item) in items.iter().enumerate() {
            let item_steps = self.steps(item, now);
            if Some(index) == first_other && item_steps.is_empty() {
                steps.push(Step::ichor("To see what needs you, and why", "status"));
            } else if Some(index) == first_other || item.kind == CLUSTER {
                steps.extend(item_steps);
            }
        }
        steps
    }

    /// Returns the steps for a machine in a list. A list has fewer details than `machine show`, so
    /// that command comes first, unless the cause is already known.
    fn machine_item_row(&self, name: &str, state: &Assessment, now: Timestamp) -> Vec<Step> {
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
                return warnings
                    .iter()
                    .filter_map(Warning::step)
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
            reason::PAUSED => self.unpause_step(name, machine),
            CONTROL_PLANE_OFF => {
                Step::say("Power on that control plane, or remove it if it is gone for good")
            }
            _ if needs_person
                && (machine.has_failed_change || machine.awaits == Awaits::FailedChange) =>
            {
                return self.failed_change_row(machine);
            }
            _ if needs_person && machine.awaits == Awaits::Acceptance => {
                return self.acceptance_row(cluster);
            }
            // A separate cause is set only if a plain reboot is the remedy. Otherwise a reboot may
            // be wrong, and the message explains why.
            reason::REBOOT_REQUIRED if state.cause.is_some() => {
                let reboot =
                    Step::ichor("To reboot", format!("cluster reboot {cluster} --required"));
                self.unless_blocked(cluster, Class::Rollout, reboot.opens(Dialog::Reboot))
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
            UNREACHABLE => return self.unreachable_row(name, machine, now),
            _ => return Vec::new(),
        };
        vec![step]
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

    /// Returns the steps for a machine on which a change has failed, or which waits because of such
    /// a change. `tryAgain` may repeat the harm, so it comes last.
    pub(super) fn failed_change_row(&self, machine: &MachineDigest) -> Vec<Step> {
        let members = || self.members(&machine.cluster).map(|(_, member)| member);
        let mut patches = machine.failed_patches.clone();
        if !machine.has_failed_change {
            patches.extend(members().flat_map(|member| member.failed_patches.clone()));
            patches.sort_unstable();
            patches.dedup();
        }
        let mut steps = Vec::new();
        for patch in &patches {
            steps.extend(self.own_steps(PATCH, patch));
            if self.forbidden.contains(PATCH) {
                steps.push(Step::say(format!(
                    "Revert or correct patch {patch}, in Git if it comes from there"
                )));
            }
        }
        if patches.is_empty() {
            steps.push(Step::say("Revert or correct the change that has failed. If you have just done so, wait until Ichor applies that"));
        } else if steps.is_empty() {
            return vec![Step::say(
                "The patch is deleted. Wait until Ichor has noticed that",
            )];
        }
        if machine.has_failed_change && machine.is_silent() {
            steps.push(Step::say(
                "If the machine stays unreachable, look at its console",
            ));
        }
        if machine.awaits == Awaits::Acceptance {
            steps.extend(self.acceptance_row(&machine.cluster));
        } else if members().any(|member| member.offers_try_again) {
            let again = format!(
                "cluster accept {} --only {}",
                machine.cluster,
                Acceptance::TRY_AGAIN
            );
            steps.push(
                Step::ichor("Only if the change is not the cause, send it again", again)
                    .opens(Dialog::TryAgain),
            );
        }
        steps
    }

    /// Returns the steps for a change that needs an acceptance in cluster `name`. If all patches
    /// and storages were deleted, accepting removes their settings from the machines, so that step
    /// comes last.
    fn acceptance_row(&self, name: &str) -> Vec<Step> {
        let Some(cluster) = self.clusters.get(name).filter(|cluster| cluster.is_pruned) else {
            return vec![accept_step(name)];
        };
        let restore = match cluster.tool {
            Some(_) => Step::say("To keep the settings, restore the deleted objects in Git"),
            None => Step::say("To keep the settings, apply the deleted objects again"),
        };
        let diff = Step::ichor(
            "To see what the machines would lose",
            format!("config diff --cluster {name}"),
        );
        vec![restore, diff, accept_step(name)]
    }

    fn unreachable_row(&self, name: &str, machine: &MachineDigest, now: Timestamp) -> Vec<Step> {
        let mut steps = vec![Step::say(
            "If the machine is off, for example after a shutdown, power it on",
        )];
        let levels = self.machine_levels(&machine.cluster, now);
        // A removal needs a working control plane. It is also not offered if the user cannot read
        // operations, because an operation may be rebooting the machine.
        let can_remove = levels
            .iter()
            .any(|other| other.digest.is_control_plane && other.level != Level::Broken)
            && !self.forbidden.contains(OPERATION);
        if can_remove {
            let remove = Step::ichor(
                "Only if it is gone for good",
                format!(
                    "machine remove {} --unreachable",
                    self.machine_arguments(name)
                ),
            );
            steps.push(self.unless_blocked(&machine.cluster, Class::Direct, remove));
        }
        steps
    }

    /// Returns the step that cancels a pending wipe of a machine that is down. The wipe would start
    /// when the machine is powered on, so the user must learn of it first.
    fn cancel_wipe_step(&self, name: &str, now: Timestamp) -> Option<Step> {
        let operation = self.waiting_wipe(name, now)?;
        let text = format!(
            "An operation waits to wipe {}. To keep the machine, cancel that before you power it on",
            self.label(name)
        );
        Some(Step::ichor(text, format!("operation cancel {operation}")))
    }

    /// Returns the step that approves a machine. If the machine has no role yet, the command
    /// suggests one: control plane if the cluster has none, and otherwise worker.
    fn approve_step(&self, name: &str, text: &str) -> Step {
        let role = match self.machines.get(name) {
            Some(machine) if !machine.has_role => {
                let mut members = self.members(&machine.cluster);
                if members.any(|(_, member)| member.is_control_plane) {
                    " --role worker"
                } else {
                    " --role controlplane"
                }
            }
            Some(_) | None => "",
        };
        Step::ichor(text, format!("machine approve {name}{role}")).opens(Dialog::AddMachine)
    }

    fn unpause_step(&self, name: &str, machine: &MachineDigest) -> Step {
        let cluster = self.clusters.get(&machine.cluster);
        let (kind, tool) = if machine.is_paused {
            (MACHINE, machine.tool)
        } else {
            (CLUSTER, cluster.and_then(|cluster| cluster.tool))
        };
        let effect = match self.planned_wipe(name) {
            Some(operation) => format!(", and let operation {operation} wipe the machine"),
            None => String::new(),
        };
        Step::say(format!(
            "To continue{effect}, remove spec.paused from the {kind}{}",
            in_git(tool)
        ))
    }

    /// Returns `step`, which requests an operation of this class. If an unfinished operation would
    /// make Ichor refuse the request, returns a step that shows that operation instead.
    fn unless_blocked(&self, cluster: &str, class: Class, step: Step) -> Step {
        self.blocking_operation(cluster, class)
            .map_or(step, |other| {
                Step::ichor(
                    "Another operation must end first. To see it",
                    format!("operation show {other}"),
                )
            })
    }

    fn cluster_row(&self, name: &str, state: &Assessment) -> Vec<Step> {
        let Some(cluster) = self.clusters.get(name) else {
            return Vec::new();
        };
        let step = match state.reason.as_str() {
            _ if state.level == Level::NotKnown => not_known_step(),
            UNREPORTED => unreported(),
            cause::SECRETS_BUNDLE_UNAVAILABLE | cause::BUNDLE_DIFFERS => {
                return bundle_row(cluster);
            }
            cause::CONFLICT if cluster.tool.is_some() => Step::say(format!(
                "If the other TalosCluster is right, delete this one{}",
                in_git(cluster.tool)
            )),
            cause::CONFLICT => Step::kubectl(
                "If the other TalosCluster is right, delete this one",
                format!("delete taloscluster {name}"),
            ),
            cause::RESTORE_DELETED => {
                Step::ichor("Restore etcd again. To see the backups", "backup list")
            }
            cause::BOOTSTRAP_LOST => Step::kubectl(
                "Start all approved control planes, then request another bootstrap",
                format!("annotate taloscluster {name} {RETRY}={YES}"),
            ),
            QUORUM_LOST => {
                return vec![
                    Step::ichor(
                        "Start the control planes that are down. To see the members",
                        format!("etcd status {name}"),
                    ),
                    Step::ichor(
                        "Only if they are gone for good, restore etcd from a snapshot",
                        "backup restore --help",
                    ),
                ];
            }
            ETCD_FULL | ETCD_NEARLY_FULL => {
                let defragment = Step::ichor(
                    "To release unused space, and end the alarm if there is one",
                    format!("etcd defragment --cluster {name}"),
                );
                self.unless_blocked(name, Class::Direct, defragment.opens(Dialog::Defragment))
            }
            POWERED_OFF | PARTLY_POWERED_OFF => {
                Step::say("To use the machines that are off, power them on")
            }
            NO_MACHINES | NO_CONTROL_PLANE => self.first_machines_step(name, cluster),
            NO_BACKUP => {
                Step::ichor("To create a backup", "backup create --help").opens(Dialog::Backup)
            }
            ORPHANS => return self.orphans_row(name, cluster),
            CA_EXPIRES => Step::ichor(
                "A rotation renews the CAs talos and kubernetes, but no other",
                "cluster rotate-ca --help",
            ),
            ROTATION_UNFINISHED => {
                let flags = cluster.rotating.join(" ");
                Step::ichor(
                    "To continue the rotation",
                    format!("cluster rotate-ca {name} {flags}"),
                )
            }
            MACHINES_PAUSED => {
                let paused = self.members(name).find(|(_, member)| member.is_paused);
                let Some((machine, member)) = paused else {
                    return Vec::new();
                };
                self.unpause_step(machine, member)
            }
            cause::VERSIONS_DIFFER | IMAGES_DIFFER => return self.versions_row(name, cluster),
            cause::MANIFESTS_DIFFER => upgrade_step(
                "To update the manifests",
                OperationKind::ApplyManifests,
                "manifests",
                "",
                name,
            ),
            cause::CILIUM_DIFFERS => return cilium_row(name, cluster),
            kind => return self.warning_row(name, kind),
        };
        vec![step]
    }

    /// Returns the steps for the warnings of this kind about the machines of a cluster.
    fn warning_row(&self, cluster: &str, kind: &str) -> Vec<Step> {
        let mut warnings = self.warnings_in(cluster);
        warnings.retain(|(_, warning)| warning.kind == kind);
        let mut steps: Vec<Step> = warnings
            .iter()
            .filter_map(|(_, warning)| warning.step())
            .collect();
        steps.sort_by(|left, right| left.text.cmp(&right.text));
        steps.dedup();
        steps
    }

    /// Returns the step for a cluster that has no approved machine or control plane yet.
    fn first_machines_step(&self, name: &str, cluster: &ClusterDigest) -> Step {
        const BOOT: &str = "The cluster needs a control plane. Boot a machine with Talos, and";
        let has_pending = self
            .machines
            .values()
            .any(|machine| machine.cluster == name && machine.is_pending());
        let (text, arguments) = if has_pending {
            (
                "Approve or reject the machines that wait. To list them".to_owned(),
                "machine list",
            )
        } else if !cluster.is_managed {
            let text = "A machine without an approved TalosMachine counts as an orphan, which operators can wipe. To adopt the machines";
            (text.to_owned(), "adopt")
        } else if cluster.has_discovery {
            (format!("{BOOT} look for it"), "machine discover")
        } else {
            (format!("{BOOT} add its address"), "machine add ADDRESS")
        };
        Step::ichor(text, format!("{arguments} --cluster {name}")).opens(Dialog::AddMachine)
    }

    fn orphans_row(&self, name: &str, cluster: &ClusterDigest) -> Vec<Step> {
        let Some(address) = self.orphans(name).into_iter().next() else {
            return Vec::new();
        };
        let adopt = if cluster.is_managed {
            Step::ichor(
                "To keep one",
                format!("adopt --cluster {name} --add-machine {address}"),
            )
        } else {
            Step::ichor("To adopt them", format!("adopt --cluster {name}"))
        };
        let wipe = Step::ichor(
            "To wipe one",
            format!("machine reclaim {address} --cluster {name}"),
        );
        vec![adopt, wipe.opens(Dialog::AddMachine)]
    }

    /// Returns the step for versions or images that differ from the spec.
    ///
    /// Usually that is the upgrade to the version in the spec. If a machine already runs a newer
    /// version, the step is to edit the spec instead. Talos is checked before Kubernetes, and a
    /// Talos upgrade also installs a changed image.
    fn versions_row(&self, name: &str, cluster: &ClusterDigest) -> Vec<Step> {
        if cluster.has_upcoming_upgrade {
            return Vec::new();
        }
        let Some(wanted) = &cluster.wanted_versions else {
            return Vec::new();
        };
        let members: Vec<_> = self
            .members(name)
            .map(|(_, member)| member)
            .filter(|member| member.is_member && !member.has_upgrade_hold)
            .collect();
        let products = [
            ("talos", OperationKind::TalosUpgrade),
            ("kubernetes", OperationKind::KubernetesUpgrade),
        ];
        for (index, (product, kind)) in products.into_iter().enumerate() {
            let mut running = members
                .iter()
                .filter_map(|member| member.versions[index].as_deref())
                .filter(|version| is_plain(version));
            let newest = running
                .clone()
                .fold(wanted[index].as_str(), |newest, version| {
                    if is_older(newest, version) {
                        version
                    } else {
                        newest
                    }
                });
            if newest != wanted[index] {
                let text = format!(
                    "Set spec.{product}Version of the TalosCluster to {newest}{}",
                    in_git(cluster.tool)
                );
                return vec![Step::say(text).opens(Dialog::SaveVersions)];
            }
            let skips_minor = |version: &str| {
                let both = Minor::of(version).zip(Minor::of(newest));
                both.is_some_and(|(from, to)| from.skips_minor(to))
            };
            if running.clone().any(skips_minor) {
                let text = "An upgrade cannot skip a minor release. To list the versions that fit";
                return vec![upgrade_step(text, kind, product, "", name)];
            }
            if running.any(|version| version != newest) {
                return vec![upgrade_step("To upgrade", kind, product, newest, name)];
            }
        }
        if members.iter().any(|member| member.has_other_image) {
            return vec![upgrade_step(
                "To review and install the image",
                OperationKind::TalosUpgrade,
                "talos",
                &wanted[0],
                name,
            )];
        }
        Vec::new()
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
}

/// Returns the step that reverts the last change of a patch.
pub fn revert(patch: &TalosConfigPatch) -> Step {
    let name = patch.name_any();
    let tool = Tool::of(&patch.metadata);
    let text = format!("Revert or correct patch {name}");
    match &patch.spec.secret_ref {
        Some(secret) => Step::say(format!("{text} in Secret {}{}", secret.name, in_git(tool))),
        None if tool.is_some() => Step::say(format!("{text}{}", in_git(tool))),
        None if has_never_worked(patch) => Step::kubectl(
            if is_applied(patch) {
                format!("Revert patch {name}, and correct its file before the next apply")
            } else {
                format!("Revert patch {name}")
            },
            format!("delete talosconfigpatch {name}"),
        )
        .opens(Dialog::DeletePatch(name)),
        // After `kubectl edit`, the next server-side apply of the field would fail with a conflict.
        None if is_applied(patch) => Step::say(format!("{text} in its file, and apply that again")),
        None => {
            Step::kubectl(text, format!("edit talosconfigpatch {name}")).opens(Dialog::Patch(name))
        }
    }
}

/// Whether no machine has ever worked with this patch. Only such a patch is reverted by deleting
/// it. Deleting an older patch would also remove the settings that work.
fn has_never_worked(patch: &TalosConfigPatch) -> bool {
    /// Time within which a patch gets its first status. No machine proves a change that fast, so a
    /// patch that became unready within this time was never ready.
    const FIRST_REPORT: SignedDuration = SignedDuration::from_secs(30);
    let created = patch.metadata.creation_timestamp.as_ref();
    patch.metadata.generation == Some(1)
        && patch.status.iter().all(|status| {
            let was_never_ready = status.conditions.iter().any(|ready| {
                ready.type_ == READY
                    && ready.status != "True"
                    && created.is_some_and(|created| {
                        ready.last_transition_time.0.duration_since(created.0) <= FIRST_REPORT
                    })
            });
            // One machine may still run the patch: the machine on which it has failed.
            let running = status.configured_machines.unwrap_or_default();
            status.applied_machines.unwrap_or_default() == 0
                && (running == 0 || (running == 1 && was_never_ready))
        })
}

impl State<'_> {
    /// Returns what a person can do next with the operation.
    pub fn next(self, operation: &TalosOperation) -> String {
        sentences(
            &operation_steps(self, operation),
            &operation.namespace().unwrap_or_default(),
        )
    }
}

/// Returns the steps for an operation in this state.
pub fn operation_steps(state: State<'_>, object: &TalosOperation) -> Vec<Step> {
    let name = object.name_any();
    let step = |text: &str, verb: &str| Step::ichor(text, format!("operation {verb} {name}"));
    let destroys = wipe::effect_of_resume(object);
    let resume = match &destroys {
        Some(effect) => step(
            &format!("To {effect}, fix the cause and resume it"),
            "resume",
        ),
        None => step("After fixing the cause", "resume"),
    };
    let after_failure = if wipe::is_yet_to_begin(object) {
        vec![cancel_step(object), resume]
    } else {
        vec![resume]
    };
    vec![match state {
        State::Working if let Some(impasse) = operation::impasse(object) => {
            return impasse_row(impasse.reason, object);
        }
        State::Working => match waiting_reason(object) {
            Some(UNREACHABLE) => step(
                "The machine is unreachable, so check its power and its console. To cancel",
                "cancel",
            ),
            Some(reason::OUTSIDE_WINDOW) => step("To start it now", "resume --now"),
            Some(_) | None => step("To follow it", "follow"),
        },
        State::ShutDown => {
            return vec![
                Step::say(
                    "Power on all machines that are off. The operation then completes by itself",
                ),
                step("If a machine never stops or never returns", "cancel"),
            ];
        }
        State::Paused if operation::failure(object).is_some() => return after_failure,
        State::Paused => match &destroys {
            Some(effect) => step(&format!("To continue, and {effect}"), "resume"),
            None => step("To continue", "resume"),
        },
        State::Unconfirmed if let Some(pause) = operation::outside_pause(object) => {
            return impasse_row(pause.reason, object);
        }
        State::Unconfirmed if !unconfirmed_claims(object).is_empty() => {
            return vec![
                Step::say("Save the data, or cancel the operation"),
                step("To destroy the data", "confirm"),
            ];
        }
        State::Unconfirmed => {
            let may_not_boot = unaccepted(object)
                .iter()
                .any(|finding| finding.setting == Acceptance::FAILING_CONTROLLER);
            let mut steps = if operation::failure(object).is_some() {
                after_failure
            } else if may_not_boot {
                vec![Step::say(
                    "Correct the setting that Talos cannot use. The operation then goes on",
                )]
            } else {
                vec![Step::say("It goes on when the cause is gone")]
            };
            steps.push(step("To go on anyway", "confirm"));
            return steps;
        }
        State::Failed(_) => return after_failure,
        State::Copied => Step::kubectl(
            if Tool::of(&object.metadata).is_some() {
                "It repeats an earlier request, so Ichor does not carry it out. Remove its file from Git. To carry it out instead"
            } else {
                "It comes from a backup or an export, so Ichor does not carry it out. To carry it out after all"
            },
            format!("annotate talosoperation {name} {COPIED}-"),
        ),
        State::Completed if operation::has_remarks(object) => {
            Step::say("Check what its result names")
        }
        State::Completed => Step::say("Nothing to do"),
    }]
}

/// Returns the steps for an operation whose wait only a person can end.
fn impasse_row(cause: &str, object: &TalosOperation) -> Vec<Step> {
    let cluster = &object.spec.cluster_ref.name;
    let repair = |text: &str| Step::say(format!("{text}. {GOES_ON}"));
    vec![match cause {
        TWO_CONTROL_PLANES => return by_hand_row(object),
        CLUSTER_PAUSED => return paused_row(CLUSTER, object),
        MACHINE_PAUSED => return paused_row(MACHINE, object),
        PULL_KEEPS_FAILING => {
            repair("Check the registry, the image and the free disk space of the machine")
        }
        KUBERNETES_UNAVAILABLE => repair(
            "Check the API servers, and that spec.endpoint of the TalosCluster, or its DNS record, points to a running control plane",
        ),
        MEMBER_UNHEALTHY => Step::ichor(
            "Power on, repair or remove the control plane of that member. To see the members",
            format!("etcd status {cluster}"),
        ),
        NO_WINDOW => Step::ichor(
            "Correct the windows. To start it without one",
            format!("operation resume --now {}", object.name_any()),
        ),
        reason::DRAIN_BLOCKED => {
            repair("Unblock the drain (docs/guides/troubleshooting.md#a-drain-is-blocked)")
        }
        reason::HEALTH_CHECK_FAILED => repair(
            "Unless it is still recovering, repair what the message names, or correct the check",
        ),
        UNREACHABLE => repair("The machine is unreachable, so check its power and its console"),
        _ => repair("Fix the cause in the message"),
    }]
}

/// Returns the steps for an automatic operation in a cluster with two control planes. Rebooting
/// either of them interrupts etcd. A policy never does that, but a person may.
fn by_hand_row(object: &TalosOperation) -> Vec<Step> {
    let cluster = &object.spec.cluster_ref.name;
    let cancel = Step::ichor(
        "Ichor does not reboot one of two control planes by itself. Add a third one, or cancel the operation",
        format!("operation cancel {}", object.name_any()),
    );
    let by_hand = if let Request::TalosUpgrade(block) = Request::of(&object.spec) {
        upgrade_step(
            "After the cancellation, upgrade by hand. Kubernetes is down while a control plane reboots",
            OperationKind::TalosUpgrade,
            "talos",
            &block.version,
            cluster,
        )
    } else {
        Step::ichor(
            "After the cancellation, reboot by hand. Kubernetes is down while a control plane reboots",
            format!("cluster reboot {cluster} --required"),
        )
    };
    vec![cancel, by_hand]
}

/// Returns the steps for an operation that `spec.paused` of this kind of object stops. Ending the
/// pause may start a wipe, so the step that cancels the wipe comes first.
fn paused_row(kind: &str, object: &TalosOperation) -> Vec<Step> {
    let unpause = format!("remove spec.paused from the {kind}");
    match wipe::effect_of_resume(object) {
        Some(effect) if wipe::is_yet_to_begin(object) => vec![
            cancel_step(object),
            Step::say(format!("To continue, and {effect}, {unpause}")),
        ],
        Some(_) | None => vec![Step::say(format!("To continue, {unpause}"))],
    }
}

/// Returns the step that cancels an operation. An operation from Git must be deleted there, because
/// Flux or Argo CD would create it again.
fn cancel_step(operation: &TalosOperation) -> Step {
    const TEXT: &str = "It has destroyed nothing so far. To cancel it";
    match Tool::of(&operation.metadata) {
        Some(tool) => Step::say(format!("{TEXT}, delete it{}", in_git(Some(tool)))),
        None => Step::ichor(TEXT, format!("operation cancel {}", operation.name_any())),
    }
}

/// Returns the step for an object about which Ichor has not reported anything.
pub fn unreported() -> Step {
    Step::kubectl(
        "Ichor checks a new object within seconds. If nothing changes, see whether the controller runs",
        "get pods",
    )
}

/// Returns the steps that store the secrets bundle of a cluster again.
///
/// The file `secrets.yaml` that `ichor adopt` writes is named like a bundle, but contains whole
/// Secrets, so it is applied directly. `--force-conflicts` is needed because an earlier attempt may
/// own their fields.
fn bundle_row(cluster: &ClusterDigest) -> Vec<Step> {
    let store = format!(
        "create secret generic {} --from-file={BUNDLE_KEY}=FILE --dry-run=client -o yaml | kubectl apply -f -",
        cluster.bundle
    );
    if !cluster.is_adopted {
        let text = "Store the secrets of the cluster again, from a copy. Ichor then uses them within a minute";
        return vec![Step::kubectl(text, store)];
    }
    vec![
        Step::kubectl(
            "Apply the Secrets that ichor adopt wrote. Ichor then uses them within a minute",
            "apply --server-side --force-conflicts -f FOLDER/secrets/secrets.yaml",
        ),
        Step::kubectl(
            "Without that file, store the output of ichor config bundle",
            store,
        ),
    ]
}

fn accept_step(cluster: &str) -> Step {
    Step::ichor(
        "To review the change that waits, and accept it",
        format!("cluster accept {cluster}"),
    )
    .opens(Dialog::Accept)
}

fn hanging_boot_step() -> Step {
    Step::say(format!(
        "It has been unreachable since it installed another Talos. {ADVICE_IF_MACHINE_STAYS_DOWN}. {ADVICE_IF_TALOS_HANGS}"
    ))
}

fn not_known_step() -> Step {
    Step::ichor("To see why its state is not known", "status")
}

/// Returns the steps for a Cilium that differs from the spec.
///
/// `ichor upgrade cilium` does not edit the spec. If a newer version runs, applying the spec would
/// undo that upgrade, so the first step is to update the spec.
fn cilium_row(name: &str, cluster: &ClusterDigest) -> Vec<Step> {
    let wanted = &cluster.cilium_version;
    let apply = |text| upgrade_step(text, OperationKind::CiliumUpgrade, "cilium", wanted, name);
    match cluster.running_cilium.as_deref() {
        Some(running) if is_plain(running) && is_older(wanted, running) => {
            let mut steps = vec![Step::say(format!(
                "Set spec.cni.cilium.version of the TalosCluster to {running}{}",
                in_git(cluster.tool)
            ))];
            if crate::cilium::skipped_minor_error(running, wanted).is_none() {
                steps.push(apply("To go back to the older version instead"));
            }
            steps
        }
        Some(_) | None => vec![apply("When the spec is right, apply it")],
    }
}

fn upgrade_step(
    text: &str,
    kind: OperationKind,
    product: &str,
    version: &str,
    cluster: &str,
) -> Step {
    let subject = format!("{product} {version}");
    Step::ichor(
        text,
        format!("upgrade {} --cluster {cluster}", subject.trim_end()),
    )
    .opens(Dialog::Upgrade(kind, version.to_owned()))
}

/// Returns the words that send the user to Git, or an empty string if no tool applies the object.
/// The tool would revert an edit that is made in the cluster [git-wins].
fn in_git(tool: Option<&Tool>) -> String {
    tool.map(|tool| format!(" in Git, from which {} applies it", tool.name))
        .unwrap_or_default()
}
