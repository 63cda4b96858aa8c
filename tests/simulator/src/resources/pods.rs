//! The static Pods and the bootstrap manifests of a control plane. The specs of Pods have only the YAML form, with a few of the fields.

use prost_types::value::Kind;
use serde_json::Value;

use super::Draft;
use crate::lock;
use crate::node::{Node, State};

const PROBES: &str = "spec:
    containers:
        - name: kube-apiserver
          livenessProbe: {httpGet: {path: /livez}}
          readinessProbe: {httpGet: {path: /readyz}}
          startupProbe: {httpGet: {path: /livez}}
";

pub fn drafts(node: &Node) -> Vec<Draft> {
    let pod = node.read(|state| {
        let is_defined = state.etcd_running && state.api_server.defined.0 > 0;
        is_defined.then(|| {
            (
                state.api_server,
                state.hostname(&node.machine),
                state.static_pods.clone(),
            )
        })
    });
    let Some((server, name, pods)) = pod else {
        return Vec::new();
    };
    let has_probes = node.read(|state| {
        state
            .api_server_settings()
            .is_some_and(|pod| pod.has_probes)
    });
    let probes = if has_probes { PROBES } else { "" };
    // The other Pods have the same secrets, and here they always restart with the API server.
    let definitions = [
        ("kube-apiserver", probes),
        ("kube-controller-manager", ""),
        ("kube-scheduler", ""),
    ]
    .map(|(pod, probes)| Draft {
        changed: Some(server.defined),
        ..Draft::new(
            "k8s",
            "StaticPods.kubernetes.talos.dev",
            pod,
            "k8s.ControlPlaneStaticPodController",
            &(),
            format!("apiVersion: v1\nkind: Pod\n{probes}"),
        )
    });
    // After a boot, there is no status until the kubelet has started the Pods.
    let Some(mut started) = server.started else {
        return definitions.into();
    };
    started.nanos = 0;
    let lacks_image = node.read(State::lacks_api_server_image);
    let statuses = pods.into_iter().map(|(pod, image)| {
        let ready = pod != "kube-apiserver" || !server.fails_probes();
        let status = if pod == "kube-apiserver" && lacks_image {
            format!(
                "containerStatuses:\n    - image: {image}\n      name: {pod}\n      ready: false\n      state:\n        waiting:\n            \
                 reason: ImagePullBackOff\nphase: Pending\n"
            )
        } else {
            format!(
                "containerStatuses:\n    - image: {image}\n      name: {pod}\n      ready: {ready}\n      state:\n        running:\n            \
                 startedAt: \"{started}\"\nphase: Running\n"
            )
        };
        Draft::new(
            "k8s",
            "StaticPodStatuses.kubernetes.talos.dev",
            &format!("kube-system/{pod}-{name}"),
            "k8s.KubeletStaticPodController",
            &(),
            status,
        )
    });
    statuses.chain(definitions).collect()
}

/// The resource from which Talos makes the Pod of the API server. Only its time is imitated.
pub fn settings(node: &Node) -> Vec<Draft> {
    let server = node.read(|state| state.is_control_plane().then_some(state.api_server));
    let draft = server.map(|server| Draft {
        changed: Some((server.defined.0, server.configured)),
        ..Draft::new(
            "controlplane",
            "APIServerConfigs.kubernetes.talos.dev",
            "kube-apiserver",
            "k8s.ControlPlaneAPIServerController",
            &(),
            String::new(),
        )
    });
    draft.into_iter().collect()
}

/// The resources from which Talos starts the kubelet. Only their time is imitated.
pub fn kubelet(node: &Node) -> Vec<Draft> {
    let draft = |kind, owner, time| Draft {
        changed: Some((1, time)),
        ..Draft::new("k8s", kind, "kubelet", owner, &(), String::new())
    };
    node.read(|state| {
        let mut drafts = vec![draft(
            "KubeletConfigs.kubernetes.talos.dev",
            "k8s.KubeletConfigController",
            state.kubelet_configured,
        )];
        if state.kubelet_settings().is_some() {
            drafts.push(draft(
                "KubeletSpecs.kubernetes.talos.dev",
                "k8s.KubeletSpecController",
                state.kubelet_specified,
            ));
        }
        drafts
    })
}

#[derive(prost::Message)]
struct Manifest {
    #[prost(message, repeated, tag = "1")]
    items: Vec<Item>,
}

#[derive(prost::Message)]
struct Item {
    #[prost(message, optional, tag = "1")]
    object: Option<prost_types::Struct>,
}

/// A cluster without a Kubernetes API has none, so that nobody dials its endpoint for them.
pub fn manifests(node: &Node) -> Vec<Draft> {
    let config = node.read(|state| state.config.clone().filter(|_| state.is_control_plane()));
    let Some(config) =
        config.filter(|it| lock(&node.shared.kubernetes).contains_key(&it.cluster_id))
    else {
        return Vec::new();
    };
    let draft = |(id, objects): &(String, Vec<Value>)| {
        let items = objects.iter().filter_map(Value::as_object).map(|it| Item {
            object: Some(fields(it)),
        });
        let (spec, yaml) = (
            Manifest {
                items: items.collect(),
            },
            serde_saphyr::to_string(objects).unwrap_or_default(),
        );
        Draft::new(
            "controlplane",
            "Manifests.kubernetes.talos.dev",
            id,
            "k8s.ManifestController",
            &spec,
            yaml,
        )
    };
    config.kubernetes.manifests.iter().map(draft).collect()
}

fn fields(object: &serde_json::Map<String, Value>) -> prost_types::Struct {
    let fields = object
        .iter()
        .map(|(key, it)| (key.clone(), value(it)))
        .collect();
    prost_types::Struct { fields }
}

fn value(json: &Value) -> prost_types::Value {
    let kind = match json {
        Value::Null => Kind::NullValue(0),
        Value::Bool(it) => Kind::BoolValue(*it),
        Value::Number(it) => Kind::NumberValue(it.as_f64().unwrap_or_default()),
        Value::String(it) => Kind::StringValue(it.clone()),
        Value::Array(all) => Kind::ListValue(prost_types::ListValue {
            values: all.iter().map(value).collect(),
        }),
        Value::Object(it) => Kind::StructValue(fields(it)),
    };
    prost_types::Value { kind: Some(kind) }
}
