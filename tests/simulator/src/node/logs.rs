//! The logs of one boot.

use std::collections::BTreeMap;

use tokio::sync::mpsc;

/// Size of the ring in which Talos keeps a log, in bytes.
const RING: usize = 1 << 20;
/// Number of writes that a reader may fall behind. Then its stream ends, as that of a reader whom the ring has overtaken.
const BACKLOG: usize = 256;

/// What was written to each log, and who follows it.
#[derive(Default)]
pub struct Logs {
    written: BTreeMap<String, Vec<u8>>,
    followers: Vec<(String, mpsc::Sender<Vec<u8>>)>,
}

impl Logs {
    /// Appends to a log.
    pub fn write(&mut self, id: &str, bytes: &[u8]) {
        let log = self.written.entry(id.to_owned()).or_default();
        log.extend_from_slice(bytes);
        log.drain(..log.len().saturating_sub(RING));
        self.followers
            .retain(|(log, to)| log != id || to.try_send(bytes.to_vec()).is_ok());
    }

    /// Returns what was written to a log.
    pub fn read(&self, id: &str) -> &[u8] {
        self.written.get(id).map_or(&[], Vec::as_slice)
    }

    /// Returns whether the first lines of a log are overwritten.
    pub fn is_full(&self, id: &str) -> bool {
        self.read(id).len() == RING
    }

    /// Returns the later writes to a log.
    pub fn follow(&mut self, id: &str) -> mpsc::Receiver<Vec<u8>> {
        let (sender, receiver) = mpsc::channel(BACKLOG);
        self.followers.push((id.to_owned(), sender));
        receiver
    }

    /// Returns the number of calls that follow a log.
    pub fn followers(&self) -> usize {
        self.followers.iter().filter(|it| !it.1.is_closed()).count()
    }
}
