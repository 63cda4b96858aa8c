//! Renders the configurations of machines from their sources: the TalosCluster, its
//! TalosConfigPatches and TalosStorages, and its secrets bundle.

use super::commits::{Commits, revision};
use super::services::Services;
use crate::access::{CheckedSecrets, Managed, ReadError};
use crate::controller::patches::read_secret;
use crate::kit::{Kind, Manager, Store, live};
use ichor_core::Parsed;
use ichor_core::config::configuration::{ConfigurationError, Objects, Rendered, Update};
use ichor_core::config::fleet::{Claim, Fleet, may_conflict};
use ichor_core::config::target::applies;
use ichor_core::config::{content, encryption};
use ichor_core::git::restored::Revision;
use ichor_core::last_change::{Content, unproven_content};
use ichor_core::machines::FirstRender;
use ichor_core::machines::patches::checked::Among;
use ichor_core::machines::{Facts, Stored};
use ichor_crds::{TalosCluster, TalosConfigPatch, TalosMachine, TalosStorage};
use ichor_machineconfig::{Config, Secrets};
use k8s_openapi::api::core::v1::{Namespace, Secret};
use kube::{Api, ResourceExt};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Reads the [`Sources`] of a cluster, from the caches or from the API server.
pub struct SourceReader {
    services: Arc<Services>,
    machines: Store<TalosMachine>,
    /// The cache of TalosConfigPatches.
    pub patches: Store<TalosConfigPatch>,
    /// The cache of TalosStorages.
    pub storages: Store<TalosStorage>,
    clusters_live: Api<Parsed<TalosCluster>>,
    patches_live: Api<Parsed<TalosConfigPatch>>,
    storages_live: Api<Parsed<TalosStorage>>,
    secrets: Api<Secret>,
}

/// The objects and secrets that determine the configurations of the machines of a cluster.
pub struct Sources {
    cluster: TalosCluster,
    patches: Vec<Arc<Parsed<TalosConfigPatch>>>,
    storages: Vec<Arc<Parsed<TalosStorage>>>,
    secrets: Arc<CheckedSecrets>,
    /// Reads the Secrets that hold the texts of patches. They are read again for each render.
    patch_secrets: Api<Secret>,
    commits: Arc<Commits>,
    /// The other machines. They are only needed when a machine gets a new address or host name.
    machines: Store<TalosMachine>,
}

impl SourceReader {
    /// Creates a reader with the clients and stores of `manager`.
    pub fn new(manager: &mut Manager, services: &Arc<Services>) -> Self {
        Self {
            services: Arc::clone(services),
            machines: manager.store(),
            patches: manager.store(),
            storages: manager.store(),
            clusters_live: manager.api(),
            patches_live: manager.api(),
            storages_live: manager.api(),
            secrets: manager.api(),
        }
    }

    /// Returns the sources of a cluster from the caches, which may be some seconds old.
    pub async fn read_cached(&self, cluster: &Managed) -> Result<Sources, ReadError> {
        Ok(Sources {
            secrets: self.services.machines.visited_secrets(cluster).await?,
            patches: self.patches.all(),
            storages: self.storages.all(),
            cluster: (**cluster.object).clone(),
            patch_secrets: self.secrets.clone(),
            commits: Arc::clone(&self.services.commits),
            machines: self.machines.clone(),
        })
    }

    /// Reads the sources of a machine's cluster from the API server, because the caches may be
    /// stale [read-live-before-acting]. Returns `None` if the cluster or its secrets can no longer
    /// be used, or if Ichor's namespace is being deleted.
    pub async fn read_live(&self, machine: &TalosMachine) -> anyhow::Result<Option<Sources>> {
        let Some(reference) = &machine.spec.cluster_ref else {
            return Ok(None);
        };
        let cluster = self.clusters_live.get_opt(&reference.name).await?;
        let Some(cluster) = cluster.and_then(Parsed::into_complete) else {
            return Ok(None);
        };
        let secrets = match self.services.machines.secrets(&cluster).await {
            Ok(secrets) => Arc::new(secrets),
            Err(ReadError::Machine(_)) => return Ok(None),
            Err(ReadError::Transient(error)) => return Err(error),
        };
        let patches = live::list(&self.patches_live, None, |patch| {
            (patch.spec.cluster_ref == *reference).then(|| Arc::new(patch))
        });
        let patches = patches.await?;
        let storages = live::list(&self.storages_live, None, |storage| {
            (storage.spec.cluster_ref == *reference).then(|| Arc::new(storage))
        });
        let storages = storages.await?;
        if self.is_being_removed().await? {
            return Ok(None);
        }
        Ok(Some(Sources {
            cluster,
            patches,
            storages,
            secrets,
            patch_secrets: self.secrets.clone(),
            commits: Arc::clone(&self.services.commits),
            machines: self.machines.clone(),
        }))
    }

