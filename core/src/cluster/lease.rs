//! Decides who holds a lease. This is our own code instead of a library [own-lease].
//!
//! As in client-go, the lease of another process expires by the time at which *this* process last saw it change, and never by the times
//! written in it, because the clocks of two machines may differ by any amount.

use crate::common::time::elapsed;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use std::time::{Duration, Instant};

/// The annotation with a version of Ichor, and the holder that has written it. It stays in place if the next holder writes none.
pub const VERSION_ANNOTATION: &str = "ichor.maesh.dev/version";

/// Returns the version of the holder of a Lease, if it has noted one.
pub fn version_of(lease: &Lease) -> Option<&str> {
    let (version, writer) = lease
        .metadata
        .annotations
        .as_ref()?
        .get(VERSION_ANNOTATION)?
        .split_once(' ')?;
    (holder(lease) == Some(writer)).then_some(version)
}

/// The durations of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Time after which the lease expires if it is not renewed.
    pub duration: Duration,
    /// Time after the last renewal at which the holder stops acting. It is shorter than `duration`, so that every deadline ends before the
    /// lease does [fenced-by-lease].
    pub renew_deadline: Duration,
    /// Time between two attempts to acquire or renew the lease.
    pub retry: Duration,
}

/// A version of the lease, and when this process first saw it.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The observed fields. If one of them changes, the holder is alive.
    seen: Mark,
    /// When this process first saw them, by its monotonic clock.
    since: Instant,
}

impl Observed {
    /// The holder of the lease.
    pub fn holder(&self) -> Option<&str> {
        self.seen.holder.as_deref()
    }

