//! Adds the address of a reclaimed machine to the discovery of its cluster, with the rights of the user (record 0136), unless an address or
//! CIDR there already covers it [register-uncovered-addresses].

use crate::actions::api::error::{ActionError, bounded};
use crate::actions::api::object::FIELD_MANAGER;
use ichor_core::setup::discovery::parse_network;
use ichor_crds::{Discovery, GROUP, NodeAddress, TalosCluster, VERSION};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ManagedFieldsEntry;
use kube::api::{Patch, PatchParams};
use kube::{Api, Client};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// Maximum number of attempts while other clients change the cluster.
const ATTEMPTS: u32 = 10;

/// The result of a registration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Registration {
    /// The address was added to `discovery.addresses`.
    Added,
    /// This entry of discovery already covers the address.
    Covered(String),
}

impl Registration {
    /// Describes the result for the address and the cluster.
    pub fn describe(&self, address: &str, cluster: &str) -> String {
        match self {
            Self::Added => format!("{address} added to discovery of {cluster}"),
            Self::Covered(entry) if entry == address => {
                format!("{address} is already in discovery of {cluster}")
            }
            Self::Covered(entry) => {
                format!("discovery of {cluster} already covers {address} ({entry})")
            }
        }
    }
}

/// Adds the address to `spec.discovery.addresses` of the cluster by server-side apply.
///
/// The list is a set, and each field manager owns the entries that it applied. An apply removes owned entries that it does not contain, so
/// it must repeat them. It also includes the resourceVersion that was read, so that one of two concurrent changes fails and is retried.
pub async fn register_address(
    client: &Client,
    namespace: &str,
    cluster: &str,
    address: NodeAddress,
) -> Result<Registration, ActionError> {
    let clusters: Api<TalosCluster> = Api::namespaced(client.clone(), namespace);
    for _ in 0..ATTEMPTS {
        let seen = bounded("reading the cluster", clusters.get(cluster)).await?;
        if let Some(entry) = covered_by(address, seen.spec.discovery.as_ref()) {
            return Ok(Registration::Covered(entry.to_owned()));
        }
        let apply = Patch::Apply(apply_body(&seen, address));
        let params = PatchParams::apply(FIELD_MANAGER);
        match bounded(
            "adding the address",
            clusters.patch(cluster, &params, &apply),
        )
        .await
        {
            Ok(_) => return Ok(Registration::Added),
            Err(ActionError::Kube(kube::Error::Api(status))) if status.is_conflict() => {}
            Err(error) => return Err(error),
        }
    }
    Err(ActionError::Contended {
        object: format!("taloscluster/{cluster}"),
        attempts: ATTEMPTS,
    })
}

/// Returns the entry of `discovery` that covers the address, as it is written there.
///
/// Entries are compared as addresses and not as texts: `FC00:22::0002` covers `fc00:22::2`. An entry that is not an address or network
/// covers nothing.
fn covered_by(address: NodeAddress, discovery: Option<&Discovery>) -> Option<&str> {
    let discovery = discovery?;
    let by_address = discovery.addresses.iter().find(|entry| {
        entry
            .parse::<NodeAddress>()
            .is_ok_and(|known| known == address)
    });
    let by_network = || {
        discovery
            .cidrs
            .iter()
            .find(|entry| network_contains(entry, address.ip()))
    };
    by_address.or_else(by_network).map(String::as_str)
}

/// Whether the network in CIDR notation contains the address. A network never contains addresses of the other family.
fn network_contains(cidr: &str, address: IpAddr) -> bool {
    parse_network(cidr).is_some_and(|network| network.contains(address))
}

/// Builds the object to apply: the addresses that this field manager already owns, and the new one.
fn apply_body(seen: &TalosCluster, address: NodeAddress) -> Value {
    let entries = seen.metadata.managed_fields.as_deref().unwrap_or_default();
    let mut addresses = owned_addresses(entries);
    addresses.insert(address.to_string());
    json!({
        "apiVersion": format!("{GROUP}/{VERSION}"),
        "kind": "TalosCluster",
        "metadata": {
            "name": seen.metadata.name,
            "resourceVersion": seen.metadata.resource_version,
        },
        "spec": { "discovery": { "addresses": addresses } },
    })
}

