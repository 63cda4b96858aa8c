//! Tests of plans, with configurations of Talos's own generator [adopt-what-runs].

mod bundles;
mod keys;
mod layouts;
mod settings;

use super::*;
use crate::config::configuration::Objects;
use crate::config::target::applies;
use ichor_machineconfig::{CONTRACTS, Keys, Patch};
use serde_json::json;

const CP: &str = "controlplane-default";
const WORKER: &str = "worker-default";
const NTP: &str = "machine: {time: {servers: [time.example.com]}}";
const PASSWORD: &str =
    "machine: {registries: {config: {r.example.com: {auth: {username: a, password: hunter2}}}}}";

fn golden(contract: &str, file: &str) -> String {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../machineconfig/tests/golden");
    std::fs::read_to_string(format!("{folder}/{contract}/{file}.yaml")).expect("a file")
}

/// A machine that was generated for a contract, and has been upgraded to Talos 1.14.
fn member(number: u8, contract: &str, file: &str, patches: &[&str]) -> Member {
    let config = Config::parse(&golden(contract, file)).expect("a configuration");
    let config = patches.iter().fold(config, |config, text| {
        let patch = Patch::parse(text).expect("a patch");
        patch.apply(&config).expect("it applies")
    });
    Member {
        name: format!("m{number}"),
        address: IpAddr::from([10, 5, 0, number]),
        addresses: vec![IpAddr::from([10, 5, 0, number])],
        identity: MachineIdentity {
            uuid: format!("4c4c4544-0042-3510-8052-b4c04f4631{number:02x}"),
            serial: format!("S{number}"),
            macs: vec![format!("02:00:0a:05:00:{number:02x}")],
        },
        talos_version: if contract == "v1.15" {
            "v1.15.1"
        } else {
            "v1.14.1"
        }
        .to_owned(),
        image: BootImage {
            platform: Some("metal".to_owned()),
            secure_boot: Some(false),
            ..BootImage::default()
        },
        factory: None,
        system_disk: Some("/dev/sda".to_owned()),
        config,
    }
}

fn secrets(members: &[Member]) -> Secrets {
    let mut bundles = members.iter().flat_map(|it| Keys::bundle_in(&it.config));
    Secrets::parse(&bundles.next().expect("a control plane")).expect("a bundle")
}

fn try_plan(
    members: &[Member],
    secrets: &Secrets,
    stored: &Stored,
    only_adds: bool,
) -> Result<Plan, Vec<Blocked>> {
    plan(&Input {
        cluster: "demo",
        namespace: "ichor-system",
        bundle: "demo-bundle",
        secrets,
        access: AccessMode::Bundle,
        members,
        stored,
        files: &[],
        only_adds,
        untested_talos: None,
    })
}

/// Plans a first adoption that blocks no machine.
fn adopted(members: &[Member]) -> Plan {
    let plan = try_plan(members, &secrets(members), &Stored::default(), false).expect("a plan");
    assert!(plan.blocked.is_empty(), "{:?}", plan.blocked);
    assert_eq!(plan.machines.len(), members.len());
    plan
}

fn stored(plan: &Plan) -> Stored {
    Stored {
        cluster: Some(plan.cluster.clone()),
        machines: plan.machines.iter().map(|it| it.object.clone()).collect(),
        patches: plan.patches.iter().map(Derived::with_text).collect(),
        storages: Vec::new(),
    }
}

fn names(plan: &Plan) -> Vec<String> {
    let names = plan.patches.iter().map(|it| it.object.name_any());
    names.collect()
}

/// The objects of a machine that joins later.
fn newcomer(plan: &Plan, number: u8, role: &str) -> Objects {
    let identity = member(number, "v1.13", WORKER, &[]).identity;
    let spec = json!({
        "clusterRef": {"name": "demo"}, "approval": "Approved", "role": role, "identity": identity, "hostname": "new",
        "install": {"disk": "/dev/nvme7n1"}, "network": {"interface": identity.macs[0]},
    });
    let machine = TalosMachine::new(
        &identity.uuid,
        serde_json::from_value(spec).expect("a spec"),
    );
    let mut patches = stored(plan).patches;
    patches.retain(|it| applies(&it.spec.cluster_ref, it.spec.target.as_ref(), &machine));
    Objects {
        machine,
        cluster: plan.cluster.clone(),
        patches,
        storages: Vec::new(),
    }
}

