//! The subnets from which Talos picks the addresses of the kubelet and of etcd (read in `k8s/nodeip.go` and `etcd/spec.go`).

use std::net::IpAddr;

use ipnet::IpNet;
use serde_json::Value;

use super::documents::list;

/// One list of subnets. Without entries, Talos considers all addresses.
#[derive(Debug)]
pub struct Subnets(Vec<String>);

impl Subnets {
    pub(super) fn read(value: &Value) -> Self {
        Self(
            list(value)
                .filter_map(Value::as_str)
                .map(str::to_owned)
                .collect(),
        )
    }

    /// Returns whether an address is left after each entry has added or removed its addresses.
    pub fn keep(&self, address: IpAddr) -> bool {
        let mut is_kept = self.0.is_empty();
        for entry in &self.0 {
            let removed = entry.strip_prefix('!');
            let text = removed.unwrap_or(entry);
            let network = text
                .parse::<IpNet>()
                .or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
            if network.is_ok_and(|network| network.contains(&address)) {
                is_kept = removed.is_none();
            }
        }
        is_kept
    }
}
