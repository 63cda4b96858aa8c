//! Power and boot: off → booting → maintenance or running.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use prost_types::Timestamp;
use tracing::warn;

use super::controllers::Controller;
use super::slots::Boot;
use super::{Node, Sequence, Stage, State};
use crate::etcd::Etcd;
use crate::spec::{Role, StartMode, ms};

/// Time between two checks of a condition.
pub(super) const POLL: Duration = Duration::from_millis(25);

impl Node {
    /// Puts the machine into its initial state without simulating a boot.
    pub(crate) async fn enter_initial_state(self: &Arc<Self>) -> Result<()> {
        match self.machine.spec.mode {
            StartMode::Off => Ok(()),
            StartMode::Maintenance => {
                self.change(|state| {
                    state.on = true;
                    state.stage = Stage::Maintenance;
                    state.renew_boot()
                })?;
                self.api_up().await
            }
            StartMode::Configured => {
                self.change(|state| {
                    state.on = true;
                    state.runtime = true;
                    state.ephemeral = true;
                    state.stage = Stage::Running;
                    state.booted = state.config_text();
                    state.renew_boot()?;
                    state.provision_volumes();
                    state.is_tpm_locked = true;
                    anyhow::Ok(())
                })?;
                self.change(State::assume_outputs);
                self.start_controllers();
                if self.read(|state| state.is_control_plane() && state.member.is_none()) {
                    self.etcd_not_running();
                    self.start_etcd_when_possible();
                } else {
                    self.run_api_server();
                    if self.read(|state| state.is_control_plane() && state.has_etcd_controllers()) {
                        self.follow_etcd_settings();
                        self.change(|state| state.membership.known_id = state.member);
                        self.supervise_etcd();
                    }
                }
                self.api_up().await
            }
        }
    }

    /// Switches the machine off. The process of its etcd member ends at once.
    pub(crate) fn switch_off(&self) {
        self.end_power_cycle();
        self.api_down();
        self.stop_etcd();
        self.change(|state| {
            state.on = false;
            state.sequence = None;
            state.stall = None;
            state.leaving_maintenance = false;
            state.daemon_gone = false;
            state.runtime = false;
            state.node_ready = false;
            state.api_server.defined.0 = 0;
            state.api_server.pod = None;
            state.api_server.started = None;
            state.api_server.is_stuck = false;
            state.api_server.ready_from = None;
            state.static_pods.clear();
            state.draining = false;
            state.installing = false;
            state.bootstrap = None;
            state.kubelet_restart = None;
            state.kubelet_exits.clear();
            state.kubelet_configured = Timestamp::default();
            state.kubelet_specified = Timestamp::default();
            state.cri_restart = None;
            state.flaps_until = None;
            state.kubelet_hangs_since = None;
            state.logs = super::logs::Logs::default();
            state.etcd_exits = false;
            state.has_refused_etcd_flag = false;
            state.membership = super::membership::Membership::default();
            state.is_tpm_locked = false;
            state.final_install_error = None;
            // The files of a failed recovery keep etcd from starting.
            state.etcd_failure = state.etcd_failure.filter(|_| state.etcd_files);
        });
    }

    /// Switches the machine on. The boot continues in the background.
    pub(crate) fn switch_on(self: &Arc<Self>) {
        if self.read(|state| state.on) {
            return;
        }
        let boot = self.change(|state| state.slots.boot());
        let renewed = self.change(|state| {
            state.images.boot(state.ephemeral);
            state.on = true;
            state.sequence = Some(Sequence::Boot);
            state.stage = Stage::Booting;
            state.config = state.persistent.clone();
            state.saved = false;
            let configured = state.config.as_ref().and_then(|config| config.address);
            state.address = configured.unwrap_or(state.dhcp_address);
            state.renew_boot()
        });
        self.load_firewall();
        if let Err(error) = renewed {
            warn!(node = self.machine.name, %error, "boot failed");
            return;
        }
        self.start_controllers();
        let node = Arc::clone(self);
        self.spawn(async move {
            // Talos keeps trying to load the empty file, and starts neither its API nor maintenance mode.
            if node.read(|state| state.has_empty_config) {
                return;
            }
            let delay = node.read(|state| state.boot_delay);
            tokio::time::sleep(ms(node.shared.timings.boot) + delay).await;
            match boot {
                Boot::Runs | Boot::Stalls => node.start_services().await,
                Boot::FallsBack => node.restart().await,
                Boot::Hangs => {}
            }
        });
    }

