//! The crash matrix of reclaims, discovery, provisioning, corrections, reboots and operations [survive-every-crash-point]. The controller is a
//! process. An interceptor can hold its requests to the API server, and the simulator can hold its calls to Talos nodes. Every write and call of
//! a recorded run is a crash point, so new ones are added without changes here. Before and after each point, the process is killed, or stopped
//! until another replica has the lease and then continued. The result must always be valid [at-most-once]: at most one reset of a machine, one
//! first configuration and one reboot on a boot, one Bootstrap in an attempt, and one request of each kind for a machine in an attempt of an
//! operation. If one of them was lost, a condition says what a person can do, and this must work.
//!
//! `make test-more` runs a sample, which includes a point at a call or a record of each scenario except `CancelledReboot` and `EtcdCa`.
//! `make crash` runs all points. Variables:
//!
//! - `ICHOR_CRASH_SCENARIOS` selects the scenarios whose name contains it, such as `Upgrade`. Separate several texts with `|`.
//! - `ICHOR_CRASH_POINTS` is `all`, `calls` for the calls that change a machine and their records, or such texts for the descriptions of points.
//!   With `calls:Kill`, the description of such a call or record must also contain `Kill`.
//! - `ICHOR_CRASH_PROGRAM` is the path of another build of Ichor, and `ICHOR_CRASH_RUNNERS` the number of control planes.

pub mod calls;
mod cancelled;
mod interruption;
mod new_machine;
mod objects;
mod operation;
pub mod points;
mod reclaim;
mod target;
mod upkeep;
mod work;

use crate::common;
use anyhow::{Context as _, Result, bail, ensure};
use cancelled::CancelledReboot;
use futures::future::try_join_all;
use ichor_crds::OperationKind;
use ichor_ground::pki::KubernetesCa;
use ichor_ground::{ControlPlane, Kubectl, Replica, Replicas, ensure_eq};
use ichor_simulator::NodeHandle;
use interruption::with_leader;
use new_machine::NewMachine;
use operation::Operation;
use points::{Point, Scenario};
use reclaim::Reclaim;
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;
use tokio::sync::OnceCell;
use upkeep::Upkeep;
use work::{End, Work, clean_up};

/// The scenarios besides those in the tables of [`calls`].
const SCENARIOS: [Scenario; 8] = [
    Scenario::Worker,
    Scenario::ControlPlane,
    Scenario::Busy,
    Scenario::Discovery,
    Scenario::FirstControlPlane,
    Scenario::SecondControlPlane,
    Scenario::Drift,
    Scenario::Try,
];
/// The usual number of controllers. They run in parallel, because most of the time is spent waiting for a lease.
const RUNNERS: usize = 3;
/// The claim of the backups. It is a folder beside the control plane.
const CLAIM: &str = "snapshots";
/// Number of attempts to reach a point that every run has. On a busy machine, the process may lose its lease before that point.
const TRIES: usize = 3;

