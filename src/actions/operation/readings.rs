//! Reads the data that the preflight checks need when a user previews an operation. The data comes
//! from the cluster's Kubernetes API, its machines and the Image Factory, and is read with the
//! user's permissions.

use super::access::{API_TIMEOUT, as_administrator, talos_admin_credential};
use crate::access::{Factory, Nodes, next_boot, running_endpoints};
use crate::actions::config::{ClusterObjects, connect, read_cluster, read_secrets, render};
use crate::actions::machine::live::dialer;
use futures::future::join_all;
use ichor_core::MachineExt as _;
use ichor_core::common::version::Minor;
use ichor_core::config::image::{Installer, Origin, factory_url};
use ichor_core::machines::change::claims::{ClaimLimits, claims};
use ichor_core::operations::preflight::{
    BootSource, Components, Facts, Reading, Readings, RunningEndpoint,
};
use ichor_core::operations::steps::check;
use ichor_core::operations::steps::storage;
use ichor_core::talos::controllers::NextBoot;
use ichor_crds::{AccessMode, Snapshot, TalosCluster, TalosEtcdBackup, TalosMachine};
use ichor_machineconfig::{Config, Secrets};
use kube::{Api, Client, ResourceExt as _};
use std::collections::BTreeMap;
use std::future::ready;
use std::time::Duration;

/// Time limit for reading the volumes of the cluster, whose API may be down.
pub const VOLUMES_TIMEOUT: Duration = Duration::from_secs(15);

/// Maximum number of machines that a preview asks about their next boot.
const NEXT_BOOT_MACHINES_MAX: usize = 32;
/// Time limit for connecting to one machine. A firewall may block this computer from all machines.
const DIAL_TIMEOUT: Duration = Duration::from_secs(3);
/// Time limit for reading the endpoints of all machines.
const ENDPOINTS_TIMEOUT: Duration = Duration::from_secs(15);

/// Makes the readings that the plan in `facts` needs, all at the same time. A failed reading is
/// stored as an error. `allow_local_addresses` allows an Image Factory and machines at local
/// addresses.
pub(super) async fn read_all(
    client: &Client,
    facts: &Facts<'_>,
    allow_local_addresses: bool,
) -> Readings {
    let cluster = facts.cluster;
    let mut readings = Readings {
        claims: claims(facts.machines, cluster, facts.now, ClaimLimits::DEFAULT),
        ..Readings::default()
    };
    let administrator = read_with_timeout(API_TIMEOUT, as_administrator(client, cluster)).await;
    let access = || {
        administrator
            .as_ref()
            .map_err(|why| anyhow::anyhow!("{why}"))
    };
    // Each future below fills its own fields of `readings`, and does nothing unless the operation
    // needs those fields.
    let drains = async {
        if facts.drains().is_empty() {
            return;
        }
        let as_user = Nodes::new(client.clone(), &cluster.name_any(), Vec::new());
        readings.guards =
            read_with_timeout(API_TIMEOUT, async { Ok(access()?.guards(facts).await?) }).await;
        let capacity_and_obstacles = read_with_timeout(API_TIMEOUT, async {
            // If Ichor runs in this cluster, try the user's own credentials first. None of Ichor's
            // roles may read Nodes or Pods, so fall back to a certificate from the secrets bundle,
            // which an administrator may read.
            if cluster.spec.kubernetes_access == AccessMode::OwnCluster
                && let both @ (Ok(_), Ok(_)) = as_user.drain_readings(facts).await
            {
                return Ok(both);
            }
            Ok(access()?.drain_readings(facts).await)
        });
        (readings.capacity, readings.obstacles) = match capacity_and_obstacles.await {
            Ok(both) => both,
            Err(why) => (Err(why.clone()), Err(why)),
        };
    };
    let health_checks = async {
        if facts.needs_health_checks() {
            let run_checks = async { first_failed_check(access()?, cluster).await };
            readings.failed_check = read_with_timeout(API_TIMEOUT, run_checks).await;
        }
    };
    let storage = async {
        if facts.stops_machines() {
            readings.storage =
                read_with_timeout(API_TIMEOUT, async { storage_problems(access()?).await }).await;
        }
    };
    let impact = async {
        let Some(wipe) = facts.wipe() else { return };
        let drivers = &cluster.spec.external_storage_drivers;
        let affected_volumes = async { Ok(access()?.impact(&wipe, drivers).await?) };
        readings.impact = read_with_timeout(VOLUMES_TIMEOUT, affected_volumes).await;
        if readings.impact.is_err() {
            readings.snapshots = read_restore_snapshots(client, facts).await;
        }
    };
    let kubernetes = async {
        if let Some((version, target)) = facts.new_kubernetes() {
            let removed_apis = async { Ok(access()?.removed_apis(target).await?) };
            readings.removed_apis = read_with_timeout(API_TIMEOUT, removed_apis).await;
            readings.components =
                Box::pin(check_components(client, cluster, version, target)).await;
        }
    };
    let factory = async {
        let mut missing = Box::pin(missing_extensions(facts, allow_local_addresses)).await;
        missing.extend(Box::pin(missing_version(facts, allow_local_addresses)).await);
        readings.factory = Ok(missing);
    };
    let talos = async { readings.breaks = Box::pin(breaking_changes(client, facts)).await };
    let boots = async {
        readings.next_boots = Box::pin(read_next_boots(client, facts, allow_local_addresses)).await;
    };
    let endpoints_in_use = async {
        readings.endpoints = Box::pin(read_endpoints(client, facts, allow_local_addresses)).await;
    };
    tokio::join!(
        drains,
        health_checks,
        storage,
        impact,
        kubernetes,
        factory,
        talos,
        boots,
        endpoints_in_use
    );
    readings
}

