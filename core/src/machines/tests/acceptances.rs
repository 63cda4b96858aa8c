//! Tests which changes wait for a person [accept-risky-changes] [keys-never-change].

use super::upkeep::{
    ENV, SYSCTL, at_delivery, between, joined, member, objects, outcome, reconciled, spec, upkeep,
};
use super::*;
use crate::config::consequences::warning;
use ichor_crds::{Acceptance, RiskyChange};
use ichor_machineconfig::{CONTRACTS, Patch};

/// An edit of the objects.
type Edit = fn(&mut Objects);

fn patch(objects: &mut Objects, text: &str) {
    objects.patches = self::objects(&objects.machine, text).patches;
}

fn set_network(objects: &mut Objects, network: serde_json::Value) {
    objects.machine.spec.network = serde_json::from_value(network).expect("a network");
}

fn set_address(objects: &mut Objects, address: &str) {
    let network = json!({"addressing": "static", "addresses": [address]});
    set_network(objects, network);
}

/// A control plane that runs the objects after `before`, while they are as after `after`.
fn edited(contract: &str, before: Edit, after: Edit) -> Facts {
    let mut facts = member(joined("controlplane"), "", "");
    let [runs, wanted] = [before, after].map(|edit| {
        let mut objects = objects(&facts.machine, "");
        objects.cluster.spec.version_contract = Some(contract.to_owned());
        edit(&mut objects);
        objects
    });
    upkeep(&mut facts).comparison = Comparison::Update(Box::new(between(&runs, &wanted)));
    running(&mut facts).talos_version = Some("v1.14.0".to_owned());
    facts
}

/// Returns what a machine waits for, as `setting=value`.
fn awaited(facts: &Facts) -> Vec<String> {
    let Plan::Report(report) = plan(facts) else {
        return Vec::new();
    };
    let changes = report.status.awaiting_acceptance.iter();
    let changes = changes.map(|it| format!("{}={}", it.setting, it.value));
    changes.collect()
}

fn accept_all(facts: &mut Facts) {
    let changes = reported(facts).status.awaiting_acceptance;
    spec(facts).accept = changes.iter().map(RiskyChange::acceptance).collect();
}

const NOTHING: Edit = |_| {};

/// Edits of the specs, and the acceptances that they need with every contract.
const OF_SPECS: [(Edit, Edit, &[&str]); 10] = [
    (
        NOTHING,
        |it| it.cluster.spec.endpoint = "https://10.5.0.7:6443".to_owned(),
        &["endpoint=https://10.5.0.7:6443"],
    ),
    (
        NOTHING,
        |it| it.cluster.spec.cni = serde_json::from_value(json!({"provider": "none"})).ok(),
        &["cni=none"],
    ),
    (
        |it| it.cluster.spec.cni = serde_json::from_value(json!({"provider": "none"})).ok(),
        NOTHING,
        &["cni=flannel"],
    ),
    (
        NOTHING,
        |it| it.machine.spec.hostname = Some("Other.example.com".to_owned()),
        &["hostname=other"],
    ),
    (
        NOTHING,
        |it| it.machine.spec.hostname = None,
        &["hostname=(stable)"],
    ),
    // The Node keeps its name.
    (
        NOTHING,
        |it| it.machine.spec.hostname = Some("node-1.example.com".to_owned()),
        &[],
    ),
    (|it| it.machine.spec.hostname = None, NOTHING, &[]),
    // The address from DHCP is lost, or becomes static.
    (
        NOTHING,
        |it| set_address(it, "10.6.0.9/24"),
        &["removeAddress=10.5.0.1"],
    ),
    (NOTHING, |it| set_address(it, "10.5.0.1/24"), &[]),
    (
        |it| set_address(it, "10.5.0.1/24"),
        NOTHING,
        &["removeAddress=10.5.0.1"],
    ),
];

const VIP: &str =
    "machine: {network: {interfaces: [{interface: eth0, dhcp: true, vip: {ip: 10.5.0.100}}]}}";
