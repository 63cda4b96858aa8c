//! Decides whether a change applies at once on a machine, or needs a reboot or a wipe
//! [compare-by-meaning].
//!
//! The table of effects (`machineconfig/src/talos/kinds/effects.rs`) gives the worst case for each setting. A
//! machine may need less, depending on its Talos version, its disks and the order of its lists.

use super::lookup::{MAIN, find};
use super::volumes;
use crate::MachineExt as _;
use crate::common::text::hash;
use crate::common::version::Feature;
use crate::common::version::Minor;
use crate::earlier::effects::{
    keeps_reboot_for_features, keeps_wipe_for_ephemeral, keeps_worst_case,
};
use crate::last_change::{LastChange, pending_blocker, pending_hash};
use ichor_crds::{Install, TalosMachine};
use ichor_machineconfig::talos::features::Since;
use ichor_machineconfig::{
    Concealed, Config, DIFFERENCES_MAX, Difference, Effect, Inventory, disk_expression, effect,
    size_in_bytes,
};
use serde_json::{Value, json};

/// A new configuration for a machine, compared with the configuration that the machine runs.
pub(super) struct Assessment {
    pub config: Config,
    pub differences: Vec<Difference>,
    /// Whether the change keeps the effects of the table because of `status.inherited`.
    pub has_inherited_effects: bool,
    /// The new installation disk, if the effects assume that Talos already runs from that disk.
    pub assumed_disk: Option<Install>,
}

impl Assessment {
    /// Compares `declared` with `current`, and lowers the effects as far as the machine allows. The
    /// result may have its lists in the order of `current`, because a new order needs a reboot.
    pub fn of(
        machine: &TalosMachine,
        last: &LastChange,
        current: &Config,
        declared: Config,
        concealed: &Concealed,
    ) -> Self {
        let mut by_table = Self {
            differences: concealed.diff(current, &declared),
            config: declared,
            has_inherited_effects: false,
            assumed_disk: None,
        };
        await_boot_for_tpm(
            &mut by_table.differences,
            machine,
            current,
            &by_table.config,
        );
        if effect(&by_table.differences) == Effect::Immediate {
            return by_table;
        }
        let config = by_table.config.clone().in_order_of(current);
        let mut differences = concealed.diff_by_name(current, &config);
        let assumed_disk = lower_effects(&mut differences, machine, last, current, &config);
        await_boot_for_tpm(&mut differences, machine, current, &config);
        let is_same = differences.len() == by_table.differences.len()
            && std::iter::zip(&differences, &by_table.differences)
                .all(|(by_name, by_position)| by_name.is_same_change(by_position));
        if is_same && config == by_table.config {
            return by_table;
        }
        let was_held = keeps_wipe_for_ephemeral(machine, &by_table.config)
            && by_table
                .differences
                .iter()
                .any(|difference| removes_ephemeral_limit(difference, current, &config));
        if was_held || keeps_worst_case(machine, &by_table.config) {
            by_table.has_inherited_effects = true;
            return by_table;
        }
        Self {
            config,
            differences,
            has_inherited_effects: false,
            assumed_disk,
        }
    }
}

/// Returns the differences to show to a user, with the effects that they have on this machine.
pub fn differences_to_show(
    machine: &TalosMachine,
    last: &LastChange,
    current: &Config,
    rendered: &Config,
    concealed: &Concealed,
) -> Vec<Difference> {
    if (keeps_worst_case(machine, rendered) || keeps_wipe_for_ephemeral(machine, rendered))
        && Assessment::of(machine, last, current, rendered.clone(), concealed).has_inherited_effects
    {
        return concealed.diff(current, rendered);
    }
    let ordered = rendered.clone().in_order_of(current);
    let mut differences = concealed.diff_by_name(current, &ordered);
    lower_effects(&mut differences, machine, last, current, &ordered);
    await_boot_for_tpm(&mut differences, machine, current, &ordered);
    differences.into_iter().map(Difference::labelled).collect()
}

/// Whether a path selects the installation disk.
pub(crate) fn is_install_disk(path: &str) -> bool {
    path.starts_with("machine.install.disk")
        || path.starts_with("UnattendedInstallConfig: provisioning.diskSelector")
}

/// Whether a path limits the size of a system volume.
pub(crate) fn is_volume_size(path: &str) -> bool {
    path.starts_with("VolumeConfig")
        && matches!(
            path.split_once(": "),
            Some((_, "provisioning.grow" | "provisioning.maxSize"))
        )
}

