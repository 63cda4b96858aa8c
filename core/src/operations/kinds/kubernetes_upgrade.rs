//! Declares and plans the upgrade of Kubernetes, with one stage for each component in the order of talosctl.

use super::declaration::{Holds, Kind, SnapshotTime, Verb};
use super::rollout::{self, is_control_plane};
use super::{Cluster, Planner};
use crate::cluster::skew::{Product, Running};
use crate::common::version::Minor;
use crate::operations::steps::{ApplyManifests, CheckApis, Prepare, Step, Update};
use ichor_crds::{KubernetesUpgrade, MachineOperationPhase, MachineOperationStatus, TalosMachine};
use ichor_machineconfig::Component;

/// Number of machines that pull images at the same time. This disturbs nothing.
const PULLS: usize = 20;

pub(super) const BLOCK: &str = "kubernetesUpgrade";

/// A new configuration would restart components beside those that are upgraded, and a new machine would join with the old version.
pub(super) fn kind(block: &KubernetesUpgrade) -> Kind<'_> {
    Kind {
        holds: Holds::Cluster,
        snapshot: SnapshotTime::BeforeStage(Component::ApiServer.name()),
        version: Some(&block.version),
        skips_held: true,
        ..Kind::rollout(BLOCK, Verb::Create)
    }
}

struct Stage<'a>(&'a KubernetesUpgrade, Work);

#[derive(Clone, Copy)]
enum Work {
    CheckApis,
    Prepare,
    Update(Component),
    ApplyManifests,
}

pub(super) fn stages(block: &KubernetesUpgrade) -> Vec<Box<dyn Planner + '_>> {
    let first = [Work::CheckApis, Work::Prepare].into_iter();
    let all = first
        .chain(Component::ALL.map(Work::Update))
        .chain([Work::ApplyManifests]);
    all.map(|work| Box::new(Stage(block, work)) as _).collect()
}

impl Planner for Stage<'_> {
    fn stage(&self) -> Option<&'static str> {
        Some(match self.1 {
            Work::Update(component) => component.name(),
            Work::CheckApis => "APIs",
            Work::Prepare => "images",
            Work::ApplyManifests => "manifests",
        })
    }

    fn title(&self) -> String {
        match self.1 {
            Work::Update(component) => format!("upgrade {}", component.name()),
            Work::CheckApis => "look for removed APIs".to_owned(),
            Work::Prepare => "pull the images".to_owned(),
            Work::ApplyManifests => "apply the bootstrap manifests".to_owned(),
        }
    }

    /// No component may be newer than an API server, and a kubelet may be three minor releases older.
    fn refusal(&self, cluster: &Cluster<'_>) -> Option<String> {
        let target = Minor::of(&self.0.version)?;
        if !cluster.machines.iter().any(|it| is_control_plane(it)) {
            return Some("the cluster has no approved control plane, and no kubelet may be newer than the API server".to_owned());
        }
        let mut held = cluster
            .machines
            .iter()
            .filter(|it| rollout::hold(it).is_some());
        held.find_map(|machine| {
            let runs = machine
                .status
                .as_ref()
                .and_then(|it| it.kubernetes_version.as_deref());
            let behind = runs.and_then(Minor::of).map(|it| it.behind(target));
            let may_stay = if is_control_plane(machine) {
                behind == Some(0)
            } else {
                behind.is_none_or(|it| it <= 3)
            };
            let name = machine.label();
            let (state, remedy) = if machine.has_upgrade_hold() {
                ("has an upgradeHold", "Remove the hold, or the machine")
            } else {
                ("is powered off", "Power it on, or remove it")
            };
            (!may_stay).then(|| {
                format!("{name} {state}, and would be too old for Kubernetes {target}. {remedy}")
            })
        })
    }

    fn batches<'a>(&self, cluster: &Cluster<'a>) -> Vec<Vec<&'a TalosMachine>> {
        // While a kubelet catches up, the machines with a newer minor release are left alone.
        let is_due =
            |it: &TalosMachine| !Running::of(it).is_beyond(Product::Kubernetes, &self.0.version);
        let all = || rollout::batches(cluster, self.0.max_unavailable, is_due);
        match self.1 {
            Work::Prepare => all().concat().chunks(PULLS).map(<[_]>::to_vec).collect(),
            Work::Update(Component::Kubelet) => all(),
            Work::Update(_) => {
                rollout::batches(cluster, None, |it| is_control_plane(it) && is_due(it))
            }
            Work::CheckApis | Work::ApplyManifests => rollout::one_control_plane(cluster),
        }
    }

    fn steps(&self) -> Vec<Step> {
        let version = self.0.version.clone();
        match self.1 {
            Work::CheckApis => vec![Step::CheckApis(CheckApis { version })],
            Work::Prepare => vec![Step::Prepare(Prepare { version })],
            Work::Update(component) => vec![Step::Update(Update { component, version })],
            Work::ApplyManifests => vec![
                Step::ApplyManifests(ApplyManifests { prune: None }),
                Step::AwaitWorkloads,
            ],
        }
    }

    fn hold(&self, machine: &TalosMachine) -> Option<String> {
        rollout::hold(machine).filter(|_| matches!(self.1, Work::Prepare | Work::Update(_)))
    }

    fn result(&self, machines: &[MachineOperationStatus], _: Option<&str>) -> String {
        let (held, done): (Vec<_>, Vec<_>) = machines
            .iter()
            .cloned()
            .partition(|it| it.phase == MachineOperationPhase::Held);
        let changed = done
            .into_iter()
            .find_map(|it| it.message)
            .map(|it| format!("; {it}"));
        let result = format!(
            "Kubernetes is upgraded to {}{}",
            self.0.version,
            changed.unwrap_or_default()
        );
        rollout::with_notes(result, &held)
    }
}
