//! `ichor version`: prints the versions of this program and of the controller.

use super::connect::KubeArgs;
use super::outcome::Outcome;
use super::{errors, output};
use crate::actions::api::error::bounded;
use crate::actions::text::rows::visible;
use crate::runtime::lease::version_of;
use anyhow::Context as _;
use ichor_core::overview::LEADER_LEASE;
use k8s_openapi::api::coordination::v1::Lease;
use kube::Api;

/// Runs the command. If the controller's version cannot be read, the command prints the reason and
/// still succeeds.
pub async fn run(kube: &KubeArgs) -> anyhow::Result<Outcome> {
    output::write(concat!("ichor        ", env!("CARGO_PKG_VERSION"), "\n"))?;
    let version = controller_version(kube)
        .await
        .unwrap_or_else(|error| format!("not known ({})", errors::render(&error)));
    output::write(&format!("controller   {version}\n"))?;
    Ok(Outcome::Done)
}

/// Reads the version that the leading controller has recorded in its Lease.
async fn controller_version(kube: &KubeArgs) -> anyhow::Result<String> {
    let leases: Api<Lease> = Api::namespaced(kube.client().await?, kube.namespace());
    let lease = bounded("reading the Lease", leases.get_opt(LEADER_LEASE)).await?;
    let version = lease
        .as_ref()
        .and_then(version_of)
        .context("no leading controller has recorded its version")?;
    Ok(visible(version))
}
