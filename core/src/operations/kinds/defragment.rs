//! Declares and plans the defragmentation of etcd.
//!
//! The members are defragmented one at a time, with the leader last. A second stage then handles
//! the alarms.

use super::declaration::{Kind, SnapshotTime, Start, Verb};
use super::{Cluster, Planner, rollout};
use crate::MachineExt as _;
use crate::operations::steps::Step;
use ichor_crds::{EtcdDefragment, MachineOperationStatus, TalosMachine};

const MEMBERS: &str = "members";

pub(super) fn kind(block: Option<&EtcdDefragment>) -> Kind<'static> {
    let is_urgent = block.is_some_and(|block| block.now == Some(true));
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
                let mut batches = rollout::batches(cluster, None, TalosMachine::is_control_plane);
                // The leader goes last. If the leadership has moved in the meantime, the new leader
                // also hands it over before it is defragmented.
                batches.sort_by_key(|batch| batch.iter().any(|machine| is_leader(machine)));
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
        let last = machines.iter().rfind(|entry| entry.batch.is_some());
        let summary = last.and_then(|entry| entry.message.clone());
        summary.unwrap_or_else(|| "etcd is defragmented".to_owned())
    }
}

fn is_leader(machine: &TalosMachine) -> bool {
    machine
        .etcd_database()
        .is_some_and(|database| database.leader)
}
