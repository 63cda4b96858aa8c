//! Assesses a machine by its conditions `Healthy` and `Ready`, and by what operations do to it.

use super::activities::{Activities, Activity, LostHealth, RESTART_PERIOD};
use super::warnings::Warning;
use super::{Assessment, Level, SCHEDULED, minute};
use crate::cluster::access::is_approved_control_plane;
use crate::cluster::roles::may_be_lost;
use crate::cluster::skew::Running;
use crate::common::text::listed;
use crate::earlier::change::has_only_failed_try;
use crate::git::tools::Tool;
use crate::last_change::{
    ChangeState, Failure, failed_patches, has_failed_check, reboot_record, staged_record,
    unproven_content, unsafe_to_reboot,
};
use crate::machines::{
    LONG_WAITS, LOST_CAUSE, changes_kubelet, has_lost_configuration, is_left_off, staged_warning,
};
use crate::operations::preflight::is_about_to_need_reboot;
use crate::talos::calls::installation_on;
use crate::talos::membership::{
    has_joined, health, is_in_maintenance, is_ready, is_running, ready,
};
use crate::{HasConditions as _, MachineExt as _, history};
use ichor_crds::conditions::operation::{FINDING_UNCONFIRMED, STEP_FAILED};
use ichor_crds::conditions::{
    AWAITING_POD_NETWORK, CHANGE_FAILED, ETCD_HAS_LEADER, HEALTHY, LOCKED_OUT, NEEDS_REBOOT,
    POWERED_OFF, READY, STALLED, VERSIONS_DIFFER, WAITING, health::UNHEALTHY, machine as reason,
};
use ichor_crds::{
    Acceptance, Approval, EditAction, MachineHealth, SourceKind, StagePurpose, TalosMachine,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use std::net::IpAddr;

/// The reason of a machine that waits for an approval.
pub(super) const AWAITS_APPROVAL: &str = "AwaitsApproval";
/// The reason of a control plane whose change waits because another control plane is powered off.
pub(super) const CONTROL_PLANE_OFF: &str = "ControlPlaneOff";
/// The reason of a machine that does not respond.
pub(super) const UNREACHABLE: &str = "Unreachable";
/// The reason of an object that has no condition `Ready` yet.
pub(super) const UNREPORTED: &str = "Unknown";

/// The reasons of `Ready` that mean that Ichor is changing the machine, or that the machine waits
/// for its turn.
const IN_PROGRESS_REASONS: [&str; 12] = [
    reason::AWAITING_CONTROL_PLANE,
    reason::CHANGE_PENDING,
    reason::CLUSTER_LOCK_HELD,
    reason::CLUSTER_SHUTTING_DOWN,
    reason::CLUSTER_TRANSITIONING,
    reason::DRAINING,
    reason::OPERATION_IN_PROGRESS,
    reason::OUTSIDE_WINDOW,
    reason::REBOOTING,
    reason::TRYING_API_SERVER,
    reason::TRYING_KUBELET,
    reason::TRYING_NETWORK,
];
/// The reasons of `Ready` that need a decision by a person. Any other reason for which a machine is
/// stalled is a fault.
const DECISION_REASONS: [&str; 12] = [
    FINDING_UNCONFIRMED,
    reason::AWAITING_ACCEPTANCE,
    reason::CHANGE_UNDONE,
    reason::DRAIN_BLOCKED,
    reason::EXISTING_CLUSTER,
    reason::HEALTH_CHECK_FAILED,
    reason::INSTALL_TIME_ONLY_CHANGE,
    reason::MAINTENANCE_CERTIFICATE_CHANGED,
    reason::NODE_DRIFTED,
    reason::PAUSED,
    reason::REBOOT_REQUIRED,
    reason::UNSUPPORTED_TALOS_VERSION,
];
/// The reasons of `Ready` that are normal for a while after a change or a boot.
const STARTING_REASONS: [&str; 3] = [
    reason::CONFIG_DIFF_FAILED,
    reason::NOT_RUNNING,
    reason::UNHEALTHY,
];
/// The reasons of `Ready` that are reported as progress until `SLOW_STATE_LIMIT` has passed.
/// Nothing else ends these states if the machine is stuck.
const SLOW_REASONS: [&str; 5] = [
    reason::AWAITING_BOOTSTRAP,
    reason::BOOTSTRAPPING,
    reason::HEALTH_CHECK_FAILED,
    reason::INSTALLING,
    reason::JOINING,
];
/// Time that a machine gets to leave a `SLOW_REASONS` state, or to boot on slow hardware.
const SLOW_STATE_LIMIT: SignedDuration = SignedDuration::from_mins(30);

/// The facts about a TalosMachine that determine its state, and the state of its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct MachineDigest {
    pub(super) cluster: String,
    /// The host name, or else the address or the name of the object.
    pub(super) label: String,
    pub(super) address: Option<IpAddr>,
    pub(super) node: Option<String>,
    pub(super) is_approved: bool,
    /// Whether the specs name another image than the machine runs.
    pub(super) has_other_image: bool,
    /// Whether Ichor has yet to confirm, after an adoption or a change, that the machine runs its
    /// rendered configuration.
    pub(super) is_unchecked: bool,
    /// Whether the machine has got a change, and must stay ready before others follow.
    pub(super) is_on_trial: bool,
    pub(super) is_control_plane: bool,
    /// Whether the machine is healthy. `None` if its health was not read.
    pub(super) is_healthy: Option<bool>,
    pub(super) is_paused: bool,
    pub(super) lacks_pod_network: bool,
    /// The versions of Talos and Kubernetes that the machine runs, in this order.
    pub(super) versions: [Option<String>; 2],
    /// Whether the machine has joined its cluster. Until then, `versions` describes its
    /// installation medium, and says nothing about the cluster.
    pub(super) is_member: bool,
    pub(super) etcd: Etcd,
    /// Whether the machine is a worker that is off on purpose.
    pub(super) is_left_off: bool,
    /// Whether the machine is a worker that is unreachable for an unknown reason, so that an
    /// upgrade would stop at it.
    pub(super) stops_upgrades: bool,
    /// The warnings in the machine's own conditions.
    pub(super) warnings: Vec<Warning>,
    /// A warning that the machine will boot its staged configuration when it is powered on. `None`
    /// if nothing is staged.
    pub(super) staged: Option<&'static str>,
    /// The state according to the machine's status alone. It applies if no operation explains it,
    /// and `deadline` has passed.
    own: Assessment,
    /// Until this time, a machine that is starting is reported as in progress instead of broken.
    deadline: Option<Timestamp>,
    lost_health: Option<LostHealth>,
    /// Whether the machine's last change has failed. If so, the machine gets no time to start
    /// before it is reported as broken.
    pub(super) has_failed_change: bool,
    /// The names of the patches that still contain parts of the failed change.
    pub(super) failed_patches: Vec<String>,
    /// The names of the patches that were added or edited for the change that the machine has yet
    /// to get, or has got last.
    pub(super) changed_patches: Vec<String>,
    /// The message of the condition `ChangeFailed`.
    pub(super) verdict: Option<String>,
    /// Whether the machine still has a failed change that an earlier release of Ichor has staged.
    pub(super) is_unsafe_to_reboot: bool,
    pub(super) is_about_to_need_reboot: bool,
    /// Whether the machine is a control plane that may have been destroyed.
    pub(super) is_lost_control_plane: bool,
    /// Whether the machine is not healthy, and has a pending or staged change, such as a revert, for
    /// which a person must reboot it.
    pub(super) awaits_repair_by_reboot: bool,
    /// Whether Ichor has staged a change because an earlier one has broken the machine.
    pub(super) has_staged_repair: bool,
    pub(super) awaits: Awaits,
    /// Whether `tryAgain` in `spec.accept` would send a failed change to the machine.
    pub(super) offers_try_again: bool,
    /// Whether the machine offers `stage`, because Ichor may not reboot it into its pending change.
    pub(super) offers_stage: bool,
    pub(super) has_role: bool,
    pub(super) has_upgrade_hold: bool,
    /// Whether an upgrade may have installed another Talos since the machine's last known boot.
    pub(super) boots_new_talos: bool,
    /// The tool that applies the TalosMachine from Git.
    pub(super) tool: Option<&'static Tool>,
    boot_id: Option<String>,
}

