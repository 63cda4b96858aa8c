//! Tracks which control planes can hold the virtual IP address (VIP) of the cluster's endpoint, so
//! that the last of them is not removed [endpoint-survives].
//!
//! The status of the cluster remembers the VIP. Once the last control plane with the VIP is gone,
//! no machine reports it any more.

use crate::common::text::host_of;
use crate::talos::membership::is_in_maintenance;
use ichor_crds::{Acceptance, EndpointVip, TalosCluster, TalosConfigPatch, TalosMachine};
use ichor_machineconfig::Config;
use ichor_machineconfig::network::virtual_addresses;
use kube::ResourceExt as _;
use std::net::IpAddr;

/// Maximum number of control planes in the status.
const NAMES_MAX: usize = 64;

/// Finds the VIP of the endpoint in the statuses of the approved `control_planes`, or else keeps
/// the remembered VIP. If the endpoint is a host name, it could resolve to any VIP, so Ichor takes
/// the VIP that most control planes have.
pub fn observe(cluster: &TalosCluster, control_planes: &[&TalosMachine]) -> Option<EndpointVip> {
    let host: Option<IpAddr> = host_of(&cluster.spec.endpoint).and_then(|host| host.parse().ok());
    let serves_endpoint = |address: &&String| host.is_none() || address.parse().ok() == host;
    let holders = |address: &str| {
        let mut names: Vec<String> = control_planes
            .iter()
            .filter(|machine| can_hold(machine, address))
            .map(|machine| machine.name_any())
            .collect();
        names.sort();
        names.truncate(NAMES_MAX);
        names
    };
    let configured = control_planes
        .iter()
        .flat_map(|machine| &machine.status)
        .flat_map(|status| &status.virtual_addresses)
        .filter(serves_endpoint)
        .max_by_key(|address| (holders(address).len(), *address));
    let remembered = stored_vip(cluster)
        .filter(|vip| !is_removed_on_purpose(cluster, vip, control_planes))
        .map(|vip| &vip.address)
        .filter(serves_endpoint);
    let address = configured.or(remembered)?;
    Some(EndpointVip {
        address: address.clone(),
        control_planes: holders(address),
    })
}

/// Whether a person has removed the VIP on purpose: `spec.accept` allows the removal, and a control
/// plane that had the VIP still has a configuration. The acceptance alone is not enough. It may be
/// old, and the VIP may have vanished only because its control plane was removed or wiped.
fn is_removed_on_purpose(
    cluster: &TalosCluster,
    vip: &EndpointVip,
    control_planes: &[&TalosMachine],
) -> bool {
    let removal = Acceptance::new(Acceptance::REMOVE_ADDRESS, &vip.address);
    let mut configured = control_planes
        .iter()
        .filter(|machine| !is_in_maintenance(machine));
    cluster.spec.accept.contains(&removal)
        && configured.any(|machine| vip.control_planes.contains(&machine.name_any()))
}

/// Returns the VIP that control planes must be able to hold. Returns `None` if the endpoint has no
/// VIP, or if `spec.accept` waives the requirement.
pub(crate) fn required(cluster: &TalosCluster) -> Option<&str> {
    let address = &stored_vip(cluster)?.address;
    let waiver = Acceptance::new(Acceptance::WITHOUT_VIP, address);
    (!cluster.spec.accept.contains(&waiver)).then_some(address)
}

/// Returns the required VIP if the cluster would lose it without `machine`: other control planes
/// remain, but none of them can hold the VIP.
pub(crate) fn lost_without<'a>(cluster: &'a TalosCluster, machine: &str) -> Option<&'a str> {
    let vip = stored_vip(cluster)?;
    let address = required(cluster)?;
    let others_remain = cluster.status.as_ref()?.control_planes? > 1;
    (others_remain && vip.control_planes == [machine]).then_some(address)
}

/// Whether the machine runs a configuration with this VIP.
pub(crate) fn can_hold(machine: &TalosMachine, address: &str) -> bool {
    machine
        .status
        .iter()
        .flat_map(|status| &status.virtual_addresses)
        .any(|vip| vip == address)
}

/// Refuses a restore without a controller if none of the remaining `control_planes` can hold the
/// VIP of the endpoint. The saved objects have no status that remembers the VIP, so the `patches`
/// show whether the endpoint is a VIP.
pub fn missing_in_restore(
    cluster: &TalosCluster,
    patches: &[TalosConfigPatch],
    control_planes: &[TalosMachine],
) -> Option<String> {
    let host: IpAddr = host_of(&cluster.spec.endpoint)?.parse().ok()?;
    let address = host.to_string();
    let is_vip = patches
        .iter()
        .filter_map(|patch| Config::parse(&patch.spec.patch).ok())
        .any(|config| virtual_addresses(&config).contains(&host));
    let waiver = Acceptance::new(Acceptance::WITHOUT_VIP, &address);
    let is_held = control_planes
        .iter()
        .any(|machine| can_hold(machine, &address));
    (is_vip && !is_held && !cluster.spec.accept.contains(&waiver)).then(|| {
        format!(
            "none of these control planes can hold the VIP {address} of the endpoint, so the restore could not finish. Add the VIP to one with \
             talosctl patch machineconfig, or for a new machine to its patch in --objects. If the endpoint does not need it, add {waiver} to spec.accept of the TalosCluster in --objects"
        )
    })
}

/// Returns the remedy for control planes that lack the VIP.
pub(crate) fn remedy(address: &str) -> String {
    let waiver = Acceptance::new(Acceptance::WITHOUT_VIP, address);
    format!(
        "Add a TalosConfigPatch with the VIP {address} for the role controlplane. If the endpoint does not need it, add {waiver} to spec.accept of the TalosCluster"
    )
}

fn stored_vip(cluster: &TalosCluster) -> Option<&EndpointVip> {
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
        // Columns: the patch, whether the control plane has the VIP, whether the loss of the VIP is
        // accepted, and whether the restore is refused.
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
        // Columns: the host of the endpoint, the VIPs of two control planes, whether the removal is
        // accepted, and the expected VIP with its control planes.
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
                .flat_map(|vip| [&vip.address].into_iter().chain(&vip.control_planes));
            let found: Vec<&str> = found.map(String::as_str).collect();
            assert_eq!(found.join(" "), want, "{host} {addresses:?}");
            cluster.status.get_or_insert_default().endpoint_vip = vip;
        }
    }
}
