//! Asks the planners of a request for its batches. `--dry-run` prints the same plan that the controller follows.

use super::request::Request;
use super::rollout::is_control_plane;
use super::{Cluster, Planner, canary, is_member};
use crate::cluster::drain::is_switched_off;
use crate::cluster::volumes::Fate;
use crate::config::image::Upgrade;
use crate::config::target::includes;
use crate::operations::endpoint;
use crate::operations::steps::{Purpose, Step, Task, Terms};
use ichor_crds::{TalosCluster, TalosMachine, TalosOperationSpec};

/// Maximum number of machines in the status of an operation.
pub const MACHINES_MAX: usize = 2048;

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

impl<'a> Batch<'a> {
    /// Creates a batch with those of the steps that have an effect.
    fn new(cluster: &TalosCluster, machines: Vec<&'a TalosMachine>, steps: &[Step]) -> Self {
        let skips_drain = is_switched_off(cluster) && !steps.contains(&Step::Reset);
        let has_effect = |step: &&Step| {
            let is_skipped = skips_drain && matches!(step, Step::Drain | Step::Uncordon);
            !is_skipped && machines.iter().any(|machine| step.applies(machine))
        };
        let steps = steps.iter().filter(has_effect).cloned().collect();
        Self { machines, steps }
    }

    /// Whether it drains its machines.
    pub fn drains(&self) -> bool {
        self.steps.contains(&Step::Drain)
    }

    /// Whether it reboots them.
    pub fn reboots(&self) -> bool {
        self.steps
            .iter()
            .any(|step| step.purpose() == Purpose::Reboot)
    }

    /// Whether it reboots them, switches them off or wipes them.
    pub fn stops_machines(&self) -> bool {
        self.steps.iter().any(|step| match step.purpose() {
            Purpose::Reboot | Purpose::PowerOff | Purpose::Wipe => true,
            Purpose::Prepare | Purpose::Disrupt | Purpose::Change | Purpose::CleanUp => false,
        })
    }

    /// Whether it applies the bootstrap manifests.
    pub fn applies_manifests(&self) -> bool {
        self.steps
            .iter()
            .any(|step| matches!(step, Step::ApplyManifests(_)))
    }

    /// Returns what happens to the volumes of its machine, if it deletes its Node.
    pub fn fate(&self) -> Option<Fate> {
        let has = |step: Step| self.steps.contains(&step);
        has(Step::DeleteNode).then(|| match (has(Step::Evacuate), has(Step::DeleteMachine)) {
            (false, _) => Fate::Abrupt,
            (true, true) => Fate::Removed,
            (true, false) => Fate::Reset,
        })
    }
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
        for planner in Request::of(spec).stages() {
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

    /// Describes the batch that these tasks start. A machine that is skipped is no part of it.
    pub fn of_tasks(cluster: &TalosCluster, tasks: &'a [Task]) -> Self {
        let tasks = || tasks.iter().filter(|task| task.steps != [Step::Uncordon]);
        let machines = || tasks().map(|task| &task.machine).collect();
        let first = tasks().next();
        let batch = first.map(|task| Batch::new(cluster, machines(), &task.steps));
        let goal =
            |task: &'a Task| Some((&task.machine, task.terms.upgrade.as_ref()?.upgrade.clone()));
        Self {
            batches: Vec::from_iter(batch),
            upgrades: tasks().filter_map(goal).collect(),
            ..Self::default()
        }
    }

    pub(in crate::operations) fn of_stage(
        planner: &dyn Planner,
        spec: &TalosOperationSpec,
        object: &'a TalosCluster,
        machines: &'a [TalosMachine],
        own_node: Option<&'a str>,
    ) -> Result<Self, String> {
        if let Some(departure) = Request::of(spec).departure(machines)
            && departure.is_guarded()
            && let Some(loss) = endpoint::loss(object, departure)
        {
            return Err(loss);
        }
        let mut machines: Vec<_> = machines.iter().filter(|it| is_member(spec, it)).collect();
        let control_planes = machines.iter().filter(|it| is_control_plane(it)).count();
        let target = Request::of(spec).kind().target();
        machines.retain(|it| includes(target, it));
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
        let mut batches = planner.batches(&cluster);
        let canary = (planner.has_canary() && control_planes == 1)
            .then(|| canary::select(&batches.concat(), own_node))
            .flatten();
        if let Some(worker) = canary {
            cluster
                .machines
                .retain(|machine| machine.metadata.name != worker.metadata.name);
            batches = planner.batches(&cluster);
            batches.insert(0, vec![worker]);
        }
        let steps = planner.steps();
        let mut upgrades = Vec::new();
        for machine in batches.iter().flatten() {
            upgrades.extend(planner.upgrade(object, machine)?.map(|it| (*machine, it)));
        }
        let stops_one = batches.iter().flatten().any(|it| is_control_plane(it));
        let etcd = if canary.is_some() {
            Some(
                "the Kubernetes API is down while the only control plane reboots. So a worker boots the staged change first, and must stay healthy",
            )
        } else {
            without_spare(&steps, &planner.terms()).filter(|_| stops_one && control_planes <= 2)
        };
        let batch = |machines| Batch::new(object, machines, &steps);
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
