//! Reads the members of etcd from the control planes, with the rights of the user. Without the right to inspect machines, only what Ichor has
//! stored is known.

pub mod backup;
pub mod defragment;
pub mod offline;

use crate::actions::credentials::control_planes;
use crate::actions::machine::live::{Keyring, ReadAccess, read_access};
use futures::future::join_all;
use ichor_core::common::text::remote;
use ichor_crds::{EtcdDatabase, TalosCluster, TalosMachine};
use ichor_talos::{Dialer, EtcdMember, EtcdStatus};
use kube::Client;

/// What is known about the etcd of a cluster.
#[derive(Debug, Default)]
pub struct EtcdReport {
    /// The approved control planes, by name.
    pub control_planes: Vec<ControlPlane>,
    /// The members, as the first control plane that has a quorum lists them.
    pub listed: Vec<EtcdMember>,
    /// What is not known, and why.
    pub gaps: Vec<String>,
}

/// What is known about the member of one control plane.
#[derive(Debug)]
pub struct ControlPlane {
    /// The host name of the machine, or else its UUID.
    pub name: String,
    /// What the member says now; `None` if it was not read.
    pub live: Option<EtcdStatus>,
    /// The database in the status of the machine. Its sizes are rounded.
    pub stored: Option<EtcdDatabase>,
}

/// Reads all members at the same time. A member that cannot be read is a gap in the report, and no error.
pub async fn read_etcd(
    client: &Client,
    cluster: &TalosCluster,
    keyring: &Keyring,
    dialer: &Dialer,
) -> anyhow::Result<EtcdReport> {
    let mut machines = control_planes(client, cluster).await?;
    anyhow::ensure!(
        !machines.is_empty(),
        "the cluster has no approved control plane"
    );
    machines.sort_by_key(TalosMachine::label);
    let mut report = EtcdReport {
        control_planes: machines.iter().map(stored).collect(),
        ..EtcdReport::default()
    };
    let access = match Box::pin(read_access(client, cluster, keyring)).await {
        Ok(access) => access,
        Err(error) => {
            report.gaps.push(format!(
                "The IDs and the health of the members are not known, nor whether etcd has other members. {error:#}"
            ));
            return Ok(report);
        }
    };
    let reads = machines
        .iter()
        .map(|machine| Box::pin(read_member(&access, machine, dialer)));
    let answers = join_all(reads).await;
    for (control_plane, answer) in report.control_planes.iter_mut().zip(answers) {
        match answer {
            Ok((status, listed)) => {
                control_plane.live = Some(status);
                if report.listed.is_empty() {
                    report.listed = listed;
                }
            }
            Err(error) => report.gaps.push(format!("{error:#}")),
        }
    }
    if report.listed.is_empty() {
        let gap = "No control plane lists the members, which requires a quorum. So etcd may have other members";
        report.gaps.push(gap.to_owned());
    }
    Ok(report)
}

fn stored(machine: &TalosMachine) -> ControlPlane {
    let status = machine.status.as_ref();
    ControlPlane {
        name: machine.label(),
        live: None,
        stored: status.and_then(|status| status.etcd.as_deref()).cloned(),
    }
}

/// Returns the status of a member, and the members that it lists. Without a quorum, it lists none.
async fn read_member(
    access: &ReadAccess,
    machine: &TalosMachine,
    dialer: &Dialer,
) -> anyhow::Result<(EtcdStatus, Vec<EtcdMember>)> {
    let connection = access.connect(machine, dialer).await?;
    let (status, listed) = tokio::join!(connection.etcd_status(), connection.etcd_members());
    let status = status.map_err(|error| {
        let why = error.describe(remote);
        anyhow::anyhow!("etcd on {} does not respond: {why}", machine.label())
    })?;
    Ok((status, listed.unwrap_or_default()))
}
