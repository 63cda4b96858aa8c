//! Proves that a migration changes no setting that a patch makes.
//!
//! Each machine is rendered twice: under the old contract with the old patches, and under the new
//! contract with the rewritten patches. The settings of both configurations are then compared.
//!
//! A patch is either a TalosConfigPatch or a *plain file*: a patch file as talosctl takes it, which
//! does not say which machines get it.

use super::effective::{AUTOMATIC_NAME, BY_ADDRESS, ISSUER, Settings, differing_names, settings};
use super::omitted;
use super::table::{self, Fate, TABLE};
use crate::MachineExt as _;
use crate::common::text::listed;
use crate::common::version::Minor;
use crate::config::patch_text::{contract_of, for_role};
use crate::config::target::includes;
use crate::config::{assessment, sections};
use crate::last_change::LastChange;
use ichor_crds::{MachineRole, MachineTarget, TalosCluster, TalosConfigPatch, TalosMachine};
use ichor_machineconfig::{
    Concealed, Config, Effect, Input, Patch, RankedPatch, RenderError, Running, Secrets, Weight,
    findings, merge_conflicts, render, render_like_talosctl,
};
use kube::ResourceExt as _;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet, HashSet};

/// A patch in both formats.
pub(super) struct Pair {
    /// The priority and the name, which decide the order in which patches are applied.
    pub rank: (i32, String),
    pub target: Option<MachineTarget>,
    /// The patch in the old format; `None` for a patch that the migration puts before all others.
    pub before: Option<Patch>,
    before_for_workers: Option<Patch>,
    after: Patch,
    after_for_workers: Patch,
}

impl Pair {
    pub fn new(object: &TalosConfigPatch, before: Option<Patch>, after: Patch) -> Self {
        Self {
            rank: (object.spec.priority, object.name_any()),
            target: object.spec.target.clone(),
            before_for_workers: before
                .as_ref()
                .map(|patch| for_role(&object.spec, patch, false).into_owned()),
            before,
            after_for_workers: after.for_workers(),
            after,
        }
    }
}

/// Machines with the same [`similarity_key`], on which any patch has the same effect.
pub(super) struct Group<'a> {
    /// The machine that represents the group.
    pub machine: &'a TalosMachine,
    /// The names of all machines in the group.
    pub names: Vec<String>,
}

/// A machine to prove, with the patches that it gets.
pub(super) struct Case<'a> {
    pub machine: &'a TalosMachine,
    /// The indices of the patches in the list of all pairs.
    pub indices: Vec<usize>,
}

/// Why a machine would not keep its settings.
pub(super) struct Failure {
    /// The index of the patch that introduces the failure; `None` if it occurs without any of the
    /// user's patches.
    pub patch: Option<usize>,
    /// The problem and the remedy, without values.
    pub text: String,
}

/// Renders the machines of a cluster.
pub(super) struct Prover {
    /// The cluster under the old contract at index 0, and under the new contract at index 1.
    clusters: [TalosCluster; 2],
    secrets: Secrets,
    has_machines: bool,
    /// Whether the patches are plain files, which talosctl merges alike under all contracts.
    is_for_talosctl: bool,
}

/// Groups machines by their [`similarity_key`].
pub(super) fn groups(machines: &[TalosMachine]) -> Vec<Group<'_>> {
    let mut groups = BTreeMap::<String, Group<'_>>::new();
    for machine in machines {
        let group = groups.entry(similarity_key(machine)).or_insert(Group {
            machine,
            names: Vec::new(),
        });
        group.names.push(machine.name_any());
    }
    groups.into_values().collect()
}

/// Returns a key for everything about a machine that matters to the proof, except for its patches.
///
/// The values of host names, addresses, disks and labels are left out. A patch either replaces such
/// a value or leaves it alone, whatever the value is.
pub(super) fn similarity_key(machine: &TalosMachine) -> String {
    let spec = &machine.spec;
    let has_selector = spec.install.as_ref().map(|install| install.disk.is_none());
    let optional_fields_in_use = (
        spec.hostname.is_some(),
        spec.network
            .as_ref()
            .map(|network| network.nameservers.is_empty()),
        has_selector,
    );
    let labels: Vec<_> = spec.labels.keys().collect();
    json!([
        spec.role,
        labels,
        spec.taints,
        optional_fields_in_use,
        machine.kubernetes_version()
    ])
    .to_string()
}

