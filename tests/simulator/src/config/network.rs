//! The address, the gateways and the ingress firewall that a configuration sets.

use std::net::{IpAddr, Ipv4Addr};
use std::ops::RangeInclusive;

use ipnet::IpNet;
use serde_json::Value;

use super::documents::list;

/// Returns the static address of the link with the API. A simulated machine has only one address, so it keeps that from DHCP if the link has
/// both.
pub(super) fn static_address(main: &Value, documents: &[Value]) -> Option<IpAddr> {
    let interfaces = list(&main["machine"]["network"]["interfaces"])
        .filter(|link| link["dummy"] != true && link["dhcp"] != true)
        .flat_map(|link| [&link["addresses"][0], &link["cidr"]].map(|it| (&link["interface"], it)));
    let has_dhcp = |name: &Value| of_kind(documents, "DHCPv4Config").any(|it| it["name"] == *name);
    let links = of_kind(documents, "LinkConfig")
        .filter(|link| !has_dhcp(&link["name"]))
        .map(|link| (&link["name"], &link["addresses"][0]["address"]));
    interfaces
        .chain(links)
        .filter(|(name, _)| !name.as_str().is_some_and(is_another_link))
        .find_map(|(_, prefix)| prefix.as_str()?.split('/').next()?.parse().ok())
}

/// Does the same for a machine whose links have no permanent MAC address. A selector by that address matches no link. Documents for a link
/// also switch off the default DHCP, so the machine then has no address at all.
pub(super) fn address_without_permanent_mac(main: &Value, documents: &[Value]) -> Option<IpAddr> {
    let mut aliases = of_kind(documents, "LinkAliasConfig");
    let is_permanent = |it: &str| it.contains("link.permanent_addr");
    if aliases.any(|it| it["selector"]["match"].as_str().is_some_and(is_permanent)) {
        return Some(Ipv4Addr::UNSPECIFIED.into());
    }
    let mut interfaces = list(&main["machine"]["network"]["interfaces"]);
    let is_missing = interfaces.any(|it| it["deviceSelector"]["permanentAddr"].is_string());
    static_address(main, documents).filter(|_| !is_missing)
}

