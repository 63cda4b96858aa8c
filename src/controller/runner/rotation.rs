//! Makes the steps of a rotation. Each reads its cluster from the API server, because the status decides about the credentials, and the last
//! step may just have changed it.

use super::Runner;
use super::look::{address, not_ready};
use crate::access::keychain::{self, Keychain, part};
use crate::access::{CredentialUnavailable, Fresh, Machine, Managed, ReadError};
use crate::kit::status;
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use ichor_certs::bundle::CaPair;
use ichor_core::backup::{Before, afterwards};
use ichor_core::config::rotation::{Wanted, in_use, next_pass};
use ichor_core::node::calls::{Cause, ReadFailure};
use ichor_core::operations::steps::rotation::{self, Seen};
use ichor_core::operations::steps::{Halt, Input, Job, Progress, Rotate, Step};
use ichor_crds::conditions::reclaim::{CREDENTIAL_UNAVAILABLE, KUBERNETES_UNAVAILABLE};
use ichor_crds::{
    BUNDLE_KEY, CaRotation, ClusterCa, MachineOperationPhase, MachineRole, RotatedCa, RotationPass,
    TalosCluster,
};
use std::time::Duration;

/// Maximum duration of a step. Each call has its own limit, but a machine may answer each one just in time.
const STEP: Duration = Duration::from_mins(2);

/// Why a step ends early.
enum Stop {
    Halt(Halt),
    Error(anyhow::Error),
}

/// A cluster, and the CAs that an operation has for it.
struct Request {
    cluster: TalosCluster,
    keychain: Keychain,
    secret: String,
    /// For each CA to rotate, the new one and that in the bundle.
    cas: Vec<(ClusterCa, CaPair, CaPair)>,
}

impl Request {
    fn wanted(&self) -> impl Iterator<Item = Wanted<'_>> {
        let rotated = self.cluster.rotated_cas();
        let all = self.cas.iter();
        all.map(move |(ca, new, old)| keychain::wanted(*ca, (new, &self.secret), old, rotated))
    }

    /// Returns the record of one CA for the machines of a pass.
    fn at(&self, ca: ClusterCa, pass: Option<RotationPass>) -> Result<RotatedCa, Halt> {
        let wanted = self.wanted().find(|it| it.ca == ca);
        let wanted = wanted.ok_or_else(|| format!("the operation does not rotate the {ca}"));
        wanted.and_then(|it| it.at(pass)).map_err(Halt::Fail)
    }

    /// Returns the cluster with these records.
    fn with(&self, records: impl IntoIterator<Item = (ClusterCa, RotatedCa)>) -> TalosCluster {
        let mut cluster = self.cluster.clone();
        for (ca, record) in records {
            let status = cluster.status.get_or_insert_default();
            status.rotated_cas.get_or_insert_default().set(ca, record);
        }
        cluster
    }
}

