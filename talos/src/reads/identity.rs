//! Reads the identity of a machine.

use crate::connection::Connection;
use crate::error::TalosError;
use crate::model::{Identity, LinkDefect, OtherLink};
use crate::proto::specs;
use crate::resource::{Type, text};

const SYSTEM_INFORMATION: Type = Type {
    namespace: "hardware",
    name: "SystemInformations.hardware.talos.dev",
};
pub(super) const LINKS: Type = Type {
    namespace: "network",
    name: "LinkStatuses.net.talos.dev",
};
const HARDWARE_ADDRESSES: Type = Type {
    namespace: "network",
    name: "HardwareAddresses.net.talos.dev",
};
const NODE_IDENTITY: Type = Type {
    namespace: "cluster",
    name: "Identities.cluster.talos.dev",
};
/// `ARPHRD_ETHER`.
const ETHER: i32 = 1;

/// `talos.resource.definitions.cluster.IdentitySpec`.
#[derive(Clone, PartialEq, prost::Message)]
struct NodeIdentity {
    #[prost(string, tag = "1")]
    node_id: String,
}

impl Connection {
    /// The node identity of Talos, which is stored in STATE: a different one means that STATE was wiped. `None` if the
    /// node has none.
    pub async fn node_identity(&self) -> Result<Option<String>, TalosError> {
        let spec: Option<NodeIdentity> = self.get(NODE_IDENTITY, "local").await?;
        Ok(spec.map(|spec| spec.node_id).filter(|id| !id.is_empty()))
    }

    /// UUID, serial and MAC addresses, read on this connection [match-whole-identity]. Missing parts are empty.
    pub async fn identity(&self) -> Result<Identity, TalosError> {
        let (system, links) = tokio::try_join!(
            self.get::<specs::SystemInformation>(SYSTEM_INFORMATION, "systeminformation"),
            self.list(LINKS, |name, link: specs::LinkStatus| (name, link)),
        )?;
        let system = system.unwrap_or_default();
        let (mut macs, mut other_links) = physical_macs(&links);
        if macs.is_empty() {
            let first: Option<specs::HardwareAddr> = self.get(HARDWARE_ADDRESSES, "first").await?;
            macs.extend(first.and_then(|first| mac(&first.hardware_addr)));
        }
        if !macs.is_empty() {
            other_links.clear();
        }
        Ok(Identity {
            uuid: system.uuid.trim().to_ascii_lowercase(),
            serial: text(&system.serial_number),
            macs,
            manufacturer: text(&system.manufacturer),
            product: text(&system.product_name),
            other_links,
        })
    }
}

/// The permanent addresses of physical links, and the other links.
fn physical_macs(links: &[(String, specs::LinkStatus)]) -> (Vec<String>, Vec<OtherLink>) {
    let (mut macs, mut others) = (Vec::new(), Vec::new());
    for (name, link) in links {
        match physical_mac(link) {
            Ok(mac) => macs.push(mac),
            Err(why) => others.push(OtherLink {
                name: name.clone(),
                why,
            }),
        }
    }
    macs.sort();
    macs.dedup();
    (macs, others)
}

/// Bonds, bridges and similar links have a kind. If a driver reports no permanent address, the link address is
/// unchanged.
pub(super) fn physical_mac(link: &specs::LinkStatus) -> Result<String, LinkDefect> {
    if link.r#type != ETHER {
        return Err(LinkDefect::NotEthernet);
    }
    if !link.kind.is_empty() {
        return Err(LinkDefect::Virtual(link.kind.clone()));
    }
    let address = mac(&link.permanent_addr).or_else(|| mac(&link.hardware_addr));
    address.ok_or(LinkDefect::NoAddress)
}

pub(super) fn mac(bytes: &[u8]) -> Option<String> {
    if bytes.is_empty() || bytes.iter().all(|byte| *byte == 0) {
        return None;
    }
    let parts: Vec<String> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    Some(parts.join(":"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn link(kind: &str, link_type: i32, permanent: &[u8], address: &[u8]) -> specs::LinkStatus {
        specs::LinkStatus {
            r#type: link_type,
            hardware_addr: address.to_vec(),
            kind: kind.to_owned(),
            permanent_addr: permanent.to_vec(),
            ..specs::LinkStatus::default()
        }
    }

    #[test]
    fn macs_are_the_permanent_ones_of_hardware() {
        let a = [2, 0, 0, 0, 0, 0x0a];
        let b = [2, 0, 0, 0, 0, 0x0b];
        let c = [2, 0, 0, 0, 0, 0x0c];
        for (what, links, want, unfit) in [
            (
                "permanent before current",
                vec![link("", 1, &a, &b)],
                vec!["02:00:00:00:00:0a"],
                vec![],
            ),
            (
                "current without permanent",
                vec![link("", 1, &[], &b)],
                vec!["02:00:00:00:00:0b"],
                vec![],
            ),
            (
                "all zero is none",
                vec![link("", 1, &[0; 6], &[0; 6])],
                vec![],
                vec![LinkDefect::NoAddress],
            ),
            (
                "bonds, bridges and loopback do not count",
                vec![
                    link("bond", 1, &[], &a),
                    link("bridge", 1, &[], &b),
                    link("", 772, &[], &c),
                ],
                vec![],
                vec![
                    LinkDefect::Virtual("bond".to_owned()),
                    LinkDefect::Virtual("bridge".to_owned()),
                    LinkDefect::NotEthernet,
                ],
            ),
            (
                "sorted, once each",
                vec![
                    link("", 1, &b, &a),
                    link("", 1, &a, &a),
                    link("", 1, &b, &b),
                ],
                vec!["02:00:00:00:00:0a", "02:00:00:00:00:0b"],
                vec![],
            ),
        ] {
            let links: Vec<_> = links
                .into_iter()
                .map(|link| ("eth".to_owned(), link))
                .collect();
            let (macs, others) = physical_macs(&links);
            assert_eq!(macs, want, "{what}");
            let others: Vec<_> = others.into_iter().map(|other| other.why).collect();
            assert_eq!(others, unfit, "{what}");
        }
    }
}
