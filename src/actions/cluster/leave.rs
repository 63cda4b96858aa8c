//! Ends the management of a cluster: checks that nothing is under way, and removes the exported objects. No machine changes [a-way-out].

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

/// Fails if Ichor is in the middle of something that nobody would finish. Returns the approved machines.
pub async fn require_idle(client: &Client, cluster: &TalosCluster) -> Result<Vec<TalosMachine>> {
    let (name, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
    for operation in object::list::<TalosOperation>(client, &namespace, &of_cluster(&name)).await? {
        let show = ichor_command(
            &format!("operation show {}", operation.name_any()),
            &namespace,
        );
        ensure!(
            object::parsed::<TalosOperation>(&operation).is_some_and(|it| is_over(&it)),
            "an operation of cluster {name} is not finished. Wait for it, or cancel it. To see it: {show}"
        );
    }
    ensure!(
        !rotation::is_unfinished(cluster),
        "a rotation of cluster {name} is not finished. Finish it with ichor cluster rotate-ca"
    );
    let machines = config::read_cluster(client, cluster.clone())
        .await?
        .machines;
    if let Some(machine) = machines.iter().find(|it| is_trying(it)) {
        bail!(
            "machine {} is trying a change. Wait until Ichor confirms it, or Talos reverts it",
            machine.label()
        );
    }
    Ok(machines)
}

/// Fails unless the talosconfig in the export reaches each machine. One in maintenance mode needs none.
pub async fn require_access(
    folder: &Path,
    machines: &[TalosMachine],
    dialer: &Dialer,
) -> Result<()> {
    let credential =
        &Talosconfig::parse(&export::read_file(folder, export::TALOSCONFIG)?)?.context(None)?;
    let failures = stream::iter(machines).map(|machine| async move {
        match Box::pin(config::connect(machine, credential, dialer)).await {
            Ok(_) | Err(ConfigError::Maintenance(_)) => None,
            Err(error) => Some(format!("\n  {}: {error}", machine.label())),
        }
    });
    let failures: Vec<_> = failures.buffered(AT_ONCE).collect().await;
    let failures: String = failures.into_iter().flatten().collect();
    ensure!(
        failures.is_empty(),
        "the exported talosconfig does not reach every machine, so no object was removed. Start these machines, or remove them with ichor machine \
         remove --unreachable:{failures}"
    );
    Ok(())
}

/// Deletes the objects in their order. Each must be in the export as it is now, so that nothing is lost.
pub async fn remove(client: &Client, objects: &[Declared], folder: &Path) -> Result<()> {
    // Each document begins with this line, so none matches only the start of another.
    let exported = export::read_file(folder, export::OBJECTS)? + "---\n";
    if let Some(changed) = objects
        .iter()
        .find(|it| !exported.contains(&format!("{}---\n", it.text)))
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

async fn delete(client: &Client, declared: &Declared) -> Result<(), ActionError> {
    let (object, name) = (&declared.object, declared.object.name_any());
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
    let only_this = DeleteParams::default().preconditions(Preconditions {
        uid: object.uid(),
        resource_version: None,
    });
    let deleted = bounded("deleting the object", api.delete(&name, &only_this)).await?;
    // A finalizer of another tool keeps the object, and Ichor might still act on it.
    if declared.resource.kind == "TalosCluster"
        && deleted.left().is_some_and(|it| !it.finalizers().is_empty())
    {
        let text = format!(
            "a finalizer keeps {}, so the other objects stay. Remove it, and run the command again",
            declared.name()
        );
        return Err(ActionError::NotAllowed(text));
    }
    Ok(())
}

/// Returns the names of the Secrets with keys and patches that the objects use, and whose content is in the export.
pub fn secret_names<'a>(objects: &'a [Declared], folder: &Path) -> BTreeSet<&'a str> {
    let is_lacking = |it: &&Declared| {
        let file = folder.join(format!("patches/{}.yaml", it.object.name_any()));
        it.resource.kind == "TalosConfigPatch" && !file.is_file()
    };
    let names = |declared: &'a Declared| {
        crate::actions::config::validate::secret_names(&declared.object.data)
    };
    let lacking: BTreeSet<&str> = objects.iter().filter(is_lacking).flat_map(names).collect();
    let all = objects.iter().flat_map(names);
    all.filter(|it| !lacking.contains(it)).collect()
}
