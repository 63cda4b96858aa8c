//! Reclaims an orphan, adopts a cluster and backs it up, and creates, changes and upgrades another one, with a real API server and simulated
//! Talos machines (`make demo`).
//!
//! With `DEMO_ONCE=1`, it is a test: after the last step, it checks its own length and the README's transcripts, and ends. Otherwise, everything
//! keeps running until Ctrl-C, for further commands of the user. `DEMO_WITHOUT_PAGE=1` accepts a binary that has no web UI;
//! `make demo` sets it if npm is missing.

mod adopt;
mod backup;
mod bad_change;
mod kubernetes;
mod new_cluster;
mod operations;
mod page;
mod person;
mod progress;
mod readme;
mod reclaim;
mod result;
mod step;
mod surroundings;
mod upkeep;

use anyhow::{Context, Result, ensure};
use ichor_ground::{Controller, ExistingCluster, World};
use ichor_simulator::Fleet;
use page::Page;
use person::Person;
use reclaim::LEFT_ORPHAN;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::ExitCode;
use std::time::{Duration, Instant};
use surroundings::Surroundings;
use tokio::signal::unix::{SignalKind, signal};

/// Exit code of a command that SIGINT ended, as in a shell.
const INTERRUPTED: u8 = 130;
/// The time that a machine needs to boot after the story, so that a person can watch an operation.
const WATCHABLE_BOOT: Duration = Duration::from_secs(12);

/// Maximum number of lines of the story.
const LINES_MAX: usize = 200;

#[tokio::main]
async fn main() -> ExitCode {
    if std::env::args_os().len() > 1 {
        let text = "ichor-demo takes no arguments. It runs until Ctrl-C, or with DEMO_ONCE=1 until its last step.";
        writeln!(std::io::stderr(), "{text}").ok();
        return ExitCode::from(2);
    }
    match run().await {
        Ok(code) => code,
        Err(Failure { what, remedy }) => {
            // A backtrace would not help the reader, who needs the failed step and its cause.
            let text = format!("\nThe demo failed: {what:#}\nWhat to do: {remedy}");
            writeln!(std::io::stderr(), "{text}").ok();
            ExitCode::FAILURE
        }
    }
}

/// A failed step and its remedy.
struct Failure {
    what: anyhow::Error,
    remedy: String,
}

impl Failure {
    /// Returns a failure before there are logs.
    fn before_start(what: anyhow::Error) -> Self {
        let remedy = "the text above names the cause. The demo needs free memory, disk space below /tmp, and free ports of 127.0.0.1";
        Self {
            what,
            remedy: remedy.to_owned(),
        }
    }

    /// Returns a failure while the controller runs, and keeps the logs.
    fn in_step(what: anyhow::Error, world: &World) -> Self {
        let remedy = match keep_logs(world.plane.folder()) {
            Ok(logs) => format!(
                "if the text above names no remedy, report it with the logs in {}",
                logs.display()
            ),
            Err(error) => format!("report it. The logs could not be kept: {error:#}"),
        };
        Self { what, remedy }
    }
}

async fn run() -> Result<ExitCode, Failure> {
    let start = Instant::now();
    // Once the control plane runs, `progress` ends a demo that is stuck.
    ichor_ground::wait::set_timeout(Duration::from_mins(30));
    let mut stop = pin!(stop_requested().map_err(Failure::before_start)?);
    print("Starting a Kubernetes control plane and Ichor's controller …");
    let ichor = sibling_program("ichor").map_err(Failure::before_start)?;
    let started = tokio::select! {
        started = async { tokio::try_join!(start_world(&ichor), Surroundings::start()) } => started,
        () = &mut stop => return Ok(ExitCode::from(INTERRUPTED)),
    };
    let (world, around) = started
        .context("a Kubernetes control plane with Ichor's controller did not start")
        .map_err(Failure::before_start)?;
    let ended = tokio::select! {
        ended = Box::pin(show(&world, &around, &ichor, start)) => ended.map(Some),
        stuck = progress::wait_until_stuck(&world.plane) => Err(stuck),
        never = around.serve_lab(&world.plane) => match never {},
        () = &mut stop => Ok(None),
    };
    let ended = match ended {
        Ok(Some(stage)) => {
            if !is_set("DEMO_ONCE") {
                stage.print_hints();
                tokio::select! {
                    () = stop => {}
                    never = around.serve_lab(&world.plane) => match never {},
                }
            }
            Ok(ExitCode::SUCCESS)
        }
        Ok(None) => Ok(ExitCode::from(INTERRUPTED)),
        Err(what) => Err(Failure::in_step(what, &world)),
    };
    let stopped = world.stop().await.and(around.stop().await);
    first_failure(ended, stopped.map_err(Failure::before_start))
}

