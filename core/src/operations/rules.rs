//! The rules that hold before an operation makes a step. They need no reading of a machine.

use super::kinds::{Kind, Request, is_member};
use super::reboot_policy::is_policy_reboot;
use super::{Halt, OperationFacts, in_progress};
use ichor_crds::MachineOperationPhase;
use ichor_crds::conditions::{machine::PAUSED, reclaim::CLUSTER_NOT_FOUND};
use kube::ResourceExt;

/// Returns why the operation cannot make its next step; `None` if the rule does not apply.
type Rule = fn(&OperationFacts) -> Option<Halt>;

const RULES: [Rule; 6] = [
    cluster_exists,
    machine_exists,
    both_exist,
    source_exists,
    wipe_is_confirmed,
    is_paused,
];

/// Returns why the operation cannot make its next step.
pub(super) fn obstacle(snapshot: &OperationFacts) -> Option<Halt> {
    RULES.iter().find_map(|rule| rule(snapshot))
}

fn cluster_exists(snapshot: &OperationFacts) -> Option<Halt> {
    snapshot
        .cluster
        .is_none()
        .then(|| missing_cluster(snapshot))
}

pub(super) fn missing_cluster(snapshot: &OperationFacts) -> Halt {
    let name = &snapshot.operation.spec.cluster_ref.name;
    let text = format!("TalosCluster {name} does not exist");
    Halt::wait(CLUSTER_NOT_FOUND, text)
}

/// "The server resolves the name it is given" (record 0095): admission writes it into `spec.node.machine`.
fn machine_exists(snapshot: &OperationFacts) -> Option<Halt> {
    let spec = &snapshot.operation.spec;
    let Some(name) = &Kind::of(spec).node()?.machine else {
        let text = "admission has not set spec.node.machine, so it is not known which machine is meant. Cancel this operation and create it again";
        return Some(Halt::Fail(text.to_owned()));
    };
    let exists = snapshot.machines.iter().any(|it| is_member(spec, it));
    let cluster = &spec.cluster_ref.name;
    let text = format!("TalosMachine {name} is no longer an approved machine of cluster {cluster}");
    (!exists).then_some(Halt::Fail(text))
}

/// A replacement needs the new machine until its end, and the old one until it has removed it.
fn both_exist(snapshot: &OperationFacts) -> Option<Halt> {
    let (spec, entries) = (&snapshot.operation.spec, snapshot.status().machines);
    let block = Kind::of(spec).replacement()?;
    let is_removed = entries
        .iter()
        .any(|it| it.name == block.machine && it.phase == MachineOperationPhase::Completed);
    let old = Some(&block.machine).filter(|_| !is_removed);
    let name = old.into_iter().chain([&block.replacement]).find(|name| {
        let mut machines = snapshot.machines.iter();
        !machines.any(|it| is_member(spec, it) && it.name_any() == **name)
    })?;
    let cluster = &spec.cluster_ref.name;
    Some(Halt::Fail(format!(
        "TalosMachine {name} is no longer an approved machine of cluster {cluster}. Cancel this operation"
    )))
}

/// A removal may pass a failed update of the manifests, and take away the control plane from which that reads them.
fn source_exists(snapshot: &OperationFacts) -> Option<Halt> {
    let spec = &snapshot.operation.spec;
    let Request::ApplyManifests(_) = Request::of(spec) else {
        return None;
    };
    let entry = in_progress(snapshot.operation.status.as_ref()?).next()?;
    let exists = snapshot
        .machines
        .iter()
        .any(|machine| is_member(spec, machine) && machine.name_any() == entry.name);
    let text = "its control plane has left the cluster. Cancel this operation, and create it again";
    (!exists).then(|| Halt::Fail(text.to_owned()))
}

