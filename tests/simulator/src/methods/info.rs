//! Methods that report information about the machine.

use std::sync::Arc;

use tonic::Status;

use super::data;
use crate::node::{Node, State};
use crate::proto::machine as pb;
use crate::resources::services;
use crate::serve::{Reply, Request};

pub fn handle(node: &Arc<Node>, request: &Request) -> Result<Reply, Status> {
    Ok(match request.method() {
        "Version" => version(node),
        "Hostname" => {
            // In a container, the kernel's hostname, which this method returns, cannot be set.
            let kernel = node
                .machine
                .spec
                .container
                .then(|| node.machine.hostname.clone());
            let hostname =
                kernel.unwrap_or_else(|| node.read(|state| state.hostname(&node.machine)));
            Reply::one(&pb::HostnameResponse {
                messages: vec![pb::Hostname {
                    metadata: None,
                    hostname,
                }],
            })
        }
        "SystemStat" => system_stat(node),
        "Memory" => Reply::one(&pb::MemoryResponse {
            messages: vec![pb::Memory {
                metadata: None,
                meminfo: Some(pb::MemInfo {
                    memtotal: 8 << 20,
                    memavailable: 5 << 20,
                }),
            }],
        }),
        "ServiceList" => service_list(node),
        "Mounts" => {
            let stat = |filesystem: &str, mounted_on: &str, size, available| pb::MountStat {
                filesystem: filesystem.to_owned(),
                size,
                available,
                mounted_on: mounted_on.to_owned(),
            };
            let free = node.read(|state| if state.disk_full { 0 } else { 16 << 30 });
            let stats = vec![
                stat("overlay", "/", 20 << 30, 16 << 30),
                stat("/dev/sda5", "/system/state", 100 << 20, 94 << 20),
                stat("/dev/sda6", "/var", 20 << 30, free),
            ];
            Reply::one(&pb::MountsResponse {
                messages: vec![pb::Mounts {
                    metadata: None,
                    stats,
                }],
            })
        }
        "DiskUsage" => disk_usage(&request.message()?),
        "List" => return list(node, &request.message()?),
        "Read" => return read(node, &request.message()?),
        action => return service_action(node, action, &request.message()?),
    })
}

/// Four processors, whose use swings between 10% and 30%.
fn system_stat(node: &Node) -> Reply {
    let boot_time = node.read(|state| state.boot_time);
    let seconds = crate::clock::now().as_duration() - jiff::SignedDuration::from_secs(boot_time);
    let seconds = seconds.as_secs_f64();
    let user = 0.8 * seconds + 2.0 * (seconds / 5.0).sin();
    Reply::one(&pb::SystemStatResponse {
        messages: vec![pb::SystemStat {
            metadata: None,
            boot_time: u64::try_from(boot_time).unwrap_or_default(),
            cpu_total: Some(pb::CpuStat {
                user,
                idle: 4.0 * seconds - user,
                ..pb::CpuStat::default()
            }),
            cpu: vec![pb::OneCpu {}; 4],
        }],
    })
}

fn version(node: &Node) -> Reply {
    let spec = &node.machine.spec;
    let configured = node.read(|state| state.config.is_some() || state.leaving_maintenance);
    let mode = if spec.container { "container" } else { "metal" };
    Reply::one(&pb::VersionResponse {
        messages: vec![pb::Version {
            metadata: None,
            version: Some(pb::VersionInfo {
                tag: node.release().version,
                sha: "undefined".to_owned(),
                built: String::new(),
                go_version: "go1.26.8".to_owned(),
                os: "linux".to_owned(),
                arch: "amd64".to_owned(),
            }),
            platform: Some(pb::PlatformInfo {
                name: mode.to_owned(),
                mode: mode.to_owned(),
            }),
            features: configured.then_some(pb::FeaturesInfo { rbac: true }),
        }],
    })
}

const ZERO_TIME: prost_types::Timestamp = prost_types::Timestamp {
    seconds: -62_135_596_800,
    nanos: 0,
};

fn service_list(node: &Node) -> Reply {
    let seconds = node.read(|state| state.boot_time);
    let boot = prost_types::Timestamp { seconds, nanos: 0 };
    let now = node.read(State::timestamp);
    let services = services(node)
        .into_iter()
        .map(|service| {
            let restart = node.read(|state| state.restart_of(service.id));
            (restart.unwrap_or(boot), service)
        })
        .map(|(when, service)| pb::ServiceInfo {
            id: service.id.to_owned(),
            state: service.state.to_owned(),
            events: Some(pb::ServiceEvents {
                events: earlier_events(node, service.id)
                    .into_iter()
                    .chain([event(service.state, service.message, when)])
                    // Talos has an event for each exit. Only the first and the last one are listed here.
                    .chain(
                        service
                            .keeps_exiting()
                            .then(|| event(service.state, service.message, now)),
                    )
                    .collect(),
            }),
            health: Some(pb::ServiceHealth {
                unknown: service.unknown,
                healthy: service.healthy,
                last_message: service.last_message.to_owned(),
                // This is Go's zero time until the first health check.
                last_change: Some(if service.unknown { ZERO_TIME } else { when }),
            }),
        })
        .collect();
    Reply::one(&pb::ServiceListResponse {
        messages: vec![pb::ServiceList {
            metadata: None,
            services,
        }],
    })
}

