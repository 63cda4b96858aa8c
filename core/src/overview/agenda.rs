//! Lists the coming work of each cluster in order: its unfinished operations, those that its policies will create, and its next backups.

use super::{Assessment, Level, minute};
use crate::operations::queue::place;
use crate::operations::reboot_policy::is_policy_reboot;
use crate::operations::steps::window;
use crate::operations::{Kind, Start, is_over};
use ichor_crds::{
    MaintenanceWindow, OperationPhase, TalosCluster, TalosEtcdBackup, TalosOperation,
};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use serde::Serialize;
use std::collections::BTreeMap;

/// Programs read this value of `when`.
const AFTER_PERSON: &str = "needs a person";

/// One piece of coming work.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Appointment {
    /// What happens, such as `Talos upgrade v1.14.3`.
    pub subject: String,
    /// The TalosOperation, if it exists already.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
    /// When it happens, in words.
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

/// What decides the time of a piece of work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Due {
    Running,
    /// When the operations before it have ended.
    InTurn,
    /// In its turn, within a maintenance window.
    InWindow,
    AfterPerson,
    At(Timestamp),
}

#[derive(Clone, Debug)]
struct Work {
    subject: String,
    due: Due,
    /// Whether the policies create nothing until a person has acted on it.
    stops_policies: bool,
    /// The creation time and the name of its operation.
    place: Option<(Option<Timestamp>, String)>,
}

#[derive(Clone, Debug, Default)]
struct Calendar {
    windows: Vec<MaintenanceWindow>,
    is_paused: bool,
    work: Vec<Work>,
}

/// The coming work, by cluster.
#[derive(Clone, Debug, Default)]
pub struct Agenda(BTreeMap<String, Calendar>);

impl Agenda {
    /// Adds the windows of a cluster, and the `subjects` of the operations that its policies will create.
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
            place: None,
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
        let phase = operation.status.as_ref().map(|it| it.phase);
        let keeps_windows =
            Kind::of(spec).start == Start::Gated && spec.ignore_maintenance_windows != Some(true);
        let due = if state.level != Level::InProgress {
            Due::AfterPerson
        } else if phase == Some(OperationPhase::InProgress) {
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
            place: Some(place(operation)),
        });
    }

    /// Adds the next snapshot of a backup.
    pub fn add_backup(&mut self, backup: &TalosEtcdBackup) {
        let status = backup.status.as_ref();
        let next = status.and_then(|it| it.next_schedule_time.as_ref());
        let Some(next) = next.filter(|_| backup.spec.suspend != Some(true)) else {
            return;
        };
        let cluster = backup.spec.cluster_ref.name.clone();
        self.0.entry(cluster).or_default().work.push(Work {
            subject: format!("Backup {}", backup.name_any()),
            due: Due::At(next.0),
            stops_policies: false,
            place: None,
        });
    }

    /// Returns the coming work of a cluster in order.
    pub fn of(&self, cluster: &str, now: Timestamp) -> Vec<Appointment> {
        let Some(calendar) = self.0.get(cluster) else {
            return Vec::new();
        };
        let mut work: Vec<&Work> = calendar.work.iter().collect();
        work.sort_by_key(|it| (it.due != Due::Running, it.place.is_none(), it.place.clone()));
        let mut all = Vec::new();
        let mut is_blocked = false;
        let mut last_operation = None;
        for one in work {
            // The policies create nothing while another operation is unfinished.
            let (when, mut not_before) =
                calendar.time(one.due, is_blocked && one.place.is_none(), now);
            is_blocked |= one.stops_policies;
            if one.place.is_some() {
                last_operation = last_operation.max(not_before);
            } else if one.due == Due::InWindow {
                not_before = not_before.max(last_operation);
            }
            all.push(Appointment {
                subject: one.subject.clone(),
                operation: one.place.clone().map(|(_, name)| name),
                when,
                not_before,
            });
        }
        all.sort_by_key(|it| it.not_before);
        all
    }
}

impl Calendar {
    /// Returns when work is due, in words and as its earliest time.
    fn time(&self, due: Due, is_blocked: bool, now: Timestamp) -> (String, Option<Timestamp>) {
        let is_closed = window::closed(&self.windows, now).is_some();
        let words = match due {
            Due::At(time) => return (minute(time), Some(time)),
            Due::Running => "now",
            Due::AfterPerson => AFTER_PERSON,
            Due::InTurn | Due::InWindow if self.is_paused => "after the cluster's pause",
            Due::InTurn | Due::InWindow if is_blocked => "after that",
            Due::InWindow if is_closed => match window::next_start(&self.windows, now) {
                Some(start) => return (window::in_words(&start), Some(start.timestamp())),
                None => "no window opens",
            },
            Due::InTurn | Due::InWindow => "next",
        };
        (words.to_owned(), None)
    }
}
