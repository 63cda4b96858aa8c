//! Extracts what an operation does to its machines, which may explain why a machine is off,
//! unreachable or not healthy.

use super::minute;
use crate::OperationExt as _;
use crate::common::requester::Requester;
use crate::git::tools::Tool;
use crate::operations::reboot_policy::is_policy_reboot;
use crate::operations::steps::Step;
use crate::operations::{
    Class, Kind, NodeAction, Request, holds_back, is_over, is_restoring, step_label, wipe,
};
use crate::talos::calls::Method;
use ichor_crds::MachineOperationPhase::{Completed, InProgress, Pending, Stopped};
use ichor_crds::conditions::{POWERED_OFF, reclaim::UNREACHABLE};
use ichor_crds::{
    HealthState, MachineOperationStatus, OperationKind, TalosMachine, TalosOperation,
};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use std::collections::{BTreeMap, BTreeSet};

/// Time that a machine gets to start its services after a boot or a change. An API server may need
/// minutes.
pub(super) const RESTART_PERIOD: SignedDuration = SignedDuration::from_mins(5);
/// The requests with which an operation begins to reboot, upgrade, wipe or power off a machine.
const OUTAGE_METHODS: [Method; 6] = [
    Method::EtcdRemoveMember,
    Method::Install,
    Method::Reboot,
    Method::Reset,
    Method::Shutdown,
    Method::Upgrade,
];

/// What an operation does or has done to machines.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Activities {
    /// The activity on each machine, by the name of the machine.
    machines: BTreeMap<String, Activity>,
    /// The name of a cluster, and what the operation will do to all its machines. Set only until
    /// the operation has listed the machines in its status.
    planned: Option<(String, Activity)>,
    /// Whether the operation may restart an API server without sending a request to its machine.
    restarts_kubernetes: bool,
    /// The classes of new operations that are refused while this operation is unfinished.
    pub(super) holds_back: Vec<Class>,
    /// The names of the machines on which the operation continues even if they are paused.
    pub(super) passes_pause: BTreeSet<String>,
    /// The names of the machines without which a failed operation would fail again.
    pub(super) needed_for_resume: Vec<String>,
    /// The names of the machines that a person's operation has rebooted, and has not seen healthy again.
    pub(super) awaits_recovery: Vec<String>,
    /// The tool that applies the operation from Git.
    pub(super) tool: Option<&'static Tool>,
    /// The kind and the version of an unfinished upgrade of Talos or Kubernetes on all machines.
    pub(super) upgrade: Option<(OperationKind, String)>,
}

/// What an operation does or has done to one machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Activity {
    /// The operation has powered off the machine.
    PoweredOff {
        /// The boot that the operation has ended.
        boot_id: String,
        /// `Unreachable` if nothing shows that the machine has got the request.
        reason: &'static str,
        message: String,
        /// Until this time, the machine's status may still be from before the power-off.
        unnoticed_until: Timestamp,
    },
    /// The operation has sent a request to the machine, and waits for its effect.
    InProgress {
        message: String,
        /// The current step, from the request that reboots, upgrades, wipes or powers off the
        /// machine until the machine has returned.
        outage_step: Option<String>,
        /// The boot ID that the machine had at the request.
        from: Option<String>,
    },
    /// The operation has failed, and keeps the Node of the machine cordoned.
    Cordoned { message: String },
    /// The operation wipes the machine, and has sent it nothing yet.
    WillWipe,
    /// The operation reboots the machine, and has sent it nothing yet.
    WillReboot { message: String },
    /// The operation has just finished with the machine, whose services may still be starting.
    Returned {
        /// The boot ID that the machine had before the operation.
        from: Option<String>,
        /// When the operation finished with the machine.
        at: Timestamp,
        /// The time by which the services must have started.
        until: Timestamp,
    },
}

/// The last boot on which a machine was healthy, although it is not healthy now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LostHealth {
    boot_id: String,
    /// When the machine became unreachable, if it is.
    silent_since: Option<Timestamp>,
}

impl LostHealth {
    pub(super) fn of(machine: &TalosMachine) -> Option<Self> {
        let status = machine.status.as_ref()?;
        let health = status.health.as_ref()?;
        Some(Self {
            boot_id: status
                .last_healthy_boot_id
                .clone()
                .filter(|boot| status.boot_id.as_ref() == Some(boot))?,
            silent_since: (health.state == HealthState::Unreachable).then_some(health.since.0),
        })
    }

