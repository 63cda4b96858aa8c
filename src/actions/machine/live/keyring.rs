//! Keeps the key of a user's last inspection of each cluster, so that its request is used again [key-stays-with-requester].

use crate::actions::credentials::{talos_folder, write_private};
use ichor_certs::access::PrivateKey;
use ichor_core::common::text::hash;
use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::OwnedMutexGuard;

/// The keys of one program. By default, they are only in memory.
#[derive(Default)]
pub struct Keyring {
    folder: Option<PathBuf>,
    /// Each text is the name of a request, a line break, and its key.
    slots: Mutex<HashMap<String, Arc<tokio::sync::Mutex<String>>>>,
}

/// The place for one user and one cluster. Other calls wait for it, so that they create no second request.
pub(super) struct Slot {
    text: OwnedMutexGuard<String>,
    file: Option<PathBuf>,
}

impl Keyring {
    /// Also keeps the keys in the folder of talosctl, for the next command.
    pub fn in_home() -> Self {
        Self {
            folder: talos_folder().ok().map(|it| it.join("ichor")),
            ..Self::default()
        }
    }

    pub(super) async fn slot(&self, user: &str, cluster_uid: &str) -> Slot {
        let name = format!("inspect-{:.32}.key", hash(&format!("{cluster_uid} {user}")));
        let file = self.folder.as_ref().map(|it| it.join(&name));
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
    pub(super) fn last(&self) -> Option<(&str, PrivateKey)> {
        let (request, key) = self.text.split_once('\n')?;
        Some((request, PrivateKey::from_pem(key).ok()?))
    }

    pub(super) fn keep(&mut self, request: &str, key: &PrivateKey) {
        *self.text = format!("{request}\n{}", key.pem());
        if let Some(file) = &self.file {
            // Without the file, the next command creates another request.
            write_private(file, &self.text).ok();
        }
    }
}
