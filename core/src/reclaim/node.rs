//! Decides what happens to the Kubernetes Node of a wiped machine (record 0136, "The Kubernetes Node").

use crate::talos::identity::has_uuid_of;
use ichor_crds::{
    MachineReclaim, MachineRole, ReclaimInspection, SystemUuid, is_object_name, node_name,
};

/// The Kubernetes Node, as it was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeObservation {
    /// The machine did not belong to a managed cluster.
    NotManaged,
    /// The machine had no host name.
    Nameless,
    /// An approved machine has the Node of this name, whatever system UUID the Node reports.
    OfApprovedMachine {
        /// The name.
        name: String,
    },
    /// There is no Node with this name.
    Missing {
        /// The name.
        name: String,
    },
    /// The Node exists.
    Found {
        /// The name.
        name: String,
        /// `status.nodeInfo.systemUUID`.
        system_uuid: String,
    },
}

/// What to do with the Node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeStep {
    /// Delete the Node, if it is that of the machine and of no other one.
    Delete {
        /// The name.
        name: String,
        /// The machine.
        machine: SystemUuid,
    },
    /// Keep the Node. The text is a part of the result of the request.
    Leave(String),
}

/// Decides what to do with the Node. `machine` is the UUID that the machine just reported in maintenance mode.
pub fn decide(
    request: &MachineReclaim,
    machine: Option<SystemUuid>,
    observation: NodeObservation,
) -> NodeStep {
    let (name, system_uuid) = match observation {
        NodeObservation::NotManaged => {
            return leave("no Kubernetes Node was deleted: Ichor does not manage its cluster");
        }
        NodeObservation::Nameless => {
            return leave("no Kubernetes Node was deleted: the machine had no host name");
        }
        NodeObservation::OfApprovedMachine { name } => {
            return leave(&format!(
                "Kubernetes node {name} was kept, because it belongs to an approved machine"
            ));
        }
        NodeObservation::Missing { name } => return missing(request, &name),
        NodeObservation::Found { name, system_uuid } => (name, system_uuid),
    };
    let Some(machine) = machine else {
        return leave(&format!(
            "Kubernetes node {name} was not deleted, because the machine has left maintenance mode again: kubectl delete node {name}"
        ));
    };
    // The consent is read from the spec, and the identity from the machine. A status may be forged, so it never causes a deletion by
    // itself.
    let typed = request
        .spec
        .confirm_uuid
        .as_deref()
        .and_then(|typed| typed.parse::<SystemUuid>().ok());
    if typed != Some(machine) {
        return leave(&format!(
            "Kubernetes node {name} was not deleted, because nobody confirmed this machine: kubectl delete node {name}"
        ));
    }
    if let Some(own) = own_name(request, &name) {
        // The machine's own Node has a custom name. The Node of this name belongs to another machine, even if both have the same UUID.
        left_under_its_own_name(own, &name)
    } else if has_uuid_of(&system_uuid, Some(machine)) {
        NodeStep::Delete { name, machine }
    } else {
        leave(&format!(
            "Kubernetes node {name} was not deleted, because its system UUID is not that of this machine. If it belongs to this machine anyway: kubectl delete node {name}"
        ))
    }
}

/// Returns the name of the machine's Node in the inspection, if it is not the host name.
fn own_name<'a>(request: &'a MachineReclaim, hostname: &str) -> Option<&'a str> {
    let seen = request.status.as_ref()?.inspection.as_ref()?;
    let node = seen.node.as_ref()?;
    (node.name != hostname).then_some(node.name.as_str())
}

/// "A hostname that differs from the Kubernetes Node name (a custom nodeName) leaves the Node; the result names
/// kubectl delete node" (record 0136, "Risks").
fn missing(request: &MachineReclaim, name: &str) -> NodeStep {
    if let Some(own) = own_name(request, name) {
        return left_under_its_own_name(own, name);
    }
    let status = request.status.as_ref();
    let known = status
        .and_then(|status| status.inspection.as_ref())
        .and_then(|seen| seen.node.as_ref());
    match known {
        // It was deleted by a person, or by a controller that ended before it could report this.
        Some(node) if node.matches => leave(&format!("Kubernetes node {name} is gone")),
        _ => leave(&format!("there is no Kubernetes node {name}")),
    }
}

fn left_under_its_own_name(own: &str, hostname: &str) -> NodeStep {
    leave(&format!(
        "Kubernetes node {own} was not deleted, because its name is not the machine's host name, {hostname}: kubectl delete node {own}"
    ))
}

fn leave(words: &str) -> NodeStep {
    NodeStep::Leave(words.to_owned())
}

/// The start of the stored result of every request whose machine was wiped.
pub const WIPED: &str = "wiped and in maintenance mode";

/// Returns the result of a request whose machine was wiped: what happened to its Node, and what the user still has to do.
pub fn result(request: &MachineReclaim, node: &str) -> String {
    let status = request.status.as_ref();
    let elsewhere = status
        .and_then(|status| status.progress.as_ref())
        .and_then(|progress| progress.returned_address.as_ref())
        .map_or_default(|address| format!(" at {address}"));
    let member = status
        .and_then(|status| Some((status.reset.as_ref()?, status.inspection.as_ref()?)))
        .and_then(|(reset, seen)| member_left(reset.graceful, seen));
    let mut line = format!("{WIPED}{elsewhere}; {node}");
    if let Some(member) = member {
        line.push_str("; ");
        line.push_str(&member);
    }
    line
}

/// Describes the etcd member that an ungraceful reset leaves, with the command that removes it [name-leftover-members].
fn member_left(graceful: bool, seen: &ReclaimInspection) -> Option<String> {
    let members = &seen.etcd_members;
    let voters = members.iter().filter(|member| !member.learner).count();
    if graceful || voters == 1 {
        return None;
    }
    if let Some(member) = &seen.etcd_member_id {
        return Some(format!(
            "etcd member {member} is still listed; remove it through another control plane: talosctl etcd remove-member {member} -n ADDRESS"
        ));
    }
    // The member of a machine whose etcd did not answer counts as unhealthy. So if all members are healthy, none of them is the machine's.
    let is_listed = members.is_empty() || members.iter().any(|member| !member.healthy);
    (is_listed && seen.role == Some(MachineRole::ControlPlane)).then(|| {
        "the ID of its etcd member is not known: if another control plane still lists it (talosctl etcd members -n ADDRESS), remove it there \
         with talosctl etcd remove-member ID -n ADDRESS"
            .to_owned()
    })
}

/// Returns the name of a machine's Node, which Talos derives from the host name [never-by-name-alone].
pub fn name_of(seen: &ReclaimInspection) -> Option<String> {
    let name = node_name(seen.hostname.as_deref()?)?;
    Some(name).filter(|name| is_object_name(name))
}

/// Whether the cluster ended with this machine, because it was the only voting member of etcd.
pub fn cluster_ended(seen: &ReclaimInspection) -> bool {
    let mut voters = seen.etcd_members.iter().filter(|member| !member.learner);
    let only = voters
        .next()
        .map(|member| Some(&member.id) == seen.etcd_member_id.as_ref());
    only == Some(true) && voters.next().is_none()
}

#[cfg(test)]
#[path = "node_tests.rs"]
mod tests;
