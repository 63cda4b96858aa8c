//! Changes the active configuration of a running machine, and reverts it after a try.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::Node;
use crate::config::MachineConfig;
use crate::resources::timestamp;
use crate::spec::ms;

/// The timer of mode TRY.
pub struct Rollback {
    at: Instant,
    /// The configuration that was active before, or none in maintenance mode.
    config: Option<MachineConfig>,
}

impl Node {
    /// Replaces the active configuration. The network follows soon afterwards.
    pub(super) fn activate(self: &Arc<Self>, config: &MachineConfig) {
        let Some(before) = self.change(|state| state.config.replace(config.clone())) else {
            return;
        };
        self.change(super::State::provision_volumes);
        // If certSANs or CAs change, the server gets a new key and certificate at once.
        if (before.cert_sans != config.cert_sans || before.accepted_cas != config.accepted_cas)
            && let Err(error) = self.renew_tls()
        {
            tracing::warn!(node = self.machine.name, %error, "certificate was not renewed");
        }
        // The kubelet and the static Pods restart with their secrets.
        let has_other_secrets = before.accepted_kubernetes_cas != config.accepted_kubernetes_cas;
        if has_other_secrets || before.kubernetes.kubelet_flags != config.kubernetes.kubelet_flags {
            self.change(|state| state.kubelet_restart = Some(timestamp()));
        }
        if self.read(|state| state.etcd_running) {
            let (old, new) = (&before.kubernetes, &config.kubernetes);
            if has_other_secrets
                || before.api_server != config.api_server
                || old.defines_other_api_server(new)
            {
                self.define_api_server();
            } else if old.has_other_kubelet_release(new) {
                self.restart_api_server();
            }
            if old.pods != new.pods {
                self.start_static_pods();
            }
        }
        self.shared.kubelets.notify_one();
        let (node, moves) = (Arc::clone(self), before.address != config.address);
        self.spawn(async move {
            tokio::time::sleep(ms(node.shared.timings.network)).await;
            node.load_firewall();
            if moves {
                node.follow_address().await;
            }
        });
    }

    /// Returns to `config` after the timeout. This replaces an earlier timer.
    pub(super) fn roll_back_after(
        self: &Arc<Self>,
        timeout: Duration,
        config: Option<MachineConfig>,
    ) {
        let at = Instant::now() + timeout;
        self.change(|state| state.rollback = Some(Rollback { at, config }));
        let node = Arc::clone(self);
        self.spawn(async move {
            tokio::time::sleep_until(at).await;
            node.roll_back(Some(at));
        });
    }

    /// Ends the try whose timer is `due`, or any try.
    pub(super) fn roll_back(self: &Arc<Self>, due: Option<Instant>) {
        let is_due = |it: &mut Rollback| due.is_none_or(|at| at == it.at);
        let Some(rollback) = self.change(|state| state.rollback.take_if(is_due)) else {
            return;
        };
        match rollback.config {
            Some(config) => self.activate(&config),
            // After a try in maintenance mode, the machine hangs until it is wiped.
            None => self.api_down(),
        }
    }

    /// Puts the firewall of the active configuration into effect.
    pub(super) fn load_firewall(&self) {
        let firewall = self.read(|state| Some(state.config.as_ref()?.firewall.clone()));
        self.firewall.send_replace(firewall.unwrap_or_default());
    }

    /// Moves to the static address of the active configuration, or to that from DHCP.
    async fn follow_address(self: &Arc<Self>) {
        let _moving = self.moving.lock().await;
        let (current, wanted) = self.read(|state| {
            let configured = state.config.as_ref().and_then(|config| config.address);
            (state.address, configured.unwrap_or(state.dhcp_address))
        });
        if current == wanted {
            return;
        }
        // The kubelet restarts with the new address of its Node.
        self.change(|state| state.kubelet_restart = Some(timestamp()));
        if let Err(error) = self.change_address(wanted).await {
            tracing::warn!(node = self.machine.name, %error, "the new address is unreachable");
        }
    }
}
