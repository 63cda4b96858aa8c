//! The stores of the backups, and the copies of snapshots that restores keep.

use crate::access::store::{Bucket, Identities, Packed, Store};
use crate::access::{Clusters, CredentialUnavailable, Managed, owner};
use anyhow::{Context as _, Result, anyhow};
use ichor_core::backup::{Problem, prefix};
use ichor_crds::conditions::{backup as reason, reclaim::CREDENTIAL_UNAVAILABLE};
use ichor_crds::{AGE_IDENTITY_KEY, EtcdRestore, TalosEtcdBackup};
use kube::api::{Patch, PatchParams};
use kube::{Api, ResourceExt as _};
use serde_json::json;
use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::{Mutex, OnceCell};

/// An attempt to copy and verify a snapshot.
type Attempt = OnceCell<Result<Packed, String>>;

/// Opens stores, and keeps verified snapshots.
pub struct Snapshots {
    /// The backups.
    pub backups: crate::kit::Store<TalosEtcdBackup>,
    /// Changes them.
    pub api: Api<TalosEtcdBackup>,
    clusters: Arc<Clusters>,
    /// The folder in which claims are mounted.
    claims: PathBuf,
    allow_local_addresses: bool,
    /// The copies, by the UID of their restore.
    copies: Mutex<HashMap<String, Arc<Attempt>>>,
}

impl std::fmt::Debug for Snapshots {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Snapshots").finish_non_exhaustive()
    }
}

impl Snapshots {
    /// Creates the service.
    pub fn new(
        manager: &mut crate::kit::Manager,
        clusters: Arc<Clusters>,
        claims: PathBuf,
        allow_local_addresses: bool,
    ) -> Self {
        Self {
            backups: manager.store(),
            api: manager.api(),
            clusters,
            claims,
            allow_local_addresses,
            copies: Mutex::default(),
        }
    }

    /// Sets or removes the annotation that requests a snapshot.
    pub async fn request(&self, backup: &TalosEtcdBackup, is_set: bool) -> Result<(), kube::Error> {
        let patch = json!({"metadata": {"uid": backup.uid(), "annotations": {ichor_crds::BACKUP_NOW: is_set.then_some(ichor_crds::YES)}}});
        self.api
            .patch(
                &backup.name_any(),
                &PatchParams::default(),
                &Patch::Merge(patch),
            )
            .await
            .map(drop)
    }

    /// Opens the destination of a backup. The outer error is one of the API server.
    pub async fn store(
        &self,
        backup: &TalosEtcdBackup,
    ) -> Result<Result<Store, Problem>, CredentialUnavailable> {
        let (destination, prefix) = (&backup.spec.destination, prefix(backup));
        let unavailable = |why: String| Problem::new(reason::STORE_UNAVAILABLE, why);
        if let Some(s3) = &destination.s3 {
            let secret = self
                .clusters
                .find_secret(&s3.credentials_secret_ref.name)
                .await?;
            let bucket = Bucket::of(s3, secret.as_ref(), self.allow_local_addresses)
                .map_err(|why| Problem::new(CREDENTIAL_UNAVAILABLE, why));
            return Ok(bucket
                .and_then(|it| Store::s3(&it, &prefix).map_err(|it| unavailable(it.to_string()))));
        }
        let claim = destination.volume.as_ref().map_or("", |it| &it.claim_name);
        let mount = self.claims.join(claim);
        if !ichor_crds::is_object_name(claim) || !mount.is_dir() {
            let text = format!(
                "the claim {claim} is not mounted in the Pod of the controller; add it to the chart value backups.claims"
            );
            return Ok(Err(Problem::new(reason::CLAIM_NOT_MOUNTED, text)));
        }
        let folder = mount.join(prefix);
        let created = tokio::fs::create_dir_all(&folder)
            .await
            .map_err(|it| format!("{}: {it}", folder.display()));
        Ok(created
            .and_then(|()| Store::folder(&folder).map_err(|it| it.to_string()))
            .map_err(unavailable))
    }

    /// Returns the verified copy for the restore with this UID. The machines of a step share one attempt, and an error is not kept.
    pub async fn copy(
        &self,
        uid: &str,
        restore: &EtcdRestore,
        cluster: &Managed,
    ) -> Result<Packed, String> {
        let cell = Arc::clone(self.copies.lock().await.entry(uid.to_owned()).or_default());
        let keep = async || {
            Box::pin(self.keep(uid, restore, cluster))
                .await
                .map_err(|it| format!("{it:#}"))
        };
        let copy = cell.get_or_init(keep).await.clone();
        if copy.is_err() {
            self.copies.lock().await.remove(uid);
        }
        copy
    }

    async fn keep(&self, uid: &str, restore: &EtcdRestore, cluster: &Managed) -> Result<Packed> {
        let (folder, name) = (folder(uid), &restore.snapshot);
        tokio::fs::create_dir_all(&folder)
            .await
            .with_context(|| format!("creating {}", folder.display()))?;
        // After a restart of the process, the store may be gone with the cluster.
        let store = if Packed::is_kept(&folder, name) {
            Store::folder(&folder)?
        } else {
            let backup = &restore.backup_ref.name;
            let backup = self
                .backups
                .get(backup)
                .with_context(|| format!("TalosEtcdBackup {backup} does not exist"))?;
            // The copy is lost with this Pod, and then the store is needed again.
            let mut conditions = backup.status.iter().flat_map(|it| &it.conditions);
            anyhow::ensure!(
                conditions.all(|it| it.type_ != ichor_crds::conditions::STORE_IN_CLUSTER),
                "the store is in the cluster that would be wiped. Delete this operation, and restore from your computer: ichor backup restore --from URL"
            );
            self.store(&backup)
                .await?
                .map_err(|it| anyhow!(it.message))?
        };
        let identities = match &restore.identity_secret_ref {
            Some(reference) => {
                let secret = self.clusters.find_secret(&reference.name).await?;
                let key = secret.and_then(|it| it.data?.remove(AGE_IDENTITY_KEY));
                let key = key.with_context(|| {
                    format!(
                        "there is no Secret {} with the key {AGE_IDENTITY_KEY}",
                        reference.name
                    )
                })?;
                Identities::parse(&key.0)
                    .with_context(|| format!("Secret {} cannot be used", reference.name))?
            }
            None => Identities::default(),
        };
        let owner = owner(
            &cluster.bundle,
            &*self.clusters.secrets(&cluster.object).await?,
        )?;
        let packed = Packed {
            record: store.record(name).await?,
            store,
            name: name.clone(),
            identities,
            owner: Some(owner),
        };
        Ok(packed.keep(&folder).await?.0)
    }

    /// Deletes the copy of a restore that has ended.
    pub async fn forget(&self, uid: &str) {
        self.copies.lock().await.remove(uid);
        tokio::fs::remove_dir_all(folder(uid)).await.ok();
    }
}

fn folder(uid: &str) -> PathBuf {
    std::env::temp_dir().join(format!("ichor-restore-{uid}"))
}
