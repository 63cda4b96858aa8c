//! Sends a changed configuration to a machine, and confirms a configuration that was sent in try
//! mode.
//!
//! The machine first waits until the rollout lets it change, which is called its turn. Then the
//! change is recorded in the machine's status, so that Ichor knows of it even if the process dies
//! during the call. Only then is the configuration sent, and Talos's response reported.

use super::memory::Converged;
use super::others;
use super::process::{Process, cluster_of, uid};
use super::report::{report, with_trial_record};
use super::timers::run_try_timer;
use super::turns::{self, with_rollout};
use super::writer::{Response, Writer};
use crate::Next;
use crate::common::status::spec_changed;
use crate::common::text::{LINE_MAX, shorten};
use crate::machines::{
    ApplyPlan, Comparison, ConfirmPlan, Facts, Report, derive_conditions, record_answers,
    report_operation, report_refusal, report_turn, report_wait, set_health, tries_api_server,
};
use crate::operations::beside::operation_on;
use crate::talos::calls::Answer;
use crate::talos::halt::Wait;
use ichor_crds::TalosMachineStatus;
use ichor_crds::conditions::machine::CHANGE_PENDING;
use kube::ResourceExt as _;

/// Sends a changed configuration, or reports that the machine must wait for its turn.
pub async fn apply<W: Writer>(
    process: &W,
    facts: &mut Facts,
    mut plan: ApplyPlan<W::Running>,
) -> anyhow::Result<Next> {
    let settings = process.settings();
    if others::catch_up(process, &facts.machine).await? {
        return Ok(Next::After(settings.watch));
    }
    if let Some(turn) = plan.turn.clone()
        && let Some(upkeep) = &facts.upkeep
        && let Err(waited) = turns::begin(process, &facts.machine, turn, &upkeep.state)
    {
        return report(process, facts, report_turn(facts, waited, settings)).await;
    }
    with_rollout(process, &facts.machine, |rollout| {
        plan.adapt(rollout, settings);
    });
    let status_before = facts.machine.status.clone();
    let sent = Box::pin(send(process, facts, &mut plan, status_before.as_ref())).await;
    let answer = match &sent {
        Ok(Sent::Called(response)) => Some(&response.answer),
        Ok(Sent::Outdated | Sent::GaveWay(_)) | Err(_) => None,
    };
    with_rollout(process, &facts.machine, |rollout| {
        plan.note_answer(rollout, answer, process.instant());
    });
    // If the change was sent in try mode, its time counts from Talos's response, so the timer must
    // start now.
    run_try_timer(process, &facts.machine);
    let sent = sent?;
    if !matches!(sent, Sent::Outdated) {
        turns::mark_used(process, &facts.machine);
    }
    let response = match sent {
        Sent::Outdated => return Ok(Next::After(settings.watch)),
        Sent::GaveWay(waits) => return report(process, facts, *waits).await,
        Sent::Called(response) => response,
    };
    process
        .publish_warnings(&facts.machine, response.warnings)
        .await;
    match response.answer {
        Answer::Accepted => {
            remember_staged_replaced(process, facts);
            report(process, facts, plan.report).await
        }
        // The response was lost. The next reading shows whether the change has arrived.
        Answer::Unknown => Ok(Next::After(settings.watch)),
        Answer::NotCarriedOut { why, .. } => {
            let refused =
                report_refusal(&before_call(facts, status_before.as_ref()), &why, settings);
            report(process, facts, refused).await
        }
    }
}

/// Returns the facts with the status from before the record of the call. If the machine does not get
/// the change, its report builds on these facts, and so removes the record again.
fn before_call(facts: &Facts, status: Option<&TalosMachineStatus>) -> Box<Facts> {
    let mut before = Box::new(facts.clone());
    before.machine.status = status.cloned();
    before
}

/// The result of [`send`].
enum Sent {
    /// Nothing was stored or sent, because the objects or the status have changed since the decision.
    Outdated,
    /// Nothing was sent, because an operation has begun on another machine. The change is already
    /// recorded in the status, and this report removes it.
    GaveWay(Box<Report>),
    /// The configuration was sent.
    Called(Response),
}

