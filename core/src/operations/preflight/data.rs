//! Checks which PVCs lose their data in a wipe [name-lost-claims].
//!
//! The controller makes this check in the first step of the wipe, because only the machine can say
//! which of its volumes are kept.

use super::{Facts, Finding, Hold, Readings, by_machine};
use crate::cluster::access::is_approved_control_plane;
use crate::cluster::volumes::{Fate, Impact, UNKNOWN, by_certainty};
use crate::operations::steps::Step;
use crate::operations::{NodeAction, Request};
use crate::talos::hosted;
use ichor_crds::Snapshot;
use std::collections::BTreeMap;

/// Maximum number of PVCs that a message names.
const SHOWN_MAX: usize = 200;
const MAY_BE_LOST: &str = "these PVCs MAY LOSE THEIR DATA";
const NOT_KNOWN: &str = "it is NOT KNOWN whether PVCs lose their last copy";

/// Warns if a reset or a removal takes the only approved control plane. The step refuses that
/// without `force`, but only after the user has confirmed the plan.
pub(super) fn last_control_plane(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    let Request::Node(NodeAction::Reset | NodeAction::Remove, node) = facts.request() else {
        return Vec::new();
    };
    let control_planes: Vec<_> = facts
        .machines
        .iter()
        .filter(|machine| is_approved_control_plane(machine))
        .collect();
    let [only] = control_planes[..] else {
        return Vec::new();
    };
    if only.metadata.name != node.machine {
        return Vec::new();
    }
    let refusal = if node.force == Some(true) {
        ""
    } else {
        ". Ichor refuses that without --force"
    };
    vec![Finding::warning(format!(
        "{} is the last control plane that Ichor knows. Unless etcd has another member, the cluster ends with it, and all Kubernetes objects are lost{refusal}",
        only.label()
    ))]
}

/// Names the virtual machines and Talos containers that stop with their machines [name-what-a-host-runs].
pub(super) fn stopped_guests(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    let stopping = facts
        .plan
        .batches
        .iter()
        .filter(|batch| batch.stops_machines());
    let hosts: BTreeMap<String, String> = stopping
        .flat_map(|batch| &batch.machines)
        .filter_map(|machine| Some((machine.label(), hosted::describe(hosted::of(machine)?))))
        .collect();
    by_machine(
        hosts
            .into_iter()
            .map(|(name, text)| (name, Finding::warning(text))),
    )
}

/// Requires a confirmation for each disk of a virtual machine that a reset or a removal destroys. The
/// impact of a restore has these disks among its PVCs.
pub(super) fn lost_disks(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    let wiping = facts
        .plan
        .batches
        .iter()
        .filter(|batch| batch.steps.contains(&Step::Reset));
    by_machine(
        wiping
            .flat_map(|batch| &batch.machines)
            .filter_map(|machine| {
                let disks =
                    Some(&hosted::of(machine)?.lost_in_wipe).filter(|disks| !disks.is_empty())?;
                let finding = Finding::warning(hosted::describe_loss(disks));
                Some((
                    machine.label(),
                    finding.holding(Hold::UntilConfirmed(disks.clone())),
                ))
            }),
    )
}

/// Requires a confirmation for each PVC whose last copy the plan wipes. If the PVCs could not be
/// read, a restore uses the list of PVCs that was stored with a snapshot.
pub(super) fn lost_claims(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    let Some(wipe) = facts.wipe() else {
        return Vec::new();
    };
    let why = match &readings.impact {
        Ok(impact) => return impact_findings(impact),
        Err(why) => why,
    };
    if facts.request().restore().is_some() {
        return snapshot_findings(&readings.snapshots, why);
    }
    // The PVCs are unknown. An orderly reset or removal needs a confirmation for that.
    let hold = match wipe.fate {
        Fate::Reset | Fate::Removed => Hold::UntilConfirmed(vec![UNKNOWN.to_owned()]),
        // The removal of an unreachable machine only warns, because a cluster whose Kubernetes API
        // is down must stay repairable.
        Fate::Abrupt => Hold::Warning,
    };
    vec![Finding::unknown(format!("{NOT_KNOWN}: {why}")).holding(hold)]
}

