//! Reads how far a machine is on its way into its cluster, and bootstraps etcd.

use super::database::database;
use super::description::machine_identity;
use super::failure::{ReadError, answer};
use super::machines::{Machine, Machines};
use super::maintenance::Probe;
use crate::access::clusters::Managed;
use ichor_certs::Role;
use ichor_core::Recorded;
use ichor_core::cluster::access::lacks_rbac;
use ichor_core::cluster::database::quota;
use ichor_core::common::text::field;
use ichor_core::config::configuration::{hash, kubernetes_version};
use ichor_core::config::encryption;
use ichor_core::config::install_settings::InstallSettings;
use ichor_core::config::risks::cluster_settings;
use ichor_core::config::volumes::declares_volumes;
use ichor_core::machines::{
    ControlPlaneSettings, Discovered, RunningConfiguration, Trace, control_plane_keys,
    first_settings_record, is_same,
};
use ichor_core::talos::calls::Answer;
use ichor_core::talos::health::Etcd;
use ichor_core::talos::hosted;
use ichor_crds::{EtcdDatabase, NodeAddress, TalosMachine};
use ichor_machineconfig::{Config, network};
use ichor_talos::{Connection, EtcdStatus, Kind, MembershipPhase, TalosError};
use std::net::IpAddr;

/// Maximum number of virtual IP addresses in a status.
const VIPS_MAX: usize = 8;

impl Machine {
    /// Reads the configuration that the machine runs. It is not parsed if it is the one that is `known`.
    pub async fn configuration(
        &self,
        known: Option<RunningConfiguration>,
    ) -> Result<Option<RunningConfiguration>, ReadError> {
        let read = self.connection.versioned_configuration().await?;
        Ok(read.map(|(text, version)| RunningConfiguration {
            version,
            ..configuration(&text, known)
        }))
    }

    /// Reads the control planes that the machine has discovered in its cluster. It lists itself, too.
    pub(crate) async fn discovered(&self) -> Result<Vec<Discovered>, ReadError> {
        let all = self.connection.cluster_members().await?.into_iter();
        let all = all.filter(|member| member.control_plane);
        let all = all.map(|member| Discovered {
            hostname: member.hostname,
            addresses: member.addresses.into_iter().map(Into::into).collect(),
        });
        Ok(all.collect())
    }

    /// Whether the data directory of etcd has files or cannot be read.
    pub(crate) async fn may_have_etcd_data(&self) -> bool {
        !matches!(Box::pin(self.connection.is_etcd_empty()).await, Ok(true))
    }

    /// Reads the machine's member of etcd, and its database if it answers.
    pub(super) async fn etcd_member(&self) -> Result<(Etcd, Option<Box<EtcdDatabase>>), ReadError> {
        let (etcd, status) = Box::pin(member_with_status(&self.connection)).await?;
        Ok((etcd, status.map(|it| Box::new(database(&it)))))
    }
}

impl Machines {
    /// Sends the Bootstrap on the connection on which the machine was read [same-connection].
    pub async fn bootstrap(&self, order: Recorded<Machine>) -> Answer {
        let connection = order.into_order().connection;
        tracing::info!(address = %connection.address(), "sending the Bootstrap");
        answer(connection.bootstrap().await, "the Bootstrap")
    }

    /// Finds out whether a control plane of a cluster has etcd.
    pub async fn trace(&self, cluster: &Managed, machine: &TalosMachine) -> Trace {
        let address = machine.dial_endpoint().map(str::parse::<NodeAddress>);
        let Some(Ok(address)) = address else {
            return Trace::Unknown;
        };
        let address = address.ip();
        match Box::pin(self.trace_at(cluster, machine, address)).await {
            Ok(trace) => trace,
            Err(error) if error.kind() == Kind::Maintenance => match self.probe(address).await {
                Probe::Maintenance(seen) if is_same(machine, &seen.identity) => Trace::Maintenance,
                _ => Trace::Unknown,
            },
            Err(_) => Trace::Unknown,
        }
    }

    async fn trace_at(
        &self,
        cluster: &Managed,
        machine: &TalosMachine,
        address: IpAddr,
    ) -> Result<Trace, TalosError> {
        let Ok(credential) = self.clusters.credential(cluster, address, Role::Reader) else {
            return Ok(Trace::Unknown);
        };
        let connection = self.dialer.connect(address, &credential).await?;
        let identity = machine_identity(&connection.identity().await?);
        if !is_same(machine, &identity) {
            return Ok(Trace::Unknown);
        }
        Ok(match member(&connection).await? {
            Etcd::Absent if matches!(connection.is_etcd_empty().await, Ok(true)) => Trace::Idle,
            // While the machine starts, the volume with the data may not be mounted yet.
            Etcd::Absent | Etcd::Starting | Etcd::Stopped | Etcd::NotRead => Trace::Data,
            Etcd::Learner | Etcd::Unhealthy | Etcd::Member => Trace::Etcd,
        })
    }

