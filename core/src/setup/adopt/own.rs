//! Turns the user's own patch files into TalosConfigPatches [adopt-what-runs]. Each file keeps its
//! name and its text, and targets the machines that already run what it sets.

use super::patches::{self, Derived, Roles};
use super::render::Renderer;
use super::secrecy::{self, Reason, SecretText};
use super::topics::{self, Reach};
use super::{Input, Member};
use crate::MachineExt as _;
use crate::config::configuration::Objects;
use crate::config::patch_text::contract_of;
use crate::config::tested::TestedPatches;
use ichor_crds::{PatchSecretRef, TalosCluster, TalosClusterSpec};
use ichor_machineconfig::Merging;
use ichor_machineconfig::{Config, Difference, Patch, Setting, derive, diff};
use kube::ResourceExt;
use std::collections::{BTreeSet, HashSet};

/// The priority of the first file. Derived patches are applied after the files, and a patch that
/// the user adds later overrides both.
const FIRST_PRIORITY: i32 = -900;

/// A file with a plain Talos patch.
#[derive(Clone)]
pub struct OwnFile {
    /// The path of the file, relative to the folder of patches.
    pub path: String,
    /// The text of the file, which may contain secrets.
    pub text: String,
}

/// A member with its objects and its render, including the files that have matched it so far.
struct Candidate<'a> {
    member: &'a Member,
    objects: Objects,
    rendered: Config,
}

/// The patches made from the files.
pub(super) struct FilePatches {
    /// The cluster for which the patches were checked. Its spec may have lost a field.
    pub cluster: TalosCluster,
    pub patches: Vec<Derived>,
    /// A note for each file that is left out.
    pub notes: Vec<String>,
    /// The number of deletions in the patches that find nothing to delete on a control plane.
    skipped_deletions: usize,
}

/// Each function takes a field out of the cluster's spec that a file may set, too.
///
/// A patch appends to a list, so a file with `certSANs` would repeat the names in the spec, and match no
/// machine. A file that deletes the taint of control planes, or Flannel, would find nothing to delete.
const RETRACTIONS: [fn(&mut TalosClusterSpec); 3] = [
    |spec| spec.cert_sans.clear(),
    |spec| spec.allow_scheduling_on_control_planes = None,
    |spec| spec.cni = None,
];

/// Turns as many files as possible into patches. If the adoption writes the cluster, its spec gives up each
/// field that gets in the way of a file.
pub(super) fn convert_files(
    input: &Input<'_>,
    renderer: &Renderer<'_>,
    cluster: TalosCluster,
    members: &[&Member],
) -> FilePatches {
    let mut best = convert_with_spec(input, renderer, cluster, members);
    for retract in RETRACTIONS {
        let mut cluster = best.cluster.clone();
        retract(&mut cluster.spec);
        if best.misfits() == (0, 0)
            || cluster.spec == best.cluster.spec
            || input.fixed_cluster().is_some()
        {
            continue;
        }
        let other = convert_with_spec(input, renderer, cluster, members);
        if other.misfits() < best.misfits() {
            best = other;
        }
    }
    best
}

impl FilePatches {
    /// Returns how many files are left out, and how many deletions are skipped.
    fn misfits(&self) -> (usize, usize) {
        (self.notes.len(), self.skipped_deletions)
    }
}

