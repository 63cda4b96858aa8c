//! Finds the approved machines that an inspected machine is or may be.

use super::facts::ApprovedMachine;
use crate::talos::calls::{Cause, ReadFailure};
use crate::talos::identity::{Sign, has_mac, sign};
use crate::{MachineExt as _, Parsed};
use ichor_crds::{ReclaimInspection, TalosMachine, node_name};
use kube::ResourceExt;

/// Returns the approved machines that the one that was `seen` at `address` is or may be, only with the strongest evidence. If one of them
/// cannot be decoded, the request waits [isolate-undecodable-objects].
pub fn candidates<'a>(
    machines: &'a [Parsed<TalosMachine>],
    seen: &ReclaimInspection,
    address: &str,
) -> Result<Vec<(Sign, &'a TalosMachine)>, ReadFailure> {
    let approved = machines.iter().filter(|machine| machine.is_approved());
    let approved: Vec<_> = approved.collect();
    let macs = seen.identity.macs.iter().map(String::as_str);
    let shared = macs.filter(|mac| {
        let all = approved.iter();
        let owners = all.filter(|machine| has_mac(&machine.spec.identity, mac));
        owners.count() > 1
    });
    let shared: Vec<&str> = shared.collect();
    let mut found = Vec::new();
    for machine in approved {
        let Some(sign) = sign(machine, seen, address, &shared) else {
            continue;
        };
        if !machine.is_complete() {
            let text = format!("{address} may be an approved machine{}", machine.note());
            return Err(ReadFailure::new(Cause::NotReady, text));
        }
        found.push((sign, &**machine));
    }
    let is_strong = |sign: &Sign| matches!(sign, Sign::Uuid | Sign::Hardware);
    if found.iter().any(|(sign, _)| is_strong(sign)) {
        found.retain(|(sign, _)| is_strong(sign));
    }
    // The caller stops at the first machine that is a reason to refuse. So the machines that this one may be come before other machines
    // with the same UUID.
    found.sort_by_key(|(sign, _)| *sign == Sign::SharedUuid);
    Ok(found)
}

/// Whether `machine` is approved in the cluster of the one that was `seen`, is another machine, and has or will have the Node `name`.
pub fn owns_node(machine: &Parsed<TalosMachine>, seen: &ReclaimInspection, name: &str) -> bool {
    let Some(cluster) = &machine.spec.cluster_ref else {
        return false;
    };
    let uuids = seen
        .identity
        .system_uuid()
        .zip(machine.name_any().parse().ok());
    let is_same_machine = uuids.is_some_and(|(own, other)| own.same_board(other));
    let from_hostname = machine.spec.hostname.as_deref().and_then(node_name);
    let has_name = machine.node_name() == Some(name) || from_hostname.as_deref() == Some(name);
    machine.is_approved()
        && seen.managed_cluster.as_ref() == Some(&cluster.name)
        && !is_same_machine
        && has_name
}

