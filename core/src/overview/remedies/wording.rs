//! The steps and phrases that several kinds of objects share.

use crate::git::tools::Tool;
use crate::overview::Step;

/// The advice for a silent machine, because Talos does not flush a new configuration to the disk.
pub(super) const IF_EMPTIED: &str = "If its console repeats \"config not found\", a power cut has only emptied its configuration (docs/guides/troubleshooting.md)";

pub(super) const GOES_ON: &str = "Ichor keeps trying";

/// Returns the step for an object about which Ichor has not reported anything.
pub fn unreported() -> Step {
    Step::kubectl(
        "Ichor checks a new object within seconds. If nothing changes, see whether the controller runs",
        "get pods",
    )
}

pub(super) fn not_known_step() -> Step {
    Step::ichor("To see why its state is not known", "status")
}

/// Returns the words that send the user to Git, or an empty string if no tool applies the object.
/// The tool would revert an edit that is made in the cluster [git-wins].
pub(super) fn in_git(tool: Option<&Tool>) -> String {
    tool.map_or_default(|tool| format!(" in Git, from which {} applies it", tool.name))
}
