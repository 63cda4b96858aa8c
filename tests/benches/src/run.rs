//! Runs all measurements in an order in which they do not affect each other.

use crate::admission::{Ground, Load, Rates, half_of_each, interleaved, no_rates};
use crate::cores::Cores;
use crate::report::Report;
use crate::review::CLUSTER;
use crate::{
    configurations, confirm, crowded, discovery, idle, kinds, large, live, mint, operations,
    readiness, scale, small, upkeep,
};
use anyhow::{Context, Result, anyhow, ensure};
use clap::ValueEnum as _;
use futures::FutureExt as _;
use ichor_ground::controller::{free_address, install};
use ichor_ground::pki::KubernetesCa;
use ichor_ground::{ClusterSetup, ControlPlane, Controller, ControllerOptions, World, paths};
use ichor_webhook::{MUTATE_MACHINERECLAIMS, VALIDATE_MACHINERECLAIMS};
use std::net::Ipv4Addr;
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

#[derive(clap::Args)]
pub struct Args {
    /// Path of the binary `ichor`.
    #[arg(long)]
    ichor: PathBuf,
    /// Path of the peer webhook in Go.
    #[arg(long)]
    peer: PathBuf,
    /// Number of interleaved runs, of which the report has the median.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// The parts to measure. The default is all.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Subject>,
    /// Simulated machines that run, for the measurement of their upkeep.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u16).range(10..))]
    nodes: u16,
    #[command(flatten)]
    size: scale::Size,
}

/// The parts, in the order in which they run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Subject {
    /// A cluster of six machines.
    Small,
    /// The time until the status shows a fault, with and without the check of readiness.
    Readiness,
    /// Admission of MachineReclaims without an API server.
    Admission,
    /// Creations of all kinds without an API server.
    Kinds,
    /// Bodies just below and above the size limit.
    Bodies,
    /// Slow clients that hold connections.
    Slow,
    /// Client certificates.
    Minting,
    /// Machine configurations.
    Rendering,
    /// Discovery of machines.
    Discovery,
    /// Operations on machines.
    Operations,
    /// Admission with an API server.
    Live,
    /// The controller.
    Controller,
    /// Upkeep of many machines that run.
    Upkeep,
}

impl Args {
    fn wants(&self, subject: Subject) -> bool {
        self.only.is_empty() || self.only.contains(&subject)
    }
}

/// Runs the parts and prints the report. It is written to `target/bench/report.md` after each part. If a part fails, the others still run.
pub async fn run(args: Args) -> Result<()> {
    let mut report = Report::new(args.rounds, load_average()?);
    let ground = Ground::new(args.rounds, Cores::pick()?, existing(&args.peer)?)?;
    let folder = paths::target().join("bench");
    std::fs::create_dir_all(&folder)?;
    let path = folder.join("report.md");
    let progress = Progress(Instant::now());
    let mut failed = Vec::new();
    for &subject in Subject::value_variants() {
        if !args.wants(subject) {
            continue;
        }
        let name = format!("{subject:?}").to_lowercase();
        progress.print(&name);
        let work = Box::pin(measure(subject, &args, &ground, &mut report));
        let ended = AssertUnwindSafe(work).catch_unwind().await;
        if let Err(error) = ended.unwrap_or_else(|_panic| Err(anyhow!("it panicked"))) {
            progress.print(&format!("{name} failed: {error:#}"));
            report.failure(&name, &error);
            failed.push(name);
        }
        std::fs::write(&path, report.text())
            .with_context(|| format!("write {}", path.display()))?;
    }
    progress.print("done");
    println!("{}", report.text());
    ensure!(
        failed.is_empty(),
        "these parts failed: {}",
        failed.join(", ")
    );
    Ok(())
}

/// Returns the load average of the machine over 1, 5 and 15 minutes.
fn load_average() -> Result<String> {
    let text = std::fs::read_to_string("/proc/loadavg")?;
    Ok(text.split(' ').take(3).collect::<Vec<_>>().join(", "))
}

