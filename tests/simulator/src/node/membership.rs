//! The controllers that run etcd from Talos 1.15 on [talos-etcd-controllers], as read in `controllers/etcd`.

use std::sync::Arc;

use super::boot::POLL;
use super::controllers::Controller;
use super::{Node, Stage, State};
use crate::config::EtcdSettings;
use crate::spec::ms;

/// What these controllers know on one boot.
#[derive(Default)]
pub struct Membership {
    /// The settings and the name with which etcd was last started.
    pub service: Option<(EtcdSettings, String)>,
    /// The ID of the member, which a machine with data learns only from a healthy etcd.
    pub known_id: Option<u64>,
    /// Whether the machine has left etcd. It stays out until it reboots.
    pub has_left: bool,
    /// Whether a test has stopped the process.
    pub is_stopped: bool,
}

impl State {
    /// Whether controllers run etcd, and no longer the boot sequence.
    pub fn has_etcd_controllers(&self) -> bool {
        self.slots.running.minor() >= 15
    }
}

impl Node {
    /// Keeps etcd running with the last settings that Talos could use. The boot waits for it only if its service was
    /// loaded in time, which takes data.
    pub(super) fn supervise_etcd(self: &Arc<Self>) {
        self.forget_interrupted_learner();
        let node = Arc::clone(self);
        self.spawn(async move {
            while node.read(|state| {
                state.boot_awaits_etcd
                    && state.member.is_some()
                    && state.membership.known_id.is_none()
            }) {
                tokio::time::sleep(POLL).await;
            }
            tokio::time::sleep(ms(node.shared.timings.ready)).await;
            node.change(|state| state.stage = Stage::Running);
            node.shared.kubelets.notify_one();
        });
        let node = Arc::clone(self);
        self.spawn(async move {
            loop {
                node.follow_etcd_settings();
                let may_start = node.read(|state| {
                    let membership = &state.membership;
                    membership.service.is_some()
                        && !(state.etcd_running
                            || state.etcd_exits
                            || membership.has_left
                            || membership.is_stopped)
                });
                if may_start && node.start_etcd().await {
                    node.shared.kubelets.notify_one();
                }
                let has_leader = node.with_etcd(|etcd| etcd.leader().is_some());
                node.change(|state| {
                    if state.etcd_running && has_leader {
                        state.membership.known_id = state.member;
                    }
                });
                tokio::time::sleep(POLL).await;
            }
        });
    }

    /// Removes a learner of an earlier boot, and its data. The machine then joins under a new ID.
    fn forget_interrupted_learner(&self) {
        if let Some(id) = self.read(|state| state.member)
            && self.is_etcd_learner()
            && self.with_etcd(|etcd| etcd.remove(id)).is_ok()
        {
            self.change(|state| state.member = None);
        }
    }

    /// Stops etcd if its settings or its name have changed, whatever the other members do. A running learner
    /// waits for its promotion.
    pub(super) fn follow_etcd_settings(&self) {
        let wanted = self.read(|state| {
            let settings = &state.config.as_ref()?.inputs.etcd;
            let is_usable = !state.controllers.is_asleep(Controller::EtcdService)
                && !settings.has_denied_flag();
            let wanted = (settings.clone(), state.hostname(&self.machine));
            (is_usable && state.membership.service.as_ref() != Some(&wanted)).then_some(wanted)
        });
        let Some(wanted) = wanted else {
            return;
        };
        let (runs, has_service) =
            self.read(|state| (state.etcd_running, state.membership.service.is_some()));
        if runs && has_service {
            if self.is_etcd_learner() {
                return;
            }
            self.stop_etcd();
            self.change(State::lose_etcd);
        }
        self.change(|state| {
            state.etcd_exits = wanted.0.has_unknown_flag();
            state.membership.service = Some(wanted);
        });
    }

    /// Whether its member has yet to be promoted.
    pub fn is_etcd_learner(&self) -> bool {
        let member = self.read(|state| state.member);
        member.is_some_and(|id| self.with_etcd(|etcd| etcd.member(id).is_some_and(|it| it.learner)))
    }
}
