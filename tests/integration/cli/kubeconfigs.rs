//! Tests kubeconfigs that kubectl can use, and the renewal of their credentials.

use crate::cli::terminal::{check_output, run};
use crate::common::world;
use anyhow::{Context as _, Result, ensure};
use axum::routing::{get, post};
use axum::{Json, Router};
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use http::{HeaderMap, StatusCode};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use ichor::runtime::{api_server, clock};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::pki::KubernetesCa;
use ichor_ground::{Kubectl, ensure_eq, eventually};
use k8s_openapi::api::authentication::v1::SelfSubjectReview;
use k8s_openapi::jiff::SignedDuration;
use kube::api::PostParams;
use kube::{Api, Client};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::{Value, json};
use std::sync::Arc;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

#[tokio::test]
async fn files_that_kubectl_merges_are_merged() -> Result<()> {
    let plane = &world().await?.plane;
    let folder = TempDir::new()?;
    let (first, second) = (folder.path().join("first"), folder.path().join("second"));
    let set = ["config", "set-context", "other", "--namespace=apps"];
    plane.kubectl_with(&first).run(&set).await?;
    let windows = format!(
        "\u{feff}{}\r\n",
        std::fs::read_to_string(plane.admin_kubeconfig())?
    );
    let windows: Vec<_> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(&second, windows)?;
    let person = plane.kubectl_with(std::env::join_paths([&first, &second])?.as_ref());
    for text in [
        &std::fs::read_to_string(&first)?,
        "contexts: [{name: other, context: {namespace: apps}}]",
        "users: [{name: other, user: {auth-provider: {name: oidc, config: null}}}]",
        "# nothing yet\n---\n",
    ] {
        std::fs::write(&first, text)?;
        person
            .run(&["get", "talosclusters", "-n", NAMESPACE])
            .await?;
        check_output(&run(&person, &["cluster", "list"], "").await?, 0, &[])?;
    }
    Ok(())
}

/// A user whose plugin returns the next of some credentials each time it runs.
struct Plugin {
    folder: TempDir,
    person: Kubectl,
}

impl Plugin {
    async fn with(credentials: &[Value]) -> Result<Self> {
        let folder = TempDir::new()?;
        for (number, status) in (1..).zip(credentials) {
            let credential = json!({"kind": "ExecCredential", "status": status});
            std::fs::write(
                folder.path().join(format!("{number}")),
                credential.to_string(),
            )?;
        }
        let script =
            r#"cd "$FOLDER"; cat >input; echo "$KUBERNETES_EXEC_INFO" >>runs; cat $(wc -l <runs)"#;
        let exec = json!({
            "apiVersion": "client.authentication.k8s.io/v1", "command": "sh", "args": ["-c", script],
            "env": [{"name": "FOLDER", "value": folder.path()}], "interactiveMode": "IfAvailable", "provideClusterInfo": true,
        });
        let plane = &world().await?.plane;
        let file = folder.path().join("config");
        write_kubeconfig(&file, &json!({"exec": exec}), plane.url(), &plane.ca)?;
        let person = plane.kubectl_with(&file);
        Ok(Self { folder, person })
    }

    /// Returns what the plugin was told at each run.
    fn runs(&self) -> Result<Vec<Value>> {
        let runs = std::fs::read_to_string(self.folder.path().join("runs"))?;
        runs.lines()
            .map(|it| Ok(serde_json::from_str(it)?))
            .collect()
    }

    async fn client(&self) -> Result<Client> {
        let config = api_server::config(Some(self.person.kubeconfig()), None).await?;
        Ok(api_server::builder(config)?.build())
    }
}

fn write_kubeconfig(
    file: &std::path::Path,
    user: &Value,
    server: &str,
    ca: &KubernetesCa,
) -> Result<()> {
    let cluster = json!({"server": server, "certificate-authority-data": BASE64_STANDARD.encode(&ca.certificate)});
    let kubeconfig = json!({
        "clusters": [{"name": "a", "cluster": cluster}], "users": [{"name": "a", "user": user}],
        "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}], "current-context": "a",
    });
    Ok(std::fs::write(file, kubeconfig.to_string())?)
}

