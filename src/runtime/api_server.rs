//! Connects to the API server of a kubeconfig like kubectl. Only this connection may use a proxy. Machines are dialled directly, and so is
//! the API server of a Pod with a service account, because it is in the same cluster.

mod connection;
mod kubeconfig;
mod login;
mod oidc;
mod proxy;
mod repeat;
mod roots;
mod warnings;

pub(crate) use connection::{Connections, probe};
pub use login::builder;
pub(crate) use login::builder_with;
pub(crate) use repeat::repeating;
pub(crate) use roots::Roots;
pub(crate) use warnings::warnings;

use anyhow::anyhow;
use http::Uri;
use kube::Config;
use kube::client::AuthError;
use kube::config::{KubeConfigOptions, Kubeconfig, KubeconfigError};
use kubeconfig::{CHOOSE, Kubeconfigs};
use std::fs::File;
use std::path::{Path, PathBuf};
use tower::BoxError;

/// Returns the client configuration for the named context, or for the current one. It is read from `file`, or else from the default
/// kubeconfig. If there is no kubeconfig, the service account of the Pod is used, as kubectl does.
///
/// # Errors
/// If there is no configuration, or it cannot be used. The text has no line of a kubeconfig, because a line may contain keys and tokens.
pub async fn config(file: Option<&Path>, context: Option<&str>) -> anyhow::Result<Config> {
    let mut files = file.map_or_else(listed_files, |file| vec![file.to_owned()]);
    if files.is_empty() {
        files.extend(std::env::home_dir().map(|home| home.join(".kube/config")));
        let in_pod = std::env::var_os("KUBERNETES_SERVICE_HOST").is_some();
        // The home folder of a container is often not readable.
        if in_pod && context.is_none() && !files.iter().any(|it| File::open(it).is_ok()) {
            return Config::incluster()
                .map_err(|pod| anyhow!("the service account of this Pod cannot be used: {pod}"));
        }
    }
    anyhow::ensure!(!files.is_empty(), "no kubeconfig was found. {CHOOSE}");
    let names: Vec<_> = files.iter().map(|it| it.display().to_string()).collect();
    let name = format!("the kubeconfig {}", names.join(":"));
    let selected = Kubeconfigs::read(&files)?.select(context);
    let selected = selected.map_err(|defect| anyhow!("{name} {defect}"))?;
    let config = with_proxy(selected).await;
    config.map_err(|error| explain(&error, &name))
}

/// The client library compares `NO_PROXY` with the address of the proxy and not of the API server, so the proxy is selected here.
pub(crate) async fn with_proxy(kubeconfig: Kubeconfig) -> Result<Config, KubeconfigError> {
    let cluster = kubeconfig.clusters.first();
    let own = cluster.and_then(|it| it.cluster.as_ref()?.proxy_url.clone());
    let options = KubeConfigOptions::default();
    let mut config = Config::from_custom_kubeconfig(kubeconfig, &options).await?;
    let chosen = proxy::choose(own, &config.cluster_url, |name| std::env::var(name).ok());
    let chosen = chosen.map(|url| url.parse()).transpose();
    config.proxy_url = chosen.map_err(KubeconfigError::ParseProxyUrl)?;
    Ok(config)
}

/// Returns the files in `KUBECONFIG`.
pub(crate) fn listed_files() -> Vec<PathBuf> {
    let list = std::env::var_os("KUBECONFIG").unwrap_or_default();
    let files = std::env::split_paths(&list);
    files.filter(|it| !it.as_os_str().is_empty()).collect()
}

/// Describes a defect of a kubeconfig without any of its lines, which may contain keys and tokens.
fn explain(error: &KubeconfigError, kubeconfig: &str) -> anyhow::Error {
    match error {
        // The URL is not shown, because it may contain a password.
        KubeconfigError::ParseProxyUrl(cause) => {
            anyhow!(
                "the URL of the proxy is invalid: {cause}. It is set in HTTPS_PROXY or in the kubeconfig (proxy-url)"
            )
        }
        KubeconfigError::ParseNoProxy(_) => {
            anyhow!("NO_PROXY must be a comma-separated list of hosts, addresses and networks")
        }
        other => anyhow!("{kubeconfig} cannot be used: {other}"),
    }
}

/// Describes credentials that cannot be used. The output of a credentials plugin may contain a token, so it is never shown: only errors
/// that are known not to quote it are rendered in full.
pub(crate) fn describe_auth(error: &AuthError) -> String {
    match error {
        AuthError::AuthExecRun { out, .. } => format!(
            "the credentials plugin of the kubeconfig failed ({}). Run it separately to see the cause",
            out.status
        ),
        AuthError::AuthExecStart(cause) => {
            format!("the credentials plugin of the kubeconfig could not be started: {cause}")
        }
        AuthError::ReadTokenFile(cause, file) => {
            format!("the token file {} cannot be read: {cause}", file.display())
        }
        AuthError::AuthExec(text) if text.starts_with(login::NOT_RENEWED) => text.clone(),
        _ => "the kubeconfig or its credentials plugin gave no credentials that can be used. Run the plugin separately to see the cause"
            .to_owned(),
    }
}

/// Describes a proxy of an unsupported kind, without its URL, which may contain a password.
pub(crate) fn describe_proxy(url: &Uri) -> String {
    format!(
        "{} proxies are not supported; this one is set in HTTPS_PROXY or in the kubeconfig (proxy-url)",
        url.scheme_str().unwrap_or("these")
    )
}

/// Explains why a client cannot be created. The text may be logged.
pub(crate) fn explain_client(error: kube::Error) -> anyhow::Error {
    match error {
        kube::Error::Auth(auth) => anyhow!(describe_auth(&auth)),
        kube::Error::ProxyProtocolUnsupported { proxy_url } => anyhow!(describe_proxy(&proxy_url)),
        other => other.into(),
    }
}

/// Replaces an error that may quote the output of a credentials plugin with its description, so that the error can be logged.
pub(crate) fn without_credentials(error: BoxError) -> BoxError {
    match error.downcast::<AuthError>() {
        Ok(auth) => describe_auth(&auth).into(),
        Err(other) => other,
    }
}
