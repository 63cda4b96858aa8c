//! Compares moves with the answers of Talos's library (`answers.json`), which has validated the configurations before and after, and has listed the
//! accessors whose values differ. See "Answers of Talos" in `docs/development.md`.

use super::{cluster_file, file, moved, options};
use crate::config::configuration::{Objects, hash};
use crate::config::target::applies;
use ichor_crds::{TalosConfigPatch, TalosMachine};
use ichor_machineconfig::Secrets;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// Names, the parts that stay in the old format, and patches.
#[rustfmt::skip]
const CASES: &[(&str, &[&str], &str)] = &[
    ("nothing", &[], "machine: {sysctls: {vm.swappiness: '1'}}"),
    ("kubelet", &[], "machine: {kubelet: {image: 'registry.example.com/kubelet:v1.35.2', clusterDNS: [10.96.0.9], extraArgs: {v: '2'}, extraConfig: {maxPods: 200}, defaultRuntimeSeccompProfileEnabled: false, disableManifestsDirectory: true, credentialProviderConfig: {kind: CredentialProviderConfig}}}"),
    ("node", &[], "machine: {nodeLabels: {rack: r7, node.kubernetes.io/exclude-from-external-load-balancers: {$patch: delete}}, nodeAnnotations: {a: b}, nodeTaints: {c: 'd:NoSchedule'}, kubelet: {registerWithFQDN: true, skipNodeRegistration: true, nodeIP: {validSubnets: [192.0.2.0/24]}}}\ncluster: {allowSchedulingOnControlPlanes: true}"),
    ("resolver", &[], "machine: {network: {nameservers: [192.0.2.53], searchDomains: [example.com], disableSearchDomain: true}, features: {hostDNS: {forwardKubeDNSToHost: false, resolveMemberNames: true}, kubePrism: {enabled: true, port: 7446}}}"),
    ("install", &[], "machine: {install: {disk: /dev/vdb, image: 'registry.example.com/installer:v1.14.0', wipe: true, grubUseUKICmdline: true, legacyBIOSSupport: false}}"),
    ("selector", &[], "machine: {install: {diskSelector: {model: 'QEMU*', size: '>= 10GB'}}}"),
    ("api-server", &[], "cluster: {controlPlane: {localAPIServerPort: 6444}, apiServer: {certSANs: [b.example.com], env: {A: b}, extraArgs: {v: '2'}, resources: {requests: {cpu: '1'}}, auditPolicy: {kind: Policy, rules: [{level: None}]}, admissionControl: [{name: PodSecurity, configuration: {exemptions: {namespaces: [storage]}}}, {name: EventRateLimit, configuration: {kind: Configuration}}]}}"),
    ("authorizers", &[], "cluster: {apiServer: {admissionControl: {$patch: delete}, authorizationConfig: [{type: Node, name: first}, {type: Webhook, name: hook, webhook: {timeout: 3s}}, {type: RBAC, name: rbac}]}}"),
    ("components", &[], "cluster: {controllerManager: {extraArgs: {v: '2'}, env: {A: b}, resources: {limits: {memory: 1Gi}}}, scheduler: {extraArgs: {v: '3'}, config: {parallelism: 8}}, proxy: {mode: ipvs}, coreDNS: {image: 'registry.example.com/coredns:1'}}"),
    ("switched-off", &[], "machine: {features: {kubePrism: {enabled: false, port: 1}, hostDNS: {enabled: false, forwardKubeDNSToHost: false}}, controlPlane: {scheduler: {disabled: true}, controllerManager: {disabled: true}}}\ncluster: {proxy: {disabled: true}, coreDNS: {disabled: true}, discovery: {enabled: false}, network: {cni: {name: none}}}"),
    ("flannel", &[], "cluster: {network: {cni: {name: flannel, flannel: {extraArgs: [--iface=eth1], kubeNetworkPoliciesEnabled: true}}}, discovery: {enabled: true, registries: {kubernetes: {disabled: true}, service: {endpoint: 'https://discovery.example.com/'}}}}"),
    ("custom-cni", &[], "cluster: {extraManifests: ['https://example.com/a.yaml'], network: {cni: {name: custom, urls: ['https://example.com/cni.yaml']}}}"),
    ("ephemeral", &[], "machine: {systemDiskEncryption: {ephemeral: {provider: luks2, keys: [{slot: 0, nodeID: {}}]}}}\n---\n{apiVersion: v1alpha1, kind: VolumeConfig, name: EPHEMERAL, provisioning: {maxSize: 40GiB}}"),
    ("old-kubelet", &["kubelet"], "machine: {kubelet: {extraMounts: [{source: /var/a, destination: /var/a, type: bind}], extraArgs: {v: '2'}, nodeIP: {validSubnets: [192.0.2.0/24]}}}"),
    ("old-control-plane", &["api-server", "controller-manager", "scheduler", "proxy"], "cluster: {apiServer: {extraArgs: {oidc-client-id: a}}, scheduler: {extraVolumes: [{hostPath: /var/a, mountPath: /a}]}, proxy: {extraArgs: {v: '2'}}}"),
];

