//! Lookups for one review, in caches or in the API server, with a deadline. The number of API requests and objects in
//! memory is limited, for each review and for all together, so that a flood of reviews cannot overload the API server.
//!
//! Caches answer only if the review allows it ([`Lookups::use_caches`]), and not where something was just admitted that
//! they may not contain yet [refuse-only-after-live-read]. Access reviews and Secrets are always live.
//!
//! A failed lookup returns a [`FailedLookup`], which denies the request [failed-lookups-deny].

use crate::ports::recent::{Field, ObjectId};
use crate::ports::{Access, AccessQuestion, BundleLookup, LookupError, Page, Selector};
use crate::review::denial::{Denial, FailedLookup};
use crate::review::object_names::named;
use crate::state::Inner;
use ichor_certs::bundle::ValueError;
use ichor_core::config::fleet::BlockVerdicts;
use ichor_core::{InPart, Parsed};
use ichor_crds::{COPIED, GROUP, LocalReference, TalosCluster};
use k8s_openapi::api::authentication::v1::UserInfo;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1 as core;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::core::PartialObjectMeta;
use kube::{Resource, ResourceExt};
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::iter::once;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{OnceCell, OwnedSemaphorePermit};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout_at};

/// Maximum number of API requests for one review, and again if caches are not enough for it. Each page of a list is a
/// request: 10,000 machines are 50 pages, and a review may list as many other objects beside them.
pub(crate) const MAX_LOOKUPS: u32 = 128;
/// Objects per page of a list, which is held as text until it is parsed.
const PAGE_SIZE: u32 = 200;
/// Maximum number of selectors that are listed separately. A field selector matches one value, so for more of them all
/// objects are listed once.
const MAX_SEPARATE_LISTS: usize = 8;
/// Bytes of objects that are parsed on the current thread; more are parsed on a separate one.
const MAX_PARSED_INLINE: usize = 256 << 10;
/// Number of existing clusters to list for the text of an error.
const MAX_EXISTING: u32 = 11;
/// Number of objects that rules check on the current thread; more are checked on a separate one.
const MAX_CHECKED_INLINE: usize = 1_000;

/// The objects that a lookup found. Caches share theirs.
pub(crate) type Found<K> = Vec<Arc<Parsed<K>>>;

/// A permission that a request requires.
pub(crate) struct Permission {
    /// The verb, such as `reclaim`.
    pub(crate) verb: &'static str,
    /// The resource.
    pub(crate) resource: &'static str,
    /// Name of the object; empty for any.
    pub(crate) name: String,
    /// The action in the message, such as `reclaim machines` in `cannot reclaim machines`.
    pub(crate) action: &'static str,
    /// The role in the manifests that grants the verb.
    pub(crate) role: &'static str,
}

/// The result of looking up the cluster of an object.
pub(crate) enum ClusterLookup {
    /// The cluster exists.
    Found(Arc<Parsed<TalosCluster>>),
    /// No TalosCluster has this name.
    Missing {
        /// The name.
        name: String,
        /// Names of clusters that exist.
        existing: Vec<String>,
    },
}

impl ClusterLookup {
    /// The cluster, if it exists.
    pub(crate) fn found(&self) -> Option<&TalosCluster> {
        match self {
            Self::Found(cluster) => Some(cluster),
            Self::Missing { .. } => None,
        }
    }
}

/// A Secret that the controller will read for the caller.
pub(crate) struct Secret<T> {
    /// Its name.
    pub(crate) name: String,
    /// The result of reading it; `None` if the caller may not `get` the Secret.
    pub(crate) content: Option<T>,
}

/// Results of live requests, so that a review does not repeat them.
type Results<T> = Mutex<BTreeMap<String, T>>;

