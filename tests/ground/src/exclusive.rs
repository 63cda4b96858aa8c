//! Control planes that the tests of a program use one after another, because each needs seconds of processor time to start.
//!
//! Several tests cannot run their own controllers in one control plane at the same time. Ichor's webhook configurations, policies and
//! ClusterRoles have fixed names and apply to one namespace, and only one controller can be the leader.

use crate::controller::{NAMESPACE, free_address, install};
use crate::pki::KubernetesCa;
use crate::{ControlPlane, eventually, leftovers};
use anyhow::Result;
use futures::future::select_all;
use k8s_openapi::api::admissionregistration::v1::{
    MutatingWebhookConfiguration, ValidatingWebhookConfiguration,
};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{Node, Secret};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Api;
use kube::api::{ApiResource, DeleteParams, DynamicObject, ListParams, PostParams};
use std::net::{SocketAddr, TcpListener};
use std::ops::Deref;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{MappedMutexGuard, Mutex, MutexGuard};

/// Name of both webhook configurations.
const WEBHOOKS: &str = "ichor";

/// Time after which a control plane without a test stops. Waiting for this long costs about as much processor time as a new start.
const IDLE: Duration = Duration::from_mins(1);

/// Most of the tests wait, so several run at the same time. A control plane is started when it is needed.
static SLOTS: [Mutex<Option<Installation>>; 5] = [const { Mutex::const_new(None) }; 5];

/// A control plane that no other test uses, as after the installation of Ichor. Only Events, RoleBindings and the audit log of earlier
/// tests are kept. It must be dropped after the controllers of the test.
#[derive(Debug)]
pub struct ExclusivePlane {
    slot: usize,
    installation: MappedMutexGuard<'static, Installation>,
}

impl ExclusivePlane {
    /// Waits until a control plane is free.
    pub(crate) async fn claim() -> Result<Self> {
        // The first free one is taken, so that the last ones are only started if they are needed.
        let turns = SLOTS.iter().map(|slot| Box::pin(slot.lock()));
        let (mut turn, slot, _) = select_all(turns).await;
        let running = match turn.take() {
            Some(running) => running,
            None => Installation::start().await?,
        };
        let installation = MutexGuard::map(turn, |it| it.insert(running));
        installation.reset().await?;
        Ok(Self { slot, installation })
    }

    /// Returns the address at which the API server calls the webhook. Nothing listens there yet.
    pub(crate) fn webhook(&self) -> SocketAddr {
        self.installation.webhook
    }

    pub(crate) fn plane(&self) -> Arc<ControlPlane> {
        Arc::clone(&self.installation.plane)
    }
}

impl Drop for ExclusivePlane {
    fn drop(&mut self) {
        let (slot, released) = (&SLOTS[self.slot], Instant::now());
        self.installation.released = released;
        std::thread::spawn(move || {
            std::thread::sleep(IDLE);
            if let Ok(mut free) = slot.try_lock() {
                free.take_if(|it| it.released == released);
            }
        });
    }
}

impl Deref for ExclusivePlane {
    type Target = ControlPlane;

    fn deref(&self) -> &ControlPlane {
        &self.installation.plane
    }
}

/// Starts a control plane with Ichor installed. Returns it with the address at which it calls the webhook.
pub(crate) async fn start_installed() -> Result<(ControlPlane, SocketAddr)> {
    let plane = ControlPlane::start(KubernetesCa::generate()?).await?;
    let webhook = free_address()?;
    install(&plane.kubectl(), webhook.port()).await?;
    Ok((plane, webhook))
}

#[derive(Debug)]
struct Installation {
    plane: Arc<ControlPlane>,
    webhook: SocketAddr,
    /// The webhook configurations, as the manifests define them.
    configurations: Vec<(ApiResource, DynamicObject)>,
    /// When its last test ended.
    released: Instant,
}

impl Installation {
    async fn start() -> Result<Self> {
        let (plane, webhook) = start_installed().await?;
        let client = plane.client().await?;
        let mut configurations = Vec::new();
        for kind in [
            ApiResource::erase::<MutatingWebhookConfiguration>(&()),
            ApiResource::erase::<ValidatingWebhookConfiguration>(&()),
        ] {
            let all: Api<DynamicObject> = Api::all_with(client.clone(), &kind);
            let mut configuration = all.get(WEBHOOKS).await?;
            let ObjectMeta { name, labels, .. } = configuration.metadata;
            configuration.metadata = ObjectMeta {
                name,
                labels,
                ..ObjectMeta::default()
            };
            configurations.push((kind, configuration));
        }
        Ok(Self {
            plane: Arc::new(plane),
            webhook,
            configurations,
            released: Instant::now(),
        })
    }

    /// Deletes what earlier tests left, and restores the webhook configurations.
    async fn reset(&self) -> Result<()> {
        eventually("the webhook of the last test to end", async || {
            Ok(TcpListener::bind(self.webhook).ok().map(drop))
        })
        .await?;
        let client = self.plane.client().await?;
        let (delete, all) = (DeleteParams::default(), ListParams::default());
        for (kind, _) in &self.configurations {
            let configurations: Api<DynamicObject> = Api::all_with(client.clone(), kind);
            configurations.delete_collection(&delete, &all).await?;
        }
        // The API server may call the webhooks for another moment.
        eventually("the objects of earlier tests to be deleted", async || {
            leftovers::delete_all(&self.plane).await.map(Some)
        })
        .await?;
        // A Node that is not ready would hold the drain of the next test's only worker.
        let nodes: Api<Node> = Api::all(client.clone());
        nodes.delete_collection(&delete, &all).await?;
        let leases: Api<Lease> = Api::namespaced(client.clone(), NAMESPACE);
        leases.delete_collection(&delete, &all).await?;
        let secrets: Api<Secret> = Api::namespaced(client.clone(), NAMESPACE);
        eventually("the bundles to be deletable", async || {
            Ok(Some(secrets.delete_collection(&delete, &all).await?))
        })
        .await?;
        for (kind, original) in &self.configurations {
            let configurations: Api<DynamicObject> = Api::all_with(client.clone(), kind);
            let how = PostParams::default();
            configurations.create(&how, original).await?;
        }
        Ok(())
    }
}
