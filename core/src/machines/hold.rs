//! The reason why a machine is not ready, and when to check it again.

use super::Facts;
use crate::Next;
use crate::cluster::roles::Suggestion;
use ichor_crds::conditions::READY;
use ichor_crds::{RiskyChange, TalosMachine, TalosMachineStatus, condition};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use std::time::Duration;

/// The reason why a machine is not ready.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hold {
    /// Reason of the condition `Ready`.
    pub reason: &'static str,
    /// Message of the condition, in Ichor's own words.
    pub message: String,
    /// Whether only a person can change it.
    pub needs_person: bool,
    /// When the machine is reconciled again.
    pub next: Next,
    /// The changes that a person must accept.
    pub awaits: Vec<RiskyChange>,
    /// Whether a reboot should wait for the end of the hold.
    pub outlook: Outlook,
}

/// Whether a hold ends without a person [send-with-reboot].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outlook {
    /// It ends, or turns into a lasting one, within a known time.
    EndsByItself,
    /// It usually ends within seconds, but may last.
    MayEnd,
    /// It lasts until a person acts.
    Lasts,
}

impl Hold {
    /// Waits for a problem that may resolve itself (record 0060).
    pub fn time(reason: &'static str, message: impl Into<String>, again: Duration) -> Self {
        Self {
            reason,
            message: message.into(),
            needs_person: false,
            next: Next::After(again),
            awaits: Vec::new(),
            outlook: Outlook::MayEnd,
        }
    }

    /// Waits for a person to edit the TalosMachine, which triggers a reconcile.
    pub fn person(reason: &'static str, message: impl Into<String>) -> Self {
        Self {
            reason,
            message: message.into(),
            needs_person: true,
            next: Next::OnEvent,
            awaits: Vec::new(),
            outlook: Outlook::Lasts,
        }
    }

    /// Replaces the outlook.
    #[must_use]
    pub fn with_outlook(self, outlook: Outlook) -> Self {
        Self { outlook, ..self }
    }

    /// Appends the message of another hold. The reason is kept, because others must not rely on a machine that is not running.
    #[must_use]
    pub fn with_message_from(self, other: &Self) -> Self {
        Self {
            message: format!("{}; {}", self.message, other.message),
            needs_person: other.needs_person,
            awaits: other.awaits.clone(),
            ..self
        }
    }

    /// Also checks again after an interval, because a person may change something that is not watched, such as the machine itself.
    #[must_use]
    pub fn with_recheck(self, again: Duration) -> Self {
        Self {
            next: Next::After(again),
            ..self
        }
    }
}

/// Returns the command that approves the machine, with the suggested role if it has none.
pub(super) fn approve(machine: &TalosMachine, suggestion: Suggestion) -> String {
    match machine.spec.role {
        Some(_) => approve_again(machine),
        None => approve_with(machine, &format!(" --role {}", suggestion.role())),
    }
}

/// Returns the command that approves a machine which has a role already.
pub(super) fn approve_again(machine: &TalosMachine) -> String {
    approve_with(machine, "")
}

fn approve_with(machine: &TalosMachine, flags: &str) -> String {
    let (name, namespace) = (machine.name_any(), machine.namespace().unwrap_or_default());
    format!("ichor machine approve {name}{flags} -n {namespace}")
}

/// Sets the condition `Ready`.
pub(super) fn set_ready(
    status: &mut TalosMachineStatus,
    machine: &TalosMachine,
    ready: bool,
    reason: &str,
    message: &str,
    now: Timestamp,
) {
    let generation = machine.metadata.generation;
    status.observed_generation = generation;
    let conditions = &mut status.conditions;
    condition(conditions, READY, ready, reason, message, generation, now);
}

/// Sets a condition to a status, a reason and a message, or removes it.
pub(super) fn set_condition(
    status: &mut TalosMachineStatus,
    facts: &Facts,
    kind: &str,
    value: Option<(bool, &str, &str)>,
) {
    let Some((is_true, reason, text)) = value else {
        return status.conditions.retain(|one| one.type_ != kind);
    };
    let generation = facts.machine.metadata.generation;
    condition(
        &mut status.conditions,
        kind,
        is_true,
        reason,
        text,
        generation,
        facts.now,
    );
}
