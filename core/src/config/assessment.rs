//! Decides what a change needs on one machine. The table of effects has the worst case, and the machine's version, disks and lists may allow
//! less [compare-by-meaning].

use super::lookup::{MAIN, find};
use crate::common::text::hash;
use crate::common::version::Minor;
use crate::last_change::LastChange;
use ichor_crds::conditions::machine::{INSTALL_TIME_ONLY_CHANGE, REBOOT_REQUIRED};
use ichor_crds::conditions::{CHANGE_ASSESSED, READY};
use ichor_crds::{Install, TalosMachine};
use ichor_machineconfig::{
    Concealed, Config, DIFFERENCES_MAX, Detail, Difference, Effect, Inventory, disk_expression,
    effect, size_in_bytes,
};
use serde_json::{Value, json};

/// What has decided the effects of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Basis {
    /// The table, because nothing about the machine matters.
    Table,
    /// The machine. The condition `ChangeAssessed` records this, so that the change does not look inherited in the next reconcile.
    Machine,
    /// The same for a change of the old features. It has another reason, because releases up to 0.7.0 have always rebooted for those.
    MachineWithFeatures,
    /// The table, because an earlier release may have held or staged this very configuration. An upgrade of Ichor must not release it.
    Inherited,
}

impl Basis {
    /// Returns the reason of the condition `ChangeAssessed`, if there is one.
    pub(crate) fn reason(self) -> Option<&'static str> {
        match self {
            Self::Machine => Some("ByMachine"),
            Self::MachineWithFeatures => Some("ByMachineWithFeatures"),
            Self::Table | Self::Inherited => None,
        }
    }
}

/// A configuration for a machine, compared with the one that it runs.
pub(super) struct Assessment {
    pub config: Config,
    pub differences: Vec<Difference>,
    pub basis: Basis,
    /// The new installation disk. The effects assume that Talos runs from it.
    pub assumed_disk: Option<Install>,
}

impl Assessment {
    pub fn of(
        machine: &TalosMachine,
        last: &LastChange,
        current: &Config,
        declared: Config,
        concealed: &Concealed,
    ) -> Self {
        let mut literal = Self {
            differences: concealed.diff(current, &declared),
            config: declared,
            basis: Basis::Table,
            assumed_disk: None,
        };
        if effect(&literal.differences) == Effect::Immediate {
            return literal;
        }
        let config = literal.config.clone().in_order_of(current);
        let mut details = concealed.details(current, &config);
        let assumed_disk = lower_effects(&mut details, machine, last, current, &config);
        let basis = if details.iter().any(is_live_feature) {
            Basis::MachineWithFeatures
        } else {
            Basis::Machine
        };
        let depends_on_version = details.iter().any(|detail| detail.is_live_since_1_14);
        let differences: Vec<_> = details
            .into_iter()
            .map(|detail| detail.difference)
            .collect();
        if differences == literal.differences && config == literal.config && !depends_on_version {
            return literal;
        }
        let mut listed = literal.differences.iter();
        let was_held = is_assessed_by_earlier(machine, &literal.config)
            && listed.any(|difference| ends_limit(difference, current, &config));
        if was_held || is_inherited(machine, last, &literal.config) {
            literal.basis = Basis::Inherited;
            return literal;
        }
        Self {
            config,
            differences,
            basis,
            assumed_disk,
        }
    }
}

