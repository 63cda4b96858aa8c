//! Adopts a running cluster, or one of its machines, without changing any machine
//! [adopt-what-runs].
//!
//! [`plan`] reads the machines and the stored objects, and derives objects that describe what the
//! machines run. [`write()`] stores those objects.

mod credential;
mod error;
mod files;
mod matched;
mod members;
mod rivals;
mod stored;
mod write;

pub use credential::{credential_from_bundle, renew_if_expired};
pub use error::AdoptError;
pub use files::{errors_in, read_patches, write_files};
pub use matched::wait_for_first_unconfirmed;
pub use stored::check_installed;
pub use write::write;

use crate::actions::api::gitops::manifest;
use crate::actions::config::validate::check_object;
use crate::runtime::clock;
use ichor_certs::SecretsBundle;
use ichor_core::common::text::hash;
use ichor_core::setup::adopt::{self, Blocked, Input, Member, NoBundle, OwnFile, Plan, Stored};
use ichor_crds::{Acceptance, AccessMode};
use ichor_machineconfig::{Keys, Secrets};
use ichor_talos::{Credential, Dialer};
use kube::Client;
use members::{Finder, Found};
use std::fmt;
use std::net::IpAddr;

/// What to adopt. `Debug` does not show the bundle.
#[derive(Clone)]
pub struct Request {
    /// Name of the TalosCluster.
    pub cluster: String,
    /// Namespace of Ichor.
    pub namespace: String,
    /// A credential with the role `os:admin`.
    pub credential: Credential,
    /// The machines to adopt.
    pub members: Members,
    /// The text of the secrets bundle. A stored bundle takes precedence. If there is neither, the
    /// bundle is taken from a control plane.
    pub bundle: Option<String>,
    /// `kubernetesAccess` of the cluster. By default, it is detected.
    pub access: Option<AccessMode>,
    /// The user's patch files. A file is kept as a patch if it matches what machines run.
    pub files: Vec<OwnFile>,
    /// The entry for `spec.accept` that allows a Talos version that Ichor was not tested with.
    pub untested_talos: Option<Acceptance>,
}

impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Request({}, {:?})", self.cluster, self.members)
    }
}

/// The machines to adopt.
#[derive(Clone, Debug)]
pub enum Members {
    /// The machines at these addresses, and all others of their cluster.
    Find {
        /// Addresses that may be those of load balancers.
        endpoints: Vec<IpAddr>,
        /// Addresses of machines.
        nodes: Vec<IpAddr>,
    },
    /// Only the machines at these addresses.
    Only(Vec<IpAddr>),
    /// One more machine of an existing cluster. The stored objects must already describe its
    /// configuration (record 0136).
    Add(IpAddr),
}

/// The Kubernetes API in which Ichor runs.
#[derive(Clone, Copy)]
pub struct Kubernetes<'a> {
    /// A client with the permissions of the user.
    pub client: &'a Client,
    /// The root CAs of the API server, in DER. They show whether this API server belongs to the
    /// adopted cluster.
    pub roots: &'a [Vec<u8>],
}

/// A plan with the secrets that it needs. `Debug` does not show them.
pub struct Adoption {
    /// The objects to write, and the machines that cannot be adopted.
    pub plan: Plan,
    /// The text of the secrets bundle, to be stored in the Secret that the cluster names. `None` if
    /// that Secret already exists.
    pub bundle: Option<String>,
}

impl fmt::Debug for Adoption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.plan.fmt(f)
    }
}

/// Plans an adoption and writes its objects, without asking for confirmation. It is safe to call
/// this function again after any failure.
pub async fn adopt(
    client: &Client,
    dialer: &Dialer,
    request: &Request,
) -> Result<Plan, AdoptError> {
    let kubernetes = Kubernetes { client, roots: &[] };
    let adoption = plan(Some(kubernetes), dialer, request).await?;
    Box::pin(write(client, adoption)).await
}

