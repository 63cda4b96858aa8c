//! Limits the amount of data that one node, and all nodes together, can send, so that a faulty or hostile node cannot
//! exhaust the memory of the process.
//!
//! The meter is between TLS and HTTP/2, so it includes frames, headers, trailers and messages. During one call, a
//! connection may read [`SMALL`] bytes. For more, it requires one of the few slots for large answers that all
//! connections share; until it gets one, nothing is read from its socket. A connection that exceeds [`VERIFIED`] or
//! [`UNVERIFIED`] is closed.
//!
//! A decoded message can be much larger than its bytes. So messages have a limit of their own, each is decoded and
//! reduced to what is kept before the next one is read, and a call keeps its slot until then.

use crate::credential::Credential;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::PollSemaphore;

/// Maximum size of the answers of one call without a slot for large answers, in bytes.
const SMALL: usize = 64 << 10;
/// Maximum size of the answers of one call of a verified node, in bytes. A machine sends up to 1,060 bytes for each disk,
/// volume and link, so 950 disks and their volumes need 2 MiB. With all slots in use, verified nodes send 4 × 4 MiB and
/// others 4 × 1 MiB. The 20 MiB are far below the memory limit of 256 MiB (tests/integration/limits). Only a configuration may be larger.
const VERIFIED: usize = 4 << 20;
/// The same for other nodes.
const UNVERIFIED: usize = 1 << 20;
/// Maximum size of a message, in bytes. Real machines send at most 3 KiB in one.
pub(crate) const MESSAGE_LIMIT: usize = 32 << 10;
/// Number of large answers that are read at the same time, for verified and for other nodes.
const SLOTS: usize = 4;

/// The slots for large answers, shared by all dialers of a process. Unverified nodes have separate slots, so that they
/// cannot block verified ones. A node is verified if its certificate was issued by the CA of a managed cluster. The CA of
/// a pasted talosconfig was chosen by the requester.
#[derive(Clone, Debug)]
pub struct Budget {
    verified: Arc<Semaphore>,
    unverified: Arc<Semaphore>,
}

impl Default for Budget {
    fn default() -> Self {
        Self {
            verified: Arc::new(Semaphore::new(SLOTS)),
            unverified: Arc::new(Semaphore::new(SLOTS)),
        }
    }
}

impl Budget {
    /// Creates the meter of a new connection, which was verified with this credential.
    pub(crate) fn meter(&self, credential: Option<&Credential>) -> Meter {
        let (slots, most) = match credential {
            Some(credential) if credential.is_minted => (&self.verified, VERIFIED),
            _ => (&self.unverified, UNVERIFIED),
        };
        Meter {
            slots: Arc::clone(slots),
            most,
            state: Arc::default(),
        }
    }
}

/// Measures the data of one connection.
#[derive(Clone, Debug)]
pub(crate) struct Meter {
    slots: Arc<Semaphore>,
    /// Maximum size of the answers of one call, in bytes.
    most: usize,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    /// Number of calls in progress.
    calls: usize,
    /// Number of bytes since the last time without calls.
    read: usize,
    /// Number of bytes that these calls may read beyond the usual maximum.
    extra: usize,
    slot: Option<OwnedSemaphorePermit>,
    exceeded: bool,
}

impl Meter {
    /// Starts a call, which ends when the result is dropped.
    pub(crate) fn begin(&self) -> Measured {
        let mut state = self.state();
        if state.calls == 0 {
            state.read = 0;
        }
        state.calls += 1;
        Measured(self.clone())
    }

    /// Raises the maximum for a large answer, until the result is dropped and no other call is left.
    pub(crate) fn allow(&self, bytes: usize) -> Measured {
        let measured = self.begin();
        self.state().extra = bytes;
        measured
    }

    /// Counts from zero again and releases the slot, for a call that has not kept what it has read. Returns the bytes that
    /// no longer count. Flow control limits what has arrived and is not decoded yet.
    pub(crate) fn restart(&self) -> usize {
        let mut state = self.state();
        // The bytes may be those of another call, and a reader that waits for a slot must take it.
        if state.calls != 1 || (state.read >= SMALL && state.slot.is_none()) {
            return 0;
        }
        state.slot = None;
        std::mem::take(&mut state.read)
    }

    /// Whether the node exceeded the limit.
    pub(crate) fn exceeded(&self) -> bool {
        self.state().exceeded
    }

