//! Checks that each machine would come back from its reboot [ask-talos-about-use].

use super::{Facts, Finding, Hold, Reading, Readings};
use crate::last_change::LastChange;
use crate::last_change::{ChangeState, Release};
use crate::machines::is_known_not_to_boot;
use crate::talos::controllers::{self, NextBoot, Subnets};
use ichor_crds::{Acceptance, TalosMachine};
use kube::ResourceExt as _;
use std::collections::BTreeMap;

const QUESTION: &str = "whether Talos can use the configuration of each machine after its boot";
const REMEDY: &str = "Correct the configuration before the reboot";

/// Finds a failing controller or subnets without an address, whoever has caused that. An unread log holds only a machine that is known to have such a problem.
pub(super) fn failing_controllers(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut unread = None;
    for machine in facts.rebooted() {
        let problem = match next_boot(&readings.next_boots, machine) {
            Ok(boot) => problem(machine, boot).or_else(|| subnet_problem(machine, boot)),
            Err(why) => {
                unread.get_or_insert(why);
                let is_known = is_known_not_to_boot(machine) || was_found(facts, machine);
                (is_known && !has_staged_correction(machine)).then(|| {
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

/// A machine at rest reads no log, so only the operation may know of its failure.
fn was_found(facts: &Facts<'_>, machine: &TalosMachine) -> bool {
    let entry = Acceptance::new(Acceptance::FAILING_CONTROLLER, machine.label());
    let statuses = facts.operation.status.iter();
    let mut stored = statuses.flat_map(|status| &status.findings);
    stored.any(|finding| finding.acceptance() == entry)
}

fn next_boot<'a>(
    all: &'a Reading<BTreeMap<String, Reading<NextBoot>>>,
    machine: &TalosMachine,
) -> Reading<&'a NextBoot> {
    let read = all.as_ref().map_err(String::clone)?;
    let own = read.get(&machine.name_any());
    let own = own.ok_or("the controller checks the other machines before their turn")?;
    own.as_ref().map_err(String::clone)
}

fn problem(machine: &TalosMachine, boot: &NextBoot) -> Option<String> {
    let mut failed = boot.failed.clone();
    failed.retain(|controller| {
        let is_corrected = match &boot.staged {
            Some(differences) => controller.may_be_corrected_by(differences),
            None => has_staged_correction(machine),
        };
        controller.breaks_boot() && !is_corrected && !boot.is_stuck_before(controller)
    });
    (!failed.is_empty()).then(|| controllers::describe(&failed, machine))
}

fn subnet_problem(machine: &TalosMachine, boot: &NextBoot) -> Option<String> {
    // A broken machine may lack an address only until it has booted its revert, such as one from an extension.
    if has_staged_correction(machine) {
        return None;
    }
    match &boot.subnets {
        Subnets::NoProblemFound => None,
        Subnets::WithoutAddress(fields) => Some(controllers::describe_subnets(fields)),
        Subnets::Unread => Some("its addresses cannot be read, so the subnets of the kubelet or etcd may select none. Ichor reads them again".to_owned()),
    }
}

/// Whether the status shows that the machine has staged what its objects declare, and that these no longer have its failed change.
fn has_staged_correction(machine: &TalosMachine) -> bool {
    let last = LastChange::of(machine);
    let is_corrected = matches!(
        last.state(),
        ChangeState::Released(Release::Corrected) | ChangeState::Staged
    ) && last.has_verdict();
    let declared = machine
        .status
        .as_ref()
        .and_then(|status| status.config_hash.as_ref());
    is_corrected
        && last
            .reboot
            .is_some_and(|staged| staged.config_hash.as_ref() == declared)
}
