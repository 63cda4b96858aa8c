//! Plans the migration of the patches of one cluster.
//!
//! The planner adds patches that keep the old behaviour, and rewrites the existing patches for
//! the new contract. It then proves that every machine keeps its settings, by rendering the machine
//! before and after, and reports the result.

use super::generated::{self, ApiServer, KEEP_NAME_PART, OldBehaviour, Switches, TARGET_MAX};
use super::proof::{self, Case, Pair, Prover};
use super::report::Report;
use super::rewrite::{
    NamedDocument, Rewritten, SINGLE_DELETIONS, Usage, has_new_format, keeps_in_old_format,
    named_documents, rewrite,
};
use super::scenes::{SceneRenderer, Scenes};
use super::table::{API_SERVER, OLD_CONTRACT, PARTS, Part, SPLIT_CONTRACT, TABLE};
use super::variables::{self, ParseError, PatchPair, Side};
use super::{exact, notes, omitted};
use crate::MachineExt;
use crate::common::version::{Feature, Minor};
use crate::config::patch_text::{allowed, concealed, contract_of, is_unread};
use ichor_crds::{MachineRole, TalosCluster, TalosConfigPatch, TalosMachine};
use ichor_machineconfig::{Concealed, Effect, Error, Patch};
use kube::ResourceExt;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet, HashSet};

/// The proof stops after this many failures, because locating each failure takes several renders.
const FAILURES_MAX: usize = 20;

/// The user's choices for a migration.
#[derive(Clone, Debug)]
pub struct Options {
    /// The contract to which the patches are migrated, one of [`TARGETS`](super::TARGETS).
    pub contract: String,
    /// The contract from which the patches are migrated (`--from`). It is ignored if the
    /// TalosCluster names an older contract in `spec.versionContract`. The default is the contract
    /// of the cluster. If the cluster is unknown or has the new contract, the patches decide.
    pub from: Option<String>,
    /// The parts that stay in the old format.
    pub keep_old: Vec<&'static Part>,
    /// The role of the machines that get plain files; `None` for both.
    pub role: Option<MachineRole>,
    /// The version of Kubernetes to assume if the TalosCluster is unknown.
    pub kubernetes_version: Option<String>,
}

/// The patches to migrate, with their cluster and its machines.
pub struct Subject<'a> {
    /// The name of the cluster; empty for plain files.
    pub name: &'a str,
    /// The cluster, if it is known.
    pub cluster: Option<&'a TalosCluster>,
    /// The approved machines of the cluster.
    pub machines: &'a [TalosMachine],
    /// The patches, each with its label for messages. A patch that refers to a Secret has the text
    /// from that Secret, if the Secret can be read.
    pub patches: &'a [(String, TalosConfigPatch)],
    /// Where the patches come from.
    pub origin: Origin,
}

/// Where the patches of a migration come from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// From files. Secrets in those files are rewritten, too.
    Files,
    /// From the API server. Secrets are not changed.
    Stored,
}

/// The changes of a migration. They may be applied only if the report has neither refusals nor
/// obstacles.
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
    /// The index of the patch in [`Subject::patches`].
    pub index: usize,
    /// The migrated text.
    pub text: String,
    /// The documents of a plain file that only control planes may get.
    pub for_control_planes: Option<String>,
    /// Whether a plain file now has only documents for control planes.
    pub is_for_control_planes: bool,
}

