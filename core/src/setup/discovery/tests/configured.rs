//! Tests what is reported about configured machines.

use super::{SWAPPED, UUID, ZEROS, approved, machine, place};
use crate::setup::discovery::KubernetesNode::{Found, Missing};
use crate::setup::discovery::Membership::Foreign;
use crate::setup::discovery::{
    Known, KubernetesNode, Membership, Place, Reason, report_configured,
};
use ichor_crds::SystemUuid;
use serde_json::json;
use std::net::IpAddr;

/// 10.5.0.2 is the endpoint of the cluster.
#[test]
fn record_0136_a_configured_machine_is_reported_unless_it_is_a_member() {
    const STRANGER: &str = "9f0e8d7c-1111-4222-8333-0123456789ab";
    let known = Known::new([&machine(&json!({}), &json!({}))]);
    let own = |uuid: &str, node| Membership::Own {
        uuid: uuid.parse().ok(),
        node,
    };
    let found = |uuid: &str| Found {
        system_uuid: uuid.to_owned(),
    };
    let (orphan, foreign) = (Some(Reason::Orphan), Some(Reason::AlreadyConfigured));
    for (address, membership, want) in [
        // "A Node whose `status.nodeInfo.systemUUID` is not the UUID (name or `spec.identity.uuid`, case-insensitive) of any `TalosMachine`"
        ("10.5.0.9", own(STRANGER, found(STRANGER)), orphan),
        ("10.5.0.9", own(STRANGER, found(&UUID.to_uppercase())), None),
        // "A Node without a system UUID is still treated as a member."
        ("10.5.0.9", own(STRANGER, found("")), None),
        // "An address with no such Node, a foreign device, stays `AlreadyConfigured`."
        ("10.5.0.9", Foreign, foreign),
        ("10.5.0.9", own(STRANGER, Missing), foreign),
        // A member at another of its addresses.
        ("10.5.0.9", own(UUID, Missing), None),
        ("10.5.0.9", own(SWAPPED, found(SWAPPED)), None),
        // The endpoint is a virtual address, or that of the first machine of a new cluster.
        ("10.5.0.2", own(STRANGER, found(STRANGER)), None),
        ("10.5.0.2", Foreign, foreign),
        // It may be a member.
        ("10.5.0.9", own(STRANGER, KubernetesNode::Unclear), None),
        ("10.5.0.9", Membership::Unclear, None),
    ] {
        let finding = report_configured(place(address), &membership, &known);
        let reason = finding.map(|finding| finding.reason);
        assert_eq!(reason, want, "{address} {membership:?}");
    }
}

#[test]
fn a_node_of_an_existing_cluster_gets_a_talosmachine_before_it_is_wiped() {
    let own = "reclaim 10.5.0.9 --cluster prod";
    let pasted = "reclaim 10.5.0.9 --talosconfig FILE --cluster prod";
    let node = || Membership::Own {
        uuid: None,
        node: Found {
            system_uuid: UUID.to_owned(),
        },
    };
    for (membership, is_managed, adopts, command) in [
        (node(), false, true, own),
        (node(), true, true, own),
        (Foreign, false, false, pasted),
        (Foreign, true, false, pasted),
    ] {
        let place = Place {
            is_managed,
            ..place("10.5.0.9")
        };
        let finding = report_configured(place, &membership, &Known::default());
        let finding = finding.expect("a finding");
        let text = &finding.note;
        let at = text.find("ichor adopt --cluster prod");
        assert_eq!(
            text.contains("--add-machine 10.5.0.9"),
            adopts && is_managed,
            "{text}"
        );
        assert_eq!(at.is_some(), adopts, "{text}");
        let wipe = text.find(command).expect("the command");
        assert!(at.is_none_or(|at| at < wipe), "{text}");
    }
}

#[test]
fn known_machines_are_recognised_by_address_and_uuid() {
    let none = json!({});
    let observed = json!({"observedEndpoint": "10.5.0.8", "observedEndpointFor": "10.5.0.7"});
    let ready = |status: &str| {
        let condition = json!({
            "type": "Ready", "status": status, "reason": "x", "message": "", "lastTransitionTime": "2026-12-01T00:00:00Z",
        });
        json!({"appliedHash": "a", "conditions": [condition]})
    };
    let address = |last| IpAddr::from([10, 5, 0, last]);
    for (machine, named, running) in [
        (machine(&none, &observed), vec![7, 8], None),
        (approved(&ready("True")), vec![7], Some(7)),
        // It was wiped, or another machine has its address.
        (approved(&ready("False")), vec![7], None),
        // Its status was lost.
        (approved(&none), vec![7], None),
    ] {
        let known = Known::new([&machine]);
        for last in [6, 7, 8] {
            let found = (
                known.has_address(address(last)),
                known.runs_at(address(last)),
            );
            let want = (named.contains(&last), running == Some(last));
            assert_eq!(found, want, "{last} {machine:?}");
        }
        let uuid = |text: &str| text.parse::<SystemUuid>().expect("a UUID");
        assert!(known.has_uuid(uuid(UUID)) && known.has_uuid(uuid(SWAPPED)));
        assert!(!known.has_uuid(uuid(ZEROS)));
    }
}
