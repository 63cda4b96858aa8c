//! The link of a machine with its addresses and routes, and its name servers.

use super::RenderError;
use super::draft::Draft;
use crate::settings::network::ALIAS;
use crate::talos::schema::MAIN;
use ichor_crds::{MachineAddressing, MachineNetwork, TalosMachineSpec};
use serde_json::{Value, json};

const RESOLVER: &str = "ResolverConfig";

pub(super) fn fill(draft: &mut Draft, machine: &TalosMachineSpec) -> Result<(), RenderError> {
    let Some(network) = &machine.network else {
        return Ok(());
    };
    add_name_servers(draft, &network.nameservers)?;
    // A patch may configure the link of a machine that names only its name servers.
    let names_link =
        network.interface.is_some() || network.addressing.is_some() || !network.routes.is_empty();
    if !names_link && !network.nameservers.is_empty() {
        return Ok(());
    }
    let mac = match (&network.interface, machine.identity.macs.as_slice()) {
        (Some(mac), _) | (None, [mac]) => mac.to_ascii_lowercase(),
        // By default, Talos uses DHCP on every link.
        _ if !is_static(network) && network.routes.is_empty() => return Ok(()),
        _ => {
            return Err(RenderError::Machine {
                field: "spec.network.interface",
                problem: "is required for addresses and routes: the MAC address of the link, one of spec.identity.macs",
            });
        }
    };
    if draft.is_network_in_main() {
        let interface = interface(&mac, network);
        draft.set(MAIN, "/machine/network", "interfaces", json!([interface]));
        return Ok(());
    }
    for document in documents(&mac, network) {
        draft.add(&document)?;
    }
    Ok(())
}

fn add_name_servers(draft: &mut Draft, servers: &[String]) -> Result<(), RenderError> {
    if servers.is_empty() {
        return Ok(());
    }
    if draft.is_network_in_main() {
        draft.set(MAIN, "/machine/network", "nameservers", servers);
        return Ok(());
    }
    if draft.fields(RESOLVER, "").is_none() {
        draft.add(&json!({"apiVersion": "v1alpha1", "kind": RESOLVER}))?;
    }
    let servers = servers.iter().map(|address| json!({"address": address}));
    draft.set(RESOLVER, "", "nameservers", servers.collect::<Value>());
    Ok(())
}

fn is_static(network: &MachineNetwork) -> bool {
    network.addressing == Some(MachineAddressing::Static)
}

/// The form of the main document.
fn interface(mac: &str, network: &MachineNetwork) -> Value {
    // A bond, bridge or VLAN may have the current address of the link, too.
    let selector = match network.current_mac {
        Some(true) => json!({"hardwareAddr": mac, "physical": true}),
        _ => json!({"permanentAddr": mac}),
    };
    let mut interface = json!({"deviceSelector": selector});
    if is_static(network) {
        interface["addresses"] = json!(network.addresses);
    } else {
        interface["dhcp"] = true.into();
    }
    if !network.routes.is_empty() {
        interface["routes"] = routes(network, "network");
    }
    interface
}

fn documents(mac: &str, network: &MachineNetwork) -> Vec<Value> {
    let document = |kind| json!({"apiVersion": "v1alpha1", "kind": kind, "name": ALIAS});
    let mut alias = document("LinkAliasConfig");
    // An alias considers only physical links.
    let field = match network.current_mac {
        Some(true) => "hardware_addr",
        _ => "permanent_addr",
    };
    alias["selector"] = json!({"match": format!("mac(link.{field}) == \"{mac}\"")});
    let mut documents = vec![alias];
    if !is_static(network) {
        documents.push(document("DHCPv4Config"));
    }
    if is_static(network) || !network.routes.is_empty() {
        let mut link = document("LinkConfig");
        let addresses = network.addresses.iter();
        link["addresses"] = addresses.map(|it| json!({"address": it})).collect();
        link["routes"] = routes(network, "destination");
        documents.push(link);
    }
    documents
}

/// The routes, with this name for their destination. Talos creates the default route if it is missing, and rejects
/// `0.0.0.0/0` in some versions.
fn routes(network: &MachineNetwork, destination: &str) -> Value {
    let routes = network.routes.iter().map(|route| {
        let mut fields = json!({});
        if !route.gateway.is_empty() {
            fields["gateway"] = route.gateway.as_str().into();
        }
        let network = route.network.as_deref();
        if let Some(network) = network.filter(|it| !["0.0.0.0/0", "::/0"].contains(it)) {
            fields[destination] = network.into();
        }
        fields
    });
    routes.collect()
}
