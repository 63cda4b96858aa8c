//! Tests what happens to machines in maintenance mode.

use super::{FIRST, MAC, SECOND, SWAPPED, UUID, ZEROS, approved, identity, machine, place};
use crate::setup::discovery::Incumbent::{Configured, Maintenance, Nothing};
use crate::setup::discovery::maintenance::MAX_PENDING;
use crate::setup::discovery::{Decision, Sighting, decide, expected_at};
use ichor_crds::{Approval, Hardware, MachineIdentity, TalosMachine};
use kube::ResourceExt;
use serde_json::json;
use std::net::IpAddr;

fn sighting(identity: MachineIdentity, fingerprint: &str) -> Sighting {
    Sighting {
        identity,
        fingerprint: fingerprint.to_owned(),
        hardware: Hardware {
            product: Some("PowerEdge".to_owned()),
            ..Hardware::default()
        },
        talos_version: Some("v1.14.3".to_owned()),
    }
}

fn seen(fingerprint: &str) -> Sighting {
    sighting(identity(UUID, "5B5RF13", MAC), fingerprint)
}

/// The address and the fingerprint that a decision writes, or the reason that it reports.
fn outcome(decision: &Decision) -> String {
    match decision {
        Decision::Nothing => "nothing".to_owned(),
        Decision::Register(machine) => format!("register {}", machine.name_any()),
        Decision::Report(finding) => format!("report {}", finding.reason.as_str()),
        Decision::Update(machine) => {
            let status = machine.status.as_ref().expect("a status");
            let fingerprint = status.maintenance_fingerprint.as_deref();
            let which = if fingerprint == Some(FIRST) {
                "first"
            } else {
                "second"
            };
            format!(
                "{which} at {}",
                machine.dial_endpoint().expect("an address")
            )
        }
    }
}

#[test]
fn an_unknown_machine_becomes_a_pending_one() {
    let decision = decide(place("10.5.0.7"), &seen(FIRST), &[], &Nothing, 0);
    let machine = match decision {
        Decision::Register(machine) => machine,
        other => panic!("{other:?}"),
    };
    let spec = &machine.spec;
    assert_eq!(
        (machine.name_any().as_str(), spec.approval),
        (UUID, Approval::Pending)
    );
    assert_eq!(spec.identity, seen(FIRST).identity);
    assert_eq!(spec.endpoint.as_deref(), Some("10.5.0.7"));
    assert_eq!(
        spec.cluster_ref.as_ref().map(|it| it.name.as_str()),
        Some("prod")
    );
    assert_eq!(spec.maintenance_fingerprint, None, "a person sets it");
    let status = machine.status.as_ref().expect("a status");
    assert_eq!(status.hardware.as_ref(), Some(&seen(FIRST).hardware));
    assert_eq!(status.maintenance_fingerprint.as_deref(), Some(FIRST));
    assert_eq!(status.observed_endpoint, None);
    // The next round finds it unchanged.
    let again = decide(place("10.5.0.7"), &seen(FIRST), &[&machine], &Nothing, 0);
    assert_eq!(again, Decision::Nothing);
}

#[test]
fn no_machine_is_registered_while_too_many_wait_for_approval() {
    let known = machine(&json!({}), &json!({}));
    for (machines, pending, want) in [
        (vec![], MAX_PENDING - 1, "register"),
        (vec![], MAX_PENDING, "report TooManyPending"),
        (vec![&known], MAX_PENDING, "second at 10.5.0.7"),
    ] {
        let decision = decide(
            place("10.5.0.7"),
            &seen(SECOND),
            &machines,
            &Nothing,
            pending,
        );
        let found = outcome(&decision);
        assert!(found.starts_with(want), "{pending}: {found}");
    }
}

/// Two machines have the same identity, but report their UUID in different byte orders. Each has a TalosMachine.
#[test]
fn the_talosmachine_at_the_address_has_priority() {
    let first = machine(&json!({}), &json!({}));
    let mut second = machine(&json!({"endpoint": "10.5.0.8"}), &json!({}));
    second.metadata.name = Some(SWAPPED.to_owned());
    for machines in [[&first, &second], [&second, &first]] {
        for last in [7, 8] {
            let place = place(&format!("10.5.0.{last}"));
            assert_eq!(expected_at(place, &seen(SECOND), &machines), None);
            let decision = decide(place, &seen(SECOND), &machines, &Nothing, 0);
            assert_eq!(outcome(&decision), format!("second at {}", place.address));
        }
    }
}

