//! Tests traces, logs and metrics of a real controller process after one reclaim.

mod exposition;
mod logs;
mod metrics;
mod silent;
mod traces;

use crate::common;
use crate::common::collector::Collector;
use anyhow::{Context, Result};
use ichor_crds::REQUEST_ID;
use ichor_ground::{ClusterSetup, Controller, GroundCluster, Request, World, eventually, promptly};
use ichor_simulator::NodeHandle;
use kube::ResourceExt;
use opentelemetry_proto::tonic::trace::v1::Span;
use std::path::Path;
use tokio::net::TcpStream;
use tokio::sync::OnceCell;

/// A log filter for debugging Ichor.
const DEBUG: &str = "info,ichor=debug,ichor_talos=debug,ichor_webhook=debug";

/// The output of the controller after one reclaim.
#[derive(Debug)]
struct Observed {
    /// The request IDs of the creation and of the confirmation.
    requests: [String; 2],
    spans: Vec<Span>,
    metrics: String,
    log: String,
}

async fn observed() -> Result<&'static Observed> {
    static SEEN: OnceCell<Observed> = OnceCell::const_new();
    SEEN.get_or_try_init(reclaim).await
}

/// Reclaims a machine. After the inspection, the log filter is set to debug.
async fn reclaim() -> Result<Observed> {
    let (plane, options) = World::exclusive(common::ichor()).await?;
    let collector = Collector::start().await?;
    let mounted = plane.folder().join("logging");
    std::fs::create_dir(&mounted)?;
    let file = mounted.join("filter");
    let options = options
        .with("--log-format", "json")
        .with("--log-filter", "info")
        .with("--log-filter-file", file.to_str().context("UTF-8")?)
        .with("--otlp-endpoint", collector.url());
    let mut controller = Controller::start(&plane, &options).await?;
    // A client connects to the webhook and disconnects.
    drop(TcpStream::connect(options.webhook).await?);
    let cluster = GroundCluster::start(&plane, &plane, &ClusterSetup::new("seen")).await?;
    let alice = ichor_ground::world::operator(&plane, "alice").await?;
    let orphan = cluster.node("orphan-1")?;

    let request = Request::create(&alice, orphan.address(), &cluster.name).await?;
    let created = request_id(&request).await?;
    request.inspected().await?;
    mount(&mounted, "1", DEBUG)?;
    wait_for_log(&controller, &format!("\"filter\":\"{DEBUG}\"")).await?;
    let (confirmed, ()) = tokio::try_join!(
        Box::pin(confirm_twice(&request, orphan.uuid())),
        Box::pin(stay_off_until_noticed(&request, &orphan))
    )?;
    let done = request.reaches(ichor_crds::ReclaimPhase::Done).await;
    done.map_err(|error| controller.explain(&error))?;
    // The controller counts objects after the API server has stored their statuses.
    let metrics = eventually("the metrics of the objects", async || {
        let (_, metrics) = controller.get("/metrics").await?;
        let counts = [
            "ichor_reclaims{phase=\"Done\"} 1",
            "ichor_reclaims_ended_total{phase=\"Done\"} 1",
            "ichor_clusters{reason=\"Ready\"} 1",
        ];
        let is_counted = counts.iter().all(|count| metrics.contains(count));
        Ok(is_counted.then_some(metrics))
    })
    .await?;
    mount(&mounted, "2", "ichor=loudest")?;
    wait_for_log(&controller, "the log filter is invalid and was not changed").await?;
    std::fs::remove_file(&file)?;
    wait_for_log(&controller, "\"filter\":\"info\"").await?;
    controller.terminate().await?;
    Ok(Observed {
        requests: [created, confirmed],
        spans: collector.spans(),
        metrics,
        log: controller.log(),
    })
}

/// Returns the request ID of the confirmation.
async fn confirm_twice(request: &Request, uuid: &str) -> Result<String> {
    request.confirm(uuid).await?;
    let confirmed = request_id(request).await?;
    request.confirm_again(uuid, &confirmed).await?;
    Ok(confirmed)
}

/// Keeps a machine off after its wipe until a dial has failed.
async fn stay_off_until_noticed(request: &Request, node: &NodeHandle) -> Result<()> {
    promptly("the wipe", || !node.wiped().is_empty()).await?;
    node.power_off();
    request
        .reaches(ichor_crds::ReclaimPhase::AwaitingMaintenance)
        .await?;
    node.power_on();
    Ok(())
}

/// Replaces a file like the kubelet does for a ConfigMap, by replacing a symbolic link.
fn mount(folder: &Path, version: &str, filter: &str) -> Result<()> {
    let content = folder.join(version);
    std::fs::write(&content, format!("{filter}\n"))?;
    let link = folder.join("next");
    std::os::unix::fs::symlink(&content, &link)?;
    std::fs::rename(&link, folder.join("filter"))?;
    Ok(())
}

async fn wait_for_log(controller: &Controller, what: &str) -> Result<()> {
    eventually(&format!("{what} in the log"), async || {
        Ok(controller.log().contains(what).then_some(()))
    })
    .await
}

async fn request_id(request: &Request) -> Result<String> {
    let object = request.get().await?;
    let id = object.annotations().get(REQUEST_ID);
    id.cloned().context("no request ID was recorded")
}

trait ConfirmAgain {
    /// Sends the same confirmation again, which must not create a new request ID.
    async fn confirm_again(&self, uuid: &str, request_id: &str) -> Result<()>;
}

impl ConfirmAgain for Request {
    async fn confirm_again(&self, uuid: &str, id: &str) -> Result<()> {
        self.confirm(&uuid.to_uppercase()).await?;
        anyhow::ensure!(request_id(self).await? == id, "the request ID changed");
        Ok(())
    }
}
