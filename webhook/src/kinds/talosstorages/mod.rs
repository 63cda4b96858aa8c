//! Admission of talosstorages.

mod names;
mod render;
mod selector;
#[cfg(test)]
mod tests;

use crate::lookups::{ClusterLookup, Lookups, Permission};
use crate::paths::{Paths, paths};
use crate::ports::Selector;
use crate::request::{AdmissionKind, FieldRule, Rule, WarningRule, warnings};
use crate::review::denial::FailedLookup;
use crate::review::field::FieldError;
use crate::rules::blank;
use crate::rules::common::{cluster_missing, immutable_cluster};
use crate::rules::rendered::{self, LOOKUP_SUBJECT, Sources};
use crate::rules::target::labels;
use ichor_core::config::fleet::Verdict;
use ichor_crds::{MachineTarget, TalosMachine, TalosStorage, TalosStorageSpec, UserVolume};
use ichor_machineconfig::{size_in_bytes, size_problem};
use std::collections::HashSet;
use std::sync::OnceLock;
use tokio::try_join;

type Facts = crate::request::Facts<TalosStorage>;
type Snapshot = crate::request::Snapshot<TalosStorage>;

/// The findings for the rules.
#[derive(Default)]
pub(crate) struct Findings {
    cluster: Option<ClusterLookup>,
    sources: Sources,
    /// Set by the rule, for the warning.
    verdict: OnceLock<Verdict>,
}

impl AdmissionKind for TalosStorage {
    const KIND: &'static str = "TalosStorage";
    const PATHS: Paths = paths!("talosstorages");
    const IS_DECLARATION: bool = true;
    type Findings = Findings;

    const FIELDS: &'static [FieldRule<Self>] = &[
        references,
        target,
        blank::target,
        blank::encryption,
        selectors,
        sizes,
    ];
    const RULES: &'static [Rule<Self>] = &[render::volumes];
    const WARNINGS: &'static [WarningRule<Self>] = warnings![
        existing_cluster,
        blank::wide_target,
        blank::blank_protection,
        system_disk,
        removed_volume,
        moved_volume,
        shrunk_volume,
        names::possible_name_conflict,
        render::findings,
        cluster_missing,
    ];

    /// A storage applies to machines that are already approved, and Talos destroys content of disks that it does not
    /// recognize [dedicated-verbs]. The policy `ichor-storages` enforces the same rule when the webhook is not running.
    /// Deleting a storage wipes nothing.
    fn permission(facts: &Facts) -> Option<Permission> {
        facts.spec()?;
        Some(Permission {
            verb: "approve",
            resource: TalosMachine::RESOURCE,
            name: String::new(),
            action: "create or change TalosStorages",
            role: "ichor-approver",
        })
    }

    async fn gather(facts: &Facts, lookups: &Lookups<'_>) -> Result<Findings, FailedLookup> {
        let Some(spec) = facts.spec() else {
            return Ok(Findings::default());
        };
        let others = "whether another TalosStorage has a volume of the same name";
        let names = Self::compared_values(spec);
        let (cluster, storages, machines, patches) = try_join!(
            lookups.cluster(Some(&spec.cluster_ref)),
            lookups.list_others(others, vec![Selector::All], &names),
            rendered::list_machines(lookups, Some(&spec.cluster_ref)),
            lookups.list_others(LOOKUP_SUBJECT, vec![Selector::All], &[]),
        )?;
        lookups.expect_slow_rules();
        Ok(Findings {
            cluster,
            sources: Sources {
                machines,
                patches,
                storages,
            },
            verdict: OnceLock::new(),
        })
    }

    /// The names of the volumes.
    fn compared_values(spec: &TalosStorageSpec) -> Vec<(&'static str, String)> {
        let volumes = spec.volumes.iter();
        volumes
            .map(|volume| ("volume", volume.name.clone()))
            .collect()
    }

    fn target(spec: &TalosStorageSpec) -> Option<&MachineTarget> {
        spec.target.as_ref()
    }

    fn cluster(findings: &Findings) -> Option<&ClusterLookup> {
        findings.cluster.as_ref()
    }

    async fn has_original(facts: &Facts, lookups: &Lookups<'_>) -> Result<bool, FailedLookup> {
        crate::rules::copies::has_original(facts, lookups).await
    }

    fn audit(facts: &Facts) -> Vec<(&'static str, String)> {
        let Some(spec) = facts.spec() else {
            return Vec::new();
        };
        let volumes: Vec<&str> = spec
            .volumes
            .iter()
            .map(|volume| volume.name.as_str())
            .collect();
        vec![
            ("cluster", spec.cluster_ref.name.clone()),
            ("volumes", volumes.join(",")),
        ]
    }
}

