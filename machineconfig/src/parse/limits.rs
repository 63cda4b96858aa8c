//! Limits for configurations and patches.

/// Maximum length of a text in bytes, and of the text that aliases or copies add.
pub(crate) const MAX_BYTES: usize = 4 << 20;
/// Maximum number of nodes of a configuration, with expanded aliases. A map that is not empty counts as [`MAP`] nodes.
pub(crate) const MAX_NODES: usize = 400_000;
/// Maximum number of nodes of a patch. Admission holds up to six copies of a patch, with about 64 bytes per node.
pub(crate) const MAX_PATCH_NODES: usize = 100_000;
/// The memory of a map with entries, in nodes: entries are allocated eleven at a time.
pub(crate) const MAP: usize = 10;
/// Maximum nesting with expanded aliases.
pub(crate) const MAX_DEPTH: usize = 100;
/// Maximum number of documents in a text.
pub(crate) const MAX_DOCUMENTS: usize = 1_000;
/// Maximum number of deletions in a patch: each deletion of a list item searches the list.
pub(crate) const MAX_DELETES: usize = 1_000;
