//! Tests of rendered configurations among the machines of a cluster.

mod harms;
mod merges;

use super::*;
use crate::config::configuration::Objects;
use crate::config::configuration::tests::secrets;
use ichor_crds::Acceptance;
use ichor_machineconfig::Weight;
use serde_json::{Value, json};

fn cluster() -> TalosCluster {
    let spec = json!({
        "endpoint": "https://10.5.0.2:6443", "talosVersion": "v1.14.0", "kubernetesVersion": "v1.36.1",
        "secretsBundleRef": {"name": "prod"}, "kubernetesAccess": "bundle",
    });
    TalosCluster::new("prod", serde_json::from_value(spec).expect("a spec"))
}

/// A machine that gets its address from DHCP.
fn machine(name: &str, address: &str) -> TalosMachine {
    let role = if name.starts_with("cp") {
        "controlplane"
    } else {
        "worker"
    };
    let spec = json!({
        "approval": "Approved", "clusterRef": {"name": "prod"}, "role": role, "endpoint": address,
        "identity": {"uuid": name, "macs": ["02:00:00:00:00:01"]}, "install": {"disk": "/dev/sda"},
    });
    TalosMachine::new(name, serde_json::from_value(spec).expect("a spec"))
}

/// The last one has a static address.
fn machines() -> [TalosMachine; 4] {
    let names = [("cp-1", 11), ("cp-2", 12), ("w-1", 21), ("w-2", 22)];
    let mut all = names.map(|(name, host)| machine(name, &format!("10.5.0.{host}")));
    let network = json!({"addressing": "static", "addresses": ["10.5.0.32/24"]});
    all[3].spec.network = serde_json::from_value(network).expect("a network");
    all
}

fn patch(name: &str, target: &Value, text: &str) -> TalosConfigPatch {
    let spec = json!({"clusterRef": {"name": "prod"}, "target": target, "patch": text});
    TalosConfigPatch::new(name, serde_json::from_value(spec).expect("a spec"))
}

fn link(kind: &str, name: &str, address: &str) -> String {
    format!(
        "{{apiVersion: v1alpha1, kind: {kind}, name: {name}, addresses: [{{address: '{address}'}}]}}"
    )
}

fn vip(address: &str) -> String {
    format!("{{apiVersion: v1alpha1, kind: Layer2VIPConfig, name: {address}, link: eth0}}")
}

fn objects(machine: &TalosMachine, patches: &[TalosConfigPatch]) -> Objects {
    let own = patches
        .iter()
        .filter(|it| crate::machines::patches::targets(it, machine));
    Objects {
        machine: machine.clone(),
        cluster: cluster(),
        patches: own.cloned().collect(),
        storages: Vec::new(),
    }
}

/// Judges the last patch for the machines that it targets.
fn judged(machines: &[TalosMachine], patches: &[TalosConfigPatch]) -> Verdict {
    let (cluster, last) = (cluster(), patches.last().expect("a patch"));
    let new = Fleet::new(&cluster, machines, patches, []).with_work_budget(1 << 20);
    let old = new.clone().with_patch(&last.name_any(), None);
    let targeted = machines
        .iter()
        .filter(|it| crate::machines::patches::targets(last, it));
    new.judge_change(&old, targeted.map(|it| (it, it)), Weight::Incomplete)
}

/// Admission and the controller agree [unique-rendered-addresses].
#[test]
fn an_address_from_a_patch_is_told_from_that_of_the_spec() {
    let patches = [patch(
        "p",
        &Value::Null,
        &link("LinkConfig", "eth0", "10.5.0.11/24"),
    )];
    for (machine, patches, want) in [(0, &patches[..], "[10.5.0.11]"), (3, &[], "[]")] {
        let objects = objects(&machines()[machine], patches);
        let config = objects
            .render(None, &Secrets::placeholders("a"))
            .expect("a configuration");
        assert_eq!(
            format!(
                "{:?}",
                crate::config::claims::patched_addresses(&objects.machine, &config)
            ),
            want
        );
    }
}

