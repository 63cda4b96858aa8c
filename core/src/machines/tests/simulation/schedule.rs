//! Runs the reconciles of one round. With faults, they overlap, and the process may be killed between two requests.

use super::api_server::OpenRecord;
use super::controller::Controller;
use super::executor;
use super::scenario::Fault;
use super::world::World;
use crate::machine_reconciler::{self, SharedMemory};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

/// A reconcile that has begun.
type Reconcile<'a> = Pin<Box<dyn Future<Output = ()> + 'a>>;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Work {
    Machine(usize),
    Operations,
}

impl World {
    pub fn restart(&mut self) {
        self.note("restart");
        for index in 0..self.machines.len() {
            self.end_reconcile(index);
        }
        self.memory = Arc::new(SharedMemory::default());
        self.lock = None;
        self.open_call = None;
        self.stale_operations = None;
    }

    pub fn forget(&mut self, index: usize) {
        let machine = self.machines[index].object.clone();
        let memory = Arc::clone(&self.memory);
        let shared = &Mutex::new(self);
        machine_reconciler::forget(
            &Controller {
                shared,
                memory,
                index,
            },
            &machine,
        );
    }

    /// Whether the process dies now, which matters only around a call.
    fn is_killed(&mut self) -> bool {
        let kill = self
            .machines
            .iter()
            .enumerate()
            .find_map(|(index, machine)| {
                Some(match machine.open_record? {
                    OpenRecord::Unsent => Fault::KilledBeforeCall(index),
                    OpenRecord::Sent | OpenRecord::SentRevert => Fault::KilledAfterCall(index),
                })
            });
        let kill = kill.or(self.open_call.map(|call| match call {
            OpenRecord::Unsent => Fault::KilledBeforeReboot,
            OpenRecord::Sent | OpenRecord::SentRevert => Fault::KilledAfterReboot,
        }));
        kill.is_some_and(|kill| self.fault(kill, 60))
    }

    /// Does the work in the order of the scenario, or else in a random one.
    pub fn work(&mut self, mut queue: Vec<Work>) {
        for first in self.fixed_order.unwrap_or_default().iter().rev() {
            if let Some(position) = queue.iter().rposition(|work| work == first) {
                queue[..=position].rotate_right(1);
            }
        }
        let shared = &Mutex::new(self);
        let mut running: Vec<(Work, Reconcile<'_>)> = Vec::new();
        while !queue.is_empty() || !running.is_empty() {
            let mut world = shared.lock().expect("no earlier panic");
            // One object is never reconciled twice at once.
            let may_begin = queue
                .iter()
                .any(|work| running.iter().all(|(begun, _)| begun != work));
            if world.is_ichor_down() {
                running.clear();
                queue.clear();
                world.has_lost_process = true;
            } else if std::mem::take(&mut world.has_lost_process) || world.is_killed() {
                running.clear();
                world.restart();
            } else if may_begin && (running.is_empty() || world.fault(Fault::Overlap, 4)) {
                let work = match world.fixed_order {
                    Some(_) => queue.remove(0),
                    None => queue.swap_remove(world.random.below(queue.len())),
                };
                match work {
                    _ if running.iter().any(|(begun, _)| *begun == work) => queue.push(work),
                    Work::Operations => running.push((work, Box::pin(executor::operate(shared)))),
                    Work::Machine(index) => {
                        let memory = Arc::clone(&world.memory);
                        let controller = Controller {
                            shared,
                            memory,
                            index,
                        };
                        running.push((work, Box::pin(reconcile(controller))));
                    }
                }
            } else {
                let next = world.random.below(running.len());
                drop(world);
                let context = &mut Context::from_waker(Waker::noop());
                if running[next].1.as_mut().poll(context).is_ready() {
                    drop(running.swap_remove(next));
                }
            }
        }
    }
}

async fn reconcile(controller: Controller<'_, '_>) {
    let index = controller.index;
    let machine = {
        let mut world = controller.world();
        let machine = &mut world.machines[index];
        // The store catches up just after this.
        machine
            .stale
            .take()
            .unwrap_or_else(|| machine.object.clone())
    };
    let result = machine_reconciler::reconcile(&controller, &machine).await;
    let mut world = controller.world();
    if let Err(error) = result {
        world.note(&format!("the reconcile of {index} fails: {error}"));
    }
    world.end_reconcile(index);
}

/// Returns after the schedule could run something else. A killed process never gets past this.
pub async fn let_others_run() {
    let mut has_waited = false;
    std::future::poll_fn(|_| {
        if std::mem::replace(&mut has_waited, true) {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    })
    .await;
}
