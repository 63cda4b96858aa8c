//! Reads from an operation why its machines may be off, silent or not healthy.

use super::minute;
use crate::operations::{NodeAction, Request, is_over, step_label};
use ichor_crds::MachineOperationPhase::{Completed, InProgress, Stopped};
use ichor_crds::conditions::{POWERED_OFF, reclaim::UNREACHABLE};
use ichor_crds::{MachineOperationStatus, REQUESTED_BY, TalosOperation};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use std::collections::BTreeMap;

/// Time that a member gets to start its services. An API server may need minutes.
pub(super) const RESTART: SignedDuration = SignedDuration::from_mins(5);

/// What an operation does or has done to machines, by their names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Activities(BTreeMap<String, Activity>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Activity {
    /// The operation has ended this boot of the machine. Until `unnoticed_until`, the status of the machine may be from before.
    PoweredOff {
        boot_id: String,
        /// `Unreachable` if nothing shows that the machine has got the request.
        reason: &'static str,
        message: String,
        unnoticed_until: Timestamp,
    },
    /// The operation has sent a request to the machine, and waits for its effect.
    InProgress { message: String },
    /// The operation has failed, and keeps the Node of the machine cordoned.
    Cordoned { message: String },
    /// The operation wipes the machine, and has sent it nothing yet.
    WillWipe,
    /// The machine has just returned, and may start its services until this time.
    Returned { until: Timestamp },
}

impl Activities {
    /// Reads an operation at this time.
    pub fn of(operation: &TalosOperation, now: Timestamp) -> Self {
        let entries = operation.status.iter().flat_map(|it| &it.machines);
        let all = entries.filter_map(|it| Some((it.name.clone(), read(operation, it, now)?)));
        let mut all: BTreeMap<String, Activity> = all.collect();
        if let Request::Node(NodeAction::Reset | NodeAction::Remove, node) =
            Request::of(&operation.spec)
            && let Some(machine) = &node.machine
            && node.unreachable != Some(true)
            && !is_over(operation)
            && operation
                .status
                .iter()
                .all(|status| status.failure_reason.is_none())
        {
            all.entry(machine.clone()).or_insert(Activity::WillWipe);
        }
        Self(all)
    }

    pub(super) fn will_wipe(&self, machine: &str) -> bool {
        self.get(machine) == Some(&Activity::WillWipe)
    }

    pub(super) fn get(&self, machine: &str) -> Option<&Activity> {
        self.0.get(machine)
    }
}

fn read(
    operation: &TalosOperation,
    entry: &MachineOperationStatus,
    now: Timestamp,
) -> Option<Activity> {
    let name = operation.metadata.name.as_deref()?;
    let request = Request::of(&operation.spec);
    let stopped_at = match entry.phase {
        Stopped => entry.stopped_at.as_ref(),
        Completed if matches!(request, Request::Node(NodeAction::PowerOff, _)) => {
            entry.completed_at.as_ref()
        }
        _ => None,
    };
    if let Some(time) = stopped_at {
        let user = operation.annotations().get(REQUESTED_BY);
        let user = user.map(|it| format!(" by {it}")).unwrap_or_default();
        let when = minute(time.0);
        let lacks_response = request.is_shutdown() && entry.accepted_at.is_none();
        let message = if lacks_response {
            format!(
                "Asked to shut down{user}, with operation {name}. Ichor has no response to that, and has not reached the machine since {when}"
            )
        } else {
            format!("Powered off{user} at {when}, with operation {name}")
        };
        return Some(Activity::PoweredOff {
            boot_id: entry.boot_id.clone()?,
            reason: if lacks_response {
                UNREACHABLE
            } else {
                POWERED_OFF
            },
            unnoticed_until: time.0.checked_add(RESTART).ok()?,
            message,
        });
    }
    let has_failed =
        operation.status.as_ref()?.failure_reason.is_some() || entry.failed == Some(true);
    // A drain stops no machine, so it must not hide one that has died.
    let was_asked =
        entry.phase == InProgress && (entry.recorded_at.is_some() || entry.boot_id.is_some());
    if !is_over(operation) && !has_failed && (was_asked || request.restore().is_some()) {
        let step = entry
            .step
            .as_ref()
            .map(|it| format!(": {}", step_label(&operation.spec, it)))
            .unwrap_or_default();
        let message = format!("Operation {name} is in progress{step}");
        return Some(Activity::InProgress { message });
    }
    if !is_over(operation)
        && has_failed
        && entry.phase == InProgress
        && entry.cordoned == Some(true)
    {
        let message = format!("Its Node is cordoned, because operation {name} has failed");
        return Some(Activity::Cordoned { message });
    }
    let returned = entry
        .completed_at
        .as_ref()
        .filter(|_| entry.phase == Completed)?;
    let until = returned.0.checked_add(RESTART).ok()?;
    (now < until).then_some(Activity::Returned { until })
}
