//! The input of the preflight checks: an operation with its plan, and what was read from the
//! cluster.

use super::Components;
use crate::HasConditions as _;
use crate::MachineExt as _;
use crate::cluster::drain::Obstacle;
use crate::cluster::nodes::Capacity;
use crate::cluster::volumes::guards::Guard;
use crate::cluster::volumes::{Impact, Wipe};
use crate::common::version::{Feature, Minor};
use crate::config::breaking;
use crate::machines::change::claims::PartClaim;
use crate::machines::change::proofs::Proofs;
use crate::operations::kinds::{Batch, Kind, Procedure, Request};
use crate::operations::steps::Step;
use crate::talos::controllers::NextBoot;
use crate::talos::membership::node_of;
use ichor_crds::conditions::ETCD_HAS_LEADER;
use ichor_crds::{Snapshot, TalosCluster, TalosMachine, TalosOperation};
use k8s_openapi::jiff::Timestamp;
use std::collections::BTreeMap;

/// A value that was read, or the reason why it was not.
pub type Reading<T> = Result<T, String>;

/// An operation with its plan.
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    /// The operation that is checked.
    pub operation: &'a TalosOperation,
    /// The cluster of the operation.
    pub cluster: &'a TalosCluster,
    /// The machines of the cluster, as far as they were read.
    pub machines: &'a [TalosMachine],
    /// The whole plan, or the batch that starts now.
    pub plan: &'a Procedure<'a>,
    /// The current time.
    pub now: Timestamp,
}

/// What was read for the checks. Each reading starts as an error, so that a reading that was never
/// made cannot pass a check.
#[derive(Clone, Debug)]
pub struct Readings {
    /// The Nodes that can take evicted Pods.
    pub capacity: Reading<Capacity>,
    /// The Pods that would block a drain.
    pub obstacles: Reading<Vec<Obstacle>>,
    /// The replicas and databases for which Longhorn or CloudNativePG would block a drain.
    pub guards: Reading<Vec<Guard>>,
    /// What the new release of Talos breaks: the name of a machine, and a warning.
    pub breaks: Reading<Vec<(String, String)>>,
    /// What the wipe does to the volumes.
    pub impact: Reading<Impact>,
    /// The snapshots of the backup that is restored. Each may list the PVCs that a restore loses.
    /// These lists are used if `impact` could not be read.
    pub snapshots: Vec<Snapshot>,
    /// The problems of Longhorn and Rook; `None` if the cluster has neither.
    pub storage: Reading<Option<Vec<String>>>,
    /// The message of the first failing health check of the cluster; `None` if all pass.
    pub failed_check: Reading<Option<String>>,
    /// The APIs in use that the new Kubernetes removes.
    pub removed_apis: Reading<Vec<String>>,
    /// The components of Kubernetes in the rendered configurations.
    pub components: Reading<Components>,
    /// One message for each image that the Image Factory cannot provide.
    pub factory: Reading<Vec<String>>,
    /// What Talos reports about the next boot, by the name of the machine. For a whole plan, only
    /// the first machines are read.
    pub next_boots: Reading<BTreeMap<String, Reading<NextBoot>>>,
    /// The endpoints of [`Facts::endpoint_users`], by the name of the machine.
    pub endpoints: Reading<BTreeMap<String, RunningEndpoint>>,
    /// The names of the machines that are about to get settings without a reboot. Only the controller reads
    /// them, before an upgrade.
    pub awaiting_settings: Vec<String>,
    /// The parts that machines have staged or test. They follow from the statuses, so no read can fail.
    pub claims: Vec<PartClaim>,
    /// The parts that need no further test. Only the controller knows them.
    pub proofs: Proofs,
}

/// What a machine says about the endpoint in its configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RunningEndpoint {
    /// The running configuration has this URL.
    Url(String),
    /// The machine responds, but its configuration was not read.
    Unread,
    /// The machine does not respond.
    Silent,
}

impl Default for Readings {
    fn default() -> Self {
        Self {
            capacity: unread(),
            obstacles: unread(),
            guards: unread(),
            breaks: unread(),
            impact: unread(),
            snapshots: Vec::new(),
            storage: unread(),
            failed_check: unread(),
            removed_apis: unread(),
            components: unread(),
            factory: unread(),
            next_boots: unread(),
            endpoints: unread(),
            awaiting_settings: Vec::new(),
            claims: Vec::new(),
            proofs: Proofs::default(),
        }
    }
}

fn unread<T>() -> Reading<T> {
    Err("not read".to_owned())
}

