//! A collector that does not respond must not affect the controller.

use crate::common;
use anyhow::{Result, ensure};
use ichor_ground::{ClusterSetup, Controller, GroundCluster, Request, World};
use std::net::TcpListener;
use std::time::{Duration, Instant};

#[tokio::test]
async fn a_collector_that_does_not_respond_delays_nothing() -> Result<()> {
    let (plane, options) = World::exclusive(common::ichor()).await?;
    // The kernel accepts connections, but nothing reads from them.
    let silent = TcpListener::bind("127.0.0.1:0")?;
    let url = format!("http://{}", silent.local_addr()?);
    let options = options.with("--otlp-endpoint", &url);
    let mut controller = Controller::start(&plane, &options).await?;
    let cluster = GroundCluster::start(&plane, &plane, &ClusterSetup::new("silent")).await?;
    let alice = ichor_ground::world::operator(&plane, "alice").await?;
    let orphan = cluster.node("orphan-1")?;
    let request = Request::create(&alice, orphan.address(), &cluster.name).await?;
    request.confirm_and_finish(orphan.uuid()).await?;
    let asked = Instant::now();
    let ended = controller.terminate().await?;
    ensure!(ended.success(), "{ended}");
    ensure!(
        asked.elapsed() < Duration::from_secs(20),
        "the process needed {:?} to end",
        asked.elapsed()
    );
    Ok(())
}
