//! Tests when a machine tests its change, and what waits for that [one-test-at-a-time].

use super::undone::{changed, sent};
use super::upkeep::{ENV, SYSCTL, joined, member, outcome};
use super::*;
use crate::last_change::unproven_content;
use crate::machines::change::gate::{concerns_others, is_unsettled};
use crate::machines::testing::Phase::{
    BeforeBoot, BeforeRetrial, Down, HealthyAfterBoot, Retrial, SickAfterBoot, Trial as OnTrial,
};
use crate::machines::testing::{OpenTest, Phase};
use crate::operations::boots::open_tests;
use crate::operations::preflight::{self, Hold, Readings};
use crate::operations::{self, OperationFacts, Procedure};
use ichor_crds::{OperationKind, TalosOperation, TrialRecord};
use serde_json::Value;

/// The boot on which `changed` stages a change.
const STAGING_BOOT: &str = "boot-2";

/// A worker whose change is recorded. Each method alters its status.
struct Worker(TalosMachine);

impl Worker {
    fn with(patch: &str, minutes_ago: u64) -> Self {
        let mut worker = Self(changed(patch));
        let record = worker.status().unproven_change.get_or_insert_default();
        record.recorded_at = ago(Duration::from_mins(minutes_ago));
        worker.status().applied_at = ago(Duration::from_mins(minutes_ago));
        worker.health("Healthy", 10_000)
    }

    fn status(&mut self) -> &mut TalosMachineStatus {
        self.0.status.get_or_insert_default()
    }

    fn condition(mut self, kind: &str, status: &str, why: &str, minutes_ago: u64) -> Self {
        let since = ago(Duration::from_mins(minutes_ago));
        let condition = json!({"type": kind, "status": status, "reason": why, "message": "", "lastTransitionTime": since});
        let conditions = &mut self.status().conditions;
        conditions.retain(|other| other.type_ != kind);
        conditions.push(serde_json::from_value(condition).expect("a condition"));
        self
    }

    fn health(mut self, state: &str, minutes_ago: u64) -> Self {
        let health = json!({"state": state, "since": ago(Duration::from_mins(minutes_ago))});
        self.status().health = serde_json::from_value(health).expect("a health");
        self
    }

    fn verdict(mut self, verdict: &str) -> Self {
        self.status().failed_change =
            serde_json::from_value(json!({"verdict": verdict})).expect("a verdict");
        self
    }

    fn powered_off(self) -> Self {
        self.condition("PoweredOff", "True", "PoweredOff", 0)
    }

    fn on_trial(mut self, is_alone: bool) -> Self {
        self.status().trial = Some(Box::new(TrialRecord {
            alone: is_alone.then_some(true),
            ..TrialRecord::default()
        }));
        self
    }

    fn unanswered(mut self) -> Self {
        self.status()
            .unproven_change
            .get_or_insert_default()
            .replaces = Some("boot-2/1".to_owned());
        self
    }

    fn trying(mut self) -> Self {
        self.status().network_try = Some(Box::default());
        self
    }

    fn edited(mut self) -> Self {
        self.status().applied_at = ago(Duration::ZERO);
        self
    }

    fn booted(mut self) -> Self {
        self.status().boot_id = Some("boot-3".to_owned());
        self
    }

    fn phase(&self, operations: &[&TalosOperation]) -> Option<Phase> {
        let tests = open_tests([&self.0], operations, now(), SETTINGS.test_limits());
        Some(tests.first()?.phase)
    }
}

