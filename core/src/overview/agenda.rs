//! Lists the upcoming work of each cluster in order: unfinished operations, operations that the
//! cluster's policies will create, and the next backups.

use super::{Assessment, Level};
use crate::OperationExt as _;
use crate::operations::queue::order_key;
use crate::operations::reboot_policy::is_policy_reboot;
use crate::operations::steps::window;
use crate::operations::{Kind, Start, is_over};
use ichor_crds::{
    MaintenanceWindow, OperationPhase, TalosCluster, TalosEtcdBackup, TalosOperation,
};
use k8s_openapi::jiff::{Timestamp, tz::TimeZone};
use kube::ResourceExt as _;
use serde::Serialize;
use std::collections::BTreeMap;

/// The value of `when` for work that needs manual action. Programs read it, so it must not change.
const AFTER_PERSON: &str = "needs a person";

/// One piece of upcoming work.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Appointment {
    /// What happens, such as `Talos upgrade v1.14.3`.
    pub subject: String,
    /// The TalosOperation, if it exists already.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
    /// When the work happens, in words.
    pub when: String,
    /// The earliest time, if a window or a schedule sets one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_before: Option<Timestamp>,
}

impl Appointment {
    /// Returns `when` as people read it.
    pub fn when_in_words(&self) -> &str {
        if self.when == AFTER_PERSON {
            "needs manual action"
        } else {
            &self.when
        }
    }
}

/// When a piece of work is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Due {
    Running,
    /// The work starts when the operations before it have ended.
    InTurn,
    /// Like `InTurn`, but only within a maintenance window.
    InWindow,
    /// The work waits for manual action.
    AfterPerson,
    At(Timestamp),
}

/// An operation or a backup that is not finished yet.
#[derive(Clone, Debug)]
struct Work {
    subject: String,
    due: Due,
    /// Whether the cluster's policies create no operation until a person has dealt with this work.
    stops_policies: bool,
    /// The position of the operation in the queue: its creation time and its name. `None` for a
    /// backup, and for an operation that does not exist yet.
    queue_position: Option<(Option<Timestamp>, String)>,
}

/// The upcoming work of one cluster, and the settings that delay it.
#[derive(Clone, Debug, Default)]
struct Calendar {
    windows: Vec<MaintenanceWindow>,
    is_paused: bool,
    work: Vec<Work>,
    last_snapshot: Option<Timestamp>,
}

/// The upcoming work, by the name of the cluster.
#[derive(Clone, Debug, Default)]
pub struct Agenda(BTreeMap<String, Calendar>);

impl Agenda {
    /// Adds the maintenance windows of a cluster, and the `subjects` of the operations that its
    /// policies will create.
    pub fn add_cluster(&mut self, cluster: &TalosCluster, subjects: impl Iterator<Item = String>) {
        let calendar = self.0.entry(cluster.name_any()).or_default();
        calendar
            .windows
            .clone_from(&cluster.spec.maintenance_windows);
        calendar.is_paused = cluster.spec.paused == Some(true);
        calendar.work.extend(subjects.map(|subject| Work {
            subject,
            due: Due::InWindow,
            stops_policies: false,
            queue_position: None,
        }));
    }

    /// Adds an operation, unless it has ended.
    pub fn add_operation(
        &mut self,
        operation: &TalosOperation,
        subject: String,
        state: &Assessment,
    ) {
        if is_over(operation) {
            return;
        }
        let spec = &operation.spec;
        let keeps_windows =
            Kind::of(spec).start == Start::Gated && spec.ignore_maintenance_windows != Some(true);
        let due = if state.level != Level::InProgress {
            Due::AfterPerson
        } else if operation.phase() == Some(OperationPhase::InProgress) {
            Due::Running
        } else if keeps_windows {
            Due::InWindow
        } else {
            Due::InTurn
        };
        let calendar = self.0.entry(spec.cluster_ref.name.clone()).or_default();
        calendar.work.push(Work {
            subject,
            due,
            stops_policies: due == Due::AfterPerson && !is_policy_reboot(operation),
            queue_position: Some(order_key(operation)),
        });
    }

    /// Adds the last and the next snapshot of a backup.
    pub fn add_backup(&mut self, backup: &TalosEtcdBackup) {
        let status = backup.status.as_ref();
        let calendar = self
            .0
            .entry(backup.spec.cluster_ref.name.clone())
            .or_default();
        let last = status.and_then(|status| status.last_successful_time.as_ref());
        calendar.last_snapshot = calendar.last_snapshot.max(last.map(|time| time.0));
        if backup.spec.suspend == Some(true) {
            return;
        }
        let Some(next) = status.and_then(|status| status.next_schedule_time.as_ref()) else {
            return;
        };
        calendar.work.push(Work {
            subject: format!("Backup {}", backup.name_any()),
            due: Due::At(next.0),
            stops_policies: false,
            queue_position: None,
        });
    }

    /// Returns the time of the newest snapshot among all backups of a cluster.
    pub(super) fn last_snapshot(&self, cluster: &str) -> Option<Timestamp> {
        self.0.get(cluster)?.last_snapshot
    }

    /// Returns the upcoming work of a cluster in order.
    pub fn of(&self, cluster: &str, now: Timestamp) -> Vec<Appointment> {
        let Some(calendar) = self.0.get(cluster) else {
            return Vec::new();
        };
        let mut queue: Vec<&Work> = calendar.work.iter().collect();
        // Running operations come first, then the other existing operations, then everything else.
        queue.sort_by_key(|work| {
            (
                work.due != Due::Running,
                work.queue_position.is_none(),
                work.queue_position.clone(),
            )
        });
        let mut appointments = Vec::new();
        let mut are_policies_stopped = false;
        let mut latest_operation_start = None;
        for work in queue {
            // The policies create no operation while another one is unfinished. So their work
            // cannot start before any existing operation.
            let is_blocked = are_policies_stopped && work.queue_position.is_none();
            let (when, mut not_before) = calendar.due_time(work.due, is_blocked, now);
            are_policies_stopped |= work.stops_policies;
            if work.queue_position.is_some() {
                latest_operation_start = latest_operation_start.max(not_before);
            } else if work.due == Due::InWindow {
                not_before = not_before.max(latest_operation_start);
            }
            appointments.push(Appointment {
                subject: work.subject.clone(),
                operation: work.queue_position.clone().map(|(_, name)| name),
                when,
                not_before,
            });
        }
        appointments.sort_by_key(|appointment| appointment.not_before);
        appointments
    }
}

impl Calendar {
    /// Returns when work is due, in words and as its earliest time.
    fn due_time(&self, due: Due, is_blocked: bool, now: Timestamp) -> (String, Option<Timestamp>) {
        let is_closed = window::wait_if_closed(&self.windows, now).is_some();
        let words = match due {
            Due::At(time) => return in_utc(time),
            Due::Running => "now",
            Due::AfterPerson => AFTER_PERSON,
            Due::InTurn | Due::InWindow if self.is_paused => "after the cluster's pause",
            Due::InTurn | Due::InWindow if is_blocked => "after that",
            Due::InWindow if is_closed => match window::next_start(&self.windows, now) {
                Some(start) => return in_utc(start.timestamp()),
                None => "no window opens",
            },
            Due::InTurn | Due::InWindow => "next",
        };
        (words.to_owned(), None)
    }
}

/// Returns a time in words and as it is. Windows and backups may each have their own zone, so the
/// words are in UTC, like all other times of `ichor status`.
fn in_utc(time: Timestamp) -> (String, Option<Timestamp>) {
    (window::in_words(&time.to_zoned(TimeZone::UTC)), Some(time))
}
