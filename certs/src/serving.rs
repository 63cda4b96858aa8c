//! The webhook's own serving CA and certificate, in one Secret that every replica may renew.
//!
//! Steps: read the Secret and the CAs in the webhook configurations ([`Injected`]), [`plan()`] one step, [`carry_out`]
//! the step, write the Secret with its resourceVersion (if another replica was faster, start again), inject
//! [`ServingSecret::ca_bundle`], then [`ServedCertificate::offer`] the leaf. A new CA is in every webhook
//! configuration, and long enough for every API server to have seen it, before it issues a certificate. So no handshake
//! fails during a rotation [trust-before-serving].

mod create;
mod files;
mod lifetimes;
mod plan;
mod rejection;
mod secret;
mod served;

pub use crate::x509::Validity;
pub use create::carry_out;
pub use files::FilePair;
pub use lifetimes::Lifetimes;
pub use plan::{Step, plan};
pub use rejection::Rejection;
pub use secret::{ServingError, ServingSecret};
pub use served::{Offer, OfferError, ServedCertificate};

use jiff::SignedDuration;

/// How far the start of the validity is in the past, for API servers whose clocks are slow.
pub const BACKDATE: SignedDuration = SignedDuration::from_hours(24);

/// The requirements for a serving certificate.
#[derive(Clone, Debug)]
pub struct Wanted {
    /// The names of the server, all of which the leaf must contain.
    pub names: Vec<String>,
    /// Validity and renewal of the certificates.
    pub lifetimes: Lifetimes,
}

/// The CAs (PEM) that every webhook configuration contains.
#[derive(Clone, Copy, Debug)]
pub struct Injected<'a> {
    /// All of them.
    pub bundle: &'a [u8],
    /// Those that this process has seen there for [`Lifetimes::propagation`]. After a restart it waits again.
    pub settled: &'a [u8],
}
