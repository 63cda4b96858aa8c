//! Builds the plan of a request from its planners. `--dry-run` prints the same plan that the
//! controller follows.

use super::request::Request;
use super::{Cluster, Planner, canary, is_member};
use crate::MachineExt as _;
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
    /// The steps that each machine goes through.
    pub steps: Vec<Step>,
}

impl<'a> Batch<'a> {
    /// Creates a batch, leaving out the steps that would have no effect on these machines.
    fn new(cluster: &TalosCluster, machines: Vec<&'a TalosMachine>, steps: &[Step]) -> Self {
        let skips_drain = is_switched_off(cluster) && !steps.contains(&Step::Reset);
        let has_effect = |step: &&Step| {
            let is_skipped = skips_drain && matches!(step, Step::Drain | Step::Uncordon);
            !is_skipped && machines.iter().any(|machine| step.applies(machine))
        };
        let steps = steps.iter().filter(has_effect).cloned().collect();
        Self { machines, steps }
    }

    /// Whether the batch drains its machines.
    pub fn drains(&self) -> bool {
        self.steps.contains(&Step::Drain)
    }

    /// Whether the batch reboots its machines.
    pub fn reboots(&self) -> bool {
        self.steps
            .iter()
            .any(|step| step.purpose() == Purpose::Reboot)
    }

    /// Whether the batch reboots, switches off or wipes its machines.
    pub fn stops_machines(&self) -> bool {
        self.steps.iter().any(|step| match step.purpose() {
            Purpose::Reboot | Purpose::PowerOff | Purpose::Wipe => true,
            Purpose::Prepare | Purpose::Disrupt | Purpose::Change | Purpose::CleanUp => false,
        })
    }

    /// Whether the batch applies the bootstrap manifests.
    pub fn applies_manifests(&self) -> bool {
        self.steps
            .iter()
            .any(|step| matches!(step, Step::ApplyManifests(_)))
    }

    /// Returns what happens to the volumes of the machine, or `None` if the batch does not delete
    /// its Node.
    pub(crate) fn volume_fate(&self) -> Option<Fate> {
        let has = |step: Step| self.steps.contains(&step);
        if !has(Step::DeleteNode) {
            None
        } else if !has(Step::Evacuate) {
            Some(Fate::Abrupt)
        } else if has(Step::DeleteMachine) {
            Some(Fate::Removed)
        } else {
            Some(Fate::Reset)
        }
    }
}

impl<'a> Procedure<'a> {
    /// Plans all stages of a request. `own_node` is the Node on which Ichor runs, if that is in the
    /// cluster. The error says why the request is refused.
    pub fn of(
        spec: &TalosOperationSpec,
        object: &'a TalosCluster,
        machines: &'a [TalosMachine],
        own_node: Option<&'a str>,
    ) -> Result<Self, String> {
        let mut plan = Self::default();
        for planner in Request::of(spec).stages() {
            let mut stage = Self::of_stage(&*planner, spec, object, machines, own_node)?;
            stage.held.retain(|held| !plan.held.contains(held));
            plan.held.extend(stage.held);
            plan.batches.extend(stage.batches);
            plan.upgrades.extend(stage.upgrades);
            plan.etcd = plan.etcd.or(stage.etcd);
        }
        Ok(plan)
    }

    /// Returns a plan with the one batch that these tasks start. It leaves out skipped machines,
    /// whose only step is the uncordon, and a drain that is done.
    pub fn of_tasks(cluster: &TalosCluster, tasks: &'a [Task]) -> Self {
        let tasks = || tasks.iter().filter(|task| task.steps != [Step::Uncordon]);
        let machines = || tasks().map(|task| &task.machine).collect();
        let first = tasks().next();
        let batch = first.map(|task| {
            let mut batch = Batch::new(cluster, machines(), &task.steps);
            if tasks().all(|task| task.entry.delivery_request.is_some()) {
                batch.steps.retain(|step| *step != Step::Drain);
            }
            batch
        });
        let goal =
            |task: &'a Task| Some((&task.machine, task.terms.upgrade.as_ref()?.upgrade.clone()));
        Self {
            batches: Vec::from_iter(batch),
            upgrades: tasks().filter_map(goal).collect(),
            ..Self::default()
        }
    }

