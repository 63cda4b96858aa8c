//! The progress of an operation as text.

use super::request::kind_name;
use crate::actions::text::rows::visible;
use crate::actions::text::{clock, columns};
use crate::runtime::clock::elapsed;
use ichor_core::OperationExt as _;
use ichor_core::operations::tally::{Tally, has_left};
use ichor_core::operations::{Kind, Request, stage_titles};
use ichor_core::operations::{step_label, was_not_asked};
use ichor_core::overview::operation::{NOT_STARTED, failure, phase, word};
use ichor_crds::{MachineOperationPhase, MachineOperationStatus, OperationPhase, TalosOperation};
use k8s_openapi::jiff::Timestamp;
use std::cmp::Ordering;

/// `talosUpgrade v1.14.2 → v1.14.3   cluster prod   InProgress   2 of 6`
pub fn headline(operation: &TalosOperation) -> String {
    let cluster = &operation.spec.cluster_ref.name;
    let state = match word(operation) {
        NOT_STARTED => "not started yet",
        other => other,
    };
    let line = format!(
        "{}   cluster {cluster}   {state}   {}",
        subject(operation),
        progress(operation)
    );
    visible(line.trim_end())
}

/// Returns the progress of the whole operation: `2 of 6`, or `stage 3 of 8, upgrade kube-apiserver: 1 of 3`. It is empty before the start.
pub fn progress(operation: &TalosOperation) -> String {
    let phase = phase(operation);
    let machines = operation.status.iter().flat_map(|status| &status.machines);
    let passed_over = machines
        .clone()
        .filter(|machine| is_passed_over(operation, machine))
        .count();
    let not_asked = match passed_over {
        0 => String::new(),
        number => format!(", {number} not asked"),
    };
    let machines = machines.filter(|machine| !is_passed_over(operation, machine));
    let machines: Vec<_> = machines.map(|machine| machine.phase).collect();
    // While the cluster is shut down, its machines are done when they are back.
    let is_done = |machine: &&MachineOperationPhase| match **machine {
        MachineOperationPhase::Stopped => phase != OperationPhase::ShutDown,
        other => other == MachineOperationPhase::Completed,
    };
    let count = format!(
        "{} of {}",
        machines.iter().filter(is_done).count(),
        Tally::of(operation).total.saturating_sub(passed_over)
    );
    let all = stages(operation);
    match all
        .iter()
        .position(|it| it.phase == MachineOperationPhase::InProgress)
    {
        Some(at) => {
            let stage = format!("stage {} of {}, {}", at + 1, all.len(), all[at].title);
            // Other kinds keep the entries of earlier stages.
            if Kind::of(&operation.spec).is_rollout() {
                format!("{stage}: {count}")
            } else {
                stage
            }
        }
        None if machines.is_empty() && not_asked.is_empty() => String::new(),
        None if phase == OperationPhase::ShutDown => format!("{count} powered on again{not_asked}"),
        None if all.is_empty() => count + &not_asked,
        None => {
            let done = all
                .iter()
                .filter(|it| it.phase == MachineOperationPhase::Completed);
            format!(
                "{} of {} stages{}",
                done.count(),
                all.len(),
                duration(operation).unwrap_or_default()
            )
        }
    }
}

/// Whether the operation is a shutdown that has not asked this machine.
pub fn is_passed_over(operation: &TalosOperation, machine: &MachineOperationStatus) -> bool {
    was_not_asked(machine) && Request::of(&operation.spec).is_shutdown()
}

/// ` in 16:02`, for a completed operation.
fn duration(operation: &TalosOperation) -> Option<String> {
    let status = operation.status.as_ref()?;
    let (start, end) = (status.started_at.as_ref()?, status.completed_at.as_ref()?);
    Some(format!(" in {}", clock(elapsed(start.0, end.0))))
}

