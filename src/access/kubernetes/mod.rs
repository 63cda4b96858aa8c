//! The Kubernetes API of a managed cluster. `kubernetesAccess` selects how it is reached [right-kubernetes-api].

mod budgets;
mod checks;
mod cilium;
mod clients;
mod drain;
pub(super) mod endpoint;
mod list;
mod manifests;
mod object;
mod own;
mod preflight;
mod readyz;
mod removed;
mod request;
mod restore;
mod rotation;
mod settings;
mod taints;
mod twins;
mod volumes;
mod workloads;

pub use manifests::Mode as ManifestMode;
pub use own::OwnNode;

use self::clients::{Clients, Known};
use self::twins::Searches;
use crate::access::clusters::Managed;
use crate::runtime::api_server::Roots;
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::StatusCode;
use ichor_certs::mint::kubernetes_admin;
use ichor_core::common::text::remote;
use ichor_core::talos::identity::reports_placeholder;
use ichor_crds::AccessMode;
use kube::api::GetParams;
use kube::config::AuthInfo;
use kube::core::Request;
use kube::{Client, Config};
use serde::de::DeserializeOwned;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// The path of Nodes.
const NODES: &str = "/api/v1/nodes";
/// Time limit for a connection, and for a response.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The reason why the API of a cluster cannot be used. The texts may appear in a status.
#[derive(Debug, thiserror::Error)]
pub enum AccessRefused {
    /// `kubernetesAccess` is `self`, but the cluster is another one.
    #[error(
        "TalosCluster {0} has kubernetesAccess \"self\", but the Kubernetes CA in its bundle is not the root CA of the API server that \
         Ichor uses; set kubernetesAccess to \"bundle\""
    )]
    NotThisCluster(String),
    /// The bundle cannot be used to access the API.
    #[error("cannot access the Kubernetes API of TalosCluster {cluster}: {why}")]
    Bundle {
        /// The cluster.
        cluster: String,
        /// The reason.
        why: String,
    },
    /// The endpoint may not be dialled.
    #[error("the endpoint of TalosCluster {0} must be an https URL of another machine")]
    Endpoint(String),
    /// The response is larger than any Node.
    #[error("the Kubernetes API of cluster {0} returned more than 1 MiB for one object")]
    TooLarge(String),
    /// The machine has no Node.
    #[error("cluster {cluster} has no Node {node}")]
    NoNode {
        /// The cluster.
        cluster: String,
        /// Name of the Node.
        node: String,
    },
    /// The Node may be that of another machine.
    #[error("Node {node} of cluster {cluster} is not changed, because {why}")]
    NotOwn {
        /// The cluster.
        cluster: String,
        /// Name of the Node.
        node: String,
        /// The reason.
        why: String,
    },
    /// The Node is not deleted, because it may belong to another machine now.
    #[error("Node {node} of cluster {cluster} has changed since it was read")]
    Changed {
        /// The cluster.
        cluster: String,
        /// Name of the Node.
        node: String,
    },
    /// The API answered with an error.
    #[error("the Kubernetes API of cluster {cluster} responded with {why}")]
    Rejected {
        /// The cluster.
        cluster: String,
        /// The HTTP status, and the message of the API server.
        why: String,
    },
    /// The API did not answer.
    #[error("a request to the Kubernetes API of cluster {0} failed{1}")]
    Unavailable(String, Failure),
}

/// Where and why a request got no usable response.
#[derive(Debug)]
pub struct Failure {
    /// The URL of the API server, unless it is the one that stores Ichor's objects.
    url: Option<String>,
    cause: &'static str,
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if let Some(url) = &self.url {
            write!(f, " at {url}")?;
        }
        write!(f, ": {}", self.cause)
    }
}

/// How a client with a certificate from the bundle reaches an API server.
#[derive(Clone, Copy, Debug)]
enum Route {
    /// Through the endpoint of the cluster.
    Endpoint,
    /// The same, with a new connection for each request.
    EndpointProbe,
    /// At the address of a control plane, with a new connection for each request.
    MachineProbe(SocketAddr),
}