/// Plans a migration, and adds its diff, notes and refusals to the report.
pub fn plan(subject: &Subject<'_>, options: &Options, report: &mut Report) -> Plan {
    let Some(cluster) = subject
        .cluster
        .cloned()
        .or_else(|| example_cluster(options))
    else {
        return Plan::default();
    };
    let contract = options.contract.as_str();
    let current = contract_of(&cluster.spec);
    if subject.cluster.is_some() && Minor::of_release(current) > Minor::of_release(contract) {
        report.refusals.push(format!(
            "cluster {} has contract {current}, which is newer than {contract}",
            subject.name
        ));
        return Plan::default();
    }
    let has_new_contract = cluster.spec.version_contract.as_deref() == Some(contract);
    let has_old_contract = subject.cluster.is_some() && current != contract;
    let is_explicit = cluster.spec.version_contract.is_some();
    // Such patches already merge as in Talos, and a second rewrite for that would add the earlier values
    // again. Only fields of older formats are left to move.
    let mut texts = subject.patches.iter().map(|(_, patch)| &patch.spec.patch);
    let is_repeated = options.from.is_none()
        && (has_new_contract || (!has_old_contract && texts.any(|text| exact::is_migrated(text))));
    let from = match &options.from {
        Some(from) if !(has_old_contract && is_explicit) => from,
        _ if has_old_contract => current,
        _ if is_repeated => OLD_CONTRACT,
        _ => assumed_contract(subject, contract),
    };
    if subject.cluster.is_some() && !is_explicit && options.from.is_none() {
        report.obstacles.push(format!(
            "TalosCluster {} has no spec.versionContract; copy it from the stored object, or add --from",
            subject.name
        ));
    }

    let prover = Prover::new(
        &cluster,
        [from, contract],
        subject.machines,
        subject.name.is_empty(),
    );
    let keep = kept_parts(subject, options, from);
    let mut planner = Planner {
        subject,
        options,
        switches: switches(subject, [from, contract], &keep),
        keep,
        secrets: concealed(subject.patches.iter().map(|(_, patch)| &patch.spec)),
        prover: &prover,
        has_old_contract,
        is_repeated,
        report,
        refused: BTreeSet::new(),
        pairs: Vec::new(),
        pair_origins: Vec::new(),
    };
    let examples = planner.example_machines();
    let mut added = planner.generate_patches(from);
    let mut rewritten_patches = planner.rewrite_all(
        &added,
        &SceneRenderer::new(subject.patches, subject.machines, &prover, &examples),
    );
    let is_done = (has_new_contract || is_repeated)
        && planner.refused.is_empty()
        && !rewritten_patches.iter().any(RewrittenPatch::is_change);
    if is_done {
        return Plan {
            changes: planner.collect_changes(rewritten_patches),
            ..Plan::default()
        };
    }
    let delayed = planner.prove(&examples);
    planner.remove_repeated_deletions(&mut rewritten_patches);
    added.extend(
        rewritten_patches
            .iter_mut()
            .flat_map(|migrated| std::mem::take(&mut migrated.targeted)),
    );
    let changes = planner.collect_changes(rewritten_patches);
    let existing: HashSet<_> = subject
        .patches
        .iter()
        .map(|(_, patch)| patch.name_any())
        .collect();
    added.retain(|patch| !existing.contains(&patch.name_any()));
    if is_repeated {
        // The machines may already use the features that the new contract switches on, so do not
        // add the patches that switch them off.
        added.retain(|patch| !patch.name_any().contains(KEEP_NAME_PART));
    }
    planner.report_assumption(from);
    planner.report_added(&added);
    notes::report_new_features(
        &added,
        &planner.keep,
        (contract, &planner.switches),
        planner.report,
    );
    if !has_new_contract || options.from.is_some() {
        if planner.report.refusals.is_empty() {
            notes::report_reboots(&delayed, planner.report);
        }
        if planner.switches.splits {
            notes::report_restarts(subject.name, &cluster, &planner.keep, planner.report);
        }
    }
    let named = subject
        .patches
        .iter()
        .filter(|(_, patch)| patch.spec.contract.as_deref() == Some(contract));
    let count = named.count() + changes.len() + added.len();
    let raises_contract = (subject.cluster.is_some() && !has_new_contract).then_some(count);
    if raises_contract.is_some() {
        planner.report_new_contract(&cluster, from, count);
    }
    Plan {
        changes,
        added,
        raises_contract,
    }
}

