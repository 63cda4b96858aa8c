//! Reads request bodies within limits. A body over the limit is rejected before it is buffered, and all bodies together
//! use at most a fixed amount of memory [bounded-reviews]. Large bodies can use only a part of it, so that small ones
//! always fit.

use bytes::{Bytes, BytesMut};
use http::{HeaderMap, header};
use http_body_util::BodyExt;
use hyper::body::Body as _;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Bytes that all request bodies may use together.
const BUDGET_BYTES: usize = 32 << 20;
/// Bytes that all bodies may use together beyond the first [`LARGE`] bytes of each.
const LARGE_BYTES: usize = 24 << 20;
/// Size in bytes above which a body is large.
pub(crate) const LARGE: usize = 256 << 10;
/// Bytes per semaphore permit.
const UNIT: usize = 1 << 10;
/// Bytes reserved at a time for a body of several frames.
const CHUNK: usize = 16 * UNIT;

/// Why a body was not read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum BodyError {
    /// The body is longer than the limit.
    #[error("the body is longer than {0} bytes, the limit for a review")]
    TooLarge(usize),
    /// Other requests use all of the memory for bodies.
    #[error("too many large requests at once: try again")]
    Busy,
    /// The connection was closed.
    #[error("the body ended early")]
    Broken,
}

/// The memory for all bodies.
pub(crate) struct Budget {
    all: Arc<Semaphore>,
    large: Arc<Semaphore>,
}

impl Budget {
    fn new(all: usize, large: usize) -> Self {
        Self {
            all: Arc::new(Semaphore::new(all / UNIT)),
            large: Arc::new(Semaphore::new(large / UNIT)),
        }
    }
}

impl Default for Budget {
    fn default() -> Self {
        Self::new(BUDGET_BYTES, LARGE_BYTES)
    }
}

/// The permits that one body holds.
#[derive(Default)]
struct Share(Option<OwnedSemaphorePermit>);

impl Share {
    fn add(&mut self, of: &Arc<Semaphore>, bytes: usize) -> Result<(), BodyError> {
        let units = u32::try_from(bytes.div_ceil(UNIT)).map_err(|_| BodyError::Busy)?;
        let more = Arc::clone(of).try_acquire_many_owned(units);
        let more = more.map_err(|_| BodyError::Busy)?;
        match &mut self.0 {
            Some(permit) => permit.merge(more),
            None => self.0 = Some(more),
        }
        Ok(())
    }
}

/// A body with its permits.
pub(crate) struct Body {
    /// The only frame. Most reviews arrive in one, which needs no copy.
    single: Bytes,
    /// Several frames, copied together: many small frames would use much more memory than their bytes.
    chunks: Vec<BytesMut>,
    length: usize,
    /// Number of bytes that do not use the permits for large bodies.
    first: usize,
    held: [Share; 2],
}

