//! Decides which machines need the lines that a migration writes into a patch.
//!
//! The old format ignores a field that has no effect, such as the port of a feature that is off. In
//! the new format, the same lines would create a document, or delete something that does not exist.
//! So the decision depends on the configuration to which the patch is applied. A "scene" holds that
//! configuration, in both formats, for one group of similar machines.

use super::effective::{Settings, settings};
use super::proof::{self, Pair, Prover};
use super::rewrite::{Machines, Need, Piece, Placement};
use super::table::{CONTROL_PLANE, HOSTNAME, MAIN, NODE, is_for_control_planes, kind_and_name};
use super::variables::{self, PatchPair};
use crate::config::patch_text::allowed;
use crate::config::target::includes;
use ichor_crds::{MachineRole, TalosConfigPatch, TalosMachine};
use ichor_machineconfig::Config;
use kube::ResourceExt as _;
use serde_json::Value;
use std::cell::{LazyCell, OnceCell};
use std::collections::BTreeMap;

/// The scenes of one patch. They are rendered only when the text of the patch alone does not show
/// where its lines belong.
pub(super) struct Scenes<'a> {
    /// The patch, if some of its lines may be split off into new patches.
    splittable: Option<&'a TalosConfigPatch>,
    all: LazyCell<Vec<Scene>, Box<dyn FnOnce() -> Vec<Scene> + 'a>>,
}

/// The configurations before and after a patch, on a group of similar machines.
struct Scene {
    /// The names of the machines; empty for an example machine.
    names: Vec<String>,
    /// The configuration in the old format, after the earlier patches.
    old: Config,
    /// The configuration in the new format, after the earlier patches.
    new: Config,
    /// The configuration in the new format, without patches.
    unpatched: Config,
    /// The configuration in the old format, after all patches.
    final_old: Config,
    /// The settings after all patches.
    final_settings: Settings,
    /// The settings right after the patch.
    settings_after_patch: Settings,
}

/// Renders the scenes of the patches of a cluster.
pub(super) struct SceneRenderer<'a> {
    patches: &'a [(String, TalosConfigPatch)],
    machines: &'a [TalosMachine],
    prover: &'a Prover,
    examples: &'a [TalosMachine],
    originals: OnceCell<OriginalPatches>,
}

/// The patches that can be parsed, with their texts from before the migration.
#[derive(Default)]
struct OriginalPatches {
    /// The patches that do not name the new contract.
    old: Vec<Pair>,
    /// The patches that name the new contract.
    new: Vec<Pair>,
}

impl Scenes<'_> {
    /// Returns the configurations under the new contract to which the patch is applied.
    pub fn configurations(&self) -> impl Iterator<Item = &Config> {
        self.all.iter().map(|scene| &scene.new)
    }
}

impl Machines for Scenes<'_> {
    fn any_has_field(&self, path: &str) -> bool {
        self.all
            .iter()
            .any(|scene| has_value(&scene.old, MAIN, path.split('.')))
    }

    fn placement(&self, piece: &Piece) -> Placement {
        match piece.need {
            Need::Always => return Placement::InPatch,
            Need::Never => return Placement::Nowhere,
            _ => {}
        }
        let is_relevant =
            |scene: &&Scene| !is_for_control_planes(&piece.document) || !scene.old.is_worker();
        let relevant = self.all.iter().filter(is_relevant);
        let (needing, others): (Vec<_>, Vec<_>) = relevant.partition(|scene| scene.needs(piece));
        let target = self.splittable.and_then(|patch| patch.spec.target.as_ref());
        let lists_machines = target.is_some_and(|target| !target.machines.is_empty());
        let role = target.and_then(|target| target.role);
        if needing.is_empty() {
            // No machine needs the piece. But if no machine was relevant at all, one that joins
            // later may need it. Then keep the piece, unless the target lists its machines or
            // selects only workers.
            let may_be_needed_later =
                others.is_empty() && !lists_machines && role != Some(MachineRole::Worker);
            return if may_be_needed_later {
                Placement::InPatch
            } else {
                Placement::Nowhere
            };
        }
        // The piece can stay in the patch if it does no harm on the machines that do not need it.
        let is_harmless_for_others = match piece.need {
            // Ichor skips a deletion on a machine that has nothing to delete.
            Need::Always | Need::Never | Need::Document | Need::Key(..) => true,
            Need::Feature | Need::NoSelector => others.is_empty(),
            Need::NoTaint => {
                role == Some(MachineRole::ControlPlane) || (lists_machines && others.is_empty())
            }
            // A machine that joins later may have a host name.
            Need::NoHostname | Need::NoHostnameDocument => lists_machines && others.is_empty(),
        };
        let names: Vec<String> = needing
            .iter()
            .flat_map(|scene| scene.names.clone())
            .collect();
        if is_harmless_for_others || names.is_empty() || self.splittable.is_none() {
            Placement::InPatch
        } else {
            Placement::Targeted(names)
        }
    }
}

