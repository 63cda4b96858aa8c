//! Attacks the release build with the memory limit of the chart, 256 MiB (docs/development/threat-model.md, "Denial of service"). `make limits`
//! runs these tests. `cargo test` ignores them, because they need that build and exclusive use of the machine.
//!
//! During each attack, the process keeps running and keeps its lease (5 s, renewed within 3 s), and its peak memory is below 200 MiB. Other
//! requests are reviews and `/livez`, each on a new connection. 99% of them succeed. Their times are printed, because they depend on
//! the machine.
//!
//! `ICHOR_LIMITS_BINARY` sets the path of another binary, for example of an older version.

mod attack;
mod memory;
mod probe;

use anyhow::{Context, Result, ensure};
use attack::{EndlessServer, Post};
use hyper::body::Bytes;
use ichor_ground::controller::{NAMESPACE, install, tail};
use ichor_ground::handshake::TlsSettings;
use ichor_ground::pki::KubernetesCa;
use ichor_ground::{
    ClusterSetup, ControlPlane, Controller, ControllerOptions, GroundCluster, Request, eventually,
};
use ichor_simulator::{Action, Fault, NodeHandle};
use k8s_openapi::api::admissionregistration::v1::ValidatingWebhookConfiguration;
use k8s_openapi::api::coordination::v1::Lease;
use kube::Api;
use memory::MemoryLimit;
use probe::Latencies;
use serde_json::json;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// A lease that the controller loses if an attack delays its renewal for a few seconds.
const STRICT_LEASE: [(&str, &str); 3] = [
    ("--lease-duration", "5s"),
    ("--lease-renew-deadline", "3s"),
    ("--lease-retry", "500ms"),
];

/// Maximum memory of the process.
const MEMORY: u64 = 200 << 20;
/// Duration of an attack. It is longer than two leases.
const DURATION: Duration = Duration::from_secs(12);
/// Number of parallel attackers.
const ATTACKERS: u8 = 10;
/// Connections with half-sent data per attacker.
const HALF_SENT: usize = 1_300;

/// A controller with a memory limit.
struct Target {
    // Fields are dropped in this order, because the cgroup can only be removed after its process has ended.
    controller: Controller,
    limit: MemoryLimit,
    plane: ControlPlane,
    options: ControllerOptions,
    tls: TlsSettings,
}

/// Measurements during an attack.
#[derive(Debug)]
struct Figures {
    attack: String,
    attempts: u64,
    peak: u64,
    reviews: Latencies,
    livez: Latencies,
}

impl Target {
    async fn start(name: &str, descriptors: u32) -> Result<Self> {
        let plane = ControlPlane::start_unaudited(KubernetesCa::generate()?).await?;
        let limit = MemoryLimit::around(&binary()?, descriptors, plane.folder(), name)?;
        println!("limit: {}, {descriptors} descriptors", limit.name());
        let webhook = ichor_ground::controller::free_address()?;
        let options = ControllerOptions::new(&limit.program, webhook)
            .with_all(&STRICT_LEASE)
            .with("--log-filter", "info");
        install(&plane.kubectl(), webhook.port()).await?;
        let controller = Controller::start(&plane, &options).await?;
        eventually("the controller to become leader", async || {
            Ok(controller.leads().await?.then_some(()))
        })
        .await?;
        let tls = TlsSettings {
            bundle: bundle(&plane).await?,
            ..TlsSettings::default()
        };
        Ok(Self {
            controller,
            limit,
            plane,
            options,
            tls,
        })
    }

    /// Runs an attack and other requests at the same time, and checks the measurements. Each attacker returns its number of attempts.
    async fn run_attack(
        &mut self,
        attack: &str,
        attackers: impl FnOnce(&CancellationToken) -> JoinSet<Result<u64>>,
    ) -> Result<Figures> {
        let lease = self.lease().await?;
        let stop = CancellationToken::new();
        let (webhook, admin) = (self.options.webhook, self.controller.admin());
        let mut attackers = attackers(&stop);
        let reviews = tokio::spawn(probe::reviews(webhook, self.tls.clone(), stop.clone()));
        let livez = tokio::spawn(probe::livez(admin, stop.clone()));
        tokio::time::sleep(DURATION).await;
        stop.cancel();
        let mut attempts = 0;
        while let Some(done) = attackers.join_next().await {
            attempts += done??;
        }
        let (reviews, livez) = (reviews.await?, livez.await?);
        if let Some(status) = self.controller.ended()? {
            let log = tail(&self.controller.log());
            anyhow::bail!("{attack}: the process ended ({status}):\n{log}");
        }
        let figures = Figures {
            attack: attack.to_owned(),
            attempts,
            peak: self.limit.peak(self.controller.pid()?)?,
            reviews,
            livez,
        };
        println!("{}", figures.row());
        let now = self.lease().await?;
        ensure!(
            now == lease,
            "{attack}: the lease changed from {lease:?} to {now:?}"
        );
        figures.check()?;
        Ok(figures)
    }

