//! The trait [`AdmissionKind`], which each kind implements, and the facts and findings that its rules get.

use crate::lookups::{ClusterLookup, Lookups, Permission};
use crate::paths::Paths;
use crate::review::denial::FailedLookup;
use crate::review::field::FieldError;
use ichor_core::common::warning::Warning;
use ichor_core::git::source::Replacement;
use ichor_crds::{ABANDON, MachineTarget, Selectable};
use kube::core::object::{HasSpec, HasStatus};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// A rule that requires only the request. It returns all errors that it finds.
pub(crate) type FieldRule<K> = fn(&Facts<K>) -> Vec<FieldError>;
/// A rule that requires the findings.
pub(crate) type Rule<K> = fn(&Snapshot<K>) -> Vec<FieldError>;
/// Returns a warning about a request that is valid but probably a mistake.
pub(crate) type WarningRule<K> = fn(&Snapshot<K>) -> Option<Warning>;
/// Lists such rules. One that returns only a text warns about a probable mistake in the whole object.
macro_rules! warnings {
    ($($rule:expr),* $(,)?) => { &[$(|snapshot| $rule(snapshot).map(ichor_core::common::warning::Warning::from)),*] };
}
pub(crate) use warnings;
/// Returns the reason why an object may not be deleted, with the remedy.
pub(crate) type DeletionRule<K> = fn(&Snapshot<K>) -> Option<String>;
/// A default: its JSON pointer below the spec, and its value.
pub(crate) type DefaultValue = (&'static str, Value);

/// A kind that admission validates.
pub(crate) trait AdmissionKind:
    HasSpec<Spec: DeserializeOwned + Send + Sync>
    + HasStatus<Status: DeserializeOwned + Default + Send + Sync>
    + Selectable
    + Sized
    + 'static
{
    /// The kind, such as `MachineReclaim`.
    const KIND: &'static str;
    /// The resource and the paths of its webhooks.
    const PATHS: Paths;
    /// The resource, in the plural.
    const RESOURCE: &'static str = Self::PATHS.resource;
    /// Whether validation may take a second even for small objects. Reviews of such a kind do not delay others.
    const IS_SLOW: bool = false;
    /// Whether each object requests one action. A copy of such an object starts nothing [copies-start-nothing].
    const IS_ACTION: bool = false;
    /// Whether each object declares a desired state. Admission records who has last edited its spec.
    const IS_DECLARATION: bool = false;
    /// Whether a decision also gets an ID, without which the controller does not act on it [old-approvals-are-not-signed].
    const HAS_DECISION_ID: bool = false;
    /// The fields that an applied file removes by setting another field, whoever has set them.
    const REPLACEMENTS: &'static [Replacement] = &[];

    /// The results of the lookups for the rules. A failed lookup denies the request, unless this type contains the
    /// failure.
    type Findings: Send + Sync;

    /// Rules that require no findings. All are applied, so that the caller gets every error at once.
    const FIELDS: &'static [FieldRule<Self>];
    /// Rules that require the findings. They are skipped if a lookup failed.
    const RULES: &'static [Rule<Self>] = &[];
    /// The rule for deletions. Without one, deletions are not sent to the webhook.
    const DELETION_RULE: Option<DeletionRule<Self>> = None;
    /// The warnings of the kind.
    const WARNINGS: &'static [WarningRule<Self>];

    /// The permission that the request requires. A caller without it gets no other information.
    fn permission(_: &Facts<Self>) -> Option<Permission> {
        None
    }

    /// Looks up the findings.
    fn gather(
        facts: &Facts<Self>,
        lookups: &Lookups<'_>,
    ) -> impl Future<Output = Result<Self::Findings, FailedLookup>> + Send;

    /// The cluster that the object refers to, if it was looked up.
    fn cluster(_: &Self::Findings) -> Option<&ClusterLookup> {
        None
    }

    /// The target in a spec, if it has one.
    fn target(_: &Self::Spec) -> Option<&MachineTarget> {
        None
    }

    /// Whether the request consents to a loss, such as a wipe. Its lookups are live, because no reconciler repeats the
    /// rules before it acts [refuse-only-after-live-read].
    fn is_consent(_: &Facts<Self>) -> bool {
        false
    }

    /// Values that rules compare with those of other objects of the kind, besides the selectable fields.
    fn compared_values(_: &Self::Spec) -> Vec<(&'static str, String)> {
        Vec::new()
    }

    /// Whether the request approves, denies, confirms or resumes something. Admission then records the caller and the time.
    /// The policy `ichor-requesters` must allow at least the same requests.
    fn decides(_: &Facts<Self>) -> bool {
        false
    }

    /// The defaults for a spec that is created or changes.
    fn defaults(_: &Facts<Self>) -> Vec<DefaultValue> {
        Vec::new()
    }

    /// A default that requires a lookup. If the lookup fails, the default is not set, and the rules reject the missing
    /// field.
    fn looked_up_default(
        _: &Facts<Self>,
        _: &Lookups<'_>,
    ) -> impl Future<Output = Option<DefaultValue>> + Send {
        std::future::ready(None)
    }

    /// Whether an applied file or the export of a power cut's shutdown may create an action again.
    /// Admission then marks it as a copy [git-repeats-nothing].
    fn is_repeated(
        _: &Facts<Self>,
        _: &Lookups<'_>,
    ) -> impl Future<Output = Result<bool, FailedLookup>> + Send {
        std::future::ready(Ok(false))
    }

    /// Whether the object from which a new one was exported still exists. The new one is then no restore, and its
    /// defects are not excused [old-defects-may-stay].
    fn has_original(
        _: &Facts<Self>,
        _: &Lookups<'_>,
    ) -> impl Future<Output = Result<bool, FailedLookup>> + Send {
        std::future::ready(Ok(false))
    }

    /// Audit annotations besides the decision.
    fn audit(facts: &Facts<Self>) -> Vec<(&'static str, String)>;
}

/// The change that a request makes.
pub(crate) enum Change<K: AdmissionKind> {
    /// The object is created.
    Create {
        /// The new spec.
        spec: K::Spec,
    },
    /// The spec changes, or the mark of a copy is removed.
    Spec {
        /// The new spec.
        spec: K::Spec,
        /// The stored spec.
        old: K::Spec,
        /// The stored status.
        status: Box<K::Status>,
    },
    /// Only metadata changes.
    Metadata,
    /// The object is deleted.
    Delete {
        /// The stored spec; `None` if it cannot be decoded, which does not prevent the deletion.
        old: Option<K::Spec>,
    },
}

/// Where a new object comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// Flux or Argo CD applies it.
    Git,
    /// Another program applies it, such as `kubectl apply`.
    AppliedFile,
    /// A command creates it once.
    Command,
    /// Ichor's controller creates it: the object has no other field manager.
    Controller,
}

/// The facts about a request that require no lookup.
#[allow(
    clippy::struct_excessive_bools,
    reason = "the facts are independent of each other"
)]
pub(crate) struct Facts<K: AdmissionKind> {
    /// User name of the caller.
    pub(crate) caller: String,
    /// UID of the review.
    pub(crate) review: String,
    /// UID of the caller, if the API server knows it.
    pub(crate) caller_uid: Option<String>,
    /// Time of the review, in RFC 3339 and whole seconds.
    pub(crate) reviewed_at: String,
    /// Time of the request, if it creates an object that requests an action.
    pub(crate) requested_at: Option<String>,
    /// Its origin, if the request creates an object that requests an action.
    pub(crate) origin: Option<Origin>,
    /// Namespace of the object.
    pub(crate) namespace: String,
    /// Name of the object; empty with `generateName`.
    pub(crate) name: String,
    /// The change that the request makes.
    pub(crate) change: Change<K>,
    /// The new annotations with the prefix of Ichor; for a deletion, the stored ones.
    pub(crate) annotations: BTreeMap<String, String>,
    /// The stored annotations with the prefix of Ichor.
    pub(crate) old_annotations: BTreeMap<String, String>,
    /// Whether the request removes the mark of a copy, which starts it.
    pub(crate) is_started: bool,
    /// The stored spec and status of an action, if the request sets its annotation `retry` to `true`.
    pub(crate) retried: Option<Box<(K::Spec, K::Status)>>,
    /// New or changed annotations of Ichor that come from an applied file.
    pub(crate) applied_annotations: BTreeSet<String>,
    /// The paths of the fields that a new or changed spec has without content, as far as admission can see them.
    pub(crate) blank_fields: Vec<String>,
    /// The same for the stored spec, if there are any new ones to compare with.
    pub(crate) old_blank_fields: Vec<String>,
    /// Whether the request creates an object from a backup or an export.
    pub(crate) is_exported: bool,
    /// Whether the request creates a patch from an adoption. People copy such files, with the label, to write a new patch.
    pub(crate) is_adopted: bool,
    /// The new labels of the object.
    pub(crate) labels: BTreeMap<String, String>,
    /// Whether the request changes the labels of the object.
    pub(crate) relabels: bool,
    /// Whether the request adds an owner reference or changes the target of one.
    pub(crate) adds_owner: bool,
    /// The namespace of Ichor.
    pub(crate) ichor_namespace: String,
    /// Whether the controller may connect to loopback and link-local addresses.
    pub(crate) allow_local_addresses: bool,
}

