//! Gets the client certificate with which a user reads machines directly.
//!
//! A user who may read the secrets bundle signs the certificate locally. Any other user creates a
//! TalosAccessRequest, which needs the verb `inspect` on the cluster instead of an approval.

use super::keyring::{Keyring, Slot};
use crate::actions::api::error::{ActionError, bounded};
use crate::actions::api::follow::{Follower, Update};
use crate::actions::api::object::{self, random_name};
use crate::actions::api::permission::is_allowed;
use crate::actions::credentials::{self, access};
use crate::actions::text::ichor_command;
use crate::runtime::clock;
use anyhow::{Context as _, bail, ensure};
use ichor_certs::access::PrivateKey;
use ichor_certs::{Role, mint};
use ichor_core::cluster::access::{State, is_reusable, ready, state};
use ichor_core::config::rotation::in_use;
use ichor_crds::{
    AccessApproval, LocalReference, TalosAccessRequest, TalosAccessRequestSpec, TalosCluster,
    TalosRole,
};
use ichor_talos::Credential;
use jiff::Timestamp;
use k8s_openapi::api::authentication::v1::SelfSubjectReview;
use kube::api::PostParams;
use kube::{Api, Client, ResourceExt as _};
use std::time::Duration;

/// Time limit for the controller to sign a request.
const SIGNING_TIMEOUT: Duration = Duration::from_secs(15);

/// A certificate with the role `os:reader` for the machines of one cluster.
#[derive(Clone, Debug)]
pub struct ReadAccess {
    pub(super) credential: Credential,
    /// When the certificate expires. Talos does not close open connections at that time.
    pub expires_at: Timestamp,
}

/// Gets read access to the machines of a cluster. The user's permissions are checked on every call,
/// even if the certificate of an earlier request is still valid.
pub async fn read_access(
    client: &Client,
    cluster: &TalosCluster,
    keyring: &Keyring,
) -> anyhow::Result<ReadAccess> {
    if let Some(bundle) = credentials::bundle(client, cluster).await? {
        let now = clock::now();
        let ca = bundle.os_ca(now)?;
        let certificate = mint::mint_client(ca, Role::Reader, now)?;
        return Ok(ReadAccess {
            credential: Credential::minted(ca, &certificate)?,
            expires_at: certificate.not_after(),
        });
    }
    require_inspect_verb(client, cluster).await?;
    let user = user_name(client).await?;
    let mut slot = keyring
        .lock_slot(&user, &cluster.uid().unwrap_or_default())
        .await;
    let (request, key) = match reusable_request(client, cluster, &slot).await? {
        Some(found) => found,
        None => create_request(client, cluster, &mut slot).await?,
    };
    // Release the lock before the wait for the signature. Other calls can now reuse the request.
    drop(slot);
    let config = access::talosconfig(&wait_until_signed(client, request).await?, key)?;
    let ca = config.ca.as_bytes();
    let certificate = config.signed.certificate.as_bytes();
    Ok(ReadAccess {
        credential: Credential::from_pem(ca, certificate, config.key.pem().as_bytes())?,
        expires_at: config.signed.not_after,
    })
}

async fn require_inspect_verb(client: &Client, cluster: &TalosCluster) -> Result<(), ActionError> {
    let namespace = cluster.namespace().unwrap_or_default();
    if is_allowed::<TalosCluster>(client, &namespace, "inspect", Some(&cluster.name_any())).await? {
        return Ok(());
    }
    Err(ActionError::NotAllowed(format!(
        "You may not read the logs, services and load of machines in cluster {}. Ask an administrator for the role ichor-inspector in namespace {namespace}",
        cluster.name_any()
    )))
}

async fn user_name(client: &Client) -> anyhow::Result<String> {
    let reviews = Api::all(client.clone());
    let params = PostParams::default();
    let review = SelfSubjectReview::default();
    let review = bounded(
        "checking your credentials",
        reviews.create(&params, &review),
    )
    .await?;
    let name = review.status.and_then(|status| status.user_info?.username);
    name.context("the API server does not say who you are")
}

