//! Decides about Cilium: whose it is, what an attempt may do (`plan`), what its Job runs and how that has ended (`job`, `helm`), and what the status of
//! the cluster says (`report`). Installation, handover and upgrade are the same work: one Job applies the chart [helm-does-the-work].

mod helm;
mod job;
mod plan;
mod report;
#[cfg(test)]
mod tests;

pub use crate::talos::outcome::Outcome;
pub use helm::{BeforeHelm, HelmAction, HelmRun, NewJob, await_helm, start_helm};
pub use job::{HelmJob, JOB, NAMESPACE, SECRET, VALUES, job_name, objects, rollout};
pub use plan::{Attempt, Base, Request, plan, step_error};
pub use report::{Facts, is_polled, report};

use crate::cluster::manifests::is_of_git;
use crate::common::text::hash;
use ichor_crds::{CiliumSettings, CniHandover, CniProvider, TalosCluster};
use ichor_machineconfig::{Config, Typos, network};
use serde_json::Value;
use std::collections::BTreeMap;

/// The values of the label `k8s-app` of the usual pod networks.
pub const NETWORKS: &str = "cilium,flannel,calico-node,canal,kube-router";

/// Returns the settings of a cluster whose provider is Cilium.
pub fn settings(cluster: &TalosCluster) -> Option<&CiliumSettings> {
    let cni = cluster.spec.cni.as_ref()?;
    cni.cilium
        .as_ref()
        .filter(|_| cni.provider == Some(CniProvider::Cilium))
}

/// Returns the setting for the handover.
pub fn handover(cluster: &TalosCluster) -> CniHandover {
    cluster
        .spec
        .cni
        .as_ref()
        .and_then(|it| it.handover)
        .unwrap_or(CniHandover::Disabled)
}

/// Returns a hash of the values of a user that ignores their layout. The error says why Helm could not use them.
pub fn values_hash(settings: &CiliumSettings) -> Result<String, String> {
    let line = |error: serde_saphyr::Error| {
        error
            .location()
            .map(|it| format!(" at line {}", it.line()))
            .unwrap_or_default()
    };
    let mut documents: Vec<Value> = serde_saphyr::from_multiple(values(settings))
        .map_err(|it| format!("is not valid YAML{}", line(it)))?;
    documents.retain(|it| !it.is_null());
    documents.iter_mut().for_each(Value::sort_all_objects);
    if !documents.iter().all(Value::is_object) {
        return Err(
            "must be a YAML mapping as in a values file of Helm, such as hubble: {enabled: false}"
                .to_owned(),
        );
    }
    Ok(format!("{:.16}", hash(&Value::from(documents).to_string())))
}

/// Says why new values are refused. Stored ones may have typos, and stay in use [refuse-likely-typos].
pub fn values_error(new: &CiliumSettings, stored: &CiliumSettings) -> Option<String> {
    let typo = Typos::of(values(new)).first_added(&Typos::of(values(stored)));
    let typo = typo.map(|it| format!("has a typo: {it}"));
    typo.or_else(|| values_hash(new).err())
}

fn values(settings: &CiliumSettings) -> &str {
    settings
        .values
        .as_deref()
        .unwrap_or_default()
        .trim_start_matches('\u{feff}')
}

/// What a control plane says about the network of its cluster.
#[derive(Clone, Debug, Default)]
pub struct ControlPlane {
    /// The name of its Node.
    pub node: String,
    /// The names of the DaemonSets in its bootstrap manifests.
    pub daemon_sets: Vec<String>,
    /// The port of KubePrism, if that is on.
    pub prism: Option<u64>,
}

impl ControlPlane {
    /// Reads the bootstrap manifests and the configuration.
    pub fn of(node: String, manifests: &[Value], configuration: &str) -> Self {
        let sets = manifests.iter().filter(|it| it["kind"] == "DaemonSet");
        let daemon_sets = sets
            .filter_map(|it| Some(it["metadata"]["name"].as_str()?.to_owned()))
            .collect();
        let config = Config::parse(configuration).ok();
        let prism = config.as_ref().and_then(network::kube_prism_port);
        Self {
            node,
            daemon_sets,
            prism,
        }
    }

    fn installs(&self, daemon_set: &str) -> bool {
        self.daemon_sets.iter().any(|it| it == daemon_set)
    }
}

/// The DaemonSet of Cilium's agents. There is no `Debug`, because their environment may have secrets.
#[derive(Clone, Default)]
pub struct Agents {
    /// Its namespace.
    pub namespace: String,
    /// The Helm release that it names.
    pub release: Option<String>,
    /// Whether Flux or Argo CD has marked it.
    pub is_of_git: bool,
    /// The image and the environment of the agents, and the entries of their ConfigMap.
    pub settings: BTreeMap<String, String>,
    /// How many agents are wanted, and how many are both updated and available.
    pub counts: (u64, u64),
}

