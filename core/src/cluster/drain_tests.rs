//! Tests which pods a drain evicts, and what it waits for.

use super::*;
use crate::cluster::handover;
use serde_json::json;

fn pod(name: &str, controller: PodController) -> PodFacts {
    PodFacts {
        namespace: "default".to_owned(),
        name: name.to_owned(),
        node: String::new(),
        uid: String::new(),
        controller,
        owner_kind: String::new(),
        has_empty_dir: false,
        is_terminating: false,
        has_claim: false,
        claims: Vec::new(),
        is_newcomer: false,
        is_ichor: false,
    }
}

fn web() -> PodFacts {
    pod("web", PodController::Other)
}

fn terminating(pod: PodFacts) -> PodFacts {
    PodFacts {
        is_terminating: true,
        ..pod
    }
}

fn with_data(pod: PodFacts) -> PodFacts {
    PodFacts {
        has_empty_dir: true,
        ..pod
    }
}

/// Returns the names of the evicted pods, and the state afterwards.
fn step(pods: &[PodFacts], settings: &DrainSettings, is_unreachable: bool) -> (Vec<String>, Drain) {
    let plan = plan(pods, settings, is_unreachable);
    let evicted = plan.evict.iter().map(|pod| pod.name.clone()).collect();
    (evicted, plan.state(None, Duration::ZERO, settings))
}

#[test]
fn pods_are_evicted_like_by_kubectl_drain() {
    let (no, force, delete_data) = (
        DrainSettings::default(),
        DrainSettings {
            force: true,
            ..DrainSettings::default()
        },
        DrainSettings {
            delete_empty_dir_data: true,
            ..DrainSettings::default()
        },
    );
    let bare = || pod("bare", PodController::None);
    let agent = || pod("agent", PodController::DaemonSet);
    let apiserver = || pod("kube-apiserver", PodController::Kubelet);
    let deleted = Drain::Waiting("pods are being deleted: default/web".to_owned());
    let bare_deleted = Drain::Waiting("pods are being deleted: default/bare".to_owned());
    for (what, pods, settings, evicted, want) in [
        ("no pod", vec![], &no, vec![], Some(Drain::Done)),
        (
            "a pod",
            vec![web()],
            &no,
            vec!["web"],
            Some(deleted.clone()),
        ),
        (
            "pods that stay",
            vec![
                agent(),
                with_data(agent()),
                terminating(agent()),
                apiserver(),
            ],
            &no,
            vec![],
            Some(Drain::Done),
        ),
        (
            "a pod that is being deleted",
            vec![terminating(with_data(web()))],
            &no,
            vec![],
            Some(deleted.clone()),
        ),
        ("a bare pod", vec![web(), bare()], &no, vec![], None),
        ("a bare pod", vec![bare()], &delete_data, vec![], None),
        (
            "a bare pod by setting",
            vec![bare()],
            &force,
            vec!["bare"],
            Some(bare_deleted),
        ),
        ("data", vec![with_data(web())], &force, vec![], None),
        (
            "data by setting",
            vec![with_data(web())],
            &delete_data,
            vec!["web"],
            Some(deleted),
        ),
    ] {
        let (names, state) = step(&pods, settings, false);
        assert_eq!(names, evicted, "{what}");
        match want {
            Some(want) => assert_eq!(state, want, "{what}"),
            None => assert!(matches!(state, Drain::Blocked(_)), "{what}: {state:?}"),
        }
    }
}

#[test]
fn a_missing_setting_is_named_with_its_pods() {
    let pods = [
        pod("bare", PodController::None),
        with_data(web()),
        pod("other", PodController::Other),
    ];
    let (_, Drain::Blocked(text)) = step(&pods, &DrainSettings::default(), false) else {
        panic!("it needs settings");
    };
    for words in [
        "spec.drain.force of the TalosCluster: default/bare.",
        "spec.drain.deleteEmptyDirData of the TalosCluster: default/web",
    ] {
        assert!(text.contains(words), "{text}");
    }
}

/// (CAPI#13508): the pods would be awaited forever.
#[test]
fn nothing_waits_for_the_kubelet_of_an_unreachable_node() {
    let settings = DrainSettings::default();
    let pods = [terminating(web())];
    assert_eq!(step(&pods, &settings, true), (vec![], Drain::Done));
    let (evicted, state) = step(&[web()], &settings, true);
    assert_eq!(evicted, ["web"]);
    assert!(matches!(state, Drain::Waiting(_)), "{state:?}");
}

