//! The state of the server.

use super::login::Login;
use super::mirror::Mirrors;
use super::user::User;
use crate::actions::machine::live::Keyring;
use connectrpc::{ConnectError, RequestContext};
use kube::Client;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Maximum number of streams from machines. Each keeps about 1 MiB at most, however fast its log is.
const STREAMS_MAX: usize = 64;

/// What all calls share.
pub struct Ui {
    /// It has no credentials if users bring their tokens.
    client: Client,
    pub namespace: String,
    pub login: Login,
    pub mirrors: Mirrors,
    pub keyring: Keyring,
    pub streams: Arc<Semaphore>,
}

impl Ui {
    pub fn new(client: Client, namespace: &str, login: Login) -> Self {
        Self {
            client,
            namespace: namespace.to_owned(),
            login,
            mirrors: Mirrors::default(),
            keyring: Keyring::default(),
            streams: Arc::new(Semaphore::new(STREAMS_MAX)),
        }
    }

    /// Whether an Image Factory or a Talos machine may be on this machine. A server for other people must not dial its own machine for them [no-local-addresses].
    pub fn may_dial_local_addresses(&self) -> bool {
        matches!(self.login, Login::Link(_))
    }

    /// Returns the user of a call. The API server checks their token with each request.
    pub fn user(&self, context: &RequestContext) -> Result<User, ConnectError> {
        let authorization = self.login.authorization(context.headers())?;
        Ok(User::new(&self.client, authorization))
    }
}
