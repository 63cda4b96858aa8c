//! Connects to the API server like kubectl, with the kubeconfig of the user. So the RBAC and the audit log of Kubernetes apply to
//! everything a command does.

use super::warnings::Warnings;
use crate::runtime::{api_server, clock, names};
use anyhow::Context as _;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use http::HeaderValue;
use http::header::USER_AGENT;
use ichor_core::overview::minute;
use ichor_talos::Dialer;
use jiff::Timestamp;
use kube::{Client, Config};
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::Arc;
use tower::util::MapResponseLayer;

/// User agent in the audit log.
const PROGRAM: &str = concat!("ichor/", env!("CARGO_PKG_VERSION"));

/// Flags of all commands that use the API server.
#[derive(Clone, Debug, Default, clap::Args)]
#[command(next_help_heading = "Connection")]
pub struct ConnectArgs {
    /// Namespace of Ichor, its requests and its clusters; the namespace of the kubeconfig is not used.
    #[arg(
        short,
        long,
        env = "ICHOR_NAMESPACE",
        value_name = "NAMESPACE",
        default_value = "ichor-system",
        value_parser = names::namespace
    )]
    pub namespace: String,
    /// Kubeconfig file to use [default: $KUBECONFIG, then ~/.kube/config].
    #[arg(long, value_name = "FILE")]
    pub kubeconfig: Option<PathBuf>,
    /// User to impersonate.
    #[arg(long = "as", value_name = "USER")]
    pub as_user: Option<String>,
    /// Group to impersonate; may be given several times.
    #[arg(long, value_name = "GROUP", requires = "as_user")]
    pub as_group: Vec<String>,
    /// UID to impersonate.
    #[arg(long, value_name = "UID", requires = "as_user")]
    pub as_uid: Option<String>,
}

/// Flags of commands that use no other context than that of the kubeconfig.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct KubeArgs {
    /// Context of the kubeconfig to use.
    #[arg(
        long,
        visible_alias = "kube-context",
        value_name = "CONTEXT",
        help_heading = "Connection"
    )]
    context: Option<String>,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Returns the dialer for machines. Any address is allowed, because the user dials from their own computer, with their own rights.
pub fn dialer() -> Dialer {
    crate::actions::machine::live::dialer(true)
}

impl KubeArgs {
    /// The namespace of Ichor.
    pub fn namespace(&self) -> &str {
        &self.connect.namespace
    }

    /// The file in `--kubeconfig`.
    pub fn kubeconfig(&self) -> Option<&std::path::Path> {
        self.connect.kubeconfig.as_deref()
    }

    /// Creates a client that prints nothing. Without `credentials`, it has only the address and the CA of the API server.
    pub(crate) async fn silent_client(&self, credentials: bool) -> anyhow::Result<Client> {
        let mut config = self.connect.impersonating(self.context.as_deref()).await?;
        if !credentials {
            config.auth_info = kube::config::AuthInfo::default();
        }
        let builder = api_server::builder(config).context("the kubeconfig cannot be used")?;
        Ok(builder.build())
    }

    /// Creates a client that prints the warnings of admission.
    pub async fn client(&self) -> anyhow::Result<Client> {
        self.connect.warning_client(self.context.as_deref()).await
    }
}

impl ConnectArgs {
    /// Creates a client for the named context, or for the current one.
    pub async fn client(&self, context: Option<&str>) -> anyhow::Result<Client> {
        let config = self.impersonating(context).await?;
        let builder = api_server::builder(config).context("the kubeconfig cannot be used")?;
        Ok(builder.build())
    }

    /// Creates a client that prints the warnings of admission, like kubectl.
    pub(crate) async fn warning_client(&self, context: Option<&str>) -> anyhow::Result<Client> {
        let config = self.impersonating(context).await?;
        if let Some(end) = certificate_end(&config).filter(|end| *end < clock::now()) {
            let text = "For a new one, run ichor talosconfig --objects FOLDER --file talosconfig, and then talosctl --talosconfig talosconfig --nodes ADDRESS kubeconfig";
            writeln!(
                std::io::stderr(),
                "Warning: the certificate of the kubeconfig expired on {}. {text}",
                minute(end)
            )
            .ok();
        }
        let builder = api_server::builder(config).context("the kubeconfig cannot be used")?;
        let warnings = Arc::new(Warnings::default());
        let layer = MapResponseLayer::new(move |response| warnings.print(response));
        Ok(builder.with_layer(&layer).build())
    }

    async fn impersonating(&self, context: Option<&str>) -> anyhow::Result<Config> {
        let mut config = api_server::config(self.kubeconfig.as_deref(), context).await?;
        // If a request to create an object were sent twice, the answer could be "already exists", as if nothing had been created.
        config.default_retry = false;
        let program = HeaderValue::from_static(PROGRAM);
        config.headers.push((USER_AGENT, program));
        config.default_namespace.clone_from(&self.namespace);
        if let Some(user) = &self.as_user {
            config.auth_info.impersonate = Some(user.clone());
            config.auth_info.impersonate_uid.clone_from(&self.as_uid);
            config.auth_info.impersonate_groups =
                (!self.as_group.is_empty()).then(|| self.as_group.clone());
        }
        Ok(config)
    }
}

/// Returns when the client certificate of a kubeconfig expires. The API server then only says "Unauthorized".
fn certificate_end(config: &Config) -> Option<Timestamp> {
    let text = match &config.auth_info.client_certificate_data {
        Some(data) => BASE64_STANDARD.decode(data).ok()?,
        None => std::fs::read(config.auth_info.client_certificate.as_ref()?).ok()?,
    };
    let (_, block) = x509_parser::pem::parse_x509_pem(&text).ok()?;
    Timestamp::from_second(block.parse_x509().ok()?.validity().not_after.timestamp()).ok()
}

#[cfg(test)]
#[path = "connect_tests.rs"]
mod tests;
