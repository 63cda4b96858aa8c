//! Finds settings that stop working after an upgrade to a new minor release of Talos. The
//! source of the table is `hack/release.toml` in siderolabs/talos.

use crate::MachineExt as _;
use crate::common::version::Minor;
use ichor_crds::TalosMachine;
use ichor_machineconfig::Config;
use serde_json::Value;

/// A setting that a release of Talos breaks.
struct Row {
    release: Minor,
    /// Where the setting may be: the kind of a document, and a dotted path in that document. If the
    /// path leads through a list, every item is searched.
    places: &'static [(&'static str, &'static str)],
    /// Whether the release breaks a value at one of the `places`. The function gets each string,
    /// number or map key there.
    matches: fn(&str) -> bool,
    /// Recognizes a value that solves the problem. If one of the `places` has such a value, there
    /// is no warning.
    unless: Option<fn(&str) -> bool>,
    stops: Stops,
    /// What goes wrong. It completes the sentence "Talos v1.x …".
    effect: &'static str,
    remedy: &'static str,
}

/// The machines that do not come back from an upgrade with a setting.
#[derive(Clone, Copy)]
enum Stops {
    /// Only a feature stops working.
    Nothing,
    ControlPlane,
    Machine,
}

/// A setting with which a machine would not come back from the upgrade to a release.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    /// The release of Talos.
    pub release: Minor,
    /// The effect and the remedy, without a value from the configuration.
    pub text: String,
}

