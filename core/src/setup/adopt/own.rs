//! Keeps a person's own patch files, with their names and texts, for the machines whose configurations they explain [adopt-what-runs].

use super::patches::{self, Derived};
use super::render::Renderer;
use super::secrecy::{self, SecretText};
use super::topics::{self, Reach};
use super::{Input, Member};
use crate::config::configuration::Objects;
use crate::config::patch_text::contract_of;
use ichor_crds::{MachineRole, PatchSecretRef, TalosCluster};
use ichor_machineconfig::{Config, Difference, Patch, Setting, derive, diff};
use kube::ResourceExt;
use std::collections::{BTreeSet, HashSet};

/// The priority of the first file. Derived patches follow the files, and a patch that a person adds later overrides both.
const FIRST_PRIORITY: i32 = -900;

/// A file with a plain Talos patch.
#[derive(Clone)]
pub struct OwnFile {
    /// Its path below the folder.
    pub path: String,
    /// Its text, which may contain secrets.
    pub text: String,
}

/// A member with the files that it has got so far.
struct Candidate<'a> {
    member: &'a Member,
    objects: Objects,
    rendered: Config,
}

/// What becomes of the files.
pub(super) struct Kept {
    /// The cluster with which the patches apply.
    pub cluster: TalosCluster,
    pub patches: Vec<Derived>,
    /// A note for each file that is left out.
    pub notes: Vec<String>,
}

/// Keeps as many files as possible. A patch appends to a list, so the spec of a new cluster gives up the names that a file has.
pub(super) fn keep(
    input: &Input<'_>,
    renderer: &Renderer<'_>,
    cluster: TalosCluster,
    members: &[&Member],
) -> Kept {
    let kept = keep_for(input, renderer, cluster, members);
    if kept.notes.is_empty() || kept.cluster.spec.cert_sans.is_empty() || input.fixed().is_some() {
        return kept;
    }
    let mut without_names = kept.cluster.clone();
    without_names.spec.cert_sans.clear();
    let other = keep_for(input, renderer, without_names, members);
    if other.notes.len() < kept.notes.len() {
        other
    } else {
        kept
    }
}

fn keep_for(
    input: &Input<'_>,
    renderer: &Renderer<'_>,
    cluster: TalosCluster,
    members: &[&Member],
) -> Kept {
    let is_whole = input.fixed().is_none();
    let candidates = members.iter().filter(|_| !input.files.is_empty());
    let candidates = candidates.filter(|it| is_whole || !renderer.is_known(&cluster, it));
    let candidates = candidates.filter_map(|&member| {
        let objects = renderer.plain_objects(&cluster, member)?;
        let config = objects.render(Some(&member.config), input.secrets).ok()?;
        Some(Candidate {
            member,
            objects,
            rendered: config,
        })
    });
    let mut keeper = Keeper {
        input,
        cluster: &cluster,
        is_whole,
        candidates: candidates.collect(),
        names: renderer.kept().iter().map(|it| it.name_any()).collect(),
    };
    let first = patches::next_priority(input, renderer.kept()).unwrap_or(FIRST_PRIORITY);
    let (mut kept, mut notes) = (Vec::new(), Vec::new());
    for (priority, file) in (first..).zip(input.files) {
        match keeper.keep(file, priority.min(patches::PRIORITY_MAX)) {
            Ok(patches) => kept.extend(patches),
            Err(why) => notes.push(format!("{} is not kept: {why}", file.path)),
        }
    }
    Kept {
        cluster,
        patches: kept,
        notes,
    }
}

struct Keeper<'a> {
    input: &'a Input<'a>,
    cluster: &'a TalosCluster,
    /// Whether the candidates are all machines of the cluster.
    is_whole: bool,
    candidates: Vec<Candidate<'a>>,
    /// The names that are taken.
    names: HashSet<String>,
}

