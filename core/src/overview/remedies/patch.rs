//! The next steps for a patch, and for a change that has failed or needs an acceptance.

use super::wording::{IF_EMPTIED, in_git};
use crate::common::applied::is_applied;
use crate::common::text::listed;
use crate::git::restored::is_created_since_loss;
use crate::git::tools::Tool;
use crate::overview::inventory::PATCH;
use crate::overview::machine::Awaits;
use crate::overview::{Dialog, Inventory, MachineDigest, Step};
use ichor_crds::conditions::READY;
use ichor_crds::{Acceptance, TalosConfigPatch};
use k8s_openapi::jiff::SignedDuration;
use kube::ResourceExt as _;

impl Inventory {
    /// Returns the steps for a machine on which a change has failed, or which waits because of such
    /// a change. `tryAgain` may repeat the harm, so it comes last.
    pub(in crate::overview) fn failed_change_row(&self, machine: &MachineDigest) -> Vec<Step> {
        let members = || self.members(&machine.cluster).map(|(_, member)| member);
        let mut patches = machine.failed_patches.clone();
        if !machine.has_failed_change {
            patches.extend(members().flat_map(|member| member.failed_patches.clone()));
            patches.sort_unstable();
            patches.dedup();
        }
        let mut steps = match self.revert_of_template(&machine.cluster) {
            Some(step) => vec![step],
            None => patches
                .iter()
                .flat_map(|patch| self.revert_row(patch))
                .collect(),
        };
        if patches.is_empty() {
            steps.push(Step::say("Revert or correct the change that has failed. If you have just done so, wait until Ichor applies that"));
        } else if steps.is_empty() {
            return vec![Step::say(
                "The patch is deleted. Wait until Ichor has noticed that",
            )];
        }
        if machine.has_failed_change && machine.is_silent() {
            steps.push(Step::say(format!(
                "If the machine stays unreachable, look at its console. {IF_EMPTIED}"
            )));
        }
        if machine.awaits == Awaits::Acceptance {
            steps.extend(self.awaited_acceptance_row(machine));
        } else if members().any(|member| member.offers_try_again) {
            let again = format!(
                "cluster accept {} --only {}",
                machine.cluster,
                Acceptance::TRY_AGAIN
            );
            steps.push(
                Step::ichor("Only if the change is not the cause, send it again", again)
                    .opens(Dialog::TryAgain),
            );
        }
        steps
    }

    /// Returns the steps that revert one patch. A deleted patch has none.
    fn revert_row(&self, patch: &str) -> Vec<Step> {
        if self.forbidden.contains(PATCH) {
            return vec![Step::say(format!(
                "Revert or correct patch {patch}, in Git if it comes from there"
            ))];
        }
        self.own_steps(PATCH, patch)
    }

    /// Returns the steps for the acceptance that a machine waits for.
    pub(super) fn awaited_acceptance_row(&self, machine: &MachineDigest) -> Vec<Step> {
        if !machine.offers_stage {
            return self.acceptance_row(&machine.cluster);
        }
        let command = format!(
            "cluster accept {} --only {}",
            machine.cluster,
            Acceptance::STAGE
        );
        let text =
            "Only if the pending change is the repair, stage it, and then restart the machine";
        vec![Step::ichor(text, command).opens(Dialog::Stage)]
    }

    /// Returns the steps for a change that needs an acceptance in cluster `name`. If all patches
    /// and storages were deleted, accepting removes their settings from the machines, so that step
    /// comes last.
    pub(super) fn acceptance_row(&self, name: &str) -> Vec<Step> {
        let cluster = self.clusters.get(name);
        let Some(cluster) = cluster.filter(|cluster| cluster.pruned_at.is_some()) else {
            return vec![accept_step(name)];
        };
        if let Some(awaited) = self.awaited_after_pruning(name) {
            return vec![
                Step::say(format!("To end the wait, power on {awaited}")),
                Step::ichor(
                    "Or accept the loss of any settings that have not returned",
                    format!("cluster accept {name}"),
                )
                .opens(Dialog::Accept),
            ];
        }
        let restore = match cluster.tool {
            Some(_) => Step::say("To keep the settings, restore the deleted objects in Git"),
            None => Step::say("To keep the settings, apply the deleted objects again"),
        };
        let diff = Step::ichor(
            "To see what the machines would lose",
            format!("config diff --cluster {name}"),
        );
        vec![restore, diff, accept_step(name)]
    }

