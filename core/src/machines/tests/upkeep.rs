//! Tests how a machine that runs is kept at what the objects say.

use super::*;
use crate::common::status::same;
use crate::config::configuration::Update;
use ichor_crds::{DeliveryRequest, DriftPolicy, RebootPolicy, TalosConfigPatch};
use ichor_machineconfig::{Config, Effect};

/// It takes effect at once.
pub(super) const SYSCTL: &str = "machine: {sysctls: {vm.x: \"1\"}}";
/// It needs a reboot.
pub(super) const ENV: &str = "machine: {env: {A: b}}";

pub(super) fn objects(machine: &TalosMachine, patch: &str) -> Objects {
    let spec = json!({"clusterRef": {"name": "prod"}, "patch": patch});
    let spec = serde_json::from_value(spec).expect("a spec");
    let patch = (!patch.is_empty()).then(|| TalosConfigPatch::new("p", spec));
    Objects {
        machine: machine.clone(),
        cluster: cluster(),
        patches: patch.into_iter().collect(),
        storages: Vec::new(),
    }
}

/// Returns how a machine with the configuration of some objects must change for others.
pub(super) fn between(runs: &Objects, wanted: &Objects) -> Update {
    let first = runs.render_first_despite_harm(&secrets());
    let current = first.expect("rendered").rendered;
    let current = Config::parse(current.text()).expect("a configuration");
    let update = wanted.update(&current, &secrets());
    update.expect("rendered")
}

/// Returns how a machine with the patch `runs` must change for the patch `wanted`.
pub(super) fn update(machine: &TalosMachine, runs: &str, wanted: &str) -> Update {
    between(&objects(machine, runs), &objects(machine, wanted))
}

/// A member of its cluster.
pub(super) fn joined(role: &str) -> TalosMachine {
    let mut machine = machine(1, role);
    machine.status = configured(Duration::from_hours(1), Some("node-1"));
    machine
}

/// A machine that runs the configuration with one patch, while the objects have another one.
pub(super) fn member(machine: TalosMachine, runs: &str, wanted: &str) -> Facts {
    let etcd = match machine.spec.role {
        Some(MachineRole::ControlPlane) => Etcd::Member,
        _ => Etcd::NotRead,
    };
    let update = update(&machine, runs, wanted);
    let mut facts = facts(machine, self::runs(1, etcd));
    facts.objects.first = FirstRender::NotNeeded;
    facts.upkeep = Some(Upkeep {
        comparison: Comparison::Update(Box::new(update)),
        state: "state".to_owned(),
        objects: "objects".to_owned(),
        holds_endpoint: false,
        addresses: None,
        outcome: None,
        staged: None,
        dry_run: Some(DryRun::AppliesLive),
    });
    facts
}

pub(super) fn upkeep(facts: &mut Facts) -> &mut Upkeep {
    facts.upkeep.as_mut().expect("it was compared")
}

pub(super) fn spec(facts: &mut Facts) -> &mut ichor_crds::TalosClusterSpec {
    &mut facts.cluster.as_mut().expect("a cluster").spec
}

/// Lets an operation that has drained the machine ask for its pending change.
pub(super) fn request_delivery(facts: &mut Facts) {
    let requests = &mut facts.requests;
    requests.actor = Some(Actor::Operation("reboot".to_owned()));
    requests.is_awaited = true;
    requests.is_reboot = true;
    requests.reboot.delivery = Some(DeliveryRequest {
        id: "request-1".to_owned(),
        since: Time(facts.now),
    });
}

/// Returns the facts with which a change is sent. If it needs a reboot, an operation asks for it.
pub(super) fn at_delivery(facts: &Facts) -> Facts {
    let mut facts = facts.clone();
    if facts.upkeep.iter().any(|it| it.effect() == Effect::Reboot) {
        request_delivery(&mut facts);
    }
    facts
}

/// Returns the machine with the status that a reconcile stores at its end.
pub(super) fn reconciled(facts: &Facts) -> TalosMachine {
    let status = match plan(facts) {
        Plan::Report(report) => report.status,
        Plan::Apply(plan) => plan.report.status,
        Plan::Confirm(plan) => plan.report.status,
        Plan::Withdraw(plan) => plan.report.status,
        other => panic!("{other:?}"),
    };
    TalosMachine {
        status: Some(status),
        ..facts.machine.clone()
    }
}

/// Returns the name of the plan, and the reason that it writes.
pub(super) fn outcome(facts: &Facts) -> (&'static str, String) {
    let reason = |report: &Report| ready(&report.status).1.to_owned();
    match plan(facts) {
        Plan::Report(report) => ("report", reason(&report)),
        Plan::Withdraw(plan) => ("withdraw", reason(&plan.report)),
        Plan::Apply(plan) if plan.staged => ("stage", reason(&plan.report)),
        Plan::Apply(plan) => ("apply", reason(&plan.report)),
        other => panic!("{other:?}"),
    }
}

