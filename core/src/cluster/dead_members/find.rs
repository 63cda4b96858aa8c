//! Compares the members of etcd with the approved machines and the ready Nodes.

use crate::cluster::etcd::{Member, hex};
use crate::cluster::nodes::ReadyNode;
use crate::talos::address::addresses;
use crate::talos::membership::{is_running, node_of};
use crate::{MachineExt as _, OperationExt as _};
use ichor_crds::{
    DeadMember, DeadMembers, MachineOperationPhase, MachineReclaim, TalosMachine, TalosOperation,
    node_name,
};
use kube::ResourceExt as _;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Instant;

/// Maximum number of dead members in the status. etcd would need 15 voting members to have a
/// quorum with that many.
const DEAD_MAX: usize = 7;
/// Maximum length of a member's name in the status.
const NAME_MAX: usize = 63;

/// What a control plane says about its own member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Membership {
    /// It states the ID of its member.
    Member(u64),
    /// It has no data of etcd, and waits to join under this host name.
    Waiting(String),
    /// It is in maintenance mode, or has no data of etcd and does not state its host name.
    None,
    /// It does not respond, or is still starting.
    Unknown,
}

/// What the control planes of a cluster say about etcd.
#[derive(Debug)]
pub enum Reading {
    /// Each member is a running control plane, according to [`may_exist`].
    AllRunning,
    /// Some members are left over.
    Listed {
        /// The members. They are read before the memberships. Otherwise, the member of a machine
        /// that joins in between would seem to have no machine.
        members: Vec<Member>,
        /// When the members were read.
        at: Instant,
        /// The address of the control plane that has listed the members.
        listed_by: IpAddr,
        /// The answers of the control planes, by the names of their TalosMachines.
        memberships: BTreeMap<String, Membership>,
    },
}

/// The objects that may account for a member.
#[derive(Debug)]
pub struct Facts<'a> {
    /// All machines of the cluster.
    pub machines: &'a [&'a TalosMachine],
    /// The ready Nodes.
    pub ready_nodes: &'a [ReadyNode],
    /// The result of [`leaving_members`].
    pub leaving: &'a BTreeSet<String>,
    /// The result of [`UnnamedLearners::record`](super::UnnamedLearners::record).
    pub overdue_learners: &'a BTreeSet<u64>,
}

/// Whether a machine is an approved control plane, or has etcd although it was approved as a worker.
pub fn runs_etcd(machine: &TalosMachine) -> bool {
    machine.is_approved() && (machine.is_control_plane() || machine.etcd_database().is_some())
}

/// Whether there is a learner, or more voting members than running control planes. Each running
/// control plane votes, so otherwise no member is left over, and no machine has to be asked for its
/// member.
pub fn may_exist(members: &[Member], control_planes: &[TalosMachine]) -> bool {
    let running = control_planes.iter().filter(|machine| is_running(machine));
    members.iter().any(|member| member.learner) || voters(members).count() > running.count()
}

/// Returns the IDs of the members that an operation or a reclaim is removing.
pub fn leaving_members<'a>(
    operations: &[&TalosOperation],
    reclaims: impl Iterator<Item = &'a MachineReclaim>,
) -> BTreeSet<String> {
    let by_operations = operations
        .iter()
        .filter(|operation| operation.failure_reason().is_none())
        .flat_map(|operation| operation.entries())
        .filter(|entry| entry.phase == MachineOperationPhase::InProgress)
        .filter_map(|entry| entry.etcd_member_id.clone());
    let by_reclaims = reclaims
        .filter_map(|reclaim| reclaim.status.as_ref())
        .filter(|status| !status.phase.is_final())
        .filter_map(|status| status.inspection.as_ref()?.etcd_member_id.clone());
    by_operations.chain(by_reclaims).collect()
}

/// Returns the dead members. Returns `None` if there are none, or if the member of a control plane
/// cannot be identified, because any member that is left over might then belong to that machine.
pub fn find(reading: &Reading, facts: &Facts<'_>) -> Option<DeadMembers> {
    let Reading::Listed {
        members,
        listed_by,
        memberships,
        ..
    } = reading
    else {
        return None;
    };
    let mut left_over: Vec<&Member> = members.iter().collect();
    for machine in approved(facts).filter(|machine| runs_etcd(machine)) {
        let membership = memberships
            .get(&machine.name_any())
            .unwrap_or(&Membership::Unknown);
        let is_own = |member: &Member| belongs_to(member, machine, membership);
        if *membership == Membership::Unknown && !members.iter().any(is_own) {
            return None;
        }
        left_over.retain(|member| !is_own(member));
    }
    left_over.retain(|member| {
        !has_ready_node(member, facts)
            && !may_be_joining(member, facts)
            && !facts.leaving.contains(&hex(member.id))
    });
    left_over.sort_by_key(|member| member.id);
    left_over.truncate(DEAD_MAX);
    (!left_over.is_empty()).then(|| DeadMembers {
        members: left_over
            .iter()
            .map(|member| describe(member, facts))
            .collect(),
        voters: voters(members).count(),
        listed_by: *listed_by,
    })
}

