//! Gets the certificate for live reads. A reader of the bundle signs it, and others request it with the verb `inspect`.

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

/// Time that the controller gets to sign.
const SIGNING: Duration = Duration::from_secs(15);

/// The role `os:reader` in one cluster.
#[derive(Clone, Debug)]
pub struct ReadAccess {
    pub(super) credential: Credential,
    /// The end of the certificate. Talos does not close a connection then.
    pub expires_at: Timestamp,
}

/// Gets access to the machines of a cluster. The rights are checked each time, also if an earlier request is still valid.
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
    require_verb(client, cluster).await?;
    let user = user_name(client).await?;
    let mut slot = keyring
        .slot(&user, &cluster.uid().unwrap_or_default())
        .await;
    let (request, key) = match reusable(client, cluster, &slot).await? {
        Some(found) => found,
        None => create(client, cluster, &mut slot).await?,
    };
    drop(slot);
    let config = access::talosconfig(&signed(client, request).await?, key)?;
    let (ca, certificate) = (config.ca.as_bytes(), config.signed.certificate.as_bytes());
    Ok(ReadAccess {
        credential: Credential::from_pem(ca, certificate, config.key.pem().as_bytes())?,
        expires_at: config.signed.not_after,
    })
}

async fn require_verb(client: &Client, cluster: &TalosCluster) -> Result<(), ActionError> {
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
    let (reviews, params) = (Api::all(client.clone()), PostParams::default());
    let review = SelfSubjectReview::default();
    let review = bounded(
        "checking your credentials",
        reviews.create(&params, &review),
    )
    .await?;
    let name = review.status.and_then(|it| it.user_info?.username);
    name.context("the API server does not say who you are")
}

async fn reusable(
    client: &Client,
    cluster: &TalosCluster,
    slot: &Slot,
) -> anyhow::Result<Option<(TalosAccessRequest, PrivateKey)>> {
    let Some((name, key)) = slot.last() else {
        return Ok(None);
    };
    let requests = Api::namespaced(client.clone(), &cluster.namespace().unwrap_or_default());
    let found = bounded("reading the request", requests.get_opt(name)).await?;
    // A certificate from before a rotation does not trust the new CA.
    let knows_ca = |request: &TalosAccessRequest| {
        let known = request.status.as_ref().and_then(|it| it.ca.as_deref());
        let own = cluster.rotated_cas().talos.as_ref().map(|it| in_use(it).0);
        let first = |pem: &str| {
            ichor_certs::keys::certificates(pem.as_bytes())
                .into_iter()
                .next()
        };
        known
            .zip(own)
            .is_none_or(|(known, own)| first(known) == first(own))
    };
    let found = found.filter(|request| is_reusable(request, clock::now()) && knows_ca(request));
    Ok(found.map(|request| (request, key)))
}

async fn create(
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
        "the CRD of TalosAccessRequest is from an earlier release; ask an administrator to apply the CRDs of this one"
    );
    slot.keep(&request.name_any(), &key);
    Ok((request, key))
}

/// Waits until the controller has signed a request.
async fn signed(
    client: &Client,
    mut request: TalosAccessRequest,
) -> anyhow::Result<TalosAccessRequest> {
    let deadline = tokio::time::Instant::now() + SIGNING;
    let (name, mut follower) = (request.name_any(), Follower::new(client, &request));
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