#[test]
fn a_default_cluster_needs_no_patch() {
    // Contracts with the same output cannot be distinguished.
    let found = ["v1.11", "v1.11", "v1.11", "v1.12", "v1.13", "v1.14"];
    for (contract, want) in CONTRACTS.iter().zip(found) {
        let plan = adopted(&[
            member(2, contract, CP, &[]),
            member(3, contract, WORKER, &[]),
        ]);
        assert_eq!(names(&plan), [""; 0], "{contract}");
        assert_eq!(plan.cluster.spec.version_contract.as_deref(), Some(want));
        assert!(plan.cluster.spec.manage && !plan.cluster.spec.bootstrap);
    }
}

#[test]
fn only_a_new_cluster_gets_a_drain_that_evicts_pods_with_empty_dirs() {
    let members = [member(2, "v1.13", CP, &[])];
    let plan = adopted(&members);
    assert_eq!(
        json!(plan.cluster.spec.drain),
        json!({"deleteEmptyDirData": true})
    );
    let mut stored = stored(&plan);
    let spec = &mut stored.cluster.as_mut().expect("a cluster").spec;
    (spec.manage, spec.drain) = (false, None);
    let plan = try_plan(&members, &secrets(&members), &stored, false).expect("a plan");
    assert!(plan.takes_over && plan.cluster.spec.drain.is_none());
}

#[test]
fn the_specs_say_what_they_can() {
    for contract in CONTRACTS {
        let mut members = [(2, "controlplane-full"), (3, "worker-full")]
            .map(|(number, file)| member(number, contract, file, &[]));
        members[1].talos_version = format!("{contract}.2");
        let plan = adopted(&members);
        let spec = &plan.cluster.spec;
        assert_eq!(
            spec.cert_sans,
            ["api.demo.example", "10.5.0.9"],
            "{contract}"
        );
        assert_eq!(spec.allow_scheduling_on_control_planes, Some(true));
        assert_eq!(spec.version_contract.as_deref(), Some(*contract));
        assert_eq!((&spec.install_image, &spec.schematic), (&None, &None));
        let domain = spec
            .network
            .as_ref()
            .and_then(|it| it.dns_domain.as_deref());
        assert_eq!(domain, Some("demo.local"));
    }
}

#[test]
fn shared_settings_are_written_once_and_secrets_apart() {
    let host =
        |name| format!("machine: {{network: {{hostname: {name}}}, nodeLabels: {{rack: {name}}}}}");
    let link = |last| {
        format!(
            "machine: {{network: {{interfaces: [{{interface: eth0, addresses: [10.5.0.{last}/24]}}]}}}}"
        )
    };
    let metrics = "cluster: {controllerManager: {extraArgs: {bind-address: 0.0.0.0}}}";
    let gpu = "machine: {kernel: {modules: [{name: nvidia}]}}";
    let plan = adopted(&[
        member(
            2,
            "v1.11",
            CP,
            &[NTP, PASSWORD, metrics, &host("a"), &link(2)],
        ),
        member(3, "v1.11", WORKER, &[NTP, PASSWORD, gpu, &host("b")]),
        member(4, "v1.11", WORKER, &[NTP, PASSWORD, gpu]),
        member(5, "v1.11", WORKER, &[NTP, PASSWORD]),
    ]);
    let want = [
        "demo-registries-secret",
        "demo-time",
        "demo-controlplane-controller-manager",
        "demo-some-kernel",
        "demo-m2",
    ];
    assert_eq!(names(&plan), want);
    let worker = &plan.machines[1].object.spec;
    assert_eq!(worker.hostname.as_deref(), Some("b"));
    assert_eq!(json!(worker.labels), json!({"rack": "b"}));
    let objects: Vec<_> = plan.patches.iter().map(|it| &it.object).collect();
    assert!(!format!("{plan:?} {}", json!(objects)).contains("hunter2"));
    assert!(
        plan.patches[0]
            .secret
            .as_ref()
            .is_some_and(|secret| secret.text.contains("hunter2"))
    );
}

