//! Checks what a wipe does to the claims of the cluster [name-lost-claims].
//!
//! The controller makes this check in the first step of the wipe, because only the machine can say which of its volumes are kept.

use super::{Facts, Finding, Hold, Readings};
use crate::cluster::volumes::{Fate, Impact, UNKNOWN, by_certainty};
use ichor_crds::Snapshot;

/// Maximum number of lost claims that are shown.
const SHOWN: usize = 200;
const MAY_BE_LOST: &str = "these PVCs MAY LOSE THEIR DATA";
const NOT_KNOWN: &str = "it is NOT KNOWN whether PVCs lose their last copy";

pub(super) fn lost_claims(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    let Some(wipe) = facts.wipe() else {
        return Vec::new();
    };
    let why = match &readings.impact {
        Ok(impact) => return of_impact(impact),
        Err(why) => why,
    };
    if facts.request().restore().is_some() {
        return as_recorded(&readings.snapshots, why);
    }
    let hold = match wipe.fate {
        Fate::Reset | Fate::Removed => Hold::UntilConfirmed(vec![UNKNOWN.to_owned()]),
        // A cluster whose API is down must stay repairable.
        Fate::Abrupt => Hold::Warning,
    };
    vec![Finding::unknown(format!("{NOT_KNOWN}: {why}")).holding(hold)]
}

/// Describes an impact.
pub fn of_impact(impact: &Impact) -> Vec<Finding> {
    let confirmation = Hold::UntilConfirmed(impact.confirmation());
    let (lost, uncertain) = named_losses(&impact.lost, &impact.uncertain);
    let losses = [lost.map(Finding::warning), uncertain.map(Finding::unknown)];
    let losses = losses.into_iter().flatten();
    losses
        .map(|finding| finding.holding(confirmation.clone()))
        .chain(impact.notes().into_iter().map(Finding::warning))
        .collect()
}

/// Describes a restore by the newest record of these snapshots. The controller looks again if Kubernetes answers by then.
/// `why_unread` says why the claims were not read from Kubernetes.
pub fn as_recorded(snapshots: &[Snapshot], why_unread: &str) -> Vec<Finding> {
    let newest = snapshots
        .iter()
        .find_map(|snapshot| Some((&snapshot.name, snapshot.lost_in_restore.as_ref()?)));
    let Some(((name, claims), impact)) = newest.zip(Impact::as_recorded(snapshots)) else {
        return vec![Finding::unknown(format!(
            "{NOT_KNOWN}: no snapshot has a record of them, and Kubernetes was not read ({why_unread})"
        ))];
    };
    let loss = named(MAY_BE_LOST, claims);
    let loss = loss.as_deref().unwrap_or("no PVC loses its last copy");
    let text = format!("newer PVCs are not known. As recorded with the snapshot {name}, {loss}");
    vec![Finding::unknown(text).holding(Hold::UntilConfirmed(impact.confirmation()))]
}

/// Names the entries of a status that a person confirms. Ichor does not know what happens to the `uncertain` ones among them.
pub fn losses(claims: &[String], uncertain: &[String]) -> Vec<String> {
    if claims == [UNKNOWN] {
        return vec![format!("{NOT_KNOWN}: the volumes cannot be listed")];
    }
    let (lost, uncertain) = named_losses(claims, uncertain);
    lost.into_iter().chain(uncertain).collect()
}

fn named_losses(claims: &[String], uncertain: &[String]) -> (Option<String>, Option<String>) {
    let (lost, uncertain) = by_certainty(claims, uncertain);
    (
        named("these PVCs LOSE THEIR LAST COPY", &lost),
        named(MAY_BE_LOST, &uncertain),
    )
}

fn named(fate: &str, claims: &[String]) -> Option<String> {
    let (shown, rest) = claims.split_at(claims.len().min(SHOWN));
    let more = (!rest.is_empty()).then(|| format!(" and {} more", rest.len()));
    (!claims.is_empty())
        .then(|| format!("{fate}: {}{}", shown.join(", "), more.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::preflight::texts;

    #[test]
    fn a_restore_without_a_record_says_why_kubernetes_was_not_read() {
        let text = texts(&as_recorded(&[], "an earlier run has begun the restore")).concat();
        let want = "Kubernetes was not read (an earlier run has begun the restore)";
        assert!(text.contains(want), "{text}");
        assert!(!text.contains("respond"), "{text}");
    }
}