#[test]
fn the_recipe_of_an_export_uses_no_patch_that_talosctl_applies_in_another_way() {
    let sysctl = "machine: {sysctls: {vm.swappiness: '1'}}";
    let installer = "{apiVersion: v1alpha1, kind: UnattendedInstallConfig, installer: {image: example.com/installer:v1.14.0}}";
    let oidc = "{apiVersion: v1alpha1, kind: KubeAuthenticationConfig, configuration: {jwt: [{issuer: {url: 'https://id.example.com', audiences: [a]}}]}}";
    for (contract, text, disk, uses_patch) in [
        ("v1.13", sysctl, "/dev/sda", true),
        ("v1.14", sysctl, "", true),
        ("v1.14", installer, "", true),
        ("v1.14", oidc, "", false),
    ] {
        let mut objects = objects(&machines()[0], &[patch("p", &Value::Null, text)]);
        objects.cluster.spec.version_contract = Some(contract.to_owned());
        let secrets = Secrets::parse(include_str!(
            "../../../../machineconfig/tests/golden/v1.10/secrets.yaml"
        ))
        .expect("secrets");
        let config = objects.render(None, &secrets).expect("a configuration");
        let recipe = crate::config::recipe::of(&objects, &config, &secrets).expect(text);
        assert_eq!(
            (recipe.disk, !recipe.patches.is_empty()),
            (disk, uses_patch),
            "{text}"
        );
        assert_eq!(recipe.own.contains("/dev/sda"), disk.is_empty(), "{text}");
    }
}

#[test]
fn two_machines_do_not_get_the_same_address() {
    let (all, planes) = (Value::Null, json!({"role": "controlplane"}));
    let (first, worker) = (json!({"machines": ["cp-1"]}), json!({"machines": ["w-1"]}));
    let eth = |name, address| link("LinkConfig", name, address);
    let dialled = "on a link that Ichor dials";
    let isolated =
        "if these links are isolated and Ichor dials neither, add {setting: sharedAddress";
    #[rustfmt::skip]
    let cases = [
        (None, (&all, eth("eth0", "10.5.0.40/24")), "machines cp-1 and cp-2 both have address 10.5.0.40, on a link that Ichor dials; use another address in TalosConfigPatch p, or limit its spec.target"),
        (None, (&all, eth("ichor0", "10.6.0.40/24")), dialled),
        (None, (&first, eth("eth0", "10.5.0.40/24")), ""),
        (None, (&first, eth("eth0", "10.5.0.32/24")), "machines cp-1 and w-2 both have"),
        (None, (&first, eth("eth0", "10.5.0.21/24")), "machines cp-1 and w-1 both have"),
        (Some(eth("ichor0", "FD00:0::7/64")), (&first, eth("eth1", "fd00::7/64")), dialled),
        (Some(eth("eth0", "10.5.0.41/24")), (&first, eth("eth0", "10.5.0.4/24")), ""),
        (None, (&all, eth("eth1", "192.168.9.1/24")), isolated),
        (None, (&all, eth("lo", "10.5.0.40/32")), ""),
        (None, (&all, link("DummyLinkConfig", "any", "10.5.0.40/32")), ""),
        (None, (&all, eth("eth0", "169.254.2.53/16")), ""),
        (None, (&all, eth("eth0", "fe80::2/64")), ""),
        (None, (&planes, vip("10.5.0.2")), ""),
        (None, (&planes, vip("10.5.0.32")), "10.5.0.32 is a virtual IP of machine cp-1 and a static address of machine w-2"),
        (Some(eth("eth1", "10.7.0.9/24")), (&planes, vip("10.7.0.9")), "a static address of machine w-1"),
        (Some(vip("10.5.0.9")), (&first, eth("eth0", "10.5.0.9/24")), "a virtual IP of machine w-1"),
        (None, (&first, eth("eth0", "10.5.0.2/24")), ""),
    ];
    let (cluster, machines) = (cluster(), machines());
    for (stored, (target, text), want) in cases {
        let stored = stored.map(|text| patch("other", &worker, &text));
        let patches: Vec<_> = stored
            .into_iter()
            .chain([patch("p", target, &text)])
            .collect();
        let verdict = judged(&machines, &patches);
        let said = if want == isolated {
            &verdict.notes()
        } else {
            &verdict.refusals
        };
        assert_eq!(said.is_empty(), want.is_empty(), "{text}: {verdict:?}");
        assert!(
            said.iter().all(|it| it.contains(want)),
            "{text}: {verdict:?}"
        );

        let current = objects(&machines[0], &[]).render(None, &secrets());
        let update =
            objects(&machines[0], &patches).update(&current.expect("rendered"), &secrets());
        let added = update.expect("rendered").added;
        let fleet = Fleet::new(&cluster, &machines, &patches, []);
        let first = fleet.check_first(&machines[0], &added).err();
        assert_eq!(
            first.map(|it| it.to_string()).as_ref(),
            said.first(),
            "{text}"
        );
        let shared = fleet
            .check_added_addresses(&machines[0], &added)
            .ok()
            .map(|it| it.len());
        let expected =
            (want.is_empty() || want == isolated).then_some(usize::from(want == isolated));
        assert_eq!(shared, expected, "{text}");
    }
}

