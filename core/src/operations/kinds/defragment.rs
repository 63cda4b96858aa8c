//! Declares and plans the defragmentation of etcd: one member after the other, the leader last, and then the alarms.

use super::declaration::{Kind, SnapshotTime, Start, Verb};
use super::rollout::{self, is_control_plane};
use super::{Cluster, Planner};
use crate::operations::steps::Step;
use ichor_crds::{EtcdDefragment, MachineOperationStatus, TalosMachine};

const MEMBERS: &str = "members";

pub(super) fn kind(block: Option<&EtcdDefragment>) -> Kind<'static> {
    let is_urgent = block.is_some_and(|it| it.now == Some(true));
    Kind {
        start: if is_urgent {
            Start::AtOnce
        } else {
            Start::Gated
        },
        snapshot: SnapshotTime::BeforeStage(MEMBERS),
        ..Kind::rollout("etcdDefragment", Verb::Create)
    }
}

enum Stage {
    Members,
    Alarms,
}

pub(super) fn stages<'a>() -> Vec<Box<dyn Planner + 'a>> {
    vec![Box::new(Stage::Members), Box::new(Stage::Alarms)]
}

impl Planner for Stage {
    fn stage(&self) -> Option<&'static str> {
        Some(match self {
            Self::Members => MEMBERS,
            Self::Alarms => "alarms",
        })
    }

    fn title(&self) -> String {
        let title = match self {
            Self::Members => "defragment the members",
            Self::Alarms => "check the alarms",
        };
        title.to_owned()
    }

    fn refusal(&self, cluster: &Cluster<'_>) -> Option<String> {
        let text = "the cluster has no approved control plane; ichor adopt adds those of a running cluster";
        self.batches(cluster).is_empty().then(|| text.to_owned())
    }

    fn batches<'a>(&self, cluster: &Cluster<'a>) -> Vec<Vec<&'a TalosMachine>> {
        match self {
            Self::Members => {
                let mut batches = rollout::batches(cluster, None, is_control_plane);
                // If another member leads by then, that one hands over, too.
                batches.sort_by_key(|batch| batch.iter().any(|it| is_leader(it)));
                batches
            }
            Self::Alarms => rollout::one_control_plane(cluster),
        }
    }

    fn steps(&self) -> Vec<Step> {
        match self {
            Self::Members => vec![Step::Defragment],
            Self::Alarms => vec![Step::DisarmAlarms],
        }
    }

    fn result(&self, machines: &[MachineOperationStatus], _: Option<&str>) -> String {
        let mut done = machines.iter().filter(|it| it.batch.is_some());
        let summary = done.next_back().and_then(|it| it.message.clone());
        summary.unwrap_or_else(|| "etcd is defragmented".to_owned())
    }
}

fn is_leader(machine: &TalosMachine) -> bool {
    let database = machine.status.as_ref().and_then(|it| it.etcd.as_ref());
    database.is_some_and(|it| it.leader)
}