/// The lookups of one review.
pub(crate) struct Lookups<'a> {
    state: &'a Inner,
    user: &'a UserInfo,
    namespace: &'a str,
    started: Instant,
    /// Time for all lookups since `started`.
    time: Duration,
    remaining: AtomicU32,
    /// The permit for broad selectors. A review has only one, for the first resource that it lists: two reviews that
    /// each waited for a second one could deadlock.
    broad: OnceCell<Option<Arc<OwnedSemaphorePermit>>>,
    /// The object of the request, if caches may answer.
    cached_for: Option<ObjectId>,
    /// Whether a cache has answered.
    used_caches: AtomicBool,
    /// Whether the rules may take longer than a millisecond.
    has_slow_rules: AtomicBool,
    access: Results<Access>,
    secret_types: Results<Option<String>>,
    bundles: Results<BundleLookup>,
    bundles_with_defects: Results<(BundleLookup, Option<ValueError>)>,
    whole_secrets: Results<Option<Arc<core::Secret>>>,
}

impl<'a> Lookups<'a> {
    /// Live lookups in `namespace`, for the caller `user`.
    pub(crate) fn new(state: &'a Inner, user: &'a UserInfo, namespace: &'a str) -> Self {
        Self {
            state,
            user,
            namespace,
            started: Instant::now(),
            time: state.settings.lookup_deadline,
            remaining: AtomicU32::new(MAX_LOOKUPS),
            broad: OnceCell::new(),
            cached_for: None,
            used_caches: AtomicBool::new(false),
            has_slow_rules: AtomicBool::new(false),
            access: Results::default(),
            secret_types: Results::default(),
            bundles: Results::default(),
            bundles_with_defects: Results::default(),
            whole_secrets: Results::default(),
        }
    }

    /// Lets caches answer lookups for a request about `object`.
    pub(crate) fn use_caches(&mut self, object: ObjectId) {
        self.cached_for = Some(object);
    }

    /// Makes the following lookups live, with a new limit. They have the rest of the request's time, apart from a short
    /// time for the answer. Returns whether a cache has answered.
    pub(crate) fn read_live(&mut self) -> bool {
        self.cached_for = None;
        self.time = self.state.settings.request_timeout * 7 / 8;
        self.remaining = AtomicU32::new(MAX_LOOKUPS);
        *self.used_caches.get_mut()
    }

    /// The permit of a review that listed a large part of a kind, to keep until the objects are dropped.
    pub(crate) fn permit(&self) -> Option<Arc<OwnedSemaphorePermit>> {
        self.broad.get().cloned().flatten()
    }

    /// The verdicts on blocks of patches, if the stored objects never change.
    pub(crate) fn block_verdicts(&self) -> Option<Arc<BlockVerdicts>> {
        self.state.caches.block_verdicts.clone()
    }

    /// Runs the rules on a separate thread, because they are slow with what was found.
    pub(crate) fn expect_slow_rules(&self) {
        self.has_slow_rules.store(true, Ordering::Relaxed);
    }

    /// Whether the rules must run on a separate thread.
    pub(crate) fn has_slow_rules(&self) -> bool {
        self.has_slow_rules.load(Ordering::Relaxed)
    }

    /// Denies a caller who lacks the permission.
    pub(crate) async fn require(&self, permission: Option<Permission>) -> Result<(), Denial> {
        let Some(permission) = permission else {
            return Ok(());
        };
        let Permission { verb, resource, .. } = permission;
        let caller = self.caller();
        let access = self.access(verb, GROUP, resource, &permission.name).await;
        let what = || format!("whether user {caller:?} has verb {verb:?}");
        match access.map_err(|error| error.about(what()))? {
            Access::Allowed => Ok(()),
            Access::Denied => Err(Denial::Forbidden(format!(
                "user {caller:?} cannot {} in namespace {}: requires verb {verb:?} on {resource}.{GROUP} (granted by role {})",
                permission.action, self.namespace, permission.role
            ))),
        }
    }

    /// Whether the caller may create objects of one of Ichor's resources.
    pub(crate) async fn may_create(&self, resource: &str) -> Result<bool, FailedLookup> {
        let access = self.access("create", GROUP, resource, "").await;
        let what = || format!("whether user {:?} may create {resource}", self.caller());
        Ok(access.map_err(|error| error.about(what()))? == Access::Allowed)
    }

    /// Looks up the cluster of a reference; `None` if there is no valid reference.
    pub(crate) async fn cluster(
        &self,
        reference: Option<&LocalReference>,
    ) -> Result<Option<ClusterLookup>, FailedLookup> {
        let Some(name) = named(reference) else {
            return Ok(None);
        };
        let found = self.find_cluster(name).await;
        found
            .map(Some)
            .map_err(|error| error.about(format!("spec.clusterRef.name {name:?}")))
    }

