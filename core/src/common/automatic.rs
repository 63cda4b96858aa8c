//! The one constructor of automatic operations.

use super::text::hash;
use ichor_crds::{AUTOMATIC, TalosOperation, TalosOperationSpec, YES};
use kube::ResourceExt as _;

/// Creates an operation of a policy. Its name follows from the `occasion`, so that the API server refuses a second one.
pub(crate) fn automatic(prefix: &str, occasion: &str, spec: TalosOperationSpec) -> TalosOperation {
    let mut operation = TalosOperation::new(&format!("{prefix}{:.8}", hash(occasion)), spec);
    // Only then is it deleted after `--operation-history`.
    operation.metadata.generate_name = Some(prefix.to_owned());
    operation
        .labels_mut()
        .insert(AUTOMATIC.to_owned(), YES.to_owned());
    operation
}
