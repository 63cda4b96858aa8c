//! Finds invalid host names, Talos API access on workers, and arguments that must be numbers.
//!
//! The rules for host names and API access come from `network/hostname.go` and
//! `v1alpha1/v1alpha1_validation.go` in `pkg/machinery/config/types`.

use super::{Finding, Weight, at};
use crate::config::Document;
use crate::settings::arguments::argument_number;
use crate::talos::schema::MAIN;
use serde_json::Value;

const API_ACCESS: &str = "machine.features.kubernetesTalosAPIAccess";

pub(super) fn check(document: &Document, is_worker: bool, found: &mut Vec<Finding>) {
    found.extend(invalid_numeric_arguments(document));
    match document.kind() {
        MAIN if is_worker => check_worker_api_access(document.value(), found),
        "HostnameConfig" => check_hostname(document.value(), found),
        _ => {}
    }
}

fn check_worker_api_access(main: &Value, found: &mut Vec<Finding>) {
    if at(main, API_ACCESS).is_some_and(|access| access["enabled"] == true) {
        found.push(Finding::invalid(format!(
            "Talos rejects {API_ACCESS} on a worker; set spec.target.role to controlplane"
        )));
    }
}

fn check_hostname(value: &Value, found: &mut Vec<Finding>) {
    let Some(hostname) = value["hostname"].as_str().filter(|name| !name.is_empty()) else {
        return;
    };
    if value["auto"].as_str().is_some_and(|auto| auto != "off") {
        found.push(Finding {
            text: "HostnameConfig: Talos rejects a host name together with an automatic one; set auto: \"off\" in the patch".to_owned(),
            weight: Weight::Incomplete,
        });
    }
    let first_label = hostname.split('.').next().unwrap_or_default();
    if hostname.len() > 253 || !(1..=63).contains(&first_label.len()) {
        let text = "HostnameConfig: hostname may have at most 253 characters, and 1 to 63 before the first dot";
        found.push(Finding::invalid(text.to_owned()));
    }
}

const EXPECTED_BYTES: &str = "a number of bytes, such as \"8589934592\" for 8 GiB";

/// The arguments that Ichor reads as numbers, and whose programs do not start with any other value.
/// Each row has the kind of the document, the path, and a description of the valid values.
const NUMERIC_ARGUMENTS: [(&str, &str, &str); 4] = [
    (
        MAIN,
        "cluster.etcd.extraArgs.quota-backend-bytes",
        EXPECTED_BYTES,
    ),
    (
        "EtcdMemberConfig",
        "extraArgs.quota-backend-bytes",
        EXPECTED_BYTES,
    ),
    (MAIN, "cluster.apiServer.extraArgs.secure-port", "a port"),
    ("KubeAPIServerConfig", "extraArgs.secure-port", "a port"),
];

fn invalid_numeric_arguments(document: &Document) -> Vec<Finding> {
    let mut found = Vec::new();
    for (kind, path, wanted) in NUMERIC_ARGUMENTS {
        if kind != document.kind() {
            continue;
        }
        let Some(value) = at(document.value(), path) else {
            continue;
        };
        let range = if path.ends_with("port") {
            1..=65_535
        } else {
            i64::MIN..=i64::MAX
        };
        if !argument_number(value).is_some_and(|number| range.contains(&number)) {
            found.push(Finding::invalid(format!(
                "{path} must be {wanted}; the program does not start with another value"
            )));
        }
    }
    found
}
