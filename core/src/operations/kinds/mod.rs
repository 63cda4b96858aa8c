//! The planners. Each turns a request of one kind into batches of machines with steps, which the runner carries out.

mod cilium;
mod kubernetes_upgrade;
mod manifests;
mod node;
mod reboot;
mod replace;
mod restore;
mod rollout;
mod talos_upgrade;

pub(super) use rollout::hold;

use crate::image::Upgrade;
use crate::procedure::{Step, Terms};
use crate::target::includes;
use ichor_crds::{
    MachineOperationStatus, OperationKind, TalosCluster, TalosMachine, TalosOperationSpec,
};
use rollout::is_control_plane;

/// Maximum number of machines in the status of an operation.
const MACHINES_MAX: usize = 2048;

/// A kind of operation, or one stage of a kind that has several.
pub(super) trait Planner {
    /// Returns the name of the stage.
    fn stage(&self) -> Option<&'static str> {
        None
    }

    /// Says what the stage does, for people. The name is stored, so it cannot change.
    fn title(&self) -> String {
        self.stage().unwrap_or_default().to_owned()
    }

    /// Says why the request is refused.
    fn refusal(&self, _cluster: &Cluster<'_>) -> Option<String> {
        None
    }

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

/// Returns the planners of a request's stages, in order; none if the runner does not carry out its kind.
pub(super) fn stages(spec: &TalosOperationSpec) -> Vec<Box<dyn Planner + '_>> {
    if let Some(block) = &spec.rolling_reboot {
        vec![Box::new(block)]
    } else if let Some(block) = &spec.talos_upgrade {
        vec![Box::new(block)]
    } else if let Some(block) = &spec.cilium_upgrade {
        vec![Box::new(block)]
    } else if let Some(block) = &spec.kubernetes_upgrade {
        kubernetes_upgrade::stages(block)
    } else if let Some(block) = &spec.replace_control_plane {
        replace::stages(block)
    } else if let Some(block) = &spec.etcd_restore {
        restore::stages(block)
    } else if let Some(block) = &spec.node {
        vec![Box::new(node::OneMachine(spec.kind, block))]
    } else if spec.kind == OperationKind::ApplyManifests {
        vec![Box::new(spec.apply_manifests.clone().unwrap_or_default())]
    } else {
        Vec::new()
    }
}

/// Returns the name and the title of each stage of a request, in order; none if it has no stages.
pub fn stage_titles(spec: &TalosOperationSpec) -> Vec<(&'static str, String)> {
    let all = stages(spec).into_iter();
    all.filter_map(|it| Some((it.stage()?, it.title())))
        .collect()
}

/// Returns the planner of a stage.
pub(super) fn planner<'a>(
    spec: &'a TalosOperationSpec,
    stage: Option<&str>,
) -> Option<Box<dyn Planner + 'a>> {
    stages(spec).into_iter().find(|it| it.stage() == stage)
}

/// Returns the planner of the stage after this one, or that of the first.
pub(super) fn next_stage<'a>(
    spec: &'a TalosOperationSpec,
    stage: Option<&str>,
) -> Option<Box<dyn Planner + 'a>> {
    let mut all = stages(spec).into_iter().filter(|it| it.stage().is_some());
    if stage.is_some() {
        all.find(|it| it.stage() == stage)?;
    }
    all.next()
}

/// What a planner knows about a cluster.
pub(super) struct Cluster<'a> {
    object: &'a TalosCluster,
    /// Its approved machines that match the target of the request.
    machines: Vec<&'a TalosMachine>,
    /// The Node on which Ichor runs, if it runs in this cluster.
    own_node: Option<&'a str>,
}

/// The plan of an operation, or of one of its stages.
#[derive(Debug, Default)]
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
    /// Plans all stages of a request. `own_node` is the Node on which Ichor runs, if that is in the cluster. The error says why the request is
    /// refused.
    pub fn of(
        spec: &TalosOperationSpec,
        object: &'a TalosCluster,
        machines: &'a [TalosMachine],
        own_node: Option<&'a str>,
    ) -> Result<Self, String> {
        let mut all = Self::default();
        for planner in stages(spec) {
            let stage = Self::of_stage(&*planner, spec, object, machines, own_node)?;
            all.batches.extend(stage.batches);
            all.upgrades.extend(stage.upgrades);
            all.etcd = all.etcd.or(stage.etcd);
            let new: Vec<_> = stage
                .held
                .into_iter()
                .filter(|it| !all.held.contains(it))
                .collect();
            all.held.extend(new);
        }
        Ok(all)
    }

    pub(super) fn of_stage(
        planner: &dyn Planner,
        spec: &TalosOperationSpec,
        object: &'a TalosCluster,
        machines: &'a [TalosMachine],
        own_node: Option<&'a str>,
    ) -> Result<Self, String> {
        let mut machines: Vec<_> = machines.iter().filter(|it| is_member(spec, it)).collect();
        let control_planes = machines.iter().filter(|it| is_control_plane(it)).count();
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
        planner.refusal(&cluster).map_or(Ok(()), Err)?;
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
        let stops_one = batches.iter().flatten().any(|it| is_control_plane(it));
        let etcd =
            without_spare(&steps, &planner.terms()).filter(|_| stops_one && control_planes <= 2);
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
fn without_spare(steps: &[Step], terms: &Terms) -> Option<&'static str> {
    if steps.contains(&Step::Reboot) {
        Some(
            "the cluster has fewer than three control planes, so etcd has no quorum, and the Kubernetes API is down, while one reboots",
        )
    } else if steps.contains(&Step::PowerOff) {
        Some(
            "the cluster has fewer than three control planes, so Ichor will refuse to switch one off. ichor cluster shutdown stops all machines",
        )
    } else {
        (steps.contains(&Step::LeaveEtcd) && !terms.force && !terms.is_replaced).then_some("the cluster has fewer than three control planes, so Ichor removes a member of etcd only with --force")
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
