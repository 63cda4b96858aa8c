//! The steps that upgrade Kubernetes.
//!
//! Each update changes the image of one component in the configuration that the machine runs. Drift
//! correction does not undo an update, because Ichor renders a configuration with the versions of
//! Kubernetes that the running configuration has.

mod apply_manifests;
mod await_workloads;
mod check_apis;
mod images;
mod prepare;
#[cfg(test)]
mod tests;
mod update;

pub use apply_manifests::ApplyManifests;
pub(super) use await_workloads::AwaitWorkloads;
pub use check_apis::CheckApis;
pub use prepare::Prepare;
pub use update::Update;
