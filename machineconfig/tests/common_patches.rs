//! Patches of the kinds that people commonly have.

#![allow(
    clippy::unwrap_used,
    reason = "the lints treat test helpers as product code"
)]

use ichor_machineconfig::{CONTRACTS, Circumstances, Concealed, Config, Patch, findings, sample};
use serde_json::{Value, json};

fn document(kind: &str, fields: &str) -> String {
    format!("{{apiVersion: v1alpha1, kind: {kind}, {fields}}}")
}

/// [patch-like-talos]: deletions in the main document come first, wherever they are written.
#[test]
fn what_is_deleted_and_set_again_is_replaced() {
    let base =
        "machine: {time: {servers: [a]}, network: {interfaces: [{interface: eth0, mtu: 9000}]}}";
    let base = Config::parse(base).unwrap();
    let (delete, set) = (
        "machine: {time: {servers: {$patch: delete}}}",
        "machine: {time: {servers: [b]}}",
    );
    let item = "machine: {network: {interfaces: [{interface: eth0, $patch: delete}, {interface: eth0, dhcp: true}]}}";
    let (servers, links) = ("/machine/time/servers", "/machine/network/interfaces");
    for (text, field, want, earlier) in [
        (format!("{delete}\n---\n{set}"), servers, json!(["b"]), None),
        (format!("{set}\n---\n{delete}"), servers, json!(["b"]), None),
        (
            item.to_owned(),
            links,
            json!([{"interface": "eth0", "dhcp": true}]),
            Some(json!([])),
        ),
    ] {
        let value = |patch: &Patch| {
            let patched = patch.apply(&base).unwrap();
            patched.documents()[0].value().pointer(field).cloned()
        };
        let patch = Patch::parse(&text).unwrap();
        assert_eq!(value(&patch), Some(want), "{text}");
        assert_eq!(
            value(&patch.with_deletions_last().unwrap()),
            earlier,
            "{text}"
        );
    }
    for text in [delete, set] {
        assert!(Patch::parse(text).unwrap().with_deletions_last().is_none());
    }
}

/// Returns what is forbidden for a control plane. `case` has further fields of the patch, and the other circumstances.
fn forbidden(contract: &str, text: &str, case: &Value) -> String {
    let mut spec = case.clone();
    spec["clusterRef"] = json!({"name": "prod"});
    let cluster = json!({
        "endpoint": "https://10.5.0.2:6443", "talosVersion": contract, "kubernetesVersion": "v1.36.1",
        "secretsBundleRef": {"name": "prod"}, "kubernetesAccess": "bundle", "network": case["network"],
    });
    let cluster = serde_json::from_value(cluster).unwrap();
    let trial = Patch::parse(text).unwrap().try_on_sample(contract, true);
    let found = trial.unwrap().unwrap().forbidden(&Circumstances {
        patch: &serde_json::from_value(spec).unwrap(),
        cluster: case["early"].is_null().then_some(&cluster),
        has_hostname: case["named"] == true,
        may_read_bundle: case["admin"] == true,
    });
    let lines = found.into_iter();
    let lines = lines.map(|it| format!("{}: {}", it.field, it.remedy.unwrap_or_default()));
    lines.collect::<Vec<_>>().join("\n")
}

