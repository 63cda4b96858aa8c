//! Reconciles TalosOperations: what a person asked for that stops or removes machines (records 0067 and 0095).
//!
//! The reconciler is woken by a change of the spec of a TalosOperation, by a request for a retry, and by a change of the cluster that an operation
//! may wait for. It reads the objects ([`look`]). `ichor_core::operation_reconciler` has the order of the further steps, which [`executor`]
//! serves. The shutdown of a cluster has its own state machine ([`shutdown`]).

mod args;
mod backup;
mod context;
mod deleted;
mod execute;
mod executor;
mod look;
mod metrics;
mod preflight;
mod repeats;
mod shutdown;
mod storage;

pub use args::OperationArgs as Args;
pub use metrics::OperationMetrics as Metrics;

use crate::controller::services::Services;
use crate::kit::status::Reported;
use crate::kit::{History, Kind, Manager, Next, Reconciler, spec_changed};
use crate::runtime::clock;
use context::{Context, purpose};
use ichor_core::machine_reconciler::cluster_of;
use ichor_core::operations::shutdown::{Deadline, TICK};
use ichor_core::operations::{self, OperationFacts, acting, has_ended, late_return, reboot_policy};
use ichor_core::{Notice, operation_reconciler};
use ichor_crds::{
    COPIED, RETRY, TalosCluster, TalosEtcdBackup, TalosMachine, TalosOperation,
    TalosOperationStatus,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{Resource, ResourceExt};
use std::sync::Arc;
use tracing::Instrument as _;

/// Name of the controller in metrics.
pub const NAME: &str = TalosOperation::NAME;

/// Adds the reconciler.
pub fn add(args: &Args, metrics: &Metrics, manager: &mut Manager, services: &Arc<Services>) {
    let context = Arc::new(Context::new(args, metrics.clone(), manager, services));
    services.locks.register::<TalosOperation>(
        &manager.client,
        &manager.namespace,
        context.settings.overdue,
    );
    let all = context.store.clone();
    manager.metrics.on_scrape({
        let (metrics, all) = (metrics.clone(), all.clone());
        move || metrics.count(&all)
    });
    let history = History {
        store: all.clone(),
        requests: context.operations.clone(),
        kept: context.settings.history,
        is_old: operations::is_old,
    };
    let history = history.keep(manager.stop());
    manager.spawn("operation history", history);
    let waker = manager.add(Arc::new(Operations(context)), args.operation_concurrency);
    services.operation_queue.get_or_init(|| waker.clone());
    // An upgrade may wait for a snapshot.
    let (upgrades, taken) = (all.clone(), |it: &TalosEtcdBackup| {
        it.status
            .as_ref()
            .and_then(|it| it.last_successful_time.clone())
    });
    manager.wake_on::<TalosEtcdBackup>(
        &waker,
        move |before, now| taken(before) != taken(now) || spec_changed(before, now),
        move |backup| open(&upgrades, &backup.spec.cluster_ref.name),
    );
    let reboots = all.clone();
    manager.wake_on::<TalosMachine>(&waker, reboot_policy::affects_operation, move |machine| {
        let mut own = reboots.all();
        own.retain(|it| {
            reboot_policy::is_policy_reboot(it)
                && !has_ended(it)
                && machine.spec.cluster_ref.as_ref() == Some(&it.spec.cluster_ref)
        });
        own.iter().map(|it| it.name_any()).collect()
    });
    // A reboot waits for its machine's response, and for the verdict on the same change.
    let waiting = all.clone();
    manager.wake_on::<TalosMachine>(&waker, acting::affects_reboots, move |machine| {
        open(&waiting, cluster_of(machine))
    });
    // A failed upgrade changes its advice when its machine is back.
    let failed = all.clone();
    manager.wake_on::<TalosMachine>(&waker, late_return::may_have_returned, move |machine| {
        let mut own = failed.all();
        own.retain(|operation| late_return::has_returned_late(operation, machine));
        own.iter().map(|operation| operation.name_any()).collect()
    });
    // The cluster may have been paused.
    manager.wake_on::<TalosCluster>(&waker, spec_changed, move |cluster| {
        open(&all, &cluster.name_any())
    });
}

/// Returns the names of the operations of a cluster that have not ended.
fn open(all: &crate::kit::Store<TalosOperation>, cluster: &str) -> Vec<String> {
    let open = all
        .all()
        .into_iter()
        .filter(|it| it.spec.cluster_ref.name == cluster && !has_ended(it));
    open.map(|operation| operation.name_any()).collect()
}

struct Operations(Arc<Context>);

impl Reconciler for Operations {
    type Kind = TalosOperation;

    fn wakes_on(before: &TalosOperation, now: &TalosOperation) -> bool {
        let requests = |operation: &TalosOperation| {
            let annotations = operation.annotations();
            [RETRY, COPIED].map(|name| annotations.get(name).cloned())
        };
        spec_changed(before, now) || requests(before) != requests(now)
    }

    fn has_ended(operation: &TalosOperation) -> bool {
        has_ended(operation)
    }

    async fn reconcile(&self, name: &str) -> anyhow::Result<Next> {
        let context = &self.0;
        let stored = context.store.get(name);
        let deadline = stored.and_then(|operation| Deadline::of_unfinished(&operation));
        match Box::pin(reconcile(context, name)).await {
            // A backoff could outlast the deadline.
            Err(error) if deadline.is_some_and(|deadline| !deadline.has_passed(clock::now())) => {
                if crate::kit::is_conflict(error.as_ref()) {
                    tracing::debug!(
                        operation = name,
                        "a round of a shutdown read a stale object"
                    );
                } else {
                    let error = format!("{error:#}");
                    tracing::warn!(error, operation = name, "a round of a shutdown has failed");
                }
                Ok(Next::After(TICK))
            }
            result => result,
        }
    }

    /// There is no finalizer, so that an operation can always be deleted. A request that was sent is not recalled, and an Event says so
    /// [deletion-recalls-nothing].
    async fn deleted(&self, operation: &TalosOperation) {
        let context = &self.0;
        context.forget(operation).await;
        deleted::release_lock(context, operation).await;
        deleted::clean_up(context, operation).await;
        if let Some(notice) = operations::deletion(operation) {
            let regarding = operation.object_ref(&());
            context.events.publish(&regarding, &notice).await;
        }
    }
}

async fn reconcile(context: &Context, name: &str) -> anyhow::Result<Next> {
    let Some(mut snapshot) = look::objects(context, name).await? else {
        return Ok(Next::OnEvent);
    };
    // All following log lines and calls to machines have the ID of the request [one-request-id].
    let uid = purpose(&snapshot.operation).uid;
    let request_id = ichor_crds::request_id(&snapshot.operation);
    let span = tracing::info_span!("operation", request_id, operation = name, %uid);
    async {
        let next = Box::pin(steps(context, &mut snapshot)).await;
        let (locks, holder) = (&context.services.locks, purpose(&snapshot.operation));
        if !operations::needs_lock(&snapshot.operation) {
            locks.release(&holder).await;
        }
        if has_ended(&snapshot.operation) {
            context.forget(&snapshot.operation).await;
            locks.end_takeover(&holder);
        }
        next
    }
    .instrument(span)
    .await
}

/// The steps of a reconcile.
async fn steps(context: &Context, snapshot: &mut OperationFacts) -> anyhow::Result<Next> {
    // A request must be on record before it has any effect [git-repeats-nothing].
    if snapshot.operation.status.is_none() {
        context.repeats.record(&[&snapshot.operation]).await?;
    }
    let next = operation_reconciler::reconcile(context, snapshot).await?;
    tracing::debug!(?next, "reconciled");
    Ok(next)
}

impl Reported for TalosOperation {
    fn conditions(status: &mut TalosOperationStatus) -> &mut Vec<Condition> {
        &mut status.conditions
    }

    fn notices(old: Option<&TalosOperationStatus>, new: &Self) -> Vec<Notice> {
        let status = new.status.clone().unwrap_or_default();
        operations::notices(old, &status)
    }
}
