//! Reconciles MachineReclaims (record 0136). A person requests the wipe of a machine, sees what would be wiped, and consents. Then the
//! machine is reset and returns in maintenance mode.
//!
//! The reconciler is woken by a change of the spec of a MachineReclaim, of a TalosCluster that a request may wait for, or of another request
//! for the same machine. It reads the request and the machine ([`gather`]), decides once (`ichor_core::reclaim`), and carries out the plan
//! ([`execute`]).

mod args;
mod context;
mod execute;
mod gather;
mod metrics;

pub(crate) use args::ReclaimArgs as Args;
pub(crate) use metrics::ReclaimMetrics as Metrics;

use crate::controller::services::Services;
use crate::kit::status::Reported;
use crate::kit::{History, Key, Kind, Manager, Next, Reconciler, Stored, spec_changed};
use context::{Context, purpose};
use ichor_core::Notice;
use ichor_core::reclaim::{self, CompetingReclaim, Snapshot};
use ichor_crds::{MachineReclaim, MachineReclaimStatus, TalosCluster, is_copied};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{Resource, ResourceExt};
use std::sync::Arc;
use tracing::Instrument as _;

/// Name of the controller in metrics.
pub(crate) const NAME: &str = MachineReclaim::NAME;

/// Adds the reconciler.
pub(crate) fn add(args: &Args, metrics: &Metrics, manager: &mut Manager, services: &Arc<Services>) {
    let context = Arc::new(Context::new(args, metrics.clone(), manager, services));
    services.locks.register::<MachineReclaim>(
        &manager.client,
        &manager.namespace,
        context.settings.overdue,
    );
    let requests = context.reclaims.clone();
    manager.metrics.on_scrape({
        let (metrics, requests) = (metrics.clone(), requests.clone());
        move || metrics.count(&requests)
    });
    let history = History {
        store: requests.clone(),
        requests: context.statuses.clone(),
        kept: context.settings.history,
        is_old: reclaim::is_old,
    };
    let history = history.keep(manager.stop());
    manager.spawn("reclaim history", history);
    let waker = manager.add(Arc::new(Reclaims(context)), args.reclaim_concurrency);
    // A request may wait for its cluster.
    let all = requests.clone();
    manager.wake_on::<TalosCluster>(&waker, spec_changed, move |cluster| {
        unfinished(all.find(&Key::Cluster(cluster.name_any())))
    });
    // Admission does not see a request that is created at the same moment, and the inspection may show that two requests are for one machine
    // [one-actor-per-machine].
    manager.wake_on::<MachineReclaim>(&waker, affects_others, move |request| {
        let mut names = unfinished(gather::for_same_machine(&requests, request, None));
        names.retain(|name| *name != request.name_any());
        names
    });
}

/// Whether a change of a request affects the others for the same machine.
fn affects_others(before: &MachineReclaim, now: &MachineReclaim) -> bool {
    CompetingReclaim::of(before) != CompetingReclaim::of(now)
}

/// Returns the names of the requests that have not ended.
fn unfinished(requests: Vec<Stored<MachineReclaim>>) -> Vec<String> {
    let all = requests.into_iter().filter(|request| !has_ended(request));
    all.map(|request| request.name_any()).collect()
}

struct Reclaims(Arc<Context>);

impl Reconciler for Reclaims {
    type Kind = MachineReclaim;

    /// A copy starts when a person removes its mark.
    fn wakes_on(before: &MachineReclaim, now: &MachineReclaim) -> bool {
        spec_changed(before, now) || is_copied(before) != is_copied(now)
    }

    fn has_ended(request: &MachineReclaim) -> bool {
        has_ended(request)
    }

    async fn reconcile(&self, name: &str) -> anyhow::Result<Next> {
        let context = &self.0;
        let Some(mut snapshot) = gather::request(context, name).await? else {
            return Ok(Next::OnEvent);
        };
        // All following log lines and calls to the machine have the ID of the request [one-request-id].
        let uid = purpose(&snapshot.request).uid;
        let request_id = ichor_crds::request_id(&snapshot.request);
        let span = tracing::info_span!("reclaim", request_id, request = name, %uid);
        async {
            let next = steps(context, &mut snapshot).await;
            context.release_unused_lock(&snapshot.request).await;
            if has_ended(&snapshot.request) {
                context.first_seen.forget(&uid);
            }
            next
        }
        .instrument(span)
        .await
    }

    /// A reset that was sent is not recalled, and an Event says so [deletion-recalls-nothing]. There is no finalizer, so that a request can
    /// always be deleted.
    async fn deleted(&self, request: &MachineReclaim) {
        let (context, purpose) = (&self.0, purpose(request));
        context.first_seen.forget(&purpose.uid);
        // Each reconcile releases a lock that is not needed. So if there is one, the machine may be leaving, and nobody watches it now.
        context.services.locks.stop_renewing(&purpose);
        if let Some(notice) = reclaim::deletion(request) {
            let regarding = request.object_ref(&());
            context.events.publish(&regarding, &notice).await;
        }
    }
}

/// The steps of a reconcile.
async fn steps(context: &Context, snapshot: &mut Snapshot) -> anyhow::Result<Next> {
    let reading = gather::machine(context, snapshot).await?;
    let plan = reclaim::decide(snapshot, reading, &context.settings);
    let report = execute::carry_out(context, snapshot, plan).await?;
    let next = execute::report(context, snapshot, report).await?;
    tracing::debug!(?next, "reconciled");
    Ok(next)
}

impl Reported for MachineReclaim {
    fn conditions(status: &mut MachineReclaimStatus) -> &mut Vec<Condition> {
        &mut status.conditions
    }

    fn notices(old: Option<&MachineReclaimStatus>, new: &Self) -> Vec<Notice> {
        let requester = new.annotations().get(ichor_crds::REQUESTED_BY);
        let status = new.status.clone().unwrap_or_default();
        let old = old.cloned().unwrap_or_default();
        reclaim::notices(&old, &status, requester.map(String::as_str))
    }
}

fn has_ended(request: &MachineReclaim) -> bool {
    let status = request.status.as_ref();
    status.is_some_and(|status| status.phase.is_final())
}
