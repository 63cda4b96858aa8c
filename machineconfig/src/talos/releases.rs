//! Has one row for each minor release of Talos that Ichor knows.

pub(crate) mod documents;
pub mod version;

use super::MAIN;
use TestStatus::{Preview, Tested};
use documents::Documents;
use version::{Minor, Since};

/// A minor release of Talos.
pub struct Release {
    /// The release, which also names its contract.
    pub minor: Minor,
    /// The newest known patch release, which Ichor suggests as a step of an upgrade.
    pub last_patch: &'static str,
    /// The minor release of etcd (`DefaultEtcdVersion` in Talos's `pkg/machinery/constants`).
    pub etcd: &'static str,
    /// How well Ichor is tested with the release.
    pub status: TestStatus,
    pub(crate) defaults: Defaults,
    /// The settings that stop working with the release, or with one of its patch releases.
    pub(crate) breaks: &'static [Break],
}

/// How well Ichor is tested with a release. `docs/reference/test-status.md` has the details.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TestStatus {
    /// The release is supported.
    Tested,
    /// Ichor has not managed real machines with the release, and warns about that.
    Preview,
}

/// The generated default configurations of a contract, with placeholders for secrets.
pub(crate) struct Defaults {
    pub contract: &'static str,
    pub control_plane: &'static str,
    pub worker: &'static str,
}

/// A setting that a release of Talos breaks.
pub(crate) struct Break {
    /// The first release that breaks the setting.
    pub since: Since,
    /// The patch release from which on the minor release before it does the same.
    pub backport: Option<Since>,
    /// Whether a configuration has the setting.
    pub finds: fn(&Documents<'_>) -> bool,
    pub stops: Stops,
    /// What goes wrong. It completes the sentence "Talos v1.x …".
    pub effect: &'static str,
    pub remedy: &'static str,
}

/// What an upgrade with a setting stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stops {
    /// Only a feature stops working.
    Nothing,
    ControlPlane,
    Machine,
    /// The release rejects the configuration, so its installer exits, and no boot could load it.
    Installer,
}

macro_rules! defaults {
    ($contract:literal) => {
        Defaults {
            contract: $contract,
            control_plane: include_str!(concat!(
                "../../data/samples/",
                $contract,
                "-controlplane.yaml"
            )),
            worker: include_str!(concat!("../../data/samples/", $contract, "-worker.yaml")),
        }
    };
}

/// The releases, from the oldest to the newest.
#[rustfmt::skip]
pub const RELEASES: &[Release] = &[
    Release { minor: Minor::new(1, 9), last_patch: "v1.9.6", etcd: "3.5", status: Tested, defaults: defaults!("v1.9"), breaks: &[] },
    Release { minor: Minor::new(1, 10), last_patch: "v1.10.9", etcd: "3.5", status: Tested, defaults: defaults!("v1.10"), breaks: BREAKS_1_10 },
    Release { minor: Minor::new(1, 11), last_patch: "v1.11.6", etcd: "3.6", status: Tested, defaults: defaults!("v1.11"), breaks: &[] },
    Release { minor: Minor::new(1, 12), last_patch: "v1.12.12", etcd: "3.6", status: Tested, defaults: defaults!("v1.12"), breaks: &[] },
    Release { minor: Minor::new(1, 13), last_patch: "v1.13.14", etcd: "3.6", status: Tested, defaults: defaults!("v1.13"), breaks: &[] },
    Release { minor: Minor::new(1, 14), last_patch: "v1.14.9", etcd: "3.7", status: Tested, defaults: defaults!("v1.14"), breaks: BREAKS_1_14 },
    Release { minor: Minor::new(1, 15), last_patch: "v1.15.0", etcd: "3.7", status: Preview, defaults: defaults!("v1.15"), breaks: BREAKS_1_15 },
];

/// Returns the row of a release.
pub fn of(minor: Minor) -> Option<&'static Release> {
    RELEASES.iter().find(|release| release.minor == minor)
}

