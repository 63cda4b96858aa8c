//! Streams a snapshot into a store, compressed with zstd and optionally encrypted with age.
//!
//! The snapshot is never in memory as a whole. It appears in the store only if its checksum is
//! correct.

use super::{Store, StoreError, key};
use anyhow::{Context as _, Result, anyhow};
use ichor_core::backup::{Checker, Content};
use object_store::{ObjectStoreExt as _, WriteMultipart};
use std::io::{self, Write};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// Size of the parts of an upload: the smallest that S3 accepts.
const PART_BYTES: usize = 5 << 20;
/// Number of parts that are uploaded at the same time.
const CONCURRENT_UPLOADS: usize = 2;
/// The compression level of zstd. Higher levels take much longer and save little space.
const ZSTD_LEVEL: i32 = 1;

/// An upload in progress. [`Packing::finish`] completes or cancels it.
#[derive(Debug)]
pub struct Packing {
    store: Store,
    thread: JoinHandle<(WriteMultipart, Result<Content>)>,
}

impl Store {
    /// Starts the upload of a snapshot. Send its bytes to the returned channel, and then close the
    /// channel. Without `recipients`, the snapshot is compressed but not encrypted.
    pub async fn pack(
        &self,
        name: &str,
        recipients: &[String],
    ) -> Result<(Packing, mpsc::Sender<Vec<u8>>)> {
        let encryptor = encryptor(recipients)?;
        let upload = self
            .files
            .put_multipart(&key(name))
            .await
            .map_err(|error| self.failed(&error))?;
        let (sender, parts) = mpsc::channel(4);
        let mut upload = Upload {
            parts: WriteMultipart::new_with_chunk_size(upload, PART_BYTES),
            store: self.clone(),
            runtime: Handle::current(),
        };
        let thread = tokio::task::spawn_blocking(move || {
            let content = match encryptor {
                Some(encryptor) => encryptor
                    .wrap_output(&mut upload)
                    .map_err(Into::into)
                    .and_then(|mut encrypted| {
                        let content = compress(parts, &mut encrypted)?;
                        encrypted.finish()?;
                        Ok(content)
                    }),
                None => compress(parts, &mut upload),
            };
            (upload.parts, content)
        });
        let packing = Packing {
            store: self.clone(),
            thread,
        };
        Ok((packing, sender))
    }
}

impl Packing {
    /// Waits until the channel is closed. Completes the upload if `read`, the result of reading the
    /// snapshot, is `Ok` and the snapshot is intact. Otherwise cancels the upload.
    pub async fn finish(self, read: Result<()>) -> Result<Content> {
        let (upload, content) = self.thread.await?;
        match read.and(content) {
            Ok(content) => {
                upload
                    .finish()
                    .await
                    .map_err(|error| self.store.failed(&error))?;
                Ok(content)
            }
            Err(error) => {
                upload.abort().await.ok();
                Err(error)
            }
        }
    }
}

/// Compresses the parts of a snapshot into `output`, and verifies the snapshot on the way.
fn compress(mut parts: mpsc::Receiver<Vec<u8>>, output: impl Write) -> Result<Content> {
    let mut compressed = zstd::Encoder::new(output, ZSTD_LEVEL)?;
    let mut checker = Checker::new(None);
    while let Some(part) = parts.blocking_recv() {
        checker.update(&part);
        compressed.write_all(&part)?;
    }
    let content = checker
        .finish()
        .context("the machine has sent an unusable snapshot")?;
    compressed.finish()?;
    Ok(content)
}

/// Returns an encryptor for these public keys, or `None` if there are no keys.
fn encryptor(recipients: &[String]) -> Result<Option<age::Encryptor>> {
    let keys = recipients
        .iter()
        .map(|recipient| parse_recipient(recipient))
        .collect::<Result<Vec<_>, _>>()
        .map_err(|_| anyhow!("spec.encryption.recipients has a key that is not valid"))?;
    if keys.is_empty() {
        return Ok(None);
    }
    let encryptor = age::Encryptor::with_recipients(keys.iter().map(Box::as_ref))?;
    Ok(Some(encryptor))
}

/// Parses a public key from `age-keygen`, with or without `-pq`.
#[allow(deprecated, reason = "age-keygen makes X25519 keys by default")]
fn parse_recipient(text: &str) -> Result<Box<dyn age::Recipient>, &'static str> {
    match text.parse::<age::pq::Recipient>() {
        Ok(key) => Ok(Box::new(key)),
        Err(_) => Ok(Box::new(text.parse::<age::x25519::Recipient>()?)),
    }
}

/// Encrypts a small file.
pub fn encrypt(content: &[u8], recipients: &[String]) -> Result<Vec<u8>> {
    let mut encrypted = encryptor(recipients)?
        .context("there is no recipient")?
        .wrap_output(Vec::new())?;
    encrypted.write_all(content)?;
    Ok(encrypted.finish()?)
}

/// A blocking writer for a multipart upload. A write waits until fewer than [`CONCURRENT_UPLOADS`]
/// parts are in flight, which bounds the memory.
struct Upload {
    parts: WriteMultipart,
    store: Store,
    runtime: Handle,
}

impl Write for Upload {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.runtime
            .block_on(self.parts.wait_for_capacity(CONCURRENT_UPLOADS))
            .map_err(|error| -> StoreError { self.store.failed(&error) })
            .map_err(io::Error::other)?;
        self.parts.write(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
