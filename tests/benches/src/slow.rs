//! Slow clients: each keeps a connection open and never completes a request.

use crate::connect::{Dialler, post, uri};
use crate::figures::quantile;
use crate::review;
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::{StreamExt, stream};
use http::HeaderValue;
use http::header::CONTENT_LENGTH;
use http_body_util::{Full, StreamBody};
use hyper::body::Frame;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde::{Deserialize, Serialize};
use std::convert::Infallible;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinSet;

/// File descriptors in addition to those of the slow clients.
const OTHER_FILES: u64 = 128;
/// All clients count as connected after this time without another one, because a server may keep some of them waiting forever.
const SETTLE_TIME: Duration = Duration::from_millis(400);

/// The behaviour of a slow client.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub enum Behaviour {
    /// Sends the start of a TLS handshake.
    Handshake,
    /// Sends an HTTP/1.1 header with one byte per second.
    Header,
    /// Completes the handshake for HTTP/2 and sends no request.
    Idle,
    /// Sends half of the body of a review over HTTP/2.
    Body,
}

impl Behaviour {
    /// All behaviours, which the clients use in turn.
    pub const ALL: [Self; 4] = [Self::Handshake, Self::Header, Self::Idle, Self::Body];

    /// Returns the description for the report.
    pub fn words(self) -> &'static str {
        match self {
            Self::Handshake => "never finish the TLS handshake",
            Self::Header => "send one byte of a header per second",
            Self::Idle => "send no request over HTTP/2",
            Self::Body => "send half of a body over HTTP/2",
        }
    }
}

/// The results of the clients with the same behaviour.
#[derive(Debug, Deserialize, PartialEq, Serialize)]
pub struct BehaviourResult {
    /// The behaviour.
    pub behaviour: Behaviour,
    /// Number of clients.
    pub count: usize,
    /// Number of clients whose connection the server has closed.
    pub dropped: usize,
    /// Median time until their connection was closed, from the start of the connection.
    pub half_after: Duration,
}

/// Slow clients, which stay connected until this is dropped.
pub struct SlowClients {
    count: usize,
    gone: Arc<Mutex<Vec<(Behaviour, Duration)>>>,
    // The tasks are aborted when this is dropped.
    _tasks: JoinSet<()>,
}

impl SlowClients {
    /// Connects `count` clients. Returns when no more of them can connect.
    pub async fn connect(dialler: &Dialler, count: usize, path: &str) -> Result<Self> {
        allow_files(u64::try_from(count)? + OTHER_FILES)?;
        let (arrived, gone) = (Arc::new(AtomicUsize::new(0)), Arc::default());
        let mut tasks = JoinSet::new();
        for behaviour in Behaviour::ALL.into_iter().cycle().take(count) {
            let client = Client {
                dialler: dialler.clone(),
                path: path.to_owned(),
                arrived: arrived.clone(),
            };
            let gone: Arc<Mutex<Vec<_>>> = Arc::clone(&gone);
            tasks.spawn(async move {
                let begin = Instant::now();
                // Whatever the result, the server has closed the connection.
                client.hold(behaviour).await.unwrap_or_default();
                let mut gone = gone.lock().unwrap_or_else(PoisonError::into_inner);
                gone.push((behaviour, begin.elapsed()));
            });
        }
        let (mut seen, mut since) = (0, Instant::now());
        while seen < count && since.elapsed() < SETTLE_TIME {
            tokio::time::sleep(Duration::from_millis(10)).await;
            let now = arrived.load(Ordering::Relaxed);
            if now > seen {
                (seen, since) = (now, Instant::now());
            }
        }
        Ok(Self {
            count,
            gone,
            _tasks: tasks,
        })
    }

    /// Returns the number of connected clients.
    pub fn held(&self) -> usize {
        self.count - self.dropped().len()
    }

    /// Returns the results by behaviour.
    pub fn results(&self) -> Vec<BehaviourResult> {
        results(self.count, &self.dropped())
    }

    fn dropped(&self) -> Vec<(Behaviour, Duration)> {
        let gone = self.gone.lock();
        gone.unwrap_or_else(PoisonError::into_inner).clone()
    }
}

fn results(count: usize, gone: &[(Behaviour, Duration)]) -> Vec<BehaviourResult> {
    let one = |behaviour: &Behaviour| {
        let of = Behaviour::ALL.iter().cycle().take(count);
        let gone = gone.iter().filter(|(of, _)| of == behaviour);
        let mut after: Vec<Duration> = gone.map(|(_, after)| *after).collect();
        after.sort_unstable();
        BehaviourResult {
            behaviour: *behaviour,
            count: of.filter(|of| *of == behaviour).count(),
            dropped: after.len(),
            half_after: quantile(&after, 500),
        }
    };
    Behaviour::ALL.iter().map(one).collect()
}

