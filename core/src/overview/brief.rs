//! Turns items into what `ichor status` prints: a cause and its next steps.

use super::{Assessment, Inventory, Item, Level, SCHEDULED, Step};
use k8s_openapi::jiff::Timestamp;

/// One or several items with the same cause and the same steps. The texts are not escaped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Brief {
    /// How urgent it is.
    pub level: Level,
    /// That state in words.
    pub heading: String,
    /// What it is about.
    pub subjects: Vec<String>,
    /// The cause.
    pub cause: String,
    /// What a person can do, the safest first.
    pub steps: Vec<Step>,
}

/// Returns the briefs of items. The agenda has the operations that wait for a window.
pub fn briefs(items: &[Item], inventory: &Inventory, now: Timestamp) -> Vec<Brief> {
    let failed = inventory.failed_changes(items, now).into_iter();
    let mut all: Vec<Brief> = failed
        .map(|change| Brief {
            level: change.level,
            heading: Assessment::new(change.level, "", "").in_words(),
            subjects: vec![with_cluster(change.title, &change.cluster, inventory)],
            cause: change.paragraphs.join("\n"),
            steps: change.steps,
        })
        .collect();
    for item in items
        .iter()
        .filter(|item| !inventory.is_of_failed_change(item))
    {
        let state = &item.assessment;
        let heading = match (state.word, item.kind) {
            (SCHEDULED, "TalosOperation") => continue,
            (SCHEDULED, _) => state.in_words(),
            _ => Assessment::new(state.level, "", "").in_words(),
        };
        let new = Brief {
            level: state.level,
            heading,
            subjects: subjects(item, inventory),
            cause: state.cause().to_owned(),
            steps: inventory.steps(item, now),
        };
        match all.iter_mut().find(|known| {
            (&known.heading, &known.cause, &known.steps) == (&new.heading, &new.cause, &new.steps)
        }) {
            Some(known) => known.subjects.extend(new.subjects),
            None => all.push(new),
        }
    }
    all.sort_by_key(|brief| brief.level);
    all
}

fn subjects(item: &Item, inventory: &Inventory) -> Vec<String> {
    let mut all = match item.kind {
        "TalosCluster" => return vec![item.subject.clone()],
        "TalosMachine" if !item.names.is_empty() => item
            .names
            .iter()
            .map(|name| inventory.label(name).to_owned())
            .collect(),
        _ => vec![item.subject_in_words()],
    };
    if let Some(first) = all.first_mut() {
        *first = with_cluster(first.clone(), &item.cluster, inventory);
    }
    all
}

fn with_cluster(subject: String, cluster: &str, inventory: &Inventory) -> String {
    if inventory.clusters.len() > 1 && !cluster.is_empty() {
        format!("{cluster}: {subject}")
    } else {
        subject
    }
}
