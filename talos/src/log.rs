//! Reads the logs of services and of the kernel. The role os:reader is enough.

use crate::class;
use crate::connection::Connection;
use crate::error::TalosError;
use crate::meter::Measured;
use crate::proto::common::Data;
use crate::proto::machine::{DmesgRequest, LogsRequest};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use tonic::{Response, Status, Streaming};

/// The value of `tail_lines` that asks Talos for the whole log.
const ALL_LINES: i32 = -1;

/// The stream of a log. Dropping it ends the call.
///
/// Make no other call on the same connection while the log is open. Unlike other calls, the stream
/// is not ended when the controller loses its leader lease.
pub struct Log {
    connection: Connection,
    method: &'static str,
    /// Whether the stream waits for new lines, in which case reading has no time limit.
    follows: bool,
    chunks: BoxStream<'static, Result<Data, Status>>,
    _call: Measured,
}

impl Connection {
    /// The names of the logs that [`Self::service_log`] can read.
    pub async fn log_names(&self) -> Result<Vec<String>, TalosError> {
        let mut client = self.machine();
        let answer = self.call("LogsContainers", self.usual(), client.logs_containers(()));
        let list = self.message("LogsContainers", answer.await?.into_inner().messages)?;
        Ok(list.ids)
    }

    /// Reads the last `tail` lines of a service's log. Without `tail`, reads all lines that Talos
    /// has kept since the boot.
    pub fn service_log(&self, id: &str, tail: Option<u32>, follow: bool) -> Log {
        let request = LogsRequest {
            namespace: "system".to_owned(),
            id: id.to_owned(),
            follow,
            tail_lines: tail
                .and_then(|lines| i32::try_from(lines).ok())
                .unwrap_or(ALL_LINES),
        };
        let mut client = self.machine();
        self.log("Logs", follow, async move { client.logs(request).await })
    }

    /// Reads the log of the kernel. With `with_past`, Talos first sends all earlier lines. It
    /// cannot send only the last few.
    pub fn kernel_log(&self, with_past: bool, follow: bool) -> Log {
        let request = DmesgRequest {
            follow,
            tail: !with_past,
        };
        let mut client = self.machine();
        self.log("Dmesg", follow, async move { client.dmesg(request).await })
    }

    /// Wraps a call as a [`Log`]. Talos does not respond until it has a first line to send, so the
    /// call is awaited as part of the stream, and not here.
    fn log(
        &self,
        method: &'static str,
        follows: bool,
        call: impl Future<Output = Result<Response<Streaming<Data>>, Status>> + Send + 'static,
    ) -> Log {
        let answer = stream::once(call).map_ok(Response::into_inner);
        Log {
            connection: self.clone(),
            method,
            follows,
            chunks: answer.try_flatten().boxed(),
            _call: self.meter().begin(),
        }
    }
}

impl Log {
    /// Returns the next bytes, which may end in the middle of a line, or `None` at the end of the
    /// log. No bytes are lost if the future is dropped.
    pub async fn chunk(&mut self) -> Result<Option<Vec<u8>>, TalosError> {
        // Earlier chunks are not kept, so they do not count toward the size limit of a response.
        // Flow control limits how much unread data can arrive.
        self.connection.meter().restart();
        let next = self.chunks.try_next();
        let next = if self.follows {
            next.await
        } else {
            let limited = tokio::time::timeout(self.connection.usual(), next).await;
            limited.unwrap_or_else(|_| Err(Status::deadline_exceeded("")))
        };
        let classify =
            |status| class::verified_status(self.connection.address(), self.method, &status);
        Ok(next.map_err(classify)?.map(|data| data.bytes))
    }
}
