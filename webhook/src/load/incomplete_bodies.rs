//! Limits the number of requests with incomplete bodies. One request too many evicts the oldest, so that slow or
//! stalled bodies do not block other requests.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::sync::oneshot;

/// Maximum number of incomplete bodies. Each also uses up to 16 KiB for its headers.
pub(crate) const MAX_INCOMPLETE: usize = 1_024;

/// The requests whose body is incomplete.
#[derive(Default)]
pub(crate) struct IncompleteBodies(Mutex<Requests>);

#[derive(Default)]
struct Requests {
    next: u64,
    /// In order of arrival. Dropping the sender evicts the request.
    requests: BTreeMap<u64, oneshot::Sender<()>>,
}

/// One request with an incomplete body. It is removed when this is dropped.
pub(crate) struct IncompleteBody<'a> {
    all: &'a IncompleteBodies,
    number: u64,
    evicted: oneshot::Receiver<()>,
}

impl IncompleteBodies {
    /// Adds a request, and evicts the oldest one if there are too many.
    pub(crate) fn enter(&self) -> IncompleteBody<'_> {
        let (sender, evicted) = oneshot::channel();
        let mut known = self.lock();
        if known.requests.len() >= MAX_INCOMPLETE {
            known.requests.pop_first();
        }
        let number = known.next;
        known.next += 1;
        known.requests.insert(number, sender);
        IncompleteBody {
            all: self,
            number,
            evicted,
        }
    }

    fn lock(&self) -> MutexGuard<'_, Requests> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl IncompleteBody<'_> {
    /// Waits for `body`; `None` if the request was evicted.
    pub(crate) async fn wait<T>(mut self, body: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            read = body => Some(read),
            _ = &mut self.evicted => None,
        }
    }
}

impl Drop for IncompleteBody<'_> {
    fn drop(&mut self) {
        self.all.lock().requests.remove(&self.number);
    }
}
