//! Pulls and upgrades. The checks, their order and their errors were read in Talos's source (`internal/app/lifecycle/`,
//! `internal/app/images/`, `v1alpha1_server.go` and `internal/pkg/etcd/`).

use std::sync::Arc;

use futures::StreamExt;
use prost::Message;
use tonic::{Code, Status};

use super::lifecycle::unsupported;
use crate::etcd::{Etcd, RemoveError};
use crate::node::{Image, Node, State};
use crate::proto::machine::{self as pb, ContainerDriver, ContainerdInstance, ContainerdNamespace};
use crate::serve::{Reply, Request};

/// ImageService.Pull.
pub fn pull(node: &Node, request: &Request) -> Result<Reply, Status> {
    let request: pb::ImageServicePullRequest = request.message()?;
    let image = pull_into(node, store(request.containerd)?, &request.image_ref)?;
    let progress = pb::ImageServicePullResponse {
        pull_progress: Some(pb::ImageServicePullProgress::default()),
        ..pb::ImageServicePullResponse::default()
    };
    let name = pb::ImageServicePullResponse {
        name: image.pinned,
        pull_progress: None,
    };
    Ok(Reply::many(&[progress, name]))
}

/// MachineService.ImagePull, which always uses the containerd of the CRI.
pub fn image_pull(node: &Node, request: &Request) -> Result<Reply, Status> {
    let request: pb::ImagePullRequest = request.message()?;
    let instance = ContainerdInstance {
        driver: ContainerDriver::Cri.into(),
        namespace: request.namespace,
    };
    pull_into(node, store(Some(instance))?, &request.reference)?;
    Ok(super::empty())
}

fn pull_into(node: &Node, store: ContainerdInstance, reference: &str) -> Result<Image, Status> {
    let pulled = node.change(|state| state.images.pull(store, reference));
    pulled.map_err(|error| match error.code() {
        Code::NotFound => Status::not_found(format!("error pulling image: {}", error.message())),
        _ => error,
    })
}

fn store(instance: Option<ContainerdInstance>) -> Result<ContainerdInstance, Status> {
    let instance = instance.unwrap_or_default();
    match (instance.driver(), instance.namespace()) {
        (_, ContainerdNamespace::NsUnknown) => Err(Status::invalid_argument(
            "invalid containerd namespace NS_UNKNOWN",
        )),
        (ContainerDriver::Containerd, ContainerdNamespace::NsCri) => Err(Status::invalid_argument(
            "cannot use CRI namespace with containerd driver",
        )),
        _ => Ok(instance),
    }
}

/// LifecycleService.Upgrade.
pub fn install(node: &Arc<Node>, request: &Request) -> Result<Reply, Status> {
    if node.machine.spec.container {
        return Err(unsupported(node));
    }
    let request: pb::LifecycleUpgradeRequest = request.message()?;
    let is_in_cri = request
        .containerd
        .is_some_and(|store| store.driver() == ContainerDriver::Cri);
    if is_in_cri && node.machine.spec.image.enforces_selinux && node.minor_version() >= 15 {
        return Err(Status::failed_precondition(
            "upgrade using the CRI containerd instance is not supported when SELinux is in enforcing mode, use the in-memory containerd instance instead (talosctl upgrade --namespace inmem)",
        ));
    }
    let image = node.change(|state| {
        let image = installable(state, request)?;
        state.installing = true;
        Ok::<_, Status>(image)
    })?;
    let stream = node.start_installer(image).map(|progress| {
        let response = Some(progress);
        let progress = Some(pb::LifecycleProgress { response });
        let message = pb::LifecycleProgressResponse { progress };
        Ok(message.encode_to_vec().into())
    });
    Ok(Reply::Many(stream.boxed()))
}

fn installable(state: &State, request: pb::LifecycleUpgradeRequest) -> Result<Image, Status> {
    if state.installing {
        return Err(Status::failed_precondition(
            "another installation/upgrade is already in progress",
        ));
    }
    if state.system_disk().is_none() {
        return Err(Status::failed_precondition("machine is not installed"));
    }
    let name = request.source.unwrap_or_default().image_name;
    if name.is_empty() {
        return Err(Status::invalid_argument("installer image name is required"));
    }
    let failed = |text: String| Status::internal(format!("upgrade failed: {text}"));
    let store = store(request.containerd).map_err(|error| {
        let text = error.message();
        failed(format!("rpc error: code = InvalidArgument desc = {text}"))
    })?;
    state.images.get(store, &name).ok_or_else(|| {
        failed(format!(
            "installer image {name:?} not found in containerd store: image {name:?}: not found"
        ))
    })
}

/// MachineService.Upgrade. It pulls the image by itself, whatever the CRI has.
pub fn upgrade(node: &Arc<Node>, request: &Request) -> Result<Reply, Status> {
    let request: pb::UpgradeRequest = request.message()?;
    if node.machine.spec.container || request.stage {
        return Err(unsupported(node));
    }
    if node.read(|state| state.system_disk().is_none()) {
        return Err(Status::failed_precondition("Talos is not installed"));
    }
    let image = Image::resolve(&request.image).map_err(|error| {
        let (image, text) = (&request.image, error.message());
        Status::unknown(format!(
            "error validating installer image {image:?}: {text}"
        ))
    })?;
    let preserve_forces = matches!(
        node.release().numbers(),
        Some((12, 9..) | (13, 4..) | (14.., _))
    );
    let is_forced = request.force || (request.preserve && preserve_forces);
    if !is_forced && node.read(State::is_control_plane) {
        node.with_etcd(|etcd| check_etcd(etcd))
            .map_err(Status::unknown)?;
    }
    Ok(Reply::one(&pb::UpgradeResponse {
        messages: vec![pb::Upgrade {
            metadata: None,
            ack: "Upgrade request received".to_owned(),
            actor_id: node.upgrade(image),
        }],
    }))
}

fn check_etcd(etcd: &Etcd) -> Result<(), String> {
    if etcd.leader().is_none() {
        let reason = RemoveError::NoLeader;
        return Err(format!("failed to acquire upgrade mutex: {reason}"));
    }
    let members = etcd.members();
    let reason = match members.iter().find(|it| !it.running || it.learner) {
        _ if members.len() == 2 => {
            "etcd member count(2) is insufficient to maintain quorum if upgrade commences".into()
        }
        Some(member) if member.hostname.is_empty() => format!(
            "etcd member {:016x} is not started, all members must be running to perform an upgrade",
            member.id
        ),
        Some(member) => format!(
            "etcd member {:016x} is not healthy; all members must be healthy to perform an upgrade: context deadline exceeded",
            member.id
        ),
        None => return Ok(()),
    };
    Err(format!("error validating etcd for upgrade: {reason}"))
}
