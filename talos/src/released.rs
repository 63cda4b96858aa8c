//! Deprecated public items that Ichor no longer uses, kept for users of earlier releases.

#![allow(deprecated, reason = "the items refer to each other")]

use crate::connection::Connection;
use crate::credential::Credential;
use crate::dialer::Dialer;
use crate::error::TalosError;
use crate::meter::MESSAGE_LIMIT;
use crate::proto::machine::reboot_request::Mode;
use crate::reads::STATIC_PODS;
use crate::resource::Type;
use jiff::Timestamp;
use rustls_pki_types::CertificateDer;
use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Maximum number of connections in a [`Pool`].
const CAPACITY: usize = 256;
/// The types and IDs of the resources from which Talos derives the Pod of the API server. Older
/// versions of Talos lack some of these resources.
const API_SERVER_SETTINGS: [(&str, &str); 5] = [
    ("APIServerConfigs.kubernetes.talos.dev", "kube-apiserver"),
    (
        "AdmissionControlConfigs.kubernetes.talos.dev",
        "admission-control",
    ),
    ("AuditPolicyConfigs.kubernetes.talos.dev", "audit-policy"),
    (
        "AuthenticationConfigs.kubernetes.talos.dev",
        "authentication-config",
    ),
    ("AuthorizationConfigs.kubernetes.talos.dev", "authorization"),
];

/// How a machine reboots.
#[deprecated(since = "0.2.0", note = "use `Connection::reboot`")]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RebootMode {
    /// Talos chooses the method, which may be kexec.
    #[default]
    Default,
    /// The machine reboots through its firmware.
    PowerCycle,
}

impl Connection {
    /// Reboots the machine like [`Self::reboot`], but in the given mode.
    #[deprecated(since = "0.2.0", note = "use `reboot`")]
    pub async fn reboot_with(&self, mode: RebootMode) -> Result<String, TalosError> {
        let mode = match mode {
            RebootMode::Default => Mode::Default,
            RebootMode::PowerCycle => Mode::Powercycle,
        };
        self.request_reboot(mode).await
    }

    /// Whether the Pod definition of the API server is at least as new as its settings. This
    /// requires the role os:admin.
    ///
    /// Talos accepts some settings from which it cannot derive a Pod, such as a flag that Talos
    /// reserves for itself. The old Pod then keeps running, but no API server starts after the next
    /// boot.
    #[deprecated(since = "0.7.0", note = "use `controller_events`")]
    pub async fn has_current_api_server_pod(&self) -> Result<bool, TalosError> {
        let updated = async |kind: Type, id: &str| {
            let resource = self.resource(kind, id, MESSAGE_LIMIT).await?;
            let time = resource.and_then(|resource| resource.metadata?.updated);
            Ok::<_, TalosError>(time.map(|time| (time.seconds, time.nanos)))
        };
        let mut newest = None;
        for (name, id) in API_SERVER_SETTINGS {
            let namespace = "controlplane";
            newest = newest.max(updated(Type { namespace, name }, id).await?);
        }
        let pod = updated(STATIC_PODS, "kube-apiserver").await?;
        Ok(pod.is_some() && pod >= newest)
    }

    /// Whether further calls can succeed: the connection is open, and no call has ended without a
    /// response.
    #[deprecated(since = "0.2.0", note = "connect again after an error")]
    pub fn is_usable(&self) -> bool {
        !self.has_failed() && !self.wire().is_closed()
    }
}

impl Credential {
    /// The start of the client certificate's validity.
    #[deprecated(since = "0.2.0", note = "connecting reports an invalid certificate")]
    pub fn not_before(&self) -> Timestamp {
        self.validity.0
    }

    /// The end of the client certificate's validity.
    #[deprecated(since = "0.2.0", note = "connecting reports an invalid certificate")]
    pub fn not_after(&self) -> Timestamp {
        self.validity.1
    }
}

/// A pool of connections for read-only calls. A call that changes a machine requires its own
/// connection [same-connection].
#[deprecated(since = "0.2.0", note = "use `Dialer::connect`")]
#[derive(Debug)]
pub struct Pool {
    dialer: Dialer,
    /// The kept connections, with the most recently used connection at the back.
    kept: Mutex<VecDeque<(Key, Connection)>>,
}

/// The address, the CA and the client certificate of a connection.
type Key = (IpAddr, [Vec<CertificateDer<'static>>; 2]);

impl Pool {
    /// Creates an empty pool.
    pub fn new(dialer: Dialer) -> Self {
        Self {
            dialer,
            kept: Mutex::default(),
        }
    }

    /// Returns a kept connection if it is still usable, and connects again otherwise. A new
    /// connection may reach another machine at the same address.
    pub async fn get(
        &self,
        address: IpAddr,
        credential: &Credential,
    ) -> Result<Connection, TalosError> {
        let certificates = [credential.ca().to_vec(), credential.client.cert.clone()];
        let key = (address, certificates);
        let known = self
            .lock_kept()
            .iter()
            .find(|(other, _)| *other == key)
            .cloned();
        let connection = match known {
            Some((_, connection)) if connection.is_usable() => connection,
            _ => self.dialer.connect(address, credential).await?,
        };
        let mut kept = self.lock_kept();
        kept.retain(|(other, connection)| *other != key && connection.is_usable());
        if kept.len() == CAPACITY {
            kept.pop_front();
        }
        kept.push_back((key, connection.clone()));
        Ok(connection)
    }

    /// The number of kept connections.
    pub fn len(&self) -> usize {
        self.lock_kept().len()
    }

    /// Whether no connection is kept.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn lock_kept(&self) -> MutexGuard<'_, VecDeque<(Key, Connection)>> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
