//! Determines whether a machine may be an approved one. A different UUID does not rule that out, because the UUID changes when the board is
//! replaced or a virtual machine is restored.

use ichor_crds::{
    MachineIdentity, NodeAddress, ReclaimInspection, SystemUuid, TalosMachine, node_name,
};
use kube::ResourceExt;

/// The evidence that a machine may be an approved one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sign {
    /// The same UUID, in either byte order [accept-both-byte-orders].
    Uuid,
    /// The same serial number, and a permanent MAC address in common.
    Hardware,
    /// The same UUID, but on another machine [distrust-shared-uuids].
    SharedUuid,
    /// Only a property that a new machine may have taken over, such as an address. The text completes `10.5.0.7 … the approved machine`.
    Place(&'static str),
}

/// Whether the Kubernetes Node with this `system_uuid` may belong to the machine. The UUID must be distinctive, and both byte orders are
/// accepted [accept-both-byte-orders]. The caller also compares the names.
pub fn has_uuid_of(system_uuid: &str, machine: Option<SystemUuid>) -> bool {
    let node = system_uuid.parse::<SystemUuid>();
    machine
        .zip(node.ok())
        .is_some_and(|(machine, node)| machine.is_distinctive() && machine.same_board(node))
}

/// Whether the system UUID of a Node says nothing about its board. The kubelet reports the UUID of the firmware, even if Talos has another
/// one in META. If that is all zeros, Linux hides it, and the kubelet reports its machine ID instead (`GetSystemUUID` of cAdvisor).
pub fn reports_placeholder(system_uuid: &str, machine_id: &str) -> bool {
    match system_uuid.parse::<SystemUuid>() {
        Ok(uuid) => !uuid.is_distinctive(),
        Err(_) => !system_uuid.is_empty() && system_uuid == machine_id,
    }
}

/// Says how a board gets a UUID of its own. `address` is `None` in maintenance mode, where Talos lets no client write to META. The Node keeps
/// the old UUID after an override in META, so Ichor can drain it only if that is a known placeholder [distrust-shared-uuids].
pub(crate) fn new_uuid_advice(identity: &MachineIdentity, address: Option<&str>) -> String {
    let is_distinctive = identity
        .system_uuid()
        .is_some_and(SystemUuid::is_distinctive);
    let way = match address {
        _ if is_distinctive => "in its firmware or hypervisor".to_owned(),
        Some(address) => format!("with talosctl meta write 0x0f NEW-UUID --nodes {address}"),
        None => "in the key 0x0f of META (docs/guides/troubleshooting.md)".to_owned(),
    };
    match address {
        Some(_) => format!(
            "a UUID of its own {way}. If its volumes are encrypted with a nodeID or kms key, add another key first: those depend on the UUID"
        ),
        None => format!("a UUID of its own {way}"),
    }
}

/// Returns an address in its canonical form. Any other text is returned unchanged.
pub(crate) fn canonical(address: &str) -> String {
    address
        .parse::<NodeAddress>()
        .map_or_else(|_| address.to_owned(), |address| address.to_string())
}

/// Placeholders that vendors use as serial numbers, in lower case and without spaces and punctuation.
const PLACEHOLDERS: [&str; 14] = [
    "0123456789",
    "1234567890",
    "123456789",
    "chassisserialnumber",
    "defaultstring",
    "invalid",
    "na",
    "none",
    "notapplicable",
    "notavailable",
    "notspecified",
    "systemserialnumber",
    "tobefilledbyoem",
    "unknown",
];

/// Whether a machine has this MAC address.
pub(crate) fn has_mac(identity: &MachineIdentity, mac: &str) -> bool {
    let mut macs = identity.macs.iter();
    macs.any(|own| own.eq_ignore_ascii_case(mac))
}

