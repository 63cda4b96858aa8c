//! Measures how long five machines need to reboot into a patch, beside an earlier release of Ichor.

use crate::fleet::{self, CLUSTER};
use crate::rollout::{operation, require_reboots, runs_patch};
use crate::scale::restart;
use crate::upkeep::{all_report, converged};
use anyhow::{Context as _, Result, ensure};
use ichor_core::OperationExt as _;
use ichor_crds::conditions::machine::REBOOT_REQUIRED;
use ichor_crds::{OperationPhase, TalosOperation};
use ichor_ground::World;
use ichor_ground::controller::NAMESPACE;
use ichor_simulator::Fleet;
use kube::Api;
use kube::api::ListParams;
use serde_json::json;
use std::io::Write as _;
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Three control planes and two workers.
const MACHINES: u16 = 5;
/// Time that is added to each boot.
const BOOT: Duration = Duration::from_mins(1);
/// The default intervals of the controller, in seconds.
const INTERVALS: [(&str, u64); 7] = [
    ("--machine-probe-interval", 120),
    ("--machine-quiet-time", 15),
    ("--machine-readiness-interval", 10),
    ("--machine-settle-time", 60),
    ("--machine-watch-interval", 5),
    ("--operation-watch-interval", 5),
    ("--recheck-interval", 30),
];
/// Interval at which the progress is looked at.
const POLL: Duration = Duration::from_millis(250);
/// Maximum duration of a rolling reboot.
const TIMEOUT: Duration = Duration::from_mins(30);

/// Arguments of the measurement.
#[derive(clap::Args)]
pub struct Args {
    /// The program to measure.
    #[arg(long)]
    ichor: PathBuf,
    /// The program of the earlier release.
    #[arg(long)]
    peer: PathBuf,
    /// The folder `crds/yaml` of the earlier release.
    #[arg(long)]
    peer_crds: PathBuf,
    /// Divisor of the boot time and of the controller's default intervals.
    #[arg(long, default_value = "6")]
    speedup: NonZeroU32,
}

/// A controller and its machines.
struct Side {
    world: World,
    fleet: Fleet,
}

/// Runs both programs at the same time, so that other load slows them alike, and prints a table.
pub async fn run(args: Args) -> Result<()> {
    let speedup = args.speedup.get();
    let (ichor, peer) = tokio::try_join!(
        Side::start(&args.ichor, None, speedup),
        Side::start(&args.peer, Some(&args.peer_crds), speedup),
    )?;
    let compared = compare(&ichor, &peer).await;
    ichor.world.stop().await?;
    peer.world.stop().await?;
    compared
}

async fn compare(ichor: &Side, peer: &Side) -> Result<()> {
    writeln!(
        std::io::stdout(),
        "| time | Ichor | peer | ratio |\n|---|---|---|---|"
    )?;
    let (ours, theirs) = tokio::try_join!(ichor.on_request(), peer.on_request())?;
    print_row("on request, from the edit", ours.total, theirs.total)?;
    print_row("its operation alone", ours.operation, theirs.operation)?;
    let (ours, theirs) = tokio::try_join!(ichor.by_policy(), peer.by_policy())?;
    print_row("by the policy, from the edit", ours, theirs)
}

fn print_row(what: &str, ours: Duration, theirs: Duration) -> Result<()> {
    Ok(writeln!(
        std::io::stdout(),
        "| {what} | {:.1} s | {:.1} s | {:.2} |",
        ours.as_secs_f64(),
        theirs.as_secs_f64(),
        ours.div_duration_f64(theirs)
    )?)
}

/// The times of a rolling reboot that a person requests.
struct Requested {
    /// From the edit of the patch.
    total: Duration,
    /// From the creation of the operation.
    operation: Duration,
}

impl Side {
    async fn start(program: &Path, crds: Option<&Path>, speedup: u32) -> Result<Self> {
        let mut world = World::start_unaudited(program).await?;
        if let Some(crds) = crds {
            let crds = crds.to_str().context("a path that is UTF-8")?;
            let apply = ["apply", "--validate=false", "--kustomize", crds];
            world.plane.kubectl().run(&apply).await?;
        }
        for (flag, seconds) in INTERVALS {
            let interval = Duration::from_secs(seconds) / speedup;
            let interval = format!("{}ms", interval.as_millis());
            world.options = world.options.clone().with(flag, &interval);
        }
        restart(&mut world).await?;
        let (fleet, objects) = fleet::start(&world.plane, MACHINES).await?;
        for node in fleet.nodes() {
            node.delay_boots(BOOT / speedup);
        }
        objects.create(&world.plane).await?;
        converged(&world.controller, MACHINES).await?;
        Ok(Self { world, fleet })
    }

    /// Edits the patch, and requests the reboots as soon as all machines require one.
    async fn on_request(&self) -> Result<Requested> {
        const NAME: &str = "requested";
        let world = &self.world;
        let begin = Instant::now();
        require_reboots(world, NAME).await?;
        until("all machines to require a reboot", async || {
            all_report(&world.controller, MACHINES, REBOOT_REQUIRED).await
        })
        .await?;
        let created = Instant::now();
        let spec = json!({"kind": "reboot", "rollingReboot": {"onlyRequired": true}});
        world.plane.kubectl().create(&operation(NAME, spec)).await?;
        self.finished(NAME).await?;
        Ok(Requested {
            total: begin.elapsed(),
            operation: created.elapsed(),
        })
    }

    /// Edits the patch under `rebootPolicy: rolling`. Returns the time from the edit.
    async fn by_policy(&self) -> Result<Duration> {
        const VALUE: &str = "automatic";
        let policy = json!({"spec": {"rebootPolicy": "rolling"}});
        let kubectl = self.world.plane.kubectl();
        let changed = kubectl.merge("taloscluster", CLUSTER, &policy, &[]).await?;
        ensure!(changed.ok, "set the reboot policy: {}", changed.err);
        converged(&self.world.controller, MACHINES).await?;
        let begin = Instant::now();
        require_reboots(&self.world, VALUE).await?;
        self.finished(VALUE).await?;
        Ok(begin.elapsed())
    }

    /// Waits until all machines run the patch with this value, and all operations are completed.
    async fn finished(&self, value: &str) -> Result<()> {
        let client = self.world.plane.client().await?;
        let api: Api<TalosOperation> = Api::namespaced(client, NAMESPACE);
        let nodes = self.fleet.nodes();
        until("the rolling reboot to complete", async || {
            if !nodes.iter().all(|node| runs_patch(node, value)) {
                return Ok(false);
            }
            let operations = api.list(&ListParams::default()).await?;
            Ok(operations
                .iter()
                .all(|operation| operation.phase() == Some(OperationPhase::Completed)))
        })
        .await
    }
}

/// Waits for a condition. Unlike `eventually`, it keeps its interval, which would otherwise be part of the result.
async fn until(what: &str, is_so: impl AsyncFn() -> Result<bool>) -> Result<()> {
    let begin = Instant::now();
    while !is_so().await? {
        ensure!(begin.elapsed() < TIMEOUT, "waited {TIMEOUT:?} for {what}");
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}
