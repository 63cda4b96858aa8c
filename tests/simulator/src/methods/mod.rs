//! The implementation of each method, after the call has been routed to a machine.

mod cosi;
pub(crate) mod database;
mod etcd;
mod info;
mod kubeconfig;
mod lifecycle;
mod logs;
mod newer;
mod older;
mod snapshot;
mod storage;
mod upgrade;

use std::sync::Arc;

use prost::Message;
use tonic::Status;

use crate::node::{Node, Sequence};
use crate::proto::{common, machine, time};
use crate::roles;
use crate::serve::{Reply, Request};

/// Checks the caller's roles and processes the call.
pub async fn handle(node: &Arc<Node>, request: &Request) -> Result<Reply, Status> {
    let (maintenance, gone) = node.read(|state| (state.config.is_none(), state.daemon_gone));
    if gone {
        return Err(Status::unavailable(DAEMON_GONE));
    }
    older::check(node, request)?;
    newer::check(node, request)?;
    let service = request.service();
    if !roles::allowed(service, request.method(), maintenance).meets(request.roles) {
        return Err(not_authorized());
    }
    match service {
        "machine.MachineService" => machine_service(node, request).await,
        "machine.ImageService" if request.method() == "Pull" => upgrade::pull(node, request),
        "machine.LifecycleService" if request.method() == "Upgrade" => {
            upgrade::install(node, request)
        }
        "machine.LifecycleService" => Err(lifecycle::unsupported(node)),
        "machine.StorageService" | "storage.StorageService" => storage::handle(node, request),
        "time.TimeService" if request.method() == "TimeCheck" => time_check(node, request),
        "cosi.resource.State" => cosi::handle(node, request),
        _ => Err(unknown(request)),
    }
}

/// Like `handle`, but a sequence does not start, because another one holds the lock, and a Bootstrap is lost.
pub async fn without_effect(node: &Arc<Node>, request: &Request) -> Result<Reply, Status> {
    match request.method() {
        "Reset" | "Reboot" | "Upgrade" => {
            let other = node.change(|state| state.sequence.replace(Sequence::Shutdown));
            let outcome = handle(node, request).await;
            node.change(|state| state.sequence = other);
            outcome
        }
        "Bootstrap" => {
            let held = node.change(|state| std::mem::replace(&mut state.etcd_held, true));
            let outcome = handle(node, request).await;
            node.change(|state| {
                state.bootstrap = None;
                state.etcd_held = held;
            });
            outcome
        }
        _ => handle(node, request).await,
    }
}

/// Like `handle`, but the sequence that the call starts hangs.
pub async fn stalling(node: &Arc<Node>, request: &Request, serving: bool) -> Result<Reply, Status> {
    node.change(|state| state.next_stall = Some(serving));
    let outcome = handle(node, request).await;
    node.change(|state| state.next_stall = None);
    outcome
}

const DAEMON_GONE: &str = "connection error: desc = \"transport: Error while dialing: dial unix /system/run/machined/machine.sock: connect: no such file or directory\"";

async fn machine_service(node: &Arc<Node>, request: &Request) -> Result<Reply, Status> {
    match request.method() {
        "Logs" | "LogsContainers" | "Dmesg" => logs::handle(node, request),
        "Version" | "Hostname" | "SystemStat" | "Memory" | "ServiceList" | "Mounts"
        | "DiskUsage" | "List" | "Read" | "ServiceStart" | "ServiceStop" | "ServiceRestart" => {
            info::handle(node, request)
        }
        "EtcdMemberList"
        | "EtcdStatus"
        | "EtcdAlarmList"
        | "EtcdAlarmDisarm"
        | "EtcdRemoveMemberByID"
        | "EtcdLeaveCluster"
        | "EtcdForfeitLeadership"
        | "EtcdSnapshot"
        | "EtcdDefragment" => etcd::handle(node, request).await,
        "ApplyConfiguration"
        | "Reset"
        | "Reboot"
        | "Shutdown"
        | "Bootstrap"
        | "Rollback"
        | "MetaWrite"
        | "MetaDelete"
        | "Kubeconfig"
        | "GenerateClientConfiguration" => lifecycle::handle(node, request).await,
        "EtcdRecover" => snapshot::upload(node, request).await,
        "ImagePull" => upgrade::image_pull(node, request),
        "Upgrade" => upgrade::upgrade(node, request),
        _ => Err(unknown(request)),
    }
}

fn time_check(node: &Node, request: &Request) -> Result<Reply, Status> {
    let server = request.message::<time::TimeRequest>()?.server;
    if !node.read(|state| state.reaches_time_server(&server)) {
        return Err(Status::unknown(format!(
            "error querying NTP server {server:?}: i/o timeout"
        )));
    }
    Ok(Reply::one(&time::TimeResponse {
        messages: vec![time::Time::default()],
    }))
}

fn unknown(request: &Request) -> Status {
    Status::unimplemented(format!(
        "unknown method {} for service {}",
        request.method(),
        request.service()
    ))
}

/// Returns the error of every role check.
pub(crate) fn not_authorized() -> Status {
    Status::permission_denied("not authorized")
}

/// Rejects a method that only control planes support. `api` is Talos's name for it.
fn only_control_plane(node: &Node, api: &str) -> Result<(), Status> {
    if node.read(crate::node::State::is_control_plane) {
        return Ok(());
    }
    Err(Status::unimplemented(format!(
        "{api} is only available on control plane nodes"
    )))
}

/// Returns the response of methods without a result: one message without fields.
fn empty() -> Reply {
    Reply::one(&machine::EmptyResponse {
        messages: vec![common::Empty::default()],
    })
}

/// Returns a stream with one `common.Data`.
fn data(bytes: Vec<u8>) -> Reply {
    let message = common::Data {
        metadata: None,
        bytes,
    };
    Reply::Many(Box::pin(futures::stream::iter([Ok(message
        .encode_to_vec()
        .into())])))
}
