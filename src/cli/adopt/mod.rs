//! `ichor adopt`: puts a running cluster under Ichor's management.
//!
//! The command reads the machines, shows a plan, asks for a confirmation, and creates the objects.

mod args;
mod report;

pub use args::{AdoptArgs, LONG_ABOUT};

use crate::actions::api::error::bounded;
use crate::actions::api::gitops::manifest;
use crate::actions::api::permission;
use crate::actions::cluster::adopt::{self, AdoptError, Adoption, Kubernetes, Members, Request};
use crate::actions::config::Access;
use crate::actions::credentials::default_talosconfig;
use crate::actions::files::git_folder::documents;
use crate::actions::text::ichor_command;
use crate::cli::answers::Answers;
use crate::cli::connect::dialer;
use crate::cli::outcome::Outcome;
use crate::cli::screen::{Label, Line, Screen};
use crate::cli::{errors, output};
use crate::runtime::{api_server, clock, file};
use anyhow::Context as _;
use ichor_core::setup::adopt::{Cause, OwnFile, Plan};
use ichor_crds::{DriftPolicy, TalosCluster};
use ichor_talos::{Credential, PORT, Talosconfig};
use kube::{Api, Client};
use std::net::{IpAddr, SocketAddr};

/// The API server in which Ichor stores its objects.
struct ApiServer {
    client: Client,
    /// The root CAs of the API server, in DER.
    root_cas: Vec<Vec<u8>>,
}

/// Runs the command.
pub async fn run(args: &AdoptArgs) -> anyhow::Result<Outcome> {
    // If `--add-machine` cannot adopt the machine, the command prints the missing patch on standard
    // output, for a pipe to kubectl.
    let mut screen = Screen::on_stderr_if(args.add_machine.is_some());
    let server = connect(args, &mut screen).await?;
    let kubernetes = server.as_ref().map(|server| Kubernetes {
        client: &server.client,
        roots: &server.root_cas,
    });
    let client = server.as_ref().map(|server| &server.client);
    let (patch_files, unreadable_notes) = match &args.patches {
        Some(folder) => adopt::read_patches(folder)?,
        None => (Vec::new(), Vec::new()),
    };
    let request = build_request(args, client, patch_files).await?;
    screen.show_spinner("reading the machines");
    let adoption = Box::pin(adopt::plan(kubernetes, &dialer(), &request)).await;
    screen.clear_spinner();
    let mut adoption = adoption?;
    adoption.plan.notes.extend(unreadable_notes);
    if args.observe {
        set_warn_only(&mut adoption.plan)?;
    }
    if adoption.plan.machines.is_empty() {
        return report_unchanged(args, &adoption.plan, &mut screen);
    }
    screen.print(&report::describe_plan(&adoption))?;
    if let Some(folder) = &args.output_dir {
        let files = adopt::write_files(folder, &adoption)?;
        screen.print(&report::list_files(folder, &files))?;
        let errors = Box::pin(adopt::errors_in(&files, &adoption)).await?;
        anyhow::ensure!(
            errors.is_empty(),
            "the files are written, but admission would refuse them. Correct them before you commit:\n{}",
            errors.join("\n")
        );
        return Ok(outcome_of(&adoption.plan));
    }
    if let Some(client) = client
        && !args.dry_run
    {
        return Box::pin(confirm_and_write(args, client, adoption, &mut screen)).await;
    }
    let text = "this was a dry run; nothing was written";
    screen.print(&[Line::step(Label::Done, text)])?;
    Ok(outcome_of(&adoption.plan))
}

/// Sets `driftPolicy: warnOnly` for `--observe`, so that Ichor changes no machine's configuration.
/// Fails if Ichor already manages the cluster with another policy.
fn set_warn_only(plan: &mut Plan) -> anyhow::Result<()> {
    let policy = &mut plan.cluster.spec.drift_policy;
    anyhow::ensure!(
        plan.takes_over || *policy == Some(DriftPolicy::WarnOnly),
        "Ichor manages this cluster already, so --observe has no effect. Set spec.driftPolicy of the TalosCluster to warnOnly"
    );
    *policy = Some(DriftPolicy::WarnOnly);
    plan.notes.push(report::OBSERVE_NOTE.to_owned());
    Ok(())
}