    /// Plans the stage of `planner`. The error says why the request is refused.
    pub(in crate::operations) fn of_stage(
        planner: &dyn Planner,
        spec: &TalosOperationSpec,
        object: &'a TalosCluster,
        machines: &'a [TalosMachine],
        own_node: Option<&'a str>,
    ) -> Result<Self, String> {
        if let Some(departure) = Request::of(spec).departure(machines)
            && departure.must_keep_endpoint()
            && let Some(loss) = endpoint::loss(object, departure)
        {
            return Err(loss);
        }
        let mut machines: Vec<_> = machines
            .iter()
            .filter(|machine| is_member(spec, machine))
            .collect();
        let control_planes = machines
            .iter()
            .filter(|machine| machine.is_control_plane())
            .count();
        let target = Request::of(spec).kind().target();
        machines.retain(|machine| includes(target, machine));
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
        if let Some(refusal) = planner.refusal(&cluster) {
            return Err(refusal);
        }
        let selected: Vec<_> = planner.batches(&cluster).into_iter().flatten().collect();
        let number = selected.len();
        if number > MACHINES_MAX {
            return Err(format!(
                "the operation selects {number} machines, but its status can hold only {MACHINES_MAX}. Split it with a role or a label selector"
            ));
        }
        let held = selected
            .into_iter()
            .filter_map(|machine| Some((machine, planner.skip_reason(machine)?)))
            .collect();
        cluster
            .machines
            .retain(|machine| planner.skip_reason(machine).is_none());
        // Build the batches again, so that the skipped machines leave no gaps in them.
        let mut batches = planner.batches(&cluster);
        let canary = if planner.has_canary() {
            canary::select(&batches.concat(), own_node)
        } else {
            None
        };
        if let Some(first) = canary {
            cluster
                .machines
                .retain(|machine| machine.metadata.name != first.metadata.name);
            batches = planner.batches(&cluster);
            batches.insert(0, vec![first]);
        }
        let steps = planner.steps();
        let mut upgrades = Vec::new();
        for machine in batches.iter().flatten() {
            if let Some(upgrade) = planner.upgrade(object, machine)? {
                upgrades.push((*machine, upgrade));
            }
        }
        let has_control_plane = batches
            .iter()
            .flatten()
            .any(|machine| machine.is_control_plane());
        let is_worker_first = canary.is_some_and(|first| canary::is_candidate(first, own_node));
        let etcd = if is_worker_first && control_planes == 1 {
            Some(
                "the Kubernetes API is down while the only control plane reboots. So a worker boots the pending change first, and must stay healthy",
            )
        } else if has_control_plane && control_planes <= 2 {
            quorum_warning(&steps, &planner.terms())
        } else {
            None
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

/// Returns the warning for running these steps on a control plane of a cluster that has only one or
/// two control planes.
fn quorum_warning(steps: &[Step], terms: &Terms) -> Option<&'static str> {
    if steps.contains(&Step::Reboot) {
        Some(
            "the cluster has fewer than three control planes, so etcd has no quorum, and the Kubernetes API is down, while one reboots",
        )
    } else if steps.contains(&Step::PowerOff) {
        Some(
            "the cluster has fewer than three control planes, so Ichor will refuse to switch one off. ichor cluster shutdown stops all machines",
        )
    } else if steps.contains(&Step::LeaveEtcd) && !terms.force && !terms.is_replaced {
        Some(
            "the cluster has fewer than three control planes, so Ichor removes a member of etcd only with --force",
        )
    } else if matches!(steps, [Step::Pass(pass)] if pass.ca == ichor_crds::ClusterCa::Etcd) {
        Some(
            "the cluster has fewer than three control planes, so etcd has no quorum, and the Kubernetes API is down, while one restarts etcd. Each does that twice",
        )
    } else {
        None
    }
}
