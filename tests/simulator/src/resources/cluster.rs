//! Resources about the configuration, the cluster, the etcd member and the node name.

use std::sync::Arc;

use super::Draft;
use super::network::prefix;
use crate::node::Node;
use crate::proto::specs;
use crate::spec::{Role, ms};

pub fn drafts(node: &Node, kind: &str) -> Vec<Draft> {
    let found: Option<Vec<Draft>> = match kind {
        "MachineConfigs.config.talos.dev" => Some(configs(node)),
        "MachineTypes.config.talos.dev" => Some(vec![machine_type(node)]),
        "Infos.cluster.talos.dev" => info(node).map(|info| vec![info]),
        "Identities.cluster.talos.dev" => Some(vec![identity(node)]),
        "Members.cluster.talos.dev" => Some(members(node)),
        "EtcdMembers.etcd.talos.dev" => etcd_member(node).map(|member| vec![member]),
        "Nodenames.kubernetes.talos.dev" => nodename(node).map(|name| vec![name]),
        "OSRootSecrets.secrets.talos.dev" => root_secrets(node).map(|secrets| vec![secrets]),
        _ => None,
    };
    found.unwrap_or_default()
}

fn configs(node: &Node) -> Vec<Draft> {
    let (mut active, set, persistent) = node.read(|state| {
        let persistent = state.persistent.as_ref().filter(|_| state.saved);
        let persistent = persistent.map(|config| Arc::clone(&config.text));
        (state.config_text(), state.config_set, persistent)
    });
    if active.is_some() && node.ledger.unreadable_config() {
        active = Some("{".into());
    }
    // Talos 1.9 does not show the stored configuration (read in its source).
    let persistent = persistent.filter(|_| node.minor_version() >= 10);
    let draft = |id: &str, text: &str| {
        let mut yaml = "|\n".to_owned();
        for line in text.lines() {
            if !line.is_empty() {
                yaml.push_str("    ");
            }
            yaml.push_str(line);
            yaml.push('\n');
        }
        let spec = specs::MachineConfig {
            yaml_marshalled: text.into(),
        };
        let mut draft = Draft::new(
            "config",
            "MachineConfigs.config.talos.dev",
            id,
            "",
            &spec,
            yaml,
        );
        draft
            .annotations
            .push(("talos.dev/yaml-spec", "1".to_owned()));
        draft
    };
    let active = active.map(|text| Draft {
        changed: Some(set),
        ..draft("v1alpha1", &text)
    });
    active
        .into_iter()
        .chain(persistent.map(|text| draft("persistent", &text)))
        .collect()
}

fn machine_type(node: &Node) -> Draft {
    let role = node.read(|state| state.config.as_ref().map(|config| config.role));
    let (machine_type, text) = role.map_or((0, "unknown"), number_and_name);
    let spec = specs::MachineType { machine_type };
    let owner = "config.MachineTypeController";
    Draft::new(
        "config",
        "MachineTypes.config.talos.dev",
        "machine-type",
        owner,
        &spec,
        format!("{text}\n"),
    )
}

fn number_and_name(role: Role) -> (i32, &'static str) {
    match role {
        Role::ControlPlane => (2, "controlplane"),
        Role::Worker => (3, "worker"),
    }
}

fn info(node: &Node) -> Option<Draft> {
    let config = node.read(|state| state.config.clone())?;
    let yaml = format!(
        "clusterId: {}\nclusterName: {}\n",
        config.cluster_id, config.cluster_name
    );
    let spec = specs::ClusterInfo {
        cluster_id: config.cluster_id,
        cluster_name: config.cluster_name,
    };
    Some(Draft::new(
        "cluster",
        "Infos.cluster.talos.dev",
        "current",
        "cluster.InfoController",
        &spec,
        yaml,
    ))
}