#[test]
fn only_an_address_on_other_links_can_be_accepted() {
    let machines = machines();
    for (address, accepted, want) in [
        ("192.168.9.1", "192.168.9.1", true),
        ("192.168.9.1", "192.168.9.2", false),
        ("10.5.0.40", "10.5.0.40", false),
    ] {
        let mut cluster = cluster();
        cluster.spec.accept = vec![Acceptance::new(Acceptance::SHARED_ADDRESS, accepted)];
        let patches = [patch(
            "p",
            &Value::Null,
            &link("LinkConfig", "eth1", &format!("{address}/24")),
        )];
        let (_, added) = objects(&machines[0], &patches)
            .render_first_with_claims(&secrets())
            .expect("rendered");
        let fleet = Fleet::new(&cluster, &machines, &patches, []);
        assert_eq!(
            fleet.check_first(&machines[0], &added).is_ok(),
            want,
            "{address} {accepted}"
        );
    }
}

/// An earlier release has sent these patches.
#[test]
fn what_a_machine_runs_blocks_no_other_change() {
    let file = |path| format!("machine: {{files: [{{op: create, path: {path}}}]}}");
    let machines = machines();
    let mut patches = vec![
        patch(
            "a",
            &Value::Null,
            &link("LinkConfig", "eth0", "10.5.0.40/24"),
        ),
        patch("b", &Value::Null, &file("/opt/a")),
    ];
    let current = objects(&machines[0], &patches)
        .render(None, &secrets())
        .expect("rendered");
    let update = |patches: &[_]| objects(&machines[0], patches).update(&current, &secrets());
    let same = update(&patches).expect("rendered");
    assert_eq!((same.differences.len(), same.added.len()), (0, 0));

    patches.push(patch("c", &Value::Null, "machine: {sysctls: {vm.x: '1'}}"));
    let unrelated = update(&patches).expect("rendered");
    assert_eq!((unrelated.differences.len(), unrelated.added.len()), (1, 0));
    let verdict = judged(&machines, &patches);
    assert!(
        verdict.refusals.is_empty() && verdict.warnings.is_empty(),
        "{verdict:?}"
    );
    for want in ["/opt/a", "10.5.0.40"] {
        assert!(
            verdict.preexisting.iter().any(|it| it.contains(want)),
            "{verdict:?}"
        );
    }

    // A new machine does not run it, and another file is a new problem. The message names the patch.
    let first = objects(&machines[0], &patches).render_first(&secrets());
    patches.push(patch("bb", &Value::Null, &file("/opt/b")));
    for (error, name) in [(first.err(), "b"), (update(&patches).err(), "bb")] {
        let text = error.expect("an error").to_string();
        let want =
            format!("TalosConfigPatch {name} is rejected: machine.files: Talos would not boot");
        assert!(text.starts_with(&want), "{text}");
    }
}

#[test]
fn a_problem_of_the_spec_names_no_patch() {
    let [.., mut machine] = machines();
    let network = json!({"addressing": "static", "addresses": ["10.5.0.255/24"]});
    machine.spec.network = serde_json::from_value(network).expect("a network");
    let patches = [patch("p", &Value::Null, "machine: {sysctls: {vm.x: '1'}}")];
    let error = objects(&machine, &patches).render_first(&secrets()).err();
    let text = error.expect("an error").to_string();
    assert!(
        text.starts_with("the link of spec.network: address 10.5.0.255/24"),
        "{text}"
    );
}