/// "the reset and remove confirmations accept the machine's own name or the name the caller used" (record 0095). The API server checks this as
/// well, but the CRD may be older than the controller.
fn wipe_is_confirmed(snapshot: &OperationFacts) -> Option<Halt> {
    let kind = Kind::of(&snapshot.operation.spec);
    let node = kind.node().filter(|_| kind.wipes())?;
    let confirmed = node.confirm.as_ref();
    let names = [Some(&node.name), node.machine.as_ref()];
    let is_confirmed = confirmed.is_some() && names.contains(&confirmed);
    let text = "spec.node.confirm is not the name of the machine, so nothing is wiped";
    (!is_confirmed).then(|| Halt::Fail(text.to_owned()))
}

/// No machine is started while it or its cluster is paused. What has begun is completed.
fn is_paused(snapshot: &OperationFacts) -> Option<Halt> {
    let cluster = snapshot
        .cluster
        .iter()
        .filter(|it| it.spec.paused == Some(true));
    // The reboot policy selects no machine that is paused.
    let machines = snapshot
        .machines
        .iter()
        .filter(|it| it.spec.paused == Some(true) && !is_policy_reboot(&snapshot.operation));
    let mut paused = cluster
        .map(|it| format!("cluster {}", it.name_any()))
        .chain(machines.map(|it| format!("machine {}", it.label())));
    let text = format!("{} is paused", paused.next()?);
    let has_begun = snapshot
        .operation
        .status
        .iter()
        .flat_map(in_progress)
        .next()
        .is_some();
    (!has_begun && !super::is_restoring(&snapshot.operation)).then(|| Halt::wait(PAUSED, text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::tests::{begun, snapshot};
    use ichor_crds::{Approval, OperationKind};

    type Change = fn(&mut OperationFacts);

    /// Returns what a new removal waits for after a change.
    fn after(change: Change) -> Option<Halt> {
        let mut snapshot = snapshot(OperationKind::Remove);
        change(&mut snapshot);
        obstacle(&snapshot)
    }

    fn pause_machine(snapshot: &mut OperationFacts) {
        snapshot.machines[0].spec.paused = Some(true);
    }

    fn confirm(snapshot: &mut OperationFacts, name: Option<&str>) {
        let node = snapshot.operation.spec.node.as_mut().expect("a node");
        node.confirm = name.map(str::to_owned);
    }

    #[test]
    fn a_removal_begins_only_if_nothing_stands_against_it() {
        let waits: [(&str, Change, Option<bool>); 8] = [
            ("nothing", |_| {}, None),
            ("no cluster", |it| it.cluster = None, Some(true)),
            (
                "a paused cluster",
                |it| it.cluster.as_mut().expect("a cluster").spec.paused = Some(true),
                Some(true),
            ),
            ("a paused machine", pause_machine, Some(true)),
            ("no machine", |it| it.machines.clear(), Some(false)),
            (
                "a machine that is not approved",
                |it| it.machines[0].spec.approval = Approval::Rejected,
                Some(false),
            ),
            ("no confirmation", |it| confirm(it, None), Some(false)),
            (
                "another name",
                |it| confirm(it, Some("worker-8")),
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
        let mut snapshot = snapshot(OperationKind::ApplyManifests);
        snapshot.operation.status.get_or_insert_default().machines =
            vec![begun("applying the manifests")];
        assert_eq!(obstacle(&snapshot), None);
        snapshot.machines.clear();
        assert!(matches!(obstacle(&snapshot), Some(Halt::Fail(_))));
    }

    #[test]
    fn record_0095_either_name_confirms_a_wipe() {
        assert_eq!(after(|it| confirm(it, Some("worker-7"))), None);
        let own = |it: &mut OperationFacts| {
            let own = it.machines[0].metadata.name.clone();
            confirm(it, own.as_deref());
        };
        assert_eq!(after(own), None);
    }

    #[test]
    fn what_has_begun_is_completed_on_a_paused_machine() {
        let begun = |it: &mut OperationFacts| {
            pause_machine(it);
            let status = it.operation.status.get_or_insert_default();
            status.machines = vec![begun("resetting")];
        };
        assert_eq!(after(begun), None);
    }
}
