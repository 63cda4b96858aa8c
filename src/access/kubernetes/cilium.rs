//! Reads the state of Cilium in a cluster, and runs the Job that applies its Helm chart.
//!
//! The controller and `ichor init` both use this module. The decisions are in `ichor_core::cilium`.

use super::{AccessRefused, NODES, Nodes, object};
use crate::runtime::clock;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::StatusCode;
use ichor_certs::bundle::SecretsBundle;
use ichor_certs::mint::kubernetes_admin;
use ichor_core::cilium::{
    Agents, Base, BeforeHelm, HelmAction, HelmJob, HelmRun, JOB, NETWORKS, NewJob, Outcome,
    PodNetwork, Revision, SECRET, VALUES,
};
use ichor_crds::is_object_name;
use ichor_crds::text::bounded;
use k8s_openapi::api::core::v1::{ConfigMap, Event, Pod, Secret};
use kube::ResourceExt as _;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, PostParams};
use kube::core::{PartialObjectMeta, Request as Path};
use serde::Deserialize;
use serde_json::{Value, json};
use std::io::Read as _;

const JOBS: &str = "/apis/batch/v1/namespaces/kube-system/jobs";
/// The API path for the core objects (Secrets, Pods, Events) of the namespace `kube-system`.
const KUBE_SYSTEM: &str = "/api/v1/namespaces/kube-system";
/// Maximum number of objects of one kind that are read, other than Nodes.
const OBJECTS_MAX: usize = 256;
/// Maximum size of a Helm release after decompression, in bytes. Helm stores each revision of a
/// release as gzipped JSON in a Secret.
const RELEASE_BYTES_MAX: u64 = 16 << 20;

impl Nodes {
    /// Reads the DaemonSets of the pod network, and the Nodes.
    pub async fn network(&self) -> Result<PodNetwork, AccessRefused> {
        let mut found = PodNetwork::default();
        let networks = ListParams::default().labels(&format!("k8s-app in ({NETWORKS})"));
        let add_to_found = |daemon_set: Value| {
            match daemon_set["metadata"]["labels"]["k8s-app"].as_str() {
                Some("cilium") => {
                    found.agents = Some(Agents::of(&daemon_set))
                        .filter(|agents| is_object_name(&agents.namespace));
                }
                _ => {
                    found.other = daemon_set["metadata"]["name"]
                        .as_str()
                        .map(|name| bounded(name, 253));
                }
            }
            Some(())
        };
        self.list(
            "/apis/apps/v1/daemonsets",
            networks,
            OBJECTS_MAX,
            add_to_found,
        )
        .await?;
        let name_and_readiness = |node: object::Node| {
            Some((
                bounded(&node.metadata.name, 253),
                node.reports_ready("True"),
            ))
        };
        found.nodes = self
            .list(
                NODES,
                ListParams::default(),
                super::list::NODES_MAX,
                name_and_readiness,
            )
            .await?;
        Ok(found)
    }

    /// Reads everything that [`Self::network`] reads, and also Cilium's settings and Helm release.
    pub async fn cilium(&self) -> Result<PodNetwork, AccessRefused> {
        let mut found = self.network().await?;
        if let Some(agents) = &mut found.agents {
            agents.release = agents.release.take().filter(|name| is_object_name(name));
            let config: Option<ConfigMap> = self
                .at(&format!(
                    "/api/v1/namespaces/{}/configmaps/cilium-config",
                    agents.namespace
                ))
                .await?;
            agents
                .settings
                .extend(config.and_then(|config| config.data).unwrap_or_default());
        }
        let (namespace, release) = found.release();
        let secrets = Path::new(format!("/api/v1/namespaces/{namespace}/secrets"));
        let release_selector = ListParams::default().labels(&format!("owner=helm,name={release}"));
        let (status, body) = self.send(secrets.list_metadata(&release_selector)).await?;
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
        found.revisions.sort_by_key(|revision| revision.number);
        if let Some(revision) = found.deployed_revision() {
            let secret: Option<Secret> = self
                .at(&secret_path(&found.revision_secret(revision.number)))
                .await?;
            found.deployed = Some(
                secret
                    .and_then(decode_release)
                    .ok_or_else(|| self.unavailable("the Helm release cannot be decoded"))?,
            );
        }
        let job_secret: Option<Secret> =
            self.at(&format!("{KUBE_SYSTEM}/secrets/{SECRET}")).await?;
        // The last attempt has stored its base values in the Job's Secret.
        found.base = job_secret.and_then(|secret| secret.data).and_then(|data| {
            Some(Base {
                values: serde_json::from_slice(&data.get("base.json")?.0).ok()?,
                is_installation: data.get("installation")?.0 == b"true",
            })
        });
        Ok(found)
    }

    /// Reads the facts that decide whether a Helm Job may start, and creates a kubeconfig for the
    /// Job.
    pub(crate) async fn before_helm(
        &self,
        bundle: &SecretsBundle,
        endpoint: &str,
    ) -> Result<BeforeHelm, AccessRefused> {
        let helm_job_selector = || ListParams::default().labels(JOB);
        let name_unless_deleted = |job: PartialObjectMeta| {
            let is_kept = job.metadata.deletion_timestamp.is_none();
            job.metadata
                .name
                .filter(|name| is_kept && is_object_name(name))
        };
        let jobs = self
            .list(JOBS, helm_job_selector(), OBJECTS_MAX, name_unless_deleted)
            .await?;
        // A Pod on a machine that is switched off never terminates. So a deleted Pod counts as
        // stopped once its grace period is over.
        let if_running = |pod: Pod| {
            let has_ended = matches!(pod.status?.phase.as_deref(), Some("Succeeded" | "Failed"));
            let deleted_at = pod.metadata.deletion_timestamp;
            let is_running =
                !has_ended && deleted_at.is_none_or(|deadline| deadline.0 > clock::now());
            is_running.then_some(())
        };
        let running = self
            .list(
                &format!("{KUBE_SYSTEM}/pods"),
                helm_job_selector(),
                1,
                if_running,
            )
            .await?;
        Ok(BeforeHelm {
            jobs,
            has_running_pod: !running.is_empty(),
            found: self.cilium().await?,
            kubeconfig: kubeconfig(bundle, endpoint).map_err(|error| error.to_string()),
        })
    }

