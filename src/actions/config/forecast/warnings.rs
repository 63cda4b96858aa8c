//! Tells the warnings that a commit adds from those that the old objects had.

use super::Report;
use super::state::{MACHINE, called};
use ichor_core::common::warning::{Warning, WarningKind};
use ichor_webhook::DryRun;
use serde_json::Value;

/// An object whose spec the commit creates or changes.
pub(super) struct Edited<'a> {
    /// Null for a new object.
    pub(super) stored: &'a Value,
    pub(super) file: &'a Value,
    /// The warnings about the edit among the old objects; `None` if admission refuses it there.
    pub(super) alone: Option<Vec<Warning>>,
}

/// The warnings of admission about the edited objects.
#[derive(Default)]
pub(super) struct Warnings {
    /// Each with the name of its object.
    added: Vec<(String, Warning)>,
    known: Vec<(String, Warning)>,
    /// Those of the pruned objects, once they are needed. A new object may be a renamed one.
    of_pruned: Option<Vec<Warning>>,
}

impl Warnings {
    /// Adds the warnings about an edit among the new objects. `before` is admission among the old ones.
    pub(super) async fn add(
        &mut self,
        edit: &Edited<'_>,
        texts: &[Warning],
        before: &DryRun,
        pruned: &[&Value],
    ) {
        if texts.is_empty() {
            return;
        }
        if edit.stored.is_null() && self.of_pruned.is_none() {
            self.of_pruned = Some(on_creation(before, pruned).await);
        }
        let mut known = if edit.stored.is_null() {
            self.of_pruned.clone().unwrap_or_default()
        } else {
            on_creation(before, &[edit.stored]).await
        };
        // Among the new objects, "as before" may mean another edit of this commit, so only the old ones can confirm it.
        // For a machine that joins, the problems of its patches are new.
        if edit.file["kind"] != MACHINE || edit.stored["spec"]["approval"] == "Approved" {
            let alone = edit.alone.iter().flatten();
            let confirmed = alone.filter(|old| {
                matches!(old.kind, WarningKind::AsBefore | WarningKind::StillInvalid)
            });
            known.extend(confirmed.cloned());
        }
        for text in texts {
            let line = (called(edit.file), text.clone());
            if known.contains(text) {
                self.known.push(line);
            } else {
                self.added.push(line);
            }
        }
    }

    /// Reports the added warnings. The one about the Talos API has the same text for any roles and namespaces, so the predicted settings decide.
    pub(super) fn report(self, report: &mut Report) {
        let groups = report.clusters.iter().flat_map(|cluster| &cluster.groups);
        let changes_access = groups
            .flat_map(|group| &group.change.settings)
            .any(|setting| setting.new.is_some() && setting.path.contains("TalosAPIAccess"));
        let mut known = self.known;
        known.retain(|(_, warning)| changes_access && warning.kind == WarningKind::ApiAccess);
        for (object, warning) in self.added.into_iter().chain(known) {
            let line = format!("{object}: {warning}");
            let groups = report.clusters.iter().flat_map(|cluster| &cluster.groups);
            let mut errors = groups.filter_map(|group| group.change.error.as_deref());
            if errors.any(|error| error.ends_with(&warning.text)) {
                report.repeated.insert(line.clone());
            }
            report.warnings.insert(line);
        }
    }
}

/// Returns the warnings that stored objects would get as new ones. A refused object has none, so it hides no warning.
async fn on_creation(admission: &DryRun, objects: &[&Value]) -> Vec<Warning> {
    let mut warnings = Vec::new();
    for &object in objects {
        warnings.extend(
            admission
                .judge(&Value::Null, &mut object.clone())
                .await
                .unwrap_or_default(),
        );
    }
    warnings
}