/// Returns the events of a service before its last one. Only the exits of the kubelet are simulated, and a start of its service after them.
fn earlier_events(node: &Node, service: &str) -> Vec<pb::ServiceEvent> {
    const EXIT: &str = "Error running Containerd(kubelet), going to restart forever: task \"kubelet\" failed: exit code 137";
    let (exits, restart) = node.read(|state| (state.kubelet_exits.clone(), state.kubelet_restart));
    if service != "kubelet" || exits.is_empty() {
        return Vec::new();
    }
    let mut events: Vec<_> = exits
        .into_iter()
        .map(|time| event("Waiting", EXIT, time))
        .chain(restart.map(|time| event("Preparing", "Running pre state", time)))
        .collect();
    events.sort_by_key(|event| event.ts.map(|time| (time.seconds, time.nanos)));
    events
}

fn event(state: &str, message: &str, time: prost_types::Timestamp) -> pb::ServiceEvent {
    pb::ServiceEvent {
        msg: message.to_owned(),
        state: state.to_owned(),
        ts: Some(time),
    }
}

fn disk_usage(request: &pb::DiskUsageRequest) -> Reply {
    let messages: Vec<_> = request
        .paths
        .iter()
        .map(|path| {
            let exists = ["/var", "/system", "/etc"].contains(&path.as_str());
            pb::DiskUsageInfo {
                metadata: None,
                name: path.clone(),
                size: if exists { 180_010_499 } else { 0 },
                error: if exists {
                    String::new()
                } else {
                    format!("lstat {path}: no such file or directory")
                },
                relative_name: if exists { ".".to_owned() } else { path.clone() },
            }
        })
        .collect();
    Reply::many(&messages)
}

/// Lists the data directory of etcd. Other directories are not simulated.
fn list(node: &Node, request: &pb::ListRequest) -> Result<Reply, Status> {
    let root = request.root.as_str();
    let is_mounted = node.read(|state| state.runtime && state.is_control_plane());
    if root != "/var/lib/etcd" || !is_mounted {
        let text = format!("lstat {root}: no such file or directory");
        return Err(Status::unknown(text));
    }
    let directory = |name: String, relative: &str| pb::FileInfo {
        name,
        is_dir: true,
        relative_name: relative.to_owned(),
        ..pb::FileInfo::default()
    };
    let mut items = vec![directory(root.to_owned(), ".")];
    if node.read(|state| state.member.is_some() || state.etcd_files) {
        items.push(directory(format!("{root}/member"), "member"));
    }
    Ok(Reply::many(&items))
}

fn read(node: &Node, request: &pb::ReadRequest) -> Result<Reply, Status> {
    match request.path.as_str() {
        "/proc/sys/kernel/random/boot_id" => Ok(data(
            format!("{}\n", node.read(|state| state.boot_id.clone())).into_bytes(),
        )),
        "/proc/cmdline" => {
            let release = node.release();
            let platform = release.platform.unwrap_or_default();
            let arguments = release.kernel_arguments.join(" ");
            let line =
                format!("talos.platform={platform} console=tty0 slab_nomerge pti=on {arguments}");
            Ok(data(format!("{}\n", line.trim_end()).into_bytes()))
        }
        "/etc/hostname" => Ok(data(
            format!("{}\n", node.read(|state| state.hostname(&node.machine))).into_bytes(),
        )),
        "/" | "/etc" | "/var" | "/system" | "/proc" => {
            Err(Status::unknown("path must be a regular file"))
        }
        path => Err(Status::not_found(format!(
            "stat {path}: no such file or directory"
        ))),
    }
}

fn service_action(
    node: &Arc<Node>,
    action: &str,
    request: &pb::ServiceRequest,
) -> Result<Reply, Status> {
    const CONTROLLABLE: [&str; 4] = ["kubelet", "etcd", "trustd", "cri"];
    const KNOWN: [&str; 7] = [
        "apid",
        "containerd",
        "machined",
        "kubelet",
        "etcd",
        "trustd",
        "cri",
    ];
    let id = request.id.as_str();
    if !KNOWN.contains(&id) {
        return Err(Status::unknown(format!("service \"{id}\" not defined")));
    }
    let verb = match action {
        "ServiceStop" => "stop",
        "ServiceRestart" => "restart",
        _ => "start",
    };
    let is_supported = match verb {
        "stop" => CONTROLLABLE.contains(&id),
        "restart" => id == "kubelet",
        _ => true,
    };
    if !is_supported {
        return Err(Status::unknown(format!(
            "service \"{id}\" doesn't support {verb} operation via API"
        )));
    }
    if verb == "restart" {
        node.restart_kubelet();
    }
    let resp = format!("Service \"{id}\" {verb}ed");
    Ok(Reply::one(&pb::ServiceActionResponse {
        messages: vec![pb::ServiceAction {
            metadata: None,
            resp,
        }],
    }))
}