async fn measure(
    subject: Subject,
    args: &Args,
    ground: &Ground,
    report: &mut Report,
) -> Result<()> {
    match subject {
        Subject::Small => {
            let ichor = existing(&args.ichor)?;
            let world = world(&ichor, &[]).await?;
            let measured = small::measure(&world, &ichor).await;
            report.add(small::table(&stop(world, measured).await?));
        }
        Subject::Readiness => faults(&existing(&args.ichor)?, report).await?,
        Subject::Admission => admission(ground, report).await?,
        Subject::Kinds => {
            let servers = [ground.ichor().await?, ground.peer(None).await?];
            let kinds = kinds::measure(ground, &servers, 4).await?;
            report.add(kinds::table(&kinds, "without an API server"));
        }
        Subject::Bodies => report.add(large::table(&large::measure(ground).await?)),
        Subject::Slow => {
            for table in crowded::tables(&crowded::measure(ground).await?) {
                report.add(table);
            }
        }
        Subject::Minting => report.add(mint::measure(ground).await?),
        Subject::Rendering => {
            for table in configurations::tables(&configurations::measure(ground).await?) {
                report.add(table);
            }
        }
        Subject::Discovery => {
            // The port is taken before other programs start, because they could use it for a connection.
            let silence = discovery::drop_packets(Ipv4Addr::UNSPECIFIED.into()).await?;
            let world = world(&existing(&args.ichor)?, &[]).await?;
            let measured = discovery::measure(&world, silence).await;
            report.add(discovery::table(&stop(world, measured).await?));
        }
        Subject::Operations => {
            let world = world(&existing(&args.ichor)?, operations::FLAGS).await?;
            let measured = operations::measure(&world).await;
            report.add(operations::table(&stop(world, measured).await?));
        }
        Subject::Live => {
            let world = world(&existing(&args.ichor)?, &[]).await?;
            let measured = live_admission(ground, &world, report).await;
            stop(world, measured).await?;
        }
        Subject::Controller => {
            let mut world = world(&existing(&args.ichor)?, &[]).await?;
            let measured = controller(&mut world, args.size, report).await;
            stop(world, measured).await?;
        }
        Subject::Upkeep => {
            let mut world = world(&existing(&args.ichor)?, &[]).await?;
            let measured = upkeep::measure(&mut world, args.nodes).await;
            report.add(upkeep::table(&stop(world, measured).await?));
        }
    }
    Ok(())
}

/// Both controllers run at the same time, because they mostly wait.
async fn faults(ichor: &Path, report: &mut Report) -> Result<()> {
    let measure = async |flags| {
        let world = world(ichor, flags).await?;
        let measured = readiness::measure(&world, ichor).await;
        stop(world, measured).await
    };
    let (with_check, without_check) = tokio::join!(
        Box::pin(measure(&[])),
        Box::pin(measure(readiness::WITHOUT_CHECK))
    );
    report.add(readiness::table(&with_check?, &without_check?));
    Ok(())
}

async fn admission(ground: &Ground, report: &mut Report) -> Result<()> {
    let servers = [
        ground.nothing().await?,
        ground.ichor().await?,
        ground.peer(None).await?,
    ];
    // The latencies of one webhook are sufficient. The mutating one needs only a few additional allocations.
    let both: [(&str, Rates); 2] = [
        (VALIDATE_MACHINERECLAIMS, half_of_each),
        (MUTATE_MACHINERECLAIMS, no_rates),
    ];
    for (path, rates) in both {
        let measured = interleaved(ground, &servers, &Load::of(path), rates).await?;
        report.admission(&format!("`{path}`, without an API server"), &measured);
    }
    Ok(())
}

async fn live_admission(ground: &Ground, world: &World, report: &mut Report) -> Result<()> {
    let _cluster = world
        .cluster(&ClusterSetup::with_talos_1_14(CLUSTER))
        .await?;
    let (measured, kinds) = live::measure(ground, world).await?;
    let title = format!("`{VALIDATE_MACHINERECLAIMS}`, with an API server");
    report.admission(&title, &measured);
    report.add(kinds::table(&kinds, "with an API server"));
    report.add(kinds::requests(&kinds));
    Ok(())
}

async fn controller(world: &mut World, size: scale::Size, report: &mut Report) -> Result<()> {
    let setup = ClusterSetup {
        orphans: confirm::ORPHANS,
        ..ClusterSetup::with_talos_1_14(CLUSTER)
    };
    let cluster = world.cluster(&setup).await?;
    report.confirmed(&confirm::measure(world, &cluster).await?);
    report.scale(&scale::measure(world, CLUSTER, size).await?);
    report.idle(&idle::measure(world, Duration::from_mins(1)).await?);
    Ok(())
}

/// Stops a world, so that it does not slow down the next part. Returns its measurement, and adds the log of the controller to an error.
async fn stop<T>(world: World, measured: Result<T>) -> Result<T> {
    let measured = measured.map_err(|error| world.controller.explain(&error));
    if let Err(error) = world.stop().await {
        eprintln!("the controller or its control plane did not stop: {error:#}");
    }
    measured
}

/// Starts a control plane and a controller with the default settings, except for the addresses of the simulated nodes and these flags.
async fn world(ichor: &Path, flags: &[&str]) -> Result<World> {
    let plane = ControlPlane::start_unaudited(KubernetesCa::generate()?).await?;
    let mut options = ControllerOptions::new(ichor, free_address()?);
    let common = ["--allow-local-addresses", "--log-filter=info"];
    let flags = common.into_iter().chain(flags.iter().copied());
    options.flags = flags.map(str::to_owned).collect();
    install(&plane.kubectl(), options.webhook.port()).await?;
    let controller = Controller::start(&plane, &options).await?;
    Ok(World {
        plane,
        controller,
        options,
    })
}

fn existing(path: &Path) -> Result<PathBuf> {
    path.canonicalize()
        .with_context(|| format!("{} is missing: `make bench` builds it", path.display()))
}

/// Prints the current measurement and the time to standard error.
struct Progress(Instant);

impl Progress {
    fn print(&self, what: &str) {
        eprintln!("== {:>3} s  {what}", self.0.elapsed().as_secs());
    }
}
