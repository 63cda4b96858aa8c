//! The file beside a snapshot that describes it.

use crate::config::encryption::{KEYS, RESOURCES, covers, words};
use ichor_crds::{Snapshot, TalosMachine};
use ichor_machineconfig::{Config, Encryption, Issuers};
use serde::{Deserialize, Serialize};

/// The warning for a snapshot whose record has no [`RecordedKeys`].
pub const KEYS_UNCHECKED: &str = "this snapshot does not record the names of its encryption keys, or further keys, so these are unchecked. If the \
                                  cluster has a hand-written KubeEtcdEncryptionConfig, the bundle must be from ichor config bundle";

/// The refusal if [`RecordedKeys::are_missing_on`] the control planes.
pub const KEYS_NOT_RUNNING: &str = "the control planes lack an encryption key or an encrypted resource of this snapshot, so Kubernetes could not read \
                                    it. Add it to them with talosctl, or choose a newer snapshot";

/// The content of the file.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Record {
    /// What the status of a backup repeats.
    #[serde(flatten)]
    pub snapshot: Snapshot,
    /// Releases before 0.6.0 have not written this, and ignore it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<RecordedKeys>,
}

/// What Kubernetes needs to read the Secrets in a snapshot.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RecordedKeys {
    /// A digest of each key, with its provider and its name.
    pub keys: Vec<String>,
    /// The encrypted resources.
    pub resources: Vec<String>,
    /// Whether it also read objects that are not encrypted.
    pub identity: bool,
    /// A digest of the issuers of its tokens, unless the endpoint was the only one.
    pub issuers: Option<String>,
}

impl RecordedKeys {
    /// Describes a control plane; `None` if it encrypts nothing.
    pub fn of(config: &Config) -> Option<Self> {
        let encryption = Encryption::of(config);
        let issuers = Issuers::of(config).filter(|issuers| !issuers.are_default());
        (!encryption.is_empty()).then(|| Self {
            keys: encryption.key_digests(),
            resources: encryption.resources(),
            identity: encryption.has_identity(),
            issuers: issuers.map(|issuers| issuers.digest()),
        })
    }

    /// Whether the keys with these digests, for these resources, read the snapshot.
    pub fn are_in(&self, keys: &[String], resources: &[String]) -> bool {
        self.keys.iter().all(|key| keys.contains(key))
            && self
                .resources
                .iter()
                .all(|resource| covers(resources, resource))
    }

    /// Whether these control planes could not read the snapshot. They keep their configuration in a restore, whatever the bundle says.
    pub fn are_missing_on<'a>(
        &self,
        control_planes: impl Iterator<Item = &'a TalosMachine>,
    ) -> bool {
        let statuses = control_planes.flat_map(|machine| &machine.status);
        let reported: Vec<_> = statuses
            .flat_map(|status| status.cluster_settings.clone())
            .collect();
        let [keys, resources] = [KEYS, RESOURCES].map(|setting| {
            words(&reported, setting)
                .map(str::to_owned)
                .collect::<Vec<_>>()
        });
        !keys.is_empty() && !self.are_in(&keys, &resources)
    }

    /// Whether a new control plane would return to the default issuer, as with a bundle that lacks the entries.
    pub fn loses_issuers(&self, new: &Config) -> bool {
        let both = self.issuers.as_ref().zip(Issuers::of(new));
        both.is_some_and(|(recorded, own)| own.are_default() && own.digest() != *recorded)
    }
}
