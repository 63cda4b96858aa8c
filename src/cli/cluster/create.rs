//! `ichor cluster create`: stores the secrets bundle, and creates the TalosCluster. The Secret is created first, because admission reads it. If the
//! TalosCluster is not created, the command deletes the Secret.

use super::args::CreateArgs;
use crate::actions::bundle::{CONTENT, bundle_secret};
use crate::actions::error::{ActionError, bounded};
use crate::actions::object;
use crate::actions::stored_secret::StoredSecret;
use crate::actions::text::ichor_command;
use crate::cli::creation::{Creation, creation_of};
use crate::cli::dry_run::DryRun;
use crate::cli::interrupt::Interrupts;
use crate::cli::outcome::Outcome;
use crate::cli::output::{self, resource_name};
use crate::cli::screen::{Label, Line, Screen};
use crate::cli::secret;
use crate::runtime::{clock, file};
use anyhow::{Context as _, anyhow};
use ichor_certs::{SecretsBundle, bundle};
use ichor_crds::TalosCluster;
use ichor_machineconfig::Secrets;
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client, ResourceExt as _};

/// Runs the command.
pub async fn create(args: &CreateArgs) -> anyhow::Result<Outcome> {
    if args.dry_run == DryRun::Client {
        let secret = new_secret(args)?;
        return report(args, &secret, &args.cluster(&secret));
    }
    let client = args.kube.client().await?;
    refuse_existing(&client, args).await?;
    // Nothing has been created so far, so signals still end the process directly.
    let secret = new_secret(args)?;
    let cluster = args.cluster(&secret);
    if args.dry_run == DryRun::Server {
        let secret = object::create(&client, &secret, true).await?;
        let cluster = object::create(&client, &cluster, true).await?;
        return report(args, &secret, &cluster);
    }
    let creator = Creator {
        args,
        client: &client,
        stored: StoredSecret::planned(&client, &secret, CONTENT),
        interrupts: Interrupts::new().context("listening for signals")?,
    };
    Box::pin(creator.create(&secret, &cluster)).await
}

/// Fails if there is a cluster with this name.
async fn refuse_existing(client: &Client, args: &CreateArgs) -> anyhow::Result<()> {
    let (name, namespace) = (&args.name, args.kube.namespace());
    let clusters: Api<TalosCluster> = Api::namespaced(client.clone(), namespace);
    let found = bounded("reading the cluster", clusters.get_metadata_opt(name)).await?;
    anyhow::ensure!(
        found.is_none(),
        "TalosCluster {name} already exists, and was not changed. To see it: {}",
        ichor_command(&format!("cluster show {name}"), namespace)
    );
    Ok(())
}

/// Builds the Secret with the bundle of `--bundle`, or with a new one.
fn new_secret(args: &CreateArgs) -> anyhow::Result<Secret> {
    let (name, namespace) = (&args.name, args.kube.namespace());
    let Some(path) = &args.bundle else {
        let mut screen = Screen::new(true);
        screen.show_spinner("creating the keys of the cluster");
        let created = bundle::create(clock::now());
        screen.clear_spinner();
        return Ok(bundle_secret(name, namespace, &created?));
    };
    let text = file::input(path, CONTENT)?;
    let unusable = || format!("{} cannot be used", file::name(path));
    let bundle = SecretsBundle::parse(text.as_bytes()).with_context(unusable)?;
    // Rendering configurations requires more secrets than connecting to a cluster does.
    if args.is_new() {
        bundle.check_values().with_context(unusable)?;
        Secrets::parse(&text).with_context(unusable)?;
    }
    Ok(bundle_secret(name, namespace, &text))
}

/// Creates both objects, and reports anything that a failure or a signal leaves behind.
struct Creator<'a> {
    args: &'a CreateArgs,
    client: &'a Client,
    stored: StoredSecret,
    interrupts: Interrupts,
}

impl Creator<'_> {
    async fn create(mut self, secret: &Secret, cluster: &TalosCluster) -> anyhow::Result<Outcome> {
        let answer = self.interrupts.answer(self.stored.create(secret)).await;
        match creation_of(answer) {
            Creation::Created(secret) if self.interrupts.stop().is_none() => {
                self.create_cluster(&secret, cluster).await
            }
            Creation::Created(_) => self.delete_secret(None, true).await,
            Creation::Refused(error) => Err(error.into()),
            Creation::Unknown(error) => self.delete_secret(error, false).await,
        }
    }

    async fn create_cluster(
        mut self,
        secret: &Secret,
        cluster: &TalosCluster,
    ) -> anyhow::Result<Outcome> {
        let created = object::create(self.client, cluster, false);
        let error = match creation_of(self.interrupts.answer(created).await) {
            Creation::Created(cluster) => return self.created(secret, &cluster),
            Creation::Refused(error) => return self.delete_secret(Some(error), true).await,
            Creation::Unknown(error) => error,
        };
        // The name of the Secret is random, so a cluster that uses it is from this command.
        let found = object::find(self.client, cluster);
        let is_internal = error.as_ref().is_some_and(ActionError::is_internal);
        match self.interrupts.answer(found).await {
            Some(Ok(Some(found)))
                if found.spec.secrets_bundle_ref == cluster.spec.secrets_bundle_ref =>
            {
                self.created(secret, &found)
            }
            Some(Ok(Some(_))) => self.delete_secret(error, true).await,
            // The API server itself failed and stored nothing: the cluster will not appear later.
            Some(Ok(None)) if is_internal => self.delete_secret(error, true).await,
            _ => {
                let text = format!(
                    "it is not known whether TalosCluster {} was created. To delete it and its Secret: {}",
                    self.args.name,
                    self.removal()
                );
                self.end(error, &text)
            }
        }
    }

    /// Both objects exist.
    fn created(self, secret: &Secret, cluster: &TalosCluster) -> anyhow::Result<Outcome> {
        if self.interrupts.stop().is_none() {
            return report(self.args, secret, cluster)
                .context("the cluster was created, but the output could not be written");
        }
        let text = format!(
            "the cluster was created. To delete it and its Secret: {}",
            self.removal()
        );
        self.end(None, &text)
    }

    /// Deletes the Secret, because there is no cluster for it. `exists` is false if its creation was not answered.
    async fn delete_secret(
        mut self,
        error: Option<ActionError>,
        exists: bool,
    ) -> anyhow::Result<Outcome> {
        let (_, left) = secret::delete(&self.stored, exists, &mut self.interrupts).await;
        self.end(error, &left)
    }

    /// Reports what is left, and returns the error unless a signal stopped the command.
    fn end(self, error: Option<ActionError>, left: &str) -> anyhow::Result<Outcome> {
        let mut screen = Screen::new(true);
        if let Some(stop) = self.interrupts.stop() {
            let text = format!("{}; {left}", stop.word());
            screen.print_last(&[Line::step(Label::Failed, text)]);
            return Ok(Outcome::Stopped(stop));
        }
        screen.print_last(&[Line::step(Label::Warning, left)]);
        Err(error.map_or_else(|| anyhow!("the API server did not answer"), Into::into))
    }

    /// Returns the command that deletes both objects.
    fn removal(&self) -> String {
        let StoredSecret {
            name, namespace, ..
        } = &self.stored;
        format!(
            "kubectl delete taloscluster/{} secret/{name} -n {namespace} --ignore-not-found",
            self.args.name
        )
    }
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
