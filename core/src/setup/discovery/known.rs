//! The TalosMachines that exist when a round begins.

use crate::machines::is_waiting;
use ichor_crds::{NodeAddress, SystemUuid, TalosMachine};
use kube::ResourceExt;
use std::collections::HashSet;
use std::net::IpAddr;

/// Addresses and UUIDs of all TalosMachines, regardless of their approval and cluster.
#[derive(Clone, Debug, Default)]
pub struct Known {
    named: HashSet<IpAddr>,
    running: HashSet<IpAddr>,
    uuids: HashSet<SystemUuid>,
}

impl Known {
    /// Collects the addresses and UUIDs of machines.
    pub fn new<'a>(machines: impl IntoIterator<Item = &'a TalosMachine>) -> Self {
        let mut known = Self::default();
        for machine in machines {
            known.add(machine);
        }
        known
    }

    fn add(&mut self, machine: &TalosMachine) {
        let status = machine.status.as_ref();
        let observed = status.and_then(|status| status.observed_endpoint.as_deref());
        let endpoints = [machine.spec.endpoint.as_deref(), observed].into_iter();
        self.named.extend(endpoints.flatten().filter_map(ip));
        if machine.is_approved() && !is_waiting(machine) {
            self.running.extend(machine.dial_endpoint().and_then(ip));
        }
        // A TalosMachine is named after its UUID, so the UUID is known even if the identity cannot be decoded.
        let uuids = [
            machine.name_any().parse().ok(),
            machine.spec.identity.system_uuid(),
        ];
        self.uuids.extend(uuids.into_iter().flatten().map(board));
    }

    /// Whether `spec.endpoint` or `status.observedEndpoint` of a machine is this address (record 0136, amendment).
    pub fn has_address(&self, address: IpAddr) -> bool {
        self.named.contains(&address)
    }

    /// Whether a machine has this UUID, in either byte order [accept-both-byte-orders].
    pub(crate) fn has_uuid(&self, uuid: SystemUuid) -> bool {
        self.uuids.contains(&board(uuid))
    }

    /// Whether an approved machine is ready at this address. Its own reconciler watches it, so it is not probed. If it is not ready, another
    /// machine may have its address.
    pub fn runs_at(&self, address: IpAddr) -> bool {
        self.running.contains(&address)
    }
}

/// Returns the same value for both byte orders of a UUID.
fn board(uuid: SystemUuid) -> SystemUuid {
    uuid.min(uuid.swapped())
}

fn ip(address: &str) -> Option<IpAddr> {
    address.parse::<NodeAddress>().ok().map(NodeAddress::ip)
}
