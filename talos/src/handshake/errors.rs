//! Classifies errors before a connection is established, and describes them.

use crate::certificate::{is_maintenance, validity};
use crate::credential::Credential;
use crate::error::{Class, Kind, TalosError};
use crate::tls::SeenLeaf;
use ichor_certs::pinned::Fingerprint;
use jiff::Timestamp;
use rustls::{AlertDescription, CertificateError, Error};
use std::io;
use std::net::IpAddr;
use std::time::Duration;

/// The remedy if a certificate is valid by only one of two clocks [tolerate-clock-skew]. `talosctl time` may fail in
/// the same handshake.
const COMPARE: &str = "compare the clocks. If the console of the machine shows a wrong time, let it reach a time server (NTP, UDP port 123)";

/// The connection attempt: address, time and credential.
pub(super) struct Attempt<'a> {
    pub(super) address: IpAddr,
    pub(super) now: Timestamp,
    /// `None` for machines in maintenance mode.
    pub(super) credential: Option<&'a Credential>,
    /// The only accepted certificate of a machine in maintenance mode.
    pub(super) pin: Option<Fingerprint>,
}

impl Attempt<'_> {
    fn error(&self, class: Class, kind: Kind, what: &str) -> TalosError {
        TalosError::new(
            self.address,
            class,
            kind,
            format!("{} {what}", self.address),
        )
    }

    /// TCP could not connect.
    pub(super) fn tcp(&self, fault: &io::Error) -> TalosError {
        let what = match fault.kind() {
            io::ErrorKind::ConnectionRefused => "refuses connections on port 50000",
            io::ErrorKind::HostUnreachable | io::ErrorKind::NetworkUnreachable => {
                "cannot be reached: there is no route to it"
            }
            _ => "cannot be reached on port 50000",
        };
        self.error(Class::Unreachable, Kind::Connect, what)
            .with_remote(fault.to_string())
    }

    /// The timeout expired.
    pub(super) fn deadline(&self, accepted: bool, limit: Duration) -> TalosError {
        let seconds = limit.as_secs_f32();
        if accepted {
            self.error(
                Class::NotReady,
                Kind::Deadline,
                &format!("accepted the connection but sent nothing for {seconds} s"),
            )
        } else {
            self.error(
                Class::Unreachable,
                Kind::Deadline,
                &format!("does not respond on port 50000 within {seconds} s"),
            )
        }
    }

    /// The node closed the connection on every attempt without an alert.
    pub(super) fn silent(&self, fault: Option<&io::Error>) -> TalosError {
        self.error(
            Class::Unreachable,
            Kind::Closed,
            "closes every connection after the TLS handshake without a reason: it may be shutting down",
        )
        .with_remote(fault.map_or_default(ToString::to_string))
    }

    /// A handshake without a server certificate, which rustls does not allow.
    pub(super) fn no_leaf(&self) -> TalosError {
        self.error(Class::Refused, Kind::Handshake, "showed no certificate")
    }

    /// TLS failed, on this side or with an alert of the node.
    pub(super) fn handshake(&self, fault: &Error, seen: &SeenLeaf) -> TalosError {
        let error = match fault {
            Error::AlertReceived(alert) => self.alert(*alert),
            Error::InvalidCertificate(reason) => self.certificate(reason, seen),
            Error::PeerIncompatible(_) => self.error(
                Class::Refused,
                Kind::Handshake,
                "does not support TLS 1.3, so it is not a Talos machine",
            ),
            _ => self.error(
                Class::Refused,
                Kind::Handshake,
                "does not support TLS on port 50000, so it is not a Talos machine",
            ),
        };
        error.with_remote(fault.to_string())
    }

    /// This client rejected the node's certificate.
    fn certificate(&self, reason: &CertificateError, seen: &SeenLeaf) -> TalosError {
        let refused = |kind, what: &str| self.error(Class::Refused, kind, what);
        match reason {
            CertificateError::ApplicationVerificationFailure => refused(
                Kind::PinMismatch,
                "has a different maintenance certificate than the approved one",
            ),
            // Before the dates: a wiped machine has no time servers, and dates its certificate by its own clock.
            _ if seen.get().is_some_and(|leaf| is_maintenance(leaf)) => refused(
                Kind::Maintenance,
                "is in maintenance mode: it has a temporary certificate and no configuration",
            ),
            CertificateError::Expired
            | CertificateError::ExpiredContext { .. }
            | CertificateError::NotValidYet
            | CertificateError::NotValidYetContext { .. } => {
                let validity = seen.get().and_then(|leaf| validity(leaf));
                let defect = validity.and_then(|validity| self.defect(validity));
                let defect = defect.unwrap_or_else(|| "is not valid now".to_owned());
                refused(
                    Kind::NodeCertificateTime,
                    &format!("has a certificate that {defect}; {COMPARE}"),
                )
            }
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
                refused(
                    Kind::WrongName,
                    "has a certificate of the right CA, but for other addresses",
                )
            }
            CertificateError::UnknownIssuer | CertificateError::BadSignature => refused(
                Kind::WrongCa,
                "has a certificate of another CA than these credentials: it belongs to another cluster, or its CA was rotated",
            ),
            _ => refused(
                Kind::WrongCa,
                "has a certificate that cannot be verified with the CA of these credentials",
            ),
        }
    }

    /// The node rejected the client.
    fn alert(&self, alert: AlertDescription) -> TalosError {
        let refused = |kind, what: &str| self.error(Class::Refused, kind, what);
        match alert {
            AlertDescription::CertificateRequired => refused(
                Kind::CertificateRequired,
                "requires a client certificate: it is already configured",
            ),
            AlertDescription::UnknownCA => refused(
                Kind::ClientCa,
                "rejects the client certificate: it trusts another CA",
            ),
            AlertDescription::CertificateExpired if let Some(end) = self.talosconfig_end() => {
                refused(
                    Kind::ClientCertificateTime,
                    &format!(
                        "rejects the client certificate: it expired at {end}; use a newer talosconfig"
                    ),
                )
            }
            AlertDescription::CertificateExpired => {
                let validity = self.credential.map(|credential| credential.validity);
                let defect = validity.and_then(|validity| self.defect(validity));
                let defect = defect.unwrap_or_else(|| "is valid by the clock here".to_owned());
                refused(
                    Kind::ClientCertificateTime,
                    &format!(
                        "rejects the client certificate as expired or not valid yet: it {defect}; {COMPARE}"
                    ),
                )
            }
            AlertDescription::BadCertificate
            | AlertDescription::UnsupportedCertificate
            | AlertDescription::CertificateRevoked
            | AlertDescription::CertificateUnknown
            | AlertDescription::AccessDenied
            | AlertDescription::DecryptError => refused(
                Kind::ClientCertificate,
                "rejects the client certificate (its key usage or signature)",
            ),
            AlertDescription::InternalError | AlertDescription::UserCanceled => self.error(
                Class::NotReady,
                Kind::Handshake,
                "aborted the TLS handshake with an internal error",
            ),
            _ => refused(Kind::Handshake, "refuses the TLS handshake"),
        }
    }

    /// The end of a talosconfig that has expired by the clock here. If the node rejects it too, the clocks agree.
    fn talosconfig_end(&self) -> Option<Timestamp> {
        let credential = self.credential.filter(|credential| !credential.is_minted)?;
        Some(credential.expires_at()).filter(|end| *end < self.now)
    }

    /// Why a certificate is not valid, if it is not. The text has no time but that of the certificate: it becomes a
    /// condition, which must not change with the clock.
    fn defect(&self, (from, to): (Timestamp, Timestamp)) -> Option<String> {
        if self.now < from {
            Some(format!("is not valid before {from}"))
        } else if self.now > to {
            Some(format!("expired at {to}"))
        } else {
            None
        }
    }
}