/// Records the change in the machine's status, and then sends the configuration.
async fn send<W: Writer>(
    process: &W,
    facts: &mut Facts,
    plan: &mut ApplyPlan<W::Running>,
    status_before: Option<&TalosMachineStatus>,
) -> anyhow::Result<Sent> {
    if plan.checks_cluster && !are_objects_current(process, facts).await? {
        return Ok(Sent::Outdated);
    }
    let record = plan.announced.take().map(|mut status| {
        record_answers(&mut status, facts);
        // The status may say "unhealthy" because of one failed read. If the report of the call were
        // lost, a fault of this change would seem older than the change, and would never fail it.
        set_health(&mut status, facts);
        derive_conditions(&mut status, &facts.machine, facts.now);
        with_trial_record(process, facts, status)
    });
    if !others::claim(process, facts, record.as_ref()) {
        return Ok(Sent::Outdated);
    }
    if let Some(record) = record {
        facts.machine = process.store_record(&facts.machine, record).await?;
        with_rollout(process, &facts.machine, |rollout| {
            plan.note_record(rollout, &facts.machine);
        });
    }
    // A record without its call would look like a failed try, so a failed read gives way, too.
    let waits = give_way(process, facts, plan, status_before)
        .await
        .unwrap_or_else(|error| {
            let text = format!(
                "the change begins when Ichor can read the operations of the cluster: {error:#}"
            );
            let wait = Wait::new(CHANGE_PENDING, shorten(&text, LINE_MAX));
            Some(report_wait(
                &before_call(facts, status_before),
                wait,
                process.settings(),
            ))
        });
    if let Some(waits) = waits {
        return Ok(Sent::GaveWay(Box::new(waits)));
    }
    Ok(Sent::Called(process.send(plan).await))
}

/// Returns the report of a change that gives way to an operation. That operation has another control
/// plane in progress [one-control-plane-at-a-time].
///
/// A change and an operation each write their own status first, and then read the other's. So an
/// operation that began earlier is found here, and one that begins after this read sees the recorded
/// change and waits.
async fn give_way<W: Writer>(
    process: &W,
    facts: &Facts,
    plan: &ApplyPlan<W::Running>,
    status_before: Option<&TalosMachineStatus>,
) -> anyhow::Result<Option<Report>> {
    if !plan.gives_way || facts.others.control_planes.is_empty() {
        return Ok(None);
    }
    let operations = process.live_operations(cluster_of(&facts.machine)).await?;
    let operation = operation_on(&facts.others.control_planes, &operations);
    Ok(operation.map(|operation| {
        report_operation(
            &before_call(facts, status_before),
            &operation,
            process.settings(),
        )
    }))
}

/// Makes the running configuration permanent. The call is safe to repeat, so the status shows the
/// try until Talos has accepted the call.
pub async fn confirm<W: Writer>(
    process: &W,
    facts: &mut Facts,
    plan: ConfirmPlan<W::Running>,
) -> anyhow::Result<Next> {
    let name = facts.machine.name_any();
    let settings = process.settings();
    // It is not enough that the new API server is ready. It must also accept Ichor's requests,
    // which a renewal of the Lease proves [try-the-only-api-server].
    if tries_api_server(&facts.machine) {
        process.lease_renewed().await?;
    }
    match process.confirm(&plan.connection, &plan.hash).await {
        Answer::Accepted => {
            with_rollout(process, &facts.machine, |rollout| {
                rollout.mark_sent(&name, process.instant());
            });
            return report(process, facts, plan.report).await;
        }
        Answer::NotCarriedOut { why, .. } => {
            facts.moved_to = None;
            let refused = report_refusal(facts, &why, settings);
            report(process, facts, refused).await?;
        }
        Answer::Unknown => {}
    }
    Ok(Next::After(settings.watch))
}

/// Whether the objects on which the decision rests are still those in the API server
/// [read-live-before-acting]. Each kind has its own watch, so the stores may show a new patch
/// before they show that the cluster was paused earlier.
async fn are_objects_current(process: &impl Writer, facts: &Facts) -> anyhow::Result<bool> {
    let name = cluster_of(&facts.machine);
    let live = process.live_cluster(name).await?;
    let is_same = match (&facts.cluster, live) {
        (Ok(before), Some(live)) => !spec_changed(before, live.object()),
        _ => false,
    };
    Ok(is_same
        && process.are_sources_current(name).await?
        // A stalled watch may have delivered more edits since the render.
        && process.edits_end_in(name, process.instant()).is_none())
}

/// Marks the machine as converged after a call that only replaced its staged configuration. Without
/// this, Ichor would repeat the call if Talos returned that configuration with another text.
fn remember_staged_replaced(process: &impl Process, facts: &Facts) {
    if let Some(upkeep) = &facts.upkeep
        && let Comparison::Update(update) = &upkeep.comparison
        && update.differences.is_empty()
    {
        let converged = Converged::new(&upkeep.state, update.rendered.hash());
        process
            .memory()
            .machines
            .with_or_default(uid(&facts.machine), |known| {
                known.converged = Some(converged);
            });
    }
}
