//! `ichor backup create` and `ichor backup now`: schedule snapshots of etcd, or request a snapshot
//! at once.

use crate::actions::api::cluster::find_cluster;
use crate::actions::api::object;
use crate::actions::config::validate::check_object;
use crate::actions::etcd::backup::{
    ChosenBucket, NewBackup, Url, find_backup_or_only, first_snapshot, request_snapshot,
    requested_snapshot,
};
use crate::actions::text::ichor_command;
use crate::cli::connect::KubeArgs;
use crate::cli::dry_run::DryRun;
use crate::cli::outcome::Outcome;
use crate::cli::output::{self, OutputFormat, resource_name};
use crate::cli::screen::{Label, Line, Screen};
use crate::runtime::{duration, file, names};
use anyhow::{Context as _, Result};
use ichor_core::common::time::format_duration;
use ichor_crds::{BackupRetention, Snapshot, TalosEtcdBackup};
use kube::ResourceExt as _;
use std::path::PathBuf;
use std::time::Duration;

/// Arguments of `ichor backup create`.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Example:
  ichor backup create nightly --to https://s3.example.com/backups/prod --credentials-secret backup-s3 --recipient age1...")]
pub struct CreateArgs {
    /// Name of the backup.
    #[arg(value_name = "NAME", value_parser = names::object)]
    name: String,
    /// Name of the cluster [default: the only one].
    #[arg(long, value_name = "NAME", value_parser = names::object, required_if_eq("dry_run", "client"))]
    cluster: Option<String>,
    /// URL of the S3 destination, as https://HOST/BUCKET/PREFIX [default prefix: the name of the backup].
    #[arg(
        long,
        value_name = "URL",
        required_unless_present = "claim",
        requires = "credentials_secret"
    )]
    to: Option<Url>,
    /// Secret with the keys accessKeyID and secretAccessKey.
    #[arg(long, value_name = "NAME", value_parser = names::object, conflicts_with = "claim")]
    credentials_secret: Option<String>,
    /// Region of the bucket [default: `$AWS_REGION`, or us-east-1].
    #[arg(long, value_name = "REGION", conflicts_with = "claim")]
    region: Option<String>,
    /// File with the CA of the service [default: the public CAs].
    #[arg(long, value_name = "FILE", conflicts_with = "claim")]
    ca_file: Option<PathBuf>,
    /// PersistentVolumeClaim to use instead of a bucket. The chart value backups.claims must list it.
    #[arg(long, value_name = "NAME", value_parser = names::object, conflicts_with = "to")]
    claim: Option<String>,
    /// Public key of the tool age, with which the snapshots are encrypted. May be repeated.
    #[arg(long, value_name = "KEY", required_unless_present = "no_encryption")]
    recipient: Vec<String>,
    /// Store the snapshots unencrypted, and without the secrets bundle.
    #[arg(long, conflicts_with = "recipient")]
    no_encryption: bool,
    /// Schedule in the five fields of cron, or another form of a CronJob, such as @daily.
    #[arg(long, value_name = "CRON", default_value = "0 3 * * *")]
    schedule: String,
    /// Time zone of the schedule, such as Europe/Berlin [default: UTC].
    #[arg(long, value_name = "ZONE")]
    time_zone: Option<String>,
    /// Number of snapshots that are always kept.
    #[arg(long, value_name = "NUMBER", default_value_t = 30, value_parser = clap::value_parser!(i32).range(1..=500))]
    keep: i32,
    /// Also keep all snapshots up to this age, such as 90d. The minimum is 1h.
    #[arg(long, value_name = "DURATION", value_parser = parse_max_age)]
    max_age: Option<Duration>,
    /// Only check and print the backup (client), or let the API server check it (server).
    #[arg(long, value_enum, value_name = "none|client|server", hide_possible_values = true, default_value_t = DryRun::None)]
    dry_run: DryRun,
    /// Print the backup as an object, for example for Git; all other output goes to standard error.
    #[arg(
        short,
        long,
        value_name = "json|yaml|name",
        hide_possible_values = true
    )]
    output: Option<OutputFormat>,
    #[command(flatten)]
    wait: WaitArgs,
}

/// Arguments of `ichor backup now`.
#[derive(Debug, clap::Args)]
pub struct NowArgs {
    /// Name of the backup, or of a cluster that has only one backup.
    #[arg(value_name = "NAME", value_parser = names::object)]
    name: String,
    #[command(flatten)]
    wait: WaitArgs,
}

#[derive(Debug, clap::Args)]
struct WaitArgs {
    /// Maximum time to wait for the snapshot. After it, the exit code is 4.
    #[arg(long, value_name = "DURATION", default_value = "30m", value_parser = duration::parse)]
    timeout: Duration,
    #[command(flatten)]
    kube: KubeArgs,
}

impl CreateArgs {
    /// Builds the TalosEtcdBackup that the flags describe.
    fn build_backup(&self, cluster: &str) -> Result<TalosEtcdBackup> {
        let ca_bundle = self
            .ca_file
            .as_deref()
            .map(|path| file::input(path, "CA"))
            .transpose()?;
        let has_private_key =
            |text: &String| text.contains("PRIVATE KEY") || text.contains("AGE-SECRET-KEY-");
        anyhow::ensure!(
            !ca_bundle.as_ref().is_some_and(has_private_key),
            "--ca-file has a private key, which would be stored in the object; give only the certificates"
        );
        let new_backup = NewBackup {
            cluster: cluster.to_owned(),
            bucket: self
                .to
                .clone()
                .zip(self.credentials_secret.clone())
                .map(|(url, secret)| ChosenBucket { url, secret }),
            region: crate::cli::snapshot_flags::region(self.region.as_deref()),
            ca_bundle,
            claim: self.claim.clone(),
            recipients: (!self.no_encryption).then(|| self.recipient.clone()),
            schedule: self.schedule.clone(),
            time_zone: self.time_zone.clone(),
            retention: BackupRetention {
                count: Some(self.keep),
                max_age: self.max_age.map(format_duration),
            },
        };
        new_backup
            .build(&self.name, self.wait.kube.namespace())
            .map_err(|why| anyhow::anyhow!("--recipient {why}"))
    }
}

