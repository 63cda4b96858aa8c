//! Reports Cilium in the status of a cluster, and decides when Ichor starts an installation or a
//! handover by itself. In a handover, Ichor takes over a Cilium that somebody else has installed.

use super::plan::{REPLACES_PROXY, handover_refusal, installation_refusal};
use super::{ControlPlane, Owner, PodNetwork, handover, settings, values_hash};
use crate::common::automatic::automatic_operation;
use crate::common::text::{LINE_MAX, namespace_flag, shorten};
use ichor_crds::conditions::{CILIUM, cluster as reason};
use ichor_crds::{
    CiliumSettings, CiliumUpgrade, CniHandover, CniHandoverPhase, OperationKind, TalosCluster,
    TalosClusterStatus, TalosOperation, TalosOperationSpec, condition,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;

/// Maximum length of `status.ciliumVersion` in the CRD. The API server would reject a status with
/// a longer version.
const VERSION_LENGTH_MAX: usize = 64;

/// The pod network of a cluster with the settings of a control plane, or the reason why Ichor
/// cannot continue, such as a failed read.
pub type NetworkReading<'a> = Result<&'a (PodNetwork, ControlPlane), &'a str>;

/// The facts about a cluster from which its Cilium status is derived.
#[derive(Clone, Copy)]
pub struct Facts<'a> {
    /// The TalosCluster.
    pub cluster: &'a TalosCluster,
    /// The cluster's unfinished operation for Cilium, if any.
    pub unfinished_operation: Option<&'a TalosOperation>,
    /// The result of reading the cluster's pod network; `None` while the read is in progress.
    pub network_reading: Option<NetworkReading<'a>>,
    /// Whether this process has seen the creation of the cluster, or has seen the cluster without
    /// `handover: automatic`. If so, `automatic` was set recently, and is not an old setting.
    pub is_handover_setting_recent: bool,
}

/// Whether the cluster must be read again periodically, because its Cilium status can change
/// without an event. That is the case while Ichor waits for the cluster, or for an automatic
/// handover to become possible (record 0060).
pub fn is_polled(cluster: &TalosCluster, status: &TalosClusterStatus) -> bool {
    let is_handover_automatic = handover(cluster) == CniHandover::Automatic;
    status.conditions.iter().any(|condition| {
        condition.type_ == CILIUM
            && (condition.reason == reason::CILIUM_PENDING
                || (condition.reason == reason::CILIUM_NOT_MANAGED && is_handover_automatic))
    })
}

/// Updates the `Cilium` condition, `status.ciliumVersion`, `status.cniHandover` and
/// `status.cniHandoverAllowed`.
///
/// Returns the operation to create if an installation or a handover should start. The operation's
/// name is derived from the cluster, so two processes cannot create two different operations.
pub fn report(
    status: &mut TalosClusterStatus,
    facts: Facts<'_>,
    now: Timestamp,
) -> Option<TalosOperation> {
    let cluster = facts.cluster;
    let managed_settings = if cluster.is_managed() {
        settings(cluster)
    } else {
        None
    };
    let Some(settings) = managed_settings else {
        status
            .conditions
            .retain(|condition| condition.type_ != CILIUM);
        status.cilium_version = None;
        status.cni_handover_allowed = None;
        return None;
    };
    // Nobody may expect a handover any more from a `handover: automatic` of unknown age. Such a
    // setting must not start a handover until the user has set it again.
    let was_allowed = status.cni_handover_allowed;
    let is_unconfirmed = handover(cluster) == CniHandover::Automatic
        && !was_allowed.unwrap_or(facts.is_handover_setting_recent);
    status.cni_handover_allowed = Some(!is_unconfirmed);
    let mut operation_to_create = None;
    let summary = match facts.network_reading {
        _ if is_unconfirmed => {
            let text = "spec.cni.handover was set before this controller started, perhaps when it had no effect. Set it to manual, and then to automatic";
            Summary::new(reason::HANDOVER_UNCONFIRMED, text)
        }
        // Keep the previous condition until the cluster has been read.
        None if was_allowed == Some(true) => return None,
        None => Summary::pending("the cluster has not been read yet"),
        Some(Err(why)) => Summary::pending(format!("Ichor will try again: {why}")),
        Some(Ok((pod_network, control_plane))) => {
            let owner = pod_network.owner();
            set_version(status, pod_network, owner);
            if owner == Owner::Ichor {
                complete_handover(status, now);
            }
            match (
                facts.unfinished_operation,
                next_action(cluster, settings, pod_network, control_plane),
            ) {
                (Some(operation), _) => Summary::unfinished_operation(operation),
                (None, Next::Report(summary)) => summary,
                (None, Next::Start(_)) if cluster.spec.paused == Some(true) => {
                    Summary::pending("the cluster is paused")
                }
                (None, Next::Start(version)) => {
                    if owner == Owner::Other {
                        begin_handover(status, now);
                    }
                    let operation = new_operation(cluster, owner, version);
                    let summary = Summary::unfinished_operation(&operation);
                    operation_to_create = Some(operation);
                    summary
                }
            }
        }
    };
    let is_installed = summary.reason == reason::CILIUM_INSTALLED;
    condition(
        &mut status.conditions,
        CILIUM,
        is_installed,
        summary.reason,
        &shorten(&summary.message, LINE_MAX),
        cluster.metadata.generation,
        now,
    );
    operation_to_create
}

/// The reason and the message of the `Cilium` condition.
struct Summary {
    reason: &'static str,
    message: String,
}

impl Summary {
    fn new(reason: &'static str, message: impl Into<String>) -> Self {
        Self {
            reason,
            message: message.into(),
        }
    }

    fn pending(message: impl Into<String>) -> Self {
        Self::new(reason::CILIUM_PENDING, message)
    }

