//! Tests changes that Talos or a person undoes [try-the-only-api-server] [repair-by-hand-wins].

use super::upkeep::{ENV, SYSCTL, at_delivery, is_due, joined, member, outcome, spec, upkeep};
use super::*;
use crate::talos::health::{ApiServer, Node};
use crate::talos::readyz::{self, Probe, Question, Server};
use ichor_crds::RiskyChange;

const FLAG: &str = "cluster: {apiServer: {extraArgs: {v: \"2\"}}}";
const KUBELET: &str = "machine: {kubelet: {extraArgs: {v: \"2\"}}}";

pub(super) fn sent(facts: &Facts) -> ApplyPlan<()> {
    match plan(facts) {
        Plan::Apply(plan) => *plan,
        other => panic!("{other:?}"),
    }
}

/// The only control plane of the cluster in which Ichor runs.
pub(super) fn only(machine: TalosMachine, wanted: &str) -> Facts {
    let mut facts = member(machine, "", wanted);
    spec(&mut facts).kubernetes_access = AccessMode::OwnCluster;
    facts
}

fn answer(facts: &mut Facts, answer: readyz::Answer) {
    let server = Server::Machine("10.5.0.1:6443".parse().expect("an address"));
    let question = Question {
        server,
        needs_answer: true,
    };
    running(facts).health.readyz = Some(Probe { question, answer });
}

/// That control plane, when it runs a tried flag with a ready API server.
fn trying() -> Facts {
    let mut facts = only(joined("controlplane"), FLAG);
    let plan = sent(&facts);
    facts.machine.status = plan.announced;
    facts.upkeep = None;
    facts.ages.tried = SETTINGS.try_delay;
    running(&mut facts)
        .configuration
        .get_or_insert_default()
        .hash = plan.configuration.hash().to_owned();
    answer(&mut facts, readyz::Answer::Ready);
    facts
}

/// A worker that has accepted a patch. If that needs a reboot, it is staged for an operation.
pub(super) fn changed(patch: &str) -> TalosMachine {
    let mut facts = at_delivery(&member(joined("worker"), "", patch));
    facts.machine.status = Some(sent(&facts).report.status);
    facts.machine
}

/// The same worker after a person has taken the patch back, and rebooted it.
pub(super) fn undone(patch: &str) -> TalosMachine {
    let mut facts = member(changed(patch), "", patch);
    running(&mut facts).boot_id = Some("boot-3".to_owned());
    facts.machine.status = Some(reported(&facts).status);
    facts.machine
}

#[test]
fn only_the_last_api_server_of_ichors_own_cluster_is_tried() {
    let cases: [(&str, &str, Change, bool); 5] = [
        ("the only one", FLAG, |_| {}, true),
        ("another setting", SYSCTL, |_| {}, false),
        (
            "Ichor is outside",
            FLAG,
            |it| spec(it).kubernetes_access = AccessMode::Bundle,
            false,
        ),
        (
            "one of two",
            FLAG,
            |it| {
                let mut other = member(joined("controlplane"), "", "");
                other.machine.status = Some(reported(&other).status);
                it.others.control_planes = vec![stored(other.machine)];
            },
            false,
        ),
        (
            "a worker",
            FLAG,
            |it| *it = only(joined("worker"), FLAG),
            false,
        ),
    ];
    for (what, patch, change, is_tried) in cases {
        let mut facts = only(joined("controlplane"), patch);
        change(&mut facts);
        assert_eq!(
            sent(&facts).timeout,
            is_tried.then_some(SETTINGS.api_try_timeout),
            "{what}"
        );
    }
}

#[test]
fn a_change_of_that_server_with_a_reboot_needs_an_acceptance() {
    let mut facts = only(joined("controlplane"), &format!("{FLAG}\n---\n{ENV}"));
    let awaited = reported(&facts).status.awaiting_acceptance;
    let settings: Vec<_> = awaited.iter().map(|it| it.setting.as_str()).collect();
    assert_eq!(settings, ["withoutTry"]);
    spec(&mut facts).accept = awaited.iter().map(RiskyChange::acceptance).collect();
    assert!(sent(&at_delivery(&facts)).staged);
}

