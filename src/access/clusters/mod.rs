//! Managed clusters. Their secrets bundles are read when they are needed and never stored. Each credential is made for one node
//! [short-lived-credentials].

pub mod keychain;
mod secrets;
mod shared;

use self::keychain::{Keychain, MissingCa};
use self::secrets::{Identified, before, earlier, id_of, replaced};
use self::shared::Shared;
use crate::kit::{Store, Stored, live};
use crate::runtime::clock;
use ichor_certs::bundle::ValueError;
use ichor_certs::file::{self, FileError};
use ichor_certs::{BundleError, CertificateCache, MintError, Role, SecretsBundle};
use ichor_core::Parsed;
use ichor_core::config::rotation;
use ichor_crds::{BUNDLE_KEY, TALOSCONFIG_KEY, TALOSCONFIG_SECRET_TYPE, TalosCluster};
use ichor_machineconfig::{Secrets, SecretsError};
use ichor_talos::{Credential, CredentialError, Talosconfig, TalosconfigError};
use ichor_webhook::SharedSecrets;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use kube::{Api, Client, ResourceExt};
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

/// Maximum number of certificates in the cache. Machines are checked in turn, so a cache for fewer than all of them would never have a hit.
const CERTIFICATES: usize = 14_000;

/// The reason why there is no credential. The texts are written by Ichor and may appear in a status.
#[derive(Debug, thiserror::Error)]
pub enum CredentialUnavailable {
    /// The Secret does not exist.
    #[error("Secret {0} does not exist")]
    NoSecret(String),
    /// The Secret is of another type.
    #[error("Secret {0} is not of type {TALOSCONFIG_SECRET_TYPE}")]
    WrongType(String),
    /// The Secret does not have the key.
    #[error("Secret {secret} has no key {key:?}")]
    NoKey {
        /// The Secret.
        secret: String,
        /// The key.
        key: &'static str,
    },
    /// The file in the Secret cannot be read.
    #[error("Secret {0}: {1}")]
    File(String, FileError),
    /// The bundle is defective.
    #[error("Secret {secret}: {defect}")]
    Bundle {
        /// The Secret.
        secret: String,
        /// The defect.
        defect: BundleError,
    },
    /// The bundle has no secret that a configuration requires.
    #[error("Secret {secret}: {defect}")]
    Secrets {
        /// The Secret.
        secret: String,
        /// The defect.
        defect: SecretsError,
    },
    /// Another cluster used these secrets first.
    #[error(
        "Secret {secret} is not used for this cluster: TalosCluster {other:?} used these secrets first and {shared}"
    )]
    Shared {
        /// The Secret.
        secret: String,
        /// The other cluster.
        other: String,
        /// What the two clusters share.
        shared: SharedSecrets,
    },
    /// The content of the Secret was replaced by the secrets of another cluster.
    #[error(
        "Secret {secret} no longer contains the secrets of this cluster, whose ID is {id}. Its machines accept no others: restore the previous \
         content of the Secret. To use the new secrets, create another TalosCluster with another Secret"
    )]
    Replaced {
        /// The Secret.
        secret: String,
        /// The recorded ID of the cluster.
        id: String,
    },
    /// The key of a rotated CA is missing.
    #[error(transparent)]
    Rotated(#[from] MissingCa),
    /// The talosconfig is defective.
    #[error("Secret {secret}: {defect}")]
    Talosconfig {
        /// The Secret.
        secret: String,
        /// The defect.
        defect: TalosconfigError,
    },
    /// No certificate could be made.
    #[error("{0}")]
    Mint(#[from] MintError),
    /// The new credential is not valid.
    #[error("{0}")]
    Credential(#[from] CredentialError),
    /// The API server did not answer, or rejected the request.
    #[error("clusters and their Secrets could not be read: {0}")]
    Kubernetes(#[source] kube::Error),
}

/// A managed cluster with its secrets bundle.
#[derive(Clone, Debug)]
pub struct Managed {
    /// Name of the TalosCluster.
    pub name: String,
    /// The object.
    pub object: Stored<TalosCluster>,
    /// Its secrets bundle.
    pub bundle: Arc<SecretsBundle>,
}

/// The secrets that the configurations of a cluster contain.
#[derive(Debug)]
pub struct CheckedSecrets {
    secrets: Secrets,
    /// Why no new machine may get them.
    pub defect: Option<ValueError>,
}

impl std::ops::Deref for CheckedSecrets {
    type Target = Secrets;

    fn deref(&self) -> &Secrets {
        &self.secrets
    }
}

/// Name of a cluster whose bundle cannot be used, and its cluster ID if that is known.
pub type Unreadable = (String, Option<String>);

/// The resourceVersion of the Secret that was last read for each cluster; `None` if the Secret did not exist.
#[derive(Default)]
struct Versions(Mutex<HashMap<String, Option<String>>>);

impl Versions {
    /// Stores the version that was read. Returns whether it differs from the last one.
    fn note(&self, cluster: &str, version: Option<String>) -> bool {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let last = known.remove(cluster);
        let is_changed = last.is_some_and(|last| last != version);
        known.insert(cluster.to_owned(), version);
        is_changed
    }
}

type Changed = Box<dyn Fn(String) + Send + Sync>;

/// Reads managed clusters and makes their credentials.
pub struct Clusters {
    secrets: Api<Secret>,
    live: Api<Parsed<TalosCluster>>,
    store: Store<TalosCluster>,
    certificates: CertificateCache,
    /// The bundles of visits that take place now, by the name of the Secret and the rotations of its cluster.
    visits: Shared<SecretsBundle>,
    /// The secrets for configurations that these visits render, by the name of the cluster and the fingerprint of its bundle.
    renderings: Shared<CheckedSecrets>,
    versions: Versions,
    changed: OnceLock<Changed>,
}

impl std::fmt::Debug for Clusters {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Clusters")
            .field("store", &self.store)
            .finish_non_exhaustive()
    }
}

impl Clusters {
    /// Creates access to the clusters of a namespace.
    pub fn new(client: &Client, namespace: &str, store: Store<TalosCluster>) -> Self {
        Self {
            secrets: Api::namespaced(client.clone(), namespace),
            live: Api::namespaced(client.clone(), namespace),
            store,
            certificates: CertificateCache::new(CERTIFICATES),
            visits: Shared::default(),
            renderings: Shared::default(),
            versions: Versions::default(),
            changed: OnceLock::new(),
        }
    }

    /// Calls `changed` with the name of a cluster when a read finds that its bundle was changed or deleted. Secrets are not watched. Only
    /// the first callback is registered.
    pub fn on_bundle_change(&self, changed: impl Fn(String) + Send + Sync + 'static) {
        self.changed.get_or_init(|| Box::new(changed));
    }

    /// Returns the cluster with this name. If the store does not have it yet, it is read from the API server, because a request may be
    /// created immediately after its cluster.
    pub async fn find(&self, name: &str) -> Result<Option<Stored<TalosCluster>>, kube::Error> {
        if let Some(cluster) = self.named(name) {
            return Ok(Some(cluster));
        }
        let found = self.live.get_opt(name).await?;
        Ok(found.filter(Parsed::is_complete).map(Arc::new))
    }

    /// Returns the cluster with this name if the store has it.
    pub fn named(&self, name: &str) -> Option<Stored<TalosCluster>> {
        self.store.get(name).filter(|cluster| cluster.is_complete())
    }

    fn all(&self) -> impl Iterator<Item = Stored<TalosCluster>> {
        let all = self.store.all().into_iter();
        all.filter(|cluster| cluster.is_complete())
    }

    /// Reads the bundle of a cluster, and checks that it is the one that the cluster has always had, and that no other cluster used the same
    /// secrets first. Every use of the secrets of a cluster starts here.
    pub async fn managed(
        &self,
        cluster: Stored<TalosCluster>,
    ) -> Result<Managed, CredentialUnavailable> {
        let bundle = self.bundle(&cluster).await?;
        self.check(&cluster, &bundle).await?;
        Ok(Managed::new(cluster, bundle.into()))
    }

    /// Does the same for one of many visits to the machines of a cluster. Visits that take place at the same time share a read of its bundle,
    /// which may be some seconds old. If a machine does not accept it, read it with [`Self::managed`].
    pub async fn visited(
        &self,
        cluster: Stored<TalosCluster>,
    ) -> Result<Managed, CredentialUnavailable> {
        let secret = &cluster.spec.secrets_bundle_ref.name;
        let rotations = cluster.rotated_cas().all();
        let name = rotations.fold(secret.clone(), |name, (ca, it)| {
            format!("{name} {ca} {} {:?}", it.certificate, it.pass)
        });
        let bundle = self.visits.get(&name, self.bundle(&cluster)).await?;
        self.check(&cluster, &bundle).await?;
        Ok(Managed::new(cluster, bundle))
    }

    /// Fails if the cluster had other secrets before, or if another cluster used the same secrets first [one-bundle-per-cluster].
    async fn check(
        &self,
        cluster: &TalosCluster,
        bundle: &SecretsBundle,
    ) -> Result<(), CredentialUnavailable> {
        is_unchanged(cluster, bundle)?;
        for other in before(cluster, bundle.cluster_id(), self.all()) {
            let theirs = readable(self.bundle(&other).await)?;
            let id = id_of(&other, theirs.as_ref().map(SecretsBundle::cluster_id));
            is_first(cluster, bundle, &[(other, id)])?;
        }
        Ok(())
    }

    /// Returns the clusters whose bundle can be used and whose CA is valid at `now`, and the names of all others with their last known
    /// cluster IDs. The clusters are read from the API server: a machine must not be treated as foreign because the store does not have its
    /// cluster yet [ca-decides].
    pub async fn readable(
        &self,
        now: Timestamp,
    ) -> Result<(Vec<Managed>, Vec<Unreadable>), CredentialUnavailable> {
        let listed = live::list(&self.live, None, |cluster| {
            cluster.is_complete().then(|| Arc::new(cluster))
        });
        let listed = listed.await.map_err(CredentialUnavailable::Kubernetes)?;
        let (mut all, mut bundles) = (Vec::new(), Vec::new());
        for cluster in listed {
            let bundle = readable(self.bundle(&cluster).await)?;
            let id = id_of(&cluster, bundle.as_ref().map(SecretsBundle::cluster_id));
            all.push((cluster, id));
            bundles.push(bundle);
        }
        let (mut usable, mut unusable) = (Vec::new(), Vec::new());
        for ((cluster, id), bundle) in all.iter().zip(bundles) {
            let is_usable = |bundle: &SecretsBundle| {
                let is_own = is_unchanged(cluster, bundle).is_ok();
                is_own && bundle.os_ca(now).is_ok() && is_first(cluster, bundle, &all).is_ok()
            };
            match bundle.filter(is_usable) {
                Some(bundle) => usable.push(Managed::new(Arc::clone(cluster), bundle.into())),
                None => unusable.push((cluster.name_any(), id.clone())),
            }
        }
        Ok((usable, unusable))
    }

    /// Returns the secrets for a configuration that is rendered during a visit. Visits with the same bundle share a read, so the secrets are
    /// never older than the bundle.
    pub async fn visited_secrets(
        &self,
        cluster: &Managed,
    ) -> Result<Arc<CheckedSecrets>, CredentialUnavailable> {
        let name = format!("{} {:?}", cluster.name, cluster.bundle.fingerprint());
        self.renderings
            .get(&name, self.secrets(&cluster.object))
            .await
    }

    /// Reads the secrets that the configurations of a cluster contain.
    pub async fn secrets(
        &self,
        cluster: &TalosCluster,
    ) -> Result<CheckedSecrets, CredentialUnavailable> {
        let text = self.bundle_text(cluster).await?;
        let bundle = parse(cluster, &text)?;
        self.check(cluster, &bundle).await?;
        let text = file::decode(&text.0).map_err(|defect| unreadable(cluster, defect))?;
        let defect = bundle.check_values().err();
        let secrets = Secrets::parse(&text).map(|secrets| CheckedSecrets { secrets, defect });
        secrets.map_err(|defect| CredentialUnavailable::Secrets {
            secret: cluster.spec.secrets_bundle_ref.name.clone(),
            defect,
        })
    }

    async fn bundle(&self, cluster: &TalosCluster) -> Result<SecretsBundle, CredentialUnavailable> {
        parse(cluster, &self.bundle_text(cluster).await?)
    }

    /// Reads the bundle of a cluster, with its rotated CAs.
    async fn bundle_text(
        &self,
        cluster: &TalosCluster,
    ) -> Result<ByteString, CredentialUnavailable> {
        let keychain = self.keychain(cluster).await?;
        Ok(ByteString(keychain.bundle(cluster.rotated_cas())?))
    }

    /// Reads a cluster from the API server [read-live-before-acting].
    pub async fn latest(&self, name: &str) -> Result<Option<TalosCluster>, kube::Error> {
        Ok(self
            .live
            .get_opt(name)
            .await?
            .and_then(Parsed::into_complete))
    }

    /// Returns a cluster with the CAs that its status names, which need not be stored yet.
    pub async fn with_keychain(
        &self,
        cluster: TalosCluster,
        keychain: &Keychain,
    ) -> Result<Managed, CredentialUnavailable> {
        let bundle = parse(
            &cluster,
            &ByteString(keychain.bundle(cluster.rotated_cas())?),
        )?;
        self.check(&cluster, &bundle).await?;
        Ok(Managed::new(Arc::new(cluster.into()), bundle.into()))
    }

    /// Reads the bundle of a cluster, and the Secrets of its rotations.
    pub async fn keychain(
        &self,
        cluster: &TalosCluster,
    ) -> Result<Keychain, CredentialUnavailable> {
        let secret = cluster.spec.secrets_bundle_ref.name.clone();
        let read = self.find_secret(&secret).await?;
        let version = read.as_ref().and_then(ResourceExt::resource_version);
        let name = cluster.name_any();
        if self.versions.note(&name, version)
            && let Some(changed) = self.changed.get()
        {
            changed(name);
        }
        let read = read.ok_or_else(|| CredentialUnavailable::NoSecret(secret.clone()))?;
        let mut keychain = Keychain::new(&secret, value(&read, &secret, BUNDLE_KEY)?.0);
        for name in rotation::secret_names(cluster) {
            keychain.add(self.find_secret(name).await?.as_ref());
        }
        Ok(keychain)
    }

    /// Makes a credential for one node from the bundle of its cluster. It is only kept in memory.
    pub(in crate::access) fn credential(
        &self,
        managed: &Managed,
        address: IpAddr,
        role: Role,
    ) -> Result<Credential, CredentialUnavailable> {
        let now = clock::now();
        let defective = |error| match error {
            MintError::Bundle(defect) => CredentialUnavailable::Bundle {
                secret: managed.object.spec.secrets_bundle_ref.name.clone(),
                defect,
            },
            error @ MintError::Sign(_) => error.into(),
        };
        let client = self
            .certificates
            .client(&managed.bundle, address, role, now)
            .map_err(defective)?;
        let ca = managed.bundle.os_ca(now).map_err(MintError::from);
        Ok(Credential::minted(ca.map_err(defective)?, &client)?)
    }

    /// Reads the credential from the Secret of a pasted talosconfig. Also returns whether the talosconfig has a `proxy-url`.
    pub(in crate::access) async fn pasted(
        &self,
        name: &str,
    ) -> Result<(Credential, bool), CredentialUnavailable> {
        let found = self.find_secret(name).await?;
        let secret = found.ok_or_else(|| CredentialUnavailable::NoSecret(name.to_owned()))?;
        if secret.type_.as_deref() != Some(TALOSCONFIG_SECRET_TYPE) {
            return Err(CredentialUnavailable::WrongType(name.to_owned()));
        }
        let text = value(&secret, name, TALOSCONFIG_KEY)?;
        let text = file::read(&text.0);
        let text = text.map_err(|defect| CredentialUnavailable::File(name.to_owned(), defect))?;
        let credential = Talosconfig::parse(&text).and_then(|config| config.context(None));
        let credential = credential.map_err(|defect| CredentialUnavailable::Talosconfig {
            secret: name.to_owned(),
            defect,
        })?;
        // This is only for a hint, so it does not matter which context has it.
        Ok((credential, text.contains("proxy-url")))
    }

    /// Reads a Secret in the namespace of the clusters.
    pub async fn find_secret(&self, name: &str) -> Result<Option<Secret>, CredentialUnavailable> {
        let found = self.secrets.get_opt(name).await;
        found.map_err(CredentialUnavailable::Kubernetes)
    }
}

impl Managed {
    fn new(object: Stored<TalosCluster>, bundle: Arc<SecretsBundle>) -> Self {
        Self {
            name: object.name_any(),
            object,
            bundle,
        }
    }
}

fn parse(
    cluster: &TalosCluster,
    text: &ByteString,
) -> Result<SecretsBundle, CredentialUnavailable> {
    SecretsBundle::parse(&text.0).map_err(|defect| match file::read(&text.0) {
        Ok(_) => CredentialUnavailable::Bundle {
            secret: cluster.spec.secrets_bundle_ref.name.clone(),
            defect,
        },
        Err(cause) => unreadable(cluster, cause),
    })
}

fn unreadable(cluster: &TalosCluster, defect: FileError) -> CredentialUnavailable {
    CredentialUnavailable::File(cluster.spec.secrets_bundle_ref.name.clone(), defect)
}

/// Fails if the content of the Secret of a cluster was replaced.
fn is_unchanged(
    cluster: &TalosCluster,
    bundle: &SecretsBundle,
) -> Result<(), CredentialUnavailable> {
    match replaced(cluster, bundle.cluster_id()) {
        None => Ok(()),
        Some(id) => Err(CredentialUnavailable::Replaced {
            secret: cluster.spec.secrets_bundle_ref.name.clone(),
            id: id.to_owned(),
        }),
    }
}

/// Fails if one of `all` used the secrets of a cluster first.
fn is_first(
    cluster: &TalosCluster,
    bundle: &SecretsBundle,
    all: &[Identified],
) -> Result<(), CredentialUnavailable> {
    match earlier(cluster, bundle.cluster_id(), all) {
        None => Ok(()),
        Some((other, shared)) => Err(CredentialUnavailable::Shared {
            secret: cluster.spec.secrets_bundle_ref.name.clone(),
            other,
            shared,
        }),
    }
}

/// Returns what could be read. Only a failure of the API server is an error.
fn readable<T>(read: Result<T, CredentialUnavailable>) -> Result<Option<T>, CredentialUnavailable> {
    match read {
        Ok(read) => Ok(Some(read)),
        Err(error @ CredentialUnavailable::Kubernetes(_)) => Err(error),
        Err(error) => {
            tracing::debug!(%error, "a secrets bundle cannot be used");
            Ok(None)
        }
    }
}

fn value(
    secret: &Secret,
    name: &str,
    key: &'static str,
) -> Result<ByteString, CredentialUnavailable> {
    let data = secret.data.as_ref().and_then(|data| data.get(key));
    data.cloned().ok_or_else(|| CredentialUnavailable::NoKey {
        secret: name.to_owned(),
        key,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_or_deleted_bundle_is_reported_once() {
        let versions = Versions::default();
        for (cluster, version, changed) in [
            ("prod", Some("1"), false),
            ("prod", Some("1"), false),
            ("lab", None, false),
            ("prod", None, true),
            ("prod", None, false),
            ("prod", Some("2"), true),
            ("lab", Some("2"), true),
        ] {
            let noticed = versions.note(cluster, version.map(str::to_owned));
            assert_eq!(noticed, changed, "{cluster} {version:?}");
        }
    }
}
