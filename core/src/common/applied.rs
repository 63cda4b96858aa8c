//! Recognises the objects that a tool would create again if they were deleted.

use kube::ResourceExt;

/// The annotation of `kubectl apply`.
pub const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// Whether a tool has applied the object. Ichor's programs and the other commands of kubectl create an object only once.
pub fn is_applied(object: &impl ResourceExt) -> bool {
    let fields = object.managed_fields().iter();
    let mut managers = fields.filter_map(|fields| fields.manager.as_deref());
    let is_tool = |manager: &str| {
        // `kubectl replace` removes the annotation, but the manager of `kubectl apply` stays.
        manager == "kubectl-client-side-apply"
            || (!manager.starts_with("ichor-") && !manager.starts_with("kubectl-"))
    };
    object.annotations().contains_key(LAST_APPLIED) || managers.any(is_tool)
}

#[cfg(test)]
mod tests {
    use super::*;
    use k8s_openapi::api::core::v1::ConfigMap;
    use serde_json::json;

    #[test]
    fn the_managers_show_an_apply_without_its_annotation() {
        for (managers, want) in [
            (&["kubectl"][..], true),
            (&["kubectl-client-side-apply", "kubectl-replace"], true),
            (&["kubectl-create", "kubectl-replace"], false),
            (&["ichor-cli"], false),
        ] {
            let fields = managers.iter().map(|name| json!({"manager": name}));
            let object = json!({"metadata": {"managedFields": fields.collect::<Vec<_>>()}});
            let object: ConfigMap = serde_json::from_value(object).expect("an object");
            assert_eq!(is_applied(&object), want, "{managers:?}");
        }
    }
}