/// Raises the limit for open files if necessary. Processes that are started later inherit it.
pub fn allow_files(needed: u64) -> Result<()> {
    let limits = getrlimit(Resource::Nofile);
    if limits.current.is_none_or(|current| current >= needed) {
        return Ok(());
    }
    ensure!(
        limits.maximum.is_none_or(|maximum| maximum >= needed),
        "this measurement needs {needed} open files, and no more than {} are allowed: raise the hard limit (ulimit -Hn {needed})",
        limits.maximum.unwrap_or_default()
    );
    let raised = Rlimit {
        current: Some(needed),
        ..limits
    };
    setrlimit(Resource::Nofile, raised).context("raise the limit of open files (ulimit -n)")
}

/// One slow client.
struct Client {
    dialler: Dialler,
    path: String,
    arrived: Arc<AtomicUsize>,
}

impl Client {
    /// Keeps the connection open until the server closes it.
    async fn hold(&self, behaviour: Behaviour) -> Result<()> {
        match behaviour {
            Behaviour::Handshake => self.handshake().await,
            Behaviour::Header => self.header().await,
            Behaviour::Idle => {
                let (_sender, ended) = self.dialler.http2::<Full<Bytes>>().await?;
                self.arrive();
                Ok(ended.await?)
            }
            Behaviour::Body => self.body().await,
        }
    }

    fn arrive(&self) {
        self.arrived.fetch_add(1, Ordering::Relaxed);
    }

    async fn handshake(&self) -> Result<()> {
        let mut stream = self.dialler.tcp().await?;
        // This is the header of a record with a ClientHello of 512 bytes, which is never sent.
        stream.write_all(&[22, 3, 1, 2, 0]).await?;
        self.arrive();
        until_closed(&mut stream).await
    }

    async fn header(&self) -> Result<()> {
        let stream = self.dialler.tls(b"http/1.1").await?;
        let (mut read, mut write) = tokio::io::split(stream);
        let head = format!("POST {} HTTP/1.1\r\nHost: localhost\r\nX-Slow: ", self.path);
        write.write_all(head.as_bytes()).await?;
        write.flush().await?;
        self.arrive();
        let trickle = async {
            loop {
                tokio::time::sleep(Duration::from_secs(1)).await;
                write.write_all(b"x").await?;
                write.flush().await?;
            }
        };
        tokio::select! {
            closed = until_closed(&mut read) => closed,
            failed = trickle => failed,
        }
    }

    async fn body(&self) -> Result<()> {
        let whole = review::body(&self.path)?;
        let half = Bytes::copy_from_slice(&whole[..whole.len() / 2]);
        let half = stream::iter([Ok::<_, Infallible>(Frame::data(half))]);
        let body = StreamBody::new(half.chain(stream::pending()));
        let (mut sender, ended) = self.dialler.http2().await?;
        let mut request = post(uri(&self.path)?, body)?;
        let length = HeaderValue::from(whole.len());
        request.headers_mut().insert(CONTENT_LENGTH, length);
        let answer = sender.send_request(request);
        self.arrive();
        // A server may reject the request and keep the connection open.
        drop(answer.await);
        Ok(ended.await?)
    }
}

async fn until_closed(stream: &mut (impl AsyncReadExt + Unpin)) -> Result<()> {
    let mut answer = [0; 256];
    while stream.read(&mut answer).await? > 0 {}
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_clients_are_counted_by_behaviour() {
        let seconds = Duration::from_secs;
        let gone = [5, 7, 6].map(|after| (Behaviour::Handshake, seconds(after)));
        let all = results(10, &gone);
        let first = BehaviourResult {
            behaviour: Behaviour::Handshake,
            count: 3,
            dropped: 3,
            half_after: seconds(6),
        };
        assert_eq!(all[0], first);
        let rest: Vec<(usize, usize)> = all[1..].iter().map(|it| (it.count, it.dropped)).collect();
        assert_eq!(rest, [(3, 0), (2, 0), (2, 0)]);
    }

    #[test]
    fn the_error_names_a_limit_that_cannot_be_raised() {
        let limits = getrlimit(Resource::Nofile);
        if let Some(maximum) = limits.maximum {
            let error = allow_files(maximum + 1).expect_err("too many").to_string();
            assert!(error.contains("ulimit -Hn"), "{error}");
        }
        allow_files(1).expect("few");
    }
}
