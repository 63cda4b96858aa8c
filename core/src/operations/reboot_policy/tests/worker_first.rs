//! Tests who boots a pending change first, by policy and by command [order-by-harm].

use super::*;
use crate::operations::Procedure;
use ichor_crds::conditions::reclaim::KUBERNETES_UNAVAILABLE;
use ichor_crds::conditions::{
    CHANGE_FAILED, HEALTHY,
    change::{CORRECTED, RETRYING},
};
use ichor_crds::{Acceptance, MachineRole, PreflightFinding};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

impl Site {
    /// Returns the policy's operation and a person's, each for a healthy cluster whose only control plane is `a`.
    fn with_one_control_plane() -> [Self; 2] {
        [true, false].map(|is_policy| {
            let mut site = Self::new();
            site.machine("a").spec.role = Some(MachineRole::ControlPlane);
            for name in ["a", "b", "c"] {
                site.set_condition(name, HEALTHY, true, HEALTHY);
                site.set_section(name, "machine.env");
            }
            if !is_policy {
                site.snapshot.operation.metadata =
                    snapshot(OperationKind::Reboot).operation.metadata;
            }
            site
        })
    }

    /// Returns the same for the control planes `a`, `c` and `d`, and the worker `b`.
    fn with_three_control_planes() -> [Self; 2] {
        Self::with_one_control_plane().map(|mut site| {
            site.machine("c").spec.role = Some(MachineRole::ControlPlane);
            site.snapshot
                .machines
                .push(machine("d", "d", "controlplane"));
            site.publish(&["d"], "first");
            site.set_condition("d", HEALTHY, true, HEALTHY);
            site.set_section("d", "machine.env");
            site
        })
    }

    /// Lets a change break a machine, which has staged the correction.
    fn stage_repair(&mut self, name: &str) {
        self.set_condition(name, HEALTHY, false, "Unhealthy");
        self.set_condition(name, CHANGE_FAILED, false, RETRYING);
        let status = self.machine(name).status.get_or_insert_default();
        status.staged.get_or_insert_default().purpose = Some(StagePurpose::Repair);
        status.unproven_change = Some(Box::new(UnprovenChange {
            parts: vec!["machine.env".to_owned()],
            staged_on: status.boot_id.clone(),
            ..UnprovenChange::default()
        }));
    }

    fn set_condition(&mut self, name: &str, kind: &str, value: bool, reason: &str) {
        let now = self.snapshot.now;
        let machine = self.machine(name);
        let status = machine.status.get_or_insert_default();
        condition(&mut status.conditions, kind, value, reason, "", None, now);
        // The migration fills the fields from the conditions. It would take a pending change for staged.
        let pending = status.reboot.take();
        *machine = crate::earlier::tests::overwritten(machine);
        machine.status.get_or_insert_default().reboot = pending;
    }

    /// Says which section the pending change of a machine edits.
    fn set_section(&mut self, name: &str, section: &str) {
        let now = self.snapshot.now;
        let status = self.machine(name).status.get_or_insert_default();
        let pending = status.reboot.get_or_insert_default();
        pending.parts = vec![section.to_owned()];
        pending.pending_since = Some(Time(now));
    }

    fn run_ichor_on(&mut self, name: &str) {
        self.machine(name).status.get_or_insert_default().node_name = Some(name.to_owned());
        self.snapshot.own_node = Some(name.to_owned());
        self.snapshot.is_own_cluster = true;
    }
}

#[test]
fn a_healthy_worker_with_the_same_change_goes_before_the_control_planes() {
    type Edit = fn(&mut Site);
    #[rustfmt::skip]
    let cases: [(&str, Edit, &str); 13] = [
        ("the same change", |_| {}, "bac"),
        ("an unhealthy worker", |site| site.set_condition("b", HEALTHY, false, "Unhealthy"), "cab"),
        ("a worker with another change", |site| site.set_section("b", "machine.files"), "cab"),
        ("a worker that is not selected", |site| site.unpublish(&["b"]), "ca"),
        ("Ichor on a worker", |site| site.run_ichor_on("b"), "cab"),
        ("Ichor on the control plane", |site| site.run_ichor_on("a"), "bca"),
        ("no worker has the change", |site| site.set_section("a", "cluster.etcd"), "abc"),
        ("an unhealthy control plane", |site| site.set_condition("a", HEALTHY, false, "Unhealthy"), "abc"),
        ("a correction", |site| site.set_condition("a", CHANGE_FAILED, false, RETRYING), "abc"),
        ("a revert", |site| site.set_condition("a", CHANGE_FAILED, false, CORRECTED), "abc"),
        ("two control planes", |site| site.machine("c").spec.role = Some(MachineRole::ControlPlane), "bac"),
        ("a blocked change", |site| site.block("b"), "ca"),
        ("a broken machine with its correction", |site| site.stage_repair("c"), "cab"),
    ];
    for (what, edit, want) in cases {
        for mut site in Site::with_one_control_plane() {
            edit(&mut site);
            site.run(50);
            assert_eq!(site.reboots.concat(), want, "{what}");
        }
    }
}

