//! Why a configuration cannot be shown. The texts contain no secrets.

use crate::actions::api::error::ActionError;
use ichor_certs::MintError;
use ichor_certs::bundle::ValueError;
use ichor_core::common::text::remote;
use ichor_core::config::configuration::ConfigurationError;
use ichor_machineconfig::SecretsError;
use ichor_talos::{CredentialError, Kind, TalosError, TalosconfigError};
use std::net::IpAddr;

/// Why the configuration of a machine cannot be shown.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// A request to the API server failed.
    #[error("the objects of the machine cannot be read")]
    Kubernetes(#[from] ActionError),
    /// The machine has no cluster.
    #[error("TalosMachine {0} has no cluster; set spec.clusterRef")]
    NoCluster(String),
    /// The cluster does not exist yet, but patches or storages for it do.
    #[error("TalosCluster {0} does not exist yet; create it first")]
    ClusterNotFound(String),
    /// The cluster has no machine with this name.
    #[error("cluster {0} has no approved TalosMachine {1}; ichor machine list shows the names")]
    NoMachine(String, String),
    /// The user may not read the secrets of the cluster.
    #[error(
        "you may not get Secret {secret} in namespace {namespace}, which contains the secrets of cluster {cluster}. Ask an administrator for the role ichor-admin, or use --talosconfig with a talosconfig of this cluster that has the role os:admin"
    )]
    NoAccess {
        /// The Secret.
        secret: String,
        /// Its namespace.
        namespace: String,
        /// The cluster.
        cluster: String,
    },
    /// The text of a patch cannot be read from its Secret.
    #[error("TalosConfigPatch {0}: {1}")]
    PatchSecret(String, String),
    /// The secrets bundle cannot be used for a configuration.
    #[error(transparent)]
    Secrets(#[from] SecretsError),
    /// The secrets bundle cannot be read.
    #[error(transparent)]
    Bundle(#[from] ValueError),
    /// The key of a rotated CA is missing.
    #[error(transparent)]
    Rotated(#[from] crate::access::keychain::MissingCa),
    /// No certificate can be made from the secrets bundle.
    #[error(transparent)]
    Mint(#[from] MintError),
    /// The new certificate is not valid.
    #[error(transparent)]
    Credential(#[from] CredentialError),
    /// The talosconfig cannot be used.
    #[error(transparent)]
    Talosconfig(#[from] TalosconfigError),
    /// No configuration can be rendered.
    #[error(transparent)]
    Render(#[from] ConfigurationError),
    /// The machine has no address.
    #[error("the address of TalosMachine {0} is not known; set spec.endpoint")]
    NoAddress(String),
    /// The machine cannot be read.
    #[error("{0}")]
    Talos(String),
    /// The machine and the credential have different CAs.
    #[error("{0}")]
    OtherCa(String),
    /// The machine is in maintenance mode.
    #[error("{0}")]
    Maintenance(String),
    /// Another machine has the address.
    #[error("{0} is the address of another machine, with a different UUID; correct spec.endpoint")]
    OtherMachine(IpAddr),
    /// Only the UUID of the machine differs. The text has the remedy.
    #[error("{0}")]
    NewUuid(String),
    /// The machine has no configuration.
    #[error("{0} has no configuration yet")]
    NoConfiguration(IpAddr),
    /// The configuration of the machine is not valid.
    #[error("the configuration of the machine cannot be read")]
    Unreadable(#[from] ichor_machineconfig::Error),
}

impl From<TalosError> for ConfigError {
    fn from(error: TalosError) -> Self {
        let text = error.describe(remote);
        match error.kind() {
            Kind::WrongCa | Kind::ClientCa | Kind::ClientCertificate => Self::OtherCa(text),
            Kind::Maintenance => Self::Maintenance(text),
            _ => Self::Talos(text),
        }
    }
}
