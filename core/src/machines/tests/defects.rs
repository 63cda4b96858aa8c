//! Tests changes that Talos accepts, and cannot use [ask-talos-about-use].

use super::gate::sick;
use super::undone::{changed, only, sent};
use super::upkeep::{ENV, SYSCTL, joined, member, outcome, spec};
use super::*;
use crate::HasConditions as _;
use crate::config::links::{Link, Links};
use crate::last_change::{ChangeState, Failure, Release, ServerKind};
use crate::talos::controllers::{self, Event};
use ichor_crds::conditions::{CHANGE_FAILED, CONTROLLER_WARNING, FAILED_CHECKS, LINK_MISSING};
use std::time::Instant;

const TYPO: &str = "machine: {kubelet: {extraConfig: {maxPod: 200}}}";
const OTHER_TYPO: &str = "machine: {kubelet: {extraConfig: {maxPodz: 200}}}";
const CORRECT: &str = "machine: {kubelet: {extraConfig: {maxPods: 200}}}";
const NAME_SERVERS: &str =
    "{apiVersion: v1alpha1, kind: ResolverConfig, nameservers: [{address: 10.5.0.53}]}";
const TIME_SERVERS: &str =
    "{apiVersion: v1alpha1, kind: TimeSyncConfig, ntp: {servers: [ntp.example, 192.0.2.123]}}";
const OTHER_TIME_SERVERS: &str =
    "{apiVersion: v1alpha1, kind: TimeSyncConfig, ntp: {servers: [other.example]}}";
const KUBELET: &str = "k8s.KubeletSpecController";
const FAILED: ChangeState = ChangeState::Failed(Failure::Unhealthy);

/// Reads starts such as `s2` and failures such as `f-0.5`, in seconds since the machine got its configuration.
fn events(controller: &'static str, words: &str) -> Vec<Event> {
    let event = |word: &str| Event {
        controller,
        at: now() + SignedDuration::from_secs_f64(word[1..].parse().expect("seconds")),
        is_failure: word.starts_with('f'),
    };
    words.split_whitespace().map(event).collect()
}

fn log(controller: &'static str, words: &str) -> ControllerLog {
    ControllerLog::Read(controllers::failed(&events(controller, words), now()))
}

#[test]
fn only_a_run_with_the_current_configuration_counts() {
    for (what, words, want) in [
        ("healthy", "s-900", None),
        ("recovered", "s-900 f0.1 s0.7", None),
        ("failed once", "s-900 f0", Some((false, false))),
        (
            "fails on",
            "s-900 f0.1 s0.6 f0.6 s1.4 f1.4",
            Some((true, false)),
        ),
        ("asleep since before", "s-20 f-20", Some((false, true))),
        (
            "started with old inputs",
            "f-20 s0.01 f0.02",
            Some((false, true)),
        ),
        ("fails again", "s-20 f-20 s60 f60", Some((true, true))),
        (
            "recovered before",
            "f-90 s-20 f0.1 s2 f2",
            Some((true, false)),
        ),
        (
            "the clock is set back",
            "s-900 f0.1 s-300 f-300",
            Some((false, false)),
        ),
        (
            "the start of the log is lost",
            "f7000 s7060 f7060",
            Some((true, false)),
        ),
    ] {
        let failed = controllers::failed(&events(KUBELET, words), now());
        let found = failed.first().map(|one| (one.is_current, one.is_older));
        assert_eq!(found, want, "{what}");
    }
}

#[test]
fn a_refused_route_that_is_only_logged_counts_until_its_attempts_stop() {
    let failure = Event {
        controller: "network.RouteSpecController",
        at: now(),
        is_failure: true,
    };
    for (seconds, want) in [(0, 1), (90, 1), (120, 0)] {
        let events = controllers::attempt(failure, now() + Duration::from_secs(seconds));
        let failed = controllers::failed(&events, now() - Duration::from_mins(1));
        assert_eq!(failed.iter().filter(|it| it.is_current).count(), want);
    }
}

