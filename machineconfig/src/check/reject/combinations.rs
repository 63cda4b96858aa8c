//! Finds settings that Talos rejects because of another setting, or because of the machine's role.
//!
//! The rules come from `container/validate.go`, `types/v1alpha1/v1alpha1_validation.go` and the
//! `Validate` methods of the documents, in `pkg/machinery/config` of Talos v1.14.0-rc.1. The
//! findings are only advice, because another patch may complete the configuration.

use super::values::API_ROLES;
use super::{Finding, VARIABLE};
use crate::config::{Config, Document};
use crate::settings::network::items;
use crate::talos::schema::MAIN;
use serde_json::Value;
use std::net::IpAddr;

pub(super) fn check(config: &Config, is_worker: bool, found: &mut Vec<Finding>) {
    for document in config
        .documents()
        .iter()
        .filter(|document| document.is_known())
    {
        for problem in document_problems(document, is_worker) {
            let place = document.id.prefix();
            found.push(Finding::rejected(&format!("{place}{problem}")));
        }
    }
    let problems = [encrypted_dns(config), kubespan(config)];
    found.extend(problems.into_iter().flatten().map(Finding::rejected));
}

fn document_problems(document: &Document, is_worker: bool) -> Vec<&'static str> {
    let value = document.value();
    let problems = match document.kind() {
        MAIN => {
            let mut problems = vec![main_host_dns(value), interfaces(value), kubespan_mtu(value)];
            if is_worker {
                problems.push(etcd_on_worker(value));
            } else {
                problems.extend([cni(value), api_access_roles(value)]);
            }
            problems
        }
        "ExtensionServiceConfig" => vec![extension_service(value)],
        "KubeAuthorizerConfig" => vec![authorizer(value)],
        "RegistryAuthConfig" => vec![registry_credentials(value)],
        "ResolverConfig" => vec![host_dns(value), tls_server_names(value)],
        "RoutingRuleConfig" => vec![routing_rule(value)],
        "TimeSyncConfig" => vec![time_sources(value)],
        _ => Vec::new(),
    };
    problems.into_iter().flatten().collect()
}

fn etcd_on_worker(main: &Value) -> Option<&'static str> {
    main["cluster"]["etcd"]
        .is_object()
        .then_some("cluster.etcd is not allowed on a worker; set spec.target.role to controlplane")
}

fn main_host_dns(main: &Value) -> Option<&'static str> {
    let host_dns = &main["machine"]["features"]["hostDNS"];
    (host_dns["enabled"] != true && host_dns["forwardKubeDNSToHost"] == true).then_some(
        "machine.features.hostDNS is not enabled, but forwardKubeDNSToHost is true, as it is by default; set both to false",
    )
}

fn interfaces(main: &Value) -> Option<&'static str> {
    items(&main["machine"]["network"]["interfaces"])
        .iter()
        .filter(|interface| interface["ignore"] != true)
        .any(|interface| {
            has_text(&interface["interface"]) == interface["deviceSelector"].is_object()
        })
        .then_some("machine.network.interfaces: each item needs either interface or deviceSelector")
}

fn kubespan_mtu(main: &Value) -> Option<&'static str> {
    let kubespan = &main["machine"]["network"]["kubespan"];
    let is_too_small = matches!(kubespan["mtu"].as_u64(), Some(1..1280));
    (kubespan["enabled"] == true && is_too_small)
        .then_some("machine.network.kubespan.mtu must be at least 1280")
}

fn api_access_roles(main: &Value) -> Option<&'static str> {
    let access = &main["machine"]["features"]["kubernetesTalosAPIAccess"];
    let has_unknown_role = items(&access["allowedRoles"])
        .iter()
        .filter_map(Value::as_str)
        .any(|role| !API_ROLES.contains(&role) && !role.contains(VARIABLE));
    (access["enabled"] == true && has_unknown_role).then_some(
        "machine.features.kubernetesTalosAPIAccess.allowedRoles may have only Talos's roles, such as os:reader or os:admin",
    )
}

fn authorizer(authorizer: &Value) -> Option<&'static str> {
    let has_webhook = authorizer["webhook"]
        .as_object()
        .is_some_and(|webhook| !webhook.is_empty());
    (authorizer["type"] == "Webhook" && !has_webhook).then_some("type: Webhook requires webhook")
}

/// Talos checks the CNI only on control planes.
fn cni(main: &Value) -> Option<&'static str> {
    let cni = &main["cluster"]["network"]["cni"];
    match cni["name"].as_str().unwrap_or_default() {
        _ if cni.is_null() => None,
        "custom" => None,
        "flannel" | "none" => (!items(&cni["urls"]).is_empty())
            .then_some("cluster.network.cni.urls requires name: custom"),
        name if name.contains(VARIABLE) => None,
        _ => Some("cluster.network.cni.name must be flannel, custom or none"),
    }
}

