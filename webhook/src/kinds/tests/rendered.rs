//! Patches, machines and storages are judged by the configurations that are rendered with them [check-the-render].

use super::lookups::{CP, NEW, OTHER, machine};
use crate::stub::{Stub, cluster};
use crate::test_webhook::{TestResponse, create, object, update, with};
use serde_json::{Value, json};

/// Cluster `prod` with a contract, and other objects.
fn stub(contract: &str, objects: &[Value]) -> Stub {
    let mut stub = Stub::default();
    let prod = with(
        cluster("prod"),
        &[("/spec/versionContract", json!(contract))],
    );
    stub.objects.insert("talosclusters", vec![prod]);
    for object in objects {
        let resource = match object["kind"].as_str() {
            Some("TalosMachine") => "talosmachines",
            Some("TalosStorage") => "talosstorages",
            _ => "talosconfigpatches",
        };
        stub.objects
            .entry(resource)
            .or_default()
            .push(object.clone());
    }
    stub
}

fn patch(name: &str, text: &str) -> Value {
    object(
        "TalosConfigPatch",
        name,
        json!({"clusterRef": {"name": "prod"}, "patch": text}),
    )
}

fn document(kind: &str, fields: &str) -> String {
    format!("{{apiVersion: v1alpha1, kind: {kind}, {fields}}}")
}

fn storage(max_size: &str) -> Value {
    let volume =
        json!({"name": "db", "diskSelector": {"match": "!system_disk"}, "maxSize": max_size});
    object(
        "TalosStorage",
        "s",
        json!({"clusterRef": {"name": "prod"}, "volumes": [volume]}),
    )
}

fn control_planes() -> [Value; 2] {
    [(CP, "cp-1", "10.5.0.11"), (OTHER, "cp-2", "10.5.0.12")].map(|(uuid, name, address)| {
        with(machine(uuid, name), &[("/spec/endpoint", json!(address))])
    })
}

fn worker(address: &str, routes: &Value) -> Value {
    let network = json!({"interface": "02:00:00:00:00:07", "addressing": "static", "addresses": [address], "routes": routes});
    let changes = [("/spec/role", json!("worker")), ("/spec/network", network)];
    with(machine(NEW, "worker-7"), &changes)
}

/// A text that starts with `~` is a warning.
#[track_caller]
fn check(response: &TestResponse, want: &str) {
    match want.strip_prefix('~') {
        None if !want.is_empty() => response.check(want),
        warning => response.check_warning(warning.unwrap_or_default()),
    }
}

#[tokio::test]
async fn a_patch_is_judged_with_and_without_machines() {
    let link = |name, fields| document("LinkConfig", &format!("name: {name}, {fields}"));
    let (file, firewall) = ("is outside /var", "~the firewall closes port 50000");
    #[rustfmt::skip]
    let cases = [
        ("machine: {files: [{op: create, path: /opt/a}]}".to_owned(), file, file),
        ("machine: {files: [{op: create, path: /var/a}]}".to_owned(), "", ""),
        (document("KubeNodeConfig", "labels: {'rack row': b}"), "is not a valid key", "is not a valid key"),
        (document("VolumeConfig", "name: STATE, encryption: {keys: [{tpm: {}}]}"), "provider is required", "provider is required"),
        (document("KubeletConfig", "config: {maxPod: 200}"), "~did you mean \"maxPods\"", "~did you mean \"maxPods\""),
        (document("NetworkDefaultActionConfig", "ingress: block"), firewall, firewall),
        (link("eth0", "addresses: [{address: 10.5.0.40/24}]"), "spec.patch: Forbidden: machines cp-1 and cp-2 both have address 10.5.0.40", ""),
        (link("eth1", "addresses: [{address: 10.7.0.40/24}]"), "~to spec.accept of the TalosCluster", ""),
        (link("eth1", "routes: [{gateway: 10.7.0.1}]"), "~no address or route reaches gateway", ""),
    ];
    for (text, with_machines, without) in cases {
        for (machines, want) in [(&control_planes()[..], with_machines), (&[], without)] {
            check(
                &create(stub("v1.14", machines), &patch("p", &text)).await,
                want,
            );
        }
    }
}

