//! Checks the permissions of the user before a command asks anything, and names the role that has a missing one [permission-before-questions].

use crate::actions::api::error::{ActionError, bounded};
use k8s_openapi::api::authorization::v1::{ResourceAttributes, SelfSubjectAccessReview};
use kube::api::PostParams;
use kube::{Api, Client, Resource};

/// Whether the user may use a verb on the objects of a kind, or on the one with this name.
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
    let (reviews, params) = (Api::all(client.clone()), PostParams::default());
    let review = bounded("reading your permissions", reviews.create(&params, &review)).await?;
    Ok(review.status.is_some_and(|status| status.allowed))
}

/// Fails if the user lacks one of these verbs. Without a response, the command goes on, because the API server checks its write anyway.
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

/// Returns the remedy for a refusal of RBAC, which the API server describes as `User "bob" cannot list resource "talosmachines" …`.
pub fn explain_forbidden(message: &str) -> Option<String> {
    let (verb, rest) = message
        .split_once("\" cannot ")?
        .1
        .split_once(" resource \"")?;
    ask_for_role(verb, rest.split_once('"')?.0)
}

fn ask_for_role(verb: &str, resource: &str) -> Option<String> {
    Some(format!(
        "Ask an administrator for the role {}",
        role(verb, resource)?
    ))
}

/// Returns the usual role with a permission; `None` if no role of Ichor has it.
fn role(verb: &str, resource: &str) -> Option<&'static str> {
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
                if roles.iter().any(|one| has(one, verb, resource)) {
                    let mut named = roles
                        .iter()
                        .filter(|one| one.metadata.name.as_deref() == role(verb, resource));
                    assert!(
                        named.any(|one| has(one, verb, resource)),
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
