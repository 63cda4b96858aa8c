//! Reads the addresses of a machine, and separates its own addresses from those that Pods add.

use super::address;
use crate::connection::Connection;
use crate::error::TalosError;
use crate::proto::specs;
use crate::resource::Type;
use std::net::IpAddr;

const ADDRESS_STATUSES: Type = Type {
    namespace: "network",
    name: "AddressStatuses.net.talos.dev",
};
/// The addresses that Talos assigns: static addresses, virtual IP addresses, and addresses from
/// DHCP or the platform.
const ADDRESS_SPECS: Type = Type {
    namespace: "network",
    name: "AddressSpecs.net.talos.dev",
};
/// The link name under which Talos lists public addresses that a cloud maps to the machine by NAT.
const EXTERNAL_LINK: &str = "external";
/// `RT_SCOPE_UNIVERSE` of Linux.
const SCOPE_GLOBAL: i32 = 0;
/// `IFA_F_SECONDARY` of Linux. For IPv6, it marks a temporary address.
const FLAG_SECONDARY: u32 = 1;

/// The global addresses of a machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Addresses {
    /// The addresses that Talos or the platform has assigned, including Talos's virtual IP
    /// addresses, and the primary address in each network.
    pub own: Vec<IpAddr>,
    /// The addresses that a program such as kube-vip has added, and may move to another machine.
    pub floating: Vec<IpAddr>,
}

/// A global address of a machine, with its link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkAddress {
    /// The address.
    pub ip: IpAddr,
    /// The name of the link, or `None` for a public address that a cloud maps to the machine by
    /// NAT.
    pub link: Option<String>,
}

impl Connection {
    /// The global addresses that the machine has now.
    pub async fn addresses(&self) -> Result<Addresses, TalosError> {
        let assigned = self.list(ADDRESS_SPECS, |id, ()| id);
        let statuses = self.list(ADDRESS_STATUSES, |_, status| status);
        let (assigned, statuses) = futures::future::try_join(assigned, statuses).await?;
        Ok(Addresses::of(&assigned, statuses))
    }

    /// The same addresses as [`Self::addresses`], each with its link.
    pub async fn link_addresses(&self) -> Result<Vec<LinkAddress>, TalosError> {
        let statuses = self.list(ADDRESS_STATUSES, |_, status| LinkAddress::of(status));
        Ok(statuses.await?.into_iter().flatten().collect())
    }
}

impl LinkAddress {
    fn of(status: specs::AddressStatus) -> Option<Self> {
        if status.scope != SCOPE_GLOBAL {
            return None;
        }
        let ip = status.address?.ip;
        Some(Self {
            ip: address(&specs::Ip { ip })?,
            link: (status.link_name != EXTERNAL_LINK).then_some(status.link_name),
        })
    }
}

impl Addresses {
    /// Sorts the global addresses into own and floating addresses.
    ///
    /// `spec_ids` are the IDs of the addresses that Talos has assigned, such as `eth0/10.5.0.2/24`.
    /// A machine can also get its own address from a router advertisement or a container runtime,
    /// so the primary address in each network counts as its own, too.
    fn of(spec_ids: &[String], statuses: Vec<specs::AddressStatus>) -> Self {
        let assigned: Vec<IpAddr> = spec_ids
            .iter()
            .filter_map(|id| id.rsplit('/').nth(1)?.parse().ok())
            .collect();
        let mut addresses = Self::default();
        for status in statuses
            .into_iter()
            .filter(|status| status.scope == SCOPE_GLOBAL)
        {
            let prefix = status.address.unwrap_or_default();
            let Some(ip) = address(&specs::Ip { ip: prefix.ip }) else {
                continue;
            };
            let address_bits = if ip.is_ipv4() { 32 } else { 128 };
            let has_network = prefix.prefix_length < address_bits;
            let is_primary = has_network && status.flags & FLAG_SECONDARY == 0;
            if is_primary || assigned.contains(&ip) || status.link_name == EXTERNAL_LINK {
                addresses.own.push(ip);
            } else {
                addresses.floating.push(ip);
            }
        }
        addresses
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::common::NetIpPrefix;

    #[test]
    fn an_address_that_a_pod_has_added_is_not_the_machines_own() {
        let assigned = ["net0/203.0.113.7/32", "eth0/10.5.0.3/24"].map(str::to_owned);
        // The columns are the case, the link, the address, its prefix length, its scope, its flags,
        // and the expected numbers of own and of floating addresses.
        #[rustfmt::skip]
        let cases = [
            ("a container", "eth0", "10.5.0.2", 24, SCOPE_GLOBAL, 0, (1, 0)),
            ("a second static address", "eth0", "10.5.0.3", 24, SCOPE_GLOBAL, FLAG_SECONDARY, (1, 0)),
            ("DHCP in a cloud", "eth0", "203.0.113.7", 32, SCOPE_GLOBAL, 0, (1, 0)),
            ("a translated address", EXTERNAL_LINK, "203.0.113.8", 32, SCOPE_GLOBAL, 0, (1, 0)),
            ("a router advertisement", "eth0", "fd00::7", 64, SCOPE_GLOBAL, 0, (1, 0)),
            ("kube-vip", "eth0", "10.5.0.10", 32, SCOPE_GLOBAL, 0, (0, 1)),
            ("kube-vip with a subnet", "eth0", "10.5.0.10", 24, SCOPE_GLOBAL, FLAG_SECONDARY, (0, 1)),
            ("kube-vip with IPv6", "eth0", "fd00::10", 128, SCOPE_GLOBAL, 0, (0, 1)),
            ("link-local", "eth0", "fe80::7", 64, 253, 0, (0, 0)),
        ];
        for (case, link, ip, prefix_length, scope, flags, want) in cases {
            let ip = match ip.parse().expect("an address") {
                IpAddr::V4(ip) => ip.octets().to_vec(),
                IpAddr::V6(ip) => ip.octets().to_vec(),
            };
            let status = specs::AddressStatus {
                address: Some(NetIpPrefix { ip, prefix_length }),
                link_name: link.to_owned(),
                scope,
                flags,
                ..specs::AddressStatus::default()
            };
            let placed = LinkAddress::of(status.clone()).map(|placed| placed.link.is_some());
            let has_link = (scope == SCOPE_GLOBAL).then_some(link != EXTERNAL_LINK);
            assert_eq!(placed, has_link, "{case}");
            let found = Addresses::of(&assigned, vec![status]);
            assert_eq!((found.own.len(), found.floating.len()), want, "{case}");
        }
    }
}
