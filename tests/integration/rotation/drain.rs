//! Tests the shutdown of a replica: it reports that it is not ready, and serves until the API servers know. Then it closes each connection
//! after answering its requests.

use crate::rotation::fleet::{Fleet, Replica};
use crate::rotation::load::{Load, Rates, request};
use anyhow::{Result, ensure};
use ichor_ground::handshake::{TlsSettings, connect};
use ichor_ground::{ClusterSetup, GroundCluster, eventually};
use std::process::Command;
use std::sync::atomic::Ordering;

/// Rolling restarts under load, like those of a Deployment: a new replica is ready before an old one is stopped. The API server and the
/// direct clients use the Service, and have open connections to the replica that stops.
#[tokio::test(flavor = "multi_thread")]
async fn no_admission_fails_during_a_rolling_restart() -> Result<()> {
    let fleet = Fleet::start(&[("--shutdown-delay", "5s")]).await?;
    let mut old = fleet.replicas(1).await?;
    let setup = ClusterSetup::new("drain");
    let cluster = GroundCluster::start(&fleet.plane, &fleet.plane, &setup).await?;
    let request = request("drain", &cluster.node("orphan-1")?.address().to_string())?;
    let rates = Rates {
        direct: 60,
        via_api_server: 20,
    };
    let load = Load::start(&fleet, vec![fleet.service], &request, rates).await?;
    for _ in 0..3 {
        wait_for_admissions(&load).await?;
        let new = fleet.replicas(1).await?;
        stop(&fleet, &mut old[0]).await?;
        old = new;
    }
    wait_for_admissions(&load).await?;
    load.check()?;
    let counters = load.end("three restarts").await;
    ensure!(counters.dry_runs.load(Ordering::Relaxed) >= 60);
    ensure!(counters.reviews.load(Ordering::Relaxed) >= 60);
    Ok(())
}

async fn wait_for_admissions(load: &Load) -> Result<()> {
    let count = || {
        let counters = &load.counters;
        [&counters.dry_runs, &counters.reviews].map(|of| of.load(Ordering::Relaxed))
    };
    let before = count();
    eventually("some admissions", async || {
        load.check()?;
        let now = count();
        Ok((now[0] >= before[0] + 15 && now[1] >= before[1] + 15).then_some(()))
    })
    .await
}

/// Stops a replica. It must report at once that it is not ready, still accept connections for a while, and end with exit code 0.
async fn stop(fleet: &Fleet, replica: &mut Replica) -> Result<()> {
    let tls = TlsSettings {
        bundle: fleet.bundle().await?,
        ..TlsSettings::default()
    };
    let pid = replica.controller.pid()?.to_string();
    ensure!(
        Command::new("kill")
            .args(["-TERM", &pid])
            .status()?
            .success()
    );
    eventually("the replica to be unready and still serve", async || {
        let (code, why) = replica.controller.get("/readyz").await?;
        if code != 503 {
            return Ok(None);
        }
        ensure!(why.contains("stopping"), "{why}");
        connect(replica.webhook, &tls, "h2").await.map(|_| Some(()))
    })
    .await?;
    let ended = replica.controller.wait_for_exit().await?;
    ensure!(ended.success(), "the replica ended with {ended}");
    Ok(())
}