/// One stage of an operation that has several.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stage {
    /// What it does.
    pub title: String,
    /// `Pending`, `InProgress` or `Completed`.
    pub phase: MachineOperationPhase,
}

/// Returns the stages of an operation. The status has only the machines of the current one.
pub fn stages(operation: &TalosOperation) -> Vec<Stage> {
    let titles = stage_titles(&operation.spec);
    let name = operation.status.as_ref().and_then(|it| it.stage.as_deref());
    let current = titles.iter().position(|it| Some(it.0) == name);
    let is_completed = phase(operation) == OperationPhase::Completed;
    let last = titles.len().saturating_sub(1);
    let stage = |(at, (_, title))| {
        let phase = match Some(at).cmp(&current) {
            Ordering::Equal if !is_completed => MachineOperationPhase::InProgress,
            Ordering::Less => MachineOperationPhase::Completed,
            Ordering::Equal if at == last => MachineOperationPhase::Completed,
            // An automatic upgrade may have ended early.
            Ordering::Equal | Ordering::Greater => MachineOperationPhase::Pending,
        };
        Stage { title, phase }
    };
    titles.into_iter().enumerate().map(stage).collect()
}

/// Returns the kind of an operation, and what it is about: a version, a machine or a snapshot.
fn subject(operation: &TalosOperation) -> String {
    let spec = &operation.spec;
    let status = operation.status.as_ref();
    let from = status.and_then(|status| status.from_version.as_ref());
    let from = from.map_or_default(|from| format!("{from} → "));
    let kind = kind_name(spec.kind);
    match operation.replaced_hostname().or(about(operation)) {
        Some(about) => format!("{kind} {from}{about}"),
        None => kind,
    }
}

/// Returns the version, the machine or the snapshot that an operation is about.
pub fn about(operation: &TalosOperation) -> Option<&str> {
    Request::of(&operation.spec).subject()
}

/// The progress of one machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// The machine, with what happens to it and why.
    pub text: String,
    /// The same with the elapsed time, as a line of a table.
    pub line: String,
}

/// `cp-3       rebooting   0:41   waiting for a new boot`, for each machine.
pub fn steps(operation: &TalosOperation, now: Timestamp) -> Vec<Step> {
    let machines = operation.status.iter().flat_map(|status| &status.machines);
    let name = |machine: &MachineOperationStatus| {
        visible(machine.hostname.as_ref().unwrap_or(&machine.name))
    };
    let width = machines.clone().map(|machine| columns(&name(machine)));
    let width = width.max().unwrap_or_default();
    let stage = stage_title(operation).filter(|_| Kind::of(&operation.spec).is_rollout());
    let prefix = stage.map_or_else(String::new, |title| format!("{}: ", visible(&title)));
    let failure = failure(operation);
    let step = |machine: &MachineOperationStatus| {
        let (name, doing) = (name(machine), visible(machine_state(operation, machine)));
        // The failure of the operation is shown by itself.
        let is_repeated = |text: &&str| {
            machine.failed == Some(true) && failure.is_some_and(|all| all.contains(text))
        };
        let message = machine.message.as_deref().filter(|text| !is_repeated(text));
        let message = visible(message.unwrap_or_default());
        let time = time(machine, now).unwrap_or_default();
        let line = format!("{prefix}{name:width$}   {doing:9}   {time:5}   {message}");
        Step {
            text: format!("{prefix}{name} {doing} {message}"),
            line: line.trim_end().to_owned(),
        }
    };
    machines.map(step).collect()
}

/// Returns the title of the stage in the status. A stage that the request does not have is shown as it is stored.
fn stage_title(operation: &TalosOperation) -> Option<String> {
    let stored = operation.status.as_ref()?.stage.as_deref()?;
    let mut titles = stage_titles(&operation.spec).into_iter();
    let known = titles.find(|(name, _)| *name == stored);
    Some(known.map_or_else(|| stored.to_owned(), |(_, title)| title))
}

