//! The types that describe a machine's last change: what it consists of, the verdict on it, and
//! what it has broken.

use super::Stated;
use ichor_crds::TimeServersRecord;
use ichor_crds::conditions::controller::BREAKS_NEXT_BOOT;
use ichor_machineconfig::Part;
use k8s_openapi::jiff::Timestamp;
use std::collections::BTreeSet;

/// A machine's last change and the verdict on it. The default, with all fields empty, means that
/// the machine has no unproven or failed change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// The field `status.unprovenChange`.
    pub change: Option<Unproven>,
    /// The condition `ChangeFailed`.
    pub verdict: Option<Stated<Verdict>>,
    /// The condition `FailedPatches`.
    pub patches: Option<Stated<Vec<String>>>,
}

impl Record {
    /// Returns the names of the patches that still have parts of the failed change.
    pub fn failed_patches(&self) -> &[String] {
        self.patches.as_ref().map_or(&[], |names| names.value())
    }

    /// Returns the value of the condition `ChangeFailed`.
    pub fn verdict(&self) -> Option<&Verdict> {
        self.verdict.as_ref().map(Stated::value)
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
    /// The boot and the version of the configuration that the change replaces, until Talos has
    /// responded. While the machine reports the same ones, the change has not arrived.
    pub replaces: Option<String>,
    /// Whether Talos or a person has taken the change back, although the objects still have it.
    pub is_undone: bool,
}

impl Unproven {
    /// Whether a fault that began at this time is not older than the change.
    pub fn may_explain_fault_since(&self, unhealthy_since: Timestamp) -> bool {
        self.recorded_at
            .is_none_or(|recorded_at| unhealthy_since >= recorded_at)
    }
}

/// What a change consists of. `config::content` compares it with configurations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// Its settings and list items.
    Parts(Vec<Part>),
    /// Whole sections, if the change is too large to list, or if release 0.4.0 has recorded it.
    Sections {
        /// The names of the sections.
        names: Vec<String>,
        /// The fingerprint of the sections after the change.
        hash: Option<String>,
    },
}

impl Content {
    /// The content of no change.
    pub const NOTHING: Self = Self::Parts(Vec::new());

    /// Whether the change has neither a part nor a section.
    pub fn is_empty(&self) -> bool {
        match self {
            Self::Parts(parts) => parts.is_empty(),
            Self::Sections { names, .. } => names.is_empty(),
        }
    }

    /// Whether another content has the same parts, or the same sections with any fingerprint.
    pub fn has_same_entries(&self, other: &Self) -> bool {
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

/// What has become of a change that has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The change reaches no other machine.
    Failed {
        /// How it has failed.
        failure: Failure,
        /// The explanation for people.
        message: String,
    },
    /// The objects have no part of the change any more. The hold returns with any part.
    Corrected,
    /// The objects no longer have the whole change. The hold returns only with all of its parts.
    /// Ichor keeps this verdict, but does not give it any more.
    CorrectedInPart,
    /// A person has accepted `tryAgain`.
    Accepted,
    /// The machine has got a correction, and has yet to become healthy.
    Retrying,
}

/// How a change has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// Talos or a person has taken the change back.
    Undone,
    /// The machine responds, but does not work.
    Unhealthy,
    /// The machine does not respond.
    Lost,
}

/// What Ichor's own checks have found since a change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Checks {
    /// The condition `FailedChecks`.
    pub failed: Option<Stated<FailedChecks>>,
    /// The condition `HadNoNameServer`: no name server responded even before the change.
    pub had_no_name_server: Option<Stated<()>>,
    /// The field `status.timeServers`.
    pub time_servers: TimeServersRecord,
    /// The condition `ControllerWarning`.
    pub controller_warning: Option<Stated<ControllerWarning>>,
}

impl Checks {
    /// Returns what Ichor's changes have broken since the machine was last healthy.
    pub fn into_failed(self) -> FailedChecks {
        self.failed
            .map(|failed| failed.value().clone())
            .unwrap_or_default()
    }

    /// Whether all servers of a kind have stopped responding with one of Ichor's changes.
    pub fn has_lost(&self, kind: ServerKind) -> bool {
        match kind {
            ServerKind::Name => self
                .failed
                .as_ref()
                .is_some_and(|failed| failed.value().name_servers),
            ServerKind::Time => self.time_servers.lost == Some(true),
        }
    }

    /// Whether the check before the last change of a kind of servers has not found them silent.
    /// Releases up to 0.11.0 made no such check of time servers, so their changes are not blamed.
    pub fn may_have_had(&self, kind: ServerKind) -> bool {
        match kind {
            ServerKind::Name => self.had_no_name_server.is_none(),
            ServerKind::Time => self.time_servers.silent_before == Some(false),
        }
    }
}

/// The servers that a machine needs, but without which Talos stays ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerKind {
    /// Name servers.
    Name,
    /// NTP servers and PTP devices.
    Time,
}

impl ServerKind {
    /// All kinds. Name servers come first, because their silence also silences a time server that
    /// has a host name.
    pub const ALL: [Self; 2] = [Self::Name, Self::Time];
}

/// What Ichor's changes have broken on a machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FailedChecks {
    /// The names of the controllers of Talos that have failed.
    pub controllers: BTreeSet<String>,
    /// Whether all name servers have stopped responding.
    pub name_servers: bool,
}

/// A fault of Talos's controllers for which no change is blamed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControllerWarning {
    /// The reason of the condition.
    pub reason: String,
    /// The explanation for people.
    pub message: String,
}

impl ControllerWarning {
    /// Whether the kubelet, containerd or the static Pods may not start after the next boot.
    pub fn breaks_next_boot(&self) -> bool {
        self.reason == BREAKS_NEXT_BOOT
    }
}
