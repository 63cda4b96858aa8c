//! Serves the admission webhook on every replica. This module manages the serving certificate, the `caBundle` in the webhook
//! configurations, and readiness. The process is only ready while the served certificate verifies against the stored `caBundle`
//! [stay-up-when-unready] [rotate-without-loss].

mod configurations;
mod metrics;
mod secret;
mod server;
mod trust;

pub use server::{Webhook, serve};

use crate::controller::WebhookArgs;
use crate::runtime::clock;
use configurations::{Configurations, Read};
use ichor_certs::serving::{BACKDATE, FilePair, Offer, ServedCertificate, Wanted};
use ichor_webhook::ClientAuthorities;
use jiff::SignedDuration;
use kube::Client;
use metrics::CertificateMetrics;
use prometheus_client::registry::Registry;
use secret::{SecretStore, Stored};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use trust::Trust;

/// Maximum time between two checks. Each check reads the wall clock, so it notices a clock that was set and a machine that was suspended. A
/// timer until the expiry of a certificate would miss both.
const MAX_PAUSE: Duration = Duration::from_secs(5);
/// Minimum time between two checks.
const MIN_PAUSE: Duration = Duration::from_millis(200);
/// Time between two checks while the process is not ready.
const PAUSE_UNREADY: Duration = Duration::from_secs(1);
/// Time limit for one check, so that a slow API server is reported. Two checks may hang before the last reading is too old for readiness.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of immediate retries after a conflict with another replica.
const TRIES: usize = 8;

/// The reason why the process is not ready; `Ok` if it is ready.
pub type Readiness = Result<(), String>;

/// Keeps the served certificate, the Secret and the webhook configurations consistent.
#[derive(Debug)]
pub struct Certificates {
    served: Arc<ServedCertificate>,
    source: Source,
    client_ca: Option<ClientCa>,
    configurations: Configurations,
    trust: Trust,
    pause: Duration,
    metrics: CertificateMetrics,
    ready: watch::Sender<Readiness>,
}

/// Source of the certificate and its key.
#[derive(Debug)]
enum Source {
    /// A certificate from Ichor's own CA.
    Own(Box<SecretStore>),
    /// Mounted files, which another program renews.
    Files { certificate: PathBuf, key: PathBuf },
}

#[derive(Debug)]
struct ClientCa {
    file: PathBuf,
    authorities: Arc<ClientAuthorities>,
}

impl Certificates {
    /// Creates the manager from the flags. The receiver gives the readiness of the process.
    ///
    /// # Errors
    /// If the flags contradict each other.
    pub fn new(
        client: &Client,
        args: &WebhookArgs,
        registry: &mut Registry,
    ) -> anyhow::Result<(Self, watch::Receiver<Readiness>)> {
        let wanted = Wanted {
            names: vec![format!("{}.{}.svc", args.webhook_service, args.namespace)],
            lifetimes: args.serving.lifetimes()?,
        };
        let metrics = CertificateMetrics::register(registry);
        let flags = &args.serving;
        let source = match flags.tls_cert_file.clone().zip(flags.tls_key_file.clone()) {
            Some((certificate, key)) => Source::Files { certificate, key },
            None => Source::Own(Box::new(SecretStore::new(
                client,
                &args.namespace,
                wanted.clone(),
                metrics.clone(),
            ))),
        };
        let client_ca = flags.client_ca_file.clone().map(|file| ClientCa {
            file,
            authorities: Arc::new(ClientAuthorities::named(flags.client_name.clone())),
        });
        let (ready, receiver) = watch::channel(Err("no certificate is served yet".to_owned()));
        let certificates = Self {
            served: Arc::new(ServedCertificate::new(wanted)),
            source,
            client_ca,
            configurations: Configurations::new(client),
            trust: Trust::new(flags.serving_propagation),
            pause: (flags.serving_propagation / 4).clamp(MIN_PAUSE, MAX_PAUSE),
            metrics,
            ready,
        };
        Ok((certificates, receiver))
    }

    /// Returns the served certificate.
    pub fn served(&self) -> Arc<ServedCertificate> {
        Arc::clone(&self.served)
    }

    /// Returns the CAs for client certificates; `None` if any client may connect.
    pub fn client_authorities(&self) -> Option<Arc<ClientAuthorities>> {
        let client_ca = self.client_ca.as_ref()?;
        Some(Arc::clone(&client_ca.authorities))
    }

