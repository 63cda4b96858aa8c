//! What a person is told about a change before it is made. Only problems that it adds are refused [old-defects-may-stay].

use super::{Fleet, claims, is_control_plane, kubernetes_version, skew};
use crate::common::version::Minor;
use crate::common::warning::{Warning, WarningKind};
use crate::config::lookup::find;
use crate::config::patch_text::{
    allowed_by, concealed, contract_of, is_unread, typo_warning, with_file_sources,
};
use ichor_crds::TalosMachine;
use ichor_crds::text::bounded;
use ichor_machineconfig::{
    Concealed, Config, MergedField, Patch, Skipped, Weight, findings, findings_allowing,
};
use std::collections::HashSet;

/// Maximum number of messages of each sort.
const MESSAGES_MAX: usize = 8;

/// The problems of a change. The texts contain no secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// Why the change is refused.
    pub refusals: Vec<String>,
    /// Problems that it adds, but that another object or an acceptance may solve.
    pub warnings: Vec<Warning>,
    /// Deletions in patches that have no effect on any machine.
    pub skipped: Vec<String>,
    /// Problems that were there before.
    pub known: Vec<String>,
    /// Whether some machines were not checked, because they cannot be rendered or the limit of work was reached.
    pub is_partial: bool,
}

impl Verdict {
    /// Returns the warnings, followed by those that may last, and by the problems that were there before.
    pub fn all_warnings(&self) -> Vec<Warning> {
        let mut all = self.warnings.clone();
        all.extend(self.skipped.iter().cloned().map(Warning::from));
        all.sort_by_key(|warning| warning.kind == WarningKind::Lasting);
        all.extend(
            self.known
                .iter()
                .map(|text| Warning::new(WarningKind::AsBefore, text)),
        );
        all
    }

    /// Returns their texts.
    pub fn notes(&self) -> Vec<String> {
        self.all_warnings().iter().map(Warning::to_string).collect()
    }

    /// Adds the problems of other machines, except their skipped deletions.
    pub fn merge(&mut self, other: Self) {
        for (all, texts) in [
            (&mut self.refusals, other.refusals),
            (&mut self.known, other.known),
        ] {
            for text in texts {
                add(all, text);
            }
        }
        for warning in other.warnings {
            add(&mut self.warnings, warning);
        }
        self.is_partial |= other.is_partial;
    }

    fn note(&mut self, text: String, is_known: bool, is_refused: bool) {
        match (is_known, is_refused) {
            (true, _) => add(&mut self.known, text),
            (false, true) => add(&mut self.refusals, text),
            (false, false) => add(&mut self.warnings, text.into()),
        }
    }
}

fn add<T: PartialEq>(all: &mut Vec<T>, problem: T) {
    if all.len() < MESSAGES_MAX && !all.contains(&problem) {
        all.push(problem);
    }
}

fn talos_version(machine: &TalosMachine) -> Option<&str> {
    machine.status.as_ref()?.talos_version.as_deref()
}