/// Returns a minimal machine of a role. Its empty name marks it as an example.
pub(super) fn example_machine(role: MachineRole) -> Option<TalosMachine> {
    let spec = json!({"approval": "Approved", "role": role, "identity": {"uuid": ""}, "install": {"disk": "/dev/sda"}});
    Some(TalosMachine::new("", serde_json::from_value(spec).ok()?))
}

/// Returns the indices of the patches that a machine gets.
pub(super) fn indices_for_machine(pairs: &[Pair], machine: &TalosMachine) -> Vec<usize> {
    (0..pairs.len())
        .filter(|index| includes(pairs[*index].target.as_ref(), machine))
        .collect()
}

/// Returns the combinations of machines and patches to prove.
///
/// Similar machines with the same patches are proved once. An example machine stands in for a role
/// without machines, and for a patch that targets no machine.
///
/// `are_plain_files` says that the patches are files for talosctl, not TalosConfigPatches. It is
/// unknown which such files are used together, so each of them is also proved alone.
pub(super) fn cases<'m>(
    machines: &'m [TalosMachine],
    examples: &'m [TalosMachine],
    pairs: &[Pair],
    are_plain_files: bool,
) -> Vec<Case<'m>> {
    let mut cases = Vec::new();
    let mut seen = HashSet::new();
    let mut has_machine = vec![false; pairs.len()];
    for machine in machines {
        let indices = indices_for_machine(pairs, machine);
        for index in &indices {
            has_machine[*index] = true;
        }
        if seen.insert((
            similarity_key(machine),
            machine.talos_version(),
            indices.clone(),
        )) {
            cases.push(Case { machine, indices });
        }
    }
    for example in examples {
        let all = indices_for_machine(pairs, example);
        // The patches that accompany a patch which is proved alone. For plain files, these are only
        // the patches that the migration adds.
        let mut common = all.clone();
        common.retain(|index| !are_plain_files || pairs[*index].before.is_none());
        for (index, pair) in pairs.iter().enumerate() {
            let role = pair.target.as_ref().and_then(|target| target.role);
            let is_unproved =
                !has_machine[index] && pair.before.is_some() && !common.contains(&index);
            if is_unproved && role.is_none_or(|role| Some(role) == example.spec.role) {
                cases.push(Case {
                    machine: example,
                    indices: [common.as_slice(), &[index]].concat(),
                });
            }
        }
        if machines
            .iter()
            .all(|machine| machine.spec.role != example.spec.role)
        {
            cases.push(Case {
                machine: example,
                indices: all,
            });
        }
    }
    cases
}

impl Prover {
    /// Creates a prover for a migration from the first contract to the second.
    pub fn new(
        cluster: &TalosCluster,
        contracts: [&str; 2],
        machines: &[TalosMachine],
        is_for_talosctl: bool,
    ) -> Self {
        let clusters = contracts.map(|contract| {
            let mut cluster = cluster.clone();
            cluster.spec.version_contract = Some(contract.to_owned());
            // Only the new contract can have a partition for etcd.
            cluster.spec.control_plane = None;
            cluster
        });
        let secrets = Secrets::placeholders("sample");
        Self {
            clusters,
            secrets,
            has_machines: !machines.is_empty(),
            is_for_talosctl,
        }
    }

    /// Returns the new contract.
    pub fn contract(&self) -> &str {
        contract_of(&self.clusters[1].spec)
    }

    /// Renders a machine under the old contract.
    pub fn render_before(
        &self,
        machine: &TalosMachine,
        pairs: &[&Pair],
    ) -> Result<Config, RenderError> {
        self.render(machine, pairs, false)
    }

    /// Renders a machine under the new contract.
    pub fn render_after(
        &self,
        machine: &TalosMachine,
        pairs: &[&Pair],
    ) -> Result<Config, RenderError> {
        self.render(machine, pairs, true)
    }

    /// Proves that a machine keeps its settings with these patches. Returns the settings that the
    /// contract itself changes.
    pub fn prove(
        &self,
        machine: &TalosMachine,
        pairs: &[Pair],
        indices: &[usize],
    ) -> Result<BTreeSet<String>, Failure> {
        let (mut migrated, added): (Vec<usize>, Vec<usize>) = indices
            .iter()
            .partition(|index| pairs[**index].before.is_some());
        migrated.sort_by_key(|index| &pairs[*index].rank);
        let compare = |count: usize| {
            let chosen = added.iter().chain(&migrated[..count]);
            self.compare(
                machine,
                &chosen.map(|index| &pairs[*index]).collect::<Vec<_>>(),
            )
        };
        compare(migrated.len()).map_err(|text| {
            let counts: Vec<_> = (0..migrated.len()).collect();
            // Bisect for the patch that introduces this failure. Other failures along the way are
            // ignored, because some patches are correct only together with later ones.
            let has_this_failure = |count: usize| compare(count).err().as_ref() == Some(&text);
            let needed = counts.partition_point(|count| !has_this_failure(*count));
            Failure {
                patch: migrated[..needed].last().copied(),
                text,
            }
        })
    }

