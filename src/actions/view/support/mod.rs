//! Collects the support archive for a bug report. Anything that cannot be read is listed in the
//! archive, and does not stop the collection.

mod archive;
mod machine;
mod objects;
mod secrets;

pub use archive::Archive;

use crate::actions::api::error::bounded;
use crate::actions::api::find::machines_of;
use crate::actions::machine::live::{self, Keyring};
use anyhow::ensure;
use futures::{StreamExt as _, stream};
use ichor_crds::{TalosCluster, TalosMachine};
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};

/// Number of machines that are read at the same time. The limit bounds the memory use, because a
/// machine's files are only written to the archive once its last file has been read.
const CONCURRENT_MACHINES: usize = 4;

/// The warning that comes with every archive.
pub const WARNING: &str = "Known keys and tokens were removed, but logs may hold other secrets, and name your hosts and users. Read the archive before you share it.";

/// Selects the content of an archive.
#[derive(Clone, Copy, Debug)]
pub struct Scope<'a> {
    /// The namespace of Ichor.
    pub namespace: &'a str,
    /// The cluster; `None` for all.
    pub cluster: Option<&'a str>,
    /// The machines that are read; empty for all.
    pub machines: &'a [TalosMachine],
}

/// The result of collecting an archive.
#[derive(Debug, Default)]
pub struct Report {
    /// Number of machines that were read.
    pub machines: usize,
    /// The machines that did not respond, each with the reason.
    pub unanswered: Vec<String>,
    /// Everything else that could not be read.
    pub problems: Vec<String>,
}

/// Adds Ichor's objects and logs to the archive, and then the files of each machine in scope.
pub async fn collect(
    client: &Client,
    scope: Scope<'_>,
    archive: &mut Archive,
) -> anyhow::Result<Report> {
    let cluster_api = Api::<TalosCluster>::namespaced(client.clone(), scope.namespace);
    let all = ListParams::default();
    let mut clusters = bounded("reading the clusters", cluster_api.list(&all))
        .await?
        .items;
    let mut report = Report::default();
    // Even if the scope is one cluster, Ichor's log may quote a secret of any cluster. The redactor
    // therefore gets the secrets of every cluster.
    archive.redactor =
        secrets::redactor(client, scope.namespace, &clusters, &mut report.problems).await;
    clusters.retain(|cluster| scope.cluster.is_none_or(|name| cluster.name_any() == name));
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
            .flat_map(|problem| [problem, "\n"])
            .collect::<String>(),
    )?;
    Ok(report)
}

/// Adds the files of a cluster's approved machines. If `selected` is not empty, only the machines
/// in it are read.
async fn add_machines(
    client: &Client,
    cluster: &TalosCluster,
    selected: &[TalosMachine],
    archive: &mut Archive,
    report: &mut Report,
) -> anyhow::Result<()> {
    let name = cluster.name_any();
    let namespace = cluster.namespace().unwrap_or_default();
    let mut machines = machines_of(client, &namespace, &name).await?;
    machines.retain(|machine| {
        let is_named = selected.iter().any(|named| named.uid() == machine.uid());
        machine.is_approved() && (selected.is_empty() || is_named)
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
    let mut reads = stream::iter(&machines)
        .map(async |machine| (machine, machine::read(&access, machine).await))
        .buffer_unordered(CONCURRENT_MACHINES);
    while let Some((machine, result)) = reads.next().await {
        let folder = archive::file_name(&format!("{}-{:.8}", machine.label(), machine.name_any()));
        let files = match result {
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
