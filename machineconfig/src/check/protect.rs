//! Protects settings from patches: the identity, credentials and trust settings of a cluster [patches-keep-trust], and
//! fields that the specs of Ichor set [patches-keep-specs].

mod exceptions;

pub use exceptions::{Circumstances, Forbidden};

use crate::check::node::NodeChanges;
use crate::check::reject::{Rejection, rejections};
use crate::config::Config;
use crate::settings::sample::{CONTRACTS, default_config, sample};
use crate::talos::schema::{OLDEST_MINOR, minor};
use crate::{Error, Patch, merge::normalize, talos::schema};
use serde_json::Value;
use std::borrow::Borrow;
use std::fmt;
use std::sync::{LazyLock, OnceLock};

/// Protected fields of the main document: keys, CAs, tokens, identity, and access to the Talos API.
const MAIN: [&str; 16] = [
    "machine.ca",
    "machine.acceptedCAs",
    "machine.token",
    "machine.features.rbac",
    "machine.features.apidCheckExtKeyUsage",
    "machine.features.kubernetesTalosAPIAccess",
    "cluster.id",
    "cluster.secret",
    "cluster.token",
    "cluster.aescbcEncryptionSecret",
    "cluster.secretboxEncryptionSecret",
    "cluster.ca",
    "cluster.acceptedCAs",
    "cluster.aggregatorCA",
    "cluster.serviceAccount",
    "cluster.etcd.ca",
];

/// Documents that are protected as a whole.
const DOCUMENTS: [&str; 7] = [
    "DiscoveryIdentityConfig",
    "EtcdCAConfig",
    "KubeAPIServerCAConfig",
    "KubeAggregatorCAConfig",
    "KubeEtcdEncryptionConfig",
    "KubeServiceAccountConfig",
    "KubeTalosAPIAccessConfig",
];

/// Arguments that would replace a CA or key of a component, with the documents and fields that contain arguments.
const ARGUMENTS: [(&str, &str, &[&str]); 8] = [
    ("v1alpha1", "cluster.apiServer.extraArgs", &API_SERVER),
    ("v1alpha1", "cluster.controllerManager.extraArgs", &MANAGER),
    ("v1alpha1", "cluster.etcd.extraArgs", &ETCD),
    ("v1alpha1", "machine.kubelet.extraArgs", &KUBELET),
    ("EtcdMemberConfig", "extraArgs", &ETCD),
    ("KubeAPIServerConfig", "extraArgs", &API_SERVER),
    ("KubeControllerManagerConfig", "extraArgs", &MANAGER),
    ("KubeletConfig", "extraArgs", &KUBELET),
];
const API_SERVER: [&str; 8] = [
    "client-ca-file",
    "encryption-provider-config",
    "etcd-cafile",
    "kubelet-certificate-authority",
    "requestheader-client-ca-file",
    "service-account-key-file",
    "service-account-signing-key-file",
    "token-auth-file",
];
const MANAGER: [&str; 4] = [
    "cluster-signing-cert-file",
    "cluster-signing-key-file",
    "root-ca-file",
    "service-account-private-key-file",
];
const ETCD: [&str; 2] = ["peer-trusted-ca-file", "trusted-ca-file"];
const KUBELET: [&str; 2] = ["client-ca-file", "bootstrap-kubeconfig"];

/// Fields that a spec of Ichor sets, by document, with the field of the spec. Admission checks the values there: the
/// networks of a cluster with machines and the roles of machines are immutable, and the names of Nodes are unique.
const SPECS: [(&str, &[&str], &str); 8] = [
    (schema::MAIN, &["machine.type"], ROLE),
    (
        schema::MAIN,
        &[
            "cluster.network.dnsDomain",
            "cluster.network.podSubnets",
            "cluster.network.serviceSubnets",
            "cluster.apiServer.extraArgs.service-cluster-ip-range",
            "cluster.controllerManager.extraArgs.cluster-cidr",
            "cluster.controllerManager.extraArgs.service-cluster-ip-range",
        ],
        NETWORK,
    ),
    (
        "KubeNetworkConfig",
        &["dnsDomain", "podSubnets", "serviceSubnets"],
        NETWORK,
    ),
    (
        "KubeAPIServerConfig",
        &["extraArgs.service-cluster-ip-range"],
        NETWORK,
    ),
    (
        "KubeControllerManagerConfig",
        &[
            "extraArgs.cluster-cidr",
            "extraArgs.service-cluster-ip-range",
        ],
        NETWORK,
    ),
    (
        schema::MAIN,
        &[
            "machine.network.hostname",
            "machine.kubelet.extraArgs.hostname-override",
        ],
        HOSTNAME,
    ),
    ("HostnameConfig", &["hostname"], HOSTNAME),
    ("KubeletConfig", &["extraArgs.hostname-override"], HOSTNAME),
];
const NETWORK: &str = "spec.network of the TalosCluster";
const HOSTNAME: &str = "spec.hostname of the TalosMachine";
const ROLE: &str = "spec.role of the TalosMachine";

