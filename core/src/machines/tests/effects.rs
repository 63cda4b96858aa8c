//! Tests the changes whose effect depends on the release of Talos [restart-etcd-with-quorum] [test-tpm-volumes-by-boot].

use super::undone::{only, sent};
use super::upkeep::{SYSCTL, at_delivery, joined, member, outcome, spec, stopped, update, upkeep};
use super::*;
use crate::cluster::etcd::Etcd as Members;
use crate::config::etcd::EtcdRestart;
use crate::talos::calls::EtcdAnswer;
use crate::talos::volumes::{VolumeStatus, Volumes};
use ichor_crds::EtcdMemberView;
use ichor_machineconfig::Effect::{Immediate, Installation, Reboot};
use ichor_machineconfig::{Effect, effect};

const ETCD: &str = "cluster: {etcd: {extraArgs: {snapshot-count: '5000'}}}";
const PASSWORD: &str =
    "{apiVersion: v1alpha1, kind: RegistryAuthConfig, name: r.example, username: u, password: p}";

fn on(role: &str, version: &str) -> TalosMachine {
    let mut machine = joined(role);
    machine.status.get_or_insert_default().talos_version = Some(version.to_owned());
    machine
}

fn volume(key: &str, selector: &str) -> String {
    format!(
        "{{apiVersion: v1alpha1, kind: UserVolumeConfig, name: data, provisioning: {{diskSelector: {{match: {selector}}}, minSize: 1GiB}}, \
         encryption: {{provider: luks2, keys: [{{slot: 0, {key}: {{}}}}]}}}}"
    )
}

fn guest(state: &str) -> String {
    format!(
        "{{apiVersion: v1alpha1, kind: VirtualMachineConfig, name: web, powerState: {state}, cpu: {{count: 1}}, memory: {{size: 1GiB}}}}"
    )
}

/// Adapts the update, as a reconcile does, and returns its effect.
fn adapt(facts: &mut Facts) -> Effect {
    let read = facts.clone();
    let Comparison::Update(update) = &mut upkeep(facts).comparison else {
        panic!("no update");
    };
    adapt_effects(&read, update);
    effect(&update.differences)
}

/// A control plane with Talos 1.15 beside so many others, which is to get new settings of etcd.
fn beside(others: u8) -> Facts {
    let mut facts = member(on("controlplane", "v1.15.0"), "", ETCD);
    running(&mut facts).talos_version = Some("v1.15.0".to_owned());
    let working = reported(&member(joined("controlplane"), "", "")).status;
    for number in 2..others + 2 {
        let mut other = machine(number, "controlplane");
        other.status = Some(working.clone());
        facts.others.control_planes.push(stored(other));
    }
    facts
}

#[test]
fn each_effect_begins_with_the_release_that_has_changed_talos() {
    let limit = "{apiVersion: v1alpha1, kind: WorkloadResourceConfig, reserved: {memory: 2GiB}}";
    let (tpm, other) = (
        volume("tpm", "system_disk"),
        volume("nodeID", "system_disk"),
    );
    for (version, runs, wanted, want) in [
        ("v1.14.9", "", ETCD, Reboot),
        ("v1.15.0", "", ETCD, Immediate),
        ("v1.15.0", ETCD, "", Immediate),
        ("v1.13.9", "", PASSWORD, Reboot),
        ("v1.14.0", "", PASSWORD, Immediate),
        ("v1.15.0", "", limit, Immediate),
        ("v1.15.0", &guest("running"), &guest("stopped"), Immediate),
        ("v1.14.8", "", &tpm, Immediate),
        ("v1.14.9", "", &tpm, Reboot),
        ("v1.15.0", "", &tpm, Reboot),
        ("v1.15.0", "", &other, Immediate),
        ("v1.15.0", &tpm, "", Immediate),
    ] {
        let update = update(&on("controlplane", version), runs, wanted);
        assert_eq!(effect(&update.differences), want, "{version} {wanted}");
    }
}

