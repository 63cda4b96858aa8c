//! Tests the changes that need less than the table of effects says [compare-by-meaning].

use super::upkeep::{at_delivery, joined, member, objects, outcome, reconciled, upkeep};
use super::*;
use crate::config::disks::Disk;
use crate::earlier::tests::overwritten;
use ichor_crds::RebootRecord;

const FILES: &str = "machine: {files: [{op: create, path: /var/a}, {op: create, path: /var/b}]}";
const SWAPPED: &str = "machine: {files: [{op: create, path: /var/b}, {op: create, path: /var/a}]}";
const UDEV: &str = "machine: {udev: {rules: [a]}}";
const SAME_DISK: &str = "machine: {install: {diskSelector: {model: ACME}}}";
const WIPE: &str = reason::INSTALL_TIME_ONLY_CHANGE;
const REBOOT: &str = reason::REBOOT_REQUIRED;

fn ephemeral(provisioning: &str) -> String {
    format!(
        "{{apiVersion: v1alpha1, kind: VolumeConfig, name: EPHEMERAL, provisioning: {{{provisioning}}}}}"
    )
}

fn worker(version: &str) -> TalosMachine {
    let mut machine = joined("worker");
    machine.status.get_or_insert_default().talos_version = Some(version.to_owned());
    machine
}

/// Talos runs from `/dev/sdb`, which was `/dev/sda` at the installation.
fn disks() -> [Disk; 2] {
    let mut system = disk("/dev/sdb");
    system.has_talos = true;
    system.hardware.model = Some("ACME".to_owned());
    [system, disk("/dev/sda")]
}

fn compared(machine: &TalosMachine, runs: &str, wanted: &str) -> Facts {
    let current = objects(machine, runs)
        .render(None, &secrets())
        .expect("rendered");
    let mut update = objects(machine, wanted)
        .update(&current, &secrets())
        .expect("rendered");
    update.confirm_disk(&disks());
    let mut facts = member(machine.clone(), "", "");
    upkeep(&mut facts).comparison = Comparison::Update(Box::new(update));
    facts
}

/// Returns a worker for which release 0.5.0 has rendered this patch.
fn inherited(wanted: &str) -> TalosMachine {
    let mut machine = worker("v1.14.1");
    let config = objects(&machine, wanted)
        .render(None, &secrets())
        .expect("rendered");
    let rendered = Rendered::of_text(config.to_yaml());
    machine.status.get_or_insert_default().config_hash = Some(rendered.hash().to_owned());
    overwritten(&machine)
}

#[test]
#[rustfmt::skip]
fn the_machine_decides_what_a_change_needs() {
    let small = ephemeral("maxSize: 40GiB");
    let modules = |list: &str| format!("machine: {{kernel: {{modules: [{list}]}}}}");
    let loaded = modules("{name: a}, {name: b}");
    let cri = |op: &str| format!("machine: {{files: [{{op: {op}, path: /etc/cri/conf.d/20-customization.part, content: a = 1}}]}}");
    let rows: &[(&str, &str, &str, &str)] = &[
        ("v1.13.5", FILES, SWAPPED, reason::CONVERGED),
        ("v1.13.5", &loaded, &modules("{name: b}, {name: c}, {name: a}"), reason::APPLIED),
        ("v1.13.5", &loaded, &modules("{name: b, parameters: [x]}, {name: a}"), REBOOT),
        ("v1.13.5", &loaded, &modules("{name: b}"), REBOOT),
        ("v1.14.1", "", UDEV, reason::APPLIED),
        ("v1.13.5", "", UDEV, REBOOT),
("v1.14.1", UDEV, "", REBOOT),
        ("", "", UDEV, REBOOT),
        ("v1.14.1", "", &cri("create"), reason::APPLIED),
        ("v1.14.1", &cri("create"), "", reason::APPLIED),
        ("v1.14.1", "", &cri("overwrite"), REBOOT),
        ("v1.14.1", FILES, &cri("create"), REBOOT),
        ("v1.13.5", &small, &ephemeral("maxSize: 80GiB"), REBOOT),
        ("v1.13.5", &small, &ephemeral("maxSize: 80GiB, grow: false"), WIPE),
        ("v1.13.5", &small, &ephemeral("maxSize: 40GB"), WIPE),
        ("v1.13.5", &small, &ephemeral("maxSize: 80%"), WIPE),
        ("v1.13.5", &small, "", REBOOT),
        ("v1.13.5", &ephemeral("maxSize: 80%, minSize: 2GiB, grow: false, diskSelector: {match: system_disk}"), "", REBOOT),
        ("v1.13.5", &ephemeral("maxSize: 40GiB, diskSelector: {match: '!system_disk'}"), "", WIPE),
        ("v1.13.5", &ephemeral("maxSize: 40GiB}, encryption: {provider: luks2, keys: [{slot: 0, nodeID: {}}]"), "", WIPE),
        ("v1.13.5", "", &small, WIPE),
        ("v1.13.5", "", SAME_DISK, reason::APPLIED),
        ("v1.13.5", "", "machine: {install: {diskSelector: {type: ssd}}}", WIPE),
        ("v1.13.5", "", "machine: {install: {disk: /dev/sdz}}", WIPE),
        ("v1.13.5", SAME_DISK, "", WIPE),
    ];
    for (version, runs, wanted, want) in rows {
        assert_eq!(outcome(&compared(&worker(version), runs, wanted)).1, *want, "{version} {runs} {wanted}");
    }
}

