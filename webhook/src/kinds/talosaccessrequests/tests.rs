//! Each rule has an accepted and a rejected example.

use crate::ports::Access;
use crate::stub::Stub;
use crate::test_webhook::{TestResponse, create, object, send, with};
use serde_json::{Value, json};

fn csr() -> String {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519).expect("a key");
    let request = rcgen::CertificateParams::default().serialize_request(&key);
    request.expect("a request").pem().expect("PEM")
}

fn request(changes: &[(&str, Value)]) -> Value {
    let spec = json!({
        "clusterRef": {"name": "prod"}, "role": "os:reader", "reason": "look at a disk", "duration": "8h",
        "csr": csr(), "approval": "Pending",
    });
    with(object("TalosAccessRequest", "r", spec), changes)
}

/// Alice's request as it is stored.
fn stored(changes: &[(&str, Value)]) -> Value {
    let by = json!({"ichor.maesh.dev/requested-by": "alice", "ichor.maesh.dev/requested-by-uid": "uid-of-alice"});
    with(
        with(request(&[]), &[("/metadata/annotations", by)]),
        changes,
    )
}

async fn change(user: &str, old: &Value, changes: &[(&str, Value)]) -> TestResponse {
    send(
        Stub::default(),
        "UPDATE",
        &with(old.clone(), changes),
        old,
        user,
    )
    .await
}

#[tokio::test]
async fn only_a_decision_gets_the_id_that_signing_requires() {
    let path = "/metadata/annotations/ichor.maesh.dev~1decision-id";
    let id = |response: &TestResponse| response.object.pointer(path).cloned();
    let forged = [(path, json!("11111111-2222-3333-4444-555555555555"))];
    let approved = [("/spec/approval", json!("Approved"))];
    let response = change("bob", &stored(&forged), &approved).await;
    response.check("");
    let annotations = &response.object["metadata"]["annotations"];
    let request = &annotations["ichor.maesh.dev/request-id"];
    assert_eq!(id(&response).as_ref(), Some(request));
    assert_ne!(*request, forged[0].1);
    // A stored approval without the ID cannot get one.
    let response = change("bob", &stored(&approved), &forged).await;
    assert_eq!(id(&response), None);
}

#[tokio::test]
async fn another_person_with_the_verb_decides() {
    let decide = |how: &str| vec![("/spec/approval", json!(how))];
    let old = stored(&[]);
    let response = change("bob", &old, &decide("Approved")).await;
    response.check("");
    assert_eq!(
        response.access_reviews,
        ["approve ichor.maesh.dev talosaccessrequests ichor-system r"]
    );
    assert_eq!(
        response.object["metadata"]["annotations"]["ichor.maesh.dev/decided-by"],
        "bob"
    );
    change("bob", &old, &decide("Denied")).await.check("");
    let own =
        "spec.approval: Forbidden: \"alice\" created this request and cannot approve or deny it";
    change("alice", &old, &decide("Approved")).await.check(own);
    // A renamed account.
    let renamed = stored(&[(
        "/metadata/annotations/ichor.maesh.dev~1requested-by-uid",
        json!("uid-of-bob"),
    )]);
    change("bob", &renamed, &decide("Approved"))
        .await
        .check("created this request and cannot approve or deny it");
    let nobodys = stored(&[("/metadata/annotations", json!({}))]);
    change("bob", &nobodys, &decide("Approved"))
        .await
        .check("the requester is not recorded");
    let denied = Stub {
        verb: Ok(Access::Denied),
        ..Stub::default()
    };
    let new = with(old.clone(), &decide("Approved"));
    send(denied, "UPDATE", &new, &old, "bob").await.check("user \"bob\" cannot approve or deny access to the Talos API in namespace ichor-system: requires verb \"approve\" on talosaccessrequests.ichor.maesh.dev");
}

#[tokio::test]
async fn an_inspection_requires_its_verb() {
    let inspection = || {
        request(&[
            ("/spec/inspect", json!(true)),
            ("/spec/duration", json!("1h")),
        ])
    };
    let create = async |stub, new: Value| send(stub, "CREATE", &new, &Value::Null, "alice").await;
    let response = create(Stub::default(), inspection()).await;
    response.check("");
    let review = "inspect ichor.maesh.dev talosclusters ichor-system prod";
    assert_eq!(response.access_reviews, [review]);
    let annotations = &response.object["metadata"]["annotations"];
    let mark = &annotations["ichor.maesh.dev/decision-id"];
    assert!(mark.is_string() && *mark == annotations["ichor.maesh.dev/request-id"]);
    let denied = Stub {
        verb: Ok(Access::Denied),
        ..Stub::default()
    };
    let response = create(denied, inspection()).await;
    response.check("requires verb \"inspect\" on talosclusters.ichor.maesh.dev");
}

