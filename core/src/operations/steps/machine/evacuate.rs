//! Protects the data on a machine's volumes before the machine is wiped.
//!
//! The step waits until the user has confirmed each PVC that would lose its data
//! [name-lost-claims]. It then lets Longhorn move its replicas to other Nodes.

use super::stop::require_stoppable;
use super::wipe::{Whereabouts, awaits_first_etcd, locate_machine};
use crate::cluster::etcd::Etcd;
use crate::cluster::volumes::objects::LonghornNode;
use crate::cluster::volumes::{Fate, Impact, Wipe};
use crate::common::text::listed;
use crate::common::time::in_words;
use crate::operations::steps::action::{Action, Decision};
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::error::{ReadResult, StepError};
use crate::operations::steps::reader::{Proof, Reader, Report};
use crate::operations::steps::rules::PlainStep;
use crate::operations::steps::task::{Progress, State, Task};
use crate::operations::steps::{Step, volumes};
use crate::talos::halt::Halt;
use crate::talos::hosted;
use async_trait::async_trait;
use ichor_crds::conditions::operation::EVACUATING;
use ichor_crds::{IgnoredProblem, NodeAddress};
use ichor_machineconfig::Config;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

pub(in crate::operations::steps) struct Evacuate;

pub(in crate::operations::steps) enum Facts {
    /// The machine is in maintenance mode, so it counts as wiped [maintenance-is-wiped].
    Wiped,
    /// The machine is in maintenance mode at this other address [follow-moved-machines].
    Moved(NodeAddress),
    /// The machine runs with its configuration.
    Running {
        report: Box<Report>,
        etcd: Option<Etcd>,
        /// The disks of virtual machines that the wipe destroys.
        guest_disks: Vec<String>,
        storage: Box<Storage>,
    },
}

/// What Kubernetes says about the volumes on the machine.
pub(in crate::operations::steps) enum Storage {
    /// The machine has no Node, or its cluster has no Kubernetes API yet.
    WithoutNode,
    /// The volumes cannot be listed. The value is an error if the API servers were found to be
    /// down. The step then waits for them, instead of asking the user to confirm an unknown loss.
    Unknown(ReadResult<()>),
    /// No Longhorn replica has to move.
    NothingToMove(Impact),
    /// Replicas have to move off the machine's Longhorn node, which is `None` if it no longer
    /// exists.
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
        let connection = match locate_machine(task, reader).await? {
            Whereabouts::Running(connection) => connection,
            Whereabouts::Wiped => return Ok(Facts::Wiped),
            Whereabouts::Moved(address) => return Ok(Facts::Moved(address)),
        };
        let report = connection.report().clone();
        let etcd = connection.etcd().await?;
        let configuration = connection.configuration().await?;
        let config = configuration.and_then(|running| Config::parse(running.text()).ok());
        let guest_disks = config.as_ref().map_or_default(hosted::lost_in_wipe);
        let storage = match &report.node_name {
            Some(node) if !awaits_first_etcd(&report, etcd.as_ref()) => {
                let mut wipe = Wipe::of(node, disk_fate(task));
                wipe.add(node.clone(), connection.kept_mounts().await?);
                wipe.guest_disks.clone_from(&guest_disks);
                match reader.impact(&wipe).await {
                    Some(impact) if impact.moved.is_empty() => Storage::NothingToMove(impact),
                    Some(impact) => {
                        Storage::Moving(impact, reader.longhorn_node(node).await?.map(Box::new))
                    }
                    None if task.is_starting_outside_rollout() => {
                        let api_servers = reader.require_api_servers(task).await;
                        Storage::Unknown(StepError::catch_halt(api_servers)?)
                    }
                    None => Storage::Unknown(Ok(())),
                }
            }
            _ => Storage::WithoutNode,
        };
        Ok(Facts::Running {
            report: Box::new(report),
            etcd,
            guest_disks,
            storage: Box::new(storage),
        })
    }

    fn decide<F: Proof>(&self, task: &Task, facts: Facts) -> Decision<F> {
        let (storage, guest_disks) = match facts {
            Facts::Wiped => return Ok(task.finished(None).into()),
            Facts::Moved(address) => return Ok(task.unchanged(State::Moved(address)).into()),
            Facts::Running {
                report,
                etcd,
                guest_disks,
                storage,
            } => {
                require_stoppable(task, &report, etcd.as_ref())?;
                (storage, guest_disks)
            }
        };
        Ok(match *storage {
            Storage::WithoutNode if guest_disks.is_empty() => task.finished(None).into(),
            Storage::WithoutNode => {
                let impact = Impact {
                    lost: guest_disks,
                    ..Impact::default()
                };
                await_evacuation(task, Some(&impact), false).into()
            }
            Storage::Unknown(api_servers) => {
                api_servers?;
                await_evacuation(
                    &volumes::with_unknown_impact(task, guest_disks),
                    None,
                    false,
                )
                .into()
            }
            Storage::NothingToMove(impact) | Storage::Moving(impact, None) => {
                await_evacuation(task, Some(&impact), false).into()
            }
            Storage::Moving(impact, Some(node)) => {
                let is_schedulable = node.allows_scheduling();
                let progress = Box::new(await_evacuation(task, Some(&impact), is_schedulable));
                if matches!(progress.state, State::Watching) {
                    Action::MoveReplicas { node, progress }
                } else {
                    Action::None(progress)
                }
            }
        })
    }
}

