//! The name servers and time servers of a machine. A test decides whether they respond.

use super::Draft;
use crate::node::{Node, State};

pub fn drafts(node: &Node) -> Vec<Draft> {
    let healthy = !node.read(|state| state.lacks_name_server);
    let upstream = format!("addr: 192.0.2.53:53\nhealthy: \"{healthy}\"\n");
    let time = node.time_sync();
    let servers = format!(
        "timeServers: {:?}\nuseNTS: {}\n",
        time.servers, time.uses_nts
    );
    let spec = format!("{servers}layer: {}\n", node.time_server_layer());
    let status = format!(
        "synced: {}\nsyncDisabled: {}\n",
        !node.read(State::awaits_time),
        time.is_disabled
    );
    [
        (
            "network",
            "DNSUpstreams.net.talos.dev",
            "#000 192.0.2.53",
            "network.DNSUpstreamController",
            upstream.as_str(),
        ),
        (
            "network",
            "TimeServerStatuses.net.talos.dev",
            "timeservers",
            "network.TimeServerSpecController",
            servers.as_str(),
        ),
        (
            "network",
            "TimeServerSpecs.net.talos.dev",
            "timeservers",
            "TimeServerMergeControllers.net.talos.dev",
            spec.as_str(),
        ),
        (
            "runtime",
            "TimeStatuses.v1alpha1.talos.dev",
            "node",
            "time.SyncController",
            status.as_str(),
        ),
    ]
    .map(|(namespace, kind, id, owner, yaml)| {
        Draft::new(namespace, kind, id, owner, &(), yaml.to_owned())
    })
    .into()
}
