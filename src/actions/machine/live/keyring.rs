//! Keeps the private key of each user's last TalosAccessRequest for inspecting a cluster, so that
//! the request can be reused [key-stays-with-requester].

use crate::actions::credentials::{talos_folder, write_private};
use ichor_certs::access::PrivateKey;
use ichor_core::common::text::hash;
use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::OwnedMutexGuard;

/// The private keys of one process. By default, they are kept only in memory.
#[derive(Default)]
pub struct Keyring {
    /// The folder in which the keys are also saved.
    folder: Option<PathBuf>,
    /// The text of each [`Slot`], by its file name.
    slots: Mutex<HashMap<String, Arc<tokio::sync::Mutex<String>>>>,
}

/// The locked entry for one user and one cluster. Concurrent calls wait for the lock, so that they
/// reuse the first request instead of creating a second.
pub(super) struct Slot {
    /// The name of a request, a line break, and the private key as PEM.
    text: OwnedMutexGuard<String>,
    file: Option<PathBuf>,
}

impl Keyring {
    /// Creates a keyring that also saves the keys in talosctl's folder, so that the next command
    /// finds them.
    pub(crate) fn in_home() -> Self {
        Self {
            folder: talos_folder().ok().map(|folder| folder.join("ichor")),
            ..Self::default()
        }
    }

    /// Locks the entry for a user and a cluster, and loads its file if there is one.
    pub(super) async fn lock_slot(&self, user: &str, cluster_uid: &str) -> Slot {
        let name = format!("inspect-{:.32}.key", hash(&format!("{cluster_uid} {user}")));
        let file = self.folder.as_ref().map(|folder| folder.join(&name));
        let slot = {
            let mut slots = self.slots.lock().unwrap_or_else(PoisonError::into_inner);
            Arc::clone(slots.entry(name).or_default())
        };
        let mut text = slot.lock_owned().await;
        if let Some(Ok(saved)) = file.as_ref().map(std::fs::read_to_string) {
            *text = saved;
        }
        Slot { text, file }
    }
}

impl Slot {
    /// Returns the name of the last request, and its key.
    pub(super) fn last_request(&self) -> Option<(&str, PrivateKey)> {
        let (request, key) = self.text.split_once('\n')?;
        Some((request, PrivateKey::from_pem(key).ok()?))
    }

    /// Stores the name of a new request, and its key.
    pub(super) fn save_request(&mut self, request: &str, key: &PrivateKey) {
        *self.text = format!("{request}\n{}", key.pem());
        if let Some(file) = &self.file {
            // A failed write is harmless: the next command then creates another request.
            write_private(file, &self.text).ok();
        }
    }
}