/// Asks for a confirmation, creates the objects, and waits until the controller has compared the
/// machines with them.
async fn confirm_and_write(
    args: &AdoptArgs,
    client: &Client,
    adoption: Adoption,
    screen: &mut Screen,
) -> anyhow::Result<Outcome> {
    let name = &args.cluster;
    permission::require::<ichor_crds::TalosMachine>(
        client,
        &args.connect.namespace,
        &["create", "approve"],
        None,
    )
    .await?;
    // `--add-machine` needs no confirmation: the user has typed the address of the machine, and no
    // patches were derived for it.
    if !args.yes && args.add_machine.is_none() {
        let question = format!("Type {name} to let Ichor manage these machines: ");
        let wrong = "this is not the name of the cluster";
        let mut answers = Answers::new();
        let asked = answers.ask(screen, &question, wrong, |typed| typed == name);
        if let Some(outcome) = asked.await? {
            return Ok(outcome);
        }
    }
    screen.show_spinner("writing the objects");
    let written = Box::pin(adopt::write(client, adoption)).await;
    screen.clear_spinner();
    if written.is_err() {
        let text = "the adoption is not finished. No machine was changed; run the command again";
        screen.print_last(&[Line::step(Label::Failed, text)]);
    }
    let plan = written?;
    screen.show_spinner("waiting for the controller to compare the machines");
    let unmatched = Box::pin(adopt::wait_for_first_unconfirmed(client, &plan)).await;
    screen.clear_spinner();
    if let Some(machine) = unmatched {
        let text = format!(
            "the controller has not compared {} yet. Until ichor machine list shows it as ready, a patch needs an acceptance",
            machine.name
        );
        screen.print(&[Line::step(Label::Warning, text)])?;
    }
    screen.print(&report::describe_result(&plan))?;
    if args.add_machine.is_some() {
        for machine in &plan.machines {
            let object = documents([manifest(&machine.object)])?;
            let text = format!("\nIf the cluster is in Git, commit this object, too:\n{object}");
            screen.print(&[Line::Plain(text)])?;
        }
    }
    Ok(outcome_of(&plan))
}

/// Reports a plan that adopts no machine, because each machine is already adopted or is blocked.
fn report_unchanged(args: &AdoptArgs, plan: &Plan, screen: &mut Screen) -> anyhow::Result<Outcome> {
    screen.print(&report::describe_unchanged(
        plan,
        args.add_machine.is_some(),
    ))?;
    if let Some(folder) = &args.output_dir
        && !plan.known.is_empty()
    {
        let arguments = format!(
            "cluster export {} --for-git --out {}",
            args.cluster,
            folder.display()
        );
        let command = ichor_command(&arguments, &args.connect.namespace);
        screen.print(&[Line::Plain(format!(
            "To write its objects as files: {command}"
        ))])?;
    }
    for blocked in &plan.blocked {
        if let Cause::Undescribed {
            patch: Some(patch), ..
        } = &blocked.cause
        {
            let text = "\nThis patch has the settings. To create it, pipe it to kubectl apply -f -";
            screen.print(&[Line::Plain(text.to_owned())])?;
            output::write(&documents([patch])?)?;
        }
    }
    Ok(outcome_of(plan))
}

/// Returns `Done` if no machine is blocked, `Failed` if all are, and otherwise `Waiting`.
fn outcome_of(plan: &Plan) -> Outcome {
    if plan.blocked.is_empty() {
        Outcome::Done
    } else if plan.machines.is_empty() && plan.known.is_empty() {
        Outcome::Failed
    } else {
        Outcome::Waiting
    }
}

/// Connects to the API server, and checks that Ichor is installed.
///
/// `--dry-run` and `--output-dir` also work without an API server, except with `--add-machine`. In
/// that case a failure is only a warning, and the result is `None`.
async fn connect(args: &AdoptArgs, screen: &mut Screen) -> anyhow::Result<Option<ApiServer>> {
    let flags = &args.connect;
    let context = args.kube_context.as_deref();
    let connected = async {
        let config = api_server::config(flags.kubeconfig.as_deref(), context).await?;
        let client = flags.client(context).await?;
        adopt::check_installed(&client, &flags.namespace).await?;
        let root_cas = config.root_cert.unwrap_or_default();
        anyhow::Ok(ApiServer { client, root_cas })
    };
    let is_optional = args.add_machine.is_none() && (args.dry_run || args.output_dir.is_some());
    match connected.await {
        Err(error) if is_optional => {
            let why = errors::render(&error);
            let text = format!("the plan assumes that Ichor has no objects yet ({why})");
            screen.print(&[Line::step(Label::Warning, text)])?;
            Ok(None)
        }
        connected => connected.map(Some),
    }
}

