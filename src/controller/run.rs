//! Starts the tasks that every replica runs. `reconcilers` starts those that only the leader runs.

use crate::controller::reconcilers::{GRACE, ReconcilerMetrics, Reconcilers};
use crate::controller::services::Settings;
use crate::controller::serving::{self, Certificates, Webhook};
use crate::controller::webhook_check::{self, WebhookCheck};
use crate::controller::{ControllerArgs, WebhookArgs};
use crate::kit::{Stores, WATCH_SECONDS, Watched as _};
use crate::runtime::admin::{self, Admin};
use crate::runtime::api_server::{Connections, Roots};
use crate::runtime::dedicated::DedicatedRuntime;
use crate::runtime::elector::Holder;
use crate::runtime::listen::listen;
use crate::runtime::metrics::Metrics;
use crate::runtime::supervisor::Supervisor;
use crate::runtime::telemetry::LogFilter;
use crate::runtime::{api_server, lease, shutdown};
use anyhow::Context as _;
use http::HeaderValue;
use http::header::USER_AGENT;
use ichor_core::overview::LEADER_LEASE;
use ichor_crds::TalosCluster;
use kube::{Api, Client, Config};
use prometheus_client::registry::Registry;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tower::util::MapErrLayer;

/// User agent in the audit log. The API server derives the field manager `ichor-controller` from it.
const PROGRAM: &str = concat!("ichor-controller/", env!("CARGO_PKG_VERSION"));
/// The read timeout is longer than a watch by this time, so that only a server that hangs reaches it.
const READ_TIMEOUT_MARGIN: Duration = Duration::from_secs(15);

/// Runs the webhook, and with `controller` also the reconcilers, until the process receives a stop signal.
///
/// # Errors
/// If a task ends before that.
pub async fn run(
    args: &WebhookArgs,
    controller: Option<&ControllerArgs>,
    filter: LogFilter,
) -> anyhow::Result<()> {
    let lease = controller.map(lease_settings).transpose()?;
    let mut registry = Registry::default();
    let metrics = Metrics::register(&mut registry);
    let own_metrics = ReconcilerMetrics::register(&mut registry, &metrics);
    let (config, roots) = (config(args).await?, Roots::default());
    roots.update(&config, Vec::new())?;
    let client = client(config.clone(), Connections::Probed, &roots, &metrics)?;
    let webhook_metrics = ichor_webhook::Metrics::register(&mut registry);
    let unreachable = webhook_check::register_metric(&mut registry);
    let mut supervisor = Supervisor::default();
    let stop = supervisor.stop();
    supervisor.spawn("log filter", filter.follow(stop.clone()));

    let (certificates, ready) = Certificates::new(&client, args, &mut registry)?;
    let listener = bind(args.webhook_address, "--webhook-address")?;
    let served = CancellationToken::new();
    // The stores are updated until the webhook is drained.
    let stores = Stores::watch(
        &client,
        &args.namespace,
        args.cache_timeout,
        &mut supervisor,
        &served,
    );
    let clusters = TalosCluster::store(&stores).clone();
    let trusted = super::roots::follow(roots.clone(), config.clone(), clusters, served.clone());
    supervisor.spawn("roots", trusted);
    supervisor.spawn(
        "webhook",
        serving::serve(
            listener,
            {
                let (roots, metrics) = (roots.clone(), metrics.clone());
                let config = config.clone();
                move || {
                    let usual =
                        self::client(config.clone(), Connections::Probed, &roots, &metrics)?;
                    let fresh = self::client(config, Connections::Fresh, &roots, &metrics)?;
                    Ok(api_server::repeating(usual, fresh))
                }
            },
            Webhook {
                args: args.clone(),
                caches: stores.caches(),
                metrics: webhook_metrics,
            },
            &certificates,
            stop.clone(),
            served.clone(),
        ),
    );
    supervisor.spawn("certificates", certificates.keep(stop.clone()));

    let listener = bind(args.admin_address, "--admin-address")?;
    let admin = Admin {
        registry: Arc::new(registry),
        metrics: metrics.clone(),
        ready,
    };
    // The probes report that the process is not ready while the webhook drains.
    supervisor.spawn("admin", admin::serve(listener, admin, served));

    if let Some((controller, lease)) = controller.zip(lease) {
        let process = identity();
        // The lease has its own thread and its own connections.
        let runtime = DedicatedRuntime::start("lease")
            .context("the thread for the lease cannot be started")?;
        let leases = {
            let _entered = runtime.enter();
            self::client(config, Connections::Probed, &roots, &metrics)?
        };
        let leases = Api::namespaced(leases, &args.namespace);
        let holder = Holder::new(leases, LEADER_LEASE.to_owned(), process.clone(), lease)
            .noting_first_write(ichor_crds::FIRST_LED_AT);
        let leader = holder.fence();
        let (leading, led) = watch::channel(false);
        // The lease is renewed until the reconcilers have finished.
        let drained = CancellationToken::new();
        supervisor.spawn("leader", runtime.run(holder.lead(leading, drained.clone())));
        let check = WebhookCheck {
            machines: Api::namespaced(client.clone(), &args.namespace),
            leases: Api::namespaced(client.clone(), &args.namespace),
            process: process.clone(),
            interval: controller.webhook_check_interval,
            unreachable,
        };
        supervisor.spawn("webhook check", check.run(led.clone(), stop.clone()));
        let reconcilers = Reconcilers {
            client,
            namespace: args.namespace.clone(),
            stores,
            args: controller.reconcilers.clone(),
            settings: Settings {
                roots,
                leader,
                lock: lock_duration(controller),
                recheck: controller.recheck_interval,
                allow_local_addresses: args.allow_local_addresses,
            },
            process,
            metrics,
            own_metrics,
            drained,
        };
        supervisor.spawn("reconcilers", reconcilers.run(led, stop));
    }
    supervisor.run(shutdown::requested()?, GRACE).await
}

