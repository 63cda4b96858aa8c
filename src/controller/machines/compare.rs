//! Reads the configuration that a machine runs, and renders its update.

use super::context::Context;
use crate::access::{Machine, Managed, ReadError};
use ichor_core::config::configuration::hash;
use ichor_core::machine_reconciler::Compared;
use ichor_core::machines::patches::{Verified, secret_version};
use ichor_core::machines::{Comparison, Facts, Reading};
use ichor_crds::{ALLOW_UNKNOWN, LocalReference, TalosConfigPatch};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{Resource, ResourceExt};
use tokio::sync::Semaphore;

/// Limits the memory for comparisons. A machine can have any configuration.
static COMPARISONS: Semaphore = Semaphore::const_new(8);

/// Compares on the connection on which the machine was read.
pub async fn compare(
    context: &Context,
    facts: &Facts,
    cluster: &Managed,
    read: &Machine,
) -> Result<Compared, ReadError> {
    let sources = context.sources.read_cached(cluster).await?;
    // The semaphore is never closed.
    let _slot = COMPARISONS.acquire().await.ok();
    let Some((hash, current)) = read.current_configuration().await? else {
        return Ok(Compared {
            comparison: Comparison::Unreadable,
            objects: None,
        });
    };
    // Otherwise, the new configuration would look like one that is staged for the next boot.
    if let Reading::Running(seen) = &facts.reading
        && seen
            .configuration
            .as_ref()
            .is_some_and(|it| it.hash != hash)
    {
        let edited = anyhow::anyhow!("the configuration changed while the machine was read");
        return Err(ReadError::Transient(edited));
    }
    let mut objects = None;
    let comparison = match sources.render_update(&facts.machine, &current).await {
        Ok((mut update, used)) => {
            if update.unconfirmed_disk.is_some() {
                update.confirm_disk(&read.disks().await?);
            }
            if used.patches.iter().any(|it| it.spec.secret_ref.is_some()) {
                objects = Some(state(context, cluster, &used.patches));
            }
            let uid = facts.machine.uid().unwrap_or_default();
            if update.lost_parts().next().is_some() {
                context.services.lossless.forget(&uid);
            } else {
                context
                    .services
                    .lossless
                    .set(uid.clone(), sources.revision());
            }
            if update.differences.is_empty() {
                let verified = Verified::new(update.rendered.hash(), used.patches.iter())
                    .with_storages(&used.storages);
                context.services.verified.set(uid, verified);
            }
            Comparison::Update(Box::new(update))
        }
        Err(why) => Comparison::NotRendered(why),
    };
    Ok(Compared {
        comparison,
        objects,
    })
}

/// Identifies the state of the objects and secrets that determine the configurations of a cluster's machines. The versions of Secrets are
/// those in the statuses of the patches, unless they were just `read`.
pub fn state(context: &Context, cluster: &Managed, read: &[TalosConfigPatch]) -> String {
    let is_own = |reference: &LocalReference| reference.name == cluster.name;
    let version = |meta: &ObjectMeta| (meta.uid.clone(), meta.generation);
    let (patches, storages) = (
        context.sources.patches.all(),
        context.sources.storages.all(),
    );
    let patches = patches.iter().filter(|it| is_own(&it.spec.cluster_ref));
    let storages = storages.iter().filter(|it| is_own(&it.spec.cluster_ref));
    let patches = patches.map(|it| {
        let fresh = read.iter().find(|own| own.meta().uid == it.meta().uid);
        let allowed = it.annotations().get(ALLOW_UNKNOWN);
        (
            version(it.meta()),
            secret_version(fresh.unwrap_or(it)),
            allowed,
        )
    });
    let mut all: Vec<_> = patches
        .chain(storages.map(|it| (version(it.meta()), None, None)))
        .collect();
    all.sort_unstable();
    all.push((version(cluster.object.meta()), None, None));
    hash(&format!("{all:?} {:?}", cluster.bundle.fingerprint()))
}
