//! Judges a configuration change before it is made, and collects the refusals and warnings for the
//! user. Only problems that the change adds are refused [old-defects-may-stay].

use super::{Fleet, LazyPatch, claims};
use crate::MachineExt as _;
use crate::common::version::Feature;
use crate::common::version::Minor;
use crate::common::warning::{Warning, WarningKind};
use crate::config::contract::{WITHOUT_ANONYMOUS, anonymous_refusal, drops_anonymous};
use crate::config::harmful::{self, Variables};
use crate::config::patch_text::{
    allowed_by, concealed, contract_of, is_unread, typo_warning, with_file_sources,
};
use crate::config::skew;
use ichor_crds::TalosMachine;
use ichor_crds::text::bounded;
use ichor_machineconfig::talos::features::Since;
use ichor_machineconfig::{Concealed, Config, Skipped, Weight, findings, findings_allowing};
use std::collections::HashSet;

/// Maximum number of messages in each list of a [`Verdict`].
const MESSAGES_MAX: usize = 8;

/// The problems of a change. The texts contain no secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// Why the change is refused.
    pub refusals: Vec<String>,
    /// Problems that the change adds, but that another object or an entry in `spec.accept` may
    /// solve.
    pub warnings: Vec<Warning>,
    /// Deletions in patches that have no effect on any machine.
    pub skipped: Vec<String>,
    /// Problems that existed before the change.
    pub preexisting: Vec<String>,
    /// Whether some machines were not checked, because they cannot be rendered or the work budget
    /// was used up.
    pub is_partial: bool,
    /// Whether a machine cannot be rendered without the change, so that no problem counts as added.
    pub is_uncompared: bool,
}

impl Verdict {
    /// Whether the change adds neither a refusal nor a warning.
    pub fn adds_no_problem(&self) -> bool {
        self.refusals.is_empty() && self.warnings.is_empty() && self.skipped.is_empty()
    }

    /// Returns everything that does not refuse the change. New problems come first, then warnings
    /// that a healthy cluster may keep ([`WarningKind::Lasting`]), then the problems that existed
    /// before.
    pub fn all_warnings(&self) -> Vec<Warning> {
        let mut all = self.warnings.clone();
        all.extend(self.skipped.iter().cloned().map(Warning::from));
        // Admission returns only the first warning, so no other may hide a rejection by Talos.
        all.sort_by_key(|warning| warning.kind != WarningKind::Rejected);
        all.sort_by_key(|warning| warning.kind == WarningKind::Lasting);
        all.extend(
            self.preexisting
                .iter()
                .map(|text| Warning::new(WarningKind::AsBefore, text)),
        );
        all
    }

    /// Returns the texts of [`Self::all_warnings`].
    pub fn notes(&self) -> Vec<String> {
        self.all_warnings().iter().map(Warning::to_string).collect()
    }

    /// Adds the problems from the verdict about other machines. Skipped deletions are left out,
    /// because a deletion that one machine skips may have an effect on another.
    pub fn merge(&mut self, other: Self) {
        for text in other.refusals {
            push_unique(&mut self.refusals, text);
        }
        for text in other.preexisting {
            push_unique(&mut self.preexisting, text);
        }
        for warning in other.warnings {
            push_unique(&mut self.warnings, warning);
        }
        self.is_partial |= other.is_partial;
        self.is_uncompared |= other.is_uncompared;
    }

    /// Records a problem. A problem that existed before the change never refuses the change.
    fn add_problem(&mut self, text: String, is_preexisting: bool, is_refused: bool) {
        if is_preexisting {
            push_unique(&mut self.preexisting, text);
        } else if is_refused {
            self.refuse(text);
        } else {
            self.warn(text);
        }
    }

    fn refuse(&mut self, text: String) {
        push_unique(&mut self.refusals, text);
    }

    fn warn_of_rejection(&mut self, text: String) {
        push_unique(
            &mut self.warnings,
            Warning::new(WarningKind::Rejected, text),
        );
    }

    fn warn(&mut self, text: String) {
        push_unique(&mut self.warnings, text.into());
    }
}

