//! The states of a request.

use super::*;
use crate::common::applied::LAST_APPLIED;
use ichor_crds::REQUEST_ID;
use serde_json::{Value, json};

const ID: &str = "0b1f6c52-3a53-4f0c-9d0e-6f1f3b1c2d4e";
const HOUR: i64 = 3600;

fn at(second: i64) -> Timestamp {
    Timestamp::from_second(second).expect("a time")
}

/// A request that was created at second 0.
fn request(approval: &str, decision: Option<&str>, status: &Value) -> TalosAccessRequest {
    let mut annotations = json!({REQUESTED_BY: "alice", DECIDED_BY: "bob", REQUEST_ID: ID});
    if let Some(id) = decision {
        annotations[DECISION_ID] = id.into();
    }
    let request = json!({
        "metadata": {"name": "r", "creationTimestamp": at(0), "annotations": annotations},
        "spec": {
            "clusterRef": {"name": "prod"}, "role": "os:reader", "reason": "a disk", "duration": "1h30m", "csr": "",
            "approval": approval,
        },
        "status": status,
    });
    serde_json::from_value(request).expect("a request")
}

fn reported(request: &TalosAccessRequest, now: Timestamp) -> (String, Next) {
    let mut status = TalosAccessRequestStatus::default();
    let state = state(request, now);
    let next = report(&mut status, request, state, Duration::ZERO, now);
    let reason = ready(Some(&status)).map_or("signed now", |it| &it.reason);
    (reason.to_owned(), next)
}

#[test]
fn only_a_fresh_approval_of_this_version_is_signed() {
    let (none, signed) = (Value::Null, json!({"expiresAt": at(200 * HOUR)}));
    let forged = Some("11111111-2222-3333-4444-555555555555");
    let after = |hours| Next::After(Duration::from_hours(hours));
    let never = Next::OnEvent;
    for (approval, decision, status, hour, want, next) in [
        ("Pending", None, &none, 1, "AwaitingApproval", after(167)),
        (
            "Pending",
            Some(ID),
            &none,
            1,
            "AwaitingApproval",
            after(167),
        ),
        ("Pending", None, &none, 168, "Expired", never),
        ("Denied", Some(ID), &none, 1, "Denied", never),
        ("Approved", Some(ID), &none, 167, "signed now", after(0)),
        ("Approved", Some(ID), &none, 168, "Expired", never),
        ("Approved", None, &none, 1, "ApprovalOutdated", never),
        ("Approved", forged, &none, 1, "ApprovalOutdated", never),
        ("Approved", Some(ID), &signed, 100, "Issued", after(100)),
        ("Approved", Some(ID), &signed, 199, "Issued", after(1)),
        ("Approved", Some(ID), &signed, 200, "Expired", never),
    ] {
        let found = reported(&request(approval, decision, status), at(hour * HOUR));
        let what = format!("{approval} {decision:?} {status} at {hour}h");
        assert_eq!(found, (want.to_owned(), next), "{what}");
    }
}

#[test]
fn the_validity_is_that_of_the_request() {
    let mut request = request("Approved", Some(ID), &Value::Null);
    let life = SignedDuration::from_mins(90);
    assert_eq!(state(&request, at(1)), State::Approved(life));
    for duration in ["169h", "-1h", "0s", "soon"] {
        request.spec.duration = duration.to_owned();
        assert_eq!(reported(&request, at(1)).0, "Invalid", "{duration}");
    }
}