/// What holds the next change of a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Awaits {
    Nothing,
    /// A change has failed on this machine or on another machine.
    FailedChange,
    /// The change is risky, and needs an entry in `spec.accept`.
    Acceptance,
}

/// What a machine says about the quorum of etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Etcd {
    Nothing,
    HasLeader,
    HasNoLeader,
}

impl MachineDigest {
    /// Creates the digest of a machine.
    pub fn of(machine: &TalosMachine) -> Self {
        let spec = &machine.spec;
        let status = machine.status.as_ref();
        let label = machine.hostname().or(machine.dial_endpoint());
        let cluster = spec.cluster_ref.as_ref();
        let running = Running::of(machine);
        let own = assess_by_status(machine);
        Self {
            cluster: cluster.map_or_default(|reference| reference.name.clone()),
            label: label.map_or_else(|| machine.name_any(), str::to_owned),
            address: machine.dial_endpoint().and_then(|text| text.parse().ok()),
            node: machine.node_name().map(str::to_owned),
            is_approved: machine.is_approved(),
            has_other_image: is_true(machine, VERSIONS_DIFFER),
            is_unchecked: ready(machine).is_some_and(|ready| ready.reason == reason::APPLIED),
            is_on_trial: status.is_some_and(|status| status.trial.is_some()),
            is_control_plane: is_approved_control_plane(machine),
            is_lost_control_plane: may_be_lost(machine),
            // A status may lack the health. A ready machine is then taken to be healthy.
            is_healthy: health(machine)
                .map(MachineHealth::is_healthy)
                .or_else(|| is_ready(machine).then_some(true)),
            is_paused: spec.paused == Some(true),
            lacks_pod_network: is_true(machine, AWAITING_POD_NETWORK),
            versions: [running.talos, running.kubernetes].map(|version| version.map(str::to_owned)),
            is_member: Running::joined(machine).is_some(),
            etcd: read_etcd(machine),
            deadline: startup_deadline(machine, &own.reason),
            lost_health: LostHealth::of(machine),
            is_left_off: is_left_off(machine),
            stops_upgrades: own.reason == UNREACHABLE
                && !is_left_off(machine)
                && !is_approved_control_plane(machine),
            warnings: Warning::of(machine),
            staged: staged_warning(machine),
            has_failed_change: has_failed_change(machine),
            failed_patches: failed_patches(machine),
            changed_patches: changed_patches(machine),
            verdict: machine
                .condition(CHANGE_FAILED)
                .map(|verdict| verdict.message.clone()),
            is_unsafe_to_reboot: unsafe_to_reboot(machine).is_some(),
            is_about_to_need_reboot: is_about_to_need_reboot(machine),
            awaits_repair_by_reboot: awaits_repair_by_reboot(machine),
            has_staged_repair: has_staged_repair(machine),
            awaits: what_change_awaits(machine),
            offers_try_again: offers(machine, Acceptance::TRY_AGAIN),
            offers_stage: offers(machine, Acceptance::STAGE),
            has_role: spec.role.is_some(),
            has_upgrade_hold: machine.has_upgrade_hold(),
            boots_new_talos: status
                .is_some_and(|status| installation_on(machine, status.boot_id.as_ref()).is_some()),
            tool: Tool::of(&machine.metadata),
            own,
            boot_id: machine.boot_id().map(str::to_owned),
        }
    }

