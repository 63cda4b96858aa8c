//! Reports Cilium in the status of a cluster, and decides when Ichor starts an installation or a handover by itself.

use super::plan::{REPLACES_PROXY, handover_refusal, other_network};
use super::{ControlPlane, Found, Owner, handover, settings, values_hash};
use crate::common::automatic::automatic;
use crate::common::text::{LINE_MAX, namespace_flag, shorten};
use ichor_crds::conditions::{CILIUM, cluster as reason};
use ichor_crds::{
    CiliumSettings, CiliumUpgrade, CniHandover, CniHandoverPhase, OperationKind, TalosCluster,
    TalosClusterStatus, TalosOperation, TalosOperationSpec, condition,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;

/// What is known about a cluster.
#[derive(Clone, Copy)]
pub struct Facts<'a> {
    /// The cluster.
    pub cluster: &'a TalosCluster,
    /// Its operation for Cilium that has not ended.
    pub unfinished: Option<&'a TalosOperation>,
    /// What it has, or why Ichor cannot go on; `None` while it is being read.
    pub seen: Option<Result<&'a (Found, ControlPlane), &'a str>>,
    /// Whether this process has seen its creation, or has seen it without an automatic handover. That value is then a request of today.
    pub is_known: bool,
}

/// Whether time alone can change the status: Ichor waits for the cluster, or for an automatic handover to become possible (record 0060).
pub fn is_polled(cluster: &TalosCluster, status: &TalosClusterStatus) -> bool {
    let is_wanted = handover(cluster) == CniHandover::Automatic;
    status.conditions.iter().any(|it| {
        it.type_ == CILIUM
            && (it.reason == reason::CILIUM_PENDING
                || (it.reason == reason::CILIUM_NOT_MANAGED && is_wanted))
    })
}

/// Updates the status. Returns the operation to create; its name follows from the cluster, so that two processes cannot create two.
pub fn report(
    status: &mut TalosClusterStatus,
    facts: Facts<'_>,
    now: Timestamp,
) -> Option<TalosOperation> {
    let cluster = facts.cluster;
    let Some(settings) = settings(cluster).filter(|_| cluster.is_managed()) else {
        status.conditions.retain(|it| it.type_ != CILIUM);
        status.cilium_version = None;
        return None;
    };
    let before = status
        .conditions
        .iter()
        .find(|it| it.type_ == CILIUM)
        .map(|it| it.reason.as_str());
    let is_inherited = before.map_or(!facts.is_known, |it| it == reason::HANDOVER_UNCONFIRMED);
    let pending = |operation: &TalosOperation| {
        (
            reason::CILIUM_PENDING,
            format!("operation {} is not finished", operation.name_any()),
        )
    };
    let mut start = None;
    let (why, text) = match facts.seen {
        _ if is_inherited && handover(cluster) == CniHandover::Automatic => {
            let text = "spec.cni.handover was set before this controller started, perhaps when it had no effect. Set it to manual, and then to automatic";
            (reason::HANDOVER_UNCONFIRMED, text.to_owned())
        }
        None if before.is_some() && !is_inherited => return None,
        None => (
            reason::CILIUM_PENDING,
            "the cluster has not been read yet".to_owned(),
        ),
        Some(Err(why)) => (
            reason::CILIUM_PENDING,
            format!("Ichor will try again: {why}"),
        ),
        Some(Ok((found, control_plane))) => {
            let owner = found.owner();
            status.cilium_version = found
                .version()
                .filter(|it| owner != Owner::Nobody && it.len() <= 64);
            if let Some(handover) = status
                .cni_handover
                .as_mut()
                .filter(|it| owner == Owner::Ichor && it.phase != CniHandoverPhase::Completed)
            {
                (handover.phase, handover.completed_at) =
                    (CniHandoverPhase::Completed, Some(Time(now)));
            }
            match (
                facts.unfinished,
                next(cluster, settings, found, control_plane),
            ) {
                (Some(operation), _) => pending(operation),
                (None, Err(state)) => state,
                (None, Ok(_)) if cluster.spec.paused == Some(true) => {
                    (reason::CILIUM_PENDING, "the cluster is paused".to_owned())
                }
                (None, Ok(version)) => {
                    if owner == Owner::Other {
                        let handover = status.cni_handover.get_or_insert_default();
                        (handover.phase, handover.completed_at) =
                            (CniHandoverPhase::InProgress, None);
                        handover.started_at.get_or_insert(Time(now));
                    }
                    pending(start.insert(operation(cluster, owner, version)))
                }
            }
        }
    };
    let is_installed = why == reason::CILIUM_INSTALLED;
    condition(
        &mut status.conditions,
        CILIUM,
        is_installed,
        why,
        &shorten(&text, LINE_MAX),
        cluster.metadata.generation,
        now,
    );
    start
}

