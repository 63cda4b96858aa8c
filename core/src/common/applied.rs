//! Recognises the objects that a tool would create again if they were deleted.

use kube::ResourceExt;

/// The annotation in which a client-side `kubectl apply` records the applied object.
pub const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// Whether a tool such as Flux or `kubectl apply` has applied the object.
///
/// Every field manager is taken for such a tool, except for Ichor's programs and the other kubectl
/// commands, which create an object only once.
pub fn is_applied(object: &impl ResourceExt) -> bool {
    let mut managers = object
        .managed_fields()
        .iter()
        .filter_map(|fields| fields.manager.as_deref());
    let is_tool = |manager: &str| {
        // `kubectl replace` removes the last-applied annotation, but keeps the field manager of an
        // earlier `kubectl apply`.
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
        // The field managers, and whether a tool has applied the object.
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
