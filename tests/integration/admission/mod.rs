//! Tests of admission with kubectl, a real API server and the webhook of a running controller.
//!
//! Most rules exist three times: as CEL in the CRD, in a policy, and in the webhook. Most tests here remove the first two, to test the
//! webhook. The tests in `all_layers` keep all three.

mod all_layers;
mod caller;
mod copies;
mod document;
mod fields;
mod immutable;
mod kinds;
mod operator;
mod policies_and_warnings;
pub mod rules;
mod texts;
mod webhook_only;