    /// Whether the fault is a new one, and no part of the start that `activity` allows time for.
    pub(super) fn is_after(&self, activity: &Activity) -> bool {
        let Activity::Returned { from, at, .. } = activity else {
            return false;
        };
        match from {
            Some(ended_boot) => *ended_boot != self.boot_id,
            // Without a reboot, services may restart, but the machine keeps responding.
            None => self.silent_since >= Some(*at),
        }
    }
}

impl Activities {
    /// Returns the activities of an operation at the time `now`.
    pub fn of(operation: &TalosOperation, now: Timestamp) -> Self {
        let request = Request::of(&operation.spec);
        let entries = operation.entries();
        let mut machines: BTreeMap<String, Activity> = entries
            .iter()
            .filter_map(|entry| Some((entry.name.clone(), activity_of(operation, entry, now)?)))
            .collect();
        if let Some(machine) = wiped_machine(request)
            && !is_over(operation)
            && operation.failure_reason().is_none()
        {
            machines
                .entry(machine.to_owned())
                .or_insert(Activity::WillWipe);
        }
        let mut planned = None;
        let reboots = matches!(
            request,
            Request::RollingReboot(_)
                | Request::TalosUpgrade(_)
                | Request::Node(NodeAction::Reboot, _)
        );
        let is_open_reboot = reboots && !is_over(operation) && !is_policy_reboot(operation);
        let awaits_recovery = entries
            .iter()
            .filter(|entry| {
                is_open_reboot && entry.phase == InProgress && Step::Reboot.was_requested(entry)
            })
            .map(|entry| entry.name.clone())
            .collect();
        let needs_resume =
            operation.spec.paused == Some(true) || operation.failure_reason().is_some();
        if is_open_reboot && !needs_resume {
            let message = format!("Operation {} will reboot it", operation.name_any());
            let reboot = Activity::WillReboot { message };
            let unfinished = entries
                .iter()
                .filter(|entry| [Pending, InProgress].contains(&entry.phase))
                .map(|entry| entry.name.as_str());
            for name in unfinished.chain(request.kind().machine()) {
                machines
                    .entry(name.to_owned())
                    .or_insert_with(|| reboot.clone());
            }
            if entries.is_empty()
                && matches!(request, Request::RollingReboot(block) if block.target.is_none())
            {
                planned = Some((operation.spec.cluster_ref.name.clone(), reboot));
            }
        }
        Self {
            machines,
            planned,
            awaits_recovery,
            restarts_kubernetes: matches!(
                request,
                Request::KubernetesUpgrade(_) | Request::CaRotation(_)
            ),
            holds_back: [Class::Direct, Class::Rollout]
                .into_iter()
                .filter(|class| holds_back(operation, *class))
                .collect(),
            needed_for_resume: machines_needed_for_resume(operation),
            tool: Tool::of(&operation.metadata),
            passes_pause: machines_ignoring_pause(operation),
            upgrade: upgrade_of_all_machines(operation),
        }
    }

    pub(super) fn will_wipe(&self, machine: &str) -> bool {
        self.machines.get(machine) == Some(&Activity::WillWipe)
    }

    /// Whether the operation may have stopped the API server on this control plane.
    pub(super) fn interrupts(&self, control_plane: &str) -> bool {
        self.restarts_kubernetes
            || matches!(
                self.machines.get(control_plane),
                Some(Activity::InProgress { .. })
            )
    }

    /// Returns what the operation does to a machine of this cluster.
    pub(super) fn get(&self, machine: &str, cluster: &str) -> Option<&Activity> {
        let planned = self.planned.as_ref().filter(|(name, _)| name == cluster);
        self.machines
            .get(machine)
            .or(planned.map(|(_, activity)| activity))
    }
}

fn upgrade_of_all_machines(operation: &TalosOperation) -> Option<(OperationKind, String)> {
    let version = match Request::of(&operation.spec) {
        _ if is_over(operation) => return None,
        Request::TalosUpgrade(block) if block.target.is_none() => &block.version,
        Request::KubernetesUpgrade(block) => &block.version,
        _ => return None,
    };
    Some((operation.spec.kind, version.clone()))
}

