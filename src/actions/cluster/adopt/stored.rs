//! Reads the objects that exist before an adoption.

use super::{AdoptError, Request};
use crate::actions::api::error::{ActionError, bounded};
use crate::actions::api::object::{self, Namespaced};
use crate::actions::config::read_bundle;
use ichor_core::InPart;
use ichor_core::setup::adopt::Stored;
use ichor_crds::{BUNDLE_KEY, TalosCluster, TalosConfigPatch};
use ichor_webhook::patch_text;
use k8s_openapi::api::core::v1::Secret;
use kube::api::ListParams;
use kube::{Api, Client};
use std::time::Duration;

/// Maximum number of attempts to read a list, one second apart.
const LIST_ATTEMPTS: u32 = 30;

/// Fails unless Ichor's CRDs are installed and the user may list the TalosClusters.
pub async fn check_installed(client: &Client, namespace: &str) -> Result<(), ActionError> {
    list_with_retries::<TalosCluster>(client, namespace)
        .await
        .map(drop)
}

/// Returns the stored objects, and the text of the cluster's secrets bundle if the TalosCluster and
/// its Secret exist.
pub(super) async fn read(
    client: &Client,
    request: &Request,
) -> Result<(Stored, Option<String>), AdoptError> {
    let namespace = &request.namespace;
    let clusters: Api<TalosCluster> = Api::namespaced(client.clone(), namespace);
    let secrets: Api<Secret> = Api::namespaced(client.clone(), namespace);
    let mut patches: Vec<TalosConfigPatch> = list_with_retries(client, namespace).await?;
    for spec in patches.iter_mut().map(|patch| &mut patch.spec) {
        if let Some(secret) = &spec.secret_ref
            && spec.cluster_ref.name == request.cluster
        {
            let found = find_secret(&secrets, &secret.name).await?;
            // If the Secret does not provide the text, the patch stays empty. The plan then blocks
            // the machines to which the patch applies.
            spec.patch = patch_text(secret, found.as_ref()).unwrap_or_default();
        }
    }
    let cluster = bounded("reading the cluster", clusters.get_opt(&request.cluster)).await?;
    let bundle_secret = match &cluster {
        Some(cluster) => find_secret(&secrets, &cluster.spec.secrets_bundle_ref.name).await?,
        None => None,
    };
    // A Secret that lacks the key counts as an empty bundle, and not as a missing bundle.
    let mut bundle = bundle_secret.map(|secret| {
        let mut data = secret.data.unwrap_or_default();
        data.remove(BUNDLE_KEY).unwrap_or_default().0
    });
    // After a rotation, that Secret still has the old CAs. `read_bundle` puts in the current CAs.
    if let Some(cluster) = &cluster
        && cluster.rotated_cas().all().next().is_some()
    {
        let current = read_bundle(client, cluster).await;
        bundle = Some(current.map_err(AdoptError::unusable_bundle)?);
    }
    let bundle = bundle.map(|bytes| ichor_certs::file::decode(&bytes).map(|text| text.to_string()));
    let stored = Stored {
        cluster,
        machines: list_with_retries(client, namespace).await?,
        patches,
        storages: list_with_retries(client, namespace).await?,
    };
    Ok((
        stored,
        bundle.transpose().map_err(AdoptError::unusable_bundle)?,
    ))
}

/// Lists the objects of a kind, and retries on "429 Too Many Requests". Just after Ichor was
/// installed, the API server responds with that status until it has a cache for the kind.
async fn list_with_retries<K: Namespaced + InPart>(
    client: &Client,
    namespace: &str,
) -> Result<Vec<K>, ActionError> {
    let all = ListParams::default();
    let mut attempt = 1;
    let objects = loop {
        match object::list::<K>(client, namespace, &all).await {
            Err(ActionError::Kube(kube::Error::Api(status)))
                if status.code == 429 && attempt < LIST_ATTEMPTS =>
            {
                attempt += 1;
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            listed => break listed?,
        }
    };
    Ok(objects
        .into_iter()
        .filter_map(|dynamic| object::parsed::<K>(&dynamic))
        .map(|parsed| (*parsed).clone())
        .collect())
}

async fn find_secret(secrets: &Api<Secret>, name: &str) -> Result<Option<Secret>, ActionError> {
    bounded("reading a Secret", secrets.get_opt(name)).await
}