    fn unfinished_operation(operation: &TalosOperation) -> Self {
        Self::pending(format!(
            "operation {} is not finished",
            operation.name_any()
        ))
    }
}

/// What Ichor does about Cilium if no operation for Cilium is in progress.
enum Next {
    /// Start an installation or a handover with this version of Cilium.
    Start(String),
    /// Start nothing, and only update the condition.
    Report(Summary),
}

fn set_version(status: &mut TalosClusterStatus, pod_network: &PodNetwork, owner: Owner) {
    status.cilium_version = if owner == Owner::Nobody {
        None
    } else {
        pod_network
            .version()
            .filter(|version| version.len() <= VERSION_LENGTH_MAX)
    };
}

fn begin_handover(status: &mut TalosClusterStatus, now: Timestamp) {
    let progress = status.cni_handover.get_or_insert_default();
    progress.phase = CniHandoverPhase::InProgress;
    progress.completed_at = None;
    progress.started_at.get_or_insert(Time(now));
}

/// Marks the handover as completed, if the status records an unfinished handover.
fn complete_handover(status: &mut TalosClusterStatus, now: Timestamp) {
    if let Some(progress) = status.cni_handover.as_mut()
        && progress.phase != CniHandoverPhase::Completed
    {
        progress.phase = CniHandoverPhase::Completed;
        progress.completed_at = Some(Time(now));
    }
}

/// Decides whether Ichor starts an installation or a handover. An upgrade is never started here.
fn next_action(
    cluster: &TalosCluster,
    settings: &CiliumSettings,
    pod_network: &PodNetwork,
    control_plane: &ControlPlane,
) -> Next {
    let running = pod_network.version().unwrap_or_default();
    let wanted = settings.version.clone().unwrap_or_default();
    let flag = namespace_flag(cluster.metadata.namespace.as_deref());
    let command = |version: &str| {
        format!(
            "ichor upgrade cilium {version} --cluster {}{flag}",
            cluster.name_any()
        )
    };
    let not_managed = |why: String| Next::Report(Summary::new(reason::CILIUM_NOT_MANAGED, why));
    let has_ready_node = pod_network.nodes.iter().any(|(_, is_ready)| *is_ready);
    match (pod_network.owner(), handover(cluster)) {
        (Owner::Ichor, _) => Next::Report(compare_with_spec(settings, pod_network, control_plane)),
        (Owner::Nobody, _) => match installation_refusal(pod_network, control_plane) {
            Some(why) => not_managed(why),
            None if pod_network.agents.is_none() && has_ready_node => not_managed(format!(
                "Nodes are ready, so the cluster has or had a pod network. If that is gone, install Cilium: {}",
                command(&wanted)
            )),
            None => Next::Start(wanted),
        },
        (Owner::Other, CniHandover::Disabled) => not_managed(format!(
            "somebody else has installed Cilium {running}, so Ichor leaves it alone. To change that, set spec.cni.handover to manual"
        )),
        (Owner::Other, _) if let Some(why) = handover_refusal(pod_network, control_plane) => {
            not_managed(why)
        }
        (Owner::Other, CniHandover::Automatic) => Next::Start(running),
        (Owner::Other, CniHandover::Manual) => {
            let (namespace, release) = pod_network.release();
            let values = if pod_network.deployed.is_some() {
                "its present values"
            } else {
                "the values for Talos"
            };
            let text = format!(
                "Ichor would take Cilium {running} over as the Helm release {release} in namespace {namespace}, with {values} and spec.cni.cilium.values. \
                 It stops if a setting of the agents would change. To start, set spec.cni.handover to automatic"
            );
            Next::Report(Summary::new(reason::HANDOVER_PLANNED, text))
        }
    }
}

/// Reports the first difference between the spec and a Cilium that Ichor manages. Without a
/// difference, Cilium is reported as installed.
fn compare_with_spec(
    settings: &CiliumSettings,
    pod_network: &PodNetwork,
    control_plane: &ControlPlane,
) -> Summary {
    let running = pod_network.version().unwrap_or_default();
    let wanted = settings.version.clone().unwrap_or_default();
    if running != wanted {
        let text = format!(
            "Cilium {running} runs, but the spec has {wanted}. Change spec.cni.cilium.version, or upgrade Cilium"
        );
        return Summary::new(reason::CILIUM_DIFFERS, text);
    }
    let deployed = pod_network.deployed_revision();
    if deployed.and_then(|revision| revision.values.clone()) != values_hash(settings).ok() {
        let text = "spec.cni.cilium.values has changed, and an upgrade of Cilium applies it";
        return Summary::new(reason::CILIUM_DIFFERS, text);
    }
    if deployed.is_some_and(|revision| pod_network.is_manual_revision(revision)) {
        let text = "somebody has changed the Helm release. Put that change into spec.cni.cilium.values, or it is lost with the next upgrade of Cilium";
        return Summary::new(reason::CILIUM_DIFFERS, text);
    }
    let needs_kube_proxy = pod_network
        .agents
        .as_ref()
        .and_then(|agents| agents.settings.get(REPLACES_PROXY))
        .is_some_and(|value| value == "false");
    if needs_kube_proxy && !control_plane.installs("kube-proxy") {
        let text = "kube-proxy is switched off, so set kubeProxyReplacement: true in spec.cni.cilium.values, and upgrade Cilium";
        return Summary::new(reason::CILIUM_DIFFERS, text);
    }
    Summary::new(
        reason::CILIUM_INSTALLED,
        format!("Cilium {running} is installed"),
    )
}

/// Returns the operation that installs Cilium, or that takes it over from another owner.
fn new_operation(cluster: &TalosCluster, owner: Owner, version: String) -> TalosOperation {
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
    automatic_operation(prefix, &occasion, spec)
}
