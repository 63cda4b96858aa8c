//! Decides which pods of a Node are evicted before its machine reboots, by the rules of `kubectl drain`.

use super::budgets::Budget;
use crate::common::text::{LINE_MAX, listed, shorten};
use crate::common::time::parse_duration;
use ichor_crds::TalosCluster;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

/// Time from the start of a drain for which it waits until a Pod of Ichor can be evicted.
pub(super) const PATIENCE: Duration = Duration::from_mins(1);

/// Settings of a drain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DrainSettings {
    /// Time after which a drain that has not ended needs a person.
    pub timeout: Duration,
    /// Whether pods are evicted although the data in their `emptyDir` volumes is lost.
    pub delete_empty_dir_data: bool,
    /// Whether pods are evicted although no controller creates them again.
    pub force: bool,
    /// The namespace of Ichor, if this process runs on the Node.
    pub own_namespace: Option<String>,
    /// The name of the Pod of this process. If it is not known, all Pods of Ichor on its Node stay.
    pub own_pod: Option<String>,
    /// Set if the machine reboots, and no other Node could take its pods: the claims that CSI drivers mount. Only their pods leave then, so that
    /// the volumes are unmounted while their drivers run.
    pub only_claims: Option<BTreeSet<String>>,
    /// Whether the instance managers of Longhorn stay. Their budget is closed while the Node has the last replica of a volume.
    pub keeps_instance_managers: bool,
}

/// Time after which such a drain ends, whatever is left.
const UNMOUNT: Duration = Duration::from_mins(2);

impl Default for DrainSettings {
    fn default() -> Self {
        Self {
            timeout: Duration::from_mins(10),
            delete_empty_dir_data: false,
            force: false,
            own_namespace: None,
            own_pod: None,
            only_claims: None,
            keeps_instance_managers: false,
        }
    }
}

impl DrainSettings {
    /// Returns how the machines of a cluster are drained. The CRD has checked the timeout.
    pub fn of(cluster: Option<&TalosCluster>) -> Self {
        let defaults = Self::default();
        let Some(wanted) = cluster.and_then(|cluster| cluster.spec.drain.as_ref()) else {
            return defaults;
        };
        let timeout = wanted.timeout.as_deref();
        let timeout = timeout.and_then(|text| parse_duration(text).ok());
        Self {
            timeout: timeout.unwrap_or(defaults.timeout),
            delete_empty_dir_data: wanted.delete_empty_dir_data.unwrap_or_default(),
            force: wanted.force.unwrap_or_default(),
            ..defaults
        }
    }
}

/// Whether the spec of a cluster switches off the drains that are no part of a wipe.
pub(crate) fn is_switched_off(cluster: &TalosCluster) -> bool {
    let settings = cluster.spec.drain.as_ref();
    settings.is_some_and(|settings| settings.enabled == Some(false))
}

/// A pod that would block a drain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    /// The pod.
    pub pod: PodFacts,
    /// The closed budgets over it. Without one, the settings forbid its eviction.
    pub budgets: Vec<String>,
}

impl Obstacle {
    /// Returns a pod with these labels if it is one.
    pub fn of(
        pod: PodFacts,
        labels: &BTreeMap<String, String>,
        closed: &[Budget],
        settings: &DrainSettings,
    ) -> Option<Self> {
        // Longhorn opens the budgets over its own kinds of Pods, and Ichor stays.
        let may_be_kept = matches!(pod.owner_kind.as_str(), "ReplicaSet" | "StatefulSet")
            && !pod.is_ichor
            && !pod.is_terminating;
        let keeps = |budget: &&Budget| may_be_kept && budget.covers_pod(&pod.namespace, labels);
        let budgets = closed.iter().filter(keeps);
        let budgets: Vec<_> = budgets.map(Budget::qualified_name).collect();
        let forbidden = plan(std::slice::from_ref(&pod), settings, false).missing_settings();
        (forbidden.is_some() || !budgets.is_empty()).then_some(Self { pod, budgets })
    }
}

