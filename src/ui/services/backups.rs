//! Creates backups, and requests snapshots.

use super::fields;
use crate::actions::api::cluster::find_cluster;
use crate::actions::api::{gitops, object};
use crate::actions::etcd::backup::{ChosenBucket, NewBackup, find_backup, request_snapshot};
use crate::ui::dialog::Dialog;
use crate::ui::error::{failed, invalid};
use crate::ui::state::Ui;
use connectrpc::{ConnectError, RequestContext, Response, ServiceRequest, ServiceResult};
use ichor_api as api;
use ichor_crds::BackupRetention;

impl api::BackupService for Ui {
    async fn create_backup(
        &self,
        context: RequestContext,
        request: ServiceRequest<'_, api::CreateBackupRequest>,
    ) -> ServiceResult<api::CreateBackupResponse> {
        let user = self.user(&context)?;
        let request = request.to_owned_message();
        let client = &user.client;
        let name = fields::name("name", &request.name)?;
        let backup = requested_backup(&request)?
            .build(&name, &self.namespace)
            .map_err(|why| invalid("recipient", why))?;
        let cluster = find_cluster(client, &self.namespace, Some(&backup.spec.cluster_ref.name))
            .await
            .map_err(failed)?;
        // A dry run, so that admission rejects an invalid backup before the user reviews it.
        object::create(client, &backup, true)
            .await
            .map_err(failed)?;
        let mut dialog = Dialog::new(&(&name, &backup.spec));
        dialog.say("Ichor takes the first snapshot at once, unless the destination already has one of this cluster.");
        dialog.show_manifest(&backup);
        let advice = |tool| {
            format!("{tool} manages the cluster, so this backup probably belongs in Git, too.")
        };
        dialog
            .review
            .warnings
            .extend(gitops::tool(&cluster.metadata).map(advice));
        let outcome = dialog.check_confirmation(&user, request.confirmation.as_option())?;
        if outcome.is_confirmed() {
            object::create(client, &backup, false)
                .await
                .map_err(failed)?;
        }
        Response::ok(api::CreateBackupResponse {
            review: outcome.into_review().into(),
            ..Default::default()
        })
    }

    async fn request_snapshot(
        &self,
        context: RequestContext,
        request: ServiceRequest<'_, api::RequestSnapshotRequest>,
    ) -> ServiceResult<api::RequestSnapshotResponse> {
        let user = self.user(&context)?;
        let name = fields::name("name", request.name)?;
        let backup = find_backup(&user.client, &self.namespace, &name)
            .await
            .map_err(failed)?;
        request_snapshot(&user.client, &backup)
            .await
            .map_err(failed)?;
        Response::ok(api::RequestSnapshotResponse::default())
    }
}

/// Validates the fields of the request, and returns the backup that they describe.
fn requested_backup(request: &api::CreateBackupRequest) -> Result<NewBackup, ConnectError> {
    let mut bucket = None;
    if let Some(url) = fields::non_empty(&request.to) {
        let url = url.parse().map_err(|why| invalid("bucket", why))?;
        let secret = fields::name("Secret", &request.credentials_secret)?;
        bucket = Some(ChosenBucket { url, secret });
    }
    let claim = fields::non_empty(&request.claim).map(|claim| fields::name("claim", &claim));
    if bucket.is_some() == claim.is_some() {
        return Err(invalid("destination", "must be either a bucket or a PVC"));
    }
    // Require either recipients or an explicit choice of no encryption, but not both.
    if request.recipients.is_empty() != request.no_encryption {
        return Err(invalid(
            "recipient",
            "give a public key of age, or else choose no encryption",
        ));
    }
    Ok(NewBackup {
        cluster: fields::name("cluster", &request.cluster)?,
        bucket,
        region: fields::non_empty(&request.region),
        ca_bundle: None,
        claim: claim.transpose()?,
        recipients: (!request.no_encryption).then(|| request.recipients.clone()),
        schedule: request.schedule.trim().to_owned(),
        time_zone: fields::non_empty(&request.time_zone),
        retention: BackupRetention {
            count: Some(request.keep).filter(|count| *count != 0),
            max_age: None,
        },
    })
}
