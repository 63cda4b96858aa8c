//! Classifies failed calls.

use crate::error::{Class, Kind, Outcome, TalosError};
use crate::wire::WireError;
use std::net::IpAddr;
use tonic::{Code, Status};

#[cfg(test)]
mod tests;

/// The method whose errors quote the configuration.
pub(crate) const APPLY: &str = "ApplyConfiguration";

/// A failed call: address, method and error of tonic.
pub(crate) fn status(address: IpAddr, method: &str, status: &Status) -> TalosError {
    let transport = transport(status);
    // A configuration contains secrets [never-show-secrets].
    let quotes = transport.is_none() && method == APPLY;
    let text = if quotes { "" } else { status.message() };
    let verdict = transport.unwrap_or_else(|| {
        let refused = refused_upgrade(status.message()).filter(|_| method.ends_with("Upgrade"));
        refused.unwrap_or_else(|| answer(status.code(), status.message()))
    });
    let volume = volume(status.message()).filter(|_| verdict.kind == Kind::Volume);
    let volume = volume.map_or(String::new(), |name| format!(": {name}"));
    let summary = format!("{address} {}{volume} ({method})", verdict.what);
    let error = TalosError::new(address, verdict.class, verdict.kind, summary)
        .with_remote(format!("{:?}: {text}", status.code()));
    match verdict.outcome {
        Outcome::NotCarriedOut => error,
        Outcome::Unknown => error.outcome_unknown(),
    }
}

/// A failed call to a node whose certificate was verified. The error keeps what the node said.
pub(crate) fn verified_status(address: IpAddr, method: &str, failed: &Status) -> TalosError {
    let error = status(address, method, failed);
    // A refusal for lack of a reboot only adds a diff, with the secrets of both configurations [never-show-secrets].
    let is_diff = error.kind() == Kind::RebootRequired;
    if is_diff || transport(failed).is_some() || failed.message().is_empty() {
        return error;
    }
    error.with_verified(failed.message())
}

/// The node sent more than `limit` of `unit`. It is unknown whether the request was carried out.
pub(crate) fn too_large(address: IpAddr, method: &str, limit: usize, unit: &str) -> TalosError {
    TalosError::new(
        address,
        Class::NotReady,
        Kind::TooLarge,
        format!(
            "{address} sent more than {limit} {unit} ({method}), which no Talos machine does; the connection was closed"
        ),
    )
    .outcome_unknown()
}

