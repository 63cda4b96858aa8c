//! `ichor config render` and `ichor config diff` show the configurations of machines, with the rights of the user. They change nothing,
//! and `ichor config patch` makes one change at its end, so a signal ends them directly.

mod args;
mod bundle;
mod forecast;
mod migrate;
mod patch;
mod render;
mod validate;

pub use args::{ConfigCommand, patch_file};

use super::connect::dialer;
use super::errors;
use super::objects::{find_machine, remark};
use crate::actions::api::cluster::find_cluster;
use crate::actions::api::object::random_name;
use crate::actions::api::permission;
use crate::actions::config::{self, Access, ClusterObjects, ConfigError, PatchError, Preview};
use crate::actions::text::ichor_command;
use crate::runtime::{clock, file};
use anyhow::Context as _;
use args::{CommonArgs, DiffArgs};
use ichor_core::config::configuration::Objects;
use ichor_core::migration::TARGETS;
use ichor_crds::TalosConfigPatch;
use ichor_crds::text::escape_lines;
use ichor_machineconfig::{Config, DIFFERENCES_MAX};
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Runs the command. An error of `diff`, `validate` or `migrate` has its own exit code, because 1 means that they found something [scriptable-exit-codes].
pub fn main(command: &ConfigCommand) -> ExitCode {
    if command.ignores_context() {
        remark(
            "warning: --context selects a context of --talosconfig, and is ignored here. To select a cluster, use --kube-context",
        );
    }
    let (ended, failure) = match command {
        ConfigCommand::Render(args) => (super::block_on(render::render(args)), 1),
        ConfigCommand::Bundle(args) => (bundle::bundle(args), 1),
        ConfigCommand::Diff(args) => (super::block_on(diff(args)), 2),
        ConfigCommand::Validate(args) => (super::block_on(validate::validate(args)), 2),
        ConfigCommand::Migrate(args) => (super::block_on(migrate::migrate(args)), 2),
        ConfigCommand::Patch(args) => (super::block_on(patch::patch(args)).map(Into::into), 1),
    };
    ended.unwrap_or_else(|error| {
        errors::print(&error);
        let is_usage = matches!(error.downcast_ref(), Some(PatchError::UnknownFields(..)));
        ExitCode::from(if is_usage { 2 } else { failure })
    })
}

async fn diff(args: &DiffArgs) -> anyhow::Result<ExitCode> {
    if !args.objects.is_empty() {
        return Box::pin(forecast::forecast(args)).await;
    }
    anyhow::ensure!(
        args.against.is_empty() && args.output.is_none(),
        "--against and --output require --objects, without a machine, --cluster or --patch"
    );
    anyhow::ensure!(
        !args.common.patch.as_deref().is_some_and(Path::is_dir),
        "--patch takes a file; for a folder, use ichor config diff --objects FOLDER"
    );
    if let Some(contract) = &args.contract {
        let connect = &args.common.connect;
        let client = connect.client(args.common.kube_context.as_deref()).await?;
        let objects = read_cluster(&client, &connect.namespace, args.cluster.as_deref()).await?;
        if TARGETS.contains(&contract.as_str()) {
            remark(
                "note: this is the contract alone. ichor config migrate also converts the patches, and keeps the defaults that would need a reboot",
            );
        }
        return show(&objects.preview_contract(&objects.select(&args.machines)?, contract));
    }
    let common = &args.common;
    if let Some(name) = &args.name {
        let differs = Box::pin(compare(name, args.cluster.as_deref(), common)).await?;
        return Ok(ExitCode::from(u8::from(differs)));
    }
    let client = common
        .connect
        .client(common.kube_context.as_deref())
        .await?;
    require_patches(&client, common).await?;
    let cluster = super::scope::given_or_only_cluster(
        &client,
        &common.connect.namespace,
        args.cluster.as_deref(),
    )
    .await?;
    match &common.patch {
        Some(patch) => preview(args, &cluster, patch).await,
        None => Box::pin(compare_all(args, &cluster)).await,
    }
}