#[test]
fn it_is_confirmed_only_when_the_new_process_is_ready() {
    let cases: [(&str, Change, bool); 8] = [
        ("ready", |_| {}, true),
        (
            "the old process",
            |it| running(it).health.api_server = ApiServer::Outdated,
            false,
        ),
        (
            "Talos cannot read the kubelet",
            |it| running(it).health.api_server = ApiServer::Unknown,
            true,
        ),
        (
            "the kubelet may have left the old process",
            |it| {
                running(it).health.api_server = ApiServer::Unknown;
                running(it).health.node = Node::NotReady(None);
            },
            false,
        ),
        (
            "crashing",
            |it| running(it).health.api_server = ApiServer::NotReady,
            false,
        ),
        (
            "starting",
            |it| answer(it, readyz::Answer::NotReady(Vec::new())),
            false,
        ),
        (
            "silent",
            |it| answer(it, readyz::Answer::Missing(String::new())),
            false,
        ),
        ("not asked", |it| running(it).health.readyz = None, false),
    ];
    for (what, change, is_confirmed) in cases {
        let mut facts = trying();
        change(&mut facts);
        assert!(!needs_comparison(&facts, &SETTINGS), "{what}");
        match plan(&facts) {
            Plan::Confirm(_) if is_confirmed => {}
            Plan::Report(report) if !is_confirmed => {
                assert_eq!(ready(&report.status).1, reason::TRYING_API_SERVER, "{what}");
            }
            other => panic!("{what}: {other:?}"),
        }
    }
}

#[test]
fn a_process_that_starts_after_the_rollback_does_not_send_the_flag_again() {
    let mut facts = trying();
    facts.reading = runs(1, Etcd::Member);
    facts.ages.tried = Duration::ZERO;
    facts.machine.status = Some(reported(&facts).status);
    assert!(is_trying(&facts.machine), "the call may still arrive");
    facts.now += SignedDuration::from_mins(11);
    facts.machine.status = Some(reported(&facts).status);
    let mut facts = only(facts.machine, &format!("{FLAG}\n---\n{SYSCTL}"));
    for _ in 0..2 {
        let report = reported(&facts);
        assert_eq!(ready(&report.status).1, reason::CHANGE_UNDONE);
        facts.machine.status = Some(report.status);
    }
    let corrected = only(facts.machine, &FLAG.replace('2', "3"));
    assert!(sent(&corrected).timeout.is_some());
}

#[test]
fn a_repair_by_hand_stays_until_the_objects_are_corrected() {
    let repaired = KUBELET.replace('2', "1");
    let with_sysctl = format!("{KUBELET}\n---\n{SYSCTL}");
    for (what, runs, wanted, is_held) in [
        ("reverted", "", KUBELET, true),
        ("another value", &repaired, KUBELET, true),
        ("an unrelated edit", "", &with_sysctl, true),
        (
            "a setting beside it",
            &KUBELET.replace("{v:", "{w: a, v:"),
            KUBELET,
            true,
        ),
        ("corrected", "", &repaired, false),
        ("drift in another part", &with_sysctl, KUBELET, false),
    ] {
        let facts = member(changed(KUBELET), runs, wanted);
        assert_eq!(
            outcome(&facts).1 == reason::CHANGE_UNDONE,
            is_held,
            "{what}"
        );
    }
}

#[test]
fn an_acceptance_sends_an_undone_change_once() {
    let mut facts = member(changed(KUBELET), "", KUBELET);
    let report = reported(&facts);
    assert!(
        report.needs_person
            && ready(&report.status)
                .2
                .contains("machine.kubelet.extraArgs.v")
    );
    spec(&mut facts).accept = report
        .status
        .awaiting_acceptance
        .iter()
        .map(RiskyChange::acceptance)
        .collect();
    facts.now += SignedDuration::from_mins(5);
    facts.machine.status = Some(sent(&facts).report.status);
    assert_eq!(outcome(&facts).1, reason::CHANGE_UNDONE);
}

#[test]
fn drift_is_corrected_once_the_machine_was_healthy_with_the_change() {
    let cases: [(&str, Change, &str); 4] = [
        ("healthy", |_| {}, reason::DRIFT_CORRECTED),
        (
            "not for long",
            |it| it.trial = Trial::Watched(SETTINGS.watch),
            reason::CHANGE_UNDONE,
        ),
        (
            "sick",
            |it| running(it).health.node = Node::NotReady(None),
            reason::CHANGE_UNDONE,
        ),
        (
            "silent",
            |it| it.reading = Reading::Failed(failure(Cause::Unreachable)),
            reason::CHANGE_UNDONE,
        ),
    ];
    for (what, change, want) in cases {
        let mut facts = member(changed(KUBELET), KUBELET, KUBELET);
        change(&mut facts);
        facts.machine.status = Some(reported(&facts).status);
        assert_eq!(
            outcome(&member(facts.machine, "", KUBELET)).1,
            want,
            "{what}"
        );
    }
}

