//! Builds the plan of an operation that acts on one machine.

use super::{Plan, Question};
use crate::actions::operation::NodeRequest;
use crate::actions::view::{READY_LABEL, machine_view};
use crate::runtime::clock;
use ichor_core::config::disks::MAY_BE_READ;
use ichor_core::machines::is_known_not_to_boot;
use ichor_core::operations::remove_if_gone;
use ichor_core::overview::Inventory;
use ichor_crds::{OperationKind, TalosMachine, TalosOperation};

/// The effect of an operation on its machine.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    Reboot,
    PowerOff,
    Reset,
    Remove,
    Replace,
}

impl Effect {
    fn of(kind: OperationKind) -> Option<Self> {
        match kind {
            OperationKind::Reboot => Some(Self::Reboot),
            OperationKind::PowerOff => Some(Self::PowerOff),
            OperationKind::Reset => Some(Self::Reset),
            OperationKind::Remove => Some(Self::Remove),
            OperationKind::ReplaceControlPlane => Some(Self::Replace),
            OperationKind::TalosUpgrade
            | OperationKind::KubernetesUpgrade
            | OperationKind::CiliumUpgrade
            | OperationKind::EtcdRestore
            | OperationKind::Shutdown
            | OperationKind::ApplyManifests
            | OperationKind::EtcdDefragment
            | OperationKind::CaRotation => None,
        }
    }
}

impl Plan {
    /// Describes the operation that was built from `request`. The inventory must contain the
    /// machine. Returns `None` for a kind that acts on a whole cluster.
    pub fn node(
        machine: &TalosMachine,
        inventory: &Inventory,
        request: &NodeRequest<'_>,
        operation: TalosOperation,
    ) -> Option<Self> {
        let effect = Effect::of(request.kind)?;
        let now = clock::now();
        let mut texts = describe(effect, request);
        let may_be_gone = inventory.may_be_down(request.machine, now);
        if effect == Effect::Remove && !request.unreachable && may_be_gone {
            texts.push(format!(
                "This removal waits until the machine responds. {}",
                remove_if_gone(machine)
            ));
        }
        let mut rows = machine_view(machine, inventory, now).rows;
        // The preflight check reports the same problem, with its remedy. Drop the row so that the
        // user does not read it twice.
        if effect == Effect::Reboot && is_known_not_to_boot(machine) {
            rows.retain(|row| row.label != READY_LABEL);
        }
        Some(Self {
            operation,
            rows,
            texts,
            stages: Vec::new(),
            questions: questions(effect, request),
        })
    }
}

/// Returns the paragraphs that describe what happens to the machine.
fn describe(effect: Effect, request: &NodeRequest<'_>) -> Vec<String> {
    let text = match effect {
        Effect::Reboot if request.no_drain => {
            "Ichor reboots the machine WITHOUT A DRAIN, and waits until it is back."
        }
        Effect::PowerOff if request.no_drain => {
            "Ichor powers the machine off WITHOUT A DRAIN. It stays off until you start it again."
        }
        Effect::Reboot => {
            "Ichor reboots the machine in the steps below, and waits until it is back."
        }
        Effect::PowerOff => {
            "Ichor powers the machine off in the steps below. It stays off until you start it again."
        }
        Effect::Reset => {
            "Ichor drains the machine and wipes it: everything on STATE and EPHEMERAL will be lost, and so will separate \
             partitions ETCD, KUBELET, CRI and LOG. A control plane leaves etcd first. \
             Its Node is deleted, and the machine comes back in maintenance mode. If Ichor created the cluster or adopted it, the machine joins it again \
             when you have approved its new certificate. Otherwise, configure it with talosctl apply-config."
        }
        Effect::Remove | Effect::Replace if request.unreachable => {
            "POWER THE MACHINE OFF FIRST: Kubernetes starts its Pods on other machines, and they must not run twice. Ichor deletes its Node and \
             its TalosMachine, and removes a control plane from etcd. Nothing is wiped, so its disks still contain the keys of the cluster."
        }
        Effect::Remove | Effect::Replace => {
            "Ichor drains the machine, wipes it, and deletes its Node and its TalosMachine. Everything on STATE and EPHEMERAL will be \
             lost, and so will separate partitions ETCD, KUBELET, CRI and LOG. A control plane leaves etcd first."
        }
    };
    let force_warning =
        "With --force, this happens even if etcd loses its quorum or its last control plane.";
    let replacement_order = if request.unreachable {
        "The new control plane joins afterwards, because etcd admits no member while one is down."
    } else {
        "Before that, it waits until the new control plane votes in etcd and is healthy."
    };
    let replacement_order = (effect == Effect::Replace).then_some(replacement_order);
    let keeps_data = matches!(effect, Effect::Reboot | Effect::PowerOff);
    let disk_warning = (!keeps_data && !request.unreachable).then_some(MAY_BE_READ);
    [
        Some(text),
        disk_warning,
        replacement_order,
        request.force.then_some(force_warning),
    ]
    .into_iter()
    .flatten()
    .map(str::to_owned)
    .collect()
}

