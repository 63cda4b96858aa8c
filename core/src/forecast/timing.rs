//! Explains when changed settings take effect, in the cases where "at once" or "at the next reboot"
//! would mislead.

use super::Upgrade;
use crate::cluster::skew::Product;
use crate::common::text::listed;
use crate::config::assessment::{is_ephemeral, is_volume_size};
use crate::config::configuration::Objects;
use crate::config::sections;
use ichor_machineconfig::{Config, Difference, Effect, contract_of};
use std::collections::BTreeSet;

/// The subject of a note in `TABLE`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Topic {
    /// When a setting takes effect.
    Time,
    /// What happens to a disk.
    Disk,
}

/// A note, and the differences that it applies to.
struct Row {
    topic: Topic,
    /// The path prefixes of the settings, without a leading `document`.
    paths: &'static [&'static str],
    /// A further condition that a difference must meet.
    applies: fn(&Difference) -> bool,
    text: &'static str,
}

const TABLE: &[Row] = &[
    Row {
        topic: Topic::Time,
        paths: &["machine.install.extensions"],
        applies: |difference| difference.rendered.is_some(),
        text: "machine.install.extensions has no effect since Talos 1.10. Put the extensions into spec.schematic of the TalosCluster",
    },
    Row {
        topic: Topic::Time,
        paths: &[
            "machine.install.extraKernelArgs",
            "machine.install.grubUseUKICmdline",
            "machine.install.legacyBIOSSupport",
        ],
        applies: |_| true,
        text: "only the next upgrade of Talos applies the kernel arguments and options of the installer; a reboot does not",
    },
    Row {
        topic: Topic::Time,
        paths: &[
            "machine.kubelet.extraArgs.node-labels",
            "machine.kubelet.extraArgs.register-with-taints",
            "machine.kubelet.extraConfig.registerWithTaints",
            "KubeletConfig: config.registerWithTaints",
            "KubeletConfig: extraArgs.node-labels",
            "KubeletConfig: extraArgs.register-with-taints",
        ],
        applies: |_| true,
        text: "only new Nodes get the kubelet's taints and labels, and existing Nodes stay as they are. Use spec.taints or spec.labels of the TalosMachine",
    },
    // When Talos applies a manifest, it skips each object that exists, and deletes none
    // (`controllers/k8s/manifest_apply.go`).
    Row {
        topic: Topic::Time,
        paths: &[
            "cluster.coreDNS",
            "cluster.proxy",
            "KubeCoreDNSConfig",
            "KubeProxyConfig",
        ],
        applies: |_| true,
        text: "Talos only creates missing objects of CoreDNS and kube-proxy, and existing objects stay as they are. Run ichor upgrade manifests, with --prune to delete them",
    },
    Row {
        topic: Topic::Time,
        paths: &[
            "cluster.extraManifests",
            "cluster.inlineManifests",
            "KubeExternalManifestConfig",
            "KubeInlineManifestConfig",
        ],
        applies: |difference| difference.current.is_some(),
        text: "Talos only creates missing objects of a manifest, and existing objects stay as they are. Run ichor upgrade manifests, with --prune to delete them",
    },
    Row {
        topic: Topic::Disk,
        paths: &["VolumeConfig"],
        applies: |difference| {
            difference.effect == Effect::Reboot
                && (is_volume_size(&difference.path) || is_ephemeral(&difference.path))
        },
        text: "Talos grows the volume at the reboot only if free space follows its partition, and never shrinks it",
    },
    Row {
        topic: Topic::Disk,
        paths: &["RawVolumeConfig", "SwapVolumeConfig", "UserVolumeConfig"],
        applies: |difference| {
            difference.rendered.is_none() && difference.path.starts_with("document ")
        },
        text: "The old partition and the data of a removed or renamed volume stay on the disk, and take the space. A volume with a new name starts empty",
    },
];

