//! Renders machines under both contracts, and compares their settings.

use super::effective::{ISSUER, Settings, settings};
use super::table::CONTRACT;
use crate::config::target::includes;
use crate::support::text::listed;
use ichor_crds::{MachineRole, TalosCluster, TalosConfigPatch, TalosMachine};
use ichor_machineconfig::{
    Config, Input, Patch, RankedPatch, RenderError, Running, Secrets, Weight, findings, render,
};
use kube::ResourceExt as _;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

/// A patch in both formats.
pub(super) struct Pair<'a> {
    pub object: &'a TalosConfigPatch,
    /// `None` if the move adds the patch.
    pub before: Option<Patch>,
    pub after: Patch,
    pub after_for_workers: Patch,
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

/// Returns a machine that has nothing but a role.
pub(super) fn example(role: MachineRole) -> Option<TalosMachine> {
    let spec = json!({"approval": "Approved", "role": role, "identity": {"uuid": ""}, "install": {"disk": "/dev/sda"}});
    Some(TalosMachine::new("", serde_json::from_value(spec).ok()?))
}

/// Returns the indices of the patches that a machine gets.
pub(super) fn targeting(pairs: &[Pair<'_>], machine: &TalosMachine) -> Vec<usize> {
    let indices = 0..pairs.len();
    let indices = indices.filter(|it| includes(pairs[*it].object.spec.target.as_ref(), machine));
    indices.collect()
}

impl Prover {
    pub fn new(cluster: &TalosCluster, from: &str) -> Self {
        let clusters = [from, CONTRACT].map(|contract| {
            let mut cluster = cluster.clone();
            cluster.spec.version_contract = Some(contract.to_owned());
            // Only the new contract can have a partition for etcd.
            cluster.spec.control_plane = None;
            cluster
        });
        let secrets = Secrets::placeholders("sample");
        Self { clusters, secrets }
    }

    /// Renders a machine under the old contract, without patches.
    pub fn unpatched(&self, machine: &TalosMachine) -> Result<Config, RenderError> {
        self.render(machine, &[], false)
    }

    /// Proves that a machine keeps its settings with these patches. Returns the settings that the contract itself changes.
    pub fn prove(
        &self,
        machine: &TalosMachine,
        pairs: &[Pair<'_>],
        indices: &[usize],
    ) -> Result<BTreeSet<String>, Failure> {
        let (mut own, added): (Vec<usize>, Vec<usize>) =
            indices.iter().partition(|it| pairs[**it].before.is_some());
        own.sort_by_key(|it| rank(&pairs[*it]));
        let compare = |count: usize| {
            let chosen = added.iter().chain(&own[..count]);
            self.compare(machine, &chosen.map(|it| &pairs[*it]).collect::<Vec<_>>())
        };
        compare(own.len()).map_err(|text| {
            let counts: Vec<_> = (0..own.len()).collect();
            let needed = counts.partition_point(|count| compare(*count).is_ok());
            Failure {
                patch: own[..needed].last().copied(),
                text: compare(needed).err().unwrap_or(text),
            }
        })
    }

    fn compare(
        &self,
        machine: &TalosMachine,
        pairs: &[&Pair<'_>],
    ) -> Result<BTreeSet<String>, String> {
        let [before, after] = self.both(machine, pairs)?;
        if let Some(problem) = new_problem(&before, &after) {
            return Err(format!("under contract {CONTRACT}, {problem}. {BY_HAND}"));
        }
        let [old, new] = [&before, &after].map(settings);
        let changed = differing(&old, &new);
        if changed.is_empty() {
            return Ok(changed);
        }
        let mut added = pairs.to_vec();
        added.retain(|it| it.before.is_none());
        let [old_base, new_base] = self.both(machine, &added)?.each_ref().map(settings);
        let is_patched = |key: &&String| {
            old.get(*key) != old_base.get(*key) || new.get(*key) != new_base.get(*key)
        };
        let patched: Vec<_> = changed.iter().filter(is_patched).cloned().collect();
        if changed.contains(ISSUER) {
            return Err("the issuer of service account tokens would change; set the endpoint in spec.endpoint of the TalosCluster or with talosctl gen config, not in a patch".to_owned());
        }
        if patched.is_empty() {
            return Ok(changed);
        }
        Err(format!(
            "these settings would change: {}. Put what belongs together into one patch, and set or delete single fields instead of whole sections",
            listed(&patched)
        ))
    }

    fn both(&self, machine: &TalosMachine, pairs: &[&Pair<'_>]) -> Result<[Config; 2], String> {
        let before = self.render(machine, pairs, false);
        let before =
            before.map_err(|it| format!("it fails under the old contract: {}", cause(&it)))?;
        let after = self.render(machine, pairs, true);
        let after =
            after.map_err(|it| format!("it fails under contract {CONTRACT}: {}", cause(&it)))?;
        Ok([before, after])
    }

    fn render(
        &self,
        machine: &TalosMachine,
        pairs: &[&Pair<'_>],
        is_after: bool,
    ) -> Result<Config, RenderError> {
        let patches = pairs.iter().filter_map(|pair| {
            let patch = match machine.spec.role {
                _ if !is_after => pair.before.as_ref()?,
                Some(MachineRole::ControlPlane) => &pair.after,
                _ => &pair.after_for_workers,
            };
            let (priority, name) = rank(pair);
            Some(RankedPatch {
                priority,
                name,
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

fn rank<'a>(pair: &Pair<'a>) -> (i32, &'a str) {
    let name = pair.object.metadata.name.as_deref();
    (pair.object.spec.priority, name.unwrap_or_default())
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

fn differing(old: &Settings, new: &Settings) -> BTreeSet<String> {
    if old == new {
        return BTreeSet::new();
    }
    let keys = old.keys().chain(new.keys());
    let keys = keys.filter(|key| old.get(*key) != new.get(*key));
    keys.cloned().collect()
}