#[test]
fn some_protected_fields_are_allowed_in_some_circumstances() {
    let pods = "cluster: {network: {podSubnets: [10.70.0.0/16, 'fd00:70::/56']}}";
    let append = "- {op: add, path: /cluster/network/podSubnets/-, value: 'fd00:70::/56'}";
    let own = || json!({"network": {"podCIDRs": ["10.70.0.0/16", "fd00:70::/56"]}});
    let name = document("HostnameConfig", "auto: 'off', hostname: edge-1");
    let one = json!({"machines": ["a"]});
    let access = "machine: {features: {kubernetesTalosAPIAccess: {enabled: true, allowedRoles: [os:reader]}}}";
    let secret = json!({"name": "s"});
    #[rustfmt::skip]
    let cases = [
        ("v1.13", pods, own(), ""),
        ("v1.13", pods, json!({"early": true}), ""),
        ("v1.13", pods, json!({}), r#"before the cluster has machines: network: {podCIDRs: ["10.70.0.0/16", "fd00:70::/56"]}"#),
        ("v1.13", "cluster: {network: {dnsDomain: lab.test}}", json!({}), r#"network: {dnsDomain: "lab.test"}"#),
        ("v1.13", "cluster: {network: {serviceSubnets: [10.96.0.0/12], dnsDomain: cluster.local}}", own(), ""),
        ("v1.13", "cluster: {network: {podSubnets: [10.244.0.0/16]}}", own(), r#"{podCIDRs: ["10.244.0.0/16"]}"#),
        ("v1.13", "cluster: {network: {podSubnets: {$patch: delete}}}", json!({"early": true}), "of the TalosCluster instead"),
        ("v1.13", "cluster: {controllerManager: {extraArgs: {cluster-cidr: '10.70.0.0/16,fd00:70::/56'}}}", own(), ""),
        ("v1.13", pods, json!({"secretRef": secret}), "of the TalosCluster instead"),
        ("v1.11", append, json!({"network": {"podCIDRs": ["10.244.0.0/16", "fd00:70::/56"]}}), "of the TalosCluster instead"),
        ("v1.14", &document("KubeNetworkConfig", "podSubnets: [10.70.0.0/16, 'fd00:70::/56']"), own(), ""),
        ("v1.13", &name, json!({"target": one}), ""),
        ("v1.11", "machine: {network: {hostname: edge-1}}", json!({"target": one}), ""),
        ("v1.13", &name, json!({}), "list exactly one machine in spec.target.machines"),
        ("v1.13", &name, json!({"target": {"machines": ["a", "b"]}}), "list exactly one machine in spec.target.machines"),
        ("v1.13", &name, json!({"target": one, "named": true}), "remove the one that it has"),
        ("v1.13", &name, json!({"target": one, "secretRef": secret}), "from the Secret to a spec.patch"),
        ("v1.13", "machine: {kubelet: {extraArgs: {hostname-override: a}}}", json!({"target": one}), "of the TalosMachine instead"),
        ("v1.13", access, json!({"admin": true}), ""),
        ("v1.14", &document("KubeTalosAPIAccessConfig", "allowedRoles: [os:reader]"), json!({"admin": true}), ""),
        ("v1.13", access, json!({}), "with the secrets bundle of the cluster"),
        ("v1.13", access, json!({"admin": true, "secretRef": secret}), "who grants the access"),
        ("v1.13", "machine: {token: a}", json!({"admin": true}), "machine.token: "),
    ];
    for (contract, text, case, want) in cases {
        let found = forbidden(contract, text, &case);
        let is_right = found.ends_with(want) && found.is_empty() == want.is_empty();
        assert!(is_right, "{text} {case}: {found}");
    }
}

#[test]
fn safeguards_of_the_api_can_only_be_switched_on() {
    for contract in CONTRACTS {
        for field in ["rbac", "apidCheckExtKeyUsage"] {
            for (value, want) in [("true", true), ("false", false)] {
                let text = format!("machine: {{features: {{{field}: {value}}}}}");
                let found = forbidden(contract, &text, &json!({"admin": true}));
                assert_eq!(found.is_empty(), want, "{contract} {text}");
            }
        }
    }
}

#[test]
fn host_names_and_api_access_are_judged_as_in_talos() {
    let hostname = |fields: &str| document("HostnameConfig", fields);
    let access = "machine: {features: {kubernetesTalosAPIAccess: {enabled: true}}}";
    for (control_plane, text, want) in [
        (false, hostname("auto: 'off', hostname: a.example.com"), ""),
        (false, hostname("hostname: a"), "set auto: \"off\""),
        (false, hostname("auto: 'off', hostname: .a"), "1 to 63"),
        (true, access.to_owned(), ""),
        (false, access.to_owned(), "on a worker"),
        (
            false,
            document(
                "KubeSpanEndpointsConfig",
                "extraAnnouncedEndpoints: ['192.0.2.7:51820']",
            ),
            "",
        ),
    ] {
        let base = sample("v1.13", control_plane).unwrap();
        let found = findings(&Patch::parse(&text).unwrap().apply(&base).unwrap());
        let found: String = found.into_iter().map(|it| it.text).collect();
        let is_right = found.contains(want) && found.is_empty() == want.is_empty();
        assert!(is_right, "{text}: {found}");
    }
}

/// [never-show-secrets]
#[test]
fn values_from_a_secret_are_hidden_where_others_are_shown() {
    let text = "machine: {sysctls: {a: new, b: up}, kubelet: {extraConfig: {pin: 4711}}, certSANs: ['FD00:0::7/64']}";
    let concealed = Concealed::of([&Patch::parse(text).unwrap()]);
    let old = Config::parse("machine: {sysctls: {a: old, b: up, c: x}}").unwrap();
    let new = "machine: {sysctls: {a: new, b: down, c: z}, kubelet: {extraConfig: {pin: 4711}}}";
    let found = concealed.diff(&old, &Config::parse(new).unwrap());
    let mut found: Vec<_> = found.iter().map(ToString::to_string).collect();
    found.sort();
    let want = [
        "machine.kubelet.extraConfig.pin: (none) -> (hidden)",
        "machine.sysctls.a: (hidden) -> (hidden)",
        "machine.sysctls.b: (hidden) -> down",
        "machine.sysctls.c: x -> z",
    ];
    assert_eq!(found, want);
    let message = concealed.message("link \"new\" has fd00::7; set up a new one");
    assert_eq!(message, "link (hidden) has (hidden); set up a new one");

    for text in [
        "machine: {registries: {config: {a: {auth: {password:hunter2}}}}}",
        "{apiVersion: v1alpha1, kind: hunter2}",
        "machine: {env: {hunter2: [a]}}",
    ] {
        let error = Patch::parse(text).err().unwrap().without_names();
        assert!(
            error.contains("line 1") && !error.contains("hunter2"),
            "{error}"
        );
    }
}
