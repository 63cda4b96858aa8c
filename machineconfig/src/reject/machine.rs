//! Host names and access to the Talos API that Talos's validator rejects (`network/hostname.go` and
//! `v1alpha1/v1alpha1_validation.go` in `pkg/machinery/config/types`).

use super::{Finding, Weight, at};
use crate::arguments::argument_number;
use crate::config::Document;
use crate::schema::MAIN;

const API_ACCESS: &str = "machine.features.kubernetesTalosAPIAccess";

pub(super) fn check(document: &Document, is_worker: bool, found: &mut Vec<Finding>) {
    let value = document.value();
    found.extend(unreadable_numbers(document));
    if document.kind() == MAIN {
        let is_enabled = at(value, API_ACCESS).is_some_and(|it| it["enabled"] == true);
        found.extend((is_worker && is_enabled).then(|| {
            Finding::invalid(format!(
                "Talos rejects {API_ACCESS} on a worker; set spec.target.role to controlplane"
            ))
        }));
    }
    let hostname = value["hostname"].as_str().filter(|it| !it.is_empty());
    let Some(hostname) = hostname.filter(|_| document.kind() == "HostnameConfig") else {
        return;
    };
    if value["auto"].as_str().is_some_and(|auto| auto != "off") {
        found.push(Finding {
            text: "HostnameConfig: Talos rejects a host name together with an automatic one; set auto: \"off\" in the patch".to_owned(),
            weight: Weight::Incomplete,
        });
    }
    let first = hostname.split('.').next().unwrap_or_default();
    if hostname.len() > 253 || !(1..=63).contains(&first.len()) {
        let text = "HostnameConfig: hostname may have at most 253 characters, and 1 to 63 before the first dot";
        found.push(Finding::invalid(text.to_owned()));
    }
}

const BYTES: &str = "a number of bytes, such as \"8589934592\" for 8 GiB";

/// The arguments that Ichor reads as numbers, and whose programs do not start with anything else.
const NUMBERS: [(&str, &str, &str); 4] = [
    (MAIN, "cluster.etcd.extraArgs.quota-backend-bytes", BYTES),
    ("EtcdMemberConfig", "extraArgs.quota-backend-bytes", BYTES),
    (MAIN, "cluster.apiServer.extraArgs.secure-port", "a port"),
    ("KubeAPIServerConfig", "extraArgs.secure-port", "a port"),
];

fn unreadable_numbers(document: &Document) -> Vec<Finding> {
    let own = NUMBERS.iter().filter(|(kind, ..)| *kind == document.kind());
    let wrong = own.filter(|(_, path, _)| {
        let range = if path.ends_with("port") {
            1..=65_535
        } else {
            i64::MIN..=i64::MAX
        };
        at(document.value(), path).is_some_and(|value| {
            !argument_number(value).is_some_and(|number| range.contains(&number))
        })
    });
    wrong
        .map(|(_, path, wanted)| {
            Finding::invalid(format!(
                "{path} must be {wanted}; the program does not start with another value"
            ))
        })
        .collect()
}