    /// Whether the lease was renewed less than `period` ago. Returns false if this process has seen no renewal for that time, or if the
    /// renewal time in the lease is older, because a lease that was left long ago may be seen for the first time now. If a clock is ahead,
    /// this may return false too early. So use it only to make a request wait longer, and never to take a lease.
    pub fn was_renewed_within(&self, period: Duration, now: Instant, clock: Timestamp) -> bool {
        let renewed = self.seen.renewed;
        now.saturating_duration_since(self.since) < period
            && renewed.is_some_and(|renewed| elapsed(renewed, clock) < period)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Mark {
    holder: Option<String>,
    renewed: Option<Timestamp>,
    version: Option<String>,
}

impl Mark {
    fn of(lease: &Lease) -> Self {
        Self {
            holder: holder(lease).map(str::to_owned),
            renewed: spec(lease).and_then(|spec| spec.renew_time.as_ref().map(|time| time.0)),
            version: lease.metadata.resource_version.clone(),
        }
    }
}

/// What to do with a lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// The lease does not exist: create it.
    Create,
    /// Nobody holds it, or its holder has not renewed it for its whole duration: take it.
    Take,
    /// This process holds it: renew it.
    Renew,
    /// Another process holds it: wait.
    Wait {
        /// The holder.
        holder: String,
    },
}

/// Stores the current version of the lease. The time only changes if the lease does.
pub fn observe(previous: Option<Observed>, lease: &Lease, now: Instant) -> Observed {
    let seen = Mark::of(lease);
    match previous {
        Some(previous) if previous.seen == seen => previous,
        _ => Observed { seen, since: now },
    }
}

/// Whether a lease is in an earlier state than one that was seen before, as after a restore of etcd. Watches then wait for revisions that do not
/// exist yet, and miss all changes until then. If the revisions have caught up, a holder still finds an earlier renewal of its own.
pub fn has_gone_back(before: &Lease, now: &Lease, me: &str) -> bool {
    let [before, now] = [before, now].map(Mark::of);
    let revision = |mark: &Mark| mark.version.as_ref()?.parse::<u64>().ok();
    let revisions = revision(&before).zip(revision(&now));
    let is_mine = |mark: &Mark| mark.holder.as_deref() == Some(me);
    revisions.is_some_and(|(before, now)| now < before)
        || (is_mine(&before) && is_mine(&now) && now.renewed < before.renewed)
}

/// Decides what the process `me` does with `lease`.
pub fn evaluate(
    lease: Option<&Lease>,
    me: &str,
    observed: Option<&Observed>,
    now: Instant,
) -> Decision {
    let Some(lease) = lease else {
        return Decision::Create;
    };
    let Some(holder) = holder(lease) else {
        return Decision::Take;
    };
    if holder == me {
        return Decision::Renew;
    }
    let lasts = spec(lease)
        .and_then(|spec| spec.lease_duration_seconds)
        .and_then(|seconds| u64::try_from(seconds).ok())
        .map_or(Duration::ZERO, Duration::from_secs);
    let expired = observed.is_some_and(|observed| {
        observed.seen == Mark::of(lease) && now.duration_since(observed.since) >= lasts
    });
    if expired {
        Decision::Take
    } else {
        Decision::Wait {
            holder: holder.to_owned(),
        }
    }
}

/// Returns the spec to write when `me` takes or renews the lease.
pub fn held(previous: Option<&Lease>, me: &str, settings: &Settings, now: Timestamp) -> LeaseSpec {
    let previous = previous.and_then(spec);
    let mine = previous.is_some_and(|spec| spec.holder_identity.as_deref() == Some(me));
    let transitions = previous
        .and_then(|spec| spec.lease_transitions)
        .unwrap_or(0);
    let acquired = previous.and_then(|spec| spec.acquire_time.clone());
    LeaseSpec {
        holder_identity: Some(me.to_owned()),
        lease_duration_seconds: Some(whole_seconds(settings.duration)),
        acquire_time: acquired.filter(|_| mine).or(Some(MicroTime(now))),
        renew_time: Some(MicroTime(now)),
        lease_transitions: Some(if mine || previous.is_none() {
            transitions
        } else {
            transitions.saturating_add(1)
        }),
        ..LeaseSpec::default()
    }
}

/// Returns the spec to write when the holder releases the lease, so that the next holder does not have to wait.
pub fn released(previous: &Lease, now: Timestamp) -> LeaseSpec {
    let transitions = spec(previous).and_then(|spec| spec.lease_transitions);
    LeaseSpec {
        holder_identity: None,
        lease_duration_seconds: Some(1),
        renew_time: Some(MicroTime(now)),
        lease_transitions: transitions,
        ..LeaseSpec::default()
    }
}

/// Returns the holder of a lease; `None` if the text is empty.
pub fn holder(lease: &Lease) -> Option<&str> {
    spec(lease)
        .and_then(|spec| spec.holder_identity.as_deref())
        .filter(|holder| !holder.is_empty())
}

fn spec(lease: &Lease) -> Option<&LeaseSpec> {
    lease.spec.as_ref()
}

/// Rounds up to whole seconds, which Kubernetes requires, so that nobody takes the lease too early.
fn whole_seconds(duration: Duration) -> i32 {
    let seconds = duration.as_secs() + u64::from(duration.subsec_nanos() > 0);
    i32::try_from(seconds.max(1)).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SETTINGS: Settings = Settings {
        duration: Duration::from_millis(14_500),
        renew_deadline: Duration::from_secs(10),
        retry: Duration::from_secs(2),
    };

    fn lease(holder: Option<&str>, version: &str) -> Lease {
        let now = Timestamp::UNIX_EPOCH;
        let mut lease = Lease::default();
        lease.metadata.resource_version = Some(version.to_owned());
        lease.spec = Some(held(None, holder.unwrap_or(""), &SETTINGS, now));
        lease
    }

    #[test]
    fn a_missing_or_free_lease_is_taken_at_once() {
        let now = Instant::now();
        assert_eq!(evaluate(None, "a", None, now), Decision::Create);
        assert_eq!(
            evaluate(Some(&lease(None, "1")), "a", None, now),
            Decision::Take
        );
    }

    #[test]
    fn my_lease_is_renewed_even_when_it_looks_expired() {
        let now = Instant::now();
        let mine = lease(Some("a"), "1");
        let observed = observe(None, &mine, now);
        let later = now + Duration::from_hours(1);
        assert_eq!(
            evaluate(Some(&mine), "a", Some(&observed), later),
            Decision::Renew
        );
    }

    #[test]
    fn anothers_lease_expires_by_local_observation_only() {
        let now = Instant::now();
        let theirs = lease(Some("b"), "1");
        let wait = Decision::Wait {
            holder: "b".to_owned(),
        };
        // The times in the lease are from 1970, and are ignored.
        assert_eq!(evaluate(Some(&theirs), "a", None, now), wait);
        let observed = observe(None, &theirs, now);
        for (after, want) in [
            (Duration::from_secs(14), wait.clone()),
            (Duration::from_secs(15), Decision::Take),
        ] {
            assert_eq!(
                evaluate(Some(&theirs), "a", Some(&observed), now + after),
                want
            );
        }
    }

    #[test]
    fn a_renewal_by_the_other_starts_the_wait_again() {
        let now = Instant::now();
        let first = observe(None, &lease(Some("b"), "1"), now);
        let renewed = lease(Some("b"), "2");
        let later = now + Duration::from_secs(14);
        let second = observe(Some(first.clone()), &renewed, later);
        let end = now + Duration::from_secs(16);
        let wait = Decision::Wait {
            holder: "b".to_owned(),
        };
        assert_eq!(evaluate(Some(&renewed), "a", Some(&second), end), wait);
        // An observation of an older version says nothing about the current one.
        assert_eq!(evaluate(Some(&renewed), "a", Some(&first), end), wait);
    }

    #[test]
    fn a_renewal_expires_by_either_clock() {
        let (now, clock) = (Instant::now(), Timestamp::UNIX_EPOCH);
        let observed = observe(None, &lease(Some("b"), "1"), now);
        let period = Duration::from_mins(30);
        for (seen_for, renewed_for, want) in [(29, 29, true), (30, 29, false), (29, 30, false)] {
            let now = now + Duration::from_mins(seen_for);
            let clock = clock + Duration::from_mins(renewed_for);
            assert_eq!(
                observed.was_renewed_within(period, now, clock),
                want,
                "seen {seen_for} min ago, renewed {renewed_for} min ago"
            );
        }
    }

    #[test]
    fn transitions_count_only_changes_of_the_holder() {
        let now = Timestamp::UNIX_EPOCH;
        let theirs = lease(Some("b"), "1");
        let taken = held(Some(&theirs), "a", &SETTINGS, now);
        assert_eq!(taken.lease_transitions, Some(1));
        assert_eq!(taken.lease_duration_seconds, Some(15), "rounded up");
        let mut mine = theirs;
        mine.spec = Some(taken);
        assert_eq!(
            held(Some(&mine), "a", &SETTINGS, now).lease_transitions,
            Some(1)
        );
        mine.spec = Some(released(&mine, now));
        assert_eq!(holder(&mine), None);
    }
}