fn identity(node: &Node) -> Draft {
    let node_id = node.read(|state| state.identity.clone());
    let yaml = format!("nodeId: {node_id}\n");
    let owner = "cluster.NodeIdentityController";
    Draft::new(
        "cluster",
        "Identities.cluster.talos.dev",
        "local",
        owner,
        &specs::Identity { node_id },
        yaml,
    )
}

/// Returns the machines of the cluster that use a discovery service. A machine finds itself at once, and the others some time after its
/// start. One that is off is still found, because Talos forgets it only after 30 minutes.
fn members(node: &Node) -> Vec<Draft> {
    let delay = ms(node.shared.timings.discovery);
    let found = node.read(|state| {
        let config = state.config.as_ref().filter(|config| config.discovery)?;
        Some((config.cluster_id.clone(), state.started))
    });
    let Some((cluster, started)) = found else {
        return Vec::new();
    };
    let mut nodes = node.shared.nodes();
    if started.is_some_and(|at| at.elapsed() < delay) {
        nodes.retain(|other| other.machine.name == node.machine.name);
    }
    let members = nodes.iter().filter_map(|other| member(other, &cluster));
    members.collect()
}

fn member(node: &Node, cluster: &str) -> Option<Draft> {
    let (hostname, address, role) = node.read(|state| {
        let config = state.config.as_ref()?;
        let is_member = config.discovery && config.cluster_id == cluster;
        is_member.then(|| (state.hostname(&node.machine), state.address, config.role))
    })?;
    let (machine_type, text) = number_and_name(role);
    let yaml = format!("addresses:\n    - {address}\nhostname: {hostname}\nmachineType: {text}\n");
    let spec = specs::Member {
        addresses: vec![specs::Ip {
            ip: prefix(address).ip,
        }],
        hostname: hostname.clone(),
        machine_type,
    };
    Some(Draft::new(
        "cluster",
        "Members.cluster.talos.dev",
        &hostname,
        "cluster.MemberController",
        &spec,
        yaml,
    ))
}

fn etcd_member(node: &Node) -> Option<Draft> {
    let id = node.read(|state| state.member.filter(|_| state.etcd_running))?;
    // Without quorum, the resource is removed after some time.
    let gone = crate::spec::ms(node.shared.timings.member_gone);
    let lost = node.with_etcd(|etcd| etcd.lost_for());
    if lost.is_some_and(|lost| lost > gone) {
        return None;
    }
    let member_id = format!("{id:016x}");
    let yaml = format!("memberID: {member_id}\n");
    let spec = specs::EtcdMember { member_id };
    Some(Draft::new(
        "etcd",
        "EtcdMembers.etcd.talos.dev",
        "local",
        "etcd.MemberController",
        &spec,
        yaml,
    ))
}

fn nodename(node: &Node) -> Option<Draft> {
    let (nodename, skip) = node.read(|state| {
        let config = state.config.as_ref()?;
        Some((state.hostname(&node.machine), config.skip_node_registration))
    })?;
    let yaml =
        format!("nodename: {nodename}\nhostnameVersion: \"1\"\nskipNodeRegistration: {skip}\n");
    let spec = specs::Nodename {
        nodename,
        hostname_version: "1".to_owned(),
        skip_node_registration: skip,
    };
    Some(Draft::new(
        "k8s",
        "Nodenames.kubernetes.talos.dev",
        "nodename",
        "k8s.NodenameController",
        &spec,
        yaml,
    ))
}

/// The resource exists as in Talos, for the access rules, but has no content.
fn root_secrets(node: &Node) -> Option<Draft> {
    node.read(|state| state.config.as_ref().map(|_| ()))?;
    let yaml = "issuingCA: {}\nacceptedCAs: []\n".to_owned();
    let kind = "OSRootSecrets.secrets.talos.dev";
    Some(Draft::new(
        "secrets",
        kind,
        "os",
        "secrets.RootOSController",
        &specs::ClusterInfo::default(),
        yaml,
    ))
}
