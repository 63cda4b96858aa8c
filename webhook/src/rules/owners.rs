//! Owner references. The garbage collector deletes an object when its owners no longer exist, with its own permissions.
//! Therefore adding a reference requires verb `delete` on the object [owners-need-delete-verb], for every kind, on
//! create and in updates of metadata. Existing references are not checked again: the garbage collector removes stale
//! ones, and the same file can be applied again.

use crate::lookups::Permission;
use crate::request::{AdmissionKind, Facts};

/// The permission to add an owner reference.
pub(crate) fn permission<K: AdmissionKind>(facts: &Facts<K>) -> Option<Permission> {
    facts.adds_owner.then(|| Permission {
        verb: "delete",
        resource: K::RESOURCE,
        name: facts.name.clone(),
        action: "set metadata.ownerReferences (the garbage collector deletes an object with its owners)",
        role: "ichor-admin",
    })
}

#[cfg(test)]
mod tests {
    use crate::kinds::KINDS;
    use crate::ports::Access;
    use crate::stub::Stub;
    use crate::test_webhook::{create, object, update, with};
    use serde_json::{Value, json};

    fn denied() -> Stub {
        Stub {
            verb: Ok(Access::Denied),
            get_secret: Ok(Access::Allowed),
            ..Stub::default()
        }
    }

    fn owned(kind: &str, owners: Value) -> Value {
        // The spec does not matter here: only metadata changes.
        let plain = object(kind, "some-1", json!({}));
        with(plain, &[("/metadata/ownerReferences", owners)])
    }

    /// The garbage collector deletes an object whose owner does not exist, so adding such a reference deletes the
    /// object.
    #[tokio::test]
    async fn an_owner_reference_needs_the_right_to_delete() {
        let owner = |name: &str| json!({"apiVersion": "v1", "kind": "ConfigMap", "name": name, "uid": format!("uid-{name}")});
        let flagged = with(
            owner("a"),
            &[
                ("/blockOwnerDeletion", json!(true)),
                ("/controller", json!(true)),
            ],
        );
        for kind in KINDS {
            let (plural, kind) = (kind.paths.resource, kind.name);
            let refusal = format!(
                "user \"alice\" cannot set metadata.ownerReferences (the garbage collector deletes an object with its owners) in namespace ichor-system: requires verb \"delete\" on {plural}.ichor.maesh.dev (granted by role ichor-admin)"
            );
            for (old, new, want) in [
                (json!([]), json!([owner("a")]), refusal.as_str()),
                (
                    json!([owner("a")]),
                    json!([owner("a"), owner("b")]),
                    &refusal,
                ),
                (
                    json!([owner("a")]),
                    json!([with(owner("a"), &[("/uid", json!("other"))])]),
                    &refusal,
                ),
                (
                    json!([owner("a")]),
                    json!([with(owner("a"), &[("/name", json!("other"))])]),
                    &refusal,
                ),
                (
                    json!([owner("a")]),
                    json!([with(owner("a"), &[("/kind", json!("Secret"))])]),
                    &refusal,
                ),
                // Existing references may stay, with any flags, and may be removed.
                (json!([owner("a")]), json!([owner("a")]), ""),
                (json!([flagged]), json!([owner("a")]), ""),
                (json!([owner("a"), owner("b")]), json!([owner("b")]), ""),
                (json!([owner("a")]), Value::Null, ""),
            ] {
                let (old, new) = (owned(kind, old), owned(kind, new));
                update(denied(), &old, &new).await.check(want);
                update(Stub::default(), &old, &new).await.check("");
            }
        }
        let named =
            |review: &String| review == "delete ichor.maesh.dev talosclusters ichor-system some-1";
        let (old, new) = (
            owned("TalosCluster", Value::Null),
            owned("TalosCluster", json!([owner("a")])),
        );
        assert!(
            update(Stub::default(), &old, &new)
                .await
                .access_reviews
                .iter()
                .any(named)
        );
        let storage = with(
            object(
                "TalosStorage",
                "some-1",
                json!({"clusterRef": {"name": "prod"}, "volumes": []}),
            ),
            &[("/metadata/ownerReferences", json!([owner("a")]))],
        );
        let response = create(Stub::default(), &storage).await;
        let of_storage =
            |review: &String| review.starts_with("delete ichor.maesh.dev talosstorages");
        let asked = &response.access_reviews;
        assert!(asked.iter().any(of_storage), "{asked:?}");
    }
}