    async fn find_cluster(&self, name: &str) -> Result<ClusterLookup, LookupError> {
        if let Some(cluster) = self.named_cluster(name).await? {
            return Ok(ClusterLookup::Found(cluster));
        }
        let some = self
            .first("talosclusters", &Selector::All, MAX_EXISTING)
            .await?;
        let some = some.iter();
        let some =
            some.filter_map(|text| serde_json::from_str::<PartialObjectMeta>(text.get()).ok());
        Ok(ClusterLookup::Missing {
            name: name.to_owned(),
            existing: some.map(|cluster| cluster.name_any()).collect(),
        })
    }

    /// Reads a cluster that a request refers to, which must be complete. If the cache does not contain it, it is read
    /// from the API server, so that no warning says that an existing cluster is missing.
    pub(crate) async fn named_cluster(
        &self,
        name: &str,
    ) -> Result<Option<Arc<Parsed<TalosCluster>>>, LookupError> {
        let cached: Found<TalosCluster> = self.current(&Selector::name(name)).unwrap_or_default();
        if let Some(cluster) = cached.into_iter().find(|cluster| cluster.is_complete()) {
            self.used_caches.store(true, Ordering::Relaxed);
            return Ok(Some(cluster));
        }
        let read_at = Instant::now();
        let Some(live) = self.get::<TalosCluster>(name).await? else {
            return Ok(None);
        };
        let cached: Found<TalosCluster> = self.cached(&Selector::name(name)).unwrap_or_default();
        let version = cached.first().and_then(|it| it.resource_version());
        if version.is_some() && version == live.resource_version() {
            self.state.recent.confirm("talosclusters", name, read_at);
        }
        Ok(Some(Arc::new(live.into())))
    }

    /// Looks up the type of the Secret of a reference. The content is `Some(None)` if the Secret does not exist.
    pub(crate) async fn secret_type(
        &self,
        reference: Option<&LocalReference>,
    ) -> Result<Option<Secret<Option<String>>>, FailedLookup> {
        let references = &self.state.references;
        self.secret(reference, &self.secret_types, |name| {
            references.secret_type(self.namespace, name)
        })
        .await
    }

    /// Reads the secrets bundle in the Secret of a reference, with the reason why no machine may be installed with it.
    pub(crate) async fn bundle(
        &self,
        reference: Option<&LocalReference>,
    ) -> Result<Option<Secret<(BundleLookup, Option<ValueError>)>>, FailedLookup> {
        let references = &self.state.references;
        self.secret(reference, &self.bundles_with_defects, |name| {
            references.bundle_with_defect(self.namespace, name)
        })
        .await
    }

    /// Reads the Secret of a reference with its data. The content is `Some(None)` if the Secret does not exist.
    pub(crate) async fn whole_secret(
        &self,
        reference: &LocalReference,
    ) -> Result<Option<Secret<Option<Arc<core::Secret>>>>, FailedLookup> {
        let references = &self.state.references;
        self.secret(Some(reference), &self.whole_secrets, |name| async move {
            Ok(references.secret(self.namespace, name).await?.map(Arc::new))
        })
        .await
    }

    /// Whether the caller may `get` the Secret with this name, or every Secret if the name is empty.
    pub(crate) async fn may_get_secret(&self, name: &str) -> Result<bool, FailedLookup> {
        let access = self.access("get", "", "secrets", name).await;
        let caller = self.caller();
        let what = || format!("whether user {caller:?} may get Secret {name:?}");
        Ok(access.map_err(|error| error.about(what()))? == Access::Allowed)
    }

    /// Reads a Secret if the caller may `get` it.
    async fn secret<'b, T: Clone, F: Future<Output = Result<T, LookupError>>>(
        &self,
        reference: Option<&'b LocalReference>,
        results: &Results<T>,
        read: impl FnOnce(&'b str) -> F,
    ) -> Result<Option<Secret<T>>, FailedLookup> {
        let Some(name) = named(reference) else {
            return Ok(None);
        };
        let content = if self.may_get_secret(name).await? {
            let content = self
                .request_once(results, name.to_owned(), read(name))
                .await;
            Some(content.map_err(|error| error.about(format!("Secret {name:?}")))?)
        } else {
            None
        };
        let name = name.to_owned();
        Ok(Some(Secret { name, content }))
    }

