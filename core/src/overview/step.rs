//! Defines a next step: one thing that a person can do, with its command and its dialog in the web
//! UI [remedies-are-values].

use crate::cluster::dead_members::Advice;
use crate::common::text::ichor_command;
use ichor_crds::OperationKind;

/// A next step. Its text may come from machines, and is not escaped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// What to do, or what the command is for.
    pub text: String,
    command: Option<Command>,
    /// What the web UI opens instead of the command.
    pub dialog: Option<Dialog>,
}

/// The arguments of a command, without the namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Command {
    Ichor(String),
    Kubectl(String),
    /// A whole command line, which needs no namespace.
    Line(String),
}

/// A part of the web UI that carries out a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Dialog {
    /// Accepts the changes that wait.
    Accept,
    /// Finds and approves machines.
    AddMachine,
    /// Creates a backup.
    Backup,
    /// Defragments etcd.
    Defragment,
    /// Deletes the patch with this name.
    DeletePatch(String),
    /// Edits or deletes the patch with this name.
    Patch(String),
    /// Reboots the machines that need it.
    Reboot,
    /// Writes the running versions into the cluster's spec.
    SaveVersions,
    /// Accepts `stage`, and nothing else.
    Stage,
    /// Accepts `tryAgain`, and nothing else.
    TryAgain,
    /// Starts a rollout of this kind. The string is the target version, or empty if there is none.
    Upgrade(OperationKind, String),
}

impl Step {
    /// Creates a step that has no command.
    pub fn say(text: impl Into<String>) -> Self {
        Self {
            text: text.into(),
            command: None,
            dialog: None,
        }
    }

    /// Creates a step with a command of `ichor`.
    pub fn ichor(text: impl Into<String>, arguments: impl Into<String>) -> Self {
        let command = Some(Command::Ichor(arguments.into()));
        Self {
            command,
            ..Self::say(text)
        }
    }

    /// Creates a step with a command of `kubectl`.
    pub(super) fn kubectl(text: impl Into<String>, arguments: impl Into<String>) -> Self {
        let command = Some(Command::Kubectl(arguments.into()));
        Self {
            command,
            ..Self::say(text)
        }
    }

    /// Creates a step with a command of `talosctl`.
    pub(super) fn talosctl(text: impl Into<String>, arguments: &str) -> Self {
        let command = Some(Command::Line(format!("talosctl {arguments}")));
        Self {
            command,
            ..Self::say(text)
        }
    }

    /// Sets the dialog that the web UI opens for this step.
    pub(super) fn opens(mut self, dialog: Dialog) -> Self {
        self.dialog = Some(dialog);
        self
    }

    /// Returns the command for the objects in this namespace.
    pub fn command(&self, namespace: &str) -> Option<String> {
        Some(match self.command.as_ref()? {
            Command::Ichor(arguments) => ichor_command(arguments, namespace),
            Command::Kubectl(arguments) => format!("kubectl {arguments} -n {namespace}"),
            Command::Line(line) => line.clone(),
        })
    }

    /// Returns the step as one line, such as `To continue: ichor operation resume reboot-x7k2p9wd`.
    pub fn sentence(&self, namespace: &str) -> String {
        match self.command(namespace) {
            Some(command) => format!("{}: {command}", self.text),
            None => format!("{}.", self.text),
        }
    }
}

impl From<Advice> for Step {
    fn from(advice: Advice) -> Self {
        Self {
            command: advice.command.map(Command::Line),
            ..Self::say(advice.text)
        }
    }
}

/// Returns one line for each step.
pub fn sentences(steps: &[Step], namespace: &str) -> String {
    let lines: Vec<_> = steps.iter().map(|step| step.sentence(namespace)).collect();
    lines.join("\n")
}

/// Whether a text from a machine is safe to put into a command: every shell reads it as one
/// argument, and it is not a flag.
pub fn is_plain(word: &str) -> bool {
    word.starts_with(|first: char| first.is_ascii_alphanumeric())
        && word
            .chars()
            .all(|letter| letter.is_ascii_alphanumeric() || "-_.:".contains(letter))
}
