//! Judges the responses of Kubernetes API servers to `/readyz` [ask-the-api-server].
//!
//! Ichor may be unable to reach an API server that works, for example behind a firewall. So a
//! missing response is a fault only if the server has responded before. The status of each control
//! plane records which servers have responded.

use crate::MachineExt as _;
use crate::common::text::listed;
use crate::talos::address::dns_name;
use crate::talos::membership::{has_joined, is_in_maintenance};
use ichor_crds::{Acceptance, NodeAddress, TalosCluster, TalosMachine, TalosMachineStatus};
use std::net::{IpAddr, SocketAddr};

/// Maximum number of failed checks that a message names.
const CHECKS_MAX: usize = 3;
/// Maximum length of the name of a check that a message repeats.
const CHECK_NAME_MAX: usize = 80;

/// The target of a `/readyz` request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Server {
    /// The API server of a control plane, at the address of its Talos API.
    Machine(SocketAddr),
    /// The URL of the cluster, which leads to any of its API servers.
    Endpoint(String),
}

/// A request that has yet to be sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    /// The target of the request.
    pub server: Server,
    /// Whether a missing response is a fault. That is the case if the server has responded before,
    /// and `spec.accept` does not allow its port to be closed.
    pub needs_answer: bool,
}

/// The result of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The API server is ready.
    Ready,
    /// The API server says that it is not ready, and names the checks that fail.
    NotReady(Vec<String>),
    /// No API server of the cluster has said whether it is ready. The text is the cause, in Ichor's
    /// own words.
    Missing(String),
}

/// A request and its result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Probe {
    /// The request.
    pub question: Question,
    /// The result of the request.
    pub answer: Answer,
}

impl Server {
    /// Returns the entry of `spec.accept` that allows this server to be unreachable.
    pub fn acceptance(&self) -> Acceptance {
        let value = match self {
            Self::Machine(address) => address.port().to_string(),
            Self::Endpoint(url) => url.clone(),
        };
        Acceptance::new(Acceptance::CLOSED_PORT, value)
    }

    fn describe(&self) -> String {
        match self {
            Self::Machine(address) => format!("the API server at {address}"),
            Self::Endpoint(url) => format!("the endpoint {url}"),
        }
    }
}

impl Question {
    /// Builds the request to the API server of a control plane.
    pub fn machine(cluster: &TalosCluster, machine: &TalosMachine, address: SocketAddr) -> Self {
        let has_answered = known_port(machine).is_some();
        Self::new(cluster, Server::Machine(address), has_answered)
    }

    /// Builds the request to the API server of a control plane, at the port where it has responded
    /// before. Returns `None` if no such port is recorded.
    pub fn known_machine(
        cluster: &TalosCluster,
        machine: &TalosMachine,
        address: IpAddr,
    ) -> Option<Self> {
        let address = SocketAddr::new(address, known_port(machine)?);
        Some(Self::machine(cluster, machine, address))
    }

    /// Builds the request to the endpoint of a cluster. The statuses of the `control_planes` say
    /// whether the endpoint has responded before.
    pub fn endpoint<'a>(
        cluster: &TalosCluster,
        control_planes: impl IntoIterator<Item = &'a TalosMachine>,
    ) -> Self {
        let url = &cluster.spec.endpoint;
        let has_answered = control_planes
            .into_iter()
            .flat_map(|machine| &machine.status)
            .any(|status| status.answering_endpoint.as_ref() == Some(url));
        Self::new(cluster, Server::Endpoint(url.clone()), has_answered)
    }

    /// Returns the requests that must succeed before an operation disrupts a machine, in a stable
    /// order. They go to the endpoint and, if the machine is a control plane, to the API servers of
    /// the other control planes. Servers that need not respond are left out.
    pub fn before_disruption(
        cluster: &TalosCluster,
        machine: &TalosMachine,
        control_planes: &[&TalosMachine],
    ) -> Vec<Self> {
        let mut others = control_planes.to_vec();
        others.retain(|other| {
            let is_member = other.is_approved() && has_joined(other) && !is_in_maintenance(other);
            is_member && machine.is_control_plane() && other.metadata.name != machine.metadata.name
        });
        others.sort_by_key(|other| &other.metadata.name);
        let api_servers = others.into_iter().filter_map(|other| {
            let address: NodeAddress = other.dial_endpoint()?.parse().ok()?;
            Self::known_machine(cluster, other, address.ip())
        });
        let endpoint = Self::endpoint(cluster, control_planes.iter().copied());
        api_servers
            .chain([endpoint])
            .filter(|question| question.needs_answer)
            .collect()
    }

    fn new(cluster: &TalosCluster, server: Server, has_answered: bool) -> Self {
        let is_accepted = cluster.spec.accept.contains(&server.acceptance());
        Self {
            server,
            needs_answer: has_answered && !is_accepted,
        }
    }
}

impl Answer {
    /// Interprets the response of an API server whose certificate was verified. A status such as
    /// 401 says nothing about readiness, so it counts as a missing response.
    pub fn of_response(status: u16, body: &str) -> Self {
        match status {
            200 => Self::Ready,
            500..=599 => Self::NotReady(failed_checks(body)),
            _ => Self::Missing(format!("it refuses /readyz with HTTP status {status}")),
        }
    }
}

