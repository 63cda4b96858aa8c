//! Tests how a reboot asks for the pending change, by policy and by command [send-with-reboot].

use super::*;
use crate::last_change::deliverable_change;
use crate::machines::change::proofs::Proofs;
use crate::operations::preflight::needs_preflight;
use crate::operations::steps::tests::{made, outcome};
use crate::operations::unproven::without_shared_parts;
use crate::operations::{Halt, halted};
use ichor_crds::DeliveryOutcome::{Staged, Waiting, Without};
use ichor_crds::{MachineRole, PreflightFinding, RollingReboot, TalosMachineStatus};
use ichor_machineconfig::Part;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

/// Who has asked for the rolling reboot.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Caller {
    Policy,
    /// A person, with `--required`.
    Required,
    /// A person, for all machines.
    Plain,
}

impl Site {
    fn started_by(caller: Caller) -> Self {
        let mut site = Self::new();
        if caller != Caller::Policy {
            let operation = &mut site.snapshot.operation;
            operation.metadata = snapshot(OperationKind::Reboot).operation.metadata;
            operation.spec.rolling_reboot = Some(RollingReboot {
                only_required: Some(caller == Caller::Required),
                ..RollingReboot::default()
            });
        }
        site
    }

    /// Returns a site in which `a` has just responded.
    fn with_response(caller: Caller, response: DeliveryOutcome) -> Self {
        let mut site = Self::started_by(caller);
        site.response = response;
        for _ in 0..10 {
            site.run(1);
            if site.request().is_some() {
                assert!(site.cordoned.contains("a") && site.reboots.is_empty());
                return site;
            }
        }
        panic!("no request");
    }

    /// Returns the ID of the request that `a` sees.
    fn request(&self) -> Option<String> {
        let request = reboot_request(&self.snapshot.machines[0], [&self.snapshot.operation]);
        Some(request.delivery?.id)
    }

    fn tasks(&self) -> Vec<Task> {
        match next(&self.snapshot, &SETTINGS) {
            Turn::Start(tasks) | Turn::Continue(tasks) => tasks,
            Turn::Report(report) => panic!("{report:?}"),
        }
    }

    fn halt(&mut self, halt: Halt) {
        self.snapshot.operation.status = halted(&self.snapshot, halt, &SETTINGS).status;
    }

    fn says(&self, text: &str) -> bool {
        let conditions = self.snapshot.status().conditions;
        conditions.iter().any(|it| it.message.contains(text))
    }
}

fn status(task: &mut Task) -> &mut TalosMachineStatus {
    task.machine.status.get_or_insert_default()
}

#[test]
#[rustfmt::skip]
fn only_a_plain_reboot_goes_without_its_change() {
    for (caller, response, reboots, has_failed, says) in [
        (Caller::Plain, Staged, "abc", false, "3 of 3"),
        (Caller::Plain, Without, "abc", false, "without its pending change: the cause"),
        (Caller::Required, Without, "bc", false, "skipped, because its change is held: the cause"),
        // The machine is still due, so the policy would drain it again and again.
        (Caller::Policy, Without, "", true, "was not staged: the cause"),
        (Caller::Plain, Waiting, "", true, "was not staged: the cause"),
    ] {
        let mut site = Site::with_response(caller, response);
        site.run(70);
        assert_eq!((site.reboots.concat().as_str(), site.has_failed()), (reboots, has_failed), "{caller:?} {response:?}");
        assert!(site.says(says), "{:?}", site.snapshot.status());
        assert!(site.request().is_none() && (has_failed || site.cordoned.is_empty()));
    }
}

#[test]
fn a_machine_whose_change_is_blocked_is_skipped_before_or_after_its_drain() {
    for caller in [Caller::Policy, Caller::Required] {
        let mut planned = Site::started_by(caller);
        planned.run(1);
        planned.block("a");
        planned.run(1);
        assert!(planned.cordoned.is_empty(), "{caller:?}");
        for mut site in [planned, Site::with_response(caller, Without)] {
            site.block("a");
            site.run(50);
            assert_eq!(site.reboots, ["b", "c"], "{caller:?}");
            assert!(!site.has_failed() && site.cordoned.is_empty(), "{caller:?}");
        }
    }
}

#[test]
#[rustfmt::skip]
fn the_call_needs_the_response_to_its_request_on_this_boot() {
    type Edit = fn(&mut Task, &mut Fake<()>);
    let rows: [(&str, DeliveryOutcome, Edit, &str); 8] = [
        ("staged", Staged, |_, _| (), "requests Reboot"),
        ("waiting", Waiting, |_, _| (), "watches: the cause"),
        ("an earlier request", Staged, |task, _| status(task).delivery.as_mut().expect("a response").request.push('0'), "watches"),
        ("staged on an earlier boot", Staged, |task, _| status(task).staged.get_or_insert_default().boot_id = Some("older".to_owned()), "waits"),
        ("just reverted", Staged, |_, fake| fake.is_wanted = false, "waits"),
        ("a repair", Staged, |task, fake| { fake.is_wanted = false; status(task).staged.get_or_insert_default().purpose = Some(StagePurpose::Repair); }, "requests Reboot"),
        ("a single machine in try mode", Waiting, |task, _| { task.terms.is_rollout = false; status(task).network_try = Some(Box::default()); }, "requests Reboot"),
        ("no change", Waiting, |task, _| { status(task).reboot = None; task.entry.delivery_request = None; task.entry.change = None; }, "requests Reboot"),
    ];
    for (what, response, edit, want) in rows {
        let mut task = Site::with_response(Caller::Plain, response).tasks().remove(0);
        let mut fake = Fake::on_boot("old-a", ());
        edit(&mut task, &mut fake);
        let got = outcome(&made(&task, &fake));
        assert!(got.starts_with(want), "{what}: {got}");
    }
}

