//! Reads whether the kubelet is healthy with its current settings.
//!
//! Talos copies the settings into the resource `KubeletConfig`, derives `KubeletSpec` from it, and
//! restarts the kubelet when the spec changes. With invalid settings, such as a typo in
//! `extraConfig`, Talos derives no new spec. The old kubelet then keeps running, but no kubelet
//! starts after the next boot.

use super::SERVICES;
use crate::connection::Connection;
use crate::error::TalosError;
use crate::meter::MESSAGE_LIMIT;
use crate::proto::cosi::Resource;
use crate::proto::specs;
use crate::resource::{Type, decode};
use ichor_crds::subnets_select;
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;
use std::net::IpAddr;

const SETTINGS: Type = Type {
    namespace: "k8s",
    name: "KubeletConfigs.kubernetes.talos.dev",
};
const SPEC: Type = Type {
    namespace: "k8s",
    name: "KubeletSpecs.kubernetes.talos.dev",
};
const KUBELET_ID: &str = "kubelet";
/// Maximum size of a response with the settings or the spec, in bytes. The usual size is 5 kB.
const RESPONSE_LIMIT: usize = 512 << 10;
/// The fields of the kubelet's configuration that the spec omits if they are false or 0. If the
/// spec lacks any other field of the settings, that field is misspelled.
const OMITTED_IF_ZERO: [&str; 15] = [
    "enableContentionProfiling",
    "eventBurst",
    "evictionMaxPodGracePeriod",
    "kernelMemcgNotification",
    "kubeAPIBurst",
    "maxOpenFiles",
    "maxPods",
    "podsPerCore",
    "port",
    "protectKernelDefaults",
    "readOnlyPort",
    "registryBurst",
    "rotateCertificates",
    "runOnce",
    "serverTLSBootstrap",
];

impl Connection {
    /// Returns since when the kubelet has been healthy with the settings of the running
    /// configuration, by the clock of the node. Returns `None` if the kubelet is unhealthy, or does
    /// not use these settings yet. This requires the role os:admin.
    pub async fn kubelet_healthy_since(&self) -> Result<Option<Timestamp>, TalosError> {
        let node_ip_configs = self
            .specs("k8s", "NodeIPConfigs.kubernetes.talos.dev")
            .await?;
        let node_ips = self.specs("k8s", "NodeIPs.kubernetes.talos.dev").await?;
        // Read the resources in the order in which Talos writes them. Otherwise, an old spec or
        // service could be mistaken for the result of newer settings.
        let settings = self.resource(SETTINGS, KUBELET_ID, RESPONSE_LIMIT).await?;
        let spec = self.resource(SPEC, KUBELET_ID, RESPONSE_LIMIT).await?;
        let service = self.resource(SERVICES, KUBELET_ID, MESSAGE_LIMIT).await?;
        let has_node_ip_flag = settings
            .as_ref()
            .and_then(parse_yaml)
            .is_some_and(|settings| !settings["extraArgs"]["node-ip"].is_null());
        let has_stale_address = node_ip_configs
            .iter()
            .zip(&node_ips)
            .any(|(config, node_ip)| !are_in_valid_subnets(config, node_ip));
        // A `node-ip` flag in `extraArgs` overrides the addresses that Talos picks, so stale
        // addresses do not affect a kubelet that has the flag.
        if has_stale_address && !has_node_ip_flag {
            return Ok(None);
        }
        let (Some(settings), Some(spec), Some(service)) = (settings, spec, service) else {
            return Ok(None);
        };
        Ok(healthy_since(&settings, &spec, service))
    }
}

fn parse_yaml(resource: &Resource) -> Option<Value> {
    serde_saphyr::from_str(&resource.spec.as_ref()?.yaml_spec).ok()
}

