//! Gets a client's credentials from a credential plugin, an OIDC issuer or a token file. Like
//! kubectl, it renews them when they expire and when the API server rejects them.
//!
//! kube's own login is not used, because it runs a plugin three times, never renews the plugin's
//! certificate, and sends the trailing line break of a token file.

use super::connection::{Connections, Service};
use super::oidc;
use crate::runtime::{clock, file};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::BodyExt as _;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::client::{AuthError, Body, ClientBuilder, DynBody};
use kube::config::{AuthInfo, ExecConfig, ExecInteractiveMode};
use kube::{Client, Config};
use serde::Deserialize;
use serde_json::{Value, json};
use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use tower::BoxError;
use tower::util::BoxService;

/// A token file is read again after this time.
const TOKEN_FILE_MAX_AGE: SignedDuration = SignedDuration::from_mins(1);

/// The start of the error message for an OIDC token that could not be renewed.
pub(super) const NOT_RENEWED: &str = "the OIDC token of the kubeconfig could not be renewed";

/// Returns a builder for a client that connects like kubectl. A credential plugin runs now instead
/// of during the first request, because a login may take longer than a request's time limit.
pub fn builder(config: Config) -> kube::Result<ClientBuilder<Service>> {
    builder_with(config, Connections::Patient)
}

/// Like [`builder`], but with the given kind of connections.
pub fn builder_with(
    mut config: Config,
    connections: Connections,
) -> kube::Result<ClientBuilder<Service>> {
    // Only the in-cluster configuration of a Pod has `root_cert_file`. kube renews the token of a
    // service account by itself.
    if config.root_cert_file.is_some() {
        return connections.builder(config);
    }
    let Some(source) = Source::take(&mut config.auth_info) else {
        return connections.builder(config);
    };
    let namespace = config.default_namespace.clone();
    let session = Arc::new(Session {
        client: Mutex::new(Arc::new(source.log_in(&config, connections)?)),
        connections,
        source,
        config,
    });
    let service = tower::service_fn(move |request| Arc::clone(&session).send(request));
    Ok(ClientBuilder::new(BoxService::new(service), namespace))
}

/// Sends requests with credentials that can be renewed. A renewal replaces the whole client,
/// because open connections would keep using the old client certificate.
struct Session {
    source: Source,
    connections: Connections,
    config: Config,
    client: Mutex<Arc<Client>>,
}

impl Session {
    /// Sends a request. If the API server rejects the credentials, logs in again and retries once.
    async fn send(
        self: Arc<Self>,
        request: Request<Body>,
    ) -> Result<Response<Box<DynBody>>, BoxError> {
        let (head, body) = request.into_parts();
        let retry = body
            .try_clone()
            .map(|body| Request::from_parts(head.clone(), body));
        let client = Arc::clone(&self).client(None).await?;
        let mut response = client.send(Request::from_parts(head, body)).await?;
        // The retry is safe for writes too, because the API server does not process a request that
        // it could not authenticate.
        if let Some(retry) = retry
            && response.status() == StatusCode::UNAUTHORIZED
        {
            response = self.client(Some(client)).await?.send(retry).await?;
        }
        Ok(response.map(|body| Box::new(body.map_err(BoxError::from)) as Box<DynBody>))
    }

    /// Returns the current client. Logs in again first if its credentials have expired, or if it is
    /// the client that was `rejected`. The login runs on a blocking thread, and continues even if
    /// the request is cancelled.
    async fn client(
        self: Arc<Self>,
        rejected: Option<Arc<Client>>,
    ) -> Result<Arc<Client>, BoxError> {
        let current = tokio::task::spawn_blocking(move || {
            let mut client = self.client.lock().unwrap_or_else(PoisonError::into_inner);
            let is_expired = client.valid_until().is_some_and(|end| end <= clock::now());
            if is_expired || rejected.is_some_and(|rejected| Arc::ptr_eq(&rejected, &client)) {
                let renewed = self.source.log_in(&self.config, self.connections);
                *client = Arc::new(renewed.map_err(|error| match error {
                    kube::Error::Auth(auth) => BoxError::from(auth),
                    other => other.into(),
                })?);
            }
            Ok(Arc::clone(&client))
        });
        current.await?
    }
}

/// Where renewable credentials come from.
enum Source {
    Plugin(Box<ExecConfig>),
    Oidc(Value),
    TokenFile(PathBuf),
}

/// The result of a login, in the form of the `status` of an ExecCredential.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Credentials {
    token: Option<String>,
    client_certificate_data: Option<String>,
    client_key_data: Option<String>,
    expiration_timestamp: Option<Timestamp>,
}

