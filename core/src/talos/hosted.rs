//! Finds the virtual machines and containers that Talos itself runs on a machine [name-what-a-host-runs].

use crate::common::text::{field, listed};
use ichor_crds::{Hosted, TalosMachine};
use ichor_machineconfig::Config;
use serde_json::Value;
use std::time::Duration;

/// The limits of the lists in a status, and of their entries.
const ENTRIES_MAX: usize = 64;
const ENTRY_MAX: usize = 160;
/// The times that Talos gives to virtual machines, and then to containers, before it stops a machine
/// (`pkg/machinery/constants`).
const VIRTUAL_MACHINES_STOP: Duration = Duration::from_mins(10);
const CONTAINERS_STOP: Duration = Duration::from_mins(5);

/// Returns what a configuration hosts, within the limits of a status. `None` if it hosts nothing.
pub fn declared(config: &Config) -> Option<Box<Hosted>> {
    let bounded = |names: Vec<String>| -> Vec<String> {
        let names = names.iter().filter_map(|name| field(name, ENTRY_MAX));
        names.take(ENTRIES_MAX).collect()
    };
    let names = |kind| {
        bounded(
            documents(config, kind)
                .map(name)
                .map(str::to_owned)
                .collect(),
        )
    };
    let hosted = Hosted {
        virtual_machines: names("VirtualMachineConfig"),
        containers: names("ContainerConfig"),
        lost_in_wipe: bounded(lost_in_wipe(config)),
    };
    (hosted != Hosted::default()).then(|| Box::new(hosted))
}

/// Returns the disks of virtual machines that a wipe destroys, as entries for `spec.confirmDataLoss`. No
/// PVC has such a name, because a namespace has no colon. A CD-ROM is only the copy of an image.
pub fn lost_in_wipe(config: &Config) -> Vec<String> {
    let named = |kind, wanted: &Value| documents(config, kind).find(|it| it["name"] == *wanted);
    let is_lost = |disk: &&Value| {
        let pool = named("StoragePoolConfig", &disk["pool"]);
        let volume = pool.and_then(|pool| named("UserVolumeConfig", &pool["volume"]["name"]));
        disk["type"] != "cdrom" && volume.is_some_and(is_destroyed)
    };
    let mut lost = Vec::new();
    for guest in documents(config, "VirtualMachineConfig") {
        let disks = guest["disks"].as_array().into_iter().flatten();
        lost.extend(
            disks
                .filter(is_lost)
                .map(|disk| format!("vm:{}/{}", name(guest), name(disk))),
        );
    }
    lost
}

/// Whether a user volume is a directory on EPHEMERAL, or has only keys that need STATE.
fn is_destroyed(volume: &Value) -> bool {
    let keys = volume["encryption"]["keys"].as_array();
    volume["volumeType"] == "directory"
        || keys.is_some_and(|keys| keys.iter().all(|key| key["lockToState"] == true))
}

fn documents<'a>(config: &'a Config, kind: &'a str) -> impl Iterator<Item = &'a Value> {
    let found = config
        .documents()
        .iter()
        .filter(move |it| it.kind() == kind);
    found.map(ichor_machineconfig::Document::value)
}

fn name(value: &Value) -> &str {
    value["name"].as_str().unwrap_or_default()
}

/// Returns what a machine hosts according to its status.
pub fn of(machine: &TalosMachine) -> Option<&Hosted> {
    machine.status.as_ref()?.hosted.as_deref()
}

/// Names what stops together with a host.
pub(crate) fn describe(hosted: &Hosted) -> String {
    let lists = [
        ("virtual machines", &hosted.virtual_machines),
        ("Talos containers", &hosted.containers),
    ];
    let named: Vec<String> = lists
        .iter()
        .filter(|(_, names)| !names.is_empty())
        .map(|(what, names)| format!("its {what} ({})", listed(names)))
        .collect();
    format!(
        "no drain moves {}, so they stop with the machine, which may take {} minutes longer",
        named.join(" or "),
        time_to_stop(hosted).as_secs() / 60
    )
}

/// Names the disks that a wipe destroys.
pub(crate) fn describe_loss(disks: &[String]) -> String {
    format!(
        "the wipe DESTROYS these disks of virtual machines: {}",
        listed(disks)
    )
}

/// Returns the longest time for which Talos waits for what a machine hosts.
pub(crate) fn time_to_stop(hosted: &Hosted) -> Duration {
    let unless_empty = |names: &[String], time| {
        if names.is_empty() {
            Duration::ZERO
        } else {
            time
        }
    };
    unless_empty(&hosted.virtual_machines, VIRTUAL_MACHINES_STOP)
        + unless_empty(&hosted.containers, CONTAINERS_STOP)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wipe_destroys_the_disks_in_a_directory_and_those_locked_to_state() {
        let encrypted = |first: bool, second: bool| {
            format!(
                "encryption: {{provider: luks2, keys: [{{slot: 0, nodeID: {{}}, lockToState: {first}}}, {{slot: 1, tpm: {{}}, lockToState: {second}}}]}}"
            )
        };
        for (volume, is_lost) in [
            ("volumeType: directory".to_owned(), true),
            ("volumeType: partition".to_owned(), false),
            (encrypted(true, true), true),
            (encrypted(true, false), false),
        ] {
            let documents = [
                &format!("UserVolumeConfig, name: guests, {volume}"),
                "StoragePoolConfig, name: pool, volume: {name: guests}",
                "VirtualMachineConfig, name: web, disks: [{name: system, pool: pool}, {name: iso, pool: pool, type: cdrom}]",
                "ContainerConfig, name: dns, image: a.example/dns",
            ]
            .map(|text| format!("\n---\n{{apiVersion: v1alpha1, kind: {text}}}"));
            let text = format!("{{version: v1alpha1, machine: {{}}}}{}", documents.concat());
            let hosted = declared(&Config::parse(&text).expect("a configuration")).expect("a host");
            let want = Vec::from_iter(is_lost.then_some("vm:web/system"));
            assert_eq!(hosted.lost_in_wipe, want, "{volume}");
            assert_eq!(
                describe(&hosted),
                "no drain moves its virtual machines (web) or its Talos containers (dns), so they stop with the machine, which may take 15 minutes longer"
            );
        }
    }
}
