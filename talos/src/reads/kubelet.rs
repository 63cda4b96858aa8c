//! Reads whether the kubelet works with its current settings.
//!
//! Talos copies the settings into `KubeletConfig`, makes `KubeletSpec` from that, and restarts the kubelet when the spec changes. From some
//! settings, such as a typo in `extraConfig`, it makes no spec. The old kubelet then keeps running, but after the next boot there is none.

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
const ID: &str = "kubelet";
/// Maximum size of the answer with the settings or the spec, in bytes. It usually has 5 kB.
const LIMIT: usize = 512 << 10;
/// The fields of the kubelet's configuration that a spec omits if they are false or 0. Any other missing field is a typo.
const OMITTED: [&str; 15] = [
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
    /// Since when the kubelet has been healthy with the settings of the running configuration, by the clock of the node; `None` if it is not.
    /// This requires os:admin.
    pub async fn kubelet_healthy_since(&self) -> Result<Option<Timestamp>, TalosError> {
        let filters = self
            .specs("k8s", "NodeIPConfigs.kubernetes.talos.dev")
            .await?;
        let picked = self.specs("k8s", "NodeIPs.kubernetes.talos.dev").await?;
        // The order is that in which Talos writes them. Otherwise, an old spec or service could pass for the result of newer settings.
        let settings = self.resource(SETTINGS, ID, LIMIT).await?;
        let spec = self.resource(SPEC, ID, LIMIT).await?;
        let service = self.resource(SERVICES, ID, MESSAGE_LIMIT).await?;
        let has_own_address = settings
            .as_ref()
            .and_then(content)
            .is_some_and(|settings| !settings["extraArgs"]["node-ip"].is_null());
        if !has_own_address
            && filters
                .iter()
                .zip(&picked)
                .any(|(filter, picked)| !allows(filter, picked))
        {
            return Ok(None);
        }
        Ok(settings
            .zip(spec)
            .zip(service)
            .and_then(|((settings, spec), service)| healthy_since(&settings, &spec, service)))
    }
}

fn content(resource: &Resource) -> Option<Value> {
    serde_saphyr::from_str(&resource.spec.as_ref()?.yaml_spec).ok()
}

/// Whether the addresses of the Node are in `validSubnets`. If no address is, Talos keeps the old ones until its next boot.
fn allows(filter: &Value, picked: &Value) -> bool {
    let subnets = || {
        filter["validSubnets"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
    };
    let addresses = picked["addresses"].as_array().into_iter().flatten();
    addresses
        .filter_map(|address| address.as_str()?.parse::<IpAddr>().ok())
        .all(|address| subnets_select(subnets(), address))
}

/// Talos deletes the resource of a service whenever that stops, and updates it when its health changes.
fn healthy_since(settings: &Resource, spec: &Resource, service: Resource) -> Option<Timestamp> {
    let time = |time: prost_types::Timestamp| Timestamp::new(time.seconds, time.nanos).ok();
    let updated = |resource: &Resource| time(resource.metadata.as_ref()?.updated?);
    let is_current =
        updated(spec)? >= updated(settings)? || reflects(&content(spec)?, &content(settings)?);
    let has_restarted = time(service.metadata.as_ref()?.created?)? >= updated(spec)?;
    let since = updated(&service)?;
    let (_, state) = decode::<specs::Service>(service).ok()?;
    (is_current && has_restarted && state.running && state.healthy).then_some(since)
}

/// Whether a spec that is older than the settings has them all the same, because they only repeat its defaults.
fn reflects(spec: &Value, settings: &Value) -> bool {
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
                .is_some_and(|own| own.contains(&Value::from(flag)))
        })
    });
    has_flags
        && spec["image"] == settings["image"]
        && contains(&spec["config"], &settings["extraConfig"])
}

fn contains(config: &Value, wanted: &Value) -> bool {
    let duration = |value: &Value| value.as_str()?.parse::<SignedDuration>().ok();
    match wanted {
        Value::Null => true,
        Value::Object(fields) => fields.iter().all(|(name, value)| {
            let is_zero = *value == false || *value == 0;
            contains(&config[name], value) || (is_zero && OMITTED.contains(&name.as_str()))
        }),
        Value::Array(items) => items
            .iter()
            .enumerate()
            .all(|(index, item)| contains(&config[index], item)),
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
                allows(&filter, &serde_json::json!({"addresses": ["10.5.0.2"]})),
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
