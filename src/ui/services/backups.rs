//! Creates and edits backups, and requests snapshots.

use super::edit::{concurrent_edit, merge_patch, save};
use super::fields;
use crate::actions::api::cluster::find_cluster;
use crate::actions::api::{gitops, object};
use crate::actions::etcd::backup::{ChosenBucket, NewBackup, find_backup, request_snapshot};
use crate::ui::dialog::{Dialog, digest};
use crate::ui::error::{failed, invalid};
use crate::ui::state::Ui;
use connectrpc::{ConnectError, RequestContext, Response, ServiceRequest, ServiceResult};
use ichor_api as api;
use ichor_crds::{BackupRetention, S3Destination, TalosEtcdBackup, TalosEtcdBackupSpec};
use kube::ResourceExt as _;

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

    async fn update_backup(
        &self,
        context: RequestContext,
        request: ServiceRequest<'_, api::UpdateBackupRequest>,
    ) -> ServiceResult<api::UpdateBackupResponse> {
        let user = self.user(&context)?;
        let request = request.to_owned_message();
        let client = &user.client;
        let name = fields::name("name", &request.name)?;
        let stored = find_backup(client, &self.namespace, &name)
            .await
            .map_err(failed)?;
        if !request.base.is_empty() && request.base != digest(&stored.spec) {
            return Err(concurrent_edit(&stored));
        }
        let mut backup = stored.clone();
        if let Some(settings) = request.settings.as_option() {
            backup.spec = edited_spec(&stored, settings)?;
        }
        if let Some(is_suspended) = request.suspended {
            backup.spec.suspend = is_suspended.then_some(true);
        }
        if backup.spec == stored.spec {
            return Err(ConnectError::failed_precondition("Nothing is changed."));
        }
        let patch = merge_patch(&stored.spec, &backup.spec);
        // A dry run, so that admission rejects an invalid spec before the user reviews it.
        object::try_merge(client, &stored, &patch)
            .await
            .map_err(failed)?;
        let mut dialog = Dialog::new(&(&stored.spec, &backup.spec));
        dialog.review.paragraphs = consequences(&stored.spec, &backup.spec);
        dialog.review.diff = serde_saphyr::to_string(&patch).map_err(failed)?;
        dialog.show_manifest(&backup);
        let outcome = dialog.check_confirmation(&user, request.confirmation.as_option())?;
        if outcome.is_confirmed() {
            save(client, &stored, patch).await?;
        }
        Response::ok(api::UpdateBackupResponse {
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

/// Returns the fields of the form that describe a stored backup.
pub fn settings(backup: &TalosEtcdBackup) -> api::CreateBackupRequest {
    let spec = &backup.spec;
    let s3 = spec.destination.s3.as_ref();
    let volume = spec.destination.volume.as_ref();
    let encryption = spec.encryption.as_ref();
    api::CreateBackupRequest {
        name: backup.name_any(),
        cluster: spec.cluster_ref.name.clone(),
        to: s3.map_or_default(bucket_url),
        credentials_secret: s3.map_or_default(|s3| s3.credentials_secret_ref.name.clone()),
        region: s3.and_then(|s3| s3.region.clone()).unwrap_or_default(),
        claim: volume.map_or_default(|volume| volume.claim_name.clone()),
        recipients: encryption.map_or_default(|encryption| encryption.recipients.clone()),
        no_encryption: encryption.is_none(),
        schedule: spec.schedule.clone(),
        time_zone: spec.time_zone.clone().unwrap_or_default(),
        keep: kept_count(spec).unwrap_or_default(),
        ..Default::default()
    }
}

fn bucket_url(s3: &S3Destination) -> String {
    let endpoint = s3.endpoint.trim_end_matches('/');
    let prefix = s3.prefix.as_deref().unwrap_or_default();
    format!("{endpoint}/{}/{prefix}", s3.bucket)
}

fn kept_count(spec: &TalosEtcdBackupSpec) -> Option<i32> {
    spec.retention.as_ref()?.count
}

/// Returns the spec of a stored backup with the settings of the form. The fields that the form
/// lacks are kept.
fn edited_spec(
    stored: &TalosEtcdBackup,
    settings: &api::CreateBackupRequest,
) -> Result<TalosEtcdBackupSpec, ConnectError> {
    let old = &stored.spec;
    let settings = api::CreateBackupRequest {
        cluster: old.cluster_ref.name.clone(),
        ..settings.clone()
    };
    let mut new = requested_backup(&settings)?
        .build(&stored.name_any(), "")
        .map_err(|why| invalid("recipient", why))?
        .spec;
    new.suspend = old.suspend;
    let retention = BackupRetention {
        count: kept_count(&new),
        ..old.retention.clone().unwrap_or_default()
    };
    new.retention = (retention != BackupRetention::default()).then_some(retention);
    if let (Some(new), Some(old)) = (&mut new.destination.volume, &old.destination.volume) {
        new.path.clone_from(&old.path);
    }
    if let (Some(new), Some(old)) = (&mut new.destination.s3, &old.destination.s3) {
        new.ca_bundle.clone_from(&old.ca_bundle);
        new.path_style = old.path_style;
        // Parsing the URL drops trailing slashes, which would look like another destination.
        if settings.to == bucket_url(old) {
            new.endpoint.clone_from(&old.endpoint);
            new.prefix.clone_from(&old.prefix);
        }
    }
    Ok(new)
}

/// Describes the effects of an edit that its changed fields do not show.
fn consequences(old: &TalosEtcdBackupSpec, new: &TalosEtcdBackupSpec) -> Vec<String> {
    let place = |spec: &TalosEtcdBackupSpec| {
        let destination = &spec.destination;
        (
            destination.s3.as_ref().map(bucket_url),
            destination.volume.clone(),
        )
    };
    let is_suspended = |spec: &TalosEtcdBackupSpec| spec.suspend == Some(true);
    let keeps_fewer =
        kept_count(new).is_some_and(|count| kept_count(old).is_none_or(|before| count < before));
    [
        (
            is_suspended(new) && !is_suspended(old),
            "This backup takes snapshots only on request. Upgrades no longer wait for it.",
        ),
        (
            is_suspended(old) && !is_suspended(new),
            "This backup takes snapshots on its schedule, and before upgrades.",
        ),
        (
            place(new) != place(old),
            "Snapshots at the old destination stay there, but the web UI can no longer restore them.",
        ),
        (
            keeps_fewer,
            "Ichor deletes the snapshots beyond the new limit after the next snapshot.",
        ),
    ]
    .into_iter()
    .filter(|(applies, _)| *applies)
    .map(|(_, text)| text.to_owned())
    .collect()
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

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    type Edit = fn(&mut api::CreateBackupRequest);

    #[test]
    #[rustfmt::skip]
    fn an_edit_changes_only_its_own_fields() {
        let bucket = json!({
            "destination": {"s3": {"endpoint": "https://s3.example/", "bucket": "etcd", "prefix": "prod/", "caBundle": "PEM", "credentialsSecretRef": {"name": "s3"}}},
            "encryption": {"recipients": ["age1a"]}, "retention": {"count": 9, "maxAge": "30d"}, "suspend": true,
        });
        let volume = json!({"destination": {"volume": {"claimName": "typo", "path": "prod"}}, "noEncryption": true});
        let rows: [(_, Edit, _, &str); 7] = [
            (&bucket, |_| {}, json!({}), ""),
            (&volume, |_| {}, json!({}), ""),
            (&volume, |form| form.claim = "nfs".to_owned(), json!({"destination": {"volume": {"claimName": "nfs"}}}), "Snapshots at"),
            (&volume, |form| form.keep = 5, json!({"retention": {"count": 5}}), "Ichor deletes"),
            (&bucket, |form| form.keep = 0, json!({"retention": {"count": null}}), ""),
            (&bucket, |form| form.cluster = "other".to_owned(), json!({}), ""),
            (&bucket, |form| form.to = "https://s3.example/etcd/lab".to_owned(), json!({"destination": {"s3": {"endpoint": "https://s3.example", "prefix": "lab"}}}), "Snapshots at"),
        ];
        for (spec, edit, want, consequence) in rows {
            let mut spec = spec.clone();
            spec["clusterRef"] = json!({"name": "prod"});
            spec["schedule"] = json!("@daily");
            let stored = TalosEtcdBackup::new("nightly", serde_json::from_value(spec).expect("a spec"));
            let mut form = settings(&stored);
            edit(&mut form);
            let edited = edited_spec(&stored, &form).expect("valid settings");
            assert_eq!(merge_patch(&stored.spec, &edited)["spec"], want);
            let said = consequences(&stored.spec, &edited).concat();
            assert!(said.starts_with(consequence) && said.is_empty() == consequence.is_empty(), "{want}: {said}");
        }
    }
}
