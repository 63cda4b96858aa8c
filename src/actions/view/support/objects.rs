//! Adds Ichor's objects, their Events and the logs of Ichor's Pods to the support archive.

use super::Scope;
use super::archive::Archive;
use crate::actions::api::error::{bounded, failed_request};
use crate::actions::api::object::{self, Namespaced};
use crate::runtime::encode;
use ichor_crds::{
    MachineReclaim, TalosAccessRequest, TalosCluster, TalosConfigPatch, TalosEtcdBackup,
    TalosMachine, TalosOperation, TalosStorage,
};
use k8s_openapi::api::core::v1::{Event, Pod};
use kube::api::{ListParams, LogParams};
use kube::{Api, Client, ResourceExt as _};
use serde_json::Value;

/// Number of lines that are read from the end of a Pod's log.
const LOG_TAIL_LINES: i64 = 20_000;
/// The fields that are left out of the archive, because they may contain passwords or repeat a
/// field that does.
const OMITTED_FIELDS: [&str; 4] = [
    "/metadata/managedFields",
    "/spec/patch",
    "/spec/cni/cilium/values",
    "/status/lastWorkingPatch",
];

/// Adds one file for each kind, and the logs. Anything that cannot be read is noted in `problems`.
pub(super) async fn add(
    client: &Client,
    scope: Scope<'_>,
    archive: &mut Archive,
    problems: &mut Vec<String>,
) -> anyhow::Result<()> {
    let mut files = vec![
        read_kind::<TalosCluster>(client, scope).await,
        read_kind::<TalosMachine>(client, scope).await,
        read_kind::<TalosConfigPatch>(client, scope).await,
        read_kind::<TalosStorage>(client, scope).await,
        read_kind::<TalosOperation>(client, scope).await,
        read_kind::<TalosEtcdBackup>(client, scope).await,
        read_kind::<TalosAccessRequest>(client, scope).await,
        read_kind::<MachineReclaim>(client, scope).await,
        read_kind::<Event>(client, scope).await,
    ];
    match Box::pin(read_ichor_logs(client, scope.namespace)).await {
        Ok(logs) => files.extend(logs),
        Err(error) => problems.push(format!("the log of Ichor: {}", describe_error(&error))),
    }
    for (path, content) in files {
        match content {
            Ok(text) => archive.add(&path, &text)?,
            Err(error) => problems.push(format!("{path}: {}", describe_error(&error))),
        }
    }
    Ok(())
}

/// Returns the API server's message if there is one, because it names a missing permission. kube's
/// own error text would be a dump of the whole response.
fn describe_error(error: &anyhow::Error) -> String {
    match failed_request(error) {
        Some(kube::Error::Api(status)) => status.message.clone(),
        _ => error.to_string(),
    }
}

/// Replaces the fields that may contain passwords. It also replaces the annotations of other tools,
/// because they may hold a copy of the whole object.
fn leave_out_secrets(object: &mut Value) {
    let left_out = || Value::from("(left out)");
    for pointer in OMITTED_FIELDS {
        if let Some(field) = object.pointer_mut(pointer) {
            *field = left_out();
        }
    }
    let annotations = object
        .pointer_mut("/metadata/annotations")
        .and_then(Value::as_object_mut);
    for (key, value) in annotations.into_iter().flatten() {
        if !key.starts_with("ichor.maesh.dev/") {
            *value = left_out();
        }
    }
}

/// The path of a file in the archive, and its text or the error from reading it.
type File = (String, anyhow::Result<String>);

/// Reads the objects of a kind as YAML documents, without those of clusters outside the scope.
async fn read_kind<K: Namespaced>(client: &Client, scope: Scope<'_>) -> File {
    let read = async {
        let mut text = String::new();
        for object in object::list::<K>(client, scope.namespace, &ListParams::default()).await? {
            let mut object = serde_json::to_value(object)?;
            let cluster = match K::kind(&()).as_ref() {
                "TalosCluster" => object["metadata"]["name"].as_str(),
                _ => object["spec"]["clusterRef"]["name"].as_str(),
            };
            if let Some(cluster) = cluster
                && let Some(wanted) = scope.cluster
                && cluster != wanted
            {
                continue;
            }
            leave_out_secrets(&mut object);
            text += "---\n";
            text += &encode::yaml(&object, serde_saphyr::SerializerOptions::default())?;
        }
        anyhow::Ok(text)
    };
    (
        format!("objects/{}.yaml", K::plural(&())),
        Box::pin(read).await,
    )
}

/// Reads the log of each of Ichor's Pods, and also the previous log if a container has restarted.
async fn read_ichor_logs(client: &Client, namespace: &str) -> anyhow::Result<Vec<File>> {
    let pods = Api::<Pod>::namespaced(client.clone(), namespace);
    let ichor_pods = ListParams::default().labels("app.kubernetes.io/name=ichor");
    let found = bounded("reading the Pods", pods.list(&ichor_pods))
        .await?
        .items;
    anyhow::ensure!(
        !found.is_empty(),
        "namespace {namespace} has no Pod of Ichor"
    );
    let mut files = Vec::new();
    for pod in found {
        let mut containers = pod
            .status
            .iter()
            .flat_map(|status| &status.container_statuses)
            .flatten();
        let has_restarted = containers.any(|container| container.restart_count > 0);
        for previous in [false, true] {
            if previous && !has_restarted {
                continue;
            }
            let params = LogParams {
                previous,
                tail_lines: Some(LOG_TAIL_LINES),
                ..LogParams::default()
            };
            let name = pod.name_any();
            let suffix = if previous { "-previous" } else { "" };
            let log = bounded("reading the log", pods.logs(&name, &params)).await;
            files.push((format!("ichor/{name}{suffix}.log"), log.map_err(Into::into)));
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn only_the_annotations_of_ichor_stay() {
        let annotations =
            json!({"kapp.k14s.io/original": "password", "ichor.maesh.dev/retry": "true"});
        let mut object = json!({"metadata": {"annotations": annotations}, "spec": {"patch": "password"}, "status": {"lastWorkingPatch": "password"}});
        super::leave_out_secrets(&mut object);
        assert!(!object.to_string().contains("password"), "{object}");
        assert_eq!(
            object["metadata"]["annotations"]["ichor.maesh.dev/retry"],
            "true"
        );
    }
}
