//! Tests settings that Ichor does not know [keep-unknown-documents] [name-unknown-settings].

use ichor_machineconfig::talos::releases::version::Minor;
use ichor_machineconfig::{
    Allowed, CONTRACTS, Concealed, Config, Error, Inventory, Merging, Patch, derive, diff,
    hidden_texts, sample,
};

/// Documents are separated by `|`, and `KIND` stands for `apiVersion` and `kind`.
fn text(short: &str) -> String {
    let documents = short.replace('|', "\n---\n");
    documents.replace("KIND", "apiVersion: v1alpha1, kind:")
}

#[allow(
    clippy::expect_used,
    reason = "lints treat test helpers as product code"
)]
fn config(short: &str) -> Config {
    Config::parse(&text(short)).expect(short)
}

#[test]
fn an_unknown_field_stays_with_its_parent() {
    #[rustfmt::skip]
    let cases: [(&str, &str, &str, &[&str]); 9] = [
        ("machine: {new: 0, type: worker}", "machine: {type: worker}", "machine: {new: 0, type: worker}", &[]),
        ("machine: {time: {new: [a]}}", "machine: {}", "machine: {time: {new: [a]}}", &[]),
        ("machine: {time: {new: 1, servers: [a]}}", "machine: {}", "machine: {time: {new: 1}}", &["machine.time.servers[0]"]),
        ("machine: {new: 1}", "machine: {new: 2}", "machine: {new: 2}", &["machine.new"]),
        // Items are recognized by their known fields, or by their keys.
        (
            "{KIND LinkConfig, name: a, routes: [{gateway: 10.0.0.1}, {gateway: 10.0.0.2, new: x}]}",
            "{KIND LinkConfig, name: a, routes: [{gateway: 10.0.0.2}]}",
            "{KIND LinkConfig, name: a, routes: [{gateway: 10.0.0.2, new: x}]}",
            &["LinkConfig a: routes[0].gateway"],
        ),
        (
            "machine: {network: {interfaces: [{interface: a, new: x}]}}",
            "machine: {network: {interfaces: [{interface: a, mtu: 9000}]}}",
            "machine: {network: {interfaces: [{interface: a, mtu: 9000, new: x}]}}",
            &["machine.network.interfaces[0].mtu"],
        ),
        (
            "{KIND LinkConfig, name: a, routes: [{gateway: 10.0.0.1, new: x}]}",
            "{KIND LinkConfig, name: a, routes: [{gateway: 10.0.0.2}]}",
            "{KIND LinkConfig, name: a, routes: [{gateway: 10.0.0.2}]}",
            &["LinkConfig a: routes[0].gateway", "LinkConfig a: routes[0].new"],
        ),
        // Nothing is kept silently in a protected field.
        ("{KIND EtcdCAConfig, new: x}", "{KIND EtcdCAConfig}", "{KIND EtcdCAConfig}", &["EtcdCAConfig: new"]),
        (
            "machine: {features: {kubernetesTalosAPIAccess: {new: x}}}", "machine: {features: {}}", "machine: {features: {}}",
            &["machine.features.kubernetesTalosAPIAccess.new"],
        ),
    ];
    for (current, rendered, sent, differences) in cases {
        let (current, rendered) = (config(current), config(rendered));
        let found = diff(&current, &rendered).into_iter().map(|it| it.path);
        assert_eq!(found.collect::<Vec<_>>(), differences, "{sent}");
        let kept = rendered.keep_unknown(&current).to_yaml();
        assert_eq!(kept, config(sent).to_yaml());
    }
}

/// [never-show-secrets]
#[test]
fn no_value_of_an_unknown_setting_is_shown() {
    let short = "machine: {new: 4711, kubelet: {image2: {tiger: true}}}|{KIND LinkConfig, name: a, new: tiger}|{KIND NewConfig, hostname: tiger, pin: 4711}";
    let with = config(short);
    let other = config(&short.replace("4711", "4712").replace("tiger", "tigers"));
    let mut reader = Concealed::default();
    reader.reveal(&Patch::parse_allowing(&text(short), &Allowed::all()).unwrap());
    let shown = format!(
        "{:?} {:?} {:?} {}",
        reader.diff(&config("machine: {}"), &with),
        reader.diff(&other, &with),
        with.unknown_settings(),
        with.clone().hide_unknown().to_yaml()
    );
    assert!(
        !shown.contains("471") && !shown.contains("tiger"),
        "{shown}"
    );
    assert_eq!(reader.diff(&other, &with).len(), 5);
    assert!(hidden_texts(&with).contains(&("new", "tiger".to_owned())));
    assert!(
        derive(
            &config("machine: {kubelet: {}}|{KIND LinkConfig, name: a}"),
            &with,
            Merging::TALOSCTL
        )
        .is_empty()
    );
}

