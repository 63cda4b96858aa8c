//! What older versions of Talos do not support, from their source. Before 1.13, maintenance mode had a server of its own.

use tonic::Status;

use crate::node::Node;
use crate::serve::Request;

/// Resource types and the minor versions that introduced them.
const SINCE: [(&str, u32); 4] = [
    ("BootIDs.runtime.talos.dev", 14),
    ("EtcdMembershipStatuses.etcd.talos.dev", 15),
    ("EtcdServiceSpecs.etcd.talos.dev", 15),
    ("Versions.runtime.talos.dev", 10),
];

/// Rejects a call that the version of the machine does not support.
pub fn check(node: &Node, request: &Request) -> Result<(), Status> {
    let minor = node.minor_version();
    if let Some(kind) = request.resource()
        && SINCE
            .iter()
            .any(|(name, since)| *name == kind && minor < *since)
    {
        return Err(Status::permission_denied(format!(
            "resource type \"{kind}\" is not supported"
        )));
    }
    let service = request.service();
    if minor < 13 && ["machine.ImageService", "machine.LifecycleService"].contains(&service) {
        return Err(Status::unimplemented(format!("unknown service {service}")));
    }
    if minor >= 13 || node.read(|state| state.config.is_some()) {
        return Ok(());
    }
    let refuse = |text: &str| Err(Status::unimplemented(text));
    match (request.method(), request.json["mode"].as_str()) {
        ("Version", _) => refuse("API is not implemented in maintenance mode"),
        ("Read", _) => refuse("method Read not implemented"),
        ("ApplyConfiguration", Some("NO_REBOOT")) => {
            refuse("apply configuration --mode='no-reboot' is not supported in maintenance mode")
        }
        ("ApplyConfiguration", Some("STAGED")) => {
            refuse("apply configuration --mode='staged' is not supported in maintenance mode")
        }
        _ => Ok(()),
    }
}
