//! Distributes the settings of machines over patches. A setting is written once: for the cluster, for a role, for a list of machines, or in
//! the patch of one machine.

use super::secrecy::{Reason, SecretText};
use super::topics::{self, ABSENT, LINKS, Reach};
use super::{Described, Input};
use ichor_crds::{
    ADOPTED, LocalReference, MachineRole, MachineTarget, PatchSecretRef, TalosCluster,
    TalosConfigPatch, TalosConfigPatchSpec, TalosMachine, node_name,
};
use ichor_machineconfig::{Setting, patch_text};
use kube::ResourceExt;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt;

/// The priority of the first patches. Those that a person adds later have 0 by default, and override them.
const FIRST_PRIORITY: i32 = -100;
/// The highest priority in the CRD.
pub(super) const PRIORITY_MAX: i32 = 1000;
/// Maximum size of a patch in bytes, also in a Secret.
pub(super) const TEXT_MAX: usize = 512 << 10;
/// Maximum number of machines in a target.
const TARGET_MAX: usize = 256;

/// A patch of a plan. `Debug` shows only its name.
#[derive(Clone)]
pub struct Derived {
    /// The object to store.
    pub object: TalosConfigPatch,
    /// The text for the Secret that the object names.
    pub secret: Option<SecretText>,
    /// Its settings, without their values.
    pub paths: Vec<String>,
    /// The object names of the planned machines that get it.
    pub machines: Vec<String>,
}

impl Derived {
    /// Returns the object as a render needs it.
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

/// The machines that a patch is for, as indexes of the described ones.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Scope {
    Cluster,
    ControlPlanes,
    Workers,
    Machines(Vec<usize>),
}

impl Scope {
    /// Returns the target for the scope, whose machines have these object names.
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

/// What distinguishes patches, in the order in which they are applied. Deletions come first, because Talos rejects some settings while a
/// default document exists.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    level: i32,
    scope: Scope,
    /// Empty for the patch of one machine.
    topic: String,
    is_secret: bool,
}

/// Takes the settings out of `described`, and returns the patches that have them. Without `is_whole`, the cluster has other machines, which
/// must not get them.
pub(super) fn share(
    input: &Input<'_>,
    kept: &[&TalosConfigPatch],
    described: &mut [Described<'_>],
    is_whole: bool,
) -> Vec<Derived> {
    let mut owners: HashMap<Vec<Setting>, Vec<usize>> = HashMap::new();
    for (index, one) in described.iter_mut().enumerate() {
        let settings = std::mem::take(&mut one.settings).into_iter();
        let (links, others): (Vec<_>, Vec<_>) = settings.partition(|it| topics::of(it).0 == LINKS);
        for unit in others.into_iter().map(|it| vec![it]).chain([links]) {
            owners.entry(unit).or_default().push(index);
        }
    }
    let of_role = |role| -> Vec<usize> {
        let all = described.iter().enumerate();
        let all = all.filter(|(_, it)| is_whole && it.member.role() == role);
        all.map(|(index, _)| index).collect()
    };
    let roles = [MachineRole::ControlPlane, MachineRole::Worker].map(of_role);
    let mut groups: BTreeMap<Key, (Vec<usize>, Vec<Setting>)> = BTreeMap::new();
    let deletions: Vec<Setting> = owners
        .keys()
        .flatten()
        .filter(|setting| setting.is_deletion())
        .cloned()
        .collect();
    for (unit, machines) in owners {
        let Some((topic, mut reach)) = unit.first().map(topics::of) else {
            continue;
        };
        // A new machine that keeps a default must not get its other form.
        for deletion in &deletions {
            if unit
                .iter()
                .any(|setting| !setting.is_deletion() && setting.is_other_form_of(deletion))
            {
                reach = reach.min(topics::of(deletion).1);
            }
        }
        let is_secret = unit.iter().any(Setting::may_be_secret);
        for (scope, machines) in scopes(&machines, reach, &roles) {
            let (level, topic) = match &scope {
                Scope::Machines(list) if list.len() == 1 => (4, String::new()),
                _ if topic == ABSENT => (0, topic.clone()),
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
            let group = groups.entry(key).or_insert((machines, Vec::new()));
            group.1.extend_from_slice(&unit);
        }
    }
    let mut writer = Writer {
        input,
        described,
        first: next_priority(input, kept).unwrap_or(FIRST_PRIORITY),
        names: kept.iter().map(|it| it.name_any()).collect(),
    };
    let groups = groups.into_iter();
    groups
        .map(|(key, (machines, settings))| writer.patch(&key, &machines, settings))
        .collect()
}

/// Returns the priority after those of the cluster's patches that stay.
pub(super) fn next_priority(input: &Input<'_>, kept: &[&TalosConfigPatch]) -> Option<i32> {
    let own = kept.iter().map(|it| &it.spec);
    let own = own.filter(|it| it.cluster_ref.name == input.cluster);
    own.map(|it| it.priority + 1).max()
}

/// Returns the scopes that cover exactly these machines, each with its machines.
pub(super) fn scopes(
    machines: &[usize],
    reach: Reach,
    [control_planes, workers]: &[Vec<usize>; 2],
) -> Vec<(Scope, Vec<usize>)> {
    let has = |index: &usize| machines.binary_search(index).is_ok();
    let covers = |role: &[usize]| {
        let needed = match reach {
            Reach::Own => usize::MAX,
            Reach::Hardware => 2,
            Reach::Role | Reach::Cluster => 1,
        };
        role.len().max(machines.len()) >= needed
            && !role.is_empty()
            && role.len() <= machines.len()
            && role.iter().all(has)
    };
    let is_general = workers.is_empty() && reach == Reach::Cluster;
    if covers(control_planes) && (covers(workers) || is_general) {
        return vec![(Scope::Cluster, machines.to_vec())];
    }
    let (mut scopes, mut rest) = (Vec::new(), machines.to_vec());
    for (scope, role) in [
        (Scope::ControlPlanes, control_planes),
        (Scope::Workers, workers),
    ] {
        if covers(role) {
            rest.retain(|it| role.binary_search(it).is_err());
            scopes.push((scope, role.clone()));
        }
    }
    let lists = rest.chunks(TARGET_MAX);
    scopes.extend(lists.map(|it| (Scope::Machines(it.to_vec()), it.to_vec())));
    scopes
}

/// Builds the objects.
struct Writer<'a> {
    input: &'a Input<'a>,
    described: &'a [Described<'a>],
    /// The lowest priority. It is above those of the stored patches, because the settings were derived from their result.
    first: i32,
    /// The names that are taken.
    names: HashSet<String>,
}

