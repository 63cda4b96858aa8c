//! Interprets the sizes of the database of etcd, rounds them for statuses, and puts them in words.

pub use crate::config::etcd_quota::{DEFAULT_QUOTA, quota};
use ichor_crds::conditions::{READY, machine::CURRENT_CONFIG_UNAVAILABLE};
use ichor_crds::{EtcdAlarm, EtcdDatabase, TalosMachine};

pub(crate) const MIB: i64 = 1 << 20;
/// A status has sizes in multiples of this fraction of the quota.
const STEPS: i64 = 64;
/// Share of the quota from which a database is nearly full, as in the alert.
const NEARLY_FULL_PERCENT: i64 = 80;

/// Returns a database for the status of its machine. A size keeps its `stored` value until it differs by a whole step, because even an idle
/// etcd grows and shrinks with each compaction [steady-state-writes-nothing].
pub fn round(
    exact: &EtcdDatabase,
    quota: Option<i64>,
    stored: Option<&EtcdDatabase>,
) -> EtcdDatabase {
    let step = (quota.unwrap_or(DEFAULT_QUOTA) / STEPS).max(1);
    let round = |bytes: i64, stored: Option<i64>| {
        let nearest = (bytes.saturating_add(step / 2) / step).max(1) * step;
        let kept = stored.filter(|it| it.abs_diff(bytes) < step.unsigned_abs());
        kept.unwrap_or(nearest)
    };
    let size_bytes = round(exact.size_bytes, stored.map(|it| it.size_bytes));
    let used_bytes = round(exact.used_bytes, stored.map(|it| it.used_bytes));
    EtcdDatabase {
        size_bytes,
        used_bytes: used_bytes.min(size_bytes),
        quota_bytes: quota,
        ..exact.clone()
    }
}

/// Returns the database for the status of a cluster: the fullest one, with the alarms of all. The status of a machine that does not answer is stale.
pub fn of_cluster(control_planes: &[&TalosMachine]) -> Option<EtcdDatabase> {
    let statuses = control_planes.iter().filter_map(|it| it.status.as_ref());
    let current = statuses.filter(|status| {
        let mut conditions = status.conditions.iter();
        !conditions.any(|it| it.type_ == READY && it.reason == CURRENT_CONFIG_UNAVAILABLE)
    });
    let all: Vec<_> = current.filter_map(|it| it.etcd.as_deref()).collect();
    let fullest = all
        .iter()
        .max_by_key(|it| (percent_of_quota(it), it.size_bytes, it.used_bytes))?;
    let is_raised = |alarm: &EtcdAlarm| all.iter().any(|it| it.alarms.contains(alarm));
    Some(EtcdDatabase {
        alarms: EtcdAlarm::ALL.into_iter().filter(is_raised).collect(),
        leader: false,
        ..EtcdDatabase::clone(fullest)
    })
}

/// Returns the bytes that a defragmentation would release.
pub fn unused(database: &EtcdDatabase) -> i64 {
    database.size_bytes.saturating_sub(database.used_bytes)
}

/// Returns the size of the file in percent of the quota; 0 without a quota.
pub fn percent_of_quota(database: &EtcdDatabase) -> i64 {
    let size = database.size_bytes.saturating_mul(100);
    let percent = database.quota_bytes.and_then(|it| size.checked_div(it));
    percent.unwrap_or_default()
}

/// Whether the file is close to the quota.
pub fn is_nearly_full(database: &EtcdDatabase) -> bool {
    percent_of_quota(database) >= NEARLY_FULL_PERCENT
}

/// `640 MiB of a quota of 2.0 GiB, 256 MiB in use`
pub fn describe(database: &EtcdDatabase) -> String {
    describe_with(database, format_bytes)
}

/// Does the same for the rounded sizes in a status.
pub fn describe_rounded(database: &EtcdDatabase) -> String {
    describe_with(database, |bytes| format_rounded(database, bytes))
}

fn describe_with(database: &EtcdDatabase, format: impl Fn(i64) -> String) -> String {
    let quota = database.quota_bytes.map_or_else(
        || "without a quota".to_owned(),
        |it| format!("of a quota of {}", format_bytes(it)),
    );
    let size = format(database.size_bytes);
    format!("{size} {quota}, {} in use", format(database.used_bytes))
}

/// Formats a size in a status. The first step stands for everything below the second one.
pub fn format_rounded(database: &EtcdDatabase, bytes: i64) -> String {
    let step = database.quota_bytes.unwrap_or(DEFAULT_QUOTA) / STEPS;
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
