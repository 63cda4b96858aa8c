//! Makes the steps of a restore of etcd (`ichor_core::operations::steps::restore`). They need no API server of Ichor, so the controller and the command
//! line share them.

use super::description::{id, machine_identity, stage};
use super::etcd::address;
use super::{Fresh, Machines, ReadError, etcd_member, volumes};
use crate::access::store::Packed;
use crate::access::{AccessRefused, Nodes};
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use futures::stream;
use ichor_certs::bundle::SecretsBundle;
use ichor_certs::mint::{Role, mint_client};
use ichor_core::backup::Owner;
use ichor_core::machines::is_same;
use ichor_core::node::calls::{Cause, ReadFailure};
use ichor_core::node::health::Etcd;
use ichor_core::node::readyz::Question;
use ichor_core::operations::steps::restore::{
    Action, Seen, awaits_kubelets, decide, made, network_restarted,
};
use ichor_core::operations::steps::{Job, Progress, Restore, Step};
use ichor_machineconfig::{Keys, Secrets};
use ichor_talos::{Credential, Dialer, MachineType};
use jiff::Timestamp;
use std::io::{self, Write};
use tokio::sync::mpsc;

/// Returns what a snapshot of the cluster with these secrets must show.
pub fn owner(bundle: &SecretsBundle, secrets: &Secrets) -> anyhow::Result<Owner> {
    Ok(Owner {
        cluster_id: bundle.cluster_id().to_owned(),
        ca: bundle.kubernetes_ca(clock::now())?.trusted_pem(),
        key_hash: Keys::of_bundle(secrets).encryption_hash(),
    })
}

/// What the steps need.
pub struct Restorer<'a> {
    /// Dials the machines.
    pub dialer: Dialer,
    /// The secrets of the cluster.
    pub bundle: &'a SecretsBundle,
    /// The verified copy of the snapshot, if the step needs it.
    pub snapshot: Option<&'a Packed>,
    /// The Kubernetes API of the cluster.
    pub kubernetes: Result<Nodes, AccessRefused>,
    /// The disruption lock.
    pub lock: Option<&'a Fence>,
    /// What is wrong with the API server of a control plane that joins. Only the controller knows where it has answered before.
    pub api_server: Option<String>,
}

impl Machines {
    /// Returns what makes the next step of a job in a managed cluster.
    pub async fn restorer<'a>(
        &self,
        cluster: &'a crate::access::Managed,
        job: &Job,
        snapshot: Option<&'a Packed>,
        lock: Option<&'a Fence>,
    ) -> Restorer<'a> {
        let kubernetes = self.administrator(&cluster.name, lock).await;
        let joins = job.step() == Some(Step::Restore(Restore::Join));
        let question = address(&job.machine)
            .filter(|_| joins)
            .and_then(|at| Question::known_machine(&cluster.object, &job.machine, at));
        let api_server = match question {
            Some(question) => Box::pin(self.kubernetes.ask(cluster, question))
                .await
                .problem(),
            None => None,
        };
        Restorer {
            dialer: self.dialer_within(lock),
            bundle: &cluster.bundle,
            snapshot,
            kubernetes,
            lock,
            api_server,
        }
    }
}

