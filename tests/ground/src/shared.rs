//! A world that tests share. Its controller would keep checking what finished tests have left, so that is deleted, and the world stops soon
//! after the last test.

use crate::{World, leftovers};
use anyhow::Result;
use std::cell::{Cell, RefCell};
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};
use tokio::sync::Mutex;

/// Time after which a world without tests stops. The next test that needs it starts a new one.
const IDLE: Duration = Duration::from_secs(20);

/// Time between two looks at the tests of a world.
const STEP: Duration = Duration::from_secs(2);

thread_local! {
    /// The times at which the test on this thread has asked for a world. They are dropped when it ends.
    static USES: RefCell<Vec<Arc<SystemTime>>> = const { RefCell::new(Vec::new()) };

    /// The world of the [`OwnWorld`] that the test on this thread has.
    static OWN: Cell<Option<&'static World>> = const { Cell::new(None) };
}

/// A world that is started when a test needs it.
#[derive(Debug, Default)]
pub struct SharedWorld(Mutex<Option<Running>>);

#[derive(Debug)]
struct Running {
    world: &'static World,
    /// When tests have asked for it, the earliest first.
    uses: Vec<Weak<SystemTime>>,
}

impl SharedWorld {
    /// Creates it without starting anything.
    pub const fn new() -> Self {
        Self(Mutex::const_new(None))
    }

    /// Returns the world, which runs at least until the calling test has ended. The objects of Ichor that the test creates are deleted some
    /// time after that. If `start` creates a cluster, that is for all tests, and nothing is deleted.
    ///
    /// A test that has an [`OwnWorld`] gets that world instead.
    pub async fn get(
        &'static self,
        start: impl Future<Output = Result<World>>,
    ) -> Result<&'static World> {
        if let Some(world) = OWN.get() {
            return Ok(world);
        }
        let mut current = self.0.lock().await;
        let running = if let Some(running) = &mut *current {
            running
        } else {
            let world: &World = Box::leak(Box::new(Box::pin(start).await?));
            let has_fixtures = leftovers::has_cluster(&world.plane).await?;
            add_spare_node(world).await?;
            std::thread::spawn(move || self.tend(world, has_fixtures));
            let uses = Vec::new();
            current.insert(Running { world, uses })
        };
        #[allow(clippy::disallowed_methods, reason = "the API server uses this clock")]
        let now = Arc::new(SystemTime::now());
        running.uses.push(Arc::downgrade(&now));
        USES.with_borrow_mut(|uses| uses.push(now));
        Ok(running.world)
    }

    /// Deletes what is older than all tests that run, until none has run for a while.
    fn tend(&self, world: &World, has_fixtures: bool) {
        let mut idle = Duration::ZERO;
        let mut cleaned = None;
        loop {
            std::thread::sleep(STEP);
            let mut current = self.0.blocking_lock();
            let mut uses = current.iter().flat_map(|running| &running.uses);
            let earliest = uses.find_map(Weak::upgrade).map(|time| *time);
            idle = earliest.map_or(idle + STEP, |_| Duration::ZERO);
            if idle >= IDLE {
                *current = None;
                return world.end();
            }
            drop(current);
            if let Some(time) = earliest.filter(|_| !has_fixtures && earliest != cleaned) {
                cleaned = Some(time);
                if let Err(error) = delete_older(world, time) {
                    // They only slow down other tests, and the end of the next one starts another attempt.
                    eprintln!("objects of finished tests are left: {error:#}");
                }
            }
        }
    }
}

/// A world that replaces the shared one for the calling test, until it is dropped. The test of an expiry can then shorten that deadline,
/// and still use the helpers of its suite. It starts a control plane, so [`World::exclusive`] is cheaper for a test that needs no such helper.
#[derive(Debug)]
#[must_use]
pub struct OwnWorld(&'static World);

impl OwnWorld {
    /// Starts a world whose controller has these flags.
    pub async fn start(ichor: &Path, flags: &[(&str, &str)]) -> Result<Self> {
        let world = Box::pin(World::start_with(ichor, flags)).await?;
        add_spare_node(&world).await?;
        let world: &'static World = Box::leak(Box::new(world));
        OWN.set(Some(world));
        Ok(Self(world))
    }
}

impl Drop for OwnWorld {
    fn drop(&mut self) {
        OWN.set(None);
        self.0.end();
    }
}

fn delete_older(world: &World, time: SystemTime) -> Result<()> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build()?;
    runtime.block_on(leftovers::delete_older(&world.plane, time))
}

/// Adds a healthy Node of no machine. A drain then does the same whichever other tests run beside it.
async fn add_spare_node(world: &World) -> Result<()> {
    let status = serde_json::json!({"conditions": [{"type": "Ready", "status": "True"}]});
    let node = serde_json::json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "spare"}, "status": status});
    world.plane.kubectl().create(&node).await.map(drop)
}
