use super::*;
use crate::cluster::budgets::Budget;
use crate::cluster::drain::{DrainSettings, Obstacle, PodController, PodFacts};
use crate::cluster::nodes::Capacity;
use crate::cluster::volumes::Impact;
use crate::cluster::volumes::guards::{Guard, Guarded};
use crate::config::image::Schematic;
use crate::machines::change::proofs::Proofs;
use crate::operations::steps::Task;
use crate::operations::tests::{SETTINGS, at, machine, snapshot};
use crate::operations::{OperationFacts, Procedure, Turn, may_act_on, needs_lock, next, waits_for};
use crate::talos::controllers::{self, Event, NextBoot, Subnets};
use crate::talos::time_sync::TimeServers;
use crate::{Next, Parsed};
use ichor_crds::{AUTOMATIC, OperationKind, OperationPhase, StageState, TalosOperationSpec};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const BOARD: &str = "overlay: {image: siderolabs/sbc-raspberrypi, name: rpi_generic}";
const ISCSI: &str =
    "customization: {systemExtensions: {officialExtensions: [siderolabs/iscsi-tools]}}";
const IOMMU: &str = "customization: {extraKernelArgs: [intel_iommu=on]}";
const EMPTY: &str = "customization: {}";

fn object<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).expect("an object")
}

