//! Shared by the integration tests: one world, and an operator.

pub mod collector;

use anyhow::Result;
use ichor_ground::{Kubectl, SharedWorld, World};
use std::path::Path;

/// Returns the path of the binary under test.
pub fn ichor() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_ichor"))
}

/// Returns the world that most tests share.
pub async fn world() -> Result<&'static World> {
    static WORLD: SharedWorld = SharedWorld::new();
    WORLD.get(World::start(ichor())).await
}

/// Returns kubectl as alice, who has only the role `ichor-operator`.
pub async fn alice() -> Result<Kubectl> {
    world().await?.operator("alice").await
}
