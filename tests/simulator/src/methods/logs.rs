//! The logs of services and of the kernel. Their first lines are invented, except those of the controllers.

use futures::{StreamExt as _, stream};
use prost::Message as _;
use tonic::Status;

use crate::node::{CONTROLLER_LOG, Node, State};
use crate::proto::{common, machine as pb};
use crate::resources::services;
use crate::serve::{Reply, Request};

const KERNEL: &str = "kernel";
/// Size of the chunks of a service's log, in bytes. The kernel's log has a message for each line.
const CHUNK: usize = 1024;

pub fn handle(node: &Node, request: &Request) -> Result<Reply, Status> {
    match request.method() {
        "Logs" => {
            let request: pb::LogsRequest = request.message()?;
            if !names(node).contains(&request.id) {
                let text = format!("log {:?} was not registered", request.id);
                return Err(Status::unknown(text));
            }
            let tail = usize::try_from(request.tail_lines).unwrap_or(usize::MAX);
            Ok(read(node, &request.id, tail, request.follow))
        }
        "Dmesg" => {
            let request: pb::DmesgRequest = request.message()?;
            let tail = if request.tail { 0 } else { usize::MAX };
            Ok(read(node, KERNEL, tail, request.follow))
        }
        _ => Ok(Reply::one(&pb::LogsContainersResponse {
            messages: vec![pb::LogsContainer {
                metadata: None,
                ids: names(node),
            }],
        })),
    }
}

fn names(node: &Node) -> Vec<String> {
    let services = services(node)
        .into_iter()
        .filter_map(|it| it.has_log().then_some(it.id));
    let all = services.chain([CONTROLLER_LOG]);
    all.map(str::to_owned).collect()
}

fn read(node: &Node, id: &str, tail: usize, follow: bool) -> Reply {
    let mut text = first_lines(node, id).into_bytes();
    let later = node.change(|state| {
        text.extend_from_slice(state.logs.read(id));
        follow.then(|| state.logs.follow(id))
    });
    let lines: Vec<_> = text.split_inclusive(|it| *it == b'\n').collect();
    let past = lines[lines.len().saturating_sub(tail)..].concat();
    let later = stream::unfold(later, |later| async {
        let mut later = later?;
        Some((later.recv().await?, Some(later)))
    });
    let is_kernel = id == KERNEL;
    let messages = stream::iter([past]).chain(later).flat_map(move |text| {
        let chunks: Vec<&[u8]> = if is_kernel {
            text.split_inclusive(|it| *it == b'\n').collect()
        } else {
            text.chunks(CHUNK).collect()
        };
        let data = chunks.into_iter().map(|bytes| common::Data {
            metadata: None,
            bytes: bytes.to_vec(),
        });
        stream::iter(
            data.map(|it| Ok(it.encode_to_vec().into()))
                .collect::<Vec<_>>(),
        )
    });
    Reply::Many(messages.boxed())
}

fn first_lines(node: &Node, id: &str) -> String {
    if id == CONTROLLER_LOG {
        return node.read(State::first_controller_lines);
    }
    let boot = jiff::Timestamp::from_second(node.read(|state| state.boot_time));
    let boot = boot.unwrap_or_default();
    if id != KERNEL {
        return format!("{boot} {id} is starting\n{boot} {id} has started\n");
    }
    let started = services(node)
        .into_iter()
        .map(|it| format!("starting {}", it.id));
    let lines = ["a simulated machine boots".to_owned()]
        .into_iter()
        .chain(started);
    let lines: Vec<_> = lines
        .map(|it| format!("kern:    info: [{boot}]: {it}\n"))
        .collect();
    lines.concat()
}
