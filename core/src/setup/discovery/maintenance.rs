//! Decides whether to register a machine in maintenance mode, follow it to a new address (record 0086), or report a conflict. The machine's own
//! claims cannot be trusted, so nothing is ever sent to it as a result.

use super::finding::{Finding, Place, Reason};
use crate::common::status::same;
use crate::common::text::namespace_flag;
use crate::machines::is_same;
use crate::talos::identity::new_uuid_advice;
use ichor_crds::text::quoted;
use ichor_crds::{
    Approval, Hardware, IdentityMatch, LocalReference, MachineIdentity, NodeAddress, TalosMachine,
    TalosMachineSpec,
};
use kube::ResourceExt;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// Maximum number of pending machines per cluster. There is a limit because anybody on the network can pretend to be any number of machines.
pub const MAX_PENDING: usize = 4096;

/// The stage of a pending machine that was not in maintenance mode when its address was last probed.
const UNKNOWN: &str = "unknown";

/// A machine in maintenance mode. Strings are formatted for the status.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sighting {
    /// UUID, serial number and MAC addresses.
    pub identity: MachineIdentity,
    /// Board, disks and links.
    pub hardware: Hardware,
    /// Fingerprint of its certificate.
    pub fingerprint: String,
    /// Version of Talos.
    pub talos_version: Option<String>,
}

/// The result of probing a machine's previous address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Incumbent {
    /// A machine in maintenance mode.
    Maintenance {
        /// UUID, serial number and MAC addresses.
        identity: MachineIdentity,
        /// Fingerprint of its certificate.
        fingerprint: String,
    },
    /// A machine that requires a client certificate.
    Configured,
    /// Nothing, or something else.
    Nothing,
}

/// The action to take for a machine in maintenance mode.
#[derive(Clone, Debug, PartialEq)]
pub enum Decision {
    /// Nothing changes.
    Nothing,
    /// Create this TalosMachine, and then write its status.
    Register(Box<TalosMachine>),
    /// Write the status of this TalosMachine.
    Update(Box<TalosMachine>),
    /// Report this, and do nothing about either machine.
    Report(Finding),
}

/// Returns another address where the machine is expected. Probe it before calling [`decide`].
pub fn expected_at(
    place: Place<'_>,
    seen: &Sighting,
    machines: &[&TalosMachine],
) -> Option<IpAddr> {
    let machine = find(place, seen, machines)?;
    dialled(machine).filter(|address| *address != place.address)
}

/// Decides how to handle a machine. `machines` are all TalosMachines with its UUID in either byte order [accept-both-byte-orders], and `pending` is the
/// number of machines of the cluster that wait for approval.
pub fn decide(
    place: Place<'_>,
    seen: &Sighting,
    machines: &[&TalosMachine],
    incumbent: &Incumbent,
    pending: usize,
) -> Decision {
    if seen.identity.compare(&seen.identity) != IdentityMatch::Same {
        return Decision::Report(unidentified(place, seen));
    }
    match (find(place, seen, machines), machines.first()) {
        (Some(machine), _) => follow(place, seen, machine, incumbent),
        (None, Some(other)) => Decision::Report(other_board(place, seen, other)),
        (None, None) if pending >= MAX_PENDING => Decision::Report(too_many_pending(place)),
        (None, None) => Decision::Register(Box::new(registered(place, seen))),
    }
}

/// Returns the TalosMachine of a machine. If there is one for each byte order of the UUID, the one at this address has priority.
fn find<'a>(
    place: Place<'_>,
    seen: &Sighting,
    machines: &[&'a TalosMachine],
) -> Option<&'a TalosMachine> {
    let same = machines.iter().copied();
    let same = same.filter(|machine| is_same(machine, &seen.identity));
    same.min_by_key(|machine| (dialled(machine) != Some(place.address), machine.name_any()))
}

/// Follows a machine to another address. "The same identity answering in maintenance mode at an address other than `DialEndpoint()` is
/// recorded", except for twins (record 0086, amendment).
fn follow(
    place: Place<'_>,
    seen: &Sighting,
    machine: &TalosMachine,
    incumbent: &Incumbent,
) -> Decision {
    if dialled(machine) == Some(place.address) {
        return update(place, seen, machine);
    }
    let stays = match incumbent {
        Incumbent::Maintenance {
            identity,
            fingerprint,
        } if is_same(machine, identity) => {
            if *fingerprint == seen.fingerprint {
                // The machine has several addresses.
                return Decision::Nothing;
            }
            true
        }
        // It may be running a configuration from Ichor even though its status was lost.
        Incumbent::Configured => machine.is_approved() || is_configured(machine),
        Incumbent::Maintenance { .. } | Incumbent::Nothing => false,
    };
    if !may_move(machine) {
        return Decision::Report(twin(place, machine));
    }
    if place.is_endpoint {
        return Decision::Nothing;
    }
    let is_pinned = machine.spec.maintenance_fingerprint.as_ref() == Some(&seen.fingerprint);
    // An approved machine is followed only if it presents the certificate that a person verified.
    if (stays || machine.is_approved()) && !is_pinned {
        return Decision::Report(twin(place, machine));
    }
    update(place, seen, machine)
}

/// "`Discover` records its address only for a machine that is not approved, or that is approved but not yet sent its configuration and has a
/// pinned maintenance certificate" (record 0086, amendment).
fn may_move(machine: &TalosMachine) -> bool {
    let is_pinned = machine.spec.maintenance_fingerprint.is_some();
    !machine.is_approved() || (is_pinned && !is_configured(machine))
}