/// Appends a problem, unless the list is full or already has it.
fn push_unique<T: PartialEq>(all: &mut Vec<T>, problem: T) {
    if all.len() < MESSAGES_MAX && !all.contains(&problem) {
        all.push(problem);
    }
}

impl Fleet<'_> {
    /// Judges the change of one machine's configuration from `before` to `after`. A new finding
    /// refuses the change if its weight is at least `refusal_weight`, and is a warning otherwise.
    pub fn judge(
        &self,
        machine: &TalosMachine,
        before: &Config,
        after: &Config,
        refusal_weight: Weight,
    ) -> Verdict {
        let mut verdict = Verdict::default();
        let concealed = self.concealed(machine);
        // If the Secret of a patch was not read, that patch may supply settings that seem to be
        // missing. So refuse only invalid values in that case.
        let has_unread_patch = self
            .patches_of(machine)
            .any(|patch| is_unread(&patch.object.spec));
        let refusal_weight = if has_unread_patch {
            Weight::Invalid
        } else {
            refusal_weight
        };
        for (text, is_preexisting) in self.harms(machine, before, after) {
            // A revert must get through. If it is none, the controller refuses the value.
            let may_be_revert = self.machines.iter().copied().any(harmful::may_await_revert);
            verdict.add_problem(concealed.message(&text), is_preexisting, !may_be_revert);
        }
        let old_findings: HashSet<_> = findings(before)
            .into_iter()
            .map(|finding| finding.text)
            .collect();
        let allowed = allowed_by(self.patches_of(machine).map(|patch| patch.object));
        for finding in findings_allowing(after, &allowed) {
            let is_preexisting = old_findings.contains(&finding.text);
            let patches = self.patches_of(machine).map(|patch| patch.object);
            let text = concealed.message(&with_file_sources(&finding, after, patches));
            let is_rejected = finding.weight == Weight::Rejected
                || (finding.weight == Weight::Lacking && !has_unread_patch);
            if is_rejected && !is_preexisting {
                verdict.warn_of_rejection(text);
            } else {
                verdict.add_problem(text, is_preexisting, finding.weight >= refusal_weight);
            }
        }
        if drops_anonymous(before, after) {
            push_unique(
                &mut verdict.warnings,
                Warning::new(WarningKind::Lasting, WITHOUT_ANONYMOUS),
            );
        }
        for patch in self.patches_of(machine) {
            if let Some(typo) = typo_warning(&patch.object.spec) {
                let text = format!("TalosConfigPatch {} {typo}", patch.name());
                push_unique(&mut verdict.preexisting, text);
            }
        }
        if let Some(text) = crate::config::etcd_quota::quota_below_size(machine, before, after) {
            verdict.refuse(concealed.message(&text));
        }
        if let Some(text) = self.trustd_lockout(before, after) {
            verdict.refuse(text);
        }
        for text in self.too_new_settings(machine, before, after) {
            verdict.warn_of_rejection(concealed.message(&text));
        }
        if let Some(runs) = self.oldest_kubernetes_release() {
            for problem in skew::problems(before, after, runs) {
                verdict.add_problem(problem.text, false, problem.is_refused);
            }
        }
        let old_claims = claims(machine, before);
        let mut new_claims: Vec<_> = claims(machine, after).into_iter().collect();
        // The work budget may end the search early, so check the added addresses first.
        new_claims.sort_by_key(|claim| old_claims.contains(claim));
        for claim in new_claims {
            if let Some(conflict) = self.find_conflict(machine, claim)
                && !conflict.is_accepted(self.cluster)
            {
                verdict.add_problem(
                    concealed.message(&conflict.to_string()),
                    old_claims.contains(&claim),
                    !conflict.is_acceptable(),
                );
            }
        }
        verdict
    }

    /// Describes the harmful values in `after`, each with whether `before` has it too. A value with
    /// a variable is left to the controller, because the objects may come from files.
    fn harms(
        &self,
        machine: &TalosMachine,
        before: &Config,
        after: &Config,
    ) -> Vec<(String, bool)> {
        let check = harmful::Check::new(
            &self.cluster.spec,
            machine.talos_version(),
            self.patches_of(machine).map(|patch| patch.object),
            Variables::Pending,
        );
        let preexisting: HashSet<_> = check
            .harms(before)
            .into_iter()
            .map(|harm| harm.identity)
            .collect();
        let mut harms: Vec<_> = check
            .harms(after)
            .into_iter()
            .map(|harm| (harm.text, preexisting.contains(&harm.identity)))
            .collect();
        // The values of one list have the same text.
        harms.dedup();
        harms
    }

    /// Judges each conflict between patches that the change from the fleet `old`
    /// adds to a machine [patch-like-talos]. The rendered configurations cannot show this, because
    /// an ignored zero changes nothing in them.
    pub fn added_merge_conflicts(
        &self,
        old: &Fleet<'_>,
        [old_machine, machine]: [&TalosMachine; 2],
    ) -> Verdict {
        let mut verdict = Verdict::default();
        let mut conflicts = self.merge_conflicts(machine);
        if !conflicts.is_empty() {
            let preexisting = old.merge_conflicts(old_machine);
            conflicts.retain(|conflict| !conflict.is_among(&preexisting));
        }
        for conflict in conflicts {
            if conflict.is_refused() {
                verdict.refuse(conflict.to_string());
            } else {
                let warning = Warning::new(WarningKind::Lasting, conflict.to_string());
                push_unique(&mut verdict.warnings, warning);
            }
        }
        verdict
    }

    /// Returns a refusal if the change of the contract from the fleet `old` drops the limit on the
    /// anonymous requests of a control plane.
    pub fn contract_refusal(&self, old: &Self) -> Option<String> {
        let mut machines = self.control_planes();
        let drops = |machine| match (old.render(machine), self.render(machine)) {
            (Some(Ok((before, _))), Some(Ok((after, _)))) => drops_anonymous(&before, &after),
            // The controller checks each machine again.
            _ => false,
        };
        machines
            .any(drops)
            .then(|| anonymous_refusal(contract_of(&self.cluster.spec)))
    }

    /// Returns a warning for each added setting that the machine's Talos version does not know. One
    /// such setting makes Talos reject the whole configuration.
    fn too_new_settings(
        &self,
        machine: &TalosMachine,
        before: &Config,
        after: &Config,
    ) -> Vec<String> {
        let spec = &self.cluster.spec;
        let runs = machine.talos_version().unwrap_or(&spec.talos_version);
        // Settings up to the version contract count as supported, because another rule reports a
        // contract that is too new for the machine.
        let contract = format!("{}.0", contract_of(spec));
        let mut added = after.newer_settings();
        added.retain(|(since, _)| {
            since.is_reached_by(runs) == Some(false) && since.is_reached_by(&contract) != Some(true)
        });
        if !added.is_empty() {
            let earlier = before.newer_settings();
            added.retain(|setting| !earlier.contains(setting));
        }
        let describe = |(since, path): (Since, String)| {
            let path = bounded(&path, 128);
            format!(
                "{path} requires Talos {since}, so machines with {runs} reject the configuration; upgrade Talos first"
            )
        };
        added.into_iter().map(describe).collect()
    }

    /// Returns a refusal if the change enables `trustdCheckExtKeyUsage` while a control plane runs
    /// Talos older than v1.15. With that feature, a worker cannot renew its Talos API certificate
    /// from such a control plane.
    fn trustd_lockout(&self, before: &Config, after: &Config) -> Option<String> {
        let is_on = |config: &Config| {
            let mut documents = config.documents().iter();
            documents.any(|document| {
                document.value()["machine"]["features"]["trustdCheckExtKeyUsage"] == true
            })
        };
        let oldest = self
            .control_planes()
            .filter_map(|machine| Minor::of(machine.talos_version()?))
            .min()
            .or(Minor::of(&self.cluster.spec.talos_version))?;
        (is_on(after) && !is_on(before) && !Feature::TrustdKeyUsage.is_in_release(oldest)).then(|| {
            format!(
                "machine.features.trustdCheckExtKeyUsage locks workers out while a control plane runs Talos {oldest}; upgrade all control planes to v1.15 first"
            )
        })
    }

    /// Returns the oldest Kubernetes release among the control planes. If none reports a version,
    /// returns the release in the cluster's spec.
    fn oldest_kubernetes_release(&self) -> Option<Minor> {
        self.control_planes()
            .filter_map(|machine| Minor::of(machine.kubernetes_version()?))
            .min()
            .or(Minor::of(&self.cluster.spec.kubernetes_version))
    }

    fn control_planes(&self) -> impl Iterator<Item = &TalosMachine> {
        self.machines
            .iter()
            .copied()
            .filter(|machine| machine.is_control_plane())
    }

    /// Returns the values in a machine's patches that messages must hide.
    fn concealed(&self, machine: &TalosMachine) -> Concealed {
        concealed(self.patches_of(machine).map(|patch| &patch.object.spec))
    }

    /// Judges the change from the fleet `old` to this fleet. `machines` has each affected machine
    /// before and after the change. `refusal_weight` is passed to [`Self::judge`].
    ///
    /// Machines with the same role, versions, routes, patches and storages form a group, and only
    /// the first machine of each group is rendered. The first machine with a refusal ends the
    /// check.
    pub fn judge_change<'m>(
        &self,
        old: &Self,
        machines: impl IntoIterator<Item = (&'m TalosMachine, &'m TalosMachine)>,
        refusal_weight: Weight,
    ) -> Verdict {
        let mut verdict = Verdict::default();
        let mut judged_groups = Vec::new();
        // The deletions that every machine so far has skipped. A deletion that has an effect on any
        // machine is not reported.
        let mut skipped_everywhere: Option<Vec<Skipped>> = None;
        for (old_machine, machine) in machines {
            let patches: Vec<_> = self.patches_of(machine).map(LazyPatch::name).collect();
            // After a wider target, only some of the machines had the patch before.
            let old_patches: Vec<_> = old.patches_of(old_machine).map(LazyPatch::name).collect();
            let storages: Vec<_> = self
                .storages_of(machine)
                .map(|storage| &storage.metadata.name)
                .collect();
            let routes = machine.spec.network.as_ref().map(|network| &network.routes);
            let group = (
                machine.is_control_plane(),
                machine.kubernetes_version(),
                machine.talos_version(),
                routes,
                [old_patches, patches],
                storages,
            );
            if judged_groups.contains(&group) {
                continue;
            }
            judged_groups.push(group);
            let (Some(old_render), Some(new_render)) =
                (old.render(old_machine), self.render(machine))
            else {
                // The work budget is used up.
                break;
            };
            verdict.merge(self.added_merge_conflicts(old, [old_machine, machine]));
            match (old_render, new_render) {
                (Ok((before, skipped_before)), Ok((after, mut skipped))) => {
                    verdict.merge(self.judge(machine, &before, &after, refusal_weight));
                    skipped.retain(|deletion| {
                        !skipped_before.contains(deletion)
                            && skipped_everywhere
                                .as_ref()
                                .is_none_or(|all| all.contains(deletion))
                    });
                    skipped_everywhere = Some(skipped);
                }
                // The old objects could not be rendered, so there is nothing to compare with. Treat
                // all problems as if they existed before.
                (Err(_), Ok((after, _))) => {
                    verdict.is_uncompared = true;
                    verdict.merge(self.judge(machine, &after, &after, refusal_weight));
                }
                (before, Err(error)) => {
                    verdict.is_partial = true;
                    verdict.is_uncompared |= before.is_err();
                    if before.is_ok() {
                        let error = self.concealed(machine).message(&error.to_string());
                        let text =
                            format!("machine {} gets no configuration: {error}", machine.label());
                        push_unique(
                            &mut verdict.warnings,
                            Warning::new(WarningKind::BreaksOther, text),
                        );
                    }
                }
            }
            if !verdict.refusals.is_empty() {
                return verdict;
            }
        }
        for Skipped { patch, path } in skipped_everywhere.into_iter().flatten() {
            let path = bounded(&path, 128);
            let text = format!(
                "TalosConfigPatch {patch} has nothing to delete at {path}; this is skipped unless an earlier patch sets it"
            );
            push_unique(&mut verdict.skipped, text);
        }
        if self.budget.get().is_none() {
            verdict.is_partial = true;
            let text = "the cluster is too large to check this for all machines now; the controller checks each one before it changes it";
            verdict.warn(text.to_owned());
        }
        verdict
    }
}
