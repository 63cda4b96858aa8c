//! ApplyConfiguration: in maintenance mode, on a running node, staged, and with a timeout.

use std::sync::Arc;
use std::time::Duration;

use tonic::Status;

use super::{Node, Stage};
use crate::config::{Change, Loaded, MachineConfig, load, unified, warnings};
use crate::proto::machine::apply_configuration_request::Mode;
use crate::proto::machine::{ApplyConfiguration, ApplyConfigurationRequest};
use crate::spec::ms;

/// Timeout of mode TRY if the request has none.
const DEFAULT_TRIAL: Duration = Duration::from_mins(1);

/// Time for which the lock of an apply is held.
const APPLYING: Duration = Duration::from_millis(10);

/// The lock of an apply. It is released when the call ends, also if its connection is closed before.
struct Applying<'a>(&'a Node);

impl Drop for Applying<'_> {
    fn drop(&mut self) {
        self.0.change(|state| state.applying = false);
    }
}

impl Node {
    /// Processes the request. Another request at the same time is rejected.
    pub async fn apply(
        self: &Arc<Self>,
        request: &ApplyConfigurationRequest,
    ) -> Result<ApplyConfiguration, Status> {
        if self.change(|state| std::mem::replace(&mut state.applying, true)) {
            return Err(Status::failed_precondition(
                "another apply configuration is already in progress",
            ));
        }
        let _applying = Applying(self);
        tokio::time::sleep(APPLYING).await;
        self.validate_and_apply(request)
    }

    /// Processes the request, also while another one holds the lock.
    pub(super) fn validate_and_apply(
        self: &Arc<Self>,
        request: &ApplyConfigurationRequest,
    ) -> Result<ApplyConfiguration, Status> {
        let (maintenance, leaving, current) = self.read(|state| {
            let partial = state.partial.as_ref();
            let partial = partial.map(|partial| Arc::clone(&partial.text));
            let current = state.config_text().or(partial).unwrap_or_default();
            (state.config.is_none(), state.leaving_maintenance, current)
        });
        if leaving {
            return Err(Status::permission_denied("not authorized"));
        }
        // Up to v1.14.0, Talos does this first, so also for a dry run and for a configuration that it refuses.
        if request.mode() != Mode::Try && !self.release().is_from(14, 1) {
            self.change(|state| state.rollback = None);
        }
        let partial_allowed = maintenance;
        let loaded = load(
            &request.data,
            self.minor_version(),
            self.machine.spec.container,
            partial_allowed,
        )
        .map_err(Status::invalid_argument)?;
        let change = (!maintenance).then(|| Change::new(&current, loaded.text()));
        let mode = self.chosen_mode(request.mode(), change.as_ref())?;
        let diff = unified(&current, loaded.text());
        let mut warned = Vec::new();
        if !request.dry_run {
            if mode != Mode::Try {
                self.change(|state| state.rollback = None);
            }
            warned = warnings(loaded.text(), self.minor_version());
            match loaded {
                Loaded::Complete(config) => self.take(
                    &config,
                    mode,
                    timeout(request) * self.shared.timings.trial_factor,
                )?,
                Loaded::Partial(_) if mode == Mode::Staged => {}
                Loaded::Partial(partial) => self.change(|state| state.partial = Some(partial)),
            }
            let by_itself = |change| mode == Mode::NoReboot && self.reboots_for(change);
            if mode == Mode::Reboot || change.as_ref().is_some_and(by_itself) {
                self.reboot();
            }
        }
        Ok(ApplyConfiguration {
            metadata: None,
            warnings: warned,
            mode: mode.into(),
            mode_details: details(mode, request, &diff),
        })
    }

    /// Returns the mode that Talos uses. `change` is absent in maintenance mode.
    ///
    /// Talos 1.14 applies every change without a reboot, even if a setting takes effect only at the next boot. Earlier versions refuse such a
    /// change, or reboot in mode AUTO [talos-changed-settings].
    fn chosen_mode(&self, wanted: Mode, change: Option<&Change>) -> Result<Mode, Status> {
        let Some(change) = change else {
            // Talos 1.12 and earlier have a separate server for maintenance mode, which keeps a tried configuration.
            let ignores = wanted == Mode::Try && self.minor_version() < 13;
            let decides = ignores || matches!(wanted, Mode::Reboot | Mode::Auto);
            return Ok(if decides { Mode::NoReboot } else { wanted });
        };
        if self.minor_version() < 14 {
            return match (wanted, change.refused_without_reboot()) {
                (Mode::Auto, None) => Ok(Mode::NoReboot),
                (Mode::Auto, Some(_)) => Ok(Mode::Reboot),
                (Mode::NoReboot | Mode::Try, Some(text)) => Err(Status::invalid_argument(text)),
                _ => Ok(wanted),
            };
        }
        if wanted == Mode::Reboot {
            return Err(Status::unimplemented(
                "the REBOOT mode is not supported, please use AUTO or NO_REBOOT modes instead",
            ));
        }
        match change.impossible() {
            Some(text) => Err(Status::invalid_argument(text)),
            None if wanted == Mode::Auto => Ok(Mode::NoReboot),
            None => Ok(wanted),
        }
    }

