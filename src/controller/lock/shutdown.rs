//! The mark of a cluster's shutdown (record 0067, decision 3). It is derived from the operations and not stored, so it cannot be stale, and
//! deleting the operation ends a shutdown that cannot finish. Operations are read as untyped objects from the API server, because an
//! operation of a newer version is a mark, too.

use super::Purpose;
use crate::kit::live;
use ichor_core::cluster::disruption::Shutdown;
use ichor_crds::TalosOperation;
use kube::api::DynamicObject;
use kube::{Api, Client};

/// The operations of a namespace, as untyped objects.
pub(super) type Operations = Api<DynamicObject>;

pub(super) fn operations(client: &Client, namespace: &str) -> Operations {
    live::api::<TalosOperation>(client, namespace)
}

/// Finds a shutdown of `cluster` that blocks a request.
pub(super) async fn mark(
    api: &Operations,
    purpose: &Purpose,
    cluster: &str,
) -> Result<Option<String>, kube::Error> {
    let of_cluster = format!("spec.clusterRef.name={cluster}");
    let shutdown = |operation: DynamicObject| Shutdown::of(&operation, cluster, &purpose.uid);
    let found = live::list(api, Some(&of_cluster), shutdown);
    Ok(Shutdown::blocking(found.await?))
}