#[test]
fn the_control_plane_waits_until_the_worker_has_stayed_healthy() {
    for mut site in Site::with_one_control_plane() {
        site.run(7);
        assert!(site.snapshot.status().machines[0].healthy_since.is_some());
        site.after_request = || Presence::Silence;
        site.run(60);
        assert!(site.has_failed());
        assert_eq!(site.reboots, ["b"]);
    }
}

#[test]
fn the_policy_waits_for_a_worker_that_reports_the_change_a_little_later() {
    let [mut site, _] = Site::with_one_control_plane();
    site.unpublish(&["b", "c"]);
    site.run(2);
    site.publish(&["b", "c"], "first");
    site.set_section("b", "machine.env");
    site.run(50);
    assert_eq!(site.reboots.concat(), "bac");
}

#[test]
fn a_worker_whose_drain_is_blocked_is_uncordoned_and_goes_later() {
    for mut site in Site::with_one_control_plane() {
        site.blocks_drains = true;
        site.run(3);
        assert!(site.cordoned.contains("b"));
        site.run(2);
        assert!(site.cordoned.is_empty());
        site.blocks_drains = false;
        site.run(50);
        assert_eq!(site.reboots.concat(), "abc");
        assert_eq!(site.phases(), [Completed; 3]);
    }
}

#[test]
fn a_worker_goes_before_three_control_planes_or_after_all_of_them() {
    for (blocks_drains, want) in [(false, "bacd"), (true, "acdb")] {
        for mut site in Site::with_three_control_planes() {
            site.blocks_drains = blocks_drains;
            site.run(5);
            site.blocks_drains = false;
            site.run(70);
            assert_eq!(site.reboots.concat(), want);
            assert_eq!(site.phases(), [Completed; 4]);
        }
    }
}

#[test]
fn only_a_failed_check_of_its_drain_costs_the_worker_its_place() {
    for (setting, want) in [
        (Acceptance::CLOSED_BUDGET, "a"),
        (Acceptance::FAILING_CONTROLLER, "b"),
    ] {
        for mut site in Site::with_one_control_plane() {
            site.run(1);
            site.snapshot
                .operation
                .status
                .get_or_insert_default()
                .findings = vec![PreflightFinding {
                setting: setting.to_owned(),
                value: String::new(),
                message: String::new(),
            }];
            site.run(3);
            assert_eq!(site.snapshot.status().machines[0].name, want, "{setting}");
        }
    }
}

#[test]
fn a_worker_to_which_ichor_has_moved_loses_its_place() {
    for mut site in Site::with_one_control_plane() {
        site.run(1);
        site.snapshot.own_node = crate::talos::membership::node_of(&site.snapshot.machines[1]);
        site.run(50);
        assert_ne!(site.reboots[0], "b");
    }
}

#[test]
fn a_control_plane_that_falls_sick_before_the_start_gets_its_place_back() {
    for mut site in Site::with_one_control_plane() {
        site.run(1);
        assert_eq!(
            crate::operations::machines_to_read(&site.snapshot.operation),
            None
        );
        site.set_condition("a", HEALTHY, false, "Unhealthy");
        site.run(50);
        assert_eq!(site.reboots.concat(), "abc");
    }
}

#[test]
fn only_a_long_outage_of_the_api_ends_the_drain_of_the_worker() {
    for (settles, want) in [(1, "bac"), (5, "abc")] {
        for mut site in Site::with_one_control_plane() {
            site.run(2);
            let since = site.snapshot.now - settles * SETTINGS.settle;
            let status = site.snapshot.operation.status.get_or_insert_default();
            condition(
                &mut status.conditions,
                WAITING,
                true,
                KUBERNETES_UNAVAILABLE,
                "",
                None,
                since,
            );
            site.run(50);
            assert_eq!(site.reboots.concat(), want);
        }
    }
}

#[test]
fn an_upgrade_keeps_its_order() {
    let [site, _] = Site::with_one_control_plane();
    let block = serde_json::json!({"version": "v1.14.3", "image": "installer"});
    let spec = TalosOperationSpec {
        talos_upgrade: serde_json::from_value(block).expect("a block"),
        ..TalosOperationSpec::new("prod", OperationKind::TalosUpgrade)
    };
    let cluster = site.snapshot.cluster.as_ref().expect("a cluster");
    let plan = Procedure::of(&spec, cluster, &site.snapshot.machines, None).expect("a plan");
    assert_eq!(plan.batches[0].machines[0].name_any(), "a");
}

#[test]
fn the_plan_says_why_a_worker_goes_first() {
    for (section, want) in [("machine.env", true), ("cluster.etcd", false)] {
        let [_, mut site] = Site::with_one_control_plane();
        site.set_section("a", section);
        let facts = &site.snapshot;
        let cluster = facts.cluster.as_ref().expect("a cluster");
        let plan = Procedure::of(&facts.operation.spec, cluster, &facts.machines, None);
        let note = plan.expect("a plan").etcd.expect("a note");
        assert_eq!(note.contains("a worker boots"), want, "{note}");
    }
}
