//! Rounds, compares and formats the sizes of etcd's database.

pub use crate::config::etcd_quota::{DEFAULT_QUOTA, quota};
use crate::{HasConditions as _, MachineExt as _};
use ichor_crds::conditions::{READY, machine::CURRENT_CONFIG_UNAVAILABLE};
use ichor_crds::{EtcdAlarm, EtcdDatabase, TalosMachine};

pub(crate) const MIB: i64 = 1 << 20;
/// A status stores sizes in steps. One step is the quota divided by this number.
const STEPS_PER_QUOTA: i64 = 64;
/// Percentage of the quota from which a database is nearly full. The alert uses the same threshold.
const NEARLY_FULL_PERCENT: i64 = 80;

/// Rounds the sizes of a database for the status of its machine.
///
/// A size keeps its `stored` value until it differs by a whole step. Even an idle etcd grows and
/// shrinks with each compaction, so exact sizes would cause constant writes of the status
/// [steady-state-writes-nothing].
pub(crate) fn round(
    exact: &EtcdDatabase,
    quota: Option<i64>,
    stored: Option<&EtcdDatabase>,
) -> EtcdDatabase {
    let step = (quota.unwrap_or(DEFAULT_QUOTA) / STEPS_PER_QUOTA).max(1);
    let round_size = |bytes: i64, stored_bytes: Option<i64>| {
        let nearest = (bytes.saturating_add(step / 2) / step).max(1) * step;
        stored_bytes
            .filter(|old| old.abs_diff(bytes) < step.unsigned_abs())
            .unwrap_or(nearest)
    };
    let size_bytes = round_size(exact.size_bytes, stored.map(|old| old.size_bytes));
    let used_bytes = round_size(exact.used_bytes, stored.map(|old| old.used_bytes));
    EtcdDatabase {
        size_bytes,
        used_bytes: used_bytes.min(size_bytes),
        quota_bytes: quota,
        ..exact.clone()
    }
}

/// Returns the database for the status of a cluster: the sizes of the fullest member, with the
/// alarms of all members. Machines that do not respond are ignored, because their status is stale.
pub fn of_cluster(control_planes: &[&TalosMachine]) -> Option<EtcdDatabase> {
    let is_stale = |machine: &TalosMachine| {
        machine.conditions().iter().any(|condition| {
            condition.type_ == READY && condition.reason == CURRENT_CONFIG_UNAVAILABLE
        })
    };
    let databases: Vec<&EtcdDatabase> = control_planes
        .iter()
        .copied()
        .filter(|machine| !is_stale(machine))
        .filter_map(TalosMachine::etcd_database)
        .collect();
    let fullest = databases.iter().max_by_key(|database| {
        (
            percent_of_quota(database),
            database.size_bytes,
            database.used_bytes,
        )
    })?;
    let is_raised = |alarm: &EtcdAlarm| {
        databases
            .iter()
            .any(|database| database.alarms.contains(alarm))
    };
    Some(EtcdDatabase {
        alarms: EtcdAlarm::ALL.into_iter().filter(is_raised).collect(),
        leader: false,
        ..EtcdDatabase::clone(fullest)
    })
}

/// Returns the bytes that a defragmentation would release.
pub(crate) fn unused(database: &EtcdDatabase) -> i64 {
    database.size_bytes.saturating_sub(database.used_bytes)
}

/// Returns the size of the database file in percent of the quota, or 0 if there is no quota.
pub(crate) fn percent_of_quota(database: &EtcdDatabase) -> i64 {
    let size = database.size_bytes.saturating_mul(100);
    database
        .quota_bytes
        .and_then(|quota| size.checked_div(quota))
        .unwrap_or_default()
}

/// Whether the database file is close to the quota.
pub(crate) fn is_nearly_full(database: &EtcdDatabase) -> bool {
    percent_of_quota(database) >= NEARLY_FULL_PERCENT
}

/// Describes exact sizes, as in `640 MiB of a quota of 2.0 GiB, 256 MiB in use`.
pub fn describe(database: &EtcdDatabase) -> String {
    describe_with(database, format_bytes)
}

