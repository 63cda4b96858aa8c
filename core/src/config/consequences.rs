//! Warns about what a new cluster endpoint or a new Node name breaks, before a person accepts the
//! change [accept-risky-changes].
//!
//! By default, the endpoint is also the issuer and the audience of service account tokens. To "pin"
//! them means to set them in a patch, so that existing tokens stay valid with a new endpoint.

use super::lookup::{MAIN, find};
use crate::common::version::Feature;
use ichor_crds::text::bounded;
use ichor_crds::{Acceptance, RiskyChange, is_object_name};
use ichor_machineconfig::{Concealed, Config, network};
use serde_json::{Value, json};

/// The warning for a change of KubePrism's port. Flannel has the port in its DaemonSet, and so
/// restarts by itself. kube-proxy has it in a ConfigMap, which it reads only when it starts.
pub(super) const KUBE_PRISM_WARNING: &str = "The CNI and kube-proxy keep using the old port of KubePrism. When all machines have the change, run \
    ichor upgrade manifests, or change the port in the values of your own CNI. Then restart kube-proxy, if you use it: \
    kubectl rollout restart daemonset/kube-proxy -n kube-system";

/// The warning for the loss of the host's resolver. A Pod keeps the resolvers that it started with.
const HOST_DNS_WARNING: &str = "Running CoreDNS Pods keep forwarding to the host's DNS, so external names fail. When all machines have the change, run \
    kubectl rollout restart deployment/coredns -n kube-system";

/// The warning for the removal of a name server that CoreDNS asks directly.
const NAME_SERVER_WARNING: &str = "Running CoreDNS Pods keep using the old name servers. When all machines have the change, run \
    kubectl rollout restart deployment/coredns -n kube-system";

/// The arguments of the API server that Talos sets to the cluster endpoint, unless `extraArgs` has
/// them (`control_plane_final.go`).
const TOKEN_ARGUMENTS: [&str; 2] = [ISSUER, AUDIENCES];
const AUDIENCES: &str = "api-audiences";
const ISSUER: &str = "service-account-issuer";
const API_SERVER: &str = "KubeAPIServerConfig";
const SERVICE_ACCOUNT_KIND: &str = "KubeServiceAccountConfig";
/// The warning for a change that drops the issuer or all audiences of existing tokens. It quotes
/// neither, because they may come from a Secret.
const LOST_ISSUER_WARNING: &str = "The API server loses its issuer or audience, so every Pod's token becomes invalid, and Ichor's too if it runs in this \
    cluster. Keep the patch that pins service-account-issuer and api-audiences, or list the old value beside the new one";

/// Where a configuration has the arguments of the API server.
#[derive(Clone, Copy)]
enum Format {
    /// In `cluster.apiServer` of the main document.
    Legacy,
    /// In a `KubeAPIServerConfig`.
    Document,
}

/// Returns the warning for a risky change that a status lists. The status does not show whether the
/// issuer and the audience are pinned, so a new endpoint always gets the advice to pin them.
pub fn warning(change: &RiskyChange, contract: &str) -> Option<String> {
    match change.setting.as_str() {
        Acceptance::ENDPOINT => {
            let format = if Feature::KubernetesDocuments.is_in_contract(contract) {
                Format::Document
            } else {
                Format::Legacy
            };
            let advice = pin_advice(change.current.as_deref()?, &TOKEN_ARGUMENTS, format);
            Some(format!("{advice}. Skip this if both are pinned already"))
        }
        Acceptance::HOSTNAME => Some(node_warning(old_node(change))),
        Acceptance::KUBE_PRISM => Some(KUBE_PRISM_WARNING.to_owned()),
        _ => dns_warning(change),
    }
}

/// Returns the warning for a change that takes a resolver away from CoreDNS.
pub(super) fn dns_warning(change: &RiskyChange) -> Option<String> {
    match change.setting.as_str() {
        Acceptance::HOST_DNS => Some(HOST_DNS_WARNING.to_owned()),
        Acceptance::NAME_SERVERS => Some(NAME_SERVER_WARNING.to_owned()),
        _ => None,
    }
}

/// Returns the name of the Node that a change leaves behind, if it is known.
pub fn old_node(change: &RiskyChange) -> Option<&str> {
    let name = change.current.as_deref()?;
    (change.setting == Acceptance::HOSTNAME && is_object_name(name)).then_some(name)
}

