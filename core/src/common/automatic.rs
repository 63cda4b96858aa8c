//! Builds the TalosOperations that the policies of a cluster start automatically.

use super::text::hash;
use ichor_crds::{AUTOMATIC, TalosOperation, TalosOperationSpec, YES};
use kube::ResourceExt as _;

/// Builds an operation for a policy. `occasion` is any text that identifies why the policy starts
/// the operation now. The name ends with a hash of that text, so the API server rejects a second
/// operation for the same occasion.
pub(crate) fn automatic_operation(
    prefix: &str,
    occasion: &str,
    spec: TalosOperationSpec,
) -> TalosOperation {
    let mut operation = TalosOperation::new(&format!("{prefix}{:.8}", hash(occasion)), spec);
    // Only operations with a `generateName` are deleted after `--operation-history`.
    operation.metadata.generate_name = Some(prefix.to_owned());
    operation
        .labels_mut()
        .insert(AUTOMATIC.to_owned(), YES.to_owned());
    operation
}
