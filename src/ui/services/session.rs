//! Who the user is, and which buttons they cannot use.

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

/// The verb and the resource that buttons need, with the least role that has them.
const RIGHTS: [(&str, &str, &str); 16] = [
    ("create", "talosoperations", "operator"),
    ("patch", "talosoperations", "operator"),
    ("delete", "talosoperations", "operator"),
    ("create", "machinereclaims", "operator"),
    ("reclaim", "machinereclaims", "operator"),
    ("delete", "machinereclaims", "operator"),
    ("patch", "talosclusters", "operator"),
    ("patch", "talosetcdbackups", "operator"),
    ("create", "talosetcdbackups", "admin"),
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
        let (user, namespace) = (self.user(&context)?, &self.namespace);
        let name = who(&user).await?;
        let review = SelfSubjectRulesReview {
            spec: SelfSubjectRulesReviewSpec {
                namespace: Some(namespace.clone()),
            },
            ..Default::default()
        };
        let (reviews, params) = (Api::all(user.client), PostParams::default());
        let review: SelfSubjectRulesReview =
            bounded("reading your permissions", reviews.create(&params, &review))
                .await
                .map_err(failed)?;
        // An authorizer that is not RBAC may allow more. Then the call itself finds out.
        let rules = review
            .status
            .filter(|it| !it.incomplete)
            .map(|it| it.resource_rules);
        let missing = RIGHTS.iter().filter(|(verb, resource, _)| {
            rules
                .as_ref()
                .is_some_and(|all| !all.iter().any(|it| allows(it, verb, resource)))
        });
        let forbidden = missing.map(|(verb, resource, role)| {
            let right = format!("{verb} {resource}");
            let why = format!(
                "You may not {right} in namespace {namespace}. The role ichor-{role} allows it."
            );
            (right, why)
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
pub async fn who(user: &User) -> Result<String, ConnectError> {
    let (reviews, params, review) = (
        Api::all(user.client.clone()),
        PostParams::default(),
        SelfSubjectReview::default(),
    );
    let review = bounded(
        "checking your credentials",
        reviews.create(&params, &review),
    )
    .await
    .map_err(failed)?;
    Ok(review
        .status
        .and_then(|it| it.user_info?.username)
        .unwrap_or_default())
}

fn allows(rule: &ResourceRule, verb: &str, resource: &str) -> bool {
    let has = |all: Option<&Vec<String>>, one: &str| {
        all.into_iter().flatten().any(|it| it == one || it == "*")
    };
    has(Some(&rule.verbs), verb)
        && has(rule.resources.as_ref(), resource)
        && has(rule.api_groups.as_ref(), "ichor.maesh.dev")
}
