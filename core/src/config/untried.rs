//! Asks one question for all changes that cannot use try mode because a reboot is needed, too [accept-risky-changes].

use crate::common::text::{hash, listed};
use ichor_crds::text::bounded;
use ichor_crds::{Acceptance, RiskyChange};
use ichor_machineconfig::{Concealed, Difference};
use std::collections::BTreeSet;

/// The reason for the question, and the way to avoid it.
pub const ADVICE: &str = "Talos cannot try a change of the network or of the only API server together with one that needs a reboot, so it would \
    not undo a mistake. Make two commits: first the change without a reboot, and the other when the machines have it";

/// Changes that would be tried if no reboot were needed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Untried {
    /// Each by itself. Releases up to 0.5.0 have asked for these entries, which still work.
    pub changes: Vec<RiskyChange>,
    /// The entry for all of them. Its `current` lists them for a person.
    pub entry: RiskyChange,
}

impl Untried {
    /// `exact` has the same changes from [`Concealed::for_digest`]. Only a secret value there depends on the keys of the cluster, so a preview
    /// can compute every other digest. Entries store it, so it never changes.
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
