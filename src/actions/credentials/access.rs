//! Creates, approves and denies TalosAccessRequests.
//!
//! The approval may come after the command has exited. So the private key of a request is kept in a
//! file on the requester's computer until then [key-stays-with-requester].

use crate::actions::api::error::{ActionError, bounded};
use crate::actions::api::object::{self, patch_params, random_name, siblings};
use crate::actions::credentials::{ClientConfig, Server, talos_folder, write_private};
use crate::actions::text::rows::{Row, paragraph, row, visible};
use crate::actions::text::{ichor_command, not_found};
use crate::runtime::clock;
use anyhow::{Context as _, ensure};
use ichor_certs::access::{PrivateKey, Signed, Summary};
use ichor_core::cluster::access::{State, requester, state};
use ichor_core::common::time::format_duration;
use ichor_crds::{
    AccessApproval, LocalReference, TalosAccessRequest, TalosAccessRequestSpec, TalosCluster,
    TalosRole,
};
use kube::api::{Patch, PatchParams};
use kube::{Api, Client, ResourceExt as _};
use serde_json::json;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

/// Returns the request with this name.
pub async fn find(
    client: &Client,
    namespace: &str,
    name: &str,
) -> anyhow::Result<TalosAccessRequest> {
    let requests = Api::namespaced(client.clone(), namespace);
    let found = bounded("reading the request", requests.get_opt(name)).await?;
    found.with_context(|| not_found("TalosAccessRequest", name, namespace))
}

/// Creates a request with a new private key, and saves the key in a file.
pub async fn create(
    client: &Client,
    cluster: &TalosCluster,
    role: TalosRole,
    validity: Duration,
    reason: &str,
) -> anyhow::Result<TalosAccessRequest> {
    let key = PrivateKey::for_talos()?;
    let spec = TalosAccessRequestSpec {
        cluster_ref: LocalReference {
            name: cluster.name_any(),
        },
        role,
        reason: reason.to_owned(),
        duration: format_duration(validity),
        csr: key.signing_request()?,
        approval: AccessApproval::Pending,
        inspect: None,
    };
    let name = random_name("access-");
    let mut request = TalosAccessRequest::new(&name, spec);
    request.metadata.namespace = cluster.namespace();
    let file = key_file(&name)?;
    write_private(&file, key.pem())
        .with_context(|| format!("saving the private key in {}", file.display()))?;
    let created = object::create(client, &request, false).await;
    // Only a refusal proves that the request does not exist. After any other error, the key may
    // still be needed.
    if created.as_ref().is_err_and(ActionError::is_refusal) {
        forget_key(&request);
    }
    Ok(created?)
}

fn key_file(request: &str) -> anyhow::Result<PathBuf> {
    Ok(talos_folder()?.join("ichor").join(format!("{request}.key")))
}

/// Reads the private key that [`create`] has saved for a request.
pub fn read_key(request: &TalosAccessRequest) -> anyhow::Result<PrivateKey> {
    let name = request.name_any();
    let file = key_file(&name)?;
    let read = || anyhow::Ok(PrivateKey::from_pem(&fs::read_to_string(&file)?)?);
    read().with_context(|| {
        format!(
            "the private key of {name} is only on the computer that created the request, until the talosconfig is written; reading {}",
            file.display()
        )
    })
}

/// Deletes the saved key of a request. Errors are ignored, because a leftover key gives no more
/// access than the talosconfig does.
pub fn forget_key(request: &TalosAccessRequest) {
    if let Ok(file) = key_file(&request.name_any()) {
        fs::remove_file(file).ok();
    }
}

/// Returns the talosconfig of a signed request.
pub fn talosconfig(request: &TalosAccessRequest, key: PrivateKey) -> anyhow::Result<ClientConfig> {
    let status = request.status.clone().unwrap_or_default();
    let certificate = status.certificate.unwrap_or_default();
    let summary = Summary::of(certificate.as_bytes()).context("the request has no certificate")?;
    ensure!(
        key.matches(&summary),
        "the certificate is for another key; create another request"
    );
    Ok(ClientConfig {
        cluster: request.spec.cluster_ref.name.clone(),
        server: Server::Talos(status.endpoints),
        ca: status.ca.context("the request has no CA")?,
        signed: Signed {
            certificate,
            not_after: summary.not_after,
        },
        key,
    })
}

/// Describes what a request asks for. With `warn`, a last row says that the certificate cannot be
/// revoked.
pub fn rows(request: &TalosAccessRequest, warn: bool) -> Vec<Row> {
    let spec = &request.spec;
    let allows = match spec.role {
        TalosRole::Reader => "read the machines, including the token with which a Node joins",
        TalosRole::Operator => "read, reboot and shut down machines, and take snapshots of etcd",
        TalosRole::Admin => "wipe machines, and read the keys of the cluster",
    };
    let mut rows = vec![
        row("requester", visible(requester(request))),
        row("cluster", visible(&spec.cluster_ref.name)),
        paragraph("role", &format!("{}: {allows}", spec.role.as_str())),
        row("duration", visible(&spec.duration)),
        paragraph("reason", &visible(spec.reason.trim())),
    ];
    let warning = "Talos cannot revoke the certificate before it expires";
    if warn {
        rows.push(paragraph("warning", warning));
    }
    rows
}

/// Fails if the decision comes too late. A request that has ended cannot be approved, and an
/// approved request cannot be denied.
pub fn ensure_decidable(
    request: &TalosAccessRequest,
    approval: AccessApproval,
) -> anyhow::Result<()> {
    let is_approval = approval == AccessApproval::Approved;
    if is_approval && let State::Ended(_, why) = state(request, clock::now()) {
        anyhow::bail!(why);
    }
    anyhow::ensure!(
        is_approval || request.spec.approval != AccessApproval::Approved,
        "the request is approved, and Talos cannot revoke a certificate. To see when it expires: {}",
        ichor_command(
            "access list -o wide",
            &request.namespace().unwrap_or_default()
        )
    );
    Ok(())
}

/// Approves or denies the request that the user has seen. With `dry_run`, admission checks the
/// decision, but nothing is stored.
pub async fn decide(
    client: &Client,
    request: &TalosAccessRequest,
    approval: AccessApproval,
    dry_run: bool,
) -> Result<(), ActionError> {
    // The rest of the spec is immutable, so the request cannot have changed since the user saw it.
    // But another request may have taken its name, and the UID makes the patch fail in that case.
    let patch = json!({"metadata": {"uid": request.uid()}, "spec": {"approval": approval}});
    let params = PatchParams {
        dry_run,
        ..patch_params()
    };
    let requests = siblings(client, request);
    let name = request.name_any();
    let patch = Patch::Merge(patch);
    bounded(
        "writing the decision",
        requests.patch(&name, &params, &patch),
    )
    .await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_written_in_hours_minutes_and_seconds() {
        for (seconds, want) in [(600, "10m"), (5401, "1h30m1s"), (604_800, "168h")] {
            assert_eq!(format_duration(Duration::from_secs(seconds)), want);
        }
    }
}
