//! Checks the name servers and the time servers of a machine. A trial reads its machine every few
//! seconds, which is more often than public time servers allow, so their last response is reused.

use super::memory::TimeReading;
use super::process::uid;
use super::reader::Reader;
use crate::common::digest::digest;
use crate::last_change::ServerKind;
use crate::machines::{Facts, Reading, Servers};

/// Adds to `facts` whether the servers of a kind respond.
pub(super) async fn add_check<R: Reader>(
    process: &R,
    facts: &mut Facts,
    running: &R::Running,
    kind: ServerKind,
) {
    match kind {
        ServerKind::Name => facts.checks.name_servers = process.name_servers(running).await,
        ServerKind::Time => facts.checks.time_servers = time_servers(process, facts, running).await,
    }
}

async fn time_servers<R: Reader>(process: &R, facts: &Facts, running: &R::Running) -> Servers {
    let state = match &facts.reading {
        Reading::Running(seen) => seen
            .configuration
            .as_ref()
            .map(|configuration| digest((&seen.boot_id, &configuration.hash))),
        Reading::Nothing | Reading::Maintenance(_) | Reading::Failed(_) => None,
    };
    let machines = &process.memory().machines;
    let earlier = machines
        .with_existing(uid(&facts.machine), |known| {
            known.time_servers.as_deref().copied()
        })
        .flatten()
        .filter(|earlier| Some(earlier.state) == state);
    let settle = process.settings().settle;
    if earlier.is_some_and(|earlier| earlier.still_responds(process.instant(), settle)) {
        return Servers::Responding;
    }
    let were_silent = earlier.is_some_and(|earlier| earlier.result == Servers::Silent);
    let result = process.time_servers(running, were_silent).await;
    let at = process.instant();
    machines.with_or_default(uid(&facts.machine), |known| {
        known.time_servers = state.map(|state| Box::new(TimeReading { state, at, result }));
    });
    result
}
