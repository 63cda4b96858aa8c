//! Declares and plans the restore of etcd.
//!
//! The etcd data of all control planes is wiped. One control plane then starts etcd from the
//! snapshot, and the others join it.

use super::declaration::{Class, Holds, Kind, Verb};
use super::{Cluster, Planner, rollout};
use crate::MachineExt as _;
use crate::cluster::{runs_ichor, vip};
use crate::operations::steps::{
    CheckSnapshot, OWN_CLUSTER, Step, UploadSnapshot, WipeEtcd, volumes,
};
use crate::talos::address::is_host_of;
use crate::talos::membership::{is_configured, is_in_maintenance};
use ichor_crds::{EtcdRestore, MachineOperationStatus, TalosMachine};

/// Number of kubelets that are restarted at the same time.
const PARALLEL_RESTARTS: usize = 50;

#[derive(Clone, Copy, PartialEq)]
enum Work {
    Check,
    Wipe,
    /// A machine that came back from the first wipe while the others still had a quorum has joined
    /// them again, and needs a second wipe.
    WipeAgain,
    Recover,
    Join,
    Kubelets,
    Network,
}

pub(super) const BLOCK: &str = "etcdRestore";

pub(super) fn kind() -> Kind<'static> {
    Kind {
        destructive_stages: &["wipe", "wipe again"],
        class: Class::Restore,
        passed_by: &[Class::Direct],
        holds: Holds::RestoredCluster,
        ..Kind::direct(BLOCK, Verb::Wipe("restore etcd"))
    }
}

struct Stage<'a> {
    block: &'a EtcdRestore,
    work: Work,
}

pub(super) fn stages(block: &EtcdRestore) -> Vec<Box<dyn Planner + '_>> {
    let all = [
        Work::Check,
        Work::Wipe,
        Work::WipeAgain,
        Work::Recover,
        Work::Join,
        Work::Kubelets,
        Work::Network,
    ];
    all.map(|work| Box::new(Stage { block, work }) as _).into()
}

impl Planner for Stage<'_> {
    fn stage(&self) -> Option<&'static str> {
        Some(match self.work {
            Work::Check => "check",
            Work::Wipe => "wipe",
            Work::WipeAgain => "wipe again",
            Work::Recover => "recover",
            Work::Join => "join",
            Work::Kubelets => "kubelets",
            Work::Network => "network",
        })
    }

    fn title(&self) -> String {
        let title = match self.work {
            Work::Check => "check the machines and the snapshot",
            Work::Wipe => "wipe etcd",
            Work::WipeAgain => "wipe members that have joined again",
            Work::Recover => "start etcd from the snapshot",
            Work::Join => "add the other control planes",
            Work::Kubelets => "restart the kubelets",
            Work::Network => "restart the pod network",
        };
        title.to_owned()
    }

    fn refusal(&self, cluster: &Cluster<'_>) -> Option<String> {
        if runs_ichor(cluster.object) {
            return Some(OWN_CLUSTER.to_owned());
        }
        if !cluster
            .machines
            .iter()
            .any(|machine| machine.is_control_plane())
        {
            return Some("the cluster has no approved control plane to restore".to_owned());
        }
        if self.work == Work::Wipe {
            missing_vip(cluster)
        } else {
            None
        }
    }

    fn batches<'a>(&self, cluster: &Cluster<'a>) -> Vec<Vec<&'a TalosMachine>> {
        let mut control_planes =
            rollout::batches(cluster, None, TalosMachine::is_control_plane).concat();
        // The first control plane gets the snapshot. Prefer one that can serve the endpoint,
        // because the other control planes can only join when the endpoint works.
        let vip = vip::required(cluster.object);
        control_planes.sort_by_key(|machine| {
            !is_host_of(machine, &cluster.object.spec.endpoint)
                && !vip.is_some_and(|address| vip::can_hold(machine, address))
        });
        match self.work {
            Work::Kubelets => {
                let all = rollout::batches(cluster, None, |_| true).concat();
                return all.chunks(PARALLEL_RESTARTS).map(<[_]>::to_vec).collect();
            }
            Work::Recover | Work::Network => control_planes.truncate(1),
            Work::Check | Work::Wipe | Work::WipeAgain | Work::Join => {}
        }
        vec![control_planes]
    }

    fn steps(&self) -> Vec<Step> {
        let restore = Box::new(self.block.clone());
        match self.work {
            Work::Check => vec![Step::CheckSnapshot(CheckSnapshot { restore })],
            Work::Wipe | Work::WipeAgain => {
                let is_second_round = self.work == Work::WipeAgain;
                vec![Step::WipeEtcd(WipeEtcd {
                    restore,
                    is_second_round,
                })]
            }
            Work::Recover => vec![
                Step::UploadSnapshot(UploadSnapshot { restore }),
                Step::RecoverEtcd,
                Step::MarkRestore,
            ],
            Work::Join => vec![Step::JoinRestored],
            Work::Kubelets => vec![Step::RestartKubelet],
            Work::Network => vec![Step::RestartNetwork],
        }
    }

    fn result(&self, machines: &[MachineOperationStatus], _: Option<&str>) -> String {
        let lost = machines
            .iter()
            .find_map(volumes::describe_losses)
            .unwrap_or_default();
        rollout::with_notes(
            format!("etcd is restored from {}{lost}", self.block.snapshot),
            machines,
        )
    }
}

/// Returns a refusal if no control plane can hold the VIP of the endpoint, through which the other
/// control planes join [endpoint-survives]. A control plane that has no configuration yet may still
/// get the VIP, so it prevents the refusal.
fn missing_vip(cluster: &Cluster<'_>) -> Option<String> {
    let address = vip::required(cluster.object)?;
    let mut control_planes = cluster
        .machines
        .iter()
        .filter(|machine| machine.is_control_plane());
    if control_planes.any(|machine| {
        vip::can_hold(machine, address) || !is_configured(machine) || is_in_maintenance(machine)
    }) {
        return None;
    }
    Some(format!(
        "no control plane can hold the VIP of the endpoint {}, so the restore could not finish. {}",
        cluster.object.spec.endpoint,
        vip::remedy(address)
    ))
}
