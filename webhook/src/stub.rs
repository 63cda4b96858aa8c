//! In-memory implementations of the ports, for tests and for benchmarks without access reviews [measure-beside-peers].
//! They require the feature `stub`, so that no released binary can use them.

pub use crate::ports::fixed::caches;

use crate::ports::fixed;
use crate::ports::{
    Access, AccessQuestion, AccessReviewer, BundleLookup, LookupError, Page, References, Selector,
};
use async_trait::async_trait;
use k8s_openapi::api::authentication::v1::UserInfo;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Secret;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// A recorded access review.
#[derive(Clone, Debug, PartialEq)]
pub struct AccessReview {
    /// The caller with all attributes.
    pub user: UserInfo,
    /// Verb, group, resource, namespace and name, separated by spaces.
    pub what: String,
}

/// An in-memory API server. By default it grants every permission and contains the cluster `prod` and the Secret
/// `pasted` with a talosconfig.
#[derive(Debug)]
pub struct Stub {
    /// Result of access reviews for Ichor's own resources.
    pub verb: Result<Access, LookupError>,
    /// Result of access reviews for verb `get` on secrets.
    pub get_secret: Result<Access, LookupError>,
    /// Result of every lookup of an object.
    pub lookup: Result<(), LookupError>,
    /// Index of a lookup that fails, if any.
    pub fails: Option<usize>,
    /// Ichor's objects by resource, the `secrets` that contain patches, and `leases`.
    pub objects: BTreeMap<&'static str, Vec<Value>>,
    /// Types of the Secrets by name.
    pub secrets: BTreeMap<String, String>,
    /// State of the bundles in Secrets by name.
    pub bundles: BTreeMap<String, BundleLookup>,
    /// System UUIDs of the Kubernetes Nodes by name.
    pub nodes: BTreeMap<String, String>,
    /// Whether the namespace is being deleted.
    pub terminating: bool,
    /// Delay of each answer.
    pub delay: Duration,
    /// Whether each answer panics, to simulate a bug.
    pub panics: bool,
    /// Counters of requests.
    pub traffic: Traffic,
    /// The log of access reviews. `None` for benchmarks, where it would use too much memory.
    pub log: Option<Mutex<Vec<AccessReview>>>,
}

/// Counters of requests.
#[derive(Debug, Default)]
pub struct Traffic {
    all: AtomicUsize,
    open: AtomicUsize,
    most: AtomicUsize,
}

impl Traffic {
    /// Number of all requests.
    pub fn all(&self) -> usize {
        self.all.load(Ordering::Relaxed)
    }

    /// Maximum number of concurrent requests.
    #[cfg(test)]
    pub(crate) fn at_once(&self) -> usize {
        self.most.load(Ordering::Relaxed)
    }
}

/// A stored TalosCluster.
pub fn cluster(name: &str) -> Value {
    json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosCluster",
        "metadata": {"name": name, "namespace": "ichor-system"},
        "spec": {
            "endpoint": "https://10.5.0.2:6443", "talosVersion": "v1.13.5", "kubernetesVersion": "v1.35.4",
            "versionContract": "v1.13", "secretsBundleRef": {"name": format!("{name}-bundle")},
            "kubernetesAccess": "self",
        },
    })
}

impl Default for Stub {
    fn default() -> Self {
        let kind = ichor_crds::TALOSCONFIG_SECRET_TYPE.to_owned();
        Self {
            verb: Ok(Access::Allowed),
            get_secret: Ok(Access::Allowed),
            lookup: Ok(()),
            fails: None,
            objects: BTreeMap::from([("talosclusters", vec![cluster("prod")])]),
            secrets: BTreeMap::from([("pasted".to_owned(), kind)]),
            bundles: BTreeMap::new(),
            nodes: BTreeMap::new(),
            terminating: false,
            delay: Duration::ZERO,
            panics: false,
            traffic: Traffic::default(),
            log: None,
        }
    }
}

impl Stub {
    /// The logged access reviews, in order.
    #[cfg(test)]
    pub(crate) fn access_reviews(&self) -> Vec<AccessReview> {
        let log = self.log.as_ref().map(Mutex::lock);
        log.map_or_default(|log| log.unwrap_or_else(PoisonError::into_inner).clone())
    }

    async fn wait(&self) -> Result<(), LookupError> {
        assert!(!self.panics, "the stub panics on request");
        let Traffic { all, open, most } = &self.traffic;
        let number = all.fetch_add(1, Ordering::Relaxed);
        most.fetch_max(open.fetch_add(1, Ordering::Relaxed) + 1, Ordering::Relaxed);
        if !self.delay.is_zero() {
            tokio::time::sleep(self.delay).await;
        }
        open.fetch_sub(1, Ordering::Relaxed);
        if self.fails == Some(number) {
            return Err(LookupError::Unreachable);
        }
        Ok(())
    }

    async fn look(&self) -> Result<(), LookupError> {
        self.wait().await?;
        self.lookup.clone()
    }

    async fn named<T: DeserializeOwned>(
        &self,
        resource: &str,
        name: &str,
    ) -> Result<Option<T>, LookupError> {
        self.look().await?;
        let mut all = self.objects.get(resource).into_iter().flatten();
        let found = all.find(|object| object["metadata"]["name"] == name);
        let found = found.cloned().map(serde_json::from_value).transpose();
        found.map_err(|_| LookupError::Unreadable)
    }
}

#[async_trait]
impl AccessReviewer for Stub {
    async fn review(&self, question: AccessQuestion<'_>) -> Result<Access, LookupError> {
        let AccessQuestion {
            user,
            verb,
            group,
            resource,
            namespace,
            name,
        } = question;
        if let Some(log) = &self.log {
            log.lock()
                .unwrap_or_else(PoisonError::into_inner)
                .push(AccessReview {
                    user: user.clone(),
                    what: format!("{verb} {group} {resource} {namespace} {name}"),
                });
        }
        self.wait().await?;
        if resource == "secrets" {
            self.get_secret.clone()
        } else {
            self.verb.clone()
        }
    }
}

#[async_trait]
impl References for Stub {
    async fn list(
        &self,
        _: &str,
        resource: &str,
        selector: &Selector,
        limit: u32,
        from: Option<&str>,
    ) -> Result<Page, LookupError> {
        self.look().await?;
        fixed::page(self.objects.get(resource), selector, limit, from)
    }

    async fn secret_type(&self, _: &str, name: &str) -> Result<Option<String>, LookupError> {
        self.look().await?;
        Ok(self.secrets.get(name).cloned())
    }

    async fn bundle(&self, _: &str, name: &str) -> Result<BundleLookup, LookupError> {
        self.look().await?;
        Ok(self
            .bundles
            .get(name)
            .cloned()
            .unwrap_or(BundleLookup::NoSecret))
    }

    async fn secret(&self, _: &str, name: &str) -> Result<Option<Secret>, LookupError> {
        self.named("secrets", name).await
    }

    async fn lease(&self, _: &str, name: &str) -> Result<Option<Lease>, LookupError> {
        self.named("leases", name).await
    }

    async fn node_system_uuid(&self, name: &str) -> Result<Option<String>, LookupError> {
        self.look().await?;
        Ok(self.nodes.get(name).cloned())
    }

    async fn is_terminating(&self, _: &str) -> Result<bool, LookupError> {
        self.look().await?;
        Ok(self.terminating)
    }
}