/// Returns the strongest evidence that the machine `seen` at `address` is this approved one. `shared` has the MAC addresses that several
/// approved machines have, such as those of cheap adapters. They only count together with the serial number.
pub(crate) fn sign(
    machine: &TalosMachine,
    seen: &ReclaimInspection,
    address: &str,
    shared: &[&str],
) -> Option<Sign> {
    let (theirs, own) = (&machine.spec.identity, &seen.identity);
    // A TalosMachine is named after its UUID, so the UUID is known even if the identity cannot be decoded.
    let uuids = [machine.name_any().parse().ok(), theirs.system_uuid()];
    let mut uuids = uuids.into_iter().flatten();
    let uuid = own.system_uuid();
    let uuid = uuid.filter(|own| uuids.any(|uuid| own.same_board(uuid)));
    let common = own.macs.iter().filter(|mac| has_mac(theirs, mac));
    let common: Vec<&str> = common.map(String::as_str).collect();
    let unique_mac = common.iter().any(|mac| !shared.contains(mac));
    let same_serial = own.serial == theirs.serial && is_distinctive(&own.serial);
    let same_place = place(machine, seen, address);
    if let Some(uuid) = uuid {
        let agrees = unique_mac || same_serial || same_place.is_some();
        // A TalosMachine that a person wrote may have only the UUID.
        let mut both = [own, theirs].into_iter();
        let is_known = both.all(|one| !one.serial.is_empty() && !one.macs.is_empty());
        let is_shared = !agrees && (is_known || !uuid.is_distinctive());
        return Some(if is_shared {
            Sign::SharedUuid
        } else {
            Sign::Uuid
        });
    }
    if same_serial && !common.is_empty() {
        return Some(Sign::Hardware);
    }
    // Virtual machines often have no serial, and a network card can be moved to another machine.
    let same_card = unique_mac.then_some("has a MAC address of");
    same_card.or(same_place).map(Sign::Place)
}

/// Whether a serial number identifies a board: it is neither empty nor a placeholder.
fn is_distinctive(serial: &str) -> bool {
    let letters = serial.chars().filter(char::is_ascii_alphanumeric);
    let serial: String = letters.map(|c| c.to_ascii_lowercase()).collect();
    let first = serial.chars().next();
    let varies = serial.chars().any(|c| Some(c) != first);
    varies && !PLACEHOLDERS.contains(&serial.as_str())
}

