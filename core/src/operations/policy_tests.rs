//! Tests the upgrade policy.

use super::*;
use crate::operations::tests::{SETTINGS, begun, machine, snapshot};
use crate::operations::withdrawal::must_withdraw;
use crate::operations::{Entry, Turn, entry, next};
use ichor_crds::{OperationPhase, TalosOperationStatus};
use serde_json::json;

struct World {
    cluster: TalosCluster,
    machines: Vec<TalosMachine>,
    operations: Vec<TalosOperation>,
}

impl World {
    /// Returns two machines that run these versions of Talos and Kubernetes, and a spec with the others.
    fn new(runs: [&str; 2], wanted: [&str; 2]) -> Self {
        let mut cluster = snapshot(OperationKind::Reboot).cluster.expect("a cluster");
        cluster.spec.upgrade_policy = Some(UpgradePolicy::Automatic);
        let machines = vec![
            machine("a", "cp-1", "controlplane"),
            machine("b", "worker-1", "worker"),
        ];
        let mut world = Self {
            cluster,
            machines,
            operations: Vec::new(),
        };
        world.want(wanted);
        (0..2).for_each(|at| world.run(at, runs));
        world
    }

    fn want(&mut self, versions: [&str; 2]) {
        let spec = &mut self.cluster.spec;
        [spec.talos_version, spec.kubernetes_version] = versions.map(str::to_owned);
    }

    fn run(&mut self, at: usize, [talos, kubernetes]: [&str; 2]) {
        let status = json!({"nodeName": "a", "talosVersion": talos, "kubernetesVersion": kubernetes, "imageRecord": {}, "runningImage": {"schematic": "a".repeat(64)}});
        let joined_at = self.machines[at]
            .status
            .as_ref()
            .and_then(|it| it.joined_at.clone());
        self.machines[at].status = serde_json::from_value(status).expect("a status");
        self.machines[at].status.get_or_insert_default().joined_at = joined_at;
    }

    /// Carries out each operation that the policy starts, and returns their versions.
    fn converge(&mut self) -> Vec<String> {
        let mut versions = Vec::new();
        while self.reconcile().ends_with("Upgrade") {
            let operation = self.operations.last_mut().expect("an operation");
            operation.status.get_or_insert_default().phase = OperationPhase::Completed;
            let spec = operation.spec.clone();
            let talos = spec.talos_upgrade.map(|it| (0, it.version));
            let (product, version) = talos
                .or(spec.kubernetes_upgrade.map(|it| (1, it.version)))
                .expect("a version");
            for at in 0..self.machines.len() {
                let runs = Running::of(&self.machines[at]);
                let mut runs =
                    [runs.talos, runs.kubernetes].map(|it| it.unwrap_or_default().to_owned());
                if is_older(&runs[product], &version) {
                    runs[product].clone_from(&version);
                    self.run(at, runs.each_ref().map(String::as_str));
                }
            }
            versions.push(version);
        }
        versions
    }

    fn decision(&self) -> Decision {
        decide(
            &self.cluster,
            &self.machines.iter().collect::<Vec<_>>(),
            &self.operations.iter().collect::<Vec<_>>(),
        )
    }

    /// Does what the controller does, and returns the kind of a new operation, or the note.
    fn reconcile(&mut self) -> String {
        let decision = self.decision();
        self.cluster
            .status
            .get_or_insert_default()
            .automatic_upgrades = decision.handled;
        let started = decision
            .start
            .as_ref()
            .map(|it| format!("{:?}", it.spec.kind));
        self.operations.extend(decision.start);
        started.or(decision.note).unwrap_or_default()
    }
}

const OLD: [&str; 2] = ["v1.13.9", "v1.35.2"];
const NEW: [&str; 2] = ["v1.14.3", "v1.35.2"];

#[test]
fn talos_goes_first_unless_it_would_not_support_kubernetes_and_nothing_is_downgraded() {
    for (runs, wanted, want) in [
        (OLD, OLD, ""),
        (["v1.13.9", "v1.35.2-slim"], OLD, ""),
        (OLD, ["v1.14.3", "v1.36.1"], "TalosUpgrade"),
        (
            ["v1.13.9", "v1.31.4"],
            ["v1.14.3", "v1.32.1"],
            "KubernetesUpgrade",
        ),
        (
            ["v1.13.9", "v1.36.1"],
            ["v1.14.3", "v1.37.0"],
            "TalosUpgrade",
        ),
        (OLD, ["v1.13.9", "v1.35.3"], "KubernetesUpgrade"),
        (
            OLD,
            ["v1.13.8", "v1.35.2"],
            "the upgrade policy never downgrades. Restore the version, or for Talos, run ichor upgrade talos VERSION --downgrade",
        ),
        (
            OLD,
            ["v1.13.9", "v1.35.1"],
            "the upgrade policy never downgrades. Restore the version, or for Talos, run ichor upgrade talos VERSION --downgrade",
        ),
    ] {
        assert_eq!(
            World::new(runs, wanted).reconcile(),
            want,
            "{runs:?} {wanted:?}"
        );
    }
    let mut manual = World::new(OLD, NEW);
    manual.cluster.spec.upgrade_policy = None;
    assert_eq!(manual.reconcile(), "");
}

