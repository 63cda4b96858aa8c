//! Checks the user's permissions before a command asks any question [permission-before-questions].
//! If a permission is missing, the error names the role that grants it.

use crate::actions::api::error::{ActionError, bounded};
use k8s_openapi::api::authorization::v1::{ResourceAttributes, SelfSubjectAccessReview};
use kube::api::PostParams;
use kube::{Api, Client, Resource};

/// Whether the user may use a verb on objects of kind `K`. With `name`, only that object is
/// checked.
pub async fn is_allowed<K: Resource<DynamicType = ()>>(
    client: &Client,
    namespace: &str,
    verb: &str,
    name: Option<&str>,
) -> Result<bool, ActionError> {
    let mut review = SelfSubjectAccessReview::default();
    review.spec.resource_attributes = Some(ResourceAttributes {
        group: Some(K::group(&()).into_owned()),
        resource: Some(K::plural(&()).into_owned()),
        verb: Some(verb.to_owned()),
        namespace: Some(namespace.to_owned()),
        name: name.map(str::to_owned),
        ..ResourceAttributes::default()
    });
    let reviews = Api::all(client.clone());
    let params = PostParams::default();
    let review = bounded("reading your permissions", reviews.create(&params, &review)).await?;
    Ok(review.status.is_some_and(|status| status.allowed))
}

/// Fails if the user lacks any of these verbs. If the check itself fails, the command continues,
/// because the API server authorizes the actual request anyway.
pub async fn require<K: Resource<DynamicType = ()>>(
    client: &Client,
    namespace: &str,
    verbs: &[&str],
    name: Option<&str>,
) -> Result<(), ActionError> {
    for verb in verbs {
        if let Ok(false) = is_allowed::<K>(client, namespace, verb, name).await {
            let resource = K::plural(&());
            let remedy = ask_for_role(verb, &resource).unwrap_or_default();
            let text = format!("you may not {verb} {resource} in namespace {namespace}. {remedy}");
            return Err(ActionError::NotAllowed(text));
        }
    }
    Ok(())
}

/// Returns which role to ask for after an RBAC refusal, or `None` for any other message.
///
/// The API server words such a refusal as `User "bob" cannot list resource "talosmachines" …`.
pub fn explain_forbidden(message: &str) -> Option<String> {
    let (_, refused) = message.split_once("\" cannot ")?;
    let (verb, rest) = refused.split_once(" resource \"")?;
    let (resource, _) = rest.split_once('"')?;
    ask_for_role(verb, resource)
}

fn ask_for_role(verb: &str, resource: &str) -> Option<String> {
    Some(format!(
        "Ask an administrator for the role {}",
        role_granting(verb, resource)?
    ))
}

/// Returns the role that usually grants a permission, or `None` if none of Ichor's roles grants it.
fn role_granting(verb: &str, resource: &str) -> Option<&'static str> {
    Some(match (verb, resource) {
        (_, "secrets") | ("wipe", "talosmachines") => "ichor-admin",
        _ if !resource.starts_with("talos") && resource != "machinereclaims" => return None,
        ("get" | "list" | "watch", "talosconfigpatches")
        | ("create", "talosaccessrequests")
        | ("patch", "talosclusters" | "talosetcdbackups") => "ichor-operator",
        ("get" | "list" | "watch", _) => "ichor-viewer",
        (_, "talosoperations" | "machinereclaims") => "ichor-operator",
        ("approve" | "patch" | "update", "talosmachines" | "talosaccessrequests")
        | (_, "talosstorages") => "ichor-approver",
        (_, _) => "ichor-admin",
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use k8s_openapi::api::rbac::v1::ClusterRole;

    #[test]
    fn the_named_role_has_the_permission() {
        let roles: Vec<ClusterRole> =
            serde_saphyr::from_multiple(include_str!("../../../manifests/base/rbac/people.yaml"))
                .expect("the roles");
        let has = |role: &ClusterRole, verb: &str, resource: &str| {
            role.rules.iter().flatten().any(|rule| {
                let mut resources = rule.resources.iter().flatten();
                rule.verbs.iter().any(|own| own == verb)
                    && resources.any(|own| own == resource || (own == "*" && resource != "secrets"))
            })
        };
        let resources = ichor_webhook::resources().chain(["secrets"]);
        let mut checked = 0;
        for resource in resources {
            for verb in [
                "get", "list", "watch", "create", "update", "patch", "delete", "approve",
                "reclaim", "wipe",
            ] {
                if roles.iter().any(|candidate| has(candidate, verb, resource)) {
                    let mut named = roles.iter().filter(|candidate| {
                        candidate.metadata.name.as_deref() == role_granting(verb, resource)
                    });
                    assert!(
                        named.any(|candidate| has(candidate, verb, resource)),
                        "{verb} {resource}"
                    );
                    checked += 1;
                }
            }
        }
        assert!(checked > 60, "{checked}");
    }

    #[test]
    fn only_a_refusal_of_rbac_for_ichor_gets_a_role() {
        for (message, want) in [
            (
                r#"x is forbidden: User "bob" cannot create resource "talosoperations" in API group"#,
                Some("ichor-operator"),
            ),
            (
                r#"pods is forbidden: User "bob" cannot list resource "pods" in API group"#,
                None,
            ),
            (
                r#"denied the request: user "bob" cannot reclaim machines in namespace lab"#,
                None,
            ),
        ] {
            let found = explain_forbidden(message);
            assert_eq!(
                found.as_deref().and_then(|text| text.rsplit(' ').next()),
                want
            );
        }
    }
}