/// The facts and findings for a rule.
pub(crate) struct Snapshot<K: AdmissionKind> {
    /// The facts about the request.
    pub(crate) facts: Facts<K>,
    /// The results of the lookups.
    pub(crate) findings: K::Findings,
}

impl<K: AdmissionKind> Facts<K> {
    /// Whether the new object says what machines already run, because it is restored or adopted.
    pub(crate) fn is_restored(&self) -> bool {
        self.is_exported || self.is_adopted
    }

    /// The new spec, if the request creates or changes it.
    pub(crate) fn spec(&self) -> Option<&K::Spec> {
        match &self.change {
            Change::Create { spec } | Change::Spec { spec, .. } => Some(spec),
            Change::Metadata | Change::Delete { .. } => None,
        }
    }

    /// The spec of a new object.
    pub(crate) fn created(&self) -> Option<&K::Spec> {
        match &self.change {
            Change::Create { spec } => Some(spec),
            _ => None,
        }
    }

    /// The stored spec, if the request changes it.
    pub(crate) fn old(&self) -> Option<&K::Spec> {
        self.change_of_spec().map(|(_, old)| old)
    }

    /// The new and the stored spec, if the request changes the spec.
    pub(crate) fn change_of_spec(&self) -> Option<(&K::Spec, &K::Spec)> {
        match &self.change {
            Change::Spec { spec, old, .. } => Some((spec, old)),
            _ => None,
        }
    }