    /// Returns the current step while Ichor reboots, upgrades, wipes or powers off the machine,
    /// whose TalosMachine is called `name`. Its status may still be from before the request.
    pub(super) fn outage_step<'a>(
        &self,
        name: &str,
        operations: impl Iterator<Item = &'a Activities>,
    ) -> Option<&'a str> {
        let mut activities = operations.filter_map(|all| all.get(name, &self.cluster));
        activities.find_map(|activity| {
            let Activity::InProgress {
                outage_step, from, ..
            } = activity
            else {
                return None;
            };
            if self.needs_another_reboot(from.as_ref()) {
                return None;
            }
            outage_step.as_deref()
        })
    }

    /// Whether the machine has left the boot `from`, and will not recover without another reboot.
    fn needs_another_reboot(&self, from: Option<&String>) -> bool {
        self.awaits_repair_by_reboot && from.is_some() && from != self.boot_id.as_ref()
    }

    /// Whether the machine does not respond.
    pub(super) fn is_silent(&self) -> bool {
        self.own.reason == UNREACHABLE || self.own.reason == LOCKED_OUT
    }

    /// Whether the machine waits for its first approval.
    pub(super) fn is_pending(&self) -> bool {
        self.own.reason == AWAITS_APPROVAL && !self.is_approved
    }

    /// Whether a change of the machine waits for a maintenance window.
    pub(super) fn is_scheduled(&self) -> bool {
        self.own.word == SCHEDULED
    }

    /// Assesses the machine, whose TalosMachine is called `name`.
    ///
    /// The result is the state in the machine's status, unless an operation explains that state or
    /// has made it stale, or the machine still has time to start.
    pub(super) fn assess<'a>(
        &self,
        name: &str,
        operations: impl Iterator<Item = &'a Activities>,
        now: Timestamp,
    ) -> Assessment {
        let mut own = self.own.clone();
        let is_silent = self.is_silent();
        let is_down = is_silent || own.reason == reason::TALOS_CONNECT_FAILED;
        let is_slow = SLOW_REASONS.contains(&own.reason.as_str()) && !own.is_blocked_join();
        let needs_reboot = own.reason == reason::REBOOT_REQUIRED;
        let mut explanation = None;
        let mut is_in_outage = false;
        let mut deadline = self.deadline;
        for activity in operations.filter_map(|activities| activities.get(name, &self.cluster)) {
            match activity {
                Activity::PoweredOff {
                    boot_id,
                    reason,
                    message,
                    unnoticed_until,
                } => {
                    // If the boot ID differs, the machine has booted again since the operation
                    // powered it off.
                    if (is_silent || self.is_left_off || now < *unnoticed_until)
                        && self.boot_id.as_ref() == Some(boot_id)
                    {
                        let warning = self.staged.map(|warning| format!(". But {warning}"));
                        return Assessment::new(
                            Level::PoweredOff,
                            reason,
                            format!("{message}{}", warning.unwrap_or_default()),
                        );
                    }
                }
                Activity::InProgress { from, .. } | Activity::Returned { from, .. }
                    if self.needs_another_reboot(from.as_ref()) => {}
                Activity::InProgress {
                    message,
                    outage_step,
                    ..
                } => {
                    explanation = Some(message);
                    is_in_outage |= outage_step.is_some();
                }
                Activity::Cordoned { message } if own.level == Level::Working => {
                    own = Assessment::new(Level::Working, STEP_FAILED, message);
                }
                Activity::WillReboot { message } if needs_reboot => explanation = Some(message),
                Activity::Cordoned { .. } | Activity::WillWipe | Activity::WillReboot { .. } => {}
                Activity::Returned { from, .. } if needs_reboot && *from == self.boot_id => {
                    return Assessment::new(
                        Level::InProgress,
                        reason::REBOOTING,
                        "it has rebooted, and Ichor reads it next",
                    );
                }
                Activity::Returned { until, .. } => {
                    if !self.lost_health.iter().any(|lost| lost.is_after(activity)) {
                        deadline = deadline.max(Some(*until));
                    }
                }
            }
        }
        let is_starting = STARTING_REASONS.contains(&own.reason.as_str());
        // An outage does not hide a problem that will outlast it, such as a failed render. A wiped
        // machine asks for an approval before its operation has ended.
        let is_outdated =
            is_in_outage && (own.level > Level::Waiting || own.reason == AWAITS_APPROVAL);
        if !(is_down || is_slow || needs_reboot || is_starting || is_outdated) {
            return own;
        }
        if let Some(message) = explanation {
            let text = if self.has_failed_change && is_starting {
                format!("{message}. Its change has failed: {}", own.cause())
            } else {
                message.clone()
            };
            return Assessment::new(Level::InProgress, reason::OPERATION_IN_PROGRESS, text);
        }
        if self.has_failed_change || needs_reboot || deadline.is_none_or(|end| end <= now) {
            return own;
        }
        let reason = if is_slow { &own.reason } else { "Starting" };
        Assessment::new(Level::InProgress, reason, &own.message)
    }
}

