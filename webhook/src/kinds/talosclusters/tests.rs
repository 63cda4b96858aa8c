//! Each rule has an accepted and a rejected example.

use crate::ports::{Access, BundleLookup};
use crate::stub::{Stub, cluster};
use crate::test_webhook::{create, delete, object, update, with};
use ichor_certs::BundleError;
use ichor_certs::bundle::Part;
use serde_json::{Value, json};

const ABANDON: &str = "/metadata/annotations/ichor.maesh.dev~1abandon";

/// Contains no cluster, and a valid bundle with cluster ID `id-1` for `lab`.
fn empty() -> Stub {
    let mut stub = Stub::default();
    stub.objects.clear();
    let sound = BundleLookup::Sound {
        cluster_id: "id-1".to_owned(),
    };
    stub.bundles.insert("lab-bundle".to_owned(), sound);
    stub
}

fn beside(other: Value) -> Stub {
    let mut stub = empty();
    stub.objects.insert("talosclusters", vec![other]);
    stub
}

fn lab(changes: &[(&str, Value)]) -> Value {
    with(cluster("lab"), changes)
}

fn stored(cluster: &Value) -> Value {
    let mut stored = cluster.clone();
    stored["metadata"]["annotations"] = json!({"ichor.maesh.dev/requested-by": "alice", "ichor.maesh.dev/requested-by-uid": "uid-of-alice"});
    stored
}

#[tokio::test]
async fn the_bundle_is_valid_and_the_caller_may_read_it() {
    let path = "spec.secretsBundleRef.name";
    for (bundle, want) in [
        (
            BundleLookup::Sound {
                cluster_id: "id-1".to_owned(),
            },
            String::new(),
        ),
        (BundleLookup::NoSecret, String::new()),
        (
            BundleLookup::NoKey,
            format!("{path}: Invalid value: \"lab-bundle\": the Secret has no key \"bundle\""),
        ),
        (
            BundleLookup::Defect(BundleError::NoKey(Part::TalosApi)),
            format!(
                "{path}: Invalid value: \"lab-bundle\": the Talos API CA (certs.os) of the secrets bundle has no key"
            ),
        ),
    ] {
        let mut stub = empty();
        stub.bundles.insert("lab-bundle".to_owned(), bundle);
        create(stub, &lab(&[])).await.check(&want);
    }
    let mut gone = empty();
    gone.bundles.clear();
    create(gone, &lab(&[])).await.check_warning(
        "spec.secretsBundleRef.name: Secret \"lab-bundle\" does not exist yet; this object has no effect until it exists with the output of talosctl gen secrets as key bundle",
    );
    let mut gone = empty();
    gone.bundles.clear();
    let adopted = lab(&[("/metadata/labels", json!({ichor_crds::ADOPTED: "lab"}))]);
    create(gone, &adopted)
        .await
        .check_warning("Apply the file secrets/secrets.yaml that ichor adopt wrote");
    let denied = Stub {
        get_secret: Ok(Access::Denied),
        ..empty()
    };
    let response = create(denied, &lab(&[])).await;
    response.check("user \"alice\" cannot get Secret \"lab-bundle\" in namespace ichor-system");
    assert_eq!(
        response.access_reviews,
        ["get  secrets ichor-system lab-bundle"]
    );
}

#[tokio::test]
async fn no_other_cluster_uses_the_bundle_or_its_cluster_id() {
    let sound = |id: &str| BundleLookup::Sound {
        cluster_id: id.to_owned(),
    };
    let unreadable = |cluster: Value| with(cluster, &[("/spec/kubernetesAccess", json!("tunnel"))]);
    let same_secret = with(
        cluster("prod"),
        &[("/spec/secretsBundleRef/name", json!("lab-bundle"))],
    );
    let seen = |id: &str| with(cluster("prod"), &[("/status", json!({"clusterID": id}))]);
    for (other, its_bundle, want) in [
        (cluster("prod"), sound("id-2"), ""),
        (
            same_secret,
            sound("id-2"),
            "spec.secretsBundleRef.name: Duplicate value: \"lab-bundle\": TalosCluster \"prod\" uses this bundle",
        ),
        (
            cluster("prod"),
            sound("id-1"),
            "TalosCluster \"prod\" has the same cluster ID",
        ),
        // A cluster stored by a newer version is compared by its readable fields.
        (
            unreadable(cluster("prod")),
            sound("id-1"),
            "TalosCluster \"prod\" has the same cluster ID",
        ),
        (unreadable(cluster("prod")), sound("id-2"), ""),
        (
            with(
                unreadable(cluster("prod")),
                &[("/spec/secretsBundleRef", json!({"vault": "lab"}))],
            ),
            sound("id-2"),
            "TalosCluster \"prod\" may use this bundle; TalosCluster \"prod\" is stored in a form that this version of Ichor cannot read: upgrade Ichor",
        ),
        // The bundle is read only if the status has no ID.
        (seen("id-2"), sound("id-1"), ""),
        (
            seen("id-1"),
            BundleLookup::NoSecret,
            "TalosCluster \"prod\" has the same cluster ID",
        ),
    ] {
        let mut stub = beside(other);
        stub.bundles.insert("prod-bundle".to_owned(), its_bundle);
        create(stub, &lab(&[])).await.check(want);
    }
}

/// Clusters without their Secrets do not use up the lookups of a review.
#[tokio::test]
async fn many_clusters_without_secrets_do_not_prevent_a_new_one() {
    let mut stub = beside(cluster("prod"));
    let others = (0..60).map(|number| cluster(&format!("waiting-{number}")));
    stub.objects.insert("talosclusters", others.collect());
    create(stub, &lab(&[])).await.check("");
}

