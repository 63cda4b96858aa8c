//! Reads what several machines of a cluster run, and makes sure that they have the keys of a secrets bundle [a-way-out].

use super::error::ConfigError;
use super::node::read_current;
use super::objects::add_first_versions;
use super::preview::ClusterObjects;
use futures::{StreamExt as _, stream};
use ichor_core::common::version::is_older;
use ichor_core::config::configuration::Objects;
use ichor_crds::{MachineRole, TalosMachine};
use ichor_machineconfig::{Config, Keys, Secrets, kubernetes_version, without_variant};
use ichor_talos::{Credential, Dialer};
use kube::ResourceExt as _;

/// Maximum number of machines that are read at once.
const AT_ONCE: usize = 32;

/// A machine does not have the keys of the bundle. The text contains none.
#[derive(Debug, thiserror::Error)]
#[error(
    "machine {machine} has other keys than the secrets bundle ({what}), so nothing was written"
)]
pub struct OtherKeys {
    machine: String,
    what: String,
}

/// The configurations that machines run, or why they were not read. There is no `Debug`.
pub struct Answers(Vec<(TalosMachine, Result<Config, ConfigError>)>);

impl Answers {
    /// Reads the machines. A file from the bundle would lock out one that has other keys.
    pub async fn read(
        machines: &[&TalosMachine],
        credential: &Credential,
        secrets: &Secrets,
        dialer: &Dialer,
    ) -> Result<Self, OtherKeys> {
        let reads = machines.iter().map(|&machine| async move {
            (
                machine.clone(),
                Box::pin(read_current(machine, credential, dialer)).await,
            )
        });
        let answers: Vec<_> = stream::iter(reads).buffered(AT_ONCE).collect().await;
        let in_bundle = Keys::of_bundle(secrets);
        for (machine, answer) in &answers {
            let what = match answer {
                Ok(config) => Keys::of_config(config).replaced_in(&in_bundle).join(", "),
                Err(ConfigError::OtherCa(text)) => text.clone(),
                Err(_) => continue,
            };
            if !what.is_empty() {
                let machine = machine.label();
                return Err(OtherKeys { machine, what });
            }
        }
        Ok(Self(answers))
    }

    /// Returns what a machine runs, or why that is not known.
    pub fn of(&self, machine: &TalosMachine) -> Result<&Config, String> {
        let found = self
            .0
            .iter()
            .find(|(it, _)| it.name_any() == machine.name_any());
        let (_, answer) = found.ok_or("it was not asked")?;
        answer.as_ref().map_err(ToString::to_string)
    }

    /// Returns the machines that have answered, with their configurations.
    pub fn all(&self) -> impl Iterator<Item = (&TalosMachine, &Config)> {
        self.0
            .iter()
            .filter_map(|(machine, answer)| Some((machine, answer.as_ref().ok()?)))
    }

    /// Returns the objects of a machine. Unless it has a version of its own, it gets the lowest one of the control planes.
    pub fn objects(&self, cluster: &ClusterObjects, machine: &TalosMachine) -> Objects {
        let mut objects = cluster.objects(machine);
        let status = machine.status.as_ref();
        if self.of(machine).is_ok() || status.is_some_and(|it| it.kubernetes_version.is_some()) {
            return objects;
        }
        add_first_versions(&mut objects.machine, &cluster.cluster, &cluster.machines);
        let control_planes = self
            .all()
            .filter(|(it, _)| it.spec.role == Some(MachineRole::ControlPlane));
        let versions = control_planes.filter_map(|(_, config)| kubernetes_version(config));
        let lowest = versions.reduce(|one, other| if is_older(other, one) { other } else { one });
        if let Some(version) = lowest {
            objects
                .machine
                .status
                .get_or_insert_default()
                .kubernetes_version = Some(without_variant(version).to_owned());
        }
        objects
    }
}