const TABLE: [Row; 12] = [
    // Talos 1.10 to 1.13 write `machine.files` before `/etc/kubernetes` is writable.
    Row {
        release: Minor::new(1, 10),
        places: &[("v1alpha1", "machine.files.path")],
        matches: |path| path.starts_with("/etc/kubernetes/manifests/"),
        unless: None,
        stops: Stops::Machine,
        effect: "does not boot with a file of machine.files in /etc/kubernetes/manifests",
        remedy: "Declare the static Pod in machine.pods",
    },
    // siderolabs/extensions#1220 was merged after v1.14.0-rc.1. Talos 1.13 has no EtcFileConfig.
    Row {
        release: Minor::new(1, 14),
        places: &[("ExtensionServiceConfig", "name")],
        matches: |name| name == "multipathd",
        unless: None,
        stops: Stops::Nothing,
        effect: "probably does not use the ExtensionServiceConfig multipathd, so that service waits",
        remedy: "Once the machine runs this release, put its file into an EtcFileConfig with the name multipath.conf",
    },
    // A configuration does not show who scrapes etcd, so only its firewall is checked.
    Row {
        release: Minor::new(1, 14),
        places: &[("NetworkRuleConfig", "portSelector.ports")],
        matches: |ports| has_port(ports, 2379),
        unless: Some(|ports| has_port(ports, 2383)),
        stops: Stops::Nothing,
        effect: "moves etcd's metrics and HTTP API from port 2379 to 2383, which no NetworkRuleConfig covers",
        remedy: "Add 2383 to the rule for 2379. If you scrape 2379, change that port too",
    },
    Row {
        release: Minor::new(1, 14),
        places: &[("v1alpha1", "cluster.etcd.image")],
        matches: |image| image.contains(":v3.5.") || image.contains(":3.5."),
        unless: None,
        stops: Stops::ControlPlane,
        effect: "cannot start etcd 3.5",
        remedy: "Set cluster.etcd.image to etcd 3.6 first",
    },
    // etcd refuses cipher suites with TLS 1.3. Talos reserves the other arguments
    // (`services/etcd.go`).
    Row {
        release: Minor::new(1, 14),
        places: &[("v1alpha1", "cluster.etcd.extraArgs")],
        matches: |argument| {
            matches!(
                argument,
                "cipher-suites"
                    | "feature-gates"
                    | "listen-client-http-urls"
                    | "tls-min-version"
                    | "watch-progress-notify-interval"
            )
        },
        unless: None,
        stops: Stops::ControlPlane,
        effect: "cannot start etcd with cipher-suites, feature-gates, listen-client-http-urls, tls-min-version or watch-progress-notify-interval",
        remedy: "Remove them from cluster.etcd.extraArgs",
    },
    Row {
        release: Minor::new(1, 14),
        places: &[("v1alpha1", "cluster.etcd.extraArgs")],
        matches: |argument| argument.starts_with("experimental-"),
        unless: None,
        stops: Stops::ControlPlane,
        effect: "has etcd 3.7 by default, which does not start with the arguments experimental-*",
        remedy: "Remove them from cluster.etcd.extraArgs, or use their stable names",
    },
    // Talos reserves this argument (`k8s/control_plane_final.go`).
    Row {
        release: Minor::new(1, 14),
        places: &[("v1alpha1", "cluster.apiServer.extraArgs")],
        matches: |argument| argument == "tls-min-version",
        unless: None,
        stops: Stops::ControlPlane,
        effect: "requires TLS 1.3, and does not start the API server with the argument tls-min-version",
        remedy: "Remove it from cluster.apiServer.extraArgs",
    },
    Row {
        release: Minor::new(1, 15),
        places: &[
            ("v1alpha1", "cluster.proxy.mode"),
            ("v1alpha1", "cluster.proxy.extraArgs.proxy-mode"),
            ("KubeProxyConfig", "mode"),
        ],
        matches: |mode| mode == "ipvs",
        unless: None,
        stops: Stops::Nothing,
        effect: "no longer loads the modules for kube-proxy's mode ipvs",
        remedy: "Use the mode nftables, or load ip_vs, ip_vs_rr and xt_ipvs on all machines",
    },
    Row {
        release: Minor::new(1, 15),
        places: &[("ExtensionServiceConfig", "name")],
        matches: |name| name == "multipathd",
        unless: None,
        stops: Stops::Nothing,
        effect: "does not use the ExtensionServiceConfig multipathd, so that service waits",
        remedy: "Put its file into an EtcFileConfig with the name multipath.conf",
    },
    Row {
        release: Minor::new(1, 15),
        places: &[("ExtensionServiceConfig", "configFiles.mountPath")],
        matches: |path| {
            !path.starts_with('/')
                || path
                    .split('/')
                    .skip(1)
                    .any(|part| matches!(part, "" | "." | ".."))
        },
        unless: None,
        stops: Stops::Machine,
        effect: "rejects a mountPath of an ExtensionServiceConfig, so the machine may not boot",
        remedy: "Write an absolute path without //, /./, /../ or a slash at its end",
    },
    Row {
        release: Minor::new(1, 15),
        places: &[
            ("KubeAPIServerConfig", "extraArgs"),
            ("v1alpha1", "cluster.apiServer.extraArgs"),
        ],
        matches: |argument| argument.starts_with("authentication-token-webhook-"),
        unless: None,
        stops: Stops::Nothing,
        effect: "rejects the arguments authentication-token-webhook-* in a KubeAPIServerConfig",
        remedy: "Replace them with a KubeAuthenticationWebhookConfig",
    },
    Row {
        release: Minor::new(1, 15),
        places: &[
            ("v1alpha1", "machine.files.content"),
            ("CRICustomizationConfig", "content"),
        ],
        matches: |file| {
            file.lines()
                .any(|line| line.trim_start().starts_with("[metrics]"))
        },
        unless: None,
        stops: Stops::Nothing,
        effect: "ignores the section [metrics] for containerd",
        remedy: r#"Rename it to [plugins."io.containerd.server.v1.metrics"]"#,
    },
];

/// Returns the minor release of `version` if the machine runs an older or an unknown release.
pub(crate) fn new_release(machine: &TalosMachine, version: &str) -> Option<Minor> {
    let running = machine.talos_version().and_then(Minor::of);
    Minor::of(version).filter(|release| running < Some(*release))
}

