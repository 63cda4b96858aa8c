//! Finds a network link that the first configuration of a machine must select by its current MAC
//! address.
//!
//! The rendered selector depends only on the machine's spec, so this check never changes a
//! configured machine [same-input-same-bytes].

use ichor_crds::{Hardware, HardwareLink, TalosMachineSpec};

/// Returns the link that `spec.network` configures, if the link has no permanent MAC address. Talos
/// then finds the link only with `currentMAC`.
pub fn link_with_current_mac<'a>(
    machine: &TalosMachineSpec,
    hardware: &'a Hardware,
) -> Option<&'a HardwareLink> {
    // Without `spec.network.interface`, the link is known only if the machine has one MAC address.
    let mac = match &machine.network.as_ref()?.interface {
        Some(mac) => mac,
        None if machine.identity.macs.len() == 1 => machine.identity.macs.first()?,
        None => return None,
    };
    hardware
        .links
        .iter()
        .find(|link| link.current_mac == Some(true) && link.mac.eq_ignore_ascii_case(mac))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_the_configured_link_needs_a_permanent_mac() {
        let (first, second) = ("02:00:00:00:00:0a", "02:00:00:00:00:0b");
        let links = json!([{"name": "eth0", "mac": first, "currentMAC": true}, {"name": "eth1", "mac": second}]);
        let hardware = serde_json::from_value(json!({"links": links})).expect("hardware");
        // Columns: the MAC addresses of the machine, `spec.network`, and whether a link is found.
        for (macs, network, want) in [
            (vec![first], json!(null), false),
            (vec![first], json!({}), true),
            (vec![first, second], json!({}), false),
            (vec![], json!({"interface": first.to_uppercase()}), true),
            (vec![first, second], json!({"interface": second}), false),
        ] {
            let spec = json!({"approval": "Approved", "identity": {"uuid": "a", "macs": macs}, "network": network});
            let spec = serde_json::from_value(spec).expect("a spec");
            let found = link_with_current_mac(&spec, &hardware);
            assert_eq!(found.is_some(), want, "{macs:?} {network}");
        }
    }
}