/// Returns the result of the demo. A failed step is reported first, because it may also be the reason why the processes do not stop.
fn first_failure(
    steps: Result<ExitCode, Failure>,
    stopped: Result<(), Failure>,
) -> Result<ExitCode, Failure> {
    let code = steps?;
    stopped.map(|()| code)
}

/// Starts the control plane and the controller. The controller has shorter intervals than usual, and long time limits.
async fn start_world(ichor: &Path) -> Result<World> {
    let (plane, options) = World::without_controller(ichor).await?;
    let claims = backup::claims(&plane).display().to_string();
    let options = options
        .with_watching("500ms", "10m")
        .with("--backup-claims-dir", &claims)
        .with("--lease-duration", "11m")
        .with("--lease-renew-deadline", "10m")
        .with("--lock-duration", "12m")
        .with("--machine-probe-interval", "3s")
        .with("--machine-quiet-time", "500ms")
        .with("--operation-silence", "1s");
    let controller = Controller::start(&plane, &options).await?;
    Ok(World {
        plane,
        controller,
        options,
    })
}

/// What is left for the user at the end. The page and the machines run until this is dropped.
struct Stage {
    alice: Person,
    page: Page,
    _home: ExistingCluster,
    lab: ExistingCluster,
    edge: Fleet,
    prod: ExistingCluster,
}

/// Runs all parts of the demo.
async fn show(world: &World, around: &Surroundings, ichor: &Path, start: Instant) -> Result<Stage> {
    let alice = Person::administrator("alice", world, ichor).await?;
    let page = Page::serve(&alice, ichor).await?;
    let lab = adopt::start(&world.plane, &around.lab, "lab").await?;
    print(&format!(
        "Ready after {} s. Below, … means that only some lines of an output follow.",
        start.elapsed().as_secs()
    ));
    print_access(&alice, &page, &lab);

    let prod = reclaim::run(&alice, &world.plane, around).await?;
    let home = adopt::run(&alice, &world.plane).await?;
    around.give_factory(&alice, "home").await?;
    backup::run(&alice, &world.plane).await?;
    let edge = new_cluster::run(&alice, &world.plane, around).await?;
    upkeep::run(&alice, &world.plane, &edge).await?;
    bad_change::run(&alice, &edge).await?;
    operations::run(&alice, &edge).await?;
    result::run(&alice, &edge, &prod.fleet).await?;
    result::leave_a_fault(&alice, &home.fleet).await?;
    print(&format!("\nThe demo took {} s.", start.elapsed().as_secs()));
    if is_set("DEMO_ONCE") {
        let lines = progress::printed_lines();
        ensure!(
            lines <= LINES_MAX,
            "the story has {lines} lines; shorten it to {LINES_MAX}"
        );
        readme::check(&alice, &prod.fleet.node(LEFT_ORPHAN)?).await?;
    }
    for fleet in [&home.fleet, &lab.fleet, &edge, &prod.fleet] {
        for node in fleet.nodes() {
            node.delay_boots(WATCHABLE_BOOT);
        }
    }

    Ok(Stage {
        alice,
        page,
        _home: home,
        lab,
        edge,
        prod,
    })
}