    /// Whether the caches have the same TalosConfigPatches and TalosStorages of a cluster as the
    /// API server. They may differ if a watch has stalled while a Git commit was being applied.
    pub async fn are_current(&self, cluster: &str) -> Result<bool, kube::Error> {
        let patches = is_cache_current(&self.patches, &self.patches_live, |patch| {
            patch.spec.cluster_ref.name == cluster
        });
        let storages = is_cache_current(&self.storages, &self.storages_live, |storage| {
            storage.spec.cluster_ref.name == cluster
        });
        Ok(patches.await? && storages.await?)
    }

    /// Whether Ichor's namespace is being deleted. Kubernetes may then delete the patches before
    /// the machines, which must not change the machines [removal-changes-no-machine].
    pub async fn is_being_removed(&self) -> Result<bool, kube::Error> {
        let namespaces = Api::<Namespace>::all(self.secrets.clone().into_client());
        let own = namespaces.get_metadata(self.secrets.namespace().unwrap_or_default());
        Ok(own.await?.metadata.deletion_timestamp.is_some())
    }
}

impl Sources {
    /// Returns the cluster.
    pub fn cluster(&self) -> &TalosCluster {
        &self.cluster
    }

    /// Identifies the patches and storages of the cluster.
    pub fn revision(&self) -> Revision {
        revision(&self.cluster.name_any(), &self.patches, &self.storages)
    }

    /// Returns the hash of the keys in the secrets bundle.
    pub fn keys_hash(&self) -> String {
        ichor_machineconfig::Keys::of_bundle(&self.secrets).hash()
    }

    /// Whether the cluster is paused.
    pub fn is_paused(&self) -> bool {
        self.cluster.spec.paused == Some(true)
    }

    /// Renders the first configuration of a machine with the versions that the control planes run.
    pub async fn render_first(&self, machine: &TalosMachine, facts: &Facts) -> FirstRender {
        if let Some(defect) = &self.secrets.defect {
            return FirstRender::Failed(defect.to_string());
        }
        let Ok(version) = facts.kubernetes_version(&self.cluster) else {
            return FirstRender::AwaitsVersion;
        };
        let mut new_machine = machine.clone();
        new_machine
            .status
            .get_or_insert_default()
            .kubernetes_version = Some(version.to_owned());
        // An error can be ignored here, because a rule of the machine reconciler reports why there
        // is no installer image.
        let image = facts.install_image(&self.cluster).ok().flatten();
        if let (Some(install), Some(image)) = (&mut new_machine.spec.install, image) {
            install.image = Some(image);
        }
        let others = facts
            .others
            .control_planes
            .iter()
            .map(|other| other.object());
        let secrets = encryption::secrets_for_joining(&self.secrets, others);
        match self.render_and_check_first(&new_machine, &secrets).await {
            Ok(rendered) => FirstRender::Rendered(rendered),
            Err(why) => FirstRender::Failed(why),
        }
    }

    /// Renders a first configuration, and checks that its addresses conflict with no other machine.
    async fn render_and_check_first(
        &self,
        machine: &TalosMachine,
        secrets: &Secrets,
    ) -> Result<Rendered, String> {
        let objects = self.objects_for(machine).await?;
        let (rendered, added) = Among {
            secrets,
            ..self.render_context()
        }
        .first(&objects)?;
        if self.may_conflict(machine, &added) {
            let check = |fleet: &Fleet<'_>| fleet.check_first(machine, &added);
            self.check_against_fleet(&objects, check).await?;
        }
        Ok(rendered)
    }

    /// Renders the configuration of a machine, and compares it with `current`, which the machine
    /// runs now. Also returns the objects from which the configuration was rendered.
    pub async fn render_update(
        &self,
        machine: &TalosMachine,
        current: &Config,
    ) -> Result<(Update, Objects), String> {
        let objects = self.objects_for(machine).await?;
        let mut update = self.render_context().update(&objects, current)?;
        if self.may_conflict(machine, &update.added) {
            let check = |fleet: &Fleet<'_>| fleet.check_update(machine, &update);
            update.shared = self.check_against_fleet(&objects, check).await?;
        }
        Ok((update, objects))
    }

    /// Renders the configuration that the objects declare, for a machine whose current
    /// configuration was not read. The result is never sent to the machine.
    pub async fn render_declared(&self, machine: &TalosMachine) -> Result<Rendered, String> {
        let objects = self.objects_for(machine).await?;
        content::render_for_unread_machine(
            &objects,
            &self.secrets,
            unproven_content(machine).as_ref(),
        )
        .map_err(|error| error.to_string())
    }

    /// Returns the names of the patches that contribute to a change of the machine. Returns `None`
    /// if the patches cannot be rendered.
    pub async fn patches_of_change(
        &self,
        machine: &TalosMachine,
        change: &Content,
    ) -> Option<Vec<String>> {
        let objects = self.objects_for(machine).await.ok()?;
        content::patches_of_change(&objects, &self.secrets, change)
            .ok()
            .map(Vec::from_iter)
    }

