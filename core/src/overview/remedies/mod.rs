//! The table of remedies, which gives each state its next steps, the safest first
//! [remedies-are-values].
//!
//! `ichor status`, `show` and the web UI print these steps. Each `*_row` function returns the steps
//! for some states. A state without a row has its remedy in its message, or needs none, and
//! `coverage_tests.rs` must list it as such.

mod cluster;
#[cfg(test)]
mod coverage_tests;
#[cfg(test)]
mod gone_tests;
mod machine;
mod operation;
mod patch;
mod template;
#[cfg(test)]
mod tests;
mod versions;
mod wording;

pub use operation::operation_steps;
pub use patch::revert;
pub use wording::unreported;

use super::inventory::{CLUSTER, MACHINE, OPERATION, PATCH, RECLAIM, STORAGE};
use super::{Inventory, Item, Level, Step};
use crate::operations::Class;
use ichor_crds::conditions::CHANGE_FAILED;
use ichor_crds::conditions::machine::NOT_RUNNING;
use ichor_crds::conditions::reclaim::{AWAITING_CONFIRMATION, KUBERNETES_UNAVAILABLE};
use k8s_openapi::jiff::Timestamp;
use wording::GOES_ON;

impl Inventory {
    /// Returns the steps for an item. If the item has several machines, the steps are for the first
    /// of them.
    pub fn steps(&self, item: &Item, now: Timestamp) -> Vec<Step> {
        let Some(name) = item.names.first() else {
            return Vec::new();
        };
        let state = &item.assessment;
        match (item.kind, state.reason.as_str()) {
            (CLUSTER, _) => self.cluster_row(name, state),
            (MACHINE, _) => self.machine_item_row(name, state, now),
            (OPERATION, KUBERNETES_UNAVAILABLE)
                if let Some(cluster) = self.clusters.get(&item.cluster)
                    && let Some(record) = &cluster.endpoint_name =>
            {
                vec![Step::say(format!(
                    "Check the API servers, and that the DNS record {record} points to a running control plane. {GOES_ON}"
                ))]
            }
            (OPERATION, _) if self.has_lost_machine(name) => vec![operation::cancel_by_name(
                "Its machine is no longer approved, so a resume would fail again. To cancel it",
                name,
                self.activities
                    .get(name)
                    .and_then(|activities| activities.tool),
            )],
            (OPERATION, _) => self.own_steps(OPERATION, name),
            (PATCH, CHANGE_FAILED) => self
                .revert_of_template(&item.cluster)
                .map_or_else(|| self.own_steps(PATCH, name), |step| vec![step]),
            (STORAGE, NOT_RUNNING) => vec![Step::say(
                "Correct its spec.target, unless it is for a machine that you will add",
            )],
            (RECLAIM, _) => {
                let purpose =
                    if state.level == Level::Waiting && state.reason == AWAITING_CONFIRMATION {
                        "To review and confirm it"
                    } else {
                        "To follow it"
                    };
                vec![Step::ichor(
                    purpose,
                    format!("machine reclaim --request {name}"),
                )]
            }
            ("TalosAccessRequest", "Pending") => {
                vec![Step::ichor(
                    "To approve it",
                    format!("access approve {name}"),
                )]
            }
            (_, _) => Vec::new(),
        }
    }

    /// Returns `step`, which requests an operation of this class. If an unfinished operation would
    /// make Ichor refuse the request, returns a step that shows that operation instead.
    fn unless_blocked(&self, cluster: &str, class: Class, step: Step) -> Step {
        self.blocking_operation(cluster, class)
            .map_or(step, |other| {
                Step::ichor(
                    "Another operation must end first. To see it",
                    format!("operation show {other}"),
                )
            })
    }
}
