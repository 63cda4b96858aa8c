//! Determines the next step of a request without reading the machine, and makes the last decision before a reset.

use super::facts::{CompetingReclaim, Facts, competitors};
use super::rules::{Assessment, without_ichor};
use super::step::{Consent, Ending, Step, machine_answers};
use super::transition::lock_of;
use super::{Settings, consent, tries};
use crate::cluster::etcd::Standing;
use crate::common::text::listed;
use crate::common::time::elapsed;
use crate::talos::calls::EtcdAnswer;
use crate::talos::halt::Wait;
use ichor_crds::conditions::WAITING;
use ichor_crds::conditions::reclaim as reason;
use ichor_crds::{
    COPIED, MachineReclaim, MachineReclaimSpec, MachineReclaimStatus, NodeAddress,
    ReclaimInspection, ResetRecord, SystemUuid, is_copied,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use std::collections::BTreeSet;
use std::time::Duration;

/// A request and the objects that matter for it, read at the same time.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// The time.
    pub now: Timestamp,
    /// The request, as read from the API server.
    pub request: MachineReclaim,
    /// The requests that may prevent this one from acting, as read from the API server.
    pub competitors: Vec<CompetingReclaim>,
    /// Whether the TalosCluster in `clusterRef` exists; true if there is no `clusterRef`.
    pub cluster_found: bool,
    /// For how long this process has known the time that [`known_since`] returns; zero if there is none.
    pub known: Duration,
}

impl Snapshot {
    /// Returns the status, or an empty one for a new request.
    pub fn status(&self) -> MachineReclaimStatus {
        self.request.status.clone().unwrap_or_default()
    }
}

/// Returns the next step of a request.
pub fn next(snapshot: &Snapshot, settings: &Settings) -> Step {
    let status = snapshot.status();
    if status.phase.is_final() {
        return Step::Rest(None);
    }
    if is_copied(&snapshot.request) {
        return Step::Wait(Wait::new(
            reason::COPIED,
            format!(
                "the request is a copy, for example from a backup, so Ichor does not carry it out. To start it, remove its \
                 annotation {COPIED}"
            ),
        ));
    }
    if status.reset.is_some() {
        return Step::Watch;
    }
    if snapshot.request.metadata.deletion_timestamp.is_some() {
        // The request is being deleted, and only a finalizer keeps it: nothing new is started.
        return Step::Rest(None);
    }
    let consented = status.inspection.as_ref().map(|seen| {
        consent(
            &snapshot.request.spec,
            seen,
            seen.cluster_name_needed.as_deref(),
        )
    });
    // The consent may expire while the request waits for something else.
    if consented == Some(Consent::Given) {
        if status.consented_at.is_none() {
            return Step::NoteConsent;
        }
        let ending = tries::spent(&status)
            .or_else(|| consent::expired(&status, snapshot.now, settings.consent));
        if let Some(ending) = ending {
            return Step::End(ending);
        }
    }
    if let Some(step) = before_the_first_look(snapshot, settings) {
        return step;
    }
    let (Some(seen), Some(consented)) = (&status.inspection, consented) else {
        return Step::Inspect;
    };
    match consented {
        Consent::Given => match tries::rest(&status, snapshot.known, settings.recheck) {
            Some(rest) => Step::Rest(Some(rest)),
            None => Step::Reset {
                lock: lock_of(seen),
            },
        },
        missing => Step::AwaitPerson(missing),
    }
}

/// Whether an ended request can be deleted. It is kept for audits until `--reclaim-history` has passed [keep-ended-requests].
pub fn is_old(request: &MachineReclaim, now: Timestamp, history: Duration) -> bool {
    let ended = request.status.as_ref().filter(|it| it.phase.is_final());
    let ended = ended.and_then(|status| status.completed_at.as_ref());
    ended.is_some_and(|ended| elapsed(ended.0, now) >= history)
}

/// Applies the rules that do not require a reading of the machine.
fn before_the_first_look(snapshot: &Snapshot, settings: &Settings) -> Option<Step> {
    let request = &snapshot.request;
    let address = &request.spec.address;
    let parsed = match address.parse::<NodeAddress>() {
        Ok(parsed) => parsed,
        Err(error) => {
            return Some(Step::End(Ending::refused(
                reason::REFUSED,
                error.to_string(),
            )));
        }
    };
    if parsed.is_local() && !settings.allow_local_addresses {
        return Some(Step::End(Ending::refused(
            reason::LOCAL_ADDRESS,
            format!(
                "{address} is a loopback or link-local address, and the controller dials those only with --allow-local-addresses"
            ),
        )));
    }
    if let Some(ending) = conflict(&CompetingReclaim::of(request), &snapshot.competitors) {
        return Some(Step::End(ending));
    }
    let named = request.spec.cluster_ref.as_ref();
    match named {
        // "the controller dials the node only after the cluster named by clusterRef was found" (record 0136).
        Some(named) if !snapshot.cluster_found => Some(Step::Wait(Wait::new(
            reason::CLUSTER_NOT_FOUND,
            format!(
                "TalosCluster {} does not exist, so Ichor does not connect to the machine yet",
                named.name
            ),
        ))),
        _ => None,
    }
}