/// Tries the files in order with one spec of the cluster.
fn convert_with_spec(
    input: &Input<'_>,
    renderer: &Renderer<'_>,
    cluster: TalosCluster,
    members: &[&Member],
) -> FilePatches {
    let covers_whole_cluster = input.fixed_cluster().is_none();
    let candidates: Vec<_> = if input.files.is_empty() {
        Vec::new()
    } else {
        members
            .iter()
            .filter(|member| covers_whole_cluster || !renderer.is_already_managed(&cluster, member))
            .filter_map(|&member| {
                let objects = renderer.minimal_objects(&cluster, member)?;
                let config = objects.render(Some(&member.config), input.secrets).ok()?;
                Some(Candidate {
                    member,
                    objects,
                    rendered: config,
                })
            })
            .collect()
    };
    let mut converter = FileConverter {
        input,
        cluster: &cluster,
        covers_whole_cluster,
        candidates,
        tested: TestedPatches::default(),
        names: renderer
            .kept_patches()
            .iter()
            .map(|patch| patch.name_any())
            .collect(),
    };
    let first = patches::next_priority(input, renderer.kept_patches()).unwrap_or(FIRST_PRIORITY);
    let mut kept = Vec::new();
    let mut notes = Vec::new();
    for (priority, file) in (first..).zip(input.files) {
        match converter.convert(file, priority.min(patches::PRIORITY_MAX)) {
            Ok(patches) => kept.extend(patches),
            Err(why) => notes.push(format!("{} is not kept: {why}", file.path)),
        }
    }
    let mut candidates = converter.candidates.iter();
    let skipped_deletions = candidates
        .find(|candidate| candidate.objects.machine.is_control_plane())
        .map_or(0, |it| it.objects.count_skipped_deletions(input.secrets));
    FilePatches {
        cluster,
        patches: kept,
        notes,
        skipped_deletions,
    }
}

/// Applies the files to the candidates, one file after another.
struct FileConverter<'a> {
    input: &'a Input<'a>,
    cluster: &'a TalosCluster,
    /// Whether the candidates are all machines of the cluster.
    covers_whole_cluster: bool,
    candidates: Vec<Candidate<'a>>,
    tested: TestedPatches,
    /// The patch names that are taken.
    names: HashSet<String>,
}