/// Runs a read of the cluster's Kubernetes API with a time limit.
pub async fn read_with_timeout<T>(
    limit: Duration,
    request: impl Future<Output = anyhow::Result<T>>,
) -> Reading<T> {
    match tokio::time::timeout(limit, Box::pin(request)).await {
        Ok(response) => response.map_err(|error| error.to_string()),
        Err(_) => Err("the Kubernetes API of the cluster does not respond".to_owned()),
    }
}

/// Asks the first [`NEXT_BOOT_MACHINES_MAX`] machines that will reboot what their next boot would
/// change. The limit is safe, because the controller asks every machine again before it reboots
/// that machine.
async fn read_next_boots(
    client: &Client,
    facts: &Facts<'_>,
    allow_local_addresses: bool,
) -> Reading<BTreeMap<String, Reading<NextBoot>>> {
    let rebooted = facts
        .rebooted()
        .map(|machine| (machine, BootSource::of_reboot(machine)));
    let restored = facts.restored().map(|machine| (machine, BootSource::Disk));
    let booted: Vec<_> = rebooted
        .chain(restored)
        .take(NEXT_BOOT_MACHINES_MAX)
        .collect();
    if booted.is_empty() {
        return Ok(BTreeMap::new());
    }
    let credential =
        &read_with_timeout(API_TIMEOUT, talos_admin_credential(client, facts.cluster)).await?;
    let dialer = &dialer(allow_local_addresses);
    let objects = if booted
        .iter()
        .any(|(_, source)| *source == BootSource::Pending)
    {
        Box::pin(read_with_secrets(client, facts.cluster)).await
    } else {
        None
    };
    let objects = objects.as_ref();
    let reads = booted.into_iter().map(|(machine, source)| async move {
        let render =
            |running| ready(objects.and_then(|all| render_pending(all, machine, &running)));
        let dial = tokio::time::timeout(DIAL_TIMEOUT, connect(machine, credential, dialer));
        let boot = match dial.await {
            Ok(Ok(connection)) => next_boot(&connection, machine, source, render).await,
            Ok(Err(_)) | Err(_) => Err("a machine does not respond to this computer".to_owned()),
        };
        (machine.name_any(), boot)
    });
    Ok(join_all(reads).await.into_iter().collect())
}

