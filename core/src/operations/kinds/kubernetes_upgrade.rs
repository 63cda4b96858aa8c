//! Declares and plans the upgrade of Kubernetes.
//!
//! Each component has its own stage, in the same order as in talosctl.

use super::declaration::{Holds, Kind, SnapshotTime, Verb};
use super::{Cluster, Planner, rollout};
use crate::MachineExt as _;
use crate::cluster::skew::{Product, Running};
use crate::common::version::Minor;
use crate::operations::steps::{ApplyManifests, CheckApis, Prepare, Step, Update};
use ichor_crds::{KubernetesUpgrade, MachineOperationPhase, MachineOperationStatus, TalosMachine};
use ichor_machineconfig::Component;

/// Number of machines that pull images at the same time. A pull does not disrupt a machine.
const PARALLEL_PULLS: usize = 20;

pub(super) const BLOCK: &str = "kubernetesUpgrade";

/// Declares the upgrade. It blocks all configuration changes in the cluster: a change would restart
/// other components during the upgrade, and a new machine would join with the old version.
pub(super) fn kind(block: &KubernetesUpgrade) -> Kind<'_> {
    Kind {
        holds: Holds::Cluster,
        snapshot: SnapshotTime::BeforeStage(Component::ApiServer.name()),
        version: Some(&block.version),
        skips_held: true,
        ..Kind::rollout(BLOCK, Verb::Create)
    }
}

struct Stage<'a> {
    block: &'a KubernetesUpgrade,
    work: Work,
}

#[derive(Clone, Copy)]
enum Work {
    CheckApis,
    Prepare,
    Update(Component),
    ApplyManifests,
}

pub(super) fn stages(block: &KubernetesUpgrade) -> Vec<Box<dyn Planner + '_>> {
    [Work::CheckApis, Work::Prepare]
        .into_iter()
        .chain(Component::ALL.map(Work::Update))
        .chain([Work::ApplyManifests])
        .map(|work| Box::new(Stage { block, work }) as _)
        .collect()
}

impl Planner for Stage<'_> {
    fn stage(&self) -> Option<&'static str> {
        Some(match self.work {
            Work::Update(component) => component.name(),
            Work::CheckApis => "APIs",
            Work::Prepare => "images",
            Work::ApplyManifests => "manifests",
        })
    }

    fn title(&self) -> String {
        match self.work {
            Work::Update(component) => format!("upgrade {}", component.name()),
            Work::CheckApis => "look for removed APIs".to_owned(),
            Work::Prepare => "pull the images".to_owned(),
            Work::ApplyManifests => "apply the bootstrap manifests".to_owned(),
        }
    }

    /// Refuses an upgrade that would break the version skew policy of Kubernetes. No component may
    /// be newer than an API server, so a skipped control plane must already run the target minor
    /// release. A skipped worker may be up to three minor releases behind.
    fn refusal(&self, cluster: &Cluster<'_>) -> Option<String> {
        let target = Minor::of(&self.block.version)?;
        if !cluster
            .machines
            .iter()
            .any(|machine| machine.is_control_plane())
        {
            return Some("the cluster has no approved control plane, and no kubelet may be newer than the API server".to_owned());
        }
        let mut held = cluster
            .machines
            .iter()
            .filter(|machine| rollout::skip_reason(machine).is_some());
        held.find_map(|machine| {
            let behind = machine
                .kubernetes_version()
                .and_then(Minor::of)
                .map(|minor| minor.behind(target));
            let may_stay = if machine.is_control_plane() {
                behind == Some(0)
            } else {
                // A kubelet may be three minor releases older than the API server.
                behind.is_none_or(|releases| releases <= 3)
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
        // An upgrade that lets old kubelets catch up leaves machines with a newer minor release
        // alone.
        let is_due = |machine: &TalosMachine| {
            !Running::of(machine).has_newer_minor(Product::Kubernetes, &self.block.version)
        };
        let all = || rollout::batches(cluster, self.block.max_unavailable, is_due);
        match self.work {
            Work::Prepare => all()
                .concat()
                .chunks(PARALLEL_PULLS)
                .map(<[_]>::to_vec)
                .collect(),
            Work::Update(Component::Kubelet) => all(),
            Work::Update(_) => rollout::batches(cluster, None, |machine| {
                machine.is_control_plane() && is_due(machine)
            }),
            Work::CheckApis | Work::ApplyManifests => rollout::one_control_plane(cluster),
        }
    }

    fn steps(&self) -> Vec<Step> {
        let version = self.block.version.clone();
        match self.work {
            Work::CheckApis => vec![Step::CheckApis(CheckApis { version })],
            Work::Prepare => vec![Step::Prepare(Prepare { version })],
            Work::Update(component) => vec![Step::Update(Update { component, version })],
            Work::ApplyManifests => vec![
                Step::ApplyManifests(ApplyManifests { prune: None }),
                Step::AwaitWorkloads,
            ],
        }
    }

    fn skip_reason(&self, machine: &TalosMachine) -> Option<String> {
        match self.work {
            Work::Prepare | Work::Update(_) => rollout::skip_reason(machine),
            Work::CheckApis | Work::ApplyManifests => None,
        }
    }

    fn result(&self, machines: &[MachineOperationStatus], _: Option<&str>) -> String {
        let (held, done): (Vec<_>, Vec<_>) = machines
            .iter()
            .cloned()
            .partition(|entry| entry.phase == MachineOperationPhase::Held);
        let changed = done
            .into_iter()
            .find_map(|entry| entry.message)
            .map(|message| format!("; {message}"));
        let result = format!(
            "Kubernetes is upgraded to {}{}",
            self.block.version,
            changed.unwrap_or_default()
        );
        rollout::with_notes(result, &held)
    }
}