#[test]
#[rustfmt::skip]
fn a_machine_tests_its_change_until_the_verdict_or_the_time_limit() {
    let applied = |minutes| Worker::with(SYSCTL, minutes);
    let staged = || Worker::with(ENV, 5000);
    for (what, worker, want) in vec![
        ("alone on trial", applied(0).on_trial(true), Some(OnTrial)),
        ("its verdict is late", applied(29).on_trial(true), Some(OnTrial)),
        ("overdue", applied(30).on_trial(true), None),
        ("sick long after the call", applied(40).on_trial(true).health("Unhealthy", 29), Some(OnTrial)),
        ("sick before, on trial", applied(2).on_trial(true).health("Unhealthy", 9), Some(OnTrial)),
        ("sick before, later", applied(3).on_trial(true).health("Unhealthy", 9), None),
        ("healthy in a batch", applied(0).on_trial(false), None),
        ("sick in a batch", applied(1).on_trial(false).health("Unhealthy", 0), Some(OnTrial)),
        ("silent after its trial", applied(2).health("Unreachable", 0), Some(Down)),
        ("failed", applied(2).on_trial(true).verdict("Unhealthy"), None),
        ("accepted", applied(2).health("Unhealthy", 1).verdict("Accepted"), None),
        ("a correction, as an earlier release has held it", applied(5000).on_trial(true).verdict("Retrying"), Some(Retrial)),
        ("a correction whose call was lost", applied(9).unanswered().verdict("Retrying"), Some(BeforeRetrial)),
        ("a try whose call was lost", applied(1).trying(), Some(Down)),
        ("staged", staged(), None),
        ("staged, and sick on the same boot", staged().health("Unhealthy", 0), None),
        ("staged days ago, and silent", staged().health("Unreachable", 0), Some(Down)),
        ("silent while its operation gives up", staged().health("Unreachable", 30), Some(Down)),
        ("silent and overdue", staged().health("Unreachable", 31), None),
        ("powered off", staged().health("Unreachable", 0).powered_off(), None),
        ("booted", staged().booted().health("Healthy", 0), Some(HealthyAfterBoot)),
        ("booted, and healthy for long", staged().booted().health("Healthy", 3), None),
        ("booted and sick", staged().booted().health("Unhealthy", 29), Some(SickAfterBoot)),
        ("booted and sick, with a late edit", staged().booted().health("Unhealthy", 40).edited(), Some(SickAfterBoot)),
        ("booted, and sick before", Worker::with(ENV, 1).booted().health("Unhealthy", 2), None),
        ("booted a correction", Worker::with(ENV, 1).booted().health("Unhealthy", 2).verdict("Retrying"), Some(Down)),
    ] {
        assert_eq!(worker.phase(&[]), want, "{what}");
        assert!(want.is_none() || concerns_others(&worker.0), "{what}");
    }
}

#[test]
fn the_index_lacks_healthy_workers_of_a_batch_and_a_trial_changes_no_order() {
    assert!(!concerns_others(&Worker::with(SYSCTL, 0).on_trial(false).0));
    assert!(!concerns_others(&Worker::with(ENV, 0).0));
    assert!(!is_unsettled(&Worker::with(SYSCTL, 0).on_trial(true).0));
}

fn operation(request: &Value, status: &Value) -> TalosOperation {
    let mut spec = request.clone();
    spec["clusterRef"] = json!({"name": "prod"});
    serde_json::from_value(json!({"metadata": {"name": "op"}, "spec": spec, "status": status}))
        .expect("an operation")
}

fn rolling() -> Value {
    json!({"kind": "reboot", "rollingReboot": {}})
}

fn on_machine(kind: &str, number: u8) -> Value {
    json!({"kind": kind, "node": {"name": uuid(number), "machine": uuid(number)}})
}

