//! What a person is told about a change before it is made. Only problems that it adds are refused [old-defects-may-stay].

use super::{Fleet, called, claims, is_control_plane};
use crate::patch_text::{concealed, is_unread};
use crate::version::Minor;
use ichor_crds::TalosMachine;
use ichor_crds::text::bounded;
use ichor_machineconfig::{Component, image_version};
use ichor_machineconfig::{Concealed, Config, Skipped, Weight, findings};
use std::collections::HashSet;

/// Maximum number of messages of each sort.
const MESSAGES_MAX: usize = 8;

/// The problems of a change. The texts contain no secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// Why the change is refused.
    pub refusals: Vec<String>,
    /// Problems that it adds, but that another object or an acceptance may solve.
    pub warnings: Vec<String>,
    /// Deletions in patches that have no effect on any machine.
    pub skipped: Vec<String>,
    /// Problems that were there before.
    pub known: Vec<String>,
    /// Whether some machines were not checked, because they cannot be rendered or the limit of work was reached.
    pub is_partial: bool,
}

impl Verdict {
    /// Returns the warnings, followed by the problems that were there before.
    pub fn notes(&self) -> Vec<String> {
        let known = self.known.iter().map(|it| format!("as before: {it}"));
        self.warnings
            .iter()
            .chain(&self.skipped)
            .cloned()
            .chain(known)
            .collect()
    }

    /// Adds the problems of other machines, except their skipped deletions.
    pub fn merge(&mut self, other: Self) {
        for (all, texts) in [
            (&mut self.refusals, other.refusals),
            (&mut self.warnings, other.warnings),
            (&mut self.known, other.known),
        ] {
            for text in texts {
                add(all, text);
            }
        }
        self.is_partial |= other.is_partial;
    }

    fn note(&mut self, text: String, is_known: bool, is_refused: bool) {
        let all = match (is_known, is_refused) {
            (true, _) => &mut self.known,
            (false, true) => &mut self.refusals,
            (false, false) => &mut self.warnings,
        };
        add(all, text);
    }
}

fn add(all: &mut Vec<String>, text: String) {
    if all.len() < MESSAGES_MAX && !all.contains(&text) {
        all.push(text);
    }
}

impl Fleet<'_> {
    /// Judges a change of the configuration of a machine. New findings are refused from the weight `refused` on.
    pub fn judge(
        &self,
        machine: &TalosMachine,
        before: &Config,
        after: &Config,
        refused: Weight,
    ) -> Verdict {
        let (mut verdict, concealed) = (Verdict::default(), self.concealed(machine));
        // A patch whose Secret was not read may complete the configuration.
        let is_partial = self
            .patches_of(machine)
            .any(|it| is_unread(&it.object.spec));
        let refused = if is_partial { Weight::Invalid } else { refused };
        let known: HashSet<_> = findings(before).into_iter().map(|it| it.text).collect();
        for finding in findings(after) {
            let is_known = known.contains(&finding.text);
            let text = concealed.message(&finding.text);
            verdict.note(text, is_known, finding.weight >= refused);
        }
        for text in skipped_releases(before, after) {
            verdict.note(text, false, true);
        }
        let known = claims(machine, before);
        let mut all: Vec<_> = claims(machine, after).into_iter().collect();
        // The limit of work may end the search, so new addresses come first.
        all.sort_by_key(|claim| known.contains(claim));
        for claim in all {
            let conflict = self.conflict(machine, claim);
            if let Some(conflict) = conflict.filter(|it| !it.is_accepted(self.cluster)) {
                verdict.note(
                    concealed.message(&conflict.to_string()),
                    known.contains(&claim),
                    !conflict.is_acceptable(),
                );
            }
        }
        verdict
    }

    fn concealed(&self, machine: &TalosMachine) -> Concealed {
        concealed(self.patches_of(machine).map(|it| &it.object.spec))
    }

    /// Judges the change from the objects in `old` to these. `machines` has each affected machine before and after the change. Of those with
    /// the same role, patches, storages and routes, one stands for all.
    pub fn judge_change<'m>(
        &self,
        old: &Self,
        machines: impl IntoIterator<Item = (&'m TalosMachine, &'m TalosMachine)>,
        refused: Weight,
    ) -> Verdict {
        let mut verdict = Verdict::default();
        let mut seen = Vec::new();
        // A deletion is useful if it has an effect on any machine.
        let mut useless: Option<Vec<Skipped>> = None;
        for (was, machine) in machines {
            let patches: Vec<_> = self.patches_of(machine).map(super::Entry::name).collect();
            let storages: Vec<_> = self
                .storages_of(machine)
                .map(|it| &it.metadata.name)
                .collect();
            let routes = machine.spec.network.as_ref().map(|it| &it.routes);
            let group = (is_control_plane(machine), routes, patches, storages);
            if seen.contains(&group) {
                continue;
            }
            seen.push(group);
            match old.render(was).zip(self.render(machine)) {
                None => break,
                Some((Ok((before, known)), Ok((after, mut skipped)))) => {
                    verdict.merge(self.judge(machine, &before, &after, refused));
                    skipped.retain(|it| {
                        !known.contains(it) && useless.as_ref().is_none_or(|all| all.contains(it))
                    });
                    useless = Some(skipped);
                }
                // The change repairs the render, so it is not known which problems it adds.
                Some((Err(_), Ok((after, _)))) => {
                    verdict.merge(self.judge(machine, &after, &after, refused));
                }
                Some((before, Err(error))) => {
                    verdict.is_partial = true;
                    if before.is_ok() {
                        let error = self.concealed(machine).message(&error.to_string());
                        let text =
                            format!("machine {} gets no configuration: {error}", called(machine));
                        add(&mut verdict.warnings, text);
                    }
                }
            }
            if !verdict.refusals.is_empty() {
                return verdict;
            }
        }
        for Skipped { patch, path } in useless.into_iter().flatten() {
            let path = bounded(&path, 128);
            let text = format!(
                "TalosConfigPatch {patch} has nothing to delete at {path}; this is skipped unless an earlier patch sets it"
            );
            add(&mut verdict.skipped, text);
        }
        if self.work.get().is_none() {
            verdict.is_partial = true;
            let text = "the cluster is too large to check this for all machines now; the controller checks each one before it changes it";
            add(&mut verdict.warnings, text.to_owned());
        }
        verdict
    }
}

/// Describes the images of Kubernetes that would skip a minor release. Only an upgrade could go back, and it refuses to.
fn skipped_releases(before: &Config, after: &Config) -> impl Iterator<Item = String> {
    Component::ALL.into_iter().filter_map(move |component| {
        let [old, new] = [before, after].map(|it| Minor::of(image_version(component.image(it)?)?));
        let (old, new) = old.zip(new).filter(|(old, new)| old.skips_minor(*new))?;
        let name = component.name();
        Some(format!("the image of {name} would go from {old} to {new}, which skips a minor release; give it the version that runs, and use ichor upgrade kubernetes"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_may_not_skip_a_minor_release() {
        let config = |tag: &str| {
            Config::parse(&format!(
                "version: v1alpha1\nmachine: {{kubelet: {{image: 'kubelet:{tag}'}}}}"
            ))
            .expect("a configuration")
        };
        for (tag, refusals) in [
            ("v1.33.4", 0),
            ("v1.34.0", 0),
            ("v1.35.0", 1),
            ("latest", 0),
        ] {
            assert_eq!(
                skipped_releases(&config("v1.33.1"), &config(tag)).count(),
                refusals,
                "{tag}"
            );
        }
    }
}
