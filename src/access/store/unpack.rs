//! Reads a snapshot that Ichor, talos-backup or talosctl has stored.
//!
//! The first bytes of the file show whether it is encrypted or compressed.

use super::{Store, StoreError};
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use ichor_core::backup::{Checker, Content, Owner, Record, RecordedKeys};
use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::task::spawn_blocking;

/// The first bytes of a file that is encrypted with age.
const AGE_MAGIC: &[u8] = b"age-encryption.org/";
/// The first bytes of a file that is compressed with zstd.
const ZSTD_MAGIC: &[u8] = &[0x28, 0xB5, 0x2F, 0xFD];
/// Size of the parts in which a snapshot is read, in bytes.
const PART_BYTES: usize = 256 << 10;
/// Maximum size of a decompressed snapshot, in bytes. Without a limit, a small file could expand
/// without end.
const SNAPSHOT_BYTES_MAX: u64 = 16 << 30;

/// The error if none of the identities decrypts a file.
#[derive(Debug, thiserror::Error)]
#[error("it is encrypted for another key than the given identity")]
pub struct WrongKey;

/// Private keys of age. The type has no `Debug`, so that the keys cannot be logged.
#[derive(Clone, Default)]
pub struct Identities(Arc<Vec<Identity>>);

/// A private key from `age-keygen`, with or without `-pq`.
struct Identity {
    private: Box<dyn age::Identity + Send + Sync>,
    public: String,
}

impl Identity {
    fn parse(line: &str) -> Option<Self> {
        if let Ok(key) = line.parse::<age::pq::Identity>() {
            return Some(Self {
                public: key.to_public().to_string(),
                private: Box::new(key),
            });
        }
        let key: age::x25519::Identity = line.parse().ok()?;
        Some(Self {
            public: key.to_public().to_string(),
            private: Box::new(key),
        })
    }
}

impl Identities {
    /// Parses a file from `age-keygen`. An error never quotes the file.
    pub fn parse(bytes: &[u8]) -> Result<Self> {
        let text = ichor_certs::file::decode(bytes)?;
        let lines = (1..)
            .zip(text.lines().map(str::trim))
            .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
        let keys = lines.map(|(number, line)| {
            let hint = if line.starts_with("age1") {
                "a public key, and not"
            } else {
                "not"
            };
            Identity::parse(line).ok_or_else(|| {
                anyhow!("line {number} is {hint} an identity of age (AGE-SECRET-KEY-1...)")
            })
        });
        let keys: Vec<_> = keys.collect::<Result<_>>()?;
        ensure!(
            !keys.is_empty(),
            "it has no identity of age (AGE-SECRET-KEY-1...)"
        );
        Ok(Self(Arc::new(keys)))
    }

    /// Whether one of these public keys belongs to an identity.
    pub fn match_any(&self, recipients: &[String]) -> bool {
        self.0
            .iter()
            .any(|identity| recipients.contains(&identity.public))
    }

    /// Returns a reader for the plain content of a file, which may be encrypted, compressed, both
    /// or neither.
    pub fn open<'a>(&self, file: impl Read + 'a) -> Result<Box<dyn Read + 'a>> {
        let mut file = BufReader::new(file);
        let plain: Box<dyn Read + 'a> = if file.fill_buf()?.starts_with(AGE_MAGIC) {
            ensure!(
                !self.0.is_empty(),
                "it is encrypted, and needs an identity of age: --identity FILE, or identitySecretRef"
            );
            let keys = self
                .0
                .iter()
                .map(|identity| &*identity.private as &dyn age::Identity);
            match age::Decryptor::new_buffered(file).and_then(|decryptor| decryptor.decrypt(keys)) {
                Ok(plain) => Box::new(plain),
                Err(age::DecryptError::NoMatchingKeys) => return Err(WrongKey.into()),
                Err(age::DecryptError::Io(error)) => return Err(unreadable(error)),
                Err(_) => bail!("it is corrupted: its header cannot be decrypted"),
            }
        } else {
            Box::new(file)
        };
        let mut plain = BufReader::new(plain);
        Ok(
            if plain
                .fill_buf()
                .map_err(unreadable)?
                .starts_with(ZSTD_MAGIC)
            {
                Box::new(zstd::Decoder::with_buffer(plain)?)
            } else {
                Box::new(plain)
            },
        )
    }
}

