//! Rendered configurations: the vectors of `golden`, and the settings of each machine.

#![allow(
    clippy::unwrap_used,
    reason = "lints treat test helpers as product code"
)]

use crate::common::{MAC, Objects, ROLES, document, golden};
use ichor_machineconfig::{CONTRACTS, Config, Running, Secrets, diff, kubernetes_version};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

/// The vectors with many options: the settings without a field in the specs are patches.
fn full(contract: &str, role: &str) -> Objects {
    let image = format!("ghcr.io/siderolabs/installer:{contract}.0");
    let mut objects = Objects::new(contract, role).cluster(json!({
        "certSANs": ["api.demo.example", "10.5.0.9"],
        "installImage": image,
        "network": {"dnsDomain": "demo.local"},
        "allowSchedulingOnControlPlanes": true,
    }));
    let patch = if ["v1.14", "v1.15"].contains(&contract) {
        "{apiVersion: v1alpha1, kind: SysctlConfig, params: {vm.max_map_count: 262144}}"
    } else {
        "machine: {install: {extraKernelArgs: [console=ttyS0]}, sysctls: {vm.max_map_count: 262144}}"
    };
    objects.patches.push((0, "full", patch));
    objects
}

/// [render-like-talos]
#[test]
fn the_result_is_equivalent_to_that_of_talos() {
    for contract in CONTRACTS {
        for role in ROLES {
            for (options, objects) in [
                ("default", Objects::new(contract, role)),
                ("full", full(contract, role)),
            ] {
                let path = format!("{contract}/{role}-{options}.yaml");
                let want = Config::parse(&golden(&path)).unwrap();
                let got = objects.render().unwrap();
                assert!(got.same_meaning(&want), "{path}: {:#?}", diff(&want, &got));
                assert_eq!(diff(&want, &got), [], "{path}");
            }
        }
    }
}

#[test]
fn only_a_new_control_plane_gets_a_partition_for_etcd() {
    let with = |role, size: &str| {
        Objects::new("v1.14", role).cluster(json!({"controlPlane": {"etcdPartitionSize": size}}))
    };
    let plain = |role| Objects::new("v1.14", role).render().unwrap();
    let installed = with("controlplane", "10GiB").render().unwrap();
    assert!(installed.to_yaml().contains("maxSize: 10GiB"));
    assert_eq!(
        diff(&plain("worker"), &with("worker", "10GiB").render().unwrap()),
        []
    );
    for current in [installed, plain("controlplane")] {
        let running = Running {
            kubernetes: None,
            config: Some(&current),
        };
        let later = with("controlplane", "20GiB")
            .render_running(running)
            .unwrap();
        assert_eq!(diff(&current, &later), []);
    }
}

/// Every setting of a machine.
fn complete(contract: &str, role: &str) -> Objects {
    let mut objects = full(contract, role).machine(json!({
        "hostname": "node-7.example.com",
        "network": {
            "interface": MAC, "addressing": "static", "addresses": ["10.5.0.17/24", "FD00:5::17/64"],
            "routes": [{"gateway": "10.5.0.1"}, {"network": "10.9.0.0/16", "gateway": "10.5.0.2"}],
        },
        "install": {"diskSelector": {"type": "nvme", "size": ">= 400GB"}, "image": "example.com/installer:v1"},
        "labels": {"rack": "r7"},
        "taints": [{"key": "dedicated", "value": "database", "effect": "NoSchedule"}],
    }));
    if contract != "v1.9" {
        let volume = json!({
            "name": "data", "diskSelector": {"match": "!system_disk"}, "minSize": "100GiB",
            "filesystem": "ext4", "encryption": {"key": "nodeID"},
        });
        objects
            .volumes
            .push(serde_json::from_value(volume).unwrap());
    }
    objects
}

#[test]
fn the_text_is_read_as_the_same_configuration() {
    for contract in CONTRACTS {
        for role in ROLES {
            let config = complete(contract, role).render().unwrap();
            assert_eq!(
                Config::parse(&config.to_yaml()),
                Ok(config),
                "{contract} {role}"
            );
        }
    }
}

