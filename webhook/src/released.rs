//! Keeps the deprecated public API of earlier releases, with which a caller applied the admission
//! rules without a server.
//!
//! Ichor itself no longer uses these items. [`judge`] applies the current rules, and serves their
//! lookups from the caller's [`Findings`].

#![allow(deprecated, reason = "the items refer to each other")]

#[cfg(test)]
mod tests;

pub use crate::review::field::{Cause, FieldError};

use crate::admission::evaluate::{evaluate, gather};
use crate::lookups::Lookups;
use crate::metrics::Metrics;
use crate::ports::cache::Caches;
use crate::ports::{
    Access, AccessQuestion, AccessReviewer, BundleLookup, LookupError, Page, References, Selector,
};
use crate::request::{self, AdmissionKind};
use crate::review::denial::{self, FailedLookup};
use crate::state::{Settings, WebhookState};
use async_trait::async_trait;
use ichor_core::InPart;
use ichor_crds::{
    MachineReclaim, TalosAccessRequest, TalosCluster, TalosConfigPatch, TalosEtcdBackup,
    TalosMachine, TalosOperation, TalosStorage, YES,
};
use k8s_openapi::api::authentication::v1::UserInfo;
use kube::Resource;
use kube::core::object::{HasSpec, HasStatus};
use prometheus_client::registry::Registry;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::ops::Deref;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Deprecates each of the items.
macro_rules! deprecated {
    ($($item:item)*) => {$(
        #[deprecated(since = "0.2.0", note = "send an AdmissionReview to `router`")]
        $item
    )*};
}

