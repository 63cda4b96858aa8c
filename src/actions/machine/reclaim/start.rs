//! Creates a MachineReclaim and the Secret with its talosconfig, or reads an existing
//! MachineReclaim.

use super::request::{NAME_PREFIX, ReclaimRequest};
use crate::actions::api::creation::{self, Caller, NotCreated};
use crate::actions::api::error::{ActionError, bounded};
use crate::actions::api::object::random_name;
use crate::actions::api::stored_secret::StoredSecret;
use crate::actions::api::talosconfig::{self, CONTENT, SingleContext, check_rights};
use ichor_crds::MachineReclaim;
use kube::{Api, Client};

/// A MachineReclaim that the caller can now follow.
pub struct Started {
    /// The request as it was created or found.
    pub request: MachineReclaim,
    /// The Secret that holds the request's talosconfig, if one was stored.
    pub secret: Option<StoredSecret>,
    /// Why the request could not be made the owner of the Secret.
    pub set_owner_error: Option<ActionError>,
}

/// Creates a MachineReclaim with a random name.
///
/// If a `talosconfig` is given, it is stored in a Secret, which replaces the credential in
/// `wanted`. The Secret is only created if the user may also delete it again.
pub async fn start(
    client: &Client,
    namespace: &str,
    mut wanted: ReclaimRequest,
    talosconfig: Option<SingleContext>,
    caller: &mut impl Caller,
) -> Result<Started, Box<NotCreated>> {
    let mut secret = None;
    if let Some(talosconfig) = talosconfig {
        caller
            .unless_stopped(check_rights(client, namespace))
            .await?;
        let content = talosconfig::secret(namespace, talosconfig.text);
        let stored = creation::store(client, &content, CONTENT, caller).await?;
        wanted.credential_secret = Some(stored.name.clone());
        secret = Some(stored);
    }
    wanted.name = Some(random_name(NAME_PREFIX));
    // The name is random, so any request with that name was created by this call.
    let request = match creation::create(client, &wanted.build(namespace), |_| true, caller).await {
        Ok(request) => request,
        Err(mut failure) => {
            // Delete the Secret even if the creation got no clear response. The request cannot
            // appear afterwards, because admission rejects a request whose Secret is missing.
            if let Some(secret) = secret {
                failure.secret = Some(creation::discard(secret, caller).await);
            }
            return Err(failure);
        }
    };
    let set_owner_error = match &secret {
        Some(secret) => caller
            .await_response(secret.set_owner(&request))
            .await
            .err(),
        None => None,
    };
    Ok(Started {
        request,
        secret,
        set_owner_error,
    })
}

/// Reads an existing request.
pub async fn read_existing(
    client: &Client,
    namespace: &str,
    name: &str,
) -> Result<Started, ActionError> {
    let requests: Api<MachineReclaim> = Api::namespaced(client.clone(), namespace);
    let request = bounded("reading the request", requests.get(name)).await?;
    Ok(Started {
        secret: StoredSecret::of(client, &request),
        request,
        set_owner_error: None,
    })
}