/// With one machine in a role, all its settings look shared.
#[test]
fn a_new_machine_gets_shared_settings_but_not_those_of_one_machine() {
    let own = "machine: {install: {diskSelector: {serial: S-OLD}}, disks: [{device: /dev/sdz}], kubelet: {nodeIP: {validSubnets: [10.5.0.77/32]}}, \
               network: {hostname: Old, interfaces: [{interface: eth0, addresses: [10.5.0.77/24]}]}}";
    let members = [member(2, "v1.11", CP, &[NTP, own])];
    let plan = adopted(&members);
    for role in ["controlplane", "worker"] {
        let first = newcomer(&plan, 9, role).render_first(&secrets(&members));
        let first = first.expect("a configuration");
        for wanted in ["time.example.com", "hostname: new", "/dev/nvme7n1"] {
            assert!(first.text().contains(wanted), "{role}: {wanted}");
        }
        for foreign in ["10.5.0.77", "S-OLD", "/dev/sdz"] {
            assert!(!first.text().contains(foreign), "{role}: {foreign}");
        }
    }
}

#[test]
fn what_an_old_cluster_lacks_stays_absent() {
    let old = "machine: {features: {apidCheckExtKeyUsage: {$patch: delete}, kubePrism: {$patch: delete}}, nodeLabels: {$patch: delete}}";
    let mut members = [
        member(2, "v1.9", CP, &[old]),
        member(3, "v1.9", WORKER, &[old]),
    ];
    let text = members[0]
        .config
        .to_yaml()
        .replace("secretboxEnc", "aescbcEnc");
    members[0].config = Config::parse(&text).expect("a configuration");
    members[0].talos_version = "v1.9.5".to_owned();
    let plan = adopted(&members);
    let want = [
        "demo-without-defaults",
        "demo-controlplane-without-defaults",
    ];
    assert_eq!(names(&plan), want);
    let first = newcomer(&plan, 9, "controlplane").render_first(&secrets(&members));
    let first = first.expect("a configuration");
    assert!(!first.text().contains("exclude-from") && first.text().contains("aescbc"));
}

#[test]
fn a_machine_that_no_objects_describe_is_blocked_and_the_others_go_on() {
    let network = "cluster: {network: {podSubnets: [10.99.0.0/16]}}";
    let mut members = [2, 3, 4, 5, 6, 7].map(|number| match number {
        2 => member(number, "v1.13", CP, &[NTP]),
        3 => member(number, "v1.13", WORKER, &[NTP]),
        4 => member(
            number,
            "v1.13",
            WORKER,
            &[network, "machine: {token: other}"],
        ),
        _ => member(number, "v1.13", WORKER, &[]),
    });
    members[3].talos_version = "v1.8.4".to_owned();
    members[4]
        .identity
        .uuid
        .clone_from(&members[5].identity.uuid.clone());
    let plan = try_plan(&members, &secrets(&members), &Stored::default(), false).expect("a plan");
    assert_eq!(
        (plan.machines.len(), names(&plan)),
        (2, vec!["demo-time".to_owned()])
    );
    let texts: Vec<_> = plan.blocked.iter().map(ToString::to_string).collect();
    let want = [
        "m5 (10.5.0.5): it runs Talos v1.8.4",
        "m6 (10.5.0.6): its SMBIOS UUID",
        "m7 (10.5.0.7): its SMBIOS UUID",
        "m4 (10.5.0.4): its configuration differs from the rendered one in machine.token, cluster.network.podSubnets.",
    ];
    assert_eq!(texts.len(), want.len());
    for (text, want) in texts.iter().zip(want) {
        assert!(text.starts_with(want), "{text}");
    }
    let foreign = Secrets::parse(&golden("v1.9", "secrets")).expect("a bundle");
    let refused = try_plan(&members[..2], &foreign, &Stored::default(), false);
    let texts = refused.err().into_iter().flatten().map(|it| it.to_string());
    assert_eq!(texts.filter(|it| it.contains("another cluster")).count(), 2);
}

