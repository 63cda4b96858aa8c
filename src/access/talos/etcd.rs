//! The members of etcd and their health. Each approved control plane of the cluster is asked with its own credential. If the health of a
//! member is unknown, it counts as unhealthy [unknown-is-unhealthy].

use super::control_planes::replies;
use super::failure::ReadError;
use super::machines::{Machine, Machines};
use crate::access::clusters::Managed;
use crate::kit::Key;
use crate::runtime::clock;
use futures::StreamExt as _;
use ichor_certs::Role;
use ichor_core::cluster::dead_members;
use ichor_core::cluster::etcd::{Candidate, Etcd, Member, Replies, Standing, conclude, hex};
use ichor_core::machines::is_locked_out;
use ichor_core::machines::may_be_joining;
use ichor_crds::{MachineRole, NodeAddress, TalosMachine};
use ichor_talos::{Connection, Kind, Membership, MembershipPhase};
use kube::ResourceExt;
use std::collections::BTreeSet;
use std::net::IpAddr;

impl Machines {
    /// Asks the machine, then the other control planes. `last` is its member ID from an earlier inspection. `ungraceful` is set if the
    /// machine does not have to leave etcd itself.
    pub async fn etcd(
        &self,
        machine: &Machine,
        managed: Option<&Managed>,
        last: Option<&str>,
        ungraceful: bool,
    ) -> Result<Etcd, ReadError> {
        let (connection, access) = (&machine.connection, &machine.access);
        let candidate = Candidate {
            address: connection.address(),
            hostname: machine.description.hostname.as_deref(),
            last,
            ungraceful,
        };
        let (mut own, membership) = tokio::try_join!(own_replies(connection), async {
            Ok(connection.etcd_membership().await?)
        })?;
        own.member = own
            .member
            .or(membership.as_ref().and_then(|it| it.member_id));
        let addresses = match managed {
            Some(cluster) => self.approved_control_planes(&cluster.name, candidate.address),
            None if access.pasted => peers(&own.members, candidate.address),
            None => BTreeSet::new(),
        };
        let credential = |at| match managed {
            Some(cluster) => self.clusters.credential(cluster, at, Role::Reader).ok(),
            None => Some(access.credential.clone()),
        };
        let others = self.control_planes.ask(&addresses, credential);
        let others: Vec<Replies> = others.collect().await;
        let mut etcd =
            conclude(&own, &others, &addresses, candidate).map_err(ReadError::Machine)?;
        etcd.standing = membership.as_ref().map_or_default(standing);
        etcd.alone = managed.is_some() && addresses.is_empty();
        etcd.joining = managed.and_then(|cluster| self.joining(&cluster.name, &addresses));
        etcd.locked_out = managed.and_then(|cluster| self.locked_out(&cluster.name));
        etcd.dead_advice = managed.and_then(|cluster| {
            let unhealthy = etcd
                .members
                .iter()
                .filter(|member| !member.healthy && !member.learner);
            let dead = dead_members::among(&cluster.object, unhealthy.map(|member| &member.id))?;
            Some(dead_members::paragraphs(&dead, &cluster.object).join(". "))
        });
        Ok(etcd)
    }

    /// Names the control plane of a cluster on which this process runs, if it cannot be reached.
    pub(super) fn locked_out(&self, cluster: &str) -> Option<String> {
        let control_planes = self.store.find(&Key::ControlPlane(cluster.to_owned()));
        Some(
            control_planes
                .iter()
                .find(|machine| is_locked_out(machine))?
                .label(),
        )
    }

    /// Whether the other control planes of a cluster no longer list the `member` at `address`. Returns false if this is unknown.
    pub async fn member_is_gone(&self, cluster: &str, member: &str, address: IpAddr) -> bool {
        let Ok(managed) = self.cluster(cluster).await else {
            return false;
        };
        let others = self.approved_control_planes(cluster, address);
        let others = self.control_planes.without_hanging(others);
        let credential = |at| self.clusters.credential(&managed, at, Role::Reader).ok();
        let mut replies = self.control_planes.ask(&others, credential);
        while let Some(Replies { members, .. }) = replies.next().await {
            if !members.is_empty() {
                return !members.iter().any(|one| hex(one.id) == member);
            }
        }
        false
    }