#[test]
#[rustfmt::skip]
fn a_pause_a_wait_a_failure_and_a_deletion_end_the_request() {
    type Edit = fn(&mut Site);
    let rows: [(&str, Edit); 5] = [
        ("a pause", |site| {
            site.snapshot.operation.spec.paused = Some(true);
            site.run(1);
            if let Entry::Stop(report) = entry(&site.snapshot) {
                site.snapshot.operation.status = report.status;
            }
        }),
        ("a wait of the step", |site| { site.needed = Some("a"); site.run(1); }),
        ("a wait for the lock", |site| site.halt(Halt::wait(reason::CLUSTER_TRANSITIONING, "the lock"))),
        ("a failure", |site| site.halt(Halt::Fail("why".to_owned()))),
        ("a deletion", |site| site.snapshot.operation.metadata.deletion_timestamp = Some(Time(site.snapshot.now))),
    ];
    for (what, edit) in rows {
        for caller in [Caller::Plain, Caller::Policy] {
            let mut site = Site::with_response(caller, Staged);
            edit(&mut site);
            assert_eq!(site.request(), None, "{what} {caller:?}");
            assert!(site.reboots.is_empty(), "{what} {caller:?}");
        }
    }
}

#[test]
fn an_operation_asks_again_after_a_wait_and_keeps_the_stage_with_its_record() {
    let mut site = Site::with_response(Caller::Plain, Staged);
    let first = site.request();
    site.needed = Some("a");
    site.run(1);
    site.needed = None;
    // The Node is drained again first.
    site.run(2);
    assert!(site.request().is_some() && site.request() != first);
    site.run(1);
    let request = reboot_request(&site.snapshot.machines[0], [&site.snapshot.operation]);
    assert_eq!(site.reboots, ["a"]);
    assert_eq!(request.recorded_on.as_deref(), Some("old-a"));
    assert_eq!(request.delivery, None);
}

#[test]
#[rustfmt::skip]
fn the_checks_run_again_before_a_boot_that_they_have_not_judged() {
    type Edit = fn(&mut Site);
    fn hold(site: &mut Site) {
        let finding = PreflightFinding { setting: "any".to_owned(), value: String::new(), message: String::new() };
        site.snapshot.operation.status.get_or_insert_default().findings = vec![finding];
    }
    let rows: [(&str, Caller, DeliveryOutcome, Edit, bool); 6] = [
        ("as checked", Caller::Plain, Staged, |_| (), false),
        ("not decided", Caller::Plain, Waiting, |_| (), false),
        ("without the change", Caller::Plain, Without, |_| (), true),
        ("skipped", Caller::Required, Without, |_| (), false),
        ("edited during the drain", Caller::Plain, Staged, |site| { site.publish(&["a"], "second"); site.respond(); }, true),
        ("a check has failed", Caller::Plain, Waiting, hold, true),
    ];
    for (what, caller, response, edit, want) in rows {
        let mut site = Site::with_response(caller, response);
        edit(&mut site);
        assert_eq!(needs_preflight(&site.snapshot.operation, &site.tasks()[0]), want, "{what}");
    }
}

#[test]
fn a_batch_that_shares_an_unproven_part_begins_with_one_machine() {
    let mut site = Site::started_by(Caller::Plain);
    site.run(1);
    for entry in &mut site
        .snapshot
        .operation
        .status
        .get_or_insert_default()
        .machines
    {
        entry.batch = Some(1);
    }
    for (of_b, proven_by, want) in [
        (1, None, "a"),
        (1, Some(MachineRole::ControlPlane), "a"),
        (1, Some(MachineRole::Worker), "abc"),
        (2, None, "ab"),
    ] {
        for (name, place) in [("a", 1), ("b", of_b), ("c", 1)] {
            let part = Part {
                path: "machine.env".to_owned(),
                place,
                before: None,
                after: Some(place),
                is_item: false,
            };
            let status = site.machine(name).status.get_or_insert_default();
            status.reboot.get_or_insert_default().parts = vec![part.to_string()];
        }
        let mut proofs = Proofs::default();
        if proven_by.is_some() {
            let change = deliverable_change(site.machine("a")).expect("a change");
            proofs.add(&change, proven_by);
        }
        let tasks = without_shared_parts(site.tasks(), &proofs);
        let begun: String = tasks.iter().map(|task| task.entry.name.as_str()).collect();
        assert_eq!(begun, want, "{of_b} {proven_by:?}");
    }
}