    /// The stored status, if the request changes the spec.
    pub(crate) fn status(&self) -> Option<&K::Status> {
        match &self.change {
            Change::Spec { status, .. } => Some(status),
            _ => None,
        }
    }

    /// Whether caches may answer lookups: a reconciler applies the same rules again before it acts
    /// [refuse-only-after-live-read].
    pub(crate) fn may_use_caches(&self) -> bool {
        let is_final = matches!(self.change, Change::Delete { .. }) || self.annotates(ABANDON);
        !is_final && !K::is_consent(self)
    }

    /// Whether the object is in Ichor's namespace.
    pub(crate) fn is_in_ichor_namespace(&self) -> bool {
        self.namespace == self.ichor_namespace
    }

    /// Whether the caller is the controller's ServiceAccount.
    pub(crate) fn is_from_controller(&self) -> bool {
        let account = format!(
            "system:serviceaccount:{}:ichor-controller",
            self.ichor_namespace
        );
        self.caller == account
    }

    /// Whether the annotation `key` has the value `true`.
    pub(crate) fn is_annotated(&self, key: &str) -> bool {
        self.annotations
            .get(key)
            .is_some_and(|value| value == "true")
    }

    /// Whether this request changes the annotation `key` to `true`.
    pub(crate) fn annotates(&self, key: &str) -> bool {
        let was = self
            .old_annotations
            .get(key)
            .is_some_and(|value| value == "true");
        self.is_annotated(key) && !was
    }
}
