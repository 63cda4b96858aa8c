//! Arranges the tables of the `list` commands for a person at a terminal.
//!
//! Scripts and `-o wide` get the tables of the module `states`, whose columns are stable.

use super::Table;
use super::table::RequesterFormat;
use crate::actions::view::overview::Assessed;
use ichor_core::overview::{Inventory, Standing};
use ichor_crds::{TalosCluster, TalosMachine, TalosOperation};
use jiff::Timestamp;

/// The width of a terminal that does not report its size.
const DEFAULT_WIDTH: usize = 100;

/// The columns of the table for a kind.
struct Columns {
    /// All columns, from left to right.
    shown: &'static [&'static str],
    /// The columns that are removed, in this order, while the table is too wide.
    optional: &'static [&'static str],
}

const MACHINE_COLUMNS: Columns = Columns {
    shown: &[
        "Name", "Cluster", "Role", "Address", "Talos", "Health", "State",
    ],
    optional: &["Role", "Talos", "Cluster", "Address"],
};

const CLUSTER_COLUMNS: Columns = Columns {
    shown: &["Name", "Talos", "Kubernetes", "Health", "State"],
    optional: &["Kubernetes", "Talos"],
};

/// The columns of all other kinds. Each kind has only some of them.
const OTHER_COLUMNS: Columns = Columns {
    shown: &[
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
    optional: &[
        "Expires",
        "Requester",
        "Age",
        "Schedule",
        "Operation",
        "Cluster",
    ],
};

/// Returns the width of the terminal at standard output.
pub(super) fn terminal_width() -> usize {
    terminal_size::terminal_size_of(std::io::stdout())
        .map_or(DEFAULT_WIDTH, |(width, _)| width.0.into())
}

/// Rearranges a table from the API server: adds the state of each object in words, replaces the
/// UUIDs of machines with readable names, and removes columns that do not fit into `width`.
pub(super) fn arrange<K: Assessed>(
    table: &mut Table,
    inventory: &Inventory,
    width: usize,
    now: Timestamp,
) {
    let columns = if K::KIND == TalosMachine::KIND {
        add_health_and_state(table, |name| inventory.machine_standing(name, now));
        table.set_column("Talos", |name, _| {
            let [talos, _] = inventory.machine_versions(name);
            talos.unwrap_or_default().to_owned()
        });
        // Replace the name last, because the other cells are looked up by the object's name.
        table.set_column("Name", |name, _| inventory.label(name).to_owned());
        table.sort_by(&["Cluster", "Role", "Name"]);
        MACHINE_COLUMNS
    } else if K::KIND == TalosCluster::KIND {
        add_health_and_state(table, |name| inventory.cluster_standing(name, now));
        // `versions` returns those of Talos first, and then those of Kubernetes.
        for (index, column) in ["Talos", "Kubernetes"].into_iter().enumerate() {
            table.set_column(column, |name, _| inventory.versions(name)[index].join(","));
        }
        CLUSTER_COLUMNS
    } else {
        table.set_column("State", |name, _| inventory.other(K::KIND, name).in_words());
        if K::KIND == TalosOperation::KIND {
            table.sort_by_creation();
            table.add_requesters(RequesterFormat::InWords);
            table.set_column("Operation", |name, _| {
                inventory.subject(K::KIND, name).to_owned()
            });
        }
        OTHER_COLUMNS
    };
    table.keep_columns(columns.shown);
    table.hide_if_equal("Cluster");
    for column in columns.optional {
        if table.width() > width {
            table.remove_column(column);
        }
    }
}

fn add_health_and_state(table: &mut Table, standing: impl Fn(&str) -> Standing) {
    table.set_column("Health", |name, _| standing(name).health);
    table.set_column("State", |name, _| standing(name).progress);
}

#[cfg(test)]
#[path = "people_tests.rs"]
mod tests;
