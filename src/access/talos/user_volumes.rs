//! Reads the state of the user volumes on running machines.
//!
//! Also provides the read-only connection to a machine, which verifies the machine's identity.

use super::description::machine_identity;
use super::etcd::address;
use super::failure::ReadError;
use super::machines::{Machine, Machines};
use super::volumes::disk_of;
use crate::access::clusters::Managed;
use ichor_certs::Role;
use ichor_core::common::text::remote;
use ichor_core::config::configuration::VolumeTrial;
use ichor_core::machines::is_same;
use ichor_core::machines::storages::Volume;
use ichor_core::talos::calls::{Answer, Cause};
use ichor_core::talos::tpm;
use ichor_core::talos::volumes::{VolumeStatus, Volumes, is_disk_gone};
use ichor_crds::TalosMachine;
use ichor_talos::{Connection, TalosError};
use std::collections::HashMap;
use std::time::Duration;

/// The prefix that Talos adds to the name of a user volume.
const USER_VOLUME_PREFIX: &str = "u-";

/// Time after which Talos takes back the volumes of a try. Their partitions stay.
const VOLUME_TRY: Duration = Duration::from_secs(15);
const VOLUME_POLL: Duration = Duration::from_millis(500);

impl Machine {
    /// Checks the volumes that the machine's configuration declares, and returns those that do not
    /// work. Returns [`Volumes::Unreadable`] if a read from Talos fails.
    pub(crate) async fn declared_volumes(&self) -> Volumes {
        declared_volumes(&self.connection).await
    }

    /// Lets Talos try new TPM volumes, and waits until it has taken them back [test-tpm-volumes-by-boot]. The
    /// error says why the machine must not boot with them.
    pub(crate) async fn try_volumes(&self, trial: &VolumeTrial) -> Result<(), String> {
        let running_hash = async || Some(self.current_configuration().await.ok()??.0);
        let before = running_hash()
            .await
            .ok_or("its configuration cannot be read")?;
        match self.try_out(&trial.configuration, VOLUME_TRY).await.answer {
            Answer::NotCarriedOut { why, .. } => return Err(why),
            Answer::Accepted | Answer::Unknown => {}
        }
        let mut verdict = None;
        // The end of the try must be seen even after a verdict, because staging would cancel its rollback.
        let watch = async {
            tokio::time::sleep(VOLUME_TRY / 3).await;
            loop {
                tokio::time::sleep(VOLUME_POLL).await;
                let volumes = self.declared_volumes().await;
                match running_hash().await {
                    Some(hash) if hash == before => return,
                    Some(_) => verdict = tpm::verdict(&trial.volumes, &volumes).or(verdict.take()),
                    None => {}
                }
            }
        };
        tokio::time::timeout(3 * VOLUME_TRY, Box::pin(watch))
            .await
            .map_err(|_| "Talos has not ended the try of its new TPM volumes")?;
        verdict
            .unwrap_or_else(|| Err("the try of its new TPM volumes has shown no result".to_owned()))
    }
}

/// Does the same as [`Machine::declared_volumes`] on any connection.
pub(super) async fn declared_volumes(connection: &Connection) -> Volumes {
    let Ok((volumes, discovered)) =
        tokio::try_join!(connection.volumes(), connection.discovered_volumes())
    else {
        return Volumes::Unreadable;
    };
    let is_blank = |location: &str| {
        let device = location.strip_prefix("/dev/");
        location.is_empty()
            || discovered
                .iter()
                .any(|found| Some(&*found.device) == device && found.content.is_empty())
    };
    let statuses = volumes.iter().map(|volume| VolumeStatus {
        id: &volume.name,
        phase: volume.phase,
        failure: volume.failure,
        disk: disk_of(volume),
        is_blank: is_blank(&volume.location),
        has_tpm_key: volume.has_tpm_key,
        awaits_tpm: volume.awaits_tpm,
    });
    let devices: Vec<String> = discovered
        .iter()
        .map(|found| found.device.clone())
        .collect();
    Volumes::of(statuses, &devices)
}

impl Machines {
    /// Connects to a machine of a cluster with a read-only certificate, and verifies the machine's
    /// identity.
    pub(super) async fn connect_read_only(
        &self,
        cluster: &Managed,
        machine: &TalosMachine,
    ) -> Result<Connection, ReadError> {
        let address = address(machine)
            .ok_or_else(|| ReadError::new(Cause::InvalidAddress, "its address is not known"))?;
        let credential = self
            .clusters
            .credential(cluster, address, Role::Reader)
            .map_err(|error| ReadError::credential(Cause::BundleUnavailable, error))?;
        let connection = self.dialer.connect(address, &credential).await?;
        if !is_same(machine, &machine_identity(&connection.identity().await?)) {
            let text = "another machine responds at its address";
            return Err(ReadError::new(Cause::NotReady, text));
        }
        Ok(connection)
    }

    /// Reads the user volumes of a machine in a cluster.
    pub async fn user_volumes(
        &self,
        cluster: &Managed,
        machine: &TalosMachine,
    ) -> Result<Vec<Volume>, ReadError> {
        let connection = self.connect_read_only(cluster, machine).await?;
        let (volumes, devices) = volumes_and_devices(&connection).await?;
        let has_unexplained_failure = volumes
            .iter()
            .any(|volume| volume.phase == "failed" && volume.failure.is_none());
        let errors = if has_unexplained_failure {
            connection.volume_errors().await?
        } else {
            HashMap::new()
        };
        let volumes = volumes.into_iter().filter_map(|volume| {
            // `remote` sanitizes the error text, which comes from the machine.
            let sanitized_error = || errors.get(&volume.name).map(|text| remote(text));
            Some(Volume {
                name: volume.name.strip_prefix(USER_VOLUME_PREFIX)?.to_owned(),
                phase: volume.phase,
                is_disk_gone: is_disk_gone(disk_of(&volume), &devices),
                failure: volume.failure.map(str::to_owned).or_else(sanitized_error),
                location: volume.location,
                size: volume.size,
            })
        });
        Ok(volumes.collect())
    }
}

/// Reads all volumes of a machine, and the names of the block devices that exist now.
async fn volumes_and_devices(
    connection: &Connection,
) -> Result<(Vec<ichor_talos::Volume>, Vec<String>), TalosError> {
    let (volumes, discovered) =
        tokio::try_join!(connection.volumes(), connection.discovered_volumes())?;
    let devices = discovered.into_iter().map(|found| found.device).collect();
    Ok((volumes, devices))
}