    /// Returns the holder of the lease and the number of its transitions.
    async fn lease(&self) -> Result<(Option<String>, Option<i32>)> {
        let leases: Api<Lease> = Api::namespaced(self.plane.client().await?, NAMESPACE);
        let spec = leases
            .get("ichor-controller")
            .await?
            .spec
            .context("a spec")?;
        Ok((spec.holder_identity, spec.lease_transitions))
    }
}

/// Starts this number of attackers that post these reviews in turn.
fn posts(
    count: u8,
    what: &[Post],
    webhook: SocketAddr,
    tls: &TlsSettings,
    stop: &CancellationToken,
) -> JoinSet<Result<u64>> {
    let mut attackers = JoinSet::new();
    for what in what.iter().cycle().take(usize::from(count)).cloned() {
        let sent = attack::posts(webhook, tls.clone(), what, stop.clone());
        attackers.spawn(async move { Ok(sent.await) });
    }
    attackers
}

fn half_sent(target: SocketAddr, half: &Bytes, stop: &CancellationToken) -> JoinSet<Result<u64>> {
    let mut attackers = JoinSet::new();
    for client in 1..=ATTACKERS {
        let opened = attack::half_sent(target, half.clone(), client, HALF_SENT, stop.clone());
        attackers.spawn(async move { Ok(opened.await) });
    }
    attackers
}

impl Figures {
    /// Returns a row for the table in docs/development/threat-model.md.
    fn row(&self) -> String {
        format!(
            "| {} | {} | {} MiB | {} ms of {} | {} ms of {} |",
            self.attack,
            self.attempts,
            self.peak >> 20,
            self.reviews.p99().as_millis(),
            self.reviews.len(),
            self.livez.p99().as_millis(),
            self.livez.len(),
        )
    }

    fn check(&self) -> Result<()> {
        let (attack, peak) = (&self.attack, self.peak >> 20);
        ensure!(
            self.peak < MEMORY,
            "{attack}: the peak memory is {peak} MiB"
        );
        for (what, seen) in [("reviews", &self.reviews), ("/livez", &self.livez)] {
            ensure!(seen.len() > 0, "{attack}: no request to {what} ended");
            let (failed, all) = (seen.failures(), seen.len());
            ensure!(
                failed.len() * 100 <= all,
                "{attack}: of {all} requests to {what}, these failed: {failed:?}"
            );
        }
        Ok(())
    }
}

/// Returns the path of the release build.
fn binary() -> Result<PathBuf> {
    let built = ichor_ground::paths::workspace().join("target/release/ichor");
    let binary = std::env::var_os("ICHOR_LIMITS_BINARY").map_or(built, PathBuf::from);
    ensure!(
        binary.is_file(),
        "{} is missing: run \"make limits\" to build it",
        binary.display()
    );
    Ok(binary)
}

/// Returns the CAs with which the API server verifies the webhook.
async fn bundle(plane: &ControlPlane) -> Result<Vec<u8>> {
    let configs: Api<ValidatingWebhookConfiguration> = Api::all(plane.client().await?);
    let webhooks = configs.get("ichor").await?.webhooks.unwrap_or_default();
    let first = webhooks.into_iter().next().context("a webhook")?;
    Ok(first.client_config.ca_bundle.context("a caBundle")?.0)
}

/// Raises the file descriptor limit of this process, which opens 13,000 connections.
fn raise_descriptors() -> Result<()> {
    let pid = std::process::id().to_string();
    let hard = std::process::Command::new("sh")
        .args(["-c", "ulimit -Hn"])
        .output()?;
    let hard = String::from_utf8(hard.stdout)?;
    let limit = format!("--nofile={}:", hard.trim());
    let raised = std::process::Command::new("prlimit")
        .args(["--pid", &pid, &limit])
        .status()?;
    ensure!(
        raised.success(),
        "prlimit (util-linux) cannot raise the file descriptor limit of the test"
    );
    Ok(())
}