/// Returns the warning for a new Node name. The old Node fails the next upgrade, because Ichor does
/// not drain a Node while another Node has the same system UUID [never-by-name-alone].
pub(super) fn node_warning(name: Option<&str>) -> String {
    let name = name.unwrap_or("NAME");
    format!(
        "The old Node {name} stays with its local volumes, and fails the next upgrade. When the new Node is ready, delete the old Node: \
         kubectl delete node {name}"
    )
}

/// Returns a warning if, after the change, a control plane would reject the service account tokens
/// that it has issued. For a new endpoint, the warning suggests a patch that pins the arguments
/// that are not pinned yet.
pub(super) fn token_warning(current: &Config, rendered: &Config) -> Option<String> {
    let old = network::endpoint(current)?;
    if rendered.is_worker() {
        return None;
    }
    let keeps_value =
        |argument: &str, value: &str| argument_values(rendered, argument).contains(&value);
    let mut lost = TOKEN_ARGUMENTS.to_vec();
    lost.retain(|argument| {
        argument_values(current, argument).contains(&old) && !keeps_value(argument, old)
    });
    if network::endpoint(rendered)? != old && !lost.is_empty() {
        let format = find(rendered, API_SERVER, "").map_or(Format::Legacy, |_| Format::Document);
        return Some(pin_advice(old, &lost, format));
    }
    // A token names the first issuer and all audiences. It stays valid if that issuer and at least
    // one of the audiences remain.
    let issuer = argument_values(current, ISSUER).first().copied()?;
    let audiences = argument_values(current, AUDIENCES);
    let keeps_audience = audiences.is_empty()
        || audiences
            .iter()
            .any(|audience| keeps_value(AUDIENCES, audience));
    let stays_valid = keeps_audience && keeps_value(ISSUER, issuer);
    (!stays_valid).then(|| LOST_ISSUER_WARNING.to_owned())
}

/// Returns what the API server gets in one of the [`TOKEN_ARGUMENTS`].
fn argument_values<'a>(config: &'a Config, argument: &str) -> Vec<&'a str> {
    let extra = find(config, API_SERVER, "/extraArgs")
        .or_else(|| find(config, MAIN, "/cluster/apiServer/extraArgs"));
    if let Some(value) = extra.and_then(|arguments| arguments.get(argument)) {
        return list_items(value);
    }
    let Some(accounts) = find(config, SERVICE_ACCOUNT_KIND, "") else {
        return network::endpoint(config).into_iter().collect();
    };
    let issuer = list_items(&accounts["issuer"]["issuerURL"]);
    let accepted = &accounts["accepted"];
    if argument == ISSUER {
        return [issuer, list_items(&accepted["issuers"])].concat();
    }
    accepted.get("audiences").map_or(issuer, list_items)
}

/// Returns the items of a setting that is a list or a comma-separated string.
fn list_items(value: &Value) -> Vec<&str> {
    match value {
        Value::Array(items) => items.iter().flat_map(list_items).collect(),
        Value::String(text) => text.split(',').collect(),
        _ => Vec::new(),
    }
}

/// Returns the advice to pin `arguments` to the `old` endpoint, with a patch that does so.
///
/// In either format the patch sets `extraArgs`, because no patch may change a
/// `KubeServiceAccountConfig` [patches-keep-trust]. The patch is in YAML flow style, so it stays
/// valid when the message is wrapped.
fn pin_advice(old: &str, arguments: &[&str], format: Format) -> String {
    let shown = if Concealed::is_private(old) {
        "OLD_URL"
    } else {
        old
    };
    let url = json!(bounded(shown, 512));
    let entries = arguments.iter().map(|name| format!("{name}: {url}"));
    let extra = format!("extraArgs: {{{}}}", entries.collect::<Vec<_>>().join(", "));
    let patch = match format {
        Format::Legacy => format!("{{cluster: {{apiServer: {{{extra}}}}}}}"),
        Format::Document => format!("{{apiVersion: v1alpha1, kind: {API_SERVER}, {extra}}}"),
    };
    format!(
        "With the new endpoint, every Pod's token becomes invalid, and Ichor's too if it runs in this cluster. First pin issuer and \
         audience to the old URL, with the patch {patch} for the control planes. Keep this patch, and any other issuer or audience that the cluster has"
    )
}