deprecated! {
    /// Applies the rules of a kind to a request.
    pub fn judge<R: Judged>(snapshot: &Snapshot<R>) -> Verdict {
        R::verdict(snapshot)
    }

    /// A kind that admission validates.
    pub trait Judged: Clone + Debug + PartialEq + 'static {
        /// The kind, such as `MachineReclaim`.
        const KIND: &'static str;
        /// The resource, in the plural.
        const RESOURCE: &'static str;
        /// The paths of its webhooks.
        const PATHS: Paths;
        /// Whether validation may take a second.
        const TAKES_LONG: bool = false;
        /// The type of the kind's spec.
        type Spec: DeserializeOwned + Clone + Debug + PartialEq + Send + Sync;
        /// The type of the kind's status.
        type Status: DeserializeOwned + Default + Clone + Debug + PartialEq + Send + Sync;

        /// What the caller has to look up for [`judge`].
        fn questions(facts: &Facts<Self>) -> Questions;
        /// Audit annotations besides the decision.
        fn audit(facts: &Facts<Self>) -> Vec<(&'static str, String)>;
        /// The result of [`judge`].
        fn verdict(snapshot: &Snapshot<Self>) -> Verdict;
    }

    /// A rule, which returns all errors that it finds.
    pub type Rule<R> = fn(&Snapshot<R>) -> Vec<FieldError>;
    /// Returns a warning about a valid request.
    pub type Warning<R> = fn(&Snapshot<R>) -> Option<String>;
    /// The result of a lookup; `None` if it was not made.
    pub type Answer<T> = Option<Result<T, LookupError>>;

    /// The paths of the webhooks of a resource.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct Paths {
        /// Path of the mutating webhook.
        pub mutate: &'static str,
        /// Path of the validating webhook.
        pub validate: &'static str,
    }

    /// A request and the results of its lookups.
    #[derive(Clone, Debug, PartialEq)]
    pub struct Snapshot<R: Judged> {
        /// The request.
        pub facts: Facts<R>,
        /// The results of the lookups.
        pub findings: Findings,
    }

    /// The facts about a request that require no lookup.
    #[derive(Clone, Debug, PartialEq)]
    pub struct Facts<R: Judged> {
        /// User name of the caller.
        pub caller: String,
        /// UID of the review.
        pub review: String,
        /// UID of the caller, if the API server knows it.
        pub caller_uid: Option<String>,
        /// Namespace of the object.
        pub namespace: String,
        /// Name of the object; empty with `generateName`.
        pub name: String,
        /// The change that the request makes.
        pub change: Change<R>,
        /// The new annotations with the prefix of Ichor; for a deletion, the stored ones.
        pub annotations: BTreeMap<String, String>,
        /// The stored annotations with the prefix of Ichor.
        pub old_annotations: BTreeMap<String, String>,
        /// New annotations of Ichor that come from an applied file.
        pub applied_annotations: BTreeSet<String>,
        /// The namespace of Ichor.
        pub ichor_namespace: String,
        /// Whether the controller may connect to loopback and link-local addresses.
        pub allow_local_addresses: bool,
    }

    /// The change that a request makes.
    #[derive(Clone, Debug, PartialEq)]
    pub enum Change<R: Judged> {
        /// The object is created.
        Create {
            /// The new spec.
            spec: R::Spec,
        },
        /// The spec changes.
        Spec {
            /// The new spec.
            spec: R::Spec,
            /// The stored spec.
            old: R::Spec,
            /// The stored status.
            status: Box<R::Status>,
        },
        /// Only metadata changes.
        Metadata,
        /// The object is deleted.
        Delete {
            /// The stored spec; `None` if it cannot be decoded.
            old: Option<R::Spec>,
        },
    }

    /// The lookups that a request requires.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    pub struct Questions {
        /// The verb that the caller needs.
        pub verb: Option<Verb>,
        /// The name of a TalosCluster.
        pub cluster: Option<String>,
        /// The name of a Secret whose type is checked.
        pub secret: Option<String>,
        /// The name of a Secret with a secrets bundle.
        pub bundle: Option<String>,
        /// Never set. The name of such a Secret is in `secret`.
        pub used_secret: Option<String>,
        /// The name of a TalosEtcdBackup.
        pub backup: Option<String>,
        /// Whether all TalosClusters are required.
        pub clusters: bool,
        /// The required MachineReclaims.
        pub reclaims: Vec<Selector>,
        /// The required TalosMachines.
        pub machines: Vec<Selector>,
        /// Never set. The rules resolve the name of a machine among `machines`.
        pub called: Option<Called>,
        /// The required TalosOperations.
        pub operations: Vec<Selector>,
        /// The required TalosStorages.
        pub storages: Vec<Selector>,
        /// Whether it matters that the namespace is being deleted.
        pub terminating: bool,
    }

    /// A verb that a request requires.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Verb {
        /// The verb, such as `reclaim`.
        pub verb: &'static str,
        /// The resource.
        pub resource: &'static str,
        /// Name of the object; empty for any.
        pub name: String,
        /// The action in a message, such as `reclaim machines`.
        pub doing: &'static str,
        /// The role in the manifests that grants the verb.
        pub role: &'static str,
    }

    /// A machine as a person names it.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Called {
        /// The TalosCluster.
        pub cluster: String,
        /// Name of a TalosMachine, hostname, or name or address of a Kubernetes Node.
        pub name: String,
    }

    /// The results of the lookups. A missing access review denies the request. Any other missing
    /// result is treated as "not found".
    #[derive(Clone, Debug, Default, PartialEq)]
    pub struct Findings {
        /// Whether RBAC grants the caller the verb that the request requires, such as `reclaim`.
        pub verb: Answer<Access>,
        /// The cluster of the object.
        pub cluster: Answer<ClusterLookup>,
        /// Whether the caller may `get` the Secret.
        pub secret_access: Answer<Access>,
        /// The type of the Secret, if it exists.
        pub secret_type: Answer<Option<String>>,
        /// The secrets bundle in the Secret.
        pub bundle: Answer<BundleLookup>,
        /// The TalosEtcdBackup, if it exists.
        pub backup: Answer<Option<TalosEtcdBackup>>,
        /// All TalosClusters.
        pub clusters: Answer<Vec<Seen<TalosCluster>>>,
        /// The name and the cluster ID of each TalosCluster.
        pub cluster_ids: Answer<Vec<(String, String)>>,
        /// The MachineReclaims.
        pub reclaims: Answer<Vec<Seen<MachineReclaim>>>,
        /// The TalosMachines.
        pub machines: Answer<Vec<Seen<TalosMachine>>>,
        /// More TalosMachines, which the rules treat like those in `machines`.
        pub called: Answer<Candidates>,
        /// The TalosOperations.
        pub operations: Answer<Vec<Seen<TalosOperation>>>,
        /// The TalosStorages.
        pub storages: Answer<Vec<Seen<TalosStorage>>>,
        /// Whether the namespace is being deleted.
        pub terminating: Answer<bool>,
    }

    /// The result of looking up a TalosCluster by name.
    #[derive(Clone, Debug, PartialEq)]
    pub enum ClusterLookup {
        /// The cluster exists.
        Found(Box<TalosCluster>),
        /// No TalosCluster has this name.
        Missing {
            /// Names of clusters that exist.
            existing: Vec<String>,
        },
    }

    /// The machines that a name may refer to.
    #[derive(Clone, Debug, Default, PartialEq)]
    pub struct Candidates {
        /// The matching machines.
        pub machines: Vec<Seen<TalosMachine>>,
        /// Some machines of the cluster, if none matches.
        pub others: Vec<Seen<TalosMachine>>,
    }

    /// An object that was looked up.
    #[derive(Clone, Debug, PartialEq)]
    pub struct Seen<K>(K);

    /// A kind whose objects can be read partially.
    pub trait Guards: DeserializeOwned + Resource<DynamicType = ()> {
        /// How an object with unreadable fields is treated, for messages.
        const COUNTS_AS: &'static str = "";
        /// Returns the spec and the status to use in place of fields that cannot be read.
        fn doubt() -> Value;
    }

    /// The decision about a request.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Verdict {
        /// The reason to deny the request, if any.
        pub denial: Option<Denial>,
        /// Warnings about an allowed request.
        pub warnings: Vec<String>,
        /// Audit annotations by key.
        pub audit: BTreeMap<&'static str, String>,
    }

    /// Why a request is denied.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub enum Denial {
        /// The caller lacks a permission.
        Forbidden(String),
        /// Fields are invalid.
        Invalid(Vec<FieldError>),
        /// A lookup failed.
        Unknown {
            /// What was being checked.
            what: String,
            /// Why the lookup failed.
            error: LookupError,
        },
    }
}