/// Whether all addresses that Talos has picked for the Node are in the configured `validSubnets`.
/// If the machine has no address in new subnets, Talos keeps the old addresses until the next boot.
fn are_in_valid_subnets(node_ip_config: &Value, node_ip: &Value) -> bool {
    let subnets = || {
        node_ip_config["validSubnets"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
    };
    let addresses = node_ip["addresses"].as_array().into_iter().flatten();
    addresses
        .filter_map(|address| address.as_str()?.parse::<IpAddr>().ok())
        .all(|address| subnets_select(subnets(), address))
}

/// Returns since when the kubelet's service has been healthy, if it was started with the settings.
///
/// Talos deletes the resource of a service when the service stops, and updates the resource when
/// the health changes. So its creation time is the last start, and its update time is the last
/// change of health.
fn healthy_since(settings: &Resource, spec: &Resource, service: Resource) -> Option<Timestamp> {
    let to_timestamp = |time: prost_types::Timestamp| Timestamp::new(time.seconds, time.nanos).ok();
    let updated = |resource: &Resource| to_timestamp(resource.metadata.as_ref()?.updated?);
    let is_current = updated(spec)? >= updated(settings)?
        || spec_has_settings(&parse_yaml(spec)?, &parse_yaml(settings)?);
    let has_restarted = to_timestamp(service.metadata.as_ref()?.created?)? >= updated(spec)?;
    let since = updated(&service)?;
    let (_, state) = decode::<specs::Service>(service).ok()?;
    (is_current && has_restarted && state.running && state.healthy).then_some(since)
}

/// Whether a spec already contains all settings. Settings that only repeat defaults leave the spec
/// unchanged, so a spec can be current although it is older than the settings.
fn spec_has_settings(spec: &Value, settings: &Value) -> bool {
    let mut flags = settings["extraArgs"].as_object().into_iter().flatten();
    let has_flags = flags.all(|(name, value)| {
        // Newer versions of Talos have a list for each flag.
        let values = value["values"]
            .as_array()
            .map_or(std::slice::from_ref(value), Vec::as_slice);
        values.iter().all(|value| {
            let flag = format!("--{name}={}", value.as_str().unwrap_or_default());
            spec["args"]
                .as_array()
                .is_some_and(|arguments| arguments.contains(&Value::from(flag)))
        })
    });
    has_flags
        && spec["image"] == settings["image"]
        && has_values(&spec["config"], &settings["extraConfig"])
}

/// Whether the kubelet's configuration has every value in `wanted`. Durations are compared by their
/// length, so `60s` matches `1m0s`.
fn has_values(config: &Value, wanted: &Value) -> bool {
    let duration = |value: &Value| value.as_str()?.parse::<SignedDuration>().ok();
    match wanted {
        Value::Null => true,
        Value::Object(fields) => fields.iter().all(|(name, value)| {
            let is_zero = *value == false || *value == 0;
            has_values(&config[name], value)
                || (is_zero && OMITTED_IF_ZERO.contains(&name.as_str()))
        }),
        Value::Array(items) => items
            .iter()
            .enumerate()
            .all(|(index, element)| has_values(&config[index], element)),
        Value::String(text) => {
            config.as_str().unwrap_or_default() == text
                || duration(wanted).is_some_and(|wanted| duration(config) == Some(wanted))
        }
        Value::Bool(_) | Value::Number(_) => config == wanted,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::cosi::{Metadata, Spec};
    use prost::Message as _;

    fn resource(seconds: i64, yaml: &str, healthy: bool) -> Resource {
        let time = Some(prost_types::Timestamp { seconds, nanos: 0 });
        let state = specs::Service {
            running: true,
            healthy,
            unknown: false,
        };
        Resource {
            metadata: Some(Metadata {
                created: time,
                updated: time,
                ..Metadata::default()
            }),
            spec: Some(Spec {
                proto_spec: state.encode_to_vec(),
                yaml_spec: yaml.to_owned(),
            }),
        }
    }

    #[test]
    fn the_address_of_the_node_must_be_in_the_new_subnets() {
        for (subnets, want) in [
            ("0.0.0.0/0", true),
            ("10.5.0.2", true),
            ("10.50.0.0/24", false),
            ("10.5.0.0/24 !10.5.0.2/32", false),
        ] {
            let filter =
                serde_json::json!({"validSubnets": subnets.split(' ').collect::<Vec<_>>()});
            assert_eq!(
                are_in_valid_subnets(&filter, &serde_json::json!({"addresses": ["10.5.0.2"]})),
                want,
                "{subnets}"
            );
        }
    }

    #[test]
    fn only_a_healthy_kubelet_that_has_started_with_the_settings_counts() {
        let spec =
            "{args: [--v=2], config: {failSwapOn: false, maxPods: 200, syncFrequency: 1m0s}}";
        for (settings, [spec_at, started_at], healthy, want) in [
            ("{}", [11, 12], true, true),
            ("{}", [11, 12], false, false),
            ("{}", [11, 2], true, false),
            (
                "extraConfig: {failSwapOn: false, syncFrequency: 60s}",
                [1, 2],
                true,
                true,
            ),
            (
                "extraConfig: {serverTLSBootstrap: false}",
                [1, 2],
                true,
                true,
            ),
            ("extraConfig: {failSwapOnn: false}", [1, 2], true, false),
            ("extraConfig: {maxPods: '200'}", [1, 2], true, false),
            ("extraArgs: {v: '2'}", [1, 2], true, true),
            ("extraArgs: {v: {values: ['2']}}", [1, 2], true, true),
            ("extraArgs: {config: {values: [a]}}", [1, 2], true, false),
        ] {
            let since = healthy_since(
                &resource(10, settings, true),
                &resource(spec_at, spec, true),
                resource(started_at, "", healthy),
            );
            assert_eq!(
                since.map(Timestamp::as_second),
                want.then_some(started_at),
                "{settings}"
            );
        }
    }
}