#[test]
fn a_start_counts_only_if_a_second_reading_has_no_failure() {
    for (first, second, is_read_twice, has_failed) in [
        ("s0", "s0", false, false),
        ("s0 f1", "s0 f1 s2", false, true),
        ("f1 s2", "f1 s2", true, false),
        ("f1 s2", "f1 s2 f2.1", true, true),
        ("f1 s2", "f1 s2 f2.1 s2.9", true, true),
    ] {
        let mut read = events(KUBELET, first);
        assert_eq!(controllers::has_restart(&read), is_read_twice, "{first}");
        controllers::add_failures(&mut read, &events(KUBELET, second));
        assert_eq!(controllers::has_failure(&read), has_failed, "{second}");
    }
}

/// A worker and its rollout, over time.
struct Worker {
    machine: TalosMachine,
    runs: &'static str,
    accept: Vec<ichor_crds::Acceptance>,
    /// The result of any check of its name servers or time servers.
    servers: Servers,
    has_pending_pod: bool,
    rollout: Rollout,
    start: Instant,
    elapsed: Duration,
}

impl Worker {
    fn new() -> Self {
        Self {
            machine: joined("worker"),
            runs: "",
            accept: Vec::new(),
            servers: Servers::Responding,
            has_pending_pod: false,
            rollout: Rollout::default(),
            start: Instant::now(),
            elapsed: Duration::ZERO,
        }
    }

    /// Reconciles it after some seconds, when its objects have this patch.
    fn after(&mut self, seconds: u64, wanted: &'static str, log: ControllerLog) -> ChangeState {
        self.elapsed += Duration::from_secs(seconds);
        let instant = self.start + self.elapsed;
        let mut facts = member(self.machine.clone(), self.runs, wanted);
        facts.now = now() + self.elapsed;
        facts.objects.failed_patches = Fetched::Found(vec!["p".to_owned()]);
        spec(&mut facts).accept.clone_from(&self.accept);
        let configuration = running(&mut facts).configuration.get_or_insert_default();
        configuration.version = self.elapsed.as_secs();
        configuration.hash = self
            .machine
            .status
            .iter()
            .filter_map(|status| status.applied_hash.clone())
            .collect();
        if self.has_pending_pod {
            running(&mut facts).health.unmet = vec!["staticPods: pending".to_owned()];
        }
        if needs_controller_log(&facts) {
            facts.checks.controller_log = log;
        }
        let is_checked =
            |kind| needs_server_check(&facts, kind) || needs_server_baseline(&facts, kind);
        let [names, time] = [ServerKind::Name, ServerKind::Time].map(is_checked);
        if names {
            facts.checks.name_servers = self.servers;
        }
        if time {
            facts.checks.time_servers = self.servers;
        }
        add_defects(&mut facts);
        facts.trial = self.rollout.observe(&facts, instant, &SETTINGS);
        let mut status = match plan(&facts) {
            Plan::Apply(plan) => {
                let turn = plan.turn.expect("a turn");
                assert_eq!(self.rollout.begin(turn, instant, SETTINGS.overdue), Ok(()));
                self.runs = wanted;
                plan.report.status
            }
            _ => reported(&facts).status,
        };
        self.rollout.record(&uuid(1), &mut status, facts.now);
        self.machine.status = Some(status);
        ChangeState::of(&self.machine)
    }

    fn broken() -> Self {
        let mut worker = Self::new();
        worker.after(0, TYPO, healthy());
        assert_eq!(worker.after(5, TYPO, failing()), FAILED);
        worker
    }

    /// Returns a worker that has just got a patch, before which its servers gave this result.
    fn with_new_servers(patch: &'static str, before: Servers) -> Self {
        let mut worker = Self::new();
        worker.servers = before;
        worker.after(0, patch, healthy());
        worker
    }

    /// Reconciles it for a little longer than the settle time, while its servers give this result.
    fn after_trial(&mut self, wanted: &'static str, servers: Servers) -> ChangeState {
        self.servers = servers;
        for _ in 0..4 {
            self.after(2, wanted, healthy());
        }
        self.after(60, wanted, healthy())
    }

    /// Whether the worker has shown that other machines may get a patch at the same time.
    fn has_proven(&self, patch: &str) -> bool {
        let change = super::upkeep::update(&self.machine, "", patch).id();
        self.rollout.outcome(&change).is_some()
    }

    fn says(&self, kind: &str) -> String {
        let condition = self.machine.condition(kind);
        condition.map_or(String::new(), |found| {
            format!("{}: {}", found.reason, found.message)
        })
    }

