//! Reads the network settings of a configuration.
//!
//! The result is the same whether the settings are in the main document or in the separate
//! documents of Talos 1.12 and later. Values that cannot be parsed are left out.

use crate::config::{Config, Document};
use crate::talos::kinds::{Network, has_network};
use crate::talos::schema::MAIN;
use ipnet::IpNet;
use serde_json::Value;
use std::net::IpAddr;

/// The alias that Ichor gives the link in `spec.network` of a TalosMachine, since Talos 1.12.
/// Patches can refer to the link by this alias.
pub(crate) const ALIAS: &str = "ichor0";

/// Whether a kind of document configures a link. The name of the document is the name of the link.
pub(crate) fn is_link(kind: &str) -> bool {
    has_network(kind, &[Network::PhysicalLink, Network::CreatesLink])
}

/// Whether the name of a document of this kind is a virtual IP address.
pub(crate) fn is_virtual_address(kind: &str) -> bool {
    has_network(kind, &[Network::VirtualAddress])
}

const DEFAULT_KUBE_PRISM_PORT: u64 = 7445;
const DEFAULT_API_SERVER_PORT: u16 = 6443;

/// A link that a configuration sets up: a physical one, a VLAN, a bond, a bridge or a tunnel.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Link {
    /// The name or alias of the link, or its selector such as `driver=igb`. A VLAN in the main
    /// document is named `PARENT.ID`.
    pub name: String,
    /// The static addresses of the link.
    pub addresses: Vec<IpNet>,
    /// The static routes of the link.
    pub routes: Vec<Route>,
    /// Whether the configuration enables DHCP on the link, for IPv4 or IPv6.
    pub dhcp: bool,
    dummy: bool,
    from_spec: bool,
}

/// A static route of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    /// The destination network, or `None` for the default route.
    pub destination: Option<IpNet>,
    /// The gateway, or `None` if the destination is directly on the link.
    pub gateway: Option<IpAddr>,
}

impl Link {
    /// Whether this is `lo` or a dummy link, whose addresses no other machine sees.
    pub fn is_local(&self) -> bool {
        self.dummy || self.name == "lo"
    }

    /// Whether this link comes from `spec.network` of the TalosMachine.
    pub fn is_from_spec(&self) -> bool {
        self.from_spec
    }
}

/// Returns the links that a configuration sets up. Settings with the same link name are merged.
pub fn links(config: &Config) -> Vec<Link> {
    let mut links: Vec<Link> = Vec::new();
    for link in config.documents().iter().flat_map(links_of) {
        match links.iter_mut().find(|known| known.name == link.name) {
            Some(known) => {
                known.addresses.extend(link.addresses);
                known.routes.extend(link.routes);
                known.dhcp |= link.dhcp;
                known.dummy |= link.dummy;
            }
            None => links.push(link),
        }
    }
    links
}

/// Returns the virtual IP addresses in a configuration. Talos moves them between control planes.
pub fn virtual_addresses(config: &Config) -> Vec<IpAddr> {
    virtual_links(config)
        .into_iter()
        .map(|(ip, _)| ip)
        .collect()
}

/// Returns the virtual IP addresses with the names of their links.
pub fn virtual_links(config: &Config) -> Vec<(IpAddr, String)> {
    let mut found: Vec<(Option<&str>, String)> = Vec::new();
    for document in config.documents() {
        if is_virtual_address(document.kind()) {
            let link = document.value()["link"].as_str().unwrap_or_default();
            found.push((document.name(), link.to_owned()));
        }
        for interface in interfaces(document) {
            let name = interface_name(interface);
            for vlan in items(&interface["vlans"]) {
                let link = format!("{name}.{}", vlan["vlanId"]);
                found.push((vlan["vip"]["ip"].as_str(), link));
            }
            found.push((interface["vip"]["ip"].as_str(), name));
        }
    }
    found
        .into_iter()
        .filter_map(|(text, link)| Some((text?.parse().ok()?, link)))
        .collect()
}

/// Returns the port of KubePrism, the proxy for the Kubernetes API on each machine, or `None` if it
/// is off. This follows `K8sKubePrismConfig` in Talos's `pkg/machinery/config/types/v1alpha1`.
pub fn kube_prism_port(config: &Config) -> Option<u64> {
    config.documents().iter().find_map(|document| {
        if document.kind() == "KubePrismConfig" {
            return document.value()["port"].as_u64();
        }
        let feature = document.value().pointer("/machine/features/kubePrism")?;
        let port = feature["port"].as_u64().filter(|port| *port != 0);
        (feature["enabled"] == true).then_some(port.unwrap_or(DEFAULT_KUBE_PRISM_PORT))
    })
}

/// Returns the URL of the Kubernetes API.
pub fn endpoint(config: &Config) -> Option<&str> {
    config
        .text("KubeClusterConfig", "/endpoint")
        .or_else(|| config.text(MAIN, "/cluster/controlPlane/endpoint"))
}

/// Returns the port at which the API server of a control plane listens.
pub fn api_server_port(config: &Config) -> u16 {
    // Extra arguments take precedence in Talos.
    let places = [
        ("KubeAPIServerConfig", "/extraArgs/secure-port"),
        ("KubeAPIServerConfig", "/apiPort"),
        (MAIN, "/cluster/apiServer/extraArgs/secure-port"),
        (MAIN, "/cluster/controlPlane/localAPIServerPort"),
    ];
    let port_at = |(kind, pointer): (&str, &str)| {
        let port = crate::argument_number(config.find(kind, pointer)?)?;
        let port = u16::try_from(port).ok()?;
        (port != 0).then_some(port)
    };
    places
        .into_iter()
        .find_map(port_at)
        .unwrap_or(DEFAULT_API_SERVER_PORT)
}