#[test]
fn a_patch_may_have_the_unknown_settings_that_it_names() {
    let allowed = Allowed::named(
        "machine.new,\n NewConfig LinkConfig.routes.new, UserVolumeConfig.filesystem.type",
    );
    let apply = |base: &str, patch: &str| {
        Patch::parse_allowing(&text(patch), &allowed)?.apply(&config(base))
    };
    #[rustfmt::skip]
    let cases = [
        ("machine: {new: {a: 1}}", "machine: {new: {b: 2}}", "machine: {new: {a: 1, b: 2}}"),
        ("{KIND NewConfig, a: 1}", "{KIND NewConfig, b: 2}", "{KIND NewConfig, a: 1, b: 2}"),
        ("machine: {}", "{KIND LinkConfig, name: a, routes: [{new: 1}]}", "machine: {}|{KIND LinkConfig, name: a, routes: [{new: 1}]}"),
        ("machine: {}", "{KIND UserVolumeConfig, name: a, filesystem: {type: newfs}}", "machine: {}|{KIND UserVolumeConfig, name: a, filesystem: {type: newfs}}"),
        ("machine: {old: 1}", "[{op: add, path: /machine/new, value: 2}]", "machine: {old: 1, new: 2}"),
    ];
    for (base, patch, want) in cases {
        assert_eq!(
            apply(base, patch).map(|it| it.to_yaml()),
            Ok(config(want).to_yaml()),
            "{patch}"
        );
    }
    for patch in [
        "machine: {neww: 1}",
        "cluster: {new: 1}",
        "[{op: add, path: /machine/neww, value: 2}]",
    ] {
        assert!(
            matches!(apply("machine: {}", patch), Err(Error::UnknownField { .. })),
            "{patch}"
        );
    }
    assert!(Patch::parse("machine: {new: 1}").is_err());
}

#[test]
fn a_default_configuration_has_nothing_newer_than_its_contract() {
    for (minor, contract) in (9..).zip(CONTRACTS) {
        for is_control_plane in [false, true] {
            let config = sample(contract, is_control_plane).unwrap();
            assert_eq!(config.unknown_settings(), []);
            let newest = config.newer_settings().into_iter().max();
            assert!(
                newest
                    .as_ref()
                    .is_none_or(|it| it.0.minor <= Minor::new(1, minor)),
                "{contract}: {newest:?}"
            );
            assert!(minor < 12 || newest.is_some());
        }
    }
    let prism = config("{KIND KubePrismConfig, port: 1, readinessCheck: true}");
    let want = [
        ("v1.14", "document KubePrismConfig"),
        ("v1.15", "KubePrismConfig: readinessCheck"),
    ];
    assert_eq!(
        newer(&prism),
        want.map(|(release, path)| format!("{path} {release}"))
    );
}

fn newer(config: &Config) -> Vec<String> {
    let settings = config.newer_settings().into_iter();
    settings
        .map(|(since, path)| format!("{path} {since}"))
        .collect()
}

#[test]
fn a_setting_has_the_release_of_its_field_or_of_its_value() {
    for (text, want) in [
        ("BondConfig, name: a, primary: eth0", "v1.15"),
        (
            "ContainerConfig, name: a, security: {machinedAccess: true}",
            "v1.14",
        ),
        ("UserVolumeConfig, name: a, volumeType: tmpfs", "v1.15"),
        (
            "UserVolumeConfig, name: a, volumeType: disk, provisioning: {grow: true}",
            "v1.15",
        ),
        ("UserVolumeConfig, name: a, volumeType: disk", "v1.12"),
        (
            "EtcFileConfig, name: iscsi/iscsid.conf, contents: x",
            "v1.14.8",
        ),
    ] {
        let newest = config(&format!("{{KIND {text}}}"))
            .newer_settings()
            .into_iter()
            .max();
        assert_eq!(newest.unwrap().0.to_string(), want, "{text}");
    }
}

/// [corrections-wait]
#[test]
fn a_learned_setting_keeps_the_value_of_the_machine() {
    const DOMAINS: &str = "ResolverConfig: searchDomains.domains";
    const SCOPE: &str = "LinkConfig a: addresses.scope";
    let empty = "ResolverConfig, searchDomains: {domains: []}";
    let one = "ResolverConfig, searchDomains: {domains: [a]}";
    let scoped = "LinkConfig, name: a, addresses: [{address: 10.0.0.2/24, scope: link}]";
    let plain = "LinkConfig, name: a, addresses: [{address: 10.0.0.2/24}]";
    for (runs, declared, path, want) in [
        (empty, "ResolverConfig", DOMAINS, empty),
        ("ResolverConfig", empty, DOMAINS, "ResolverConfig"),
        (empty, one, DOMAINS, one),
        ("ResolverConfig", one, DOMAINS, one),
        (empty, "ResolverConfig", SCOPE, "ResolverConfig"),
        (scoped, plain, SCOPE, scoped),
        (plain, scoped, SCOPE, scoped),
        (
            "DiskSMARTConfig",
            "ResolverConfig",
            "document DiskSMARTConfig",
            "ResolverConfig}\n---\n{KIND DiskSMARTConfig",
        ),
    ] {
        let [runs, declared, want] =
            [runs, declared, want].map(|text| config(&format!("{{KIND {text}}}")));
        let kept = declared.keep_settings(&runs, &[path.to_owned()]);
        assert_eq!(kept.to_yaml(), want.to_yaml());
    }
}

#[test]
fn an_empty_setting_differs_from_a_missing_one() {
    for (without, field, path) in [
        (
            "ResolverConfig",
            "searchDomains: {domains: []}",
            "ResolverConfig: searchDomains.domains",
        ),
        (
            "NetworkLinkIngressConfig, name: a",
            "destinationAddresses: []",
            "NetworkLinkIngressConfig a: destinationAddresses",
        ),
        (
            "ContainerConfig, name: a, image: b",
            "runAs: {uid: 0}",
            "ContainerConfig a: runAs.uid",
        ),
    ] {
        let with = config(&format!("{{KIND {without}, {field}}}"));
        let without = config(&format!("{{KIND {without}}}"));
        assert_eq!(with.empty_settings(), [path]);
        for (old, new) in [(&with, &without), (&without, &with)] {
            let paths: Vec<_> = diff(old, new).into_iter().map(|it| it.path).collect();
            assert_eq!(paths, [path]);
            assert!(
                !Inventory::of(new).since(&Inventory::of(old)).is_empty(),
                "{path}"
            );
        }
    }
}