/// Describes an error that occurred while a file was decrypted or decompressed. Errors of the store
/// and of the operating system are passed on unchanged.
fn unreadable(error: io::Error) -> anyhow::Error {
    let is_store_error = error
        .get_ref()
        .is_some_and(<dyn std::error::Error + Send + Sync>::is::<StoreError>);
    match error.kind() {
        _ if is_store_error || error.raw_os_error().is_some() => error.into(),
        io::ErrorKind::UnexpectedEof => anyhow!("it is truncated"),
        _ => anyhow!("it is truncated or corrupted: {error}"),
    }
}

/// A snapshot in a store, with everything that is needed to decrypt and verify it.
#[derive(Clone)]
pub struct Packed {
    /// The store that holds the snapshot.
    pub store: Store,
    /// The file name of the snapshot.
    pub name: String,
    /// The metadata file that was stored beside the snapshot, if there is one.
    pub record: Option<Record>,
    /// The keys that decrypt the snapshot.
    pub identities: Identities,
    /// The cluster that the snapshot must belong to.
    pub owner: Option<Owner>,
}

impl Packed {
    /// Returns which encryption keys the Secrets in the snapshot need, if the snapshot's metadata
    /// says so.
    pub fn encryption_keys(&self) -> Option<&RecordedKeys> {
        self.record.as_ref()?.encryption.as_ref()
    }

    /// Writes the plain snapshot to `output`. The snapshot can only be verified at its end, so the
    /// output must not be used after an error.
    pub async fn read(&self, mut output: impl Write + Send + 'static) -> Result<Content> {
        let file = self.store.open(&self.name).await?;
        let this = self.clone();
        let read = spawn_blocking(move || {
            let mut plain = this.identities.open(file)?.take(SNAPSHOT_BYTES_MAX);
            let mut checker = Checker::new(this.owner.as_ref());
            let mut part = Vec::with_capacity(PART_BYTES);
            loop {
                let size = plain
                    .by_ref()
                    .take(PART_BYTES as u64)
                    .read_to_end(&mut part)
                    .map_err(unreadable)?;
                if size == 0 {
                    break;
                }
                checker.update(&part);
                output.write_all(&part)?;
                part.clear();
            }
            let content = checker.finish()?;
            content.check(this.record.as_ref(), this.owner.as_ref())?;
            anyhow::Ok(content)
        });
        read.await?
            .with_context(|| format!("snapshot {} cannot be used", self.name))
    }

    /// Checks that the identities decrypt the snapshot. Only the beginning of the file is read.
    pub async fn try_identities(&self) -> Result<()> {
        let file = self.store.open(&self.name).await?;
        let identities = self.identities.clone();
        let opened = spawn_blocking(move || identities.open(file).map(drop)).await?;
        opened.with_context(|| format!("snapshot {} cannot be used", self.name))
    }

    /// Copies the snapshot into `folder`, unless a copy is already there, and verifies the copy
    /// [verify-before-wiping]. The copy stays encrypted.
    pub async fn copy_and_verify(&self, folder: &Path) -> Result<(Self, Content)> {
        let had_copy = Self::has_copy_in(folder, &self.name);
        if !had_copy {
            let mut file = self.store.open(&self.name).await?;
            let this = self.clone();
            let folder = folder.to_owned();
            let copied = spawn_blocking(move || {
                let mut copy = tempfile::NamedTempFile::new_in(&folder)?;
                io::copy(&mut file, &mut copy)?;
                copy.as_file().sync_all()?;
                if let Some(record) = &this.record {
                    std::fs::write(
                        file_path(&folder, &ichor_core::backup::record_file_name(&this.name)),
                        serde_json::to_vec(record)?,
                    )?;
                }
                copy.persist(file_path(&folder, &this.name))?;
                anyhow::Ok(())
            });
            copied
                .await?
                .with_context(|| format!("snapshot {} could not be copied", self.name))?;
        }
        let copy = Self {
            store: Store::folder(folder)?,
            ..self.clone()
        };
        match copy.read(io::sink()).await {
            Ok(content) => Ok((copy, content)),
            // Do not delete an existing copy. It may be the last one, and the error may come from a
            // wrong identity.
            Err(error) if had_copy => Err(error),
            Err(error) => {
                // Delete the new copy, so that the next attempt downloads the file again. A user
                // may have repaired it in the store by then.
                copy.store.delete(&copy.name).await.ok();
                Err(error)
            }
        }
    }

    /// Whether `folder` has a copy of the snapshot with this name.
    pub fn has_copy_in(folder: &Path, name: &str) -> bool {
        file_path(folder, name).is_file()
    }
}

fn file_path(folder: &Path, name: &str) -> PathBuf {
    folder.join(super::key(name).as_ref())
}
