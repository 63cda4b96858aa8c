//! Adopts the generator's configurations after the edits that people make, and then migrates and validates the folder [adopt-what-runs]
//! [migrate-with-proof].

use super::Files;
use crate::actions::cluster::adopt::{Adoption, write_files};
use crate::actions::config::validate::{self, Severity};
use ichor_core::config::configuration::Objects;
use ichor_core::config::target::applies;
use ichor_core::migration::{Options, PARTS, Report, changed_settings};
use ichor_core::setup::adopt::{self, Input, Member, Plan, Stored};
use ichor_crds::{AccessMode, BootImage, MachineIdentity, TalosConfigPatch, TalosMachine};
use ichor_machineconfig::{CONTRACTS, Config, Patch, Secrets, Weight, findings};
use ichor_webhook::Settings;
use kube::ResourceExt as _;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::net::IpAddr;
use std::path::Path;

/// Machines as bits. The first two are control planes.
const ALL: u8 = 0b1111;
const CONTROL_PLANES: u8 = 0b0011;
const WORKERS: u8 = 0b1100;
const SECRET: &str = "hunter2";
const NAMED_IN_DOCUMENT: &str = "machine: {features: {stableHostname: {$patch: delete}}}\n---\n{apiVersion: v1alpha1, kind: HostnameConfig, hostname: mNUMBER}";

/// An edit is a patch, or the path of a field to delete. `NUMBER` is that of the machine.
#[rustfmt::skip]
const EDITS: &[&str] = &[
    "cluster: {network: {cni: {name: none}}}",
    "cluster: {allowSchedulingOnControlPlanes: true}",
    "cluster: {allowSchedulingOnControlPlanes: false}",
    "cluster: {scheduler: {config: {profiles: [{pluginConfig: [{name: PodTopologySpread, args: {defaultingType: List}}]}]}}}",
    "cluster: {scheduler: {config: {profiles: [{pluginConfig: [{name: Own, args: {password: hunter2}}]}]}}}",
    "cluster.discovery.registries",
    "machine.install.grubUseUKICmdline",
    "machine.kubelet.disableManifestsDirectory",
    "machine.features.stableHostname",
    "cluster.clusterName",
    "cluster.proxy.image",
    "cluster.apiServer.admissionControl",
    "cluster.apiServer.auditPolicy",
    "cluster.apiServer.certSANs",
    "cluster.apiServer.disablePodSecurityPolicy",
    "cluster.discovery",
    "cluster.proxy",
    "cluster.scheduler.image",
    "machine.features.hostDNS",
    "machine.features.kubePrism",
    "machine.features.kubePrism.port",
    "machine.install",
    "machine.install.disk",
    "machine.install.wipe",
    "machine.kubelet.defaultRuntimeSeccompProfileEnabled",
    "machine.network",
    "machine.nodeLabels",
    "cluster: {clusterName: home}",
    "cluster: {proxy: {disabled: true}, coreDNS: {disabled: true}}",
    "cluster: {proxy: {extraArgs: {metrics-bind-address: '0.0.0.0:10249'}}}",
    "cluster: {discovery: {enabled: false}}",
    "cluster: {discovery: {registries: {kubernetes: {disabled: false}}}}",
    "cluster: {discovery: {registries: {service: {disabled: false, endpoint: 'https://discovery.example.com/'}}}}",
    "cluster: {network: {cni: {name: custom, urls: ['https://example.com/cni.yaml']}}}",
    "cluster: {apiServer: {certSANs: [api.example.com]}}\nmachine: {certSANs: [api.example.com]}",
    "cluster: {apiServer: {extraArgs: {oidc-client-id: a}}}",
    "cluster: {apiServer: {admissionControl: [{name: PodSecurity, configuration: {defaults: {enforce: privileged}, exemptions: {namespaces: [a]}}}]}}",
    "cluster: {controllerManager: {extraArgs: {bind-address: 0.0.0.0}, env: {A: hunter2}}}",
    "machine: {features: {kubePrism: {enabled: false}}}",
    "machine: {features: {kubePrism: {enabled: true, port: 7446}}}",
    "machine: {features: {hostDNS: {enabled: true, forwardKubeDNSToHost: false}}}",
    "machine: {features: {kubernetesTalosAPIAccess: {enabled: true, allowedRoles: ['os:admin'], allowedKubernetesNamespaces: [a]}}}",
    "machine: {features: {kubernetesTalosAPIAccess: {enabled: false}}}",
    "machine: {features: {stableHostname: true}}\n---\n{apiVersion: v1alpha1, kind: HostnameConfig, $patch: delete}",
    "machine: {network: {hostname: mNUMBER}}\n---\n{apiVersion: v1alpha1, kind: HostnameConfig, $patch: delete}",
    "{apiVersion: v1alpha1, kind: HostnameConfig, auto: 'off', hostname: mNUMBER}",
    NAMED_IN_DOCUMENT,
    "machine: {network: {nameservers: [192.0.2.53], disableSearchDomain: true}, kernel: {}}",
    "machine: {install: {diskSelector: {serial: SNUMBER}}}",
    "machine: {install: {extraKernelArgs: [net.ifnames=0], grubUseUKICmdline: false}}",
    "machine: {kubelet: {extraMounts: [{source: /var/a, destination: /var/a, type: bind}]}}",
    "machine: {kubelet: {extraConfig: {maxPods: 200}, nodeIP: {validSubnets: [10.5.0.0/24]}}, nodeLabels: {rack: rNUMBER}}",
    "machine: {registries: {config: {r.example.com: {auth: {username: a, password: hunter2}}}}}",
    "{apiVersion: v1alpha1, kind: VolumeConfig, name: EPHEMERAL, provisioning: {maxSize: 40GiB}}",
    "machine: {features: {hostDNS: {$patch: delete}}}\n---\n{apiVersion: v1alpha1, kind: ResolverConfig, hostDNS: {enabled: true}}",
];

