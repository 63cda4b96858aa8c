//! The rules that are checked before each step of an operation. They use only the stored objects,
//! and contact no machine.

use super::kinds::{Kind, Request, is_member};
use super::reboot_policy::is_policy_reboot;
use super::{Halt, OperationFacts, Wait, in_progress, wipe};
use crate::OperationExt as _;
use ichor_crds::MachineOperationPhase;
use ichor_crds::conditions::operation::{CLUSTER_PAUSED, MACHINE_PAUSED};
use ichor_crds::conditions::{machine::PAUSED, reclaim::CLUSTER_NOT_FOUND};
use kube::ResourceExt;

/// Returns why the operation cannot make its next step; `None` if the rule does not apply.
type Rule = fn(&OperationFacts) -> Option<Halt>;

const RULES: [Rule; 6] = [
    require_cluster,
    require_machine,
    require_old_and_new_machine,
    require_manifest_source,
    require_wipe_confirmation,
    wait_for_pause,
];

/// Returns why the operation cannot make its next step.
pub(super) fn obstacle(facts: &OperationFacts) -> Option<Halt> {
    RULES.iter().find_map(|rule| rule(facts))
}

fn require_cluster(facts: &OperationFacts) -> Option<Halt> {
    facts.cluster.is_none().then(|| missing_cluster(facts))
}

pub(super) fn missing_cluster(facts: &OperationFacts) -> Halt {
    let name = &facts.operation.spec.cluster_ref.name;
    let text = format!("TalosCluster {name} does not exist");
    Halt::wait(CLUSTER_NOT_FOUND, text)
}

/// Fails an operation on one machine unless that machine is an approved member of the cluster.
/// Admission resolves the name in the request, and writes the result to `spec.node.machine`
/// (record 0095).
fn require_machine(facts: &OperationFacts) -> Option<Halt> {
    let spec = &facts.operation.spec;
    let Some(name) = &Kind::of(spec).node()?.machine else {
        let text = "admission has not set spec.node.machine, so it is not known which machine is meant. Cancel this operation and create it again";
        return Some(Halt::Fail(text.to_owned()));
    };
    let exists = facts
        .machines
        .iter()
        .any(|machine| is_member(spec, machine));
    let cluster = &spec.cluster_ref.name;
    let text = format!(
        "TalosMachine {name} is no longer an approved machine of cluster {cluster}. Cancel this operation"
    );
    (!exists).then_some(Halt::Fail(text))
}

/// Fails a replacement if one of its machines is missing. The new machine must exist throughout,
/// and the old machine until the replacement has removed it.
fn require_old_and_new_machine(facts: &OperationFacts) -> Option<Halt> {
    let spec = &facts.operation.spec;
    let block = Kind::of(spec).replacement()?;
    let exists = |name: &str| {
        facts
            .machines
            .iter()
            .any(|machine| is_member(spec, machine) && machine.name_any() == name)
    };
    let is_old_removed = facts.operation.entries().iter().any(|entry| {
        entry.name == block.machine && entry.phase == MachineOperationPhase::Completed
    });
    let name = if !is_old_removed && !exists(&block.machine) {
        &block.machine
    } else if exists(&block.replacement) {
        return None;
    } else {
        &block.replacement
    };
    let cluster = &spec.cluster_ref.name;
    Some(Halt::Fail(format!(
        "TalosMachine {name} is no longer an approved machine of cluster {cluster}. Cancel this operation"
    )))
}

/// Fails an update of the manifests if the control plane from which it reads them has left the
/// cluster. This can happen because a removal may run while the update is paused after a failure.
fn require_manifest_source(facts: &OperationFacts) -> Option<Halt> {
    let spec = &facts.operation.spec;
    let Request::ApplyManifests(_) = Request::of(spec) else {
        return None;
    };
    let entry = in_progress(facts.operation.status.as_ref()?).next()?;
    let exists = facts
        .machines
        .iter()
        .any(|machine| is_member(spec, machine) && machine.name_any() == entry.name);
    let text = "its control plane has left the cluster. Cancel this operation, and create it again";
    (!exists).then(|| Halt::Fail(text.to_owned()))
}

