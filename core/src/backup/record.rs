//! Defines the record of a snapshot: a JSON file that is stored next to the snapshot, and names the
//! snapshot's cluster and encryption keys.

use crate::config::encryption::{covers, reported};
use ichor_crds::{Snapshot, TalosMachine};
use ichor_machineconfig::{Config, Encryption, Issuers};
use serde::{Deserialize, Serialize};

/// The warning for a snapshot whose record has no [`RecordedKeys`].
pub const KEYS_UNCHECKED: &str = "this snapshot does not record the names of its encryption keys, or further keys, so these are unchecked. If the \
                                  cluster has a hand-written KubeEtcdEncryptionConfig, the bundle must be from ichor config bundle";

/// The reason why a restore is refused when [`RecordedKeys::are_missing_on`] returns true.
pub const KEYS_NOT_RUNNING: &str = "the control planes lack an encryption key or an encrypted resource of this snapshot, so Kubernetes could not read \
                                    it. Add it to them with talosctl, or choose a newer snapshot";

/// The content of the file that describes a snapshot.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Record {
    /// The fields that also appear in the status of the backup.
    #[serde(flatten)]
    pub snapshot: Snapshot,
    /// The encryption keys of the snapshot. Without them, only the hash of the first key is
    /// known.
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
    /// Whether the API server had the provider `identity`, which reads unencrypted objects.
    pub identity: bool,
    /// A digest of the issuers of service account tokens; `None` if the endpoint of the cluster was
    /// the only issuer.
    pub issuers: Option<String>,
}

impl RecordedKeys {
    /// Reads the keys from the configuration of a control plane; `None` if it encrypts nothing.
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

    /// Whether `keys` has the digest of every recorded key, and `resources` covers every recorded
    /// resource. An API server with these settings can read the snapshot.
    pub(crate) fn are_in(&self, keys: &[String], resources: &[String]) -> bool {
        self.keys.iter().all(|key| keys.contains(key))
            && self
                .resources
                .iter()
                .all(|resource| covers(resources, resource))
    }

    /// Whether these control planes lack a key or a resource of the snapshot. A restore does not
    /// change their configuration, so a complete secrets bundle is not enough. Returns false if
    /// they report no keys at all.
    pub fn are_missing_on<'a>(
        &self,
        control_planes: impl Iterator<Item = &'a TalosMachine>,
    ) -> bool {
        let mut keys = Vec::new();
        let mut resources = Vec::new();
        for record in control_planes.filter_map(reported) {
            keys.extend_from_slice(&record.keys);
            resources.extend_from_slice(&record.resources);
        }
        !keys.is_empty() && !self.are_in(&keys, &resources)
    }

    /// Whether a control plane with the configuration `new` would accept only the default issuer of
    /// tokens, although the snapshot had other issuers. This happens if the secrets bundle lacks
    /// them.
    pub fn loses_issuers(&self, new: &Config) -> bool {
        let Some(recorded) = &self.issuers else {
            return false;
        };
        Issuers::of(new)
            .is_some_and(|issuers| issuers.are_default() && issuers.digest() != *recorded)
    }
}