    /// Reads the state of the Helm Job `name`. If the Job no longer exists, reads which Job
    /// deployed the current release.
    pub(crate) async fn helm_run(&self, name: &str) -> Result<HelmRun, AccessRefused> {
        if let Some(job) = self.helm_job(name).await? {
            return Ok(HelmRun::Job(job));
        }
        let found = self.cilium().await?;
        let deployed_by = found
            .deployed_revision()
            .and_then(|revision| revision.job.clone());
        Ok(HelmRun::Gone { deployed_by })
    }

    /// Creates, deletes or cleans up after Helm Jobs, as `ichor_core::cilium` has decided.
    pub async fn helm(&self, action: HelmAction) -> Result<Outcome, AccessRefused> {
        match action {
            HelmAction::None(outcome) => Ok(outcome),
            HelmAction::DeleteJobs(names, outcome) => {
                for name in names {
                    self.delete(&format!("{JOBS}/{name}")).await?;
                }
                Ok(outcome)
            }
            HelmAction::CreateJob(job) => self.create_job(*job).await,
            HelmAction::End(job, outcome) => self.end_job(job.as_deref()).await.map(|()| outcome),
        }
    }

    async fn create_job(&self, new: NewJob) -> Result<Outcome, AccessRefused> {
        let NewJob {
            abandoned,
            secret,
            job,
        } = new;
        if let Some(revision) = &abandoned {
            self.delete(&secret_path(revision)).await?;
        }
        let secrets = Path::new(format!("{KUBE_SYSTEM}/secrets"));
        let (status, _) = self
            .write(secrets.patch(
                SECRET,
                &PatchParams::apply("ichor").force(),
                &Patch::Apply(secret),
            ))
            .await?;
        if !status.is_success() {
            // The body of the response may quote the Secret, so leave it out [never-show-secrets].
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

    /// Deletes the Job `deleted`, if any, and removes the kubeconfig from the Job's Secret.
    async fn end_job(&self, deleted: Option<&str>) -> Result<(), AccessRefused> {
        if let Some(name) = deleted {
            self.delete(&format!("{JOBS}/{name}")).await?;
        }
        let remove_kubeconfig = Patch::Merge(json!({"data": {"kubeconfig": null}}));
        match self
            .write(Path::new(format!("{KUBE_SYSTEM}/secrets")).patch(
                SECRET,
                &PatchParams::default(),
                &remove_kubeconfig,
            ))
            .await?
        {
            (status, _) if status.is_success() || status == StatusCode::NOT_FOUND => Ok(()),
            (status, _) => Err(self.rejected(status, &[])),
        }
    }

    /// Reads a Job and the containers of its Pod. If there is no Pod, reads the event that says why
    /// the Pod could not be created.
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
                &format!("{KUBE_SYSTEM}/pods"),
                ListParams::default().labels(&format!("{JOB}={name}")),
                1,
                containers,
            )
            .await?
            .pop();
        let failed_creations = ListParams::default()
            .fields(&format!("involvedObject.name={name},reason=FailedCreate"));
        let refusal = match containers {
            Some(_) => None,
            None => self
                .list(
                    &format!("{KUBE_SYSTEM}/events"),
                    failed_creations,
                    1,
                    |event: Event| event.message,
                )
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

    /// Deletes the object at `path`. An object that does not exist is no error.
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

fn secret_path((namespace, name): &(String, String)) -> String {
    format!("/api/v1/namespaces/{namespace}/secrets/{name}")
}

/// Decodes the Secret of a Helm revision. Returns the version of the chart and the values.
fn decode_release(secret: Secret) -> Option<(String, Value)> {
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
    let text =
        std::io::BufReader::new(flate2::read::GzDecoder::new(&packed[..]).take(RELEASE_BYTES_MAX));
    let release: Release = serde_json::from_reader(text).ok()?;
    Some((
        release.chart.metadata["version"].as_str()?.to_owned(),
        release.config,
    ))
}

/// Creates an administrator's kubeconfig for the Job. Its certificate expires by itself, so no
/// account with these permissions is left behind [short-lived-credentials].
fn kubeconfig(bundle: &SecretsBundle, endpoint: &str) -> anyhow::Result<String> {
    let ca = bundle.kubernetes_ca(clock::now())?;
    let admin = kubernetes_admin(ca, clock::now())?;
    let user = json!({
        "client-certificate-data": STANDARD.encode(admin.certificate_pem()),
        "client-key-data": STANDARD.encode(admin.key_pem().as_bytes()),
    });
    let config = json!({
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "job",
        "users": [{"name": "job", "user": user}],
        "clusters": [{
            "name": "job",
            "cluster": {
                "server": endpoint,
                "certificate-authority-data": STANDARD.encode(ca.trusted_pem()),
            },
        }],
        "contexts": [{"name": "job", "context": {"cluster": "job", "user": "job"}}],
    });
    Ok(config.to_string())
}
