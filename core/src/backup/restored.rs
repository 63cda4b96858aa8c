//! A restore of the cluster in which Ichor runs turns its objects back in time. These statuses keep them from acting [restores-start-nothing].

use crate::operations::is_over;
use crate::operations::{interrupted, policy};
use crate::reclaim::{Draft, Ending};
use ichor_crds::conditions::reclaim::COPIED;
use ichor_crds::{
    MachineReclaim, MachineReclaimStatus, ReclaimPhase, RotatedCas, TalosCluster,
    TalosClusterStatus, TalosMachine, TalosMachineStatus, TalosOperation, TalosOperationStatus,
};
use k8s_openapi::jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// Name of the Lease that marks a restore while it has a holder. It is in each snapshot that Ichor takes of its own cluster, and is written
/// again after each restore.
pub const MARK: &str = "ichor-restored";

/// Pauses an unfinished operation. It may have been completed or deleted after the snapshot.
pub fn operation(operation: &TalosOperation, now: Timestamp) -> Option<TalosOperationStatus> {
    let text = "etcd was restored from a snapshot in which this operation was not finished. It may have been finished since then. Delete it, or \
                resume it if you still want it";
    (!is_over(operation)).then(|| interrupted(operation, text, now))
}

/// Ends an unfinished reclaim. Its machine may be in use again.
pub fn reclaim(request: &MachineReclaim, now: Timestamp) -> Option<MachineReclaimStatus> {
    let result = "etcd was restored from a snapshot in which this request was not finished, so Ichor sends nothing for it. If the machine must \
                  still be wiped, create another request";
    let ending = Ending {
        phase: ReclaimPhase::Failed,
        reason: COPIED,
        result: result.to_owned(),
    };
    let is_final = request
        .status
        .as_ref()
        .is_some_and(|it| it.phase.is_final());
    (!is_final).then(|| Draft::of(request, now).ended(&ending).finish())
}

/// Forgets what an approved machine ran, so that it gets nothing until it matches its objects, or a person accepts the difference.
pub fn machine(machine: &TalosMachine) -> Option<TalosMachineStatus> {
    let old = machine.status.clone().filter(|_| machine.is_approved())?;
    Some(TalosMachineStatus {
        observed_endpoint: old.observed_endpoint,
        observed_endpoint_for: old.observed_endpoint_for,
        node_name: old.node_name,
        installation: old.installation,
        hardware: old.hardware,
        ..TalosMachineStatus::default()
    })
}

/// Notes the versions in the specs as handled, so that the upgrade policy waits for the next change.
pub fn cluster(cluster: &TalosCluster, machines: &[&TalosMachine]) -> Option<TalosClusterStatus> {
    Some(TalosClusterStatus {
        automatic_upgrades: policy::all_handled(cluster, machines)?,
        ..cluster.status.clone().unwrap_or_default()
    })
}

/// Key of a [`NewerCas`] in the Secret that [`newer_cas_secret`] names.
pub const NEWER_CAS_KEY: &str = "record";

/// What a restore from the command line tells the controller about CAs that are newer than the snapshot. It is in a Secret with their keys,
/// because only the controller writes a status, and only administrators write Secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewerCas {
    /// The UID of the TalosCluster.
    pub uid: String,
    /// What its restored status says. The Secret has no effect on any other status.
    pub restored: RotatedCas,
    /// What the status must say.
    pub current: RotatedCas,
}

/// Returns the name of that Secret.
pub fn newer_cas_secret(cluster: &str) -> String {
    format!("{cluster}-restored-cas")
}

impl NewerCas {
    /// Returns the status of the restored cluster with these CAs; `None` if they are not for it.
    pub fn status(self, cluster: &TalosCluster) -> Option<TalosClusterStatus> {
        let is_own =
            cluster.metadata.uid == Some(self.uid) && *cluster.rotated_cas() == self.restored;
        is_own.then(|| TalosClusterStatus {
            rotated_cas: Some(Box::new(self.current)),
            ..cluster.status.clone().unwrap_or_default()
        })
    }
}
