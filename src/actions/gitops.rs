//! What a person who works from Git needs to know about an edit.

use ichor_crds::{ALLOW_UNKNOWN, EXTERNAL_BACKUP, GROUP};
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
    let meta = object.meta();
    let mut metadata = json!({"name": meta.name, "namespace": meta.namespace});
    let mut labels = meta.labels.clone().unwrap_or_default();
    labels.retain(|key, _| is_written(key));
    // Ichor's other annotations are requests and records.
    let is_setting =
        |key: &str| !key.starts_with(GROUP) || [ALLOW_UNKNOWN, EXTERNAL_BACKUP].contains(&key);
    let mut annotations = meta.annotations.clone().unwrap_or_default();
    annotations.retain(|key, _| is_written(key) && is_setting(key));
    for (name, all) in [("labels", labels), ("annotations", annotations)] {
        if !all.is_empty() {
            metadata[name] = json!(all);
        }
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