/// Returns in a word or two what an operation does to a machine, or has done.
pub fn machine_state<'a>(
    operation: &TalosOperation,
    machine: &'a MachineOperationStatus,
) -> &'a str {
    let is_shutdown = Request::of(&operation.spec).is_shutdown();
    match machine.phase {
        _ if is_passed_over(operation, machine) => "not asked",
        // Without a response, nothing shows that the request has arrived.
        MachineOperationPhase::Stopped if is_shutdown && machine.accepted_at.is_none() => {
            "unreachable"
        }
        MachineOperationPhase::InProgress if is_shutdown && machine.accepted_at.is_none() => {
            "asked"
        }
        MachineOperationPhase::InProgress if is_shutdown => "stopping",
        MachineOperationPhase::Pending => "waiting",
        MachineOperationPhase::InProgress => machine
            .step
            .as_deref()
            .map_or("started", |id| step_label(&operation.spec, id)),
        MachineOperationPhase::Stopped => "stopped",
        MachineOperationPhase::Held if has_left(machine) => "removed",
        MachineOperationPhase::Held => "held",
        MachineOperationPhase::Completed => "done",
    }
}

/// The time since the start of a machine, or between its start and its end. A failure has no stored time.
fn time(machine: &MachineOperationStatus, now: Timestamp) -> Option<String> {
    let stopped = machine.stopped_at.as_ref();
    let stopped = stopped.filter(|_| machine.phase == MachineOperationPhase::Stopped);
    let ended = machine.completed_at.as_ref().or(stopped);
    let ended = ended
        .map(|time| time.0)
        .or((machine.failed != Some(true)).then_some(now))?;
    let started = machine.started_at.as_ref()?;
    Some(clock(elapsed(started.0, ended)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn operation(spec: &Value, status: &Value) -> TalosOperation {
        let mut operation = json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
            "metadata": {"name": "x"}, "spec": {"clusterRef": {"name": "prod"}}, "status": status,
        });
        for (key, value) in spec.as_object().into_iter().flatten() {
            operation["spec"][key] = value.clone();
        }
        serde_json::from_value(operation).expect("an operation")
    }

    #[test]
    fn an_operation_has_a_headline() {
        let machines = |phases: &[&str]| {
            let machines = phases.iter().enumerate();
            let machines =
                machines.map(|(name, phase)| json!({"name": name.to_string(), "phase": phase, "bootID": "boot-1", "recordedAt": "2026-12-01T12:00:00Z"}));
            machines.collect::<Value>()
        };
        for (spec, status, want) in [
            (
                json!({"kind": "talosUpgrade", "talosUpgrade": {"version": "v1.14.3"}}),
                json!({"phase": "InProgress", "fromVersion": "v1.14.2",
                    "machines": machines(&["Completed", "InProgress", "Held"])}),
                "talosUpgrade v1.14.2 → v1.14.3   cluster prod   InProgress   1 of 3",
            ),
            (
                json!({"kind": "kubernetesUpgrade", "kubernetesUpgrade": {"version": "v1.37.2"}}),
                json!({}),
                "kubernetesUpgrade v1.37.2   cluster prod   not started yet",
            ),
            (
                json!({"kind": "kubernetesUpgrade", "kubernetesUpgrade": {"version": "v1.37.2"}}),
                json!({"phase": "InProgress", "stage": "kube-apiserver", "machines": machines(&["Completed", "InProgress", "Pending"])}),
                "kubernetesUpgrade v1.37.2   cluster prod   InProgress   stage 3 of 8, upgrade kube-apiserver: 1 of 3",
            ),
            (
                json!({"kind": "kubernetesUpgrade", "kubernetesUpgrade": {"version": "v1.37.2"}}),
                json!({"phase": "Completed", "stage": "manifests", "machines": machines(&["Completed"]),
                    "startedAt": "2026-12-01T12:00:00Z", "completedAt": "2026-12-01T12:16:02Z"}),
                "kubernetesUpgrade v1.37.2   cluster prod   Completed   8 of 8 stages in 16:02",
            ),
            (
                json!({"kind": "powerOff", "node": {"name": "10.5.0.7"}}),
                json!({"phase": "Paused", "failureReason": "why", "machines": machines(&["Pending"])}),
                "powerOff 10.5.0.7   cluster prod   Failed   0 of 1",
            ),
            (
                json!({"kind": "shutdown"}),
                json!({"phase": "InProgress", "machines": machines(&["Stopped", "InProgress"])}),
                "shutdown   cluster prod   InProgress   1 of 2",
            ),
            (
                json!({"kind": "shutdown"}),
                json!({"phase": "ShutDown", "machines": machines(&["Stopped", "Stopped"])}),
                "shutdown   cluster prod   ShutDown   0 of 2 powered on again",
            ),
            (
                json!({"kind": "shutdown"}),
                json!({"phase": "ShutDown", "machines": [machines(&["Stopped"])[0], {"name": "slow", "phase": "Completed"}]}),
                "shutdown   cluster prod   ShutDown   0 of 1 powered on again, 1 not asked",
            ),
        ] {
            assert_eq!(headline(&operation(&spec, &status)), want);
        }
    }

    #[test]
    fn the_line_of_a_machine_has_the_title_of_its_stage() {
        let spec = json!({"kind": "caRotation", "caRotation": {"secretRef": {"name": "new"}, "talos": true}});
        let status = json!({"phase": "InProgress", "stage": "talos-accept", "machines": [{"name": "cp-1", "phase": "Pending"}]});
        let steps = steps(&operation(&spec, &status), Timestamp::UNIX_EPOCH);
        assert_eq!(steps[0].line, "accept the new Talos CA: cp-1   waiting");
    }

    #[test]
    fn every_machine_has_a_line() {
        let status = json!({"phase": "InProgress", "machines": [
            {"name": "a", "hostname": "cp-1", "phase": "Completed", "bootID": "boot-1", "recordedAt": "2026-12-01T12:00:00Z",
                "startedAt": "2026-12-01T12:00:00Z", "completedAt": "2026-12-01T12:03:02Z"},
            {"name": "b", "hostname": "worker-10", "phase": "InProgress", "step": "rebooting", "acceptedAt": "2026-12-01T12:03:02Z",
                "startedAt": "2026-12-01T12:03:02Z", "message": "waiting for a new \u{1b}boot"},
            {"name": "4c4c4544", "phase": "Pending"},
            {"name": "c", "hostname": "worker-2", "phase": "Held", "message": "upgradeHold: replace disk first"},
            {"name": "d", "hostname": "worker-3", "phase": "Stopped",
                "startedAt": "2026-12-01T12:00:00Z", "stoppedAt": "2026-12-01T12:00:21Z"},
            {"name": "slow", "phase": "Completed", "recordedAt": "2026-12-01T12:00:00Z"},
            {"name": "refusing", "phase": "InProgress", "bootID": "boot-1", "recordedAt": "2026-12-01T12:00:00Z"},
            {"name": "silent", "phase": "Stopped", "bootID": "boot-1", "recordedAt": "2026-12-01T12:00:00Z"},
        ]});
        let operation = operation(&json!({"kind": "shutdown"}), &status);
        let now = "2026-12-01T12:03:43Z".parse().expect("a time");
        let lines: Vec<_> = steps(&operation, now)
            .into_iter()
            .map(|step| step.line)
            .collect();
        let want = [
            "cp-1        done        3:02",
            r"worker-10   stopping    0:41    waiting for a new \u{1b}boot",
            "4c4c4544    waiting",
            "worker-2    held                upgradeHold: replace disk first",
            "worker-3    not asked   0:21",
            "slow        not asked",
            "refusing    asked",
            "silent      unreachable",
        ];
        assert_eq!(lines, want);
    }
}
