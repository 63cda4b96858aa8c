//! What the machines of the simulation respond to their reconciler.

use super::api_server::OpenRecord;
use super::patches::LIVE_ETCD;
use super::scenario::Fault;
use super::world::World;
use crate::config::configuration::Rendered;
use crate::last_change::staged_hash;
use crate::machine_reconciler::Unread;
use crate::machines::tests::{failure, in_maintenance, now, runs};
use crate::machines::{ApplyPlan, ConfigurationPlan, Connection, DryRun, Reading};
use crate::talos::calls::{Answer, Cause};
use crate::talos::health::{ApiServer, Etcd, Node};
use crate::talos::readyz::{self, Probe, Question, Server};
use ichor_crds::TalosMachineStatus;

impl World {
    pub fn render(&self, index: usize) -> Rendered {
        self.wanted(index).render(self.machines[index].target)
    }

    /// Whether a read for a machine fails, which it does once in so many times.
    pub fn fails_read(&mut self, index: usize, times: usize) -> bool {
        let fails = self.fault(Fault::Fails(index, self.serving), times);
        if fails {
            self.machines[index].passable_at = Some(self.elapsed);
        }
        fails
    }

    /// Makes a request on a connection to this boot.
    pub fn reach(&mut self, index: usize, boot: u32) -> Result<(), Unread> {
        let machine = &self.machines[index];
        if machine.is_silent() || machine.boot != boot || self.fails_read(index, 60) {
            return Err(Unread::Failed(failure(Cause::Unreachable)));
        }
        Ok(())
    }

    pub fn visit(&mut self, index: usize) -> Result<(Reading, Connection<(), u32>), Unread> {
        self.reach(index, self.machines[index].boot)?;
        let is_control_plane = self.is_control_plane(index);
        let machine = &mut self.machines[index];
        machine.has_passed_dry_run = false;
        let number = u8::try_from(index + 1).expect("a small cluster");
        if !machine.is_installed {
            return Ok((in_maintenance(number), Connection::Maintenance(())));
        }
        let etcd = if machine.runs.stop_etcd() {
            Etcd::Stopped
        } else if is_control_plane {
            Etcd::Member
        } else {
            Etcd::NotRead
        };
        let mut reading = runs(number, etcd);
        if let Reading::Running(seen) = &mut reading {
            seen.boot_id =
                (!std::mem::take(&mut machine.hides_boot)).then(|| machine.boot.to_string());
            let configuration = seen.configuration.get_or_insert_default();
            machine
                .runs
                .render(machine.target)
                .hash()
                .clone_into(&mut configuration.hash);
            configuration.version = machine.version;
            if machine.target.has_live_etcd {
                seen.talos_version = Some(LIVE_ETCD.to_owned());
            } // A try of etcd's settings is confirmed by the answer of the API server.
            if machine.target.has_live_etcd && etcd == Etcd::Member && self.is_inside {
                let server = Server::Machine("10.5.0.1:6443".parse().expect("an address"));
                seen.health.api_server = ApiServer::Ready;
                seen.health.readyz = Some(Probe {
                    question: Question {
                        server,
                        needs_answer: true,
                    },
                    answer: readyz::Answer::Ready,
                });
            }

            if machine.runs.stall() {
                seen.stage = Some("booting".to_owned());
            }
            if machine.is_sick() {
                seen.health.node = Node::NotReady(None);
            } else {
                seen.kubelet_healthy_since = Some(now() + machine.configured_at);
            }
        }
        Ok((reading, Connection::Running(machine.boot)))
    }

    pub fn dry_run(&mut self, index: usize, boot: u32) -> DryRun {
        if self.reach(index, boot).is_err() || self.fails_read(index, 30) {
            return DryRun::Unanswered("the machine is busy".to_owned());
        }
        self.require(
            self.machines[index].rollback.is_none(),
            "a dry run cancels a rollback",
        );
        self.machines[index].has_passed_dry_run = true;
        DryRun::AppliesLive
    }

    pub fn install(&mut self, index: usize, plan: &ConfigurationPlan<()>) {
        let Some(status) = plan.status(&self.machines[index].object, &self.render(index)) else {
            return;
        };
        self.trace_status(index, &status);
        let wanted = self.wanted(index);
        let machine = &mut self.machines[index];
        machine.set_status(Some(status));
        machine.is_installed = true;
        machine.saved = wanted;
        self.boot(index);
    }

    pub fn confirm(&mut self, index: usize, boot: u32, hash: &str) -> Answer {
        let is_reached = self.reach(index, boot).is_ok();
        let machine = &mut self.machines[index];
        if !is_reached || machine.runs.render(machine.target).hash() != hash {
            return Answer::Unknown;
        }
        machine.saved = machine.runs;
        machine.rollback = None;
        machine.open_record = machine.open_record.map(|_| OpenRecord::Sent);
        self.note(&format!("confirm {index}"));
        self.end_exposures();
        if self.fault(Fault::NoResponse(index), 60) {
            return Answer::Unknown;
        }
        Answer::Accepted
    }

    pub fn apply(&mut self, index: usize, plan: &ApplyPlan<u32>) -> Answer {
        self.require(
            !plan.staged
                || staged_hash(&self.machines[index].object) == Some(plan.configuration.hash()),
            "a change is staged without its record",
        );
        if self.reach(index, plan.connection).is_err() {
            return Answer::not_sent("the connection is closed");
        }
        let wanted = self.wanted(index);
        let machine = &self.machines[index];
        self.require(
            machine.has_passed_dry_run || wanted == machine.runs,
            "a change is sent without its dry run",
        );
        let verb = if plan.staged { "stage" } else { "apply" };
        self.note(&format!("{verb} {index}: {wanted:?}"));
        self.expose(index, wanted, plan.staged);
        if !plan.staged {
            self.check_order(index);
            self.check_etcd_restart(index, wanted);

            self.check_change_beside_operation(index, wanted);
        }
        let machine = &mut self.machines[index];
        machine.recent.extend(wanted.parts_since(machine.runs));
        self.sent.extend(wanted.parts_since(machine.runs));
        let parts =
            |status: &TalosMachineStatus| Some(status.unproven_change.as_ref()?.parts.clone());
        let is_revert =
            parts(&plan.report.status) != machine.object.status.as_ref().and_then(parts);
        machine.open_record = Some(if is_revert {
            OpenRecord::SentRevert
        } else {
            OpenRecord::Sent
        });
        let rollback = plan
            .timeout
            .map(|timeout| (self.elapsed + timeout, machine.runs));
        if rollback.is_none() {
            machine.saved = wanted;
        }
        if !plan.staged {
            self.activate(index, wanted);
            self.machines[index].rollback = rollback;
        }
        if self.fault(Fault::NoResponse(index), 60) {
            return Answer::Unknown;
        }
        Answer::Accepted
    }
}
