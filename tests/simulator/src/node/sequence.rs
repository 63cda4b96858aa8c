//! Reset, reboot, upgrade and shutdown [talos-sequences]. OK only means that the request was accepted.
//!
//! The phases of each sequence were read in Talos's source (`v1alpha1_sequencer.go`). A recording shows a shutdown and the next boot in
//! container mode, in which nothing is drained.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::boot::POLL;
use super::state::uuid;
use super::{Image, Node, Sequence, Stage};
use crate::etcd::RemoveError;
use crate::spec::ms;

/// Maximum time for which a sequence waits for the last report of the kubelet.
const KUBELET_TIMEOUT: Duration = Duration::from_secs(5);

/// The options of a reset.
#[derive(Clone, Debug, Default)]
pub struct ResetPlan {
    /// Whether to cordon, drain and leave etcd.
    pub graceful: bool,
    /// Whether to reboot afterwards instead of powering off.
    pub reboot: bool,
    /// Labels of the partitions to wipe. If empty, the whole system disk is wiped.
    pub labels: Vec<String>,
    /// Whether only user disks are wiped, and not the system disk.
    pub spare_system: bool,
}

impl Node {
    /// Takes the lock of sequences. Returns false if the request must be ignored, as in Talos.
    fn take_lock(&self, wanted: Sequence) -> bool {
        self.change(|state| {
            let free = matches!(
                (state.sequence, wanted),
                (None | Some(Sequence::Boot), _)
                    | (_, Sequence::Shutdown)
                    | (Some(Sequence::Reset | Sequence::Reboot), Sequence::Reboot)
            );
            if free {
                state.sequence = Some(wanted);
                state.stall = state.next_stall.take();
            } else {
                state
                    .sequence_errors
                    .push(format!("LOCKED: {wanted:?} while {:?}", state.sequence));
            }
            free
        })
    }

    /// Starts a reset in the background and returns the actor ID.
    pub fn reset(self: &Arc<Self>, plan: ResetPlan) -> String {
        if self.take_lock(Sequence::Reset) {
            self.end_power_cycle();
            let node = Arc::clone(self);
            self.spawn(async move { node.run_reset(plan).await });
        }
        uuid()
    }

    /// Starts a reboot in the background and returns the actor ID.
    pub fn reboot(self: &Arc<Self>) -> String {
        if self.take_lock(Sequence::Reboot) {
            self.end_power_cycle();
            let node = Arc::clone(self);
            self.spawn(async move {
                tokio::time::sleep(ms(node.shared.timings.reset_begin)).await;
                node.stop(Stage::Rebooting).await;
                node.restart().await;
            });
        }
        uuid()
    }

    /// Starts an upgrade in the background and returns the actor ID. The machine also reboots if the installer fails.
    pub fn upgrade(self: &Arc<Self>, image: Image) -> String {
        if self.take_lock(Sequence::Upgrade) {
            self.end_power_cycle();
            let node = Arc::clone(self);
            self.spawn(async move {
                let timings = &node.shared.timings;
                tokio::time::sleep(ms(timings.reset_begin)).await;
                node.drain(Stage::Upgrading).await;
                node.stop_kubelet(Stage::Upgrading).await;
                node.stop_etcd();
                let code = node.run_installer(&image, |_| {}).await;
                node.stop_services().await;
                if code != 0 {
                    tokio::time::sleep(ms(timings.failure)).await;
                }
                node.restart().await;
            });
        }
        uuid()
    }

    /// Starts a shutdown in the background and returns the actor ID. It replaces every other sequence, also an earlier shutdown. Unless it is
    /// forced, the machine drains its Node first.
    pub fn shutdown(self: &Arc<Self>, force: bool) -> String {
        if self.take_lock(Sequence::Shutdown) {
            self.end_power_cycle();
            let node = Arc::clone(self);
            self.spawn(async move {
                tokio::time::sleep(ms(node.shared.timings.reset_begin)).await;
                if !force {
                    node.drain(Stage::ShuttingDown).await;
                }
                node.stop(Stage::ShuttingDown).await;
                node.switch_off();
            });
        }
        uuid()
    }

    /// Starts the stage of a sequence, and drains the Node of the machine. Talos skips this if the kubelet has never joined the cluster.
    async fn drain(&self, stage: Stage) {
        let drains = self.change(|state| {
            state.stage = stage;
            state.unmet.clear();
            state.draining = state.node_ready;
            state.draining
        });
        if drains {
            crate::kube::drain(self).await;
        }
    }

    /// Stops everything: the kubelet, then etcd, and at last the API. In container mode, etcd and the API stop together.
    pub(super) async fn stop(&self, stage: Stage) {
        self.stop_kubelet(stage).await;
        if !self.machine.spec.container {
            self.stop_etcd();
        }
        tokio::time::sleep(ms(self.shared.timings.reboot_serve)).await;
        self.stop_services().await;
    }

    /// Starts the stage of a sequence that stops all services. The kubelet is the first. Talos waits until it has reported that its Node is
    /// not ready (read in the source).
    async fn stop_kubelet(&self, stage: Stage) {
        self.change(|state| {
            state.stage = stage;
            state.unmet.clear();
            state.draining = false;
        });
        self.shared.kubelets.notify_one();
        let reported = async {
            while self.read(|state| state.node_ready) {
                tokio::time::sleep(POLL).await;
            }
        };
        // If the API server does not respond, Talos continues, too.
        let _reported = tokio::time::timeout(KUBELET_TIMEOUT, reported).await;
        let linger = self.shared.timings.linger;
        if linger > 0 && self.is_worker() && !self.machine.spec.container {
            tokio::time::sleep(ms(linger)).await;
        }
    }