/// Returns the contract for which the patches are probably written, if neither the cluster nor the
/// user says so.
fn assumed_contract(subject: &Subject<'_>, contract: &str) -> &'static str {
    let mut texts = subject.patches.iter().map(|(_, patch)| &patch.spec.patch);
    if Feature::ExactMerges.is_in_contract(contract) && texts.any(|text| has_new_format(text)) {
        SPLIT_CONTRACT
    } else {
        OLD_CONTRACT
    }
}

/// Returns what the way from the first contract to the second switches on.
fn switches(subject: &Subject<'_>, [from, to]: [&str; 2], keep: &[&Part]) -> Switches {
    // With a patch that names its contract, an earlier migration has moved the API server.
    let mut documents = subject
        .patches
        .iter()
        .filter(|(_, patch)| patch.spec.contract.is_none())
        .flat_map(|(_, patch)| named_documents(&patch.spec.patch));
    let api_server = if keep.iter().any(|part| part.documents.contains(&API_SERVER)) {
        ApiServer::Stays
    } else if subject.cluster.is_some()
        && documents.any(|document| document.id == API_SERVER && !document.is_deleted)
    {
        ApiServer::HasMoved
    } else {
        ApiServer::Moves
    };
    Switches {
        splits: !Feature::KubernetesDocuments.is_in_contract(from),
        reaches_exact: Feature::ExactMerges.is_in_contract(to)
            && !Feature::ExactMerges.is_in_contract(from),
        api_server,
    }
}

/// Returns the parts that stay in the old format, by request or because a patch already keeps them.
/// Patches that have passed contract v1.14 keep their parts themselves.
fn kept_parts(subject: &Subject<'_>, options: &Options, from: &str) -> Vec<&'static Part> {
    if Feature::KubernetesDocuments.is_in_contract(from) {
        return Vec::new();
    }
    let is_kept = |part: &&'static Part| {
        let mut texts = subject.patches.iter().map(|(_, patch)| &patch.spec.patch);
        options.keep_old.contains(part) || texts.any(|text| keeps_in_old_format(text, part))
    };
    PARTS.iter().filter(is_kept).collect()
}

/// Returns a minimal cluster, which stands in when the TalosCluster is unknown.
fn example_cluster(options: &Options) -> Option<TalosCluster> {
    let version = options.kubernetes_version.as_deref().unwrap_or("v1.36.0");
    let spec = json!({
        "endpoint": "https://unknown:6443", "talosVersion": format!("{}.0", options.contract), "kubernetesVersion": version,
        "secretsBundleRef": {"name": "unknown"}, "kubernetesAccess": "bundle",
    });
    Some(TalosCluster::new(
        "unknown",
        serde_json::from_value(spec).ok()?,
    ))
}

/// A patch that was written for the old contract, with its rewritten text.
struct RewrittenPatch<'a> {
    index: usize,
    object: &'a TalosConfigPatch,
    rewritten: Rewritten,
    /// The new patches with the lines that only some of its machines need.
    targeted: Vec<TalosConfigPatch>,
}

impl RewrittenPatch<'_> {
    /// Whether the object must be updated, because its text changes or it names an old contract.
    fn is_change(&self) -> bool {
        let spec = &self.object.spec;
        self.rewritten.text != spec.patch || spec.contract.is_some()
    }
}

