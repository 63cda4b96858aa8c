//! The steps that upgrade Kubernetes.
//!
//! Each update changes one image in the configuration that the machine runs. A rendered configuration keeps the versions of the running one, so
//! drift correction undoes no step.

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
