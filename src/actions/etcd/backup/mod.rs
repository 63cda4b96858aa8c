//! Requests and reads snapshots of etcd, and restores a cluster that has no API server
//! (`recovery`).

mod new;
mod newcomer;
mod newer_cas;
mod preflight;
mod recovery;
mod request;
mod runner;
mod saved;
mod source;
mod survey;

pub use new::{ChosenBucket, NewBackup};
pub use preflight::try_restore;
pub use recovery::Recovery;
pub use request::Request as RecoveryRequest;
pub use saved::{MissingBundle, Saved, put_current_cas_into_bundle};
pub use source::{Location, Source, Url};

use crate::actions::api::error::{ActionError, bounded};
use crate::actions::api::find::find;
use crate::actions::api::follow::{Follower, Update};
use crate::actions::api::object;
use crate::actions::text::not_found;
use anyhow::{Result, bail, ensure};
use ichor_core::backup::{is_requested, prefix};
use ichor_crds::conditions::{READY, SNAPSHOT_MISSING, STALE, STORE_IN_CLUSTER};
use ichor_crds::{BACKUP_NOW, Snapshot, TalosCluster, TalosEtcdBackup, TalosEtcdBackupStatus, YES};
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};
use serde_json::json;

/// What a user's name for a backup refers to.
enum NameMatch {
    Backup(Box<TalosEtcdBackup>),
    /// The name is that of a cluster. These are its backups, and there is at least one.
    Cluster(Vec<TalosEtcdBackup>),
}

/// Returns the backup with this name. If the name is that of a cluster, the error lists the
/// cluster's backups.
pub async fn find_backup(client: &Client, namespace: &str, name: &str) -> Result<TalosEtcdBackup> {
    match look_up_name(client, namespace, name).await? {
        NameMatch::Backup(backup) => Ok(*backup),
        NameMatch::Cluster(backups) => bail!(ambiguous_name_message(name, &backups)),
    }
}

/// Like [`find_backup`], but also accepts the name of a cluster that has exactly one backup.
pub async fn find_backup_or_only(
    client: &Client,
    namespace: &str,
    name: &str,
) -> Result<TalosEtcdBackup> {
    match look_up_name(client, namespace, name).await? {
        NameMatch::Backup(backup) => Ok(*backup),
        NameMatch::Cluster(backups) => match backups.as_slice() {
            [only] => Ok(only.clone()),
            several => bail!(ambiguous_name_message(name, several)),
        },
    }
}

async fn look_up_name(client: &Client, namespace: &str, name: &str) -> Result<NameMatch> {
    let api: Api<TalosEtcdBackup> = Api::namespaced(client.clone(), namespace);
    if let Some(backup) = bounded("reading the backup", api.get_opt(name)).await? {
        return Ok(NameMatch::Backup(Box::new(backup)));
    }
    let all = object::list::<TalosEtcdBackup>(client, namespace, &ListParams::default()).await?;
    let backups: Vec<TalosEtcdBackup> = all
        .into_iter()
        .filter_map(|listed| listed.try_parse::<TalosEtcdBackup>().ok())
        .filter(|backup| backup.spec.cluster_ref.name == name)
        .collect();
    if !backups.is_empty() {
        return Ok(NameMatch::Cluster(backups));
    }
    ensure!(
        find::<TalosCluster>(client, namespace, name).await.is_err(),
        "cluster {name} has no backup. To create one: ichor backup create --help"
    );
    bail!(not_found("TalosEtcdBackup", name, namespace))
}

fn ambiguous_name_message(cluster: &str, backups: &[TalosEtcdBackup]) -> String {
    let names: Vec<_> = backups.iter().map(TalosEtcdBackup::name_any).collect();
    format!(
        "{cluster} is a cluster. Name one of its backups: {}",
        names.join(", ")
    )
}

/// Asks the controller to take a snapshot now, by annotating the backup.
pub async fn request_snapshot(
    client: &Client,
    backup: &TalosEtcdBackup,
) -> Result<TalosEtcdBackup, ActionError> {
    let request = json!({"metadata": {"uid": backup.uid(), "annotations": {BACKUP_NOW: YES}}});
    object::merge(client, backup, request, "requesting a snapshot").await
}

