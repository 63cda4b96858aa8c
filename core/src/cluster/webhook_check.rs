//! Decides whether the API server can reach Ichor's webhook [notice-an-unreachable-webhook].
//!
//! The webhook cannot see the calls that never arrive. So the leader regularly sends a dry run
//! through the API server, and notes a lasting failure on its Lease, where `ichor status` reads it.

use super::lease::holder;
use crate::common::text::remote;
use crate::common::time::truncate_to_seconds;
use ichor_crds::GROUP;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The annotation of the leader's Lease that holds an [`Outage`] as JSON.
const OUTAGE_ANNOTATION: &str = "ichor.maesh.dev/webhook-unreachable";

/// Number of failed checks in a row that make an outage. A restart of Ichor fails one or two.
const FAILURES_FOR_OUTAGE: u32 = 5;

/// The name and UUID of the TalosMachine in the dry run. Its first digits spell "ichor".
const PROBE_UUID: &str = "6963686f-7200-4000-8000-000000000000";

/// Returns the object whose creation the leader tries as a dry run: a pending TalosMachine without
/// a cluster. The controller may create it, both webhooks see it, and no other object has to exist.
pub fn probe() -> Value {
    json!({
        "apiVersion": format!("{GROUP}/v1alpha1"),
        "kind": "TalosMachine",
        "metadata": {"name": PROBE_UUID},
        "spec": {"approval": "Pending", "identity": {"uuid": PROBE_UUID}},
    })
}

/// Extracts the cause from an API server's message that it has failed to call Ichor's webhook.
/// Returns `None` for any other message.
pub fn failed_call(message: &str) -> Option<&str> {
    let (_, rest) = message.split_once("failed calling webhook \"")?;
    let (webhook, cause) = rest.split_once("\": ")?;
    webhook.ends_with(GROUP).then_some(cause)
}

/// What one dry run says about the webhook.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Admission has allowed or denied the request.
    Reached,
    /// The API server has failed to call the webhook, for this reason.
    Failed(String),
    /// The API server has not responded, or has failed for another reason.
    NotKnown,
}

impl Reach {
    /// Interprets an error response of the API server.
    pub fn of_error(code: u16, message: &str) -> Self {
        if let Some(cause) = failed_call(message) {
            return Self::Failed(remote(cause));
        }
        // The webhook also denies with the codes 500 and 504, if one of its own reads fails.
        let is_denied_by_webhook = message.contains(&format!("{GROUP}\" denied the request"));
        // Bad Request, Forbidden, Conflict and Invalid reject the request itself, and so are no
        // failure to call the webhook.
        if is_denied_by_webhook || matches!(code, 400 | 403 | 409 | 422) {
            Self::Reached
        } else {
            Self::NotKnown
        }
    }
}

/// A lasting failure to call the webhook.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Outage {
    /// The time of the first failed check.
    pub since: Timestamp,
    /// The API server's error in the latest failed check.
    pub cause: String,
    /// The holder of the Lease that has made the last check.
    pub checked_by: String,
}

impl Outage {
    /// Returns the outage that the current holder of the Lease reports. A release that does not
    /// check the webhook keeps the annotation of its predecessor, which is then out of date.
    pub fn of(lease: &Lease) -> Option<Self> {
        Self::stored_in(lease).filter(|outage| holder(lease) == Some(outage.checked_by.as_str()))
    }

    fn stored_in(lease: &Lease) -> Option<Self> {
        serde_json::from_str(lease.annotations().get(OUTAGE_ANNOTATION)?).ok()
    }
}

/// The results of the checks that one leader has made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checks {
    leader: String,
    /// The number of checks that have failed since the last one that reached the webhook.
    failures: u32,
    /// The failure since the webhook was last reached, even if it has not lasted yet.
    failure: Option<Outage>,
}

impl Checks {
    /// Begins the checks of a new leader. If its predecessor has noted an outage on the Lease, one
    /// more failure confirms that outage. Otherwise, each restart would hide the outage for a
    /// minute.
    pub fn new(leader: &str, lease: &Lease) -> Self {
        let inherited = Outage::stored_in(lease).map(|outage| Outage {
            checked_by: leader.to_owned(),
            ..outage
        });
        Self {
            leader: leader.to_owned(),
            failures: if inherited.is_some() {
                FAILURES_FOR_OUTAGE - 1
            } else {
                0
            },
            failure: inherited,
        }
    }

    /// Adds the result of a check.
    pub fn add(&mut self, reach: Reach, now: Timestamp) {
        match reach {
            Reach::Reached => {
                self.failures = 0;
                self.failure = None;
            }
            Reach::Failed(cause) => {
                self.failures = self.failures.saturating_add(1);
                let since = self.failure.as_ref().map(|earlier| earlier.since);
                self.failure = Some(Outage {
                    since: since.unwrap_or_else(|| truncate_to_seconds(now)),
                    cause,
                    checked_by: self.leader.clone(),
                });
            }
            Reach::NotKnown => {}
        }
    }