    async fn run_reset(self: &Arc<Self>, plan: ResetPlan) {
        let timings = &self.shared.timings;
        tokio::time::sleep(ms(timings.reset_begin)).await;
        if plan.graceful {
            self.drain(Stage::Resetting).await;
        }
        self.stop_kubelet(Stage::Resetting).await;
        if plan.graceful && self.read(super::State::is_control_plane) {
            match self.leave_etcd_with_retries().await {
                // After a failed sequence, the API stops at once, then the services, and Talos reboots.
                Err(_) => {
                    self.stop_services().await;
                    tokio::time::sleep(ms(timings.failure)).await;
                    return self.restart().await;
                }
                // The stage `resetting` is served after the member was removed only if leaving etcd takes long enough.
                Ok(true) => tokio::time::sleep(ms(timings.reset_serve)).await,
                Ok(false) => {}
            }
            self.change(|state| state.member = None);
        }
        self.stop_services().await;
        self.wipe(&plan);
        if plan.reboot {
            self.restart().await;
        } else {
            self.switch_off();
        }
    }

    /// Leaves etcd, with retries while etcd is unhealthy.
    pub(crate) async fn leave_etcd_with_retries(&self) -> Result<bool, RemoveError> {
        let timings = &self.shared.timings;
        let deadline = Instant::now() + ms(timings.leave_timeout);
        loop {
            match self.leave_etcd() {
                Err(RemoveError::Unhealthy | RemoveError::NoLeader)
                    if Instant::now() < deadline =>
                {
                    tokio::time::sleep(ms(timings.leave_retry)).await;
                }
                outcome => return outcome,
            }
        }
    }

    /// Leaves etcd. The member is removed, and its process stops. The data stays until the caller wipes it. After a reboot in between, etcd
    /// finds the data of a removed member and keeps crashing, as observed on a real node.
    ///
    /// Returns whether there was a member.
    fn leave_etcd(&self) -> Result<bool, RemoveError> {
        let Some(id) = self.read(|state| state.member) else {
            return Ok(false);
        };
        // "the etcd member ID is not known yet": Talos keeps trying until the time is up.
        let is_known = self.is_etcd_learner()
            || self
                .read(|state| !state.has_etcd_controllers() || state.membership.known_id.is_some());
        if !is_known {
            return Err(RemoveError::Unhealthy);
        }
        let left = match self.with_etcd(|etcd| etcd.remove(id)) {
            Ok(()) => true,
            Err(RemoveError::NotFound) => false,
            Err(error) => return Err(error),
        };
        self.change(|state| state.etcd_running = false);
        Ok(left)
    }

    /// Removes a member like another node would. Its process ends, and its data stays until its machine is wiped, so that etcd never runs
    /// there again [talos-removed-member].
    pub(crate) fn remove_member(&self, id: u64) -> Result<(), RemoveError> {
        let is_learner = self.with_etcd(|etcd| etcd.member(id).is_some_and(|it| it.learner));
        self.with_etcd(|etcd| etcd.remove(id))?;
        for node in self.shared.nodes() {
            node.change(|state| {
                if state.member == Some(id) {
                    state.removed = Some(id);
                    // From 1.15 on, a learner drops its data, and joins again.
                    state.member = state
                        .member
                        .filter(|_| !(is_learner && state.has_etcd_controllers()));
                    state.lose_etcd();
                }
            });
        }
        Ok(())
    }

    /// Stops the API and all other services, unless the sequence hangs before or afterwards.
    async fn stop_services(&self) {
        let stall = self.read(|state| state.stall);
        if stall == Some(true) {
            std::future::pending::<()>().await;
        }
        self.change(|state| state.daemon_gone = true);
        tokio::time::sleep(ms(self.shared.timings.socket_gone)).await;
        self.api_down();
        self.stop_etcd();
        if stall == Some(false) {
            std::future::pending::<()>().await;
        }
        tokio::time::sleep(ms(self.shared.timings.stop)).await;
    }

    fn wipe(&self, plan: &ResetPlan) {
        if plan.spare_system {
            return;
        }
        let all = plan.labels.is_empty();
        let named = |label: &str| all || plan.labels.iter().any(|named| named == label);
        let is_separate =
            self.read(|state| state.separate_partitions.iter().any(|it| it == "ETCD"));
        if named(if is_separate { "ETCD" } else { "EPHEMERAL" }) {
            self.wipe_etcd();
        }
        self.change(|state| {
            if named("STATE") {
                state.wipe_state();
            }
            state.upload.take_if(|_| named("EPHEMERAL"));
            state.ephemeral &= !named("EPHEMERAL");
            state.separate_partitions.retain(|label| !named(label));
            state.wiped = if all {
                state.erase_system_disk(&self.machine.spec);
                vec!["system disk".to_owned()]
            } else {
                plan.labels.clone()
            };
        });
    }

    pub(super) async fn restart(self: &Arc<Self>) {
        let down = ms(self.shared.timings.down);
        self.change(|state| state.on = false);
        tokio::time::sleep(down).await;
        while self.read(|state| state.restart_held) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let node = Arc::clone(self);
        // This task belongs to the power cycle that ends here, so the boot runs in the next one.
        tokio::spawn(async move {
            tokio::time::sleep(Duration::from_millis(1)).await;
            if !node.shared.root.is_cancelled() {
                node.switch_off();
                node.switch_on();
            }
        });
    }
}
