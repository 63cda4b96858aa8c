//! Reads the Cilium of a cluster, and runs the Job that applies its chart (`ichor_core::cilium`). The controller and `ichor init` share this.

use super::{AccessRefused, NODES, Nodes, object};
use crate::runtime::clock;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::StatusCode;
use ichor_certs::bundle::SecretsBundle;
use ichor_certs::mint::kubernetes_admin;
use ichor_core::cilium::{
    Agents, Base, Found, HelmJob, JOB, NETWORKS, Outcome, Request, Revision, SECRET, VALUES,
    objects, plan, rollout,
};
use ichor_core::operations::steps::Limits;
use ichor_crds::is_object_name;
use ichor_crds::text::bounded;
use k8s_openapi::api::core::v1::{ConfigMap, Event, Pod, Secret};
use kube::ResourceExt as _;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, PostParams};
use kube::core::{PartialObjectMeta, Request as Path};
use serde::Deserialize;
use serde_json::{Value, json};
use std::io::Read as _;
use std::time::Duration;

const JOBS: &str = "/apis/batch/v1/namespaces/kube-system/jobs";
const CORE: &str = "/api/v1/namespaces/kube-system";
/// Maximum number of objects of one kind that are read, other than Nodes.
const FEW: usize = 256;
/// Maximum size of an unpacked release, in bytes.
const RELEASE_MAX: u64 = 16 << 20;

impl Nodes {
    /// Reads the DaemonSets of the pod network, and the Nodes.
    async fn network(&self) -> Result<Found, AccessRefused> {
        let (mut found, networks) = (
            Found::default(),
            ListParams::default().labels(&format!("k8s-app in ({NETWORKS})")),
        );
        let note = |set: Value| {
            match set["metadata"]["labels"]["k8s-app"].as_str() {
                Some("cilium") => {
                    found.agents =
                        Some(Agents::of(&set)).filter(|it| is_object_name(&it.namespace));
                }
                _ => found.other = set["metadata"]["name"].as_str().map(|it| bounded(it, 253)),
            }
            Some(())
        };
        self.list("/apis/apps/v1/daemonsets", networks, FEW, note)
            .await?;
        let ready = |node: object::Node| {
            Some((
                bounded(&node.metadata.name, 253),
                node.reports_ready("True"),
            ))
        };
        found.nodes = self
            .list(NODES, ListParams::default(), super::list::NODES_MAX, ready)
            .await?;
        Ok(found)
    }

    /// Also reads the settings of Cilium, and its Helm release.
    pub async fn cilium(&self) -> Result<Found, AccessRefused> {
        let mut found = self.network().await?;
        if let Some(agents) = &mut found.agents {
            agents.release = agents.release.take().filter(|it| is_object_name(it));
            let config: Option<ConfigMap> = self
                .at(&format!(
                    "/api/v1/namespaces/{}/configmaps/cilium-config",
                    agents.namespace
                ))
                .await?;
            agents
                .settings
                .extend(config.and_then(|it| it.data).unwrap_or_default());
        }
        let (namespace, release) = found.release();
        let secrets = Path::new(format!("/api/v1/namespaces/{namespace}/secrets"));
        let (status, body) = self
            .send(secrets.list_metadata(
                &ListParams::default().labels(&format!("owner=helm,name={release}")),
            ))
            .await?;
        if status != StatusCode::OK {
            return Err(self.rejected(status, &body));
        }
        let revision = |secret: &PartialObjectMeta| {
            let label = |name: &str| secret.labels().get(name).cloned();
            Some(Revision {
                number: label("version")?.parse().ok()?,
                status: label("status")?,
                job: label(JOB),
                values: label(VALUES),
            })
        };
        found.revisions = self
            .parse::<kube::core::ObjectList<PartialObjectMeta>>(&body)?
            .iter()
            .filter_map(revision)
            .collect();
        found.revisions.sort_by_key(|it| it.number);
        if let Some(revision) = found.revision() {
            let secret: Option<Secret> = self.at(&record(&found, revision.number)).await?;
            found.deployed = Some(
                secret
                    .and_then(unpack)
                    .ok_or_else(|| self.unavailable("the Helm release cannot be decoded"))?,
            );
        }
        let own: Option<Secret> = self.at(&format!("{CORE}/secrets/{SECRET}")).await?;
        found.base = own.and_then(|it| it.data).and_then(|data| {
            Some(Base {
                values: serde_json::from_slice(&data.get("base.json")?.0).ok()?,
                is_installation: data.get("installation")?.0 == b"true",
            })
        });
        Ok(found)
    }

