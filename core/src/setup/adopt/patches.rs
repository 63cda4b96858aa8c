//! Groups the settings of adopted machines into patches. Each setting is written once: for the
//! cluster, for a role, for a list of machines, or in the patch of one machine.

use super::secrecy::{Reason, SecretText};
use super::topics::{self, DELETIONS, LINKS, Reach, Topic};
use super::{Described, Input};
use crate::config::credential::Credential;
use ichor_crds::{
    ADOPTED, LocalReference, MachineRole, MachineTarget, PatchSecretRef, TalosCluster,
    TalosConfigPatch, TalosConfigPatchSpec, TalosMachine, node_name,
};
use ichor_machineconfig::{Setting, patch_text};
use kube::ResourceExt;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt;

/// The lowest priority of derived patches. A patch that the user adds later has priority 0 by
/// default, and so overrides them.
const FIRST_PRIORITY: i32 = -100;
/// The highest priority that the CRD allows.
pub(super) const PRIORITY_MAX: i32 = 1000;
/// Maximum size of a patch in bytes, whether its text is inline or in a Secret.
pub(super) const TEXT_MAX: usize = 512 << 10;
/// Maximum number of machines in a target.
const TARGET_MAX: usize = 256;

/// A patch that the adoption creates. `Debug` shows only its name, because its text may be secret.
#[derive(Clone)]
pub struct Derived {
    /// The object to store.
    pub object: TalosConfigPatch,
    /// The text for the Secret that the object names.
    pub secret: Option<SecretText>,
    /// The paths of the patch's settings.
    pub paths: Vec<String>,
    /// The names of the planned TalosMachines that get the patch.
    pub machines: Vec<String>,
}

impl Derived {
    /// Returns the object with its text inline, even if the text belongs in a Secret. A render
    /// needs this form.
    pub(super) fn with_text(&self) -> TalosConfigPatch {
        let mut object = self.object.clone();
        if let Some(secret) = &self.secret {
            object.spec.patch.clone_from(&secret.text);
        }
        object
    }
}

impl fmt::Debug for Derived {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Derived({})", self.object.name_any())
    }
}

/// The machines that a patch applies to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Scope {
    Cluster,
    ControlPlanes,
    Workers,
    /// A list of machines, as indexes into the machines that are being adopted.
    Machines(Vec<usize>),
}

impl Scope {
    /// Returns `spec.target` for a patch with this scope. `machines` are the names of the
    /// TalosMachines in the scope.
    pub(super) fn target(&self, machines: &[String]) -> Option<MachineTarget> {
        let (role, machines) = match self {
            Self::Cluster => return None,
            Self::ControlPlanes => (Some(MachineRole::ControlPlane), Vec::new()),
            Self::Workers => (Some(MachineRole::Worker), Vec::new()),
            Self::Machines(_) => (None, machines.to_vec()),
        };
        Some(MachineTarget {
            role,
            machines,
            selector: None,
        })
    }
}

/// The indexes of the machines of each role, in ascending order. With the empty default, no patch
/// targets a role or the whole cluster.
#[derive(Default)]
pub(super) struct Roles {
    control_planes: Vec<usize>,
    workers: Vec<usize>,
}

impl Roles {
    /// Groups the machines of a cluster, given the role of each.
    pub(super) fn of(roles: impl Iterator<Item = MachineRole>) -> Self {
        let mut grouped = Self::default();
        for (index, role) in roles.enumerate() {
            match role {
                MachineRole::ControlPlane => grouped.control_planes.push(index),
                MachineRole::Worker => grouped.workers.push(index),
            }
        }
        grouped
    }
}

/// Identifies a patch: settings with the same key share a patch. Keys sort in the order in which
/// their patches are applied.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    /// The offset of the priority. Shared deletions come first, because Talos rejects some settings
    /// while a default document exists. Then follow the patches for the cluster, for a role, for a
    /// list of machines, and for one machine.
    level: i32,
    scope: Scope,
    /// The name of the topic. It is empty for the patch of a single machine, which holds all
    /// topics.
    topic: String,
    is_secret: bool,
}

