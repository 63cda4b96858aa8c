//! Lists, watches, shows and deletes objects.

use super::{details, fields, patches, session};
use crate::actions::api::error::bounded;
use crate::actions::api::object::Namespaced;
use crate::actions::api::{gitops, object};
use crate::actions::operation::{CANCELLING, State, deletion_warnings};
use crate::actions::view::operation_view;
use crate::actions::view::plan::Question;
use crate::runtime::clock;
use crate::ui::dialog::{Dialog, Outcome};
use crate::ui::error::{failed, invalid};
use crate::ui::state::Ui;
use crate::ui::user::User;
use connectrpc::{
    ConnectError, RequestContext, Response, ServiceRequest, ServiceResult, ServiceStream,
};
use ichor_api as api;
use ichor_crds::{MachineReclaim, TalosConfigPatch, TalosEtcdBackup, TalosOperation};
use kube::ResourceExt as _;
use kube::api::{DeleteParams, Preconditions};

impl api::ObjectService for Ui {
    async fn list_objects(
        &self,
        context: RequestContext,
        _: ServiceRequest<'_, api::ListObjectsRequest>,
    ) -> ServiceResult<api::ListObjectsResponse> {
        let user = self.user(&context)?;
        // The objects come from a cache, which may outlive the user's token. Check the credentials
        // first.
        session::authenticate(&user).await?;
        let objects = self.mirrors.list(user, &self.namespace).await?;
        Response::ok(api::ListObjectsResponse {
            objects: objects.into(),
            ..Default::default()
        })
    }

    async fn watch_objects(
        &self,
        context: RequestContext,
        _: ServiceRequest<'_, api::WatchObjectsRequest>,
    ) -> ServiceResult<ServiceStream<api::WatchObjectsResponse>> {
        let user = self.user(&context)?;
        // The objects come from a cache, which may outlive the user's token. A user of the server's
        // kubeconfig has no token to check.
        if user.authorization.is_some() {
            session::authenticate(&user).await?;
        }
        Response::stream_ok(self.mirrors.follow(user, &self.namespace))
    }

    async fn get_object(
        &self,
        context: RequestContext,
        request: ServiceRequest<'_, api::GetObjectRequest>,
    ) -> ServiceResult<api::GetObjectResponse> {
        let user = self.user(&context)?;
        let request = request.to_owned_message();
        let read = details::read(&user.client, &self.namespace, &request.object);
        Response::ok(Box::pin(read).await?)
    }

    async fn delete_object(
        &self,
        context: RequestContext,
        request: ServiceRequest<'_, api::DeleteObjectRequest>,
    ) -> ServiceResult<api::DeleteObjectResponse> {
        let user = self.user(&context)?;
        let request = request.to_owned_message();
        let client = &user.client;
        let name = fields::name("name", &request.object.name)?;
        let outcome = match request.object.kind.as_str() {
            "TalosOperation" => {
                let found: TalosOperation = details::get(client, &self.namespace, &name).await?;
                let mut dialog = Dialog::new(&found.uid());
                dialog.show(&operation_view(&found, &[], clock::now()).rows);
                dialog.review.warnings.extend(deletion_warnings(&found));
                if State::of(&found) != State::Completed {
                    dialog.say(CANCELLING);
                    dialog.ask_name(Question::name(
                        &found.spec.cluster_ref.name,
                        "cancel this operation on that cluster",
                    ));
                }
                delete_if_confirmed(&user, &found, dialog, &request).await?
            }
            "MachineReclaim" => {
                let found: MachineReclaim = details::get(client, &self.namespace, &name).await?;
                let mut dialog = Dialog::new(&found.uid());
                dialog.say(
                    "Deleting the request withdraws it. A reset that was sent cannot be recalled.",
                );
                delete_if_confirmed(&user, &found, dialog, &request).await?
            }
            "TalosConfigPatch" => {
                let found: TalosConfigPatch = details::get(client, &self.namespace, &name).await?;
                let dialog = patches::deletion_dialog(client, &found).await?;
                delete_if_confirmed(&user, &found, dialog, &request).await?
            }
            "TalosEtcdBackup" => {
                let found: TalosEtcdBackup = details::get(client, &self.namespace, &name).await?;
                let mut dialog = Dialog::new(&found.uid());
                dialog.say("This backup takes no more snapshots. Its snapshots stay at the destination, but the web UI can no longer restore them.");
                dialog.ask_name(Question::name(&name, "delete the backup"));
                delete_if_confirmed(&user, &found, dialog, &request).await?
            }
            _ => {
                return Err(invalid(
                    "kind",
                    "must be TalosOperation, MachineReclaim, TalosConfigPatch or TalosEtcdBackup",
                ));
            }
        };
        Response::ok(api::DeleteObjectResponse {
            review: outcome.into_review().into(),
            ..Default::default()
        })
    }
}

/// Deletes the object if the request is confirmed. Otherwise it sends the deletion as a dry run,
/// and returns the review.
async fn delete_if_confirmed<K: Namespaced + Sync>(
    user: &User,
    found: &K,
    mut dialog: Dialog,
    request: &api::DeleteObjectRequest,
) -> Result<Outcome, ConnectError> {
    dialog.review.warnings.extend(gitops::warning(found));
    let outcome = dialog.check_confirmation(user, request.confirmation.as_option())?;
    let preconditions = Some(Preconditions {
        uid: found.uid(),
        ..Preconditions::default()
    });
    let params = DeleteParams {
        dry_run: !outcome.is_confirmed(),
        preconditions,
        ..DeleteParams::default()
    };
    let objects = object::siblings(&user.client, found);
    let name = found.name_any();
    bounded("deleting the object", objects.delete(&name, &params))
        .await
        .map_err(failed)?;
    Ok(outcome)
}
