//! Compares a wipe with the one that a person consented to [consent-to-what-was-shown]. The request is refused if the role, cluster,
//! identity or host name of the machine changed, if more would be destroyed, or if etcd is in a worse state. It is also refused if the
//! consent has expired [consent-expires]. A wipe that destroys less is accepted, and so is better health.

use super::facts::Facts;
use super::rules::Assessment;
use super::step::Ending;
use super::tries;
use crate::cluster::quorum::{self, Effect};
use crate::common::text::{lines, listed};
use crate::common::time::elapsed;
use crate::earlier::reclaim::inspection_warning;
use ichor_crds::conditions::WAITING;
use ichor_crds::conditions::reclaim as reason;
use ichor_crds::{
    EtcdMemberView, IdentityMatch, MachineIdentity, MachineReclaim, MachineReclaimStatus,
    MachineRole, ReclaimInspection,
};
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// The inspection that was shown, and the current one.
#[derive(Clone, Copy)]
struct Looks<'a> {
    /// The inspection that was in the status when the UUID was typed.
    shown: &'a ReclaimInspection,
    now: &'a ReclaimInspection,
    assessment: &'a Assessment,
    /// Whether the machine could be reset now. A booting machine does not report everything yet.
    ready: bool,
}

type Rule = fn(&Looks) -> Option<String>;

/// Rules about the identity of the machine, for any stage.
const SAME_MACHINE: [Rule; 3] = [machine, role, cluster];

/// Rules about the effects of a wipe, for a machine that could be reset now.
const SAME_WIPE: [Rule; 12] = [
    machine, role, cluster, hostname, manner, force, destroyed, node, membership, health, quorum,
    warnings,
];

/// Returns the differences from the wipe that the person consented to, each with the old and the new value. Empty if the wipe is the same
/// or destroys less.
pub fn changes(
    shown: &ReclaimInspection,
    facts: &Facts,
    assessment: &Assessment,
    ready: bool,
) -> Vec<String> {
    let looks = Looks {
        shown,
        now: &facts.inspection,
        assessment,
        ready,
    };
    let rules = if ready {
        SAME_WIPE.as_slice()
    } else {
        SAME_MACHINE.as_slice()
    };
    rules.iter().filter_map(|rule| rule(&looks)).collect()
}

/// How far a consent may be dated in the future, by the clock of this process: the default duration of the leader's lease.
const SKEW: Duration = Duration::from_secs(15);

/// Ends a request whose consent was not used in time [consent-expires]. If the consent is dated in the future, a clock is wrong, and its
/// age is unknown.
pub fn expired(status: &MachineReclaimStatus, now: Timestamp, valid: Duration) -> Option<Ending> {
    let consented = status.consented_at.as_ref()?.0;
    let ahead = elapsed(now, consented) > SKEW;
    if !ahead && elapsed(consented, now) < valid {
        return None;
    }
    let mut conditions = status.conditions.iter();
    let why = conditions
        .find(|one| one.type_ == WAITING && one.reason != reason::AWAITING_CONFIRMATION)
        .map_or(
            "no controller processed it, or the clocks of the controller and the API server differ",
            |one| &one.message,
        );
    let why = if ahead {
        "its time is ahead of the controller's clock; compare the clocks of the nodes on which Ichor runs"
    } else {
        why
    };
    Some(Ending::refused(
        reason::CONSENT_EXPIRED,
        format!(
            "the confirmation of {consented} has expired, because it could not be used within {} minutes: {why}; {}. \
             Delete this request and create a new one",
            valid.as_secs().div_ceil(60),
            tries::sent(status),
        ),
    ))
}

/// Returns the time at which the consent was complete. If no controller ran, this is earlier than the first reconcile that sees it. The API
/// server updates the time of all fields of a writer with each change of that writer, so the result is never too early. If somebody changed
/// the times, an earlier one makes the consent expire sooner, and one after `now` is ignored.
pub fn since(request: &MachineReclaim, now: Timestamp) -> Timestamp {
    let status = request.status.as_ref();
    let seen = status.and_then(|status| status.inspection.as_ref());
    let named = seen.is_some_and(|seen| seen.cluster_name_needed.is_some());
    let uuid = written_at(request, "f:confirmUUID");
    let typed = if named {
        // The later of the two completes the consent.
        uuid.zip(written_at(request, "f:confirmClusterName"))
            .map(|(one, other)| one.max(other))
    } else {
        uuid
    };
    typed.map_or(now, |typed| typed.min(now))
}

