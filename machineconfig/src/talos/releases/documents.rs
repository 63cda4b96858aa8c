//! Searches the documents of a configuration for the settings that a release breaks.

use crate::talos::MAIN;
use jiff::SignedDuration;
use serde_json::Value;
use std::collections::BTreeSet;

/// The documents of a configuration, each with its kind.
pub(crate) struct Documents<'a>(pub Vec<(&'a str, &'a Value)>);

impl<'a> Documents<'a> {
    /// Returns the documents of a kind.
    pub(super) fn of(&self, kind: &str) -> impl Iterator<Item = &'a Value> {
        let found = self.0.iter().filter(move |(own, _)| *own == kind);
        found.map(|(_, document)| *document)
    }

    /// Whether any string, number or map key at a dotted path in a document of a kind passes `matches`.
    pub(super) fn has(&self, kind: &str, path: &str, matches: impl Fn(&str) -> bool) -> bool {
        self.of(kind)
            .flat_map(|document| texts(document, path))
            .any(|text| matches(&text))
    }

    /// Whether the firewall has a rule for a port, or for a range such as `2379-2380` that includes it.
    pub(super) fn has_rule_for_port(&self, port: u16) -> bool {
        self.has("NetworkRuleConfig", "portSelector.ports", |range| {
            let (low, high) = range.split_once('-').unwrap_or((range, range));
            let number = |text: &str| text.trim().parse::<u16>().unwrap_or_default();
            (number(low)..=number(high)).contains(&port)
        })
    }

    pub(super) fn has_service_account_without_endpoint(&self) -> bool {
        self.of(MAIN).any(|main| {
            let cluster = &main["cluster"];
            cluster["serviceAccount"].is_object() && cluster["controlPlane"]["endpoint"].is_null()
        })
    }

    pub(super) fn has_wrong_time_device(&self) -> bool {
        let is_device = |server: &str| server.starts_with("/dev/");
        let is_no_clock = |device: &str| {
            device
                .strip_prefix("/dev/ptp")
                .is_none_or(|rest| rest.contains('/'))
        };
        self.has(MAIN, "machine.time.servers", |server| {
            is_device(server) && is_no_clock(server)
        }) || self.has("TimeSyncConfig", "ntp.servers", is_device)
            || self.has("TimeSyncConfig", "ptp.devices", is_no_clock)
    }

    pub(super) fn extension_file_bytes(&self) -> usize {
        self.of("ExtensionServiceConfig")
            .flat_map(|service| texts(service, "configFiles.content"))
            .map(|content| content.len())
            .sum()
    }

    pub(super) fn has_overlapping_extension_files(&self) -> bool {
        self.of("ExtensionServiceConfig").any(|service| {
            let paths = texts(service, "configFiles.mountPath");
            let distinct: BTreeSet<&str> = paths.iter().map(String::as_str).collect();
            let is_below_another = |path: &String| {
                path.match_indices('/')
                    .any(|(end, _)| distinct.contains(&path[..end]))
            };
            distinct.len() < paths.len() || paths.iter().any(is_below_another)
        })
    }

    pub(super) fn has_containerd_section(&self, header: &str) -> bool {
        self.has_containerd_file(|file| {
            file.lines()
                .any(|line| line.trim_start().starts_with(header))
        })
    }

    pub(super) fn has_containerd_debug_address(&self) -> bool {
        self.has_containerd_file(|file| {
            file.lines()
                .map(str::trim_start)
                .skip_while(|line| !line.starts_with("[debug]"))
                .skip(1)
                .take_while(|line| !line.starts_with('['))
                .any(|line| line.starts_with("address"))
        })
    }

    fn has_containerd_file(&self, matches: impl Fn(&str) -> bool) -> bool {
        self.has(MAIN, "machine.files.content", &matches)
            || self.has("CRICustomizationConfig", "content", &matches)
    }

    pub(super) fn has_authorizer_without_connection(&self) -> bool {
        self.of("KubeAuthorizerConfig").any(|authorizer| {
            let connection = &authorizer["webhook"]["connectionInfo"];
            authorizer["type"] == "Webhook"
                && authorizer["kubeconfig"].is_null()
                && (connection.is_null() || connection["type"] == "KubeConfigFile")
        })
    }

    /// Talos 1.14 has the field `userVolume`, which 1.15 still reads.
    pub(super) fn has_container_with_unknown_volume(&self) -> bool {
        let kinds = [
            "ExistingVolumeConfig",
            "ExternalVolumeConfig",
            "InlineDataVolumeConfig",
            "UserVolumeConfig",
        ];
        let is_unknown = |name: &str| !kinds.iter().any(|kind| self.has_document(kind, name));
        self.has("ContainerConfig", "mounts.userVolume.name", is_unknown)
            || self.has("ContainerConfig", "mounts.volume.name", is_unknown)
    }

    pub(super) fn has_container_with_repeated_dependency(&self) -> bool {
        self.of("ContainerConfig").any(|container| {
            ["dependsOn.containers", "lifecycle.dependsOn.containers"]
                .into_iter()
                .any(|path| {
                    let names = texts(container, path);
                    BTreeSet::from_iter(&names).len() < names.len()
                })
        })
    }

    pub(super) fn has_external_volume_with_taken_name(&self) -> bool {
        self.has("ExternalVolumeConfig", "name", |name| {
            self.has_document("UserVolumeConfig", name)
                || self.has_document("ExistingVolumeConfig", name)
        })
    }

    /// Follows `kubelet/memory_limit.go` in Talos's library.
    pub(super) fn enforces_reservation_on_containers(&self) -> bool {
        let in_main = self
            .of(MAIN)
            .map(|main| &main["machine"]["kubelet"]["extraConfig"]);
        let in_document = self.of("KubeletConfig").map(|kubelet| &kubelet["config"]);
        in_main.chain(in_document).any(|settings| {
            let enforced = texts(settings, "enforceNodeAllocatable");
            ["system", "kube"].into_iter().any(|owner| {
                let cgroup = settings[format!("{owner}ReservedCgroup")].as_str();
                enforced.contains(&format!("{owner}-reserved"))
                    && !settings[format!("{owner}Reserved")]["memory"].is_null()
                    && cgroup.is_some_and(|name| name.trim_matches('/') == "taloscontainers")
            })
        })
    }

    fn has_document(&self, kind: &str, name: &str) -> bool {
        self.of(kind).any(|document| document["name"] == name)
    }
}

