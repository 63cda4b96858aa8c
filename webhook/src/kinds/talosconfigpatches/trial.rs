//! Tests a patch: it must be valid and apply to a sample configuration of the cluster. It may not change any CA,
//! accepted CA, token, cluster ID or secret, encryption secret, service account key or Talos API access grant
//! [patches-keep-trust], nor a network or host name, which the specs of Ichor set [patches-keep-specs].

use crate::field::FieldError;
use crate::target::{Overlap, Target};
use ichor_crds::{
    MachineRole, TalosClusterSpec, TalosConfigPatch, TalosConfigPatchSpec, kubelet_may_set,
};
use ichor_machineconfig::{CONTRACTS, Error, NodeChanges, Patch, Protected, Rejection, Trial};
use std::cell::OnceCell;

type Snapshot = crate::request::Snapshot<TalosConfigPatch>;

/// A problem of a patch, with the role of the affected machines. Texts contain fields and lines, but no values, which
/// may be secret.
#[derive(Debug, PartialEq, Eq)]
enum Defect {
    Unreadable(String),
    NoSample(String),
    DoesNotApply(&'static str, String),
    Protected(&'static str, &'static Protected),
    /// Talos would reject the configuration, or Kubernetes the labels in it.
    Rejected(String),
}

/// The roles of machines, with their names in messages.
const ROLES: [(&str, MachineRole); 2] = [
    ("control plane", MachineRole::ControlPlane),
    ("worker", MachineRole::Worker),
];

/// Maximum size of the earlier patches in a trial, in bytes.
const EARLIER_MAX: usize = 256 << 10;

/// A parsed patch. It is parsed once for several trials, because parsing the largest patch takes longer than a trial.
struct Candidate<'a> {
    patch: Result<Patch, Error>,
    /// The role of the targeted machines; `None` for both.
    role: Option<MachineRole>,
    /// The patches that a targeted machine may get before this one, in their order. Few trials require to parse them.
    earlier: Vec<(&'a TalosConfigPatchSpec, OnceCell<Option<Patch>>)>,
}

impl<'a> Candidate<'a> {
    fn read(spec: &TalosConfigPatchSpec) -> Self {
        Self {
            patch: Patch::parse(&spec.patch),
            role: role_of(spec),
            earlier: Vec::new(),
        }
    }

    /// Reads the new or the stored spec of a request.
    fn of_request(snapshot: &'a Snapshot, spec: &TalosConfigPatchSpec) -> Self {
        let (name, target) = (
            snapshot.facts.name.as_str(),
            Target::of(spec.target.as_ref()),
        );
        let stored = snapshot.findings.sources.patches.iter();
        let stored = stored.filter_map(|it| Some((it.metadata.name.as_deref()?, &it.spec)));
        let earlier = stored.filter(|(its, other)| {
            *its != name
                && other.cluster_ref == spec.cluster_ref
                && (other.priority, *its) < (spec.priority, name)
                && target.overlap(other.target.as_ref()) != Overlap::No
        });
        let mut earlier: Vec<_> = earlier.collect();
        earlier.sort_by_key(|(name, other)| (other.priority, *name));
        let mut bytes = 0;
        let earlier = earlier.into_iter().map_while(|(_, other)| {
            bytes += other.patch.len();
            (bytes <= EARLIER_MAX).then(|| (other, OnceCell::new()))
        });
        Self {
            earlier: earlier.collect(),
            ..Self::read(spec)
        }
    }

