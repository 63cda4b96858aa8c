//! The controllers of Talos that can fail, as COSI's runtime runs them.
//!
//! A controller runs at once when the configuration changes. If it fails, its old output stays, and it sleeps. It sees a later configuration
//! only at its next start, and logs nothing if it then succeeds. Only a sleeping controller has a task.

mod kinds;
pub(crate) mod log;
mod outputs;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub use kinds::Controller;

use super::{Node, State};
use crate::config::Kubernetes;
use crate::spec::ms;

/// The interval after the first failure. Each further failure makes it 1.5 times as long.
const FIRST_INTERVAL: Duration = Duration::from_millis(500);

const READ_ONLY: &str =
    "error writing kubelet PKI: open /etc/kubernetes/bootstrap-kubeconfig: read-only file system";

/// The controllers of one boot.
#[derive(Default)]
pub struct Controllers {
    /// The time of their first start, on the machine's clock.
    started: jiff::Timestamp,
    outputs: BTreeMap<Controller, Output>,
    /// The controllers whose last run has failed.
    failures: BTreeMap<Controller, Backoff>,
}

/// The last output of a controller.
#[derive(Clone)]
struct Output {
    digest: u64,
    /// The settings of the configuration from which it was made.
    kubernetes: Arc<Kubernetes>,
}

struct Backoff {
    /// The mean of the next pause.
    interval: Duration,
    is_asleep: bool,
}

impl Controllers {
    /// Returns the controllers of a boot that begins at this time.
    pub(super) fn new(started: jiff::Timestamp) -> Self {
        Self {
            started,
            ..Self::default()
        }
    }

    /// Returns whether a controller waits for its next start.
    pub(super) fn is_asleep(&self, controller: Controller) -> bool {
        let backoff = self.failures.get(&controller);
        backoff.is_some_and(|backoff| backoff.is_asleep)
    }

    fn digest(&self, controller: Controller) -> Option<u64> {
        Some(self.outputs.get(&controller)?.digest)
    }

    fn kubernetes(&self, controller: Controller) -> Option<&Kubernetes> {
        Some(&self.outputs.get(&controller)?.kubernetes)
    }
}

impl State {
    /// Returns the first lines of the controllers' log. They are not stored, because a fleet may have thousands of machines.
    pub fn first_controller_lines(&self) -> String {
        if self.logs.is_full(log::ID) {
            return String::new();
        }
        let all = Controller::CONFIGURED.iter().chain(&Controller::CLIENTS);
        let names = all.filter_map(|controller| controller.name(self.slots.running.minor()));
        let lines = names.map(|name| log::starting(self.controllers.started, name));
        lines.collect()
    }

    /// Returns the names of the controllers that have failed with a configuration, and wait for their next start.
    pub(super) fn failing_controllers(&self) -> Vec<&'static str> {
        Controller::CONFIGURED
            .into_iter()
            .filter(|controller| self.controllers.is_asleep(*controller))
            .filter_map(|controller| controller.name(self.slots.running.minor()))
            .collect()
    }

    /// Gives each controller an output, also one that cannot use the configuration. That is the state of a machine that got its
    /// configuration while it ran.
    pub(super) fn assume_outputs(&mut self) {
        for controller in Controller::CONFIGURED {
            if let Some(attempt) = controller.attempt(self) {
                self.write_output(controller, attempt.digest);
            }
        }
    }

    /// From 1.15 on, the controller of routes keeps running after an error, and tries again by itself.
    fn only_logs_error(&self, controller: Controller) -> bool {
        controller == Controller::Routes && self.slots.running.minor() >= 15
    }

    fn write_output(&mut self, controller: Controller, digest: u64) {
        if let Some(config) = &self.config {
            let kubernetes = Arc::clone(&config.kubernetes);
            let output = Output { digest, kubernetes };
            self.controllers.outputs.insert(controller, output);
        }
    }
}

impl Node {
    /// Runs the controllers with the first configuration of a boot, before any service starts.
    pub(super) fn start_controllers(self: &Arc<Self>) {
        self.change(|state| self.run_awake(state));
    }

