//! Plans the move of the patches of one cluster.

use super::generated::{self, KEEP, TARGET_MAX};
use super::proof::{self, Pair, Prover};
use super::report::Report;
use super::rewrite::{
    Rewritten, SINGLE_DELETIONS, Usage, has_new_format, keeps, named_documents, rewrite,
};
use super::scenes::Stage;
use super::table::{CONTRACT, PARTS, Part};
use super::{notes, omitted, variables};
use crate::common::version::Minor;
use crate::config::patch_text::{allowed, concealed, contract_of, is_unread};
use ichor_crds::{MachineRole, TalosCluster, TalosConfigPatch, TalosMachine};
use ichor_machineconfig::Effect;
use ichor_machineconfig::{Error, Patch};
use kube::ResourceExt;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet, HashSet};

/// The search for failures ends after so many, because each takes several renders.
const FAILURES_MAX: usize = 20;

/// What a person has chosen.
#[derive(Clone, Debug)]
pub struct Options {
    /// The old contract, unless the cluster has one. For plain files, the default is v1.13.
    pub from: Option<String>,
    /// The parts that stay in the old format.
    pub keep_old: Vec<&'static Part>,
    /// The role of the machines that get plain files; `None` for both.
    pub role: Option<MachineRole>,
    /// The version of Kubernetes, unless the cluster has one.
    pub kubernetes_version: Option<String>,
}

/// The patches to move.
pub struct Subject<'a> {
    /// The name of the cluster; empty for plain files.
    pub name: &'a str,
    /// The cluster, if it is known.
    pub cluster: Option<&'a TalosCluster>,
    /// Its approved machines.
    pub machines: &'a [TalosMachine],
    /// Its patches, each with what messages call it, and with the text from its Secret if that can be read.
    pub patches: &'a [(String, TalosConfigPatch)],
    /// Where they are.
    pub origin: Origin,
}

/// Where patches are.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// In files, whose Secrets are rewritten, too.
    Files,
    /// In the API server, whose Secrets stay as they are.
    Stored,
}

/// What a move changes. It may be carried out if the report has neither refusals nor obstacles.
#[derive(Debug, Default)]
pub struct Plan {
    /// The patches with a new text. Each must also name the new contract.
    pub changes: Vec<Change>,
    /// The new patches.
    pub added: Vec<TalosConfigPatch>,
    /// If the cluster gets the new contract, the number of patches that name it afterwards.
    pub raises_contract: Option<usize>,
}

/// The new text of a patch.
#[derive(Debug)]
pub struct Change {
    /// Its index in [`Subject::patches`].
    pub index: usize,
    /// The text.
    pub text: String,
    /// The documents of a plain file that only control planes may get.
    pub for_control_planes: Option<String>,
    /// Whether a plain file now has only such documents.
    pub is_for_control_planes: bool,
}

