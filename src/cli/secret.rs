//! Explains what became of the Secrets that commands store. These Secrets hold keys, so if one is
//! left behind, the user gets the command that deletes it.

use super::errors;
use crate::actions::api::creation::Cleanup;
use crate::actions::api::error::ActionError;
use crate::actions::api::stored_secret::{Deletion, StoredSecret};

/// What became of a Secret that a command has tried to delete.
pub struct CleanupReport {
    /// Whether the Secret may be left behind, so that the user has to delete it.
    pub needs_action: bool,
    /// The explanation for the user.
    pub text: String,
}

impl CleanupReport {
    fn settled(text: String) -> Self {
        Self {
            needs_action: false,
            text,
        }
    }

    fn left_behind(text: String) -> Self {
        Self {
            needs_action: true,
            text,
        }
    }
}

/// Describes the result of deleting a Secret.
pub fn describe(Cleanup(secret, deletion): Cleanup) -> CleanupReport {
    let what = format!("Secret {} with the {}", secret.name, secret.content);
    let why = match deletion {
        Ok(Deletion::Deleted) => {
            return CleanupReport::settled(format!("{what} was deleted again"));
        }
        Ok(Deletion::Absent) => return CleanupReport::settled(format!("{what} is gone")),
        Ok(Deletion::OfAnother) => {
            return CleanupReport::settled(format!("{what} belongs to another object"));
        }
        Ok(Deletion::WithoutOwner) => {
            let text = format!(
                "{what} has no owner, so nothing deletes it. It holds keys of a cluster. \
                 Unless another request uses it, delete it: {}",
                removal(&secret)
            );
            return CleanupReport::left_behind(text);
        }
        Ok(Deletion::NotYetCreated) => {
            "does not exist yet, but the API server may still create it, because it did not respond"
                .to_owned()
        }
        Err(ActionError::Unanswered) => {
            "may still exist: the API server did not respond to its deletion".to_owned()
        }
        Err(error) => {
            let cause = errors::render(&error.into());
            format!("may still exist: it could not be deleted ({cause})")
        }
    };
    let text = format!(
        "{what} {why}. It holds keys of a cluster. \
         Somebody who may delete Secrets in namespace {} has to remove it: {}",
        secret.namespace,
        removal(&secret)
    );
    CleanupReport::left_behind(text)
}

/// Explains what to do with the Secret of a reclaim that has not ended.
pub fn still_needed(secret: &StoredSecret) -> String {
    format!(
        "Secret {} contains a key of the other cluster, which Ichor needs until the request ends. After that, \"ichor machine reclaim --request\" \
         deletes the Secret, if the request owns it. To delete it yourself: {}",
        secret.name,
        removal(secret)
    )
}

/// Explains what to do with a Secret that the reclaim does not own.
pub fn not_owned(secret: &StoredSecret, error: ActionError) -> String {
    let cause = match error {
        ActionError::Unanswered => error.to_string(),
        error => errors::render(&error.into()),
    };
    format!(
        "Secret {} with the talosconfig is not deleted together with the request ({cause}). If you delete the request, delete the Secret after it: {}",
        secret.name,
        removal(secret)
    )
}

/// Returns the command that deletes the Secret.
fn removal(secret: &StoredSecret) -> String {
    format!(
        "kubectl delete secret {} -n {} --ignore-not-found",
        secret.name, secret.namespace
    )
}
