//! Creates and reads objects with the rights of the user.

use crate::actions::api::error::{ActionError, bounded};
use ichor_core::common::schema::without_empty_metadata;
use ichor_core::{InPart, Parsed};
use k8s_openapi::NamespaceResourceScope;
use kube::api::{ApiResource, DynamicObject, ListParams, Patch, PatchParams, PostParams};
use kube::{Api, Client, Resource};
use rand::RngExt as _;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::fmt::Debug;

/// Field manager of changes by the command line.
pub const FIELD_MANAGER: &str = "ichor-cli";

/// A kind whose objects are in a namespace.
pub trait Namespaced:
    Resource<DynamicType = (), Scope = NamespaceResourceScope>
    + Clone
    + Debug
    + DeserializeOwned
    + Serialize
{
}

impl<K> Namespaced for K where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + Debug
        + DeserializeOwned
        + Serialize
{
}

/// Returns a random name like those that the API server makes from `generateName`. The name is known even if the API server does not
/// answer, so a created object can be found.
pub fn random_name(prefix: &str) -> String {
    // The letters and digits that Kubernetes uses. They form no words and are not confused with each other.
    const LETTERS: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";
    const LENGTH: usize = 8;
    let mut random = rand::rng();
    let suffix = (0..LENGTH).map(|_| char::from(LETTERS[random.random_range(0..LETTERS.len())]));
    prefix.chars().chain(suffix).collect()
}

/// Creates the object. With `dry_run`, the API server validates it without storing it.
pub async fn create<K: Namespaced>(
    client: &Client,
    object: &K,
    dry_run: bool,
) -> Result<K, ActionError> {
    let (objects, params) = (siblings(client, object), post_params(dry_run));
    bounded("creating the object", objects.create(&params, object)).await
}

/// Replaces the stored object, which must still have the resource version of this one.
pub async fn replace<K: Namespaced>(
    client: &Client,
    object: &K,
    dry_run: bool,
) -> Result<K, ActionError> {
    let name = object.meta().name.as_deref().unwrap_or_default();
    let (objects, params) = (siblings(client, object), post_params(dry_run));
    bounded("writing the object", objects.replace(name, &params, object)).await
}

fn post_params(dry_run: bool) -> PostParams {
    PostParams {
        dry_run,
        field_manager: Some(FIELD_MANAGER.to_owned()),
    }
}

/// Reads the object with the name and namespace of this one, if it exists.
pub async fn find<K: Namespaced>(client: &Client, object: &K) -> Result<Option<K>, ActionError> {
    let name = object.meta().name.as_deref().unwrap_or_default();
    let objects = siblings(client, object);
    bounded("reading the object", objects.get_opt(name)).await
}

/// Sends a merge patch for the object. `action` is for the message about a timeout.
pub async fn merge<K: Namespaced>(
    client: &Client,
    object: &K,
    patch: Value,
    action: &'static str,
) -> Result<K, ActionError> {
    let name = object.meta().name.as_deref().unwrap_or_default();
    let (objects, params) = (siblings(client, object), patch_params());
    bounded(action, objects.patch(name, &params, &Patch::Merge(patch))).await
}

/// Lets the API server validate a merge patch for the object, without storing it.
pub async fn try_merge<K: Namespaced>(
    client: &Client,
    object: &K,
    patch: &Value,
) -> Result<K, ActionError> {
    let name = object.meta().name.as_deref().unwrap_or_default();
    let objects = siblings(client, object);
    let params = patch_params().dry_run();
    bounded(
        "checking the change",
        objects.patch(name, &params, &Patch::Merge(patch)),
    )
    .await
}

/// Returns the parameters of a patch.
pub fn patch_params() -> PatchParams {
    PatchParams {
        field_manager: Some(FIELD_MANAGER.to_owned()),
        ..PatchParams::default()
    }
}

/// Returns access to the objects of the same kind and namespace.
pub fn siblings<K: Namespaced>(client: &Client, object: &K) -> Api<K> {
    let namespace = object.meta().namespace.as_deref().unwrap_or_default();
    Api::namespaced(client.clone(), namespace)
}

/// Selects the objects of a cluster.
pub fn of_cluster(name: &str) -> ListParams {
    ListParams::default().fields(&format!("spec.clusterRef.name={name}"))
}

/// Decodes an object, as far as this version can.
pub fn parsed<K: InPart>(object: &DynamicObject) -> Option<Parsed<K>> {
    Parsed::read(&serde_json::to_value(object).ok()?)
}

/// Reads the objects of a kind that match the field selector, with all fields that the API server has.
pub async fn list<K: Namespaced>(
    client: &Client,
    namespace: &str,
    selector: &ListParams,
) -> Result<Vec<DynamicObject>, ActionError> {
    let kind = ApiResource::erase::<K>(&());
    let objects: Api<DynamicObject> = Api::namespaced_with(client.clone(), namespace, &kind);
    let listed = bounded("reading the objects", objects.list(selector)).await?;
    Ok(listed.items)
}

/// Decodes the objects of a kind. The error repeats no value.
pub fn of_kind<'a, K: serde::de::DeserializeOwned>(
    all: impl IntoIterator<Item = &'a serde_json::Value>,
    kind: &str,
) -> anyhow::Result<Vec<K>> {
    let parse = |object: &serde_json::Value| {
        let invalid = |error: serde_path_to_error::Error<_>| {
            anyhow::anyhow!(
                "{kind} {} is not valid at {}",
                object["metadata"]["name"],
                error.path()
            )
        };
        serde_path_to_error::deserialize(without_empty_metadata(object.clone())).map_err(invalid)
    };
    all.into_iter()
        .filter(|it| it["kind"] == kind)
        .map(parse)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_names_are_names_of_objects() {
        let (one, other) = (random_name("reclaim-"), random_name("reclaim-"));
        assert_ne!(one, other);
        let suffix = one.strip_prefix("reclaim-").expect("the prefix");
        let fits = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
        assert!(suffix.len() == 8 && suffix.chars().all(fits), "{one}");
    }
}