/// Leases for the runs with an interruption, which wait until they expire. If a leader loses one by accident, another leader is started.
const SHORT_LEASES: [(&str, &str); 3] = [
    ("--lease-duration", "5s"),
    ("--lease-renew-deadline", "4s"),
    ("--lock-duration", "6s"),
];
/// Leases for the runs that find the points. Their only leader must survive a pause of a busy machine.
const RECORDING_LEASES: [(&str, &str); 3] = [
    ("--lease-duration", "24s"),
    ("--lease-renew-deadline", "22s"),
    ("--lock-duration", "25s"),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn work_that_is_interrupted_at_any_point_sends_each_call_at_most_once() -> Result<()> {
    let wanted = std::env::var("ICHOR_CRASH_POINTS").ok();
    let scenarios = scenarios(wanted.is_none())?;
    let runners = std::env::var("ICHOR_CRASH_RUNNERS").map_or(Ok(RUNNERS), |text| text.parse());
    let runners = runners.ok().filter(|number| *number > 0);
    let number = runners.context("ICHOR_CRASH_RUNNERS must be a number from 1")?;
    let managed = Arc::default();
    let starts = (0..number).map(|_| Runner::start(&managed, &RECORDING_LEASES));
    let mut runners = try_join_all(starts).await?;
    let recorded = runners.iter_mut().enumerate().map(|(first, runner)| {
        let own = scenarios.iter().skip(first).step_by(number);
        runner.record(own.copied())
    });
    let points = try_join_all(recorded).await?.concat();
    let is_chosen = |point: &Point| match wanted.as_deref() {
        None => point.is_important() || point.is_sampled(),
        Some("all") => true,
        Some("calls") => point.must_be_reached(),
        Some(texts) => match texts.strip_prefix("calls:") {
            Some(texts) => point.must_be_reached() && contains_any(&point.to_string(), texts),
            None => contains_any(&point.to_string(), texts),
        },
    };
    let chosen: Vec<&Point> = points.iter().filter(|point| is_chosen(point)).collect();

    ensure!(
        !chosen.is_empty(),
        "ICHOR_CRASH_POINTS selects no point. Use all, calls, or a part of a description such as {:?}",
        points[0].to_string()
    );
    for scenario in scenarios {
        let is_covered = |point: &&Point| point.scenario == scenario && point.must_be_reached();
        let is_covered = wanted.is_some() || chosen.iter().any(is_covered);
        ensure!(is_covered, "the sample has no call of {scenario:?}");
    }

    let queue = Queue {
        points: Mutex::new(chosen.iter().copied().enumerate()),
        number: chosen.len(),
        begun: Instant::now(),
    };
    let results = runners
        .into_iter()
        .map(|runner| Box::pin(runner.run_points(&queue)));
    let results = try_join_all(results).await?;
    let missed: Vec<_> = results.iter().flat_map(|it| &it.missed).collect();
    let failed: Vec<_> = results.iter().flat_map(|it| &it.failed).collect();
    // Unlike println, this is shown even if the test passes.
    let (all, run) = (points.len(), chosen.len());
    let summary = format!("\ncrash points: {all}, run: {run}, not reached: {missed:#?}\n");
    std::io::stderr().write_all(summary.as_bytes())?;
    ensure!(failed.is_empty(), "these points failed: {failed:#?}");
    // The number of readings of a booting machine varies between runs, so the last points may not exist.
    ensure!(
        missed.len() * 5 <= chosen.len(),
        "too many points were not reached: {missed:#?}"
    );
    Ok(())
}

/// Returns the scenarios that `ICHOR_CRASH_SCENARIOS` selects, by default all.
fn scenarios(is_sample: bool) -> Result<Vec<Scenario>> {
    let mut all = SCENARIOS.to_vec();
    // Each of their runs needs two boots or six restarts, which is too slow for the sample.
    if !is_sample {
        all.extend([Scenario::CancelledReboot, Scenario::EtcdCa]);
    }
    for (scenario, _) in calls::recorded() {
        if !all.contains(&scenario) {
            all.push(scenario);
        }
    }
    let texts = std::env::var("ICHOR_CRASH_SCENARIOS").unwrap_or_default();
    let mut selected = all.clone();
    selected.retain(|scenario| contains_any(&format!("{scenario:?}"), &texts));
    ensure!(
        !selected.is_empty(),
        "ICHOR_CRASH_SCENARIOS selects none of {all:?}"
    );
    Ok(selected)
}

fn contains_any(description: &str, texts: &str) -> bool {
    texts.split('|').any(|text| description.contains(text))
}

/// The points that no runner has taken yet.
struct Queue<I> {
    points: Mutex<I>,
    number: usize,
    begun: Instant,
}

/// The points of a runner that did not pass.
#[derive(Default)]
struct Results {
    /// Those that were not reached.
    missed: Vec<String>,
    failed: Vec<String>,
}

/// The control planes in which a runner works.
struct Planes {
    replicas: Replicas,
    alice: Kubectl,
    /// The Kubernetes API of the clusters that Ichor manages from outside. All runners share it.
    managed: Arc<OnceCell<ControlPlane>>,
}

impl Planes {
    async fn managed(&self) -> Result<&ControlPlane> {
        let start = async || ControlPlane::start_unaudited(KubernetesCa::generate()?).await;
        self.managed.get_or_try_init(start).await
    }
}

/// A control plane whose leader is interrupted at one point after the other.
struct Runner {
    planes: Planes,
    leader: Replica,
}

impl Runner {
    async fn start(managed: &Arc<OnceCell<ControlPlane>>, leases: &[(&str, &str)]) -> Result<Self> {
        let program = std::env::var_os("ICHOR_CRASH_PROGRAM").map(PathBuf::from);
        let mut replicas = Replicas::start(program.as_deref().unwrap_or(common::ichor())).await?;
        let claims = replicas.plane.folder().join("claims");
        std::fs::create_dir_all(claims.join(CLAIM))?;
        let options = replicas.options.clone();
        replicas.options = options
            .with("--backup-claims-dir", &claims.display().to_string())
            .with_all(leases)
            .with("--reclaim-overdue", "20s")
            .with("--machine-watch-interval", "2s")
            .with("--machine-try-timeout", "12s")
            .with("--machine-try-delay", "1s")
            // Longer than a takeover. Otherwise, a call that is still being sent would be reported as lost.
            .with("--reclaim-observe-timeout", "12s")
            .with("--machine-observe-timeout", "12s")
            .with("--machine-bootstrap-timeout", "12s")
            .with("--operation-watch-interval", "2s")
            .with("--operation-observe-timeout", "12s")
            .with("--operation-workers-timeout", "12s")
            .with("--operation-silence", "1s")
            // Other requests wait for the lock of a deleted operation for longer than this.
            .with("--operation-return-timeout", "20s");
        Ok(Self {
            leader: replicas.replica().await?,
            planes: Planes {
                alice: replicas.operator("alice").await?,
                managed: Arc::clone(managed),
                replicas,
            },
        })
    }

    /// Returns the points of runs without interruptions. Afterwards, the leader has short leases.
    async fn record(&mut self, scenarios: impl Iterator<Item = Scenario>) -> Result<Vec<Point>> {
        let mut points = Vec::new();
        for scenario in scenarios {
            let recorded = async {
                let work = prepare(&self.planes, scenario, false).await?;
                begin(work.as_ref(), &self.leader).await?;
                let end = work.run().await?;
                ensure_eq!(end, End::Done);
                work.check(end).await?;
                let writes = points::writes(&self.leader.interceptor);
                points.extend(points::of(scenario, &writes, &work.calls())?);
                clean_up(work, &self.planes).await
            };
            let recorded = Box::pin(recorded).await;
            recorded.with_context(|| format!("{scenario:?} without an interruption"))?;
        }
        let replicas = &mut self.planes.replicas;
        replicas.terminate(&mut self.leader).await?;
        replicas.options = replicas.options.clone().with_all(&SHORT_LEASES);
        self.leader = replicas.replica().await?;
        Ok(points)
    }

    /// Runs points until none are left. After a failure, the others run on a new control plane, so that a long run finds all failures.
    async fn run_points<'a, I>(mut self, queue: &Queue<I>) -> Result<Results>
    where
        I: Iterator<Item = (usize, &'a Point)>,
    {
        let mut results = Results::default();
        let managed = Arc::clone(&self.planes.managed);
        let next = || {
            let mut points = queue.points.lock().unwrap_or_else(PoisonError::into_inner);
            points.next()
        };
        while let Some((number, point)) = next() {
            let outcome = Box::pin(self.run_point(point)).await;
            let seconds = queue.begun.elapsed().as_secs();
            print!("{:>4}/{} ({seconds} s) {point}: ", number + 1, queue.number);
            self = match outcome {
                Ok((runner, Some(end))) => {
                    println!("{end:?}");
                    runner
                }
                Ok((runner, None)) => {
                    println!("not reached");
                    results.missed.push(point.to_string());
                    runner
                }
                Err(error) => {
                    println!("FAILED: {error:#}");
                    results.failed.push(point.to_string());
                    Self::start(&managed, &SHORT_LEASES).await?
                }
            };
        }
        Ok(results)
    }

    /// Returns the end after an interruption at the point; `None` if this run had no such point.
    async fn run_point(mut self, point: &Point) -> Result<(Self, Option<End>)> {
        for _ in 0..TRIES {
            let (reached, end);
            let outcome = Box::pin(run(&self.planes, self.leader, point));
            (self.leader, reached, end) = outcome.await?;
            if reached || !point.must_be_reached() {
                return Ok((self, reached.then_some(end)));
            }
        }
        bail!("the point was not reached in {TRIES} runs")
    }
}

/// Runs one point. Returns the new leader, whether the point was reached, and the end.
async fn run(planes: &Planes, leader: Replica, point: &Point) -> Result<(Replica, bool, End)> {
    let replicas = &planes.replicas;
    let preparing = prepare(planes, point.scenario, point.withholds_call());
    let (leader, work) = Box::pin(with_leader(replicas, leader, preparing)).await?;
    begin(work.as_ref(), &leader).await?;
    let outcome = Box::pin(interruption::run(replicas, work.as_ref(), leader, point)).await?;
    work.check(outcome.end).await?;
    let mut leader = outcome.leader;
    if let End::Lost(reason) = outcome.end {
        let again = work.start_again(reason);
        (leader, ()) = Box::pin(with_leader(replicas, leader, again)).await?;
    }
    let cleaning = clean_up(work, planes);
    (leader, ()) = Box::pin(with_leader(replicas, leader, cleaning)).await?;
    Ok((leader, outcome.reached, outcome.end))
}

/// Starts the machines of a scenario, and waits until the controller has nothing to do for them.
async fn prepare(planes: &Planes, scenario: Scenario, is_withheld: bool) -> Result<Box<dyn Work>> {
    static NUMBER: AtomicUsize = AtomicUsize::new(0);
    let name = format!("crash-{}", NUMBER.fetch_add(1, Ordering::SeqCst));
    let replicas = &planes.replicas;
    let operation = |kind| {
        Box::pin(Operation::prepare(
            planes,
            scenario,
            kind,
            &name,
            is_withheld,
        ))
    };
    Ok(match scenario {
        Scenario::Worker | Scenario::ControlPlane | Scenario::Busy => {
            Box::new(Reclaim::prepare(replicas, &planes.alice, scenario, &name).await?)
        }
        Scenario::Discovery | Scenario::FirstControlPlane | Scenario::SecondControlPlane => {
            Box::new(NewMachine::prepare(replicas, scenario, &name).await?)
        }
        Scenario::Drift | Scenario::Reboot | Scenario::Try => {
            Box::new(Upkeep::prepare(replicas, scenario, &name).await?)
        }
        Scenario::CancelledReboot => {
            Box::new(Box::pin(CancelledReboot::prepare(replicas, &name)).await?)
        }
        Scenario::Operation(kind) => Box::new(operation(kind).await?),
        Scenario::OlderUpgrade => Box::new(operation(OperationKind::TalosUpgrade).await?),
        Scenario::Deadline => Box::new(operation(OperationKind::Shutdown).await?),
        Scenario::EtcdCa => Box::new(operation(OperationKind::CaRotation).await?),
        Scenario::SilentMember => Box::new(operation(OperationKind::Remove).await?),
    })
}

/// Forgets the calls and writes of the preparation.
async fn begin(work: &dyn Work, leader: &Replica) -> Result<()> {
    leader.leads().await?;
    let nodes = work.fleet().nodes();
    nodes.iter().for_each(NodeHandle::forget_calls);
    leader.interceptor.set(None);
    Ok(())
}
