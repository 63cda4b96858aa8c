//! Reads and writes etcd snapshots in a store, which is a folder in an S3 bucket or on a disk.
//!
//! A file appears in a store only when it is complete. Beside each snapshot, Ichor writes a small
//! JSON file with the time, the hash, the versions and other metadata of the snapshot. This file is
//! called the snapshot's record ([`Record`]). Snapshots from other tools have no record.

mod pack;
mod s3;
#[cfg(test)]
mod tests;
mod unpack;

pub use pack::encrypt;
pub use s3::Bucket;
pub use unpack::{Identities, Packed, WrongKey};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use ichor_core::backup::{
    File, Record, find_file, is_snapshot, objects_file_name, record_file_name,
};
use ichor_crds::Snapshot;
use ichor_crds::text::bounded;
use jiff::Timestamp;
use object_store::aws::Checksum;
use object_store::local::LocalFileSystem;
use object_store::prefix::PrefixStore;
use object_store::{ObjectStore, ObjectStoreExt as _, path::Path as Key};
use std::collections::HashSet;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio_util::io::{StreamReader, SyncIoBridge};

/// Maximum size of a snapshot's metadata file, in bytes.
const RECORD_BYTES_MAX: u64 = 16 << 10;
/// Number of metadata files that are read at the same time.
const CONCURRENT_READS: usize = 8;

/// A failed request to a store. The message contains no credentials, and only the error code from
/// the store's response.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{text}")]
pub struct StoreError {
    text: String,
    /// Whether no connection to the store could be made.
    pub is_unreachable: bool,
}

impl StoreError {
    fn new(text: impl Into<String>) -> Self {
        Self {
            text: text.into(),
            is_unreachable: false,
        }
    }
}

/// A folder with snapshots.
#[derive(Clone, Debug)]
pub struct Store {
    files: Arc<dyn ObjectStore>,
    /// For a bucket, a second client for the folder, which sends a checksum with each upload.
    with_checksums: Option<Arc<dyn ObjectStore>>,
    /// Whether the bucket has rejected an upload because it had no checksum.
    requires_checksums: Arc<AtomicBool>,
    /// The URL or path of the folder, for messages.
    location: String,
    /// The path of the folder, if it is on a disk.
    folder: Option<PathBuf>,
}

impl Store {
    /// Opens a folder in a bucket.
    pub fn s3(bucket: &Bucket, prefix: &str) -> Result<Self, StoreError> {
        let key =
            Key::parse(prefix).map_err(|_| StoreError::new("the prefix is not a valid path"))?;
        let open = |checksum| -> Result<Arc<dyn ObjectStore>, StoreError> {
            Ok(Arc::new(PrefixStore::new(
                bucket.client(checksum)?,
                key.clone(),
            )))
        };
        Ok(Self {
            files: open(None)?,
            with_checksums: Some(open(Some(Checksum::SHA256))?),
            requires_checksums: Arc::default(),
            location: format!(
                "{}/{}/{prefix}",
                bucket.endpoint.trim_end_matches('/'),
                bucket.name
            ),
            folder: None,
        })
    }

    /// Opens a folder on a disk.
    pub fn folder(path: &Path) -> Result<Self, StoreError> {
        let location = path.display().to_string();
        let files = LocalFileSystem::new_with_prefix(path)
            .map_err(|error| s3::describe(&location, &error))?;
        Ok(Self {
            files: Arc::new(files.with_fsync(true)),
            with_checksums: None,
            requires_checksums: Arc::default(),
            location,
            folder: Some(path.to_owned()),
        })
    }

    /// Returns the URL or path of the folder.
    pub fn location(&self) -> &str {
        &self.location
    }

    /// Runs `write` without checksums. If that fails and the bucket has asked for checksums, runs
    /// `write` again with them.
    ///
    /// No single setting works everywhere: a bucket with Object Lock requires checksums, and some
    /// other services reject them.
    pub async fn upload<T, F>(&self, write: impl Fn(Self) -> F) -> anyhow::Result<T>
    where
        F: Future<Output = anyhow::Result<T>>,
    {
        let written = write(self.clone()).await;
        match &self.with_checksums {
            Some(files) if written.is_err() && self.requires_checksums.load(Ordering::Relaxed) => {
                let files = Arc::clone(files);
                write(Self {
                    files,
                    ..self.clone()
                })
                .await
            }
            _ => written,
        }
    }