    /// Starts the API and then the other services, in maintenance mode or with the configuration.
    pub(crate) async fn start_services(self: &Arc<Self>) {
        let maintenance = self.change(|state| {
            state.leaving_maintenance = false;
            if state.config.is_none() {
                state.stage = Stage::Maintenance;
                state.sequence = None;
                state.unmet.clear();
            } else {
                let wanted = &self.machine.spec.separate_partitions;
                state.separate_partitions.clone_from(wanted);
                state.begin_boot();
            }
            state.config.is_none()
        });
        self.serve_api().await;
        if maintenance {
            return;
        }
        if !self.read(State::can_write_files) {
            self.refuse_kubelet_files();
            // Meanwhile, the API accepts a better configuration.
            tokio::time::sleep(ms(self.shared.timings.boot_pause)).await;
            self.stop(Stage::Rebooting).await;
            return self.restart().await;
        }
        tokio::time::sleep(ms(self.shared.timings.runtime)).await;
        // A real machine in a container has booted without that file.
        while !self.machine.spec.container && !self.read(State::has_cri_config) {
            tokio::time::sleep(POLL).await;
        }
        self.lock_tpm().await;
        self.await_time().await;
        let timings = &self.shared.timings;
        self.change(|state| {
            state.runtime = true;
            state.sequence = None;
            state.kubelet_from = Instant::now() + ms(timings.kubelet);
            state.node_ready_from = state.kubelet_from + ms(timings.node);
        });
        if self.is_worker() {
            self.refuse_clients(&[Controller::NodeApply]);
            if self.minor_version() < 14 && timings.kubelet > 0 {
                tokio::time::sleep(ms(timings.kubelet)).await;
            }
            self.change(|state| state.unmet.clear());
            tokio::time::sleep(ms(self.shared.timings.ready)).await;
            if !self.read(|state| state.slots.has_waiting_service) {
                self.change(|state| state.stage = Stage::Running);
            }
            self.shared.kubelets.notify_one();
            return;
        }
        self.etcd_not_running();
        self.start_etcd_when_possible();
    }

    /// Locks the TPM. From v1.14.9, the CRI waits for that, and the lock for each volume with a TPM key (read in
    /// `controllers/hardware/pcr_status.go`).
    async fn lock_tpm(&self) {
        let waits = self.release().is_from(14, 9) && !self.machine.spec.container;
        while waits && self.read(State::has_unopened_tpm_volume) {
            tokio::time::sleep(POLL).await;
        }
        self.change(|state| state.is_tpm_locked = true);
    }

    /// Starts the API. That of a worker starts only after trustd of a control plane has signed its certificate. It finds trustd through the
    /// endpoint.
    pub(super) async fn serve_api(self: &Arc<Self>) {
        while self.is_worker() && !self.reaches_endpoint() {
            tokio::time::sleep(POLL).await;
        }
        while let Err(error) = self.api_up().await {
            tracing::debug!(node = self.machine.name, %error, "API waits");
            tokio::time::sleep(POLL).await;
        }
    }

    pub(super) fn is_worker(&self) -> bool {
        self.read(|state| state.config.as_ref().map(|config| config.role)) == Some(Role::Worker)
    }

    fn etcd_not_running(&self) {
        self.change(|state| {
            state.stage = Stage::Booting;
            state.lose_etcd();
        });
    }

    /// Starts etcd when possible: with its data, by joining a healthy cluster, or after Bootstrap.
    fn start_etcd_when_possible(self: &Arc<Self>) {
        if self.read(State::has_etcd_controllers) {
            return self.supervise_etcd();
        }
        let (is_denied, is_unknown) = self.read(|state| {
            let inputs = state.config.as_ref().map(|config| &config.inputs);
            inputs.map_or_default(|inputs| {
                (
                    inputs.etcd.has_denied_flag(),
                    inputs.etcd.has_unknown_flag(),
                )
            })
        });
        if is_denied {
            self.change(|state| state.has_refused_etcd_flag = true);
            return;
        }
        if is_unknown {
            self.change(|state| state.etcd_exits = true);
            return;
        }
        let node = Arc::clone(self);
        self.spawn(async move {
            while !node.start_etcd().await {
                tokio::time::sleep(POLL).await;
            }
            // The health check of etcd needs quorum, and the sequence waits for it (read in `services/etcd.go`).
            while node.with_etcd(|etcd| etcd.leader().is_none()) {
                tokio::time::sleep(POLL).await;
            }
            // The machine is ready first. The stage becomes `running` at the end of the sequence.
            tokio::time::sleep(ms(node.shared.timings.ready)).await;
            node.change(|state| state.stage = Stage::Running);
            node.shared.kubelets.notify_one();
        });
    }