/// Returns what becomes of the machine's disks, which determines the data that the wipe destroys.
fn disk_fate(task: &Task) -> Fate {
    if abandons_replicas(task) {
        Fate::Abrupt
    } else if task.steps.contains(&Step::DeleteMachine) {
        Fate::Removed
    } else {
        Fate::Reset
    }
}

/// Whether the step has failed because the replicas could not be moved, and the user has resumed
/// the operation. The wipe now goes ahead without moving them, which may destroy their data.
fn abandons_replicas(task: &Task) -> bool {
    task.entry.ignored_on_resume == Some(IgnoredProblem::UnmovedReplicas)
}

/// Records the impact of the wipe, and waits for the user's confirmation and for Longhorn.
///
/// `impact` is `None` if the volumes cannot be listed. `is_schedulable` says whether Longhorn may
/// currently put replicas on the machine. If the returned state is `Watching`, the caller asks
/// Longhorn to move the replicas.
fn await_evacuation<F>(task: &Task, impact: Option<&Impact>, is_schedulable: bool) -> Progress<F> {
    let task = volumes::with_impact(task, impact);
    if let Some(wait) = volumes::wait_for_confirmation(&task) {
        return wait;
    }
    let is_request_recorded = volumes::evacuation(&task.entry).is_some();
    let text = match impact {
        Some(impact) if !impact.moved.is_empty() => {
            format!("Longhorn moves the replicas of {}", listed(&impact.moved))
        }
        None if is_request_recorded && !abandons_replicas(&task) => {
            "Kubernetes does not say where the replicas are".to_owned()
        }
        Some(_) | None => {
            let mut progress = task.finished(None);
            // Restart the clock, so that the time spent in this step does not count against the
            // time limit of the drain.
            progress.entry.started_at = Some(Time(task.now));
            return progress;
        }
    };
    let mut progress = task.watching(&text);
    if !is_request_recorded {
        // Store the request before Longhorn gets it. If the operation is deleted, Ichor needs this
        // record to withdraw the request and restore the node's scheduling setting.
        let check = progress.entry.volumes.get_or_insert_default();
        check.evacuates = Some(true);
        check.was_schedulable = Some(is_schedulable);
        progress.state = State::Advanced;
    } else if impact.is_some_and(|impact| impact.is_rebuilding) {
        // Rebuilding a replica may take hours. Keep restarting the clock meanwhile, so that the
        // time limit only counts time without a rebuild [every-wait-ends].
        if task.waited >= task.limits.observe {
            progress.entry.started_at = Some(Time(task.now));
        }
    } else if task.waited >= task.limits.overdue {
        progress.entry.ignored_on_resume = Some(IgnoredProblem::UnmovedReplicas);
        progress.state = State::Halted(Halt::Fail(format!(
            "no replica was rebuilt for {}: {text}. Make room in Longhorn, and start another operation. A resume goes on without moving them",
            in_words(task.limits.overdue)
        )));
    }
    progress
}
