//! Two patches that Ichor merges differently than Talos are refused [patch-like-talos].

use super::*;
use crate::config::contract;
use ichor_crds::SettingsRecord;

const ISSUER_A: &str = "{jwt: [{issuer: {url: 'https://a'}}]}";
const ISSUER_B: &str = "{jwt: [{issuer: {url: 'https://b'}}]}";
const CONTAINER: &str = "ContainerConfig, name: web, image: example.com/web";

/// Each row has a document, its field, an earlier value, and a later value that conflicts with it.
#[rustfmt::skip]
const CONFLICTS: [(&str, &str, &str, &str); 10] = [
    ("KubeAuthenticationConfig", "configuration", ISSUER_A, ISSUER_B),
    ("KubeCredentialProviderConfig", "configuration", "{providers: [{name: a}]}", "{providers: [{name: b}]}"),
    ("KubeStaticPodConfig, name: a", "pod", "{spec: {containers: [{name: a}]}}", "{spec: {containers: [{name: a, image: b}]}}"),
    ("CRIBaseRuntimeSpecConfig", "overrides", "{a: 1}", "{b: 1}"),
    ("BGPInstanceConfig, name: a", "advertise", "[eth0]", "[eth1]"),
    ("BGPInstanceConfig, name: a", "importRoutes", "[{bgpInstance: b}]", "[{bgpInstance: c}]"),
    ("BGPInstanceConfig, name: a", "neighbors", "[{address: 192.0.2.1}]", "[{address: 192.0.2.2}]"),
    (CONTAINER, "runAs", "{uid: 1000}", "{uid: 0}"),
    (CONTAINER, "runAs", "{gid: 1000, uid: 5}", "{gid: 0, uid: 5}"),
    (CONTAINER, "runAs", "{gid: 1000}", "{uid: 0}"),
];

fn document(kind: &str, field: &str, value: &str) -> String {
    format!("{{apiVersion: v1alpha1, kind: {kind}, {field}: {value}}}")
}

fn authentication(value: &str) -> String {
    document("KubeAuthenticationConfig", "configuration", value)
}

fn for_control_planes(name: &str, text: &str) -> TalosConfigPatch {
    patch(name, &json!({"role": "controlplane"}), text)
}

/// Returns the refusals for a change of the stored patches.
fn refusals(old: &[&TalosConfigPatch], new: &[&TalosConfigPatch]) -> String {
    refusals_in(&cluster(), old, new)
}

fn refusals_in(
    cluster: &TalosCluster,
    old: &[&TalosConfigPatch],
    new: &[&TalosConfigPatch],
) -> String {
    let machines = machines();
    let old = Fleet::new(cluster, &machines, old.iter().copied(), []);
    let new = Fleet::new(cluster, &machines, new.iter().copied(), []);
    let pairs = machines.iter().map(|machine| (machine, machine));
    new.judge_change(&old, pairs, Weight::Incomplete)
        .refusals
        .concat()
}

#[test]
fn a_conflict_is_refused_in_either_order_with_a_remedy_that_works() {
    for (kind, field, earlier, later) in CONFLICTS {
        let a = for_control_planes("a", &document(kind, field, earlier));
        let b = for_control_planes("b", &document(kind, field, later));
        for stored in [&a, &b] {
            assert_eq!(refusals(&[], &[stored]), "", "{later}");
            let refusal = refusals(&[stored], &[&a, &b]);
            let remedy = format!("start b with a document that has {field}: {{$patch: delete}}");
            assert!(refusal.contains(&remedy), "{later}: {refusal}");
        }

        let deletion = document(kind, field, "{$patch: delete}");
        let edited = for_control_planes("b", &format!("{deletion}\n---\n{}", b.spec.patch));
        for stored in [&a, &edited] {
            assert_eq!(refusals(&[stored], &[&a, &edited]), "", "{later}");
        }
        let config = objects(&machines()[0], &[a, edited])
            .render(None, &secrets())
            .expect("a render");
        let written = Config::parse(&b.spec.patch).expect("a document");
        let wanted = &written.documents()[0];
        let sent = Config::parse(&config.to_yaml()).expect("a configuration");
        let mut documents = sent.documents().iter();
        let found = documents.find(|document| document.kind() == wanted.kind());
        assert_eq!(found.expect(kind).value()[field], wanted.value()[field]);
    }
}

