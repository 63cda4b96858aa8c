//! Creates a self-managing cluster from machines in maintenance mode, without an existing
//! controller.
//!
//! [`Init::open`] checks the request and reads the state folder. [`Init::plan`] reads the machines,
//! which the user then confirms. [`Init::run`] stores the keys, installs Talos, installs Ichor, and
//! adopts the cluster. If a run is interrupted, the next run continues from the state folder.

mod cilium;
mod error;
mod folder;
mod kubernetes;
mod machines;
mod manifests;
mod plan;
mod progress;

pub use error::InitError;
pub use manifests::NAMESPACE;
pub use plan::Candidate;
pub(in crate::actions) use plan::{check_installer, discovered_machine, probe_with_retries};
pub use progress::Event;
pub(in crate::actions) use progress::Progress;

use crate::actions::credentials::{ClientConfig, Merged};
use crate::runtime::clock;
use anyhow::{Result, ensure};
use folder::{Folder, Keys};
use ichor_core::common::version::{Minor, OLDEST_KUBERNETES};
use ichor_core::config::configuration::Rendered;
use ichor_core::setup::init::State;
use ichor_crds::{
    MachineRole, NodeAddress, TalosCluster, TalosConfigPatch, TalosRole, is_object_name, node_name,
};
use ichor_talos::{Dialer, DialerOptions};
use jiff::SignedDuration;
use kube::ResourceExt as _;
use std::collections::HashSet;
use std::hash::Hash;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// Validity of the user's talosconfig and kubeconfig, as with talosctl.
const CONTEXT_VALIDITY: SignedDuration = SignedDuration::from_hours(365 * 24);
/// Maximum length of one label of a DNS name, and of a cluster's name.
const DNS_LABEL_MAX: usize = 63;

/// The cluster to create. The type does not implement `Debug`, because patches may contain
/// passwords.
#[allow(clippy::struct_excessive_bools, reason = "they are flags")]
pub struct Request {
    /// The name and settings of the cluster. This object is only used to render the configurations.
    /// The TalosCluster that is stored later comes from the adoption.
    pub cluster: TalosCluster,
    /// Whether the user has chosen the cluster's version of Talos. Otherwise, the machines may raise it.
    pub has_talos_version: bool,
    /// Whether the Talos CA has an ML-DSA key.
    pub with_pqc: bool,
    /// The machines of the cluster. The first control plane bootstraps etcd.
    pub machines: Vec<MachineRequest>,
    /// The patches for the machine configurations.
    pub patches: Vec<TalosConfigPatch>,
    /// The container image of Ichor's controller.
    pub image: String,
    /// The state folder.
    pub folder: PathBuf,
    /// The kubeconfig to which the cluster's context is added. `None` means the default file.
    pub kubeconfig: Option<PathBuf>,
    /// The talosconfig to which the cluster's context is added. `None` means the default file.
    pub talosconfig: Option<PathBuf>,
    /// Whether calls of earlier runs are repeated if they had no effect [at-most-once].
    pub retry: bool,
    /// Time limit for each step.
    pub timeout: Duration,
    /// Whether loopback and link-local addresses may be dialled.
    pub allow_local_addresses: bool,
}

/// A machine of the cluster.
#[derive(Clone, Debug)]
pub struct MachineRequest {
    /// The address of the machine. It must stay the same after the installation.
    pub address: NodeAddress,
    /// Whether the machine becomes a control plane or a worker.
    pub role: MachineRole,
    /// The host name to give the machine.
    pub hostname: Option<String>,
    /// The disk to install Talos on: its serial number, WWID or path.
    pub disk: Option<String>,
}

/// One run of `ichor init`, which holds the lock on its state folder.
pub struct Init {
    request: Request,
    folder: Folder,
    state: State,
    keys: Keys,
    dialer: Dialer,
    planned: Vec<PlannedMachine>,
}

/// A machine of the request, with its rendered configuration.
struct PlannedMachine {
    /// The UUID of the machine, which is also its key in `State::machines`.
    uuid: String,
    address: NodeAddress,
    rendered: Rendered,
}

impl Init {
    /// Checks the request, and opens its state folder.
    pub fn open(mut request: Request) -> Result<Self> {
        let errors = request.errors();
        ensure!(errors.is_empty(), "{}", errors.join("\n"));
        let folder = Folder::open(&request.folder)?;
        let (state, keys) = folder.read(&request.cluster.spec.talos_version, request.with_pqc)?;
        if !request.has_talos_version
            && let Some(version) = &state.talos_version
        {
            request.cluster.spec.talos_version.clone_from(version);
        }

        let dialer = Dialer::new(DialerOptions {
            allow_local_addresses: request.allow_local_addresses,
            ..DialerOptions::new(Arc::new(clock::now))
        });
        Ok(Self {
            request,
            folder,
            state,
            keys,
            dialer,
            planned: Vec::new(),
        })
    }

    /// Whether an earlier run has completed the cluster.
    pub(crate) fn is_finished(&self) -> bool {
        self.state.finished
    }

    /// Returns the cluster's version of Talos, which is final after [`Self::plan`].
    pub fn talos_version(&self) -> &str {
        &self.request.cluster.spec.talos_version
    }

    /// Returns the path of the secrets bundle.
    pub fn bundle(&self) -> PathBuf {
        self.folder.bundle_path()
    }

