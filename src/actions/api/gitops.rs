//! Helps users who keep their objects in Git. Warns before an edit of an object that Flux or Argo
//! CD manages, and formats objects as manifests for a repository.

use ichor_core::git::tools::{TOOLS, Tool};
use ichor_crds::{ALLOW_UNKNOWN, EXTERNAL_BACKUP, GROUP, VERSION};
use kube::Resource;
use kube::api::ObjectMeta;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Returns the name of the GitOps tool that manages an object: Flux or Argo CD.
pub fn tool(meta: &ObjectMeta) -> Option<&'static str> {
    Some(Tool::of(meta)?.name)
}

/// Returns a warning if Flux or Argo CD manages the object.
pub fn warning<K: Resource<DynamicType = ()>>(object: &K) -> Option<String> {
    Some(Tool::of(object.meta())?.warning(&K::kind(&())))
}

/// Whether a label or an annotation was written by a person, and not by kubectl, Helm, Flux or Argo
/// CD.
fn is_written_by_user(key: &str) -> bool {
    const TOOL_PREFIXES: [&str; 6] = [
        "argocd.argoproj.io/instance",
        "argocd.argoproj.io/tracking-id",
        "helm.toolkit.fluxcd.io/name",
        "kubectl.kubernetes.io/",
        "kustomize.toolkit.fluxcd.io/name",
        "meta.helm.sh/",
    ];
    !TOOL_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}

/// Returns the [`manifest`] of an object as YAML.
pub fn yaml<K: Resource<DynamicType = ()> + Serialize>(object: &K) -> String {
    serde_saphyr::to_string(&manifest(object)).unwrap_or_default()
}

/// Returns an object as it belongs in a repository: without its status, and without the metadata
/// that programs add.
pub fn manifest<K: Resource<DynamicType = ()> + Serialize>(object: &K) -> Value {
    declaration(&K::kind(&()), object.meta(), &json!(object)["spec"])
}

/// Builds the [`manifest`] of one of Ichor's objects from its kind, metadata and spec.
pub fn declaration(kind: &str, meta: &ObjectMeta, spec: &Value) -> Value {
    let prevent_pruning = ["TalosCluster", "TalosMachine"].contains(&kind);
    json!({"apiVersion": format!("{GROUP}/{VERSION}"), "kind": kind, "metadata": metadata(meta, prevent_pruning), "spec": spec})
}

/// Returns the metadata that belongs in a repository.
///
/// With `prevent_pruning`, annotations tell Flux and Argo CD never to delete the object. Set it for
/// objects whose deletion Ichor refuses. If a tool tried to delete such an object, its
/// Kustomization or Application would never finish, and would ignore a revert
/// [pruning-changes-nothing].
pub fn metadata(meta: &ObjectMeta, prevent_pruning: bool) -> Value {
    let mut metadata = json!({"name": meta.name, "namespace": meta.namespace});
    let mut labels = meta.labels.clone().unwrap_or_default();
    labels.retain(|key, _| is_written_by_user(key));
    // Only two of Ichor's annotations are settings. The others request a single action or say what
    // has happened, so they do not belong in Git.
    let is_setting =
        |key: &str| !key.starts_with(GROUP) || [ALLOW_UNKNOWN, EXTERNAL_BACKUP].contains(&key);
    let mut annotations = meta.annotations.clone().unwrap_or_default();
    annotations.retain(|key, _| is_written_by_user(key) && is_setting(key));
    if prevent_pruning {
        disable_pruning(&mut annotations);
    }
    for (field, entries) in [("labels", labels), ("annotations", annotations)] {
        if !entries.is_empty() {
            metadata[field] = json!(entries);
        }
    }
    metadata
}

/// Sets the annotations that keep Flux and Argo CD from deleting an object.
fn disable_pruning(annotations: &mut BTreeMap<String, String>) {
    for (key, keep_options) in TOOLS.iter().map(|tool| tool.keep) {
        // Argo CD's annotation is a list of options. Preserve those that `keep_options` does not
        // set.
        let is_other_option = |option: &&str| {
            option
                .split_once('=')
                .is_some_and(|(name, _)| !keep_options.contains(name.trim()))
        };
        let options: Vec<&str> = annotations
            .get(key)
            .into_iter()
            .flat_map(|list| list.split(','))
            .filter(is_other_option)
            .chain([keep_options])
            .collect();
        let value = options.join(",");
        annotations.insert(key.to_owned(), value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_crds::TalosConfigPatch;

    #[test]
    fn the_yaml_has_only_the_metadata_that_a_person_writes() {
        let metadata = json!({
            "name": "a",
            "labels": {"team": "a", "kustomize.toolkit.fluxcd.io/name": "apps", "kustomize.toolkit.fluxcd.io/namespace": "flux"},
            "annotations": {
                ALLOW_UNKNOWN: "New", "kustomize.toolkit.fluxcd.io/prune": "disabled", ichor_crds::REQUESTED_BY: "alice",
                "kubectl.kubernetes.io/last-applied-configuration": "{}",
            },
        });
        let patch =
            json!({"metadata": metadata, "spec": {"clusterRef": {"name": "prod"}, "patch": "{}"}});
        let patch: TalosConfigPatch = serde_json::from_value(patch).expect("a patch");
        let written: serde_json::Value = serde_saphyr::from_str(&yaml(&patch)).expect("YAML");
        assert_eq!(written["metadata"]["labels"], json!({"team": "a"}));
        let want = json!({ALLOW_UNKNOWN: "New", "kustomize.toolkit.fluxcd.io/prune": "disabled"});
        assert_eq!(written["metadata"]["annotations"], want);
    }

    #[test]
    fn the_tool_that_manages_an_object_is_named() {
        for (metadata, tool) in [
            (
                json!({"labels": {"kustomize.toolkit.fluxcd.io/name": "apps"}}),
                Some("Flux"),
            ),
            (
                json!({"annotations": {"argocd.argoproj.io/tracking-id": "a"}}),
                Some("Argo CD"),
            ),
            (
                json!({"managedFields": [{"manager": "argocd-controller"}]}),
                Some("Argo CD"),
            ),
            (
                json!({"managedFields": [{"manager": "kubectl"}], "labels": {"team": "a"}}),
                None,
            ),
        ] {
            let patch = json!({"metadata": metadata, "spec": {"clusterRef": {"name": "prod"}, "patch": "{}"}});
            let patch: TalosConfigPatch = serde_json::from_value(patch).expect("a patch");
            let said = warning(&patch);
            assert_eq!(
                said.as_deref()
                    .and_then(|text| text.split(" manages").next()),
                tool
            );
        }
    }
}
