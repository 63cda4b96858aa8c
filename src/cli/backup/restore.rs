//! `ichor backup restore`: starts an `etcdRestore`, or with `--from` does its work on this computer.

use super::source::SnapshotArgs;
use crate::actions::api::object::random_name;
use crate::actions::api::stored_secret::StoredSecret;
use crate::actions::cluster::init::InitError;
use crate::actions::etcd::backup::{Location, Recovery, RecoveryRequest, find_backup, try_restore};
use crate::actions::text::rows::{self, row, visible};
use crate::actions::view::plan::Plan;
use crate::cli::answers::Answers;
use crate::cli::connect::dialer;
use crate::cli::init::{self, Assigned, assigned, assigned_fingerprint};
use crate::cli::machine::Dialogue;
use crate::cli::operation::{self, EXIT_CODES, StartArgs};
use crate::cli::outcome::Outcome;
use crate::cli::screen::{Label, Line, Screen};
use crate::runtime::{file, names};
use anyhow::{Result, ensure};
use ichor_core::backup::KEYS_UNCHECKED;
use ichor_crds::{AGE_IDENTITY_KEY, MachineRole, NodeAddress};
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use std::path::PathBuf;

pub const LONG_ABOUT: &str = "\
Replace the etcd of a cluster with a snapshot. Every change of a Kubernetes object since the snapshot is lost.

With the name of a backup, the command starts an operation, and the controller does the work.

With --from, this computer does it, without a controller or an API server. Use that for the cluster in which Ichor
runs, and when that cluster is lost. A machine in maintenance mode takes the place of a lost control plane. If the
command stops, run it again with the same flags, and it continues.";

const DIRECT: &str = "With --from";

/// Arguments of `ichor backup restore`.
#[derive(Debug, clap::Args)]
#[command(after_long_help = EXIT_CODES)]
pub struct RestoreArgs {
    #[command(flatten)]
    snapshot: SnapshotArgs,
    /// Do not ask for the name of the cluster, unless the CA of a machine cannot be checked.
    #[arg(long)]
    yes: bool,
    /// Addresses of the control planes to restore, old or new [default: those in the objects].
    #[arg(long, value_name = "ADDRESS,...", value_delimiter = ',', conflicts_with = "name", help_heading = DIRECT)]
    control_planes: Vec<NodeAddress>,
    /// Addresses of workers that are not in the objects, to restart their kubelets.
    #[arg(long, value_name = "ADDRESS,...", value_delimiter = ',', conflicts_with = "name", help_heading = DIRECT)]
    workers: Vec<NodeAddress>,
    /// File with the secrets bundle, if it is not stored with the snapshot.
    #[arg(long, value_name = "FILE", conflicts_with = "name", help_heading = DIRECT)]
    bundle: Option<PathBuf>,
    /// File with Ichor's objects, instead of those that are stored with the snapshot. May be repeated.
    #[arg(long, value_name = "FILE", conflicts_with = "name", help_heading = DIRECT)]
    objects: Vec<PathBuf>,
    /// Name of the cluster, if the objects have several.
    #[arg(long, value_name = "NAME", value_parser = names::object, conflicts_with = "name", help_heading = DIRECT)]
    cluster: Option<String>,
    /// Disk of a new machine to install Talos on, by its serial number, WWID or path. Required if it has several.
    #[arg(long, value_name = "ADDRESS=DISK", value_parser = assigned, conflicts_with = "name", help_heading = DIRECT)]
    disk: Vec<Assigned>,
    /// Link of a new machine for the static address of the lost one. Required if it has several.
    #[arg(long, value_name = "ADDRESS=LINK", value_parser = assigned, conflicts_with = "name", help_heading = DIRECT)]
    link: Vec<Assigned>,
    /// The whole fingerprint from the console of a new machine, for scripts.
    #[arg(long, value_name = "ADDRESS=FINGERPRINT", value_parser = assigned_fingerprint, conflicts_with = "name", help_heading = DIRECT)]
    fingerprint: Vec<Assigned>,
    /// Folder for the progress and a copy of the snapshot [default: ichor-restore].
    #[arg(long, value_name = "FOLDER", conflicts_with = "name", help_heading = DIRECT)]
    state_dir: Option<PathBuf>,
    /// Run the step again that has failed in an earlier run.
    #[arg(long, conflicts_with = "name", help_heading = DIRECT)]
    retry: bool,
    #[command(flatten)]
    start: StartArgs,
}

