//! Reads the objects that a health check of a cluster is about.

use super::{AccessRefused, Nodes};
use ichor_core::operations::steps::check::Check;
use ichor_core::operations::steps::storage::{PRESETS, PROBLEMS_MAX};
use ichor_crds::{HealthCheck, is_object_name};
use jiff::Timestamp;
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
        let mut exists = spec.optional == Some(true);
        let problem = |object: Value| {
            exists = true;
            check.problem(&object)
        };
        Ok(match self.checked(spec, 1, problem).await? {
            Some(problems) if exists => problems.into_iter().next(),
            Some(_) => Some(format!("no {kind} matches the check")),
            None if exists => None,
            None => Some(format!(
                "the cluster has no kind {kind} in {}; use the name in the column KIND of kubectl api-resources",
                spec.api_version
            )),
        })
    }

    /// Returns the problems of Longhorn and Rook. A status from before `returned_at` is one.
    pub async fn storage_problems(
        &self,
        returned_at: Option<Timestamp>,
    ) -> Result<Vec<String>, AccessRefused> {
        let mut all = Vec::new();
        for preset in &PRESETS {
            let spec = preset.check();
            // A test compiles each preset.
            let Ok(check) = Check::new(&spec) else {
                continue;
            };
            let problems = |object| {
                Some(preset.problems(&check, &object, returned_at)).filter(|it| !it.is_empty())
            };
            let found = self.checked(&spec, PROBLEMS_MAX, problems).await?;
            all.extend(found.into_iter().flatten().flatten());
        }
        all.truncate(PROBLEMS_MAX);
        Ok(all)
    }

    /// Whether the cluster has the kinds of Longhorn or Rook.
    pub async fn has_storage(&self) -> Result<bool, AccessRefused> {
        let own = PRESETS.iter().filter(|it| it.objects.0.contains('.'));
        for (version, kind) in own.map(|it| it.objects) {
            if self.resource(&group_path(version), kind).await?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns what `keep` makes of the objects of a check, until it has `enough`; `None` if the cluster lacks their kind.
    async fn checked<K>(
        &self,
        spec: &HealthCheck,
        enough: usize,
        keep: impl FnMut(Value) -> Option<K>,
    ) -> Result<Option<Vec<K>>, AccessRefused> {
        let group = group_path(&spec.api_version);
        let Some(resource) = self.resource(&group, &spec.kind).await? else {
            return Ok(None);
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
        self.list(&path, which, enough, keep).await.map(Some)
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