/// The settings that may change, each with the starts of the edits that allow it. An older contract omits some by itself.
#[rustfmt::skip]
const FORCED: [(&str, &[&str]); 8] = [
    ("machine.features.rbac", &["v1.9", "v1.10", "v1.11"]),
    ("machine.features.apidCheckExtKeyUsage", &["v1.9", "v1.10", "v1.11"]),
    ("UnattendedInstallConfig: grubUseUKICmdline", &["v1.9", "v1.10", "v1.11", "machine.install", "machine: {install: {extraKernelArgs"]),
    ("UnattendedInstallConfig: provisioning.diskSelector.match", &["machine.install"]),
    ("KubeClusterConfig: clusterName", &["cluster.clusterName"]),
    ("KubeProxyConfig: image", &["cluster.proxy"]),
    ("the Kubernetes registry of discovery", &["cluster.discovery"]),
    ("the kubelet's folder for static Pods", &["machine.kubelet.disableManifestsDirectory"]),
];

/// What a person does about a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Remedy {
    KeepsOldIfPossible,
    RemovesField,
}

fn golden(contract: &str, file: &str) -> String {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/machineconfig/tests/golden");
    std::fs::read_to_string(format!("{folder}/{contract}/{file}.yaml")).expect("a file")
}

/// Returns a machine with those of its edits that Talos accepts.
fn member(index: u8, contract: &str, edits: &[(&str, u8)]) -> Member {
    let role = if CONTROL_PLANES >> index & 1 == 1 {
        "controlplane"
    } else {
        "worker"
    };
    let mut config =
        Config::parse(&golden(contract, &format!("{role}-default"))).expect("a configuration");
    for (edit, _) in edits
        .iter()
        .filter(|(_, machines)| machines >> index & 1 == 1)
    {
        let text = if edit.contains(' ') {
            edit.replace("NUMBER", &index.to_string())
        } else {
            let keys = edit.rsplit('.');
            keys.fold("{$patch: delete}".to_owned(), |inner, key| {
                format!("{{{key}: {inner}}}")
            })
        };
        let edited = Patch::parse(&text)
            .expect(edit)
            .apply_skipping(config.clone(), ichor_machineconfig::Merging::TALOSCTL);
        let is_valid = |config: &Config| {
            findings(config)
                .iter()
                .all(|finding| finding.weight < Weight::Dependent)
        };
        config = edited.ok().filter(is_valid).unwrap_or(config);
    }
    let address = IpAddr::from([10, 5, 0, 2 + index]);
    Member {
        name: format!("m{index}"),
        address,
        addresses: vec![address],
        identity: MachineIdentity {
            uuid: format!("4c4c4544-0042-3510-8052-b4c04f46313{index}"),
            serial: format!("S{index}"),
            macs: vec![format!("02:00:0a:05:00:0{index}")],
        },
        talos_version: "v1.14.1".to_owned(),
        image: BootImage::default(),
        factory: None,
        system_disk: Some("/dev/sda".to_owned()),
        config,
    }
}