/// Runs the command.
pub async fn restore(args: &RestoreArgs) -> Result<Outcome> {
    match args.snapshot.source.location()? {
        Some(location) => Box::pin(directly(args, location)).await,
        None => Box::pin(by_operation(args)).await,
    }
}

async fn by_operation(args: &RestoreArgs) -> Result<Outcome> {
    let (kube, (identity, identities)) = (&args.start.watch.end.kube, args.snapshot.identities()?);
    let (client, namespace) = (kube.client().await?, kube.namespace());
    let backup = find_backup(
        &client,
        namespace,
        args.snapshot.source.name.as_deref().unwrap_or_default(),
    )
    .await?;
    let secret_name = identity.as_ref().map(|_| random_name("restore-identity-"));
    let plan = Plan::restore_from(
        &backup,
        args.snapshot.snapshot.as_deref(),
        secret_name.as_deref(),
    );
    let mut plan = plan.map_err(anyhow::Error::msg)?.unless(args.yes);
    // Admission wants the Secret, which is created only after the confirmation.
    let mut wanted = plan.operation.clone();
    plan.operation
        .spec
        .etcd_restore
        .iter_mut()
        .for_each(|it| it.identity_secret_ref = None);
    let mut screen = Screen::new(args.start.watch.end.output.is_some());
    let named = args.snapshot.snapshot.as_deref();
    if let Some(warning) = try_restore(&client, &backup, named, identities).await? {
        screen.print(&[Line::step(Label::Warning, warning)])?;
    }
    if let Some(outcome) = Box::pin(operation::confirm(
        &client,
        &mut plan,
        &args.start,
        &mut screen,
    ))
    .await?
    {
        return Ok(outcome);
    }
    wanted
        .spec
        .confirm_data_loss
        .clone_from(&plan.operation.spec.confirm_data_loss);
    let Some(identity) = identity else {
        let created = operation::create(&client, &plan.operation, &mut screen).await?;
        return operation::go_on(&client, created, &args.start.watch, screen).await;
    };
    let mut secret = Secret {
        string_data: Some([(AGE_IDENTITY_KEY.to_owned(), identity)].into()),
        ..Secret::default()
    };
    (secret.metadata.name, secret.metadata.namespace) = (secret_name, Some(namespace.to_owned()));
    let mut stored = StoredSecret::planned(&client, &secret, "identity");
    stored.create(&secret).await?;
    let removal = format!(
        "Secret {0} holds your identity. After the restore, delete it: kubectl delete secret {0} -n {namespace}",
        stored.name
    );
    screen.print(&[Line::step(Label::Warning, removal)])?;
    let created = operation::create(&client, &wanted, &mut screen).await?;
    // The printed command deletes it in any case.
    stored.set_owner(&created).await.ok();
    let outcome = operation::go_on(&client, created, &args.start.watch, screen).await?;
    if outcome == Outcome::Done && args.start.watch.watch && stored.delete().await.is_ok() {
        Screen::new(args.start.watch.end.output.is_some()).print(&[Line::step(
            Label::Done,
            format!("Secret {} was deleted", stored.name),
        )])?;
    }
    Ok(outcome)
}

fn request(args: &RestoreArgs, location: Location) -> Result<RecoveryRequest> {
    Ok(RecoveryRequest {
        location,
        snapshot: args.snapshot.snapshot.clone(),
        identities: args.snapshot.identities()?.1,
        objects: args
            .objects
            .iter()
            .map(|path| file::input(path, "objects"))
            .collect::<Result<_>>()?,
        bundle: args
            .bundle
            .as_deref()
            .map(|path| file::input(path, "secrets bundle"))
            .transpose()?,
        cluster: args.cluster.clone(),
        control_planes: args.control_planes.clone(),
        workers: args.workers.clone(),
        disks: args.disk.clone(),
        links: args.link.clone(),
        folder: args
            .state_dir
            .clone()
            .unwrap_or_else(|| "ichor-restore".into()),
        retry: args.retry,
        timeout: args.start.watch.end.timeout,
    })
}

