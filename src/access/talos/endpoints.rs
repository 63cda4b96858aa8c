//! Reads the cluster endpoint from the running configurations of machines [endpoint-survives].

use super::machines::Machines;
use crate::access::clusters::Managed;
use futures::future::join_all;
use ichor_core::operations::preflight::RunningEndpoint;
use ichor_crds::TalosMachine;
use ichor_machineconfig::{Config, network};
use ichor_talos::Connection;
use kube::ResourceExt as _;
use std::collections::BTreeMap;
use tokio::sync::Semaphore;

/// Maximum number of machines that are read at the same time.
const CONCURRENT_READS: usize = 32;

impl Machines {
    /// Reads the cluster endpoint that each of these machines uses. The keys of the result are the
    /// machines' names.
    pub async fn endpoints(
        &self,
        cluster: &Managed,
        machines: &[&TalosMachine],
    ) -> BTreeMap<String, RunningEndpoint> {
        running_endpoints(machines, |machine| self.dial_unverified(cluster, machine)).await
    }
}

/// Reads the cluster endpoint that each machine uses, by the machine's name. `dial` must return a
/// connection with the role `os:admin`.
pub async fn running_endpoints<'a, Dial: Future<Output = Option<Connection>>>(
    machines: &[&'a TalosMachine],
    dial: impl Fn(&'a TalosMachine) -> Dial,
) -> BTreeMap<String, RunningEndpoint> {
    let slots = &Semaphore::new(CONCURRENT_READS);
    let dial = &dial;
    let mut reads = Vec::new();
    for &machine in machines {
        reads.push(async move {
            let _slot = slots.acquire().await;
            let endpoint = match Box::pin(dial(machine)).await {
                Some(connection) => {
                    let url = Box::pin(read_endpoint(&connection)).await;
                    url.map_or(RunningEndpoint::Unread, RunningEndpoint::Url)
                }
                None => RunningEndpoint::Silent,
            };
            (machine.name_any(), endpoint)
        });
    }
    join_all(reads).await.into_iter().collect()
}

async fn read_endpoint(connection: &Connection) -> Option<String> {
    let text = connection.configuration().await.ok()??;
    network::endpoint(&Config::parse(&text).ok()?).map(str::to_owned)
}