#[tokio::test]
async fn a_patch_may_build_on_earlier_objects() {
    let labels = |value| document("KubeNodeConfig", &format!("labels: {{tier: {value}}}"));
    let json = |operation: &str| format!("- {{{operation}}}");
    let sysctl = patch("a", "machine: {sysctls: {vm.x: '1'}}");
    let nothing = "~TalosConfigPatch b has nothing to delete at";
    #[rustfmt::skip]
    let cases = [
        ("v1.14", patch("a", &labels("batch")), labels("{$patch: delete}"), nothing),
        ("v1.14", patch("a", &document("LinkConfig", "name: eth1")), document("LinkConfig", "name: eth1, $patch: delete"), nothing),
        ("v1.11", sysctl.clone(), json("op: remove, path: /machine/sysctls/vm.x"), nothing),
        ("v1.11", sysctl, json("op: add, path: /machine/sysctls/vm.y, value: '2'"), "does not apply"),
        ("v1.14", storage("9GB"), document("UserVolumeConfig", "name: db, provisioning: {diskSelector: {match: disk.rotational}}"), "requires minSize"),
    ];
    for (contract, earlier, text, alone) in cases {
        for machines in [&control_planes()[..], &[]] {
            let all = [machines, std::slice::from_ref(&earlier)].concat();
            check(&create(stub(contract, &all), &patch("b", &text)).await, "");
            check(
                &create(stub(contract, machines), &patch("b", &text)).await,
                alone,
            );
        }
    }
}

/// [declare-in-any-order]
#[tokio::test]
async fn before_the_cluster_exists_only_wrong_values_are_refused() {
    for (text, want) in [
        (
            document("UserVolumeConfig", "name: db, provisioning: {maxSize: 1GB}"),
            "~match is required",
        ),
        (
            "machine: {files: [{op: create, path: /opt/a}]}".to_owned(),
            "is outside /var",
        ),
    ] {
        let early = with(
            patch("p", &text),
            &[("/spec/clusterRef/name", json!("later"))],
        );
        check(&create(Stub::default(), &early).await, want);
    }
}

/// [declare-in-any-order]
#[tokio::test]
async fn a_restored_object_gets_warnings_unless_it_changes_a_protected_field() {
    let fields = json!({"f:metadata": {"f:annotations": {"f:ichor.maesh.dev/requested-by": {}}}});
    let managers = [(
        "/metadata/managedFields",
        json!([{"operation": "Update", "fieldsV1": fields}]),
    )];
    for (object, want) in [
        (
            patch("p", "machine: {files: [{op: create, path: /opt/a}]}"),
            "~is outside /var",
        ),
        (
            patch(
                "p",
                &document("UserVolumeConfig", "name: db, mount: {secure: true}"),
            ),
            "~requires minSize",
        ),
        (
            patch("p", "machine: {kubelet: {}}"),
            "~use only the document KubeletConfig",
        ),
        (patch("p", "machine: {token: x}"), "remove machine.token"),
        (
            worker("10.5.0.7/32", &json!([{"gateway": "10.9.0.1"}])),
            "~reaches gateway",
        ),
        (storage("150%"), "~gets no configuration"),
    ] {
        let stub = || stub("v1.14", &control_planes());
        assert!(!create(stub(), &object).await.allowed, "{object}");
        check(&create(stub(), &with(object, &managers)).await, want);
    }
}

/// [old-defects-may-stay]
#[tokio::test]
async fn what_stored_objects_have_is_a_warning() {
    let file = |name| format!("machine: {{files: [{{op: create, path: /opt/{name}}}]}}");
    let annotations = json!({"ichor.maesh.dev/requested-by": "alice", "ichor.maesh.dev/requested-by-uid": "uid-of-alice"});
    let stored = with(
        patch("a", &file("a")),
        &[("/metadata/annotations", annotations)],
    );
    let [first, second] = control_planes();
    let stub = || stub("v1.14", &[stored.clone(), first.clone()]);
    let known = "~as before: machine.files: Talos would not boot";
    for new in [patch("b", "machine: {sysctls: {vm.x: '1'}}"), second] {
        check(&create(stub(), &new).await, known);
    }
    for (text, want) in [
        (file("a") + " # why", known),
        (file("b"), "\"/opt/b\" is outside"),
    ] {
        let changed = with(stored.clone(), &[("/spec/patch", json!(text))]);
        check(&update(stub(), &stored, &changed).await, want);
    }
}

