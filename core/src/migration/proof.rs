//! Renders machines under both contracts, and compares their settings.

use super::effective::{AUTOMATIC_NAME, BY_ADDRESS, ISSUER, Settings, differing, settings};
use super::omitted;
use super::table::{self, CONTRACT, Fate, TABLE};
use crate::common::text::listed;
use crate::common::version::Minor;
use crate::config::target::includes;
use crate::config::{assessment, sections};
use crate::last_change::LastChange;
use ichor_crds::{MachineRole, MachineTarget, TalosCluster, TalosConfigPatch, TalosMachine};
use ichor_machineconfig::{
    Concealed, Config, Effect, Input, Patch, RankedPatch, RenderError, Running, Secrets, Weight,
    findings, render,
};
use kube::ResourceExt as _;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet, HashSet};

/// A patch in both formats.
pub(super) struct Pair {
    /// Its priority and its name.
    pub rank: (i32, String),
    pub target: Option<MachineTarget>,
    /// `None` if it is one of the patches that a move puts before all others.
    pub before: Option<Patch>,
    after: Patch,
    after_for_workers: Patch,
}

impl Pair {
    pub fn new(object: &TalosConfigPatch, before: Option<Patch>, after: Patch) -> Self {
        Self {
            rank: (object.spec.priority, object.name_any()),
            target: object.spec.target.clone(),
            before,
            after_for_workers: after.for_workers(),
            after,
        }
    }
}

/// Machines that get the same patches, and whose specs differ in nothing that a patch can meet.
pub(super) struct Group<'a> {
    pub machine: &'a TalosMachine,
    /// The names of all of them.
    pub names: Vec<String>,
}

/// Why a machine would not keep its settings.
pub(super) struct Failure {
    /// The index of the patch with which it begins.
    pub patch: Option<usize>,
    /// The problem and the remedy, without values.
    pub text: String,
}

/// Renders the machines of a cluster.
pub(super) struct Prover {
    /// The cluster before and after.
    clusters: [TalosCluster; 2],
    secrets: Secrets,
    has_machines: bool,
}

/// Groups machines by all that matters to the proof, except for their patches.
pub(super) fn groups(machines: &[TalosMachine]) -> Vec<Group<'_>> {
    let mut groups = BTreeMap::<String, Group<'_>>::new();
    for machine in machines {
        let group = groups.entry(shape(machine)).or_insert(Group {
            machine,
            names: Vec::new(),
        });
        group.names.push(machine.name_any());
    }
    groups.into_values().collect()
}

/// Host names, addresses, disks and the values of labels are left out: a patch replaces them or leaves them alone, whatever their values.
pub(super) fn shape(machine: &TalosMachine) -> String {
    let spec = &machine.spec;
    let has_selector = spec.install.as_ref().map(|it| it.disk.is_none());
    let optional = (
        spec.hostname.is_some(),
        spec.network
            .as_ref()
            .map(|network| network.nameservers.is_empty()),
        has_selector,
    );
    let labels: Vec<_> = spec.labels.keys().collect();
    json!([spec.role, labels, spec.taints, optional, version(machine)]).to_string()
}

fn version(machine: &TalosMachine) -> Option<&str> {
    machine.status.as_ref()?.kubernetes_version.as_deref()
}

fn talos_version(machine: &TalosMachine) -> Option<&str> {
    machine.status.as_ref()?.talos_version.as_deref()
}

/// Returns a machine that has nothing but a role.
pub(super) fn example(role: MachineRole) -> Option<TalosMachine> {
    let spec = json!({"approval": "Approved", "role": role, "identity": {"uuid": ""}, "install": {"disk": "/dev/sda"}});
    Some(TalosMachine::new("", serde_json::from_value(spec).ok()?))
}

/// Returns the indices of the patches that a machine gets.
pub(super) fn targeting(pairs: &[Pair], machine: &TalosMachine) -> Vec<usize> {
    let indices = 0..pairs.len();
    let indices = indices.filter(|it| includes(pairs[*it].target.as_ref(), machine));
    indices.collect()
}

