//! Determines when a changed setting takes effect on a machine that runs.
//!
//! Talos 1.9 to 1.13 apply some settings only with a reboot. Talos 1.14 accepts every change without one, but some
//! services read their settings only when they start. The table has the greatest effect in all of these versions, and
//! the feature with which a newer Talos needs less.

use crate::talos::features::Feature;
use crate::talos::kinds;
use serde_json::Value;

/// When changed settings take effect on a machine that runs, in ascending order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effect {
    /// Talos applies them at once. It uses those of the installer in the next upgrade.
    #[default]
    Immediate,
    /// They take effect after a reboot.
    Reboot,
    /// Talos reads them only when it is installed or creates a volume. So the machine must be reset.
    Installation,
}

/// The effect of a setting in all releases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Timing {
    Immediate,
    Reboot,
    Installation,
    /// The setting needs a reboot, unless Talos has this feature.
    LiveSince(Feature),
}
use Timing::{Immediate, Installation, LiveSince, Reboot};

impl Timing {
    fn worst_effect(self) -> Effect {
        match self {
            Immediate => Effect::Immediate,
            Reboot | LiveSince(_) => Effect::Reboot,
            Installation => Effect::Installation,
        }
    }
}

/// Ends the path of a value or a document that is added as a whole.
const ADDED: &str = "(added)";
/// Ends the path of a value or a document that is removed as a whole.
const REMOVED: &str = "(removed)";

