//! Reconciles TalosConfigPatches: shows how many machines have each patch. The machine reconciler applies the patches.
//!
//! The machines are counted from memory at an interval. Their events do not wake this reconciler, because a rollout has thousands of them. At
//! the same interval, it reads the Secret of a patch. A new version in the status wakes the machines.

mod secret;

pub use secret::read_secret;

use crate::controller::commits::wake_on_adoption;
use crate::controller::services::Services;
use crate::kit::events::Events;
use crate::kit::status::{self, Reported};
use crate::kit::{Key, Kind, Manager, Next, Reconciler, Store};
use crate::runtime::clock;
use ichor_core::Notice;
use ichor_core::machines::patches::{Seen, report_with_secret, secret_version, targets};
use ichor_crds::conditions::CHANGE_FAILED;
use ichor_crds::conditions::READY;
use ichor_crds::conditions::machine::EXISTING_CLUSTER;
use ichor_crds::{TalosCluster, TalosConfigPatch, TalosConfigPatchStatus, TalosMachine};
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::Api;
use prometheus_client::registry::Registry;
use std::sync::Arc;

/// Name of the controller in metrics.
pub const NAME: &str = TalosConfigPatch::NAME;

/// The flags of this reconciler.
#[derive(Clone, Debug, clap::Args)]
#[group(skip)]
pub struct Args {}

/// The metrics of this reconciler: only those that all reconcilers have.
#[derive(Clone, Debug)]
pub struct Metrics;

impl Metrics {
    /// Registers nothing.
    pub fn register(_: &mut Registry) -> Self {
        Self
    }
}

/// Adds the reconciler.
pub fn add(_: &Args, _: &Metrics, manager: &mut Manager, services: &Arc<Services>) {
    let reconciler = PatchReconciler {
        api: manager.api(),
        secrets: manager.api(),
        events: manager.events.clone(),
        patches: manager.store(),
        clusters: manager.store(),
        machines: manager.store(),
        services: Arc::clone(services),
    };
    let patches = reconciler.patches.clone();
    let waker = manager.add(Arc::new(reconciler), 1);
    wake_on_adoption(manager, &waker, patches, |object| &object.spec.cluster_ref);
}

struct PatchReconciler {
    api: Api<TalosConfigPatch>,
    secrets: Api<Secret>,
    events: Events,
    patches: Store<TalosConfigPatch>,
    clusters: Store<TalosCluster>,
    machines: Store<TalosMachine>,
    services: Arc<Services>,
}

impl Reconciler for PatchReconciler {
    type Kind = TalosConfigPatch;

    async fn reconcile(&self, name: &str) -> anyhow::Result<Next> {
        let Some(stored) = self.patches.get(name).filter(|patch| patch.is_complete()) else {
            // It was deleted, or cannot be decoded.
            return Ok(Next::OnEvent);
        };
        let patch: &TalosConfigPatch = &stored;
        let mut with_text = patch.clone();
        let secret = self.secret(&mut with_text).await?;
        let cluster = self.clusters.get(&patch.spec.cluster_ref.name);
        let cluster = cluster.as_deref().filter(|it| it.is_complete());
        let cluster = cluster.map(|it| &**it);
        let status = report_with_secret(
            &with_text,
            &secret,
            cluster,
            &self.seen(patch),
            clock::now(),
        );
        let next = Next::After(self.services.recheck);
        // A patch that has failed or has no effect is shown as stalled, so that no tool waits for it.
        let is_stalled = status.conditions.iter().any(|one| {
            one.type_ == READY && [EXISTING_CLUSTER, CHANGE_FAILED].contains(&one.reason.as_str())
        });
        let shown = if is_stalled { Next::OnEvent } else { next };
        Box::pin(status::write(&self.api, &self.events, patch, status, shown)).await?;
        Ok(next)
    }
}

impl PatchReconciler {
    /// Puts the text from its Secret into a patch, if it has one. Returns the resource version of the Secret, or why it cannot be used.
    async fn secret(
        &self,
        patch: &mut TalosConfigPatch,
    ) -> Result<Result<Option<String>, String>, kube::Error> {
        if patch.spec.secret_ref.is_none() {
            return Ok(Ok(None));
        }
        let mut copy = patch.clone();
        let read = read_secret(&self.secrets, &mut copy).await?;
        let version = read.map(|()| secret_version(&copy).map(str::to_owned));
        self.services.commits.note_secret_text(&copy);
        patch.spec = copy.spec;
        Ok(version.map_err(|error| error.to_string()))
    }

    /// Returns the target machines of a patch.
    fn seen(&self, patch: &TalosConfigPatch) -> Vec<Seen> {
        let cluster = Key::Cluster(patch.spec.cluster_ref.name.clone());
        let mut machines = self.machines.find(&cluster);
        machines.retain(|machine| targets(patch, machine));
        let seen = machines.into_iter().map(|machine| {
            let uid = machine.metadata.uid.as_deref().unwrap_or_default();
            let verified = self.services.verified.get(uid);
            Seen { machine, verified }
        });
        seen.collect()
    }
}

impl Reported for TalosConfigPatch {
    fn conditions(status: &mut TalosConfigPatchStatus) -> &mut Vec<Condition> {
        &mut status.conditions
    }

    /// The machines have the Events about their changes.
    fn notices(_: Option<&TalosConfigPatchStatus>, _: &Self) -> Vec<Notice> {
        Vec::new()
    }
}