/// If a hash changes, every machine gets another configuration after an upgrade of Ichor. Change one only for a reason
/// that is worth it [same-input-same-bytes].
#[test]
fn the_same_objects_give_the_same_bytes_in_every_release() {
    let hashes = [
        ("v1.9", "controlplane", "08d48053ed222cfd"),
        ("v1.11", "worker", "ef44f64ba63d0488"),
        ("v1.12", "controlplane", "bcefe2f64342fc06"),
        ("v1.13", "worker", "794df5ab738247e4"),
        ("v1.14", "controlplane", "5efcca9ccc8e199a"),
        ("v1.14", "worker", "75cf428560c7c7bf"),
        ("v1.15", "controlplane", "f5d4ed9721d2f3bf"),
        ("v1.15", "worker", "7cd14b4c0452b2a1"),
    ];
    let hash = |contract, role| {
        let text = complete(contract, role).render().unwrap().to_yaml();
        hex::encode(&Sha256::digest(text)[..8])
    };
    let got = hashes.map(|(contract, role, _)| (contract, role, hash(contract, role)));
    assert_eq!(
        got,
        hashes.map(|(contract, role, hash)| (contract, role, hash.to_owned()))
    );
}

/// The output is stable for every contract and role, including defaults, DHCP and a by-id disk path. A new contract gets a
/// hash of its own.
#[test]
fn rendering_is_stable_for_every_contract_and_role() {
    let mut hash = Sha256::new();
    for contract in &CONTRACTS[..6] {
        for role in ROLES {
            let usual = Objects::new(contract, role)
                .cluster(json!({"cni": {"provider": "none"}, "network": {"podCIDRs": ["10.1.0.0/16"]}}))
                .machine(json!({"network": {"interface": MAC}, "install": {"disk": "/dev/disk/by-id/ata-1"}}));
            for objects in &[
                Objects::new(contract, role),
                usual,
                complete(contract, role),
            ] {
                hash.update(objects.render().unwrap().to_yaml());
            }
        }
    }
    assert_eq!(hex::encode(&hash.finalize()[..8]), "999ebb7e2b124dd0");
}

#[test]
fn a_worker_gets_no_key_of_a_ca() {
    for contract in CONTRACTS {
        let bundle = golden(&format!("{contract}/secrets.yaml"));
        let keys = bundle
            .lines()
            .filter_map(|line| line.trim().strip_prefix("key: "));
        let encryption = bundle
            .lines()
            .find_map(|it| it.trim().strip_prefix("secretboxencryptionsecret: "));
        let keys: Vec<&str> = keys.chain(encryption).collect();
        assert_eq!(keys.len(), 6, "{contract}");
        let found = |role| {
            let config = complete(contract, role).render().unwrap();
            let texts: Vec<String> = texts(&config);
            let holds = |key: &&&str| texts.iter().any(|text| text.contains(**key));
            keys.iter().filter(holds).count()
        };
        assert_eq!(
            (found("controlplane"), found("worker")),
            (6, 0),
            "{contract}"
        );
    }
}

/// Every text of a configuration, keys in the base64 of secrets bundles.
fn texts(config: &Config) -> Vec<String> {
    fn collect(value: &Value, texts: &mut Vec<String>) {
        match value {
            Value::String(text) if text.starts_with("-----BEGIN") => {
                texts.push(base64::Engine::encode(
                    &base64::prelude::BASE64_STANDARD,
                    text,
                ));
            }
            Value::String(text) => texts.push(text.clone()),
            Value::Array(items) => items.iter().for_each(|it| collect(it, texts)),
            Value::Object(fields) => fields.values().for_each(|it| collect(it, texts)),
            _ => {}
        }
    }
    let mut texts = Vec::new();
    for document in config.documents() {
        collect(document.value(), &mut texts);
    }
    texts
}

