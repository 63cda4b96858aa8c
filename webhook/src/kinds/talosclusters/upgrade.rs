//! Validates new versions of a cluster with approved machines [no-skipped-minors]. The running versions decide, not the
//! stored spec: an upgrade does not change the spec, which is edited afterwards.
//!
//! Machines may differ. The oldest ones can catch up with a newer spec, and an older spec downgrades nothing.

use super::{Facts, Snapshot};
use crate::review::field::FieldError;
use crate::rules::common::short;
use crate::rules::versions::{Minor, may_run, running};
use ichor_core::cluster::skew::{self, Product};
use ichor_crds::UpgradePolicy;

/// A new version.
struct Edit<'a> {
    path: &'static str,
    product: Product,
    version: &'a str,
    target: Minor,
    /// The oldest minor release that runs.
    oldest: Minor,
    /// The newest one.
    newest: Minor,
}

impl Edit<'_> {
    /// Returns the command that upgrades machines.
    fn command(&self) -> String {
        format!("ichor upgrade {}", self.product.name().to_lowercase())
    }
}

/// Whether the rules require the machines: the versions or the networks are new.
pub(super) fn needs_machines(facts: &Facts) -> bool {
    facts.spec().is_some_and(|spec| {
        facts.old().is_none_or(|old| {
            spec.talos_version != old.talos_version
                || spec.kubernetes_version != old.kubernetes_version
                || spec.network != old.network
        })
    })
}

pub(super) fn one_minor_at_a_time(snapshot: &Snapshot) -> Vec<FieldError> {
    let old = snapshot.facts.old();
    let was_automatic = old.is_some_and(|it| it.upgrade_policy == Some(UpgradePolicy::Automatic));
    let errors = edits(snapshot).into_iter().filter_map(|edit| {
        let name = edit.product.name();
        // The policy may have upgraded the last machine before the revert arrives. Talos can follow it.
        let may_revert = was_automatic || edit.product == Product::Talos;
        let is_revert = may_revert && edit.target.next() == edit.oldest;
        let why = if edit.target < edit.oldest && !is_revert {
            skew::downgrade_refusal(name, edit.oldest)
        } else if edit.newest.skips_minor(edit.target) {
            skew::skipped_minor_refusal(name, edit.newest)
        } else {
            return None;
        };
        let why = if was_automatic && edit.target > edit.newest {
            format!(
                "{why}; revert this edit until the upgrade to {} is done",
                edit.newest.next()
            )
        } else {
            format!("{why}; to upgrade machines, use {}", edit.command())
        };
        Some(FieldError::invalid(edit.path, edit.version, why))
    });
    errors.collect()
}

/// Warns that an edit does not upgrade or downgrade machines.
pub(super) fn not_upgraded(snapshot: &Snapshot) -> Option<String> {
    let is_automatic = snapshot.facts.spec()?.upgrade_policy == Some(UpgradePolicy::Automatic);
    edits(snapshot).iter().find_map(|edit| {
        let (path, version) = (edit.path, short(edit.version));
        if edit.target < edit.newest {
            let newest = edit.newest;
            let remedy = match edit.product {
                Product::Talos => " by an edit; to go back, use ichor upgrade talos --downgrade",
                Product::Kubernetes => "",
            };
            return Some(format!(
                "{path} is now {version}, but machines that run {newest} keep it, because nothing is downgraded{remedy}"
            ));
        }
        (edit.target > edit.oldest && !is_automatic).then(|| {
            format!(
                "{path} is now {version}, but machines run {}; to upgrade them, use {}, or set upgradePolicy: automatic",
                edit.oldest,
                edit.command()
            )
        })
    })
}

fn edits(snapshot: &Snapshot) -> Vec<Edit<'_>> {
    let (machines, old) = (&snapshot.findings.machines, snapshot.facts.old());
    let has_machines = machines.iter().any(|machine| may_run(machine));
    let Some(spec) = snapshot.facts.spec().filter(|_| has_machines) else {
        return Vec::new();
    };
    let running = running(machines.iter(), old);
    [
        (
            "spec.talosVersion",
            Product::Talos,
            &spec.talos_version,
            old.map(|it| &it.talos_version),
        ),
        (
            "spec.kubernetesVersion",
            Product::Kubernetes,
            &spec.kubernetes_version,
            old.map(|it| &it.kubernetes_version),
        ),
    ]
    .into_iter()
    .filter(|(_, _, version, was)| *was != Some(version))
    .filter_map(|(path, product, version, _)| {
        let minors = running
            .iter()
            .filter_map(|it| Minor::of(it.version(product)?));
        Some(Edit {
            path,
            product,
            version,
            target: Minor::of(version)?,
            oldest: minors.clone().min()?,
            newest: minors.max()?,
        })
    })
    .collect()
}