#[test]
#[rustfmt::skip]
fn an_operation_shows_a_boot_before_the_machine_does_and_ends_the_test_when_it_goes_on() {
    let staged = || Worker::with(ENV, 5000);
    let booted = || staged().booted().health("Healthy", 0);
    let draining = |minutes| json!({"phase": "InProgress", "step": "draining", "startedAt": ago(Duration::from_mins(minutes))});
    let requested = json!({"phase": "InProgress", "step": "rebooting", "recordedRequest": "Reboot", "recordedAt": now(), "bootID": STAGING_BOOT});
    let passed = |boot| json!({"phase": "Completed", "bootID": boot, "completedAt": ago(Duration::from_mins(1))});
    for (what, worker, request, mut entry, want) in vec![
        ("planned", staged(), rolling(), json!({"phase": "Pending"}), None),
        ("draining", staged(), rolling(), draining(0), Some(BeforeBoot)),
        ("overdue", staged(), rolling(), draining(31), None),
        ("requested", staged(), rolling(), requested.clone(), Some(Down)),
        ("requested by a person", staged(), on_machine("reboot", 1), requested, Some(Down)),
        ("a power-off", staged(), on_machine("powerOff", 1), draining(0), None),
        ("passed", booted(), rolling(), passed(STAGING_BOOT), None),
        ("passed, and its status lags", staged().health("Unreachable", 2), rolling(), passed(STAGING_BOOT), Some(Down)),
        ("passed, and silent since", staged().health("Unreachable", 0), rolling(), passed(STAGING_BOOT), Some(Down)),
        ("passed on an earlier boot", booted(), rolling(), passed("boot-1"), Some(HealthyAfterBoot)),
        ("passed, and sick since", booted().health("Unhealthy", 0), rolling(), passed(STAGING_BOOT), Some(SickAfterBoot)),
        ("passed, and changed since", Worker::with(SYSCTL, 0).on_trial(true), rolling(), passed(STAGING_BOOT), Some(OnTrial)),
    ] {
        entry["name"] = json!(uuid(1));
        let operation = operation(&request, &json!({"machines": [entry]}));
        assert_eq!(worker.phase(&[&operation]), want, "{what}");
    }
}

fn test_of(patch: &str, phase: Phase) -> OpenTest {
    OpenTest {
        machine: uuid(2),
        label: "node-2".to_owned(),
        role: Some(MachineRole::Worker),
        content: unproven_content(&changed(patch)).expect("a record"),
        phase,
        is_overdue: false,
        has_returned: false,
    }
}

/// Whether a machine waits for the test, with a message that names the testing machine.
fn waits(mut facts: Facts, test: OpenTest) -> bool {
    facts.others.tests = vec![test];
    match plan(&facts) {
        Plan::Report(report) => ready(&report.status).2.contains("machine node-2"),
        Plan::Apply(_) | Plan::Configure(_) => false,
        other => panic!("{other:?}"),
    }
}

fn new_worker(patch: &str) -> Facts {
    let mut new = facts(machine(1, "worker"), in_maintenance(1));
    let control_plane = gate::judged(member(joined("controlplane"), "", ""));
    new.others.control_planes = vec![stored(control_plane)];
    let objects = upkeep::objects(&new.machine, patch);
    new.objects.first = FirstRender::Rendered(objects.render_first(&secrets()).expect("a render"));
    new
}

/// Returns a worker that has staged a setting, and an operation whose next call reboots it.
fn before_call(request: &Value, other_entry: &Value) -> (OperationFacts, operations::steps::Task) {
    let own = json!({"name": uuid(1), "phase": "InProgress", "step": "rebooting", "batch": 2});
    let facts = OperationFacts {
        now: now(),
        operation: operation(request, &json!({"machines": [own, other_entry]})),
        cluster: Some(cluster()),
        machines: vec![Worker::with(ENV, 0).0],
        ..operations::tests::snapshot(OperationKind::Reboot)
    };
    match operations::next(&facts, &operations::tests::SETTINGS) {
        operations::Turn::Continue(mut tasks) => (facts, tasks.remove(0)),
        other => panic!("{other:?}"),
    }
}

fn entry_of_other(batch: i32) -> Value {
    json!({"name": uuid(2), "phase": "Completed", "batch": batch})
}

