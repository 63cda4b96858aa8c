//! Reads the settings of etcd, in the old format and the new one, and finds the changes that restart it
//! [restart-etcd-with-quorum].

use super::lookup::{MAIN, find, has_stable_hostname};
use ichor_crds::{ClusterCa, subnets_select};
use ichor_machineconfig::talos::kinds::{self, Restarts};
use ichor_machineconfig::{Config, network};
use ipnet::IpNet;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// Why Talos restarts etcd for a change (`controllers/etcd/service.go`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EtcdRestart {
    /// The image, the arguments, the subnets or the accepted CAs change, so etcd may not start again.
    Settings,
    /// Only the host name changes, which is the name of the member, or an address at which it listens.
    Host,
}

/// Returns why a control plane with [`Feature::EtcdControllers`] would restart etcd. Settings that only
/// move to another document restart nothing.
///
/// [`Feature::EtcdControllers`]: crate::common::version::Feature::EtcdControllers
pub(super) fn restart(current: &Config, rendered: &Config) -> Option<EtcdRestart> {
    if setting(current, "image") != setting(rendered, "image")
        || arguments(current) != arguments(rendered)
        || listen_subnets(current) != listen_subnets(rendered)
        || accepts_other_cas(current, rendered)
    {
        return Some(EtcdRestart::Settings);
    }
    (name(current) != name(rendered) || listen_addresses(current) != listen_addresses(rendered))
        .then_some(EtcdRestart::Host)
}

fn accepts_other_cas(current: &Config, rendered: &Config) -> bool {
    let both = current
        .trust(ClusterCa::Etcd)
        .zip(rendered.trust(ClusterCa::Etcd));
    both.is_some_and(|(old, new)| !old.accepts_same_as(&new))
}

/// Returns the host name, or else whether Talos makes up a stable one.
fn name(config: &Config) -> Result<&str, bool> {
    network::hostname(config).ok_or_else(|| has_stable_hostname(config))
}

/// Returns the static addresses in the subnets of etcd.
fn listen_addresses(config: &Config) -> BTreeSet<IpAddr> {
    let subnets = listen_subnets(config);
    let links = network::links(config);
    let addresses = links.iter().flat_map(|link| &link.addresses);
    addresses
        .map(IpNet::addr)
        .filter(|address| {
            !subnets.is_empty() && subnets_select(subnets.iter().map(String::as_str), *address)
        })
        .collect()
}

/// Whether the setting at a path configures etcd.
pub(crate) fn has_setting(path: &str) -> bool {
    path.starts_with("cluster.etcd") || kinds::restarts(path, &[Restarts::Etcd])
}

/// Whether the setting at a path decides the name of the member.
pub(crate) fn has_name(path: &str) -> bool {
    path.contains("HostnameConfig")
        || [
            "machine.network.hostname",
            "machine.features.stableHostname",
        ]
        .contains(&path)
}

/// Returns the subnets in which etcd listens. Without any, it listens at all addresses.
pub fn listen_subnets(config: &Config) -> Vec<String> {
    let subnets = |field| setting(config, field).map_or_default(texts);
    let own = subnets("listenSubnets");
    let subnets = if own.is_empty() {
        subnets("advertisedSubnets")
    } else {
        own
    };
    subnets.into_iter().map(str::to_owned).collect()
}

fn arguments(config: &Config) -> BTreeMap<&str, Vec<&str>> {
    let arguments = setting(config, "extraArgs").and_then(Value::as_object);
    let arguments = arguments.into_iter().flatten();
    arguments
        .map(|(name, values)| (name.as_str(), texts(values)))
        .collect()
}

/// Returns a text, or the texts of a list.
fn texts(value: &Value) -> Vec<&str> {
    let items = value
        .as_array()
        .map_or(std::slice::from_ref(value), Vec::as_slice);
    items.iter().filter_map(Value::as_str).collect()
}

fn setting<'a>(config: &'a Config, field: &str) -> Option<&'a Value> {
    find(config, "EtcdMemberConfig", &format!("/{field}"))
        .or_else(|| find(config, MAIN, &format!("/cluster/etcd/{field}")))
}
