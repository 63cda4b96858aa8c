//! Probes a machine: what responds at its address, whether that is the expected machine, and for
//! how long the machine has been silent.

use super::Runner;
use crate::access::{self, Managed, ReadError};
use crate::runtime::fence::Fence;
use futures::future::join_all;
use ichor_core::MachineExt as _;
use ichor_core::cluster::etcd::Etcd;
use ichor_core::machines::{
    describe_new_hardware, has_other_parts, is_same, other_addresses, recognise,
};
use ichor_core::operations::steps::Presence;
use ichor_core::talos::calls::Cause;
use ichor_crds::{NodeAddress, TalosMachine};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use std::net::IpAddr;
use std::time::Duration;

/// Returns the error for a machine that cannot be read now, but may be readable later.
pub(super) fn not_ready(text: impl Into<String>) -> ReadError {
    ReadError::new(Cause::NotReady, text)
}

/// Returns the IP address at which Ichor dials a machine.
pub fn address(machine: &TalosMachine) -> Result<IpAddr, ReadError> {
    let text = machine.dial_endpoint().unwrap_or_default();
    let address = text.parse::<NodeAddress>().map(NodeAddress::ip);
    address.map_err(|error| ReadError::new(Cause::InvalidAddress, error.to_string()))
}

impl Runner<'_> {
    /// Reads a machine and verifies its identity, because machines may have exchanged their
    /// addresses (omni#888). With a `lock`, all calls on the connection end before the lock
    /// expires.
    pub async fn read(
        &self,
        cluster: &Managed,
        machine: &TalosMachine,
        lock: Option<&Fence>,
    ) -> Result<access::Machine, ReadError> {
        let machines = &self.services.machines;
        let address = address(machine)?;
        let access = machines.minted(cluster, address)?;
        let seen = machines.read(address, access, lock.cloned()).await?;
        let name = machine.name_any();
        let identity = &seen.description.identity;
        if is_same(machine, identity) {
            return Ok(seen);
        }
        if has_other_parts(machine, identity)
            && let Some(text) = describe_new_hardware(machine, identity)
        {
            return Err(ReadError::new(Cause::InvalidAddress, text));
        }
        let text = format!("{address} is not the address of machine {name}, but of another one");
        Err(not_ready(text))
    }

    /// Returns what responds at the address of a machine, and for how long the machine has been
    /// silent.
    pub async fn presence(
        &self,
        cluster: &Managed,
        machine: &TalosMachine,
    ) -> (Presence, Duration) {
        let seen = match address(machine) {
            Ok(address) => self.presence_at(cluster, machine, address).await,
            Err(_) => Presence::Unclear,
        };
        let silent_for = self.track_silence(machine, seen.is_silent());
        (seen, silent_for)
    }

    /// Records whether a machine is silent now. Returns for how long it has been silent, or zero if
    /// it responds.
    pub fn track_silence(&self, machine: &TalosMachine, is_silent: bool) -> Duration {
        let key = self.silence_key(&machine.name_any());
        // `age` measures for how long it has been called with the same marker. The value of the
        // timestamp does not matter: it only makes "silent" differ from "responding".
        let marker = is_silent.then_some(Timestamp::UNIX_EPOCH);
        let silent_for = self.services.silences.age(&key, marker);
        if is_silent {
            silent_for
        } else {
            Duration::ZERO
        }
    }

    /// Looks for a machine in maintenance mode at the other addresses in its spec, and returns the
    /// first address where it is found. A wipe removes a static address, so the machine may return
    /// at the address that it had before its first configuration [follow-moved-machines].
    pub async fn find_at_other_address(&self, machine: &TalosMachine) -> Option<NodeAddress> {
        let machines = &self.services.machines;
        let recognise = &|seen: &_| recognise(machine, seen);
        let probe = |address: NodeAddress| async move {
            let seen = Box::pin(machines.maintenance(address.ip(), None, recognise)).await;
            matches!(seen, Presence::Maintenance { .. }).then_some(address)
        };
        let probes = other_addresses(machine).into_iter().map(probe);
        join_all(probes).await.into_iter().flatten().next()
    }

    /// Returns what responds at `address`, which is one of the addresses where the machine may be.
    pub async fn presence_at(
        &self,
        cluster: &Managed,
        machine: &TalosMachine,
        address: IpAddr,
    ) -> Presence {
        let machines = &self.services.machines;
        let access = machines.minted(cluster, address).ok();
        let recognise = |seen: &_| recognise(machine, seen);
        Box::pin(machines.presence(address, access.as_ref(), &recognise)).await
    }

    /// Returns the members of etcd as the other control planes list them. For a worker, the list is
    /// empty.
    pub async fn etcd_without(
        &self,
        cluster: &Managed,
        machine: &TalosMachine,
    ) -> Result<Etcd, ReadError> {
        if !machine.is_control_plane() {
            return Ok(Etcd::default());
        }
        self.services.machines.etcd_without(cluster, machine).await
    }

    /// Forgets for how long a machine has been silent.
    pub fn forget(&self, machine: &str) {
        self.services.silences.forget(&self.silence_key(machine));
    }

    fn silence_key(&self, machine: &str) -> String {
        format!("{}/{machine}", self.holder.uid)
    }
}
