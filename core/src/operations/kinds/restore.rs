//! Plans the restore of etcd: all control planes lose their data, one starts from the snapshot, and the others join it.

use super::rollout::{self, is_control_plane};
use super::{Cluster, Planner};
use crate::backup::host_of;
use crate::machines::addresses;
use crate::procedure::{Restore, Step};
use ichor_crds::{AccessMode, EtcdRestore, MachineOperationStatus, TalosMachine};

/// Number of kubelets that are restarted at the same time.
const KUBELETS: usize = 50;

const STAGES: [(&str, &[Restore]); 7] = [
    ("check", &[Restore::Check]),
    ("wipe", &[Restore::Wipe]),
    // A machine that came back while others still had a quorum has joined them again.
    ("wipe again", &[Restore::WipeAgain]),
    (
        "recover",
        &[Restore::Upload, Restore::Recover, Restore::Mark],
    ),
    ("join", &[Restore::Join]),
    ("kubelets", &[Restore::RestartKubelet]),
    ("network", &[Restore::RestartNetwork]),
];

struct Stage<'a>(&'a EtcdRestore, (&'static str, &'static [Restore]));

pub(super) fn stages(block: &EtcdRestore) -> Vec<Box<dyn Planner + '_>> {
    STAGES
        .map(|stage| Box::new(Stage(block, stage)) as _)
        .into()
}

impl Planner for Stage<'_> {
    fn stage(&self) -> Option<&'static str> {
        Some(self.1.0)
    }

    fn refusal(&self, cluster: &Cluster<'_>) -> Option<String> {
        let object = cluster.object;
        if object.spec.kubernetes_access == AccessMode::OwnCluster
            || object
                .status
                .as_ref()
                .is_some_and(|it| it.controller_node.is_some())
        {
            return Some(Restore::OWN_CLUSTER.to_owned());
        }
        let text = "the cluster has no approved control plane to restore";
        (!cluster.machines.iter().any(|it| is_control_plane(it))).then(|| text.to_owned())
    }

    fn batches<'a>(&self, cluster: &Cluster<'a>) -> Vec<Vec<&'a TalosMachine>> {
        let mut control_planes = rollout::batches(cluster, None, is_control_plane).concat();
        // The others join only when the endpoint works.
        let host = host_of(&cluster.object.spec.endpoint);
        control_planes.sort_by_key(|it| {
            it.spec.hostname.as_deref() != Some(host)
                && !addresses(it).any(|it| it.to_string() == host)
        });
        match self.1.1.last() {
            Some(Restore::RestartKubelet) => {
                let all = rollout::batches(cluster, None, |_| true).concat();
                return all.chunks(KUBELETS).map(<[_]>::to_vec).collect();
            }
            Some(Restore::Mark | Restore::RestartNetwork) => control_planes.truncate(1),
            _ => {}
        }
        vec![control_planes]
    }

    fn steps(&self) -> Vec<Step> {
        self.1.1.iter().copied().map(Step::Restore).collect()
    }

    fn result(&self, machines: &[MachineOperationStatus], _: Option<&str>) -> String {
        rollout::with_notes(
            format!("etcd is restored from {}", self.0.snapshot),
            machines,
        )
    }
}
