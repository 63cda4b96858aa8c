//! Tests which installer image a new machine gets, and when that of a machine that runs differs from the specs.

use super::upkeep::{joined, member, spec, upkeep};
use super::*;
use ichor_crds::conditions::VERSIONS_DIFFER;

/// An edit of the TalosCluster upgrades nothing, so a new machine gets the Talos version of the others.
#[test]
fn a_new_machine_gets_the_installer_image_with_the_version_of_the_control_planes() {
    for (what, image, running, want) in [
        ("no control plane", "a/b:v1.13.4", vec![], None),
        (
            "an upgrade that is in progress",
            "a/b:v1.13.4",
            vec!["v1.13.10", "v1.13.2"],
            Some("a/b:v1.13.2"),
        ),
        (
            "newer than the spec",
            "a/b:v1.13.4",
            vec!["v1.13.5"],
            Some("a/b:v1.13.5"),
        ),
        ("a digest", "a/b:v1.13.4@sha256:0", vec!["v1.13.2"], None),
        (
            "no tag",
            "a:5000/b",
            vec!["v1.13.2"],
            Some("a:5000/b:v1.13.2"),
        ),
        ("another tag", "a/b:stable", vec!["v1.13.2"], None),
        (
            "too old for the contract",
            "a/b:v1.13.4",
            vec!["v1.12.9"],
            None,
        ),
    ] {
        let others = (2..).zip(running).map(|(number, version)| {
            let mut other = machine(number, "controlplane");
            other.status = configured(Duration::from_hours(1), Some("node"));
            report_versions(&mut other, version);
            other
        });
        let mut machines: Vec<_> = others.collect();
        let mut installs = machine(9, "controlplane");
        installs.status = configured(Duration::ZERO, None);
        report_versions(&mut installs, "v1.13.0");
        machines.push(installs);

        let (mut own, mut cluster) = (machine(1, "worker"), cluster());
        cluster.spec.install_image = Some(image.to_owned());
        let found = install_image(&own, &cluster, machines.iter()).expect(what);
        assert_eq!(found.as_deref(), want.or(Some(image)), "{what}");
        cluster.spec.install_image = Some("other:v1.13.0".to_owned());
        let install = own.spec.install.as_mut().expect("a disk");
        install.image = Some(image.to_owned());
        let found = install_image(&own, &cluster, machines.iter()).expect(what);
        assert_eq!(
            found.as_deref(),
            want.or(Some(image)),
            "{what}, for this machine"
        );
    }
}

fn report_versions(machine: &mut TalosMachine, talos: &str) {
    let status = machine.status.get_or_insert_default();
    status.talos_version = Some(talos.to_owned());
    status.kubernetes_version = Some("v1.36.1".to_owned());
}

#[test]
fn a_machine_without_the_installer_image_of_its_specs_reports_it() {
    let mut machine = joined("worker");
    let image = |letter: &str| format!("f.example/metal-installer/{}", letter.repeat(64));
    for (what, wanted, schematic, want) in [
        ("never asked for", "a", "b", Some("upgrades keep the image")),
        ("corrected", "b", "b", None),
        ("asked for", "a", "b", Some("an upgrade of Talos installs")),
        ("upgraded", "a", "a", None),
    ] {
        let mut facts = facts(machine.clone(), runs(1, Etcd::NotRead));
        spec(&mut facts).install_image = Some(format!("{}:v1.13.0", image(wanted)));
        let seen = running(&mut facts);
        seen.talos_version = Some("v1.13.4".to_owned());
        let runs = serde_json::json!({"schematic": schematic.repeat(64), "platform": "metal", "secureBoot": false});
        seen.image = serde_json::from_value(runs).expect("an image");
        let status = reported(&facts).status;
        let mut conditions = status.conditions.iter();
        let differs = conditions.find(|one| one.type_ == VERSIONS_DIFFER);
        assert_eq!(differs.is_some(), want.is_some(), "{what}");
        assert!(
            differs
                .zip(want)
                .is_none_or(|(one, words)| one.message.contains(words)),
            "{differs:?}"
        );

        // While the machine cannot be read, nothing new is known.
        machine.status = Some(status.clone());
        facts.machine = machine.clone();
        facts.reading = Reading::Failed(failure(Cause::Unreachable));
        let unread = reported(&facts).status.conditions;
        let still_differs = unread.iter().any(|one| one.type_ == VERSIONS_DIFFER);
        assert_eq!(still_differs, want.is_some(), "{what}");
    }
}

#[test]
fn a_limited_role_is_not_signed_while_a_machine_ignores_roles() {
    for (features, version, role, is_blocked) in [
        ("{}", "v1.11.6", "os:reader", true),
        ("{rbac: false}", "v1.9.0", "os:operator", true),
        ("{}", "v1.11.6", "os:admin", false),
        ("{rbac: true}", "v1.11.6", "os:reader", false),
        ("{}", "v1.12.0", "os:reader", false),
    ] {
        let config = format!("{{version: v1alpha1, machine: {{features: {features}}}}}");
        let config = ichor_machineconfig::Config::parse(&config).expect("a configuration");
        let mut facts = facts(machine(1, "worker"), runs(1, Etcd::NotRead));
        let seen = running(&mut facts);
        seen.talos_version = Some(version.to_owned());
        seen.configuration.get_or_insert_default().lacks_rbac =
            crate::cluster::access::lacks_rbac(&config);
        facts.machine.status = Some(reported(&facts).status);
        let blocked =
            crate::cluster::access::block_if_roles_ignored(role, [&facts.machine].into_iter());
        assert_eq!(blocked.is_some(), is_blocked, "{features} {version} {role}");
    }
}

#[test]
fn the_image_of_a_patch_is_reported_only_while_a_patch_has_it() {
    let image = format!("f.example/metal-installer/{}:v1.13.4", "a".repeat(64));
    let patch = format!("machine: {{install: {{image: '{image}'}}}}");
    let commented = format!("# {patch}\nmachine: {{}}");
    let mut machine = joined("worker");
    for (wanted, want) in [
        (patch.as_str(), true),
        ("", false),
        (&patch, true),
        (&commented, false),
    ] {
        for is_compared in [true, false] {
            let mut facts = member(machine.clone(), &patch, wanted);
            spec(&mut facts).install_image = None;
            if !is_compared {
                upkeep(&mut facts).comparison = Comparison::Unchanged;
            }
            let seen = running(&mut facts);
            seen.talos_version = Some("v1.13.4".to_owned());
            seen.configuration.get_or_insert_default().install.image = Some(image.clone());
            seen.image =
                serde_json::from_value(json!({"schematic": "b".repeat(64)})).expect("an image");
            let status = reported(&facts).status;
            let differs = status
                .conditions
                .iter()
                .any(|one| one.type_ == VERSIONS_DIFFER);
            assert_eq!(differs, want, "{wanted} {is_compared}");
            machine.status = Some(status);
        }
    }
}