/// Describes the rounded sizes from a status, as in
/// `about 640 MiB of a quota of 2.0 GiB, about 256 MiB in use`.
pub fn describe_rounded(database: &EtcdDatabase) -> String {
    describe_with(database, |bytes| format_rounded(database, bytes))
}

fn describe_with(database: &EtcdDatabase, format: impl Fn(i64) -> String) -> String {
    let quota = database.quota_bytes.map_or_else(
        || "without a quota".to_owned(),
        |bytes| format!("of a quota of {}", format_bytes(bytes)),
    );
    let size = format(database.size_bytes);
    format!("{size} {quota}, {} in use", format(database.used_bytes))
}

/// Formats a rounded size from a status. [`round`] stores even a tiny size as one step, and keeps
/// that value until the size reaches two steps. So the text for one step is an upper bound, such as
/// `less than 64 MiB`.
pub fn format_rounded(database: &EtcdDatabase, bytes: i64) -> String {
    let step = database.quota_bytes.unwrap_or(DEFAULT_QUOTA) / STEPS_PER_QUOTA;
    if bytes <= step {
        format!("less than {}", format_bytes(2 * step))
    } else {
        format!("about {}", format_bytes(bytes))
    }
}

/// Formats a size with powers of 1024, as the documentation of etcd does.
pub fn format_bytes(bytes: i64) -> String {
    match bytes / MIB {
        0 => format!("{} KiB", bytes / 1024),
        mib @ ..1024 => format!("{mib} MiB"),
        mib => format!("{}.{} GiB", mib / 1024, mib % 1024 * 10 / 1024),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sized(size: i64, used: i64) -> EtcdDatabase {
        EtcdDatabase {
            size_bytes: size * MIB,
            used_bytes: used * MIB,
            quota_bytes: Some(DEFAULT_QUOTA),
            ..EtcdDatabase::default()
        }
    }

    /// [steady-state-writes-nothing]
    #[test]
    fn a_status_changes_only_with_a_whole_step() {
        let mut stored = None;
        // Columns: the exact size and used size, then the stored sizes, all in MiB.
        for ((size, used), (want_size, want_used)) in [
            ((1, 1), (32, 32)),
            ((100, 47), (96, 32)),
            ((100, 49), (96, 32)),
            ((127, 63), (96, 32)),
            ((128, 64), (128, 64)),
            ((128, 47), (128, 64)),
            ((2047, 2040), (2048, 2048)),
            ((40, 40), (32, 32)),
        ] {
            let new = round(&sized(size, used), Some(DEFAULT_QUOTA), stored.as_ref());
            assert_eq!(new, sized(want_size, want_used), "{size} {used}");
            stored = Some(new);
        }
    }

    #[test]
    fn a_rounded_size_is_true_as_it_is_written() {
        for (size, want) in [(4, "less than 64 MiB"), (100, "about 96 MiB")] {
            let stored = round(&sized(size, size), Some(DEFAULT_QUOTA), None);
            assert_eq!(format_rounded(&stored, stored.size_bytes), want);
        }
    }

    #[test]
    fn a_cluster_has_its_fullest_database_and_the_alarms_of_all_that_answer() {
        use crate::operations::tests::{at, machine};
        let one = |size, alarms: &[EtcdAlarm], reason: &str| {
            let mut machine = machine("a", "cp", "controlplane");
            let status = machine.status.get_or_insert_default();
            status.etcd = Some(Box::new(EtcdDatabase {
                alarms: alarms.to_vec(),
                leader: true,
                ..sized(size, 32)
            }));
            ichor_crds::condition(&mut status.conditions, READY, true, reason, "", None, at(0));
            machine
        };
        let all = [
            one(64, &[EtcdAlarm::NoSpace], "Converged"),
            one(128, &[], "Converged"),
            one(256, &[EtcdAlarm::Corrupt], CURRENT_CONFIG_UNAVAILABLE),
        ];
        let want = EtcdDatabase {
            alarms: vec![EtcdAlarm::NoSpace],
            ..sized(128, 32)
        };
        assert_eq!(of_cluster(&all.each_ref()), Some(want));
        assert_eq!(of_cluster(&[]), None);
    }
}
