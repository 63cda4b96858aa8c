//! Finds the patches and storages that cause each difference in the configuration of a machine.
//!
//! The machine is rendered once for each edited object, with only that edit reverted. A difference
//! that disappears is caused by the edit.

use super::Setting;
use crate::config::configuration::Objects;
use crate::config::tested::TestedPatches;
use ichor_machineconfig::{Concealed, Config, Difference, Secrets};
use kube::{Resource, ResourceExt as _};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

/// The inputs that determine the result of [`Origins::settings`].
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct CacheKey {
    /// The differences of the machine, without their sources.
    settings: Vec<Setting>,
    edited_patches: BTreeSet<String>,
    edited_storages: BTreeSet<String>,
}

/// Finds the sources of differences. The results are cached, because most machines of a cluster
/// have the same differences and the same edited objects.
pub(super) struct Origins {
    concealed: Concealed,
    cache: RefCell<BTreeMap<CacheKey, Vec<Setting>>>,
}

impl Origins {
    pub(super) fn new(concealed: Concealed) -> Self {
        Self {
            concealed,
            cache: RefCell::default(),
        }
    }

    /// Lists the differences between two configurations of a machine, each with the edited objects
    /// that cause it.
    pub(super) fn settings(
        &self,
        [before, after]: [&Objects; 2],
        [current, next]: [&Config; 2],
        secrets: &Secrets,
        tested: &TestedPatches,
    ) -> Vec<Setting> {
        let key = CacheKey {
            settings: self
                .concealed
                .diff_by_name(current, next)
                .into_iter()
                .map(to_setting)
                .collect(),
            edited_patches: edited_names(&before.patches, &after.patches, |left, right| {
                left.spec == right.spec
            }),
            edited_storages: edited_names(&before.storages, &after.storages, |left, right| {
                left.spec == right.spec
            }),
        };
        let find_sources = |key: &CacheKey| {
            let mut settings = key.settings.clone();
            let mut attribute_to = |source: String, reverted: Objects| {
                // The render fails if other objects need the reverted edit. The differences are
                // then still listed, but without this source.
                if let Ok(config) = reverted.render_using(Some(current), secrets, tested) {
                    let remaining = self.concealed.diff_by_name(current, &config);
                    add_source(&mut settings, &remaining, &source);
                }
            };
            for name in &key.edited_patches {
                let mut reverted = after.clone();
                reverted.patches = revert_edit(&before.patches, &after.patches, name);
                attribute_to(format!("patch {name}"), reverted);
            }
            for name in &key.edited_storages {
                let mut reverted = after.clone();
                reverted.storages = revert_edit(&before.storages, &after.storages, name);
                attribute_to(format!("storage {name}"), reverted);
            }
            settings
        };
        let mut cache = self.cache.borrow_mut();
        cache.entry(key).or_insert_with_key(find_sources).clone()
    }
}

/// Adds `source` to each setting that is not among the differences that remain when the edit of
/// `source` is reverted. List indexes are ignored, because the revert may move an item to another
/// position.
fn add_source(settings: &mut [Setting], remaining: &[Difference], source: &str) {
    let mut remaining: Vec<&Difference> = remaining.iter().collect();
    for setting in settings {
        let is_same = |other: &&Difference| {
            other.note == setting.note
                && other.rendered == setting.new
                && other.current == setting.old
                && without_indexes(&other.path).eq(without_indexes(&setting.path))
        };
        if let Some(index) = remaining.iter().position(is_same) {
            remaining.swap_remove(index);
        } else {
            setting.sources.push(source.to_owned());
        }
    }
}

/// Returns the parts of a path that are outside of square brackets.
fn without_indexes(path: &str) -> impl Iterator<Item = &str> {
    path.split(['[', ']']).step_by(2)
}

fn to_setting(difference: Difference) -> Setting {
    Setting {
        path: difference.path,
        note: difference.note,
        old: difference.current,
        new: difference.rendered,
        sources: Vec::new(),
    }
}

/// Returns the names of the objects that were added, changed or deleted.
fn edited_names<K: Resource>(
    before: &[K],
    after: &[K],
    is_same: fn(&K, &K) -> bool,
) -> BTreeSet<String> {
    let is_in = |objects: &[K], object: &K| {
        objects
            .iter()
            .any(|other| other.meta().name == object.meta().name && is_same(object, other))
    };
    before
        .iter()
        .chain(after)
        .filter(|object| !(is_in(before, object) && is_in(after, object)))
        .map(K::name_any)
        .collect()
}

/// Returns the objects of `after`, but with the object `name` as it was in `before`.
fn revert_edit<K: Resource + Clone>(before: &[K], after: &[K], name: &str) -> Vec<K> {
    let others = after.iter().filter(|object| object.name_any() != name);
    others
        .chain(before.iter().filter(|object| object.name_any() == name))
        .cloned()
        .collect()
}