#[test]
fn a_stored_conflict_keeps_its_render_and_can_be_edited_and_renamed() {
    for (kind, field, earlier, later) in CONFLICTS {
        let a = for_control_planes("a", &document(kind, field, earlier));
        let b = for_control_planes("b", &document(kind, field, later));
        let edited = for_control_planes("b", &format!("# why\n{}", b.spec.patch));
        assert_eq!(refusals(&[&a, &b], &[&a, &edited]), "", "{later}");
        for (name, original) in [("a2", &a), ("b2", &b)] {
            let copy = for_control_planes(name, &original.spec.patch);
            assert_eq!(refusals(&[original], &[original, &copy]), "", "{later}");
            assert_eq!(refusals(&[&a, &b], &[&a, &b, &copy]), "", "{later}");
        }
        let first = objects(&machines()[0], &[a, b]).render_first(&secrets());
        assert_eq!(first.err(), None, "{later}");
    }
}

#[test]
fn a_priority_or_a_target_may_not_add_a_conflict() {
    let root = for_control_planes("a", &document(CONTAINER, "runAs", "{uid: 0}"));
    let user = for_control_planes("b", &document(CONTAINER, "runAs", "{uid: 1000}"));
    assert_eq!(refusals(&[&root], &[&root, &user]), "");
    let mut raised = root.clone();
    raised.spec.priority = 1;
    let refusal = refusals(&[&root, &user], &[&raised, &user]);
    assert!(refusal.contains("b and a both set runAs"), "{refusal}");

    // The first control plane already has the conflict, and the second would get it.
    let narrow = patch(
        "b",
        &json!({"machines": ["cp-1"]}),
        &authentication(ISSUER_B),
    );
    let wide = for_control_planes("b", &authentication(ISSUER_B));
    let a = for_control_planes("a", &authentication(ISSUER_A));
    assert_ne!(refusals(&[&a, &narrow], &[&a, &wide]), "");
    assert_eq!(refusals(&[&a, &wide], &[&a, &narrow]), "");
    let other = patch(
        "a",
        &json!({"machines": ["cp-2"]}),
        &authentication(ISSUER_A),
    );
    assert_eq!(refusals(&[&other], &[&other, &narrow]), "");
}

#[test]
fn only_a_result_that_differs_from_talos_is_a_conflict() {
    let replacing = |deletion: String, value: String| format!("{deletion}\n---\n{value}");
    let only_b = replacing(
        authentication("{jwt: {$patch: delete}}"),
        authentication(ISSUER_B),
    );
    let run_as = |value| document(CONTAINER, "runAs", value);
    let without_uid = replacing(run_as("{uid: {$patch: delete}}"), run_as("{uid: 0}"));
    let overrides = |value| document("CRIBaseRuntimeSpecConfig", "overrides", value);
    let port = |value| document("KubeAPIServerConfig", "apiPort", value);
    let no_conditions = authentication("{anonymous: {conditions: {$patch: delete}}}");
    let [a, b] = [ISSUER_A, ISSUER_B].map(authentication);
    for (texts, is_refused) in [
        (vec![a.clone(), only_b.clone()], false),
        (vec![no_conditions, b.clone()], false),
        (vec![a.clone(), b.clone(), only_b], false),
        (vec![a.clone(), b, a.replace("//a", "//c")], true),
        (vec![overrides("{a: 1}"), overrides("{a: 2, b: 2}")], false),
        (vec![overrides("{a: 1}"), overrides("{a: 0}")], true),
        (vec![run_as("{uid: 1000}"), run_as("{uid: 5}")], false),
        (vec![run_as("{uid: 0}"), run_as("{gid: 5}")], false),
        (vec![run_as("{uid: 1000}"), without_uid], true),
        (vec![port("7443"), port("0")], true),
    ] {
        let patches: Vec<_> = ('a'..='z')
            .zip(&texts)
            .map(|(name, text)| for_control_planes(&name.to_string(), text))
            .collect();
        let patches: Vec<_> = patches.iter().collect();
        let refusal = refusals(&patches[..patches.len() - 1], &patches);
        assert_eq!(!refusal.is_empty(), is_refused, "{texts:?}: {refusal}");
    }
}

