//! Predicts what a commit does to the machines of a cluster [forecast-has-no-rules].
//!
//! `assumed` gives each machine the status that it would have if it ran the objects from before the
//! commit. `machine` and `upgrades` then call the controller's own decisions with the new objects,
//! and `origins` finds the patch that causes each difference. The preview of a patch also uses
//! `prediction` and `timing`.

mod assumed;
mod machine;
mod origins;
mod outcome;
mod prediction;
mod side;
mod timing;
mod unblocking;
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

/// Predicts the changes between two states of a cluster.
///
/// Each machine of `old` must have a [`running_status`]. A machine that is also in `new` must have
/// the same status there.
pub fn forecast(old: &Side, new: &Side) -> Forecast {
    let commit = Commit::new(old, new);
    // The old and the new object of each machine, by name.
    let mut pairs: BTreeMap<String, [Option<&TalosMachine>; 2]> = BTreeMap::new();
    for (index, side) in [old, new].into_iter().enumerate() {
        for machine in &side.machines {
            pairs.entry(machine.name_any()).or_default()[index] = Some(machine);
        }
    }
    let mut groups: BTreeMap<Change, BTreeSet<String>> = BTreeMap::new();
    let mut needed_acceptances: BTreeSet<Acceptance> = BTreeSet::new();
    let mut hostnames = BTreeMap::new();
    for pair in pairs.values() {
        let (machine, mut change) = match *pair {
            [Some(old_machine), Some(machine)] => {
                (machine, commit.change_of_running(old_machine, machine))
            }
            [None, Some(machine)] => (machine, commit.change_of_new(machine)),
            [Some(old_machine), None] => (old_machine, Change::of(Membership::Abandoned)),
            [None, None] => continue,
        };
        needed_acceptances.extend(change.accept.iter().cloned());
        change.keep_missing_acceptances(&new.cluster.spec.accept);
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
    groups.sort_by(|left, right| left.machines.cmp(&right.machines));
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
        unknown: unblocking::by_cluster_edits(
            &old.cluster.spec,
            &new.cluster.spec,
            &needed_acceptances,
        ),
    }
}
