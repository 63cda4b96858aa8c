//! Limits how often a reset is sent for one consent, and how soon it is sent again [three-tries].
//!
//! The number of tries is written to the status together with the record, before the reset is sent. So neither a restart nor a new leader
//! leads to more tries.

use super::step::Ending;
use crate::talos::calls::NotCarriedOut;
use crate::talos::halt::Wait;
use ichor_crds::conditions::reclaim as reason;
use ichor_crds::{MachineReclaimStatus, ResetTries};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// Maximum number of resets that are sent for one consent if the machine rejects each of them.
pub const MOST: i32 = 3;

/// What follows a reset that was certainly not carried out.
#[derive(Clone, Debug, PartialEq)]
pub struct WithdrawnRecord {
    /// The tries to store.
    pub tries: ResetTries,
    /// What the request waits for.
    pub wait: Wait,
    /// The end of the request, if there is no further try.
    pub ending: Option<Ending>,
}

/// Adds the try that is about to be sent.
pub fn recorded(tries: Option<&ResetTries>) -> ResetTries {
    ResetTries {
        count: count(tries).saturating_add(1),
        ..tries.cloned().unwrap_or_default()
    }
}

/// Decides what follows a reset that was not carried out, for the reason `why`.
pub fn taken_back(
    tries: Option<&ResetTries>,
    cause: NotCarriedOut,
    why: &str,
    now: Timestamp,
    recheck: Duration,
) -> WithdrawnRecord {
    let count = match cause {
        NotCarriedOut::NotWritten | NotCarriedOut::Outdated => count(tries).saturating_sub(1),
        _ => count(tries),
    };
    let again = format!("in {} s", recheck.as_secs());
    let (wait, ending) = match cause {
        NotCarriedOut::NotWritten | NotCarriedOut::Outdated => {
            let text = format!("the reset was not sent: {why}. Ichor tries again {again}");
            (Wait::new(reason::RESET_NOT_SENT, text), None)
        }
        NotCarriedOut::Refused if count < MOST => {
            let text = format!(
                "the machine refused the reset, try {count} of {MOST}: {why}. Ichor tries again {again}"
            );
            (Wait::new(reason::RESET_REFUSED, text), None)
        }
        NotCarriedOut::Refused => {
            let text = format!(
                "the machine refused the reset {count} times, and it was not carried out: {why}. It is not sent again. Find out why \
                 (talosctl dmesg), then delete this request and create a new one"
            );
            let ending = Ending::failed(reason::RESET_REFUSED, text.clone());
            (Wait::new(reason::RESET_REFUSED, text), Some(ending))
        }
        NotCarriedOut::NotAllowed | NotCarriedOut::Unsupported | NotCarriedOut::Failed => {
            let reason = match cause {
                NotCarriedOut::NotAllowed => reason::TALOS_CONNECT_FAILED,
                _ => reason::RESET_REFUSED,
            };
            let text = format!("the reset was not carried out: {why}");
            let ending = Ending::refused(reason, text.clone());
            (Wait::new(reason, text), Some(ending))
        }
    };
    WithdrawnRecord {
        tries: ResetTries {
            count,
            ended_at: Some(Time(now)),
            refusal: Some(why.to_owned()),
        },
        wait,
        ending,
    }
}

/// Returns the rest of the pause before the next try. `known` is for how long this process has known that the last try was not carried out,
/// so that neither a wrong clock nor a restart makes the pause shorter.
pub fn rest(status: &MachineReclaimStatus, known: Duration, recheck: Duration) -> Option<Duration> {
    ended_at(status)?;
    recheck.checked_sub(known).filter(|rest| !rest.is_zero())
}

/// Returns the time at which the last try was known not to be carried out; `None` while a reset is recorded.
pub fn ended_at(status: &MachineReclaimStatus) -> Option<Timestamp> {
    let tries = status.tries.as_ref().filter(|_| status.reset.is_none())?;
    tries.ended_at.as_ref().map(|at| at.0)
}

/// Ends the request if no try is left. Only a person can start more.
pub fn spent(status: &MachineReclaimStatus) -> Option<Ending> {
    let tries = status.tries.as_ref()?;
    (tries.count >= MOST).then(|| {
        let why = tries.refusal.as_deref().unwrap_or("the machine refused it");
        Ending::failed(
            reason::RESET_REFUSED,
            format!(
                "the reset was sent {} times and not carried out: {why}",
                tries.count
            ),
        )
    })
}

/// Describes what was sent for a request that ends before its reset was accepted.
pub fn sent(status: &MachineReclaimStatus) -> String {
    match count(status.tries.as_ref()) {
        0 => "nothing was sent".to_owned(),
        count => format!("the machine refused {count} resets, and nothing was carried out"),
    }
}

fn count(tries: Option<&ResetTries>) -> i32 {
    tries.map_or(0, |tries| tries.count.max(0))
}

#[cfg(test)]
#[path = "tries_tests.rs"]
mod tests;
