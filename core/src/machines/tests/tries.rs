//! Tests how a change of the network is tried and confirmed [try-network-changes].

use super::upkeep::{SYSCTL, joined, member, outcome, spec, update, upkeep};
use super::*;
use ichor_crds::{Acceptance, NodeAddress, RiskyChange};

pub(super) const BLOCK: &str =
    "{apiVersion: v1alpha1, kind: NetworkDefaultActionConfig, ingress: block}";
const LATE: Duration = Duration::from_secs(130);

fn rule(subnet: &str) -> String {
    format!(
        "{{apiVersion: v1alpha1, kind: NetworkRuleConfig, name: api, portSelector: {{ports: [50000], protocol: tcp}}, ingress: [{{subnet: {subnet}}}]}}"
    )
}

fn link(address: &str) -> String {
    format!(
        "{{apiVersion: v1alpha1, kind: LinkConfig, name: eth0, addresses: [{{address: {address}}}]}}"
    )
}

fn begin(facts: &Facts) -> ApplyPlan<()> {
    match plan(facts) {
        Plan::Apply(plan) => *plan,
        other => panic!("{other:?}"),
    }
}

/// A worker that has recorded the try of a patch and runs it.
fn trying(patch: &str) -> Facts {
    let mut facts = member(joined("worker"), "", patch);
    spec(&mut facts).accept = vec![Acceptance::new("removeAddress", "10.5.0.1")];
    let plan = begin(&facts);
    facts.machine.status = plan.announced;
    facts.upkeep = None;
    set_hash(&mut facts, plan.configuration.hash());
    facts
}

fn set_hash(facts: &mut Facts, hash: &str) {
    let configuration = running(facts).configuration.get_or_insert_default();
    hash.clone_into(&mut configuration.hash);
}

/// A worker whose try of a patch was reverted.
fn reverted(patch: &str) -> TalosMachine {
    let mut facts = trying(patch);
    (facts.reading, facts.ages.tried) = (Reading::Failed(failure(Cause::Unreachable)), LATE);
    facts.machine.status = Some(reported(&facts).status);
    facts.machine
}

#[test]
fn only_links_routes_and_the_firewall_are_tried() {
    let mtu = "machine: {network: {interfaces: [{interface: eth0, dhcp: true, mtu: 9000}]}}";
    let names = "{apiVersion: v1alpha1, kind: ResolverConfig, nameservers: [{address: 10.5.0.53}]}";
    for (runs, wanted, is_tried) in [
        ("", BLOCK, true),
        (BLOCK, "", true),
        (&rule("10.5.0.0/24"), &rule("10.6.0.0/24"), true),
        ("", mtu, true),
        ("", names, false),
        ("", SYSCTL, false),
        (BLOCK, &format!("{BLOCK}\n---\n{SYSCTL}"), false),
    ] {
        let plan = begin(&member(joined("worker"), runs, wanted));
        let timeout = is_tried.then_some(SETTINGS.try_timeout);
        assert_eq!(plan.timeout, timeout, "{wanted}");
        let record = plan.announced.and_then(|status| status.network_try);
        assert_eq!(record.is_some_and(|it| it.deadline.is_some()), is_tried);
        // Nothing counts as applied before the confirmation.
        let applied = plan.report.status.applied_hash;
        assert_eq!(applied.as_deref() == Some("hash"), is_tried, "{wanted}");
    }
}

#[test]
fn only_the_same_machine_with_the_tried_configuration_is_confirmed() {
    let cases: [(&str, Change, bool); 7] = [
        ("after the delay", |_| {}, true),
        ("paused meanwhile", |it| spec(it).paused = Some(true), true),
        (
            "a cancelled rollback",
            |it| it.machine = reverted(BLOCK),
            true,
        ),
        ("too early", |it| it.ages.tried /= 2, false),
        ("not arrived", |it| set_hash(it, "hash"), false),
        (
            "another machine",
            |it| running(it).identity = identity(2),
            false,
        ),
        (
            "cut off",
            |it| it.reading = Reading::Failed(failure(Cause::Unreachable)),
            false,
        ),
    ];
    for (what, change, is_confirmed) in cases {
        let mut facts = trying(BLOCK);
        facts.ages.tried = SETTINGS.try_delay;
        change(&mut facts);
        assert!(!needs_comparison(&facts, &SETTINGS), "{what}");
        match plan(&facts) {
            Plan::Confirm(plan) if is_confirmed => {
                let status = &plan.report.status;
                assert_eq!(status.applied_hash, Some(plan.hash), "{what}");
                assert_eq!(status.network_try, None, "{what}");
            }
            Plan::Report(report) if !is_confirmed => {
                assert_eq!(ready(&report.status).1, reason::TRYING_NETWORK, "{what}");
                facts.machine.status = Some(report.status);
                assert!(is_trying(&facts.machine), "{what}");
            }
            other => panic!("{what}: {other:?}"),
        }
    }
}