impl<R: Judged> Facts<R> {
    /// The new spec, if the request creates or changes it.
    pub fn spec(&self) -> Option<&R::Spec> {
        match &self.change {
            Change::Create { spec } | Change::Spec { spec, .. } => Some(spec),
            Change::Metadata | Change::Delete { .. } => None,
        }
    }

    /// The new and the stored spec, if the request changes the spec.
    pub fn change_of_spec(&self) -> Option<(&R::Spec, &R::Spec)> {
        match &self.change {
            Change::Spec { spec, old, .. } => Some((spec, old)),
            _ => None,
        }
    }

    /// The stored status, if the request changes the spec.
    pub fn status(&self) -> Option<&R::Status> {
        match &self.change {
            Change::Spec { status, .. } => Some(status),
            _ => None,
        }
    }

    /// Whether the object is in Ichor's namespace.
    pub fn is_ichors(&self) -> bool {
        self.namespace == self.ichor_namespace
    }

    /// Whether the caller is the controller's ServiceAccount.
    pub fn is_by_the_controller(&self) -> bool {
        let namespace = &self.ichor_namespace;
        self.caller == format!("system:serviceaccount:{namespace}:ichor-controller")
    }

    /// Whether the annotation `key` has the value `true`.
    pub fn is_annotated(&self, key: &str) -> bool {
        self.annotations.get(key).is_some_and(|value| value == YES)
    }