const VIP_DOCUMENT: &str =
    "{apiVersion: v1alpha1, kind: Layer2VIPConfig, name: 10.5.0.100, link: eth0}";

fn encrypt(objects: &mut Objects, key: &str) {
    let state = format!("state: {{provider: luks2, keys: [{{slot: 0, {key}}}]}}");
    let text = format!("machine: {{systemDiskEncryption: {{{state}}}}}");
    patch(objects, &text);
}

/// Gives the machine a static address, and etcd and the kubelet a subnet.
fn number(objects: &mut Objects, address: &str, subnet: &str) {
    set_address(objects, address);
    let kubelet = format!("machine: {{kubelet: {{nodeIP: {{validSubnets: [{subnet}]}}}}}}");
    patch(
        objects,
        &format!("{kubelet}\ncluster: {{etcd: {{advertisedSubnets: [{subnet}]}}}}"),
    );
}

/// Edits of patches, and the acceptances that they need with contract v1.13.
const OF_PATCHES: [(Edit, Edit, &[&str]); 13] = [
    (
        |objects| number(objects, "10.5.0.1/24", "10.5.0.0/24"),
        |objects| number(objects, "10.6.0.1/24", "10.5.0.0/24"),
        &[
            "removeAddress=10.5.0.1",
            "outsideSubnets=advertisedSubnets=10.5.0.0/24",
            "outsideSubnets=validSubnets=10.5.0.0/24",
        ],
    ),
    (
        |objects| number(objects, "10.5.0.1/24", "10.0.0.0/8"),
        |objects| number(objects, "10.6.0.1/24", "10.0.0.0/8"),
        &["removeAddress=10.5.0.1"],
    ),
    (
        |it| patch(it, VIP_DOCUMENT),
        |it| patch(it, &VIP_DOCUMENT.replace("eth0", "eht0")),
        &["removeAddress=10.5.0.100"],
    ),
    (
        |it| {
            patch(
                it,
                "cluster: {network: {cni: {name: custom, urls: [\"https://example.com/a\"]}}}",
            );
        },
        |it| {
            patch(
                it,
                "cluster: {network: {cni: {name: custom, urls: [\"https://example.com/b\"]}}}",
            );
        },
        &["cni=custom (60f366c3)"],
    ),
    (|it| patch(it, VIP), NOTHING, &["removeAddress=10.5.0.100"]),
    (
        |it| patch(it, VIP_DOCUMENT),
        NOTHING,
        &["removeAddress=10.5.0.100"],
    ),
    (NOTHING, |it| patch(it, VIP), &[]),
    (|it| patch(it, VIP), |it| patch(it, VIP_DOCUMENT), &[]),
    (
        |it| {
            let lo = "{apiVersion: v1alpha1, kind: LinkConfig, name: lo, addresses: [{address: 10.9.0.1/32}]}";
            patch(it, lo);
        },
        NOTHING,
        &[],
    ),
    (
        |it| encrypt(it, "nodeID: {}"),
        |it| encrypt(it, "static: {passphrase: hunter2}"),
        &["diskEncryption=STATE=static"],
    ),
    (
        NOTHING,
        |it| {
            patch(
                it,
                "cluster: {controlPlane: {endpoint: \"https://api.example.com:6443\"}}",
            );
        },
        &["endpoint=https://api.example.com:6443"],
    ),
    // It cannot be tried.
    (
        NOTHING,
        |it| patch(it, &format!("{ENV}\n---\n{VIP_DOCUMENT}")),
        &["withoutTry=41cff72f816630ec"],
    ),
    (|it| patch(it, SYSCTL), |it| patch(it, ENV), &[]),
];

