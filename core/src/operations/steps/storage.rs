//! The built-in health checks for Longhorn and Rook, which run unless `spec.waitForStorage` is false.
//!
//! Unlike a user's health checks, these checks tolerate problems that existed before the rollout,
//! because some Ceph warnings never clear [storage-no-worse].
//!
//! Those problems are the rollout's baseline, in `status.knownStorageProblems`.

use super::check::Check;
use crate::common::text::{LINE_MAX, listed, shorten};
use crate::talos::halt::Wait;
use ichor_crds::conditions::machine::HEALTH_CHECK_FAILED;
use ichor_crds::conditions::reclaim::KUBERNETES_UNAVAILABLE;
use ichor_crds::text::bounded;
use ichor_crds::{
    Acceptance, HealthCheck, MachineOperationPhase, StorageProblem, TalosClusterSpec,
    TalosOperationStatus,
};
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fmt;

/// Maximum number of storage problems that one reading of a cluster returns.
pub const PROBLEMS_MAX: usize = 1024;

/// Maximum length of the description of one problem, and of its stored parts.
const PROBLEM_LENGTH_MAX: usize = 512;

/// The part of a wait's message that is reserved for the remedy, so that a long list of problems
/// cannot crowd the remedy out.
const REMEDY_LENGTH: usize = 160;

/// Ceph warnings that never delay a rollout. They remain for a day or longer after their cause,
/// which may be the rollout's own last reboot.
const LINGERING_WARNINGS: [&str; 6] = [
    "BLUESTORE_SLOW_OP_ALERT",
    "BLOCK_DEVICE_STALLED_READ_ALERT",
    "DB_DEVICE_STALLED_READ_ALERT",
    "WAL_DEVICE_STALLED_READ_ALERT",
    "RECENT_CRASH",
    "RECENT_MGR_MODULE_CRASH",
];

const LONGHORN: (&str, &str) = ("longhorn.io/v1beta2", "Volume");
const CEPH: (&str, &str) = ("ceph.rook.io/v1", "CephCluster");

/// A problem of one storage object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The problem as a baseline stores it.
    record: StorageProblem,
    /// The words that follow the object's name in a message.
    text: String,
    /// Whether the reason in `record` is a Ceph health code, such as `OSD_DOWN`.
    has_health_code: bool,
}

impl Problem {
    fn health_code(&self) -> Option<&str> {
        self.has_health_code.then_some(self.record.reason.as_str())
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = format!("{} {}", self.record.object, self.text);
        let text = match self.record.count {
            Some(count) => format!("{name} ({count})"),
            None => name,
        };
        formatter.write_str(&bounded(&text, PROBLEM_LENGTH_MAX))
    }
}

/// Whether the rollouts of a cluster wait for its storage.
pub fn is_awaited(cluster: &TalosClusterSpec) -> bool {
    cluster.wait_for_storage != Some(false)
}

/// Returns the baseline for a rollout that has none yet. `drains` says whether its next batch drains
/// a running machine.
///
/// A rollout may have rebooted machines without a baseline, for example while the storage could not
/// be read. It may then have caused the current problems itself, so none is tolerated. That does not
/// apply to a batch without a drain, which may be the repair that the storage needs.
pub fn baseline(
    status: &TalosOperationStatus,
    problems: &[Problem],
    drains: bool,
) -> Vec<StorageProblem> {
    let has_rebooted = status
        .machines
        .iter()
        .any(|entry| entry.phase == MachineOperationPhase::Completed && entry.boot_id.is_some());
    if has_rebooted && drains {
        return Vec::new();
    }
    records(problems)
}

fn records(problems: &[Problem]) -> Vec<StorageProblem> {
    problems
        .iter()
        .map(|problem| problem.record.clone())
        .collect()
}

/// Returns the descriptions of problems.
pub fn describe(problems: &[Problem]) -> Vec<String> {
    problems.iter().map(Problem::to_string).collect()
}

/// A built-in health check, with the text that describes its failure.
#[derive(Debug)]
pub struct Preset {
    /// The API version and the kind of the objects to check.
    pub objects: (&'static str, &'static str),
    /// The CEL expression, which is true for a healthy object.
    expression: &'static str,
    /// The name of the problem in a baseline. It is stored, so it must not change.
    reason: &'static str,
    /// The text that follows the object's name if the expression is not true.
    problem: &'static str,
    /// JSON pointer to a map in the object. Each key of the map is reported as a separate problem.
    causes_pointer: Option<&'static str>,
    /// JSON pointer to the time at which the object's status was last updated.
    checked_at_pointer: Option<&'static str>,
}

