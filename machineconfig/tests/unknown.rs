//! Tests settings that Ichor does not know [keep-unknown-documents] [name-unknown-settings].

use ichor_machineconfig::{
    Allowed, CONTRACTS, Concealed, Config, Error, Patch, derive, diff, hidden_texts, sample,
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
            &with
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
                newest.as_ref().is_none_or(|it| it.0 <= minor),
                "{contract}: {newest:?}"
            );
            assert!(minor < 12 || newest.is_some());
        }
    }
    let prism = config("{KIND KubePrismConfig, port: 1, readinessCheck: true}");
    let want = [
        (14, "document KubePrismConfig"),
        (15, "KubePrismConfig: readinessCheck"),
    ];
    assert_eq!(
        prism.newer_settings(),
        want.map(|(minor, path)| (minor, path.to_owned()))
    );
}
