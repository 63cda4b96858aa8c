//! One entry of a history, and its details as text.

use crate::actions::text::rows::{Row, Values, paragraph, visible};
use ichor_core::common::requester::Requester;
use ichor_core::overview::Level;
use ichor_crds::{ChangeContent, ChangedSetting, Edit, EditAction, SourceKind};
use k8s_openapi::jiff::Timestamp;
use serde::Serialize;
use std::num::NonZero;

/// Something that has happened. Its JSON is the output of `ichor history`. The texts are not escaped.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Entry {
    /// Identifies the entry in its cluster. An operation or a reclaim has the name of its object.
    pub id: String,
    /// What kind of event it is.
    pub kind: Kind,
    /// When it was requested, or else when Ichor first saw it.
    pub time: Timestamp,
    /// What has happened, in a few words.
    pub title: String,
    /// The Kubernetes user names of the known authors.
    pub users: Vec<String>,
    /// The authors, for people.
    #[serde(skip)]
    pub author: Option<String>,
    /// The outcome in one word.
    pub outcome: String,
    /// How good the outcome is.
    #[serde(skip)]
    pub level: Level,
    /// How far it has come, such as `2 of 5`, unless it has ended as it should.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress: Option<String>,
    /// Why it has failed, or what it waits for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// The annotation `kubernetes.io/change-cause`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    /// The edits and settings of a change or a correction.
    #[serde(flatten)]
    pub content: ChangeContent,
    /// The version before an upgrade.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from_version: Option<String>,
    /// The target of an upgrade.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to_version: Option<String>,
    /// The changes that an operation has brought with its reboots.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<Delivered>,
    /// The last resume of an operation, or the confirmation of a reclaim.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub decision: Option<Decision>,
    /// What has happened on each machine, in that order.
    pub machines: Vec<OnMachine>,
    /// Number of other machines that got the change. Their times were deleted with them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub removed_machines: Option<NonZero<usize>>,
}

/// The kinds of entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Kind {
    /// A change of the configuration.
    Change,
    /// A correction of drift.
    Correction,
    /// The approval or adoption of a machine.
    Approval,
    /// A TalosOperation.
    Operation,
    /// A MachineReclaim.
    Reclaim,
}

/// A change that came with the reboots of an operation.
#[derive(Clone, Debug, Serialize)]
pub struct Delivered {
    /// The ID of its entry.
    pub id: String,
    /// Its edits and its first setting.
    pub description: String,
}

impl Delivered {
    fn in_words(&self) -> String {
        format!("{} ({})", self.id, self.description)
    }
}

/// Who has let a request go on, and when.
#[derive(Clone, Debug, Serialize)]
pub struct Decision {
    /// The Kubernetes user name.
    pub by: String,
    /// The time of the decision.
    pub at: Timestamp,
}

/// What an entry has meant for one machine.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct OnMachine {
    /// The name of the TalosMachine.
    pub name: String,
    /// Its host name, if that is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hostname: Option<String>,
    /// When the machine got the change, or when the work on it ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<Timestamp>,
    /// The outcome on this machine, in a word or two.
    pub state: String,
    /// The version that it ran before an upgrade.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from_version: Option<String>,
}

impl OnMachine {
    /// Returns the host name, or else the name of the object.
    pub fn label(&self) -> &str {
        self.hostname.as_ref().unwrap_or(&self.name)
    }

    /// Returns the outcome on the machine, such as `done, from v1.14.2`.
    pub fn outcome(&self) -> String {
        match &self.from_version {
            Some(version) => format!("{}, from {version}", self.state),
            None => self.state.clone(),
        }
    }
}

impl Entry {
    /// Creates an entry that has ended as it should, and has no author and no details.
    pub(super) fn new(
        kind: Kind,
        id: String,
        time: Timestamp,
        title: String,
        outcome: &str,
    ) -> Self {
        Self {
            id,
            kind,
            time,
            title,
            users: Vec::new(),
            author: None,
            outcome: outcome.to_owned(),
            level: Level::Working,
            progress: None,
            message: None,
            cause: None,
            content: ChangeContent::default(),
            from_version: None,
            to_version: None,
            changes: Vec::new(),
            decision: None,
            machines: Vec::new(),
            removed_machines: None,
        }
    }

    /// Sets the authors from their Kubernetes user names.
    pub(super) fn by(mut self, mut users: Vec<String>) -> Self {
        users.sort_unstable();
        users.dedup();
        let words: Vec<_> = users.iter().map(|user| user_in_words(user)).collect();
        self.author = (!words.is_empty()).then(|| words.join(", "));
        self.users = users;
        self
    }

    /// Returns the outcome with the progress, such as `Pending, 2 of 5`.
    pub fn outcome_with_progress(&self) -> String {
        match &self.progress {
            Some(progress) => format!("{}, {progress}", self.outcome),
            None => self.outcome.clone(),
        }
    }

