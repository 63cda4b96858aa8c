//! Turns everything that was read for a request into one plan.

use super::facts::{ApprovedMachine, CompetingReclaim, Facts};
use super::next::{before_reset, conflict, consent, limited, next};
use super::node::{self, NodeObservation, NodeStep};
use super::rules::{Assessment, Case, assess};
use super::status::Draft;
use super::step::{Consent, Ending, Step};
use super::watching::{self, Observation, WatchResult};
use super::{ResetPlan, Settings, Snapshot, consent as consents};
use crate::Next;
use crate::common::time::elapsed;
use crate::talos::calls::ReadFailure;
use crate::talos::halt::Wait;
use crate::talos::presence::Presence;
use ichor_crds::conditions::reclaim as reason;
use ichor_crds::{MachineReclaim, MachineReclaimStatus, ReclaimPhase};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use std::time::Duration;

/// What to read from the machine before [`decide`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Visit {
    /// Nothing. The request is enough.
    Nothing,
    /// The machine, to show it to the person who will consent.
    Inspection,
    /// The machine again, on the connection that will carry the reset.
    Reset {
        /// Name of the disruption lock to acquire first, if the machine is a control plane.
        lock: Option<String>,
    },
    /// The state of the machine after the record of its reset.
    Effect,
}

/// Determines what to read.
pub fn visit(snapshot: &Snapshot, settings: &Settings) -> Visit {
    match next(snapshot, settings) {
        // First, the status must say that the machine is being inspected.
        Step::Inspect if snapshot.status().phase == ReclaimPhase::Pending => Visit::Nothing,
        Step::Inspect => Visit::Inspection,
        Step::Reset { lock } => Visit::Reset { lock },
        Step::Watch => Visit::Effect,
        _ => Visit::Nothing,
    }
}

/// What was read from a machine, and the objects that matter for it.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// The machine.
    pub facts: Facts,
    /// The approved machines that it is or may be.
    pub approved: Vec<ApprovedMachine>,
    /// The requests for the same machine or address.
    pub competitors: Vec<CompetingReclaim>,
}

/// The result of a [`Visit`].
#[derive(Debug)]
pub enum Reading<F> {
    /// Nothing had to be read.
    Nothing,
    /// The machine could not be read, or may not be read yet.
    Failed(ReadFailure),
    /// The machine was read for the first time.
    Inspection(Box<Findings>),
    /// The machine was read again. `F` is the proof, and holds the connection.
    Fresh(Box<Findings>, F),
    /// The machine was checked after the record of its reset.
    Effect(Box<Followed>),
}

/// The result of checking a machine whose reset is recorded.
#[derive(Clone, Debug)]
pub struct Followed {
    /// The machine.
    pub observation: Observation,
    /// Whether the other control planes no longer list its etcd member; false if this is unknown.
    pub member_gone: bool,
    /// Its Kubernetes Node, or why it could not be read.
    pub node: Result<NodeObservation, String>,
}

/// What else to read after a check of the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FollowUp {
    /// Nothing.
    Nothing,
    /// The members of etcd, as the other control planes list them, because the machine is leaving.
    Members,
    /// The Kubernetes Node of the machine, because the machine has returned.
    Node,
}

/// Determines what else to read after a check of the machine.
pub fn follow_up(snapshot: &Snapshot, observation: &Observation, settings: &Settings) -> FollowUp {
    let leaves = snapshot.status().reset.is_some_and(|reset| reset.graceful);
    match result(snapshot, observation, settings) {
        Some(WatchResult::Returned(_)) => FollowUp::Node,
        Some(WatchResult::Waiting { progress, .. })
            if leaves && progress.member_gone_at.is_none() =>
        {
            FollowUp::Members
        }
        _ => FollowUp::Nothing,
    }
}

/// What to carry out for a request.
#[derive(Debug)]
pub enum Plan<F> {
    /// Write the status.
    Report(Report),
    /// Record the reset, then send it.
    Reset(ResetPlan<F>),
    /// The machine has returned: delete or keep its Kubernetes Node.
    CleanUp(Cleanup),
}

/// A status to write, and when the request is reconciled again.
#[derive(Clone, Debug, PartialEq)]
pub struct Report {
    /// The status; `None` if it does not change.
    pub status: Option<MachineReclaimStatus>,
    /// When the request is reconciled again.
    pub next: Next,
}

impl Report {
    fn new(draft: Draft, next: Next) -> Self {
        Self {
            status: Some(draft.finish()),
            next,
        }
    }

    fn unchanged(next: Next) -> Self {
        Self { status: None, next }
    }
}

/// The end of a reclaim whose machine has returned.
#[derive(Clone, Debug, PartialEq)]
pub struct Cleanup {
    /// The status with the return of the machine. It is written first.
    pub returned: MachineReclaimStatus,
    /// What to do with the Kubernetes Node, or why this is unknown.
    pub node: Result<NodeStep, String>,
}

/// What happened to the Kubernetes Node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeOutcome {
    /// It was deleted or kept. The text is a part of the result of the request.
    Settled(String),
    /// It changed between the reading and the deletion.
    Changed,
    /// It could not be read or deleted, for this reason.
    Failed(String),
}

