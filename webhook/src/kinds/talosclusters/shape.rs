//! Validates the fields of a cluster. Stored values are not checked again.

use super::deletion::called;
use super::{Facts, Snapshot};
use crate::review::field::FieldError;
use crate::review::object_names::validate_reference;
use crate::rules::schematic::validate_schematic;
use crate::rules::versions::{Minor, NEWEST_TALOS, OLDEST_TALOS};
use ichor_core::common::version::Feature;
use ichor_core::config::contract::missing_patches;
use ichor_core::config::fleet::Fleet;
use ichor_crds::TalosCluster;
use ichor_crds::TalosClusterSpec;

pub(super) fn secret_name(facts: &Facts) -> Vec<FieldError> {
    let reference = facts.spec().map(|spec| &spec.secrets_bundle_ref);
    validate_reference("spec.secretsBundleRef.name", reference)
        .into_iter()
        .collect()
}

pub(super) fn schematic(facts: &Facts) -> Vec<FieldError> {
    let [new, old] = [facts.spec(), facts.old()].map(|spec| spec?.schematic.as_deref());
    validate_schematic("spec.schematic", new, old)
}

/// Requires supported, compatible versions.
pub(super) fn versions(facts: &Facts) -> Vec<FieldError> {
    let Some(spec) = facts.spec() else {
        return Vec::new();
    };
    let both =
        |spec: &TalosClusterSpec| (spec.talos_version.clone(), spec.kubernetes_version.clone());
    if facts.old().map(both) == Some(both(spec)) {
        return Vec::new();
    }
    let (talos, kubernetes) = (&spec.talos_version, &spec.kubernetes_version);
    let mut errors = Vec::new();
    let mut minor = |path: &'static str, version: &str, example: &str| {
        let minor = Minor::of(version);
        if minor.is_none() {
            let why = format!("must be a version such as {example}");
            errors.push(FieldError::invalid(path, version, why));
        }
        minor
    };
    let runs = minor("spec.talosVersion", talos, "v1.14.3");
    let on_it = minor("spec.kubernetesVersion", kubernetes, "v1.36.1");
    if let Some(why) = runs.and_then(|runs| runs.unsupported(&spec.accept)) {
        errors.push(FieldError::invalid("spec.talosVersion", talos, why));
    } else if let (Some(talos), Some(minor)) = (runs, on_it)
        && !talos.runs(minor)
    {
        let (oldest, newest) = talos.kubernetes();
        let why = format!("Talos {talos} supports Kubernetes {oldest} to {newest}");
        errors.push(FieldError::invalid(
            "spec.kubernetesVersion",
            kubernetes,
            why,
        ));
    }
    errors
}

/// Earlier versions of Talos have no volume ETCD.
pub(super) fn etcd_partition(facts: &Facts) -> Vec<FieldError> {
    let is_too_old = |spec: &TalosClusterSpec| {
        let size = spec
            .control_plane
            .as_ref()
            .and_then(|it| it.etcd_partition_size.as_ref());
        let contract = spec
            .version_contract
            .as_ref()
            .and_then(|it| Minor::of(&format!("{it}.0")));
        size.is_some()
            && contract.or(Minor::of(&spec.talos_version))
                < Some(Feature::EtcdPartition.since().minor)
    };
    let why = "needs Talos and spec.versionContract v1.14 or later; remove it, or raise them";
    let error = FieldError::forbidden("spec.controlPlane.etcdPartitionSize", why);
    Vec::from_iter(facts.spec().is_some_and(is_too_old).then_some(error))
}

/// Requires a contract that Ichor can render and that the cluster's Talos supports.
pub(super) fn contract(facts: &Facts) -> Vec<FieldError> {
    let path = "spec.versionContract";
    let Some(spec) = facts.spec() else {
        return Vec::new();
    };
    let Some(text) = &spec.version_contract else {
        return Vec::new();
    };
    // A lower Talos version may not support the stored contract.
    let lowers =
        |old: &TalosClusterSpec| Minor::of(&spec.talos_version) < Minor::of(&old.talos_version);
    let stays = |old: &TalosClusterSpec| old.version_contract.as_ref() == Some(text);
    if facts.old().is_some_and(|old| stays(old) && !lowers(old)) {
        return Vec::new();
    }
    let minor = Minor::of(&format!("{text}.0"));
    let talos = Minor::of(&spec.talos_version);
    let why = match (minor, talos) {
        (Some(minor), _) if !minor.is_known_talos() => {
            format!("Ichor supports the contracts {OLDEST_TALOS} to {NEWEST_TALOS}")
        }
        (Some(minor), Some(talos)) if minor > talos => {
            format!(
                "is newer than the cluster's Talos {talos}, which would reject the configuration"
            )
        }
        (None, _) => "must be a contract such as v1.14".to_owned(),
        _ => return Vec::new(),
    };
    vec![FieldError::invalid(path, text, why)]
}

