//! Tests hand-written configurations, which have the keys of their bundle in other places than the generator [protect-values].

use super::*;
use crate::config::{encryption, recipe};
use ichor_machineconfig::{Encryption, Issuers};
use proptest::prelude::*;
use serde_json::Value;

pub const OTHER_KEY: &str = "BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc=";
pub const ISSUER: &str = "{apiVersion: v1alpha1, kind: KubeServiceAccountConfig, issuer: {issuerURL: 'https://id.example.com'}}";
const ACCEPTED: &str = "{apiVersion: v1alpha1, kind: KubeServiceAccountConfig, accepted: {issuers: ['https://old.example.com'], audiences: [a]}}";
const NETWORK: &str = "cluster: {network: {$patch: delete}}\n---\n{apiVersion: v1alpha1, kind: KubeNetworkConfig, podSubnets: [10.244.0.0/16], serviceSubnets: [10.96.0.0/12]}";
const FLANNEL: &str =
    "{apiVersion: v1alpha1, kind: KubeFlannelCNIConfig, backendType: vxlan, backendPort: 4789}";
/// The documents of contract v1.14 that have old fields. A much-copied template for home labs has fields for the first four.
const MOVABLE: [&str; 7] = [
    "KubeAPIServerCAConfig",
    "KubeAggregatorCAConfig",
    "KubeServiceAccountConfig",
    "KubeClusterConfig",
    "DiscoveryIdentityConfig",
    "KubeNetworkConfig",
    "KubeEtcdEncryptionConfig",
];

pub fn bundle(contract: &str) -> Value {
    serde_saphyr::from_str(&golden(contract, "secrets")).expect("a bundle")
}

fn deletion(kind: &str) -> String {
    format!("{{apiVersion: v1alpha1, kind: {kind}, $patch: delete}}\n---\n")
}

/// Returns the patch that replaces these documents of contract v1.14 with the old fields.
fn in_fields(kinds: &[&str], file: &str) -> String {
    let bundle = bundle("v1.14");
    let certs = &bundle["certs"];
    let mut cluster = json!({});
    let mut text = String::new();
    for kind in kinds {
        match (*kind, file) {
            ("KubeAPIServerCAConfig", CP) => cluster["ca"] = certs["k8s"].clone(),
            ("KubeAPIServerCAConfig", _) => cluster["ca"]["crt"] = certs["k8s"]["crt"].clone(),
            ("KubeAggregatorCAConfig", CP) => {
                cluster["aggregatorCA"] = certs["k8saggregator"].clone();
            }
            ("KubeServiceAccountConfig", CP) => {
                cluster["serviceAccount"] = certs["k8sserviceaccount"].clone();
            }
            ("KubeEtcdEncryptionConfig", CP) => {
                cluster["secretboxEncryptionSecret"] =
                    bundle["secrets"]["secretboxencryptionsecret"].clone();
            }
            ("KubeClusterConfig", _) => {
                cluster["clusterName"] = json!("demo");
                cluster["controlPlane"]["endpoint"] = json!("https://10.5.0.2:6443");
            }
            ("DiscoveryIdentityConfig", _) => {
                cluster["id"] = bundle["cluster"]["id"].clone();
                cluster["secret"] = bundle["cluster"]["secret"].clone();
            }
            ("KubeNetworkConfig", _) => {
                cluster["network"]["podSubnets"] = json!(["10.244.0.0/16"]);
                text += &deletion("KubeFlannelCNIConfig");
            }
            _ => {}
        }
        text += &deletion(kind);
    }
    text + &json!({"cluster": cluster}).to_string()
}

/// Returns the patch that sets the providers. `KEY` is the key of the bundle.
pub fn providers(list: &str) -> String {
    let key = bundle("v1.14")["secrets"]["secretboxencryptionsecret"].to_string();
    let list = list.replace("KEY", &key).replace("OTHER", OTHER_KEY);
    let document = format!(
        "{{apiVersion: v1alpha1, kind: KubeEtcdEncryptionConfig, config: {{resources: [{{resources: [secrets], providers: [{list}]}}]}}}}"
    );
    deletion("KubeEtcdEncryptionConfig") + &document
}

/// A control plane of the template, whose key has another name.
pub fn template() -> Member {
    let renamed = providers("{secretbox: {keys: [{name: key1, secret: KEY}]}}, {identity: {}}");
    member(2, "v1.14", CP, &[&in_fields(&MOVABLE[..4], CP), &renamed])
}

/// Returns the objects of an adopted machine.
pub fn objects_of(plan: &Plan, index: usize) -> Objects {
    let machine = plan.machines[index].object.clone();
    let mut patches = stored(plan).patches;
    patches.retain(|patch| {
        applies(
            &patch.spec.cluster_ref,
            patch.spec.target.as_ref(),
            &machine,
        )
    });
    Objects {
        machine,
        cluster: plan.cluster.clone(),
        patches,
        storages: Vec::new(),
    }
}

pub fn patched(mut objects: Objects, text: &str) -> Objects {
    objects.patches.push(patches::trial_patch(
        &objects.cluster,
        &objects.machine,
        text.to_owned(),
    ));
    objects
}

