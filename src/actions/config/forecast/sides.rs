//! Splits the old and the new objects by cluster, and adds the forecast of each cluster to the
//! report. Patches with a `secretRef` get their text from the Secret where that is readable.
//!
//! A [`Side`] is one cluster with its objects, either before or after the commit.

use super::Report;
use super::apply::is_managed_by_gitops;
use super::state::{CLUSTER, MACHINE, Objects, PATCH, STORAGE, State, cluster_of, key};
use crate::actions::api::bundle::merge_string_data;
use crate::actions::api::object::of_kind;
use anyhow::{Context as _, Result, ensure};
use ichor_core::HasConditions as _;
use ichor_core::common::applied::is_applied;
use ichor_core::common::text::{hash, listed};
use ichor_core::forecast::{Side, forecast, running_status};
use ichor_core::git::pruned::{Count, Folder};
use ichor_crds::conditions::{READY, machine::CONVERGED};
use ichor_crds::{BUNDLE_KEY, TalosCluster, TalosMachine};
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use kube::core::DynamicObject;
use serde::Deserialize as _;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Adds the forecast of each cluster that the files refer to. `applied` has the objects that would
/// be stored after the commit.
pub(super) fn compare(
    old: &State,
    new: &State,
    applied: &Objects,
    report: &mut Report,
) -> Result<()> {
    let files = [old, new].into_iter().filter(|state| !state.is_stored);
    let names: BTreeSet<&str> = files
        .flat_map(|state| state.objects.values())
        .chain(
            old.objects
                .values()
                .filter(|object| new.has_secret_of(object)),
        )
        .filter_map(cluster_of)
        .collect();
    let is_from_git = |object: &Value| !old.is_stored || is_managed_by_gitops(object);
    let mut unread = BTreeSet::new();
    for name in names {
        let cluster_key = (CLUSTER.to_owned(), name.to_owned());
        let versions: Vec<TalosCluster> = of_kind(
            [old.objects.get(&cluster_key), applied.get(&cluster_key)]
                .into_iter()
                .flatten(),
            CLUSTER,
        )?;
        // If the commit creates or deletes the TalosCluster, its only version serves both sides.
        let (Some(old_cluster), Some(new_cluster)) = (versions.first(), versions.last()) else {
            continue;
        };
        let mut before = collect_side(old_cluster, &old.objects, is_from_git)?;
        let mut after = collect_side(new_cluster, applied, |object| {
            is_from_git(object) || new.objects.contains_key(&key(object))
        })?;
        if old.is_stored {
            let in_sync = before
                .machines
                .iter()
                .filter(|machine| is_converged(machine));
            before.in_sync = in_sync.map(TalosMachine::name_any).collect();
        }
        assume_running(&mut before, &mut after);
        if !old.is_stored {
            let machines = after.machines.iter().map(TalosMachine::name_any);
            after.unlisted = machines
                .filter(|name| {
                    !new.objects
                        .contains_key(&(MACHINE.to_owned(), name.clone()))
                })
                .collect();
        }
        unread.extend(fill_in_patch_texts([old, new], [&mut before, &mut after])?);
        let is_restored = old.is_stored && assume_restored(&mut before, &after);
        let mut cluster = forecast(&before, &after);
        if is_restored {
            cluster.unknown.push("whether these patches and TalosStorages are the deleted ones, which the machines still run. Apply all of them at once, because the first one ends the hold".to_owned());
        }
        let bundle = &new_cluster.spec.secrets_bundle_ref.name;
        let is_in_both_file_sets = !old.is_stored
            && old.objects.contains_key(&cluster_key)
            && new.objects.contains_key(&cluster_key);
        if is_in_both_file_sets
            && secret_fingerprint(old, bundle, BUNDLE_KEY)?
                != secret_fingerprint(new, bundle, BUNDLE_KEY)?
        {
            cluster.unknown.push(format!("whether Secret {bundle} still has the keys of the machines. Ichor never replaces their keys"));
        }
        if !new_cluster.is_managed() {
            report.notes.insert(format!(
                "Ichor only watches cluster {name}, so it configures none of its machines"
            ));
        }
        report.clusters.push(cluster);
    }
    if !unread.is_empty() {
        let names = listed(&Vec::from_iter(unread));
        report.assumptions.push(format!("these unread Secrets share no setting with other patches, and change only with the files: {names}"));
    }
    Ok(())
}

/// Collects the approved machines, the patches and the TalosStorages of a cluster from `all`. If
/// `all` lacks the TalosCluster itself, the result has no machines.
fn collect_side(
    cluster: &TalosCluster,
    all: &Objects,
    is_from_git: impl Fn(&Value) -> bool,
) -> Result<Side> {
    let name = cluster.name_any();
    let cluster_objects = all
        .values()
        .filter(|object| cluster_of(object) == Some(&name));
    let mut machines: Vec<TalosMachine> = of_kind(cluster_objects.clone(), MACHINE)?;
    let exists = all.contains_key(&(CLUSTER.to_owned(), name.clone()));
    machines.retain(|machine| exists && machine.is_approved());
    let patches_and_storages = cluster_objects
        .clone()
        .filter(|object| object["kind"] == PATCH || object["kind"] == STORAGE);
    Ok(Side {
        cluster: cluster.clone(),
        machines,
        patches: of_kind(cluster_objects.clone(), PATCH)?,
        storages: of_kind(cluster_objects.clone(), STORAGE)?,
        sealed: BTreeMap::new(),
        unlisted: BTreeSet::new(),
        in_sync: BTreeSet::new(),
        declared: Count {
            all: patches_and_storages.clone().count(),
            applied: patches_and_storages
                .clone()
                .filter(|object| is_from_git(object) || was_applied(object))
                .count(),
            from_git: patches_and_storages
                .filter(|object| is_from_git(object))
                .count(),
            ..Count::default()
        },
    })
}

