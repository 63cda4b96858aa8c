//! Checks what machines would boot into: a staged configuration, or a version of Talos that a
//! cancelled upgrade has installed.

use super::{Facts, Finding, Hold, Readings, by_machine};
use crate::config::image::Installer;
use crate::config::sections;
use crate::last_change::{ChangeState, LastChange, trial_record, unproven_content};
use crate::machines::change::gate;
use crate::machines::staged_warning;
use crate::machines::testing::{OpenTest, Phase};
use crate::operations::reboot_policy::is_policy_reboot;
use crate::operations::steps::Step;
use crate::operations::{Kind, Request};
use crate::talos::calls::installation_on;
use crate::talos::membership::ready;
use crate::{HasConditions as _, MachineExt as _, OperationExt as _};
use ichor_crds::conditions::{NEEDS_REBOOT, machine as reason};
use ichor_crds::{Acceptance, MachineOperationPhase, TalosMachine, TalosOperation};
use kube::ResourceExt as _;

/// Holds a reboot that would activate a change that has failed on another machine [one-gate]. Only
/// plans with the step `Reboot` are checked. A shutdown and a restore lack that step, and must
/// never wait for a patch.
pub(super) fn failed_changes(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    let unsettled: Vec<_> = facts
        .machines
        .iter()
        .filter(|other| gate::is_unsettled(other))
        .collect();
    by_machine(facts.rebooted().filter_map(|machine| {
        Some((
            machine.label(),
            failed_change(machine, unsettled.iter().copied())?,
        ))
    }))
}

/// Does the same for one machine.
pub(super) fn failed_change<'a>(
    machine: &TalosMachine,
    others: impl IntoIterator<Item = &'a TalosMachine>,
) -> Option<Finding> {
    let blocker = gate::boot_blocker(machine, others)?;
    let text = format!(
        "a reboot would activate a staged configuration, but {}. Revert or correct the change",
        blocker.cause
    );
    let by_name = || Acceptance::new(Acceptance::TRY_AGAIN, machine.label());
    let consent = blocker
        .consent
        .map_or_else(by_name, |again| again.acceptance());
    Some(Finding::warning(text).holding(Hold::UntilAccepted(vec![consent])))
}

/// Lets a rollout wait before it boots a part that another machine is testing [one-test-at-a-time].
/// A person who reboots one machine only gets a warning.
pub(super) fn tested_changes(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    by_machine(facts.rebooted().filter_map(|machine| {
        Some((
            machine.label(),
            tested_change(facts.operation, machine, &readings.tests)?,
        ))
    }))
}

/// Does the same for one machine.
pub(super) fn tested_change(
    operation: &TalosOperation,
    machine: &TalosMachine,
    tests: &[OpenTest],
) -> Option<Finding> {
    let last = LastChange::of(machine);
    let staged = &last.newly_staged()?.content;
    let cause = tests
        .iter()
        .filter(|test| test.content.overlaps(staged) && delays_reboot(operation, machine, test))
        .min_by_key(|test| &test.machine)?
        .describe();
    Some(if Kind::of(&operation.spec).is_rollout() {
        Finding::warning(format!("the reboot waits, because {cause}")).holding(Hold::UntilChanged)
    } else {
        Finding::warning(format!(
            "the reboot activates a staged configuration, although {cause}. If the change is bad, it breaks both machines"
        ))
    })
}

/// Whether the reboot of a machine has to wait for a test of the same parts.
fn delays_reboot(operation: &TalosOperation, machine: &TalosMachine, test: &OpenTest) -> bool {
    let name = machine.name_any();
    let entry_of = |name: &str| operation.entries().iter().find(|entry| entry.name == name);
    let has_begun_in_same_batch =
        entry_of(&name)
            .zip(entry_of(&test.machine))
            .is_some_and(|(own, other)| {
                own.batch == other.batch && other.phase != MachineOperationPhase::Pending
            });
    // Only the reboot policy waits for an overdue test, and so for a correction, without a limit.
    let has_expired = test.is_overdue && !is_policy_reboot(operation);
    // Two operations must not wait for each other before either has made its call.
    let is_running = test.phase != Phase::BeforeBoot && !test.has_returned;
    test.machine != name && is_running && !has_begun_in_same_batch && !has_expired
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

/// Warns if the only control plane boots new settings of etcd. etcd reads its settings only at a
/// boot, so try mode cannot test them, and workers do not run etcd.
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
    let affected = facts
        .rebooted()
        .filter(|machine| machine.is_control_plane() && has_staged_etcd(machine));
    by_machine(affected.map(|machine| (machine.label(), Finding::warning(text))))
}

/// Names the machines that a rolling reboot misses, because they have not staged their change yet.
pub(super) fn not_yet_staged(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    if !matches!(facts.request(), Request::RollingReboot(_)) {
        return Vec::new();
    }
    let text = "a change may be about to be staged there, and this reboot may miss it. If you wait until the status advises the reboot, a worker can boot the change first";
    let late = facts
        .machines
        .iter()
        .filter(|machine| is_about_to_stage(machine));
    by_machine(late.map(|machine| (machine.label(), Finding::warning(text))))
}

/// Whether a machine will stage a change within minutes, without help. It waits for the end of a
/// commit, or for the trial of its last change. A machine in try mode is not compared with its
/// objects, so it may have such a change, too.
pub fn is_about_to_stage(machine: &TalosMachine) -> bool {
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

fn has_staged_etcd(machine: &TalosMachine) -> bool {
    let is_of_etcd = |path: &String| {
        matches!(
            sections::of(path).as_str(),
            "cluster.etcd" | "EtcdMemberConfig"
        )
    };
    ChangeState::of(machine) == ChangeState::Staged
        && unproven_content(machine).is_some_and(|change| change.paths().iter().any(is_of_etcd))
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