    /// Creates the cluster, and returns the context that was added to the kubeconfig. Call this
    /// only after the user has confirmed every [`Candidate`] of the plan.
    pub async fn run(&mut self, report: &mut dyn FnMut(Event)) -> Result<Merged, InitError> {
        let mut progress = Progress::new(report, self.request.timeout);
        self.folder.save(&self.state)?;
        self.folder.save_keys(&self.keys)?;
        progress.done(format!("keys saved in {}", self.bundle().display()));
        // Save the contexts before the installation, so that the user can debug a cluster that does
        // not start.
        let (talos, kubernetes) = self.merge_contexts()?;
        for Merged { path, context, .. } in [&talos, &kubernetes] {
            progress.done(format!("context {context} saved in {}", path.display()));
        }
        self.install_talos(&mut progress).await?;
        let client = self
            .kubeconfig(SignedDuration::from_hours(24))?
            .client()
            .await?;
        Box::pin(self.install_cilium(&client, &mut progress)).await?;
        self.install_ichor(&client, &mut progress).await?;
        self.hand_over(&client, &mut progress).await?;
        self.store_cilium(&client).await?;
        self.state.finished = true;
        self.folder.save(&self.state)?;
        Ok(kubernetes)
    }

    /// Adds a context for the cluster to the talosconfig and to the kubeconfig. Returns both
    /// contexts in that order.
    fn merge_contexts(&self) -> Result<(Merged, Merged)> {
        let request = &self.request;
        let now = clock::now();
        let endpoints = request
            .machines
            .iter()
            .filter(|machine| machine.role == MachineRole::ControlPlane)
            .map(|machine| machine.address.to_string())
            .collect();
        let ca = self.keys.bundle.os_ca(now)?;
        let name = request.cluster.name_any();
        let talos = ClientConfig::talos(
            ca,
            &name,
            endpoints,
            TalosRole::Admin,
            CONTEXT_VALIDITY,
            now,
        )?;
        let kubernetes = self.kubeconfig(CONTEXT_VALIDITY)?;
        Ok((
            talos.merge_into(request.talosconfig.as_deref(), now)?,
            kubernetes.merge_into(request.kubeconfig.as_deref(), now)?,
        ))
    }
}

impl Request {
    /// Returns all errors that can be found without reading a machine [report-all-errors].
    /// Admission would find these errors only after the machines were installed.
    fn errors(&self) -> Vec<String> {
        let addresses: Vec<_> = self
            .machines
            .iter()
            .map(|machine| machine.address)
            .collect();
        let settings = ichor_webhook::Settings {
            allow_local_addresses: self.allow_local_addresses,
            ..ichor_webhook::Settings::new(NAMESPACE)
        };
        let mut errors = ichor_webhook::check_new_cluster(&self.cluster, &addresses, &settings);
        let cluster = self.cluster.name_any();
        let spec = &self.cluster.spec;
        let hostnames = self
            .machines
            .iter()
            .filter_map(|machine| machine.hostname.as_deref());
        let domain = spec
            .network
            .as_ref()
            .and_then(|network| network.dns_domain.as_deref());
        let dns_sans = spec
            .cert_sans
            .iter()
            .filter(|san| san.parse::<std::net::IpAddr>().is_err())
            .map(|san| san.trim_start_matches("*."));
        let names = hostnames.clone().chain(domain).chain(dns_sans);
        errors.extend(names.filter(|name| !is_dns_name(name)).map(|name| {
            format!("{name:?} is not a name of lower-case letters, digits, dashes and dots")
        }));
        if cluster.len() > DNS_LABEL_MAX {
            errors.push("the name of a cluster may have at most 63 characters".to_owned());
        }
        if Minor::of(&spec.kubernetes_version).is_some_and(|minor| minor < OLDEST_KUBERNETES) {
            errors.push(format!("Ichor runs only on Kubernetes {OLDEST_KUBERNETES} or later; change --kubernetes-version"));
        }
        if !spec.endpoint.starts_with("https://") {
            errors.push("the endpoint must be a URL such as https://10.5.0.10:6443".to_owned());
        }
        let duplicates = [
            first_duplicate(addresses.iter()).map(|address| format!("address {address}")),
            first_duplicate(hostnames.filter_map(node_name))
                .map(|name| format!("host name {name}")),
            first_duplicate(self.patches.iter().map(TalosConfigPatch::name_any))
                .map(|name| format!("TalosConfigPatch {name}")),
        ];
        for duplicate in duplicates.iter().flatten() {
            errors.push(format!("{duplicate} is given twice"));
        }
        for patch in &self.patches {
            if patch.spec.secret_ref.is_some() {
                let name = patch.name_any();
                errors.push(format!("TalosConfigPatch {name} refers to a Secret, but there is no cluster yet; give its text in a file"));
            }
        }
        errors
    }
}

fn is_dns_name(name: &str) -> bool {
    is_object_name(name) && name.split('.').all(|label| label.len() <= DNS_LABEL_MAX)
}

/// Returns the first value that occurs a second time.
fn first_duplicate<T: Clone + Eq + Hash>(mut values: impl Iterator<Item = T>) -> Option<T> {
    let mut seen = HashSet::new();
    values.find(|value| !seen.insert(value.clone()))
}
