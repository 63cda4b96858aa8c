//! Tests the rules of a shutdown with a deadline [shutdown-fits-a-battery]. It is created at second 100, and has 3 minutes.

use super::*;
use crate::operations::shutdown::{AGAIN_PREFIX, is_incomplete, is_superseded};
use crate::operations::tests::{SETTINGS, at, machine, snapshot};
use crate::operations::{Entry, answered, entry, waits_for, was_withdrawn};
use crate::talos::calls::{Answer, Cause, NotCarriedOut};
use ichor_crds::{
    AUTOMATIC, ClusterShutdown, InstallationRecord, OperationKind, OperationPhase, TalosOperation,
    YES,
};

const HALF: i64 = 190;
const END: i64 = 280;

/// How a machine looks. One that is not listed runs on its first boot.
#[derive(Clone, Copy)]
enum Is {
    Silent,
    Rebooted,
    At(TalosStage),
}
use Is::{At, Rebooted, Silent};

struct Case {
    facts: OperationFacts,
    need: Need,
    is_locked_out: bool,
}

impl Case {
    fn new() -> Self {
        let mut facts = snapshot(OperationKind::Shutdown);
        facts.operation.spec.shutdown = Some(ClusterShutdown {
            within: "3m".to_owned(),
        });
        facts.operation.metadata.creation_timestamp = Some(Time(at(100)));
        facts.machines = ["cp-1", "cp-2", "w-1", "w-2"]
            .map(|name| {
                let is_worker = name.starts_with('w');
                machine(
                    name,
                    name,
                    if is_worker { "worker" } else { "controlplane" },
                )
            })
            .into();
        facts.own_node = Some("cp-1".to_owned());
        Self {
            facts,
            need: Need::Nothing,
            is_locked_out: false,
        }
    }

    fn for_power_cut(need: Need) -> Self {
        let mut case = Self::new();
        let labels = case.facts.operation.labels_mut();
        labels.insert(AUTOMATIC.to_owned(), YES.to_owned());
        Self { need, ..case }
    }

    /// Makes a round at this second. Returns the machines that are asked, in their order.
    fn round(&mut self, second: i64, machines: &[(&str, Is)]) -> String {
        self.facts.now = at(second);
        let facts = &self.facts;
        assert_eq!(entry(facts), Entry::Continue);
        let deadline = Deadline::of_unfinished(&facts.operation).expect("a deadline");
        let held = ReadFailure::new(Cause::ClusterLocked, "an upgrade holds the lock");
        let locked = if self.is_locked_out {
            Err(held)
        } else {
            Ok(())
        };
        let reading = |machine: &TalosMachine| {
            let answering = |boot: &str, stage| Answering {
                boot_id: boot.to_owned(),
                stage,
                fresh: (),
            };
            let listed = machines
                .iter()
                .find(|(name, _)| *name == machine.name_any());
            let result = match listed.map(|(_, is)| *is) {
                None => Ok(answering("boot-1", TalosStage::Running)),
                Some(At(stage)) => Ok(answering("boot-1", stage)),
                Some(Rebooted) => Ok(answering("boot-2", TalosStage::Running)),
                Some(Silent) => Err(ReadFailure::new(Cause::NotReady, "it hangs")),
            };
            MachineReading {
                machine: machine.clone(),
                result,
                silent_for: STOPPED_AFTER_SILENCE,
            }
        };
        let survey = Survey {
            round: Round::of(facts, deadline, self.need, locked),
            need: self.need,
            readings: facts.machines.iter().map(reading).collect(),
            nodes: Vec::new(),
        };
        let plan = match decide_round(facts, deadline, survey, &SETTINGS) {
            Plan::Report(report) => {
                self.facts.operation.status = report.status;
                return String::new();
            }
            Plan::Burst(plan) => plan,
        };
        self.facts.operation.status = Some(plan.status().clone());
        let burst = plan.recorded(&self.facts.operation).expect("orders");
        let orders = burst.first.into_iter().chain(burst.last);
        let names = orders.map(|(name, order)| {
            let order = order.into_order();
            assert!(matches!(
                order,
                Order::Power((), Power::Shutdown { force: true })
            ));
            name
        });
        names.collect::<Vec<_>>().join(" ")
    }

    fn phase(&self) -> OperationPhase {
        self.facts.status().phase
    }

    fn says(&self, text: &str) -> bool {
        format!("{:?}", self.facts.status()).contains(text)
    }

    fn answer(&mut self, name: &str, cause: NotCarriedOut) {
        let why = "no".to_owned();
        let answers = [(name.to_owned(), Answer::NotCarriedOut { cause, why })];
        let operation = &self.facts.operation;
        self.facts.operation.status = answered(operation, operation, &answers, self.facts.now);
    }
}

