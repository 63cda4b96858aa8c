//! The result of a forecast. It is also the output of `-o json`, so its fields keep their names. Nothing in it is secret.

use ichor_crds::Acceptance;
use ichor_machineconfig::Concealed;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// What a commit does to one cluster.
#[derive(Debug, Serialize)]
pub struct Forecast {
    /// The name of the cluster.
    pub name: String,
    /// The number of its machines, with those that come or go.
    pub machines: usize,
    /// Its maintenance windows, in words.
    pub windows: Vec<String>,
    /// The machines that change, or may change.
    pub groups: Vec<Group>,
    /// The host names from patches, for the machines that a group lists by UUID.
    #[serde(skip)]
    pub hostnames: BTreeMap<String, String>,
    /// The edits whose effect on the whole cluster is not known.
    pub unknown: Vec<String>,
}

/// Machines with the same change.
#[derive(Debug, Serialize)]
pub struct Group {
    /// Their host names, or their names.
    pub machines: BTreeSet<String>,
    /// What happens to each.
    #[serde(flatten)]
    pub change: Change,
}

/// What happens to a machine.
#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Change {
    /// Whether it comes or goes.
    pub membership: Membership,
    /// The settings that differ.
    pub settings: Vec<Setting>,
    /// Whether they need a reboot.
    #[serde(skip)]
    pub reboot: Reboot,
    /// The same for programs, which must see `reinstall` also if another installation disk may be the same one under another name.
    #[serde(rename = "reboot")]
    pub worst_reboot: Reboot,
    /// Its upgrades.
    pub upgrades: Vec<Upgrade>,
    /// When the settings take effect, if `reboot` does not tell that.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub timing: Vec<String>,
    /// The entries that `spec.accept` lacks.
    pub accept: BTreeSet<Acceptance>,
    /// The settings that need an entry whose value only the controller can tell.
    pub accept_later: BTreeSet<String>,
    /// What the change breaks, even if it is accepted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// What else holds the change.
    pub waits: Vec<String>,
    /// What cannot be predicted.
    pub unknown: Vec<String>,
    /// Why the machine has no configuration.
    pub error: Option<String>,
}

/// Whether a machine comes or goes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Membership {
    /// It is on both sides.
    #[default]
    Stays,
    /// It is newly approved, and gets Talos installed.
    Installed,
    /// It is newly approved, and runs already.
    Adopted,
    /// Its file is gone, but its object stays.
    Unlisted,
    /// Its object or its approval is gone.
    Abandoned,
}

/// How changed settings take effect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Reboot {
    /// At once.
    #[default]
    None,
    /// The reboot policy reboots the machine.
    Automatic,
    /// A person must reboot it.
    Manual,
    /// A person must wipe and install it.
    Reinstall,
}

/// A setting or a document that differs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Setting {
    /// Its path.
    pub path: String,
    /// Names its file or kernel module, and says if only white space differs, or only a duplicate is removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
    /// Its value before the commit.
    pub old: Option<String>,
    /// Its value after the commit.
    pub new: Option<String>,
    /// The edited patches and storages that cause the difference, such as `patch kubelet`.
    pub sources: Vec<String>,
}

/// An upgrade that the commit asks for.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Upgrade {
    /// `Talos` or `Kubernetes`.
    pub product: &'static str,
    /// The version that the machine runs.
    pub old: String,
    /// The version in the spec.
    pub new: String,
    /// The parts that the image gains (`+`) and loses (`-`).
    pub image: Vec<String>,
    /// What the new release breaks on this machine.
    pub warnings: Vec<String>,
    /// The address of the notes of a new minor release of Talos.
    pub notes: Option<String>,
    /// Whether the upgrade policy starts it.
    pub automatic: bool,
    /// Whether it reboots the machine.
    pub reboots: bool,
}

impl Change {
    pub(super) fn of(membership: Membership) -> Self {
        Self {
            membership,
            ..Self::default()
        }
    }

    /// Keeps the entries that are missing, and that may be shown. The digest of a hidden value is keyed with sample secrets here, so it is
    /// useless, and would let anybody test a guess.
    pub(super) fn keep_missing(&mut self, accepted: &[Acceptance]) {
        self.accept.retain(|entry| !accepted.contains(entry));
        let later = self.accept.extract_if(.., |entry| {
            entry
                .value
                .starts_with(Concealed::HIDDEN.trim_end_matches(')'))
                || Concealed::is_private(&entry.value)
                || [Acceptance::PRUNED, Acceptance::OTHER_SETTINGS]
                    .contains(&entry.setting.as_str())
        });
        self.accept_later.extend(later.map(|entry| entry.setting));
    }

    /// Whether the commit is known to change the machine, or its place in the cluster.
    pub fn is_certain(&self) -> bool {
        self.membership != Membership::Stays
            || !self.settings.is_empty()
            || !self.upgrades.is_empty()
    }

    /// Whether the machine must reboot.
    pub fn reboots(&self) -> bool {
        matches!(self.reboot, Reboot::Automatic | Reboot::Manual)
            || self.upgrades.iter().any(|upgrade| upgrade.reboots)
    }
}
