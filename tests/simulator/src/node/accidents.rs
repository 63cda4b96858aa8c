//! What tests let go wrong with installations and boots, and what a person does about it.

use std::time::{Duration, Instant};

use super::NodeHandle;
use super::slots::Boot;
use crate::spec::DiskSpec;

impl NodeHandle {
    /// Lets the pull of the first installation fail with this error, until it is `None` again.
    pub fn fail_first_install(&self, error: Option<&str>) {
        let error = error.map(str::to_owned);
        self.node.change(|state| state.install_error = error);
    }

    /// Lets the installer of the next first installation exit after it has written the partitions.
    pub fn break_first_install(&self) {
        self.node.change(|state| state.breaks_first_install = true);
    }

    /// Lets the next installer of an upgrade fail, without a change of the disk.
    pub fn fail_next_install(&self) {
        self.node.change(|state| state.fails_next_install = true);
    }

    /// Lets the Talos of the next upgrade fail before its API starts. The machine then boots its other slot.
    pub fn fail_next_boot(&self) {
        self.node
            .change(|state| state.slots.next_installation = Boot::FallsBack);
    }

    /// Lets the Talos of the next upgrade hang in each of its boots.
    pub fn hang_next_boot(&self) {
        self.node
            .change(|state| state.slots.next_installation = Boot::Hangs);
    }

    /// Lets the Talos of a worker's next upgrade stay at stage `booting`, because the service of an extension waits.
    pub fn stall_next_boot(&self) {
        self.node
            .change(|state| state.slots.next_installation = Boot::Stalls);
    }

    /// Sets whether its name servers and its time servers respond.
    pub fn set_servers(&self, has_names: bool, has_time: bool) {
        self.node.change(|state| {
            state.lacks_name_server = !has_names;
            state.lacks_time_server = !has_time;
        });
    }

    /// Restarts the machine, and chooses the entry of its boot menu that is not the default.
    pub fn boot_previous_entry(&self) {
        self.node.switch_off();
        self.node.change(|state| state.slots.chooses_other = true);
        self.node.switch_on();
    }

    /// Switches the default entry and reboots, like `talosctl rollback`. The call is not recorded.
    pub fn roll_back(&self) {
        self.node.change(|state| state.slots.roll_back());
        self.node.reboot();
    }

    /// Erases the system disk with a rescue system, and boots the installation medium.
    pub fn erase_disk(&self) {
        self.node.switch_off();
        self.node.wipe_etcd();
        self.node.change(|state| {
            state.wipe_state();
            state.ephemeral = false;
            state.erase_system_disk(&self.node.machine.spec);
        });
        self.node.switch_on();
    }

    /// Restarts the kubelet, like `talosctl service kubelet restart`. The call is not recorded.
    pub fn restart_kubelet(&self) {
        self.node.restart_kubelet();
    }

    /// Freezes the kubelet until it is restarted. Talos does not restart it, and its Node keeps its last status.
    pub fn hang_kubelet(&self) {
        self.node
            .change(|state| state.kubelet_hangs_since = Some(Instant::now()));
    }

    /// Kills the process of the kubelet. Talos notes that in the events of the service, and starts the process again after `pause`, which
    /// is five seconds on a real machine (`system/runner/restart/restart.go`).
    pub fn kill_kubelet(&self, pause: Duration) {
        self.node.change(|state| {
            let now = state.timestamp();
            state.kubelet_exits.push(now);
            state.kubelet_from = Instant::now() + pause;
        });
    }

    /// Plugs a disk in.
    pub fn attach_disk(&self, disk: DiskSpec) {
        self.node.change(|state| {
            state.disks.push(disk);
            state.provision_volumes();
        });
    }

    /// Unplugs a disk. Its volumes stay ready until the next boot, and keep their partitions.
    pub fn detach_disk(&self, name: &str) {
        self.node
            .change(|state| state.disks.retain(|disk| disk.name != name));
    }

    /// Sets the condition `DiskPressure` of its Node, which stays ready.
    pub fn set_disk_pressure(&self, has_pressure: bool) {
        self.node
            .change(|state| state.has_disk_pressure = has_pressure);
    }

    /// Lets the health checks of containerd, the CRI and the kubelet fail for this time, as under load. A reboot ends that.
    pub fn flap(&self, duration: Duration) {
        let end = Instant::now() + duration;
        self.node.change(|state| state.flaps_until = Some(end));
    }
}
