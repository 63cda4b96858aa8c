//! The one health check of a running machine, which statuses, rollouts and operations share
//! [one-health-check].

use crate::talos::readyz::{Answer, Probe};
use ichor_crds::{Acceptance, EtcdAlarm, EtcdDatabase};

/// The message for a control plane whose etcd has no quorum, or is cut off from the quorum.
pub(crate) const NO_LEADER: &str = "the etcd member on the machine has no leader";

/// The message for a control plane whose API server may never have started. Without an API server,
/// the kubelet cannot report its Node either.
pub const API_SERVER_UNSEEN: &str = "nothing shows that the API server on the machine works: it does not respond, Talos has no status of it, and the Node has not reported";

/// The remedy for an API server that does not start.
pub(crate) const API_SERVER_LOG: &str = "If this lasts, find its container with talosctl containers -k, read its log with talosctl logs -k CONTAINER, and \
                                  correct its settings with a patch. When the machine has that, run talosctl service kubelet restart";

/// The readings that show whether a machine works. The default is a healthy worker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// The state of the machine's etcd member.
    pub etcd: Etcd,
    /// The database of the etcd member, if the member responds. It has exact sizes, and no quota.
    pub database: Option<Box<EtcdDatabase>>,
    /// Whether the member still runs with settings that the configuration has replaced.
    pub has_outdated_etcd: bool,
    /// The machine's API server, as Talos reports it. If the Pod has no probes, this shows only
    /// that the process runs.
    pub api_server: ApiServer,
    /// The response of the machine's API server to `/readyz`. Ichor sends this request after it has
    /// read `api_server`, so that the response comes from the process that Talos has reported.
    pub readyz: Option<Probe>,
    /// The response of the cluster's endpoint to `/readyz`. Ichor sends this request whenever it
    /// checks a control plane.
    pub endpoint: Option<Probe>,
    /// The unmet conditions of Talos, as texts that are fit for a status.
    pub unmet: Vec<String>,
    /// The state of the machine's Kubernetes Node.
    pub node: Node,
    /// Why the machine's first installation has failed, as a text that is fit for a status.
    pub installation_error: Option<String>,
    /// What the machine's last change has broken, although Talos stays ready [ask-talos-about-use].
    /// Only the machine reconciler reads this.
    pub defect: Option<String>,
}

/// The state of a machine's etcd member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Etcd {
    /// The machine is a worker.
    #[default]
    NotRead,
    /// Services that etcd requires are not running yet.
    Starting,
    /// etcd is not running. It is waiting for a Bootstrap, or to join the existing members.
    Absent,
    /// etcd is not running, although the machine has the data of a member, or has just left. Talos says
    /// that since 1.15. Before, such a machine is `Absent`.
    Stopped,
    /// The member is a learner, which copies the data before it may vote.
    Learner,
    /// The member has no leader, or does not respond.
    Unhealthy,
    /// The member votes.
    Member,
}

/// The state of a machine's API server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ApiServer {
    /// The API server is ready with the current settings, or the machine is a worker.
    #[default]
    Ready,
    /// The API server has not started, or fails its probes.
    NotReady,
    /// The kubelet cannot pull the image of the API server, so there is no container and no log.
    ImageNotPulled,
    /// The API server has yet to restart with its changed settings.
    Outdated,
    /// Talos has no current status of the API server, because it cannot query the kubelet. That
    /// query needs a working API server and an approved certificate of the kubelet.
    Unknown,
}

/// The state of a machine's Kubernetes Node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Node {
    /// The Node is ready, or the kubelet does not register a Node.
    #[default]
    Ready,
    /// The kubelet has not reported to Kubernetes on this boot.
    Unreported,
    /// The Node is not ready. Holds the kubelet's reason if there is one, as a text that is fit for
    /// a status.
    NotReady(Option<String>),
}

