//! Builds the statuses that a forecast assumes: those of a cluster whose machines are healthy and
//! up to date.

use super::Side;
use crate::MachineExt as _;
use crate::cluster::vip;
use crate::config::image::{EMPTY_SCHEMATIC, Installer, Origin, Source, update_record};
use crate::config::install_settings::InstallSettings;
use crate::config::patch_text::contract_of;
use crate::git::pruned;
use crate::talos::membership::node_of;
use ichor_crds::conditions::{NEEDS_REBOOT, READY, machine::CONVERGED};
use ichor_crds::{
    BootImage, EndpointVip, SettingsRecord, TalosCluster, TalosClusterSpec, TalosMachine,
    TalosMachineStatus, condition,
};
use ichor_machineconfig::{Secrets, network};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

/// The time in all assumed statuses. Any value works, because no rule of a forecast depends on the
/// time.
const ANY_TIME: Timestamp = Timestamp::UNIX_EPOCH;

/// Returns the status that the machine would have if it were healthy and up to date.
///
/// If the machine has a stored status, its versions, image, address, settings and `NeedsReboot` condition are
/// kept.
pub fn running_status(machine: &TalosMachine, cluster: &TalosClusterSpec) -> TalosMachineStatus {
    let stored = machine.status.clone().unwrap_or_default();
    // Without a record, the settings that Ichor has learned would count as kept [corrections-wait].
    let settings = if stored.applied_at.is_some() || stored.matched_at.is_some() {
        stored.settings
    } else {
        Some(Box::new(SettingsRecord {
            contract: Some(contract_of(cluster).to_owned()),
            ..SettingsRecord::default()
        }))
    };
    let mut status = TalosMachineStatus {
        settings,
        node_name: node_of(machine).or_else(|| machine.metadata.name.clone()),
        stage: Some("running".to_owned()),
        applied_hash: Some(String::new()),
        matched_at: Some(Time(ANY_TIME)),
        talos_version: stored
            .talos_version
            .or_else(|| Some(cluster.talos_version.clone())),
        kubernetes_version: stored
            .kubernetes_version
            .or_else(|| Some(cluster.kubernetes_version.clone())),
        running_image: stored
            .running_image
            .or_else(|| Some(Box::new(image_in_specs(machine, cluster)))),
        image_record: stored.image_record,
        observed_endpoint: stored.observed_endpoint,
        observed_endpoint_for: stored.observed_endpoint_for,
        conditions: stored.conditions,
        ..TalosMachineStatus::default()
    };
    status
        .conditions
        .retain(|condition| condition.type_ == NEEDS_REBOOT);
    condition(
        &mut status.conditions,
        READY,
        true,
        CONVERGED,
        "",
        None,
        ANY_TIME,
    );
    if status.image_record.is_some() {
        return status;
    }
    let mut running_machine = TalosMachine {
        status: Some(status),
        ..machine.clone()
    };
    update_record(&mut running_machine, cluster, &InstallSettings::default());
    running_machine.status.unwrap_or_default()
}

/// Returns the image that the specs of the machine and the cluster name. If they name none, the
/// machine may run any schematic, so the result has a placeholder ID.
fn image_in_specs(machine: &TalosMachine, cluster: &TalosClusterSpec) -> BootImage {
    let mut image = BootImage {
        schematic: Some("0".repeat(EMPTY_SCHEMATIC.len())),
        platform: Some("metal".to_owned()),
        secure_boot: Some(false),
        ..BootImage::default()
    };
    match Source::of(&machine.spec, cluster) {
        Ok(Some(Source::Schematic(named))) => {
            image.schematic = Some(named.schematic.id());
            image.definition = Some(named.schematic.text());
            image.factory = Some(named.registry().to_owned());
        }
        Ok(Some(Source::Image(name))) => match Installer::parse(&name).origin() {
            Origin::Factory {
                registry,
                platform,
                is_signed,
                schematic,
            } => {
                image.schematic = Some(schematic.to_owned());
                image.factory = Some(registry.to_owned());
                image.platform = platform.map(str::to_owned).or(image.platform);
                image.secure_boot = Some(is_signed);
            }
            Origin::Stock => image.schematic = None,
            Origin::Private => {}
        },
        Ok(None) | Err(_) => {}
    }
    image
}

/// Returns the new cluster, with the status that its reconciler would write after seeing first the
/// old objects and then the new ones.
///
/// The entries that the commit adds to `spec.accept` are left out. The rules then hold each risky
/// change, which shows the entries that the commit needs.
pub(super) fn cluster(old: &Side, new: &Side) -> TalosCluster {
    let mut cluster = new.cluster.clone();
    cluster
        .spec
        .accept
        .retain(|entry| old.cluster.spec.accept.contains(entry));
    cluster.status.get_or_insert_default().endpoint_vip = endpoint_vip(old, new);
    for count in [old.declared, new.declared] {
        let mut status = cluster.status.clone().unwrap_or_default();
        pruned::report(
            &mut status,
            &cluster,
            count,
            pruned::Edits::Stopped,
            ANY_TIME,
        );
        cluster.status = Some(status);
    }
    cluster
}

/// Returns the endpoint's VIP, which a new control plane must be able to hold. Returns `None` if
/// the commit adds no control plane.
fn endpoint_vip(old: &Side, new: &Side) -> Option<EndpointVip> {
    let adds_control_plane = new
        .machines
        .iter()
        .any(|machine| machine.is_control_plane() && machine.status.is_none());
    if !adds_control_plane {
        return None;
    }
    let mut control_planes: Vec<TalosMachine> = old
        .machines
        .iter()
        .filter(|machine| machine.is_control_plane())
        .cloned()
        .collect();
    for machine in &mut control_planes {
        // A failed render is ignored here, because the forecast for this machine reports the error.
        let config = old
            .objects(machine)
            .render(None, &Secrets::placeholders("sample"));
        let addresses = config.iter().flat_map(network::virtual_addresses);
        machine.status.get_or_insert_default().virtual_addresses =
            addresses.map(|address| address.to_string()).collect();
    }
    vip::observe(&new.cluster, &control_planes.iter().collect::<Vec<_>>())
}
