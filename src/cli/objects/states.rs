//! Arranges the tables of the `list` commands for scripts and for `-o wide`.
//!
//! A table from the API server shows only the spec and the conditions of each object. This module
//! adds the states that `ichor_core::overview` assesses.

use super::Table;
use super::table::RequesterFormat;
use crate::actions::view::overview::Assessed;
use crate::actions::view::versions_cell;
use crate::runtime::clock;
use ichor_core::overview::{Assessment, Inventory, Level};
use ichor_crds::{TalosAccessRequest, TalosCluster, TalosMachine, TalosOperation};

/// Sets the columns of a table and sorts its rows. Scripts rely on the positions of the columns.
pub(super) fn arrange<K: Assessed>(table: &mut Table, inventory: &Inventory, is_wide: bool) {
    add_assessments::<K>(table, inventory);
    if K::KIND == TalosMachine::KIND {
        table.sort_by(&["Cluster", "Hostname", "Address"]);
        table.show_if_different("Cluster");
        add_versions(table, inventory, is_wide);
        add_health(table, inventory);
    } else if K::KIND == TalosOperation::KIND {
        table.sort_by_creation();
        table.add_requesters(RequesterFormat::UserName);
    }
}

/// Fills in the cells that come from the inventory's assessment of each object.
fn add_assessments<K: Assessed>(table: &mut Table, inventory: &Inventory) {
    let now = clock::now();
    // Scripts expect `State` directly after `Age`. kubectl shows it first, with `Health`, and shows
    // `Healthy` and a machine's `Talos` after `Age`. So these columns are removed here, and those
    // that scripts know are appended again later.
    for column in ["Health", "State", "Healthy"] {
        table.remove_column(column);
    }
    if K::KIND == TalosMachine::KIND {
        table.remove_column("Talos");
        set_ready_and_state(table, |name| inventory.machine(name, now));
        // A host name from DHCP or the platform is not in the spec, so use the name of the Node.
        table.set_column("Hostname", |name, in_spec| {
            if in_spec.is_empty() {
                inventory.node(name).unwrap_or_default().to_owned()
            } else {
                in_spec.to_owned()
            }
        });
    } else if K::KIND == TalosCluster::KIND {
        // `versions` returns those of Talos first, and then those of Kubernetes.
        for (index, column) in ["Talos", "Kubernetes"].into_iter().enumerate() {
            table.remove_column(&format!("Running-{column}"));
            table.set_column(column, |name, in_spec| {
                versions_cell(&inventory.versions(name)[index], in_spec)
            });
        }
        table.set_column("Reason", |name, _| inventory.cluster(name, now).reason);
        set_ready_and_state(table, |name| inventory.cluster(name, now));
        table.set_column("Healthy", |name, _| inventory.healthy_machines(name, now));
    } else {
        table.set_column("State", |name, _| {
            inventory.other(K::KIND, name).word.to_owned()
        });
    }
    if K::KIND == TalosAccessRequest::KIND {
        // Show `Pending` only while a request waits for an approver. A request that only inspects
        // machines needs no approval, and an expired request will never get one.
        table.set_column("Approval", |name, approval| {
            let awaits_approver = inventory.other(K::KIND, name).level == Level::Waiting;
            let cell = if approval == "Pending" && !awaits_approver {
                "None"
            } else {
                approval
            };
            cell.to_owned()
        });
    }
}

/// Adds the Talos version that each machine runs. A wide table also gets the Kubernetes version.
fn add_versions(table: &mut Table, inventory: &Inventory, is_wide: bool) {
    // The columns are in the order in which `machine_versions` returns the versions.
    let columns = std::iter::once("Talos").chain(is_wide.then_some("Kubernetes"));
    for (index, column) in columns.enumerate() {
        table.set_column(column, |name, _| {
            let version = inventory.machine_versions(name)[index];
            version.unwrap_or_default().to_owned()
        });
    }
}

/// Adds the column `Healthy` to a table of machines.
fn add_health(table: &mut Table, inventory: &Inventory) {
    let now = clock::now();
    table.set_column("Healthy", |name, _| {
        let cell = match inventory.is_healthy(name, now) {
            Some(true) => "True",
            Some(false) => "False",
            None => "Unknown",
        };
        cell.to_owned()
    });
}

/// Sets the column `Ready`, and adds `State`. Each cell is one word, for scripts that split lines.
fn set_ready_and_state(table: &mut Table, assess: impl Fn(&str) -> Assessment) {
    table.set_column("Ready", |name, _| {
        let ready = match assess(name).level {
            Level::Working => "True",
            Level::NotKnown => "Unknown",
            _ => "False",
        };
        ready.to_owned()
    });
    table.set_column("State", |name, _| assess(name).word.to_owned());
}
