//! Checks that the API server can reach the webhook [notice-an-unreachable-webhook]. The leader
//! sends dry runs, and reports a lasting failure on its Lease and in a metric.
//! `ichor_core::cluster::webhook_check` decides what counts as an outage.

use crate::runtime::clock;
use crate::runtime::elector::wait_until_leading;
use ichor_core::cluster::webhook_check::{Checks, Outage, Reach, probe};
use ichor_core::overview::LEADER_LEASE;
use ichor_crds::TalosMachine;
use k8s_openapi::api::coordination::v1::Lease;
use kube::Api;
use kube::api::PostParams;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use std::convert::Infallible;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Time limit for a request to the API server. It must cover the five seconds that the API server
/// gives each of the two webhooks.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// Registers the gauge that is 1 while the webhook is unreachable.
pub(super) fn register_metric(registry: &mut Registry) -> Gauge {
    let unreachable = Gauge::default();
    registry.register(
        "ichor_webhook_unreachable",
        "Whether the API server keeps failing to call the webhook; reported by the leader",
        unreachable.clone(),
    );
    unreachable
}

/// The task that checks the webhook.
pub(super) struct WebhookCheck {
    pub(super) machines: Api<TalosMachine>,
    pub(super) leases: Api<Lease>,
    /// The name of this process in the Lease.
    pub(super) process: String,
    /// Time between two checks.
    pub(super) interval: Duration,
    pub(super) unreachable: Gauge,
}

impl WebhookCheck {
    /// Waits until this process is the leader, then checks the webhook until `stop`.
    pub(super) async fn run(
        self,
        is_leader: watch::Receiver<bool>,
        stop: CancellationToken,
    ) -> anyhow::Result<()> {
        let machine: TalosMachine = serde_json::from_value(probe())?;
        if !wait_until_leading(is_leader, &stop).await? {
            return Ok(());
        }
        stop.run_until_cancelled(Box::pin(self.keep_checking(&machine)))
            .await;
        Ok(())
    }

    async fn keep_checking(&self, machine: &TalosMachine) -> Infallible {
        let mut checks = loop {
            match timeout(REQUEST_TIMEOUT, self.leases.get(LEADER_LEASE)).await {
                Ok(Ok(lease)) => break Checks::new(&self.process, &lease),
                Ok(Err(_)) | Err(_) => sleep(self.interval).await,
            }
        };
        loop {
            let had_outage = checks.outage().is_some();
            checks.add(self.dry_run(machine).await, clock::now());
            self.unreachable.set(checks.outage().is_some().into());
            match (had_outage, checks.outage()) {
                (false, Some(Outage { cause, .. })) => {
                    tracing::warn!(cause, "the API server cannot reach the webhook");
                }
                (true, None) => tracing::info!("the API server reaches the webhook again"),
                (true, Some(_)) | (false, None) => {}
            }
            // The write conflicts if the Lease is renewed between the read and the write. It is
            // retried after the next check.
            if !matches!(
                timeout(REQUEST_TIMEOUT, self.report(&checks)).await,
                Ok(Ok(()))
            ) {
                tracing::debug!("the state of the webhook could not be noted on the Lease");
            }
            sleep(self.interval).await;
        }
    }

    /// Creates `machine` in a dry run, which makes the API server call the webhook.
    async fn dry_run(&self, machine: &TalosMachine) -> Reach {
        let dry_run = PostParams {
            dry_run: true,
            ..PostParams::default()
        };
        match timeout(REQUEST_TIMEOUT, self.machines.create(&dry_run, machine)).await {
            Ok(Ok(_)) => Reach::Reached,
            Ok(Err(kube::Error::Api(status))) => Reach::of_error(status.code, &status.message),
            Ok(Err(_)) | Err(_) => Reach::NotKnown,
        }
    }

    /// Writes the result of the checks to the leader's Lease, if the Lease does not have it yet.
    async fn report(&self, checks: &Checks) -> Result<(), kube::Error> {
        let lease = self.leases.get(LEADER_LEASE).await?;
        if let Some(updated) = checks.update(&lease) {
            self.leases
                .replace(LEADER_LEASE, &PostParams::default(), &updated)
                .await?;
        }
        Ok(())
    }
}