/// [contract-changes-by-hand]: the contract is set once and does not follow other fields.
#[tokio::test]
async fn the_contract_is_defaulted_once() {
    let without = |talos: &str| {
        lab(&[
            ("/spec/versionContract", Value::Null),
            ("/spec/talosVersion", json!(talos)),
        ])
    };
    let response = create(empty(), &without("v1.13.5")).await;
    response.check("");
    assert_eq!(response.object["spec"]["versionContract"], "v1.13");
    let old = stored(&response.object);
    // After an upgrade, the file without a contract is applied again.
    let response = update(empty(), &old, &stored(&without("v1.14.0"))).await;
    response.check("");
    assert_eq!(response.object["spec"]["versionContract"], "v1.13");
    // Stored before admission ran: it gets the contract that it was rendered with.
    let response = update(
        empty(),
        &stored(&without("v1.13.5")),
        &stored(&without("v1.14.0")),
    )
    .await;
    assert_eq!(response.object["spec"]["versionContract"], "v1.13");
    let edited = with(old.clone(), &[("/spec/versionContract", json!("v1.12"))]);
    update(empty(), &old, &edited)
        .await
        .check_warning("changes from v1.13 to v1.12");
}

#[tokio::test]
async fn a_partition_for_etcd_needs_the_contract_that_has_it() {
    for (contract, want) in [
        ("v1.14", ""),
        ("v1.13", "spec.controlPlane.etcdPartitionSize: Forbidden"),
    ] {
        let cluster = lab(&[
            ("/spec/talosVersion", json!("v1.14.0")),
            ("/spec/versionContract", json!(contract)),
            ("/spec/controlPlane", json!({"etcdPartitionSize": "10GiB"})),
        ]);
        create(empty(), &cluster).await.check(want);
    }
}

#[tokio::test]
async fn versions_are_supported_and_compatible() {
    for (talos, kubernetes, contract, want) in [
        ("v1.14.0", "v1.37.2", "v1.14", ""),
        ("v1.14.0", "v1.37.2", "v1.9", ""),
        (
            "v1.14.0",
            "v1.31.0",
            "v1.14",
            "spec.kubernetesVersion: Invalid value: \"v1.31.0\": Talos v1.14 supports Kubernetes v1.32 to v1.37",
        ),
        (
            "v1.8.0",
            "v1.31.0",
            "v1.9",
            "spec.talosVersion: Invalid value: \"v1.8.0\": Ichor supports Talos v1.9 to v1.15",
        ),
        (
            "1.14",
            "v1.37.2",
            "v1.14",
            "spec.talosVersion: Invalid value: \"1.14\": must be a version such as v1.14.3",
        ),
        (
            "v1.13.0",
            "v1.36.0",
            "v1.14",
            "spec.versionContract: Invalid value: \"v1.14\": is newer than the cluster's Talos v1.13",
        ),
        (
            "v1.13.0",
            "v1.36.0",
            "v1.8",
            "spec.versionContract: Invalid value: \"v1.8\": Ichor supports the contracts v1.9 to v1.15",
        ),
    ] {
        let changes = [
            ("/spec/talosVersion", json!(talos)),
            ("/spec/kubernetesVersion", json!(kubernetes)),
            ("/spec/versionContract", json!(contract)),
        ];
        create(empty(), &lab(&changes)).await.check(want);
        // Other fields of such a stored object may change.
        let old = stored(&lab(&changes));
        let other = with(
            old.clone(),
            &[("/spec/installImage", json!("example.com/installer"))],
        );
        update(empty(), &old, &other).await.check("");
    }
}

#[tokio::test]
async fn probed_addresses_can_be_dialled() {
    let old = stored(&lab(&[]));
    let network = ("/spec/network", json!({"podCIDRs": ["10.1.0.0/16"]}));
    let probe = |address: &str| ("/spec/discovery", json!({"addresses": [address]}));
    for (old, change, want) in [
        (&old, network.clone(), ""),
        (&old, probe("10.5.0.7"), ""),
        (
            &old,
            (
                "/spec/discovery",
                json!({"addresses": ["fd00::1", "FD00:0::1", "10.5.0.7"]}),
            ),
            "spec.discovery.addresses: Duplicate value: \"FD00:0::1\": is the same address as fd00::1, which is also in the list",
        ),
        (&old, ("/spec/endpoint", json!("https://10.5.0.2:7443")), ""),
        (
            &old,
            probe("169.254.169.254"),
            "spec.discovery.addresses: Invalid value: \"169.254.169.254\": is a loopback or link-local address",
        ),
    ] {
        update(empty(), old, &with(old.clone(), &[change]))
            .await
            .check(want);
    }
    // The machines decide, also before any of them has joined.
    for (approval, want) in [("Approved", "spec.network: Forbidden"), ("Pending", "")] {
        let spec =
            json!({"approval": approval, "clusterRef": {"name": "lab"}, "identity": {"uuid": "a"}});
        let mut stub = empty();
        let machines = vec![object("TalosMachine", "a", spec)];
        stub.objects.insert("talosmachines", machines);
        update(
            stub,
            &old,
            &with(old.clone(), std::slice::from_ref(&network)),
        )
        .await
        .check(want);
    }
}

