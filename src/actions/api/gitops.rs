//! What a person who works from Git needs to know about an edit.

use ichor_core::git::tools::{TOOLS, Tool};
use ichor_crds::{ALLOW_UNKNOWN, EXTERNAL_BACKUP, GROUP, VERSION};
use kube::Resource;
use kube::api::ObjectMeta;
use serde::Serialize;
use serde_json::{Value, json};

/// Returns the tool that manages an object, if Flux or Argo CD does.
pub fn tool(meta: &ObjectMeta) -> Option<&'static str> {
    Some(Tool::of(meta)?.name)
}

/// Returns a warning if Flux or Argo CD manages the object.
pub fn warning<K: Resource<DynamicType = ()>>(object: &K) -> Option<String> {
    Some(Tool::of(object.meta())?.warning(&K::kind(&())))
}

/// Whether a label or an annotation is written by a person, and not by kubectl, Helm, Flux or Argo CD.
fn is_written(key: &str) -> bool {
    const OF_PROGRAMS: [&str; 6] = [
        "argocd.argoproj.io/instance",
        "argocd.argoproj.io/tracking-id",
        "helm.toolkit.fluxcd.io/name",
        "kubectl.kubernetes.io/",
        "kustomize.toolkit.fluxcd.io/name",
        "meta.helm.sh/",
    ];
    !OF_PROGRAMS.iter().any(|start| key.starts_with(start))
}

/// Returns the object as it would be in a repository.
pub fn yaml<K: Resource<DynamicType = ()> + Serialize>(object: &K) -> String {
    serde_saphyr::to_string(&manifest(object)).unwrap_or_default()
}

/// Does the same without formatting it.
pub fn manifest<K: Resource<DynamicType = ()> + Serialize>(object: &K) -> Value {
    declaration(&K::kind(&()), object.meta(), &json!(object)["spec"])
}

/// Does the same for the parts of an object of Ichor.
pub fn declaration(kind: &str, meta: &ObjectMeta, spec: &Value) -> Value {
    let is_kept = ["TalosCluster", "TalosMachine"].contains(&kind);
    json!({"apiVersion": format!("{GROUP}/{VERSION}"), "kind": kind, "metadata": metadata(meta, is_kept), "spec": spec})
}

/// Returns the metadata for a repository. Ichor refuses to delete what `is_kept`. If a tool tried that, its Kustomization or Application
/// would never end, and would ignore the revert [pruning-changes-nothing].
pub fn metadata(meta: &ObjectMeta, is_kept: bool) -> Value {
    let mut metadata = json!({"name": meta.name, "namespace": meta.namespace});
    let mut labels = meta.labels.clone().unwrap_or_default();
    labels.retain(|key, _| is_written(key));
    // Ichor's other annotations are requests and records.
    let is_setting =
        |key: &str| !key.starts_with(GROUP) || [ALLOW_UNKNOWN, EXTERNAL_BACKUP].contains(&key);
    let mut annotations = meta.annotations.clone().unwrap_or_default();
    annotations.retain(|key, _| is_written(key) && is_setting(key));
    for (key, wanted) in TOOLS.iter().filter(|_| is_kept).map(|tool| tool.keep) {
        // Argo CD has other options in the same list.
        let options = annotations
            .get(key)
            .into_iter()
            .flat_map(|options| options.split(','));
        let others = options.filter(|option| {
            option
                .split_once('=')
                .is_some_and(|(name, _)| !wanted.contains(name.trim()))
        });
        let value = others.chain([wanted]).collect::<Vec<_>>().join(",");
        annotations.insert(key.to_owned(), value);
    }
    for (name, all) in [("labels", labels), ("annotations", annotations)] {
        if !all.is_empty() {
            metadata[name] = json!(all);
        }
    }
    metadata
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
                said.as_deref().and_then(|it| it.split(" manages").next()),
                tool
            );
        }
    }
}