    /// Returns the patches, machines and secrets against which a rendered configuration is checked.
    fn render_context(
        &self,
    ) -> Among<'_, impl Iterator<Item = &TalosConfigPatch> + Clone, impl Fn() -> Vec<Stored>> {
        Among {
            patches: self.patches.iter().map(|patch| patch.object()),
            machines: || self.machines.all(),
            secrets: &self.secrets,
        }
    }

    /// Whether another machine may already have one of the `added` addresses.
    fn may_conflict(&self, machine: &TalosMachine, added: &[Claim]) -> bool {
        let patches = self.patches.iter().map(|patch| patch.object());
        may_conflict(machine, added, &patches)
    }

    /// Runs `check` against all machines of the cluster, to find conflicting addresses. `own` has
    /// the objects of the checked machine, whose secret values are removed from an error.
    ///
    /// Patches in Secrets may set addresses too, so these Secrets are read. A patch whose Secret is
    /// missing or unusable is skipped, because its machines get no new address without it.
    async fn check_against_fleet<T>(
        &self,
        own: &Objects,
        check: impl FnOnce(&Fleet<'_>) -> Result<T, ConfigurationError>,
    ) -> Result<T, String> {
        let cluster = self.cluster.name_any();
        let mut secret_patches = Vec::new();
        for patch in &self.patches {
            if patch.spec.secret_ref.is_some() && patch.spec.cluster_ref.name == cluster {
                let mut copy = patch.object().clone();
                let read = read_secret(&self.patch_secrets, &mut copy).await;
                let is_usable = read
                    .map_err(|error| secret_read_error(patch, &error))?
                    .is_ok();
                if is_usable {
                    secret_patches.push(copy);
                }
            }
        }
        let stored_machines = self.machines.all();
        let machines = stored_machines.iter().map(|machine| machine.object());
        let patches = self
            .patches
            .iter()
            .map(|patch| patch.object())
            .filter(|patch| patch.spec.secret_ref.is_none())
            .chain(&secret_patches);
        let storages = self.storages.iter().map(|storage| storage.object());
        let fleet = Fleet::new(&self.cluster, machines, patches, storages);
        check(&fleet).map_err(|error| own.concealed().message(&error.to_string()))
    }

    /// Returns the objects that apply to a machine, with the texts of patches read from their
    /// Secrets.
    async fn objects_for(&self, machine: &TalosMachine) -> Result<Objects, String> {
        let mut patches = applicable(&self.patches, |patch| {
            applies(&patch.spec.cluster_ref, patch.spec.target.as_ref(), machine)
        })?;
        for patch in &mut patches {
            let response = read_secret(&self.patch_secrets, patch).await;
            let read = response.map_err(|error| secret_read_error(patch, &error))?;
            if patch.spec.secret_ref.is_some() {
                self.commits.note_secret_text(patch);
            }
            read.map_err(|error| format!("TalosConfigPatch {}: {error}", patch.name_any()))?;
        }
        Ok(Objects {
            machine: machine.clone(),
            cluster: self.cluster.clone(),
            patches,
            storages: applicable(&self.storages, |storage| {
                let target = storage.spec.target.as_ref();
                applies(&storage.spec.cluster_ref, target, machine)
            })?,
        })
    }
}

/// Whether the cache and the API server have the same generations of the objects that match
/// `in_cluster`.
async fn is_cache_current<K: Kind>(
    store: &Store<K>,
    api: &Api<Parsed<K>>,
    in_cluster: impl Fn(&K) -> bool,
) -> Result<bool, kube::Error> {
    let version = |object: &K| in_cluster(object).then(|| (object.uid(), object.meta().generation));
    let stored: BTreeSet<_> = store
        .all()
        .iter()
        .filter_map(|object| version(object))
        .collect();
    let live = live::list(api, None, |object| version(&object)).await?;
    Ok(stored == BTreeSet::from_iter(live))
}

/// Returns the status message for a patch whose Secret could not be read. The cause is only logged,
/// because it may differ with each attempt and would then change the status each time
/// [steady-state-writes-nothing].
fn secret_read_error(patch: &TalosConfigPatch, error: &kube::Error) -> String {
    let patch = patch.name_any();
    tracing::warn!(%error, patch, "the Secret of a patch could not be read");
    format!(
        "the API server did not return the Secret of TalosConfigPatch {patch}; see the log of the controller"
    )
}

/// Returns the objects that match `applies_to_machine`, sorted by name so that they always render
/// the same configuration. Fails if one of them cannot be decoded, because its content is then
/// unknown.
fn applicable<K: Kind>(
    all: &[Arc<Parsed<K>>],
    applies_to_machine: impl Fn(&K) -> bool,
) -> Result<Vec<K>, String> {
    let mut matching: Vec<_> = all
        .iter()
        .filter(|object| applies_to_machine(object))
        .collect();
    matching.sort_by_key(|object| object.name_any());
    matching
        .into_iter()
        .map(|stored| {
            if stored.is_complete() {
                Ok(stored.object().clone())
            } else {
                Err(format!("the configuration is incomplete{}", stored.note()))
            }
        })
        .collect()
}