/// Finds the entries of `spec.discovery.addresses` that this field manager applied, in the field set of the API server:
/// `{"f:spec":{"f:discovery":{"f:addresses":{"v:\"10.5.0.7\"":{}}}}}`.
fn owned_addresses(entries: &[ManagedFieldsEntry]) -> BTreeSet<String> {
    entries
        .iter()
        .filter(|entry| {
            entry.manager.as_deref() == Some(FIELD_MANAGER)
                && entry.operation.as_deref() == Some("Apply")
                && entry.subresource.as_deref().unwrap_or_default().is_empty()
        })
        .filter_map(|entry| entry.fields_v1.as_ref())
        .filter_map(|fields| {
            fields
                .0
                .pointer("/f:spec/f:discovery/f:addresses")?
                .as_object()
        })
        .flat_map(|set| set.keys())
        .filter_map(|key| serde_json::from_str(key.strip_prefix("v:")?).ok())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::FieldsV1;

    fn entry(manager: &str, operation: &str, fields: Value) -> ManagedFieldsEntry {
        ManagedFieldsEntry {
            manager: Some(manager.to_owned()),
            operation: Some(operation.to_owned()),
            fields_v1: Some(FieldsV1(fields)),
            ..ManagedFieldsEntry::default()
        }
    }

    fn addresses(list: &[&str]) -> Value {
        let set: serde_json::Map<_, _> = list
            .iter()
            .map(|address| (format!("v:\"{address}\""), json!({})))
            .chain([(".".to_owned(), json!({}))])
            .collect();
        json!({"f:spec": {"f:discovery": {"f:addresses": set}}})
    }

    #[test]
    fn an_apply_keeps_what_it_owns_and_leaves_what_others_own() {
        let mut cluster = TalosCluster::new(
            "prod",
            serde_json::from_value(json!({
                "endpoint": "https://10.5.0.2:6443",
                "talosVersion": "v1.14.3",
                "kubernetesVersion": "v1.36.1",
                "secretsBundleRef": {"name": "prod-bundle"},
                "kubernetesAccess": "self",
                "discovery": {"addresses": ["10.5.0.5", "10.5.0.6", "10.5.0.9"]},
            }))
            .expect("spec"),
        );
        cluster.metadata.resource_version = Some("41".to_owned());
        cluster.metadata.managed_fields = Some(vec![
            entry(FIELD_MANAGER, "Apply", addresses(&["10.5.0.6", "10.5.0.5"])),
            // Entries of another field manager, and of an update by this one, must not be repeated.
            entry("argocd", "Apply", addresses(&["10.5.0.9"])),
            entry(FIELD_MANAGER, "Update", addresses(&["10.5.0.8"])),
        ]);
        let body = apply_body(&cluster, "10.5.0.7".parse().expect("address"));
        assert_eq!(
            body,
            json!({
                "apiVersion": "ichor.maesh.dev/v1alpha1",
                "kind": "TalosCluster",
                "metadata": {"name": "prod", "resourceVersion": "41"},
                "spec": {"discovery": {"addresses": ["10.5.0.5", "10.5.0.6", "10.5.0.7"]}},
            })
        );
    }

    #[test]
    fn field_sets_without_addresses_own_none() {
        for fields in [
            json!({}),
            json!({"f:spec": {"f:endpoint": {}}}),
            json!(null),
        ] {
            let owned = owned_addresses(&[entry(FIELD_MANAGER, "Apply", fields)]);
            assert!(owned.is_empty());
        }
        assert!(owned_addresses(&[]).is_empty());
    }

    fn discovery(addresses: &[&str], cidrs: &[&str]) -> Discovery {
        let own = |list: &[&str]| list.iter().map(|entry| (*entry).to_owned()).collect();
        Discovery {
            addresses: own(addresses),
            cidrs: own(cidrs),
            interval: None,
        }
    }

    #[test]
    fn an_address_is_covered_by_itself_or_its_network() {
        for (address, addresses, cidrs, want) in [
            ("10.5.0.7", vec![], vec![], None),
            ("10.5.0.7", vec!["10.5.0.8"], vec![], None),
            ("10.5.0.7", vec!["10.5.0.7"], vec![], Some("10.5.0.7")),
            ("10.5.0.7", vec![], vec!["10.5.0.0/24"], Some("10.5.0.0/24")),
            // An address has priority over a network, because it is more precise.
            (
                "10.5.0.7",
                vec!["10.5.0.7"],
                vec!["10.5.0.0/24"],
                Some("10.5.0.7"),
            ),
            ("10.5.1.7", vec![], vec!["10.5.0.0/24"], None),
            (
                "10.5.0.127",
                vec![],
                vec!["10.5.0.0/25"],
                Some("10.5.0.0/25"),
            ),
            ("10.5.0.128", vec![], vec!["10.5.0.0/25"], None),
            ("10.5.0.7", vec![], vec!["10.5.0.7/32"], Some("10.5.0.7/32")),
            ("10.5.0.7", vec![], vec!["0.0.0.0/0"], Some("0.0.0.0/0")),
            // Kubernetes accepts host bits in a CIDR. They do not change the network.
            (
                "10.5.0.7",
                vec![],
                vec!["10.5.0.99/24"],
                Some("10.5.0.99/24"),
            ),
            (
                "fc00:22::2",
                vec!["FC00:22::0002"],
                vec![],
                Some("FC00:22::0002"),
            ),
            (
                "fc00:22::2",
                vec![],
                vec!["fc00:22::/64"],
                Some("fc00:22::/64"),
            ),
            ("fc00:23::2", vec![], vec!["fc00:22::/64"], None),
            ("fc00:22::2", vec![], vec!["::/0"], Some("::/0")),
            (
                "fc00:22::2",
                vec![],
                vec!["fc00:22::2/128"],
                Some("fc00:22::2/128"),
            ),
            // Families do not mix, not even with networks that contain all addresses.
            ("fc00:22::2", vec![], vec!["0.0.0.0/0"], None),
            ("10.5.0.7", vec![], vec!["::/0"], None),
            // An entry that is not a network covers nothing.
            (
                "10.5.0.7",
                vec!["worker-7"],
                vec!["10.5.0.0", "10.5.0.0/33", "/"],
                None,
            ),
        ] {
            let known = discovery(&addresses, &cidrs);
            let address = address.parse().expect(address);
            assert_eq!(
                covered_by(address, Some(&known)),
                want,
                "{address:?} in {addresses:?} {cidrs:?}"
            );
        }
    }

    #[test]
    fn a_cluster_without_discovery_covers_nothing() {
        let address = "10.5.0.7".parse().expect("address");
        assert_eq!(covered_by(address, None), None);
    }
}
