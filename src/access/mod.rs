//! Access to what Ichor manages: the secrets of clusters, their Kubernetes APIs, and their machines.

mod clusters;
mod kubernetes;
mod talos;

pub(crate) use clusters::{CheckedSecrets, Clusters, CredentialUnavailable, Managed};
pub use kubernetes::{AccessRefused, Nodes, OwnNode};
pub(crate) use kubernetes::{KubernetesAccess, ManifestMode, drain_settings};
pub(crate) use talos::*;