#[test]
fn a_merge_that_loses_or_doubles_a_value_is_refused_unless_the_contract_merges_as_talos() {
    let volume = "VolumeConfig, name: EPHEMERAL";
    let selected = document(
        volume,
        "provisioning",
        "{diskSelector: {match: system_disk}, minSize: 2GiB}",
    );
    let encrypted = document(
        volume,
        "encryption",
        "{provider: luks2, keys: [{slot: 0, nodeID: {}}]}",
    );
    let domains = |list| {
        document(
            "ResolverConfig",
            "searchDomains",
            &format!("{{domains: {list}}}"),
        )
    };
    let oom = |field, value| document("OOMConfig", field, value);
    for (earlier, later, lost) in [
        (selected.clone(), encrypted, "minSize"),
        (
            selected,
            document(volume, "provisioning", "{maxSize: 9GiB}"),
            "diskSelector",
        ),
        (
            oom("triggerExpression", "'memory_full_avg10 > 12.0'"),
            oom("sampleInterval", "1s"),
            "triggerExpression",
        ),
        (domains("[a.example]"), domains("[b.example]"), "domains"),
        (domains("[a.example]"), domains("[]"), "domains"),
        (
            document(CONTAINER, "args", "[a]"),
            document(CONTAINER, "args", "[b]"),
            "args",
        ),
    ] {
        let [a, b] =
            [("a", &earlier), ("b", &later)].map(|(name, text)| for_control_planes(name, text));
        let refusal = refusals(&[&a], &[&a, &b]);
        assert!(refusal.contains(lost), "{later}: {refusal}");
        let edited = for_control_planes("b", &format!("# why\n{later}"));
        assert_eq!(refusals(&[&a, &b], &[&a, &edited]), "", "{later}");
        assert_eq!(
            refusals_in(&exact_cluster(), &[&a], &[&a, &b]),
            "",
            "{later}"
        );
    }
}

fn exact_cluster() -> TalosCluster {
    let mut cluster = cluster();
    "v1.15.0".clone_into(&mut cluster.spec.talos_version);
    cluster
}

#[test]
fn a_contract_may_not_drop_the_limit_on_anonymous_requests() {
    let (machines, clusters) = (machines(), [cluster(), exact_cluster()]);
    let limited = "{jwt: [], anonymous: {enabled: true, conditions: [{path: /readyz}]}}";
    for (configuration, is_refused) in [(ISSUER_A, true), (limited, false)] {
        let patches = [for_control_planes("a", &authentication(configuration))];
        let [old, new] = clusters
            .each_ref()
            .map(|cluster| Fleet::new(cluster, &machines, &patches, []));
        assert_eq!(new.contract_refusal(&old).is_some(), is_refused);

        // The controller refuses it, too, because admission may not have seen the patch.
        let mut objects = objects(&machines[0], &patches);
        let runs = objects.render(None, &secrets()).expect("a render");
        objects.cluster = exact_cluster();
        objects.machine.status.get_or_insert_default().settings = Some(Box::new(SettingsRecord {
            contract: Some("v1.14".to_owned()),
            ..SettingsRecord::default()
        }));
        let update = objects.update(&runs, &secrets()).expect("an update");
        let checked =
            |objects: &Objects| contract::check(objects, std::iter::empty(), &runs, &update);
        assert_eq!(checked(&objects).is_err(), is_refused);

        objects.machine.status = None;
        assert_eq!(checked(&objects).is_err(), is_refused);
        objects.cluster.spec.contract_patches = Some(1);
        let waits = checked(&objects).expect_err("a patch is missing");
        assert!(
            waits.starts_with("0 of 1 patches for contract v1.15 exist"),
            "{waits}"
        );
    }
}
