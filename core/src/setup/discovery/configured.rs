//! Decides how to report a machine that requires a client certificate (record 0136, amendment). Nothing is done to the machine.

use super::finding::{Finding, Place, Reason};
use super::known::Known;
use crate::common::text::namespace_flag;
use ichor_crds::SystemUuid;

/// Whether a machine belongs to a managed cluster [ca-decides].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Membership {
    /// No managed cluster's CA issued its certificate.
    Foreign,
    /// Its certificate was issued by the CA of the cluster that is running discovery.
    Own {
        /// UUID of the machine.
        uuid: Option<SystemUuid>,
        /// The Kubernetes Node with the name that the machine reports.
        node: KubernetesNode,
    },
    /// It belongs to another managed cluster, or has just got its TalosMachine, or this cannot be checked now.
    Unclear,
}

/// A Kubernetes Node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KubernetesNode {
    /// The Node exists.
    Found {
        /// `status.nodeInfo.systemUUID`; empty if the Node has none.
        system_uuid: String,
    },
    /// There is no such Node.
    Missing,
    /// It cannot be read now.
    Unclear,
}

/// Returns the finding for a machine whose address is not in any TalosMachine.
pub fn report_configured(
    place: Place<'_>,
    membership: &Membership,
    known: &Known,
) -> Option<Finding> {
    let (uuid, node) = match membership {
        Membership::Unclear => return None,
        Membership::Foreign => return Some(foreign(place)),
        Membership::Own { uuid, node } => (*uuid, node),
    };
    // A member may have several addresses, and may share the endpoint address with others.
    if place.is_endpoint || uuid.is_some_and(|uuid| known.has_uuid(uuid)) {
        return None;
    }
    match node {
        KubernetesNode::Unclear => None,
        // "An address with no such Node […] stays AlreadyConfigured."
        KubernetesNode::Missing => Some(own(place, Reason::AlreadyConfigured)),
        KubernetesNode::Found { system_uuid } => {
            // "A Node without a system UUID is still treated as a member."
            let system_uuid = system_uuid.parse().ok()?;
            (!known.has_uuid(system_uuid)).then(|| own(place, Reason::Orphan))
        }
    }
}

fn foreign(place: Place<'_>) -> Finding {
    let text = format!(
        "requires a client certificate: it already has a configuration. To wipe it and add it to cluster {}",
        place.cluster
    );
    finding(
        place,
        Reason::AlreadyConfigured,
        &text,
        " --talosconfig FILE",
    )
}

/// Reports a machine of the cluster. It may be in use, so the wipe comes last.
fn own(place: Place<'_>, reason: Reason) -> Finding {
    let cluster = place.cluster;
    let which = if place.is_managed {
        format!(" --add-machine {}", place.address)
    } else {
        String::new()
    };
    let text = format!(
        "is a node of cluster {cluster}, but has no TalosMachine. To keep it: ichor adopt --cluster {cluster}{which}{}. To wipe it and add it again",
        namespace_flag(place.namespace)
    );
    finding(place, reason, &text, "")
}

/// `text` ends with the purpose of the suggested command. `credentials` holds that command's credential flags.
fn finding(place: Place<'_>, reason: Reason, text: &str, credentials: &str) -> Finding {
    let (cluster, address) = (place.cluster, place.address);
    let note = format!(
        "the machine at {address} {text}: ichor machine reclaim {address}{credentials} --cluster {cluster}{}",
        namespace_flag(place.namespace)
    );
    Finding { reason, note }
}
