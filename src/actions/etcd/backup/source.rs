//! Finds a snapshot in the store of a backup, or at a URL or path.
//!
//! The store is read from the user's computer, and not through the controller.

use super::Saved;
use crate::access::store::{Bucket, Identities, Packed, Store};
use crate::actions::api::error::bounded;
use anyhow::{Context as _, Result, bail};
use ichor_core::backup::{
    File, SNAPSHOTS_MAX, check_none_skipped, choose_newest, is_snapshot, objects_file_name, prefix,
};
use ichor_crds::TalosEtcdBackup;
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client, ResourceExt as _};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::str::FromStr;

/// Maximum size of the file with the cluster's objects that is stored with a snapshot, in bytes.
const OBJECTS_BYTES_MAX: u64 = 64 << 20;

/// A folder in a bucket, written as `https://HOST/BUCKET/PREFIX`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Url {
    /// URL of the service.
    pub endpoint: String,
    /// Name of the bucket.
    pub bucket: String,
    /// The folder, which may be empty.
    pub prefix: String,
}

impl FromStr for Url {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let format_error = || {
            "must be the endpoint, the bucket and a prefix, such as https://s3.eu-central-1.amazonaws.com/backups/prod".to_owned()
        };
        let (scheme, rest) = text
            .trim()
            .split_once("://")
            .filter(|(scheme, _)| ["https", "http"].contains(scheme))
            .ok_or_else(format_error)?;
        let (host, path) = rest.split_once('/').unwrap_or((rest, ""));
        if text.contains(['@', '?', '#']) {
            return Err(format_error());
        }
        if let Some((bucket, service)) = bucket_in_host(host) {
            return Err(format!(
                "has the bucket in the host name; write {scheme}://{service}/{bucket}/{path}"
            ));
        }
        let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
        if host.is_empty() || bucket.is_empty() {
            return Err(format_error());
        }
        Ok(Self {
            endpoint: format!("{scheme}://{host}"),
            bucket: bucket.to_owned(),
            prefix: prefix.trim_matches('/').to_owned(),
        })
    }
}

/// Splits a host such as `BUCKET.s3.REGION.amazonaws.com` into the bucket and the service. Only the
/// hosts of known providers are split, because a private service may have a name such as
/// `minio.s3.example.com`.
fn bucket_in_host(host: &str) -> Option<(&str, &str)> {
    const PROVIDER_DOMAINS: [&str; 4] = [
        ".amazonaws.com",
        ".backblazeb2.com",
        ".scw.cloud",
        ".wasabisys.com",
    ];
    // Skip the VPC endpoints of Amazon S3. Their host names begin with the literal word "bucket",
    // which is not the name of a bucket.
    let is_known_provider = PROVIDER_DOMAINS
        .iter()
        .any(|service| host.ends_with(service))
        && !host.contains(".vpce.");
    if !is_known_provider {
        return None;
    }
    let dot = host.rfind(".s3.").max(host.rfind(".s3-"))?;
    Some((&host[..dot], &host[dot + 1..]))
}

/// Where snapshots are stored, as given by a user who has no API server to read a backup from.
#[derive(Clone, Debug, Default)]
pub struct Location {
    /// The URL or path of a folder, or of one snapshot.
    pub from: String,
    /// The region of a bucket.
    pub region: Option<String>,
    /// The CAs of the S3 service, in PEM.
    pub ca: Option<String>,
    /// The access key ID and the secret access key.
    pub keys: [Option<String>; 2],
    /// The session token of temporary credentials.
    pub token: Option<String>,
}

/// A store from which snapshots are read.
#[derive(Debug)]
pub struct Source {
    store: Store,
    /// The snapshot that the location names, if it names a file instead of a folder.
    name: Option<String>,
    /// The name of the backup whose store this is. Other backups may use the same folder.
    backup: Option<String>,
}

impl Source {
    /// Opens the destination of a backup with its credentials.
    pub async fn of_backup(client: &Client, backup: &TalosEtcdBackup) -> Result<Self> {
        let Some(s3) = &backup.spec.destination.s3 else {
            bail!(
                "only Pods can read the volume of this backup. Copy its folder {} from the PVC, and use --from FOLDER",
                prefix(backup)
            );
        };
        let secrets: Api<Secret> =
            Api::namespaced(client.clone(), &backup.namespace().unwrap_or_default());
        let secret = bounded(
            "reading the credentials",
            secrets.get_opt(&s3.credentials_secret_ref.name),
        )
        .await?;
        let bucket = Bucket::of(s3, secret.as_ref(), true).map_err(anyhow::Error::msg)?;
        Ok(Self {
            store: Store::s3(&bucket, &prefix(backup))?,
            name: None,
            backup: backup.metadata.name.clone(),
        })
    }