fn machines_needed_for_resume(operation: &TalosOperation) -> Vec<String> {
    if operation.failure_reason().is_none() {
        return Vec::new();
    }
    let kind = Kind::of(&operation.spec);
    // The last step of a removal deletes the TalosMachine.
    let is_removed = |name: &str| {
        operation.entries().iter().any(|entry| {
            entry.name == name
                && (entry.phase == Completed
                    || entry.step.as_deref() == Some(Step::DeleteMachine.id()))
        })
    };
    kind.machine()
        .filter(|name| !is_removed(name))
        .map(str::to_owned)
        .into_iter()
        .chain(kind.replacement().map(|block| block.replacement.clone()))
        .collect()
}

/// Returns the name of the machine that a reset, a removal or a replacement wipes.
fn wiped_machine(request: Request<'_>) -> Option<&str> {
    if let Request::Node(NodeAction::Reset | NodeAction::Remove, node) = request
        && node.unreachable != Some(true)
    {
        return node.machine.as_deref();
    }
    let block = request.kind().replacement()?;
    (block.unreachable != Some(true)).then_some(block.machine.as_str())
}

fn machines_ignoring_pause(operation: &TalosOperation) -> BTreeSet<String> {
    if is_over(operation) || wipe::stops_for_pause(operation) {
        return BTreeSet::new();
    }
    operation
        .entries()
        .iter()
        .filter(|entry| entry.phase == InProgress || is_restoring(operation))
        .map(|entry| entry.name.clone())
        .collect()
}

/// Returns the activity that a machine's entry in the status of an operation shows.
fn activity_of(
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
            .map_or_default(|requester| format!(" by {}", requester.in_words()));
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
            unnoticed_until: time.0.checked_add(RESTART_PERIOD).ok()?,
            message,
        });
    }
    let has_failed =
        operation.status.as_ref()?.failure_reason.is_some() || entry.failed == Some(true);
    // The operation explains an outage only after it has sent a request to the machine. A drain
    // does not stop a machine, so it must not hide that the machine has died.
    let was_asked =
        entry.phase == InProgress && (entry.recorded_at.is_some() || entry.boot_id.is_some());
    if !is_over(operation) && !has_failed && (was_asked || request.restore().is_some()) {
        let step = entry
            .step
            .as_ref()
            .map_or_default(|step| format!(": {}", step_label(&operation.spec, step)));
        let message = format!("Operation {name} is in progress{step}");
        return Some(Activity::InProgress {
            message,
            outage_step: outage_step(operation, entry),
            from: entry.boot_id.clone(),
        });
    }
    if !is_over(operation)
        && has_failed
        && entry.phase == InProgress
        && entry.cordoned == Some(true)
    {
        let message = format!("Its Node is cordoned, because operation {name} has failed");
        return Some(Activity::Cordoned { message });
    }
    if entry.phase != Completed {
        return None;
    }
    let returned = entry.completed_at.as_ref()?;
    let until = returned.0.checked_add(RESTART_PERIOD).ok()?;
    let from = entry.boot_id.clone();
    (now < until).then_some(Activity::Returned {
        from,
        at: returned.0,
        until,
    })
}

/// Returns the step of a machine that an operation reboots, upgrades, wipes or powers off. Returns
/// `None` before the request is recorded, and after the machine has returned.
fn outage_step(operation: &TalosOperation, entry: &MachineOperationStatus) -> Option<String> {
    let request = Request::of(&operation.spec);
    let was_recorded = |method: Method| entry.recorded_request.as_deref() == Some(method.name());
    let upgrades_kubernetes = matches!(request, Request::KubernetesUpgrade(_))
        && was_recorded(Method::ApplyConfiguration);
    let has_begun = upgrades_kubernetes || OUTAGE_METHODS.into_iter().any(was_recorded);
    let step = entry.step.as_deref();
    let has_returned = entry.healthy_since.is_some()
        || step == Some(Step::Verify.id())
        || step == Some(Step::Uncordon.id());
    if entry.phase != InProgress || !has_begun || has_returned {
        return None;
    }
    // The entries of a shutdown have no step.
    let label = step.map_or(Step::PowerOff.label(), |id| step_label(&operation.spec, id));
    Some(label.to_owned())
}
