//! The Talos calls with which the command line defragments an etcd that is too full to store an
//! operation.

use super::database::{into_members, read_member};
use super::{ReadError, credential};
use anyhow::{Context as _, Result, anyhow};
use futures::future::join_all;
use ichor_certs::bundle::SecretsBundle;
use ichor_core::cluster::defragment::Members;
use ichor_talos::{Connection, Dialer, TalosError};
use std::collections::BTreeMap;
use std::net::IpAddr;
use tokio::sync::mpsc;

/// Reads and defragments the members of one etcd. Each call to a member uses the connection on
/// which [`Self::read`] last read that member [same-connection].
pub struct Defragmenter {
    dialer: Dialer,
    bundle: SecretsBundle,
    addresses: BTreeMap<String, IpAddr>,
    connections: BTreeMap<String, Connection>,
}

impl Defragmenter {
    /// Creates a defragmenter for the control planes in `addresses`, which maps their names to
    /// their addresses.
    pub fn new(dialer: Dialer, bundle: SecretsBundle, addresses: BTreeMap<String, IpAddr>) -> Self {
        Self {
            dialer,
            bundle,
            addresses,
            connections: BTreeMap::new(),
        }
    }

    /// Reads the member of each control plane on a new connection, and keeps these connections for
    /// the next calls.
    pub async fn read(&mut self) -> Result<Members> {
        let dialer = &self.dialer;
        let credential = &credential(&self.bundle)?;
        let reads = self.addresses.iter().map(async |(name, address)| {
            let read = async {
                let connection = dialer.connect(*address, credential).await?;
                Ok((read_member(name, &connection).await?, connection))
            };
            let answer: Result<_, ReadError> = Box::pin(read).await;
            answer.map_err(|error| format!("{name}: {}", error.message()))
        });
        let answers = join_all(reads).await;
        self.connections.clear();
        let mut results = Vec::new();
        for answer in answers {
            results.push(answer.map(|(member, connection)| {
                self.connections.insert(member.name.clone(), connection);
                member
            }));
        }
        Ok(into_members(results))
    }

    /// Sends the snapshot of a member to `parts`.
    pub async fn snapshot(&self, name: &str, parts: mpsc::Sender<Vec<u8>>) -> Result<()> {
        let connection = self.connection(name)?;
        connection.etcd_snapshot(parts).await.map_err(to_anyhow)
    }

    /// Defragments a member. With `forfeits_leadership`, the member first hands over its
    /// leadership. A failed handover is ignored, because it only costs an election.
    pub async fn defragment(&self, name: &str, forfeits_leadership: bool) -> Result<()> {
        let connection = self.connection(name)?;
        if forfeits_leadership {
            connection.etcd_forfeit_leadership().await.ok();
        }
        connection.etcd_defragment().await.map_err(to_anyhow)
    }

    /// Disarms the alarms of all members, with a call to the member `name`.
    pub async fn disarm(&self, name: &str) -> Result<()> {
        let connection = self.connection(name)?;
        connection.etcd_disarm_alarms().await.map_err(to_anyhow)
    }

    fn connection(&self, name: &str) -> Result<&Connection> {
        self.connections
            .get(name)
            .with_context(|| format!("{name} does not respond"))
    }
}

fn to_anyhow(error: TalosError) -> anyhow::Error {
    anyhow!(ReadError::from(error).message())
}
