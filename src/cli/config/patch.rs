//! `ichor config patch`: shows what a plain Talos patch would change, and then stores the patch as
//! a TalosConfigPatch.

use super::args::PatchArgs;
use super::read_cluster;
use crate::actions::api::error::bounded;
use crate::actions::config::{self, ClusterObjects, Wanted};
use crate::actions::text::ichor_command;
use crate::cli::answers::Answers;
use crate::cli::outcome::Outcome;
use crate::cli::screen::{Label, Line, Screen};
use crate::cli::status;
use crate::cli::watch::{Options, Target};
use crate::runtime::{encode, file};
use anyhow::Context as _;
use ichor_core::config::credential::Credential;
use ichor_crds::{TalosCluster, TalosConfigPatch};
use kube::{Api, Client, ResourceExt as _};
use serde_saphyr::SerializerOptions;

/// Runs the command.
pub async fn patch(args: &PatchArgs) -> anyhow::Result<Outcome> {
    let name = &args.name;
    let namespace = args.kube.namespace();
    let needs_confirmation = !(args.yes || args.print);
    anyhow::ensure!(
        !(needs_confirmation && file::is_standard_input(&args.file)),
        "standard input has the patch, so it cannot have the answer; add --yes or --print"
    );
    let text = file::input(&args.file, "patch")?;
    anyhow::ensure!(!text.is_empty(), "{} is empty", file::name(&args.file));
    if args.print
        && let Some(found) = Credential::first_in(&text)
    {
        anyhow::bail!(
            "the patch has {found}, so it is not printed for Git. Store it without --print, and ichor cluster export --for-git then writes the patch and its Secret. Or replace the credential with a ${{VARIABLE}} that Flux substitutes"
        );
    }
    let client = args.kube.client().await?;
    let patches: Api<TalosConfigPatch> = Api::namespaced(client.clone(), namespace);
    let existing = bounded("reading the patch", patches.get_opt(name)).await?;
    let cluster_of_existing = existing
        .as_ref()
        .map(|existing| &existing.spec.cluster_ref.name);
    let cluster = args
        .cluster
        .as_ref()
        .or(cluster_of_existing)
        .map(String::as_str);
    let objects = read_cluster(&client, namespace, cluster).await?;
    let wanted = Wanted {
        name: name.clone(),
        cluster: objects.cluster.name_any(),
        target: objects.target(args.role, &args.machines)?,
        priority: args.priority,
        text,
    };
    let mut patch = wanted.object(existing.as_ref())?;
    patch.metadata.namespace = Some(namespace.to_owned());
    config::test_patch(&client, &patch).await?;
    if args.print
        && let Some(secret) = existing
            .as_ref()
            .and_then(|old| old.spec.secret_ref.as_ref())
    {
        anyhow::bail!(
            "TalosConfigPatch {name} takes its text from Secret {}, so the text is not printed for Git; edit the Secret, or use another name",
            secret.name
        );
    }
    let placed = Box::pin(config::place(
        &client,
        patch,
        existing.as_ref(),
        &objects.cluster,
    ))
    .await?;

    let mut screen = Screen::on_stderr_if(args.print);
    let all_machines_render = print_preview(&mut screen, &objects, &placed.with_text)?;
    if !all_machines_render {
        let text = "some machines would get no configuration; nothing was changed";
        screen.print(&[Line::step(Label::Refused, text)])?;
        return Ok(Outcome::Failed);
    }
    if args.print {
        let yaml = encode::yaml(&placed.object(), SerializerOptions::default())
            .context("writing the object")?;
        return super::print(&yaml).map(|()| Outcome::Done);
    }
    if let Some(remark) = placed.remark() {
        screen.print(&[Line::Plain(remark)])?;
    }
    let result = match &existing {
        Some(existing) if placed.equals(existing) => "unchanged",
        _ => {
            if needs_confirmation {
                let question = format!("Type {name} to store the patch: ");
                let wrong = "this is not the name of the patch";
                let mut answers = Answers::new();
                let asked = answers.ask(&mut screen, &question, wrong, |typed| typed == name);
                if let Some(outcome) = asked.await? {
                    return Ok(outcome);
                }
            }
            Box::pin(config::store_patch(&client, &placed, existing.as_ref())).await?;
            if existing.is_some() {
                "configured"
            } else {
                "created"
            }
        }
    };
    let text = format!("talosconfigpatch/{name} {result}");
    screen.print(&[Line::step(Label::Done, text)])?;
    follow_change(args, &client, &objects.cluster, &mut screen).await
}

/// Follows the stored patch, or says how to do so.
async fn follow_change(
    args: &PatchArgs,
    client: &Client,
    cluster: &TalosCluster,
    screen: &mut Screen,
) -> anyhow::Result<Outcome> {
    let name = cluster.name_any();
    let namespace = args.kube.namespace();
    if cluster.spec.paused == Some(true) {
        let text = format!(
            "cluster {name} is paused, so no machine changes until spec.paused of its TalosCluster is false"
        );
        screen.print(&[Line::step(Label::Paused, text)])?;
    }
    if args.follow.watch {
        let target = Target {
            client,
            namespace,
            cluster: Some(&name),
        };
        let options = Options {
            limit: args.follow.timeout,
            is_quiet: false,
            has_edited: true,
        };
        return status::watch_and_print(&target, options, None).await;
    }
    let command = ichor_command(&format!("status --cluster {name} --watch"), namespace);
    screen.print(&[Line::Plain(format!("To follow the change: {command}"))])?;
    Ok(Outcome::Done)
}

/// Prints what the patch changes. Returns whether every machine still gets a configuration.
fn print_preview(
    screen: &mut Screen,
    objects: &ClusterObjects,
    patch: &TalosConfigPatch,
) -> std::io::Result<bool> {
    let previews = objects.preview(&objects.machines, std::slice::from_ref(patch));
    let text: String = if previews.is_empty() {
        let cluster = objects.cluster.name_any();
        format!("The patch applies to no approved machine of cluster {cluster} yet.\n")
    } else {
        previews.iter().map(ToString::to_string).collect()
    };
    screen.print(&[Line::Plain(text)])?;
    Ok(previews.iter().all(|preview| preview.result.is_ok()))
}
