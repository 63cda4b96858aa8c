//! Finds pod and service networks that Talos rejects in a `KubeNetworkConfig`, although it accepts
//! them in the main document (`k8s/network.go` in `pkg/machinery/config/types`).

use super::{Finding, Weight};
use crate::config::Document;
use crate::settings::network::items;
use ipnet::IpNet;
use serde_json::Value;

/// A service network may have at most 2^20 addresses.
const SERVICE_HOST_BITS_MAX: u8 = 20;
/// A pod network may be split into at most 2^16 subnets for Nodes.
const NODE_BITS_MAX: u64 = 16;
/// Every network must have at least 2^4 addresses.
const HOST_BITS_MIN: u8 = 4;

pub(super) fn check(document: &Document, found: &mut Vec<Finding>) {
    if document.kind() != "KubeNetworkConfig" {
        return;
    }
    let value = document.value();
    let [pods, services] = ["podSubnets", "serviceSubnets"].map(|field| {
        let texts = items(&value[field]).iter().filter_map(Value::as_str);
        texts.map(str::to_owned).collect::<Vec<String>>()
    });
    let mut problems = subnet_problems(&pods, &services);
    problems.extend(pods.iter().filter_map(|text| pod_size_problem(text, value)));
    found.extend(problems.into_iter().map(|problem| Finding {
        text: format!("KubeNetworkConfig: Talos rejects {problem}"),
        weight: Weight::Incomplete,
    }));
}

/// Returns the problems of these networks under contract v1.14, each with its remedy. Each text
/// completes a sentence that starts with "Talos rejects".
pub fn subnet_problems(pods: &[String], services: &[String]) -> Vec<String> {
    let mut problems: Vec<String> = Vec::new();
    if pods.is_empty() || pods.len() != services.len() {
        problems.push(format!(
            "{} pod and {} service networks; give both one network for each IP family",
            pods.len(),
            services.len()
        ));
    }
    for (what, texts) in [("pod", pods), ("service", services)] {
        for network in texts.iter().filter_map(|text| text.parse::<IpNet>().ok()) {
            let bits = network.max_prefix_len();
            let host_bits = bits - network.prefix_len();
            let remedy = if network != network.trunc() {
                format!("it has host bits; write {}", network.trunc())
            } else if host_bits < HOST_BITS_MIN {
                format!("use /{} or a shorter prefix", bits - HOST_BITS_MIN)
            } else if what == "service" && host_bits > SERVICE_HOST_BITS_MAX {
                format!("use /{} or a longer prefix", bits - SERVICE_HOST_BITS_MAX)
            } else {
                continue;
            };
            problems.push(format!("the {what} network {network}: {remedy}"));
        }
    }
    problems
}

/// Returns the problem of a pod network that is smaller than the subnet of one Node, or has room
/// for too many such subnets.
fn pod_size_problem(text: &str, document: &Value) -> Option<String> {
    let network: IpNet = text.parse().ok()?;
    let (field, default) = match network {
        IpNet::V4(_) => ("nodeCIDRMaskSizeIPv4", 24),
        IpNet::V6(_) => ("nodeCIDRMaskSizeIPv6", 64),
    };
    let node_prefix_len = document[field]
        .as_u64()
        .filter(|size| *size != 0)
        .unwrap_or(default);
    let widest = node_prefix_len.saturating_sub(NODE_BITS_MAX);
    let fits = (widest..=node_prefix_len).contains(&network.prefix_len().into());
    (!fits).then(|| {
        format!(
            "the pod network {network}: use a prefix from /{widest} to /{node_prefix_len}, or change {field}"
        )
    })
}