/// Fails a wipe unless `spec.node.confirm` is the name of the TalosMachine or the name in the
/// request (record 0095). The API server checks this as well, but the installed CRD may be older
/// than the controller.
fn require_wipe_confirmation(facts: &OperationFacts) -> Option<Halt> {
    let kind = Kind::of(&facts.operation.spec);
    if !kind.wipes() {
        return None;
    }
    let node = kind.node()?;
    let confirmed = node.confirm.as_ref();
    let names = [Some(&node.name), node.machine.as_ref()];
    let is_confirmed = confirmed.is_some() && names.contains(&confirmed);
    let text = "spec.node.confirm is not the name of the machine, so nothing is wiped";
    (!is_confirmed).then(|| Halt::Fail(text.to_owned()))
}

/// Returns a wait if the cluster or a machine of the operation is paused.
///
/// A machine that is already in progress is finished despite the pause. The exception is a wipe
/// that has destroyed nothing yet [a-pause-stops-a-wipe].
pub fn wait_for_pause(facts: &OperationFacts) -> Option<Halt> {
    let operation = &facts.operation;
    let cluster = facts
        .cluster
        .iter()
        .filter(|cluster| cluster.spec.paused == Some(true))
        .map(|cluster| (CLUSTER_PAUSED, format!("cluster {}", cluster.name_any())));
    // A paused machine does not stop the reboot policy, which simply does not select it.
    let machines = facts
        .machines
        .iter()
        .filter(|machine| machine.spec.paused == Some(true) && !is_policy_reboot(operation))
        .map(|machine| (MACHINE_PAUSED, format!("machine {}", machine.label())));
    let (cause, paused) = cluster.chain(machines).next()?;
    let begun = operation.status.iter().flat_map(in_progress).next();
    if super::is_restoring(operation) || (begun.is_some() && !wipe::stops_for_pause(operation)) {
        return None;
    }
    let text = match begun {
        Some(entry) if entry.cordoned == Some(true) => {
            format!("{paused} is paused, so nothing is wiped. The Node stays cordoned")
        }
        Some(_) | None => format!("{paused} is paused"),
    };
    Some(Halt::Wait(Wait::new(PAUSED, text).because(cause)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::tests::{SETTINGS, UUID, begun, requests, snapshot};
    use crate::operations::{CONSENT, Entry, Turn, entry, manual_action, next};
    use ichor_crds::{Approval, OperationKind};

    type Change = fn(&mut OperationFacts);

    /// Returns what a new removal waits for after a change.
    fn after(change: Change) -> Option<Halt> {
        let mut facts = snapshot(OperationKind::Remove);
        change(&mut facts);
        obstacle(&facts)
    }

    fn pause_machine(facts: &mut OperationFacts) {
        facts.machines[0].spec.paused = Some(true);
    }

    fn confirm(facts: &mut OperationFacts, name: Option<&str>) {
        let node = facts.operation.spec.node.as_mut().expect("a node");
        node.confirm = name.map(str::to_owned);
    }

    #[test]
    fn a_removal_begins_only_if_nothing_stands_against_it() {
        // Columns: the case, the change, and the result: `None` if the removal begins, `Some(true)`
        // if it waits, and `Some(false)` if it fails.
        let waits: [(&str, Change, Option<bool>); 8] = [
            ("nothing", |_| {}, None),
            ("no cluster", |facts| facts.cluster = None, Some(true)),
            (
                "a paused cluster",
                |facts| facts.cluster.as_mut().expect("a cluster").spec.paused = Some(true),
                Some(true),
            ),
            ("a paused machine", pause_machine, Some(true)),
            ("no machine", |facts| facts.machines.clear(), Some(false)),
            (
                "a machine that is not approved",
                |facts| facts.machines[0].spec.approval = Approval::Rejected,
                Some(false),
            ),
            ("no confirmation", |facts| confirm(facts, None), Some(false)),
            (
                "another name",
                |facts| confirm(facts, Some("worker-8")),
                Some(false),
            ),
        ];
        for (what, change, want) in waits {
            let waits = after(change).map(|halt| matches!(halt, Halt::Wait(_)));
            assert_eq!(waits, want, "{what}");
        }
    }

    #[test]
    fn an_update_of_the_manifests_fails_when_its_control_plane_has_left() {
        let mut facts = snapshot(OperationKind::ApplyManifests);
        facts.operation.status.get_or_insert_default().machines =
            vec![begun("applying the manifests")];
        assert_eq!(obstacle(&facts), None);
        facts.machines.clear();
        assert!(matches!(obstacle(&facts), Some(Halt::Fail(_))));
    }

    #[test]
    fn record_0095_either_name_confirms_a_wipe() {
        assert_eq!(after(|facts| confirm(facts, Some("worker-7"))), None);
        let own = |facts: &mut OperationFacts| {
            let own = facts.machines[0].metadata.name.clone();
            confirm(facts, own.as_deref());
        };
        assert_eq!(after(own), None);
    }

    fn pause_cluster(facts: &mut OperationFacts) {
        facts.cluster.as_mut().expect("a cluster").spec.paused = Some(true);
    }

    #[test]
    #[rustfmt::skip]
    fn a_pause_stops_a_wipe_until_its_first_call_and_nothing_else_that_has_begun() {
        use OperationKind::{CaRotation, EtcdRestore, PowerOff, Reboot, Remove, ReplaceControlPlane, Reset};
        // Columns: the kind, its stage and step, the recorded call, and whether a pause stops it.
        for (kind, stage, step, call, stops) in [
            (Reset, None, "checking the volumes", None, true),
            (Reset, None, "draining", None, true),
            (Remove, None, "leaving etcd", None, true),
            (Remove, None, "resetting", None, true),
            (ReplaceControlPlane, Some("leave"), "draining", None, true),
            (Remove, None, "resetting", Some("EtcdRemoveMemberByID"), false),
            (Reset, None, "resetting", Some("Reset"), false),
            (Remove, None, "deleting the Node", None, false),
            (Reboot, None, "draining", None, false),
            (PowerOff, None, "draining", None, false),
            (EtcdRestore, Some("check"), "checking", None, false),
            (CaRotation, Some("check"), "checking", None, false),
        ] {
            for pause in [pause_machine as Change, pause_cluster] {
                let mut facts = snapshot(kind);
                if facts.operation.spec.node.is_none() {
                    let mut specs = requests().into_iter().map(|(_, spec)| spec);
                    facts.operation.spec = specs.find(|spec| spec.kind == kind).expect("a request");
                }
                let mut entry = begun(step);
                entry.recorded_request = call.map(str::to_owned);
                let status = facts.operation.status.get_or_insert_default();
                status.stage = stage.map(str::to_owned);
                status.machines = vec![entry];
                pause(&mut facts);
                assert_eq!(wait_for_pause(&facts).is_some(), stops, "{kind:?} {step} {call:?}");
            }
        }
    }

    #[test]
    fn a_paused_replacement_names_the_old_machine_by_its_host_name() {
        let mut facts = snapshot(OperationKind::ReplaceControlPlane);
        let block = serde_json::json!({"machine": UUID, "replacement": "new", "confirm": UUID});
        facts.operation.spec.replace_control_plane =
            serde_json::from_value(block).expect("a replacement");
        facts.operation.spec.paused = Some(true);
        let Entry::Stop(report) = entry(&facts) else {
            panic!("the replacement goes on");
        };
        facts.operation.status = report.status;
        assert_eq!(
            wipe::effect_of_resume(&facts.operation).as_deref(),
            Some("wipe machine worker-7 with its local volumes")
        );
    }

    #[test]
    fn a_paused_drain_gets_its_time_again_unless_the_consent_expires() {
        for (pause, expires) in [(CONSENT / 2, false), (CONSENT, true)] {
            let mut facts = snapshot(OperationKind::Reset);
            let mut draining = begun("draining");
            draining.cordoned = Some(true);
            facts.operation.status.get_or_insert_default().machines = vec![draining];
            pause_machine(&mut facts);
            let Turn::Report(report) = next(&facts, &SETTINGS) else {
                panic!("the drain goes on");
            };
            facts.operation.status = report.status;
            let wait =
                manual_action::active_condition(&facts.operation).expect("a wait for a person");
            assert!(wait.message.ends_with("stays cordoned"), "{wait:?}");

            facts.now += pause;
            facts.machines[0].spec.paused = None;
            assert_eq!(entry(&facts) != Entry::Continue, expires);
            let Turn::Continue(tasks) = next(&facts, &SETTINGS) else {
                panic!("the drain does not go on");
            };
            assert_eq!(tasks[0].waited, std::time::Duration::ZERO);
        }
    }
}
