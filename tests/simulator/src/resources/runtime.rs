//! Resources about the stage, boot, security, platform, version and services.

use std::fmt::Write;

use super::Draft;
use crate::config::Install;
use crate::node::{Node, Stage, State};
use crate::proto::specs;

pub fn drafts(node: &Node, kind: &str) -> Vec<Draft> {
    match kind {
        "MachineStatuses.runtime.talos.dev" => vec![machine_status(node)],
        "BootIDs.runtime.talos.dev" => vec![boot_id(node)],
        "SecurityStates.talos.dev" => {
            let secure_boot = node.machine.spec.image.secure_boot;
            let spec = specs::SecurityState {
                secure_boot,
                booted_with_uki: node.machine.spec.image.has_sd_boot(),
                pcr_signing_key_fingerprint: if secure_boot {
                    "4B:5D:68:2A".to_owned()
                } else {
                    String::new()
                },
                se_linux_state: if node.machine.spec.image.enforces_selinux {
                    2
                } else {
                    0
                },
                ..specs::SecurityState::default()
            };
            let owner = "runtime.SecurityStateController";
            vec![Draft::new(
                "runtime",
                "SecurityStates.talos.dev",
                "securitystate",
                owner,
                &spec,
                format!("secureBoot: {secure_boot}\n"),
            )]
        }
        "ExtensionStatuses.runtime.talos.dev" => extensions(node),
        "UnattendedInstallStatuses.runtime.talos.dev" => installation(node).into_iter().collect(),
        "PlatformMetadatas.talos.dev" => vec![platform(node)],
        "Versions.runtime.talos.dev" => {
            let version = node.release().version;
            let yaml = format!("name: Talos\nversion: {version}\n");
            let spec = specs::Version {
                name: "Talos".to_owned(),
                version,
            };
            vec![Draft::new(
                "runtime",
                "Versions.runtime.talos.dev",
                "version",
                "runtime.VersionController",
                &spec,
                yaml,
            )]
        }
        "Services.v1alpha1.talos.dev" => services(node)
            .into_iter()
            .filter(|service| service.state == "Running")
            .map(|service| Draft {
                // Talos creates the resource anew at each start of a service.
                changed: node
                    .read(|state| state.restart_of(service.id))
                    .map(|time| (1, time)),
                ..service.draft()
            })
            .collect(),
        _ => Vec::new(),
    }
}

fn machine_status(node: &Node) -> Draft {
    let (stage, mut unmet) = node.read(|state| (state.stage, state.unmet.clone()));
    if stage == Stage::Running && etcd_unhealthy(node) {
        unmet.push(("services".to_owned(), "etcd not healthy".to_owned()));
    }
    if stage == Stage::Running
        && node.read(|state| state.disk_full || state.knows_of_hung_kubelet())
    {
        unmet.push(("services".to_owned(), "kubelet not healthy".to_owned()));
    }
    if stage == Stage::Running && node.read(State::flaps) {
        let why = "containerd not healthy, cri not healthy, kubelet not healthy";
        unmet.push(("services".to_owned(), why.to_owned()));
    }
    if stage == Stage::Running && !node.read(State::runs_kubelet) {
        unmet.push(("services".to_owned(), "kubelet not running".to_owned()));
    }
    if stage == Stage::Running && node.read(|state| state.api_server.fails_probes()) {
        let name = node.read(|state| state.hostname(&node.machine));
        let why = format!("kube-system/kube-apiserver-{name} not ready");
        unmet.push(("staticPods".to_owned(), why));
    }
    if stage == Stage::Running && (node.read(State::api_server_exits) || lacks_api_servers(node)) {
        let name = node.read(|state| state.hostname(&node.machine));
        let why = format!("node {name:?} status is not available yet");
        unmet.push(("nodeReady".to_owned(), why));
    } else if node.read(|state| state.lacks_pod_network)
        && matches!(stage, Stage::Booting | Stage::Running)
    {
        let name = node.read(|state| state.hostname(&node.machine));
        unmet.push((
            "nodeReady".to_owned(),
            format!("node {name:?} is not ready"),
        ));
    }
    let ready = unmet.is_empty();
    let mut yaml = format!("stage: {}\nstatus:\n    ready: {ready}\n", stage.text());
    if ready {
        yaml.push_str("    unmetConditions: []\n");
    } else {
        yaml.push_str("    unmetConditions:\n");
        for (name, reason) in &unmet {
            // Writing into a String cannot fail.
            let _ok = write!(yaml, "        - name: {name}\n          reason: {reason}\n");
        }
    }
    let unmet_conditions = unmet
        .into_iter()
        .map(|(name, reason)| specs::UnmetCondition { name, reason })
        .collect();
    let spec = specs::MachineStatus {
        stage: stage as i32,
        status: Some(specs::MachineStatusStatus {
            ready,
            unmet_conditions,
        }),
    };
    let owner = "runtime.MachineStatusController";
    Draft::new(
        "runtime",
        "MachineStatuses.runtime.talos.dev",
        "machine",
        owner,
        &spec,
        yaml,
    )
}