/// Also checks the patches of an export, and that a patch changes nothing else.
pub fn adopted_without_keys_in_patches(members: &[Member]) -> Plan {
    let plan = adopted(members);
    let secrets = secrets(members);
    let mut texts: String = stored(&plan)
        .patches
        .into_iter()
        .map(|patch| patch.spec.patch)
        .collect();
    for (index, member) in members.iter().enumerate() {
        let objects = objects_of(&plan, index);
        texts.extend(recipe::of(&objects, &member.config, &secrets).map(|recipe| recipe.own));
        let objects = patched(objects, "machine: {sysctls: {vm.swappiness: '1'}}");
        for secrets in [&secrets, &Secrets::assumed_for(&member.config)] {
            let update = objects.update(&member.config, secrets).expect("an update");
            assert_eq!(update.differences.len(), 1, "{:?}", update.differences);
            assert_eq!(update.risks.keys, [""; 0]);
            let sent = Config::parse(update.rendered.text()).expect("a configuration");
            assert_eq!(
                objects.update(&sent, secrets).expect("an update").rendered,
                update.rendered
            );
        }
    }
    for sign in ["BEGIN", "LS0tLS1CRUdJTi", "secret:", "Secret:"] {
        assert!(!texts.contains(sign), "{sign}");
    }
    plan
}

/// Adopts a control plane and a worker without any patch, and checks the machines that join them.
fn check(case: &str, members: &[Member; 2]) {
    let mut plan = adopted_without_keys_in_patches(members);
    assert_eq!(names(&plan), [""; 0], "{case}");
    let runs = &members[0].config;
    let reported = encryption::report(runs);
    plan.machines[0]
        .object
        .status
        .get_or_insert_default()
        .encryption
        .clone_from(&reported);
    let exported = Secrets::parse(&secrets(members).to_yaml()).expect("a bundle");
    assert_eq!(
        Keys::of_bundle(&exported).hash(),
        Keys::of_config(runs).hash(),
        "{case}"
    );
    let secrets =
        encryption::secrets_for_joining(&exported, [&plan.machines[0].object].into_iter());
    let [control_plane, worker] = ["controlplane", "worker"].map(|role| {
        let first = newcomer(&plan, 9, role).render_first(&secrets).expect(case);
        Config::parse(first.text()).expect(case)
    });
    assert_eq!(
        Encryption::of(&control_plane),
        Encryption::of(runs),
        "{case}"
    );
    assert_eq!(Issuers::of(&control_plane), Issuers::of(runs), "{case}");
    assert_eq!(
        encryption::lacking(&control_plane, &reported.unwrap_or_default()),
        None,
        "{case}"
    );
    assert!(Encryption::of(&worker).is_empty(), "{case}");
    if let Some(folder) = std::env::var_os("ICHOR_CONFIGS") {
        for (name, config) in [
            ("adopted", runs),
            ("adopted-worker", &members[1].config),
            ("new", &control_plane),
            ("new-worker", &worker),
        ] {
            let file = format!("{}.{name}.yaml", case.replace(' ', "-"));
            std::fs::write(std::path::Path::new(&folder).join(file), config.to_yaml())
                .expect("a file");
        }
    }
}

#[test]
#[rustfmt::skip]
fn hand_written_layouts_are_adopted_and_new_control_planes_mean_the_same() {
    let old = bundle("v1.13");
    let identity = providers("{secretbox: {keys: [{name: key2, secret: KEY}]}}, {identity: {}}");
    let spare = json!({"cluster": {"secretboxEncryptionSecret": old["secrets"]["secretboxencryptionsecret"]}}).to_string();
    let own_ca = json!({"machine": {"acceptedCAs": [{"crt": old["certs"]["os"]["crt"]}]}}).to_string();
    let no_domain = "cluster: {network: {dnsDomain: {$patch: delete}}}";
    let cases: [(&str, &str, &[&str], &[&str]); 14] = [
        ("identity", "v1.14", &[&identity], &[]),
        ("old CAs", "v1.14", &[&in_fields(&MOVABLE[..2], CP)], &[&in_fields(&MOVABLE[..2], WORKER)]),
        ("template", "v1.14", &[&identity, &in_fields(&MOVABLE[..4], CP)], &[&in_fields(&MOVABLE[..4], WORKER)]),
        ("key1", "v1.14", &[&providers("{secretbox: {keys: [{name: key1, secret: KEY}]}}")], &[]),
        ("second key", "v1.14", &[&providers("{secretbox: {keys: [{name: key3, secret: OTHER}, {name: key2, secret: KEY}]}}")], &[]),
        ("only aesgcm", "v1.14", &[&providers("{aesgcm: {keys: [{name: a, secret: OTHER}]}}")], &[]),
        ("more resources", "v1.14", &[&identity.replace("[secrets]", "[secrets, configmaps]")], &[]),
        ("issuer", "v1.14", &[ISSUER], &[]),
        ("accepted issuers", "v1.14", &[ACCEPTED], &[]),
        ("network document", "v1.13", &[NETWORK], &[NETWORK]),
        ("network document with Flannel", "v1.13", &[NETWORK, FLANNEL], &[NETWORK]),
        ("no dnsDomain", "v1.13", &[no_domain], &[no_domain]),
        ("key on a worker", "v1.13", &[], &[&spare]),
        ("own CA accepted", "v1.13", &[&own_ca], &[&own_ca]),
    ];
    for (case, contract, control_plane, worker) in cases {
        println!("{case}");
        check(case, &[member(2, contract, CP, control_plane), member(3, contract, WORKER, worker)]);
    }
    check("template with key1", &[template(), member(3, "v1.14", WORKER, &[])]);
}

