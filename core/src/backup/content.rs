//! Checks a snapshot while it streams by. It is a database of etcd, followed by its SHA-256.

use super::record::Record;
use crate::config::encryption::COMPLETE_BUNDLE;
use memchr::memmem::{self, Finder};
use sha2::{Digest as _, Sha256};

const HASH: usize = 32;
/// The number in the first page of every database of etcd, and its offset.
const MAGIC: (&[u8], usize) = (&[0xED, 0xDA, 0x0C, 0xED], 16);
/// The key under which every API server publishes the CA of its cluster.
const CA_KEY: &[u8] = b"/registry/configmaps/kube-system/extension-apiserver-authentication";
/// Number of bytes after this key in which its value is searched.
const VALUE: usize = 16 << 10;
/// What is between the revision of an entry and the length of its key.
const AFTER_REVISION: &[u8] = b"_\0\0\0\0\0\0\0\0\n";

/// Why a snapshot cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Defect {
    /// It is something else.
    #[error("it is not a snapshot of etcd")]
    NoSnapshot,
    /// Its end is missing.
    #[error("it is truncated: it ends after {0} bytes without the checksum of etcd")]
    Truncated(u64),
    /// Its hash differs.
    #[error("it is corrupted: its content does not match the checksum of etcd")]
    Corrupted,
    /// It is whole, but not the one in its record.
    #[error(
        "it is not the snapshot that was stored under this name: the checksum in its record differs"
    )]
    Replaced,
    /// It is of another cluster.
    #[error(
        "it belongs to another cluster, or has no record and is older than a rotation of the Kubernetes CA"
    )]
    Foreign,
    /// Nothing shows its cluster.
    #[error(
        "it has no record and no readable Kubernetes CA, so it is not known to belong to this cluster"
    )]
    Unattributed,
    /// Its Secrets are encrypted with another key.
    #[error(
        "its Secrets are encrypted with another key than the one in the secrets bundle, so Kubernetes could not read them"
    )]
    OtherKey,
    /// The bundle lacks a key of its control plane, or the name of one.
    #[error(
        "the secrets bundle lacks one of its encryption keys, the name of one, or an encrypted resource, so Kubernetes could not read it. Use a complete bundle ({})",
        COMPLETE_BUNDLE
    )]
    MissingKey,
}

/// The cluster that a snapshot must belong to.
#[derive(Clone, Debug, Default)]
pub struct Owner {
    /// Its ID.
    pub cluster_id: String,
    /// The certificate of its Kubernetes CA, in PEM, and of an earlier one.
    pub ca: String,
    /// Hash of the value of each key with which it reads its Secrets.
    pub key_hashes: Vec<String>,
    /// Digest of each of these keys with its name.
    pub key_digests: Vec<String>,
    /// The resources that it encrypts.
    pub resources: Vec<String>,
}

impl Owner {
    fn check_keys(&self, record: &Record) -> Result<(), Defect> {
        let first = record.snapshot.encryption_key_hash.as_ref();
        let has_first = first.is_some_and(|hash| self.key_hashes.contains(hash));
        match &record.encryption {
            Some(recorded) if recorded.are_in(&self.key_digests, &self.resources) => Ok(()),
            Some(_) if has_first => Err(Defect::MissingKey),
            None if has_first => Ok(()),
            Some(_) | None => Err(Defect::OtherKey),
        }
    }
}

/// A whole snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Content {
    /// Its size in bytes.
    pub size: u64,
    /// Its SHA-256, as lower-case hex.
    pub hash: String,
    /// Its highest revision.
    pub revision: Option<i64>,
    /// Whether it has the CA of the owner; `None` if it has no readable CA, or if there is no owner.
    has_ca: Option<bool>,
}

/// Reads a snapshot part by part.
#[derive(Debug, Default)]
pub struct Checker {
    /// For each CA of the owner, a line that no other certificate has.
    lines: Vec<String>,
    /// The bytes that were not hashed and searched yet.
    rest: Vec<u8>,
    hasher: Sha256,
    is_database: Option<bool>,
    content: Content,
}