/// Compares each machine of a cluster. One that cannot be read does not keep the others from being shown.
async fn compare_all(args: &DiffArgs, cluster: &str) -> anyhow::Result<ExitCode> {
    let common = &args.common;
    let client = common
        .connect
        .client(common.kube_context.as_deref())
        .await?;
    let namespace = &common.connect.namespace;
    let cluster = find_cluster(&client, namespace, Some(cluster)).await?;
    let stored = config::read_cluster(&client, cluster).await?;
    // A Secret that cannot be read is an error of the machines that need it.
    let mut with_secrets = stored.clone();
    config::read_secrets(&client, namespace, &mut with_secrets.patches).await?;
    let mut code = 0;
    for machine in stored.select(&args.machines)? {
        let shown = machine.label();
        print(&escape_lines(&format!("{shown}:\n")))?;
        let comparison = async {
            let inputs =
                Inputs::of(client.clone(), with_secrets.as_read_for(&machine), common).await?;
            Box::pin(compare_inputs(inputs, &stored, common)).await
        };
        match Box::pin(comparison).await {
            Ok(false) => print("in sync\n")?,
            Ok(true) => code = code.max(1),
            Err(error) => {
                errors::print(&error);
                code = 2;
            }
        }
    }
    Ok(ExitCode::from(code))
}

/// Compares the configuration that a machine runs with the rendered one. Returns whether they differ.
async fn compare(machine: &str, cluster: Option<&str>, args: &CommonArgs) -> anyhow::Result<bool> {
    let inputs = read(machine, cluster, args).await?;
    let stored = config::read_cluster(&inputs.client, inputs.objects.cluster.clone()).await?;
    Box::pin(compare_inputs(inputs, &stored, args)).await
}

/// Does the work of [`compare`]. `stored` has the objects of the machine's cluster.
async fn compare_inputs(
    inputs: Inputs,
    stored: &ClusterObjects,
    args: &CommonArgs,
) -> anyhow::Result<bool> {
    let Inputs {
        objects,
        access,
        from_file,
        ..
    } = inputs;
    let current = read_current(&objects, &access).await?;
    let found = config::compare(&objects, &current, access.secrets.as_ref())?;
    // Before an adoption, such objects describe nothing of the machine, so nearly every setting differs.
    if !found.is_empty() && !objects.cluster.is_managed() && objects.patches.is_empty() {
        let name = objects.cluster.name_any();
        let adopt = ichor_command(
            &format!("adopt --cluster {name} --dry-run"),
            &args.connect.namespace,
        );
        print(&format!(
            "cluster {name} is only watched. To see what an adoption would store, with its talosconfig: {adopt}\n"
        ))?;
        return Ok(true);
    }
    if access.secrets.is_none() {
        remark("secrets are not compared, because --talosconfig is used");
    }
    let lines: String = found.iter().map(|it| it.to_string() + "\n").collect();
    print(&lines)?;
    if found.len() >= DIFFERENCES_MAX {
        remark("there may be more differences than are shown");
    }
    let verdict = stored.judge(&objects, &current)?;
    for note in verdict.notes() {
        remark(&escape_lines(&note));
    }
    if !from_file.is_empty() {
        let shown = [verdict.notes(), config::overrides(&objects, &from_file)].concat();
        Box::pin(warn_about_patches(args, &objects, from_file, &shown)).await?;
    }
    if let Some(refusal) = verdict.refusals.first() {
        anyhow::bail!("Ichor would not send this configuration: {refusal}");
    }
    Ok(!found.is_empty())
}

