//! Writes a status only if it changed, and only over the version of the object from which it was made [steady-state-writes-nothing].

use super::events::Events;
use super::keys::Kind;
use super::overwritten::Overwritten;
use super::{Next, is_conflict};
use crate::runtime::clock;
use ichor_core::Notice;
use ichor_core::common::status::{same, set_progress};
use ichor_crds::is_copied;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::api::PostParams;
use kube::core::Request;
use kube::core::object::HasStatus;
use kube::{Api, ResourceExt};
use serde::Serialize;
use std::sync::LazyLock;
use std::time::Duration;

/// Maximum number of attempts to write the answer to a recorded call.
const ATTEMPTS: usize = 3;
/// Time between two of these attempts.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// All reconcilers share this, because several of them write the status of a cluster.
static OVERWRITTEN: LazyLock<Overwritten> = LazyLock::new(Overwritten::default);

/// A kind whose status reconcilers write.
pub trait Reported: Kind + HasStatus<Status: Serialize> {
    /// Returns the conditions in a status.
    fn conditions(status: &mut Self::Status) -> &mut Vec<Condition>;

    /// Returns the Events for a change of the status from `old` to that of `new`.
    fn notices(old: Option<&Self::Status>, new: &Self) -> Vec<Notice>;
}

/// Writes the status of an object that has a steady state, if it changed, and an Event for each transition. `next` is what follows the
/// reconcile.
pub async fn write<K: Reported>(
    api: &Api<K>,
    events: &Events,
    object: &K,
    status: K::Status,
    next: Next,
) -> Result<K, kube::Error> {
    let written = replace(api, object, status, next == Next::OnEvent).await?;
    publish(events, object, &written).await;
    Ok(written)
}

/// Writes the status of a request if it changed, but no Events, which may take a while. Returns the request as stored.
pub async fn put<K: Reported>(
    api: &Api<K>,
    object: &K,
    status: K::Status,
) -> Result<K, kube::Error> {
    // A request that waits for a consent is in progress, not stalled: it needs the person, but nothing is wrong.
    // An inactive copy is stalled, or Flux would wait for it at every commit.
    replace(api, object, status, is_copied(object)).await
}

/// An object after a recorded call.
#[derive(Debug)]
pub struct Called<K> {
    /// The object with the record.
    pub recorded: K,
    /// The object with the answer, if that has changed it.
    pub answered: Option<K>,
}

impl<K> Called<K> {
    /// Returns the last version of the object.
    pub fn latest(&self) -> &K {
        self.answered.as_ref().unwrap_or(&self.recorded)
    }
}

/// Writes a status with the record of a call, sends the call, and writes its answer [at-most-once]. The record is only written over the version
/// `live`, so only one process can send the call. After that, no failure is an error: the record either remains or is removed.
///
/// `prove` returns the order if the stored object has its record. `answered` gets the latest object, the recorded one and the answer.
pub async fn at_most_once<K: Reported, O, A: Default + Sync, F: Future<Output = A>>(
    api: &Api<K>,
    live: &K,
    status: K::Status,
    prove: impl FnOnce(&K) -> Option<O>,
    send: impl FnOnce(O) -> F,
    answered: impl Fn(&K, &K, &A) -> Option<K::Status> + Send + Sync,
) -> Result<Called<K>, kube::Error> {
    let recorded = put(api, live, status).await?;
    let answer = match prove(&recorded) {
        Some(order) => Box::pin(send(order)).await,
        None => A::default(),
    };
    let amended = |latest: &K| answered(latest, &recorded, &answer);
    let answered = Box::pin(amend(api, &recorded, amended)).await;
    Ok(Called { recorded, answered })
}

