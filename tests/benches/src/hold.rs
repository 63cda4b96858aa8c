//! Holds a thousand slow connections. Measures which of them the server closes and when, and how fast new clients are served.

use crate::connect::{Dialler, Target, uri};
use crate::figures::quantile;
use crate::load::allowed;
use crate::review;
use crate::slow::{BehaviourResult, SlowClients};
use anyhow::Result;
use bytes::Bytes;
use http_body_util::Full;
use serde::{Deserialize, Serialize};
use std::time::{Duration, Instant};

/// Time for which an API server waits for a webhook.
pub const TIMEOUT: Duration = Duration::from_secs(5);
/// Time between two new clients.
const DISTANCE: Duration = Duration::from_secs(1);

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    target: Target,
    /// Path of a webhook.
    #[arg(long)]
    path: String,
    /// Number of slow clients.
    #[arg(long)]
    slow: usize,
    /// Duration of the observation in seconds.
    #[arg(long)]
    seconds: u64,
}

/// The results.
#[derive(Debug, Deserialize, Serialize)]
pub struct Held {
    /// Results of the slow clients by behaviour.
    pub slow: Vec<BehaviourResult>,
    /// Number of new clients, which sent one review each.
    pub new: usize,
    /// Number of new clients with a response within [`TIMEOUT`].
    pub answered: usize,
    /// Median latency of these, including the connection.
    pub p50: Duration,
    /// Maximum latency of these.
    pub worst: Duration,
}

/// Holds the connections and prints a [`Held`].
pub async fn hold(args: Args) -> Result<()> {
    let dialler = Dialler::new(&args.target)?;
    let body = Bytes::from(review::body(&args.path)?);
    let begin = Instant::now();
    let slow_clients = SlowClients::connect(&dialler, args.slow, &args.path).await?;
    let mut clients = tokio::task::JoinSet::new();
    while begin.elapsed() + TIMEOUT < Duration::from_secs(args.seconds) {
        let (dialler, body, uri) = (dialler.clone(), body.clone(), uri(&args.path)?);
        clients.spawn(async move {
            let begin = Instant::now();
            let first = async {
                let (mut sender, _) = dialler.http2::<Full<Bytes>>().await?;
                allowed(&mut sender, uri, body).await
            };
            let answered = tokio::time::timeout(TIMEOUT, first).await;
            matches!(answered, Ok(Ok(()))).then(|| begin.elapsed())
        });
        tokio::time::sleep(DISTANCE).await;
    }
    let waited = clients.join_all().await;
    let new = waited.len();
    let mut waited: Vec<Duration> = waited.into_iter().flatten().collect();
    waited.sort_unstable();
    let held = Held {
        slow: slow_clients.results(),
        new,
        answered: waited.len(),
        p50: quantile(&waited, 500),
        worst: quantile(&waited, 1000),
    };
    println!("{}", serde_json::to_string(&held)?);
    Ok(())
}
