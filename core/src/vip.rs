//! Keeps a control plane that can hold the virtual IP address (VIP) of the endpoint [endpoint-survives].
//!
//! The status of the cluster remembers the address, because no machine shows it after the last control plane that had it is gone.

use crate::membership::is_in_maintenance;
use crate::text::host_of;
use ichor_crds::{Acceptance, EndpointVip, TalosCluster, TalosMachine};
use kube::ResourceExt as _;
use std::net::IpAddr;

/// Maximum number of control planes in the status.
const NAMES_MAX: usize = 64;

/// Finds the VIP of the endpoint in the statuses of the approved `control_planes`. Any VIP may be behind a host name, so the one that most of
/// them have is taken.
pub fn observe(cluster: &TalosCluster, control_planes: &[&TalosMachine]) -> Option<EndpointVip> {
    let host = host_of(&cluster.spec.endpoint);
    let host: Option<IpAddr> = host.parse().ok();
    let serves_endpoint = |address: &&String| host.is_none() || address.parse().ok() == host;
    let holders = |address: &str| {
        let holders = control_planes.iter().filter(|it| can_hold(it, address));
        let mut names: Vec<String> = holders.map(|it| it.name_any()).collect();
        names.sort();
        names.truncate(NAMES_MAX);
        names
    };
    let statuses = control_planes.iter().flat_map(|it| &it.status);
    let configured = statuses
        .flat_map(|it| &it.virtual_addresses)
        .filter(serves_endpoint)
        .max_by_key(|address| (holders(address).len(), *address));
    let remembered = of(cluster).filter(|it| !is_given_up(cluster, it, control_planes));
    let remembered = remembered.map(|it| &it.address).filter(serves_endpoint);
    let address = configured.or(remembered)?;
    Some(EndpointVip {
        address: address.clone(),
        control_planes: holders(address),
    })
}

/// Whether a person has removed the VIP from a control plane that still has a configuration. An old acceptance alone says nothing about one that
/// is gone or wiped.
fn is_given_up(
    cluster: &TalosCluster,
    vip: &EndpointVip,
    control_planes: &[&TalosMachine],
) -> bool {
    let removal = Acceptance::new(Acceptance::REMOVE_ADDRESS, &vip.address);
    let mut configured = control_planes.iter().filter(|it| !is_in_maintenance(it));
    cluster.spec.accept.contains(&removal)
        && configured.any(|it| vip.control_planes.contains(&it.name_any()))
}

/// Returns the VIP that control planes must be able to hold, unless a person has accepted that some cannot.
pub(crate) fn required(cluster: &TalosCluster) -> Option<&str> {
    let address = &of(cluster)?.address;
    let waiver = Acceptance::new(Acceptance::WITHOUT_VIP, address);
    (!cluster.spec.accept.contains(&waiver)).then_some(address)
}

/// Returns the VIP if this is the only one of several control planes that can hold it.
pub(crate) fn lost_without<'a>(cluster: &'a TalosCluster, machine: &str) -> Option<&'a str> {
    let (vip, address) = of(cluster).zip(required(cluster))?;
    let others_remain = cluster.status.as_ref()?.control_planes? > 1;
    (others_remain && vip.control_planes == [machine]).then_some(address)
}

/// Whether the machine runs a configuration with this VIP.
pub(crate) fn can_hold(machine: &TalosMachine, address: &str) -> bool {
    let mut own = machine.status.iter().flat_map(|it| &it.virtual_addresses);
    own.any(|it| it == address)
}

/// Says how control planes get a VIP.
pub(crate) fn remedy(address: &str) -> String {
    let waiver = Acceptance::new(Acceptance::WITHOUT_VIP, address);
    format!(
        "Add a TalosConfigPatch with the VIP {address} for the role controlplane. If the endpoint does not need it, add {waiver} to spec.accept of the TalosCluster"
    )
}

fn of(cluster: &TalosCluster) -> Option<&EndpointVip> {
    cluster.status.as_ref()?.endpoint_vip.as_ref()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::tests::{machine, snapshot};
    use ichor_crds::OperationKind;

    #[test]
    fn the_vip_of_the_endpoint_is_remembered_until_a_person_gives_it_up() {
        let mut cluster = snapshot(OperationKind::Reboot).cluster.expect("a cluster");
        // The host of the endpoint, the VIPs of two control planes, whether the removal is accepted, and the VIP with its control planes.
        for (host, addresses, is_removed, want) in [
            ("10.5.0.9", ["", ""], false, ""),
            ("10.5.0.9", ["10.5.0.8", "10.5.0.8"], false, ""),
            ("10.5.0.9", ["10.5.0.9", "10.5.0.9"], false, "10.5.0.9 a b"),
            ("10.5.0.9", ["10.5.0.9", ""], true, "10.5.0.9 a"),
            ("10.5.0.9", ["", ""], false, "10.5.0.9"),
            ("10.5.0.9", ["", ""], true, "10.5.0.9"),
            ("10.5.0.9", ["", "10.5.0.9"], true, "10.5.0.9 b"),
            ("10.5.0.9", ["", ""], true, ""),
            (
                "api.example",
                ["10.5.0.8 10.5.0.9", "10.5.0.8"],
                false,
                "10.5.0.8 a b",
            ),
            ("api.example", ["", ""], false, "10.5.0.8"),
            ("10.5.0.2", ["", ""], false, ""),
            ("[FD00::0:9]", ["", "fd00::9"], false, "fd00::9 b"),
        ] {
            cluster.spec.endpoint = format!("https://{host}:6443");
            let removal = Acceptance::new(Acceptance::REMOVE_ADDRESS, "10.5.0.9");
            cluster.spec.accept = is_removed.then_some(removal).into_iter().collect();
            let mut machines = ["a", "b"].map(|name| machine(name, name, "controlplane"));
            for (machine, own) in machines.iter_mut().zip(addresses) {
                let own = own.split_whitespace().map(str::to_owned);
                machine.status.get_or_insert_default().virtual_addresses = own.collect();
            }
            let vip = observe(&cluster, &machines.each_ref());
            let found = vip
                .iter()
                .flat_map(|it| [&it.address].into_iter().chain(&it.control_planes));
            let found: Vec<&str> = found.map(String::as_str).collect();
            assert_eq!(found.join(" "), want, "{host} {addresses:?}");
            cluster.status.get_or_insert_default().endpoint_vip = vip;
        }
    }
}