/// An edit follows the rules of upgrades. The running versions decide; without approved machines every version is
/// allowed.
#[tokio::test]
async fn version_edits_follow_the_rules_of_upgrades() {
    let running = |approval: &str, talos: &str, kubernetes: &str| {
        let spec =
            json!({"approval": approval, "clusterRef": {"name": "lab"}, "identity": {"uuid": "a"}});
        let mut machine = object("TalosMachine", "a", spec);
        machine["status"] =
            json!({"appliedHash": "abc", "talosVersion": talos, "kubernetesVersion": kubernetes});
        let mut stub = empty();
        stub.objects.insert("talosmachines", vec![machine]);
        stub
    };
    let old = stored(&lab(&[]));
    let talos = |version: &str| with(old.clone(), &[("/spec/talosVersion", json!(version))]);
    let kubernetes =
        |version: &str| with(old.clone(), &[("/spec/kubernetesVersion", json!(version))]);
    let contract = |object: Value| with(object, &[("/spec/versionContract", json!("v1.12"))]);
    let as_spec = || running("Approved", "v1.13.5", "v1.35.4");
    // Before a machine is configured, and after a reset, it reports the version that it was booted with.
    let booted = |status: Value| {
        let mut stub = running("Approved", "", "");
        stub.objects.get_mut("talosmachines").expect("machines")[0]["status"] = status;
        stub
    };
    for (stub, new, want) in [
        (as_spec(), talos("v1.13.9"), ""),
        (as_spec(), talos("v1.14.0"), ""),
        (as_spec(), contract(talos("v1.12.0")), ""),
        (
            as_spec(),
            with(
                talos("v1.11.0"),
                &[("/spec/versionContract", json!("v1.11"))],
            ),
            "spec.talosVersion: Invalid value: \"v1.11.0\": is older than the running Talos v1.13: a downgrade goes back one minor release at most",
        ),
        (
            as_spec(),
            kubernetes("v1.34.0"),
            "spec.kubernetesVersion: Invalid value: \"v1.34.0\": is older than the running Kubernetes v1.35",
        ),
        (
            running("Approved", "v1.14.0", "v1.35.4"),
            with(
                talos("v1.14.0"),
                &[("/spec/kubernetesVersion", json!("v1.37.0"))],
            ),
            "spec.kubernetesVersion: Invalid value: \"v1.37.0\": skips a minor release after the running Kubernetes v1.35: upgrade one minor release at a time, first to v1.36.0 or a later patch release; to upgrade machines, use ichor upgrade kubernetes",
        ),
        // The spec is updated after two upgrades.
        (
            running("Approved", "v1.14.0", "v1.37.0"),
            with(
                talos("v1.14.0"),
                &[("/spec/kubernetesVersion", json!("v1.37.0"))],
            ),
            "",
        ),
        (
            running("Approved", "", ""),
            kubernetes("v1.34.0"),
            "is older than the running Kubernetes v1.35",
        ),
        (running("Pending", "", ""), kubernetes("v1.34.0"), ""),
        // Before a machine was read, the stored spec is used.
        (
            booted(Value::Null),
            with(
                talos("v1.11.0"),
                &[("/spec/versionContract", json!("v1.11"))],
            ),
            "is older than the running Talos v1.13",
        ),
        (
            booted(json!({"talosVersion": "v1.14.0"})),
            with(
                talos("v1.11.0"),
                &[("/spec/versionContract", json!("v1.11"))],
            ),
            "is older than the running Talos v1.13",
        ),
        (
            booted(
                json!({"appliedHash": "abc", "stage": "maintenance", "talosVersion": "v1.14.0"}),
            ),
            contract(talos("v1.12.0")),
            "",
        ),
        (empty(), contract(talos("v1.12.0")), ""),
    ] {
        update(stub, &old, &new).await.check(want);
    }
    update(as_spec(), &old, &talos("v1.14.0"))
        .await
        .check_warning("spec.talosVersion is now \"v1.14.0\", but machines run v1.13; to upgrade them, use ichor upgrade talos, or set upgradePolicy: automatic");
    update(as_spec(), &old, &talos("v1.13.9"))
        .await
        .check_warning("");
}

#[tokio::test]
async fn a_version_can_be_reverted_and_raised_while_machines_differ() {
    for (policy, runs, [from, to], refusal, warning) in [
        (
            "manual",
            ["v1.13.5", "v1.14.0"],
            ["v1.14.0", "v1.13.5"],
            "",
            "nothing is downgraded",
        ),
        (
            "automatic",
            ["v1.14.0", "v1.14.0"],
            ["v1.14.0", "v1.13.5"],
            "",
            "nothing is downgraded",
        ),
        (
            "manual",
            ["v1.14.0", "v1.14.0"],
            ["v1.14.0", "v1.13.5"],
            "",
            "use ichor upgrade talos --downgrade",
        ),
        // The status of a machine may be late, too.
        (
            "automatic",
            ["v1.12.5", "v1.13.5"],
            ["v1.13.5", "v1.14.0"],
            "",
            "",
        ),
    ] {
        let machine = |(name, talos): (&str, &str)| {
            let spec = json!({"approval": "Approved", "clusterRef": {"name": "lab"}, "identity": {"uuid": name}});
            let mut machine = object("TalosMachine", name, spec);
            machine["status"] = json!({"appliedHash": "abc", "talosVersion": talos, "kubernetesVersion": "v1.35.4"});
            machine
        };
        let mut stub = empty();
        stub.objects.insert(
            "talosmachines",
            ["a", "b"].into_iter().zip(runs).map(machine).collect(),
        );
        let old = stored(&lab(&[
            ("/spec/upgradePolicy", json!(policy)),
            ("/spec/talosVersion", json!(from)),
            ("/spec/versionContract", json!("v1.12")),
        ]));
        let answer = update(
            stub,
            &old,
            &with(old.clone(), &[("/spec/talosVersion", json!(to))]),
        )
        .await;
        match refusal {
            "" => answer.check_warning(warning),
            refusal => answer.check(refusal),
        }
    }
}