/// Returns the credential of an administrator, which a plugin calls valid for some seconds.
async fn certificate(user: &str, seconds: i64) -> Result<Value> {
    let pair = world().await?.plane.ca.client(user, &["system:masters"])?;
    let end = clock::now() + SignedDuration::from_secs(seconds);
    Ok(
        json!({"clientCertificateData": pair.certificate, "clientKeyData": pair.key, "expirationTimestamp": end}),
    )
}

/// Returns a token of a new service account, as kubectl prints it.
async fn token(account: &str) -> Result<String> {
    let admin = world().await?.plane.kubectl();
    admin
        .run(&["create", "serviceaccount", account, "-n", NAMESPACE])
        .await?;
    let token = admin
        .run(&["create", "token", account, "-n", NAMESPACE])
        .await?;
    Ok(token.trim().to_owned())
}

async fn user_of(client: &Client) -> Result<String> {
    let reviews: Api<SelfSubjectReview> = Api::all(client.clone());
    let review = reviews
        .create(&PostParams::default(), &SelfSubjectReview::default())
        .await?;
    let user = review.status.and_then(|it| it.user_info?.username);
    user.context("a user")
}

#[tokio::test]
async fn a_plugin_runs_once_and_leaves_standard_input_to_the_command() -> Result<()> {
    let plugin = Plugin::with(&[certificate("once", 3600).await?]).await?;
    let bundle = ichor_simulator::Bundle::generate()?.yaml()?;
    let create =
        "cluster create plugin --endpoint https://10.9.0.10:6443 --bundle - --dry-run=server";
    let output = run(
        &plugin.person,
        &create.split(' ').collect::<Vec<_>>(),
        &bundle,
    )
    .await?;
    check_output(&output, 0, &["plugin created (server dry run)"])?;
    let runs = plugin.runs()?;
    ensure_eq!(runs.len(), 1);
    ensure_eq!(runs[0]["spec"]["interactive"], json!(false));
    ensure_eq!(
        runs[0]["spec"]["cluster"]["server"],
        json!(world().await?.plane.url())
    );
    Ok(())
}

#[tokio::test]
async fn the_credentials_of_a_plugin_are_renewed_when_they_expire() -> Result<()> {
    let mut expiring = json!({"token": token("expiring").await?});
    expiring["expirationTimestamp"] = json!(clock::now() + SignedDuration::from_secs(1));
    for first in [expiring, certificate("first", 1).await?] {
        let plugin = Plugin::with(&[first, certificate("second", 3600).await?]).await?;
        let client = plugin.client().await?;
        eventually("the second certificate to be used", async || {
            Ok((user_of(&client).await? == "second").then_some(()))
        })
        .await?;
        ensure_eq!(user_of(&client).await?, "second");
        ensure_eq!(plugin.runs()?.len(), 2);
    }
    Ok(())
}

#[tokio::test]
async fn rejected_credentials_of_a_plugin_are_renewed_once() -> Result<()> {
    let revoked = json!({"token": "revoked"});
    let plugin =
        Plugin::with(&[revoked.clone(), json!({"token": token("renewed").await?})]).await?;
    let client = plugin.client().await?;
    let (one, other) = tokio::try_join!(user_of(&client), user_of(&client))?;
    ensure!(one.ends_with(":renewed") && one == other, "{one} {other}");
    ensure_eq!(plugin.runs()?.len(), 2);

    let plugin = Plugin::with(&[revoked.clone(), revoked]).await?;
    let output = run(&plugin.person, &["cluster", "list"], "").await?;
    check_output(&output, 1, &["You must be logged in"])
}