/// Whether a report lets the reboot policy reboot the machine.
pub(super) fn is_due(report: &Report) -> bool {
    report
        .status
        .reboot
        .as_ref()
        .is_some_and(|it| it.automatic == Some(true))
}

/// Another control plane, which does not run.
pub(super) fn stopped(number: u8) -> Stored {
    let mut other = machine(number, "controlplane");
    other.status = configured(Duration::from_hours(1), Some("node"));
    stored(other)
}

/// What prevents a change, in the order of the rules: the reason, whether it needs a person, and what comes next (record 0060).
const WAITS: [(&str, Change, &str, bool, Next); 12] = [
    (
        "a configuration that cannot be read",
        |it| upkeep(it).comparison = Comparison::Unreadable,
        reason::CONFIG_DIFF_FAILED,
        false,
        RECHECK,
    ),
    (
        "a broken patch",
        |it| upkeep(it).comparison = Comparison::NotRendered("it does not apply".to_owned()),
        reason::RENDER_FAILED,
        false,
        RECHECK,
    ),
    (
        "driftPolicy warnOnly",
        |it| spec(it).drift_policy = Some(DriftPolicy::WarnOnly),
        reason::NODE_DRIFTED,
        true,
        PROBE,
    ),
    (
        "a pause",
        |it| spec(it).paused = Some(true),
        reason::PAUSED,
        true,
        PROBE,
    ),
    (
        "a reclaim",
        |it| it.requests.actor = Some(Actor::Reclaim("one".to_owned())),
        reason::OPERATION_IN_PROGRESS,
        false,
        RECHECK,
    ),
    (
        "a newer Talos",
        |it| running(it).talos_version = Some("v1.99.0".to_owned()),
        reason::UNSUPPORTED_TALOS_VERSION,
        true,
        PROBE,
    ),
    (
        "another disk",
        |it| {
            let mut other = it.machine.clone();
            let disk = json!({"disk": "/dev/sdb"});
            other.spec.install = serde_json::from_value(disk).expect("a disk");
            let update = between(&objects(&it.machine, ""), &objects(&other, ""));
            upkeep(it).comparison = Comparison::Update(Box::new(update));
        },
        reason::INSTALL_TIME_ONLY_CHANGE,
        true,
        PROBE,
    ),
    (
        "a rejected dry run",
        |it| upkeep(it).dry_run = Some(DryRun::Failed("it is not valid".to_owned())),
        reason::DRY_RUN_FAILED,
        false,
        RECHECK,
    ),
    (
        "a dry run that was not made",
        |it| upkeep(it).dry_run = None,
        reason::CHANGE_PENDING,
        false,
        Next::After(SETTINGS.watch),
    ),
    (
        "a machine that was lost after this change",
        |it| it.others.unsettled = vec![stored(super::gate::lost(SYSCTL))],
        reason::CLUSTER_TRANSITIONING,
        false,
        RECHECK,
    ),
    (
        "a control plane that does not run",
        |it| it.others.control_planes = vec![stopped(2)],
        reason::CLUSTER_TRANSITIONING,
        false,
        RECHECK,
    ),
    (
        "a reboot that a person must start",
        |it| upkeep(it).comparison = Comparison::Update(Box::new(update(&it.machine, "", ENV))),
        reason::REBOOT_REQUIRED,
        true,
        PROBE,
    ),
];

#[test]
fn a_pending_change_does_not_delay_the_next_reading_of_a_sick_machine() {
    for (sick_for, is_one_of_two, want) in [
        (Duration::ZERO, false, SETTINGS.watch),
        (Duration::ZERO, true, SETTINGS.watch),
        (SETTINGS.settle, false, SETTINGS.recheck),
    ] {
        let mut facts = member(joined("controlplane"), "", ENV);
        if is_one_of_two {
            spec(&mut facts).reboot_policy = Some(ichor_crds::RebootPolicy::Rolling);
            let mut other = machine(2, "controlplane");
            other.status = Some(reported(&member(joined("controlplane"), "", "")).status);
            facts.others.control_planes = vec![stored(other)];
        }
        running(&mut facts).health.unmet = vec!["staticPods: not ready".to_owned()];
        facts.ages.unhealthy = sick_for;
        let report = reported(&facts);
        let (_, found, message) = ready(&report.status);
        assert!(message.contains("is not healthy"), "{message}");
        assert_eq!(message.contains("no quorum"), is_one_of_two, "{message}");
        assert!(
            message.contains("Unless it repairs this fault"),
            "{message}"
        );
        assert_eq!(
            (found, report.next),
            (reason::REBOOT_REQUIRED, Next::After(want))
        );
    }
}

