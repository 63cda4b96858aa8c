//! Records every call, and injects faults.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use tonic::Code;

use crate::{Mode, lock};

/// A received call and its result.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Call {
    /// `package.Service/Method`.
    pub method: String,
    /// Request as protobuf JSON with proto field names. The data of ApplyConfiguration is omitted, because it contains secrets.
    pub request: Value,
    /// Organizations of the caller's certificate (its roles). Empty without a certificate.
    pub subject: Vec<String>,
    /// Serial number of the caller's certificate.
    pub certificate: Option<String>,
    /// Time of arrival.
    pub time: jiff::Timestamp,
    /// Name of the gRPC code (`Ok`, `PermissionDenied`, ...); `None` while running, hanging or dropped.
    pub code: Option<String>,
    /// Number of the connection, counted per node.
    pub connection: u64,
}

impl Call {
    /// Returns the method without its service.
    pub fn name(&self) -> &str {
        self.method.rsplit('/').next().unwrap_or_default()
    }

    /// Returns the mode that an ApplyConfiguration requested, and `None` for other methods.
    pub fn apply_mode(&self) -> Option<Mode> {
        // Protobuf omits the value 0.
        let mode = self.request["mode"].as_str().unwrap_or("REBOOT");
        Mode::from_str_name(mode).filter(|_| self.name() == "ApplyConfiguration")
    }

    /// Returns whether the request is a dry run.
    pub fn is_dry_run(&self) -> bool {
        self.request["dry_run"] == true
    }
}

/// The effect of a fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", tag = "kind")]
pub enum Action {
    /// Answers with this status and has no other effect.
    Refuse {
        /// gRPC code number.
        code: i32,
        /// Message.
        message: String,
    },
    /// Never answers and has no effect.
    Hang,
    /// Waits until the fault is cleared, then continues normally.
    Hold,
    /// Waits, then continues normally.
    Slow {
        /// Milliseconds.
        ms: u64,
    },
    /// Closes the connection without any other effect.
    DropBefore,
    /// Processes the call, then closes the connection without a response.
    DropAfter,
    /// Processes the call, but never sends a response.
    LoseAnswer,
    /// Answers OK without running the sequence, as Talos does while another sequence holds the lock (`LOCKED`). This applies to Reset,
    /// Reboot and MachineService.Upgrade, but not to Shutdown, which replaces any other sequence. A Bootstrap is lost, as if the machine
    /// rebooted before etcd started. Other methods are not affected.
    Ignore,
    /// Processes the call, but the sequence that it starts hangs, so the machine does not boot by itself. This applies to Reset, Reboot,
    /// Shutdown and MachineService.Upgrade.
    Stall {
        /// Whether the API continues to respond, at the stage of the sequence. Then another request can replace the sequence. Otherwise, only
        /// switching the machine off and on helps.
        serving: bool,
    },
    /// Sends this number of messages of a stream, then closes the connection.
    DropMidStream {
        /// Number of messages.
        messages: usize,
    },
    /// Ends an EtcdSnapshot early with OK, as Talos does if etcd stops.
    CutSnapshot {
        /// Number of bytes that are sent.
        bytes: u64,
    },
    /// Inverts one byte of an EtcdSnapshot.
    FlipSnapshot {
        /// Position of the byte.
        offset: u64,
    },
    /// Pauses an EtcdSnapshot until the faults are cleared.
    HoldSnapshot {
        /// Number of bytes before the pause.
        bytes: u64,
    },
    /// Reports the identity of another machine.
    AnswerAs {
        /// SMBIOS UUID.
        uuid: Option<String>,
        /// SMBIOS serial.
        serial: Option<String>,
        /// Permanent MACs.
        macs: Option<Vec<String>>,
    },
    /// Returns a configuration that is no YAML.
    UnreadableConfig,
    /// Answers with messages of this size, like a defective or hostile node.
    Flood {
        /// Size of each message in bytes.
        bytes: usize,
        /// Number of messages. The response is endless if absent.
        items: Option<usize>,
        /// Whether the messages consist of empty list elements, which need much more memory than bytes on the wire.
        #[serde(default)]
        empty: bool,
    },
    /// Accepts the TCP connection and does nothing else.
    BlackHole,
    /// Closes the TCP connection at once.
    CloseConnections,
}

