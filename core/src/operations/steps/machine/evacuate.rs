//! Waits for the confirmation of the claims that a wipe destroys, and lets Longhorn move its replicas [name-lost-claims].

use super::stop::require_stoppable;
use super::wipe::{Whereabouts, find, lacks_cluster};
use crate::cluster::etcd::Etcd;
use crate::cluster::volumes::objects::LonghornNode;
use crate::cluster::volumes::{Fate, Impact, Wipe};
use crate::common::text::listed;
use crate::common::time::in_words;
use crate::operations::steps::action::{Action, Decision};
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::error::{Read, StepError};
use crate::operations::steps::reader::{Proof, Reader, Report};
use crate::operations::steps::rules::PlainStep;
use crate::operations::steps::task::{Progress, State, Task};
use crate::operations::steps::{Step, volumes};
use crate::talos::halt::Halt;
use async_trait::async_trait;
use ichor_crds::NodeAddress;
use ichor_crds::conditions::operation::EVACUATING;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

pub(in crate::operations::steps) struct Evacuate;

pub(in crate::operations::steps) enum Facts {
    Wiped,
    Moved(NodeAddress),
    Running {
        report: Box<Report>,
        etcd: Option<Etcd>,
        storage: Box<Storage>,
    },
}

/// What Kubernetes says about the volumes on the machine.
pub(in crate::operations::steps) enum Storage {
    /// The machine has no Node, or its cluster has no Kubernetes API yet.
    WithoutNode,
    /// The volumes cannot be listed. If that is an outage of the API servers, the step waits for them instead of a person.
    Unknown(Read<()>),
    /// No replica has to move.
    InPlace(Impact),
    /// Replicas have to move from this node of Longhorn, if that still exists.
    Moving(Impact, Option<Box<LonghornNode>>),
}

#[async_trait]
impl PlainStep for Evacuate {
    type Facts<F: Proof> = Facts;

    fn declaration(&self) -> Declaration {
        Declaration::new("checking the volumes", EVACUATING, Purpose::Change)
    }

    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError> {
        let reader = reader.cluster()?;
        let connection = match find(task, reader).await? {
            Whereabouts::Running(connection) => connection,
            Whereabouts::Wiped => return Ok(Facts::Wiped),
            Whereabouts::Moved(address) => return Ok(Facts::Moved(address)),
        };
        let report = connection.report().clone();
        let etcd = connection.etcd().await?;
        let node = report.node_name.as_ref();
        let storage = match node.filter(|_| !lacks_cluster(&report, etcd.as_ref())) {
            Some(node) => {
                let mut wipe = Wipe::of(node, fate(task));
                wipe.add(node.clone(), connection.kept_mounts().await?);
                match reader.impact(&wipe).await {
                    Some(impact) if impact.moved.is_empty() => Storage::InPlace(impact),
                    Some(impact) => {
                        Storage::Moving(impact, reader.longhorn_node(node).await?.map(Box::new))
                    }
                    None if task.begins_alone() => Storage::Unknown(StepError::as_fact(
                        reader.require_api_servers(task).await,
                    )?),
                    None => Storage::Unknown(Ok(())),
                }
            }
            None => Storage::WithoutNode,
        };
        let storage = Box::new(storage);
        Ok(Facts::Running {
            report: Box::new(report),
            etcd,
            storage,
        })
    }

    fn decide<F: Proof>(&self, task: &Task, facts: Facts) -> Decision<F> {
        let storage = match facts {
            Facts::Wiped => return Ok(task.finished(None).into()),
            Facts::Moved(address) => return Ok(task.unchanged(State::Moved(address)).into()),
            Facts::Running {
                report,
                etcd,
                storage,
            } => {
                require_stoppable(task, &report, etcd.as_ref())?;
                storage
            }
        };
        Ok(match *storage {
            Storage::WithoutNode => task.finished(None).into(),
            Storage::Unknown(api_servers) => {
                api_servers?;
                checked(&volumes::unlisted(task), None, false).into()
            }
            Storage::InPlace(impact) | Storage::Moving(impact, None) => {
                checked(task, Some(&impact), false).into()
            }
            Storage::Moving(impact, Some(node)) => {
                let progress = Box::new(checked(task, Some(&impact), node.allows_scheduling()));
                if matches!(progress.state, State::Watching) {
                    Action::MoveReplicas { node, progress }
                } else {
                    Action::None(progress)
                }
            }
        })
    }
}

fn fate(task: &Task) -> Fate {
    // The replicas could not be moved, and a person has resumed the operation.
    if task.entry.warned == Some(true) {
        Fate::Abrupt
    } else if task.steps.contains(&Step::DeleteMachine) {
        Fate::Removed
    } else {
        Fate::Reset
    }
}

/// `is_schedulable` says whether Longhorn may put replicas on the machine now. If the step watches, Longhorn must be asked to move them.
fn checked<F>(task: &Task, impact: Option<&Impact>, is_schedulable: bool) -> Progress<F> {
    let task = volumes::noted(task, impact);
    if let Some(wait) = volumes::awaited_confirmation(&task) {
        return wait;
    }
    let has_asked = volumes::evacuation(&task.entry).is_some();
    let text = match impact {
        Some(impact) if !impact.moved.is_empty() => {
            format!("Longhorn moves the replicas of {}", listed(&impact.moved))
        }
        None if has_asked && task.entry.warned.is_none() => {
            "Kubernetes does not say where the replicas are".to_owned()
        }
        Some(_) | None => {
            let mut progress = task.finished(None);
            // It takes no time from the drain.
            progress.entry.started_at = Some(Time(task.now));
            return progress;
        }
    };
    let mut progress = task.watching(&text);
    if !has_asked {
        // The record comes first, so that a deletion can take the request back.
        let check = progress.entry.volumes.get_or_insert_default();
        check.evacuates = Some(true);
        check.was_schedulable = Some(is_schedulable);
        progress.state = State::Advanced;
    } else if impact.is_some_and(|impact| impact.is_rebuilding) {
        // A replica may take hours, so only the time without one counts [every-wait-ends].
        if task.waited >= task.limits.observe {
            progress.entry.started_at = Some(Time(task.now));
        }
    } else if task.waited >= task.limits.overdue {
        progress.entry.warned = Some(true);
        progress.state = State::Halted(Halt::Fail(format!(
            "no replica was rebuilt for {}: {text}. Make room in Longhorn, and start another operation. A resume goes on without moving them",
            in_words(task.limits.overdue)
        )));
    }
    progress
}