    /// Returns the changed sections that Talos does not apply immediately on a machine, by the same
    /// rules as `ichor config diff`.
    pub fn delayed_sections(
        &self,
        machine: &TalosMachine,
        pairs: &[Pair],
        indices: &[usize],
    ) -> BTreeSet<(Effect, String)> {
        // If the cluster's machines are known, an example machine represents none of them, and so
        // causes no reboot.
        if self.has_machines && machine.name_any().is_empty() {
            return BTreeSet::new();
        }
        let chosen: Vec<_> = indices.iter().map(|index| &pairs[*index]).collect();
        // The proof refuses a machine that cannot be rendered.
        let Ok([before, after]) = self.render_both(machine, &chosen) else {
            return BTreeSet::new();
        };
        // A machine with an older Talos must be upgraded before the migration, so assess it as if
        // it had been.
        let running = machine
            .talos_version()
            .unwrap_or(&self.clusters[0].spec.talos_version);
        let contract = self.contract();
        let running = if Minor::of(running) < Minor::of_release(contract) {
            format!("{contract}.0")
        } else {
            running.to_owned()
        };
        let mut upgraded = machine.clone();
        upgraded.status.get_or_insert_default().talos_version = Some(running);
        let differences = assessment::differences_to_show(
            &upgraded,
            &LastChange::of(&upgraded),
            &before,
            &after,
            &Concealed::default(),
        );
        let delayed = differences
            .iter()
            .filter(|difference| difference.effect != Effect::Immediate);
        delayed
            .map(|difference| (difference.effect, sections::of(&difference.path)))
            .collect()
    }

    /// Compares a machine's settings under both contracts. Returns the settings that the contract
    /// itself changes. Fails if a patched setting would change, or if Talos would reject the
    /// result.
    fn compare(&self, machine: &TalosMachine, pairs: &[&Pair]) -> Result<BTreeSet<String>, String> {
        let contract = self.contract();
        let [before, after] = self.render_both(machine, pairs)?;
        if let Some(problem) = new_problem(&before, &after) {
            return Err(format!("under contract {contract}, {problem}. {BY_HAND}"));
        }
        // Talos merges the kubelet's credential providers in the main document, but replaces them
        // in their new document. Admission would refuse the second of two such patches.
        let [old_conflicts, new_conflicts] = [false, true].map(|is_after| {
            let contract = contract_of(&self.clusters[usize::from(is_after)].spec);
            let patches = ranked(machine, pairs, is_after);
            merge_conflicts(
                contract,
                || self.render(machine, &[], is_after).ok(),
                &patches,
            )
        });
        if let Some(conflict) = new_conflicts
            .iter()
            .find(|conflict| conflict.is_refused() && !conflict.is_among(&old_conflicts))
        {
            return Err(format!(
                "under contract {contract}, {conflict}. To migrate, first move these settings into one patch"
            ));
        }
        let [old, new] = [&before, &after].map(settings);
        let mut changed = differing_names(&old, &new);
        // Only real machines get a patch that keeps a host name derived from the address. An
        // example machine has no name to keep, so ignore that change for it.
        let has_address_name = [&old, &new].iter().any(|side| {
            side.get(AUTOMATIC_NAME)
                .is_some_and(|auto| auto == BY_ADDRESS)
        });
        if has_address_name && machine.name_any().is_empty() && self.has_machines {
            changed.remove(AUTOMATIC_NAME);
        }
        if changed.is_empty() {
            return Ok(changed);
        }
        // Render again without the user's patches. A change that also occurs there comes from the
        // contract itself.
        let mut added = pairs.to_vec();
        added.retain(|pair| pair.before.is_none());
        let [old_base, new_base] = self.render_both(machine, &added)?.each_ref().map(settings);
        let is_patched = |key: &&String| {
            let is_default =
                old.get(*key) == old_base.get(*key) && new.get(*key) == new_base.get(*key);
            !is_default && !omitted::is_forced(key, &old)
        };
        let patched: Vec<_> = changed.iter().filter(is_patched).cloned().collect();
        if changed.contains(ISSUER) {
            return Err("the issuer of service account tokens would change; remove cluster.controlPlane.endpoint from the patch, and set the endpoint in spec.endpoint of the TalosCluster or with talosctl gen config".to_owned());
        }
        if patched.is_empty() {
            return Ok(changed);
        }
        if let Some(refusal) = patched
            .iter()
            .find_map(|key| refusal_if_inexpressible(key, &old))
        {
            return Err(refusal);
        }
        Err(format!(
            "these settings would change: {}. Put what belongs together into one patch, and delete single keys instead of whole maps. Or write the \
             patch in the new format by hand, and if it is a TalosConfigPatch, set its spec.contract: {contract}",
            listed(&patched)
        ))
    }

