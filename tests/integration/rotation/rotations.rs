//! [rotate-without-loss] (brupop#280, cert-manager#1340, gatekeeper#1045): certificates rotate under load, and no request fails.

use crate::rotation::fleet::{Fleet, Replica, first, is_signed_by};
use crate::rotation::load::{Load, Rates, request};
use anyhow::{Context, Result, ensure};
use ichor_certs::keys;
use ichor_ground::controller::FAST_ROTATION;
use ichor_ground::wait::within;
use ichor_ground::{ClusterSetup, GroundCluster, eventually};
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Time limit for a few rotations on a busy machine.
const TIMEOUT: Duration = Duration::from_mins(3);

fn webhooks(replicas: &[Replica]) -> Vec<SocketAddr> {
    replicas.iter().map(|one| one.webhook).collect()
}

/// Waits until every replica has served `number` further leaf certificates. Each requires a new CA, because a leaf is valid longer than the
/// rotation interval of the CA.
async fn rotations(load: &Load, replicas: &[Replica], number: usize) -> Result<()> {
    let before: Vec<usize> = replicas
        .iter()
        .map(|one| load.counters.leaves(one.webhook))
        .collect();
    within(TIMEOUT, "the rotations", async || {
        load.check()?;
        let done = replicas
            .iter()
            .zip(&before)
            .all(|(one, before)| load.counters.leaves(one.webhook) >= (*before).max(1) + number);
        Ok(done.then_some(()))
    })
    .await
}

/// Waits until each kind of request has passed many times, while the rotations go on. None may have failed.
async fn enough_requests(load: &Load) -> Result<()> {
    let counters = &load.counters;
    let minimums = [
        ("reviews", &counters.reviews, 300),
        ("handshakes", &counters.handshakes, 30),
        ("dry runs", &counters.dry_runs, 40),
    ];
    for (what, counter, minimum) in minimums {
        within(TIMEOUT, what, async || {
            load.check()?;
            Ok((counter.load(Ordering::Relaxed) > minimum).then_some(()))
        })
        .await?;
    }
    Ok(())
}

/// Three rotations with two replicas, then three with five, one of which is killed during a rotation. No admission and no handshake fails,
/// except those in progress at the killed replica.
#[tokio::test(flavor = "multi_thread")]
async fn three_rotations_under_load_with_two_and_five_replicas() -> Result<()> {
    let rates = Rates::from_environment()?;
    let fleet = Fleet::start(&FAST_ROTATION).await?;
    let mut replicas = fleet.replicas(2).await?;
    let cluster =
        GroundCluster::start(&fleet.plane, &fleet.plane, &ClusterSetup::new("load")).await?;
    let request = request("load", &cluster.node("orphan-1")?.address().to_string())?;

    let first_ca = first(&fleet.stored("ca.crt").await?)?;
    let load = Load::start(&fleet, webhooks(&replicas), &request, rates).await?;
    rotations(&load, &replicas, 3).await?;
    let bundle = keys::certificates(&fleet.agreed_bundle().await?);
    ensure!(
        bundle.len() > 3 && bundle.contains(&first_ca),
        "a CA was removed before it expired"
    );
    ensure!(bundle.first() != Some(&first_ca));
    for replica in &replicas {
        check_metrics(replica).await?;
    }
    enough_requests(&load).await?;
    load.end("two replicas, three rotations").await;

    replicas.extend(fleet.replicas(3).await?);
    let load = Load::start(&fleet, webhooks(&replicas), &request, rates).await?;
    rotations(&load, &replicas, 2).await?;
    enough_requests(&load).await?;
    kill_mid_rotation(&fleet, &load, &mut replicas).await?;
    load.check_except_killed()?;
    load.end("five replicas, three rotations, one killed").await;
    Ok(())
}

/// Checks the metrics of the rotation: the expiry of the leaf and the CA, and the number of rotations of this replica.
async fn check_metrics(replica: &Replica) -> Result<()> {
    let (_, metrics) = replica.controller.get("/metrics").await?;
    let value = |name: &str| {
        let line = metrics.lines().find_map(|line| line.strip_prefix(name));
        line.and_then(|value| value.trim().parse::<i64>().ok())
            .with_context(|| format!("{name} in {metrics}"))
    };
    let expiry = "ichor_serving_certificate_expiry_timestamp_seconds";
    let now = ichor::runtime::clock::now().as_second();
    let leaf = value(&format!("{expiry}{{certificate=\"leaf\"}}"))?;
    let ca = value(&format!("{expiry}{{certificate=\"ca\"}}"))?;
    ensure!(leaf > now && leaf <= now + 60, "leaf {leaf}, now {now}");
    ensure!(
        ca >= leaf && ca <= now + 90,
        "CA {ca}, leaf {leaf}, now {now}"
    );
    let served = value("ichor_serving_certificate_reloads_total{result=\"served\"}")?;
    ensure!(served > 3, "{served} were served");
    Ok(())
}

/// Kills a replica after a new CA was added to the bundle and before it signs certificates. The others complete the rotation.
async fn kill_mid_rotation(fleet: &Fleet, load: &Load, replicas: &mut Vec<Replica>) -> Result<()> {
    eventually("a new CA in the bundle", async || {
        let newest = first(&fleet.stored("ca.crt").await?)?;
        let signed = fleet.stored("tls.crt").await?;
        let known = keys::certificates(&fleet.bundle().await?);
        Ok((known.first() == Some(&newest) && !is_signed_by(&signed, &newest)?).then_some(()))
    })
    .await?;
    let newest = first(&fleet.stored("ca.crt").await?)?;
    let mut dead = replicas.remove(0);
    load.set_targets(webhooks(replicas)).await?;
    dead.controller.kill().await?;
    within(TIMEOUT, "the end of the rotation", async || {
        let signed = fleet.stored("tls.crt").await?;
        let turned = first(&fleet.stored("ca.crt").await?)? != newest;
        Ok((turned || is_signed_by(&signed, &newest)?).then_some(()))
    })
    .await?;
    let mut seen = Vec::new();
    for replica in replicas.iter() {
        seen.push((replica.webhook, load.counters.leaves(replica.webhook)));
    }
    within(TIMEOUT, "the others to serve the next leaf", async || {
        let served = seen
            .iter()
            .all(|(webhook, before)| load.counters.leaves(*webhook) > *before);
        Ok(served.then_some(()))
    })
    .await
}