#[test]
fn a_pending_change_stays_pending_after_an_upgrade_until_its_next_edit() {
    for (old, patch) in [("v1.14.9", ETCD), ("v1.13.9", PASSWORD)] {
        let before = member(on("controlplane", old), "", patch);
        let mut machine = before.machine.clone();
        machine.status = Some(reported(&before).status);
        machine.status.get_or_insert_default().talos_version = Some("v1.15.0".to_owned());
        assert_eq!(adapt(&mut member(machine.clone(), "", patch)), Reboot);
        let edited = format!("{patch}\n---\n{SYSCTL}");
        assert_eq!(adapt(&mut member(machine, "", &edited)), Immediate);
    }
}

#[test]
fn the_settings_of_etcd_and_its_name_restart_it() {
    for (role, version, name, patch, want) in [
        (
            "controlplane",
            "v1.15.0",
            "node-1",
            ETCD,
            Some(EtcdRestart::Settings),
        ),
        (
            "controlplane",
            "v1.15.0",
            "other",
            "",
            Some(EtcdRestart::Host),
        ),
        ("controlplane", "v1.15.0", "node-1", SYSCTL, None),
        ("controlplane", "v1.14.9", "node-1", ETCD, None),
        ("worker", "v1.15.0", "other", "", None),
    ] {
        let mut machine = on(role, version);
        let before = upkeep::objects(&machine, "");
        machine.spec.hostname = Some(name.to_owned());
        let update = upkeep::between(&before, &upkeep::objects(&machine, patch));
        assert_eq!(
            update.risks.etcd_restart, want,
            "{role} {version} {name} {patch}"
        );
    }
}

#[test]
fn an_address_restarts_etcd_only_in_its_subnets() {
    let subnets = "cluster: {etcd: {advertisedSubnets: [10.5.0.0/24]}}";
    for (runs, address, restarts) in [
        (subnets, "10.5.0.9", true),
        (subnets, "10.6.0.9", false),
        (SYSCTL, "10.5.0.9", false),
    ] {
        let link = format!(
            "{runs}\n---\n{{apiVersion: v1alpha1, kind: LinkConfig, name: eth1, addresses: [{{address: {address}/24}}]}}"
        );
        let update = update(&on("controlplane", "v1.15.0"), runs, &link);
        assert_eq!(update.risks.etcd_restart.is_some(), restarts, "{link}");
    }
}

#[test]
fn a_boot_that_hangs_gets_the_old_key_of_its_volume_at_once() {
    let (tpm, other) = (
        volume("tpm", "system_disk"),
        volume("nodeID", "system_disk"),
    );
    for (stage, want) in [("booting", Immediate), ("running", Reboot)] {
        let mut facts = member(on("worker", "v1.15.0"), &tpm, &other);
        running(&mut facts).stage = Some(stage.to_owned());
        let status = VolumeStatus {
            id: "u-data",
            phase: "failed",
            has_tpm_key: true,
            ..VolumeStatus::default()
        };
        facts.checks.volumes = Some(Volumes::of([status], &[]));
        assert_eq!(adapt(&mut facts), want, "{stage}");
    }
}

#[test]
fn only_a_working_one_of_two_members_restarts_with_a_reboot() {
    for (others, etcd, want) in [
        (0, Etcd::Member, Immediate),
        (1, Etcd::Member, Reboot),
        (1, Etcd::Stopped, Immediate),
        (2, Etcd::Member, Immediate),
    ] {
        let mut facts = beside(others);
        running(&mut facts).health.etcd = etcd;
        assert_eq!(adapt(&mut facts), want, "{others} {etcd:?}");
    }
}