/// Returns the questions that confirm the operation. The user may type the machine's own name, or
/// the name that they used in the request (record 0095). A forced operation also asks for the
/// cluster's name.
fn questions(effect: Effect, request: &NodeRequest<'_>) -> Vec<Question> {
    let action = match effect {
        Effect::Reboot => "reboot it",
        Effect::PowerOff => "power it off",
        Effect::Reset => "wipe it",
        Effect::Replace => "replace it",
        Effect::Remove => "remove it",
    };
    let mut names = vec![request.name.to_owned(), request.machine.to_owned()];
    names.dedup();
    let machine = Question {
        text: format!("Type {} to {action}: ", request.name),
        names,
    };
    let cluster = request.force.then(|| Question {
        text: "Type the name of its cluster to force it: ".to_owned(),
        names: vec![request.cluster.to_owned()],
    });
    std::iter::once(machine).chain(cluster).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const UUID: &str = "4c4c4544-0042-3510-8052-b4c04f463133";

    fn request(kind: OperationKind, force: bool, unreachable: bool) -> NodeRequest<'static> {
        NodeRequest {
            kind,
            name: "worker-7",
            machine: UUID,
            cluster: "prod",
            force,
            unreachable,
            no_drain: false,
            power_cycle: false,
        }
    }

    #[test]
    fn a_person_sees_the_machine_and_what_happens_to_it() {
        let machine = json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine", "metadata": {"name": UUID},
            "spec": {"approval": "Approved", "role": "worker", "hostname": "worker-7", "clusterRef": {"name": "prod"},
                "identity": {"uuid": UUID}, "endpoint": "10.5.0.7"},
        });
        let machine = serde_json::from_value(machine).expect("a machine");
        // The booleans are `force` and `unreachable`.
        for (request, words) in [
            (
                request(OperationKind::Reboot, false, false),
                "and waits until it is back",
            ),
            (
                request(OperationKind::PowerOff, false, false),
                "stays off until you start it again",
            ),
            (
                request(OperationKind::Reset, false, false),
                "STATE and EPHEMERAL will be lost",
            ),
            (
                request(OperationKind::Remove, false, false),
                "may still be read from a disk without encryption",
            ),
            (
                request(OperationKind::Reset, false, false),
                "If Ichor created the cluster",
            ),
            (
                request(OperationKind::Remove, false, false),
                "deletes its Node and its TalosMachine",
            ),
            (
                request(OperationKind::Remove, false, true),
                "its disks still contain the keys of the cluster",
            ),
            (
                request(OperationKind::Remove, true, false),
                "even if etcd loses its quorum",
            ),
        ] {
            let plan = Plan::node(
                &machine,
                &crate::actions::view::overview::inventory_with_only(&machine),
                &request,
                request.build("ichor-system"),
            )
            .expect("a plan");
            let text = format!("{:?}", (plan.rows, plan.texts));
            assert!(text.contains("worker, cluster prod"), "{text}");
            assert!(text.contains(words), "{words}: {text}");
            assert!(!text.contains("--unreachable"), "{text}");
        }
    }

    #[test]
    fn record_0095_either_name_of_the_machine_confirms() {
        let reset = questions(Effect::Reset, &request(OperationKind::Reset, true, false));
        let [machine, cluster] = reset.as_slice() else {
            panic!("{reset:?}");
        };
        assert_eq!(machine.text, "Type worker-7 to wipe it: ");
        assert_eq!(machine.names, ["worker-7", UUID]);
        assert_eq!(cluster.names, ["prod"]);
        let mut named = request(OperationKind::Reboot, false, false);
        named.name = UUID;
        let reboot = questions(Effect::Reboot, &named);
        assert_eq!(reboot.len(), 1);
        assert_eq!(reboot[0].names, [UUID]);
    }
}
