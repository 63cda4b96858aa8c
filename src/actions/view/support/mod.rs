//! Collects an archive for a bug report. What cannot be read is listed in it, and does not stop the rest.

mod archive;
mod machine;
mod objects;
mod secrets;

pub use archive::Archive;

use crate::actions::machine::live::{self, Keyring};
use anyhow::ensure;
use futures::{StreamExt as _, stream};
use ichor_crds::{TalosCluster, TalosMachine};
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};

/// Number of machines that are read at the same time. The files of each are in memory until it is done.
const CONCURRENT: usize = 4;

/// What every archive warns about.
pub const WARNING: &str = "Known keys and tokens were removed, but logs may hold other secrets, and name your hosts and users. Read the archive before you share it.";

/// What an archive is about.
#[derive(Clone, Copy, Debug)]
pub struct Scope<'a> {
    /// The namespace of Ichor.
    pub namespace: &'a str,
    /// The cluster; `None` for all.
    pub cluster: Option<&'a str>,
    /// The machines that are read; empty for all.
    pub machines: &'a [TalosMachine],
}

/// What an archive has, and lacks.
#[derive(Debug, Default)]
pub struct Report {
    /// Number of machines that were read.
    pub machines: usize,
    /// The machines that did not answer, each with the reason.
    pub unanswered: Vec<String>,
    /// Everything else that could not be read.
    pub problems: Vec<String>,
}

/// Fills the archive.
pub async fn collect(
    client: &Client,
    scope: Scope<'_>,
    archive: &mut Archive,
) -> anyhow::Result<Report> {
    let clusters = Api::<TalosCluster>::namespaced(client.clone(), scope.namespace);
    let all = ListParams::default();
    let mut clusters =
        crate::actions::api::error::bounded("reading the clusters", clusters.list(&all))
            .await?
            .items;
    let mut report = Report::default();
    // Ichor's log is about all clusters.
    archive.redactor =
        secrets::known(client, scope.namespace, &clusters, &mut report.problems).await;
    clusters.retain(|it| scope.cluster.is_none_or(|name| it.name_any() == name));
    ensure!(
        scope.cluster.is_none() || !clusters.is_empty(),
        "the cluster does not exist; ichor cluster list shows the names"
    );
    objects::add(client, scope, archive, &mut report.problems).await?;
    for cluster in &clusters {
        Box::pin(add_machines(
            client,
            cluster,
            scope.machines,
            archive,
            &mut report,
        ))
        .await?;
    }
    let version = env!("CARGO_PKG_VERSION");
    archive.add(
        "README.txt",
        &format!("Written by ichor {version}.\n{WARNING}\n"),
    )?;
    archive.add("unanswered.txt", &report.unanswered.join("\n"))?;
    archive.add(
        "problems.txt",
        &report
            .problems
            .iter()
            .flat_map(|it| [it, "\n"])
            .collect::<String>(),
    )?;
    Ok(report)
}

async fn add_machines(
    client: &Client,
    cluster: &TalosCluster,
    only: &[TalosMachine],
    archive: &mut Archive,
    report: &mut Report,
) -> anyhow::Result<()> {
    let (name, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
    let mut machines = crate::actions::api::find::machines_of(client, &namespace, &name).await?;
    machines.retain(|machine| {
        let is_named = only.iter().any(|it| it.uid() == machine.uid());
        machine.is_approved() && (only.is_empty() || is_named)
    });
    if machines.is_empty() {
        return Ok(());
    }
    let access = match live::read_access(client, cluster, &Keyring::in_home()).await {
        Ok(access) => access,
        Err(error) => {
            report
                .problems
                .push(format!("no machine of cluster {name} was read: {error:#}"));
            return Ok(());
        }
    };
    let reads = stream::iter(&machines).map(async |it| (it, machine::read(&access, it).await));
    let mut reads = reads.buffer_unordered(CONCURRENT);
    while let Some((machine, read)) = reads.next().await {
        let folder = archive::file_name(&format!("{}-{:.8}", machine.label(), machine.name_any()));
        let files = match read {
            Ok(files) => files,
            Err(error) => {
                report.unanswered.push(format!("{error:#}"));
                continue;
            }
        };
        report.machines += 1;
        for (path, content) in files {
            let path = format!("machines/{name}/{folder}/{path}");
            match content {
                Ok(text) => archive.add(&path, &text)?,
                Err(error) => report.problems.push(format!("{path}: {error}")),
            }
        }
    }
    Ok(())
}
