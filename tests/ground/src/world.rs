//! A control plane with Ichor installed and its controller running.

use crate::controller::{NAMESPACE, free_address, install};
use crate::exclusive::start_installed;
use crate::pki::KubernetesCa;
use crate::{
    ClusterSetup, ControlPlane, Controller, ControllerOptions, ExclusivePlane, GroundCluster,
    Kubectl,
};
use anyhow::{Context, Result};
use k8s_openapi::api::rbac::v1::RoleBinding;
use kube::Api;
use kube::api::PostParams;
use serde_json::json;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A control plane with Ichor installed, and its controller.
#[derive(Debug)]
pub struct World {
    /// The control plane.
    pub plane: ControlPlane,
    /// The controller. Tests that kill it start another one.
    pub controller: Controller,
    /// The options of the controller.
    pub options: ControllerOptions,
}

impl World {
    /// Starts a control plane and the controller binary at `ichor`.
    pub async fn start(ichor: &Path) -> Result<Self> {
        Self::start_with(ichor, &[]).await
    }

    /// Like [`Self::start`], but the audit log is not kept (see [`ControlPlane::start_unaudited`]).
    pub async fn start_unaudited(ichor: &Path) -> Result<Self> {
        let plane = ControlPlane::start_unaudited(KubernetesCa::generate()?).await?;
        let options = ControllerOptions::new(ichor, free_address()?);
        install(&plane.kubectl(), options.webhook.port()).await?;
        let controller = Controller::start(&plane, &options).await?;
        Ok(Self {
            plane,
            controller,
            options,
        })
    }

    /// Starts a control plane with Ichor installed. Returns it with the options for a controller.
    pub async fn without_controller(ichor: &Path) -> Result<(ControlPlane, ControllerOptions)> {
        let (plane, webhook) = start_installed().await?;
        Ok((plane, ControllerOptions::new(ichor, webhook)))
    }

    /// Waits for a control plane that no other test uses. Returns it with the options for a controller, whose log has its own name.
    pub async fn exclusive(ichor: &Path) -> Result<(ExclusivePlane, ControllerOptions)> {
        static CLAIMED: AtomicUsize = AtomicUsize::new(0);
        let plane = ExclusivePlane::claim().await?;
        let mut options = ControllerOptions::new(ichor, plane.webhook());
        let number = CLAIMED.fetch_add(1, Ordering::Relaxed);
        options.name = format!("controller-{number}");
        Ok((plane, options))
    }

    /// Starts a world whose controller has these flags.
    pub async fn start_with(ichor: &Path, flags: &[(&str, &str)]) -> Result<Self> {
        let (plane, options) = Self::without_controller(ichor).await?;
        let options = options.with_all(flags);
        let controller = Controller::start(&plane, &options).await?;
        Ok(Self {
            plane,
            controller,
            options,
        })
    }

    /// Ends the processes of a world that is never dropped. Those that have ended already are no error.
    pub(crate) fn end(&self) {
        for pid in [self.controller.pid(), self.plane.pid()]
            .into_iter()
            .flatten()
        {
            let mut kill = std::process::Command::new("kill");
            kill.arg(pid.to_string()).output().ok();
        }
    }

    /// Stops everything and waits until the processes have ended.
    pub async fn stop(self) -> Result<()> {
        let mut controller = self.controller;
        controller.kill().await?;
        self.plane.stop().await
    }

    /// Starts a simulated cluster that manages itself in this control plane.
    pub async fn cluster(&self, setup: &ClusterSetup) -> Result<GroundCluster> {
        GroundCluster::start(&self.plane, &self.plane, setup).await
    }

    /// Returns kubectl as a user who has only the role `ichor-operator`.
    pub async fn operator(&self, user: &str) -> Result<Kubectl> {
        operator(&self.plane, user).await
    }
}

/// Returns kubectl as a user who has only the role `ichor-operator`, in Ichor's namespace.
pub async fn operator(plane: &ControlPlane, user: &str) -> Result<Kubectl> {
    let binding = serde_json::from_value(json!({
        "metadata": {"name": format!("{user}-is-operator")},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "ichor-operator"},
        "subjects": [{"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": user}],
    }))?;
    let bindings: Api<RoleBinding> = Api::namespaced(plane.client().await?, NAMESPACE);
    match bindings.create(&PostParams::default(), &binding).await {
        Err(kube::Error::Api(status)) if status.code == 409 => {}
        bound => drop(bound.context("bind the operator role")?),
    }
    let admin = plane.kubectl();
    admin
        .granted(user, &[], "reclaim", "machinereclaims")
        .await?;
    plane.kubectl_as(user, &[])
}
