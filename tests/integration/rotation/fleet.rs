//! Replicas behind a Service, like those of a Deployment.

use crate::common;
use anyhow::{Context, Result, ensure};
use ichor_certs::keys;
use ichor_ground::controller::{NAMESPACE, free_address};
use ichor_ground::{Balancer, Controller, ControllerOptions, ExclusivePlane, World, eventually};
use k8s_openapi::api::admissionregistration::v1::{
    MutatingWebhookConfiguration, ValidatingWebhookConfiguration,
};
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use std::net::{SocketAddr, TcpListener};
use std::sync::atomic::{AtomicUsize, Ordering};

/// Name of the Secret of the serving certificate.
pub const SECRET: &str = "ichor-webhook-tls";

/// A control plane and the Service of its replicas. It must be dropped after them.
pub struct Fleet {
    pub options: ControllerOptions,
    pub client: kube::Client,
    /// The address at which the API server reaches the webhook.
    pub service: SocketAddr,
    balancer: Balancer,
    started: AtomicUsize,
    pub plane: ExclusivePlane,
}

pub struct Replica {
    pub controller: Controller,
    pub webhook: SocketAddr,
}

impl Fleet {
    /// Waits for a control plane that no other test uses. `flags` are the flags of the replicas.
    pub async fn start(flags: &[(&str, &str)]) -> Result<Self> {
        let (plane, mut options) = World::exclusive(common::ichor()).await?;
        let service = TcpListener::bind(options.webhook)?;
        for (flag, value) in flags {
            options = options.with(flag, value);
        }
        Ok(Self {
            client: plane.client().await?,
            service: options.webhook,
            options,
            balancer: Balancer::start(service)?,
            started: AtomicUsize::new(0),
            plane,
        })
    }

    /// Starts a replica without waiting until it is ready.
    pub async fn spawn(&self) -> Result<Replica> {
        let number = self.started.fetch_add(1, Ordering::SeqCst);
        let options = ControllerOptions {
            webhook: free_address()?,
            name: format!("{}-{number}", self.options.name),
            ..self.options.clone()
        };
        let controller = Controller::spawn(&self.plane, &options).await?;
        self.balancer.add(options.webhook, controller.admin());
        Ok(Replica {
            controller,
            webhook: options.webhook,
        })
    }

    /// Starts replicas and waits until all are ready.
    pub async fn replicas(&self, number: usize) -> Result<Vec<Replica>> {
        let mut replicas = Vec::new();
        for _ in 0..number {
            replicas.push(self.spawn().await?);
        }
        for replica in &replicas {
            replica.controller.ready().await?;
            eventually("the Service to route to the replica", async || {
                Ok(self.balancer.routes_to(replica.webhook).then_some(()))
            })
            .await?;
        }
        Ok(replicas)
    }

    pub fn secrets(&self) -> Api<Secret> {
        Api::namespaced(self.client.clone(), NAMESPACE)
    }

    /// Returns a value of the Secret, or nothing if it does not exist.
    pub async fn stored(&self, key: &str) -> Result<Vec<u8>> {
        let secret = self.secrets().get_opt(SECRET).await?;
        let data = secret.and_then(|secret| secret.data).unwrap_or_default();
        Ok(data.get(key).map_or_default(|value| value.0.clone()))
    }

    /// Returns the bundle that all webhooks of both configurations have. Fails if they differ.
    pub async fn bundle(&self) -> Result<Vec<u8>> {
        bundle(&self.client).await
    }

    /// Like [`Self::bundle`], but waits while a rotation has updated only one of the configurations.
    pub async fn agreed_bundle(&self) -> Result<Vec<u8>> {
        eventually("all webhooks to have the same bundle", async || {
            self.bundle().await.map(Some)
        })
        .await
    }
}

/// Returns the bundle that all webhooks of both configurations have. Fails if they differ.
pub async fn bundle(client: &kube::Client) -> Result<Vec<u8>> {
    let mutating: Api<MutatingWebhookConfiguration> = Api::all(client.clone());
    let validating: Api<ValidatingWebhookConfiguration> = Api::all(client.clone());
    let (mutating, validating) = tokio::try_join!(mutating.get("ichor"), validating.get("ichor"))?;
    let mutating = mutating.webhooks.into_iter().flatten();
    let validating = validating.webhooks.into_iter().flatten();
    let configs = mutating
        .map(|one| one.client_config)
        .chain(validating.map(|one| one.client_config));
    let mut bundles = configs.map(|config| config.ca_bundle.map_or_default(|b| b.0));
    let first = bundles.next().context("a webhook")?;
    ensure!(bundles.all(|other| other == first), "the webhooks differ");
    Ok(first)
}

/// Returns the first certificate of a PEM text (DER).
pub fn first(pem: &[u8]) -> Result<Vec<u8>> {
    let all = keys::certificates(pem);
    all.into_iter().next().context("no certificate in the text")
}

/// Returns whether the first certificate of a PEM text was issued by this CA (DER).
pub fn is_signed_by(leaf: &[u8], ca: &[u8]) -> Result<bool> {
    let leaf = first(leaf)?;
    let (_, leaf) = x509_parser::parse_x509_certificate(&leaf)?;
    let (_, ca) = x509_parser::parse_x509_certificate(ca)?;
    Ok(leaf.verify_signature(Some(ca.public_key())).is_ok())
}
