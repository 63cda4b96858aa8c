//! Shows an object to a person: its properties, its conditions in plain words, and what to do next.

pub mod history;
pub mod overview;
pub(crate) mod plan;
pub(crate) mod support;

mod authorities;
mod cluster;
mod direct;
mod machine;
mod operation;
mod vitals;

pub(crate) use cluster::{agenda_lines, cluster_view, versions_cell};
pub(crate) use direct::direct_view;
pub use machine::machine_view;
pub(crate) use machine::{ImageContent, machine_rows, next_with_logs};
pub(crate) use operation::operation_view;
pub(crate) use vitals::{failing_service_hint, vitals_rows};

use crate::actions::api::conditions::{find, if_true};
use crate::actions::text::requester;
use crate::actions::text::rows::{Row, paragraph, row, visible};
use ichor_core::common::text::without_repetition;
use ichor_core::overview::{Assessment, Level, Standing, Step};
use ichor_crds::conditions::health::DOWN_FOR_OPERATION;
use ichor_crds::conditions::{
    CHANGE_FAILED, CILIUM, DEAD_ETCD_MEMBERS, DISK_PRESSURE, FAILED_CHECKS, FAILED_PATCHES,
    HEALTHY, LOCKED_OUT, MAINS_POWER, NEEDS_REBOOT, PAUSED, POWERED_OFF, READY, RECONCILING,
    REMOVAL, STALLED,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt;

/// Returns the name of an object, and who created it: `prod, created by alice`
fn name_and_creator(object: &impl ResourceExt) -> String {
    let name = object.name_any();
    match requester(object.meta()) {
        Some(requester) => format!("{name}, created by {requester}"),
        None => name,
    }
}

/// Says who goes on with an object that is not working, if its state has no next step.
fn who_goes_on(level: Level, conditions: &[Condition]) -> Step {
    if level == Level::InProgress {
        Step::ichor(
            "Ichor goes on by itself. To see what it waits for",
            "status",
        )
    } else if if_true(conditions, STALLED).is_some() {
        Step::say("You have to act. Ichor waits until the problem is solved")
    } else {
        Step::say("Ichor tries again by itself")
    }
}

/// The label of the row that says whether an object is ready.
const READY_LABEL: &str = "ready";

/// The view of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct View {
    /// The facts, in display order.
    pub rows: Vec<Row>,
    /// What a person can do next.
    pub next: String,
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
        paragraph(READY_LABEL, ready.trim_end_matches(": ")),
    ]
}

/// Returns the row for the condition `Healthy`, unless the status is old. During an outage, the
/// condition may still be true from before the request, so the row has the step instead.
fn health_row(
    conditions: &[Condition],
    assessment: &Assessment,
    outage_step: Option<&str>,
) -> Option<Row> {
    let health = find(conditions, HEALTHY).filter(|_| assessment.level != Level::NotKnown)?;
    if let Some(step) = outage_step
        && (health.status == "True" || health.reason == DOWN_FOR_OPERATION)
    {
        return Some(paragraph("healthy", &format!("no: {step}")));
    }
    let is_healthy = health.status == "True" && assessment.level != Level::PoweredOff;
    let answer = if is_healthy { "yes" } else { "no" };
    let text = format!("{answer}: {}", health.message);
    Some(paragraph(
        "healthy",
        without_repetition(&text, &assessment.message),
    ))
}

/// Returns a row for each condition besides `Ready` that is true, or is about Cilium.
fn other_conditions(
    conditions: &[Condition],
    assessment: &Assessment,
) -> impl Iterator<Item = Row> {
    conditions.iter().filter_map(|condition| {
        let label = match condition.type_.as_str() {
            CILIUM => "cilium",
            MAINS_POWER => "power",
            // These are for programs, or are part of another row.
            DEAD_ETCD_MEMBERS | DISK_PRESSURE | FAILED_CHECKS | FAILED_PATCHES | HEALTHY
            | LOCKED_OUT | POWERED_OFF => {
                return None;
            }
            _ if condition.status != "True" => return None,
            // These say the same as `Ready`, for tools that do not know Ichor.
            READY | RECONCILING | STALLED | ichor_crds::conditions::WAITING => return None,
            CHANGE_FAILED => {
                return Some(paragraph(
                    "failed",
                    without_repetition(&condition.message, &assessment.message),
                ));
            }
            PAUSED => "paused",
            NEEDS_REBOOT => "reboot",
            REMOVAL => "removal",
            _ => "warning",
        };
        Some(paragraph(label, &condition.message))
    })
}
