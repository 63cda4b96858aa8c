//! Decides whether Helm may apply Cilium's chart to a cluster, and with which values.

use super::{Agents, ControlPlane, Owner, PodNetwork, handover, settings, values_hash};
use crate::common::text::host_of;
use crate::common::version::Minor;
use ichor_crds::{CiliumSettings, CniHandover, TalosCluster};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The key in Cilium's ConfigMap that says whether Cilium replaces kube-proxy.
pub(super) const REPLACES_PROXY: &str = "kube-proxy-replacement";
/// The Linux capabilities of the agent. `SYS_MODULE` is left out, because Talos does not allow it.
const CAPABILITIES: [&str; 11] = [
    "CHOWN",
    "KILL",
    "NET_ADMIN",
    "NET_RAW",
    "IPC_LOCK",
    "SYS_ADMIN",
    "SYS_RESOURCE",
    "DAC_OVERRIDE",
    "FOWNER",
    "SETGID",
    "SETUID",
];

/// A request to apply one version of the Cilium chart to a cluster.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    /// The cluster whose spec has the Cilium settings.
    pub cluster: &'a TalosCluster,
    /// The control plane on which the Job runs.
    pub control_plane: &'a ControlPlane,
    /// The version of the chart.
    pub version: &'a str,
}

/// The Helm values with which Ichor first installed Cilium or took it over.
///
/// They are stored and reused in every later attempt, so that a new release of Ichor or a change of
/// the machines does not alter them. The user's values override them.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Base {
    /// The Helm values.
    pub values: Value,
    /// Whether the values come from a new installation, as opposed to a handover.
    pub is_installation: bool,
}

/// The plan for one run of Helm.
pub struct Attempt<'a> {
    pub(super) request: Request<'a>,
    pub(super) settings: &'a CiliumSettings,
    pub(super) values_hash: String,
    /// The namespace and the name of the Helm release.
    pub(super) release: (&'a str, &'a str),
    pub(super) base: Base,
    pub(super) is_handover: bool,
    /// The settings of the agents that must not change. A handover may not add a setting either.
    pub(super) keep: BTreeMap<String, String>,
    /// The number of a pending revision that a killed Job has left behind, and that would block
    /// Helm.
    pub abandoned: Option<u64>,
}

/// Returns an error message if the change from `running` to `target` skips a minor release of
/// Cilium, upwards or downwards.
pub fn skipped_minor_error(running: &str, target: &str) -> Option<String> {
    let (running, target) = Minor::of(running).zip(Minor::of(target))?;
    let (side, first) = if running.skips_minor(target) {
        ("after", format!(", first to {}", running.next()))
    } else if target.skips_minor(running) {
        ("before", String::new())
    } else {
        return None;
    };
    Some(format!(
        "skips a minor release {side} the running Cilium {running}: change one minor release at a time{first}"
    ))
}

/// Returns why Ichor does not install Cilium: the cluster has another pod network, or Talos
/// installs Cilium itself. `None` if neither is the case.
pub(super) fn installation_refusal(
    pod_network: &PodNetwork,
    control_plane: &ControlPlane,
) -> Option<String> {
    let flannel = || control_plane.installs("kube-flannel").then_some("Flannel");
    match pod_network.other.as_deref().or_else(flannel) {
        Some(other) => Some(format!(
            "the cluster has the pod network {other}. Changing that is a planned outage: see docs/guides/cilium.md"
        )),
        None => control_plane
            .installs("cilium")
            .then(|| "Talos installs Cilium from a manifest in the configuration".to_owned()),
    }
}

/// Returns why Ichor cannot take over a Cilium that somebody else has installed, or `None` if it
/// can.
pub(super) fn handover_refusal(
    pod_network: &PodNetwork,
    control_plane: &ControlPlane,
) -> Option<String> {
    let why = match &pod_network.agents {
        None => "its Helm release has no DaemonSet; repair or uninstall the release",
        Some(agents) if agents.is_managed_by_gitops => {
            "Flux or Argo CD manages it. Release it there without deleting it (docs/guides/cilium.md), and remove their labels and annotations from its DaemonSet"
        }
        _ if control_plane.installs("cilium") => {
            "it is still a manifest in the configuration of Talos. Remove that from the patch; Talos deletes nothing"
        }
        _ if pod_network
            .version()
            .as_deref()
            .and_then(Minor::of)
            .is_none() =>
        {
            "the tag of its image is not a version"
        }
        _ => return None,
    };
    Some(format!("Ichor cannot take Cilium over: {why}"))
}