/// (CAPI#10661)
#[test]
fn a_drain_that_takes_too_long_names_the_pod_and_its_budget() {
    let (settings, pods) = (DrainSettings::default(), [web()]);
    let plan = plan(&pods, &settings, false);
    let state = |waited| {
        let refusal = refusal(&pods[0], "HTTP status 429", &["web-budget".to_owned()]);
        plan.state(Some(refusal), waited, &settings)
    };
    let why = "pod default/web cannot be evicted, because PodDisruptionBudget web-budget allows no disruption";
    let almost = settings.timeout.saturating_sub(Duration::from_secs(1));
    assert_eq!(state(almost), Drain::Waiting(why.to_owned()));
    let late = format!("the drain has exceeded its time limit: {why}");
    assert_eq!(state(settings.timeout), Drain::Blocked(late));
}

#[test]
fn the_reason_of_a_refused_eviction_is_explained() {
    let budgets = ["a".to_owned(), "b".to_owned()];
    assert!(
        refusal(&web(), "HTTP status 503", &[])
            .contains("default/web at the moment (HTTP status 503)")
    );
    assert!(refusal(&web(), "HTTP status 201", &budgets).ends_with("does not support: a, b"));
}

#[test]
fn a_budget_covers_the_pods_that_its_selector_matches() {
    let labels = BTreeMap::from([("app".to_owned(), "web".to_owned())]);
    let expression = |operator: &str| json!({"matchExpressions": [{"key": "app", "operator": operator, "values": ["web"]}]});
    for (selector, want) in [
        (json!(null), false),
        (json!({}), true),
        (json!({"matchLabels": {"app": "web"}}), true),
        (json!({"matchLabels": {"app": "db"}}), false),
        (expression("In"), true),
        (expression("NotIn"), false),
        (expression("Unknown"), false),
    ] {
        let parsed = serde_json::from_value(selector.clone()).expect("a selector");
        assert_eq!(
            crate::cluster::budgets::covers(parsed, &labels),
            want,
            "{selector}"
        );
    }
}

#[test]
fn ichor_and_pods_that_came_in_spite_of_the_cordon_stay() {
    let own = PodFacts {
        is_ichor: true,
        ..with_data(web())
    };
    let newcomer = PodFacts {
        is_newcomer: true,
        ..web()
    };
    let pods = [own, newcomer];
    for (namespace, stays) in [
        (Some("default"), true),
        (Some("other"), false),
        (None, false),
    ] {
        let settings = DrainSettings {
            own_namespace: namespace.map(str::to_owned),
            ..DrainSettings::default()
        };
        assert_eq!(
            step(&pods, &settings, false) == (Vec::new(), Drain::Done),
            stays
        );
    }
}

#[test]
fn another_replica_of_ichor_is_evicted_in_spite_of_its_empty_dir() {
    let pods = [PodFacts {
        is_ichor: true,
        ..with_data(web())
    }];
    let plan = plan(&pods, &DrainSettings::default(), false);
    assert_eq!(plan.evict, [&pods[0]]);
    assert_eq!(plan.missing_settings(), None);
}

#[test]
fn a_drain_waits_for_the_volumes_of_pods_that_leave() {
    let agent = PodFacts {
        has_claim: true,
        ..pod("agent", PodController::DaemonSet)
    };
    let (settings, volume) = (DrainSettings::default(), ["csi/data".to_owned()]);
    for (pods, in_use, waits) in [
        (vec![], &volume[..], true),
        (vec![], &[], true),
        (vec![agent.clone()], &[], true),
        (vec![agent], &volume, false),
    ] {
        let mut plan = plan(&pods, &settings, false);
        plan.await_volumes(&volume, in_use);
        let waiting = Drain::Waiting("volumes are being detached: csi/data".to_owned());
        let want = if waits { waiting } else { Drain::Done };
        assert_eq!(plan.state(None, Duration::ZERO, &settings), want);
    }
}

fn claiming(name: &str) -> PodFacts {
    PodFacts {
        has_claim: true,
        claims: vec![format!("default/{name}")],
        ..pod(name, PodController::Other)
    }
}

#[test]
fn pods_with_claims_leave_before_the_others() {
    let evicted = |pods: &[PodFacts]| step(pods, &DrainSettings::default(), false).0;
    assert_eq!(evicted(&[web(), claiming("db")]), ["db"]);
    assert!(evicted(&[web(), terminating(claiming("db"))]).is_empty());
    assert_eq!(evicted(&[web()]), ["web"]);
}