#[test]
fn an_address_that_moves_between_machines_becomes_no_endpoint() {
    let vip =
        "machine: {network: {interfaces: [{interface: eth0, dhcp: true, vip: {ip: 10.5.0.10}}]}}";
    let mut members = [2, 3, 4].map(|number| member(number, "v1.11", CP, &[vip]));
    members[1].address = IpAddr::from([10, 5, 0, 10]);
    members[1].addresses.push(IpAddr::from([10, 5, 0, 10]));
    members[2].address = IpAddr::from([10, 5, 0, 99]);
    assert_eq!(members[1].own_addresses(), [IpAddr::from([10, 5, 0, 3])]);
    let plan = try_plan(&members, &secrets(&members), &Stored::default(), false).expect("a plan");
    let endpoints = plan.machines.iter().map(|it| &it.object.spec.endpoint);
    assert_eq!(endpoints.flatten().collect::<Vec<_>>(), ["10.5.0.2"]);
    let texts = plan.blocked.iter().map(ToString::to_string);
    assert_eq!(texts.filter(|it| it.contains("load balancer")).count(), 2);
}

/// [endpoint-survives]
#[test]
fn a_new_control_plane_gets_the_vip_that_all_others_have() {
    let vip = "{apiVersion: v1alpha1, kind: Layer2VIPConfig, name: 10.5.0.10, link: eth0}";
    let with_address = |number: u8| {
        let link = format!(
            "{{apiVersion: v1alpha1, kind: LinkConfig, name: eth0, addresses: [{{address: 10.5.0.{number}/24}}]}}"
        );
        member(number, "v1.12", CP, &[&link, vip])
    };
    let members = [2, 3, 4].map(with_address);
    let plan = adopted(&members);
    for (role, want) in [("controlplane", 1), ("worker", 0)] {
        let config = newcomer(&plan, 9, role).render(None, &secrets(&members));
        let vips = ichor_machineconfig::network::virtual_addresses(&config.expect("rendered"));
        assert_eq!(vips.len(), want, "{role}");
    }
}

#[test]
fn a_machine_in_docker_is_told_what_it_lacks() {
    let mut members = [2, 3, 4].map(|number| member(number, "v1.13", CP, &[]));
    members[1].identity.uuid.clear();
    members[2].identity.macs.clear();
    let plan = try_plan(&members, &secrets(&members), &Stored::default(), false).expect("a plan");
    let texts: Vec<_> = plan.blocked.iter().map(ToString::to_string).collect();
    for (text, missing) in texts
        .iter()
        .zip(["no SMBIOS UUID", "no physical network link"])
    {
        assert!(text.contains(missing) && text.contains("QEMU"), "{text}");
    }
    assert_eq!(texts.len(), 2);
}

#[test]
fn machines_of_the_formats_before_and_since_1_14_share_a_cluster() {
    for (own, other) in [("v1.13", "v1.14"), ("v1.14", "v1.13")] {
        for role in ["controlplane", "worker"] {
            let mut members = vec![member(2, own, CP, &[])];
            let mut objects = newcomer(&adopted(&members), 3, role);
            objects.cluster.spec.version_contract = Some(other.to_owned());
            members.push(Member {
                config: objects.render(None, &secrets(&members)).expect("rendered"),
                ..member(3, other, WORKER, &[])
            });
            let plan = layouts::adopted_without_keys_in_patches(&members);
            assert!(
                plan.notes.concat().contains("need both forms"),
                "{own} {role}"
            );
            for role in ["controlplane", "worker"] {
                newcomer(&plan, 9, role)
                    .render_first(&secrets(&members))
                    .expect(role);
            }
        }
    }
}