/// Plans an attempt. No other Job may be running. The error says why the request is refused.
pub fn plan<'a>(request: Request<'a>, pod_network: &'a PodNetwork) -> Result<Attempt<'a>, String> {
    let settings =
        settings(request.cluster).ok_or("spec.cni.provider of the TalosCluster is not cilium")?;
    let values_hash = values_hash(settings)
        .map_err(|why| format!("spec.cni.cilium.values of the TalosCluster {why}"))?;
    let owner = pod_network.owner();
    if let Some(why) = refusal(request, pod_network, owner) {
        return Err(why);
    }
    let mut keep = match &pod_network.agents {
        Some(agents) if owner != Owner::Nobody => agents.settings.clone(),
        _ => BTreeMap::new(),
    };
    let base = match &pod_network.base {
        Some(base) if owner == Owner::Ichor => base.clone(),
        _ => new_base(request, pod_network, owner, &keep),
    };
    if owner == Owner::Ichor {
        // An upgrade may change all settings but two. A different IPAM mode would give all Pods new
        // addresses. And exactly one of Cilium and kube-proxy must serve the Services, so
        // `kube-proxy-replacement` may change only if both or neither do so now.
        let has_proxy = request.control_plane.installs("kube-proxy");
        keep.retain(|name, value| {
            name == "ipam" || (name == REPLACES_PROXY && (value == "true") != has_proxy)
        });
    }
    let abandoned = pod_network.revisions.last().filter(|revision| {
        revision.status.starts_with("pending-")
            && revision.job.is_some()
            && !pod_network.is_manual_revision(revision)
    });
    Ok(Attempt {
        request,
        settings,
        values_hash,
        release: pod_network.release(),
        base,
        is_handover: owner == Owner::Other,
        keep,
        abandoned: abandoned.map(|revision| revision.number),
    })
}

/// Returns the base values for a Cilium that has none yet: the values of the deployed Helm
/// release, or else the values that Talos needs. `running` has the settings of the agents.
fn new_base(
    request: Request<'_>,
    pod_network: &PodNetwork,
    owner: Owner,
    running: &BTreeMap<String, String>,
) -> Base {
    let is_installation = owner == Owner::Nobody;
    let mut values: Value = match &pod_network.deployed {
        Some((_, values)) => values.as_object().cloned().unwrap_or_default().into(),
        None => values_for_talos(request, (owner == Owner::Other).then_some(running)),
    };
    // With `upgradeCompatibility`, later charts keep the defaults of the first minor release.
    let running_version = if is_installation {
        None
    } else {
        pod_network.version()
    };
    let first_version = running_version.as_deref().unwrap_or(request.version);
    if let Some(minor) = Minor::of(first_version)
        && values["upgradeCompatibility"].is_null()
    {
        values["upgradeCompatibility"] = minor.to_string().trim_start_matches('v').into();
    }
    Base {
        values,
        is_installation,
    }
}

/// Returns why Helm may not run for this request, or `None` if it may.
fn refusal(request: Request<'_>, pod_network: &PodNetwork, owner: Owner) -> Option<String> {
    let running = pod_network.version().unwrap_or_default();
    let target = request.version;
    match owner {
        Owner::Nobody => installation_refusal(pod_network, request.control_plane),
        Owner::Other if !is_handover_requested(request.cluster) => {
            Some("somebody else has installed Cilium, so Ichor leaves it alone. See spec.cni.handover of the TalosCluster".to_owned())
        }
        Owner::Other => {
            if let Some(why) = handover_refusal(pod_network, request.control_plane) {
                return Some(why);
            }
            (running != target).then(|| {
                format!("Ichor has not taken Cilium over yet, and that keeps its version {running}")
            })
        }
        Owner::Ichor => upgrade_refusal(pod_network, &running, target),
    }
}

