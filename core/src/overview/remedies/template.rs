//! The revert of a failed change for which machines have their own patches, as from a template.
//!
//! After a revert of only the failed patch, the next machine would try its own value [one-gate].
//! A person who follows that advice again and again would break each machine in turn.

use crate::common::text::listed;
use crate::overview::inventory::PATCH;
use crate::overview::machine::Awaits;
use crate::overview::{Dialog, Inventory, MachineDigest, Step};
use std::collections::BTreeSet;

impl Inventory {
    /// Returns the step that reverts the failed patches of a cluster together with the patches that
    /// they hold. Returns `None` if they hold no other patch.
    pub(super) fn revert_of_template(&self, cluster: &str) -> Option<Step> {
        let members: Vec<_> = self.members(cluster).map(|(_, member)| member).collect();
        let failed: BTreeSet<&String> = members
            .iter()
            .flat_map(|member| &member.failed_patches)
            .collect();
        let held = held_patches(&members, &failed);
        // kubectl deletes in this order, so the hold lasts until the other patches are gone.
        let mut names: Vec<String> = held.iter().chain(&failed).copied().cloned().collect();
        let exists = |name: &String| {
            self.forbidden.contains(PATCH) || !self.own_steps(PATCH, name).is_empty()
        };
        if !held.iter().copied().any(exists) || !failed.iter().copied().any(exists) {
            return None;
        }
        names.retain(exists);
        let why = "Other machines wait with their own value of this setting";
        if names.iter().all(|name| self.is_reverted_by_deletion(name)) {
            return Some(Step::kubectl(
                format!(
                    "{why}. Revert all their patches, and correct any files before the next apply"
                ),
                format!("delete talosconfigpatch {}", names.join(" ")),
            ));
        }
        Some(Step::say(format!(
            "{why}. Revert or correct patches {} together, in Git if they come from there",
            listed(&names)
        )))
    }

    fn is_reverted_by_deletion(&self, patch: &str) -> bool {
        self.own_steps(PATCH, patch)
            .iter()
            .any(|step| matches!(step.dialog, Some(Dialog::DeletePatch(_))))
    }
}

/// Returns the changed patches of the machines that wait, although no failed patch applies to them.
/// Patches that a failed machine has got without blame are left out.
fn held_patches<'a>(
    members: &[&'a MachineDigest],
    failed: &BTreeSet<&String>,
) -> BTreeSet<&'a String> {
    let tried: BTreeSet<&String> = members
        .iter()
        .filter(|member| member.has_failed_change)
        .flat_map(|member| &member.changed_patches)
        .collect();
    members
        .iter()
        .filter(|member| member.is_member && member.awaits == Awaits::FailedChange)
        .map(|member| &member.changed_patches)
        .filter(|patches| !patches.iter().any(|patch| failed.contains(patch)))
        .flatten()
        .filter(|patch| !tried.contains(patch))
        .collect()
}
