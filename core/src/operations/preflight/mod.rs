//! The checks before an operation touches a machine [unknown-is-not-safe].
//!
//! Each check is a pure function of the plan and of what was read from the cluster. It passes by
//! returning no [`Finding`]. The command line and the web UI show the findings of the whole plan.
//! The controller runs the same checks for each batch, and [`hold`] stops the batch until a person
//! has accepted the findings that require it.

mod agreement;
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
mod pending;
mod request;
mod source;
#[cfg(test)]
mod tests;

pub use agreement::{
    ConsentEntries, check_accepted_setting, check_confirmed_claim, consent, consent_of_script,
};
pub use boot::{boot_consent, needs_time_servers};
pub use components::Components;
pub(crate) use data::losses;
pub use data::{impact_findings, snapshot_findings};
pub use facts::{Facts, Reading, Readings, RunningEndpoint};
pub(crate) use held::is_held;
pub use held::{accepted, hold, needs_preflight, unaccepted, unconfirmed_claims};
pub(crate) use images::image_change_findings;
pub use images::overlay_change;
pub use pending::is_about_to_arrive;
pub(crate) use pending::is_about_to_need_reboot;
pub use source::BootSource;

use crate::common::text::listed;
use ichor_crds::Acceptance;

type Check = fn(&Facts<'_>, &Readings) -> Vec<Finding>;

/// The checks, in the order in which a plan shows their findings. Data loss comes last, so that it
/// appears right above the prompt for confirmation.
const CHECKS: [Check; 43] = [
    request::downgrade,
    request::reset_without_wipe,
    kubernetes::removed_apis,
    kubernetes::components,
    request::breaking_changes,
    request::etcd,
    endpoint::lost_in_spec,
    endpoint::still_in_use,
    endpoint::dns_name_unchecked,
    request::unexpected_effects,
    gates::window,
    gates::health_checks,
    gates::storage,
    drain::forbidden_pods,
    drain::drains_by_talos,
    request::machines_left_out,
    images::warnings,
    images::ignored_arguments,
    images::pending_arguments,
    images::lost_parts,
    boot::unrendered_changes,
    boot::failing_controllers,
    boot::time_servers,
    boot::switch_to_nts,
    boot::new_release,
    boot::tpm_volumes,
    boot::floating_addresses,
    boot::time_servers_of_restore,
    pending::settings_first,
    pending::blocked_changes,
    pending::claimed_changes,
    pending::installed_versions,
    pending::etcd_of_only_control_plane,
    pending::control_plane_first,
    pending::not_yet_pending,
    pending::power_offs,
    drain::last_healthy_node,
    drain::closed_budgets,
    drain::storage_guards,
    data::stopped_guests,
    data::last_control_plane,
    data::lost_disks,
    data::lost_claims,
];

/// A problem that a check has found, or a question that it could not answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// How certain the problem is.
    pub verdict: Verdict,
    /// The affected objects and the remedy. For [`Verdict::Unread`], this is the question that
    /// could not be answered. Invisible characters are not escaped yet.
    pub text: String,
    /// What the operation needs before it goes on.
    pub hold: Hold,
}

/// The result of a check that has not passed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The operation does harm, or is delayed.
    Harmful,
    /// The facts do not show that the operation is safe.
    Unknown,
    /// The facts could not be read, for this reason.
    Unread(String),
}

/// What an operation needs before it goes on in spite of a finding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hold {
    /// The operation goes on, and the finding is only a warning.
    Warning,
    /// The operation pauses. The finding cannot be accepted, so the request or the cluster has to
    /// change.
    Refused,
    /// The operation waits until the facts can be read.
    UntilRead,
    /// The operation waits until a pending change can be checked and staged, or is blocked.
    UntilChanged,
    /// The operation waits for these entries in `spec.accept`.
    UntilAccepted(Vec<Acceptance>),
    /// The operation waits for these entries in `spec.confirmDataLoss`.
    UntilConfirmed(Vec<String>),
}

/// Runs all checks.
pub fn findings(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    CHECKS
        .iter()
        .flat_map(|check| check(facts, readings))
        .collect()
}

/// Returns the messages for these findings. The questions that could not be answered come first,
/// joined into one message for each reason.
pub fn texts(findings: &[Finding]) -> Vec<String> {
    let mut questions_by_reason: Vec<(&String, Vec<String>)> = Vec::new();
    let mut texts = Vec::new();
    for finding in findings {
        let text = finding.text.clone();
        match &finding.verdict {
            Verdict::Harmful | Verdict::Unknown => texts.push(text),
            Verdict::Unread(why) => match questions_by_reason
                .iter_mut()
                .find(|(known, _)| *known == why)
            {
                Some((_, questions)) => questions.push(text),
                None => questions_by_reason.push((why, vec![text])),
            },
        }
    }
    let not_checked = questions_by_reason
        .iter()
        .map(|(why, questions)| format!("not checked ({why}): {}", questions.join("; ")));
    not_checked.chain(texts).collect()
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

/// Runs `check` on a successful reading. A failed reading becomes a finding that names the open
/// `question`, so that it never counts as a passed check.
fn check_reading<T>(
    reading: &Reading<T>,
    question: &str,
    check: impl FnOnce(&T) -> Vec<Finding>,
) -> Vec<Finding> {
    match reading {
        Ok(value) => check(value),
        Err(why) => vec![Finding::unread(question, why)],
    }
}

/// Merges equal findings of several machines into one finding that begins with their names.
fn by_machine(findings: impl IntoIterator<Item = (String, Finding)>) -> Vec<Finding> {
    let mut groups: Vec<(Finding, Vec<String>)> = Vec::new();
    for (machine, finding) in findings {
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
