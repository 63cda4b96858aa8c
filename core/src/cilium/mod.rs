//! Decides how Ichor installs, takes over and upgrades Cilium.
//!
//! All three are the same work: one Job applies Cilium's Helm chart [helm-does-the-work]. This file
//! describes the Cilium that a cluster has, and who owns it. `plan` decides whether Helm may run,
//! and with which values. `job` builds the Job, and `helm` decides when it starts and ends.
//! `report` writes the status of the cluster.

mod helm;
mod job;
mod plan;
mod report;
#[cfg(test)]
mod tests;

pub use crate::talos::outcome::Outcome;
pub use helm::{BeforeHelm, HelmAction, HelmRun, NewJob, await_helm, start_helm};
pub use job::{HelmJob, JOB, SECRET, VALUES, rollout};
pub(crate) use job::{NAMESPACE, job_name};
pub use plan::{Base, Request, skipped_minor_error};
pub use report::is_polled;
pub(crate) use report::{Facts, NetworkReading, report};

use crate::cluster::manifests::is_managed_by_gitops;
use crate::common::text::hash;
use ichor_crds::{CiliumSettings, CniHandover, CniProvider, TalosCluster};
use ichor_machineconfig::{Config, Typos, network};
use serde_json::Value;
use std::collections::BTreeMap;

/// The values of the label `k8s-app` on the DaemonSets of common pod networks, separated by commas
/// for a label selector.
pub const NETWORKS: &str = "cilium,flannel,calico-node,canal,kube-router";

/// Returns `spec.cni.cilium` if the cluster's CNI provider is Cilium.
pub fn settings(cluster: &TalosCluster) -> Option<&CiliumSettings> {
    let cni = cluster.spec.cni.as_ref()?;
    if cni.provider == Some(CniProvider::Cilium) {
        cni.cilium.as_ref()
    } else {
        None
    }
}

/// Returns `spec.cni.handover`. The default is `Disabled`.
pub fn handover(cluster: &TalosCluster) -> CniHandover {
    cluster
        .spec
        .cni
        .as_ref()
        .and_then(|cni| cni.handover)
        .unwrap_or(CniHandover::Disabled)
}

/// Returns a hash of the user's Helm values that ignores formatting and the order of keys. The
/// error says why Helm could not use the values.
pub fn values_hash(settings: &CiliumSettings) -> Result<String, String> {
    let at_line = |error: serde_saphyr::Error| {
        error
            .location()
            .map_or_default(|location| format!(" at line {}", location.line()))
    };
    let mut documents: Vec<Value> = serde_saphyr::from_multiple(values(settings))
        .map_err(|error| format!("is not valid YAML{}", at_line(error)))?;
    documents.retain(|document| !document.is_null());
    documents.iter_mut().for_each(Value::sort_all_objects);
    if !documents.iter().all(Value::is_object) {
        return Err(
            "must be a YAML mapping as in a values file of Helm, such as hubble: {enabled: false}"
                .to_owned(),
        );
    }
    Ok(format!("{:.16}", hash(&Value::from(documents).to_string())))
}

/// Returns why new Helm values are rejected, or `None` if they are valid. A likely typo is rejected
/// only if the stored values do not have it already [refuse-likely-typos].
pub fn values_error(new: &CiliumSettings, stored: &CiliumSettings) -> Option<String> {
    Typos::of(values(new))
        .first_added(&Typos::of(values(stored)))
        .map(|typo| format!("has a typo: {typo}"))
        .or_else(|| values_hash(new).err())
}

/// Returns the user's Helm values without a byte order mark.
fn values(settings: &CiliumSettings) -> &str {
    settings
        .values
        .as_deref()
        .unwrap_or_default()
        .trim_start_matches('\u{feff}')
}

/// The network settings of a cluster, as read from one of its control planes.
#[derive(Clone, Debug, Default)]
pub struct ControlPlane {
    /// The name of the control plane's Node.
    pub node: String,
    /// The names of the DaemonSets in the control plane's bootstrap manifests.
    pub daemon_sets: Vec<String>,
    /// The port of KubePrism, if KubePrism is enabled.
    pub prism: Option<u64>,
}

impl ControlPlane {
    /// Extracts the facts from a control plane's bootstrap manifests and machine configuration.
    pub fn of(node: String, manifests: &[Value], configuration: &str) -> Self {
        let daemon_sets = manifests
            .iter()
            .filter(|manifest| manifest["kind"] == "DaemonSet")
            .filter_map(|manifest| Some(manifest["metadata"]["name"].as_str()?.to_owned()))
            .collect();
        let config = Config::parse(configuration).ok();
        let prism = config.as_ref().and_then(network::kube_prism_port);
        Self {
            node,
            daemon_sets,
            prism,
        }
    }

    /// Whether Talos installs this DaemonSet from a bootstrap manifest.
    fn installs(&self, daemon_set: &str) -> bool {
        self.daemon_sets.iter().any(|name| name == daemon_set)
    }
}

/// The DaemonSet of Cilium's agents. The type has no `Debug`, because the environment of the agents
/// may contain secrets.
#[derive(Clone, Default)]
pub struct Agents {
    /// The namespace of the DaemonSet.
    pub namespace: String,
    /// The name of the Helm release in the DaemonSet's annotations.
    pub release: Option<String>,
    /// Whether the DaemonSet has the labels or annotations of Flux or Argo CD.
    pub is_managed_by_gitops: bool,
    /// The image and the environment of the agents, and the entries of their ConfigMap.
    pub settings: BTreeMap<String, String>,
    /// The number of Nodes that should run an agent.
    pub desired: u64,
    /// The number of agents that are both updated and available.
    pub ready: u64,
}

