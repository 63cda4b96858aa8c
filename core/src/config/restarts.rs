//! Finds changes that interrupt the cluster while every machine stays healthy, so that no health
//! check would report them. Ichor restarts no Pod itself.

use super::lookup::{MAIN, NONE, find};
use crate::common::version::Feature;
use ichor_crds::{Acceptance, RiskyChange};
use ichor_machineconfig::talos::kinds::{self, Restarts};
use ichor_machineconfig::{Config, Difference, Part};
use serde_json::Value;
use std::collections::BTreeSet;
use std::net::IpAddr;

const API_SERVER_WARNING: &str = "the only API server restarts with this change, so the Kubernetes API is down for about a minute";

/// The fields of the main document that restart the API server. Its CAs are not listed, because they
/// change only in a rotation.
const API_SERVER_FIELDS: [&str; 2] = [
    "cluster.apiServer",
    "cluster.controlPlane.localAPIServerPort",
];

/// Returns the acceptance for a change that takes a resolver away from CoreDNS: that of the host, or
/// else a name server [accept-risky-changes]. A Pod gets the addresses of its resolvers when it
/// starts, and keeps them. Talos removes the address of the host's resolver as soon as the
/// forwarding ends (`network/hostdns_config.go`).
///
/// The acceptance names no old server, because nothing shows any more whether it came from a Secret.
pub(super) fn lost_resolver(before: &Config, after: &Config) -> Option<Acceptance> {
    if serves_core_dns(before) {
        return (!serves_core_dns(after)).then(|| Acceptance::new(Acceptance::HOST_DNS, "off"));
    }
    let servers = name_servers(after);
    if name_servers(before).is_subset(&servers) {
        return None;
    }
    let value = if servers.is_empty() {
        NONE.to_owned()
    } else {
        Vec::from_iter(servers).join(",")
    };
    Some(Acceptance::new(Acceptance::NAME_SERVERS, value))
}

/// Whether a part of an update may be the cause of its [`lost_resolver`].
pub(crate) fn may_lose_resolver(part: &Part, lost: &RiskyChange) -> bool {
    if lost.setting == Acceptance::HOST_DNS {
        part.path.contains("hostDNS")
    } else {
        part.path.contains("nameservers") && part.before.is_some()
    }
}

/// Returns the configured name servers, in the old and the new format. Talos ignores an entry that
/// is no address.
fn name_servers(config: &Config) -> BTreeSet<&str> {
    let in_document = find(config, "ResolverConfig", "/nameservers");
    let in_main = find(config, MAIN, "/machine/network/nameservers");
    in_document
        .into_iter()
        .chain(in_main)
        .filter_map(Value::as_array)
        .flatten()
        .filter_map(|server| server.get("address").unwrap_or(server).as_str())
        .filter(|server| server.parse::<IpAddr>().is_ok())
        .collect()
}

/// Whether the host's resolver serves CoreDNS. Talos uses a `ResolverConfig` only if it enables the
/// resolver, and otherwise the main document (`NetworkHostDNSConfig` in `container.go`).
fn serves_core_dns(config: &Config) -> bool {
    let is_enabled = |settings: &&Value| settings["enabled"] == true;
    let in_document = find(config, "ResolverConfig", "/hostDNS");
    let in_main = find(config, MAIN, "/machine/features/hostDNS");
    let settings = in_document.into_iter().chain(in_main).find(is_enabled);
    settings.is_some_and(|settings| settings["forwardKubeDNSToHost"] == true)
}

/// Returns a warning if these differences on a cluster's only control plane restart its API server.
pub(crate) fn api_server_warning(
    differences: &[Difference],
    talos: Option<&str>,
) -> Option<&'static str> {
    // Up to Talos 1.13, the version of the scheduler's settings is part of an annotation of the API
    // server's Pod (`k8s/render_config_static_pods.go`), so that Pod restarts with them.
    let follows_scheduler = !talos.is_some_and(|version| Feature::SchedulerAlone.is_in(version));
    let restarts = differences.iter().any(|difference| {
        is_of_api_server(difference)
            || (follows_scheduler && difference.path.starts_with("cluster.scheduler"))
    });
    restarts.then_some(API_SERVER_WARNING)
}

pub(super) fn is_of_api_server(difference: &Difference) -> bool {
    is_api_server_path(&difference.path)
}