/// Returns whether Talos has defined no API server for this control plane, and none runs elsewhere in its cluster.
fn lacks_api_servers(node: &Node) -> bool {
    if !node.read(|state| state.etcd_running && state.api_server.pod.is_none()) {
        return false;
    }
    let cluster = node.read(State::cluster_id);
    let serves =
        |state: &State| state.api_server.ready_from.is_some() && state.cluster_id() == cluster;
    !node.shared.nodes().iter().any(|other| other.read(serves))
}

fn boot_id(node: &Node) -> Draft {
    let boot_id = node.read(|state| state.boot_id.clone());
    let yaml = format!("bootID: {boot_id}\n");
    let spec = specs::BootId { boot_id };
    Draft::new(
        "runtime",
        "BootIDs.runtime.talos.dev",
        "boot-id",
        "runtime.BootIDController",
        &spec,
        yaml,
    )
}

/// The Image Factory adds its schematic as the last extension.
fn extensions(node: &Node) -> Vec<Draft> {
    let spec = &node.machine.spec;
    let release = node.release();
    let (names, definition, url) = match &release.built {
        Some((built, url)) => (built.extensions.as_slice(), built.text.as_str(), url),
        None if release.schematic == spec.image.schematic => {
            let image = &spec.image;
            (
                image.extensions.as_slice(),
                image.definition.as_str(),
                &image.factory,
            )
        }
        // The content of other schematics is unknown.
        None => (&[][..], "", &spec.image.factory),
    };
    let own = names
        .iter()
        .map(|name| name.trim_start_matches("siderolabs/"));
    let own = own.map(|name| (name, "1.0.0", "Sidero Labs", ""));
    let factory = format!("Image Factory ({url})");
    let schematic = release.schematic.as_deref().filter(|_| !spec.container);
    let all = own.chain(schematic.map(|id| ("schematic", id, factory.as_str(), definition)));
    let drafts = all.enumerate().map(|(number, (name, version, author, extra_info))| {
        let status = specs::ExtensionStatus {
            image: format!("{number}.sqsh"),
            metadata: Some(specs::ExtensionMetadata {
                name: name.to_owned(),
                version: version.to_owned(),
                author: author.to_owned(),
                extra_info: extra_info.to_owned(),
            }),
        };
        let yaml = format!(
            "image: {number}.sqsh\nmetadata:\n    name: {name}\n    version: {version}\n    author: {author}\n"
        );
        Draft::new(
            "runtime",
            "ExtensionStatuses.runtime.talos.dev",
            &number.to_string(),
            "runtime.ExtensionStatusController",
            &status,
            yaml,
        )
    });
    drafts.collect()
}

