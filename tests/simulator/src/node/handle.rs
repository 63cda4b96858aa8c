//! Actions of tests on a machine.

use std::net::IpAddr;
use std::sync::Arc;

use anyhow::{Context, Result};

use super::{Node, ResetPlan, Stage};
use crate::calls::{Call, Fault};
use crate::config::Change;
use crate::data::Database;
use crate::methods::database;
use crate::proto::machine::ApplyConfigurationRequest;
use crate::proto::machine::apply_configuration_request::Mode;
use crate::spec::{DiskSpec, KubernetesNode, NodeSpec};

/// A node of a running fleet.
#[derive(Clone)]
pub struct NodeHandle {
    pub(crate) node: Arc<Node>,
}

impl NodeHandle {
    /// Returns the name in the fleet.
    pub fn name(&self) -> &str {
        &self.node.machine.name
    }

    /// Returns the address of the API.
    pub fn address(&self) -> IpAddr {
        self.node.read(|state| state.address)
    }

    /// Returns the SMBIOS UUID.
    pub fn uuid(&self) -> &str {
        &self.node.machine.uuid
    }

    /// Returns the SMBIOS serial number.
    pub fn serial(&self) -> &str {
        &self.node.machine.serial
    }

    /// Returns the MAC addresses of the links.
    pub fn macs(&self) -> Vec<String> {
        self.node
            .machine
            .macs
            .iter()
            .map(|mac| crate::resources::mac_text(mac))
            .collect()
    }

    /// Returns the current hostname.
    pub fn hostname(&self) -> String {
        self.node.read(|state| state.hostname(&self.node.machine))
    }

    /// Returns the stage. Without power, this is the last one.
    pub fn stage(&self) -> Stage {
        self.node.read(|state| state.stage)
    }

    /// Returns whether the API listens.
    pub fn serving(&self) -> bool {
        self.node.read(|state| state.serving)
    }

    /// Returns whether a new connection gets an answer. The kernel gives all local callers the address 127.0.0.1.
    pub fn is_reachable(&self) -> bool {
        self.node.is_reachable_from([127, 0, 0, 1].into())
    }

    /// Returns whether the machine runs without a configuration.
    pub fn in_maintenance(&self) -> bool {
        self.node
            .read(|state| state.serving && state.config.is_none())
    }

    /// Returns whether the machine has power.
    pub fn is_on(&self) -> bool {
        self.node.read(|state| state.on)
    }

    /// Returns the boot ID.
    pub fn boot_id(&self) -> String {
        self.node.read(|state| state.boot_id.clone())
    }

    /// Returns the version of the Talos that it runs, such as `v1.14.0`.
    pub fn talos_version(&self) -> String {
        self.node.release().version
    }

    /// Returns the schematic of the Talos that it runs.
    pub fn schematic(&self) -> Option<String> {
        self.node.release().schematic
    }

    /// Returns the images that upgrades have installed, in order. They have the names with which they were pulled.
    pub fn installs(&self) -> Vec<String> {
        self.node.read(|state| state.installs.clone())
    }

    /// Returns whether an ApplyConfiguration is in progress. It has no effect if its connection is closed now.
    pub fn is_applying(&self) -> bool {
        self.node.read(|state| state.applying)
    }

    /// Makes the definition of the API server older, as if this time had passed.
    pub fn age_api_server(&self, seconds: i64) {
        self.node
            .change(|state| state.api_server.defined.1.seconds -= seconds);
    }

    /// Returns the node identity, which changes when STATE is wiped.
    pub fn node_identity(&self) -> String {
        self.node.read(|state| state.identity.clone())
    }

    /// Returns the etcd member ID on its disk.
    pub fn etcd_member_id(&self) -> Option<u64> {
        self.node.read(|state| state.member)
    }

    /// Returns whether its etcd process runs.
    pub fn etcd_running(&self) -> bool {
        self.node.read(|state| state.etcd_running)
    }

    /// Returns whether the container runtime of a configured machine is healthy. Bootstrap is accepted then.
    pub fn runtime_ready(&self) -> bool {
        self.node
            .read(|state| state.runtime && state.sequence.is_none())
    }

    /// Returns the partitions that the last reset wiped.
    pub fn wiped(&self) -> Vec<String> {
        self.node.read(|state| state.wiped.clone())
    }

    /// Returns the requests that were ignored because another sequence held the lock.
    pub fn sequence_errors(&self) -> Vec<String> {
        self.node.read(|state| state.sequence_errors.clone())
    }

    /// Returns all calls so far, in order of arrival.
    pub fn calls(&self) -> Vec<Call> {
        self.node.ledger.calls()
    }

    /// Returns the calls of one method (without its service).
    pub fn calls_of(&self, method: &str) -> Vec<Call> {
        self.calls()
            .into_iter()
            .filter(|call| call.name() == method)
            .collect()
    }

