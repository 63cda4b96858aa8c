//! `ichor backup restore`: replaces the etcd of a cluster with a snapshot.
//!
//! Usually the command starts an `etcdRestore` operation, which the controller carries out. With
//! `--from`, the command does the work itself, and needs no API server.

use super::source::SnapshotArgs;
use crate::actions::api::object::random_name;
use crate::actions::api::stored_secret::StoredSecret;
use crate::actions::cluster::init::InitError;
use crate::actions::etcd::backup::{Location, Recovery, RecoveryRequest, find_backup, try_restore};
use crate::actions::text::rows::{self, row, visible};
use crate::actions::view::plan::Plan;
use crate::cli::answers::Answers;
use crate::cli::connect::dialer;
use crate::cli::init::{self, MachineValue, parse_machine_fingerprint, parse_machine_value};
use crate::cli::machine::Dialogue;
use crate::cli::operation::{self, EXIT_CODES, StartArgs};
use crate::cli::outcome::Outcome;
use crate::cli::screen::{Label, Line, Screen};
use crate::runtime::{file, names};
use anyhow::{Result, ensure};
use ichor_core::MachineExt as _;
use ichor_core::backup::KEYS_UNCHECKED;
use ichor_crds::{AGE_IDENTITY_KEY, NodeAddress, TalosMachine, TalosOperationSpec};
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use std::path::PathBuf;

/// The description of the command in its help text.
pub const LONG_ABOUT: &str = "\
Replace the etcd of a cluster with a snapshot. Every change of a Kubernetes object since the snapshot is lost.

With the name of a backup, the command starts an operation, and the controller does the work.

With --from, the command does the restore itself, and needs no controller and no API server. Use --from to restore the cluster in \
which Ichor runs, or if that cluster is lost. A machine in maintenance mode can replace a lost control plane. If the \
command stops, run it again with the same flags, and it continues.";

/// The heading in the help text for the flags that only apply with `--from`.
const FROM_HEADING: &str = "With --from";

/// Arguments of `ichor backup restore`.
#[derive(Debug, clap::Args)]
#[command(after_long_help = EXIT_CODES)]
pub struct RestoreArgs {
    #[command(flatten)]
    snapshot: SnapshotArgs,
    /// Do not ask for the name of the cluster, unless the CA of a machine cannot be checked.
    #[arg(long)]
    yes: bool,
    /// Addresses of the control planes to restore, old or new [default: those in the TalosMachines that are stored with the snapshot].
    #[arg(long, value_name = "ADDRESS,...", value_delimiter = ',', conflicts_with = "name", help_heading = FROM_HEADING)]
    control_planes: Vec<NodeAddress>,
    /// Addresses of workers that have no TalosMachine, so that their kubelets are restarted, too.
    #[arg(long, value_name = "ADDRESS,...", value_delimiter = ',', conflicts_with = "name", help_heading = FROM_HEADING)]
    workers: Vec<NodeAddress>,
    /// File with the secrets bundle, if it is not stored with the snapshot.
    #[arg(long, value_name = "FILE", conflicts_with = "name", help_heading = FROM_HEADING)]
    bundle: Option<PathBuf>,
    /// File with Ichor's objects, instead of those that are stored with the snapshot. May be repeated.
    #[arg(long, value_name = "FILE", conflicts_with = "name", help_heading = FROM_HEADING)]
    objects: Vec<PathBuf>,
    /// Name of the cluster, if the objects include several TalosClusters.
    #[arg(long, value_name = "NAME", value_parser = names::object, conflicts_with = "name", help_heading = FROM_HEADING)]
    cluster: Option<String>,
    /// Disk of a new machine to install Talos on, by its serial number, WWID or path. Required if it has several.
    #[arg(long, value_name = "ADDRESS=DISK", value_parser = parse_machine_value, conflicts_with = "name", help_heading = FROM_HEADING)]
    disk: Vec<MachineValue>,
    /// Network link on which a new machine gets the static address of the lost machine. Required if the new machine has several links.
    #[arg(long, value_name = "ADDRESS=LINK", value_parser = parse_machine_value, conflicts_with = "name", help_heading = FROM_HEADING)]
    link: Vec<MachineValue>,
    /// The whole fingerprint from the console of a new machine, for scripts.
    #[arg(long, value_name = "ADDRESS=FINGERPRINT", value_parser = parse_machine_fingerprint, conflicts_with = "name", help_heading = FROM_HEADING)]
    fingerprint: Vec<MachineValue>,
    /// Folder in which the command saves its progress and a copy of the snapshot [default: ichor-restore].
    #[arg(long, value_name = "FOLDER", conflicts_with = "name", help_heading = FROM_HEADING)]
    state_dir: Option<PathBuf>,
    /// Run the step again that has failed in an earlier run.
    #[arg(long, conflicts_with = "name", help_heading = FROM_HEADING)]
    retry: bool,
    #[command(flatten)]
    start: StartArgs,
}