#[test]
fn only_another_change_of_the_spec_follows_a_deleted_operation() {
    let mut world = World::new(OLD, ["v1.14.3", "v1.36.1"]);
    assert_eq!(world.reconcile(), "TalosUpgrade");
    assert!(world.reconcile().contains("is not finished"));
    world.operations.clear();
    world.run(0, NEW);
    assert!(
        world.reconcile().contains("does not start again"),
        "nor does Kubernetes follow"
    );
    assert_eq!(world.decision().upcoming, []);
    world.want(["v1.14.4", "v1.36.1"]);
    assert_eq!(world.reconcile(), "TalosUpgrade");
}

#[test]
fn an_operation_is_remembered_if_its_process_was_killed_before_the_status() {
    let mut world = World::new(OLD, NEW);
    let created = world.decision().start.expect("an operation");
    assert_eq!(world.decision().start.as_ref(), Some(&created));
    world.operations.push(created);
    assert!(world.reconcile().contains("is not finished"));
    world.operations.clear();
    assert!(world.reconcile().contains("does not start again"));
}

#[test]
fn a_new_schematic_starts_an_upgrade_but_an_image_of_a_command_is_not_reverted() {
    let image = |letter: &str| Some(format!("f.example/installer/{}:v1.13.9", letter.repeat(64)));
    let mut world = World::new(OLD, OLD);
    world.cluster.spec.install_image = image("a");
    assert_eq!(world.reconcile(), "");
    let runs = world.machines[1]
        .status
        .as_mut()
        .and_then(|it| it.running_image.as_mut());
    runs.expect("an image").schematic = Some("c".repeat(64));
    assert!(world.reconcile().contains("does not start again"));
    world.cluster.spec.install_image = image("b");
    assert_eq!(world.reconcile(), "TalosUpgrade");
}

#[test]
fn a_machine_is_upgraded_when_its_hold_ends() {
    let mut world = World::new(OLD, NEW);
    world.machines[1].spec.upgrade_hold = Some("a disk fails".to_owned());
    assert_eq!(world.reconcile(), "TalosUpgrade");
    let status = json!({"phase": "Completed", "machines": [{"name": "b", "phase": "Held"}]});
    world.operations[0].status = serde_json::from_value(status).expect("a status");
    world.run(0, NEW);
    assert_eq!(
        world.reconcile(),
        "the upgrade policy skips machines with spec.upgradeHold, such as worker-1"
    );
    world.operations.clear();
    world.machines[1].spec.upgrade_hold = None;
    assert_eq!(world.reconcile(), "TalosUpgrade");
    world.operations.pop();
    assert!(world.reconcile().contains("does not start again"));
}

#[test]
fn an_upgrade_ends_before_its_next_machine_if_the_spec_is_reverted() {
    for (wanted, is_in_progress, ends) in
        [(NEW, false, false), (OLD, false, true), (OLD, true, false)]
    {
        let mut world = World::new(OLD, NEW);
        world.reconcile();
        world.want(wanted);
        let mut snapshot = snapshot(OperationKind::Reboot);
        (snapshot.operation, snapshot.cluster) = (world.operations.remove(0), Some(world.cluster));
        let machines = is_in_progress
            .then(|| begun("rebooting"))
            .into_iter()
            .collect();
        snapshot.operation.status = Some(TalosOperationStatus {
            machines,
            ..TalosOperationStatus::default()
        });
        let has_ended = matches!(next(&snapshot, &SETTINGS), Turn::Report(it) if it.status.as_ref().is_some_and(|it| it.phase == OperationPhase::Completed));
        assert_eq!(has_ended, ends, "{wanted:?} {is_in_progress}");
    }
}

#[test]
fn a_reverted_upgrade_of_kubernetes_does_not_end_inside_the_control_plane() {
    for (stage, phase, want) in [
        ("images", "Completed", true),
        ("kube-apiserver", "Pending", true),
        ("kube-apiserver", "Completed", false),
        ("kube-scheduler", "Pending", false),
        ("kubelet", "Pending", false),
        ("kubelet", "Completed", true),
    ] {
        let mut world = World::new(OLD, ["v1.13.9", "v1.36.0"]);
        world.reconcile();
        world.want(OLD);
        let mut snapshot = snapshot(OperationKind::Reboot);
        (snapshot.operation, snapshot.cluster) = (world.operations.remove(0), Some(world.cluster));
        snapshot.operation.status = serde_json::from_value(
            json!({"stage": stage, "machines": [{"name": "a", "phase": phase}]}),
        )
        .expect("a status");
        assert_eq!(
            must_withdraw(&snapshot, &snapshot.status().machines),
            want,
            "{stage} {phase}"
        );
    }
}

