//! Recognises the objects that a tool would create again if they were deleted.

use kube::ResourceExt;

/// The annotation of `kubectl apply`.
pub const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// Whether a tool has applied the object. Ichor's programs and the other commands of kubectl create an object only once.
pub fn is_applied(object: &impl ResourceExt) -> bool {
    let fields = object.managed_fields().iter();
    let mut managers = fields.filter_map(|fields| fields.manager.as_deref());
    let is_tool =
        |manager: &str| !manager.starts_with("ichor-") && !manager.starts_with("kubectl-");
    object.annotations().contains_key(LAST_APPLIED) || managers.any(is_tool)
}
