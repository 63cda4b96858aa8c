//! Adds Ichor's objects, their Events, and the log of its Pods.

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
const LOG_LINES: i64 = 20_000;
/// The fields that may contain passwords, or repeat those that do.
const OMITTED: [&str; 3] = [
    "/metadata/managedFields",
    "/spec/patch",
    "/spec/cni/cilium/values",
];

pub(super) async fn add(
    client: &Client,
    scope: Scope<'_>,
    archive: &mut Archive,
    problems: &mut Vec<String>,
) -> anyhow::Result<()> {
    let mut files = vec![
        kind::<TalosCluster>(client, scope).await,
        kind::<TalosMachine>(client, scope).await,
        kind::<TalosConfigPatch>(client, scope).await,
        kind::<TalosStorage>(client, scope).await,
        kind::<TalosOperation>(client, scope).await,
        kind::<TalosEtcdBackup>(client, scope).await,
        kind::<TalosAccessRequest>(client, scope).await,
        kind::<MachineReclaim>(client, scope).await,
        kind::<Event>(client, scope).await,
    ];
    match Box::pin(own_logs(client, scope.namespace)).await {
        Ok(logs) => files.extend(logs),
        Err(error) => problems.push(format!("the log of Ichor: {}", why(&error))),
    }
    for (path, content) in files {
        match content {
            Ok(text) => archive.add(&path, &text)?,
            Err(error) => problems.push(format!("{path}: {}", why(&error))),
        }
    }
    Ok(())
}

/// Returns the sentence of the API server, which names a missing right. The text of kube's error is a dump of the whole answer.
fn why(error: &anyhow::Error) -> String {
    match failed_request(error) {
        Some(kube::Error::Api(status)) => status.message.clone(),
        _ => error.to_string(),
    }
}

/// The annotations of other tools may have a copy of the whole object.
fn leave_out_secrets(object: &mut Value) {
    let left_out = || Value::from("(left out)");
    for pointer in OMITTED {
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

type File = (String, anyhow::Result<String>);

async fn kind<K: Namespaced>(client: &Client, scope: Scope<'_>) -> File {
    let read = async {
        let mut text = String::new();
        for object in object::list::<K>(client, scope.namespace, &ListParams::default()).await? {
            let mut object = serde_json::to_value(object)?;
            let cluster = match K::kind(&()).as_ref() {
                "TalosCluster" => object["metadata"]["name"].as_str(),
                _ => object["spec"]["clusterRef"]["name"].as_str(),
            };
            if cluster
                .zip(scope.cluster)
                .is_some_and(|(own, wanted)| own != wanted)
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

async fn own_logs(client: &Client, namespace: &str) -> anyhow::Result<Vec<File>> {
    let pods = Api::<Pod>::namespaced(client.clone(), namespace);
    let own = ListParams::default().labels("app.kubernetes.io/name=ichor");
    let found = bounded("reading the Pods", pods.list(&own)).await?.items;
    anyhow::ensure!(
        !found.is_empty(),
        "namespace {namespace} has no Pod of Ichor"
    );
    let mut files = Vec::new();
    for pod in found {
        let mut containers = pod
            .status
            .iter()
            .flat_map(|it| &it.container_statuses)
            .flatten();
        let has_restarted = containers.any(|it| it.restart_count > 0);
        for previous in std::iter::once(false).chain(has_restarted.then_some(true)) {
            let params = LogParams {
                previous,
                tail_lines: Some(LOG_LINES),
                ..LogParams::default()
            };
            let (name, suffix) = (pod.name_any(), if previous { "-previous" } else { "" });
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
        let mut object =
            json!({"metadata": {"annotations": annotations}, "spec": {"patch": "password"}});
        super::leave_out_secrets(&mut object);
        assert!(!object.to_string().contains("password"), "{object}");
        assert_eq!(
            object["metadata"]["annotations"]["ichor.maesh.dev/retry"],
            "true"
        );
    }
}
