//! `ichor access list`, `approve` and `deny`.

use crate::actions::access;
use crate::actions::rows::{Row, paragraph, row, visible};
use crate::actions::text::ichor_command;
use crate::cli::answers::Answers;
use crate::cli::connect::KubeArgs;
use crate::cli::objects::{self, ListArgs};
use crate::cli::outcome::Outcome;
use crate::cli::output::resource_name;
use crate::cli::screen::{Label, Line, Screen};
use crate::runtime::{clock, names};
use ichor_core::access::{State, requester, state};
use ichor_crds::{AccessApproval, TalosAccessRequest, TalosRole};

/// The subcommands for access requests.
#[derive(Debug, clap::Subcommand)]
pub enum AccessCommand {
    /// List requests for access to the Talos API.
    List(ListArgs),
    /// Show the request of another person, and approve it.
    Approve {
        /// The request.
        #[command(flatten)]
        request: RequestArgs,
        /// Do not ask for the role.
        #[arg(long)]
        yes: bool,
    },
    /// Deny the request of another person.
    Deny(RequestArgs),
}

/// Arguments of a decision.
#[derive(Debug, clap::Args)]
pub struct RequestArgs {
    /// Name of the TalosAccessRequest.
    #[arg(value_name = "NAME", value_parser = names::object)]
    name: String,
    #[command(flatten)]
    kube: KubeArgs,
}

/// Runs a subcommand.
pub async fn run(command: &AccessCommand) -> anyhow::Result<Outcome> {
    match command {
        AccessCommand::List(args) => objects::list_access_requests(args).await,
        AccessCommand::Approve { request, yes } => {
            decide(request, AccessApproval::Approved, !yes).await
        }
        AccessCommand::Deny(request) => decide(request, AccessApproval::Denied, false).await,
    }
}

async fn decide(
    args: &RequestArgs,
    approval: AccessApproval,
    asks: bool,
) -> anyhow::Result<Outcome> {
    let (client, namespace) = (args.kube.client().await?, args.kube.namespace());
    let request = access::find(&client, namespace, &args.name).await?;
    let is_approval = approval == AccessApproval::Approved;
    if is_approval && let State::Ended(_, why) = state(&request, clock::now()) {
        anyhow::bail!(why);
    }
    anyhow::ensure!(
        is_approval || request.spec.approval != AccessApproval::Approved,
        "the request is approved, and Talos cannot revoke a certificate. To see when it expires: {}",
        ichor_command("access list -o wide", namespace)
    );
    let mut screen = Screen::new(false);
    if request.spec.approval != approval {
        // Nobody is asked for a decision that admission would reject.
        access::decide(&client, &request, approval, true).await?;
        screen.print(&describe(&request, is_approval))?;
        if asks {
            let role = request.spec.role.as_str();
            let question = format!("Type {role} to approve the request: ");
            let mut answers = Answers::new();
            let wrong = "this is not the role of the request";
            let asked = answers.ask(&mut screen, &question, wrong, |typed| typed == role);
            if let Some(outcome) = asked.await? {
                return Ok(outcome);
            }
        }
        access::decide(&client, &request, approval, false).await?;
    }
    let word = if is_approval { "approved" } else { "denied" };
    let text = format!("{} is {word}", resource_name(&request));
    screen.print(&[Line::step(Label::Done, text)])?;
    Ok(Outcome::Done)
}

/// Describes what a request asks for.
fn describe(request: &TalosAccessRequest, warns: bool) -> Vec<Line> {
    let spec = &request.spec;
    let allows = match spec.role {
        TalosRole::Reader => "read everything that is not secret",
        TalosRole::Operator => "read, reboot and shut down machines, and take snapshots of etcd",
        TalosRole::Admin => "wipe machines, and read the keys of the cluster",
    };
    let mut rows = vec![
        row("requester", visible(requester(request))),
        row("cluster", visible(&spec.cluster_ref.name)),
        paragraph("role", &format!("{}: {allows}", spec.role.as_str())),
        row("duration", visible(&spec.duration)),
        paragraph("reason", &visible(spec.reason.trim())),
    ];
    let warning = "Talos cannot revoke the certificate before it expires";
    rows.extend(warns.then(|| paragraph("warning", warning)));
    let lines = rows.iter().flat_map(Row::lines).chain([String::new()]);
    lines.map(Line::Plain).collect()
}
