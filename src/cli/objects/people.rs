//! The tables for a terminal. Scripts get the released columns from `states`.

use super::Table;
use crate::actions::view::overview::Assessed;
use ichor_core::overview::{Inventory, Standing};
use ichor_crds::{TalosCluster, TalosMachine, TalosOperation};
use jiff::Timestamp;

const WIDTH: usize = 100;

/// Turns a table of the API server into one that begins with the name that people use.
pub(super) fn arrange<K: Assessed>(table: &mut Table, inventory: &Inventory, now: Timestamp) {
    // The second list has the columns that may go, in the order in which they do.
    let (columns, optional): (&[&str], &[&str]) = if K::KIND == TalosMachine::KIND {
        add_standing(table, |name| inventory.machine_standing(name, now));
        table.set("Talos", |name, _| {
            inventory.machine_versions(name)[0]
                .unwrap_or_default()
                .to_owned()
        });
        table.set("Name", |name, _| inventory.label(name).to_owned());
        table.sort_by(&["Cluster", "Role", "Name"]);
        (
            &[
                "Name", "Cluster", "Role", "Address", "Talos", "Health", "State",
            ],
            &["Role", "Talos", "Cluster", "Address"],
        )
    } else if K::KIND == TalosCluster::KIND {
        add_standing(table, |name| inventory.cluster_standing(name, now));
        for (product, column) in ["Talos", "Kubernetes"].into_iter().enumerate() {
            table.set(column, |name, _| {
                inventory.versions(name)[product].join(",")
            });
        }
        (
            &["Name", "Talos", "Kubernetes", "Health", "State"],
            &["Kubernetes", "Talos"],
        )
    } else {
        table.set("State", |name, _| inventory.other(K::KIND, name).in_words());
        if K::KIND == TalosOperation::KIND {
            table.sort_by_creation();
            table.add_requesters(true);
            table.set("Operation", |name, _| {
                inventory.subject(K::KIND, name).to_owned()
            });
        }
        (
            &[
                "Name",
                "Cluster",
                "Operation",
                "Schedule",
                "Last Success",
                "Role",
                "State",
                "Expires",
                "Requester",
                "Age",
            ],
            &[
                "Expires",
                "Requester",
                "Age",
                "Schedule",
                "Operation",
                "Cluster",
            ],
        )
    };
    table.keep(columns);
    table.hide_if_equal("Cluster");
    for column in optional {
        if table.width() > WIDTH {
            table.remove(column);
        }
    }
}

fn add_standing(table: &mut Table, standing: impl Fn(&str) -> Standing) {
    table.set("Health", |name, _| standing(name).health);
    table.set("State", |name, _| standing(name).progress);
}

#[cfg(test)]
#[path = "people_tests.rs"]
mod tests;
