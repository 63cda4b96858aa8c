//! Installs Cilium during `ichor init`.
//!
//! Cilium is installed before Ichor, whose Pods need the pod network. A failed installation is not
//! retried until the user runs the command again.

use super::{Init, InitError, NAMESPACE, Progress};
use crate::access::{AccessRefused, Nodes, control_plane};
use crate::actions::api::error::bounded;
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use anyhow::{Context as _, anyhow};
use ichor_core::cilium::{Outcome, Request, SECRET, await_helm, rollout, settings, start_helm};
use ichor_core::operations::steps::Limits;
use ichor_crds::{MachineRole, TalosCluster};
use kube::api::{Patch, PatchParams};
use kube::{Api, Client, ResourceExt as _};
use serde_json::json;
use std::time::Duration;

const DAY: Duration = Duration::from_hours(24);
/// The time limits of the Cilium steps. The one-day limits are so high that the user's `--timeout`
/// normally ends a wait first.
const LIMITS: Limits = Limits {
    observe: Duration::from_mins(2),
    silence: DAY,
    settle: Duration::ZERO,
    overdue: DAY,
};

impl Init {
    /// Installs Cilium with a Helm job, and waits until Cilium is running. Does nothing unless the
    /// request names a Cilium version.
    pub(super) async fn install_cilium(
        &self,
        client: &Client,
        progress: &mut Progress<'_>,
    ) -> Result<(), InitError> {
        let Some(version) =
            settings(&self.request.cluster).and_then(|cilium| cilium.version.as_deref())
        else {
            return Ok(());
        };
        let mut cluster = self.request.cluster.clone();
        let machines = &self.request.machines;
        let lease = Fence::new();
        cluster.status.get_or_insert_default().machines = machines.len().try_into().ok();
        // `Nodes` acts only while its fence is open. No controller competes with this command, so
        // the fence simply stays open for a day.
        lease.extend(clock::monotonic(), DAY);
        let nodes = Nodes::new(client.clone(), &cluster.name_any(), vec![lease]);
        let job = format!("{SECRET}-init-{}", clock::now().as_millisecond());
        let first_control_plane = machines
            .iter()
            .find(|machine| machine.role == MachineRole::ControlPlane)
            .context("there is no control plane")?;
        let start = async |_| {
            let read = async {
                let connection = self
                    .dialer
                    .connect(first_control_plane.address.ip(), &self.credential()?)
                    .await?;
                control_plane(&connection)
                    .await
                    .map_err(|error| anyhow!(error.message()))
            };
            match read.await {
                Ok(control_plane) => {
                    let before =
                        Box::pin(nodes.before_helm(&self.keys.bundle, &cluster.spec.endpoint))
                            .await?;
                    let request = Request {
                        cluster: &cluster,
                        control_plane: &control_plane,
                        version,
                    };
                    Box::pin(nodes.helm(start_helm(&job, request, &before))).await
                }
                Err(error) => Ok(Outcome::Waiting(error.to_string())),
            }
        };
        repeat_until_done(progress, start).await?;
        repeat_until_done(progress, async |waited| {
            let run = Box::pin(nodes.helm_run(&job)).await?;
            Box::pin(nodes.helm(await_helm(&job, &run, waited, &LIMITS))).await
        })
        .await?;
        progress.done(format!("Cilium {version} installed"));
        repeat_until_done(progress, async |waited| {
            Ok(rollout(&nodes.network().await?, waited, &LIMITS))
        })
        .await?;
        progress.done("Cilium is running");
        Ok(())
    }

    /// Stores the requested `spec.cni` in the adopted TalosCluster. Adoption derives the spec from
    /// the machines, whose configurations do not contain the settings of Cilium.
    pub(super) async fn store_cilium(&self, client: &Client) -> anyhow::Result<()> {
        let cluster = &self.request.cluster;
        if settings(cluster).is_some() {
            let clusters: Api<TalosCluster> = Api::namespaced(client.clone(), NAMESPACE);
            let name = cluster.name_any();
            let patch = Patch::Merge(json!({"spec": {"cni": cluster.spec.cni}}));
            bounded(
                "storing the settings of Cilium",
                clusters.patch(&name, &PatchParams::default(), &patch),
            )
            .await?;
        }
        Ok(())
    }
}

/// Repeats a step until it is done or has failed. The step receives the time since its first call.
async fn repeat_until_done(
    progress: &mut Progress<'_>,
    step: impl AsyncFn(Duration) -> Result<Outcome, AccessRefused>,
) -> Result<(), InitError> {
    let started_at = clock::monotonic();
    loop {
        let outcome = step(clock::monotonic() - started_at)
            .await
            .unwrap_or_else(|refused| Outcome::Waiting(refused.to_string()));
        match outcome {
            Outcome::Done => return Ok(()),
            Outcome::Waiting(why) => progress.wait(format!("Cilium is not ready: {why}")).await?,
            Outcome::Failed(why) => {
                return Err(anyhow!(
                    "installing Cilium: {why}. Correct that, and run the command again"
                )
                .into());
            }
        }
    }
}