    fn render_both(&self, machine: &TalosMachine, pairs: &[&Pair]) -> Result<[Config; 2], String> {
        let before = self.render_before(machine, pairs).map_err(|error| {
            format!(
                "it fails under the old contract: {}",
                describe_error(&error)
            )
        })?;
        let after = self.render_after(machine, pairs).map_err(|error| {
            format!(
                "it fails under contract {}: {}",
                self.contract(),
                describe_error(&error)
            )
        })?;
        Ok([before, after])
    }

    fn render(
        &self,
        machine: &TalosMachine,
        pairs: &[&Pair],
        is_after: bool,
    ) -> Result<Config, RenderError> {
        let render = if self.is_for_talosctl {
            render_like_talosctl
        } else {
            render
        };
        render(&Input {
            cluster: &self.clusters[usize::from(is_after)],
            machine: &machine.spec,
            secrets: &self.secrets,
            running: Running {
                kubernetes: machine.kubernetes_version(),
                config: None,
            },
            volumes: &[],
            patches: &ranked(machine, pairs, is_after),
        })
    }
}

/// Returns the patches of a machine in the old or the new format.
fn ranked<'a>(machine: &TalosMachine, pairs: &[&'a Pair], is_after: bool) -> Vec<RankedPatch<'a>> {
    pairs
        .iter()
        .copied()
        .filter_map(|pair| {
            let patch = match machine.spec.role {
                Some(MachineRole::ControlPlane) if is_after => &pair.after,
                Some(MachineRole::ControlPlane) => pair.before.as_ref()?,
                _ if !is_after => pair.before_for_workers.as_ref()?,
                _ => &pair.after_for_workers,
            };
            let (priority, name) = &pair.rank;
            Some(RankedPatch {
                priority: *priority,
                name,
                patch,
            })
        })
        .collect()
}

/// Returns the refusal for a changed setting that the new format cannot express.
fn refusal_if_inexpressible(key: &str, old: &Settings) -> Option<String> {
    TABLE.iter().find_map(|(path, fate)| {
        let why = match fate {
            Fate::Implied(_, only, remedy) if *path == key => table::implied_refusal(*only, remedy),
            Fate::Moves(document, "image") if key == format!("{document}: image") && !old.contains_key(key) => {
                "is deleted, which means the version of Kubernetes that Talos has by default; name the image that runs, or if that has the cluster's version, remove the deletion".to_owned()
            }
            _ => return None,
        };
        Some(table::refusal(path, &why))
    })
}

fn describe_error(error: &RenderError) -> String {
    match error {
        RenderError::Patch { error, .. } => error.without_names(),
        other => other.to_string(),
    }
}

/// The advice that follows a new problem. The problem's own remedy may name a field that the old
/// format lacks.
const BY_HAND: &str = "To set a field of a new document, move these settings by hand into a patch of their own in the new format, and migrate the \
                       files again. Commit both changes together";

/// Returns why Talos would reject the new configuration, unless the old one had that problem, too.
/// An invalid value that has only moved is not a new problem.
fn new_problem(before: &Config, after: &Config) -> Option<String> {
    let mut new_findings = findings(after);
    new_findings.retain(|finding| finding.weight >= Weight::Incomplete);
    if new_findings.is_empty() {
        return None;
    }
    let old_findings = findings(before);
    let was_invalid = old_findings
        .iter()
        .any(|finding| finding.weight == Weight::Invalid);
    new_findings.retain(|finding| {
        let may_have_moved = finding.weight == Weight::Invalid && was_invalid;
        !old_findings.contains(finding) && !may_have_moved
    });
    new_findings.into_iter().next().map(|finding| finding.text)
}