/// Moves the settings out of `described` into patches, and returns the patches. `kept` are the
/// patches that exist already. Unless `covers_whole_cluster` is set, the cluster has other machines
/// that must not get these settings, so every patch lists its machines by name.
pub(super) fn group_settings(
    input: &Input<'_>,
    kept: &[&TalosConfigPatch],
    described: &mut [Described<'_>],
    covers_whole_cluster: bool,
) -> Vec<Derived> {
    // Each unit of settings, with the indexes of the machines that have it. A unit is a single
    // setting, or all link settings of a machine.
    let mut machines_by_unit: HashMap<Vec<Setting>, Vec<usize>> = HashMap::new();
    for (index, machine) in described.iter_mut().enumerate() {
        let settings = std::mem::take(&mut machine.settings).into_iter();
        let (links, others): (Vec<_>, Vec<_>) =
            settings.partition(|setting| topics::of(setting).name == LINKS);
        for unit in others
            .into_iter()
            .map(|setting| vec![setting])
            .chain([links])
        {
            machines_by_unit.entry(unit).or_default().push(index);
        }
    }
    let roles = if covers_whole_cluster {
        Roles::of(described.iter().map(|machine| machine.member.role()))
    } else {
        Roles::default()
    };
    let mut groups: BTreeMap<Key, (Vec<usize>, Vec<Setting>)> = BTreeMap::new();
    let deletions: Vec<Setting> = machines_by_unit
        .keys()
        .flatten()
        .filter(|setting| setting.is_deletion())
        .cloned()
        .collect();
    for (unit, machines) in machines_by_unit {
        let Some(Topic {
            name: topic,
            mut reach,
        }) = unit.first().map(topics::of)
        else {
            continue;
        };
        // A setting may replace a deleted default in another form, and Talos rejects both forms
        // together. So the setting must not reach a new machine that the deletion does not reach.
        for deletion in &deletions {
            if unit
                .iter()
                .any(|setting| !setting.is_deletion() && setting.is_other_form_of(deletion))
            {
                reach = reach.min(topics::of(deletion).reach);
            }
        }
        let is_secret = unit.iter().any(Setting::may_be_secret);
        for (scope, machines) in scopes(&machines, reach, &roles) {
            // See `Key::level` for the order of the levels.
            let (level, topic) = match &scope {
                Scope::Machines(list) if list.len() == 1 => (4, String::new()),
                _ if topic == DELETIONS => (0, topic.clone()),
                Scope::Cluster => (1, topic.clone()),
                Scope::ControlPlanes | Scope::Workers => (2, topic.clone()),
                Scope::Machines(_) => (3, topic.clone()),
            };
            let key = Key {
                level,
                scope,
                topic,
                is_secret,
            };
            let (_, settings) = groups.entry(key).or_insert((machines, Vec::new()));
            settings.extend_from_slice(&unit);
        }
    }
    let mut builder = PatchBuilder {
        input,
        described,
        first_priority: next_priority(input, kept).unwrap_or(FIRST_PRIORITY),
        names: kept.iter().map(|patch| patch.name_any()).collect(),
    };
    groups
        .into_iter()
        .map(|(key, (machines, settings))| builder.patch(&key, &machines, settings))
        .collect()
}

/// Returns a priority above all of the cluster's `kept` patches, or `None` if there are none.
pub(super) fn next_priority(input: &Input<'_>, kept: &[&TalosConfigPatch]) -> Option<i32> {
    kept.iter()
        .filter(|patch| patch.spec.cluster_ref.name == input.cluster)
        .map(|patch| patch.spec.priority + 1)
        .max()
}

/// Returns the widest scopes that `reach` allows and that together cover exactly `machines`, each
/// with its machines. `machines` must be sorted.
pub(super) fn scopes(machines: &[usize], reach: Reach, roles: &Roles) -> Vec<(Scope, Vec<usize>)> {
    let Roles {
        control_planes,
        workers,
    } = roles;
    let is_included = |index: &usize| machines.binary_search(index).is_ok();
    // Whether a patch may target a role: all its machines have the setting, and enough machines
    // have it to assume that it is not specific to them.
    let covers = |role: &[usize]| {
        let min_machines = match reach {
            Reach::Own => usize::MAX,
            Reach::Hardware => 2,
            Reach::Role | Reach::Cluster => 1,
        };
        role.len().max(machines.len()) >= min_machines
            && !role.is_empty()
            && role.len() <= machines.len()
            && role.iter().all(is_included)
    };
    let includes_future_workers = workers.is_empty() && reach == Reach::Cluster;
    if covers(control_planes) && (covers(workers) || includes_future_workers) {
        return vec![(Scope::Cluster, machines.to_vec())];
    }
    let mut scopes = Vec::new();
    let mut rest = machines.to_vec();
    for (scope, role) in [
        (Scope::ControlPlanes, control_planes),
        (Scope::Workers, workers),
    ] {
        if covers(role) {
            rest.retain(|index| role.binary_search(index).is_err());
            scopes.push((scope, role.clone()));
        }
    }
    let lists = rest.chunks(TARGET_MAX);
    scopes.extend(lists.map(|chunk| (Scope::Machines(chunk.to_vec()), chunk.to_vec())));
    scopes
}

/// Builds the TalosConfigPatch objects, and gives each a unique name.
struct PatchBuilder<'a> {
    input: &'a Input<'a>,
    described: &'a [Described<'a>],
    /// The lowest priority of a new patch. It is above the priorities of the stored patches,
    /// because the new settings were derived from the result of those patches.
    first_priority: i32,
    /// The patch names that are taken.
    names: HashSet<String>,
}

