//! Combines into one acceptance all risky changes that cannot use try mode, because they come
//! together with a change that needs a reboot [accept-risky-changes].

use crate::common::text::{hash, listed};
use ichor_crds::text::bounded;
use ichor_crds::{Acceptance, RiskyChange};
use ichor_machineconfig::{Concealed, Difference};
use std::collections::BTreeSet;

/// Explains why the acceptance is required, and how to avoid it.
pub const ADVICE: &str = "Talos cannot try a change of the network or of the only API server together with one that needs a reboot, so it would \
    not undo a mistake. Make two commits: first the change without a reboot, and the other when the machines have it";

/// Changes that would be tried if no reboot were needed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Untried {
    /// The individual changes. One acceptance for each of them is as good as `entry`.
    pub changes: Vec<RiskyChange>,
    /// The single entry that accepts all the changes. Its value is a digest, and its `current`
    /// field lists the changes for a person to read.
    pub entry: RiskyChange,
}

impl Untried {
    /// Combines `changes`, or returns `None` if there are none. `exact` has the same changes with
    /// their full values, from [`Concealed::for_digest`].
    ///
    /// The digest depends on the keys of the cluster only if a value is secret, so a preview can
    /// compute it in all other cases. Users store the digest in `spec.accept`, so its computation
    /// must never change.
    pub(super) fn of<'a>(
        changes: Vec<RiskyChange>,
        exact: impl Iterator<Item = &'a Difference>,
    ) -> Option<Self> {
        if changes.is_empty() {
            return None;
        }
        let values: BTreeSet<_> = exact
            .map(|difference| (difference.path.as_str(), difference.rendered.as_deref()))
            .collect();
        let mask = Concealed::HIDDEN.trim_end_matches(')');
        let digest = hash(&serde_json::json!(values).to_string());
        let is_secret = values
            .iter()
            .any(|(_, value)| value.is_some_and(|value| value.starts_with(mask)));
        let lines: Vec<String> = changes
            .iter()
            .map(|change| format!("{} = {}", change.setting, change.value))
            .collect();
        let entry = RiskyChange {
            setting: Acceptance::WITHOUT_TRY.to_owned(),
            value: if is_secret {
                format!("{mask} {digest:.16})")
            } else {
                format!("{digest:.16}")
            },
            current: Some(bounded(&listed(&lines), 512)),
        };
        Some(Self { changes, entry })
    }
}