/// Whether the machine is new, or is in maintenance mode with a certificate that nobody has
/// approved. An approval does not help a machine that has only lost its configuration.
pub fn awaits_approval(machine: &TalosMachine) -> bool {
    let status = machine.status.as_ref();
    let seen = status.and_then(|status| status.maintenance_fingerprint.as_ref());
    // The fingerprint matters only in maintenance mode. An adopted machine may still have one in
    // its status from before it was configured.
    let is_new = is_in_maintenance(machine)
        && !has_lost_configuration(machine)
        && seen.is_some()
        && seen != machine.spec.maintenance_fingerprint.as_ref();
    machine.spec.approval == Approval::Pending || (machine.is_approved() && is_new)
}

/// Returns the name of the Talos log that has the cause of a machine's fault, if the status shows
/// which log that is.
pub fn cause_log(machine: &TalosMachine) -> Option<&'static str> {
    if has_failed_check(machine) {
        return Some("controller-runtime");
    }
    match ChangeState::of(machine).failure()? {
        Failure::Unhealthy | Failure::Undone => {
            changes_kubelet(&unproven_content(machine)?).then_some("kubelet")
        }
        // The machine does not respond, so its logs cannot be read.
        Failure::Lost => None,
    }
}

/// Returns the state of a machine according to its own object, without regard to operations or
/// deadlines.
fn assess_by_status(machine: &TalosMachine) -> Assessment {
    if machine.spec.approval == Approval::Rejected {
        return Assessment::new(Level::Inactive, reason::REJECTED, "");
    }
    let ready = ready(machine);
    if awaits_approval(machine) {
        let message = ready.map_or("", |ready| ready.message.as_str());
        return Assessment::new(Level::Waiting, AWAITS_APPROVAL, message)
            .because("waits in maintenance mode for an approval");
    }
    // Just after an approval, `Ready` still says that the machine awaits it. That stale condition
    // is treated as missing.
    let Some(ready) = ready.filter(|ready| ready.reason != reason::AWAITING_APPROVAL) else {
        return Assessment::unreported();
    };
    if is_left_off(machine)
        && let Some(off) = machine.condition(WAITING)
    {
        if is_true(machine, POWERED_OFF) {
            return Assessment::new(Level::PoweredOff, POWERED_OFF, &off.message);
        }
        if ready.reason == reason::CURRENT_CONFIG_UNAVAILABLE
            && !machine
                .status
                .iter()
                .flat_map(|status| &status.failed_change)
                .any(|failed| failed.verdict.holds_others())
            && !is_true(machine, LOCKED_OUT)
        {
            return Assessment::new(Level::PoweredOff, UNREACHABLE, &off.message)
                .called(UNREACHABLE);
        }
    }
    if ready.status == "True" {
        return Assessment::new(Level::Working, READY, &ready.message);
    }
    if LONG_WAITS.contains(&ready.reason.as_str())
        && let Some(fault) = unhealthy_condition(machine)
    {
        return Assessment::new(Level::Broken, reason::UNHEALTHY, &ready.message)
            .because(&fault.message);
    }
    let waits_its_turn = [
        reason::CHANGE_PENDING,
        reason::CLUSTER_LOCK_HELD,
        reason::CLUSTER_TRANSITIONING,
    ];
    if waits_its_turn.contains(&ready.reason.as_str())
        && let Some(fault) = unhealthy_condition(machine)
    {
        return Assessment::new(Level::Broken, reason::UNHEALTHY, &fault.message);
    }
    let level = match ready.reason.as_str() {
        reason::CURRENT_CONFIG_UNAVAILABLE if let Some(cause) = machine.condition(LOCKED_OUT) => {
            return Assessment::new(Level::Broken, LOCKED_OUT, &cause.message);
        }
        reason::CURRENT_CONFIG_UNAVAILABLE => return assess_unreachable(ready),
        // A dead member of etcd blocks the join.
        reason::JOINING if is_true(machine, STALLED) => Level::Waiting,
        why if DECISION_REASONS.contains(&why) => Level::Waiting,
        reason::CLUSTER_TRANSITIONING if what_change_awaits(machine) != Awaits::Nothing => {
            Level::Waiting
        }
        // A network change has failed in try mode on another machine, so this machine only waits.
        reason::NETWORK_TRY_FAILED if !has_failed_change(machine) => Level::Waiting,
        why if IN_PROGRESS_REASONS.contains(&why) && !is_true(machine, STALLED) => {
            Level::InProgress
        }
        _ => Level::Broken,
    };
    let assessment = Assessment {
        cause: cause_without_remedy(machine, &ready.reason),
        ..Assessment::new(level, &ready.reason, &ready.message)
    };
    if level == Level::InProgress && ready.reason == reason::OUTSIDE_WINDOW {
        return assessment.called(SCHEDULED);
    }
    assessment
}