/// Talos reports no error while it repeats a pull, nor after it has taken the partitions of a failed installer for an installation.
fn installation(node: &Node) -> Option<Draft> {
    let error = node.read(|state| state.final_install_error);
    let (phase, word) = node.read(|state| {
        let install = state.config.as_ref()?.install.as_ref()?;
        matches!(install, Install::Expression { .. }).then(|| match state.system_disk() {
            _ if error.is_some() => (4, "failed"),
            None => (1, "installing"),
            Some(_) => (2, "installed"),
        })
    })?;
    let (error, yaml) = (
        error.map_or_default(str::to_owned),
        format!("phase: {word}\n"),
    );
    Some(Draft::new(
        "runtime",
        "UnattendedInstallStatuses.runtime.talos.dev",
        "unattended-install",
        "runtime.UnattendedInstallController",
        &specs::UnattendedInstallStatus { phase, error },
        yaml,
    ))
}

fn platform(node: &Node) -> Draft {
    let platform = if node.machine.spec.container {
        "container".to_owned()
    } else {
        node.release().platform.unwrap_or_default()
    };
    let hostname = node.machine.hostname.clone();
    let yaml = format!("platform: {platform}\nhostname: {hostname}\ninstanceType: 2CPU-2048RAM\n");
    let spec = specs::PlatformMetadata {
        platform,
        hostname,
        instance_type: "2CPU-2048RAM".to_owned(),
        ..Default::default()
    };
    let owner = "network.PlatformConfigApplyController";
    Draft::new(
        "runtime",
        "PlatformMetadatas.talos.dev",
        "platformmetadata",
        owner,
        &spec,
        yaml,
    )
}

/// A Talos service.
pub struct Service {
    /// Its ID.
    pub id: &'static str,
    /// `Running`, `Initialized`, `Preparing`, `Waiting` or `Failed`.
    pub state: &'static str,
    /// Last event.
    pub message: &'static str,
    /// Whether the last health check succeeded.
    pub healthy: bool,
    /// Whether there was no health check yet.
    pub unknown: bool,
    /// Message of the last health check.
    pub last_message: &'static str,
}

impl Service {
    fn running(id: &'static str) -> Self {
        Self {
            id,
            state: "Running",
            message: "Health check successful",
            healthy: true,
            unknown: false,
            last_message: "",
        }
    }

    fn preparing(id: &'static str) -> Self {
        Self {
            state: "Preparing",
            message: "Running pre state",
            healthy: false,
            unknown: true,
            ..Self::running(id)
        }
    }

    fn waiting(id: &'static str) -> Self {
        Self {
            state: "Waiting",
            message: "Waiting for volumes to be mounted",
            ..Self::preparing(id)
        }
    }

    fn failed(id: &'static str, message: &'static str) -> Self {
        Self {
            state: "Failed",
            message,
            ..Self::preparing(id)
        }
    }

    /// Returns whether Talos restarts it again and again.
    pub fn keeps_exiting(&self) -> bool {
        self.message.contains("going to restart")
    }

    /// Returns whether it has a log. Talos registers one when it starts the process.
    pub fn has_log(&self) -> bool {
        !self.message.starts_with("Failed to run pre stage")
    }

    fn crashing(id: &'static str, message: &'static str) -> Self {
        Self {
            state: "Waiting",
            message,
            healthy: false,
            last_message: "service not running",
            ..Self::running(id)
        }
    }

    fn unhealthy(id: &'static str) -> Self {
        Self {
            healthy: false,
            last_message: "context deadline exceeded",
            ..Self::running(id)
        }
    }

    fn draft(self) -> Draft {
        let running = self.state == "Running";
        let (healthy, unknown) = (self.healthy, self.unknown);
        let yaml = format!("running: {running}\nhealthy: {healthy}\nunknown: {unknown}\n");
        let spec = specs::Service {
            running,
            healthy,
            unknown,
        };
        Draft::new(
            "runtime",
            "Services.v1alpha1.talos.dev",
            self.id,
            "v1alpha1.ServiceController",
            &spec,
            yaml,
        )
    }
}