/// Whether a path is the document of EPHEMERAL, or a part of its provisioning.
pub(crate) fn is_ephemeral(path: &str) -> bool {
    path == "document VolumeConfig EPHEMERAL"
        || path.starts_with("VolumeConfig EPHEMERAL: provisioning")
}

/// Makes a volume that gets a TPM key wait for a reboot [test-tpm-volumes-by-boot].
fn await_boot_for_tpm(
    differences: &mut [Difference],
    machine: &TalosMachine,
    current: &Config,
    rendered: &Config,
) {
    if machine
        .talos_version()
        .is_some_and(|version| Feature::TpmLock.is_missing_in(version))
    {
        return;
    }
    for id in volumes::with_added_tpm_key(current, rendered) {
        for difference in differences
            .iter_mut()
            .filter(|it| volumes::has_path(&id, &it.path))
        {
            difference.effect = difference.effect.max(Effect::Reboot);
        }
    }
}

/// Returns the release that a configuration needs, if the machine is known to run an older one.
pub(super) fn missing_release(machine: &TalosMachine, rendered: &Config) -> Option<Since> {
    let (since, _) = rendered.newer_settings().into_iter().max()?;
    (since.is_reached_by(machine.talos_version()?) == Some(false)).then_some(since)
}

/// Lowers the effect of each difference for which this machine needs less than the table says.
///
/// Returns the new installation disk if a lowered effect assumes that Talos runs from that disk.
fn lower_effects(
    differences: &mut [Difference],
    machine: &TalosMachine,
    last: &LastChange,
    current: &Config,
    rendered: &Config,
) -> Option<Install> {
    // The list is cut off, and its last entry stands for all differences that are not listed.
    if differences.len() >= DIFFERENCES_MAX {
        return None;
    }
    // An upgrade of Ichor or Talos must not send a change that people expect with a reboot.
    let is_pending =
        pending_hash(machine).is_some_and(|pending| pending == hash(&rendered.to_yaml()));
    // The machine gets such a configuration only after its upgrade.
    let next_release = missing_release(machine, rendered);
    let has_feature =
        |feature: Feature| has_finished(machine, feature) || next_release >= Some(feature.since());
    let mut assumed_disk = None;
    for difference in differences {
        if is_live_feature(difference) && keeps_reboot_for_features(machine, rendered) {
            difference.live_since = None;
        }
        let needs_wipe = difference.effect == Effect::Installation;
        // Talos does not reload udev when its last rule is removed.
        let removes_last_udev_rule = difference.path.starts_with("machine.udev")
            && find(rendered, MAIN, "/machine/udev/rules/0").is_none();
        let is_live = !is_pending && difference.live_since.is_some_and(has_feature);
        if is_live && !removes_last_udev_rule {
            difference.effect = Effect::Immediate;
        } else if needs_wipe && is_install_disk(&difference.path) {
            if is_revert(machine, last, current, rendered, is_install_disk) {
                difference.effect = Effect::Immediate;
            } else if let Some(disk) = install_disk(machine, rendered) {
                difference.effect = Effect::Immediate;
                assumed_disk = Some(disk);
            }
        } else if removes_ephemeral_limit(difference, current, rendered) {
            difference.effect = Effect::Reboot;
        } else if needs_wipe
            && is_ephemeral(&difference.path)
            && ephemeral_loses_limit(rendered, current)
            && is_revert(machine, last, current, rendered, |path| {
                path.starts_with("VolumeConfig: provisioning")
            })
        {
            // The change brings back a size limit of EPHEMERAL that the unproven change removed.
            difference.effect = Effect::Immediate;
        } else if needs_wipe && is_volume_size(&difference.path) {
            if may_grow(&difference.path, current, rendered) == Some(true) {
                difference.effect = Effect::Reboot;
            } else if is_revert(machine, last, current, rendered, is_volume_size) {
                difference.effect = Effect::Immediate;
            }
        }
    }
    assumed_disk
}

/// Whether a difference is in `machine.features`, and a newer Talos applies it at once.
fn is_live_feature(difference: &Difference) -> bool {
    difference.live_since.is_some() && difference.path.starts_with("machine.features.")
}

/// Whether the machine is known to have a feature. The alphas and betas of its first release do not
/// count, because they may lack a controller that applies a setting without a reboot.
fn has_finished(machine: &TalosMachine, feature: Feature) -> bool {
    machine.talos_version().is_some_and(|version| {
        let is_first = Minor::of(version) == Some(feature.since().minor);
        let is_early = is_first && (version.contains("-alpha") || version.contains("-beta"));
        feature.is_in(version) && !is_early
    })
}