#[test]
fn record_0060_a_change_waits_for_the_first_reason() {
    let fresh = || member(joined("controlplane"), "", SYSCTL);
    assert_eq!(outcome(&fresh()), ("apply", reason::APPLIED.to_owned()));
    for (what, change, reason, needs_person, next) in WAITS {
        let mut facts = fresh();
        change(&mut facts);
        let report = reported(&facts);
        let (status, found, _) = ready(&report.status);
        assert_eq!((status, found), ("False", reason), "{what}");
        let (person, after) = (report.needs_person, report.next);
        assert_eq!((person, after), (needs_person, next), "{what}");
        // Others may rely on the machine.
        facts.machine.status = Some(report.status.clone());
        let is_running = is_running(&facts.machine);
        assert!(is_running, "{what}");
        let again = reported(&facts).status;
        assert!(same(&report.status, &again), "{what} is written again");
    }
}

#[test]
fn only_a_refused_dry_run_looks_for_the_patches_of_its_change() {
    for (runs, wanted, dry_run, want) in [
        ("", SYSCTL, DryRun::Failed("no".to_owned()), Some("p")),
        (SYSCTL, "", DryRun::Failed("no".to_owned()), Some("")),
        ("", SYSCTL, DryRun::AppliesLive, None),
    ] {
        let mut facts = member(joined("worker"), runs, wanted);
        upkeep(&mut facts).dry_run = Some(dry_run);
        let names = facts.refused_change().map(|change| {
            let objects = objects(&facts.machine, wanted);
            let found = crate::config::content::patches_of_change(&objects, &secrets(), &change);
            String::from_iter(found.expect("rendered"))
        });
        assert_eq!(names.as_deref(), want, "{runs} {wanted}");
    }
}

#[test]
fn a_machine_reboots_only_if_the_change_needs_it_and_the_policy_allows_it() {
    let rolling: Change = |it| spec(it).reboot_policy = Some(RebootPolicy::Rolling);
    // The last column is what a request for the change leads to, and whether the policy makes one.
    let rows: [(&str, &str, Change, (&str, bool)); 7] = [
        ("at once", SYSCTL, |_| (), ("apply", false)),
        ("at once, with reboots", SYSCTL, rolling, ("apply", false)),
        ("with a reboot", ENV, |_| (), ("stage", false)),
        ("with a reboot by Ichor", ENV, rolling, ("stage", true)),
        (
            "Talos would reboot",
            SYSCTL,
            |it| upkeep(it).dry_run = Some(DryRun::NeedsReboot),
            ("stage", false),
        ),
        (
            "another machine has rebooted by itself",
            SYSCTL,
            |it| upkeep(it).outcome = Some(Outcome::Rebooted),
            ("stage", false),
        ),
        (
            "a cluster that Ichor did not create",
            ENV,
            |it| {
                it.cluster = Ok(existing());
                it.upkeep = None;
            },
            ("report", false),
        ),
    ];
    for (what, patch, change, want) in rows {
        let mut facts = member(joined("worker"), "", patch);
        change(&mut facts);
        let is_due = want.0 != "apply" && is_due(&reported(&facts));
        assert_eq!((outcome(&at_delivery(&facts)).0, is_due), want, "{what}");
        assert_eq!(needs_comparison(&facts, &SETTINGS), want.0 != "report");
    }
}

#[test]
fn drift_is_what_differs_from_the_last_applied_configuration() {
    let mut facts = member(joined("worker"), SYSCTL, "");
    let update = update(&facts.machine, SYSCTL, "");
    let status = facts.machine.status.get_or_insert_default();
    status.applied_hash = Some(update.rendered.hash().to_owned());
    assert_eq!(
        outcome(&facts),
        ("apply", reason::DRIFT_CORRECTED.to_owned())
    );
}

/// Otherwise, a later difference would not be recognized as drift.
#[test]
fn the_configuration_of_a_converged_machine_is_recorded_whatever_it_waits_for() {
    let rows: [(&str, Change, &str); 3] = [
        ("nothing", |_| (), reason::CONVERGED),
        (
            "it boots",
            |it| running(it).stage = Some("booting".to_owned()),
            reason::NOT_RUNNING,
        ),
        (
            "it joins its cluster",
            |it| {
                it.machine.status = configured(Duration::ZERO, None);
                running(it).stage = Some("booting".to_owned());
            },
            reason::NOT_RUNNING,
        ),
    ];
    for (what, change, reason) in rows {
        let mut facts = member(joined("worker"), SYSCTL, SYSCTL);
        change(&mut facts);
        let rendered = update(&facts.machine, SYSCTL, SYSCTL).rendered;
        let kubernetes = crate::talos::halt::Wait::new(reason::APPLY_FAILED, "it does not answer");
        let obstacle = report_wait(&facts, kubernetes, &SETTINGS);
        let report = reported(&facts);
        assert_eq!(ready(&report.status).1, reason, "{what}");
        for status in [report.status, obstacle.status] {
            let applied = status.applied_hash.as_deref();
            assert_eq!(applied, Some(rendered.hash()), "{what}");
        }
    }
}

