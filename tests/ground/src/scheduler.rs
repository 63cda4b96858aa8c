//! Binds the Pods of DaemonSets to their Nodes. The control planes of the tests have no scheduler.

use crate::ControlPlane;
use anyhow::Result;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ListParams, PostParams};
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};

/// Where the DaemonSet controller names the Node of a Pod.
const NODE: &str = "/spec/affinity/nodeAffinity/requiredDuringSchedulingIgnoredDuringExecution/nodeSelectorTerms/0/matchFields/0/values/0";

/// Binds the Pods of `kube-system` that wait for their Node. The simulator then reports them as ready.
pub async fn bind_daemons(plane: &ControlPlane) -> Result<()> {
    let pods: Api<Pod> = Api::namespaced(plane.client().await?, "kube-system");
    for pod in pods
        .list(&ListParams::default().fields("spec.nodeName="))
        .await?
    {
        let (name, object) = (pod.name_any(), serde_json::to_value(&pod)?);
        if let Some(node) = object.pointer(NODE) {
            let binding = json!({"apiVersion": "v1", "kind": "Binding", "metadata": {"name": name}, "target": {"kind": "Node", "name": node}});
            let _: Value = pods
                .create_subresource("binding", &name, &PostParams::default(), &binding)
                .await?;
        }
    }
    Ok(())
}