impl ApprovedMachine {
    /// Creates the facts about an approved machine; `None` if its name is not a UUID.
    pub fn new(machine: &TalosMachine, sign: Sign, elsewhere: bool) -> Option<Self> {
        let (spec, status) = (&machine.spec, machine.status.as_ref());
        let node_name = status.and_then(|status| status.node_name.clone());
        let cluster = spec.cluster_ref.as_ref();
        Some(Self {
            uuid: machine.name_any().parse().ok()?,
            name: spec
                .hostname
                .clone()
                .or(node_name)
                .unwrap_or_else(|| machine.name_any()),
            cluster: cluster.map_or_default(|cluster| cluster.name.clone()),
            sign,
            elsewhere,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_crds::MachineIdentity;
    use serde_json::json;

    const UUID: &str = "4c4c4544-0042-3510-8052-b4c04f463133";
    const OTHER: &str = "5f1e0000-0042-3510-8052-b4c04f463133";

    fn machine(uuid: &str, approval: &str) -> Parsed<TalosMachine> {
        let stored = json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine", "metadata": {"name": uuid},
            "spec": {"approval": approval, "endpoint": "10.5.0.7", "identity": {"uuid": uuid}},
        });
        Parsed::read(&stored).expect("a part of it")
    }

    #[test]
    fn an_approved_machine_is_found_by_its_strongest_sign() {
        let seen = ReclaimInspection {
            identity: MachineIdentity {
                uuid: UUID.to_owned(),
                ..MachineIdentity::default()
            },
            ..ReclaimInspection::default()
        };
        let names = |machines: &[Parsed<TalosMachine>]| {
            let found = candidates(machines, &seen, "10.5.0.7")?.into_iter();
            let names = found.map(|(_, machine)| machine.name_any());
            Ok::<Vec<String>, ReadFailure>(names.collect())
        };
        let (own, other) = (machine(UUID, "Approved"), machine(OTHER, "Approved"));
        assert_eq!(names(&[other.clone(), own]), Ok(vec![UUID.to_owned()]));
        assert_eq!(names(&[other]), Ok(vec![OTHER.to_owned()]), "its address");
        assert_eq!(names(&[machine(UUID, "Pending")]), Ok(vec![]));
        // Neither can be decoded. One has the UUID, and the other one has the address.
        for uuid in [UUID, OTHER] {
            let unknown = names(&[machine(uuid, "Quarantined")]).expect_err("it waits");
            assert_eq!(unknown.cause, Cause::NotReady);
            let remedy = format!("kubectl edit talosmachines {uuid}");
            assert!(unknown.message.contains(&remedy), "{}", unknown.message);
        }
    }

    #[test]
    fn a_node_belongs_to_another_approved_machine_of_the_cluster_by_either_name() {
        let seen = ReclaimInspection {
            identity: MachineIdentity {
                uuid: UUID.to_owned(),
                ..MachineIdentity::default()
            },
            managed_cluster: Some("prod".to_owned()),
            ..ReclaimInspection::default()
        };
        for (uuid, approval, cluster, node, want) in [
            (OTHER, "Approved", "prod", "worker-1", true),
            (OTHER, "Approved", "prod", "worker-1.example.com", true),
            (OTHER, "Approved", "prod", "worker-2", false),
            (OTHER, "Approved", "lab", "worker-1", false),
            (OTHER, "Pending", "prod", "worker-1", false),
            (UUID, "Approved", "prod", "worker-1", false),
        ] {
            let stored = json!({
                "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine", "metadata": {"name": uuid},
                "spec": {"approval": approval, "clusterRef": {"name": cluster}, "hostname": "Worker-1.example.com", "identity": {"uuid": uuid}},
                "status": {"nodeName": "worker-1.example.com"},
            });
            let machine = Parsed::read(&stored).expect("a machine");
            assert_eq!(owns_node(&machine, &seen, node), want, "{stored} {node}");
        }
    }

    /// All adapters of a model may have the same MAC address.
    #[test]
    fn a_mac_that_several_approved_machines_have_is_no_sign() {
        let macs = vec!["be:3a:f2:b6:05:9f".to_owned()];
        let with_macs = |uuid: &str, approval: &str| {
            let machine = machine(uuid, approval).into_complete();
            let mut machine = machine.expect("every field");
            machine.spec.identity.macs.clone_from(&macs);
            Parsed::from(machine)
        };
        let seen = ReclaimInspection {
            identity: MachineIdentity {
                uuid: "9f0e8d7c-1111-4222-8333-0123456789ab".to_owned(),
                macs: macs.clone(),
                ..MachineIdentity::default()
            },
            ..ReclaimInspection::default()
        };
        for (other, want) in [("Pending", 1), ("Approved", 0)] {
            let machines = [with_macs(UUID, "Approved"), with_macs(OTHER, other)];
            let found = candidates(&machines, &seen, "10.5.0.99").expect("every field");
            assert_eq!(found.len(), want, "{other}");
        }
    }

    /// The board of the machine was replaced by one with the vendor's default UUID, which another approved machine also has.
    #[test]
    fn the_machine_that_it_may_be_comes_before_another_one_with_its_uuid() {
        let uuid = "03000200-0400-0500-0006-000700080009";
        let another = machine(uuid, "Approved").into_complete();
        let mut another = another.expect("every field");
        another.spec.endpoint = None;
        let machines = [Parsed::from(another), machine(OTHER, "Approved")];
        let seen = ReclaimInspection {
            identity: MachineIdentity {
                uuid: uuid.to_owned(),
                ..MachineIdentity::default()
            },
            ..ReclaimInspection::default()
        };
        let found = candidates(&machines, &seen, "10.5.0.7").expect("both");
        let names = found.iter().map(|(_, machine)| machine.name_any());
        assert_eq!(names.collect::<Vec<String>>(), [OTHER, uuid]);
    }
}