    /// Opens a folder or a single snapshot, on a disk or in a bucket.
    pub fn at(location: &Location) -> Result<Self> {
        if !location.from.contains("://") {
            let given = PathBuf::from(&location.from);
            let path = given.canonicalize().with_context(|| {
                format!(
                    "reading {} as a path; the URL of a bucket begins with https://",
                    given.display()
                )
            })?;
            let (folder, name) = match (path.parent(), path.file_name()) {
                (Some(parent), Some(file)) if !path.is_dir() => {
                    (parent, Some(file.to_string_lossy().into_owned()))
                }
                _ => (path.as_path(), None),
            };
            return Ok(Self {
                store: Store::folder(folder)?,
                name,
                backup: None,
            });
        }
        let url: Url = location
            .from
            .parse()
            .map_err(|why| anyhow::anyhow!("--from {why}"))?;
        let (prefix, name) = match url.prefix.rsplit_once('/').unwrap_or(("", &url.prefix)) {
            (prefix, name) if is_snapshot(name) => (prefix, Some(name.to_owned())),
            _ => (url.prefix.as_str(), None),
        };
        let [Some(id), Some(key)] = &location.keys else {
            bail!(
                "set the environment variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to the credentials of the bucket"
            );
        };
        let bucket = Bucket {
            endpoint: url.endpoint.clone(),
            name: url.bucket.clone(),
            region: location.region.clone(),
            is_path_style: true,
            keys: [id.trim().to_owned(), key.trim().to_owned()],
            token: location.token.as_ref().map(|token| token.trim().to_owned()),
            ca: location.ca.clone(),
            allow_local_addresses: true,
        };
        Ok(Self {
            store: Store::s3(&bucket, prefix)?,
            name,
            backup: None,
        })
    }

    /// Opens a folder on a disk.
    pub(super) fn folder(path: &Path) -> Result<Self> {
        Ok(Self {
            store: Store::folder(path)?,
            name: None,
            backup: None,
        })
    }

    /// Lists the snapshots, the newest first. Fails if there is none.
    pub async fn list(&self) -> Result<Vec<File>> {
        let mut files = self.store.list(|_| true, &[], SNAPSHOTS_MAX).await?;
        files.retain(|file| self.name.as_ref().is_none_or(|name| *name == file.name));
        if !files.is_empty() {
            return Ok(files);
        }
        let folders = self.store.folders().await?;
        let hint = if folders.is_empty() {
            String::new()
        } else {
            format!(
                "; it has the folders {}",
                ichor_core::common::text::listed(&folders)
            )
        };
        bail!("{} has no snapshot{hint}", self.store.location())
    }

    /// Whether the store has a snapshot, and the file with its metadata.
    pub(super) async fn has(&self, snapshot: &str) -> Result<bool> {
        Ok(self.store.has(snapshot).await?)
    }

    /// Returns the snapshot with this name, or else the newest.
    pub async fn snapshot(&self, name: Option<&str>, identities: Identities) -> Result<Packed> {
        let name = if let Some(name) = name.or(self.name.as_deref()) {
            self.store.find(name).await
        } else {
            let files = self.list().await?;
            let name = choose_newest(&files, self.backup.as_deref()).map_err(anyhow::Error::msg)?;
            check_none_skipped(&self.store.names().await?, name).map_err(anyhow::Error::msg)?;
            name.to_owned()
        };
        Ok(Packed {
            record: self.store.record(&name).await?,
            store: self.store.clone(),
            name,
            identities,
            owner: None,
        })
    }
}

/// Reads the file with the cluster's objects that is stored with a snapshot, without decrypting it.
/// Returns `None` if there is no such file.
pub(super) async fn stored_objects(snapshot: &Packed) -> Result<Option<Vec<u8>>> {
    Ok(snapshot
        .store
        .read(&objects_file_name(&snapshot.name), OBJECTS_BYTES_MAX)
        .await?)
}

impl Saved {
    /// Reads and decrypts the cluster's objects that Ichor has stored with an encrypted snapshot.
    pub async fn text_of(snapshot: &Packed) -> Result<Option<String>> {
        let Some(stored) = stored_objects(snapshot).await? else {
            return Ok(None);
        };
        let mut text = String::new();
        let read = snapshot
            .identities
            .open(&stored[..])
            .and_then(|plain| Ok(plain.take(OBJECTS_BYTES_MAX).read_to_string(&mut text)?));
        read.with_context(|| format!("the objects of snapshot {} cannot be used", snapshot.name))?;
        Ok(Some(text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[rustfmt::skip]
    fn a_bucket_in_the_host_name_is_refused_with_the_right_form() {
        for (text, want) in [
            ("https://s3.eu-central-1.amazonaws.com/backups/prod", "bucket backups"),
            ("https://minio.s3.example.com/backups", "bucket backups"),
            ("https://bucket.vpce-1a.s3.us-east-1.vpce.amazonaws.com/backups", "bucket backups"),
            ("https://backups.s3.eu-central-1.amazonaws.com/prod", "write https://s3.eu-central-1.amazonaws.com/backups/prod"),
            ("https://my.backups.s3-eu-west-1.amazonaws.com/a/b", "write https://s3-eu-west-1.amazonaws.com/my.backups/a/b"),
            ("https://backups.s3.amazonaws.com", "write https://s3.amazonaws.com/backups/"),
            ("https://backups.s3.us-west-004.backblazeb2.com/prod", "write https://s3.us-west-004.backblazeb2.com/backups/prod"),
            ("https://id:secret@backups.s3.amazonaws.com/prod", "must be the endpoint"),
            ("https://s3.example.com", "must be the endpoint"),
        ] {
            let got = text.parse::<Url>().map_or_else(|why| why, |url| format!("bucket {}", url.bucket));
            assert!(got.contains(want), "{text}: {got}");
        }
    }
}