#[test]
fn a_risky_change_waits_until_exactly_its_values_are_accepted() {
    let of_specs = CONTRACTS
        .iter()
        .flat_map(|it| OF_SPECS.map(|row| (*it, row)));
    for (contract, (before, after, want)) in of_specs.chain(OF_PATCHES.map(|row| ("v1.13", row))) {
        let mut facts = edited(contract, before, after);
        assert_eq!(awaited(&facts), want, "{contract}");
        if want.is_empty() {
            assert_ne!(outcome(&at_delivery(&facts)).0, "report", "{contract}");
            continue;
        }
        assert_eq!(outcome(&facts).1, reason::AWAITING_ACCEPTANCE);
        assert!(!needs_dry_run(&facts, &SETTINGS), "{contract} {want:?}");
        assert!(!format!("{:?}", reported(&facts)).contains("hunter2"));
        accept_all(&mut facts);
        assert_ne!(
            outcome(&at_delivery(&facts)).0,
            "report",
            "{contract} {want:?}"
        );
        spec(&mut facts).accept[0].value.push('0');
        assert_eq!(awaited(&facts), want, "{contract}");
    }
}

#[test]
fn one_entry_covers_exactly_what_cannot_be_tried_and_stored_entries_still_work() {
    let with = |link: &str, other: &str| {
        let text = format!("machine: {{network: {{interfaces: [{{{link}}}]}}}}\n---\n{other}");
        member(joined("worker"), "", &text)
    };
    let link = "interface: eth1, mtu: 9000";
    let mut facts = with(link, ENV);
    let asked = awaited(&facts);
    assert_eq!(asked.len(), 1, "{asked:?}");
    assert!(
        ready(&reported(&facts).status)
            .2
            .contains("Make two commits")
    );
    assert_eq!(awaited(&with(link, "machine: {env: {C: d}}")), asked);
    assert_ne!(awaited(&with("interface: eth1, mtu: 9001", ENV)), asked);
    // A diff cuts such values off.
    let long = |end: u8| awaited(&with(&format!("interface: e{end:0>600}"), ENV));
    assert_ne!(long(1), long(2));
    for (field, value) in [("interface", "eth1"), ("mtu", "9000")] {
        assert_eq!(awaited(&facts), asked);
        let setting = format!("machine.network.interfaces[0].{field}");
        spec(&mut facts)
            .accept
            .push(Acceptance::new(setting.as_str(), value));
    }
    assert_eq!(outcome(&at_delivery(&facts)).0, "stage");
}

/// Returns the patch that a message advises.
fn advised_patch(message: &str) -> Option<&str> {
    message.get(message.find('{')?..=message.rfind('}')?)
}

#[test]
fn the_advised_patch_keeps_tokens_valid_with_a_new_endpoint() {
    let relocate: Edit =
        |objects| objects.cluster.spec.endpoint = "https://10.5.0.7:6443".to_owned();
    for contract in ["v1.9", "v1.13", "v1.14"] {
        let facts = edited(contract, NOTHING, relocate);
        let status = reported(&facts).status;
        let pin = advised_patch(ready(&status).2).expect("a patch");
        assert_eq!(pin.contains("KubeAPIServerConfig"), contract == "v1.14");
        assert_eq!(pin.matches("https://10.5.0.1:6443").count(), 2, "{pin}");
        let shown = warning(&status.awaiting_acceptance[0], contract).expect("a warning");
        assert_eq!(advised_patch(&shown), Some(pin));

        let parsed = Patch::parse(pin).expect("a patch");
        let trial = parsed.try_on_sample(contract, true).expect("a sample");
        let trial = trial.expect("it applies");
        assert!(trial.protected.is_empty(), "{trial:?}");
        assert!(trial.rejections.is_empty(), "{trial:?}");

        let mut plain = objects(&facts.machine, "");
        plain.cluster.spec.version_contract = Some(contract.to_owned());
        let mut pinned = plain.clone();
        patch(&mut pinned, pin);
        let mut moved = pinned.clone();
        relocate(&mut moved);
        for (before, after) in [(&plain, &pinned), (&pinned, &moved), (&plain, &moved)] {
            let risks = between(before, after).risks;
            assert!(risks.keys.is_empty(), "{contract}: {risks:?}");
            assert!(risks.warnings.is_empty(), "{contract}: {risks:?}");
        }
    }
}