// What a release breaks is in Talos's `hack/release.toml`, and what it rejects in the functions
// `Validate` below `pkg/machinery/config`.

const BREAKS_1_10: &[Break] = &[
    // Talos 1.10 to 1.13 write `machine.files` before `/etc/kubernetes` is writable.
    Break {
        since: Since::new(10, 0),
        backport: None,
        finds: |all| {
            all.has(MAIN, "machine.files.path", |path| {
                path.starts_with("/etc/kubernetes/manifests/")
            })
        },
        stops: Stops::Machine,
        effect: "does not boot with a file of machine.files in /etc/kubernetes/manifests",
        remedy: "Declare the static Pod in machine.pods",
    },
];

const BREAKS_1_14: &[Break] = &[
    // siderolabs/extensions#1220 was merged after v1.14.0-rc.1. Talos 1.13 has no EtcFileConfig.
    Break {
        since: Since::new(14, 0),
        backport: None,
        finds: |all| {
            all.has("ExtensionServiceConfig", "name", |name| {
                name == "multipathd"
            })
        },
        stops: Stops::Nothing,
        effect: "probably does not use the ExtensionServiceConfig multipathd, so that service waits",
        remedy: "Once the machine runs this release, put its file into an EtcFileConfig with the name multipath.conf",
    },
    // A configuration does not show who scrapes etcd, so only its firewall is checked.
    Break {
        since: Since::new(14, 0),
        backport: None,
        finds: |all| all.has_rule_for_port(2379) && !all.has_rule_for_port(2383),
        stops: Stops::Nothing,
        effect: "moves etcd's metrics and HTTP API from port 2379 to 2383, which no NetworkRuleConfig covers",
        remedy: "Add 2383 to the rule for 2379. If you scrape 2379, change that port too",
    },
    Break {
        since: Since::new(14, 0),
        backport: None,
        finds: |all| {
            all.has(MAIN, "cluster.etcd.image", |image| {
                image.contains(":v3.5.") || image.contains(":3.5.")
            })
        },
        stops: Stops::ControlPlane,
        effect: "cannot start etcd 3.5",
        remedy: "Set cluster.etcd.image to etcd 3.6 first",
    },
    // etcd refuses cipher suites with TLS 1.3. Talos reserves the other arguments (`services/etcd.go`).
    Break {
        since: Since::new(14, 0),
        backport: None,
        finds: |all| {
            all.has(MAIN, "cluster.etcd.extraArgs", |argument| {
                matches!(
                    argument,
                    "cipher-suites"
                        | "feature-gates"
                        | "listen-client-http-urls"
                        | "tls-min-version"
                        | "watch-progress-notify-interval"
                )
            })
        },
        stops: Stops::ControlPlane,
        effect: "cannot start etcd with cipher-suites, feature-gates, listen-client-http-urls, tls-min-version or watch-progress-notify-interval",
        remedy: "Remove them from cluster.etcd.extraArgs",
    },
    Break {
        since: Since::new(14, 0),
        backport: None,
        finds: |all| {
            all.has(MAIN, "cluster.etcd.extraArgs", |argument| {
                argument.starts_with("experimental-")
            })
        },
        stops: Stops::ControlPlane,
        effect: "has etcd 3.7 by default, which does not start with the arguments experimental-*",
        remedy: "Remove them from cluster.etcd.extraArgs, or use their stable names",
    },
    // Talos reserves this argument (`k8s/control_plane_final.go`).
    Break {
        since: Since::new(14, 0),
        backport: None,
        finds: |all| {
            all.has(MAIN, "cluster.apiServer.extraArgs", |argument| {
                argument == "tls-min-version"
            })
        },
        stops: Stops::ControlPlane,
        effect: "requires TLS 1.3, and does not start the API server with the argument tls-min-version",
        remedy: "Remove it from cluster.apiServer.extraArgs",
    },
    Break {
        since: Since::new(14, 1),
        backport: None,
        finds: |all| all.has_service_account_without_endpoint(),
        stops: Stops::Installer,
        effect: "rejects cluster.serviceAccount without cluster.controlPlane.endpoint",
        remedy: "Move both to their documents with ichor config migrate",
    },
    Break {
        since: Since::new(14, 3),
        backport: Some(Since::new(13, 11)),
        finds: |all| all.has_wrong_time_device(),
        stops: Stops::Installer,
        effect: "rejects a time device that is not /dev/ptp*, or that is among the servers of ntp",
        remedy: "Name such a device in ptp.devices of a TimeSyncConfig",
    },
    Break {
        since: Since::new(14, 8),
        backport: None,
        finds: |all| all.has("EtcFileConfig", "name", |name| !documents::is_clean(name)),
        stops: Stops::Installer,
        effect: "rejects the name of an EtcFileConfig",
        remedy: "Write it without //, /./, /../ or a slash at its end",
    },
    Break {
        since: Since::new(14, 8),
        backport: Some(Since::new(13, 14)),
        finds: |all| all.extension_file_bytes() > 1 << 20,
        stops: Stops::Nothing,
        effect: "does not deliver the files of extension services, which exceed 1 MiB together",
        remedy: "Shorten the files in your ExtensionServiceConfigs",
    },
];

