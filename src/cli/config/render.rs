//! `ichor config render`: renders the configuration of a machine, from objects in the API server or
//! in files.

use super::args::{Format, RenderArgs};
use super::{Inputs, add_patches, print, read, read_current};
use crate::actions::config;
use crate::actions::credentials::write_private;
use crate::actions::etcd::offline::Offline;
use crate::actions::machine::inspection::role_name;
use crate::cli::connect::dialer;
use crate::cli::objects::remark;
use crate::runtime::{file, git};
use anyhow::{Context as _, Result, ensure};
use ichor_core::common::text::listed;
use ichor_core::config::configuration::Objects;
use ichor_core::config::encryption::secrets_for_joining;
use ichor_crds::TalosMachine;
use ichor_crds::text::escape_lines;
use ichor_machineconfig::{Config, Secrets};
use std::borrow::Cow;
use std::path::Path;
use std::process::ExitCode;

/// Runs the command.
pub(super) async fn render(args: &RenderArgs) -> Result<ExitCode> {
    let offline = args
        .offline
        .read(args.cluster.as_deref(), &args.common.connect.namespace);
    match Box::pin(offline).await? {
        Some(offline) => Box::pin(render_from_files(args, offline)).await?,
        None => Box::pin(render_from_api_server(args)).await?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn render_from_api_server(args: &RenderArgs) -> Result<()> {
    let Inputs {
        objects,
        access,
        client,
        ..
    } = read(&args.name, args.cluster.as_deref(), &args.common).await?;
    let secrets = access.secrets.as_ref();
    let current = match read_current(&objects, &access).await {
        // A user without the secrets bundle has only a talosconfig. Reading the machine's
        // configuration with it proves that the user may see the configuration.
        Err(error) if secrets.is_none() => return Err(error.into()),
        result => result.map_err(|error| error.to_string()),
    };
    if let Some(defect) = &access.defect {
        remark(&format!(
            "Ichor installs no machine with these secrets: {defect}"
        ));
    }
    let current = current.as_ref().map_err(String::clone);
    // Without the running configuration, only the status shows which Secrets the API server must be able to read.
    let secrets = secrets.map(|secrets| match current {
        Ok(_) => Cow::Borrowed(secrets),
        Err(_) => secrets_for_joining(secrets, std::iter::once(&objects.machine)),
    });
    if let Some(secrets) = secrets.as_deref()
        && args.show_secrets
        && current.is_err()
    {
        Box::pin(config::refuse_failed_change(&client, &objects, secrets)).await?;
    }
    render_and_output(args, &objects, current, secrets.as_deref())?;
    Ok(())
}

async fn render_from_files(args: &RenderArgs, mut offline: Offline) -> Result<()> {
    let selected = offline.objects.select(std::slice::from_ref(&args.name));
    let Ok([machine]) = selected.as_deref() else {
        let lines: Vec<_> = offline
            .objects
            .machines
            .iter()
            .map(describe_candidate)
            .collect();
        anyhow::bail!(
            "{} does not name exactly one approved TalosMachine of the objects. Pass one of these names or addresses:\n{}",
            args.name,
            escape_lines(&lines.join("\n"))
        );
    };
    let machine = machine.clone();
    let answers = offline
        .read_running_configs(Some(&machine), &dialer())
        .await?;
    let mut objects = offline.objects_of(&machine, &answers);
    for warning in &offline.warnings {
        remark(&escape_lines(&format!("Warning: {warning}")));
    }
    if let Some(path) = &args.common.patch {
        add_patches(&mut objects, path)?;
    }
    offline.require_texts(&objects)?;
    let rendered = render_and_output(
        args,
        &objects,
        answers.config_of(&machine),
        Some(&offline.secrets),
    )?;
    // Compare the result with the running configuration. If the files lack a patch, this is the
    // user's only chance to notice before applying the result.
    if let Ok(current) = answers.config_of(&machine) {
        let paths: Vec<_> = objects
            .concealed()
            .diff(current, &rendered)
            .into_iter()
            .map(|change| change.path)
            .collect();
        let note = if paths.is_empty() {
            "the machine runs this configuration".to_owned()
        } else {
            format!(
                "this differs from what the machine runs in {}",
                listed(&paths)
            )
        };
        remark(&escape_lines(&note));
    }
    Ok(())
}

/// Describes a machine in a list to choose from. The role and the address help to recognise a
/// machine that has no host name in its spec, and is therefore listed by its UUID.
fn describe_candidate(machine: &TalosMachine) -> String {
    let role = machine.spec.role.map_or("no role", role_name);
    let address = machine.dial_endpoint().unwrap_or("no address");
    format!("  {} ({role}, {address})", machine.label())
}

/// Renders the configuration, and prints it or writes it to `--file`. `current` is the
/// configuration that the machine runs, or the reason why it could not be read.
fn render_and_output(
    args: &RenderArgs,
    objects: &Objects,
    current: Result<&Config, String>,
    secrets: Option<&Secrets>,
) -> Result<Config> {
    if let Err(why) = &current {
        let note = format!(
            "no configuration was read from the machine, so the versions and the installer image come from its Kubernetes objects: {why}"
        );
        remark(&escape_lines(&note));
    }
    let current = current.ok();
    let config = config::render(objects, current, secrets)?;
    // A machine that cannot be read may be new, and the configuration that installs a machine has
    // to pass more checks. A failure is only a warning, because the machine may also just be down.
    if current.is_none()
        && let Some(Err(error)) = secrets.map(|secrets| objects.render_first(secrets))
    {
        let note = format!("Ichor would not send this as a first configuration: {error}");
        remark(&escape_lines(&note));
    }
    let text = match args.output {
        Format::Yaml if args.show_secrets => config.to_yaml(),
        Format::Yaml => config::redacted(&config, objects, current)?,
    };
    match args.file.as_deref() {
        Some(path) if !file::is_standard_input(path) => {
            write_configuration(path, &text, args.show_secrets)?;
        }
        _ => print(&text)?,
    }
    Ok(config)
}

/// Writes the configuration to a file. An existing file is only replaced if it is empty or a
/// machine configuration, because any other file might be the last copy of the cluster's keys.
fn write_configuration(path: &Path, text: &str, has_keys: bool) -> Result<()> {
    let failed = || format!("writing {}", path.display());
    let is_configuration = |old: &str| {
        let has_machine_type = |config: Config| {
            config
                .documents()
                .iter()
                .any(|document| document.value()["machine"]["type"].is_string())
        };
        old.is_empty() || Config::parse(old).is_ok_and(has_machine_type)
    };
    if path.try_exists().with_context(failed)? {
        ensure!(
            path.is_file() && is_configuration(&file::read(path).with_context(failed)?),
            "{} exists, and is not a machine configuration; name another file with --file",
            path.display()
        );
    }
    if has_keys {
        git::keep_out(path)?;
    }
    write_private(path, text).with_context(failed)
}
