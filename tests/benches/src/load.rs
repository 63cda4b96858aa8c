//! The load generator: HTTP/2 over TLS 1.3 like an API server.
//!
//! Without a rate, it is a closed loop: each stream sends its next review after the previous response. This finds the peak. With a rate, it
//! is an open loop: reviews are sent at regular intervals, regardless of the server. The latency starts when a review is due, so that it
//! includes the time in which a stalled server delays other reviews.

use crate::connect::{Dialler, Target, post, uri};
use crate::figures::{per_second, quantile};
use crate::review;
use crate::slow::SlowClients;
use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use http::{StatusCode, Uri};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http2::SendRequest;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;
use tokio::task::JoinSet;

/// Number of connections of the load generator.
const CONNECTIONS: usize = 8;
/// Maximum number of connections that are tried for one review.
const TRIES: usize = 5;

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    target: Target,
    /// Paths of webhooks, to which the reviews are sent in turn.
    #[arg(long, required = true)]
    path: Vec<String>,
    /// Duration of the measurement in milliseconds. A warm-up of a quarter of this time precedes it.
    #[arg(long)]
    millis: u64,
    /// Reviews per second. Without it, as many as possible are sent.
    #[arg(long)]
    rate: Option<f64>,
    /// Concurrent reviews on each connection in the closed loop.
    #[arg(long)]
    streams: usize,
    /// Number of slow clients that hold connections at the same time.
    #[arg(long, default_value_t = 0)]
    slow: usize,
}

/// The results of a load.
#[derive(Debug, Default, Deserialize, Serialize)]
pub struct Answered {
    /// Number of all responses, including the warm-up.
    pub total: usize,
    /// Responses per second, without the warm-up.
    pub rate: f64,
    /// Median latency.
    pub p50: Duration,
    /// 99th percentile of the latencies.
    pub p99: Duration,
    /// Number of slow clients that were still connected at the end.
    pub held: usize,
    /// Number of connections that had to be opened again.
    pub anew: usize,
}

/// A connection and the requests that are sent on it in turn.
#[derive(Clone)]
struct Client {
    line: Arc<Line>,
    reviews: Vec<(Uri, Bytes)>,
    next: usize,
}

/// A connection that is opened again when the server closes it, like in an API server.
struct Line {
    dialler: Dialler,
    current: Mutex<Connection>,
}

#[derive(Clone)]
struct Connection {
    sender: SendRequest<Full<Bytes>>,
    /// Number of previous connections.
    number: usize,
}

/// Sends the load and prints an [`Answered`].
pub async fn load(args: Args) -> Result<()> {
    let dialler = Dialler::new(&args.target)?;
    let mut reviews = Vec::new();
    for path in &args.path {
        reviews.push((uri(path)?, Bytes::from(review::body(path)?)));
    }
    let mut clients = Vec::new();
    for next in 0..CONNECTIONS {
        clients.push(Client {
            line: Arc::new(Line::new(&dialler).await?),
            reviews: reviews.clone(),
            next,
        });
    }
    let lines: Vec<Arc<Line>> = clients.iter().map(|client| client.line.clone()).collect();
    // Connections are used while others are opened, like in an API server.
    let slow_clients = tokio::select! {
        slow_clients = SlowClients::connect(&dialler, args.slow, &args.path[0]) => slow_clients?,
        failed = use_all(clients.clone()) => bail!("before the load: {failed}"),
    };
    let time = Duration::from_millis(args.millis);
    let begin = Instant::now() + time / 4;
    let end = begin + time;
    let answers = match args.rate {
        None => closed(&clients, args.streams, end).await?,
        Some(rate) => open(clients, Duration::from_secs_f64(1.0 / rate), end).await?,
    };
    let held = slow_clients.held();
    let mut anew = 0;
    for line in &lines {
        anew += line.current.lock().await.number;
    }
    let mut counted: Vec<Duration> = answers
        .iter()
        .filter(|answer| answer.due >= begin && answer.due < end)
        .map(|answer| answer.took)
        .collect();
    counted.sort_unstable();
    let answered = Answered {
        total: answers.len(),
        rate: per_second(counted.len(), time),
        p50: quantile(&counted, 500),
        p99: quantile(&counted, 990),
        held,
        anew,
    };
    println!("{}", serde_json::to_string(&answered)?);
    Ok(())
}

