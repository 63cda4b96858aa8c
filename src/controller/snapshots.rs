//! Opens the stores (buckets or volumes) of TalosEtcdBackups, and keeps a verified local copy of
//! the snapshot for each restore [verify-before-wiping].

use crate::access::store::{Bucket, Identities, Packed, Store, WrongKey};
use crate::access::{Clusters, CredentialUnavailable, Managed, owner};
use crate::kit::Key;
use anyhow::{Context as _, Result, anyhow};
use ichor_core::backup::wiped::EtcdState;
use ichor_core::backup::{KEYS_NOT_RUNNING, Problem, prefix};
use ichor_crds::conditions::{backup as reason, reclaim::CREDENTIAL_UNAVAILABLE};
use ichor_crds::{
    AGE_IDENTITY_KEY, EtcdRestore, TalosCluster, TalosEtcdBackup, TalosMachine, TalosOperation,
};
use kube::api::{Patch, PatchParams};
use kube::{Api, ResourceExt as _};
use serde_json::json;
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, OnceCell};

/// Time limit for checking whether a store has a snapshot.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);

/// An attempt to copy and verify a snapshot.
type Attempt = OnceCell<Result<Packed, String>>;

/// Opens stores, and keeps verified snapshots.
pub struct Snapshots {
    /// The cache of TalosEtcdBackups.
    pub backups: crate::kit::Store<TalosEtcdBackup>,
    /// The client that writes TalosEtcdBackups.
    pub api: Api<TalosEtcdBackup>,
    clusters: Arc<Clusters>,
    machines: crate::kit::Store<TalosMachine>,
    /// The folder in which each backup PVC is mounted under its name.
    claims_dir: PathBuf,
    allow_local_addresses: bool,
    /// The local copies of snapshots, by the UID of the restore that uses them.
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
        claims_dir: PathBuf,
        allow_local_addresses: bool,
    ) -> Self {
        Self {
            backups: manager.store(),
            api: manager.api(),
            clusters,
            machines: manager.store(),
            claims_dir,
            allow_local_addresses,
            copies: Mutex::default(),
        }
    }

    /// Sets or removes the annotation that requests a snapshot.
    pub async fn set_requested(
        &self,
        backup: &TalosEtcdBackup,
        is_set: bool,
    ) -> Result<(), kube::Error> {
        let value = is_set.then_some(ichor_crds::YES);
        let patch = json!({
            "metadata": {"uid": backup.uid(), "annotations": {ichor_crds::BACKUP_NOW: value}},
        });
        self.api
            .patch(
                &backup.name_any(),
                &PatchParams::default(),
                &Patch::Merge(patch),
            )
            .await
            .map(drop)
    }

    /// Opens the store of a backup. The outer error means that a request to the API server failed.
    /// The inner error is a problem to report in the backup's status.
    pub async fn store(
        &self,
        backup: &TalosEtcdBackup,
    ) -> Result<Result<Store, Problem>, CredentialUnavailable> {
        let destination = &backup.spec.destination;
        let prefix = prefix(backup);
        let unavailable = |why: String| Problem::new(reason::STORE_UNAVAILABLE, why);
        if let Some(s3) = &destination.s3 {
            let secret = self
                .clusters
                .find_secret(&s3.credentials_secret_ref.name)
                .await?;
            let bucket = Bucket::of(s3, secret.as_ref(), self.allow_local_addresses)
                .map_err(|why| Problem::new(CREDENTIAL_UNAVAILABLE, why));
            return Ok(bucket.and_then(|bucket| {
                Store::s3(&bucket, &prefix).map_err(|error| unavailable(error.to_string()))
            }));
        }
        let claim = destination
            .volume
            .as_ref()
            .map_or("", |volume| &volume.claim_name);
        let mount = self.claims_dir.join(claim);
        if !ichor_crds::is_object_name(claim) || !mount.is_dir() {
            let text = format!(
                "the PVC {claim} is not mounted in the Pod of the controller; add it to the chart value backups.claims"
            );
            return Ok(Err(Problem::new(reason::CLAIM_NOT_MOUNTED, text)));
        }
        let folder = mount.join(prefix);
        let created = tokio::fs::create_dir_all(&folder)
            .await
            .map_err(|error| format!("{}: {error}", folder.display()));
        Ok(created
            .and_then(|()| Store::folder(&folder).map_err(|error| error.to_string()))
            .map_err(unavailable))
    }

    /// Whether the store of a backup has a snapshot and its metadata file right now. Returns false
    /// if the store does not respond.
    pub async fn is_in_store(&self, backup: &TalosEtcdBackup, snapshot: &str) -> bool {
        let lookup = async {
            let store = self.store(backup).await.ok()?.ok()?;
            store.has(snapshot).await.ok()
        };
        tokio::time::timeout(LOOKUP_TIMEOUT, Box::pin(lookup)).await == Ok(Some(true))
    }

    /// Returns the verified copy of the snapshot for the restore with this UID, and makes the copy
    /// on the first call. Concurrent calls share one attempt. A failed attempt is not cached, so
    /// the next call tries again.
    pub async fn copy(
        &self,
        uid: &str,
        restore: &EtcdRestore,
        cluster: &Managed,
    ) -> Result<Packed, String> {
        let cell = Arc::clone(self.copies.lock().await.entry(uid.to_owned()).or_default());
        let attempt = async || {
            Box::pin(self.make_copy(uid, restore, cluster))
                .await
                .map_err(|error| format!("{error:#}"))
        };
        let copy = cell.get_or_init(attempt).await.clone();
        if copy.is_err() {
            self.copies.lock().await.remove(uid);
        }
        copy
    }

    /// Copies the snapshot to the local disk and verifies it. An existing copy is reused, whether
    /// it is from this restore or from an earlier restore of the cluster.
    async fn make_copy(
        &self,
        uid: &str,
        restore: &EtcdRestore,
        cluster: &Managed,
    ) -> Result<Packed> {
        let inherited = inherited_folder(&cluster.object);
        let folder = if has_copy(&inherited, &restore.snapshot).await {
            inherited
        } else {
            copy_folder(uid)
        };
        tokio::fs::create_dir_all(&folder)
            .await
            .with_context(|| format!("creating {}", folder.display()))?;
        // Prefer an existing local copy. If the process has restarted after the wipe, the backup's
        // store may have gone down with the cluster.
        let store = if has_copy(&folder, &restore.snapshot).await {
            Store::folder(&folder)?
        } else {
            let backup = &restore.backup_ref.name;
            let backup = self
                .backups
                .get(backup)
                .with_context(|| format!("TalosEtcdBackup {backup} does not exist"))?;
            // The local copy is lost if this Pod is replaced, and the store is then needed again.
            // So the store must not be in the cluster that the restore wipes.
            let is_in_cluster = backup
                .status
                .iter()
                .flat_map(|status| &status.conditions)
                .any(|condition| condition.type_ == ichor_crds::conditions::STORE_IN_CLUSTER);
            anyhow::ensure!(
                !is_in_cluster,
                "the store is in the cluster that would be wiped. Cancel this operation, and restore from your computer: ichor backup restore --from URL"
            );
            self.store(&backup)
                .await?
                .map_err(|problem| anyhow!(problem.message))?
        };
        let identities = match &restore.identity_secret_ref {
            Some(reference) => {
                let secret = self.clusters.find_secret(&reference.name).await?;
                let key = secret
                    .and_then(|secret| secret.data?.remove(AGE_IDENTITY_KEY))
                    .with_context(|| {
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
        let mut owner = owner(
            &cluster.bundle,
            &*self.clusters.secrets(&cluster.object).await?,
        )?;
        // A snapshot from before a CA rotation has the previous CA, but still belongs to this
        // cluster.
        let rotation = cluster.object.rotated_cas().kubernetes.iter();
        owner
            .ca
            .extend(rotation.map(|rotated| rotated.previous.as_str()));
        let name = store.find(&restore.snapshot).await;
        let packed = Packed {
            record: store.record(&name).await?,
            store,
            name,
            identities,
            owner: Some(owner),
        };
        let control_planes = self.machines.find(&Key::ControlPlane(cluster.name.clone()));
        let lacks_encryption_keys = packed.encryption_keys().is_some_and(|keys| {
            keys.are_missing_on(control_planes.iter().map(|machine| machine.object()))
        });
        match packed.copy_and_verify(&folder).await {
            Ok(_) if lacks_encryption_keys => Err(anyhow!(KEYS_NOT_RUNNING)),
            Ok((copy, _)) => Ok(copy),
            Err(error) if error.is::<WrongKey>() => Err(anyhow!(
                "{error:#}. Put the right key into the Secret of identitySecretRef before you resume, or cancel this operation and restore again"
            )),
            Err(error) => Err(error),
        }
    }

    /// Deletes the local copy of a restore that has ended or was deleted.
    ///
    /// If the restore has left etcd wiped, its copy may be the only one that is left. That copy is
    /// kept for the next restore of the cluster [restore-outlives-deletion].
    pub async fn forget(&self, restore: &TalosOperation) {
        let uid = restore.uid().unwrap_or_default();
        let own_folder = copy_folder(&uid);
        let had_copy = self.copies.lock().await.remove(&uid).is_some();
        if let Some(cluster) = self.clusters.named(&restore.spec.cluster_ref.name) {
            let inherited = inherited_folder(&cluster);
            match EtcdState::after(restore) {
                EtcdState::Wiped if own_folder.is_dir() => {
                    tokio::fs::remove_dir_all(&inherited).await.ok();
                    tokio::fs::rename(&own_folder, &inherited).await.ok();
                }
                // Delete the inherited copy only if this process has just run the restore. A
                // restore that ended long ago does not prove that etcd works today.
                EtcdState::Restored if had_copy => {
                    tokio::fs::remove_dir_all(&inherited).await.ok();
                }
                _ => {}
            }
        }
        tokio::fs::remove_dir_all(own_folder).await.ok();
    }
}

/// Whether a local folder has a copy of the snapshot.
async fn has_copy(folder: &Path, snapshot: &str) -> bool {
    match Store::folder(folder) {
        Ok(store) => Packed::has_copy_in(folder, &store.find(snapshot).await),
        Err(_) => false,
    }
}

/// Returns the folder in which an unfinished restore leaves its copy for the cluster's next
/// restore.
fn inherited_folder(cluster: &TalosCluster) -> PathBuf {
    copy_folder(&cluster.uid().unwrap_or_default())
}

fn copy_folder(uid: &str) -> PathBuf {
    std::env::temp_dir().join(format!("ichor-restore-{uid}"))
}
