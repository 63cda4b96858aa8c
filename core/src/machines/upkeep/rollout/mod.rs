//! Lets the machines of a cluster change one after the other. The first machine that gets a change must remain ready for a while before others
//! follow, because the change may have unexpected effects. Then a batch of workers must do the same, and then all other workers
//! follow. Control planes change one at a time. A machine whose change has failed delays nobody here: the gate holds its change.
//!
//! The statuses of the machines record which of them are changing, and which change caused a reboot. The number of machines that kept running is
//! not recorded, so another process begins with a single machine again.

mod outcome;
mod trial;
mod turn;
mod waiting;

pub(super) use turn::awaits_correction;
pub use turn::{Intent, Rank, Turn};

use crate::last_change::{ChangeState, Failure, try_record};
use crate::machines::change::defects::may_not_boot;
use crate::machines::change::servers::may_lack_servers;
use crate::machines::change::verdict::is_silent_or_unhealthy;
use crate::machines::{Facts, Outcome, Settings, Trial};
use ichor_crds::{TalosMachine, TalosMachineStatus};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use outcome::judge_trial;
use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};
use trial::{Current, recorded_at, runs_other_configuration};
use waiting::Waiting;

/// Maximum number of changes whose outcome is remembered.
const OUTCOMES_MAX: usize = 1024;
/// Number of machines after the first one that must keep running with a change before all workers get it.
const BATCH: usize = 21;

/// The rollout state of one cluster.
#[derive(Debug, Default)]
pub struct Rollout {
    /// The machines that are being changed, by name. They are sorted, so that `wait` reports the same one in every process.
    current: BTreeMap<String, Current>,
    /// Workers that received a proven change and have not been read since. They block no other machine, and are kept separately because there are too
    /// many to scan.
    followers: HashMap<String, Current>,
    /// The outcomes of changes by their IDs.
    outcomes: HashMap<String, Outcome>,
    /// The change that each machine was the first to pass. When it gets another one, a return to that change begins with one machine again.
    proven_by: HashMap<String, String>,
    /// The machines that had to wait.
    waiting: Waiting,
    /// The changes that caused unexpected reboots, by machine name.
    rebooted: HashMap<String, String>,
    /// The change whose trial was last taken over from the status of each machine.
    resumed: HashMap<String, String>,
}

