//! Recognises the objects that a tool would create again if they were deleted.

use super::requester::CONTROLLER_MANAGER;
use ichor_crds::REQUESTED_BY;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ManagedFieldsEntry;
use kube::ResourceExt;

/// The annotation in which a client-side `kubectl apply` records the applied object.
pub const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// The field manager of a client-side `kubectl apply`.
pub const CLIENT_SIDE_APPLY: &str = "kubectl-client-side-apply";
/// The field manager of Ichor's command line.
const CLI: &str = "ichor-cli";

/// Whether a tool such as Flux or `kubectl apply` has applied the object.
///
/// Every field manager is taken for such a tool, except for Ichor's programs and the other kubectl
/// commands, which create an object only once.
pub fn is_applied(object: &impl ResourceExt) -> bool {
    let is_tool = |entry: &ManagedFieldsEntry| match entry.manager.as_deref() {
        None | Some(CLI | CONTROLLER_MANAGER) => false,
        // `kubectl replace` removes the last-applied annotation, but keeps the field manager of an
        // earlier `kubectl apply`.
        Some(CLIENT_SIDE_APPLY) => true,
        // With `--field-manager`, a server-side apply can have any name.
        Some(manager) => {
            entry.operation.as_deref() == Some("Apply")
                || (!manager.starts_with("ichor-") && !manager.starts_with("kubectl-"))
        }
    };
    object.annotations().contains_key(LAST_APPLIED) || object.managed_fields().iter().any(is_tool)
}

/// Whether the managed fields show that `kubectl create` or Ichor's command line has created the
/// object. The creator owns the key `.` of the spec, until a tool takes its fields over.
pub(crate) fn is_created_by_command(object: &impl ResourceExt) -> bool {
    object.managed_fields().iter().any(|entry| {
        matches!(entry.manager.as_deref(), Some(CLI | "kubectl-create"))
            && owns(entry, &["f:spec", "."])
    })
}

/// Whether the object was created from a backup or an export. Only such a caller sends, and so
/// owns, an annotation that admission writes.
pub(crate) fn is_exported(object: &impl ResourceExt) -> bool {
    let field = format!("f:{REQUESTED_BY}");
    object
        .managed_fields()
        .iter()
        .any(|entry| owns(entry, &["f:metadata", "f:annotations", &field]))
}

fn owns(entry: &ManagedFieldsEntry, path: &[&str]) -> bool {
    let Some(fields) = &entry.fields_v1 else {
        return false;
    };
    path.iter()
        .try_fold(&fields.0, |tree, key| tree.get(key))
        .is_some()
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
