//! `ichor operation follow`, and `--watch` of other commands. The API server may go away with its cluster, and come back.

use super::args::{EndArgs, FollowArgs, WatchArgs};
use crate::actions::operation::{State, failure, headline, message, steps, unconfirmed_findings};
use crate::actions::text::ichor_command;
use crate::cli::follow::{Follower, Update, first_reading, still_trying};
use crate::cli::interrupt::Interrupts;
use crate::cli::objects::find_operation;
use crate::cli::outcome::Outcome;
use crate::cli::output::{self, resource_name};
use crate::cli::screen::{Label, Line, Screen};
use crate::runtime::clock;
use anyhow::{Context as _, bail};
use ichor_core::operations::shutdown::is_incomplete;
use ichor_core::operations::tally::Tally;
use ichor_core::overview::sentences;
use ichor_core::overview::watch::{rollout_time_left, steps_after_leaving};
use ichor_crds::TalosOperation;
use k8s_openapi::jiff::Timestamp;
use kube::{Client, ResourceExt as _};
use std::collections::HashSet;
use tokio::time::{Instant, timeout_at};

/// Follows an operation until it is completed or needs a person.
pub async fn follow(args: &FollowArgs) -> anyhow::Result<Outcome> {
    let kube = &args.end.kube;
    let client = kube.client().await?;
    let mut screen = Screen::on_stderr_if(args.end.output.is_some());
    let deadline = Instant::now() + args.end.timeout;
    let find = || find_operation(&client, kube.namespace(), &args.name);
    let found = first_reading(&mut screen, args.end.timeout, find).await?;
    Box::pin(until_ended(&client, found, &args.end, screen, deadline)).await
}

/// Follows an operation with `--watch`. Otherwise, prints the command that does.
pub async fn go_on(
    client: &Client,
    operation: TalosOperation,
    args: &WatchArgs,
    mut screen: Screen,
) -> anyhow::Result<Outcome> {
    if args.watch {
        let deadline = Instant::now() + args.end.timeout;
        return Box::pin(until_ended(client, operation, &args.end, screen, deadline)).await;
    }
    let text = format!("\nTo follow it:\n  {}", follow_command(&operation));
    screen.print(&[Line::Plain(text)])?;
    end(&operation, &args.end, Outcome::Done)
}

async fn until_ended(
    client: &Client,
    mut operation: TalosOperation,
    args: &EndArgs,
    mut screen: Screen,
    deadline: Instant,
) -> anyhow::Result<Outcome> {
    let mut interrupts = Interrupts::new().context("listening for signals")?;
    let mut follower = Follower::new(client, &operation);
    let mut progress = Progress::default();
    screen.print(&[Line::Plain(headline(&operation))])?;
    loop {
        screen.print(&progress.new_lines(&operation, clock::now()))?;
        if let Some((line, outcome)) = ending(&operation) {
            screen.print(&[line])?;
            return end(&operation, args, outcome);
        }
        screen.show_spinner(&awaited(&operation));
        let update = tokio::select! {
            update = timeout_at(deadline, follower.next()) => update,
            stop = interrupts.next() => {
                screen.print_last(&[continues(&operation, stop.word())]);
                // The terminal may be closed, and the exit code must still name the signal.
                let outcome = Outcome::Stopped(stop);
                return Ok(end(&operation, args, outcome).unwrap_or(outcome));
            }
        };
        let Ok(update) = update else {
            screen.print(&[continues(&operation, "Timed out")])?;
            return end(&operation, args, Outcome::Continues);
        };
        match update? {
            Update::Changed(changed) => operation = *changed,
            Update::Deleted => bail!(
                "{} was deleted; requests that were sent are not recalled",
                resource_name(&operation)
            ),
            Update::Unreachable(error) => screen.print(&[still_trying(error)])?,
        }
    }
}

/// Says that the operation outlasts the command, which ends for the reason `why`.
fn continues(operation: &TalosOperation, why: &str) -> Line {
    let namespace = operation.namespace().unwrap_or_default();
    let steps = sentences(&steps_after_leaving(operation), &namespace);
    let text = format!("{why}; the operation continues.\n{steps}");
    Line::step(Label::Note, text)
}

fn follow_command(operation: &TalosOperation) -> String {
    let follow = format!("operation follow {}", operation.name_any());
    ichor_command(&follow, &operation.namespace().unwrap_or_default())
}

