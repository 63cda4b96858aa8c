//! EtcdSnapshot and EtcdRecover, as in `v1alpha1_server.go` of Talos.

use std::io::Cursor;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use prost::Message;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, BufWriter};
use tonic::Status;

use super::{empty, only_control_plane};
use crate::calls::Action;
use crate::data::{Upload, placeholder};
use crate::node::Node;
use crate::proto::common;
use crate::serve::{Reply, Request};

/// Number of bytes in a message of a snapshot.
const CHUNK: usize = 1024;
/// Number of bytes in one access to a file.
const BLOCK: usize = 1 << 20;

type Source = Box<dyn AsyncRead + Send + Unpin>;

/// Streams a snapshot of the cluster's data.
pub async fn download(node: &Arc<Node>) -> Result<Reply, Status> {
    let source: Source = if let Some(data) = node.etcd_data() {
        let opened = tokio::task::spawn_blocking(move || data.snapshot()).await;
        let file = opened.map_err(anyhow::Error::from).flatten();
        let file = file
            .map_err(|error| Status::unknown(format!("failed reading etcd snapshot: {error:#}")))?;
        Box::new(tokio::fs::File::from_std(file))
    } else {
        let (term, index) = node.with_etcd(|etcd| etcd.raft());
        Box::new(Cursor::new(placeholder(term, index)))
    };
    let reader = Reader {
        node: Arc::clone(node),
        fault: node.ledger.snapshot_fault(),
        source,
        sent: 0,
    };
    let blocks = stream::try_unfold(reader, Reader::next_block);
    let messages = blocks.map_ok(|block| {
        let message = |chunk: &[u8]| {
            let bytes = chunk.to_vec();
            let data = common::Data {
                metadata: None,
                bytes,
            };
            Ok(data.encode_to_vec().into())
        };
        stream::iter(block.chunks(CHUNK).map(message).collect::<Vec<_>>())
    });
    Ok(Reply::Many(messages.try_flatten().boxed()))
}

struct Reader {
    node: Arc<Node>,
    fault: Option<Action>,
    source: Source,
    sent: u64,
}

impl Reader {
    async fn next_block(mut self) -> Result<Option<(Vec<u8>, Self)>, Status> {
        if self.fault == Some(Action::HoldSnapshot { bytes: self.sent }) {
            self.fault = None;
            self.node.ledger.hold_snapshot();
            while self.node.ledger.holds_snapshot() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
        let left = match self.fault {
            Some(Action::CutSnapshot { bytes } | Action::HoldSnapshot { bytes }) => {
                bytes - self.sent
            }
            _ => u64::MAX,
        };
        let mut block = Vec::with_capacity(BLOCK);
        let mut part = (&mut self.source).take(left.min(BLOCK as u64));
        while part.read_buf(&mut block).await? > 0 {}
        if let Some(Action::FlipSnapshot { offset }) = self.fault
            && let Some(index) = offset.checked_sub(self.sent)
            && let Some(byte) = block.get_mut(usize::try_from(index).unwrap_or(usize::MAX))
        {
            *byte ^= 0xff;
        }
        self.sent += block.len() as u64;
        Ok((!block.is_empty()).then_some((block, self)))
    }
}

/// Stores a file on EPHEMERAL without any check. An incomplete upload leaves no file, not even the previous one.
pub async fn upload(node: &Node, request: &Request) -> Result<Reply, Status> {
    if !node.read(|state| state.runtime) {
        return Err(Status::failed_precondition(
            "etcd service is not ready for recovery yet",
        ));
    }
    only_control_plane(node, "etcd recover")?;
    node.change(|state| state.upload = None);
    let upload = Upload::new();
    let mut file = BufWriter::with_capacity(BLOCK, tokio::fs::File::create(&upload.0).await?);
    let mut messages = request.take_stream();
    while let Some(message) = messages.try_next().await? {
        let data = common::Data::decode(message).map_err(|error| {
            Status::internal(format!("grpc: error unmarshalling request: {error}"))
        })?;
        file.write_all(&data.bytes).await?;
    }
    file.flush().await?;
    node.change(|state| state.upload = Some(Arc::new(upload)));
    Ok(empty())
}
