//! Finds the settings in a configuration that stop working after an upgrade of Talos.

use crate::Config;
use crate::talos::features::Since;
use crate::talos::releases::documents::Documents;
use crate::talos::releases::version::Minor;
use crate::talos::releases::{Break, RELEASES, Stops};
use ichor_crds::TalosMachine;

/// The way of a machine from one version of Talos to another.
#[derive(Clone, Copy, Debug)]
pub struct Step<'a> {
    /// The version that the machine runs, if that is known.
    pub from: Option<&'a str>,
    /// The version that it gets.
    pub to: &'a str,
}

/// A setting with which an upgrade stops a machine, its etcd, its API server or the installer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    since: Since,
    backport: Option<Since>,
    /// Whether the new installer refuses to begin. Otherwise, the machine may not come back.
    pub stops_installer: bool,
    /// The effect and the remedy, without a value from the configuration.
    pub text: String,
}

impl<'a> Step<'a> {
    /// Returns the step of a machine to a version.
    pub fn of(machine: &'a TalosMachine, to: &'a str) -> Self {
        let status = machine.status.as_ref();
        let from = status.and_then(|status| status.talos_version.as_deref());
        Self { from, to }
    }

    /// Returns the new minor release, if the step begins at an older or an unknown one.
    pub fn new_release(self) -> Option<Minor> {
        Minor::of(self.to).filter(|release| self.from.and_then(Minor::of) < Some(*release))
    }

    /// Whether Ichor knows of anything that the step breaks.
    pub fn has_known_breakage(self) -> bool {
        rows().any(|row| self.crosses(row.since, row.backport))
    }

    /// Returns a warning for each setting in a configuration that the step breaks. The warnings quote
    /// no value from the configuration.
    pub fn warnings(self, config: &Config) -> Vec<String> {
        let crossed = rows().filter(|row| self.crosses(row.since, row.backport));
        found(crossed, config).map(Break::text).collect()
    }

    /// Whether an obstacle begins within the step.
    pub fn meets(self, obstacle: &Obstacle) -> bool {
        self.crosses(obstacle.since, obstacle.backport)
    }

    /// No upgrade skips a minor release, so an unknown version counts as one of the release before.
    fn crosses(self, since: Since, backport: Option<Since>) -> bool {
        let was_broken = match self.from.filter(|version| Minor::of(version).is_some()) {
            Some(version) => is_broken_in(version, since, backport),
            None => Some(since.minor) < Minor::of(self.to),
        };
        !was_broken && is_broken_in(self.to, since, backport)
    }
}

/// Returns the URL of the release notes of a minor release.
pub fn release_notes(release: Minor) -> String {
    format!("https://github.com/siderolabs/talos/releases/tag/{release}.0")
}

/// Returns the obstacles in a machine's configuration, for all releases.
pub fn obstacles(config: &Config, is_control_plane: bool) -> Vec<Obstacle> {
    let stopping = rows().filter(|row| match row.stops {
        Stops::Nothing => false,
        Stops::ControlPlane => is_control_plane,
        Stops::Machine | Stops::Installer => true,
    });
    found(stopping, config)
        .map(|row| Obstacle {
            since: row.since,
            backport: row.backport,
            stops_installer: row.stops == Stops::Installer,
            text: row.text(),
        })
        .collect()
}

/// Says why any of these versions rejects a configuration that earlier ones accept.
pub fn rejections(versions: &[String], config: &Config) -> Vec<String> {
    let rejecting = rows().filter(|row| {
        row.stops == Stops::Installer
            && versions
                .iter()
                .any(|version| is_broken_in(version, row.since, row.backport))
    });
    found(rejecting, config).map(Break::text).collect()
}

fn rows() -> impl Iterator<Item = &'static Break> {
    RELEASES.iter().flat_map(|release| release.breaks)
}