    /// Creates the Job with this name, unless it exists. It first ends all earlier ones, and repairs what they have left.
    pub async fn start_helm(
        &self,
        name: &str,
        request: Request<'_>,
        bundle: &SecretsBundle,
    ) -> Result<Outcome, AccessRefused> {
        let own = || ListParams::default().labels(JOB);
        let jobs = self
            .list(JOBS, own(), FEW, |it: PartialObjectMeta| {
                it.metadata.name.filter(|it| is_object_name(it))
            })
            .await?;
        if jobs.iter().any(|it| it == name) {
            return Ok(Outcome::Done);
        }
        for job in jobs {
            self.delete(&format!("{JOBS}/{job}")).await?;
        }
        // The Pod on a machine that is off never ends.
        let runs = |pod: Pod| {
            let has_ended = matches!(pod.status?.phase.as_deref(), Some("Succeeded" | "Failed"));
            (!has_ended
                && pod
                    .metadata
                    .deletion_timestamp
                    .is_none_or(|it| it.0 > clock::now()))
            .then_some(())
        };
        if !self
            .list(&format!("{CORE}/pods"), own(), 1, runs)
            .await?
            .is_empty()
        {
            return Ok(Outcome::Waiting(
                "the Pod of an earlier Job is stopping".to_owned(),
            ));
        }
        let (found, node) = (self.cilium().await?, &request.control_plane.node);
        if found.nodes.iter().all(|it| it.0 != *node) {
            return Ok(Outcome::Waiting(format!(
                "Node {node} is not registered yet"
            )));
        }
        let planned = plan(request, &found).and_then(|it| {
            Ok((
                it,
                kubeconfig(bundle, &request.cluster.spec.endpoint).map_err(|it| it.to_string())?,
            ))
        });
        let (attempt, kubeconfig) = match planned {
            Ok(planned) => planned,
            Err(why) => return Ok(Outcome::Failed(why)),
        };
        if let Some(number) = attempt.abandoned {
            self.delete(&record(&found, number)).await?;
        }
        let [secret, job] = objects(&attempt, name, &kubeconfig);
        let secrets = Path::new(format!("{CORE}/secrets"));
        let (status, _) = self
            .write(secrets.patch(
                SECRET,
                &PatchParams::apply("ichor").force(),
                &Patch::Apply(secret),
            ))
            .await?;
        if !status.is_success() {
            // The answer may quote the Secret [never-show-secrets].
            return Err(self.rejected(status, &[]));
        }
        match self
            .write(Path::new(JOBS).create(&PostParams::default(), job.to_string().into_bytes()))
            .await?
        {
            (status, _) if status.is_success() || status == StatusCode::CONFLICT => {
                Ok(Outcome::Done)
            }
            (status, body) if status.is_client_error() => Ok(Outcome::Failed(format!(
                "the Job was refused with {}",
                self.reason(status, &body)
            ))),
            (status, body) => Err(self.rejected(status, &body)),
        }
    }

    /// Judges the Job. At its end, it loses its certificate, and one that could still start is deleted.
    pub async fn await_helm(
        &self,
        name: &str,
        waited: Duration,
        limits: &Limits,
    ) -> Result<Outcome, AccessRefused> {
        let job = self.helm_job(name).await?;
        let outcome = match &job {
            Some(job) => job.outcome(waited, limits),
            None if self
                .cilium()
                .await?
                .revision()
                .is_some_and(|it| it.job.as_deref() == Some(name)) =>
            {
                Outcome::Done
            }
            None => Outcome::Failed(format!("Job {name} was deleted before Helm had finished")),
        };
        if matches!(outcome, Outcome::Waiting(_)) {
            return Ok(outcome);
        }
        if job.is_some_and(|it| !it.has_ended()) {
            self.delete(&format!("{JOBS}/{name}")).await?;
        }
        let without = Patch::Merge(json!({"data": {"kubeconfig": null}}));
        match self
            .write(Path::new(format!("{CORE}/secrets")).patch(
                SECRET,
                &PatchParams::default(),
                &without,
            ))
            .await?
        {
            (status, _) if status.is_success() || status == StatusCode::NOT_FOUND => Ok(outcome),
            (status, _) => Err(self.rejected(status, &[])),
        }
    }

