//! Reads the members of etcd, and asks the control planes which of them is their own.

use super::control_planes::member;
use super::description::machine_identity;
use super::etcd::address;
use super::machines::Machines;
use crate::access::clusters::Managed;
use crate::runtime::clock;
use futures::future::join_all;
use ichor_certs::Role;
use ichor_core::cluster::dead_members::{Membership, Reading, may_exist};
use ichor_core::machines::{Trace, is_running, is_same};
use ichor_crds::TalosMachine;
use ichor_talos::Connection;
use kube::ResourceExt as _;
use std::collections::BTreeMap;

impl Machines {
    /// Reads the members from the first running control plane that lists them, which requires a
    /// quorum. Returns `None` if no control plane does.
    pub async fn memberships(
        &self,
        cluster: &Managed,
        control_planes: &[TalosMachine],
    ) -> Option<Reading> {
        for machine in control_planes.iter().filter(|machine| is_running(machine)) {
            let Some(connection) = self.connect_as_reader(cluster, machine).await else {
                continue;
            };
            let Ok(listed) = connection.etcd_members().await else {
                continue;
            };
            let members: Vec<_> = listed.into_iter().map(member).collect();
            if !may_exist(&members, control_planes) {
                return Some(Reading::AllRunning);
            }
            let at = clock::monotonic();
            let answers = control_planes.iter().map(|machine| async move {
                (
                    machine.name_any(),
                    Box::pin(self.membership(cluster, machine)).await,
                )
            });
            return Some(Reading::Listed {
                members,
                at,
                listed_by: connection.address(),
                memberships: BTreeMap::from_iter(join_all(answers).await),
            });
        }
        None
    }

    async fn membership(&self, cluster: &Managed, machine: &TalosMachine) -> Membership {
        match self.trace(cluster, machine).await {
            Trace::Maintenance => Membership::None,
            Trace::Idle => self
                .stated_hostname(cluster, machine)
                .await
                .map_or(Membership::None, Membership::Waiting),
            Trace::Etcd => self
                .stated_member(cluster, machine)
                .await
                .map_or(Membership::Unknown, Membership::Member),
            Trace::Data | Trace::Unknown => Membership::Unknown,
        }
    }

    async fn stated_member(&self, cluster: &Managed, machine: &TalosMachine) -> Option<u64> {
        let connection = self.connect_to_same(cluster, machine).await?;
        connection.etcd_local_member_id().await.ok()?
    }

    async fn stated_hostname(&self, cluster: &Managed, machine: &TalosMachine) -> Option<String> {
        let connection = self.connect_to_same(cluster, machine).await?;
        connection.hostname().await.ok()?
    }

    /// Connects to the address of a machine, unless other hardware responds there.
    async fn connect_to_same(
        &self,
        cluster: &Managed,
        machine: &TalosMachine,
    ) -> Option<Connection> {
        let connection = self.connect_as_reader(cluster, machine).await?;
        let identity = machine_identity(&connection.identity().await.ok()?);
        is_same(machine, &identity).then_some(connection)
    }

    async fn connect_as_reader(
        &self,
        cluster: &Managed,
        machine: &TalosMachine,
    ) -> Option<Connection> {
        let address = address(machine)?;
        let credential = self
            .clusters
            .credential(cluster, address, Role::Reader)
            .ok()?;
        self.dialer.connect(address, &credential).await.ok()
    }
}