/// The base of a configuration has placeholders for secrets.
#[test]
fn no_placeholder_remains() {
    for contract in CONTRACTS {
        for role in ROLES {
            let config = Objects::new(contract, role).render().unwrap();
            let texts = texts(&config);
            for placeholder in ["placeholder", "cGxhY2Vob2xkZXI="] {
                assert!(
                    !texts.iter().any(|it| it == placeholder),
                    "{contract} {role}"
                );
            }
        }
    }
}

#[test]
fn the_host_name_replaces_the_automatic_one() {
    let render = |contract| {
        let objects = Objects::new(contract, "worker").machine(json!({"hostname": "worker-7"}));
        objects.render().unwrap()
    };
    let old = render("v1.11");
    assert_eq!(
        old.documents()[0].value()["machine"]["network"],
        json!({"hostname": "worker-7"})
    );
    assert_eq!(document(&old, "HostnameConfig"), None);
    for contract in ["v1.12", "v1.14"] {
        let hostname = document(&render(contract), "HostnameConfig");
        assert_eq!(
            hostname,
            Some(json!({"hostname": "worker-7"})),
            "{contract}"
        );
    }
}

#[test]
fn name_servers_have_the_form_of_the_contract() {
    let render = |contract| {
        let network = json!({"network": {"nameservers": ["10.5.0.53"]}});
        let objects = Objects::new(contract, "worker").machine(network);
        objects.render().unwrap()
    };
    assert_eq!(
        render("v1.11").documents()[0].value()["machine"]["network"],
        json!({"nameservers": ["10.5.0.53"]})
    );
    for (contract, has_host_dns) in [("v1.12", false), ("v1.14", true)] {
        assert_eq!(document(&render(contract), "DHCPv4Config"), None);
        let resolver = document(&render(contract), "ResolverConfig").unwrap();
        assert_eq!(resolver["nameservers"], json!([{"address": "10.5.0.53"}]));
        assert_eq!(resolver["hostDNS"].is_object(), has_host_dns, "{contract}");
    }
}

#[test]
fn a_link_is_found_by_its_mac_address() {
    let selector = json!({"permanentAddr": MAC});
    for (network, interface, dhcp, link) in [
        (
            json!({"interface": MAC}),
            json!({"deviceSelector": selector, "dhcp": true}),
            true,
            None,
        ),
        (
            json!({"interface": MAC.to_uppercase(), "routes": [{"network": "0.0.0.0/0", "gateway": "10.5.0.1"}]}),
            json!({"deviceSelector": selector, "dhcp": true, "routes": [{"gateway": "10.5.0.1"}]}),
            true,
            Some(json!({"name": "ichor0", "addresses": [], "routes": [{"gateway": "10.5.0.1"}]})),
        ),
        (
            json!({
                "interface": MAC, "addressing": "static", "addresses": ["10.5.0.17/24"],
                "routes": [{"network": "10.9.0.0/16", "gateway": "10.5.0.2"}],
            }),
            json!({
                "deviceSelector": selector, "addresses": ["10.5.0.17/24"],
                "routes": [{"network": "10.9.0.0/16", "gateway": "10.5.0.2"}],
            }),
            false,
            Some(json!({
                "name": "ichor0", "addresses": [{"address": "10.5.0.17/24"}],
                "routes": [{"destination": "10.9.0.0/16", "gateway": "10.5.0.2"}],
            })),
        ),
    ] {
        let render = |contract| {
            let objects = Objects::new(contract, "worker").machine(json!({"network": network}));
            objects.render().unwrap()
        };
        let old = render("v1.11");
        assert_eq!(
            old.documents()[0].value()["machine"]["network"]["interfaces"],
            json!([interface])
        );
        for contract in ["v1.12", "v1.14"] {
            let new = render(contract);
            let alias = json!({"name": "ichor0", "selector": {"match": format!("mac(link.permanent_addr) == \"{MAC}\"")}});
            assert_eq!(document(&new, "LinkAliasConfig"), Some(alias));
            let want = dhcp.then(|| json!({"name": "ichor0"}));
            assert_eq!(document(&new, "DHCPv4Config"), want, "{network}");
            assert_eq!(document(&new, "LinkConfig"), link, "{network}");
        }
    }
}