#[test]
fn a_machine_that_joins_late_catches_up_one_minor_release_at_a_time() {
    for (joined_at, want) in [
        (Some("2026-01-01T00:00:00Z"), "v1.12.12 v1.13.14 v1.14.3"),
        // It has joined before Ichor noted that, and an upgrade of Ichor starts nothing.
        (None, ""),
    ] {
        let mut world = World::new(OLD, NEW);
        assert_eq!(world.converge(), ["v1.14.3"]);
        world.machines.push(machine("c", "worker-2", "worker"));
        world.run(2, ["v1.11.5", NEW[1]]);
        world.machines[2].status.get_or_insert_default().joined_at =
            serde_json::from_value(json!(joined_at)).expect("a time");
        assert_eq!(world.converge().join(" "), want);
        let names: std::collections::BTreeSet<_> = world
            .operations
            .iter()
            .map(TalosOperation::name_any)
            .collect();
        assert_eq!(names.len(), world.operations.len());
    }
}

#[test]
fn a_machine_that_was_held_for_a_year_catches_up_with_both_products() {
    let wanted = ["v1.14.3", "v1.34.2"];
    let mut world = World::new(wanted, wanted);
    world.run(1, ["v1.12.4", "v1.31.1"]);
    assert_eq!(
        world.converge().join(" "),
        "v1.13.14 v1.32.0 v1.14.3 v1.33.0 v1.34.2"
    );
}

#[test]
fn a_deleted_step_is_not_started_again() {
    let mut world = World::new(NEW, NEW);
    world.run(1, ["v1.12.4", NEW[1]]);
    assert_eq!(world.reconcile(), "TalosUpgrade");
    let mut snapshot = snapshot(OperationKind::Reboot);
    (snapshot.operation, snapshot.cluster) =
        (world.operations.remove(0), Some(world.cluster.clone()));
    assert!(!must_withdraw(&snapshot, &[]));
    assert!(world.reconcile().contains("does not start again"));
}

#[test]
fn an_upgrade_of_ichor_starts_nothing() {
    // Nobody has asked for the image, although the machines would lose nothing.
    let mut world = World::new(OLD, OLD);
    world.cluster.spec.install_image = Some(format!("f.example/installer/{}", "b".repeat(64)));
    for machine in &mut world.machines {
        let status = machine.status.get_or_insert_default();
        (status.image_record, status.running_image) = (None, Some(Box::default()));
    }
    assert_eq!(world.reconcile(), "");

    // Ichor 0.2.0 has stored this goal, and a person has deleted its operation.
    let mut world = World::new(OLD, NEW);
    world.cluster.spec.install_image = Some("ghcr.io/siderolabs/installer:v1.13.9".to_owned());
    let stored = json!({"automaticUpgrades": [{"goal": "Talos v1.14.3 8b6a3137", "operation": "talos-upgrade-0"}]});
    world.cluster.status = serde_json::from_value(stored).expect("a status");
    assert!(world.reconcile().contains("does not start again"));

    for (runs, note) in [
        (
            ["v1.12.4", NEW[1]],
            "cannot start its operation (skips a minor release)",
        ),
        (
            ["v1.11.6", "v1.31.4"],
            "waits, because Talos and Kubernetes would not be compatible",
        ),
    ] {
        let mut world = World::new(NEW, NEW);
        world.run(1, runs);
        let refused = json!({"conditions": [{
            "type": "VersionsDiffer", "status": "True", "reason": "VersionsDiffer", "lastTransitionTime": "2026-01-01T00:00:00Z",
            "observedGeneration": world.cluster.metadata.generation, "message": format!("the upgrade policy {note}"),
        }]});
        world.cluster.status = serde_json::from_value(refused).expect("a status");
        assert!(world.reconcile().contains("does not start again"), "{note}");
        world
            .cluster
            .status
            .get_or_insert_default()
            .conditions
            .clear();
        assert!(world.reconcile().contains("does not start again"), "{note}");
    }
}