/// Returns the configuration of the client for the API server that stores Ichor's objects.
async fn config(args: &WebhookArgs) -> anyhow::Result<Config> {
    let mut config = api_server::config(args.kubeconfig.as_deref(), None).await?;
    let program = HeaderValue::from_static(PROGRAM);
    config.headers.push((USER_AGENT, program));
    config.read_timeout = Some(Duration::from_secs(u64::from(WATCH_SECONDS)) + READ_TIMEOUT_MARGIN);
    // The webhook, reconcilers, certificates and leases have their own retries. Those of kube would repeat a request for minutes without a log line.
    config.default_retry = false;
    Ok(config)
}

/// Builds a client whose requests are counted. Build it on the runtime that uses it, because that runtime drives its connections.
fn client(
    config: Config,
    connections: Connections,
    roots: &Roots,
    metrics: &Metrics,
) -> anyhow::Result<Client> {
    let metrics = metrics.clone();
    roots.client(config, move |config| {
        let builder =
            api_server::builder_with(config, connections).map_err(api_server::explain_client)?;
        let logged = builder.with_layer(&MapErrLayer::new(api_server::without_credentials));
        Ok(logged.with_layer(&metrics.requests()).build())
    })
}

fn bind(address: SocketAddr, flag: &str) -> anyhow::Result<TcpListener> {
    let listener = listen(address).with_context(|| format!("cannot listen on {flag} {address}"))?;
    // With port 0, only this line shows the actual port.
    tracing::info!(flag, address = %listener.local_addr()?, "listening");
    Ok(listener)
}

/// The identity of this process in a Lease: the name of its Pod or host, and a random suffix.
fn identity() -> String {
    let host =
        std::env::var("POD_NAME").or_else(|_| std::fs::read_to_string("/proc/sys/kernel/hostname"));
    let host = host.unwrap_or_default();
    format!("{}_{:016x}", host.trim(), rand::random::<u64>())
}

/// A Deployment that sets only a long `--lease-duration` must start.
fn lock_duration(args: &ControllerArgs) -> Duration {
    let (usual, lease) = (Duration::from_mins(1), args.lease_duration);
    let default = if lease < usual {
        usual
    } else {
        lease.saturating_mul(2)
    };
    args.lock_duration.unwrap_or(default)
}

fn lease_settings(args: &ControllerArgs) -> anyhow::Result<lease::Settings> {
    anyhow::ensure!(
        args.lease_retry < args.lease_renew_deadline
            && args.lease_renew_deadline < args.lease_duration,
        "--lease-retry must be shorter than --lease-renew-deadline, which must be shorter than --lease-duration"
    );
    anyhow::ensure!(
        lock_duration(args) > args.lease_duration,
        "--lock-duration must be longer than --lease-duration, so that a new leader can continue with the disruption locks of the last one"
    );
    Ok(lease::Settings {
        duration: args.lease_duration,
        renew_deadline: args.lease_renew_deadline,
        retry: args.lease_retry,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Flags {
        #[command(flatten)]
        args: ControllerArgs,
    }

    #[tokio::test]
    async fn no_client_has_the_retries_of_kube() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let kubeconfig = serde_json::json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "a",
            "clusters": [{"name": "a", "cluster": {"server": "https://127.0.0.1:1"}}],
            "users": [{"name": "a", "user": {"token": "a"}}],
            "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
        });
        std::fs::write(file.path(), kubeconfig.to_string()).expect("a kubeconfig");
        let mut args = Flags::parse_from(["ichor"]).args.webhook;
        args.kubeconfig = Some(file.path().to_owned());
        assert!(!config(&args).await.expect("a configuration").default_retry);
    }

    #[test]
    fn a_disruption_lock_lasts_longer_than_the_lease_of_the_leader() {
        for (lock, accepted) in [("16s", true), ("15s", false)] {
            let flags = ["ichor", "--lease-duration=15s", "--lock-duration", lock];
            let settings = lease_settings(&Flags::parse_from(flags).args);
            assert_eq!(settings.is_ok(), accepted, "{lock}");
        }
        for (lease, lock) in [("15s", 60), ("59s", 60), ("60s", 120), ("5m", 600)] {
            let args = Flags::parse_from(["ichor", "--lease-duration", lease]).args;
            assert_eq!(lock_duration(&args).as_secs(), lock, "{lease}");
        }
    }
}