const BREAKS_1_15: &[Break] = &[
    Break {
        since: Since::new(15, 0),
        backport: None,
        finds: |all| {
            let is_ipvs = |mode: &str| mode == "ipvs";
            all.has(MAIN, "cluster.proxy.mode", is_ipvs)
                || all.has(MAIN, "cluster.proxy.extraArgs.proxy-mode", is_ipvs)
                || all.has("KubeProxyConfig", "mode", is_ipvs)
        },
        stops: Stops::Nothing,
        effect: "no longer loads the modules for kube-proxy's mode ipvs",
        remedy: "Use the mode nftables, or load ip_vs, ip_vs_rr and xt_ipvs on all machines",
    },
    Break {
        since: Since::new(15, 0),
        backport: None,
        finds: |all| {
            all.has("ExtensionServiceConfig", "name", |name| {
                name == "multipathd"
            })
        },
        stops: Stops::Nothing,
        effect: "does not use the ExtensionServiceConfig multipathd, so that service waits",
        remedy: "Put its file into an EtcFileConfig with the name multipath.conf",
    },
    Break {
        since: Since::new(15, 0),
        backport: None,
        finds: |all| all.has_containerd_section("[metrics]"),
        stops: Stops::Nothing,
        effect: "ignores the section [metrics] for containerd",
        remedy: r#"Rename it to [plugins."io.containerd.server.v1.metrics"]"#,
    },
    Break {
        since: Since::new(15, 0),
        backport: None,
        finds: |all| {
            ["[grpc]", "[ttrpc]"]
                .into_iter()
                .any(|name| all.has_containerd_section(name))
                || all.has_containerd_debug_address()
        },
        stops: Stops::Nothing,
        effect: "ignores the sections [grpc] and [ttrpc] for containerd, and the address in [debug]",
        remedy: r#"Move these settings below [plugins."io.containerd.server.v1.NAME"]"#,
    },
    Break {
        since: Since::new(15, 0),
        backport: None,
        finds: |all| {
            ["ExistingVolumeConfig", "ExternalVolumeConfig"]
                .into_iter()
                .flat_map(|kind| all.of(kind))
                .any(|volume| volume["mount"]["readOnly"] == true)
        },
        stops: Stops::Nothing,
        effect: "lets no Pod write to a volume with mount.readOnly",
        remedy: "If a Pod writes there, remove that setting",
    },
    Break {
        since: Since::new(15, 0),
        backport: None,
        finds: |all| {
            all.has("ExtensionServiceConfig", "configFiles.mountPath", |path| {
                !path.strip_prefix('/').is_some_and(documents::is_clean)
            })
        },
        stops: Stops::Installer,
        effect: "rejects a mountPath of an ExtensionServiceConfig",
        remedy: "Write an absolute path without //, /./, /../ or a slash at its end",
    },
    Break {
        since: Since::new(15, 0),
        backport: None,
        finds: |all| all.has_overlapping_extension_files(),
        stops: Stops::Installer,
        effect: "rejects an ExtensionServiceConfig that has a mountPath twice, or one below another",
        remedy: "Keep one file for each path",
    },
    Break {
        since: Since::new(15, 0),
        backport: None,
        finds: |all| {
            all.has("ExtensionServiceConfig", "name", |name| {
                name.contains(|letter| !matches!(letter, 'a'..='z' | '0'..='9' | '-' | '_'))
            })
        },
        stops: Stops::Installer,
        effect: "rejects the name of an ExtensionServiceConfig",
        remedy: "Use only a-z, digits, - and _",
    },
    Break {
        since: Since::new(15, 0),
        backport: None,
        finds: |all| {
            all.has("KubeAPIServerConfig", "extraArgs", |argument| {
                argument.starts_with("authentication-token-webhook-")
            })
        },
        stops: Stops::Installer,
        effect: "rejects the arguments authentication-token-webhook-* in a KubeAPIServerConfig",
        remedy: "Remove them before the upgrade, and add a KubeAuthenticationWebhookConfig after it",
    },
    Break {
        since: Since::new(15, 0),
        backport: None,
        finds: |all| all.has_authorizer_without_connection(),
        stops: Stops::Installer,
        effect: "rejects a webhook authorizer with KubeConfigFile, or with neither connectionInfo nor kubeconfig",
        remedy: "Use InClusterConfig, or remove the KubeAuthorizerConfig before the upgrade, and give it a kubeconfig after it",
    },
    Break {
        since: Since::new(15, 0),
        backport: None,
        finds: |all| {
            all.has("KubeAuthorizerConfig", "name", |name| {
                !ichor_crds::is_object_name(name)
            })
        },
        stops: Stops::Installer,
        effect: "rejects the name of a KubeAuthorizerConfig",
        remedy: "Use a DNS name in lower case",
    },
    Break {
        since: Since::new(15, 0),
        backport: None,
        finds: |all| {
            all.has(
                "BGPInstanceConfig",
                "neighbors.holdTime",
                documents::is_wrong_hold_time,
            )
        },
        stops: Stops::Installer,
        effect: "rejects the holdTime of a BGP neighbor",
        remedy: "Write whole seconds from 3s to 65535s",
    },
    Break {
        since: Since::new(15, 0),
        backport: None,
        finds: |all| all.has_container_with_unknown_volume(),
        stops: Stops::Installer,
        effect: "rejects a ContainerConfig that mounts an undeclared volume",
        remedy: "Declare the volume on the same machine",
    },
    Break {
        since: Since::new(15, 0),
        backport: None,
        finds: |all| all.has_container_with_repeated_dependency(),
        stops: Stops::Installer,
        effect: "rejects a ContainerConfig that lists a dependency twice",
        remedy: "Keep one item for each",
    },
    Break {
        since: Since::new(15, 0),
        backport: None,
        finds: |all| all.has_external_volume_with_taken_name(),
        stops: Stops::Installer,
        effect: "rejects an ExternalVolumeConfig with the name of a user volume or an existing volume",
        remedy: "Rename one of them",
    },
    Break {
        since: Since::new(15, 0),
        backport: None,
        finds: |all| all.enforces_reservation_on_containers(),
        stops: Stops::Installer,
        effect: "rejects a kubelet that enforces reserved memory on the cgroup /taloscontainers",
        remedy: "Name another cgroup, or remove the reservation from enforceNodeAllocatable",
    },
];
