//! `ichor machine approve --wait`: follows an approved machine until it is a member of its cluster.

use crate::actions::text::ichor_command;
use crate::cli::follow::{Follower, Update, still_trying};
use crate::cli::outcome::Outcome;
use crate::cli::output::resource_name;
use crate::cli::screen::{Label, Line, Screen};
use anyhow::bail;
use ichor_core::machines::{NO_POD_NETWORK, needs_edit};
use ichor_crds::TalosMachine;
use ichor_crds::conditions::{READY, STALLED};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{Client, ResourceExt as _};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Follows a machine that was just approved, and prints each of its messages once. Ends when the machine is ready, or when a person has to act.
pub async fn until_ready(
    client: &Client,
    approved: &TalosMachine,
    screen: &mut Screen,
    timeout: Duration,
) -> anyhow::Result<Outcome> {
    let began = Instant::now();
    let mut follower = Follower::new(client, approved);
    let mut seen = BTreeSet::new();
    loop {
        screen.show_spinner("waiting for the machine");
        let Ok(update) = timeout_at(began + timeout, follower.next()).await else {
            let show = format!("machine show {}", approved.name_any());
            let show = ichor_command(&show, &approved.namespace().unwrap_or_default());
            let text = format!("Timed out; Ichor continues. To see the progress: {show}");
            screen.print(&[Line::step(Label::Waiting, text)])?;
            return Ok(Outcome::Continues);
        };
        let machine = match update? {
            Update::Changed(machine) => machine,
            Update::Deleted => bail!("{} was deleted", resource_name(approved)),
            Update::Unreachable(error) => {
                screen.print(&[still_trying(error)])?;
                continue;
            }
        };
        let Some((ready, ended)) = progress(&machine) else {
            continue;
        };
        let (label, text) = match ended {
            Some(Outcome::Done) if ready.message == NO_POD_NETWORK => (Label::Done, NO_POD_NETWORK),
            Some(Outcome::Done) => (Label::Done, "the machine is a member of its cluster"),
            Some(_) => (Label::Waiting, ready.message.as_str()),
            None => (Label::Wait, ready.message.as_str()),
        };
        if seen.insert(ready.message.clone()) || ended.is_some() {
            let line = Line::Step(label, text.to_owned(), Some(began.elapsed()));
            screen.print(&[line])?;
        }
        if let Some(outcome) = ended {
            return Ok(outcome);
        }
    }
}

/// Returns the condition `Ready`, and the outcome of the command if it ends. `None` if Ichor has not processed the current spec yet.
fn progress(machine: &TalosMachine) -> Option<(&Condition, Option<Outcome>)> {
    let conditions = &machine.status.as_ref()?.conditions;
    let ready = conditions.iter().find(|one| one.type_ == READY)?;
    let is_stalled = conditions.iter().any(|one| one.type_ == STALLED);
    let ended = match ready.status.as_str() {
        "True" => Some(Outcome::Done),
        _ => (is_stalled || needs_edit(&ready.reason)).then_some(Outcome::Waiting),
    };
    (ready.observed_generation >= machine.metadata.generation).then_some((ready, ended))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_machine_is_followed_until_it_is_ready_or_needs_a_person() {
        let (retried, stalled) = (&["Ready", "Reconciling"][..], &["Ready", "Stalled"][..]);
        let waits = || Some(Some(Outcome::Waiting));
        for (kinds, ready, reason, generation, want) in [
            (retried, "False", "Installing", 2, Some(None)),
            (retried, "False", "ControlPlaneOverCap", 2, waits()),
            (retried, "False", "RenderFailed", 2, waits()),
            (retried, "False", "InstallDiskRefused", 2, waits()),
            (stalled, "False", "Conflict", 2, waits()),
            (
                &["Ready"][..],
                "True",
                "Converged",
                2,
                Some(Some(Outcome::Done)),
            ),
            (stalled, "False", "AwaitingApproval", 1, None),
            (&[][..], "", "", 2, None),
        ] {
            let conditions = kinds.iter().map(|kind| {
                let status = if *kind == "Ready" { ready } else { "True" };
                json!({
                    "type": kind, "status": status, "reason": reason, "message": "x",
                    "observedGeneration": generation, "lastTransitionTime": "2026-12-01T00:00:00Z",
                })
            });
            let conditions: Vec<_> = conditions.collect();
            let machine = json!({
                "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine", "metadata": {"name": "a", "generation": 2},
                "spec": {"approval": "Approved", "identity": {"uuid": "a"}}, "status": {"conditions": conditions},
            });
            let machine: TalosMachine = serde_json::from_value(machine).expect("a machine");
            let found = progress(&machine).map(|(_, ended)| ended);
            assert_eq!(found, want, "{kinds:?} {reason}");
        }
    }
}