fn adopted(members: &[Member], secrets: &Secrets) -> Plan {
    let input = Input {
        cluster: "demo",
        namespace: "ichor-system",
        bundle: "demo-bundle",
        secrets,
        access: AccessMode::Bundle,
        members,
        stored: &Stored::default(),
        files: &[],
        only_adds: false,
        untested_talos: None,
    };
    let plan = adopt::plan(&input).expect("a plan");
    assert!(plan.blocked.is_empty(), "{:?}", plan.blocked);
    plan
}

/// Returns the objects of a machine in a folder, with the texts from their Secrets.
fn objects_in(folder: &Path, member: &Member) -> Objects {
    fn all<K: DeserializeOwned>(objects: &[Value], kind: &str) -> Vec<K> {
        let found = objects.iter().filter(|object| object["kind"] == kind);
        found
            .map(|object| K::deserialize(object).expect(kind))
            .collect()
    }
    let sources = validate::read(&[folder.to_owned()]).expect("files");
    let texts = sources.iter().flat_map(|source| &source.text);
    let objects: Vec<Value> = texts
        .flat_map(|text| serde_saphyr::from_multiple::<Value>(text).expect("YAML"))
        .collect();
    let mut machines = all::<TalosMachine>(&objects, "TalosMachine").into_iter();
    let machine = machines
        .find(|machine| machine.name_any() == member.identity.uuid)
        .expect("a machine");
    let mut patches = all::<TalosConfigPatch>(&objects, "TalosConfigPatch");
    patches.retain(|patch| {
        applies(
            &patch.spec.cluster_ref,
            patch.spec.target.as_ref(),
            &machine,
        )
    });
    for secret in all::<Value>(&objects, "Secret") {
        for patch in patches
            .iter_mut()
            .filter(|patch| secret["metadata"]["name"] == patch.name_any())
        {
            secret["stringData"]["patch"]
                .as_str()
                .expect("a text")
                .clone_into(&mut patch.spec.patch);
        }
    }
    Objects {
        machine,
        cluster: all(&objects, "TalosCluster").remove(0),
        patches,
        storages: Vec::new(),
    }
}

/// Returns what fails `validate --strict`.
async fn mistakes(folder: &Path) -> Vec<String> {
    let sources = validate::read(&[folder.to_owned()]).expect("files");
    let report = validate::validate(&sources, Settings::new("ichor-system"))
        .await
        .expect("a report");
    assert_eq!(report.count(Severity::Error), 0, "{report:#?}");
    report
        .findings
        .into_iter()
        .map(|finding| finding.text)
        .collect()
}

/// Does what a refusal says.
fn follow(refusal: &str, remedy: Remedy, plan: &mut Plan, options: &mut Options) {
    let part = PARTS
        .iter()
        .find(|part| refusal.ends_with(&format!("--keep-old {}", part.name)));
    if let (Some(part), Remedy::KeepsOldIfPossible) = (part, remedy) {
        options.keep_old.push(part);
        return;
    }
    let (label, why) = refusal.split_once("): ").expect(refusal);
    assert!(why.contains("remove"), "{refusal}");
    let setting = why.split(' ').next().expect("a path");
    let (parent, field) = setting.rsplit_once('.').expect(refusal);
    let mut patches = plan.patches.iter_mut();
    let patch = patches
        .find(|patch| label.ends_with(&format!(" {}", patch.object.name_any())))
        .expect(refusal);
    let text = patch
        .secret
        .as_mut()
        .map_or(&mut patch.object.spec.patch, |secret| &mut secret.text);
    let mut documents: Vec<Value> = serde_saphyr::from_multiple(text).expect("YAML");
    for document in &mut documents {
        // The field may be in a section that is deleted.
        let mut keys = parent.split('.').chain([field]);
        let mut section = document;
        while let Some(key) = keys.next().filter(|key| section.get(key).is_some()) {
            if key == field || section[key].get("$patch").is_some() {
                section.as_object_mut().expect("a section").remove(key);
                break;
            }
            section = &mut section[key];
        }
    }
    let texts: Vec<String> = documents.iter().map(Value::to_string).collect();
    *text = texts.join("\n---\n");
}

