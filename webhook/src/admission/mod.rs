//! Answers one request: decode the objects, collect the facts (pure), look up the findings, apply the rules or build
//! the patch (pure), answer.

pub(crate) mod evaluate;
pub(crate) mod git;
pub(crate) mod mutate;
pub(crate) mod stored;

use crate::admission::evaluate::{Verdict, evaluate, gather};
use crate::admission::stored::Stored;
use crate::load::threads::run_blocking;
use crate::lookups::Lookups;
use crate::ports::recent::{ANY, ObjectId};
use crate::request::{AdmissionKind, Change, DefaultValue, Facts};
use crate::review::answer::{Answer, status};
use crate::review::bounds::{self, BoundsError};
use crate::review::denial::{Denial, FailedLookup};
use crate::review::field::FieldError;
use crate::review::{Operation, Request, shorten};
use crate::rules::copies::{self, ADMISSION_RECORDS};
use crate::state::WebhookState;
use ichor_crds::{COPIED, EDITED_BY, GROUP, REQUEST_ID, YES, is_request_id};
use serde_json::value::RawValue;
use tokio::time::Instant;
use tracing::field::Empty;
use tracing::{Instrument as _, Span};

/// The answer to a request, with its labels for metrics.
pub(crate) struct Outcome {
    pub(crate) answer: Answer,
    pub(crate) decision: &'static str,
    pub(crate) reason: &'static str,
}

impl Outcome {
    /// The answer to a review that timed out.
    pub(crate) fn too_slow(uid: String) -> Self {
        let message = "the request timed out: try again".to_owned();
        Self {
            answer: Answer::denied(uid, status(504, "Timeout", message)),
            decision: "denied",
            reason: "Timeout",
        }
    }
}

/// The objects of a request.
#[allow(
    clippy::large_enum_variant,
    reason = "there is one for each request, and it is not moved"
)]
enum Objects<'a> {
    /// A subresource, which these rules do not cover. The policy `ichor-status-writers` protects `status`
    /// [only-controller-writes-status].
    Other,
    /// The new and the stored object. A deletion has only `old`.
    Object {
        object: Option<Stored<'a>>,
        old: Option<Stored<'a>>,
    },
}

/// Answers a request to the mutating webhook.
pub(crate) async fn mutate_request<K: AdmissionKind>(
    state: &WebhookState,
    webhook: &'static str,
    request: Request<'_>,
) -> Outcome {
    let span = span(webhook, &request, &request.uid);
    let may_be_forced = git::may_be_forced(&request);
    let outcome = mutate::<K>(state, request).instrument(span.clone()).await;
    finish(&span, outcome, may_be_forced)
}

async fn mutate<K: AdmissionKind>(state: &WebhookState, request: Request<'_>) -> Outcome {
    let patch = match read_objects::<K>(&request) {
        Err(invalid) => return invalid.outcome::<K>(request),
        Ok(Objects::Object {
            object: Some(object),
            old,
        }) => {
            match collect_facts::<K>(state, &request, Some(&object), old.as_ref()) {
                // The schema in the API server and the validating webhook reject a spec that cannot be read.
                Err(_) => json_patch::Patch::default(),
                Ok(mut facts) => {
                    if let Err(unknown) = mark_copy(state, &request, &mut facts).await {
                        let denial = Denial::from(unknown);
                        let status = denial.status(K::KIND, &facts.name);
                        return Outcome {
                            answer: Answer::denied(request.uid, status),
                            decision: "denied",
                            reason: denial.reason(),
                        };
                    }
                    let defaults = default_values(state, &request, &facts).await;
                    let owners = git::handed_over(&request, &object).filter(|_| !K::IS_ACTION);
                    mutate::patch(&facts, defaults, owners, &object, old.as_ref())
                }
            }
        }
        Ok(_) => json_patch::Patch::default(),
    };
    let reason = if patch.0.is_empty() {
        "Unchanged"
    } else {
        "Patched"
    };
    match Answer::allowed(request.uid.clone()).with_patch(&patch) {
        Ok(answer) => Outcome {
            answer,
            decision: "allowed",
            reason,
        },
        Err(error) => {
            let why = format!("cannot encode the patch: {error}");
            InvalidRequest::BadRequest(why).outcome::<K>(request)
        }
    }
}

/// Treats a repeated request as if it had arrived with the mark of a copy [git-repeats-nothing], and the copy of an
/// existing declaration as a new one.
async fn mark_copy<K: AdmissionKind>(
    state: &WebhookState,
    request: &Request<'_>,
    facts: &mut Facts<K>,
) -> Result<(), FailedLookup> {
    let lookups = Lookups::new(&state.0, &request.user_info, &request.namespace);
    if K::is_repeated(facts, &lookups).await? {
        facts.annotations.insert(COPIED.to_owned(), YES.to_owned());
    }
    if facts.is_exported && K::has_original(facts, &lookups).await? {
        facts.is_exported = false;
    }
    Ok(())
}