    fn earlier(&self, role: MachineRole) -> impl Iterator<Item = &Patch> {
        let earlier = self.earlier.iter();
        let earlier = earlier.filter(move |(spec, _)| role_of(spec).is_none_or(|it| it == role));
        earlier.filter_map(|(spec, parsed)| {
            parsed
                .get_or_init(|| Patch::parse(&spec.patch).ok())
                .as_ref()
        })
    }
}

fn role_of(spec: &TalosConfigPatchSpec) -> Option<MachineRole> {
    spec.target.as_ref().and_then(|target| target.role)
}

/// Validates the patch. If the cluster does not exist yet, its contract is unknown, so the patch is rejected only if it
/// is invalid with every contract. A reconciler that renders configurations must test the patch again with the contract
/// of the cluster [declare-in-any-order]. Returns the contract with which it is valid, if the request has a spec.
pub(super) fn patch(snapshot: &Snapshot) -> Result<Option<&str>, Vec<FieldError>> {
    let Some(spec) = snapshot.facts.spec() else {
        return Ok(None);
    };
    let new = Candidate::of_request(snapshot, spec);
    let old = snapshot.facts.old();
    let old = old.map(|old| Candidate::of_request(snapshot, old));
    let contract = contract(snapshot);
    let contracts = contract.as_ref().map_or(CONTRACTS, std::slice::from_ref);
    // The newest contract comes first: it accepts most patches, so its errors are the most useful ones.
    let mut reasons = None;
    for contract in contracts.iter().copied().rev() {
        let defects = new_defects(contract, &new, old.as_ref());
        if defects.is_empty() {
            return Ok(Some(contract));
        }
        reasons.get_or_insert(defects);
    }
    // A restored patch may build on one that follows. The controller tests it again.
    let may_pass = |it: &Defect| matches!(it, Defect::DoesNotApply(..) | Defect::Rejected(_));
    if snapshot.facts.is_restored && reasons.iter().flatten().all(may_pass) {
        return Ok(contracts.last().copied());
    }
    let errors = messages(&reasons.unwrap_or_default()).into_iter();
    let errors = errors.map(|text| FieldError::forbidden("spec.patch", text));
    Err(errors.collect())
}

/// Returns the defects that a change introduces. A stored patch that violates a newer rule may be updated without
/// fixing its old defects [old-defects-may-stay]. However, protected values that it already changes may not change
/// again.
fn new_defects(contract: &str, new: &Candidate<'_>, old: Option<&Candidate<'_>>) -> Vec<Defect> {
    let (mut defects, trials) = trial(contract, new);
    let Some(old) = old.filter(|_| !defects.is_empty()) else {
        return defects;
    };
    let (before, old_trials) = trial(contract, old);
    let both = trials.iter().flat_map(|(role, new)| {
        let old = old_trials.iter().filter(move |(it, _)| it == role);
        old.flat_map(move |(_, old)| {
            let fields = old.protected_changes(new).into_iter();
            fields.map(|field| Defect::Protected(role, field))
        })
    });
    let exchanged: Vec<Defect> = both.collect();
    defects.retain(|defect| {
        exchanged.contains(defect) || !before.iter().any(|old| defect.is_no_worse_than(old))
    });
    defects
}

/// Warns about defects that the stored patch already had.
pub(super) fn still_broken(snapshot: &Snapshot) -> Option<String> {
    let (spec, _) = snapshot.facts.change_of_spec()?;
    let defects = messages(&trial(contract(snapshot)?, &Candidate::of_request(snapshot, spec)).0);
    let first: String = defects.first()?.chars().take(180).collect();
    Some(format!(
        "the stored patch was already invalid and still is: {first}"
    ))
}

/// Tests the patch on the sample of each targeted role. Returns the defects, and the trials for the roles to which the
/// patch applies.
fn trial(contract: &str, candidate: &Candidate<'_>) -> (Vec<Defect>, Vec<(&'static str, Trial)>) {
    let patch = match &candidate.patch {
        Ok(patch) => patch,
        Err(error) => return (vec![Defect::Unreadable(error.to_string())], Vec::new()),
    };
    let (mut defects, mut trials) = (Vec::new(), Vec::new());
    for (name, role) in ROLES {
        if candidate.role.is_some_and(|only| only != role) {
            continue;
        }
        let Some(result) = patch.try_after(
            candidate.earlier(role),
            contract,
            role == MachineRole::ControlPlane,
        ) else {
            return (vec![Defect::NoSample(contract.to_owned())], Vec::new());
        };
        let trial = match result {
            Ok(trial) => trial,
            Err(error) => {
                let text = format!("contract {contract}: {error}");
                defects.push(Defect::DoesNotApply(name, text));
                continue;
            }
        };
        // A protected field may not be set at all, so the message does not suggest a document for it.
        let rejections = trial.rejections.iter().filter(|it| match it {
            Rejection::Both { field, .. } => {
                let mut protected = trial.protected.iter();
                !protected.any(|it| it.to_string() == *field)
            }
            Rejection::ControlPlaneOnly { .. } => true,
        });
        let rejections = rejections.map(|it| format!("contract {contract}: {it}"));
        for text in rejections.chain(rejected_by_kubernetes(role, &trial.node)) {
            let defect = Defect::Rejected(text);
            if !defects.contains(&defect) {
                defects.push(defect);
            }
        }
        let protected = trial.protected.iter();
        defects.extend(protected.map(|field| Defect::Protected(name, field)));
        trials.push((name, trial));
    }
    (defects, trials)
}