/// A fault that was added to a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Fault {
    /// Method without its service (`Reset`, `Get`). The fault applies to every method if absent.
    #[serde(default)]
    pub method: Option<String>,
    /// COSI type that the request must contain (`SystemInformations.hardware.talos.dev`).
    #[serde(default)]
    pub resource: Option<String>,
    /// The effect.
    pub action: Action,
    /// Number of calls that the fault applies to. It applies to all if absent.
    #[serde(default)]
    pub times: Option<u32>,
    /// Number of matching calls before the fault applies.
    #[serde(default)]
    pub after: u32,
    /// Whether dry runs do not match.
    #[serde(default)]
    pub except_dry_runs: bool,
}

impl Fault {
    /// Returns a fault for all calls of one method.
    pub fn on(method: &str, action: Action) -> Self {
        Self {
            method: Some(method.to_owned()),
            resource: None,
            action,
            times: None,
            after: 0,
            except_dry_runs: false,
        }
    }

    /// Returns a fault for all requests for the identity of the machine.
    pub fn wrong_identity(uuid: &str) -> Self {
        let action = Action::AnswerAs {
            uuid: Some(uuid.to_owned()),
            serial: None,
            macs: None,
        };
        Self {
            method: None,
            resource: None,
            action,
            times: None,
            after: 0,
            except_dry_runs: false,
        }
    }

    /// Returns a fault for all calls.
    pub fn always(action: Action) -> Self {
        Self {
            method: None,
            resource: None,
            action,
            times: None,
            after: 0,
            except_dry_runs: false,
        }
    }

    /// Limits the fault to the first `times` calls.
    #[must_use]
    pub fn times(mut self, times: u32) -> Self {
        self.times = Some(times);
        self
    }

    /// Skips the next `calls` calls.
    #[must_use]
    pub fn after(mut self, calls: u32) -> Self {
        self.after = calls;
        self
    }

    /// Lets dry runs pass. They do not count as skipped calls either.
    #[must_use]
    pub fn except_dry_runs(mut self) -> Self {
        self.except_dry_runs = true;
        self
    }

    /// Limits the fault to requests for this COSI type.
    #[must_use]
    pub fn resource(mut self, kind: &str) -> Self {
        self.resource = Some(kind.to_owned());
        self
    }

    fn applies_to(&self, method: &str, resource: Option<&str>) -> bool {
        self.method.as_deref().is_none_or(|wanted| wanted == method)
            && self
                .resource
                .as_deref()
                .is_none_or(|wanted| Some(wanted) == resource)
    }
}

/// The recorded calls and the faults of one node.
#[derive(Default)]
pub struct Ledger {
    calls: Mutex<Vec<Call>>,
    faults: Mutex<Vec<Fault>>,
    holds_snapshot: AtomicBool,
}

impl Ledger {
    /// Returns all calls.
    pub fn calls(&self) -> Vec<Call> {
        lock(&self.calls).clone()
    }

    /// Deletes all recorded calls.
    pub fn forget(&self) {
        lock(&self.calls).clear();
    }

    /// Records the arrival of a call. Pass the returned index to [`Ledger::ended`].
    pub fn arrived(&self, call: Call) -> usize {
        let mut calls = lock(&self.calls);
        calls.push(call);
        calls.len() - 1
    }

    /// Records the result of a call.
    pub fn ended(&self, index: usize, code: Code) {
        if let Some(call) = lock(&self.calls).get_mut(index) {
            call.code = Some(format!("{code:?}"));
        }
    }

    /// Adds a fault.
    pub fn add_fault(&self, fault: Fault) {
        lock(&self.faults).push(fault);
    }

    /// Removes all faults. Held calls continue.
    pub fn clear_faults(&self) {
        lock(&self.faults).clear();
        self.holds_snapshot.store(false, Ordering::Relaxed);
    }

    /// Records that a snapshot waits until the faults are cleared.
    pub fn hold_snapshot(&self) {
        self.holds_snapshot.store(true, Ordering::Relaxed);
    }

    /// Returns whether a snapshot waits.
    pub fn holds_snapshot(&self) -> bool {
        self.holds_snapshot.load(Ordering::Relaxed)
    }

