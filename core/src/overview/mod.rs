//! Says how machines, clusters and Ichor itself are, for a person [one-state]. Lists, `show`, `ichor status` and the page all ask an
//! [`Inventory`], so they agree.
//!
//! The conditions of an object are not enough for that: they stay as they are when the controller stops, and they do not say that a machine
//! was switched off on purpose.

mod activities;
mod agenda;
mod brief;
mod cluster;
mod controller;
mod failed_change;
mod inventory;
mod machine;
pub mod operation;
mod remedies;
#[cfg(test)]
mod remedies_tests;
mod standing;
mod step;
#[cfg(test)]
mod tests;
mod warnings;

pub use activities::Activities;
pub use agenda::{Agenda, Appointment};
pub use brief::{Brief, briefs};
pub use cluster::{ClusterDigest, SpecMatch};
pub use controller::{Installation, LEADER_LEASE, controller_not_known};
pub use failed_change::FailedChange;
pub use inventory::{Digest, Inventory};
pub use machine::{MachineDigest, awaits_approval, cause_log};
pub use remedies::{operation_steps, revert, unreported};
pub use standing::Standing;
pub use step::{Dialog, Step, is_plain, sentences};

use k8s_openapi::jiff::Timestamp;
use serde::Serialize;

/// How something is. The most urgent state comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum Level {
    /// It has a fault. Ichor may still try again.
    Broken,
    /// It cannot be read, or its status is old.
    NotKnown,
    /// It waits for a person.
    Waiting,
    /// An operation has switched it off.
    PoweredOff,
    /// Ichor is changing it, or waits for its turn.
    InProgress,
    /// It is ready, or completed.
    Working,
    /// Ichor does nothing with it.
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
            Self::Working => "Working",
            Self::Inactive => "Inactive",
        }
    }
}

/// The word for what waits for a maintenance window.
pub const SCHEDULED: &str = "Scheduled";

/// A state with its cause. The texts may come from machines, and are not escaped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Assessment {
    /// The state.
    #[serde(rename = "state")]
    pub level: Level,
    /// One word for programs, such as the reason of the condition `Ready`.
    pub reason: String,
    /// The cause, and the remedy if a condition has one. It may be empty.
    pub message: String,
    /// The state in piped lists and the API of the page. It is the name of the level, or a more exact one.
    #[serde(skip)]
    pub word: &'static str,
    /// The cause alone, if the message says more.
    #[serde(skip)]
    cause: Option<String>,
    /// Whether the fault has just begun, so that an operation may explain it.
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

    /// Gives the state a more exact word.
    #[must_use]
    pub fn called(self, word: &'static str) -> Self {
        Self { word, ..self }
    }

    /// Sets the cause, for views that offer the remedy themselves.
    #[must_use]
    pub fn because(self, cause: impl Into<String>) -> Self {
        Self {
            cause: Some(cause.into()),
            ..self
        }
    }

    /// Returns that cause, or else the message.
    pub fn cause(&self) -> &str {
        self.cause.as_deref().unwrap_or(&self.message)
    }

    /// Returns the word as a part of a sentence.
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
        text.extend(((starts_word || follows_word) && !text.is_empty()).then_some(' '));
        text.push(if starts_word {
            letter.to_ascii_lowercase()
        } else {
            letter
        });
    }
    text
}

/// An entry in the list of everything that is not simply working.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Item {
    /// The kind of the objects, or `Controller` or `Webhook`.
    pub kind: &'static str,
    /// The names of the objects. The machines of a cluster share an item if they have the same state and reason.
    pub names: Vec<String>,
    /// The cluster to which the objects belong. It may be empty.
    pub cluster: String,
    /// What the item is about, such as `Backup nightly`.
    pub subject: String,
    /// How it is.
    #[serde(flatten)]
    pub assessment: Assessment,
}

impl Item {
    /// Returns the subject for people. JSON keeps the released one of a reclaim, but a reset is another command.
    pub fn subject_in_words(&self) -> String {
        if self.kind == inventory::RECLAIM {
            self.subject.replacen("Reset", "Reclaim", 1)
        } else {
            self.subject.clone()
        }
    }
}

/// Formats a time to the minute: `2026-12-01 12:04 UTC`
pub fn minute(time: Timestamp) -> String {
    time.strftime("%F %H:%M UTC").to_string()
}
