//! Acquires, renews and releases a Lease through the API server.
//!
//! Every write includes the resourceVersion that was read, so only one of two processes succeeds. A leader that cannot renew its lease ends
//! its process before the lease expires (fail-stop) [fenced-by-lease].

use crate::runtime::clock;
use crate::runtime::fence::Fence;
use crate::runtime::lease::{self, Decision, Observed, Settings};
use k8s_openapi::api::coordination::v1::Lease;
use kube::Api;
use kube::api::PostParams;
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// The result of an attempt to acquire or renew the lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Attempt {
    /// This process holds the lease, and the fence is open.
    Held,
    /// Another process or request holds the lease.
    HeldBy(String),
    /// Another process changed the lease at the same time: try again.
    Raced,
}

/// Acquires and holds one Lease.
#[derive(Debug)]
pub struct Holder {
    api: Api<Lease>,
    name: String,
    identity: String,
    settings: Settings,
    observed: Option<Observed>,
    /// The Lease as last written by this process, so that a renewal does not have to read it again.
    written: Option<Lease>,
    /// The Lease as last read or written, and whether it has gone back to an earlier state.
    latest: Option<Lease>,
    has_gone_back: bool,
    fence: Fence,
    /// The annotation for the time at which the first holder has written the Lease.
    first_write: Option<&'static str>,
}

impl Holder {
    /// Creates a holder for the Lease `name`. `identity` is the name of the process or request that holds it.
    pub fn new(api: Api<Lease>, name: String, identity: String, settings: Settings) -> Self {
        Self {
            api,
            name,
            identity,
            settings,
            observed: None,
            written: None,
            latest: None,
            has_gone_back: false,
            fence: Fence::new(),
            first_write: None,
        }
    }

    /// Continues with the observation of another holder in this process. The lease expires when it has not changed since then for its whole
    /// duration.
    #[must_use]
    pub fn with_observed(mut self, observed: Option<Observed>) -> Self {
        self.observed = observed;
        self
    }

    /// Adds an annotation with the current time to a Lease that lacks it. Later holders keep it. The holder also notes its version.
    #[must_use]
    pub fn noting_first_write(mut self, annotation: &'static str) -> Self {
        self.first_write = Some(annotation);
        self
    }

    /// Returns the fence, which has the time until which this holder may act.
    pub fn fence(&self) -> Fence {
        self.fence.clone()
    }

    /// Tries once to acquire or renew the lease.
    ///
    /// # Errors
    /// If the API server does not answer or rejects the request. The fence then keeps its deadline.
    pub async fn attempt(&mut self) -> Result<Attempt, kube::Error> {
        if let Some(mine) = self.written.take()
            && self.write(Some(mine)).await? == Attempt::Held
        {
            return Ok(Attempt::Held);
        }
        let seen = self.api.get_opt(&self.name).await?;
        if let Some((before, seen)) = self.latest.as_ref().zip(seen.as_ref()) {
            self.has_gone_back |= lease::has_gone_back(before, seen, &self.identity);
        }
        self.latest.clone_from(&seen);
        let now = clock::monotonic();
        let before = self.observed.take();
        self.observed = seen
            .as_ref()
            .map(|lease| lease::observe(before, lease, now));
        match lease::evaluate(seen.as_ref(), &self.identity, self.observed.as_ref(), now) {
            Decision::Wait { holder } => {
                self.fence.close();
                Ok(Attempt::HeldBy(holder))
            }
            Decision::Create | Decision::Take | Decision::Renew => self.write(seen).await,
        }
    }

