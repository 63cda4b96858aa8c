//! Reads the objects that the health checks of a cluster test, and runs the checks on them.

use super::{AccessRefused, Nodes};
use ichor_core::operations::steps::check::{Check, Failure};
use ichor_core::operations::steps::storage::{PRESETS, PROBLEMS_MAX, Problem};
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
    /// Runs a health check. Returns why it fails, or `None` if it passes.
    pub async fn check(&self, check: &Check<'_>) -> Result<Option<Failure>, AccessRefused> {
        let spec = check.spec;
        let kind = &spec.kind;
        // A check needs at least one matching object, unless it is optional.
        let mut has_enough_objects = spec.optional == Some(true);
        let problem = |object: Value| {
            has_enough_objects = true;
            check.problem(&object)
        };
        // The list is `None` if the cluster does not have the kind.
        Ok(match self.list_checked(spec, 1, problem).await? {
            Some(problems) if has_enough_objects => problems.into_iter().next(),
            Some(_) => Some(Failure::Unmet(format!("no {kind} matches the check"))),
            None if has_enough_objects => None,
            None => Some(Failure::Unmet(format!(
                "the cluster has no kind {kind} in {}; use the name in the column KIND of kubectl api-resources",
                spec.api_version
            ))),
        })
    }

    /// Runs the built-in checks of Longhorn and Rook, and returns their problems. A status that was
    /// last updated before `returned_at` counts as a problem.
    pub(crate) async fn storage_problems(
        &self,
        returned_at: Option<Timestamp>,
    ) -> Result<Vec<Problem>, AccessRefused> {
        let mut all_problems = Vec::new();
        for preset in &PRESETS {
            let spec = preset.check();
            // This cannot fail: a test verifies that every preset compiles.
            let Ok(check) = Check::new(&spec) else {
                continue;
            };
            let problems = |object| {
                let found = preset.problems(&check, &object, returned_at);
                (!found.is_empty()).then_some(found)
            };
            let found = self.list_checked(&spec, PROBLEMS_MAX, problems).await?;
            all_problems.extend(found.into_iter().flatten().flatten());
        }
        all_problems.truncate(PROBLEMS_MAX);
        Ok(all_problems)
    }

    /// Whether the CRDs of Longhorn or Rook are installed in the cluster.
    pub(crate) async fn has_storage(&self) -> Result<bool, AccessRefused> {
        // Skip the preset that checks a built-in kind, which every cluster has. Among the presets,
        // only the API versions of CRDs contain a dot.
        let custom_kinds = PRESETS
            .iter()
            .map(|preset| preset.objects)
            .filter(|(version, _)| version.contains('.'));
        for (version, kind) in custom_kinds {
            if self.resource(&group_path(version), kind).await?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Lists the objects that a check selects, and collects at most `limit` results of `keep`.
    /// Returns `None` if the cluster does not have the kind.
    async fn list_checked<K>(
        &self,
        spec: &HealthCheck,
        limit: usize,
        keep: impl FnMut(Value) -> Option<K>,
    ) -> Result<Option<Vec<K>>, AccessRefused> {
        let group = group_path(&spec.api_version);
        let Some(resource) = self.resource(&group, &spec.kind).await? else {
            return Ok(None);
        };
        let path = match &spec.namespace {
            Some(namespace) if resource.namespaced => {
                format!("{group}/namespaces/{namespace}/{}", resource.name)
            }
            _ => format!("{group}/{}", resource.name),
        };
        let params = ListParams {
            field_selector: spec
                .name
                .as_ref()
                .map(|name| format!("metadata.name={name}")),
            ..ListParams::default()
        };
        self.list(&path, params, limit, keep).await.map(Some)
    }

    /// Finds the resource of a kind in the API at the path `group`. Subresources are skipped: their
    /// names contain a slash, so they are no valid object names.
    pub(super) async fn resource(
        &self,
        group: &str,
        kind: &str,
    ) -> Result<Option<APIResource>, AccessRefused> {
        let list: Option<APIResourceList> = self.at(group).await?;
        Ok(list
            .into_iter()
            .flat_map(|list| list.resources)
            .find(|resource| resource.kind == kind && is_object_name(&resource.name)))
    }
}
