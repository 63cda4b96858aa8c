//! Finds other controllers that upgrade the machines of a cluster.

use crate::actions::api::error::bounded;
use ichor_core::setup::adopt::Member;
use ichor_machineconfig::Config;
use kube::Client;

/// Each controller, with its API group.
const CONTROLLERS: [(&str, &str); 2] = [
    ("tuppr", "tuppr.home-operations.com"),
    ("system-upgrade-controller", "upgrade.cattle.io"),
];

const DANGER: &str = "Two controllers that upgrade and reboot machines can take etcd's quorum. Remove it before Ichor starts an operation";

/// Returns the warnings. `client` is for the adopted cluster, if the kubeconfig is. Without its answer, the configurations give a hint.
pub(super) async fn warnings(client: Option<&Client>, members: &[Member]) -> Vec<String> {
    if let Some(client) = client
        && let Ok(found) = bounded("reading the API groups", client.list_api_groups()).await
    {
        let groups: Vec<_> = found.groups.iter().map(|it| it.name.as_str()).collect();
        return installed(&groups);
    }
    let hint = format!(
        "Pods of the cluster may use the Talos API as os:admin, which tuppr and system-upgrade-controller need. Check whether one is installed. {DANGER}"
    );
    members
        .iter()
        .any(|it| admits_pods(&it.config))
        .then_some(hint)
        .into_iter()
        .collect()
}

fn installed(groups: &[&str]) -> Vec<String> {
    let found = CONTROLLERS
        .iter()
        .filter(|(_, group)| groups.contains(group));
    found
        .map(|(name, _)| format!("{name} is installed in the cluster. {DANGER}"))
        .collect()
}

fn admits_pods(config: &Config) -> bool {
    config.documents().iter().any(|document| {
        let settings = match document.kind() {
            "KubeTalosAPIAccessConfig" => document.value(),
            _ => &document.value()["machine"]["features"]["kubernetesTalosAPIAccess"],
        };
        settings["allowedRoles"]
            .as_array()
            .is_some_and(|roles| roles.contains(&"os:admin".into()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_controllers_are_found_by_their_groups_or_their_access() {
        for (group, name) in [
            ("tuppr.home-operations.com", "tuppr "),
            ("upgrade.cattle.io", "system-upgrade-controller "),
        ] {
            let found = installed(&["apps", group]);
            assert!(found.len() == 1 && found[0].starts_with(name), "{found:?}");
        }
        assert!(installed(&["apps", "helm.cattle.io"]).is_empty());
        for (role, want) in [("os:admin", true), ("os:etcd:backup", false)] {
            let text = format!(
                "machine: {{features: {{kubernetesTalosAPIAccess: {{enabled: true, allowedRoles: [\"{role}\"]}}}}}}"
            );
            assert_eq!(
                admits_pods(&Config::parse(&text).expect("a configuration")),
                want
            );
        }
    }
}