#[test]
fn other_settings_in_the_old_form_leave_new_machines_a_valid_configuration() {
    let install =
        deletion("UnattendedInstallConfig") + "machine: {install: {disk: /dev/sda, wipe: false}}";
    let cni = "cluster: {network: {dnsDomain: {$patch: delete}, cni: {name: custom, urls: ['https://example.com/cni.yaml']}}}";
    for (contract, patch) in [("v1.14", install.as_str()), ("v1.13", cni)] {
        let members = [member(2, contract, CP, &[patch])];
        let plan = adopted_without_keys_in_patches(&members);
        newcomer(&plan, 9, "controlplane")
            .render_first(&secrets(&members))
            .expect(patch);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn any_mixture_of_places_is_adopted(
        mut control_plane in prop::sample::subsequence(&MOVABLE[..], 0..=7),
        worker in prop::sample::subsequence(&MOVABLE[..], 0..=7),
    ) {
        // Talos needs the old endpoint beside the old service account.
        if control_plane.contains(&MOVABLE[2]) && !control_plane.contains(&MOVABLE[3]) {
            control_plane.push(MOVABLE[3]);
        }
        let members = [member(2, "v1.14", CP, &[&in_fields(&control_plane, CP)]), member(3, "v1.14", WORKER, &[&in_fields(&worker, WORKER)])];
        check(&format!("fields {}", control_plane.join(" ")), &members);
    }
}

#[test]
#[rustfmt::skip]
fn a_refusal_names_only_what_blocks_and_the_edit_that_mends_it() {
    let harmless = "machine: {features: {kubernetesTalosAPIAccess: {enabled: true, allowedRoles: ['os:reader'], allowedKubernetesNamespaces: [a]}}}";
    let foreign = json!({"cluster": {"acceptedCAs": [{"crt": bundle("v1.9")["certs"]["k8s"]["crt"]}]}}).to_string();
    let argument = "cluster: {apiServer: {extraArgs: {kubelet-certificate-authority: /a}}}";
    let other_key = format!("cluster: {{secretboxEncryptionSecret: {OTHER_KEY}}}");
    let renamed = providers("{secretbox: {keys: [{name: key1, secret: KEY}]}}");
    let cases: [(&str, &str, &[&str], &str); 9] = [
        ("v1.13", CP, &[&foreign, harmless], "in cluster.acceptedCAs. It accepts a CA that is not in the secrets bundle"),
        ("v1.13", CP, &["machine: {type: init}", harmless], "in machine.type. Set machine.type to controlplane"),
        ("v1.13", CP, &[argument, NETWORK], "in cluster.apiServer.extraArgs.kubelet-certificate-authority. No patch may"),
        ("v1.13", WORKER, &["cluster: {network: {podSubnets: [10.99.0.0/16]}}"], "in cluster.network.podSubnets. A cluster has one set"),
        ("v1.13", CP, &["cluster: {network: {$patch: delete}}"], "Add cluster.network with the subnets"),
        ("v1.13", WORKER, &[&other_key], "in cluster.secretboxEncryptionSecret. A worker does not use"),
        ("v1.13", CP, &[&other_key], "rename or remove no key"),
        ("v1.14", CP, &[&renamed, &in_fields(&MOVABLE[..4], CP)], "in KubeEtcdEncryptionConfig. The secrets bundle must have"),
        ("v1.14", CP, &[ISSUER], "ichor config bundle"),
    ];
    for (contract, file, patches, want) in cases {
        let members = [member(2, contract, CP, &[]), member(3, contract, file, patches)];
        let plan = try_plan(&members, &secrets(&members), &Stored::default(), false).expect("a plan");
        let text: String = plan.blocked.iter().map(ToString::to_string).collect();
        assert!(text.starts_with("m3") && text.contains(want), "{want}: {text}");
    }
}

#[test]
fn manifests_that_fit_into_no_patch_are_named_with_the_limit() {
    let manifests =
        ["cilium", "flux"].map(|name| json!({"name": name, "contents": "a".repeat(300_000)}));
    let mut members = [member(
        2,
        "v1.9",
        CP,
        &[&json!({"cluster": {"inlineManifests": manifests}}).to_string()],
    )];
    members[0].talos_version = "v1.9.5".to_owned();
    let blocked =
        try_plan(&members, &secrets(&members), &Stored::default(), false).expect_err("a refusal");
    let text = blocked[0].to_string();
    for want in [
        "\"cilium\"",
        "\"flux\"",
        "the limit is 512 KiB",
        "--patches",
    ] {
        assert!(text.contains(want), "{text}");
    }
}
