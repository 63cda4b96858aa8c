//! Groups the objects that need attention into what `ichor status` prints: one cause with its next
//! steps for each group.

use super::inventory::STORAGE;
use super::{Assessment, Inventory, Item, Level, SCHEDULED, Step};
use k8s_openapi::jiff::Timestamp;

/// One or several items with the same cause and the same steps. The texts are not escaped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Brief {
    /// The state that the items share.
    pub level: Level,
    /// The level in words, `scheduled` for items that wait for a maintenance window, or `warning`
    /// for storages.
    pub heading: String,
    /// The names of the affected objects, as people read them.
    pub subjects: Vec<String>,
    /// The cause.
    pub cause: String,
    /// What a person can do, the safest first.
    pub steps: Vec<Step>,
}

/// Groups items into briefs, the most urgent first. Operations that wait for a maintenance window
/// are left out, because the agenda lists them.
pub fn briefs(items: &[Item], inventory: &Inventory, now: Timestamp) -> Vec<Brief> {
    let mut briefs: Vec<Brief> = inventory
        .failed_changes(items, now)
        .into_iter()
        .map(|change| Brief {
            level: change.level,
            heading: Assessment::new(change.level, "", "").in_words(),
            subjects: vec![with_cluster(change.title, &change.cluster, inventory)],
            cause: change.paragraphs.join("\n"),
            steps: change.steps,
        })
        .collect();
    // An item that names no object is about the controller, or about a kind that cannot be read.
    let is_of_forbidden_namespace = |item: &Item| {
        inventory.is_all_forbidden()
            && item.names.is_empty()
            && item.assessment.level == Level::NotKnown
    };
    if items.iter().any(is_of_forbidden_namespace) {
        briefs.push(forbidden_namespace(&inventory.namespace));
    }
    for item in items
        .iter()
        .filter(|item| !inventory.is_of_failed_change(item) && !is_of_forbidden_namespace(item))
    {
        let state = &item.assessment;
        let heading = match (state.word, item.kind) {
            (SCHEDULED, "TalosOperation") => continue,
            (SCHEDULED, _) => state.in_words(),
            (_, STORAGE) => "warning".to_owned(),
            _ => Assessment::new(state.level, "", "").in_words(),
        };
        let new = Brief {
            level: state.level,
            heading,
            subjects: subjects(item, inventory),
            cause: state.cause().to_owned(),
            steps: inventory.steps(item, now),
        };
        match briefs.iter_mut().find(|known| {
            (&known.heading, &known.cause, &known.steps) == (&new.heading, &new.cause, &new.steps)
        }) {
            Some(known) => known.subjects.extend(new.subjects),
            None => briefs.push(new),
        }
    }
    briefs.sort_by_key(|brief| brief.level);
    briefs
}

fn forbidden_namespace(namespace: &str) -> Brief {
    Brief {
        level: Level::NotKnown,
        heading: Assessment::new(Level::NotKnown, "", "").in_words(),
        subjects: vec![format!("Namespace {namespace}")],
        cause: "you may not read Ichor's objects in this namespace".to_owned(),
        steps: vec![
            Step::say("If Ichor runs in another namespace, name that with -n"),
            Step::say("Otherwise, ask for the role ichor-viewer"),
        ],
    }
}

fn subjects(item: &Item, inventory: &Inventory) -> Vec<String> {
    let mut subjects = match item.kind {
        "TalosCluster" => return vec![item.subject.clone()],
        "TalosMachine" if !item.names.is_empty() => item
            .names
            .iter()
            .map(|name| inventory.label(name).to_owned())
            .collect(),
        _ => vec![item.subject.clone()],
    };
    if let Some(first) = subjects.first_mut() {
        *first = with_cluster(first.clone(), &item.cluster, inventory);
    }
    subjects
}

/// Prefixes a subject with the name of its cluster, if there are several clusters.
fn with_cluster(subject: String, cluster: &str, inventory: &Inventory) -> String {
    if inventory.clusters.len() > 1 && !cluster.is_empty() {
        format!("{cluster}: {subject}")
    } else {
        subject
    }
}
