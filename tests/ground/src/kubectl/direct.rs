//! Sends the requests of `kubectl apply` and `kubectl patch` with a client, which needs much less processor time. The API server sees the same
//! user, field manager and object. For a call that is not covered here, the result is `None` and nothing is written.
//!
//! Each call has its own client: a client ends with the runtime of its test, and some tests replace a kubeconfig.

use super::{CommandOutput, retry_if_late};
use crate::control_plane::client;
use crate::controller::NAMESPACE;
use anyhow::Result;
use http::header::{CONTENT_TYPE, WARNING};
use http::{HeaderMap, HeaderValue, Method, Request};
use ichor_crds::{GROUP, VERSION};
use kube::Client;
use kube::client::Body;
use kube::core::response::Status;
use serde_json::{Value, json};
use std::path::Path;

const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// The kinds that tests write often. The table replaces kubectl's discovery.
const KINDS: [Kind; 14] = [
    Kind::new(GROUP, VERSION, "MachineReclaim", "machinereclaims"),
    Kind::new(GROUP, VERSION, "TalosAccessRequest", "talosaccessrequests"),
    Kind::new(GROUP, VERSION, "TalosCluster", "talosclusters"),
    Kind::new(GROUP, VERSION, "TalosConfigPatch", "talosconfigpatches"),
    Kind::new(GROUP, VERSION, "TalosEtcdBackup", "talosetcdbackups"),
    Kind::new(GROUP, VERSION, "TalosMachine", "talosmachines"),
    Kind::new(GROUP, VERSION, "TalosOperation", "talosoperations"),
    Kind::new(GROUP, VERSION, "TalosStorage", "talosstorages"),
    Kind::new("", "v1", "ConfigMap", "configmaps"),
    Kind::new("", "v1", "Pod", "pods"),
    Kind::new("", "v1", "Secret", "secrets"),
    Kind::new("apps", "v1", "StatefulSet", "statefulsets"),
    Kind::new("coordination.k8s.io", "v1", "Lease", "leases"),
    Kind::new(
        "policy",
        "v1",
        "PodDisruptionBudget",
        "poddisruptionbudgets",
    ),
];

/// Applies an object or a `List` in JSON, if all objects are new. An existing object requires kubectl's three-way merge.
pub(super) async fn apply(kubeconfig: &Path, text: &str) -> Result<Option<CommandOutput>> {
    let Ok(file) = serde_json::from_str::<Value>(text) else {
        return Ok(None);
    };
    // kubectl edits a file with one of these before it sends it.
    let edited = ["null", "resourceVersion", LAST_APPLIED];
    if edited.iter().any(|word| text.contains(word)) {
        return Ok(None);
    }
    let objects = match file["items"].as_array() {
        Some(items) => items.clone(),
        None => vec![file],
    };
    let caller = Caller {
        client: client(kubeconfig).await?,
        headers: HeaderMap::new(),
    };
    let mut creations: Vec<Creation> = Vec::new();
    for object in objects {
        let Some(creation) = Creation::of(object, caller.client.default_namespace()) else {
            return Ok(None);
        };
        let path = creation.path();
        let is_repeated = creations.iter().any(|earlier| earlier.path() == path);
        let stored = caller.send(&Method::GET, &path, "").await?;
        if is_repeated || !stored.err.contains("(NotFound)") {
            return Ok(None);
        }
        creations.push(creation);
    }
    let mut is_ok = true;
    let mut messages = String::new();
    for creation in creations {
        let path = format!(
            "{}?fieldManager=kubectl-client-side-apply&fieldValidation=Strict",
            creation.collection
        );
        let created = caller.send(&Method::POST, &path, &creation.body).await?;
        is_ok &= created.ok;
        messages.push_str(&created.err);
    }
    Ok(Some(output(is_ok, messages)))
}

/// Merges `change` into an object in Ichor's namespace. Covers the flags `--as=`, `--as-group=` and `--subresource=status`.
pub(super) async fn merge(
    kubeconfig: &Path,
    kind: &str,
    name: &str,
    change: &str,
    flags: &[&str],
) -> Result<Option<CommandOutput>> {
    let Some(kind) = Kind::named(kind) else {
        return Ok(None);
    };
    let mut path = format!("{}/{name}", kind.collection(NAMESPACE));
    let mut headers = HeaderMap::new();
    for flag in flags {
        match flag.split_once('=') {
            Some(("--subresource", "status")) => path.push_str("/status"),
            Some(("--as", user)) => {
                headers.insert("impersonate-user", HeaderValue::from_str(user)?);
            }
            Some(("--as-group", group)) => {
                headers.append("impersonate-group", HeaderValue::from_str(group)?);
            }
            _ => return Ok(None),
        }
    }
    let caller = Caller {
        client: client(kubeconfig).await?,
        headers,
    };
    // kubectl reads the object first, so its user also needs the verb `get`.
    let stored = caller.send(&Method::GET, &path, "").await?;
    if !stored.ok {
        return Ok(Some(stored));
    }
    path.push_str("?fieldManager=kubectl-patch");
    caller.send(&Method::PATCH, &path, change).await.map(Some)
}