impl Restorer<'_> {
    /// Reads the machine, decides about the step, and carries out what needs no record.
    pub async fn step(&self, job: &mut Job, step: Restore) -> anyhow::Result<Progress<Fresh>> {
        let read = match Box::pin(self.read(job)).await {
            Err(ReadError::Transient(error)) => return Err(error),
            Err(ReadError::Machine(failure)) => Err::<_, ReadFailure>(failure),
            Ok(read) => Ok(read),
        };
        job.now = clock::now();
        let kubernetes = self.kubernetes.as_ref().map_err(ToString::to_string);
        let result = match decide(job, step, read) {
            Action::None(progress) => return Ok(*progress),
            Action::Upload(fresh) => Box::pin(self.upload(fresh)).await,
            Action::RestartKubelet(fresh) => fresh
                .connection
                .restart_kubelet()
                .await
                .map_err(|it| ReadError::from(it).message()),
            Action::Mark => {
                async {
                    kubernetes?
                        .mark_restore()
                        .await
                        .map_err(|it| it.to_string())
                }
                .await
            }
            Action::RestartNetwork(since) => match self.restart_network(job, since).await {
                Ok(silent) => return Ok(network_restarted(job, &silent)),
                Err(why) => Err(why),
            },
        };
        job.now = clock::now();
        Ok(made(job, step, result))
    }

    /// Returns the Nodes whose kubelets have missed the restart. The error says what it waits for.
    async fn restart_network(&self, job: &Job, since: Timestamp) -> Result<Vec<String>, String> {
        let kubernetes = self.kubernetes.as_ref().map_err(ToString::to_string)?;
        let silent = kubernetes.silent_nodes(since).await;
        let silent = silent.map_err(|it| it.to_string())?;
        if let Some(why) = awaits_kubelets(job, &silent) {
            return Err(why);
        }
        let restarted = kubernetes.restart_network().await;
        restarted.map(|()| silent).map_err(|it| it.to_string())
    }

    /// Reads the machine on the connection that will carry the next request [same-connection].
    async fn read(&self, job: &Job) -> Result<(Seen, Fresh), ReadError> {
        let address = address(&job.machine)
            .ok_or_else(|| ReadError::new(Cause::InvalidAddress, "the machine has no address"))?;
        let credential = credential(self.bundle)
            .map_err(|it| ReadError::new(Cause::BundleUnavailable, it.to_string()))?;
        let connection = self.dialer.connect(address, &credential).await?;
        let (identity, boot_id, at, kind) = tokio::try_join!(
            connection.identity(),
            connection.boot_id(),
            connection.stage(),
            connection.machine_type()
        )?;
        if !is_same(&job.machine, &machine_identity(&identity)) {
            return Err(ReadError::new(
                Cause::NotReady,
                format!("another machine of the cluster answers at {address}"),
            ));
        }
        let mut seen = Seen {
            boot_id: id(boot_id),
            stage: stage(at),
            api_server: self.api_server.clone(),
            ..Seen::default()
        };
        match kind {
            MachineType::Worker => {}
            MachineType::Unknown => seen.etcd = Etcd::Starting,
            MachineType::ControlPlane => {
                let volumes = connection.volumes().await?;
                seen.is_separate = volumes::separate(&volumes).any(|it| it == "ETCD");
                seen.is_init = connection.is_init().await?;
                seen.etcd = etcd_member(&connection).await?;
                seen.is_empty = matches!(connection.is_etcd_empty().await, Ok(true));
            }
        }
        Ok((seen, Fresh::new(connection, self.lock.cloned())))
    }

    /// The snapshot is checked again on its way, because Talos would accept a damaged one, and then block.
    async fn upload(&self, fresh: Fresh) -> Result<(), String> {
        let snapshot = self.snapshot.ok_or("it was not verified")?;
        let (send, mut parts) = mpsc::channel(4);
        let upload = fresh
            .connection
            .upload_snapshot(stream::poll_fn(move |context| parts.poll_recv(context)));
        let read = async {
            snapshot
                .read(Parts(send))
                .await
                .map(drop)
                .map_err(|it| format!("{it:#}"))
        };
        let upload = async { upload.await.map_err(|it| ReadError::from(it).message()) };
        tokio::try_join!(biased; upload, read).map(drop)
    }
}

/// Makes a credential for the machines of a cluster [short-lived-credentials].
pub fn credential(bundle: &SecretsBundle) -> anyhow::Result<Credential> {
    let now = clock::now();
    let ca = bundle.os_ca(now)?;
    Ok(Credential::minted(ca, &mint_client(ca, Role::Admin, now)?)?)
}

struct Parts(mpsc::Sender<Vec<u8>>);

impl Write for Parts {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.0.blocking_send(bytes.to_vec());
        sent.map(|()| bytes.len())
            .map_err(|_| io::Error::other("the machine has ended the upload"))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