impl<'a> Facts<'a> {
    /// Returns the request of the operation.
    pub fn request(&self) -> Request<'a> {
        Request::of(&self.operation.spec)
    }

    pub(super) fn kind(&self) -> Kind<'a> {
        self.request().kind()
    }

    /// Returns each batch that is drained, with the names of its Nodes.
    pub fn drains(&self) -> Vec<(&'a Batch<'a>, Vec<String>)> {
        let with_nodes = |batch: &'a Batch<'a>| {
            let nodes: Vec<_> = batch
                .machines
                .iter()
                .filter(|machine| has_run(machine))
                .filter_map(|machine| node_of(machine))
                .collect();
            (batch.drains() && !nodes.is_empty()).then_some((batch, nodes))
        };
        self.plan.batches.iter().filter_map(with_nodes).collect()
    }

    /// Returns the machines that get a newer minor release of Talos, each with this release.
    pub fn new_releases(&self) -> Vec<(&'a TalosMachine, Minor)> {
        self.plan
            .upgrades
            .iter()
            .filter_map(|(machine, upgrade)| {
                Some((
                    *machine,
                    breaking::Step::of(machine, &upgrade.version).new_release()?,
                ))
            })
            .collect()
    }

    /// Returns the machines whose new version of Talos breaks some setting, each with its step.
    pub fn breaking_steps(&self) -> Vec<(&'a TalosMachine, breaking::Step<'a>)> {
        self.plan
            .upgrades
            .iter()
            .map(|(machine, upgrade)| (*machine, breaking::Step::of(machine, &upgrade.version)))
            .filter(|(_, step)| step.has_known_breakage())
            .collect()
    }

    /// Returns the version of Talos that a machine runs after the plan, if that is known.
    pub(super) fn next_version(&self, machine: &'a TalosMachine) -> Option<&'a str> {
        let mut upgrades = self.plan.upgrades.iter();
        let upgrade = upgrades.find(|(other, _)| other.metadata.name == machine.metadata.name);
        upgrade
            .map(|(_, upgrade)| upgrade.version.as_str())
            .or(machine.talos_version())
    }

    /// Returns the machines that must come back from a reboot. A shutdown, a wipe and a restore
    /// have no such machines.
    pub fn rebooted(&self) -> impl Iterator<Item = &'a TalosMachine> {
        self.plan
            .batches
            .iter()
            .filter(|batch| batch.reboots())
            .flat_map(|batch| batch.machines.iter().copied())
    }

    /// Returns the control planes that a restore boots after it has wiped their etcd.
    pub fn restored(&self) -> impl Iterator<Item = &'a TalosMachine> {
        let wipes_etcd = |batch: &&Batch<'_>| matches!(batch.steps[..], [Step::WipeEtcd(_)]);
        // The second round of wipes lists the same machines again.
        let first_round = self.plan.batches.iter().find(wipes_etcd);
        first_round
            .into_iter()
            .flat_map(|batch| batch.machines.iter().copied())
    }

    /// Whether the plan reboots, powers off or wipes a machine.
    pub fn stops_machines(&self) -> bool {
        self.plan.batches.iter().any(Batch::stops_machines)
    }

    /// Whether the cluster has health checks, and the operation is a rollout or stops machines.
    pub fn needs_health_checks(&self) -> bool {
        !self.cluster.spec.health_checks.is_empty()
            && (self.kind().is_rollout() || self.stops_machines())
    }

    /// Returns the Nodes that the plan wipes; `None` if it wipes no machine that has a Node.
    pub fn wipe(&self) -> Option<Wipe> {
        let wipe = if self.request().restore().is_some() {
            Wipe::of_restore(self.machines)
        } else {
            let (batch, fate) = self
                .plan
                .batches
                .iter()
                .find_map(|batch| Some((batch, batch.volume_fate()?)))?;
            Wipe::of(&node_of(batch.machines.first()?)?, fate)
        };
        (!wipe.nodes.is_empty()).then_some(wipe)
    }
}

/// Whether Ichor has seen the machine run, so that it may have Pods. With Talos 1.15, a control plane reaches
/// the stage `running` without etcd, so its member must have responded, too.
pub(super) fn has_run(machine: &TalosMachine) -> bool {
    let may_lack_etcd = machine.is_control_plane()
        && machine.condition(ETCD_HAS_LEADER).is_none()
        && machine
            .talos_version()
            .is_some_and(|version| Feature::EtcdControllers.is_in(version));
    machine.node_name().is_some() || (machine.stage() == Some("running") && !may_lack_etcd)
}
