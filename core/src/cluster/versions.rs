//! Compares the versions that the machines of a cluster run with those in its spec.

use crate::common::version::is_older;
use crate::config::image::Upgrade;
use ichor_crds::conditions::{VERSIONS_DIFFER, cluster as reason};
use ichor_crds::{TalosCluster, TalosClusterStatus, TalosMachine, UpgradePolicy, condition};
use ichor_machineconfig::without_variant;
use k8s_openapi::jiff::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of versions in the CRD.
pub(super) const VERSIONS_MAX: usize = 16;

/// The names of the machines that run each version.
type Running<'a> = BTreeMap<&'a str, BTreeSet<&'a str>>;

/// A machine that runs another installer image than the specs have.
struct OtherImage<'a> {
    name: &'a str,
    /// The message of its condition.
    report: &'a str,
    /// The extensions and other parts that it would gain.
    lacks: Vec<String>,
}

fn lacked_parts(cluster: &TalosCluster, machine: &TalosMachine) -> Option<Vec<String>> {
    let status = machine.status.as_ref()?;
    let runs = status.running_image.as_deref()?;
    let version = status.talos_version.as_deref()?;
    let upgrade = Upgrade::new(version, None, machine, &cluster.spec).ok()?;
    upgrade.gains(&upgrade.choose(runs).ok()?.image, runs)
}

/// `4 machines lack iscsi-tools`. If what they lack is not known, it has the report of the first.
fn other_images(images: &[OtherImage<'_>]) -> Option<String> {
    let first = images.first()?;
    let alike = images.iter().filter(|it| it.lacks == first.lacks).count();
    let lacks = crate::common::text::listed(&first.lacks);
    let (text, named) = match alike {
        _ if first.lacks.is_empty() => {
            let text = format!(
                "{} has another installer image: {}",
                first.name, first.report
            );
            (text, 1)
        }
        1 => (format!("{} lacks {lacks}", first.name), 1),
        _ => (format!("{alike} machines lack {lacks}"), alike),
    };
    Some(match images.len() - named {
        0 => text,
        more => format!("{text}; the image also differs on {more} more"),
    })
}

/// What the status of a machine says about the software that the machine runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReportedVersions<'a> {
    /// The version of Talos.
    pub talos: Option<&'a str>,
    /// The version of Kubernetes, without the suffix of an image variant.
    pub kubernetes: Option<&'a str>,
    /// How the machine's installer image differs from the image that the specs ask for.
    pub image_difference: Option<&'a str>,
}

/// Returns the versions that a machine reports. All fields are `None` until the machine has joined
/// its cluster.
pub fn versions(machine: &TalosMachine) -> ReportedVersions<'_> {
    let status = machine.status.as_ref();
    let Some(status) = status.filter(|status| status.node_name.is_some()) else {
        return ReportedVersions::default();
    };
    let mut conditions = status.conditions.iter();
    let image = conditions.find(|one| one.type_ == VERSIONS_DIFFER);
    ReportedVersions {
        talos: status.talos_version.as_deref(),
        kubernetes: status.kubernetes_version.as_deref().map(without_variant),
        image_difference: image.map(|image| image.message.as_str()),
    }
}

/// Whether machines are compared with the versions and the image in the spec: Ichor configures or upgrades them.
pub fn declares_versions(cluster: &TalosCluster) -> bool {
    cluster.is_managed() || cluster.spec.upgrade_policy.is_some()
}