/// Why the Kubernetes Node of a machine would not get its labels. Talos sets labels and taints in one update, with the
/// identity of the kubelet on workers.
fn rejected_by_kubernetes(role: MachineRole, node: &NodeChanges) -> Vec<String> {
    let forbidden = |keys: &[String]| keys.iter().find(|key| !kubelet_may_set(key)).cloned();
    let mut reasons = Vec::new();
    if let Some(key) = forbidden(&node.kubelet_labels) {
        reasons.push(format!(
            "the kubelet may not set the label {key} with its argument node-labels, and may not start: remove the label and use kubectl label node"
        ));
    }
    if role == MachineRole::ControlPlane {
        return reasons;
    }
    if let Some(key) = forbidden(&node.labels) {
        reasons.push(format!(
            "a worker's kubelet may not set the label {key} (NodeRestriction) and would then set no labels at all: set spec.target.role to controlplane, or remove the label and use kubectl label node"
        ));
    }
    if let Some(key) = node.taints.first() {
        reasons.push(format!(
            "a running worker's kubelet may not set the taint {key} (NodeRestriction) and would then set no labels either: set spec.target.role to controlplane, or remove the taint and use kubectl taint node. For workers that have not joined yet, registerWithTaints in the configuration of the kubelet works, too"
        ));
    }
    reasons
}

/// The contract of the patch's cluster, if the cluster exists.
pub(super) fn contract(snapshot: &Snapshot) -> Option<&str> {
    let cluster = snapshot.findings.cluster.as_ref()?.found()?;
    Some(contract_of(&cluster.spec))
}

fn contract_of(cluster: &TalosClusterSpec) -> &str {
    let contract = &cluster.version_contract;
    contract.as_deref().unwrap_or(&cluster.talos_version)
}

/// The first defect that a stored patch has with the contract of `new` but not with that of `old`. A new cluster has no
/// old contract.
pub(crate) fn broken_by(
    patch: &TalosConfigPatchSpec,
    new: &TalosClusterSpec,
    old: Option<&TalosClusterSpec>,
) -> Option<String> {
    let patch = Candidate::read(patch);
    let (mut defects, _) = trial(contract_of(new), &patch);
    if let Some(old) = old.filter(|_| !defects.is_empty()) {
        let (before, _) = trial(contract_of(old), &patch);
        defects.retain(|defect| !before.iter().any(|old| defect.is_no_worse_than(old)));
    }
    messages(&defects).into_iter().next()
}

impl Defect {
    /// Whether `old` already includes this defect. Line numbers are ignored, because a comment moves them.
    fn is_no_worse_than(&self, old: &Self) -> bool {
        match (self, old) {
            (Self::Unreadable(_) | Self::DoesNotApply(..), Self::Unreadable(_))
            | (Self::NoSample(_), Self::NoSample(_)) => true,
            (Self::DoesNotApply(role, _), Self::DoesNotApply(old, _)) => role == old,
            _ => self == old,
        }
    }
}

/// The messages for defects. Protected fields of one role share a message.
fn messages(defects: &[Defect]) -> Vec<String> {
    let mut messages = Vec::new();
    let mut protected: Vec<(&str, Vec<String>)> = Vec::new();
    for defect in defects {
        match defect {
            Defect::Unreadable(error) | Defect::Rejected(error) => messages.push(short(error)),
            Defect::NoSample(contract) => messages.push(format!(
                "cannot be tested, because contract {contract} is not supported; set spec.versionContract of the cluster to a contract from v1.9 to v1.14"
            )),
            Defect::DoesNotApply(role, error) => {
                messages.push(format!("does not apply to a {role} of {}", short(error)));
            }
            Defect::Protected(role, field) => match (field.spec, protected.last_mut()) {
                (Some(spec), _) => {
                    let message = format!("may not change {field}: set {spec} instead");
                    if !messages.contains(&message) {
                        messages.push(message);
                    }
                }
                (None, Some((last, paths))) if last == role => paths.push(field.to_string()),
                (None, _) => protected.push((role, vec![field.to_string()])),
            },
        }
    }
    messages.extend(protected.into_iter().map(|(role, paths)| {
        let paths = paths.join(", ");
        format!(
            "may not change certificates, keys, tokens or API access of a {role}; remove {paths}"
        )
    }));
    messages
}

/// Shortens an error, which may repeat a name as long as the patch.
fn short(error: &str) -> String {
    match error.char_indices().nth(400) {
        Some((end, _)) => format!("{}…", error.get(..end).unwrap_or_default()),
        None => error.to_owned(),
    }
}
