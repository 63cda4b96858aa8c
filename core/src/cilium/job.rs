//! The Job that runs Helm in the managed cluster, and what its state means.

use super::plan::Attempt;
use super::{Found, values};
use crate::common::text::{listed, remote};
use crate::common::time::in_words;
use crate::talos::limits::Limits;
use crate::talos::outcome::Outcome;
use serde_json::{Value, json};
use std::time::Duration;

/// The namespace of the Job. The Pod Security of Talos allows the host's network only there.
pub const NAMESPACE: &str = "kube-system";
/// The Secret with the files of the Job. It keeps the base values afterwards.
pub const SECRET: &str = "ichor-cilium";
/// Label with the name of the Job: on the Job, its Pod, and the revision of the release.
pub const JOB: &str = "ichor.maesh.dev/job";
/// Label of a revision with the hash of the user's values.
pub const VALUES: &str = "ichor.maesh.dev/values";

const CHART: &str = "https://helm.cilium.io";
const IMAGE: &str = "docker.io/alpine/helm:4.3.0";
/// Time limit of the Job, in seconds. Its certificate lasts longer.
const DEADLINE: u64 = 600;
/// Time that each agent adds to the limit of a rollout.
const PER_AGENT: Duration = Duration::from_secs(30);
/// Maximum length of the end of a log in a message.
const LOG_MAX: usize = 700;

/// Returns the name of the Job for an attempt of an operation.
pub fn job_name(attempt: &str) -> String {
    format!("{SECRET}-{attempt}")
}

/// Returns the arguments of Helm for each container, in order. Only the last one changes the cluster.
fn commands(attempt: &Attempt<'_>, job: &str) -> Vec<(&'static str, Vec<String>)> {
    let words = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
    let mut pull = words("pull --untar --untardir=/work");
    pull.push(format!(
        "--version={}",
        attempt.request.version.trim_start_matches('v')
    ));
    match attempt.settings.chart.as_deref().unwrap_or(CHART) {
        reference if reference.starts_with("oci://") => pull.push(reference.to_owned()),
        repository => pull.extend([format!("--repo={repository}"), "cilium".to_owned()]),
    }
    let with_chart = |text: &str| {
        let mut all = words(&format!(
            "{text} --values=/ichor/base.json --values=/ichor/attempt.json --values=/ichor/values.yaml"
        ));
        all.extend(attempt.is_handover.then(|| "--take-ownership".to_owned()));
        all.extend([
            format!("--namespace={}", attempt.release.0),
            "--".to_owned(),
            attempt.release.1.to_owned(),
            "/work/cilium".to_owned(),
        ]);
        all
    };
    let rendered = "/work/plan/cilium/templates";
    let check = format!(
        "template /check --values=/ichor/keep.json --set-file=config={rendered}/cilium-configmap.yaml --set-file=agent={rendered}/cilium-agent/daemonset.yaml"
    );
    // A server-side apply would keep the fields of an earlier manifest for ever.
    let apply = format!(
        "upgrade --install --reset-values --server-side=false --hide-notes --labels={JOB}={job},{VALUES}={}",
        attempt.values_hash
    );
    let mut all = vec![("pull", pull), ("apply", with_chart(&apply))];
    if !attempt.keep.is_empty() {
        all.splice(
            1..1,
            [
                (
                    "render",
                    with_chart("template --dry-run=server --is-upgrade --output-dir=/work/plan"),
                ),
                ("check", words(&check)),
            ],
        );
    }
    all
}

/// Returns the Secret and the Job of an attempt. The Job needs no pod network, no cluster DNS and no scheduler.
pub fn objects(attempt: &Attempt<'_>, name: &str, kubeconfig: &str) -> [Value; 2] {
    // Cilium reads most settings only when it starts. A handover restarts nothing.
    let mut own = json!({});
    if !attempt.is_handover {
        own = json!({"rollOutCiliumPods": true, "operator": {"rollOutPods": true}, "envoy": {"rollOutPods": true}});
        if attempt
            .request
            .cluster
            .status
            .as_ref()
            .is_some_and(|it| it.machines == Some(1))
        {
            // Two replicas need two Nodes.
            own["operator"]["replicas"] = 1.into();
        }
    }
    let files = json!({
        "kubeconfig": kubeconfig, "attempt.json": own.to_string(), "base.json": attempt.base.values.to_string(),
        "values.yaml": values(attempt.settings), "installation": attempt.base.is_installation.to_string(),
        "keep.json": json!({"keep": attempt.keep, "exact": attempt.is_handover, "version": attempt.request.version}).to_string(),
        "Chart.yaml": "{apiVersion: v2, name: check, version: 1.0.0}", "check.yaml": include_str!("check.tpl"),
    });
    let container = |(name, args)| {
        json!({
            "name": name, "image": attempt.settings.helm_image.as_deref().unwrap_or(IMAGE), "command": ["helm"], "args": args,
            "env": [{"name": "HOME", "value": "/work"}, {"name": "TMPDIR", "value": "/work"}, {"name": "KUBECONFIG", "value": "/ichor/kubeconfig"}],
            "volumeMounts": [
                {"name": "work", "mountPath": "/work"}, {"name": "files", "mountPath": "/ichor"},
                {"name": "files", "mountPath": "/check/Chart.yaml", "subPath": "Chart.yaml"},
                {"name": "files", "mountPath": "/check/templates/check.yaml", "subPath": "check.yaml"},
            ],
            "terminationMessagePolicy": "FallbackToLogsOnError",
            "securityContext": {"allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": {"drop": ["ALL"]}},
        })
    };
    let mut first: Vec<_> = commands(attempt, name).into_iter().map(container).collect();
    let pod = json!({
        "containers": [first.pop()], "initContainers": first, "restartPolicy": "Never", "automountServiceAccountToken": false,
        "nodeName": attempt.request.control_plane.node, "hostNetwork": true, "dnsPolicy": "Default", "tolerations": [{"operator": "Exists"}],
        "priorityClassName": "system-cluster-critical",
        "securityContext": {"runAsNonRoot": true, "runAsUser": 65534, "runAsGroup": 65534, "seccompProfile": {"type": "RuntimeDefault"}},
        "volumes": [{"name": "work", "emptyDir": {}}, {"name": "files", "secret": {"secretName": SECRET}}],
    });
    let template = json!({"metadata": {"labels": {JOB: name}}, "spec": pod});
    [
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": SECRET}, "stringData": files}),
        json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": name, "labels": {JOB: name}},
            "spec": {"backoffLimit": 0, "activeDeadlineSeconds": DEADLINE, "ttlSecondsAfterFinished": 86_400, "template": template}}),
    ]
}