/// Reads the machines and the stored objects, and plans the adoption. Nothing is changed. Without
/// `kubernetes`, the plan assumes that no objects exist.
pub async fn plan(
    kubernetes: Option<Kubernetes<'_>>,
    dialer: &Dialer,
    request: &Request,
) -> Result<Adoption, AdoptError> {
    let (stored, stored_bundle) = match kubernetes {
        Some(api) => stored::read(api.client, request).await?,
        None => (Stored::default(), None),
    };
    let only_adds = matches!(request.members, Members::Add(_));
    if only_adds && stored.cluster.is_none() {
        return Err(AdoptError::NoCluster(request.cluster.clone()));
    }
    let mut finder = Finder::start(dialer, request, &stored).await?;
    let is_bundle_stored = stored_bundle.is_some();
    let bundle_text = match stored_bundle.or_else(|| request.bundle.clone()) {
        Some(bundle_text) => bundle_text,
        None => bundle_from_control_plane(finder.members(), finder.blocked())?,
    };
    let bundle =
        SecretsBundle::parse(bundle_text.as_bytes()).map_err(AdoptError::unusable_bundle)?;
    let secrets = Secrets::parse(&bundle_text).map_err(AdoptError::unusable_bundle)?;
    let ca = bundle
        .kubernetes_ca(clock::now())
        .map_err(AdoptError::unusable_bundle)?
        .certificate_der()
        .to_vec();
    // The client belongs to the adopted cluster if its API server has the CA of the bundle.
    let adopted_cluster_client = kubernetes
        .filter(|api| api.roots.contains(&ca))
        .map(|api| api.client);
    finder.add_nodes(adopted_cluster_client).await;
    let Found {
        members,
        mut unread,
        notes,
    } = finder.finish();
    let stored_spec = stored.cluster.as_ref().map(|cluster| &cluster.spec);
    let detected_access = if adopted_cluster_client.is_some() {
        AccessMode::OwnCluster
    } else {
        AccessMode::Bundle
    };
    let access = request
        .access
        .or(stored_spec.map(|spec| spec.kubernetes_access))
        .unwrap_or(detected_access);
    let secret_name = bundle_secret_name(&request.cluster, &secrets);
    let planned = adopt::plan(&Input {
        cluster: &request.cluster,
        namespace: &request.namespace,
        bundle: stored_spec.map_or(&secret_name, |spec| &spec.secrets_bundle_ref.name),
        secrets: &secrets,
        access,
        members: &members,
        stored: &stored,
        files: &request.files,
        only_adds,
        untested_talos: request.untested_talos.as_ref(),
    });
    let mut plan = planned.map_err(|mut blocked| {
        blocked.append(&mut unread);
        AdoptError::NoControlPlane(blocked)
    })?;
    plan.blocked.append(&mut unread);
    plan.notes.extend(notes);
    plan.notes
        .extend(rivals::warnings(adopted_cluster_client, &members).await);
    AdoptError::check_plan(&plan)?;
    // Check a new TalosCluster here, because admission never sees it if the user asks only for a
    // dry run or for files.
    if stored.cluster.is_none() {
        let checked = Box::pin(check_object(&manifest(&plan.cluster))).await;
        checked.map_err(|error| AdoptError::InvalidCluster(error.to_string()))?;
    }
    let bundle = (!is_bundle_stored).then_some(bundle_text);
    Ok(Adoption { plan, bundle })
}

/// Returns the name for a new Secret with the secrets bundle.
///
/// The name contains a hash of the keys, so that different keys never replace each other. The
/// Secret of a deleted cluster with the same name may be the only copy of that cluster's keys.
fn bundle_secret_name(cluster: &str, secrets: &Secrets) -> String {
    let keys_hash = if secrets.has_entries() {
        hash(&secrets.to_yaml())
    } else {
        Keys::of_bundle(secrets).hash()
    };
    format!("{cluster}-bundle-{keys_hash:.8}")
}

/// Takes the secrets bundle from a control plane. If no control plane was read, the error lists the
/// `unread` machines, because they are the likely cause.
fn bundle_from_control_plane<'a>(
    members: impl Iterator<Item = &'a Member>,
    unread: &[Blocked],
) -> Result<String, AdoptError> {
    adopt::bundle_of(members).map_err(|why| {
        if why == NoBundle::NoControlPlane && !unread.is_empty() {
            return AdoptError::NoControlPlane(unread.to_vec());
        }
        AdoptError::NoBundle(why)
    })
}