#[test]
fn an_inspection_gets_only_the_reader_until_an_hour_after_its_creation() {
    use TalosRole::{Admin, Operator, Reader};
    let minutes = |count| Some(SignedDuration::from_mins(count));
    for (approval, mark, role, duration, minute, want) in [
        ("Pending", Some(ID), Reader, "1h", 0, minutes(60)),
        ("Pending", Some(ID), Reader, "10m", 5, minutes(10)),
        ("Pending", Some(ID), Reader, "1h", 45, minutes(15)),
        ("Pending", Some(ID), Reader, "168h", 0, minutes(60)),
        ("Pending", Some(ID), Reader, "168h", -5, minutes(60)),
        ("Pending", Some(ID), Reader, "1h", 60, None),
        ("Pending", Some(ID), Operator, "1h", 0, None),
        ("Pending", Some(ID), Admin, "1h", 0, None),
        ("Pending", None, Reader, "1h", 0, None),
        ("Denied", Some(ID), Reader, "1h", 0, None),
    ] {
        let mut request = request(approval, mark, &Value::Null);
        request.spec.inspect = Some(true);
        request.spec.role = role;
        request.spec.duration = duration.to_owned();
        let signed = match state(&request, at(minute * 60)) {
            State::Approved(life) => Some(life),
            _ => None,
        };
        assert_eq!(
            signed, want,
            "{approval} {mark:?} {role:?} {duration} {minute}"
        );
    }
}

#[test]
fn an_inspection_is_reused_until_shortly_before_its_end() {
    let signed = json!({"expiresAt": at(HOUR)});
    for (approval, status, minute, want) in [
        ("Pending", &signed, 54, true),
        ("Pending", &signed, 56, false),
        ("Denied", &signed, 1, false),
        ("Pending", &Value::Null, 1, true),
        ("Pending", &Value::Null, 56, false),
    ] {
        let mut request = request(approval, Some(ID), status);
        request.spec.inspect = Some(true);
        let found = is_reusable(&request, at(minute * 60));
        assert_eq!(found, want, "{approval} {status} {minute}");
    }
}

#[test]
fn only_an_inspection_is_deleted_after_its_history() {
    let (none, signed) = (Value::Null, json!({"expiresAt": at(HOUR / 2)}));
    for (inspect, approval, mark, status, minute, want) in [
        (true, "Pending", Some(ID), &signed, 89, false),
        (true, "Pending", Some(ID), &signed, 90, true),
        (true, "Pending", Some(ID), &none, 119, false),
        (true, "Pending", Some(ID), &none, 120, true),
        (true, "Pending", None, &none, 99_999, false),
        (true, "Denied", Some(ID), &none, 99_999, false),
        (false, "Approved", Some(ID), &signed, 99_999, false),
        (false, "Pending", Some(ID), &none, 99_999, false),
    ] {
        let mut request = request(approval, mark, status);
        request.spec.inspect = Some(inspect);
        let found = is_old(&request, at(minute * 60), Duration::from_hours(1));
        assert_eq!(found, want, "{inspect} {approval} {mark:?} {minute}");
        let applied = (LAST_APPLIED.to_owned(), "{}".to_owned());
        request.annotations_mut().extend([applied]);
        assert!(!is_old(&request, at(minute * 60), Duration::from_hours(1)));
    }
}

#[test]
fn a_certificate_gets_one_event_with_both_names() {
    let signed = json!({"certificate": "PEM", "expiresAt": at(HOUR)});
    let mut request = request("Approved", Some(ID), &signed);
    let mut status = request.status.clone().expect("a status");
    let issued = state(&request, at(1));
    report(&mut status, &request, issued, Duration::ZERO, at(1));
    request.status = Some(status);
    assert_eq!(
        notices(None, &request)[0].note,
        "alice has the role os:reader in cluster prod until 1970-01-01T01:00:00Z, approved by bob"
    );
    assert!(notices(request.status.as_ref(), &request).is_empty());
}

#[test]
fn the_endpoints_are_the_approved_control_planes() {
    let machines = [
        ("Approved", "controlplane", "10.5.0.3"),
        ("Approved", "worker", "10.5.0.4"),
        ("Pending", "controlplane", "10.5.0.5"),
        ("Approved", "controlplane", "10.5.0.2"),
        ("Approved", "controlplane", "10.5.0.6"),
    ];
    let mut machines = machines.map(|(approval, role, endpoint)| {
        let spec = json!({"approval": approval, "role": role, "endpoint": endpoint, "identity": {"uuid": "a"}});
        TalosMachine::new("a", serde_json::from_value(spec).expect("a spec"))
    });
    machines[4].status.get_or_insert_default().stage = Some("maintenance".to_owned());
    assert_eq!(endpoints(machines.iter()), ["10.5.0.2", "10.5.0.3"]);
}
