//! Longhorn in a recorded cluster. The machine `worker` has the only replica of a volume, and `worker2` has room for it.

use super::site::Site;
use crate::operations::storage::Storage;
use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

const OBJECTS: &str = "nodes.longhorn.io,volumes.longhorn.io,replicas.longhorn.io";

fn storage(site: &Site) -> Result<Storage> {
    let plane = site
        .separate
        .as_ref()
        .context("Longhorn needs `separate`")?;
    Ok(Storage(plane.kubectl()))
}

/// Creates the objects for a recording.
pub async fn create(site: &Site) -> Result<()> {
    let storage = Storage::install(storage(site)?.0).await?;
    let holder = site.node("worker")?;
    storage.node(holder.name()).await?;
    storage.node(site.node("worker2")?.name()).await?;
    storage.volume("healthy").await?;
    storage.replica(1, holder.name()).await
}

/// Returns the objects as they are now.
pub async fn objects(site: &Site) -> Result<Vec<Value>> {
    let get = ["get", OBJECTS, "-n", "default", "-o", "json"];
    let mut list: Value = serde_json::from_str(&storage(site)?.0.run(&get).await?)?;
    let mut objects: Vec<Value> = serde_json::from_value(list["items"].take())?;
    for object in &mut objects {
        object["metadata"] = json!({"name": object["metadata"]["name"], "namespace": "default"});
    }
    Ok(objects)
}

/// Creates recorded objects.
pub async fn restore(site: &Site, objects: &[Value]) -> Result<()> {
    let storage = Storage::install(storage(site)?.0).await?;
    let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
    storage.0.apply(&list.to_string()).await.map(drop)
}

/// Whether a node of Longhorn is asked to give up its replicas.
pub async fn is_evacuating(site: &Site) -> Result<bool> {
    let objects = objects(site).await?;
    let is_asked = |object: &Value| object["spec"]["evictionRequested"] == true;
    Ok(objects.iter().any(is_asked))
}

/// Moves the replica, as Longhorn does. The wipe must have waited for this.
pub async fn evacuate(site: &Site) -> Result<()> {
    ensure!(is_evacuating(site).await?, "no evacuation is requested");
    let resets = site.node("worker")?.calls_of("Reset");
    ensure!(resets.is_empty(), "the last replica was wiped");
    let other = site.node("worker2")?;
    storage(site)?.replica(1, other.name()).await
}
