//! The settings that a release of Talos breaks. The source is `hack/release.toml` of siderolabs/talos.

use crate::support::version::Minor;
use ichor_crds::TalosMachine;
use ichor_machineconfig::Config;
use serde_json::Value;

struct Row {
    release: Minor,
    /// Where the setting may be: the kind of a document, and a path that passes through lists.
    places: &'static [(&'static str, &'static str)],
    /// Tests a text there, or a key of a map.
    matches: fn(&str) -> bool,
    effect: &'static str,
    remedy: &'static str,
}

const TABLE: [Row; 5] = [
    Row {
        release: Minor::new(1, 15),
        places: &[
            ("v1alpha1", "cluster.proxy.mode"),
            ("v1alpha1", "cluster.proxy.extraArgs.proxy-mode"),
            ("KubeProxyConfig", "mode"),
        ],
        matches: |mode| mode == "ipvs",
        effect: "no longer loads the modules for kube-proxy's mode ipvs",
        remedy: "Use the mode nftables, or load ip_vs, ip_vs_rr and xt_ipvs on all machines",
    },
    Row {
        release: Minor::new(1, 15),
        places: &[("ExtensionServiceConfig", "name")],
        matches: |name| name == "multipathd",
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
        effect: "ignores the section [metrics] for containerd",
        remedy: r#"Rename it to [plugins."io.containerd.server.v1.metrics"]"#,
    },
];

/// Returns the minor release of a version if the machine runs an older one.
pub fn new_release(machine: &TalosMachine, version: &str) -> Option<Minor> {
    let runs = machine
        .status
        .as_ref()
        .and_then(|status| Minor::of(status.talos_version.as_deref()?));
    Minor::of(version).filter(|release| runs < Some(*release))
}

/// Whether Ichor knows of anything that a release breaks.
pub fn has_rows(release: Minor) -> bool {
    TABLE.iter().any(|row| row.release == release)
}

/// Returns the address of the notes of a release.
pub fn release_notes(release: Minor) -> String {
    format!("https://github.com/siderolabs/talos/releases/tag/{release}.0")
}

/// Says what a release breaks in a configuration. The texts have none of its values.
pub fn warnings(release: Minor, config: &Config) -> Vec<String> {
    let applies = |row: &&Row| {
        row.places.iter().any(|(kind, path)| {
            let mut documents = config.documents().iter();
            documents.any(|document| {
                document.kind() == *kind && has(document.value(), path, row.matches)
            })
        })
    };
    let rows = TABLE
        .iter()
        .filter(|row| row.release == release)
        .filter(applies);
    rows.map(|row| format!("Talos {release} {}. {}", row.effect, row.remedy))
        .collect()
}

fn has(value: &Value, path: &str, matches: fn(&str) -> bool) -> bool {
    let (field, rest) = path.split_once('.').unwrap_or((path, ""));
    match value {
        Value::Array(items) => items.iter().any(|item| has(item, path, matches)),
        Value::Object(fields) if path.is_empty() => fields.keys().any(|key| matches(key)),
        Value::Object(_) => has(&value[field], rest, matches),
        Value::String(text) => path.is_empty() && matches(text),
        Value::Null | Value::Bool(_) | Value::Number(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
            assert!(warnings(Minor::new(1, 14), &config).is_empty());
        }
    }
}
