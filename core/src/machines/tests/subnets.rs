//! Tests new subnets of the kubelet and of etcd against the addresses of their machine [accept-risky-changes].

use super::undone::sent;
use super::upkeep::{SYSCTL, joined, member, outcome, spec, upkeep};
use super::*;
use crate::HasConditions as _;
use crate::config::links::{Address, Link, Network};
use crate::config::risks::subnet_lists_of_boot;
use crate::last_change::LastChange;
use crate::talos::controllers::Subnets;
use ichor_crds::Acceptance;
use ichor_crds::conditions::OUTSIDE_SUBNETS;
use ichor_machineconfig::Config;

/// The network of the machine. `eth2` and `bond0` have no carrier, and `eth3` is switched off.
fn live() -> Network {
    let addresses = [
        ("10.5.0.1", Some("eth0")),
        ("10.7.0.1", Some("eth1")),
        ("10.8.0.100", Some("eth0")),
        ("10.244.0.1", Some("cni0")),
        ("10.100.0.6", Some("eth0")),
        ("10.12.0.1", Some("eth2")),
        ("10.13.0.1", Some("eth3")),
        ("10.14.0.1", Some("unlisted")),
        ("169.254.0.7", Some("eth0")),
        ("fdae:41e4:649b:9303::7", Some("siderolink")),
        ("203.0.113.8", None),
    ];
    let addresses = addresses.map(|(ip, link)| Address {
        ip: ip.parse().expect("an address"),
        link: link.map(str::to_owned),
    });
    let links = [
        ("eth0", "ichor0", Some(true)),
        ("eth1", "lan", Some(true)),
        ("eth2", "spare", Some(false)),
        ("eth3", "", None),
        ("bond0", "", Some(false)),
    ];
    let links = links.map(|(name, alias, has_carrier)| Link {
        name: name.to_owned(),
        aliases: vec![alias.to_owned()],
        has_carrier,
        ..Link::default()
    });
    Network {
        addresses: addresses.into(),
        links: Some(links.into()),
    }
}

fn kubelet(subnets: &str) -> String {
    format!("machine: {{kubelet: {{nodeIP: {{validSubnets: [{subnets}]}}}}}}")
}