    /// Returns the mode of each ApplyConfiguration, and whether it was a dry run.
    pub fn applies(&self) -> Vec<(Mode, bool)> {
        let apply = |call: &Call| Some((call.apply_mode()?, call.is_dry_run()));
        self.calls().iter().filter_map(apply).collect()
    }

    /// Deletes the recorded calls.
    pub fn forget_calls(&self) {
        self.node.ledger.forget();
    }

    /// Adds a fault.
    pub fn fault(&self, fault: Fault) {
        self.node.ledger.add_fault(fault);
    }

    /// Removes all faults. Held calls continue.
    pub fn clear_faults(&self) {
        self.node.ledger.clear_faults();
    }

    /// Returns whether a snapshot waits because of [`Action::HoldSnapshot`](crate::Action::HoldSnapshot).
    pub fn holds_snapshot(&self) -> bool {
        self.node.ledger.holds_snapshot()
    }

    /// Returns the path of the file that EtcdRecover has stored. A recovery deletes it.
    pub fn uploaded_snapshot(&self) -> Option<std::path::PathBuf> {
        self.node
            .read(|state| Some(state.upload.as_ref()?.0.clone()))
    }

    /// Empties the data directory of etcd. If the machine has power, it boots again. No call is recorded.
    pub fn lose_etcd_data(&self) {
        let was_on = self.is_on();
        self.node.switch_off();
        self.node.wipe_etcd();
        if was_on {
            self.node.switch_on();
        }
    }

    /// Returns the sizes and alarms of its member of etcd.
    pub fn database(&self) -> Result<Database> {
        let real = self.node.etcd_data().map(|data| data.database());
        let real = real.transpose()?.flatten();
        Ok(real.unwrap_or_else(|| database::invented(&self.node)))
    }

    /// Defragments its member of etcd. No call is recorded.
    pub async fn defragment(&self) -> Result<()> {
        database::defragment(&self.node).await?;
        Ok(())
    }

    /// Switches the machine off.
    pub fn power_off(&self) {
        self.node.switch_off();
    }

    /// Cuts the power after Talos has answered the last apply, and before it has written the configuration.
    pub fn power_off_before_save(&self) {
        self.node.switch_off();
        self.node
            .change(|state| state.persistent = state.replaced.take());
    }

    /// Cuts the power after Talos has written the configuration, and before the kernel has flushed it. This leaves an empty file, and the
    /// machine does not respond again until [`Self::lose_state`].
    pub fn power_off_before_flush(&self) {
        self.node.switch_off();
        self.node.change(|state| {
            state.persistent = None;
            state.has_empty_config = true;
        });
    }

    /// Switches the machine on. The boot continues in the background.
    pub fn power_on(&self) {
        self.node.switch_on();
    }

    /// Makes another sequence hold the lock without any effect. A reset is then answered with OK and ignored [talos-sequences].
    pub fn occupy_sequence(&self) {
        self.node
            .change(|state| state.sequence = Some(super::Sequence::Reset));
    }

    /// Closes every connection, but keeps listening.
    pub async fn drop_connections(&self) -> Result<()> {
        self.node.api_up().await
    }

    /// Changes the address of the machine, as DHCP might.
    pub async fn move_to(&self, address: IpAddr) -> Result<()> {
        self.node.change(|state| state.dhcp_address = address);
        self.node.change_address(address).await
    }

    /// Changes the address of the machine at its next boot, for example after the installation. A static address in its configuration
    /// has priority.
    pub fn move_at_boot(&self, address: IpAddr) {
        self.node.change(|state| state.dhcp_address = address);
    }

    /// Sets the offset of the machine's clock in seconds. It applies to certificates, and to the times of resources and of controllers.
    #[allow(clippy::unused_async, reason = "the same signature as similar methods")]
    pub async fn set_clock_offset(&self, seconds: i64) -> Result<()> {
        self.node.change(|state| state.clock_offset = seconds);
        if self.serving() {
            self.node.renew_tls()
        } else {
            Ok(())
        }
    }

    /// Changes the Kubernetes Node that it registers.
    pub fn register_as(&self, node: KubernetesNode) {
        self.node.change(|state| state.kubernetes_node = node);
    }

    /// Returns the fingerprint of its current certificate, as the console shows it in maintenance mode.
    pub fn fingerprint(&self) -> String {
        self.node.read(|state| state.fingerprint.clone())
    }

    /// Returns the lines about the maintenance certificate on the console of this boot.
    pub fn console(&self) -> Vec<String> {
        self.node.read(|state| state.console.clone())
    }

    /// Creates a new certificate, as Talos does after half of its validity. Existing connections continue.
    pub fn renew_certificate(&self) -> Result<()> {
        self.node.renew_tls()
    }

