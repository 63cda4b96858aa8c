//! Etcd methods: rejected on workers, hanging before Bootstrap, and with the errors of each method without quorum.

use std::sync::Arc;

use tonic::Status;

use super::{database, empty, only_control_plane, snapshot};
use crate::etcd::RemoveError;
use crate::node::Node;
use crate::proto::machine as pb;
use crate::serve::{Reply, Request};
use crate::spec::ms;

pub async fn handle(node: &Arc<Node>, request: &Request) -> Result<Reply, Status> {
    let method = request.method();
    only_control_plane(node, api(method))?;
    if !node.read(|state| state.etcd_running) {
        return not_running(node, request).await;
    }
    if let Some(lost) = node.with_etcd(|etcd| etcd.lost_for()) {
        return quorum_lost(node, request, lost).await;
    }
    match method {
        "EtcdMemberList" => Ok(member_list(node)),
        "EtcdStatus" => status(node, &[]).await,
        "EtcdAlarmList" => database::list_alarms(node).await,
        "EtcdAlarmDisarm" => database::disarm(node).await,
        "EtcdRemoveMemberByID" => remove(node, request),
        "EtcdLeaveCluster" => leave(node).await,
        "EtcdForfeitLeadership" => {
            if node.with_etcd(|etcd| etcd.members().len()) == 1 {
                return Err(Status::unknown(
                    "failed to forfeit leadership: cannot forfeit leadership, only one member",
                ));
            }
            let id = node.read(|state| state.member).unwrap_or_default();
            let member = node.with_etcd(|etcd| etcd.forfeit(id)).unwrap_or_default();
            let message = pb::EtcdForfeitLeadership {
                metadata: None,
                member,
            };
            Ok(Reply::one(&pb::EtcdForfeitLeadershipResponse {
                messages: vec![message],
            }))
        }
        "EtcdSnapshot" => snapshot::download(node).await,
        _ => database::defragment(node).await,
    }
}

/// Returns Talos's name of a method in "... is only available on control plane nodes".
fn api(method: &str) -> &'static str {
    match method {
        "EtcdMemberList" => "member list",
        "EtcdStatus" => "etcd status",
        "EtcdAlarmList" => "etcd alarm list",
        "EtcdAlarmDisarm" => "etcd alarm disarm",
        "EtcdRemoveMemberByID" => "etcd remove member",
        "EtcdLeaveCluster" => "etcd leave cluster",
        "EtcdForfeitLeadership" => "etcd forfeit leadership",
        "EtcdSnapshot" => "etcd snapshot",
        _ => "etcd defragment",
    }
}

/// The machine is configured, but its own etcd does not run, so calls hang until the client's deadline. If the member left by itself and
/// its process keeps crashing, methods that concern all members still reach the others through the endpoints of the cluster. If another
/// node removed the member, they do not [talos-removed-member].
async fn not_running(node: &Arc<Node>, request: &Request) -> Result<Reply, Status> {
    let left = node.read(|state| state.member.filter(|id| state.removed != Some(*id)));
    let removed = left.is_some_and(|id| node.with_etcd(|etcd| etcd.member(id).is_none()));
    let quorum = node.with_etcd(|etcd| etcd.leader().is_some());
    match request.method() {
        "EtcdMemberList" if removed && quorum && request.json["query_local"] != true => {
            Ok(member_list(node))
        }
        "EtcdRemoveMemberByID" if removed && quorum => remove(node, request),
        _ => std::future::pending().await,
    }
}