/// The machine was found at 10.5.0.7 with the first certificate.
#[test]
fn record_0086_an_address_is_only_recorded_for_a_machine_without_a_configuration() {
    let none = json!({});
    let pending = machine(&none, &none);
    let (pinned, configured) = (approved(&none), approved(&json!({"appliedHash": "a"})));
    let no_pin = machine(&json!({"approval": "Approved"}), &none);
    let there = |serial: &str, fingerprint: &str| Maintenance {
        identity: identity(UUID, serial, MAC),
        fingerprint: fingerprint.to_owned(),
    };
    let same = |fingerprint| there("5B5RF13", fingerprint);
    let (other, stays) = (there("OTHER", SECOND), "report Conflict");
    for (machine, last, fingerprint, incumbent, want) in [
        (&pending, 7, SECOND, Nothing, "second at 10.5.0.7"),
        // "the same identity answering in maintenance mode at an address other than `DialEndpoint()` is recorded"
        (&pending, 8, SECOND, Nothing, "second at 10.5.0.8"),
        // Its old address was given to another machine.
        (&pending, 8, FIRST, Configured, "first at 10.5.0.8"),
        (&pending, 8, FIRST, other, "first at 10.5.0.8"),
        // A twin: the first machine stays.
        (&pending, 8, SECOND, same(FIRST), stays),
        // One machine with two addresses.
        (&pending, 8, FIRST, same(FIRST), "nothing"),
        // The endpoint of the cluster, which may be a virtual address.
        (&pending, 2, SECOND, Nothing, "nothing"),
        // "approved but not yet sent its configuration and has a pinned maintenance certificate"
        (&pinned, 8, FIRST, Nothing, "first at 10.5.0.8"),
        // Another machine may pretend to be it.
        (&pinned, 8, SECOND, Nothing, stays),
        (&pinned, 8, SECOND, same(FIRST), stays),
        // A twin has its old address.
        (&pinned, 8, FIRST, same(SECOND), "first at 10.5.0.8"),
        // It runs, but its status was lost.
        (&pinned, 8, SECOND, Configured, stays),
        // "For any other approved machine the address changes only through rule (2)"
        (&configured, 8, FIRST, Nothing, stays),
        (&no_pin, 8, FIRST, Nothing, stays),
        // It was wiped, and a person has to compare its new certificate.
        (&configured, 7, SECOND, Nothing, "second at 10.5.0.7"),
    ] {
        let case = format!("{:?} {last} {fingerprint} {incumbent:?}", machine.spec);
        let (place, seen) = (place(&format!("10.5.0.{last}")), seen(fingerprint));
        let asked = expected_at(place, &seen, &[machine]);
        let elsewhere = (last != 7).then_some(IpAddr::from([10, 5, 0, 7]));
        assert_eq!(asked, elsewhere, "{case}");
        let decision = decide(place, &seen, &[machine], &incumbent, 0);
        assert_eq!(outcome(&decision), want, "{case}");
    }
}

#[test]
fn record_0086_an_edited_endpoint_replaces_the_observed_one() {
    let status = json!({"observedEndpoint": "10.5.0.8", "observedEndpointFor": "10.5.0.6"});
    let machine = machine(&json!({}), &status);
    let decision = decide(place("10.5.0.9"), &seen(FIRST), &[&machine], &Nothing, 0);
    let machine = match decision {
        Decision::Update(machine) => machine,
        other => panic!("{other:?}"),
    };
    let status = machine.status.as_ref().expect("a status");
    assert_eq!(status.observed_endpoint.as_deref(), Some("10.5.0.9"));
    assert_eq!(status.observed_endpoint_for.as_deref(), Some("10.5.0.7"));
    assert_eq!(machine.spec.endpoint.as_deref(), Some("10.5.0.7"));
}

#[test]
fn uuids_are_never_trusted_alone() {
    const SERIAL: &str = "5B5RF13";
    const OTHER: &str = "02:00:00:00:00:09";
    let none = json!({});
    let known = machine(&none, &none);
    let filler = |serial| {
        let identity = identity(ZEROS, serial, MAC);
        machine(&json!({"identity": identity}), &none)
    };
    let (zeros, no_serial) = (filler(SERIAL), filler(""));
    let declared = machine(&json!({"identity": {"uuid": UUID}}), &none);
    let (same, conflict) = ("first at 10.5.0.7", "report Conflict");
    let (registered, unidentified) = ("register", "report Unidentified");
    for (machine, uuid, serial, mac, want) in [
        (Some(&known), UUID, SERIAL, MAC, same),
        (Some(&known), UUID, "OTHER", MAC, conflict),
        (Some(&known), UUID, SERIAL, OTHER, conflict),
        // The other byte order.
        (Some(&known), SWAPPED, SERIAL, MAC, same),
        (Some(&known), SWAPPED, "OTHER", OTHER, conflict),
        // A user declared it with its UUID alone.
        (Some(&declared), UUID, SERIAL, MAC, same),
        // The default value of a vendor.
        (None, ZEROS, SERIAL, MAC, registered),
        (Some(&zeros), ZEROS, SERIAL, MAC, same),
        (Some(&zeros), ZEROS, "OTHER", OTHER, conflict),
        (None, ZEROS, "", MAC, unidentified),
        (Some(&no_serial), ZEROS, "", MAC, unidentified),
        (None, "", SERIAL, MAC, unidentified),
        (None, UUID, "", MAC, registered),
        (None, UUID, "5B5\\u{202e}RF13", MAC, registered),
    ] {
        let seen = sighting(identity(uuid, serial, mac), FIRST);
        let machines: Vec<&TalosMachine> = machine.into_iter().collect();
        let decision = decide(place("10.5.0.7"), &seen, &machines, &Nothing, 0);
        let found = outcome(&decision);
        assert!(found.starts_with(want), "{uuid} {serial} {mac}: {found}");
    }
}
