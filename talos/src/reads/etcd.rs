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
const MEMBERSHIP: Type = Type {
    namespace: "etcd",
    name: "EtcdMembershipStatuses.etcd.talos.dev",
};
const SETTINGS: Type = Type {
    namespace: "etcd",
    name: "EtcdSpecs.etcd.talos.dev",
};
const RUNNING_SETTINGS: Type = Type {
    namespace: "etcd",
    name: "EtcdServiceSpecs.etcd.talos.dev",
};
const CERTIFICATES: Type = Type {
    namespace: "etcd",
    name: "PKIStatuses.etcd.talos.dev",
};
const API_SERVER_CERTIFICATES: Type = Type {
    namespace: "controlplane",
    name: "SecretStatuses.kubernetes.talos.dev",
};

/// What a control plane with Talos 1.15 or later says about its place in etcd.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Membership {
    /// How far it has got.
    pub phase: MembershipPhase,
    /// The ID of its member. One that has data learns it only from a healthy etcd on the same boot.
    pub member_id: Option<u64>,
    /// Why the last recovery from a snapshot has failed, as the node wrote it.
    pub recovery_error: Option<String>,
}

/// The phases of `controllers/etcd/membership.go`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MembershipPhase {
    /// The volume or the certificates are not ready, or an interrupted learner is being removed.
    Preparing,
    /// It has no data, and tries to join until it gets a Bootstrap.
    Joining,
    /// It is a learner, and joins again if another member removes it.
    Learner,
    /// It has the data of a member, whether its etcd runs or not.
    Member,
    /// It leaves, or has left, and stays out until it reboots.
    Leaving,
}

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

    /// The node's place in etcd; `None` before Talos 1.15, and until etcd is configured.
    pub async fn etcd_membership(&self) -> Result<Option<Membership>, TalosError> {
        let status: Option<specs::EtcdMembershipStatus> = self.get(MEMBERSHIP, "etcd").await?;
        let Some(status) = status else {
            return Ok(None);
        };
        let member_id = u64::from_str_radix(&status.member_id, 16).ok();
        let phase = match (status.phase, member_id) {
            (0, _) | (1, Some(_)) => MembershipPhase::Preparing,
            (1, None) => MembershipPhase::Joining,
            (2, _) => MembershipPhase::Learner,
            (3, _) => MembershipPhase::Member,
            (4 | 5, _) => MembershipPhase::Leaving,
            _ => return Err(self.invalid_answer(MEMBERSHIP.name)),
        };
        let is_of_recovery = status.error.starts_with("failed to recover etcd");
        Ok(Some(Membership {
            phase,
            member_id,
            recovery_error: is_of_recovery.then_some(status.error),
        }))
    }

    /// Whether etcd runs without the image, the name or an argument of the configuration. It is false
    /// before Talos 1.15, which does not say.
    pub async fn has_outdated_etcd(&self) -> Result<bool, TalosError> {
        let running: Option<specs::EtcdServiceSpec> = self.get(RUNNING_SETTINGS, "etcd").await?;
        let Some(running) = running else {
            return Ok(false);
        };
        let wanted: Option<specs::EtcdSpec> = self.get(SETTINGS, "etcd").await?;
        Ok(wanted.is_none_or(|wanted| !has_settings(&running, &wanted)))
    }

    /// Whether etcd and the API server have certificates from the CA with the fingerprint `issuing`, and
    /// files with the CAs of the fingerprint `accepted`. A running etcd must also have started with
    /// the latter, because it reads them only then (`pkg/rotate/pki/etcd` of Talos).
    pub async fn uses_etcd_cas(&self, issuing: &str, accepted: &str) -> Result<bool, TalosError> {
        let (etcd, api_server, running) = tokio::try_join!(
            self.get::<specs::EtcdPkiStatus>(CERTIFICATES, "etcd"),
            self.get::<specs::SecretsStatus>(API_SERVER_CERTIFICATES, "static-pods"),
            self.get::<specs::EtcdServiceSpec>(RUNNING_SETTINGS, "etcd"),
        )?;
        let has_etcd_files = etcd.is_some_and(|files| {
            files.ca_fingerprint == accepted && files.issuing_ca_fingerprint == issuing
        });
        let has_api_server_files = api_server.is_some_and(|files| {
            files.etcd_ca_fingerprint == accepted && files.etcd_issuing_ca_fingerprint == issuing
        });
        let has_restarted = running.is_none_or(|running| running.ca_fingerprint == accepted);
        Ok(has_etcd_files && has_api_server_files && has_restarted)
    }

    /// The ID of the node's own member; `None` if it has none.
    pub async fn etcd_local_member_id(&self) -> Result<Option<u64>, TalosError> {
        let spec: Option<specs::EtcdMember> = self.get(LOCAL_MEMBER, "local").await?;
        Ok(spec.and_then(|spec| u64::from_str_radix(spec.member_id.trim(), 16).ok()))
    }
}

/// Whether the command line of etcd has all that the configuration asks for (`BuildArgs` in Talos).
fn has_settings(running: &specs::EtcdServiceSpec, wanted: &specs::EtcdSpec) -> bool {
    let has = |name: &str, value: &str| running.args.contains(&format!("--{name}={value}"));
    running.image == wanted.image
        && has("name", &wanted.name)
        && wanted
            .extra_args
            .iter()
            .all(|(name, all)| all.values.iter().all(|value| has(name, value)))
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