    /// Whether this request changes the annotation `key` to `true`.
    pub fn annotates(&self, key: &str) -> bool {
        self.is_annotated(key) && self.old_annotations.get(key) != self.annotations.get(key)
    }
}

impl<K> Seen<K> {
    /// Whether every field could be read, which is true of every object that a caller can provide.
    pub fn is_whole(&self) -> bool {
        true
    }
}

impl<K> From<K> for Seen<K> {
    fn from(object: K) -> Self {
        Self(object)
    }
}

impl<K> Deref for Seen<K> {
    type Target = K;

    fn deref(&self) -> &K {
        &self.0
    }
}

impl<K: InPart> Guards for K {
    const COUNTS_AS: &'static str = K::TREATED_AS;

    fn doubt() -> Value {
        K::unreadable()
    }
}

impl Denial {
    /// The reason of the Status.
    pub fn reason(&self) -> &'static str {
        self.to_current().reason()
    }

    /// The HTTP code of the Status.
    pub fn code(&self) -> i32 {
        self.to_current().status("", "").code.unwrap_or_default()
    }

    /// The message for an object of `kind` with this name, in the format of the API server.
    pub fn message(&self, kind: &str, name: &str) -> String {
        self.to_current().message(kind, name)
    }

    fn to_current(&self) -> denial::Denial {
        match self.clone() {
            Self::Forbidden(why) => denial::Denial::Forbidden(why),
            Self::Invalid(errors) => denial::Denial::Invalid(errors),
            Self::Unknown { what, error } => error.about(what).into(),
        }
    }

    fn of(current: denial::Denial) -> Self {
        match current {
            denial::Denial::Forbidden(why) => Self::Forbidden(why),
            denial::Denial::Invalid(errors) => Self::Invalid(errors),
            denial::Denial::FailedLookup(FailedLookup { what, error }) => {
                Self::Unknown { what, error }
            }
        }
    }
}

/// Implements [`Judged`] for each kind by delegating to [`AdmissionKind`]. A blanket implementation
/// would make that private trait public.
macro_rules! judged {
    ($($kind:ty),*) => {$(
        impl Judged for $kind {
            const KIND: &'static str = <Self as AdmissionKind>::KIND;
            const RESOURCE: &'static str = <Self as AdmissionKind>::RESOURCE;
            const PATHS: Paths = Paths {
                mutate: <Self as AdmissionKind>::PATHS.mutate,
                validate: <Self as AdmissionKind>::PATHS.validate,
            };
            const TAKES_LONG: bool = Self::IS_SLOW;
            type Spec = <Self as HasSpec>::Spec;
            type Status = <Self as HasStatus>::Status;

            fn questions(facts: &Facts<Self>) -> Questions {
                questions::<Self, Self>(facts)
            }

            fn audit(facts: &Facts<Self>) -> Vec<(&'static str, String)> {
                <Self as AdmissionKind>::audit(&to_current_facts(facts))
            }

            fn verdict(snapshot: &Snapshot<Self>) -> Verdict {
                let facts = to_current_facts(&snapshot.facts);
                let (verdict, _) = apply_rules::<Self>(facts, snapshot.findings.clone());
                verdict
            }
        }
    )*};
}

judged!(
    MachineReclaim,
    TalosAccessRequest,
    TalosCluster,
    TalosConfigPatch,
    TalosEtcdBackup,
    TalosMachine,
    TalosOperation,
    TalosStorage
);

