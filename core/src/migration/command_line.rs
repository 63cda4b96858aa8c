//! Finds the kernel arguments that a machine with GRUB loses after a migration.
//!
//! Under contract v1.14, the installer gives GRUB the kernel command line of the new image. Under
//! older contracts, it kept arguments from the running command line.

use crate::MachineExt as _;
use crate::config::image::Upgrade;
use ichor_crds::{TalosClusterSpec, TalosMachine};

/// The name of the setting that decides whether GRUB takes the command line from the image. It is
/// spelled as in the comparison of the settings before and after a migration.
pub(super) const UKI_SETTING: &str = "UnattendedInstallConfig: grubUseUKICmdline";

/// The warning to show if [`UKI_SETTING`] changes.
pub(super) const UKI_WARNING: &str = "a machine that boots with GRUB gets the kernel command line of the image at its next upgrade, and loses all other \
     arguments. Without net.ifnames=0, for example, eth0 gets another name. Read /proc/cmdline of each machine, and put the arguments that it needs \
     into extraKernelArgs of its schematic";

/// The arguments that the boot loader adds, or that every image has or no longer needs
/// (`DefaultArgs` in `pkg/machinery/kernel`).
const DEFAULT_ARGUMENTS: [&str; 16] = [
    "BOOT_IMAGE",
    "console=tty0",
    "consoleblank=0",
    "ima_appraise=fix",
    "ima_hash=sha512",
    "ima_template=ima-ng",
    "init_on_alloc=1",
    "initrd",
    "module.sig_enforce=1",
    "nvme_core.io_timeout=4294967295",
    "printk.devkmsg=on",
    "proc_mem.force_override=never",
    "pti=on",
    "selinux=1",
    "slab_nomerge",
    "talos.platform",
];

/// Whether a machine may boot with GRUB, because it is not known to boot a unified kernel image.
pub fn may_use_grub(machine: &TalosMachine) -> bool {
    machine.running_image().and_then(|image| image.uki) != Some(true)
}

/// Returns the kernel arguments in `command_line` that the machine's next image lacks. Returns only
/// their names, because the values may be secret.
pub fn lost_arguments(
    command_line: &str,
    machine: &TalosMachine,
    cluster: &TalosClusterSpec,
) -> Vec<String> {
    let in_image = image_arguments(machine, cluster).unwrap_or_default();
    let lost = command_line.split_whitespace().filter_map(|argument| {
        let name = argument.split_once('=').map_or(argument, |(name, _)| name);
        let stays = DEFAULT_ARGUMENTS.contains(&argument)
            || DEFAULT_ARGUMENTS.contains(&name)
            || in_image.iter().any(|kept| kept == argument);
        (!stays).then(|| name.to_owned())
    });
    let mut lost: Vec<String> = lost.collect();
    lost.dedup();
    lost
}

/// Returns the kernel arguments of the image that the machine's next upgrade would install.
fn image_arguments(machine: &TalosMachine, cluster: &TalosClusterSpec) -> Option<Vec<String>> {
    let running = machine.running_image()?;
    let upgrade = Upgrade::new(&cluster.talos_version, None, machine, cluster).ok()?;
    let chosen = upgrade.choose(running).ok()?;
    Some(upgrade.kernel_arguments(&chosen.image, running))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_argument_is_lost_unless_the_next_image_has_it() {
        let line = "BOOT_IMAGE=/A/vmlinuz talos.platform=metal console=tty0 net.ifnames=0 talos.config=https://a.example/?token=1 pti=on";
        let machine = json!({
            "metadata": {"name": "a"}, "spec": {"approval": "Approved", "identity": {"uuid": "a"}},
            "status": {"talosVersion": "v1.14.0", "runningImage": {"platform": "metal", "secureBoot": false}},
        });
        let machine = serde_json::from_value(machine).expect("a machine");
        for (schematic, want) in [
            (None, "net.ifnames talos.config"),
            (
                Some("customization: {extraKernelArgs: [net.ifnames=0]}"),
                "talos.config",
            ),
        ] {
            let cluster = json!({
                "endpoint": "https://a:6443", "talosVersion": "v1.14.0", "kubernetesVersion": "v1.35.1", "secretsBundleRef": {"name": "a"},
                "kubernetesAccess": "bundle", "schematic": schematic,
            });
            let cluster = serde_json::from_value(cluster).expect("a spec");
            assert_eq!(lost_arguments(line, &machine, &cluster).join(" "), want);
        }
    }
}