/// Creates a TalosEtcdBackup, and waits for its first snapshot to show whether the backup works.
pub async fn create(args: &CreateArgs) -> Result<Outcome> {
    let kube = &args.wait.kube;
    let mut screen = Screen::on_stderr_if(args.output.is_some());
    let mut print_created = |backup: &TalosEtcdBackup| {
        if let Some(format) = args.output {
            return output::print(backup, format);
        }
        let text = format!("{} created{}", resource_name(backup), args.dry_run.suffix());
        Ok(screen.print(&[Line::step(Label::Request, text)])?)
    };
    if args.dry_run == DryRun::Client {
        let backup = args.build_backup(args.cluster.as_deref().unwrap_or_default())?;
        check_object(&backup).await?;
        print_created(&backup)?;
        return Ok(Outcome::Done);
    }
    let client = kube.client().await?;
    let cluster = find_cluster(&client, kube.namespace(), args.cluster.as_deref()).await?;
    let backup = object::create(
        &client,
        &args.build_backup(&cluster.name_any())?,
        args.dry_run == DryRun::Server,
    )
    .await?;
    print_created(&backup)?;
    if args.dry_run == DryRun::Server {
        return Ok(Outcome::Done);
    }
    let edit_command = format!(
        "kubectl edit talosetcdbackup {} -n {}",
        args.name,
        kube.namespace()
    );
    let taken = first_snapshot(&client, backup);
    await_snapshot(&args.name, taken, &args.wait, screen)
        .await
        .with_context(|| format!("the backup was created, but does not work yet ({edit_command})"))
}

/// Takes a snapshot for an existing backup, outside its schedule.
pub async fn now(args: &NowArgs) -> Result<Outcome> {
    let client = args.wait.kube.client().await?;
    let backup = find_backup_or_only(&client, args.wait.kube.namespace(), &args.name).await?;
    let requested = request_snapshot(&client, &backup).await?;
    let taken = async { requested_snapshot(&client, requested).await.map(Some) };
    await_snapshot(&backup.name_any(), taken, &args.wait, Screen::on_stdout()).await
}

/// Waits for the controller's snapshot until `--timeout` has passed, and prints the result.
async fn await_snapshot(
    backup: &str,
    taken: impl Future<Output = Result<Option<Snapshot>>>,
    args: &WaitArgs,
    mut screen: Screen,
) -> Result<Outcome> {
    let command = |verb| ichor_command(&format!("backup {verb} {backup}"), args.kube.namespace());
    screen.show_spinner("taking a snapshot");
    let taken = tokio::time::timeout(args.timeout, Box::pin(taken)).await;
    screen.clear_spinner();
    let Ok(taken) = taken else {
        screen.print_last(&[Line::step(
            Label::Wait,
            format!(
                "--timeout has passed, and the request stays. To see the result: {}",
                command("list")
            ),
        )]);
        return Ok(Outcome::Continues);
    };
    let result = match taken? {
        Some(snapshot) => format!("stored {}", snapshot.name),
        None => format!(
            "took no snapshot, because the destination already has one that may be of this cluster. If you need no restore from it, take a new one: {}",
            command("now")
        ),
    };
    screen.print(&[Line::step(Label::Done, result)])?;
    Ok(Outcome::Done)
}

/// Parses `--max-age`, and rounds it up, because the spec stores whole seconds.
fn parse_max_age(text: &str) -> Result<Duration, String> {
    let age = duration::parse(text)?;
    if age < Duration::from_hours(1) {
        return Err(
            "must be at least 1h. The unit m means minutes; for three months, write 90d".to_owned(),
        );
    }
    Ok(Duration::from_secs(
        age.as_secs() + u64::from(age.subsec_nanos() > 0),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        args: CreateArgs,
    }

    fn parse(flags: &str) -> CreateArgs {
        let line = format!(
            "create nightly --cluster prod --claim nfs --no-encryption --dry-run=client {flags}"
        );
        Command::parse_from(line.split(' ')).args
    }

    #[test]
    fn the_maximum_age_is_at_least_an_hour() {
        assert!(parse_max_age("3m").is_err_and(|why| why.contains("90d")));
        for (flag, want) in [("90m", "1h30m"), ("60m", "1h"), ("2h0.5s", "2h1s")] {
            let backup = parse(&format!("--max-age {flag}"))
                .build_backup("prod")
                .expect("a backup");
            let age = backup
                .spec
                .retention
                .and_then(|retention| retention.max_age);
            assert_eq!(age.as_deref(), Some(want));
        }
    }

    #[tokio::test]
    async fn a_client_side_dry_run_refuses_wrong_flags() {
        let error = create(&parse("--schedule 2am"))
            .await
            .expect_err("no schedule");
        assert!(error.to_string().contains("spec.schedule"), "{error}");
    }
}