/// Reads the objects of a cluster, with the Secrets of patches that the user may read.
async fn read_with_secrets(client: &Client, cluster: &TalosCluster) -> Option<ClusterObjects> {
    let mut objects = read_cluster(client, cluster.clone()).await.ok()?;
    let namespace = cluster.namespace().unwrap_or_default();
    read_secrets(client, &namespace, &mut objects.patches)
        .await
        .ok()?;
    Some(objects)
}

/// Renders the pending configuration of a machine. No check reads a key, so the keys of the machine
/// are assumed. Returns `None` if one of its patches was not read, or does not render.
fn render_pending(
    all: &ClusterObjects,
    machine: &TalosMachine,
    running: &Config,
) -> Option<Config> {
    let secrets = Secrets::assumed_for(running);
    let rendered = all
        .objects(machine)
        .render_complete(Some(running), &secrets);
    Some(rendered.ok()?.keep_unknown(running))
}

/// Asks the machines in [`Facts::endpoint_users`] which Kubernetes endpoint they use now. Fails if
/// none of them responds.
async fn read_endpoints(
    client: &Client,
    facts: &Facts<'_>,
    allow_local_addresses: bool,
) -> Reading<BTreeMap<String, RunningEndpoint>> {
    let machines = facts.endpoint_users();
    if machines.is_empty() {
        return Ok(BTreeMap::new());
    }
    let credential =
        &read_with_timeout(API_TIMEOUT, talos_admin_credential(client, facts.cluster)).await?;
    let dialer = &dialer(allow_local_addresses);
    let reads = running_endpoints(&machines, |machine| async move {
        let dial = tokio::time::timeout(DIAL_TIMEOUT, connect(machine, credential, dialer));
        dial.await.ok()?.ok()
    });
    match tokio::time::timeout(ENDPOINTS_TIMEOUT, reads).await {
        Ok(endpoints)
            if endpoints
                .values()
                .any(|endpoint| *endpoint != RunningEndpoint::Silent) =>
        {
            Ok(endpoints)
        }
        Ok(_) | Err(_) => Err("the machines do not respond to this computer".to_owned()),
    }
}

/// Runs the cluster's health checks in order, and returns the message of the first that fails.
async fn first_failed_check(
    access: &Nodes,
    cluster: &TalosCluster,
) -> anyhow::Result<Option<String>> {
    for (index, spec) in cluster.spec.health_checks.iter().enumerate() {
        let failure = match check::Check::new(spec) {
            Ok(check) => access.check(&check).await?,
            Err((field, why)) => Some(check::Failure::Invalid(format!("{field} {why}"))),
        };
        if let Some(failure) = failure {
            return Ok(Some(failure.into_wait(index).message));
        }
    }
    Ok(None)
}

/// Returns the problems of the cluster's storage system, or `None` if the cluster has no such
/// system.
async fn storage_problems(access: &Nodes) -> anyhow::Result<Option<Vec<String>>> {
    if !access.has_storage().await? {
        return Ok(None);
    }
    let problems = access.storage_problems(None).await?;
    Ok(Some(storage::describe(&problems)))
}

/// Returns the snapshots of the TalosEtcdBackup that the operation restores. The list is empty if
/// the backup cannot be read, and the preview then says that the loss is not known.
async fn read_restore_snapshots(client: &Client, facts: &Facts<'_>) -> Vec<Snapshot> {
    let Some(restore) = facts.request().restore() else {
        return Vec::new();
    };
    let namespace = facts.operation.namespace().unwrap_or_default();
    let backups = Api::<TalosEtcdBackup>::namespaced(client.clone(), &namespace);
    let get_backup = async { Ok(backups.get(&restore.backup_ref.name).await?) };
    let status = read_with_timeout(API_TIMEOUT, get_backup)
        .await
        .map(|backup| backup.status);
    status.ok().flatten().unwrap_or_default().snapshots
}

