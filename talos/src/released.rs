//! Items of earlier releases that Ichor itself no longer uses.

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
/// The types and IDs of the resources from which Talos makes the Pod of the API server. Older versions lack some.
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
    /// As Talos chooses, which may be kexec.
    #[default]
    Default,
    /// Through the firmware.
    PowerCycle,
}

impl Connection {
    /// As [`Self::reboot`], in this mode.
    #[deprecated(since = "0.2.0", note = "use `reboot`")]
    pub async fn reboot_with(&self, mode: RebootMode) -> Result<String, TalosError> {
        let mode = match mode {
            RebootMode::Default => Mode::Default,
            RebootMode::PowerCycle => Mode::Powercycle,
        };
        self.request_reboot(mode).await
    }

    /// Whether the Pod of the API server is as new as its settings. Talos accepts some from which it then makes no Pod, such as a flag that it
    /// reserves. The old Pod keeps running, but after the next boot there is none. This requires os:admin.
    #[deprecated(since = "0.7.0", note = "use `controller_events`")]
    pub async fn has_current_api_server_pod(&self) -> Result<bool, TalosError> {
        let updated = async |kind: Type, id: &str| {
            let resource = self.resource(kind, id, MESSAGE_LIMIT).await?;
            let time = resource.and_then(|it| it.metadata?.updated);
            Ok::<_, TalosError>(time.map(|it| (it.seconds, it.nanos)))
        };
        let mut newest = None;
        for (name, id) in API_SERVER_SETTINGS {
            let namespace = "controlplane";
            newest = newest.max(updated(Type { namespace, name }, id).await?);
        }
        let pod = updated(STATIC_PODS, "kube-apiserver").await?;
        Ok(pod.is_some() && pod >= newest)
    }

    /// Whether further calls can succeed: the connection is open, and no call has ended without an answer.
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

/// Keeps connections for reading. A call that changes a machine requires its own connection [same-connection].
#[deprecated(since = "0.2.0", note = "use `Dialer::connect`")]
#[derive(Debug)]
pub struct Pool {
    dialer: Dialer,
    /// The connection that was used last is at the back.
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

    /// Returns a kept connection that is still usable, or a new one, which may reach another machine.
    pub async fn get(
        &self,
        address: IpAddr,
        credential: &Credential,
    ) -> Result<Connection, TalosError> {
        let certificates = [credential.ca().to_vec(), credential.client.cert.clone()];
        let key = (address, certificates);
        let known = self.kept().iter().find(|kept| kept.0 == key).cloned();
        let connection = match known {
            Some((_, connection)) if connection.is_usable() => connection,
            _ => self.dialer.connect(address, credential).await?,
        };
        let mut kept = self.kept();
        kept.retain(|(other, connection)| *other != key && connection.is_usable());
        if kept.len() == CAPACITY {
            kept.pop_front();
        }
        kept.push_back((key, connection.clone()));
        Ok(connection)
    }

    /// The number of kept connections.
    pub fn len(&self) -> usize {
        self.kept().len()
    }

    /// Whether no connection is kept.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn kept(&self) -> MutexGuard<'_, VecDeque<(Key, Connection)>> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