fn has_failed_change(machine: &TalosMachine) -> bool {
    ChangeState::of(machine).failure().is_some() || has_only_failed_try(machine)
}

fn has_staged_repair(machine: &TalosMachine) -> bool {
    staged_record(machine).is_some_and(|staged| {
        staged.purpose == Some(StagePurpose::Repair)
            && staged.boot_id.as_deref() == machine.boot_id()
    })
}

fn awaits_repair_by_reboot(machine: &TalosMachine) -> bool {
    let needs_reboot = match ready(machine).map(|ready| ready.reason.as_str()) {
        Some(reason::REBOOT_REQUIRED) => true,
        // This reason hides all others, so only the stage shows the need.
        Some(reason::NOT_RUNNING) => !awaits_policy_reboot(machine) && has_staged_repair(machine),
        Some(_) | None => false,
    };
    // Without a separate cause, a plain reboot is not the remedy.
    needs_reboot
        && cause_without_remedy(machine, reason::REBOOT_REQUIRED).is_some()
        && unhealthy_condition(machine).is_some()
        && unsafe_to_reboot(machine).is_none()
}

fn offers(machine: &TalosMachine, setting: &str) -> bool {
    let mut changes = machine
        .status
        .iter()
        .flat_map(|status| &status.awaiting_acceptance);
    changes.any(|change| change.setting == setting)
}