#[test]
fn each_phase_holds_the_ways_that_nothing_else_orders() {
    let with_reboot = format!("{SYSCTL}\n---\n{ENV}");
    let (rollout, task) = before_call(&rolling(), &entry_of_other(1));
    // Columns: whether the phase holds an update that takes effect at once, staging, an installation
    // and a reboot.
    for (phase, want) in [
        (OnTrial, [false, false, true, true]),
        (Retrial, [false, true, true, true]),
        (BeforeRetrial, [true, true, true, true]),
        (BeforeBoot, [true, false, true, false]),
        (HealthyAfterBoot, [true, false, true, true]),
        (SickAfterBoot, [true, true, true, true]),
        (Down, [true, false, true, true]),
    ] {
        let holds = |tested: &str, staged: &str| {
            let test = || test_of(tested, phase);
            [
                waits(member(joined("worker"), "", SYSCTL), test()),
                waits(member(joined("worker"), "", &with_reboot), test()),
                waits(new_worker(SYSCTL), test()),
                preflight::wait_before_reboot(&rollout, &task, &[], &[test_of(staged, phase)])
                    .is_some(),
            ]
        };
        assert_eq!(holds(SYSCTL, ENV), want, "{phase:?}");
        let other = "machine: {nodeLabels: {a: b}}";
        assert_eq!(holds(other, other), [false; 4], "{phase:?}");
    }
}

#[test]
fn a_revert_a_repair_and_a_staged_change_do_not_wait_for_a_test() {
    let removal = || {
        let mut facts = member(joined("worker"), SYSCTL, "");
        facts.machine.status = Some(sent(&facts).report.status);
        OpenTest {
            content: unproven_content(&facts.machine).expect("a record"),
            ..test_of(SYSCTL, Down)
        }
    };
    assert!(waits(member(joined("worker"), SYSCTL, ""), removal()));
    assert!(!waits(member(changed(SYSCTL), SYSCTL, ""), removal()));

    let label = "machine: {nodeLabels: {a: b}}";
    let broken = gate::judged(gate::sick(changed(label), label, label));
    let edit = gate::sick(broken, label, &format!("{label}\n---\n{SYSCTL}"));
    assert!(!waits(edit, test_of(SYSCTL, Down)));

    let mut restored = member(joined("controlplane"), "", SYSCTL);
    assert!(waits(restored.clone(), test_of(SYSCTL, Down)));
    restored.requests.restore_awaits_endpoint = true;
    assert!(!waits(restored, test_of(SYSCTL, Down)));

    let mut staged = member(changed(ENV), "", ENV);
    staged.others.tests = vec![test_of(ENV, SickAfterBoot)];
    assert_eq!(outcome(&staged).1, reason::REBOOT_REQUIRED);
}

#[test]
fn a_reboot_waits_neither_for_its_own_batch_nor_at_the_request_of_a_person() {
    let tests = vec![test_of(ENV, Down)];
    for (request, batch, want) in [
        (rolling(), 1, Some(Hold::UntilChanged)),
        (rolling(), 2, None),
        (on_machine("reboot", 1), 1, Some(Hold::Warning)),
    ] {
        let (facts, task) = before_call(&request, &entry_of_other(batch));
        let wait = preflight::wait_before_reboot(&facts, &task, &[], &tests);
        assert_eq!(
            wait.is_some(),
            want == Some(Hold::UntilChanged),
            "{request}"
        );
        let cluster = cluster();
        let plan = preflight::Facts {
            operation: &facts.operation,
            cluster: &cluster,
            machines: &facts.machines,
            plan: &Procedure::of_tasks(&cluster, std::slice::from_ref(&task)),
            now: now(),
        };
        let readings = Readings {
            tests: tests.clone(),
            ..Readings::default()
        };
        let finding = preflight::findings(&plan, &readings)
            .into_iter()
            .find(|finding| finding.text.contains("machine node-2"));
        assert_eq!(finding.map(|finding| finding.hold), want, "{request}");
    }
}

#[test]
fn a_reboot_finds_a_failure_from_during_its_drain_unless_that_is_accepted() {
    let (mut facts, task) = before_call(&rolling(), &entry_of_other(1));
    let failed = [undone::undone(ENV)];
    assert!(preflight::wait_before_reboot(&facts, &task, &failed, &[]).is_some());
    let blocker = change::gate::boot_blocker(&task.machine, &failed).expect("a blocker");
    facts.operation.spec.accept = vec![blocker.consent.expect("an entry").acceptance()];
    assert!(preflight::wait_before_reboot(&facts, &task, &failed, &[]).is_none());
}