#[tokio::test]
#[rustfmt::skip]
async fn what_the_job_of_cilium_runs_is_checked_and_needs_the_right_to_write_patches() {
    let cluster = |field: &str, value: &str| lab(&[("/spec/cni", json!({"provider": "cilium", "cilium": {"version": "v1.18.2", field: value}}))]);
    let (right, chart) = ("requires verb \"create\" on talosconfigpatches", "must be the URL of a Helm repository");
    for (field, value, verb, want) in [
        ("version", "v1.18.3", Access::Denied, ""),
        ("values", "a: 1", Access::Denied, right),
        ("chart", "https://charts.example.com", Access::Denied, right),
        ("helmImage", "example.com/helm:4", Access::Denied, right),
        ("values", "\u{feff}# none\r\n---\r\na: 1\r\n", Access::Allowed, ""),
        ("values", "a: 1\n b: 2", Access::Allowed, "is not valid YAML at line 2"),
        ("values", "hubble:\n  enabled:\u{a0}false", Access::Allowed, "has a typo: line 2 has a no-break space"),
        ("values", "ipam: {operator: {a: b,c}}", Access::Allowed, "quote values that contain a comma"),
        ("values", "hubble.enabled=false", Access::Allowed, "must be a YAML mapping"),
        ("chart", "oci://registry.example.com/charts/cilium", Access::Allowed, ""),
        ("chart", "oci://registry.example.com/charts/cilium:1.18.2", Access::Allowed, chart),
        ("chart", "https://user:password@charts.example.com", Access::Allowed, chart),
        ("chart", "cilium/cilium", Access::Allowed, chart),
        ("chart", "https://charts.example.com/cilium-1.18.2.tgz", Access::Allowed, chart),
    ] {
        create(Stub { verb: Ok(verb), ..empty() }, &cluster(field, value)).await.check(want);
    }
    let typo = |more: &str| stored(&cluster("values", &format!("a:\n  b:\u{a0}1\n{more}")));
    update(empty(), &typo(""), &typo("c: 2")).await.check("");
    let old = stored(&cluster("values", "- stored before there was a rule"));
    let new = with(old.clone(), &[("/spec/cni/cilium/version", json!("v1.18.3"))]);
    update(Stub { verb: Ok(Access::Denied), ..empty() }, &old, &new).await.check("");
}

/// A machine rejects the whole configuration if its contract is newer than its Talos.
#[tokio::test]
async fn every_approved_machine_must_support_a_new_contract() {
    let machine = |name: &str, approval: &str, status: Value| {
        let spec = json!({"approval": approval, "clusterRef": {"name": "lab"}, "identity": {"uuid": name},
            "hostname": format!("host-{name}"), "upgradeHold": "a disk"});
        with(object("TalosMachine", name, spec), &[("/status", status)])
    };
    let runs = |version: &str| json!({"appliedHash": "abc", "talosVersion": version});
    let versions = |talos: &str, contract: &str| {
        stored(&lab(&[
            ("/spec/talosVersion", json!(talos)),
            ("/spec/versionContract", json!(contract)),
        ]))
    };
    let upgraded = versions("v1.14.0", "v1.13");
    let raised = versions("v1.14.0", "v1.14");
    let refused = "spec.versionContract: Invalid value: \"v1.14\": approved machine host-b runs Talos v1.13, which would reject the configuration";
    let held = || machine("b", "Approved", runs("v1.13.5"));
    let other = || machine("a", "Approved", runs("v1.14.0"));
    for (machines, old, new, want) in [
        (vec![other(), held()], &upgraded, &raised, refused),
        (
            vec![held(), machine("c", "Approved", runs("v1.13.5"))],
            &upgraded,
            &raised,
            "which would reject the configuration: upgrade it and 1 more first",
        ),
        // In maintenance mode, the machine reads the configuration with the Talos that it was booted with.
        (
            vec![machine(
                "b",
                "Approved",
                json!({"stage": "maintenance", "talosVersion": "v1.13.5"}),
            )],
            &upgraded,
            &raised,
            refused,
        ),
        (vec![other()], &upgraded, &raised, ""),
        (
            vec![machine("b", "Pending", runs("v1.13.5"))],
            &upgraded,
            &raised,
            "",
        ),
        // Without a reported version, the version of the cluster is used.
        (
            vec![machine("b", "Approved", json!({}))],
            &versions("v1.13.5", "v1.13"),
            &raised,
            refused,
        ),
        (
            vec![machine("b", "Approved", json!({}))],
            &upgraded,
            &raised,
            "",
        ),
        (vec![held()], &raised, &upgraded, ""),
    ] {
        let mut stub = empty();
        stub.objects.insert("talosmachines", machines);
        update(stub, old, new).await.check(want);
    }
    // An older Talos may not support the stored contract.
    update(empty(), &raised, &versions("v1.13.5", "v1.14"))
        .await
        .check("spec.versionContract: Invalid value: \"v1.14\": is newer than the cluster's Talos v1.13");
    let newer = versions("v1.13.6", "v1.14");
    update(empty(), &versions("v1.13.5", "v1.14"), &newer)
        .await
        .check("");
}

/// [never-show-secrets]: no message contains the password.
#[tokio::test]
async fn a_password_in_the_endpoint_is_refused_and_not_repeated() {
    for endpoint in [
        "https://admin:s3ntinel@10.5.0.2:6443",
        "https://s3ntinel@10.5.0.2:6443",
        "https://admin:s3nt/inel@10.5.0.2:6443",
    ] {
        let given = lab(&[("/spec/endpoint", json!(endpoint))]);
        let response = create(empty(), &given).await;
        response.check("spec.endpoint: Forbidden: a URL may not contain a user name or password");
        assert!(!response.message.contains("s3nt") && !response.audit.to_string().contains("s3nt"));
        // Other fields of such a stored object may change.
        let old = stored(&given);
        let other = with(
            old.clone(),
            &[("/spec/installImage", json!("example.com/i"))],
        );
        update(empty(), &old, &other).await.check("");
    }
}