#[test]
fn a_later_adoption_changes_no_other_machine() {
    let members = [
        member(2, "v1.13", CP, &[NTP]),
        member(3, "v1.13", WORKER, &[NTP]),
        member(4, "v1.13", WORKER, &[PASSWORD]),
    ];
    let (secrets, mut stored) = (secrets(&members), stored(&adopted(&members[..2])));
    let later = try_plan(&members, &secrets, &stored, false).expect("a plan");
    assert_eq!(
        (later.takes_over, later.known.len(), later.stale.len()),
        (false, 2, 0)
    );
    assert_eq!(names(&later), ["demo-m4", "demo-m4-secret"]);
    for patch in &later.patches {
        assert_eq!(
            patch.object.spec.only_machine(),
            Some(members[2].identity.uuid.as_str())
        );
    }

    // Before `manage` is set, the patches are replaced.
    stored.cluster.as_mut().expect("a cluster").spec.manage = false;
    let one_is_off = try_plan(&members[..1], &secrets, &stored, false).expect("a plan");
    assert_eq!(
        one_is_off.unadopted_approved_machines(),
        [members[1].identity.uuid.clone()]
    );
    let again = try_plan(&members, &secrets, &stored, false).expect("a plan");
    assert!(again.unadopted_approved_machines().is_empty());
    assert_eq!(names(&again), names(&adopted(&members)));
    let stale: Vec<_> = again.stale.iter().map(ResourceExt::name_any).collect();
    assert_eq!(stale, ["demo-time"]);
}

#[test]
fn adopting_a_machine_again_names_each_patch_that_it_overrides() {
    let link = |selector: &str, mtu: u16| {
        format!("machine: {{network: {{interfaces: [{{{selector}, dhcp: true, mtu: {mtu}}}]}}}}")
    };
    let old_card = link("deviceSelector: {hardwareAddr: '02:00:00:00:00:aa'}", 9000);
    let new_card = link("deviceSelector: {hardwareAddr: '02:00:00:00:00:bb'}", 9000);
    let second_link = link("interface: eth1", 1400);
    let sysctl = |value| format!("machine: {{sysctls: {{vm.a: '{value}'}}}}");
    let (one, two) = (sysctl(1), sysctl(2));
    let label = "machine: {sysctls: {vm.b: '1'}}";
    // The user's patches, what the machine runs, and the patches to name.
    #[rustfmt::skip]
    let cases: [(&[&str], &[&str], &[&str]); 5] = [
        (&[&old_card, &one], &[&new_card, &one], &["own-0"]),
        (&[&old_card, &second_link], &[&new_card, &second_link], &["own-0", "own-1"]),
        (&[&new_card, &one], &[&new_card, &two], &["own-1"]),
        (&[&new_card, &one], &[&new_card, &one, label], &[]),
        (&[&new_card], &[&new_card], &[]),
    ];
    for (number, (own, running, want)) in cases.into_iter().enumerate() {
        let control_plane = [member(2, "v1.13", CP, &[])];
        let mut stored = stored(&adopted(&control_plane));
        for (index, text) in own.iter().enumerate() {
            let spec = json!({"clusterRef": {"name": "demo"}, "target": {"role": "worker"}, "patch": text});
            let spec = serde_json::from_value(spec).expect("a spec");
            let patch = TalosConfigPatch::new(&format!("own-{index}"), spec);
            stored.patches.push(patch);
        }
        let worker = [member(3, "v1.13", WORKER, running)];
        let plan = try_plan(&worker, &secrets(&control_plane), &stored, false).expect("a plan");
        assert_eq!(plan.machines.len(), 1, "case {number}");
        assert_eq!(
            plan.notes.len(),
            want.len(),
            "case {number}: {:?}",
            plan.notes
        );
        for (note, patch) in plan.notes.iter().zip(want) {
            assert!(note.contains(&format!("of patch {patch} on m3")), "{note}");
        }
        let added = try_plan(&worker, &secrets(&control_plane), &stored, true).expect("a plan");
        assert_eq!(added.notes, plan.notes, "--add-machine, case {number}");
    }
}