const fn preset(
    objects: (&'static str, &'static str),
    expression: &'static str,
    reason: &'static str,
    problem: &'static str,
) -> Preset {
    Preset {
        objects,
        expression,
        reason,
        problem,
        causes_pointer: None,
        checked_at_pointer: None,
    }
}

/// All built-in storage checks.
pub const PRESETS: [Preset; 5] = [
    // A detached volume has the robustness "unknown".
    preset(
        LONGHORN,
        r#"!has(object.status) || object.status.state != "attached" || object.status.robustness == "healthy""#,
        "NotHealthy",
        "is not healthy",
    ),
    preset(
        LONGHORN,
        r#"!has(object.status) || object.status.robustness != "faulted""#,
        "Faulted",
        "is faulted",
    ),
    Preset {
        causes_pointer: Some("/status/ceph/details"),
        checked_at_pointer: Some("/status/ceph/lastChecked"),
        ..preset(
            CEPH,
            r#"object.status.ceph.health == "HEALTH_OK""#,
            "NotHealthy",
            "is not healthy",
        )
    },
    preset(
        CEPH,
        r#"object.status.ceph.health != "HEALTH_ERR""#,
        "Error",
        "has an error, or no status",
    ),
    // Rook keeps these PodDisruptionBudgets until all placement groups are clean. No Ceph warning
    // shows that state.
    preset(
        ("policy/v1", "PodDisruptionBudget"),
        r#"!object.metadata.name.startsWith("rook-ceph-osd-")"#,
        "Recovering",
        "shows that Ceph recovers",
    ),
];

impl Preset {
    /// Converts the preset into the spec of a health check.
    pub fn check(&self) -> HealthCheck {
        let (api_version, kind) = self.objects;
        HealthCheck {
            api_version: api_version.to_owned(),
            kind: kind.to_owned(),
            expression: self.expression.to_owned(),
            optional: Some(true),
            ..HealthCheck::default()
        }
    }

    /// Returns each problem of a storage object that this preset checks. `check` is
    /// the compiled form of this preset.
    ///
    /// `returned_at` is the time at which a machine last came back from being down. If the object's
    /// status was checked before that time, it may not show the effect of that downtime on the
    /// storage. Such a stale status counts as a problem, too.
    pub fn problems(
        &self,
        check: &Check<'_>,
        object: &Value,
        returned_at: Option<Timestamp>,
    ) -> Vec<Problem> {
        let text = |pointer: &str| object.pointer(pointer).and_then(Value::as_str);
        let (_, kind) = self.objects;
        let name = ["/metadata/namespace", "/metadata/name"]
            .map(|pointer| text(pointer).unwrap_or_default())
            .join("/");
        let problem = |reason: &str, text: &str| Problem {
            record: StorageProblem {
                object: bounded(&format!("{kind} {name}"), PROBLEM_LENGTH_MAX),
                reason: bounded(reason, PROBLEM_LENGTH_MAX),
                count: None,
            },
            text: text.to_owned(),
            has_health_code: false,
        };
        let checked_at = self
            .checked_at_pointer
            .and_then(text)
            .and_then(|time| time.parse::<Timestamp>().ok());
        if let Some(checked_at) = checked_at
            && let Some(returned_at) = returned_at
            && checked_at <= returned_at
        {
            return vec![problem(
                "NotChecked",
                "was not checked since the last machine returned",
            )];
        }
        if check.problem(object).is_none() {
            return Vec::new();
        }
        let causes = self
            .causes_pointer
            .and_then(|pointer| object.pointer(pointer)?.as_object());
        // The result must not reveal values of the object, so only health codes such as `OSD_DOWN`
        // and their counts are shown.
        let problems: Vec<_> = causes
            .into_iter()
            .flatten()
            .filter(|(name, _)| is_health_code(name))
            .map(|(code, details)| {
                let mut warning = problem(code, &format!("reports {code}"));
                warning.record.count = leading_count(details);
                warning.has_health_code = true;
                warning
            })
            .collect();
        if problems.is_empty() {
            return vec![problem(self.reason, self.problem)];
        }
        problems
    }
}

/// Whether a name has the form of a Ceph health code, such as `OSD_DOWN`.
fn is_health_code(name: &str) -> bool {
    name.bytes()
        .all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit() || byte == b'_')
}

/// Returns the number at the start of a Ceph message, such as the 4 in `4 osds down`.
fn leading_count(details: &Value) -> Option<i64> {
    let mut parts = details["message"].as_str()?.split([' ', '/']);
    parts.next()?.parse().ok()
}

