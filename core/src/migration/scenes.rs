//! Decides which machines need the lines that a migration writes.
//!
//! The old format ignores a field that has no effect, such as the port of a feature that is off. In
//! the new format, the same lines would create a document, or delete something that does not exist.
//! So the decision looks at scenes: the configurations to which the patch is applied on its
//! machines.

use super::effective::{Settings, settings};
use super::proof::{self, Pair, Prover};
use super::rewrite::{Machines, Need, Piece, Placement};
use super::table::{
    CONTRACT, CONTROL_PLANE, HOSTNAME, MAIN, NODE, is_for_control_planes, kind_and_name,
};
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
    last: Config,
    /// The settings after all patches.
    last_settings: Settings,
    /// The settings right after the patch.
    next_settings: Settings,
}

/// Renders the scenes of the patches of a cluster.
pub(super) struct SceneRenderer<'a> {
    patches: &'a [(String, TalosConfigPatch)],
    machines: &'a [TalosMachine],
    prover: &'a Prover,
    examples: &'a [TalosMachine],
    written: OnceCell<Written>,
}

/// The patches that can be parsed, with their texts from before the migration.
#[derive(Default)]
struct Written {
    /// The patches that do not name the new contract.
    old: Vec<Pair>,
    /// The patches that name the new contract.
    new: Vec<Pair>,
}

impl Machines for Scenes<'_> {
    fn have(&self, path: &str) -> bool {
        self.all
            .iter()
            .any(|scene| has(&scene.old, MAIN, path.split('.')))
    }

    fn place(&self, piece: &Piece) -> Placement {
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
        let is_listed = target.is_some_and(|target| !target.machines.is_empty());
        let role = target.and_then(|target| target.role);
        if needing.is_empty() {
            // No machine needs the piece. But if no machine was relevant at all, one that joins
            // later may need it. Then keep the piece, unless the target lists its machines or
            // selects only workers.
            let may_be_needed_later =
                others.is_empty() && !is_listed && role != Some(MachineRole::Worker);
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
                role == Some(MachineRole::ControlPlane) || (is_listed && others.is_empty())
            }
            // A machine that joins later may have a host name.
            Need::NoHostname | Need::NoHostnameDocument => is_listed && others.is_empty(),
        };
        let names: Vec<String> = needing
            .iter()
            .flat_map(|scene| scene.names.clone())
            .collect();
        if is_harmless_for_others || names.is_empty() || self.splittable.is_none() {
            Placement::InPatch
        } else {
            Placement::Beside(names)
        }
    }
}

impl Scene {
    /// Whether the machines of this scene need a piece.
    fn needs(&self, piece: &Piece) -> bool {
        let document = piece.document.as_str();
        let is_unnamed = || {
            !self
                .last_settings
                .contains_key(&format!("{HOSTNAME}: hostname"))
        };
        let either = [&self.new, &self.unpatched];
        match piece.need {
            Need::Always => true,
            Need::Never => false,
            Need::Document => either.iter().any(|config| has(config, document, [])),
            Need::Key(map, key) => either
                .iter()
                .any(|config| has(config, document, [map, key])),
            Need::Feature => {
                let key = format!("document {document}");
                has(&self.new, document, [])
                    || self.next_settings.contains_key(&key)
                    || self.last_settings.contains_key(&key)
            }
            Need::NoTaint => {
                !self.new.is_worker() && !has(&self.new, NODE, ["taints", CONTROL_PLANE])
            }
            Need::NoSelector => !has(&self.last, MAIN, ["machine", "install", "diskSelector"]),
            Need::NoHostname => {
                !has(&self.last, MAIN, ["machine", "network", "hostname"])
                    && !has(&self.new, HOSTNAME, ["hostname"])
            }
            Need::NoHostnameDocument => is_unnamed() && !has(&self.new, HOSTNAME, []),
        }
    }
}

/// Whether a configuration has a document, and in it a value at the path `keys`.
fn has<'k>(config: &Config, document: &str, keys: impl IntoIterator<Item = &'k str>) -> bool {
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
            written: OnceCell::new(),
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
        let written = self.written.get_or_init(|| self.parse());
        let target = patch.spec.target.as_ref();
        let rank = (patch.spec.priority, patch.name_any());
        let scene = |machine: &TalosMachine, names, is_included: &dyn Fn(&Pair) -> bool| {
            let gets = |pair: &&Pair| is_included(pair) && includes(pair.target.as_ref(), machine);
            let mut old: Vec<&Pair> = written.old.iter().filter(gets).collect();
            let last = self.prover.before(machine, &old).ok()?;
            old.retain(|pair| pair.rank <= rank);
            let next_settings = settings(&self.prover.before(machine, &old).ok()?);
            old.retain(|pair| pair.rank < rank);
            let mut new: Vec<&Pair> = moved.iter().chain(&written.new).filter(gets).collect();
            new.retain(|pair| pair.rank < rank);
            Some(Scene {
                names,
                old: self.prover.before(machine, &old).ok()?,
                new: self.prover.after(machine, &new).ok()?,
                unpatched: self.prover.after(machine, &[]).ok()?,
                last_settings: settings(&last),
                next_settings,
                last,
            })
        };
        let mut groups = BTreeMap::<_, (&TalosMachine, Vec<String>)>::new();
        for machine in self
            .machines
            .iter()
            .filter(|machine| includes(target, machine))
        {
            let key = (
                proof::shape(machine),
                proof::targeting(&written.old, machine),
            );
            groups
                .entry(key)
                .or_insert((machine, Vec::new()))
                .1
                .push(machine.name_any());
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

    fn parse(&self) -> Written {
        let mut written = Written::default();
        for (_, object) in self.patches {
            let text = object.spec.patch.as_str();
            let Ok(PatchPair { before, after }) =
                variables::parse(text, text, &allowed(object.annotations()))
            else {
                continue;
            };
            let pair = Pair::new(object, Some(before), after);
            if object.spec.contract.as_deref() == Some(CONTRACT) {
                written.new.push(pair);
            } else {
                written.old.push(pair);
            }
        }
        written
    }
}
