//! `ichor kubeconfig`: issues an administrator's kubeconfig, signed with the cluster's Kubernetes
//! CA.

use super::IssueArgs;
use crate::actions::api::cluster::find_cluster;
use crate::actions::credentials::{self, ClientConfig};
use crate::actions::text::ichor_command;
use crate::cli::connect::{KubeArgs, dialer};
use crate::cli::outcome::Outcome;
use crate::cli::screen::Screen;
use crate::runtime::{clock, file};
use anyhow::{Context as _, ensure};
use ichor_certs::CertificateAuthority;
use ichor_talos::Talosconfig;
use kube::ResourceExt as _;
use std::path::PathBuf;

/// Arguments of `ichor kubeconfig`.
#[derive(Debug, clap::Args)]
pub struct KubeconfigArgs {
    #[command(flatten)]
    issue: IssueArgs,
    /// Talosconfig with the role os:admin, to use instead of the secrets bundle; "-" reads standard input.
    #[arg(long, value_name = "FILE")]
    talosconfig: Option<PathBuf>,
    /// Context of the talosconfig to use.
    #[arg(long, value_name = "CONTEXT", requires = "talosconfig")]
    talos_context: Option<String>,
    #[command(flatten)]
    kube: KubeArgs,
}

/// Issues the kubeconfig. The CA comes from the secrets bundle or, with `--talosconfig`, from a
/// control plane.
pub async fn kubeconfig(args: &KubeconfigArgs) -> anyhow::Result<Outcome> {
    let issue = &args.issue;
    let namespace = args.kube.namespace();
    let client = args.kube.client().await?;
    let cluster = find_cluster(&client, namespace, issue.cluster.as_deref()).await?;
    let name = cluster.name_any();
    let sign = |ca: &CertificateAuthority| {
        let now = clock::now();
        let end = ca.not_after();
        ensure!(now < end, "the Kubernetes CA expired at {end}");
        let url = &cluster.spec.endpoint;
        let config = ClientConfig::kubernetes(ca, &name, url, issue.validity()?, now)?;
        anyhow::Ok(config)
    };
    let config = if let Some(path) = &args.talosconfig {
        let text = file::input(path, "talosconfig")?;
        let credential = Talosconfig::parse(&text)
            .and_then(|talosconfig| talosconfig.context(args.talos_context.as_deref()))
            .with_context(|| format!("{} cannot be used", file::name(path)))?;
        let machines = credentials::control_planes(&client, &cluster).await?;
        sign(&credentials::kubernetes_ca(&machines, &credential, &dialer()).await?)?
    } else {
        let bundle = credentials::bundle(&client, &cluster).await?.with_context(|| {
            let request = format!("talosconfig --cluster {name} --role os:admin --reason TEXT");
            format!(
                "you may not read the secrets bundle of cluster {name}. Use --talosconfig with a talosconfig that has the role os:admin. \
                 To request one: {}",
                ichor_command(&request, namespace)
            )
        })?;
        sign(bundle.kubernetes_ca(clock::now())?)?
    };
    let mut screen = Screen::on_stderr_if(issue.prints_file());
    issue.save_or_print(&config, args.kube.kubeconfig(), &mut screen)
}
