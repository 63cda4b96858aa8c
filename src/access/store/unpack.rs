//! Reads a snapshot as Ichor, talos-backup or talosctl has stored it. Its first bytes show whether it is encrypted or compressed.

use super::{Store, StoreError};
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use ichor_core::backup::{Checker, Content, Owner, Record, RecordedKeys};
use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::task::spawn_blocking;

const AGE: &[u8] = b"age-encryption.org/";
const ZSTD: &[u8] = &[0x28, 0xB5, 0x2F, 0xFD];
/// Size of the parts that are passed on, in bytes.
const PART: usize = 256 << 10;
/// Maximum size of a snapshot, in bytes. A small file could expand without end.
const SNAPSHOT_MAX: u64 = 16 << 30;

/// No identity decrypts a file.
#[derive(Debug, thiserror::Error)]
#[error("it is encrypted for another key than the given identity")]
pub struct WrongKey;

/// The private keys of age. There is no `Debug`.
#[derive(Clone, Default)]
pub struct Identities(Arc<Vec<age::x25519::Identity>>);

impl Identities {
    /// Reads a file of `age-keygen`. The error repeats nothing from it.
    pub fn parse(bytes: &[u8]) -> Result<Self> {
        let text = ichor_certs::file::decode(bytes)?;
        let lines = (1..)
            .zip(text.lines().map(str::trim))
            .filter(|(_, it)| !it.is_empty() && !it.starts_with('#'));
        let keys = lines.map(|(number, line)| {
            let hint = if line.starts_with("age1") {
                "a public key, and not"
            } else {
                "not"
            };
            line.parse().map_err(|_| {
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
        let mut public = self.0.iter().map(|it| it.to_public().to_string());
        public.any(|it| recipients.contains(&it))
    }

    /// Decrypts and decompresses a file, as far as that is needed.
    pub fn open<'a>(&self, file: impl Read + 'a) -> Result<Box<dyn Read + 'a>> {
        let mut file = BufReader::new(file);
        let plain: Box<dyn Read + 'a> = if file.fill_buf()?.starts_with(AGE) {
            ensure!(
                !self.0.is_empty(),
                "it is encrypted, and needs an identity of age: --identity FILE, or identitySecretRef"
            );
            let keys = self.0.iter().map(|it| it as &dyn age::Identity);
            match age::Decryptor::new_buffered(file).and_then(|it| it.decrypt(keys)) {
                Ok(plain) => Box::new(plain),
                Err(age::DecryptError::NoMatchingKeys) => return Err(WrongKey.into()),
                Err(age::DecryptError::Io(error)) => return Err(unreadable(error)),
                Err(_) => bail!("it is corrupted: its header cannot be decrypted"),
            }
        } else {
            Box::new(file)
        };
        let mut plain = BufReader::new(plain);
        Ok(if plain.fill_buf().map_err(unreadable)?.starts_with(ZSTD) {
            Box::new(zstd::Decoder::with_buffer(plain)?)
        } else {
            Box::new(plain)
        })
    }
}

/// Names the cause if a file cannot be decrypted or decompressed to its end.
fn unreadable(error: io::Error) -> anyhow::Error {
    let is_of_store = error
        .get_ref()
        .is_some_and(<dyn std::error::Error + Send + Sync>::is::<StoreError>);
    match error.kind() {
        _ if is_of_store || error.raw_os_error().is_some() => error.into(),
        io::ErrorKind::UnexpectedEof => anyhow!("it is truncated"),
        _ => anyhow!("it is truncated or corrupted: {error}"),
    }
}

/// A snapshot in a store, and what it must be.
#[derive(Clone)]
pub struct Packed {
    /// The store.
    pub store: Store,
    /// Its name there.
    pub name: String,
    /// Its record, if it has one.
    pub record: Option<Record>,
    /// The keys that decrypt it.
    pub identities: Identities,
    /// The cluster that it must belong to.
    pub owner: Option<Owner>,
}

impl Packed {
    /// Returns the keys that its Secrets need, if its record has them.
    pub fn keys(&self) -> Option<&RecordedKeys> {
        self.record.as_ref()?.encryption.as_ref()
    }

    /// Writes the plain snapshot to `output`, and then checks it. After an error, the output must not be used.
    pub async fn read(&self, mut output: impl Write + Send + 'static) -> Result<Content> {
        let (file, this) = (self.store.open(&self.name).await?, self.clone());
        let read = spawn_blocking(move || {
            let (mut plain, mut checker) = (
                this.identities.open(file)?.take(SNAPSHOT_MAX),
                Checker::new(this.owner.as_ref()),
            );
            let mut part = Vec::with_capacity(PART);
            while plain
                .by_ref()
                .take(PART as u64)
                .read_to_end(&mut part)
                .map_err(unreadable)?
                > 0
            {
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

    /// Reads only the beginning of the snapshot, which shows whether the identities decrypt it.
    pub async fn try_identities(&self) -> Result<()> {
        let (file, identities) = (self.store.open(&self.name).await?, self.identities.clone());
        let opened = spawn_blocking(move || identities.open(file).map(drop)).await?;
        opened.with_context(|| format!("snapshot {} cannot be used", self.name))
    }

    /// Returns a verified copy in `folder`, which is made unless it is there. It stays encrypted [verify-before-wiping].
    pub async fn keep(&self, folder: &Path) -> Result<(Self, Content)> {
        let is_there = Self::is_kept(folder, &self.name);
        if !is_there {
            let (mut file, this, folder) = (
                self.store.open(&self.name).await?,
                self.clone(),
                folder.to_owned(),
            );
            let copied = spawn_blocking(move || {
                let mut copy = tempfile::NamedTempFile::new_in(&folder)?;
                io::copy(&mut file, &mut copy)?;
                copy.as_file().sync_all()?;
                if let Some(record) = &this.record {
                    std::fs::write(
                        path(&folder, &ichor_core::backup::record_of(&this.name)),
                        serde_json::to_vec(record)?,
                    )?;
                }
                copy.persist(path(&folder, &this.name))?;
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
            // It may be the last copy, and the fault that of the identity.
            Err(error) if is_there => Err(error),
            Err(error) => {
                // A person may repair the file in the store.
                copy.store.delete(&copy.name).await.ok();
                Err(error)
            }
        }
    }

    /// Whether `folder` has a copy of the snapshot with this name.
    pub fn is_kept(folder: &Path, name: &str) -> bool {
        path(folder, name).is_file()
    }
}

fn path(folder: &Path, name: &str) -> PathBuf {
    folder.join(super::key(name).as_ref())
}
