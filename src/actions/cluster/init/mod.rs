//! Creates a cluster that runs Ichor and manages itself, from machines in maintenance mode and without a controller.
//!
//! [`Init::open`] checks the request and reads the state folder. [`Init::plan`] reads the machines, and a person confirms them. [`Init::run`]
//! stores the keys, installs Talos, installs Ichor, and adopts the cluster. A run that was killed continues from the folder.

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
pub(in crate::actions) use plan::{check_installer, patiently, sighted};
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
const YEAR: SignedDuration = SignedDuration::from_hours(365 * 24);

/// The cluster to create. There is no `Debug`, because patches may contain passwords.
pub struct Request {
    /// Its name and settings. The object is only rendered: adoption stores another one.
    pub cluster: TalosCluster,
    /// Its machines. The first control plane bootstraps etcd.
    pub machines: Vec<MachineRequest>,
    /// Patches of their configurations.
    pub patches: Vec<TalosConfigPatch>,
    /// The image of Ichor.
    pub image: String,
    /// The state folder.
    pub folder: PathBuf,
    /// The file that gets a context for Kubernetes, instead of the default one.
    pub kubeconfig: Option<PathBuf>,
    /// The file that gets a context for Talos, instead of the default one.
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
    /// Its address, which it keeps.
    pub address: NodeAddress,
    /// Its role.
    pub role: MachineRole,
    /// Its host name.
    pub hostname: Option<String>,
    /// The disk to install Talos on: its serial number, WWID or path.
    pub disk: Option<String>,
}

/// The work on one state folder.
pub struct Init {
    request: Request,
    folder: Folder,
    state: State,
    keys: Keys,
    dialer: Dialer,
    listed: Vec<Listed>,
}

/// A machine of the request, with its record's key and its configuration.
struct Listed {
    uuid: String,
    address: NodeAddress,
    rendered: Rendered,
}

impl Init {
    /// Checks the request, and opens its state folder.
    pub fn open(request: Request) -> Result<Self> {
        let errors = request.errors();
        ensure!(errors.is_empty(), "{}", errors.join("\n"));
        let folder = Folder::open(&request.folder)?;
        let (state, keys) = folder.read()?;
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
            listed: Vec::new(),
        })
    }

    /// Whether an earlier run has done everything.
    pub fn is_finished(&self) -> bool {
        self.state.finished
    }

    /// Returns the path of the secrets bundle.
    pub fn bundle(&self) -> PathBuf {
        self.folder.bundle()
    }

    /// Does the work, after a person has confirmed every [`Candidate`] of the plan. Returns the context for kubectl.
    pub async fn run(&mut self, report: &mut dyn FnMut(Event)) -> Result<Merged, InitError> {
        let mut progress = Progress::new(report, self.request.timeout);
        self.folder.save(&self.state)?;
        self.folder.save_keys(&self.keys)?;
        progress.done(format!("keys saved in {}", self.bundle().display()));
        // With them, a person can look at a cluster that does not start.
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

    fn merge_contexts(&self) -> Result<(Merged, Merged)> {
        let (request, now) = (&self.request, clock::now());
        let machines = request.machines.iter();
        let control_planes = machines.filter(|it| it.role == MachineRole::ControlPlane);
        let endpoints = control_planes.map(|it| it.address.to_string()).collect();
        let (ca, name) = (self.keys.bundle.os_ca(now)?, request.cluster.name_any());
        let talos = ClientConfig::talos(ca, &name, endpoints, TalosRole::Admin, YEAR, now)?;
        let kubernetes = self.kubeconfig(YEAR)?;
        Ok((
            talos.merge_into(request.talosconfig.as_deref(), now)?,
            kubernetes.merge_into(request.kubeconfig.as_deref(), now)?,
        ))
    }
}

impl Request {
    /// Returns all errors that need no machine. Admission would find them only after the machines were installed [report-all-errors].
    fn errors(&self) -> Vec<String> {
        let addresses: Vec<_> = self.machines.iter().map(|it| it.address).collect();
        let settings = ichor_webhook::Settings {
            allow_local_addresses: self.allow_local_addresses,
            ..ichor_webhook::Settings::new(NAMESPACE)
        };
        let mut errors = ichor_webhook::check_new_cluster(&self.cluster, &addresses, &settings);
        let (cluster, spec) = (self.cluster.name_any(), &self.cluster.spec);
        let hostnames = self.machines.iter().filter_map(|it| it.hostname.as_deref());
        let domain = spec
            .network
            .as_ref()
            .and_then(|it| it.dns_domain.as_deref());
        let sans = spec
            .cert_sans
            .iter()
            .filter(|it| it.parse::<std::net::IpAddr>().is_err());
        let sans = sans.map(|it| it.trim_start_matches("*."));
        let names = hostnames.clone().chain(domain).chain(sans);
        let is_name = |name: &str| is_object_name(name) && name.split('.').all(|it| it.len() < 64);
        errors.extend(names.filter(|name| !is_name(name)).map(|name| {
            format!("{name:?} is not a name of lower-case letters, digits, dashes and dots")
        }));
        if cluster.len() > 63 {
            errors.push("the name of a cluster may have at most 63 characters".to_owned());
        }
        if Minor::of(&spec.kubernetes_version).is_some_and(|it| it < OLDEST_KUBERNETES) {
            errors.push(format!("Ichor runs only on Kubernetes {OLDEST_KUBERNETES} or later; change --kubernetes-version"));
        }
        if !spec.endpoint.starts_with("https://") {
            errors.push("the endpoint must be a URL such as https://10.5.0.10:6443".to_owned());
        }
        let twice = [
            repeated(addresses.iter()).map(|it| format!("address {it}")),
            repeated(hostnames.filter_map(node_name)).map(|it| format!("host name {it}")),
            repeated(self.patches.iter().map(TalosConfigPatch::name_any))
                .map(|it| format!("TalosConfigPatch {it}")),
        ];
        errors.extend(
            twice
                .iter()
                .flatten()
                .map(|it| format!("{it} is given twice")),
        );
        let secret = self
            .patches
            .iter()
            .filter(|it| it.spec.secret_ref.is_some());
        errors.extend(secret.map(|patch| {
            let name = patch.name_any();
            format!("TalosConfigPatch {name} refers to a Secret, but there is no cluster yet; give its text in a file")
        }));
        errors
    }
}

fn repeated<T: Clone + Eq + Hash>(mut all: impl Iterator<Item = T>) -> Option<T> {
    let mut seen = HashSet::new();
    all.find(|item| !seen.insert(item.clone()))
}