/// A worker that Ichor has installed in a cluster, and whose TalosMachine was deleted.
fn orphan(contract: &str) -> (Member, Secrets, Stored) {
    let members = [member(2, contract, CP, &[NTP])];
    let (plan, secrets) = (adopted(&members), secrets(&members));
    let config = newcomer(&plan, 7, "worker").render(None, &secrets);
    let orphan = Member {
        config: config.expect("a configuration"),
        ..member(7, contract, WORKER, &[])
    };
    (orphan, secrets, stored(&plan))
}

#[test]
fn the_link_that_ichor_has_rendered_becomes_a_spec_again() {
    for contract in CONTRACTS {
        let (orphan, secrets, stored) = orphan(contract);
        let plan = try_plan(&[orphan], &secrets, &stored, false).expect("a plan");
        assert_eq!(names(&plan), [""; 0], "{contract}");
        assert!(plan.machines[0].object.spec.network.is_some());
    }
}

#[test]
fn record_0136_add_machine_blocks_what_the_spec_cannot_represent() {
    for contract in CONTRACTS {
        let (orphan, secrets, mut stored) = orphan(contract);
        let orphan = [orphan];
        let plan = try_plan(&orphan, &secrets, &stored, true).expect("a plan");
        assert!(plan.machines.is_empty() && plan.patches.is_empty());
        let remedies = plan.blocked[0].remedies("demo", "ichor-system");
        let wipe = "to start over instead, wipe it with ichor machine reclaim 10.5.0.7 --cluster demo (or the UI Reset and add)";
        let reclaims = remedies.iter().filter(|it| it.contains("reclaim"));
        assert_eq!(reclaims.collect::<Vec<_>>(), [wipe]);
        let text = remedies.concat();
        assert!(text.contains("hand-written TalosConfigPatch"), "{text}");
        let has_documents = ["v1.12", "v1.13", "v1.14", "v1.15"].contains(contract);
        let names_them = text.contains("what Ichor rendered from the deleted TalosMachine");
        assert_eq!(names_them, has_documents, "{text}");

        let Cause::Undescribed { patch, .. } = &plan.blocked[0].cause else {
            panic!("{:?}", plan.blocked);
        };
        stored.patches.extend(patch.as_deref().cloned());
        let plan = try_plan(&orphan, &secrets, &stored, true).expect("a plan");
        let spec = &plan.machines[0].object.spec;
        assert!(spec.hostname.is_none() && spec.network.is_none() && plan.patches.is_empty());
    }
}

/// [keep-what-runs]
#[test]
fn the_specs_describe_the_images_that_run() {
    let stale = format!(
        "machine: {{install: {{image: 'factory.talos.dev/metal-installer/{}:v1.13.0'}}}}",
        "a".repeat(64)
    );
    let runs = |number, file, text: &str, is_secret: bool| {
        let mut member = member(number, "v1.13", file, &[&stale]);
        let schematic = crate::config::image::Schematic::parse(text).expect("a schematic");
        member.image.schematic = Some(schematic.id());
        member.image.definition = (!is_secret).then(|| schematic.text());
        member
    };
    let (noapic, quiet) = (
        "customization: {extraKernelArgs: [noapic]}",
        "customization: {extraKernelArgs: [quiet]}",
    );
    let names = |members: &[Member]| {
        let plan = adopted(members);
        let installs = plan.machines.iter();
        let installs = installs.filter_map(|it| it.object.spec.install.clone());
        let spec = plan.cluster.spec.clone();
        let mut all = vec![spec.schematic.or(spec.install_image)];
        all.extend(installs.map(|it| it.schematic.or(it.image)));
        all
    };
    let mut members = [
        runs(1, CP, noapic, false),
        runs(2, WORKER, noapic, false),
        runs(3, WORKER, "{}", false),
        runs(4, WORKER, noapic, false),
    ];
    members[3].image.factory = Some("f.example".to_owned());
    let text = members[0].image.definition.clone();
    let empty = Some("customization: {}\n".to_owned());
    let id = members[3].image.schematic.as_deref().unwrap_or_default();
    let elsewhere = Some(format!("f.example/metal-installer/{id}:v1.14.1"));
    assert_eq!(
        names(&members),
        [text.clone(), None, None, empty, elsewhere]
    );

    // No spec names a secret schematic, and its machine inherits no other.
    members[3] = runs(4, WORKER, quiet, true);
    assert_eq!(names(&members), [None, text.clone(), text, None, None]);
}

