//! Proves that a replica uses its stores: it admits an approved machine without a read from the API server. That review looks up clusters,
//! machines, reclaims, operations, patches and storages.

use crate::staleness::objects::{cluster, list, machine, object, patch, reclaim};
use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use ichor_crds::TalosMachine;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ControlPlane, Kubectl, Replica, eventually};
use kube::Api;
use kube::api::{ApiResource, DynamicObject, PostParams};
use serde_json::{Value, json};
use std::time::Instant;

const RUN: u8 = 9;
const NAME: &str = "probe";

/// One stored object of each kind, in a cluster that no test uses.
pub struct Probe {
    admin: Kubectl,
    machines: Api<DynamicObject>,
    objects: Vec<Value>,
}

impl Probe {
    /// Creates the objects. Another replica must admit them, because a replica does not trust its stores about what it has just admitted.
    pub async fn create(plane: &ControlPlane) -> Result<Self> {
        let node = json!({"name": format!("worker-{RUN}-1")});
        let reboot =
            json!({"clusterRef": {"name": NAME}, "kind": "reboot", "node": node, "paused": true});
        let volume = json!({"name": "probe", "diskSelector": {"match": "!system_disk"}, "minSize": "100GiB"});
        let storage = json!({"clusterRef": {"name": NAME}, "volumes": [volume]});
        let objects = vec![
            cluster(NAME, NAME),
            machine(RUN, 1, NAME),
            reclaim(NAME, &format!("10.60.{RUN}.20"), NAME),
            object("TalosOperation", NAME, &reboot),
            object("TalosStorage", NAME, &storage),
            patch(
                NAME,
                NAME,
                "machine:\n  sysctls:\n    vm.swappiness: \"10\"\n",
            ),
        ];
        let admin = plane.kubectl();
        admin.apply(&list(&objects)).await?;
        let kind = ApiResource::erase::<TalosMachine>(&());
        Ok(Self {
            admin,
            machines: Api::namespaced_with(plane.client().await?, NAMESPACE, &kind),
            objects,
        })
    }

    /// Waits until the replica admits a machine from its stores alone. It must be the only replica that gets requests.
    pub async fn wait_until_cached(&self, replica: &Replica) -> Result<()> {
        let approved: DynamicObject = serde_json::from_value(machine(RUN, 2, NAME))?;
        let dry_run = PostParams {
            dry_run: true,
            ..PostParams::default()
        };
        let begun = Instant::now();
        eventually("the replica to admit from its stores", async || {
            let before = reads(replica).await?;
            self.machines.create(&dry_run, &approved).await?;
            if reads(replica).await? == before {
                return Ok(Some(()));
            }
            // A store is used from a second after an event until `--cache-timeout` after it. With a short timeout, that may be over.
            let mark = begun.elapsed().as_millis().to_string();
            try_join_all(self.objects.iter().map(|stored| self.label(stored, &mark))).await?;
            Ok(None)
        })
        .await
    }

    /// Changes a label, so that the watch of the object's kind has an event.
    async fn label(&self, stored: &Value, mark: &str) -> Result<()> {
        let kind = stored["kind"].as_str().context("a kind")?;
        let name = stored["metadata"]["name"].as_str().context("a name")?;
        let change = json!({"metadata": {"labels": {NAME: mark}}});
        let changed = self.admin.merge(kind, name, &change, &[]).await?;
        ensure!(changed.ok, "{changed:?}");
        Ok(())
    }
}

/// Returns the number of GET requests that the replica has sent to the API server.
async fn reads(replica: &Replica) -> Result<u64> {
    let (_, metrics) = replica.controller.get("/metrics").await?;
    let mut total = 0_u64;
    for line in metrics.lines() {
        if line.starts_with("rest_client_requests_total") && line.contains("method=\"GET\"") {
            let (_, value) = line.rsplit_once(' ').context("a value")?;
            total += value.parse::<u64>()?;
        }
    }
    ensure!(
        total > 0,
        "the metrics show no reads, not even the first lists"
    );
    Ok(total)
}
