//! Validates `spec.powerCut` of a TalosCluster. The controller connects to the UPS server named
//! there, and the responses of that server can shut the cluster down.

use super::Facts;
use crate::review::field::FieldError;
use crate::rules::endpoint::dial_error;
use ichor_crds::UpsAddress;

/// Requires a valid UPS address, with a server that the controller is allowed to connect to. An
/// unchanged address is not checked again.
pub(super) fn ups(facts: &Facts) -> Vec<FieldError> {
    let [new, old] = [facts.spec(), facts.old()].map(|spec| Some(&spec?.power_cut.as_ref()?.ups));
    if new == old {
        return Vec::new();
    }
    let Some(text) = new else {
        return Vec::new();
    };
    let path = "spec.powerCut.ups";
    let error = match text.parse::<UpsAddress>() {
        // The error does not repeat the address, because people write passwords into addresses
        // [never-show-secrets].
        Err(error) => Some(FieldError::forbidden(path, error.to_string())),
        Ok(ups) => {
            let url = format!("nut://{}", ups.server());
            let why = dial_error(&url, facts.allow_local_addresses);
            why.map(|why| FieldError::invalid(path, text, why))
        }
    };
    error.into_iter().collect()
}

/// Whether `spec.powerCut` is set to a new value.
pub(super) fn is_added_or_changed(facts: &Facts) -> bool {
    let [new, old] = [facts.spec(), facts.old()].map(|spec| spec?.power_cut.as_ref());
    new.is_some() && new != old
}
