//! Finds where an earlier release has rendered or understood a configuration differently. Such
//! differences wait for an acceptance [corrections-wait].

use crate::common::version::Minor;
use ichor_crds::{TalosMachine, TalosMachineStatus};
use ichor_machineconfig::{Config, Difference, Patch};

/// The newest release of Talos that Ichor knew before it had `status.settings`. To those releases, the
/// settings of later ones were unknown.
const TALOS_KNOWN_WITHOUT_RECORD: Minor = Minor::new(1, 14);

/// Returns the paths of the settings that an earlier release has left alone without listing them in
/// `status.settings.unknown`. The list is empty once this release has compared the machine, and for
/// a machine whose configuration no release has matched.
///
/// Up to 0.12.0, Ichor took an empty setting for a missing one. So a machine may run an empty list of
/// search domains that no patch declares, or lack one that a patch declares.
pub(crate) fn learned_without_record(
    status: &TalosMachineStatus,
    current: &Config,
    declared: &Config,
) -> impl Iterator<Item = String> {
    let record = status.settings.as_deref();
    let is_known = status.applied_at.is_some() || status.matched_at.is_some();
    let mut paths = Vec::new();
    if is_known && record.is_none_or(|record| record.contract.is_none()) {
        paths.extend(current.empty_settings());
        paths.extend(declared.empty_settings());
    }
    if is_known && record.is_none() {
        let newer = current.newer_settings().into_iter();
        paths.extend(
            newer
                .filter(|(since, _)| since.minor > TALOS_KNOWN_WITHOUT_RECORD)
                .map(|(_, path)| path),
        );
    }
    paths.into_iter()
}

/// Returns another form of a patch; `None` if that form would give the same result.
pub(crate) type Rewrite = fn(&Patch) -> Option<Patch>;

/// Returns the `differences` that release 0.1.0 would not have found.
///
/// That release applied the deletions of a patch last, and kept a KubeSpanEndpointsConfig as an
/// unknown document. The result is empty once a later release has seen the machine run its render
/// (`status.matchedAt`). `compare` returns how a render with rewritten patches differs from the
/// current one.
pub(crate) fn corrections(
    machine: &TalosMachine,
    differences: &[Difference],
    compare: impl FnOnce(Rewrite) -> Vec<Difference>,
) -> Vec<Difference> {
    let status = machine.status.as_ref();
    if differences.is_empty() || status.is_some_and(|status| status.matched_at.is_some()) {
        return Vec::new();
    }
    let corrected = compare(Patch::with_deletions_last);
    let is_corrected = |difference: &&Difference| {
        corrected
            .iter()
            .any(|correction| correction.path == difference.path)
            || (difference.path == "document KubeSpanEndpointsConfig"
                && difference.rendered.is_none())
    };
    differences.iter().filter(is_corrected).cloned().collect()
}