    fn is_at_rest(&self) -> bool {
        let facts = member(self.machine.clone(), self.runs, self.runs);
        ChangeState::of(&self.machine) == ChangeState::Settled
            && !needs_controller_log(&facts)
            && !needs_server_check(&facts, ServerKind::Name)
            && self
                .machine
                .status
                .iter()
                .all(|status| status.time_servers.is_empty())
    }
}

fn healthy() -> ControllerLog {
    log(KUBELET, "s-900")
}

fn failing() -> ControllerLog {
    log(KUBELET, "s-900 f0.1 s2 f2")
}

fn asleep() -> ControllerLog {
    log(KUBELET, "s-20 f-20")
}

fn failing_as_before() -> ControllerLog {
    log(KUBELET, "s-20 f-20 s60 f60")
}

#[test]
fn a_controller_that_keeps_failing_after_a_boot_ends_the_grace_of_the_reboot() {
    let trial = SETTLES_PER_TRIAL * SETTINGS.settle;
    for (log, age, want) in [
        (failing(), SETTINGS.settle, ChangeState::Settling),
        (failing(), trial, FAILED),
        (healthy(), trial, ChangeState::Settling),
    ] {
        let mut facts = sick(changed(ENV), ENV, ENV);
        running(&mut facts).boot_id = Some("boot-3".to_owned());
        facts.requests.is_awaited = true;
        facts.checks.controller_log = log;
        add_defects(&mut facts);
        facts.machine.status = Some(reported(&facts).status);
        facts.now += age;
        facts.machine.status = Some(reported(&facts).status);
        assert_eq!(ChangeState::of(&facts.machine), want, "{age:?}");
    }
}

#[test]
fn the_verdict_names_the_patch_the_controller_and_the_log() {
    let message = Worker::broken().says(CHANGE_FAILED);
    for part in [
        "in patch p",
        "no further machine gets it",
        KUBELET,
        "ichor machine logs node-1 controller-runtime",
    ] {
        assert!(message.contains(part), "{message}");
    }
}

#[test]
fn each_controller_that_real_talos_has_failed_with_fails_a_change() {
    for controller in [
        "files.CRIConfigController",
        "files.CRIRegistryConfigController",
        "k8s.ControlPlaneAuthenticationController",
        "k8s.ControlPlaneSchedulerFinalController",
        "k8s.RenderConfigsStaticPodController",
        "secrets.KubernetesDynamicCertsController",
    ] {
        let mut worker = Worker::new();
        worker.after(0, SYSCTL, healthy());
        let failing = log(controller, "s-900 f0.1 s2 f2");
        assert_eq!(worker.after(5, SYSCTL, failing), FAILED, "{controller}");
    }
}

#[test]
fn a_try_of_the_network_does_not_fail_for_an_earlier_change() {
    const WITH_LINK: &str = "machine: {kubelet: {extraConfig: {maxPod: 200}}, network: {interfaces: [{interface: eth1, mtu: 1400}]}}";
    let mut facts = member(Worker::broken().machine, TYPO, WITH_LINK);
    facts.checks.controller_log = failing();
    add_defects(&mut facts);
    let tried = sent(&facts);
    facts.machine.status = tried.announced;
    facts.upkeep = None;
    facts.ages.tried = SETTINGS.settle;
    facts.checks.controller_log = failing_as_before();
    let configuration = running(&mut facts).configuration.get_or_insert_default();
    configuration.hash = tried.configuration.hash().to_owned();
    let Plan::Confirm(confirmed) = plan(&facts) else {
        panic!("no confirmation");
    };
    facts.machine.status = Some(confirmed.report.status);
    assert_eq!(ChangeState::of(&facts.machine), FAILED);
}

#[test]
fn an_old_api_server_proves_nothing_while_talos_defines_no_pods() {
    let render = "k8s.RenderConfigsStaticPodController";
    for (log, want) in [
        (log(render, "s-20 f-20 s60 f60"), true),
        (ControllerLog::Unreadable, true),
        (failing_as_before(), false),
        (healthy(), false),
    ] {
        let mut facts = member(joined("controlplane"), "", "");
        facts.checks.controller_log = log;
        assert_eq!(change::defects::may_keep_old_pods(&facts), want);
    }
}