/// Prints the operation if `-o` is set.
fn end(operation: &TalosOperation, args: &EndArgs, outcome: Outcome) -> anyhow::Result<Outcome> {
    if let Some(format) = args.output {
        output::print(operation, format)?;
    }
    Ok(outcome)
}

/// Names the machines that an operation works on.
fn awaited(operation: &TalosOperation) -> String {
    let entries = operation.status.iter().flat_map(|it| &it.machines);
    let active = entries.filter(|it| it.phase == ichor_crds::MachineOperationPhase::InProgress);
    let names = active
        .map(|it| crate::actions::text::rows::visible(it.hostname.as_ref().unwrap_or(&it.name)));
    match names.collect::<Vec<_>>().as_slice() {
        [] => "waiting for the next step to start".to_owned(),
        [one] => format!("waiting for {one}"),
        [first, others @ ..] => format!("waiting for {first} and {} more", others.len()),
    }
}

/// Returns the last line and the outcome, if the operation is completed or needs a person. While it waits for something else, it continues by
/// itself.
fn ending(operation: &TalosOperation) -> Option<(Line, Outcome)> {
    let state = State::of(operation);
    let next = state.next(operation);
    let step_failed =
        |reason: &str| format!("the step failed: {}. {next}", reason.trim_end_matches('.'));
    let text = match state {
        State::Working | State::ShutDown => return None,
        State::Completed => {
            let result = message(operation).unwrap_or("the operation is completed");
            return Some(if is_incomplete(operation) {
                (Line::step(Label::Failed, result), Outcome::Failed)
            } else {
                (Line::step(Label::Done, result), Outcome::Done)
            });
        }
        State::Failed(reason) => step_failed(reason),
        State::Paused if let Some(reason) = failure(operation) => step_failed(reason),
        State::Unconfirmed => {
            let findings = unconfirmed_findings(operation).join("; ");
            format!("{findings}. {next}")
        }
        State::Paused | State::Copied => next,
    };
    Some((Line::step(Label::Paused, text), Outcome::Waiting))
}

/// What was already shown of an operation.
#[derive(Debug, Default)]
struct Progress(HashSet<String>);

impl Progress {
    /// Returns a line for each machine with a new state, and for each new reason to wait.
    fn new_lines(&mut self, operation: &TalosOperation, now: Timestamp) -> Vec<Line> {
        let steps = steps(operation, now).into_iter();
        let steps = steps.map(|step| (step.text, Line::Plain(format!("  {}", step.line))));
        let is_going_on = matches!(State::of(operation), State::Working | State::ShutDown);
        // Right after a resume, the status still says that the operation waits for its pause.
        let status = operation.status.as_ref();
        let observed = status.and_then(|status| status.observed_generation);
        let is_current = observed == operation.metadata.generation;
        let waits = message(operation).filter(|_| is_going_on && is_current);
        let waits = waits.map(|text| (text.to_owned(), Line::step(Label::Wait, text)));
        let estimate = estimate(operation, now).filter(|_| is_going_on);
        let lines = steps.chain(waits).chain(estimate);
        let new = lines.filter(|(text, _)| self.0.insert(text.clone()));
        new.map(|(_, line)| line).collect()
    }
}

