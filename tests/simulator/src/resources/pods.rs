//! The static Pod of the API server. The specs have only the YAML form, with a few of the fields.

use super::Draft;
use crate::node::Node;

pub fn drafts(node: &Node) -> Vec<Draft> {
    let pod = node.read(|state| {
        let is_defined = state.etcd_running && state.api_server.defined.0 > 0;
        is_defined.then(|| (state.api_server, state.hostname(&node.machine)))
    });
    let Some((server, name)) = pod else {
        return Vec::new();
    };
    let mut definition = Draft::new(
        "k8s",
        "StaticPods.kubernetes.talos.dev",
        "kube-apiserver",
        "k8s.ControlPlaneStaticPodController",
        &(),
        "apiVersion: v1\nkind: Pod\n".to_owned(),
    );
    definition.changed = Some(server.defined);
    let status = server.started.map_or("phase: Pending\n".to_owned(), |mut started| {
        started.nanos = 0;
        format!(
            "containerStatuses:\n    - name: kube-apiserver\n      ready: true\n      state:\n        running:\n            \
             startedAt: \"{started}\"\nphase: Running\n"
        )
    });
    let status = Draft::new(
        "k8s",
        "StaticPodStatuses.kubernetes.talos.dev",
        &format!("kube-system/kube-apiserver-{name}"),
        "k8s.KubeletStaticPodController",
        &(),
        status,
    );
    vec![definition, status]
}