    /// Whether the Kubernetes API of a cluster answers. It starts only with etcd, and may fail while etcd has no quorum.
    pub async fn kubernetes_answers(&self, cluster: &Managed) -> bool {
        match self.kubernetes.nodes(cluster) {
            Ok(nodes) => nodes.answers().await,
            Err(_) => false,
        }
    }
}

pub(super) fn configuration(
    text: &str,
    known: Option<RunningConfiguration>,
) -> RunningConfiguration {
    let hash = hash(text);
    if let Some(known) = known.filter(|known| known.hash == hash) {
        return known;
    }
    let config = Config::parse(text).ok();
    let version = config.as_ref().and_then(kubernetes_version);
    let mut install = InstallSettings::of(text).unwrap_or_default();
    install.image = install.image.and_then(|image| field(&image, 512));
    let keys = config.as_ref().and_then(control_plane_keys);
    let of_control_plane = config.as_ref().filter(|_| keys.is_some());
    RunningConfiguration {
        hash,
        version: 0,
        kubernetes_version: version.and_then(|version| field(version, 64)),
        install: Box::new(install),
        control_plane: of_control_plane.map(|it| Box::new(control_plane_settings(it))),
        settings: config
            .as_ref()
            .map(|it| Box::new(first_settings_record(it))),
        lacks_rbac: config.as_ref().is_some_and(lacks_rbac),
        has_volumes: config.as_ref().is_some_and(declares_volumes),
        hosted: config.as_ref().and_then(hosted::declared),
        keys: keys.map(String::into_boxed_str),
    }
}

fn control_plane_settings(config: &Config) -> ControlPlaneSettings {
    let vips = network::virtual_addresses(config)
        .into_iter()
        .take(VIPS_MAX);
    ControlPlaneSettings {
        cluster_settings: cluster_settings(config),
        encryption: encryption::report(config),
        virtual_addresses: vips.map(|it| it.to_string()).collect(),
        api_server_port: network::api_server_port(config),
        etcd_quota: quota(config),
    }
}

pub async fn member(connection: &Connection) -> Result<Etcd, TalosError> {
    Ok(member_with_status(connection).await?.0)
}

async fn member_with_status(
    connection: &Connection,
) -> Result<(Etcd, Option<EtcdStatus>), TalosError> {
    let (services, local) =
        tokio::try_join!(connection.services(), connection.etcd_local_member_id())?;
    let runs = |id: &str| services.iter().any(|service| service.id == id);
    if !runs("etcd") {
        let phase = connection
            .etcd_membership()
            .await?
            .map(|membership| membership.phase);
        let etcd = match phase {
            // It was a member a moment ago.
            _ if local.is_some() => Etcd::Unhealthy,
            Some(MembershipPhase::Member | MembershipPhase::Leaving) => Etcd::Stopped,
            Some(MembershipPhase::Learner) => Etcd::Learner,
            Some(MembershipPhase::Joining) | None if may_start_etcd(runs) => Etcd::Absent,
            Some(MembershipPhase::Joining | MembershipPhase::Preparing) | None => Etcd::Starting,
        };
        return Ok((etcd, None));
    }
    match connection.etcd_status().await {
        Ok(status) if status.learner => Ok((Etcd::Learner, None)),
        Ok(status) if status.is_healthy() => Ok((Etcd::Member, Some(status))),
        Err(error) if error.kind() == Kind::LeaseLost => Err(error),
        answer => Ok((Etcd::Unhealthy, answer.ok())),
    }
}

/// Talos accepts a Bootstrap as soon as its container runtime is up. Only a running trustd proves that the etcd volume is mounted [talos-etcd].
fn may_start_etcd(runs: impl Fn(&str) -> bool) -> bool {
    runs("cri") && runs("trustd")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn etcd_is_not_reported_absent_until_its_volume_is_mounted() {
        for (running, want) in [("cri", false), ("trustd", false), ("cri trustd", true)] {
            assert_eq!(may_start_etcd(|id| running.contains(id)), want, "{running}");
        }
    }

    /// A configuration may have 80,000 lines, and each machine is read every two minutes.
    #[test]
    fn only_a_changed_configuration_is_parsed() {
        let text = "machine: {kubelet: {image: \"ghcr.io/siderolabs/kubelet:v1.36.1\"}}";
        let known = |text: &str| {
            Some(RunningConfiguration {
                hash: hash(text),
                kubernetes_version: Some("known".to_owned()),
                ..RunningConfiguration::default()
            })
        };
        for (what, known, want) in [
            ("the first reading", None, "v1.36.1"),
            ("unchanged", known(text), "known"),
            ("changed", known("machine: {}"), "v1.36.1"),
        ] {
            let read = configuration(text, known);
            assert_eq!(read.hash, hash(text), "{what}");
            assert_eq!(read.kubernetes_version.as_deref(), Some(want), "{what}");
        }
    }
}
