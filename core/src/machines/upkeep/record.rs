//! The record of a reboot. It is stored before the drain begins, and again before the reboot is requested. Only the process that has stored it may
//! send the request, and only once for each boot [at-most-once].

use super::obstacle::{Obstacle, report_obstacle};
use super::turn::Turn;
use crate::Recorded;
use crate::config::configuration::Rendered;
use crate::machines::reboot::{is_active, record};
use crate::machines::record::{as_stored, is_unchanged_since};
use crate::machines::status::set_ready;
use crate::machines::{Facts, Report, Settings};
use crate::node::calls::{Answer, Order};
use crate::operations::steps::Input;
use crate::operations::steps::{Job, Limits, Step, Terms};
use ichor_crds::conditions::machine as reason;
use ichor_crds::{MachineOperationStatus, RebootRecord, TalosMachine, TalosMachineStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

/// The reboot of a machine with a changed configuration, with `C` as the connection on which the machine was just read [same-connection]. It
/// becomes the order to reboot the machine when its record is stored.
#[derive(Debug)]
pub struct RebootPlan<C> {
    /// The connection.
    pub connection: C,
    /// The turn that the machine needs.
    pub turn: Turn,
    /// The configuration for the next boot.
    pub configuration: Rendered,
    /// The machine for which this was decided.
    machine: TalosMachine,
    has_begun: bool,
    now: Timestamp,
}

impl<C> RebootPlan<C> {
    /// Only a decision creates a plan.
    pub(super) fn new(connection: C, configuration: Rendered, facts: &Facts, turn: Turn) -> Self {
        Self {
            connection,
            turn,
            configuration,
            machine: facts.machine.clone(),
            has_begun: record(&facts.machine).is_some_and(is_active),
            now: as_stored(facts.now),
        }
    }

    /// Returns the job with which the runner takes the machine down. Its return is judged like that after any other change.
    pub fn job(&self, facts: &Facts, settings: &Settings) -> Job {
        Job {
            machine: self.machine.clone(),
            steps: vec![Step::Drain, Step::Reboot],
            entry: MachineOperationStatus::default(),
            input: Input::None,
            terms: Terms {
                is_unasked: true,
                ..Terms::default()
            },
            limits: Limits {
                observe: settings.observe,
                silence: settings.observe,
                settle: settings.settle,
                overdue: settings.overdue,
            },
            now: self.now,
            waited: facts.reboot_for,
        }
    }

    /// Returns the record to write before the drain begins; `None` if it has begun.
    pub fn begin(&self, facts: &Facts, settings: &Settings) -> Option<Report> {
        if self.has_begun {
            return None;
        }
        let text = "the machine is being drained before its reboot".to_owned();
        let obstacle = Obstacle::Draining(text);
        let mut report = report_obstacle(facts, obstacle, settings);
        report.status.reboot = Some(Box::new(RebootRecord {
            drain_started_at: Some(Time(self.now)),
            config_hash: Some(self.configuration.hash().to_owned()),
            cordoned: Some(true),
            ..RebootRecord::default()
        }));
        Some(report)
    }

    /// Returns the status of the machine with the record of the request; `None` if the machine or its configuration has changed since the
    /// decision. `live` is the machine as read from the API server, and `rendered` its configuration from objects that were read there, too
    /// [read-live-before-acting].
    pub fn status(&self, live: &TalosMachine, rendered: &Rendered) -> Option<TalosMachineStatus> {
        let decided = &self.machine;
        let is_unchanged = is_unchanged_since(live, decided)
            && record(live) == record(decided)
            && *rendered == self.configuration;
        if !is_unchanged {
            return None;
        }
        let mut status = live.status.clone().unwrap_or_default();
        let hash = self.configuration.hash();
        status.config_hash = Some(hash.to_owned());
        status.applied_hash = Some(hash.to_owned());
        status.applied_at = Some(Time(self.now));
        status.reboot = Some(Box::new(self.request()));
        let text = "Ichor requests the reboot only once, and is waiting for the machine to restart";
        set_ready(&mut status, live, false, reason::REBOOTING, text, self.now);
        Some(status)
    }

    fn request(&self) -> RebootRecord {
        let begun = record(&self.machine).cloned().unwrap_or_default();
        RebootRecord {
            recorded_at: Some(Time(self.now)),
            boot_id: self.turn.boot.clone(),
            config_hash: Some(self.configuration.hash().to_owned()),
            accepted_at: None,
            ..begun
        }
    }

    /// Returns the order to reboot the machine if it has the record, as stored by the API server.
    pub fn recorded<F>(
        &self,
        written: &TalosMachine,
        order: Order<F>,
    ) -> Option<Recorded<Order<F>>> {
        Recorded::if_stored(record(written) == Some(&self.request()), order)
    }
}

/// Returns the status to write after requesting a reboot. The record is removed only if the machine definitely will not reboot
/// [keep-uncertain-records]. `None` if nothing changes, or if `live` no longer has the record of `recorded`.
pub fn reboot_answered(
    live: &TalosMachine,
    recorded: &TalosMachine,
    answer: &Answer,
    now: Timestamp,
) -> Option<TalosMachineStatus> {
    let is_same = live.metadata.uid == recorded.metadata.uid && record(live) == record(recorded);
    let mut status = live.status.clone().filter(|_| is_same)?;
    let reboot = status.reboot.as_mut()?;
    match answer {
        Answer::Accepted => reboot.accepted_at = Some(Time(now)),
        Answer::NotCarriedOut { why, .. } => {
            reboot.recorded_at = None;
            reboot.boot_id = None;
            let text = format!("the machine did not accept the reboot request: {why}");
            set_ready(&mut status, live, false, reason::APPLY_FAILED, &text, now);
        }
        Answer::Unknown => return None,
    }
    Some(status)
}
