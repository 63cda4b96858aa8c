//! Tells the warnings that a commit adds from those that the old objects had.

use super::Report;
use super::state::{MACHINE, called};
use crate::actions::validate::API_ACCESS;
use ichor_webhook::DryRun;
use serde_json::Value;

/// How the warnings about problems of stored objects begin.
const AS_BEFORE: [&str; 2] = ["as before: ", "the stored patch was already invalid"];

/// An object whose spec the commit creates or changes.
pub(super) struct Edited<'a> {
    /// Null for a new object.
    pub(super) stored: &'a Value,
    pub(super) file: &'a Value,
    /// The warnings about the edit among the old objects; `None` if admission refuses it there.
    pub(super) alone: Option<Vec<String>>,
}

/// The warnings of admission about the edited objects.
#[derive(Default)]
pub(super) struct Warnings {
    added: Vec<String>,
    known: Vec<String>,
    /// Those of the pruned objects, once they are needed. A new object may be a renamed one.
    of_pruned: Option<Vec<String>>,
}

impl Warnings {
    /// Adds the warnings about an edit among the new objects. `before` is admission among the old ones.
    pub(super) async fn add(
        &mut self,
        edit: &Edited<'_>,
        texts: &[String],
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
            let confirmed =
                alone.filter(|text| AS_BEFORE.iter().any(|start| text.starts_with(*start)));
            known.extend(confirmed.cloned());
        }
        for text in texts {
            let line = format!("{}: {text}", called(edit.file));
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
        report.warnings.extend(self.added);
        if changes_access {
            let known = self.known.into_iter();
            report
                .warnings
                .extend(known.filter(|line| line.contains(API_ACCESS)));
        }
    }
}

/// Returns the warnings that stored objects would get as new ones. A refused object has none, so it hides no warning.
async fn on_creation(admission: &DryRun, objects: &[&Value]) -> Vec<String> {
    let mut warnings = Vec::new();
    for &object in objects {
        warnings.extend(
            admission
                .create(&mut object.clone())
                .await
                .unwrap_or_default(),
        );
    }
    warnings
}
