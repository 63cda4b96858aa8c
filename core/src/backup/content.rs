//! Checks a snapshot while it is streamed. A snapshot is an etcd database, followed by the SHA-256
//! of that database.
//!
//! Ichor stores a JSON file next to each snapshot, the [`Record`], with the hash, the cluster ID
//! and the encryption keys that the snapshot must have.

use super::record::Record;
use crate::config::encryption::COMPLETE_BUNDLE;
use memchr::memmem::{self, Finder};
use sha2::{Digest as _, Sha256};

/// Length of the SHA-256 at the end of a snapshot, in bytes.
const HASH_LENGTH: usize = 32;
/// The size of every page of an etcd database is a multiple of this number of bytes.
const PAGE_ALIGNMENT: u64 = 512;
/// The magic number in the first page of every etcd database.
const MAGIC: &[u8] = &[0xED, 0xDA, 0x0C, 0xED];
/// The position of [`MAGIC`] in the database.
const MAGIC_OFFSET: usize = 16;
/// The key under which every API server publishes the CA of its cluster.
const CA_KEY: &[u8] = b"/registry/configmaps/kube-system/extension-apiserver-authentication";
/// Number of bytes from the start of [`CA_KEY`] that are searched for the certificate.
const CA_SEARCH_LENGTH: usize = 16 << 10;
/// The bytes between the revision of an etcd entry and the length of its key.
const REVISION_SUFFIX: &[u8] = b"_\0\0\0\0\0\0\0\0\n";
/// Length of the revision of an etcd entry, which is a big-endian `i64`.
const REVISION_LENGTH: usize = 8;

/// Why a snapshot cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Defect {
    /// The file is not an etcd database.
    #[error("it is not a snapshot of etcd")]
    NoSnapshot,
    /// The file ends too early, after this number of bytes.
    #[error("it is truncated: it ends after {0} bytes without the checksum of etcd")]
    Truncated(u64),
    /// The database does not match the SHA-256 at the end of the file.
    #[error("it is corrupted: its content does not match the checksum of etcd")]
    Corrupted,
    /// The snapshot is intact, but its record has another hash.
    #[error(
        "it is not the snapshot that was stored under this name: the checksum in its record differs"
    )]
    Replaced,
    /// The snapshot has the Kubernetes CA or the ID of another cluster.
    #[error(
        "it belongs to another cluster, or has no record and is older than a rotation of the Kubernetes CA"
    )]
    Foreign,
    /// The snapshot has neither a record nor a readable Kubernetes CA, so its cluster is unknown.
    #[error(
        "it has no record and no readable Kubernetes CA, so it is not known to belong to this cluster"
    )]
    Unattributed,
    /// The Secrets in the snapshot are encrypted with a key that is not in the secrets bundle.
    #[error(
        "its Secrets are encrypted with another key than the one in the secrets bundle, so Kubernetes could not read them"
    )]
    OtherKey,
    /// The secrets bundle has the first encryption key of the snapshot, but lacks another key, the
    /// name of a key, or an encrypted resource.
    #[error(
        "the secrets bundle lacks one of its encryption keys, the name of one, or an encrypted resource, so Kubernetes could not read it. Use a complete bundle ({})",
        COMPLETE_BUNDLE
    )]
    MissingKey,
}

/// The cluster that a snapshot must belong to.
#[derive(Clone, Debug, Default)]
pub struct Owner {
    /// The ID of the cluster.
    pub cluster_id: String,
    /// The certificate of the Kubernetes CA in PEM. The text may also contain an earlier CA.
    pub ca: String,
    /// The hash of the value of each key with which the cluster decrypts its Secrets.
    pub key_hashes: Vec<String>,
    /// A digest of each encryption key together with its name.
    pub key_digests: Vec<String>,
    /// The resources that the cluster encrypts.
    pub resources: Vec<String>,
}

impl Owner {
    /// Checks that the cluster can decrypt the snapshot of this record. A record without
    /// `encryption` has only the hash of the first key.
    fn check_keys(&self, record: &Record) -> Result<(), Defect> {
        let first_key = record.snapshot.encryption_key_hash.as_ref();
        let has_first_key = first_key.is_some_and(|hash| self.key_hashes.contains(hash));
        match &record.encryption {
            Some(recorded) if recorded.are_in(&self.key_digests, &self.resources) => Ok(()),
            Some(_) if has_first_key => Err(Defect::MissingKey),
            None if has_first_key => Ok(()),
            Some(_) | None => Err(Defect::OtherKey),
        }
    }
}

/// What [`Checker`] has learned about an intact snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Content {
    /// The size of the snapshot in bytes.
    pub size: u64,
    /// The SHA-256 of the database, as lower-case hex.
    pub hash: String,
    /// The highest etcd revision in the snapshot.
    pub revision: Option<i64>,
    /// Whether the snapshot contains the Kubernetes CA of the [`Owner`]; `None` if it has no
    /// readable CA, or if the checker was given no owner.
    has_owner_ca: Option<bool>,
}

