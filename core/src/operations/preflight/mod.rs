//! The checks before an operation touches a machine [unknown-is-not-safe].
//!
//! Each check is a pure function of the plan and of what was read from the cluster. It says "safe" by returning no [`Finding`]. The command
//! line and the page show the findings of the whole plan. The controller runs the same list for each batch, and [`hold`] stops the batch until
//! a person has confirmed the findings that need it.

mod boot;
mod components;
mod data;
mod drain;
mod endpoint;
mod facts;
mod gates;
mod held;
mod images;
mod kubernetes;
mod request;
mod staged;
#[cfg(test)]
mod tests;

pub use components::Components;
pub use data::{as_recorded, losses, of_impact};
pub use facts::{Facts, Reading, Readings, RunningEndpoint};
pub use held::{accepted, hold, is_held, needs_preflight, unaccepted, unconfirmed_claims};
pub(crate) use images::of_exchange;
pub use images::overlay_change;

use crate::common::text::listed;
use ichor_crds::Acceptance;

type Check = fn(&Facts<'_>, &Readings) -> Vec<Finding>;

/// The checks, in the order of a plan. The data comes last, next to the question.
const CHECKS: [Check; 27] = [
    request::downgrade,
    kubernetes::removed_apis,
    kubernetes::components,
    request::breaking_changes,
    request::etcd,
    endpoint::in_spec,
    endpoint::on_machines,
    endpoint::behind_name,
    request::surprises,
    gates::window,
    gates::health_checks,
    gates::storage,
    drain::forbidden_pods,
    drain::without_evictions,
    request::machines_left_out,
    images::warnings,
    images::ignored_arguments,
    images::lost_parts,
    boot::failing_controllers,
    staged::failed_changes,
    staged::installed_versions,
    staged::only_etcd,
    staged::power_offs,
    drain::last_healthy_node,
    drain::closed_budgets,
    drain::guarded,
    data::lost_claims,
];

/// What a check has found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// What the check knows.
    pub verdict: Verdict,
    /// The objects and the remedy. For [`Verdict::Unread`], it is the question that is open. Hidden characters are not escaped.
    pub text: String,
    /// What the operation needs before it goes on.
    pub hold: Hold,
}

/// What a check knows, if that is not "safe".
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The operation does harm, or is delayed.
    Harmful,
    /// The facts do not show that it is safe.
    Unknown,
    /// The facts could not be read, for this reason.
    Unread(String),
}

/// What an operation needs before it goes on in spite of a finding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hold {
    /// Nothing. The finding is a warning.
    Warning,
    /// Another request, or another cluster. The operation pauses.
    Refused,
    /// A successful read.
    UntilRead,
    /// A change that is on its way to other machines.
    UntilChanged,
    /// These entries in `spec.accept`.
    UntilAccepted(Vec<Acceptance>),
    /// These entries in `spec.confirmDataLoss`.
    UntilConfirmed(Vec<String>),
}

/// Runs all checks.
pub fn findings(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    let results = CHECKS.iter().map(|check| check(facts, readings));
    results.flatten().collect()
}

/// Returns one text for each finding. Questions that are open for the same reason share the first one.
pub fn texts(findings: &[Finding]) -> Vec<String> {
    let mut open: Vec<(&String, Vec<String>)> = Vec::new();
    let mut texts = Vec::new();
    for finding in findings {
        let text = finding.text.clone();
        match &finding.verdict {
            Verdict::Harmful | Verdict::Unknown => texts.push(text),
            Verdict::Unread(why) => match open.iter_mut().find(|(known, _)| *known == why) {
                Some((_, questions)) => questions.push(text),
                None => open.push((why, vec![text])),
            },
        }
    }
    let open = open
        .iter()
        .map(|(why, questions)| format!("not checked ({why}): {}", questions.join("; ")));
    open.chain(texts).collect()
}

/// Returns the values of `spec.accept` and `spec.confirmDataLoss` with which a person agrees to these findings.
pub fn consent(findings: &[Finding]) -> (Vec<Acceptance>, Vec<String>) {
    let mut accepted = Vec::new();
    let mut claims = Vec::new();
    for finding in findings {
        match &finding.hold {
            Hold::Warning | Hold::Refused | Hold::UntilRead | Hold::UntilChanged => {}
            Hold::UntilAccepted(entries) => accepted.extend_from_slice(entries),
            Hold::UntilConfirmed(entries) => claims.extend_from_slice(entries),
        }
    }
    accepted.sort_unstable();
    accepted.dedup();
    accepted.truncate(held::FINDINGS_MAX);
    claims.sort_unstable();
    claims.dedup();
    (accepted, claims)
}

impl Finding {
    fn warning(text: impl Into<String>) -> Self {
        Self {
            verdict: Verdict::Harmful,
            text: text.into(),
            hold: Hold::Warning,
        }
    }

    fn unknown(text: impl Into<String>) -> Self {
        Self {
            verdict: Verdict::Unknown,
            ..Self::warning(text)
        }
    }

    fn unread(question: &str, why: &str) -> Self {
        Self {
            verdict: Verdict::Unread(why.to_owned()),
            ..Self::warning(question)
        }
    }

    fn holding(self, hold: Hold) -> Self {
        Self { hold, ..self }
    }
}

/// Judges what was read. Checks reach their readings only through this, so that a failed read is always a finding.
fn judge<T>(
    reading: &Reading<T>,
    question: &str,
    check: impl FnOnce(&T) -> Vec<Finding>,
) -> Vec<Finding> {
    match reading {
        Ok(value) => check(value),
        Err(why) => vec![Finding::unread(question, why)],
    }
}

/// Joins the findings that differ only in their machine.
fn by_machine(all: impl IntoIterator<Item = (String, Finding)>) -> Vec<Finding> {
    let mut groups: Vec<(Finding, Vec<String>)> = Vec::new();
    for (machine, finding) in all {
        match groups.iter_mut().find(|(known, _)| *known == finding) {
            Some((_, machines)) => machines.push(machine),
            None => groups.push((finding, vec![machine])),
        }
    }
    let named = |(finding, machines): (Finding, Vec<String>)| Finding {
        text: format!("{}: {}", listed(&machines), finding.text),
        ..finding
    };
    groups.into_iter().map(named).collect()
}