/// Gives access to the Kubernetes APIs of clusters.
pub struct KubernetesAccess {
    own: Client,
    /// The root CAs that verify the API server of this process.
    roots: Roots,
    allow_local_addresses: bool,
    /// The clients for other clusters.
    clients: Clients<Client>,
    /// The searches for Nodes with the same system UUID, by cluster.
    searches: Mutex<HashMap<String, Arc<Searches>>>,
}

impl std::fmt::Debug for KubernetesAccess {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("KubernetesAccess")
    }
}

impl KubernetesAccess {
    /// Uses the client of this process, and the CAs of its configuration.
    pub fn new(own: Client, roots: Roots, allow_local_addresses: bool) -> Self {
        Self {
            own,
            roots,
            allow_local_addresses,
            clients: Clients::default(),
            searches: Mutex::default(),
        }
    }

    /// Returns access to the Nodes of a cluster.
    pub fn nodes(&self, cluster: &Managed) -> Result<Nodes, AccessRefused> {
        let nodes = match cluster.object.spec.kubernetes_access {
            AccessMode::OwnCluster => {
                Nodes::new(self.own_cluster(cluster)?, &cluster.name, Vec::new())
            }
            AccessMode::Bundle => self.as_administrator(cluster)?,
        };
        // Nothing panics while the map is locked.
        let mut all = self.searches.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(Nodes {
            searches: Arc::clone(all.entry(cluster.name.clone()).or_default()),
            ..nodes
        })
    }

    /// Returns access with a certificate from the bundle, whatever `kubernetesAccess` is. Without leases, it changes nothing.
    pub fn as_administrator(&self, cluster: &Managed) -> Result<Nodes, AccessRefused> {
        let client = self.by_bundle(cluster, Route::Endpoint)?;
        Ok(Nodes {
            url: Some(cluster.object.spec.endpoint.clone()),
            ..Nodes::new(client, &cluster.name, Vec::new())
        })
    }

    /// Whether the API server of this process may be that of the cluster.
    pub fn may_be_own(&self, cluster: &Managed) -> bool {
        !matches!(
            self.own_cluster(cluster),
            Err(AccessRefused::NotThisCluster(_))
        )
    }

    /// `self` is rejected if the root CA of the API server is not the one in the bundle [right-kubernetes-api]. Otherwise Ichor would read
    /// a Node of another cluster that has the same name.
    fn own_cluster(&self, cluster: &Managed) -> Result<Client, AccessRefused> {
        if kubernetes_cas(cluster)?
            .iter()
            .any(|ca| self.roots.contains(ca))
        {
            Ok(self.own.clone())
        } else {
            Err(AccessRefused::NotThisCluster(cluster.name.clone()))
        }
    }

    fn by_bundle(&self, cluster: &Managed, route: Route) -> Result<Client, AccessRefused> {
        let now = clock::now();
        let bundle = |why: String| AccessRefused::Bundle {
            cluster: cluster.name.clone(),
            why,
        };
        let refused = || AccessRefused::Endpoint(cluster.name.clone());
        let ca = cluster
            .bundle
            .kubernetes_ca(now)
            .map_err(|error| bundle(error.to_string()))?;
        let endpoint = &cluster.object.spec.endpoint;
        let made_from = format!("{endpoint} {:?}", cluster.bundle.fingerprint());
        let key = format!("{} {route:?}", cluster.name);
        if let Some(client) = self.clients.get(&key, &made_from, now) {
            return Ok(client);
        }
        let admin = kubernetes_admin(ca, now).map_err(|error| bundle(error.to_string()))?;
        let url = match route {
            Route::Endpoint | Route::EndpointProbe => endpoint.clone(),
            Route::MachineProbe(address) => format!("https://{address}"),
        };
        let url: http::Uri = url.parse().map_err(|_| refused())?;
        let host = url.host().unwrap_or_default();
        if url.scheme_str() != Some("https")
            || !endpoint::may_dial(host, self.allow_local_addresses)
        {
            return Err(refused());
        }
        let mut config = Config::new(url);
        config.root_cert = Some(kubernetes_cas(cluster)?);
        if let Route::MachineProbe(_) = route {
            // The certificate always has this name, but no address that a router translates.
            config.tls_server_name = Some("kubernetes".to_owned());
        }
        config.connect_timeout = Some(TIMEOUT);
        config.auth_info = AuthInfo {
            client_certificate_data: Some(STANDARD.encode(admin.certificate_pem())),
            client_key_data: Some(STANDARD.encode(admin.key_pem().as_bytes()).into()),
            ..AuthInfo::default()
        };
        let idle = match route {
            Route::Endpoint => usize::MAX,
            Route::EndpointProbe | Route::MachineProbe(_) => 0,
        };
        let client = endpoint::client(&config, self.allow_local_addresses, idle)
            .map_err(|error| bundle(error.to_string()))?;
        let since = admin.not_before();
        let half = since.duration_until(admin.not_after()) / 2;
        let known = Known {
            made_from,
            valid: (since, since + half),
            client: client.clone(),
        };
        self.clients.set(&key, known, now);
        Ok(client)
    }
}

