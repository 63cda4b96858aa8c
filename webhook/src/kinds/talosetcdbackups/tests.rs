//! Each rule has an accepted and a rejected example.

use crate::ports::Access;
use crate::stub::Stub;
use crate::test_webhook::{create, object, update, with};
use serde_json::{Value, json};

/// Created with age-keygen; the identity was deleted.
const RECIPIENT: &str = "age1merzlw9qlkg85kqk0fr27h5k65r0v4rzyhvfqyckj2dp7043v9sqnjx4tk";

fn backup(changes: &[(&str, Value)]) -> Value {
    let s3 = json!({"endpoint": "https://s3.example.com", "bucket": "backups", "credentialsSecretRef": {"name": "s3"}});
    let spec = json!({
        "clusterRef": {"name": "prod"}, "schedule": "0 3 * * *", "destination": {"s3": s3},
        "encryption": {"recipients": [RECIPIENT]},
    });
    with(object("TalosEtcdBackup", "nightly", spec), changes)
}

/// An API server with the Secret for the bucket.
fn stub() -> Stub {
    let secrets = [("s3".to_owned(), "Opaque".to_owned())];
    Stub {
        secrets: secrets.into(),
        ..Stub::default()
    }
}

fn stored(changes: &[(&str, Value)]) -> Value {
    let by = json!({"ichor.maesh.dev/requested-by": "alice", "ichor.maesh.dev/requested-by-uid": "uid-of-alice"});
    with(with(backup(&[]), &[("/metadata/annotations", by)]), changes)
}

/// Returns a stored backup as a restore creates it again.
fn restored(stored: Value) -> Value {
    let fields = json!({"f:metadata": {"f:annotations": {"f:ichor.maesh.dev/requested-by": {}}}});
    let managers = json!([{"manager": "velero", "operation": "Update", "fieldsV1": fields}]);
    with(stored, &[("/metadata/managedFields", managers)])
}

/// [never-show-secrets]: no message contains the password.
#[tokio::test]
async fn a_password_in_the_endpoint_is_refused_and_not_repeated() {
    for endpoint in [
        "https://key:s3ntinel@s3.example.com",
        "https://key:s3nt/inel@s3.example.com",
        "http://s3ntinel@169.254.169.254",
    ] {
        let given = backup(&[("/spec/destination/s3/endpoint", json!(endpoint))]);
        let response = create(stub(), &given).await;
        response.check("spec.destination.s3.endpoint: Forbidden: a URL may not contain a user name or password");
        assert!(!response.message.contains("s3nt") && !response.audit.to_string().contains("s3nt"));
        assert!(
            response.audit["destination"]
                .as_str()
                .is_some_and(|it| it.ends_with("/backups"))
        );
    }
}

