//! Tests when the policy shuts a cluster down. Its deadline is 3 minutes.

use super::*;
use crate::cluster::ups::Flags;
use crate::cluster::{mains_power, ups_warning};
use crate::operations::tests::{at, snapshot};
use Supply::{Battery, LowBattery, Mains};
use ichor_crds::{AUTOMATIC, YES};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::json;

#[derive(Clone, Copy, Debug)]
enum Poll {
    Reads(Supply, Option<u64>),
    /// No answer, for this number of seconds.
    Silent(u64),
}
use Poll::{Reads, Silent};

const LOW: Poll = Reads(LowBattery, None);

fn reading(supply: Supply, seconds: Option<u64>) -> UpsReading {
    UpsReading {
        supply,
        runtime: seconds.map(Duration::from_secs),
        low_runtime: None,
        flags: Flags::Plain,
        is_forced: false,
    }
}

/// Only the differences matter.
fn start() -> Instant {
    Instant::now()
}

fn every_five_seconds() -> impl Iterator<Item = Instant> {
    std::iter::successors(Some(start()), |time| Some(*time + Duration::from_secs(5)))
}

fn policy(warns_only: bool) -> Policy {
    Policy {
        ups: "rack@nas.example".parse().expect("a UPS"),
        within: Duration::from_mins(3),
        warns_only,
        hosted_stop: Duration::ZERO,
    }
}

fn facts<'a>(cluster: &'a TalosCluster, policy: &'a Policy) -> Facts<'a> {
    Facts {
        cluster,
        policy,
        operations: &[],
        silence_limit: Duration::from_secs(15),
        now: at(1000),
    }
}

/// Returns the number of shutdowns that a new process creates at second 1,000, and the last reason and message.
fn after(polls: &[Poll], warns_only: bool, earlier: &[&TalosOperation]) -> (usize, String) {
    let cluster = snapshot(OperationKind::Shutdown)
        .cluster
        .expect("a cluster");
    let spec = PowerCut {
        ups: "rack@nas.example".to_owned(),
        within: "3m".to_owned(),
        warn_only: Some(warns_only),
    };
    let facts = Facts {
        cluster: &cluster,
        policy: &Policy::of(&spec).expect("a policy"),
        operations: earlier,
        silence_limit: Duration::from_secs(15),
        now: at(1000),
    };
    let mut watch = Watch::default();
    let mut created = 0;
    for (poll, time) in polls.iter().zip(every_five_seconds()) {
        match *poll {
            Reads(supply, seconds) => watch.answered(reading(supply, seconds), time),
            Silent(seconds) => watch.failed(UpsError::Unreachable, Duration::from_secs(seconds)),
        }
        if let Some(operation) = decide(&facts, &mut watch) {
            assert!(is_for_power_cut(&operation));
            assert_eq!(json!(operation.spec.shutdown), json!({"within": "3m"}));
            watch.started(operation.name_any());
            created += 1;
        }
    }
    let status = report(&facts, &watch, None);
    let power = mains_power(&status).expect("a condition");
    assert_eq!(power.status == "True", power.reason == reason::ON_MAINS);
    (created, format!("{}: {}", power.reason, power.message))
}

#[test]
fn a_shutdown_begins_earlier_by_the_time_that_the_slowest_host_needs() {
    let host = |hosted: &serde_json::Value| {
        let mut host = crate::operations::tests::machine("a", "a", "worker");
        host.status = serde_json::from_value(json!({"hosted": hosted})).expect("a status");
        host
    };
    let (guests, containers) = (
        json!({"virtualMachines": ["a"]}),
        json!({"containers": ["a"]}),
    );
    let both = json!({"virtualMachines": ["a"], "containers": ["a"]});
    for (hosts, minutes) in [
        (vec![], 4),
        (vec![host(&containers)], 9),
        (vec![host(&containers), host(&guests)], 14),
        (vec![host(&both)], 19),
    ] {
        let least = policy(false).for_machines(&hosts).least_runtime();
        assert_eq!(least, Duration::from_mins(minutes));
    }
}

