//! Installs Ichor in the new cluster, and hands the cluster over to Ichor. Every request in this
//! module is safe to repeat.

use super::manifests::{self, NAMESPACE, RELEASE};
use super::{Init, InitError, Progress};
use crate::actions::api::error::{ActionError, bounded};
use crate::actions::cluster::adopt::{self, Members};
use crate::actions::credentials::ClientConfig;
use crate::runtime::clock;
use anyhow::{Context as _, Result, anyhow};
use ichor_crds::AccessMode;
use jiff::SignedDuration;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::api::{ApiResource, DynamicObject, ListParams, Patch, PatchParams};
use kube::core::GroupVersionKind;
use kube::{Api, Client, ResourceExt as _};

/// The field manager under which the manifests are applied. It has Helm's name, so that a later
/// Helm release can change or remove these fields without a conflict.
const FIELD_MANAGER: &str = "helm";
const DEPLOYMENT: &str = "ichor-controller";
/// The label selector for the Pods of the controller.
const CONTROLLER_POD_SELECTOR: &str =
    "app.kubernetes.io/name=ichor,app.kubernetes.io/component=controller";

impl Init {
    /// Creates a kubeconfig for the new cluster, with a certificate that is valid for `validity`.
    pub(super) fn kubeconfig(&self, validity: SignedDuration) -> Result<ClientConfig> {
        let cluster = &self.request.cluster;
        let now = clock::now();
        let ca = self.keys.bundle.kubernetes_ca(now)?;
        let url = &cluster.spec.endpoint;
        let name = cluster.name_any();
        Ok(ClientConfig::kubernetes(ca, &name, url, validity, now)?)
    }

    /// Applies the manifests, and waits until a replica is ready.
    pub(super) async fn install_ichor(
        &self,
        client: &Client,
        progress: &mut Progress<'_>,
    ) -> Result<(), InitError> {
        let endpoint = &self.request.cluster.spec.endpoint;
        let image = &self.request.image;
        let is_managed_by_helm =
            retry_while_unavailable(endpoint, progress, async || has_helm_release(client).await)
                .await?;
        progress.done(format!("Kubernetes responds at {endpoint}"));
        if is_managed_by_helm {
            progress.done("Helm manages Ichor, so its objects were not changed");
        } else {
            for object in manifests::objects(image).context("reading the manifests")? {
                let api = api_of(client, &object)?;
                retry_while_unavailable(endpoint, progress, async || apply(&api, &object).await)
                    .await?;
            }
            progress.done(format!("Ichor installed with the image {image}"));
        }
        while let Some(why) =
            retry_while_unavailable(endpoint, progress, async || why_not_ready(client).await)
                .await?
        {
            progress.wait(format!("Ichor is not ready: {why}")).await?;
        }
        progress.done("Ichor is running");
        Ok(())
    }

    /// Adopts the new cluster into the Ichor that runs in it. Transient errors are retried, because
    /// the webhook may only respond some seconds after its Pod is ready.
    pub(super) async fn hand_over(
        &self,
        client: &Client,
        progress: &mut Progress<'_>,
    ) -> Result<(), InitError> {
        let addresses = self.planned.iter().map(|machine| machine.address.ip());
        let plan = loop {
            let request = adopt::Request {
                cluster: self.request.cluster.name_any(),
                namespace: NAMESPACE.to_owned(),
                credential: self.credential()?,
                members: Members::Only(addresses.clone().collect()),
                bundle: Some(self.keys.text.clone()),
                access: Some(AccessMode::OwnCluster),
                files: Vec::new(),
                untested_talos: None,
            };
            match Box::pin(adopt::adopt(client, &self.dialer, &request)).await {
                Ok(plan) => break plan,
                Err(error) if error.is_transient() => {
                    let why = anyhow!(error).root_cause().to_string();
                    let text = format!("the cluster cannot be adopted yet: {why}");
                    progress.wait(text).await?;
                }
                Err(error) => return Err(anyhow!(error).context("adopting the cluster").into()),
            }
        };
        let blocked: Vec<_> = plan.blocked.iter().map(ToString::to_string).collect();
        if blocked.is_empty() {
            return Ok(());
        }
        let text = format!("not all machines were adopted:\n{}", blocked.join("\n"));
        Err(InitError::NeedsUser(text))
    }
}

/// Repeats a request while the API server is starting or cannot be reached.
async fn retry_while_unavailable<T>(
    endpoint: &str,
    progress: &mut Progress<'_>,
    request: impl AsyncFn() -> Result<T, ActionError>,
) -> Result<T, InitError> {
    loop {
        match request().await {
            Ok(answer) => return Ok(answer),
            Err(error) if error.is_transient() => {
                let why = anyhow!(error).root_cause().to_string();
                let text = format!("Kubernetes does not respond at {endpoint} yet: {why}");
                progress.wait(text).await?;
            }
            Err(error) => return Err(anyhow!(error).into()),
        }
    }
}