#[tokio::test]
async fn the_network_of_a_machine_must_be_usable() {
    let vip = patch(
        "vip",
        &document("Layer2VIPConfig", "name: 10.5.0.9, link: eth0"),
    );
    let target = json!({"selector": {"matchLabels": {"vip": "yes"}}});
    let [first, _] = control_planes();
    let stored = [
        with(vip, &[("/spec/target", target)]),
        with(first, &[("/metadata/labels", json!({"vip": "yes"}))]),
    ];
    let (none, gateway) = (json!([]), json!([{"gateway": "10.9.0.1"}]));
    let hosted = json!([{"network": "10.9.0.1/32"}, {"gateway": "10.9.0.1"}]);
    for (address, routes, want) in [
        ("10.5.0.7/24", &none, ""),
        (
            "10.5.0.2/24",
            &none,
            "spec.network: Forbidden: the link of spec.network: address 10.5.0.2/24 is the endpoint",
        ),
        ("10.5.0.0/24", &none, "is the address of its network"),
        (
            "10.5.0.9/24",
            &none,
            "a static address of machine worker-7 and a virtual IP of machine cp-1",
        ),
        (
            "10.5.0.7/32",
            &gateway,
            "add a route to 10.9.0.1/32 without a gateway",
        ),
        ("10.5.0.7/32", &hosted, ""),
    ] {
        check(
            &create(stub("v1.14", &stored), &worker(address, routes)).await,
            want,
        );
    }
}

#[tokio::test]
async fn the_sizes_of_a_storage_must_be_valid() {
    let least = patch(
        "p",
        &document(
            "UserVolumeConfig",
            "name: db, provisioning: {diskSelector: {match: disk.rotational}, minSize: 5GB}",
        ),
    );
    let [first, _] = control_planes();
    for (size, want) in [
        ("100%", ""),
        (
            "800%",
            "spec.volumes[0].maxSize: Invalid value: \"800%\": must not be more than 100%",
        ),
        ("100.5%", "must not be more than 100%"),
        (
            "4GB",
            "spec.volumes: Forbidden: UserVolumeConfig db: provisioning.minSize must not be larger",
        ),
    ] {
        let stub = stub("v1.14", &[least.clone(), first.clone()]);
        check(&create(stub, &storage(size)).await, want);
    }
}

#[tokio::test]
async fn an_endpoint_without_a_port_causes_a_warning() {
    for (endpoint, want) in [
        ("https://10.5.0.2", true),
        ("https://[fd00::2]/", true),
        ("https://api.example.com:443", false),
    ] {
        let new = with(cluster("lab"), &[("/spec/endpoint", json!(endpoint))]);
        let response = create(super::lookups::stub(), &new).await;
        response.check("");
        let is_warned = response
            .warnings
            .iter()
            .any(|it| it.contains("has no port"));
        assert_eq!(is_warned, want, "{endpoint}");
    }
}

