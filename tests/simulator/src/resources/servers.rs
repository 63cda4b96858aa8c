//! The name servers and time servers of a machine. A test decides whether they respond, so their addresses are fixed.

use super::Draft;
use crate::node::Node;

pub fn drafts(node: &Node) -> Vec<Draft> {
    let healthy = !node.read(|state| state.lacks_name_server);
    let upstream = format!("addr: 192.0.2.53:53\nhealthy: \"{healthy}\"\n");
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
            "timeServers:\n    - ntp.example\n",
        ),
        (
            "runtime",
            "TimeStatuses.v1alpha1.talos.dev",
            "node",
            "time.SyncController",
            "synced: true\nsyncDisabled: false\n",
        ),
    ]
    .map(|(namespace, kind, id, owner, yaml)| {
        Draft::new(namespace, kind, id, owner, &(), yaml.to_owned())
    })
    .into()
}