    /// Judges the agents and the Nodes.
    pub async fn await_cilium(
        &self,
        waited: Duration,
        limits: &Limits,
    ) -> Result<Outcome, AccessRefused> {
        Ok(rollout(&self.network().await?, waited, limits))
    }

    async fn helm_job(&self, name: &str) -> Result<Option<HelmJob>, AccessRefused> {
        let Some(job) = self.at::<Value>(&format!("{JOBS}/{name}")).await? else {
            return Ok(None);
        };
        let array = |value: &Value| value.as_array().cloned().unwrap_or_default();
        let containers = |pod: Value| {
            Some(
                [
                    array(&pod["status"]["initContainerStatuses"]),
                    array(&pod["status"]["containerStatuses"]),
                ]
                .concat(),
            )
        };
        let containers = self
            .list(
                &format!("{CORE}/pods"),
                ListParams::default().labels(&format!("{JOB}={name}")),
                1,
                containers,
            )
            .await?
            .pop();
        let refused = ListParams::default()
            .fields(&format!("involvedObject.name={name},reason=FailedCreate"));
        let refusal = match containers {
            Some(_) => None,
            None => self
                .list(&format!("{CORE}/events"), refused, 1, |it: Event| {
                    it.message
                })
                .await?
                .pop(),
        };
        Ok(Some(HelmJob {
            name: name.to_owned(),
            conditions: array(&job["status"]["conditions"]),
            containers,
            refusal,
        }))
    }

    async fn delete(&self, path: &str) -> Result<(), AccessRefused> {
        let (collection, name) = path.rsplit_once('/').unwrap_or_default();
        match self
            .write(Path::new(collection).delete(name, &DeleteParams::background()))
            .await?
        {
            (status, _) if status.is_success() || status == StatusCode::NOT_FOUND => Ok(()),
            (status, body) => Err(self.rejected(status, &body)),
        }
    }
}

/// Returns the path of the Secret in which Helm keeps a revision.
fn record(found: &Found, number: u64) -> String {
    let (namespace, release) = found.release();
    format!("/api/v1/namespaces/{namespace}/secrets/sh.helm.release.v1.{release}.v{number}")
}

/// Returns the version of the chart in such a Secret, and the values.
fn unpack(secret: Secret) -> Option<(String, Value)> {
    #[derive(Deserialize)]
    struct Release {
        chart: Chart,
        #[serde(default)]
        config: Value,
    }
    #[derive(Deserialize)]
    struct Chart {
        metadata: Value,
    }

    let packed = STANDARD.decode(secret.data?.remove("release")?.0).ok()?;
    let text = std::io::BufReader::new(flate2::read::GzDecoder::new(&packed[..]).take(RELEASE_MAX));
    let release: Release = serde_json::from_reader(text).ok()?;
    Some((
        release.chart.metadata["version"].as_str()?.to_owned(),
        release.config,
    ))
}

/// Makes the kubeconfig of the Job. It expires by itself, so no account is left with the rights of an administrator [short-lived-credentials].
fn kubeconfig(bundle: &SecretsBundle, endpoint: &str) -> anyhow::Result<String> {
    let ca = bundle.kubernetes_ca(clock::now())?;
    let admin = kubernetes_admin(ca, clock::now())?;
    let user = json!({"client-certificate-data": STANDARD.encode(admin.certificate_pem()), "client-key-data": STANDARD.encode(admin.key_pem().as_bytes())});
    let config = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "job", "users": [{"name": "job", "user": user}],
        "clusters": [{"name": "job", "cluster": {"server": endpoint, "certificate-authority-data": STANDARD.encode(ca.trusted_pem())}}],
        "contexts": [{"name": "job", "context": {"cluster": "job", "user": "job"}}],
    });
    Ok(config.to_string())
}
