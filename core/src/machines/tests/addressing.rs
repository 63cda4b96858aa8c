//! Tests what machines may not share, and where a moved machine is looked for.

use super::*;

/// The values are those of admission, and each machine may have them in its spec or in its status.
#[test]
fn approved_machines_share_no_uuid_node_or_address() {
    type Change = fn(&mut TalosMachine, &mut TalosMachine);
    let rows: [(&str, Change, Option<&str>); 10] = [
        ("nothing", |_, _| (), None),
        (
            "a UUID",
            |_, other| other.spec.identity.uuid = uuid(1),
            Some("UUID"),
        ),
        (
            "a host name",
            |_, other| other.spec.hostname = Some("Node-1.example.com".to_owned()),
            Some("Node name (node-1)"),
        ),
        (
            "a host name in another cluster",
            |own, other| {
                other.spec.hostname.clone_from(&own.spec.hostname);
                other.spec.cluster_ref = Some(ichor_crds::LocalReference::new("lab"));
            },
            None,
        ),
        (
            "its host name is another Node",
            |_, other| other.status = configured(Duration::ZERO, Some("node-1")),
            Some("Node name (node-1)"),
        ),
        (
            "its Node has the host name of another machine",
            |own, _| own.status.get_or_insert_default().node_name = Some("node-9".to_owned()),
            Some("Node name (node-9)"),
        ),
        (
            "a static address",
            |_, other| give_address(other, "10.5.0.1/24"),
            Some("address (10.5.0.1)"),
        ),
        (
            "another machine was found at its address",
            |_, other| find_at(other, "10.5.0.1"),
            Some("address (10.5.0.1)"),
        ),
        (
            "it was found at the address of another machine",
            |own, _| find_at(own, "10.5.0.9"),
            Some("address (10.5.0.9)"),
        ),
        (
            "two configured machines exchanged their leases",
            |own, other| {
                own.status = configured(Duration::ZERO, None);
                find_at(own, "10.5.0.9");
                find_at(other, "10.5.0.1");
            },
            None,
        ),
    ];
    for (what, change, want) in rows {
        let (mut own, mut other) = (machine(1, "worker"), machine(9, "worker"));
        change(&mut own, &mut other);
        let shared = crate::machines::joining::rivals::shared(&own, &other);
        let is_wanted = |shared: &String| want.is_some_and(|want| shared.ends_with(want));
        assert_eq!(shared.is_some(), want.is_some(), "{what}");
        assert!(shared.iter().all(is_wanted), "{what}: {shared:?}");
    }
}

fn give_address(machine: &mut TalosMachine, address: &str) {
    let network = json!({"addressing": "static", "addresses": [address]});
    machine.spec.network = Some(serde_json::from_value(network).expect("a network"));
}

fn find_at(machine: &mut TalosMachine, address: &str) {
    let endpoint = machine.spec.endpoint.clone();
    let status = machine.status.get_or_insert_default();
    status.observed_endpoint = Some(address.to_owned());
    status.observed_endpoint_for = endpoint;
}

/// It may get another address when it starts with its configuration (record 0086).
#[test]
fn a_machine_that_is_not_at_its_address_is_looked_for() {
    let mut own = machine(1, "worker");
    give_address(&mut own, "10.5.0.31/24");
    for (what, reading, want) in [
        (
            "silence",
            Reading::Failed(failure(Cause::Unreachable)),
            true,
        ),
        (
            "another cluster",
            Reading::Failed(failure(Cause::WrongCa)),
            true,
        ),
        (
            "an address that is not dialled",
            Reading::Failed(failure(Cause::LocalAddress)),
            false,
        ),
        ("it was not read", Reading::Nothing, false),
        ("another machine", runs(7, Etcd::NotRead), true),
        ("another new machine", in_maintenance(7), true),
        ("the machine", runs(1, Etcd::NotRead), false),
        ("the machine after a wipe", in_maintenance(1), false),
    ] {
        let facts = facts(own.clone(), reading);
        assert_eq!(may_have_moved(&facts), want, "{what}");
    }

    let others = |machine: &TalosMachine| {
        let others = other_addresses(machine).into_iter();
        others
            .map(|address| address.to_string())
            .collect::<Vec<_>>()
    };
    assert_eq!(others(&own), ["10.5.0.31"]);
    let mut facts = facts(own.clone(), runs(1, Etcd::NotRead));
    assert_eq!(reported(&facts).status.observed_endpoint, None);
    facts.moved_to = "10.5.0.31".parse().ok();
    own.status = Some(reported(&facts).status);
    assert_eq!(own.dial_endpoint(), Some("10.5.0.31"));
    assert_eq!(others(&own), ["10.5.0.1"], "it may return");
}

#[test]
fn a_machine_that_has_returned_has_no_observed_address() {
    let mut returned = facts(machine(1, "worker"), runs(1, Etcd::NotRead));
    find_at(&mut returned.machine, "10.5.0.31");
    returned.moved_to = "10.5.0.1".parse().ok();
    assert_eq!(reported(&returned).status.observed_endpoint, None);
}
