//! Reaches a port of real Pods through their API server.

use crate::controller::NAMESPACE;
use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};
use std::net::SocketAddr;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// A local port that leads each connection to the next Pod, until it is dropped.
#[derive(Debug)]
pub struct Forward {
    /// The local address.
    pub address: SocketAddr,
    /// The number of Pods.
    pub pods: usize,
    _task: JoinSet<()>,
}

impl Forward {
    /// Forwards to the Pods in Ichor's namespace that have a label, and are not being deleted.
    pub async fn start(client: Client, label: &str, port: u16) -> Result<Self> {
        let api: Api<Pod> = Api::namespaced(client, NAMESPACE);
        let mut found = api.list(&ListParams::default().labels(label)).await?.items;
        found.retain(|pod| pod.metadata.deletion_timestamp.is_none());
        ensure!(!found.is_empty(), "no Pod has the label {label}");
        let pods = found.len();
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            for pod in found.iter().cycle() {
                let Ok((local, _)) = listener.accept().await else {
                    return;
                };
                let relayed = relay(api.clone(), pod.name_any(), port, local);
                connections.spawn(async {
                    if let Err(error) = relayed.await {
                        eprintln!("the port-forward failed: {error:#}");
                    }
                });
            }
        });
        Ok(Self {
            address,
            pods,
            _task: task,
        })
    }
}

/// Each connection has its own port-forward, so a connection that the Pod resets ends no other.
async fn relay(api: Api<Pod>, pod: String, port: u16, mut local: TcpStream) -> Result<()> {
    let mut forward = api.portforward(&pod, &[port]).await?;
    let mut remote = forward.take_stream(port).context("no stream")?;
    // The client sees for itself how the connection has ended.
    tokio::io::copy_bidirectional(&mut local, &mut remote)
        .await
        .ok();
    forward.abort();
    Ok(())
}
