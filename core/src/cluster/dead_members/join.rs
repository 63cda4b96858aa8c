//! Determines whether dead members keep a new control plane out of etcd.
//!
//! Talos first removes a member with the host name of the new machine, and then adds a learner. etcd
//! refuses a second learner, and a second member at one address. It also requires that the connected
//! voting members are a quorum of the enlarged cluster, or before versions 3.5.30 and 3.6.11, that
//! all of them are connected (`mayAddMember` in `etcdserver/server.go`). A cluster with one voting
//! member may always grow.

use super::find::is_replaced_by;
use crate::MachineExt as _;
use crate::cluster::quorum::majority;
use crate::common::text::{listed, namespace_flag};
use crate::common::version::Feature;
use crate::talos::address::addresses;
use ichor_crds::{DeadMember, DeadMembers, TalosCluster, TalosMachine};
use kube::ResourceExt as _;

/// Why a control plane does not join etcd.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    /// The message, which names the members.
    pub text: String,
    /// Whether every version of etcd refuses the machine.
    pub is_certain: bool,
}

/// Returns the obstacle for a machine with the host name `name`. Returns `None` if Talos
/// replaces the only dead member by itself.
pub fn obstacle_to(
    dead: &DeadMembers,
    machine: &TalosMachine,
    name: Option<&str>,
    cluster: &TalosCluster,
) -> Option<Obstacle> {
    let mut remaining = dead.clone();
    if let Some(name) = name {
        remove_named(&mut remaining, name);
    }
    let has_its_address = |member: &DeadMember| {
        addresses(machine).any(|address| Some(address.ip()) == member.address)
    };
    if machine
        .talos_version()
        .is_some_and(|version| Feature::LearnerTakeover.is_in(version))
    {
        remaining
            .members
            .retain(|member| !(has_never_started(member) && has_its_address(member)));
    }
    if remaining.members.is_empty() {
        return None;
    }
    let is_certain = has_learner(&remaining)
        || lacks_quorum_to_grow(&remaining)
        || remaining.members.iter().any(has_its_address);
    let subject = if is_certain {
        "etcd"
    } else {
        "before version 3.6.11 (in 3.5, before 3.5.30), etcd"
    };
    let labels: Vec<String> = remaining.members.iter().map(label).collect();
    let text = format!(
        "{subject} refuses the machine because of the dead member {}. Adopt or remove that member (ichor cluster show {}{} has the commands). Talos tries to join for 30 minutes, and then needs a reboot",
        listed(&labels),
        cluster.name_any(),
        namespace_flag(cluster.metadata.namespace.as_deref())
    );
    Some(Obstacle { text, is_certain })
}

/// Says whether a new control plane can join.
pub(super) fn describe_joins(dead: &DeadMembers) -> &'static str {
    if has_learner(dead) {
        "etcd allows only one learner, so no control plane can join"
    } else if lacks_quorum_to_grow(dead) {
        "No control plane can join under a new host name"
    } else {
        "Before etcd 3.6.11 (in 3.5, before 3.5.30), no control plane can join under a new host name"
    }
}

fn remove_named(dead: &mut DeadMembers, name: &str) {
    let is_named = |member: &DeadMember| is_replaced_by(&member.name, name);
    let voters = dead
        .members
        .iter()
        .filter(|member| is_named(member) && !member.learner);
    dead.voters = dead.voters.saturating_sub(voters.count());
    dead.members.retain(|member| !is_named(member));
}

/// Whether a member is a learner that has never started, and so has neither a name nor data.
pub(super) fn has_never_started(member: &DeadMember) -> bool {
    member.learner && member.name.is_empty()
}

fn has_learner(dead: &DeadMembers) -> bool {
    dead.members.iter().any(|member| member.learner)
}

fn lacks_quorum_to_grow(dead: &DeadMembers) -> bool {
    dead.voters > 1 && living_voters(dead) < majority(dead.voters + 1)
}

/// Returns the number of voting members that are not dead.
pub(super) fn living_voters(dead: &DeadMembers) -> usize {
    let dead_voters = dead.members.iter().filter(|member| !member.learner);
    dead.voters.saturating_sub(dead_voters.count())
}

/// Returns the name and the ID of a member, for a sentence.
pub(super) fn label(member: &DeadMember) -> String {
    if member.name.is_empty() {
        member.id.clone()
    } else {
        format!("{} ({})", member.name, member.id)
    }
}
