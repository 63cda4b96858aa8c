//! `ichor version`

use super::connect::KubeArgs;
use super::outcome::Outcome;
use super::{errors, output};
use crate::actions::api::error::bounded;
use crate::actions::text::rows::visible;
use crate::runtime::elector::version_of;
use anyhow::Context as _;
use ichor_core::overview::LEADER_LEASE;
use k8s_openapi::api::coordination::v1::Lease;
use kube::Api;

/// Prints both versions. It works without a cluster, too.
pub async fn run(kube: &KubeArgs) -> anyhow::Result<Outcome> {
    output::write(concat!("ichor        ", env!("CARGO_PKG_VERSION"), "\n"))?;
    let version = of_controller(kube)
        .await
        .unwrap_or_else(|error| format!("not known ({})", errors::render(&error)));
    output::write(&format!("controller   {version}\n"))?;
    Ok(Outcome::Done)
}

async fn of_controller(kube: &KubeArgs) -> anyhow::Result<String> {
    let leases: Api<Lease> = Api::namespaced(kube.client().await?, kube.namespace());
    let lease = bounded("reading the Lease", leases.get_opt(LEADER_LEASE)).await?;
    Ok(visible(
        lease
            .as_ref()
            .and_then(version_of)
            .context("no controller of 0.5.0 or later leads")?,
    ))
}