#[test]
fn the_advised_patch_leaves_a_custom_issuer_alone() {
    let custom =
        "cluster: {apiServer: {extraArgs: {service-account-issuer: 'https://id.example.com'}}}";
    let audience =
        r#"{cluster: {apiServer: {extraArgs: {api-audiences: "https://10.5.0.1:6443"}}}}"#;
    for (role, text, want) in [
        ("controlplane", custom, Some(audience)),
        ("worker", "", None),
    ] {
        let before = objects(&joined(role), text);
        let mut after = before.clone();
        after.cluster.spec.endpoint = "https://10.5.0.7:6443".to_owned();
        let message = between(&before, &after).risks.warnings.concat();
        assert_eq!(advised_patch(&message), want, "{role}");
    }
}

#[test]
fn a_new_host_name_names_the_old_node() {
    let rename: Edit = |objects| objects.machine.spec.hostname = Some("other".to_owned());
    let status = reported(&edited("v1.13", NOTHING, rename)).status;
    let shown = warning(&status.awaiting_acceptance[0], "v1.13").expect("a warning");
    assert!(shown.ends_with("kubectl delete node node-1"), "{shown}");
    assert!(ready(&status).2.contains(&shown), "{status:?}");
}

#[test]
fn drift_needs_no_acceptance() {
    let typo: Edit = |it| it.cluster.spec.endpoint = "https://10.5.0.7:6443".to_owned();
    let mut drifted = edited("v1.13", typo, NOTHING);
    let hash = drifted.rendered().map(|it| it.hash().to_owned());
    drifted.machine.status.get_or_insert_default().applied_hash = hash;
    let corrected = ("apply", reason::DRIFT_CORRECTED.to_owned());
    assert_eq!(outcome(&drifted), corrected);
}

#[test]
fn an_acceptance_is_needed_until_the_reboot() {
    let untriable: Edit = |it| patch(it, &format!("{ENV}\n---\n{VIP_DOCUMENT}"));
    let mut pending = edited("v1.13", NOTHING, untriable);
    accept_all(&mut pending);
    let staged = at_delivery(&pending);
    for (mut facts, want) in [(pending, "report"), (staged, "withdraw")] {
        facts.machine = reconciled(&facts);
        assert_eq!(awaited(&facts), [""; 0]);
        spec(&mut facts).accept.clear();
        let asks = (want, reason::AWAITING_ACCEPTANCE.to_owned());
        assert_eq!(outcome(&facts), asks);
    }
}

/// A machine after a restore, whose status has only what was read from it.
fn restored(runs: &str, wanted: &str) -> Facts {
    let mut facts = member(machine(1, "worker"), runs, wanted);
    facts.machine.status = Some(reported(&facts).status);
    facts
}

#[test]
fn only_a_send_or_an_equal_render_is_a_record() {
    let mut facts = restored(SYSCTL, "");
    let status = facts.machine.status.as_ref().expect("a status");
    assert!(status.applied_hash.is_some() && status.matched_at.is_none());
    assert_eq!(awaited(&facts), ["machine.sysctls.vm.x=(none)"]);
    assert!(!needs_dry_run(&facts, &SETTINGS));
    accept_all(&mut facts);
    assert_eq!(outcome(&facts).0, "apply");

    let equal = restored(SYSCTL, SYSCTL);
    assert_eq!(outcome(&member(equal.machine, SYSCTL, "")).0, "apply");

    // The patch for its next boot is not restored yet.
    let mut staged = member(machine(1, "worker"), "", "");
    upkeep(&mut staged).staged = Some("staged".to_owned());
    assert_eq!(reported(&staged).status.matched_at, None);
    assert_eq!(awaited(&staged), ["nextBoot=running"]);
    accept_all(&mut staged);
    assert_eq!(outcome(&staged).0, "apply");
}

