//! Declares and plans the rotation of CAs.
//!
//! Each CA goes through three passes, in the same order as in talosctl: accept the new CA, issue
//! certificates from it, and drop the old CA. Each pass is a stage.

use super::declaration::{Class, Holds, Kind, SnapshotTime, Start, Verb};
use super::{Cluster, Planner, rollout};
use crate::MachineExt as _;
use crate::operations::steps::{CheckCas, FinishRotation, Pass, RestartPods, Step};
use crate::talos::membership::has_joined;
use ichor_crds::ClusterCa::{Etcd, Kubernetes, Talos};
use ichor_crds::RotationPass::{Accept, Drop, Issue};
use ichor_crds::{
    CaRotation, ClusterCa, MachineOperationPhase, MachineOperationStatus, RotationPass,
    TalosMachine,
};

/// Number of workers whose Talos CA changes at the same time. This restarts nothing.
const PARALLEL_TALOS_WORKERS: i32 = 20;

pub(super) const BLOCK: &str = "caRotation";

/// Declares the rotation. It requires the verb `wipe`, because the holder of the new keys can wipe
/// every machine. It does not wait for maintenance windows or health checks, because Pods fail
/// until the second pass is over.
pub(super) fn kind(block: &CaRotation) -> Kind<'_> {
    let first = block.cas().next().unwrap_or(Talos);
    Kind {
        // `const` gives each slice the static lifetime that the field needs.
        destructive_stages: match first {
            Talos => const { &[stage_name(Work::Pass(Talos, Accept))] },
            Kubernetes => const { &[stage_name(Work::Pass(Kubernetes, Accept))] },
            Etcd => const { &[stage_name(Work::Pass(Etcd, Accept))] },
        },
        start: Start::AtOnce,
        passed_by: &[Class::Direct, Class::Rollout, Class::Restore],
        holds: Holds::Cluster,
        snapshot: SnapshotTime::BeforeStage(stage_name(Work::Pass(first, Accept))),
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
    /// Whether this stage covers only the control planes. A later stage repeats the pass for all
    /// machines.
    is_for_control_planes_only: bool,
}

pub(super) fn stages(block: &CaRotation) -> Vec<Box<dyn Planner + '_>> {
    let stage = |work| Stage {
        block,
        work,
        is_for_control_planes_only: false,
    };
    let mut stages = vec![stage(Work::Check)];
    for ca in block.cas() {
        for pass in RotationPass::ALL {
            // Pods lose access to the Kubernetes API when the API servers switch to the new CA. So
            // restart the Pods right after the control planes, without waiting for the workers.
            if (ca, pass) == (Kubernetes, Issue) {
                stages.push(Stage {
                    block,
                    work: Work::Pass(ca, pass),
                    is_for_control_planes_only: true,
                });
                stages.push(stage(Work::RestartPods));
            }
            stages.push(stage(Work::Pass(ca, pass)));
        }
    }
    stages.push(stage(Work::Finish));
    stages
        .into_iter()
        .map(|planner| Box::new(planner) as _)
        .collect()
}

const fn stage_name(work: Work) -> &'static str {
    match work {
        Work::Check => "check",
        Work::Pass(Talos, Accept) => "talos-accept",
        Work::Pass(Talos, Issue) => "talos-issue",
        Work::Pass(Talos, Drop) => "talos-drop",
        Work::Pass(Kubernetes, Accept) => "kubernetes-accept",
        Work::Pass(Kubernetes, Issue) => "kubernetes-issue",
        Work::Pass(Kubernetes, Drop) => "kubernetes-drop",
        Work::Pass(Etcd, Accept) => "etcd-accept",
        Work::Pass(Etcd, Issue) => "etcd-issue",
        Work::Pass(Etcd, Drop) => "etcd-drop",
        Work::RestartPods => "pods",
        Work::Finish => "finish",
    }
}

impl Planner for Stage<'_> {
    fn stage(&self) -> Option<&'static str> {
        Some(if self.is_for_control_planes_only {
            "api-servers"
        } else {
            stage_name(self.work)
        })
    }

    fn title(&self) -> String {
        match self.work {
            Work::Check => "check the new CAs".to_owned(),
            Work::Pass(ca, Accept) => format!("accept the new {ca}"),
            Work::Pass(ca, _) if self.is_for_control_planes_only => {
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
        let has_control_plane = cluster
            .machines
            .iter()
            .any(|machine| machine.is_control_plane());
        (!has_control_plane).then(|| text.to_owned())
    }

    fn batches<'a>(&self, cluster: &Cluster<'a>) -> Vec<Vec<&'a TalosMachine>> {
        let (ca, pass) = match self.work {
            Work::Pass(ca, pass) => (ca, pass),
            // A pass cannot be taken back, so each member of etcd must first show that it can get it.
            Work::Check if self.block.etcd == Some(true) => {
                let is_member =
                    |machine: &TalosMachine| machine.is_control_plane() && has_joined(machine);
                let members = rollout::batches(cluster, None, is_member);
                if members.is_empty() {
                    return rollout::one_control_plane(cluster);
                }
                return members;
            }
            Work::Check | Work::RestartPods | Work::Finish => {
                return rollout::one_control_plane(cluster);
            }
        };
        let size = if ca == Talos {
            Some(PARALLEL_TALOS_WORKERS)
        } else {
            self.block.max_unavailable
        };
        let control_planes = rollout::batches(cluster, None, TalosMachine::is_control_plane);
        let workers = rollout::batches(cluster, size, |machine| !machine.is_control_plane());
        // Control planes usually go first, because a worker learns from them which Talos CAs to
        // accept. Dropping the old Kubernetes CA is the exception. A kubelet keeps its certificate
        // from that CA until its worker drops the CA, and the API servers must accept it until
        // then.
        if self.is_for_control_planes_only || ca == Etcd {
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
        let describe = |ca: ClusterCa| match ca {
            Talos => "The Talos CA is rotated; get a new talosconfig with ichor talosconfig.",
            Kubernetes => {
                "The Kubernetes CA is rotated; get a new kubeconfig with ichor kubeconfig, and restart your Pods that use the Kubernetes API."
            }
            Etcd => "The etcd CA is rotated; replace the certificates of your own clients of etcd.",
        };
        let sentences: Vec<_> = self.block.cas().map(describe).collect();
        let secret = &self.block.secret_ref.name;
        let result = format!(
            "{} If the secrets bundle is in Git, replace it, or a namespace that is rebuilt from Git has outdated keys \
             (docs/guides/rotate-cas.md#update-git). Keep Secret {secret}, which has the new keys",
            sentences.join(" ")
        );
        let first_note = machines
            .iter()
            .filter(|entry| entry.phase == MachineOperationPhase::Completed)
            .find_map(|entry| entry.message.as_ref());
        match first_note {
            Some(note) => format!("{result}; {note}"),
            None => result,
        }
    }
}