/// Warns if a patch replaces the authentication, and leaves out the limits of anonymous requests.
fn opens_anonymous(before: &Config, after: &Config) -> Option<String> {
    let has = |config, pointer| find(config, "KubeAuthenticationConfig", pointer).is_some();
    let is_lost = has(before, "/configuration/anonymous")
        && has(after, "/configuration")
        && !has(after, "/configuration/anonymous");
    is_lost.then(|| {
        "KubeAuthenticationConfig: without configuration.anonymous, the API server allows anonymous requests on every path; add anonymous to the patch, with its conditions".to_owned()
    })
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
        let allowed = allowed_by(self.patches_of(machine).map(|patch| patch.object));
        for finding in findings_allowing(after, &allowed) {
            let is_known = known.contains(&finding.text);
            let patches = self.patches_of(machine).map(|patch| patch.object);
            let text = concealed.message(&with_file_sources(&finding, after, patches));
            verdict.note(text, is_known, finding.weight >= refused);
        }
        let merged = self.merged_fields(machine, before, after).into_iter();
        for text in opens_anonymous(before, after).into_iter().chain(merged) {
            add(
                &mut verdict.warnings,
                Warning::new(WarningKind::Lasting, concealed.message(&text)),
            );
        }
        for patch in self.patches_of(machine) {
            if let Some(typo) = typo_warning(&patch.object.spec) {
                let text = format!("TalosConfigPatch {} {typo}", patch.name());
                add(&mut verdict.known, text);
            }
        }
        if let Some(text) = crate::config::etcd_quota::quota_below_size(machine, before, after) {
            verdict.note(concealed.message(&text), false, true);
        }
        if let Some(text) = self.early_trustd_check(before, after) {
            verdict.note(text, false, true);
        }
        for text in self.too_new(machine, before, after) {
            verdict.note(concealed.message(&text), false, false);
        }
        let runs = self.kubernetes_release();
        for problem in runs
            .into_iter()
            .flat_map(|it| skew::problems(before, after, it))
        {
            verdict.note(problem.text, false, problem.is_refused);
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

    /// Names the changed fields in which Talos's patcher would give another result [patch-like-talos].
    fn merged_fields(
        &self,
        machine: &TalosMachine,
        before: &Config,
        after: &Config,
    ) -> Vec<String> {
        let mut changed = after.merged_fields();
        let earlier = before.merged_fields();
        changed.retain(|field| !earlier.contains(field));
        if changed.is_empty() {
            return Vec::new();
        }
        let Some(Ok((of_talos, _))) = self.render_by(machine, Patch::replacing) else {
            return Vec::new();
        };
        let replaced = of_talos.merged_fields();
        changed.retain(|field| !replaced.contains(field));
        let describe = |field: MergedField<'_>| {
            format!(
                "{}: Ichor merges {name} with its earlier value, where Talos replaces it. For the same result, write the whole value, and put a document with {name}: {{$patch: delete}} before it",
                bounded(&field.document, 64),
                name = field.name
            )
        };
        changed.into_iter().map(describe).collect()
    }

    /// Names the added settings that the machine's Talos does not know. It rejects the whole configuration because of them.
    fn too_new(&self, machine: &TalosMachine, before: &Config, after: &Config) -> Vec<String> {
        let spec = &self.cluster.spec;
        let Some(runs) = Minor::of(talos_version(machine).unwrap_or(&spec.talos_version)) else {
            return Vec::new();
        };
        // Another rule reports a contract that is too new.
        let known = Some(runs).max(Minor::of(&format!("{}.0", contract_of(spec))));
        let mut added = after.newer_settings();
        added.retain(|(since, _)| Minor::of(&format!("v1.{since}.0")) > known);
        if !added.is_empty() {
            let earlier = before.newer_settings();
            added.retain(|setting| !earlier.contains(setting));
        }
        let describe = |(since, path): (usize, String)| {
            let path = bounded(&path, 128);
            format!(
                "{path} requires Talos v1.{since}, so machines with {runs} reject the configuration; upgrade Talos first"
            )
        };
        added.into_iter().map(describe).collect()
    }

    /// With this feature, a worker cannot renew the certificate of its Talos API from an older control plane.
    fn early_trustd_check(&self, before: &Config, after: &Config) -> Option<String> {
        let is_on = |config: &Config| {
            let mut documents = config.documents().iter();
            documents.any(|it| it.value()["machine"]["features"]["trustdCheckExtKeyUsage"] == true)
        };
        let control_planes = self.machines.iter().filter(|it| is_control_plane(it));
        let running =
            control_planes.filter_map(|it| Minor::of(it.status.as_ref()?.talos_version.as_ref()?));
        let oldest = running
            .min()
            .or(Minor::of(&self.cluster.spec.talos_version))?;
        (is_on(after) && !is_on(before) && oldest < Minor::new(1, 15)).then(|| {
            format!(
                "machine.features.trustdCheckExtKeyUsage locks workers out while a control plane runs Talos {oldest}; upgrade all control planes to v1.15 first"
            )
        })
    }

    /// Returns the release of Kubernetes on the oldest control plane, or else that of the spec.
    fn kubernetes_release(&self) -> Option<Minor> {
        let control_planes = self.machines.iter().filter(|it| is_control_plane(it));
        let running = control_planes.filter_map(|it| Minor::of(kubernetes_version(it)?));
        running
            .min()
            .or(Minor::of(&self.cluster.spec.kubernetes_version))
    }

    fn concealed(&self, machine: &TalosMachine) -> Concealed {
        concealed(self.patches_of(machine).map(|it| &it.object.spec))
    }

    /// Judges the change from the objects in `old` to these. `machines` has each affected machine before and after the change. Of those with
    /// the same role, version, patches, storages and routes, one stands for all.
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
            let version = kubernetes_version(machine);
            let group = (
                is_control_plane(machine),
                version,
                talos_version(machine),
                routes,
                patches,
                storages,
            );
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
                            format!("machine {} gets no configuration: {error}", machine.label());
                        add(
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
            add(&mut verdict.warnings, text.to_owned().into());
        }
        verdict
    }
}
