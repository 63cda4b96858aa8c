//! Tests the examples in `manifests/examples` and the rules of the CRDs on a real API server, with and without the webhook
//! [rules-hold-without-webhook] [apply-both-ways].

mod admitted;
mod applied;
mod folders;
mod ground;
mod rules;
mod stored_before;
