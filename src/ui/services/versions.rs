//! Lists the Talos versions to which a cluster can be upgraded, and copies the versions that its
//! machines run into its spec. An upgrade never edits the spec itself.

use super::fields;
use crate::actions::api::cluster::find_cluster;
use crate::actions::api::object;
use crate::actions::operation::images::talos_versions;
use crate::actions::operation::versions::{Edit, running_versions};
use crate::ui::dialog::Dialog;
use crate::ui::error::failed;
use crate::ui::state::Ui;
use connectrpc::{ConnectError, RequestContext, Response, ServiceRequest, ServiceResult};
use ichor_api as api;
use ichor_core::cluster::skew::is_talos_preview;

impl api::VersionService for Ui {
    async fn list_talos_versions(
        &self,
        context: RequestContext,
        request: ServiceRequest<'_, api::ListTalosVersionsRequest>,
    ) -> ServiceResult<api::ListTalosVersionsResponse> {
        let user = self.user(&context)?;
        let name = fields::name("cluster", request.cluster)?;
        let cluster = find_cluster(&user.client, &self.namespace, Some(&name))
            .await
            .map_err(failed)?;
        let allow_local_addresses = self.may_dial_local_addresses();
        let versions = Box::pin(talos_versions(
            &user.client,
            &cluster,
            allow_local_addresses,
        ))
        .await
        .map_err(failed)?;
        Response::ok(api::ListTalosVersionsResponse {
            preview_versions: versions
                .iter()
                .filter(|version| is_talos_preview(version))
                .cloned()
                .collect(),
            versions,
            ..Default::default()
        })
    }

    async fn save_running_versions(
        &self,
        context: RequestContext,
        request: ServiceRequest<'_, api::SaveRunningVersionsRequest>,
    ) -> ServiceResult<api::SaveRunningVersionsResponse> {
        let user = self.user(&context)?;
        let request = request.to_owned_message();
        let client = &user.client;
        let name = fields::name("cluster", &request.cluster)?;
        let mut cluster = find_cluster(client, &self.namespace, Some(&name))
            .await
            .map_err(failed)?;
        let edit = running_versions(client, &cluster).await.map_err(failed)?;
        // The edit is empty unless all machines run the same version, and it is newer than the
        // spec.
        if edit == Edit::default() {
            return Err(ConnectError::failed_precondition(
                "The spec has the versions that run, or the machines run several versions.",
            ));
        }
        let mut dialog = Dialog::new(&edit);
        dialog.say("The spec of the cluster gets the versions that all its machines run. No machine changes.");
        // Only the local copy is edited here, so that the review can show the new spec.
        edit.apply(&mut cluster.spec);
        dialog.show_manifest(&cluster);
        let outcome = dialog.check_confirmation(&user, request.confirmation.as_option())?;
        if outcome.is_confirmed() {
            object::merge(client, &cluster, edit.patch(), "changing the versions")
                .await
                .map_err(failed)?;
        }
        Response::ok(api::SaveRunningVersionsResponse {
            review: outcome.into_review().into(),
            ..Default::default()
        })
    }
}
