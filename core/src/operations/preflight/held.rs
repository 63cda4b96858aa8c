//! Holds an operation until each of its findings is accepted or gone. The status lists the
//! findings, so that a person can accept them.

use super::{Finding, Hold, texts};
use crate::cluster::volumes::unconfirmed;
use crate::common::text::{LINE_MAX, shorten};
use crate::operations::steps::{Step, Task, delivery, volumes};
use crate::operations::withdrawal::is_automatic;
use crate::operations::{Halt, Kind, OperationFacts, Report, Settings, halted};
use crate::{MachineExt as _, Next, OperationExt as _};
use ichor_crds::conditions::machine::CHANGE_PENDING;
use ichor_crds::conditions::operation::{FINDING_UNCONFIRMED, IN_PROGRESS};
use ichor_crds::conditions::reclaim::KUBERNETES_UNAVAILABLE;
use ichor_crds::{
    Acceptance, MachineOperationPhase, MachineOperationStatus, PreflightFinding, TalosOperation,
};
use std::collections::BTreeSet;
use std::time::Duration;

/// Maximum number of findings in a spec or a status.
pub(super) const FINDINGS_MAX: usize = 256;

/// Whether the checks must run before a task goes on.
///
/// They run before the first step of a machine. After that, the machine is finished without further
/// checks, with three exceptions. An edit may change the image while it is being pulled. A wipe
/// that has only checked its volumes may have waited for days. And a reboot may go with another
/// configuration than was checked, or without its change [send-with-reboot].
pub fn needs_preflight(operation: &TalosOperation, task: &Task) -> bool {
    let entry = &task.entry;
    let chosen_image = || {
        let running = task.machine.running_image()?;
        let choice = task.terms.upgrade.as_ref()?.upgrade.choose(running);
        Some(choice.ok()?.image)
    };
    let has_new_image = entry.step.as_deref() == Some(Step::PullImage.id())
        && (entry.image.is_none() || entry.image != chosen_image());
    // Such a finding ends the request for the change, so the checks go on until the finding is gone.
    let has_held_reboot = operation
        .status
        .iter()
        .any(|status| !status.findings.is_empty())
        && task.reboots()
        && entry.recorded_at.is_none()
        && entry.step.as_deref() != Some(Step::Uncordon.id());
    entry.phase == MachineOperationPhase::Pending
        || has_new_image
        || has_held_reboot
        || delivery::boots_unchecked_configuration(task)
        || is_at_first_check(entry)
}

/// Whether a wipe is still checking its volumes, and has not asked Longhorn to move replicas.
fn is_at_first_check(entry: &MachineOperationStatus) -> bool {
    entry.step.as_deref() == Some(Step::Evacuate.id()) && volumes::evacuation(entry).is_none()
}

/// Returns the report of an operation that may not start its next machines because of these
/// findings; `None` if it may start them.
///
/// When the last finding of a held operation is gone, one more report clears the findings from its
/// status.
pub fn hold(facts: &OperationFacts, findings: &[Finding], settings: &Settings) -> Option<Report> {
    if let Some(refusal) = findings
        .iter()
        .find(|finding| finding.hold == Hold::Refused)
    {
        let halt = Halt::Fail(shorten(&refusal.text, LINE_MAX));
        return Some(halted(facts, halt, settings));
    }
    if let Some(awaited) = findings
        .iter()
        .find(|finding| finding.hold == Hold::UntilChanged)
    {
        let halt = Halt::wait(CHANGE_PENDING, shorten(&awaited.text, LINE_MAX));
        return Some(halted(facts, halt, settings));
    }
    let unread: Vec<Finding> = findings
        .iter()
        .filter(|finding| finding.hold == Hold::UntilRead)
        .cloned()
        .collect();
    if let Some(text) = texts(&unread).first() {
        let remedy = if is_automatic(&facts.operation) || Kind::of(&facts.operation.spec).wipes() {
            ""
        } else {
            ". If the API stays down, cancel the operation, and create it again with --no-drain"
        };
        let text = format!("{}{remedy}", shorten(text, LINE_MAX / 2));
        let halt = Halt::wait(KUBERNETES_UNAVAILABLE, text);
        return Some(halted(facts, halt, settings));
    }
    let open = open_findings(facts, findings);
    let Some(first) = open.first() else {
        let was_held = !facts.status().findings.is_empty();
        let draft = facts.draft().with_findings(Vec::new()).running(
            IN_PROGRESS,
            "no failed preflight check holds the operation any more",
        );
        return was_held.then(|| draft.report(Next::After(Duration::ZERO)));
    };
    let owner = if is_automatic(&facts.operation) {
        "the TalosCluster or of this operation"
    } else {
        "this operation"
    };
    let more = match open.len() - 1 {
        0 => String::new(),
        more => format!(". status.findings has {more} more"),
    };
    let text = format!(
        "{}. To go on anyway, add {} to spec.accept of {owner}{more}",
        shorten(&first.message, LINE_MAX / 2),
        first.acceptance()
    );
    let halt = facts.limited(Halt::wait(FINDING_UNCONFIRMED, shorten(&text, LINE_MAX)));
    let draft = facts.draft().with_findings(open);
    Some(draft.report_halt(halt, settings))
}

/// Returns the acceptances that apply to an operation. Those in the TalosCluster apply only to
/// operations that a policy has started. The person who requests any other operation has to accept
/// its findings in the operation itself.
pub fn accepted(facts: &OperationFacts) -> BTreeSet<&Acceptance> {
    let mut accepted: BTreeSet<&Acceptance> = BTreeSet::new();
    if is_automatic(&facts.operation)
        && let Some(cluster) = &facts.cluster
    {
        accepted.extend(&cluster.spec.accept);
    }
    accepted.extend(&facts.operation.spec.accept);
    accepted
}

/// Returns one entry for the status for each acceptance that the findings need, and that is still
/// missing.
fn open_findings(facts: &OperationFacts, findings: &[Finding]) -> Vec<PreflightFinding> {
    let mut accepted_or_listed = accepted(facts);
    let mut open = Vec::new();
    for finding in findings {
        let Hold::UntilAccepted(entries) = &finding.hold else {
            continue;
        };
        for entry in entries {
            // `insert` returns false if the entry is accepted, or is already listed.
            if accepted_or_listed.insert(entry) {
                open.push(PreflightFinding {
                    setting: entry.setting.clone(),
                    value: entry.value.clone(),
                    message: shorten(&finding.text, LINE_MAX),
                });
            }
        }
    }
    open.truncate(FINDINGS_MAX);
    open
}

/// Returns the findings in the status of an operation that its `spec.accept` lacks.
pub fn unaccepted(operation: &TalosOperation) -> Vec<&PreflightFinding> {
    operation
        .status
        .iter()
        .flat_map(|status| &status.findings)
        .filter(|finding| !operation.spec.accept.contains(&finding.acceptance()))
        .collect()
}

/// Returns the PVCs that an operation would lose, and that its `spec.confirmDataLoss` lacks.
pub fn unconfirmed_claims(operation: &TalosOperation) -> Vec<String> {
    let lost: BTreeSet<_> = operation
        .entries()
        .iter()
        .flat_map(|entry| &entry.volumes)
        .flat_map(|check| check.lost.clone())
        .collect();
    unconfirmed(&Vec::from_iter(lost), &operation.spec.confirm_data_loss)
}

/// Whether an operation waits for a person, and has not touched its next machine.
pub fn is_held(operation: &TalosOperation) -> bool {
    !unaccepted(operation).is_empty()
        || (operation.entries().iter().any(is_at_first_check)
            && !unconfirmed_claims(operation).is_empty())
}
