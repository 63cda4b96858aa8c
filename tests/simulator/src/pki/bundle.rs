//! Secrets bundles in the format of `talosctl gen secrets`.

use anyhow::{Context, Result};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rand::RngExt as _;
use serde::{Deserialize, Serialize};

use super::authority::{Authority, ClientOptions, Leaf};
use super::keys::Algorithm;

/// All secrets of one cluster.
#[derive(Clone, Serialize, Deserialize)]
pub struct Bundle {
    cluster: Cluster,
    secrets: Secrets,
    trustdinfo: Trustd,
    certs: Certs,
}

#[derive(Clone, Serialize, Deserialize)]
struct Cluster {
    id: String,
    secret: String,
}

#[derive(Clone, Serialize, Deserialize)]
struct Secrets {
    bootstraptoken: String,
    secretboxencryptionsecret: String,
}

#[derive(Clone, Serialize, Deserialize)]
struct Trustd {
    token: String,
}

#[derive(Clone, Serialize, Deserialize)]
struct Certs {
    etcd: Pair,
    k8s: Pair,
    k8saggregator: Pair,
    k8sserviceaccount: Key,
    os: Pair,
}

/// Base64 of PEM, as in the YAML.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Pair {
    pub(super) crt: String,
    pub(super) key: String,
}

#[derive(Clone, Serialize, Deserialize)]
struct Key {
    key: String,
}

/// Returns the algorithm of the other CAs in a bundle with such a Talos CA.
fn beside(os: Algorithm) -> Algorithm {
    match os {
        Algorithm::P384 | Algorithm::MlDsa65 | Algorithm::MlDsa87 => Algorithm::P384,
        Algorithm::Ed25519 | Algorithm::Ecdsa | Algorithm::Rsa => Algorithm::Ecdsa,
    }
}

impl Bundle {
    /// Generates secrets with an Ed25519 Talos CA, the default up to Talos 1.14.
    pub fn generate() -> Result<Self> {
        Self::with_os_ca(Algorithm::Ed25519)
    }

    /// Generates secrets with a Talos CA of this algorithm.
    pub fn with_os_ca(algorithm: Algorithm) -> Result<Self> {
        Self::around(
            &Authority::new(algorithm, Some("talos"))?,
            &Authority::new(beside(algorithm), Some("kubernetes"))?,
        )
    }

    /// Generates secrets with existing CAs for Talos and Kubernetes.
    pub fn around(os: &Authority, kubernetes: &Authority) -> Result<Self> {
        let others = beside(os.algorithm()?);
        Ok(Self {
            cluster: Cluster {
                id: random_base64(),
                secret: random_base64(),
            },
            secrets: Secrets {
                bootstraptoken: token(),
                secretboxencryptionsecret: random_base64(),
            },
            trustdinfo: Trustd { token: token() },
            certs: Certs {
                etcd: Pair::of(&Authority::new(others, Some("etcd"))?),
                k8s: Pair::of(kubernetes),
                k8saggregator: Pair::of(&Authority::new(others, None)?),
                k8sserviceaccount: Key {
                    key: STANDARD.encode(include_str!("../../data/service-account.key")),
                },
                os: Pair::of(os),
            },
        })
    }

    /// Parses a bundle.
    pub fn parse(yaml: &str) -> Result<Self> {
        serde_saphyr::from_str(yaml).context("reading a secrets bundle")
    }

    /// Returns the bundle in the format of `talosctl gen secrets`.
    pub fn yaml(&self) -> Result<String> {
        serde_saphyr::to_string(self).context("writing a secrets bundle")
    }

    /// Returns the ID of the cluster.
    pub fn cluster_id(&self) -> &str {
        &self.cluster.id
    }

    /// Returns the discovery secret of the cluster.
    pub fn cluster_secret(&self) -> &str {
        &self.cluster.secret
    }

    /// Returns the token that machines use for trustd.
    pub fn machine_token(&self) -> &str {
        &self.trustdinfo.token
    }

    /// Returns the token that kubelets use to join.
    pub fn bootstrap_token(&self) -> &str {
        &self.secrets.bootstraptoken
    }

    /// Returns the CA of the Talos API.
    pub fn os_ca(&self) -> Result<Authority> {
        self.certs.os.authority()
    }

    /// Returns the CA of Kubernetes, for a control plane that represents this cluster's.
    pub fn kubernetes_ca(&self) -> Result<Authority> {
        self.certs.k8s.authority()
    }

    /// Returns the CA of etcd.
    pub fn etcd_ca(&self) -> Result<Authority> {
        self.certs.etcd.authority()
    }

    /// Signs a client certificate with the Talos CA.
    pub fn client(&self, options: &ClientOptions) -> Result<Leaf> {
        self.os_ca()?.client(options)
    }

    /// Returns a talosconfig with an `os:admin` certificate that is valid for a year.
    pub fn admin_talosconfig(&self, context: &str, endpoints: &[String]) -> Result<String> {
        let mut options = ClientOptions::with_roles(&["os:admin"]);
        options.not_after = options.not_before + time::Duration::hours(8760);
        self.talosconfig(context, endpoints, &options)
    }

    /// Returns a talosconfig with another certificate.
    pub fn talosconfig(
        &self,
        context: &str,
        endpoints: &[String],
        options: &ClientOptions,
    ) -> Result<String> {
        let leaf = self.client(options)?;
        let value = serde_json::json!({
            "context": context,
            "contexts": { context: {
                "endpoints": endpoints,
                "nodes": [],
                "ca": STANDARD.encode(&self.os_ca()?.certificate),
                "crt": STANDARD.encode(&leaf.certificate),
                "key": STANDARD.encode(&leaf.key),
            }},
        });
        serde_saphyr::to_string(&value).context("writing a talosconfig")
    }
}

impl Pair {
    pub(super) fn of(authority: &Authority) -> Self {
        Self {
            crt: STANDARD.encode(&authority.certificate),
            key: STANDARD.encode(&authority.key),
        }
    }

    fn authority(&self) -> Result<Authority> {
        Ok(Authority {
            certificate: decode(&self.crt)?,
            key: decode(&self.key)?,
        })
    }
}

/// Decodes base64 of PEM to PEM.
pub(crate) fn decode(value: &str) -> Result<String> {
    let bytes = STANDARD
        .decode(value.trim())
        .context("value is not base64")?;
    String::from_utf8(bytes).context("value is not text")
}

fn random_base64() -> String {
    STANDARD.encode(rand::random::<[u8; 32]>())
}

fn token() -> String {
    let mut rng = rand::rng();
    let mut draw = |count: usize| -> String {
        (0..count)
            .map(|_| char::from(b"0123456789abcdefghijklmnopqrstuvwxyz"[rng.random_range(0..36)]))
            .collect()
    };
    format!("{}.{}", draw(6), draw(16))
}