    /// Returns the name of one of the control planes at these addresses if it may be joining etcd.
    pub(super) fn joining(&self, cluster: &str, addresses: &BTreeSet<IpAddr>) -> Option<String> {
        let now = clock::now();
        let all = self.store.find(&Key::ControlPlane(cluster.to_owned()));
        let mut others = all.iter().filter(|machine| {
            let address = address(machine);
            address.is_some_and(|address| addresses.contains(&address))
        });
        let joining = others.find(|machine| may_be_joining(machine, now));
        joining.map(|machine| machine.name_any())
    }

    /// Returns the addresses of the approved control planes of a cluster, without the machine itself.
    pub(super) fn approved_control_planes(
        &self,
        cluster: &str,
        without: IpAddr,
    ) -> BTreeSet<IpAddr> {
        let all = self.store.find(&Key::Cluster(cluster.to_owned()));
        let all = all.iter().filter(|machine| machine.is_complete());
        all.filter_map(|machine| {
            let control_plane = machine.spec.role == Some(MachineRole::ControlPlane);
            let address = address(machine)?;
            (machine.is_approved() && control_plane && address != without).then_some(address)
        })
        .collect()
    }
}

fn standing(membership: &Membership) -> Standing {
    match (membership.phase, membership.member_id) {
        (MembershipPhase::Learner, _) => Standing::Learner,
        (MembershipPhase::Member | MembershipPhase::Leaving, Some(_)) => Standing::HasRun,
        (MembershipPhase::Member | MembershipPhase::Leaving, None)
        | (MembershipPhase::Joining | MembershipPhase::Preparing, _) => Standing::NeverRan,
    }
}

/// Returns the address of a machine.
pub(super) fn address(machine: &TalosMachine) -> Option<IpAddr> {
    let address = machine.dial_endpoint()?.parse::<NodeAddress>();
    address.ok().map(NodeAddress::ip)
}

/// Reads the replies of etcd on the machine itself.
async fn own_replies(connection: &Connection) -> Result<Replies, ReadError> {
    // If etcd is down, every call hangs until its deadline, so they run side by side.
    let (members, status, local) = tokio::join!(
        connection.etcd_members(),
        connection.etcd_status(),
        connection.etcd_local_member_id(),
    );
    // A call that failed because the lease expired says nothing about etcd.
    let errors = [
        members.as_ref().err(),
        status.as_ref().err(),
        local.as_ref().err(),
    ];
    let lost = errors
        .into_iter()
        .flatten()
        .find(|error| error.kind() == Kind::LeaseLost);
    if let Some(lost) = lost {
        return Err(lost.clone().into());
    }
    let mut own = replies(members.ok(), status.as_ref().ok());
    if own.member.is_none() {
        // An unreadable member ID is an error, not a missing member.
        own.member = local?;
    }
    Ok(own)
}

/// Returns the addresses of the other members of a cluster that Ichor does not manage, as the machine reports them. They are dialled with
/// the pasted talosconfig, and their certificates must be signed by its CA.
fn peers(members: &[Member], without: IpAddr) -> BTreeSet<IpAddr> {
    let all = members.iter().flat_map(|member| &member.addresses);
    all.copied().filter(|address| *address != without).collect()
}

#[cfg(test)]
mod tests {
    use super::super::control_planes::member;
    use super::*;
    use ichor_talos::EtcdMember;

    #[test]
    fn the_peers_of_an_unmanaged_cluster_have_addresses_of_both_families() {
        let members = [
            "https://10.5.0.2:2380",
            "https://[fc00:22::2]:2380",
            "https://10.5.0.3:2380",
            "https://10.5.0.3:2380",
            "https://cp.example.com:2380",
            "nonsense",
        ];
        let members = members.map(|url| {
            member(EtcdMember {
                peer_urls: vec![url.to_owned()],
                ..EtcdMember::default()
            })
        });
        let found = peers(&members, IpAddr::from([10, 5, 0, 2]));
        let found: Vec<_> = found.iter().map(ToString::to_string).collect();
        assert_eq!(found, ["10.5.0.3", "fc00:22::2"]);
    }
}