fn names(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

fn spec(mut request: Value) -> TalosOperationSpec {
    request["clusterRef"] = json!({"name": "prod"});
    object(request)
}

fn on_a(kind: &str) -> Value {
    json!({"kind": kind, "node": {"name": "a", "machine": "a", "confirm": "a"}})
}

fn upgrade() -> Value {
    json!({"kind": "talosUpgrade", "talosUpgrade": {"version": "v1.14.3", "target": {"machines": ["a"]}}})
}

/// Lets the machine install another Talos, and not reboot.
fn cancelled(case: &mut Case) {
    let status = case.status();
    status.installation =
        object(json!({"image": "factory.talos.dev/installer/a:v1.14.3", "bootID": status.boot_id}));
}

/// A request, and a cluster with the ready workers `a` and `b`, in which every reading is fine.
struct Case {
    facts: OperationFacts,
    readings: Readings,
}

impl Case {
    fn new(request: Value) -> Self {
        let ready = json!({"type": "Ready", "status": "True", "reason": "Converged", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
        let worker = |name| {
            let mut worker = machine(name, name, "worker");
            worker.status = object(json!({
                "nodeName": name, "talosVersion": "v1.13.9", "kubernetesVersion": "v1.36.1", "conditions": [ready], "imageRecord": {},
            }));
            worker
        };
        let mut facts = snapshot(OperationKind::Shutdown);
        facts.operation.spec = spec(request);
        facts.machines = vec![worker("a"), worker("b")];
        let readings = Readings {
            claims: Vec::new(),
            awaiting_settings: Vec::new(),
            proofs: Proofs::default(),
            capacity: Ok(Capacity {
                healthy: names("a b"),
                ..Capacity::default()
            }),
            obstacles: Ok(Vec::new()),
            guards: Ok(Vec::new()),
            breaks: Ok(Vec::new()),
            impact: Ok(Impact::default()),
            snapshots: Vec::new(),
            storage: Ok(None),
            failed_check: Ok(None),
            removed_apis: Ok(Vec::new()),
            components: Ok(Components::default()),
            factory: Ok(Vec::new()),
            endpoints: Ok(BTreeMap::new()),
            next_boots: Ok(["a", "b"]
                .map(|name| (name.to_owned(), Ok(NextBoot::default())))
                .into()),
        };
        Self { facts, readings }.running(EMPTY)
    }

    fn status(&mut self) -> &mut ichor_crds::TalosMachineStatus {
        self.facts.machines[0].status.get_or_insert_default()
    }

    fn cluster(&mut self) -> &mut ichor_crds::TalosClusterSpec {
        &mut self.facts.cluster.as_mut().expect("a cluster").spec
    }

    /// Gives `a` the image of a schematic.
    fn running(mut self, text: &str) -> Self {
        let id = Schematic::parse(text).expect("a schematic").id();
        let image =
            json!({"schematic": id, "definition": text, "platform": "metal", "secureBoot": false});
        self.status().running_image = object(image);
        self
    }

    /// Puts a schematic or an image into the spec.
    fn wanting(mut self, text: &str) -> Self {
        let cluster = self.cluster();
        let field = if text.contains(": ") {
            &mut cluster.schematic
        } else {
            &mut cluster.install_image
        };
        *field = Some(text.to_owned());
        self
    }

    fn by_policy(mut self) -> Self {
        let labels = [(AUTOMATIC.to_owned(), "true".to_owned())];
        self.facts.operation.metadata.labels = Some(labels.into());
        self.cluster().upgrade_policy = Some(ichor_crds::UpgradePolicy::Automatic);
        self
    }

    fn nodes(mut self, healthy: &str, sick: &str) -> Self {
        self.readings.capacity = Ok(Capacity {
            healthy: names(healthy),
            sick: names(sick),
            full: Vec::new(),
        });
        self
    }

    fn with_pressure(mut self, nodes: &str) -> Self {
        self.readings.capacity.as_mut().expect("the Nodes").full = names(nodes);
        self
    }

    fn with_pending_revert(mut self) -> Self {
        self.status().config_hash = Some("revert".to_owned());
        self.status().reboot = object(json!({"configHash": "revert"}));
        self.status().failed_change = object(json!({"verdict": "Corrected"}));
        self
    }

    fn with_pending_change(mut self) -> Self {
        self.status().reboot = object(json!({"configHash": "pending"}));
        self
    }

    /// Gives `a` a change of one section in this state, which is a list of words.
    fn with_change(mut self, section: &str, state: &str) -> Self {
        let status = self.status();
        status.boot_id = Some("boot-1".to_owned());
        for word in state.split_whitespace() {
            let pending = json!({"configHash": "new", "parts": [section]});
            match word {
                "pending" => status.reboot = object(pending),
                "blocked" => {
                    status.reboot = object(pending);
                    status.reboot.get_or_insert_default().blocked_by = Some("why".to_owned());
                }
                "Reboot" | "Repair" | "Accepted" | "inherited" => {
                    let purpose = (word != "inherited").then_some(word);
                    status.staged =
                        object(json!({"configHash": "new", "state": "Saved", "purpose": purpose}));
                    status.unproven_change =
                        object(json!({"parts": [section], "stagedOn": "boot-1"}));
                }
                "earlier" => status.staged.get_or_insert_default().config_hash = "old".to_owned(),
                "withdrawing" => {
                    status.staged.get_or_insert_default().state = StageState::Withdrawing;
                }
                "trying" => status.network_try = Some(Box::default()),
                outcome => status.delivery = object(json!({"request": "1", "outcome": outcome})),
            }
        }
        self
    }

    /// Runs a Pod of this kind of owner on `a`, under a budget.
    fn guarded(mut self, owner_kind: &str, mut budget: Value) -> Self {
        let pod = PodFacts {
            namespace: "shop".to_owned(),
            name: "db-0".to_owned(),
            node: "a".to_owned(),
            uid: String::new(),
            controller: if owner_kind.is_empty() {
                PodController::None
            } else {
                PodController::Other
            },
            owner_kind: owner_kind.to_owned(),
            has_empty_dir: false,
            is_terminating: false,
            has_claim: false,
            claims: Vec::new(),
            is_newcomer: false,
            is_ichor: false,
        };
        budget["metadata"]["name"] = json!("db");
        budget["metadata"]["namespace"] = json!("shop");
        budget["spec"]["selector"] = json!({});
        let budget: Budget = object(budget);
        let closed = Vec::from_iter(budget.is_closed().then_some(budget));
        let obstacle = Obstacle::of(pod, &BTreeMap::new(), &closed, &DrainSettings::default());
        self.readings.obstacles = Ok(Vec::from_iter(obstacle));
        self
    }

    fn check<T>(&self, plan: &Procedure<'_>, run: impl FnOnce(&Facts<'_>) -> T) -> T {
        run(&Facts {
            operation: &self.facts.operation,
            cluster: self.facts.cluster.as_ref().expect("a cluster"),
            machines: &self.facts.machines,
            plan,
            now: self.facts.now,
        })
    }

    fn plan(&self) -> Procedure<'_> {
        let cluster = self.facts.cluster.as_ref().expect("a cluster");
        Procedure::of(
            &self.facts.operation.spec,
            cluster,
            &self.facts.machines,
            None,
        )
        .expect("a plan")
    }

    fn in_the_plan(&self) -> Vec<Finding> {
        self.check(&self.plan(), |facts| findings(facts, &self.readings))
    }

    fn tasks(&mut self) -> Vec<Task> {
        loop {
            match next(&self.facts, &SETTINGS) {
                Turn::Start(tasks) | Turn::Continue(tasks) => return tasks,
                Turn::Report(report) => {
                    assert_ne!(report.next, Next::OnEvent, "{report:?}");
                    self.facts.operation.status = report.status;
                }
            }
        }
    }

    fn in_the_controller(&mut self) -> Vec<Finding> {
        let tasks = self.tasks();
        let plan = Procedure::of_tasks(self.facts.cluster.as_ref().expect("a cluster"), &tasks);
        self.check(&plan, |facts| findings(facts, &self.readings))
    }

    /// Runs the preflight as the controller does. Returns whether it has written a status instead of starting.
    fn reconcile(&mut self) -> bool {
        let found = self.in_the_controller();
        let report = hold(&self.facts, &found, &SETTINGS);
        report
            .map(|report| self.facts.operation.status = report.status)
            .is_some()
    }
}

fn closed() -> Value {
    json!({"spec": {"minAvailable": 1}, "status": {"expectedPods": 1}})
}

/// Returns cases with what a person must accept, and with words of a finding.
#[rustfmt::skip]
fn cases() -> Vec<(Case, &'static str, &'static str)> {
    let reboot = || Case::new(on_a("reboot"));
    let by_hand = || Case::new(upgrade());
    let by_policy = || by_hand().by_policy();
    let other = format!("factory.talos.dev/metal-installer/{}", "a".repeat(64));
    let mut owned = closed();
    owned["metadata"] = json!({"ownerReferences": [{"kind": "CephCluster"}]});
    let with = |mut case: Case, change: fn(&mut Case)| { change(&mut case); case };
    let older: fn(&mut Case) = |case| case.status().talos_version = Some("v1.12.9".to_owned());
    let grub: fn(&mut Case) = |case| case.status().image_record = object(json!({"ignoresKernelArguments": true}));
    let repeated: fn(&mut Case) = |case| case.status().image_record = object(json!({"ignoresKernelArguments": true, "extraKernelArguments": ["intel_iommu=on"]}));
    let without_drain: fn(&mut Case) = |case| case.cluster().drain = object(json!({"enabled": false}));
    let to_13 = || Case::new(json!({"kind": "talosUpgrade", "talosUpgrade": {"version": "v1.13.9", "target": {"machines": ["a"]}}}));
    let kubernetes = |version| {
        let mut case = Case::new(json!({"kind": "kubernetesUpgrade", "kubernetesUpgrade": {"version": version}}));
        case.facts.machines[0].spec.role = Some(ichor_crds::MachineRole::ControlPlane);
        case
    };
    let database: fn(&mut Case) = |case| case.readings.guards = Ok(vec![Guard { node: "a".to_owned(), object: Guarded::Database("shop/db".to_owned()) }]);
    let replica: fn(&mut Case) = |case| case.readings.guards = Ok(vec![Guard { node: "a".to_owned(), object: Guarded::LastReplica("shop/data".to_owned()) }]);
    vec![
        (with(by_policy(), database), "closedBudget=shop/db-primary", "enablePDB: false"),
        (with(by_policy(), replica), "lastReplica=shop/data", "node-drain-policy to block-for-eviction-if-contains-last-replica"),
        (with(by_policy().nodes("a", ""), database), "", ""),
        (with(Case::new(on_a("reset")), replica), "", ""),
        (with(by_policy(), |case| case.readings.guards = Err("403".to_owned())), "", "CloudNativePG"),
        (by_policy().guarded("", json!({})), "blockingPod=shop/db-0", "spec.drain.force"),
        (by_hand().guarded("", json!({})), "", "spec.drain.force"),
        (with(by_hand(), |case| case.status().health = object(json!({"state": "Unhealthy", "since": "2026-01-01T00:00:00Z"}))), "", "already not healthy: a"),
        (reboot(), "", ""),
        (reboot().nodes("a", "b"), "lastHealthyNode=a", "because these are not ready: b"),
        (reboot().nodes("a c", "b"), "", ""),
        (reboot().with_pressure("b"), "lastHealthyNode=a", "these have DiskPressure: b"),
        (by_policy().with_pressure("b").with_pending_change(), "lastHealthyNode=a", "these have DiskPressure: b"),
        (reboot().with_pressure("b").with_pending_change(), "", "these have DiskPressure: b"),
        (reboot().with_pressure("a"), "", ""),
        (reboot().with_pressure("a b"), "", ""),
        (reboot().nodes("a b c", "").with_pressure("b"), "", ""),
        (reboot().nodes("b", "a").with_pressure("b"), "", ""),
        (reboot().nodes("a", "b").with_pressure("a").with_pending_change(), "lastHealthyNode=a", "not ready: b"),
        (reboot().nodes("b", "a"), "", ""),
        (reboot().nodes("", "a b"), "", ""),
        (reboot().nodes("a", ""), "", ""),
        (with(reboot().nodes("a", "b"), without_drain), "", ""),
        (with(Case::new(on_a("reset")).nodes("a", "b"), without_drain), "lastHealthyNode=a", "no healthy Node"),
        (reboot().guarded("StatefulSet", closed()), "closedBudget=shop/db", "waits for shop/db-0"),
        (reboot().guarded("ReplicaSet", json!({"spec": {"maxUnavailable": 0}})), "closedBudget=shop/db", "allows no eviction"),
        (reboot().guarded("StatefulSet", closed()).nodes("a", ""), "", ""),
        (Case::new(on_a("reset")).guarded("StatefulSet", closed()).nodes("a", ""), "closedBudget=shop/db", "shop/db"),
        // Longhorn's instance managers, Rook's OSDs, Longhorn's CSI Pods, Rook's monitors, and CloudNativePG's primaries.
        (by_policy().guarded("InstanceManager", closed()), "", ""),
        (by_policy().guarded("ReplicaSet", owned.clone()), "", ""),
        (by_policy().guarded("ReplicaSet", json!({"spec": {"minAvailable": 1}, "status": {"expectedPods": 3}})), "", ""),
        (by_policy().guarded("ReplicaSet", json!({"spec": {"maxUnavailable": 1}, "status": {"expectedPods": 3}})), "", ""),
        (by_policy().guarded("Cluster", owned), "", ""),
        (by_policy().running(BOARD), "", ""),
        (by_policy().running(BOARD).wanting(ISCSI), "overlay=rpi_generic to none", "does not boot"),
        (by_hand().running(BOARD).wanting(ISCSI), "overlay=rpi_generic to none", "does not boot"),
        (by_policy().wanting(BOARD), "overlay=none to rpi_generic", "from none to rpi_generic"),
        (by_hand().running(BOARD).wanting(&other), "overlay=rpi_generic to unknown", "to unknown"),
        (by_policy().running(BOARD).wanting(&format!("{BOARD}\n{ISCSI}")), "", ""),
        (by_policy().running(ISCSI).wanting(EMPTY), "removeFromImage=iscsi-tools", "lacks iscsi-tools"),
        (by_hand().running(ISCSI).wanting(EMPTY), "", "can remove extensions"),
        (by_policy().running(IOMMU).wanting(ISCSI), "removeFromImage=kernel argument intel_iommu=on", "lacks kernel argument"),
        (by_policy().running(IOMMU).wanting(&IOMMU.replace("=on", "=off")), "", "can remove extensions"),
        (by_policy().running(ISCSI).wanting("example.com/installer"), "removeFromImage=example.com/installer", "may lack iscsi-tools"),
        (by_policy().wanting(&other), "", "can remove extensions"),
        (with(by_hand().wanting(IOMMU), grub), "", "ignores the kernel arguments of the image: intel_iommu=on. Repeat them in"),
        (with(by_hand().running(IOMMU), grub), "", "ignores the kernel arguments"),
        (with(by_policy().running(IOMMU), grub), "removeFromImage=kernel argument intel_iommu=on", "ignores the kernel arguments"),
        (with(by_policy().wanting(IOMMU), grub), "", "ignores the kernel arguments"),
        (with(by_policy().running(IOMMU), repeated), "", ""),
        (with(by_policy().nodes("a", ""), repeated), "", "drains the Node itself"),
        (by_hand().wanting(IOMMU), "", ""),
        (by_hand().with_change("machine.install.extraKernelArgs", "pending"), "", "the installer reads the running configuration"),
        (by_policy().with_change("machine.install", "blocked"), "", "the installer reads the running configuration"),
        (by_hand().with_change("machine.install.image", "pending"), "", ""),
        (reboot().with_change("machine.install.extraKernelArgs", "pending"), "", ""),
        (reboot().with_change("machine.env", "blocked"), "", "goes without the pending change if that is still held: why"),
        (reboot().with_pressure("b").with_change("machine.env", "blocked"), "lastHealthyNode=a", "these have DiskPressure: b"),
        (reboot().with_pressure("b").with_change("machine.env", "blocked Repair"), "", "these have DiskPressure: b"),
        (with(to_13(), older), "", ""),
        (with(to_13().nodes("a", ""), older), "", "drains the Node itself, even if no other Node"),
        (with(with(to_13(), older), without_drain), "", "drains the Node itself, even with --no-drain"),
        (with(by_hand().running(ISCSI).wanting(EMPTY), |case| case.status().image_record = None), "", "the running image is kept"),
        (with(by_hand(), |case| case.status().conditions[0].reason = "CurrentConfigUnavailable".to_owned()), "", "set spec.upgradeHold"),
        (with(by_hand(), |case| case.readings.factory = Ok(names("missing"))), "", "would pause: missing"),
        (with(reboot(), cancelled), "", "the reboot starts Talos v1.14.3"),
        (with(reboot(), |case| case.readings.storage = Ok(Some(names("degraded")))), "", "problems already: degraded"),
        (with(Case::new(on_a("reset")), |case| case.readings.impact = Ok(Impact { lost: names("shop/db"), ..Impact::default() })), "shop/db", "LAST COPY"),
        (with(Case::new(on_a("reset")), |case| case.readings.impact = Err("forbidden".to_owned())), "unknown", "NOT KNOWN"),
        (with(Case::new(on_a("remove")), |case| {
            case.facts.operation.spec.node.as_mut().expect("a node").unreachable = Some(true);
            case.readings.impact = Err("down".to_owned());
        }), "", "a was running at its last check"),
        (kubernetes("v1.36.0"), "", "a downgrade from v1.36.1"),
        (kubernetes("v1.36.1"), "", "already run v1.36.1"),
        (with(kubernetes("v1.37.0"), |case| case.readings.removed_apis = Ok(names("old"))), "", "APIs that are in use: old"),
        (with(Case::new(json!({"kind": "replaceControlPlane", "replaceControlPlane": {"machine": "a", "replacement": "b", "confirm": "a"}})), |case| {
            case.facts.machines.iter_mut().for_each(|machine| machine.spec.role = Some(ichor_crds::MachineRole::ControlPlane));
        }), "", "1 of 2 will remain"),
    ]
}

#[test]
fn a_reboot_is_judged_by_the_configuration_that_it_will_boot() {
    use BootSource::{Disk, Pending, Running};
    for (state, want) in [
        ("", Disk),
        ("pending", Pending),
        ("pending Waiting", Pending),
        ("pending Reboot Staged", Pending),
        ("pending inherited", Pending),
        ("pending Repair earlier", Pending),
        ("pending Repair earlier Staged", Disk),
        ("pending Without", Disk),
        ("pending trying", Disk),
        ("blocked", Disk),
        ("blocked Repair", Disk),
        ("blocked Repair withdrawing", Running),
        ("blocked Accepted", Running),
        ("blocked inherited Staged", Disk),
        ("inherited", Running),
        ("Reboot", Running),
    ] {
        let case = Case::new(on_a("reboot")).with_change("machine.env", state);
        assert_eq!(
            BootSource::of_reboot(&case.facts.machines[0]),
            want,
            "{state}"
        );
    }
}

#[test]
fn an_unrendered_change_delays_the_reboot_and_asks_for_no_needless_acceptance() {
    for (section, needs_acceptance) in [("machine.kubelet", false), ("machine.env", true)] {
        let mut case = Case::new(on_a("reboot")).with_change(section, "pending");
        let failure = Event {
            controller: "k8s.KubeletSpecController",
            at: at(0),
            is_failure: true,
        };
        let boot = NextBoot {
            failed: controllers::failed(&[failure], at(0)),
            is_unrendered: true,
            ..NextBoot::default()
        };
        case.readings.next_boots = Ok([("a".to_owned(), Ok(boot))].into());
        let plan = case.in_the_plan();
        assert!(texts(&plan)[0].contains("is not checked"), "{section}");
        assert_eq!(!consent(&plan).is_empty(), needs_acceptance, "{section}");
        assert!(case.reconcile() && !is_held(&case.facts.operation));
    }
}

#[test]
fn the_plan_warns_about_new_settings_of_the_only_etcd() {
    for (control_planes, section, state, want) in [
        (1, "cluster.etcd", "pending", true),
        (1, "EtcdMemberConfig", "pending", true),
        (1, "cluster.etcd", "blocked Repair", true),
        (1, "cluster.etcd", "blocked", false),
        (1, "cluster.etcd", "inherited", false),
        (1, "machine.env", "pending", false),
        (2, "cluster.etcd", "pending", false),
        (0, "cluster.etcd", "pending", false),
    ] {
        let mut case = Case::new(on_a("reboot")).with_change(section, state);
        for machine in &mut case.facts.machines[..control_planes] {
            machine.spec.role = Some(ichor_crds::MachineRole::ControlPlane);
        }
        let warns = |finding: &Finding| {
            finding.text.contains("nothing undoes them") && finding.hold == Hold::Warning
        };
        assert_eq!(
            case.in_the_plan().iter().any(warns),
            want,
            "{control_planes} {section} {state}"
        );
    }
}

#[test]
fn the_plan_names_a_worker_that_could_boot_the_change_of_a_control_plane_first() {
    use ichor_crds::MachineRole::{ControlPlane, Worker};
    for (request, role, of_worker, health, want) in [
        (upgrade(), ControlPlane, "machine.env", "Healthy", true),
        (on_a("reboot"), ControlPlane, "machine.env", "Healthy", true),
        (upgrade(), ControlPlane, "machine.files", "Healthy", false),
        (upgrade(), ControlPlane, "machine.env", "Unhealthy", false),
        (upgrade(), Worker, "machine.env", "Healthy", false),
    ] {
        let mut case = Case::new(request).with_change("machine.env", "pending");
        case.facts.machines[0].spec.role = Some(role);
        let worker = case.facts.machines[1].status.get_or_insert_default();
        worker.reboot = object(json!({"configHash": "new", "parts": [of_worker]}));
        worker.health = object(json!({"state": health, "since": "2026-01-01T00:00:00Z"}));
        let warns = |finding: &Finding| {
            finding.text.contains("first: ichor machine reboot b") && finding.hold == Hold::Warning
        };
        let found = case.in_the_plan();
        assert_eq!(
            found.iter().any(warns),
            want,
            "{role:?} {of_worker} {health}"
        );
    }
}

#[test]
fn each_check_names_its_objects_and_what_confirms_it() {
    for (row, (case, want, words)) in cases().into_iter().enumerate() {
        let found = case.in_the_plan();
        let ConsentEntries {
            accept: accepted,
            confirm_data_loss: claims,
        } = consent(&found);
        let accepted = accepted
            .iter()
            .map(|entry| format!("{}={}", entry.setting, entry.value));
        let all: Vec<_> = accepted.chain(claims).collect();
        let said = texts(&found).join("\n");
        assert_eq!(all.join(", "), want, "row {row}: {said}");
        assert!(
            said.contains(words) && said.is_empty() == words.is_empty(),
            "row {row}: {said}"
        );
    }
}

/// [scripts-name-findings]
#[test]
fn a_script_names_its_findings_except_the_pvcs_of_a_dead_machine_or_a_restore() {
    let of_script = |case: &Case| {
        let found = case.in_the_plan();
        let needed = case.check(&case.plan(), |facts| consent_of_script(facts, &found));
        (needed, consent(&found))
    };
    for (row, (case, ..)) in cases().into_iter().enumerate() {
        let (needed, all) = of_script(&case);
        assert_eq!(needed, all, "row {row}");
    }

    let mut dead = Case::new(on_a("remove"));
    let node = dead.facts.operation.spec.node.as_mut().expect("a node");
    node.unreachable = Some(true);
    let block = json!({"backupRef": {"name": "nightly"}, "snapshot": "s1", "confirm": "prod"});
    let mut restore = Case::new(json!({"kind": "etcdRestore", "etcdRestore": block}));
    restore.facts.machines[0].spec.role = Some(ichor_crds::MachineRole::ControlPlane);
    restore.cluster().kubernetes_access = ichor_crds::AccessMode::Bundle;
    for mut case in [dead, restore] {
        case.readings.impact = Ok(Impact {
            lost: names("shop/db"),
            ..Impact::default()
        });
        let (needed, all) = of_script(&case);
        assert_eq!(all.confirm_data_loss, ["shop/db"]);
        assert!(needed.is_empty(), "{needed:?}");
    }
}

#[test]
fn the_plan_and_the_controller_find_the_same() {
    for (row, (mut case, ..)) in cases().into_iter().enumerate() {
        if case.plan().batches.len() == 1 {
            assert_eq!(case.in_the_plan(), case.in_the_controller(), "row {row}");
        }
    }
}

/// Tries every set of failed reads on every case [unknown-is-not-safe].
#[test]
fn no_failed_read_turns_a_finding_into_safe() {
    fn fail<T>(reading: &mut Reading<T>) {
        *reading = Err("refused".to_owned());
    }
    let reads: [fn(&mut Readings); 8] = [
        |all| fail(&mut all.capacity),
        |all| fail(&mut all.obstacles),
        |all| fail(&mut all.impact),
        |all| fail(&mut all.storage),
        |all| fail(&mut all.failed_check),
        |all| fail(&mut all.removed_apis),
        |all| fail(&mut all.components),
        |all| fail(&mut all.factory),
    ];
    let weight = |found: Vec<Finding>| found.iter().map(|one| one.hold != Hold::Warning).max();
    for (row, (case, ..)) in cases().into_iter().enumerate() {
        case.check(&case.plan(), |facts| {
            let known = CHECKS.map(|check| weight(check(facts, &case.readings)));
            for set in 1..1_u32 << reads.len() {
                let mut readings = case.readings.clone();
                let failing = reads
                    .iter()
                    .enumerate()
                    .filter(|(bit, _)| set >> bit & 1 == 1);
                failing.for_each(|(_, fail)| fail(&mut readings));
                for (index, check) in CHECKS
                    .iter()
                    .enumerate()
                    .filter(|(index, _)| known[*index].is_some())
                {
                    assert!(
                        weight(check(facts, &readings)) >= known[index],
                        "row {row}, check {index}, reads {set:b}"
                    );
                }
            }
        });
    }
}

#[test]
fn a_plan_says_once_what_it_has_not_checked() {
    let mut case = Case::new(on_a("reboot"));
    case.readings.capacity = Err("forbidden".to_owned());
    case.readings.obstacles = Err("forbidden".to_owned());
    let said = texts(&case.in_the_plan());
    let want = "not checked (forbidden): which Pods would block a drain; whether a healthy Node is left; whether a PodDisruptionBudget never allows an eviction";
    assert_eq!(said, [want]);
    assert!(
        case.reconcile() && !is_held(&case.facts.operation),
        "it waits for the read, and for no person"
    );

    // The reboot may be what repairs the API.
    case.status().conditions.clear();
    assert!(!case.reconcile());
}

#[test]
fn a_held_operation_blocks_no_repair_and_goes_on_when_the_cause_is_gone() {
    let mut case = Case::new(on_a("reboot")).nodes("a", "b");
    let is_free = |case: &Case| {
        let operation = &case.facts.operation;
        let repair = spec(json!({"kind": "reboot", "node": {"name": "b"}}));
        !needs_lock(operation)
            && !waits_for(&repair, operation)
            && !may_act_on(&Parsed::from(operation.clone()), "a")
    };
    assert!(!is_free(&case));
    assert!(case.reconcile() && is_free(&case));
    case = case.nodes("a b", "");
    assert!(case.reconcile() && case.facts.status().findings.is_empty() && !is_free(&case));
    assert!(!case.reconcile());
}

#[test]
fn only_a_rollout_is_held_for_longer_than_15_minutes() {
    for (request, fails) in [(on_a("reboot"), true), (upgrade(), false)] {
        let mut case = Case::new(request).nodes("a", "b");
        case.reconcile();
        case.facts.now = at(100 + 15 * 60);
        case.reconcile();
        let status = case.facts.status();
        assert_eq!(
            (status.phase, status.failure_reason.is_some()),
            (OperationPhase::Paused, fails)
        );
        assert!(is_held(&case.facts.operation));
    }
}

#[test]
fn the_spec_of_a_cluster_confirms_only_for_its_policies() {
    for (is_by_policy, in_cluster, waits) in [
        (true, true, false),
        (true, false, false),
        (false, true, true),
        (false, false, false),
    ] {
        let mut case = Case::new(upgrade()).running(BOARD).wanting(ISCSI);
        if is_by_policy {
            case = case.by_policy();
        }
        let entries = consent(&case.in_the_plan()).accept;
        if in_cluster {
            case.cluster().accept = entries;
        } else {
            case.facts.operation.spec.accept = entries;
        }
        assert_eq!(case.reconcile(), waits, "{is_by_policy} {in_cluster}");
    }
}

#[test]
fn a_machine_whose_steps_have_begun_is_checked_again_only_for_another_image_or_a_wipe() {
    let same = format!(
        "factory.talos.dev/metal-installer/{}:v1.14.3",
        crate::config::image::EMPTY_SCHEMATIC
    );
    for (request, step, image, want) in [
        (on_a("reboot"), "draining", None, false),
        (on_a("reset"), "checking the volumes", None, true),
        (upgrade(), "pulling the image", None, true),
        (
            upgrade(),
            "pulling the image",
            Some("example.com/earlier:v1.14.3"),
            true,
        ),
        (upgrade(), "pulling the image", Some(&same), false),
        (upgrade(), "installing", Some(&same), false),
    ] {
        let mut case = Case::new(request);
        let mut task = case.tasks().remove(0);
        let operation = &case.facts.operation;
        assert!(needs_preflight(operation, &task));
        task.entry = crate::operations::tests::begun(step);
        task.entry.image = image.map(str::to_owned);
        assert_eq!(needs_preflight(operation, &task), want, "{step} {image:?}");
    }
}

/// [go-back-one-minor]
#[test]
fn a_downgrade_pauses_if_a_machine_cannot_go_back_any_more() {
    let request =
        json!({"kind": "talosUpgrade", "talosUpgrade": {"version": "v1.12.11", "downgrade": true}});
    let case = Case::new(request);
    let report = hold(&case.facts, &case.in_the_plan(), &SETTINGS);
    let status = report.and_then(|report| report.status).expect("held");
    assert_eq!(status.phase, OperationPhase::Paused);
    assert!(format!("{status:?}").contains("the downgrade is refused"));
}

/// [a-failed-pull-waits]
#[test]
fn a_failed_pull_frees_the_cluster_and_only_a_policy_repeats_it_without_end() {
    use crate::operations::steps::{Lock, pull};
    use crate::operations::{Halt, Plan, conclude};
    let timeout = || Halt::wait("NotReady", "it timed out");
    for (what, is_policy, error, second, fails) in [
        (
            "a missing image",
            true,
            Halt::Fail("not found".to_owned()),
            0,
            true,
        ),
        ("a policy, after a day", true, timeout(), 86_400, false),
        ("a person, in time", false, timeout(), 299, false),
        ("a person, after five minutes", false, timeout(), 300, true),
    ] {
        let mut case = Case::new(upgrade());
        if is_policy {
            case = case.by_policy();
        }
        case.cluster().talos_version = "v1.14.3".to_owned();
        case.facts.known = std::time::Duration::MAX;
        for (second, error) in [(0, timeout()), (second, error)] {
            case.facts.now = at(second);
            let task = case.tasks().remove(0);
            let progress = pull::fail_if_retried_too_long::<()>(&task)
                .unwrap_or_else(|| pull::after_failure(&task, error));
            let Plan::Report(report) = conclude(&case.facts, vec![progress], &SETTINGS) else {
                panic!("a request")
            };
            case.facts.operation.status = report.status;
        }
        assert_eq!(
            case.facts.status().failure_reason.is_some(),
            fails,
            "{what}"
        );
        let operation = case.facts.operation.clone();
        assert!(
            !needs_lock(&operation) && !waits_for(&spec(on_a("reboot")), &operation),
            "{what}"
        );
        assert_eq!(
            pull::lasting_failure(&operation).is_some(),
            is_policy && !fails,
            "{what}"
        );
        assert!(!may_act_on(&Parsed::from(operation), "a"), "{what}");
        let is_gated = matches!(next(&case.facts, &SETTINGS), Turn::Start(tasks) if tasks[0].lock() == Lock::Unneeded);
        assert_eq!(is_gated, !fails, "{what}");
    }
}

#[test]
fn a_failed_read_of_an_operator_does_not_end_its_hold() {
    let mut case = Case::new(upgrade());
    let guard = Guard {
        node: "a".to_owned(),
        object: Guarded::Database("shop/db".to_owned()),
    };
    for (guards, want) in [
        (Err("timeout".to_owned()), false),
        (Ok(vec![guard]), true),
        (Err("timeout".to_owned()), true),
        (Ok(Vec::new()), false),
    ] {
        case.readings.guards = guards;
        case.reconcile();
        assert_eq!(is_held(&case.facts.operation), want);
    }
}

/// [ask-talos-about-use]
#[test]
fn a_failing_controller_holds_a_reboot_and_an_upgrade_unless_the_boot_corrects_it() {
    const KUBELET: &str = "k8s.KubeletSpecController";
    let typo = "machine: {kubelet: {extraConfig: {maxPod: 1}}}";
    let both = "machine: {kubelet: {extraConfig: {maxPod: 1, podsPerCore: 1}}, env: {A: b}}";
    let shutdown = json!({"kind": "shutdown"});
    for (request, controller, next, want) in [
        (on_a("reboot"), KUBELET, typo, true),
        (upgrade(), KUBELET, typo, true),
        (on_a("reboot"), KUBELET, both, true),
        (
            on_a("reboot"),
            KUBELET,
            "machine: {kubelet: {extraConfig: {maxPods: 1}}}",
            false,
        ),
        (on_a("reboot"), KUBELET, "machine: {env: {A: b}}", false),
        (on_a("reboot"), "network.RouteSpecController", typo, false),
        (on_a("remove"), KUBELET, typo, false),
        (on_a("powerOff"), KUBELET, typo, false),
        (shutdown, KUBELET, typo, false),
    ] {
        let mut case = Case::new(request.clone());
        let failure = Event {
            controller,
            at: at(0),
            is_failure: true,
        };
        let parse = |text| ichor_machineconfig::Config::parse(text).expect("a configuration");
        let boot = NextBoot {
            failed: controllers::failed(&[failure], at(0)),
            staged: Some(controllers::staged(&parse(typo), &parse(next))),
            ..NextBoot::default()
        };
        case.readings.next_boots = Ok([("a".to_owned(), Ok(boot))].into());
        let accepted = consent(&case.in_the_plan()).accept;
        let entry = Acceptance::new(Acceptance::FAILING_CONTROLLER, "a");
        assert_eq!(
            accepted.contains(&entry),
            want,
            "{request} {controller} {next}"
        );
    }
}

impl Case {
    fn set_time_servers(&mut self, time_servers: TimeServers) {
        let boot = NextBoot {
            time_servers,
            ..NextBoot::default()
        };
        self.readings.next_boots = Ok([("a".to_owned(), Ok(boot))].into());
    }
}

/// [ask-talos-about-use]
#[test]
fn dead_time_servers_hold_each_reboot_but_no_shutdown_or_wipe() {
    let rolling = json!({"kind": "reboot", "rollingReboot": {}});
    for (request, want) in [
        (on_a("reboot"), true),
        (rolling, true),
        (upgrade(), true),
        (on_a("remove"), false),
        (on_a("reset"), false),
        (on_a("powerOff"), false),
        (json!({"kind": "shutdown"}), false),
    ] {
        let mut case = Case::new(request.clone());
        case.set_time_servers(TimeServers::Silent);
        let plan = case.in_the_plan();
        let is_warned = texts(&plan).concat().contains("none of its time servers");
        let entry = Acceptance::new(Acceptance::FAILING_CONTROLLER, "a");
        let needs_consent = consent(&plan).accept.contains(&entry);
        assert_eq!((is_warned, needs_consent), (want, want), "{request}");
    }
}

#[test]
fn a_setting_that_stops_the_new_release_holds_only_the_upgrade_to_that_release() {
    let config = "{version: v1alpha1, cluster: {etcd: {extraArgs: {cipher-suites: a}}}}";
    let config = ichor_machineconfig::Config::parse(config).expect("a configuration");
    for (request, want) in [
        (upgrade_to("v1.14.3"), true),
        (upgrade_to("v1.13.9"), false),
        (on_a("reboot"), false),
    ] {
        let boot = NextBoot {
            obstacles: crate::config::breaking::obstacles(&config, true),
            ..NextBoot::default()
        };
        let (is_held, _) = Case::new(request.clone()).with_boot("v1.13.5", boot);
        assert_eq!(is_held, want, "{request}");
    }
}

fn upgrade_to(version: &str) -> Value {
    json!({"kind": "talosUpgrade", "talosUpgrade": {"version": version}})
}

impl Case {
    /// Whether `a`, with this version and this next boot, needs consent. Also returns the texts of the plan.
    fn with_boot(mut self, version: &str, boot: NextBoot) -> (bool, String) {
        self.status().talos_version = Some(version.to_owned());
        self.readings.next_boots = Ok([("a".to_owned(), Ok(boot))].into());
        let plan = self.in_the_plan();
        let entry = Acceptance::new(Acceptance::FAILING_CONTROLLER, "a");
        (
            consent(&plan).accept.contains(&entry),
            texts(&plan).concat(),
        )
    }
}

#[test]
fn a_failed_tpm_volume_holds_each_boot_of_a_talos_that_waits_for_it() {
    for (version, request, lacks_cri, want) in [
        ("v1.14.8", on_a("reboot"), false, false),
        ("v1.14.9", on_a("reboot"), false, true),
        ("v1.14.9", on_a("reboot"), true, false),
        ("v1.14.9", on_a("reset"), false, false),
        ("v1.14.3", upgrade_to("v1.14.8"), false, false),
        ("v1.14.3", upgrade_to("v1.14.9"), false, true),
        ("v1.14.3", upgrade_to("v1.15.0"), false, true),
    ] {
        let boot = NextBoot {
            tpm_obstacles: vec!["volume data has failed".to_owned()],
            lacks_cri,
            ..NextBoot::default()
        };
        let (is_held, text) = Case::new(request.clone()).with_boot(version, boot);
        let is_named = text.contains("volume data has failed");
        assert_eq!((is_held, is_named), (want, want), "{version} {request}");
    }
}

#[test]
fn a_floating_address_in_the_subnets_of_etcd_holds_the_upgrade_to_1_15() {
    let floating = ["10.5.0.9".parse().expect("an address")];
    for (subnets, version, want) in [
        ("10.5.0.0/24", "v1.15.0", true),
        ("10.5.0.0/24", "v1.14.9", false),
        ("10.5.0.0/24 !10.5.0.9/32", "v1.15.0", false),
        ("10.6.0.0/24", "v1.15.0", false),
        ("", "v1.15.0", false),
    ] {
        let judge = |addresses| {
            let mut boot = NextBoot {
                etcd_subnets: names(subnets),
                ..NextBoot::default()
            };
            boot.floating.add(addresses);
            Case::new(upgrade_to(version)).with_boot("v1.14.3", boot)
        };
        let (is_held, text) = judge(Some(&floating[..]));
        let has_remedy = text.contains("!10.5.0.9/32");
        assert_eq!((is_held, has_remedy), (want, want), "{subnets} {version}");

        let (is_held, text) = judge(None);
        let want = version == "v1.15.0" && !subnets.is_empty();
        assert_eq!(is_held, want, "{subnets} {version}: {text}");
    }
}

#[test]
fn an_upgrade_waits_for_the_settings_of_its_commit() {
    for (waiting, want) in [("a", true), ("b", false)] {
        let mut case = Case::new(upgrade());
        case.readings.awaiting_settings = names(waiting);
        let mut plan = case.in_the_plan().into_iter();
        assert_eq!(plan.any(|it| it.hold == Hold::UntilChanged), want);
    }
}

#[test]
fn a_plan_names_what_a_host_runs_and_a_wipe_waits_for_each_disk() {
    for (kind, lost) in [
        ("reboot", ""),
        ("powerOff", ""),
        ("reset", "vm:web/root"),
        ("remove", "vm:web/root"),
    ] {
        let mut case = Case::new(on_a(kind));
        case.status().hosted = object(
            json!({"virtualMachines": ["web"], "containers": ["dns"], "lostInWipe": ["vm:web/root"]}),
        );
        let plan = case.in_the_plan();
        let named = "its virtual machines (web) or its Talos containers (dns)";
        assert!(texts(&plan).concat().contains(named), "{kind}");
        assert_eq!(consent(&plan).confirm_data_loss, names(lost), "{kind}");
    }
}

#[test]
fn only_an_upgrade_that_switches_the_default_time_server_to_nts_names_its_port() {
    let to = |version: &str| json!({"kind": "talosUpgrade", "talosUpgrade": {"version": version}});
    for (running, request, needs_default_ntp_server, is_named) in [
        ("v1.13.5", to("v1.14.3"), true, true),
        ("v1.13.5", to("v1.14.3"), false, false),
        ("v1.13.5", to("v1.13.9"), true, false),
        ("v1.12.5", to("v1.13.9"), true, false),
        ("v1.13.5", on_a("reboot"), true, false),
    ] {
        let mut case = Case::new(request.clone());
        case.status().talos_version = Some(running.to_owned());
        let boot = NextBoot {
            needs_default_ntp_server,
            ..NextBoot::default()
        };
        case.readings.next_boots = Ok([("a".to_owned(), Ok(boot))].into());
        let mut plan = case.in_the_plan();
        plan.retain(|finding| finding.text.contains("TCP port 4460"));
        let holds: Vec<Hold> = plan.into_iter().map(|finding| finding.hold).collect();
        let want = Vec::from_iter(is_named.then_some(Hold::Warning));
        assert_eq!(holds, want, "{running} {request}");
    }
}

#[test]
fn dead_time_servers_are_a_warning_in_the_plan_of_a_restore() {
    let block = json!({"backupRef": {"name": "nightly"}, "snapshot": "s1", "confirm": "prod"});
    let mut case = Case::new(json!({"kind": "etcdRestore", "etcdRestore": block}));
    case.facts.machines[0].spec.role = Some(ichor_crds::MachineRole::ControlPlane);
    case.cluster().kubernetes_access = ichor_crds::AccessMode::Bundle;
    case.set_time_servers(TimeServers::Silent);
    let mut plan = case.in_the_plan();
    plan.retain(|finding| finding.text.starts_with("a: none of its time servers"));
    let holds: Vec<Hold> = plan.into_iter().map(|finding| finding.hold).collect();
    assert_eq!(holds, [Hold::Warning]);
}

#[test]
fn a_reboot_into_a_correction_needs_no_time_server() {
    let running = ichor_machineconfig::Config::parse("machine: {}").expect("a configuration");
    // The next configuration is not known here, so only the status shows the change.
    for (section, state, want) in [
        ("machine.time", "pending", false),
        ("TimeSyncConfig", "pending", false),
        ("machine.time", "blocked Repair", false),
        ("machine.time", "blocked", true),
        ("machine.time", "pending Without", true),
        ("machine.time", "inherited", true),
        ("machine.env", "pending", true),
    ] {
        let case = Case::new(on_a("reboot")).with_change(section, state);
        let machine = &case.facts.machines[0];
        let needs = needs_time_servers(machine, BootSource::of_reboot(machine), &running, None);
        assert_eq!(needs, want, "{section} {state}");
    }
    // A restore boots from the disk, which lacks a pending revert.
    let reverted = Case::new(on_a("reboot")).with_pending_revert();
    let machine = &reverted.facts.machines[0];
    for (source, want) in [(BootSource::Pending, false), (BootSource::Disk, true)] {
        let needs = needs_time_servers(machine, source, &running, Some(&running));
        assert_eq!(needs, want, "{source:?}");
    }
}

#[test]
fn a_failed_check_of_the_time_servers_neither_starts_nor_ends_a_hold() {
    let mut case = Case::new(on_a("reboot"));
    case.set_time_servers(TimeServers::Unread);
    let plan = texts(&case.in_the_plan()).concat();
    assert!(plan.starts_with("not checked"), "{plan}");
    for (time_servers, want) in [
        (TimeServers::Unread, false),
        (TimeServers::Silent, true),
        (TimeServers::Unread, true),
        (TimeServers::NoProblemFound, false),
    ] {
        case.set_time_servers(time_servers);
        case.reconcile();
        assert_eq!(is_held(&case.facts.operation), want, "{time_servers:?}");
    }
}

#[test]
fn only_an_edit_of_its_own_file_may_correct_containerd() {
    let config = |customization: &str, other: &str| {
        let files = [
            (ichor_machineconfig::CRI_FILE, customization),
            ("/var/a", other),
        ];
        let files = files.iter().filter(|(_, content)| !content.is_empty());
        let files: Vec<_> = files
            .map(|(path, content)| json!({"op": "create", "path": path, "content": content}))
            .collect();
        let text = json!({"machine": {"files": files}}).to_string();
        ichor_machineconfig::Config::parse(&text).expect("a configuration")
    };
    let failure = Event {
        controller: "files.CRIConfigController",
        at: at(0),
        is_failure: true,
    };
    let failed = controllers::failed(&[failure], at(0))[0];
    for (customization, other, want) in [
        ("a = 1", "x", true),
        ("", "x", true),
        ("", "", true),
        ("a: 1", "y", false),
        ("a: 1", "", false),
    ] {
        let staged = controllers::staged(&config("a: 1", "x"), &config(customization, other));
        assert_eq!(failed.may_be_corrected_by(&staged), want, "{staged:?}");
    }
}

#[test]
fn an_unread_log_does_not_end_the_hold_for_a_failing_controller() {
    let mut case = Case::new(on_a("reboot"));
    let failure = Event {
        controller: "k8s.KubeletSpecController",
        at: at(0),
        is_failure: true,
    };
    let failing = NextBoot {
        failed: controllers::failed(&[failure], at(0)),
        staged: Some(Vec::new()),
        ..NextBoot::default()
    };
    for (boot, want) in [
        (Ok(failing), true),
        (Err("timeout".to_owned()), true),
        (Ok(NextBoot::default()), false),
    ] {
        case.readings.next_boots = Ok([("a".to_owned(), boot)].into());
        case.reconcile();
        assert_eq!(is_held(&case.facts.operation), want);
    }
}

#[test]
fn an_unread_log_holds_only_a_machine_that_is_known_not_to_boot() {
    for (reason, want) in [("BreaksNextBoot", true), ("SettingNotApplied", false)] {
        let mut case = Case::new(on_a("reboot"));
        case.readings.next_boots = Err("why".to_owned());
        case.status().controller_warning = object(json!({"reason": reason, "message": ""}));
        let findings = case.in_the_plan();
        assert!(texts(&findings)[0].starts_with("not checked (why)"));
        assert_eq!(!consent(&findings).accept.is_empty(), want, "{reason}");
    }
}

#[test]
fn a_controller_that_only_waits_for_cri_holds_no_reboot() {
    for (controller, lacks_cri, want) in [
        (controllers::KUBELET_SERVICE, true, false),
        (controllers::KUBELET_SERVICE, false, true),
        ("k8s.KubeletSpecController", true, true),
        ("files.CRIConfigPartsController", true, true),
    ] {
        let mut case = Case::new(on_a("reboot"));
        let failure = Event {
            controller,
            at: at(0),
            is_failure: true,
        };
        let boot = NextBoot {
            failed: controllers::failed(&[failure], at(0)),
            lacks_cri,
            ..NextBoot::default()
        };
        case.readings.next_boots = Ok([("a".to_owned(), Ok(boot))].into());
        case.reconcile();
        assert_eq!(is_held(&case.facts.operation), want, "{controller}");
    }
}

#[test]
fn subnets_without_an_address_hold_a_reboot_and_an_upgrade_but_no_revert() {
    let outside = || Subnets::WithoutAddress(vec!["validSubnets"]);
    for (request, subnets, is_revert, want) in [
        (on_a("reboot"), outside(), false, true),
        (upgrade(), outside(), false, true),
        (on_a("reboot"), Subnets::Unread, false, true),
        (on_a("reboot"), Subnets::NoProblemFound, false, false),
        (on_a("reboot"), outside(), true, false),
        (on_a("powerOff"), outside(), false, false),
    ] {
        let mut case = Case::new(request.clone());
        if is_revert {
            case = case.with_pending_revert();
        }
        let boot = NextBoot {
            subnets: subnets.clone(),
            ..NextBoot::default()
        };
        case.readings.next_boots = Ok([("a".to_owned(), Ok(boot))].into());
        let accepted = consent(&case.in_the_plan()).accept;
        let entry = Acceptance::new(Acceptance::FAILING_CONTROLLER, "a");
        assert_eq!(accepted.contains(&entry), want, "{request} {subnets:?}");
    }
}

#[test]
fn the_plan_says_that_the_cluster_ends_with_its_last_control_plane() {
    for (kind, control_planes, is_said) in [
        ("remove", 1, true),
        ("reset", 1, true),
        ("remove", 2, false),
        ("reboot", 1, false),
    ] {
        let mut case = Case::new(on_a(kind));
        for machine in &mut case.facts.machines[..control_planes] {
            machine.spec.role = Some(ichor_crds::MachineRole::ControlPlane);
        }
        let plan = texts(&case.in_the_plan()).join("\n");
        assert_eq!(
            plan.contains("the cluster ends with it"),
            is_said,
            "{kind}: {plan}"
        );
    }
}

#[test]
fn a_reboot_names_the_machine_that_is_about_to_need_reboot_and_is_not_held() {
    let mut case = Case::new(json!({"kind": "reboot", "rollingReboot": {"onlyRequired": true}}))
        .with_pending_change();
    let conditions = &mut case.facts.machines[1]
        .status
        .get_or_insert_default()
        .conditions;
    for (kind, is_true, reason) in [
        ("Ready", false, "ChangePending"),
        ("NeedsReboot", true, "NeedsReboot"),
    ] {
        ichor_crds::condition(conditions, kind, is_true, reason, "", None, case.facts.now);
    }
    let plan = texts(&case.in_the_plan()).join("\n");
    assert!(
        plan.contains("b: a change may be about to require a reboot"),
        "{plan}"
    );
    assert!(!case.reconcile());
}
