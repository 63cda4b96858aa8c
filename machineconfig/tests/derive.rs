//! A configuration plus the patch that is derived for another one has the meaning of that one [adopt-what-runs].

#![allow(
    clippy::unwrap_used,
    reason = "lints treat test helpers as product code"
)]

use crate::common::{golden, oracle};
use ichor_machineconfig::{
    CONTRACTS, Config, Keys, Merging, Patch, Secrets, Setting, derive, diff, patch_text, sample,
};
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use proptest::test_runner::RngSeed;

/// Patches of the kinds that people have.
const PATCHES: [&str; 20] = [
    "machine: {sysctls: {vm.swappiness: '0', net.core.somaxconn: '4096'}}",
    "machine: {certSANs: [api.example.com]}",
    "machine: {nodeLabels: {rack: r7, empty: ''}}",
    "machine: {nodeLabels: {$patch: delete}}",
    "machine: {features: {hostDNS: {forwardKubeDNSToHost: false}, kubePrism: {port: 7446}}}",
    "machine: {features: {kubePrism: {$patch: delete}}}",
    "machine: {kubelet: {extraArgs: {rotate-server-certificates: 'true'}, extraConfig: {maxPods: 0, evictionHard: {memory.available: 1Gi}}}}",
    "machine: {kubelet: {extraMounts: [{destination: /var/a, type: bind, source: /var/a, options: [bind, rshared]}]}}",
    "machine: {network: {interfaces: [{interface: eth0, dhcp: false, addresses: [192.0.2.7/24], vlans: [{vlanId: 7}]}], nameservers: [192.0.2.53]}}",
    "machine: {install: {wipe: true, diskSelector: {size: '>= 100GB'}}}",
    "machine: {files: [{path: /var/a, op: create, permissions: 0o644, content: \" two\\n\\tlines \\n\\n\"}]}",
    "machine: {registries: {mirrors: {'*': {endpoints: ['https://mirror.example.com']}}, config: {r.example.com: {auth: {username: a, password: b}}}}}",
    "machine: {systemDiskEncryption: {state: {provider: luks2, keys: [{slot: 0, nodeID: {}}]}}}",
    "cluster: {apiServer: {admissionControl: [{name: PodSecurity, configuration: {exemptions: {namespaces: [storage]}}}]}}",
    "cluster: {apiServer: {auditPolicy: {apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: None}]}}}",
    "cluster: {proxy: {disabled: true}, network: {cni: {name: none}}, discovery: {registries: {kubernetes: {disabled: false}}}}",
    "{apiVersion: v1alpha1, kind: HostnameConfig, auto: 'off', hostname: rack2-a}",
    "{apiVersion: v1alpha1, kind: VolumeConfig, name: EPHEMERAL, provisioning: {maxSize: 40GiB, diskSelector: {match: system_disk}}}",
    "{apiVersion: v1alpha1, kind: LinkConfig, name: eth1, addresses: [{address: 198.51.100.7/24}], routes: [{gateway: 198.51.100.1}]}",
    "{apiVersion: v1alpha1, kind: ResolverConfig, $patch: delete}",
];

fn configuration() -> impl Strategy<Value = Config> {
    let patches = subsequence(&PATCHES[..], 0..8);
    (select(CONTRACTS), any::<bool>(), patches).prop_map(|(contract, role, patches)| {
        let base = sample(contract, role).unwrap();
        let patches = patches.into_iter().map(|it| Patch::parse(it).unwrap());
        patches.fold(base, |config, it| it.apply(&config).unwrap_or(config))
    })
}

fn patched(config: Config, settings: &[Setting], merging: Merging) -> Config {
    if settings.is_empty() {
        return config;
    }
    let text = patch_text(settings);
    let result = Patch::parse(&text).and_then(|patch| patch.apply_skipping(config, merging));
    result.map_err(|error| format!("{error}\n{text}")).unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(25), ..ProptestConfig::default() })]

    /// The settings are spread over two patches, in any order.
    #[test]
    fn a_configuration_plus_the_derived_patch_equals_the_original(base in configuration(), target in configuration(), bits: u64, contract in prop::sample::select(CONTRACTS)) {
        let merging = Merging::of(contract);
        let settings = derive(&base, &target, merging).into_iter().enumerate();
        let (first, second): (Vec<_>, Vec<_>) = settings.partition(|(at, _)| bits >> (at % 64) & 1 == 0);
        let parts = [first, second].map(|part| part.into_iter().map(|it| it.1).collect::<Vec<_>>());
        let result = parts.iter().fold(base, |config, part| patched(config, part, merging));
        prop_assert!(result.same_meaning(&target), "{:?}", diff(&result, &target));
        prop_assert_eq!(derive(&result, &target, merging), []);
    }
}

