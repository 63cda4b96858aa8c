//! Compares the stored inspection of a MachineReclaim with a new reading of its machine.

/// Translates a warning that a release up to 0.5.0 stored for a reclaim's inspection into the
/// current wording. Without this, the warning would look new, and end the user's consent.
pub(crate) fn inspection_warning(warning: &str) -> String {
    warning
        .replace("it answers at", "it responds at")
        .replace("does not answer on", "does not respond on")
        .replace("these claims:", "these PVCs:")
}