/// Plans a move, and adds what a person must know to the report.
pub fn plan(subject: &Subject<'_>, options: &Options, report: &mut Report) -> Plan {
    let Some(cluster) = subject.cluster.cloned().or_else(|| example(options)) else {
        return Plan::default();
    };
    let own = contract_of(&cluster.spec);
    let is_raised = cluster.spec.version_contract.as_deref() == Some(CONTRACT);
    let is_known = subject.cluster.is_some() && own != CONTRACT;
    let is_named = cluster.spec.version_contract.is_some();
    let from = match &options.from {
        Some(from) if !(is_known && is_named) => from,
        _ if is_known => own,
        _ => "v1.13",
    };
    if subject.cluster.is_some() && !is_named && options.from.is_none() {
        report.obstacles.push(format!(
            "TalosCluster {} has no spec.versionContract; copy it from the stored object, or add --from",
            subject.name
        ));
    }
    let is_kept = |part: &&'static Part| {
        let mut texts = subject.patches.iter().map(|it| &it.1.spec.patch);
        options.keep_old.contains(part) || texts.any(|it| keeps(it, part))
    };
    let prover = Prover::new(&cluster, from, subject.machines);
    let mut planner = Planner {
        subject,
        options,
        keep: PARTS.iter().filter(is_kept).collect(),
        prover: &prover,
        has_old_contract: is_known,
        report,
        refused: BTreeSet::new(),
        pairs: Vec::new(),
        owners: Vec::new(),
    };
    let examples = planner.examples();
    let mut added = planner.add_patches(from);
    let mut moves = planner.read_all(
        &added,
        &Stage::new(subject.patches, subject.machines, &prover, &examples),
    );
    let is_done = is_raised && planner.refused.is_empty() && !moves.iter().any(Move::is_change);
    if is_done {
        return Plan {
            changes: planner.count(moves),
            ..Plan::default()
        };
    }
    let delayed = planner.prove(&examples);
    planner.delete_once(&mut moves);
    added.extend(
        moves
            .iter_mut()
            .flat_map(|one| std::mem::take(&mut one.beside)),
    );
    let changes = planner.count(moves);
    let existing: HashSet<_> = subject.patches.iter().map(|it| it.1.name_any()).collect();
    added.retain(|it| !existing.contains(&it.name_any()));
    if is_raised && options.from.is_none() {
        // The machines may run with all that the contract switches on.
        added.retain(|it| !it.name_any().contains(KEEP));
        planner.report.note(format!(
            "cluster {} has contract {CONTRACT} already, so nothing is switched off. If its machines still run an older one, add --from",
            subject.name
        ));
    }
    if planner.usage() == Usage::Object {
        for patch in &added {
            let label = format!("TalosConfigPatch {}", patch.name_any());
            planner.report.show(&label, " (new)", "", &patch.spec.patch);
        }
    }
    notes::switches(&added, &planner.keep, planner.report);
    if !is_raised || options.from.is_some() {
        if planner.report.refusals.is_empty() {
            notes::reboots(&delayed, planner.report);
        }
        notes::restarts(subject.name, &cluster, &planner.keep, planner.report);
    }
    let named = subject
        .patches
        .iter()
        .filter(|it| it.1.spec.contract.as_deref() == Some(CONTRACT));
    let count = named.count() + changes.len() + added.len();
    let raises_contract = (subject.cluster.is_some() && !is_raised).then_some(count);
    if raises_contract.is_some() {
        planner.raise(&cluster, from, count);
    }
    Plan {
        changes,
        added,
        raises_contract,
    }
}

/// Returns a cluster that has nothing but a version.
fn example(options: &Options) -> Option<TalosCluster> {
    let version = options.kubernetes_version.as_deref().unwrap_or("v1.36.0");
    let spec = json!({
        "endpoint": "https://unknown:6443", "talosVersion": "v1.14.0", "kubernetesVersion": version,
        "secretsBundleRef": {"name": "unknown"}, "kubernetesAccess": "bundle",
    });
    Some(TalosCluster::new(
        "unknown",
        serde_json::from_value(spec).ok()?,
    ))
}

/// A patch that was written for the old contract.
struct Move<'a> {
    index: usize,
    object: &'a TalosConfigPatch,
    rewritten: Rewritten,
    /// The new patches for some of its machines.
    beside: Vec<TalosConfigPatch>,
}

impl Move<'_> {
    fn is_change(&self) -> bool {
        let spec = &self.object.spec;
        self.rewritten.text != spec.patch || spec.contract.is_some()
    }
}

struct Planner<'a, 'r> {
    subject: &'a Subject<'a>,
    options: &'a Options,
    keep: Vec<&'static Part>,
    prover: &'a Prover,
    /// Whether the cluster is known to have an older contract, under which all its patches are in effect.
    has_old_contract: bool,
    report: &'r mut Report,
    refused: BTreeSet<usize>,
    /// The patches to prove.
    pairs: Vec<Pair>,
    /// For each pair, the index of the patch from which it comes.
    owners: Vec<Option<usize>>,
}

