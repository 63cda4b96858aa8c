//! Finds objects by name, with the permissions of the user.

use crate::actions::api::error::ActionError;
use crate::actions::api::object::{self, Namespaced, of_cluster};
use crate::actions::text::{ichor_command, not_found};
use ichor_core::Parsed;
use ichor_crds::{TalosCluster, TalosMachine, TalosOperation};
use kube::api::{DynamicObject, ListParams};
use kube::{Client, ResourceExt as _};

/// Reads the machines of a cluster. A machine that this version of Ichor cannot decode is left out.
pub async fn machines_of(
    client: &Client,
    namespace: &str,
    cluster: &str,
) -> Result<Vec<Parsed<TalosMachine>>, ActionError> {
    let machines = object::list::<TalosMachine>(client, namespace, &of_cluster(cluster)).await?;
    Ok(machines.iter().filter_map(object::parsed).collect())
}

/// Finds an operation by its name.
pub async fn find_operation(
    client: &Client,
    namespace: &str,
    name: &str,
) -> Result<TalosOperation, ActionError> {
    let found = find::<TalosOperation>(client, namespace, name).await?;
    Ok(found.try_parse()?)
}

/// Finds a machine by any of its names (record 0095). If `cluster` is set, machines of other
/// clusters are ignored.
///
/// The name of the TalosMachine is tried first, then `spec.hostname`, then the name of the
/// Kubernetes Node, and finally the address.
pub async fn find_machine(
    client: &Client,
    namespace: &str,
    cluster: Option<&str>,
    name: &str,
) -> Result<TalosMachine, ActionError> {
    let found = stored_machine(client, namespace, cluster, name).await?;
    Ok(found.try_parse()?)
}

/// Finds a machine that is to join `cluster`. If that cluster has no such machine, all machines are
/// searched, because another cluster may have discovered the machine.
pub async fn find_new_machine(
    client: &Client,
    namespace: &str,
    cluster: Option<&str>,
    name: &str,
) -> Result<TalosMachine, ActionError> {
    match search_machine_by_any_name(client, namespace, cluster, name).await? {
        Some(found) => Ok(found.try_parse()?),
        None => find_machine(client, namespace, None, name).await,
    }
}

/// Finds the same machine as [`find_machine`], with all fields that the API server has.
pub async fn stored_machine(
    client: &Client,
    namespace: &str,
    cluster: Option<&str>,
    name: &str,
) -> Result<DynamicObject, ActionError> {
    if let Some(found) = search_machine_by_any_name(client, namespace, cluster, name).await? {
        return Ok(found);
    }
    let cluster_phrase = cluster.map_or(String::new(), |name| format!("cluster {name} of "));
    let missing = format!("TalosMachine {name} not found in {cluster_phrase}namespace {namespace}");
    if find::<TalosCluster>(client, namespace, name).await.is_ok() {
        let list = ichor_command(&format!("machine list --cluster {name}"), namespace);
        return Err(ActionError::Unresolved(format!(
            "{missing}. {name} is a cluster. Commands for all its machines take --cluster {name}, for example: {list}"
        )));
    }
    let detail = match check_cluster(client, namespace, cluster).await {
        Ok(()) => format!(
            ". To list the machines: {}",
            ichor_command("machine list", namespace)
        ),
        Err(error) => format!(": {error}"),
    };
    Err(ActionError::Unresolved(missing + &detail))
}

/// Searches the fields that name a machine, in the order that [`find_machine`] describes. Fails if
/// several machines match in the same field.
async fn search_machine_by_any_name(
    client: &Client,
    namespace: &str,
    cluster: Option<&str>,
    name: &str,
) -> Result<Option<DynamicObject>, ActionError> {
    let cluster_selector = cluster.map_or(String::new(), |name| {
        format!(",spec.clusterRef.name={name}")
    });
    for field in [
        "metadata.name",
        "spec.hostname",
        "status.nodeName",
        "status.observedEndpoint",
        "spec.endpoint",
    ] {
        let selector = ListParams::default().fields(&format!("{field}={name}{cluster_selector}"));
        let mut found = object::list::<TalosMachine>(client, namespace, &selector).await?;
        if found.len() > 1 {
            let text = format!("{name} is ambiguous; {}", describe_choices(&found));
            return Err(ActionError::Ambiguous(text));
        }
        if let Some(found) = found.pop() {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

/// Says how to select one of several machines.
fn describe_choices(machines: &[DynamicObject]) -> String {
    let cluster = |machine: &DynamicObject| {
        let name = machine.data["spec"]["clusterRef"]["name"].as_str();
        name.map_or("no cluster".to_owned(), |name| format!("cluster {name}"))
    };
    let is_one_cluster = machines
        .windows(2)
        .all(|pair| cluster(&pair[0]) == cluster(&pair[1]));
    let flag = if is_one_cluster {
        ""
    } else {
        "add --cluster, or "
    };
    let names: Vec<_> = machines
        .iter()
        .map(|machine| format!("{} ({})", machine.name_any(), cluster(machine)))
        .collect();
    format!("{flag}use one of these names: {}", names.join(", "))
}

/// Fails if the named cluster is known not to exist. A failed read is ignored, because the user may
/// not be allowed to read clusters.
pub async fn check_cluster(
    client: &Client,
    namespace: &str,
    name: Option<&str>,
) -> Result<(), ActionError> {
    let Some(name) = name else {
        return Ok(());
    };
    let found = object::list::<TalosCluster>(client, namespace, &named(name)).await;
    if found.is_ok_and(|found| found.is_empty()) {
        let missing = not_found("TalosCluster", name, namespace);
        return Err(ActionError::Unresolved(missing));
    }
    Ok(())
}

/// Finds the object with this name.
pub async fn find<K: Namespaced>(
    client: &Client,
    namespace: &str,
    name: &str,
) -> Result<DynamicObject, ActionError> {
    let mut found = object::list::<K>(client, namespace, &named(name)).await?;
    let missing = || ActionError::Unresolved(not_found(&K::kind(&()), name, namespace));
    found.pop().ok_or_else(missing)
}

/// Selects the object with this name.
pub fn named(name: &str) -> ListParams {
    ListParams::default().fields(&format!("metadata.name={name}"))
}