/// The attacks run one after the other, with exclusive use of the machine.
static ALONE: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the release build and an idle machine: make limits"]
async fn expensive_and_large_reviews() -> Result<()> {
    let _alone = ALONE.lock().await;
    let mut target = Target::start("reviews", 1_024).await?;
    // A patch is checked against the contract of its cluster, or against every contract if the cluster does not exist.
    let setup = ClusterSetup {
        orphans: 0,
        ..ClusterSetup::new(attack::PATCHED)
    };
    let _cluster = GroundCluster::start(&target.plane, &target.plane, &setup).await?;
    for what in attack::without_a_cluster(false) {
        let (tls, webhook) = (&target.tls, target.options.webhook);
        let refusal = attack::refusal(webhook, tls, &what).await?;
        ensure!(
            refusal.contains("cluster.id"),
            "the patch was not applied: {refusal}"
        );
    }
    for (attack, what) in [
        (
            "patches for a cluster that does not exist",
            attack::without_a_cluster(true),
        ),
        ("patches with many maps", attack::many_maps()),
        ("patches with many deletions", attack::many_deletes()),
        (
            "one review with 40,000 addresses",
            vec![attack::many_addresses()],
        ),
        (
            "one review with 3,000 lookups",
            vec![attack::many_lookups()],
        ),
        (
            "reviews of 6.6 MB",
            vec![attack::many_groups(), attack::many_numbers()],
        ),
    ] {
        let (tls, webhook) = (target.tls.clone(), target.options.webhook);
        target
            .run_attack(attack, |stop| posts(ATTACKERS, &what, webhook, &tls, stop))
            .await?;
    }
    Ok(())
}