impl Health {
    /// Says why the machine does not work as a control plane, so that the cluster must not rely on
    /// it. Returns `None` for a working control plane, and for a worker.
    pub fn outage(&self) -> Option<String> {
        let text = match (self.etcd, self.api_server) {
            (Etcd::Starting | Etcd::Absent, _) => "etcd is not running on the machine yet",
            (Etcd::Stopped, _) => "etcd is not running on the machine",
            (Etcd::Learner, _) => {
                "the machine is copying etcd data before it becomes a voting member, which may take minutes"
            }
            (Etcd::Unhealthy, _) if self.is_corrupt() => "etcd has the alarm CORRUPT",
            (Etcd::Unhealthy, _) => NO_LEADER,
            (_, ApiServer::NotReady) if self.has_answered() => {
                "the kubelet has yet to report the Pods of the control plane as ready, although the API server responds"
            }
            (_, ApiServer::NotReady) => "the API server on the machine is not ready",
            (_, ApiServer::ImageNotPulled) => {
                "the image of the API server cannot be pulled, so check its name and tag, and the registry mirrors"
            }
            (_, ApiServer::Outdated) => {
                "the API server on the machine has yet to restart with its new settings"
            }
            (Etcd::NotRead | Etcd::Member, ApiServer::Ready | ApiServer::Unknown) => {
                return self.readyz.as_ref()?.problem();
            }
        };
        Some(text.to_owned())
    }

    /// Whether etcd has the alarm CORRUPT.
    pub(crate) fn is_corrupt(&self) -> bool {
        self.database
            .iter()
            .flat_map(|database| &database.alarms)
            .any(|alarm| *alarm == EtcdAlarm::Corrupt)
    }

    /// Whether there is no sign that the machine's API server works: it has not responded as ready,
    /// Talos has no status of it, and the Node has not reported since the boot.
    pub(crate) fn is_api_server_unseen(&self) -> bool {
        self.api_server == ApiServer::Unknown
            && !self.has_answered()
            && self.node == Node::Unreported
    }

    /// Whether the machine's API server has responded that it is ready.
    pub(crate) fn has_answered(&self) -> bool {
        self.readyz
            .as_ref()
            .is_some_and(|probe| probe.answer == Answer::Ready)
    }

    /// Returns the `/readyz` requests that were sent, with their results.
    pub fn probes(&self) -> impl Iterator<Item = &Probe> {
        self.readyz.iter().chain(&self.endpoint)
    }

    /// Returns the entries of `spec.accept` with which a person confirms that the ports of
    /// unreachable API servers were closed on purpose. The list is empty while Talos reports a
    /// fault of etcd or of the API server, because a closed port would not explain that fault.
    pub(crate) fn closed_ports(&self) -> Vec<Acceptance> {
        let may_run = matches!(self.api_server, ApiServer::Ready | ApiServer::Unknown);
        if self.etcd != Etcd::Member || !may_run {
            return Vec::new();
        }
        self.probes()
            .filter(|probe| probe.is_lost())
            .map(|probe| probe.question.server.acceptance())
            .collect()
    }

    /// Says why the endpoint of the cluster does not work.
    pub(crate) fn endpoint_problem(&self) -> Option<String> {
        self.endpoint.as_ref()?.problem()
    }

    /// Says why the machine is not healthy.
    pub fn problem(&self) -> Option<String> {
        let node_problem = match &self.node {
            Node::Ready => None,
            Node::Unreported if self.is_api_server_unseen() => {
                Some(format!("{API_SERVER_UNSEEN}. {API_SERVER_LOG}"))
            }
            Node::Unreported => Some(
                "the kubelet has not reported to Kubernetes since the machine booted".to_owned(),
            ),
            Node::NotReady(why) => {
                let suffix = why.as_ref().map_or_default(|why| format!(": {why}"));
                Some(format!("the Kubernetes Node is not ready{suffix}"))
            }
        };
        let first_problem = self
            .outage()
            .or_else(|| self.endpoint_problem())
            .or(node_problem)
            .or_else(|| {
                self.has_outdated_etcd
                    .then(|| "etcd has yet to restart with its new settings".to_owned())
            });
        let symptom = match first_problem {
            Some(text) => Some(self.with_unmet(&text)),
            None if self.unmet.is_empty() => None,
            None => Some(format!("Talos is not ready: {}", self.unmet.join("; "))),
        };
        match (symptom, &self.defect) {
            (Some(symptom), Some(defect)) => Some(format!("{symptom}; {defect}")),
            (symptom, defect) => symptom.or(defect.clone()),
        }
    }

    /// Whether the machine passes the health check. The endpoint of the cluster is ignored.
    pub(crate) fn is_good(&self) -> bool {
        self.outage().is_none() && self.node == Node::Ready && self.has_no_talos_fault()
    }

    /// Whether the only problem is a Node that is not ready, as is usual without a pod network.
    pub(crate) fn may_lack_only_pod_network(&self) -> bool {
        let serves = self.outage().is_none() && self.endpoint_problem().is_none();
        serves && self.has_no_talos_fault() && matches!(self.node, Node::NotReady(_))
    }

