//! Access to what Ichor manages: the secrets of clusters, their Kubernetes APIs, their machines,
//! their Image Factories, their UPS, and the stores of their snapshots.

mod clusters;
mod factory;
mod http;
mod kubernetes;
pub(crate) mod store;
mod talos;
mod trust;
pub(crate) mod ups;

pub(crate) use clusters::keychain;
pub(crate) use clusters::{CheckedSecrets, Clusters, CredentialUnavailable, Managed};
pub(crate) use factory::{Factory, FactoryError};
pub use kubernetes::{AccessRefused, Nodes, OwnNode};
pub(crate) use kubernetes::{KubernetesAccess, ManifestMode};
pub(crate) use talos::*;