/// Adds the versions of the machines that run to the status of their cluster. Only clusters that Ichor configures or upgrades have them.
/// `policy` says what the upgrade policy does about a difference.
pub fn add_versions<'a>(
    status: &mut TalosClusterStatus,
    cluster: &TalosCluster,
    machines: impl Iterator<Item = &'a TalosMachine>,
    policy: Option<&str>,
    now: Timestamp,
) {
    if !declares_versions(cluster) {
        return;
    }
    let (mut talos, mut kubernetes) = (Running::new(), Running::new());
    let mut images: Vec<OtherImage<'_>> = Vec::new();
    for machine in machines.filter(|machine| machine.is_approved()) {
        let reported = versions(machine);
        let name = machine.hostname().or(machine.metadata.name.as_deref());
        let name = name.unwrap_or_default();
        if let Some(version) = reported.talos {
            talos.entry(version).or_default().insert(name);
        }
        if let Some(version) = reported.kubernetes {
            kubernetes.entry(version).or_default().insert(name);
        }
        images.extend(reported.image_difference.map(|report| OtherImage {
            name,
            report,
            lacks: lacked_parts(cluster, machine).unwrap_or_default(),
        }));
    }
    images.sort_by_key(|it| it.name);
    let text = difference(cluster, &talos, &kubernetes, &images);
    let why = policy.unwrap_or(match cluster.spec.upgrade_policy {
        Some(UpgradePolicy::Automatic) => "the upgrade policy starts nothing for this",
        _ => "without upgradePolicy: automatic, editing the TalosCluster does not upgrade its machines, but a TalosOperation does",
    });
    let text = text.map(|text| format!("{text}; {why}"));
    status.talos_versions = listed(talos);
    status.kubernetes_versions = listed(kubernetes);
    let conditions = &mut status.conditions;
    let Some(text) = text else {
        conditions.retain(|one| one.type_ != VERSIONS_DIFFER);
        return;
    };
    let (reason, generation) = (reason::VERSIONS_DIFFER, cluster.metadata.generation);
    condition(
        conditions,
        VERSIONS_DIFFER,
        true,
        reason,
        &text,
        generation,
        now,
    );
}

fn listed(versions: Running<'_>) -> Vec<String> {
    let versions = versions.into_keys().take(VERSIONS_MAX);
    versions.map(str::to_owned).collect()
}

/// Returns what differs.
fn difference(
    cluster: &TalosCluster,
    talos: &Running<'_>,
    kubernetes: &Running<'_>,
    images: &[OtherImage<'_>],
) -> Option<String> {
    let describe = |what: &str, running: &Running<'_>, wanted: &str| {
        let newer = running.keys().find(|version| is_older(wanted, version));
        let remedy =
            newer.map(|newer| format!(" (set spec.{}Version to {newer})", what.to_lowercase()));
        Some(format!(
            "{}, not {wanted}{}",
            others(what, running, wanted)?,
            remedy.unwrap_or_default()
        ))
    };
    let all = [
        describe("Talos", talos, &cluster.spec.talos_version),
        other_images(images),
        describe("Kubernetes", kubernetes, &cluster.spec.kubernetes_version),
    ];
    let all: Vec<String> = all.into_iter().flatten().collect();
    (!all.is_empty()).then(|| all.join(", and "))
}

