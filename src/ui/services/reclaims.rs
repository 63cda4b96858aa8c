//! Creates, confirms and finishes MachineReclaims, which the web UI calls "Reset and add" (record
//! 0136).

use super::fields;
use crate::actions::api::talosconfig;
use crate::actions::machine::discovery;
use crate::actions::machine::inspection::InspectionView;
use crate::actions::machine::reclaim::{self, Consent, Next, ReclaimRequest};
use crate::actions::machine::register::register_address;
use crate::actions::text::rows::visible;
use crate::ui::dialog::Dialog;
use crate::ui::error::{failed, invalid, not_created};
use crate::ui::state::Ui;
use crate::ui::user::Uninterruptible;
use connectrpc::{ConnectError, RequestContext, Response, ServiceRequest, ServiceResult};
use ichor_api as api;
use ichor_crds::ReclaimPhase;
use kube::ResourceExt as _;

impl api::ReclaimService for Ui {
    async fn create_reclaim(
        &self,
        context: RequestContext,
        request: ServiceRequest<'_, api::CreateReclaimRequest>,
    ) -> ServiceResult<api::CreateReclaimResponse> {
        let user = self.user(&context)?;
        let request = request.to_owned_message();
        let wanted = ReclaimRequest {
            address: fields::address("address", &request.address)?,
            cluster: fields::cluster(&request.cluster)?,
            credential_secret: fields::non_empty(&request.credential_secret)
                .map(|secret| fields::name("credential_secret", &secret))
                .transpose()?,
            force: request.force,
            force_ungraceful: request.force_ungraceful,
            name: None,
        };
        // The credential comes from the cluster's secrets bundle, from an existing Secret, or from
        // a pasted talosconfig. Only a pasted talosconfig has to be stored.
        let talosconfig = match (request.use_cluster_credentials, request.talosconfig.trim()) {
            (true, "") if wanted.cluster.is_some() && wanted.credential_secret.is_none() => None,
            (false, "") if wanted.credential_secret.is_some() => None,
            (true, _) => {
                return Err(invalid(
                    "use_cluster_credentials",
                    "takes a cluster and no talosconfig",
                ));
            }
            (false, "") => {
                return Err(invalid(
                    "talosconfig",
                    "is required, unless the machine was removed from this cluster",
                ));
            }
            (false, _) => {
                let text = ichor_certs::file::read(request.talosconfig.as_bytes())
                    .map_err(|why| invalid("talosconfig", why))?;
                let selected = talosconfig::select_context(
                    &text,
                    fields::non_empty(&request.context).as_deref(),
                );
                Some(selected.map_err(|why| invalid("talosconfig", why))?)
            }
        };
        let namespace = self.namespace.clone();
        // The task continues if the user closes the tab. Stopping halfway could leave the Secret
        // with the talosconfig behind.
        let started = tokio::spawn(async move {
            reclaim::start(
                &user.client,
                &namespace,
                wanted,
                talosconfig,
                &mut Uninterruptible,
            )
            .await
        });
        let started = started
            .await
            .map_err(failed)?
            .map_err(|failure| not_created(*failure))?;
        Response::ok(api::CreateReclaimResponse {
            name: started.request.name_any(),
            ..Default::default()
        })
    }

    async fn confirm_reclaim(
        &self,
        context: RequestContext,
        request: ServiceRequest<'_, api::ConfirmReclaimRequest>,
    ) -> ServiceResult<api::ConfirmReclaimResponse> {
        let user = self.user(&context)?;
        let request = request.to_owned_message();
        let name = fields::name("name", &request.name)?;
        let mut found = reclaim::read_existing(&user.client, &self.namespace, &name)
            .await
            .map_err(failed)?
            .request;
        let inspection = found
            .status
            .as_ref()
            .and_then(|status| status.inspection.clone());
        let (Some(inspection), Next::Ask) = (inspection, reclaim::next(&found)) else {
            return Err(ConnectError::failed_precondition(format!(
                "{name} does not wait for a confirmation"
            )));
        };
        let view = InspectionView::of(&inspection, ReclaimPhase::AwaitingConfirmation);
        let consent = Consent::required(&found, &inspection);
        let mut dialog = Dialog::new(&(
            found.uid(),
            &found.spec,
            &inspection.identity,
            &inspection.wiped,
        ));
        dialog.show(&view.rows);
        dialog.review.warnings = view.warnings;
        dialog.review.paragraphs = reclaim::preamble(&found, &inspection)
            .iter()
            .map(|paragraph| visible(paragraph))
            .collect();
        let wrong = "That is not the machine's UUID".to_owned();
        dialog.ask("Type the machine's UUID to wipe it", wrong, move |typed| {
            reclaim::is_uuid(typed, &inspection)
        });
        if let Some(name) = consent.cluster_name.clone() {
            let wrong = format!(
                "That is not the cluster's name, which is {}",
                visible(&name)
            );
            dialog.ask("Type the cluster's name to force it", wrong, move |typed| {
                reclaim::is_cluster_name(typed, &name)
            });
        }
        found.spec.confirm_uuid = Some(consent.uuid.clone());
        found
            .spec
            .confirm_cluster_name
            .clone_from(&consent.cluster_name);
        dialog.show_manifest(&found);
        let outcome = dialog.check_confirmation(&user, request.confirmation.as_option())?;
        if outcome.is_confirmed() {
            reclaim::confirm_reclaim(&user.client, &found, &consent)
                .await
                .map_err(failed)?;
        }
        Response::ok(api::ConfirmReclaimResponse {
            review: outcome.into_review().into(),
            ..Default::default()
        })
    }

    async fn finish_reclaim(
        &self,
        context: RequestContext,
        request: ServiceRequest<'_, api::FinishReclaimRequest>,
    ) -> ServiceResult<api::FinishReclaimResponse> {
        let user = self.user(&context)?;
        let request = request.to_owned_message();
        let client = &user.client;
        let name = fields::name("name", &request.name)?;
        let started = reclaim::read_existing(client, &self.namespace, &name)
            .await
            .map_err(failed)?;
        let Next::End(phase) = reclaim::next(&started.request) else {
            return Err(ConnectError::failed_precondition(format!(
                "{name} has not ended"
            )));
        };
        // A failure is ignored, because the user may lack permission to delete the Secret. The
        // MachineReclaim owns the Secret, so Kubernetes deletes both together later.
        if let Some(secret) = &started.secret {
            secret.delete().await.ok();
        }
        let mut message = String::new();
        if request.discover
            && phase == ReclaimPhase::Done
            && let Some(cluster) = &started.request.spec.cluster_ref
        {
            let address_text = reclaim::returned_address(&started.request);
            let address = fields::address("address", address_text)?;
            let registered = register_address(client, &self.namespace, &cluster.name, address)
                .await
                .map_err(failed)?;
            message = registered.describe(address_text, &cluster.name);
            discovery::request(client, &self.namespace, &cluster.name)
                .await
                .map_err(failed)?;
        }
        Response::ok(api::FinishReclaimResponse {
            message,
            ..Default::default()
        })
    }
}