/// Finds the settings that the new Talos release would break, as pairs of a machine's name and a
/// warning. Patches that are stored in Secrets are not checked.
async fn breaking_changes(client: &Client, facts: &Facts<'_>) -> Reading<Vec<(String, String)>> {
    let mut found = Vec::new();
    let upgraded = facts.breaking_steps();
    if !facts.cluster.is_managed() || upgraded.is_empty() {
        return Ok(found);
    }
    let mut objects = read_cluster(client, facts.cluster.clone())
        .await
        .map_err(|error| error.to_string())?;
    objects
        .patches
        .retain(|patch| patch.spec.secret_ref.is_none());
    for (machine, step) in upgraded {
        let config = render(&objects.objects(machine), None, None).map_err(|_| {
            format!(
                "the configuration of {} cannot be rendered",
                machine.label()
            )
        })?;
        found.extend(
            step.warnings(&config)
                .into_iter()
                .map(|text| (machine.label(), text)),
        );
    }
    Ok(found)
}

/// Checks the Kubernetes components in the rendered configuration of each machine against the new
/// version. Machines with an upgrade hold are skipped, and so are patches that are stored in
/// Secrets.
async fn check_components(
    client: &Client,
    cluster: &TalosCluster,
    version: &str,
    target: Minor,
) -> Reading<Components> {
    let mut components = Components::default();
    if !cluster.is_managed() {
        return Ok(components);
    }
    let mut objects = read_cluster(client, cluster.clone())
        .await
        .map_err(|error| error.to_string())?;
    objects
        .patches
        .retain(|patch| patch.spec.secret_ref.is_none());
    for machine in &objects.machines {
        if machine.has_upgrade_hold() {
            continue;
        }
        match render(&objects.objects(machine), None, None) {
            Ok(config) => components.add(machine, &config, version, target),
            Err(_) => components.unrendered.push(machine.label()),
        }
    }
    Ok(components)
}

/// Returns an error message for each schematic of the upgrade whose parts the Image Factory lacks.
/// A factory that does not respond gives no message, because the image pull will show that problem.
async fn missing_extensions(facts: &Facts<'_>, allow_local_addresses: bool) -> Vec<String> {
    let mut schematics = Vec::new();
    for (machine, upgrade) in &facts.plan.upgrades {
        let Some(schematic) = machine
            .running_image()
            .and_then(|running| upgrade.schematic_for(running))
        else {
            continue;
        };
        let wanted = (schematic, &upgrade.version);
        if !schematics.contains(&wanted) {
            schematics.push(wanted);
        }
    }
    let checks = schematics.iter().map(|(schematic, version)| {
        Factory::check_schematic_if_reachable(schematic, version, allow_local_addresses)
    });
    let errors = join_all(checks).await.into_iter().filter_map(Result::err);
    errors.map(|error| error.to_string()).collect()
}

/// Returns an error message if the Image Factory lacks the new Talos version. The factory is only
/// asked if the spec names a factory or a schematic, and a machine pulls its image from that
/// factory.
async fn missing_version(facts: &Facts<'_>, allow_local_addresses: bool) -> Option<String> {
    let spec = &facts.cluster.spec;
    if spec.image_factory.is_none() && spec.schematic.is_none() {
        return None;
    }
    let url = factory_url(spec);
    let (_, host) = url.split_once("://")?;
    let version = facts.plan.upgrades.iter().find_map(|(machine, upgrade)| {
        let image = upgrade.choose(machine.running_image()?).ok()?.image;
        let origin = Installer::parse(&image).origin();
        matches!(origin, Origin::Factory { registry, .. } if registry == host)
            .then_some(&upgrade.version)
    })?;
    let missing = Factory::check_version_if_reachable(&url, version, allow_local_addresses).await;
    Some(missing.err()?.to_string())
}
