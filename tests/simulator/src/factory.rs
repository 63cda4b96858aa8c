//! An Image Factory on loopback (read in its `internal/frontend/http/` and `internal/profile/`). Simulated machines of the same process pull
//! from it without a connection.

use crate::lock;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Json, Router};
use serde::Deserialize;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::{Arc, Mutex};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

const VERSIONS: [&str; 7] = [
    "v1.12.9",
    "v1.13.8",
    "v1.13.9",
    "v1.13.10",
    "v1.14.0-rc.1",
    "v1.14.3",
    "v1.15.0",
];
const EXTENSIONS: [&str; 3] = [
    "siderolabs/i915",
    "siderolabs/iscsi-tools",
    "siderolabs/util-linux-tools",
];

/// The factories of this process, by host.
static RUNNING: Mutex<BTreeMap<String, Shared>> = Mutex::new(BTreeMap::new());

type Shared = Arc<Mutex<Store>>;

#[derive(Default)]
struct Store {
    schematics: BTreeMap<String, Built>,
    requests: usize,
    is_silent: bool,
}

/// What a factory puts into the images of a schematic.
#[derive(Clone, Debug)]
pub struct Built {
    /// The canonical text of the schematic.
    pub text: String,
    /// Its extensions, such as `siderolabs/iscsi-tools`.
    pub extensions: Vec<String>,
}

/// The fields of a schematic that are simulated. Their values must need no quotes.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Schematic {
    /// Its image and its name.
    overlay: BTreeMap<String, String>,
    customization: Customization,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Customization {
    extra_kernel_args: Vec<String>,
    system_extensions: Extensions,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Extensions {
    official_extensions: Vec<String>,
}

/// A running factory. Dropping it stops it.
pub struct ImageFactory {
    host: String,
    store: Shared,
    server: JoinHandle<()>,
}

impl ImageFactory {
    /// Starts a factory without schematics on a free port.
    pub async fn start() -> std::io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let (host, store) = (listener.local_addr()?.to_string(), Shared::default());
        let routes = Router::new()
            .route("/versions", get(versions))
            .route("/version/{version}/extensions/official", get(extensions))
            .route(
                "/version/{version}/overlays/official",
                get(async || Json(json!([{"name": "rpi_generic"}]))),
            )
            .route("/schematics", post(register))
            .with_state(Arc::clone(&store));
        let server = tokio::spawn(async move { drop(axum::serve(listener, routes).await) });
        lock(&RUNNING).insert(host.clone(), Arc::clone(&store));
        Ok(Self {
            host,
            store,
            server,
        })
    }

    /// Returns its URL.
    pub fn url(&self) -> String {
        format!("http://{}", self.host)
    }

    /// Registers a schematic without extensions, as somebody has done earlier.
    pub fn add(&self, id: &str, text: &str) {
        let (text, extensions) = (text.to_owned(), Vec::new());
        let built = Built { text, extensions };
        lock(&self.store).schematics.insert(id.to_owned(), built);
    }

    /// Returns the IDs of the registered schematics.
    pub fn schematics(&self) -> Vec<String> {
        lock(&self.store).schematics.keys().cloned().collect()
    }

    /// Returns the number of requests so far. Pulls do not count.
    pub fn requests(&self) -> usize {
        lock(&self.store).requests
    }

    /// Lets new requests hang.
    pub fn set_silent(&self, is_silent: bool) {
        lock(&self.store).is_silent = is_silent;
    }
}

impl Drop for ImageFactory {
    fn drop(&mut self) {
        lock(&RUNNING).remove(&self.host);
        self.server.abort();
    }
}

/// Builds a schematic for a pull; `None` if no factory runs at the host. The error is the status of the registry.
pub(crate) fn build(host: &str, id: &str) -> Option<Result<Built, StatusCode>> {
    let store = lock(&RUNNING).get(host).cloned()?;
    let built = lock(&store).schematics.get(id).cloned();
    Some(match built {
        None => Err(StatusCode::NOT_FOUND),
        Some(built)
            if built
                .extensions
                .iter()
                .all(|it| EXTENSIONS.contains(&&**it)) =>
        {
            Ok(built)
        }
        Some(_) => Err(StatusCode::BAD_REQUEST),
    })
}

async fn arrive(store: &Shared) {
    let is_silent = {
        let mut store = lock(store);
        store.requests += 1;
        store.is_silent
    };
    if is_silent {
        std::future::pending::<()>().await;
    }
}

async fn versions(State(store): State<Shared>) -> Json<Value> {
    arrive(&store).await;
    Json(json!(VERSIONS))
}

async fn extensions(
    State(store): State<Shared>,
    Path(version): Path<String>,
) -> Result<Json<Value>, StatusCode> {
    arrive(&store).await;
    let all = EXTENSIONS.map(|name| json!({"name": name, "ref": format!("ghcr.io/{name}:1")}));
    let is_known = VERSIONS.contains(&version.as_str());
    is_known
        .then_some(Json(json!(all)))
        .ok_or(StatusCode::NOT_FOUND)
}

/// Returns the kernel arguments in the text of a schematic.
pub fn kernel_arguments(text: &str) -> Vec<String> {
    let schematic: Value = serde_saphyr::from_str(text).unwrap_or_default();
    serde_json::from_value(schematic["customization"]["extraKernelArgs"].clone())
        .unwrap_or_default()
}

/// Names of extensions are not checked before a pull.
async fn register(
    State(store): State<Shared>,
    body: String,
) -> Result<(StatusCode, Json<Value>), StatusCode> {
    arrive(&store).await;
    let schematic: Schematic =
        serde_saphyr::from_str(&body).map_err(|_| StatusCode::BAD_REQUEST)?;
    let arguments = schematic.customization.extra_kernel_args;
    let extensions = schematic
        .customization
        .system_extensions
        .official_extensions;
    let mut text = String::new();
    if !schematic.overlay.is_empty() {
        text.push_str("overlay:\n");
    }
    for (field, value) in &schematic.overlay {
        let _ = writeln!(text, "    {field}: {value}");
    }
    text.push_str("customization:");
    let is_empty = arguments.is_empty() && extensions.is_empty();
    text.push_str(if is_empty { " {}\n" } else { "\n" });
    if !arguments.is_empty() {
        text.push_str("    extraKernelArgs:\n");
    }
    for argument in &arguments {
        let _ = writeln!(text, "        - {argument}");
    }
    if !extensions.is_empty() {
        text.push_str("    systemExtensions:\n        officialExtensions:\n");
    }
    for name in &extensions {
        let _ = writeln!(text, "            - {name}");
    }
    let id = hex::encode(Sha256::digest(&text));
    let answer = json!({"id": id, "schematic": text});
    lock(&store)
        .schematics
        .insert(id, Built { text, extensions });
    Ok((StatusCode::CREATED, Json(answer)))
}