    /// Returns what a list says after the title: the first setting or the reason for a reboot, the decision, and the cause.
    pub fn summary(&self) -> String {
        let decision = self.decision.as_ref().map(|decision| {
            format!(
                "{} by {}",
                self.decision_label(),
                user_in_words(&decision.by)
            )
        });
        let cause = self.cause.as_ref().map(|cause| format!("\"{cause}\""));
        let reason = self
            .changes
            .last()
            .map(|change| format!("for {}", change.in_words()));
        let parts = [first_setting(&self.content), reason, decision, cause];
        Vec::from_iter(parts.into_iter().flatten()).join("; ")
    }

    fn decision_label(&self) -> &'static str {
        if self.kind == Kind::Reclaim {
            "confirmed"
        } else {
            "resumed"
        }
    }

    /// Returns the details, without the machines. Hidden characters are escaped.
    pub fn details(&self) -> Vec<Row> {
        let mut edits: Vec<_> = self.content.edits.iter().map(signed_edit).collect();
        if self.content.has_more_edits {
            edits.push("and more objects".to_owned());
        }
        let mut settings: Vec<_> = self.content.settings.iter().map(setting).collect();
        if self.content.has_more_settings {
            settings.push("and more settings".to_owned());
        }
        let decision = self.decision.iter().map(|decision| {
            let user = user_in_words(&decision.by);
            format!("by {user}, {}", second(decision.at))
        });
        let removed = self.removed_machines.map(|count| match count.get() {
            1 => "1 machine that got the change and was removed later".to_owned(),
            _ => format!("{count} machines that got the change and were removed later"),
        });
        let mut rows = vec![
            lines("note", self.cause.iter().cloned()),
            lines("edits", edits),
            lines("settings", settings),
            lines(self.decision_label(), decision),
            lines("not listed", removed),
        ];
        rows.retain(|row| row.values != Values::Separate(Vec::new()));
        rows.extend(self.delivered_row());
        rows.extend(self.message.as_ref().map(|text| paragraph("message", text)));
        rows
    }

    /// Returns the row that says why an operation reboots machines.
    pub(super) fn delivered_row(&self) -> Option<Row> {
        let changes = self.changes.iter().map(Delivered::in_words);
        (!self.changes.is_empty()).then(|| lines("delivers", changes))
    }

    /// Returns all that is known about the entry. Hidden characters are escaped.
    pub fn rows(&self) -> Vec<Row> {
        let author = self.author.as_deref().unwrap_or("not known");
        let mut rows = vec![
            lines("what", [self.title.clone()]),
            lines("when", [second(self.time)]),
            lines("who", [author.to_owned()]),
            lines("outcome", [self.outcome_with_progress()]),
        ];
        rows.extend(self.details());
        let machines = self.machines.iter().map(|machine| {
            let text = match machine.time {
                Some(time) => format!("{}   {}", second(time), machine.outcome()),
                None => machine.outcome(),
            };
            (visible(machine.label()), visible(&text))
        });
        rows.push(Row {
            label: "machines",
            values: Values::Described(machines.collect()),
        });
        rows
    }
}

fn lines(label: &'static str, lines: impl IntoIterator<Item = String>) -> Row {
    let values = lines.into_iter().map(|line| visible(&line)).collect();
    Row { label, values }
}

fn user_in_words(user: &str) -> String {
    Requester::named(user).in_words()
}

fn second(time: Timestamp) -> String {
    time.strftime("%F %T UTC").to_string()
}

/// `patch inotify edited`
pub(super) fn edit(edit: &Edit) -> String {
    let name = &edit.name;
    let object = match edit.kind {
        SourceKind::Cluster => "cluster spec".to_owned(),
        SourceKind::Machine => "machine spec".to_owned(),
        SourceKind::Labels => "machine labels".to_owned(),
        SourceKind::Patch => format!("patch {name}"),
        SourceKind::Storage => format!("storage {name}"),
        SourceKind::Other => return "configuration changed".to_owned(),
    };
    match edit.action {
        EditAction::Added => format!("{object} added"),
        EditAction::Edited => format!("{object} edited"),
        EditAction::SecretEdited => format!("Secret of {object} edited"),
        EditAction::Removed => format!("{object} removed"),
    }
}

/// `patch inotify edited by bob`
fn signed_edit(signed: &Edit) -> String {
    match &signed.by {
        Some(user) => format!("{} by {}", edit(signed), user_in_words(user)),
        None => edit(signed),
    }
}

/// `machine.sysctls.vm.swappiness: 10`
fn setting(setting: &ChangedSetting) -> String {
    match &setting.value {
        _ if setting.removed => format!("{} removed", setting.path),
        Some(value) => format!("{}: {value}", setting.path),
        None => setting.path.clone(),
    }
}

/// `machine.sysctls.vm.swappiness: 10, and 2 more settings`
pub(super) fn first_setting(content: &ChangeContent) -> Option<String> {
    let (first, others) = content.settings.split_first()?;
    let first = setting(first);
    Some(match others.len() {
        _ if content.has_more_settings => format!("{first}, and more settings"),
        0 => first,
        1 => format!("{first}, and 1 more setting"),
        count => format!("{first}, and {count} more settings"),
    })
}
