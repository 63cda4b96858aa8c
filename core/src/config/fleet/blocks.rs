//! Judges the patches of a folder in blocks, so that the work grows linearly with their number.
//!
//! A patch is judged by rendering its machines with and without it. If all patches with the same
//! target add no problem together, one such comparison serves for each of them. A block that adds a
//! problem is halved, until the patch that causes it is alone.
//!
//! A patch that overrides another is in no block. Without it, the earlier value returns, which could
//! make its own mistake look like an old one.

use super::Verdict;
use ichor_crds::TalosConfigPatch;
use ichor_machineconfig::{Allowed, Patch, Written};
use kube::ResourceExt as _;
use std::collections::{HashMap, HashSet};
use std::sync::{Mutex, OnceLock, PoisonError};

/// The verdicts on blocks of stored patches. They are valid only while no object changes.
#[derive(Default)]
pub struct BlockVerdicts {
    verdicts: Mutex<HashMap<Block, Option<Verdict>>>,
    overriding: OnceLock<HashSet<String>>,
}

/// Patches that are judged together.
#[derive(PartialEq, Eq, Hash)]
struct Block {
    names: Vec<String>,
    contract: String,
}

impl BlockVerdicts {
    /// Returns the names of those `stored` patches that are in no block.
    pub fn overriding<'a>(
        &self,
        stored: impl Iterator<Item = &'a TalosConfigPatch>,
    ) -> &HashSet<String> {
        self.overriding.get_or_init(|| overriding(stored))
    }

    /// Returns the verdict on a block that contains the patch `name` and adds no problem. Returns
    /// `None` if the patch must be judged alone.
    ///
    /// `alike` has the sorted names of the patches that are judged like this one and override no
    /// other. `judge` judges some of them together under `contract`.
    pub fn clearing(
        &self,
        name: &str,
        alike: &[String],
        contract: &str,
        judge: impl Fn(&[String]) -> Option<Verdict>,
    ) -> Option<Verdict> {
        if !alike.iter().any(|member| member == name) {
            return None;
        }
        let mut verdicts = self.verdicts.lock().unwrap_or_else(PoisonError::into_inner);
        let mut block = alike;
        while block.len() > 1 {
            let key = Block {
                names: block.to_vec(),
                contract: contract.to_owned(),
            };
            let verdict = verdicts.entry(key).or_insert_with(|| judge(block));
            if let Some(verdict) = verdict
                && verdict.adds_no_problem()
                && !verdict.is_uncompared
            {
                return Some(verdict.clone());
            }
            let (first, second) = block.split_at(block.len() / 2);
            let is_in_first = first.iter().any(|member| member == name);
            block = if is_in_first { first } else { second };
        }
        None
    }
}

/// Returns the names of the patches that may undo a part of an earlier patch of their cluster. A
/// patch that cannot be parsed, or whose Secret was not read, has no effect in a render.
pub fn overriding<'p>(patches: impl IntoIterator<Item = &'p TalosConfigPatch>) -> HashSet<String> {
    let mut ordered: Vec<_> = patches.into_iter().collect();
    ordered.sort_by_key(|patch| (patch.spec.priority, &patch.metadata.name));
    let mut by_cluster: HashMap<&str, Written> = HashMap::new();
    let mut names = HashSet::new();
    for patch in ordered {
        let written = by_cluster.entry(&patch.spec.cluster_ref.name).or_default();
        let parsed = Patch::parse_allowing(&patch.spec.patch, &Allowed::all()).ok();
        if parsed.is_some_and(|parsed| written.is_overridden_by(&parsed)) {
            names.insert(patch.name_any());
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    #[test]
    fn only_a_patch_that_may_cause_a_problem_is_judged_alone() {
        let names: Vec<_> = (0..64).map(|number| format!("{number:02}")).collect();
        let refused = Verdict {
            refusals: vec!["a problem".to_owned()],
            ..Verdict::default()
        };
        let uncompared = Verdict {
            is_uncompared: true,
            ..Verdict::default()
        };
        for (culprit, verdict, alone, comparisons) in [
            ("none", &refused, &[][..], 1),
            ("17", &refused, &["16", "17"], 11),
            ("63", &uncompared, &["62", "63"], 11),
        ] {
            let (verdicts, count) = (BlockVerdicts::default(), Cell::new(0));
            let judge = |block: &[String]| {
                count.update(|count| count + 1);
                let has_culprit = block.iter().any(|name| name == culprit);
                Some(if has_culprit {
                    verdict.clone()
                } else {
                    Verdict::default()
                })
            };
            let left: Vec<_> = names
                .iter()
                .filter(|name| verdicts.clearing(name, &names, "v1.13", judge).is_none())
                .collect();
            assert_eq!(left, alone);
            assert_eq!(count.get(), comparisons);
        }
    }
}
