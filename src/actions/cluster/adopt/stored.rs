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
const ATTEMPTS: u32 = 30;

/// Fails unless the API server has the kinds of Ichor, and the user may read the clusters.
pub async fn check_installed(client: &Client, namespace: &str) -> Result<(), ActionError> {
    list::<TalosCluster>(client, namespace).await.map(drop)
}

/// Returns the objects, and the bundle of the stored cluster if its Secret exists.
pub(super) async fn read(
    client: &Client,
    request: &Request,
) -> Result<(Stored, Option<String>), AdoptError> {
    let namespace = &request.namespace;
    let clusters: Api<TalosCluster> = Api::namespaced(client.clone(), namespace);
    let secrets: Api<Secret> = Api::namespaced(client.clone(), namespace);
    let mut patches: Vec<TalosConfigPatch> = list(client, namespace).await?;
    for spec in patches.iter_mut().map(|it| &mut it.spec) {
        if let Some(secret) = &spec.secret_ref
            && spec.cluster_ref.name == request.cluster
        {
            let found = find(&secrets, &secret.name).await?;
            // Without its text, the machines of the patch are blocked.
            spec.patch = patch_text(secret, found.as_ref()).unwrap_or_default();
        }
    }
    let cluster = bounded("reading the cluster", clusters.get_opt(&request.cluster)).await?;
    let bundle = match &cluster {
        Some(it) => find(&secrets, &it.spec.secrets_bundle_ref.name).await?,
        None => None,
    };
    // A Secret without the key is an empty bundle, and not a missing one.
    let bundle = bundle.map(|it| {
        it.data
            .unwrap_or_default()
            .remove(BUNDLE_KEY)
            .unwrap_or_default()
    });
    let mut bundle = bundle.map(|it| it.0);
    if let Some(cluster) = cluster
        .as_ref()
        .filter(|it| it.rotated_cas().all().next().is_some())
    {
        bundle = Some(
            read_bundle(client, cluster)
                .await
                .map_err(AdoptError::bundle)?,
        );
    }
    let bundle = bundle.map(|bytes| ichor_certs::file::decode(&bytes).map(|it| it.to_string()));
    let stored = Stored {
        cluster,
        machines: list(client, namespace).await?,
        patches,
        storages: list(client, namespace).await?,
    };
    Ok((stored, bundle.transpose().map_err(AdoptError::bundle)?))
}

/// Just after Ichor was installed, the API server answers "too many requests" until it has a cache for the kind.
async fn list<K: Namespaced + InPart>(
    client: &Client,
    namespace: &str,
) -> Result<Vec<K>, ActionError> {
    let (all, mut attempt) = (ListParams::default(), 1);
    let objects = loop {
        match object::list::<K>(client, namespace, &all).await {
            Err(ActionError::Kube(kube::Error::Api(status)))
                if status.code == 429 && attempt < ATTEMPTS =>
            {
                attempt += 1;
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            listed => break listed?,
        }
    };
    let objects = objects
        .into_iter()
        .filter_map(|it| object::parsed::<K>(&it));
    Ok(objects.map(|it| (*it).clone()).collect())
}

async fn find(secrets: &Api<Secret>, name: &str) -> Result<Option<Secret>, ActionError> {
    bounded("reading a Secret", secrets.get_opt(name)).await
}
