//! Decides when a patch may set a protected field after all [patches-keep-specs]
//! [patches-keep-trust].

use super::{Protected, Trial};
use crate::talos::kinds::{self, Patches};
use crate::talos::protected::{HOSTNAME, NETWORK};
use ichor_crds::text::quoted;
use ichor_crds::{TalosClusterSpec, TalosConfigPatchSpec};

/// The facts that decide whether a patch may set a protected field.
#[derive(Clone, Copy, Debug)]
pub struct Circumstances<'a> {
    /// The patch.
    pub patch: &'a TalosConfigPatchSpec,
    /// The cluster of the patch, or `None` if the cluster does not exist yet.
    pub cluster: Option<&'a TalosClusterSpec>,
    /// Whether the target machine has a `spec.hostname`.
    pub has_hostname: bool,
    /// Whether the author may read the secrets bundle, and so already has full access to the Talos
    /// API.
    pub may_read_bundle: bool,
}

/// A change that a patch may not make.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Forbidden {
    /// The field.
    pub field: &'static Protected,
    /// What to do instead. `None` if the field can only be removed from the patch.
    pub remedy: Option<String>,
}

impl Protected {
    /// Whether the field's value comes from the secrets bundle.
    pub fn is_from_bundle(&self) -> bool {
        self.spec.is_none()
            && !self.is_api_access()
            && !self
                .parts()
                .any(|part| ["features", "extraArgs"].contains(&part))
    }

    /// Whether the field decides which Pods may use the Talos API.
    pub fn is_api_access(&self) -> bool {
        kinds::of(self.kind).is_some_and(|row| row.patches == Patches::WithBundle)
            || self.name() == "kubernetesTalosAPIAccess"
    }
}

impl Trial {
    /// Returns the changes to protected fields that are not allowed in these circumstances.
    pub fn forbidden(&self, circumstances: &Circumstances<'_>) -> Vec<Forbidden> {
        let forbidden = self.protected.iter().filter_map(|&field| {
            let assigned = self.assigned.iter().find(|(other, _)| *other == field);
            let value = assigned.map_or(&[][..], |(_, value)| value);
            // Each `?` skips a field that the patch may set.
            let remedy = match field.spec {
                Some(NETWORK) => Some(network_remedy(field, value, circumstances)?),
                Some(HOSTNAME) if field.name() == "hostname" && !value.is_empty() => {
                    Some(hostname_remedy(circumstances)?)
                }
                Some(spec) => Some(format!("set {spec} instead")),
                None if field.is_api_access() => Some(api_access_remedy(circumstances)?.to_owned()),
                None => None,
            };
            Some(Forbidden { field, remedy })
        });
        forbidden.collect()
    }
}

/// Returns the remedy for a patch that sets a network or the DNS domain. Returns `None` if the
/// patch only repeats the value of its cluster, or if the cluster does not exist yet.
fn network_remedy(
    field: &Protected,
    value: &[String],
    circumstances: &Circumstances<'_>,
) -> Option<String> {
    let remedy = format!("set {NETWORK} instead");
    if value.is_empty() {
        return Some(remedy);
    }
    let network = circumstances.cluster?.network.clone().unwrap_or_default();
    let (name, spec, default) = match field.name() {
        "dnsDomain" => (
            "dnsDomain",
            Vec::from_iter(network.dns_domain),
            "cluster.local",
        ),
        "podSubnets" | "cluster-cidr" => ("podCIDRs", network.pod_cidrs, "10.244.0.0/16"),
        _ => ("serviceCIDRs", network.service_cidrs, "10.96.0.0/12"),
    };
    if value == spec || (spec.is_empty() && value == [default]) {
        return None;
    }
    if circumstances.patch.secret_ref.is_some() {
        return Some(remedy);
    }
    let items: Vec<_> = value
        .iter()
        .take(4)
        .map(|entry| quoted(entry, 64))
        .collect();
    let line = match items.join(", ") {
        domain if name == "dnsDomain" => format!("{name}: {domain}"),
        networks => format!("{name}: [{networks}]"),
    };
    Some(format!(
        "{remedy}, before the cluster has machines: network: {{{line}}}"
    ))
}

/// Returns the remedy for a patch that sets a host name, or `None` if the patch may do so.
///
/// The patch must target exactly one machine, which has no `spec.hostname`. It must not come from a
/// Secret, because the name has to be compared with the names of other machines.
fn hostname_remedy(circumstances: &Circumstances<'_>) -> Option<String> {
    let patch = circumstances.patch;
    let alternative = if patch.secret_ref.is_some() {
        "move the host name from the Secret to a spec.patch"
    } else if patch.only_machine().is_none() {
        "list exactly one machine in spec.target.machines"
    } else if circumstances.has_hostname {
        "remove the one that it has"
    } else {
        return None;
    };
    Some(format!("set {HOSTNAME} instead, or {alternative}"))
}

/// Returns the remedy for a patch that gives Pods access to the Talos API, or `None` if its author
/// may read the secrets bundle. A patch from a Secret may never grant this access: a Secret is
/// edited without admission, so its author is unknown.
fn api_access_remedy(circumstances: &Circumstances<'_>) -> Option<&'static str> {
    if circumstances.patch.secret_ref.is_some() {
        Some(
            "move it from the Secret to a spec.patch, where admission checks who grants the access",
        )
    } else {
        (!circumstances.may_read_bundle).then_some(
            "this gives Pods access to the Talos API, and requires verb \"get\" on the Secret with the secrets bundle of the cluster",
        )
    }
}
