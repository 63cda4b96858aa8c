//! Finds the faults of a machine between two readings: its readiness now [notice-faults-early], and
//! the past exits of its kubelet [remember-restarts]. Each takes a single call.

use super::description::health;
use super::failure::ReadError;
use super::machines::{Machine, Machines};
use crate::access::clusters::Managed;
use ichor_certs::Role;
use ichor_core::machines::readiness_check::Response;
use ichor_talos::Stage;
use jiff::Timestamp;
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::timeout;

impl Machine {
    /// Reads when the kubelet has exited since its service was last started, the oldest first.
    pub(crate) async fn kubelet_exits(&self) -> Result<Vec<Timestamp>, ReadError> {
        Ok(self.connection.service_exits("kubelet").await?)
    }
}

impl Machines {
    /// Asks the machine at `address` on a new connection, which takes at most `limit`. Returns `None`
    /// if this process cannot ask, because it has no credential or is no longer the leader.
    pub async fn readiness(
        &self,
        cluster: &Managed,
        address: IpAddr,
        limit: Duration,
    ) -> Option<Response> {
        let credential = self
            .clusters
            .credential(cluster, address, Role::Reader)
            .ok()?;
        let call = async {
            let connection = self.dialer.connect(address, &credential).await?;
            Ok::<_, ReadError>(connection.readiness().await?)
        };
        let response = match timeout(limit, Box::pin(call)).await {
            Ok(Ok(Some(readiness))) if readiness.stage == Stage::Running => {
                Response::Running(Box::new(health(readiness)))
            }
            Ok(Ok(_)) => Response::NotRunning,
            Ok(Err(ReadError::Machine(_))) | Err(_) => Response::Missing,
            Ok(Err(ReadError::Transient(_))) => return None,
        };
        self.still_leads().ok()?;
        Some(response)
    }
}