async fn quorum_lost(
    node: &Arc<Node>,
    request: &Request,
    lost: std::time::Duration,
) -> Result<Reply, Status> {
    let timings = &node.shared.timings;
    let fresh = ms(timings.quorum_hang).checked_sub(lost);
    match request.method() {
        "EtcdStatus" if fresh.is_some() => status(node, &[]).await,
        "EtcdStatus" => status(node, &[RemoveError::NoLeader.to_string()]).await,
        "EtcdSnapshot" => snapshot::download(node).await,
        "EtcdDefragment" => database::defragment(node).await,
        "EtcdMemberList" => {
            tokio::time::sleep(fresh.unwrap_or_default() + ms(timings.no_leader)).await;
            match node.with_etcd(|etcd| etcd.leader()) {
                Some(_) => Ok(member_list(node)),
                None => Err(Status::unknown(RemoveError::NoLeader.to_string())),
            }
        }
        "EtcdRemoveMemberByID" => {
            tokio::time::sleep(fresh.unwrap_or_default()).await;
            remove(node, request)
        }
        _ => std::future::pending().await,
    }
}

fn member_list(node: &Node) -> Reply {
    let mut members = node.with_etcd(|etcd| etcd.members().to_vec());
    members.sort_by_key(|member| member.id);
    let list = pb::EtcdMembers {
        metadata: None,
        legacy_members: members
            .iter()
            .map(|member| member.hostname.clone())
            .collect(),
        members: members
            .iter()
            .map(|member| {
                let url = |port: u16| {
                    format!(
                        "https://{}",
                        std::net::SocketAddr::new(member.address, port)
                    )
                };
                pb::EtcdMember {
                    id: member.id,
                    hostname: member.hostname.clone(),
                    peer_urls: vec![url(2380)],
                    client_urls: if member.hostname.is_empty() {
                        Vec::new()
                    } else {
                        vec![url(2379)]
                    },
                    is_learner: member.learner,
                }
            })
            .collect(),
    };
    Reply::one(&pb::EtcdMemberListResponse {
        messages: vec![list],
    })
}

/// etcd lists the alarms of all members after the other errors (`v3rpc/maintenance.go`).
async fn status(node: &Node, errors: &[String]) -> Result<Reply, Status> {
    let database = database::read(node, "query etcd status").await?;
    let id = node.read(|state| state.member).unwrap_or_default();
    let status = node.with_etcd(|etcd| {
        let (raft_term, raft_index) = etcd.raft();
        pb::EtcdMemberStatus {
            protocol_version: "3.7.1".to_owned(),
            db_size: database.size,
            db_size_in_use: database.size_in_use,
            leader: if errors.is_empty() {
                etcd.last_leader().unwrap_or_default()
            } else {
                0
            },
            raft_index,
            raft_term,
            raft_applied_index: raft_index,
            errors: [errors, &database.alarms].concat(),
            is_learner: etcd.member(id).is_some_and(|member| member.learner),
            member_id: id,
            storage_version: "3.7.0".to_owned(),
        }
    });
    let message = pb::EtcdStatus {
        metadata: None,
        member_status: Some(status),
    };
    Ok(Reply::one(&pb::EtcdStatusResponse {
        messages: vec![message],
    }))
}

fn remove(node: &Arc<Node>, request: &Request) -> Result<Reply, Status> {
    let id = request
        .message::<pb::EtcdRemoveMemberByIdRequest>()?
        .member_id;
    match node.remove_member(id) {
        Ok(()) => Ok(empty()),
        Err(RemoveError::NotFound) => Err(Status::not_found(format!(
            "failed to remove member {id}: {}",
            RemoveError::NotFound
        ))),
        Err(error) => Err(Status::unknown(format!(
            "failed to remove member: failed to remove member {id}: {error}"
        ))),
    }
}

/// Removes the member of this machine, then its process and its data. At the next boot, the machine joins as a new member (read in
/// `internal/pkg/etcd/etcd.go` and `services/etcd.go`).
async fn leave(node: &Node) -> Result<Reply, Status> {
    let id = node.read(|state| state.member).unwrap_or_default();
    node.leave_etcd_with_retries().await.map_err(|error| {
        Status::unknown(format!(
            "failed to leave cluster: 1 error(s) occurred:\n\tfailed to remove member {id}: {error}"
        ))
    })?;
    node.change(|state| {
        state.member = None;
        state.membership.has_left = true;
        state.lose_etcd();
    });
    Ok(empty())
}