#[test]
fn a_link_without_a_permanent_mac_address_is_found_by_its_current_one() {
    let network = json!({"interface": MAC, "currentMAC": true, "addressing": "static", "addresses": ["10.5.0.17/24"]});
    let [old, new] = ["v1.11", "v1.14"].map(|contract| {
        let objects = Objects::new(contract, "worker").machine(json!({"network": network}));
        objects.render().unwrap()
    });
    let interface = &old.documents()[0].value()["machine"]["network"]["interfaces"][0];
    let selector = json!({"hardwareAddr": MAC, "physical": true});
    assert_eq!(interface["deviceSelector"], selector);
    let alias = document(&new, "LinkAliasConfig").unwrap();
    let selector = format!("mac(link.hardware_addr) == \"{MAC}\"");
    assert_eq!(alias["selector"]["match"], selector);
    for config in [old, new] {
        assert!(ichor_machineconfig::network::links(&config)[0].is_from_spec());
    }
}

/// Without settings, Talos uses DHCP on every link.
#[test]
fn a_machine_without_network_settings_gets_none() {
    for network in [json!(null), json!({}), json!({"addressing": "dhcp4"})] {
        let objects = Objects::new("v1.14", "worker").machine(json!({"network": network}));
        assert_eq!(objects.render(), Objects::new("v1.14", "worker").render());
    }
}

/// What a machine runs takes precedence, then its own image, then that of the cluster.
#[test]
fn the_installer_image_of_a_machine_overrides_that_of_its_cluster() {
    for (contract, kind, field) in [
        ("v1.13", "v1alpha1", "/machine/install/image"),
        ("v1.14", "UnattendedInstallConfig", "/installer/image"),
    ] {
        let image = |objects: &Objects, config: Option<&Config>| {
            let running = Running {
                config,
                ..Running::default()
            };
            let config = objects.render_running(running).unwrap();
            let document = document(&config, kind).unwrap();
            let image = document.pointer(field).and_then(Value::as_str);
            image.map(str::to_owned)
        };
        let objects = Objects::new(contract, "worker");
        assert_eq!(image(&objects, None), None);
        let without = objects.render().unwrap();
        let objects = objects.cluster(json!({"installImage": "cluster"}));
        assert_eq!(image(&objects, None).as_deref(), Some("cluster"));
        assert_eq!(image(&objects, Some(&without)), None);
        let with = objects.render().unwrap();
        let objects = objects.machine(json!({"install": {"disk": "/dev/sda", "image": "machine"}}));
        assert_eq!(image(&objects, None).as_deref(), Some("machine"));
        assert_eq!(image(&objects, Some(&with)).as_deref(), Some("cluster"));
    }
}

#[test]
fn a_machine_keeps_the_kubernetes_versions_that_it_runs() {
    for contract in CONTRACTS {
        let objects = Objects::new(contract, "controlplane");
        let render = |running| objects.render_running(running).unwrap();
        let count = |config: &Config, version: &str| {
            let texts = texts(config);
            texts.iter().filter(|text| text.ends_with(version)).count()
        };
        let older = render(Running {
            kubernetes: Some("v1.30.7"),
            config: None,
        });
        assert_eq!(count(&older, ":v1.30.7"), 5, "{contract}");
        // An upgrade has begun.
        let text = older.to_yaml();
        let text = text.replace("kube-apiserver:v1.30.7", "kube-apiserver:v1.31.2");
        let half = Config::parse(&text).unwrap();
        let kept = render(Running {
            kubernetes: None,
            config: Some(&half),
        });
        assert_eq!(count(&kept, ":v1.30.7"), 4, "{contract}");
        assert_eq!(count(&kept, "kube-apiserver:v1.31.2"), 1, "{contract}");
        assert_eq!(kubernetes_version(&kept), Some("v1.30.7"), "{contract}");
    }
    for (image, want) in [
        ("mirror:5000/kubelet:v1.35.4@sha256:0", Some("v1.35.4")),
        ("mirror:5000/kubelet", None),
    ] {
        let text = format!("machine: {{kubelet: {{image: \"{image}\"}}}}");
        let config = Config::parse(&text).unwrap();
        assert_eq!(kubernetes_version(&config), want, "{image}");
    }
}

