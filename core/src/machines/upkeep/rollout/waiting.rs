//! Decides which waiting machines to wake.

use super::turn::Turn;
use std::collections::BTreeSet;

/// Maximum number of released workers in the queue of the reconciler. With thousands, other machines would not be read for minutes.
const WINDOW: usize = 64;

/// The names of the machines that had to wait.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    /// Those that must change alone.
    alone: BTreeSet<String>,
    /// The others.
    workers: BTreeSet<String>,
    /// Workers that may proceed, but have not been woken yet.
    released: BTreeSet<String>,
    /// Released workers that have been woken, but not read yet.
    queued: BTreeSet<String>,
    /// Those to wake now.
    next: Vec<String>,
}

impl Waiting {
    pub(super) fn insert(&mut self, turn: &Turn) {
        let names = if turn.alone {
            &mut self.alone
        } else {
            &mut self.workers
        };
        names.insert(turn.machine.clone());
    }

    pub(super) fn remove(&mut self, machine: &str) {
        self.alone.remove(machine);
        self.workers.remove(machine);
        self.dequeue(machine);
    }

    /// Notes that a machine was read, which makes room for another released worker.
    pub(super) fn dequeue(&mut self, machine: &str) {
        self.released.remove(machine);
        self.queued.remove(machine);
    }

    /// Wakes up to `number` machines that must change alone, and up to `number` others.
    pub(super) fn wake(&mut self, number: usize) {
        let first = std::iter::from_fn(|| self.alone.pop_first());
        self.next.extend(first.take(number));
        self.wake_workers(number);
    }

    pub(super) fn wake_workers(&mut self, number: usize) {
        let first = std::iter::from_fn(|| self.workers.pop_first());
        self.next.extend(first.take(number));
    }

    /// Wakes all workers, as fast as they are read.
    pub(super) fn release(&mut self) {
        self.released.append(&mut self.workers);
    }

    /// Returns the machines to wake now. They are returned once.
    pub(super) fn take_next(&mut self) -> Vec<String> {
        while self.queued.len() < WINDOW
            && let Some(name) = self.released.pop_first()
        {
            self.queued.insert(name.clone());
            self.next.push(name);
        }
        std::mem::take(&mut self.next)
    }
}
