//! Tests an upgrade and certificate rotations under constant load [rotate-without-loss] [trust-before-serving].

use crate::admission::rules::fixtures;
use crate::conformance::release::{Release, flags_for_machines};
use crate::conformance::serving::{bundles, check_certificates, connect};
use anyhow::{Context, Result, ensure};
use ichor_certs::keys;
use ichor_crds::MachineReclaim;
use ichor_ground::control_plane::client;
use ichor_ground::controller::{FAST_ROTATION, NAMESPACE};
use ichor_ground::wait::within;
use kube::Api;
use kube::api::PostParams;
use serde_json::json;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::task::JoinSet;

/// Sends reclaim requests as dry runs to the API server, one after another.
struct RequestLoop {
    sent: Arc<AtomicUsize>,
    failed: Arc<Mutex<Vec<String>>>,
    _task: JoinSet<()>,
}

impl RequestLoop {
    async fn start(ichor: &Release<'_>) -> Result<Self> {
        let client = client(ichor.kubectl().kubeconfig()).await?;
        let api: Api<MachineReclaim> = Api::namespaced(client, NAMESPACE);
        let object: MachineReclaim = serde_json::from_value(fixtures::example("MachineReclaim"))?;
        let sent = Arc::<AtomicUsize>::default();
        let failed = Arc::<Mutex<Vec<String>>>::default();
        let (count, errors) = (Arc::clone(&sent), Arc::clone(&failed));
        let mut task = JoinSet::new();
        task.spawn(async move {
            let dry = PostParams {
                dry_run: true,
                ..PostParams::default()
            };
            loop {
                if let Err(error) = api.create(&dry, &object).await {
                    let mut errors = errors.lock().unwrap_or_else(PoisonError::into_inner);
                    errors.push(error.to_string());
                }
                count.fetch_add(1, Ordering::SeqCst);
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        });
        Ok(Self {
            sent,
            failed,
            _task: task,
        })
    }

    /// Fails if a request was not admitted.
    fn all_admitted(&self) -> Result<()> {
        let failed = self.failed.lock().unwrap_or_else(PoisonError::into_inner);
        let sent = self.sent.load(Ordering::SeqCst);
        ensure!(
            failed.is_empty() && sent > 10,
            "{} of {sent} requests were not admitted: {failed:?}",
            failed.len()
        );
        Ok(())
    }
}

/// Upgrades the release to three replicas with other flags. The caBundle does not change, and no request fails.
pub async fn upgrade(ichor: &mut Release<'_>) -> Result<()> {
    let requests = RequestLoop::start(ichor).await?;
    let quick = FAST_ROTATION.map(|(flag, value)| format!("{flag}={value}"));
    let mut flags: Vec<&str> = flags_for_machines(ichor.cluster);
    flags.extend(quick.iter().map(String::as_str));
    ichor
        .upgrade(&json!({"replicas": 3, "extraArgs": flags}))
        .await?;
    requests.all_admitted()?;
    check_certificates(ichor).await
}

/// Deletes the certificate, which creates a new CA. The flags then cause two more rotations. At each one, a client that trusts only the
/// stored caBundle accepts the new certificate.
pub async fn rotate(ichor: &Release<'_>) -> Result<()> {
    let reached = ichor.service_address().await?;
    let requests = RequestLoop::start(ichor).await?;
    let seen = RefCell::new((BTreeSet::new(), BTreeSet::new()));
    let secret = "secret/ichor-webhook-tls";
    ichor
        .kubectl()
        .run(&["delete", secret, "-n", NAMESPACE])
        .await?;
    let failed = within(Duration::from_mins(3), "three certificates", async || {
        let stored = bundles(ichor).await?;
        let bundle = stored.values().next().context("a bundle")?;
        // After a failed handshake, the test ends, because clients must not notice a rotation.
        let leaf = match connect(reached.address, bundle, false).await {
            Ok(leaf) => leaf,
            Err(error) => return Ok(Some(Some(error))),
        };
        let mut seen = seen.borrow_mut();
        seen.0.insert(leaf);
        seen.1.extend(keys::certificates(bundle));
        Ok((seen.0.len() >= 3).then_some(None))
    })
    .await?;
    if let Some(error) = failed {
        return Err(error.context("a handshake failed during a rotation"));
    }
    let cas = seen.into_inner().1.len();
    ensure!(cas > 2, "only {cas} CAs were seen");
    requests.all_admitted()?;
    check_certificates(ichor).await
}