/// Prints the warnings that [`preview`] has for these patches on one machine, except those that are
/// already `shown`.
async fn warn_about_patches(
    args: &CommonArgs,
    objects: &Objects,
    mut patches: Vec<TalosConfigPatch>,
    shown: &[String],
) -> anyhow::Result<()> {
    let namespace = &args.connect.namespace;
    let client = args
        .connect
        .warning_client(args.kube_context.as_deref())
        .await?;
    for patch in &patches {
        let mut tested = patch.clone();
        tested.metadata.namespace = Some(namespace.clone());
        // A plain patch is named after the path of its file, which is no name for an object.
        if args.patch.as_deref() == Some(Path::new(&patch.name_any())) {
            tested.metadata.name = Some(random_name("diff-"));
        }
        // The comparison with a machine must also work for a user who may not write patches, and
        // while the webhook is down.
        if let Err(error) = config::test_patch(&client, &tested).await {
            let error = anyhow::Error::from(error);
            remark(&escape_lines(&format!(
                "warning: the dry run of the patch has failed, so warnings may be missing: {error:#}"
            )));
        }
    }
    // A missing Secret is no error here: `read` has required those that this machine needs.
    config::read_secrets(&client, namespace, &mut patches).await?;
    let cluster = read_cluster(&client, namespace, Some(&objects.cluster.name_any())).await?;
    let previews = cluster.preview(std::slice::from_ref(&objects.machine), &patches);
    for warning in previews.iter().flat_map(|preview| &preview.warnings) {
        if !shown.contains(warning) {
            remark(&escape_lines(&format!("warning: {warning}")));
        }
    }
    Ok(())
}

/// Shows what a patch would change on the machines of a cluster.
async fn preview(args: &DiffArgs, cluster: &str, patch: &Path) -> anyhow::Result<ExitCode> {
    let connect = &args.common.connect;
    let context = args.common.kube_context.as_deref();
    let client = connect.warning_client(context).await?;
    let text = file::input(patch, "patch")?;
    let objects = read_cluster(&client, &connect.namespace, Some(cluster)).await?;
    let machines = objects.select(&args.machines)?;
    let name = random_name("diff-");
    let patches = config::parse_patches(text, &name, cluster, &machines, &objects.patches);
    let mut patches = of_cluster(patches, patch, cluster)?;
    for (earlier, patch) in patches.iter_mut().enumerate() {
        patch.metadata.namespace = Some(connect.namespace.clone());
        match config::test_patch(&client, patch).await {
            // Admission does not see the earlier patches of the file, on which this one may build.
            Err(error) if earlier > 0 => {
                let error = anyhow::Error::from(error);
                remark(&escape_lines(&format!(
                    "without the other patches of the file: {error:#}"
                )));
            }
            tested => tested?,
        }
    }
    require_secrets(&client, &connect.namespace, &mut patches).await?;
    let previews = objects.preview(&machines, &patches);
    if previews.is_empty() {
        remark("the patch applies to none of these machines");
    }
    show(&previews)
}

/// Prints previews, and returns the exit code for them.
fn show(previews: &[Preview]) -> anyhow::Result<ExitCode> {
    let text: String = previews.iter().map(ToString::to_string).collect();
    print(&escape_lines(&text))?;
    let code = previews.iter().map(|preview| match &preview.result {
        Ok(differences) => u8::from(!differences.is_empty()),
        Err(_) => 2,
    });
    Ok(ExitCode::from(code.max().unwrap_or_default()))
}

/// Reads the objects of a cluster for a preview, without the patches whose Secrets cannot be read.
async fn read_cluster(
    client: &kube::Client,
    namespace: &str,
    name: Option<&str>,
) -> anyhow::Result<ClusterObjects> {
    let (objects, left_out) = config::read_for_preview(client, namespace, name).await?;
    for text in left_out {
        remark(&text);
    }
    Ok(objects)
}

/// Reads the texts of patches from their Secrets, and fails if one is missing.
async fn require_secrets(
    client: &kube::Client,
    namespace: &str,
    patches: &mut [TalosConfigPatch],
) -> Result<(), ConfigError> {
    let unread = config::read_secrets(client, namespace, patches).await?;
    unread.into_iter().next().map_or(Ok(()), Err)
}

/// What is needed to render the configuration of a machine, and to read the one that it runs.
struct Inputs {
    objects: Objects,
    access: Access,
    client: kube::Client,
    /// The patches of `--patch`. Those that apply to the machine are in `objects`, too.
    from_file: Vec<TalosConfigPatch>,
}