/// The latest time at which a field of the spec can have been written.
fn written_at(request: &MachineReclaim, field: &str) -> Option<Timestamp> {
    let writers = request.metadata.managed_fields.iter().flatten();
    let owners = writers.filter(|writer| {
        let fields = writer.fields_v1.as_ref();
        fields.is_some_and(|fields| fields.0["f:spec"].get(field).is_some())
    });
    owners
        .filter_map(|owner| Some(owner.time.as_ref()?.0))
        .min()
}

fn machine(looks: &Looks) -> Option<String> {
    let (was, is) = (&looks.shown.identity, &looks.now.identity);
    let say = |it: &MachineIdentity| {
        format!(
            "UUID {}, serial {:?}, MACs {}",
            it.uuid,
            it.serial,
            listed(&it.macs)
        )
    };
    (was.compare(is) != IdentityMatch::Same)
        .then(|| from_to("is another machine", &say(was), &say(is)))
}

fn role(looks: &Looks) -> Option<String> {
    let say = |role: Option<MachineRole>| match role {
        Some(MachineRole::ControlPlane) => "controlplane",
        Some(MachineRole::Worker) => "worker",
        None => "unknown",
    };
    let (was, is) = (looks.shown.role, looks.now.role);
    (was != is).then(|| from_to("has another role", say(was), say(is)))
}

fn cluster(looks: &Looks) -> Option<String> {
    let of = |seen: &ReclaimInspection| {
        let known = |text: &Option<String>| text.clone().unwrap_or_else(|| "unknown".to_owned());
        let managed = seen.managed_cluster.as_ref();
        format!(
            "cluster {} of ID {}, {}",
            known(&seen.cluster_name),
            known(&seen.cluster_id),
            managed.map_or("not managed".to_owned(), |name| format!(
                "managed as {name}"
            )),
        )
    };
    if !looks.ready && looks.now.cluster_id.is_none() {
        return None;
    }
    let (was, is) = (of(looks.shown), of(looks.now));
    (was != is).then(|| from_to("belongs to another cluster", &was, &is))
}

fn hostname(looks: &Looks) -> Option<String> {
    let say = |name: &Option<String>| name.clone().unwrap_or_else(|| "none".to_owned());
    let (was, is) = (&looks.shown.hostname, &looks.now.hostname);
    (was != is).then(|| from_to("has another host name", &say(was), &say(is)))
}

/// A machine that was to leave etcd first must still do so.
fn manner(looks: &Looks) -> Option<String> {
    let say = |graceful: Option<bool>| match graceful {
        Some(true) => "gracefully",
        Some(false) => "ungracefully",
        None => "unknown",
    };
    let was = looks.shown.graceful;
    let changed = !looks.assessment.graceful && was != Some(false);
    changed.then(|| from_to("would be reset in another way", say(was), say(Some(false))))
}

fn force(looks: &Looks) -> Option<String> {
    let added = looks.assessment.force && looks.shown.force != Some(true);
    added.then(|| from_to("would be wiped by force", "no force", "force"))
}

/// Everything that would be destroyed was shown, as many times as it exists.
fn destroyed(looks: &Looks) -> Option<String> {
    let mut shown: Vec<&String> = looks.shown.wiped.iter().collect();
    let kept = |entry: &str| {
        let mut kept = looks.shown.kept.iter();
        kept.any(|kept| entry == kept.name || entry.starts_with(&format!("{} (", kept.name)))
    };
    let more: Vec<String> = looks
        .now
        .wiped
        .iter()
        .filter(|entry| match shown.iter().position(|one| one == entry) {
            Some(at) => {
                shown.swap_remove(at);
                false
            }
            None => true,
        })
        .map(|entry| {
            let note = if kept(entry) {
                ", which was shown as kept"
            } else {
                ""
            };
            format!("{entry}{note}")
        })
        .collect();
    (!more.is_empty()).then(|| {
        format!(
            "would lose {} more volumes than the {} that were shown: {}",
            more.len(),
            looks.shown.wiped.len(),
            listed(&more),
        )
    })
}

/// A Kubernetes Node is only deleted if it was shown.
fn node(looks: &Looks) -> Option<String> {
    let deleted = |seen: &ReclaimInspection| {
        let node = seen.node.as_ref().filter(|node| node.matches);
        node.map(|node| node.name.clone())
    };
    let now = deleted(looks.now)?;
    let was = deleted(looks.shown);
    (was.as_ref() != Some(&now)).then(|| {
        let was = was.as_deref().unwrap_or("none");
        from_to(
            "has another Kubernetes node that would be deleted",
            was,
            &now,
        )
    })
}

