//! Checks what machines would boot into: a pending change, or a version of Talos that a cancelled
//! upgrade has installed.

use super::{BootSource, Facts, Finding, Hold, Readings, by_machine};
use crate::common::text::namespace_flag;
use crate::common::time::elapsed;
use crate::config::configuration::Update;
use crate::config::etcd;
use crate::config::image::Installer;
use crate::last_change::{
    ChangeState, deliverable_change, has_pending_change, pending_blocker, staged_hash, trial_record,
};
use crate::machines::staged_warning;
use crate::operations::steps::Step;
use crate::operations::{Kind, Request};
use crate::talos::calls::installation_on;
use crate::talos::membership::{is_healthy, ready};
use crate::{HasConditions as _, MachineExt as _};
use ichor_crds::TalosMachine;
use ichor_crds::conditions::{NEEDS_REBOOT, machine as reason};
use ichor_machineconfig::{Effect, effect};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use std::time::Duration;

/// Time after which an upgrade no longer waits for the turn of its machine in a rollout.
const SETTINGS_WAIT_MAX: Duration = Duration::from_mins(15);

/// Whether a machine will get an update within minutes, without a reboot and without help.
pub fn is_about_to_arrive(machine: &TalosMachine, update: &Update, now: Timestamp) -> bool {
    let applies_at_once = !update.differences.is_empty()
        && effect(&update.differences) == Effect::Immediate
        && update.missing_release.is_none()
        && !has_pending_change(machine);
    let awaits_person = machine
        .status
        .iter()
        .any(|status| !status.awaiting_acceptance.is_empty());
    // A machine stays ready during a short wait for its turn.
    let awaits_turn = ready(machine).is_some_and(|ready| {
        let is_queued = [reason::CHANGE_PENDING, reason::CLUSTER_TRANSITIONING]
            .contains(&ready.reason.as_str());
        ready.status == "True"
            || (is_queued && elapsed(ready.last_transition_time.0, now) < SETTINGS_WAIT_MAX)
    });
    applies_at_once && awaits_turn && !awaits_person
}

/// Lets an upgrade wait for the settings of the same commit, because the installer reads the running
/// configuration [whole-commits].
pub(super) fn settings_first(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    let finding = Finding::warning("the upgrade waits until the machine has its changed settings");
    let waiting = facts
        .rebooted()
        .filter(|machine| readings.awaiting_settings.contains(&machine.name_any()));
    by_machine(
        waiting.map(|machine| (machine.label(), finding.clone().holding(Hold::UntilChanged))),
    )
}

/// Warns if a reboot does not activate the pending change of its machine [send-with-reboot].
pub(super) fn blocked_changes(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    let effect = match facts.request() {
        Request::RollingReboot(block) if block.only_required == Some(true) => {
            "the machine is skipped if its change is still held at its turn"
        }
        _ => "the reboot goes without the pending change if that is still held",
    };
    by_machine(facts.rebooted().filter_map(|machine| {
        let text = format!("{effect}: {}", pending_blocker(machine)?);
        Some((machine.label(), Finding::warning(text)))
    }))
}

/// Lets a reboot wait before its drain for a verdict that is about to come [one-test-at-a-time]. Its
/// change could not be staged before that.
pub(super) fn claimed_changes(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    let unstaged = facts
        .rebooted()
        .filter(|machine| staged_hash(machine).is_none());
    by_machine(unstaged.filter_map(|machine| {
        let pending = deliverable_change(machine)?;
        let cause = readings
            .claims
            .iter()
            .filter(|claim| claim.ends_by_itself() && claim.machine != machine.name_any())
            .filter_map(|claim| claim.against(machine.spec.role, &readings.proofs))
            .filter(|claim| claim.covers(&pending))
            .min_by(|one, other| one.machine.cmp(&other.machine))?
            .describe();
        let finding = Finding::warning(format!("the reboot waits, because {cause}"));
        Some((machine.label(), finding.holding(Hold::UntilChanged)))
    }))
}

