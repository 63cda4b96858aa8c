//! Measures Ichor and its peers in one run [measure-beside-peers]. The figures are printed and written to `target/bench/report.md`. No
//! limits are checked, because the figures depend on the machine.
//!
//! One binary has all roles. It controls the run, and starts itself as a server under load (`serve`) and as the load generator (`load`),
//! each pinned to its own core.

mod admission;
mod adopt;
mod audit;
mod backup;
mod commands;
mod configurations;
mod confirm;
mod connect;
mod cores;
mod crowded;
mod diff;
mod discovery;
mod figures;
mod fleet;
mod generate;
mod history;
mod hold;
mod idle;
mod kinds;
mod large;
mod live;
mod load;
mod mint;
mod operations;
mod page;
mod process;
mod readiness;
mod reboots;
mod report;
mod review;
mod rollout;
mod run;
mod scale;
mod serve;
mod slow;
mod small;
mod upkeep;
mod volumes;

use clap::Parser;
use mimalloc::MiMalloc;

/// The allocator of `ichor`.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

#[derive(Parser)]
#[command(about = "Measures Ichor beside its peers")]
enum Part {
    /// Measure everything and write the report.
    Run(run::Args),
    /// Adopt clusters of several sizes, and print the time and the memory.
    Adopt(adopt::Args),
    /// Back up etcd of several sizes beside talosctl, zstd, age and curl, and print the time and the memory.
    Backup(backup::Args),
    /// Run each command that reads objects or files with ten times the machines and the patches, and print the times.
    Commands(commands::Args),
    /// Preview a commit for clusters of several sizes beside `config validate`, and print the times.
    Diff(diff::Args),
    /// Render one machine beside `talosctl gen config`, and print the times.
    Generate(generate::Args),
    /// Reboot clusters of several sizes, and print the time, the memory and the writes.
    Rollout(rollout::Args),
    /// Reboot five machines into a patch beside an earlier release, and print the times.
    Reboots(reboots::Args),
    /// List a full history beside kubectl, and print the times and the memory of the controller.
    History(history::Args),
    /// Plan a wipe in a cluster with many volumes, and print the time and the memory.
    Volumes(volumes::Args),
    /// Open the web page with many machines, and print the time and the memory.
    Page(page::Args),
    /// Serve admission reviews until standard input ends.
    Serve(serve::Args),
    /// Send admission reviews and print how they were answered.
    Load(load::Args),
    /// Send large bodies and print how they were answered.
    Large(large::Args),
    /// Hold connections as slow clients and print the results.
    Hold(hold::Args),
    /// Mint client certificates, dial a server, and print the rates.
    Mint(mint::Args),
    /// Render machine configurations and print how many there were.
    Render(configurations::Args),
    /// Compare two long machine configurations and print the memory that this needs.
    Compare,
}

fn main() -> anyhow::Result<()> {
    ichor_ground::control_plane::run_at_full_speed();
    // Measured processes use one thread, because they have one core. The main process controls the others and two control planes.
    match Part::parse() {
        Part::Serve(args) => one_thread()?.block_on(serve::serve(args)),
        Part::Load(args) => one_thread()?.block_on(load::load(args)),
        Part::Large(args) => one_thread()?.block_on(large::send(args)),
        Part::Hold(args) => one_thread()?.block_on(hold::hold(args)),
        Part::Mint(args) => mint::mint(&args, &one_thread()?),
        Part::Render(args) => configurations::render(&args),
        Part::Diff(args) => diff::run(&args),
        Part::Generate(args) => generate::run(&args),
        Part::Compare => configurations::compare(),
        Part::Rollout(args) => tokio::runtime::Runtime::new()?.block_on(rollout::run(args)),
        Part::Reboots(args) => tokio::runtime::Runtime::new()?.block_on(reboots::run(args)),
        Part::History(args) => tokio::runtime::Runtime::new()?.block_on(history::run(args)),
        Part::Volumes(args) => tokio::runtime::Runtime::new()?.block_on(volumes::run(args)),
        Part::Page(args) => tokio::runtime::Runtime::new()?.block_on(page::run(args)),
        Part::Backup(args) => tokio::runtime::Runtime::new()?.block_on(backup::run(args)),
        Part::Commands(args) => tokio::runtime::Runtime::new()?.block_on(commands::run(args)),
        Part::Adopt(args) => tokio::runtime::Runtime::new()?.block_on(adopt::run(args)),
        Part::Run(args) => tokio::runtime::Runtime::new()?.block_on(run::run(args)),
    }
}

fn one_thread() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
}
