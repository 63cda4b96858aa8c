//! Compares the identity that a machine reports with that of its TalosMachine.

use crate::common::text::namespace_flag;
use crate::talos::identity::has_mac;
use ichor_crds::text::bounded;
use ichor_crds::{ABANDON, IdentityMatch, MachineIdentity, TalosMachine};
use kube::ResourceExt as _;

/// Whether the reported identity matches the TalosMachine.
pub fn is_same(machine: &TalosMachine, seen: &MachineIdentity) -> bool {
    compare(&machine.spec.identity, seen) == IdentityMatch::Same
}

/// A handwritten TalosMachine may have only the UUID. That is enough if no other board has it. A board may report its UUID in either
/// byte order [accept-both-byte-orders].
pub(crate) fn compare(own: &MachineIdentity, seen: &MachineIdentity) -> IdentityMatch {
    let uuids = own.system_uuid().zip(seen.system_uuid());
    let Some((uuid, _)) = uuids.filter(|(own, seen)| own.same_board(*seen)) else {
        return IdentityMatch::Different;
    };
    if own.serial.is_empty() && own.macs.is_empty() && uuid.is_distinctive() {
        return IdentityMatch::Same;
    }
    own.compare(&MachineIdentity {
        uuid: own.uuid.clone(),
        ..seen.clone()
    })
}

/// Whether a machine has only a part of the identity of an approved one: the UUID, or a MAC address. Its board or a network card may have been
/// replaced, so it may be this machine. But it may also be another one, so Ichor does not stop or wipe it [match-whole-identity].
pub fn has_other_parts(machine: &TalosMachine, seen: &MachineIdentity) -> bool {
    let own = &machine.spec.identity;
    let uuids = own.system_uuid().zip(seen.system_uuid());
    let has_board = uuids.is_some_and(|(own, seen)| own.same_board(seen));
    let has_card = seen.macs.iter().any(|mac| has_mac(own, mac));
    (has_board || has_card) && !is_same(machine, seen)
}

/// Whether only the UUID differs. A new firmware or a new Talos may report another one for the same board.
pub(crate) fn has_new_uuid(machine: &TalosMachine, seen: &MachineIdentity) -> bool {
    let own = &machine.spec.identity;
    let has_card = seen.macs.iter().any(|mac| has_mac(own, mac));
    has_card && own.serial == seen.serial && compare(own, seen) == IdentityMatch::Different
}

/// Says what to do if a machine runs with the CA of its cluster, and has another identity. Only a person can decide that it is the same machine
/// [match-whole-identity]. A new board has nothing in common with the old one, so the advice is given for any identity. It changes no machine.
pub fn describe_new_hardware(machine: &TalosMachine, seen: &MachineIdentity) -> Option<String> {
    let difference = match compare(&machine.spec.identity, seen) {
        IdentityMatch::Same => return None,
        IdentityMatch::Conflict => {
            "has the same UUID, but a different serial number or different MAC addresses".to_owned()
        }
        IdentityMatch::Different => format!("has another UUID, {}", bounded(&seen.uuid, 64)),
    };
    let cluster = &machine.spec.cluster_ref.as_ref()?.name;
    let address = machine.dial_endpoint()?;
    let namespace = machine.metadata.namespace.as_deref();
    let object = format!(
        "talosmachine {} -n {}",
        machine.name_any(),
        namespace.unwrap_or("ichor-system")
    );
    Some(format!(
        "the machine at {address} {difference}. If it is another machine, correct spec.endpoint. If it has a new board, network card or firmware, \
         cancel its unfinished operation, and adopt it again, which keeps its data: kubectl annotate {object} {ABANDON}=true && \
         kubectl delete {object} && ichor adopt --cluster {cluster}{}",
        namespace_flag(namespace)
    ))
}

/// Compares a reported identity with a TalosMachine. One with other parts is a conflict.
pub fn recognise(machine: &TalosMachine, seen: &MachineIdentity) -> IdentityMatch {
    if is_same(machine, seen) {
        IdentityMatch::Same
    } else if has_other_parts(machine, seen) {
        IdentityMatch::Conflict
    } else {
        IdentityMatch::Different
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::tests::{UUID, machine};

    fn identity(uuid: &str, serial: &str, mac: &str) -> MachineIdentity {
        MachineIdentity {
            uuid: uuid.to_owned(),
            serial: serial.to_owned(),
            macs: vec![mac.to_owned()],
        }
    }

    #[test]
    fn a_machine_with_other_parts_differs_from_one_that_has_taken_over_its_address() {
        const ANOTHER: &str = "9f0e8d7c-1111-4222-8333-0123456789ab";
        const MAC: &str = "02:00:00:00:00:07";
        let mut own = machine(UUID, "worker-7", "worker");
        own.spec.identity = identity(UUID, "5B5RF13", MAC);
        for (what, seen, is_own, has_parts) in [
            ("it", identity(UUID, "5B5RF13", MAC), true, false),
            (
                "a new board",
                identity(ANOTHER, "5B5RF13", MAC),
                false,
                true,
            ),
            (
                "a new card",
                identity(UUID, "5B5RF13", "02:00:00:00:00:09"),
                false,
                true,
            ),
            (
                "they have exchanged their addresses",
                identity(ANOTHER, "OTHER", "02:00:00:00:00:09"),
                false,
                false,
            ),
        ] {
            let found = (is_same(&own, &seen), has_other_parts(&own, &seen));
            assert_eq!(found, (is_own, has_parts), "{what}");
        }
    }
}