#[test]
fn many_differences_fit_into_a_status_and_are_all_covered() {
    let many = |last: u8| {
        let sysctls = (10..60).map(|number| format!("vm.x{number}: \"1\""));
        let sysctls = sysctls.collect::<Vec<_>>().join(", ");
        format!("machine: {{sysctls: {{{sysctls}, vm.z: \"{last}\"}}}}")
    };
    let mut facts = restored("", &many(1));
    assert_eq!(awaited(&facts).len(), 32);
    accept_all(&mut facts);
    assert_eq!(outcome(&facts).0, "apply");
    let mut other = restored("", &many(2));
    other.cluster = facts.cluster;
    assert_eq!(outcome(&other).1, reason::AWAITING_ACCEPTANCE);
}

fn with_keys(number: u8, keys: &str) -> Stored {
    let mut other = joined("controlplane");
    other.metadata.name = Some(uuid(number));
    other.status = Some(reported(&member(other.clone(), "", "")).status);
    other.status.get_or_insert_default().keys_hash = Some(keys.to_owned());
    stored(other)
}

#[test]
fn other_keys_are_sent_only_to_correct_drift_of_one_machine() {
    let token = "trustdinfo.token";
    for (field, is_drift, others, want) in [
        (token, false, "bundle", reason::BUNDLE_DIFFERS),
        (token, false, "other", reason::BUNDLE_DIFFERS),
        (token, true, "other", reason::BUNDLE_DIFFERS),
        (token, true, "bundle", reason::DRIFT_CORRECTED),
        (
            "secrets.encryptionconfig",
            true,
            "bundle",
            reason::BUNDLE_DIFFERS,
        ),
    ] {
        let mut facts = member(joined("worker"), "", SYSCTL);
        let Comparison::Update(update) = &mut upkeep(&mut facts).comparison else {
            panic!("no update");
        };
        update.risks.keys = vec![field];
        let hash = update.rendered.hash().to_owned();
        facts.machine.status.get_or_insert_default().applied_hash = is_drift.then_some(hash);
        facts.objects.keys = Some("bundle".to_owned());
        facts.others.control_planes = vec![with_keys(2, others)];
        assert_eq!(outcome(&facts).1, want, "{is_drift} {others}");
    }
}

#[test]
fn a_new_control_plane_needs_the_encryption_of_each_that_responds() {
    for (role, responds, is_held) in [
        ("controlplane", true, true),
        ("controlplane", false, false),
        ("worker", true, false),
    ] {
        let mut other = (**with_keys(2, "bundle")).clone();
        let status = other.status.get_or_insert_default();
        status.encryption.get_or_insert_default().keys = vec!["0123456789ab".to_owned()];
        if !responds {
            for condition in &mut status.conditions {
                condition.reason = reason::TALOS_CONNECT_FAILED.to_owned();
            }
        }
        let mut new = facts(machine(5, role), in_maintenance(5));
        new.others.control_planes = vec![with_keys(3, "bundle"), stored(other)];
        let differs = !matches!(plan(&new), Plan::Configure(_))
            && ready(&reported(&new).status).1 == reason::BUNDLE_DIFFERS;
        assert_eq!(differs, is_held, "{role} {responds}");
    }
}