/// A pod on the Node that has not finished.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct PodFacts {
    /// Its namespace.
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// The name of its Node.
    pub node: String,
    /// UID of the object.
    pub uid: String,
    /// What creates the pod again after its eviction.
    pub controller: PodController,
    /// The kind of that controller, such as `ReplicaSet`; empty without one.
    pub owner_kind: String,
    /// Whether it has an `emptyDir` volume.
    pub has_empty_dir: bool,
    /// Whether it is being deleted.
    pub is_terminating: bool,
    /// Whether it has a claim or another volume that may be attached.
    pub has_claim: bool,
    /// Its claims, each with its namespace.
    pub claims: Vec<String>,
    /// Whether it came to the Node in spite of the cordon. Its replacement would come back, too.
    pub is_newcomer: bool,
    /// Whether it has the label of Ichor's pods.
    pub is_ichor: bool,
}

impl fmt::Display for PodFacts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// The controller of a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PodController {
    /// Nothing creates the pod again.
    None,
    /// A DaemonSet, which would create the pod on the same Node again.
    DaemonSet,
    /// The kubelet, which runs the pod from a file. The API server has only a mirror of it.
    Kubelet,
    /// Another controller, such as a ReplicaSet.
    Other,
}

/// What a drain does next.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DrainPlan<'a> {
    /// The pods to evict now. If a setting forbids the eviction of any pod, no other pod is evicted either.
    pub evict: Vec<&'a PodFacts>,
    /// The Pod of this process, which may leave after all others.
    pub leader: Option<&'a PodFacts>,
    terminating: Vec<&'a PodFacts>,
    bare: Vec<&'a PodFacts>,
    with_data: Vec<&'a PodFacts>,
    /// Whether a pod that stays has a claim.
    keeps_claims: bool,
    attached: Vec<String>,
}

/// State of a drain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Drain {
    /// Only pods that stay on the Node are left.
    Done,
    /// Time can complete the drain. The text says what it waits for.
    Waiting(String),
    /// The drain needs a person, or exceeds its time limit. The text says why.
    Blocked(String),
}

/// Plans the next step of a drain. The kubelet of an unreachable Node cannot end pods, so nothing waits for them there (CAPI#13508).
pub fn plan<'a>(
    pods: &'a [PodFacts],
    settings: &DrainSettings,
    is_unreachable: bool,
) -> DrainPlan<'a> {
    let mut plan = DrainPlan::default();
    for pod in pods {
        let is_own = pod.is_ichor && settings.own_namespace.as_ref() == Some(&pod.namespace);
        let is_leader = is_own && settings.own_pod.as_ref() == Some(&pod.name);
        // Ichor tolerates the taints of control planes. So if the leader runs elsewhere, there is a place for its other Pods, too.
        let ichor_stays = is_own && (settings.own_pod.is_none() || settings.only_claims.is_some());
        // Ichor's other replicas have only temporary files in their emptyDir.
        let loses_data = pod.has_empty_dir && !pod.is_ichor;
        let is_forbidden = (loses_data && !settings.delete_empty_dir_data)
            || (pod.controller == PodController::None && !settings.force);
        let stays_for_reboot = settings.only_claims.as_ref().is_some_and(|mounted| {
            is_forbidden || !pod.claims.iter().any(|claim| mounted.contains(claim))
        });
        match pod.controller {
            PodController::DaemonSet | PodController::Kubelet => plan.keeps_claims |= pod.has_claim,
            _ if settings.keeps_instance_managers && pod.owner_kind == "InstanceManager" => {}
            // A newcomer stays, so a leader that has come back is not evicted again.
            _ if is_leader && !pod.is_newcomer && !pod.is_terminating => {
                plan.leader = Some(pod);
                plan.keeps_claims |= pod.has_claim;
            }
            _ if stays_for_reboot && (is_forbidden || !pod.is_ichor) => {
                plan.keeps_claims |= pod.has_claim;
            }
            _ if pod.is_terminating && is_unreachable => {}
            _ if pod.is_terminating => plan.terminating.push(pod),
            _ if pod.is_newcomer || ichor_stays => plan.keeps_claims |= pod.has_claim,
            _ if loses_data && !settings.delete_empty_dir_data => plan.with_data.push(pod),
            PodController::None if !settings.force => plan.bare.push(pod),
            _ => plan.evict.push(pod),
        }
    }
    if !plan.bare.is_empty() || !plan.with_data.is_empty() {
        plan.evict.clear();
    }
    // The other pods may serve their volumes.
    if plan
        .evict
        .iter()
        .chain(&plan.terminating)
        .any(|pod| pod.has_claim && !pod.is_ichor)
    {
        // Ichor's standby serves no volume, and its replacement must be ready when the leader leaves.
        plan.evict.retain(|pod| pod.has_claim || pod.is_ichor);
    }
    // The first refusal is reported, and that of Ichor's Pod holds nothing up.
    plan.evict.sort_by_key(|pod| pod.is_ichor);
    plan.keeps_claims |= plan.evict.iter().any(|pod| pod.is_ichor && pod.has_claim);
    plan
}

