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
    /// Asks all approved control planes of a cluster.
    pub async fn etcd_databases(&self, cluster: &Managed) -> Members {
        let all = self.store.find(&Key::ControlPlane(cluster.name.clone()));
        let approved = all.iter().filter(|it| it.is_approved());
        let targets: Vec<_> = approved
            .filter_map(|it| Some((name(it), address(it)?)))
            .collect();
        let mut asked = Vec::new();
        for (name, address) in targets {
            asked.push(async move {
                let read = async {
                    let credential = self.minted(cluster, address)?.credential;
                    let connection = self.dialer.connect(address, &credential).await?;
                    read_member(&name, &connection).await
                };
                let answer = Box::pin(read).await;
                answer.map_err(|error| format!("{name}: {}", error.message()))
            });
        }
        collect(join_all(asked).await)
    }
}

/// Sorts the results of [`read_member`] into answers and failures.
pub(super) fn collect(results: Vec<Result<Member, String>>) -> Members {
    let mut members = Members::default();
    for result in results {
        match result {
            Ok(member) => members.answers.push(member),
            Err(why) => members.failures.push(why),
        }
    }
    members
}

/// Reads the member of one control plane. The quota is in its configuration, which requires the role `os:admin`.
pub(super) async fn read_member(name: &str, connection: &Connection) -> Result<Member, ReadError> {
    let (status, listed, text) = tokio::join!(
        connection.etcd_status(),
        connection.etcd_members(),
        connection.configuration(),
    );
    let status = status?;
    let config = text?.and_then(|it| Config::parse(&it).ok());
    Ok(Member {
        name: name.to_owned(),
        id: status.member_id,
        is_healthy: status.is_healthy() && !status.learner,
        listed: listed.map_or(0, |it| it.len()),
        database: EtcdDatabase {
            quota_bytes: config.as_ref().map_or(Some(DEFAULT_QUOTA), quota),
            ..database(&status)
        },
    })
}

/// Converts the status of a member, which has no quota.
pub(super) fn database(status: &EtcdStatus) -> EtcdDatabase {
    let alarms = EtcdAlarm::ALL.into_iter();
    EtcdDatabase {
        size_bytes: status.db_size,
        used_bytes: status.db_size_in_use,
        quota_bytes: None,
        alarms: alarms.filter(|it| status.alarms.contains(it)).collect(),
        leader: status.leader != 0 && status.leader == status.member_id,
    }
}
