//! Reads the objects that a health check of a cluster is about.

use super::{AccessRefused, Nodes};
use ichor_core::operations::steps::check::Check;
use ichor_crds::is_object_name;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{APIResource, APIResourceList};
use kube::api::ListParams;
use serde_json::Value;

/// Returns the path of an API version, such as `/apis/apps/v1`.
pub(super) fn group_path(version: &str) -> String {
    let root = if version.contains('/') { "apis" } else { "api" };
    format!("/{root}/{version}")
}

impl Nodes {
    /// Returns why a health check does not pass.
    pub async fn check(&self, check: &Check<'_>) -> Result<Option<String>, AccessRefused> {
        let (spec, kind) = (check.spec, &check.spec.kind);
        let group = group_path(&spec.api_version);
        let Some(resource) = self.resource(&group, kind).await? else {
            let version = &spec.api_version;
            return Ok(Some(format!(
                "the cluster has no kind {kind} in {version}; use the name in the column KIND of kubectl api-resources"
            )));
        };
        let path = match spec.namespace.as_ref().filter(|_| resource.namespaced) {
            Some(namespace) => format!("{group}/namespaces/{namespace}/{}", resource.name),
            None => format!("{group}/{}", resource.name),
        };
        let which = ListParams {
            field_selector: spec
                .name
                .as_ref()
                .map(|name| format!("metadata.name={name}")),
            ..ListParams::default()
        };
        let mut exists = false;
        let problem = |object: Value| {
            exists = true;
            check.problem(&object)
        };
        let first = self
            .list(&path, which, 1, problem)
            .await?
            .into_iter()
            .next();
        Ok(first.or_else(|| (!exists).then(|| format!("no {kind} matches the check"))))
    }

    /// Finds the resource of a kind. The name of a subresource has a slash.
    pub(super) async fn resource(
        &self,
        group: &str,
        kind: &str,
    ) -> Result<Option<APIResource>, AccessRefused> {
        let all: Option<APIResourceList> = self.at(group).await?;
        let mut all = all.into_iter().flat_map(|it| it.resources);
        Ok(all.find(|it| it.kind == kind && is_object_name(&it.name)))
    }
}
