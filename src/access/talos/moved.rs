//! Looks for a machine that is not at its address (record 0086). A configured one may also get another address when it reboots.

use super::machines::{Machine, Machines};
use crate::access::clusters::Managed;
use futures::future::join_all;
use http::Uri;
use ichor_core::machines::node_of;
use ichor_core::machines::{addresses, is_same, is_spec_endpoint, other_addresses};
use ichor_crds::{NodeAddress, TalosMachine};
use ichor_machineconfig::Config;
use ichor_machineconfig::network::virtual_addresses;
use std::collections::HashSet;
use std::net::IpAddr;
use std::time::Duration;
use tokio::net::lookup_host;
use tokio::time::timeout;

/// Time for resolving the name of an endpoint.
const RESOLVE: Duration = Duration::from_secs(2);

impl Machines {
    /// Reads a machine at another address: one in its spec, or else one of its Kubernetes Node. Returns the address as well. The machine must have
    /// a certificate from the CA of its cluster, and the same identity. A virtual address may move to another machine, so it is left out
    /// unless it is the machine's `spec.endpoint`.
    pub async fn find(
        &self,
        cluster: &Managed,
        machine: &TalosMachine,
    ) -> Option<(NodeAddress, Machine)> {
        let declared = self.read_at(cluster, machine, other_addresses(machine));
        if let Some(found) = declared.await {
            return Some(found);
        }
        let registered = self.node_addresses(cluster, machine).await;
        self.read_at(cluster, machine, registered).await
    }

    /// Reads the machine at the first of these addresses where it is.
    async fn read_at(
        &self,
        cluster: &Managed,
        machine: &TalosMachine,
        addresses: Vec<NodeAddress>,
    ) -> Option<(NodeAddress, Machine)> {
        let read = addresses.into_iter().map(|address| async move {
            let access = self.minted(cluster, address.ip()).ok()?;
            let seen = Box::pin(self.read(address.ip(), access, None)).await.ok()?;
            if !is_same(machine, &seen.description.identity) {
                return None;
            }
            if is_spec_endpoint(machine, address) {
                return Some((address, seen));
            }
            let text = Box::pin(seen.connection.configuration()).await.ok()??;
            (!may_be_virtual(address, &text)).then_some((address, seen))
        });
        join_all(read).await.into_iter().flatten().next()
    }

    /// Returns the addresses of the machine's Kubernetes Node that are not in its TalosMachine. The system UUID of the Node must match
    /// [never-by-name-alone]. The address of the cluster's endpoint may move to another machine, so it is left out.
    async fn node_addresses(&self, cluster: &Managed, machine: &TalosMachine) -> Vec<NodeAddress> {
        let uuid = machine.spec.identity.system_uuid();
        let Some((name, uuid)) = node_of(machine).zip(uuid) else {
            return Vec::new();
        };
        let Ok(nodes) = self.nodes(cluster, None) else {
            return Vec::new();
        };
        let Ok(node) = nodes.own(&name, uuid).await else {
            return Vec::new();
        };
        let known: Vec<_> = addresses(machine).collect();
        let mut found = node.internal_ips().to_vec();
        found.retain(|address| !known.contains(address));
        without_endpoint(found, &cluster.object.spec.endpoint).await
    }
}

/// Whether an address is a virtual one in a configuration, or the configuration cannot be parsed.
fn may_be_virtual(address: NodeAddress, configuration: &str) -> bool {
    let config = Config::parse(configuration).ok();
    config.is_none_or(|config| virtual_addresses(&config).contains(&address.ip()))
}

async fn without_endpoint(mut found: Vec<NodeAddress>, endpoint: &str) -> Vec<NodeAddress> {
    if !found.is_empty() {
        let endpoint = endpoint_addresses(endpoint).await;
        found.retain(|address| !endpoint.contains(&address.ip()));
    }
    found
}

/// Returns the addresses of the endpoint of a cluster. A name that cannot be resolved has none.
pub async fn endpoint_addresses(url: &str) -> HashSet<IpAddr> {
    let url = url.parse::<Uri>().ok();
    let Some(host) = url.as_ref().and_then(Uri::host) else {
        return HashSet::new();
    };
    if let Ok(address) = host.parse::<NodeAddress>() {
        return HashSet::from([address.ip()]);
    }
    let found = timeout(RESOLVE, lookup_host((host, 0))).await;
    let found = found.ok().and_then(Result::ok).into_iter().flatten();
    found.map(|found| found.ip().to_canonical()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_endpoint_may_be_an_address_or_a_name() {
        for (url, want) in [
            ("https://10.5.0.2:6443", Some("10.5.0.2")),
            ("https://[fd00::2]:6443", Some("fd00::2")),
            ("not a URL", None),
        ] {
            let want = want.map(|text| text.parse::<IpAddr>().expect("an address"));
            let found = endpoint_addresses(url).await;
            assert_eq!(found.into_iter().next(), want, "{url}");
        }
        let local = endpoint_addresses("https://localhost:6443").await;
        assert!(!local.is_empty() && local.iter().all(IpAddr::is_loopback));
    }

    #[test]
    fn record_0086_a_machine_without_a_host_name_is_known_by_its_node() {
        for (hostname, registered, want) in [
            (None, Some("talos-4x7"), Some("talos-4x7")),
            (Some("a.example.com"), None, Some("a")),
            (None, None, None),
        ] {
            let machine = serde_json::json!({
                "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine", "metadata": {"name": "a"},
                "spec": {"approval": "Approved", "identity": {"uuid": ""}, "hostname": hostname},
                "status": {"nodeName": registered},
            });
            let machine: TalosMachine = serde_json::from_value(machine).expect("a machine");
            assert_eq!(node_of(&machine).as_deref(), want, "{hostname:?}");
        }
    }

    #[test]
    fn a_virtual_address_is_recognised_in_every_form() {
        let text = [
            "machine: {network: {interfaces: [{interface: eth0, vip: {ip: 10.5.0.2}, vlans: [{vlanId: 7, vip: {ip: 10.5.0.3}}]}]}}",
            "{apiVersion: v1alpha1, kind: Layer2VIPConfig, name: 'FD00:0::4', link: eth0}",
            "{apiVersion: v1alpha1, kind: HCloudVIPConfig, name: 10.5.0.5, link: eth0}",
        ]
        .join("\n---\n");
        let parse = |text: &str| text.parse::<NodeAddress>().expect("an address");
        for address in ["10.5.0.2", "10.5.0.3", "fd00::4", "10.5.0.5"] {
            assert!(may_be_virtual(parse(address), &text), "{address}");
        }
        assert!(!may_be_virtual(parse("10.5.0.7"), &text));
        assert!(may_be_virtual(parse("10.5.0.7"), "machine: ["));
    }

    /// It may move to another machine.
    #[tokio::test]
    async fn a_machine_is_not_looked_for_at_the_endpoint_of_its_cluster() {
        let parse = |text: &str| text.parse::<NodeAddress>().expect("an address");
        for (endpoint, shared) in [
            ("https://10.5.0.2:6443", "10.5.0.2"),
            ("https://localhost:6443", "127.0.0.1"),
        ] {
            let found = vec![parse(shared), parse("10.5.0.7")];
            let left = without_endpoint(found, endpoint).await;
            assert_eq!(left, [parse("10.5.0.7")], "{endpoint}");
        }
    }
}
