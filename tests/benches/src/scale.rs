//! Measures the memory of the controller with many objects, and its start time with them.

use crate::process::{Memory, memory};
use anyhow::{Result, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use ichor_crds::{MachineReclaim, TalosMachine};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::wait::within;
use ichor_ground::{Controller, World, eventually};
use kube::Api;
use kube::api::{ListParams, PostParams};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::fmt::Debug;
use std::time::{Duration, Instant};

/// Number of objects that are created at the same time.
const AT_ONCE: usize = 8;
/// Number of objects in one page of a list.
const PAGE: u32 = 500;

/// Number of objects.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct Size {
    /// TalosMachines for the measurement of the controller.
    #[arg(long, default_value_t = 10_000)]
    pub machines: u16,
    /// MachineReclaims, whose machines do not respond.
    #[arg(long, default_value_t = 1_000)]
    pub reclaims: u16,
}

/// The results.
pub struct Scale {
    /// Number of objects.
    pub size: Size,
    /// Memory without the objects.
    pub empty: Memory,
    /// Memory with the objects, after a restart.
    pub full: Memory,
    /// Time from the start of the process until it is ready, with the objects.
    pub ready: Duration,
    /// Time from the start until the first request is processed. This includes taking the lease and reading all objects.
    pub working: Duration,
}

/// Creates the objects and restarts the controller.
pub async fn measure(world: &mut World, cluster: &str, size: Size) -> Result<Scale> {
    let empty = memory_of(&world.controller)?;
    let client = world.plane.client().await?;
    let machines: Api<TalosMachine> = Api::namespaced(client.clone(), NAMESPACE);
    create(&machines, (0..size.machines).map(|n| machine(n, cluster))).await?;
    let reclaims: Api<MachineReclaim> = Api::namespaced(client, NAMESPACE);
    create(&reclaims, (0..size.reclaims).map(|n| reclaim(n, cluster))).await?;
    wait_until_processed(&machines, |one| one.status.is_some()).await?;
    // The condition says that the machine does not respond.
    let has_condition = |one: &MachineReclaim| {
        let status = one.status.as_ref();
        status.is_some_and(|status| !status.conditions.is_empty())
    };
    wait_until_processed(&reclaims, has_condition).await?;
    let begin = restart(world).await?;
    let ready = begin.elapsed();
    wait_until_working(&world.controller).await?;
    let working = begin.elapsed();
    Ok(Scale {
        size,
        empty,
        full: settled_memory(&world.controller).await?,
        ready,
        working,
    })
}

/// Restarts the controller, and waits until it is ready. Returns the time at which the new process was started.
pub async fn restart(world: &mut World) -> Result<Instant> {
    let ended = world.controller.terminate().await?;
    ensure!(ended.success(), "the controller ended with {ended}");
    world.controller = Controller::spawn(&world.plane, &world.options).await?;
    let begin = Instant::now();
    world.controller.ready().await?;
    Ok(begin)
}

/// Returns the memory of a controller.
pub fn memory_of(controller: &Controller) -> Result<Memory> {
    memory(u32::try_from(controller.pid()?)?)
}

/// Creates the objects, with retries when admission times out.
pub async fn create<K>(api: &Api<K>, objects: impl Iterator<Item = Value>) -> Result<()>
where
    K: Clone + Debug + DeserializeOwned + Serialize,
{
    stream::iter(objects)
        .map(|object| async move {
            let object: &K = &serde_json::from_value(object)?;
            eventually("an object to be created", async || {
                match api.create(&PostParams::default(), object).await {
                    // If the response was lost, the object already exists.
                    Err(kube::Error::Api(status)) if status.is_already_exists() => {}
                    created => drop(created?),
                }
                Ok(Some(()))
            })
            .await
        })
        .buffer_unordered(AT_ONCE)
        .try_collect()
        .await
}

/// Waits until the controller has written the status of every object. Lists of all objects slow down the API server, so they are rare and
/// end at the first page with an unprocessed object.
async fn wait_until_processed<K>(api: &Api<K>, is_processed: fn(&K) -> bool) -> Result<()>
where
    K: Clone + Debug + DeserializeOwned,
{
    within(
        Duration::from_mins(5),
        "every object to be processed",
        async || {
            let mut params = ListParams::default().limit(PAGE);
            loop {
                let page = api.list(&params).await?;
                if !page.items.iter().all(is_processed) {
                    tokio::time::sleep(Duration::from_secs(5)).await;
                    return Ok(None);
                }
                params.continue_token = page.metadata.continue_.filter(|next| !next.is_empty());
                if params.continue_token.is_none() {
                    return Ok(Some(()));
                }
            }
        },
    )
    .await
}

/// Waits until the metrics of the controller show that a request was processed.
async fn wait_until_working(controller: &Controller) -> Result<()> {
    eventually("the controller to work", async || {
        let (_, metrics) = controller.get("/metrics").await?;
        let of_requests = "controller_runtime_reconcile_total{controller=\"machinereclaim\"";
        let begun = metrics.lines().any(|line| line.starts_with(of_requests));
        Ok(begun.then_some(()))
    })
    .await
}

/// Returns the memory after it has not grown for ten seconds, or after a minute.
pub async fn settled_memory(controller: &Controller) -> Result<Memory> {
    let begin = Instant::now();
    let (mut most, mut since) = (memory_of(controller)?, begin);
    while since.elapsed() < Duration::from_secs(10) && begin.elapsed() < Duration::from_mins(1) {
        tokio::time::sleep(Duration::from_millis(500)).await;
        let now = memory_of(controller)?;
        if now.now > most.now + 0.5 {
            (most, since) = (now, Instant::now());
        }
    }
    memory_of(controller)
}

/// Returns a machine that waits for approval, so the controller does not dial it.
fn machine(number: u16, cluster: &str) -> Value {
    let uuid = format!("7c4c4544-{number:04x}-4310-8052-b4c04f463133");
    let [high, low] = number.to_be_bytes();
    json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine",
        "metadata": {
            "name": uuid, "namespace": NAMESPACE,
            "labels": {"topology.kubernetes.io/zone": "eu-1a", "rack": format!("r{high}")},
            "annotations": {ichor_crds::REQUESTED_BY: "alice"},
        },
        "spec": {
            "clusterRef": {"name": cluster}, "approval": "Pending", "role": "worker",
            "identity": {
                "uuid": uuid, "serial": format!("SN{number:08}"),
                "macs": [format!("52:54:00:00:{high:02x}:{low:02x}"), format!("52:54:01:00:{high:02x}:{low:02x}")],
            },
            "endpoint": format!("10.8.{high}.{low}"), "hostname": format!("worker-{number}"),
            "install": {"disk": "/dev/sda"},
            "maintenanceFingerprint": "5MyYvGEYNLhaDCqSeI9zIZPmSsO3a7hQnaMsmcjM2aU=",
        },
    })
}

/// Returns a request for an address below those of the simulated nodes, where nothing listens.
fn reclaim(number: u16, cluster: &str) -> Value {
    let [high, low] = number.to_be_bytes();
    json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "MachineReclaim",
        "metadata": {"name": format!("scale-{number}"), "namespace": NAMESPACE},
        "spec": {
            "address": format!("127.8.{high}.{low}"), "clusterRef": {"name": cluster}, "clusterCredentials": true,
        },
    })
}