impl<'a> Planner<'a, '_> {
    fn usage(&self) -> Usage {
        match self.options.role {
            _ if !self.subject.name.is_empty() => Usage::Object,
            Some(MachineRole::ControlPlane) => Usage::ControlPlaneFile,
            _ => Usage::SharedFile,
        }
    }

    fn refuse(&mut self, index: usize, why: &str) {
        self.refused.insert(index);
        let text = format!("{}: {why}", self.subject.patches[index].0);
        if !self.report.refusals.contains(&text) {
            self.report.refusals.push(text);
        }
    }

    /// Returns a sample machine of each role that gets the patches.
    fn examples(&self) -> Vec<TalosMachine> {
        let only = if self.usage() == Usage::Object {
            None
        } else {
            self.options.role
        };
        let roles = [MachineRole::ControlPlane, MachineRole::Worker].into_iter();
        let roles = roles.filter(|role| only.is_none_or(|only| only == *role));
        roles.filter_map(proof::example).collect()
    }

    fn add_pair(&mut self, pair: Pair, owner: Option<usize>) {
        self.pairs.push(pair);
        self.owners.push(owner);
    }

    /// Rewrites the patches in the order in which they are applied, because each meets the result of the earlier ones.
    fn read_all(&mut self, added: &[TalosConfigPatch], stage: &Stage<'_>) -> Vec<Move<'a>> {
        for object in added {
            if let Ok(patch) = Patch::parse(&object.spec.patch) {
                self.add_pair(Pair::new(object, None, patch), None);
            }
        }
        let patches = self.subject.patches;
        let mut order: Vec<usize> = (0..patches.len()).collect();
        order.sort_by_key(|index| {
            let object = &patches[*index].1;
            (object.spec.priority, &object.metadata.name)
        });
        let moves = order
            .into_iter()
            .filter_map(|index| self.read(index, stage));
        let mut moves: Vec<_> = moves.collect();
        moves.sort_by_key(|one| one.index);
        moves
    }

    /// Rewrites a patch. `None` if it is refused or unread, or names the new contract.
    fn read(&mut self, index: usize, stage: &Stage<'_>) -> Option<Move<'a>> {
        let (label, object) = &self.subject.patches[index];
        let spec = &object.spec;
        let documents = named_documents(&spec.patch);
        let mut kept = self.options.keep_old.iter();
        if let Some(part) = kept.find(|it| sets_document_of(&documents, it)) {
            let why = format!(
                "it has the new format of {0} already, so --keep-old {0} is too late; restore the files from before the move, and move them together",
                part.name
            );
            self.refuse(index, &why);
            return None;
        }
        let names_contract = spec.contract.as_deref() == Some(CONTRACT);
        if is_unread(spec) && !names_contract {
            self.report_unread(label);
            return None;
        }
        let scenes = stage.scenes(object, &self.pairs);
        let rewritten = rewrite(&spec.patch, &self.keep, self.usage(), &scenes);
        drop(scenes);
        if names_contract {
            if named_documents(&rewritten.text).len() > documents.len() {
                let why = format!(
                    "it has spec.contract: {CONTRACT}, but fields of the old format; remove spec.contract, and migrate again"
                );
                self.refuse(index, &why);
            } else {
                self.report.unchanged += 1;
            }
            return None;
        }
        let is_same = rewritten.text == spec.patch;
        let mut whole = rewritten.text.clone();
        whole.extend(
            rewritten
                .for_control_planes
                .as_ref()
                .map(|it| format!("\n---\n{it}")),
        );
        let parsed = variables::parse([&spec.patch, &whole], &allowed(object.annotations()));
        let refusals = match &parsed {
            Err((0, error)) => vec![format!("it is not a valid patch: {}", error.without_names())],
            _ if !rewritten.refusals.is_empty() => rewritten.refusals.clone(),
            Err((_, error)) => vec![unreadable(error)],
            Ok(_) if !is_same && spec.secret_ref.is_some() && self.subject.origin == Origin::Stored => vec![
                "its text is in a Secret; save that as a file, move it with --role controlplane, put it back, and set spec.contract of the patch".to_owned(),
            ],
            Ok(_) => Vec::new(),
        };
        for why in &refusals {
            self.refuse(index, why);
        }
        if !refusals.is_empty() {
            return None;
        }
        let [before, after] = parsed.ok()?;
        let is_new = is_same && spec.contract.is_none() && has_new_format(&spec.patch);
        if self.has_old_contract || !is_new {
            self.add_pair(Pair::new(object, Some(before), after), Some(index));
        }
        let beside = generated::beside(object, &rewritten.beside);
        for other in &beside {
            let texts = ["machine: {}", &other.spec.patch];
            match variables::parse(texts, &allowed(object.annotations())) {
                Ok([nothing, patch]) => {
                    self.add_pair(Pair::new(other, Some(nothing), patch), Some(index));
                }
                Err((_, error)) => self.refuse(index, &unreadable(&error)),
            }
        }
        Some(Move {
            index,
            object,
            rewritten,
            beside,
        })
    }

    /// With the new contract, a patch in the old format would keep its machines from getting any configuration.
    fn report_unread(&mut self, label: &str) {
        let first_way = match self.subject.origin {
            Origin::Files => {
                "decrypt the file of its Secret in place, migrate with that file among the paths, and encrypt it again"
            }
            Origin::Stored => "make its Secret readable for you, and migrate again",
        };
        self.report.unread.push(format!("{label} is in a Secret"));
        self.report.obstacles.push(format!(
            "{label} may have the old format, and its Secret is encrypted, missing, or lacks its key. Either {first_way}; or convert that patch by hand, and set its spec.contract: {CONTRACT}"
        ));
    }

    /// Returns the patches that keep the old behaviour, and the parts in the old format.
    fn add_patches(&self, from: &str) -> Vec<TalosConfigPatch> {
        let object = |name: &str, text, role, machines| {
            generated::object(self.subject.name, name, text, role, machines)
        };
        let control_planes = Some(MachineRole::ControlPlane);
        let (mut all, mut probes) = generated::old_behaviour(&self.keep);
        if self.usage() != Usage::SharedFile {
            all.extend(probes.take().map(|it| format!("---\n{it}")));
        }
        let mut added = vec![object(&format!("keep-{from}"), all, None, Vec::new())];
        let name = format!("keep-{from}-controlplane");
        added.extend(probes.map(|it| object(&name, it, control_planes, Vec::new())));
        let groups = proof::groups(self.subject.machines);
        for part in &self.keep {
            let role = control_planes.filter(|_| part.is_for_control_planes());
            let fields = |machine: &TalosMachine| {
                let config = self.prover.before(machine, &[]).ok()?;
                Some(generated::fields_of(part, &config))
            };
            let common = proof::example(MachineRole::ControlPlane).and_then(|it| fields(&it));
            let common = common.unwrap_or_default();
            let suffix = role.filter(|_| self.usage() == Usage::SharedFile);
            let name = format!(
                "old-{}{}",
                part.name,
                suffix.map_or("", |_| "-controlplane")
            );
            added.push(object(
                &name,
                generated::old_format(part, &common),
                role,
                Vec::new(),
            ));
            // The spec of a machine may add to the documents, as the taints of a worker do.
            let mut special = BTreeMap::<String, Vec<String>>::new();
            for group in &groups {
                let mut own = fields(group.machine).unwrap_or_default();
                own.retain(|key, value| common.get(key) != Some(value));
                if !own.is_empty() {
                    let names = special.entry(generated::old_format(part, &own));
                    names.or_default().extend(group.names.iter().cloned());
                }
            }
            let lists = special.iter().flat_map(|(text, machines)| {
                machines
                    .chunks(TARGET_MAX)
                    .map(move |it| (text.clone(), it.to_vec()))
            });
            for (number, (text, machines)) in (1..).zip(lists) {
                added.push(object(&format!("{name}-{number}"), text, None, machines));
            }
        }
        added
    }

    /// Returns the sections that need a reboot or more on any machine.
    fn prove(&mut self, examples: &[TalosMachine]) -> BTreeSet<(Effect, String)> {
        let mut delayed = BTreeSet::new();
        let pairs = std::mem::take(&mut self.pairs);
        let is_plain = self.usage() != Usage::Object;
        let Subject {
            machines, patches, ..
        } = *self.subject;
        let (mut changed, mut failures) = (BTreeSet::new(), 0);
        for (machine, indices) in proof::cases(machines, examples, &pairs, is_plain) {
            match self.prover.prove(machine, &pairs, &indices) {
                Ok(settings) => {
                    changed.extend(settings);
                    delayed.extend(self.prover.delayed(machine, &pairs, &indices));
                }
                Err(failure) => {
                    let specs = patches.iter().map(|(_, patch)| &patch.spec);
                    let text = concealed(specs).message(&failure.text);
                    match failure.patch.and_then(|pair| self.owners[pair]) {
                        Some(index) => self.refuse(index, &text),
                        None => self
                            .report
                            .refusals
                            .push(format!("machine {}: {text}", machine.name_any())),
                    }
                    failures += 1;
                }
            }
            if failures == FAILURES_MAX {
                break;
            }
        }
        self.report.machines += machines.len();
        let is_empty =
            |role: &&TalosMachine| machines.iter().all(|it| it.spec.role != role.spec.role);
        self.report.roles += examples.iter().filter(is_empty).count();
        omitted::report(changed, self.report);
        delayed
    }

    /// Leaves each deletion of a default in the first plain file that has it. Unlike talosctl, Ichor skips a second one.
    fn delete_once(&mut self, moves: &mut [Move<'_>]) {
        let is_plain = self.usage() != Usage::Object;
        for deletion in SINGLE_DELETIONS.into_iter().filter(|_| is_plain) {
            // An earlier run may have written it.
            let mut patches = self.subject.patches.iter();
            let written = patches.find(|(_, patch)| patch.spec.patch.contains(deletion.trim_end()));
            let mut earliest = written.map(|(label, _)| label.as_str());
            for one in moves
                .iter_mut()
                .filter(|it| !it.object.spec.patch.contains(deletion.trim_end()))
            {
                let label = self.subject.patches[one.index].0.as_str();
                let rewritten = &mut one.rewritten;
                let mut texts =
                    std::iter::once(&mut rewritten.text).chain(&mut rewritten.for_control_planes);
                // The last line of a file may lack its end.
                let Some(text) = texts.find(|text| text.contains(deletion.trim_end())) else {
                    continue;
                };
                let Some(first) = earliest else {
                    earliest = Some(label);
                    continue;
                };
                *text = without_deletion(text, deletion, &format!("# {first} has this deletion."));
                self.report.note(format!(
                    "talosctl can delete a default only once, so each control plane that gets {label} must get {first}, too"
                ));
            }
        }
    }

    /// Reports each patch, and returns those that change.
    fn count(&mut self, mut moves: Vec<Move<'_>>) -> Vec<Change> {
        moves.retain(|it| !self.refused.contains(&it.index));
        self.report.refused += self.refused.len();
        let is_object = self.usage() == Usage::Object;
        let fields = if is_object {
            " (spec.contract: v1.14)"
        } else {
            ""
        };
        let (mut changes, mut staying) = (Vec::new(), BTreeSet::new());
        for mut one in moves {
            staying.append(&mut one.rewritten.staying);
            let is_change = one.is_change();
            *match (one.rewritten.kept.is_empty(), is_change) {
                (false, _) => &mut self.report.kept,
                (true, true) => &mut self.report.converted,
                (true, false) => &mut self.report.unchanged,
            } += 1;
            let (label, spec) = (&self.subject.patches[one.index].0, &one.object.spec);
            // Once its file is encrypted again, only spec.contract says that a patch in a Secret was checked.
            let is_checked = spec.secret_ref.is_some() && self.subject.origin == Origin::Files;
            if !is_change && !is_checked {
                continue;
            }
            if spec.secret_ref.is_some() {
                self.report.show(label, fields, "", "");
            } else {
                self.report
                    .show(label, fields, &spec.patch, &one.rewritten.text);
            }
            if one.rewritten.is_for_control_planes {
                self.report.note(format!("{label} now has only documents that Talos rejects on a worker; give it to control planes only"));
            }
            changes.push(Change {
                index: one.index,
                is_for_control_planes: one.rewritten.is_for_control_planes,
                text: one.rewritten.text,
                for_control_planes: one.rewritten.for_control_planes,
            });
        }
        if !staying.is_empty() {
            let staying = Vec::from_iter(staying).join(", ");
            self.report.note(format!("these fields are deprecated, but work under contract {CONTRACT} and stay: {staying}"));
        }
        changes
    }

    fn raise(&mut self, cluster: &TalosCluster, from: &str, patches: usize) {
        let name = cluster.name_any();
        self.report.diff.extend([
            format!("--- TalosCluster {name}\n+++ TalosCluster {name}\n@@ -1 +1,2 @@\n"),
            format!("-versionContract: {from}\n+versionContract: {CONTRACT}\n+contractPatches: {patches}\n"),
        ]);
        let statuses = self.subject.machines.iter().flat_map(|it| &it.status);
        let running = statuses.filter_map(|it| it.talos_version.as_ref());
        let versions = running.chain([&cluster.spec.talos_version]);
        let oldest = versions.filter_map(|it| Minor::of(it)).min();
        if let Some(oldest) = oldest.filter(|it| *it < Minor::new(1, 14)) {
            self.report.obstacles.push(format!(
                "cluster {name} has Talos {oldest}, which rejects contract {CONTRACT}; upgrade all its machines and set spec.talosVersion first"
            ));
        }
    }
}

/// Whether one of the documents of a patch is new for a part, and is not deleted.
fn sets_document_of(documents: &[(String, bool)], part: &Part) -> bool {
    let mut set = documents.iter().filter(|(_, is_deleted)| !is_deleted);
    set.any(|(id, _)| part.documents.contains(&id.as_str()))
}

fn unreadable(error: &Error) -> String {
    format!(
        "write out anchors and aliases (&name and *name), and set at most one of disk and diskSelector. Otherwise the result is not valid: in it, {}",
        error.without_names()
    )
}

/// Replaces a deletion with a comment. Its first line is the name of a map, which stays if the map has more entries.
fn without_deletion(text: &str, deletion: &str, comment: &str) -> String {
    let Some((before, after)) = text.split_once(deletion.trim_end()) else {
        return text.to_owned();
    };
    let is_content = |line: &&str| !line.trim().is_empty() && !line.trim().starts_with('#');
    let next = after.lines().find(is_content);
    if next.is_some_and(|line| line.starts_with(' ')) {
        let name = deletion.lines().next().unwrap_or_default();
        return format!("{before}{name}\n  {comment}{after}");
    }
    format!("{before}{comment}{after}")
}