#[test]
fn a_new_machine_gets_nothing_that_the_control_planes_do_not() {
    let mut new = facts(machine(5, "worker"), in_maintenance(5));
    new.objects.keys = Some("bundle".to_owned());
    new.others.control_planes = vec![with_keys(2, "other")];
    assert_eq!(ready(&reported(&new).status).1, reason::BUNDLE_DIFFERS);
    new.others.control_planes.push(with_keys(3, "bundle"));
    assert!(matches!(plan(&new), Plan::Configure(_)));

    let mut other = (**with_keys(2, "bundle")).clone();
    let running = vec![Acceptance::new("endpoint", "https://10.5.0.7:6443")];
    other.status.get_or_insert_default().cluster_settings = running;
    new.others.control_planes = vec![stored(other)];
    assert_eq!(awaited(&new), ["endpoint=https://10.5.0.1:6443"]);
    accept_all(&mut new);
    assert!(matches!(plan(&new), Plan::Configure(_)));

    let rendered = ichor_machineconfig::Config::parse(new.rendered().expect("a render").text())
        .expect("a configuration");
    for (part, is_same) in [("machine.kubelet", true), ("machine.time", false)] {
        let mut other = (**with_keys(3, "bundle")).clone();
        other.status.get_or_insert_default().unproven_change =
            Some(Box::new(ichor_crds::UnprovenChange {
                undone: Some(true),
                parts: vec!["machine.kubelet".to_owned()],
                hash: Some(crate::config::sections::fingerprint(
                    &rendered,
                    &[part.to_owned()],
                )),
                ..Default::default()
            }));
        new.others.unsettled = vec![stored(other)];
        assert_eq!(
            matches!(plan(&new), Plan::Report(_)),
            is_same,
            "an undone change of {part}"
        );
    }

    let mut trying = machine(2, "worker");
    trying.status.get_or_insert_default().network_try = Some(Box::default());
    new.others.unsettled = vec![stored(trying)];
    assert!(ready(&reported(&new).status).2.contains("not confirmed"));
}

/// [corrections-wait]: Ichor 0.1 has configured the machine, and wrote no `matchedAt`.
#[test]
fn a_corrected_render_waits_unless_the_patch_is_new() {
    let both = "machine: {certSANs: {$patch: delete}}\n---\nmachine: {certSANs: [a.example.com]}";
    let by_hand = "{apiVersion: v1alpha1, kind: KubeSpanEndpointsConfig, extraAnnouncedEndpoints: ['192.0.2.7:51820']}";
    for (runs, wanted, want) in [
        ("", both, "machine.certSANs[0]=a.example.com"),
        (by_hand, "", "document KubeSpanEndpointsConfig=(none)"),
    ] {
        let mut facts = member(joined("worker"), runs, wanted);
        assert_eq!(awaited(&facts), [want]);
        accept_all(&mut facts);
        assert_eq!(awaited(&facts), [""; 0]);

        let mut verified = joined("worker");
        verified.status = Some(reported(&member(joined("worker"), runs, runs)).status);
        assert_eq!(awaited(&member(verified, runs, wanted)), [""; 0]);
    }
    let elsewhere = "machine: {certSANs: {$patch: delete}, sysctls: {vm.x: \"1\"}}";
    assert_eq!(outcome(&member(joined("worker"), "", elsewhere)).0, "apply");
}

#[test]
fn kube_prism_stays_at_its_port_until_a_person_accepts_another() {
    const OFF: Edit = |it| patch(it, "machine: {features: {kubePrism: {enabled: false}}}");
    #[rustfmt::skip]
    let cases: [(&str, Edit, Edit, &[&str]); 7] = [
        ("v1.13", NOTHING, OFF, &["kubePrism=off"]),
        ("v1.13", NOTHING, |it| patch(it, "machine: {features: {kubePrism: {$patch: delete}}}"), &["kubePrism=off"]),
        ("v1.13", NOTHING, |it| patch(it, "machine: {features: {kubePrism: {port: 7446}}}"), &["kubePrism=7446"]),
        ("v1.14", NOTHING, |it| patch(it, "{apiVersion: v1alpha1, kind: KubePrismConfig, port: 7446}"), &["kubePrism=7446"]),
        ("v1.14", NOTHING, |it| patch(it, "{apiVersion: v1alpha1, kind: KubePrismConfig, $patch: delete}"), &["kubePrism=off"]),
        // Talos has a default for the port.
        ("v1.13", NOTHING, |it| patch(it, "machine: {features: {kubePrism: {port: {$patch: delete}}}}"), &[]),
        ("v1.13", OFF, NOTHING, &[]),
    ];
    for (number, (contract, before, after, want)) in cases.into_iter().enumerate() {
        let mut facts = edited(contract, before, after);
        assert_eq!(awaited(&facts), want, "case {number}");
        if !want.is_empty() {
            accept_all(&mut facts);
        }
        assert_eq!(outcome(&facts).0, "apply", "case {number}");
    }
}