#[test]
fn a_correction_is_judged_at_the_next_start_of_the_controller() {
    for (correction, log, want) in [
        (OTHER_TYPO, failing_as_before(), FAILED),
        (CORRECT, healthy(), ChangeState::Settled),
        ("", healthy(), ChangeState::Settled),
    ] {
        let mut worker = Worker::broken();
        worker.after(100, correction, failing());
        assert_eq!(worker.runs, correction);
        for _ in 0..3 {
            let state = worker.after(29, correction, asleep());
            assert!(
                state != ChangeState::Settled && state != FAILED,
                "{state:?}"
            );
            let ready = worker.says("Ready");
            assert!(ready.contains("may need 90 seconds"), "{ready}");
        }
        worker.after(5, correction, log.clone());
        assert_eq!(worker.after(60, correction, log), want, "{correction}");
        assert_eq!(worker.is_at_rest(), want == ChangeState::Settled);
    }
}

#[test]
fn neither_another_edit_nor_an_unread_log_ends_a_failure() {
    const WITH_SYSCTL: &str =
        "machine: {kubelet: {extraConfig: {maxPod: 200}}, sysctls: {vm.x: '1'}}";
    let mut worker = Worker::broken();
    for log in [
        failing(),
        asleep(),
        failing_as_before(),
        ControllerLog::Unreadable,
        ControllerLog::Unreadable,
    ] {
        assert_eq!(worker.after(70, WITH_SYSCTL, log), FAILED);
    }
}

#[test]
fn the_static_pods_get_time_to_restart_with_their_new_settings() {
    const FLAG: &str = "cluster: {scheduler: {extraArgs: {v: '2'}}}";
    for (patch, want) in [(FLAG, ChangeState::Settling), (SYSCTL, FAILED)] {
        let mut control_plane = Worker::new();
        control_plane.machine = joined("controlplane");
        control_plane.after(0, patch, healthy());
        control_plane.has_pending_pod = true;
        assert_eq!(control_plane.after(150, patch, healthy()), want, "{patch}");
        assert_eq!(
            control_plane.after(100, patch, healthy()),
            FAILED,
            "{patch}"
        );
    }
}

#[test]
fn other_failures_only_warn() {
    let of = |controller| log(controller, "s-900 f0.1 s2 f2");
    for (log, want) in [
        (
            failing_as_before(),
            "BreaksNextBoot: Talos's controller k8s.KubeletSpecController",
        ),
        (of("runtime.KernelParamSpecController"), "SettingNotApplied"),
        (of("network.RouteSpecController"), "a route is not applied"),
        (ControllerLog::Unreadable, "LogNotRead"),
        (of("k8s.NodeApplyController"), ""),
    ] {
        let mut worker = Worker::new();
        worker.after(0, SYSCTL, healthy());
        // Ichor reads a log several times before it does without it.
        for _ in 0..3 {
            assert_eq!(worker.after(5, SYSCTL, log.clone()), ChangeState::Settling);
        }
        assert_eq!(
            worker.after(45, SYSCTL, log),
            ChangeState::Settled,
            "{want}"
        );
        let warning = worker.says(CONTROLLER_WARNING);
        assert!(warning.contains(want), "{warning}");
        assert_eq!(worker.is_at_rest(), want.is_empty(), "{want}");
        worker.after(120, SYSCTL, healthy());
        assert!(worker.is_at_rest(), "{want}");
    }
}

#[test]
fn a_machine_whose_controller_failed_before_proves_nothing_for_others() {
    for (log, want) in [
        (healthy(), Some(Outcome::KeptRunning(1))),
        (failing_as_before(), None),
    ] {
        let mut worker = Worker::new();
        worker.after(0, TYPO, healthy());
        worker.after(60, TYPO, log);
        let change = upkeep::update(&worker.machine, "", TYPO).id();
        assert_eq!(worker.rollout.outcome(&change), want);
    }
}

#[test]
fn an_accepted_failure_becomes_a_warning() {
    let mut worker = Worker::broken();
    let mut held = member(joined("controlplane"), "", TYPO);
    held.others.unsettled = vec![stored(worker.machine.clone())];
    let blocker = change::gate::update_hold(&held, None, false, &SETTINGS);
    worker.accept = vec![blocker.expect("a hold").awaits[0].acceptance()];
    assert_eq!(
        worker.after(5, TYPO, failing()),
        ChangeState::Released(Release::Accepted)
    );
    worker.after(5, TYPO, failing());
    assert_eq!(worker.after(60, TYPO, failing()), ChangeState::Settled);
    worker.after(60, TYPO, failing());
    assert!(
        worker
            .says(CONTROLLER_WARNING)
            .starts_with("BreaksNextBoot")
    );
    assert_eq!(worker.says(FAILED_CHECKS), "");
}

