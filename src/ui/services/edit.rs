//! Writes the fields of a spec that a form has changed, unless somebody else has edited that spec.

use crate::actions::api::error::ActionError;
use crate::actions::api::object::{self, Namespaced};
use crate::ui::error::failed;
use connectrpc::ConnectError;
use kube::core::object::HasSpec;
use kube::{Client, ResourceExt as _};
use serde::Serialize;
use serde_json::{Value, json};

/// Maximum number of attempts to save an object. An attempt fails with a conflict if the controller
/// writes the status at the same time.
const SAVE_ATTEMPTS_MAX: usize = 5;

/// Returns a merge patch with only the changed fields. Replacing the whole spec would drop fields
/// that only a newer Ichor knows.
pub fn merge_patch<Spec: Serialize>(old: &Spec, new: &Spec) -> Value {
    json!({"spec": changed_fields(&json!(old), &json!(new))})
}

/// Writes the patch, unless the spec has changed since `stored` was read. A conflict that only
/// comes from a status update is retried.
pub async fn save<K: Namespaced + HasSpec<Spec: PartialEq> + Sync>(
    client: &Client,
    stored: &K,
    mut patch: Value,
) -> Result<(), ConnectError> {
    for _ in 0..SAVE_ATTEMPTS_MAX {
        let found = object::find(client, stored).await.map_err(failed)?;
        let version = found
            .filter(|current| current.uid() == stored.uid() && current.spec() == stored.spec())
            .ok_or_else(|| concurrent_edit(stored))?
            .resource_version();
        patch["metadata"] = json!({"resourceVersion": version});
        match object::merge(client, stored, patch.clone(), "changing the object").await {
            Err(ActionError::Kube(kube::Error::Api(status))) if status.is_conflict() => {}
            written => return written.map(drop).map_err(failed),
        }
    }
    Err(ConnectError::unavailable(format!(
        "The status of {} changes all the time, so nothing was saved. Try again.",
        stored.name_any()
    )))
}

/// Returns the error for a form whose object was edited after it was opened.
pub fn concurrent_edit(stored: &impl Namespaced) -> ConnectError {
    ConnectError::aborted(format!(
        "Somebody changed {} after you opened this form, so nothing was saved. Close it, and open it again.",
        stored.name_any()
    ))
}

/// Returns the RFC 7386 patch from `before` to `after`, in which null removes a field.
fn changed_fields(before: &Value, after: &Value) -> Value {
    let (Some(old), Some(new)) = (before.as_object(), after.as_object()) else {
        return after.clone();
    };
    old.keys()
        .chain(new.keys())
        .filter(|key| before[key] != after[key])
        .map(|key| (key.clone(), changed_fields(&before[key], &after[key])))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nested_field_is_changed_or_removed() {
        let old =
            json!({"same": 1, "list": [1, 2], "destination": {"s3": {"bucket": "a"}, "same": 1}});
        let new = json!({"same": 1, "list": [1], "destination": {"volume": {"claimName": "b"}, "same": 1}});
        let want = json!({"list": [1], "destination": {"s3": null, "volume": {"claimName": "b"}}});
        assert_eq!(merge_patch(&old, &new), json!({"spec": want}));
    }
}
