//! The reconcilers, which only the leader runs.

use crate::controller::alert_metrics::AlertMetrics;
use crate::controller::services::{Services, Settings};
use crate::controller::{
    access, backups, cluster, discovery, machines, operations, patches, reclaim, storages, summary,
    taints, ups,
};
use crate::kit::events::Events;
use crate::kit::{Manager, Stores};
use crate::runtime::elector::wait_until_leading;
use crate::runtime::metrics::Metrics;
use crate::runtime::supervisor::Supervisor;
use ichor_core::overview::LEADER_LEASE;
use kube::Client;
use prometheus_client::registry::Registry;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Time that tasks have to finish; less than the grace period of the Deployment.
pub(super) const GRACE: Duration = Duration::from_secs(45);

/// Each reconciler is a folder with its `NAME`, its flags (`Args`), its metrics (`Metrics`), and a function `add` that adds it to the manager.
macro_rules! reconcilers {
    ($($name:ident),* $(,)?) => {
        /// The flags of the reconcilers.
        #[derive(Clone, Debug, clap::Args)]
        pub struct ReconcilerArgs {
            $(
                #[command(flatten)]
                $name: $name::Args,
            )*
        }

        /// The metrics of the reconcilers. They exist from the start of the process, whether it leads or not.
        #[derive(Clone, Debug)]
        pub struct ReconcilerMetrics {
            $( $name: $name::Metrics, )*
            alerts: AlertMetrics,
        }

        impl ReconcilerMetrics {
            /// Registers the metrics that only one reconciler has, and adds each reconciler to those that all have.
            pub fn register(registry: &mut Registry, all: &Metrics) -> Self {
                $( all.controller($name::NAME); )*
                Self {
                    $( $name: $name::Metrics::register(registry), )*
                    alerts: AlertMetrics::register(registry),
                }
            }
        }

        fn add(
            args: &ReconcilerArgs,
            metrics: &ReconcilerMetrics,
            manager: &mut Manager,
            services: &Arc<Services>,
        ) {
            $( $name::add(&args.$name, &metrics.$name, manager, services); )*
        }
    };
}

reconcilers! {
    cluster,
    access,
    backups,
    discovery,
    machines,
    operations,
    patches,
    reclaim,
    storages,
    summary,
    taints,
    ups,
}

/// Runs the reconcilers while this process is the leader.
pub(super) struct Reconcilers {
    /// Client for the API server that stores Ichor's objects.
    pub(super) client: Client,
    /// The namespace of Ichor's objects.
    pub(super) namespace: String,
    pub(super) stores: Stores,
    pub(super) args: ReconcilerArgs,
    pub(super) settings: Settings,
    /// The name of this process in Events.
    pub(super) process: String,
    pub(super) metrics: Metrics,
    pub(super) own_metrics: ReconcilerMetrics,
    /// Cancelled when the reconcilers have finished.
    pub(super) drained: CancellationToken,
}

impl Reconcilers {
    /// Waits until this process is the leader, then runs the reconcilers until `stop`.
    pub(super) async fn run(
        self,
        led: watch::Receiver<bool>,
        stop: CancellationToken,
    ) -> anyhow::Result<()> {
        let _drained = self.drained.clone().drop_guard();
        self.metrics.leading(LEADER_LEASE, false);
        if !wait_until_leading(led, &stop).await? {
            return Ok(());
        }
        self.metrics.leading(LEADER_LEASE, true);
        let held = super::restored::pause_if_restored(&self.client, &self.namespace);
        if stop.run_until_cancelled(held).await.is_none() {
            return Ok(());
        }
        let mut supervisor = Supervisor::default();
        let services = self.start(&mut supervisor);
        // The locks are renewed until the workers have finished. A lost lock would stop its holder in the middle of a step.
        let locks_end = CancellationToken::new();
        let renewal = tokio::spawn({
            let end = locks_end.clone();
            async move { services.locks.renew(end).await }
        });
        let mut renewal = std::pin::pin!(renewal);
        let ended = tokio::select! {
            ended = supervisor.run(async { stop.cancelled().await }, GRACE) => ended,
            ended = &mut renewal => { ended??; anyhow::bail!("the renewal of disruption locks ended unexpectedly") }
        };
        locks_end.cancel();
        renewal.await??;
        ended
    }

    fn start(&self, supervisor: &mut Supervisor) -> Arc<Services> {
        let events = Events::new(self.client.clone(), self.process.clone());
        let mut manager = Manager::new(
            supervisor,
            self.stores.clone(),
            self.client.clone(),
            &self.namespace,
            events,
            self.metrics.clone(),
        );
        let own_node = self.args.operations.operation_own_node.clone();
        let services = Arc::new(Services::new(
            &mut manager,
            self.settings.clone(),
            own_node,
            self.args.backups.backup_claims_dir.clone(),
            self.args.machines.claim_limits(),
            self.args.machines.machine_quiet_time,
        ));
        self.own_metrics.alerts.report(&self.stores, &self.metrics);
        add(&self.args, &self.own_metrics, &mut manager, &services);
        manager.start();
        services
    }
}
