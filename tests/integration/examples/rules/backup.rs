//! Rules of TalosEtcdBackup.

use super::case::{Case, rule};
use serde_json::{Value, json};

const AGE: &str =
    "must be a duration from 1h to 87600h in days, hours, minutes and seconds, such as 30d";
const ONE_OF: &str = "exactly one of s3 and volume is required";
const PATH: &str = "must be a relative path of letters, digits, dots, dashes and underscores, such as clusters/prod";
const PEM: &str = "must be certificates in PEM (-----BEGIN CERTIFICATE-----), not a private key";
const CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n";

pub fn cases() -> Vec<Case> {
    let mut cases = schedules();
    cases.extend(destinations());
    cases.push(rule(
        "nightly",
        "must be an object name: at most 253 lower-case letters, digits, \"-\" and \".\"",
        json!({"clusterRef": {"name": "prod/"}}),
        json!({}),
    ));
    cases.push(rule(
        "nightly",
        "noEncryption: true contradicts encryption; remove one of them",
        json!({"noEncryption": true}),
        json!({"noEncryption": true, "encryption": null}),
    ));
    cases.push(
        rule(
            "nightly",
            "clusterRef cannot change after creation; create another TalosEtcdBackup",
            json!({"clusterRef": {"name": "other"}}),
            json!({"suspend": true}),
        )
        .of_stored(json!({}), Value::Null),
    );
    cases
}

fn schedules() -> Vec<Case> {
    let mut cases = vec![
        rule(
            "nightly",
            "must be a time zone such as Europe/Berlin or Etc/UTC",
            json!({"timeZone": "Local"}),
            json!({"timeZone": "America/Argentina/Ushuaia"}),
        ),
        rule(
            "nightly",
            "retention requires count, maxAge or both; remove it to keep every snapshot",
            json!({"retention": {"count": null, "maxAge": null}}),
            json!({"retention": {"count": null}}),
        ),
    ];
    let age = |text: &str| json!({"retention": {"maxAge": text}});
    let ages = [
        ("59m", "90m"),
        ("3651d", "3650d"),
        ("0d", "30d"),
        ("3650d1s", "1d12h"),
        ("0.99h", "1.5h"),
        ("1.5d", "0d1h"),
        ("30", "720h"),
    ];
    cases.extend(ages.map(|(refused, accepted)| rule("nightly", AGE, age(refused), age(accepted))));
    cases
}

fn destinations() -> Vec<Case> {
    let s3 = |change: Value| json!({"destination": {"s3": change}});
    vec![
        rule(
            "nightly",
            ONE_OF,
            json!({"destination": {"volume": {"claimName": "snapshots"}}}),
            json!({"destination": {"s3": null, "volume": {"claimName": "snapshots"}}}),
        ),
        rule(
            "six-hourly",
            ONE_OF,
            json!({"destination": {"volume": null}}),
            json!({}),
        ),
        rule(
            "nightly",
            "must be the URL of the service without a path, such as https://s3.example.com",
            s3(json!({"endpoint": "https://s3.example.com/bucket"})),
            s3(json!({"endpoint": "https://[fd00:5::9]:9000/"})),
        ),
        rule(
            "nightly",
            "an endpoint without https requires encryption: a snapshot contains every Secret of the cluster",
            json!({"encryption": null, "destination": {"s3": {"endpoint": "http://minio.storage:9000"}}}),
            s3(json!({"endpoint": "http://minio.storage:9000", "pathStyle": true})),
        ),
        rule(
            "nightly",
            "must be the name of a bucket: 3 to 63 lower-case letters, digits, dots and dashes",
            s3(json!({"bucket": "Snapshots"})),
            s3(json!({"bucket": "etcd.snapshots-1"})),
        ),
        rule(
            "nightly",
            PATH,
            s3(json!({"prefix": "/prod"})),
            s3(json!({"prefix": "clusters/prod/"})),
        ),
        rule(
            "six-hourly",
            PATH,
            json!({"destination": {"volume": {"path": "prod/../other"}}}),
            json!({"destination": {"volume": {"path": "a..b/prod"}}}),
        ),
        rule(
            "nightly",
            "must be an object name: at most 253 lower-case letters, digits, \"-\" and \".\"",
            s3(json!({"credentialsSecretRef": {"name": "backup_s3"}})),
            s3(json!({"credentialsSecretRef": {"name": "backup-s3.eu"}})),
        ),
        rule(
            "nightly",
            PEM,
            s3(json!({"caBundle": format!("{CERTIFICATE}-----BEGIN PRIVATE KEY-----")})),
            s3(json!({"caBundle": CERTIFICATE})),
        ),
        rule(
            "nightly",
            "must be public keys of age, such as age1...; keep identities (AGE-SECRET-KEY-...) private",
            json!({"encryption": {"recipients": ["AGE-SECRET-KEY-1QQQ"]}}),
            json!({"encryption": {"recipients": ["age1merzlw9qlkg85kqk0fr27h5k65r0v4rzyhvfqyckj2dp7043v9sqnjx4tk"]}}),
        ),
    ]
}
