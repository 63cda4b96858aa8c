//! A machine's last change with its parts parsed, and the verdict on it.

use ichor_crds::{FailedChange, TalosMachineStatus, UnprovenChange, Verdict};
use ichor_machineconfig::Part;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

/// A machine's last change and the verdict on it. The default, with all fields empty, means that
/// the machine has no unproven or failed change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// The field `status.unprovenChange`.
    pub change: Option<Unproven>,
    /// The field `status.failedChange`.
    pub failed: Option<FailedChange>,
}

impl Record {
    /// Returns the names of the patches that still have parts of the failed change.
    pub(crate) fn failed_patches(&self) -> &[String] {
        self.failed.as_ref().map_or(&[], |failed| &failed.patches)
    }

    /// Returns the verdict on a change that has failed.
    pub fn verdict(&self) -> Option<Verdict> {
        self.failed.as_ref().map(|failed| failed.verdict)
    }

    /// Writes both fields into a status.
    pub fn store(self, status: &mut TalosMachineStatus) {
        status.unproven_change = self.change.map(|change| Box::new(change.into()));
        status.failed_change = self.failed.map(Box::new);
    }
}

/// A change with which its machine has not been healthy yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unproven {
    /// What the change sets or removes.
    pub content: Content,
    /// When the change was recorded, which is before its call.
    pub recorded_at: Option<Timestamp>,
    /// The ID of the boot on which the change was staged, if it needs a reboot.
    pub staged_on: Option<String>,
    /// When Ichor first saw the machine on a later boot than that.
    pub booted_at: Option<Timestamp>,
    /// The boot and the version of the configuration that the change replaces, until Talos has
    /// responded. While the machine reports the same ones, the change has not arrived.
    pub replaces: Option<String>,
    /// Whether Talos or a person has taken the change back, although the objects still have it.
    pub is_undone: bool,
}

impl Unproven {
    /// Whether a fault that began at this time is not older than the change.
    pub(crate) fn may_explain_fault_since(&self, unhealthy_since: Timestamp) -> bool {
        self.recorded_at
            .is_none_or(|recorded_at| unhealthy_since >= recorded_at)
    }
}

impl From<&UnprovenChange> for Unproven {
    fn from(stored: &UnprovenChange) -> Self {
        Self {
            content: Content::from_stored(&stored.parts, stored.hash.clone()),
            recorded_at: stored.recorded_at.as_ref().map(|time| time.0),
            staged_on: stored.staged_on.clone(),
            booted_at: stored.booted_at.as_ref().map(|time| time.0),
            replaces: stored.replaces.clone(),
            is_undone: stored.undone == Some(true),
        }
    }
}

impl From<Unproven> for UnprovenChange {
    fn from(change: Unproven) -> Self {
        let (parts, hash) = change.content.into_stored();
        Self {
            parts,
            hash,
            recorded_at: change.recorded_at.map(Time),
            staged_on: change.staged_on,
            booted_at: change.booted_at.map(Time),
            replaces: change.replaces,
            undone: change.is_undone.then_some(true),
        }
    }
}

/// What a change consists of. `config::content` compares it with configurations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// Its settings and list items.
    Parts(Vec<Part>),
    /// Whole sections, if the change cannot be listed part by part.
    Sections {
        /// The names of the sections.
        names: Vec<String>,
        /// The fingerprint of the sections after the change.
        hash: Option<String>,
    },
}

impl Content {
    /// The content of no change.
    pub(crate) const NOTHING: Self = Self::Parts(Vec::new());

    /// Reads the entries in a status. An entry without digests is the name of a whole section.
    pub(crate) fn from_stored(entries: &[String], hash: Option<String>) -> Self {
        match entries.iter().map(|text| Part::parse(text)).collect() {
            Some(parts) => Self::Parts(parts),
            None => Self::Sections {
                names: entries.to_vec(),
                hash,
            },
        }
    }

    /// Returns the entries for a status, and the fingerprint of whole sections.
    pub(crate) fn into_stored(self) -> (Vec<String>, Option<String>) {
        match self {
            Self::Parts(parts) => (parts.iter().map(Part::to_string).collect(), None),
            Self::Sections { names, hash } => (names, hash),
        }
    }

    /// Whether the change has neither a part nor a section.
    pub fn is_empty(&self) -> bool {
        match self {
            Self::Parts(parts) => parts.is_empty(),
            Self::Sections { names, .. } => names.is_empty(),
        }
    }

    /// Whether another content has the same parts, or the same sections with any fingerprint.
    pub(crate) fn has_same_entries(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Sections { names, .. }, Self::Sections { names: others, .. }) => names == others,
            (Self::Parts(_), _) | (_, Self::Parts(_)) => self == other,
        }
    }

    /// Returns the settings and list items. Whole sections have none.
    pub fn parts(&self) -> &[Part] {
        match self {
            Self::Parts(parts) => parts,
            Self::Sections { .. } => &[],
        }
    }
}
