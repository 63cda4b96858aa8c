//! Builds the Job that runs Helm in the managed cluster, and interprets the Job's state.
//!
//! An [`Attempt`] is one run of Helm, and has its own Job.

use super::plan::Attempt;
use super::{PodNetwork, values};
use crate::common::text::{listed, remote};
use crate::common::time::in_words;
use crate::talos::limits::Limits;
use crate::talos::outcome::Outcome;
use serde_json::{Value, json};
use std::time::Duration;

/// The namespace of the Job. The default Pod Security settings of Talos allow host networking only
/// in this namespace.
pub const NAMESPACE: &str = "kube-system";
/// The name of the Secret with the Job's files. The Secret outlives the Job, and keeps the base
/// values for later attempts.
pub const SECRET: &str = "ichor-cilium";
/// The label whose value is the name of the Job. It is set on the Job, on its Pod, and on the Helm
/// revision that the Job creates.
pub const JOB: &str = "ichor.maesh.dev/job";
/// The label of a Helm revision whose value is the hash of the user's values.
pub const VALUES: &str = "ichor.maesh.dev/values";

const DEFAULT_CHART: &str = "https://helm.cilium.io";
/// The Job gives this image an administrator's key, so it is pinned: a tag can be moved.
const DEFAULT_IMAGE: &str = "docker.io/alpine/helm:4.3.0@sha256:a6cf54599ccb99d90cf0712b30f03fdb3cab062e6b94e0418cc4db7e8a1464b2";
/// Time limit of the Job, in seconds. The certificate in the Job's kubeconfig is valid for longer.
const DEADLINE_SECONDS: u64 = 600;
/// The time that each agent adds to the time limit of Cilium's rollout.
const ROLLOUT_TIME_PER_AGENT: Duration = Duration::from_secs(30);
/// Maximum length of the log excerpt in a failure message, in bytes.
const LOG_MAX: usize = 700;

/// Returns the name of the Job for an attempt of an operation.
pub fn job_name(attempt: &str) -> String {
    format!("{SECRET}-{attempt}")
}

/// Returns the name and the Helm arguments of each container, in order.
///
/// `pull` fetches the chart. If some settings must not change, `render` renders the chart, and
/// `check` fails if those settings would change. Only the last container, `apply`, changes the
/// cluster.
fn helm_commands(attempt: &Attempt<'_>, job: &str) -> Vec<(&'static str, Vec<String>)> {
    let words = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
    let mut pull = words("pull --untar --untardir=/work");
    pull.push(format!(
        "--version={}",
        attempt.request.version.trim_start_matches('v')
    ));
    match attempt.settings.chart.as_deref().unwrap_or(DEFAULT_CHART) {
        reference if reference.starts_with("oci://") => pull.push(reference.to_owned()),
        repository => pull.extend([format!("--repo={repository}"), "cilium".to_owned()]),
    }
    let (namespace, release) = attempt.release;
    let with_chart = |text: &str| {
        let mut arguments = words(&format!(
            "{text} --values=/ichor/base.json --values=/ichor/attempt.json --values=/ichor/values.yaml"
        ));
        if attempt.is_handover {
            arguments.push("--take-ownership".to_owned());
        }
        arguments.extend([
            format!("--namespace={namespace}"),
            "--".to_owned(),
            release.to_owned(),
            "/work/cilium".to_owned(),
        ]);
        arguments
    };
    let rendered = "/work/plan/cilium/templates";
    let check = format!(
        "template /check --values=/ichor/keep.json --set-file=config={rendered}/cilium-configmap.yaml --set-file=agent={rendered}/cilium-agent/daemonset.yaml"
    );
    // Server-side apply is switched off, because it would keep the fields of an earlier manifest
    // forever.
    let apply = format!(
        "upgrade --install --reset-values --server-side=false --hide-notes --labels={JOB}={job},{VALUES}={}",
        attempt.values_hash
    );
    let mut containers = vec![("pull", pull)];
    if !attempt.keep.is_empty() {
        let render = with_chart("template --dry-run=server --is-upgrade --output-dir=/work/plan");
        containers.push(("render", render));
        containers.push(("check", words(&check)));
    }
    containers.push(("apply", with_chart(&apply)));
    containers
}