    /// Lists the names of all files.
    pub async fn names(&self) -> Result<Vec<String>, StoreError> {
        let listed = self.files.list_with_delimiter(None).await;
        let objects = listed.map_err(|error| self.failed(&error))?.objects;
        let names = objects
            .iter()
            .filter_map(|object| object.location.filename());
        Ok(names.map(str::to_owned).collect())
    }

    /// Whether the folder has both a snapshot and its metadata file.
    pub async fn has(&self, snapshot: &str) -> Result<bool, StoreError> {
        let names = self.names().await?;
        Ok(
            names.iter().any(|name| name == snapshot)
                && names.contains(&record_file_name(snapshot)),
        )
    }

    /// Completes a snapshot name that a user has given without its file extension. If no file
    /// matches, the name is returned unchanged, and the later read reports the error.
    pub async fn find(&self, given: &str) -> String {
        if is_snapshot(given) {
            return given.to_owned();
        }
        let names = self.names().await.unwrap_or_default();
        find_file(&names, given).unwrap_or(given).to_owned()
    }

    /// Lists the newest `limit` snapshots whose names pass `is_wanted`, the newest first. Reads the
    /// metadata file of each snapshot, unless `known` already has its metadata.
    pub async fn list(
        &self,
        is_wanted: impl Fn(&str) -> bool,
        known: &[Snapshot],
        limit: usize,
    ) -> Result<Vec<File>, StoreError> {
        let objects = self
            .files
            .list_with_delimiter(None)
            .await
            .map_err(|error| self.failed(&error))?
            .objects;
        let names: HashSet<_> = objects
            .iter()
            .filter_map(|object| object.location.filename())
            .collect();
        let snapshots = objects.iter().filter_map(|object| {
            let name = object
                .location
                .filename()
                .filter(|name| is_snapshot(name) && is_wanted(name))?;
            let stored_at =
                Timestamp::from_millisecond(object.last_modified.timestamp_millis()).ok()?;
            Some(File {
                name: name.to_owned(),
                size: object.size,
                stored_at,
                record: None,
            })
        });
        let mut files: Vec<_> = snapshots.collect();
        // Each metadata file costs a request, so first choose the newest files by their
        // modification time. The final order below uses the exact time from the metadata.
        files.sort_by(|left, right| {
            (right.stored_at, &right.name).cmp(&(left.stored_at, &left.name))
        });
        files.truncate(limit);
        let reads = files
            .iter_mut()
            .filter(|file| names.contains(record_file_name(&file.name).as_str()))
            .map(async |file| {
                file.record = match known.iter().find(|snapshot| snapshot.name == file.name) {
                    Some(record) => Some(record.clone()),
                    None => self.record(&file.name).await?.map(|record| record.snapshot),
                };
                Ok::<_, StoreError>(())
            });
        stream::iter(reads.collect::<Vec<_>>())
            .buffer_unordered(CONCURRENT_READS)
            .try_collect::<()>()
            .await?;
        files.sort_by_key(|file| std::cmp::Reverse(file.taken_at()));
        Ok(files)
    }

    /// Lists the subfolders, as a hint for a user who has named a folder without snapshots.
    pub async fn folders(&self) -> Result<Vec<String>, StoreError> {
        let prefixes = self
            .files
            .list_with_delimiter(None)
            .await
            .map_err(|error| self.failed(&error))?
            .common_prefixes;
        Ok(prefixes
            .iter()
            .filter_map(|prefix| Some(bounded(prefix.filename()?, 253)))
            .collect())
    }

    /// Reads the metadata file of a snapshot. Returns `None` if the file is missing, is invalid, or
    /// describes another snapshot.
    pub async fn record(&self, snapshot: &str) -> Result<Option<Record>, StoreError> {
        let text = self
            .read(&record_file_name(snapshot), RECORD_BYTES_MAX)
            .await?;
        Ok(text
            .and_then(|text| serde_json::from_slice::<Record>(&text).ok())
            .filter(|record| record.snapshot.name == snapshot && snapshot.len() <= 253)
            .map(|record| Record {
                snapshot: within_status_limits(record.snapshot),
                encryption: record.encryption,
            }))
    }

