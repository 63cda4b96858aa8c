//! The data of a cluster's etcd. The simulator keeps only the members, so tests provide snapshots and, if needed, real servers.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use sha2::{Digest, Sha256};

/// The magic number and the version at offset 16 of a database.
const MAGIC: [u8; 8] = [0xed, 0xda, 0x0c, 0xed, 2, 0, 0, 0];

/// The sizes of a database in bytes, and the alarms of its cluster.
#[derive(Clone, Debug, Default)]
pub struct Database {
    /// Size of the file.
    pub size: i64,
    /// The part of it that is in use.
    pub size_in_use: i64,
    /// The alarms as etcd lists them among the errors of a member, such as `memberID:1 alarm:NOSPACE`.
    pub alarms: Vec<String>,
}

/// The data of a cluster's etcd. The methods may block.
pub trait EtcdData: Send + Sync {
    /// Opens a snapshot: the database, followed by its SHA-256.
    fn snapshot(&self) -> Result<File>;

    /// Stops the servers and deletes the data.
    fn destroy(&self) -> Result<()> {
        Ok(())
    }

    /// Replaces the data with that of a snapshot.
    fn restore(&self, _snapshot: &Path, _skip_hash_check: bool) -> Result<()> {
        Ok(())
    }

    /// Starts the servers unless they run, and waits until the Kubernetes API is ready.
    fn start(&self) -> Result<()> {
        Ok(())
    }

    /// Returns the database, which all members share. Without one, the simulator invents sizes, and there are no alarms.
    fn database(&self) -> Result<Option<Database>> {
        Ok(None)
    }

    /// Defragments that database.
    fn defragment(&self) -> Result<()> {
        Ok(())
    }

    /// Disarms all its alarms.
    fn disarm(&self) -> Result<()> {
        Ok(())
    }
}

/// A snapshot file, which is sent as it is.
impl EtcdData for PathBuf {
    fn snapshot(&self) -> Result<File> {
        File::open(self).with_context(|| format!("opening {}", self.display()))
    }
}

/// Returns the snapshot of a cluster without [`EtcdData`]. It only starts like a database, and has a correct hash.
pub(crate) fn placeholder(term: u64, index: u64) -> Vec<u8> {
    let mut bytes = vec![0_u8; 24_576];
    bytes[16..24].copy_from_slice(&MAGIC);
    bytes[64..72].copy_from_slice(&term.to_le_bytes());
    bytes[72..80].copy_from_slice(&index.to_le_bytes());
    let hash = Sha256::digest(&bytes);
    bytes.extend(hash);
    bytes
}

/// The file that EtcdRecover has stored. It is deleted when it is dropped.
pub struct Upload(pub PathBuf);

impl Upload {
    pub fn new() -> Self {
        let name = format!("ichor-upload-{:016x}", rand::random::<u64>());
        Self(std::env::temp_dir().join(name))
    }

    pub fn is_database(&self) -> bool {
        let mut start = [0; 24];
        let read = File::open(&self.0).and_then(|mut file| file.read_exact(&mut start));
        read.is_ok() && start[16..] == MAGIC
    }

    pub fn has_correct_hash(&self) -> Result<bool> {
        let mut file = File::open(&self.0)?;
        let size = file.metadata()?.len();
        if size % 512 != 32 {
            return Ok(false);
        }
        let (mut stored, mut hash) = ([0; 32], Sha256::new());
        let (mut content, mut buffer) = ((&file).take(size - 32), vec![0; 64 << 10]);
        while let length @ 1.. = content.read(&mut buffer)? {
            hash.update(&buffer[..length]);
        }
        file.read_exact(&mut stored)?;
        Ok(hash.finalize()[..] == stored)
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        std::fs::remove_file(&self.0).ok();
    }
}