/// Converts the facts for the current rules.
fn to_current_facts<K, R>(facts: &Facts<R>) -> request::Facts<K>
where
    K: AdmissionKind,
    R: Judged<Spec = K::Spec, Status = K::Status>,
{
    let facts = facts.clone();
    request::Facts {
        change: match facts.change {
            Change::Create { spec } => request::Change::Create { spec },
            Change::Spec { spec, old, status } => request::Change::Spec { spec, old, status },
            Change::Metadata => request::Change::Metadata,
            Change::Delete { old } => request::Change::Delete { old },
        },
        caller: facts.caller,
        review: facts.review,
        caller_uid: facts.caller_uid,
        requested_at: None,
        namespace: facts.namespace,
        name: facts.name,
        annotations: facts.annotations,
        old_annotations: facts.old_annotations,
        is_started: false,
        retried: None,
        applied_annotations: facts.applied_annotations,
        labels: BTreeMap::new(),
        blank_fields: Vec::new(),
        old_blank_fields: Vec::new(),
        origin: None,
        is_restored: false,
        is_exported: false,
        relabels: false,
        adds_owner: false,
        ichor_namespace: facts.ichor_namespace,
        allow_local_addresses: facts.allow_local_addresses,
    }
}

/// Returns the lookups that a request requires.
///
/// The names come from a trial run of the rules. All lists are always requested, because one lookup
/// can depend on the result of another, which the trial run does not have.
fn questions<K, R>(facts: &Facts<R>) -> Questions
where
    K: AdmissionKind,
    R: Judged<Spec = K::Spec, Status = K::Status>,
{
    let facts = to_current_facts::<K, R>(facts);
    let verb = K::permission(&facts).map(|needed| Verb {
        verb: needed.verb,
        resource: needed.resource,
        name: needed.name,
        doing: needed.action,
        role: needed.role,
    });
    let findings = Findings {
        secret_access: Some(Ok(Access::Allowed)),
        ..Findings::default()
    };
    let (_, asked) = apply_rules(facts, findings);
    Questions {
        verb,
        clusters: true,
        reclaims: vec![Selector::All],
        machines: vec![Selector::All],
        operations: vec![Selector::All],
        storages: vec![Selector::All],
        terminating: true,
        ..asked
    }
}

/// Applies the rules. Returns the verdict, and the names that were looked up.
fn apply_rules<K: AdmissionKind>(
    facts: request::Facts<K>,
    findings: Findings,
) -> (Verdict, Questions) {
    let adapter = Arc::new(FindingsAdapter {
        findings,
        asked: Mutex::default(),
    });
    let state = WebhookState::new(
        Settings::new(&facts.ichor_namespace),
        adapter.clone(),
        adapter.clone(),
        Caches::default(),
        Metrics::without_series(&mut Registry::default()),
    );
    let user = UserInfo {
        username: Some(facts.caller.clone()),
        ..UserInfo::default()
    };
    let look_up = || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build()
            .ok()?;
        let lookups = Lookups::new(&state.0, &user, &facts.namespace);
        Some(runtime.block_on(gather(&facts, &lookups)))
    };
    // The lookups run on their own thread. The caller may be a task of another Tokio runtime, and
    // such a thread cannot start a second runtime.
    let gathered = std::thread::scope(|scope| scope.spawn(look_up).join());
    let (outcome, audit) = if let Ok(Some(gathered)) = gathered {
        let (_, verdict) = evaluate(facts, gathered);
        (verdict.outcome, verdict.audit)
    } else {
        let failed = LookupError::Unreachable.about("the request");
        (Err(failed.into()), BTreeMap::new())
    };
    let verdict = Verdict {
        warnings: outcome.iter().flatten().map(ToString::to_string).collect(),
        denial: outcome.err().map(Denial::of),
        audit,
    };
    let asked = adapter.asked().clone();
    (verdict, asked)
}

/// Serves the lookups of the rules from the caller's findings, and records the names that they ask
/// for.
struct FindingsAdapter {
    findings: Findings,
    asked: Mutex<Questions>,
}

