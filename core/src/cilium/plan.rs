//! Decides whether Helm may run, and with which values.

use super::{ControlPlane, Found, Owner, handover, settings, values_hash};
use crate::common::text::host_of;
use crate::common::version::Minor;
use ichor_crds::conditions::{CILIUM, cluster::HANDOVER_UNCONFIRMED};
use ichor_crds::{CiliumSettings, CniHandover, TalosCluster};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The setting with which Cilium does the work of kube-proxy.
pub(super) const REPLACES_PROXY: &str = "kube-proxy-replacement";
/// The capabilities of the agent. Talos allows no `SYS_MODULE`.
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

/// What is asked for.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    /// The cluster.
    pub cluster: &'a TalosCluster,
    /// The control plane on which the Job runs.
    pub control_plane: &'a ControlPlane,
    /// The version of the chart.
    pub version: &'a str,
}

/// The values with which Ichor has installed Cilium or taken it over. They stay below those of the user, so that no later change of Ichor or
/// of the machines alters them.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Base {
    /// The values.
    pub values: Value,
    /// Whether there was no Cilium before.
    pub is_installation: bool,
}

/// One run of Helm.
pub struct Attempt<'a> {
    pub(super) request: Request<'a>,
    pub(super) settings: &'a CiliumSettings,
    pub(super) values_hash: String,
    pub(super) release: (&'a str, &'a str),
    pub(super) base: Base,
    pub(super) is_handover: bool,
    /// The settings that must not change. A handover may not add one either.
    pub(super) keep: BTreeMap<String, String>,
    /// The revision that a killed Job has left pending, and that would block Helm.
    pub abandoned: Option<u64>,
}

/// Says why Cilium cannot go from one version to another.
pub fn step_error(running: &str, target: &str) -> Option<String> {
    let (running, target) = Minor::of(running).zip(Minor::of(target))?;
    let (side, first) = match (running.skips_minor(target), target.skips_minor(running)) {
        (true, _) => ("after", format!(", first to {}", running.next())),
        (_, true) => ("before", String::new()),
        _ => return None,
    };
    Some(format!(
        "skips a minor release {side} the running Cilium {running}: change one minor release at a time{first}"
    ))
}

/// Says why Ichor does not install Cilium.
pub(super) fn other_network(found: &Found, control_plane: &ControlPlane) -> Option<String> {
    let flannel = || control_plane.installs("kube-flannel").then_some("Flannel");
    match found.other.as_deref().or_else(flannel) {
        Some(other) => Some(format!(
            "the cluster has the pod network {other}. Changing that is a planned outage: see docs/guides/cilium.md"
        )),
        None => control_plane
            .installs("cilium")
            .then(|| "Talos installs Cilium from a manifest in the configuration".to_owned()),
    }
}

/// Says why a Cilium of somebody else cannot be taken over.
pub(super) fn handover_refusal(found: &Found, control_plane: &ControlPlane) -> Option<String> {
    let why = match &found.agents {
        None => "its Helm release has no DaemonSet; repair or uninstall the release",
        Some(agents) if agents.is_of_git => {
            "Flux or Argo CD manages it. Release it there without deleting it (docs/guides/cilium.md), and remove their labels and annotations from its DaemonSet"
        }
        _ if control_plane.installs("cilium") => {
            "it is still a manifest in the configuration of Talos. Remove that from the patch; Talos deletes nothing"
        }
        _ if found.version().as_deref().and_then(Minor::of).is_none() => {
            "the tag of its image is not a version"
        }
        _ => return None,
    };
    Some(format!("Ichor cannot take Cilium over: {why}"))
}

/// Plans an attempt. No other Job may be running. The error says why the request is refused.
pub fn plan<'a>(request: Request<'a>, found: &'a Found) -> Result<Attempt<'a>, String> {
    let settings =
        settings(request.cluster).ok_or("spec.cni.provider of the TalosCluster is not cilium")?;
    let values_hash = values_hash(settings)
        .map_err(|why| format!("spec.cni.cilium.values of the TalosCluster {why}"))?;
    let owner = found.owner();
    refusal(request, found, owner).map_or(Ok(()), Err)?;
    let mut keep = found
        .agents
        .as_ref()
        .filter(|_| owner != Owner::Nobody)
        .map(|it| it.settings.clone())
        .unwrap_or_default();
    let base = match (&found.base, &found.deployed) {
        (Some(base), _) if owner == Owner::Ichor => base.clone(),
        (_, deployed) => {
            let mut values = match deployed {
                Some((_, values)) => values.as_object().cloned().unwrap_or_default().into(),
                None => for_talos(request, (owner == Owner::Other).then_some(&keep)),
            };
            if let Some(first) = found
                .version()
                .filter(|_| owner != Owner::Nobody)
                .as_deref()
                .or(Some(request.version))
                .and_then(Minor::of)
                && values["upgradeCompatibility"].is_null()
            {
                values["upgradeCompatibility"] = first.to_string().trim_start_matches('v').into();
            }
            Base {
                values,
                is_installation: owner == Owner::Nobody,
            }
        }
    };
    if owner == Owner::Ichor {
        // Another mode gives all Pods new addresses. And exactly one of the two must serve the Services.
        let has_proxy = request.control_plane.installs("kube-proxy");
        keep.retain(|name, value| {
            name == "ipam" || (name == REPLACES_PROXY && (value == "true") != has_proxy)
        });
    }
    let abandoned = found.revisions.last().filter(|it| {
        it.status.starts_with("pending-") && it.job.is_some() && !found.is_by_hand(it)
    });
    Ok(Attempt {
        request,
        settings,
        values_hash,
        release: found.release(),
        base,
        is_handover: owner == Owner::Other,
        keep,
        abandoned: abandoned.map(|it| it.number),
    })
}

