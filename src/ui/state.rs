//! The state that all calls to the web UI's server share.

use super::login::Login;
use super::mirror::Mirrors;
use super::user::User;
use crate::actions::machine::live::Keyring;
use connectrpc::{ConnectError, RequestContext};
use kube::Client;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Maximum number of open streams from machines. Each stream buffers about 1 MiB at most, however
/// fast the machine writes its log.
const STREAMS_MAX: usize = 64;

/// The shared state of the server. Every service of the API is implemented on this type.
pub struct Ui {
    /// The client for the API server. It has no credentials if users log in with their own tokens.
    client: Client,
    pub namespace: String,
    pub login: Login,
    pub mirrors: Mirrors,
    pub keyring: Keyring,
    /// Has one permit for each stream from a machine that may be open.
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

    /// Whether the server may connect to an Image Factory or a Talos machine at a local address,
    /// such as loopback. Only a server for a single user may. A shared server would otherwise let
    /// its users reach services on its own host [no-local-addresses].
    pub(crate) fn may_dial_local_addresses(&self) -> bool {
        matches!(self.login, Login::Link(_))
    }

    /// Returns the user of a call. A Kubernetes token is not verified here: the API server checks
    /// it with each request.
    pub fn user(&self, context: &RequestContext) -> Result<User, ConnectError> {
        let authorization = self.login.authorization(context.headers())?;
        Ok(User::new(&self.client, authorization))
    }
}