#[test]
fn what_an_earlier_release_has_held_stays_held_until_an_edit() {
    let small = ephemeral("maxSize: 40GiB");
    let large = ephemeral("maxSize: 80GiB");
    let untried = format!("{UDEV}\n---\nmachine: {{network: {{kubespan: {{mtu: 1400}}}}}}");
    for (runs, wanted, held, released) in [
        ("", SAME_DISK, WIPE, reason::APPLIED),
        (small.as_str(), large.as_str(), WIPE, REBOOT),
        (small.as_str(), "machine: {}", WIPE, REBOOT),
        (
            "",
            untried.as_str(),
            reason::AWAITING_ACCEPTANCE,
            reason::TRYING_NETWORK,
        ),
    ] {
        let mut machine = inherited(wanted);
        let edited = format!("{wanted}\n---\nmachine: {{certSANs: [a]}}");
        for (patch, want) in [(wanted, held), (edited.as_str(), released)] {
            // Neither a pause nor an outage changes the answer.
            machine.spec.paused = Some(true);
            machine = reconciled(&compared(&machine, runs, patch));
            machine.spec.paused = None;
            let mut silent = facts(machine, Reading::Failed(failure(Cause::Unreachable)));
            silent.objects.first = FirstRender::NotNeeded;
            machine = reconciled(&silent);
            machine.status.get_or_insert_default().talos_version = Some("v1.14.1".to_owned());
            assert_eq!(outcome(&compared(&machine, runs, patch)).1, want, "{patch}");
        }
    }
}

#[test]
fn a_removed_limit_stays_held_if_an_earlier_release_has_assessed_it() {
    let small = ephemeral("maxSize: 40GiB");
    let assessed = reconciled(&compared(&worker("v1.14.1"), &small, UDEV));
    assert_eq!(outcome(&compared(&assessed, &small, UDEV)).1, REBOOT);
    let mut machine = inherited(UDEV);
    let earlier = json!({"type": "ChangeAssessed", "status": "True", "reason": "ChangeAssessed", "message": "", "lastTransitionTime": now()});
    let conditions = &mut machine.status.get_or_insert_default().conditions;
    conditions.push(serde_json::from_value(earlier).expect("a condition"));
    machine = overwritten(&machine);
    for _ in 0..2 {
        let facts = compared(&machine, &small, UDEV);
        assert_eq!(outcome(&facts).1, WIPE);
        machine = reconciled(&facts);
    }
}

#[test]
fn another_order_by_hand_is_no_hold_of_an_earlier_release() {
    let modules = |list: &str| format!("machine: {{kernel: {{modules: [{list}]}}}}");
    let declared = modules("{name: a}, {name: b}");
    let mut machine = inherited(&declared);
    let status = machine.status.get_or_insert_default();
    status.applied_hash = status.config_hash.clone();
    let facts = compared(
        &overwritten(&machine),
        &modules("{name: b}, {name: a}"),
        &declared,
    );
    assert_eq!(outcome(&facts), ("report", reason::CONVERGED.to_owned()));
}

#[test]
fn what_an_earlier_release_has_staged_stays_staged() {
    for (runs, wanted) in [(FILES, SWAPPED), ("", UDEV)] {
        let mut machine = inherited(wanted);
        let status = machine.status.get_or_insert_default();
        let hash = status.config_hash.clone();
        status.reboot = Some(Box::new(RebootRecord {
            config_hash: hash.clone(),
            ..RebootRecord::default()
        }));
        let mut facts = compared(&machine, runs, wanted);
        upkeep(&mut facts).staged = hash;
        assert_eq!(outcome(&facts), ("report", REBOOT.to_owned()), "{wanted}");
    }
}

