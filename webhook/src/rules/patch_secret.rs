//! Extracts the text of a TalosConfigPatch from its Secret. Admission, the controller and the
//! command line all use this module.

use ichor_certs::file::{self, FileError};
use ichor_crds::PatchSecretRef;
use k8s_openapi::api::core::v1::Secret;

/// Maximum size of a patch, as in `spec.patch`.
const MAX_BYTES: usize = 512 << 10;

/// Why a Secret has no usable patch. The messages contain nothing from the Secret's value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatchSecretError {
    /// The Secret does not exist.
    #[error("Secret {} does not exist; create it with the patch in key {:?}", .0.name, .0.key)]
    NoSecret(PatchSecretRef),
    /// The key is missing or empty.
    #[error("Secret {} has nothing in key {:?}; store the patch there, or correct spec.secretRef.key", .0.name, .0.key)]
    NoKey(PatchSecretRef),
    /// The patch is too large.
    #[error("Secret {}: the patch is larger than {} KiB; split it", .0.name, MAX_BYTES >> 10)]
    TooLarge(PatchSecretRef),
    /// The value is not text, or is still encrypted.
    #[error("Secret {}: {cause}", secret.name)]
    File {
        /// The Secret.
        secret: PatchSecretRef,
        /// The defect of its value.
        cause: FileError,
    },
}

/// Returns the text of a patch. `found` is the Secret that `reference` names, if it exists.
pub fn patch_text(
    reference: &PatchSecretRef,
    found: Option<&Secret>,
) -> Result<String, PatchSecretError> {
    let secret = reference.clone();
    let Some(found) = found else {
        return Err(PatchSecretError::NoSecret(secret));
    };
    let value = found
        .data
        .as_ref()
        .and_then(|data| data.get(&reference.key));
    match value.map_or(&[][..], |bytes| &bytes.0) {
        [] => Err(PatchSecretError::NoKey(secret)),
        bytes if bytes.len() > MAX_BYTES => Err(PatchSecretError::TooLarge(secret)),
        bytes => match file::read(bytes) {
            Ok(mut text) => Ok(std::mem::take(&mut text)),
            Err(cause) => Err(PatchSecretError::File { secret, cause }),
        },
    }
}