fn is_configured(machine: &TalosMachine) -> bool {
    let status = machine.status.as_ref();
    status.is_some_and(|status| status.applied_hash.is_some())
}

fn dialled(machine: &TalosMachine) -> Option<IpAddr> {
    let address = machine.dial_endpoint()?.parse::<NodeAddress>().ok()?;
    Some(address.ip())
}

fn update(place: Place<'_>, seen: &Sighting, machine: &TalosMachine) -> Decision {
    let updated = observed(place, seen, machine);
    if same(&machine.status, &updated.status) {
        Decision::Nothing
    } else {
        Decision::Update(Box::new(updated))
    }
}

/// Returns the TalosMachine with a status that describes the machine.
fn observed(place: Place<'_>, seen: &Sighting, machine: &TalosMachine) -> TalosMachine {
    let mut machine = machine.clone();
    let moved = dialled(&machine) != Some(place.address);
    let status = machine.status.get_or_insert_default();
    status.hardware = Some(seen.hardware.clone());
    status.maintenance_fingerprint = Some(seen.fingerprint.clone());
    status.talos_version.clone_from(&seen.talos_version);
    status.stage.take_if(|stage| stage == UNKNOWN);
    if moved {
        status.observed_endpoint = Some(place.address.to_string());
        status
            .observed_endpoint_for
            .clone_from(&machine.spec.endpoint);
    }
    machine
}

/// Whether a pending machine was missing when its address was last probed.
pub fn is_missing(machine: &TalosMachine) -> bool {
    let status = machine.status.as_ref();
    status.is_some_and(|status| status.stage.as_deref() == Some(UNKNOWN))
}

/// Returns the TalosMachine as missing, if it is pending at this address, where nothing is in maintenance mode now.
pub fn missed(machine: &TalosMachine, address: IpAddr) -> Option<TalosMachine> {
    let is_expected =
        machine.spec.approval == Approval::Pending && dialled(machine) == Some(address);
    // A machine that has run keeps its stage.
    let is_new = machine
        .status
        .as_ref()
        .is_some_and(|status| status.stage.is_none());
    (is_expected && is_new).then(|| {
        let mut machine = machine.clone();
        machine.status.get_or_insert_default().stage = Some(UNKNOWN.to_owned());
        machine
    })
}

/// Returns a new TalosMachine that awaits approval.
fn registered(place: Place<'_>, seen: &Sighting) -> TalosMachine {
    let spec = TalosMachineSpec {
        cluster_ref: Some(LocalReference::new(place.cluster)),
        approval: Approval::Pending,
        role: None,
        identity: seen.identity.clone(),
        endpoint: Some(place.address.to_string()),
        hostname: None,
        network: None,
        install: None,
        drift_policy: None,
        paused: None,
        upgrade_hold: None,
        power_cycle: None,
        labels: BTreeMap::new(),
        taints: Vec::new(),
        maintenance_fingerprint: None,
        adopted: false,
    };
    observed(place, seen, &TalosMachine::new(&seen.identity.uuid, spec))
}

fn too_many_pending(place: Place<'_>) -> Finding {
    let (address, cluster) = (place.address, place.cluster);
    let note = format!(
        "the machine in maintenance mode at {address} is not registered, because {MAX_PENDING} machines of cluster {cluster} are waiting for approval. Approve or reject some of them: ichor machine list --cluster {cluster}{}",
        namespace_flag(place.namespace)
    );
    Finding {
        reason: Reason::TooManyPending,
        note,
    }
}

fn unidentified(place: Place<'_>, seen: &Sighting) -> Finding {
    let note = format!(
        "the machine in maintenance mode at {} is not registered, because other machines may have the same identity: {}. Set a serial number in its firmware, or give it {}",
        place.address,
        described(&seen.identity),
        new_uuid_advice(&seen.identity, None)
    );
    Finding {
        reason: Reason::Unidentified,
        note,
    }
}

fn other_board(place: Place<'_>, seen: &Sighting, known: &TalosMachine) -> Finding {
    let note = format!(
        "the machine in maintenance mode at {} is not registered, because it has the UUID of TalosMachine {}, but is a different machine. Found: {}. Known: {}. If parts of the known machine were replaced, abandon and delete its TalosMachine, and discovery will create a new one. Otherwise, give the new machine {}",
        place.address,
        known.name_any(),
        described(&seen.identity),
        described(&known.spec.identity),
        new_uuid_advice(&seen.identity, None)
    );
    Finding {
        reason: Reason::Conflict,
        note,
    }
}

fn twin(place: Place<'_>, machine: &TalosMachine) -> Finding {
    let (address, name) = (place.address, machine.name_any());
    let known = machine.dial_endpoint().unwrap_or("an unknown address");
    let note = format!(
        "the machine in maintenance mode at {address} has the identity of TalosMachine {name}, which is at {known}. It gets no configuration. If the known machine has moved, set spec.endpoint of its TalosMachine to {address}"
    );
    Finding {
        reason: Reason::Conflict,
        note,
    }
}

fn described(identity: &MachineIdentity) -> String {
    /// Maximum length of a serial number in an Event.
    const SERIAL: usize = 64;
    let macs = match identity.macs.as_slice() {
        [] => "none".to_owned(),
        [first] => first.clone(),
        [first, others @ ..] => format!("{first} and {} more", others.len()),
    };
    format!(
        "UUID {}, serial number {}, MAC addresses {macs}",
        quoted(&identity.uuid, 36),
        quoted(&identity.serial, SERIAL)
    )
}