/// The corpus has every field of Talos's types, as Talos's own patcher sets it [let-talos-judge].
#[test]
fn every_result_of_talos_is_derived_and_undone() {
    let golden = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden");
    let bases =
        format!("{golden}/v1.9/worker-default.yaml,{golden}/v1.13/controlplane-default.yaml");
    let corpus = oracle(&["corpus", "--seed", "25", "--bases", &bases], b"");
    let cases = corpus.as_array().unwrap().iter().filter_map(|case| {
        let [base, result] = ["base", "result"].map(|it| Config::parse(case[it].as_str()?).ok());
        let has_main = |it: &Config| it.documents()[0].kind() == "v1alpha1";
        // Talos writes an enumeration without a value in a form that it cannot read.
        let fits =
            |it: &Config| has_main(it) && !it.to_yaml().contains("(0)") && !has_plugin_twice(it);
        base.filter(fits).zip(result.filter(fits))
    });
    let (mut count, mut wrong) = (0, Vec::new());
    for (base, result) in cases {
        count += 1;
        for (from, to) in [(&base, &result), (&result, &base)] {
            for merging in [Merging::of("v1.14"), Merging::TALOSCTL] {
                let settings = derive(from, to, merging);
                let differences = diff(&patched(from.clone(), &settings, merging), to);
                wrong.extend(differences.into_iter().map(|it| it.to_string()));
            }
        }
    }
    assert!(count > 1_000, "{count} cases");
    assert_eq!(wrong, [""; 0]);
}

/// No strategic merge patch gives such a list, because it merges the items. Adoption blocks such a machine.
fn has_plugin_twice(config: &Config) -> bool {
    let plugins = &config.documents()[0].value()["cluster"]["apiServer"]["admissionControl"];
    let plugins = plugins.as_array().into_iter().flatten();
    let mut names = std::collections::HashSet::new();
    !plugins
        .map(|it| it["name"].as_str().unwrap_or_default())
        .all(|name| names.insert(name))
}

fn settings(patch: &str) -> Vec<Setting> {
    let base = sample("v1.11", true).unwrap();
    derive(
        &base,
        &Patch::parse(patch).unwrap().apply(&base).unwrap(),
        Merging::of("v1.11"),
    )
}

#[test]
fn a_patch_has_only_what_differs() {
    for (patch, want) in [
        (
            "cluster: {apiServer: {certSANs: [a]}}",
            "cluster:\n  apiServer:\n    certSANs:\n    - a\n",
        ),
        // New machines keep the labels of their specs.
        (
            "machine: {nodeLabels: {$patch: delete}}",
            "machine:\n  nodeLabels:\n    node.kubernetes.io/exclude-from-external-load-balancers:\n      $patch: delete\n",
        ),
        (
            "{apiVersion: v1alpha1, kind: LinkConfig, name: a, addresses: [{address: 192.0.2.1/24}]}",
            "apiVersion: v1alpha1\nkind: LinkConfig\nname: a\naddresses:\n- address: 192.0.2.1/24\n",
        ),
        ("machine: {certSANs: [], install: {disk: /dev/sda}}", ""),
    ] {
        assert_eq!(patch_text(&settings(patch)), want);
    }
}