    /// Maximum size of the answers of one call, in bytes.
    pub(crate) fn most(&self) -> usize {
        self.most + self.state().extra
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A call in progress.
#[derive(Debug)]
pub(crate) struct Measured(Meter);

impl Drop for Measured {
    fn drop(&mut self) {
        let mut state = self.0.state();
        state.calls = state.calls.saturating_sub(1);
        if state.calls == 0 {
            state.slot = None;
            state.read = 0;
            state.extra = 0;
        }
    }
}

/// A measured stream.
pub(crate) struct Metered<S> {
    stream: S,
    meter: Meter,
    waiting: PollSemaphore,
}

impl<S> Metered<S> {
    pub(crate) fn new(stream: S, meter: Meter) -> Self {
        let waiting = PollSemaphore::new(Arc::clone(&meter.slots));
        Self {
            stream,
            meter,
            waiting,
        }
    }

    /// Waits until more data may be read, and returns how much.
    fn poll_allowed(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let most = self.meter.most();
        let needs_slot = {
            let mut state = self.meter.state();
            // Between calls, a node sends only pings.
            if state.read >= most || (state.read >= SMALL && state.calls == 0) {
                state.exceeded = true;
                return Poll::Ready(Err(io::Error::other("the node sent more than the limit")));
            }
            if state.read < SMALL {
                return Poll::Ready(Ok(SMALL - state.read));
            }
            state.slot.is_none()
        };
        let slot = if needs_slot {
            ready!(self.waiting.poll_acquire(cx))
        } else {
            None
        };
        let mut state = self.meter.state();
        // If the call has ended in the meantime, the slot is released.
        if needs_slot && state.calls > 0 {
            state.slot = slot;
        }
        let limit = if state.slot.is_some() { most } else { SMALL };
        Poll::Ready(Ok(limit.saturating_sub(state.read).max(1)))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Metered<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let allowed = ready!(self.poll_allowed(cx))?.min(buffer.remaining());
        let mut part = ReadBuf::new(buffer.initialize_unfilled_to(allowed));
        ready!(Pin::new(&mut self.stream).poll_read(cx, &mut part))?;
        let read = part.filled().len();
        buffer.advance(read);
        self.meter.state().read += read;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Metered<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_certs::{CertificateAuthority, Role, mint};
    use ichor_simulator::pki::{Algorithm, Authority};
    use std::time::Duration;
    use tokio::io::AsyncReadExt as _;

    /// A peer that sends data without end.
    fn endless(meter: &Meter) -> Metered<tokio::io::Repeat> {
        Metered::new(tokio::io::repeat(0), meter.clone())
    }

    async fn read(stream: &mut Metered<tokio::io::Repeat>, bytes: usize) -> io::Result<()> {
        let mut left = vec![0; bytes];
        stream.read_exact(&mut left).await.map(drop)
    }

    #[tokio::test]
    async fn a_call_reads_up_to_the_limit_and_the_next_one_starts_at_zero() {
        let (minted, pasted) = minted_and_pasted();
        for (credential, most) in [
            (Some(&minted), 4 << 20),
            (Some(&pasted), 1 << 20),
            (None, 1 << 20),
        ] {
            let meter = Budget::default().meter(credential);
            let mut stream = endless(&meter);
            for _ in 0..3 {
                let call = meter.begin();
                read(&mut stream, most).await.expect("up to the limit");
                drop(call);
            }
            assert!(!meter.exceeded());
            let _call = meter.begin();
            read(&mut stream, most + 1)
                .await
                .expect_err("over the limit");
            assert!(meter.exceeded());
        }
    }

    #[tokio::test]
    async fn between_calls_little_is_read() {
        let meter = Budget::default().meter(None);
        let mut stream = endless(&meter);
        read(&mut stream, SMALL).await.expect("pings");
        read(&mut stream, 1).await.expect_err("more than pings");
        assert!(meter.exceeded());
    }

    /// A credential made from the CA of a managed cluster, and the same one from a pasted talosconfig.
    fn minted_and_pasted() -> (Credential, Credential) {
        let pair = Authority::new(Algorithm::Ed25519, Some("talos")).expect("a CA");
        let (crt, key) = (pair.certificate.as_bytes(), pair.key.as_bytes());
        let ca = CertificateAuthority::from_pem(crt, key).expect("a CA");
        let client = mint::mint_client(&ca, Role::Admin, ca.not_before()).expect("a certificate");
        let minted = Credential::minted(&ca, &client);
        let (certificate, key) = (client.certificate_pem(), client.key_pem());
        let pasted = Credential::from_pem(crt, certificate.as_bytes(), key.as_bytes());
        (minted.expect("minted"), pasted.expect("pasted"))
    }

    #[tokio::test(start_paused = true)]
    async fn large_answers_wait_for_a_slot_and_small_ones_and_verified_ones_do_not() {
        let budget = Budget::default();
        let (minted, pasted) = minted_and_pasted();
        let mut held = Vec::new();
        for _ in 0..SLOTS {
            let meter = budget.meter(None);
            let call = meter.begin();
            let mut stream = endless(&meter);
            read(&mut stream, SMALL + 1).await.expect("a slot");
            held.push((call, stream));
        }
        let meter = budget.meter(Some(&pasted));
        let _call = meter.begin();
        let mut next = endless(&meter);
        read(&mut next, SMALL).await.expect("a small answer");
        let waited = tokio::time::timeout(Duration::from_secs(5), read(&mut next, 1)).await;
        waited.expect_err("no slot is free");
        let verified = budget.meter(Some(&minted));
        let _verified = verified.begin();
        let mut other = endless(&verified);
        read(&mut other, VERIFIED).await.expect("slots of its own");
        held.pop();
        read(&mut next, 1)
            .await
            .expect("the slot of the call that ended");
    }
}