#[test]
fn the_last_stage_begins_when_the_workers_are_silent_or_at_half_of_the_time() {
    let off = [("w-1", Silent), ("w-2", Silent)];
    let mut quick = Case::new();
    assert_eq!(quick.round(100, &[]), "w-1 w-2");
    assert_eq!(quick.round(110, &off), "");
    assert_eq!(quick.round(111, &off), "cp-2 cp-1");
    assert_eq!(quick.phase(), OperationPhase::ShutDown);

    let mut stuck = Case::new();
    assert_eq!(stuck.round(100, &[]), "w-1 w-2");
    assert_eq!(stuck.round(HALF - 1, &off[..1]), "");
    assert_eq!(stuck.round(HALF, &off[..1]), "cp-2 cp-1");
    assert_eq!(stuck.phase(), OperationPhase::ShutDown);
}

#[test]
fn a_machine_that_cannot_be_read_delays_no_other_and_is_asked_if_it_answers_later() {
    let mut case = Case::new();
    assert_eq!(case.round(100, &[("w-1", Silent)]), "w-2");
    assert_eq!(case.round(101, &[]), "w-1");
    let silent = [("w-1", Silent), ("w-2", Silent), ("cp-2", Silent)];
    assert_eq!(case.round(110, &silent), "");
    assert_eq!(case.round(111, &silent), "cp-1");
    assert_eq!(case.phase(), OperationPhase::ShutDown);
    assert!(case.says("it was not asked: it hangs"));
    assert!(case.says("Not asked to shut down, so still running unless already off: cp-2"));
    assert!(!case.says("cp-2,"), "no other machine is named");
    assert!(!case.says("was shut down"));
}

#[test]
fn a_second_shutdown_of_an_outage_begins_with_the_last_stage() {
    let mut case = Case::for_power_cut(Need::Shutdown);
    case.is_locked_out = true;
    case.facts.operation.metadata.generate_name = Some(AGAIN_PREFIX.to_owned());
    assert_eq!(case.round(100, &[("w-2", Silent)]), "cp-2 w-1 cp-1");
    assert_eq!(case.phase(), OperationPhase::ShutDown);
}

#[test]
fn a_cluster_whose_control_planes_cannot_be_read_does_not_count_as_shut_down() {
    let silent = [("cp-1", Silent), ("cp-2", Silent)];
    for (second, machines, want, phase) in [
        (HALF + 9, &[][..], "cp-2 cp-1", OperationPhase::ShutDown),
        (END, &silent, "", OperationPhase::Completed),
    ] {
        let mut case = Case::new();
        case.is_locked_out = true;
        assert_eq!(case.round(100, &[]), "");
        assert_eq!(case.round(HALF, &silent), "w-1 w-2");
        assert_eq!(case.round(second, machines), want);
        assert_eq!(case.phase(), phase);
        assert_eq!(is_incomplete(&case.facts.operation), want.is_empty());
    }
}

#[test]
fn a_shutdown_that_may_still_be_withdrawn_supersedes_no_other() {
    let mut plain = snapshot(OperationKind::Shutdown).operation;
    plain.metadata.uid = Some("plain".to_owned());
    for (is_locked_out, want) in [(true, false), (false, true)] {
        let mut case = Case::for_power_cut(Need::Shutdown);
        case.is_locked_out = is_locked_out;
        case.round(100, &[]);
        assert_eq!(is_superseded(&plain, &case.facts.operation), want);
    }
}

#[test]
fn a_refused_request_is_sent_three_times_and_no_failure_waits_for_a_person() {
    for (cause, want) in [(NotCarriedOut::Refused, 3), (NotCarriedOut::NotWritten, 5)] {
        let mut case = Case::new();
        let mut tries = 0;
        while tries < 5 && case.round(100 + tries, &[]).contains("w-1") {
            case.answer("w-1", cause);
            tries += 1;
        }
        assert_eq!(tries, want, "{cause:?}");
        assert_eq!(case.facts.status().failure_reason, None);
        assert!(case.round(HALF, &[]).ends_with("cp-1"));
    }
}

#[test]
fn the_lock_is_awaited_for_half_of_the_time() {
    let mut case = Case::new();
    case.is_locked_out = true;
    assert_eq!(case.round(100, &[]), "");
    // Its upgrade has rebooted it.
    assert_eq!(case.round(HALF - 1, &[("w-1", Rebooted)]), "");
    assert!(case.says("an upgrade holds the lock"));
    assert_eq!(case.round(HALF, &[("w-1", Rebooted)]), "cp-2 w-1 w-2 cp-1");
}