/// Decides about a request.
pub fn decide<F>(snapshot: &Snapshot, reading: Reading<F>, settings: &Settings) -> Plan<F> {
    let decided = match reading {
        Reading::Nothing => Err(next(snapshot, settings)),
        Reading::Failed(failure) => Err(failure.into()),
        Reading::Inspection(findings) => Ok(Plan::Report(inspected(snapshot, &findings))),
        Reading::Fresh(findings, fresh) => {
            let status = recorded(snapshot, &findings, settings);
            status.map(|status| Plan::Reset(ResetPlan::new(fresh, status)))
        }
        Reading::Effect(seen) => followed(snapshot, *seen, settings),
    };
    decided.unwrap_or_else(|step| Plan::Report(report(snapshot, step, settings)))
}

/// Reports a step that only requires a status.
fn report(snapshot: &Snapshot, step: Step, settings: &Settings) -> Report {
    let request = &snapshot.request;
    let draft = Draft::of(request, snapshot.now);
    let at_once = Next::After(Duration::ZERO);
    match step {
        Step::Rest(again) => Report::unchanged(again.map_or(Next::OnEvent, Next::After)),
        Step::End(ending) => Report::new(draft.ended(&ending), Next::OnEvent),
        Step::Wait(wait) => waiting(snapshot, wait, settings),
        Step::AwaitPerson(consent) => Report::new(draft.awaiting(&consent), Next::OnEvent),
        // The time of the consent is stored in the status, so that a restart does not extend the consent.
        Step::NoteConsent => {
            let since = consents::since(request, snapshot.now);
            Report::new(draft.consented(since), at_once)
        }
        Step::Inspect => Report::new(draft.inspecting(), at_once),
        Step::Reset { .. } | Step::Watch => Report::unchanged(at_once),
    }
}

/// Reports what the request waits for, or ends it if it has waited too long.
fn waiting(snapshot: &Snapshot, wait: Wait, settings: &Settings) -> Report {
    let draft = Draft::of(&snapshot.request, snapshot.now);
    match limited(&snapshot.request, wait, snapshot.known, settings) {
        // Only a person removes the mark of a copy.
        Ok(wait) if wait.reason == reason::COPIED => {
            Report::new(draft.waiting(&wait), Next::OnEvent)
        }
        Ok(wait) => Report::new(draft.waiting(&wait), Next::After(settings.recheck)),
        Err(ending) => Report::new(draft.ended(&ending), Next::OnEvent),
    }
}

fn judge(snapshot: &Snapshot, findings: &Findings) -> Assessment {
    assess(&Case {
        spec: &snapshot.request.spec,
        namespace: snapshot.request.metadata.namespace.as_deref(),
        facts: &findings.facts,
        approved: &findings.approved,
    })
}

/// Ends the request if another one for the same machine has priority.
fn competing(snapshot: &Snapshot, findings: &Findings) -> Option<Ending> {
    let mut me = CompetingReclaim::of(&snapshot.request);
    me.uuid = findings.facts.inspection.identity.system_uuid();
    conflict(&me, &findings.competitors)
}

fn refusal(assessment: &Assessment) -> Option<Ending> {
    let refusals = &assessment.refusals;
    (!refusals.is_empty()).then(|| Ending::refused(reason::REFUSED, refusals.join("; ")))
}

/// Reports the first inspection: what a wipe would destroy, or why it is refused.
fn inspected(snapshot: &Snapshot, findings: &Findings) -> Report {
    let assessment = judge(snapshot, findings);
    let seen = &findings.facts.inspection;
    let name = assessment.cluster_name_needed.as_deref();
    let consent = consent(&snapshot.request.spec, seen, name);
    let refused = competing(snapshot, findings)
        .or_else(|| refusal(&assessment))
        .or_else(|| (consent == Consent::Given).then(unseen));
    let draft = Draft::of(&snapshot.request, snapshot.now).inspected(&findings.facts, &assessment);
    let draft = match refused {
        Some(ending) => draft.ended(&ending),
        None => draft.awaiting(&consent),
    };
    Report::new(draft, Next::OnEvent)
}

/// Refuses a UUID that was typed before the inspection, because nobody can consent to what was not shown. Admission rejects such a UUID,
/// but may not be running.
fn unseen() -> Ending {
    Ending::refused(
        reason::REFUSED,
        "the UUID was typed before the inspection, so nobody could know what would be wiped; nothing was sent. \
         Delete this request, create a new one, and type the UUID after the inspection",
    )
}

/// Returns the status with the record of the reset, if the machine may still be wiped. The inspection in this status destroys no more than
/// the one that was shown. If the record is removed later, the next try is compared with this inspection, so it can destroy less, but never
/// more.
fn recorded(
    snapshot: &Snapshot,
    findings: &Findings,
    settings: &Settings,
) -> Result<MachineReclaimStatus, Step> {
    if let Some(ending) = competing(snapshot, findings) {
        return Err(Step::End(ending));
    }
    let (request, now) = (&snapshot.request, snapshot.now);
    let assessment = judge(snapshot, findings);
    let (spec, status) = (&request.spec, snapshot.status());
    let record = before_reset(spec, &status, &findings.facts, &assessment, now, settings)?;
    let draft = Draft::of(request, now).inspected(&findings.facts, &assessment);
    Ok(draft.recorded(record).finish())
}