/// [patches-keep-specs] [unique-approved-machines]
#[tokio::test]
async fn a_patch_may_name_one_machine_and_repeat_the_networks() {
    let naming = |object: &str, uuid: &str, fields: &str| {
        let patch = patch(object, &document("HostnameConfig", fields));
        with(patch, &[("/spec/target", json!({"machines": [uuid]}))])
    };
    let nameless = |uuid| with(machine(uuid, ""), &[("/spec/hostname", Value::Null)]);
    let elsewhere = [("/spec/clusterRef/name", json!("lab"))];
    let far = "4c4c4544-0042-3510-8052-b4c04f46ffff";
    let objects = [
        machine(CP, "cp-1"),
        nameless(NEW),
        nameless(OTHER),
        with(machine(far, "lab-1"), &elsewhere),
        naming("q", OTHER, "auto: 'off', hostname: edge-2"),
    ];
    #[rustfmt::skip]
    let cases = [
        (NEW, "auto: 'off', hostname: edge-1", ""),
        ("4c4c4544-0042-3510-8052-b4c04f460000", "auto: 'off', hostname: edge-1", ""),
        (NEW, "hostname: edge-1", "set auto: \"off\""),
        (CP, "auto: 'off', hostname: edge-1", "remove the one that it has"),
        (NEW, "auto: 'off', hostname: cp-1.example.com", "is also Node \"cp-1\" (spec.hostname)"),
        (NEW, "auto: 'off', hostname: lab-1", ""),
        (NEW, "auto: 'off', hostname: edge-2", "(TalosConfigPatch q)"),
    ];
    for (uuid, fields, want) in cases {
        let response = create(stub("v1.13", &objects), &naming("p", uuid, fields)).await;
        check(&response, want);
    }
    for (pods, want) in [
        ("10.244.0.0/16", ""),
        ("10.70.0.0/16", "network: {podCIDRs: [\"10.70.0.0/16\"]}"),
    ] {
        let text = format!("cluster: {{network: {{podSubnets: [{pods}]}}}}");
        check(&create(stub("v1.13", &[]), &patch("p", &text)).await, want);
    }
}

/// [declare-in-any-order]
#[tokio::test]
async fn a_patch_for_listed_machines_must_fit_their_roles() {
    let scheduler = document("KubeSchedulerConfig", "extraArgs: {v: '5'}");
    let stored = [machine(CP, "cp-1"), worker("10.5.0.7/24", &json!([]))];
    #[rustfmt::skip]
    let cases = [
        (vec![CP], scheduler.as_str(), ""),
        (vec![OTHER], scheduler.as_str(), ""),
        (vec![CP, NEW], scheduler.as_str(), "on a worker"),
        (vec![OTHER, NEW], scheduler.as_str(), "on a worker"),
        (vec![OTHER], "machine: {kubelet: {}}", "use only the document"),
        (vec![OTHER], "machine: {files: [{op: create, path: /opt/a}]}", "is outside /var"),
        (vec![OTHER], "machine: {token: x}", "remove machine.token"),
    ];
    for (machines, text, want) in cases {
        let new = with(
            patch("p", text),
            &[("/spec/target", json!({"machines": machines}))],
        );
        create(stub("v1.14", &stored), &new).await.check(want);
    }
}

/// The rules are tested in `core`. This tests which requests they refuse.
#[tokio::test]
async fn a_harmful_value_or_a_wrong_merge_is_refused_only_if_it_is_new() {
    let run_as = |uid: u32| {
        let fields = format!("name: web, image: example.com/web, runAs: {{uid: {uid}}}");
        document("ContainerConfig", &fields)
    };
    let no_dns = document("KubeletConfig", "clusterDNS: ['10.96.0']");
    let conflict = "a and b both set runAs";
    for (earlier, name, text, want) in [
        (patch("a", &run_as(5)), "b", no_dns, "has no usable entry"),
        (patch("a", &run_as(1000)), "b", run_as(0), conflict),
        (patch("b", &run_as(0)), "a", run_as(1000), conflict),
    ] {
        for machines in [&control_planes()[..], &[]] {
            let all = [machines, std::slice::from_ref(&earlier)].concat();
            let new = patch(name, &text);
            create(stub("v1.14", &all), &new).await.check(want);

            let label = json!({"ichor.maesh.dev/adopted": "prod"});
            let adopted = with(new.clone(), &[("/metadata/labels", label)]);
            create(stub("v1.14", &all), &adopted)
                .await
                .check_warning(want);

            let edited = patch(name, &format!("# why\n{text}"));
            update(stub("v1.14", &all), &new, &edited).await.check("");
        }
    }
}

#[tokio::test]
async fn the_approval_of_a_machine_warns_about_a_stored_harmful_value() {
    let luks = "machine: {systemDiskEncryption: {ephemeral: {provider: luks, keys: [{slot: 0, nodeID: {}}]}}}";
    let stored = [patch("luks", luks)];
    create(stub("v1.13", &stored), &worker("10.5.0.27/24", &json!([])))
        .await
        .check_warning("EPHEMERAL would not be encrypted");
}