/// Says how far a rollout has come, and how long it goes on. The text beside the line changes only
/// with the count, so that there is one estimate after each machine.
fn estimate(operation: &TalosOperation, now: Timestamp) -> Option<(String, Line)> {
    let time = rollout_time_left(operation, now)?;
    let Tally { left, total } = Tally::of(operation);
    let count = format!("{left} of {total} machines to go");
    let line = Line::step(Label::Note, format!("{count}, {time}"));
    let stage = operation
        .status
        .as_ref()?
        .stage
        .as_deref()
        .unwrap_or_default();
    Some((format!("{stage} {count}"), line))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn operation(status: &Value) -> TalosOperation {
        let operation = json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
            "metadata": {"name": "reboot-x7k2p9wd", "namespace": "ichor-system"},
            "spec": {"clusterRef": {"name": "prod"}, "kind": "reboot", "node": {"name": "worker-7"}},
            "status": status,
        });
        serde_json::from_value(operation).expect("an operation")
    }

    fn condition(kind: &str, message: &str) -> Value {
        json!([{"type": kind, "status": "True", "reason": "x", "message": message,
            "lastTransitionTime": "2026-12-01T12:00:00Z"}])
    }

    #[test]
    fn the_time_of_a_rollout_is_estimated_after_its_first_machine() {
        let machines = json!([
            {"name": "a", "phase": "Completed", "startedAt": "2026-12-01T12:00:00Z", "completedAt": "2026-12-01T12:03:00Z"},
            {"name": "b", "phase": "Pending", "batch": 2},
            {"name": "c", "phase": "Pending", "batch": 3},
        ]);
        let mut rollout = operation(&json!({"phase": "InProgress", "machines": machines}));
        rollout.spec.node = None;
        rollout.spec.rolling_reboot = serde_json::from_value(json!({})).expect("a block");
        let mut progress = Progress::default();
        let lines = progress.new_lines(&rollout, Timestamp::UNIX_EPOCH);
        let last = lines.last().expect("a line").render(false);
        assert_eq!(
            last,
            "note      2 of 3 machines to go, about 6 minutes left"
        );
        let again = progress.new_lines(&rollout, Timestamp::UNIX_EPOCH);
        assert!(again.is_empty());
    }

    #[test]
    fn a_wait_from_before_the_last_edit_is_not_shown() {
        let waiting = condition("Waiting", "a pause was requested");
        let status = json!({"phase": "Paused", "observedGeneration": 2, "conditions": waiting});
        for (generation, expected) in [(2, 1), (3, 0)] {
            let mut operation = operation(&status);
            operation.metadata.generation = Some(generation);
            let lines = Progress::default().new_lines(&operation, Timestamp::UNIX_EPOCH);
            assert_eq!(lines.len(), expected, "generation {generation}");
        }
    }

    #[test]
    fn each_change_is_shown_once() {
        let machine = |step: &str| {
            json!([{"name": "a", "hostname": "worker-7", "phase": "InProgress", "step": step,
            "startedAt": "2026-12-01T12:00:00Z"}])
        };
        let locked = condition("Waiting", "cluster prod is locked by upgrade-9xk4m");
        let versions = [
            json!({}),
            json!({"phase": "Paused", "conditions": locked}),
            json!({"phase": "Paused", "conditions": locked}),
            json!({"phase": "InProgress", "machines": machine("draining")}),
            json!({"phase": "InProgress", "machines": machine("draining")}),
            json!({"phase": "InProgress", "machines": machine("rebooting")}),
        ];
        let mut progress = Progress::default();
        let now = "2026-12-01T12:00:21Z".parse().expect("a time");
        let lines = versions
            .iter()
            .flat_map(|status| progress.new_lines(&operation(status), now));
        let lines: Vec<_> = lines.map(|line| line.render(false)).collect();
        let want = [
            "wait      cluster prod is locked by upgrade-9xk4m",
            "  worker-7   draining    0:21",
            "  worker-7   rebooting   0:21",
        ];
        assert_eq!(lines, want);
    }

    #[test]
    fn a_pause_does_not_hide_the_failure() {
        let mut failed = operation(&json!({"phase": "Paused", "failureReason": "it hangs"}));
        let unpaused = ending(&failed).expect("an end");
        failed.spec.paused = Some(true);
        assert_eq!(ending(&failed), Some(unpaused));
    }

    /// Record 0095: a failure ends the command with the hint how to go on. A `Paused` without a failure reason continues by itself.
    #[test]
    fn record_0095_the_end_of_a_failed_operation_has_a_hint() {
        let failed =
            json!({"phase": "Paused", "failureReason": "worker-7 did not return within 10m."});
        let locked = json!({"phase": "Paused", "conditions": condition("Waiting", "locked")});
        let stopped = json!({"phase": "ShutDown", "conditions": condition("Shutdown", "all machines are off")});
        let done =
            json!({"phase": "Completed", "conditions": condition("Complete", "worker-7 is back")});
        for (status, want) in [
            (
                failed,
                Some((
                    "paused    the step failed: worker-7 did not return within 10m. After fixing the cause:\n\
                     \x20           ichor operation resume reboot-x7k2p9wd\n\
                     \x20         If the cause cannot be fixed: ichor operation cancel reboot-x7k2p9wd",
                    Outcome::Waiting,
                )),
            ),
            (locked, None),
            (stopped, None),
            (done, Some(("done      worker-7 is back", Outcome::Done))),
        ] {
            let found = ending(&operation(&status));
            let found = found.map(|(line, outcome)| (line.render(false), outcome));
            let want = want.map(|(line, outcome)| (line.to_owned(), outcome));
            assert_eq!(found, want, "{status}");
        }
    }
}