#[test]
fn the_broken_machine_gets_a_correction_first() {
    let broken = Worker::broken().machine;
    for (wanted, want) in [(OTHER_TYPO, [true, true, false]), (SYSCTL, [false; 3])] {
        let mut other = member(joined("worker"), "", wanted);
        other.others.unsettled = vec![stored(broken.clone())];
        let turn = sent(&other).turn.expect("a turn");
        let own = sent(&member(broken.clone(), TYPO, wanted))
            .turn
            .expect("a turn");
        let intents = [Intent::Waits(&own), Intent::Unknown, Intent::Nothing];
        let rollout = Rollout::default();
        let yields = intents
            .map(|intent| rollout.may_yield(&turn) && rollout.yields(&turn, &broken, intent));
        assert_eq!(yields, want, "{wanted}");
    }
}

#[test]
fn a_change_fails_if_the_servers_stop_responding_with_it() {
    use Servers::{Responding, Silent, Unreadable};
    for patch in [NAME_SERVERS, TIME_SERVERS] {
        for (before, after, want, is_proof) in [
            (Responding, Silent, FAILED, false),
            (Unreadable, Silent, FAILED, false),
            (Silent, Silent, ChangeState::Settled, false),
            (Silent, Responding, ChangeState::Settled, true),
            (Responding, Responding, ChangeState::Settled, true),
            (Responding, Unreadable, ChangeState::Settled, false),
        ] {
            let case = format!("{before:?} {after:?} {patch}");
            let mut worker = Worker::with_new_servers(patch, before);
            assert_eq!(worker.after_trial(patch, after), want, "{case}");
            assert_eq!(worker.has_proven(patch), is_proof, "{case}");
            worker.after(20, "", healthy());
            assert_eq!(worker.runs, "", "{case}");
            worker.after_trial("", Responding);
            assert!(worker.is_at_rest(), "{case}");
        }
    }
}

#[test]
fn lost_time_servers_are_named_and_stay_lost_until_one_responds() {
    let mut worker = Worker::with_new_servers(TIME_SERVERS, Servers::Responding);
    assert_eq!(worker.after_trial(TIME_SERVERS, Servers::Silent), FAILED);
    let message = worker.says(CHANGE_FAILED);
    for part in ["in patch p", "no time server", "ntp.example", "192.0.2.123"] {
        assert!(message.contains(part), "{message}");
    }
    assert!(is_known_not_to_boot(&worker.machine));
    assert_eq!(
        worker.after_trial(TIME_SERVERS, Servers::Unreadable),
        FAILED
    );

    // A correction begins with silent servers, and must fail nevertheless.
    worker.servers = Servers::Silent;
    worker.after(5, OTHER_TIME_SERVERS, healthy());
    assert_eq!(worker.runs, OTHER_TIME_SERVERS);
    assert_eq!(
        worker.after_trial(OTHER_TIME_SERVERS, Servers::Silent),
        FAILED
    );

    worker.after_trial(OTHER_TIME_SERVERS, Servers::Responding);
    assert!(worker.is_at_rest());
}

#[test]
fn a_short_silence_of_the_time_servers_fails_no_change() {
    let mut worker = Worker::with_new_servers(TIME_SERVERS, Servers::Responding);
    worker.servers = Servers::Silent;
    assert_eq!(
        worker.after(5, TIME_SERVERS, healthy()),
        ChangeState::Settling
    );
    worker.after_trial(TIME_SERVERS, Servers::Responding);
    assert!(worker.is_at_rest() && worker.has_proven(TIME_SERVERS));
}

#[test]
fn another_process_blames_silent_time_servers_only_if_the_status_has_the_earlier_check() {
    for (is_of_earlier_release, want) in [(false, FAILED), (true, ChangeState::Settled)] {
        let mut worker = Worker::with_new_servers(TIME_SERVERS, Servers::Responding);
        if is_of_earlier_release {
            worker.machine.status.get_or_insert_default().time_servers =
                ichor_crds::ServersRecord::default();
        }
        worker.rollout = Rollout::resumed([&worker.machine], now(), worker.start);
        assert_eq!(worker.after_trial(TIME_SERVERS, Servers::Silent), want);
        assert!(!worker.has_proven(TIME_SERVERS));
    }
}