/// If the machine is a member of etcd, it is the one that was shown.
fn membership(looks: &Looks) -> Option<String> {
    let own = |seen: &ReclaimInspection| {
        let id = seen.etcd_member_id.clone()?;
        let mut members = seen.etcd_members.iter();
        let learner = members.any(|member| member.id == id && member.learner);
        Some(if learner {
            format!("learner {id}")
        } else {
            format!("voting member {id}")
        })
    };
    let now = own(looks.now)?;
    let was = own(looks.shown);
    (was.as_ref() != Some(&now)).then(|| {
        let was = was.as_deref().unwrap_or("no member");
        from_to("is another member of etcd", was, &now)
    })
}

/// The other members that were healthy are still healthy and still vote. The health of the machine's own member does not matter, because it
/// leaves.
fn health(looks: &Looks) -> Option<String> {
    let own = looks
        .now
        .etcd_member_id
        .as_deref()
        .or(looks.shown.etcd_member_id.as_deref());
    let still = |member: &EtcdMemberView| {
        let mut now = looks.now.etcd_members.iter();
        now.any(|one| one.id == member.id && one.healthy && (member.learner || !one.learner))
    };
    let worse: Vec<String> = looks
        .shown
        .etcd_members
        .iter()
        .filter(|member| member.healthy && Some(member.id.as_str()) != own && !still(member))
        .map(|member| format!("{} ({})", member.id, member.hostname))
        .collect();
    (!worse.is_empty()).then(|| {
        format!(
            "is in a cluster where members of etcd are no longer known to be healthy: {}",
            listed(&worse)
        )
    })
}

/// The effect on etcd is not worse than the one that was shown.
fn quorum(looks: &Looks) -> Option<String> {
    let leaves = looks.assessment.graceful;
    let (before, asked) = (
        looks.shown.cluster_name_needed.as_ref(),
        looks.assessment.cluster_name_needed.as_ref(),
    );
    let was = effect(looks.shown, before.is_some(), leaves);
    let is = effect(looks.now, asked.is_some(), leaves);
    // The name of the cluster is required now, but was not when the UUID was typed.
    let unasked = asked.is_some() && asked != before;
    (severity(is) > severity(was) || unasked)
        .then(|| from_to("would have a worse effect on etcd", words(was), words(is)))
}

fn effect(seen: &ReclaimInspection, forced: bool, leaves: bool) -> Effect {
    match &seen.etcd_member_id {
        _ if seen.role != Some(MachineRole::ControlPlane) => Effect::Holds,
        // Nobody could list the members, so `force` was required in case the cluster ends.
        _ if seen.etcd_members.is_empty() && forced => Effect::Last,
        Some(id) => quorum::effect(&seen.etcd_members, id, leaves),
        None => Effect::Holds,
    }
}

/// Returns the severity of an effect, and the number of members that are missing for a majority.
fn severity(effect: Effect) -> (u8, usize) {
    match effect {
        Effect::Holds => (0, 0),
        Effect::OneOfTwo { other_healthy } => (1, usize::from(!other_healthy)),
        Effect::Breaks { healthy, remaining } => {
            (2, quorum::majority(remaining).saturating_sub(healthy))
        }
        Effect::Last => (3, 0),
    }
}

fn words(effect: Effect) -> &'static str {
    match effect {
        Effect::Holds => "quorum holds",
        Effect::OneOfTwo { .. } => "one of two members leaves",
        Effect::Breaks { .. } => "quorum is lost",
        Effect::Last => "the last control plane leaves",
    }
}

/// Every warning about the effects of the wipe was shown.
fn warnings(looks: &Looks) -> Option<String> {
    let shown: Vec<String> = looks
        .shown
        .warnings
        .iter()
        .map(|warning| inspection_warning(warning))
        .collect();
    let grave = lines(&looks.assessment.grave);
    let new: Vec<String> = grave
        .into_iter()
        .filter(|warning| !shown.contains(warning))
        .collect();
    (!new.is_empty()).then(|| format!("has a warning that was not shown: {}", new.join(", ")))
}

fn from_to(what: &str, was: &str, is: &str) -> String {
    format!("{what} ({was} when it was shown, {is} now)")
}

#[cfg(test)]
#[path = "consent_tests.rs"]
mod tests;
