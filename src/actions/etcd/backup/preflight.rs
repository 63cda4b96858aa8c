//! Checks from the user's computer that a snapshot exists and that the key decrypts it, before the
//! user confirms a restore.
//!
//! Only the beginning of the snapshot is read. The controller verifies the whole snapshot later.

use super::Source;
use crate::access::store::{Identities, WrongKey};
use anyhow::{Result, bail, ensure};
use ichor_core::backup::{KEYS_UNCHECKED, select_snapshot};
use ichor_crds::TalosEtcdBackup;
use kube::Client;
use std::time::Duration;

/// Time limit for reading the store, which may be reachable only from the controller.
const STORE_TIMEOUT: Duration = Duration::from_secs(15);

/// Fails if the requested snapshot, or else the newest, certainly cannot be restored. Returns a
/// warning if the restore may fail.
pub async fn try_restore(
    client: &Client,
    backup: &TalosEtcdBackup,
    requested_name: Option<&str>,
    identities: Identities,
) -> Result<Option<String>> {
    let status_entry = select_snapshot(backup, requested_name).map_err(anyhow::Error::msg)?;
    let Some(name) = status_entry
        .map(|snapshot| snapshot.name.as_str())
        .or(requested_name)
    else {
        return Ok(None);
    };
    let read = async {
        let source = Source::of_backup(client, backup).await?;
        if requested_name.is_none() && !source.has(name).await? {
            return Ok(None);
        }
        let snapshot = source.snapshot(Some(name), identities.clone()).await?;
        snapshot.try_identities().await.map(|()| Some(snapshot))
    };
    match tokio::time::timeout(STORE_TIMEOUT, Box::pin(read)).await {
        Ok(Ok(Some(snapshot))) => {
            // Without recorded keys, the snapshot cannot be compared with the cluster's keys.
            return Ok(snapshot
                .encryption_keys()
                .is_none()
                .then(|| KEYS_UNCHECKED.to_owned()));
        }
        Ok(Ok(None)) => bail!(
            "the newest snapshot, {name}, has vanished from the destination. Take another one, or choose an older one with --snapshot"
        ),
        Ok(Err(error)) if error.is::<WrongKey>() => return Err(error),
        // Other errors do not rule out the restore: the controller may be able to reach the store,
        // or may have a copy of the snapshot.
        Ok(Err(_)) | Err(_) => {}
    }

    // The snapshot could not be read, so at least compare the identities with the backup's
    // recipients.
    let encryption = backup.spec.encryption.as_ref();
    let is_encrypted = status_entry.is_some_and(|snapshot| snapshot.encrypted);
    if !is_encrypted
        || encryption.is_none_or(|encryption| identities.match_any(&encryption.recipients))
    {
        return Ok(None);
    }
    let mismatch = "the identity belongs to none of spec.encryption.recipients of the backup";
    ensure!(
        requested_name.is_some(),
        "{mismatch}. Use the right key. If the snapshot is older than these recipients, add --snapshot {name}"
    );
    Ok(Some(format!(
        "{mismatch}. Unless the snapshot is older than these recipients, the restore stops before it wipes anything"
    )))
}