/// The effects of a kind by paths, which include everything below them. `*` is any item of a list or any key of a map,
/// and the empty path is the whole document. The longest path decides.
///
/// The comments name the source in Talos, below `internal/app/machined/pkg`, and its version.
pub(crate) type Effects = &'static [(Timing, &'static [&'static str])];

pub(super) const LIVE: Effects = &[(Immediate, &[""])];
pub(super) const AT_BOOT: Effects = &[(Reboot, &[""])];

pub(super) const MAIN_DOCUMENT: Effects = &[
    (Reboot, &[""]),
    // runtime/v1alpha1/v1alpha1_runtime.go, CanApplyImmediate: the same fields from v1.9.0 to v1.13.9
    (
        Immediate,
        &[
            "cluster",
            "debug",
            "machine.acceptedCAs",
            "machine.ca",
            "machine.certSANs",
            "machine.controlPlane",
            "machine.features.hostDNS",
            "machine.features.imageCache",
            "machine.features.kubePrism",
            "machine.features.kubernetesTalosAPIAccess",
            "machine.features.nodeAddressSortAlgorithm",
            "machine.install",
            "machine.kernel",
            "machine.kubelet",
            "machine.logging",
            "machine.network",
            "machine.nodeAnnotations",
            "machine.nodeLabels",
            "machine.nodeTaints",
            "machine.pods",
            "machine.registries",
            "machine.seccompProfiles",
            "machine.sysctls",
            "machine.sysfs",
            "machine.time",
        ],
    ),
    // controllers/files/udev.go and controllers/cri, v1.14.0. Of the features, nothing reads the first two any more, and the
    // controller of the host name watches the third.
    (
        LiveSince(Feature::LiveSettings),
        &[
            "machine.baseRuntimeSpecOverrides",
            "machine.features.apidCheckExtKeyUsage",
            "machine.features.rbac",
            "machine.features.stableHostname",
            "machine.udev",
        ],
    ),
    (
        LiveSince(Feature::TrustdKeyUsage),
        &["machine.features.trustdCheckExtKeyUsage"],
    ),
    // As in `ETCD`.
    (LiveSince(Feature::EtcdControllers), &["cluster.etcd"]),
    // As in `REGISTRY_AUTH`.
    (
        LiveSince(Feature::LiveSettings),
        &["machine.registries.config.*.auth"],
    ),
    // As in `KERNEL_MODULE`.
    (Reboot, &["machine.kernel.modules"]),
    (Immediate, &["machine.kernel.modules[*](added)"]),
    // As in `INSTALLATION`. With another contract, the settings only move to that document.
    (
        Installation,
        &["machine.install.disk", "machine.install.diskSelector"],
    ),
    (
        Immediate,
        &["machine.install(added)", "machine.install(removed)"],
    ),
    // The data of the old role remains, such as a member of etcd.
    (Installation, &["machine.type"]),
    // As in `SYSTEM_VOLUME`.
    (Installation, &["machine.systemDiskEncryption"]),
    (
        Reboot,
        &[
            "machine.systemDiskEncryption.ephemeral.keys",
            "machine.systemDiskEncryption.state.keys",
        ],
    ),
];

/// controllers/etcd/service.go, v1.15.0: Talos restarts etcd. Earlier releases start it once for each boot.
pub(super) const ETCD: Effects = &[(LiveSince(Feature::EtcdControllers), &[""])];

/// controllers/cri/service.go, v1.14.0: Talos restarts containerd. Earlier releases do not (talos#12725).
pub(super) const REGISTRY_AUTH: Effects = &[(LiveSince(Feature::LiveSettings), &[""])];

/// controllers/{hypervisor,storage,containers,k8s}, v1.15.0: controllers watch these documents.
pub(super) const WORKLOAD: Effects = &[(LiveSince(Feature::LiveWorkloads), &[""])];

/// runtime/v1alpha1/v1alpha1_sequencer_tasks.go, v1.15.0: the isolation of workloads is chosen once for each boot.
pub(super) const SECURITY: Effects = &[
    (Reboot, &[""]),
    (LiveSince(Feature::LiveWorkloads), &["ignoreCtrlAltDelete"]),
];

/// controllers/runtime/kernel_module_spec.go, v1.14.0-rc.1: modules are loaded once, and never unloaded.
pub(super) const KERNEL_MODULE: Effects = &[(Reboot, &[""]), (Immediate, &[ADDED])];

/// runtime/v1alpha1/v1alpha1_sequencer_tasks.go and controllers/runtime/unattended_install.go, v1.14.0-rc.1: an upgrade
/// uses all settings but the disk.
pub(super) const INSTALLATION: Effects = &[
    (Immediate, &["", ADDED, REMOVED]),
    (Installation, &["provisioning.diskSelector"]),
];

/// controllers/block/internal/volumes/{locate,format,encrypt}.go, v1.14.0-rc.1: a volume is created once. Encryption
/// fails at the next boot if the volume is not encrypted. Keys are exchanged when it is opened.
pub(super) const SYSTEM_VOLUME: Effects = &[
    (Reboot, &["", "encryption.allowDiscards", "encryption.keys"]),
    (Installation, &["encryption", "filesystem", "provisioning"]),
    // controllers/block/{volume_trim,fs_scrub}_schedule.go, v1.14.0-rc.1
    (Immediate, &["scrub", "trim"]),
];

/// A volume that Talos creates in addition to its own, and otherwise treats like those.
pub(super) const USER_VOLUME: Effects = &[
    (Reboot, &["", "encryption.allowDiscards", "encryption.keys"]),
    (Installation, &["encryption", "filesystem", "volumeType"]),
    // controllers/block/volume_manager.go, v1.14.0-rc.1: a volume that waits for a disk uses the new settings at once.
    // One that exists only grows, at the next boot.
    (
        Immediate,
        &[ADDED, REMOVED, "provisioning", "scrub", "trim"],
    ),
    // controllers/block/internal/volumes, v1.15.0: a partition grows at once with its disk, but not with these settings.
    (Reboot, &["provisioning.grow", "provisioning.maxSize"]),
    (
        LiveSince(Feature::LiveWorkloads),
        &["mount.group", "mount.mode", "mount.owner"],
    ),
];

/// A volume that Talos only mounts.
pub(super) const FOREIGN_VOLUME: Effects = &[
    (Reboot, &[""]),
    (Immediate, &[ADDED, REMOVED, "scrub", "trim"]),
];

/// controllers/storage, v1.14.0-rc.1: groups, volumes and arrays are created, and never removed.
pub(super) const CREATED_ONCE: Effects = &[(Reboot, &[""]), (Immediate, &[ADDED, REMOVED])];

/// The file that customizes containerd.
pub const CRI_FILE: &str = "/etc/cri/conf.d/20-customization.part";

/// Returns the feature with which Talos applies a setting at once.
pub(crate) fn live_since(kind: &str, path: &str) -> Option<Feature> {
    match timing(kind, path) {
        LiveSince(feature) => Some(feature),
        Immediate | Reboot | Installation => None,
    }
}

/// The same for the change of a file. A new `op` that requires an existing file may fail the next boot, so a reboot has to prove it.
pub(crate) fn file_live_since(old: Option<&Value>, new: Option<&Value>) -> Option<Feature> {
    let boots =
        |new: &Value| new["op"] == "create" || old.is_some_and(|old| old["op"] == new["op"]);
    let is_live = new.or(old).is_some_and(|file| file["path"] == CRI_FILE) && new.is_none_or(boots);
    is_live.then_some(Feature::LiveSettings)
}

/// The effect of a value or a document that is added or removed as a whole; `None` if it depends on the settings in it.
pub(crate) fn of_whole(kind: &str, path: &str, added: bool) -> Option<Effect> {
    let change = if added { ADDED } else { REMOVED };
    let place = format!("{path}{change}");
    let mut paths = paths(kind).filter(|(path, _)| path.ends_with(change));
    let found = paths.find(|(path, _)| covers(path, &place));
    found.map(|(_, timing)| timing.worst_effect())
}

/// The effect of any other setting. That of an unknown kind is taken to need a reboot.
pub(crate) fn of_setting(kind: &str, path: &str) -> Effect {
    timing(kind, path).worst_effect()
}

fn timing(kind: &str, path: &str) -> Timing {
    let paths = paths(kind).filter(|(it, _)| covers(it, path));
    let longest = paths.max_by_key(|(path, _)| path.len());
    longest.map_or(Reboot, |(_, timing)| timing)
}

fn paths(kind: &str) -> impl Iterator<Item = (&'static str, Timing)> {
    let effects = kinds::of(kind).map_or_default(|row| row.effects);
    effects
        .iter()
        .flat_map(|(timing, paths)| paths.iter().map(move |path| (*path, *timing)))
}

/// Whether a place is at the path or below it.
fn covers(path: &str, place: &str) -> bool {
    let ends = |rest: &str| rest.is_empty() || rest.starts_with(['.', '[']);
    match path.split_once('*') {
        None => {
            let rest = place.strip_prefix(path);
            rest.is_some_and(|rest| path.is_empty() || ends(rest))
        }
        // The keys of maps may contain dots.
        Some((start, end)) => place.strip_prefix(start).is_some_and(|rest| {
            let mut found = rest.match_indices(end);
            // The position in one list does not stand for a list below it.
            let is_one_step = |at: usize| !start.ends_with('[') || !rest[..at].contains(']');
            found.any(|(at, _)| is_one_step(at) && ends(&rest[at + end.len()..]))
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::talos::kinds::MAIN;
    use crate::talos::schema::{self, Type};
    use Effect::{Immediate, Installation, Reboot};

    fn below(ty: &'static Type, part: &str) -> Option<&'static Type> {
        match ty {
            Type::Pointer(inner) => below(inner, part),
            Type::List(of) | Type::Map(of) if part == "*" => Some(of),
            Type::Struct(name) => schema::fields(name).get(part).map(|it| &it.ty),
            _ => None,
        }
    }

    /// A misspelled name would never match.
    #[test]
    fn every_kind_and_path_of_the_table_exists() {
        for row in kinds::ROWS {
            assert!(
                paths(row.kind).any(|(path, _)| path.is_empty()),
                "{}",
                row.kind
            );
            for (path, _) in paths(row.kind) {
                let field = path.trim_end_matches(ADDED).trim_end_matches(REMOVED);
                let field = field.replace("[*]", ".*");
                let parts = || field.split('.').filter(|part| !part.is_empty());
                // Some volumes have no file system and no type.
                let mut alike = kinds::ROWS
                    .iter()
                    .filter(|other| other.effects == row.effects);
                let exists = alike.any(|other| {
                    let ty = schema::kind(other.kind).map(|it| &it.ty);
                    ty.and_then(|ty| parts().try_fold(ty, below)).is_some()
                });
                assert!(exists, "{}: {path}", row.kind);
            }
        }
    }

    #[test]
    fn the_longest_path_decides() {
        for (kind, path, want) in [
            (MAIN, "machine.sysctls.vm.x", Immediate),
            (MAIN, "machine.ca.key", Immediate),
            // Not `machine.ca`.
            (MAIN, "machine.cam", Reboot),
            (MAIN, "machine.env.HTTP_PROXY", Reboot),
            (MAIN, "cluster.etcd.image", Reboot),
            (MAIN, "machine.registries.config.ghcr.io.tls.ca", Immediate),
            (MAIN, "machine.registries.config.ghcr.io.auth.auth", Reboot),
            (
                MAIN,
                "machine.systemDiskEncryption.state.provider",
                Installation,
            ),
            (
                MAIN,
                "machine.systemDiskEncryption.state.keys[0].slot",
                Reboot,
            ),
            ("HostnameConfig", "hostname", Immediate),
            ("NewConfig", "field", Reboot),
            ("CPUPartitionConfig", "", Reboot),
            ("UserVolumeConfig", "provisioning.maxSize", Reboot),
        ] {
            assert_eq!(of_setting(kind, path), want, "{kind} {path}");
        }
        let owner = live_since("UserVolumeConfig", "mount.owner");
        assert_eq!(owner, Some(Feature::LiveWorkloads));
        for (kind, path, added, want) in [
            (MAIN, "machine.kernel.modules[12]", true, Some(Immediate)),
            (MAIN, "machine.kernel.modules[12]", false, None),
            (MAIN, "machine.kernel.modules", true, None),
            (MAIN, "machine.kernel.modules[1].parameters[0]", true, None),
            ("UserVolumeConfig", "", true, Some(Immediate)),
            ("VolumeConfig", "", true, None),
        ] {
            assert_eq!(of_whole(kind, path, added), want, "{kind} {path} {added}");
        }
    }
}
