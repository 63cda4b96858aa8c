//! `make soak`: constant load while certificates rotate every few seconds. Memory and open file descriptors must not grow.

use crate::rotation::fleet::{Fleet, Replica};
use crate::rotation::load::{Load, Rates, request};
use anyhow::{Context, Result, ensure};
use ichor_ground::controller::FAST_ROTATION;
use ichor_ground::{ClusterSetup, GroundCluster};
use std::time::{Duration, Instant};

/// Maximum growth of the memory after the warm-up, in percent.
const TOLERANCE: u64 = 5;
/// Maximum growth of the number of open file descriptors. After each rotation, the API server keeps its old connections for a minute and a
/// half, which may be a few more on a busy machine. If each rotation leaked one descriptor, there would be fifty.
const CONNECTIONS: u64 = 10;

#[derive(Clone, Copy, Debug)]
struct Sample {
    kilobytes: u64,
    descriptors: u64,
}

fn sample(replica: &Replica) -> Result<Sample> {
    let process = format!("/proc/{}", replica.controller.pid()?);
    let status = std::fs::read_to_string(format!("{process}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kilobytes = line.and_then(|line| line.split_whitespace().next());
    let descriptors = std::fs::read_dir(format!("{process}/fd"))?.count();
    Ok(Sample {
        kilobytes: kilobytes.context("no VmRSS")?.parse()?,
        descriptors: u64::try_from(descriptors)?,
    })
}

fn median(samples: &[Sample], of: fn(&Sample) -> u64) -> u64 {
    let mut values: Vec<_> = samples.iter().map(of).collect();
    values.sort_unstable();
    values.get(values.len() / 2).copied().unwrap_or_default()
}

/// Runs load at `ICHOR_ROTATION_RATE` for `ICHOR_SOAK_SECONDS` (600). The first fifth of the time is the warm-up. The second fifth is
/// compared with the last one.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes ten minutes: make soak"]
async fn soak() -> Result<()> {
    let seconds = std::env::var("ICHOR_SOAK_SECONDS").unwrap_or_else(|_| "600".to_owned());
    let seconds: u64 = seconds.parse().context("ICHOR_SOAK_SECONDS")?;
    ensure!(seconds >= 60, "ICHOR_SOAK_SECONDS must be at least 60");
    let fleet = Fleet::start(&FAST_ROTATION).await?;
    let replicas = fleet.replicas(2).await?;
    let setup = ClusterSetup::new("soak");
    let cluster = GroundCluster::start(&fleet.plane, &fleet.plane, &setup).await?;
    let request = request("soak", &cluster.node("orphan-1")?.address().to_string())?;
    let targets = replicas.iter().map(|one| one.webhook).collect();
    let load = Load::start(&fleet, targets, &request, Rates::from_environment()?).await?;
    let begin = Instant::now();
    let mut samples: Vec<Vec<Sample>> = vec![Vec::new(); replicas.len()];
    let mut ticks = tokio::time::interval(Duration::from_secs(1));
    while begin.elapsed() < Duration::from_secs(seconds) {
        ticks.tick().await;
        for (replica, samples) in replicas.iter().zip(&mut samples) {
            samples.push(sample(replica)?);
        }
        load.check()?;
    }
    let rotations = load.counters.leaves(replicas[0].webhook);
    load.end(&format!("{seconds} s, {rotations} leaves")).await;
    ensure!(
        rotations as u64 > seconds / 30,
        "only {rotations} rotations"
    );
    for (number, samples) in samples.iter().enumerate() {
        let fifth = samples.len() / 5;
        let (warm, last) = (
            &samples[fifth..2 * fifth],
            &samples[samples.len() - fifth..],
        );
        let memory = [warm, last].map(|part| median(part, |one| one.kilobytes));
        let open = [warm, last].map(|part| median(part, |one| one.descriptors));
        println!(
            "replica {number}: memory {} kB after warm-up, {} kB at the end; file descriptors {}, {}",
            memory[0], memory[1], open[0], open[1]
        );
        let tenths = samples.chunks(samples.len().div_ceil(10));
        let tenths: Vec<_> = tenths
            .map(|part| {
                (
                    median(part, |one| one.kilobytes),
                    median(part, |one| one.descriptors),
                )
            })
            .collect();
        println!("replica {number}, each tenth: {tenths:?}");
        ensure!(
            memory[1] * 100 <= memory[0] * (100 + TOLERANCE),
            "the memory grew"
        );
        ensure!(
            open[1] <= open[0] + CONNECTIONS,
            "the number of open file descriptors grew"
        );
    }
    Ok(())
}
