//! The operations of the simulation, and what the machines respond to their steps.

use super::controller;
use super::patches::LIVE_ETCD;
use super::patches::Patches;
use super::schedule::Work;
use super::world::{Machine, World};
use crate::Parsed;
use crate::cluster::drain::Drain;
use crate::last_change::has_deliverable_change;
use crate::machines::Actor;
use crate::machines::change::claims::claims;
use crate::machines::change::gate::concerns_others;
use crate::operations::preflight::{self, Hold, Readings};
use crate::operations::reboot_policy::{self, is_policy_reboot};
use crate::operations::steps::tests::{Fake, decided, succeeded};
use crate::operations::steps::{Action, Drained, Presence, Progress, Task};
use crate::operations::{
    self, Kind, OperationFacts, Procedure, Report, Settings, acting, is_over, machines_to_read,
    replans,
};
use crate::talos::calls::{Answer, Cause, Order, Stage};
use crate::talos::controllers::NextBoot;
use ichor_crds::{MachineOperationPhase, TalosMachine, TalosOperation};
use ichor_machineconfig::{Difference, Effect};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use serde_json::json;
use std::time::Duration;

pub const LIMITS: Settings = Settings {
    overdue: Duration::from_mins(3),
    ..operations::tests::SETTINGS
};
const DRAIN_LIMIT: Duration = Duration::from_mins(2);
/// The versions of Talos before and after the upgrade. The first one installs and reboots in one call.
const VERSIONS: [&str; 2] = ["v1.12.9", "v1.13.9"];
/// The same for the machines with Talos 1.15.
const NEW_VERSIONS: [&str; 2] = [LIVE_ETCD, "v1.15.1"];

/// The index of a machine, and the boot with which its connection ends.
pub type Connection = (usize, u32);

impl World {
    fn versions(&self) -> [&'static str; 2] {
        if self.has_live_etcd {
            NEW_VERSIONS
        } else {
            VERSIONS
        }
    }

    /// Starts the upgrade, unless the cluster has had one. Returns whether it was started.
    pub fn start_upgrade(&mut self) -> bool {
        let block = json!({"version": self.versions()[1], "image": "installer"});
        let is_first = self
            .operations
            .iter()
            .all(|operation| operation.spec.talos_upgrade.is_none());
        is_first && self.start(json!({"kind": "talosUpgrade", "talosUpgrade": block}))
    }

    pub fn start_reboot(&mut self, index: usize) -> bool {
        let machine = &self.machines[index];
        let name = machine.object.name_any();
        let spec = json!({"kind": "reboot", "node": {"name": name, "machine": name}});
        machine.exists && machine.is_installed && self.start(spec)
    }

    /// Returns whether the machine has booted.
    pub fn reboot_at_once(&mut self, index: usize) -> bool {
        let boot = self.machines[index].boot;
        let has_booted = self.start_reboot(index)
            && (0..10).any(|_| {
                self.work(vec![Work::Machine(index)]);
                self.work(vec![Work::Operations]);
                self.machines[index].boot != boot
            });
        self.cancel(|operation| operation.spec.node.is_some());
        has_booted
    }

    pub fn start_rolling_reboot(&mut self, only_required: bool) -> bool {
        let block = json!({"onlyRequired": only_required, "maxUnavailable": 2});
        self.start(json!({"kind": "reboot", "rollingReboot": block}))
    }

    /// Creates an operation, unless admission would refuse it beside another request of a person.
    fn start(&mut self, mut spec: serde_json::Value) -> bool {
        spec["clusterRef"] = json!({"name": "prod"});
        let spec = serde_json::from_value(spec).expect("a spec");
        let mut requested = self
            .operations
            .iter()
            .filter(|other| !is_policy_reboot(other));
        if requested.any(|other| operations::waits_for(&spec, other)) {
            return false;
        }
        self.add_operation(TalosOperation::new(
            &format!("request-{}", self.revision),
            spec,
        ));
        true
    }

    pub fn add_operation(&mut self, mut operation: TalosOperation) {
        self.revision += 1;
        operation.metadata.uid = Some(self.revision.to_string());
        operation.metadata.resource_version = Some(self.revision.to_string());
        self.operations.push(operation);
    }

    /// Deletes the selected operations that are not finished. Returns whether there were any.
    pub fn cancel(&mut self, selects: impl Fn(&TalosOperation) -> bool) -> bool {
        let before = self.operations.len();
        self.operations
            .retain(|operation| is_over(operation) || !selects(operation));
        self.lock
            .take_if(|holder| self.operations.iter().all(|it| it.name_any() != *holder));
        self.operations.len() < before
    }

    pub fn pause_operations(&mut self, is_paused: bool) -> bool {
        let mut has_effect = false;
        for operation in &mut self.operations {
            if !is_over(operation) && (operation.spec.paused == Some(true)) != is_paused {
                self.revision += 1;
                operation.spec.paused = Some(is_paused);
                operation.metadata.resource_version = Some(self.revision.to_string());
                has_effect = true;
            }
        }
        has_effect
    }