/// Small reviews for which the controller lists 1,000 machines.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the release build and an idle machine: make limits"]
async fn reviews_that_list_a_large_cluster() -> Result<()> {
    let _alone = ALONE.lock().await;
    let mut target = Target::start("machines", 1_024).await?;
    attack::store_machines(target.plane.client().await?).await?;
    let (tls, webhook) = (target.tls.clone(), target.options.webhook);
    let what = [attack::deletion()];
    target
        .run_attack("deletions of a cluster with 1,000 machines", |stop| {
            posts(32, &what, webhook, &tls, stop)
        })
        .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the release build and an idle machine: make limits"]
async fn half_sent_requests_on_the_admin_port() -> Result<()> {
    let _alone = ALONE.lock().await;
    raise_descriptors()?;
    for descriptors in [20_000, 1_024] {
        let mut target = Target::start(&format!("admin-{descriptors}"), descriptors).await?;
        let attack = format!("13,000 half-sent requests, {descriptors} descriptors");
        let admin = target.controller.admin();
        let half = attack::half_request();
        target
            .run_attack(&attack, |stop| half_sent(admin, &half, stop))
            .await?;
    }
    Ok(())
}

/// Rustls keeps what it has received of a ClientHello.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the release build and an idle machine: make limits"]
async fn half_sent_handshakes() -> Result<()> {
    let _alone = ALONE.lock().await;
    raise_descriptors()?;
    let mut target = Target::start("handshakes", 20_000).await?;
    let (webhook, half) = (target.options.webhook, attack::half_handshake());
    target
        .run_attack("13,000 half-sent TLS handshakes", |stop| {
            half_sent(webhook, &half, stop)
        })
        .await?;
    Ok(())
}

/// One client has more connections than the webhook accepts by default. They answer pings and send nothing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the release build and an idle machine: make limits"]
async fn idle_connections_of_one_client() -> Result<()> {
    const CONNECTIONS: u16 = 5_000;
    let _alone = ALONE.lock().await;
    raise_descriptors()?;
    let mut target = Target::start("idle", 20_000).await?;
    let idle = attack::idle(target.options.webhook, &target.tls, CONNECTIONS.into()).await?;
    let attempts = std::future::ready(Ok(CONNECTIONS.into()));
    let figures = target
        .run_attack("5,000 idle connections of one client", |_| {
            std::iter::once(attempts).collect()
        })
        .await?;
    let open = idle.iter().filter(|one| !one.is_closed()).count();
    ensure!(open >= 1_000, "only {open} idle connections were left");
    let failed = figures.reviews.failures();
    ensure!(failed.is_empty(), "reviews failed: {failed:?}");
    Ok(())
}

/// Ten machines with known credentials, which the controller dials repeatedly.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the release build and an idle machine: make limits"]
async fn endless_responses_of_nodes() -> Result<()> {
    let _alone = ALONE.lock().await;
    let mut target = Target::start("nodes", 1_024).await?;
    let setup = ClusterSetup {
        orphans: ATTACKERS,
        ..ClusterSetup::new("hostile")
    };
    let cluster = GroundCluster::start(&target.plane, &target.plane, &setup).await?;
    let alice = ichor_ground::world::operator(&target.plane, "alice").await?;
    let mib = 1 << 20;
    for (attack, method, bytes, items, empty) in [
        (
            "endless lists of 31 MiB items",
            "List",
            31 * mib,
            None,
            false,
        ),
        (
            "endless lists of 64 KiB items",
            "List",
            mib / 16,
            None,
            false,
        ),
        ("one response of 31 MiB", "Get", 31 * mib, Some(1), false),
        (
            "endless lists of 1 MiB items with empty elements",
            "List",
            mib,
            None,
            true,
        ),
        (
            "endless lists of 30 KiB items with empty elements",
            "List",
            30 << 10,
            None,
            true,
        ),
        (
            "one response with 130,000 empty messages",
            "Version",
            260_000,
            Some(1),
            true,
        ),
    ] {
        let mut requests = Vec::new();
        for number in 1..=ATTACKERS {
            let node = cluster.node(&format!("orphan-{number}"))?;
            node.clear_faults();
            let flood = Action::Flood {
                bytes,
                items,
                empty,
            };
            node.fault(Fault::on(method, flood));
            requests.push(Request::create(&alice, node.address(), &cluster.name).await?);
        }
        target.run_attack(attack, |_| JoinSet::new()).await?;
        for request in requests {
            let rejected = request.until("the condition about the response", |status| {
                status
                    .conditions
                    .iter()
                    .any(|one| one.message.contains("Talos machine does"))
            });
            rejected.await?;
            target
                .plane
                .kubectl()
                .run(&["delete", "machinereclaim", &request.name, "-n", NAMESPACE])
                .await?;
        }
    }
    Ok(())
}

/// Ten machines that are in maintenance mode after a reset, where the controller accepts any certificate.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the release build and an idle machine: make limits"]
async fn endless_responses_of_machines_in_maintenance_mode() -> Result<()> {
    let _alone = ALONE.lock().await;
    let mut target = Target::start("maintenance", 1_024).await?;
    let mut setup = ClusterSetup {
        orphans: ATTACKERS,
        ..ClusterSetup::new("reset")
    };
    // The machines stay off until the fault is set.
    setup.timings.down = 10_000;
    let cluster = GroundCluster::start(&target.plane, &target.plane, &setup).await?;
    let alice = ichor_ground::world::operator(&target.plane, "alice").await?;
    let mut machines = Vec::new();
    for number in 1..=ATTACKERS {
        let orphan = cluster.node(&format!("orphan-{number}"))?;
        let request = Request::create(&alice, orphan.address(), &cluster.name).await?;
        machines.push((orphan, request));
    }
    for (orphan, request) in &machines {
        request.inspected().await?;
        request.confirm(orphan.uuid()).await?;
        eventually("the reset to arrive", async || {
            Ok((orphan.calls_of("Reset").len() == 1).then_some(()))
        })
        .await?;
        let action = Action::Flood {
            bytes: 30 << 10,
            items: None,
            empty: true,
        };
        orphan.fault(Fault::on("List", action));
    }
    let lists = |orphan: &NodeHandle| orphan.calls_of("List").len();
    eventually("all machines to be in maintenance mode", async || {
        let all = machines.iter().all(|(orphan, _)| orphan.in_maintenance());
        Ok(all.then_some(()))
    })
    .await?;
    let before: Vec<_> = machines.iter().map(|(orphan, _)| lists(orphan)).collect();
    target
        .run_attack("endless lists of machines after their reset", |_| {
            JoinSet::new()
        })
        .await?;
    for ((orphan, _), before) in machines.iter().zip(before) {
        let address = orphan.address();
        ensure!(
            lists(orphan) > before,
            "the controller did not read {address}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the release build and an idle machine: make limits"]
async fn endless_responses_of_a_managed_api_server() -> Result<()> {
    let _alone = ALONE.lock().await;
    let mut target = Target::start("managed", 1_024).await?;
    let setup = ClusterSetup {
        orphans: ATTACKERS,
        access: "bundle",
        ..ClusterSetup::new("endless")
    };
    let cluster = GroundCluster::start(&target.plane, &target.plane, &setup).await?;
    let server = EndlessServer::start(&target.plane.ca).await?;
    let endpoint = json!({"spec": {"endpoint": format!("https://{}", server.address)}});
    target
        .plane
        .kubectl()
        .run(&[
            "patch",
            "taloscluster",
            &cluster.name,
            "-n",
            NAMESPACE,
            "--type=merge",
            "-p",
            &endpoint.to_string(),
        ])
        .await?;
    let alice = ichor_ground::world::operator(&target.plane, "alice").await?;
    for number in 1..=ATTACKERS {
        let node = cluster.node(&format!("orphan-{number}"))?;
        Request::create(&alice, node.address(), &cluster.name).await?;
    }
    target
        .run_attack("endless responses of a managed API server", |_| {
            JoinSet::new()
        })
        .await?;
    let asked = server.requests.load(std::sync::atomic::Ordering::Relaxed);
    ensure!(asked > 0, "the other API server received no request");
    Ok(())
}
