//! Finds where an earlier release has rendered or understood a configuration differently. Such
//! differences wait for an acceptance [corrections-wait].

use ichor_crds::TalosMachine;
use ichor_machineconfig::{Difference, Patch};

/// The newest minor version of Talos that Ichor knew before it had `status.settings`. To those
/// releases, the settings of later versions were unknown.
pub(crate) const TALOS_KNOWN_WITHOUT_RECORD: usize = 14;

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
