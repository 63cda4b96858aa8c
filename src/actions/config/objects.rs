//! Reads the objects that determine the configuration of a machine.

use super::error::ConfigError;
use super::preview::ClusterObjects;
use super::secret::read_secrets;
use crate::actions::api::cluster::find_cluster;
use crate::actions::api::error::bounded;
use crate::actions::api::object::of_cluster;
use ichor_core::MachineExt as _;
use ichor_core::config::configuration::Objects;
use ichor_core::config::patch_text::is_unread;
use ichor_core::config::target::applies;
use ichor_core::machines::{install_image, kubernetes_version};
use ichor_crds::text::escape_lines;
use ichor_crds::{TalosCluster, TalosConfigPatch, TalosMachine, TalosStorage};
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};

/// Reads the objects that determine the configuration of a machine.
pub async fn read(client: &Client, mut machine: TalosMachine) -> Result<Objects, ConfigError> {
    let namespace = &machine.namespace().unwrap_or_default();
    let cluster = machine.spec.cluster_ref.as_ref();
    let cluster = cluster.ok_or_else(|| ConfigError::NoCluster(machine.name_any()))?;
    let clusters: Api<TalosCluster> = Api::namespaced(client.clone(), namespace);
    let cluster = bounded("reading the cluster", clusters.get(&cluster.name)).await?;
    let (patches, storages) = read_additions(client, &machine).await?;
    // A machine without a configuration gets the versions of the control planes.
    let status = machine.status.as_ref();
    if status.is_none_or(|status| status.kubernetes_version.is_none()) {
        let machines = list_machines(client, namespace, &cluster.name_any()).await?;
        add_first_versions(&mut machine, &cluster, &machines);
    }
    Ok(Objects {
        machine,
        cluster,
        patches,
        storages,
    })
}

impl ClusterObjects {
    /// Returns what [`read`] would return for one of these machines.
    pub fn as_read_for(&self, machine: &TalosMachine) -> Objects {
        let mut objects = self.objects(machine);
        if machine.kubernetes_version().is_none() {
            add_first_versions(&mut objects.machine, &self.cluster, &self.machines);
        }
        objects
    }
}

/// Gives a machine the versions that the control planes among `machines` run, as far as those are known.
pub(super) fn add_first_versions(
    machine: &mut TalosMachine,
    cluster: &TalosCluster,
    machines: &[TalosMachine],
) {
    if let Ok(version) = kubernetes_version(machine, cluster, machines.iter()) {
        machine.status.get_or_insert_default().kubernetes_version = Some(version.to_owned());
    }
    let image = install_image(machine, cluster, machines.iter())
        .ok()
        .flatten();
    if let (Some(install), Some(image)) = (&mut machine.spec.install, image) {
        install.image = Some(image);
    }
}

/// Reads the patches and storages that apply to a machine, with the Secrets that can be read.
pub async fn read_additions(
    client: &Client,
    machine: &TalosMachine,
) -> Result<(Vec<TalosConfigPatch>, Vec<TalosStorage>), ConfigError> {
    let namespace = machine.namespace().unwrap_or_default();
    let (mut patches, mut storages) = list_additions(client, &namespace).await?;
    patches.retain(|it| applies(&it.spec.cluster_ref, it.spec.target.as_ref(), machine));
    storages.retain(|it| applies(&it.spec.cluster_ref, it.spec.target.as_ref(), machine));
    read_secrets(client, &namespace, &mut patches).await?;
    Ok((patches, storages))
}

/// Reads the objects that determine the configurations of a cluster's machines, without the Secrets of patches.
pub async fn read_cluster(
    client: &Client,
    cluster: TalosCluster,
) -> Result<ClusterObjects, ConfigError> {
    let (namespace, name) = (
        &cluster.namespace().unwrap_or_default(),
        &cluster.name_any(),
    );
    let mut machines = list_machines(client, namespace, name).await?;
    machines.retain(TalosMachine::is_approved);
    let (mut patches, storages) = list_additions(client, namespace).await?;
    patches.retain(|it| it.spec.cluster_ref.name == *name);
    Ok(ClusterObjects {
        cluster,
        machines,
        patches,
        storages,
    })
}

/// Reads the objects of the named cluster, or of the only one, without the patches whose Secrets cannot be read. A remark names each of those.
pub async fn read_for_preview(
    client: &Client,
    namespace: &str,
    name: Option<&str>,
) -> anyhow::Result<(ClusterObjects, Vec<String>)> {
    let mut objects = read_cluster(client, find_cluster(client, namespace, name).await?).await?;
    let unread = read_secrets(client, namespace, &mut objects.patches).await?;
    objects.patches.retain(|it| !is_unread(&it.spec));
    let remarks = unread
        .iter()
        .map(|it| escape_lines(&format!("the preview leaves out {it}")).into_owned());
    Ok((objects, remarks.collect()))
}

async fn list_machines(
    client: &Client,
    namespace: &str,
    cluster: &str,
) -> Result<Vec<TalosMachine>, ConfigError> {
    let its = of_cluster(cluster);
    let machines: Api<TalosMachine> = Api::namespaced(client.clone(), namespace);
    let machines = bounded("reading the machines", machines.list(&its));
    Ok(machines.await?.items)
}

async fn list_additions(
    client: &Client,
    namespace: &str,
) -> Result<(Vec<TalosConfigPatch>, Vec<TalosStorage>), ConfigError> {
    let all = ListParams::default();
    let patches: Api<TalosConfigPatch> = Api::namespaced(client.clone(), namespace);
    let patches = bounded("reading the patches", patches.list(&all)).await?;
    let storages: Api<TalosStorage> = Api::namespaced(client.clone(), namespace);
    let storages = bounded("reading the TalosStorages", storages.list(&all)).await?;
    Ok((patches.items, storages.items))
}
