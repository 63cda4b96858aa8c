//! Lists of the API server of a cluster, page by page [read-every-page].

use super::{AccessRefused, NODES, Nodes};
use http::StatusCode;
use ichor_crds::text::bounded;
use kube::api::ListParams;
use kube::core::PartialObjectMeta;
use kube::core::Request;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use std::time::Duration;

/// Objects per page, unless the caller knows that they are small.
const PAGE: u32 = 50;
/// Time limit for all pages.
const TIMEOUT: Duration = Duration::from_mins(1);

#[derive(Deserialize)]
struct Page<T> {
    #[serde(default)]
    metadata: PageMetadata,
    items: Vec<T>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct PageMetadata {
    #[serde(rename = "continue")]
    next: Option<String>,
    #[serde(rename = "remainingItemCount")]
    remaining: Option<usize>,
}

/// Maximum number of Nodes that are listed.
pub(super) const NODES_MAX: usize = 20_000;

impl Nodes {
    /// Lists the names of the Nodes.
    pub async fn names(&self) -> Result<Vec<String>, AccessRefused> {
        let name = |node: PartialObjectMeta| Some(bounded(&node.metadata.name?, 253));
        let all = ListParams::default();
        self.list_all(NODES, all, NODES_MAX, name).await
    }

    /// Lists like [`Self::list`], but fails instead of returning a part.
    pub(super) async fn list_all<T: DeserializeOwned, K>(
        &self,
        path: &str,
        which: ListParams,
        max: usize,
        keep: impl FnMut(T) -> Option<K>,
    ) -> Result<Vec<K>, AccessRefused> {
        let kept = self.list(path, which, max + 1, keep).await?;
        if kept.len() > max {
            return Err(self.unavailable("a list is too long"));
        }
        Ok(kept)
    }

    /// Lists the objects at `path`, and returns what `keep` makes of them. Ends when about `enough` are kept. `keep` must return small values,
    /// because the API server may send objects of any size.
    pub(super) async fn list<T: DeserializeOwned, K>(
        &self,
        path: &str,
        which: ListParams,
        enough: usize,
        mut keep: impl FnMut(T) -> Option<K>,
    ) -> Result<Vec<K>, AccessRefused> {
        let pages = async {
            let limit = which.limit.unwrap_or(PAGE);
            let (mut params, mut kept) = (which.limit(limit), Vec::new());
            loop {
                let page: Page<T> = match (self.page(path, &params).await, params.limit) {
                    // Smaller pages may have an acceptable size.
                    (Err(AccessRefused::TooLarge(_)), Some(limit)) if limit > 1 => {
                        params.limit = Some(limit / 2);
                        continue;
                    }
                    (page, _) => page?,
                };
                kept.extend(page.items.into_iter().filter_map(&mut keep));
                params.continue_token = page.metadata.next.filter(|token| !token.is_empty());
                if params.continue_token.is_none() || kept.len() >= enough {
                    return Ok::<_, AccessRefused>(kept);
                }
            }
        };
        let pages = tokio::time::timeout(TIMEOUT, pages).await;
        pages.unwrap_or_else(|_| Err(self.unavailable("a list is too long")))
    }

    /// Returns the number of objects at `path` without reading them; `None` if the API server does not say it.
    pub(super) async fn count(&self, path: &str) -> Result<Option<usize>, AccessRefused> {
        let page: Page<IgnoredAny> = self.page(path, &ListParams::default().limit(1)).await?;
        let is_last = page.metadata.next.is_none_or(|token| token.is_empty());
        let remaining = page.metadata.remaining.or(is_last.then_some(0));
        Ok(remaining.map(|it| it + page.items.len()))
    }

    async fn page<T: DeserializeOwned>(
        &self,
        path: &str,
        params: &ListParams,
    ) -> Result<Page<T>, AccessRefused> {
        let (status, body) = self.send(Request::new(path).list(params)).await?;
        if status != StatusCode::OK {
            return Err(self.rejected(status, &body));
        }
        self.parse(&body)
    }
}