/// Returns the notes of a topic that apply to the differences.
pub(super) fn notes(
    topic: Topic,
    [before, after]: [&Objects; 2],
    differences: &[Difference],
) -> Vec<String> {
    // A new version contract moves the settings in the table to other documents. They then appear
    // among the differences even if their values have not changed.
    if topic == Topic::Time && contract_of(&before.cluster.spec) != contract_of(&after.cluster.spec)
    {
        return Vec::new();
    }
    // Ichor itself applies `spec.taints` to the existing Node, so the note that only new Nodes get
    // the taints would be wrong.
    let sets_taints = before.machine.spec.taints != after.machine.spec.taints;
    let matches = |row: &Row, difference: &Difference| {
        let path = difference.path.trim_start_matches("document ");
        row.paths.iter().any(|start| path.starts_with(start))
            && (row.applies)(difference)
            && !(sets_taints && path.contains("registerWithTaints"))
    };
    TABLE
        .iter()
        .filter(|row| {
            row.topic == topic
                && differences
                    .iter()
                    .any(|difference| matches(row, difference))
        })
        .map(|row| row.text.to_owned())
        .collect()
}

/// Names the settings that are pending only because others need a reboot.
pub(super) fn waiting_for_reboot_note(differences: &[Difference]) -> Option<String> {
    let with_effect = |effect: Effect| -> BTreeSet<String> {
        differences
            .iter()
            .filter(|difference| difference.effect == effect)
            .map(|difference| sections::of(&difference.path))
            .collect()
    };
    let names = &with_effect(Effect::Immediate) - &with_effect(Effect::Reboot);
    (!names.is_empty()).then(|| {
        format!(
            "the change of {} waits for the reboot, too",
            listed(&Vec::from_iter(names))
        )
    })
}

/// When a machine gets its changed settings, leaving upgrades aside.
#[derive(Clone, Copy)]
pub(super) enum Delivery {
    /// The settings are applied without a reboot.
    AtOnce,
    /// The settings take effect when Ichor next reboots the machine.
    WithReboot,
    /// The settings wait until a hold ends.
    Held,
}

/// Explains whether the settings or the upgrades of a commit take effect first. The settings come
/// first, unless only the new Talos accepts them.
pub(super) fn order_note(
    upgrades: &[Upgrade],
    delivery: Delivery,
    [current, next]: [&Config; 2],
    differences: &[Difference],
) -> Option<String> {
    if upgrades.is_empty() {
        return None;
    }
    let upgrade_of = |product: Product| {
        upgrades
            .iter()
            .find(|upgrade| upgrade.product == product.name())
    };
    let required_release = |config: &Config| Some(config.newer_settings().into_iter().max()?.0);
    if let Some(talos) = upgrade_of(Product::Talos)
        && let Some(release) = required_release(next)
        && release.is_reached_by(&talos.old) != Some(true)
        && Some(release) > required_release(current)
    {
        return Some(format!(
            "the settings arrive only after the upgrade to Talos {release}, because {} rejects the configuration",
            talos.old
        ));
    }
    let order = match delivery {
        Delivery::AtOnce => "the settings arrive at once, before the upgrade",
        Delivery::WithReboot => {
            "the settings take effect with the next reboot by Ichor, which may come before the upgrade"
        }
        Delivery::Held => "the settings arrive when their hold ends, before or after the upgrade",
    };
    let sets_any = |words: &[&str]| {
        differences.iter().any(|difference| {
            difference.rendered.is_some() && words.iter().any(|word| difference.path.contains(word))
        })
    };
    let has_flag = upgrade_of(Product::Kubernetes).is_some()
        && sets_any(&["extraArgs", "extraConfig", "scheduler.config", ": config."]);
    let has_module = upgrade_of(Product::Talos).is_some()
        && sets_any(&["machine.kernel.modules", "KernelModuleConfig"]);
    let advice = if has_flag || has_module {
        ". If a flag or a module needs the upgrade, make two commits: first the upgrade, and the setting when that is done"
    } else {
        ""
    };
    Some(format!("{order}{advice}"))
}