/// Refuses a second reclaim of the same UUID or address [one-actor-per-machine]. It ends at once, so it cannot wipe the machine again after
/// the first one.
pub fn conflict(me: &CompetingReclaim, others: &[CompetingReclaim]) -> Option<Ending> {
    let names = competitors(me, others).into_iter();
    let names = names.map(|other| format!("machinereclaim/{}", other.name));
    // A request may be found by its address and by its UUID.
    let names: BTreeSet<String> = names.collect();
    let names: Vec<String> = names.into_iter().collect();
    (!names.is_empty()).then(|| {
        Ending::refused(
            reason::CONFLICT,
            format!(
                "{} is already in progress for this machine or address, so this request wipes nothing. Finish the other one, or delete it and \
                 create a new request",
                listed(&names)
            ),
        )
    })
}

/// Returns the state of the consent: the typed UUID and, if only `force` allows the wipe, the typed name of the cluster.
pub fn consent(spec: &MachineReclaimSpec, seen: &ReclaimInspection, name: Option<&str>) -> Consent {
    let Some(typed) = spec
        .confirm_uuid
        .as_deref()
        .filter(|typed| !typed.is_empty())
    else {
        return Consent::Missing;
    };
    if !names(typed, seen) {
        return Consent::WrongUuid;
    }
    match name {
        Some(name) if spec.confirm_cluster_name.as_deref() != Some(name) => {
            Consent::ClusterName(name.to_owned())
        }
        _ => Consent::Given,
    }
}

/// Whether the typed UUID is that of the machine, in the byte order that was shown.
pub fn names(typed: &str, seen: &ReclaimInspection) -> bool {
    match (typed.parse::<SystemUuid>(), seen.identity.system_uuid()) {
        (Ok(typed), Some(actual)) => typed == actual,
        _ => false,
    }
}

/// Decides immediately before the reset, from a new inspection on the connection that will carry the reset. `status` is the stored one,
/// with the inspection that was shown and the time of the consent.
pub fn before_reset(
    spec: &MachineReclaimSpec,
    status: &MachineReclaimStatus,
    fresh: &Facts,
    assessment: &Assessment,
    now: Timestamp,
    settings: &Settings,
) -> Result<ResetRecord, Step> {
    let seen = &fresh.inspection;
    if let Some(ending) = consent::expired(status, now, settings.consent) {
        return Err(Step::End(ending));
    }
    let stage = seen.stage.as_deref().unwrap_or("unknown");
    let shown = status.inspection.clone().unwrap_or_default();
    let ready = is_ready(stage, spec, fresh, &shown, assessment);
    let changes = consent::changes(&shown, fresh, assessment, ready);
    if !changes.is_empty() {
        return Err(Step::End(changed(spec, status, &changes, assessment)));
    }
    if !ready {
        let remedy = match stage {
            "booting" if fresh.etcd == EtcdAnswer::Silent => {
                ", and cannot leave etcd yet. If it stays there, create a new request with forceUngraceful (--force-ungraceful)"
            }
            "booting" => {
                ", and is not yet as the inspection showed it. If it stays there, create a new request"
            }
            _ => ", at which Talos ignores a reset",
        };
        return Err(Step::Wait(Wait::new(
            reason::NOT_READY,
            format!("{} is at stage {stage}{remedy}", spec.address),
        )));
    }
    if !assessment.refusals.is_empty() {
        return Err(Step::End(Ending::refused(
            reason::REFUSED,
            assessment.refusals.join("; "),
        )));
    }
    // If more has to be typed now than before, the person must consent to everything again.
    if consent(spec, seen, assessment.cluster_name_needed.as_deref()) != Consent::Given {
        let unasked = ["requires a confirmation that was not required before".to_owned()];
        return Err(Step::End(changed(spec, status, &unasked, assessment)));
    }
    let Some(boot_id) = &seen.boot_id else {
        return Err(Step::Wait(Wait::new(
            reason::NOT_READY,
            format!(
                "{} does not report its boot ID, which is needed to verify a reset; nothing was sent",
                spec.address
            ),
        )));
    };
    Ok(ResetRecord {
        recorded_at: Some(Time(now)),
        identity: seen.identity.clone(),
        boot_id: Some(boot_id.clone()),
        node_identity: fresh.node_identity.clone(),
        graceful: assessment.graceful,
        accepted_at: None,
    })
}

