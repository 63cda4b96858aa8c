//! `ichor access list`, `approve` and `deny`: show and decide requests for access to the Talos API.

use crate::actions::credentials::access;
use crate::actions::text::rows::Row;
use crate::cli::answers::Answers;
use crate::cli::connect::KubeArgs;
use crate::cli::objects::{self, ClusterListArgs};
use crate::cli::outcome::Outcome;
use crate::cli::output::resource_name;
use crate::cli::screen::{Label, Line, Screen};
use crate::runtime::names;
use ichor_crds::AccessApproval;

/// The subcommands for access requests.
#[derive(Debug, clap::Subcommand)]
pub enum AccessCommand {
    /// List requests for access to the Talos API.
    List(ClusterListArgs),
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

/// How the user confirms a decision before it is stored.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Confirmation {
    /// The user must type the role that the request asks for.
    TypeRole,
    /// The user is not asked.
    Skip,
}

/// Runs a subcommand.
pub async fn run(command: &AccessCommand) -> anyhow::Result<Outcome> {
    match command {
        AccessCommand::List(args) => objects::list_access_requests(args).await,
        AccessCommand::Approve { request, yes } => {
            let confirmation = if *yes {
                Confirmation::Skip
            } else {
                Confirmation::TypeRole
            };
            decide(request, AccessApproval::Approved, confirmation).await
        }
        AccessCommand::Deny(request) => {
            decide(request, AccessApproval::Denied, Confirmation::Skip).await
        }
    }
}

/// Shows a request and stores the decision, unless the request already has this decision.
async fn decide(
    args: &RequestArgs,
    approval: AccessApproval,
    confirmation: Confirmation,
) -> anyhow::Result<Outcome> {
    let client = args.kube.client().await?;
    let namespace = args.kube.namespace();
    let request = access::find(&client, namespace, &args.name).await?;
    let is_approval = approval == AccessApproval::Approved;
    access::ensure_decidable(&request, approval)?;
    let mut screen = Screen::on_stdout();
    if request.spec.approval != approval {
        // Try the decision as a dry run, so that the user is not asked to confirm a decision that
        // admission would reject.
        access::decide(&client, &request, approval, true).await?;
        let rows = access::rows(&request, is_approval);
        let lines = rows.iter().flat_map(Row::lines).chain([String::new()]);
        screen.print(&lines.map(Line::Plain).collect::<Vec<_>>())?;
        if confirmation == Confirmation::TypeRole {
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