    /// Writes the lease with this process as the holder, but only if it is still as in `seen`.
    async fn write(&mut self, seen: Option<Lease>) -> Result<Attempt, kube::Error> {
        let sent = clock::monotonic();
        let spec = lease::held(seen.as_ref(), &self.identity, &self.settings, clock::now());
        let exists = seen.is_some();
        let mut lease = seen.unwrap_or_default();
        lease.spec = Some(spec);
        if let Some(annotation) = self.first_write {
            let annotations = lease.metadata.annotations.get_or_insert_default();
            annotations
                .entry(annotation.to_owned())
                .or_insert_with(|| clock::now().to_string());
            annotations.insert(
                lease::VERSION_ANNOTATION.to_owned(),
                format!("{} {}", env!("CARGO_PKG_VERSION"), self.identity),
            );
        }
        let written = if exists {
            self.api
                .replace(&self.name, &PostParams::default(), &lease)
                .await
        } else {
            lease.metadata.name = Some(self.name.clone());
            self.api.create(&PostParams::default(), &lease).await
        };
        match written {
            Ok(written) => {
                self.latest = Some(written.clone());
                self.written = Some(written);
                self.fence.extend(sent, self.settings.renew_deadline);
                Ok(Attempt::Held)
            }
            // Another process created, changed or deleted the lease at the same time.
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(Attempt::Raced),
            Err(error) => Err(error),
        }
    }

    /// Releases the lease if this process holds it, so that the next holder does not have to wait.
    ///
    /// # Errors
    /// If the API server does not answer, or the lease was changed at the same time, possibly by a late renewal. The lease then expires,
    /// unless the caller tries again.
    pub async fn release(&mut self) -> Result<(), kube::Error> {
        self.fence.close();
        self.written = None;
        let Some(mut lease) = self.api.get_opt(&self.name).await? else {
            return Ok(());
        };
        if lease::holder(&lease) != Some(self.identity.as_str()) {
            return Ok(());
        }
        lease.spec = Some(lease::released(&lease, clock::now()));
        match self
            .api
            .replace(&self.name, &PostParams::default(), &lease)
            .await
        {
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
            other => other.map(|_| ()),
        }
    }

    /// Waits until this process holds the lease, reports that through `leading`, and renews the lease until `stop`. Then it releases the
    /// lease.
    ///
    /// # Errors
    /// If the lease is lost, or etcd was restored. The process has to end.
    pub async fn lead(
        mut self,
        leading: watch::Sender<bool>,
        stop: CancellationToken,
    ) -> anyhow::Result<()> {
        let mut held = false;
        loop {
            let attempt = tokio::time::timeout(self.attempt_timeout(held), self.attempt());
            let outcome = tokio::select! {
                () = stop.cancelled() => break,
                outcome = attempt => outcome,
            };
            if self.has_gone_back {
                // A failure only makes the next process wait until the lease expires.
                let _released = tokio::time::timeout(self.settings.retry, self.release()).await;
                anyhow::bail!(
                    "lease {} is in an earlier state, so etcd was restored. The next process starts all watches again",
                    self.name
                );
            }
            if !held || !matches!(outcome, Ok(Ok(_))) {
                self.fence.note_interruption();
            }
            // A request that hung has used up the pause, and the next one has another connection.
            let pause = if outcome.is_err() {
                Duration::ZERO
            } else {
                self.settings.retry
            };
            match outcome {
                Ok(Ok(Attempt::Held)) => {
                    if !held {
                        tracing::info!(lease = %self.name, identity = %self.identity, "leading");
                        held = true;
                        leading.send_replace(true);
                    }
                }
                Ok(Ok(Attempt::HeldBy(holder))) if held => {
                    anyhow::bail!("lease {} was taken by {holder}", self.name)
                }
                Ok(Ok(Attempt::HeldBy(_) | Attempt::Raced)) => {}
                Ok(Err(error)) => {
                    tracing::warn!(lease = %self.name, %error, "the lease could not be written");
                }
                Err(_) => {
                    tracing::warn!(lease = %self.name, "the API server did not answer in time");
                }
            }
            if held && self.fence.deadline().is_err() {
                anyhow::bail!("lease {} could not be renewed in time", self.name);
            }
            tokio::select! {
                () = stop.cancelled() => break,
                () = tokio::time::sleep(pause) => {}
            }
        }
        leading.send_replace(false);
        if held {
            let released = tokio::time::timeout(self.settings.renew_deadline, self.release()).await;
            if !matches!(released, Ok(Ok(()))) {
                tracing::warn!(lease = %self.name, "the lease could not be released and will expire");
            }
        }
        Ok(())
    }

