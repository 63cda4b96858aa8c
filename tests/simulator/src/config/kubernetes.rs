//! The images of Kubernetes and the bootstrap manifests in a configuration (read in `controllers/k8s` of Talos).

use std::net::{IpAddr, Ipv4Addr};

use serde_json::{Value, json};

use super::documents::list;

/// The version that a configuration without images gets.
const DEFAULT: &str = "v1.37.2";

/// What a machine runs of Kubernetes.
#[derive(Clone, Debug, PartialEq)]
pub struct Kubernetes {
    /// The names and images of the static Pods of a control plane.
    pub pods: Vec<(&'static str, String)>,
    /// The address at which the API server listens.
    pub bind_address: IpAddr,
    /// The port at which it listens.
    pub api_server_port: u16,
    /// Whether it exits at its start, as with a flag that it does not know. Only `no-such-flag` is such a flag here.
    pub api_server_exits: bool,
    /// Whether its Pod has probes.
    pub has_probes: bool,
    /// Whether it reads the file of `KubeAuthenticationConfig`.
    pub uses_authentication: bool,
    /// The version that the kubelet reports.
    pub kubelet: String,
    /// The flags of the kubelet. It exits with one that it does not know, and only `no-such-flag` is such a flag here.
    pub kubelet_flags: Value,
    /// The IDs of the manifests, with their objects. Of Talos's own, there is only a short form of kube-proxy's.
    pub manifests: Vec<(String, Vec<Value>)>,
}

impl Kubernetes {
    /// Returns whether the kubelet has another minor release. It then recreates all static Pods, although their definitions stay.
    pub fn has_other_kubelet_release(&self, new: &Self) -> bool {
        self.kubelet.split('.').nth(1) != new.kubelet.split('.').nth(1)
    }

    /// Returns whether Talos can pull the image of the kubelet. Only a patch release 99 is missing here. Talos stops the old kubelet first, and the
    /// service then stays `Preparing` until its image changes (`PreFunc` in `services/kubelet.go`).
    pub fn has_kubelet_image(&self) -> bool {
        self.kubelet.split('.').nth(2) != Some("99")
    }

    pub(super) fn read(main: &Value, documents: &[Value]) -> Self {
        let of_kind = |kind: &'static str| documents.iter().filter(move |it| it["kind"] == kind);
        let image = |old: &Value, kind, name: &str| {
            let image = of_kind(kind).find_map(|it| it["image"].as_str());
            let image = image.or(old["image"].as_str());
            image.map_or_else(
                || format!("registry.k8s.io/{name}:{DEFAULT}"),
                str::to_owned,
            )
        };
        let cluster = &main["cluster"];
        let pods = [
            ("kube-apiserver", "apiServer", "KubeAPIServerConfig"),
            (
                "kube-controller-manager",
                "controllerManager",
                "KubeControllerManagerConfig",
            ),
            ("kube-scheduler", "scheduler", "KubeSchedulerConfig"),
        ];
        let kubelet = image(&main["machine"]["kubelet"], "KubeletConfig", "kubelet");
        let tag = kubelet.rsplit(':').next().unwrap_or_default();
        let proxy = kube_proxy(&image(&cluster["proxy"], "KubeProxyConfig", "kube-proxy"));
        let inline = list(&cluster["inlineManifests"])
            .chain(of_kind("KubeInlineManifestConfig"))
            .map(|it| {
                let text = it["contents"]
                    .as_str()
                    .or(it["manifest"].as_str())
                    .unwrap_or_default();
                let objects = serde_saphyr::from_multiple(text).unwrap_or_default();
                (
                    format!("99-{}", it["name"].as_str().unwrap_or_default()),
                    objects,
                )
            });
        let document = of_kind("KubeAPIServerConfig").next();
        let api_server = document.unwrap_or(&cluster["apiServer"]);
        let bind_address = api_server["extraArgs"]["bind-address"].as_str();
        let port = api_server["apiPort"].as_u64();
        let port = port.or(cluster["controlPlane"]["localAPIServerPort"].as_u64());
        Self {
            bind_address: bind_address
                .and_then(|it| it.parse().ok())
                .unwrap_or(Ipv4Addr::UNSPECIFIED.into()),
            api_server_port: port.and_then(|it| it.try_into().ok()).unwrap_or(6443),
            api_server_exits: !api_server["extraArgs"]["no-such-flag"].is_null(),
            has_probes: document.is_some_and(|document| document["startupProbes"] != false),
            uses_authentication: document.is_some(),
            pods: pods
                .map(|(name, field, kind)| (name, image(&cluster[field], kind, name)))
                .into(),
            kubelet_flags: of_kind("KubeletConfig")
                .next()
                .unwrap_or(&main["machine"]["kubelet"])["extraArgs"]
                .clone(),
            kubelet: tag
                .trim_end_matches("-slim")
                .trim_end_matches("-fat")
                .to_owned(),
            manifests: std::iter::once(("10-kube-proxy".to_owned(), vec![proxy]))
                .chain(inline)
                .collect(),
        }
    }
}

fn kube_proxy(image: &str) -> Value {
    let labels = json!({"k8s-app": "kube-proxy"});
    let pod = json!({"containers": [{"name": "kube-proxy", "image": image}], "hostNetwork": true});
    json!({
        "apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": "kube-proxy", "namespace": "kube-system"},
        "spec": {
            "selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod},
            "updateStrategy": {"rollingUpdate": {"maxUnavailable": 1}},
        },
    })
}