fn host_dns(resolver: &Value) -> Option<&'static str> {
    let host_dns = &resolver["hostDNS"];
    if host_dns["enabled"] == true {
        None
    } else if host_dns["forwardKubeDNSToHost"] == true {
        Some(
            "hostDNS is not enabled, but forwardKubeDNSToHost is true, as it is by default; set both to false",
        )
    } else {
        (host_dns["resolveMemberNames"] == true)
            .then_some("hostDNS.resolveMemberNames requires hostDNS.enabled")
    }
}

fn tls_server_names(resolver: &Value) -> Option<&'static str> {
    items(&resolver["nameservers"]).iter().find_map(|server| {
        let has_name = has_text(&server["tlsServerName"]);
        match protocol(server).as_str() {
            "dot" | "doh" if !has_name => {
                Some("nameservers: the protocols DoT and DoH require tlsServerName")
            }
            "" | "do53" if has_name => {
                Some("nameservers: tlsServerName requires the protocol DoT or DoH")
            }
            // The table of values reports an unknown protocol.
            _ => None,
        }
    })
}

fn encrypted_dns(config: &Config) -> Option<&'static str> {
    let is_encrypted = items(config.find("ResolverConfig", "/nameservers")?)
        .iter()
        .any(|server| ["dot", "doh"].contains(&protocol(server).as_str()));
    let has_host_dns = is_true(config, "ResolverConfig", "/hostDNS/enabled")
        || is_true(config, MAIN, "/machine/features/hostDNS/enabled");
    (is_encrypted && !has_host_dns)
        .then_some("ResolverConfig: the protocols DoT and DoH require hostDNS.enabled")
}

/// Returns the protocol of a name server in lower case.
fn protocol(server: &Value) -> String {
    let written = server["protocol"].as_str().unwrap_or_default();
    written.to_lowercase()
}

fn kubespan(config: &Config) -> Option<&'static str> {
    let is_enabled = is_true(config, "KubeSpanConfig", "/enabled")
        || is_true(config, MAIN, "/machine/network/kubespan/enabled");
    if !is_enabled || config.find("DiscoveryServiceConfig", "").is_some() {
        return None;
    }
    if !is_true(config, MAIN, "/cluster/discovery/enabled") {
        return Some(
            "KubeSpan requires discovery; keep cluster.discovery.enabled or, under contract v1.14, a DiscoveryServiceConfig",
        );
    }
    is_true(config, MAIN, "/cluster/discovery/registries/service/disabled").then_some(
        "from Talos v1.14 on, KubeSpan requires the discovery service; remove cluster.discovery.registries.service.disabled",
    )
}

fn extension_service(service: &Value) -> Option<&'static str> {
    (items(&service["configFiles"]).is_empty() && items(&service["environment"]).is_empty())
        .then_some("configFiles or environment is required")
}

fn registry_credentials(credentials: &Value) -> Option<&'static str> {
    let methods = ["auth", "identityToken", "username"]
        .into_iter()
        .filter(|field| has_text(&credentials[field]));
    (methods.count() > 1).then_some("only one of username, auth and identityToken may be set")
}

fn routing_rule(rule: &Value) -> Option<&'static str> {
    let has_table = rule["table"].as_str().is_some_and(|name| name != "unspec");
    let needs_table = matches!(rule["action"].as_str(), None | Some("unspec" | "unicast"));
    let is_set = |field: &str| rule[field].as_u64().is_some_and(|number| number != 0);
    if needs_table && !has_table {
        return Some("table is required, unless action is blackhole, unreachable or prohibit");
    }
    (is_set("fwMask") && !is_set("fwMark")).then_some("fwMask requires fwMark")
}

fn time_sources(time: &Value) -> Option<&'static str> {
    let ntp = &time["ntp"];
    if ntp.is_object() && time["ptp"].is_object() {
        return Some("only one of ntp and ptp may be set");
    }
    let has_address = items(&ntp["servers"])
        .iter()
        .filter_map(Value::as_str)
        .any(|server| server.parse::<IpAddr>().is_ok());
    (ntp["useNTS"] == true && has_address)
        .then_some("with ntp.useNTS, ntp.servers must be host names")
}

fn is_true(config: &Config, kind: &str, pointer: &str) -> bool {
    config.find(kind, pointer) == Some(&Value::Bool(true))
}

fn has_text(value: &Value) -> bool {
    value.as_str().is_some_and(|text| !text.is_empty())
}
