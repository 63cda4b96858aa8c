//! Host names and access to the Talos API that Talos's validator rejects (`network/hostname.go` and
//! `v1alpha1/v1alpha1_validation.go` in `pkg/machinery/config/types`).

use super::{Finding, Weight, at};
use crate::config::Document;
use crate::schema::MAIN;

const API_ACCESS: &str = "machine.features.kubernetesTalosAPIAccess";

pub(super) fn check(document: &Document, is_worker: bool, found: &mut Vec<Finding>) {
    let value = document.value();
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