/// Returns the Kubernetes CA of a cluster, and during a rotation the other one, DER.
fn kubernetes_cas(cluster: &Managed) -> Result<Vec<Vec<u8>>, AccessRefused> {
    let ca = cluster.bundle.kubernetes_ca(clock::now());
    ca.map(|ca| ca.trusted_der().map(|it| it.to_vec()).collect())
        .map_err(|error| AccessRefused::Bundle {
            cluster: cluster.name.clone(),
            why: error.to_string(),
        })
}

/// Access to the Kubernetes Nodes of one cluster, and to their pods.
pub struct Nodes {
    client: Client,
    cluster: String,
    /// The URL of the API server, unless it is the one that stores Ichor's objects.
    url: Option<String>,
    leases: Vec<Fence>,
    searches: Arc<Searches>,
}

impl std::fmt::Debug for Nodes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Nodes")
            .field("cluster", &self.cluster)
            .finish_non_exhaustive()
    }
}

/// What identifies the machine of a Node, and whether it works.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeenNode {
    /// `status.nodeInfo.systemUUID`.
    pub system_uuid: String,
    /// Whether that UUID says nothing about the board.
    pub has_placeholder: bool,
    /// `status.nodeInfo.bootID`.
    pub boot_id: String,
    /// `status.nodeInfo.kubeletVersion`.
    pub kubelet_version: String,
    /// Whether its kubelet reports that the Node is ready.
    pub is_ready: bool,
    /// The message of its condition `Ready`, if it has one that is not true.
    pub not_ready: Option<String>,
}

impl Nodes {
    /// Returns access to the Nodes of the named cluster. They are only changed while this process holds all `leases`, and never if there is
    /// none [fenced-by-lease].
    pub fn new(client: Client, cluster: &str, leases: Vec<Fence>) -> Self {
        Self {
            client,
            cluster: cluster.to_owned(),
            url: None,
            leases,
            searches: Arc::default(),
        }
    }

    /// Returns the same access with other leases.
    pub(super) fn with_leases(self, leases: Vec<Fence>) -> Self {
        Self { leases, ..self }
    }

    /// Reads the Node with this name.
    pub async fn get(&self, name: &str) -> Result<Option<SeenNode>, AccessRefused> {
        let node: Option<object::Node> = self.get_as(name).await?;
        Ok(node.map(|node| SeenNode {
            is_ready: node.reports_ready("True"),
            not_ready: node.not_ready().map(remote),
            has_placeholder: reports_placeholder(
                &node.status.node_info.system_uuid,
                &node.status.node_info.machine_id,
            ),
            boot_id: node.status.node_info.boot_id,
            kubelet_version: node.status.node_info.kubelet_version,
            system_uuid: node.status.node_info.system_uuid,
        }))
    }

    /// Reads some fields of the Node with this name.
    pub(super) async fn get_as<T: DeserializeOwned>(
        &self,
        name: &str,
    ) -> Result<Option<T>, AccessRefused> {
        let request = Request::new(NODES).get(name, &GetParams::default());
        let (status, body) = self.send(request).await?;
        match status {
            StatusCode::OK => self.parse(&body).map(Some),
            StatusCode::NOT_FOUND => Ok(None),
            status => Err(self.rejected(status, &body)),
        }
    }

    /// Whether the API server answers at all. An error is an answer, too.
    pub(crate) async fn answers(&self) -> bool {
        let request = Request::new(NODES).get("any", &GetParams::default());
        self.send(request).await.is_ok()
    }
}

#[cfg(test)]
mod tests;
