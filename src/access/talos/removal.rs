//! Removes the etcd member of a machine through another control plane.

use super::etcd::address;
use super::failure::{ReadError, answer};
use super::machines::Machines;
use crate::access::clusters::Managed;
use crate::kit::Key;
use crate::runtime::fence::Fence;
use futures::StreamExt as _;
use ichor_certs::Role;
use ichor_core::cluster::etcd::{Candidate, Etcd, Replies, conclude};
use ichor_core::talos::calls::{Answer, NotCarriedOut};
use ichor_crds::TalosMachine;
use ichor_talos::{Class, Connection, TalosError};
use kube::ResourceExt;
use std::net::{IpAddr, Ipv4Addr};

/// Nothing has this address.
const NOBODY: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

impl Machines {
    /// Returns the address by which a control plane that is removed is distinguished from the others. It may not answer any more, and another one
    /// may have its address now.
    pub fn own_address(&self, cluster: &str, machine: &TalosMachine) -> IpAddr {
        let all = self.store.find(&Key::ControlPlane(cluster.to_owned()));
        own_address(machine, all.iter().map(|other| &***other))
    }

    /// Returns the members of etcd as the other control planes see them, for a machine that does not answer.
    pub async fn etcd_without(
        &self,
        cluster: &Managed,
        machine: &TalosMachine,
    ) -> Result<Etcd, ReadError> {
        let address = self.own_address(&cluster.name, machine);
        let addresses = self.approved_control_planes(&cluster.name, address);
        let credential = |at| self.clusters.credential(cluster, at, Role::Reader).ok();
        let others = self.control_planes.ask(&addresses, credential);
        let others: Vec<Replies> = others.collect().await;
        self.still_leads()?;
        let candidate = Candidate {
            address,
            hostname: machine.spec.hostname.as_deref(),
            last: None,
            ungraceful: true,
        };
        let etcd = conclude(&Replies::default(), &others, &addresses, candidate);
        let mut etcd = etcd.map_err(ReadError::Machine)?;
        etcd.alone = addresses.is_empty();
        etcd.locked_out = self.locked_out(&cluster.name);
        etcd.joining = self.joining(&cluster.name, &addresses);
        Ok(etcd)
    }

    /// Removes a member from etcd through a healthy member on another machine than the one with the address `without`. The request is sent to one
    /// machine only.
    pub(super) async fn remove_member(
        &self,
        cluster: &Managed,
        id: &str,
        without: IpAddr,
        lock: Option<&Fence>,
    ) -> Answer {
        // A person has to repair this, so the operation must not try again by itself.
        let refused = |why: &str| Answer::NotCarriedOut {
            cause: NotCarriedOut::Refused,
            why: why.to_owned(),
        };
        let Ok(member) = u64::from_str_radix(id, 16) else {
            return refused("the ID of the member is not valid");
        };
        let addresses = self.approved_control_planes(&cluster.name, without);
        for address in addresses {
            let Some(connection) = self.healthy_member(cluster, address, lock).await else {
                continue;
            };
            tracing::info!(%address, member = id, "removing a member from etcd");
            let removed = connection.etcd_remove_member(member).await;
            let is_gone = |error: &TalosError| error.class() == Class::Gone;
            if removed.as_ref().is_err_and(is_gone) {
                return Answer::Accepted;
            }
            return answer(removed, "the removal from etcd");
        }
        refused(
            "no other control plane has a healthy member of etcd, which is needed to remove this one",
        )
    }

    /// Connects to a control plane whose etcd has a leader and no errors.
    async fn healthy_member(
        &self,
        cluster: &Managed,
        address: IpAddr,
        lock: Option<&Fence>,
    ) -> Option<Connection> {
        let access = self.minted(cluster, address).ok()?;
        let dialer = self.dialer_within(lock);
        let connection = dialer.connect(address, &access.credential).await.ok()?;
        let status = connection.etcd_status().await.ok()?;
        status.is_healthy().then_some(connection)
    }
}

/// `others` are the control planes of the cluster, which may include the machine.
fn own_address<'a>(
    machine: &TalosMachine,
    others: impl IntoIterator<Item = &'a TalosMachine>,
) -> IpAddr {
    let own = address(machine);
    let is_taken = others.into_iter().any(|other| {
        let is_other = other.is_approved() && other.name_any() != machine.name_any();
        is_other && address(other) == own
    });
    own.filter(|_| !is_taken).unwrap_or(NOBODY)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_core::cluster::etcd::Member;
    use ichor_crds::Approval;
    use serde_json::json;

    fn machine(name: &str, endpoint: &str) -> TalosMachine {
        let spec = json!({
            "approval": "Approved", "role": "controlplane", "hostname": name, "endpoint": endpoint, "identity": {"uuid": name},
        });
        TalosMachine::new(name, serde_json::from_value(spec).expect("a spec"))
    }

    /// Otherwise, the member of the other control plane would be removed.
    #[test]
    fn a_control_plane_that_took_over_the_address_of_a_dead_one_stays_in_etcd() {
        let (dead, at) = (machine("cp-1", "10.5.0.2"), IpAddr::from([10, 5, 0, 2]));
        let (other, heir) = (machine("cp-2", "10.5.0.3"), machine("cp-3", "10.5.0.2"));
        let mut rejected = heir.clone();
        rejected.spec.approval = Approval::Rejected;
        assert_eq!(own_address(&dead, [&dead, &other]), at);
        assert_eq!(own_address(&dead, [&dead, &rejected]), at);
        let address = own_address(&dead, [&dead, &other, &heir]);
        assert_eq!(address, NOBODY);

        let member = |id, hostname: &str, addresses| Member {
            id,
            hostname: hostname.to_owned(),
            addresses,
            learner: false,
        };
        // The dead control plane has another host name now, and its member cannot be found.
        let members = vec![
            member(1, "old", vec![[10, 5, 1, 2].into()]),
            member(3, "cp-3", vec![at]),
        ];
        let replies = Replies {
            members,
            member: None,
            healthy: true,
        };
        let candidate = Candidate {
            address,
            hostname: Some("cp-1"),
            last: None,
            ungraceful: true,
        };
        let etcd = conclude(&Replies::default(), &[replies], &[at].into(), candidate);
        assert_eq!(etcd.expect("members").own, None);
    }
}
