//! Shows what a commit does to each machine [forecast-has-no-rules].
//!
//! `state` reads each side. `apply` does to the old objects what a tool and the API server would do, with the webhook. `sides` divides both
//! states by cluster for `core::forecast`, and `text` writes the result.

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

/// The effect of a commit. It is also the output of `-o json`. Its texts may have control characters, but no secrets.
#[derive(Debug, Default, Serialize)]
pub struct Report {
    /// The effect on each cluster.
    pub clusters: Vec<Forecast>,
    /// The updates that would be refused. The effect is then not predicted.
    pub refused: BTreeSet<String>,
    /// The edits whose effect is not known, and that concern no single cluster.
    pub unknown: BTreeSet<String>,
    /// The warnings of admission that the commit adds.
    pub warnings: BTreeSet<String>,
    /// Those of them that only repeat why a machine has no configuration.
    #[serde(skip)]
    repeated: BTreeSet<String>,
    /// What the files lack, and what was not read as Flux reads it.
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
        old.hints()
    );
    let mut report = Report {
        notes: old.notes.iter().chain(&new.notes).cloned().collect(),
        ..Report::default()
    };
    old.assume(&new, &mut report)?;
    for (one, other) in [(&old, &new), (&new, &old)]
        .into_iter()
        .filter(|_| !old.is_stored)
    {
        for (_, file) in one
            .opaque
            .iter()
            .filter(|(hash, _)| !other.opaque.contains_key(*hash))
        {
            let name = file.rsplit('/').next().unwrap_or(file);
            report
                .unknown
                .insert(format!("the effect of {name}; see the notes"));
        }
    }
    // Stored objects do not tell which files have changed, so each disputed one counts.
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
        if !old.requests.iter().any(|known| {
            state::key(known) == state::key(request) && known["spec"] == request["spec"]
        }) {
            report.unknown.insert(format!(
                "what {} does; keep requests out of Git",
                state::called(request)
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
