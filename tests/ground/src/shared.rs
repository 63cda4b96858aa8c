//! A world that tests share. It stops soon after the last of them, because its controller would keep checking what they have left.

use crate::World;
use anyhow::Result;
use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

/// Time after which a world without tests stops. The next test that needs it starts a new one.
const IDLE: Duration = Duration::from_secs(20);

thread_local! {
    /// A reference for each world that the test on this thread uses.
    static USED: RefCell<Vec<Arc<()>>> = const { RefCell::new(Vec::new()) };
}

/// A world that is started when a test needs it, and the reference that counts its users.
#[derive(Debug, Default)]
pub struct SharedWorld(Mutex<Option<(&'static World, Arc<()>)>>);

impl SharedWorld {
    /// Creates it without starting anything.
    pub const fn new() -> Self {
        Self(Mutex::const_new(None))
    }

    /// Returns the world, which runs at least until the calling test has ended.
    pub async fn get(
        &'static self,
        start: impl Future<Output = Result<World>>,
    ) -> Result<&'static World> {
        let mut current = self.0.lock().await;
        let (world, users) = if let Some(running) = &*current {
            running
        } else {
            let world = Box::leak(Box::new(Box::pin(start).await?));
            std::thread::spawn(|| self.stop_when_idle());
            current.insert((world, Arc::default()))
        };
        USED.with_borrow_mut(|used| used.push(Arc::clone(users)));
        Ok(world)
    }

    fn stop_when_idle(&self) {
        let (step, mut idle) = (Duration::from_secs(1), Duration::ZERO);
        loop {
            std::thread::sleep(step);
            let mut current = self.0.blocking_lock();
            let is_used = current
                .as_ref()
                .is_some_and(|it| Arc::strong_count(&it.1) > 1);
            idle = if is_used { Duration::ZERO } else { idle + step };
            if let Some((world, _)) = current.take_if(|_| idle >= IDLE) {
                return world.end();
            }
        }
    }
}
