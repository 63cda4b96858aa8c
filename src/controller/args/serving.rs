//! Flags for the serving certificate, the connections and the shutdown of the webhook.

use crate::runtime::duration;
use anyhow::Context as _;
use ichor_certs::serving::Lifetimes;
use jiff::SignedDuration;
use std::path::PathBuf;
use std::time::Duration;

/// Maximum of `--shutdown-delay`: connections still have to drain within the Pod's grace period.
const MAX_DELAY: Duration = Duration::from_secs(30);

/// Flags for the serving certificate, the connections and the shutdown of the webhook.
#[derive(Clone, Debug, clap::Args)]
pub struct ServingArgs {
    /// Certificate to serve instead of one from Ichor's own CA, for example from cert-manager; reloaded when it changes.
    #[arg(long, value_name = "FILE", requires = "tls_key_file")]
    pub tls_cert_file: Option<PathBuf>,
    /// Private key of --tls-cert-file.
    #[arg(long, value_name = "FILE", requires = "tls_cert_file")]
    pub tls_key_file: Option<PathBuf>,
    /// CA that signs the client certificates of the API servers; reloaded when it changes. Without it, any client may connect.
    #[arg(long, value_name = "FILE")]
    pub client_ca_file: Option<PathBuf>,
    /// Common name or DNS name that a client certificate must have, such as kube-apiserver; may be given several times. Without it, every
    /// certificate from --client-ca-file is accepted.
    #[arg(long, value_name = "NAME", requires = "client_ca_file")]
    pub client_name: Vec<String>,
    /// Lifetime of Ichor's own serving CA.
    #[arg(long, value_name = "DURATION", default_value = "365d", value_parser = duration::parse)]
    pub serving_ca_lifetime: Duration,
    /// Time before its expiry at which the serving CA is replaced.
    #[arg(long, value_name = "DURATION", default_value = "120d", value_parser = duration::parse)]
    pub serving_ca_renew_before: Duration,
    /// Lifetime of a serving certificate from Ichor's own CA.
    #[arg(long, value_name = "DURATION", default_value = "90d", value_parser = duration::parse)]
    pub serving_cert_lifetime: Duration,
    /// Time before its expiry at which the serving certificate is replaced.
    #[arg(long, value_name = "DURATION", default_value = "30d", value_parser = duration::parse)]
    pub serving_cert_renew_before: Duration,
    /// Time between the addition of a new CA to the webhook configurations and the use of its first certificate, so that every API server
    /// knows the CA.
    #[arg(long, value_name = "DURATION", default_value = "2m", value_parser = duration::parse)]
    pub serving_propagation: Duration,
    /// Maximum number of open connections to the webhook, but at most a quarter of the files that the process may open. When the maximum is reached, a new connection closes a connection of the client address that has the most. A client can make the webhook use 160 KiB for each connection, so a higher
    /// maximum than the default needs more memory than the 256 MiB of the chart.
    #[arg(long, value_name = "NUMBER", default_value_t = 1024, value_parser = clap::value_parser!(u16).range(1..))]
    pub max_connections: u16,
    /// Time for which the webhook still serves after SIGTERM while the process reports that it is not ready, so that API servers switch to
    /// other replicas; at most 30s.
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = duration::parse)]
    pub shutdown_delay: Duration,
}

impl ServingArgs {
    /// Returns the lifetimes if a rotation works with them.
    ///
    /// # Errors
    /// If it does not, or if --shutdown-delay is too long.
    pub(crate) fn lifetimes(&self) -> anyhow::Result<Lifetimes> {
        anyhow::ensure!(
            self.shutdown_delay <= MAX_DELAY,
            "--shutdown-delay must be at most 30s"
        );
        let lifetimes = Lifetimes {
            authority: SignedDuration::try_from(self.serving_ca_lifetime)?,
            authority_renew_before: SignedDuration::try_from(self.serving_ca_renew_before)?,
            leaf: SignedDuration::try_from(self.serving_cert_lifetime)?,
            leaf_renew_before: SignedDuration::try_from(self.serving_cert_renew_before)?,
            propagation: SignedDuration::try_from(self.serving_propagation)?,
        };
        lifetimes
            .check()
            .context("the --serving-… flags contradict each other")?;
        Ok(lifetimes)
    }
}
