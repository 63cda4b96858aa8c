//! `ichor operation pause`, `resume`, `cancel` and `confirm`.

use super::args::{CancelArgs, ConfirmArgs, PauseArgs, ResumeArgs};
use super::follow::go_on;
use crate::actions::api::permission;
use crate::actions::operation::{self, State, failure, message};
use crate::actions::text::rows::visible;
use crate::actions::view::overview;
use crate::cli::answers::Answers;
use crate::cli::objects::find_operation;
use crate::cli::outcome::Outcome;
use crate::cli::output::resource_name;
use crate::cli::screen::{Label, Line, Screen};
use anyhow::ensure;
use ichor_core::operations::preflight::unconfirmed_claims;
use ichor_core::operations::{Kind, Request, Verb};
use ichor_crds::{TalosCluster, TalosMachine, TalosOperation};
use kube::ResourceExt as _;

/// Pauses an operation.
pub async fn pause(args: &PauseArgs) -> anyhow::Result<Outcome> {
    let client = args.kube.client().await?;
    let found = find_operation(&client, args.kube.namespace(), &args.name).await?;
    refuse_completed(&found)?;
    let paused = operation::pause(&client, &found).await?;
    let text = format!(
        "{} pauses before its next request to a machine, which may leave one drained",
        resource_name(&paused)
    );
    Screen::on_stdout().print(&[Line::step(Label::Done, text)])?;
    Ok(Outcome::Done)
}

/// Resumes an operation. If a step has failed, it runs again.
pub async fn resume(args: &ResumeArgs) -> anyhow::Result<Outcome> {
    let watch = &args.operation.watch;
    let kube = &watch.end.kube;
    let client = kube.client().await?;
    let found = find_operation(&client, kube.namespace(), &args.operation.name).await?;
    refuse_completed(&found)?;
    ensure!(
        State::of(&found) != State::Unconfirmed || failure(&found).is_some(),
        "{} is not paused, but waits for a confirmation. {}",
        resource_name(&found),
        State::Unconfirmed.next(&found)
    );
    let resumed = if args.now {
        operation::resume_now(&client, &found).await?
    } else {
        operation::resume(&client, &found).await?
    };
    let waits = message(&found).filter(|_| {
        !args.now && State::of(&found) == State::Working && Kind::of(&found.spec).is_rollout()
    });
    let is_copy = State::of(&found) == State::Copied;
    let text = match (failure(&found), waits) {
        _ if is_copy => format!(
            "{} is an inactive copy, which a resume does not start. {}",
            resource_name(&resumed),
            State::Copied.next(&resumed)
        ),
        (Some(reason), _) => format!("re-running the step that failed: {reason}"),
        (None, Some(why)) => format!(
            "{} was not paused, and still waits: {why}. {}",
            resource_name(&resumed),
            State::Working.next(&resumed)
        ),
        (None, None) => format!("{} resumed", resource_name(&resumed)),
    };
    let mut screen = Screen::on_stderr_if(watch.end.output.is_some());
    screen.print(&[Line::step(Label::Request, text)])?;
    if !is_copy && let Some(warning) = operation::resume_warning(&found) {
        screen.print(&[Line::step(Label::Warning, warning)])?;
    }
    if State::of(&found) == State::Working
        && found.spec.paused != Some(true)
        && !args.now
        && let Some(text) = Box::pin(overview::awaited_command_hint(
            &client,
            kube.namespace(),
            &found.spec.cluster_ref.name,
        ))
        .await
    {
        screen.print(&[Line::step(Label::Waiting, text)])?;
    }
    if args.now {
        let text = "the rollout may now run outside its maintenance window. Health checks and locks still apply";
        screen.print(&[Line::step(Label::Done, text)])?;
    }
    go_on(&client, resumed, watch, screen).await
}