impl PatchBuilder<'_> {
    fn patch(&mut self, key: &Key, machines: &[usize], mut settings: Vec<Setting>) -> Derived {
        settings.sort_by_cached_key(ToString::to_string);
        let name = self.reserve_patch_name(key, machines);
        let machines: Vec<_> = machines
            .iter()
            .filter_map(|index| self.described.get(*index))
            .map(|described| described.machine.name_any())
            .collect();
        let text = patch_text(&settings);
        let secrecy = settings.iter().find_map(Setting::secrecy);
        let reason = secrecy
            .map(Reason::Setting)
            .or_else(|| Credential::first_in(&text).map(Reason::Credential));
        let secret = reason.map(|reason| SecretText {
            text: text.clone(),
            reason,
        });
        let priority = (self.first_priority + key.level).min(PRIORITY_MAX);
        let text = secret.is_none().then_some(text);
        let object = new_patch(
            self.input,
            &name,
            key.scope.target(&machines),
            priority,
            text,
        );
        Derived {
            object,
            secret,
            paths: settings.iter().map(ToString::to_string).collect(),
            machines,
        }
    }

    /// Reserves the name for a patch, such as `prod-worker-kubelet` or `prod-node-1-secret`.
    fn reserve_patch_name(&mut self, key: &Key, machines: &[usize]) -> String {
        let cluster = self.input.cluster;
        let host = if key.topic.is_empty() {
            machines
                .iter()
                .find_map(|index| self.described.get(*index))
                .map(|described| host_word(&described.member.name, cluster))
        } else {
            None
        };
        let target = match key.scope {
            Scope::Cluster => host.as_deref(),
            Scope::ControlPlanes => Some("controlplane"),
            Scope::Workers => Some("worker"),
            Scope::Machines(_) => Some(host.as_deref().unwrap_or("some")),
        };
        let words = [
            Some(cluster),
            target,
            Some(key.topic.as_str()),
            key.is_secret.then_some("secret"),
        ];
        let words_present: Vec<_> = words
            .into_iter()
            .flatten()
            .filter(|word| !word.is_empty())
            .collect();
        reserve_name(&mut self.names, &words_present.join("-"))
    }
}

/// Turns the host name or address of a machine into a word for the name of its patch. A leading
/// cluster name is removed, because the name of the patch already starts with it.
fn host_word(name: &str, cluster: &str) -> String {
    let dashed = if name.parse::<std::net::IpAddr>().is_ok() {
        name.replace(['.', ':'], "-")
    } else {
        name.to_owned()
    };
    let host = node_name(&dashed).unwrap_or_default();
    host.strip_prefix(cluster)
        .and_then(|rest| rest.strip_prefix('-'))
        .unwrap_or(&host)
        .to_owned()
}

/// Reserves `plain` in `names` and returns it. If the name is taken, a number is appended.
pub(super) fn reserve_name(names: &mut HashSet<String>, plain: &str) -> String {
    let mut name = plain.to_owned();
    let mut number = 1;
    while !names.insert(name.clone()) {
        number += 1;
        name = format!("{plain}-{number}");
    }
    name
}

/// Builds a TalosConfigPatch with the label of an adoption. Without a `text`, the patch refers to a
/// Secret of the same name.
pub(super) fn new_patch(
    input: &Input<'_>,
    name: &str,
    target: Option<MachineTarget>,
    priority: i32,
    text: Option<String>,
) -> TalosConfigPatch {
    let spec = TalosConfigPatchSpec {
        cluster_ref: LocalReference::new(input.cluster),
        target,
        priority,
        contract: None,
        secret_ref: text.is_none().then(|| PatchSecretRef::new(name)),
        patch: text.unwrap_or_default(),
    };
    let mut object = TalosConfigPatch::new(name, spec);
    object.metadata.namespace = Some(input.namespace.to_owned());
    let label = (ADOPTED.to_owned(), input.cluster.to_owned());
    object.labels_mut().extend([label]);
    object
}

/// Returns the patches of each machine, by the name of its TalosMachine.
pub(super) fn by_machine(patches: &[Derived]) -> HashMap<String, Vec<&Derived>> {
    let mut all: HashMap<_, Vec<_>> = HashMap::new();
    for patch in patches {
        for machine in &patch.machines {
            all.entry(machine.clone()).or_default().push(patch);
        }
    }
    all
}

/// Returns a patch for a trial render of one machine. It is applied after all other patches, and is
/// never stored.
pub(super) fn trial_patch(
    cluster: &TalosCluster,
    machine: &TalosMachine,
    text: String,
) -> TalosConfigPatch {
    let spec = TalosConfigPatchSpec {
        cluster_ref: LocalReference::new(cluster.name_any()),
        target: Some(MachineTarget {
            machines: vec![machine.name_any()],
            ..MachineTarget::default()
        }),
        priority: i32::MAX,
        contract: None,
        patch: text,
        secret_ref: None,
    };
    TalosConfigPatch::new("with its settings", spec)
}
