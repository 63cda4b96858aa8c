//! Errors of nodes, by class.

use ichor_crds::text::bounded;
use std::fmt;
use std::net::IpAddr;

/// The class of an error. Callers decide by it, never by the text [decide-by-error-class].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Class {
    /// The node does not respond, or the connection was closed.
    Unreachable,
    /// The node responds but is not ready: it is starting, stopping, hanging or without quorum. This may resolve with
    /// time.
    NotReady,
    /// The certificates or the role do not allow the call. Retrying does not help.
    Refused,
    /// The node cannot carry out the request. Retrying does not help.
    Invalid,
    /// Another action of the same kind is in progress.
    Busy,
    /// The requested object does not exist.
    Gone,
}

impl Class {
    /// The outcome in metrics and traces; `ok` without an error.
    pub fn name(error: Option<Self>) -> &'static str {
        match error {
            None => "ok",
            Some(Self::Unreachable) => "unreachable",
            Some(Self::NotReady) => "not_ready",
            Some(Self::Refused) => "refused",
            Some(Self::Invalid) => "invalid",
            Some(Self::Busy) => "busy",
            Some(Self::Gone) => "gone",
        }
    }
}

/// The kind of an error, which is more specific than its class.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Kind {
    /// The address is loopback, link-local or multicast, which is not allowed.
    LocalAddress,
    /// The TCP connection failed.
    Connect,
    /// The connection was closed.
    Closed,
    /// A timeout expired.
    Deadline,
    /// The lease of this process has expired; nothing was sent.
    LeaseLost,
    /// Another CA issued the node's certificate.
    WrongCa,
    /// The machine is in maintenance mode, so its certificate is temporary.
    Maintenance,
    /// The node's certificate is for another address.
    WrongName,
    /// The node's certificate is not valid according to this clock.
    NodeCertificateTime,
    /// The maintenance certificate does not match the pinned fingerprint.
    PinMismatch,
    /// The node requires a client certificate, so it is already configured.
    CertificateRequired,
    /// The node rejects the CA of the client certificate.
    ClientCa,
    /// The node rejects the client certificate.
    ClientCertificate,
    /// The client certificate is not valid according to the node's clock.
    ClientCertificateTime,
    /// The TLS handshake failed for another reason.
    Handshake,
    /// The role of the client certificate does not allow the call.
    Role,
    /// The node does not support the method or the resource type.
    Unsupported,
    /// The node has already done this, or has data of an earlier time.
    AlreadyDone,
    /// The change of the configuration requires a reboot, which the request excludes. Only Talos 1.13 and earlier check
    /// this.
    RebootRequired,
    /// The node has not located a volume of a reset.
    Volume,
    /// The node returned another error.
    Answer,
    /// The answer is invalid.
    Garbled,
    /// The answer is larger than that of any Talos machine.
    TooLarge,
}

/// Maximum number of characters that are kept of a node's text.
const REMOTE_MAX: usize = 1024;

/// Whether a failed request may have had an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// It had no effect: it was not sent, or the node rejected it [keep-uncertain-records].
    NotCarriedOut,
    /// It may have been carried out, because the answer was lost.
    Unknown,
}

/// An error of one node. `Display` contains only Ichor's own words and can be used in a status. The text of the node is
/// available in [`TalosError::verified_text`].
#[derive(Clone, Debug)]
pub struct TalosError(Box<Fields>);

#[derive(Clone, Debug)]
struct Fields {
    class: Class,
    kind: Kind,
    outcome: Outcome,
    address: IpAddr,
    summary: String,
    remote: Option<Sensitive>,
    verified: Option<Sensitive>,
}

/// A text that may quote secrets, so `Debug` does not show it.
#[derive(Clone)]
struct Sensitive(String);

impl fmt::Debug for Sensitive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("…")
    }
}

impl TalosError {
    /// Creates an error for a request that had no effect.
    pub(crate) fn new(
        address: IpAddr,
        class: Class,
        kind: Kind,
        summary: impl Into<String>,
    ) -> Self {
        Self(Box::new(Fields {
            class,
            kind,
            outcome: Outcome::NotCarriedOut,
            address,
            summary: summary.into(),
            remote: None,
            verified: None,
        }))
    }

    pub(crate) fn outcome_unknown(mut self) -> Self {
        self.0.outcome = Outcome::Unknown;
        self
    }

    /// For the failed read before a call, which was then never sent.
    pub(crate) fn before_call(mut self) -> Self {
        self.0.outcome = Outcome::NotCarriedOut;
        self
    }

    pub(crate) fn with_remote(mut self, text: impl AsRef<str>) -> Self {
        self.0.remote = Some(Sensitive(bounded(text.as_ref(), REMOTE_MAX)));
        self
    }

    pub(crate) fn with_verified(mut self, text: &str) -> Self {
        self.0.verified = Some(Sensitive(text.to_owned()));
        self
    }

    /// The class of the error.
    pub fn class(&self) -> Class {
        self.0.class
    }

    /// The kind of the error.
    pub fn kind(&self) -> Kind {
        self.0.kind
    }

    /// Whether the request may have been carried out.
    pub fn outcome(&self) -> Outcome {
        self.0.outcome
    }

    /// The address of the node.
    pub fn address(&self) -> IpAddr {
        self.0.address
    }

    /// The description of the error, in Ichor's own words.
    pub fn summary(&self) -> &str {
        &self.0.summary
    }

    /// The text of the node or the operating system, for debug logs only: it is not trusted.
    pub fn remote_text(&self) -> Option<&str> {
        self.0.remote.as_ref().map(|text| text.0.as_str())
    }

    /// The error text of a node whose certificate was verified, by a CA or by a pinned fingerprint. It is unchanged, so
    /// remove secrets and control characters before showing it: Talos quotes what it rejects.
    pub fn verified_text(&self) -> Option<&str> {
        self.0.verified.as_ref().map(|text| text.0.as_str())
    }

    /// Describes the error, with the reason that a verified node gave. `quote` removes the secrets from it [never-show-secrets].
    pub fn describe(&self, quote: impl Fn(&str) -> String) -> String {
        match self.verified_text() {
            Some(text) => format!("{self}: {}", quote(text)),
            None => self.to_string(),
        }
    }
}

impl fmt::Display for TalosError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.summary)
    }
}

impl std::error::Error for TalosError {}
