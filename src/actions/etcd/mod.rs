//! Reads the members of etcd from the control planes, with the user's permissions.
//!
//! A user who may not inspect machines sees only what Ichor has stored in their statuses.

pub mod backup;
pub mod defragment;
pub mod offline;

use crate::actions::credentials::control_planes;
use crate::actions::machine::live::{Keyring, ReadAccess, read_access};
use futures::future::join_all;
use ichor_core::MachineExt as _;
use ichor_core::common::text::remote;
use ichor_crds::{EtcdDatabase, TalosCluster, TalosMachine};
use ichor_talos::{Dialer, EtcdMember, EtcdStatus};
use kube::Client;

/// What is known about the etcd of a cluster.
#[derive(Debug, Default)]
pub struct EtcdReport {
    /// The approved control planes, sorted by name.
    pub control_planes: Vec<ControlPlane>,
    /// The list of members, from the first control plane that has a quorum.
    pub listed: Vec<EtcdMember>,
    /// Messages that say what could not be read, and why.
    pub gaps: Vec<String>,
}

/// What is known about the member of one control plane.
#[derive(Debug)]
pub struct ControlPlane {
    /// The host name of the machine, or else its UUID.
    pub name: String,
    /// The current status of the member; `None` if it was not read.
    pub live: Option<EtcdStatus>,
    /// The database in the status of the machine. Its sizes are rounded.
    pub stored: Option<EtcdDatabase>,
}

/// Reads all members at the same time. A member that cannot be read is listed in `gaps`, and does
/// not cause an error.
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
        control_planes: machines.iter().map(from_stored_status).collect(),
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

/// Describes a control plane by its stored status alone.
fn from_stored_status(machine: &TalosMachine) -> ControlPlane {
    ControlPlane {
        name: machine.label(),
        live: None,
        stored: machine.etcd_database().cloned(),
    }
}

/// Reads the status of a machine's etcd member, and its list of all members. The list is empty if
/// the member has no quorum.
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