/// The defaults that admission sets in the spec. An unchanged spec is not modified, even if it was stored before this
/// webhook was installed: a finalizer must be removable without a change of the spec [let-finalizers-go].
async fn default_values<K: AdmissionKind>(
    state: &WebhookState,
    request: &Request<'_>,
    facts: &Facts<K>,
) -> Vec<DefaultValue> {
    if facts.spec().is_none() {
        return Vec::new();
    }
    let lookups = Lookups::new(&state.0, &request.user_info, &facts.namespace);
    let mut defaults = K::defaults(facts);
    defaults.extend(K::looked_up_default(facts, &lookups).await);
    defaults
}

/// Answers a request to the validating webhook.
pub(crate) async fn validate_request<K: AdmissionKind>(
    state: &WebhookState,
    webhook: &'static str,
    request: Request<'_>,
) -> Outcome {
    let read = match read_objects::<K>(&request) {
        Err(invalid) => Err(invalid),
        Ok(Objects::Other) => Ok(None),
        Ok(Objects::Object { object, old }) => {
            let facts = collect_facts::<K>(state, &request, object.as_ref(), old.as_ref());
            let facts = facts.map(|mut facts| {
                // The mutating webhook records an author only for an object that is not restored.
                facts.is_exported &= facts.annotations.get(EDITED_BY) != Some(&facts.caller);
                facts
            });
            facts.map(Some).map_err(InvalidRequest::BadRequest)
        }
    };
    let id = read
        .as_ref()
        .ok()
        .and_then(Option::as_ref)
        .and_then(mutation_request_id);
    let span = span(webhook, &request, id.unwrap_or(&request.uid));
    let may_be_forced = git::may_be_forced(&request);
    let outcome = validate(state, request, read)
        .instrument(span.clone())
        .await;
    finish(&span, outcome, may_be_forced)
}

fn finish(span: &Span, mut outcome: Outcome, may_be_forced: bool) -> Outcome {
    tracing::record_all!(span, decision = outcome.decision, reason = outcome.reason);
    if may_be_forced {
        outcome.answer.prevent_deletion();
    }
    outcome
}

/// The request ID that the mutating webhook recorded. Its review had another UID.
fn mutation_request_id<K: AdmissionKind>(facts: &Facts<K>) -> Option<&str> {
    facts.spec()?;
    let id = facts.annotations.get(REQUEST_ID)?;
    is_request_id(id).then_some(id)
}

fn span(webhook: &'static str, request: &Request<'_>, request_id: &str) -> Span {
    tracing::info_span!(
        "admission",
        request_id,
        webhook,
        operation = request.operation.as_str(),
        namespace = %request.namespace,
        name = %request.name,
        decision = Empty,
        reason = Empty,
    )
}

async fn validate<K: AdmissionKind>(
    state: &WebhookState,
    request: Request<'_>,
    read: Result<Option<Facts<K>>, InvalidRequest>,
) -> Outcome {
    let facts = match read {
        Ok(Some(facts)) => facts,
        Ok(None) => {
            let answer = Answer::allowed(request.uid);
            return Outcome {
                answer,
                decision: "allowed",
                reason: "NotCovered",
            };
        }
        Err(invalid) => return invalid.outcome::<K>(request),
    };
    let object = ObjectId::new(K::RESOURCE, &facts.name);
    let mut lookups = Lookups::new(&state.0, &request.user_info, &request.namespace);
    if facts.may_use_caches() {
        lookups.use_caches(object);
    }
    let (mut facts, mut verdict) = judge(facts, &lookups).await;
    // Caches have no part in other denials: a missing permission, or a failed lookup [refuse-only-after-live-read].
    let is_invalid = matches!(verdict.outcome, Err(Denial::Invalid(_)));
    if is_invalid && lookups.read_live() {
        (facts, verdict) = judge(facts, &lookups).await;
    }
    let Verdict { outcome, audit } = verdict;
    let (name, caller) = (&facts.name, &facts.caller);
    let dry_run = request.dry_run.unwrap_or(false);
    let (answer, decision, reason) = match outcome {
        Ok(mut warnings) => {
            warnings.extend(
                git::warnings(&request, K::KIND)
                    .into_iter()
                    .flatten()
                    .map(Into::into),
            );
            tracing::debug!(dry_run, "allowed");
            if !dry_run {
                remember(state, &facts, object);
            }
            let answer = Answer::allowed(request.uid).with_notes(audit, warnings);
            (answer, "allowed", "Allowed")
        }
        Err(denial) => {
            let message = denial.message(K::KIND, name);
            tracing::info!(%caller, dry_run, %message, "denied");
            let status = denial.status(K::KIND, name);
            let answer = Answer::denied(request.uid, status).with_notes(audit, Vec::new());
            (answer, "denied", denial.reason())
        }
    };
    Outcome {
        answer,
        decision,
        reason,
    }
}

