//! The errors of storing a patch and its Secret.

use crate::actions::api::error::ActionError;

/// Why a patch is not stored.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The file contains a TalosConfigPatch instead of a plain Talos patch.
    #[error(
        "the file contains a TalosConfigPatch, not a plain Talos patch; preview it with ichor config diff --patch, and store it with kubectl apply"
    )]
    Object,
    /// A patch of another cluster has this name.
    #[error("TalosConfigPatch {0} exists for cluster {1}; use another name")]
    OtherCluster(String, String),
    /// The text belongs in this Secret, but has a setting that is only allowed inline.
    #[error(
        "the text belongs in Secret {0}, but a patch from a Secret may not set a host name or access to the Talos API; move these settings into a second patch"
    )]
    NotForSecret(String),
    /// The text belongs in this Secret, which has another purpose.
    #[error(
        "the text belongs in Secret {0}, which Ichor has not created, or which another patch uses; edit the Secret, or give the patch another name"
    )]
    ForeignSecret(String),
    /// The text belongs in this Secret, which the named tool applies from Git.
    #[error(
        "the text belongs in Secret {0}, which {1} manages; edit the Secret in Git, or give the patch another name"
    )]
    SecretInGit(String, &'static str),
    /// The stored patch was changed or deleted after it was shown to the user.
    #[error("TalosConfigPatch {0} was changed or deleted in the meantime; run the command again")]
    Changed(String),
    /// A request failed.
    #[error(transparent)]
    Kubernetes(#[from] ActionError),
}