#[tokio::test]
async fn a_token_file_may_end_with_a_line_break() -> Result<()> {
    let (plane, folder) = (&world().await?.plane, TempDir::new()?);
    std::fs::write(folder.path().join("token"), token("filed").await? + "\n")?;
    let file = folder.path().join("config");
    write_kubeconfig(
        &file,
        &json!({"tokenFile": "token"}),
        plane.url(),
        &plane.ca,
    )?;
    let client = api_server::builder(api_server::config(Some(&file), None).await?)?.build();
    ensure!(user_of(&client).await?.ends_with(":filed"));
    Ok(())
}

/// Returns an OIDC token that expires at this Unix time.
fn id_token(end: i64) -> String {
    let claims = BASE64_URL_SAFE_NO_PAD.encode(json!({"exp": end}).to_string());
    format!("e30.{claims}.c2lnbmVk")
}

/// Serves an OIDC issuer, and an API server without objects that accepts only the token of this issuer. Returns the URL of both.
async fn issuer(ca: &KubernetesCa, tasks: &mut JoinSet<Result<()>>) -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("https://{}", listener.local_addr()?);
    let token = id_token(clock::now().as_second() + 3600);
    let (metadata, bearer) = (
        json!({"token_endpoint": format!("{url}/token")}),
        format!("Bearer {token}"),
    );
    let status = |is_known| {
        if is_known {
            StatusCode::OK
        } else {
            StatusCode::UNAUTHORIZED
        }
    };
    let renew = async move |form: String| {
        (
            status(form.contains("refresh_token=valid")),
            Json(json!({"id_token": token, "refresh_token": "rotated"})),
        )
    };
    let list = async move |headers: HeaderMap| {
        (
            status(headers["authorization"] == bearer),
            Json(json!({"items": []})),
        )
    };
    let router = Router::new()
        .route("/.well-known/openid-configuration", get(Json(metadata)))
        .route("/token", post(renew))
        .fallback(list);
    let pair = ca.server(listener.local_addr()?.ip(), "issuer")?;
    let chain = vec![CertificateDer::from_pem_slice(pair.certificate.as_bytes())?];
    let tls = rustls::ServerConfig::builder_with_provider(ichor_certs::crypto_provider().into())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth();
    let tls = tls.with_single_cert(chain, PrivateKeyDer::from_pem_slice(pair.key.as_bytes())?)?;
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(tls));
    tasks.spawn(async move {
        let mut connections = JoinSet::new();
        loop {
            let stream = TokioIo::new(acceptor.accept(listener.accept().await?.0).await?);
            let service = TowerToHyperService::new(router.clone());
            connections.spawn(
                hyper::server::conn::http1::Builder::new().serve_connection(stream, service),
            );
        }
    });
    Ok(url)
}

#[tokio::test]
async fn an_expired_oidc_token_is_renewed_and_stored() -> Result<()> {
    let (ca, folder, mut tasks) = (KubernetesCa::generate()?, TempDir::new()?, JoinSet::new());
    let url = issuer(&ca, &mut tasks).await?;
    let file = folder.path().join("config");
    for (mut config, code, want) in [
        (
            json!({"id-token": id_token(1), "refresh-token": "valid", "client-secret": "s"}),
            0,
            "\"items\": []",
        ),
        (json!({"refresh-token": "valid"}), 0, "\"items\": []"),
        (
            json!({"id-token": id_token(1), "refresh-token": "s3cret"}),
            1,
            "could not be renewed",
        ),
    ] {
        config["idp-issuer-url"] = json!(format!("{url}/"));
        config["idp-certificate-authority-data"] = json!(BASE64_STANDARD.encode(&ca.certificate));
        config["client-id"] = json!("kubernetes");
        write_kubeconfig(
            &file,
            &json!({"auth-provider": {"name": "oidc", "config": config}}),
            &url,
            &ca,
        )?;
        let output = run(&Kubectl::of(&file)?, &["cluster", "list", "-o", "json"], "").await?;
        check_output(&output, code, &[want])?;
        ensure!(!output.err.contains("s3cret"), "{output:?}");
        let stored = std::fs::read_to_string(&file)?;
        let is_renewed = stored.contains("rotated") && !stored.contains(&id_token(1));
        ensure!(is_renewed == (code == 0), "{stored}");
    }
    Ok(())
}