#[test]
fn own_files_are_kept_for_the_machines_that_they_explain() {
    let time = format!("# The clock in the basement.\n{NTP}\n");
    let pods = "machine: {kubelet: {extraConfig: {maxPods: 200}}}";
    let rest = "machine: {sysctls: {vm.swappiness: '1'}}";
    let members = [
        member(1, "v1.13", CP, &[NTP, PASSWORD, rest]),
        member(2, "v1.13", WORKER, &[NTP, PASSWORD, rest, pods]),
        member(3, "v1.13", WORKER, &[NTP, PASSWORD, rest]),
    ];
    let files = [
        ("all/Time.yaml", time.as_str()),
        ("all/registry.yaml", PASSWORD),
        ("big.yaml", pods),
        ("other.yaml", "machine: {sysctls: {vm.swappiness: '2'}}"),
        ("template.yaml", "machine: {{ .hunter2 }}"),
    ];
    let files = files.map(|(path, text)| OwnFile {
        path: path.to_owned(),
        text: text.to_owned(),
    });
    let input = Input {
        cluster: "demo",
        namespace: "ichor-system",
        bundle: "demo-bundle",
        secrets: &secrets(&members),
        access: AccessMode::Bundle,
        members: &members,
        stored: &Stored::default(),
        files: &files,
        only_adds: false,
        untested_talos: None,
    };
    let plan = plan(&input).expect("a plan");
    assert_eq!(plan.machines.len(), 3, "{:?}", plan.blocked);
    let want = [
        "demo-all-time",
        "demo-all-registry",
        "demo-big",
        "demo-sysctls",
    ];
    assert_eq!(names(&plan), want);
    let [all, secret, big] = [0, 1, 2].map(|it| &plan.patches[it]);
    assert_eq!(
        (&all.object.spec.patch, &all.object.spec.target),
        (&time, &None)
    );
    assert_eq!(secret.with_text().spec.patch, PASSWORD);
    assert_eq!(secret.object.spec.patch, "");
    assert_eq!(
        big.object.spec.only_machine(),
        Some(members[1].identity.uuid.as_str())
    );
    assert_eq!(
        plan.notes[0],
        "other.yaml is not kept: it matches no machine"
    );
    assert!(
        plan.notes[1].starts_with("template.yaml is not kept")
            && !plan.notes[1].contains("hunter2")
    );
}

/// Turns a member into one that talosctl 1.15 has made (`pkg/machinery/config/contract.go`).
fn of_talos_1_15(number: u8, file: &str) -> Member {
    let common = "{apiVersion: v1alpha1, kind: DiskSMARTConfig, interval: 30m0s}\n---\n{apiVersion: v1alpha1, kind: KubePrismConfig, readinessCheck: true}";
    let plain = member(number, "v1.14", file, &[]);
    let own = if file == CP {
        let ca = &plain.config.documents()[0].value()["cluster"]["etcd"]["ca"];
        let [cert, key] = ["crt", "key"].map(|field| {
            let texts = ichor_machineconfig::hidden_texts(&plain.config);
            let encoded = texts
                .iter()
                .position(|it| ca[field] == it.1)
                .expect("a text");
            texts[encoded + 2].1.clone()
        });
        let ca = json!({"apiVersion": "v1alpha1", "kind": "EtcdCAConfig", "issuingCA": {"cert": cert, "key": key}});
        format!(
            "cluster: {{etcd: {{$patch: delete}}}}\n---\n{ca}\n---\n{{apiVersion: v1alpha1, kind: EtcdMemberConfig}}"
        )
    } else {
        "machine: {features: {trustdCheckExtKeyUsage: true}}".to_owned()
    };
    Member {
        talos_version: "v1.15.0".to_owned(),
        ..member(number, "v1.14", file, &[common, &own])
    }
}