#[test]
fn an_outage_gets_one_shutdown_when_the_battery_is_nearly_empty() {
    let mains = Reads(Mains, Some(30));
    let battery = Reads(Battery, Some(240));
    let short = Reads(Battery, Some(220));
    let zero = Reads(Battery, Some(0));
    for (polls, number, reason, words) in [
        (&[mains][..], 0, "OnMains", "less than 4m left"),
        (&[battery], 0, "OnBattery", "about 4 minutes left"),
        (
            &[Reads(Battery, None)],
            0,
            "OnBattery",
            "reports no runtime",
        ),
        (&[short; 4], 0, "OnBattery", "less than 4m left"),
        (&[short; 5], 1, "PowerCut", "little time"),
        (
            &[short, short, short, mains, short, short],
            0,
            "OnBattery",
            "left",
        ),
        (
            &[Reads(Mains, Some(0)), zero, zero, zero, zero, zero],
            0,
            "OnBattery",
            "reports no runtime",
        ),
        (
            &[mains, zero, zero, zero, zero, zero],
            1,
            "PowerCut",
            "little time",
        ),
        (
            &[LOW, LOW, battery, LOW],
            1,
            "PowerCut",
            "operation power-cut-",
        ),
        (&[LOW, Silent(60)], 1, "PowerCut", "no longer responds"),
        (&[LOW, mains], 1, "OnMains", "on mains"),
        (&[LOW, mains, LOW], 2, "PowerCut", "is low"),
        (&[mains, Silent(900)], 0, "UPSSilent", "would not notice"),
        (&[battery, Silent(14)], 0, "UPSSilent", "after 15 seconds"),
        (&[battery, Silent(15)], 1, "PowerCut", "no longer responds"),
        (
            &[battery, Silent(195)],
            0,
            "PowerCut",
            "until the UPS responds",
        ),
        // After a boot, the server of the UPS may still be starting.
        (&[Silent(900)], 0, "UPSSilent", "networkPolicy.egressPorts"),
    ] {
        let (created, text) = after(polls, false, &[]);
        assert_eq!(created, number, "{polls:?}");
        assert!(
            text.starts_with(reason) && text.contains(words),
            "{polls:?}: {text}"
        );
        let (created, text) = after(polls, true, &[]);
        assert_eq!(created, 0, "{polls:?}");
        assert_eq!(
            text.contains("would have shut the cluster down"),
            reason == "PowerCut"
        );
    }
}

#[test]
fn a_new_leader_creates_a_shutdown_unless_an_earlier_one_takes_care_of_the_machines() {
    for (created, phase, machines, want) in [
        (990, "Pending", &[][..], 0),
        (990, "ShutDown", &["Stopped", "InProgress"], 0),
        (10, "ShutDown", &["Stopped", "Stopped"], 0),
        // One machine has stayed off since the last outage.
        (10, "ShutDown", &["Stopped", "Completed"], 1),
        (990, "ShutDown", &["Stopped", "Completed"], 1),
        (10, "ShutDown", &["Stopped", "InProgress"], 1),
        (10, "InProgress", &["Stopped", "Pending"], 1),
        (990, "Completed", &["Stopped", "Pending"], 1),
    ] {
        let machines = machines
            .iter()
            .map(|phase| json!({"name": "a", "phase": phase}));
        let status = json!({"phase": phase, "machines": machines.collect::<Vec<_>>()});
        let mut earlier = snapshot(OperationKind::Shutdown).operation;
        earlier.spec.shutdown = Some(ClusterShutdown {
            within: "3m".to_owned(),
        });
        earlier.metadata.creation_timestamp = Some(Time(at(created)));
        earlier.status = serde_json::from_value(status.clone()).expect("a status");
        assert_eq!(after(&[LOW], false, &[&earlier]).0, 1, "that of a person");
        earlier
            .labels_mut()
            .insert(AUTOMATIC.to_owned(), YES.to_owned());
        assert_eq!(
            after(&[LOW], false, &[&earlier]).0,
            want,
            "{created} {status}"
        );
    }
}