    /// Runs the controllers after a change of their inputs, and restarts whatever has got another output.
    pub(super) fn run_controllers(self: &Arc<Self>) {
        let mut restarts_kubelet = false;
        let mut has_other_release = false;
        self.change(|state| {
            let before = state.controllers.outputs.clone();
            self.run_awake(state);
            let has_changed = |controller| {
                let old = before.get(&controller).map(|output| output.digest);
                old != state.controllers.digest(controller)
            };
            let has_other_spec = has_changed(Controller::KubeletSpec);
            let restarts_cri = state.runtime && has_changed(Controller::CriConfig);
            if has_other_spec {
                state.kubelet_specified = state.timestamp();
            }
            if restarts_cri {
                state.cri_restart = Some(state.timestamp());
            }
            restarts_kubelet = has_other_spec || restarts_cri;
            let old = before.get(&Controller::KubeletSpec);
            let kubelets = old.zip(state.kubelet_settings());
            has_other_release =
                kubelets.is_some_and(|(old, new)| old.kubernetes.has_other_kubelet_release(new));
        });
        if restarts_kubelet {
            self.restart_kubelet();
        }
        if !self.define_static_pods() && has_other_release {
            self.recreate_static_pods();
        }
        self.shared.kubelets.notify_one();
    }

    /// Lets a controller fail that calls the kubelet or the API server.
    pub(super) fn fail_client(self: &Arc<Self>, controller: Controller, error: &str) {
        self.change(|state| {
            if !state.controllers.is_asleep(controller) {
                self.fail(state, controller, error);
            }
        });
    }

    /// Lets these controllers fail because they reach no API server.
    pub(super) fn refuse_clients(self: &Arc<Self>, controllers: &[Controller]) {
        for controller in controllers {
            self.fail_client(*controller, controller.client_error());
        }
    }

    /// Lets the controller of the kubelet's service fail for the rest of a boot that never starts `cri`. On 1.10 to 1.13, that service
    /// mounts the writable `/etc/kubernetes`, except in a container (read in `services/cri.go`).
    pub(super) fn refuse_kubelet_files(self: &Arc<Self>) {
        let is_read_only = (10..14).contains(&self.minor_version()) && !self.machine.spec.container;
        self.change(|state| {
            if is_read_only && state.kubelet_settings().is_some() {
                self.fail(state, Controller::KubeletService, READ_ONLY);
            }
        });
    }

    fn run_awake(self: &Arc<Self>, state: &mut State) {
        for controller in Controller::CONFIGURED {
            if state.controllers.is_asleep(controller) {
                continue;
            }
            let Some(attempt) = controller.attempt(state) else {
                continue;
            };
            if attempt.is_written {
                state.write_output(controller, attempt.digest);
            }
            match attempt.error {
                Some(error) => self.fail(state, controller, &error),
                None => drop(state.controllers.failures.remove(&controller)),
            }
        }
    }

    /// Logs a failure, and starts the controller again after a pause. A pause is between half of the interval and 1.5 times the interval.
    fn fail(self: &Arc<Self>, state: &mut State, controller: Controller, error: &str) {
        let name = controller.name(state.slots.running.minor());
        let name = name.unwrap_or_default();
        let longest_interval = ms(self.shared.timings.controller_pause) * 2 / 3;
        let failures = &mut state.controllers.failures;
        let interval = failures
            .get(&controller)
            .map_or(FIRST_INTERVAL, |backoff| backoff.interval)
            .min(longest_interval);
        let backoff = Backoff {
            interval: interval * 3 / 2,
            is_asleep: true,
        };
        failures.insert(controller, backoff);
        let random = interval.mul_f64(rand::random_range(0.5..1.5));
        let pause = state.controller_pause.unwrap_or(random);
        let now = state.clock();
        let lines = if state.only_logs_error(controller) {
            log::route_error(now, name, error)
        } else {
            log::failed(now, name, error) + &log::restarting(now, name, pause)
        };
        state.logs.write(log::ID, lines.as_bytes());
        let pause = tokio::time::sleep(pause);
        let node = Arc::clone(self);
        self.spawn(async move {
            pause.await;
            node.wake(controller, name);
        });
    }

    fn wake(self: &Arc<Self>, controller: Controller, name: &str) {
        let is_client = Controller::CLIENTS.contains(&controller);
        self.change(|state| {
            if !state.only_logs_error(controller) {
                let line = log::starting(state.clock(), name);
                state.logs.write(log::ID, line.as_bytes());
            }
            if let Some(backoff) = state.controllers.failures.get_mut(&controller) {
                backoff.is_asleep = false;
            }
            if is_client && state.api_server.is_down() {
                self.fail(state, controller, controller.client_error());
            } else if is_client {
                state.controllers.failures.remove(&controller);
            }
        });
        if controller == Controller::KubeletService {
            self.refuse_kubelet_files();
        } else if !is_client {
            self.run_controllers();
        }
    }
}