/// Whether a machine can be judged and reset at its stage [reset-when-booting-or-running]. A booting machine may not report everything yet, so
/// a difference from the inspection is a reason to wait. It is final only if the machine is expected to stay there: with `forceUngraceful`, or
/// because it is no longer a member of etcd. Talos does not leave etcd while the member is not running.
fn is_ready(
    stage: &str,
    spec: &MachineReclaimSpec,
    fresh: &Facts,
    shown: &ReclaimInspection,
    assessment: &Assessment,
) -> bool {
    let awaits_etcd = stage == "running" && fresh.standing == Standing::NeverRan;
    if stage != "booting" && !awaits_etcd {
        return stage == "running";
    }
    let stays = spec.force_ungraceful == Some(true) || fresh.etcd == EtcdAnswer::NoMember;
    let is_as_shown = fresh.etcd != EtcdAnswer::Silent
        && assessment.refusals.is_empty()
        && consent::changes(shown, fresh, assessment, true).is_empty();
    stays || is_as_shown
}

/// Returns the time in a status from which a wait or a pause is measured: the record of the reset, the end of the last try, or the first
/// answer of a machine that could not be inspected. With a clock that is ahead, this time looks older than it is. Therefore it also matters
/// for how long this process has known it.
pub fn known_since(status: &MachineReclaimStatus) -> Option<Timestamp> {
    match &status.reset {
        Some(record) => record.recorded_at.as_ref().map(|at| at.0),
        None => tries::ended_at(status).or_else(|| answered_since(status)),
    }
}

/// Returns the time of the first answer of a machine that could not be inspected yet. After the inspection, the expiry of the consent
/// limits the wait.
fn answered_since(status: &MachineReclaimStatus) -> Option<Timestamp> {
    let mut conditions = status.conditions.iter();
    let waiting = conditions.find(|one| one.type_ == WAITING && machine_answers(&one.reason))?;
    (status.inspection.is_none()).then_some(waiting.last_transition_time.0)
}

/// Limits the wait for the inspection [every-wait-ends]. A machine that has answered must be inspected in time, whatever prevents it.
/// `known` is for how long this process has known that it answered. A wait for the first answer, for the cluster or for a Secret has no
/// limit (record 0060), but its condition says what the user can do.
pub fn limited(
    request: &MachineReclaim,
    wait: Wait,
    known: Duration,
    settings: &Settings,
) -> Result<Wait, Ending> {
    let status = request.status.clone().unwrap_or_default();
    let has_answered = answered_since(&status).is_some();
    let in_time = |wait: Wait| {
        if known < settings.overdue {
            return Ok(wait);
        }
        let (message, address) = (&wait.message, &request.spec.address);
        let minutes = settings.overdue.as_secs().div_ceil(60);
        let text = format!(
            "{message}. The machine could not be inspected for {minutes} minutes, and nothing was sent. Fix the cause (talosctl dmesg -n {address} \
             may show it), then create a new request. {}",
            without_ichor(address, true)
        );
        Err(Ending::refused(wait.reason, text))
    };
    let hint = match wait.reason {
        _ if status.inspection.is_some() => return Ok(wait),
        // Otherwise, the time would start again whenever the machine does not answer for a moment.
        reason::UNREACHABLE if has_answered => {
            return in_time(Wait::new(reason::NOT_READY, wait.message));
        }
        reason::UNREACHABLE => {
            "Ichor tries again until the machine responds. If it is gone for good, delete this request"
        }
        reason::CLUSTER_NOT_FOUND
        | reason::SECRETS_BUNDLE_UNAVAILABLE
        | reason::CREDENTIAL_UNAVAILABLE => {
            "Ichor tries again until this is fixed. If it cannot be fixed, delete this request"
        }
        reason if has_answered && machine_answers(reason) => return in_time(wait),
        _ => return Ok(wait),
    };
    Ok(Wait::new(wait.reason, format!("{}. {hint}", wait.message)))
}

/// Ends a request whose machine changed after the consent [consent-to-what-was-shown].
fn changed(
    spec: &MachineReclaimSpec,
    status: &MachineReclaimStatus,
    changes: &[String],
    assessment: &Assessment,
) -> Ending {
    let refused = match assessment.refusals.as_slice() {
        [] => String::new(),
        refusals => format!(". It would be refused now: {}", refusals.join("; ")),
    };
    Ending::refused(
        reason::CHANGED_AFTER_CONSENT,
        format!(
            "{} has changed since the UUID was typed: it {}; {}{refused}. Delete this request and create a new one",
            spec.address,
            changes.join("; it "),
            tries::sent(status),
        ),
    )
}

#[cfg(test)]
#[path = "next_tests.rs"]
mod tests;