/// Whether the controller has found that a machine runs its rendered configuration.
fn is_converged(machine: &TalosMachine) -> bool {
    let ready = machine.condition(READY);
    ready.is_some_and(|ready| ready.reason == CONVERGED)
}

fn was_applied(object: &Value) -> bool {
    DynamicObject::deserialize(object).is_ok_and(|object| is_applied(&object))
}

/// Handles a commit that adds objects to a cluster whose patches and TalosStorages were all pruned.
/// Returns whether that is the case.
///
/// The machines have kept the settings of the pruned objects [pruning-changes-nothing]. So the
/// added objects are assumed to be the pruned ones, and are copied to `before`. Otherwise, the
/// forecast would predict reboots, and advise the user to apply the folder in parts.
fn assume_restored(before: &mut Side, after: &Side) -> bool {
    let is_pruned = Folder::of(&before.cluster, before.declared) != Folder::Intact;
    if !is_pruned || after.declared.all <= before.declared.all {
        return false;
    }
    before.patches.clone_from(&after.patches);
    before.storages.clone_from(&after.storages);
    before.sealed.clone_from(&after.sealed);
    true
}

/// Gives each old machine, on both sides, the status of a machine that runs the old objects. New
/// machines get no status.
fn assume_running(before: &mut Side, after: &mut Side) {
    let statuses: BTreeMap<_, _> = before
        .machines
        .iter()
        .map(|machine| {
            (
                machine.name_any(),
                running_status(machine, &before.cluster.spec),
            )
        })
        .collect();
    for machine in before.machines.iter_mut().chain(&mut after.machines) {
        machine.status = statuses.get(&machine.name_any()).cloned();
    }
}

/// Fills in the text of each patch with a `secretRef`, and returns the names of the Secrets that
/// were not read.
///
/// A Secret is read only if it is readable on every side that uses it. Otherwise, the commit would
/// seem to add or remove its settings. A patch whose Secret is not read gets a fingerprint instead,
/// which shows whether the Secret has changed.
fn fill_in_patch_texts([old, new]: [&State; 2], sides: [&mut Side; 2]) -> Result<BTreeSet<String>> {
    // Returns the state in which a side finds a Secret. A stored Secret that the new files lack
    // stays as it is, so the new side finds it in the old state.
    let state_with_secret = |is_new: bool, name: &str| {
        let stays_stored =
            old.is_stored && !new.secrets.contains_key(name) && !new.sealed.contains_key(name);
        if is_new && !stays_stored { new } else { old }
    };
    // If the encrypted Secret has changed but its decrypted copy has not, the copy is left over
    // from before the edit.
    let is_stale = |name: &str| {
        !old.is_stored
            && old.secrets.get(name) == new.secrets.get(name)
            && old.sealed.get(name) != new.sealed.get(name)
    };
    let mut unread = BTreeSet::new();
    for (side, is_new) in sides.iter().zip([false, true]) {
        let names = side
            .patches
            .iter()
            .filter_map(|patch| Some(&patch.spec.secret_ref.as_ref()?.name));
        unread.extend(
            names
                .filter(|name| {
                    is_stale(name) || !state_with_secret(is_new, name).secrets.contains_key(*name)
                })
                .cloned(),
        );
    }
    for (side, is_new) in sides.into_iter().zip([false, true]) {
        for patch in &mut side.patches {
            let Some(reference) = &patch.spec.secret_ref else {
                continue;
            };
            let state = state_with_secret(is_new, &reference.name);
            // A missing key can be found even in an encrypted Secret, because SOPS encrypts only
            // the values.
            if is_new
                && let Some(sealed) = state.sealed.get(&reference.name)
                && sealed["kind"] == "Secret"
            {
                let has_key = ["data", "stringData"]
                    .iter()
                    .any(|map| sealed[map].get(&reference.key).is_some());
                ensure!(
                    has_key,
                    ichor_webhook::PatchSecretError::NoKey(reference.clone())
                );
            }
            if unread.contains(&reference.name) {
                side.sealed.insert(
                    patch.name_any(),
                    secret_fingerprint(state, &reference.name, &reference.key)?,
                );
            } else {
                let text = ichor_webhook::patch_text(
                    reference,
                    readable_secret(state, &reference.name)?.as_ref(),
                );
                patch.spec.patch = text.context(if is_new {
                    "in the new objects"
                } else {
                    "in the old objects"
                })?;
            }
        }
    }
    Ok(unread)
}

/// Returns a readable Secret of a state, with its `stringData` merged into `data`.
fn readable_secret(state: &State, name: &str) -> Result<Option<Secret>> {
    let mut found = of_kind::<Secret>(state.secrets.get(name), "Secret")?.pop();
    found.iter_mut().for_each(merge_string_data);
    Ok(found)
}

/// Returns a hash that changes when the value at `key` of a Secret changes. For an encrypted
/// Secret, the ciphertext is hashed, which SOPS keeps when other values in the file are edited.
fn secret_fingerprint(state: &State, name: &str, key: &str) -> Result<String> {
    let content = match (state.sealed.get(name), readable_secret(state, name)?) {
        (Some(sealed), _) => format!(
            "{} {} {}",
            sealed["data"][key], sealed["stringData"][key], sealed["spec"]
        ),
        (None, Some(plain)) => format!("{:?}", plain.data.unwrap_or_default().get(key)),
        (None, None) => name.to_owned(),
    };
    Ok(hash(&format!("{key} {content}")))
}