/// Warns if a reboot starts a version of Talos that an earlier upgrade has installed, unless this
/// operation upgrades to the same version.
pub(super) fn installed_versions(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    let requested_version = Kind::of(&facts.operation.spec).version;
    by_machine(facts.rebooted().filter_map(|machine| {
        let image = &installation_on(machine, machine.status.as_ref()?.boot_id.as_ref())?.image;
        let version = Installer::parse(image).tag.unwrap_or(image);
        let text =
            format!("the reboot starts Talos {version}, which an earlier upgrade has installed");
        (Some(version) != requested_version).then(|| (machine.label(), Finding::warning(text)))
    }))
}

/// Warns if the only control plane boots new settings of etcd. Try mode cannot test a boot,
/// and workers do not run etcd.
pub(super) fn etcd_of_only_control_plane(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    let control_planes = facts
        .machines
        .iter()
        .filter(|machine| machine.is_approved() && machine.is_control_plane())
        .count();
    if control_planes > 1 {
        return Vec::new();
    }
    let text = "the only control plane boots new settings of etcd, and nothing undoes them. If etcd does not start, Kubernetes is down until you \
                correct them and reboot again (docs/guides/own-cluster-down.md)";
    let affected = facts.rebooted().filter(|machine| {
        machine.is_control_plane()
            && BootSource::of_reboot(machine).changes(machine, etcd::has_setting)
    });
    by_machine(affected.map(|machine| (machine.label(), Finding::warning(text))))
}

/// Warns if a control plane boots a change before a worker that could test it. A rolling reboot begins
/// with that worker, but an upgrade and the reboot of one machine do not.
pub(super) fn control_plane_first(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    let Some(first) = facts.rebooted().next().filter(|it| it.is_control_plane()) else {
        return Vec::new();
    };
    let Some(pending) = deliverable_change(first) else {
        return Vec::new();
    };
    let unproven = readings.proofs.unproven(&pending, first.spec.role);
    let worker = facts
        .machines
        .iter()
        .filter(|machine| !machine.is_control_plane() && is_healthy(machine))
        .filter(|worker| deliverable_change(worker).is_some_and(|its| unproven.is_like(&its)))
        .min_by_key(|worker| worker.label());
    by_machine(worker.map(|worker| {
        let text = format!(
            "the reboot activates its pending change. If no machine has booted that change yet, test it on a worker first: ichor machine reboot {}{}",
            worker.label(),
            namespace_flag(worker.metadata.namespace.as_deref())
        );
        (first.label(), Finding::warning(text))
    }))
}

/// Names the machines that a rolling reboot misses, because they have not reported their change yet.
pub(super) fn not_yet_pending(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    if !matches!(facts.request(), Request::RollingReboot(_)) {
        return Vec::new();
    }
    let text = "a change may be about to require a reboot there, and this reboot may miss it. If you wait until the status advises the reboot, a worker can boot the change first";
    let late = facts
        .machines
        .iter()
        .filter(|machine| is_about_to_need_reboot(machine));
    by_machine(late.map(|machine| (machine.label(), Finding::warning(text))))
}

/// Whether a machine will report a pending change within minutes, without help. It waits for the end of a
/// commit, or for the trial of its last change. A machine in try mode is not compared with its
/// objects, so it may have such a change, too.
pub fn is_about_to_need_reboot(machine: &TalosMachine) -> bool {
    let Some(ready) = ready(machine) else {
        return false;
    };
    let state = ChangeState::of(machine);
    let awaits_person = machine
        .status
        .iter()
        .any(|status| !status.awaiting_acceptance.is_empty());
    let is_on_trial = trial_record(machine).is_some() && !state.is_judged();
    let waits = ready.reason == reason::CHANGE_PENDING
        || (ready.reason == reason::CLUSTER_TRANSITIONING && is_on_trial && !awaits_person);
    let is_trying = [
        reason::TRYING_API_SERVER,
        reason::TRYING_KUBELET,
        reason::TRYING_NETWORK,
    ]
    .contains(&ready.reason.as_str());
    is_trying || (waits && machine.condition(NEEDS_REBOOT).is_some())
}

/// Warns if a machine is powered off with a staged configuration. A revert cannot reach the machine
/// while it is off, so it will boot that configuration.
pub(super) fn power_offs(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    let machines = facts
        .plan
        .batches
        .iter()
        .filter(|batch| batch.steps.contains(&Step::PowerOff))
        .flat_map(|batch| &batch.machines);
    by_machine(
        machines.filter_map(|machine| {
            Some((machine.label(), Finding::warning(staged_warning(machine)?)))
        }),
    )
}