    /// Returns the fault that changes the stream of a snapshot, if any.
    pub fn snapshot_fault(&self) -> Option<Action> {
        self.take(|fault| fault.action.is_of_snapshots())
    }

    /// Returns the faults that are still active.
    pub fn faults(&self) -> Vec<Fault> {
        lock(&self.faults).clone()
    }

    /// Returns the first fault that applies to a call, except for faults of the identity, of snapshots and of connections.
    pub fn fault_for(
        &self,
        method: &str,
        resource: Option<&str>,
        is_dry_run: bool,
    ) -> Option<Action> {
        self.take(|fault| {
            let is_excepted = is_dry_run && fault.except_dry_runs;
            !fault.action.is_elsewhere() && !is_excepted && fault.applies_to(method, resource)
        })
    }

    /// Returns the fault that changes the identity, if any.
    pub fn identity(&self, resource: &str) -> Option<Action> {
        self.take(|fault| {
            matches!(fault.action, Action::AnswerAs { .. })
                && fault.applies_to("Get", Some(resource))
        })
    }

    /// Returns whether a fault makes the configuration unreadable.
    pub fn unreadable_config(&self) -> bool {
        let fault = self.take(|fault| fault.action == Action::UnreadableConfig);
        fault.is_some()
    }

    /// Returns the fault that applies to a new connection, if any.
    pub fn connection(&self) -> Option<Action> {
        self.take(|fault| matches!(fault.action, Action::BlackHole | Action::CloseConnections))
    }

    fn take(&self, wanted: impl Fn(&Fault) -> bool) -> Option<Action> {
        let mut faults = lock(&self.faults);
        let index = faults
            .iter()
            .position(|fault| wanted(fault) && fault.times != Some(0))?;
        let fault = &mut faults[index];
        if fault.after > 0 {
            fault.after -= 1;
            return None;
        }
        let action = fault.action.clone();
        if let Some(times) = &mut fault.times {
            *times -= 1;
            if *times == 0 && !matches!(action, Action::Hold) {
                faults.remove(index);
            }
        }
        Some(action)
    }
}

impl Action {
    fn is_of_snapshots(&self) -> bool {
        matches!(
            self,
            Self::CutSnapshot { .. } | Self::FlipSnapshot { .. } | Self::HoldSnapshot { .. }
        )
    }

    fn is_elsewhere(&self) -> bool {
        self.is_of_snapshots()
            || matches!(
                self,
                Self::AnswerAs { .. }
                    | Self::UnreadableConfig
                    | Self::BlackHole
                    | Self::CloseConnections
            )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_applies_to_its_method_a_number_of_times() {
        let ledger = Ledger::default();
        ledger.add_fault(Fault::on("Reset", Action::Hang).times(2));
        ledger.add_fault(Fault::wrong_identity("u"));
        assert_eq!(ledger.fault_for("Version", None, false), None);
        assert_eq!(ledger.fault_for("Reset", None, false), Some(Action::Hang));
        assert_eq!(ledger.fault_for("Reset", None, false), Some(Action::Hang));
        assert_eq!(ledger.fault_for("Reset", None, false), None);
        assert!(
            ledger
                .identity("SystemInformations.hardware.talos.dev")
                .is_some()
        );
    }

    #[test]
    fn a_fault_can_leave_out_dry_runs() {
        let ledger = Ledger::default();
        ledger.add_fault(Fault::always(Action::Hang).except_dry_runs().after(1));
        let actions = [true, false, true, false]
            .map(|is_dry_run| ledger.fault_for("ApplyConfiguration", None, is_dry_run));
        assert_eq!(actions, [None, None, None, Some(Action::Hang)]);
    }

    #[test]
    fn a_fault_can_skip_the_first_calls() {
        let ledger = Ledger::default();
        ledger.add_fault(Fault::always(Action::Hold).after(2).times(1));
        assert_eq!(ledger.fault_for("Version", None, false), None);
        assert_eq!(ledger.fault_for("Get", None, false), None);
        assert_eq!(ledger.fault_for("Reset", None, false), Some(Action::Hold));
        assert_eq!(ledger.fault_for("Reset", None, false), None);
    }
}
