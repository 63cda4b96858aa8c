//! etcd calls. Any of them may block until its timeout: if etcd is not running, Talos waits for it [talos-etcd].

use crate::connection::Connection;
use crate::error::TalosError;
use crate::model::{EtcdMember, EtcdStatus};
use crate::proto::machine::{EtcdMemberListRequest, FileInfo, ListRequest};
use crate::proto::specs;
use crate::resource::Type;
use futures::TryStreamExt;
use ichor_crds::EtcdAlarm;
use tonic::Status;

const LOCAL_MEMBER: Type = Type {
    namespace: "etcd",
    name: "EtcdMembers.etcd.talos.dev",
};
/// The data directory of etcd. Talos refuses a Bootstrap if it has any entry.
const DATA: &str = "/var/lib/etcd";

impl Connection {
    /// The members according to the node's etcd. This requires a quorum.
    pub async fn etcd_members(&self) -> Result<Vec<EtcdMember>, TalosError> {
        let mut machine = self.machine();
        let request = EtcdMemberListRequest { query_local: false };
        let answer = self
            .call("EtcdMemberList", self.usual(), async {
                machine.etcd_member_list(request).await
            })
            .await?;
        let message = self.message("EtcdMemberList", answer.into_inner().messages)?;
        Ok(message
            .members
            .into_iter()
            .map(|member| EtcdMember {
                id: member.id,
                hostname: member.hostname,
                peer_urls: member.peer_urls,
                learner: member.is_learner,
            })
            .collect())
    }

    /// The status of the node's own member.
    pub async fn etcd_status(&self) -> Result<EtcdStatus, TalosError> {
        let mut machine = self.machine();
        let answer = self
            .call("EtcdStatus", self.usual(), async {
                machine.etcd_status(()).await
            })
            .await?;
        let message = self.message("EtcdStatus", answer.into_inner().messages)?;
        let status = message
            .member_status
            .ok_or_else(|| self.invalid_answer("EtcdStatus"))?;
        Ok(EtcdStatus {
            member_id: status.member_id,
            leader: status.leader,
            errors: status.errors.len(),
            learner: status.is_learner,
            db_size: status.db_size.max(0),
            db_size_in_use: status.db_size_in_use.max(0),
            alarms: status.errors.iter().filter_map(|it| alarm(it)).collect(),
        })
    }

    /// Whether the data directory of etcd is empty or does not exist. This call does not wait for etcd. Early in a
    /// boot, the volume with the directory is not mounted yet.
    pub async fn is_etcd_empty(&self) -> Result<bool, TalosError> {
        let mut machine = self.machine();
        let request = ListRequest {
            root: DATA.to_owned(),
        };
        self.call("List", self.usual(), async {
            let listed = async {
                // The first item is the directory itself.
                let mut items = machine.list(request).await?.into_inner();
                let is_readable = items.try_next().await?.as_ref().is_some_and(is_root);
                Ok::<_, Status>(is_readable && items.try_next().await?.is_none())
            };
            match listed.await {
                Err(status) if is_missing(&status) => Ok(true),
                answer => answer,
            }
        })
        .await
    }

    /// The ID of the node's own member; `None` if it has none.
    pub async fn etcd_local_member_id(&self) -> Result<Option<u64>, TalosError> {
        let spec: Option<specs::EtcdMember> = self.get(LOCAL_MEMBER, "local").await?;
        Ok(spec.and_then(|spec| u64::from_str_radix(spec.member_id.trim(), 16).ok()))
    }
}

/// Recognises an alarm among the errors of a member: `memberID:123 alarm:NOSPACE`. The spaces differ between versions of etcd.
fn alarm(error: &str) -> Option<EtcdAlarm> {
    let (_, name) = error.split_once("alarm:")?;
    EtcdAlarm::ALL
        .into_iter()
        .find(|it| it.name() == name.trim())
}

fn is_root(item: &FileInfo) -> bool {
    item.is_dir && item.relative_name == "." && item.error.is_empty()
}

/// Whether the data directory does not exist. Talos has no code for this error.
fn is_missing(status: &Status) -> bool {
    let text = format!("stat {DATA}: no such file or directory");
    status.message().ends_with(&text)
}
