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
use ichor_core::machines::{has_lost_configuration, install_image, kubernetes_version};
use ichor_crds::text::escape_lines;
use ichor_crds::{TalosCluster, TalosConfigPatch, TalosMachine, TalosStorage};
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};

/// Reads the objects that determine the configuration of a machine.
pub async fn read(client: &Client, machine: TalosMachine) -> Result<Objects, ConfigError> {
    let namespace = &machine.namespace().unwrap_or_default();
    let cluster = machine.spec.cluster_ref.as_ref();
    let cluster = cluster.ok_or_else(|| ConfigError::NoCluster(machine.name_any()))?;
    let clusters: Api<TalosCluster> = Api::namespaced(client.clone(), namespace);
    let cluster = bounded("reading the cluster", clusters.get(&cluster.name)).await?;
    let (patches, storages) = read_additions(client, &machine).await?;
    let mut objects = Objects {
        machine,
        cluster,
        patches,
        storages,
    };
    if lacks_configuration(&objects.machine) {
        let machines = list_machines(client, namespace, &objects.cluster.name_any()).await?;
        complete_for_first_render(&mut objects, &machines);
    }
    Ok(objects)
}

impl ClusterObjects {
    /// Returns what [`read`] would return for one of these machines.
    pub fn as_read_for(&self, machine: &TalosMachine) -> Objects {
        let mut objects = self.objects(machine);
        if lacks_configuration(machine) {
            complete_for_first_render(&mut objects, &self.machines);
        }
        objects
    }
}

fn lacks_configuration(machine: &TalosMachine) -> bool {
    machine.kubernetes_version().is_none() || has_lost_configuration(machine)
}

/// Gives a machine without a configuration the versions that the control planes among `machines` run, as far as those are known. A machine
/// that still has its data keeps its version of Kubernetes, and gets no new partition for etcd, which would hide that data.
pub(super) fn complete_for_first_render(objects: &mut Objects, machines: &[TalosMachine]) {
    let Objects {
        machine, cluster, ..
    } = objects;
    let version = kubernetes_version(machine, cluster, machines.iter()).map(str::to_owned);
    let status = machine.status.get_or_insert_default();
    status.kubernetes_version = status.kubernetes_version.take().or(version.ok());
    if status.has_etcd_partition == Some(false)
        && let Some(control_plane) = &mut cluster.spec.control_plane
    {
        control_plane.etcd_partition_size = None;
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