fn result(
    snapshot: &Snapshot,
    observation: &Observation,
    settings: &Settings,
) -> Option<WatchResult> {
    let status = snapshot.status();
    let record = status.reset.as_ref()?;
    Some(watching::judge(
        &snapshot.request.spec,
        record,
        status.progress.as_ref(),
        observation,
        snapshot.now,
        snapshot.known,
        settings,
    ))
}

/// Decides about a machine whose reset is recorded.
fn followed<F>(snapshot: &Snapshot, seen: Followed, settings: &Settings) -> Result<Plan<F>, Step> {
    let (request, now) = (&snapshot.request, snapshot.now);
    let draft = Draft::of(request, now);
    match result(snapshot, &seen.observation, settings).ok_or(Step::Rest(None))? {
        WatchResult::Failed(ending) => Err(Step::End(ending)),
        WatchResult::Waiting {
            mut progress,
            overdue,
        } => {
            if seen.member_gone {
                progress.member_gone_at.get_or_insert(Time(now));
            }
            let again = match overdue {
                Some(_) => settings.recheck,
                None => settings.watch,
            };
            let draft = draft.watched(progress, overdue);
            Ok(Plan::Report(Report::new(draft, Next::After(again))))
        }
        WatchResult::Returned(progress) => {
            let status = snapshot.status();
            // The return is already stored, and the Node could not be deleted yet.
            let returned = if status.progress.as_ref() == Some(&progress) {
                status
            } else {
                draft.watched(progress, None).finish()
            };
            let is_wiped = matches!(seen.observation.presence, Presence::Maintenance { .. });
            let record = request.status.as_ref().and_then(|it| it.reset.as_ref());
            let uuid = record
                .filter(|_| is_wiped)
                .and_then(|it| it.identity.system_uuid());
            let node = seen.node.map(|node| node::decide(request, uuid, node));
            Ok(Plan::CleanUp(Cleanup { returned, node }))
        }
    }
}

/// Returns when the request is reconciled after the answer to the reset. If the record remains, the machine is watched. If the record was
/// removed, the next reconcile starts the pause before the next try, or ends the request.
pub fn after_reset(request: &MachineReclaim, settings: &Settings) -> Next {
    let status = request.status.as_ref();
    let recorded = status.is_some_and(|status| status.reset.is_some());
    Next::After(if recorded {
        settings.watch
    } else {
        Duration::ZERO
    })
}

/// Ends a request whose machine has returned. `snapshot` has the request as it was written last.
pub fn finish(snapshot: &Snapshot, outcome: NodeOutcome, settings: &Settings) -> Report {
    let request = &snapshot.request;
    let settled = match outcome {
        NodeOutcome::Settled(words) => Ok(words),
        // The kubelet and the node controller change a Node from time to time, so the next attempt usually succeeds.
        NodeOutcome::Changed if returned_for(snapshot) < settings.recheck => {
            return Report::unchanged(Next::After(settings.watch));
        }
        NodeOutcome::Changed => Err("it keeps changing".to_owned()),
        NodeOutcome::Failed(why) => Err(why),
    };
    let words = match settled {
        Ok(words) => words,
        Err(why) if is_late(snapshot, settings) => {
            let status = request.status.as_ref();
            let name = status.and_then(|status| node::name_of(status.inspection.as_ref()?));
            let name = name.unwrap_or_default();
            format!(
                "Kubernetes node {name} was not deleted, because {why}: kubectl delete node {name}"
            )
        }
        Err(why) => {
            let text = format!(
                "the machine is wiped and in maintenance mode; its Kubernetes Node is not deleted yet: {why}"
            );
            let wait = Wait::new(reason::KUBERNETES_UNAVAILABLE, text);
            return waiting(snapshot, wait, settings);
        }
    };
    let ending = Ending {
        phase: ReclaimPhase::Done,
        reason: reason::DONE,
        result: node::result(request, &words),
    };
    let draft = Draft::of(request, snapshot.now).ended(&ending);
    Report::new(draft, Next::OnEvent)
}

/// Whether to end the request although the Node could not be deleted: after some time, or at once if the machine was the last control
/// plane, because its cluster no longer exists.
fn is_late(snapshot: &Snapshot, settings: &Settings) -> bool {
    let status = snapshot.status();
    let ended = status.inspection.as_ref().is_some_and(node::cluster_ended);
    ended || returned_for(snapshot) >= settings.overdue
}

/// Returns the time since the return of the machine. A clock that is ahead does not make it longer.
fn returned_for(snapshot: &Snapshot) -> Duration {
    let progress = snapshot.status().progress;
    let returned = progress.and_then(|progress| progress.returned_at);
    returned.map_or(Duration::ZERO, |at| {
        elapsed(at.0, snapshot.now).min(snapshot.known)
    })
}

#[cfg(test)]
#[path = "plan_tests.rs"]
mod tests;
