//! Looks at a machine: whether it is the right one, what answers at its address, and for how long it has not answered.

use super::Runner;
use crate::access::{self, Managed, ReadError};
use crate::runtime::fence::Fence;
use futures::future::join_all;
use ichor_core::cluster::etcd::Etcd;
use ichor_core::machines::{
    describe_new_hardware, has_other_parts, is_same, other_addresses, recognise,
};
use ichor_core::operations::steps::Presence;
use ichor_core::talos::calls::Cause;
use ichor_crds::{MachineRole, NodeAddress, TalosMachine};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use std::net::IpAddr;
use std::time::Duration;

/// Creates the error for a machine that may be read later.
pub(super) fn not_ready(text: impl Into<String>) -> ReadError {
    ReadError::new(Cause::NotReady, text)
}

/// Returns the address of a machine.
pub fn address(machine: &TalosMachine) -> Result<IpAddr, ReadError> {
    let text = machine.dial_endpoint().unwrap_or_default();
    let address = text.parse::<NodeAddress>().map(NodeAddress::ip);
    address.map_err(|error| ReadError::new(Cause::InvalidAddress, error.to_string()))
}

impl Runner<'_> {
    /// Reads a machine under the disruption lock, and checks that it is the right one: machines may have exchanged their addresses (omni#888).
    pub async fn read(
        &self,
        cluster: &Managed,
        machine: &TalosMachine,
        lock: Option<&Fence>,
    ) -> Result<access::Machine, ReadError> {
        let (machines, address) = (&self.services.machines, address(machine)?);
        let access = machines.minted(cluster, address)?;
        let seen = machines.read(address, access, lock.cloned()).await?;
        let (name, identity) = (machine.name_any(), &seen.description.identity);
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

    /// Checks what answers at the address of a machine, and for how long it has not answered.
    pub async fn presence(
        &self,
        cluster: &Managed,
        machine: &TalosMachine,
    ) -> (Presence, Duration) {
        let seen = match address(machine) {
            Ok(address) => self.presence_at(cluster, machine, address).await,
            Err(_) => Presence::Unclear,
        };
        let silent_for = self.silence(machine, seen.is_silent());
        (seen, silent_for)
    }

    /// Notes whether a machine answers. Returns for how long it has not.
    pub fn silence(&self, machine: &TalosMachine, is_silent: bool) -> Duration {
        let key = self.silence_key(&machine.name_any());
        let since = is_silent.then_some(Timestamp::UNIX_EPOCH);
        let silent_for = self.services.silences.age(&key, since);
        since.map_or(Duration::ZERO, |_| silent_for)
    }

    /// Returns another address in the spec of a machine at which it is in maintenance mode. After a wipe, a machine with a static address may get the
    /// one that it had before its first configuration [follow-moved-machines].
    pub async fn moved(&self, machine: &TalosMachine) -> Option<NodeAddress> {
        let machines = &self.services.machines;
        let recognise = &|seen: &_| recognise(machine, seen);
        let look = |address: NodeAddress| async move {
            let seen = Box::pin(machines.maintenance(address.ip(), None, recognise)).await;
            matches!(seen, Presence::Maintenance { .. }).then_some(address)
        };
        let looks = other_addresses(machine).into_iter().map(look);
        join_all(looks).await.into_iter().flatten().next()
    }

    /// Checks what answers at an address where the machine may be.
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

    /// Returns the members of etcd as the other control planes see them; none for a worker.
    pub async fn etcd_without(
        &self,
        cluster: &Managed,
        machine: &TalosMachine,
    ) -> Result<Etcd, ReadError> {
        if machine.spec.role != Some(MachineRole::ControlPlane) {
            return Ok(Etcd::default());
        }
        self.services.machines.etcd_without(cluster, machine).await
    }

    /// Forgets for how long a machine has not answered.
    pub fn forget(&self, machine: &str) {
        self.services.silences.forget(&self.silence_key(machine));
    }

    fn silence_key(&self, machine: &str) -> String {
        format!("{}/{machine}", self.holder.uid)
    }
}
