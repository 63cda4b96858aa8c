//! Finds other controllers that upgrade the machines of a cluster.

use crate::actions::error::bounded;
use ichor_core::setup::adopt::Member;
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
        let installed = CONTROLLERS
            .iter()
            .filter(|(_, group)| found.groups.iter().any(|it| it.name == *group));
        return installed
            .map(|(name, _)| format!("{name} is installed in the cluster. {DANGER}"))
            .collect();
    }
    let hint = format!(
        "Pods of the cluster may use the Talos API as os:admin, which tuppr and system-upgrade-controller need. Check whether one is installed. {DANGER}"
    );
    members
        .iter()
        .any(admits_pods)
        .then_some(hint)
        .into_iter()
        .collect()
}

fn admits_pods(member: &Member) -> bool {
    member.config.documents().iter().any(|document| {
        let settings = match document.kind() {
            "KubeTalosAPIAccessConfig" => document.value(),
            _ => &document.value()["machine"]["features"]["kubernetesTalosAPIAccess"],
        };
        settings["allowedRoles"]
            .as_array()
            .is_some_and(|roles| roles.contains(&"os:admin".into()))
    })
}