/// The state of one call of [`plan`].
struct Planner<'a, 'r> {
    subject: &'a Subject<'a>,
    options: &'a Options,
    /// The parts that stay in the old format.
    keep: Vec<&'static Part>,
    switches: Switches,
    /// The values of the patches in Secrets.
    secrets: Concealed,
    prover: &'a Prover,
    /// Whether the cluster is known to have an older contract, under which all its patches are in
    /// effect.
    has_old_contract: bool,
    /// Whether the patches have been migrated to the new contract before.
    is_repeated: bool,
    report: &'r mut Report,
    /// The indices of the patches that cannot be migrated.
    refused: BTreeSet<usize>,
    /// The patches in the old and the new format, from which the proof renders the machines.
    pairs: Vec<Pair>,
    /// For each entry of `pairs`, the index of its original in [`Subject::patches`]. It is `None`
    /// for a patch that the migration adds before all others.
    pair_origins: Vec<Option<usize>>,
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
        let (label, _) = &self.subject.patches[index];
        let text = format!("{label}: {why}");
        if !self.report.refusals.contains(&text) {
            self.report.refusals.push(text);
        }
    }

    /// Returns an example machine of each role that gets the patches.
    fn example_machines(&self) -> Vec<TalosMachine> {
        let only = if self.usage() == Usage::Object {
            None
        } else {
            self.options.role
        };
        [MachineRole::ControlPlane, MachineRole::Worker]
            .into_iter()
            .filter(|role| only.is_none_or(|only| only == *role))
            .filter_map(proof::example_machine)
            .collect()
    }

    fn add_pair(&mut self, pair: Pair, origin_index: Option<usize>) {
        self.pairs.push(pair);
        self.pair_origins.push(origin_index);
    }

    /// Rewrites the patches in the order in which they are applied, because the new text of a patch
    /// depends on the result of the earlier patches.
    fn rewrite_all(
        &mut self,
        added: &[TalosConfigPatch],
        renderer: &SceneRenderer<'_>,
    ) -> Vec<RewrittenPatch<'a>> {
        for object in added {
            if let Ok(patch) = Patch::parse(&object.spec.patch) {
                self.add_pair(Pair::new(object, None, patch), None);
            }
        }
        let patches = self.subject.patches;
        let mut order: Vec<usize> = (0..patches.len()).collect();
        order.sort_by_key(|index| {
            let (_, object) = &patches[*index];
            (object.spec.priority, &object.metadata.name)
        });
        let mut rewritten_patches: Vec<_> = order
            .into_iter()
            .filter_map(|index| self.rewrite_patch(index, renderer))
            .collect();
        rewritten_patches.sort_by_key(|migrated| migrated.index);
        rewritten_patches
    }

    /// Rewrites a patch, and queues it for the proof. Returns `None` if the patch is refused, is in
    /// an unreadable Secret, or already names the new contract.
    fn rewrite_patch(
        &mut self,
        index: usize,
        renderer: &SceneRenderer<'_>,
    ) -> Option<RewrittenPatch<'a>> {
        let (label, object) = &self.subject.patches[index];
        let contract = self.options.contract.as_str();
        let spec = &object.spec;
        let documents = named_documents(&spec.patch);
        let mut kept = self.options.keep_old.iter();
        if let Some(part) = kept.find(|part| sets_document_of(&documents, part)) {
            let why = format!(
                "it has the new format of {0} already, so --keep-old {0} is too late; restore the files from before the move, and move them together",
                part.name
            );
            self.refuse(index, &why);
            return None;
        }
        let names_contract = spec.contract.as_deref() == Some(contract);
        if is_unread(spec) && !names_contract {
            self.report_unread(label);
            return None;
        }
        let scenes = renderer.scenes(object, &self.pairs);
        let rewritten = self.rewrite_text(&spec.patch, &scenes);
        drop(scenes);
        if names_contract {
            if named_documents(&rewritten.text).len() > documents.len() {
                let why = format!(
                    "it has spec.contract: {contract}, but fields of the old format; remove spec.contract, and migrate again"
                );
                self.refuse(index, &why);
            } else {
                self.report.unchanged += 1;
            }
            return None;
        }
        let is_unchanged = rewritten.text == spec.patch;
        let mut whole = rewritten.text.clone();
        if let Some(text) = &rewritten.for_control_planes {
            whole.extend(["\n---\n", text.as_str()]);
        }
        let parsed = variables::parse(&spec.patch, &whole, &allowed(object.annotations()));
        let refusals = match &parsed {
            Err(ParseError { side: Side::Before, error }) => {
                vec![format!("it is not a valid patch: {}", error.without_names())]
            }
            _ if !rewritten.refusals.is_empty() => rewritten.refusals.clone(),
            Err(ParseError { error, .. }) => vec![invalid_result_refusal(error)],
            Ok(_) if !is_unchanged && spec.secret_ref.is_some() && self.subject.origin == Origin::Stored => vec![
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
        let PatchPair { before, after } = parsed.ok()?;
        let is_already_new = is_unchanged && spec.contract.is_none() && has_new_format(&spec.patch);
        // A patch in the new format has no earlier effect to compare, unless the cluster is known
        // to apply it under an old contract.
        if self.has_old_contract || !is_already_new || !self.switches.splits {
            self.add_pair(Pair::new(object, Some(before), after), Some(index));
        }
        let targeted = generated::targeted_patches(object, contract, &rewritten.targeted);
        for other in &targeted {
            // The new patch did not exist before, which is the same as an empty patch.
            match variables::parse(
                "machine: {}",
                &other.spec.patch,
                &allowed(object.annotations()),
            ) {
                Ok(PatchPair { before, after }) => {
                    self.add_pair(Pair::new(other, Some(before), after), Some(index));
                }
                Err(ParseError { error, .. }) => {
                    self.refuse(index, &invalid_result_refusal(&error));
                }
            }
        }
        Some(RewrittenPatch {
            index,
            object,
            rewritten,
            targeted,
        })
    }

    /// Rewrites the text of a patch for each contract on the way.
    fn rewrite_text(&self, text: &str, scenes: &Scenes<'_>) -> Rewritten {
        let rewritten = if self.switches.splits {
            rewrite(TABLE, text, &self.keep, self.usage(), scenes)
        } else {
            Rewritten {
                text: text.to_owned(),
                ..Rewritten::default()
            }
        };
        if !Feature::EtcdDocuments.is_in_contract(&self.options.contract) {
            return rewritten;
        }
        let next = |text: &str, usage| {
            let mut rewritten = exact::move_fields(text, usage, scenes);
            // talosctl has merged plain files in that way before.
            if self.switches.reaches_exact && !self.is_repeated && usage == Usage::Object {
                exact::keep_merges(&mut rewritten, scenes, &self.secrets);
            }
            rewritten
        };
        rewritten.then(next, self.usage())
    }

    /// Reports a patch whose Secret cannot be read as an obstacle. If the patch has the old format,
    /// its machines would get no configuration at all under the new contract.
    fn report_unread(&mut self, label: &str) {
        let contract = &self.options.contract;
        let first_remedy = match self.subject.origin {
            Origin::Files => {
                "decrypt the file of its Secret in place, migrate with that file among the paths, and encrypt it again"
            }
            Origin::Stored => "make its Secret readable for you, and migrate again",
        };
        self.report.unread.push(format!("{label} is in a Secret"));
        self.report.obstacles.push(format!(
            "{label} may have the old format, and its Secret is encrypted, missing, or lacks its key. Either {first_remedy}; or convert that patch by hand, and set its spec.contract: {contract}"
        ));
    }

    /// Returns the new patches that keep the old behaviour, and those that keep parts in the old
    /// format.
    fn generate_patches(&self, from: &str) -> Vec<TalosConfigPatch> {
        let object = |name: &str, text, role, machines| {
            generated::new_patch(
                self.subject.name,
                &self.options.contract,
                name,
                text,
                role,
                machines,
            )
        };
        let control_planes = Some(MachineRole::ControlPlane);
        let OldBehaviour {
            mut for_all,
            mut for_control_planes,
        } = self.switches.old_behaviour();
        // Only a file that workers also get needs a separate patch for control planes.
        if self.usage() != Usage::SharedFile
            && let Some(text) = for_control_planes.take()
        {
            for_all.extend(["---\n", text.as_str()]);
        }
        let for_all = Some(for_all).filter(|text| !text.is_empty());
        let mut added = Vec::from_iter(
            for_all.map(|text| object(&format!("keep-{from}"), text, None, Vec::new())),
        );
        let name = format!("keep-{from}-controlplane");
        added
            .extend(for_control_planes.map(|text| object(&name, text, control_planes, Vec::new())));
        let groups = proof::groups(self.subject.machines);
        for part in &self.keep {
            let role = if part.is_for_control_planes() {
                control_planes
            } else {
                None
            };
            let fields = |machine: &TalosMachine| {
                let config = self.prover.render_before(machine, &[]).ok()?;
                Some(generated::old_fields_of(part, &config))
            };
            let common = proof::example_machine(MachineRole::ControlPlane)
                .and_then(|machine| fields(&machine))
                .unwrap_or_default();
            let suffix = if role.is_some() && self.usage() == Usage::SharedFile {
                "-controlplane"
            } else {
                ""
            };
            let name = format!("old-{}{suffix}", part.name);
            added.push(object(
                &name,
                generated::old_format_patch(part, &common),
                role,
                Vec::new(),
            ));
            // A machine's spec may add fields to the part, as the taints of a worker do. Such
            // machines get an extra patch with those fields.
            let mut machines_by_text = BTreeMap::<String, Vec<String>>::new();
            for group in &groups {
                let mut extra = fields(group.machine).unwrap_or_default();
                extra.retain(|key, value| common.get(key) != Some(value));
                if !extra.is_empty() {
                    let names = machines_by_text.entry(generated::old_format_patch(part, &extra));
                    names.or_default().extend(group.names.iter().cloned());
                }
            }
            let lists = machines_by_text.iter().flat_map(|(text, machines)| {
                machines
                    .chunks(TARGET_MAX)
                    .map(move |chunk| (text.clone(), chunk.to_vec()))
            });
            for (number, (text, machines)) in (1..).zip(lists) {
                added.push(object(&format!("{name}-{number}"), text, None, machines));
            }
        }
        added
    }

    /// Proves that all machines keep their settings, and reports each failure as a refusal. Returns
    /// the changed sections that need a reboot or a new installation on any machine.
    fn prove(&mut self, examples: &[TalosMachine]) -> BTreeSet<(Effect, String)> {
        let mut delayed = BTreeSet::new();
        let pairs = std::mem::take(&mut self.pairs);
        let is_plain = self.usage() != Usage::Object;
        let machines = self.subject.machines;
        let mut changed = BTreeSet::new();
        let mut failures = 0;
        for Case { machine, indices } in proof::cases(machines, examples, &pairs, is_plain) {
            match self.prover.prove(machine, &pairs, &indices) {
                Ok(settings) => {
                    changed.extend(settings);
                    delayed.extend(self.prover.delayed_sections(machine, &pairs, &indices));
                }
                Err(failure) => {
                    let text = self.secrets.message(&failure.text);
                    match failure.patch.and_then(|pair| self.pair_origins[pair]) {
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
        let has_no_machine = |example: &&TalosMachine| {
            machines
                .iter()
                .all(|machine| machine.spec.role != example.spec.role)
        };
        self.report.roles += examples.iter().filter(has_no_machine).count();
        omitted::report(changed, self.report);
        delayed
    }

    /// Keeps each deletion of a default only in the first plain file that has it, because talosctl
    /// fails on a second deletion. TalosConfigPatches need no such care: Ichor skips the
    /// repetition.
    fn remove_repeated_deletions(&mut self, rewritten_patches: &mut [RewrittenPatch<'_>]) {
        if self.usage() == Usage::Object {
            return;
        }
        for deletion in SINGLE_DELETIONS {
            // An earlier migration may already have written the deletion into a file.
            let mut patches = self.subject.patches.iter();
            let written = patches.find(|(_, patch)| patch.spec.patch.contains(deletion.trim_end()));
            let mut earliest = written.map(|(label, _)| label.as_str());
            for migrated in rewritten_patches
                .iter_mut()
                .filter(|migrated| !migrated.object.spec.patch.contains(deletion.trim_end()))
            {
                let (label, _) = &self.subject.patches[migrated.index];
                let rewritten = &mut migrated.rewritten;
                let mut texts =
                    std::iter::once(&mut rewritten.text).chain(&mut rewritten.for_control_planes);
                // Search without the final line end, which the last line of a file may lack.
                let Some(text) = texts.find(|text| text.contains(deletion.trim_end())) else {
                    continue;
                };
                let Some(first) = earliest else {
                    earliest = Some(label.as_str());
                    continue;
                };
                *text = without_deletion(text, deletion, &format!("# {first} has this deletion."));
                self.report.note(format!(
                    "talosctl can delete a default only once, so each control plane that gets {label} must get {first}, too"
                ));
            }
        }
    }

    /// Counts each patch in the report, and adds its diff. Returns the patches that change.
    fn collect_changes(&mut self, mut rewritten_patches: Vec<RewrittenPatch<'_>>) -> Vec<Change> {
        rewritten_patches.retain(|migrated| !self.refused.contains(&migrated.index));
        self.report.refused += self.refused.len();
        let is_object = self.usage() == Usage::Object;
        let contract = &self.options.contract;
        let suffix = &if is_object {
            format!(" (spec.contract: {contract})")
        } else {
            String::new()
        };
        let mut changes = Vec::new();
        let mut staying = BTreeSet::new();
        for mut migrated in rewritten_patches {
            staying.append(&mut migrated.rewritten.staying);
            let is_change = migrated.is_change();
            if !migrated.rewritten.kept.is_empty() {
                self.report.kept += 1;
            } else if is_change {
                self.report.converted += 1;
            } else {
                self.report.unchanged += 1;
            }
            let (label, _) = &self.subject.patches[migrated.index];
            let spec = &migrated.object.spec;
            // A patch in a Secret gets `spec.contract` even if its text is unchanged. After the
            // Secret is encrypted again, only that field shows that the patch was checked.
            let needs_contract_mark =
                spec.secret_ref.is_some() && self.subject.origin == Origin::Files;
            if !is_change && !needs_contract_mark {
                continue;
            }
            if spec.secret_ref.is_some() {
                self.report.add_diff(label, suffix, "", "");
            } else {
                self.report
                    .add_diff(label, suffix, &spec.patch, &migrated.rewritten.text);
            }
            if exact::deletes_dropped_value(&migrated.rewritten.text) {
                self.report.note(format!("under the old contract, {label} has dropped a value of an earlier patch, so it now deletes that value. To get the value, remove the deletion later"));
            }
            if migrated.rewritten.is_for_control_planes {
                self.report.note(format!("{label} now has only documents that Talos rejects on a worker; give it to control planes only"));
            }
            changes.push(Change {
                index: migrated.index,
                is_for_control_planes: migrated.rewritten.is_for_control_planes,
                text: migrated.rewritten.text,
                for_control_planes: migrated.rewritten.for_control_planes,
            });
        }
        if !staying.is_empty() {
            let staying = Vec::from_iter(staying).join(", ");
            self.report.note(format!("these fields are deprecated, but work under contract {contract} and stay: {staying}"));
        }
        changes
    }

    /// Notes for which contract the patches are taken, if neither the user nor the cluster has said so.
    fn report_assumption(&mut self, from: &str) {
        let (subject, contract) = (self.subject, &self.options.contract);
        if self.is_repeated {
            let whose = match subject.cluster {
                Some(_) => format!("cluster {} has", subject.name),
                None => "some files are for".to_owned(),
            };
            self.report.note(format!(
                "{whose} contract {contract} already, so nothing is switched off. If the machines still run an older one, add --from"
            ));
        } else if subject.cluster.is_none()
            && self.options.from.is_none()
            && self.switches.reaches_exact
        {
            self.report.note(format!(
                "the patches seem to be for contract {from}; otherwise, add --from"
            ));
        }
    }

    /// Adds the new TalosConfigPatches to the diff. New plain files are added by the caller, which
    /// chooses their paths.
    fn report_added(&mut self, added: &[TalosConfigPatch]) {
        if self.usage() != Usage::Object {
            return;
        }
        for patch in added {
            let label = format!("TalosConfigPatch {}", patch.name_any());
            self.report
                .add_diff(&label, " (new)", "", &patch.spec.patch);
        }
    }

    /// Adds the cluster's new contract to the diff. Reports an obstacle if the spec or any machine
    /// has a Talos version that is too old for that contract.
    fn report_new_contract(&mut self, cluster: &TalosCluster, from: &str, patches: usize) {
        let name = cluster.name_any();
        let contract = &self.options.contract;
        self.report.diff.extend([
            format!("--- TalosCluster {name}\n+++ TalosCluster {name}\n@@ -1 +1,2 @@\n"),
            format!("-versionContract: {from}\n+versionContract: {contract}\n+contractPatches: {patches}\n"),
        ]);
        let oldest = self
            .subject
            .machines
            .iter()
            .filter_map(MachineExt::talos_version)
            .chain([cluster.spec.talos_version.as_str()])
            .filter_map(Minor::of)
            .min();
        if let Some(oldest) = oldest
            && Some(oldest) < Minor::of_release(contract)
        {
            self.report.obstacles.push(format!(
                "cluster {name} has Talos {oldest}, which rejects contract {contract}; upgrade all its machines and set spec.talosVersion first"
            ));
        }
    }
}

/// Whether a patch sets, rather than deletes, one of the new documents of a part.
fn sets_document_of(documents: &[NamedDocument], part: &Part) -> bool {
    documents
        .iter()
        .any(|document| !document.is_deleted && part.documents.contains(&document.id.as_str()))
}

/// Returns the refusal for a patch whose rewritten text is invalid.
fn invalid_result_refusal(error: &Error) -> String {
    format!(
        "write out anchors and aliases (&name and *name), and set at most one of disk and diskSelector. Otherwise the result is not valid: in it, {}",
        error.without_names()
    )
}

/// Replaces a deletion with a comment. The first line of `deletion` is the key of a map, and is
/// kept if that map has other entries.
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
