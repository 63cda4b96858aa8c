//! Reads the configurations that the machines of a cluster run, and checks that their keys match a
//! secrets bundle [a-way-out].

use super::error::ConfigError;
use super::node::read_current;
use super::objects::complete_for_first_render;
use super::preview::ClusterObjects;
use futures::{StreamExt as _, stream};
use ichor_core::MachineExt as _;
use ichor_core::common::version::is_older;
use ichor_core::config::configuration::Objects;
use ichor_crds::{MachineRole, TalosMachine};
use ichor_machineconfig::{Config, Keys, Secrets, kubernetes_version, without_variant};
use ichor_talos::{Credential, Dialer};
use kube::ResourceExt as _;

/// Maximum number of machines that are read at once.
const AT_ONCE: usize = 32;

/// A machine has keys that differ from the secrets bundle. The message contains no key.
#[derive(Debug, thiserror::Error)]
#[error(
    "machine {machine} has other keys than the secrets bundle ({what}), so nothing was written"
)]
pub struct OtherKeys {
    machine: String,
    what: String,
}

/// The configuration that each machine runs, or why it could not be read. The type does not
/// implement `Debug`, because configurations contain keys.
pub struct RunningConfigs(Vec<(TalosMachine, Result<Config, ConfigError>)>);

impl RunningConfigs {
    /// Reads the configurations of the machines. Fails if a machine has other keys than `secrets`,
    /// because a configuration generated from that bundle would lock the machine out.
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
        let results: Vec<_> = stream::iter(reads).buffered(AT_ONCE).collect().await;
        let in_bundle = Keys::of_bundle(secrets);
        for (machine, result) in &results {
            let what = match result {
                Ok(config) => Keys::of_config(config).replaced_in(&in_bundle).join(", "),
                Err(ConfigError::OtherCa(text)) => text.clone(),
                Err(_) => continue,
            };
            if !what.is_empty() {
                let machine = machine.label();
                return Err(OtherKeys { machine, what });
            }
        }
        Ok(Self(results))
    }

    /// Returns the configuration that a machine runs, or why it is not known.
    pub fn config_of(&self, machine: &TalosMachine) -> Result<&Config, String> {
        let found = self
            .0
            .iter()
            .find(|(asked, _)| asked.name_any() == machine.name_any());
        let (_, result) = found.ok_or("it was not asked")?;
        result.as_ref().map_err(ToString::to_string)
    }

    /// Returns the machines that have responded, with their configurations.
    pub fn responding(&self) -> impl Iterator<Item = (&TalosMachine, &Config)> {
        self.0
            .iter()
            .filter_map(|(machine, result)| Some((machine, result.as_ref().ok()?)))
    }

    /// Returns the objects from which a machine's configuration is rendered. If the machine was not
    /// read and its status has no Kubernetes version, it gets the lowest version that the control
    /// planes run. An unread control plane never gets an older version than a worker runs, because
    /// the objects may be outdated, and no kubelet is newer than its API server.
    pub fn objects_to_render(&self, cluster: &ClusterObjects, machine: &TalosMachine) -> Objects {
        let mut objects = cluster.objects(machine);
        if self.config_of(machine).is_ok() {
            return objects;
        }
        let mut version = machine.kubernetes_version().map(str::to_owned);
        if version.is_none() {
            complete_for_first_render(&mut objects, &cluster.machines);
            let of_control_planes = self.kubernetes_versions(MachineRole::ControlPlane);
            let lowest = of_control_planes
                .reduce(|one, other| if is_older(other, one) { other } else { one });
            version = lowest
                .or(objects.machine.kubernetes_version())
                .map(str::to_owned);
        }
        let mut version =
            version.unwrap_or_else(|| cluster.cluster.spec.kubernetes_version.clone());
        if machine.is_control_plane() {
            for of_worker in self.kubernetes_versions(MachineRole::Worker) {
                if is_older(&version, of_worker) {
                    of_worker.clone_into(&mut version);
                }
            }
        }
        objects
            .machine
            .status
            .get_or_insert_default()
            .kubernetes_version = Some(version);
        objects
    }

    /// Returns the versions of the kubelets on the responding machines with this role.
    fn kubernetes_versions(&self, role: MachineRole) -> impl Iterator<Item = &str> {
        self.responding()
            .filter(move |(machine, _)| machine.spec.role == Some(role))
            .filter_map(|(_, config)| kubernetes_version(config))
            .map(without_variant)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_lost_control_plane_is_not_older_than_the_kubelets_of_its_workers() {
        let machine = |role: &str| -> TalosMachine {
            let spec = json!({"approval": "Approved", "identity": {"uuid": role}, "role": role});
            serde_json::from_value(json!({"metadata": {"name": role}, "spec": spec}))
                .expect("a machine")
        };
        let spec = json!({
            "endpoint": "https://10.5.0.2:6443", "talosVersion": "v1.13.5", "kubernetesVersion": "v1.34.1",
            "secretsBundleRef": {"name": "prod"}, "kubernetesAccess": "bundle",
        });
        let cluster = ClusterObjects {
            cluster: serde_json::from_value(json!({"metadata": {}, "spec": spec}))
                .expect("a cluster"),
            machines: vec![machine("controlplane"), machine("worker")],
            patches: Vec::new(),
            storages: Vec::new(),
        };
        for (of_worker, want) in [("v1.35.0", "v1.35.0"), ("v1.33.2", "v1.34.1")] {
            let text = format!(
                "machine: {{kubelet: {{image: 'ghcr.io/siderolabs/kubelet:{of_worker}'}}}}"
            );
            let config = Config::parse(&text).expect("a configuration");
            let running = RunningConfigs(vec![(machine("worker"), Ok(config))]);
            let objects = running.objects_to_render(&cluster, &cluster.machines[0]);
            assert_eq!(objects.machine.kubernetes_version(), Some(want));
        }
    }
}