/// Writes what followed from a recorded call, but no Events. If the object was changed meanwhile or the API server is busy, the object is
/// read again. `amended` returns the new status, or `None` if the object no longer has the record. If all attempts fail, the record remains.
pub async fn amend<K: Reported>(
    api: &Api<K>,
    recorded: &K,
    amended: impl Fn(&K) -> Option<K::Status> + Send + Sync,
) -> Option<K> {
    let mut latest = recorded.clone();
    for attempt in 1..=ATTEMPTS {
        match put(api, &latest, amended(&latest)?).await {
            Ok(written) => return Some(written),
            Err(error) if attempt < ATTEMPTS && is_conflict(&error) => {
                tracing::debug!(%error, "the object was changed during a recorded call");
            }
            Err(error) => {
                tracing::warn!(%error, "the answer to a recorded call could not be written to the status");
            }
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
        match api.get_opt(&recorded.name_any()).await {
            Ok(Some(live)) => latest = live,
            Ok(None) => return None,
            Err(_) => {}
        }
    }
    None
}

async fn replace<K: Reported>(
    api: &Api<K>,
    object: &K,
    mut status: K::Status,
    needs_person: bool,
) -> Result<K, kube::Error> {
    set_progress(K::conditions(&mut status), needs_person, clock::now());
    let mut changed = object.clone();
    *changed.status_mut() = Some(status);
    changed.derive_status();
    let is_same = same(&object.status(), &changed.status());
    // A late store has the status from before the last write. A return to that status must end in a conflict, so that it is tried again.
    if is_same && !object.is_migrated() && !OVERWRITTEN.contains(object) {
        return Ok(object.clone());
    }
    // A write without an answer may have been stored, too.
    let note = OVERWRITTEN.note(object);
    let written = store_strictly(api, &changed).await?;
    if written.resource_version() == object.resource_version() {
        OVERWRITTEN.forget(note);
    } else {
        // Another writer may have confirmed the version just before this write.
        OVERWRITTEN.note(object);
    }
    Ok(written)
}

/// Replaces the stored status with that of `object`, even if they are equal. Every status is written through this function.
///
/// The API server refuses a field that its CRD lacks. By default it would drop the field, and a record would be lost unnoticed.
pub async fn store_strictly<K: Kind>(api: &Api<K>, object: &K) -> Result<K, kube::Error> {
    let body = serde_json::to_vec(object).map_err(kube::Error::SerdeError)?;
    let mut request = Request::new(api.resource_url())
        .replace_subresource("status", &object.name_any(), &PostParams::default(), body)
        .map_err(kube::Error::BuildRequest)?;
    // `PostParams` has no option for this parameter.
    let strict = format!("{}?fieldValidation=Strict", request.uri().path());
    *request.uri_mut() =
        http::Uri::try_from(strict).map_err(|error| kube::Error::HttpError(error.into()))?;
    request.extensions_mut().insert("replace_status");
    api.clone().into_client().request(request).await
}

/// Writes an Event for each transition between two versions of an object.
pub async fn publish<K: Reported>(events: &Events, old: &K, new: &K) {
    let regarding = new.object_ref(&());
    for notice in K::notices(old.status(), new) {
        events.publish(&regarding, &notice).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::{Request, Response};
    use ichor_crds::{TalosConfigPatch, TalosConfigPatchStatus, TalosMachine};
    use kube::Client;
    use kube::client::Body;
    use serde_json::json;

    /// Answers with this code, and with the object in the version that it was sent.
    fn answering<K: Kind>(code: u16) -> Api<K> {
        let service = tower::service_fn(move |request: Request<Body>| async move {
            assert_eq!(request.uri().query(), Some("fieldValidation=Strict"));
            Response::builder().status(code).body(request.into_body())
        });
        Api::default_namespaced(Client::new(service, "ichor-system"))
    }

    #[tokio::test]
    async fn an_equal_status_is_sent_if_it_was_migrated() {
        for (uid, status, is_sent) in [
            ("unmarked", json!({}), true),
            ("current", json!({"format": 1}), false),
        ] {
            let stored = json!({
                "metadata": {"name": "a", "uid": uid, "resourceVersion": "1"},
                "spec": {"approval": "Approved", "identity": {"uuid": "a"}},
                "status": status,
            });
            let stored: TalosMachine = serde_json::from_value(stored).expect("a machine");
            let status = stored.status.clone().expect("a status");
            let written = put(&answering(504), &stored, status).await;
            assert_eq!(written.is_err(), is_sent, "{uid}");
        }
    }

    #[tokio::test]
    async fn after_a_lost_answer_an_equal_status_is_sent_until_the_version_is_confirmed() {
        let stored = json!({
            "metadata": {"name": "a", "uid": "lost-answer", "resourceVersion": "1"},
            "spec": {"clusterRef": {"name": "a"}},
            "status": {"machines": 1},
        });
        let stored: TalosConfigPatch = serde_json::from_value(stored).expect("a patch");
        for (step, machines, code, succeeds) in [
            ("an equal status is not sent", 1, 504, true),
            ("the answer to a change is lost", 2, 504, false),
            ("the equal status is sent", 1, 504, false),
            ("the change was not stored", 1, 200, true),
            ("the equal status is no longer sent", 1, 504, true),
        ] {
            let status = TalosConfigPatchStatus {
                machines: Some(machines),
                ..TalosConfigPatchStatus::default()
            };
            let written = put(&answering(code), &stored, status).await;
            assert_eq!(written.is_ok(), succeeds, "{step}");
        }
    }
}
