//! The calls with which the command line defragments an etcd that is too full to store an operation.

use super::database::{collect, read_member};
use super::{ReadError, credential};
use anyhow::{Context as _, Result, anyhow};
use futures::future::join_all;
use ichor_certs::bundle::SecretsBundle;
use ichor_core::cluster::defragment::Members;
use ichor_talos::{Connection, Dialer, TalosError};
use std::collections::BTreeMap;
use std::net::IpAddr;
use tokio::sync::mpsc;

/// Reads and defragments the members of one etcd. Each call uses the connection of the last reading [same-connection].
pub struct Defragmenter {
    dialer: Dialer,
    bundle: SecretsBundle,
    addresses: BTreeMap<String, IpAddr>,
    connections: BTreeMap<String, Connection>,
}

impl Defragmenter {
    /// `addresses` has the control planes by their names.
    pub fn new(dialer: Dialer, bundle: SecretsBundle, addresses: BTreeMap<String, IpAddr>) -> Self {
        Self {
            dialer,
            bundle,
            addresses,
            connections: BTreeMap::new(),
        }
    }

    /// Asks all control planes.
    pub async fn read(&mut self) -> Result<Members> {
        let (dialer, credential) = (&self.dialer, &credential(&self.bundle)?);
        let asked = self.addresses.iter().map(async |(name, address)| {
            let read = async {
                let connection = dialer.connect(*address, credential).await?;
                Ok((read_member(name, &connection).await?, connection))
            };
            let answer: Result<_, ReadError> = Box::pin(read).await;
            answer.map_err(|error| format!("{name}: {}", error.message()))
        });
        let answers = join_all(asked).await;
        self.connections.clear();
        let mut results = Vec::new();
        for answer in answers {
            results.push(answer.map(|(member, connection)| {
                self.connections.insert(member.name.clone(), connection);
                member
            }));
        }
        Ok(collect(results))
    }

    /// Sends the snapshot of a member to `parts`.
    pub async fn snapshot(&self, name: &str, parts: mpsc::Sender<Vec<u8>>) -> Result<()> {
        let connection = self.connection(name)?;
        connection.etcd_snapshot(parts).await.map_err(described)
    }

    /// Defragments a member. If it `forfeits` its leadership in vain, that only costs an election.
    pub async fn defragment(&self, name: &str, forfeits: bool) -> Result<()> {
        let connection = self.connection(name)?;
        if forfeits {
            connection.etcd_forfeit_leadership().await.ok();
        }
        connection.etcd_defragment().await.map_err(described)
    }

    /// Disarms all alarms through a member.
    pub async fn disarm(&self, name: &str) -> Result<()> {
        let connection = self.connection(name)?;
        connection.etcd_disarm_alarms().await.map_err(described)
    }

    fn connection(&self, name: &str) -> Result<&Connection> {
        let connection = self.connections.get(name);
        connection.with_context(|| format!("{name} does not respond"))
    }
}

fn described(error: TalosError) -> anyhow::Error {
    anyhow!(ReadError::from(error).message())
}
