//! Reads and changes machines for a restore of etcd.
//!
//! Nothing here needs Ichor's own API server, so the controller and the command line both use this
//! module.

use super::description::{id, machine_identity, stage};
use super::etcd::address;
use super::{Fresh, Machines, ReadError, contact, etcd_member, volumes};
use crate::access::store::Packed;
use crate::access::{AccessRefused, Managed, Nodes};
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use futures::stream;
use ichor_certs::bundle::SecretsBundle;
use ichor_certs::mint::{Role, mint_client};
use ichor_core::backup::Owner;
use ichor_core::common::text::remote;
use ichor_core::machines::is_same;
use ichor_core::operations::steps::{Contact, EtcdData, EtcdHost, RestoreAction, StepError};
use ichor_core::talos::calls::Cause;
use ichor_core::talos::health::Etcd;
use ichor_crds::TalosMachine;
use ichor_machineconfig::Secrets;
use ichor_talos::{Connection, Credential, Dialer, MachineType};
use std::io::{self, Write};
use tokio::sync::mpsc;

/// Returns the facts by which a snapshot is verified to belong to the cluster with these secrets.
pub fn owner(bundle: &SecretsBundle, secrets: &Secrets) -> anyhow::Result<Owner> {
    Ok(Owner {
        cluster_id: bundle.cluster_id().to_owned(),
        ca: bundle.kubernetes_ca(clock::now())?.trusted_pem(),
        key_hashes: secrets.encryption().value_hashes(),
        key_digests: secrets.encryption().key_digests(),
        resources: secrets.encryption().resources(),
    })
}

impl Machines {
    /// Reads a machine of a managed cluster for a restore. With a disruption `lock`, all calls end
    /// before the lock expires.
    pub async fn etcd_host(
        &self,
        cluster: &Managed,
        machine: &TalosMachine,
        lock: Option<&Fence>,
    ) -> Result<Contact<(EtcdHost, Fresh)>, StepError> {
        etcd_host(&self.dialer_within(lock), &cluster.bundle, machine, lock).await
    }
}

/// Reads a machine on the connection that will carry the next call [same-connection].
pub async fn etcd_host(
    dialer: &Dialer,
    bundle: &SecretsBundle,
    machine: &TalosMachine,
    lock: Option<&Fence>,
) -> Result<Contact<(EtcdHost, Fresh)>, StepError> {
    let read = async {
        let address = address(machine)
            .ok_or_else(|| ReadError::new(Cause::InvalidAddress, "the machine has no address"))?;
        let credential = credential(bundle)
            .map_err(|error| ReadError::new(Cause::BundleUnavailable, error.to_string()))?;
        let connection = dialer.connect(address, &credential).await?;
        let host = read_host(&connection, machine).await?;
        Ok((host, Fresh::new(connection, lock.cloned())))
    };
    contact(Box::pin(read).await)
}

/// Verifies the identity of the machine, and reads the state of its etcd.
async fn read_host(connection: &Connection, machine: &TalosMachine) -> Result<EtcdHost, ReadError> {
    let (identity, boot_id, reported_stage, machine_type) = tokio::try_join!(
        connection.identity(),
        connection.boot_id(),
        connection.stage(),
        connection.machine_type()
    )?;
    if !is_same(machine, &machine_identity(&identity)) {
        let text = format!(
            "another machine of the cluster responds at {}",
            connection.address()
        );
        return Err(ReadError::new(Cause::NotReady, text));
    }
    let without_etcd = EtcdHost {
        boot_id: id(boot_id),
        stage: stage(reported_stage),
        etcd: EtcdData::Worker,
        recovery_error: None,
        has_etcd_partition: false,
        is_init: false,
    };
    match machine_type {
        MachineType::Worker => Ok(without_etcd),
        MachineType::Unknown => Err(ReadError::new(Cause::NotReady, "the machine is starting")),
        MachineType::ControlPlane => Ok(EtcdHost {
            has_etcd_partition: volumes::separate(&connection.volumes().await?)
                .any(|label| label == "ETCD"),
            is_init: connection.is_init().await?,
            recovery_error: connection
                .etcd_membership()
                .await?
                .and_then(|it| Some(remote(&it.recovery_error?))),
            etcd: etcd_data(connection).await?,
            ..without_etcd
        }),
    }
}

async fn etcd_data(connection: &Connection) -> Result<EtcdData, ReadError> {
    Ok(match etcd_member(connection).await? {
        Etcd::Absent => match connection.is_etcd_empty().await {
            Ok(true) => EtcdData::Blank,
            Ok(false) => EtcdData::NotVoting,
            Err(_) => EtcdData::Unlisted,
        },
        Etcd::Learner | Etcd::Stopped | Etcd::Unhealthy => EtcdData::NotVoting,
        Etcd::Starting | Etcd::NotRead => EtcdData::Starting,
        Etcd::Member => EtcdData::Voting,
    })
}

/// Carries out the actions of a restore that are safe to repeat. They are not recorded in the
/// status first.
pub struct Restorer<'a> {
    /// The verified copy of the snapshot, for an upload.
    pub snapshot: Option<&'a Packed>,
    /// The Kubernetes API of the cluster.
    pub kubernetes: Result<Nodes, AccessRefused>,
}

impl Restorer<'_> {
    /// Carries out an action. The error says why it has failed.
    pub async fn carry_out(&self, action: RestoreAction<Fresh>) -> Result<(), String> {
        let kubernetes = self.kubernetes.as_ref().map_err(ToString::to_string);
        match action {
            RestoreAction::Upload(fresh, _) => Box::pin(self.upload(fresh)).await,
            RestoreAction::Mark => kubernetes?
                .mark_restore()
                .await
                .map_err(|refused| refused.to_string()),
            RestoreAction::RestartKubelet(fresh) => {
                let restarted = fresh.connection.restart_kubelet().await;
                restarted.map_err(|error| ReadError::from(error).message())
            }
            RestoreAction::RestartNetwork => kubernetes?
                .restart_network()
                .await
                .map_err(|refused| refused.to_string()),
        }
    }

    /// Uploads the snapshot to a control plane. The snapshot is verified again during the upload,
    /// because Talos would accept a damaged snapshot and then hang.
    async fn upload(&self, fresh: Fresh) -> Result<(), String> {
        let snapshot = self.snapshot.ok_or("it was not verified")?;
        let (sender, mut parts) = mpsc::channel(4);
        let upload = fresh
            .connection
            .upload_snapshot(stream::poll_fn(move |context| parts.poll_recv(context)));
        let read = async {
            snapshot
                .read(ChannelWriter(sender))
                .await
                .map(drop)
                .map_err(|error| format!("{error:#}"))
        };
        let upload = async {
            upload
                .await
                .map_err(|error| ReadError::from(error).message())
        };
        tokio::try_join!(biased; upload, read).map(drop)
    }
}

/// Creates a short-lived administrator's credential for the Talos API of a cluster's machines
/// [short-lived-credentials].
pub fn credential(bundle: &SecretsBundle) -> anyhow::Result<Credential> {
    let now = clock::now();
    let ca = bundle.os_ca(now)?;
    Ok(Credential::minted(ca, &mint_client(ca, Role::Admin, now)?)?)
}

/// A blocking writer that sends each write to a channel.
struct ChannelWriter(mpsc::Sender<Vec<u8>>);

impl Write for ChannelWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.0.blocking_send(bytes.to_vec());
        sent.map(|()| bytes.len())
            .map_err(|_| io::Error::other("the machine has ended the upload"))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
