//! Decides requests for access to the Talos API.

use super::fields;
use crate::actions::credentials::access;
use crate::actions::view::plan::Question;
use crate::ui::dialog::Dialog;
use crate::ui::error::failed;
use crate::ui::state::Ui;
use connectrpc::{RequestContext, Response, ServiceRequest, ServiceResult};
use ichor_api as api;
use ichor_crds::AccessApproval;

impl api::AccessService for Ui {
    async fn decide_access_request(
        &self,
        context: RequestContext,
        request: ServiceRequest<'_, api::DecideAccessRequestRequest>,
    ) -> ServiceResult<api::DecideAccessRequestResponse> {
        let (user, request) = (self.user(&context)?, request.to_owned_message());
        let name = fields::name("name", &request.name)?;
        let mut found = access::find(&user.client, &self.namespace, &name)
            .await
            .map_err(failed)?;
        let approval = if request.approve {
            AccessApproval::Approved
        } else {
            AccessApproval::Denied
        };
        access::check(&found, approval).map_err(failed)?;
        access::decide(&user.client, &found, approval, true)
            .await
            .map_err(failed)?;
        let mut dialog = Dialog::new(&found.metadata.uid);
        dialog.show(&access::rows(&found, request.approve));
        if request.approve {
            dialog.ask_name(Question::name(
                found.spec.role.as_str(),
                "approve the request",
            ));
        }
        found.spec.approval = approval;
        dialog.writes(&found);
        let review = dialog.unless_confirmed(&user, request.confirmation.as_option())?;
        if review.is_none() {
            access::decide(&user.client, &found, approval, false)
                .await
                .map_err(failed)?;
        }
        Response::ok(api::DecideAccessRequestResponse {
            review: review.into(),
            ..Default::default()
        })
    }
}
