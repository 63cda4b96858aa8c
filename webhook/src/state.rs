//! The state that all requests share.

use crate::load::body::Budget;
use crate::load::incomplete_bodies::IncompleteBodies;
use crate::load::limits::LookupLimits;
use crate::load::threads::ReviewThreads;
use crate::ports::recent::RecentAdmissions;
use crate::{AccessReviewer, Caches, Metrics, References};
use jiff::Timestamp;
use std::sync::Arc;
use std::time::Duration;

/// The settings of the host.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The namespace of Ichor's objects.
    pub namespace: String,
    /// Whether the controller may connect to loopback and link-local addresses (`--allow-local-addresses`)
    /// [no-local-addresses].
    pub allow_local_addresses: bool,
    /// Timeout for all lookups of one request together. It is much shorter than the 5 s that the API server waits, so
    /// that the denial can name the slow lookup. If caches were not enough, the live lookups have the rest of
    /// `request_timeout`.
    pub lookup_deadline: Duration,
    /// Timeout for a whole request, including its body.
    pub request_timeout: Duration,
    /// The clock for the time of an edit or a decision. A host whose answers are stored must set it [one-clock].
    pub clock: fn() -> Timestamp,
}

impl Settings {
    /// The defaults for objects in `namespace`: 3 s for lookups, 4.5 s for a request, and a clock that stands still.
    pub fn new(namespace: impl Into<String>) -> Self {
        Self {
            namespace: namespace.into(),
            allow_local_addresses: false,
            lookup_deadline: Duration::from_secs(3),
            request_timeout: Duration::from_millis(4_500),
            clock: || Timestamp::UNIX_EPOCH,
        }
    }
}

/// The state of the router: settings, the two ports, caches and metrics. Cloning is cheap.
#[derive(Clone)]
pub struct WebhookState(pub(crate) Arc<Inner>);

pub(crate) struct Inner {
    pub(crate) settings: Settings,
    pub(crate) reviewer: Arc<dyn AccessReviewer>,
    pub(crate) references: Arc<dyn References>,
    pub(crate) caches: Caches,
    pub(crate) recent: RecentAdmissions,
    pub(crate) metrics: Metrics,
    pub(crate) budget: Budget,
    pub(crate) threads: ReviewThreads,
    pub(crate) limits: LookupLimits,
    pub(crate) incomplete_bodies: IncompleteBodies,
}

impl WebhookState {
    /// Creates a state that checks permissions with `reviewer` and reads objects with `references`.
    /// [`crate::LiveCluster`] implements both. What `caches` contain is read only before a refusal.
    pub fn new(
        settings: Settings,
        reviewer: Arc<dyn AccessReviewer>,
        references: Arc<dyn References>,
        caches: Caches,
        metrics: Metrics,
    ) -> Self {
        Self(Arc::new(Inner {
            settings,
            reviewer,
            references,
            caches,
            recent: RecentAdmissions::default(),
            metrics,
            budget: Budget::default(),
            threads: ReviewThreads::default(),
            limits: LookupLimits::default(),
            incomplete_bodies: IncompleteBodies::default(),
        }))
    }
}

impl std::fmt::Debug for WebhookState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WebhookState")
            .field("settings", &self.0.settings)
            .finish_non_exhaustive()
    }
}
