//! Determines from which cluster a request is removing a control plane.

use super::stored;
use crate::cluster::disruption::Transition;
use ichor_crds::conditions::OVERDUE;
use ichor_crds::{MachineReclaim, MachineReclaimStatus, MachineRole, ReclaimInspection, is_copied};
use serde_json::Value;
use sha2::{Digest, Sha256};

impl Transition for MachineReclaim {
    /// Returns the cluster from the record of the reset until the machine has left it.
    fn cluster(&self) -> Option<String> {
        let status = self.status.as_ref()?;
        let leaving = status.reset.is_some() && !left_the_cluster(status) && !is_copied(self);
        lock_of(status.inspection.as_ref().filter(|_| leaving)?)
    }

    fn may_be_in_transition(status: &Value) -> bool {
        stored::may_act(status)
    }
}

/// Whether other disruptions no longer have to wait for a machine whose reset is recorded: its etcd member is gone, it is back in
/// maintenance mode, or the request has ended or is overdue. So a machine that never returns does not block others forever
/// [dead-machines-do-not-block].
pub fn left_the_cluster(status: &MachineReclaimStatus) -> bool {
    let progress = status.progress.as_ref();
    let gone =
        progress.is_some_and(|seen| seen.member_gone_at.is_some() || seen.returned_at.is_some());
    let mut conditions = status.conditions.iter();
    gone || status.phase.is_final() || conditions.any(|condition| condition.type_ == OVERDUE)
}

/// Returns the name of the disruption lock that a reset requires; `None` for a worker. For a control plane of a managed cluster, it is the
/// name of the cluster [one-disruption-at-a-time]. Unmanaged control planes have a lock for each cluster ID that they report. Otherwise,
/// etcd would be judged while another one is still leaving it.
pub fn lock_of(seen: &ReclaimInspection) -> Option<String> {
    (seen.role == Some(MachineRole::ControlPlane)).then(|| match &seen.managed_cluster {
        Some(cluster) => cluster.clone(),
        None => unmanaged(seen.cluster_id.as_deref().unwrap_or_default()),
    })
}

/// Converts a cluster ID to a part of an object name. IDs are base64, which is not valid in names.
fn unmanaged(id: &str) -> String {
    let hash = Sha256::digest(id.as_bytes());
    let first = hash.iter().take(8);
    let number = first.fold(0_u64, |number, byte| (number << 8) | u64::from(*byte));
    format!("unmanaged-{number:016x}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_crds::{ReclaimPhase, ReclaimProgress, ResetRecord};
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
    use k8s_openapi::jiff::Timestamp;

    fn request(change: impl FnOnce(&mut MachineReclaimStatus)) -> MachineReclaim {
        let mut status = MachineReclaimStatus {
            phase: ReclaimPhase::Resetting,
            inspection: Some(ReclaimInspection {
                role: Some(MachineRole::ControlPlane),
                managed_cluster: Some("prod".to_owned()),
                ..ReclaimInspection::default()
            }),
            reset: Some(ResetRecord::default()),
            ..MachineReclaimStatus::default()
        };
        change(&mut status);
        let mut request =
            MachineReclaim::new("reclaim-1", ichor_crds::MachineReclaimSpec::default());
        request.status = Some(status);
        request
    }

    #[test]
    fn a_control_plane_is_in_transition_from_record_to_member_gone() {
        let now = Some(Time(Timestamp::UNIX_EPOCH));
        let progress =
            |progress: ReclaimProgress| request(|status| status.progress = Some(progress));
        for (what, request, want) in [
            ("recorded", request(|_| {}), true),
            ("not recorded", request(|status| status.reset = None), false),
            (
                "a worker",
                request(|status| {
                    status.inspection.as_mut().expect("there").role = Some(MachineRole::Worker);
                }),
                false,
            ),
            (
                "ended",
                request(|status| status.phase = ReclaimPhase::Failed),
                false,
            ),
            (
                "member gone",
                progress(ReclaimProgress {
                    member_gone_at: now.clone(),
                    ..ReclaimProgress::default()
                }),
                false,
            ),
            (
                "returned",
                progress(ReclaimProgress {
                    returned_at: now.clone(),
                    ..ReclaimProgress::default()
                }),
                false,
            ),
            (
                "only stopped",
                progress(ReclaimProgress {
                    stopped_at: now,
                    ..ReclaimProgress::default()
                }),
                true,
            ),
        ] {
            let cluster = want.then(|| "prod".to_owned());
            assert_eq!(request.cluster(), cluster, "{what}");
        }
    }
}
