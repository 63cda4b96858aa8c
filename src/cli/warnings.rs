//! Prints warnings of admission like kubectl.

use crate::runtime::api_server::warnings;
use http::Response;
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
            let mut printed = self.printed.lock().unwrap_or_else(PoisonError::into_inner);
            if printed.insert(text.clone()) {
                writeln!(std::io::stderr(), "Warning: {text}").ok();
            }
        }
        response
    }
}
