//! Predicts what a commit does to each machine [forecast-has-no-rules].
//!
//! `state` reads the old and the new objects. `apply` simulates how a GitOps tool and the API
//! server would apply the commit, and calls the real admission rules for that. `sides` splits both
//! states by cluster for `core::forecast`, and `text` formats the result.

mod apply;
mod sides;
mod state;
#[cfg(test)]
mod tests;
mod text;
mod warnings;

pub use state::State;
pub use text::{markdown, text};

use anyhow::{Result, ensure};
use ichor_core::common::schema::Schemas;
use ichor_core::forecast::Forecast;
use ichor_webhook::Settings;
use serde::Serialize;
use std::collections::BTreeSet;

/// The predicted effect of a commit, which `-o json` prints as it is. The texts may contain control
/// characters, but no secrets.
#[derive(Debug, Default, Serialize)]
pub struct Report {
    /// The effect on each cluster.
    pub clusters: Vec<Forecast>,
    /// The updates that the API server would reject. If there are any, `clusters` stays empty.
    pub refused: BTreeSet<String>,
    /// The edits whose effect is not known, and that concern no single cluster.
    pub unknown: BTreeSet<String>,
    /// The warnings of admission that the commit adds.
    pub warnings: BTreeSet<String>,
    /// The entries of `warnings` that only repeat why a machine has no configuration. The text and
    /// Markdown outputs omit them.
    #[serde(skip)]
    redundant_warnings: BTreeSet<String>,
    /// Remarks about objects that the files lack, and about files that were not read the way Flux
    /// reads them.
    pub notes: BTreeSet<String>,
    /// What the prediction assumes.
    pub assumptions: Vec<String>,
}

impl Report {
    /// Whether the commit is refused, or leaves a machine without a configuration.
    pub fn has_errors(&self) -> bool {
        let mut groups = self.clusters.iter().flat_map(|cluster| &cluster.groups);
        !self.refused.is_empty() || groups.any(|group| group.change.error.is_some())
    }

    /// Whether a machine changes, or may change.
    pub fn differs(&self) -> bool {
        !self.unknown.is_empty()
            || self
                .clusters
                .iter()
                .any(|cluster| !cluster.groups.is_empty() || !cluster.unknown.is_empty())
    }
}

/// Predicts the effect of applying `new` where `old` is stored.
pub async fn forecast(
    mut old: State,
    new: State,
    schemas: &mut Schemas,
    settings: &Settings,
) -> Result<Report> {
    ensure!(
        old.is_stored || old.of_kind(state::CLUSTER).next().is_some(),
        "the old objects have no TalosCluster; check the path, and name the whole folder of the cluster. Check a new cluster with ichor config validate{}",
        old.notes_as_lines()
    );
    let mut report = Report {
        notes: old.notes.iter().chain(&new.notes).cloned().collect(),
        ..Report::default()
    };
    old.fill_in_assumptions(&new, &mut report)?;
    if !old.is_stored {
        report_opaque_files(&old, &new, &mut report);
        report_opaque_files(&new, &old, &mut report);
    }
    // A comparison with stored objects cannot show which files have changed. `old.disputes` is then
    // empty, so every disputed file is reported.
    report
        .unknown
        .extend(new.disputes.changed_since(&old.disputes));
    if new.disputes.needs_recursion {
        let text = "subfolders are applied, which under Argo CD requires directory.recurse: true";
        report.assumptions.push(text.to_owned());
    }
    if new.disputes.needs_kustomize {
        let text = "the kustomization is applied, which under Argo CD requires an Application without directory";
        report.assumptions.push(text.to_owned());
    }
    for request in &new.requests {
        let is_unchanged = old.requests.iter().any(|old_request| {
            state::key(old_request) == state::key(request) && old_request["spec"] == request["spec"]
        });
        if !is_unchanged {
            report.unknown.insert(format!(
                "what {} does; keep requests out of Git",
                state::display_name(request)
            ));
        }
    }
    let mut warnings = warnings::Warnings::default();
    let applied = apply::apply(&old, &new, schemas, settings, &mut warnings, &mut report).await;
    if report.refused.is_empty() {
        sides::compare(&old, &new, &applied, &mut report)?;
    }
    warnings.report(&mut report);
    Ok(report)
}

/// Reports an unknown effect for each file of `side` that Ichor cannot interpret, unless `other`
/// has such a file with the same content.
fn report_opaque_files(side: &State, other: &State, report: &mut Report) {
    for (hash, file) in &side.opaque {
        if !other.opaque.contains_key(hash) {
            let name = file.rsplit('/').next().unwrap_or(file);
            report
                .unknown
                .insert(format!("the effect of {name}; see the notes"));
        }
    }
}