fn voters(members: &[Member]) -> impl Iterator<Item = &Member> {
    members.iter().filter(|member| !member.learner)
}

fn belongs_to(member: &Member, machine: &TalosMachine, membership: &Membership) -> bool {
    let has_name = node_of(machine).is_some_and(|node| is_named_like(member, &node));
    match membership {
        Membership::Member(id) => member.id == *id,
        // When the machine joins, Talos removes an old member with the same host name. A member
        // that only has the same address stays, and etcd refuses the machine.
        Membership::Waiting(hostname) => is_replaced_by(&member.hostname, hostname),
        Membership::None => match &machine.spec.hostname {
            Some(hostname) => is_replaced_by(&member.hostname, hostname),
            // The name of a Node does not show the case of its host name.
            None => has_name,
        },
        Membership::Unknown => has_name || has_address_of(member, machine),
    }
}

/// Whether Talos removes the member with this name when a machine with this host name joins. It
/// drops the domain, and then compares exactly (`addMember` in `services/etcd.go`).
pub(super) fn is_replaced_by(member: &str, hostname: &str) -> bool {
    hostname.split('.').next() == Some(member)
}

/// Whether a member has a ready Node. The Node of an approved machine does not count: a new machine
/// at the member's address registers its Node even though it cannot join etcd.
fn has_ready_node(member: &Member, facts: &Facts<'_>) -> bool {
    facts
        .ready_nodes
        .iter()
        .filter(|node| is_named_like(member, &node.name) || has_address_of_node(member, node))
        .any(|node| !approved(facts).any(|machine| is_node_of(node, machine)))
}

/// Whether a learner may have just been added for a machine that has no data of etcd yet. Such a
/// learner has no name, and its address may be one that only the machine's Node lists.
fn may_be_joining(member: &Member, facts: &Facts<'_>) -> bool {
    let has_node = || {
        facts
            .ready_nodes
            .iter()
            .any(|node| has_address_of_node(member, node))
    };
    member.learner
        && member.hostname.is_empty()
        && !facts.overdue_learners.contains(&member.id)
        && (approved(facts).any(|machine| has_address_of(member, machine)) || has_node())
}

fn has_address_of_node(member: &Member, node: &ReadyNode) -> bool {
    node.addresses
        .iter()
        .any(|address| member.addresses.contains(address))
}

/// The address is needed for a machine that gets its name from DHCP, and has not joined yet.
fn is_node_of(node: &ReadyNode, machine: &TalosMachine) -> bool {
    match node_of(machine) {
        Some(name) => node_name(&name) == node_name(&node.name),
        None => addresses(machine).any(|address| node.addresses.contains(&address.ip())),
    }
}

fn approved<'a>(facts: &Facts<'a>) -> impl Iterator<Item = &'a TalosMachine> {
    facts
        .machines
        .iter()
        .copied()
        .filter(|machine| machine.is_approved())
}

/// Compares only the first labels, because a Node may be registered with its domain.
fn is_named_like(member: &Member, node: &str) -> bool {
    node_name(&member.hostname).is_some_and(|name| node_name(node) == Some(name))
}

fn has_address_of(member: &Member, machine: &TalosMachine) -> bool {
    addresses(machine).any(|address| member.addresses.contains(&address.ip()))
}

fn describe(member: &Member, facts: &Facts<'_>) -> DeadMember {
    DeadMember {
        name: as_word(&member.hostname),
        id: status_id(member),
        address: member.addresses.first().copied(),
        address_taken_by: approved(facts)
            .filter(|machine| has_address_of(member, machine))
            .map(|machine| as_word(&machine.label()))
            .min(),
        learner: member.learner,
    }
}

/// Returns the ID of a member as the status has it.
pub(super) fn status_id(member: &Member) -> String {
    format!("{:016x}", member.id)
}

/// Keeps only the characters of a host name. The name comes from a machine and is printed among
/// commands, so it must not be able to look like one.
fn as_word(name: &str) -> String {
    name.chars()
        .filter(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(*letter))
        .take(NAME_MAX)
        .collect()
}