/// Returns the machines to prove, each with the indices of its patches. An example stands in for a role without machines, and for the machines of a
/// patch that has none. Nobody knows which plain files are used together, so each is also proved alone.
pub(super) fn cases<'m>(
    machines: &'m [TalosMachine],
    examples: &'m [TalosMachine],
    pairs: &[Pair],
    is_plain: bool,
) -> Vec<(&'m TalosMachine, Vec<usize>)> {
    let (mut cases, mut seen) = (Vec::new(), HashSet::new());
    let mut is_used = vec![false; pairs.len()];
    for machine in machines {
        let indices = targeting(pairs, machine);
        for index in &indices {
            is_used[*index] = true;
        }
        if seen.insert((shape(machine), talos_version(machine), indices.clone())) {
            cases.push((machine, indices));
        }
    }
    for example in examples {
        let all = targeting(pairs, example);
        let mut common = all.clone();
        common.retain(|it| !is_plain || pairs[*it].before.is_none());
        for (index, pair) in pairs.iter().enumerate() {
            let role = pair.target.as_ref().and_then(|it| it.role);
            let is_open = !is_used[index] && pair.before.is_some() && !common.contains(&index);
            if is_open && role.is_none_or(|it| Some(it) == example.spec.role) {
                cases.push((example, [common.as_slice(), &[index]].concat()));
            }
        }
        if machines.iter().all(|it| it.spec.role != example.spec.role) {
            cases.push((example, all));
        }
    }
    cases
}