/// Returns the version with which Ichor starts an operation, or else the reason and the message of the condition.
fn next(
    cluster: &TalosCluster,
    settings: &CiliumSettings,
    found: &Found,
    control_plane: &ControlPlane,
) -> Result<String, (&'static str, String)> {
    let (running, wanted) = (
        found.version().unwrap_or_default(),
        settings.version.clone().unwrap_or_default(),
    );
    let flag = namespace_flag(cluster.metadata.namespace.as_deref());
    let command = |version: &str| {
        format!(
            "ichor upgrade cilium {version} --cluster {}{flag}",
            cluster.name_any()
        )
    };
    let alone = |why: String| Err((reason::CILIUM_NOT_MANAGED, why));
    match (found.owner(), handover(cluster)) {
        (Owner::Ichor, _) if running != wanted => Err((
            reason::CILIUM_DIFFERS,
            format!(
                "Cilium {running} runs, but the spec has {wanted}. Change spec.cni.cilium.version, or upgrade Cilium"
            ),
        )),
        (Owner::Ichor, _)
            if found.revision().and_then(|it| it.values.clone()) != values_hash(settings).ok() =>
        {
            Err((
                reason::CILIUM_DIFFERS,
                "spec.cni.cilium.values has changed, and an upgrade of Cilium applies it".to_owned(),
            ))
        }
        (Owner::Ichor, _) if found.revision().is_some_and(|it| found.is_by_hand(it)) => Err((
            reason::CILIUM_DIFFERS,
            "somebody has changed the Helm release. Put that change into spec.cni.cilium.values, or it is lost with the next upgrade of Cilium".to_owned(),
        )),
        (Owner::Ichor, _)
            if !control_plane.installs("kube-proxy")
                && found.agents.as_ref().is_some_and(|it| {
                    it.settings
                        .get(REPLACES_PROXY)
                        .is_some_and(|it| it == "false")
                }) =>
        {
            Err((
                reason::CILIUM_DIFFERS,
                "kube-proxy is switched off, so set kubeProxyReplacement: true in spec.cni.cilium.values, and upgrade Cilium".to_owned(),
            ))
        }
        (Owner::Ichor, _) => Err((
            reason::CILIUM_INSTALLED,
            format!("Cilium {running} is installed"),
        )),
        (Owner::Nobody, _) => match other_network(found, control_plane) {
            Some(why) => alone(why),
            None if found.agents.is_none() && found.nodes.iter().any(|it| it.1) => alone(format!(
                "Nodes are ready, so the cluster has or had a pod network. If that is gone, install Cilium: {}",
                command(&wanted)
            )),
            None => Ok(wanted),
        },
        (Owner::Other, CniHandover::Disabled) => alone(format!(
            "somebody else has installed Cilium {running}, so Ichor leaves it alone. To change that, set spec.cni.handover to manual"
        )),
        (Owner::Other, _) if let Some(why) = handover_refusal(found, control_plane) => alone(why),
        (Owner::Other, CniHandover::Automatic) => Ok(running),
        (Owner::Other, CniHandover::Manual) => {
            let (namespace, release) = found.release();
            let values = if found.deployed.is_some() {
                "its present values"
            } else {
                "the values for Talos"
            };
            let text = format!(
                "Ichor would take Cilium {running} over as the Helm release {release} in namespace {namespace}, with {values} and spec.cni.cilium.values. \
                 It stops if a setting of the agents would change. To start, set spec.cni.handover to automatic"
            );
            Err((reason::HANDOVER_PLANNED, text))
        }
    }
}

fn operation(cluster: &TalosCluster, owner: Owner, version: String) -> TalosOperation {
    let prefix = if owner == Owner::Other {
        "cilium-handover-"
    } else {
        "cilium-install-"
    };
    let occasion = format!(
        "{:?} {:?}",
        cluster.metadata.uid, cluster.metadata.generation
    );
    let mut spec = TalosOperationSpec::new(&cluster.name_any(), OperationKind::CiliumUpgrade);
    spec.cilium_upgrade = Some(CiliumUpgrade { version });
    automatic(prefix, &occasion, spec)
}