/// Returns the static host name.
pub fn hostname(config: &Config) -> Option<&str> {
    config
        .text("HostnameConfig", "/hostname")
        .or_else(|| config.text(MAIN, "/machine/network/hostname"))
}

/// Whether an address is valid only on its link, such as `169.254.0.1` or `fe80::1`.
pub fn is_link_local(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    }
}

fn links_of(document: &Document) -> Vec<Link> {
    let kind = document.kind();
    let value = document.value();
    if is_link(kind) {
        let mut link = link_in_separate_document(value);
        link.dummy = kind == "DummyLinkConfig";
        let peer = value["peer"]
            .is_object()
            .then(|| link_in_separate_document(&value["peer"]));
        return [link].into_iter().chain(peer).collect();
    }
    if matches!(kind, "DHCPv4Config" | "DHCPv6Config") {
        let mut link = link_in_separate_document(value);
        link.dhcp = true;
        return vec![link];
    }
    let mut links = Vec::new();
    for (index, interface) in interfaces(document).iter().enumerate() {
        if interface["ignore"] == true {
            continue;
        }
        let name = interface_name(interface);
        for vlan in items(&interface["vlans"]) {
            links.push(link_in_main_document(
                format!("{name}.{}", vlan["vlanId"]),
                vlan,
            ));
        }
        let mut link = link_in_main_document(name, interface);
        // Ichor renders the link of `spec.network` as the first interface, selected by its MAC
        // address. Patches add their interfaces after it.
        let selector = &interface["deviceSelector"];
        let selects_current_mac =
            selector["hardwareAddr"].is_string() && selector["physical"] == true;
        let selects_permanent_mac = selector["permanentAddr"].is_string();
        link.from_spec = index == 0 && (selects_permanent_mac || selects_current_mac);
        links.push(link);
    }
    links
}

fn link_in_separate_document(value: &Value) -> Link {
    let name = value["name"].as_str().unwrap_or_default();
    let addresses = items(&value["addresses"])
        .iter()
        .filter_map(|entry| address(entry["address"].as_str()?));
    Link {
        name: name.to_owned(),
        addresses: addresses.collect(),
        routes: routes(value, "destination"),
        from_spec: name == ALIAS,
        ..Link::default()
    }
}

fn link_in_main_document(name: String, value: &Value) -> Link {
    let addresses = items(&value["addresses"]).iter().chain([&value["cidr"]]);
    Link {
        name,
        addresses: addresses
            .filter_map(|entry| address(entry.as_str()?))
            .collect(),
        routes: routes(value, "network"),
        dhcp: value["dhcp"] == true,
        dummy: value["dummy"] == true,
        from_spec: false,
    }
}

/// The name of an interface of the main document, or else its selector.
pub(crate) fn interface_name(interface: &Value) -> String {
    if let Some(name) = interface["interface"]
        .as_str()
        .filter(|name| !name.is_empty())
    {
        return name.to_owned();
    }
    let selector = interface["deviceSelector"].as_object();
    let fields = selector
        .into_iter()
        .flatten()
        .map(|(key, value)| match value.as_str() {
            Some(text) => format!("{key}={text}"),
            None => format!("{key}={value}"),
        });
    fields.collect::<Vec<_>>().join(",")
}

fn routes(link: &Value, destination_field: &str) -> Vec<Route> {
    let routes = items(&link["routes"]).iter().map(|route| Route {
        destination: route[destination_field]
            .as_str()
            .and_then(|text| text.parse().ok()),
        gateway: route["gateway"].as_str().and_then(|text| text.parse().ok()),
    });
    routes.collect()
}

/// Parses an address of a link. Without a prefix length it stands for a single host (/32 or /128),
/// as it does in Talos's main document.
pub(crate) fn address(text: &str) -> Option<IpNet> {
    let single = || text.parse::<IpAddr>().ok().map(IpNet::from);
    text.parse().ok().or_else(single)
}

/// The interfaces of the main document; empty for other documents.
pub(crate) fn interfaces(document: &Document) -> &[Value] {
    if document.kind() != MAIN {
        return &[];
    }
    items(&document.value()["machine"]["network"]["interfaces"])
}

/// The items of a list; empty for other values.
pub(crate) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or_default(Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_port_of_the_api_server_is_found_in_both_formats() {
        let document = "{}\n---\napiVersion: v1alpha1\nkind: KubeAPIServerConfig";
        for (cluster, want) in [
            ("{}", 6443),
            ("{controlPlane: {localAPIServerPort: 0}}", 6443),
            ("{controlPlane: {localAPIServerPort: 443}}", 443),
            (
                "{controlPlane: {localAPIServerPort: 443}, apiServer: {extraArgs: {secure-port: '8443'}}}",
                8443,
            ),
            (&format!("{document}\napiPort: 443"), 443),
            (
                &format!("{document}\napiPort: 443\nextraArgs: {{secure-port: '8443'}}"),
                8443,
            ),
        ] {
            let text = format!("version: v1alpha1\nmachine: {{}}\ncluster: {cluster}\n");
            let config = Config::parse(&text).expect("a configuration");
            assert_eq!(api_server_port(&config), want, "{cluster}");
        }
    }
}