/// Looks up the findings and applies the rules.
async fn judge<K: AdmissionKind>(facts: Facts<K>, lookups: &Lookups<'_>) -> (Facts<K>, Verdict) {
    // The future contains all lookups. Without the box, each future around it would copy them.
    let gathered = Box::pin(gather(&facts, lookups)).await;
    let permit = lookups.permit();
    let work = move || {
        let judged = evaluate(facts, gathered);
        // The objects that were found are dropped by now.
        drop(permit);
        judged
    };
    if lookups.has_slow_rules() {
        run_blocking(work).await
    } else {
        work()
    }
}

/// Remembers what was admitted, because caches do not show it yet.
fn remember<K: AdmissionKind>(state: &WebhookState, facts: &Facts<K>, object: ObjectId) {
    if matches!(facts.change, Change::Metadata) {
        return;
    }
    let spec = facts.spec();
    let fields = spec.map_or_default(K::spec_fields);
    let values = spec.map_or_default(K::compared_values);
    let values = values.iter().map(|(field, value)| (*field, value.as_str()));
    let fields = [ANY, ("metadata.name", facts.name.as_str())]
        .into_iter()
        .chain(fields)
        .chain(values);
    let recent = &state.0.recent;
    recent.add(K::RESOURCE, fields, object, Instant::now());
}

/// Reads the objects that the operation has.
fn read_objects<'a, K: AdmissionKind>(
    request: &Request<'a>,
) -> Result<Objects<'a>, InvalidRequest> {
    let resource = &request.resource;
    if resource.group != GROUP || resource.resource != K::RESOURCE {
        return Err(InvalidRequest::BadRequest(format!(
            "this path validates {}.{GROUP}, not {}.{}; correct the webhook configuration",
            K::RESOURCE,
            shorten(&resource.resource),
            shorten(&resource.group)
        )));
    }
    if request
        .sub_resource
        .as_deref()
        .is_some_and(|name| !name.is_empty())
    {
        return Ok(Objects::Other);
    }
    let (object, old) = match request.operation {
        Operation::Connect => {
            let why = format!("{} do not support CONNECT", K::RESOURCE);
            return Err(InvalidRequest::BadRequest(why));
        }
        Operation::Create => (Some(decode::<K>(request.object, OBJECT)?), None),
        Operation::Update => (
            Some(decode::<K>(request.object, OBJECT)?),
            Some(decode::<K>(request.old_object, OLD_OBJECT)?),
        ),
        Operation::Delete => (None, Some(decode::<K>(request.old_object, OLD_OBJECT)?)),
    };
    Ok(Objects::Object { object, old })
}

const OBJECT: &str = "object";
const OLD_OBJECT: &str = "oldObject";

/// Decodes an object after checking its size limits; `what` is its field in the request.
fn decode<'a, K: AdmissionKind>(
    text: Option<&'a RawValue>,
    what: &str,
) -> Result<Stored<'a>, InvalidRequest> {
    let unreadable = |error: serde_json::Error| {
        InvalidRequest::BadRequest(format!("cannot read {what} of the request: {error}"))
    };
    let Some(text) = text else {
        return Err(InvalidRequest::BadRequest(format!(
            "the request has no {what}"
        )));
    };
    match bounds::check(K::RESOURCE, text.get()) {
        Ok(()) => Stored::decode(text).map_err(unreadable),
        Err(BoundsError::Unreadable(error)) => Err(unreadable(error)),
        Err(BoundsError::Over(mut errors)) => {
            if what == OLD_OBJECT {
                for error in &mut errors {
                    error.path = format!("{OLD_OBJECT}.{}", error.path).into();
                }
            }
            Err(InvalidRequest::OverBounds(errors))
        }
    }
}

