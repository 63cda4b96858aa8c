//! Renders configurations of machines from the objects and secrets of their cluster.

use super::context::Context;
use crate::controller::kit::{Kind, Store, live};
use crate::controller::node::{CheckedSecrets, Managed, ReadError};
use ichor_core::Parsed;
use ichor_core::configuration::{ConfigurationError, Objects, Rendered, Update};
use ichor_core::fleet::{Claim, Fleet, are_contested};
use ichor_core::machines::Facts;
use ichor_core::patches::{Verified, targets};
use ichor_core::target::applies;
use ichor_crds::{TalosCluster, TalosConfigPatch, TalosMachine, TalosStorage};
use ichor_machineconfig::Config;
use kube::ResourceExt;
use std::sync::Arc;

/// The objects and secrets that determine the configurations of the machines of a cluster.
pub struct Sources {
    cluster: TalosCluster,
    patches: Vec<Arc<Parsed<TalosConfigPatch>>>,
    storages: Vec<Arc<Parsed<TalosStorage>>>,
    secrets: Arc<CheckedSecrets>,
    /// Only read if a machine gets a new address.
    machines: Store<TalosMachine>,
}

impl Sources {
    /// Takes the objects from the stores.
    pub async fn stored(context: &Context, cluster: &Managed) -> Result<Self, ReadError> {
        Ok(Self {
            secrets: context.services.machines.visited_secrets(cluster).await?,
            patches: context.patches.all(),
            storages: context.storages.all(),
            cluster: (**cluster.object).clone(),
            machines: context.machines.clone(),
        })
    }

    /// Reads the objects from the API server, because a store may be late [read-live-before-acting]. `None` if the cluster of the machine or its
    /// secrets cannot be used any more.
    pub async fn latest(context: &Context, machine: &TalosMachine) -> anyhow::Result<Option<Self>> {
        let Some(reference) = &machine.spec.cluster_ref else {
            return Ok(None);
        };
        let cluster = context.clusters_live.get_opt(&reference.name).await?;
        let Some(cluster) = cluster.and_then(Parsed::into_complete) else {
            return Ok(None);
        };
        let secrets = match context.services.machines.secrets(&cluster).await {
            Ok(secrets) => Arc::new(secrets),
            Err(ReadError::Machine(_)) => return Ok(None),
            Err(ReadError::Transient(error)) => return Err(error),
        };
        let patches = live::list(&context.patches_live, None, |patch| {
            (patch.spec.cluster_ref == *reference).then(|| Arc::new(patch))
        });
        let patches = patches.await?;
        let storages = live::list(&context.storages_live, None, |storage| {
            (storage.spec.cluster_ref == *reference).then(|| Arc::new(storage))
        });
        Ok(Some(Self {
            cluster,
            patches,
            storages: storages.await?,
            secrets,
            machines: context.machines.clone(),
        }))
    }

    /// Returns the hash of the keys in the secrets bundle.
    pub fn keys(&self) -> String {
        ichor_machineconfig::Keys::of_bundle(&self.secrets).hash()
    }

    /// Whether the cluster is paused.
    pub fn is_paused(&self) -> bool {
        self.cluster.spec.paused == Some(true)
    }

    /// Renders the first configuration of a machine with the versions that the control planes run; `None` if their Kubernetes version is not known
    /// yet.
    pub fn first(&self, machine: &TalosMachine, facts: &Facts) -> Option<Result<Rendered, String>> {
        if let Some(defect) = &self.secrets.defect {
            return Some(Err(defect.to_string()));
        }
        let version = facts.kubernetes_version(&self.cluster).ok()?;
        let mut new = machine.clone();
        new.status.get_or_insert_default().kubernetes_version = Some(version.to_owned());
        let image = facts.install_image(&self.cluster);
        if let (Some(install), Some(image)) = (&mut new.spec.install, image) {
            install.image = Some(image);
        }
        let rendered = self.objects(&new).and_then(|objects| {
            let first = objects.first(&self.secrets);
            let (rendered, added) = first.map_err(|error| error.to_string())?;
            if self.are_contested(machine, &added) {
                self.among_others(|fleet| fleet.check_first(machine, &added))?;
            }
            Ok(rendered)
        });
        Some(rendered)
    }

    /// Renders the configuration of a machine that runs `current`, and compares them.
    pub fn update(&self, machine: &TalosMachine, current: &Config) -> Result<Update, String> {
        let update = self.objects(machine)?.update(current, &self.secrets);
        let mut update = update.map_err(|error| error.to_string())?;
        if self.are_contested(machine, &update.added) {
            update.shared = self.among_others(|fleet| fleet.shared(machine, &update.added))?;
        }
        Ok(update)
    }

    /// Returns the record that a machine runs this configuration, which was rendered from these sources.
    pub fn verified(&self, machine: &TalosMachine, rendered: &Rendered) -> Verified {
        let patches = self.patches.iter().map(|patch| &***patch);
        let patches = patches.filter(|patch| targets(patch, machine));
        Verified::new(rendered.hash(), patches)
    }

    fn are_contested(&self, machine: &TalosMachine, added: &[Claim]) -> bool {
        are_contested(machine, added, &self.patches.iter().map(|it| &***it))
    }

    fn among_others<T>(
        &self,
        check: impl FnOnce(&Fleet<'_>) -> Result<T, ConfigurationError>,
    ) -> Result<T, String> {
        let machines = self.machines.all();
        let machines = machines.iter().map(|it| &***it);
        let patches = self.patches.iter().map(|it| &***it);
        let storages = self.storages.iter().map(|it| &***it);
        let checked = check(&Fleet::new(&self.cluster, machines, patches, storages));
        checked.map_err(|error| error.to_string())
    }

    fn objects(&self, machine: &TalosMachine) -> Result<Objects, String> {
        Ok(Objects {
            machine: machine.clone(),
            cluster: self.cluster.clone(),
            patches: applied(&self.patches, |patch| {
                applies(&patch.spec.cluster_ref, patch.spec.target.as_ref(), machine)
            })?,
            storages: applied(&self.storages, |storage| {
                let target = storage.spec.target.as_ref();
                applies(&storage.spec.cluster_ref, target, machine)
            })?,
        })
    }
}

/// Returns the objects that apply to a machine, by name, so that they always give the same configuration. Fails if one of them cannot be decoded,
/// because its content is not known.
fn applied<K: Kind>(all: &[Arc<Parsed<K>>], is_for: impl Fn(&K) -> bool) -> Result<Vec<K>, String> {
    let mut all: Vec<_> = all.iter().filter(|object| is_for(object)).collect();
    all.sort_by_key(|object| object.name_any());
    let read = all.into_iter().map(|object| {
        let text = || format!("the configuration is incomplete{}", object.note());
        let complete = object.is_complete().then(|| (***object).clone());
        complete.ok_or_else(text)
    });
    read.collect()
}