/// Whether the settings that `selects_path` selects by path only return to the values that they had
/// before the machine's last change, while that change is unproven (not yet known to work).
///
/// Talos ignores the old disk or the smaller size in such a revert. If Ichor held the revert for a
/// wipe, its other settings would not reach the machine either.
fn is_revert(
    machine: &TalosMachine,
    last: &LastChange,
    current: &Config,
    rendered: &Config,
    selects_path: fn(&str) -> bool,
) -> bool {
    // While a revert waits for its reboot, the change may be proven. The comparison below would then no
    // longer recognize the revert.
    if pending_hash(machine).is_some_and(|pending| pending == hash(&rendered.to_yaml()))
        && pending_blocker(machine).is_none()
    {
        return true;
    }
    let Some(change) = last.unproven() else {
        return false;
    };
    let mut parts = Inventory::of(rendered).since(&Inventory::of(current));
    parts.retain(|part| selects_path(&part.path));
    !parts.is_empty()
        && parts.iter().all(|new| {
            change
                .content
                .parts()
                .iter()
                .any(|old| (old.place, old.before) == (new.place, new.after))
        })
}

/// Returns the installation disk that a configuration selects. Returns `None` if a patch selects
/// the disk with its own expression, which Ichor cannot evaluate.
fn install_disk(machine: &TalosMachine, config: &Config) -> Option<Install> {
    if let Some(document) = find(config, "UnattendedInstallConfig", "") {
        let install = machine.spec.install.clone()?;
        let expression = disk_expression(&install).ok()?;
        return (document["provisioning"]["diskSelector"]["match"] == expression)
            .then_some(install);
    }
    let install = find(config, MAIN, "/machine/install")?;
    // If both fields are set, Talos uses the selector.
    let field = ["diskSelector", "disk"]
        .into_iter()
        .find(|field| !install[*field].is_null())?;
    serde_json::from_value(json!({(field): install[field]})).ok()
}

/// Whether the next boot may grow the volume that `path` refers to. Talos 1.9 to 1.14 grow a volume
/// up to its maximum size in bytes (`volumes/grow.go`). Returns `None` if a maximum size depends on
/// the size of the disk.
fn may_grow(path: &str, current: &Config, rendered: &Config) -> Option<bool> {
    let (volume, _) = path.strip_prefix("VolumeConfig ")?.split_once(':')?;
    let old = provisioning(current, volume)?;
    let new = provisioning(rendered, volume)?;
    let is_growth_enabled = match volume {
        "EPHEMERAL" => new["grow"] != false,
        // Without a maximum size, these volumes are only directories on EPHEMERAL.
        "CRI" | "ETCD" | "KUBELET" | "LOG" => new["grow"] == true && old["maxSize"].is_string(),
        _ => false,
    };
    let limit = |settings: &Value| match settings["maxSize"].as_str() {
        None => Some(u64::MAX),
        Some(size) => size_in_bytes(size).filter(|bytes| *bytes > 0),
    };
    Some(is_growth_enabled && limit(new)? >= limit(old)?)
}

/// Whether EPHEMERAL has its default provisioning in `after`, and differed from that only in size
/// in `before`. The volume then grows at the next boot.
fn ephemeral_loses_limit(before: &Config, after: &Config) -> bool {
    let [old, new] =
        [before, after].map(|config| volume_of(config, "EPHEMERAL").unwrap_or(&Value::Null));
    let disk = &old["provisioning"]["diskSelector"]["match"];
    new["provisioning"].is_null()
        && (disk.is_null() || disk == "system_disk")
        && ["encryption", "filesystem"]
            .iter()
            .all(|field| old[field] == new[field])
}

/// Whether a difference is part of removing the size limit of EPHEMERAL. A difference that
/// [`may_grow`] already covers does not count.
fn removes_ephemeral_limit(difference: &Difference, current: &Config, rendered: &Config) -> bool {
    let path = &difference.path;
    difference.effect == Effect::Installation
        && difference.rendered.is_none()
        && is_ephemeral(path)
        && ephemeral_loses_limit(current, rendered)
        && !(is_volume_size(path) && may_grow(path, current, rendered) == Some(true))
}

fn provisioning<'a>(config: &'a Config, volume: &str) -> Option<&'a Value> {
    Some(&volume_of(config, volume)?["provisioning"])
}

fn volume_of<'a>(config: &'a Config, volume: &str) -> Option<&'a Value> {
    let document = config
        .documents()
        .iter()
        .find(|document| document.kind() == "VolumeConfig" && document.name() == Some(volume))?;
    Some(document.value())
}
