//! Writes the health and the state of each cluster into its status, and marks the machines that an
//! operation has down. `ichor_core::overview::Summary` decides both.
//!
//! The reconciler is woken by any change of a cluster, a machine or an operation, and reads only
//! the stores. It is separate from the reconciler of machines, whose additional reading of a
//! rebooting machine would change the facts on which guards and alerts rely.

use crate::controller::services::Services;
use crate::kit::status::store_strictly;
use crate::kit::{Key, Manager, Next, Reconciler, Store};
use crate::runtime::clock;
use ichor_core::machine_reconciler::cluster_of;
use ichor_core::overview::Summary;
use ichor_crds::{TalosCluster, TalosMachine, TalosOperation};
use kube::{Api, ResourceExt as _};
use prometheus_client::registry::Registry;
use std::sync::Arc;
use std::time::Duration;

/// Name of the controller in metrics.
pub const NAME: &str = "summary";
/// Number of clusters that are reconciled at the same time.
const WORKERS: u16 = 2;
/// Time from a change to the reconcile. It merges the changes of many machines into one write, and
/// lets the other reconcilers write first, so that they rarely get a conflict.
const DELAY: Duration = Duration::from_secs(1);
/// Time between two reconciles of a cluster that is not at rest.
const RECHECK: Duration = Duration::from_secs(30);

/// This reconciler has no flags.
#[derive(Clone, Debug, clap::Args)]
#[group(id = "summary")]
pub struct Args;

/// A placeholder, because this reconciler has no metrics beyond those of all reconcilers.
#[derive(Clone, Debug)]
pub struct Metrics;

impl Metrics {
    /// Registers nothing.
    pub fn register(_: &mut Registry) -> Self {
        Self
    }
}

/// Adds the reconciler to the manager.
pub fn add(_: &Args, _: &Metrics, manager: &mut Manager, _: &Arc<Services>) {
    let reconciler = Summaries {
        clusters: manager.store(),
        machines: manager.store(),
        operations: manager.store(),
        cluster_api: manager.api(),
        machine_api: manager.api(),
    };
    let waker = manager.add(Arc::new(reconciler), WORKERS);
    let wake = move |cluster: &str| waker.wake_after(cluster.to_owned(), DELAY);
    manager.on_change::<TalosCluster>(|_, _| true, {
        let wake = wake.clone();
        move |cluster| wake(&cluster.name_any())
    });
    manager.on_change::<TalosMachine>(|_, _| true, {
        let wake = wake.clone();
        move |machine| wake(cluster_of(machine))
    });
    manager.on_change::<TalosOperation>(
        |_, _| true,
        move |operation| wake(&operation.spec.cluster_ref.name),
    );
}

struct Summaries {
    clusters: Store<TalosCluster>,
    machines: Store<TalosMachine>,
    operations: Store<TalosOperation>,
    cluster_api: Api<TalosCluster>,
    machine_api: Api<TalosMachine>,
}

impl Reconciler for Summaries {
    type Kind = TalosCluster;
    const NAME: &'static str = NAME;

    /// An edit wakes this reconciler only after [`DELAY`], like every other change.
    fn wakes_on(_: &TalosCluster, _: &TalosCluster) -> bool {
        false
    }

    async fn reconcile(&self, name: &str) -> anyhow::Result<Next> {
        // The status of an object that was only decoded in part would lose fields.
        let Some(cluster) = self
            .clusters
            .get(name)
            .filter(|stored| stored.is_complete())
        else {
            return Ok(Next::OnEvent);
        };
        let stored_machines = self.machines.find(&Key::Cluster(name.to_owned()));
        let machines: Vec<_> = stored_machines
            .iter()
            .map(|stored| stored.object())
            .collect();
        let stored_operations = self.operations.all();
        let operations: Vec<_> = stored_operations
            .iter()
            .map(|stored| stored.object())
            .filter(|operation| operation.spec.cluster_ref.name == name)
            .collect();
        let summary = Summary::of(&cluster, &machines, &operations, clock::now());

        let is_complete = |machine: &&TalosMachine| {
            let stored = self.machines.get(&machine.name_any());
            stored.is_some_and(|stored| stored.is_complete())
        };
        // One object that cannot be written must not keep the others outdated.
        let mut written = Ok(());
        if let Some(cluster) = &summary.cluster {
            written = store_strictly(&self.cluster_api, cluster).await.map(drop);
        }
        for machine in summary.machines.iter().filter(is_complete) {
            written = written.and(store_strictly(&self.machine_api, machine).await.map(drop));
        }
        match written {
            // The change that has made a stored object stale also wakes this reconciler.
            Err(kube::Error::Api(status)) if [404, 409].contains(&status.code) => {}
            other => other?,
        }
        Ok(if summary.is_at_rest {
            Next::OnEvent
        } else {
            Next::After(RECHECK)
        })
    }
}
