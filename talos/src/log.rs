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

/// A log that is being read. Dropping it ends the call. Its connection must have no other call meanwhile, and no lease limits it.
pub struct Log {
    connection: Connection,
    method: &'static str,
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

    /// Reads the log of a service: its last `tail` lines, or all that Talos has kept of this boot.
    pub fn service_log(&self, id: &str, tail: Option<u32>, follow: bool) -> Log {
        let request = LogsRequest {
            namespace: "system".to_owned(),
            id: id.to_owned(),
            follow,
            tail_lines: tail.and_then(|it| i32::try_from(it).ok()).unwrap_or(-1),
        };
        let mut client = self.machine();
        self.log("Logs", follow, async move { client.logs(request).await })
    }

    /// Reads the log of the kernel. Talos sends either its whole past, or none of it.
    pub fn kernel_log(&self, with_past: bool, follow: bool) -> Log {
        let request = DmesgRequest {
            follow,
            tail: !with_past,
        };
        let mut client = self.machine();
        self.log("Dmesg", follow, async move { client.dmesg(request).await })
    }

    /// The answer begins only with the first line, so the call is a part of the stream.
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
    /// Returns the next bytes, which may end inside a line; `None` at the end. If the future is dropped, nothing is lost.
    pub async fn chunk(&mut self) -> Result<Option<Vec<u8>>, TalosError> {
        // Flow control limits what has arrived, so a log may have any size.
        self.connection.meter().restart();
        let next = self.chunks.try_next();
        let next = if self.follows {
            next.await
        } else {
            let limited = tokio::time::timeout(self.connection.usual(), next).await;
            limited.unwrap_or_else(|_| Err(Status::deadline_exceeded("")))
        };
        let failed =
            |status| class::verified_status(self.connection.address(), self.method, &status);
        Ok(next.map_err(failed)?.map(|data| data.bytes))
    }
}