    /// Lists the objects that match any of the selectors, without duplicates. `what` completes `cannot check …` in
    /// errors.
    pub(crate) async fn list<K: InPart>(
        &self,
        what: &str,
        selectors: Vec<Selector>,
    ) -> Result<Found<K>, FailedLookup> {
        let found = self.select(selectors).await;
        found.map_err(|error| error.about(what))
    }

    /// As [`Self::list`], for rules that compare a new object with others of its kind. Only objects with one of the
    /// same `values` matter, so ten machines that are approved in a row do not cause ten lists of all machines.
    pub(crate) async fn list_others<K: InPart>(
        &self,
        what: &str,
        selectors: Vec<Selector>,
        values: &[(&'static str, String)],
    ) -> Result<Found<K>, FailedLookup> {
        let values = values.iter().map(|(field, value)| (*field, value.as_str()));
        let is_new = self.was_just_admitted::<K>(values);
        let answers = selectors.into_iter().map(|selector| {
            let cached: Option<Found<K>> = if is_new { None } else { self.cached(&selector) };
            (selector, cached)
        });
        let found = self.complete(answers.collect()).await;
        found.map_err(|error| error.about(what))
    }

    /// Whether the namespace is being deleted.
    pub(crate) async fn is_terminating(&self) -> Result<bool, FailedLookup> {
        let request = self.state.references.is_terminating(self.namespace);
        let found = self.request(request).await;
        found.map_err(|error| error.about("whether the namespace is being deleted"))
    }

    /// As [`Self::list`], without the context for errors.
    pub(crate) async fn select<K: InPart>(
        &self,
        selectors: Vec<Selector>,
    ) -> Result<Found<K>, LookupError> {
        let answers = selectors.into_iter().map(|selector| {
            let current: Option<Found<K>> = self.current(&selector);
            (selector, current)
        });
        self.complete(answers.collect()).await
    }

    /// The answer of a cache, unless an object that it should contain, or one that it contains, was just admitted.
    fn current<K: InPart>(&self, selector: &Selector) -> Option<Found<K>> {
        let found: Found<K> = self.cached(selector)?;
        let names = found.iter().filter_map(|object| {
            let name = object.meta().name.as_deref()?;
            Some(("metadata.name", name))
        });
        let is_new = self.was_just_admitted::<K>(once(selector.field()).chain(names));
        (!is_new).then_some(found)
    }

    fn cached<K: InPart>(&self, selector: &Selector) -> Option<Found<K>> {
        self.cached_for?;
        self.state.caches.find(selector)
    }

    /// Whether this replica admitted another object of the kind with one of these fields that the cache may not contain
    /// yet.
    fn was_just_admitted<'f, K: InPart>(&self, fields: impl Iterator<Item = Field<'f>>) -> bool {
        let recent = &self.state.recent;
        let until = self.state.caches.complete_until::<K>();
        self.cached_for
            .zip(until)
            .is_none_or(|(object, until)| recent.has_other(&K::plural(&()), fields, object, until))
    }

    /// Reads what the caches did not answer, and returns all objects without duplicates.
    async fn complete<K: InPart>(
        &self,
        answers: Vec<(Selector, Option<Found<K>>)>,
    ) -> Result<Found<K>, LookupError> {
        let (mut cached, mut left): (Found<K>, Vec<_>) = Default::default();
        for (selector, answer) in answers {
            match answer {
                Some(objects) => {
                    self.used_caches.store(true, Ordering::Relaxed);
                    cached.extend(objects);
                }
                None => left.push(selector),
            }
        }
        let mut found: Found<K> = self.read(left).await?;
        // Of two versions of an object, the first one stays, which is live.
        found.extend(cached);
        found.sort_by(|one, other| one.meta().name.cmp(&other.meta().name));
        found.dedup_by(|other, one| other.meta().name == one.meta().name);
        if found.len() > MAX_CHECKED_INLINE {
            self.expect_slow_rules();
        }
        Ok(found)
    }

    /// Reads the objects that match any of the selectors from the API server.
    async fn read<K: InPart>(&self, selectors: Vec<Selector>) -> Result<Found<K>, LookupError> {
        if selectors.len() > MAX_SEPARATE_LISTS {
            return self.pages(&Selector::All, selectors.into()).await;
        }
        let all: Arc<[Selector]> = Arc::new([Selector::All]);
        let lists = selectors
            .iter()
            .map(|selector| self.pages(selector, Arc::clone(&all)));
        let lists = futures::future::try_join_all(lists).await?;
        Ok(lists.into_iter().flatten().collect())
    }

    /// Lists the objects that match `selector`, page by page, and keeps those that match any of `kept`.
    async fn pages<K: InPart>(
        &self,
        selector: &Selector,
        kept: Arc<[Selector]>,
    ) -> Result<Found<K>, LookupError> {
        let resource = K::plural(&());
        let references = &self.state.references;
        let read_all = async {
            let (mut all, mut from) = (Vec::new(), None);
            loop {
                let list = references.list(
                    self.namespace,
                    &resource,
                    selector,
                    PAGE_SIZE,
                    from.as_deref(),
                );
                let Page { items, next } = list.await?;
                let objects = parse_all(items, &kept).await?;
                all.extend(objects.into_iter().map(Arc::new));
                if next.is_none() {
                    return Ok(all);
                }
                from = next;
                self.count()?;
            }
        };
        if selector.is_broad() {
            // Waiting here does not use a permit for API requests.
            let permits = self.state.limits.broad(&resource);
            let permit = async { permits.acquire_owned().await.ok().map(Arc::new) };
            let permit = self.broad.get_or_init(|| permit);
            let waited = timeout_at(self.deadline(), permit).await;
            waited.map_err(|_| LookupError::Deadline)?;
        }
        self.request(read_all).await
    }

    /// Reads an object by name from the API server. It must be complete.
    pub(crate) async fn get<K: DeserializeOwned + Resource<DynamicType = ()>>(
        &self,
        name: &str,
    ) -> Result<Option<K>, LookupError> {
        let resource = K::plural(&());
        let found = self.first(&resource, &Selector::name(name), 1).await?;
        let object = found.first().map(|text| serde_json::from_str(text.get()));
        object.transpose().map_err(|error| {
            tracing::warn!(%error, %resource, name, "an object cannot be read");
            LookupError::Unreadable
        })
    }

    /// Reads the bundle in a Secret without checking the caller. Its content is never shown.
    pub(crate) async fn read_bundle(&self, name: &str) -> Result<BundleLookup, LookupError> {
        let read = self.state.references.bundle(self.namespace, name);
        self.request_once(&self.bundles, name.to_owned(), read)
            .await
    }

    /// The system UUID of a Node in Ichor's own cluster.
    pub(crate) async fn node_system_uuid(&self, name: &str) -> Result<Option<String>, LookupError> {
        let request = self.state.references.node_system_uuid(name);
        self.request(request).await
    }

    /// Reads a Lease from the API server.
    pub(crate) async fn lease(&self, name: &str) -> Result<Option<Lease>, LookupError> {
        let request = self.state.references.lease(self.namespace, name);
        self.request(request).await
    }

    fn caller(&self) -> &str {
        self.user.username.as_deref().unwrap_or_default()
    }

    async fn access(
        &self,
        verb: &str,
        group: &str,
        resource: &str,
        name: &str,
    ) -> Result<Access, LookupError> {
        let question = AccessQuestion {
            user: self.user,
            verb,
            group,
            resource,
            namespace: self.namespace,
            name,
        };
        let what = format!("{verb} {group} {resource} {name}");
        let review = self.state.reviewer.review(question);
        self.request_once(&self.access, what, review).await
    }

    /// Lists the first objects that match a selector.
    async fn first(
        &self,
        resource: &str,
        selector: &Selector,
        limit: u32,
    ) -> Result<Vec<Box<RawValue>>, LookupError> {
        let references = &self.state.references;
        let list = references.list(self.namespace, resource, selector, limit, None);
        Ok(self.request(list).await?.items)
    }

    fn deadline(&self) -> Instant {
        self.started + self.time
    }

    /// Counts an API request.
    fn count(&self) -> Result<(), LookupError> {
        let decrement = |remaining: u32| remaining.checked_sub(1);
        self.remaining
            .try_update(Ordering::Relaxed, Ordering::Relaxed, decrement)
            .map(drop)
            .map_err(|_| LookupError::TooMany(MAX_LOOKUPS))
    }

    /// Makes a request, or returns its result if it was made before.
    async fn request_once<T: Clone>(
        &self,
        results: &Results<T>,
        what: String,
        request: impl Future<Output = Result<T, LookupError>>,
    ) -> Result<T, LookupError> {
        let results = || results.lock().unwrap_or_else(PoisonError::into_inner);
        let known = results().get(&what).cloned();
        if let Some(known) = known {
            return Ok(known);
        }
        let result = self.request(request).await?;
        results().insert(what, result.clone());
        Ok(result)
    }

    /// Makes one request, after waiting for a permit. Every lookup of a review goes through this function. All pages of
    /// a list have the same permit.
    async fn request<T>(
        &self,
        request: impl Future<Output = Result<T, LookupError>>,
    ) -> Result<T, LookupError> {
        self.count()?;
        let made = async {
            let _permit = self.state.limits.requests.acquire().await;
            request.await
        };
        timeout_at(self.deadline(), made)
            .await
            .unwrap_or(Err(LookupError::Deadline))
    }
}

/// Parses the objects that match any of `kept`.
async fn parse_all<K: InPart>(
    texts: Vec<Box<RawValue>>,
    kept: &Arc<[Selector]>,
) -> Result<Vec<Parsed<K>>, LookupError> {
    let bytes: usize = texts.iter().map(|text| text.get().len()).sum();
    let kept = Arc::clone(kept);
    let read = move || {
        let wanted = texts
            .iter()
            .filter(|text| kept.iter().any(|selector| selector.selects(text)));
        let objects: Option<Vec<Parsed<K>>> = wanted.map(|text| parse(text.get())).collect();
        objects.ok_or(LookupError::Unreadable)
    };
    if bytes <= MAX_PARSED_INLINE {
        return read();
    }
    let read = spawn_blocking(read).await;
    read.unwrap_or(Err(LookupError::Unreadable))
}

/// Parses an object, with the metadata that rules require; `None` if even its name cannot be read.
fn parse<K: InPart>(text: &str) -> Option<Parsed<K>> {
    let mut object = match serde_json::from_str::<K>(text) {
        Ok(object) => Parsed::from(object),
        Err(error) => {
            let object: Parsed<K> = Parsed::read(&serde_json::from_str(text).ok()?)?;
            let (kind, name) = (K::kind(&()), object.name_any());
            tracing::warn!(%error, %kind, name, "an object can be read only in part");
            object
        }
    };
    // Annotations and managed fields are the largest part of most objects.
    let mut metadata = std::mem::take(object.meta_mut());
    if let Some(annotations) = &mut metadata.annotations {
        annotations.retain(|key, _| key == COPIED);
    }
    *object.meta_mut() = ObjectMeta {
        name: metadata.name,
        namespace: metadata.namespace,
        labels: metadata.labels,
        deletion_timestamp: metadata.deletion_timestamp,
        annotations: metadata.annotations.filter(|kept| !kept.is_empty()),
        ..ObjectMeta::default()
    };
    Some(object)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::limits::BROAD_AT_ONCE;
    use crate::stub::Stub;
    use crate::{Caches, Metrics, Settings, WebhookState};
    use ichor_crds::TalosMachine;
    use prometheus_client::registry::Registry;
    use serde_json::json;

    fn state(machines: usize) -> WebhookState {
        let machine = |number: usize| {
            let spec = json!({"approval": "Approved", "identity": {"uuid": ""}, "clusterRef": {"name": "prod"}});
            json!({"metadata": {"name": format!("m-{number}")}, "spec": spec})
        };
        let mut stub = Stub::default();
        let machines = (0..machines).map(machine).collect();
        stub.objects.insert("talosmachines", machines);
        let stub = Arc::new(stub);
        let metrics = Metrics::register(&mut Registry::default());
        let settings = Settings::new("ichor-system");
        WebhookState::new(settings, stub.clone(), stub, Caches::default(), metrics)
    }

    async fn machines(lookups: &Lookups<'_>) -> Result<usize, LookupError> {
        let of_prod = Selector::Field("spec.clusterRef.name", "prod".to_owned());
        let found: Found<TalosMachine> = lookups.select(vec![of_prod]).await?;
        Ok(found.len())
    }

    #[test]
    fn only_the_required_metadata_is_kept() {
        let stored = |stage: &str| {
            format!(
                r#"{{"metadata": {{"name": "m-1", "annotations": {{"a": "b", "{COPIED}": "true"}}}}, "spec": {{"approval": "Pending", "identity": {{"uuid": ""}}}}, "status": {{"stage": {stage}}}}}"#
            )
        };
        for (stage, complete) in [("\"running\"", true), ("7", false)] {
            let machine: Parsed<TalosMachine> = parse(&stored(stage)).expect("a machine");
            assert_eq!(machine.is_complete(), complete);
            assert_eq!(machine.name_any(), "m-1");
            let annotations: Vec<_> = machine.annotations().keys().collect();
            assert_eq!(annotations, [COPIED]);
        }
        assert!(parse::<TalosMachine>(r#"{"spec": 1}"#).is_none());
        assert!(parse::<TalosMachine>("?").is_none());
    }

    #[tokio::test]
    async fn every_page_is_read() {
        let most = PAGE_SIZE as usize * 2 + 1;
        for count in [0, 1, PAGE_SIZE as usize, most] {
            let (state, user) = (state(count), UserInfo::default());
            let lookups = Lookups::new(&state.0, &user, "ichor-system");
            assert_eq!(machines(&lookups).await, Ok(count));
        }
    }

    /// A page counts as a lookup, and the limit allows for 10,000 machines and as many other objects.
    #[tokio::test]
    async fn the_pages_of_a_review_are_limited() {
        const { assert!(MAX_LOOKUPS * PAGE_SIZE >= 20_000) };
        let (state, user) = (state(PAGE_SIZE as usize + 1), UserInfo::default());
        for (remaining, want) in [
            (2, Ok(PAGE_SIZE as usize + 1)),
            (1, Err(LookupError::TooMany(MAX_LOOKUPS))),
        ] {
            let lookups = Lookups::new(&state.0, &user, "ichor-system");
            lookups.remaining.store(remaining, Ordering::Relaxed);
            assert_eq!(machines(&lookups).await, want);
        }
    }

    /// The clock is paused, so a lookup that waits for a permit reaches its deadline at once.
    #[tokio::test(start_paused = true)]
    async fn few_reviews_hold_many_objects_at_once() {
        let (state, user) = (state(3), UserInfo::default());
        let lookups = || Lookups::new(&state.0, &user, "ichor-system");
        let mut reviews: Vec<_> = (0..BROAD_AT_ONCE).map(|_| lookups()).collect();
        for review in &reviews {
            // A second list of the same review requires no second permit.
            assert_eq!(machines(review).await, Ok(3));
            assert_eq!(machines(review).await, Ok(3));
        }
        assert_eq!(machines(&lookups()).await, Err(LookupError::Deadline));
        let clusters = lookups().select::<TalosCluster>(vec![Selector::All]).await;
        assert_eq!(clusters.map(|found| found.len()), Ok(1));
        let small = lookups();
        assert_eq!(
            small
                .get::<TalosMachine>("m-1")
                .await
                .map(|it| it.is_some()),
            Ok(true)
        );
        assert!(small.permit().is_none());
        // The rules keep the permit, even if the review has ended.
        let permit = reviews.pop().and_then(|review| review.permit());
        assert!(permit.is_some());
        assert_eq!(machines(&lookups()).await, Err(LookupError::Deadline));
        drop(permit);
        assert_eq!(machines(&lookups()).await, Ok(3));
    }
}