/// Collects the facts that require no lookup.
fn collect_facts<K: AdmissionKind>(
    state: &WebhookState,
    request: &Request<'_>,
    object: Option<&Stored<'_>>,
    old: Option<&Stored<'_>>,
) -> Result<Facts<K>, String> {
    let unreadable = |what: &'static str| move |error| format!("cannot read {what}: {error}");
    let ichor_annotations =
        |stored: Option<&Stored<'_>>| stored.map_or_default(Stored::ichor_annotations);
    let (annotations, old_annotations) =
        (ichor_annotations(object.or(old)), ichor_annotations(old));
    let is_started = copies::is_started(&annotations, &old_annotations);
    let change = match (object, old) {
        (None, old) => Change::Delete {
            old: old.and_then(|old| old.spec().ok()),
        },
        (Some(object), None) => Change::Create {
            spec: object.spec().map_err(unreadable("spec"))?,
        },
        (Some(object), Some(old)) if !is_started && old.same_spec(object) => Change::Metadata,
        (Some(object), Some(old)) => Change::Spec {
            spec: object.spec().map_err(unreadable("spec"))?,
            old: old.spec().map_err(unreadable("the stored spec"))?,
            status: Box::new(old.status().map_err(unreadable("the stored status"))?),
        },
    };
    let asks_for_retry =
        |stored: &Stored<'_>| stored.annotation(ichor_crds::RETRY) == Some(ichor_crds::YES);
    let retried = match object.zip(old) {
        Some((object, old)) if K::IS_ACTION && asks_for_retry(object) && !asks_for_retry(old) => {
            Some(Box::new((
                old.spec().map_err(unreadable("the stored spec"))?,
                old.status().map_err(unreadable("the stored status"))?,
            )))
        }
        Some(_) | None => None,
    };
    let is_new = |key: &String| {
        annotations.get(key) != old_annotations.get(key)
            && !ADMISSION_RECORDS.contains(&key.as_str())
    };
    let applied_annotations = object
        .filter(|_| annotations.keys().any(is_new))
        .map(|object| {
            let mut applied = object.applied();
            applied.retain(|key| annotations.contains_key(key) && is_new(key));
            applied
        });
    let is_adopted = |object: &Stored<'_>| {
        let is_patch = K::KIND == ichor_crds::TalosConfigPatch::KIND;
        is_patch && object.labels().contains_key(ichor_crds::ADOPTED)
    };
    let created = object.filter(|_| K::IS_ACTION && old.is_none());
    let changed = object.filter(|_| !matches!(change, Change::Metadata));
    let mut blank_fields = changed.map_or_default(Stored::blank_fields);
    if let (Some(object), None) = (object, old) {
        blank_fields.extend(object.emptied_targets());
    }
    let compared = old.filter(|_| !blank_fields.is_empty());
    Ok(Facts {
        caller: request.user_info.username.clone().unwrap_or_default(),
        review: request.uid.clone(),
        caller_uid: request.user_info.uid.clone().filter(|uid| !uid.is_empty()),
        // The managed fields have no time for an edit that only removes a field.
        reviewed_at: format!("{:.0}", (state.0.settings.clock)()),
        requested_at: created
            .and_then(Stored::changed_at)
            .map(|at| at.to_string()),
        origin: created.map(Stored::origin),
        namespace: request.namespace.clone(),
        // The API server sends a review without a name for each object when a collection is deleted.
        name: match (&change, old) {
            (Change::Delete { .. }, Some(old)) if request.name.is_empty() => old.name().to_owned(),
            _ => request.name.clone(),
        },
        change,
        annotations,
        old_annotations,
        is_started,
        retried,
        applied_annotations: applied_annotations.unwrap_or_default(),
        blank_fields,
        old_blank_fields: compared.map_or_default(Stored::blank_fields),
        is_adopted: old.is_none() && object.is_some_and(is_adopted),
        is_exported: old.is_none() && object.is_some_and(Stored::is_exported),
        labels: object.map_or_default(Stored::labels),
        relabels: object
            .zip(old)
            .is_some_and(|(object, old)| !object.same_labels(old)),
        adds_owner: object.is_some_and(|object| object.adds_owner(old)),
        ichor_namespace: state.0.settings.namespace.clone(),
        allow_local_addresses: state.0.settings.allow_local_addresses,
    })
}

/// Why a request is rejected before its rules are applied.
enum InvalidRequest {
    /// The request or an object cannot be decoded.
    BadRequest(String),
    /// Fields of an object exceed their limits.
    OverBounds(Vec<FieldError>),
}

impl InvalidRequest {
    fn outcome<K: AdmissionKind>(self, request: Request<'_>) -> Outcome {
        let (uid, name) = (request.uid, &request.name);
        let (answer, reason) = match self {
            Self::BadRequest(message) => {
                tracing::warn!(message, "invalid request");
                (Answer::bad_request(uid, message), "BadRequest")
            }
            Self::OverBounds(errors) => {
                let denial = Denial::Invalid(errors);
                let message = denial.message(K::KIND, name);
                tracing::warn!(message, "request over the size limits");
                let status = denial.status(K::KIND, name);
                (Answer::denied(uid, status), "OverBounds")
            }
        };
        Outcome {
            answer,
            decision: "denied",
            reason,
        }
    }
}