/// Lists the differences for a person, with their effects on this machine.
pub fn shown(
    machine: &TalosMachine,
    last: &LastChange,
    current: &Config,
    rendered: &Config,
    concealed: &Concealed,
) -> Vec<Difference> {
    if (is_inherited(machine, last, rendered) || is_assessed_by_earlier(machine, rendered))
        && Assessment::of(machine, last, current, rendered.clone(), concealed).basis
            == Basis::Inherited
    {
        return concealed.diff(current, rendered);
    }
    let ordered = rendered.clone().in_order_of(current);
    let mut details = concealed.details(current, &ordered);
    lower_effects(&mut details, machine, last, current, &ordered);
    details.into_iter().map(Detail::labelled).collect()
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

/// The status has this configuration already, but no assessment. The reason of `Ready` would not do, because a lost connection replaces it.
fn is_inherited(machine: &TalosMachine, last: &LastChange, declared: &Config) -> bool {
    machine.status.as_ref().is_some_and(|status| {
        let has = |kind: &str| {
            let mut conditions = status.conditions.iter();
            conditions.any(|condition| condition.type_ == kind && condition.status == "True")
        };
        // The machine has run this configuration before. Unless its correction is staged or held, the difference is only drift.
        let is_drift = status.applied_hash == status.config_hash
            && last.reboot.is_none()
            && !status.conditions.iter().any(|condition| {
                [INSTALL_TIME_ONLY_CHANGE, REBOOT_REQUIRED].contains(&condition.reason.as_str())
            });
        !has(READY)
            && !is_drift
            && !has(CHANGE_ASSESSED)
            && status.config_hash == Some(hash(&declared.to_yaml()))
    })
}

/// Returns the disk that the new effects assume.
fn lower_effects(
    details: &mut [Detail],
    machine: &TalosMachine,
    last: &LastChange,
    current: &Config,
    rendered: &Config,
) -> Option<Install> {
    // The last difference stands for unlisted ones.
    if details.len() >= DIFFERENCES_MAX {
        return None;
    }
    let mut assumed_disk = None;
    for detail in details {
        if is_live_feature(detail) && is_assessed_without_features(machine, rendered) {
            detail.is_live_since_1_14 = false;
        }
        let difference = &mut detail.difference;
        let needs_wipe = difference.effect == Effect::Installation;
        // Talos does not reload udev when its last rule is removed.
        let ends_rules = difference.path.starts_with("machine.udev")
            && find(rendered, MAIN, "/machine/udev/rules/0").is_none();
        if detail.is_live_since_1_14 && runs_1_14(machine) && !ends_rules {
            difference.effect = Effect::Immediate;
        } else if needs_wipe && is_install_disk(&difference.path) {
            if is_revert(last, current, rendered, is_install_disk) {
                difference.effect = Effect::Immediate;
            } else if let Some(disk) = install_disk(machine, rendered) {
                difference.effect = Effect::Immediate;
                assumed_disk = Some(disk);
            }
        } else if ends_limit(difference, current, rendered) {
            difference.effect = Effect::Reboot;
        } else if needs_wipe
            && is_ephemeral(&difference.path)
            && loses_its_limit(rendered, current)
            && is_revert(last, current, rendered, |part| {
                part.starts_with("VolumeConfig: provisioning")
            })
        {
            difference.effect = Effect::Immediate;
        } else if needs_wipe && is_volume_size(&difference.path) {
            if grows(&difference.path, current, rendered) == Some(true) {
                difference.effect = Effect::Reboot;
            } else if is_revert(last, current, rendered, is_volume_size) {
                difference.effect = Effect::Immediate;
            }
        }
    }
    assumed_disk
}

fn is_live_feature(detail: &Detail) -> bool {
    detail.is_live_since_1_14 && detail.difference.path.starts_with("machine.features.")
}

/// Whether release 0.6.0 or 0.7.0 has assessed this very configuration. It stays staged or held, with that order of its lists.
fn is_assessed_without_features(machine: &TalosMachine, rendered: &Config) -> bool {
    machine.status.as_ref().is_some_and(|status| {
        let mut conditions = status.conditions.iter();
        conditions.any(|condition| {
            condition.type_ == CHANGE_ASSESSED
                && Some(condition.reason.as_str()) != Basis::MachineWithFeatures.reason()
        }) && status.config_hash == Some(hash(&rendered.to_yaml()))
    })
}

/// Whether the machine is known to run Talos 1.14 or later. An early pre-release may lack a controller.
fn runs_1_14(machine: &TalosMachine) -> bool {
    let status = machine.status.as_ref();
    let version = status.and_then(|status| status.talos_version.as_deref());
    version.is_some_and(|version| {
        let is_early = version.starts_with("v1.14.0-alpha") || version.starts_with("v1.14.0-beta");
        Minor::of(version) >= Some(Minor::new(1, 14)) && !is_early
    })
}

/// Whether these settings only return to their values before the machine's unproven change. Talos ignores the old disk and the smaller size,
/// and a hold would keep the rest of a revert from the machine.
fn is_revert(
    last: &LastChange,
    current: &Config,
    rendered: &Config,
    includes: fn(&str) -> bool,
) -> bool {
    // Staging the revert has ended the record.
    let staged = last
        .reboot
        .as_ref()
        .and_then(|reboot| reboot.config_hash.as_ref());
    if staged.is_some_and(|staged| *staged == hash(&rendered.to_yaml())) {
        return true;
    }
    let Some(change) = last.unproven() else {
        return false;
    };
    let mut parts = Inventory::of(rendered).since(&Inventory::of(current));
    parts.retain(|part| includes(&part.path));
    !parts.is_empty()
        && parts.iter().all(|new| {
            let mut recorded = change.content.parts().iter();
            recorded.any(|old| (old.place, old.before) == (new.place, new.after))
        })
}

/// Returns the disk that a configuration selects; `None` for an expression from a patch, which Ichor cannot evaluate.
fn install_disk(machine: &TalosMachine, config: &Config) -> Option<Install> {
    if let Some(document) = find(config, "UnattendedInstallConfig", "") {
        let install = machine.spec.install.clone()?;
        let expression = disk_expression(&install).ok()?;
        return (document["provisioning"]["diskSelector"]["match"] == expression)
            .then_some(install);
    }
    let install = find(config, MAIN, "/machine/install")?;
    // Talos prefers the selector.
    let mut fields = ["diskSelector", "disk"].into_iter();
    let field = fields.find(|field| !install[*field].is_null())?;
    serde_json::from_value(json!({(field): install[field]})).ok()
}

/// Whether the next boot may grow the volume of a path. Talos 1.9 to 1.14 do that up to a size in bytes (`volumes/grow.go`), so this is
/// `None` for a size that depends on the disk.
fn grows(path: &str, current: &Config, rendered: &Config) -> Option<bool> {
    let (volume, _) = path.strip_prefix("VolumeConfig ")?.split_once(':')?;
    let old = provisioning(current, volume)?;
    let new = provisioning(rendered, volume)?;
    let is_on = match volume {
        "EPHEMERAL" => new["grow"] != false,
        // Without a size, these are directories.
        "CRI" | "ETCD" | "KUBELET" | "LOG" => new["grow"] == true && old["maxSize"].is_string(),
        _ => false,
    };
    let limit = |settings: &Value| match settings["maxSize"].as_str() {
        None => Some(u64::MAX),
        Some(size) => size_in_bytes(size).filter(|bytes| *bytes > 0),
    };
    Some(is_on && limit(new)? >= limit(old)?)
}

/// Whether EPHEMERAL returns to its defaults, and had only another size. It then grows at the next boot.
fn loses_its_limit(current: &Config, rendered: &Config) -> bool {
    let [old, new] =
        [current, rendered].map(|config| volume_of(config, "EPHEMERAL").unwrap_or(&Value::Null));
    let disk = &old["provisioning"]["diskSelector"]["match"];
    new["provisioning"].is_null()
        && (disk.is_null() || disk == "system_disk")
        && ["encryption", "filesystem"]
            .iter()
            .all(|field| old[field] == new[field])
}

/// Whether a difference belongs to the removal of EPHEMERAL's limit, and is more than a larger size. Release 0.6.0 has held that for a wipe.
fn ends_limit(difference: &Difference, current: &Config, rendered: &Config) -> bool {
    let path = &difference.path;
    difference.effect == Effect::Installation
        && difference.rendered.is_none()
        && is_ephemeral(path)
        && loses_its_limit(current, rendered)
        && !(is_volume_size(path) && grows(path, current, rendered) == Some(true))
}

/// Whether release 0.6.0 has assessed this very configuration. It wrote the type of the condition as its reason.
fn is_assessed_by_earlier(machine: &TalosMachine, declared: &Config) -> bool {
    machine.status.as_ref().is_some_and(|status| {
        let mut conditions = status.conditions.iter();
        conditions.any(|condition| condition.reason == CHANGE_ASSESSED)
            && status.config_hash == Some(hash(&declared.to_yaml()))
    })
}

fn provisioning<'a>(config: &'a Config, volume: &str) -> Option<&'a Value> {
    Some(&volume_of(config, volume)?["provisioning"])
}

fn volume_of<'a>(config: &'a Config, volume: &str) -> Option<&'a Value> {
    let mut documents = config.documents().iter();
    let found = documents
        .find(|document| document.kind() == "VolumeConfig" && document.name() == Some(volume))?;
    Some(found.value())
}