#[test]
fn a_new_address_is_recorded_only_with_the_confirmation() {
    let mut facts = trying(&link("10.5.0.9/24"));
    facts.moved_to = tried_address(&facts.machine);
    assert_eq!(facts.moved_to, "10.5.0.9".parse::<NodeAddress>().ok());
    assert_eq!(reported(&facts).status.observed_endpoint, None);
    facts.ages.tried = SETTINGS.try_delay;
    let Plan::Confirm(plan) = plan(&facts) else {
        panic!("no confirmation");
    };
    let observed = plan.report.status.observed_endpoint;
    assert_eq!(observed.as_deref(), Some("10.5.0.9"));
    // Ichor dials an address that a router translates.
    let mut translated = joined("worker");
    translated.spec.endpoint = Some("10.0.0.1".to_owned());
    let moved = update(&translated, &link("10.5.0.8/8"), &link("10.5.0.9/8"));
    assert_eq!(moved.risks.moves_to, None);
    // An address in another network, on a link that Ichor does not dial.
    assert_eq!(tried_address(&trying(&link("10.9.0.9/24")).machine), None);
}

#[test]
fn a_reverted_change_is_tried_again_only_on_request() {
    let closed = rule("10.6.0.0/24");
    let mut facts = member(reverted(&closed), "", &format!("{closed}\n---\n{SYSCTL}"));
    let report = reported(&facts);
    assert_eq!(ready(&report.status).1, reason::NETWORK_TRY_FAILED);
    assert!(report.needs_person && report.status.network_try.is_some());
    let again = report.status.awaiting_acceptance.iter();
    spec(&mut facts).accept = again.map(RiskyChange::acceptance).collect();
    facts.now += SignedDuration::from_mins(5);
    facts.machine.status = begin(&facts).announced;
    let status = facts.machine.status.get_or_insert_default();
    status.network_try.get_or_insert_default().failed = Some(true);
    assert_eq!(outcome(&facts).1, reason::NETWORK_TRY_FAILED, "only once");

    let corrected = member(reverted(&closed), "", &rule("10.5.0.0/24"));
    assert!(begin(&corrected).timeout.is_some());
    let given_up = reported(&member(reverted(&closed), "", ""));
    assert_eq!(given_up.status.network_try, None);
}

#[test]
fn a_failed_try_stops_network_changes_of_other_machines() {
    for (patch, want) in [
        (BLOCK, reason::NETWORK_TRY_FAILED),
        (SYSCTL, reason::APPLIED),
    ] {
        let mut facts = member(joined("worker"), "", patch);
        facts.others.unsettled = vec![stored(reverted(&rule("10.6.0.0/24")))];
        assert_eq!(outcome(&facts).1, want);
    }
    let lost = Reading::Failed(failure(Cause::Unreachable));
    let report = reported(&facts(reverted(BLOCK), lost));
    assert!(ready(&report.status).2.contains("could not confirm"));
    assert!(report.status.network_try.is_some());
}

/// The store may not have the record yet, and the machine shows what looks like an equal render.
#[test]
fn an_unexpected_configuration_is_checked_against_the_api_server() {
    for (runs, staged, want) in [
        ("hash", None, false),
        ("hash", Some("hash"), false),
        ("tried", None, true),
        ("hash", Some("drifted"), true),
    ] {
        let mut facts = member(joined("worker"), BLOCK, BLOCK);
        set_hash(&mut facts, runs);
        upkeep(&mut facts).staged = staged.map(str::to_owned);
        assert_eq!(may_miss_try(&facts), want, "{runs} {staged:?}");
    }
}

#[test]
fn the_trial_of_a_tried_change_does_not_pass_before_its_end() {
    let before = member(joined("worker"), "", BLOCK);
    let (mut rollout, start) = (Rollout::default(), std::time::Instant::now());
    let turn = begin(&before).turn.expect("a turn");
    assert_eq!(rollout.begin(turn, start, SETTINGS.overdue), Ok(()));
    let open = trying(BLOCK);
    rollout.expect_record(&open.machine, true);
    let later = start + 2 * SETTINGS.settle;
    // The store does not have the record at first.
    for facts in [&before, &open] {
        let trial = rollout.observe(facts, later, &SETTINGS);
        assert_eq!(trial, Trial::Watched(SETTINGS.watch));
    }
    let mut failed = member(reverted(BLOCK), "", BLOCK);
    let status = failed.machine.status.get_or_insert_default();
    rollout.record(&uuid(1), status, now());
    assert_eq!(rollout.observe(&failed, later, &SETTINGS), Trial::Passed);
    assert_eq!(
        rollout.outcome(&update(&before.machine, "", BLOCK).id()),
        None
    );
}

#[test]
fn a_try_that_fails_for_its_name_servers_says_so() {
    let names = "{apiVersion: v1alpha1, kind: ResolverConfig, nameservers: [{address: 10.5.0.53}]}";
    let patch = format!("{BLOCK}\n---\n{names}");
    let mut facts = trying(&patch);
    facts.checks.name_servers = Servers::Silent;
    facts.ages.tried = LATE;
    add_defects(&mut facts);
    let mut reverted = member(gate::judged(facts), "", &patch);
    reverted.checks.name_servers = Servers::Responding;
    // The second reading finds the verdict of the first.
    for _ in 0..2 {
        let status = reported(&reverted).status;
        let (_, why, message) = ready(&status);
        assert_eq!(why, reason::NETWORK_TRY_FAILED);
        assert!(
            message.contains("No name server of the machine responded"),
            "{message}"
        );
        assert!(!message.contains("new connection"), "{message}");
        reverted.machine.status = Some(status);
    }
}