    /// Returns the time limit for one attempt. A leader has time for another attempt after a request that hangs, for example because its
    /// connection is dead.
    fn attempt_timeout(&self, held: bool) -> Duration {
        let deadline = self.settings.renew_deadline;
        if !held {
            return deadline;
        }
        let rest = self.fence.deadline().map_or(Duration::ZERO, |until| {
            until.saturating_duration_since(clock::monotonic())
        });
        rest.min(deadline / 3)
    }
}

/// Waits until this process leads. Returns `false` if it has to stop first.
///
/// # Errors
/// If the election has ended although the process goes on.
pub async fn wait_until_leading(
    mut leading: watch::Receiver<bool>,
    stop: &CancellationToken,
) -> anyhow::Result<bool> {
    tokio::select! {
        // The election ends soon after `stop`, which must not count as a failure.
        biased;
        () = stop.cancelled() => Ok(false),
        elected = leading.wait_for(|leading| *leading) => {
            elected?;
            Ok(true)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::test_api_server::TestApiServer;

    #[tokio::test]
    async fn the_end_of_the_election_fails_only_a_standby_that_does_not_stop() {
        let (_, ended) = watch::channel(false);
        let stop = CancellationToken::new();
        assert!(wait_until_leading(ended.clone(), &stop).await.is_err());
        stop.cancel();
        // A `select!` without an order would pick one of its two branches at random.
        for _ in 0..32 {
            let leads = wait_until_leading(ended.clone(), &stop).await;
            assert!(!leads.expect("an orderly end"));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_ends_when_etcd_is_restored_under_it() {
        for revision in ["1", "1000000"] {
            let server = TestApiServer::new(Duration::from_millis(10));
            let leases = Api::namespaced(server.client(), "ichor-system");
            let settings = Settings {
                duration: Duration::from_mins(11),
                renew_deadline: Duration::from_mins(10),
                retry: Duration::from_secs(2),
            };
            let holder = Holder::new(leases, "leader".to_owned(), "one".to_owned(), settings);
            let work = tokio::spawn(holder.lead(watch::channel(false).0, CancellationToken::new()));
            tokio::time::sleep(Duration::from_mins(1)).await;
            server.change_lease("leader", |lease| {
                lease["metadata"]["resourceVersion"] = revision.into();
                lease["spec"]["renewTime"] = "2020-01-01T00:00:00.000000Z".into();
            });
            let ended = tokio::time::timeout(Duration::from_mins(1), work).await;
            let error = ended
                .expect("an end")
                .expect("no panic")
                .expect_err("an error");
            assert!(error.to_string().contains("etcd was restored"), "{error}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn one_request_that_hangs_does_not_end_the_leader() {
        let server = TestApiServer::new(Duration::from_millis(10));
        let leases = Api::namespaced(server.client(), "ichor-system");
        let settings = Settings {
            duration: Duration::from_secs(15),
            renew_deadline: Duration::from_secs(10),
            retry: Duration::from_secs(2),
        };
        let holder = Holder::new(leases, "leader".to_owned(), "one".to_owned(), settings);
        let (leading, mut led) = watch::channel(false);
        let stop = CancellationToken::new();
        let work = tokio::spawn(holder.lead(leading, stop.clone()));
        led.wait_for(|leading| *leading).await.expect("leading");
        server.hang(1);
        tokio::time::sleep(Duration::from_mins(1)).await;
        assert!(!work.is_finished(), "the leader ended");
        stop.cancel();
        work.await.expect("no panic").expect("an orderly end");
    }
}