/// Says who runs other versions than the wanted one: `worker-2 and 3 more run Talos v1.12.11`
fn others(product: &str, running: &Running<'_>, wanted: &str) -> Option<String> {
    let others = running.iter().filter(|(version, _)| **version != wanted);
    let others = others.take(VERSIONS_MAX).filter_map(|(version, machines)| {
        let first = machines.first()?;
        Some(match machines.len() - 1 {
            0 => format!("{first} runs {product} {version}"),
            more => format!("{first} and {more} more run {product} {version}"),
        })
    });
    let others: Vec<_> = others.collect();
    (!others.is_empty()).then(|| others.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn machine(approval: &str, status: Value) -> TalosMachine {
        let spec = json!({"approval": approval, "hostname": "worker-2", "identity": {"uuid": ""}});
        let mut machine = TalosMachine::new("a", serde_json::from_value(spec).expect("a spec"));
        machine.status = serde_json::from_value(status).expect("a status");
        machine
    }

    fn has_other_image(mut machine: TalosMachine) -> TalosMachine {
        condition(
            &mut machine.status.get_or_insert_default().conditions,
            VERSIONS_DIFFER,
            true,
            reason::VERSIONS_DIFFER,
            "the specs have another image",
            None,
            Timestamp::UNIX_EPOCH,
        );
        machine
    }

    #[test]
    fn machines_that_lack_an_extension_are_counted() {
        let image = |name, lacks: &[&str]| OtherImage {
            name,
            report: "why",
            lacks: lacks.iter().map(ToString::to_string).collect(),
        };
        let lacking = |name| image(name, &["iscsi-tools"]);
        for (images, want) in [
            (vec![lacking("a")], "a lacks iscsi-tools"),
            (
                ["a", "b", "c", "d"].map(lacking).into(),
                "4 machines lack iscsi-tools",
            ),
            (
                vec![image("a", &[]), lacking("b")],
                "a has another installer image: why; the image also differs on 1 more",
            ),
        ] {
            assert_eq!(other_images(&images).as_deref(), Some(want));
        }
    }

    #[test]
    fn an_edit_of_versions_is_reported() {
        let spec = json!({
            "endpoint": "https://10.5.0.2:6443", "talosVersion": "v1.14.0", "kubernetesVersion": "v1.37.2",
            "secretsBundleRef": {"name": "prod"}, "kubernetesAccess": "bundle", "bootstrap": true,
        });
        let spec = serde_json::from_value(spec).expect("a spec");
        let mut cluster = TalosCluster::new("prod", spec);
        let runs = |talos: &str, kubernetes: &str| {
            let status =
                json!({"nodeName": "a", "talosVersion": talos, "kubernetesVersion": kubernetes});
            machine("Approved", status)
        };
        let current = runs("v1.14.0", "v1.37.2");
        for (what, machines, words) in [
            ("no machine", vec![], vec![]),
            ("the same", vec![current.clone()], vec![]),
            (
                "another Talos",
                vec![current.clone(), runs("v1.13.4", "v1.37.2")],
                vec![
                    "worker-2 runs Talos v1.13.4, not v1.14.0",
                    "without upgradePolicy: automatic, editing the TalosCluster does not upgrade its machines, but a TalosOperation does",
                ],
            ),
            (
                "a newer Talos",
                vec![runs("v1.14.10", "v1.37.2")],
                vec!["(set spec.talosVersion to v1.14.10)"],
            ),
            (
                "another Kubernetes",
                vec![runs("v1.14.0", "v1.36.1")],
                vec!["Kubernetes v1.36.1, not v1.37.2"],
            ),
            (
                "another installer image",
                vec![current.clone(), has_other_image(current.clone())],
                vec!["worker-2 has another installer image: the specs have another image"],
            ),
            (
                "another Talos and another installer image",
                vec![has_other_image(runs("v1.13.4", "v1.37.2"))],
                vec!["worker-2 runs Talos v1.13.4, not v1.14.0, and worker-2 has another"],
            ),
            // It was only booted with this version.
            (
                "a new machine",
                vec![machine("Approved", json!({"talosVersion": "v1.13.4"}))],
                vec![],
            ),
        ] {
            let mut status = cluster.status.clone().unwrap_or_default();
            add_versions(
                &mut status,
                &cluster,
                machines.iter(),
                None,
                Timestamp::UNIX_EPOCH,
            );
            let mut conditions = status.conditions.iter();
            let differ = conditions.find(|one| one.type_ == VERSIONS_DIFFER);
            assert_eq!(differ.is_some(), !words.is_empty(), "{what}");
            let message = differ.map_or_default(|one| one.message.clone());
            for words in words {
                assert!(message.contains(words), "{what}: {message}");
            }
            let names_image = message.contains("another installer image");
            assert_eq!(names_image, what.ends_with("another installer image"));
            cluster.status = Some(status);
        }
        // Its machines are only read.
        cluster.spec.bootstrap = false;
        let (mut status, old) = (TalosClusterStatus::default(), runs("v1.13.4", "v1.36.1"));
        add_versions(
            &mut status,
            &cluster,
            std::iter::once(&old),
            None,
            Timestamp::UNIX_EPOCH,
        );
        assert_eq!(status, TalosClusterStatus::default());
    }
}