#[test]
fn the_revert_of_an_unproven_disk_or_size_gets_through() {
    let small = ephemeral("maxSize: 40GiB");
    let large = ephemeral("maxSize: 80GiB");
    for (before, after) in [
        ("", SAME_DISK),
        (small.as_str(), large.as_str()),
        (small.as_str(), ""),
    ] {
        let machine = reconciled(&at_delivery(&compared(&worker("v1.13.5"), before, after)));
        let mut facts = compared(&machine, after, before);
        running(&mut facts).boot_id = Some("boot-3".to_owned());
        assert_eq!(outcome(&facts).0, "apply", "{after}");
    }
}

#[test]
fn no_machine_gets_a_key_slot_twice() {
    let text = "machine: {systemDiskEncryption: {state: {provider: luks2, keys: [{slot: 0, nodeID: {}}]}}}";
    let mut both = objects(&joined("worker"), text);
    let current = both.render(None, &secrets()).expect("rendered");
    let mut renamed = both.patches[0].clone();
    renamed.metadata.name = Some("renamed".to_owned());
    both.patches.push(renamed);
    let error = both.update(&current, &secrets()).expect_err("a refusal");
    assert!(error.to_string().contains("delete the old one"), "{error}");
    assert!(both.render_first(&secrets()).is_err());
}

#[test]
fn a_pending_revert_of_a_size_stays_pending() {
    let small = ephemeral("maxSize: 40GiB");
    let large = format!(
        "{}\n---\nmachine: {{env: {{A: b}}}}",
        ephemeral("maxSize: 80GiB")
    );
    let mut machine = reconciled(&at_delivery(&compared(&worker("v1.13.5"), &small, &large)));
    for _ in 0..2 {
        let mut facts = compared(&machine, &large, &small);
        running(&mut facts).boot_id = Some("boot-3".to_owned());
        assert_eq!(outcome(&facts).1, REBOOT);
        machine = reconciled(&facts);
    }
}

#[test]
fn old_features_need_no_reboot_on_1_14_unless_an_earlier_release_has_decided() {
    for (version, earlier, want) in [
        ("v1.14.1", None, reason::APPLIED),
        ("v1.13.5", None, REBOOT),
        ("v1.14.1", Some(""), REBOOT),
        ("v1.14.1", Some("ChangeAssessed"), REBOOT),
        ("v1.14.1", Some("ByMachine"), REBOOT),
    ] {
        let mut machine = earlier.map_or_else(|| worker(version), |_| inherited(UDEV));
        if let Some(why) = earlier.filter(|why| !why.is_empty()) {
            let conditions = &mut machine.status.get_or_insert_default().conditions;
            ichor_crds::condition(conditions, "ChangeAssessed", true, why, "", None, now());
            machine = overwritten(&machine);
        }
        let features =
            "machine: {features: {rbac: true, apidCheckExtKeyUsage: true, stableHostname: true}}";
        let current = objects(&machine, UDEV)
            .render(None, &secrets())
            .expect("rendered");
        let current = ichor_machineconfig::Patch::parse(features)
            .expect("a patch")
            .apply(&current)
            .expect("patched");
        // Each pause stores the assessment of this release.
        for is_paused in [true, true, false] {
            machine.spec.paused = Some(is_paused);
            machine.status.get_or_insert_default().talos_version = Some(version.to_owned());
            let update = objects(&machine, UDEV)
                .update(&current, &secrets())
                .expect("rendered");
            let mut facts = member(machine.clone(), "", "");
            upkeep(&mut facts).comparison = Comparison::Update(Box::new(update));
            assert!(
                is_paused || outcome(&facts).1 == want,
                "{version} {earlier:?}: {:?}",
                outcome(&facts)
            );
            machine = reconciled(&facts);
        }
    }
}

#[test]
fn without_a_reading_an_older_image_in_a_patch_gets_the_version_of_the_spec() {
    let old = "machine: {kubelet: {image: 'ghcr.io/siderolabs/kubelet:v1.33.0'}}";
    let from_git = objects(&machine(1, "controlplane"), old);
    let config = from_git.render(None, &secrets()).expect("rendered");
    assert_eq!(
        ichor_machineconfig::kubernetes_version(&config),
        Some(from_git.cluster.spec.kubernetes_version.as_str())
    );
}