/// A namespaced kind.
struct Kind {
    group: &'static str,
    version: &'static str,
    name: &'static str,
    plural: &'static str,
}

impl Kind {
    const fn new(
        group: &'static str,
        version: &'static str,
        name: &'static str,
        plural: &'static str,
    ) -> Self {
        Self {
            group,
            version,
            name,
            plural,
        }
    }

    fn named(name: &str) -> Option<Self> {
        KINDS
            .into_iter()
            .find(|kind| kind.name.eq_ignore_ascii_case(name))
    }

    fn collection(&self, namespace: &str) -> String {
        let Self {
            group,
            version,
            plural,
            ..
        } = self;
        let root = if group.is_empty() { "/api" } else { "/apis/" };
        format!("{root}{group}/{version}/namespaces/{namespace}/{plural}")
    }
}

/// The request with which a client-side apply creates an object.
struct Creation {
    collection: String,
    name: String,
    body: String,
}

impl Creation {
    fn of(mut object: Value, default_namespace: &str) -> Option<Self> {
        let kind = Kind::named(object["kind"].as_str()?)?;
        let metadata = object.get_mut("metadata")?.as_object_mut()?;
        let name = metadata.get("name")?.as_str()?.to_owned();
        let namespace = metadata
            .entry("namespace")
            .or_insert_with(|| json!(default_namespace));
        let collection = kind.collection(namespace.as_str()?);
        metadata.entry("annotations").or_insert_with(|| json!({}));
        object.sort_all_objects();
        let applied = format!("{object}\n");
        object["metadata"]["annotations"][LAST_APPLIED] = Value::String(applied);
        Some(Self {
            collection,
            name,
            body: object.to_string(),
        })
    }

    fn path(&self) -> String {
        format!("{}/{}", self.collection, self.name)
    }
}

/// A client with the headers for an impersonation.
struct Caller {
    client: Client,
    headers: HeaderMap,
}

impl Caller {
    /// Sends a request, and again if admission timed out. As with kubectl, neither a refusal nor a failed connection is an error.
    async fn send(&self, method: &Method, path: &str, body: &str) -> Result<CommandOutput> {
        let sent = retry_if_late(|| self.once(method, path, body)).await;
        match sent {
            Err(error) if error.is::<kube::Error>() => Ok(output(false, format!("{error:#}\n"))),
            other => other,
        }
    }

    async fn once(&self, method: &Method, path: &str, body: &str) -> Result<CommandOutput> {
        let content_type = if *method == Method::PATCH {
            "application/merge-patch+json"
        } else {
            "application/json"
        };
        let mut request = Request::builder()
            .method(method.clone())
            .uri(path)
            .header(CONTENT_TYPE, content_type)
            .body(Body::from(body.as_bytes().to_vec()))?;
        request.headers_mut().extend(self.headers.clone());
        let (head, content) = self.client.send(request).await?.into_parts();
        let content = content.collect_bytes().await?;
        let mut messages: String = head.headers.get_all(WARNING).iter().map(warning).collect();
        let is_ok = head.status.is_success();
        if !is_ok {
            messages.push_str(&refusal(&content));
        }
        Ok(output(is_ok, messages))
    }
}

fn output(ok: bool, err: String) -> CommandOutput {
    CommandOutput {
        ok,
        code: Some(i32::from(!ok)),
        out: String::new(),
        err,
    }
}

/// Formats a header `299 - "TEXT"` as kubectl does.
fn warning(header: &HeaderValue) -> String {
    let header = String::from_utf8_lossy(header.as_bytes());
    let quoted = header.trim_start_matches("299 - ");
    let text = serde_json::from_str::<String>(quoted).unwrap_or_else(|_| quoted.to_owned());
    format!("Warning: {text}\n")
}

/// Formats the body of a failed response with kubectl's words: the causes for an invalid object, and otherwise the message.
fn refusal(body: &[u8]) -> String {
    let Ok(status) = serde_json::from_slice::<Status>(body) else {
        return format!("Error from server: {}\n", String::from_utf8_lossy(body));
    };
    match &status.details {
        Some(details) if status.is_invalid() && !details.causes.is_empty() => {
            let causes: Vec<String> = details
                .causes
                .iter()
                .map(|cause| format!("{}: {}", cause.field, cause.message))
                .collect();
            let bullet = if causes.len() > 1 { "\n* " } else { "" };
            format!(
                "The {} \"{}\" is invalid: {bullet}{}\n",
                details.kind,
                details.name,
                causes.join(bullet)
            )
        }
        _ => format!(
            "Error from server ({}): {}\n",
            status.reason, status.message
        ),
    }
}