impl Keeper<'_> {
    /// Returns the patches for a file: usually one, and more if its machines are no single target.
    fn keep(&mut self, file: &OwnFile, priority: i32) -> Result<Vec<Derived>, String> {
        if file.text.len() > patches::TEXT_MAX {
            return Err(format!(
                "a patch may have at most {} KiB",
                patches::TEXT_MAX >> 10
            ));
        }
        // talhelper substitutes variables, so its users double the dollar sign.
        let file = &OwnFile {
            text: file.text.replace("$$patch", "$patch"),
            path: file.path.clone(),
        };
        let patch = Patch::parse(&file.text).map_err(|it| it.without_names())?;
        let reason = secrecy::of_file(&file.text, &patch, contract_of(&self.cluster.spec));
        let is_secret = reason.is_some();
        let (mut matched, mut settings) = (Vec::new(), HashSet::<Setting>::new());
        let mut why = "it matches no machine".to_owned();
        for (index, candidate) in self.candidates.iter_mut().enumerate() {
            let mut objects = candidate.objects.clone();
            let mut trial = patches::trial(self.cluster, &objects.machine, file.text.clone());
            trial.metadata.name = Some(file.path.clone());
            trial.spec.priority = priority;
            trial.spec.secret_ref = is_secret.then(|| PatchSecretRef::new(&file.path));
            objects.patches.push(trial);
            let running = &candidate.member.config;
            match objects.render_complete(Some(running), self.input.secrets) {
                Ok(same) if same.same_meaning(&candidate.rendered) => {
                    "the specs or earlier files already say all that it sets".clone_into(&mut why);
                }
                Ok(rendered) if agrees(&candidate.rendered, &rendered, running) => {
                    settings.extend(derive(&candidate.rendered, &rendered));
                    (candidate.objects, candidate.rendered) = (objects, rendered);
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
        if matched.is_empty() {
            return Err(why);
        }
        let paths: BTreeSet<_> = settings.iter().map(ToString::to_string).collect();
        let reach = settings.iter().map(|it| topics::of(it).1).min();
        let roles = [MachineRole::ControlPlane, MachineRole::Worker].map(|role| {
            let indices = 0..self.candidates.len();
            let has_role = |index: &usize| self.candidates[*index].member.role() == role;
            indices.filter(|it| self.is_whole && has_role(it)).collect()
        });
        let scopes = patches::scopes(&matched, reach.unwrap_or(Reach::Own), &roles);
        let kept = scopes.into_iter().map(|(scope, indices)| {
            let machines = indices
                .iter()
                .map(|it| &self.candidates[*it].objects.machine);
            let machines: Vec<_> = machines.map(ResourceExt::name_any).collect();
            let name = patches::free_name(&mut self.names, &name(self.input.cluster, &file.path));
            let text = file.text.clone();
            let target = scope.target(&machines);
            let object = patches::object(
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
}

/// Whether a machine runs all that a file has changed between `before` and `after`. Later files may add more.
fn agrees(before: &Config, after: &Config, running: &Config) -> bool {
    let remaining = diff(after, running);
    diff(before, after).iter().all(|change| {
        let document = change.path.strip_prefix("document ");
        let is_inside = |it: &Difference| {
            let own = it.path.split_once(": ").map(|it| it.0);
            it.path == change.path || (document.is_some() && own == document)
        };
        let mut wrong = remaining.iter().filter(|it| is_inside(it));
        !wrong.any(|it| it.current.is_some() || change.rendered.is_none())
    })
}

/// Turns `nodes/Big_Disks.yaml` into `prod-nodes-big-disks`.
fn name(cluster: &str, path: &str) -> String {
    let stem = path.rsplit_once('.').map_or(path, |it| it.0);
    let stem: String = stem.to_lowercase().chars().take(120).collect();
    let words = stem.split(|it: char| !it.is_ascii_alphanumeric());
    let words = [cluster]
        .into_iter()
        .chain(words.filter(|it| !it.is_empty()));
    words.collect::<Vec<_>>().join("-")
}
