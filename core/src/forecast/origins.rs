//! Finds the patches and storages behind the differences of a machine, by taking back one edit at a time.

use super::Setting;
use crate::config::configuration::Objects;
use crate::config::tested::TestedPatches;
use ichor_machineconfig::{Concealed, Config, Detail, Secrets};
use kube::{Resource, ResourceExt as _};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

/// The differences of a machine, and the names of its edited patches and storages.
type Question = (Vec<Setting>, BTreeSet<String>, BTreeSet<String>);

/// Remembers its answers, because most machines of a cluster have the same question.
pub(super) struct Origins {
    concealed: Concealed,
    answers: RefCell<BTreeMap<Question, Vec<Setting>>>,
}

impl Origins {
    pub(super) fn new(concealed: Concealed) -> Self {
        Self {
            concealed,
            answers: RefCell::default(),
        }
    }

    /// Lists the differences between the configurations of two states of the objects.
    pub(super) fn settings(
        &self,
        [before, after]: [&Objects; 2],
        [current, next]: [&Config; 2],
        secrets: &Secrets,
        tested: &TestedPatches,
    ) -> Vec<Setting> {
        let shown = self
            .concealed
            .details(current, next)
            .into_iter()
            .map(setting)
            .collect();
        let patches = edited(&before.patches, &after.patches, |one, other| {
            one.spec == other.spec
        });
        let storages = edited(&before.storages, &after.storages, |one, other| {
            one.spec == other.spec
        });
        let mut answers = self.answers.borrow_mut();
        let answer = answers
            .entry((shown, patches, storages))
            .or_insert_with_key(|(shown, patches, storages)| {
                let mut settings = shown.clone();
                let mut blame = |source: String, without: Objects| {
                    // If other objects need the edit, the differences only lack its name.
                    if let Ok(config) = without.render_using(Some(current), secrets, tested) {
                        name_source(
                            &mut settings,
                            &self.concealed.details(current, &config),
                            &source,
                        );
                    }
                };
                for name in patches {
                    let patches = taken_back(&before.patches, &after.patches, name);
                    blame(
                        format!("patch {name}"),
                        Objects {
                            patches,
                            ..after.clone()
                        },
                    );
                }
                for name in storages {
                    let storages = taken_back(&before.storages, &after.storages, name);
                    blame(
                        format!("storage {name}"),
                        Objects {
                            storages,
                            ..after.clone()
                        },
                    );
                }
                settings
            });
        answer.clone()
    }
}

/// Adds a source to the settings that are not among the `remaining` differences. An item of a list may remain at another position.
fn name_source(settings: &mut [Setting], remaining: &[Detail], source: &str) {
    let mut remaining: Vec<&Detail> = remaining.iter().collect();
    for setting in settings {
        let is_same = |detail: &&Detail| {
            let other = &detail.difference;
            detail.note == setting.note
                && other.rendered == setting.new
                && other.current == setting.old
                && fields(&other.path).eq(fields(&setting.path))
        };
        if let Some(index) = remaining.iter().position(is_same) {
            remaining.swap_remove(index);
        } else {
            setting.sources.push(source.to_owned());
        }
    }
}

fn fields(path: &str) -> impl Iterator<Item = &str> {
    path.split(['[', ']']).step_by(2)
}

fn setting(detail: Detail) -> Setting {
    let difference = detail.difference;
    Setting {
        path: difference.path,
        note: detail.note,
        old: difference.current,
        new: difference.rendered,
        sources: Vec::new(),
    }
}

fn edited<K: Resource>(before: &[K], after: &[K], is_same: fn(&K, &K) -> bool) -> BTreeSet<String> {
    let is_in = |all: &[K], one: &K| {
        all.iter()
            .any(|other| other.meta().name == one.meta().name && is_same(one, other))
    };
    let differing = before
        .iter()
        .chain(after)
        .filter(|one| !(is_in(before, one) && is_in(after, one)));
    differing.map(K::name_any).collect()
}

fn taken_back<K: Resource + Clone>(before: &[K], after: &[K], name: &str) -> Vec<K> {
    let others = after.iter().filter(|object| object.name_any() != name);
    others
        .chain(before.iter().filter(|object| object.name_any() == name))
        .cloned()
        .collect()
}