impl Runner<'_> {
    /// Makes one step.
    pub(super) async fn rotate(
        &self,
        job: &mut Job,
        step: Rotate,
        lock: Option<&Fence>,
    ) -> anyhow::Result<Progress<Fresh>> {
        let Input::Rotation(block) = job.input.clone() else {
            anyhow::bail!("the job has no CAs");
        };
        let made = async {
            let request = self.request(&block).await?;
            match step {
                Rotate::Check => Box::pin(self.check_cas(job, &request, lock)).await,
                Rotate::Pass(ca, pass) => {
                    Box::pin(self.pass(job, &request, (ca, pass), lock)).await
                }
                Rotate::RestartPods => Box::pin(self.restart_pods(job, &request, lock)).await,
                Rotate::Finish => Box::pin(self.finish(job, &request)).await,
            }
        };
        let made = tokio::time::timeout(STEP, made).await;
        match made.unwrap_or_else(|_| {
            Err(not_ready("the machine or its cluster answers too slowly").into())
        }) {
            Ok(progress) => Ok(progress),
            Err(Stop::Halt(halt)) => Ok(job.halted(halt)),
            Err(Stop::Error(error)) => Err(error),
        }
    }

    async fn request(&self, block: &CaRotation) -> Result<Request, Stop> {
        let (clusters, secret) = (&self.services.clusters, block.secret_ref.name.clone());
        let cluster = clusters.latest(self.cluster).await?;
        let cluster = cluster.ok_or_else(|| {
            ReadError::new(Cause::ClusterNotFound, "the TalosCluster no longer exists")
        })?;
        let (mut keychain, stored) = (
            clusters.keychain(&cluster).await?,
            clusters.find_secret(&secret).await?,
        );
        keychain.add(stored.as_ref());
        let file = stored
            .and_then(|it| it.data?.remove(BUNDLE_KEY))
            .ok_or_else(|| {
                let text = format!(
                    "there is no Secret {secret} with the new CAs in its key {BUNDLE_KEY:?}"
                );
                Halt::wait(CREDENTIAL_UNAVAILABLE, text)
            })?;
        let mut cas = Vec::new();
        for ca in block.cas() {
            let unusable = |name: &str, defect| Halt::Fail(format!("Secret {name}: {defect}"));
            let new = CaPair::read(&file.0, part(ca)).map_err(|it| unusable(&secret, it))?;
            new.authority(clock::now())
                .map_err(|it| unusable(&secret, it))?;
            let bundle = &cluster.spec.secrets_bundle_ref.name;
            cas.push((
                ca,
                new,
                keychain.in_bundle(ca).map_err(|it| unusable(bundle, it))?,
            ));
        }
        Ok(Request {
            cluster,
            keychain,
            secret,
            cas,
        })
    }

    /// Returns the cluster with the credentials of these records.
    async fn managed(
        &self,
        request: &Request,
        records: impl IntoIterator<Item = (ClusterCa, RotatedCa)>,
    ) -> Result<Managed, Stop> {
        let cluster = request.with(records);
        Ok(self
            .services
            .clusters
            .with_keychain(cluster, &request.keychain)
            .await?)
    }

    /// Stores records. Like every status, they are written only over the version from which they were made.
    async fn record(
        &self,
        request: &Request,
        records: Vec<(ClusterCa, RotatedCa)>,
    ) -> Result<(), kube::Error> {
        let status = request.with(records).status.unwrap_or_default();
        let written = status::put(&self.services.cluster_objects, &request.cluster, status);
        written.await.map(drop)
    }

    async fn check_cas(
        &self,
        job: &Job,
        request: &Request,
        lock: Option<&Fence>,
    ) -> Result<Progress<Fresh>, Stop> {
        self.check_unshared(request).await?;
        // After talosctl rotate-ca, the machine accepts only the new CA, and the Secret of the last rotation may be gone.
        let both = request.wanted().map(|it| (it.ca, it.both()));
        let both = self.managed(request, both.collect::<Vec<_>>()).await?;
        let machine = match self.read(&both, &job.machine, lock).await {
            Err(ReadError::Machine(failure)) if failure.cause != Cause::Unreachable => {
                self.read(&self.managed(request, []).await?, &job.machine, lock)
                    .await?
            }
            read => read?,
        };
        let (text, mut taken_over) = (machine.configuration_text().await?, Vec::new());
        for wanted in request.wanted() {
            let (_, runs) = rotation::running(text.as_ref(), wanted.ca).map_err(Halt::from)?;
            let record = wanted.check(&runs).map_err(Halt::Fail)?;
            taken_over.extend(record.map(|it| (wanted.ca, it)));
        }
        self.record(request, taken_over).await?;
        Ok(rotation::done(job, Rotate::Check, None))
    }

    /// Refuses a CA of another cluster: it decides to which cluster a machine belongs [ca-decides].
    async fn check_unshared(&self, request: &Request) -> Result<(), Stop> {
        let now = clock::now();
        let (all, _) = self.services.clusters.readable(now).await?;
        for other in all.iter().filter(|it| it.name != self.cluster) {
            let theirs = [other.bundle.os_ca(now), other.bundle.kubernetes_ca(now)];
            let is_theirs = |new: &CaPair| {
                let mut rotated = other.object.rotated_cas().all();
                rotated.any(|it| new.is(&it.1.certificate))
                    || theirs
                        .iter()
                        .flatten()
                        .any(|it| new.is(&it.certificate_pem()))
            };
            if let Some((ca, ..)) = request.cas.iter().find(|it| is_theirs(&it.1)) {
                let (secret, other) = (&request.secret, &other.name);
                return Err(Halt::Fail(format!(
                    "Secret {secret} has the {ca} of cluster {other}; use a new one"
                ))
                .into());
            }
        }
        Ok(())
    }

    /// Records the pass unless another machine has begun it, and then gives it to this one.
    async fn pass(
        &self,
        job: &mut Job,
        request: &Request,
        (ca, pass): (ClusterCa, RotationPass),
        lock: Option<&Fence>,
    ) -> Result<Progress<Fresh>, Stop> {
        let record = request.at(ca, Some(pass))?;
        let cluster = self.managed(request, [(ca, record.clone())]).await?;
        if request.cluster.rotated_cas().get(ca) != Some(&record) {
            if record.pass == Some(RotationPass::Accept) {
                self.check_unshared(request).await?;
            }
            if ca == ClusterCa::Kubernetes {
                let answer = self.services.machines.heartbeat(&cluster, "any").await;
                answer.map_err(|it| Halt::wait(KUBERNETES_UNAVAILABLE, it.to_string()))?;
            }
            self.record(request, vec![(ca, record.clone())]).await?;
        }
        if rotation::is_past(pass, &record) {
            return Ok(rotation::done(job, Rotate::Pass(ca, pass), None));
        }
        let retired = self.retired(request, ca, &record).await;
        let next = self.managed(request, [(ca, next_pass(&record))]).await?;
        let issuing = request.keychain.find(ca, in_use(&record).0);
        let issuing =
            issuing.ok_or_else(|| not_ready(format!("the key of the {ca} is missing")))?;
        let read = async {
            let machine = self.read(&cluster, &job.machine, lock).await?;
            let mut seen = Box::pin(self.look(job, ca, (&cluster, &next), &machine)).await?;
            if let Some(retired) = &retired {
                seen.accepts_old = self.read(retired, &job.machine, None).await.is_ok();
            }
            // The configuration is read last [same-connection].
            let text = machine.configuration_text().await?;
            seen.change = rotation::changed(text.as_ref(), ca, &record, issuing.key())
                .map_err(ReadError::Machine)?;
            Ok((seen, machine.into_fresh()))
        };
        let read: Result<_, ReadFailure> = match Box::pin(read).await {
            Ok(read) => Ok(read),
            Err(ReadError::Machine(failure)) => Err(failure),
            Err(ReadError::Transient(error)) => return Err(Stop::Error(error)),
        };
        let restarts =
            ca == ClusterCa::Kubernetes && read.as_ref().is_ok_and(|it| it.0.change.is_some());
        if restarts
            && job.entry.phase == MachineOperationPhase::Pending
            && let Some(wait) = Box::pin(self.outage(job)).await
        {
            return Err(Halt::Wait(wait).into());
        }
        job.now = clock::now();
        Ok(rotation::pass(job, (ca, pass), read))
    }

    /// In the last pass of the Talos CA, returns the cluster with the credentials that must end, if their key is still there.
    async fn retired(
        &self,
        request: &Request,
        ca: ClusterCa,
        record: &RotatedCa,
    ) -> Option<Managed> {
        if (ca, record.pass) != (ClusterCa::Talos, Some(RotationPass::Drop)) {
            return None;
        }
        let first = RotatedCa {
            pass: Some(RotationPass::Accept),
            ..record.clone()
        };
        self.managed(request, [(ca, first)]).await.ok()
    }

    /// Tries the credentials of the `next` pass, and for Kubernetes reads the health of the machine.
    async fn look(
        &self,
        job: &Job,
        ca: ClusterCa,
        (cluster, next): (&Managed, &Managed),
        machine: &Machine,
    ) -> Result<Seen, ReadError> {
        let (machines, stored) = (&self.services.machines, &job.machine);
        let mut seen = Seen {
            is_control_plane: machine.description.role == Some(MachineRole::ControlPlane),
            ..Seen::default()
        };
        if ca == ClusterCa::Talos {
            seen.unproven = self
                .read(next, stored, None)
                .await
                .err()
                .map(ReadError::message);
            return Ok(seen);
        }
        seen.unproven = machines.refuses(next, stored, address(stored)?).await;
        seen.problem = Box::pin(machines.problem(cluster, stored, machine)).await;
        let node = machine.description.node_name.as_deref().unwrap_or_default();
        match machines.heartbeat(cluster, node).await {
            Ok(heartbeat) => seen.heartbeat = heartbeat,
            Err(refused) => seen.problem = seen.problem.or(Some(refused.to_string())),
        }
        Ok(seen)
    }

    async fn restart_pods(
        &self,
        job: &Job,
        request: &Request,
        lock: Option<&Fence>,
    ) -> Result<Progress<Fresh>, Stop> {
        let record = request.at(ClusterCa::Kubernetes, Some(RotationPass::Issue))?;
        let Some(at) = rotation::started_at(job) else {
            return Ok(rotation::begun(job, Step::Rotate(Rotate::RestartPods)));
        };
        let waits = job.entry.warned.is_none();
        let access = self.services.machines.administrator(self.cluster, lock);
        let pods = async {
            access
                .await?
                .restart_with_ca(&record.certificate, at, waits)
                .await
        };
        Ok(rotation::restarted(
            job,
            pods.await.map_err(|it| it.to_string()),
        ))
    }

    async fn finish(&self, job: &Job, request: &Request) -> Result<Progress<Fresh>, Stop> {
        let Some(since) = rotation::started_at(job) else {
            let ended = request
                .wanted()
                .map(|it| Ok((it.ca, request.at(it.ca, None)?)));
            self.record(request, ended.collect::<Result<_, Halt>>()?)
                .await?;
            return Ok(rotation::begun(job, Step::Rotate(Rotate::Finish)));
        };
        let snapshots = &self.services.snapshots;
        let all = snapshots.backups.all();
        let backups: Vec<_> = all.iter().map(|it| &***it).collect();
        let note = match afterwards(self.cluster, &backups, since) {
            Before::Nothing => None,
            Before::Taken(_, name) => Some(format!("snapshot {name} is the first with them")),
            Before::Request(idle, wait) => {
                for backup in idle {
                    snapshots.request(backup, true).await?;
                }
                return Ok(rotation::awaits_snapshot(job, &wait.message));
            }
        };
        Ok(rotation::done(job, Rotate::Finish, note.as_deref()))
    }
}

impl From<Halt> for Stop {
    fn from(halt: Halt) -> Self {
        Self::Halt(halt)
    }
}

impl From<kube::Error> for Stop {
    fn from(error: kube::Error) -> Self {
        Self::Error(error.into())
    }
}

impl From<ReadError> for Stop {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Machine(failure) => Self::Halt(failure.into()),
            ReadError::Transient(error) => Self::Error(error),
        }
    }
}

impl From<CredentialUnavailable> for Stop {
    fn from(error: CredentialUnavailable) -> Self {
        match error {
            CredentialUnavailable::Kubernetes(error) => error.into(),
            error => ReadError::new(Cause::BundleUnavailable, error.to_string()).into(),
        }
    }
}