impl FileConverter<'_> {
    /// Returns the patches for a file, or the reason why the file is not kept. There is usually one
    /// patch, and more if no single target covers the matching machines.
    fn convert(&mut self, file: &OwnFile, priority: i32) -> Result<Vec<Derived>, String> {
        if file.text.len() > patches::TEXT_MAX {
            return Err(format!(
                "a patch may have at most {} KiB",
                patches::TEXT_MAX >> 10
            ));
        }
        // talhelper substitutes variables in patches, so its users write `$patch` as `$$patch`.
        let (text, reason) = self.text_to_store(file.text.replace("$$patch", "$patch"))?;
        let file = &OwnFile {
            text,
            path: file.path.clone(),
        };
        let is_secret = reason.is_some();
        let mut matched = Vec::new();
        let mut settings = HashSet::<Setting>::new();
        let mut why = "it matches no machine".to_owned();
        let mut unaffected = 0;
        for (index, candidate) in self.candidates.iter_mut().enumerate() {
            let objects = &mut candidate.objects;
            let mut trial = patches::trial_patch(self.cluster, &objects.machine, file.text.clone());
            trial.metadata.name = Some(file.path.clone());
            trial.spec.priority = priority;
            trial.spec.secret_ref = is_secret.then(|| PatchSecretRef::new(&file.path));
            objects.patches.push(trial);
            let running = &candidate.member.config;
            let result =
                objects.render_complete_using(Some(running), self.input.secrets, &self.tested);
            let trial = objects.patches.pop();
            match result {
                Ok(rendered) if rendered.same_meaning(&candidate.rendered) => {
                    unaffected += 1;
                }
                Ok(rendered) if already_runs_changes(&candidate.rendered, &rendered, running) => {
                    settings.extend(derive(
                        &candidate.rendered,
                        &rendered,
                        Merging::of(contract_of(&objects.cluster.spec)),
                    ));
                    objects.patches.extend(trial);
                    candidate.rendered = rendered;
                    matched.push(index);
                }
                Err(error) if index == 0 => {
                    why = format!(
                        "it does not apply to the configuration of contract {} ({error})",
                        contract_of(&self.cluster.spec)
                    );
                }
                _ => {}
            }
        }
        if unaffected > 0 && unaffected == self.candidates.len() {
            return Err("the specs or earlier files already say all that it sets".to_owned());
        }
        if matched.is_empty() {
            return Err(why);
        }
        let paths: BTreeSet<_> = settings.iter().map(ToString::to_string).collect();
        let reach = settings
            .iter()
            .map(|setting| topics::of(setting).reach)
            .min();
        let roles = if self.covers_whole_cluster {
            Roles::of(
                self.candidates
                    .iter()
                    .map(|candidate| candidate.member.role()),
            )
        } else {
            Roles::default()
        };
        let scopes = patches::scopes(&matched, reach.unwrap_or(Reach::Own), &roles);
        let kept = scopes.into_iter().map(|(scope, indices)| {
            let machines: Vec<_> = indices
                .iter()
                .map(|index| self.candidates[*index].objects.machine.name_any())
                .collect();
            let name =
                patches::reserve_name(&mut self.names, &patch_name(self.input.cluster, &file.path));
            let text = file.text.clone();
            let target = scope.target(&machines);
            let object = patches::new_patch(
                self.input,
                &name,
                target,
                priority,
                (!is_secret).then_some(text),
            );
            Derived {
                object,
                secret: reason.clone().map(|reason| SecretText {
                    text: file.text.clone(),
                    reason,
                }),
                paths: paths.iter().cloned().collect(),
                machines,
            }
        });
        Ok(kept.collect())
    }

    /// Returns the text to store for a file, and why it must go into a Secret, if it must.
    ///
    /// Some settings are not allowed in a Secret. If only comments are in doubt, a file with such a
    /// setting stays inline and loses these comments, so that it is not left out.
    fn text_to_store(&self, text: String) -> Result<(String, Option<Reason>), String> {
        let contract = contract_of(&self.cluster.spec);
        let patch = Patch::parse(&text).map_err(|error| error.without_names())?;
        let reason = secrecy::reason_for_file(&text, &patch, contract);
        if matches!(reason, Some(Reason::Comment(_)))
            && let Some(candidate) = self.candidates.first()
            && let Some(plain) = secrecy::without_doubtful_comments(&text)
        {
            let trial =
                patches::trial_patch(self.cluster, &candidate.objects.machine, text.clone());
            if !secrecy::fits_in_secret(&trial.spec, contract) {
                return Ok((plain, None));
            }
        }
        Ok((text, reason))
    }
}

/// Whether the `running` configuration has every change that a file makes from `before` to `after`.
/// It may have additional settings, because later files can add those.
fn already_runs_changes(before: &Config, after: &Config, running: &Config) -> bool {
    let remaining = diff(after, running);
    diff(before, after).iter().all(|change| {
        let document = change.path.strip_prefix("document ");
        let is_inside = |difference: &Difference| {
            let own_document = difference.path.split_once(": ").map(|(name, _)| name);
            difference.path == change.path || (document.is_some() && own_document == document)
        };
        // The running configuration may only add to what the file sets. It contradicts the file if
        // it lacks or replaces a value of the file, or has something that the file deletes.
        let contradicts =
            |difference: &Difference| difference.current.is_some() || change.rendered.is_none();
        !remaining
            .iter()
            .filter(|difference| is_inside(difference))
            .any(contradicts)
    })
}

/// Returns the name of the patch for a file. In cluster `prod`, `nodes/Big_Disks.yaml` becomes
/// `prod-nodes-big-disks`.
fn patch_name(cluster: &str, path: &str) -> String {
    let stem = path.rsplit_once('.').map_or(path, |(stem, _)| stem);
    let shortened: String = stem.to_lowercase().chars().take(120).collect();
    let words = shortened
        .split(|character: char| !character.is_ascii_alphanumeric())
        .filter(|word| !word.is_empty());
    [cluster]
        .into_iter()
        .chain(words)
        .collect::<Vec<_>>()
        .join("-")
}