    /// Returns the outage, once the failure has lasted.
    pub fn outage(&self) -> Option<&Outage> {
        if self.failures >= FAILURES_FOR_OUTAGE {
            self.failure.as_ref()
        } else {
            None
        }
    }

    /// Returns the Lease with the current outage, or `None` if the Lease needs no change.
    pub fn update(&self, lease: &Lease) -> Option<Lease> {
        // A failure that has not lasted yet neither starts nor ends an outage.
        let is_undecided = self.failure.is_some() && self.outage().is_none();
        if is_undecided || holder(lease) != Some(self.leader.as_str()) {
            return None;
        }
        let mut updated = lease.clone();
        match self.outage() {
            Some(outage) => updated
                .annotations_mut()
                .insert(OUTAGE_ANNOTATION.to_owned(), json!(outage).to_string()),
            None => updated.annotations_mut().remove(OUTAGE_ANNOTATION),
        };
        (updated.annotations() != lease.annotations()).then_some(updated)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn time(second: i64) -> Timestamp {
        Timestamp::from_second(second).expect("a time")
    }

    fn held_by(lease: &Lease, leader: &str) -> Lease {
        let spec = serde_json::from_value(json!({"holderIdentity": leader})).expect("a spec");
        Lease {
            spec,
            ..lease.clone()
        }
    }

    /// Lets a new leader make checks that fail (`F`, or `C` with another cause), reach the webhook
    /// (`R`), or decide nothing.
    fn after(results: &str, leader: &str, lease: &Lease) -> Lease {
        let mut lease = held_by(lease, leader);
        let mut checks = Checks::new(leader, &lease);
        for (second, result) in (0..).zip(results.chars()) {
            let reach = match result {
                'F' => Reach::Failed("timeout".to_owned()),
                'C' => Reach::Failed("wrong CA".to_owned()),
                'R' => Reach::Reached,
                _ => Reach::NotKnown,
            };
            checks.add(reach, time(second));
            lease = checks.update(&lease).unwrap_or(lease);
            assert_eq!(checks.update(&lease), None, "{results}");
        }
        lease
    }

    fn since(lease: &Lease) -> Option<i64> {
        Outage::of(lease).map(|outage| outage.since.as_second())
    }

    #[test]
    fn only_a_lasting_failure_is_an_outage() {
        for (results, want) in [
            ("RRR", None),
            ("FFFF", None),
            ("FFFFF", Some(0)),
            ("FFFFRFFFF", None),
            ("RFFFFFF", Some(1)),
            ("F???????", None),
            ("FF??FFF", Some(0)),
            ("FFFFF???", Some(0)),
            ("FFFFFR", None),
        ] {
            let lease = after(results, "a", &Lease::default());
            assert_eq!(since(&lease), want, "{results}");
        }
    }

    #[test]
    fn a_new_leader_confirms_or_ends_an_outage_with_one_check() {
        let noted = after("RRFFFFF", "a", &Lease::default());
        for (results, want) in [("F", Some(2)), ("??F", Some(2)), ("R", None), ("RF", None)] {
            assert_eq!(since(&after(results, "b", &noted)), want, "{results}");
        }
        assert!(after("R", "b", &noted).annotations().is_empty());
        assert_eq!(since(&held_by(&noted, "a leader without checks")), None);
    }

    #[test]
    fn an_outage_keeps_its_start_and_has_the_current_cause() {
        let same_leader = after("RFFFFFC", "a", &Lease::default());
        let restarted = after("C", "b", &after("RFFFFF", "a", &Lease::default()));
        for lease in [same_leader, restarted] {
            let outage = Outage::of(&lease).expect("an outage");
            assert_eq!(outage.since, time(1));
            assert_eq!(outage.cause, "wrong CA");
        }
    }

    #[test]
    fn a_former_leader_leaves_the_lease_alone() {
        let noted = after("FFFFF", "b", &Lease::default());
        assert_eq!(Checks::new("a", &Lease::default()).update(&noted), None);
    }

    #[test]
    fn a_denial_has_reached_admission_and_other_errors_decide_nothing() {
        let failed = |webhook: &str| {
            format!("Internal error occurred: failed calling webhook \"{webhook}\": no endpoints")
        };
        let denied = "admission webhook \"talosmachines.ichor.maesh.dev\" denied the request: no";
        let own = failed("talosmachines.mutate.ichor.maesh.dev");
        let foreign = failed("validate.example.com");
        for (code, message, want) in [
            (500, own.as_str(), Reach::Failed("no endpoints".to_owned())),
            (500, foreign.as_str(), Reach::NotKnown),
            (422, denied, Reach::Reached),
            (504, denied, Reach::Reached),
            (403, "ValidatingAdmissionPolicy denied", Reach::Reached),
            (500, "etcdserver: request timed out", Reach::NotKnown),
            (429, "too many requests", Reach::NotKnown),
            (404, "the server could not find it", Reach::NotKnown),
        ] {
            assert_eq!(Reach::of_error(code, message), want, "{message}");
        }
    }
}