#[test]
fn the_only_node_loses_only_pods_with_csi_claims_and_nothing_blocks_its_reboot() {
    let settings = DrainSettings {
        only_claims: Some(["default/db", "default/cache"].map(str::to_owned).into()),
        ..DrainSettings::default()
    };
    let staying = [
        web(),
        claiming("monitor"),
        with_data(claiming("cache")),
        pod("bare", PodController::None),
    ];
    assert_eq!(step(&staying, &settings, false), (Vec::new(), Drain::Done));

    let pods = [&staying[..], &[claiming("db")]].concat();
    assert_eq!(step(&pods, &settings, false).0, ["db"]);
    let after = |waited| {
        plan(&pods, &settings, false).state(Some("a budget".to_owned()), waited, &settings)
    };
    assert_eq!(after(Duration::ZERO), Drain::Waiting("a budget".to_owned()));
    assert_eq!(after(UNMOUNT), Drain::Done);
}

#[test]
fn a_drain_has_the_settings_of_its_cluster() {
    for (settings, minutes, delete_empty_dir_data, force) in [
        (serde_json::json!(null), 10, false, false),
        (serde_json::json!({"timeout": "3m"}), 3, false, false),
        (
            serde_json::json!({"deleteEmptyDirData": true}),
            10,
            true,
            false,
        ),
        (serde_json::json!({"force": true}), 10, false, true),
    ] {
        let spec = serde_json::json!({
            "endpoint": "https://10.5.0.1:6443", "talosVersion": "v1.13.0", "kubernetesVersion": "v1.36.1",
            "secretsBundleRef": {"name": "prod"}, "kubernetesAccess": "bundle", "bootstrap": true, "drain": settings,
        });
        let cluster = TalosCluster::new("prod", serde_json::from_value(spec).expect("a spec"));
        let want = DrainSettings {
            timeout: Duration::from_mins(minutes),
            delete_empty_dir_data,
            force,
            ..DrainSettings::default()
        };
        assert_eq!(DrainSettings::of(Some(&cluster)), want, "{settings}");
    }
}

#[test]
fn an_instance_manager_stays_only_with_a_last_replica() {
    let pods = [PodFacts {
        owner_kind: "InstanceManager".to_owned(),
        ..web()
    }];
    for keeps_instance_managers in [false, true] {
        let settings = DrainSettings {
            keeps_instance_managers,
            ..DrainSettings::default()
        };
        assert_eq!(
            plan(&pods, &settings, false).evict.is_empty(),
            keeps_instance_managers
        );
    }
}

fn ichor(name: &str, node: &str) -> PodFacts {
    PodFacts {
        is_ichor: true,
        node: node.to_owned(),
        ..pod(name, PodController::Other)
    }
}

#[test]
fn the_leader_leaves_last_and_once_and_no_pod_of_ichor_blocks_a_drain() {
    let settings = DrainSettings {
        own_namespace: Some("default".to_owned()),
        own_pod: Some("leader".to_owned()),
        ..DrainSettings::default()
    };
    let pods = [ichor("leader", "a"), ichor("standby", "a"), web()];
    assert_eq!(step(&pods, &settings, false).0, ["web", "standby"]);
    let only_ichor = plan(&pods[..2], &settings, false);
    assert_eq!(only_ichor.leader, Some(&pods[0]));
    let refused = |waited| only_ichor.state(Some("a budget".to_owned()), waited, &settings);
    assert_eq!(
        refused(Duration::ZERO),
        Drain::Waiting("a budget".to_owned())
    );
    assert_eq!(refused(PATIENCE), Drain::Done);
    let returned = [PodFacts {
        is_newcomer: true,
        ..ichor("leader", "a")
    }];
    assert_eq!(plan(&returned, &settings, false).leader, None);
    assert_eq!(step(&returned, &settings, false), (Vec::new(), Drain::Done));
}

#[test]
fn the_leader_leaves_only_for_a_ready_replica_on_another_node() {
    use handover::Handover::{Leave, Stay, Wait};
    let leader = ichor("leader", "a");
    for (case, other, is_ready, waited, want) in [
        ("ready", ichor("other", "b"), true, 0, Leave),
        ("starting", ichor("other", "b"), false, 59, Wait),
        ("never ready", ichor("other", "b"), false, 60, Stay),
        ("on the same Node", ichor("other", "a"), true, 0, Stay),
        ("ending", terminating(ichor("other", "b")), true, 0, Stay),
    ] {
        let replicas = [(leader.clone(), true), (other, is_ready)];
        assert_eq!(
            handover::decide(&leader, &replicas, Duration::from_secs(waited)),
            want,
            "{case}"
        );
    }
}