async fn directly(args: &RestoreArgs, location: Location) -> Result<Outcome> {
    ensure!(
        args.start.watch.end.output.is_none(),
        "--from creates no object, so -o cannot be used"
    );
    let request = request(args, location)?;
    let mut dialogue = Dialogue {
        screen: Screen::new(false),
        answers: Answers::new(),
    };
    dialogue
        .screen
        .show_spinner("verifying the snapshot, and reading the machines");
    let opened = Box::pin(Recovery::open(request, dialer())).await;
    dialogue.screen.clear_spinner();
    let mut recovery = opened?;

    let (operation, cluster, machines) = recovery.objects();
    let (control_planes, workers): (Vec<_>, Vec<_>) = machines
        .iter()
        .partition(|it| it.spec.role == Some(MachineRole::ControlPlane));
    let control_planes = control_planes.into_iter().map(|it| {
        let is_new = recovery
            .candidates
            .iter()
            .any(|new| new.machine.name_any() == it.name_any());
        visible(&format!(
            "{} at {}{}",
            it.label(),
            it.dial_endpoint().unwrap_or_default(),
            if is_new { " (new)" } else { "" }
        ))
    });
    let mut plan = Plan::restore(
        operation.clone(),
        recovery
            .snapshot
            .record
            .as_ref()
            .and_then(|it| Some(it.snapshot.taken_at.as_ref()?.0)),
    )
    .unless(args.yes && recovery.unchecked.is_empty());
    plan.rows = vec![
        row("endpoint", visible(&cluster.spec.endpoint)),
        rows::list("wiped", control_planes),
        row(
            "workers",
            match workers.len() {
                0 => "none is known; list them in --workers, so that their kubelets are restarted"
                    .to_owned(),
                count => format!("{count}; their kubelets are restarted"),
            },
        ),
    ];
    plan.texts.extend(recovery.has_begun.then(|| {
        "An earlier run has begun this restore, so etcd may be wiped. This one continues it."
            .to_owned()
    }));
    dialogue.screen.print(&operation::about(&plan))?;
    let loss = Box::pin(recovery.data_loss()).await;
    let warnings: Vec<_> = loss
        .into_iter()
        .chain(recovery.unchecked.clone())
        .chain(
            recovery
                .snapshot
                .keys()
                .is_none()
                .then(|| KEYS_UNCHECKED.to_owned()),
        )
        .map(|it| Line::step(Label::Warning, it))
        .collect();
    dialogue.screen.print(&warnings)?;
    if args.start.dry_run {
        return Ok(Outcome::Done);
    }
    for candidate in &recovery.candidates {
        if let Some(outcome) =
            init::confirm((&args.fingerprint, &args.disk), candidate, &mut dialogue).await?
        {
            return Ok(outcome);
        }
    }
    let screen = &mut dialogue.screen;
    if let Some(outcome) = operation::ask(&plan, &mut dialogue.answers, screen).await? {
        return Ok(outcome);
    }
    screen.print(&[Line::Plain(
        "If this command stops, run it again: etcd may be wiped by then.".to_owned(),
    )])?;
    let ended = Box::pin(recovery.run(&mut init::reporter(screen))).await;
    let (result, commands) = match ended {
        Ok(done) => done,
        Err(InitError::Failed(error)) => return Err(error),
        Err(InitError::Late(text)) => {
            let text = format!("--timeout has passed: {text}. To continue, run the command again");
            screen.print_last(&[Line::step(Label::Wait, text)]);
            return Ok(Outcome::Continues);
        }
        Err(halt) => {
            screen.print_last(&[Line::step(Label::Paused, halt.to_string())]);
            return Ok(Outcome::Waiting);
        }
    };
    let mut lines = vec![Line::step(Label::Done, result)];
    if !commands.is_empty() {
        lines.push(Line::Plain(
            "\nIchor's objects still describe the lost machines. When Ichor runs again:".to_owned(),
        ));
        lines.extend(
            commands
                .iter()
                .map(|it| Line::Plain(format!("  {}", visible(it)))),
        );
    }
    screen.print(&lines)?;
    Ok(Outcome::Done)
}