#[test]
fn a_machine_that_installs_or_wipes_is_asked_last() {
    let running = InstallationRecord {
        boot_id: Some("boot-1".to_owned()),
        ..InstallationRecord::default()
    };
    let finished = InstallationRecord {
        completed_at: Some(Time(at(90))),
        ..running.clone()
    };
    for (stage, installation, is_spared) in [
        (TalosStage::Resetting, None, true),
        (TalosStage::Other, None, true),
        (TalosStage::Running, Some(running), true),
        (TalosStage::Running, Some(finished), false),
        (TalosStage::ShuttingDown, None, false),
    ] {
        let mut case = Case::new();
        let status = case.facts.machines[2].status.get_or_insert_default();
        status.installation = installation.map(Box::new);
        let asked = [100, HALF].map(|second| case.round(second, &[("w-1", At(stage))]));
        let want = if is_spared {
            ["w-2", "cp-2 w-1 cp-1"]
        } else {
            ["w-1 w-2", "cp-2 cp-1"]
        };
        assert_eq!(asked, want, "{stage:?}");
    }
}

#[test]
fn a_cluster_that_has_recovered_is_not_switched_off() {
    let only_control_planes = [
        ("cp-1", Rebooted),
        ("cp-2", Rebooted),
        ("w-1", Silent),
        ("w-2", Silent),
    ];
    for (second, machines, why) in [
        (END, &[][..], "the deadline has passed"),
        (HALF, &[("w-1", Rebooted)], "have started again: w-1"),
        (HALF, &only_control_planes, "have started again: cp-1, cp-2"),
    ] {
        let mut case = Case::new();
        assert_eq!(case.round(100, &[]), "w-1 w-2");
        assert_eq!(case.round(second, machines), "");
        assert_eq!(case.phase(), OperationPhase::Completed);
        assert!(is_incomplete(&case.facts.operation));
        assert!(
            case.says(why) && case.says("Not asked to stop: cp-1, cp-2"),
            "{why}"
        );
    }
    // Nothing shows whether the machines have booted since the request.
    let mut late = Case::new();
    assert_eq!(late.round(160, &[]), "");
    assert!(is_incomplete(&late.facts.operation));
}

#[test]
fn a_paused_or_failed_shutdown_sends_nothing_and_ends_at_its_deadline() {
    let mut paused = Case::new();
    paused.facts.operation.spec.paused = Some(true);
    assert_eq!(
        [100, HALF, END].map(|second| paused.round(second, &[])),
        [""; 3]
    );
    assert!(is_incomplete(&paused.facts.operation));

    let mut restored = Case::new();
    let status = crate::backup::restored::operation(&restored.facts.operation, at(100));
    restored.facts.operation.status = status;
    assert!(matches!(entry(&restored.facts), Entry::Stop(_)));
    assert_eq!(restored.round(END, &[]), "");
    assert!(is_incomplete(&restored.facts.operation));
}

#[test]
fn the_mains_withdraw_a_shutdown_only_before_its_first_request() {
    let mut early = Case::for_power_cut(Need::Unknown);
    assert_eq!([100, HALF].map(|second| early.round(second, &[])), [""; 2]);
    assert!(early.says("AwaitingUPS"));
    early.need = Need::Nothing;
    assert_eq!(early.round(HALF, &[]), "");
    assert!(was_withdrawn(&early.facts.operation));
    assert_eq!(early.facts.status().machines, []);

    for need in [Need::Nothing, Need::Unknown] {
        let mut late = Case::for_power_cut(Need::Shutdown);
        assert_eq!(late.round(100, &[]), "w-1 w-2");
        late.need = need;
        assert_eq!(late.round(HALF, &[]), "cp-2 cp-1");
    }
}

#[test]
fn only_a_shutdown_that_has_asked_all_machines_since_then_takes_its_place() {
    let other = |recorded: i64, is_last: bool| {
        let mut case = Case::new();
        case.facts.operation.metadata.uid = Some("other".to_owned());
        case.facts.operation.metadata.creation_timestamp = Some(Time(at(recorded - 100)));
        case.round(recorded - 100, &[]);
        if is_last {
            case.round(recorded, &[]);
        }
        case.facts.operation
    };
    let own: TalosOperation = Case::new().facts.operation;
    for (other, want) in [
        (other(99, true), false),
        (other(100, true), true),
        (other(200, false), false),
    ] {
        assert_eq!(is_superseded(&own, &other), want, "{:?}", other.status);
        assert!(!waits_for(&own.spec, &other));
    }
}
