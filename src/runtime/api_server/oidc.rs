//! Renews the token of a kubeconfig user with `auth-provider: oidc`, and writes the new tokens back
//! to the kubeconfig as kubectl does.
//!
//! kube keeps a new refresh token only in memory. If the issuer accepts each refresh token only
//! once, that would log the user out.

use super::kubeconfig::Kubeconfigs;
use super::proxy;
use crate::runtime::{clock, file};
use anyhow::{Context as _, anyhow, bail, ensure};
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
const ISSUER_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns a valid ID token and its expiry, and renews the token if necessary. Errors contain
/// nothing that the issuer sent [never-show-secrets].
pub(super) fn token(settings: &Value) -> anyhow::Result<(String, Option<Timestamp>)> {
    static RENEWAL: Mutex<()> = Mutex::new(());
    let _one_at_a_time = RENEWAL.lock().unwrap_or_else(PoisonError::into_inner);
    // Read the kubeconfig again, because another client or program may have renewed the tokens.
    let origin = settings["origin-file"].as_str().map(Path::new);
    let stored = origin
        .and_then(|file| Kubeconfigs::read(&[file.to_owned()]).ok())
        .and_then(|kubeconfigs| kubeconfigs.entry("user", string_field(settings, "origin-user")));
    let settings = stored
        .as_ref()
        .map_or(settings, |user| &user["auth-provider"]["config"]);
    let old = string_field(settings, "id-token");
    if !old.is_empty() && expiry(old).is_none_or(|end| end > clock::now()) {
        return Ok((old.to_owned(), expiry(old)));
    }
    let renewed = renew_blocking(settings)?;
    let new = renewed["id_token"]
        .as_str()
        .context("the issuer sent no ID token")?;
    let refresh = string_field(settings, "refresh-token");
    let rotated = renewed["refresh_token"]
        .as_str()
        .filter(|token| !token.is_empty() && *token != refresh);
    let replacements = [(old, new), (refresh, rotated.unwrap_or(refresh))];
    // A failed write matters only if the issuer has replaced the refresh token. Otherwise the
    // stored refresh token still works next time.
    if let Some(Err(cause)) = origin.map(|file| replace_in_file(file, &replacements)) {
        ensure!(
            rotated.is_none(),
            "its new refresh token cannot be stored: {cause}"
        );
    }
    Ok((new.to_owned(), expiry(new)))
}

/// Runs [`renew`] on a new thread with its own runtime. The caller may be on the only thread of its
/// runtime, which could not drive the requests while it blocks here.
fn renew_blocking(settings: &Value) -> anyhow::Result<Value> {
    let run = || -> anyhow::Result<Value> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        runtime.block_on(async { tokio::time::timeout(ISSUER_TIMEOUT, renew(settings)).await })?
    };
    let joined = std::thread::scope(|scope| scope.spawn(run).join());
    joined.map_err(|_| anyhow!("its thread ended"))?
}

/// Returns a string field, or an empty string if the field is missing.
fn string_field<'a>(settings: &'a Value, field: &str) -> &'a str {
    settings[field].as_str().unwrap_or_default()
}

/// Returns the `exp` claim of a JSON Web Token, without verifying the token.
fn expiry(token: &str) -> Option<Timestamp> {
    let claims = BASE64_URL_SAFE_NO_PAD
        .decode(token.split('.').nth(1)?)
        .ok()?;
    let claims: Value = serde_json::from_slice(&claims).ok()?;
    let end = Duration::try_from_secs_f64(claims["exp"].as_f64()?).ok()?;
    Timestamp::UNIX_EPOCH.checked_add(end).ok()
}

/// Exchanges the refresh token for new tokens. The client secret is sent in a header first, and in
/// the form if that fails, because issuers differ in which they accept (RFC 6749, 2.3.1).
async fn renew(settings: &Value) -> anyhow::Result<Value> {
    let issuer = string_field(settings, "idp-issuer-url");
    let id = string_field(settings, "client-id");
    let secret = string_field(settings, "client-secret");
    let refresh = string_field(settings, "refresh-token");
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
        let request = Request::post(string_field(&metadata, "token_endpoint"));
        request
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(form.finish().into_bytes())
    };
    let escaped = [id, secret]
        .map(|part| form_urlencoded::byte_serialize(part.as_bytes()).collect::<String>());
    let basic = format!("Basic {}", BASE64_STANDARD.encode(escaped.join(":")));
    let mut request = post(&[])?;
    request.headers_mut().insert(AUTHORIZATION, basic.parse()?);
    if let Ok(renewed) = send(settings, request).await {
        return Ok(renewed);
    }
    let with_secret_in_form = post(&[("client_id", id), ("client_secret", secret)])?;
    send(settings, with_secret_in_form).await
}

/// Sends a request to the issuer, and returns the JSON response. A kube client serves as the HTTPS
/// client, configured with the issuer's CA.
async fn send(settings: &Value, mut request: Request<Vec<u8>>) -> anyhow::Result<Value> {
    let url = request.uri().clone();
    let (Some("https"), Some(host)) = (url.scheme_str(), url.authority()) else {
        bail!("the issuer has no URL with https");
    };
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
    config.proxy_url = chosen.map(|proxy_url| proxy_url.parse()).transpose()?;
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

/// Replaces each old value in a kubeconfig with its new value. The file is edited as text, so that
/// its comments are kept.
fn replace_in_file(path: &Path, replacements: &[(&str, &str)]) -> std::io::Result<()> {
    let is_delimiter = |character: char| character.is_whitespace() || "\"',}".contains(character);
    let mut text = String::new();
    for word in file::read(path)?.split_inclusive(is_delimiter) {
        let value = word.trim_end_matches(is_delimiter);
        let found = replacements
            .iter()
            .find(|(old, _)| *old == value && !old.is_empty());
        text.push_str(found.map_or(value, |(_, new)| *new));
        text.push_str(&word[value.len()..]);
    }
    std::fs::write(path, text)
}