#[tokio::test]
async fn a_cluster_with_approved_machines_is_not_deleted_by_mistake() {
    let machine = |name: &str, approval: &str| {
        object(
            "TalosMachine",
            name,
            json!({"approval": approval, "clusterRef": {"name": "lab"}, "identity": {"uuid": name}, "hostname": format!("host-{name}")}),
        )
    };
    let unreadable =
        |approval: &str| with(machine("d", approval), &[("/spec/role", json!("witness"))]);
    let there = |machines: Vec<Value>| {
        let mut stub = empty();
        stub.objects.insert("talosmachines", machines);
        stub
    };
    let approved = || {
        there(vec![
            machine("a", "Approved"),
            machine("b", "Pending"),
            machine("c", "Approved"),
        ])
    };
    let abandoned = with(stored(&lab(&[])), &[(ABANDON, json!("true"))]);
    for (stub, cluster, want) in [
        (there(vec![]), lab(&[]), ""),
        (there(vec![machine("b", "Pending")]), lab(&[]), ""),
        (
            approved(),
            lab(&[]),
            "TalosCluster \"lab\" has approved machines (host-a and 1 more) and cannot be deleted. To stop using Ichor and keep all machines as they are: ichor cluster leave lab",
        ),
        // A machine stored by a newer version may be approved, and the message says so.
        (
            there(vec![unreadable("Approved")]),
            lab(&[]),
            "TalosCluster \"lab\" has approved machines (host-d) and cannot be deleted",
        ),
        (
            there(vec![unreadable("Quarantined")]),
            lab(&[]),
            "TalosMachine \"d\" is stored in a form that this version of Ichor cannot read and is treated as approved: upgrade Ichor, or correct it with kubectl edit talosmachines d",
        ),
        (there(vec![unreadable("Pending")]), lab(&[]), ""),
        (approved(), abandoned.clone(), ""),
        (
            Stub {
                terminating: true,
                ..approved()
            },
            lab(&[]),
            "",
        ),
        (
            approved(),
            lab(&[("/metadata/namespace", json!("default"))]),
            "",
        ),
    ] {
        delete(stub, &cluster).await.check(want);
    }
    let plain = stored(&lab(&[]));
    update(empty(), &plain, &abandoned)
        .await
        .check_warning("keep running unmanaged");
    // Abandoning a cluster leaves all of its machines unmanaged, so it requires the verb.
    let denied = || Stub {
        verb: Ok(Access::Denied),
        ..empty()
    };
    let refused = "user \"alice\" cannot abandon clusters in namespace ichor-system: requires verb \"approve\" on talosclusters.ichor.maesh.dev (granted by role ichor-admin)";
    let created = with(
        lab(&[]),
        &[(
            "/metadata/annotations",
            json!({"ichor.maesh.dev/abandon": "true"}),
        )],
    );
    create(denied(), &created).await.check(refused);
    create(empty(), &created).await.check("");
    let no_yes = with(plain.clone(), &[(ABANDON, json!("yes"))]);
    let labelled = with(
        abandoned.clone(),
        &[("/metadata/labels", json!({"a": "b"}))],
    );
    for (old, new, want) in [
        (&plain, &abandoned, refused),
        (&plain, &no_yes, ""),
        (&abandoned, &labelled, ""),
        (&abandoned, &plain, ""),
    ] {
        update(denied(), old, new).await.check(want);
    }
}

/// [dedicated-verbs] [warn-about-repeated-requests]: a retry sends another Bootstrap, and a discovery only looks for machines.
#[tokio::test]
async fn annotations_request_a_bootstrap_or_a_discovery() {
    let plain = stored(&lab(&[]));
    let denied = || Stub {
        verb: Ok(Access::Denied),
        ..empty()
    };
    let refused = "user \"alice\" cannot retry the Bootstrap of clusters in namespace ichor-system: requires verb \"approve\" on talosclusters.ichor.maesh.dev (granted by role ichor-admin)";
    for (name, refusal, in_file) in [
        ("retry", refused, "every apply may bootstrap etcd again"),
        ("discover-now", "", "every apply starts a discovery"),
    ] {
        let key = format!("ichor.maesh.dev/{name}");
        let place = format!("/metadata/annotations/ichor.maesh.dev~1{name}");
        let by_hand = with(plain.clone(), &[(place.as_str(), json!("true"))]);
        update(denied(), &plain, &by_hand).await.check(refusal);
        let other = with(plain.clone(), &[(place.as_str(), json!("yes"))]);
        update(denied(), &plain, &other).await.check("");
        // The controller removes the annotation when it has run.
        update(denied(), &by_hand, &plain).await.check("");
        let file = json!({"metadata": {"annotations": {key: "true"}}}).to_string();
        let applied = with(
            by_hand.clone(),
            &[(
                "/metadata/annotations/kubectl.kubernetes.io~1last-applied-configuration",
                json!(file),
            )],
        );
        update(empty(), &plain, &by_hand).await.check_warning("");
        let response = update(empty(), &plain, &applied).await;
        if name == "retry" {
            response.check(in_file);
        } else {
            response.check_warning(in_file);
        }
    }
}

