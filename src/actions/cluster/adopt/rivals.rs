//! Finds other controllers that upgrade the machines of a cluster.

use crate::actions::api::error::bounded;
use ichor_core::setup::adopt::Member;
use ichor_machineconfig::Config;
use kube::Client;

/// The name and the API group of each known upgrade controller.
const UPGRADE_CONTROLLERS: [(&str, &str); 2] = [
    ("tuppr", "tuppr.home-operations.com"),
    ("system-upgrade-controller", "upgrade.cattle.io"),
];

const QUORUM_WARNING: &str = "Two controllers that upgrade and reboot machines can take etcd's quorum. Remove it before Ichor starts an operation";

/// Returns warnings about other upgrade controllers in the adopted cluster.
///
/// `client` is a client of that cluster, if the user's kubeconfig points to it. The controllers are
/// then found by their API groups. If the groups cannot be read, a general warning is returned when
/// a machine configuration grants the Talos API access that such a controller needs.
pub(super) async fn warnings(client: Option<&Client>, members: &[Member]) -> Vec<String> {
    if let Some(client) = client
        && let Ok(found) = bounded("reading the API groups", client.list_api_groups()).await
    {
        let groups: Vec<_> = found
            .groups
            .iter()
            .map(|group| group.name.as_str())
            .collect();
        return warnings_for_api_groups(&groups);
    }
    if !members
        .iter()
        .any(|member| grants_admin_to_pods(&member.config))
    {
        return Vec::new();
    }
    vec![format!(
        "Pods of the cluster may use the Talos API as os:admin, which tuppr and system-upgrade-controller need. Check whether one is installed. {QUORUM_WARNING}"
    )]
}

/// Returns a warning for each known controller whose API group is among `groups`.
fn warnings_for_api_groups(groups: &[&str]) -> Vec<String> {
    UPGRADE_CONTROLLERS
        .iter()
        .filter(|(_, group)| groups.contains(group))
        .map(|(name, _)| format!("{name} is installed in the cluster. {QUORUM_WARNING}"))
        .collect()
}

/// Whether a machine configuration lets Pods use the Talos API with the role `os:admin`.
fn grants_admin_to_pods(config: &Config) -> bool {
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
            let found = warnings_for_api_groups(&["apps", group]);
            assert!(found.len() == 1 && found[0].starts_with(name), "{found:?}");
        }
        assert!(warnings_for_api_groups(&["apps", "helm.cattle.io"]).is_empty());
        for (role, want) in [("os:admin", true), ("os:etcd:backup", false)] {
            let text = format!(
                "machine: {{features: {{kubernetesTalosAPIAccess: {{enabled: true, allowedRoles: [\"{role}\"]}}}}}}"
            );
            assert_eq!(
                grants_admin_to_pods(&Config::parse(&text).expect("a configuration")),
                want
            );
        }
    }
}