/// Prints how the user can act as alice.
fn print_access(alice: &Person, page: &Page, lab: &ExistingCluster) {
    if let Some(link) = page.link() {
        print("\nWatch in the web UI. A link works once, and the next one then appears here:");
        print(&format!("  {link}"));
    }
    print(
        "\nIn another terminal, you can act as alice, who has the role ichor-admin. The talosconfig opens the cluster lab, which runs without Ichor:",
    );
    print(&format!("  export KUBECONFIG={}", alice.kubeconfig()));
    let talosconfig = lab.talosconfig();
    print(&format!("  export TALOSCONFIG={}", talosconfig.display()));
    print(&format!("  export PATH={}:$PATH", alice.path()));
}

impl Stage {
    /// Prints commands that the user can try.
    fn print_hints(&self) {
        print_access(&self.alice, &self.page, &self.lab);
        print("\nThen try these commands:");
        let suggest = |command: &str, purpose: &str| print(&format!("  {command:54} # {purpose}"));
        suggest("ichor status", "see what needs you, with the next steps");
        suggest(
            "ichor machine show home-worker-1",
            "find out why this machine is sick",
        );
        suggest(
            "ichor adopt --cluster lab",
            "let Ichor manage lab, without changing a machine",
        );
        if let Ok(orphan) = self.prod.fleet.node(LEFT_ORPHAN) {
            let reclaim = format!("ichor machine reclaim {} --cluster prod", orphan.address());
            suggest(&reclaim, "wipe the other orphan");
        }
        print("\nTo approve a machine, you need the fingerprint on its console:");
        let nodes = self.edge.nodes().iter().chain(self.prod.fleet.nodes());
        for node in nodes.filter(|node| node.in_maintenance()) {
            print(&format!("  {}   {}", node.address(), node.fingerprint()));
        }
        print("\nEverything keeps running until Ctrl-C.");
    }
}

/// Returns whether an environment variable is 1.
fn is_set(name: &str) -> bool {
    std::env::var_os(name).is_some_and(|value| value == "1")
}

/// Waits for SIGINT, SIGTERM or SIGHUP.
fn stop_requested() -> Result<impl Future<Output = ()>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hang_up = signal(SignalKind::hangup())?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hang_up.recv() => {}
        }
    })
}

/// Returns the path of a program that is built together with this one.
fn sibling_program(name: &str) -> Result<PathBuf> {
    let path = std::env::current_exe()?.with_file_name(name);
    ensure!(path.exists(), "{} is missing", path.display());
    Ok(path)
}

/// Copies the logs to a new folder, because theirs is deleted at the end of the demo.
fn keep_logs(folder: &Path) -> Result<PathBuf> {
    let all = ichor_ground::paths::target().join("demo");
    std::fs::create_dir_all(&all)?;
    let logs = tempfile::TempDir::with_prefix_in("logs-", all)?.keep();
    for name in ["controller.log", "control-plane.log"] {
        std::fs::copy(folder.join(name), logs.join(name))?;
    }
    Ok(logs)
}

fn print(text: &str) {
    progress::note_output(text.trim_end());
    // Errors are ignored, because a closed terminal must not interrupt the reset of a machine.
    writeln!(std::io::stdout(), "{}", text.trim_end()).ok();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_step_is_reported_before_other_failures() {
        let fail = |what: &'static str| Failure::before_start(anyhow::anyhow!(what));
        let shown = |steps, stopped| match first_failure(steps, stopped) {
            Ok(_) => String::new(),
            Err(failure) => failure.what.to_string(),
        };
        let done = || Ok(ExitCode::SUCCESS);
        assert_eq!(shown(Err(fail("step")), Err(fail("stop"))), "step");
        assert_eq!(shown(Err(fail("step")), Ok(())), "step");
        assert_eq!(shown(done(), Err(fail("stop"))), "stop");
        assert_eq!(shown(done(), Ok(())), "");
    }
}