/// Reads the objects of the machine, and gets access to its cluster.
async fn read(machine: &str, cluster: Option<&str>, args: &CommonArgs) -> anyhow::Result<Inputs> {
    let is_piped = |path: &Option<PathBuf>| path.as_deref().is_some_and(file::is_standard_input);
    anyhow::ensure!(
        !(is_piped(&args.patch) && is_piped(&args.talosconfig)),
        "only one of --patch and --talosconfig can read standard input"
    );
    let client = args.connect.client(args.kube_context.as_deref()).await?;
    require_patches(&client, args).await?;
    let machine = find_machine(&client, &args.connect.namespace, cluster, machine).await?;
    let objects = config::read(&client, machine).await?;
    Inputs::of(client, objects, args).await
}

impl Inputs {
    /// Adds the patches of `--patch` to the objects of a machine, and gets access to its cluster.
    async fn of(
        client: kube::Client,
        mut objects: Objects,
        args: &CommonArgs,
    ) -> anyhow::Result<Self> {
        let from_file = match &args.patch {
            Some(path) => add_patches(&mut objects, path)?,
            None => Vec::new(),
        };
        require_secrets(&client, &args.connect.namespace, &mut objects.patches).await?;
        let access = match &args.talosconfig {
            Some(path) => {
                let text = file::input(path, "talosconfig")?;
                Access::with_talosconfig(&text, args.context.as_deref())
                    .with_context(|| format!("{} cannot be used", file::name(path)))?
            }
            None => Access::with_bundle(&client, &objects.cluster, clock::now()).await?,
        };
        Ok(Self {
            objects,
            access,
            client,
            from_file,
        })
    }
}

/// A viewer cannot read the patches. The role that can would not be enough without a talosconfig, so they learn the one that is.
async fn require_patches(client: &kube::Client, args: &CommonArgs) -> anyhow::Result<()> {
    let namespace = &args.connect.namespace;
    if args.talosconfig.is_none()
        && !permission::is_allowed::<TalosConfigPatch>(client, namespace, "list", None)
            .await
            .unwrap_or(true)
    {
        permission::require::<Secret>(client, namespace, &["get"], None).await?;
    }
    Ok(())
}

/// Adds the patches of a file to the objects of a machine, and returns them.
fn add_patches(objects: &mut Objects, path: &Path) -> anyhow::Result<Vec<TalosConfigPatch>> {
    let (name, cluster) = (path.display().to_string(), objects.cluster.name_any());
    let machines = std::slice::from_ref(&objects.machine);
    let text = file::input(path, "patch")?;
    let patches = config::parse_patches(text, &name, &cluster, machines, &objects.patches);
    let patches = of_cluster(patches, path, &cluster)?;
    anyhow::ensure!(
        config::replace_patches(objects, &patches),
        "the target of the TalosConfigPatch does not include the machine"
    );
    for warning in config::overrides(objects, &patches) {
        remark(&escape_lines(&warning));
    }
    Ok(patches)
}

/// Keeps the patches of a file that are for this cluster, and names the others.
fn of_cluster(
    parsed: Result<Vec<TalosConfigPatch>, PatchError>,
    path: &Path,
    cluster: &str,
) -> anyhow::Result<Vec<TalosConfigPatch>> {
    let mut patches = parsed.with_context(|| format!("{} cannot be used", file::name(path)))?;
    for other in patches.extract_if(.., |it| it.spec.cluster_ref.name != cluster) {
        let (name, cluster) = (other.name_any(), &other.spec.cluster_ref.name);
        let note =
            format!("TalosConfigPatch {name} is skipped, because it is for cluster {cluster}");
        remark(&escape_lines(&note));
    }
    Ok(patches)
}

/// Reads the configuration that the machine runs.
async fn read_current(objects: &Objects, access: &Access) -> Result<Config, ConfigError> {
    config::read_current(&objects.machine, &access.credential, &dialer()).await
}

fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

fn print(text: &str) -> anyhow::Result<()> {
    let mut output = std::io::stdout();
    let written = output.write_all(text.as_bytes());
    written.context("writing to standard output")
}