/// Selects the rows whose setting a configuration has.
fn found(
    rows: impl Iterator<Item = &'static Break>,
    config: &Config,
) -> impl Iterator<Item = &'static Break> {
    let documents = config.documents().iter();
    let documents = Documents(documents.map(|it| (it.kind(), it.value())).collect());
    rows.filter(move |row| (row.finds)(&documents))
}

fn is_broken_in(version: &str, since: Since, backport: Option<Since>) -> bool {
    let backport = backport.filter(|backport| Minor::of(version) == Some(backport.minor));
    backport.unwrap_or(since).is_reached_by(version) == Some(true)
}

impl Break {
    fn text(&self) -> String {
        let (since, effect, remedy) = (self.since, self.effect, self.remedy);
        match self.backport {
            Some(backport) => format!("Talos {since}, like {backport}, {effect}. {remedy}"),
            None => format!("Talos {since} {effect}. {remedy}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{CONTRACTS, sample};

    /// Returns the warnings for the first version of a minor release.
    fn warnings(release: Minor, config: &Config) -> Vec<String> {
        let to = &format!("{release}.0");
        Step { from: None, to }.warnings(config)
    }

    #[test]
    fn a_patch_release_and_its_backport_break_a_setting_once() {
        let text = "{version: v1alpha1, machine: {time: {servers: [/dev/rtc0]}}}";
        let config = Config::parse(text).expect("a configuration");
        for (from, to, want) in [
            ("v1.13.9", "v1.13.10", 0),
            ("v1.13.9", "v1.13.11", 1),
            ("v1.13.9", "v1.14.2", 0),
            ("v1.13.9", "v1.14.3", 1),
            ("v1.13.14", "v1.14.9", 0),
            ("v1.14.2", "v1.15.0", 1),
            ("v1.14.3", "v1.15.0", 0),
        ] {
            let from = Some(from);
            assert_eq!(
                Step { from, to }.warnings(&config).len(),
                want,
                "{from:?} {to}"
            );
        }
    }

    #[test]
    fn the_files_of_extension_services_may_have_one_mebibyte() {
        let step = Step {
            from: Some("v1.13.9"),
            to: "v1.14.9",
        };
        for (bytes, want) in [(1 << 19, 0), ((1 << 20) + 1, 1)] {
            let file = format!("{{mountPath: /a, content: {}}}", "a".repeat(bytes));
            let text = format!(
                "{{apiVersion: v1alpha1, kind: ExtensionServiceConfig, name: a, configFiles: [{file}]}}"
            );
            let config = Config::parse(&text).expect("a configuration");
            assert_eq!(step.warnings(&config).len(), want, "{bytes}");
        }
    }

    #[test]
    fn no_release_breaks_a_default_configuration() {
        for contract in CONTRACTS {
            for is_control_plane in [true, false] {
                let config = sample(contract, is_control_plane).expect("a sample");
                for row in RELEASES {
                    let step = Step {
                        from: Some("v1.9.0"),
                        to: row.last_patch,
                    };
                    assert_eq!(step.warnings(&config), [""; 0], "{contract}");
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
            assert_eq!(found.first().map(|it| it.since.minor), want, "{text}");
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
            (
                document(r#"CRICustomizationConfig, name: a, content: "[grpc]""#),
                Some("[ttrpc]"),
            ),
            (
                document(r#"CRICustomizationConfig, name: a, content: "[debug]\naddress = 'x'""#),
                Some("[debug]"),
            ),
            (
                document(
                    r#"CRICustomizationConfig, name: a, content: "[debug]\nlevel = 'x'\n[a]\naddress = 'x'""#,
                ),
                None,
            ),
            (
                main(
                    "cluster: {apiServer: {extraArgs: {authentication-token-webhook-version: v1}}}",
                ),
                None,
            ),
            (
                document("ExistingVolumeConfig, name: a, mount: {readOnly: true}"),
                Some("readOnly"),
            ),
            (service("nut-client", "'${FILE}'"), None),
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