    /// Lets an operation switch a machine off. It wakes the reconciler of the machine at its start and at its end.
    /// Returns whether the machine was switched off.
    pub fn power_off(&mut self, index: usize) -> bool {
        let Some(machine) = self.machines.get(index).filter(|machine| machine.exists) else {
            return false;
        };
        if machine.is_silent() || self.request(index).is_some() || self.is_ichor_down() {
            return false;
        }
        let has_faults = std::mem::take(&mut self.has_faults);
        self.machines[index].stale = None;
        self.machines[index].hides_boot = false;
        self.work(vec![Work::Machine(index)]);
        self.has_faults = has_faults;
        // The operation begins after that reading.
        let began_at = self.now() + Duration::from_secs(1);
        let machine = &mut self.machines[index];
        machine.is_off = machine.is_installed && !machine.is_silent();
        if machine.is_off {
            self.power_offs.push(completed_power_off(
                &machine.object,
                &machine.boot.to_string(),
                began_at,
            ));
        }
        machine.is_off
    }

    pub fn open_operations(&self) -> Vec<Parsed<TalosOperation>> {
        let open = self
            .operations
            .iter()
            .filter(|operation| !is_over(operation));
        open.cloned().map(Parsed::from).collect()
    }

    pub fn request(&self, index: usize) -> Option<Actor> {
        acting::actor(&self.machines[index].object, [], &self.open_operations())
    }

    /// Whether an operation has rebooted a machine, and waits for its return.
    pub fn is_rebooting(&self, index: usize) -> bool {
        let name = self.machines[index].object.name_any();
        let working = self
            .operations
            .iter()
            .filter(|operation| is_working(operation));
        let statuses = working.flat_map(|operation| &operation.status);
        statuses.flat_map(|status| &status.machines).any(|entry| {
            entry.name == name
                && entry.phase == MachineOperationPhase::InProgress
                && entry.recorded_request.is_some()
        })
    }

    /// Lets the reboot policy decide, as the reconciler of the cluster does.
    pub fn reconcile_cluster(&mut self) {
        let stored = self.stored(|_| true);
        let machines: Vec<_> = stored.iter().map(|machine| machine.object()).collect();
        let decision =
            reboot_policy::decide(&self.cluster, &machines, &Vec::from_iter(&self.operations));
        self.cluster.status.get_or_insert_default().automatic_reboot = decision.record;
        if let Some(operation) = decision.start {
            self.add_operation(operation);
        }
        self.trace("cluster", self.cluster.status.clone());
    }

    /// Returns the machines that the controller reads for an operation.
    fn machines_of(&self, operation: &TalosOperation) -> Vec<TalosMachine> {
        if replans(operation) {
            return self.copies_of_stored(|_| true);
        }
        let names = machines_to_read(operation);
        self.objects()
            .filter(|machine| {
                names
                    .iter()
                    .all(|names| names.contains(&machine.name_any()))
            })
            .cloned()
            .collect()
    }

    fn copies_of_stored(&self, selects: impl Fn(&TalosMachine) -> bool) -> Vec<TalosMachine> {
        let stored = self.stored(selects);
        stored
            .iter()
            .map(|machine| machine.object().clone())
            .collect()
    }

    /// Reads an operation with its objects; `None` if it is deleted or finished.
    pub fn operation_facts(&self, name: &str) -> Option<OperationFacts> {
        let mut open = self.operations.iter().filter(|it| !is_over(it));
        let operation = open.find(|operation| operation.name_any() == name)?;
        Some(OperationFacts {
            now: self.now(),
            operation: operation.clone(),
            cluster: Some(self.cluster.clone()),
            machines: self.machines_of(operation),
            own_node: None,
            is_own_cluster: self.is_inside,
            known: Duration::MAX,
            leads_since: operations::tests::at(0),
            superseded_by: None,
        })
    }

    pub fn preflight(&self, snapshot: &OperationFacts, tasks: &[Task]) -> Option<Report> {
        let mut machines = snapshot.machines.clone();
        machines.extend(self.copies_of_stored(|other| {
            let is_read = |own: &TalosMachine| own.metadata.name == other.metadata.name;
            concerns_others(other) && !snapshot.machines.iter().any(is_read)
        }));
        let facts = preflight::Facts {
            operation: &snapshot.operation,
            cluster: &self.cluster,
            machines: &machines,
            plan: &Procedure::of_tasks(&self.cluster, tasks),
            now: snapshot.now,
        };
        let boots = self.machines.iter().enumerate().map(|(index, machine)| {
            (
                machine.object.name_any(),
                next_boot(machine, self.wanted(index)),
            )
        });
        let readings = Readings {
            next_boots: Ok(boots.collect()),
            claims: claims(
                &machines,
                &self.cluster,
                self.now(),
                controller::LIMITS.claim_limits().for_operations(),
            ),
            proofs: self.memory.proofs("prod"),
            ..Readings::default()
        };
        let mut findings = preflight::findings(&facts, &readings);
        // The model has no Kubernetes.
        findings.retain(|finding| finding.hold != Hold::UntilRead);
        preflight::hold(snapshot, &findings, &LIMITS)
    }

