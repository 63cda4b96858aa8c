//! Holds an operation while a finding is neither confirmed nor gone. The status keeps the findings, so that a person can confirm them.

use super::{Finding, Hold, texts};
use crate::Next;
use crate::cluster::volumes::unconfirmed;
use crate::common::text::{LINE_MAX, shorten};
use crate::operations::steps::{Step, Task, volumes};
use crate::operations::withdrawal::is_automatic;
use crate::operations::{Halt, Kind, OperationFacts, Report, Settings, halted};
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

/// Whether a task is about to touch its machine. One whose steps have begun is finished, unless an edit has given it another image. A wipe that has
/// only checked its volumes may have waited for days.
pub fn needs_preflight(task: &Task) -> bool {
    let entry = &task.entry;
    let chosen = || {
        let runs = task.machine.status.as_ref()?.running_image.as_deref()?;
        let choice = task.terms.upgrade.as_ref()?.upgrade.choose(runs);
        Some(choice.ok()?.image)
    };
    let has_new_image = entry.step.as_deref() == Some(Step::PullImage.id())
        && (entry.image.is_none() || entry.image != chosen());
    entry.phase == MachineOperationPhase::Pending || has_new_image || is_at_first_check(entry)
}

fn is_at_first_check(entry: &MachineOperationStatus) -> bool {
    entry.step.as_deref() == Some(Step::Evacuate.id()) && volumes::evacuation(entry).is_none()
}

/// Returns what the operation does instead of starting the machines with these findings.
pub fn hold(facts: &OperationFacts, findings: &[Finding], settings: &Settings) -> Option<Report> {
    if let Some(refusal) = findings.iter().find(|one| one.hold == Hold::Refused) {
        let halt = Halt::Fail(shorten(&refusal.text, LINE_MAX));
        return Some(halted(facts, halt, settings));
    }
    if let Some(awaited) = findings.iter().find(|one| one.hold == Hold::UntilChanged) {
        let halt = Halt::wait(CHANGE_PENDING, shorten(&awaited.text, LINE_MAX));
        return Some(halted(facts, halt, settings));
    }
    let unread = findings.iter().filter(|one| one.hold == Hold::UntilRead);
    let unread: Vec<Finding> = unread.cloned().collect();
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
        let draft = facts.draft().with_findings(Vec::new());
        let draft = draft.running(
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

/// Returns what is accepted for an operation. An entry in the TalosCluster speaks only for its policies. Any other operation has somebody who has
/// asked for it.
pub fn accepted(facts: &OperationFacts) -> BTreeSet<&Acceptance> {
    let cluster = facts.cluster.iter();
    let for_policies = cluster.filter(|_| is_automatic(&facts.operation));
    let for_policies = for_policies.flat_map(|cluster| &cluster.spec.accept);
    for_policies.chain(&facts.operation.spec.accept).collect()
}

fn open_findings(facts: &OperationFacts, findings: &[Finding]) -> Vec<PreflightFinding> {
    let mut known = accepted(facts);
    let mut open = Vec::new();
    for finding in findings {
        let Hold::UntilAccepted(entries) = &finding.hold else {
            continue;
        };
        let entries = entries.iter().filter(|entry| known.insert(entry));
        open.extend(entries.map(|entry| PreflightFinding {
            setting: entry.setting.clone(),
            value: entry.value.clone(),
            message: shorten(&finding.text, LINE_MAX),
        }));
    }
    open.truncate(FINDINGS_MAX);
    open
}

/// Returns the findings for whose acceptance an operation waits.
pub fn unaccepted(operation: &TalosOperation) -> Vec<&PreflightFinding> {
    let stored = operation.status.iter().flat_map(|status| &status.findings);
    stored
        .filter(|finding| !operation.spec.accept.contains(&finding.acceptance()))
        .collect()
}

/// Returns the claims for whose confirmation an operation waits.
pub fn unconfirmed_claims(operation: &TalosOperation) -> Vec<String> {
    let entries = operation.status.iter().flat_map(|status| &status.machines);
    let checks = entries.flat_map(|entry| &entry.volumes);
    let lost: BTreeSet<_> = checks.flat_map(|check| check.lost.clone()).collect();
    unconfirmed(&Vec::from_iter(lost), &operation.spec.confirm_data_loss)
}

/// Whether an operation waits for a person, and has not touched its next machine.
pub fn is_held(operation: &TalosOperation) -> bool {
    let mut entries = operation.status.iter().flat_map(|status| &status.machines);
    !unaccepted(operation).is_empty()
        || (entries.any(is_at_first_check) && !unconfirmed_claims(operation).is_empty())
}
