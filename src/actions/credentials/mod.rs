//! Makes talosconfigs and kubeconfigs, and merges them into the files of a user
//! [other-contexts-survive].

pub mod access;

mod cluster;
mod file;
mod kubeconfig;
mod talosconfig;
#[cfg(test)]
mod tests;

pub use cluster::{bundle, control_planes, kubernetes_ca};
pub use file::{default_talosconfig, talos_folder, write_private};

use crate::runtime::api_server;
use anyhow::Context as _;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ichor_certs::access::{self as signing, Grant, PrivateKey, Signed, Summary};
use ichor_certs::{CertificateAuthority, MintError, keys};
use ichor_crds::TalosRole;
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;
use std::path::{Path, PathBuf};

/// The user name in certificates that are signed directly with a cluster's CA. Talos uses the same
/// name.
const ADMIN: &str = "admin";

/// A talosconfig or a kubeconfig with one context.
#[derive(Debug)]
pub struct ClientConfig {
    /// Name of the cluster.
    pub cluster: String,
    /// The API that the context connects to.
    pub server: Server,
    /// The CA of this API, as PEM.
    pub ca: String,
    /// The client certificate.
    pub signed: Signed,
    /// The private key of the client certificate.
    pub key: PrivateKey,
}

/// The API of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Server {
    /// The Talos API, at the addresses of the control planes.
    Talos(Vec<String>),
    /// The Kubernetes API, at this URL.
    Kubernetes(String),
}

/// Where a context was stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Merged {
    /// The file that has the context.
    pub path: PathBuf,
    /// Name of the context.
    pub context: String,
    /// Whether the context is the current context.
    pub is_current: bool,
}

impl ClientConfig {
    /// Makes a talosconfig with the Talos API CA of a cluster.
    pub fn talos(
        ca: &CertificateAuthority,
        cluster: &str,
        endpoints: Vec<String>,
        role: TalosRole,
        life: SignedDuration,
        now: Timestamp,
    ) -> Result<Self, MintError> {
        let grant = Grant {
            organization: role.as_str(),
            name: ADMIN,
            life,
        };
        Self::issue(ca, cluster, Server::Talos(endpoints), grant, now)
    }

    /// Makes the kubeconfig of an administrator with the Kubernetes CA of a cluster.
    pub fn kubernetes(
        ca: &CertificateAuthority,
        cluster: &str,
        url: &str,
        life: SignedDuration,
        now: Timestamp,
    ) -> Result<Self, MintError> {
        let grant = Grant {
            organization: "system:masters",
            name: ADMIN,
            life,
        };
        Self::issue(ca, cluster, Server::Kubernetes(url.to_owned()), grant, now)
    }

    /// Creates a private key, and signs a certificate for it with `ca`.
    fn issue(
        ca: &CertificateAuthority,
        cluster: &str,
        server: Server,
        grant: Grant<'_>,
        now: Timestamp,
    ) -> Result<Self, MintError> {
        let key = match server {
            Server::Talos(_) => PrivateKey::for_talos(),
            Server::Kubernetes(_) => PrivateKey::for_kubernetes(),
        }?;
        Ok(Self {
            cluster: cluster.to_owned(),
            server,
            ca: ca.trusted_pem(),
            signed: signing::sign(ca, &key.signing_request()?, grant, now)?,
            key,
        })
    }

    /// Creates a client with this kubeconfig.
    pub async fn client(&self) -> anyhow::Result<kube::Client> {
        // Drop the parser's error, because it would quote the private key.
        let kubeconfig = kube::config::Kubeconfig::from_yaml(&self.text()?)
            .ok()
            .context("the new kubeconfig is invalid")?;
        let config = api_server::with_proxy(kubeconfig).await?;
        Ok(api_server::builder(config)?.build())
    }

    /// Returns the text of a file that has only this context. The text contains the private key.
    pub fn text(&self) -> anyhow::Result<String> {
        let mut document = Value::Null;
        // The time does not matter, because an empty document has no certificate that could have
        // expired.
        self.add(&mut document, &[], Timestamp::MIN)?;
        file::format(&document)
    }

    /// Adds the context to a file, by default to the one that talosctl or kubectl uses.
    pub fn merge_into(&self, path: Option<&Path>, now: Timestamp) -> anyhow::Result<Merged> {
        let (path, others) = match (path, &self.server) {
            (Some(path), _) => (path.to_owned(), Vec::new()),
            (None, Server::Talos(_)) => (file::default_talosconfig()?, Vec::new()),
            (None, Server::Kubernetes(_)) => file::default_kubeconfigs()?,
        };
        let others = others
            .iter()
            .map(|other| file::read(other, &self.server))
            .collect::<anyhow::Result<Vec<_>>>()?;
        let add = |document: &mut Value| self.add(document, &others, now);
        let (context, is_current) = file::change(&path, &self.server, add)?;
        Ok(Merged {
            path,
            context,
            is_current,
        })
    }

    /// Adds the context to a document. Returns the name of the context, and whether it is the
    /// current context.
    fn add(
        &self,
        document: &mut Value,
        others: &[Value],
        now: Timestamp,
    ) -> anyhow::Result<(String, bool)> {
        match &self.server {
            Server::Talos(endpoints) => {
                let context = talosconfig::add(self, endpoints, document, now)?;
                // In a talosconfig, the new context always becomes the current context.
                Ok((context, true))
            }
            Server::Kubernetes(url) => kubeconfig::add(self, url, document, others, now),
        }
    }

    /// Whether a field of a file contains the CA of this cluster.
    fn has_ca(&self, field: &Value) -> bool {
        let stored = keys::certificates(&decode(field));
        let own = keys::certificates(self.ca.as_bytes());
        own.iter().any(|ca| stored.contains(ca))
    }

    /// Whether this certificate can replace the old certificate in `field` without taking access
    /// away. That is the case if the old certificate has expired, or if it has the same role and
    /// does not last longer. Without this rule, every renewal would add another context.
    fn supersedes(&self, field: &Value, now: Timestamp) -> bool {
        let old = Summary::of(&decode(field));
        let new = Summary::of(self.signed.certificate.as_bytes());
        let (Some(old), Some(new)) = (old, new) else {
            return false;
        };
        let is_covered = old.organizations == new.organizations && old.not_after <= new.not_after;
        old.not_after < now || is_covered
    }
}

/// Returns the first of `name`, `name-1`, `name-2` and so on that can be used, as talosctl does.
fn usable_name(name: &str, is_usable: impl Fn(&str) -> bool) -> String {
    let mut candidate = name.to_owned();
    let mut number = 0;
    while !is_usable(&candidate) {
        number += 1;
        candidate = format!("{name}-{number}");
    }
    candidate
}

/// Encodes PEM as base64, the form that both kinds of file store.
fn encode(pem: &str) -> Value {
    BASE64_STANDARD.encode(pem).into()
}

/// Decodes a field with base64, ignoring whitespace. A missing or invalid field gives no bytes.
fn decode(field: &Value) -> Vec<u8> {
    let words = field.as_str().unwrap_or_default().split_ascii_whitespace();
    let decoded = BASE64_STANDARD.decode(words.collect::<String>());
    decoded.unwrap_or_default()
}