#[test]
fn a_patch_is_judged_after_those_before_it() {
    let labels = |value| {
        format!("{{apiVersion: v1alpha1, kind: KubeNodeConfig, labels: {{tier: {value}}}}}")
    };
    let set = patch("a", &json!({"machines": ["cp-2"]}), &labels("batch"));
    let delete = patch(
        "b",
        &json!({"role": "controlplane"}),
        &labels("{$patch: delete}"),
    );
    let (both, machines) = ([set, delete], machines());
    assert_eq!(judged(&machines, &both), Verdict::default());
    let alone = judged(&machines, &both[1..]);
    let want = "TalosConfigPatch b has nothing to delete at KubeNodeConfig: labels.tier";
    assert!(
        alone.refusals.is_empty() && alone.skipped[0].starts_with(want),
        "{alone:?}"
    );
    for patches in [&both[..], &both[1..]] {
        let rendered = objects(&machines[1], patches).render_first(&secrets());
        assert!(!rendered.expect("rendered").text().contains("tier"));
    }
}

/// The limit of work is enough for 128 renders.
#[test]
fn few_of_many_machines_are_rendered() {
    let machines = (0..10_000).map(|it| {
        machine(
            &format!("w-{it}"),
            &format!("10.{}.{}.9", it / 250 + 8, it % 250),
        )
    });
    let machines: Vec<_> = machines.collect();
    let one = |number| json!({"machines": [format!("w-{number}")]});
    let address = link("LinkConfig", "ichor0", "10.7.0.9/24");
    let mut patches = vec![
        patch("time", &Value::Null, "machine: {certSANs: [10.7.0.9]}"),
        patch("last", &one(9_999), &address),
        patch("first", &one(0), &address),
    ];
    let verdict = judged(&machines, &patches);
    assert!(
        verdict.refusals[0].starts_with("machines w-0 and w-9999 both"),
        "{verdict:?}"
    );

    let sysctl = "machine: {sysctls: {vm.x: '1'}}";
    patches.truncate(1);
    assert_eq!(judged(&machines, &patches), Verdict::default());
    patches.extend((0..100).map(|it| patch(&format!("p-{it}"), &one(it), sysctl)));
    patches.reverse();
    let verdict = judged(&machines, &patches);
    assert!(
        verdict.is_partial && verdict.refusals.is_empty(),
        "{verdict:?}"
    );
}

fn customization(name: &str, content: &str) -> TalosConfigPatch {
    let file = json!({"op": "create", "path": "/etc/cri/conf.d/20-customization.part", "content": content});
    patch(
        name,
        &Value::Null,
        &json!({"machine": {"files": [file]}}).to_string(),
    )
}

#[test]
fn two_customizations_of_containerd_are_refused_with_both_patches_unless_one_is_renamed() {
    let machines = machines();
    for (second, is_refused) in [("b = 1", true), ("a = 1", false)] {
        let patches = [
            customization("nvidia", "a = 1"),
            customization("spegel", second),
        ];
        let verdict = judged(&machines, &patches);
        let texts = if is_refused {
            &verdict.refusals
        } else {
            &verdict.notes()
        };
        assert!(
            texts[0].starts_with("TalosConfigPatches nvidia, spegel: "),
            "{verdict:?}"
        );
        let objects = objects(&machines[0], &patches);
        let error = objects
            .render_first(&secrets())
            .expect_err("no configuration");
        assert!(error.to_string().contains("nvidia, spegel"), "{error}");
    }
}

/// [old-defects-may-stay]
#[test]
fn a_machine_that_runs_an_unusable_setting_gets_other_changes() {
    let machines = machines();
    let mirror = "machine: {registries: {mirrors: {docker.io: {endpoints: ['user:hunter2@192.0.2.9:5000']}}}}";
    let anonymous = "{apiVersion: v1alpha1, kind: KubeAuthenticationConfig, configuration: {anonymous: {enabled: false}}}";
    let control_planes = json!({"role": "controlplane"});
    for (bad, want) in [
        (
            customization("bad", "[plugins]\nhunter2: false\n"),
            "not valid TOML in row 2",
        ),
        (
            customization("bad", "[a]\n[b]\n[a]\n"),
            "not valid TOML in row 3",
        ),
        (
            patch("bad", &Value::Null, mirror),
            "mirror for \"docker.io\" has no valid scheme",
        ),
        (
            patch(
                "bad",
                &Value::Null,
                "{apiVersion: v1alpha1, kind: CRICustomizationConfig, name: a, content: 'hunter2: false'}",
            ),
            "not valid TOML in row 1",
        ),
        (
            patch(
                "bad",
                &Value::Null,
                "{apiVersion: v1alpha1, kind: RegistryMirrorConfig, name: docker.io, endpoints: [{url: 'hunter2.example:5000'}]}",
            ),
            "has no valid scheme",
        ),
        (
            patch("bad", &control_planes, anonymous),
            "conditions: {$patch: delete}",
        ),
    ] {
        let refusals = judged(&machines, std::slice::from_ref(&bad)).refusals;
        assert!(
            refusals[0].contains(want) && !refusals[0].contains("hunter2"),
            "{refusals:?}"
        );
        let both = [
            bad,
            patch("good", &Value::Null, "machine: {sysctls: {a: b}}"),
        ];
        assert_eq!(judged(&machines, &both).refusals, [""; 0]);
        let runs = objects(&machines[0], &both[..1])
            .render(None, &secrets())
            .expect("rendered");
        let update = objects(&machines[0], &both).update(&runs, &secrets());
        assert_eq!(update.expect("an update").differences.len(), 1, "{want}");
    }
}

