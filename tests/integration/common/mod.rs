//! Shared by the integration tests: a world for each suite, and an operator.

pub mod budget;
pub mod collector;
pub mod config;

use anyhow::Result;
use ichor_ground::{Kubectl, SharedWorld, World};
use std::collections::BTreeMap;
use std::panic::Location;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

/// Returns the path of the binary under test.
pub fn ichor() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_ichor"))
}

/// Returns the world that the tests in the caller's folder below `tests/integration` share. Other suites use the same names for other objects.
#[track_caller]
pub fn world() -> impl Future<Output = Result<&'static World>> {
    static WORLDS: Mutex<BTreeMap<&str, &SharedWorld>> = Mutex::new(BTreeMap::new());
    let suite = Location::caller().file().split('/').nth(2);
    let mut worlds = WORLDS.lock().unwrap_or_else(PoisonError::into_inner);
    let world = worlds.entry(suite.unwrap_or_default());
    let world: &SharedWorld = world.or_insert_with(|| Box::leak(Box::default()));
    world.get(World::start(ichor()))
}

/// Returns kubectl as alice, who has only the role `ichor-operator`, in the same world.
#[track_caller]
pub fn alice() -> impl Future<Output = Result<Kubectl>> {
    let world = world();
    async { world.await?.operator("alice").await }
}