/// Returns the Helm values that apply only to this attempt. The user's values override them.
fn attempt_values(attempt: &Attempt<'_>) -> Value {
    // A handover must not restart any Pod.
    if attempt.is_handover {
        return json!({});
    }
    // Cilium reads most settings only when it starts, so its Pods must restart after a change.
    let mut values = json!({
        "rollOutCiliumPods": true,
        "operator": {"rollOutPods": true},
        "envoy": {"rollOutPods": true},
    });
    let status = attempt.request.cluster.status.as_ref();
    if status.is_some_and(|status| status.machines == Some(1)) {
        // The chart's two replicas of the operator would need two Nodes.
        values["operator"]["replicas"] = 1.into();
    }
    values
}

/// Returns the Secret and the Job of an attempt.
///
/// The Job must run in a cluster that has no pod network yet. So its Pod uses the host's network
/// and DNS, and is bound to a control plane without the scheduler.
pub fn objects(attempt: &Attempt<'_>, name: &str, kubeconfig: &str) -> [Value; 2] {
    let keep = json!({
        "keep": attempt.keep,
        "exact": attempt.is_handover,
        "version": attempt.request.version,
    });
    let files = json!({
        "kubeconfig": kubeconfig,
        "attempt.json": attempt_values(attempt).to_string(),
        "base.json": attempt.base.values.to_string(),
        "values.yaml": values(attempt.settings),
        "installation": attempt.base.is_installation.to_string(),
        "keep.json": keep.to_string(),
        "Chart.yaml": "{apiVersion: v2, name: check, version: 1.0.0}",
        "check.yaml": include_str!("check.tpl"),
    });
    let secret = json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": SECRET},
        "stringData": files,
    });
    let job = json!({
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": {"name": name, "labels": {JOB: name}},
        "spec": {
            "backoffLimit": 0,
            "activeDeadlineSeconds": DEADLINE_SECONDS,
            "ttlSecondsAfterFinished": 86_400,
            "template": {"metadata": {"labels": {JOB: name}}, "spec": pod_spec(attempt, name)},
        },
    });
    [secret, job]
}

/// Returns the spec of the Job's Pod. All Helm commands but the last run as init containers, so
/// they run in order, and a failure stops the commands that follow.
fn pod_spec(attempt: &Attempt<'_>, job: &str) -> Value {
    let image = attempt
        .settings
        .helm_image
        .as_deref()
        .unwrap_or(DEFAULT_IMAGE);
    let mut init_containers: Vec<_> = helm_commands(attempt, job)
        .into_iter()
        .map(|(name, arguments)| helm_container(name, image, &arguments))
        .collect();
    let main_container = init_containers.pop();
    json!({
        "containers": [main_container],
        "initContainers": init_containers,
        "restartPolicy": "Never",
        "automountServiceAccountToken": false,
        "nodeName": attempt.request.control_plane.node,
        "hostNetwork": true,
        "dnsPolicy": "Default",
        "tolerations": [{"operator": "Exists"}],
        "priorityClassName": "system-cluster-critical",
        "securityContext": {
            "runAsNonRoot": true,
            "runAsUser": 65534,
            "runAsGroup": 65534,
            "seccompProfile": {"type": "RuntimeDefault"},
        },
        "volumes": [
            {"name": "work", "emptyDir": {}},
            {"name": "files", "secret": {"secretName": SECRET}},
        ],
    })
}

fn helm_container(name: &str, image: &str, arguments: &[String]) -> Value {
    json!({
        "name": name,
        "image": image,
        "command": ["helm"],
        "args": arguments,
        "env": [
            {"name": "HOME", "value": "/work"},
            {"name": "TMPDIR", "value": "/work"},
            {"name": "KUBECONFIG", "value": "/ichor/kubeconfig"},
        ],
        "volumeMounts": [
            {"name": "work", "mountPath": "/work"},
            {"name": "files", "mountPath": "/ichor"},
            {"name": "files", "mountPath": "/check/Chart.yaml", "subPath": "Chart.yaml"},
            {"name": "files", "mountPath": "/check/templates/check.yaml", "subPath": "check.yaml"},
        ],
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "securityContext": {
            "allowPrivilegeEscalation": false,
            "readOnlyRootFilesystem": true,
            "capabilities": {"drop": ["ALL"]},
        },
    })
}

/// The state of a Job.
#[derive(Debug, Default)]
pub struct HelmJob {
    /// The name of the Job.
    pub name: String,
    /// The conditions in the Job's status.
    pub conditions: Vec<Value>,
    /// The container statuses of the Job's Pod; `None` if the Job has no Pod.
    pub containers: Option<Vec<Value>>,
    /// The message of the Event that says why the Job's Pod could not be created.
    pub refusal: Option<String>,
}

