//! Runs the reconciles of one round. With faults, they overlap, and the process may be killed between two requests.

use super::controller::Controller;
use super::world::World;
use crate::machine_reconciler::{self, SharedMemory};
use std::sync::{Arc, Mutex};
use std::task::{Context, Waker};

#[derive(Clone, Copy)]
pub enum Work {
    Machine(usize),
    Operations,
}

impl World {
    pub fn restart(&mut self) {
        self.note("restart");
        for index in 0..self.machines.len() {
            self.machines[index].stale = None;
            self.end_reconcile(index);
        }
        self.memory = Arc::new(SharedMemory::default());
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

    /// Does the work in a random order.
    pub fn work(&mut self, mut queue: Vec<Work>) {
        let shared = &Mutex::new(self);
        let mut running = Vec::new();
        while !queue.is_empty() || !running.is_empty() {
            let mut world = shared.lock().expect("no earlier panic");
            world.end_failures();
            let is_in_call = world
                .machines
                .iter()
                .any(|machine| machine.open_record.is_some());
            if is_in_call && world.fault(60) {
                running.clear();
                world.restart();
            } else if !queue.is_empty() && (running.is_empty() || world.fault(4)) {
                match queue.swap_remove(world.random.below(queue.len())) {
                    Work::Operations => world.operate(),
                    Work::Machine(index) => {
                        let memory = Arc::clone(&world.memory);
                        running.push(Box::pin(reconcile(Controller {
                            shared,
                            memory,
                            index,
                        })));
                    }
                }
            } else {
                let next = world.random.below(running.len());
                drop(world);
                let context = &mut Context::from_waker(Waker::noop());
                if running[next].as_mut().poll(context).is_ready() {
                    drop(running.swap_remove(next));
                }
            }
        }
        shared.lock().expect("no earlier panic").end_failures();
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