/// Whether the spec asks for an automatic handover, and the controller has accepted that setting as
/// a current request.
fn is_handover_requested(cluster: &TalosCluster) -> bool {
    let is_confirmed = cluster
        .status
        .as_ref()
        .is_some_and(|status| status.cni_handover_allowed == Some(true));
    handover(cluster) == CniHandover::Automatic && is_confirmed
}

/// Returns why a Cilium that Ichor manages cannot go from `running` to `target`.
fn upgrade_refusal(pod_network: &PodNetwork, running: &str, target: &str) -> Option<String> {
    if let Some(why) = skipped_minor_error(running, target) {
        return Some(format!("{target} {why}"));
    }
    // A failed attempt may already have given the agents a newer image than the deployed chart
    // has. Repeating that attempt is not a move to the next minor release.
    let newest_minor = Minor::of(running).max(pod_network.image_tag().and_then(Minor::of));
    let is_next_minor = newest_minor < Minor::of(target);
    let has_rolled_out = pod_network
        .agents
        .as_ref()
        .is_some_and(Agents::have_rolled_out);
    (is_next_minor && !has_rolled_out).then(|| {
        format!("the agents of Cilium {running} have not rolled out, so it cannot go to the next minor release")
    })
}

/// Returns the Helm values that Cilium needs on Talos. For the handover of a Cilium that was
/// installed from a manifest, `running` has the settings of its agents, which the values keep.
fn values_for_talos(request: Request<'_>, running: Option<&BTreeMap<String, String>>) -> Value {
    let cluster = request.cluster;
    let control_plane = request.control_plane;
    let mut values = json!({
        "ipam": {"mode": "kubernetes"},
        "cgroup": {"autoMount": {"enabled": false}, "hostRoot": "/sys/fs/cgroup"},
        "securityContext": {"capabilities": {
            "ciliumAgent": CAPABILITIES,
            "cleanCiliumState": ["NET_ADMIN", "SYS_ADMIN", "SYS_RESOURCE"],
        }},
    });
    if let Some(running) = running {
        let setting = |name: &str| running.get(name).map(String::as_str);
        values["ipam"]["mode"] = setting("ipam").unwrap_or("kubernetes").into();
        values["kubeProxyReplacement"] = (setting(REPLACES_PROXY) == Some("true")).into();
        if let Some((host, port)) =
            setting("KUBERNETES_SERVICE_HOST").zip(setting("KUBERNETES_SERVICE_PORT"))
        {
            values["k8sServiceHost"] = host.into();
            values["k8sServicePort"] = port.into();
        }
        return values;
    }
    // Give Cilium a direct address of the Kubernetes API: KubePrism, or else the cluster's
    // endpoint. Cilium then does not depend on kube-proxy, which may be switched off later.
    let endpoint = cluster.spec.endpoint.trim_end_matches('/');
    let port = endpoint
        .rsplit_once(':')
        .and_then(|(_, port)| port.parse().ok())
        .unwrap_or(443);
    let host = host_of(endpoint).unwrap_or_default();
    let (host, port) = control_plane
        .prism
        .map_or((host.as_str(), port), |port| ("localhost", port));
    values["k8sServiceHost"] = host.into();
    values["k8sServicePort"] = port.to_string().into();
    values["kubeProxyReplacement"] = (!control_plane.installs("kube-proxy")).into();
    let pod_cidrs = || {
        cluster
            .spec
            .network
            .iter()
            .flat_map(|network| &network.pod_cidrs)
    };
    if pod_cidrs().any(|cidr| cidr.contains(':')) {
        let has_v4 = pod_cidrs().any(|cidr| !cidr.contains(':'));
        values["ipv4"] = json!({"enabled": has_v4});
        values["ipv6"] = json!({"enabled": true});
        if !has_v4 {
            // Cilium 1.18 and 1.19 would tunnel over IPv4. Older charts ignore the value, but it
            // stays in the base for their upgrade.
            values["underlayProtocol"] = "ipv6".into();
        }
    }
    values
}