/// Runs the command.
pub async fn restore(args: &RestoreArgs) -> Result<Outcome> {
    match args.snapshot.source.location()? {
        Some(location) => Box::pin(restore_directly(args, location)).await,
        None => Box::pin(restore_by_operation(args)).await,
    }
}

/// Starts an `etcdRestore` operation. The key in `--identity` is stored in a Secret, so that the
/// controller can decrypt the snapshot.
async fn restore_by_operation(args: &RestoreArgs) -> Result<Outcome> {
    let kube = &args.start.watch.end.kube;
    let (identity, identities) = args.snapshot.read_identities()?;
    let client = kube.client().await?;
    let namespace = kube.namespace();
    let backup_name = args.snapshot.source.name.as_deref().unwrap_or_default();
    let backup = find_backup(&client, namespace, backup_name).await?;
    let secret_name = identity.as_ref().map(|_| random_name("restore-identity-"));
    let snapshot_name = args.snapshot.snapshot.as_deref();
    let mut plan = Plan::restore_from(&backup, snapshot_name, secret_name.as_deref())
        .map_err(anyhow::Error::msg)?
        .without_questions_if(args.yes);
    // `confirm` tries the operation as a dry run, and admission rejects a reference to a Secret
    // that does not exist. The Secret is only created after the confirmation, so the plan is
    // confirmed without the reference, and a copy of the operation keeps it.
    let mut operation_with_secret = plan.operation.clone();
    if let Some(restore) = &mut plan.operation.spec.etcd_restore {
        restore.identity_secret_ref = None;
    }
    let mut screen = Screen::on_stderr_if(args.start.watch.end.output.is_some());
    if let Some(warning) = try_restore(&client, &backup, snapshot_name, identities).await? {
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
    // The copy also needs what the user has just confirmed.
    operation_with_secret.spec = TalosOperationSpec {
        etcd_restore: operation_with_secret.spec.etcd_restore,
        ..plan.operation.spec.clone()
    };
    let Some(identity) = identity else {
        let created = operation::create(&client, &plan.operation, &mut screen).await?;
        return operation::go_on(&client, created, &args.start.watch, screen).await;
    };
    let mut secret = Secret {
        string_data: Some([(AGE_IDENTITY_KEY.to_owned(), identity)].into()),
        ..Secret::default()
    };
    secret.metadata.name = secret_name;
    secret.metadata.namespace = Some(namespace.to_owned());
    let mut identity_secret = StoredSecret::planned(&client, &secret, "identity");
    identity_secret.create(&secret).await?;
    let removal_hint = format!(
        "Secret {0} holds your identity. After the restore, delete it: kubectl delete secret {0} -n {namespace}",
        identity_secret.name
    );
    screen.print(&[Line::step(Label::Warning, removal_hint)])?;
    let created = operation::create(&client, &operation_with_secret, &mut screen).await?;
    // With the operation as its owner, the Secret is deleted together with the operation. A failure
    // is ignored, because the user already has the command that deletes the Secret.
    identity_secret.set_owner(&created).await.ok();
    let outcome = operation::go_on(&client, created, &args.start.watch, screen).await?;
    if outcome == Outcome::Done && args.start.watch.watch && identity_secret.delete().await.is_ok()
    {
        Screen::on_stderr_if(args.start.watch.end.output.is_some()).print(&[Line::step(
            Label::Done,
            format!("Secret {} was deleted", identity_secret.name),
        )])?;
    }
    Ok(outcome)
}

fn recovery_request(args: &RestoreArgs, location: Location) -> Result<RecoveryRequest> {
    let (_, identities) = args.snapshot.read_identities()?;
    Ok(RecoveryRequest {
        location,
        snapshot: args.snapshot.snapshot.clone(),
        identities,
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

/// Restores etcd from this computer, without a controller or an API server.
async fn restore_directly(args: &RestoreArgs, location: Location) -> Result<Outcome> {
    ensure!(
        args.start.watch.end.output.is_none(),
        "--from creates no object, so -o cannot be used"
    );
    let request = recovery_request(args, location)?;
    let mut dialogue = Dialogue {
        screen: Screen::on_stdout(),
        answers: Answers::new(),
    };
    dialogue
        .screen
        .show_spinner("verifying the snapshot, and reading the machines");
    let opened = Box::pin(Recovery::open(request, dialer())).await;
    dialogue.screen.clear_spinner();
    let mut recovery = opened?;

    let plan = plan_for_direct_restore(&recovery, args.yes);
    dialogue.screen.print(&operation::about(&plan))?;
    let mut warnings = Box::pin(recovery.data_loss()).await;
    warnings.extend_from_slice(&recovery.unchecked);
    warnings.extend_from_slice(&recovery.harms);
    if recovery.snapshot.encryption_keys().is_none() {
        warnings.push(KEYS_UNCHECKED.to_owned());
    }
    let warning_lines: Vec<_> = warnings
        .into_iter()
        .map(|warning| Line::step(Label::Warning, warning))
        .collect();
    dialogue.screen.print(&warning_lines)?;
    if args.start.dry_run {
        return Ok(Outcome::Done);
    }
    for candidate in &recovery.candidates {
        if let Some(outcome) =
            init::confirm_machine(&args.fingerprint, &args.disk, candidate, &mut dialogue).await?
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
    let recovered = Box::pin(recovery.run(&mut init::progress_printer(screen))).await;
    let (result, follow_up_commands) = match recovered {
        Ok(done) => done,
        Err(InitError::Failed(error)) => return Err(error),
        Err(InitError::TimedOut(text)) => {
            let text = format!("--timeout has passed: {text}. To continue, run the command again");
            screen.print_last(&[Line::step(Label::Wait, text)]);
            return Ok(Outcome::Continues);
        }
        Err(InitError::NeedsUser(text)) => {
            screen.print_last(&[Line::step(Label::Paused, text)]);
            return Ok(Outcome::Waiting);
        }
    };
    let mut lines = vec![Line::step(Label::Done, result)];
    if !follow_up_commands.is_empty() {
        lines.push(Line::Plain(
            "\nIchor's objects still describe the lost machines. When Ichor runs again:".to_owned(),
        ));
        lines.extend(
            follow_up_commands
                .iter()
                .map(|command| Line::Plain(format!("  {}", visible(command)))),
        );
    }
    screen.print(&lines)?;
    Ok(Outcome::Done)
}

/// Returns the plan that the user confirms before a restore with `--from`. `--yes` skips the
/// questions only if every check of the machines could be made.
fn plan_for_direct_restore(recovery: &Recovery, yes: bool) -> Plan {
    let (operation, cluster, machines) = recovery.objects();
    let (control_planes, workers): (Vec<_>, Vec<_>) = machines
        .iter()
        .partition(|machine| machine.is_control_plane());
    let wiped = control_planes
        .into_iter()
        .map(|machine| describe_control_plane(machine, recovery));
    let about_workers = match workers.len() {
        0 => {
            "none is known; list them in --workers, so that their kubelets are restarted".to_owned()
        }
        count => format!("{count}; their kubelets are restarted"),
    };
    let taken_at = recovery
        .snapshot
        .record
        .as_ref()
        .and_then(|record| record.snapshot.taken_at.as_ref())
        .map(|time| time.0);
    let mut plan = Plan::restore(operation.clone(), taken_at)
        .without_questions_if(yes && recovery.unchecked.is_empty());
    plan.rows = vec![
        row("endpoint", visible(&cluster.spec.endpoint)),
        rows::list("wiped", wiped),
        row("workers", about_workers),
    ];
    if recovery.has_begun {
        let text =
            "An earlier run has begun this restore, so etcd may be wiped. This one continues it.";
        plan.texts.push(text.to_owned());
    }
    plan
}

/// Returns the name and the address of a control plane, and marks a replacement for a lost machine.
fn describe_control_plane(machine: &TalosMachine, recovery: &Recovery) -> String {
    let is_new = recovery
        .candidates
        .iter()
        .any(|candidate| candidate.machine.name_any() == machine.name_any());
    visible(&format!(
        "{} at {}{}",
        machine.label(),
        machine.dial_endpoint().unwrap_or_default(),
        if is_new { " (new)" } else { "" }
    ))
}
