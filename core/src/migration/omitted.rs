//! Reports the settings that a configuration may omit in the old format, but not in the new one.
//!
//! The user has not chosen a value for an omitted setting. So a migration may change it like any
//! other default of a contract, and names it in the output [migrate-with-proof].

use super::command_line;
use super::effective::{READS_MANIFESTS, Settings, USES_REGISTRY};
use super::report::Report;
use serde_json::Value;
use std::collections::BTreeSet;

/// The settings that the new format always sets, each with the warning to show if it changes. A
/// setting without a warning is only listed in a note, because no machine depends on its absence.
#[rustfmt::skip]
const FORCED: [(&str, Option<&str>); 6] = [
    (command_line::UKI_SETTING, Some(command_line::UKI_WARNING)),
    (READS_MANIFESTS, Some(
        "machine.kubelet.disableManifestsDirectory becomes true where a patch deletes it. The kubelet restarts, and no longer runs the Pods in \
         /etc/kubernetes/manifests. If it has any, declare them in machine.pods, or add --keep-old kubelet"
    )),
    (USES_REGISTRY, Some(
        "cluster.discovery.registries.kubernetes.disabled becomes true where a patch deletes it. Those machines then find each other only through \
         the discovery service, so check that they can reach it"
    )),
    ("KubeProxyConfig: image", Some(
        "cluster.proxy.image gets the cluster's version of Kubernetes where a patch deletes it, instead of the default of Talos. To keep that, add \
         --keep-old proxy"
    )),
    ("KubeClusterConfig: clusterName", None),
    ("UnattendedInstallConfig: provisioning.diskSelector.match", None),
];

/// Whether a setting changes only because the old configuration omits its field.
///
/// Only a string in `old` shows that the field was set. A boolean field that is set explicitly
/// either appears under another key, or is refused by the rewrite.
pub(super) fn is_forced(key: &str, old: &Settings) -> bool {
    FORCED.iter().any(|(setting, _)| *setting == key) && !old.get(key).is_some_and(Value::is_string)
}

/// Reports the settings that the contract itself changes.
pub(super) fn report(mut changed: BTreeSet<String>, report: &mut Report) {
    report.has_exceptions |= !changed.is_empty();
    report.changes_command_line |= changed.contains(command_line::UKI_SETTING);
    for (setting, warning) in FORCED {
        if let Some(warning) = warning
            && changed.remove(setting)
        {
            report.warn(warning.to_owned());
        }
    }
    if !changed.is_empty() {
        let changed = Vec::from_iter(changed).join(", ");
        report.note(format!(
            "the contract itself changes these settings, which no patch sets: {changed}"
        ));
    }
}