#[test]
fn an_overdue_correction_holds_no_requested_rollout() {
    let (facts, task) = before_call(&rolling(), &entry_of_other(1));
    let overdue = OpenTest {
        is_overdue: true,
        ..test_of(ENV, Retrial)
    };
    assert!(preflight::wait_before_reboot(&facts, &task, &[], &[overdue]).is_none());
}

#[test]
fn the_wait_of_a_drained_machine_lasts_and_releases_it_for_a_revert() {
    let (mut facts, _) = before_call(&rolling(), &entry_of_other(1));
    let entry = &mut facts.operation.status.get_or_insert_default().machines[0];
    entry.cordoned = Some(true);
    entry.started_at = ago(Duration::ZERO);
    let settings = operations::tests::SETTINGS;
    for _ in 0..2 {
        let operations::Turn::Continue(tasks) = operations::next(&facts, &settings) else {
            panic!("the operation has no task");
        };
        let wait = preflight::wait_before_reboot(&facts, &tasks[0], &[], &[test_of(ENV, Down)]);
        let halt = operations::Halt::Wait(wait.expect("a wait"));
        facts.operation.status = operations::halted(&facts, halt, &settings)
            .status
            .or(facts.operation.status);
        let waiting = Parsed::from(facts.operation.clone());
        assert_eq!(
            operations::acting::actor(&facts.machines[0], [], [&waiting]),
            None
        );
    }
}

#[test]
fn a_failure_holds_an_upgrade_that_has_installed_for_an_acceptance() {
    let (_, mut task) = before_call(&rolling(), &entry_of_other(1));
    task.entry.recorded_request = Some("Install".to_owned());
    assert!(!preflight::needs_preflight(&task));
    task.machine.status.get_or_insert_default().unsafe_to_reboot = Some("why".to_owned());
    assert!(preflight::needs_preflight(&task));
}

#[test]
fn only_a_wait_for_another_machine_drops_a_staged_change_for_a_rollout() {
    let edited = ENV.replace('b', "c");
    let mut staging = member(joined("controlplane"), "", ENV);
    staging.machine.status = Some(sent(&staging).report.status);
    for (is_awaited, is_refused, want) in [
        (true, false, true),
        (false, false, false),
        (true, true, false),
    ] {
        let mut facts = member(staging.machine.clone(), "", &edited);
        facts.others.control_planes = vec![upkeep::stopped(2)];
        facts.requests.waits_before_boot = is_awaited;
        if is_refused {
            upkeep::upkeep(&mut facts).dry_run = Some(DryRun::Failed("no".to_owned()));
        }
        assert_eq!(
            matches!(plan(&facts), Plan::Confirm(_)),
            want,
            "{is_awaited} {is_refused}"
        );
    }
}

#[test]
fn a_rollout_does_not_wait_for_the_status_of_a_machine_that_it_has_found_healthy() {
    for (sick_for, was_unhealthy, want) in [(2, false, false), (2, true, true), (0, false, true)] {
        let mut entry = entry_of_other(1);
        entry["bootID"] = json!(STAGING_BOOT);
        entry["completedAt"] = json!(ago(Duration::from_mins(1)));
        entry["returnedUnhealthy"] = json!(was_unhealthy);
        let (facts, task) = before_call(&rolling(), &entry);
        let mut other = Worker::with(ENV, 9)
            .booted()
            .health("Unhealthy", sick_for)
            .0;
        other.metadata.name = Some(uuid(2));
        let tests = open_tests([&other], &[&facts.operation], now(), SETTINGS.test_limits());
        let wait = preflight::wait_before_reboot(&facts, &task, &[], &tests);
        assert_eq!(wait.is_some(), want, "{sick_for} {was_unhealthy}");
    }
}
