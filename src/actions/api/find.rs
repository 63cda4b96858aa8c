//! Finds objects by their names, with the rights of the user.

use crate::actions::api::error::ActionError;
use crate::actions::api::object::{self, Namespaced, of_cluster};
use crate::actions::text::{ichor_command, not_found};
use ichor_core::Parsed;
use ichor_crds::{TalosCluster, TalosMachine, TalosOperation};
use kube::api::{DynamicObject, ListParams};
use kube::{Client, ResourceExt as _};

/// Reads the machines of a cluster, as far as this version can decode them.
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

/// Finds a machine by one of its names: "the TalosMachine name first; otherwise the machine whose `spec.hostname` is that name; otherwise the
/// machine whose Kubernetes Node has that name (or the address match)" (record 0095). With a `cluster`, other machines are ignored.
pub async fn find_machine(
    client: &Client,
    namespace: &str,
    cluster: Option<&str>,
    name: &str,
) -> Result<TalosMachine, ActionError> {
    let found = stored_machine(client, namespace, cluster, name).await?;
    Ok(found.try_parse()?)
}

/// Finds a machine that is to join `cluster`. It may have been discovered by another one.
pub async fn find_new_machine(
    client: &Client,
    namespace: &str,
    cluster: Option<&str>,
    name: &str,
) -> Result<TalosMachine, ActionError> {
    match machine_named(client, namespace, cluster, name).await? {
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
    if let Some(found) = machine_named(client, namespace, cluster, name).await? {
        return Ok(found);
    }
    let within = cluster.map_or(String::new(), |name| format!("cluster {name} of "));
    let missing = format!("TalosMachine {name} not found in {within}namespace {namespace}");
    if find::<TalosCluster>(client, namespace, name).await.is_ok() {
        let list = ichor_command(&format!("machine list --cluster {name}"), namespace);
        return Err(ActionError::Unresolved(format!(
            "{missing}. {name} is a cluster. Commands for all its machines take --cluster {name}, for example: {list}"
        )));
    }
    let cause = check_cluster(client, namespace, cluster).await.err();
    let list = || {
        format!(
            ". To list the machines: {}",
            ichor_command("machine list", namespace)
        )
    };
    let cause = cause.map_or_else(list, |it| format!(": {it}"));
    Err(ActionError::Unresolved(missing + &cause))
}

async fn machine_named(
    client: &Client,
    namespace: &str,
    cluster: Option<&str>,
    name: &str,
) -> Result<Option<DynamicObject>, ActionError> {
    let cluster = cluster.map_or(String::new(), |name| {
        format!(",spec.clusterRef.name={name}")
    });
    for field in [
        "metadata.name",
        "spec.hostname",
        "status.nodeName",
        "status.observedEndpoint",
        "spec.endpoint",
    ] {
        let selector = ListParams::default().fields(&format!("{field}={name}{cluster}"));
        let mut found = object::list::<TalosMachine>(client, namespace, &selector).await?;
        if found.len() > 1 {
            let text = format!("{name} is ambiguous; {}", choices(&found));
            return Err(ActionError::Ambiguous(text));
        }
        if let Some(found) = found.pop() {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

/// Says how to select one of several machines.
fn choices(machines: &[DynamicObject]) -> String {
    let cluster = |machine: &DynamicObject| {
        let name = machine.data["spec"]["clusterRef"]["name"].as_str();
        name.map_or("no cluster".to_owned(), |name| format!("cluster {name}"))
    };
    let is_one_cluster = machines
        .windows(2)
        .all(|two| cluster(&two[0]) == cluster(&two[1]));
    let flag = if is_one_cluster {
        ""
    } else {
        "add --cluster, or "
    };
    let names = machines
        .iter()
        .map(|it| format!("{} ({})", it.name_any(), cluster(it)));
    format!(
        "{flag}use one of these names: {}",
        names.collect::<Vec<_>>().join(", ")
    )
}

/// Fails if a cluster is known not to exist. The user may not be allowed to read clusters.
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