#[tokio::test]
async fn the_recorded_requester_cannot_change() {
    let old = stored(&[]);
    let forged = with(
        old.clone(),
        &[(
            "/metadata/annotations/ichor.maesh.dev~1requested-by",
            json!("eve"),
        )],
    );
    let response = send(Stub::default(), "UPDATE", &forged, &old, "alice").await;
    response.check("");
    assert_eq!(response.object["metadata"], old["metadata"]);
}

#[tokio::test]
async fn a_request_can_be_signed() {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519)
        .expect("a key")
        .serialize_pem();
    let certificate = csr().replace("CERTIFICATE REQUEST", "CERTIFICATE");
    let mut forged = pem::parse(csr()).expect("PEM").contents().to_vec();
    *forged.last_mut().expect("a signature") ^= 1;
    let forged = pem::encode(&pem::Pem::new("CERTIFICATE REQUEST", forged));
    for (field, value, want) in [
        ("/spec/reason", json!(" "), "spec.reason: Required value"),
        (
            "/spec/reason",
            json!("\u{200d}"),
            "spec.reason: Required value",
        ),
        ("/spec/reason", json!("Festplatte prüfen – 磁盘"), ""),
        (
            "/spec/reason",
            json!("a disk\u{202e}"),
            "spec.reason: Invalid value: \"a disk\\u{202e}\": may not contain hidden characters: remove \\u{202e}",
        ),
        (
            "/spec/reason",
            json!("a disk\nApproved by bob"),
            "may not contain line breaks; in YAML, start a text of several lines with >-",
        ),
        (
            "/spec/csr",
            json!("x"),
            "spec.csr: Forbidden: must be exactly one certificate signing request in PEM",
        ),
        (
            "/spec/csr",
            json!(csr() + &csr()),
            "spec.csr: Forbidden: must be exactly one",
        ),
        (
            "/spec/csr",
            json!(certificate),
            "spec.csr: Forbidden: is not a certificate signing request",
        ),
        (
            "/spec/csr",
            json!(forged),
            "spec.csr: Forbidden: is not signed with its own key",
        ),
        (
            "/spec/csr",
            json!(key.clone()),
            "spec.csr: Forbidden: contains a private key, which is now compromised",
        ),
    ] {
        let response = create(Stub::default(), &request(&[(field, value)])).await;
        response.check(want);
        assert!(
            !response.message.contains(key.lines().nth(1).unwrap_or("-")),
            "repeats what was pasted"
        );
    }
    let long = request(&[
        ("/spec/role", json!("os:admin")),
        ("/spec/duration", json!("48h")),
    ]);
    create(Stub::default(), &long).await.check_warning(
        "os:admin can wipe nodes and read every Secret, and cannot be revoked for 48h",
    );
    create(Stub::default(), &request(&[]))
        .await
        .check_warning("");
    let lost = request(&[("/spec/clusterRef/name", json!("prd"))]);
    create(Stub::default(), &lost)
        .await
        .check_warning("TalosCluster \"prd\" does not exist yet in namespace \"ichor-system\"");
}

/// Created with openssl, which supports more key types than this program.
#[tokio::test]
async fn only_keys_of_supported_types_are_signed() {
    let kind = "spec.csr: Forbidden: has an unsupported key type: use Ed25519";
    for (csr, want) in [
        (include_str!("requests/rsa-2048.pem"), ""),
        (include_str!("requests/p384.pem"), ""),
        (include_str!("requests/rsa-1024.pem"), kind),
        (include_str!("requests/p521.pem"), kind),
        (include_str!("requests/ed448.pem"), kind),
        (
            include_str!("requests/p256-sha512.pem"),
            "spec.csr: Forbidden: has an unsupported signature algorithm: use SHA-256",
        ),
    ] {
        let request = request(&[("/spec/csr", json!(csr))]);
        create(Stub::default(), &request).await.check(want);
    }
}