impl Agents {
    /// Reads the DaemonSet.
    pub fn of(set: &Value) -> Self {
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let (metadata, agent) = (
            &set["metadata"],
            &set["spec"]["template"]["spec"]["containers"][0],
        );
        let environment = agent["env"].as_array().into_iter().flatten();
        let settings = environment.filter_map(|it| text(&it["name"]).zip(text(&it["value"])));
        let count = |name: &str| set["status"][name].as_u64().unwrap_or_default();
        let is_current = set["status"]["observedGeneration"] == metadata["generation"];
        Self {
            namespace: text(&metadata["namespace"]).unwrap_or_default(),
            release: text(&metadata["annotations"]["meta.helm.sh/release-name"]),
            is_of_git: is_of_git(set),
            settings: settings
                .chain(text(&agent["image"]).map(|it| ("image".to_owned(), it)))
                .collect(),
            counts: (
                count("desiredNumberScheduled"),
                if is_current {
                    count("updatedNumberScheduled").min(count("numberAvailable"))
                } else {
                    0
                },
            ),
        }
    }

    fn have_rolled_out(&self) -> bool {
        self.counts.0 > 0 && self.counts.1 >= self.counts.0
    }
}

/// A revision of the Helm release, by the labels of its Secret.
#[derive(Clone, Debug, Default)]
pub struct Revision {
    /// Its number.
    pub number: u64,
    /// Its status, such as `deployed`.
    pub status: String,
    /// The last Job of Ichor that has made it or one before it.
    pub job: Option<String>,
    /// The hash of the user's values in that Job.
    pub values: Option<String>,
}

/// What a cluster has. There is no `Debug`, because the values of a release may have secrets.
#[derive(Clone, Default)]
pub struct Found {
    /// The agents of Cilium.
    pub agents: Option<Agents>,
    /// The DaemonSet of another pod network.
    pub other: Option<String>,
    /// The Nodes, and whether each is ready.
    pub nodes: Vec<(String, bool)>,
    /// The revisions of the release, the newest last.
    pub revisions: Vec<Revision>,
    /// The version of the chart in the deployed revision, and its values.
    pub deployed: Option<(String, Value)>,
    /// What the last attempt has stored.
    pub base: Option<Base>,
}

/// Who has installed Cilium.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Owner {
    /// It is absent, or an installation by Ichor has not ended.
    Nobody,
    Ichor,
    Other,
}

impl Found {
    /// Returns the namespace and the name of the release.
    pub fn release(&self) -> (&str, &str) {
        let agents = self.agents.as_ref();
        (
            agents.map_or(NAMESPACE, |it| &it.namespace),
            agents
                .and_then(|it| it.release.as_deref())
                .unwrap_or("cilium"),
        )
    }

    /// Returns the namespace and the name of the Secret in which Helm keeps a revision.
    pub fn revision_secret(&self, number: u64) -> (String, String) {
        let (namespace, release) = self.release();
        let name = format!("sh.helm.release.v1.{release}.v{number}");
        (namespace.to_owned(), name)
    }

    /// Returns the revision that runs.
    pub fn revision(&self) -> Option<&Revision> {
        self.revisions.iter().rfind(|it| it.status == "deployed")
    }

    /// Returns the tag of the agents' image.
    fn tag(&self) -> Option<&str> {
        Some(
            self.agents
                .as_ref()?
                .settings
                .get("image")?
                .split('@')
                .next()?
                .rsplit_once(':')?
                .1,
        )
    }

    fn version(&self) -> Option<String> {
        let version = self
            .deployed
            .as_ref()
            .map(|it| it.0.as_str())
            .or(self.tag())?;
        Some(format!("v{}", version.trim_start_matches('v')))
    }

    /// Whether a person has made the revision with Helm, which copies the labels of an earlier one.
    fn is_by_hand(&self, revision: &Revision) -> bool {
        self.revisions
            .iter()
            .any(|it| it.number < revision.number && it.job == revision.job)
    }

    fn owner(&self) -> Owner {
        let has_begun = |agents: &Agents| {
            agents.release.is_some() && self.base.as_ref().is_some_and(|it| it.is_installation)
        };
        match (&self.agents, self.revision()) {
            (Some(agents), _) if agents.is_of_git => Owner::Other,
            (_, Some(revision)) if revision.job.is_some() => Owner::Ichor,
            (agents, None) if agents.as_ref().is_none_or(has_begun) => Owner::Nobody,
            _ => Owner::Other,
        }
    }
}