impl Body {
    fn new(first: usize) -> Self {
        Self {
            single: Bytes::new(),
            chunks: Vec::new(),
            length: 0,
            first,
            held: Default::default(),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.length
    }

    /// Appends a frame.
    fn add(&mut self, budget: &Budget, data: Bytes) -> Result<(), BodyError> {
        let [all, large] = &mut self.held;
        let before = self.length;
        self.length += data.len();
        if self.length > self.first {
            large.add(&budget.large, self.length - before.max(self.first))?;
        }
        if before == 0 {
            all.add(&budget.all, data.len())?;
            self.single = data;
            return Ok(());
        }
        let first = std::mem::take(&mut self.single);
        if !first.is_empty() {
            *all = Share::default();
        }
        for mut data in [first, data] {
            while !data.is_empty() {
                let room = |chunk: &BytesMut| chunk.capacity() - chunk.len();
                if self.chunks.last().is_none_or(|chunk| room(chunk) == 0) {
                    all.add(&budget.all, CHUNK)?;
                    self.chunks.push(BytesMut::with_capacity(CHUNK));
                }
                if let Some(chunk) = self.chunks.last_mut() {
                    let part = data.split_to(room(chunk).min(data.len()));
                    chunk.extend_from_slice(&part);
                }
            }
        }
        Ok(())
    }

    /// Joins the chunks. While it copies them, the body uses twice its size.
    pub(crate) fn whole(mut self) -> Whole {
        let bytes = match self.chunks.as_mut_slice() {
            [] => self.single,
            [one] => one.split().freeze(),
            many => {
                let mut whole = BytesMut::with_capacity(self.length);
                for chunk in many {
                    whole.extend_from_slice(&std::mem::take(chunk));
                }
                whole.freeze()
            }
        };
        Whole {
            bytes,
            _held: self.held,
        }
    }
}

/// A body in one piece.
pub(crate) struct Whole {
    pub(crate) bytes: Bytes,
    _held: [Share; 2],
}

/// The value of the header Content-Length.
fn announced(headers: &HeaderMap) -> Option<usize> {
    headers
        .get(header::CONTENT_LENGTH)?
        .to_str()
        .ok()?
        .parse()
        .ok()
}

/// Reads a body of at most `limit` bytes. Bytes after the `first` ones use the permits for large bodies.
pub(crate) async fn read(
    budget: &Budget,
    headers: &HeaderMap,
    mut body: axum::body::Body,
    limit: usize,
    first: usize,
) -> Result<Body, BodyError> {
    if announced(headers).is_some_and(|length| length > limit)
        || body.size_hint().lower() > limit as u64
    {
        return Err(BodyError::TooLarge(limit));
    }
    let mut read = Body::new(first);
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|_| BodyError::Broken)?;
        let Ok(data) = frame.into_data() else {
            continue;
        };
        if data.is_empty() {
            continue;
        }
        if read.len() + data.len() > limit {
            return Err(BodyError::TooLarge(limit));
        }
        read.add(budget, data)?;
    }
    Ok(read)
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::stream;

    fn chunks(sizes: &[usize]) -> axum::body::Body {
        let parts: Vec<Result<Bytes, std::io::Error>> = sizes
            .iter()
            .map(|size| Ok(Bytes::from(vec![b'x'; *size])))
            .collect();
        axum::body::Body::from_stream(stream::iter(parts))
    }

    async fn read(
        budget: &Budget,
        headers: &HeaderMap,
        body: axum::body::Body,
        limit: usize,
    ) -> Result<Body, BodyError> {
        super::read(budget, headers, body, limit, LARGE).await
    }

    #[tokio::test]
    async fn bodies_are_read_up_to_the_limit() {
        let budget = Budget::default();
        let limit = LARGE + 10;
        for (sizes, want) in [
            (&[][..], Ok(0)),
            (&[3][..], Ok(3)),
            (&[3, 0, 4, 3][..], Ok(10)),
            (&[CHUNK - 3, 7, 1, CHUNK][..], Ok(2 * CHUNK + 5)),
            (&[LARGE, 10][..], Ok(limit)),
            (&[LARGE, 4, 7][..], Err(BodyError::TooLarge(limit))),
            (&[limit + 1][..], Err(BodyError::TooLarge(limit))),
        ] {
            let read = read(&budget, &HeaderMap::new(), chunks(sizes), limit).await;
            let bytes = read.map(|body| body.whole().bytes);
            let all = bytes
                .as_ref()
                .is_ok_and(|bytes| bytes.iter().all(|it| *it == b'x'));
            assert_eq!(all, want.is_ok(), "{sizes:?}");
            assert_eq!(bytes.map(|bytes| bytes.len()), want, "{sizes:?}");
        }
        assert_eq!(budget.all.available_permits(), BUDGET_BYTES / UNIT);
        assert_eq!(budget.large.available_permits(), LARGE_BYTES / UNIT);
    }

    #[tokio::test]
    async fn a_content_length_over_the_limit_is_rejected() {
        let mut headers = HeaderMap::new();
        headers.insert(header::CONTENT_LENGTH, http::HeaderValue::from_static("11"));
        let never =
            axum::body::Body::from_stream(stream::pending::<Result<Bytes, std::io::Error>>());
        let budget = Budget::default();
        let read = read(&budget, &headers, never, 10).await;
        assert_eq!(read.map(|_| ()), Err(BodyError::TooLarge(10)));
    }

    #[tokio::test]
    async fn all_bodies_share_one_budget() {
        let budget = Budget::new(2 * UNIT, 0);
        let none = HeaderMap::new();
        let held = read(&budget, &none, chunks(&[1500]), 4096).await;
        assert!(held.is_ok());
        let refused = read(&budget, &none, chunks(&[1]), 4096).await;
        assert_eq!(refused.map(|_| ()), Err(BodyError::Busy));
        drop(held);
        assert!(read(&budget, &none, chunks(&[1]), 4096).await.is_ok());
    }

    #[tokio::test]
    async fn large_bodies_leave_room_for_the_others() {
        let budget = Budget::new(4 * LARGE, LARGE);
        let (none, limit) = (HeaderMap::new(), 8 * LARGE);
        let held = read(&budget, &none, chunks(&[LARGE, LARGE]), limit).await;
        assert!(held.is_ok());
        let refused = read(&budget, &none, chunks(&[LARGE, 1]), limit).await;
        assert_eq!(refused.map(|_| ()), Err(BodyError::Busy));
        assert!(read(&budget, &none, chunks(&[LARGE]), limit).await.is_ok());
        // Bodies of slow kinds use the permits for large bodies from their first byte.
        let refused = super::read(&budget, &none, chunks(&[1]), limit, 0).await;
        assert_eq!(refused.map(|_| ()), Err(BodyError::Busy));
    }
}
