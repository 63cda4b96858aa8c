//! Renews the token of `auth-provider: oidc`, and stores it in the kubeconfig like kubectl. The client library keeps a new refresh token
//! only in memory, which ends the user's login if the issuer accepts each of them once.

use super::kubeconfig::Kubeconfigs;
use super::proxy;
use crate::runtime::{clock, file};
use anyhow::{Context as _, anyhow, ensure};
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{Request, Uri};
use k8s_openapi::jiff::Timestamp;
use kube::{Client, Config};
use serde_json::{Value, json};
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// Time limit for the requests to the issuer.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Returns a valid token and its expiry. The errors contain nothing that the issuer sent [never-show-secrets].
pub(super) fn token(settings: &Value) -> anyhow::Result<(String, Option<Timestamp>)> {
    static RENEWAL: Mutex<()> = Mutex::new(());
    let _only = RENEWAL.lock().unwrap_or_else(PoisonError::into_inner);
    // Another client or program may have renewed the tokens.
    let origin = settings["origin-file"].as_str().map(Path::new);
    let stored = origin.and_then(|file| Kubeconfigs::read(&[file.to_owned()]).ok());
    let stored = stored.and_then(|it| it.entry("user", text(settings, "origin-user")));
    let settings = stored
        .as_ref()
        .map_or(settings, |user| &user["auth-provider"]["config"]);
    let old = text(settings, "id-token");
    if !old.is_empty() && expiry(old).is_none_or(|end| end > clock::now()) {
        return Ok((old.to_owned(), expiry(old)));
    }
    // The caller may be on the only thread of its runtime.
    let renew = || -> anyhow::Result<Value> {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let renewed = async { tokio::time::timeout(TIMEOUT, renew(settings)).await };
        runtime.enable_all().build()?.block_on(renewed)?
    };
    let renewed = std::thread::scope(|scope| scope.spawn(renew).join());
    let renewed = renewed.map_err(|_| anyhow!("its thread ended"))??;
    let new = renewed["id_token"]
        .as_str()
        .context("the issuer sent no ID token")?;
    let refresh = text(settings, "refresh-token");
    let rotated = renewed["refresh_token"]
        .as_str()
        .filter(|it| !it.is_empty() && *it != refresh);
    let replacements = [(old, new), (refresh, rotated.unwrap_or(refresh))];
    if let Some(Err(cause)) = origin.map(|file| store(file, &replacements)) {
        ensure!(
            rotated.is_none(),
            "its new refresh token cannot be stored: {cause}"
        );
    }
    Ok((new.to_owned(), expiry(new)))
}

fn text<'a>(settings: &'a Value, field: &str) -> &'a str {
    settings[field].as_str().unwrap_or_default()
}

fn expiry(token: &str) -> Option<Timestamp> {
    let claims = BASE64_URL_SAFE_NO_PAD
        .decode(token.split('.').nth(1)?)
        .ok()?;
    let claims: Value = serde_json::from_slice(&claims).ok()?;
    let end = Duration::try_from_secs_f64(claims["exp"].as_f64()?).ok()?;
    Timestamp::UNIX_EPOCH.checked_add(end).ok()
}

/// Sends the refresh token to the issuer. Some issuers expect the client's secret in a header, and others in the form (RFC 6749, 2.3.1).
async fn renew(settings: &Value) -> anyhow::Result<Value> {
    let [issuer, id, secret, refresh] = [
        "idp-issuer-url",
        "client-id",
        "client-secret",
        "refresh-token",
    ]
    .map(|it| text(settings, it));
    ensure!(!refresh.is_empty(), "there is no refresh token");
    let discovery = format!(
        "{}/.well-known/openid-configuration",
        issuer.trim_end_matches('/')
    );
    let metadata = send(settings, Request::get(discovery).body(Vec::new())?).await?;
    let post = |client: &[(&str, &str)]| {
        let mut form = form_urlencoded::Serializer::new(String::new());
        form.extend_pairs([("grant_type", "refresh_token"), ("refresh_token", refresh)]);
        form.extend_pairs(client.iter().filter(|(_, value)| !value.is_empty()));
        let request = Request::post(text(&metadata, "token_endpoint"));
        request
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(form.finish().into_bytes())
    };
    let escaped =
        [id, secret].map(|it| form_urlencoded::byte_serialize(it.as_bytes()).collect::<String>());
    let basic = format!("Basic {}", BASE64_STANDARD.encode(escaped.join(":")));
    let mut request = post(&[])?;
    request.headers_mut().insert(AUTHORIZATION, basic.parse()?);
    match send(settings, request).await {
        Err(_) => {
            send(
                settings,
                post(&[("client_id", id), ("client_secret", secret)])?,
            )
            .await
        }
        renewed => renewed,
    }
}

async fn send(settings: &Value, mut request: Request<Vec<u8>>) -> anyhow::Result<Value> {
    let url = request.uri().clone();
    let host = url
        .authority()
        .filter(|_| url.scheme_str() == Some("https"));
    let host = host.context("the issuer has no URL with https")?;
    let cluster = json!({
        "server": format!("https://{host}"),
        "certificate-authority": settings["idp-certificate-authority"],
        "certificate-authority-data": settings["idp-certificate-authority-data"],
    });
    let kubeconfig: kube::config::Kubeconfig = serde_json::from_value(json!({
        "current-context": "issuer", "contexts": [{"name": "issuer", "context": {"cluster": "issuer"}}],
        "clusters": [{"name": "issuer", "cluster": cluster}],
    }))?;
    let mut config = Config::try_from(kubeconfig)?;
    let chosen = proxy::choose(None, &url, |name| std::env::var(name).ok());
    config.proxy_url = chosen.map(|it| it.parse()).transpose()?;
    config.default_retry = false;
    *request.uri_mut() = url
        .path_and_query()
        .cloned()
        .map_or_else(Uri::default, Uri::from);
    let client = Client::try_from(config).map_err(super::explain_client)?;
    let response = client.send(request.map(Into::into)).await?;
    ensure!(
        response.status().is_success(),
        "the issuer responded {}",
        response.status()
    );
    let body = response.into_body().collect_bytes().await?;
    serde_json::from_slice(&body)
        .ok()
        .context("the issuer did not respond with JSON")
}

/// Replaces values in a kubeconfig. Its comments stay.
fn store(path: &Path, replacements: &[(&str, &str)]) -> std::io::Result<()> {
    let is_end = |it: char| it.is_whitespace() || "\"',}".contains(it);
    let mut text = String::new();
    for word in file::read(path)?.split_inclusive(is_end) {
        let value = word.trim_end_matches(is_end);
        let found = replacements
            .iter()
            .find(|(old, _)| *old == value && !old.is_empty());
        text.push_str(found.map_or(value, |(_, new)| *new));
        text.push_str(&word[value.len()..]);
    }
    std::fs::write(path, text)
}