#[test]
fn a_converged_machine_writes_nothing() {
    let mut facts = member(joined("worker"), SYSCTL, SYSCTL);
    facts.machine.status = Some(reported(&facts).status);
    for _ in 0..1000 {
        let report = reported(&facts);
        assert_eq!(ready(&report.status).1, reason::CONVERGED);
        assert_eq!(report.next, PROBE);
        let status = facts.machine.status.as_ref().expect("a status");
        assert!(same(status, &report.status));
    }
}

/// Otherwise, a machine that is read while it boots would need two rechecks to become ready.
#[test]
fn a_member_that_boots_is_read_often_for_a_while() {
    let mut facts = member(joined("worker"), SYSCTL, SYSCTL);
    running(&mut facts).stage = Some("booting".to_owned());
    for (stopped_for, next) in [(Duration::ZERO, WATCH), (SETTINGS.settle, RECHECK)] {
        facts.ages.unhealthy = stopped_for;
        assert_eq!(reported(&facts).next, next, "{stopped_for:?}");
    }
}

/// A change may have stopped etcd or the kubelet.
#[test]
fn a_member_that_does_not_run_gets_another_configuration() {
    for (node, stage, want) in [
        (Some("node-1"), "booting", "apply"),
        (Some("node-1"), "rebooting", "report"),
        (None, "booting", "report"),
    ] {
        let mut machine = machine(1, "worker");
        machine.status = configured(Duration::from_hours(1), node);
        let mut facts = member(machine, SYSCTL, "");
        running(&mut facts).stage = Some(stage.to_owned());
        assert_eq!(
            outcome(&facts),
            (want, reason::NOT_RUNNING.to_owned()),
            "{stage}"
        );
    }
}

/// Otherwise, each control plane would wait for another one after a bad patch was reverted. No Node can be drained then.
#[test]
fn control_planes_without_a_quorum_get_a_correction() {
    let minute = SETTINGS.settle;
    for (patch, stopped_for, want, person) in [
        (SYSCTL, Duration::ZERO, "report", false),
        (SYSCTL, minute, "apply", false),
        (ENV, minute, "report", true),
    ] {
        let mut facts = member(joined("controlplane"), patch, "");
        spec(&mut facts).reboot_policy = Some(RebootPolicy::Rolling);
        facts.others.control_planes = vec![stopped(2), stopped(3)];
        facts.ages.unhealthy = stopped_for;
        running(&mut facts).health.etcd = Etcd::Unhealthy;
        // Others must not rely on the machine.
        let (plan, reason) = outcome(&facts);
        assert_eq!((plan, reason.as_str()), (want, reason::NOT_RUNNING));
        if let Plan::Apply(plan) = self::plan(&facts) {
            assert_eq!(plan.report.needs_person, person, "{patch}");
            assert!(plan.turn.is_some_and(|turn| turn.repairs), "{patch}");
        } else {
            assert_eq!(reported(&facts).needs_person, person, "{patch}");
        }
    }
}

/// It is not rendered and compared again while others change.
#[test]
fn a_machine_that_waits_for_others_stays_ready_for_a_while() {
    let mut facts = member(joined("worker"), SYSCTL, SYSCTL);
    facts.machine.status = Some(reported(&facts).status);
    let usual = SETTINGS.settle + SETTINGS.recheck;
    for (waited, want, next) in [
        (
            Duration::ZERO,
            reason::CONVERGED,
            Next::After(SETTINGS.settle * 2),
        ),
        (usual, reason::CLUSTER_TRANSITIONING, RECHECK),
    ] {
        upkeep(&mut facts).comparison = Comparison::Waits(waited);
        assert_eq!(outcome(&facts), ("report", want.to_owned()));
        assert_eq!(reported(&facts).next, next);
    }
}

#[test]
fn a_change_is_reported_until_it_has_proved_itself() {
    let mut facts = member(joined("worker"), SYSCTL, "");
    let Plan::Apply(applied) = plan(&facts) else {
        panic!("nothing is sent");
    };
    facts.machine.status = Some(applied.report.status);
    let update = update(&facts.machine, "", "");
    upkeep(&mut facts).comparison = Comparison::Update(Box::new(update));
    for (trial, want, next) in [
        (Trial::Watched(SETTINGS.watch), reason::APPLIED, WATCH),
        (Trial::Failed, reason::NOT_RUNNING, RECHECK),
        (Trial::Passed, reason::CONVERGED, PROBE),
    ] {
        facts.trial = trial;
        let report = reported(&facts);
        assert_eq!((ready(&report.status).1, report.next), (want, next));
    }
}