impl Rollout {
    /// Continues with the machines that were changing when another process ended.
    pub fn resumed<'a>(
        machines: impl IntoIterator<Item = &'a TalosMachine>,
        at: Timestamp,
        now: Instant,
    ) -> Self {
        let mut rollout = Self::default();
        for machine in machines {
            rollout.resume(machine, at, now);
            if let Some(status) = &machine.status
                && let Some(change) = &status.rebooted_by_change
            {
                rollout.outcomes.insert(change.clone(), Outcome::Rebooted);
            }
        }
        rollout
    }

    /// Continues the trial in the status of a machine, unless that was done before. It replaces a trial from
    /// an older status, so call this only while this process has begun none.
    pub(crate) fn resume(&mut self, machine: &TalosMachine, at: Timestamp, now: Instant) {
        let Some(current) = Current::resumed(machine, at, now) else {
            return;
        };
        let change = &current.turn.change;
        if self
            .resumed
            .insert(machine.name_any(), change.clone())
            .as_ref()
            != Some(change)
        {
            self.current.insert(machine.name_any(), current);
        }
    }

    /// Saves the rollout state in a machine's status, so that another process can resume.
    pub fn record(&self, machine: &str, status: &mut TalosMachineStatus, at: Timestamp) {
        let current = self.current.get(machine);
        let current = current.or_else(|| self.followers.get(machine));
        status.trial = current.map(|current| Box::new(current.to_record(status, at)));
        if let Some(change) = self.rebooted.get(machine) {
            status.rebooted_by_change = Some(change.clone());
        }
    }

    /// Whether a machine is being changed on its own.
    pub(crate) fn is_alone(&self, machine: &str) -> bool {
        self.current.get(machine).is_some_and(|it| it.turn.alone)
    }

    /// Whether a worker has just received a proven change. No machine waits for it, so its next regular check is soon enough.
    pub(crate) fn is_follower(&self, machine: &str) -> bool {
        self.followers.contains_key(machine)
    }

    /// Returns the outcome of a change on the machines that received it.
    pub fn outcome(&self, change: &str) -> Option<Outcome> {
        self.outcomes.get(change).cloned()
    }

    /// Whether a machine may have to let another one go first.
    pub(crate) fn may_yield(&self, turn: &Turn) -> bool {
        let is_new = self.kept(&turn.change) == 0;
        turn.rank == Rank::Last || (is_new && (turn.rank == Rank::Later || turn.follows_failure))
    }

    /// Notes that a machine lets another one go first, so that the end of that trial wakes it.
    pub(crate) fn note_yield(&mut self, turn: &Turn) {
        self.waiting.insert(turn);
    }

    /// Whether a machine lets another one go first [order-by-harm].
    pub(crate) fn yields(&self, turn: &Turn, other: &TalosMachine, intent: Intent<'_>) -> bool {
        turn.yields_to(other, intent, |turn| self.kept(&turn.change) == 0)
    }

    /// Lets a machine change, unless another one must run first. The error is the time since the other machine began to change.
    pub fn begin(
        &mut self,
        mut turn: Turn,
        now: Instant,
        overdue: Duration,
    ) -> Result<(), Duration> {
        if let Some(waited) = self.wait(&turn, now, overdue) {
            return Err(waited);
        }
        let kept = self.kept(&turn.change);
        turn.alone |= kept == 0;
        if let Some(earlier) = self.proven_by.remove(&turn.machine)
            && self.kept(&earlier) > 0
        {
            self.outcomes.remove(&earlier);
        }
        turn.marks = Box::default();
        let before = self.current.remove(&turn.machine);
        let name = turn.machine.clone();
        let mut current = Current::new(turn, now);
        if let Some(mut before) = before {
            current.began = before.began;
            current.turn.was_ready |= before.turn.was_ready;
            // A correction may have to reach another machine before the endpoint works again.
            if current.turn.change == before.turn.change {
                current.turn.endpoint_worked |= before.turn.endpoint_worked;
            }
            // An observed failure is remembered until the machine is ready again.
            current.ready_since = before.ready_since.map(|_| now);
            before.replaced = None;
            current.replaced = Some(Box::new(before));
        }
        if kept > BATCH && !current.turn.alone && current.ready_since.is_some() {
            self.followers.insert(name, current);
        } else {
            self.current.insert(name, current);
        }
        Ok(())
    }

    /// Returns how long ago the blocking machine began its change; `None` if this machine may change now.
    pub fn wait(&mut self, turn: &Turn, now: Instant, overdue: Duration) -> Option<Duration> {
        self.waiting.remove(&turn.machine);
        let kept = self.kept(&turn.change);
        let alone = turn.alone || kept == 0;
        let blocks = |other: &&Current| {
            // Until its verdict is stored, the gate cannot tell which changes have a part of this one.
            let may_have_failed =
                other.ready_since.is_none() && !(turn.repairs && other.turn.repairs);
            let is_suspect = may_have_failed && (other.turn.change == turn.change || !turn.repairs);
            is_suspect || (alone && other.turn.alone && !turn.repairs)
        };
        let others = || {
            let current = self.current.values();
            current.filter(|other| {
                other.turn.machine != turn.machine
                    && !other.is_judged
                    && !other.is_late(now, overdue)
            })
        };
        let in_batch = |other: &&Current| other.turn.change == turn.change && !other.turn.alone;
        let full = || others().filter(in_batch).nth(BATCH.checked_sub(kept)?);
        let first = others().find(blocks);
        let first = first.or_else(|| full().filter(|_| !alone))?;
        let waited = now.saturating_duration_since(first.began);
        self.waiting.insert(turn);
        Some(waited)
    }

    /// Updates the rollout with a machine's latest reading. Returns the result of its last change.
    pub fn observe(&mut self, facts: &Facts, now: Instant, settings: &Settings) -> Trial {
        let name = facts.machine.name_any();
        self.waiting.dequeue(&name);
        if let Some(follower) = self.followers.remove(&name) {
            self.current.insert(name.clone(), follower);
        }
        let Some(current) = self.current.get_mut(&name) else {
            return Trial::Passed;
        };
        current.note_reading(facts, now, settings);
        let trial_facts = current.trial_facts(facts, now);
        let trial = judge_trial(&trial_facts, settings.settle).result(&trial_facts, settings);
        let was_judged = current.is_judged;
        current.is_judged = trial == Trial::Failed && current.has_verdict(facts);
        current.has_failed |= current.is_judged;
        if current.is_judged && !was_judged {
            self.waiting.wake(BATCH);
        }
        if trial == Trial::Passed
            && let Some(current) = self.current.remove(&name)
        {
            // A machine that was sick before, or that has lost the change again, proves nothing.
            let is_undone = ChangeState::of(&facts.machine)
                .failure()
                .is_some_and(|failure| {
                    failure == Failure::Undone || runs_other_configuration(facts)
                });
            let is_sick = current.has_failed
                || is_silent_or_unhealthy(facts)
                || may_not_boot(facts)
                || may_lack_servers(facts);
            self.learn(current, !is_undone && !is_sick);
        }
        trial
    }

    fn learn(&mut self, done: Current, is_witness: bool) {
        let kept = self.kept(&done.turn.change);
        if self.outcomes.len() >= OUTCOMES_MAX {
            self.outcomes.retain(|_, it| *it == Outcome::Rebooted);
        }
        // A change may have a different effect on control planes than on workers.
        if done.has_rebooted_by_itself() {
            self.outcomes
                .insert(done.turn.change.clone(), Outcome::Rebooted);
            self.rebooted.insert(done.turn.machine, done.turn.change);
        } else if !done.may_be_unsent && is_witness {
            // Another process may have ended before it sent the change, so only changes sent by this process prove anything.
            if kept == 0 {
                self.proven_by
                    .insert(done.turn.machine, done.turn.change.clone());
            }
            let outcome = self.outcomes.entry(done.turn.change);
            if let Outcome::KeptRunning(number) = outcome.or_insert(Outcome::KeptRunning(0)) {
                *number = kept + 1;
            }
        }
        if kept == BATCH {
            self.waiting.release();
        }
        if done.turn.alone {
            self.waiting.wake(BATCH);
        } else {
            // It may have delayed others while it was not ready.
            self.waiting.wake_workers(BATCH);
        }
    }

    /// Notes that the machine's latest change was sent. Its settle time starts now.
    pub(crate) fn mark_sent(&mut self, machine: &str, now: Instant) {
        let current = self.current.get_mut(machine);
        if let Some(current) = current.or_else(|| self.followers.get_mut(machine)) {
            current.mark_sent(now);
        }
    }

    /// Notes the change that was just recorded for a machine, so that its trial does not pass with an older status.
    pub(crate) fn expect_record(&mut self, machine: &TalosMachine, is_try: bool) {
        let name = machine.name_any();
        let current = self.current.get_mut(&name);
        if let Some(current) = current.or_else(|| self.followers.get_mut(&name)) {
            current.awaits_record = true;
            current.recorded_at = recorded_at(machine);
            current.unseen_try = try_record(machine).filter(|_| is_try).cloned();
        }
    }

    /// Notes that the machine's latest change was refused or not sent. The trial of an earlier change of the machine continues.
    pub(crate) fn withdraw(&mut self, machine: &str) {
        let current = self.current.remove(machine);
        let current = current.or_else(|| self.followers.remove(machine));
        if let Some(mut earlier) = current.and_then(|it| it.replaced) {
            // The earlier change may be an unanswered attempt at the same change.
            earlier.may_be_unsent = true;
            self.current.insert(machine.to_owned(), *earlier);
        }
    }

    /// Forgets a machine that was deleted.
    pub fn forget(&mut self, machine: &str) {
        self.current.remove(machine);
        self.followers.remove(machine);
        self.rebooted.remove(machine);
        self.resumed.remove(machine);
        self.proven_by.remove(machine);
        self.waiting.remove(machine);
        self.waiting.wake(1);
    }

    /// Returns the machines that no longer have to wait. They are returned once.
    pub(crate) fn take_next(&mut self) -> Vec<String> {
        self.waiting.take_next()
    }

    /// Returns how many machines have kept running with a change.
    fn kept(&self, change: &str) -> usize {
        match self.outcomes.get(change) {
            Some(Outcome::KeptRunning(number)) => *number,
            _ => 0,
        }
    }
}