/// Deletes an operation that is not completed.
pub async fn cancel(args: &CancelArgs) -> anyhow::Result<Outcome> {
    let kube = &args.operation.kube;
    let client = kube.client().await?;
    let found = find_operation(&client, kube.namespace(), &args.operation.name).await?;
    refuse_completed(&found)?;
    operation::delete(&client, &found, true).await?;
    let mut screen = Screen::on_stdout();
    screen.print(&[Line::step(
        Label::Warning,
        format!("this cancels {}", operation::headline(&found)),
    )])?;
    screen.print(&[Line::step(Label::Warning, operation::CANCELLING)])?;
    for warning in operation::deletion_warnings(&found) {
        screen.print(&[Line::step(Label::Warning, warning)])?;
    }
    if !args.yes {
        let cluster = &found.spec.cluster_ref.name;
        let question = format!("Type {cluster} to cancel this operation on that cluster: ");
        let wrong = format!("that is not {cluster}");
        let mut answers = Answers::new();
        let asked = answers.ask(&mut screen, &question, &wrong, |typed: &str| {
            typed == cluster
        });
        if let Some(outcome) = asked.await? {
            return Ok(outcome);
        }
    }
    operation::delete(&client, &found, false).await?;
    screen.print(&[Line::step(
        Label::Done,
        format!("{} cancelled", resource_name(&found)),
    )])?;
    Ok(Outcome::Done)
}

/// Confirms the findings for which an operation waits.
pub async fn confirm_findings(args: &ConfirmArgs) -> anyhow::Result<Outcome> {
    let name = &args.operation.name;
    let watch = &args.operation.watch;
    let client = watch.end.kube.client().await?;
    let found = find_operation(&client, watch.end.kube.namespace(), name).await?;
    refuse_completed(&found)?;
    let findings = operation::unconfirmed_findings(&found);
    ensure!(
        !findings.is_empty(),
        "{} waits for no confirmation. {}",
        resource_name(&found),
        Box::pin(overview::awaited_command_hint(
            &client,
            &found.namespace().unwrap_or_default(),
            &found.spec.cluster_ref.name
        ))
        .await
        .unwrap_or_else(|| State::of(&found).next(&found))
    );
    let namespace = watch.end.kube.namespace();
    permission::require::<TalosOperation>(&client, namespace, &["patch"], Some(name)).await?;
    if let Verb::Wipe(_) = Kind::of(&found.spec).verb {
        permission::require::<TalosMachine>(
            &client,
            namespace,
            &["wipe"],
            Kind::of(&found.spec).machine(),
        )
        .await?;
    }
    if matches!(Request::of(&found.spec), Request::TalosUpgrade(block) if block.downgrade == Some(true))
    {
        let cluster = Some(found.spec.cluster_ref.name.as_str());
        permission::require::<TalosCluster>(&client, namespace, &["update"], cluster).await?;
    }
    let mut screen = Screen::on_stderr_if(watch.end.output.is_some());
    for finding in &findings {
        screen.print(&[Line::step(Label::Warning, visible(finding))])?;
    }
    if !args.yes {
        let effect = if unconfirmed_claims(&found).is_empty() {
            "go on anyway"
        } else {
            "destroy their data"
        };
        let (question, wrong) = (
            format!("Type {name} to {effect}: "),
            format!("that is not {name}"),
        );
        if let Some(outcome) = Answers::new()
            .ask(&mut screen, &question, &wrong, |typed: &str| typed == name)
            .await?
        {
            return Ok(outcome);
        }
    }
    let confirmed = operation::confirm(&client, &found).await?;
    let mut text = format!("{} confirmed", resource_name(&confirmed));
    if State::of(&confirmed) == State::Paused {
        text = format!("{text}. {}", State::Paused.next(&confirmed));
    }
    screen.print(&[Line::step(Label::Request, text)])?;
    go_on(&client, confirmed, watch, screen).await
}

fn refuse_completed(operation: &TalosOperation) -> anyhow::Result<()> {
    let is_completed = State::of(operation) == State::Completed;
    ensure!(
        !is_completed,
        "{} is already completed",
        resource_name(operation)
    );
    Ok(())
}
