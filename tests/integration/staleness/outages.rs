//! Outages that last as long as `--cache-timeout`. The first replica admits some objects. Then the second one, which may not have received
//! their events, must refuse objects that contradict them.

use crate::staleness::objects::{Pair, known, list, pairs};
use crate::staleness::{Ground, watches_all};
use anyhow::{Result, ensure};
use ichor_ground::Replica;
use ichor_ground::controller::signal;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// The flag `--cache-timeout` of the second replica.
const CACHE_TIMEOUT: Duration = Duration::from_secs(2);

/// The watches of the second replica stay open but send nothing, as on dead connections.
#[tokio::test]
async fn contradictions_are_refused_while_watches_are_silent() -> Result<()> {
    let (mut ground, second) = start(1).await?;
    second.mute_watches();
    let begun = Instant::now();
    let pairs = create_first_objects(&ground, 1).await?;
    sleep_until(begun + CACHE_TIMEOUT).await;
    refuses_second_objects(&mut ground, &second, &pairs).await
}

/// The API server of the second replica is stopped. Immediately after it has started again, the watches are still interrupted.
#[tokio::test]
async fn contradictions_are_refused_after_the_api_server_was_stopped() -> Result<()> {
    let (mut ground, second) = start(2).await?;
    second.interceptor.make_unavailable(true);
    second.cut();
    let begun = Instant::now();
    let pairs = create_first_objects(&ground, 2).await?;
    sleep_until(begun + CACHE_TIMEOUT).await;
    second.interceptor.make_unavailable(false);
    refuses_second_objects(&mut ground, &second, &pairs).await
}

/// The API server freezes for all. Events that it has not sent arrive after that.
#[tokio::test]
async fn contradictions_are_refused_after_the_api_server_was_frozen() -> Result<()> {
    let (mut ground, second) = start(3).await?;
    let api_server = ground.replicas.plane.api_server()?;
    let pairs = create_first_objects(&ground, 3).await?;
    signal(api_server, "STOP").await?;
    tokio::time::sleep(CACHE_TIMEOUT).await;
    signal(api_server, "CONT").await?;
    refuses_second_objects(&mut ground, &second, &pairs).await
}

/// The API server is slow: the second replica gets no event before the end of the test. Its watches begin again, but that does not show that
/// its stores are complete.
#[tokio::test]
async fn contradictions_are_refused_while_the_api_server_is_slow() -> Result<()> {
    let (mut ground, second) = start(6).await?;
    second.interceptor.set(None);
    let lag = Duration::from_mins(10);
    second.interceptor.lag_watches("/ichor.maesh.dev/", lag);
    second.cut();
    watches_all(&second).await?;
    let begun = Instant::now();
    let pairs = create_first_objects(&ground, 6).await?;
    sleep_until(begun + CACHE_TIMEOUT).await;
    second.cut();
    // A store is used a second after a sign that its watch works.
    tokio::time::sleep(CACHE_TIMEOUT / 2).await;
    refuses_second_objects(&mut ground, &second, &pairs).await
}

/// Starts both replicas. The second one knows only the objects of [`known`].
async fn start(run: u8) -> Result<(Ground, Replica)> {
    let mut ground = Ground::start().await?;
    ground.admin().apply(&list(&known(run))).await?;
    let second = ground.second(CACHE_TIMEOUT).await?;
    Ok((ground, second))
}

async fn create_first_objects(ground: &Ground, run: u8) -> Result<Vec<Pair>> {
    let pairs = pairs(run);
    let objects = list(pairs.iter().map(|pair| &pair.first));
    ground.admin().apply(&objects).await?;
    Ok(pairs)
}

async fn refuses_second_objects(
    ground: &mut Ground,
    replica: &Replica,
    pairs: &[Pair],
) -> Result<()> {
    ground.replicas.route_to(&[replica])?;
    let objects = list(pairs.iter().map(|pair| &pair.second));
    let create = ["create", "-o", "name", "-f", "-"];
    let output = ground.admin().pipe(&create, &objects).await?;
    ensure!(
        output.out.is_empty(),
        "admitted, although they contradict stored objects:\n{}",
        output.out
    );
    for Pair {
        second, message, ..
    } in pairs
    {
        ensure!(
            output.err.contains(message),
            "{} {} was not refused with {message:?}, but:\n{}",
            second["kind"],
            second["metadata"]["name"],
            output.err
        );
    }
    Ok(())
}
