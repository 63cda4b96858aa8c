//! Puts the states of the overview into the tables of the API server, which has only the conditions and the spec of each object.

use super::Table;
use crate::actions::view::overview::Assessed;
use crate::actions::view::versions_cell;
use crate::runtime::clock;
use ichor_core::overview::{Assessment, Inventory, Level};
use ichor_crds::{TalosAccessRequest, TalosCluster, TalosMachine, TalosOperation};

/// Gives a table of this kind its released columns.
pub(super) fn arrange<K: Assessed>(table: &mut Table, inventory: &Inventory, is_wide: bool) {
    add::<K>(table, inventory);
    if K::KIND == TalosMachine::KIND {
        table.sort_by(&["Cluster", "Hostname", "Address"]);
        table.show_if_different("Cluster");
        add_versions(table, inventory, is_wide);
        add_health(table, inventory);
    } else if K::KIND == TalosOperation::KIND {
        table.sort_by_creation();
        table.add_requesters(false);
    }
}

fn add<K: Assessed>(table: &mut Table, inventory: &Inventory) {
    let now = clock::now();
    // The columns that kubectl shows after `Age` would move those that scripts know.
    table.remove("Healthy");
    if K::KIND == TalosMachine::KIND {
        table.remove("Talos");
        add_state(table, |name| inventory.machine(name, now));
        // A host name from DHCP or the platform is in no spec.
        table.set("Hostname", |name, own| {
            let node = inventory.node(name).filter(|_| own.is_empty());
            node.unwrap_or(own).to_owned()
        });
    } else if K::KIND == TalosCluster::KIND {
        for (product, column) in ["Talos", "Kubernetes"].into_iter().enumerate() {
            table.remove(&format!("Running-{column}"));
            table.set(column, |name, wanted| {
                versions_cell(&inventory.versions(name)[product], wanted)
            });
        }
        table.set("Reason", |name, _| inventory.cluster(name, now).reason);
        add_state(table, |name| inventory.cluster(name, now));
        table.set("Healthy", |name, _| inventory.healthy_machines(name, now));
    } else {
        table.set("State", |name, _| {
            inventory.other(K::KIND, name).word.to_owned()
        });
    }
    if K::KIND == TalosAccessRequest::KIND {
        // An inspection needs no approval, and an expired request gets none.
        table.set("Approval", |name, own| {
            let waits = inventory.other(K::KIND, name).level == Level::Waiting;
            let cell = if own == "Pending" && !waits {
                "None"
            } else {
                own
            };
            cell.to_owned()
        });
    }
}

/// Adds the version of Talos that machines run. A wide table also gets that of Kubernetes.
fn add_versions(table: &mut Table, inventory: &Inventory, is_wide: bool) {
    let columns = std::iter::once("Talos").chain(is_wide.then_some("Kubernetes"));
    for (product, column) in columns.enumerate() {
        table.set(column, |name, _| {
            let version = inventory.machine_versions(name)[product];
            version.unwrap_or_default().to_owned()
        });
    }
}

/// Adds whether machines are healthy.
fn add_health(table: &mut Table, inventory: &Inventory) {
    let now = clock::now();
    table.set("Healthy", |name, _| {
        let cell = match inventory.is_healthy(name, now) {
            Some(true) => "True",
            Some(false) => "False",
            None => "Unknown",
        };
        cell.to_owned()
    });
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
    table.set("State", |name, _| assess(name).word.to_owned());
}