/// Builds the request from the flags, which decide where the credential and the addresses of the
/// machines come from.
async fn build_request(
    args: &AdoptArgs,
    client: Option<&Client>,
    files: Vec<OwnFile>,
) -> anyhow::Result<Request> {
    let bundle = args
        .bundle
        .as_deref()
        .map(|path| file::input(path, "secrets bundle"))
        .transpose()?;
    let (credential, members) = match (args.add_machine, client, bundle.as_deref()) {
        (Some(address), Some(client), _) if args.talosconfig.is_none() => (
            credential_from_stored_bundle(args, client).await?,
            Members::Add(address),
        ),
        (None, _, Some(bundle)) if !reads_talosconfig_despite_bundle(args) => {
            credential_and_members_from_bundle(args, bundle)?
        }
        (_, _, bundle) => credential_and_members_from_talosconfig(args, bundle).await?,
    };
    Ok(Request {
        files,
        untested_talos: args.untested_talos.clone(),
        cluster: args.cluster.clone(),
        namespace: args.connect.namespace.clone(),
        credential,
        members,
        bundle,
        access: args.kubernetes_access.map(Into::into),
    })
}

/// Returns a credential from the stored secrets bundle of a cluster that Ichor already has.
async fn credential_from_stored_bundle(
    args: &AdoptArgs,
    client: &Client,
) -> anyhow::Result<Credential> {
    let clusters: Api<TalosCluster> = Api::namespaced(client.clone(), &args.connect.namespace);
    let cluster = bounded("reading the cluster", clusters.get_opt(&args.cluster))
        .await?
        .ok_or_else(|| AdoptError::NoCluster(args.cluster.clone()))?;
    let access = Access::with_bundle(client, &cluster, clock::now()).await?;
    Ok(access.credential)
}

/// Whether a talosconfig is read although `--bundle` is set. A talosconfig that the user has named
/// is always read. The default talosconfig is only read for its addresses, if `--nodes` is missing.
fn reads_talosconfig_despite_bundle(args: &AdoptArgs) -> bool {
    let is_named = args.talosconfig.is_some() || args.context.is_some();
    is_named || (args.nodes.is_empty() && default_talosconfig().is_ok_and(|path| path.exists()))
}

/// Creates a credential from the secrets bundle. The search for machines starts at `--nodes`.
fn credential_and_members_from_bundle(
    args: &AdoptArgs,
    bundle: &str,
) -> anyhow::Result<(Credential, Members)> {
    anyhow::ensure!(
        !args.nodes.is_empty(),
        "there is no talosconfig with addresses; name a control plane with --nodes"
    );
    let credential = adopt::credential_from_bundle(bundle, clock::now())?;
    let members = Members::Find {
        endpoints: Vec::new(),
        nodes: args.nodes.clone(),
    };
    Ok((credential, members))
}

/// Takes the credential from the talosconfig, or from `bundle` if the talosconfig has expired. The
/// search for machines starts at `--nodes`, or else at the addresses in the talosconfig.
async fn credential_and_members_from_talosconfig(
    args: &AdoptArgs,
    bundle: Option<&str>,
) -> anyhow::Result<(Credential, Members)> {
    let path = match &args.talosconfig {
        Some(path) => path.clone(),
        None => default_talosconfig()?,
    };
    let unusable = || format!("{} cannot be used", file::name(&path));
    let talosconfig =
        Talosconfig::parse(&file::input(&path, "talosconfig")?).with_context(unusable)?;
    let context = args.context.as_deref();
    let credential = talosconfig.context(context).with_context(unusable)?;
    let credential =
        adopt::renew_if_expired(credential, bundle, clock::now()).with_context(unusable)?;
    if let Some(address) = args.add_machine {
        return Ok((credential, Members::Add(address)));
    }
    let mut endpoints = Vec::new();
    if args.nodes.is_empty() {
        let hosts = [talosconfig.endpoints(context)?, talosconfig.nodes(context)?];
        for host in hosts.concat() {
            endpoints.extend(resolve_host(&host).await?);
        }
    }
    let nodes = args.nodes.clone();
    Ok((credential, Members::Find { endpoints, nodes }))
}

/// Returns the addresses of a host in a talosconfig. A port in `host` is ignored
/// [dial-only-port-50000].
async fn resolve_host(host: &str) -> anyhow::Result<Vec<IpAddr>> {
    let address = host.parse::<SocketAddr>().map(|socket| socket.ip());
    if let Ok(address) = address.or_else(|_| host.parse()) {
        return Ok(vec![address]);
    }
    let name = host.split(':').next().unwrap_or(host);
    let found = tokio::net::lookup_host((name, PORT))
        .await
        .with_context(|| {
            format!("{host} in the talosconfig has no address; name a control plane with --nodes")
        })?;
    Ok(found.map(|socket| socket.ip()).collect())
}