/// Warns that the machines of clusters that Ichor only watches get no volumes.
fn existing_cluster(snapshot: &Snapshot) -> Option<String> {
    snapshot.facts.spec()?;
    let cluster = snapshot
        .findings
        .cluster
        .as_ref()
        .and_then(ClusterLookup::found)?;
    (!cluster.is_managed()).then(|| "a TalosStorage has no effect in an existing cluster: machines get volumes only if their TalosCluster has bootstrap: true or manage: true".to_owned())
}

fn references(facts: &Facts) -> Vec<FieldError> {
    immutable_cluster(facts, |spec| &spec.cluster_ref)
}

fn target(facts: &Facts) -> Vec<FieldError> {
    labels(facts.spec().and_then(|spec| spec.target.as_ref()))
}

fn volumes(facts: &Facts) -> &[UserVolume] {
    facts.spec().map_or(&[], |spec| spec.volumes.as_slice())
}

/// Validates disk selectors. Stored ones are not checked again.
fn selectors(facts: &Facts) -> Vec<FieldError> {
    let stored = facts.old().into_iter().flat_map(|old| &old.volumes);
    let stored: HashSet<&str> = stored
        .map(|volume| volume.disk_selector.expression.as_str())
        .collect();
    let volumes = volumes(facts).iter().enumerate();
    let new = volumes.filter(|(_, volume)| {
        let expression = volume.disk_selector.expression.as_str();
        !stored.contains(expression)
    });
    let errors = new.filter_map(|(at, volume)| {
        let expression = &volume.disk_selector.expression;
        let path = format!("spec.volumes[{at}].diskSelector.match");
        Some(FieldError::invalid(
            path,
            expression,
            selector::validate(expression)?,
        ))
    });
    errors.collect()
}

/// Validates the sizes of volumes. Stored and restored ones are not checked again.
fn sizes(facts: &Facts) -> Vec<FieldError> {
    let stored = facts.old().map_or(&[][..], |old| &old.volumes);
    let volumes = volumes(facts).iter().enumerate();
    let new = volumes.filter(|(_, volume)| !facts.is_restored() && !stored.contains(volume));
    let errors = new.filter_map(|(at, volume)| {
        let [min, max] =
            [&volume.min_size, &volume.max_size].map(|it| it.as_deref().unwrap_or_default());
        let (field, problem) = size_problem(min, max)?;
        let value = if field == "minSize" { min } else { max };
        Some(FieldError::invalid(
            format!("spec.volumes[{at}].{field}"),
            value,
            problem,
        ))
    });
    errors.collect()
}

fn system_disk(snapshot: &Snapshot) -> Option<String> {
    let mut open = volumes(&snapshot.facts)
        .iter()
        .filter(|volume| !volume.disk_selector.expression.contains("system_disk"));
    let volume = &open.next()?.name;
    Some(format!(
        "volume {volume:?} may be created on the system disk; add !system_disk to its diskSelector to prevent this"
    ))
}

/// Warns that a removed volume is not wiped, as its documentation says.
fn removed_volume(snapshot: &Snapshot) -> Option<String> {
    let (spec, old) = snapshot.facts.change_of_spec()?;
    let kept: HashSet<&String> = spec.volumes.iter().map(|volume| &volume.name).collect();
    let mut old = old.volumes.iter();
    let gone = old.find(|volume| !kept.contains(&volume.name))?;
    Some(format!(
        "volume {:?} is removed from the list but not wiped: its data stays on the disks",
        gone.name
    ))
}

/// Returns the name of the first stored volume whose old and new spec fulfil `is_changed`.
fn changed_volume(
    snapshot: &Snapshot,
    is_changed: fn(&UserVolume, &UserVolume) -> bool,
) -> Option<&str> {
    let (spec, old) = snapshot.facts.change_of_spec()?;
    let changed = spec.volumes.iter().find(|new| {
        let mut old = old.volumes.iter();
        old.any(|old| old.name == new.name && is_changed(old, new))
    });
    Some(&changed?.name)
}

fn moved_volume(snapshot: &Snapshot) -> Option<String> {
    let name = changed_volume(snapshot, |old, new| old.disk_selector != new.disk_selector)?;
    Some(format!(
        "Talos does not move a volume: the new diskSelector of {name:?} applies only to machines that do not have the volume yet"
    ))
}

fn shrunk_volume(snapshot: &Snapshot) -> Option<String> {
    let name = changed_volume(snapshot, |old, new| {
        let Some(new) = new.max_size.as_deref() else {
            return false;
        };
        let Some(old) = old.max_size.as_deref() else {
            return true;
        };
        let percent = |size: &str| size.strip_suffix('%')?.parse::<u64>().ok();
        let sizes = size_in_bytes(old).zip(size_in_bytes(new));
        let sizes = sizes.or(percent(old).zip(percent(new)));
        sizes.is_some_and(|(old, new)| new < old)
    })?;
    Some(format!(
        "Talos does not shrink a volume: the smaller maxSize of {name:?} applies only to machines that do not have the volume yet"
    ))
}
