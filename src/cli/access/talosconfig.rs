//! `ichor talosconfig`: signs with the secrets bundle if the user may read it, and otherwise asks for an approval.

use super::IssueArgs;
use crate::actions::api::cluster::find_cluster;
use crate::actions::api::permission;
use crate::actions::credentials::access;
use crate::actions::credentials::{self, ClientConfig};
use crate::actions::etcd::offline::Offline;
use crate::actions::text::ichor_command;
use crate::actions::text::rows::visible;
use crate::cli::connect::{KubeArgs, dialer};
use crate::cli::follow::{Follower, Update, still_trying};
use crate::cli::offline::{OFFLINE, OfflineArgs};
use crate::cli::outcome::Outcome;
use crate::cli::output::resource_name;
use crate::cli::screen::{Label, Line, Screen};
use crate::runtime::{clock, duration, names};
use anyhow::Context as _;
use ichor_core::cluster::access::{endpoints, ready};
use ichor_crds::conditions::access as reason;
use ichor_crds::{AccessApproval, TalosAccessRequest, TalosRole};
use kube::{Client, ResourceExt as _};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Arguments of `ichor talosconfig`.
#[derive(Debug, clap::Args)]
pub struct TalosconfigArgs {
    #[command(flatten)]
    issue: IssueArgs,
    /// Role in the Talos API: os:reader, os:operator or os:admin [default: os:admin with the secrets bundle, os:reader in a request].
    #[arg(long, value_name = "ROLE", value_parser = role)]
    role: Option<TalosRole>,
    /// Why you need access, for the approver. Required if you may not read the secrets bundle.
    #[arg(long, value_name = "TEXT", conflicts_with = OFFLINE)]
    reason: Option<String>,
    /// Continue with this TalosAccessRequest, which you created on this computer.
    #[arg(
        long,
        value_name = "NAME",
        value_parser = names::object,
        conflicts_with_all = ["cluster", "duration", "role", "reason", OFFLINE]
    )]
    request: Option<String>,
    /// Time to wait for the approval.
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = duration::parse)]
    timeout: Duration,
    #[command(flatten)]
    offline: OfflineArgs,
    #[command(flatten)]
    kube: KubeArgs,
}

fn role(text: &str) -> Result<TalosRole, String> {
    let name = format!("os:{}", text.strip_prefix("os:").unwrap_or(text));
    let role = serde_json::from_value(name.into());
    role.map_err(|_| "must be os:reader, os:operator or os:admin".to_owned())
}

/// Makes a talosconfig.
pub async fn talosconfig(args: &TalosconfigArgs) -> anyhow::Result<Outcome> {
    let (issue, namespace) = (&args.issue, args.kube.namespace());
    let mut screen = Screen::new(issue.prints());
    if let Some(offline) = Box::pin(args.offline.read(issue.cluster.as_deref(), namespace)).await? {
        return Box::pin(from_files(args, offline, &mut screen)).await;
    }
    let client = args.kube.client().await?;
    if let Some(name) = &args.request {
        let request = access::find(&client, namespace, name).await?;
        return collect(args, &client, request, &mut screen).await;
    }
    let cluster = find_cluster(&client, namespace, issue.cluster.as_deref()).await?;
    let name = cluster.name_any();
    if let Some(bundle) = credentials::bundle(&client, &cluster).await? {
        let machines = credentials::control_planes(&client, &cluster).await?;
        let (role, now) = (args.role.unwrap_or(TalosRole::Admin), clock::now());
        let (ca, endpoints) = (bundle.os_ca(now)?, endpoints(machines.iter()));
        let config = ClientConfig::talos(ca, &name, endpoints, role, issue.life()?, now)?;
        if args.reason.is_some() {
            let role = role.as_str();
            let text = format!(
                "no request is created, because you may read the secrets bundle. The role is {role}"
            );
            screen.print(&[Line::step(Label::Warning, text)])?;
        }
        return issue.deliver(&config, None, &mut screen);
    }
    permission::require::<TalosAccessRequest>(&client, namespace, &["create"], None).await?;
    let reason = args.reason.as_deref().with_context(|| {
        format!(
            "you may not read the secrets bundle of cluster {name}, so another person must approve your access. \
             Say why you need it with --reason TEXT"
        )
    })?;
    let role = args.role.unwrap_or(TalosRole::Reader);
    let request = access::create(&client, &cluster, role, issue.duration, reason).await?;
    let (object, role, life) = (
        resource_name(&request),
        role.as_str(),
        &request.spec.duration,
    );
    let text = format!("{object}: {role} in cluster {name} for {life}");
    screen.print(&[Line::step(Label::Request, text)])?;
    collect(args, &client, request, &mut screen).await
}

