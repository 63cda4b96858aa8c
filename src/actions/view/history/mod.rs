//! Lists what has happened to a cluster or a machine, for `ichor history` and the web UI.
//!
//! Changes, corrections of drift and approvals come from the status of the cluster. Operations and
//! reclaims are read as they are.

mod changes;
mod entry;
mod requests;
#[cfg(test)]
mod tests;

pub(super) use changes::last_change_row;
pub use entry::{Entry, Kind};

use crate::actions::api::cluster::find_cluster;
use crate::actions::api::error::{ActionError, bounded};
use crate::actions::api::find::find_machine;
use crate::actions::api::object::{Namespaced, of_cluster};
use crate::actions::text::rows::{Row, Values, visible};
use entry::OnMachine;
use ichor_core::overview::minute;
use ichor_core::{InPart, Parsed, history};
use ichor_crds::{MachineReclaim, TalosCluster, TalosMachine, TalosOperation};
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};
use serde::Serialize;

/// Number of entries in the view of a machine.
const RECENT_ENTRIES: usize = 5;

/// Selects a history.
#[derive(Clone, Copy, Debug)]
pub struct Query<'a> {
    /// The cluster. It may be left out if there is only one, or if a machine is named.
    pub cluster: Option<&'a str>,
    /// Any name of a machine. The history then has only what concerns that machine.
    pub machine: Option<&'a str>,
    /// Whether the entries of a cluster need the times of its machines. Without them, no machine is
    /// read, so that the list is as quick for a thousand machines as for six.
    pub needs_machines: bool,
}

/// What has happened to a cluster or a machine.
#[derive(Clone, Debug, Serialize)]
pub struct History {
    /// The name of the cluster.
    pub cluster: String,
    /// The entries, newest first.
    pub entries: Vec<Entry>,
    /// Which changes the history of a machine lacks, because a TalosMachine was deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gap: Option<String>,
}

/// Reads a history with the permissions of the user.
pub async fn read(client: &Client, namespace: &str, query: Query<'_>) -> anyhow::Result<History> {
    if let Some(name) = query.machine {
        return match find_machine(client, namespace, query.cluster, name).await {
            Ok(machine) => of_machine(client, &machine).await,
            Err(missing @ ActionError::Unresolved(_)) => {
                let history = of_removed_machine(client, namespace, query.cluster, name).await;
                history.ok_or_else(|| missing.into())
            }
            Err(error) => Err(error.into()),
        };
    }
    let cluster = find_cluster(client, namespace, query.cluster).await?;
    let mut machines = Vec::new();
    if query.needs_machines {
        machines = list(client, namespace, &of_cluster(&cluster.name_any())).await?;
    }
    let mut history = with_requests(client, &cluster, &machines).await?;
    if !query.needs_machines {
        // Only some kinds of entries have their machines now.
        for entry in &mut history.entries {
            entry.machines.clear();
            entry.removed_machines = None;
        }
    }
    Ok(history)
}

async fn of_machine(client: &Client, machine: &TalosMachine) -> anyhow::Result<History> {
    let namespace = machine.namespace().unwrap_or_default();
    let name = machine.spec.cluster_ref.as_ref().map(|it| it.name.as_str());
    let cluster = find_cluster(client, &namespace, name).await?;
    let mut history = with_requests(client, &cluster, std::slice::from_ref(machine)).await?;
    let name = machine.name_any();
    keep_machine(&mut history.entries, |other| other.name == name);
    // An older entry is from a time when the same machine had another object.
    let oldest = history.entries.last().map(|entry| entry.time);
    history.gap = machine
        .creation_timestamp()
        .filter(|created| oldest.is_some_and(|time| time < created.0))
        .map(|created| {
            let time = minute(created.0);
            format!("Changes before {time} are not listed: this TalosMachine was created then")
        });
    Ok(history)
}

/// Returns what a cluster still knows about a machine without an object, or `None` if that is nothing.
async fn of_removed_machine(
    client: &Client,
    namespace: &str,
    cluster: Option<&str>,
    name: &str,
) -> Option<History> {
    let cluster = find_cluster(client, namespace, cluster).await.ok()?;
    let mut history = with_requests(client, &cluster, &[]).await.ok()?;
    keep_machine(&mut history.entries, |other| {
        other.name == name || other.label() == name
    });
    history.gap = Some("Changes are not listed: the TalosMachine has been deleted".to_owned());
    (!history.entries.is_empty()).then_some(history)
}