#[test]
fn a_try_is_not_confirmed_while_a_controller_fails() {
    const LINK: &str = "machine: {network: {interfaces: [{interface: eth1, mtu: 1400}]}}";
    for (patch, log, minutes, want) in [
        (LINK, healthy(), 1, true),
        (LINK, ControllerLog::Unreadable, 1, true),
        (LINK, failing(), 1, false),
        (TYPO, healthy(), 1, true),
        (TYPO, failing_as_before(), 1, true),
        (TYPO, log(KUBELET, "s-900 f0.1"), 1, false),
        (TYPO, ControllerLog::Unreadable, 1, false),
        (TYPO, ControllerLog::Unreadable, 3, true),
    ] {
        let mut facts = only(joined("controlplane"), patch);
        let tried = sent(&facts);
        facts.machine.status = tried.announced;
        facts.upkeep = None;
        facts.ages.tried = Duration::from_mins(minutes);
        facts.now = now() + facts.ages.tried;
        let seen = running(&mut facts);
        seen.kubelet_healthy_since = Some(now());
        seen.configuration.get_or_insert_default().hash = tried.configuration.hash().to_owned();
        assert!(needs_controller_log(&facts));
        facts.checks.controller_log = log.clone();
        add_defects(&mut facts);
        assert_eq!(
            matches!(plan(&facts), Plan::Confirm(_)),
            want,
            "{patch} {log:?}"
        );
    }
}

#[test]
fn a_try_waits_for_the_proof_of_an_earlier_change() {
    const FLAG: &str =
        "machine: {sysctls: {vm.x: '1'}}\ncluster: {apiServer: {extraArgs: {v: '2'}}}";
    let mut machine = joined("controlplane");
    machine.status = Some(sent(&only(machine.clone(), SYSCTL)).report.status);
    for (trial, want) in [
        (
            Trial::Watched(SETTINGS.watch),
            reason::CLUSTER_TRANSITIONING,
        ),
        (Trial::Passed, reason::TRYING_API_SERVER),
    ] {
        let mut facts = member(machine.clone(), SYSCTL, FLAG);
        spec(&mut facts).kubernetes_access = AccessMode::OwnCluster;
        facts.trial = trial;
        assert_eq!(outcome(&facts).1, want);
    }
}

#[test]
fn an_address_on_a_missing_link_warns_with_the_links_of_the_machine() {
    let link = |name: &str, alias: &str, is_physical| Link {
        name: name.to_owned(),
        aliases: vec![alias.to_owned()],
        is_physical,
        has_carrier: Some(true),
    };
    let links = [
        link("enp1s0", "lan", true),
        link("enp2s0", "", true),
        link("bond0", "", false),
    ];
    for (interface, is_missing) in [
        ("interface: eth0, vip: {ip: 10.5.0.100}", true),
        ("interface: eth0, addresses: [10.5.0.9/24]", true),
        (
            "interface: eth0, vlans: [{vlanId: 7, addresses: [10.7.0.9/24]}]",
            true,
        ),
        ("interface: eth0, dhcp: true", false),
        ("interface: lan, vip: {ip: 10.5.0.100}", false),
        (
            "interface: bond0, vlans: [{vlanId: 7, addresses: [10.7.0.9/24]}]",
            false,
        ),
        (
            "deviceSelector: {physical: true}, vip: {ip: 10.5.0.100}",
            false,
        ),
    ] {
        let text = format!("machine: {{network: {{interfaces: [{{{interface}}}]}}}}");
        let config = ichor_machineconfig::Config::parse(&text).expect("a configuration");
        let mut facts = member(joined("controlplane"), "", "");
        facts.checks.links = Fetched::Found(Links::of(&config, &links));
        facts.machine.status = Some(reported(&facts).status);
        let warning = facts.machine.condition(LINK_MISSING);
        let lists_links = warning.is_some_and(|found| found.message.ends_with(": enp1s0, enp2s0"));
        assert_eq!(lists_links, is_missing, "{interface}");
        assert_eq!(needs_links(&facts), is_missing, "{interface}");
    }
}