fn refusal(request: Request<'_>, found: &Found, owner: Owner) -> Option<String> {
    let (running, target) = (found.version().unwrap_or_default(), request.version);
    let mut conditions = request.cluster.status.iter().flat_map(|it| &it.conditions);
    let is_confirmed = conditions.any(|it| it.type_ == CILIUM && it.reason != HANDOVER_UNCONFIRMED);
    let has_rolled_out = found
        .agents
        .as_ref()
        .is_some_and(super::Agents::have_rolled_out);
    match owner {
        Owner::Nobody => other_network(found, request.control_plane),
        Owner::Other if handover(request.cluster) != CniHandover::Automatic || !is_confirmed => {
            Some("somebody else has installed Cilium, so Ichor leaves it alone. See spec.cni.handover of the TalosCluster".to_owned())
        }
        Owner::Other => handover_refusal(found, request.control_plane)
            .or_else(|| (running != target).then(|| format!("Ichor has not taken Cilium over yet, and that keeps its version {running}"))),
        Owner::Ichor => step_error(&running, target).map(|why| format!("{target} {why}")).or_else(|| {
            // A failed attempt may have changed the agents already.
            let is_next = Minor::of(&running).max(found.tag().and_then(Minor::of)) < Minor::of(target);
            (is_next && !has_rolled_out).then(|| format!("the agents of Cilium {running} have not rolled out, so it cannot go to the next minor release"))
        }),
    }
}

/// Returns the values that Talos needs. `running` has the settings of a Cilium from a manifest.
fn for_talos(request: Request<'_>, running: Option<&BTreeMap<String, String>>) -> Value {
    let (cluster, control_plane) = (request.cluster, request.control_plane);
    let mut values = json!({
        "ipam": {"mode": "kubernetes"},
        "cgroup": {"autoMount": {"enabled": false}, "hostRoot": "/sys/fs/cgroup"},
        "securityContext": {"capabilities": {"ciliumAgent": CAPABILITIES, "cleanCiliumState": ["NET_ADMIN", "SYS_ADMIN", "SYS_RESOURCE"]}},
    });
    if let Some(running) = running {
        let setting = |name: &str| running.get(name).map(String::as_str);
        values["ipam"]["mode"] = setting("ipam").unwrap_or("kubernetes").into();
        values["kubeProxyReplacement"] = (setting(REPLACES_PROXY) == Some("true")).into();
        if let Some((host, port)) =
            setting("KUBERNETES_SERVICE_HOST").zip(setting("KUBERNETES_SERVICE_PORT"))
        {
            (values["k8sServiceHost"], values["k8sServicePort"]) = (host.into(), port.into());
        }
        return values;
    }
    // With this address, Cilium does not depend on kube-proxy, which may be switched off later.
    let endpoint = cluster.spec.endpoint.trim_end_matches('/');
    let port = endpoint
        .rsplit_once(':')
        .and_then(|it| it.1.parse().ok())
        .unwrap_or(443);
    let (host, port) = control_plane
        .prism
        .map_or((host_of(endpoint), port), |port| ("localhost", port));
    (values["k8sServiceHost"], values["k8sServicePort"]) = (host.into(), port.to_string().into());
    values["kubeProxyReplacement"] = (!control_plane.installs("kube-proxy")).into();
    if cluster
        .spec
        .network
        .iter()
        .flat_map(|it| &it.pod_cidrs)
        .any(|it| it.contains(':'))
    {
        let has_v4 = cluster
            .spec
            .network
            .iter()
            .flat_map(|it| &it.pod_cidrs)
            .any(|it| !it.contains(':'));
        (values["ipv4"], values["ipv6"]) = (json!({"enabled": has_v4}), json!({"enabled": true}));
        if !has_v4 {
            // Cilium 1.18 and 1.19 would tunnel over IPv4. Older charts ignore the value, but it
            // stays in the base for their upgrade.
            values["underlayProtocol"] = "ipv6".into();
        }
    }
    values
}