#[test]
fn a_schematic_that_is_reverted_in_a_rollout_reaches_the_machines_that_are_done() {
    let image = |letter: &str| Some(format!("f.example/installer/{}", letter.repeat(64)));
    let mut world = World::new(OLD, OLD);
    world.cluster.spec.install_image = image("b");
    assert_eq!(world.reconcile(), "TalosUpgrade");
    let mut entry = begun("rebooting");
    (entry.name, entry.phase) = (
        world.machines[0].name_any(),
        MachineOperationPhase::Completed,
    );
    world.operations[0].status.get_or_insert_default().machines = vec![entry];
    let status = world.machines[0].status.get_or_insert_default();
    status.running_image.get_or_insert_default().schematic = Some("b".repeat(64));

    world.cluster.spec.install_image = image("a");
    assert!(world.reconcile().contains("not finished"));
    world.operations[0].status.get_or_insert_default().phase = OperationPhase::Completed;
    assert_eq!(world.reconcile(), "TalosUpgrade");
}

#[test]
fn a_failed_upgrade_ends_after_a_correction_unless_its_machine_has_changed() {
    for (wanted, step, cordoned, ends) in [
        (NEW, "pulling the image", false, false),
        (OLD, "pulling the image", false, true),
        (OLD, "pulling the image", true, false),
        (OLD, "installing", true, false),
    ] {
        let mut world = World::new(OLD, NEW);
        world.reconcile();
        world.want(wanted);
        let mut snapshot = snapshot(OperationKind::Reboot);
        (snapshot.operation, snapshot.cluster) = (world.operations.remove(0), Some(world.cluster));
        let machine = json!({"name": "a", "phase": "InProgress", "step": step, "cordoned": cordoned, "failed": true});
        let status =
            json!({"phase": "Paused", "failureReason": "it failed", "machines": [machine]});
        snapshot.operation.status = serde_json::from_value(status).expect("a status");
        assert_eq!(
            entry(&snapshot) == Entry::Continue,
            ends,
            "{wanted:?} {step}"
        );
        if ends {
            let status = match next(&snapshot, &SETTINGS) {
                Turn::Report(report) => report.status.expect("a status"),
                other => panic!("{other:?}"),
            };
            assert_eq!(
                (status.phase, status.failure_reason),
                (OperationPhase::Completed, None)
            );
        }
    }
}

#[test]
fn a_corrected_image_ends_the_failed_upgrade_and_starts_another() {
    let image = |letter: &str| format!("f.example/metal-installer/{}", letter.repeat(64));
    let mut world = World::new(OLD, OLD);
    world.cluster.spec.install_image = Some(image("b"));
    assert_eq!(world.reconcile(), "TalosUpgrade");
    let tried = format!("{}:{}", image("b"), OLD[0]);
    let machine = json!({"name": "a", "phase": "InProgress", "step": "pulling the image", "image": tried, "failed": true});
    let status = json!({"phase": "Paused", "failureReason": "it failed", "machines": [machine]});
    world.operations[0].status = serde_json::from_value(status).expect("a status");
    let ends = |world: &World| {
        let snapshot = crate::operations::OperationFacts {
            operation: world.operations[0].clone(),
            cluster: Some(world.cluster.clone()),
            machines: world.machines.clone(),
            ..snapshot(OperationKind::Reboot)
        };
        must_withdraw(&snapshot, &snapshot.status().machines)
    };
    assert!(!ends(&world));

    world.cluster.spec.install_image = Some(image("c"));
    assert!(ends(&world));
    assert!(world.reconcile().contains("not finished"));
    world.operations[0].status.get_or_insert_default().phase = OperationPhase::Completed;
    assert_eq!(world.reconcile(), "TalosUpgrade");
}

#[test]
fn a_revert_upgrades_a_stalled_boot_unless_an_earlier_release_has_seen_it() {
    for (was_unread, want) in [(false, "TalosUpgrade"), (true, "does not start again")] {
        let mut world = World::new(OLD, OLD);
        world.cluster.spec.install_image =
            Some(format!("f.example/installer/{}:v1.13.9", "a".repeat(64)));
        let status = world.machines[1].status.get_or_insert_default();
        status.stage = Some("booting".to_owned());
        status.joined_at = Some(Time(crate::operations::tests::at(0)));
        let mut image = status.running_image.take().expect("an image");
        if was_unread {
            assert_eq!(world.reconcile(), "");
        }
        image.schematic = Some("b".repeat(64));
        world.machines[1]
            .status
            .get_or_insert_default()
            .running_image = Some(image);
        let mut failed = new_operation(
            &world.cluster,
            &Target::new(Product::Talos, &world.cluster, &[]),
            &[],
        );
        let status = json!({"phase": "Paused", "machines": [{"name": "b", "phase": "InProgress", "recordedRequest": "Reboot"}]});
        failed.status = serde_json::from_value(status).expect("a status");
        world.operations.push(failed);
        assert!(world.reconcile().contains("is not finished"));
        world.operations.clear();
        assert!(world.reconcile().contains(want), "{want}");
    }
}