#[tokio::test]
async fn invalid_fields_are_rejected() {
    let recipients = |text: &str| json!({"recipients": [text]});
    for (field, value, want) in [
        ("/spec/schedule", json!("*/15 2-4 * * mon,fri"), ""),
        ("/spec/schedule", json!("@daily"), ""),
        ("/spec/retention", json!({"maxAge": "30d"}), ""),
        (
            "/spec/schedule",
            json!("0 3 * *"),
            "spec.schedule: Invalid value: \"0 3 * *\": must have the five fields of cron",
        ),
        (
            "/spec/schedule",
            json!("0 0 3 * * *"),
            "must have the five fields of cron",
        ),
        (
            "/spec/schedule",
            json!("61 3 * * *"),
            "spec.schedule: Invalid value: \"61 3 * * *\": the minute (field 1)",
        ),
        (
            "/spec/schedule",
            json!("0 3 30 2 *"),
            "spec.schedule: Invalid value: \"0 3 30 2 *\": never occurs",
        ),
        ("/spec/timeZone", json!("Europe/Berlin"), ""),
        (
            "/spec/timeZone",
            json!("Europe/Bonn"),
            "spec.timeZone: Invalid value: \"Europe/Bonn\": must be an IANA time zone",
        ),
        ("/spec/retention", json!({"count": 3, "maxAge": "720h"}), ""),
        (
            "/spec/retention",
            json!({}),
            "spec.retention: Required value: requires count, maxAge or both",
        ),
        (
            "/spec/retention",
            json!({"count": 0}),
            "spec.retention.count: Invalid value: \"0\": must be at least 1",
        ),
        (
            "/spec/retention",
            json!({"maxAge": "5m"}),
            "spec.retention.maxAge: Invalid value: \"5m\"",
        ),
        (
            "/spec/destination",
            json!({}),
            "spec.destination: Required value: exactly one of s3 and volume is required",
        ),
        (
            "/spec/destination",
            json!({"volume": {"claimName": "backups"}}),
            "",
        ),
        (
            "/spec/destination/s3/endpoint",
            json!("https://[fe80::1]"),
            "spec.destination.s3.endpoint: Invalid value: \"https://[fe80::1]\": is a loopback or link-local address",
        ),
        (
            "/spec/destination/s3/endpoint",
            json!("https://localhost:9000"),
            "is a loopback or link-local address",
        ),
        (
            "/spec/destination/s3/endpoint",
            json!("https://127.1"),
            "must be a host name or a complete IP address",
        ),
        (
            "/spec/destination/s3/endpoint",
            json!("https://"),
            "has no host",
        ),
        (
            "/spec/destination/s3/endpoint",
            json!("http://s3.example.com"),
            "",
        ),
        (
            "/spec/encryption",
            recipients("age1merzlw9qlkg85kqk0fr27h5k65r0v4rzyhvfqyckj2dp7043v9sqnjx4tq"),
            "spec.encryption.recipients: Invalid value: \"age1merzlw9qlkg85kqk0fr27h5k65r0v4rzyhvfqyckj2dp7043v9sqnjx4tq\": is not a valid age public key",
        ),
        // A plugin key.
        (
            "/spec/encryption",
            recipients("age1yubikey1qwt50d05nh5vutpdzmlg5wn80xq5negm4uj9ghv0snvdd3yysf5yw3rhl3t"),
            "is not a valid age public key",
        ),
        (
            "/spec/encryption",
            recipients("AGE-SECRET-KEY-1QQQ"),
            "spec.encryption.recipients: Forbidden: contains an identity",
        ),
    ] {
        let response = create(stub(), &backup(&[(field, value)])).await;
        response.check(want);
        assert!(
            !response.message.contains("AGE-SECRET-KEY-1QQQ"),
            "repeats an identity"
        );
    }
}

#[tokio::test]
async fn a_post_quantum_key_is_accepted_unless_it_is_mistyped_or_mixed_with_others() {
    // Created with age-keygen -pq; the identity was deleted.
    let key = include_str!("post-quantum-recipient.txt").trim();
    for (keys, want) in [
        (json!([key]), ""),
        (
            json!([key[..key.len() - 1]]),
            "is not a valid age public key",
        ),
        (json!([key, RECIPIENT]), "use keys of one kind"),
    ] {
        let encryption = json!({"recipients": keys});
        let response = create(stub(), &backup(&[("/spec/encryption", encryption)])).await;
        response.check(want);
    }
}

#[tokio::test]
async fn snapshots_are_never_sent_unencrypted_and_the_cluster_is_immutable() {
    let clear = backup(&[
        (
            "/spec/destination/s3/endpoint",
            json!("http://s3.example.com"),
        ),
        ("/spec/encryption", Value::Null),
        ("/spec/noEncryption", json!(true)),
    ]);
    create(stub(), &clear)
        .await
        .check("without https requires encryption");
    let moved = stored(&[("/spec/clusterRef/name", json!("test"))]);
    update(stub(), &stored(&[]), &moved).await.check(
        "spec.clusterRef: Forbidden: cannot change after creation; create another TalosEtcdBackup",
    );
}

#[tokio::test]
async fn only_a_stored_or_restored_backup_may_neither_have_nor_decline_encryption() {
    let refusal = "spec.encryption: Required value: a snapshot contains every Secret";
    let warning = "spec.encryption is not set";
    let omitted = ("/spec/encryption", Value::Null);
    let declined = [omitted.clone(), ("/spec/noEncryption", json!(true))];
    let not_declined = [omitted.clone(), ("/spec/noEncryption", json!(false))];
    let plain = stored(std::slice::from_ref(&omitted));

    for changes in [std::slice::from_ref(&omitted), &not_declined] {
        create(stub(), &backup(changes)).await.check(refusal);
        let edited = stored(changes);
        update(stub(), &stored(&[]), &edited).await.check(refusal);
    }
    create(stub(), &backup(&declined)).await.check_warning("");
    let edited = stored(&declined);
    let response = update(stub(), &stored(&[]), &edited).await;
    response.check_warning("");

    let edited = stored(&[omitted, ("/spec/schedule", json!("@daily"))]);
    update(stub(), &plain, &edited).await.check_warning(warning);
    create(stub(), &restored(plain))
        .await
        .check_warning(warning);
}

