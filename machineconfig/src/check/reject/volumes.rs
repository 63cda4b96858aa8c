//! Finds names, sizes and encryption settings of volumes that Talos rejects.
//!
//! The rules come from the methods `Validate` in `pkg/machinery/config/types/block`, and from
//! `v1alpha1_validation.go`.

use super::{Finding, Weight, at};
use crate::config::Document;
use crate::parse::leaf::{bytes, is_percentage};
use crate::settings::network::items;
use crate::talos::schema::MAIN;
use serde_json::Value;
use std::collections::HashMap;

/// The names that a VolumeConfig may have in at least one supported version of Talos.
const SYSTEM_VOLUMES: [&str; 7] = [
    "STATE",
    "EPHEMERAL",
    "IMAGECACHE",
    "ETCD",
    "CRI",
    "KUBELET",
    "LOG",
];

/// Maximum length of a volume's name. A partition label has at most 36 characters, and Talos uses
/// two of them for a prefix.
const NAME_MAX: usize = 34;

const MIN_SIZE: &str = "provisioning.minSize";
const MAX_SIZE: &str = "provisioning.maxSize";
const PROVISIONING: [&str; 4] = [
    "provisioning.diskSelector.match",
    MIN_SIZE,
    MAX_SIZE,
    "provisioning.grow",
];

pub(super) fn check(document: &Document, found: &mut Vec<Finding>) {
    let mut volume = VolumeCheck { document, found };
    match document.kind() {
        MAIN => {
            volume.check_keys("machine.systemDiskEncryption.state");
            volume.check_keys("machine.systemDiskEncryption.ephemeral");
        }
        "VolumeConfig" => volume.check_system_volume(),
        "UserVolumeConfig" | "RawVolumeConfig" | "SwapVolumeConfig" => {
            volume.check_named_volume();
        }
        _ => {}
    }
}

/// Returns the number of bytes in a size such as `10GiB`, or `None` for a size that depends on the
/// disk, such as `80%`.
pub fn size_in_bytes(size: &str) -> Option<u64> {
    bytes(size)
}

/// Returns the field and the problem if Talos rejects the sizes of a volume. An empty string stands
/// for a size that is not set.
pub fn size_problem(min: &str, max: &str) -> Option<(&'static str, String)> {
    if min.starts_with('-') {
        return Some(("minSize", "must not be negative".to_owned()));
    }
    if max.ends_with('%') && !is_percentage(max) {
        return Some(("maxSize", "must not be more than 100%".to_owned()));
    }
    let problem = || ("minSize", format!("must not be larger than maxSize {max}"));
    (bytes(min)? > bytes(max)?).then(problem)
}

/// A document that configures a volume, and the findings so far.
struct VolumeCheck<'a> {
    document: &'a Document,
    found: &'a mut Vec<Finding>,
}

impl<'a> VolumeCheck<'a> {
    fn check_system_volume(&mut self) {
        let name = self.text("name");
        if !SYSTEM_VOLUMES.contains(&name) {
            let names = SYSTEM_VOLUMES.join(", ");
            let problem = format!("must be one of {names}; use a UserVolumeConfig for others");
            self.report_invalid("name", &problem);
        }
        if name == "STATE" {
            self.forbid(&PROVISIONING, "for STATE");
            let mut keys = self.list("encryption.keys").iter();
            if keys.any(|key| key["lockToState"] == true) {
                self.report_invalid("encryption.keys", "may not use lockToState; remove it");
            }
        }
        self.check_sizes();
        self.check_encryption();
    }

    fn check_named_volume(&mut self) {
        let name = self.text("name");
        let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || letter == '-';
        if !(1..=NAME_MAX).contains(&name.len()) || !name.chars().all(is_allowed) {
            let problem = format!("must be 1 to {NAME_MAX} letters, digits and dashes");
            self.report_invalid("name", &problem);
        }
        let [selector, limits @ .., _] = PROVISIONING;
        match self.text("volumeType") {
            "directory" => {
                self.forbid(&PROVISIONING, "for a directory");
                self.forbid(&["encryption.provider"], "for a directory");
                return;
            }
            // Talos's dry run has the rules for this type.
            "tmpfs" => return,
            "disk" => self.forbid(&limits, "for a whole disk"),
            _ if !self.has(MIN_SIZE) && !self.has(MAX_SIZE) => {
                self.report_incomplete("provisioning", "requires minSize, maxSize or both");
            }
            _ => self.check_sizes(),
        }
        if !self.has(selector) {
            self.report_incomplete(
                selector,
                "is required. Before contract v1.15, each patch of the volume must repeat it",
            );
        }
        self.check_encryption();
    }

    fn check_sizes(&mut self) {
        if let Some((field, problem)) = size_problem(self.text(MIN_SIZE), self.text(MAX_SIZE)) {
            self.report_invalid(&format!("provisioning.{field}"), &problem);
        }
    }

    fn check_encryption(&mut self) {
        if self.text("encryption.provider") == "luks2" {
            self.check_keys("encryption");
        } else if !self.list("encryption.keys").is_empty() {
            self.report_incomplete("encryption.provider", "is required with keys; set luks2");
        }
    }

    /// Checks the encryption keys below the path `encryption`, if that path is set.
    fn check_keys(&mut self, encryption: &str) {
        if !self.has(encryption) {
            return;
        }
        let field = format!("{encryption}.keys");
        let keys = self.list(&field);
        if keys.is_empty() {
            self.report_incomplete(&field, "requires a key, such as {slot: 0, nodeID: {}}");
        }
        let mut slots = HashMap::new();
        for key in keys {
            let slot = key["slot"].as_i64().unwrap_or_default();
            let earlier = slots.insert(slot, key);
            if earlier == Some(key) {
                // While a patch is being renamed, the old and the new patch both exist. So
                // admission only warns, and the controller waits until one patch is gone
                // [whole-commits].
                let problem = format!(
                    "has the same key twice in slot {slot}, so the machine gets no change until one is gone; if you have renamed a patch, delete the old one"
                );
                self.report(Weight::Dependent, &field, &problem);
            } else if earlier.is_some() {
                let problem = format!(
                    "has slot {slot} twice; use another slot, because the keys of patches are appended"
                );
                self.report_invalid(&field, &problem);
            }
            let sources = ["static", "nodeID", "kms", "tpm"];
            if sources.iter().all(|source| key[source].is_null()) {
                let problem = format!("requires static, nodeID, kms or tpm in slot {slot}");
                self.report_invalid(&field, &problem);
            }
        }
    }

    fn forbid(&mut self, fields: &[&str], when: &str) {
        for field in fields {
            if self.has(field) {
                self.report_invalid(field, &format!("is not allowed {when}; remove it"));
            }
        }
    }

    fn has(&self, field: &str) -> bool {
        at(self.document.value(), field).is_some_and(|value| value != "")
    }

    fn text(&self, field: &str) -> &'a str {
        let value = at(self.document.value(), field);
        value.and_then(Value::as_str).unwrap_or_default()
    }

    fn list(&self, field: &str) -> &'a [Value] {
        at(self.document.value(), field).map_or(&[], items)
    }

    fn report_invalid(&mut self, field: &str, problem: &str) {
        self.report(Weight::Invalid, field, problem);
    }

    fn report_incomplete(&mut self, field: &str, problem: &str) {
        self.report(Weight::Incomplete, field, problem);
    }

    fn report(&mut self, weight: Weight, field: &str, problem: &str) {
        let text = format!("{}{field} {problem}", self.document.id.prefix());
        self.found.push(Finding { text, weight });
    }
}
