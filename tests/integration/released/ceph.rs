//! Ceph in a recorded cluster. One OSD was down before the rollout, so the rollout's baseline has that warning with its count.

use super::site::Site;
use super::stored::Cluster;
use crate::operations::storage::Storage;
use anyhow::{Context as _, Result, ensure};
use ichor_ground::{Kubectl, eventually};
use serde_json::json;

/// The number of OSDs that are down while a release is recorded.
pub const DOWN_BEFORE: usize = 1;

fn kubectl(site: &Site) -> Result<Kubectl> {
    let plane = site.separate.as_ref().context("Ceph needs `separate`")?;
    Ok(plane.kubectl())
}

/// Installs the kinds, and lets Ceph report this number of OSDs as down.
pub async fn install(site: &Site, down: usize) -> Result<()> {
    Storage::install(kubectl(site)?).await?;
    report(site, down).await
}

/// Lets Ceph report this number of OSDs as down. The report is newer than any reboot.
async fn report(site: &Site, down: usize) -> Result<()> {
    let details = json!({"OSD_DOWN": {"message": format!("{down} osds down")}});
    let cluster = json!({
        "apiVersion": "ceph.rook.io/v1", "kind": "CephCluster", "metadata": {"name": "rook", "namespace": "default"},
        "status": {"ceph": {"health": "HEALTH_WARN", "details": details, "lastChecked": "2999-01-01T00:00:00Z"}},
    });
    kubectl(site)?.apply(&cluster.to_string()).await.map(drop)
}

impl Cluster {
    /// Checks that the rollout waits while Ceph is worse than its stored baseline. Then only the old warning stays.
    pub(super) async fn check_wait_for_ceph(&self) -> Result<()> {
        let stored = self
            .of_kind("TalosOperation")
            .find(|operation| operation["status"]["storageBaseline"].is_array())
            .context("the recording lacks a baseline")?;
        let worse = format!("OSD_DOWN ({})", DOWN_BEFORE + 1);
        eventually("the wait for Ceph", async || {
            let conditions = self.current(stored).await?["status"]["conditions"].to_string();
            ensure!(conditions.contains(&worse), "{conditions}");
            Ok(Some(()))
        })
        .await?;
        self.check_only_withdrawals()?;
        report(&self.site, DOWN_BEFORE).await
    }
}
