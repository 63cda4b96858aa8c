//! Says what an operation would do to the data of its cluster, with the rights of the user [name-lost-claims].

use super::access::{PODS, as_administrator};
use super::state::unconfirmed_claims;
use crate::actions::rows::visible;
use ichor_core::cluster::volumes::{Impact, Wipe, by_certainty};
use ichor_core::machines::node_of;
use ichor_core::operations::{Procedure, Request};
use ichor_core::support::text::listed;
use ichor_crds::{Snapshot, TalosCluster, TalosEtcdBackup, TalosMachine, TalosOperation};
use kube::{Api, Client, ResourceExt as _};
use std::time::Duration;
use tokio::time::timeout;

/// Time limit for reading the volumes of the cluster, whose API may be down.
const LIMIT: Duration = Duration::from_secs(15);
/// Maximum number of lost claims that are shown.
const SHOWN: usize = 200;
const MAY_BE_LOST: &str = "these claims MAY LOSE THEIR DATA";

/// What a person learns about the data before an operation.
#[derive(Debug, Default)]
pub struct DataLoss {
    /// The value for `spec.confirmDataLoss`.
    pub confirmation: Vec<String>,
    /// The warnings. Hidden characters are escaped.
    pub warnings: Vec<String>,
}

impl DataLoss {
    fn of(impact: &Impact) -> Self {
        let warnings = losses(&impact.lost, &impact.uncertain)
            .into_iter()
            .chain(impact.notes());
        Self {
            confirmation: impact.confirmation(),
            warnings: warnings.map(|it| visible(&it)).collect(),
        }
    }

    /// Describes an impact if it can be read in time, or says why not.
    pub async fn read(
        impact: impl Future<Output = anyhow::Result<Impact>>,
    ) -> Result<Self, String> {
        Ok(Self::of(&in_time(LIMIT, impact).await?))
    }

    /// Describes a restore by the newest record of these snapshots. The controller looks again if Kubernetes answers by then.
    pub fn as_recorded(snapshots: &[Snapshot]) -> Self {
        let newest = snapshots
            .iter()
            .find_map(|it| Some((&it.name, it.lost_in_restore.as_ref()?)));
        let Some(((name, claims), impact)) = newest.zip(Impact::as_recorded(snapshots)) else {
            return Self::unknown(
                "Kubernetes does not answer, and no snapshot has a record of them",
            );
        };
        let loss =
            named(MAY_BE_LOST, claims).unwrap_or_else(|| "no claim loses its last copy".to_owned());
        Self {
            confirmation: impact.confirmation(),
            warnings: vec![visible(&format!(
                "newer claims are not known. As recorded with the snapshot {name}, {loss}"
            ))],
        }
    }

    fn unknown(why: &str) -> Self {
        Self {
            confirmation: Vec::new(),
            warnings: vec![visible(&format!(
                "it is NOT KNOWN whether claims lose their last copy: {why}"
            ))],
        }
    }
}

/// Names the claims that a person confirms. Ichor does not know what happens to the `uncertain` ones among them.
fn losses(claims: &[String], uncertain: &[String]) -> Vec<String> {
    let (lost, uncertain) = by_certainty(claims, uncertain);
    let lost = named("these claims LOSE THEIR LAST COPY", &lost);
    lost.into_iter()
        .chain(named(MAY_BE_LOST, &uncertain))
        .collect()
}

fn named(fate: &str, claims: &[String]) -> Option<String> {
    let (shown, rest) = claims.split_at(claims.len().min(SHOWN));
    let more = (!rest.is_empty()).then(|| format!(" and {} more", rest.len()));
    (!claims.is_empty())
        .then(|| format!("{fate}: {}{}", shown.join(", "), more.unwrap_or_default()))
}

/// Names the claims for whose confirmation an operation waits.
pub fn unconfirmed_losses(operation: &TalosOperation) -> String {
    let entries = operation.status.iter().flat_map(|status| &status.machines);
    let checks = entries.flat_map(|entry| &entry.volumes);
    let uncertain: Vec<_> = checks.flat_map(|check| check.uncertain.clone()).collect();
    losses(&unconfirmed_claims(operation), &uncertain).join("; ")
}

/// Determines the loss of an operation that wipes or removes machines.
pub async fn data_loss(
    client: &Client,
    operation: &TalosOperation,
    cluster: &TalosCluster,
    (plan, machines): (&Procedure<'_>, &[TalosMachine]),
) -> DataLoss {
    let request = Request::of(&operation.spec);
    let wipe = match request.restore() {
        Some(_) => Some(Wipe::of_restore(machines)),
        None => wipe_of(plan),
    };
    let Some(wipe) = wipe.filter(|it| !it.nodes.is_empty()) else {
        return DataLoss::default();
    };
    let impact = async {
        Ok(as_administrator(client, cluster)
            .await?
            .impact(&wipe, &cluster.spec.external_storage_drivers)
            .await?)
    };
    let why = match DataLoss::read(Box::pin(impact)).await {
        Ok(loss) => return loss,
        Err(why) => why,
    };
    let Some(restore) = request.restore() else {
        return DataLoss::unknown(&why);
    };
    let namespace = operation.namespace().unwrap_or_default();
    let backups = Api::<TalosEtcdBackup>::namespaced(client.clone(), &namespace);
    let backup = in_time(PODS, async {
        Ok(backups.get(&restore.backup_ref.name).await?)
    })
    .await;
    let status = backup.ok().and_then(|it| it.status).unwrap_or_default();
    DataLoss::as_recorded(&status.snapshots)
}

/// Returns the wipe of the machine whose Node a plan deletes.
fn wipe_of(plan: &Procedure<'_>) -> Option<Wipe> {
    let (batch, fate) = plan
        .batches
        .iter()
        .find_map(|batch| Some((batch, batch.fate()?)))?;
    Some(Wipe::of(&node_of(batch.machines.first()?)?, fate))
}

/// Returns the problems of Longhorn and Rook, and a hint if rollouts do not wait for them.
pub async fn storage_warnings(
    client: &Client,
    cluster: &TalosCluster,
    is_rollout: bool,
) -> Vec<String> {
    let found = in_time(PODS, async {
        let access = as_administrator(client, cluster).await?;
        if !access.has_storage().await? {
            return Ok(None);
        }
        Ok(Some(access.storage_problems(None).await?))
    });
    // Somebody who may not read the bundle learns it from the operation.
    let Ok(Some(problems)) = found.await else {
        return Vec::new();
    };
    let problems = (!problems.is_empty())
        .then(|| format!("storage has problems already: {}", listed(&problems)));
    let hint = "the cluster has Longhorn or Rook, but the rollout does not wait for them. Set spec.waitForStorage of the TalosCluster";
    let hint = (is_rollout && cluster.spec.wait_for_storage.is_none()).then(|| hint.to_owned());
    problems
        .into_iter()
        .chain(hint)
        .map(|it| visible(&it))
        .collect()
}

async fn in_time<T>(
    limit: Duration,
    read: impl Future<Output = anyhow::Result<T>>,
) -> Result<T, String> {
    match timeout(limit, Box::pin(read)).await {
        Ok(read) => read.map_err(|it| it.to_string()),
        Err(_) => Err("the Kubernetes API of the cluster does not answer".to_owned()),
    }
}