#[test]
fn a_cluster_of_talosctl_1_15_keeps_its_format_for_new_machines() {
    let members = [of_talos_1_15(2, CP), of_talos_1_15(3, WORKER)];
    let plan = adopted(&members);
    assert_eq!(plan.cluster.spec.version_contract.as_deref(), Some("v1.15"));
    let patches = plan.patches.iter().map(|it| it.with_text().spec.patch);
    assert!(!patches.collect::<String>().contains("EtcdCAConfig"));
    for (role, model) in ["controlplane", "worker"].into_iter().zip(&members) {
        let first = newcomer(&plan, 9, role).render_first(&secrets(&members));
        let first = Config::parse(first.expect("rendered").text()).expect("a configuration");
        assert_eq!(protected(&first, &model.config), [""; 0], "{role}");
        assert_eq!(
            first.newer_settings().iter().max(),
            model.config.newer_settings().iter().max()
        );
        assert_eq!(first.to_yaml().contains("trustdCheck"), role == "worker");
    }
}

fn protected(one: &Config, other: &Config) -> Vec<String> {
    let fields = ichor_machineconfig::protected_changes(one, other).into_iter();
    let trust = fields.filter(|field| field.spec.is_none());
    trust.map(ToString::to_string).collect()
}

#[test]
fn boards_with_one_uuid_are_told_how_to_get_their_own() {
    for (uuid, want) in [
        (
            "03000200-0400-0500-0006-000700080009",
            "talosctl meta write 0x0f NEW-UUID --nodes 10.5.0.4",
        ),
        (
            "4c4c4544-0042-3510-8052-b4c04f463199",
            "in its firmware or hypervisor",
        ),
    ] {
        let mut members = [
            member(2, "v1.13", CP, &[]),
            member(3, "v1.13", WORKER, &[]),
            member(4, "v1.13", WORKER, &[]),
        ];
        for twin in &mut members[1..] {
            twin.identity.uuid = uuid.to_owned();
        }
        let earlier = stored(&adopted(&members[..2]));
        let plan = try_plan(&members, &secrets(&members), &earlier, false).expect("a plan");
        assert!(
            plan.blocked[0].to_string().contains("give the other board"),
            "{:?}",
            plan.blocked
        );
        assert!(
            plan.blocked[1]
                .to_string()
                .contains(&format!("{want}. If its volumes are encrypted")),
            "{:?}",
            plan.blocked
        );
        let in_maintenance = crate::talos::identity::new_uuid_advice(&members[2].identity, None);
        assert!(!in_maintenance.contains("talosctl"), "{in_maintenance}");
    }
}

#[test]
fn two_entries_for_the_same_links_must_be_merged() {
    let network = "machine: {network: {nameservers: [10.5.0.53], interfaces: [{deviceSelector: {physical: true}, dhcp: true}, {deviceSelector: {physical: false}, mtu: 9000}]}}";
    let mut worker = member(3, "v1.11", WORKER, &[network]);
    worker.config = Config::parse(
        &worker
            .config
            .to_yaml()
            .replace("physical: false", "physical: true"),
    )
    .expect("a configuration");
    let members = [member(2, "v1.11", CP, &[]), worker];
    let plan = try_plan(&members, &secrets(&members), &Stored::default(), false).expect("a plan");
    assert!(
        format!("{:?}", plan.blocked).contains("Merge them into one entry"),
        "{:?}",
        plan.blocked
    );
}