fn place(machine: &TalosMachine, seen: &ReclaimInspection, address: &str) -> Option<&'static str> {
    let (spec, status) = (&machine.spec, machine.status.as_ref());
    let cluster = spec.cluster_ref.as_ref().map(|cluster| &cluster.name);
    let is_its = |hostname: &str| {
        let name = node_name(hostname);
        let given = spec.hostname.as_deref().and_then(node_name);
        let registered = status.and_then(|status| status.node_name.clone());
        let same = name.is_some() && (name == given || name == registered);
        same && cluster.is_some() && cluster == seen.managed_cluster.as_ref()
    };
    let mut members = seen.etcd_members.iter();
    let member = members.find(|member| Some(&member.id) == seen.etcd_member_id.as_ref());
    let given = spec.network.iter().flat_map(|network| &network.addresses);
    let given = given.filter_map(|address| address.split('/').next());
    let mut addresses = machine.dial_endpoint().into_iter().chain(given);
    if seen.hostname.as_deref().is_some_and(is_its) {
        Some("has the host name of")
    } else if addresses.any(|own| canonical(own) == canonical(address)) {
        Some("is the address of")
    } else if member.is_some_and(|member| is_its(&member.hostname)) {
        Some("is the etcd member of")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_crds::EtcdMemberView;
    use serde_json::json;

    const ADDRESS: &str = "10.5.0.7";
    const MAC: &str = "02:00:00:00:00:07";

    fn identity(uuid: &str, serial: &str, mac: &str) -> MachineIdentity {
        MachineIdentity {
            uuid: uuid.to_owned(),
            serial: serial.to_owned(),
            macs: vec!["02:00:00:00:00:01".to_owned(), mac.to_owned()],
        }
    }

    fn approved(serial: &str) -> TalosMachine {
        let uuid = "4c4c4544-0042-3510-8052-b4c04f463133";
        let identity = MachineIdentity {
            macs: vec![MAC.to_uppercase()],
            ..identity(uuid, serial, MAC)
        };
        let spec = json!({
            "approval": "Approved", "clusterRef": {"name": "prod"}, "endpoint": "10.5.0.3",
            "hostname": "cp-3.rack1.example.com", "identity": identity,
            "network": {"addressing": "static", "addresses": ["10.5.0.3/24", "10.6.0.3/24"]},
        });
        TalosMachine::new(uuid, serde_json::from_value(spec).expect("a spec"))
    }

    fn seen(identity: MachineIdentity) -> ReclaimInspection {
        ReclaimInspection {
            identity,
            hostname: Some("cp-9".to_owned()),
            managed_cluster: Some("prod".to_owned()),
            ..ReclaimInspection::default()
        }
    }

    const ANOTHER: &str = "9f0e8d7c-1111-4222-8333-0123456789ab";
    const CARD: Sign = Sign::Place("has a MAC address of");

    #[test]
    fn only_a_known_placeholder_of_a_node_is_no_uuid() {
        let machine_id = "0a1b2c3d4e5f60718293a4b5c6d7e8f9";
        for (reported, want) in [
            ("03000200-0400-0500-0006-000700080009", true),
            ("00020003-0004-0005-0006-000700080009", true),
            (machine_id, true),
            ("4c4c4544-0042-3510-8052-b4c04f463133", false),
            ("other", false),
            ("", false),
        ] {
            assert_eq!(
                reports_placeholder(reported, machine_id),
                want,
                "{reported}"
            );
        }
    }

    #[test]
    fn the_same_serial_and_a_common_mac_are_the_same_machine_whatever_its_uuid() {
        let swapped = "44454c4c-4200-1035-8052-b4c04f463133";
        for (uuid, serial, mac, want) in [
            (swapped, "", "02:00:00:00:00:09", Some(Sign::Uuid)),
            (swapped, "OTHER", MAC, Some(Sign::Uuid)),
            (
                swapped,
                "OTHER",
                "02:00:00:00:00:09",
                Some(Sign::SharedUuid),
            ),
            (ANOTHER, "5B5RF13", MAC, Some(Sign::Hardware)),
            ("", "5B5RF13", MAC, Some(Sign::Hardware)),
            (ANOTHER, "5B5RF13", "02:00:00:00:00:09", None),
            (ANOTHER, "OTHER", MAC, Some(CARD)),
        ] {
            let seen = seen(identity(uuid, serial, mac));
            let found = sign(&approved("5B5RF13"), &seen, ADDRESS, &[]);
            assert_eq!(found, want, "{uuid} {serial} {mac}");
        }
    }

    /// All boards of a vendor may have this UUID, and the same serial number or none.
    #[test]
    fn two_boards_with_the_default_values_of_a_vendor_are_two_machines() {
        let uuid = "03000200-0400-0500-0006-000700080009";
        for serial in ["", "Default string"] {
            let mut machine = approved(serial);
            machine.metadata.name = Some(uuid.to_owned());
            uuid.clone_into(&mut machine.spec.identity.uuid);
            for (mac, address, want) in [
                (MAC, ADDRESS, Sign::Uuid),
                ("02:00:00:00:00:09", ADDRESS, Sign::SharedUuid),
                ("02:00:00:00:00:09", "10.5.0.3", Sign::Uuid),
            ] {
                let seen = seen(identity(uuid, serial, mac));
                let found = sign(&machine, &seen, address, &[]);
                assert_eq!(found, Some(want), "{serial} {mac} {address}");
            }
            let seen = seen(identity(uuid, serial, MAC));
            let found = sign(&machine, &seen, ADDRESS, &[MAC]);
            assert_eq!(found, Some(Sign::SharedUuid), "{serial}: a shared MAC");
        }
    }

    #[test]
    fn without_a_distinctive_serial_a_common_mac_is_a_weak_sign() {
        let fillers = [
            "",
            "0",
            "00000000",
            "..",
            "To be filled by O.E.M.",
            "N/A",
            "Default string",
        ];
        for serial in fillers {
            let seen = seen(identity(ANOTHER, serial, MAC));
            let found = sign(&approved(serial), &seen, ADDRESS, &[]);
            assert_eq!(found, Some(CARD), "{serial}");
        }
    }

    #[test]
    fn host_name_address_and_member_are_weaker_signs() {
        let machine = approved("5B5RF13");
        let stranger = || seen(identity(ANOTHER, "OTHER", "02:00:00:00:00:09"));
        let named = |cluster: &str| ReclaimInspection {
            hostname: Some("CP-3".to_owned()),
            managed_cluster: Some(cluster.to_owned()),
            ..stranger()
        };
        let member = ReclaimInspection {
            etcd_member_id: Some("a".to_owned()),
            etcd_members: vec![EtcdMemberView {
                id: "a".to_owned(),
                hostname: "cp-3".to_owned(),
                ..EtcdMemberView::default()
            }],
            ..stranger()
        };
        for (what, seen, address, want) in [
            ("nothing", stranger(), ADDRESS, None),
            (
                "host name",
                named("prod"),
                ADDRESS,
                Some("has the host name of"),
            ),
            (
                "that name in another cluster",
                named("stage"),
                ADDRESS,
                None,
            ),
            (
                "address",
                stranger(),
                "::ffff:10.5.0.3",
                Some("is the address of"),
            ),
            (
                "static address",
                stranger(),
                "10.6.0.3",
                Some("is the address of"),
            ),
            ("member", member, ADDRESS, Some("is the etcd member of")),
        ] {
            let found = sign(&machine, &seen, address, &[]);
            assert_eq!(found, want.map(Sign::Place), "{what}");
        }
    }
}
