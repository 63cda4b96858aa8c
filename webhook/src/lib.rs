//! The admission webhook of Ichor: an HTTPS server and the rules in docs/reference/admission.md.
//!
//! A request passes these steps, one module each:
//!
//! 1. `server`: [`serve`] accepts TLS 1.3 connections and drains them on shutdown.
//! 2. `routes`: [`router`] reads the body within the limits in `load`, and returns an HTTP error if
//!    the body is not a review.
//! 3. `review` decodes only the frame of the `AdmissionReview`, so that even a request whose object
//!    cannot be decoded gets an answer with its UID [bounded-reviews]. It also rejects objects that
//!    exceed a limit of their CRD, and writes the response.
//! 4. `admission` decodes the objects, and then applies the rules or sets the defaults.
//! 5. `lookups` reads what those rules require, through the `ports`: [`AccessReviewer`], [`Caches`]
//!    and [`References`].
//! 6. `kinds` has a folder for each kind, which implements the trait `AdmissionKind` in `request`.
//!    Its rules are pure functions, and `rules` has those that several kinds share.
//!
//! `offline` applies the same rules to files, for the command line.
//!
//! The host provides the certificates (as a [`rustls::ServerConfig`]), the metrics registry, the two ports and the
//! caches, and reports readiness.

mod admission;
mod kinds;
mod load;
mod lookups;
mod metrics;
mod offline;
mod paths;
mod ports;
mod request;
mod review;
mod routes;
mod rules;
mod server;
mod state;
#[cfg(any(test, feature = "stub"))]
pub mod stub;
#[cfg(test)]
mod test_webhook;

pub use kinds::talosclusters::{ClusterSecrets, SharedSecrets};
pub use kinds::{MUTATE_MACHINERECLAIMS, VALIDATE_MACHINERECLAIMS, resources, router};
pub use metrics::Metrics;
pub use offline::dry_run::DryRun;
pub use offline::new_cluster::check_new_cluster;
pub(crate) use ports::AccessReviewer;
pub use ports::cache::{Cache, Caches};
pub use ports::live::LiveCluster;
pub use ports::{Access, BundleLookup, LookupError, Page, References, Selector};
pub use routes::MAX_BODY_BYTES;
pub use rules::patch_secret::{PatchSecretError, patch_text};
pub use server::{ClientAuthorities, ServeOptions, serve, serve_plain, server_config};
pub use state::{Settings, WebhookState};
