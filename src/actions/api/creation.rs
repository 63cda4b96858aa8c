//! Creates an object and its Secret. Their names are random and chosen in advance, so that they can be found, deleted or reported whenever the
//! caller stops.

use crate::actions::api::error::ActionError;
use crate::actions::api::object::{self, Namespaced};
use crate::actions::api::stored_secret::{Deletion, StoredSecret};
use k8s_openapi::api::core::v1::Secret;
use kube::Client;

/// The caller of a workflow, which may stop at any time, for example because of a signal.
pub trait Caller {
    /// Whether it has stopped.
    fn is_stopped(&self) -> bool;

    /// Waits for a request that only reads. The error is [`ActionError::Unanswered`] if the caller stops first.
    fn unless_stopped<T>(&mut self, request: impl Answer<T>) -> impl Answer<T>;

    /// Waits for a request that changes something. A caller that stops should still wait a little, because the API server may carry it out.
    fn answer<T>(&mut self, request: impl Answer<T>) -> impl Answer<T>;
}

/// The future answer of the API server.
pub trait Answer<T>: Future<Output = Result<T, ActionError>> {}

impl<T, F: Future<Output = Result<T, ActionError>>> Answer<T> for F {}

/// Why an object was not created, and what is left.
pub struct NotCreated {
    /// The cause.
    pub error: ActionError,
    /// What became of the object.
    pub fate: Fate,
    /// The result of deleting its Secret, if that was tried.
    pub secret: Option<Cleanup>,
}

/// What became of an object that was to be created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It was not created, and will not be.
    Refused,
    /// The workflow gave up without it.
    Abandoned,
    /// There was no clear answer. The object with this name may exist, or may be created later.
    Unknown(String),
}

/// A Secret, and the result of its deletion.
pub struct Cleanup(pub StoredSecret, pub Result<Deletion, ActionError>);

impl NotCreated {
    fn new(error: ActionError, fate: Fate) -> Box<Self> {
        let secret = None;
        Box::new(Self {
            error,
            fate,
            secret,
        })
    }
}

/// The error of a step before anything is created.
impl From<ActionError> for Box<NotCreated> {
    fn from(error: ActionError) -> Self {
        match error {
            ActionError::Unanswered => NotCreated::new(error, Fate::Abandoned),
            error => NotCreated::new(error, Fate::Refused),
        }
    }
}

/// Creates a Secret. It is deleted again if there is no clear answer, or if the caller has stopped.
pub async fn store(
    client: &Client,
    secret: &Secret,
    content: &'static str,
    caller: &mut impl Caller,
) -> Result<StoredSecret, Box<NotCreated>> {
    let mut stored = StoredSecret::planned(client, secret, content);
    let error = match caller.answer(stored.create(secret)).await {
        Ok(()) if !caller.is_stopped() => return Ok(stored),
        Ok(()) => ActionError::Unanswered,
        Err(error) if error.is_not_created() => return Err(error.into()),
        Err(error) => error,
    };
    let mut failure = NotCreated::new(error, Fate::Abandoned);
    failure.secret = Some(discard(stored, caller).await);
    Err(failure)
}

/// Creates an object. If there is no clear answer, it is looked up once. `is_own` says whether an object with its name is this one.
pub async fn create<K: Namespaced>(
    client: &Client,
    wanted: &K,
    is_own: impl FnOnce(&K) -> bool,
    caller: &mut impl Caller,
) -> Result<K, Box<NotCreated>> {
    let error = match caller.answer(object::create(client, wanted, false)).await {
        Ok(created) => return Ok(created),
        Err(error) if error.is_not_created() => return Err(error.into()),
        Err(error) => error,
    };
    let fate = match caller.answer(object::find(client, wanted)).await {
        Ok(Some(found)) if is_own(&found) => return Ok(found),
        Ok(Some(_)) => Fate::Refused,
        // The API server itself failed and stored nothing: the object will not appear later.
        Ok(None) if error.is_internal() => Fate::Refused,
        _ => Fate::Unknown(wanted.meta().name.clone().unwrap_or_default()),
    };
    Err(NotCreated::new(error, fate))
}

/// Deletes a Secret that nothing needs.
pub async fn discard(secret: StoredSecret, caller: &mut impl Caller) -> Cleanup {
    let deletion = caller.answer(secret.delete()).await;
    Cleanup(secret, deletion)
}