/// Whether Ichor knows of anything that a release breaks.
pub fn has_known_breakage(release: Minor) -> bool {
    TABLE.iter().any(|row| row.release == release)
}

/// Returns the URL of the release notes of a minor release.
pub fn release_notes(release: Minor) -> String {
    format!("https://github.com/siderolabs/talos/releases/tag/{release}.0")
}

/// Returns a warning for each setting in a configuration that a release breaks. The warnings quote
/// no value from the configuration.
pub fn warnings(release: Minor, config: &Config) -> Vec<String> {
    TABLE
        .iter()
        .filter(|row| row.release == release && row.applies_to(config))
        .map(Row::text)
        .collect()
}

/// Returns the settings of a machine's configuration with which it would not come back from an
/// upgrade, for all releases.
pub fn obstacles(config: &Config, is_control_plane: bool) -> Vec<Obstacle> {
    let stops_machine = |row: &&Row| match row.stops {
        Stops::Nothing => false,
        Stops::ControlPlane => is_control_plane,
        Stops::Machine => true,
    };
    TABLE
        .iter()
        .filter(stops_machine)
        .filter(|row| row.applies_to(config))
        .map(|row| Obstacle {
            release: row.release,
            text: row.text(),
        })
        .collect()
}

impl Row {
    fn applies_to(&self, config: &Config) -> bool {
        let finds = |matches: fn(&str) -> bool| {
            self.places.iter().any(|(kind, path)| {
                config.documents().iter().any(|document| {
                    document.kind() == *kind && has_match(document.value(), path, matches)
                })
            })
        };
        finds(self.matches) && !self.unless.is_some_and(finds)
    }

    fn text(&self) -> String {
        format!("Talos {} {}. {}", self.release, self.effect, self.remedy)
    }
}

/// Whether any string, number or map key at the dotted `path` below `value` passes `matches`.
fn has_match(value: &Value, path: &str, matches: fn(&str) -> bool) -> bool {
    let (field, rest) = path.split_once('.').unwrap_or((path, ""));
    match value {
        Value::Array(items) => items.iter().any(|item| has_match(item, path, matches)),
        Value::Object(fields) if path.is_empty() => fields.keys().any(|key| matches(key)),
        Value::Object(_) => has_match(&value[field], rest, matches),
        Value::String(text) => path.is_empty() && matches(text),
        Value::Number(number) => path.is_empty() && matches(&number.to_string()),
        Value::Null | Value::Bool(_) => false,
    }
}

