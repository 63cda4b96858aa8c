//! Adopts a running cluster, or one of its machines: reads the machines and the stored objects, plans, and writes [adopt-what-runs]. No
//! machine is changed.

mod credential;
mod error;
mod files;
mod matched;
mod members;
mod rivals;
mod stored;
mod write;

pub use credential::{credential_from_bundle, unexpired};
pub use error::AdoptError;
pub use files::{errors_in, read_patches, write_files};
pub use matched::unmatched;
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
use members::Finder;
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
    /// The machines.
    pub members: Members,
    /// The secrets bundle, unless one is stored. By default, it is taken from a control plane.
    pub bundle: Option<String>,
    /// `kubernetesAccess` of the cluster. By default, it is detected.
    pub access: Option<AccessMode>,
    /// The patch files to keep where they explain what machines run.
    pub files: Vec<OwnFile>,
    /// The entry of `spec.accept` that allows a Talos that Ichor does not know.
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
    /// One machine, which the stored objects must describe (record 0136).
    Add(IpAddr),
}

/// The Kubernetes API in which Ichor runs.
#[derive(Clone, Copy)]
pub struct Kubernetes<'a> {
    /// A client with the rights of the user.
    pub client: &'a Client,
    /// The root CAs of its API server, in DER.
    pub roots: &'a [Vec<u8>],
}

/// A plan with the secrets that it needs. `Debug` does not show them.
pub struct Adoption {
    /// The plan.
    pub plan: Plan,
    /// The bundle for the Secret that the cluster names. `None` if that exists.
    pub bundle: Option<String>,
}

impl fmt::Debug for Adoption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.plan.fmt(f)
    }
}

/// Plans and writes without a question. After any failure, it can be called again.
pub async fn adopt(
    client: &Client,
    dialer: &Dialer,
    request: &Request,
) -> Result<Plan, AdoptError> {
    let kubernetes = Kubernetes { client, roots: &[] };
    let adoption = plan(Some(kubernetes), dialer, request).await?;
    Box::pin(write(client, adoption)).await
}

/// Reads everything, and changes nothing. Without `kubernetes`, no objects are assumed to exist.
pub async fn plan(
    kubernetes: Option<Kubernetes<'_>>,
    dialer: &Dialer,
    request: &Request,
) -> Result<Adoption, AdoptError> {
    let (stored, stored_bundle) = match kubernetes {
        Some(it) => stored::read(it.client, request).await?,
        None => (Stored::default(), None),
    };
    let only_adds = matches!(request.members, Members::Add(_));
    if only_adds && stored.cluster.is_none() {
        return Err(AdoptError::NoCluster(request.cluster.clone()));
    }
    let mut finder = Finder::start(dialer, request, &stored).await?;
    let is_stored = stored_bundle.is_some();
    let text = match stored_bundle.or_else(|| request.bundle.clone()) {
        Some(text) => text,
        None => bundle_of(finder.members(), finder.blocked())?,
    };
    let bundle = SecretsBundle::parse(text.as_bytes()).map_err(AdoptError::bundle)?;
    let secrets = Secrets::parse(&text).map_err(AdoptError::bundle)?;
    let ca = bundle.kubernetes_ca(clock::now());
    let ca = ca.map_err(AdoptError::bundle)?.certificate_der().to_vec();
    let own = kubernetes.filter(|it| it.roots.contains(&ca));
    finder.add_nodes(own.map(|it| it.client)).await;
    let (members, mut unread, notes) = finder.finish();
    let spec = stored.cluster.as_ref().map(|it| &it.spec);
    let access = request.access.or(spec.map(|it| it.kubernetes_access));
    // The Secret of a deleted cluster may be the only copy of its keys, so other keys get another name.
    let keys = if secrets.has_entries() {
        hash(&secrets.to_yaml())
    } else {
        Keys::of_bundle(&secrets).hash()
    };
    let name = format!("{}-bundle-{keys:.8}", request.cluster);
    let planned = adopt::plan(&Input {
        cluster: &request.cluster,
        namespace: &request.namespace,
        bundle: spec.map_or(&name, |it| &it.secrets_bundle_ref.name),
        secrets: &secrets,
        access: access.unwrap_or(own.map_or(AccessMode::Bundle, |_| AccessMode::OwnCluster)),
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
        .extend(rivals::warnings(own.map(|it| it.client), &members).await);
    AdoptError::check(&plan)?;
    // No admission sees a dry run or a file.
    if stored.cluster.is_none() {
        let checked = Box::pin(check_object(&manifest(&plan.cluster))).await;
        checked.map_err(|error| AdoptError::InvalidCluster(error.to_string()))?;
    }
    let bundle = (!is_stored).then_some(text);
    Ok(Adoption { plan, bundle })
}

/// A control plane that was not read explains more than the missing bundle.
fn bundle_of<'a>(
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
