//! Tests a patch: it must be valid and apply to a sample configuration of the cluster. It may not change any CA,
//! accepted CA, token, cluster ID or secret, encryption secret or service account key [patches-keep-trust], nor
//! contradict the specs of Ichor [patches-keep-specs].

use super::roles::Roles;
use super::text_field;
use crate::lookups::ClusterLookup;
use crate::review::field::FieldError;
use crate::rules::target::{Overlap, Target};
use ichor_core::common::warning::{Warning, WarningKind};
use ichor_core::config::patch_text::{
    allowed, concealed, contract_of, for_role, is_unread, other_contract, parse, shorten_error,
};
use ichor_crds::text::bounded_bytes;
use ichor_crds::{MachineRole, TalosClusterSpec, TalosConfigPatch, TalosConfigPatchSpec};
use ichor_machineconfig::{Allowed, CONTRACTS, Circumstances, Forbidden, Patch, Rejection, Trial};
use std::cell::OnceCell;

type Snapshot = crate::request::Snapshot<TalosConfigPatch>;

/// A problem of a patch, with the role of the affected machines. Texts contain fields and lines, but no values, which
/// may be secret.
#[derive(Debug, PartialEq, Eq)]
enum Defect {
    Unreadable(String),
    NoSample(String),
    DoesNotApply(&'static str, String),
    Protected(&'static str, Forbidden),
    /// Talos would reject the configuration, or Kubernetes the labels in it.
    Rejected(String),
}

/// What the trial of an admitted patch has found, for the warnings.
pub(super) struct Notes {
    grants_api_access: bool,
    worker_taint: Option<String>,
    changes_kubelet_taints: bool,
}

/// The roles of machines, with their names in messages.
const ROLES: [(&str, MachineRole); 2] = [
    ("control plane", MachineRole::ControlPlane),
    (WORKER, MachineRole::Worker),
];
const WORKER: &str = "worker";

/// The trials of a patch, by the name of the role.
type Trials = Vec<(&'static str, Trial)>;

/// Maximum size of the earlier patches in a trial, in bytes.
const EARLIER_MAX: usize = 256 << 10;

/// A parsed patch. It is parsed once for several trials, because parsing the largest patch takes longer than a trial.
struct Candidate<'a> {
    patch: Result<Patch, String>,
    circumstances: Circumstances<'a>,
    /// The role of the targeted machines; `None` for both.
    role: Option<MachineRole>,
    /// The roles for which a rejection by Talos counts. All else is tested for each role that the target allows, because a
    /// listed machine may return in another role, and the controller does not repeat every rule.
    roles: Roles,
    /// The patches that a targeted machine may get before this one, in their order. Few trials require to parse them.
    earlier: Vec<(&'a TalosConfigPatchSpec, OnceCell<Option<Patch>>)>,
}

impl<'a> Candidate<'a> {
    /// Reads a stored patch, whose author was checked before.
    fn read(
        spec: &'a TalosConfigPatchSpec,
        allowed: &Allowed,
        cluster: Option<&'a TalosClusterSpec>,
    ) -> Self {
        Self {
            patch: parse(spec, allowed),
            circumstances: Circumstances {
                patch: spec,
                cluster,
                has_hostname: false,
                may_read_bundle: true,
            },
            role: role_of(spec),
            roles: Roles::Both,
            earlier: Vec::new(),
        }
    }

    /// Reads the new or the stored spec of a request.
    fn of_request(
        snapshot: &'a Snapshot,
        spec: &'a TalosConfigPatchSpec,
        allowed: &Allowed,
    ) -> Self {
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
        let findings = &snapshot.findings;
        let cluster = findings.cluster.as_ref().and_then(ClusterLookup::found);
        let mut candidate = Self::read(spec, allowed, cluster.map(|it| &it.spec));
        candidate.earlier = earlier.collect();
        candidate.roles = Roles::of(spec, &findings.sources);
        candidate.circumstances.has_hostname = spec.only_machine().is_some_and(|name| {
            let mut machines = findings.sources.machines.iter();
            machines
                .any(|it| it.metadata.name.as_deref() == Some(name) && it.spec.hostname.is_some())
        });
        candidate
    }

    fn earlier(&self, role: MachineRole) -> impl Iterator<Item = &Patch> {
        let earlier = self.earlier.iter();
        let earlier = earlier.filter(move |(spec, _)| role_of(spec).is_none_or(|it| it == role));
        earlier.filter_map(|(spec, parsed)| {
            parsed
                .get_or_init(|| Patch::parse_allowing(&spec.patch, &Allowed::all()).ok())
                .as_ref()
        })
    }
}

fn role_of(spec: &TalosConfigPatchSpec) -> Option<MachineRole> {
    spec.target.as_ref().and_then(|target| target.role)
}

/// Validates the patch. If the cluster does not exist yet, its contract is unknown, so the patch is rejected only if it
/// is invalid with every contract. A reconciler that renders configurations must test the patch again with the contract
/// of the cluster [declare-in-any-order]. Returns the contract with which it is valid.
pub(super) fn patch<'a>(
    snapshot: &'a Snapshot,
    spec: &'a TalosConfigPatchSpec,
) -> Result<Option<&'a str>, Vec<FieldError>> {
    let findings = &snapshot.findings;
    let mut new = Candidate::of_request(snapshot, spec, &allowed(&snapshot.facts.annotations));
    new.circumstances.may_read_bundle = findings.may_read_bundle;
    let old = findings.source.old(&snapshot.facts);
    let old = old
        .map(|old| Candidate::of_request(snapshot, old, &allowed(&snapshot.facts.old_annotations)));
    let contract = contract(snapshot);
    let contracts = contract.as_ref().map_or(CONTRACTS, std::slice::from_ref);
    // The newest contract comes first: it accepts most patches, so its errors are the most useful ones.
    let mut reasons = None;
    for contract in contracts.iter().copied().rev() {
        let (defects, trials) = new_defects(contract, &new, old.as_ref());
        if defects.is_empty() {
            findings.notes.get_or_init(|| Notes::of(&trials, new.roles));
            return Ok(Some(contract));
        }
        reasons.get_or_insert(defects);
    }
    // A restored patch may build on one that follows. The controller tests it again.
    let may_pass = |it: &Defect| matches!(it, Defect::DoesNotApply(..) | Defect::Rejected(_));
    if snapshot.facts.is_restored() && reasons.iter().flatten().all(may_pass) {
        return Ok(contracts.last().copied());
    }
    let errors = messages(&reasons.unwrap_or_default()).into_iter();
    let concealed = concealed([spec]);
    let errors =
        errors.map(|text| FieldError::forbidden(text_field(spec), concealed.message(&text)));
    Err(errors.collect())
}

impl Notes {
    fn of(trials: &Trials, roles: Roles) -> Self {
        let mut fields = trials.iter().flat_map(|(_, trial)| &trial.protected);
        let worker = if roles.may_be(MachineRole::Worker) {
            trials.iter().find(|(role, _)| *role == WORKER)
        } else {
            None
        };
        Self {
            grants_api_access: fields.any(|it| it.is_api_access()),
            worker_taint: worker.and_then(|(_, trial)| trial.node.taints.first().cloned()),
            changes_kubelet_taints: trials
                .iter()
                .any(|(_, trial)| trial.node.changes_kubelet_taints),
        }
    }
}

/// Warns that Pods get rights on the machines.
pub(super) fn api_access(snapshot: &Snapshot) -> Option<Warning> {
    let text = "the patch decides which Pods may use the Talos API: everybody who can create a Pod in an allowed namespace can get the allowed roles on all machines of the cluster";
    let notes = snapshot.findings.notes.get()?;
    notes
        .grants_api_access
        .then(|| Warning::new(WarningKind::ApiAccess, text))
}

/// Talos sets labels and taints in one update, which the API server rejects if it changes the taints of a worker
/// (NodeRestriction). Since v1.14, the kubelet registers its Node with them (`kubelet_config.go`).
pub(super) fn worker_taint(snapshot: &Snapshot) -> Option<String> {
    let key = snapshot.findings.notes.get()?.worker_taint.as_ref()?;
    let key = concealed(snapshot.findings.source.spec(&snapshot.facts)).message(key);
    Some(format!(
        "a worker gets the taint {} only if it joins with Talos v1.14 or later. On other workers, set it with kubectl taint node or spec.taints of the TalosMachine: until then, Talos cannot update their labels",
        bounded_bytes(&key, 50)
    ))
}

/// Warns that the kubelet's own taints reach only new Nodes. A healthy cluster may keep such a patch for them.
pub(super) fn kubelet_taints(snapshot: &Snapshot) -> Option<Warning> {
    let text = "the kubelet sets registerWithTaints only when it registers its Node, so Nodes that have joined keep their taints. For those, use spec.taints of the TalosMachine or kubectl taint node";
    let notes = snapshot.findings.notes.get()?;
    notes
        .changes_kubelet_taints
        .then(|| Warning::new(WarningKind::Lasting, text))
}

/// Returns the defects that a change introduces. A stored patch that violates a newer rule may be updated without
/// fixing its old defects [old-defects-may-stay]. However, protected values that it already changes may not change
/// again.
fn new_defects(
    contract: &str,
    new: &Candidate<'_>,
    old: Option<&Candidate<'_>>,
) -> (Vec<Defect>, Trials) {
    let (mut defects, trials) = trial(contract, new);
    let Some(old) = old.filter(|_| !defects.is_empty()) else {
        return (defects, trials);
    };
    // What a patch had wrong for its former contract is no excuse under another one. But a Secret may get its new text after the patch.
    let (stored, named) = (old.circumstances.patch, &new.circumstances.patch.contract);
    let clusters = old.circumstances.cluster.map(contract_of);
    let former = stored.contract.as_deref().or(clusters);
    let is_moved = stored.contract != *named && stored.secret_ref.is_none();
    let former = if is_moved { former } else { None };
    let (before, old_trials) = trial(former.unwrap_or(contract), old);
    let both = trials.iter().flat_map(|(role, new)| {
        let old = old_trials.iter().filter(move |(it, _)| it == role);
        old.flat_map(move |(_, old)| {
            let fields = old.protected_changes(new).into_iter();
            fields.map(move |field| (*role, field))
        })
    });
    let exchanged: Vec<_> = both.collect();
    defects.retain(|defect| {
        matches!(defect, Defect::Protected(role, it) if exchanged.contains(&(*role, it.field)))
            || !before.iter().any(|old| defect.is_no_worse_than(old))
    });
    (defects, trials)
}

/// Warns about defects that the stored patch already had.
pub(super) fn still_broken(snapshot: &Snapshot) -> Option<Warning> {
    snapshot.facts.old()?;
    let spec = snapshot.findings.source.spec(&snapshot.facts)?;
    let defects = messages(
        &trial(
            contract(snapshot)?,
            &Candidate::of_request(snapshot, spec, &allowed(&snapshot.facts.annotations)),
        )
        .0,
    );
    let first = concealed([spec]).message(defects.first()?);
    let first: String = first.chars().take(180).collect();
    let text = format!("the stored patch was already invalid and still is: {first}");
    Some(Warning::new(WarningKind::StillInvalid, text))
}

/// Tests the patch on the sample of each targeted role. Returns the defects, and the trials for the roles to which the
/// patch applies.
fn trial(contract: &str, candidate: &Candidate<'_>) -> (Vec<Defect>, Trials) {
    let patch = match &candidate.patch {
        Ok(patch) => patch,
        Err(error) => return (vec![Defect::Unreadable(error.clone())], Vec::new()),
    };
    let mut results = Vec::new();
    for (name, role) in ROLES {
        if candidate.role.is_some_and(|only| only != role) {
            continue;
        }
        let control_plane = role == MachineRole::ControlPlane;
        let patch = for_role(candidate.circumstances.patch, patch, control_plane);
        let Some(result) = patch.try_after(candidate.earlier(role), contract, control_plane) else {
            return (vec![Defect::NoSample(contract.to_owned())], Vec::new());
        };
        results.push((name, role, result));
    }
    let may_fit = candidate.roles == Roles::Unknown
        && results.iter().any(|(.., result)| {
            result
                .as_ref()
                .is_ok_and(|trial| trial.rejections.is_empty())
        });
    let mut defects = Vec::new();
    let mut trials = Vec::new();
    for (name, role, result) in results {
        let control_plane = role == MachineRole::ControlPlane;
        let mut trial = match result {
            Ok(trial) => trial,
            Err(error) => {
                let text = format!("contract {contract}: {error}");
                defects.push(Defect::DoesNotApply(name, text));
                continue;
            }
        };
        if may_fit || !candidate.roles.may_be(role) {
            trial.rejections.clear();
        }
        let forbidden = trial.forbidden(&candidate.circumstances);
        // A forbidden field may not be set at all, so the message does not suggest a document for it.
        let rejections = trial.rejections.iter().filter(|it| match it {
            Rejection::Both { field, .. } => {
                !forbidden.iter().any(|it| it.field.to_string() == *field)
            }
            Rejection::ControlPlaneOnly { .. } => true,
        });
        let rejections = rejections.map(|rejection| describe(contract, rejection));
        for text in rejections.chain(trial.node.problems(control_plane)) {
            let defect = Defect::Rejected(text);
            if !defects.contains(&defect) {
                defects.push(defect);
            }
        }
        defects.extend(forbidden.into_iter().map(|it| Defect::Protected(name, it)));
        trials.push((name, trial));
    }
    (defects, trials)
}

/// Flux tests each object of a commit before it stores any, so a removal in another patch comes too late.
fn describe(contract: &str, rejection: &Rejection) -> String {
    let advice = match rejection {
        Rejection::Both {
            documented: false, ..
        } => ". If the same commit removes it in another patch, put both edits into one patch",
        Rejection::Both { .. } | Rejection::ControlPlaneOnly { .. } => "",
    };
    format!("contract {contract}: {rejection}{advice}")
}

/// Warns that machines wait for the cluster to get the contract of the patch [contract-with-patches].
pub(super) fn waits_for_contract(snapshot: &Snapshot) -> Option<String> {
    let cluster = snapshot.findings.cluster.as_ref()?.found()?;
    let why = other_contract(snapshot.facts.spec()?, &cluster.spec)?;
    Some(format!("the patch waits: {why}"))
}

/// The contract that the patch names, or else that of its cluster. An unsupported contract is the
/// cluster's error, so the patch is then judged as if the cluster did not exist.
pub(super) fn contract(snapshot: &Snapshot) -> Option<&str> {
    if let Some(named) = &snapshot.facts.spec()?.contract {
        return Some(named);
    }
    let cluster = snapshot.findings.cluster.as_ref()?.found()?;
    Some(contract_of(&cluster.spec)).filter(|contract| CONTRACTS.contains(contract))
}

/// The first defect that a stored patch has with the contract of `new` but not with that of `old`. A new cluster has no
/// old contract.
pub(crate) fn broken_by(
    patch: &TalosConfigPatchSpec,
    new: &TalosClusterSpec,
    old: Option<&TalosClusterSpec>,
) -> Option<String> {
    if let Some(why) = other_contract(patch, new) {
        return Some(why);
    }
    // Admission has judged a patch under the contract that it names.
    if is_unread(patch) || patch.contract.is_some() {
        return None;
    }
    let mut candidate = Candidate::read(patch, &Allowed::all(), Some(new));
    let (mut defects, _) = trial(contract_of(new), &candidate);
    if let Some(old) = old.filter(|_| !defects.is_empty()) {
        candidate.circumstances.cluster = Some(old);
        let (before, _) = trial(contract_of(old), &candidate);
        defects.retain(|defect| !before.iter().any(|old| defect.is_no_worse_than(old)));
    }
    let first = messages(&defects).into_iter().next()?;
    Some(concealed([patch]).message(&first))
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
            Defect::Unreadable(error) | Defect::Rejected(error) => messages.push(shorten_error(error)),
            Defect::NoSample(contract) => messages.push(format!(
                "cannot be tested, because contract {contract} is not supported; set spec.versionContract of the cluster to a contract from v1.9 to v1.14"
            )),
            Defect::DoesNotApply(role, error) => {
                messages.push(format!("does not apply to a {role} of {}", shorten_error(error)));
            }
            Defect::Protected(role, Forbidden { field, remedy }) => match (remedy, protected.last_mut()) {
                (Some(remedy), _) => {
                    let message = format!("may not change {field}: {remedy}");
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