/// Signs with the keys from files, unless a machine has others.
async fn from_files(
    args: &TalosconfigArgs,
    mut offline: Offline,
    screen: &mut Screen,
) -> anyhow::Result<Outcome> {
    offline.ask(None, &dialer()).await?;
    let warnings: Vec<_> = offline
        .warnings
        .iter()
        .map(|it| Line::step(Label::Warning, visible(it)))
        .collect();
    screen.print(&warnings)?;
    let (role, now) = (args.role.unwrap_or(TalosRole::Admin), clock::now());
    let (name, endpoints) = (
        offline.objects.cluster.name_any(),
        endpoints(offline.objects.machines.iter()),
    );
    let config = ClientConfig::talos(
        offline.bundle.os_ca(now)?,
        &name,
        endpoints,
        role,
        args.issue.life()?,
        now,
    )?;
    args.issue.deliver(&config, None, screen)
}

/// Waits for the certificate of a request, and writes the talosconfig. A signal needs no handler, because the key is saved.
async fn collect(
    args: &TalosconfigArgs,
    client: &Client,
    mut request: TalosAccessRequest,
    screen: &mut Screen,
) -> anyhow::Result<Outcome> {
    let key = access::read_key(&request)?;
    let (name, namespace) = (request.name_any(), args.kube.namespace());
    let file = args.issue.file.as_ref().map_or("", |_| " --file FILE");
    let resume = ichor_command(&format!("talosconfig --request {name}{file}"), namespace);
    let deadline = Instant::now() + args.timeout;
    let mut follower = Follower::new(client, &request);
    let mut shown = None;
    let refusal = loop {
        let is_pending = request.spec.approval == AccessApproval::Pending;
        let ready = ready(request.status.as_ref());
        let line = match ready.map(|it| (it.reason.as_str(), it.message.clone())) {
            Some((reason::ISSUED, _)) => {
                let config = access::talosconfig(&request, key)?;
                let written = args.issue.deliver(&config, None, screen);
                let again = format!("talosconfig --request {name} --file FILE");
                let again = ichor_command(&again, namespace);
                let outcome =
                    written.with_context(|| format!("the request stays valid ({again})"))?;
                access::forget_key(&request);
                return Ok(outcome);
            }
            Some((
                reason::DENIED | reason::EXPIRED | reason::APPROVAL_OUTDATED | reason::INVALID,
                why,
            )) => break why,
            _ if is_pending => {
                let approve = ichor_command(&format!("access approve {name}"), namespace);
                Line::step(
                    Label::Waiting,
                    format!("Ask another person to run: {approve}"),
                )
            }
            None | Some((reason::AWAITING_APPROVAL, _)) => {
                Line::step(Label::Wait, "decided; waiting for the controller")
            }
            Some((_, why)) => Line::step(Label::Wait, why),
        };
        if shown.as_ref() != Some(&line) {
            screen.print(std::slice::from_ref(&line))?;
        }
        if shown.replace(line).is_none() {
            let text = format!("You can stop this command, and continue later: {resume}");
            screen.print(&[Line::step(Label::Wait, text)])?;
        }
        let Ok(update) = timeout_at(deadline, follower.next()).await else {
            let text = format!("there is no certificate yet. To continue: {resume}");
            screen.print_last(&[Line::step(Label::Waiting, text)]);
            return Ok(if is_pending {
                Outcome::Waiting
            } else {
                Outcome::Continues
            });
        };
        match update? {
            Update::Changed(changed) => request = *changed,
            Update::Deleted => break "the request was deleted".to_owned(),
            Update::Unreachable(error) => screen.print(&[still_trying(error)])?,
        }
    };
    access::forget_key(&request);
    screen.print_last(&[Line::step(Label::Refused, refusal)]);
    Ok(Outcome::Failed)
}
