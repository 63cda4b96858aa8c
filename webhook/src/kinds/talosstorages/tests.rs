//! Each rule has an accepted and a rejected example.

use crate::ports::Access;
use crate::stub::Stub;
use crate::test_webhook::{create, object, update, with};
use serde_json::{Value, json};

fn storage(volume: &[(&str, Value)]) -> Value {
    let plain = json!({"name": "data", "diskSelector": {"match": "disk.size > 100u * GB && !system_disk"}, "minSize": "100GiB"});
    let spec = json!({"clusterRef": {"name": "prod"}, "volumes": [with(plain, volume)]});
    object("TalosStorage", "data", spec)
}

fn by_alice() -> (&'static str, Value) {
    let by = json!({"ichor.maesh.dev/requested-by": "alice", "ichor.maesh.dev/requested-by-uid": "uid-of-alice"});
    ("/metadata/annotations", by)
}

#[tokio::test]
async fn invalid_fields_are_rejected() {
    let select = |text: &str| ("/diskSelector/match", json!(text));
    for (volume, want) in [
        (vec![], ""),
        (vec![("/maxSize", json!("500GB"))], ""),
        (vec![("/maxSize", json!("80%"))], ""),
        (
            vec![("/maxSize", json!("90GiB"))],
            "spec.volumes[0].minSize: Invalid value: \"100GiB\": must not be larger than maxSize 90GiB",
        ),
        (vec![select("disk.model == \"a)\" && !system_disk")], ""),
        (
            vec![select("(disk.cdrom && !system_disk")],
            "spec.volumes[0].diskSelector.match: Invalid value: \"(disk.cdrom && !system_disk\": at character 1: this",
        ),
        (
            vec![select("disk.size")],
            "spec.volumes[0].diskSelector.match: Invalid value: \"disk.size\": returns uint, but must return true or false",
        ),
    ] {
        create(Stub::default(), &storage(&volume)).await.check(want);
    }
    let lost = with(storage(&[]), &[("/spec/clusterRef/name", json!("prd"))]);
    create(Stub::default(), &lost)
        .await
        .check_warning("TalosCluster \"prd\" does not exist yet in namespace \"ichor-system\"");
    // An object that was stored before this rule existed can still change.
    let old = with(storage(&[select("disk.size")]), &[by_alice()]);
    let new = with(old.clone(), &[("/spec/volumes/0/minSize", json!("2GiB"))]);
    update(Stub::default(), &old, &new).await.check("");
}

/// A storage applies to machines that were approved before.
#[tokio::test]
async fn a_storage_requires_the_verb_approve_on_machines() {
    let denied = || Stub {
        verb: Ok(Access::Denied),
        ..Stub::default()
    };
    let refusal = "user \"alice\" cannot create or change TalosStorages in namespace ichor-system: requires verb \"approve\" on talosmachines.ichor.maesh.dev (granted by role ichor-approver)";
    create(denied(), &storage(&[])).await.check(refusal);
    let old = with(storage(&[]), &[by_alice()]);
    let target = [("/spec/target", json!({"role": "worker"}))];
    let label = [("/metadata/labels", json!({"a": "b"}))];
    for (change, want) in [(target, refusal), (label, "")] {
        let new = with(old.clone(), &change);
        update(denied(), &old, &new).await.check(want);
    }
}

#[tokio::test]
async fn probable_mistakes_cause_warnings() {
    create(Stub::default(), &storage(&[]))
        .await
        .check_warning("");
    create(
        Stub::default(),
        &storage(&[("/diskSelector/match", json!("disk.size > 1u"))]),
    )
    .await
    .check_warning("may be created on the system disk");
    let by = by_alice();
    let old = with(storage(&[]), &[by]);
    let new = with(old.clone(), &[("/spec/volumes/0/name", json!("other"))]);
    let old = with(old, &[("/spec/volumes/0/minSize", json!("1GiB"))]);
    update(Stub::default(), &old, &new)
        .await
        .check_warning("\"data\" is removed from the list but not wiped");
}

#[tokio::test]
async fn a_storage_that_changes_no_machine_causes_a_warning() {
    for (bootstrap, is_warned) in [(true, false), (false, true)] {
        let change = [("/spec/bootstrap", json!(bootstrap))];
        let prod = with(crate::stub::cluster("prod"), &change);
        let mut stub = Stub::default();
        stub.objects.insert("talosclusters", vec![prod]);
        let response = create(stub, &storage(&[])).await;
        let mut warnings = response.warnings.iter();
        let warned = warnings.any(|it| it.contains("machines get volumes only if"));
        assert_eq!(warned, is_warned, "{:?}", response.warnings);
    }
}

#[tokio::test]
async fn volume_names_are_unique_on_a_machine() {
    let with_other = |spec: Value| {
        let volumes =
            json!([{"name": "data", "diskSelector": {"match": "!system_disk"}, "minSize": "1GiB"}]);
        let mut other = object(
            "TalosStorage",
            "other",
            with(spec, &[("/volumes", volumes)]),
        );
        other["metadata"]["uid"] = json!("1");
        let mut stub = Stub::default();
        stub.objects
            .insert("talosstorages", vec![other, storage(&[])]);
        stub
    };
    let for_target = |target: Value| json!({"clusterRef": {"name": "prod"}, "target": target});
    let taken = "spec.volumes[0].name: Duplicate value: \"data\": TalosStorage \"other\" has a volume with this name";
    let all = || with_other(for_target(json!({})));
    create(all(), &storage(&[])).await.check(taken);
    create(all(), &storage(&[("/name", json!("scratch"))]))
        .await
        .check_warning("");
    create(
        all(),
        &storage(&[
            ("/minSize", json!("1GiB")),
            ("/diskSelector/match", json!("!system_disk")),
        ]),
    )
    .await
    .check("");
    let elsewhere = with_other(json!({"clusterRef": {"name": "test"}}));
    create(elsewhere, &storage(&[])).await.check_warning("");
    let labelled = json!({"selector": {"matchLabels": {"rack": "a"}}});
    let perhaps = with_other(for_target(labelled));
    let workers = with(storage(&[]), &[("/spec/target", json!({"role": "worker"}))]);
    create(perhaps, &workers)
        .await
        .check_warning("make sure that no machine matches both");
    // Existing conflicts can be fixed in steps.
    let old = with(storage(&[]), &[by_alice()]);
    let new = with(old.clone(), &[("/spec/volumes/0/minSize", json!("2GiB"))]);
    update(all(), &old, &new).await.check("");
    let free = with(old.clone(), &[("/spec/volumes/0/name", json!("scratch"))]);
    update(all(), &free, &new).await.check(taken);
}

#[tokio::test]
async fn a_change_that_talos_ignores_for_existing_volumes_causes_a_warning() {
    let max = |size: &str| ("/maxSize", json!(size));
    let select = |text: &str| ("/diskSelector/match", json!(text));
    for (old, new, want) in [
        (max("500GiB"), max("200GiB"), "does not shrink a volume"),
        (max("80%"), max("50%"), "does not shrink a volume"),
        (
            ("/grow", json!(true)),
            max("1TB"),
            "does not shrink a volume",
        ),
        (max("500GiB"), max("1TB"), ""),
        (max("1TB"), select("!system_disk"), "does not move a volume"),
    ] {
        let [old, new] = [old, new].map(|it| with(storage(&[it]), &[by_alice()]));
        update(Stub::default(), &old, &new)
            .await
            .check_warning(want);
    }
}