/// Whether a Helm release manages Ichor. The manifests must then not be applied, because they would
/// overwrite the values of that release.
async fn has_helm_release(client: &Client) -> Result<bool, ActionError> {
    let secrets: Api<Secret> = Api::namespaced(client.clone(), NAMESPACE);
    let labels = ListParams::default().labels(&format!("owner=helm,name={RELEASE}"));
    let found = bounded("looking for a Helm release", secrets.list_metadata(&labels)).await?;
    Ok(!found.items.is_empty())
}

fn api_of(client: &Client, object: &DynamicObject) -> Result<Api<DynamicObject>> {
    let kind = object.types.as_ref().context("a manifest has no kind")?;
    let resource = ApiResource::from_gvk(&GroupVersionKind::try_from(kind)?);
    Ok(match object.namespace() {
        Some(namespace) => Api::namespaced_with(client.clone(), &namespace, &resource),
        None => Api::all_with(client.clone(), &resource),
    })
}

async fn apply(api: &Api<DynamicObject>, object: &DynamicObject) -> Result<(), ActionError> {
    let name = object.name_any();
    let params = PatchParams::apply(FIELD_MANAGER).force();
    let patch = Patch::Apply(object);
    let applied = bounded("installing Ichor", api.patch(&name, &params, &patch));
    applied.await.map(drop)
}

/// Returns why no replica of the controller is ready, or `None` if a replica is ready.
async fn why_not_ready(client: &Client) -> Result<Option<String>, ActionError> {
    let deployments: Api<Deployment> = Api::namespaced(client.clone(), NAMESPACE);
    let deployment = bounded("reading the Deployment", deployments.get(DEPLOYMENT)).await?;
    let status = deployment.status.unwrap_or_default();
    if status.available_replicas.is_some_and(|count| count > 0) {
        return Ok(None);
    }
    let pods: Api<Pod> = Api::namespaced(client.clone(), NAMESPACE);
    let labels = ListParams::default().labels(CONTROLLER_POD_SELECTOR);
    let pods = bounded("listing the Pods", pods.list(&labels)).await?;
    // Report on the newest Pod. After a change of the image, the old Pods stay until a new Pod is
    // ready.
    let newest = pods.iter().max_by_key(|pod| pod.creation_timestamp());
    let why = match newest {
        Some(pod) => why_pod_not_ready(pod),
        None => "it has no Pod yet".to_owned(),
    };
    Ok(Some(why))
}

/// Describes why a Pod is not ready, with the reason and message of a waiting container, or else
/// those of a condition that is not true.
fn why_pod_not_ready(pod: &Pod) -> String {
    let status = pod.status.clone().unwrap_or_default();
    let waiting_containers = status
        .container_statuses
        .into_iter()
        .flatten()
        .filter_map(|container| container.state?.waiting)
        .map(|waiting| [waiting.reason, waiting.message]);
    let unmet_conditions = status
        .conditions
        .into_iter()
        .flatten()
        .filter(|condition| condition.status != "True")
        .map(|condition| [condition.reason, condition.message]);
    let first_cause = waiting_containers
        .chain(unmet_conditions)
        .find(|texts| texts.iter().any(Option::is_some));
    let cause = match first_cause {
        Some(texts) => texts.into_iter().flatten().collect::<Vec<_>>().join(": "),
        None => "starting".to_owned(),
    };
    format!("Pod {}: {cause}", pod.name_any())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_cause_of_a_pending_pod_is_shown() {
        let unscheduled = json!({"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "untolerated taint"});
        let unready = json!({"type": "Ready", "status": "False", "reason": "ContainersNotReady"});
        let pull = json!({"name": "controller", "image": "i", "imageID": "", "ready": false, "restartCount": 0,
            "state": {"waiting": {"reason": "ImagePullBackOff", "message": "not found"}}});
        for (status, want) in [
            (json!({}), "starting"),
            (
                json!({"conditions": [unscheduled]}),
                "Unschedulable: untolerated taint",
            ),
            (json!({"conditions": [unready]}), "ContainersNotReady"),
            (
                json!({"conditions": [unready], "containerStatuses": [pull]}),
                "ImagePullBackOff: not found",
            ),
        ] {
            let pod = json!({"metadata": {"name": "a"}, "status": status});
            let pod = serde_json::from_value(pod).expect("a Pod");
            assert_eq!(why_pod_not_ready(&pod), format!("Pod a: {want}"));
        }
    }
}