impl Checker {
    /// Creates a checker that also looks for the CA of `owner`.
    pub fn new(owner: Option<&Owner>) -> Self {
        // The last whole line is a part of the signature.
        let cas = owner.into_iter().flat_map(|it| it.ca.split("-----END"));
        let lines = cas.filter_map(|ca| ca.lines().rfind(|line| line.len() == 64));
        Self {
            lines: lines.map(str::to_owned).collect(),
            ..Self::default()
        }
    }

    /// Adds the next part.
    pub fn update(&mut self, part: &[u8]) {
        self.rest.extend_from_slice(part);
        self.content.size += part.len() as u64;
        if self.rest.len() >= 2 * VALUE {
            self.consume(self.rest.len() - VALUE);
        }
    }

    /// Ends the snapshot.
    pub fn finish(mut self) -> Result<Content, Defect> {
        self.consume(self.rest.len().saturating_sub(HASH));
        if self.is_database == Some(false) {
            return Err(Defect::NoSnapshot);
        }
        // A database has whole pages.
        if self.is_database.is_none() || self.content.size % 512 != HASH as u64 {
            return Err(Defect::Truncated(self.content.size));
        }
        let hash = self.hasher.finalize();
        if hash[..] != self.rest {
            return Err(Defect::Corrupted);
        }
        Ok(Content {
            hash: format!("{hash:x}"),
            ..self.content
        })
    }

    /// Hashes the first bytes of the rest, and reads the entries that begin there.
    fn consume(&mut self, length: usize) {
        let rest = &self.rest;
        let magic = rest.get(MAGIC.1..MAGIC.1 + MAGIC.0.len());
        self.is_database = self.is_database.or(magic.map(|it| it == MAGIC.0));
        if !self.lines.is_empty() {
            for at in Finder::new(CA_KEY)
                .find_iter(rest)
                .take_while(|at| *at < length)
            {
                let value = &rest[at..rest.len().min(at + VALUE)];
                let has = |text: &str| memmem::find(value, text.as_bytes()).is_some();
                let found =
                    has("-----BEGIN CERTIFICATE-----").then(|| self.lines.iter().any(|it| has(it)));
                self.content.has_ca = self.content.has_ca.max(found);
            }
        }
        let ends = memmem::find_iter(rest.get(8..).unwrap_or_default(), AFTER_REVISION);
        let revisions = ends.take_while(|at| *at < length).filter_map(|at| {
            let key = rest.get(at + 8 + AFTER_REVISION.len()..)?.get(1..3)?;
            let revision = i64::from_be_bytes(*rest[at..].first_chunk()?);
            (key.contains(&b'/') && revision >> 48 == 0).then_some(revision)
        });
        self.content.revision = self.content.revision.max(revisions.max());
        self.hasher.update(&rest[..length]);
        self.rest.drain(..length);
    }
}

impl Content {
    /// Checks that this is the snapshot of its record, and that it can be restored to the cluster of `owner`. Only Ichor writes records.
    pub fn check(&self, record: Option<&Record>, owner: Option<&Owner>) -> Result<(), Defect> {
        if record.is_some_and(|it| it.snapshot.hash.as_ref() != Some(&self.hash)) {
            return Err(Defect::Replaced);
        }
        let Some(owner) = owner else {
            return Ok(());
        };
        let is_own = record.map(|it| it.snapshot.cluster_id.as_ref() == Some(&owner.cluster_id));
        match (self.has_ca, is_own) {
            // With its record, a snapshot may have a CA that was rotated since.
            (Some(false), None) | (_, Some(false)) => Err(Defect::Foreign),
            (None, None) => Err(Defect::Unattributed),
            (Some(true), None) | (_, Some(true)) => {
                record.map_or(Ok(()), |record| owner.check_keys(record))
            }
        }
    }
}
