//! Plays the recording of NUT's server in `upsd.txt`.

use anyhow::{Context as _, Result, ensure};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

const RECORDING: &str = include_str!("upsd.txt");

/// A server with the UPS `rack`.
pub struct Upsd {
    /// The value for `spec.powerCut.ups`.
    pub address: String,
    shared: Arc<Mutex<Shared>>,
    server: JoinHandle<()>,
}

#[derive(Default)]
struct Shared {
    /// The recorded requests and answers. Without any, the server closes each connection.
    lines: Vec<&'static str>,
    /// The requests that the recording does not have.
    unknown: Vec<String>,
}

impl Upsd {
    pub async fn start() -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = format!("rack@{}", listener.local_addr()?);
        let shared = Arc::<Mutex<Shared>>::default();
        let played = Arc::clone(&shared);
        let server = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                // A controller may be killed in the middle of a reading.
                serve(stream, &played).await.ok();
            }
        });
        Ok(Self {
            address,
            shared,
            server,
        })
    }

    /// Answers as in this state of the recording.
    pub fn play(&self, state: &str) -> Result<()> {
        let title = format!("# {state}\n");
        let mut blocks = RECORDING.split("\n\n");
        let block = blocks.find_map(|block| block.strip_prefix(&title));
        lock(&self.shared).lines = block.context("no such state")?.lines().collect();
        Ok(())
    }

    /// Stops answering.
    pub fn go_down(&self) {
        lock(&self.shared).lines.clear();
    }

    /// Fails if a client has sent anything but the recorded reads.
    pub fn was_only_read(&self) -> Result<()> {
        let unknown = lock(&self.shared).unknown.clone();
        ensure!(unknown.is_empty(), "{unknown:?}");
        Ok(())
    }
}

impl Drop for Upsd {
    fn drop(&mut self) {
        self.server.abort();
    }
}

async fn serve(mut stream: TcpStream, shared: &Mutex<Shared>) -> Result<()> {
    let lines = lock(shared).lines.clone();
    ensure!(!lines.is_empty(), "it is down");
    let (reader, mut writer) = stream.split();
    let mut requests = BufReader::new(reader).lines();
    while let Some(request) = requests.next_line().await? {
        let mut pairs = lines.chunks(2);
        let Some(pair) = pairs.find(|pair| pair[0][2..] == request) else {
            lock(shared).unknown.push(request);
            break;
        };
        let answer = format!("{}\n", &pair[1][2..]);
        writer.write_all(answer.as_bytes()).await?;
    }
    Ok(())
}

fn lock(shared: &Mutex<Shared>) -> std::sync::MutexGuard<'_, Shared> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}
