//! Runs the pods of simulated machines, as far as evictions and budgets need it. The pods have no containers.

use futures::stream::BoxStream;
use futures::{FutureExt as _, StreamExt as _};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{
    Api, DeleteParams, ListParams, Patch, PatchParams, Preconditions, WatchEvent, WatchParams,
};
use kube::{Client, ResourceExt};
use serde_json::json;
use std::sync::Mutex;

/// The pods of a cluster. They are listed again only after a change.
#[derive(Default)]
pub(super) struct Pods {
    /// The Nodes of the last list, and the changes since then.
    listed: Option<(Vec<String>, Mutex<Changes>)>,
}

type Changes = BoxStream<'static, kube::Result<WatchEvent<Pod>>>;

impl Pods {
    /// Reports new pods of these Nodes as running and ready, and removes those that are being deleted.
    pub(super) async fn run(&mut self, client: &Client, nodes: Vec<String>) -> kube::Result<()> {
        // The end of the watch counts as a change.
        let is_unchanged = self.listed.as_ref().is_some_and(|(known, changes)| {
            *known == nodes && crate::lock(changes).next().now_or_never().is_none()
        });
        if is_unchanged {
            return Ok(());
        }
        self.listed = None;
        if nodes.is_empty() {
            return Ok(());
        }
        let all: Api<Pod> = Api::all(client.clone());
        let pods = all.list(&ListParams::default()).await?;
        let version = pods.metadata.resource_version.unwrap_or_default();
        update(client, pods.items, &nodes).await?;
        let changes = all.watch(&WatchParams::default(), &version).await?;
        self.listed = Some((nodes, Mutex::new(changes.boxed())));
        Ok(())
    }
}

async fn update(client: &Client, all: Vec<Pod>, nodes: &[String]) -> kube::Result<()> {
    for pod in all {
        let node = pod.spec.as_ref().and_then(|spec| spec.node_name.as_ref());
        if !node.is_some_and(|node| nodes.contains(node)) {
            continue;
        }
        let namespace = pod.namespace().unwrap_or_default();
        let pods: Api<Pod> = Api::namespaced(client.clone(), &namespace);
        let phase = pod.status.as_ref().and_then(|it| it.phase.as_deref());
        if pod.metadata.deletion_timestamp.is_some() {
            let now = DeleteParams {
                preconditions: Some(Preconditions {
                    uid: pod.uid(),
                    resource_version: None,
                }),
                ..DeleteParams::default().grace_period(0)
            };
            pods.delete(&pod.name_any(), &now).await?;
        } else if phase == Some("Pending") {
            let ready = [json!({ "type": "Ready", "status": "True" })];
            let status = json!({ "status": { "phase": "Running", "conditions": ready } });
            let params = PatchParams::default();
            let patch = Patch::Strategic(&status);
            pods.patch_status(&pod.name_any(), &params, &patch).await?;
        }
    }
    Ok(())
}
