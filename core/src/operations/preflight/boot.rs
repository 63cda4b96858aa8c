//! Checks that each machine would come back from its reboot [ask-talos-about-use].

use super::{Facts, Finding, Hold, Reading, Readings};
use crate::MachineExt as _;
use crate::last_change::{ChangeState, LastChange, Release};
use crate::machines::is_known_not_to_boot;
use crate::talos::controllers::{self, NextBoot, Subnets};
use ichor_crds::{Acceptance, TalosMachine};
use kube::ResourceExt as _;
use std::collections::BTreeMap;

const QUESTION: &str = "whether Talos can use the configuration of each machine after its boot";
const REMEDY: &str = "Correct the configuration before the reboot";

/// Holds the reboot of a machine that has a failing Talos controller, or subnets that select none
/// of its addresses. It does not matter whether Ichor has caused the problem.
///
/// If the log of a machine could not be read, the machine is held only if it is already known to
/// have such a problem.
pub(super) fn failing_controllers(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut unread = None;
    for machine in facts.rebooted() {
        let problem = match next_boot(&readings.next_boots, machine) {
            Ok(boot) => controller_problem(machine, boot).or_else(|| subnet_problem(machine, boot)),
            Err(why) => {
                unread.get_or_insert(why);
                let has_known_problem =
                    is_known_not_to_boot(machine) || has_stored_finding(facts, machine);
                (has_known_problem && !has_staged_correction(machine)).then(|| {
                    "Talos could not use one of its settings at the last reading, so it may not work after a boot".to_owned()
                })
            }
        };
        findings.extend(problem.map(|problem| {
            let name = machine.label();
            let consent = Acceptance::new(Acceptance::FAILING_CONTROLLER, &name);
            Finding::warning(format!("{name} may not come back. {REMEDY}: {problem}"))
                .holding(Hold::UntilAccepted(vec![consent]))
        }));
    }
    findings.extend(unread.map(|why| Finding::unread(QUESTION, &why)));
    findings
}

/// Whether an earlier check of this operation has found a problem on the machine. The reconciler
/// does not read the log of a settled machine, so the status of the machine may not show the
/// problem.
fn has_stored_finding(facts: &Facts<'_>, machine: &TalosMachine) -> bool {
    let entry = Acceptance::new(Acceptance::FAILING_CONTROLLER, machine.label());
    facts
        .operation
        .status
        .iter()
        .flat_map(|status| &status.findings)
        .any(|finding| finding.acceptance() == entry)
}

fn next_boot<'a>(
    next_boots: &'a Reading<BTreeMap<String, Reading<NextBoot>>>,
    machine: &TalosMachine,
) -> Reading<&'a NextBoot> {
    let by_machine = next_boots.as_ref().map_err(String::clone)?;
    let reading = by_machine
        .get(&machine.name_any())
        .ok_or("the controller checks the other machines before their turn")?;
    reading.as_ref().map_err(String::clone)
}

/// Describes the failing controllers that would break the next boot, unless a staged configuration
/// may correct them.
fn controller_problem(machine: &TalosMachine, boot: &NextBoot) -> Option<String> {
    let mut failed = boot.failed.clone();
    failed.retain(|controller| {
        let is_corrected = match &boot.staged {
            Some(differences) => controller.may_be_corrected_by(differences),
            None => has_staged_correction(machine),
        };
        controller.breaks_boot() && !is_corrected && !boot.is_failure_due_to_stuck_boot(controller)
    });
    (!failed.is_empty()).then(|| controllers::describe(&failed, machine))
}

/// Describes the subnets of the kubelet or etcd that select no address of the machine.
fn subnet_problem(machine: &TalosMachine, boot: &NextBoot) -> Option<String> {
    // A failed change may have removed the address, for example if it comes from an extension. The
    // address returns only when the machine boots the revert, so that reboot must not be held.
    if has_staged_correction(machine) {
        return None;
    }
    match &boot.subnets {
        Subnets::NoProblemFound => None,
        Subnets::WithoutAddress(fields) => Some(controllers::describe_subnets(fields)),
        Subnets::Unread => Some("its addresses cannot be read, so the subnets of the kubelet or etcd may select none. Ichor reads them again".to_owned()),
    }
}

/// Whether the machine has staged the correction of a failed change: its objects no longer contain
/// the change, and the staged configuration is the current render.
fn has_staged_correction(machine: &TalosMachine) -> bool {
    let last = LastChange::of(machine);
    let is_corrected = matches!(
        last.state(),
        ChangeState::Released(Release::Corrected) | ChangeState::Staged
    ) && last.has_verdict();
    let declared = machine.config_hash();
    is_corrected
        && last
            .reboot
            .is_some_and(|staged| staged.config_hash.as_deref() == declared)
}
