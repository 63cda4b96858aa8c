//! Prints warnings of admission like kubectl.

use crate::runtime::api_server::warnings;
use http::Response;
use ichor_core::cluster::warnings::PlanWarning;
use std::collections::BTreeSet;
use std::io::Write as _;
use std::sync::{Mutex, PoisonError};

/// Prints each warning once, even if the API server repeats it.
#[derive(Debug, Default)]
pub struct Warnings {
    printed: Mutex<BTreeSet<String>>,
}

impl Warnings {
    /// Prints the new warnings of the response on standard error.
    pub fn print<B>(&self, response: Response<B>) -> Response<B> {
        for text in warnings(response.headers()) {
            if self.is_new(&text) {
                writeln!(std::io::stderr(), "Warning: {text}").ok();
            }
        }
        response
    }

    fn is_new(&self, text: &str) -> bool {
        let mut printed = self.printed.lock().unwrap_or_else(PoisonError::into_inner);
        // `operation cancel` says in its own words what this policy warns about.
        !text.contains("'ichor-repeat-warning'")
            && !PlanWarning::ALL
                .iter()
                .any(|planned| planned.text() == text)
            && printed.insert(text.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_is_printed_once_and_not_beside_the_plan() {
        let warnings = Warnings::default();
        assert!(warnings.is_new("power the machine off first"));
        assert!(!warnings.is_new("power the machine off first"));
        let quorum = "the cluster has two control planes, so etcd has no quorum and the Kubernetes API is down while one of them reboots";
        assert!(!warnings.is_new(quorum));
        let repeat = "Validation failed for ValidatingAdmissionPolicy 'ichor-repeat-warning' with";
        assert!(!warnings.is_new(repeat));
    }
}