/// The protected fields that differ between two configurations.
pub fn protected_changes(before: &Config, after: &Config) -> Vec<&'static Protected> {
    Trusted::of(before).changes(&Trusted::of(after))
}

/// Whether a path in a document is in a field for identity, credentials or trust.
pub(crate) fn covers(kind: &str, path: &[&str]) -> bool {
    PROTECTED.iter().any(|field| {
        let parts: Vec<&str> = field.parts().collect();
        field.spec.is_none() && field.kind == kind && path.starts_with(&parts)
    })
}

/// A field that patches may not change. Its text is the path.
#[derive(Debug, PartialEq, Eq)]
pub struct Protected {
    kind: &'static str,
    /// Empty for a whole document.
    path: String,
    /// The field of Ichor's objects that sets it; `None` for identity, credentials and trust settings.
    pub spec: Option<&'static str>,
}

/// The result of testing a patch.
#[derive(Clone, Debug)]
pub struct Trial {
    /// The protected fields that the patch would change with any secrets. Setting the value of the sample still changes
    /// a real cluster. [`Self::forbidden`] leaves out those that are allowed.
    pub protected: Vec<&'static Protected>,
    /// Reasons why Talos would reject the configuration.
    pub rejections: Vec<Rejection>,
    /// The labels and taints that the patch gives the machine's Kubernetes Node.
    pub node: NodeChanges,
    trusted: Trusted,
    /// The fields of specs to which the patch gives the same value in any configuration, with the items of that value.
    assigned: Vec<(&'static Protected, Vec<String>)>,
}

impl Trial {
    /// The protected fields that differ after another patch of the same configuration.
    pub fn protected_changes(&self, other: &Self) -> Vec<&'static Protected> {
        self.trusted.changes(&other.trusted)
    }
}

impl Patch {
    /// Applies the patch to a representative configuration (such as a [`sample`](crate::sample())), and returns the
    /// problems of the result. Like a render, it skips deletions of values that do not exist.
    pub fn try_on(&self, base: &Config) -> Result<Trial, Error> {
        self.try_with(base, &Baseline::of(base))
    }

    /// Like [`Self::try_on`] with the [`sample`](crate::sample()) of a contract, which is prepared only once. `None` if the
    /// contract has no sample.
    pub fn try_on_sample(
        &self,
        contract: &str,
        control_plane: bool,
    ) -> Option<Result<Trial, Error>> {
        let version = minor(contract)?;
        let base = default_config(version, control_plane)?;
        let roles = BASELINES.get(version.checked_sub(OLDEST_MINOR)?)?;
        let baseline = roles.get(usize::from(control_plane))?;
        Some(self.try_with(base, baseline.get_or_init(|| Baseline::of(base))))
    }

    /// Like [`Self::try_on_sample`]. A patch that fails alone is tried after the `earlier` ones, because it may change
    /// what they add, or require that they delete a document.
    pub fn try_after(
        &self,
        earlier: impl IntoIterator<Item = impl Borrow<Self>>,
        contract: &str,
        control_plane: bool,
    ) -> Option<Result<Trial, Error>> {
        let alone = self.try_on_sample(contract, control_plane)?;
        if alone.as_ref().is_ok_and(|it| it.rejections.is_empty()) {
            return Some(alone);
        }
        let base = earlier
            .into_iter()
            .fold(sample(contract, control_plane)?, |base, patch| {
                let changed = patch.borrow().change(base.clone(), &mut Vec::new());
                changed.unwrap_or(base)
            });
        Some(self.try_on(&base))
    }

    fn try_with(&self, base: &Config, baseline: &Baseline) -> Result<Trial, Error> {
        let mut missing = Vec::new();
        let result = self.change(base.clone(), &mut missing)?;
        let rejections = rejections(base, &result);
        let node = NodeChanges::between(base, &result);
        let trusted = Trusted::of(&result);
        drop(result); // the next one may be as large
        let mut protected = baseline.trusted.changes(&trusted);
        // A real configuration may have the value.
        for field in PROTECTED.iter().filter(|_| !missing.is_empty()) {
            let path = field.to_string();
            let mut rests = missing.iter().filter_map(|it| it.path.strip_prefix(&path));
            let is_deleted = rests.any(|rest| rest.is_empty() || rest.starts_with(['.', '[', ':']));
            if is_deleted && !protected.contains(&field) {
                protected.push(field);
            }
        }
        // The patch may test or move values that only the other configuration lacks. That it fails is not a change.
        let mut assigned = Vec::new();
        if let Ok(result) = self.change(baseline.other.clone(), &mut Vec::new()) {
            let other = Trusted::of(&result);
            let changes = baseline.other_trusted.changes(&other).into_iter();
            let new: Vec<_> = changes.filter(|it| !protected.contains(it)).collect();
            protected.extend(new);
            let same = protected.iter().copied();
            let same = same.filter(|it| it.spec.is_some() && trusted.get(it) == other.get(it));
            assigned.extend(same.map(|it| (it, items(trusted.get(it)))));
        }
        protected
            .retain(|it| !(schema::SAFEGUARDS.contains(&it.name()) && trusted.get(it) == [true]));
        Ok(Trial {
            protected,
            rejections,
            node,
            trusted,
            assigned,
        })
    }
}

