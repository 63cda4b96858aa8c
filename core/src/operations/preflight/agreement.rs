//! The entries in the spec of an operation that agree to findings. A person who has read the plan
//! agrees to all its findings, and a script only to those that it names [scripts-name-findings].

use super::held::FINDINGS_MAX;
use super::{Facts, Finding, Hold};
use crate::cluster::volumes::{ALL, Fate, UNKNOWN, unconfirmed};
use ichor_crds::{Acceptance, TalosOperationSpec};

/// The entries in the spec of an operation with which a person agrees to findings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsentEntries {
    /// The entries of `spec.accept`.
    pub accept: Vec<Acceptance>,
    /// The entries of `spec.confirmDataLoss`.
    pub confirm_data_loss: Vec<String>,
}

/// Returns the entries with which a person agrees to these findings.
pub fn consent(findings: &[Finding]) -> ConsentEntries {
    let mut accepted = Vec::new();
    let mut claims = Vec::new();
    for finding in findings {
        match &finding.hold {
            Hold::Warning | Hold::Refused | Hold::UntilRead | Hold::UntilChanged => {}
            Hold::UntilAccepted(entries) => accepted.extend_from_slice(entries),
            Hold::UntilConfirmed(entries) => claims.extend_from_slice(entries),
        }
    }
    accepted.sort_unstable();
    accepted.dedup();
    accepted.truncate(FINDINGS_MAX);
    claims.sort_unstable();
    claims.dedup();
    ConsentEntries {
        accept: accepted,
        confirm_data_loss: claims,
    }
}

/// Returns the entries that a script has to name before it may start the plan.
///
/// A restore and the removal of a dead machine need no PVCs, because a dead cluster must stay
/// repairable [name-lost-claims].
pub fn consent_of_script(facts: &Facts<'_>, findings: &[Finding]) -> ConsentEntries {
    let mut entries = consent(findings);
    if facts.wipe().is_some_and(|wipe| wipe.fate == Fate::Abrupt) {
        entries.confirm_data_loss.clear();
    }
    entries
}

/// Checks that an entry of `spec.accept` can match a finding of an operation. `tryAgain` matches
/// none, and stays valid because operations for earlier releases may have it.
pub fn check_accepted_setting(entry: &Acceptance) -> Result<(), &'static str> {
    if entry.is_for_operations() || entry.setting == Acceptance::TRY_AGAIN {
        return Ok(());
    }
    Err(
        "the setting must be overlay, removeFromImage, lastHealthyNode, closedBudget, lastReplica, blockingPod, cephWarning, \
         failingController or tryAgain",
    )
}

/// Checks that an entry of `spec.confirmDataLoss` can match a PVC.
pub fn check_confirmed_claim(entry: &str) -> Result<(), &'static str> {
    let is_name = |part: &str| !part.is_empty() && !part.contains(['/', '*', ',', ' ']);
    let is_valid = match entry.split_once('/') {
        Some((namespace, name)) => is_name(namespace) && is_name(name),
        None => [ALL, UNKNOWN].contains(&entry),
    };
    if is_valid {
        return Ok(());
    }
    Err(
        "each entry must be one NAMESPACE/NAME, \"*\" for all PVCs, or \"unknown\" for PVCs that cannot be listed",
    )
}

impl ConsentEntries {
    /// Whether there is no entry.
    pub fn is_empty(&self) -> bool {
        self.accept.is_empty() && self.confirm_data_loss.is_empty()
    }

    /// Returns the entries that `named` does not cover.
    #[must_use]
    pub fn missing_in(&self, named: &Self) -> Self {
        let mut accept = self.accept.clone();
        accept.retain(|entry| !named.accept.contains(entry));
        Self {
            accept,
            confirm_data_loss: unconfirmed(&self.confirm_data_loss, &named.confirm_data_loss),
        }
    }

    /// Returns the entries that agree to nothing in `found`.
    #[must_use]
    pub fn unused_by(&self, found: &Self) -> Self {
        let mut unused = self.missing_in(found);
        if !found.confirm_data_loss.is_empty() {
            unused.confirm_data_loss.retain(|entry| entry != ALL);
        }
        unused
    }

    /// Adds the entries that the spec lacks.
    pub fn add_to(&self, spec: &mut TalosOperationSpec) {
        for entry in &self.accept {
            if !spec.accept.contains(entry) {
                spec.accept.push(entry.clone());
            }
        }
        for entry in &self.confirm_data_loss {
            if !spec.confirm_data_loss.contains(entry) {
                spec.confirm_data_loss.push(entry.clone());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses words such as `overlay=a` and `shop/db`.
    fn entries(words: &str) -> ConsentEntries {
        let mut entries = ConsentEntries::default();
        for word in words.split_whitespace() {
            match word.split_once('=') {
                Some((setting, value)) => entries.accept.push(Acceptance::new(setting, value)),
                None => entries.confirm_data_loss.push(word.to_owned()),
            }
        }
        entries
    }

    #[test]
    fn a_name_covers_only_its_own_finding() {
        for (found, named, missing, unused) in [
            ("", "", "", ""),
            ("overlay=a shop/db", "", "overlay=a shop/db", ""),
            ("overlay=a shop/db", "overlay=a shop/db", "", ""),
            ("overlay=a", "overlay=b", "overlay=a", "overlay=b"),
            ("overlay=a", "tryAgain=a", "overlay=a", "tryAgain=a"),
            ("overlay=a", "*", "overlay=a", "*"),
            ("lastReplica=s/db", "s/db", "lastReplica=s/db", "s/db"),
            ("shop/db shop/files", "shop/db", "shop/files", ""),
            ("shop/db", "unknown", "shop/db", "unknown"),
            ("unknown", "shop/db", "unknown", "shop/db"),
            ("shop/db unknown", "*", "", ""),
            ("*", "shop/db", "*", ""),
        ] {
            let (found, named) = (entries(found), entries(named));
            assert_eq!(found.missing_in(&named), entries(missing), "{found:?}");
            assert_eq!(named.unused_by(&found), entries(unused), "{named:?}");
        }
    }
}