/// The names that a configuration adds to those of the network cards.
#[derive(Clone, Default)]
pub struct LinkNames {
    /// The alias of `eth0`. The first selector is assumed to match it.
    pub alias: Option<String>,
    /// The links that it creates, each with its kind.
    pub created: Vec<(String, &'static str)>,
}

impl LinkNames {
    pub(super) fn read(main: &Value, documents: &[Value]) -> Self {
        let mut created = Vec::new();
        for (document, kind) in [
            ("BondConfig", "bond"),
            ("BridgeConfig", "bridge"),
            ("DummyLinkConfig", "dummy"),
            ("VLANConfig", "vlan"),
            ("WireguardConfig", "wireguard"),
        ] {
            let older = list(&main["machine"]["network"]["interfaces"])
                .filter(|link| link[kind].is_object() || link[kind] == true)
                .map(|link| &link["interface"]);
            let newer = of_kind(documents, document).map(|link| &link["name"]);
            let names = older.chain(newer).filter_map(Value::as_str);
            created.extend(names.map(|name| (name.to_owned(), kind)));
        }
        let mut aliases = of_kind(documents, "LinkAliasConfig");
        Self {
            alias: aliases.find_map(|alias| Some(alias["name"].as_str()?.to_owned())),
            created,
        }
    }
}

/// Returns the virtual addresses of all links.
pub(super) fn virtual_addresses(main: &Value, documents: &[Value]) -> Vec<IpAddr> {
    list(&main["machine"]["network"]["interfaces"])
        .map(|link| &link["vip"]["ip"])
        .chain(of_kind(documents, "Layer2VIPConfig").map(|it| &it["name"]))
        .filter_map(|address| address.as_str()?.parse().ok())
        .collect()
}

/// The gateway of a route that neither a static address nor a route without a gateway reaches.
#[derive(Debug)]
pub struct Gateway {
    pub address: IpAddr,
    /// Whether its link also gets an address from DHCP.
    has_dhcp: bool,
}

impl Gateway {
    /// Returns whether a machine with this lease reaches it. The network of a lease is a /24. What routers advertise for IPv6 is unknown.
    pub fn is_reached_from(&self, lease: IpAddr) -> bool {
        let is_near = IpNet::new(lease, 24).is_ok_and(|network| network.contains(&self.address));
        self.has_dhcp && (is_near || self.address.is_ipv6())
    }
}

/// Returns the gateways of `machine.network.interfaces` and of the documents for links that are outside the networks of their links.
pub(super) fn distant_gateways(main: &Value, documents: &[Value]) -> Vec<Gateway> {
    let mut gateways = Vec::new();
    for link in list(&main["machine"]["network"]["interfaces"]).chain(documents) {
        let routes = || list(&link["routes"]);
        let direct = routes()
            .filter(|route| route["gateway"].as_str().is_none_or(str::is_empty))
            .flat_map(|route| [&route["network"], &route["destination"]]);
        let networks: Vec<IpNet> = list(&link["addresses"])
            .flat_map(|address| [address, &address["address"]])
            .chain([&link["cidr"]])
            .chain(direct)
            .filter_map(|network| network.as_str()?.parse().ok())
            .collect();
        let is_near = |address: &IpAddr| {
            matches!(address, IpAddr::V6(address) if address.is_unicast_link_local())
                || networks.iter().any(|network| network.contains(address))
        };
        let has_dhcp = link["dhcp"] == true
            || of_kind(documents, "DHCPv4Config").any(|dhcp| dhcp["name"] == link["name"]);
        let addresses = routes().filter_map(|route| route["gateway"].as_str()?.parse().ok());
        let distant = addresses.filter(|address| !is_near(address));
        gateways.extend(distant.map(|address| Gateway { address, has_dhcp }));
    }
    gateways
}

/// The API is on `eth0`. An alias or a selector is assumed to name that link.
fn is_another_link(name: &str) -> bool {
    let number = name.strip_prefix("eth").map(str::parse::<u32>);
    name == "lo" || matches!(number, Some(Ok(1..)))
}

fn of_kind<'a>(documents: &'a [Value], kind: &'a str) -> impl Iterator<Item = &'a Value> {
    documents.iter().filter(move |it| it["kind"] == kind)
}

/// The firewall for TCP: internal/app/machined/pkg/controllers/network/nftables_chain_config.go.
///
/// Talos accepts everything on `lo`. Here, callers on loopback addresses stand for remote ones, so they get no exception.
#[derive(Clone, Default)]
pub struct Firewall {
    /// Whether the default action is `block`.
    blocks: bool,
    rules: Vec<Rule>,
}

/// A `NetworkRuleConfig`.
#[derive(Clone)]
struct Rule {
    ports: Vec<RangeInclusive<u64>>,
    subnets: Vec<IpNet>,
    /// An exception applies to all subnets of its rule.
    exceptions: Vec<IpNet>,
}

impl Firewall {
    pub(super) fn read(documents: &[Value]) -> Self {
        let mut defaults = of_kind(documents, "NetworkDefaultActionConfig");
        let rules = of_kind(documents, "NetworkRuleConfig");
        let rules = rules.filter(|rule| rule["portSelector"]["protocol"] == "tcp");
        Self {
            blocks: defaults.any(|it| it["ingress"] == "block"),
            rules: rules.map(Rule::read).collect(),
        }
    }

    /// Returns whether a new connection gets through. With `block`, a rule accepts its sources. With `accept`, it drops all others.
    pub fn admits(&self, source: IpAddr, port: u16) -> bool {
        let covers = |rule: &&Rule| rule.ports.iter().any(|it| it.contains(&port.into()));
        let mut rules = self.rules.iter().filter(covers);
        if self.blocks {
            rules.any(|rule| rule.has(source))
        } else {
            rules.all(|rule| rule.has(source))
        }
    }

    /// Returns whether an established connection continues. Talos makes an exception for them only with `block`.
    pub fn keeps(&self, source: IpAddr, port: u16) -> bool {
        self.blocks || self.admits(source, port)
    }
}

impl Rule {
    fn read(rule: &Value) -> Self {
        let networks = |key: &str| -> Vec<IpNet> {
            let sources = list(&rule["ingress"]);
            sources
                .filter_map(|it| it[key].as_str()?.parse().ok())
                .collect()
        };
        let ports = list(&rule["portSelector"]["ports"]);
        Self {
            ports: ports.filter_map(port_range).collect(),
            subnets: networks("subnet"),
            exceptions: networks("except"),
        }
    }