fn what_change_awaits(machine: &TalosMachine) -> Awaits {
    let why = ready(machine).map(|ready| ready.reason.as_str());
    if why == Some(reason::NETWORK_TRY_FAILED) || offers(machine, Acceptance::TRY_AGAIN) {
        Awaits::FailedChange
    } else if machine
        .status
        .iter()
        .any(|status| !status.awaiting_acceptance.is_empty())
    {
        Awaits::Acceptance
    } else {
        Awaits::Nothing
    }
}

fn changed_patches(machine: &TalosMachine) -> Vec<String> {
    history::last_change(machine)
        .iter()
        .flat_map(|change| &change.content.edits)
        .filter(|edit| edit.kind == SourceKind::Patch && edit.action != EditAction::Removed)
        .map(|edit| edit.name.clone())
        .collect()
}

/// Returns the cause alone, for the reasons whose message also contains a command or a date.
/// Returns `None` if the whole message should be shown.
fn cause_without_remedy(machine: &TalosMachine, why: &str) -> Option<String> {
    match why {
        // The machine has ignored a reboot request. Only the whole message says so.
        reason::REBOOT_REQUIRED
            if reboot_record(machine).is_some_and(|reboot| reboot.recorded_at.is_some()) =>
        {
            None
        }
        // Ichor cannot reboot the machine. The message says why, and when `stage` helps.
        reason::REBOOT_REQUIRED if what_change_awaits(machine) == Awaits::Acceptance => None,
        reason::REBOOT_REQUIRED | reason::OUTSIDE_WINDOW => {
            Some(machine.condition(NEEDS_REBOOT)?.message.clone())
        }
        // The operation of the reboot policy has its own item, which says what it waits for.
        reason::CLUSTER_TRANSITIONING if awaits_policy_reboot(machine) => {
            Some(machine.condition(NEEDS_REBOOT)?.message.clone())
        }
        reason::CONFIGURATION_LOST => Some(LOST_CAUSE.to_owned()),
        reason::AWAITING_ACCEPTANCE => {
            let changes = machine.status.as_ref()?.awaiting_acceptance.iter();
            let settings: Vec<_> = changes.map(|change| change.setting.clone()).collect();
            Some(format!(
                "a change needs an acceptance: {}",
                listed(&settings)
            ))
        }
        _ => None,
    }
}

