//! Changes the active configuration of a running machine, and reverts it after a try.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::Node;
use crate::config::MachineConfig;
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
        let Some(before) = self.change(|state| state.set_config(config.clone())) else {
            return self.start_controllers();
        };
        self.change(super::State::provision_volumes);
        // If certSANs or CAs change, the server gets a new key and certificate at once.
        if (before.cert_sans != config.cert_sans || before.accepted_cas != config.accepted_cas)
            && let Err(error) = self.renew_tls()
        {
            tracing::warn!(node = self.machine.name, %error, "certificate was not renewed");
        }
        self.change(|state| {
            let minor = state.slots.running.minor();
            if before.inputs.kubelet_digest(minor) != config.inputs.kubelet_digest(minor) {
                state.kubelet_configured = state.timestamp();
            }
            if before.inputs.api_server.digest != config.inputs.api_server.digest {
                state.api_server.configured = state.timestamp();
            }
        });
        // The kubelet restarts with its secrets.
        if before.accepted_kubernetes_cas != config.accepted_kubernetes_cas {
            self.restart_kubelet();
        }
        self.run_controllers();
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
        // From v1.14.3, several tries in a row return to the configuration before the first.
        let stacks = self.release().is_from(14, 3);
        self.change(|state| {
            let first = state.rollback.take().filter(|_| stacks);
            let config = first.map_or(config, |first| first.config);
            state.rollback = Some(Rollback { at, config });
        });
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
        self.change(|state| state.kubelet_specified = state.timestamp());
        self.restart_kubelet();
        if let Err(error) = self.change_address(wanted).await {
            tracing::warn!(node = self.machine.name, %error, "the new address is unreachable");
        }
    }
}