    pub(super) async fn start_etcd(self: &Arc<Self>) -> bool {
        let timings = &self.shared.timings;
        let (member, bootstrap, held, hostname, address) = self.read(|state| {
            (
                state.member,
                state.bootstrap,
                state.etcd_held || state.etcd_failure.is_some() || state.lacks_etcd_address(),
                state.hostname(&self.machine),
                state.address,
            )
        });
        if held {
            return false;
        }
        if let Some(id) = member {
            // If the member was removed meanwhile, etcd keeps crashing until its data is wiped.
            if self.with_etcd(|etcd| etcd.member(id).is_none()) {
                return false;
            }
            tokio::time::sleep(ms(timings.etcd)).await;
            self.with_etcd(|etcd| etcd.start(id, &hostname));
            self.etcd_is_running();
            self.promote(id).await;
            return true;
        }
        let has_leader = || self.with_etcd(|etcd| etcd.leader().is_some());
        let may_join = || {
            has_leader()
                && !self.with_etcd(|etcd| etcd.awaits_kubernetes)
                && self.reaches_endpoint()
        };
        if bootstrap.is_none() && !may_join() {
            return false;
        }
        tokio::time::sleep(ms(timings.etcd)).await;
        let bootstrap = self.read(|state| state.bootstrap);
        let recovery = bootstrap.filter(|request| request.recover_etcd);
        if let Some(request) = recovery
            && !self.recover(request.recover_skip_hash_check).await
        {
            return false;
        }
        let joins = recovery.is_none() && (bootstrap.is_none() || has_leader());
        if !joins {
            self.replace_etcd();
            self.start_kubernetes();
        } else if !may_join() {
            return false;
        }
        let takes_over = self.minor_version() >= 14;
        let Some(id) = self.with_etcd(|etcd| {
            let unnamed = etcd.unnamed_learner_at(address).filter(|_| takes_over);
            unnamed.or_else(|| etcd.join(&self.machine.name, &hostname, address))
        }) else {
            return false;
        };
        self.change(|state| {
            state.member = Some(id);
            state.bootstrap = None;
        });
        if joins {
            tokio::time::sleep(ms(timings.learner / 4)).await;
        }
        self.with_etcd(|etcd| etcd.start(id, &hostname));
        self.etcd_is_running();
        self.promote(id).await;
        true
    }

    /// Promotes the member if it is a learner. If this is held, it happens in the background, because the machine runs meanwhile.
    async fn promote(self: &Arc<Self>, id: u64) {
        let is_learner = |etcd: &mut Etcd| etcd.member(id).is_some_and(|member| member.learner);
        if !self.with_etcd(is_learner) {
            return;
        }
        tokio::time::sleep(ms(self.shared.timings.learner)).await;
        let node = Arc::clone(self);
        let promoted = async move {
            while node.read(|state| state.promotion_held) {
                tokio::time::sleep(POLL).await;
            }
            node.with_etcd(|etcd| etcd.promote(id));
        };
        if self.read(|state| state.promotion_held) {
            self.spawn(promoted);
        } else {
            promoted.await;
        }
    }

    fn etcd_is_running(self: &Arc<Self>) {
        self.change(|state| {
            state.api_server.configured = state.timestamp();
            state.etcd_running = true;
            state.unmet.clear();
        });
        self.run_controllers();
    }

    /// Ends the process of the member.
    pub(crate) fn stop_etcd(&self) {
        if let Some(id) = self.change(|state| {
            state.etcd_running = false;
            state.member
        }) {
            self.with_etcd(|etcd| etcd.stop(id));
        }
    }
}