/// Whether a port, or a range such as `2379-2380`, includes this port.
fn has_port(range: &str, port: u16) -> bool {
    let (low, high) = range.split_once('-').unwrap_or((range, range));
    let number = |text: &str| text.trim().parse::<u16>().unwrap_or_default();
    (number(low)..=number(high)).contains(&port)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_machineconfig::{CONTRACTS, sample};

    #[test]
    fn no_release_breaks_a_default_configuration() {
        for contract in CONTRACTS {
            for is_control_plane in [true, false] {
                let config = sample(contract, is_control_plane).expect("a sample");
                for row in &TABLE {
                    assert_eq!(warnings(row.release, &config), [""; 0], "{contract}");
                }
            }
        }
    }

    #[test]
    fn only_a_setting_that_stops_the_machine_is_an_obstacle() {
        let etcd = "cluster: {etcd: {extraArgs: {cipher-suites: a}}}";
        let pod = "machine: {files: [{op: create, path: /etc/kubernetes/manifests/a.yaml}]}";
        for (text, is_control_plane, want) in [
            (etcd, true, Some(Minor::new(1, 14))),
            (etcd, false, None),
            (pod, false, Some(Minor::new(1, 10))),
            ("cluster: {proxy: {mode: ipvs}}", true, None),
        ] {
            let config = Config::parse(&format!("{{version: v1alpha1, {text}}}")).expect(text);
            let found = obstacles(&config, is_control_plane);
            assert_eq!(found.first().map(|it| it.release), want, "{text}");
        }
    }

    #[test]
    fn the_settings_that_talos_1_14_breaks_are_found() {
        let cluster = |text: &str| format!("{{version: v1alpha1, cluster: {{{text}}}}}");
        let document = |text: &str| format!("{{apiVersion: v1alpha1, kind: {text}}}");
        let rule = |ports: &str| {
            document(&format!(
                "NetworkRuleConfig, name: etcd, portSelector: {{ports: [{ports}], protocol: tcp}}"
            ))
        };
        #[rustfmt::skip]
        let cases = [
            (document("ExtensionServiceConfig, name: multipathd"), "EtcFileConfig"),
            (document("ExtensionServiceConfig, name: nut-client"), ""),
            (rule("2379"), "2383"),
            (rule("2379-2380"), "2383"),
            (rule("2379-2380, 2383"), ""),
            (rule("2000-3000"), ""),
            (rule("2381"), ""),
            (cluster("etcd: {image: 'example.com/etcd:v3.5.21'}"), "etcd 3.6"),
            (cluster("etcd: {image: 'example.com/etcd:v3.6.5'}"), ""),
            (cluster("etcd: {extraArgs: {cipher-suites: a}}"), "cipher-suites"),
            (cluster("etcd: {extraArgs: {feature-gates: A=true}}"), "feature-gates"),
            (cluster("etcd: {extraArgs: {experimental-max-learners: '2'}}"), "etcd 3.7"),
            (cluster("etcd: {extraArgs: {listen-metrics-urls: 'http://0.0.0.0:2381'}}"), ""),
            (cluster("apiServer: {extraArgs: {tls-min-version: VersionTLS13}}"), "API server"),
            (cluster("proxy: {mode: ipvs}"), ""),
        ];
        for (text, want) in cases {
            let config = Config::parse(&text).expect("a configuration");
            let found = warnings(Minor::new(1, 14), &config);
            assert_eq!(found.len(), usize::from(!want.is_empty()), "{text}");
            assert!(found.concat().contains(want), "{found:?}");
        }
    }

    #[test]
    fn only_the_rows_of_the_release_that_apply_are_shown() {
        let main = |text: &str| format!("{{version: v1alpha1, {text}}}");
        let document = |text: &str| {
            format!(
                "{{version: v1alpha1, machine: {{}}}}\n---\n{{apiVersion: v1alpha1, kind: {text}}}"
            )
        };
        let service = |name, path| {
            document(&format!(
                "ExtensionServiceConfig, name: {name}, configFiles: [{{content: x, mountPath: {path}}}]"
            ))
        };
        for (text, want) in [
            (main("cluster: {proxy: {mode: ipvs}}"), Some("xt_ipvs")),
            (document("KubeProxyConfig, mode: ipvs"), Some("xt_ipvs")),
            (main("cluster: {proxy: {mode: nftables}}"), None),
            (
                service("multipathd", "/etc/multipath.conf"),
                Some("EtcFileConfig"),
            ),
            (
                service("nut-client", "/etc//upsmon.conf"),
                Some("mountPath"),
            ),
            (service("nut-client", "/etc/upsmon.conf"), None),
            (
                document(
                    "KubeAPIServerConfig, extraArgs: {authentication-token-webhook-version: v1}",
                ),
                Some("KubeAuthenticationWebhookConfig"),
            ),
            (
                main(r#"machine: {files: [{content: "[metrics]\r\n address = 'x'"}]}"#),
                Some("v1.metrics"),
            ),
        ] {
            let config = Config::parse(&text).expect("a configuration");
            let found = warnings(Minor::new(1, 15), &config);
            assert_eq!(found.len(), usize::from(want.is_some()), "{text}");
            assert!(
                want.is_none_or(|words| found[0].contains(words)),
                "{found:?}"
            );
            assert!(warnings(Minor::new(1, 13), &config).is_empty());
        }
    }
}