/// Whether the machine waits for a reboot by the reboot policy, and for no acceptance.
fn awaits_policy_reboot(machine: &TalosMachine) -> bool {
    machine.status.as_ref().is_some_and(|status| {
        status.awaiting_acceptance.is_empty()
            && reboot_record(machine).is_some_and(|reboot| reboot.automatic == Some(true))
    })
}

/// Returns the condition `Healthy` of a machine that runs, but fails the health check.
fn unhealthy_condition(machine: &TalosMachine) -> Option<&Condition> {
    machine
        .condition(HEALTHY)
        .filter(|healthy| healthy.reason == UNHEALTHY)
}

/// Returns the state of an unreachable machine. The text says "not ready since", because the
/// condition does not record when the machine stopped responding, which may have been later.
fn assess_unreachable(ready: &Condition) -> Assessment {
    let since = minute(ready.last_transition_time.0);
    let text = format!(
        "Unreachable, and not ready since {since}: {}",
        ready.message
    );
    Assessment::new(Level::Broken, UNREACHABLE, text)
}

/// Returns the time until which a machine that is not ready for the reason `why` is reported as in
/// progress. The period starts with the last thing that Ichor did to the machine.
fn startup_deadline(machine: &TalosMachine, why: &str) -> Option<Timestamp> {
    let is_slow = SLOW_REASONS.contains(&why);
    if (!is_slow && !STARTING_REASONS.contains(&why)) || is_true(machine, STALLED) {
        return None;
    }
    let status = machine.status.as_ref()?;
    let reboot = reboot_record(machine);
    let rebooted = reboot.and_then(|reboot| reboot.recorded_at.as_ref());
    let unready = if is_slow {
        ready(machine).map(|ready| &ready.last_transition_time)
    } else {
        None
    };
    // `joined_at` is used only if Ichor has applied a configuration. An adopted machine joined long
    // before Ichor recorded that time.
    let applied = status.applied_at.as_ref();
    let joined = applied.and(status.joined_at.as_ref());
    // A change cannot explain a fault that began before it was applied.
    let sick_since = unhealthy_condition(machine).map(|fault| &fault.last_transition_time);
    // Nor does it explain a fault after the machine has stayed healthy with it.
    let is_proven = status.last_healthy_boot_id.is_some()
        && status.trial.is_none()
        && !status.has_open_change();
    let applied_before_fault =
        applied.filter(|time| !is_proven && sick_since.is_none_or(|since| since >= *time));
    let times = [applied_before_fault, joined, rebooted, unready];
    let last = times.into_iter().flatten().max()?;
    let is_booting =
        !has_joined(machine) || reboot.is_some_and(|reboot| reboot.drain_started_at.is_some());
    let limit = if is_slow || is_booting {
        SLOW_STATE_LIMIT
    } else {
        RESTART_PERIOD
    };
    last.0.checked_add(limit).ok()
}

fn read_etcd(machine: &TalosMachine) -> Etcd {
    if !is_approved_control_plane(machine) {
        return Etcd::Nothing;
    }
    if is_running(machine) || is_true(machine, ETCD_HAS_LEADER) {
        Etcd::HasLeader
    } else if machine.condition(ETCD_HAS_LEADER).is_some() {
        Etcd::HasNoLeader
    } else {
        Etcd::Nothing
    }
}

fn is_true(machine: &TalosMachine, kind: &str) -> bool {
    machine
        .conditions()
        .iter()
        .any(|condition| condition.type_ == kind && condition.status == "True")
}