/// Returns the findings for the impact of a wipe. Both certain and possible losses need a
/// confirmation.
pub fn impact_findings(impact: &Impact) -> Vec<Finding> {
    let confirmation = Hold::UntilConfirmed(impact.confirmation());
    let (lost, uncertain) = describe_losses(&impact.lost, &impact.uncertain);
    lost.map(Finding::warning)
        .into_iter()
        .chain(uncertain.map(Finding::unknown))
        .map(|finding| finding.holding(confirmation.clone()))
        .chain(impact.notes().into_iter().map(Finding::warning))
        .collect()
}

/// Returns the findings for a restore whose PVCs were not read from Kubernetes, for the reason
/// `why_unread`. They come from the newest snapshot that has recorded its PVCs. The controller
/// checks again before the wipe, if Kubernetes responds by then.
pub fn snapshot_findings(snapshots: &[Snapshot], why_unread: &str) -> Vec<Finding> {
    let newest = snapshots
        .iter()
        .find_map(|snapshot| Some((&snapshot.name, snapshot.lost_in_restore.as_ref()?)));
    if let Some((name, claims)) = newest
        && let Some(impact) = Impact::from_snapshots(snapshots)
    {
        let loss = list_claims(MAY_BE_LOST, claims)
            .unwrap_or_else(|| "no PVC loses its last copy".to_owned());
        let text =
            format!("newer PVCs are not known. As recorded with the snapshot {name}, {loss}");
        return vec![Finding::unknown(text).holding(Hold::UntilConfirmed(impact.confirmation()))];
    }
    vec![Finding::unknown(format!(
        "{NOT_KNOWN}: no snapshot has a record of them, and Kubernetes was not read ({why_unread})"
    ))]
}

/// Returns the messages for the PVCs whose loss a person has to confirm. `uncertain` are those
/// among `claims` for which Ichor does not know whether they lose their data.
pub fn losses(claims: &[String], uncertain: &[String]) -> Vec<String> {
    let (unknown, claims): (Vec<String>, Vec<String>) =
        claims.iter().cloned().partition(|claim| claim == UNKNOWN);
    let unknown =
        (!unknown.is_empty()).then(|| format!("{NOT_KNOWN}: the volumes cannot be listed"));
    let (lost, uncertain) = describe_losses(&claims, uncertain);
    unknown.into_iter().chain(lost).chain(uncertain).collect()
}

/// Returns one message for the certain losses, and one for the possible losses.
fn describe_losses(claims: &[String], uncertain: &[String]) -> (Option<String>, Option<String>) {
    let (lost, uncertain) = by_certainty(claims, uncertain);
    (
        list_claims("these PVCs LOSE THEIR LAST COPY", &lost),
        list_claims(MAY_BE_LOST, &uncertain),
    )
}

/// Lists the PVCs after the `heading`; `None` if there are none.
fn list_claims(heading: &str, claims: &[String]) -> Option<String> {
    if claims.is_empty() {
        return None;
    }
    let (shown, rest) = claims.split_at(claims.len().min(SHOWN_MAX));
    let more = if rest.is_empty() {
        String::new()
    } else {
        format!(" and {} more", rest.len())
    };
    Some(format!("{heading}: {}{more}", shown.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::preflight::texts;

    #[test]
    fn a_restore_without_a_record_says_why_kubernetes_was_not_read() {
        let text = texts(&snapshot_findings(
            &[],
            "an earlier run has begun the restore",
        ))
        .concat();
        let want = "Kubernetes was not read (an earlier run has begun the restore)";
        assert!(text.contains(want), "{text}");
        assert!(!text.contains("respond"), "{text}");
    }
}
