//! Reads the sizes and alarms of the members of etcd.

use super::etcd::address;
use super::{Machines, ReadError};
use crate::access::Managed;
use crate::kit::Key;
use futures::future::join_all;
use ichor_core::cluster::database::{DEFAULT_QUOTA, quota};
use ichor_core::cluster::defragment::{Member, Members, name};
use ichor_crds::{EtcdAlarm, EtcdDatabase};
use ichor_machineconfig::Config;
use ichor_talos::{Connection, EtcdStatus};

impl Machines {
    /// Reads the etcd member of each approved control plane of a cluster, all at the same time.
    pub async fn etcd_databases(&self, cluster: &Managed) -> Members {
        let control_planes = self.store.find(&Key::ControlPlane(cluster.name.clone()));
        let targets: Vec<_> = control_planes
            .iter()
            .filter(|machine| machine.is_approved())
            .filter_map(|machine| Some((name(machine), address(machine)?)))
            .collect();
        let mut reads = Vec::new();
        for (name, address) in targets {
            reads.push(async move {
                let read = async {
                    let credential = self.minted(cluster, address)?.credential;
                    let connection = self.dialer.connect(address, &credential).await?;
                    read_member(&name, &connection).await
                };
                let result = Box::pin(read).await;
                result.map_err(|error| format!("{name}: {}", error.message()))
            });
        }
        into_members(join_all(reads).await)
    }
}

/// Sorts the results of [`read_member`] into answers and failures.
pub(super) fn into_members(results: Vec<Result<Member, String>>) -> Members {
    let mut members = Members::default();
    for result in results {
        match result {
            Ok(member) => members.answers.push(member),
            Err(why) => members.failures.push(why),
        }
    }
    members
}

/// Reads the etcd member of one control plane. The connection needs the role `os:admin`, because
/// the quota is read from the machine's configuration.
pub(super) async fn read_member(name: &str, connection: &Connection) -> Result<Member, ReadError> {
    let (status, listed, text) = tokio::join!(
        connection.etcd_status(),
        connection.etcd_members(),
        connection.configuration(),
    );
    let status = status?;
    let config = text?.and_then(|text| Config::parse(&text).ok());
    Ok(Member {
        name: name.to_owned(),
        id: status.member_id,
        is_healthy: status.is_healthy() && !status.learner,
        listed: listed.map_or(0, |members| members.len()),
        database: EtcdDatabase {
            quota_bytes: config.as_ref().map_or(Some(DEFAULT_QUOTA), quota),
            ..database(&status)
        },
    })
}

/// Converts the status of a member. The status does not contain the quota, so `quota_bytes` is
/// `None`.
pub(super) fn database(status: &EtcdStatus) -> EtcdDatabase {
    EtcdDatabase {
        size_bytes: status.db_size,
        used_bytes: status.db_size_in_use,
        quota_bytes: None,
        alarms: EtcdAlarm::ALL
            .into_iter()
            .filter(|alarm| status.alarms.contains(alarm))
            .collect(),
        leader: status.leader != 0 && status.leader == status.member_id,
    }
}
