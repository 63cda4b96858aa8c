//! The record of a reset, which is written before the reset is sent [at-most-once].

use crate::Recorded;
use crate::talos::calls::Order;
use ichor_crds::{MachineReclaim, MachineReclaimStatus};

/// A reset that was decided after a fresh reading of the machine, with `F` as the proof. It becomes the order to send the reset when its
/// record is stored.
#[derive(Debug)]
pub struct ResetPlan<F> {
    fresh: F,
    status: MachineReclaimStatus,
}

impl<F> ResetPlan<F> {
    /// Only a decision creates a plan.
    pub(super) fn new(fresh: F, status: MachineReclaimStatus) -> Self {
        Self { fresh, status }
    }

    /// Returns the status with the record.
    pub fn status(&self) -> &MachineReclaimStatus {
        &self.status
    }

    /// Returns the order to send the reset if the request, as stored by the API server, has the record.
    pub fn recorded(self, written: &MachineReclaim) -> Option<Recorded<Order<F>>> {
        let stored = written.status.as_ref()?.reset.as_ref()?;
        let planned = self.status.reset?;
        let same = stored.boot_id == planned.boot_id && stored.graceful == planned.graceful;
        // This inspection destroys no more than the one that was shown [consent-to-what-was-shown].
        let wiped = self.status.inspection.unwrap_or_default().wiped;
        let (fresh, graceful) = (self.fresh, planned.graceful);
        Recorded::if_stored(
            same,
            Order::Reset {
                fresh,
                graceful,
                forfeits: false,
                wiped,
            },
        )
    }
}

/// Whether a decision about `request` still holds for `live`, the request as read from the API server immediately before the record is
/// written: the spec, the inspection, the consent and the number of tries are still the same.
pub fn is_unchanged(request: &MachineReclaim, live: &MachineReclaim) -> bool {
    let status = live.status.as_ref();
    live.metadata.uid == request.metadata.uid
        && live.metadata.deletion_timestamp.is_none()
        && live.spec == request.spec
        && live.status == request.status
        && status.is_some_and(|status| status.reset.is_none() && !status.phase.is_final())
}

/// Whether `live` is the same request with the same record, and has not ended.
pub fn has_record_of(live: &MachineReclaim, recorded: &MachineReclaim) -> bool {
    let record = |request: &MachineReclaim| {
        let status = request.status.as_ref()?;
        status.reset.clone().filter(|_| !status.phase.is_final())
    };
    live.metadata.uid == recorded.metadata.uid
        && record(live).is_some()
        && record(live) == record(recorded)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_crds::{MachineReclaimSpec, ReclaimPhase, ResetRecord};

    fn request(uid: &str, phase: ReclaimPhase, boot: Option<&str>) -> MachineReclaim {
        let mut request = MachineReclaim::new("reclaim-1", MachineReclaimSpec::default());
        request.metadata.uid = Some(uid.to_owned());
        request.status = Some(MachineReclaimStatus {
            phase,
            reset: boot.map(|boot| ResetRecord {
                boot_id: Some(boot.to_owned()),
                ..ResetRecord::default()
            }),
            ..MachineReclaimStatus::default()
        });
        request
    }

    #[test]
    fn an_answer_is_written_again_only_if_the_record_is_the_same() {
        use ReclaimPhase::{AwaitingMaintenance, Failed, Resetting};
        let mine = request("a", Resetting, Some("boot-1"));
        let mut labelled = mine.clone();
        labelled.metadata.resource_version = Some("43".to_owned());
        for (what, live, want) in [
            ("a label was set", labelled, true),
            (
                "another leader watches",
                request("a", AwaitingMaintenance, Some("boot-1")),
                true,
            ),
            (
                "another request of the name",
                request("b", Resetting, Some("boot-1")),
                false,
            ),
            (
                "another record",
                request("a", Resetting, Some("boot-2")),
                false,
            ),
            ("taken back", request("a", Resetting, None), false),
            ("ended", request("a", Failed, Some("boot-1")), false),
        ] {
            assert_eq!(has_record_of(&live, &mine), want, "{what}");
        }
    }

    #[test]
    fn a_reset_is_ordered_only_after_its_record_was_stored() {
        let stored = |boot| request("a", ReclaimPhase::Resetting, boot);
        for (written, ordered) in [
            (stored(Some("boot-1")), true),
            (stored(Some("boot-2")), false),
            (stored(None), false),
        ] {
            let status = stored(Some("boot-1")).status.expect("a status");
            let order = ResetPlan::new("fresh", status).recorded(&written);
            assert_eq!(order.is_some(), ordered, "{written:?}");
        }
    }

    #[test]
    fn a_request_that_changed_since_the_decision_gets_no_record() {
        type Change = fn(&mut MachineReclaim);
        let decided = request("a", ReclaimPhase::AwaitingConfirmation, None);
        assert!(is_unchanged(&decided, &decided));
        let changes: [(&str, Change); 4] = [
            ("another object", |live| {
                live.metadata.uid = Some("b".to_owned());
            }),
            ("deleted", |live| {
                let now = k8s_openapi::jiff::Timestamp::UNIX_EPOCH;
                let now = k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(now);
                live.metadata.deletion_timestamp = Some(now);
            }),
            ("another spec", |live| live.spec.force = Some(true)),
            ("recorded by another process", |live| {
                let status = live.status.as_mut().expect("a status");
                status.reset = Some(ResetRecord::default());
            }),
        ];
        for (what, change) in changes {
            let mut live = decided.clone();
            change(&mut live);
            assert!(!is_unchanged(&decided, &live), "{what}");
        }
        let recorded = request("a", ReclaimPhase::Resetting, Some("boot-1"));
        assert!(!is_unchanged(&recorded, &recorded), "never a second record");
    }
}