/// Returns the refusals that a person has met on the way.
fn check(contract: &str, edits: &[(&str, u8)], remedy: Remedy) -> Vec<String> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime");
    let secrets = Secrets::parse(&golden(contract, "secrets")).expect("a bundle");
    let members = [0, 1, 2, 3].map(|index| member(index, contract, edits));
    let mut adoption = Adoption {
        plan: adopted(&members, &secrets),
        bundle: None,
    };
    let mut options = Options {
        contract: "v1.14".to_owned(),
        from: None,
        keep_old: Vec::new(),
        role: None,
        kubernetes_version: None,
    };
    let mut refusals = Vec::new();
    let (temporary, files, report) = loop {
        let temporary = tempfile::tempdir().expect("a folder");
        write_files(temporary.path(), &adoption).expect("files");
        let mut report = Report::default();
        let files =
            Files::plan(&[temporary.path().to_owned()], &options, &mut report).expect("a plan");
        assert!(!format!("{report:?}").contains(SECRET), "{report:?}");
        let Some(refusal) = report.refusals.first() else {
            break (temporary, files, report);
        };
        let why = refusal
            .split_once("(TalosConfigPatch ")
            .expect(refusal)
            .1
            .to_owned();
        assert!(
            !refusals.contains(&why),
            "the advice does not work: {refusal}"
        );
        follow(refusal, remedy, &mut adoption.plan, &mut options);
        refusals.push(why);
    };
    assert_eq!(report.obstacles, [""; 0]);
    let folder = temporary.path();
    let before = members.each_ref().map(|member| {
        objects_in(folder, member)
            .render(Some(&member.config), &secrets)
            .expect("a configuration")
    });
    let known = runtime.block_on(mistakes(folder));
    files.write().expect("files");
    let found = runtime.block_on(mistakes(folder));
    assert!(found.len() <= known.len(), "{known:#?} {found:#?}");
    let plain = std::fs::read_to_string(folder.join("config-patches.yaml")).unwrap_or_default();
    assert!(!plain.contains(SECRET), "{plain}");
    for (member, old) in members.iter().zip(&before) {
        let update = objects_in(folder, member)
            .update(old, &secrets)
            .expect(&plain);
        assert_eq!(update.risks.keys, [""; 0]);
        let new = Config::parse(update.rendered.text()).expect("a configuration");
        assert!(update.rendered.text().contains("kind: KubeNodeConfig"));
        for setting in changed_settings(old, &new) {
            let mut causes = edits.iter().map(|(edit, _)| *edit).chain([contract]);
            let starts = FORCED
                .iter()
                .find(|row| row.0 == setting)
                .map_or(&[][..], |row| row.1);
            let is_forced = causes.any(|cause| starts.iter().any(|start| cause.starts_with(start)));
            assert!(
                is_forced && report.has_exceptions,
                "{}: {setting}\n{plain}",
                member.name
            );
        }
    }
    refusals
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 16, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn what_is_adopted_is_migrated_or_refused_with_advice_that_works(
        contract in select(&CONTRACTS[..5]),
        edits in prop::collection::vec((select(EDITS), prop_oneof![select(&[ALL, CONTROL_PLANES, WORKERS][..]), 1..ALL]), 1..9),
        remedy in select(&[Remedy::KeepsOldIfPossible, Remedy::RemovesField][..]),
    ) {
        check(contract, &edits, remedy);
    }
}

#[test]
#[rustfmt::skip]
fn the_patches_of_hand_written_clusters_need_no_edit() {
    let scheduling = "cluster: {allowSchedulingOnControlPlanes: true}";
    let named = "machine: {network: {hostname: mNUMBER}}";
    let omitted: Vec<_> = EDITS[5..11].iter().map(|edit| (*edit, ALL)).collect();
    let cases: [(&str, &[(&str, u8)]); 6] = [
        ("v1.13", &[(EDITS[0], CONTROL_PLANES), (scheduling, ALL), (EDITS[3], CONTROL_PLANES), (EDITS[4], 0b0001)]),
        ("v1.13", &omitted),
        ("v1.11", &omitted),
        ("v1.11", &[("machine.features.stableHostname", ALL), (named, 0b0001), (NAMED_IN_DOCUMENT, 0b0110)]),
        ("v1.13", &[(scheduling, 0b1001), ("machine: {install: {diskSelector: {serial: SNUMBER}}}", 0b0111)]),
        ("v1.12", &[("machine.install", WORKERS), ("cluster.discovery", ALL), ("machine.features.kubePrism", 0b0110)]),
    ];
    for (contract, edits) in cases {
        assert_eq!(check(contract, edits, Remedy::RemovesField), [""; 0], "{edits:?}");
    }
}