impl Source {
    /// Takes the source of credentials out of a kubeconfig user, so that kube does not use it too.
    /// As in kubectl, a token file takes precedence over a token, and a plugin is used only if
    /// there are no other credentials.
    fn take(user: &mut AuthInfo) -> Option<Self> {
        if let Some(provider) = user
            .auth_provider
            .take_if(|provider| provider.name == "oidc")
        {
            return Some(Self::Oidc(json!(provider.config)));
        }
        let plugin = user.exec.take();
        let file = user.token_file.take().map(PathBuf::from);
        if let Some(file) = file.filter(|file| user.token.is_none() || file.exists()) {
            return Some(Self::TokenFile(file));
        }
        let others = [
            &user.username,
            &user.client_certificate,
            &user.client_certificate_data,
        ];
        let has_other =
            user.token.is_some() || others.iter().any(|credential| credential.is_some());
        if has_other {
            return None;
        }
        plugin.map(Box::new).map(Self::Plugin)
    }

    /// Gets new credentials, and builds a client that uses them.
    fn log_in(&self, config: &Config, connections: Connections) -> kube::Result<Client> {
        let credentials = self.credentials().map_err(kube::Error::Auth)?;
        let non_empty = |text: Option<String>| text.filter(|text| !text.is_empty());
        let mut config = config.clone();
        let user = &mut config.auth_info;
        if let Some(token) = non_empty(credentials.token) {
            // Check the token first, because kube panics if it is not a valid header value.
            let header = HeaderValue::from_str(&token).map_err(AuthError::InvalidBearerToken);
            header.map_err(kube::Error::Auth)?;
            user.token = Some(token.into());
        }
        if let Some((certificate, key)) =
            non_empty(credentials.client_certificate_data).zip(credentials.client_key_data)
        {
            user.client_certificate_data = Some(BASE64_STANDARD.encode(certificate));
            user.client_key_data = Some(BASE64_STANDARD.encode(key).into());
        }
        Ok(connections
            .builder(config)?
            .build()
            .with_valid_until(credentials.expiration_timestamp))
    }

    fn credentials(&self) -> Result<Credentials, AuthError> {
        match self {
            Self::Plugin(plugin) => run_plugin(plugin),
            Self::Oidc(settings) => {
                let failed =
                    |cause| AuthError::AuthExec(format!("{NOT_RENEWED}: {cause:#}. Log in again"));
                let (token, expiration_timestamp) = oidc::token(settings).map_err(failed)?;
                Ok(Credentials {
                    token: Some(token),
                    expiration_timestamp,
                    ..Credentials::default()
                })
            }
            Self::TokenFile(path) => {
                let token = file::read(path)
                    .map_err(|cause| AuthError::ReadTokenFile(cause, path.clone()))?;
                Ok(Credentials {
                    token: Some(token.trim().to_owned()),
                    expiration_timestamp: Some(clock::now() + TOKEN_FILE_MAX_AGE),
                    ..Credentials::default()
                })
            }
        }
    }
}

/// Runs a credential plugin. Errors never contain the plugin's standard output, which may be a
/// token [never-show-secrets].
fn run_plugin(plugin: &ExecConfig) -> Result<Credentials, AuthError> {
    #[derive(Deserialize)]
    struct ExecCredential {
        status: Credentials,
    }
    let program = plugin.command.as_ref().ok_or(AuthError::MissingCommand)?;
    // By default, the plugin gets standard input only if that is a terminal. Piped input is meant
    // for the `ichor` command, and may hold a file or the answer to a prompt.
    let interactive = match plugin.interactive_mode {
        Some(ExecInteractiveMode::Never) => false,
        Some(ExecInteractiveMode::Always) => true,
        _ => std::io::stdin().is_terminal(),
    };
    let mut spec = json!({"interactive": interactive});
    if let Some(cluster) = &plugin.cluster {
        spec["cluster"] = json!(cluster);
    }
    let info = json!({"apiVersion": plugin.api_version, "kind": "ExecCredential", "spec": spec});
    let variables = plugin.env.iter().flatten().filter_map(|variable| {
        let name = variable.get("name")?;
        let value = variable.get("value").map_or("", String::as_str);
        Some((name, value))
    });
    let stdin = if interactive {
        Stdio::inherit()
    } else {
        Stdio::null()
    };
    let mut output = Command::new(program)
        .args(plugin.args.iter().flatten())
        .envs(variables)
        .env("KUBERNETES_EXEC_INFO", info.to_string())
        .stdin(stdin)
        .stderr(Stdio::inherit())
        .output()
        .map_err(AuthError::AuthExecStart)?;
    let printed = std::mem::take(&mut output.stdout);
    if !output.status.success() {
        return Err(AuthError::AuthExecRun {
            cmd: program.clone(),
            out: Box::new(output),
        });
    }
    let parsed: Option<ExecCredential> = serde_saphyr::from_slice(&printed).ok();
    parsed
        .map(|credential| credential.status)
        .filter(|status| status.token.is_some() || status.client_key_data.is_some())
        .ok_or(AuthError::ExecPluginFailed)
}
