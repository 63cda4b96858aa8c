//! Writes a snapshot through zstd and age into a store. It is never whole in memory, and appears only if its checksum is right.

use super::{Store, StoreError, key};
use anyhow::{Context as _, Result, anyhow};
use ichor_core::backup::{Checker, Content};
use object_store::{ObjectStoreExt as _, WriteMultipart};
use std::io::{self, Write};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// Size of the parts of an upload: the smallest that S3 accepts.
const PART: usize = 5 << 20;
/// Number of parts that are uploaded at the same time.
const UPLOADS: usize = 2;
/// Level of zstd. Higher ones cost much more time than they save space.
const LEVEL: i32 = 1;

/// An upload that has begun.
#[derive(Debug)]
pub struct Packing {
    store: Store,
    thread: JoinHandle<(WriteMultipart, Result<Content>)>,
}

impl Store {
    /// Begins the upload of a snapshot, whose parts are sent to the returned channel. Without recipients, it is only compressed.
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
            .map_err(|it| self.failed(&it))?;
        let (send, parts) = mpsc::channel(4);
        let mut upload = Upload {
            parts: WriteMultipart::new_with_chunk_size(upload, PART),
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
        Ok((
            Packing {
                store: self.clone(),
                thread,
            },
            send,
        ))
    }
}

impl Packing {
    /// Completes the upload after the channel is closed, if `read` has succeeded and the snapshot is whole. Otherwise, it is cancelled.
    pub async fn finish(self, read: Result<()>) -> Result<Content> {
        let (upload, content) = self.thread.await?;
        match read.and(content) {
            Ok(content) => {
                upload.finish().await.map_err(|it| self.store.failed(&it))?;
                Ok(content)
            }
            Err(error) => {
                upload.abort().await.ok();
                Err(error)
            }
        }
    }
}

fn compress(mut parts: mpsc::Receiver<Vec<u8>>, output: impl Write) -> Result<Content> {
    let (mut compressed, mut checker) = (zstd::Encoder::new(output, LEVEL)?, Checker::new(None));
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

#[allow(
    deprecated,
    reason = "age-keygen makes such keys, and admission accepts no others"
)]
fn encryptor(recipients: &[String]) -> Result<Option<age::Encryptor>> {
    let parsed: Result<Vec<age::x25519::Recipient>, _> =
        recipients.iter().map(|it| it.parse()).collect();
    let parsed =
        parsed.map_err(|_| anyhow!("spec.encryption.recipients has a key that is not valid"))?;
    let all = parsed.iter().map(|it| it as &dyn age::Recipient);
    Ok((!parsed.is_empty())
        .then(|| age::Encryptor::with_recipients(all))
        .transpose()?)
}

/// Encrypts a small file.
pub fn encrypt(content: &[u8], recipients: &[String]) -> Result<Vec<u8>> {
    let mut encrypted = encryptor(recipients)?
        .context("there is no recipient")?
        .wrap_output(Vec::new())?;
    encrypted.write_all(content)?;
    Ok(encrypted.finish()?)
}

/// Blocks its thread while the store is behind.
struct Upload {
    parts: WriteMultipart,
    store: Store,
    runtime: Handle,
}

impl Write for Upload {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let waited = self.runtime.block_on(self.parts.wait_for_capacity(UPLOADS));
        waited
            .map_err(|it| -> StoreError { self.store.failed(&it) })
            .map_err(io::Error::other)?;
        self.parts.write(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
