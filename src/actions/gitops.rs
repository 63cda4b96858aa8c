//! What a person who works from Git needs to know about an edit.

use kube::Resource;
use kube::api::ObjectMeta;
use serde::Serialize;
use serde_json::json;

/// Each tool, with its labels and annotations, and its field managers.
const TOOLS: [(&str, [&str; 2], [&str; 2]); 2] = [
    (
        "Flux",
        [
            "kustomize.toolkit.fluxcd.io/name",
            "helm.toolkit.fluxcd.io/name",
        ],
        ["kustomize-controller", "helm-controller"],
    ),
    (
        "Argo CD",
        [
            "argocd.argoproj.io/tracking-id",
            "argocd.argoproj.io/instance",
        ],
        ["argocd-controller", "argocd-application-controller"],
    ),
];

/// Returns the tool that manages an object, if Flux or Argo CD does.
pub fn tool(meta: &ObjectMeta) -> Option<&'static str> {
    let marks = [&meta.labels, &meta.annotations];
    let is_marked = |key: &&str| {
        marks
            .iter()
            .copied()
            .flatten()
            .any(|all| all.contains_key(*key))
    };
    let manages = |name: &&str| {
        meta.managed_fields
            .iter()
            .flatten()
            .any(|it| it.manager.as_deref() == Some(name))
    };
    let (tool, ..) = TOOLS
        .iter()
        .find(|(_, marks, managers)| marks.iter().any(is_marked) || managers.iter().any(manages))?;
    Some(tool)
}

/// Returns a warning if Flux or Argo CD manages the object.
pub fn warning<K: Resource<DynamicType = ()>>(object: &K) -> Option<String> {
    let tool = tool(object.meta())?;
    Some(format!(
        "{tool} manages this {}, and may revert the change. Make it in Git instead, or there too.",
        K::kind(&())
    ))
}

/// Returns the object as it would be in a repository.
pub fn yaml<K: Resource<DynamicType = ()> + Serialize>(object: &K) -> String {
    let meta = object.meta();
    let mut metadata = json!({"name": meta.name, "namespace": meta.namespace});
    if let Some(labels) = &meta.labels {
        metadata["labels"] = json!(labels);
    }
    let spec = serde_json::to_value(object).unwrap_or_default()["spec"].take();
    let object = json!({"apiVersion": K::api_version(&()), "kind": K::kind(&()), "metadata": metadata, "spec": spec});
    serde_saphyr::to_string(&object).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_crds::TalosConfigPatch;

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
