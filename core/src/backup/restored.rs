//! Builds the statuses that Ichor's objects get after a restore of the cluster in which Ichor runs.
//!
//! Such a restore brings back old requests, patches and versions. These statuses keep Ichor from
//! acting on them [restores-start-nothing].

use crate::operations::{interrupted, is_over, policy};
use crate::reclaim::{Draft, Ending};
use ichor_crds::conditions::reclaim::COPIED;
use ichor_crds::{
    MachineReclaim, MachineReclaimStatus, REQUESTED_BY, ReclaimPhase, RotatedCas, TalosCluster,
    TalosClusterStatus, TalosMachine, TalosMachineStatus, TalosOperation, TalosOperationStatus,
};
use k8s_openapi::jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// Name of the Lease that tells a new leader that etcd was restored. The Lease has a holder in each
/// snapshot that Ichor takes of its own cluster, and also gets a holder after each restore. Its
/// `acquireTime` says when a leader has last noticed a restore.
pub const MARK_LEASE: &str = "ichor-restored";

/// Gives Ichor's objects in the `List` of a snapshot a requester, if they have none. By that
/// annotation, admission recognizes a restore, and only warns about their defects
/// [old-defects-may-stay].
pub fn mark_as_restored(list: &mut Value) {
    let items = list.get_mut("items").and_then(Value::as_array_mut);
    for item in items.into_iter().flatten() {
        if item["kind"] == "Secret" {
            continue;
        }
        let Some(Value::Object(metadata)) = item.get_mut("metadata") else {
            continue;
        };
        if let Value::Object(annotations) = metadata.entry("annotations").or_insert(json!({})) {
            annotations.entry(REQUESTED_BY).or_insert(json!("unknown"));
        }
    }
}

/// Returns a status that pauses an unfinished operation, which may have been completed or deleted
/// after the snapshot. Returns `None` for a finished operation.
pub fn operation(operation: &TalosOperation, now: Timestamp) -> Option<TalosOperationStatus> {
    let text = "etcd was restored from a snapshot in which this operation was not finished. It may have been finished since then. Delete it, or \
                resume it if you still want it";
    (!is_over(operation)).then(|| interrupted(operation, text, now))
}

/// Returns a status that fails an unfinished reclaim, because its machine may be in use again.
/// Returns `None` for a finished reclaim.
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
        .is_some_and(|status| status.phase.is_final());
    (!is_final).then(|| Draft::of(request, now).ended(&ending).finish())
}

/// Returns a status that keeps only the address, Node name, installation and hardware of an
/// approved machine. Ichor thus forgets which configuration the machine ran at the time of the
/// snapshot. The machine then gets no change until it matches its objects, or a person accepts the
/// difference.
pub fn machine(machine: &TalosMachine) -> Option<TalosMachineStatus> {
    if !machine.is_approved() {
        return None;
    }
    let old = machine.status.clone()?;
    Some(TalosMachineStatus {
        observed_endpoint: old.observed_endpoint,
        observed_endpoint_for: old.observed_endpoint_for,
        node_name: old.node_name,
        installation: old.installation,
        hardware: old.hardware,
        ..TalosMachineStatus::default()
    })
}

/// Returns a status that marks the versions in the restored specs as handled, so that the upgrade
/// policy waits for the next edit. Returns `None` without that policy.
pub fn cluster(cluster: &TalosCluster, machines: &[&TalosMachine]) -> Option<TalosClusterStatus> {
    Some(TalosClusterStatus {
        automatic_upgrades: policy::all_handled(cluster, machines)?,
        ..cluster.status.clone().unwrap_or_default()
    })
}

/// Key of a [`NewerCas`] in the Secret that [`newer_cas_secret`] names.
pub const NEWER_CAS_KEY: &str = "record";

/// Tells the controller that CAs were rotated after the restored snapshot was taken.
///
/// The command line cannot put this into the status of the cluster, because only the controller
/// writes statuses. So the command line stores a `NewerCas` in a Secret with the keys of the CAs,
/// which only administrators can write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewerCas {
    /// The UID of the TalosCluster.
    pub uid: String,
    /// The CAs in the restored status. If the status has other CAs, nothing is written.
    pub restored: RotatedCas,
    /// The CAs to write into the status.
    pub current: RotatedCas,
}

/// Returns the name of the Secret that holds the [`NewerCas`] of a cluster.
pub fn newer_cas_secret(cluster: &str) -> String {
    format!("{cluster}-restored-cas")
}

impl NewerCas {
    /// Returns the status of the restored cluster with the current CAs; `None` if `self` is for
    /// another cluster, or for another status.
    pub fn status(self, cluster: &TalosCluster) -> Option<TalosClusterStatus> {
        let applies =
            cluster.metadata.uid == Some(self.uid) && *cluster.rotated_cas() == self.restored;
        applies.then(|| TalosClusterStatus {
            rotated_cas: Some(Box::new(self.current)),
            ..cluster.status.clone().unwrap_or_default()
        })
    }
}