#[test]
fn an_authentication_that_loses_its_limits_of_anonymous_requests_warns() {
    let start = "{apiVersion: v1alpha1, kind: KubeAuthenticationConfig, configuration:";
    let text = format!(
        "{start} {{$patch: delete}}}}\n---\n{start} {{jwt: [{{issuer: {{url: 'https://a'}}}}]}}}}"
    );
    let replaces = patch("a", &json!({"role": "controlplane"}), &text);
    let warnings = judged(&machines(), &[replaces]).warnings;
    assert!(warnings[0].text.contains("on every path"), "{warnings:?}");
}

#[test]
fn a_variable_may_stand_for_a_mirror_or_a_value_in_toml() {
    let mirror = "machine: {registries: {mirrors: {docker.io: {endpoints: ['${MIRROR}']}}}}";
    for one in [
        patch("a", &Value::Null, mirror),
        customization("a", "a = ${A}"),
    ] {
        assert_eq!(judged(&machines(), &[one]).refusals, [""; 0]);
    }
}

/// [patch-like-talos]
#[test]
fn a_merge_with_the_generated_configuration_warns_with_an_edit_that_ends_the_warning() {
    let machines = machines();
    let control_planes = json!({"role": "controlplane"});
    for (kind, field, earlier, value) in [
        (
            "KubeAuthenticationConfig",
            "configuration",
            "{jwt: []}",
            "{jwt: [{issuer: {url: 'https://a'}}], anonymous: {enabled: true, conditions: [{path: /livez}]}}",
        ),
        (
            "KubeAuthenticationConfig",
            "configuration",
            "{jwt: []}",
            "{anonymous: {enabled: false, conditions: {$patch: delete}}}",
        ),
    ] {
        let document =
            |value: &str| format!("{{apiVersion: v1alpha1, kind: {kind}, {field}: {value}}}");
        let warnings = |text: &str| {
            let patches = [
                patch("a", &control_planes, &document(earlier)),
                patch("b", &control_planes, text),
            ];
            let verdict = judged(&machines, &patches);
            assert_eq!(verdict.refusals, [""; 0], "{text}");
            let texts = verdict.warnings.into_iter().map(|warning| warning.text);
            texts.collect::<Vec<_>>()
        };
        let found = warnings(&document(value));
        assert!(
            found[0].contains(&format!("{field}: {{$patch: delete}}")),
            "{found:?}"
        );
        let edited = format!("{}\n---\n{}", document("{$patch: delete}"), document(value));
        assert_eq!(warnings(&edited), [""; 0], "{edited}");
    }
}

#[test]
fn a_mistyped_deletion_in_the_document_of_another_patch_is_reported() {
    let sysctls =
        |params| format!("{{apiVersion: v1alpha1, kind: SysctlConfig, params: {params}}}");
    let target = json!({"role": "controlplane"});
    for (key, is_reported) in [("vm.swappiness", false), ("vm.swapiness", true)] {
        let set = patch("a", &target, &sysctls("{vm.swappiness: '1'}".to_owned()));
        let delete = patch(
            "b",
            &target,
            &sysctls(format!("{{{key}: {{$patch: delete}}}}")),
        );
        let skipped = judged(&machines(), &[set, delete]).skipped;
        let want =
            format!("TalosConfigPatch b has nothing to delete at SysctlConfig: params.{key}");
        assert_eq!(
            skipped.iter().any(|text| text.starts_with(&want)),
            is_reported,
            "{skipped:?}"
        );
    }
}