/// Returns the services that currently run, sorted by ID.
pub fn services(node: &Node) -> Vec<Service> {
    let (configured, control_plane, etcd, runtime) = node.read(|state| {
        (
            state.config.is_some(),
            state.is_control_plane(),
            state.etcd_running,
            state.runtime,
        )
    });
    let mut services = vec![Service::running("apid"), Service::running("containerd")];
    services.push(match (configured, runtime) {
        (true, true) => Service::running("cri"),
        (true, false) => Service::preparing("cri"),
        (false, _) => Service::waiting("cri"),
    });
    // The controllers load the service only when they have settings and data for it.
    let is_loaded = node.read(|state| {
        !state.has_etcd_controllers()
            || (state.member.is_some() && state.membership.service.is_some())
    });
    if control_plane && is_loaded {
        services.push(match (etcd, etcd_unhealthy(node)) {
            (true, false) => Service::running("etcd"),
            (true, true) => Service::unhealthy("etcd"),
            (false, _) if node.read(State::lacks_etcd_address) => Service::waiting("etcd"),
            (false, _) if node.read(|state| state.has_refused_etcd_flag) => Service::failed(
                "etcd",
                "Failed to run pre stage: extra arg \"listen-client-urls\" is not allowed",
            ),
            (false, _) if etcd_crashes(node) => Service::crashing(
                "etcd",
                "Error running Containerd(etcd), going to restart forever: task \"etcd\" failed: exit code 2",
            ),
            (false, _) => match node.read(|state| state.etcd_failure) {
                Some(message) => Service::failed("etcd", message),
                None => Service::preparing("etcd"),
            },
        });
    }
    if node.read(|state| state.slots.has_waiting_service) {
        services.push(Service {
            message: "Waiting for a file to exist",
            ..Service::waiting("ext-qemu-guest-agent")
        });
    }
    // Talos loads this service when it has the settings for it.
    if configured && node.read(|state| state.kubelet_settings().is_some()) {
        services.push(if runtime && node.read(|state| state.disk_full) {
            Service {
                message: "Health check failed: connection refused",
                last_message: "connection refused",
                ..Service::unhealthy("kubelet")
            }
        } else if node.read(State::knows_of_hung_kubelet) {
            Service {
                message: "Health check failed: context deadline exceeded",
                last_message: "context deadline exceeded",
                ..Service::unhealthy("kubelet")
            }
        } else if node.read(State::runs_kubelet) {
            Service::running("kubelet")
        } else if node.read(State::kubelet_crashes) {
            Service::crashing(
                "kubelet",
                "Error running Containerd(kubelet), going to restart forever",
            )
        } else {
            Service::preparing("kubelet")
        });
    } else if node.read(State::lacks_node_address) {
        services.push(Service {
            state: "Initialized",
            message: "",
            ..Service::preparing("kubelet")
        });
    }
    services.push(Service::running("machined"));
    if control_plane {
        services.push(Service::running("trustd"));
    }
    if node.read(State::flaps) {
        let loaded = ["containerd", "cri", "kubelet"];
        for service in services.iter_mut().filter(|one| loaded.contains(&one.id)) {
            *service = Service::unhealthy(service.id);
        }
    }
    services
}

/// Returns whether it has an unknown flag, or its data belongs to a removed member.
fn etcd_crashes(node: &Node) -> bool {
    node.read(|state| state.etcd_exits)
        || node
            .read(|state| state.member)
            .is_some_and(|id| node.with_etcd(|etcd| etcd.member(id).is_none()))
}

/// Returns whether quorum has been lost for so long that the health check of a running etcd fails.
fn etcd_unhealthy(node: &Node) -> bool {
    let running = node.read(|state| state.etcd_running);
    let patience = crate::spec::ms(node.shared.timings.member_gone);
    running
        && node
            .with_etcd(|etcd| etcd.lost_for())
            .is_some_and(|lost| lost > patience)
}