/// The texts in lists, and in arguments such as `a,b`.
fn items(values: &[Value]) -> Vec<String> {
    let each = values.iter().flat_map(|value| match value {
        Value::Array(list) => items(list),
        Value::String(text) => text.split(',').map(str::to_owned).collect(),
        _ => Vec::new(),
    });
    each.collect()
}

/// The parts of a trial that do not depend on the patch.
struct Baseline {
    trusted: Trusted,
    /// The configuration with other secrets.
    other: Config,
    other_trusted: Trusted,
}

impl Baseline {
    fn of(base: &Config) -> Self {
        let other = with_other_secrets(base);
        Self {
            trusted: Trusted::of(base),
            other_trusted: Trusted::of(&other),
            other,
        }
    }
}

/// The baselines of the samples, by contract and role.
static BASELINES: [[OnceLock<Baseline>; 2]; CONTRACTS.len()] =
    [const { [OnceLock::new(), OnceLock::new()] }; CONTRACTS.len()];

/// Every protected field.
static PROTECTED: LazyLock<Vec<Protected>> = LazyLock::new(|| {
    let field = |kind, path, spec| Protected { kind, path, spec };
    let main = MAIN.map(|path| field(schema::MAIN, path.to_owned(), None));
    let arguments = ARGUMENTS.iter().flat_map(|(kind, path, names)| {
        let paths = names.iter().map(move |name| format!("{path}.{name}"));
        paths.map(move |path| field(kind, path, None))
    });
    let documents = DOCUMENTS.map(|kind| field(kind, String::new(), None));
    let specs = SPECS.iter().flat_map(|(kind, paths, spec)| {
        let paths = paths.iter().map(|path| (*path).to_owned());
        paths.map(move |path| field(kind, path, Some(*spec)))
    });
    let trust = main.into_iter().chain(documents).chain(arguments);
    trust.chain(specs).collect()
});

impl Protected {
    /// The names of the fields from the top of the document to this one.
    fn parts(&self) -> impl Iterator<Item = &str> {
        self.path.split('.').filter(|part| !part.is_empty())
    }

    /// The name of the field without its parents.
    pub fn name(&self) -> &str {
        self.parts().last().unwrap_or_default()
    }
}

impl fmt::Display for Protected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.kind, self.path.as_str()) {
            (schema::MAIN, path) => f.write_str(path),
            (kind, "") => f.write_str(kind),
            (kind, path) => write!(f, "{kind}: {path}"),
        }
    }
}

/// Replaces every protected value with a different text, except the role, which is that of all machines with this
/// configuration.
fn with_other_secrets(config: &Config) -> Config {
    let mut config = config.clone();
    let mut number = 0;
    for field in PROTECTED.iter().filter(|it| it.spec != Some(ROLE)) {
        for document in &mut config.documents {
            let start = (document.id.kind == field.kind).then_some(&mut document.value);
            let mut parts = field.parts();
            let found =
                start.and_then(|start| parts.try_fold(start, |value, part| value.get_mut(part)));
            if let Some(value) = found {
                replace(value, &mut number);
            }
        }
    }
    config
}

fn replace(value: &mut Value, number: &mut u32) {
    match value {
        Value::String(text) => {
            *number += 1;
            *text = format!("{number:08}"); // base64 as well, which keys are
        }
        Value::Array(items) => items.iter_mut().for_each(|it| replace(it, number)),
        Value::Object(fields) => {
            let fields = fields.iter_mut();
            let fields = fields.filter(|(key, _)| *key != "kind" && *key != "apiVersion");
            fields.for_each(|(_, it)| replace(it, number));
        }
        _ => {}
    }
}

/// The values of the protected fields without empty ones, in the order of [`PROTECTED`].
#[derive(Clone)]
struct Trusted(Vec<Vec<Value>>);

impl Trusted {
    fn of(config: &Config) -> Self {
        let mut values = vec![Vec::new(); PROTECTED.len()];
        for document in config.documents() {
            let normalized = normalize::of(document);
            for (field, values) in PROTECTED.iter().zip(&mut values) {
                let mut parts = field.parts();
                let start = (field.kind == document.kind()).then_some(&normalized);
                let found = start.and_then(|start| parts.try_fold(start, |it, part| it.get(part)));
                values.extend(found.cloned());
            }
        }
        Self(values)
    }

    fn get(&self, field: &Protected) -> &[Value] {
        let found = PROTECTED.iter().zip(&self.0).find(|(it, _)| *it == field);
        found.map_or(&[], |(_, values)| values)
    }

    /// The fields that differ.
    fn changes(&self, other: &Self) -> Vec<&'static Protected> {
        let values = self.0.iter().zip(&other.0);
        let changed = PROTECTED
            .iter()
            .zip(values)
            .filter(|(_, (old, new))| old != new);
        changed.map(|(field, _)| field).collect()
    }
}

impl fmt::Debug for Trusted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Trusted") // the values are secrets
    }
}
