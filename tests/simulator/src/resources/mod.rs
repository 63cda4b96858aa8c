//! COSI resources, computed from a machine's state when they are read.
//!
//! Each has both specs: protobuf with Talos's field numbers [talos-resources], and YAML in Talos's format.

mod cluster;
mod disks;
mod etcd;
mod network;
mod pods;
mod runtime;
mod servers;
mod storage;
pub mod types;

pub use network::mac_text;
pub use runtime::services;
pub use storage::volume_labels;

use std::collections::HashMap;

use prost::Message;
use prost_types::Timestamp;

use crate::lock;
use crate::node::{Node, State};
use crate::proto::cosi as pb;

/// A resource without a version.
pub(crate) struct Draft {
    namespace: &'static str,
    kind: &'static str,
    id: String,
    owner: &'static str,
    labels: Vec<(&'static str, String)>,
    annotations: Vec<(&'static str, String)>,
    /// Its version and the time of that version, if they matter. Otherwise, a change counts from its first reading.
    changed: Option<(u64, Timestamp)>,
    proto: Vec<u8>,
    yaml: String,
}

impl Draft {
    fn new(
        namespace: &'static str,
        kind: &'static str,
        id: &str,
        owner: &'static str,
        spec: &impl Message,
        yaml: String,
    ) -> Self {
        Self {
            namespace,
            kind,
            id: id.to_owned(),
            owner,
            labels: Vec::new(),
            annotations: Vec::new(),
            changed: None,
            proto: spec.encode_to_vec(),
            yaml,
        }
    }
}

/// Version, times and last content of each resource that a machine has returned.
#[derive(Default)]
pub struct Versions(HashMap<(String, String), Shown>);

struct Shown {
    version: u64,
    created: Timestamp,
    updated: Timestamp,
    proto: Vec<u8>,
    yaml: String,
}

/// Returns one resource if the machine currently has it.
pub fn get(node: &Node, namespace: &str, kind: &str, id: &str) -> Option<pb::Resource> {
    list(node, namespace, kind).into_iter().find(|resource| {
        resource
            .metadata
            .as_ref()
            .is_some_and(|metadata| metadata.id == id)
    })
}

/// Returns all resources of a type, sorted by ID.
pub fn list(node: &Node, namespace: &str, kind: &str) -> Vec<pb::Resource> {
    let mut drafts: Vec<Draft> = match kind.split_once('.').map(|(plural, _)| plural) {
        Some(
            "SystemInformations" | "LinkStatuses" | "HardwareAddresses" | "NodeAddresses"
            | "AddressStatuses" | "HostnameStatuses" | "ResolverStatuses",
        ) => network::drafts(node, kind),
        Some(
            "MachineConfigs" | "MachineTypes" | "Infos" | "Identities" | "Members" | "EtcdMembers"
            | "Nodenames" | "OSRootSecrets",
        ) => cluster::drafts(node, kind),
        Some("BlockDevices" | "Disks" | "SystemDisks" | "DiscoveredVolumes") => {
            disks::drafts(node, kind)
        }
        Some(
            "EtcdMembershipStatuses"
            | "EtcdServiceSpecs"
            | "EtcdSpecs"
            | "PKIStatuses"
            | "SecretStatuses",
        ) => etcd::drafts(node),
        Some("VolumeStatuses" | "VolumeConfigs") => storage::drafts(node, kind),
        Some("StaticPods" | "StaticPodStatuses") => pods::drafts(node),
        Some("APIServerConfigs") => pods::settings(node),
        Some("KubeletConfigs" | "KubeletSpecs") => pods::kubelet(node),
        Some("DNSUpstreams" | "TimeStatuses" | "TimeServerSpecs" | "TimeServerStatuses") => {
            servers::drafts(node)
        }
        Some("Manifests") => pods::manifests(node),
        _ => runtime::drafts(node, kind),
    };
    drafts.retain(|draft| draft.namespace == namespace && draft.kind == kind);
    drafts.sort_by(|a, b| a.id.cmp(&b.id));
    drafts
        .into_iter()
        .map(|draft| publish(node, draft))
        .collect()
}

fn publish(node: &Node, draft: Draft) -> pb::Resource {
    let now = node.read(State::timestamp);
    let mut versions = lock(&node.versions);
    let shown = versions
        .0
        .entry((draft.kind.to_owned(), draft.id.clone()))
        .or_insert_with(|| Shown {
            version: 1,
            created: now,
            updated: now,
            proto: draft.proto.clone(),
            yaml: draft.yaml.clone(),
        });
    if shown.proto != draft.proto || shown.yaml != draft.yaml {
        shown.version += 1;
        shown.updated = now;
        shown.proto.clone_from(&draft.proto);
        shown.yaml.clone_from(&draft.yaml);
    }
    let (version, updated) = draft.changed.unwrap_or((shown.version, shown.updated));
    let is_older = (updated.seconds, updated.nanos) < (shown.created.seconds, shown.created.nanos);
    let created = if version == 1 || is_older {
        updated
    } else {
        shown.created
    };
    let texts = |pairs: Vec<(&str, String)>| {
        pairs
            .into_iter()
            .map(|(key, value)| (key.to_owned(), value))
            .collect()
    };
    pb::Resource {
        metadata: Some(pb::Metadata {
            namespace: draft.namespace.to_owned(),
            r#type: draft.kind.to_owned(),
            id: draft.id,
            version: version.to_string(),
            owner: draft.owner.to_owned(),
            phase: "running".to_owned(),
            created: Some(created),
            updated: Some(updated),
            finalizers: Vec::new(),
            labels: texts(draft.labels),
            annotations: texts(draft.annotations),
        }),
        spec: Some(pb::Spec {
            proto_spec: draft.proto,
            yaml_spec: draft.yaml,
        }),
    }
}

/// Encodes a text of the firmware. U+FFFD becomes a byte that is no UTF-8, as some vendors use in serial numbers.
fn firmware(text: &str) -> Vec<u8> {
    let parts: Vec<&[u8]> = text.split('\u{fffd}').map(str::as_bytes).collect();
    parts.join(&0xff)
}

/// Returns the current time.
pub fn timestamp() -> Timestamp {
    let now = crate::clock::now();
    Timestamp {
        seconds: now.as_second(),
        nanos: now.subsec_nanosecond(),
    }
}