    /// Checks the certificate regularly until `stop`. After that, the process is not ready. If the Secret is missing or invalid, or the API
    /// server does not answer, the process is not ready, but keeps running [stay-up-when-unready].
    ///
    /// # Errors
    /// Never.
    pub async fn keep(mut self, stop: CancellationToken) -> anyhow::Result<()> {
        let mut last_error = None;
        loop {
            let checked = tokio::time::timeout(TIMEOUT, self.check());
            let checked = tokio::select! {
                () = stop.cancelled() => break,
                checked = checked => checked.unwrap_or_else(|_| Err(anyhow::anyhow!("the API server does not respond"))),
            };
            let failed = checked.err().map(|error| format!("{error:#}"));
            if let Some(why) = &failed
                && last_error != failed
            {
                tracing::warn!(%why, "the serving certificate could not be checked or renewed");
            }
            let ready = self.report(failed.as_deref());
            last_error = failed;
            let pause = if ready && last_error.is_none() {
                self.pause
            } else {
                self.pause.min(PAUSE_UNREADY)
            };
            tokio::select! {
                () = stop.cancelled() => break,
                () = tokio::time::sleep(pause) => {}
            }
        }
        self.ready
            .send_modify(|known| *known = Err("the process is stopping".to_owned()));
        Ok(())
    }

    /// Updates readiness and metrics after a check. If the check failed, the last known configurations are used until they are too old.
    fn report(&self, failed: Option<&str>) -> bool {
        let now = clock::now();
        let backdated = match self.source {
            Source::Own(_) => BACKDATE,
            Source::Files { .. } => SignedDuration::ZERO,
        };
        let leaf = self.served.validity();
        self.metrics.valid("leaf", leaf, backdated);
        let known = self.trust.known(clock::monotonic());
        let signer = self.served.signer_validity(known.injected().bundle, now);
        self.metrics.valid("ca", signer, backdated);
        let state = self
            .trust
            .accepts(&self.served, now, clock::monotonic())
            .map_err(|why| match failed {
                Some(failed) => format!("{why}: {failed}"),
                None => why.to_owned(),
            });
        self.ready.send_if_modified(|known| {
            match (&*known, &state) {
                (Ok(()), Err(why)) => tracing::warn!(%why, "not ready"),
                (Err(_), Ok(())) => tracing::info!(
                    "ready: the served certificate verifies against the stored caBundle"
                ),
                _ => {}
            }
            let changed = *known != state;
            known.clone_from(&state);
            changed
        });
        state.is_ok()
    }

    async fn check(&mut self) -> anyhow::Result<()> {
        for _ in 0..TRIES {
            if self.synchronize().await? {
                return Ok(());
            }
        }
        anyhow::bail!("other clients keep changing the webhook configurations")
    }

    /// Makes the certificate, the Secret and the configurations consistent. Returns false if another replica changed the configurations
    /// first.
    async fn synchronize(&mut self) -> anyhow::Result<bool> {
        // The configurations are read before the Secret, so the bundle that is written to them is at least as new as the one they had. The
        // write fails if another replica changed them first.
        let read = self.configurations.read().await?;
        self.trust.update(&read, clock::monotonic());
        self.reload_client_ca()?;
        if let Source::Files { certificate, key } = &self.source {
            let pair = FilePair::read(certificate, key)?;
            self.offer(&pair.certificate, &pair.key)?;
            return Ok(true);
        }
        self.rotate(read).await
    }

    /// Carries out one step of the rotation of Ichor's own CA and certificate. Then it updates the bundle, then the served certificate.
    async fn rotate(&mut self, read: Read) -> anyhow::Result<bool> {
        let Source::Own(secret) = &self.source else {
            return Ok(true);
        };
        let known = self.trust.known(clock::monotonic());
        let Stored {
            secret: stored,
            not_renewed,
        } = secret.advance(known.injected()).await?;
        let Some(read) = self
            .configurations
            .inject(read, &stored.ca_bundle())
            .await?
        else {
            return Ok(false);
        };
        self.trust.update(&read, clock::monotonic());
        anyhow::ensure!(
            read.is_complete(),
            "the webhook configurations do not exist"
        );
        self.offer(
            stored.certificate_pem().as_bytes(),
            stored.key_pem().as_bytes(),
        )?;
        not_renewed.map_or(Ok(true), Err)
    }

    fn offer(&self, certificate: &[u8], key: &[u8]) -> anyhow::Result<()> {
        let known = self.trust.known(clock::monotonic());
        match self
            .served
            .offer(certificate, key, known.injected(), clock::now())
        {
            Ok(Offer::Served) => {
                self.metrics.reloaded("served");
                tracing::info!("serving a new certificate");
                Ok(())
            }
            Ok(Offer::Known | Offer::Waits) => Ok(()),
            Err(error) => {
                self.metrics.reloaded("refused");
                Err(error.into())
            }
        }
    }

    fn reload_client_ca(&self) -> anyhow::Result<()> {
        let Some(ClientCa { file, authorities }) = &self.client_ca else {
            return Ok(());
        };
        let text = std::fs::read(file)
            .map_err(|error| anyhow::anyhow!("{} cannot be read: {error}", file.display()))?;
        let changed = authorities
            .replace(ichor_certs::keys::certificates(&text))
            .map_err(|error| anyhow::anyhow!("{}: {error}", file.display()))?;
        if changed {
            tracing::info!("the CA for client certificates was reloaded");
        }
        Ok(())
    }
}