    pub fn step(&self, task: &Task) -> Progress<Connection> {
        let mut machines = self.machines.iter();
        let index = machines.position(|machine| machine.object.name_any() == task.entry.name);
        let index = index.expect("a machine");
        let machine = &self.machines[index];
        let mut fake = Fake {
            etcd: self.is_control_plane(index).then(|| self.etcd(index)),
            problem: machine
                .is_sick()
                .then(|| "the Node is not ready".to_owned()),
            silent_for: task.waited,
            is_wanted: machine.saved == self.wanted(index),
            ..Fake::on_boot(&machine.boot.to_string(), (index, machine.boot))
        };
        fake.report.is_control_plane = self.is_control_plane(index);
        self.versions()[usize::from(machine.is_upgraded)].clone_into(&mut fake.report.version);
        if machine.runs.stall()
            && let Presence::Running { stage, .. } = &mut fake.presence
        {
            *stage = Stage::Booting;
            fake.report.stage = Some("booting".to_owned());
        }
        if machine.is_silent() || !machine.is_installed {
            fake = fake.failing(Cause::Unreachable);
        }
        match decided(task, &fake) {
            // An upgrade would fail, and nobody resumes an operation here.
            Action::Drain { then, .. }
                if self.blocked_drain == Some(index) && !task.fails_if_blocked() =>
            {
                self.has_met_blocked_drain.set(true);
                let drain = if task.waited < DRAIN_LIMIT {
                    Drain::Waiting("a Pod".to_owned())
                } else {
                    Drain::Blocked("a Pod".to_owned())
                };
                then(
                    task,
                    Ok(Drained {
                        cordoned: Some(true),
                        drain,
                    }),
                )
            }
            action => succeeded(task, action),
        }
    }

    pub fn call(&mut self, order: Order<Connection>) -> Answer {
        let ((index, boot), is_upgrade) = match order {
            Order::Power(connection, _) => (connection, false),
            Order::Install { fresh, .. } => (fresh, true),
            other => panic!("{other:?}"),
        };
        if self.machines[index].boot != boot || self.machines[index].is_silent() {
            return Answer::not_sent("the connection is closed");
        }
        self.trace_call(if is_upgrade { "upgrade" } else { "reboot" }, index);
        self.note(&format!("reboot {index}: {:?}", self.machines[index].saved));
        self.check_reboot_beside_change(index);
        self.machines[index].is_upgraded |= is_upgrade;
        // Only the reboot of a single machine may end a try [trial-before-stop].
        let is_single = self.operations.iter().any(|operation| {
            is_working(operation) && Kind::of(&operation.spec).machine().is_some()
        });
        let machine = &mut self.machines[index];
        machine.is_disturbed |= is_single && machine.rollback.is_some();
        self.boot(index);
        Answer::Accepted
    }
}

fn next_boot(machine: &Machine, wanted: Patches) -> Result<NextBoot, String> {
    if machine.is_silent() {
        return Err("it does not respond".to_owned());
    }
    let correction = Difference {
        path: "machine.kubelet".to_owned(),
        current: Some(String::new()),
        rendered: None,
        effect: Effect::Immediate,
        live_since: None,
        note: None,
    };
    let next = if has_deliverable_change(&machine.object) {
        wanted
    } else {
        machine.saved
    };
    let is_corrected = next.are_usable() && !machine.runs.are_usable();
    Ok(NextBoot {
        failed: machine.failed_controllers(),
        staged: Some(Vec::from_iter(is_corrected.then_some(correction))),
        lacks_cri: machine.runs.stall(),
        ..NextBoot::default()
    })
}

pub fn is_working(operation: &TalosOperation) -> bool {
    let status = operation
        .status
        .iter()
        .filter(|status| status.failure_reason.is_none());
    let mut entries = status.flat_map(|status| &status.machines);
    entries.any(|entry| entry.phase == MachineOperationPhase::InProgress)
        && !preflight::is_held(operation)
}

pub fn completed_power_off(
    machine: &TalosMachine,
    boot: &str,
    began_at: Timestamp,
) -> TalosOperation {
    let name = machine.name_any();
    let operation = json!({
        "metadata": {"name": "off"},
        "spec": {"clusterRef": {"name": "prod"}, "kind": "powerOff", "node": {"name": name, "machine": name}},
        "status": {"phase": "Completed", "machines": [{"name": name, "phase": "Stopped", "bootID": boot, "startedAt": began_at, "offOnPurpose": true}]},
    });
    serde_json::from_value(operation).expect("an operation")
}
