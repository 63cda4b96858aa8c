//! Predicts what a commit does to the machines of a cluster [forecast-has-no-rules].
//!
//! `assumed` gives each machine the status that it has if it runs the old objects. `machine` and `upgrades` then call the decisions of the
//! controller with the new objects, and `origins` finds the patch behind each difference. The preview of a patch shares
//! `prediction` and its table in `timing`.

mod assumed;
mod machine;
mod origins;
mod outcome;
mod prediction;
mod released;
mod side;
mod timing;
mod upgrades;

pub use assumed::running_status;
pub use outcome::{Change, Forecast, Group, Membership, Reboot, Setting, Upgrade};
pub use prediction::{Edit, Predictor};
pub use side::Side;

use crate::operations::steps::window::recurrence;
use ichor_crds::{Acceptance, TalosMachine};
use kube::ResourceExt as _;
use machine::Commit;
use std::collections::{BTreeMap, BTreeSet};

/// Compares two states of a cluster. The machines of `old` must have a [`running_status`], and those of `new` the same one.
pub fn forecast(old: &Side, new: &Side) -> Forecast {
    let commit = Commit::new(old, new);
    let mut pairs: BTreeMap<String, [Option<&TalosMachine>; 2]> = BTreeMap::new();
    for (index, side) in [old, new].into_iter().enumerate() {
        for machine in &side.machines {
            pairs.entry(machine.name_any()).or_default()[index] = Some(machine);
        }
    }
    let mut groups: BTreeMap<Change, BTreeSet<String>> = BTreeMap::new();
    let mut needed: BTreeSet<Acceptance> = BTreeSet::new();
    let mut hostnames = BTreeMap::new();
    for pair in pairs.values() {
        let (machine, mut change) = match *pair {
            [Some(was), Some(machine)] => (machine, commit.of_running(was, machine)),
            [None, Some(machine)] => (machine, commit.of_new(machine)),
            [Some(was), None] => (was, Change::of(Membership::Abandoned)),
            [None, None] => continue,
        };
        needed.extend(change.accept.iter().cloned());
        change.keep_missing(&new.cluster.spec.accept);
        if change != Change::default() {
            groups.entry(change).or_default().insert(machine.label());
            if machine.label() == machine.name_any()
                && let Some(hostname) = new.hostname(machine).or_else(|| old.hostname(machine))
            {
                hostnames.insert(machine.label(), hostname);
            }
        }
    }
    let mut groups: Vec<Group> = groups
        .into_iter()
        .map(|(change, machines)| Group { machines, change })
        .collect();
    groups.sort_by(|one, other| one.machines.cmp(&other.machines));
    Forecast {
        name: new.cluster.name_any(),
        machines: pairs.len(),
        windows: new
            .cluster
            .spec
            .maintenance_windows
            .iter()
            .map(recurrence)
            .collect(),
        groups,
        hostnames,
        unknown: released::of_cluster(&old.cluster.spec, &new.cluster.spec, &needed),
    }
}
