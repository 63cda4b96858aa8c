//! Finds, approves and rejects machines.

use super::fields;
use crate::actions::api::cluster::find_cluster;
use crate::actions::api::error::ActionError;
use crate::actions::api::find::{find_machine, find_new_machine};
use crate::actions::api::object;
use crate::actions::api::refusal::with_values;
use crate::actions::machine::approval::{
    self, ApprovalRequest, Installation, MIN_TYPED_CHARS, confirms_fingerprint, hardware_rows,
};
use crate::actions::machine::discovery;
use crate::actions::machine::register::register_address;
use crate::actions::text::rows::visible;
use crate::ui::dialog::{Dialog, Outcome};
use crate::ui::error::{failed, invalid};
use crate::ui::state::Ui;
use connectrpc::{RequestContext, Response, ServiceRequest, ServiceResult};
use ichor_api as api;
use ichor_crds::{Approval, TalosMachine};
use serde_json::json;

/// The advice for a typed fingerprint that does not match.
const FINGERPRINT_MISMATCH_ADVICE: &str = "Talos issues a new certificate at each boot, so use the last line \"server certificate issued\" on the console. \
    If they still differ after Look for machines, another machine may be responding at its address";

impl api::MachineService for Ui {
    async fn discover_machines(
        &self,
        context: RequestContext,
        request: ServiceRequest<'_, api::DiscoverMachinesRequest>,
    ) -> ServiceResult<api::DiscoverMachinesResponse> {
        let user = self.user(&context)?;
        let request = request.to_owned_message();
        let client = &user.client;
        let name = fields::name("cluster", &request.cluster)?;
        // Without a new address, the spec stays as it is, so there is nothing to confirm.
        let mut outcome = Outcome::Confirmed;
        if let Some(address) = fields::non_empty(&request.address) {
            let address = fields::address("address", &address)?;
            // This copy is only changed for the review. `register_address` does the write.
            let mut cluster = find_cluster(client, &self.namespace, Some(&name))
                .await
                .map_err(failed)?;
            cluster
                .spec
                .discovery
                .get_or_insert_default()
                .addresses
                .push(address.to_string());
            let mut dialog = Dialog::new(&address.to_string());
            dialog.say(format!("Ichor adds {address} to the discovery of cluster {name}, and looks for a machine there. The machine is not changed."));
            dialog.show_manifest(&cluster);
            outcome = dialog.check_confirmation(&user, request.confirmation.as_option())?;
            if outcome.is_confirmed() {
                register_address(client, &self.namespace, &name, address)
                    .await
                    .map_err(failed)?;
            }
        }
        if outcome.is_confirmed() {
            discovery::request(client, &self.namespace, &name)
                .await
                .map_err(failed)?;
        }
        Response::ok(api::DiscoverMachinesResponse {
            review: outcome.into_review().into(),
            ..Default::default()
        })
    }

    async fn approve_machine(
        &self,
        context: RequestContext,
        request: ServiceRequest<'_, api::ApproveMachineRequest>,
    ) -> ServiceResult<api::ApproveMachineResponse> {
        let user = self.user(&context)?;
        let request = request.to_owned_message();
        let gateways = request
            .gateways
            .iter()
            .map(|gateway| fields::address("gateway", gateway));
        let nameservers = request.nameservers.iter().map(|address| {
            approval::name_server(address).map_err(|why| invalid("name server", why))
        });
        let wanted = ApprovalRequest {
            cluster: fields::cluster(&request.cluster)?,
            role: fields::role(&request.role)?,
            hostname: fields::non_empty(&request.hostname),
            disk: fields::non_empty(&request.disk),
            link: fields::non_empty(&request.link),
            addresses: request.addresses.clone(),
            gateways: gateways.collect::<Result<_, _>>()?,
            nameservers: nameservers.collect::<Result<_, _>>()?,
        };
        let client = &user.client;
        let name = fields::machine(&request.machine)?;
        let machine = find_new_machine(client, &self.namespace, wanted.cluster.as_deref(), &name)
            .await
            .map_err(failed)?;
        let approval = wanted.plan(&machine).map_err(failed)?;
        let installation = Box::pin(Installation::read(client, &machine, &approval))
            .await
            .map_err(failed)?;
        let disks = installation.describe(&approval.disk);
        let mut dialog = Dialog::new(&(&approval.spec, &disks));
        dialog.show(
            &[
                hardware_rows(&machine),
                approval.rows_with(&machine, &installation),
            ]
            .concat(),
        );
        dialog.say(disks);
        let mut approved = TalosMachine {
            spec: approval.spec.clone(),
            ..machine.clone()
        };
        // A dry run, so that the user does not type a fingerprint for settings that admission
        // rejects. A conflict is ignored, because it only means that the status has changed since
        // the read.
        match object::replace(client, &approved, true).await {
            Err(ActionError::Kube(kube::Error::Api(status))) if status.is_conflict() => {}
            Err(ActionError::Kube(kube::Error::Api(mut status))) => {
                status.message = with_values(&status.message, &json!(approved));
                return Err(failed(kube::Error::Api(status)));
            }
            dry_run => drop(dry_run.map_err(failed)?),
        }
        // The review shows a placeholder, because the user must read the fingerprint from the
        // console [compare-at-the-console].
        approved.spec.maintenance_fingerprint = Some("FINGERPRINT FROM THE CONSOLE".to_owned());
        dialog.show_manifest(&approved);
        let fingerprint = approval.fingerprint.clone();
        dialog.ask(
            &format!("Type the fingerprint that the machine's console shows, at least {MIN_TYPED_CHARS} characters"),
            format!("These are not the first {MIN_TYPED_CHARS} characters of the fingerprint that Ichor has seen. {FINGERPRINT_MISMATCH_ADVICE}"),
            move |typed| confirms_fingerprint(typed, &fingerprint),
        );
        let (identifier_kind, disk) = approval.disk_name();
        let disk = visible(disk);
        dialog.ask(
            &format!("Type the {identifier_kind} of this disk, {disk}"),
            format!("This is not the {identifier_kind} of the disk"),
            move |typed| typed == disk,
        );
        let outcome = dialog.check_confirmation(&user, request.confirmation.as_option())?;
        if outcome.is_confirmed() {
            Box::pin(approval::approve(client, &machine, &wanted, &approval))
                .await
                .map_err(failed)?;
        }
        Response::ok(api::ApproveMachineResponse {
            review: outcome.into_review().into(),
            ..Default::default()
        })
    }

    async fn reject_machine(
        &self,
        context: RequestContext,
        request: ServiceRequest<'_, api::RejectMachineRequest>,
    ) -> ServiceResult<api::RejectMachineResponse> {
        let user = self.user(&context)?;
        let request = request.to_owned_message();
        let name = fields::machine(&request.machine)?;
        let mut machine = find_machine(&user.client, &self.namespace, None, &name)
            .await
            .map_err(failed)?;
        let mut dialog = Dialog::new(&(&machine.metadata.uid, machine.spec.approval));
        dialog.show(&hardware_rows(&machine));
        dialog.say("Ichor does nothing with a rejected machine. You can approve it later.");
        machine.spec.approval = Approval::Rejected;
        dialog.show_manifest(&machine);
        let outcome = dialog.check_confirmation(&user, request.confirmation.as_option())?;
        if outcome.is_confirmed() {
            approval::reject(&user.client, &machine)
                .await
                .map_err(failed)?;
        }
        Response::ok(api::RejectMachineResponse {
            review: outcome.into_review().into(),
            ..Default::default()
        })
    }
}