#[test]
fn the_install_disk_is_selected_as_in_the_main_document() {
    let usable = r#"disk.transport != "" && !disk.readonly && !disk.cdrom"#;
    for (install, old, new) in [
        (
            json!({"disk": "/dev/sdb"}),
            json!({"disk": "/dev/sdb"}),
            r#"disk.dev_path == "/dev/sdb""#.to_owned(),
        ),
        (
            json!({"disk": "/dev/disk/by-id/ata-1"}),
            json!({"disk": "/dev/disk/by-id/ata-1"}),
            r#""/dev/disk/by-id/ata-1" in disk.symlinks"#.to_owned(),
        ),
        (
            json!({"diskSelector": {"type": "ssd", "size": ">= 1GB", "busPath": "/pci*"}}),
            json!({"diskSelector": {"type": "ssd", "size": ">= 1GB", "busPath": "/pci*"}}),
            format!(
                r#"glob("/pci*", disk.bus_path) && disk.size >= 1000000000u && !disk.rotational && {usable}"#
            ),
        ),
        (
            json!({"diskSelector": {"serial": "a\"b", "type": "sd"}}),
            json!({"diskSelector": {"serial": "a\"b", "type": "sd"}}),
            format!(r#"glob("a\"b", disk.serial) && disk.transport == "mmc" && {usable}"#),
        ),
    ] {
        let render = |contract| {
            let objects = Objects::new(contract, "worker").machine(json!({"install": install}));
            objects.render().unwrap()
        };
        let mut want = old;
        want["wipe"] = false.into();
        assert_eq!(
            render("v1.9").documents()[0].value()["machine"]["install"],
            want
        );
        let document = document(&render("v1.14"), "UnattendedInstallConfig").unwrap();
        assert_eq!(document["provisioning"]["diskSelector"]["match"], new);
    }
}

#[test]
fn labels_and_taints_are_added_to_those_of_the_role() {
    let control_plane = "node-role.kubernetes.io/control-plane";
    let exclude = "node.kubernetes.io/exclude-from-external-load-balancers";
    let render = |contract, role| {
        let objects = Objects::new(contract, role).machine(json!({
            "labels": {"rack": "r7"},
            "taints": [{"key": "a", "value": "b", "effect": "NoSchedule"}, {"key": "c", "effect": "NoExecute"}],
        }));
        objects.render().unwrap()
    };
    let taints = json!([{"key": "a", "value": "b", "effect": "NoSchedule"}, {"key": "c", "effect": "NoExecute"}]);

    let old = render("v1.13", "controlplane").documents()[0].value()["machine"].clone();
    assert_eq!(old["nodeLabels"], json!({exclude: "", "rack": "r7"}));
    assert_eq!(
        old["nodeTaints"],
        json!({"a": "b:NoSchedule", "c": "NoExecute"})
    );
    let old = render("v1.13", "worker").documents()[0].value()["machine"].clone();
    assert_eq!(old["nodeLabels"], json!({"rack": "r7"}));
    assert_eq!(old["nodeTaints"], Value::Null);
    assert_eq!(
        old["kubelet"]["extraConfig"],
        json!({"registerWithTaints": taints})
    );

    let new = document(&render("v1.14", "controlplane"), "KubeNodeConfig").unwrap();
    assert_eq!(
        new["labels"],
        json!({control_plane: "", exclude: "", "rack": "r7"})
    );
    assert_eq!(
        new["taints"],
        json!({control_plane: "NoSchedule", "a": "b:NoSchedule", "c": "NoExecute"})
    );
    let new = render("v1.14", "worker");
    assert_eq!(
        document(&new, "KubeNodeConfig").unwrap()["labels"],
        json!({"rack": "r7"})
    );
    assert_eq!(
        document(&new, "KubeletConfig").unwrap()["config"],
        json!({"registerWithTaints": taints})
    );

    // Ichor sets the roles of a worker on its Node.
    let worker = Objects::new("v1.13", "worker").machine(json!({
        "labels": {"rack": "r7", "node-role.kubernetes.io/storage": ""},
    }));
    assert_eq!(
        worker.render().unwrap().documents()[0].value()["machine"]["nodeLabels"],
        json!({"rack": "r7"})
    );
}

#[test]
fn volumes_are_documents() {
    for (volume, want) in [
        (
            json!({"name": "a", "diskSelector": {"match": "!system_disk"}, "minSize": "10GiB"}),
            json!({"name": "a", "provisioning": {"diskSelector": {"match": "!system_disk"}, "minSize": "10GiB"}}),
        ),
        (
            json!({
                "name": "b", "diskSelector": {"match": "true"}, "maxSize": "80%", "grow": true,
                "filesystem": "ext4", "encryption": {"key": "tpm"},
            }),
            json!({
                "name": "b", "provisioning": {"diskSelector": {"match": "true"}, "maxSize": "80%", "grow": true},
                "filesystem": {"type": "ext4"}, "encryption": {"provider": "luks2", "keys": [{"slot": 0, "tpm": {}}]},
            }),
        ),
    ] {
        let mut objects = Objects::new("v1.14", "worker");
        objects
            .volumes
            .push(serde_json::from_value(volume).unwrap());
        assert_eq!(
            document(&objects.render().unwrap(), "UserVolumeConfig"),
            Some(want)
        );
    }
}

#[test]
fn a_custom_pod_network_replaces_flannel() {
    let cilium = json!({"provider": "cilium", "cilium": {"version": "v1.18.2"}});
    let handover =
        json!({"provider": "cilium", "cilium": {"version": "v1.18.2"}, "handover": "manual"});
    // The second field is the provider with which the machine was configured.
    for (cni, before, flannel) in [
        (json!(null), None, true),
        (json!({"provider": "flannel"}), None, true),
        (json!({"provider": "none"}), None, false),
        (cilium, Some("flannel"), false),
        (handover.clone(), None, false),
        (handover.clone(), Some("flannel"), true),
        (handover, Some("none"), false),
    ] {
        let render = |contract| {
            let objects = |cni| Objects::new(contract, "controlplane").cluster(json!({"cni": cni}));
            let config = before.map(|it| objects(json!({"provider": it})).render().unwrap());
            objects(cni.clone())
                .render_running(Running {
                    config: config.as_ref(),
                    ..Running::default()
                })
                .unwrap()
        };
        let old = render("v1.13").documents()[0].value()["cluster"]["network"]["cni"].clone();
        let want = if flannel {
            json!(null)
        } else {
            json!({"name": "none"})
        };
        assert_eq!(old, want, "{cni} {before:?}");
        let new = document(&render("v1.14"), "KubeFlannelCNIConfig");
        assert_eq!(new.is_some(), flannel, "{cni} {before:?}");
    }
}

#[test]
fn patches_are_applied_by_priority_then_by_name() {
    let mut objects = Objects::new("v1.13", "worker");
    objects.patches = vec![
        (5, "b", "machine: {sysctls: {x: third}, certSANs: [third]}"),
        (-1, "z", "machine: {sysctls: {x: first}, certSANs: [first]}"),
        (
            5,
            "a",
            "machine: {sysctls: {x: second}, certSANs: [second]}",
        ),
    ];
    let config = objects.render().unwrap();
    let machine = &config.documents()[0].value()["machine"];
    assert_eq!(machine["sysctls"]["x"], "third");
    assert_eq!(machine["certSANs"], json!(["first", "second", "third"]));
    objects.patches.reverse();
    assert_eq!(objects.render().unwrap().to_yaml(), config.to_yaml());
}

/// Clusters of Talos 1.2 and older encrypt with this key. Without it, the API server could not read its Secrets.
#[test]
fn an_old_encryption_key_is_kept() {
    let bundle = golden("v1.14/secrets.yaml");
    let bundle = bundle.replace("secretboxencryptionsecret", "aescbcencryptionsecret");
    let secrets = Secrets::parse(&bundle).unwrap();
    let render = |contract| {
        let mut objects = Objects::new(contract, "controlplane");
        objects.secrets = secrets.clone();
        objects.render().unwrap()
    };
    let cluster = render("v1.9").documents()[0].value()["cluster"].clone();
    assert_eq!(cluster["secretboxEncryptionSecret"], Value::Null);
    let key = cluster["aescbcEncryptionSecret"].as_str().unwrap();
    assert!(bundle.contains(key));
    let providers = document(&render("v1.14"), "KubeEtcdEncryptionConfig").unwrap()["config"]["resources"][0]["providers"].clone();
    assert_eq!(
        providers,
        json!([{"aescbc": {"keys": [{"name": "key1", "secret": key}]}}])
    );
}

#[test]
fn errors_name_the_field_and_the_remedy() {
    let worker = |contract| Objects::new(contract, "worker");
    let volume = |contract, size| {
        let mut objects = worker(contract);
        let volume = json!({"name": "data", "diskSelector": {"match": "true"}, "maxSize": size});
        objects
            .volumes
            .push(serde_json::from_value(volume).unwrap());
        objects
    };
    let mut twice = volume("v1.14", "1GiB");
    twice.volumes.extend(volume("v1.14", "2GiB").volumes);
    let mut patched = worker("v1.14");
    patched.patches = vec![(
        0,
        "broken",
        "- {op: add, path: /machine/sysctls, value: {}}",
    )];
    let taints = json!([{"key": "a", "effect": "NoSchedule"}, {"key": "a", "effect": "NoExecute"}]);
    for (objects, want) in vec![
        (
            worker("v1.14").cluster(json!({"versionContract": "v1.16"})),
            "contract v1.16 of the TalosCluster is not supported",
        ),
        (
            worker("v1.14").machine(json!({"role": null})),
            "spec.role of the TalosMachine is required",
        ),
        (
            worker("v1.14").machine(json!({"install": null})),
            "spec.install of the TalosMachine is required",
        ),
        (
            worker("v1.14").machine(json!({"install": {}})),
            "spec.install of the TalosMachine requires disk or diskSelector",
        ),
        (
            worker("v1.9").machine(json!({"install": {"diskSelector": {"name": "sda"}}})),
            "spec.install.diskSelector of the TalosMachine has a value that Talos does not support",
        ),
        (
            worker("v1.14").machine(
                json!({"network": {"addressing": "static", "addresses": ["10.5.0.7/24"]}}),
            ),
            "spec.network.interface of the TalosMachine is required",
        ),
        (
            Objects::new("v1.13", "controlplane").machine(json!({"taints": taints})),
            "spec.taints of the TalosMachine has two taints with the same key",
        ),
        (
            volume("v1.9", "1GiB"),
            "volume \"data\" of a TalosStorage requires contract v1.10",
        ),
        (
            volume("v1.11", "80%"),
            "volume \"data\" of a TalosStorage requires contract v1.12",
        ),
        (twice, "the document UserVolumeConfig data occurs twice"),
        (
            patched,
            "TalosConfigPatch broken does not apply: a JSON patch",
        ),
    ] {
        let text = objects.render().unwrap_err().to_string();
        assert!(text.starts_with(want), "{text}");
    }
}
