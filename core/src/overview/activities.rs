//! Reads from an operation why its machines may be off, silent or not healthy.

use super::minute;
use crate::common::requester::Requester;
use crate::operations::reboot_policy::is_policy_reboot;
use crate::operations::{
    Class, NodeAction, Request, holds_back, is_over, is_restoring, step_label, wipe,
};
use ichor_crds::MachineOperationPhase::{Completed, InProgress, Pending, Stopped};
use ichor_crds::conditions::{POWERED_OFF, reclaim::UNREACHABLE};
use ichor_crds::{MachineOperationStatus, TalosOperation};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use std::collections::{BTreeMap, BTreeSet};

/// Time that a member gets to start its services. An API server may need minutes.
pub(super) const RESTART: SignedDuration = SignedDuration::from_mins(5);

/// What an operation does or has done to machines.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Activities {
    /// By the name of the machine.
    machines: BTreeMap<String, Activity>,
    /// What it will do to every machine of this cluster, before it has listed them.
    planned: Option<(String, Activity)>,
    /// Whether it restarts the API servers, also without a request to their machines.
    restarts_kubernetes: bool,
    /// The classes of the requests that are refused meanwhile.
    pub(super) holds_back: Vec<Class>,
    /// The names of the machines that it finishes even if they are paused.
    pub(super) passes_pause: BTreeSet<String>,
}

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
    /// The operation reboots the machine, and has sent it nothing yet.
    WillReboot { message: String },
    /// The machine has just returned from this boot, and may start its services until this time.
    Returned {
        from: Option<String>,
        until: Timestamp,
    },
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
        let entries = operation.status.iter().flat_map(|status| &status.machines);
        let mut planned = None;
        let request = Request::of(&operation.spec);
        let reboots = matches!(
            request,
            Request::RollingReboot(_)
                | Request::TalosUpgrade(_)
                | Request::Node(NodeAction::Reboot, _)
        );
        if reboots && !is_over(operation) && !is_policy_reboot(operation) {
            let message = format!("Operation {} will reboot it", operation.name_any());
            let reboot = Activity::WillReboot { message };
            let open = entries
                .clone()
                .filter(|entry| [Pending, InProgress].contains(&entry.phase));
            for name in open
                .map(|entry| entry.name.as_str())
                .chain(request.kind().machine())
            {
                all.entry(name.to_owned()).or_insert_with(|| reboot.clone());
            }
            if entries.count() == 0
                && matches!(request, Request::RollingReboot(block) if block.target.is_none())
            {
                planned = Some((operation.spec.cluster_ref.name.clone(), reboot));
            }
        }
        let classes = [Class::Direct, Class::Rollout].into_iter();
        Self {
            machines: all,
            planned,
            restarts_kubernetes: matches!(
                request,
                Request::KubernetesUpgrade(_) | Request::CaRotation(_)
            ),
            holds_back: classes
                .filter(|class| holds_back(operation, *class))
                .collect(),
            passes_pause: passes_pause(operation),
        }
    }

    pub(super) fn will_wipe(&self, machine: &str) -> bool {
        self.machines.get(machine) == Some(&Activity::WillWipe)
    }

    /// Whether it may have stopped the API server of this control plane.
    pub(super) fn interrupts(&self, control_plane: &str) -> bool {
        self.restarts_kubernetes
            || matches!(
                self.machines.get(control_plane),
                Some(Activity::InProgress { .. })
            )
    }

    pub(super) fn get(&self, machine: &str, cluster: &str) -> Option<&Activity> {
        let planned = self.planned.as_ref().filter(|(own, _)| own == cluster);
        self.machines
            .get(machine)
            .or(planned.map(|(_, activity)| activity))
    }
}

fn passes_pause(operation: &TalosOperation) -> BTreeSet<String> {
    if is_over(operation) || wipe::stops_for_pause(operation) {
        return BTreeSet::new();
    }
    let entries = operation.status.iter().flat_map(|status| &status.machines);
    entries
        .filter(|entry| entry.phase == InProgress || is_restoring(operation))
        .map(|entry| entry.name.clone())
        .collect()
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
        let user = Requester::of(&operation.metadata)
            .map(|requester| format!(" by {}", requester.in_words()))
            .unwrap_or_default();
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
    let from = entry.boot_id.clone();
    (now < until).then_some(Activity::Returned { from, until })
}
