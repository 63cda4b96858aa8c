//! The planners. Each turns a request of one kind into batches of machines with steps, which the runner carries out.

mod node;
mod reboot;
mod rollout;
mod talos_upgrade;

use crate::procedure::{Step, Terms, Upgrade};
use crate::target::includes;
use ichor_crds::{
    MachineOperationStatus, MachineRole, TalosCluster, TalosMachine, TalosOperationSpec,
};

/// Maximum number of machines in the status of an operation.
const MACHINES_MAX: usize = 2048;

/// A kind of operation.
pub(super) trait Planner {
    /// Selects machines from the approved ones of the cluster, and puts them in batches. The status keeps the result.
    fn batches<'a>(&self, cluster: &Cluster<'a>) -> Vec<Vec<&'a TalosMachine>>;

    /// Returns the steps of each machine.
    fn steps(&self) -> Vec<Step>;

    /// Returns why a selected machine is skipped.
    fn hold(&self, _machine: &TalosMachine) -> Option<String> {
        None
    }

    /// Returns what a machine must run afterwards. The error says why the request is refused.
    fn upgrade(
        &self,
        _cluster: &TalosCluster,
        _machine: &TalosMachine,
    ) -> Result<Option<Upgrade>, String> {
        Ok(None)
    }

    /// Returns what the request allows.
    fn terms(&self) -> Terms {
        Terms::default()
    }

    /// Says what the operation has done, and what is left to do.
    fn result(&self, machines: &[MachineOperationStatus], namespace: Option<&str>) -> String;
}

/// Returns the planner of a request; `None` if the runner does not carry out its kind.
pub(super) fn planner(spec: &TalosOperationSpec) -> Option<Box<dyn Planner + '_>> {
    if let Some(block) = &spec.rolling_reboot {
        return Some(Box::new(block));
    }
    if let Some(block) = &spec.talos_upgrade {
        return Some(Box::new(block));
    }
    Some(Box::new(node::OneMachine(spec.kind, spec.node.as_ref()?)))
}

/// What a planner knows about a cluster.
pub(super) struct Cluster<'a> {
    object: &'a TalosCluster,
    /// Its approved machines that match the target of the request.
    machines: Vec<&'a TalosMachine>,
    /// The Node on which Ichor runs, if it runs in this cluster.
    own_node: Option<&'a str>,
}

/// The plan of an operation.
#[derive(Debug)]
pub struct Procedure<'a> {
    /// The batches, in order.
    pub batches: Vec<Batch<'a>>,
    /// The machines that are skipped, and why.
    pub held: Vec<(&'a TalosMachine, String)>,
    /// What each machine of an upgrade must run afterwards.
    pub upgrades: Vec<(&'a TalosMachine, Upgrade)>,
    /// What the plan means for etcd, if the cluster has too few control planes to spare one.
    pub etcd: Option<&'static str>,
}

/// Machines that are processed at the same time.
#[derive(Debug)]
pub struct Batch<'a> {
    /// The machines.
    pub machines: Vec<&'a TalosMachine>,
    /// The steps of each.
    pub steps: Vec<Step>,
}

impl<'a> Procedure<'a> {
    /// Plans a request. `own_node` is the Node on which Ichor runs, if that is in the cluster. The error says why the request is refused.
    pub fn of(
        spec: &TalosOperationSpec,
        object: &'a TalosCluster,
        machines: &'a [TalosMachine],
        own_node: Option<&'a str>,
    ) -> Result<Self, String> {
        let planner = planner(spec).ok_or("the operation has no steps")?;
        let mut machines: Vec<_> = machines.iter().filter(|it| is_member(spec, it)).collect();
        let is_control_plane =
            |it: &&&TalosMachine| it.spec.role == Some(MachineRole::ControlPlane);
        let control_planes = machines.iter().filter(is_control_plane).count();
        machines.retain(|it| includes(spec.target(), it));
        if machines.is_empty() {
            let namespace = object.metadata.namespace.as_deref().unwrap_or_default();
            return Err(format!(
                "no approved machine of the cluster matches; kubectl get talosmachines -n {namespace} --show-labels lists them"
            ));
        }
        let mut cluster = Cluster {
            object,
            machines,
            own_node,
        };
        let selected: Vec<_> = planner.batches(&cluster).into_iter().flatten().collect();
        let number = selected.len();
        if number > MACHINES_MAX {
            return Err(format!(
                "the operation selects {number} machines, but its status can hold only {MACHINES_MAX}. Split it with a role or a label selector"
            ));
        }
        let held = selected
            .into_iter()
            .filter_map(|it| Some((it, planner.hold(it)?)))
            .collect();
        cluster.machines.retain(|it| planner.hold(it).is_none());
        let (batches, steps) = (planner.batches(&cluster), planner.steps());
        let mut upgrades = Vec::new();
        for machine in batches.iter().flatten() {
            upgrades.extend(planner.upgrade(object, machine)?.map(|it| (*machine, it)));
        }
        let stops_one = batches.iter().flatten().any(|it| is_control_plane(&it));
        let etcd =
            without_spare(&steps, planner.terms()).filter(|_| stops_one && control_planes <= 2);
        let batch = |machines: Vec<&'a TalosMachine>| {
            let applies = |step: &Step| machines.iter().any(|it| step.applies(it));
            let steps = steps.iter().copied().filter(applies).collect();
            Batch { machines, steps }
        };
        Ok(Self {
            batches: batches.into_iter().map(batch).collect(),
            held,
            upgrades,
            etcd,
        })
    }
}

/// Says what these steps mean for a control plane of a cluster that has only one or two.
fn without_spare(steps: &[Step], terms: Terms) -> Option<&'static str> {
    if steps.contains(&Step::Reboot) {
        Some(
            "the cluster has fewer than three control planes, so etcd has no quorum, and the Kubernetes API is down, while one reboots",
        )
    } else if steps.contains(&Step::PowerOff) {
        Some(
            "the cluster has fewer than three control planes, so Ichor will refuse to switch one off. ichor cluster shutdown stops all machines",
        )
    } else {
        (!terms.force).then_some("the cluster has fewer than three control planes, so Ichor removes a member of etcd only with --force")
    }
}

/// Whether the machine is an approved machine of the operation's cluster. Only those are stopped or removed.
pub(super) fn is_member(spec: &TalosOperationSpec, machine: &TalosMachine) -> bool {
    machine.is_approved() && machine.spec.cluster_ref.as_ref() == Some(&spec.cluster_ref)
}

/// Returns a step that stops a machine, with a drain around it unless the request says `noDrain`.
fn drained(step: Step, no_drain: Option<bool>) -> Vec<Step> {
    if no_drain == Some(true) {
        vec![step]
    } else {
        vec![Step::Drain, step, Step::Uncordon]
    }
}

#[cfg(test)]
mod tests;
