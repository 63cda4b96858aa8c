//! Shows an object to a person: its properties, its conditions in plain words, and what to do next.

mod authorities;
mod change;
mod cluster;
mod direct;
mod history;
mod machine;
mod operation;
mod vitals;

pub use change::machine_view_with_change;
pub use cluster::{agenda_lines, cluster_view, versions_cell};
pub use direct::direct_view;
pub use history::last_operations;
pub use machine::{machine_rows, machine_view, with_vitals};
pub use operation::operation_view;
pub use vitals::vitals_view;

use super::conditions::{find, if_true};
use super::rows::{Row, paragraph, row, visible};
use super::text::{ichor_command, requester};
use ichor_core::overview::{Assessment, Level, Standing};
use ichor_crds::REQUESTED_BY;
use ichor_crds::conditions::{
    CHANGE_ASSESSED, CHANGE_FAILED, CILIUM, FAILED_PATCHES, HEALTHY, LOCKED_OUT, MAINS_POWER,
    NEEDS_REBOOT, PAUSED, POWERED_OFF, READY, RECONCILING, REMOVAL, STALLED,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt;

/// The next step while Ichor tries again.
const TRYING: &str = "Ichor tries again by itself.";
/// The next step while only a person can help.
const WAITING: &str = "You have to act. Ichor waits until the problem is solved.";

/// Returns the name of an object, and who created it: `prod, created by alice`
fn name_and_creator(object: &impl ResourceExt) -> String {
    let name = object.name_any();
    match object.annotations().get(REQUESTED_BY) {
        Some(user) => format!("{name}, created by {}", requester(user, object.labels())),
        None => name,
    }
}

/// The next step while Ichor has not reported anything about an object.
fn unreported(namespace: &str) -> String {
    format!(
        "Ichor checks a new object within seconds. If nothing changes, see whether the controller runs: kubectl get pods -n {namespace}"
    )
}

/// The next step while the state of an object is not known.
fn stopped(namespace: &str) -> String {
    format!(
        "To see why its state is not known: {}",
        ichor_command("status", namespace)
    )
}

/// The view of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct View {
    /// The facts, in display order.
    pub rows: Vec<Row>,
    /// What a person can do next.
    pub next: String,
}

/// What `Ready` says about an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State<'a> {
    /// Ichor has not reported anything yet.
    Unknown,
    /// The object is ready.
    Ready,
    /// The object is not ready, for this reason. Ichor tries again by itself.
    Trying(&'a str),
    /// The object is not ready, for this reason. Only a person can change that.
    Waiting(&'a str),
}

impl<'a> State<'a> {
    /// Reads the state from the conditions of an object.
    pub fn of(conditions: &'a [Condition]) -> Self {
        match find(conditions, READY) {
            None => Self::Unknown,
            Some(ready) if ready.status == "True" => Self::Ready,
            Some(ready) if if_true(conditions, STALLED).is_some() => Self::Waiting(&ready.reason),
            Some(ready) => Self::Trying(&ready.reason),
        }
    }
}

/// Returns the rows that say how an object is.
fn state_rows(assessment: &Assessment, standing: &Standing) -> [Row; 2] {
    let answer = match assessment.level {
        Level::Working => "yes",
        Level::NotKnown => "unknown",
        _ => "no",
    };
    let ready = format!("{answer}: {}", assessment.message);
    [
        row("state", visible(&standing.to_string())),
        paragraph("ready", ready.trim_end_matches(": ")),
    ]
}

/// Returns the row for the condition `Healthy`, unless the status is old.
fn health_row(conditions: &[Condition], assessment: &Assessment) -> Option<Row> {
    let health = find(conditions, HEALTHY).filter(|_| assessment.level != Level::NotKnown)?;
    let is_healthy = health.status == "True" && assessment.level != Level::PoweredOff;
    let answer = if is_healthy { "yes" } else { "no" };
    let text = format!("{answer}: {}", health.message);
    Some(paragraph("healthy", text.trim_end_matches(": ")))
}

/// Returns a row for each condition besides `Ready` that is true, or is about Cilium.
fn other_conditions(conditions: &[Condition]) -> impl Iterator<Item = Row> {
    conditions.iter().filter_map(|condition| {
        let label = match condition.type_.as_str() {
            CILIUM => "cilium",
            MAINS_POWER => "power",
            CHANGE_ASSESSED | FAILED_PATCHES | HEALTHY | LOCKED_OUT | POWERED_OFF => return None,
            _ if condition.status != "True" => return None,
            // These say the same as `Ready`, for tools that do not know Ichor.
            READY | RECONCILING | STALLED | ichor_crds::conditions::WAITING => return None,
            CHANGE_FAILED => "failed",
            PAUSED => "paused",
            NEEDS_REBOOT => "reboot",
            REMOVAL => "removal",
            _ => "warning",
        };
        Some(paragraph(label, &condition.message))
    })
}