/// Reads the addresses as the reconciler does, and returns whether the machine waits for `outsideSubnets`.
fn is_held(facts: &mut Facts) -> bool {
    if needs_subnet_check(facts) {
        upkeep(facts).addresses = Some(live());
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
        ("10.100.0.0/24", true),
        ("10.12.0.0/24", true),
        ("10.13.0.0/24", true),
        ("10.14.0.0/24", false),
        ("169.254.0.0/16", true),
        ("'fdae::/16'", true),
        ("203.0.113.0/24", true),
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
fn an_address_on_a_missing_link_holds_a_later_list() {
    let link = "{apiVersion: v1alpha1, kind: LinkConfig, name: enp9s0, addresses: [{address: 10.9.0.5/24}]}";
    let patch = format!("{}\n---\n{link}", kubelet("10.9.0.0/24"));
    assert!(is_held(&mut member(joined("worker"), link, &patch)));
}

/// Returns whether each list selects an address when the machine boots the `next` configuration.
fn boots(running: &str, next: &str, live: &Network) -> bool {
    let [running, next] = [running, next].map(|text| Config::parse(text).expect(text));
    let lists = subnet_lists_of_boot(
        &joined("controlplane"),
        &LastChange::default(),
        &running,
        Some(&next),
    );
    assert!(!lists.is_empty(), "nothing was judged");
    lists.iter().all(|list| list.selects_any(live))
}

#[test]
fn a_static_address_needs_a_link_with_a_carrier() {
    let main = |interface: &str| {
        format!(
            "machine: {{kubelet: {{nodeIP: {{validSubnets: [10.9.0.0/24, 10.12.0.0/24]}}}}, network: {{interfaces: [{{interface: eth0, dhcp: true}}, {interface}]}}}}"
        )
    };
    let old = |fields: &str| main(&format!("{{{fields}, addresses: [10.9.0.5/24]}}"));
    let vlan = |parent: &str, address: &str| {
        main(&format!(
            "{{interface: {parent}, vlans: [{{vlanId: 9, addresses: [{address}]}}]}}"
        ))
    };
    let none = main("");
    let new = |kind: &str, fields: &str| {
        format!(
            "{none}\n---\n{{apiVersion: v1alpha1, kind: {kind}, {fields}, addresses: [{{address: 10.9.0.5/24}}]}}"
        )
    };
    let card = |name: &str| new("LinkConfig", &format!("name: {name}"));
    let bond = |member: &str| new("BondConfig", &format!("name: bond0, links: [{member}]"));
    let aliased = |name: &str| {
        let alias =
            "{apiVersion: v1alpha1, kind: LinkAliasConfig, name: spare, selector: {match: 'true'}}";
        format!("{}\n---\n{alias}", card(name))
    };
    let unplugged = main("{deviceSelector: {driver: igb}, addresses: [10.12.0.1/24]}");
    #[rustfmt::skip]
    let cases = [
        ("a carrier", &none, card("eth1"), true),
        ("a carrier, by its alias", &none, card("lan"), true),
        ("no carrier", &none, card("eth2"), false),
        ("no carrier, by its alias", &none, card("spare"), false),
        ("no carrier, in the main document", &none, old("interface: eth2"), false),
        ("a missing link", &none, card("enp9s0"), false),
        ("a link that stays missing", &card("enp9s0"), card("enp9s0"), false),
        ("a link that is switched on", &none, card("eth3"), true),
        ("a link that is switched off", &none, new("LinkConfig", "name: eth1, up: false"), false),
        ("a new alias", &none, aliased("spare"), true),
        ("an old alias", &aliased("spare"), aliased("spare"), false),
        ("a new alias of another link", &none, aliased("eth2"), false),
        ("a selector", &none, old("deviceSelector: {driver: igb}"), true),
        ("a selector whose address shows its link", &unplugged, unplugged.clone(), false),
        ("a new dummy link", &none, new("DummyLinkConfig", "name: own"), true),
        ("a new bond in the main document", &none, old("interface: bond1, bond: {interfaces: [eth1]}"), true),
        ("an old bond without a carrier", &bond("eth2"), bond("eth2"), false),
        ("a bond with other members", &bond("eth2"), bond("eth1"), true),
        ("a new VLAN", &none, vlan("eth1", "10.9.0.5/24"), true),
        ("a new VLAN of a missing link", &none, vlan("enp9s0", "10.9.0.5/24"), false),
        ("a new VLAN of a new bond", &none, vlan("bond1, bond: {interfaces: [eth1]}", "10.9.0.5/24"), true),
        ("a new VLAN document", &none, new("VLANConfig", "name: shop, vlanID: 9, parent: lan"), true),
        ("a new VLAN document of a missing link", &none, new("VLANConfig", "name: shop, vlanID: 9, parent: enp9s0"), false),
        ("a missing link beside a new alias", &none, aliased("enp9s0"), false),
        ("a VLAN that Talos may have renamed", &vlan("lan", "10.9.0.5/24"), vlan("lan", "10.9.0.5/24"), true),
        ("an old VLAN of a missing link", &vlan("enp9s0", "10.9.0.5/24"), vlan("enp9s0", "10.9.0.5/24"), false),
        ("a VLAN address that Talos drops", &none, vlan("eth1", "10.9.0.5"), false),
    ];
    for (case, running, next, want) in cases {
        assert_eq!(boots(running, &next, &live()), want, "{case}");
    }
    let unread = Network {
        links: None,
        ..live()
    };
    assert!(boots(&none, &none, &unread));
    let missing = card("enp9s0").replace(", 10.12.0.0/24", "");
    assert!(boots(&missing, &missing, &unread));
}

#[test]
fn etcd_may_advertise_an_external_address_if_it_listens_on_another() {
    let advertised = "advertisedSubnets: [203.0.113.0/24]";
    let etcd = |fields: &str| format!("cluster: {{etcd: {{{fields}}}}}");
    let alone = etcd(advertised);
    let both = etcd(&format!("{advertised}, listenSubnets: [10.5.0.0/24]"));
    assert!(!is_held(&mut member(joined("controlplane"), "", &both)));
    assert!(is_held(&mut member(joined("controlplane"), &both, &alone)));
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
        machine.status.get_or_insert_default().staged = is_staged.then(Box::default);
        let judged = subnet_lists_of_boot(&machine, &LastChange::of(&machine), &running, None);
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
        facts.checks.subnets = Some(read);
        machine.status = Some(reported(&facts).status);
        assert_eq!(machine.condition(OUTSIDE_SUBNETS).is_some(), is_warned);
    }
    assert!(!needs_subnets(&accepted(joined("worker"), &wrong)));
}
