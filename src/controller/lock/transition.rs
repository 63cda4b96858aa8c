//! Finds machines that are in transition. It reads from the API server, because a store may not have the latest record of another
//! process yet.

use super::Purpose;
use crate::kit::live;
use crate::runtime::clock;
use crate::runtime::lease::Observed;
use async_trait::async_trait;
use ichor_core::cluster::disruption::{Transition, in_transition};
use kube::api::DynamicObject;
use kube::{Api, Client, ResourceExt};
use std::marker::PhantomData;
use std::time::Duration;

/// A kind whose objects can stop machines, or remove control planes from clusters.
#[async_trait]
pub(super) trait TransitionSource: Send + Sync {
    /// Finds an object other than `purpose` that is stopping or removing a machine of `cluster`. If the holder of the cluster's `lease` was
    /// deleted, its machine may still be leaving.
    async fn find_other(
        &self,
        purpose: &Purpose,
        cluster: &str,
        lease: Option<&Observed>,
    ) -> Result<Option<String>, kube::Error>;
}

pub(super) struct Objects<K> {
    api: Api<DynamicObject>,
    /// Maximum time that this takes.
    longest: Duration,
    kind: PhantomData<fn() -> K>,
}

impl<K: Transition> Objects<K> {
    pub(super) fn new(client: &Client, namespace: &str, longest: Duration) -> Self {
        Self {
            api: live::api::<K>(client, namespace),
            longest,
            kind: PhantomData,
        }
    }

    /// Returns the name and the UID of the object of this kind that holds a Lease, unless it has not renewed the Lease for so long that no
    /// machine can be leaving because of it.
    fn recent_holder<'a>(&self, lease: &'a Observed) -> Option<(&'a str, &'a str)> {
        let (name, uid) = lease.holder()?.split_once(' ')?;
        let is_of_kind = name.split('/').next()? == K::kind(&()).to_lowercase();
        let is_recent = lease.was_renewed_within(self.longest, clock::monotonic(), clock::now());
        (is_of_kind && is_recent).then_some((name, uid))
    }
}

#[async_trait]
impl<K: Transition> TransitionSource for Objects<K> {
    async fn find_other(
        &self,
        purpose: &Purpose,
        cluster: &str,
        lease: Option<&Observed>,
    ) -> Result<Option<String>, kube::Error> {
        let mut deleted = lease.and_then(|lease| self.recent_holder(lease));
        let selector = K::selector(cluster);
        let others = live::list(&self.api, selector.as_deref(), |object| {
            let uid = object.uid().unwrap_or_default();
            deleted.take_if(|(_, holder)| *holder == uid);
            if uid == purpose.uid {
                return None;
            }
            in_transition::<K>(object, cluster)
        });
        let first = others.await?.into_iter().next();
        Ok(first.or_else(|| deleted.map(|(name, _)| format!("{name}, which was deleted,"))))
    }
}