impl Prover {
    pub fn new(cluster: &TalosCluster, from: &str, machines: &[TalosMachine]) -> Self {
        let clusters = [from, CONTRACT].map(|contract| {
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
        }
    }

    /// Renders a machine under the old contract.
    pub fn before(&self, machine: &TalosMachine, pairs: &[&Pair]) -> Result<Config, RenderError> {
        self.render(machine, pairs, false)
    }

    /// Renders it under the new one.
    pub fn after(&self, machine: &TalosMachine, pairs: &[&Pair]) -> Result<Config, RenderError> {
        self.render(machine, pairs, true)
    }

    /// Proves that a machine keeps its settings with these patches. Returns the settings that the contract itself changes.
    pub fn prove(
        &self,
        machine: &TalosMachine,
        pairs: &[Pair],
        indices: &[usize],
    ) -> Result<BTreeSet<String>, Failure> {
        let (mut own, added): (Vec<usize>, Vec<usize>) =
            indices.iter().partition(|it| pairs[**it].before.is_some());
        own.sort_by_key(|it| &pairs[*it].rank);
        let compare = |count: usize| {
            let chosen = added.iter().chain(&own[..count]);
            self.compare(machine, &chosen.map(|it| &pairs[*it]).collect::<Vec<_>>())
        };
        compare(own.len()).map_err(|text| {
            let counts: Vec<_> = (0..own.len()).collect();
            // Some patches are right only together with later ones, so another failure on the way means nothing.
            let needed =
                counts.partition_point(|count| compare(*count).err().as_ref() != Some(&text));
            Failure {
                patch: own[..needed].last().copied(),
                text,
            }
        })
    }

    /// Returns the sections that Talos does not apply at once on a machine, as the diff judges them.
    pub fn delayed(
        &self,
        machine: &TalosMachine,
        pairs: &[Pair],
        indices: &[usize],
    ) -> BTreeSet<(Effect, String)> {
        // The example of a role without machines reboots nothing.
        if self.has_machines && machine.name_any().is_empty() {
            return BTreeSet::new();
        }
        let chosen: Vec<_> = indices.iter().map(|index| &pairs[*index]).collect();
        // The proof refuses a machine that cannot be rendered.
        let Ok([before, after]) = self.both(machine, &chosen) else {
            return BTreeSet::new();
        };
        // An older Talos must be upgraded first.
        let runs = talos_version(machine).unwrap_or(&self.clusters[0].spec.talos_version);
        let runs = if Minor::of(runs) < Minor::of_release(CONTRACT) {
            format!("{CONTRACT}.0")
        } else {
            runs.to_owned()
        };
        let mut upgraded = machine.clone();
        upgraded.status.get_or_insert_default().talos_version = Some(runs);
        let differences = assessment::shown(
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

    fn compare(&self, machine: &TalosMachine, pairs: &[&Pair]) -> Result<BTreeSet<String>, String> {
        let [before, after] = self.both(machine, pairs)?;
        if let Some(problem) = new_problem(&before, &after) {
            return Err(format!("under contract {CONTRACT}, {problem}. {BY_HAND}"));
        }
        let [old, new] = [&before, &after].map(settings);
        let mut changed = differing(&old, &new);
        // Only machines that run have a name to keep, so only they get a patch for it.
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
        let mut added = pairs.to_vec();
        added.retain(|it| it.before.is_none());
        let [old_base, new_base] = self.both(machine, &added)?.each_ref().map(settings);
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
        if let Some(refusal) = patched.iter().find_map(|key| without_form(key, &old)) {
            return Err(refusal);
        }
        Err(format!(
            "these settings would change: {}. Put what belongs together into one patch, and delete single keys instead of whole maps. Or write the \
             patch in the new format by hand, and if it is a TalosConfigPatch, set its spec.contract: {CONTRACT}",
            listed(&patched)
        ))
    }

    fn both(&self, machine: &TalosMachine, pairs: &[&Pair]) -> Result<[Config; 2], String> {
        let before = self.before(machine, pairs);
        let before =
            before.map_err(|it| format!("it fails under the old contract: {}", cause(&it)))?;
        let after = self.after(machine, pairs);
        let after =
            after.map_err(|it| format!("it fails under contract {CONTRACT}: {}", cause(&it)))?;
        Ok([before, after])
    }

    fn render(
        &self,
        machine: &TalosMachine,
        pairs: &[&Pair],
        is_after: bool,
    ) -> Result<Config, RenderError> {
        let patches = pairs.iter().filter_map(|pair| {
            let patch = match machine.spec.role {
                _ if !is_after => pair.before.as_ref()?,
                Some(MachineRole::ControlPlane) => &pair.after,
                _ => &pair.after_for_workers,
            };
            Some(RankedPatch {
                priority: pair.rank.0,
                name: &pair.rank.1,
                patch,
            })
        });
        render(&Input {
            cluster: &self.clusters[usize::from(is_after)],
            machine: &machine.spec,
            secrets: &self.secrets,
            running: Running {
                kubernetes: version(machine),
                config: None,
            },
            volumes: &[],
            patches: &patches.collect::<Vec<_>>(),
        })
    }
}

/// Returns the refusal for a changed setting that the new format cannot express.
fn without_form(key: &str, old: &Settings) -> Option<String> {
    TABLE.iter().find_map(|(path, fate)| {
        let why = match fate {
            Fate::Implied(_, only, remedy) if *path == key => table::always(*only, remedy),
            Fate::Moves(document, "image") if key == format!("{document}: image") && !old.contains_key(key) => {
                "is deleted, which means the version of Kubernetes that Talos has by default; name the image that runs, or if that has the cluster's version, remove the deletion".to_owned()
            }
            _ => return None,
        };
        Some(table::refusal(path, &why))
    })
}

fn cause(error: &RenderError) -> String {
    match error {
        RenderError::Patch { error, .. } => error.without_names(),
        other => other.to_string(),
    }
}

/// The remedy of a problem may name a field that the old format lacks.
const BY_HAND: &str = "To set a field of a new document, move these settings by hand into a patch of their own in the new format, and migrate the \
                       files again. Commit both changes together";

/// Returns why Talos would reject the new configuration. A wrong value that has only moved is no new problem.
fn new_problem(before: &Config, after: &Config) -> Option<String> {
    let mut found = findings(after);
    found.retain(|it| it.weight >= Weight::Incomplete);
    let known = found.first().map(|_| findings(before))?;
    let was_invalid = known.iter().any(|it| it.weight == Weight::Invalid);
    found.retain(|it| !known.contains(it) && (it.weight != Weight::Invalid || !was_invalid));
    found.into_iter().next().map(|it| it.text)
}
