//! Assesses the state of machines, clusters and Ichor itself, for people to read [one-state].
//!
//! Lists, `show`, `ichor status` and the web UI all get the state from an [`Inventory`], so they
//! agree with each other. The conditions of an object are not enough: they go stale when the
//! controller stops, and they do not say that a machine was powered off on purpose.

mod activities;
mod agenda;
pub mod alerts;
mod brief;
mod cluster;
mod controller;
mod failed_change;
mod inventory;
mod machine;
pub mod operation;
mod remedies;
mod standing;
mod step;
mod summary;
#[cfg(test)]
mod tests;
mod warnings;
pub mod watch;

pub use activities::Activities;
pub use agenda::{Agenda, Appointment};
pub use brief::{Brief, briefs};
pub use cluster::ClusterDigest;
pub(crate) use cluster::SpecMatch;
pub use controller::{Installation, LEADER_LEASE, controller_not_known};
pub use failed_change::FailedChange;
pub use inventory::{Digest, Inventory};
pub use machine::{MachineDigest, awaits_approval, cause_log};
pub use remedies::{operation_steps, revert, unreported};
pub use standing::Standing;
pub use step::{Dialog, Step, is_plain, sentences};
pub use summary::Summary;

use k8s_openapi::jiff::Timestamp;
use serde::Serialize;

/// The state of an object, ordered from the most urgent to the least urgent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum Level {
    /// The object has a fault. Ichor may still retry.
    Broken,
    /// The object cannot be read, or its status is stale.
    NotKnown,
    /// The object waits for manual action.
    Waiting,
    /// An operation has powered off the machine.
    PoweredOff,
    /// Ichor is changing the object, or the change waits for its turn.
    InProgress,
    /// The object is ready, or has completed.
    Working,
    /// Ichor does nothing with the object.
    Inactive,
}

impl Level {
    fn word(self) -> &'static str {
        match self {
            Self::Broken => "Broken",
            Self::NotKnown => "NotKnown",
            Self::Waiting => "Waiting",
            Self::PoweredOff => "PoweredOff",
            Self::InProgress => "InProgress",
            Self::Working => WORKING,
            Self::Inactive => "Inactive",
        }
    }
}

/// The [`Assessment::word`] of an object that waits for a maintenance window.
pub const SCHEDULED: &str = "Scheduled";
/// The [`Assessment::word`] of an object that works, and waits for nothing.
pub const WORKING: &str = "Working";
/// The [`Assessment::word`] of an operation that waits, and continues by itself afterwards.
pub const DELAYED: &str = "Delayed";
/// The [`Assessment::word`] of an operation whose findings a person has to confirm.
pub const UNCONFIRMED: &str = "Unconfirmed";

/// A state with its cause. The texts may come from machines, and are not escaped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Assessment {
    /// The state.
    #[serde(rename = "state")]
    pub level: Level,
    /// One word for programs, such as the reason of the condition `Ready`.
    pub reason: String,
    /// The cause, followed by the remedy if the condition's message has one. May be empty.
    pub message: String,
    /// The state as one word, for piped lists and the API of the web UI. This is the name of the
    /// level, unless [`Self::called`] has set a more exact word.
    #[serde(skip)]
    pub word: &'static str,
    /// The cause alone, if `message` also contains a remedy or other details.
    #[serde(skip)]
    cause: Option<String>,
    /// Whether the fault has just begun, so that an operation may explain it. For a controller that
    /// still counts as running, the fault is an expired Lease.
    #[serde(skip)]
    is_recent: bool,
}

impl Assessment {
    /// Creates an assessment.
    pub fn new(level: Level, reason: &str, message: impl Into<String>) -> Self {
        Self {
            level,
            reason: reason.to_owned(),
            message: message.into(),
            word: level.word(),
            cause: None,
            is_recent: false,
        }
    }

    /// Creates the assessment of an object that has no condition `Ready` yet.
    pub fn unreported() -> Self {
        let text = "Ichor has not reported anything yet";
        Self::new(Level::InProgress, machine::UNREPORTED, text)
    }

    /// Whether this is the state of a control plane that cannot join etcd until a person acts.
    fn is_blocked_join(&self) -> bool {
        self.level == Level::Waiting && self.reason == ichor_crds::conditions::machine::JOINING
    }

    /// Replaces [`Self::word`] with a more exact word than the name of the level.
    #[must_use]
    pub fn called(self, word: &'static str) -> Self {
        Self { word, ..self }
    }

    /// Sets the cause without the remedy, for views that show the next steps separately.
    #[must_use]
    pub fn because(self, cause: impl Into<String>) -> Self {
        Self {
            cause: Some(cause.into()),
            ..self
        }
    }

    /// Returns the cause without the remedy, or the whole message if no separate cause is set.
    pub fn cause(&self) -> &str {
        self.cause.as_deref().unwrap_or(&self.message)
    }

    /// Returns the state in words that fit into a sentence, such as `powered off`.
    pub fn in_words(&self) -> String {
        if self.reason == cluster::PARTLY_POWERED_OFF {
            return "partly powered off".to_owned();
        }
        if self.word == Level::Waiting.word() {
            return "waiting for manual action".to_owned();
        }
        if self.word == Level::Working.word() {
            return "healthy".to_owned();
        }
        spaced(self.word)
    }
}

/// Turns `TryingAPIServer` into `trying API server`.
fn spaced(name: &str) -> String {
    let mut text = String::new();
    let mut letters = name.chars().peekable();
    while let Some(letter) = letters.next() {
        let starts_word =
            letter.is_uppercase() && letters.peek().is_some_and(char::is_ascii_lowercase);
        let follows_word = letter.is_uppercase() && text.ends_with(char::is_lowercase);
        if (starts_word || follows_word) && !text.is_empty() {
            text.push(' ');
        }
        text.push(if starts_word {
            letter.to_ascii_lowercase()
        } else {
            letter
        });
    }
    text
}

/// An entry in the list of objects that need attention or have work in progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Item {
    /// The kind of the objects, or `Controller` or `Webhook`.
    pub kind: &'static str,
    /// The names of the objects. The machines of a cluster share an item if they have the same
    /// state and reason.
    pub names: Vec<String>,
    /// The cluster to which the objects belong, or an empty string if there is none.
    pub cluster: String,
    /// What the item is about, such as `Backup nightly`.
    pub subject: String,
    /// The state of the objects.
    #[serde(flatten)]
    pub assessment: Assessment,
}

/// Formats a time to the minute: `2026-12-01 12:04 UTC`
pub fn minute(time: Timestamp) -> String {
    time.strftime("%F %H:%M UTC").to_string()
}
