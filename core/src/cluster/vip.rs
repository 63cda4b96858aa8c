//! Keeps a control plane that can hold the virtual IP address (VIP) of the endpoint [endpoint-survives].
//!
//! The status of the cluster remembers the address, because no machine shows it after the last control plane that had it is gone.

use crate::common::text::host_of;
use crate::talos::membership::is_in_maintenance;
use ichor_crds::{Acceptance, EndpointVip, TalosCluster, TalosConfigPatch, TalosMachine};
use ichor_machineconfig::Config;
use ichor_machineconfig::network::virtual_addresses;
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

/// Says why a restore without a controller must not begin: the `patches` give a control plane the VIP of the endpoint, and none of those that
/// remain has it. Saved objects have no status that would remember the VIP.
pub fn missing_in_restore(
    cluster: &TalosCluster,
    patches: &[TalosConfigPatch],
    control_planes: &[TalosMachine],
) -> Option<String> {
    let host: IpAddr = host_of(&cluster.spec.endpoint).parse().ok()?;
    let address = host.to_string();
    let mut configs = patches
        .iter()
        .filter_map(|it| Config::parse(&it.spec.patch).ok());
    let is_vip = configs.any(|config| virtual_addresses(&config).contains(&host));
    let waiver = Acceptance::new(Acceptance::WITHOUT_VIP, &address);
    let is_held = control_planes.iter().any(|it| can_hold(it, &address));
    (is_vip && !is_held && !cluster.spec.accept.contains(&waiver)).then(|| {
        format!(
            "none of these control planes can hold the VIP {address} of the endpoint, so the restore could not finish. Add the VIP to one with \
             talosctl patch machineconfig, or for a new machine to its patch in --objects. If the endpoint does not need it, add {waiver} to spec.accept of the TalosCluster in --objects"
        )
    })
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
    fn a_restore_from_saved_objects_needs_a_control_plane_with_the_vip_of_their_patches() {
        const DOCUMENT: &str =
            "{apiVersion: v1alpha1, kind: Layer2VIPConfig, name: 10.5.0.9, link: eth0}";
        const INTERFACE: &str =
            "machine: {network: {interfaces: [{interface: eth0, vip: {ip: 10.5.0.9}}]}}";
        let mut cluster = snapshot(OperationKind::Reboot).cluster.expect("a cluster");
        cluster.spec.endpoint = "https://10.5.0.9:6443".to_owned();
        // The patch, whether the control plane has the VIP, whether its loss is accepted, and whether the restore is refused.
        for (text, holds, is_waived, want) in [
            (DOCUMENT, false, false, true),
            (INTERFACE, false, false, true),
            (DOCUMENT, true, false, false),
            (DOCUMENT, false, true, false),
            ("machine: {certSANs: [10.5.0.9]}", false, false, false),
        ] {
            let spec = serde_json::json!({"clusterRef": {"name": "prod"}, "patch": text});
            let patch = TalosConfigPatch::new("vip", serde_json::from_value(spec).expect("a spec"));
            let mut remaining = machine("a", "a", "controlplane");
            let own = holds.then(|| "10.5.0.9".to_owned());
            remaining.status.get_or_insert_default().virtual_addresses = Vec::from_iter(own);
            let waiver = is_waived.then(|| Acceptance::new(Acceptance::WITHOUT_VIP, "10.5.0.9"));
            cluster.spec.accept = Vec::from_iter(waiver);
            let refusal = missing_in_restore(&cluster, &[patch], &[remaining]);
            assert_eq!(refusal.is_some(), want, "{text} {holds} {is_waived}");
        }
    }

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