/// Returns the names of the failed checks, from lines such as `[-]etcd failed: reason withheld`.
fn failed_checks(body: &str) -> Vec<String> {
    let is_name = |name: &&str| {
        let is_plain =
            |character: char| character.is_ascii_alphanumeric() || "-/_".contains(character);
        name.len() <= CHECK_NAME_MAX && name.chars().all(is_plain)
    };
    body.lines()
        .filter_map(|line| line.strip_prefix("[-]")?.split(' ').next())
        .filter(is_name)
        .take(CHECKS_MAX)
        .map(str::to_owned)
        .collect()
}

/// Returns a warning for a person who is about to accept a new endpoint at which no API server
/// responds. The endpoint may still be right: if the same change adds its VIP, the VIP does not
/// exist yet.
pub fn silence_warning(answer: &Answer) -> Option<String> {
    let Answer::Missing(cause) = answer else {
        return None;
    };
    Some(format!(
        "No API server of the cluster responds at the new endpoint ({cause}). Unless the same change adds its VIP, the machines would lose Kubernetes"
    ))
}

impl Probe {
    /// Says what is wrong with the server.
    pub fn problem(&self) -> Option<String> {
        let server = self.question.server.describe();
        match &self.answer {
            Answer::Ready => None,
            Answer::NotReady(checks) if checks.is_empty() => Some(format!("{server} is not ready")),
            Answer::NotReady(checks) => Some(format!(
                "{server} is not ready, because of its checks {}",
                listed(checks)
            )),
            Answer::Missing(_) if !self.question.needs_answer => None,
            Answer::Missing(cause)
                if let Server::Endpoint(url) = &self.question.server
                    && let Some(record) = dns_name(url) =>
            {
                Some(format!(
                    "{server} does not respond: {cause}. Check where the DNS record {record} points"
                ))
            }
            Answer::Missing(cause) => Some(format!("{server} does not respond: {cause}")),
        }
    }

    /// Whether the server has responded before but does not now, as if its port had been closed.
    pub(crate) fn is_lost(&self) -> bool {
        self.question.needs_answer && matches!(self.answer, Answer::Missing(_))
    }

    /// Returns the server's description if its readiness is unknown: it has not responded, and is
    /// not required to.
    pub fn unchecked(&self) -> Option<String> {
        let is_unknown = !self.question.needs_answer && matches!(self.answer, Answer::Missing(_));
        is_unknown.then(|| self.question.server.describe())
    }

    /// Records in the status of a control plane whether the server has responded, and so must
    /// respond from now on. A server that has stopped responding stays recorded, so that its
    /// silence still counts as a fault.
    pub fn record(&self, status: &mut TalosMachineStatus) {
        if self.is_lost() {
            return;
        }
        let has_answered = !matches!(self.answer, Answer::Missing(_));
        match &self.question.server {
            Server::Machine(address) => {
                status.api_server_port = has_answered.then(|| address.port().into());
            }
            Server::Endpoint(url) => status.answering_endpoint = has_answered.then(|| url.clone()),
        }
    }
}

fn known_port(machine: &TalosMachine) -> Option<u16> {
    machine.status.as_ref()?.api_server_port?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_answer_counts_only_where_one_came_before() {
        let refused = || Answer::Missing("the connection was refused".to_owned());
        let starting = || Answer::NotReady(vec!["etcd".to_owned()]);
        // Columns: the answer, whether an answer is needed, the problem, whether the server is
        // unchecked, and the recorded port afterwards.
        for (answer, needs_answer, problem, is_unchecked, port) in [
            (Answer::Ready, false, None, false, Some(443)),
            (Answer::Ready, true, None, false, Some(443)),
            (
                starting(),
                false,
                Some("is not ready, because of its checks etcd"),
                false,
                Some(443),
            ),
            (refused(), false, None, true, None),
            (
                refused(),
                true,
                Some("does not respond: the connection was refused"),
                false,
                Some(6443),
            ),
        ] {
            let server = Server::Machine("[fd00::2]:443".parse().expect("an address"));
            let question = Question {
                server,
                needs_answer,
            };
            let probe = Probe { question, answer };
            let problem = problem.map(|text| format!("the API server at [fd00::2]:443 {text}"));
            assert_eq!(probe.problem(), problem, "{probe:?}");
            assert_eq!(probe.unchecked().is_some(), is_unchecked, "{probe:?}");
            let mut status = TalosMachineStatus {
                api_server_port: Some(6443),
                ..TalosMachineStatus::default()
            };
            probe.record(&mut status);
            assert_eq!(status.api_server_port, port, "{probe:?}");
        }
    }

    #[test]
    fn only_the_names_of_failed_checks_are_kept_of_a_response() {
        let body = "[+]ping ok\n[-]etcd failed: reason withheld\n[-]\u{1b}[2J failed\n\
                    [-]poststarthook/rbac/bootstrap-roles failed: not finished\nreadyz check failed";
        let failed = ["etcd", "poststarthook/rbac/bootstrap-roles"].map(str::to_owned);
        assert_eq!(Answer::of_response(200, "ok"), Answer::Ready);
        assert_eq!(
            Answer::of_response(500, body),
            Answer::NotReady(failed.to_vec())
        );
        for status in [301, 401, 403, 404, 429] {
            let answer = Answer::of_response(status, body);
            assert!(matches!(answer, Answer::Missing(_)), "{status}");
        }
    }
}
