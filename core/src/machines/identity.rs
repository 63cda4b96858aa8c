//! Compares the identity that a machine reports with that of its TalosMachine.

use ichor_crds::{IdentityMatch, MachineIdentity, TalosMachine};

/// Whether the reported identity matches the TalosMachine.
pub fn is_same(machine: &TalosMachine, seen: &MachineIdentity) -> bool {
    compare(&machine.spec.identity, seen) == IdentityMatch::Same
}

/// A handwritten TalosMachine may have only the UUID. That is enough if no other board has it. A board may report its UUID in either
/// byte order [accept-both-byte-orders].
pub(super) fn compare(own: &MachineIdentity, seen: &MachineIdentity) -> IdentityMatch {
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