/// Whether a relative path has only parts that Go's `path.Clean` keeps.
pub(super) fn is_clean(path: &str) -> bool {
    !path.split('/').any(|part| matches!(part, "" | "." | ".."))
}

/// Whether BGP cannot negotiate a time. Zero selects the default.
pub(super) fn is_wrong_hold_time(text: &str) -> bool {
    text.parse::<SignedDuration>().is_ok_and(|time| {
        !time.is_zero() && (time.subsec_nanos() != 0 || !(3..=65_535).contains(&time.as_secs()))
    })
}

/// Returns the strings, numbers and map keys at a dotted path below `value`, from every item of each
/// list on the way. A name or a path with a variable is left out, because its value is not known yet.
fn texts(value: &Value, path: &str) -> Vec<String> {
    let (field, rest) = path.split_once('.').unwrap_or((path, ""));
    match value {
        Value::Array(items) => items.iter().flat_map(|item| texts(item, path)).collect(),
        Value::Object(fields) if path.is_empty() => fields.keys().cloned().collect(),
        Value::Object(_) => texts(&value[field], rest),
        Value::String(text) if path.is_empty() && (text.contains('\n') || !text.contains("${")) => {
            vec![text.clone()]
        }
        Value::Number(number) if path.is_empty() => vec![number.to_string()],
        Value::String(_) | Value::Number(_) | Value::Null | Value::Bool(_) => Vec::new(),
    }
}