    /// Reads a file; `None` if it does not exist or has more than `limit` bytes.
    pub async fn read(&self, name: &str, limit: u64) -> Result<Option<Vec<u8>>, StoreError> {
        let read = async {
            let found = self.files.get(&key(name)).await?;
            if found.meta.size > limit {
                return Ok(None);
            }
            Ok(Some(found.bytes().await?.into()))
        };
        match read.await {
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            read => read.map_err(|error| self.failed(&error)),
        }
    }

    /// Opens a snapshot for reading. The reader blocks, so use it inside `spawn_blocking`.
    pub async fn open(&self, snapshot: &str) -> Result<impl Read + Send + use<>, StoreError> {
        let found = self
            .files
            .get(&key(snapshot))
            .await
            .map_err(|error| match error {
                object_store::Error::NotFound { .. } => StoreError::new(format!(
                    "{} has no file {snapshot}; ichor backup list shows the snapshots",
                    self.location
                )),
                error => self.failed(&error),
            })?;
        let location = self.location.clone();
        let parts = found
            .into_stream()
            .map_err(move |error| io::Error::other(s3::describe(&location, &error)));
        Ok(SyncIoBridge::new(StreamReader::new(parts)))
    }

    /// Writes a small file.
    pub async fn write(&self, name: &str, content: Vec<u8>) -> Result<(), StoreError> {
        let written = self.files.put(&key(name), content.into()).await;
        written.map(drop).map_err(|error| self.failed(&error))
    }

    /// Deletes the files of a snapshot. The metadata file is deleted last, so that an interrupted
    /// deletion never leaves a snapshot without its metadata.
    pub async fn delete(&self, snapshot: &str) -> Result<(), StoreError> {
        for name in [
            objects_file_name(snapshot),
            snapshot.to_owned(),
            record_file_name(snapshot),
        ] {
            match self.files.delete(&key(&name)).await {
                Ok(()) | Err(object_store::Error::NotFound { .. }) => {}
                Err(error) => return Err(self.failed(&error)),
            }
        }
        // On a disk, an upload that was killed leaves the temporary file `NAME#1` behind. In a
        // bucket, a lifecycle rule must remove unfinished uploads.
        if let Some(folder) = &self.folder {
            tokio::fs::remove_file(folder.join(format!("{}#1", key(snapshot))))
                .await
                .ok();
        }
        Ok(())
    }

    /// Converts an error, and remembers for [`Self::upload`] if the bucket has asked for checksums.
    fn failed(&self, error: &object_store::Error) -> StoreError {
        if s3::asks_for_checksum(error) {
            self.requires_checksums.store(true, Ordering::Relaxed);
        }
        s3::describe(&self.location, error)
    }
}

/// Shortens or drops the metadata that the schema of a TalosEtcdBackup's status does not allow. A
/// single such value would make the API server reject the whole status. The numbers are the limits
/// of that schema.
fn within_status_limits(snapshot: Snapshot) -> Snapshot {
    let shorten = |text: Option<String>, limit| text.map(|text| bounded(&text, limit));
    Snapshot {
        machine: shorten(snapshot.machine, 253),
        hash: shorten(snapshot.hash, 64),
        cluster_id: shorten(snapshot.cluster_id, 128),
        encryption_key_hash: shorten(snapshot.encryption_key_hash, 64),
        talos_version: shorten(snapshot.talos_version, 64),
        kubernetes_version: shorten(snapshot.kubernetes_version, 64),
        lost_in_restore: snapshot.lost_in_restore.map(|claims| {
            claims
                .iter()
                .take(128)
                .map(|claim| bounded(claim, 317))
                .collect()
        }),
        size: snapshot.size.filter(|size| *size >= 0),
        revision: snapshot.revision.filter(|revision| *revision >= 0),
        ..snapshot
    }
}

/// Returns the key of a file in the folder. A name such as `../other` is escaped, so that it cannot
/// refer to a file outside the folder.
fn key(name: &str) -> Key {
    match Key::parse(name) {
        Ok(parsed) if !name.contains('/') => parsed,
        _ => Key::from_iter([name]),
    }
}