/// [never-show-secrets]
#[test]
fn secrets_are_recognized() {
    let secret = [
        "machine: {registries: {config: {r.example.com: {auth: {username: a, password: b}}}}}",
        "machine: {registries: {config: {r.example.com: {tls: {clientIdentity: {crt: YQ==, key: Yg==}}}}}}",
        "machine: {registries: {mirrors: {docker.io: {endpoints: ['https://a:b@mirror.example.com']}}}}",
        "machine: {network: {interfaces: [{interface: wg0, wireguard: {privateKey: a}}]}}",
        "machine: {network: {interfaces: [{interface: eth0, vip: {ip: 192.0.2.1, hcloud: {apiToken: a}}}]}}",
        "machine: {systemDiskEncryption: {state: {provider: luks2, keys: [{slot: 0, static: {passphrase: a}}]}}}",
        "machine: {env: {ANYTHING: a}}",
        "machine: {files: [{path: /var/a, op: create, content: a}]}",
        "machine: {install: {extraKernelArgs: ['siderolink.api=grpc://example.com?jointoken=a']}}",
        "machine: {install: {extraKernelArgs: [talos.config.inline=a]}}",
        "machine: {pods: [{kind: Pod}]}",
        "cluster: {inlineManifests: [{name: a, contents: b}]}",
        "cluster: {extraManifests: ['https://example.com/a.yaml?signature=b']}",
        "cluster: {extraManifestHeaders: {Authorization: a}}",
        "cluster: {apiServer: {extraArgs: {oidc-client-secret: a}}}",
        "{apiVersion: v1alpha1, kind: ExtensionServiceConfig, name: a, environment: [B=c]}",
        "{apiVersion: v1alpha1, kind: RegistryAuthConfig, name: r.example.com, auth: a}",
        "{apiVersion: v1alpha1, kind: SideroLinkConfig, apiUrl: 'https://example.com'}",
        "{apiVersion: v1alpha1, kind: EtcFileConfig, name: a, contents: b}",
        "cluster: {scheduler: {config: {profiles: [{pluginConfig: [{name: A, args: {password: a}}]}]}}}",
        "cluster: {scheduler: {config: {profiles: [{pluginConfig: [{name: A, args: {db: {pw: 1234}}}]}]}}}",
        "cluster: {scheduler: {config: {profiles: [{pluginConfig: [{name: A, args: {key: a}}]}]}}}",
        "cluster: {scheduler: {config: {profiles: [{pluginConfig: [{name: A, args: {url: 'https://example.com/a1b2'}}]}]}}}",
        "cluster: {scheduler: {config: {profiles: [{pluginConfig: [{name: A, args: [-p, a]}]}]}}}",
        "cluster: {scheduler: {config: {extenders: [{args: {a: b}}]}}}",
        "machine: {kubelet: {credentialProviderConfig: {providers: [{args: [a]}]}}}",
        "machine: {kubelet: {extraConfig: {profiles: [{pluginConfig: [{args: {a: b}}]}]}}}",
        "{apiVersion: v1alpha1, kind: KubeSchedulerConfig, config: {profiles: [{pluginConfig: [{args: {password: a}}]}]}}",
    ];
    let public = [
        "machine: {registries: {mirrors: {docker.io: {endpoints: ['https://mirror.example.com']}}}}",
        "machine: {kubelet: {extraConfig: {registerWithTaints: [{key: a, effect: NoSchedule}]}}}",
        "machine: {install: {extraKernelArgs: [console=ttyS0]}}",
        "machine: {features: {kubernetesTalosAPIAccess: {enabled: true, allowedRoles: ['os:admin']}}}",
        "cluster: {apiServer: {auditPolicy: {rules: [{level: None, resources: [{resources: [secrets]}]}]}}}",
        "cluster: {scheduler: {config: {profiles: [{pluginConfig: [{name: A, args: {defaultConstraints: [{topologyKey: a/b}]}}]}]}}}",
        "{apiVersion: v1alpha1, kind: KubeSchedulerConfig, config: {profiles: [{pluginConfig: [{args: {a: [{key: b, operator: In}]}}]}]}}",
    ];
    for (patches, want) in [(&secret[..], true), (&public[..], false)] {
        for patch in patches {
            let found: Vec<_> = settings(patch).iter().map(Setting::may_be_secret).collect();
            assert_eq!(found, [want], "{patch}");
        }
    }
}

#[test]
fn the_bundle_is_taken_from_a_control_plane() {
    for contract in CONTRACTS {
        let config = |role| golden(&format!("{contract}/{role}-default.yaml"));
        let bundle = |role| Keys::bundle_in(&Config::parse(&config(role)).unwrap());
        let keys = |text: &str| Keys::of_bundle(&Secrets::parse(text).unwrap());
        let want = keys(&golden(&format!("{contract}/secrets.yaml")));
        assert_eq!(keys(&bundle("controlplane").unwrap()), want, "{contract}");
        assert!(bundle("worker").is_err(), "{contract}");
    }
}
