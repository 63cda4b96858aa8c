//! Connects to a cluster's Kubernetes API and machines to preview an operation. The credentials
//! come from the secrets bundle, which is read with the user's permissions.

use crate::access::{KubernetesAccess, Managed, Nodes};
use crate::actions::credentials::bundle;
use crate::runtime::api_server::Roots;
use crate::runtime::clock;
use anyhow::Context as _;
use ichor_certs::Role;
use ichor_certs::mint::mint_client;
use ichor_core::talos::readyz::{Answer, Question};
use ichor_crds::TalosCluster;
use ichor_talos::Credential;
use kube::{Client, ResourceExt as _};
use std::sync::Arc;
use std::time::Duration;

/// Time limit for one read from a cluster's Kubernetes API, which may be down.
pub const API_TIMEOUT: Duration = Duration::from_secs(5);
const NO_BUNDLE: &str = "you may not read the secrets bundle of the cluster";

/// Connects to the endpoint of a cluster with a certificate from its secrets bundle.
pub async fn as_administrator(client: &Client, cluster: &TalosCluster) -> anyhow::Result<Nodes> {
    let (access, managed) = kubernetes_access(client, cluster).await?;
    Ok(access.as_administrator(&managed)?)
}

/// Prepares access to a cluster's Kubernetes API. Fails if the user may not read the secrets
/// bundle.
async fn kubernetes_access(
    client: &Client,
    cluster: &TalosCluster,
) -> anyhow::Result<(KubernetesAccess, Managed)> {
    let bundle = bundle(client, cluster).await?;
    let managed = Managed {
        name: cluster.name_any(),
        object: Arc::new(cluster.clone().into()),
        bundle: Arc::new(bundle.context(NO_BUNDLE)?),
    };
    let allow_local_addresses = true;
    let access = KubernetesAccess::new(client.clone(), Roots::default(), allow_local_addresses);
    Ok((access, managed))
}

/// Returns a certificate for `os:admin` from the secrets bundle of a cluster.
pub(super) async fn talos_admin_credential(
    client: &Client,
    cluster: &TalosCluster,
) -> anyhow::Result<Credential> {
    let bundle = bundle(client, cluster).await?.context(NO_BUNDLE)?;
    let now = clock::now();
    let ca = bundle.os_ca(now)?;
    Ok(Credential::minted(ca, &mint_client(ca, Role::Admin, now)?)?)
}

/// Asks for `/readyz` at the endpoint in the spec of a cluster.
pub async fn ask_endpoint(client: &Client, cluster: &TalosCluster) -> anyhow::Result<Answer> {
    let (access, managed) = kubernetes_access(client, cluster).await?;
    let question = Question::endpoint(cluster, []);
    Ok(access.probe_readyz(&managed, question).await.answer)
}
