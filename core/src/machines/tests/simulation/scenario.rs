//! Plays an explicit list of events and faults. Nothing in it is random, so a scenario keeps its
//! meaning when the simulation learns another kind of event.

use super::events::Event;
use super::schedule::Work;
use super::world::{Size, World};

/// One line of a scenario. The control planes have the first indexes. So in the usual cluster, the
/// workers are 3 and 4.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// The patches select only the workers.
    OnlyWorkers,
    /// This event happens, and must have an effect.
    Do(Event),
    /// This event happens, and must have no effect.
    InVain(Event),
    /// This fault happens at its next opportunity.
    Inject(Fault),
    /// From now on, each round begins with this work. The other machines follow by their indexes,
    /// and the operations come last.
    First(&'static [Work]),
    /// This many rounds pass.
    Run(usize),
}

/// A mishap of the controller. The number is the index of the machine that is being reconciled, and
/// the string is the name of a request in `controller`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fault {
    /// The request fails, and has no effect.
    Fails(usize, &'static str),
    /// The store lacks this write until the next reconcile of the machine has begun.
    Stale(usize, &'static str),
    /// Talos takes a configuration, but its response is lost.
    NoResponse(usize),
    /// The process dies between the record of a change and its call.
    KilledBeforeCall(usize),
    /// The process dies between a call and its report.
    KilledAfterCall(usize),
    /// The process dies between the record of an operation and its call.
    KilledBeforeReboot,
    /// The process dies between that call and the report of its response.
    KilledAfterReboot,
    /// The status of an operation is not stored.
    OperationNotStored,
    /// The store lacks this write of an operation until the next write or round.
    StaleOperation,
    /// A commit seems to be incomplete.
    MoreEdits(usize),
    /// The stores lack an edit that the API server has.
    OldSources(usize),
    /// The store lacks the operations until the reconcile reads them from the API server. This happens
    /// only in scenarios.
    OldOperations(usize),
    /// An edit is in a Secret, so the stores learn of it one round later.
    EditInSecret,
    /// Other work begins during a reconcile.
    Overlap,
}

/// Plays the steps. Then it reverts all bad settings, and requires that this gets through.
pub fn play(steps: &[Step]) {
    play_in(World::new(0), steps);
}

/// Does the same in a cluster of another size.
pub fn play_with(size: Size, steps: &[Step]) {
    play_in(World::of_size(0, size), steps);
}

/// Does the same for a wait that release 0.9.0 never ended. With the statuses of that release, the
/// wait must stay, which breaks the `requirement`.
pub fn play_unless_inherited(requirement: &str, steps: &[Step]) {
    play(steps);
    let inherited = std::panic::catch_unwind(|| {
        let mut world = World::new(0);
        world.inherits_changes = true;
        play_in(world, steps);
    });
    let panic = inherited.expect_err("upgrading Ichor has ended the wait");
    let message = panic.downcast_ref::<String>().expect("a message");
    assert!(message.contains(requirement), "{message}");
}

fn play_in(mut world: World, steps: &[Step]) {
    world.fixed_order = Some(&[]);
    for step in steps {
        match *step {
            Step::OnlyWorkers => world.only_workers = true,
            Step::Do(event) => world.happen(event),
            Step::InVain(event) => {
                let has_effect = world.attempt(event);
                world.require(!has_effect, &format!("{event:?} has an effect"));
            }
            Step::Inject(fault) => world.injected.push(fault),
            Step::First(work) => world.fixed_order = Some(work),
            Step::Run(rounds) => world.run(rounds),
        }
    }
    world.require(
        world.injected.is_empty(),
        &format!("these faults have not happened: {:?}", world.injected),
    );

    let blocks_drain = world.blocked_drain.is_some();
    world.correct_everything();
    world.require(
        !blocks_drain || world.has_met_blocked_drain.get(),
        "BlockDrain has no effect",
    );
    world.require(
        !world.machines.iter().any(|machine| machine.hides_boot),
        "HideBoot has no effect",
    );
}
