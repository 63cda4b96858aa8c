//! Reads objects from the API server. Before a destructive call, a store may be out of date [read-live-before-acting]. The objects are
//! untyped, so that one that this version cannot decode is still seen [isolate-undecodable-objects].

use super::trim;
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::{Api, Client, Resource};
use serde::de::DeserializeOwned;
use std::fmt::Debug;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// Objects per page.
const PAGE: u32 = 50;
/// Time limit for a page, so that a list on a dead connection does not block the others.
const PAGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Limits the number of lists that run at the same time, because a page may need tens of megabytes.
pub static LISTS: Semaphore = Semaphore::const_new(2);
/// The same for the lists between the last reading of a machine and its reset. They do not wait for other lists, because the reading would
/// be too old then.
pub static LAST_LISTS: Semaphore = Semaphore::const_new(2);

/// Returns untyped access to the objects of a kind in a namespace.
pub fn api<K: Resource<DynamicType = ()>>(client: &Client, namespace: &str) -> Api<DynamicObject> {
    Api::namespaced_with(client.clone(), namespace, &ApiResource::erase::<K>(&()))
}

/// Lists all objects, or those that match a field selector, page by page, and returns what `keep` makes of them. Return only what is
/// needed, because there may be many thousand objects, and this may run for many requests.
pub async fn list<K, T>(
    api: &Api<K>,
    selector: Option<&str>,
    keep: impl FnMut(K) -> Option<T>,
) -> Result<Vec<T>, kube::Error>
where
    K: Resource + Clone + Debug + DeserializeOwned,
{
    list_with(&LISTS, api, selector, keep).await
}

/// As [`list`], with a permit of [`LISTS`] or [`LAST_LISTS`].
pub async fn list_with<K, T>(
    permits: &Semaphore,
    api: &Api<K>,
    selector: Option<&str>,
    mut keep: impl FnMut(K) -> Option<T>,
) -> Result<Vec<T>, kube::Error>
where
    K: Resource + Clone + Debug + DeserializeOwned,
{
    // The semaphores are never closed.
    let _permit = permits.acquire().await.ok();
    let mut page = ListParams::default().limit(PAGE);
    page.field_selector = selector.map(str::to_owned);
    let mut kept = Vec::new();
    loop {
        let list = timeout(PAGE_TIMEOUT, api.list(&page)).await;
        let list = list.map_err(|late| kube::Error::Service(late.into()))??;
        kept.extend(list.items.into_iter().filter_map(|mut object| {
            trim(&mut object);
            keep(object)
        }));
        match list.metadata.continue_.filter(|token| !token.is_empty()) {
            Some(token) => page.continue_token = Some(token),
            None => return Ok(kept),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::test_api_server::TestApiServer;
    use futures::future::join_all;
    use ichor_crds::TalosMachine;
    use kube::ResourceExt;
    use serde_json::json;

    /// Returns a server with this number of machines, and access to them.
    fn machines(number: usize) -> (TestApiServer, Api<DynamicObject>) {
        let server = TestApiServer::new(Duration::from_millis(10));
        let names = (0..number).map(|number| {
            json!({
                "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine",
                "metadata": {"name": number.to_string(), "managedFields": [{"manager": "kubectl"}]},
            })
        });
        server.store(names.collect());
        let machines = api::<TalosMachine>(&server.client(), "ichor-system");
        (server, machines)
    }

    #[tokio::test(start_paused = true)]
    async fn every_page_is_read_and_at_most_two_lists_run_at_the_same_time() {
        let (server, machines) = machines(120);
        let lists = (0..16).map(|_| {
            list(&machines, None, |machine| {
                let last = machine.name_any() == "119";
                last.then(|| machine.managed_fields().len())
            })
        });
        for kept in join_all(lists).await {
            assert_eq!(kept.expect("a list"), [0]);
        }
        assert!(server.most_running() <= 2);
    }

    /// Otherwise, the reading of the machine would be too old, and its reset would never be sent.
    #[tokio::test(start_paused = true)]
    async fn the_last_lists_before_a_reset_do_not_wait_for_others() {
        let (_server, machines) = machines(500);
        let others = (0..20).map(|_| list(&machines, None, |machine| Some(machine.name_any())));
        let last = list_with(&LAST_LISTS, &machines, None, |machine| {
            Some(machine.name_any())
        });
        tokio::select! {
            biased;
            _ = join_all(others) => panic!("it waited for all others"),
            kept = last => assert_eq!(kept.expect("a list").len(), 500),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_page_without_an_answer_ends_the_list() {
        let (server, machines) = machines(1);
        server.hang(1);
        // Tests in other threads use the permits of other lists.
        let kept = list_with(&LAST_LISTS, &machines, None, |machine| {
            Some(machine.name_any())
        });
        let kept = timeout(PAGE_TIMEOUT * 2, kept).await;
        kept.expect("a time limit").expect_err("no response");
    }
}
