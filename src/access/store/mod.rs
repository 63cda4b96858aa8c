//! The stores of snapshots: a folder in an S3 bucket or on a disk. A file appears there only when it is complete.

mod pack;
mod s3;
#[cfg(test)]
mod tests;
mod unpack;

pub use pack::{Packing, encrypt};
pub use s3::Bucket;
pub use unpack::{Identities, Packed, WrongKey};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use ichor_core::backup::{File, Record, find_file, is_snapshot, objects_of, record_of};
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

/// Maximum size of a record, in bytes.
const RECORD_MAX: u64 = 16 << 10;

/// A failure of a store. Its text has no credentials, and nothing that the store has sent except the code of its error.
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
    /// The same folder of a bucket, with a client that sends a checksum with each upload.
    with_checksums: Option<Arc<dyn ObjectStore>>,
    /// Whether the bucket has refused an upload for the lack of a checksum.
    requires_checksums: Arc<AtomicBool>,
    /// Its URL or path, for messages.
    place: String,
    /// Its path, if it is on a disk.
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
            place: format!(
                "{}/{}/{prefix}",
                bucket.endpoint.trim_end_matches('/'),
                bucket.name
            ),
            folder: None,
        })
    }

    /// Opens a folder on a disk.
    pub fn folder(path: &Path) -> Result<Self, StoreError> {
        let place = path.display().to_string();
        let files =
            LocalFileSystem::new_with_prefix(path).map_err(|error| s3::describe(&place, &error))?;
        Ok(Self {
            files: Arc::new(files.with_fsync(true)),
            with_checksums: None,
            requires_checksums: Arc::default(),
            place,
            folder: Some(path.to_owned()),
        })
    }

    /// Returns the URL or path of the folder.
    pub fn place(&self) -> &str {
        &self.place
    }

    /// Runs `write`, and runs it again with checksums if the bucket has asked for them. A bucket with Object Lock requires checksums, and some
    /// other services refuse them.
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
        let all = listed.map_err(|it| self.failed(&it))?.objects;
        let names = all.iter().filter_map(|it| it.location.filename());
        Ok(names.map(str::to_owned).collect())
    }

    /// Whether the folder has a snapshot and its record.
    pub async fn has(&self, snapshot: &str) -> Result<bool, StoreError> {
        let names = self.names().await?;
        Ok(names.iter().any(|it| it == snapshot) && names.contains(&record_of(snapshot)))
    }

    /// Adds the extension to the name of a snapshot if it lacks one. A name that is not found stays, and reading it says why.
    pub async fn find(&self, given: &str) -> String {
        if is_snapshot(given) {
            return given.to_owned();
        }
        let names = self.names().await.unwrap_or_default();
        find_file(&names, given).unwrap_or(given).to_owned()
    }

    /// Lists at most `limit` snapshots whose names are wanted, the newest first. The records in `known` are not read again.
    pub async fn list(
        &self,
        is_wanted: impl Fn(&str) -> bool,
        known: &[Snapshot],
        limit: usize,
    ) -> Result<Vec<File>, StoreError> {
        let all = self
            .files
            .list_with_delimiter(None)
            .await
            .map_err(|it| self.failed(&it))?
            .objects;
        let names: HashSet<_> = all.iter().filter_map(|it| it.location.filename()).collect();
        let files = all.iter().filter_map(|object| {
            let name = object
                .location
                .filename()
                .filter(|it| is_snapshot(it) && is_wanted(it))?;
            let stored_at =
                Timestamp::from_millisecond(object.last_modified.timestamp_millis()).ok()?;
            Some(File {
                name: name.to_owned(),
                size: object.size,
                stored_at,
                record: None,
            })
        });
        let mut files: Vec<_> = files.collect();
        files.sort_by(|one, other| (other.stored_at, &other.name).cmp(&(one.stored_at, &one.name)));
        files.truncate(limit);
        let reads = files
            .iter_mut()
            .filter(|it| names.contains(record_of(&it.name).as_str()))
            .map(async |file| {
                file.record = match known.iter().find(|it| it.name == file.name) {
                    Some(record) => Some(record.clone()),
                    None => self.record(&file.name).await?.map(|record| record.snapshot),
                };
                Ok::<_, StoreError>(())
            });
        stream::iter(reads.collect::<Vec<_>>())
            .buffer_unordered(8)
            .try_collect::<()>()
            .await?;
        files.sort_by_key(|it| std::cmp::Reverse(it.taken_at()));
        Ok(files)
    }

    /// Lists the folders in this one, for somebody who has named the wrong one.
    pub async fn folders(&self) -> Result<Vec<String>, StoreError> {
        let all = self
            .files
            .list_with_delimiter(None)
            .await
            .map_err(|it| self.failed(&it))?
            .common_prefixes;
        Ok(all
            .iter()
            .filter_map(|it| Some(bounded(it.filename()?, 253)))
            .collect())
    }

    /// Reads the record of a snapshot; `None` if it has none, or if that file is something else.
    pub async fn record(&self, snapshot: &str) -> Result<Option<Record>, StoreError> {
        let text = self.read(&record_of(snapshot), RECORD_MAX).await?;
        let record = text.and_then(|it| serde_json::from_slice::<Record>(&it).ok());
        // It goes into a status, which the API server would refuse as a whole.
        Ok(record
            .filter(|it| it.snapshot.name == snapshot && snapshot.len() <= 253)
            .map(
                |Record {
                     snapshot: record,
                     encryption,
                 }| {
                    let short = |text: Option<String>, limit| text.map(|it| bounded(&it, limit));
                    let snapshot = Snapshot {
                        machine: short(record.machine, 253),
                        hash: short(record.hash, 64),
                        cluster_id: short(record.cluster_id, 128),
                        encryption_key_hash: short(record.encryption_key_hash, 64),
                        talos_version: short(record.talos_version, 64),
                        kubernetes_version: short(record.kubernetes_version, 64),
                        lost_in_restore: record
                            .lost_in_restore
                            .map(|all| all.iter().take(128).map(|it| bounded(it, 317)).collect()),
                        size: record.size.filter(|it| *it >= 0),
                        revision: record.revision.filter(|it| *it >= 0),
                        ..record
                    };
                    Record {
                        snapshot,
                        encryption,
                    }
                },
            ))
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
            read => read.map_err(|it| self.failed(&it)),
        }
    }

    /// Opens a snapshot. The reader blocks, so use it on another thread.
    pub async fn open(&self, snapshot: &str) -> Result<impl Read + Send + use<>, StoreError> {
        let found = self
            .files
            .get(&key(snapshot))
            .await
            .map_err(|error| match error {
                object_store::Error::NotFound { .. } => StoreError::new(format!(
                    "{} has no file {snapshot}; ichor backup list shows the snapshots",
                    self.place
                )),
                error => self.failed(&error),
            })?;
        let place = self.place.clone();
        let parts = found
            .into_stream()
            .map_err(move |error| io::Error::other(s3::describe(&place, &error)));
        Ok(SyncIoBridge::new(StreamReader::new(parts)))
    }

    /// Writes a small file.
    pub async fn write(&self, name: &str, content: Vec<u8>) -> Result<(), StoreError> {
        let written = self.files.put(&key(name), content.into()).await;
        written.map(drop).map_err(|it| self.failed(&it))
    }

    /// Deletes the files of a snapshot. The record goes last, so that a deletion that was interrupted leaves no snapshot without one.
    pub async fn delete(&self, snapshot: &str) -> Result<(), StoreError> {
        for name in [
            objects_of(snapshot),
            snapshot.to_owned(),
            record_of(snapshot),
        ] {
            match self.files.delete(&key(&name)).await {
                Ok(()) | Err(object_store::Error::NotFound { .. }) => {}
                Err(error) => return Err(self.failed(&error)),
            }
        }
        // On a disk, an upload that was killed leaves this file. A bucket needs a lifecycle rule instead.
        if let Some(folder) = &self.folder {
            tokio::fs::remove_file(folder.join(format!("{}#1", key(snapshot))))
                .await
                .ok();
        }
        Ok(())
    }

    fn failed(&self, error: &object_store::Error) -> StoreError {
        if s3::asks_for_checksum(error) {
            self.requires_checksums.store(true, Ordering::Relaxed);
        }
        s3::describe(&self.place, error)
    }
}

/// Returns the key of a file in the folder. No name leads out of it.
fn key(name: &str) -> Key {
    Key::parse(name)
        .ok()
        .filter(|_| !name.contains('/'))
        .unwrap_or_else(|| Key::from_iter([name]))
}