#[test]
#[rustfmt::skip]
fn the_mains_cancel_no_shutdown_if_nut_has_forced_one_during_this_outage() {
    let mut cluster = snapshot(OperationKind::Shutdown).cluster.expect("a cluster");
    cluster.spec.power_cut = Some(PowerCut {
        ups: "rack@nas.example".to_owned(),
        within: "3m".to_owned(),
        warn_only: None,
    });
    // Each reading has its time in minutes.
    for (what, readings, want) in [
        ("no flag", &[(0, "OB LB"), (1, "OL LB")][..], Need::Nothing),
        ("set on battery", &[(0, "OB"), (1, "FSD OB LB"), (2, "FSD OL")], Need::Shutdown),
        ("set between two readings", &[(0, "OB LB"), (1, "FSD OL")], Need::Shutdown),
        ("a new leader in the outage", &[(0, "FSD OB"), (1, "FSD OL")], Need::Shutdown),
        ("a long outage", &[(0, "OB"), (1, "FSD OB"), (30, "FSD OB"), (31, "FSD OL")], Need::Shutdown),
        ("the mains flicker", &[(0, "FSD OB"), (1, "FSD OL"), (2, "FSD OB"), (3, "FSD OL")], Need::Shutdown),
        ("cleared", &[(0, "FSD OB"), (1, "FSD OL"), (2, "OL")], Need::Nothing),
        ("after the boot", &[(0, "FSD OL")], Need::Nothing),
        ("set before this process", &[(0, "FSD OL"), (1, "FSD OB"), (2, "FSD OL")], Need::Nothing),
        ("set in an earlier outage", &[(0, "FSD OB"), (1, "FSD OL"), (60, "FSD OB"), (61, "FSD OL")], Need::Nothing),
    ] {
        let start = start();
        let mut watch = Watch::default();
        for (minute, flags) in readings {
            watch.answered(parsed(flags, 1800, 60), start + Duration::from_mins(*minute));
        }
        assert_eq!(watch.need(Some(&cluster)), want, "{what}");
        let started = decide(&facts(&cluster, &policy(false)), &mut watch);
        assert_eq!(started, None, "{what}: no shutdown starts on mains");
    }
}

/// The server of the UPS goes down with the battery, and comes back after the mains.
#[test]
fn an_answer_that_has_had_its_effect_starts_no_shutdown_later() {
    let cluster = snapshot(OperationKind::Shutdown)
        .cluster
        .expect("a cluster");
    let acts = policy(false);
    let later = facts(&cluster, &acts);
    let mut of_last_leader = new_operation(&later, POWER_CUT_PREFIX);
    of_last_leader.metadata.creation_timestamp = Some(Time(at(990)));
    let operations = &[&of_last_leader];
    let policy = &policy(true);
    let low = reading(LowBattery, None);
    for before in [
        Facts { policy, ..later },
        Facts {
            operations,
            ..later
        },
    ] {
        let mut watch = Watch::default();
        watch.answered(low, start());
        assert_eq!(decide(&before, &mut watch), None);
        watch.failed(UpsError::Unreachable, Duration::from_secs(20));
        assert_eq!(decide(&later, &mut watch), None);
        watch.answered(low, start());
        // A shutdown that has vanished was cancelled.
        assert_eq!(
            decide(&later, &mut watch).is_some(),
            before.operations.is_empty()
        );
    }
}

#[test]
fn a_shutdown_that_leaves_machines_running_is_followed_by_another() {
    let cluster = snapshot(OperationKind::Shutdown)
        .cluster
        .expect("a cluster");
    for (case, phase, control_plane, second, follows) in [
        (
            "a worker was started again",
            "Completed",
            "Pending",
            1030,
            true,
        ),
        ("it is in progress", "InProgress", "Pending", 1179, false),
        (
            "its deadline has passed",
            "InProgress",
            "Pending",
            1180,
            true,
        ),
        ("a machine ignores it", "ShutDown", "InProgress", 1180, true),
        ("all are off", "ShutDown", "Stopped", 1180, false),
        ("mains", "Completed", "Pending", 1030, false),
        ("warnOnly", "Completed", "Pending", 1030, false),
        ("silent", "Completed", "Pending", 1030, false),
        ("cancelled", "InProgress", "Pending", 1180, false),
        ("paused", "Paused", "Pending", 1180, false),
    ] {
        let mut watch = Watch::default();
        watch.answered(reading(LowBattery, None), start());
        let mut first = decide(&facts(&cluster, &policy(false)), &mut watch).expect("a shutdown");
        watch.started(first.name_any());
        first.metadata.creation_timestamp = Some(Time(at(1000)));
        first.spec.paused = Some(case == "paused");
        let status = json!({"phase": phase, "machines": [{"name": "w", "phase": "Stopped"}, {"name": "cp", "phase": control_plane}]});
        first.status = serde_json::from_value(status).expect("a status");
        match case {
            "silent" => watch.failed(UpsError::Unreachable, Duration::from_secs(30)),
            "mains" => watch.answered(reading(Mains, None), start()),
            _ => watch.answered(reading(LowBattery, None), start()),
        }
        let stored = Vec::from_iter((case != "cancelled").then_some(&first));
        let policy = policy(case == "warnOnly");
        let later = Facts {
            operations: &stored,
            now: at(second),
            ..facts(&cluster, &policy)
        };
        let prefix = decide(&later, &mut watch).and_then(|next| next.metadata.generate_name);
        assert_eq!(prefix.as_deref(), follows.then_some(AGAIN_PREFIX), "{case}");
    }
}

