//! Puts the states of the overview into the tables of the API server, which has only the conditions and the spec of each object.

use super::Table;
use crate::actions::error::ActionError;
use crate::actions::object::{self, Namespaced};
use crate::actions::overview::{self, Assessed};
use crate::actions::view::versions_cell;
use crate::runtime::clock;
use ichor_core::overview::{Assessment, Level};
use ichor_crds::{TalosCluster, TalosMachine};
use kube::api::ListParams;
use kube::{Client, ResourceExt as _};
use std::collections::HashMap;

/// Completes a table of this kind. Returns how the controller is.
pub(super) async fn add<K: Assessed + Namespaced>(
    table: &mut Table,
    client: &Client,
    namespace: &str,
    selector: &ListParams,
) -> Result<Assessment, ActionError> {
    let inventory = overview::of_kind::<K>(client, namespace, selector).await?;
    let now = clock::now();
    if K::KIND == TalosMachine::KIND {
        add_state(table, |name| inventory.machine(name, now));
        // A host name from DHCP or the platform is in no spec.
        table.set("Hostname", |name, own| {
            let node = inventory.node(name).filter(|_| own.is_empty());
            node.unwrap_or(own).to_owned()
        });
    } else if K::KIND == TalosCluster::KIND {
        for (product, column) in ["Talos", "Kubernetes"].into_iter().enumerate() {
            table.set(column, |name, wanted| {
                versions_cell(&inventory.versions(name)[product], wanted)
            });
        }
        table.set("Reason", |name, _| inventory.cluster(name, now).reason);
        add_state(table, |name| inventory.cluster(name, now));
    } else {
        table.set("State", |name, _| {
            format!("{:?}", inventory.other(K::KIND, name).level)
        });
    }
    Ok(inventory.controller)
}

/// Adds the versions that machines run.
pub(super) async fn add_versions(
    table: &mut Table,
    client: &Client,
    namespace: &str,
    selector: &ListParams,
) -> Result<(), ActionError> {
    let machines = object::list::<TalosMachine>(client, namespace, selector).await?;
    let by_name: HashMap<_, _> = machines
        .iter()
        .map(|it| (it.name_any(), &it.data["status"]))
        .collect();
    for (column, field) in [
        ("Talos", "talosVersion"),
        ("Kubernetes", "kubernetesVersion"),
    ] {
        table.set(column, |name, _| {
            let version = by_name.get(name).and_then(|status| status[field].as_str());
            version.unwrap_or_default().to_owned()
        });
    }
    Ok(())
}

/// Sets the column `Ready`, and adds `State`. Each cell is one word, for scripts that split lines.
fn add_state(table: &mut Table, assess: impl Fn(&str) -> Assessment) {
    table.set("Ready", |name, _| {
        let ready = match assess(name).level {
            Level::Working => "True",
            Level::NotKnown => "Unknown",
            _ => "False",
        };
        ready.to_owned()
    });
    table.set("State", |name, _| format!("{:?}", assess(name).level));
}