impl Agents {
    /// Extracts the facts from the DaemonSet. The caller adds the entries of the ConfigMap to
    /// `settings`.
    pub fn of(daemon_set: &Value) -> Self {
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let metadata = &daemon_set["metadata"];
        let status = &daemon_set["status"];
        let container = &daemon_set["spec"]["template"]["spec"]["containers"][0];

        let mut settings: BTreeMap<String, String> = container["env"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|variable| text(&variable["name"]).zip(text(&variable["value"])))
            .collect();
        if let Some(image) = text(&container["image"]) {
            settings.insert("image".to_owned(), image);
        }

        let count = |name: &str| status[name].as_u64().unwrap_or_default();
        // A status from an earlier generation counts the Pods of the previous template.
        let ready = if status["observedGeneration"] == metadata["generation"] {
            count("updatedNumberScheduled").min(count("numberAvailable"))
        } else {
            0
        };
        Self {
            namespace: text(&metadata["namespace"]).unwrap_or_default(),
            release: text(&metadata["annotations"]["meta.helm.sh/release-name"]),
            is_managed_by_gitops: is_managed_by_gitops(daemon_set),
            settings,
            desired: count("desiredNumberScheduled"),
            ready,
        }
    }

    fn have_rolled_out(&self) -> bool {
        self.desired > 0 && self.ready >= self.desired
    }
}

/// A revision of the Helm release, as the labels of its Secret describe it.
#[derive(Clone, Debug, Default)]
pub struct Revision {
    /// The revision number.
    pub number: u64,
    /// The status of the revision, such as `deployed`.
    pub status: String,
    /// The name of Ichor's Job that created the revision. Helm copies labels to the next revision,
    /// so a manual revision names the Job of an earlier revision.
    pub job: Option<String>,
    /// The hash of the user's values that `job` applied.
    pub values: Option<String>,
}

/// The state of the pod network in a cluster. The type has no `Debug`, because the values of a Helm
/// release may contain secrets.
#[derive(Clone, Default)]
pub struct PodNetwork {
    /// The agents of Cilium.
    pub agents: Option<Agents>,
    /// The name of the DaemonSet of another pod network, such as Flannel.
    pub other: Option<String>,
    /// The name of each Node, and whether the Node is ready.
    pub nodes: Vec<(String, bool)>,
    /// The revisions of the release, the newest last.
    pub revisions: Vec<Revision>,
    /// The chart version and the values of the deployed revision.
    pub deployed: Option<(String, Value)>,
    /// The base values that the last attempt stored in the Job's Secret.
    pub base: Option<Base>,
}

/// Who has installed Cilium.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Owner {
    /// Cilium is absent, or Ichor has begun an installation that has not finished.
    Nobody,
    /// A Job of Ichor has created the deployed Helm revision, or an earlier revision.
    Ichor,
    /// A person, Talos, Flux or Argo CD has installed Cilium.
    Other,
}

impl PodNetwork {
    /// Returns the namespace and the name of the release.
    pub fn release(&self) -> (&str, &str) {
        let agents = self.agents.as_ref();
        let namespace = agents.map_or(NAMESPACE, |agents| &agents.namespace);
        let name = agents
            .and_then(|agents| agents.release.as_deref())
            .unwrap_or("cilium");
        (namespace, name)
    }

    /// Returns the namespace and the name of the Secret in which Helm keeps a revision.
    pub fn revision_secret(&self, number: u64) -> (String, String) {
        let (namespace, release) = self.release();
        let name = format!("sh.helm.release.v1.{release}.v{number}");
        (namespace.to_owned(), name)
    }

    /// Returns the deployed revision.
    pub fn deployed_revision(&self) -> Option<&Revision> {
        self.revisions
            .iter()
            .rfind(|revision| revision.status == "deployed")
    }

    /// Returns the tag of the agents' image.
    fn image_tag(&self) -> Option<&str> {
        let image = self.agents.as_ref()?.settings.get("image")?;
        let without_digest = image.split('@').next()?;
        let (_, tag) = without_digest.rsplit_once(':')?;
        Some(tag)
    }

    /// Returns the running version with a leading `v`: the version of the deployed chart, or else
    /// the tag of the agents' image.
    fn version(&self) -> Option<String> {
        let version = self
            .deployed
            .as_ref()
            .map(|(version, _)| version.as_str())
            .or(self.image_tag())?;
        Some(format!("v{}", version.trim_start_matches('v')))
    }

    /// Whether a user created the revision by running Helm manually. Helm copies the labels of the
    /// previous revision, so such a revision has the same Job label as an earlier revision.
    fn is_manual_revision(&self, revision: &Revision) -> bool {
        self.revisions
            .iter()
            .any(|other| other.number < revision.number && other.job == revision.job)
    }

    fn owner(&self) -> Owner {
        let is_unfinished_installation = |agents: &Agents| {
            agents.release.is_some() && self.base.as_ref().is_some_and(|base| base.is_installation)
        };
        match (&self.agents, self.deployed_revision()) {
            (Some(agents), _) if agents.is_managed_by_gitops => Owner::Other,
            (_, Some(revision)) if revision.job.is_some() => Owner::Ichor,
            (agents, None) if agents.as_ref().is_none_or(is_unfinished_installation) => {
                Owner::Nobody
            }
            _ => Owner::Other,
        }
    }
}
