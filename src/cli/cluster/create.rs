//! `ichor cluster create`: stores the secrets bundle, and creates the TalosCluster.

use super::args::CreateArgs;
use crate::actions::api::bundle::{CONTENT, bundle_secret, new_bundle};
use crate::actions::api::cluster::{create_cluster, refuse_existing};
use crate::actions::api::object;
use crate::actions::config::validate::check_object;
use crate::actions::text::ichor_command;
use crate::cli::creation::not_created;
use crate::cli::dry_run::DryRun;
use crate::cli::interrupt::Interrupts;
use crate::cli::outcome::Outcome;
use crate::cli::output::{self, resource_name};
use crate::cli::screen::{Label, Line, Screen};
use crate::runtime::file;
use anyhow::Context as _;
use ichor_certs::SecretsBundle;
use ichor_crds::TalosCluster;
use ichor_machineconfig::Secrets;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;

/// Runs the command.
pub async fn create(args: &CreateArgs) -> anyhow::Result<Outcome> {
    args.settings.check()?;
    if args.dry_run == DryRun::Client {
        let (secret, cluster) = new_objects(args)?;
        check_object(&cluster).await?;
        return report(args, &secret, &cluster);
    }
    let (client, namespace) = (args.kube.client().await?, args.kube.namespace());
    refuse_existing(&client, namespace, &args.name).await?;
    // Nothing has been created so far, so signals still end the process directly.
    let (secret, cluster) = new_objects(args)?;
    if args.dry_run == DryRun::Server {
        let secret = object::create(&client, &secret, true).await?;
        let cluster = object::create(&client, &cluster, true).await?;
        return report(args, &secret, &cluster);
    }
    let mut interrupts = Interrupts::new().context("listening for signals")?;
    let created = Box::pin(create_cluster(&client, &secret, &cluster, &mut interrupts)).await;
    let removal = format!(
        "To delete it and its Secret: kubectl delete taloscluster/{} secret/{} -n {namespace} --ignore-not-found",
        args.name,
        secret.name_any()
    );
    let mut screen = Screen::on_stderr();
    match (created, interrupts.stop()) {
        (Ok(cluster), None) => report(args, &secret, &cluster)
            .context("the cluster was created, but the output could not be written"),
        (Ok(_), Some(stop)) => {
            let text = format!("{}; the cluster was created. {removal}", stop.word());
            screen.print_last(&[Line::step(Label::Failed, text)]);
            Ok(Outcome::Stopped(stop))
        }
        (Err(failure), _) => {
            let unknown = |name: &str| {
                format!("it is not known whether TalosCluster {name} was created. {removal}")
            };
            not_created(*failure, unknown, &mut screen, &interrupts)
        }
    }
}

/// Builds the Secret with the bundle of `--bundle`, or with a new one, and the TalosCluster.
fn new_objects(args: &CreateArgs) -> anyhow::Result<(Secret, TalosCluster)> {
    let objects = |text: &str, is_post_quantum| {
        let secret = bundle_secret(&args.name, args.kube.namespace(), text);
        let cluster = args.cluster(&secret, is_post_quantum)?;
        Ok((secret, cluster))
    };
    let Some(path) = &args.bundle else {
        let mut screen = Screen::on_stderr();
        screen.show_spinner("creating the keys of the cluster");
        let created = new_bundle(&args.settings.talos_version(), args.settings.with_pqc);
        screen.clear_spinner();
        return objects(&created?, args.settings.with_pqc);
    };
    let text = file::input(path, CONTENT)?;
    let unusable = || format!("{} cannot be used", file::name(path));
    let bundle = SecretsBundle::parse(text.as_bytes()).with_context(unusable)?;
    // Rendering configurations requires more secrets than connecting to a cluster does.
    if args.is_new() {
        bundle.check_values().with_context(unusable)?;
        Secrets::parse(&text).with_context(unusable)?;
    }
    objects(&text, bundle.is_post_quantum())
}

/// Prints the names of the objects like `kubectl create`, or only the TalosCluster, because the Secret contains keys [never-show-secrets]. For
/// a new cluster, it also prints what to do next.
fn report(args: &CreateArgs, secret: &Secret, cluster: &TalosCluster) -> anyhow::Result<Outcome> {
    if let Some(format) = args.output {
        output::print(cluster, format)?;
        return Ok(Outcome::Done);
    }
    let names = [resource_name(secret), resource_name(cluster)];
    let suffix = args.dry_run.suffix();
    let mut text = names
        .map(|name| format!("{name} created{suffix}\n"))
        .concat();
    if args.dry_run == DryRun::None {
        text.push_str(&next(args, &secret.name_any()));
    }
    output::write(&text)?;
    Ok(Outcome::Done)
}

fn next(args: &CreateArgs, secret: &str) -> String {
    let (name, namespace) = (&args.name, args.kube.namespace());
    let copy = format!(
        "\nThe Secret is the only copy of the cluster's keys. To back them up:\n  \
         kubectl get secret {secret} -n {namespace} -o jsonpath='{{.data.bundle}}' | base64 -d > {name}.yaml\n"
    );
    let about = if args.bundle.is_none() {
        copy.as_str()
    } else if args.is_new() {
        ""
    } else {
        "\nThis cluster already exists, so Ichor only monitors its machines, and does not configure them.\nTo let it manage them, use ichor adopt.\n"
    };
    let show = ichor_command(&format!("cluster show {name}"), namespace);
    format!("{about}\nTo see whether Ichor can use the cluster:\n  {show}\n")
}