/// Reads a snapshot part by part.
#[derive(Debug, Default)]
pub struct Checker {
    /// For each CA of the owner, a line of its PEM text that no other certificate has.
    ca_lines: Vec<String>,
    /// The bytes that were not hashed and searched yet.
    buffer: Vec<u8>,
    hasher: Sha256,
    /// Whether the snapshot has [`MAGIC`]; `None` until enough bytes have been read.
    is_database: Option<bool>,
    content: Content,
}

impl Checker {
    /// Creates a checker that also looks for the CA of `owner`.
    pub fn new(owner: Option<&Owner>) -> Self {
        // A full line of PEM has 64 characters. The last full line of a certificate is part of its
        // signature, and therefore unique.
        let ca_lines = owner
            .into_iter()
            .flat_map(|owner| owner.ca.split("-----END"))
            .filter_map(|ca| ca.lines().rfind(|line| line.len() == 64))
            .map(str::to_owned)
            .collect();
        Self {
            ca_lines,
            ..Self::default()
        }
    }

    /// Adds the next part of the snapshot.
    pub fn update(&mut self, part: &[u8]) {
        self.buffer.extend_from_slice(part);
        self.content.size += part.len() as u64;
        // Keep the last bytes back. An entry may continue in the next part, and the SHA-256 at the
        // end must not be hashed.
        if self.buffer.len() >= 2 * CA_SEARCH_LENGTH {
            self.consume(self.buffer.len() - CA_SEARCH_LENGTH);
        }
    }

    /// Checks the format, the length and the SHA-256 after the last part.
    pub fn finish(mut self) -> Result<Content, Defect> {
        self.consume(self.buffer.len().saturating_sub(HASH_LENGTH));
        if self.is_database == Some(false) {
            return Err(Defect::NoSnapshot);
        }
        // A database consists of whole pages, so only the SHA-256 may be left over.
        if self.is_database.is_none() || self.content.size % PAGE_ALIGNMENT != HASH_LENGTH as u64 {
            return Err(Defect::Truncated(self.content.size));
        }
        let hash = self.hasher.finalize();
        if hash[..] != self.buffer {
            return Err(Defect::Corrupted);
        }
        Ok(Content {
            hash: hex::encode(hash),
            ..self.content
        })
    }

    /// Hashes and drops the first `length` bytes of `buffer`, after reading the entries that begin
    /// in them.
    fn consume(&mut self, length: usize) {
        let buffer = &self.buffer;
        let magic = buffer.get(MAGIC_OFFSET..MAGIC_OFFSET + MAGIC.len());
        self.is_database = self.is_database.or(magic.map(|bytes| bytes == MAGIC));
        if !self.ca_lines.is_empty() {
            for at in Finder::new(CA_KEY)
                .find_iter(buffer)
                .take_while(|at| *at < length)
            {
                let value = &buffer[at..buffer.len().min(at + CA_SEARCH_LENGTH)];
                let has = |text: &str| memmem::find(value, text.as_bytes()).is_some();
                let has_owner_ca = has("-----BEGIN CERTIFICATE-----")
                    .then(|| self.ca_lines.iter().any(|line| has(line)));
                // One match is enough: `None` < `Some(false)` < `Some(true)`.
                self.content.has_owner_ca = self.content.has_owner_ca.max(has_owner_ca);
            }
        }
        // The search skips the length of a revision, so `at` is the start of the revision.
        let revisions = memmem::find_iter(
            buffer.get(REVISION_LENGTH..).unwrap_or_default(),
            REVISION_SUFFIX,
        )
        .take_while(|at| *at < length)
        .filter_map(|at| {
            // The length of the key takes one or two bytes, and the key begins with a slash.
            let key_start = buffer
                .get(at + REVISION_LENGTH + REVISION_SUFFIX.len()..)?
                .get(1..3)?;
            let revision = i64::from_be_bytes(*buffer[at..].first_chunk()?);
            // The pattern may also occur by chance. A real revision is far below 2^48.
            let is_plausible = key_start.contains(&b'/') && revision >> 48 == 0;
            is_plausible.then_some(revision)
        });
        self.content.revision = self.content.revision.max(revisions.max());
        self.hasher.update(&buffer[..length]);
        self.buffer.drain(..length);
    }
}

impl Content {
    /// Checks that the snapshot matches its record, and that it can be restored to the cluster of
    /// `owner`. A snapshot from another program has no record.
    pub fn check(&self, record: Option<&Record>, owner: Option<&Owner>) -> Result<(), Defect> {
        if record.is_some_and(|record| record.snapshot.hash.as_ref() != Some(&self.hash)) {
            return Err(Defect::Replaced);
        }
        let Some(owner) = owner else {
            return Ok(());
        };
        let names_owner =
            record.map(|record| record.snapshot.cluster_id.as_ref() == Some(&owner.cluster_id));
        match (self.has_owner_ca, names_owner) {
            // If the record names this cluster, another CA is fine: the CA may have been rotated
            // since the snapshot.
            (Some(false), None) | (_, Some(false)) => Err(Defect::Foreign),
            (None, None) => Err(Defect::Unattributed),
            (Some(true), None) | (_, Some(true)) => {
                record.map_or(Ok(()), |record| owner.check_keys(record))
            }
        }
    }
}