/// Patches that were valid with the old contract.
#[tokio::test]
async fn a_new_contract_warns_about_invalid_patches() {
    let patch = |name: &str, cluster: &str, text: &str| {
        object(
            "TalosConfigPatch",
            name,
            json!({"clusterRef": {"name": cluster}, "patch": text}),
        )
    };
    let kubelet = "machine: {kubelet: {extraConfig: {maxPods: 200}}}";
    let old = with(cluster("prod"), &[("/spec/talosVersion", json!("v1.14.0"))]);
    let new = with(old.clone(), &[("/spec/versionContract", json!("v1.14"))]);
    let stub = |patches: Vec<Value>| {
        let mut stub = Stub::default();
        stub.objects.insert("talosconfigpatches", patches);
        stub
    };
    let sysctls = patch("sysctls", "prod", "machine: {sysctls: {a: b}}");
    let other = patch("kubelet", "other", kubelet);
    let response = update(stub(vec![sysctls, other]), &old, &new).await;
    response.check_warning("the configuration of every machine is rendered again");
    assert_eq!(response.warnings.len(), 1, "{:?}", response.warnings);
    let broken = vec![
        patch("kubelet", "prod", kubelet),
        patch("labels", "prod", "machine: {nodeLabels: {a: b}}"),
    ];
    update(stub(broken.clone()), &old, &new).await.check_warning(
        "TalosConfigPatch \"kubelet\" (and up to 1 more) is invalid with the new contract: contract v1.14: Talos rejects a configuration with both machine.kubelet and the document KubeletConfig",
    );
    // A migration announces the patches that follow the cluster.
    let migrated = with(new.clone(), &[("/spec/contractPatches", json!(2))]);
    let response = update(stub(broken.clone()), &old, &migrated).await;
    assert_eq!(response.warnings.len(), 1, "{:?}", response.warnings);
    // Without a new contract, no patch is tested.
    let image = [(
        "/spec/installImage",
        json!("ghcr.io/example/installer:v1.14.0"),
    )];
    update(stub(broken), &new, &with(new.clone(), &image))
        .await
        .check_warning("");
    let large = |name| {
        patch(
            name,
            "prod",
            &format!("# {}\n{kubelet}", "x".repeat(600 << 10)),
        )
    };
    update(stub(vec![large("a"), large("b")]), &old, &new)
        .await
        .check_warning("TalosConfigPatch \"a\" (and up to 1 more)");
}

#[tokio::test]
async fn a_new_contract_keeps_the_limit_on_anonymous_requests() {
    let text = "{apiVersion: v1alpha1, kind: KubeAuthenticationConfig, configuration: {jwt: [{issuer: {url: 'https://a'}}]}}";
    let stub = || {
        let patch = json!({"clusterRef": {"name": "prod"}, "target": {"role": "controlplane"}, "patch": text});
        let spec = json!({"approval": "Approved", "clusterRef": {"name": "prod"}, "role": "controlplane", "identity": {"uuid": "a"}, "install": {"disk": "/dev/sda"}});
        let mut stub = Stub::default();
        stub.objects.insert(
            "talosconfigpatches",
            vec![object("TalosConfigPatch", "p", patch)],
        );
        stub.objects
            .insert("talosmachines", vec![object("TalosMachine", "a", spec)]);
        stub
    };
    let with_contract = |contract| {
        let fields = [
            ("/spec/talosVersion", json!("v1.15.0")),
            ("/spec/versionContract", json!(contract)),
        ];
        with(cluster("prod"), &fields)
    };
    let (old, new) = (with_contract("v1.14"), with_contract("v1.15"));
    update(stub(), &old, &new).await.check("drops anonymous");
    update(stub(), &new, &old).await.check("");
    // A migration announces the patches that follow the cluster.
    let migrated = with(new, &[("/spec/contractPatches", json!(2))]);
    update(stub(), &old, &migrated).await.check("");
}

/// [declare-in-any-order]: a folder may contain the machines and patches of a cluster before the cluster.
#[tokio::test]
async fn a_new_cluster_fits_the_machines_and_patches_that_exist() {
    let machine = |changes: &[(&str, Value)]| {
        let spec = json!({"approval": "Approved", "clusterRef": {"name": "lab"}, "identity": {"uuid": "a"}});
        with(object("TalosMachine", "a", spec), changes)
    };
    let at = |address: &str| ("/spec/endpoint", json!(address));
    let link = json!({"addressing": "static", "addresses": ["10.96.0.9/24"]});
    let runs = |version: &str| {
        let status = json!({"appliedHash": "abc", "talosVersion": version});
        ("/status", status)
    };
    for (machine, want) in [
        (machine(&[at("10.5.0.7")]), ""),
        (
            machine(&[at("10.244.0.7")]),
            "spec.network: Forbidden: approved machine a has the address 10.244.0.7, which is inside the pod network 10.244.0.0/16",
        ),
        (
            machine(&[("/spec/network", link)]),
            "approved machine a has the address 10.96.0.9, which is inside the service network 10.96.0.0/12",
        ),
        (
            machine(&[at("10.244.0.7"), ("/spec/approval", json!("Pending"))]),
            "",
        ),
        (
            machine(&[at("10.244.0.7"), ("/spec/clusterRef/name", json!("prod"))]),
            "",
        ),
        (machine(&[runs("v1.13.0")]), ""),
        (
            machine(&[runs("v1.12.0")]),
            "spec.versionContract: Invalid value: \"v1.13\": approved machine a runs Talos v1.12",
        ),
        (
            machine(&[runs("v1.15.0")]),
            "spec.talosVersion: Invalid value: \"v1.13.5\": is older than the running Talos v1.15",
        ),
    ] {
        let mut stub = empty();
        stub.objects.insert("talosmachines", vec![machine]);
        create(stub, &lab(&[])).await.check(want);
    }
    let kubelet = json!({"clusterRef": {"name": "lab"}, "patch": "machine: {kubelet: {extraConfig: {maxPods: 200}}}"});
    let newest = [
        ("/spec/talosVersion", json!("v1.14.0")),
        ("/spec/versionContract", json!("v1.14")),
    ];
    for (cluster, want) in [
        (lab(&[]), ""),
        (
            lab(&newest),
            "TalosConfigPatch \"kubelet\" is invalid with the new contract: contract v1.14: Talos rejects",
        ),
    ] {
        let patch = object("TalosConfigPatch", "kubelet", kubelet.clone());
        let mut stub = empty();
        stub.objects.insert("talosconfigpatches", vec![patch]);
        create(stub, &cluster).await.check_warning(want);
    }
}

