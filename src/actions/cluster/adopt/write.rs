//! Writes a plan. `spec.manage` is set last, so the objects of an unfinished adoption have no effect, and the next one replaces them.

use super::{AdoptError, Adoption};
use crate::actions::api::error::{ActionError, bounded};
use crate::actions::api::object::{self, Namespaced};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use ichor_core::setup::adopt::{Adopted, Derived, Plan};
use ichor_crds::{ADOPTED, BUNDLE_KEY, TalosConfigPatch};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::api::DeleteParams;
use kube::{Api, Client, ResourceExt as _};
use std::collections::BTreeMap;

/// Maximum number of objects that are written at once.
const AT_ONCE: usize = 4;
/// Maximum number of attempts while the controller writes the status of an object.
const ATTEMPTS: u32 = 10;

/// The object names of machines, and why admission refuses an object that they need.
type Refusal = (Vec<String>, String);

/// Writes the objects. If admission refuses one, the machines that need it are blocked in the returned plan.
pub async fn write(client: &Client, adoption: Adoption) -> Result<Plan, AdoptError> {
    let bundle = adoption.bundle_secret();
    let mut plan = adoption.plan;
    if plan.takes_over {
        // The user may lack the verb for the last step.
        put(client, &plan.cluster, true).await?;
    }
    if let Some(secret) = &bundle {
        put_secret(client, secret).await?;
    }
    if plan.takes_over {
        let mut watched = plan.cluster.clone();
        watched.spec.manage = false;
        put(client, &watched, false).await?;
    }
    for patch in &plan.stale {
        delete_patch(client, patch).await?;
    }
    let mut refusals = Vec::new();
    // A patch may build on those with a lower priority.
    let priority = |it: &Derived| it.object.spec.priority;
    for patches in plan.patches.chunk_by(|a, b| priority(a) == priority(b)) {
        let writes = stream::iter(patches).map(|it| put_patch(client, it));
        let refused: Vec<_> = writes.buffered(AT_ONCE).try_collect().await?;
        refusals.extend(refused);
    }
    block(&mut plan, refusals)?;
    let writes = stream::iter(&plan.machines).map(|it| put_machine(client, it));
    let refusals = writes.buffered(AT_ONCE).try_collect().await?;
    block(&mut plan, refusals)?;
    if plan.takes_over {
        put(client, &plan.cluster, false).await?;
    }
    Ok(plan)
}

impl Adoption {
    pub(super) fn bundle_secret(&self) -> Option<Secret> {
        let cluster = &self.plan.cluster;
        let name = &cluster.spec.secrets_bundle_ref.name;
        let place = (cluster.namespace(), cluster.name_any());
        Some(secret(place, name, BUNDLE_KEY, self.bundle.as_ref()?))
    }
}

pub(super) fn patch_secret(patch: &Derived) -> Option<Secret> {
    let spec = &patch.object.spec;
    let (reference, content) = spec.secret_ref.as_ref().zip(patch.secret.as_ref())?;
    let place = (patch.object.namespace(), spec.cluster_ref.name.clone());
    Some(secret(
        place,
        &reference.name,
        &reference.key,
        &content.text,
    ))
}

fn secret(place: (Option<String>, String), name: &str, key: &str, text: &str) -> Secret {
    let (namespace, cluster) = place;
    let data = BTreeMap::from([(key.to_owned(), ByteString(text.into()))]);
    let mut secret = Secret {
        data: Some(data),
        ..Secret::default()
    };
    secret.metadata.name = Some(name.to_owned());
    secret.metadata.namespace = namespace;
    secret.labels_mut().insert(ADOPTED.to_owned(), cluster);
    secret
}

fn block(plan: &mut Plan, refusals: Vec<Option<Refusal>>) -> Result<(), AdoptError> {
    for (machines, why) in refusals.into_iter().flatten() {
        plan.block(&machines, &why);
    }
    AdoptError::check(plan)
}

async fn put_patch(client: &Client, patch: &Derived) -> Result<Option<Refusal>, AdoptError> {
    if let Some(secret) = patch_secret(patch) {
        put_secret(client, &secret).await?;
    }
    let why = refusal(client, &patch.object).await?;
    Ok(why.map(|why| (patch.machines.clone(), why)))
}

async fn put_machine(client: &Client, machine: &Adopted) -> Result<Option<Refusal>, AdoptError> {
    let why = refusal(client, &machine.object).await?;
    Ok(why.map(|why| (vec![machine.object.name_any()], why)))
}

/// Writes an object. Returns the reason if it is invalid. A busy webhook and missing rights are errors, because they affect every object.
async fn refusal<K: Namespaced>(client: &Client, object: &K) -> Result<Option<String>, AdoptError> {
    match put(client, object, false).await {
        Err(ActionError::Kube(kube::Error::Api(status))) if status.code == 422 => {
            let (kind, name) = (K::kind(&()), object.name_any());
            Ok(Some(format!(
                "{kind} {name} is refused: {}",
                status.message
            )))
        }
        written => Ok(written.map(|()| None)?),
    }
}

async fn put_secret(client: &Client, secret: &Secret) -> Result<(), AdoptError> {
    let stored = object::find(client, secret).await?;
    if stored.is_some_and(|it| it.labels().get(ADOPTED) != secret.labels().get(ADOPTED)) {
        return Err(AdoptError::ForeignSecret(secret.name_any()));
    }
    Ok(put(client, secret, false).await?)
}

/// Creates an object, or replaces the content of the stored one, which keeps its metadata.
async fn put<K: Namespaced>(client: &Client, object: &K, dry_run: bool) -> Result<(), ActionError> {
    for _ in 0..ATTEMPTS {
        let written = match object::find(client, object).await? {
            None => object::create(client, object, dry_run).await,
            Some(stored) => {
                let mut new = object.clone();
                new.meta_mut().clone_from(stored.meta());
                new.labels_mut().extend(object.labels().clone());
                object::replace(client, &new, dry_run).await
            }
        };
        match written {
            Err(ActionError::Kube(kube::Error::Api(status))) if status.code == 409 => {}
            written => return written.map(drop),
        }
    }
    Err(ActionError::Contended {
        object: format!("{}/{}", K::kind(&()).to_lowercase(), object.name_any()),
        attempts: ATTEMPTS,
    })
}

/// Deletes a patch of an unfinished adoption. Its Secret is deleted first, because only the patch names it.
async fn delete_patch(client: &Client, patch: &TalosConfigPatch) -> Result<(), ActionError> {
    let namespace = patch.namespace().unwrap_or_default();
    let secrets: Api<Secret> = Api::namespaced(client.clone(), &namespace);
    let params = DeleteParams::default();
    if let Some(name) = patch.spec.secret_ref.as_ref().map(|it| &it.name) {
        let stored = bounded("reading a Secret", secrets.get_metadata_opt(name)).await?;
        if stored.is_some_and(|it| it.labels().get(ADOPTED) == patch.labels().get(ADOPTED)) {
            bounded("deleting a Secret", secrets.delete(name, &params)).await?;
        }
    }
    let (patches, name) = (object::siblings(client, patch), patch.name_any());
    let deleted = bounded("deleting a patch", patches.delete(&name, &params));
    deleted.await.map(drop)
}
