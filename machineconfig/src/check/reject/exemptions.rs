//! Finds repeated exemptions from Pod Security admission. Talos accepts them, but kube-apiserver
//! then exits (`admission/api/validation` in k8s.io/pod-security-admission).

use super::{Finding, Weight, shown};
use crate::config::Document;
use crate::settings::network::items;
use crate::talos::schema::MAIN;
use serde_json::Value;
use std::collections::BTreeSet;

pub(super) fn check(document: &Document, found: &mut Vec<Finding>) {
    let plugins = match document.kind() {
        MAIN => items(&document.value()["cluster"]["apiServer"]["admissionControl"]),
        "KubeAdmissionControlConfig" => std::slice::from_ref(document.value()),
        _ => return,
    };
    let Some(plugin) = plugins
        .iter()
        .find(|plugin| plugin["name"] == "PodSecurity")
    else {
        return;
    };
    for list in ["namespaces", "runtimeClasses", "usernames"] {
        for name in repeated_names(&plugin["configuration"]["exemptions"][list]) {
            // A repeat is expected while a patch is being renamed, because the old and the new
            // patch both exist. Admission therefore only warns, and the controller waits until one
            // patch is gone [whole-commits]. A repeat of Talos's own default would never go away.
            let (weight, reason) = if list == "namespaces" && name == "kube-system" {
                (Weight::Invalid, "Talos exempts it by default")
            } else {
                (Weight::Dependent, "each patch appends to the list")
            };
            // The text is the same for the main document and for a separate document, so that
            // moving the setting does not look like a new problem.
            let text = format!(
                "PodSecurity: exemptions.{list} repeats {}, so the API server would not start; remove it from the patch, because {reason}",
                shown(name)
            );
            found.push(Finding { text, weight });
        }
    }
}

fn repeated_names(list: &Value) -> BTreeSet<&str> {
    let mut seen = BTreeSet::new();
    let mut repeated = BTreeSet::new();
    for name in items(list).iter().filter_map(Value::as_str) {
        if !seen.insert(name) {
            repeated.insert(name);
        }
    }
    repeated
}