impl HelmJob {
    /// Returns the condition of this type if its status is `True`.
    fn condition(&self, kind: &str) -> Option<&Value> {
        self.conditions
            .iter()
            .find(|condition| condition["type"] == kind && condition["status"] == "True")
    }

    /// Whether the Job has completed or failed, and so starts no more containers.
    pub fn has_ended(&self) -> bool {
        self.condition("Complete")
            .or(self.condition("Failed"))
            .is_some()
    }

    /// Decides whether the Job has succeeded, has failed, or needs more time. `waited` is the time
    /// since the Job was started.
    pub fn outcome(&self, waited: Duration, limits: &Limits) -> Outcome {
        let job = format!("Job {}", self.name);
        if let Some(failed) = self.condition("Failed") {
            let log = self.failure_text(failed);
            return Outcome::Failed(format!("{job} has failed: {}", log_tail(log)));
        }
        if self.has_ended() {
            return Outcome::Done;
        }
        let stuck = self
            .start_problem()
            .map(|why| format!("{job} cannot start: {}", remote(why)));
        match stuck {
            Some(why) if waited >= limits.observe => Outcome::Failed(why),
            Some(why) => Outcome::Waiting(why),
            None if waited >= Duration::from_secs(2 * DEADLINE_SECONDS) => {
                Outcome::Failed(format!("{job} has not ended within {}", in_words(waited)))
            }
            None => Outcome::Waiting(format!("{job} runs in namespace {NAMESPACE}")),
        }
    }

    fn container_states(&self) -> impl Iterator<Item = &Value> {
        self.containers
            .iter()
            .flatten()
            .map(|container| &container["state"])
    }

    /// Returns the most specific explanation of a failure: the failed container's log, else that
    /// container's reason, else the message of the Job's condition `failed`.
    fn failure_text<'a>(&'a self, failed: &'a Value) -> &'a str {
        let failed_container = self
            .container_states()
            .map(|state| &state["terminated"])
            .find(|terminated| {
                terminated["exitCode"]
                    .as_i64()
                    .is_some_and(|code| code != 0)
            });
        failed_container
            .into_iter()
            .flat_map(|terminated| [&terminated["message"], &terminated["reason"]])
            .chain([&failed["message"]])
            .filter_map(Value::as_str)
            .find(|text| !text.is_empty())
            .unwrap_or_default()
    }

    /// Returns why a container cannot start, or else why the Pod could not be created.
    fn start_problem(&self) -> Option<&str> {
        self.container_states()
            .find_map(|state| state["waiting"]["message"].as_str())
            .or(self.refusal.as_deref())
    }
}

/// Joins the last lines of a log into one line of about `LOG_MAX` bytes at most. Empty lines and
/// Helm's hint about `--debug` are left out.
fn log_tail(log: &str) -> String {
    let newest_first = log
        .lines()
        .rev()
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with("Use --debug"))
        .map(remote);
    let mut lines = Vec::new();
    let mut length = 0;
    for line in newest_first {
        length += line.len() + 1;
        if length > LOG_MAX && !lines.is_empty() {
            break;
        }
        lines.insert(0, line);
    }
    lines.join(" ")
}

/// Decides whether Cilium has rolled out: all agents are updated and available, and all Nodes are
/// ready. `waited` is the time since the start of the attempt.
pub fn rollout(pod_network: &PodNetwork, waited: Duration, limits: &Limits) -> Outcome {
    let unready: Vec<_> = pod_network
        .nodes
        .iter()
        .filter(|(_, is_ready)| !is_ready)
        .map(|(name, _)| name.clone())
        .collect();
    let why = match &pod_network.agents {
        None => "Cilium has no DaemonSet".to_owned(),
        Some(agents) if !agents.have_rolled_out() => format!(
            "{} of {} agents of Cilium are updated and available",
            agents.ready, agents.desired
        ),
        Some(_) if !unready.is_empty() => {
            format!("these Nodes are not ready: {}", listed(&unready))
        }
        Some(_) => return Outcome::Done,
    };
    let node_count = u32::try_from(pod_network.nodes.len()).unwrap_or(u32::MAX);
    // The time for each agent shrinks with a short `limits.overdue`, to a thirtieth of that limit.
    let limit = limits.overdue + ROLLOUT_TIME_PER_AGENT.min(limits.overdue / 30) * node_count;
    if waited < limit {
        return Outcome::Waiting(why);
    }
    Outcome::Failed(format!(
        "after {}, {why}; see kubectl get pods -A -l k8s-app=cilium",
        in_words(limit)
    ))
}