    fn has(&self, source: IpAddr) -> bool {
        let is_in = |networks: &[IpNet]| networks.iter().any(|it| it.contains(&source));
        is_in(&self.subnets) && !is_in(&self.exceptions)
    }
}

fn port_range(value: &Value) -> Option<RangeInclusive<u64>> {
    if let Some(port) = value.as_u64() {
        return Some(port..=port);
    }
    let (first, last) = value.as_str()?.split_once('-')?;
    Some(first.parse().ok()?..=last.parse().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_firewall_judges_new_and_established_connections() {
        let rule = |protocol: &str, port: Value, ingress: Value| {
            let selector = json!({"ports": [port], "protocol": protocol});
            json!({"kind": "NetworkRuleConfig", "portSelector": selector, "ingress": ingress})
        };
        let api = |ingress| rule("tcp", json!(50_000), ingress);
        let (near, far) = (
            json!({"subnet": "127.0.0.0/8"}),
            json!({"subnet": "192.0.2.0/24"}),
        );
        let except = json!({"subnet": "127.0.0.0/24", "except": "127.0.0.1/32"});
        // The rules, and whether they admit the caller with `block` and with `accept`.
        for (rules, with_block, with_accept) in [
            (vec![], false, true),
            (vec![api(json!([near]))], true, true),
            (vec![api(json!([far]))], false, false),
            (vec![api(json!([far, near]))], true, true),
            (vec![api(json!([far])), api(json!([near]))], true, false),
            (vec![api(json!([near, except]))], false, false),
            (vec![api(json!([{"subnet": "::/0"}]))], false, false),
            (vec![api(json!([]))], false, false),
            (
                vec![rule("tcp", json!("49000-50000"), json!([near]))],
                true,
                true,
            ),
            (vec![rule("tcp", json!(6443), json!([near]))], false, true),
            (vec![rule("tcp", json!(6443), json!([far]))], false, true),
            (vec![rule("udp", json!(50_000), json!([near]))], false, true),
        ] {
            for (action, want) in [
                ("block", (with_block, true)),
                ("accept", (with_accept, with_accept)),
            ] {
                let mut documents = rules.clone();
                documents.push(json!({"kind": "NetworkDefaultActionConfig", "ingress": action}));
                let (firewall, caller) = (Firewall::read(&documents), [127, 0, 0, 1].into());
                let found = (
                    firewall.admits(caller, 50_000),
                    firewall.keeps(caller, 50_000),
                );
                assert_eq!(found, want, "{documents:?}");
            }
        }
    }

    #[test]
    fn only_the_link_with_the_api_has_the_address() {
        let link = |name: &str| json!({"kind": "LinkConfig", "name": name, "addresses": [{"address": "127.9.0.1/24"}]});
        let dhcp = json!({"kind": "DHCPv4Config", "name": "eth0"});
        let addresses = json!(["127.9.0.1/24"]);
        for (interface, documents, is_set) in [
            (
                json!({"interface": "eth0", "addresses": addresses}),
                vec![],
                true,
            ),
            (
                json!({"deviceSelector": {}, "cidr": "127.9.0.1/24"}),
                vec![],
                true,
            ),
            (
                json!({"interface": "eth0", "addresses": addresses, "dhcp": true}),
                vec![],
                false,
            ),
            (
                json!({"interface": "own", "addresses": addresses, "dummy": true}),
                vec![],
                false,
            ),
            (
                json!({"interface": "lo", "addresses": addresses}),
                vec![link("eth1")],
                false,
            ),
            (json!({}), vec![link("uplink")], true),
            (json!({}), vec![link("eth0"), dhcp], false),
        ] {
            let main = json!({"machine": {"network": {"interfaces": [interface]}}});
            let want = is_set.then_some(IpAddr::from([127, 9, 0, 1]));
            assert_eq!(
                static_address(&main, &documents),
                want,
                "{main} {documents:?}"
            );
        }
    }
}
