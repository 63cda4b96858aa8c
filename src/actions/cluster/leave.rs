//! Ends Ichor's management of a cluster without changing any machine [a-way-out].
//!
//! The functions check that no work is in progress and that the export reaches every machine, and
//! then delete the exported objects.

use crate::actions::api::error::{ActionError, bounded};
use crate::actions::api::object::{self, of_cluster, patch_params};
use crate::actions::cluster::export::{self, Declared};
use crate::actions::config::{self, ConfigError};
use crate::actions::text::ichor_command;
use anyhow::{Result, bail, ensure};
use futures::{StreamExt as _, stream};
use ichor_core::config::rotation;
use ichor_core::last_change::is_trying;
use ichor_core::operations::is_over;
use ichor_crds::{ABANDON, TalosCluster, TalosMachine, TalosOperation, YES};
use ichor_talos::{Dialer, Talosconfig};
use kube::api::{DeleteParams, DynamicObject, Patch, Preconditions};
use kube::{Api, Client, ResourceExt as _};
use serde_json::json;
use std::collections::BTreeSet;
use std::path::Path;

/// Maximum number of machines that are dialled at once.
const AT_ONCE: usize = 32;

/// Fails if an operation, a CA rotation or a change in try mode is in progress, because nothing
/// would finish it after Ichor has left. Returns the approved machines.
pub async fn require_idle(client: &Client, cluster: &TalosCluster) -> Result<Vec<TalosMachine>> {
    let name = cluster.name_any();
    let namespace = cluster.namespace().unwrap_or_default();
    for operation in object::list::<TalosOperation>(client, &namespace, &of_cluster(&name)).await? {
        let show_command = ichor_command(
            &format!("operation show {}", operation.name_any()),
            &namespace,
        );
        ensure!(
            object::parsed::<TalosOperation>(&operation).is_some_and(|parsed| is_over(&parsed)),
            "an operation of cluster {name} is not finished. Wait for it, or cancel it. To see it: {show_command}"
        );
    }
    ensure!(
        !rotation::is_unfinished(cluster),
        "a rotation of cluster {name} is not finished. Finish it with ichor cluster rotate-ca"
    );
    let machines = config::read_cluster(client, cluster.clone())
        .await?
        .machines;
    if let Some(machine) = machines.iter().find(|machine| is_trying(machine)) {
        bail!(
            "machine {} is trying a change. Wait until Ichor confirms it, or Talos reverts it",
            machine.label()
        );
    }
    Ok(machines)
}

/// Fails unless the exported talosconfig gives access to every machine. A machine in maintenance
/// mode passes, because it needs no credential.
pub async fn require_access(
    folder: &Path,
    machines: &[TalosMachine],
    dialer: &Dialer,
) -> Result<()> {
    let credential =
        &Talosconfig::parse(&export::read_file(folder, export::TALOSCONFIG)?)?.context(None)?;
    let attempts = stream::iter(machines).map(|machine| async move {
        match Box::pin(config::connect(machine, credential, dialer)).await {
            Ok(_) | Err(ConfigError::Maintenance(_)) => None,
            Err(error) => Some(format!("\n  {}: {error}", machine.label())),
        }
    });
    let results: Vec<_> = attempts.buffered(AT_ONCE).collect().await;
    let failures: String = results.into_iter().flatten().collect();
    ensure!(
        failures.is_empty(),
        "the exported talosconfig does not reach every machine, so no object was removed. Start these machines, or remove them with ichor machine \
         remove --unreachable:{failures}"
    );
    Ok(())
}

/// Deletes the objects in the given order. Deletes nothing unless the export contains every object
/// in its current form, so that no setting is lost.
pub async fn remove(client: &Client, objects: &[Declared], folder: &Path) -> Result<()> {
    // Search for each object together with the `---` that follows it. Otherwise, an object would
    // also match an exported document that has additional fields at its end.
    let exported = export::read_file(folder, export::OBJECTS)? + "---\n";
    if let Some(changed) = objects
        .iter()
        .find(|declared| !exported.contains(&format!("{}---\n", declared.text)))
    {
        bail!(
            "{} is not in {} as it is now, so no object was removed. Delete it with kubectl, or export again with another --out",
            changed.name(),
            folder.display()
        );
    }
    for declared in objects {
        match delete(client, declared).await {
            Err(ActionError::Kube(kube::Error::Api(status))) if status.is_not_found() => {}
            deleted => deleted?,
        }
    }
    Ok(())
}

/// Deletes one object. A TalosCluster or TalosMachine is first annotated as abandoned, which allows
/// its deletion while the machines keep running.
async fn delete(client: &Client, declared: &Declared) -> Result<(), ActionError> {
    let object = &declared.object;
    let name = object.name_any();
    let api: Api<DynamicObject> = Api::namespaced_with(
        client.clone(),
        &object.namespace().unwrap_or_default(),
        &declared.resource,
    );
    if ["TalosCluster", "TalosMachine"].contains(&declared.resource.kind.as_str()) {
        let abandon =
            Patch::Merge(json!({"metadata": {"uid": object.uid(), "annotations": {ABANDON: YES}}}));
        bounded(
            "abandoning the object",
            api.patch(&name, &patch_params(), &abandon),
        )
        .await?;
    }
    let same_uid_only = DeleteParams::default().preconditions(Preconditions {
        uid: object.uid(),
        resource_version: None,
    });
    let deleted = bounded("deleting the object", api.delete(&name, &same_uid_only)).await?;
    // Stop if another tool's finalizer keeps the TalosCluster. The controller might still act on
    // the cluster, so deleting its patches could change the machines.
    if declared.resource.kind == "TalosCluster"
        && deleted
            .left()
            .is_some_and(|cluster| !cluster.finalizers().is_empty())
    {
        let text = format!(
            "a finalizer keeps {}, so the other objects stay. Remove it, and run the command again",
            declared.name()
        );
        return Err(ActionError::NotAllowed(text));
    }
    Ok(())
}

/// Returns the names of the Secrets that hold the keys and patches of these objects. A Secret is
/// left out if the export lacks one of its patches.
pub fn secret_names<'a>(objects: &'a [Declared], folder: &Path) -> BTreeSet<&'a str> {
    let is_unexported_patch = |declared: &&Declared| {
        let file = folder.join(format!("patches/{}.yaml", declared.object.name_any()));
        declared.resource.kind == "TalosConfigPatch" && !file.is_file()
    };
    let names = |declared: &'a Declared| {
        crate::actions::config::validate::secret_names(&declared.object.data)
    };
    let unexported_secrets: BTreeSet<&str> = objects
        .iter()
        .filter(is_unexported_patch)
        .flat_map(names)
        .collect();
    objects
        .iter()
        .flat_map(names)
        .filter(|name| !unexported_secrets.contains(name))
        .collect()
}