    /// Destroys STATE. The machine boots into maintenance mode. Talos remains installed, and EPHEMERAL keeps its data.
    pub fn lose_state(&self) {
        self.node.switch_off();
        self.node.change(super::State::wipe_state);
        self.node.switch_on();
    }

    /// Wipes STATE and EPHEMERAL like `talosctl reset`, and reboots into maintenance mode. The call is not recorded.
    pub fn wipe(&self) {
        self.node.reset(ResetPlan {
            graceful: true,
            reboot: true,
            labels: ["STATE", "EPHEMERAL"].map(str::to_owned).into(),
            spare_system: false,
        });
    }

    /// Returns the active configuration as it was submitted.
    pub fn config(&self) -> Option<String> {
        let config = self.node.read(super::State::config_text);
        config.map(|config| config.to_string())
    }

    /// Returns the issuing Kubernetes CA of a control plane, and the certificates of all that it accepts.
    pub fn kubernetes_cas(&self) -> Option<(crate::pki::Authority, Vec<String>)> {
        self.node.read(|state| {
            let config = state.config.as_ref()?;
            Some((
                config.kubernetes_ca.clone()?,
                config.accepted_kubernetes_cas.clone(),
            ))
        })
    }

    /// Returns the configuration on disk, with which the machine boots the next time.
    pub fn persistent_config(&self) -> Option<String> {
        self.node
            .read(|state| Some(state.persistent.as_ref()?.text.to_string()))
    }

    /// Returns whether the timer of mode TRY runs.
    pub fn is_trying(&self) -> bool {
        self.node.read(|state| state.rollback.is_some())
    }

    /// Lets the timer of mode TRY expire now, if it runs.
    pub fn end_try(&self) {
        self.node.roll_back(None);
    }

    /// Applies a configuration without a reboot, like an administrator with `talosctl`. The call is not recorded.
    pub fn edit_config(&self, config: &str) -> Result<()> {
        let request = ApplyConfigurationRequest {
            data: config.into(),
            mode: Mode::NoReboot.into(),
            ..ApplyConfigurationRequest::default()
        };
        self.node.validate_and_apply(&request)?;
        Ok(())
    }

    /// Makes the machine reboot by itself when one of these settings changes, such as `machine.sysctls` or `SysctlConfig.params`.
    pub fn reboot_for(&self, settings: &[&str]) {
        let settings = settings.iter().map(ToString::to_string).collect();
        self.node.change(|state| state.reboots_for = settings);
    }

    /// Returns the values of an argument with which Talos 1.15 has last started etcd.
    pub fn etcd_argument(&self, name: &str) -> Option<Vec<String>> {
        self.node.read(|state| {
            state
                .membership
                .service
                .as_ref()?
                .0
                .arguments
                .get(name)
                .cloned()
        })
    }

    /// Returns whether its kubelet runs.
    pub fn runs_kubelet(&self) -> bool {
        self.node.read(|state| state.on && state.runs_kubelet())
    }