#[test]
fn a_working_member_restarts_only_if_the_others_are_healthy() {
    let members = |health: [bool; 3]| {
        let member = |(id, healthy): (u8, bool)| EtcdMemberView {
            id: id.to_string(),
            healthy,
            ..EtcdMemberView::default()
        };
        Fetched::Found(Members {
            answer: EtcdAnswer::Answers,
            own: Some("1".to_owned()),
            members: (1..).zip(health).map(member).collect(),
            ..Members::default()
        })
    };
    for (read, want) in [
        (members([true; 3]), "apply"),
        (members([true, false, true]), "report"),
        (Fetched::Failed, "report"),
    ] {
        let mut facts = beside(2);
        assert!(needs_etcd_members(&facts, &SETTINGS));
        facts.checks.etcd_members = read;
        assert_eq!(outcome(&facts).0, want);
    }
}

#[test]
fn a_member_that_has_stayed_down_needs_no_quorum() {
    for (down_for, needs_quorum) in [(Duration::ZERO, true), (SETTINGS.settle, false)] {
        let mut facts = beside(1);
        facts.others.control_planes.push(stopped(3));
        running(&mut facts).health.etcd = Etcd::Stopped;
        facts.ages.unhealthy = down_for;
        assert_eq!(needs_etcd_members(&facts, &SETTINGS), needs_quorum);
    }
}

#[test]
fn the_only_member_tries_its_settings_if_ichor_depends_on_it() {
    for (access, is_tried) in [(AccessMode::OwnCluster, true), (AccessMode::Bundle, false)] {
        let mut facts = beside(0);
        spec(&mut facts).kubernetes_access = access;
        assert_eq!(sent(&facts).timeout.is_some(), is_tried);
    }
}

#[test]
fn each_edit_of_a_volume_that_talos_has_never_created_applies_at_once() {
    let (tpm, other) = (
        volume("tpm", "system_disk"),
        volume("nodeID", "system_disk"),
    );
    let plain = "{apiVersion: v1alpha1, kind: UserVolumeConfig, name: data, provisioning: {diskSelector: {match: system_disk}, minSize: 1GiB}}";
    for (runs, wanted, is_blank, want) in [
        (&*tpm, plain, true, Immediate),
        (&tpm, plain, false, Installation),
        (&tpm, &other, true, Immediate),
        (&tpm, &other, false, Reboot),
        (&other, &tpm, true, Reboot),
        (plain, &tpm, true, Reboot),
    ] {
        let mut facts = member(on("worker", "v1.15.0"), runs, wanted);
        let status = VolumeStatus {
            id: "u-data",
            phase: "failed",
            is_blank,
            ..VolumeStatus::default()
        };
        facts.checks.volumes = Some(Volumes::of([status], &[]));
        assert_eq!(adapt(&mut facts), want, "{wanted} {is_blank}");
    }
}

#[test]
fn only_the_control_plane_on_which_ichor_depends_tries_a_volume_before_its_reboot() {
    let tpm = volume("tpm", "system_disk");
    for (access, want) in [(AccessMode::OwnCluster, true), (AccessMode::Bundle, false)] {
        let mut facts = only(on("controlplane", "v1.15.0"), &tpm);
        spec(&mut facts).kubernetes_access = access;
        let objects = |patch: &str| Objects {
            cluster: facts.cluster.clone().expect("a cluster"),
            ..upkeep::objects(&facts.machine, patch)
        };
        let update = upkeep::between(&objects(""), &objects(&tpm));
        upkeep(&mut facts).comparison = Comparison::Update(Box::new(update));
        assert_eq!(outcome(&facts).0, "report");
        let plan = sent(&at_delivery(&facts));
        assert_eq!((plan.staged, plan.volume_trial.is_some()), (true, want));
    }
}

#[test]
fn settings_of_the_declared_release_wait_for_the_upgrade() {
    let document = "{apiVersion: v1alpha1, kind: WorkloadResourceConfig, reserved: {memory: 2GiB}}";
    let mut facts = member(on("worker", "v1.14.9"), "", document);
    spec(&mut facts).talos_version = "v1.15.0".to_owned();
    let status = reported(&facts).status;
    let (_, reason, message) = ready(&status);
    assert_eq!(reason, reason::CLUSTER_TRANSITIONING);
    assert!(message.contains("wait for the upgrade to v1.15.0"));
    assert_eq!(adapt(&mut facts), Immediate);
}
