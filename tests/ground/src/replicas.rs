//! Runs several controllers like the replicas of the Deployment. Each has its own proxy to the API server with an interceptor. The API
//! server reaches their webhooks through one Service.

use crate::controller::free_address;
use crate::exclusive::start_installed;
use crate::interceptor::Interceptor;
use crate::proxy::Proxy;
use crate::service::Service;
use crate::{
    ClusterSetup, ControlPlane, Controller, ControllerOptions, ExclusivePlane, GroundCluster,
    Kubectl, eventually,
};
use anyhow::Result;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::ExitStatus;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A control plane with Ichor installed, and a Service for the webhooks of the replicas.
#[derive(Debug)]
pub struct Replicas {
    /// The control plane.
    pub plane: Arc<ControlPlane>,
    /// Options for starting replicas.
    pub options: ControllerOptions,
    listener: TcpListener,
    service: Service,
    started: &'static AtomicUsize,
    _exclusive: Option<ExclusivePlane>,
}

/// One controller.
#[derive(Debug)]
pub struct Replica {
    /// The process.
    pub controller: Controller,
    /// Intercepts its requests to the API server.
    pub interceptor: Interceptor,
    webhook: SocketAddr,
    proxy: Proxy,
}

impl Replicas {
    /// Starts a control plane with Ichor installed, and without replicas.
    pub async fn start(ichor: &Path) -> Result<Self> {
        let (plane, webhook) = start_installed().await?;
        Self::over(Arc::new(plane), webhook, ichor, None)
    }

    /// Waits for a control plane that no other test uses. `flags` override the default flags of the replicas. The result must be dropped
    /// after its replicas.
    pub async fn exclusive(ichor: &Path, flags: &[(&str, &str)]) -> Result<Self> {
        let exclusive = ExclusivePlane::claim().await?;
        let (plane, webhook) = (exclusive.plane(), exclusive.webhook());
        let mut replicas = Self::over(plane, webhook, ichor, Some(exclusive))?;
        replicas.options = replicas.options.with_all(flags);
        Ok(replicas)
    }

    fn over(
        plane: Arc<ControlPlane>,
        webhook: SocketAddr,
        ichor: &Path,
        exclusive: Option<ExclusivePlane>,
    ) -> Result<Self> {
        static STARTED: AtomicUsize = AtomicUsize::new(0);
        let listener = TcpListener::bind(webhook)?;
        Ok(Self {
            plane,
            // A replica that waits for the lease notices soon that it is free.
            options: ControllerOptions::new(ichor, webhook).with("--lease-retry", "500ms"),
            service: Service::start(&listener)?,
            listener,
            started: &STARTED,
            _exclusive: exclusive,
        })
    }

    /// Starts a replica and waits until it is ready.
    pub async fn replica(&self) -> Result<Replica> {
        let interceptor = Interceptor::default();
        let proxy = Proxy::start(&self.plane, interceptor.gate()).await?;
        let number = self.started.fetch_add(1, Ordering::SeqCst);
        let options = ControllerOptions {
            webhook: free_address()?,
            server: Some(proxy.url()),
            name: format!("controller-{number}"),
            ..self.options.clone()
        };
        let controller = Controller::start(&self.plane, &options).await?;
        self.service.add(options.webhook);
        Ok(Replica {
            controller,
            interceptor,
            webhook: options.webhook,
            proxy,
        })
    }

    /// Sends the requests of the API server only to these replicas from now on, on new connections.
    pub fn route_to(&mut self, replicas: &[&Replica]) -> Result<()> {
        self.service = Service::start(&self.listener)?;
        for replica in replicas {
            self.service.add(replica.webhook);
        }
        Ok(())
    }

    /// Kills a replica.
    pub async fn kill(&self, mut replica: Replica) -> Result<()> {
        self.service.remove(replica.webhook);
        replica.controller.kill().await
    }

    /// Sends SIGTERM to a replica and returns its exit status.
    pub async fn terminate(&self, replica: &mut Replica) -> Result<ExitStatus> {
        self.service.remove(replica.webhook);
        replica.controller.terminate().await
    }

    /// Stops a replica without ending it. It is not ready then, so the Service sends it no connections.
    pub async fn pause(&self, replica: &Replica) -> Result<()> {
        self.service.remove(replica.webhook);
        replica.controller.pause().await
    }

    /// Starts a simulated cluster that manages itself.
    pub async fn cluster(&self, setup: &ClusterSetup) -> Result<GroundCluster> {
        GroundCluster::start(&self.plane, &self.plane, setup).await
    }

    /// Returns kubectl as a user who has only the role `ichor-operator`.
    pub async fn operator(&self, user: &str) -> Result<Kubectl> {
        crate::world::operator(&self.plane, user).await
    }
}

impl Replica {
    /// Closes its connections to the API server.
    pub fn cut(&self) {
        self.proxy.cut();
    }

    /// Makes its watches send nothing from now on, while their connections stay open.
    pub fn mute_watches(&self) {
        self.proxy.mute_watches();
    }

    /// Waits until it is the leader.
    pub async fn leads(&self) -> Result<()> {
        eventually("the replica to become leader", async || {
            Ok(self.controller.leads().await?.then_some(()))
        })
        .await
    }
}
