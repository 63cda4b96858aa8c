//! Logs the user in, and reports their name and the permissions that they lack.

use crate::actions::api::error::bounded;
use crate::ui::error::failed;
use crate::ui::state::Ui;
use crate::ui::user::User;
use connectrpc::{ConnectError, RequestContext, Response, ServiceRequest, ServiceResult};
use ichor_api as api;
use k8s_openapi::api::authentication::v1::SelfSubjectReview;
use k8s_openapi::api::authorization::v1::{
    ResourceRule, SelfSubjectRulesReview, SelfSubjectRulesReviewSpec,
};
use kube::Api;
use kube::api::PostParams;

/// The permissions that the buttons of the web UI need. Each entry has a verb, a resource, and the
/// least privileged role that allows it.
const PERMISSIONS: [(&str, &str, &str); 18] = [
    ("create", "talosoperations", "operator"),
    ("patch", "talosoperations", "operator"),
    ("delete", "talosoperations", "operator"),
    ("create", "machinereclaims", "operator"),
    ("reclaim", "machinereclaims", "operator"),
    ("delete", "machinereclaims", "operator"),
    ("patch", "talosclusters", "operator"),
    ("patch", "talosetcdbackups", "operator"),
    ("create", "talosetcdbackups", "admin"),
    ("update", "talosetcdbackups", "admin"),
    ("delete", "talosetcdbackups", "admin"),
    ("approve", "talosmachines", "approver"),
    ("approve", "talosaccessrequests", "approver"),
    ("wipe", "talosmachines", "admin"),
    ("approve", "talosclusters", "admin"),
    ("update", "talosclusters", "admin"),
    ("update", "talosconfigpatches", "admin"),
    ("delete", "talosconfigpatches", "admin"),
];

impl api::SessionService for Ui {
    async fn login(
        &self,
        _: RequestContext,
        request: ServiceRequest<'_, api::LoginRequest>,
    ) -> ServiceResult<api::LoginResponse> {
        let token = self.login.redeem(request.code)?;
        Response::ok(api::LoginResponse {
            token,
            ..Default::default()
        })
    }

    async fn get_session(
        &self,
        context: RequestContext,
        _: ServiceRequest<'_, api::GetSessionRequest>,
    ) -> ServiceResult<api::GetSessionResponse> {
        let user = self.user(&context)?;
        let namespace = &self.namespace;
        let name = authenticate(&user).await?;
        let review = SelfSubjectRulesReview {
            spec: SelfSubjectRulesReviewSpec {
                namespace: Some(namespace.clone()),
            },
            ..Default::default()
        };
        let reviews = Api::all(user.client);
        let params = PostParams::default();
        let review: SelfSubjectRulesReview =
            bounded("reading your permissions", reviews.create(&params, &review))
                .await
                .map_err(failed)?;
        // The list of rules is incomplete if an authorizer other than RBAC may allow more. Then no
        // permission is reported as missing, and the API server decides when the user tries.
        let rules = review
            .status
            .filter(|status| !status.incomplete)
            .map(|status| status.resource_rules);
        let missing = PERMISSIONS.iter().filter(|(verb, resource, _)| {
            rules
                .as_ref()
                .is_some_and(|rules| !rules.iter().any(|rule| allows(rule, verb, resource)))
        });
        let forbidden = missing.map(|(verb, resource, role)| {
            let permission = format!("{verb} {resource}");
            let why = format!(
                "You may not {permission} in namespace {namespace}. The role ichor-{role} allows it."
            );
            (permission, why)
        });
        Response::ok(api::GetSessionResponse {
            user: name,
            namespace: namespace.clone(),
            forbidden: forbidden.collect(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            ..Default::default()
        })
    }
}

/// Returns the name of the user. Fails if the API server does not accept their credentials.
pub async fn authenticate(user: &User) -> Result<String, ConnectError> {
    let reviews = Api::all(user.client.clone());
    let params = PostParams::default();
    let review = SelfSubjectReview::default();
    let review = bounded(
        "checking your credentials",
        reviews.create(&params, &review),
    )
    .await
    .map_err(failed)?;
    Ok(review
        .status
        .and_then(|status| status.user_info?.username)
        .unwrap_or_default())
}

/// Whether a rule allows the verb on one of Ichor's resources.
fn allows(rule: &ResourceRule, verb: &str, resource: &str) -> bool {
    let has = |entries: Option<&Vec<String>>, wanted: &str| {
        entries
            .into_iter()
            .flatten()
            .any(|entry| entry == wanted || entry == "*")
    };
    has(Some(&rule.verbs), verb)
        && has(rule.resources.as_ref(), resource)
        && has(rule.api_groups.as_ref(), "ichor.maesh.dev")
}