    fn has_no_talos_fault(&self) -> bool {
        self.unmet.is_empty() && self.defect.is_none() && !self.has_outdated_etcd
    }

    /// Adds the unmet conditions of Talos to a message.
    pub fn with_unmet(&self, text: &str) -> String {
        if self.unmet.is_empty() {
            return text.to_owned();
        }
        format!("{text} (unmet in Talos: {})", self.unmet.join("; "))
    }

    /// Adds what Kubernetes reports about the Node. `talos_boot_id` is the boot ID from Talos,
    /// `node_boot_id` is the boot ID in the Node, and `not_ready` is why the Node is not ready.
    ///
    /// Talos does not compare boot IDs. After a short power failure, the Node may still be ready
    /// from the previous boot, and Talos would accept that.
    pub fn add_node(
        &mut self,
        talos_boot_id: Option<&str>,
        node_boot_id: &str,
        not_ready: Option<String>,
    ) {
        let is_from_other_boot = talos_boot_id
            .is_some_and(|boot_id| !node_boot_id.is_empty() && boot_id != node_boot_id);
        if is_from_other_boot {
            self.node = Node::Unreported;
        } else if let Some(why) = not_ready {
            self.node = Node::NotReady(Some(why).filter(|why| !why.is_empty()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_api_server_that_responds_is_not_blamed_for_its_kubelet() {
        use crate::talos::readyz::{Question, Server};
        for (answer, want) in [
            (Answer::Ready, "the kubelet"),
            (Answer::Missing(String::new()), "the API server"),
        ] {
            let question = Question {
                server: Server::Endpoint(String::new()),
                needs_answer: true,
            };
            let health = Health {
                etcd: Etcd::Member,
                api_server: ApiServer::NotReady,
                readyz: Some(Probe { question, answer }),
                ..Health::default()
            };
            assert!(
                health.outage().is_some_and(|text| text.starts_with(want)),
                "{health:?}"
            );
        }
    }

    #[test]
    fn the_first_part_that_does_not_work_is_named() {
        let time = || vec!["time: time is not synced".to_owned()];
        let (member, ready, none) = (Etcd::Member, ApiServer::Ready, Vec::new);
        let no_cni = || Node::NotReady(Some("cni plugin not initialized".to_owned()));
        // Columns: the four readings, a part of the expected problem, and whether a missing pod
        // network may be the only problem.
        for (etcd, api_server, unmet, node, want, may_lack_cni) in [
            (member, ready, none(), Node::Ready, "", false),
            (Etcd::NotRead, ready, none(), Node::Ready, "", false),
            (Etcd::Learner, ready, none(), no_cni(), "copying", false),
            (
                member,
                ApiServer::NotReady,
                none(),
                no_cni(),
                "API server",
                false,
            ),
            (
                member,
                ApiServer::Outdated,
                none(),
                Node::Ready,
                "new settings",
                false,
            ),
            (
                member,
                ready,
                time(),
                Node::Ready,
                "Talos is not ready: time: time is not synced",
                false,
            ),
            (
                member,
                ready,
                none(),
                Node::Unreported,
                "since the machine booted",
                false,
            ),
            (
                member,
                ready,
                none(),
                no_cni(),
                "not ready: cni plugin",
                true,
            ),
            (
                member,
                ready,
                time(),
                no_cni(),
                "initialized (unmet in Talos: time",
                false,
            ),
        ] {
            let health = Health {
                etcd,
                api_server,
                unmet,
                node,
                ..Health::default()
            };
            let problem = health.problem().unwrap_or_default();
            assert!(problem.contains(want), "{health:?}: {problem}");
            assert_eq!(health.is_good(), want.is_empty(), "{health:?}");
            assert_eq!(
                health.may_lack_only_pod_network(),
                may_lack_cni,
                "{health:?}"
            );
        }
    }

    #[test]
    fn a_node_that_is_ready_on_another_boot_is_not_ready() {
        let why = || Some("why".to_owned());
        for (own, boot, not_ready, want) in [
            (Some("b"), "b", None, Node::Ready),
            (Some("b"), "a", None, Node::Unreported),
            (Some("b"), "a", why(), Node::Unreported),
            (Some("b"), "b", why(), Node::NotReady(why())),
            (Some("b"), "", None, Node::Ready),
            (None, "a", None, Node::Ready),
        ] {
            let mut health = Health::default();
            health.add_node(own, boot, not_ready);
            assert_eq!(health.node, want, "{own:?} {boot}");
        }
    }
}