#[test]
fn a_staged_change_is_undone_only_if_the_machine_has_booted_since() {
    for (boot, want) in [
        ("boot-2", reason::REBOOT_REQUIRED),
        ("boot-3", reason::CHANGE_UNDONE),
    ] {
        let mut facts = member(changed(ENV), "", ENV);
        running(&mut facts).boot_id = Some(boot.to_owned());
        assert_eq!(outcome(&facts).1, want);
    }
}

#[test]
fn other_machines_do_not_get_an_undone_change() {
    for (patch, want) in [
        (KUBELET, reason::CLUSTER_TRANSITIONING),
        (SYSCTL, reason::APPLIED),
    ] {
        let mut facts = member(joined("worker"), "", patch);
        facts.others.unsettled = vec![stored(undone(KUBELET))];
        assert_eq!(outcome(&facts).1, want);
    }
}

#[test]
fn a_machine_is_not_rebooted_for_an_undone_change() {
    let mut facts = member(joined("worker"), "", ENV);
    spec(&mut facts).reboot_policy = Some(ichor_crds::RebootPolicy::Rolling);
    let report = reported(&facts);
    assert!(is_due(&report));
    facts.machine.status = Some(report.status);
    facts.others.unsettled = vec![stored(undone(ENV))];
    let report = reported(&facts);
    assert!(!is_due(&report) && ready(&report.status).2.contains("where it was undone"));
}

#[test]
fn a_pause_does_not_hide_an_undone_change_from_other_machines() {
    for (wanted, is_undone) in [(KUBELET, true), ("", false)] {
        let mut facts = member(changed(KUBELET), "", wanted);
        facts.machine.spec.paused = Some(true);
        facts.machine.status = Some(reported(&facts).status);
        assert_eq!(
            crate::last_change::ChangeState::of(&facts.machine)
                .failure()
                .is_some(),
            is_undone,
            "{wanted}"
        );
    }
}

#[test]
fn a_change_without_an_answer_is_sent_again_only_if_it_has_not_arrived() {
    for (changes, want) in [(0, reason::APPLIED), (2, reason::CHANGE_UNDONE)] {
        let mut facts = member(joined("worker"), "", KUBELET);
        facts.machine.status = sent(&facts).announced;
        running(&mut facts)
            .configuration
            .get_or_insert_default()
            .version += changes;
        assert_eq!(outcome(&facts).1, want);
    }
}

#[test]
fn an_upgrade_does_not_count_as_a_correction() {
    let hash = |image: &str| {
        let config = ichor_machineconfig::Config::parse(&format!(
            "machine: {{kubelet: {{image: \"{image}\"}}}}"
        ));
        crate::config::sections::fingerprint(
            &config.expect("a configuration"),
            &["machine.kubelet".to_owned()],
        )
    };
    assert_eq!(hash("a/kubelet:v1.35.0"), hash("a/kubelet:v1.36.0"));
    assert_ne!(hash("a/kubelet:v1.35.0"), hash("b/kubelet:v1.35.0"));
}

#[test]
fn a_repair_for_the_next_boot_is_not_replaced() {
    let mut facts = member(changed(KUBELET), KUBELET, KUBELET);
    running(&mut facts).health.node = Node::NotReady(None);
    upkeep(&mut facts).staged = Some("by hand".to_owned());
    assert!(matches!(plan(&facts), Plan::Report(_)));
    facts.machine.status.get_or_insert_default().unproven_change = None;
    assert!(matches!(plan(&facts), Plan::Apply(_)), "ordinary drift");
}

#[test]
fn a_cancelled_rollback_does_not_make_a_bad_flag_permanent() {
    let mut facts = trying();
    answer(&mut facts, readyz::Answer::NotReady(Vec::new()));
    facts.ages.tried = SETTINGS.api_try_timeout * 2;
    facts.machine.status = Some(reported(&facts).status);
    let report = reported(&facts);
    assert!(report.needs_person && ready(&report.status).2.contains("Reboot the machine"));
}