    /// Returns whether a test wants the machine to reboot by itself after this change.
    fn reboots_for(&self, change: &Change) -> bool {
        let paths = self.read(|state| state.reboots_for.clone());
        paths.iter().any(|path| change.affects(path))
    }

    fn take(
        self: &Arc<Self>,
        config: &MachineConfig,
        mode: Mode,
        trial: Duration,
    ) -> Result<(), Status> {
        let mut config = config.clone();
        if !self.machine.spec.permanent_macs {
            config.address = config.address_without_permanent_mac;
        }
        let config = &config;
        if matches!(mode, Mode::Staged | Mode::Reboot) {
            self.change(|state| state.save(Some(config.clone())));
            return Ok(());
        }
        let Some(before) = self.read(|state| state.config.clone()) else {
            return self.leave_maintenance(config, mode, trial);
        };
        self.activate(config);
        if mode == Mode::Try {
            self.roll_back_after(trial, Some(before));
        } else {
            self.change(|state| state.save(Some(config.clone())));
        }
        Ok(())
    }

    /// The response is still sent. Then the API stops and starts again with mutual TLS.
    fn leave_maintenance(
        self: &Arc<Self>,
        config: &MachineConfig,
        mode: Mode,
        trial: Duration,
    ) -> Result<(), Status> {
        let first = self.change(|state| !std::mem::replace(&mut state.leaving_maintenance, true));
        if !first {
            return Err(Status::permission_denied("not authorized"));
        }
        let (node, config) = (Arc::clone(self), config.clone());
        self.spawn(async move {
            tokio::time::sleep(ms(node.shared.timings.apply)).await;
            node.api_down();
            let persist = mode != Mode::Try;
            let installed = node.change(|state| {
                let installed = node.machine.spec.container || state.system_disk().is_some();
                state.stage = Stage::Installing;
                state.partial = None;
                state.address = config.address.unwrap_or(state.address);
                state.set_config(config.clone());
                state.save((installed && persist).then_some(config));
                installed
            });
            node.start_controllers();
            node.load_firewall();
            tokio::time::sleep(ms(node.shared.timings.stop)).await;
            if !installed {
                return node.install(persist).await;
            }
            node.start_services().await;
            if mode == Mode::Try {
                node.roll_back_after(trial, None);
            }
        });
        Ok(())
    }
}

/// A timeout that is zero or negative expires at once.
fn timeout(request: &ApplyConfigurationRequest) -> Duration {
    let requested = request.try_mode_timeout.map(Duration::try_from);
    requested.map_or(DEFAULT_TRIAL, Result::unwrap_or_default)
}

fn details(mode: Mode, request: &ApplyConfigurationRequest, diff: &str) -> String {
    let done = match mode {
        Mode::Staged => "Staged configuration to be applied after the next reboot",
        Mode::Reboot => "Applied configuration with a reboot",
        _ => "Applied configuration without a reboot",
    };
    if request.dry_run {
        return format!("Dry run summary:\n{done} (skipped in dry-run).\nConfig diff:\n\n{diff}");
    }
    if mode == Mode::Try {
        let time = match timeout(request).as_secs() {
            seconds @ ..60 => format!("{seconds}s"),
            seconds => format!("{}m{}s", seconds / 60, seconds % 60),
        };
        return format!(
            "{done}\nThe config is applied in 'try' mode and will be automatically reverted back in {time}"
        );
    }
    done.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Fleet, FleetSpec, NodeSpec, Subnet};
    use futures::FutureExt;

    #[tokio::test]
    async fn a_call_that_is_cut_off_does_not_lock_out_the_next_one() {
        let address = Subnet::claim().unwrap().address(1).to_string();
        let fleet = Fleet::start(FleetSpec {
            nodes: vec![NodeSpec::maintenance("new", &address).unwrap()],
            ..FleetSpec::default()
        });
        let fleet = fleet.await.unwrap();
        let node = fleet.node("new").unwrap().node;
        let request = ApplyConfigurationRequest {
            data: b"apiVersion: v1alpha1\nkind: HostnameConfig\nhostname: new".to_vec(),
            ..ApplyConfigurationRequest::default()
        };
        assert!(node.apply(&request).now_or_never().is_none());
        node.apply(&request).await.unwrap();
    }
}
