//! Declares and plans the restore of etcd: all control planes lose their data, one starts from the snapshot, and the others join it.

use super::declaration::{Class, Holds, Kind, Verb};
use super::rollout::{self, is_control_plane};
use super::{Cluster, Planner};
use crate::cluster::{runs_ichor, vip};
use crate::operations::steps::{
    CheckSnapshot, OWN_CLUSTER, Step, UploadSnapshot, WipeEtcd, volumes,
};
use crate::talos::address::is_host_of;
use crate::talos::membership::{is_configured, is_in_maintenance};
use ichor_crds::{EtcdRestore, MachineOperationStatus, TalosMachine};

/// Number of kubelets that are restarted at the same time.
const KUBELETS: usize = 50;

#[derive(Clone, Copy, PartialEq)]
enum Work {
    Check,
    Wipe,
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

struct Stage<'a>(&'a EtcdRestore, Work);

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
    all.map(|work| Box::new(Stage(block, work)) as _).into()
}

impl Planner for Stage<'_> {
    fn stage(&self) -> Option<&'static str> {
        Some(match self.1 {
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
        let title = match self.1 {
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
        if !cluster.machines.iter().any(|it| is_control_plane(it)) {
            return Some("the cluster has no approved control plane to restore".to_owned());
        }
        let wipes = self.1 == Work::Wipe;
        missing_vip(cluster).filter(|_| wipes)
    }

    fn batches<'a>(&self, cluster: &Cluster<'a>) -> Vec<Vec<&'a TalosMachine>> {
        let mut control_planes = rollout::batches(cluster, None, is_control_plane).concat();
        // The others join only when the endpoint works.
        let vip = vip::required(cluster.object);
        control_planes.sort_by_key(|it| {
            !is_host_of(it, &cluster.object.spec.endpoint)
                && !vip.is_some_and(|address| vip::can_hold(it, address))
        });
        match self.1 {
            Work::Kubelets => {
                let all = rollout::batches(cluster, None, |_| true).concat();
                return all.chunks(KUBELETS).map(<[_]>::to_vec).collect();
            }
            Work::Recover | Work::Network => control_planes.truncate(1),
            Work::Check | Work::Wipe | Work::WipeAgain | Work::Join => {}
        }
        vec![control_planes]
    }

    fn steps(&self) -> Vec<Step> {
        let restore = Box::new(self.0.clone());
        match self.1 {
            Work::Check => vec![Step::CheckSnapshot(CheckSnapshot { restore })],
            Work::Wipe | Work::WipeAgain => {
                let is_second = self.1 == Work::WipeAgain;
                vec![Step::WipeEtcd(WipeEtcd { restore, is_second })]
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
            .find_map(volumes::result)
            .unwrap_or_default();
        rollout::with_notes(
            format!("etcd is restored from {}{lost}", self.0.snapshot),
            machines,
        )
    }
}

/// The other control planes join through the endpoint, so one must be able to hold its VIP [endpoint-survives]. One in maintenance mode may
/// still get it.
fn missing_vip(cluster: &Cluster<'_>) -> Option<String> {
    let address = vip::required(cluster.object)?;
    let mut control_planes = cluster.machines.iter().filter(|it| is_control_plane(it));
    if control_planes
        .any(|it| vip::can_hold(it, address) || !is_configured(it) || is_in_maintenance(it))
    {
        return None;
    }
    Some(format!(
        "no control plane can hold the VIP of the endpoint {}, so the restore could not finish. {}",
        cluster.object.spec.endpoint,
        vip::remedy(address)
    ))
}