#[test]
fn a_setup_that_would_fail_is_reported_with_its_remedy() {
    for (answers, low, state, warning, remedy) in [
        (&[("OL", 1800), ("OL", 1700)][..], 60, "OnMains", "", ""),
        (
            &[("OL", 120), ("OL", 131)],
            60,
            "OnMains",
            "RuntimeTooShort",
            "replace it",
        ),
        (
            &[("OL", 239), ("OL", 250)],
            60,
            "OnMains",
            "RuntimeTooShort",
            "spec.powerCut.within",
        ),
        (
            &[("OL CHRG", 120), ("OL", 300), ("OL", 250)],
            60,
            "OnMains",
            "",
            "",
        ),
        (
            &[("OL", 0); 2],
            300,
            "OnMains",
            "RuntimeUnknown",
            "calibrate",
        ),
        (
            &[("OL", 1800), ("OL", 1700)],
            300,
            "OnMains",
            "LowBatteryTooEarly",
            "battery.runtime.low",
        ),
        (
            &[("OL DISCHRG LB", 90), ("OL DISCHRG LB", 85)],
            60,
            "OnMains",
            "DischargingOnMains",
            "onlinedischarge_onbattery",
        ),
        (&[("OL DISCHRG LB CAL", 90); 2], 60, "OnMains", "", ""),
        (
            &[("OL RB", 1800); 2],
            60,
            "OnMains",
            "BatteryUnreliable",
            "Replace",
        ),
        (
            &[("OL BYPASS", 1800); 2],
            60,
            "OnMains",
            "BatteryUnreliable",
            "bypass",
        ),
        (
            &[("OL RB", 0); 2],
            60,
            "OnMains",
            "RuntimeUnknown",
            "reports RB",
        ),
        (
            &[("FSD OL", 1800); 2],
            60,
            "OnMains",
            "ContradictoryFlags",
            "FSD OL",
        ),
        (
            &[("OL OB", 1800); 2],
            60,
            "OnBattery",
            "ContradictoryFlags",
            "OL OB",
        ),
    ] {
        let mut cluster = snapshot(OperationKind::Shutdown)
            .cluster
            .expect("a cluster");
        let policy = policy(false);
        let mut watch = Watch::default();
        let mut before = None;
        for ((flags, runtime), time) in answers.iter().zip(every_five_seconds()) {
            watch.answered(parsed(flags, *runtime, low), time);
            assert_eq!(decide(&facts(&cluster, &policy), &mut watch), None);
            let status = report(&facts(&cluster, &policy), &watch, None);
            before = cluster.status.replace(status);
        }
        assert_eq!(
            before, cluster.status,
            "the last of {answers:?} causes no write"
        );
        assert_eq!(
            Watch::new(&cluster).lacks_runtime,
            watch.lacks_runtime,
            "a new leader knows it"
        );
        let status = cluster.status.clone().expect("a status");
        assert_eq!(mains_power(&status).expect("a condition").reason, state);
        let found = ups_warning(&status);
        assert_eq!(
            found.map_or("", |found| &found.reason),
            warning,
            "{answers:?}"
        );
        assert!(
            found.is_none_or(|found| found.message.contains(remedy)),
            "{found:?}"
        );
        watch.failed(UpsError::NoSupply, Duration::ZERO);
        let silent = report(&facts(&cluster, &policy), &watch, None);
        let ends = ["", "DischargingOnMains", "ContradictoryFlags"].contains(&warning);
        assert_eq!(ups_warning(&silent).is_none(), ends, "{answers:?}");
    }
}

fn parsed(flags: &str, runtime: i32, low: i32) -> UpsReading {
    let reading = UpsReading::parse(
        &format!("VAR rack ups.status \"{flags}\"\n"),
        &format!("VAR rack battery.runtime \"{runtime}\"\n"),
        &format!("VAR rack battery.runtime.low \"{low}\"\n"),
    );
    reading.expect("a reading")
}
