//! Obstacles that block a planned change to a machine.

use crate::machines::hold::Hold;
use crate::machines::report::report;
use crate::machines::{Facts, Report, Settings, rules};
use crate::node::calls::{Cause, ReadFailure};
use crate::node::membership::ready;
use crate::operations::steps::{Halt, Wait};
use ichor_crds::conditions::{machine as reason, reclaim};
use std::time::Duration;

/// Reasons that no longer hold for a machine that only waits for its turn.
const RESOLVED: [&str; 3] = [
    reason::AWAITING_ACCEPTANCE,
    reason::BUNDLE_DIFFERS,
    reason::NETWORK_TRY_FAILED,
];

/// An obstacle found just before a change was to be carried out.
#[derive(Clone, Debug)]
pub enum Obstacle {
    /// Another machine must be running first. Its change began this long ago.
    Turn(Duration),
    /// The disruption lock of the cluster cannot be acquired.
    Lock(ReadFailure),
    /// The cluster is outside its maintenance windows, or a health check does not pass.
    Gate(Wait),
    /// Pods are being evicted from the Node. The message has the details.
    Draining(String),
    /// Pods cannot be evicted until a person acts. The message says why.
    DrainBlocked(String),
    /// The Node cannot be read or changed, for this reason.
    Kubernetes(String),
    /// etcd cannot spare the machine. The message says why.
    Etcd(String),
    /// The machine did not accept the configuration, for this reason.
    Refused(String),
}

impl From<Halt> for Obstacle {
    /// Converts a halt of the runner, which drains the machine and asks etcd.
    fn from(halt: Halt) -> Self {
        match halt {
            Halt::Fail(why) => Self::DrainBlocked(why),
            Halt::Wait(wait) if wait.reason == reclaim::KUBERNETES_UNAVAILABLE => {
                Self::Kubernetes(wait.message)
            }
            Halt::Wait(wait) => Self::Etcd(wait.message),
        }
    }
}

impl Obstacle {
    fn hold(self, settings: &Settings) -> Hold {
        let recheck = settings.recheck;
        match self {
            Self::Turn(_) => {
                // The other machine is not named, because the message would change too often.
                let text = "Ichor is changing another machine in the cluster first";
                Hold::time(reason::CLUSTER_TRANSITIONING, text, recheck)
            }
            Self::Lock(failure) => {
                let reason = match failure.cause {
                    Cause::ClusterShuttingDown => reason::CLUSTER_SHUTTING_DOWN,
                    Cause::ClusterTransitioning => reason::CLUSTER_TRANSITIONING,
                    _ => reason::CLUSTER_LOCK_HELD,
                };
                Hold::time(reason, failure.message, recheck)
            }
            Self::Gate(wait) => Hold::time(wait.reason, wait.message, recheck),
            Self::Draining(text) => Hold::time(reason::DRAINING, text, settings.watch),
            // Pods and budgets are not watched.
            Self::DrainBlocked(text) => {
                Hold::person(reason::DRAIN_BLOCKED, text).with_recheck(recheck)
            }
            Self::Kubernetes(text) => Hold::time(reclaim::KUBERNETES_UNAVAILABLE, text, recheck),
            Self::Etcd(text) => Hold::time(reason::CLUSTER_TRANSITIONING, text, recheck),
            // "node busy or restarting" (record 0060).
            Self::Refused(why) => {
                let text = format!("the machine did not accept the configuration: {why}");
                Hold::time(reason::APPLY_FAILED, text, recheck)
            }
        }
    }
}

/// Builds the report for a machine that cannot change now.
pub fn report_obstacle(facts: &Facts, obstacle: Obstacle, settings: &Settings) -> Report {
    let health = rules::health(facts, settings);
    let runs = health.is_none();
    if let Obstacle::Turn(waited) = obstacle
        && waited < settings.settle + settings.recheck
        && runs
        && ready(&facts.machine).is_some_and(|it| !RESOLVED.contains(&it.reason.as_str()))
    {
        // The wait is usually short, so the machine is not marked as not ready yet.
        let status = facts.machine.status.clone().unwrap_or_default();
        // A machine is woken when its turn comes. Thousands of workers would keep the controller busy with shorter intervals.
        let mut again = settings.recheck;
        if !facts.is_control_plane() {
            again += settings.settle;
        }
        return Report::unread(status, again);
    }
    let hold = obstacle.hold(settings);
    let hold = with_health(health.as_ref(), hold);
    report(facts, Some(&hold), runs, settings)
}

/// Appends the hold to the machine's health problem, if it has one.
pub(super) fn with_health(health: Option<&Hold>, hold: Hold) -> Hold {
    match health {
        Some(health) => health.clone().with_message_from(&hold),
        None => hold,
    }
}
