//! Rules of TalosAccessRequest.

use super::case::{Case, rule};
use serde_json::{Value, json};

const FIXED: &str = "only approval can change after creation; create another TalosAccessRequest";
const FINAL: &str = "a decision is final; create another TalosAccessRequest";
const PEM: &str = "must be one certificate signing request in PEM (-----BEGIN CERTIFICATE REQUEST-----), not a private key";
const INSPECT: &str = "requires the role os:reader, and a duration of 10m to 60m or 1h; for more, leave it out and ask for an approval";
const REQUEST: &str = "worker-7-disk";

pub fn cases() -> Vec<Case> {
    let approved = || json!({"approval": "Approved"});
    let mut cases = vec![
        rule(
            REQUEST,
            "must be an object name: at most 253 lower-case letters, digits, \"-\" and \".\"",
            json!({"clusterRef": {"name": "prod."}}),
            json!({}),
        ),
        rule(
            REQUEST,
            "must be Pending on create; another person approves or denies the request",
            approved(),
            json!({"approval": "Pending"}),
        ),
        rule(
            REQUEST,
            "must say why you need access",
            json!({"reason": " \n"}),
            json!({"reason": "incident 42"}),
        ),
        rule(
            REQUEST,
            "must be a duration from 10m to 168h in days, hours, minutes and seconds, such as 8h",
            json!({"duration": "8760h"}),
            json!({"duration": "7d"}),
        ),
        rule(REQUEST, PEM, json!({"csr": "ssh-ed25519 AAAA"}), json!({})),
        rule(
            REQUEST,
            PEM,
            json!({"csr": "-----BEGIN CERTIFICATE REQUEST-----\n-----BEGIN EC PRIVATE KEY-----"}),
            json!({}),
        ),
    ];
    let inspection = |role, duration| json!({"inspect": true, "role": role, "duration": duration});
    for (role, duration) in [
        ("os:operator", "1h"),
        ("os:admin", "1h"),
        ("os:reader", "1h1s"),
        ("os:reader", "61m"),
    ] {
        cases.push(rule(
            REQUEST,
            INSPECT,
            inspection(role, duration),
            inspection("os:reader", "1h"),
        ));
    }
    for change in [
        json!({"clusterRef": {"name": "other"}}),
        json!({"role": "os:admin"}),
        json!({"inspect": true}),
        json!({"reason": "another"}),
        json!({"duration": "9h"}),
        json!({"csr": "-----BEGIN CERTIFICATE REQUEST-----"}),
    ] {
        cases.push(rule(REQUEST, FIXED, change, approved()).of_stored(json!({}), Value::Null));
    }
    for (decided, other) in [
        ("Approved", "Denied"),
        ("Denied", "Approved"),
        ("Approved", "Pending"),
    ] {
        cases.push(
            rule(REQUEST, FINAL, json!({"approval": other}), json!({}))
                .of_stored(json!({"approval": decided}), Value::Null),
        );
    }
    cases
}