/// The starts of the differences that the format causes with any patch. Each is the same setting under another accessor, or is in the guide.
#[rustfmt::skip]
const OF_THE_FORMAT: &[&str] = &[
    // The Kubernetes registry, which is used only if both are true.
    r#"Cluster.Discovery.Enabled: "true" -> """#, r#"Cluster.Discovery.Registries.Kubernetes.Enabled: "" -> "true""#,
    r#"DiscoveryServiceConfigs[0].Name: "legacy" -> "default""#,
    // What Talos has added by itself is now written.
    "K8sAPIServerConfig.InjectDefaultAuthorizers", "K8sAPIServerConfig.UseAuthenticationConfig", "K8sProxyConfig.UseConfigFile",
    r#"K8sAuthorizerConfigs[0].Name: "" -> "node""#, r#"K8sAuthorizerConfigs[0].Type: "" -> "Node""#,
    r#"K8sAuthorizerConfigs[1].Name: "" -> "rbac""#, r#"K8sAuthorizerConfigs[1].Type: "" -> "RBAC""#,
    "K8sAuthenticationConfig.Configuration[anonymous]?", "K8sAuthenticationConfig.Configuration[anonymous][enabled]?", "K8sAuthenticationConfig.Configuration[jwt]?",
    "K8sAPIServerConfig.ExtraVolumes[0]", "Machine.Install.GrubUseUKICmdline", "Machine.Install.DiskMatchExpression",
    // See `RENAMED`.
    "Cluster.SecretboxEncryptionSecret", "K8sEtcdEncryptionConfig.", "Machine.Install.Disk:", "Machine.Install.Image", "Machine.Install.Zero", "UnattendedInstallConfig.",
];
/// Accessors whose old value must be in the new value of another one.
const RENAMED: [(&str, &str); 4] = [
    ("Cluster.SecretboxEncryptionSecret:", "[keys][0][secret]:"),
    ("Machine.Install.Disk:", "Config.VolumeSelector:"),
    ("Machine.Install.Image:", "Config.InstallerImage:"),
    ("Machine.Install.Zero:", "Config.VolumeWipe:"),
];
/// The accessors that Talos reads only on control planes.
#[rustfmt::skip]
const OF_CONTROL_PLANES: [&str; 9] = [
    "K8sAPIServerConfig.", "K8sAdmissionControlPluginConfigs", "K8sAuditPolicyConfig.", "K8sAuthorizerConfigs", "K8sControllerManagerConfig.",
    "K8sCoreDNSConfig.", "K8sFlannelCNIConfig.", "K8sProxyConfig.", "K8sSchedulerConfig.",
];

fn of_kind<K: DeserializeOwned>(text: &str, kind: &str) -> Vec<K> {
    let all: Vec<Value> = serde_saphyr::from_multiple(text).expect("YAML");
    let found = all.into_iter().filter(|it| it["kind"] == kind);
    found
        .map(|it| serde_json::from_value(it).expect(kind))
        .collect()
}

/// Renders the machine with a role as the controller does.
pub(super) fn render(text: &str, role: &str) -> String {
    let bundle = include_str!("../../../../machineconfig/tests/golden/v1.13/secrets.yaml");
    let mut machines: Vec<TalosMachine> = of_kind(text, "TalosMachine");
    machines.retain(|it| it.spec.identity.uuid == role);
    let machine = machines.remove(0);
    let mut patches: Vec<TalosConfigPatch> = of_kind(text, "TalosConfigPatch");
    patches.retain(|it| applies(&it.spec.cluster_ref, it.spec.target.as_ref(), &machine));
    let objects = Objects {
        machine,
        cluster: of_kind(text, "TalosCluster").remove(0),
        patches,
        storages: Vec::new(),
    };
    let config = objects.render_complete(None, &Secrets::parse(bundle).expect("a bundle"));
    config.expect(text).to_yaml()
}

#[test]
fn talos_accepts_the_results_and_reads_the_same_values() {
    let answers: Value = serde_json::from_str(include_str!("answers.json")).expect("JSON");
    let folder = std::env::var_os("ICHOR_CONFIGS").map(std::path::PathBuf::from);
    for (name, keep, patch) in CASES {
        let before = cluster_file("v1.13", &[patch]);
        let (files, report) = moved(&[file("all.yaml", &before)], &options(keep));
        assert_eq!(report.refusals, [""; 0], "{name}");
        for role in ["controlplane", "worker"] {
            let name = format!("{name}-{role}");
            let configs = [&before, &files[0].text].map(|it| render(it, role));
            if let Some(folder) = &folder {
                for (when, config) in ["before", "after"].iter().zip(&configs) {
                    std::fs::write(folder.join(format!("{name}.{when}.yaml")), config)
                        .expect("a file");
                }
                continue;
            }
            let answer = &answers[&name];
            assert_eq!(
                answer["sha256"],
                hash(&configs.concat()),
                "{name} needs a new answer"
            );
            assert_eq!(
                [&answer["before"], &answer["after"]],
                ["valid"; 2],
                "{name}"
            );
            let differences = answer["differences"].as_array().expect("a list");
            check(
                &name,
                &differences
                    .iter()
                    .filter_map(Value::as_str)
                    .collect::<Vec<_>>(),
            );
        }
    }
}

pub(super) fn check(name: &str, differences: &[&str]) {
    for text in differences {
        let is_in = |starts: &[&str]| starts.iter().any(|it| text.starts_with(it));
        let is_unused = name.ends_with("worker") && is_in(&OF_CONTROL_PLANES);
        assert!(is_unused || is_in(OF_THE_FORMAT), "{name}: {text}");
    }
    let find = |part: &str| differences.iter().find(|it| it.contains(part));
    // A selector takes precedence over the disk.
    let has_selector = find("DiskMatchExpression").is_some();
    for (old, new) in RENAMED {
        let value = find(old).and_then(|it| it.split('"').nth(1));
        if let Some(value) = value.filter(|_| !(has_selector && old.contains("Disk"))) {
            assert!(
                find(new).is_some_and(|it| it.contains(value)),
                "{name}: {old}"
            );
        }
    }
    let key = find("[keys][0][name]:");
    assert!(key.is_none_or(|it| it.ends_with("\"key2\"")), "{name}");
}