/// The lease has expired.
pub(crate) fn lease_lost(address: IpAddr) -> TalosError {
    TalosError::new(
        address,
        Class::NotReady,
        Kind::LeaseLost,
        format!("no request was sent to {address}: this controller no longer holds the lease"),
    )
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Verdict {
    class: Class,
    kind: Kind,
    outcome: Outcome,
    what: &'static str,
}

const fn verdict(class: Class, kind: Kind, outcome: Outcome, what: &'static str) -> Verdict {
    Verdict {
        class,
        kind,
        outcome,
        what,
    }
}

/// An error of the connection rather than an answer of the node: in tonic, only the former has a source.
fn transport(status: &Status) -> Option<Verdict> {
    let mut source = std::error::Error::source(status);
    source?;
    let mut sent = true;
    while let Some(error) = source {
        if let Some(fault) = error.downcast_ref::<WireError>() {
            sent = fault.was_sent();
        }
        source = error.source();
    }
    let outcome = if sent {
        Outcome::Unknown
    } else {
        Outcome::NotCarriedOut
    };
    Some(verdict(
        Class::Unreachable,
        Kind::Closed,
        outcome,
        "closed the connection",
    ))
}

/// The checks before an installer starts. Their status code is that of the cause, or none.
fn refused_upgrade(text: &str) -> Option<Verdict> {
    const ETCD: [&str; 3] = [
        "error validating etcd for upgrade: ",
        "failed to acquire upgrade mutex: ",
        "failed to create etcd client: ",
    ];
    let (class, what) = if text.starts_with("error validating installer image ") {
        (Class::NotReady, "could not pull or run the installer image")
    } else if text.starts_with("upgrade failed: installer image ")
        && text.contains(" not found in containerd store")
    {
        (Class::Gone, "has not pulled the installer image")
    } else if ETCD.iter().any(|known| text.starts_with(known)) {
        (Class::NotReady, "refused the upgrade because of etcd")
    } else {
        return None;
    };
    Some(verdict(class, Kind::Answer, Outcome::NotCarriedOut, what))
}

/// An answer of the node. The status code decides; texts are used only where Talos has one code for two different
/// errors [talos-errors].
fn answer(code: Code, text: &str) -> Verdict {
    use Outcome::{NotCarriedOut, Unknown};
    match code {
        Code::PermissionDenied if text.contains("is not supported") => verdict(
            Class::Invalid,
            Kind::Unsupported,
            NotCarriedOut,
            "does not support this resource type",
        ),
        Code::PermissionDenied | Code::Unauthenticated => verdict(
            Class::Refused,
            Kind::Role,
            NotCarriedOut,
            "does not allow this call for the role of these credentials",
        ),
        Code::Unimplemented => verdict(
            Class::Invalid,
            Kind::Unsupported,
            NotCarriedOut,
            "does not support this call in its version or role",
        ),
        // tonic's text for a message over the limit.
        Code::OutOfRange if text.starts_with("Error, decoded message length too large") => verdict(
            Class::NotReady,
            Kind::TooLarge,
            Unknown,
            "sent a larger message than any Talos machine does",
        ),
        Code::InvalidArgument if text.starts_with(NOT_IMMEDIATE) => verdict(
            Class::Invalid,
            Kind::RebootRequired,
            NotCarriedOut,
            "requires a reboot for this change of its configuration",
        ),
        Code::InvalidArgument | Code::OutOfRange => verdict(
            Class::Invalid,
            Kind::Answer,
            NotCarriedOut,
            "rejected the request",
        ),
        Code::NotFound => verdict(
            Class::Gone,
            Kind::Answer,
            NotCarriedOut,
            "does not have the requested object",
        ),
        Code::AlreadyExists => verdict(
            Class::Invalid,
            Kind::AlreadyDone,
            NotCarriedOut,
            "has already done this",
        ),
        Code::FailedPrecondition if text.contains("already in progress") => verdict(
            Class::Busy,
            Kind::Answer,
            NotCarriedOut,
            "is busy with another request of the same kind",
        ),
        Code::FailedPrecondition if text.contains("is not supported") => verdict(
            Class::Invalid,
            Kind::Unsupported,
            NotCarriedOut,
            "does not support this call on its platform",
        ),
        Code::FailedPrecondition => verdict(
            Class::NotReady,
            Kind::Answer,
            NotCarriedOut,
            "is not ready for this call",
        ),
        Code::ResourceExhausted | Code::Aborted => {
            verdict(Class::Busy, Kind::Answer, Unknown, "is too busy")
        }
        Code::DeadlineExceeded | Code::Cancelled => verdict(
            Class::NotReady,
            Kind::Deadline,
            Unknown,
            "did not finish in time",
        ),
        Code::Unavailable => verdict(
            Class::NotReady,
            Kind::Answer,
            Unknown,
            "is not ready for this call: it is starting or stopping",
        ),
        Code::Unknown => unknown(text),
        Code::Internal | Code::DataLoss | Code::Ok => {
            verdict(Class::NotReady, Kind::Answer, Unknown, "failed internally")
        }
    }
}

/// The start of the error of Talos 1.13 and earlier for a change that requires a reboot. A diff follows.
const NOT_IMMEDIATE: &str = "this config change can't be applied in immediate mode";

/// The start of Talos's error for a reset that fails because of a volume. The quoted name of the volume follows.
const VOLUME: [&str; 2] = [
    "failed to get volume status with label ",
    "failed to reset: volume ",
];

/// The volume in such an error, if it is a valid name. The text comes from the node and is not trusted.
fn volume(text: &str) -> Option<&str> {
    let quoted = VOLUME.iter().find_map(|known| text.strip_prefix(known))?;
    let (name, _) = quoted.strip_prefix('"')?.split_once('"')?;
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    (!name.is_empty() && name.len() <= 64 && name.bytes().all(plain)).then_some(name)
}

/// The errors of etcd's checks before it removes a member.
const QUORUM: [&str; 2] = [
    "etcdserver: re-configuration failed due to not enough started members",
    "etcdserver: unhealthy cluster",
];

/// Talos returns errors of its handlers without a status code: invalid resets, etcd without quorum, closed streams.
fn unknown(text: &str) -> Verdict {
    const VALIDATION: [&str; 2] = ["reset user disk failed", "reset failed: invalid input"];
    if VOLUME.iter().any(|known| text.starts_with(known)) {
        return verdict(
            Class::NotReady,
            Kind::Volume,
            Outcome::NotCarriedOut,
            "has not located a volume of the reset",
        );
    }
    if VALIDATION.iter().any(|known| text.starts_with(known))
        || text.contains("system disk paths lookup failed")
    {
        return verdict(
            Class::Invalid,
            Kind::Answer,
            Outcome::NotCarriedOut,
            "rejected the request",
        );
    }
    if QUORUM.iter().any(|known| text.contains(known)) {
        return verdict(
            Class::NotReady,
            Kind::Answer,
            Outcome::NotCarriedOut,
            "did not remove the member, because etcd would lose its quorum",
        );
    }
    if text.contains("etcdserver:") {
        return verdict(
            Class::NotReady,
            Kind::Answer,
            Outcome::Unknown,
            "failed because of etcd, which may have no quorum",
        );
    }
    verdict(
        Class::NotReady,
        Kind::Answer,
        Outcome::Unknown,
        "failed without a reason",
    )
}
