//! Tests that outdated stores admit nothing. Admission reads objects from the stores of its replica; after an outage, it reads them
//! from the API server. If two requests still pass in two replicas, the reconcilers report `Conflict`.
//!
//! `ICHOR_APPLY_ROUNDS` sets how often the test `applied` applies its file.

mod applied;
mod held_back;
mod objects;
mod outages;
mod probe;

use crate::common;
use anyhow::{Context, Result};
use ichor_crds::{GROUP, VERSION};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{Kubectl, Replica, Replicas, promptly};
use kube::Api;
use kube::api::{ApiResource, DynamicObject};
use kube::core::GroupVersionKind;
use probe::Probe;
use serde_json::Value;
use std::time::Duration;
use tokio::sync::{Mutex, MutexGuard};

/// The resources that the tests withhold from a replica.
const WATCHED: [&str; 5] = [
    "/talosclusters",
    "/talosmachines",
    "/machinereclaims",
    "/talosoperations",
    "/talosstorages",
];

/// Two replicas. These tests run one after another, because some measure how long the controller needs.
struct Ground {
    /// The leader. Nothing is withheld from it.
    first: Replica,
    replicas: Replicas,
    _turn: MutexGuard<'static, ()>,
}

impl Ground {
    /// Waits for a control plane and starts the first replica.
    async fn start() -> Result<Self> {
        static TURN: Mutex<()> = Mutex::const_new(());
        let turn = TURN.lock().await;
        let replicas = Replicas::exclusive(common::ichor(), &[]).await?;
        let first = replicas.replica().await?;
        first.leads().await?;
        Ok(Self {
            first,
            replicas,
            _turn: turn,
        })
    }

    /// Starts the second replica and waits until it uses its stores. It gets no further requests before [`Replicas::route_to`].
    async fn second(&mut self, cache_timeout: Duration) -> Result<Replica> {
        let timeout = format!("{}s", cache_timeout.as_secs());
        let options = self.replicas.options.clone();
        // The probe cannot tell a read of the lease from a read for admission, so the lease is read rarely.
        self.replicas.options = options
            .with("--cache-timeout", &timeout)
            .with("--lease-retry", "5s");
        let probe = Box::pin(Probe::create(&self.replicas.plane)).await?;
        let second = self.replicas.replica().await?;
        self.replicas.route_to(&[&second])?;
        watches_all(&second).await?;
        Box::pin(probe.wait_until_cached(&second)).await?;
        self.replicas.route_to(&[&self.first])?;
        Ok(second)
    }

    /// Returns kubectl as an administrator.
    fn admin(&self) -> Kubectl {
        self.replicas.plane.kubectl()
    }
}

/// Waits until the replica has requested a watch of all resources.
async fn watches_all(replica: &Replica) -> Result<()> {
    let watches = || WATCHED.iter().all(|of| replica.interceptor.watches(of));
    promptly("the second replica to watch all resources", watches).await
}

/// Returns whether a reconciler reports the reason `Conflict` for an object.
async fn in_conflict(client: &kube::Client, object: &Value) -> Result<bool> {
    let kind = object["kind"].as_str().context("a kind")?;
    let name = object["metadata"]["name"].as_str().context("a name")?;
    let kind = ApiResource::from_gvk(&GroupVersionKind::gvk(GROUP, VERSION, kind));
    let objects: Api<DynamicObject> = Api::namespaced_with(client.clone(), NAMESPACE, &kind);
    let stored = objects.get(name).await?;
    let conditions = stored.data["status"]["conditions"].as_array();
    let mut conditions = conditions.into_iter().flatten();
    Ok(conditions.any(|condition| condition["reason"] == "Conflict"))
}