/// The networks are immutable once a machine exists, so networks that Kubernetes rejects are rejected on create.
#[tokio::test]
#[allow(clippy::too_many_lines, reason = "a table")]
async fn networks_are_valid_in_kubernetes() {
    let cluster = |pods: &[&str], services: &[&str], kubernetes: &str| {
        let talos = if kubernetes >= "v1.36" {
            "v1.13.5"
        } else {
            "v1.12.0"
        };
        lab(&[
            (
                "/spec/network",
                json!({"podCIDRs": pods, "serviceCIDRs": services}),
            ),
            ("/spec/talosVersion", json!(talos)),
            ("/spec/versionContract", json!("v1.12")),
            ("/spec/kubernetesVersion", json!(kubernetes)),
        ])
    };
    let (pods, services) = (["10.244.0.0/16"], ["10.96.0.0/12"]);
    let (v6_pods, v6_services) = (["fd00:10::/56"], ["fd00:11::/112"]);
    let (old, new) = ("v1.33.1", "v1.36.0");
    for (pods, services, kubernetes, want) in [
        (&pods[..], &services[..], new, ""),
        (&v6_pods, &v6_services, new, ""),
        (
            &["10.244.0.0/16", "fd00:10::/56"],
            &["10.96.0.0/12", "fd00:11::/112"],
            old,
            "",
        ),
        (
            &["fd00:10::/56", "10.244.0.0/16"],
            &["fd00:11::/108", "10.96.0.0/16"],
            old,
            "",
        ),
        (&["10.244.0.0/16", "fd00:10::/56"], &services, new, ""),
        (&[], &[], new, ""),
        (
            &v6_pods,
            &["fd00:11::/107"],
            old,
            "spec.network.serviceCIDRs: Invalid value: \"fd00:11::/107\": is too large for Kubernetes v1.33: use /108 or a longer prefix",
        ),
        (
            &pods,
            &["10.96.0.0/11"],
            old,
            "is too large for Kubernetes v1.33: use /12",
        ),
        (&pods, &["10.96.0.0/11"], new, ""),
        (&v6_pods, &["fd00:11::/64"], new, ""),
        (
            &v6_pods,
            &["fd00:11::/63"],
            new,
            "is too large for Kubernetes v1.36: use /64",
        ),
        (&v6_pods, &["fd00:11::/64"], "v1.34.0", ""),
        (
            &pods,
            &["10.96.0.0/29"],
            new,
            "is too small for the cluster DNS, which has the tenth address: use /28",
        ),
        (
            &["10.244.0.0/16", "fd00:10::/56"],
            &["fd00:11::/112", "10.96.0.0/12"],
            new,
            "list the families of both in the same order",
        ),
        (
            &v6_pods,
            &services,
            new,
            "is IPv4, but the first pod network is IPv6",
        ),
        (
            &pods,
            &["10.96.0.0/12", "fd00:11::/112"],
            new,
            "is IPv6, but no pod network is",
        ),
        (
            &["10.244.0.0/25"],
            &services,
            new,
            "spec.network.podCIDRs: Invalid value: \"10.244.0.0/25\": is smaller than the network of one node, /24",
        ),
        (
            &["fd00:10::/65"],
            &v6_services,
            new,
            "is smaller than the network of one node, /64",
        ),
        (
            &["fd00::/32"],
            &["fe00:11::/112"],
            new,
            "is too large for kube-controller-manager",
        ),
        (
            &["10.100.0.0/16"],
            &services,
            new,
            "\"10.96.0.0/12\": overlaps with the pod network 10.100.0.0/16",
        ),
        (
            &["10.244.0.0/16"],
            &["10.244.1.0/24"],
            new,
            "overlaps with the pod network",
        ),
        (
            &["10.244.0.0/16", "10.245.0.0/16"],
            &services,
            new,
            "\"10.245.0.0/16\": has the same IP family as 10.244.0.0/16",
        ),
        (
            &pods,
            &["10.96.0.0/12", "10.112.0.0/12"],
            new,
            "has the same IP family as 10.96.0.0/12",
        ),
        (
            &["10.244.7.0/16"],
            &services,
            new,
            "\"10.244.7.0/16\": has host bits set: write the network as 10.244.0.0/16",
        ),
        (
            &["FD00:10::1/56"],
            &v6_services,
            new,
            "write the network as fd00:10::/56",
        ),
        (
            &["127.0.0.0/16"],
            &services,
            new,
            "spec.network.podCIDRs: Invalid value: \"127.0.0.0/16\": has loopback, link-local or multicast addresses",
        ),
        (
            &pods,
            &["169.254.0.0/20"],
            new,
            "spec.network.serviceCIDRs: Invalid value: \"169.254.0.0/20\": has loopback, link-local",
        ),
        (
            &["fe80::/56"],
            &v6_services,
            new,
            "has loopback, link-local or multicast addresses",
        ),
        // Some clusters use reserved addresses, which Linux routes.
        (&["240.0.0.0/16"], &services, new, ""),
        (
            &["10.5.0.0/16"],
            &services,
            new,
            "spec.endpoint: Invalid value: \"https://10.5.0.2:6443\": is inside the pod network 10.5.0.0/16 of this cluster",
        ),
        (
            &pods,
            &["10.5.0.0/16"],
            new,
            "is inside the service network 10.5.0.0/16",
        ),
    ] {
        create(empty(), &cluster(pods, services, kubernetes))
            .await
            .check(want);
    }
    // The defaults are checked as well.
    let inside = lab(&[("/spec/endpoint", json!("https://10.244.3.2:6443"))]);
    create(empty(), &inside)
        .await
        .check("is inside the pod network 10.244.0.0/16");
    // Without machines the networks may still change. Stored ones are not checked again.
    let bad = stored(&cluster(&["10.244.7.0/16"], &services, new));
    let good = stored(&cluster(&pods, &services, new));
    update(empty(), &good, &bad)
        .await
        .check("has host bits set");
    let later = with(bad.clone(), &[("/spec/certSANs", json!(["a.example"]))]);
    update(empty(), &bad, &later).await.check("");
}

