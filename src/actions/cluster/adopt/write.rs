//! Stores the objects of an adoption in the API server.
//!
//! The controller changes no machine until the cluster's `spec.manage` is true, and that field is
//! set last. The objects of an unfinished adoption therefore have no effect, and the next adoption
//! replaces them.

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
/// Maximum number of attempts to write an object. A write fails with a conflict if the controller
/// has just updated the object's status.
const ATTEMPTS: u32 = 10;

/// Whether a write is only tested by the API server, or really stored.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    DryRun,
    Store,
}

/// An object that admission has rejected.
struct Refusal {
    /// The names of the TalosMachines that cannot be adopted without the object.
    machines: Vec<String>,
    why: String,
}

/// Writes the objects of an adoption. If admission rejects an object, the returned plan lists the
/// machines that need the object as blocked.
pub async fn write(client: &Client, adoption: Adoption) -> Result<Plan, AdoptError> {
    let bundle = adoption.bundle_secret();
    let mut plan = adoption.plan;
    if plan.takes_over {
        // Test the last write with a dry run before anything is stored, because the user may lack
        // the permission to set `spec.manage`.
        put(client, &plan.cluster, Mode::DryRun).await?;
    }
    if let Some(secret) = &bundle {
        put_secret(client, secret).await?;
    }
    if plan.takes_over {
        let mut watched = plan.cluster.clone();
        watched.spec.manage = false;
        put(client, &watched, Mode::Store).await?;
    }
    for patch in &plan.stale {
        delete_patch(client, patch).await?;
    }
    let mut refusals = Vec::new();
    // Write the patches one priority at a time, because a patch may only be valid on top of the
    // patches with a lower priority.
    let priority = |patch: &Derived| patch.object.spec.priority;
    for patches in plan
        .patches
        .chunk_by(|left, right| priority(left) == priority(right))
    {
        let writes = stream::iter(patches).map(|patch| put_patch(client, patch));
        let refused: Vec<_> = writes.buffered(AT_ONCE).try_collect().await?;
        refusals.extend(refused);
    }
    block_refused_machines(&mut plan, refusals)?;
    let writes = stream::iter(&plan.machines).map(|machine| put_machine(client, machine));
    let refusals = writes.buffered(AT_ONCE).try_collect().await?;
    block_refused_machines(&mut plan, refusals)?;
    if plan.takes_over {
        put(client, &plan.cluster, Mode::Store).await?;
    }
    Ok(plan)
}

impl Adoption {
    /// Returns the Secret with the secrets bundle, or `None` if that Secret already exists.
    pub(super) fn bundle_secret(&self) -> Option<Secret> {
        let cluster = &self.plan.cluster;
        let name = &cluster.spec.secrets_bundle_ref.name;
        let text = self.bundle.as_ref()?;
        Some(adopted_secret(
            cluster.namespace(),
            cluster.name_any(),
            name,
            BUNDLE_KEY,
            text,
        ))
    }
}

/// Returns the Secret with the text of a patch, or `None` if the patch needs no Secret.
pub(super) fn patch_secret(patch: &Derived) -> Option<Secret> {
    let spec = &patch.object.spec;
    let reference = spec.secret_ref.as_ref()?;
    let content = patch.secret.as_ref()?;
    Some(adopted_secret(
        patch.object.namespace(),
        spec.cluster_ref.name.clone(),
        &reference.name,
        &reference.key,
        &content.text,
    ))
}

/// Builds a Secret with one key. Its label marks it as written by an adoption of `cluster`.
fn adopted_secret(
    namespace: Option<String>,
    cluster: String,
    name: &str,
    key: &str,
    text: &str,
) -> Secret {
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

/// Blocks the machines that need a rejected object. Fails if the rest of the plan is no longer safe
/// to write.
fn block_refused_machines(
    plan: &mut Plan,
    refusals: Vec<Option<Refusal>>,
) -> Result<(), AdoptError> {
    for Refusal { machines, why } in refusals.into_iter().flatten() {
        plan.block(&machines, &why);
    }
    AdoptError::check_plan(plan)
}

async fn put_patch(client: &Client, patch: &Derived) -> Result<Option<Refusal>, AdoptError> {
    if let Some(secret) = patch_secret(patch) {
        put_secret(client, &secret).await?;
    }
    let why = put_or_get_refusal(client, &patch.object).await?;
    Ok(why.map(|why| Refusal {
        machines: patch.machines.clone(),
        why,
    }))
}

async fn put_machine(client: &Client, machine: &Adopted) -> Result<Option<Refusal>, AdoptError> {
    let why = put_or_get_refusal(client, &machine.object).await?;
    Ok(why.map(|why| Refusal {
        machines: vec![machine.object.name_any()],
        why,
    }))
}

/// Writes an object, and returns the reason if the API server rejects it as invalid. Other
/// failures, such as a busy webhook or missing permissions, are errors because they would affect
/// every object.
async fn put_or_get_refusal<K: Namespaced>(
    client: &Client,
    object: &K,
) -> Result<Option<String>, AdoptError> {
    match put(client, object, Mode::Store).await {
        Err(ActionError::Kube(kube::Error::Api(status))) if status.code == 422 => {
            let kind = K::kind(&());
            let name = object.name_any();
            Ok(Some(format!(
                "{kind} {name} is refused: {}",
                status.message
            )))
        }
        written => Ok(written.map(|()| None)?),
    }
}

/// Writes a Secret. Replaces an existing Secret only if an adoption of this cluster has created it.
async fn put_secret(client: &Client, secret: &Secret) -> Result<(), AdoptError> {
    let stored = object::find(client, secret).await?;
    if stored.is_some_and(|existing| existing.labels().get(ADOPTED) != secret.labels().get(ADOPTED))
    {
        return Err(AdoptError::ForeignSecret(secret.name_any()));
    }
    Ok(put(client, secret, Mode::Store).await?)
}

/// Creates or replaces an object, and retries after a conflict. A replaced object keeps its
/// metadata, and gains the labels of `object`.
async fn put<K: Namespaced>(client: &Client, object: &K, mode: Mode) -> Result<(), ActionError> {
    let dry_run = mode == Mode::DryRun;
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

/// Deletes a patch of an unfinished adoption, and its Secret. The Secret is deleted first: only the
/// patch names the Secret, so a retry could not find it once the patch is gone.
async fn delete_patch(client: &Client, patch: &TalosConfigPatch) -> Result<(), ActionError> {
    let namespace = patch.namespace().unwrap_or_default();
    let secrets: Api<Secret> = Api::namespaced(client.clone(), &namespace);
    let params = DeleteParams::default();
    if let Some(name) = patch
        .spec
        .secret_ref
        .as_ref()
        .map(|reference| &reference.name)
    {
        let stored = bounded("reading a Secret", secrets.get_metadata_opt(name)).await?;
        if stored.is_some_and(|secret| secret.labels().get(ADOPTED) == patch.labels().get(ADOPTED))
        {
            bounded("deleting a Secret", secrets.delete(name, &params)).await?;
        }
    }
    let patches = object::siblings(client, patch);
    let name = patch.name_any();
    let deleted = bounded("deleting a patch", patches.delete(&name, &params));
    deleted.await.map(drop)
}
