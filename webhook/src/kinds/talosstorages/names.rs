//! Volume names must be unique on a machine: two TalosStorages with the same volume name would overwrite each other's
//! configuration. Equal volumes are rendered once, so that one commit can rename a TalosStorage.

use crate::review::field::FieldError;
use crate::rules::common::short;
use crate::rules::target::{Overlap, Target};
use ichor_crds::{TalosStorage, TalosStorageSpec};
use std::collections::{HashMap, HashSet};

type Snapshot = crate::request::Snapshot<TalosStorage>;

/// Rejects a volume name that another TalosStorage uses for the same machines. Existing conflicts are accepted, so that
/// they can be fixed in several steps.
pub(super) fn unique_volume_names(snapshot: &Snapshot) -> Vec<FieldError> {
    let Some(spec) = snapshot.facts.spec() else {
        return Vec::new();
    };
    let was = snapshot
        .facts
        .old()
        .map(|old| conflicts(snapshot, old, Overlap::Yes));
    let was = was.unwrap_or_default();
    let was: HashSet<_> = was.iter().map(|was| (was.name, was.other)).collect();
    let is_new = |it: &&Conflict<'_>| !was.contains(&(it.name, it.other));
    let conflicts = conflicts(snapshot, spec, Overlap::Yes);
    let errors = conflicts.iter().filter(is_new).map(|it| {
        let why = format!(
            "TalosStorage {:?} has a volume with this name for the same machines; rename the volume or change one of the targets. If it is the same volume, edit it only when one TalosStorage is left",
            it.other
        );
        FieldError::duplicate(format!("spec.volumes[{}].name", it.at), it.name, why)
    });
    errors.collect()
}

/// Warns about a possible conflict, which depends on the labels and roles of machines.
pub(super) fn possible_name_conflict(snapshot: &Snapshot) -> Option<String> {
    let conflicts = conflicts(snapshot, snapshot.facts.spec()?, Overlap::Perhaps);
    let Conflict { name, other, .. } = conflicts.first()?;
    Some(format!(
        "TalosStorage {} also has a volume {name:?}; make sure that no machine matches both",
        short(other)
    ))
}

/// A volume whose name another TalosStorage also uses.
struct Conflict<'a> {
    at: usize,
    name: &'a str,
    other: &'a str,
}

fn conflicts<'a>(
    snapshot: &'a Snapshot,
    spec: &'a TalosStorageSpec,
    how: Overlap,
) -> Vec<Conflict<'a>> {
    let own = &snapshot.facts.name;
    let target = Target::of(spec.target.as_ref());
    let others = snapshot.findings.sources.storages.iter().filter(|other| {
        other.metadata.name.as_ref() != Some(own)
            && other.metadata.deletion_timestamp.is_none()
            && other.spec.cluster_ref == spec.cluster_ref
            && target.overlap(other.spec.target.as_ref()) == how
    });
    let mut conflicts = Vec::new();
    for other in others {
        let theirs = other.spec.volumes.iter();
        let theirs: HashMap<_, _> = theirs.map(|volume| (&volume.name, volume)).collect();
        let volumes = spec.volumes.iter().enumerate();
        let same = volumes.filter(|(_, volume)| {
            theirs
                .get(&volume.name)
                .is_some_and(|other| other != volume)
        });
        conflicts.extend(same.map(|(at, volume)| Conflict {
            at,
            name: &volume.name,
            other: other.metadata.name.as_deref().unwrap_or_default(),
        }));
    }
    conflicts
}
