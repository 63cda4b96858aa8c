//! Makes talosconfigs and kubeconfigs, and merges them into the files of a user [other-contexts-survive].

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

/// The user in certificates that are made from the keys of a cluster, as Talos names it.
const ADMIN: &str = "admin";

/// A talosconfig or a kubeconfig with one context.
#[derive(Debug)]
pub struct ClientConfig {
    /// Name of the cluster.
    pub cluster: String,
    /// The API that it is for.
    pub server: Server,
    /// The CA of this API, as PEM.
    pub ca: String,
    /// The client certificate.
    pub signed: Signed,
    /// Its key.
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
    /// The file.
    pub path: PathBuf,
    /// Name of the context.
    pub context: String,
    /// Whether it is the current context.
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
        // The error would quote the key.
        let config = kube::config::Kubeconfig::from_yaml(&self.text()?).ok();
        let config = api_server::with_proxy(config.context("the new kubeconfig is invalid")?);
        Ok(api_server::builder(config.await?)?.build())
    }

    /// Returns a file with only this context. It contains the private key.
    pub fn text(&self) -> anyhow::Result<String> {
        let mut document = Value::Null;
        // An empty document has no certificate that could have expired.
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
        let others = others.iter().map(|other| file::read(other, &self.server));
        let others = others.collect::<anyhow::Result<Vec<_>>>()?;
        let add = |document: &mut Value| self.add(document, &others, now);
        let (context, is_current) = file::change(&path, &self.server, add)?;
        Ok(Merged {
            path,
            context,
            is_current,
        })
    }

    /// Adds the context to a document. Returns its name, and whether it is the current one.
    fn add(
        &self,
        document: &mut Value,
        others: &[Value],
        now: Timestamp,
    ) -> anyhow::Result<(String, bool)> {
        match &self.server {
            Server::Talos(endpoints) => {
                Ok((talosconfig::add(self, endpoints, document, now)?, true))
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

    /// Whether the user loses nothing if this certificate replaces the one in a field: that one has expired, or it has the same role and
    /// does not last longer. Without this rule, each day would add a context.
    fn supersedes(&self, field: &Value, now: Timestamp) -> bool {
        let old = Summary::of(&decode(field));
        let new = Summary::of(self.signed.certificate.as_bytes());
        old.zip(new).is_some_and(|(old, new)| {
            let is_covered =
                old.organizations == new.organizations && old.not_after <= new.not_after;
            old.not_after < now || is_covered
        })
    }
}

/// Returns the first of `name`, `name-1`, `name-2` and so on that can be used, as talosctl does.
fn usable_name(name: &str, is_usable: impl Fn(&str) -> bool) -> String {
    let (mut candidate, mut number) = (name.to_owned(), 0);
    while !is_usable(&candidate) {
        number += 1;
        candidate = format!("{name}-{number}");
    }
    candidate
}

fn encode(pem: &str) -> Value {
    BASE64_STANDARD.encode(pem).into()
}

fn decode(field: &Value) -> Vec<u8> {
    let words = field.as_str().unwrap_or_default().split_ascii_whitespace();
    let decoded = BASE64_STANDARD.decode(words.collect::<String>());
    decoded.unwrap_or_default()
}