pub(super) fn is_api_server_path(path: &str) -> bool {
    kinds::restarts(path, &[Restarts::ApiServer])
        || API_SERVER_FIELDS
            .iter()
            .any(|field| path.starts_with(field))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_machineconfig::{Concealed, Patch, sample};

    fn patched(contract: &str, text: &str) -> Config {
        let config = sample(contract, true).expect("a sample");
        let patch = Patch::parse(text).expect("a patch");
        patch.apply(&config).expect("it applies")
    }

    fn lost(before: &Config, after: &Config) -> Option<String> {
        lost_resolver(before, after).map(|entry| format!("{}={}", entry.setting, entry.value))
    }

    #[test]
    fn only_the_end_of_forwarding_needs_a_restart_of_core_dns() {
        let old = |text| format!("machine: {{features: {{hostDNS: {text}}}}}");
        let new = |text| format!("{{apiVersion: v1alpha1, kind: ResolverConfig, hostDNS: {text}}}");
        #[rustfmt::skip]
        let cases = [
            ("v1.13", old("{forwardKubeDNSToHost: false}"), true),
            ("v1.13", old("{enabled: false, forwardKubeDNSToHost: false}"), true),
            ("v1.13", old("{$patch: delete}"), true),
            ("v1.13", old("{resolveMemberNames: true}"), false),
            ("v1.13", "{apiVersion: v1alpha1, kind: ResolverConfig, nameservers: [{address: 192.0.2.1}]}".to_owned(), false),
            ("v1.14", new("{forwardKubeDNSToHost: false}"), true),
            ("v1.14", new("{enabled: false, forwardKubeDNSToHost: false}"), true),
            ("v1.14", new("{resolveMemberNames: true}"), false),
        ];
        for (contract, text, is_lost) in cases {
            let default = sample(contract, true).expect("a sample");
            let changed = patched(contract, &text);
            let want = is_lost.then(|| "hostDNS=off".to_owned());
            assert_eq!(lost(&default, &changed), want, "{text}");
            assert_eq!(lost(&changed, &changed), None, "{text}");
            assert_eq!(lost(&changed, &default), None, "{text}");
        }
        let [old, new] = ["v1.13", "v1.14"].map(|it| sample(it, true).expect("a sample"));
        assert_eq!(lost(&old, &new), None, "a move to the new format");
    }

    #[test]
    fn without_forwarding_the_removal_of_a_name_server_needs_a_restart_of_core_dns() {
        let old = |forwards: bool, servers: &str| {
            let text = format!(
                "machine: {{features: {{hostDNS: {{forwardKubeDNSToHost: {forwards}}}}}, network: {{nameservers: [{servers}]}}}}"
            );
            patched("v1.13", &text)
        };
        let new = |server: &str| {
            let text = format!(
                "{{apiVersion: v1alpha1, kind: ResolverConfig, hostDNS: {{enabled: true, forwardKubeDNSToHost: false}}, nameservers: [{{address: {server}}}]}}"
            );
            patched("v1.14", &text)
        };
        let (first, second) = ("192.0.2.1", "192.0.2.2");
        for (case, before, after, is_lost) in [
            ("replaced", old(false, first), old(false, second), true),
            ("replaced in a document", new(first), new(second), true),
            ("moved to a document", old(false, first), new(first), false),
            ("corrected", old(false, "192.0.2"), old(false, first), false),
            ("added", old(false, ""), old(false, first), false),
            ("forwarded", old(true, first), old(true, second), false),
        ] {
            let want = is_lost.then(|| format!("nameServers={second}"));
            assert_eq!(lost(&before, &after), want, "{case}");
        }
    }

    #[test]
    fn the_api_server_restarts_with_its_settings_and_those_of_the_scheduler() {
        let document =
            |kind| format!("{{apiVersion: v1alpha1, kind: {kind}, extraArgs: {{v: '3'}}}}");
        let field = |name| format!("cluster: {{{name}: {{extraArgs: {{v: '3'}}}}}}");
        for (contract, text, warns) in [
            ("v1.13", field("apiServer"), true),
            ("v1.13", field("scheduler"), true),
            ("v1.13", field("controllerManager"), false),
            ("v1.14", document("KubeAPIServerConfig"), true),
            ("v1.14", document("KubeSchedulerConfig"), false),
            ("v1.14", document("KubeControllerManagerConfig"), false),
        ] {
            let default = sample(contract, true).expect("a sample");
            let differences = Concealed::default().diff(&default, &patched(contract, &text));
            let warning = api_server_warning(&differences, Some(&format!("{contract}.0")));
            assert_eq!(warning.is_some(), warns, "{text}");
        }
    }
}
