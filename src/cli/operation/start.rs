//! Starts an operation after a person has seen what will happen, or a script has named the failed checks that it accepts.

use super::args::StartArgs;
use super::consent::with_flags;
use super::follow::go_on;
use crate::actions::api::object;
use crate::actions::operation::{MachineUpgrade, Preview, preview, refusal};
use crate::actions::text::rows::{self, Row, visible};
use crate::actions::text::{WIDTH, ichor_command, lay_out};
use crate::actions::view::plan::{Plan, Question};
use crate::cli::answers::Answers;
use crate::cli::objects::Table;
use crate::cli::outcome::Outcome;
use crate::cli::output::{self, resource_name};
use crate::cli::screen::{Label, Line, Screen};
use ichor_core::operations::Request;
use ichor_core::operations::preflight::ConsentEntries;
use ichor_core::operations::steps::Step;
use ichor_crds::TalosOperation;
use kube::{Client, ResourceExt as _};

/// Starts the operation, and follows it with `--watch`.
pub async fn start(client: &Client, plan: &Plan, start: &StartArgs) -> anyhow::Result<Outcome> {
    let mut screen = Screen::on_stderr_if(start.watch.end.output.is_some());
    let mut plan = plan.clone();
    if let Some(outcome) = Box::pin(confirm(client, &mut plan, start, &mut screen)).await? {
        return Ok(outcome);
    }
    let created = create(client, &plan.operation, &mut screen).await?;
    go_on(client, created, &start.watch, screen).await
}

/// Shows what will happen, and asks the questions. Returns the outcome of the command unless the operation is to be created. It then
/// confirms the findings that the flags name, and those that a person has seen [scripts-name-findings].
pub async fn confirm(
    client: &Client,
    plan: &mut Plan,
    start: &StartArgs,
    screen: &mut Screen,
) -> anyhow::Result<Option<Outcome>> {
    let args = &start.watch;
    // An entry that the plan does not need is kept. The controller makes checks that this user may not make, and repeats them later.
    let named = start.consent.entries();
    named.add_to(&mut plan.operation.spec);
    let spec = plan.operation.spec.clone();
    let request = Request::of(&spec);
    let is_rollout = request.kind().is_rollout();
    // The plan of a rollout can be seen while another operation runs. Admission then warns about that one.
    let is_only_plan = start.dry_run && is_rollout;
    if !is_only_plan && let Some(text) = refusal(client, &plan.operation).await? {
        screen.print_last(&[Line::step(Label::Refused, text)]);
        return Ok(Some(Outcome::Failed));
    }
    // Nobody should type a name for an operation that admission refuses.
    object::create(client, &plan.operation, true).await?;
    let mut lines = about(plan);
    let mut found = ConsentEntries::default();
    let mut missing = ConsentEntries::default();
    if !request.is_shutdown() {
        let preview = Box::pin(preview(client, &plan.operation, true)).await?;
        found.clone_from(&preview.consent);
        missing = preview.consent_of_script.missing_in(&named);
        if is_rollout && preview.batches.is_empty() {
            let what = if request.kind().version.is_some() {
                "an upgrade"
            } else {
                "a reboot"
            };
            lines = described(&preview);
            lines.push(Line::step(
                Label::Done,
                format!("no selected machine needs {what}"),
            ));
            if !start.dry_run {
                screen.print(&lines)?;
                return Ok(Some(Outcome::Done));
            }
        } else {
            lines.extend(described(&preview));
        }
    }
    let text = "this plan does not need these flags, but they apply if a later check fails:";
    lines.extend(with_flags(Label::Note, text, &named.unused_by(&found)));
    screen.print(&lines)?;
    if start.dry_run {
        let text = "in a script, this plan starts only if you add:";
        screen.print(&with_flags(Label::Note, text, &missing))?;
        args.end
            .output
            .map(|format| output::print(&plan.operation, format))
            .transpose()?;
        return Ok(Some(Outcome::Done));
    }
    let mut answers = Answers::new();
    let is_read_by_person = answers.on_terminal() && !plan.questions.is_empty();
    if !is_read_by_person && !missing.is_empty() {
        let text = "nothing was changed, because --yes and a piped answer accept no failed check. Remove the cause, or to go on anyway, add:";
        screen.print_last(&with_flags(Label::Waiting, text, &missing));
        return Ok(Some(Outcome::Waiting));
    }
    // A restore must not wait for its PVCs, because its cluster may be down until it runs.
    if is_read_by_person || request.restore().is_some() {
        found.add_to(&mut plan.operation.spec);
    }
    ask(plan, &mut answers, screen).await
}

