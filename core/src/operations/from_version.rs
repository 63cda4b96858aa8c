//! Finds the version that runs before an upgrade, for its history.

use super::kinds::Request;
use crate::MachineExt;
use crate::common::version::numbers;
use ichor_crds::{TalosCluster, TalosMachine, TalosOperationSpec};

/// Returns the version that an upgrade replaces. Of several, that is the newest, because a machine
/// with an `upgradeHold` may be far behind. `None` if the version stays, or for another operation.
pub(super) fn from_version(
    spec: &TalosOperationSpec,
    cluster: &TalosCluster,
    machines: &[TalosMachine],
) -> Option<String> {
    let request = Request::of(spec);
    let machines = machines.iter().filter(|machine| machine.is_approved());
    let running: Vec<&str> = if let Request::TalosUpgrade(_) = request {
        machines.filter_map(MachineExt::talos_version).collect()
    } else if let Request::KubernetesUpgrade(_) = request {
        machines
            .filter_map(MachineExt::kubernetes_version)
            .collect()
    } else if let Request::CiliumUpgrade(_) = request {
        vec![cluster.status.as_ref()?.cilium_version.as_deref()?]
    } else {
        return None;
    };
    let target = request.version()?.trim_start_matches('v');
    running
        .into_iter()
        .filter(|version| version.trim_start_matches('v') != target)
        .max_by_key(|version| numbers(version))
        .map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_upgrade_replaces_the_newest_other_version() {
        let talos = json!({"kind": "talosUpgrade", "talosUpgrade": {"version": "v1.14.3"}});
        let kubernetes =
            json!({"kind": "kubernetesUpgrade", "kubernetesUpgrade": {"version": "v1.36.1"}});
        let reboot = json!({"kind": "reboot", "rollingReboot": {}});
        #[rustfmt::skip]
        let cases = [
            (&talos, vec!["v1.14.2"], Some("v1.14.2")),
            (&talos, vec!["v1.9.5", "v1.14.2", "v1.14.3"], Some("v1.14.2")),
            (&talos, vec!["v1.14.3"], None),
            (&kubernetes, vec!["v1.14.2"], Some("v1.35.4")),
            (&reboot, vec!["v1.14.2"], None),
        ];
        for (spec, talos_versions, want) in cases {
            let mut spec = spec.clone();
            spec["clusterRef"] = json!({"name": "prod"});
            let cluster = json!({
                "metadata": {"name": "prod"},
                "spec": {"endpoint": "https://10.5.0.2:6443", "talosVersion": "v1.14.3", "kubernetesVersion": "v1.36.1", "secretsBundleRef": {"name": "prod"}, "kubernetesAccess": "bundle"},
            });
            let machine = |version| {
                let machine = json!({
                    "metadata": {"name": "a"}, "spec": {"approval": "Approved", "identity": {"uuid": "a"}},
                    "status": {"format": 1, "talosVersion": version, "kubernetesVersion": "v1.35.4"},
                });
                serde_json::from_value(machine).expect("a machine")
            };
            let machines: Vec<TalosMachine> = talos_versions.iter().map(machine).collect();
            let found = from_version(
                &serde_json::from_value(spec).expect("a spec"),
                &serde_json::from_value(cluster).expect("a cluster"),
                &machines,
            );
            assert_eq!(found.as_deref(), want, "{talos_versions:?}");
        }
    }
}
