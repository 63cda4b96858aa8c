//! Approves or denies requests for access to the Talos API.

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
        let user = self.user(&context)?;
        let request = request.to_owned_message();
        let name = fields::name("name", &request.name)?;
        let mut access_request = access::find(&user.client, &self.namespace, &name)
            .await
            .map_err(failed)?;
        let approval = if request.approve {
            AccessApproval::Approved
        } else {
            AccessApproval::Denied
        };
        access::ensure_decidable(&access_request, approval).map_err(failed)?;
        // A dry run, so that admission rejects a forbidden decision before the user reviews it.
        access::decide(&user.client, &access_request, approval, true)
            .await
            .map_err(failed)?;
        let mut dialog = Dialog::new(&access_request.metadata.uid);
        dialog.show(&access::rows(&access_request, request.approve));
        if request.approve {
            dialog.ask_name(Question::name(
                access_request.spec.role.as_str(),
                "approve the request",
            ));
        }
        access_request.spec.approval = approval;
        dialog.show_manifest(&access_request);
        let outcome = dialog.check_confirmation(&user, request.confirmation.as_option())?;
        if outcome.is_confirmed() {
            access::decide(&user.client, &access_request, approval, false)
                .await
                .map_err(failed)?;
        }
        Response::ok(api::DecideAccessRequestResponse {
            review: outcome.into_review().into(),
            ..Default::default()
        })
    }
}
