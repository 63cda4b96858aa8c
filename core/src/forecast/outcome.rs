//! Defines the result of a forecast.
//!
//! These types are also the output of `-o json`, so their fields must keep their names. They
//! contain no secrets.

use ichor_crds::Acceptance;
use ichor_machineconfig::Concealed;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// What a commit does to one cluster.
#[derive(Debug, Serialize)]
pub struct Forecast {
    /// The name of the cluster.
    pub name: String,
    /// The number of machines, including those that the commit adds or removes.
    pub machines: usize,
    /// The maintenance windows of the cluster, in words.
    pub windows: Vec<String>,
    /// The machines that change, or may change.
    pub groups: Vec<Group>,
    /// The host names that patches assign, by machine name. Only the machines that a group lists by
    /// UUID have an entry.
    #[serde(skip)]
    pub hostnames: BTreeMap<String, String>,
    /// The edits whose effect on the whole cluster is not known.
    pub unknown: Vec<String>,
}

/// Machines with the same change.
#[derive(Debug, Serialize)]
pub struct Group {
    /// The host name of each machine, or else the name of its TalosMachine.
    pub machines: BTreeSet<String>,
    /// What happens to each of these machines.
    #[serde(flatten)]
    pub change: Change,
}

/// What happens to a machine.
#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Change {
    /// Whether the commit adds or removes the machine.
    pub membership: Membership,
    /// The settings that differ.
    pub settings: Vec<Setting>,
    /// Whether the changed settings need a reboot.
    #[serde(skip)]
    pub reboot: Reboot,
    /// The value of `reboot` in JSON, which assumes the worst case. It is `reinstall` whenever the
    /// installation disk changes, even if the new name may refer to the same disk.
    #[serde(rename = "reboot")]
    pub worst_reboot: Reboot,
    /// The upgrades that the commit requests for the machine.
    pub upgrades: Vec<Upgrade>,
    /// Notes on when the settings take effect, where `reboot` alone does not explain it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub timing: Vec<String>,
    /// The entries that the change needs in `spec.accept`, and that are still missing.
    pub accept: BTreeSet<Acceptance>,
    /// The settings that also need an entry in `spec.accept`, but whose value only the controller
    /// can compute.
    pub accept_later: BTreeSet<String>,
    /// What the change breaks, even if it is accepted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Why the change waits, apart from missing entries in `spec.accept`.
    pub waits: Vec<String>,
    /// What cannot be predicted.
    pub unknown: Vec<String>,
    /// Why the machine has no configuration.
    pub error: Option<String>,
}

/// Whether a commit adds a machine to its cluster or removes it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Membership {
    /// The machine is approved before and after the commit.
    #[default]
    Stays,
    /// The commit approves the machine, and Ichor installs Talos on it.
    Installed,
    /// The commit approves a machine that is already running.
    Adopted,
    /// The commit deletes the machine's file, but the TalosMachine stays in the cluster.
    Unlisted,
    /// The commit deletes the TalosMachine, or withdraws its approval.
    Abandoned,
}

/// How changed settings take effect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Reboot {
    /// The settings take effect without a reboot.
    #[default]
    None,
    /// The reboot policy reboots the machine.
    Automatic,
    /// A person must reboot the machine.
    Manual,
    /// A person must wipe the machine and install it again.
    Reinstall,
}

/// A setting or a document that differs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Setting {
    /// The path of the setting in the machine configuration.
    pub path: String,
    /// Extra information: the file or kernel module that the setting describes, and whether the
    /// change only affects white space or only removes a duplicate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
    /// The value before the commit.
    pub old: Option<String>,
    /// The value after the commit.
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
    /// The URL of the release notes, if the upgrade is to a new minor release of Talos.
    pub notes: Option<String>,
    /// Whether the upgrade policy starts the upgrade automatically.
    pub automatic: bool,
    /// Whether the upgrade reboots the machine.
    pub reboots: bool,
}

impl Change {
    pub(super) fn of(membership: Membership) -> Self {
        Self {
            membership,
            ..Self::default()
        }
    }

    /// Removes from `accept` the entries that are already `accepted`, and moves those whose value
    /// must not be shown, or is not known here, to `accept_later`.
    ///
    /// The entry for a hidden value contains a digest. A forecast keys that digest with sample
    /// secrets, so the controller would not accept it, and anybody could use it to test a guess of
    /// the value.
    pub(super) fn keep_missing_acceptances(&mut self, accepted: &[Acceptance]) {
        self.accept.retain(|entry| !accepted.contains(entry));
        let later = self.accept.extract_if(.., |entry| {
            let is_hidden = entry
                .value
                .starts_with(Concealed::HIDDEN.trim_end_matches(')'));
            is_hidden
                || Concealed::is_private(&entry.value)
                || [Acceptance::PRUNED, Acceptance::OTHER_SETTINGS]
                    .contains(&entry.setting.as_str())
        });
        self.accept_later.extend(later.map(|entry| entry.setting));
    }

    /// Whether the commit is known to change the machine's settings, versions or membership.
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