/// Sends a review on each connection every few milliseconds until one fails.
async fn use_all(mut clients: Vec<Client>) -> anyhow::Error {
    loop {
        let asked = clients
            .iter_mut()
            .map(|client| client.send_review(Instant::now()));
        if let Err(error) = try_join_all(asked).await {
            return error;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// One response: when the review was due, and the time from then until the response.
struct Answer {
    due: Instant,
    took: Duration,
}

async fn closed(clients: &[Client], streams: usize, end: Instant) -> Result<Vec<Answer>> {
    let mut running = JoinSet::new();
    let all = clients.iter().flat_map(|client| vec![client; streams]);
    for (number, client) in all.enumerate() {
        let mut client = client.clone();
        client.next = number;
        running.spawn(async move {
            let mut answers = Vec::new();
            while Instant::now() < end {
                answers.push(client.send_review(Instant::now()).await?);
            }
            anyhow::Ok(answers)
        });
    }
    let mut all = Vec::new();
    while let Some(answers) = running.join_next().await {
        all.append(&mut answers??);
    }
    Ok(all)
}

async fn open(mut clients: Vec<Client>, distance: Duration, end: Instant) -> Result<Vec<Answer>> {
    let mut reviews = JoinSet::new();
    let mut all = Vec::new();
    let mut due = Instant::now();
    let mut number = 0;
    let count = clients.len();
    loop {
        // Timers of the runtime have a resolution of a millisecond, which is longer than a response takes. Therefore this checks the clock
        // repeatedly. Each yield also processes the sockets.
        while Instant::now() < due {
            tokio::task::yield_now().await;
        }
        if due >= end {
            break;
        }
        // Each connection sends reviews to every path, even if the numbers of connections and paths are equal.
        let client = &mut clients[number % count];
        client.next = number / count;
        number += 1;
        let mut client = client.clone();
        reviews.spawn(async move { client.send_review(due).await });
        due += distance;
        while let Some(answer) = reviews.try_join_next() {
            all.push(answer??);
        }
    }
    while let Some(answer) = reviews.join_next().await {
        all.push(answer??);
    }
    Ok(all)
}

impl Client {
    /// Sends one review, which must be allowed.
    async fn send_review(&mut self, due: Instant) -> Result<Answer> {
        let (uri, body) = self.reviews[self.next % self.reviews.len()].clone();
        self.next += 1;
        let mut tries = 1;
        loop {
            let mut connection = self.line.current.lock().await.clone();
            let asked = allowed(&mut connection.sender, uri.clone(), body.clone()).await;
            match asked {
                Ok(()) => break,
                // There was no response, because the connection broke or was closed.
                Err(error) if tries < TRIES && error.is::<hyper::Error>() => {
                    tries += 1;
                    self.line.renew(connection.number).await?;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(Answer {
            due,
            took: due.elapsed(),
        })
    }
}

impl Line {
    async fn new(dialler: &Dialler) -> Result<Self> {
        let (sender, _) = dialler.http2().await?;
        Ok(Self {
            dialler: dialler.clone(),
            current: Mutex::new(Connection { sender, number: 0 }),
        })
    }

    /// Opens a connection in place of the one with this number, unless this was already done.
    async fn renew(&self, number: usize) -> Result<()> {
        let mut current = self.current.lock().await;
        if current.number == number {
            (current.sender, _) = self.dialler.http2().await?;
            current.number += 1;
        }
        Ok(())
    }
}

/// Sends one review, which must be allowed.
pub async fn allowed(sender: &mut SendRequest<Full<Bytes>>, uri: Uri, body: Bytes) -> Result<()> {
    let path = uri.path().to_owned();
    let answer = sender.send_request(post(uri, Full::new(body))?).await?;
    let status = answer.status();
    let body = answer.into_body().collect().await?.to_bytes();
    let yes = br#""allowed":true"#;
    ensure!(
        status == StatusCode::OK && body.windows(yes.len()).any(|part| part == yes),
        "a review for {path} was answered with {status} {}",
        String::from_utf8_lossy(&body)
    );
    Ok(())
}
