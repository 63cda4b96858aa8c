//! The admission webhook of Ichor: an HTTPS server and the rules in docs/reference/admission.md.
//!
//! A request passes these steps, one module each:
//!
//! 1. [`serve`] accepts TLS 1.3 connections and drains them on shutdown (`server`).
//! 2. [`router`] reads the body up to a limit and returns an HTTP error if it is not a review (`handler`, `body`).
//! 3. `threads` moves large reviews to separate threads. `review` decodes the frame of the `AdmissionReview`, so that
//!    even a request whose object cannot be decoded gets an answer with its UID [bounded-reviews].
//! 4. `bounds` rejects objects that exceed a limit of their CRD. `admit` looks up what the rules of the kind require
//!    through [`AccessReviewer`], [`Caches`] and [`References`] (`lookups`), then applies the rules, which are pure
//!    functions, or sets defaults.
//! 5. `answer` writes the response.
//!
//! Each kind has a folder below `kinds`, which implements the trait `AdmissionKind`.
//!
//! The host provides the certificates (as a [`rustls::ServerConfig`]), the metrics registry, the two ports and the
//! caches, and reports readiness.

mod admit;
mod answer;
mod blank;
mod body;
mod bounds;
mod cache;
mod common;
mod copies;
mod cron;
mod denial;
mod dry_run;
mod endpoint;
mod evaluate;
mod field;
mod fixed;
mod git;
mod handler;
mod incomplete_bodies;
mod installer_image;
mod kinds;
mod limits;
mod live;
mod lookups;
mod machine_state;
mod metrics;
mod mutate;
mod object_names;
mod offline;
mod owners;
mod patch_secret;
mod paths;
mod ports;
mod recent;
mod released;
mod rendered;
mod request;
mod review;
mod schematic;
mod server;
mod state;
mod stored;
#[cfg(any(test, feature = "stub"))]
pub mod stub;
mod target;
#[cfg(test)]
mod test_webhook;
mod threads;
mod versions;

pub use cache::{Cache, Caches};
pub use dry_run::DryRun;
pub use handler::MAX_BODY_BYTES;
pub use kinds::talosclusters::{ClusterSecrets, SharedSecrets};
pub use kinds::{MUTATE_MACHINERECLAIMS, VALIDATE_MACHINERECLAIMS, resources, router};
pub use live::LiveCluster;
pub use metrics::Metrics;
pub use offline::check_new_cluster;
pub use patch_secret::{PatchSecretError, patch_text};
pub use ports::{
    Access, AccessQuestion, AccessReviewer, BundleLookup, LookupError, Page, References, Selector,
};
#[allow(deprecated)]
pub use released::{
    Answer, Called, Candidates, Cause, Change, ClusterLookup, Denial, Facts, FieldError, Findings,
    Guards, Judged, Paths, Questions, Rule, Seen, Snapshot, Verb, Verdict, Warning, judge,
};
pub use server::{
    ClientAuthorities, ServeError, ServeOptions, TlsError, serve, serve_plain, server_config,
};
pub use state::{Settings, WebhookState};
