//! Runs one operation again and again, and kills its process before another write each time. The seed decides about delays and lost answers.

use super::Random;
use crate::operations::conclude::RequestPlan;
use crate::operations::steps::tests::{Fake, decided, succeeded};
use crate::operations::steps::{Action, Task};
use crate::operations::tests::SETTINGS;
use crate::operations::{
    Entry, OperationFacts, Plan, Turn, answered, conclude, entry, machines_to_read, next,
};
use crate::talos::calls::{Answer, Order};
use ichor_crds::{MachineOperationStatus, OperationPhase, RETRY, TalosOperationStatus};
use kube::ResourceExt as _;
use std::time::Duration;

/// Maximum number of reconciles in which an operation must complete.
const RECONCILES: usize = 400;

/// A cluster on which an operation works. Machines are named by their index. The methods assert what must hold at any time.
pub(super) trait Model: Clone {
    /// Lets time pass.
    fn tick(&mut self, now: i64);
    fn fake(&self, machine: usize) -> Fake<usize>;
    /// Carries out an action, which succeeds.
    fn act(&mut self, task: &Task, action: &Action<usize>);
    /// Carries out a call. It takes effect after `delay` seconds, if it needs time.
    fn call(&mut self, entry: &MachineOperationStatus, order: Order<usize>, delay: i64);
    fn assert_finished(&self);
}

struct Killed;

#[derive(Clone)]
struct Run<M> {
    model: M,
    facts: OperationFacts,
    random: Random,
    /// Number of writes after which the process is killed.
    lifetime: Option<usize>,
    writes: usize,
    resumes: usize,
}

/// Returns at how many writes the operation was killed: those of statuses, those of actions, and the calls.
pub(super) fn kill_at_every_write<M: Model>(model: M, facts: OperationFacts, seed: u64) -> usize {
    let mut run = Run {
        model,
        facts,
        random: Random::new(seed),
        lifetime: None,
        writes: 0,
        resumes: 0,
    };
    for _ in 0..RECONCILES {
        if run.is_completed() {
            assert_eq!(
                run.resumes, 0,
                "seed {seed}: it needed a person without a fault"
            );
            run.model.assert_finished();
            return run.writes;
        }
        let before = run.clone();
        run.tick();
        for lifetime in before.writes..run.writes {
            Run {
                lifetime: Some(lifetime),
                ..before.clone()
            }
            .finish(seed);
        }
    }
    panic!(
        "seed {seed}: it does not end: {:#?}",
        run.facts.operation.status
    );
}

impl<M: Model> Run<M> {
    fn is_completed(&self) -> bool {
        self.facts.status().phase == OperationPhase::Completed
    }

    /// After one kill, a person resumes at most once.
    fn finish(mut self, seed: u64) {
        let write = self.lifetime;
        for _ in 0..RECONCILES {
            self.tick();
            assert!(
                self.resumes <= 1,
                "seed {seed}, write {write:?}: {:#?}",
                self.facts.operation.status
            );
            if self.is_completed() {
                return self.model.assert_finished();
            }
        }
        panic!(
            "seed {seed}, write {write:?}: it does not end: {:#?}",
            self.facts.operation.status
        );
    }

    fn tick(&mut self) {
        self.facts.now += Duration::from_secs([5, 20, 70][self.random.below(3)]);
        self.model.tick(self.facts.now.as_second());
        let operation = &mut self.facts.operation;
        let has_failed = operation
            .status
            .as_ref()
            .is_some_and(|status| status.failure_reason.is_some());
        if has_failed
            && operation
                .annotations_mut()
                .insert(RETRY.to_owned(), "true".to_owned())
                .is_none()
        {
            self.resumes += 1;
        }
        if self.reconcile().is_err() {
            self.lifetime = None;
        }
    }

    fn before_write(&mut self) -> Result<(), Killed> {
        if self.lifetime == Some(self.writes) {
            return Err(Killed);
        }
        self.writes += 1;
        Ok(())
    }

    fn write(&mut self, status: Option<TalosOperationStatus>) -> Result<(), Killed> {
        if status.is_some() && status != self.facts.operation.status {
            self.before_write()?;
            self.facts.operation.status = status;
        }
        Ok(())
    }

    /// Does what the controller does.
    fn reconcile(&mut self) -> Result<(), Killed> {
        let mut facts = self.facts.clone();
        if let Some(names) = machines_to_read(&facts.operation) {
            facts
                .machines
                .retain(|machine| names.contains(&machine.name_any()));
        }
        match entry(&facts) {
            Entry::Stop(report) => return self.write(report.status),
            Entry::Retry(status) => return self.write(Some(status)),
            Entry::RemoveRetry => {
                self.facts.operation.annotations_mut().clear();
                return Ok(());
            }
            Entry::Continue => {}
        }
        let tasks = match next(&facts, &SETTINGS) {
            Turn::Report(report) => return self.write(report.status),
            Turn::Start(tasks) | Turn::Continue(tasks) => tasks,
        };
        let mut progress = Vec::new();
        for task in &tasks {
            let action = decided(
                task,
                &self.model.fake(task.entry.name.parse().expect("an index")),
            );
            if !matches!(action, Action::None(_)) {
                self.before_write()?;
                self.model.act(task, &action);
            }
            progress.push(succeeded(task, action));
        }
        match conclude(&facts, progress, &SETTINGS) {
            Plan::Report(report) => self.write(report.status),
            Plan::Request(plan) => self.request(*plan),
        }
    }

    fn request(&mut self, plan: RequestPlan<usize>) -> Result<(), Killed> {
        let status = plan.status().clone();
        self.write(Some(status.clone()))?;
        let recorded = self.facts.operation.clone();
        let mut answers = Vec::new();
        for (name, order) in plan.recorded(&recorded).expect("the records") {
            self.before_write()?;
            let entry = status
                .machines
                .iter()
                .find(|entry| entry.name == name)
                .expect("an entry");
            self.model
                .call(entry, order.into_order(), [0, 10, 90][self.random.below(3)]);
            let is_lost = self.random.below(4) == 0;
            answers.push((
                name,
                if is_lost {
                    Answer::Unknown
                } else {
                    Answer::Accepted
                },
            ));
        }
        self.write(answered(&recorded, &recorded, &answers, self.facts.now))
    }
}