/// Reads the operations and reclaims of a cluster, and returns its history.
async fn with_requests(
    client: &Client,
    cluster: &TalosCluster,
    machines: &[TalosMachine],
) -> Result<History, ActionError> {
    let namespace = cluster.namespace().unwrap_or_default();
    let (in_cluster, everything) = (of_cluster(&cluster.name_any()), ListParams::default());
    let (operations, reclaims) = futures::try_join!(
        list(client, &namespace, &in_cluster),
        list(client, &namespace, &everything),
    )?;
    Ok(History {
        cluster: cluster.name_any(),
        entries: entries(cluster, machines, &operations, &reclaims),
        gap: None,
    })
}

/// Reads the objects of a kind. One that this version of Ichor cannot decode is left out.
async fn list<K: Namespaced + InPart>(
    client: &Client,
    namespace: &str,
    selector: &ListParams,
) -> Result<Vec<K>, ActionError> {
    let objects: Api<Parsed<K>> = Api::namespaced(client.clone(), namespace);
    let listed = bounded("reading the history", objects.list(selector)).await?;
    Ok(listed
        .items
        .into_iter()
        .filter_map(Parsed::into_complete)
        .collect())
}

/// Returns the entries of a cluster, newest first, with the times of the given machines.
fn entries(
    cluster: &TalosCluster,
    machines: &[TalosMachine],
    operations: &[TalosOperation],
    reclaims: &[MachineReclaim],
) -> Vec<Entry> {
    let stored = history::of_cluster(cluster).cloned().unwrap_or_default();
    let mut entries = changes::approvals(stored.approvals, machines);
    entries.extend(changes::changes(&stored.changes, machines));
    entries.extend(stored.corrections.into_iter().map(changes::correction));
    entries.extend(
        operations
            .iter()
            .filter_map(|operation| requests::operation(operation, &stored.changes, machines)),
    );
    entries.extend(
        reclaims
            .iter()
            .filter_map(|reclaim| requests::reclaim(reclaim, &cluster.name_any())),
    );
    // Within one second, an entry that was added later is the newer one: a change precedes its reboot.
    entries.sort_by_key(|entry| entry.time);
    entries.reverse();
    entries
}

/// Keeps the entries that concern a machine, and in them only the times of that machine.
fn keep_machine(entries: &mut Vec<Entry>, is_wanted: impl Fn(&OnMachine) -> bool) {
    entries.retain_mut(|entry| {
        entry.machines.retain(&is_wanted);
        entry.removed_machines = None;
        !entry.machines.is_empty()
    });
}

/// Returns the row with the last entries of a machine. Returns `None` if there are none, or if they
/// cannot be read.
pub async fn recent_entries(client: &Client, machine: &TalosMachine) -> Option<Row> {
    let history = of_machine(client, machine).await.ok()?;
    let described: Vec<_> = history
        .entries
        .iter()
        .take(RECENT_ENTRIES)
        .map(|entry| {
            let by = entry
                .author
                .as_ref()
                .map_or_default(|name| format!(", by {name}"));
            let (time, title, outcome) = (minute(entry.time), &entry.title, &entry.outcome);
            let text = format!("{time}, {title}{by}, {outcome}");
            (visible(&entry.id), visible(&text))
        })
        .collect();
    (!described.is_empty()).then_some(Row {
        label: "history",
        values: Values::Described(described),
    })
}

/// Returns the row with the changes that the reboots of an operation activate. Returns `None` if there
/// are none, or if the cluster cannot be read.
pub async fn delivered_changes(client: &Client, operation: &TalosOperation) -> Option<Row> {
    let name = Some(operation.spec.cluster_ref.name.as_str());
    let cluster = find_cluster(client, &operation.namespace()?, name)
        .await
        .ok()?;
    let changes = &history::of_cluster(&cluster)?.changes;
    requests::operation(operation, changes, &[])?.delivered_row()
}