const NO_FORWARDING: &str = "machine: {features: {hostDNS: {forwardKubeDNSToHost: false}}}";

#[test]
fn core_dns_keeps_its_resolver_until_a_person_accepts_the_restart() {
    const OFF: Edit = |it| patch(it, NO_FORWARDING);
    #[rustfmt::skip]
    let cases: [(&str, Edit, Edit, &[&str]); 6] = [
        ("v1.13", NOTHING, |it| patch(it, "machine: {features: {hostDNS: {enabled: false, forwardKubeDNSToHost: false}}}"), &["hostDNS=off"]),
        ("v1.13", NOTHING, |it| patch(it, "machine: {features: {hostDNS: {$patch: delete}}}"), &["hostDNS=off"]),
        ("v1.14", NOTHING, |it| patch(it, "{apiVersion: v1alpha1, kind: ResolverConfig, hostDNS: {forwardKubeDNSToHost: false}}"), &["hostDNS=off"]),
        ("v1.13", OFF, NOTHING, &[]),
        ("v1.13", OFF, |it| patch(it, &format!("{NO_FORWARDING}\n---\n{SYSCTL}")), &[]),
        ("v1.14", NOTHING, |it| patch(it, "{apiVersion: v1alpha1, kind: ResolverConfig, nameservers: [{address: 192.0.2.1}]}"), &[]),
    ];
    for (number, (contract, before, after, want)) in cases.into_iter().enumerate() {
        let mut facts = edited(contract, before, after);
        assert_eq!(awaited(&facts), want, "case {number}");
        if !want.is_empty() {
            let status = reported(&facts).status;
            let accepting = warning(&status.awaiting_acceptance[0], contract).expect("a warning");
            for text in [ready(&status).2, &accepting] {
                assert!(text.contains("restart deployment/coredns"), "{text}");
            }
            accept_all(&mut facts);
        }
        assert_eq!(outcome(&facts).0, "apply", "case {number}");
    }
    let with_reboot = format!("{NO_FORWARDING}\n---\n{ENV}");
    let staged = member(joined("worker"), "", &with_reboot);
    assert_eq!(awaited(&staged), [""; 0], "the reboot restarts CoreDNS");
}

#[test]
fn only_the_revert_of_an_unproven_change_takes_a_resolver_from_core_dns_at_once() {
    let direct = |servers: &[u8]| {
        let servers: Vec<String> = servers
            .iter()
            .map(|number| format!("{{address: 192.0.2.{number}}}"))
            .collect();
        format!(
            "{NO_FORWARDING}\n---\n{{apiVersion: v1alpha1, kind: ResolverConfig, nameservers: [{}]}}",
            servers.join(", ")
        )
    };
    let off = NO_FORWARDING.to_owned();
    let no_resolver = "machine: {features: {hostDNS: {$patch: delete}}}".to_owned();
    // Columns: the proven patch, the unproven one, the next one, and the acceptance.
    #[rustfmt::skip]
    let cases = [
        (direct(&[1]), direct(&[1, 2]), direct(&[1]), None),
        (direct(&[1]), direct(&[1, 2]), direct(&[1, 3]), None),
        (direct(&[1]), direct(&[1, 2]), direct(&[3, 4]), Some("nameServers=192.0.2.3,192.0.2.4")),
        (direct(&[1]), direct(&[1, 2]), off.clone(), Some("nameServers=(none)")),
        (off.clone(), String::new(), off.clone(), None),
        (String::new(), SYSCTL.to_owned(), off, Some("hostDNS=off")),
        (String::new(), SYSCTL.to_owned(), no_resolver, Some("hostDNS=off")),
    ];
    for (proven, unproven, next, want) in cases {
        let mut facts = member(joined("worker"), &proven, &unproven);
        facts.machine.status = Some(super::undone::sent(&facts).report.status);
        let facts = member(facts.machine, &unproven, &next);
        assert_eq!(
            awaited(&facts),
            Vec::from_iter(want),
            "{unproven} to {next}"
        );
    }
}