/// The contract, if the cluster is new or the stored one is older.
pub(super) fn raised_contract(facts: &Facts) -> Option<Minor> {
    let contract =
        |spec: &TalosClusterSpec| Minor::of(&format!("{}.0", spec.version_contract.as_ref()?));
    let was = |old| contract(old).or_else(|| Minor::of(&old.talos_version));
    let was = facts.old().and_then(was);
    contract(facts.spec()?).filter(|new| was.is_none_or(|was| *new > was))
}

/// Rejects a contract that is newer than the Talos of any approved machine, which would reject the configuration. A
/// machine may run an older Talos than the cluster specifies, because of an upgrade hold or an unfinished upgrade.
pub(super) fn machines_support_contract(snapshot: &Snapshot) -> Vec<FieldError> {
    let facts = &snapshot.facts;
    // An unsupported contract has its own error.
    let supported = raised_contract(facts).filter(|contract| contract.is_known_talos());
    let (Some(contract), Some(spec)) = (supported, facts.spec()) else {
        return Vec::new();
    };
    let specified = &facts.old().unwrap_or(spec).talos_version;
    let machines = snapshot.findings.machines.iter();
    let mut older = machines.filter_map(|machine| {
        let status = machine.status.as_ref();
        let seen = status.and_then(|status| Minor::of(status.talos_version.as_ref()?));
        // Before a machine was read, the version of the cluster is assumed.
        let runs = seen.or_else(|| Minor::of(specified))?;
        (machine.is_approved() && runs < contract).then_some((machine, runs))
    });
    let Some((machine, runs)) = older.next() else {
        return Vec::new();
    };
    let more = match older.count() {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let text = spec.version_contract.as_deref().unwrap_or_default();
    let why = format!(
        "approved machine {} runs Talos {runs}, which would reject the configuration: upgrade it{more} first{}",
        called(machine),
        machine.note()
    );
    vec![FieldError::invalid("spec.versionContract", text, why)]
}

/// Checks the machines themselves. The rule of the CRD knows only those that have joined a cluster that Ichor creates.
pub(super) fn immutable_networks(snapshot: &Snapshot) -> Vec<FieldError> {
    let change = snapshot.facts.change_of_spec();
    let changed = change.filter(|(new, old)| new.network != old.network);
    let mut machines = snapshot.findings.machines.iter();
    let refused = changed.filter(|_| machines.any(|machine| machine.is_approved()));
    let why = "the networks of a cluster with machines cannot change; leave it with ichor cluster leave, edit the machines with talosctl, and adopt it again";
    let error = refused.map(|_| FieldError::forbidden("spec.network", why));
    error.into_iter().collect()
}

/// Rejects a new contract under which the stored patches open the API server to anonymous requests. The controller
/// checks this again, also for patches from Secrets and for those that are still to come.
pub(super) fn keeps_authentication(snapshot: &Snapshot) -> Vec<FieldError> {
    let (facts, findings) = (&snapshot.facts, &snapshot.findings);
    let (Some(new), Some(old), Some(Ok(patches))) = (facts.spec(), facts.old(), &findings.patches)
    else {
        return Vec::new();
    };
    let patches = patches.iter().map(|patch| &***patch);
    let patches = patches.filter(|patch| patch.spec.cluster_ref.name == facts.name);
    if missing_patches(new, patches.clone().map(|patch| &patch.spec)).is_some() {
        return Vec::new();
    }
    let machines = findings.machines.iter().map(|machine| &***machine);
    let clusters = [old, new].map(|spec| TalosCluster::new(&facts.name, spec.clone()));
    let [before, after] = clusters
        .each_ref()
        .map(|cluster| Fleet::new(cluster, machines.clone(), patches.clone(), []));
    let refusal = after.contract_refusal(&before);
    Vec::from_iter(refusal.map(|why| FieldError::forbidden("spec.versionContract", why)))
}