/// The caller must be allowed to read the credentials, also when the destination changes (confused deputy).
#[tokio::test]
async fn the_caller_may_read_the_credentials() {
    let denied = || Stub {
        get_secret: Ok(Access::Denied),
        ..stub()
    };
    let refused = "spec.destination.s3.credentialsSecretRef.name: Forbidden: user \"alice\" cannot get Secret \"s3\"";
    create(denied(), &backup(&[])).await.check(refused);
    let gone = Stub::default();
    create(gone, &backup(&[])).await.check_warning("spec.destination.s3.credentialsSecretRef.name: Secret \"s3\" does not exist yet; this object has no effect until it exists with the keys ");
    let denied_and_gone = Stub {
        get_secret: Ok(Access::Denied),
        ..Stub::default()
    };
    create(denied_and_gone, &backup(&[])).await.check(refused);
    let lost = backup(&[("/spec/clusterRef/name", json!("prd"))]);
    create(stub(), &lost).await.check_warning("TalosCluster \"prd\" does not exist yet in namespace \"ichor-system\"; this TalosEtcdBackup waits for it");
    let elsewhere = stored(&[(
        "/spec/destination/s3/endpoint",
        json!("https://s3.example.org"),
    )]);
    update(denied(), &stored(&[]), &elsewhere)
        .await
        .check(refused);
    update(
        denied(),
        &stored(&[]),
        &stored(&[("/spec/suspend", json!(true))]),
    )
    .await
    .check("");
}

#[tokio::test]
async fn probable_mistakes_cause_warnings() {
    create(stub(), &backup(&[])).await.check_warning("");
    for (schedule, want) in [
        ("*/5 * * * *", ""),
        ("0,30 3 * * *", ""),
        ("0 3 29 2 *", ""),
        ("*/2 * * * *", "takes a snapshot every 2m"),
        ("0,1 3 * * sun", "takes a snapshot every 1m"),
        ("58-59,0 0,23 * * *", "takes a snapshot every 1m"),
    ] {
        let often = backup(&[("/spec/schedule", json!(schedule))]);
        create(stub(), &often).await.check_warning(want);
    }
}

#[tokio::test]
async fn an_applied_file_may_not_request_a_snapshot() {
    let file =
        json!({"metadata": {"annotations": {"ichor.maesh.dev/backup-now": "true"}}}).to_string();
    let applied = stored(&[
        (
            "/metadata/annotations/ichor.maesh.dev~1backup-now",
            json!("true"),
        ),
        (
            "/metadata/annotations/kubectl.kubernetes.io~1last-applied-configuration",
            json!(file),
        ),
    ]);
    update(stub(), &stored(&[]), &applied)
        .await
        .check("metadata.annotations[ichor.maesh.dev/backup-now]: Forbidden: may not be set in an applied file");
    let response = create(stub(), &applied).await;
    assert!(
        response
            .message
            .contains("kubectl annotate talosetcdbackup nightly -n ")
    );
    let response = create(stub(), &restored(applied)).await;
    response.check_warning("every apply takes a snapshot");
}

#[tokio::test]
async fn the_destination_requires_the_right_to_read_the_bundle() {
    let volume = [(
        "/spec/destination",
        json!({"volume": {"claimName": "backups"}}),
    )];
    let forbidden = || Stub {
        get_secret: Ok(Access::Denied),
        ..stub()
    };
    create(stub(), &backup(&volume)).await.check("");
    let want = "may choose the destination and the recipients only with verb \"get\" on";
    create(forbidden(), &backup(&volume)).await.check(want);
    update(forbidden(), &stored(&[]), &stored(&volume))
        .await
        .check(want);
    update(
        forbidden(),
        &stored(&[]),
        &stored(&[("/spec/suspend", json!(true))]),
    )
    .await
    .check("");
}

#[tokio::test]
async fn the_key_of_an_example_is_refused_unless_it_is_stored() {
    let key = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";
    let copied = [("/spec/encryption", json!({"recipients": [key]}))];
    let advice = "has the key of an example";
    create(stub(), &backup(&copied)).await.check(advice);
    let old = stored(&copied);
    let new = with(old.clone(), &[("/spec/schedule", json!("@daily"))]);
    update(stub(), &old, &new).await.check_warning(advice);
    create(stub(), &restored(old)).await.check_warning(advice);
}