    /// Lists the machines that are down, if only they keep a cluster from seeing that its deleted
    /// patches and storages have returned. The controller must compare every machine with the new
    /// objects [pruning-changes-nothing].
    pub(in crate::overview) fn awaited_after_pruning(&self, cluster: &str) -> Option<String> {
        let pruned_at = self.clusters.get(cluster)?.pruned_at?;
        let has_new_objects = self
            .created
            .values()
            .any(|(owner, created)| owner == cluster && is_created_since_loss(*created, pruned_at));
        let (down, running): (Vec<_>, Vec<_>) = self
            .members(cluster)
            .map(|(_, member)| member)
            .partition(|member| member.is_silent() || member.is_left_off);
        let may_lack_settings = running
            .iter()
            .any(|member| member.awaits != Awaits::Nothing);
        if !has_new_objects || may_lack_settings || down.is_empty() {
            return None;
        }
        let mut labels: Vec<_> = down.iter().map(|member| member.label.clone()).collect();
        labels.sort_unstable();
        Some(listed(&labels))
    }
}

/// Returns the step that reverts the last change of a patch.
pub fn revert(patch: &TalosConfigPatch) -> Step {
    let name = patch.name_any();
    let tool = Tool::of(&patch.metadata);
    let text = format!("Revert or correct patch {name}");
    match &patch.spec.secret_ref {
        Some(secret) => Step::say(format!("{text} in Secret {}{}", secret.name, in_git(tool))),
        None if tool.is_some() => Step::say(format!("{text}{}", in_git(tool))),
        None if has_never_worked(patch) => Step::kubectl(
            if is_applied(patch) {
                format!("Revert patch {name}, and correct its file before the next apply")
            } else {
                format!("Revert patch {name}")
            },
            format!("delete talosconfigpatch {name}"),
        )
        .opens(Dialog::DeletePatch(name)),
        // After `kubectl edit`, the next server-side apply of the field would fail with a conflict.
        None if is_applied(patch) => Step::say(format!("{text} in its file, and apply that again")),
        None => {
            Step::kubectl(text, format!("edit talosconfigpatch {name}")).opens(Dialog::Patch(name))
        }
    }
}

/// Whether no machine has ever worked with this patch. Only such a patch is reverted by deleting
/// it. Deleting an older patch would also remove the settings that work.
fn has_never_worked(patch: &TalosConfigPatch) -> bool {
    /// Time within which a patch gets its first status. No machine proves a change that fast, so a
    /// patch that became unready within this time was never ready.
    const FIRST_REPORT: SignedDuration = SignedDuration::from_secs(30);
    let created = patch.metadata.creation_timestamp.as_ref();
    patch.metadata.generation == Some(1)
        && patch.status.iter().all(|status| {
            let was_never_ready = status.conditions.iter().any(|ready| {
                ready.type_ == READY
                    && ready.status != "True"
                    && created.is_some_and(|created| {
                        ready.last_transition_time.0.duration_since(created.0) <= FIRST_REPORT
                    })
            });
            // One machine may still run the patch: the machine on which it has failed.
            let running = status.configured_machines.unwrap_or_default();
            status.applied_machines.unwrap_or_default() == 0
                && (running == 0 || (running == 1 && was_never_ready))
        })
}

fn accept_step(cluster: &str) -> Step {
    Step::ichor(
        "To review the change that waits, and accept it",
        format!("cluster accept {cluster}"),
    )
    .opens(Dialog::Accept)
}
