//! Creates an object and its Secret in a way that the user can interrupt.
//!
//! The names of the object and of the Secret are random, and are chosen before the request is sent.
//! Even if no response arrives, both can therefore be looked up, deleted or reported.

use crate::actions::api::error::ActionError;
use crate::actions::api::object::{self, Namespaced};
use crate::actions::api::stored_secret::{Deletion, StoredSecret};
use k8s_openapi::api::core::v1::Secret;
use kube::Client;

/// The command or web request on whose behalf objects are created. It may be told to stop at any
/// time, for example by Ctrl-C.
pub trait Caller {
    /// Whether the caller has stopped.
    fn is_stopped(&self) -> bool;

    /// Waits for a read. Fails with [`ActionError::Unanswered`] if the caller stops first.
    fn unless_stopped<T>(&mut self, request: impl Answer<T>) -> impl Answer<T>;

    /// Waits for a write, or for the read that checks its result. A caller that stops should still
    /// wait briefly for the response, because the API server may carry out the write anyway.
    fn await_response<T>(&mut self, request: impl Answer<T>) -> impl Answer<T>;
}

/// A future that yields the response of the API server.
pub trait Answer<T>: Future<Output = Result<T, ActionError>> {}

impl<T, F: Future<Output = Result<T, ActionError>>> Answer<T> for F {}

/// Why an object was not created, and what the attempt has left behind.
pub struct NotCreated {
    /// The error that ended the attempt.
    pub error: ActionError,
    /// What became of the object.
    pub fate: Fate,
    /// The result of deleting the object's Secret, or `None` if no deletion was tried.
    pub secret: Option<Cleanup>,
}

/// What became of an object that was to be created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The object was not created, and will not appear later.
    Refused,
    /// The workflow gave up before the object was created.
    Abandoned,
    /// There was no clear response. The object with this name may exist, or may appear later.
    Unknown(String),
}

/// A Secret, and the result of its deletion.
pub struct Cleanup(pub StoredSecret, pub Result<Deletion, ActionError>);

impl NotCreated {
    fn new(error: ActionError, fate: Fate) -> Box<Self> {
        Box::new(Self {
            error,
            fate,
            secret: None,
        })
    }
}

/// Converts the error of a step that has created nothing.
impl From<ActionError> for Box<NotCreated> {
    fn from(error: ActionError) -> Self {
        match error {
            ActionError::Unanswered => NotCreated::new(error, Fate::Abandoned),
            error => NotCreated::new(error, Fate::Refused),
        }
    }
}

/// Creates a Secret. Deletes it again if the API server gave no clear response, or if the caller
/// has stopped meanwhile. `content` describes the Secret in messages.
pub async fn store(
    client: &Client,
    secret: &Secret,
    content: &'static str,
    caller: &mut impl Caller,
) -> Result<StoredSecret, Box<NotCreated>> {
    let mut stored = StoredSecret::planned(client, secret, content);
    let error = match caller.await_response(stored.create(secret)).await {
        Ok(()) if !caller.is_stopped() => return Ok(stored),
        Ok(()) => ActionError::Unanswered,
        Err(error) if error.is_not_created() => return Err(error.into()),
        Err(error) => error,
    };
    let mut failure = NotCreated::new(error, Fate::Abandoned);
    failure.secret = Some(discard(stored, caller).await);
    Err(failure)
}

/// Creates an object.
///
/// If the API server gives no clear response, the name is looked up once. `is_own` then decides
/// whether the object with that name was created by this call.
pub async fn create<K: Namespaced>(
    client: &Client,
    wanted: &K,
    is_own: impl FnOnce(&K) -> bool,
    caller: &mut impl Caller,
) -> Result<K, Box<NotCreated>> {
    let error = match caller
        .await_response(object::create(client, wanted, false))
        .await
    {
        Ok(created) => return Ok(created),
        Err(error) if error.is_not_created() => return Err(error.into()),
        Err(error) => error,
    };
    let fate = match caller.await_response(object::find(client, wanted)).await {
        Ok(Some(found)) if is_own(&found) => return Ok(found),
        Ok(Some(_)) => Fate::Refused,
        // The API server itself failed and stored nothing: the object will not appear later.
        Ok(None) if error.is_internal() => Fate::Refused,
        _ => Fate::Unknown(wanted.meta().name.clone().unwrap_or_default()),
    };
    Err(NotCreated::new(error, fate))
}

/// Deletes a Secret that is no longer needed.
pub async fn discard(secret: StoredSecret, caller: &mut impl Caller) -> Cleanup {
    let deletion = caller.await_response(secret.delete()).await;
    Cleanup(secret, deletion)
}