/// Returns the user's last request and its key, if that request can still be used.
async fn reusable_request(
    client: &Client,
    cluster: &TalosCluster,
    slot: &Slot,
) -> anyhow::Result<Option<(TalosAccessRequest, PrivateKey)>> {
    let Some((name, key)) = slot.last_request() else {
        return Ok(None);
    };
    let requests = Api::namespaced(client.clone(), &cluster.namespace().unwrap_or_default());
    let found = bounded("reading the request", requests.get_opt(name)).await?;
    let usable = found
        .filter(|request| is_reusable(request, clock::now()) && has_current_ca(request, cluster));
    Ok(usable.map(|request| (request, key)))
}

/// Whether a request has the Talos CA from which the cluster issues now. A request from before a CA
/// rotation does not, so its client would not trust the machines. The result is also true if the
/// request is not signed yet, or if the CA was never rotated.
fn has_current_ca(request: &TalosAccessRequest, cluster: &TalosCluster) -> bool {
    let Some(request_ca) = request
        .status
        .as_ref()
        .and_then(|status| status.ca.as_deref())
    else {
        return true;
    };
    let Some(rotation) = cluster.rotated_cas().talos.as_ref() else {
        return true;
    };
    let (issuing_ca, _) = in_use(rotation);
    let first_certificate = |pem: &str| {
        ichor_certs::keys::certificates(pem.as_bytes())
            .into_iter()
            .next()
    };
    first_certificate(request_ca) == first_certificate(issuing_ca)
}

/// Creates a request with a new key, and keeps both in `slot` for later calls.
async fn create_request(
    client: &Client,
    cluster: &TalosCluster,
    slot: &mut Slot,
) -> anyhow::Result<(TalosAccessRequest, PrivateKey)> {
    let key = PrivateKey::for_talos()?;
    let spec = TalosAccessRequestSpec {
        cluster_ref: LocalReference {
            name: cluster.name_any(),
        },
        role: TalosRole::Reader,
        reason: "read the logs, services and load of machines".to_owned(),
        duration: "1h".to_owned(),
        csr: key.signing_request()?,
        approval: AccessApproval::Pending,
        inspect: Some(true),
    };
    let mut request = TalosAccessRequest::new(&random_name("inspect-"), spec);
    request.metadata.namespace = cluster.namespace();
    let request = object::create(client, &request, false).await?;
    ensure!(
        request.spec.is_inspection(),
        "the CRD of TalosAccessRequest is outdated; ask an administrator to apply the CRDs of this release"
    );
    slot.save_request(&request.name_any(), &key);
    Ok((request, key))
}

/// Waits until the controller has signed a request.
async fn wait_until_signed(
    client: &Client,
    mut request: TalosAccessRequest,
) -> anyhow::Result<TalosAccessRequest> {
    let deadline = tokio::time::Instant::now() + SIGNING_TIMEOUT;
    let name = request.name_any();
    let mut follower = Follower::new(client, &request);
    while !matches!(state(&request, clock::now()), State::Issued(_)) {
        if let Some(refusal) = ready(request.status.as_ref()) {
            bail!(
                "TalosAccessRequest {name} is not signed: {}",
                refusal.message
            );
        }
        let Ok(update) = tokio::time::timeout_at(deadline, follower.next()).await else {
            let status = ichor_command("status", &request.namespace().unwrap_or_default());
            bail!(
                "TalosAccessRequest {name} is not signed yet. To see whether the controller runs: {status}"
            );
        };
        match update? {
            Update::Changed(changed) => request = *changed,
            Update::Deleted => bail!("TalosAccessRequest {name} was deleted; try again"),
            Update::Unreachable(error) => return Err(error.into()),
        }
    }
    Ok(request)
}