    /// Returns the changed settings that take effect only at the next boot, such as `machine.env`.
    pub fn waits_for_boot(&self) -> Vec<&'static str> {
        let configs = |state: &super::State| state.booted.clone().zip(state.config_text());
        match self.node.read(configs) {
            Some((booted, config)) => {
                let mut settings = Change::new(&booted, &config).waits_for_boot();
                let restarts_etcd = self.node.read(super::State::has_etcd_controllers);
                settings.retain(|path| !(restarts_etcd && *path == "cluster.etcd"));
                settings
            }
            None => Vec::new(),
        }
    }

    /// Returns a second machine in maintenance mode with the same UUID, serial number and MAC addresses.
    pub fn twin(&self, name: &str, address: IpAddr) -> NodeSpec {
        NodeSpec {
            name: name.to_owned(),
            address,
            uuid: Some(self.uuid().to_owned()),
            serial: Some(self.serial().to_owned()),
            macs: Some(self.macs()),
            ..NodeSpec::default()
        }
    }

    /// Returns the current disks. After the installation, one of them is the system disk.
    pub fn disks(&self) -> Vec<DiskSpec> {
        self.node.read(|state| state.disks.clone())
    }

    /// Prevents the start of etcd, as if its image could not be pulled. A Bootstrap is accepted, and lost with the next reboot.
    pub fn hold_etcd(&self, held: bool) {
        self.node.change(|state| state.etcd_held = held);
    }

    /// Keeps the kubelet from starting new static Pods, or lets it.
    pub fn hold_api_server(&self, held: bool) {
        self.node.change(|state| state.api_server.held = held);
    }

    /// Makes each later boot take this much longer.
    pub fn delay_boots(&self, delay: std::time::Duration) {
        self.node.change(|state| state.boot_delay = delay);
    }

    /// Makes each later API server need this much longer until it is ready. Talos reports it as ready meanwhile.
    pub fn delay_api_server(&self, delay: std::time::Duration) {
        self.node.change(|state| state.api_server.delay = delay);
    }

    /// Returns whether the process of its API server runs and has finished its start. Its port may still be closed.
    pub fn runs_api_server(&self) -> bool {
        let ready_from = self.node.read(|state| state.api_server.ready_from);
        ready_from.is_some_and(|at| at <= tokio::time::Instant::now())
    }

    /// Returns the objects of its bootstrap manifests. Unlike Talos, the simulator does not create them.
    pub fn manifests(&self) -> Vec<serde_json::Value> {
        let config = self.node.read(|state| state.config.clone());
        config
            .iter()
            .flat_map(|it| &it.kubernetes.manifests)
            .flat_map(|it| it.1.clone())
            .collect()
    }

    /// Appends to the log of a service, or to `kernel`.
    pub fn write_log(&self, id: &str, text: &str) {
        self.node
            .change(|state| state.logs.write(id, text.as_bytes()));
    }

    /// Returns the names of the controllers that have failed with a configuration, and wait for their next start.
    pub fn failing_controllers(&self) -> Vec<&'static str> {
        self.node.read(super::State::failing_controllers)
    }

    /// Makes each later pause of a failed controller exactly this long, as after many failures. `None` restores the backoff.
    pub fn set_controller_pause(&self, pause: Option<std::time::Duration>) {
        self.node.change(|state| state.controller_pause = pause);
    }

    /// Returns the time of the last restart of the kubelet on this boot, on the machine's clock.
    pub fn kubelet_restart(&self) -> Option<prost_types::Timestamp> {
        self.node.read(|state| state.kubelet_restart)
    }

    /// Returns the number of calls that follow one of its logs.
    pub fn log_followers(&self) -> usize {
        self.node.read(|state| state.logs.followers())
    }

    /// Fills EPHEMERAL, or frees it. While it is full, the kubelet fails, and its log says why.
    pub fn set_disk_full(&self, is_full: bool) {
        self.node.change(|state| state.disk_full = is_full);
        if is_full {
            let now = crate::clock::now();
            let line = format!(
                "{now:.0} error: writing /var/lib/kubelet/checkpoint: no space left on device\n"
            );
            self.write_log("kubelet", &line);
        }
    }

    /// Stops or starts the CNI. Without it, the Node is not ready.
    pub fn set_pod_network(&self, runs: bool) {
        self.node.change(|state| state.lacks_pod_network = !runs);
        self.node.shared.kubelets.notify_one();
    }

    /// Adds or removes files in the data directory of etcd that belong to no member. With them, a Bootstrap is refused.
    pub fn set_etcd_files(&self, present: bool) {
        self.node.change(|state| state.etcd_files = present);
    }

    /// Keeps its etcd member a learner, as a large database does for minutes. Meanwhile, no other control plane can join.
    pub fn hold_promotion(&self, held: bool) {
        self.node.change(|state| state.promotion_held = held);
    }

    /// Lets each boot of Talos 1.15 stay in the stage `booting` until etcd is healthy, as some real ones do.
    pub fn await_etcd_in_boot(&self) {
        self.node.change(|state| state.boot_awaits_etcd = true);
    }

    /// Keeps the machine off in the middle of a reboot or a reset, or lets it boot.
    pub fn hold_restart(&self, held: bool) {
        self.node.change(|state| state.restart_held = held);
    }

    /// Replaces its user volumes with directories on EPHEMERAL.
    pub fn set_user_directories(&self, names: Vec<String>) {
        self.node.change(|state| state.user_directories = names);
    }

    /// Changes the hostname, regardless of the configuration.
    pub fn rename(&self, hostname: &str) {
        self.node
            .change(|state| state.renamed = Some(hostname.to_owned()));
    }

    /// Makes another control plane remove its member from etcd, without an effect on the machine itself.
    pub fn remove_from_etcd(&self) -> Result<()> {
        let id = self.etcd_member_id().context("no member of etcd")?;
        Ok(self.node.remove_member(id)?)
    }

    /// Stops its etcd process without any other effect on the machine.
    pub fn stop_etcd(&self) {
        self.node.change(|state| state.membership.is_stopped = true);
        self.node.stop_etcd();
    }

    /// Starts a stopped etcd process.
    pub fn start_etcd(&self) {
        let hostname = self.hostname();
        if let Some(id) = self.node.change(|state| {
            state.etcd_running = state.member.is_some();
            state.membership.is_stopped = false;
            state.member
        }) {
            self.node.with_etcd(|etcd| etcd.start(id, &hostname));
            self.node.run_controllers();
        }
    }

    /// Returns the faults that are still active.
    pub fn faults(&self) -> Vec<Fault> {
        self.node.ledger.faults()
    }
}
