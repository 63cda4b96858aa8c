//! Declares and plans the rotation of CAs: a stage for each pass of each CA, in the order of talosctl.

use super::declaration::{Class, Holds, Kind, SnapshotTime, Start, Verb};
use super::rollout::{self, is_control_plane};
use super::{Cluster, Planner};
use crate::operations::steps::{CheckCas, FinishRotation, Pass, RestartPods, Step};
use ichor_crds::ClusterCa::{Kubernetes, Talos};
use ichor_crds::RotationPass::{Accept, Drop, Issue};
use ichor_crds::{
    CaRotation, ClusterCa, MachineOperationPhase, MachineOperationStatus, RotationPass,
    TalosMachine,
};

/// Number of workers whose Talos CA changes at the same time. This restarts nothing.
const AT_ONCE: i32 = 20;

pub(super) const BLOCK: &str = "caRotation";

/// Whoever has the new keys can wipe every machine. It waits for no window or health check, because Pods fail until its second pass is over.
pub(super) fn kind(block: &CaRotation) -> Kind<'_> {
    let first = block.cas().next().unwrap_or(Talos);
    Kind {
        destructive_stages: match first {
            Talos => const { &[name(Work::Pass(Talos, Accept))] },
            Kubernetes => const { &[name(Work::Pass(Kubernetes, Accept))] },
        },
        start: Start::AtOnce,
        passed_by: &[Class::Direct, Class::Rollout, Class::Restore],
        holds: Holds::Cluster,
        snapshot: SnapshotTime::BeforeStage(name(Work::Pass(first, Accept))),
        ..Kind::rollout(BLOCK, Verb::Wipe("rotate CAs"))
    }
}

#[derive(Clone, Copy)]
enum Work {
    Check,
    Pass(ClusterCa, RotationPass),
    RestartPods,
    Finish,
}

struct Stage<'a> {
    block: &'a CaRotation,
    work: Work,
    /// Whether it is for the control planes alone, and a later stage for the workers.
    is_early: bool,
}

pub(super) fn stages(block: &CaRotation) -> Vec<Box<dyn Planner + '_>> {
    let mut steps = vec![(Work::Check, false)];
    for ca in block.cas() {
        for pass in RotationPass::ALL {
            // Pods lose the Kubernetes API when the API servers switch, so their restart waits for no worker.
            if (ca, pass) == (Kubernetes, Issue) {
                steps.extend([(Work::Pass(ca, pass), true), (Work::RestartPods, false)]);
            }
            steps.push((Work::Pass(ca, pass), false));
        }
    }
    steps.push((Work::Finish, false));
    let stage = |(work, is_early)| {
        Box::new(Stage {
            block,
            work,
            is_early,
        }) as _
    };
    steps.into_iter().map(stage).collect()
}

const fn name(work: Work) -> &'static str {
    match work {
        Work::Check => "check",
        Work::Pass(Talos, Accept) => "talos-accept",
        Work::Pass(Talos, Issue) => "talos-issue",
        Work::Pass(Talos, Drop) => "talos-drop",
        Work::Pass(Kubernetes, Accept) => "kubernetes-accept",
        Work::Pass(Kubernetes, Issue) => "kubernetes-issue",
        Work::Pass(Kubernetes, Drop) => "kubernetes-drop",
        Work::RestartPods => "pods",
        Work::Finish => "finish",
    }
}

impl Planner for Stage<'_> {
    fn stage(&self) -> Option<&'static str> {
        Some(if self.is_early {
            "api-servers"
        } else {
            name(self.work)
        })
    }

    fn title(&self) -> String {
        match self.work {
            Work::Check => "check the new CAs".to_owned(),
            Work::Pass(ca, Accept) => format!("accept the new {ca}"),
            Work::Pass(ca, _) if self.is_early => {
                format!("switch the API servers to the new {ca}")
            }
            Work::Pass(ca, Issue) => format!("issue from the new {ca}"),
            Work::Pass(ca, Drop) => format!("drop the old {ca}"),
            Work::RestartPods => "restart kube-proxy, the pod network and CoreDNS".to_owned(),
            Work::Finish => "finish the rotation".to_owned(),
        }
    }

    fn refusal(&self, cluster: &Cluster<'_>) -> Option<String> {
        let text = "the cluster has no approved control plane; ichor adopt adds those of a running cluster";
        let has_one = cluster.machines.iter().any(|it| is_control_plane(it));
        (!has_one).then(|| text.to_owned())
    }

    fn batches<'a>(&self, cluster: &Cluster<'a>) -> Vec<Vec<&'a TalosMachine>> {
        let Work::Pass(ca, pass) = self.work else {
            return rollout::one_control_plane(cluster);
        };
        let size = if ca == Talos {
            Some(AT_ONCE)
        } else {
            self.block.max_unavailable
        };
        let control_planes = rollout::batches(cluster, None, is_control_plane);
        let workers = rollout::batches(cluster, size, |it| !is_control_plane(it));
        // A worker learns from a control plane which Talos CAs it accepts. But its kubelet keeps a certificate of the old Kubernetes CA
        // until the worker drops that, and the API servers must accept it until then.
        if self.is_early {
            control_planes
        } else if (ca, pass) == (Kubernetes, Drop) {
            [workers, control_planes].concat()
        } else {
            [control_planes, workers].concat()
        }
    }

    fn includes_latecomers(&self) -> bool {
        matches!(self.work, Work::Pass(..))
    }

    fn steps(&self) -> Vec<Step> {
        let rotation = self.block.clone();
        vec![match self.work {
            Work::Check => Step::CheckCas(CheckCas { rotation }),
            Work::Pass(ca, pass) => Step::Pass(Pass { rotation, ca, pass }),
            Work::RestartPods => Step::RestartPods(RestartPods { rotation }),
            Work::Finish => Step::FinishRotation(FinishRotation { rotation }),
        }]
    }

    fn result(&self, machines: &[MachineOperationStatus], _: Option<&str>) -> String {
        let each = self.block.cas().map(|ca| match ca {
            Talos => "The Talos CA is rotated; get a new talosconfig with ichor talosconfig.",
            Kubernetes => {
                "The Kubernetes CA is rotated; get a new kubeconfig with ichor kubeconfig, and restart your Pods that use the Kubernetes API."
            }
        });
        let each: Vec<_> = each.collect();
        let secret = &self.block.secret_ref.name;
        let result = format!(
            "{} If the secrets bundle is in Git, replace it, or a namespace that is rebuilt from Git has no key for the machines \
             (docs/guides/rotate-cas.md#update-git). Keep Secret {secret}, which has the new keys",
            each.join(" ")
        );
        let mut noted = machines
            .iter()
            .filter(|it| it.phase == MachineOperationPhase::Completed);
        match noted.find_map(|it| it.message.as_ref()) {
            Some(note) => format!("{result}; {note}"),
            None => result,
        }
    }
}
