//! Gets the credentials of a client from a plugin, an OIDC issuer or a token file, and renews them like kubectl: when they expire, and when the API server
//! rejects them. The client library would run a plugin three times, keep its certificate forever, and send the line break of a token file.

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
const REREAD: SignedDuration = SignedDuration::from_mins(1);

/// The start of an error about an OIDC token.
pub(super) const NOT_RENEWED: &str = "the OIDC token of the kubeconfig could not be renewed";

/// Starts to build a client. A plugin runs now and not during the first request, because a login may take longer than a request may.
pub fn builder(config: Config) -> kube::Result<ClientBuilder<Service>> {
    builder_with(config, Connections::Patient)
}

/// Does the same with other connections.
pub fn builder_with(
    mut config: Config,
    connections: Connections,
) -> kube::Result<ClientBuilder<Service>> {
    // Only the service account of a Pod has this file. The client library renews its token.
    let is_kubeconfig = config.root_cert_file.is_none();
    let Some(source) = is_kubeconfig
        .then(|| Source::take(&mut config.auth_info))
        .flatten()
    else {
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

/// A client that is replaced together with its credentials, because a certificate belongs to its connections.
struct Session {
    source: Source,
    connections: Connections,
    config: Config,
    client: Mutex<Arc<Client>>,
}

impl Session {
    async fn send(
        self: Arc<Self>,
        request: Request<Body>,
    ) -> Result<Response<Box<DynBody>>, BoxError> {
        let (head, body) = request.into_parts();
        let again = body
            .try_clone()
            .map(|it| Request::from_parts(head.clone(), it));
        let client = Arc::clone(&self).client(None).await?;
        let mut response = client.send(Request::from_parts(head, body)).await?;
        // The API server has not processed a request that it did not authenticate.
        if let Some(again) = again.filter(|_| response.status() == StatusCode::UNAUTHORIZED) {
            response = self.client(Some(client)).await?.send(again).await?;
        }
        Ok(response.map(|body| Box::new(body.map_err(BoxError::from)) as Box<DynBody>))
    }

    /// Returns a client whose credentials are neither expired nor those of `rejected`. A login continues if its request is cancelled.
    async fn client(
        self: Arc<Self>,
        rejected: Option<Arc<Client>>,
    ) -> Result<Arc<Client>, BoxError> {
        let current = tokio::task::spawn_blocking(move || {
            let mut client = self.client.lock().unwrap_or_else(PoisonError::into_inner);
            let is_expired = client.valid_until().is_some_and(|end| end <= clock::now());
            if is_expired || rejected.is_some_and(|it| Arc::ptr_eq(&it, &client)) {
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

enum Source {
    Plugin(Box<ExecConfig>),
    Oidc(Value),
    TokenFile(PathBuf),
}

/// The status of an ExecCredential.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Credentials {
    token: Option<String>,
    client_certificate_data: Option<String>,
    client_key_data: Option<String>,
    expiration_timestamp: Option<Timestamp>,
}

impl Source {
    /// Removes the source from a user. As in kubectl, a token file comes before a token, and a plugin after everything else.
    fn take(user: &mut AuthInfo) -> Option<Self> {
        if let Some(provider) = user.auth_provider.take_if(|it| it.name == "oidc") {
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
        let has_other = user.token.is_some() || others.iter().any(|it| it.is_some());
        plugin
            .filter(|_| !has_other)
            .map(Box::new)
            .map(Self::Plugin)
    }

    fn log_in(&self, config: &Config, connections: Connections) -> kube::Result<Client> {
        let credentials = self.credentials().map_err(kube::Error::Auth)?;
        let given = |text: Option<String>| text.filter(|text| !text.is_empty());
        let mut config = config.clone();
        let user = &mut config.auth_info;
        if let Some(token) = given(credentials.token) {
            // The client library panics otherwise.
            let header = HeaderValue::from_str(&token).map_err(AuthError::InvalidBearerToken);
            header.map_err(kube::Error::Auth)?;
            user.token = Some(token.into());
        }
        if let Some((certificate, key)) =
            given(credentials.client_certificate_data).zip(credentials.client_key_data)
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
            Self::Plugin(plugin) => run(plugin),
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
                    expiration_timestamp: Some(clock::now() + REREAD),
                    ..Credentials::default()
                })
            }
        }
    }
}

/// Runs a plugin. The errors contain none of its standard output, which may be a token [never-show-secrets].
fn run(plugin: &ExecConfig) -> Result<Credentials, AuthError> {
    #[derive(Deserialize)]
    struct ExecCredential {
        status: Credentials,
    }
    let program = plugin.command.as_ref().ok_or(AuthError::MissingCommand)?;
    // A pipe belongs to the command: it may contain a file or an answer.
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
    let variables = plugin.env.iter().flatten();
    let mut out =
        Command::new(program)
            .args(plugin.args.iter().flatten())
            .envs(variables.filter_map(|it| {
                Some((it.get("name")?, it.get("value").map_or("", String::as_str)))
            }))
            .env("KUBERNETES_EXEC_INFO", info.to_string())
            .stdin(if interactive {
                Stdio::inherit()
            } else {
                Stdio::null()
            })
            .stderr(Stdio::inherit())
            .output()
            .map_err(AuthError::AuthExecStart)?;
    let printed = std::mem::take(&mut out.stdout);
    if !out.status.success() {
        let (cmd, out) = (program.clone(), Box::new(out));
        return Err(AuthError::AuthExecRun { cmd, out });
    }
    let parsed: Option<ExecCredential> = serde_saphyr::from_slice(&printed).ok();
    let status = parsed.map(|it| it.status);
    let status = status.filter(|it| it.token.is_some() || it.client_key_data.is_some());
    status.ok_or(AuthError::ExecPluginFailed)
}
