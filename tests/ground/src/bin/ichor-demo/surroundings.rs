//! What the clusters of the demo need besides their machines.

use crate::person::Person;
use anyhow::Result;
use ichor_ground::ControlPlane;
use ichor_ground::pki::KubernetesCa;
use ichor_simulator::ImageFactory;
use std::convert::Infallible;
use std::time::Duration;

/// The Image Factory, and the Kubernetes API of each cluster in which Ichor does not run.
pub(crate) struct Surroundings {
    pub(crate) edge: ControlPlane,
    pub(crate) prod: ControlPlane,
    pub(crate) lab: ControlPlane,
    factory: ImageFactory,
}

impl Surroundings {
    /// Starts all of them.
    pub(crate) async fn start() -> Result<Self> {
        let plane = async || ControlPlane::start_unaudited(KubernetesCa::generate()?).await;
        Ok(Self {
            edge: plane().await?,
            prod: plane().await?,
            lab: plane().await?,
            factory: ImageFactory::start().await?,
        })
    }

    /// Lets a cluster use the simulated factory instead of the public one.
    pub(crate) async fn give_factory(&self, alice: &Person, cluster: &str) -> Result<()> {
        let change = serde_json::json!({"spec": {"imageFactory": self.factory.url()}});
        let command = format!("kubectl patch taloscluster {cluster} --type=merge -p '{change}'");
        alice.run_unseen(&command).await.map(drop)
    }

    /// Does the same for the cluster that the user adopts, as soon as it exists. It never ends.
    pub(crate) async fn serve_lab(&self, plane: &ControlPlane) -> Infallible {
        let change = serde_json::json!({"spec": {"imageFactory": self.factory.url()}});
        while !plane
            .kubectl()
            .merge("taloscluster", "lab", &change, &[])
            .await
            .is_ok_and(|output| output.ok)
        {
            tokio::time::sleep(Duration::from_secs(5)).await;
        }
        std::future::pending().await
    }

    /// Waits until their processes have ended.
    pub(crate) async fn stop(self) -> Result<()> {
        tokio::try_join!(self.edge.stop(), self.prod.stop(), self.lab.stop()).map(drop)
    }
}