/// Waits until the controller has handled a request for a snapshot, and returns the new snapshot.
/// `backup` is the object that [`request_snapshot`] has returned.
pub async fn requested_snapshot(client: &Client, mut backup: TalosEtcdBackup) -> Result<Snapshot> {
    let previous_name = newest(&backup).map(|snapshot| snapshot.name.clone());
    let mut follower = Follower::new(client, &backup);
    while is_requested(&backup) {
        match follower.next().await? {
            Update::Changed(changed) => backup = *changed,
            Update::Deleted => bail!("the backup was deleted"),
            Update::Unreachable(_) => {}
        }
    }
    let new_snapshot =
        newest(&backup).filter(|snapshot| Some(&snapshot.name) != previous_name.as_ref());
    match (new_snapshot, problem(&backup)) {
        (Some(snapshot), None) => Ok(snapshot.clone()),
        (_, Some(why)) => bail!("{why}"),
        (None, None) => bail!("the request was removed, and there is no new snapshot"),
    }
}

/// Waits until the controller has reported on a new backup, and returns its first snapshot. Returns
/// `None` if it has taken none, because the store already has a snapshot of the cluster.
pub async fn first_snapshot(
    client: &Client,
    mut backup: TalosEtcdBackup,
) -> Result<Option<Snapshot>> {
    let mut follower = Follower::new(client, &backup);
    let is_reported = |status: &TalosEtcdBackupStatus| status.observed_generation.is_some();
    while !backup.status.as_ref().is_some_and(is_reported) {
        match follower.next().await? {
            Update::Changed(changed) => backup = *changed,
            Update::Deleted => bail!("the backup was deleted"),
            Update::Unreachable(_) => {}
        }
    }
    if let Some(why) = problem(&backup) {
        bail!("{why}");
    }
    // A backup that is created again lists the snapshots of its predecessor.
    let status = backup.status.unwrap_or_default();
    if status.last_schedule_time.is_none() {
        return Ok(None);
    }
    Ok(status.snapshots.into_iter().next())
}

/// Returns the newest snapshot in the status of a backup.
pub fn newest(backup: &TalosEtcdBackup) -> Option<&Snapshot> {
    backup.status.as_ref()?.snapshots.first()
}

/// Returns why a backup is not ready.
pub fn problem(backup: &TalosEtcdBackup) -> Option<&str> {
    let ready = crate::actions::api::conditions::find(&backup.status.as_ref()?.conditions, READY)?;
    (ready.status != "True").then_some(&ready.message)
}

/// Returns the messages of all conditions that report a problem with a backup.
pub fn warnings(backup: &TalosEtcdBackup) -> impl Iterator<Item = &str> {
    let conditions = backup
        .status
        .as_ref()
        .map_or(&[][..], |status| &status.conditions);
    let others = [SNAPSHOT_MISSING, STALE, STORE_IN_CLUSTER]
        .into_iter()
        .filter_map(|kind| crate::actions::api::conditions::if_true(conditions, kind));
    problem(backup)
        .into_iter()
        .chain(others.map(|condition| condition.message.as_str()))
}

/// Formats the size of a snapshot in kB or MB, rounded up.
pub fn in_units(bytes: u64) -> String {
    match bytes {
        ..1_000_000 => format!("{} kB", bytes.div_ceil(1000)),
        _ => format!("{} MB", bytes.div_ceil(1_000_000)),
    }
}

/// Returns the command that restores a snapshot of a backup without the controller. The flags for
/// the snapshot and its key are not included.
pub fn direct_restore_command(backup: &TalosEtcdBackup) -> String {
    let Some(s3) = &backup.spec.destination.s3 else {
        return "ichor backup restore --from COPY_OF_THE_FOLDER".to_owned();
    };
    let endpoint = s3.endpoint.trim_end_matches('/');
    let mut words = vec![format!(
        "ichor backup restore --from {endpoint}/{}/{}",
        s3.bucket,
        prefix(backup)
    )];
    if let Some(region) = &s3.region {
        words.push(format!("--region {region}"));
    }
    if s3.ca_bundle.is_some() {
        words.push("--ca-file ca.crt".to_owned());
    }
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_snapshot_is_not_rounded_to_a_megabyte() {
        assert_eq!([28_704, 2_500_000].map(in_units), ["29 kB", "3 MB"]);
    }
}