impl DrainPlan<'_> {
    /// Also waits until the volumes of the evicted pods are detached. Otherwise, these pods cannot start on another Node for minutes. The
    /// volumes that are `in_use` may belong to pods that stay.
    pub fn await_volumes(&mut self, attached: &[String], in_use: &[String]) {
        let leaves = |name: &&String| !(self.keeps_claims && in_use.contains(name));
        self.attached = attached.iter().filter(leaves).cloned().collect();
    }

    /// Returns the state of the drain after the evictions. `refusal` says why a pod was not evicted, and `waited` is the time since the
    /// start of the drain.
    pub fn state(
        &self,
        refusal: Option<String>,
        waited: Duration,
        settings: &DrainSettings,
    ) -> Drain {
        if let Some(missing) = self.missing_settings() {
            return Drain::Blocked(missing);
        }
        // Ichor's own budget is closed while a replica is down, and the drain may be a part of its repair.
        let counts_until = |limit: Duration| {
            move |pod: &&&PodFacts| !pod.is_ichor || waited < limit.min(settings.timeout)
        };
        let terminating = self
            .terminating
            .iter()
            .filter(counts_until(settings.timeout));
        let evicted = self.evict.iter().filter(counts_until(PATIENCE));
        let refusal = refusal.filter(|_| evicted.clone().next().is_some());
        let ending: Vec<_> = terminating.chain(evicted).copied().collect();
        let wait = refusal.or_else(|| {
            let waits = !ending.is_empty();
            waits.then(|| format!("pods are being deleted: {}", names(&ending)))
        });
        let wait = wait.or_else(|| {
            let waits = !self.attached.is_empty();
            waits.then(|| format!("volumes are being detached: {}", listed(&self.attached)))
        });
        match wait {
            None => Drain::Done,
            Some(_)
                if settings.only_claims.is_some() && waited >= UNMOUNT.min(settings.timeout) =>
            {
                Drain::Done
            }
            Some(text) if waited < settings.timeout => Drain::Waiting(shorten(&text, LINE_MAX)),
            Some(text) => {
                let text = format!("the drain has exceeded its time limit: {text}");
                Drain::Blocked(shorten(&text, LINE_MAX))
            }
        }
    }

    /// Returns the pods that the settings do not allow to evict.
    pub fn forbidden(&self) -> impl Iterator<Item = &PodFacts> {
        self.bare.iter().chain(&self.with_data).copied()
    }

    /// Names these pods, with the settings.
    pub(crate) fn missing_settings(&self) -> Option<String> {
        let forbidden = [
            (
                &self.bare,
                "these pods have no controller that would recreate them; delete them, or set spec.drain.force of the TalosCluster",
            ),
            (
                &self.with_data,
                "the data in the emptyDir volumes of these pods would be lost; delete them, or set spec.drain.deleteEmptyDirData of the \
                 TalosCluster",
            ),
        ];
        let forbidden = forbidden.iter().filter(|(pods, _)| !pods.is_empty());
        let texts = forbidden.map(|(pods, why)| format!("{why}: {}", names(pods)));
        let texts: Vec<String> = texts.collect();
        (!texts.is_empty()).then(|| shorten(&texts.join(". Also, "), LINE_MAX))
    }
}

fn names(pods: &[&PodFacts]) -> String {
    let names: Vec<String> = pods.iter().map(ToString::to_string).collect();
    listed(&names)
}

/// Explains why a pod was not evicted. `budgets` has the budgets that apply to it if they are the reason, and `answer` is what the API
/// server said.
pub fn refusal(pod: &PodFacts, answer: &str, budgets: &[String]) -> String {
    match budgets {
        [] => {
            format!("the API server does not evict pod {pod} at the moment ({answer})")
        }
        [budget] => format!(
            "pod {pod} cannot be evicted, because PodDisruptionBudget {budget} allows no disruption"
        ),
        several => format!(
            "pod {pod} cannot be evicted, because several PodDisruptionBudgets apply to it, which Kubernetes does not support: {}",
            listed(several)
        ),
    }
}

#[cfg(test)]
#[path = "drain_tests.rs"]
mod tests;