/// Whether a problem existed before the rollout, and its count has not grown. A known problem
/// without a count matches any count.
fn is_in_baseline(baseline: &[StorageProblem], problem: &StorageProblem) -> bool {
    baseline.iter().any(|known| {
        known.object == problem.object
            && known.reason == problem.reason
            && known
                .count
                .is_none_or(|limit| problem.count.is_some_and(|count| count <= limit))
    })
}

/// Returns the time at which the most recent machine of a rollout completed its steps, and so was
/// uncordoned.
pub fn returned_at(status: &TalosOperationStatus) -> Option<Timestamp> {
    status
        .machines
        .iter()
        .filter(|entry| entry.phase == MachineOperationPhase::Completed)
        .filter_map(|entry| Some(entry.completed_at.as_ref()?.0))
        .max()
}

/// Returns the wait of a rollout whose storage has got worse. `baseline` lists the problems from
/// before the rollout. Ceph warnings in `accepted` are ignored.
///
/// `found` has the current problems, or the reason why they could not be read. The rollout also
/// waits in that second case.
pub fn wait_if_worse(
    baseline: &[StorageProblem],
    found: Result<Vec<Problem>, String>,
    accepted: &BTreeSet<&Acceptance>,
) -> Option<Wait> {
    let acceptance = |code: &str| Acceptance::new(Acceptance::CEPH_WARNING, code);
    let is_excused =
        |code: &str| LINGERING_WARNINGS.contains(&code) || accepted.contains(&acceptance(code));
    let cause = match found {
        Ok(_) => HEALTH_CHECK_FAILED,
        Err(_) => KUBERNETES_UNAVAILABLE,
    };
    let (why, suggestion) = match found {
        Ok(mut problems) => {
            problems.retain(|problem| {
                !is_in_baseline(baseline, &problem.record)
                    && !problem.health_code().is_some_and(is_excused)
            });
            let first_problem = problems.first()?;
            let why = format!(
                "storage is worse than before the rollout: {}",
                listed(&describe(&problems))
            );
            (why, first_problem.health_code().map(acceptance))
        }
        Err(why) => (
            format!("the state of the storage is not known: {why}"),
            None,
        ),
    };
    let remedy = match suggestion {
        Some(entry) => format!("add {entry} to spec.accept of this operation"),
        None => "set spec.waitForStorage of the TalosCluster to false".to_owned(),
    };
    let text = format!(
        "{}. To go on anyway, {remedy}",
        shorten(&why, LINE_MAX - REMEDY_LENGTH)
    );
    Some(Wait::new(HEALTH_CHECK_FAILED, shorten(&text, LINE_MAX)).because(cause))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn problems(kind: &str, status: &Value, returned_at: Option<&str>) -> Vec<Problem> {
        let object = json!({"metadata": {"namespace": "ns", "name": "x"}, "status": status});
        let returned_at = returned_at.map(|time| time.parse().expect("a time"));
        let own = PRESETS.iter().filter(|preset| preset.objects.1 == kind);
        own.flat_map(|preset| {
            preset.problems(
                &Check::new(&preset.check()).expect("a valid check"),
                &object,
                returned_at,
            )
        })
        .collect()
    }

    #[test]
    fn only_an_attached_or_faulted_volume_is_a_problem() {
        for (state, robustness, want) in [
            ("attached", "healthy", 0),
            ("attached", "degraded", 1),
            ("detached", "unknown", 0),
            ("detached", "faulted", 1),
        ] {
            let found = problems(
                "Volume",
                &json!({"state": state, "robustness": robustness}),
                None,
            );
            assert_eq!(found.len(), want, "{found:?}");
        }
        assert!(problems("PodDisruptionBudget", &json!({}), None).is_empty());
    }

    #[test]
    fn storage_that_cannot_be_read_waits_for_the_api() {
        let wait = wait_if_worse(&[], Err("timeout".to_owned()), &BTreeSet::new()).expect("a wait");
        assert_eq!(
            (wait.reason, wait.cause),
            (HEALTH_CHECK_FAILED, KUBERNETES_UNAVAILABLE)
        );
    }

    #[test]
    fn a_late_baseline_tolerates_nothing_that_the_rollout_may_have_caused() {
        let volume = json!({"state": "attached", "robustness": "degraded"});
        let degraded = problems("Volume", &volume, None);
        for (phase, boot, drains, tolerates) in [
            ("Pending", None, true, true),
            // The machine has left the cluster before its turn.
            ("Completed", None, true, true),
            ("Completed", Some("boot-1"), true, false),
            ("Completed", Some("boot-1"), false, true),
        ] {
            let entry = json!({"name": "a", "phase": phase, "bootID": boot});
            let status = json!({"phase": "InProgress", "machines": [entry]});
            let status = serde_json::from_value(status).expect("a status");
            let known = baseline(&status, &degraded, drains);
            let wait = wait_if_worse(&known, Ok(degraded.clone()), &BTreeSet::new());
            assert_eq!(wait.is_none(), tolerates, "{phase} {boot:?} {drains}");
        }
    }

    #[test]
    fn a_migrated_baseline_tolerates_the_problems_that_it_describes() {
        let ceph =
            |health: &str, details: Value| json!({"ceph": {"health": health, "details": details}});
        let volume = json!({"state": "attached", "robustness": "faulted"});
        let down = json!({"OSD_DOWN": {"message": "2 osds down"}, "MON_DISK_LOW": {}});
        let budget = json!({"metadata": {"namespace": "ns", "name": "rook-ceph-osd-a"}});
        let [.., recovery] = &PRESETS;
        let found = [
            problems("Volume", &volume, None),
            problems("CephCluster", &ceph("HEALTH_ERR", json!({})), None),
            problems("CephCluster", &ceph("HEALTH_WARN", down), None),
            recovery.problems(
                &Check::new(&recovery.check()).expect("a valid check"),
                &budget,
                None,
            ),
        ]
        .concat();
        assert_eq!(found.len(), 7, "{found:?}");
        let operation = json!({
            "metadata": {}, "status": {"storageBaseline": describe(&found)},
            "spec": {"clusterRef": {"name": "prod"}, "kind": "reboot", "rollingReboot": {}},
        });
        let operation: ichor_crds::TalosOperation =
            serde_json::from_value(operation).expect("an operation");
        let status = operation.status.expect("a status");
        assert_eq!(status.known_storage_problems, Some(records(&found)));
    }

    #[test]
    fn a_warning_that_has_grown_is_worse() {
        let down = |message: &str| {
            let ceph =
                json!({"health": "HEALTH_WARN", "details": {"OSD_DOWN": {"message": message}}});
            problems("CephCluster", &json!({"ceph": ceph}), None)
        };
        let without_count = records(&down("some osds down"));
        for (baseline, now, waits) in [
            (records(&down("1 osds down")), "4 osds down", true),
            (records(&down("1 osds down")), "1 osds down", false),
            (records(&down("10 osds down")), "9 osds down", false),
            (records(&down("1 osds down")), "some osds down", true),
            (without_count, "4 osds down", false),
        ] {
            assert_eq!(
                wait_if_worse(&baseline, Ok(down(now)), &BTreeSet::new()).is_some(),
                waits,
                "{baseline:?} {now}"
            );
        }
    }

    #[test]
    fn a_rollout_waits_for_a_fresh_status_of_ceph_without_new_warnings() {
        let ceph = |health: &str, details: Value, checked: &str| json!({"ceph": {"health": health, "details": details, "lastChecked": format!("2026-01-01T00:{checked}:00Z")}});
        let old = json!({"MON_DISK_LOW": {}});
        let baseline = records(&problems(
            "CephCluster",
            &ceph("HEALTH_WARN", old.clone(), "00"),
            None,
        ));
        for (status, want) in [
            (
                ceph("HEALTH_OK", json!({}), "10"),
                Some("was not checked since"),
            ),
            (ceph("HEALTH_OK", json!({}), "11"), None),
            (ceph("HEALTH_WARN", old.clone(), "11"), None),
            (
                ceph(
                    "HEALTH_WARN",
                    json!({"MON_DISK_LOW": {}, "OSD_DOWN": {}}),
                    "11",
                ),
                Some("CephCluster ns/x reports OSD_DOWN. To go on"),
            ),
            (
                ceph(
                    "HEALTH_WARN",
                    json!({"BLUESTORE_SLOW_OP_ALERT": {"message": "1 OSD(s)"}}),
                    "11",
                ),
                None,
            ),
            (
                ceph("HEALTH_WARN", json!({"POOL_NEARFULL": {}}), "11"),
                None,
            ),
            (
                ceph(
                    "HEALTH_WARN",
                    json!({"POOL_NEARFULL": {}, "SLOW_OPS": {}}),
                    "11",
                ),
                Some(r#"value: "SLOW_OPS""#),
            ),
            (ceph("HEALTH_ERR", old, "11"), Some("has an error")),
        ] {
            let wait = wait_if_worse(
                &baseline,
                Ok(problems(
                    "CephCluster",
                    &status,
                    Some("2026-01-01T00:10:00Z"),
                )),
                &[&Acceptance::new("cephWarning", "POOL_NEARFULL")].into(),
            );
            assert_eq!(wait.is_some(), want.is_some(), "{status}");
            assert!(
                wait.zip(want)
                    .is_none_or(|(wait, text)| wait.message.contains(text)),
                "{status}"
            );
        }
    }
}
