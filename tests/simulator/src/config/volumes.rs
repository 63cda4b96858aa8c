//! The user volumes of a configuration that are partitions.

use serde_json::Value;

use super::install::matches;
use crate::spec::DiskSpec;

/// A `UserVolumeConfig`.
#[derive(Clone, Debug)]
pub struct UserVolume {
    /// ID of the volume and label of its partition, such as `u-data`.
    pub id: String,
    /// Whether it is encrypted.
    pub is_encrypted: bool,
    /// Whether one of its keys is in the TPM.
    pub has_tpm_key: bool,
    selector: String,
}

impl UserVolume {
    /// Returns the volume of a document, if that is one with a disk selector.
    pub(super) fn read(document: &Value) -> Option<Self> {
        let name = document["name"].as_str();
        let name = name.filter(|_| document["kind"] == "UserVolumeConfig")?;
        let selector = document["provisioning"]["diskSelector"]["match"].as_str()?;
        Some(Self {
            id: format!("u-{name}"),
            is_encrypted: document["encryption"].is_object(),
            has_tpm_key: document["encryption"]["keys"]
                .as_array()
                .is_some_and(|keys| keys.iter().any(|key| key["tpm"].is_object())),
            selector: selector.to_owned(),
        })
    }

    /// Returns the first disk that matches and can be written.
    pub fn disk<'a>(&self, disks: &'a [DiskSpec]) -> Option<&'a DiskSpec> {
        let mut writable = disks.iter().filter(|disk| !disk.readonly);
        writable.find(|disk| matches(&self.selector, disk))
    }
}
