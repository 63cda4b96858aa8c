//! Reads the settings that decide whether a boot waits for the time [ask-talos-about-use].
//!
//! Talos starts neither etcd nor the kubelet before it has the time (`services/etcd.go` and
//! `services/kubelet.go`). A running machine stays in sync when its time servers stop responding,
//! so only its next boot shows the problem.

use ichor_machineconfig::Config;
use serde_json::Value;

/// Whether the next boot of a machine would get the time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TimeServers {
    /// A server responds, or the boot does not depend on a server that can be checked.
    #[default]
    NoProblemFound,
    /// No server has responded to repeated queries.
    Silent,
    /// The check itself has failed, or a server has only asked for fewer queries.
    Unread,
}

/// Whether a boot with the configuration `next` waits without a limit for the time servers of the
/// `running` configuration.
pub(crate) fn boot_needs_running_servers(running: &Config, next: &Config) -> bool {
    let time = settings(running);
    // Talos takes a timeout of zero for none.
    let has_boot_timeout = time
        .and_then(|time| time["bootTimeout"].as_str())
        .is_some_and(|timeout| timeout != "0s");
    time == settings(next) && !has_boot_timeout
}

/// Whether the setting at this path belongs to the time sync.
pub(crate) fn has_setting(path: &str) -> bool {
    let path = path.trim_start_matches("document ");
    path.starts_with("machine.time") || path.starts_with("TimeSyncConfig")
}

/// Returns the NTP servers and PTP devices that a configuration names.
pub(crate) fn servers(config: &Config) -> impl Iterator<Item = &str> {
    let time = settings(config);
    ["/servers", "/ntp/servers", "/ptp/devices"]
        .into_iter()
        .filter_map(move |list| time?.pointer(list)?.as_array())
        .flatten()
        .filter_map(Value::as_str)
}

/// Returns the document `TimeSyncConfig`, or else `machine.time`. Talos does not merge the two.
fn settings(config: &Config) -> Option<&Value> {
    let document = |kind: &str| {
        config
            .documents()
            .iter()
            .find(|document| document.kind() == kind)
    };
    match document("TimeSyncConfig") {
        Some(document) => Some(document.value()),
        None => document("v1alpha1")?.value().pointer("/machine/time"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn older(time: &str) -> String {
        format!("machine: {{time: {{{time}}}}}")
    }

    fn newer(time: &str) -> String {
        format!("machine: {{}}\n---\n{{apiVersion: v1alpha1, kind: TimeSyncConfig, {time}}}")
    }

    fn needs_servers(running: &str, next: &str) -> bool {
        let parse = |text| Config::parse(text).expect("a configuration");
        boot_needs_running_servers(&parse(running), &parse(next))
    }

    #[test]
    fn a_boot_waits_for_the_time_unless_it_has_a_timeout() {
        for (config, want) in [
            ("machine: {}".to_owned(), true),
            (older("servers: [a]"), true),
            (older("bootTimeout: 2m"), false),
            (older("bootTimeout: 0s"), true),
            (older("bootTimeout: 0m"), true),
            (newer("ntp: {servers: [a]}"), true),
            (newer("ptp: {devices: [/dev/ptp0]}"), true),
            (newer("bootTimeout: 90s"), false),
            (newer("bootTimeout: 0h"), true),
        ] {
            assert_eq!(needs_servers(&config, &config), want, "{config}");
        }
    }

    #[test]
    fn a_boot_into_other_time_settings_does_not_need_the_running_servers() {
        let (old_format, new_format) = (older("servers: [a]"), newer("ntp: {servers: [a]}"));
        let unrelated = "machine: {time: {servers: [a]}, env: {A: b}}";
        for (running, next, want) in [
            (&old_format, unrelated.to_owned(), true),
            (&old_format, older("servers: [a, b]"), false),
            (&old_format, older("servers: [a], bootTimeout: 1m"), false),
            (&old_format, older("servers: [a], disabled: true"), false),
            (&old_format, "machine: {}".to_owned(), false),
            (&new_format, newer("ntp: {servers: [b]}"), false),
            (&new_format, newer("enabled: false"), false),
            (&new_format, "machine: {}".to_owned(), false),
        ] {
            assert_eq!(needs_servers(running, &next), want, "{next}");
        }
    }
}
