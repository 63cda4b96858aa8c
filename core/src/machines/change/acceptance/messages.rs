//! The messages of a machine whose change waits for an acceptance, or must never be sent.

use crate::cluster::vip;
use crate::common::text::{LINE_MAX, lines, listed, namespace_flag, shorten};
use crate::config::configuration::Update;
use crate::config::encryption::COMPLETE_BUNDLE;
use crate::config::untried::{ADVICE, Untried};
use crate::machines::Facts;
use crate::machines::change::defects::{self, Usability};
use crate::machines::change::text::REVERT;
use crate::machines::change::tries::NOT_CONFIRMED;
use crate::talos::readyz::silence_warning;
use ichor_crds::{Acceptance, RiskyChange, TalosCluster};
use kube::ResourceExt as _;

/// Why an update needs an acceptance.
#[derive(Clone, Copy, Debug)]
pub(super) enum Cause {
    /// The same network settings were tried, and Talos has reverted them.
    FailedTry,
    /// The same change was sent, and Talos or a person has taken it back.
    Undone,
    /// The update changes settings that this release does not know.
    UnknownSettings,
    /// Ichor has never seen the machine run what its objects declare.
    UnknownMachine,
    /// The objects are unchanged, but an upgrade of Ichor has changed their render.
    NewRelease,
    /// The update could cut off the cluster.
    Risky,
}

/// The acceptances that an update lacks.
pub(super) struct Missing<'a> {
    pub(super) cause: Cause,
    pub(super) entries: Vec<&'a RiskyChange>,
    /// The combined entry for several changes that Talos cannot try, if it is among `entries`.
    pub(super) untried: Option<&'a Untried>,
}

impl Missing<'_> {
    /// Returns the message of the condition `Ready`.
    pub(super) fn explain(&self, facts: &Facts, cluster: &TalosCluster, update: &Update) -> String {
        let missing = self.details(facts, update);
        let command = accept_command(cluster);
        match self.cause {
            Cause::FailedTry => format!("{}. {REVERT}", failed_try(facts)),
            Cause::Undone => format!(
                "the machine was never seen healthy with its last change, and Talos or a user has undone it, or a power cut came before Talos had saved it. It differs from its objects in {}. \
                 {REVERT}",
                update.changed_paths()
            ),
            Cause::UnknownSettings => format!(
                "this changes settings that this version of Ichor does not know: {missing}. Revert it, or accept it: {command}"
            ),
            Cause::UnknownMachine => format!(
                "Ichor has no record of this machine, and the objects differ from what it runs: {missing}. Restore the missing objects, or accept \
                 the difference: {command}"
            ),
            Cause::NewRelease => format!(
                "this release of Ichor follows Talos more closely, and would change the machine: {missing}. Edit the patches, or accept it: {command}"
            ),
            Cause::Risky => {
                let revert = if self.untried.is_some() {
                    "Otherwise, revert the change"
                } else {
                    "Revert the change"
                };
                format!(
                    "this change could cut off the cluster: {missing}. {revert}, or accept it: {command}"
                )
            }
        }
    }

    /// Lists the entries, followed by the warnings about them.
    fn details(&self, facts: &Facts, update: &Update) -> String {
        let entries: Vec<String> = self.entries.iter().copied().map(describe).collect();
        let mut sentences = vec![shorten(&listed(&entries), LINE_MAX)];
        sentences.extend(lines(&update.risks.warnings));
        let moves_endpoint = self
            .entries
            .iter()
            .any(|entry| entry.setting == Acceptance::ENDPOINT);
        if moves_endpoint
            && let Some(seen) = facts.running()
            && let Some(probe) = &seen.health.endpoint
        {
            sentences.extend(silence_warning(&probe.answer));
        }
        if let Some(untried) = self.untried {
            let changes = untried.entry.current.as_deref().unwrap_or_default();
            sentences.push(format!(
                "{} stands for {changes}. {ADVICE}",
                Acceptance::WITHOUT_TRY
            ));
        }
        sentences.join(". ")
    }
}

/// Says why Talos has reverted a try of the network.
fn failed_try(facts: &Facts) -> String {
    let outcome = "and the machine runs its earlier configuration";
    match defects::describe_earlier(&facts.machine) {
        // A defect that outlasts the rollback may come from an earlier change.
        Some(defect) if defects::usability(facts) == Usability::Usable => {
            format!("a change of the network has failed a check, {outcome}. {defect}")
        }
        Some(_) | None => format!("{NOT_CONFIRMED}, {outcome}"),
    }
}

/// Returns the message for a secrets bundle that differs from the machine in these `fields`.
pub(super) fn other_keys(cluster: &TalosCluster, fields: &[&str]) -> String {
    format!(
        "Secret {} has other values than the machine for {}. Ichor never replaces keys: store the bundle that the cluster uses ({COMPLETE_BUNDLE}), or repair the machine with talosctl",
        cluster.spec.secrets_bundle_ref.name,
        fields.join(", ")
    )
}

/// Returns the message for a first configuration with a setting that Ichor does not know.
pub(super) fn unknown_first_setting(cluster: &TalosCluster, entry: &RiskyChange) -> String {
    let what = "a setting that this version of Ichor does not know";
    first_setting(cluster, what, entry)
}

/// Returns the message for a first configuration that disagrees with the control planes.
pub(super) fn other_first_setting(cluster: &TalosCluster, entry: &RiskyChange) -> String {
    first_setting(
        cluster,
        "another setting than the control planes run",
        entry,
    )
}

fn first_setting(cluster: &TalosCluster, what: &str, entry: &RiskyChange) -> String {
    format!(
        "the machine would get {what}: {}. Revert it, or accept it: {}",
        describe(entry),
        accept_command(cluster)
    )
}

/// Returns the message for a new control plane whose configuration lacks the endpoint's VIP.
pub(super) fn missing_vip(address: &str) -> String {
    format!(
        "the control plane could not hold the VIP of the endpoint. {}",
        vip::remedy(address)
    )
}

/// Returns the command that shows and accepts the changes that wait in a cluster.
pub fn accept_command(cluster: &TalosCluster) -> String {
    let flag = namespace_flag(cluster.metadata.namespace.as_deref());
    format!("ichor cluster accept {}{flag}", cluster.name_any())
}

/// Formats a change as `setting = value`.
pub(super) fn describe(change: &RiskyChange) -> String {
    format!("{} = {}", change.setting, change.value)
}
