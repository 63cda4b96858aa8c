//! Tests new subnets of the kubelet and of etcd against the addresses of their machine [accept-risky-changes].

use super::undone::sent;
use super::upkeep::{SYSCTL, joined, member, outcome, spec, upkeep};
use super::*;
use crate::config::risks::subnet_lists_of_boot;
use crate::node::controllers::Subnets;
use ichor_crds::Acceptance;
use ichor_crds::conditions::OUTSIDE_SUBNETS;
use ichor_machineconfig::Config;

/// The dialled address, that of another link, a VIP, and one in the pod network.
const LIVE: [&str; 4] = ["10.5.0.1", "10.7.0.1", "10.8.0.100", "10.244.0.1"];

fn kubelet(subnets: &str) -> String {
    format!("machine: {{kubelet: {{nodeIP: {{validSubnets: [{subnets}]}}}}}}")
}

/// Reads the addresses as the reconciler does, and returns whether the machine waits for `outsideSubnets`.
fn is_held(facts: &mut Facts) -> bool {
    if needs_subnet_check(facts) {
        upkeep(facts).addresses = Some(LIVE.map(|text| text.parse().expect("an address")).into());
    }
    let Plan::Report(report) = plan(facts) else {
        return false;
    };
    let mut awaited = report.status.awaiting_acceptance.iter();
    awaited.any(|change| change.setting == Acceptance::OUTSIDE_SUBNETS)
}

#[test]
fn a_new_list_must_select_an_address() {
    for (subnets, want) in [
        ("10.5.0.0/24", false),
        ("10.7.0.1", false),
        ("10.5.1.0/24", true),
        ("10.244.0.0/16", true),
        ("'!10.7.0.0/24'", true),
        ("10.0.0.0/8, '!10.7.0.0/24'", false),
        ("10.5.0.0/24, '!10.5.0.1'", true),
        ("'!10.5.0.1', 10.5.0.0/24", false),
    ] {
        let etcd = |field| format!("cluster: {{etcd: {{{field}: [{subnets}]}}}}");
        for patch in [
            kubelet(subnets),
            etcd("advertisedSubnets"),
            etcd("listenSubnets"),
        ] {
            let mut facts = member(joined("controlplane"), "", &patch);
            assert_eq!(is_held(&mut facts), want, "{patch}");
        }
    }
}

#[test]
fn the_addresses_of_the_same_change_count() {
    let link =
        |fields: &str| format!("{{apiVersion: v1alpha1, kind: LinkConfig, name: eth1, {fields}}}");
    let address = |text: &str| link(&format!("addresses: [{{address: {text}/24}}]"));
    let vip = "{apiVersion: v1alpha1, kind: Layer2VIPConfig, name: 10.8.0.100, link: eth0}";
    let bare = "{apiVersion: v1alpha1, kind: LinkConfig, name: eth1, mtu: 9000}";
    let dhcp = "{apiVersion: v1alpha1, kind: DHCPv4Config, name: eth1}";
    for (before, after, subnets, want) in [
        ("", address("10.9.0.1").as_str(), "10.9.0.0/24", false),
        (
            &address("10.7.0.1"),
            &address("10.9.0.1"),
            "10.7.0.0/24",
            true,
        ),
        ("", &address("10.5.0.9"), "10.5.0.1", true),
        (vip, vip, "10.8.0.0/24", true),
        ("", dhcp, "10.9.0.0/24", false),
        ("", bare, "10.9.0.0/24", true),
        ("", bare, "fd00::/64", false),
        (dhcp, dhcp, "10.9.0.0/24", true),
    ] {
        let patch = format!("{}\n---\n{after}", kubelet(subnets));
        let mut facts = member(joined("controlplane"), before, &patch);
        assert_eq!(is_held(&mut facts), want, "{before} to {patch}");
    }
}

#[test]
fn an_acceptance_a_revert_and_another_setting_pass() {
    let wrong = kubelet("10.5.1.0/24");
    let mut facts = member(joined("worker"), "", &wrong);
    spec(&mut facts).accept = vec![Acceptance::new(
        Acceptance::OUTSIDE_SUBNETS,
        "validSubnets=10.5.1.0/24",
    )];
    assert!(!is_held(&mut facts));
    assert_eq!(outcome(&facts).0, "apply");

    let other = kubelet("10.7.0.0/24");
    let mut changed = joined("worker");
    changed.status = Some(sent(&member(changed.clone(), &wrong, &other)).report.status);
    assert!(!needs_subnet_check(&member(
        changed.clone(),
        &other,
        &wrong
    )));
    assert!(is_held(&mut member(
        changed,
        &other,
        &kubelet("10.5.2.0/24")
    )));

    let both = wrong.replacen("{kubelet", "{sysctls: {vm.x: '1'}, kubelet", 1);
    for patch in [&both, SYSCTL] {
        assert!(!needs_subnet_check(&member(
            joined("worker"),
            &wrong,
            patch
        )));
    }
}

#[test]
fn a_revert_to_the_subnet_of_another_link_passes() {
    let other = kubelet("10.7.0.0/24");
    let dialled = kubelet("10.5.0.0/24");
    let mut changed = joined("worker");
    changed.status = Some(
        sent(&member(changed.clone(), &other, &dialled))
            .report
            .status,
    );
    assert!(!is_held(&mut member(changed.clone(), &dialled, &other)));
    let wrong = kubelet("10.5.2.0/24");
    assert!(is_held(&mut member(changed, &dialled, &wrong)));
}

#[test]
fn a_boot_is_judged_by_the_lists_that_talos_uses() {
    let lists =
        "nodeIP: {validSubnets: [10.5.1.0/24]}}}\ncluster: {etcd: {listenSubnets: [10.5.1.0/24]}}";
    for (role, flags, is_staged, want) in [
        ("controlplane", "", false, "listenSubnets validSubnets"),
        ("worker", "", false, "validSubnets"),
        ("worker", "node-ip: 10.5.0.1", false, ""),
        ("worker", "", true, ""),
    ] {
        let text = format!("machine: {{type: {role}, kubelet: {{extraArgs: {{{flags}}}, {lists}");
        let running = Config::parse(&text).expect("a configuration");
        let mut machine = joined(role);
        machine.status.get_or_insert_default().reboot = is_staged.then(Box::default);
        let judged = subnet_lists_of_boot(&machine, &running, None);
        let fields: Vec<_> = judged.iter().map(|list| list.field).collect();
        assert_eq!(fields.join(" "), want, "{text}");
    }
}

#[test]
fn an_accepted_list_without_an_address_stays_a_warning() {
    let wrong = kubelet("10.5.1.0/24");
    let accepted = |machine, runs| {
        let mut facts = member(machine, runs, &wrong);
        spec(&mut facts).accept = vec![Acceptance::new(
            Acceptance::OUTSIDE_SUBNETS,
            "validSubnets=10.5.1.0/24",
        )];
        facts
    };
    let mut machine = joined("worker");
    machine.status = Some(sent(&accepted(machine.clone(), "")).report.status);
    for (read, is_warned) in [
        (Subnets::WithoutAddress(vec!["validSubnets"]), true),
        (Subnets::Unread, true),
        (Subnets::NoProblemFound, false),
    ] {
        let mut facts = accepted(machine.clone(), &wrong);
        assert!(needs_subnets(&facts), "{read:?}");
        facts.subnets = Some(read);
        machine.status = Some(reported(&facts).status);
        assert_eq!(condition_of(&machine, OUTSIDE_SUBNETS).is_some(), is_warned);
    }
    assert!(!needs_subnets(&accepted(joined("worker"), &wrong)));
}
