//! Validates `spec.powerCut`. The controller connects to its server, whose answers can switch the cluster off.

use super::Facts;
use crate::review::field::FieldError;
use crate::rules::endpoint::dial_error;
use ichor_crds::UpsAddress;

/// Requires the address of a UPS whose server the controller would dial. A stored one is not checked again.
pub(super) fn ups(facts: &Facts) -> Vec<FieldError> {
    let [new, old] = [facts.spec(), facts.old()].map(|spec| Some(&spec?.power_cut.as_ref()?.ups));
    let Some(text) = new.filter(|_| new != old) else {
        return Vec::new();
    };
    let path = "spec.powerCut.ups";
    let error = match text.parse::<UpsAddress>() {
        // The text is not repeated, because people write passwords into addresses [never-show-secrets].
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
pub(super) fn is_set(facts: &Facts) -> bool {
    let [new, old] = [facts.spec(), facts.old()].map(|spec| spec?.power_cut.as_ref());
    new.is_some() && new != old
}