impl FindingsAdapter {
    fn asked(&self) -> MutexGuard<'_, Questions> {
        self.asked.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn objects(&self, resource: &str) -> Result<Vec<Value>, LookupError> {
        let found = self.findings.clone();
        Ok(match resource {
            "talosclusters" => {
                let mut all = to_json_values(&or_empty(found.clusters)?);
                match found.cluster.transpose()? {
                    Some(ClusterLookup::Found(cluster)) => all.push(json!(cluster)),
                    Some(ClusterLookup::Missing { existing }) if all.is_empty() => {
                        let named = |name: &String| json!({"metadata": {"name": name}});
                        all.extend(existing.iter().map(named));
                    }
                    _ => {}
                }
                for (name, id) in or_empty(found.cluster_ids)? {
                    for cluster in &mut all {
                        if cluster["metadata"]["name"] == name {
                            cluster["status"]["clusterID"] = json!(id);
                        }
                    }
                }
                all
            }
            "talosmachines" => {
                let Candidates { machines, others } = or_empty(found.called)?;
                to_json_values(&[or_empty(found.machines)?, machines, others].concat())
            }
            "machinereclaims" => to_json_values(&or_empty(found.reclaims)?),
            "talosoperations" => to_json_values(&or_empty(found.operations)?),
            "talosstorages" => to_json_values(&or_empty(found.storages)?),
            "talosetcdbackups" => or_empty(found.backup)?
                .iter()
                .map(|backup| json!(backup))
                .collect(),
            _ => Vec::new(),
        })
    }
}

/// Returns the result of a lookup, or an empty result if the caller has not made the lookup.
fn or_empty<T: Default>(answer: Answer<T>) -> Result<T, LookupError> {
    answer.unwrap_or_else(|| Ok(T::default()))
}

fn to_json_values<K: Serialize>(objects: &[Seen<K>]) -> Vec<Value> {
    objects.iter().map(|object| json!(object.0)).collect()
}

#[async_trait]
impl AccessReviewer for FindingsAdapter {
    async fn review(&self, question: AccessQuestion<'_>) -> Result<Access, LookupError> {
        let answer = match question.resource {
            "secrets" => &self.findings.secret_access,
            _ => &self.findings.verb,
        };
        answer.clone().unwrap_or(Err(LookupError::Unreachable))
    }
}

#[async_trait]
impl References for FindingsAdapter {
    async fn list(
        &self,
        _: &str,
        resource: &str,
        selector: &Selector,
        _: u32,
        _: Option<&str>,
    ) -> Result<Page, LookupError> {
        match (resource, selector.field()) {
            ("talosclusters", ("metadata.name", name)) => self.asked().cluster = Some(name.into()),
            ("talosetcdbackups", ("metadata.name", name)) => {
                self.asked().backup = Some(name.into());
            }
            _ => {}
        }
        let objects = self.objects(resource)?;
        let texts = objects.iter().flat_map(to_raw_value);
        let items: Vec<Box<RawValue>> = texts.filter(|text| selector.selects(text)).collect();
        Ok(Page { items, next: None })
    }

    async fn secret_type(&self, _: &str, name: &str) -> Result<Option<String>, LookupError> {
        self.asked().secret = Some(name.to_owned());
        or_empty(self.findings.secret_type.clone())
    }

    /// The findings contain only one bundle, that of the request. The rules read that bundle first,
    /// so any other name is reported as missing.
    async fn bundle(&self, _: &str, name: &str) -> Result<BundleLookup, LookupError> {
        let is_own = *self.asked().bundle.get_or_insert_with(|| name.to_owned()) == name;
        match &self.findings.bundle {
            Some(bundle) if is_own => bundle.clone(),
            Some(_) | None => Ok(BundleLookup::NoSecret),
        }
    }

    async fn node_system_uuid(&self, _: &str) -> Result<Option<String>, LookupError> {
        Ok(None)
    }

    async fn is_terminating(&self, _: &str) -> Result<bool, LookupError> {
        or_empty(self.findings.terminating.clone())
    }
}