/// Asks the questions of a plan. Without the right answers, returns the outcome of the command.
pub async fn ask(
    plan: &Plan,
    answers: &mut Answers,
    screen: &mut Screen,
) -> anyhow::Result<Option<Outcome>> {
    for Question { text, names } in &plan.questions {
        let wrong = format!("that is not {}", names.join(" or "));
        let right = |typed: &str| names.iter().any(|name| name == typed);
        let ended = answers.ask(screen, text, &wrong, right).await?;
        if ended.is_some() {
            return Ok(ended);
        }
    }
    Ok(None)
}

/// Returns the facts and texts of a plan.
pub fn about(plan: &Plan) -> Vec<Line> {
    let mut lines: Vec<_> = plan.rows.iter().flat_map(Row::lines).collect();
    lines.extend((!lines.is_empty()).then(String::new));
    lines.extend(plan.texts.iter().flat_map(|text| lay_out(text, WIDTH)));
    for (label, machines) in ["1.", "2."].into_iter().zip(&plan.stages) {
        lines.extend(rows::list(label, machines.iter().cloned()).lines());
    }
    lines.into_iter().map(Line::Plain).collect()
}

/// Lists the batches with their steps, and the warnings.
fn described(preview: &Preview) -> Vec<Line> {
    let mut lines = vec![Line::Plain(String::new())];
    if !preview.batches.is_empty() {
        let batches = preview.batches.iter().zip(1_usize..);
        let rows = batches.map(|((machines, steps), number)| {
            let is_repeated = number > 1 && preview.batches[number - 2].1 == *steps;
            let steps: Vec<_> = if is_repeated {
                vec!["the same"]
            } else {
                steps.iter().map(Step::label).collect()
            };
            [
                number.to_string(),
                visible(&machines.join(", ")),
                steps.join(", "),
            ]
        });
        let table = Table::new(["batch", "machines", "steps"], rows).lines();
        lines.extend(table.iter().map(|it| Line::Plain(format!("  {it}"))));
    }
    if !preview.upgrades.is_empty() {
        let rows = preview.upgrades.iter().map(MachineUpgrade::cells);
        let table = Table::new(["machine", "from", "to", "extensions"], rows).lines();
        lines.push(Line::Plain(String::new()));
        lines.extend(table.iter().map(|it| Line::Plain(format!("  {it}"))));
        lines.push(Line::Plain(String::new()));
    }
    lines.extend(
        preview
            .changes()
            .iter()
            .map(|it| Line::Plain(format!("  {it}"))),
    );
    let warnings = preview.warnings.iter();
    lines.extend(warnings.map(|text| Line::step(Label::Warning, text)));
    lines
}

/// Creates the operation. If there is no clear answer, it looks for the operation, whose name is random.
pub async fn create(
    client: &Client,
    wanted: &TalosOperation,
    screen: &mut Screen,
) -> anyhow::Result<TalosOperation> {
    let created = match object::create(client, wanted, false).await {
        Err(error) if !error.is_not_created() => object::find(client, wanted)
            .await
            .ok()
            .flatten()
            .ok_or(error),
        created => Ok(created?),
    };
    let error = match created {
        Ok(created) => {
            screen.print(&[Line::step(
                Label::Request,
                format!("{} created", resource_name(&created)),
            )])?;
            return Ok(created);
        }
        Err(error) => error,
    };
    let (name, namespace) = (wanted.name_any(), wanted.namespace().unwrap_or_default());
    let show = ichor_command(&format!("operation show {name}"), &namespace);
    let text = format!("it is not known whether the operation was created. To check: {show}");
    screen.print_last(&[Line::step(Label::Warning, text)]);
    Err(error.into())
}