impl Writer<'_> {
    fn patch(&mut self, key: &Key, machines: &[usize], mut settings: Vec<Setting>) -> Derived {
        settings.sort_by_cached_key(ToString::to_string);
        let (described, input) = (self.described, self.input);
        let machines = machines.iter().filter_map(|it| described.get(*it));
        let host = machines.clone().next().map(|it| &it.member.name);
        let machines: Vec<_> = machines.map(|it| it.machine.name_any()).collect();
        let (listed, word) = match key.scope {
            Scope::Cluster => (false, None),
            Scope::ControlPlanes => (false, Some("controlplane")),
            Scope::Workers => (false, Some("worker")),
            Scope::Machines(_) => (true, None),
        };
        let host = host.filter(|_| key.topic.is_empty()).map(|name| {
            let is_address = name.parse::<std::net::IpAddr>().is_ok();
            let dashed = is_address.then(|| name.replace(['.', ':'], "-"));
            node_name(dashed.as_ref().unwrap_or(name)).unwrap_or_default()
        });
        let host = host.as_deref().map(|it| {
            let rest = it.strip_prefix(input.cluster);
            rest.and_then(|it| it.strip_prefix('-')).unwrap_or(it)
        });
        let is_group = listed && host.is_none();
        let name = self.name(&[
            Some(input.cluster),
            word.or(host).or(is_group.then_some("some")),
            Some(&key.topic),
            key.is_secret.then_some("secret"),
        ]);
        let text = patch_text(&settings);
        let secrecy = settings.iter().find_map(Setting::secrecy);
        let secret = secrecy.map(|secrecy| SecretText {
            text: text.clone(),
            reason: Reason::Setting(secrecy),
        });
        let priority = (self.first + key.level).min(PRIORITY_MAX);
        let text = secret.is_none().then_some(text);
        let object = object(input, &name, key.scope.target(&machines), priority, text);
        Derived {
            object,
            secret,
            paths: settings.iter().map(ToString::to_string).collect(),
            machines,
        }
    }

    /// Joins the words, and adds a number if the name is taken.
    fn name(&mut self, words: &[Option<&str>]) -> String {
        let words = words.iter().flatten().filter(|it| !it.is_empty());
        let plain = words.copied().collect::<Vec<_>>().join("-");
        free_name(&mut self.names, &plain)
    }
}

/// Takes a name, with a number if it is taken.
pub(super) fn free_name(names: &mut HashSet<String>, plain: &str) -> String {
    let (mut name, mut number) = (plain.to_owned(), 1);
    while !names.insert(name.clone()) {
        number += 1;
        name = format!("{plain}-{number}");
    }
    name
}

/// Makes an adopted patch. Without a text, it refers to the Secret with its name.
pub(super) fn object(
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

/// Returns the patches of each machine, by the name of its object.
pub(super) fn by_machine(patches: &[Derived]) -> HashMap<String, Vec<&Derived>> {
    let mut all: HashMap<_, Vec<_>> = HashMap::new();
    for patch in patches {
        for machine in &patch.machines {
            all.entry(machine.clone()).or_default().push(patch);
        }
    }
    all
}

/// Returns a patch for one machine that is applied after all others.
pub(super) fn trial(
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