impl Scene {
    /// Whether the machines of this scene need a piece.
    fn needs(&self, piece: &Piece) -> bool {
        let document = piece.document.as_str();
        let is_unnamed = || {
            !self
                .final_settings
                .contains_key(&format!("{HOSTNAME}: hostname"))
        };
        let new_configs = [&self.new, &self.unpatched];
        match piece.need {
            Need::Always => true,
            Need::Never => false,
            Need::Document => new_configs
                .iter()
                .any(|config| has_value(config, document, [])),
            Need::Key(map, key) => new_configs
                .iter()
                .any(|config| has_value(config, document, [map, key])),
            Need::Feature => {
                let key = format!("document {document}");
                has_value(&self.new, document, [])
                    || self.settings_after_patch.contains_key(&key)
                    || self.final_settings.contains_key(&key)
            }
            Need::NoTaint => {
                !self.new.is_worker() && !has_value(&self.new, NODE, ["taints", CONTROL_PLANE])
            }
            Need::NoSelector => !has_value(
                &self.final_old,
                MAIN,
                ["machine", "install", "diskSelector"],
            ),
            Need::NoHostname => {
                !has_value(&self.final_old, MAIN, ["machine", "network", "hostname"])
                    && !has_value(&self.new, HOSTNAME, ["hostname"])
            }
            Need::NoHostnameDocument => is_unnamed() && !has_value(&self.new, HOSTNAME, []),
        }
    }
}

/// Whether a configuration has a document, and in it a value at the path `keys`.
fn has_value<'k>(config: &Config, document: &str, keys: impl IntoIterator<Item = &'k str>) -> bool {
    let mut documents = config.documents().iter();
    let found =
        documents.find(|candidate| (candidate.kind(), candidate.name()) == kind_and_name(document));
    let value = found.and_then(|found| keys.into_iter().try_fold(found.value(), Value::get));
    value.is_some()
}

impl<'a> SceneRenderer<'a> {
    pub fn new(
        patches: &'a [(String, TalosConfigPatch)],
        machines: &'a [TalosMachine],
        prover: &'a Prover,
        examples: &'a [TalosMachine],
    ) -> Self {
        Self {
            patches,
            machines,
            prover,
            examples,
            originals: OnceCell::new(),
        }
    }

    /// Returns the scenes of a patch. `moved` has the patches that the migration has added or
    /// rewritten so far.
    pub fn scenes<'s>(&'s self, patch: &'s TalosConfigPatch, moved: &'s [Pair]) -> Scenes<'s> {
        // A plain file cannot target machines, and text from a Secret must not be copied into an
        // ordinary patch. So neither can be split.
        let is_splittable =
            !patch.spec.cluster_ref.name.is_empty() && patch.spec.secret_ref.is_none();
        Scenes {
            splittable: is_splittable.then_some(patch),
            all: LazyCell::new(Box::new(move || self.render(patch, moved))),
        }
    }

    /// Renders a scene for each group of similar machines that get the patch. Leaves out a group
    /// whose configuration cannot be rendered.
    fn render(&self, patch: &TalosConfigPatch, moved: &[Pair]) -> Vec<Scene> {
        let originals = self.originals.get_or_init(|| self.parse());
        let target = patch.spec.target.as_ref();
        let rank = (patch.spec.priority, patch.name_any());
        let scene = |machine: &TalosMachine, names, is_included: &dyn Fn(&Pair) -> bool| {
            let gets = |pair: &&Pair| is_included(pair) && includes(pair.target.as_ref(), machine);
            let mut old: Vec<&Pair> = originals.old.iter().filter(gets).collect();
            let final_old = self.prover.render_before(machine, &old).ok()?;
            old.retain(|pair| pair.rank <= rank);
            let settings_after_patch = settings(&self.prover.render_before(machine, &old).ok()?);
            old.retain(|pair| pair.rank < rank);
            let mut new: Vec<&Pair> = moved.iter().chain(&originals.new).filter(gets).collect();
            new.retain(|pair| pair.rank < rank);
            Some(Scene {
                names,
                old: self.prover.render_before(machine, &old).ok()?,
                new: self.prover.render_after(machine, &new).ok()?,
                unpatched: self.prover.render_after(machine, &[]).ok()?,
                final_settings: settings(&final_old),
                settings_after_patch,
                final_old,
            })
        };
        let mut groups = BTreeMap::<_, (&TalosMachine, Vec<String>)>::new();
        for machine in self
            .machines
            .iter()
            .filter(|machine| includes(target, machine))
        {
            let key = (
                proof::similarity_key(machine),
                proof::indices_for_machine(&originals.old, machine),
            );
            let (_, names) = groups.entry(key).or_insert((machine, Vec::new()));
            names.push(machine.name_any());
        }
        if !groups.is_empty() {
            let groups = groups.into_values();
            return groups
                .filter_map(|(machine, names)| scene(machine, names, &|_| true))
                .collect();
        }
        // No known machine gets the patch, so it is unclear which other patches are used with it.
        // Render each example machine twice: with the user's other patches, and without them.
        let role = target.and_then(|target| target.role);
        let examples = self
            .examples
            .iter()
            .filter(|example| role.is_none() || role == example.spec.role);
        let is_alone = |pair: &Pair| pair.before.is_none() || pair.rank == rank;
        let scenes = examples.flat_map(|example| {
            [
                scene(example, Vec::new(), &|_| true),
                scene(example, Vec::new(), &is_alone),
            ]
        });
        scenes.flatten().collect()
    }

    fn parse(&self) -> OriginalPatches {
        let mut originals = OriginalPatches::default();
        for (_, object) in self.patches {
            let text = object.spec.patch.as_str();
            let Ok(PatchPair { before, after }) =
                variables::parse(text, text, &allowed(object.annotations()))
            else {
                continue;
            };
            let pair = Pair::new(object, Some(before), after);
            if object.spec.contract.as_deref() == Some(self.prover.contract()) {
                originals.new.push(pair);
            } else {
                originals.old.push(pair);
            }
        }
        originals
    }
}