/// The state of a Job.
#[derive(Debug, Default)]
pub struct HelmJob {
    /// Its name.
    pub name: String,
    /// Its conditions.
    pub conditions: Vec<Value>,
    /// The statuses of the containers of its Pod; `None` without a Pod.
    pub containers: Option<Vec<Value>>,
    /// The message of an Event that says why its Pod was refused.
    pub refusal: Option<String>,
}

impl HelmJob {
    fn condition(&self, kind: &str) -> Option<&Value> {
        self.conditions
            .iter()
            .find(|it| it["type"] == kind && it["status"] == "True")
    }

    /// Whether it starts no more containers.
    pub fn has_ended(&self) -> bool {
        self.condition("Complete")
            .or(self.condition("Failed"))
            .is_some()
    }

    /// Judges the Job, which was started `waited` ago.
    pub fn outcome(&self, waited: Duration, limits: &Limits) -> Outcome {
        let (job, text) = (format!("Job {}", self.name), |value: &Value| {
            value.as_str().unwrap_or_default().to_owned()
        });
        let states = || self.containers.iter().flatten().map(|it| &it["state"]);
        if let Some(failed) = self.condition("Failed") {
            let ended = states()
                .map(|it| &it["terminated"])
                .find(|it| it["exitCode"].as_i64().is_some_and(|it| it != 0));
            let texts = ended
                .into_iter()
                .flat_map(|it| [&it["message"], &it["reason"]])
                .chain([&failed["message"]]);
            return Outcome::Failed(format!(
                "{job} has failed: {}",
                end_of(
                    &texts
                        .map(text)
                        .find(|it| !it.is_empty())
                        .unwrap_or_default()
                )
            ));
        }
        let stuck = states()
            .map(|it| &it["waiting"])
            .find(|it| it["message"].is_string());
        let stuck = stuck
            .map(|it| text(&it["message"]))
            .or(self.refusal.clone())
            .map(|why| format!("{job} cannot start: {}", remote(&why)));
        match stuck {
            _ if self.has_ended() => Outcome::Done,
            Some(why) if waited >= limits.observe => Outcome::Failed(why),
            Some(why) => Outcome::Waiting(why),
            None if waited >= Duration::from_secs(2 * DEADLINE) => {
                Outcome::Failed(format!("{job} has not ended within {}", in_words(waited)))
            }
            None => Outcome::Waiting(format!("{job} runs in namespace {NAMESPACE}")),
        }
    }
}

fn end_of(log: &str) -> String {
    let (mut lines, mut length) = (Vec::new(), 0);
    for line in log
        .lines()
        .rev()
        .map(str::trim)
        .filter(|it| !it.is_empty() && !it.starts_with("Use --debug"))
        .map(remote)
    {
        length += line.len() + 1;
        if length > LOG_MAX && !lines.is_empty() {
            break;
        }
        lines.insert(0, line);
    }
    lines.join(" ")
}

/// Judges the agents and the Nodes, `waited` after the start of the attempt.
pub fn rollout(found: &Found, waited: Duration, limits: &Limits) -> Outcome {
    let unready: Vec<_> = found
        .nodes
        .iter()
        .filter(|it| !it.1)
        .map(|it| it.0.clone())
        .collect();
    let why = match &found.agents {
        None => "Cilium has no DaemonSet".to_owned(),
        Some(agents) if !agents.have_rolled_out() => format!(
            "{} of {} agents of Cilium are updated and available",
            agents.counts.1, agents.counts.0
        ),
        Some(_) if !unready.is_empty() => {
            format!("these Nodes are not ready: {}", listed(&unready))
        }
        Some(_) => return Outcome::Done,
    };
    let limit = limits.overdue
        + PER_AGENT.min(limits.overdue / 30) * u32::try_from(found.nodes.len()).unwrap_or(u32::MAX);
    if waited < limit {
        return Outcome::Waiting(why);
    }
    Outcome::Failed(format!(
        "after {}, {why}; see kubectl get pods -A -l k8s-app=cilium",
        in_words(limit)
    ))
}