/// Discovery must not let a user make the controller dial an unbounded number of addresses, or its own host.
#[tokio::test]
async fn discovery_is_bounded_and_looks_for_machines() {
    let cidrs = |cidrs: &[&str]| lab(&[("/spec/discovery", json!({"cidrs": cidrs}))]);
    for (given, want) in [
        (&["10.5.0.0/24"][..], ""),
        (&["10.5.0.0/16"], ""),
        (&["10.5.0.0/17", "10.5.128.0/17"], ""),
        (&["fd00:5::/112"], ""),
        (&["10.5.0.7/24"], ""),
        (
            &["fd00:5::/64"],
            "spec.discovery.cidrs: Forbidden: contains 18446744073709551616 addresses, but the limit is 65536",
        ),
        (&["10.5.0.0/16", "fd00:5::/127"], "contains 65538 addresses"),
        (
            &["0.0.0.0/0"],
            "spec.discovery.cidrs: Invalid value: \"0.0.0.0/0\": contains loopback or link-local addresses",
        ),
        (&["::/0"], "contains too many addresses"),
        (
            &["169.254.169.254/32"],
            "contains loopback or link-local addresses",
        ),
        (
            &["127.0.0.0/30"],
            "contains loopback or link-local addresses",
        ),
        (
            &["64:ff9b::a9fe:a9fe/128"],
            "contains loopback or link-local addresses",
        ),
        (
            &["2002:7f00:1::/127"],
            "contains loopback or link-local addresses",
        ),
        (
            &["240.0.0.0/30"],
            "contains loopback or link-local addresses",
        ),
        (
            &["10.5.0.0/24", "10.5.0.128/25"],
            "\"10.5.0.128/25\": overlaps with 10.5.0.0/24",
        ),
        (&["10.5.0.7/24", "10.5.0.0/24"], "overlaps with"),
        (
            &["10.5.1.0/24", "10.5.0.0/20", "10.5.9.0/24"],
            "\"10.5.9.0/24\": overlaps with 10.5.0.0/20",
        ),
    ] {
        create(empty(), &cidrs(given)).await.check(want);
    }
    // Stored networks are not checked again, and some of them may be removed.
    let stored_cidrs = |list: &[&str]| stored(&cidrs(list));
    let wide = stored_cidrs(&["10.0.0.0/8", "10.5.0.0/24", "127.0.0.0/30"]);
    update(
        empty(),
        &wide,
        &stored_cidrs(&["10.0.0.0/8", "127.0.0.0/30"]),
    )
    .await
    .check("");
    update(
        empty(),
        &wide,
        &stored_cidrs(&["10.0.0.0/8", "10.6.0.0/24"]),
    )
    .await
    .check("\"10.6.0.0/24\": overlaps with 10.0.0.0/8");
    for address in [
        "::127.0.0.1",
        "64:ff9b::7f00:1",
        "64:ff9b::a9fe:a9fe",
        "2002:7f00:1::",
        "fec0::1",
        "0.1.2.3",
        "240.0.0.1",
    ] {
        let probe = lab(&[("/spec/discovery", json!({"addresses": [address]}))]);
        create(empty(), &probe)
            .await
            .check("is a loopback or link-local address");
    }
}

/// The endpoint must not let a user make the controller dial its own host.
#[tokio::test]
async fn the_endpoint_is_a_host_that_machines_reach() {
    let local = "spec.endpoint: Invalid value: ";
    let very = "is a loopback or link-local address, which the controller dials only with --allow-local-addresses";
    for (endpoint, want) in [
        ("https://10.5.0.2:6443", ""),
        ("https://10.5.0.2", ""),
        ("https://[fd00::2]:6443/", ""),
        ("https://api.example.com:443", ""),
        ("https://localhost.example.com:6443", ""),
        ("https://127.0.0.1:6443", very),
        ("https://169.254.169.254", very),
        ("https://[::1]:6443", very),
        ("https://[64:ff9b::7f00:1]:6443", very),
        ("https://localhost:6443", very),
        ("https://LOCALHOST.:6443", very),
        ("https://a.localhost", very),
        ("https://10.5.0.2:0", "must have a port from 1 to 65535"),
        ("https://10.5.0.2:65536", "must have a port from 1 to 65535"),
        ("https://0.0.0.0:6443", "is not the address of one machine"),
        (
            "https://127.1:6443",
            "must be a host name or a complete IP address",
        ),
        ("https://2130706433:6443", "must be a host name"),
        ("https://0x7f.0x1:6443", "must be a host name"),
    ] {
        let response = create(empty(), &lab(&[("/spec/endpoint", json!(endpoint))])).await;
        response.check(want);
        assert!(
            want.is_empty() || response.message.contains(local),
            "{}",
            response.message
        );
    }
    let old = stored(&lab(&[("/spec/endpoint", json!("https://127.0.0.1:6443"))]));
    let later = with(old.clone(), &[("/spec/certSANs", json!(["a.example"]))]);
    update(empty(), &old, &later).await.check("");
}

#[tokio::test]
async fn a_stored_window_stays_although_a_new_one_would_be_refused() {
    let windows = json!([{"schedule": "0 3 mon * *", "duration": "4h"}]);
    let cluster = lab(&[("/spec/maintenanceWindows", windows)]);
    create(empty(), &cluster)
        .await
        .check("the day of month (field 3)");
    let old = stored(&cluster);
    let paused = with(old.clone(), &[("/spec/paused", json!(true))]);
    update(empty(), &old, &paused).await.check("");
}

#[tokio::test]
async fn a_version_without_its_prefix_is_the_same_version() {
    let old = stored(&lab(&[]));
    let versions = [
        ("/spec/talosVersion", json!("1.13.5")),
        ("/spec/kubernetesVersion", json!("1.35.4")),
    ];
    create(empty(), &lab(&versions)).await.check("");
    update(empty(), &old, &with(old.clone(), &versions))
        .await
        .check("");
}
