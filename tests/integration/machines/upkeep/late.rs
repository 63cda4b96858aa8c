//! Tests a controller whose own writes reach its store late.

use super::reasons::{NAME, PATCH, create, objects, start};
use super::{registered_in, set_spec};
use crate::common;
use anyhow::Result;
use ichor_crds::conditions::machine::{CHANGE_PENDING, CONVERGED};
use ichor_ground::interceptor::Interceptor;
use ichor_ground::proxy::Proxy;
use ichor_ground::{Controller, World, ensure_eq};
use serde_json::json;
use std::time::Duration;

/// The revert leads to the status that the store still has. Without an event, the machine is read again only after an hour here.
/// [steady-state-writes-nothing]
#[tokio::test]
async fn a_revert_that_overtakes_the_last_status_makes_the_machine_ready() -> Result<()> {
    let (plane, options) = World::exclusive(common::ichor()).await?;
    let options = options.with("--machine-watch-interval", "500ms");
    let mut controller = Controller::start(&plane, &options).await?;
    let cluster = start(&plane, ["cp"].into_iter(), registered_in(&plane)?).await?;
    let node = cluster.fleet.node("cp")?;
    let kubectl = plane.kubectl();
    create(&kubectl, objects(&cluster)?, cluster.fleet.nodes()).await?;
    cluster.gets_reason(&node, CONVERGED).await?;
    controller.kill_with_lease(&plane).await?;

    let interceptor = Interceptor::default();
    interceptor.lag_watches("/talosmachines", Duration::from_secs(5));
    let proxy = Proxy::start(&plane, interceptor.gate()).await?;
    let mut options = options.with("--machine-quiet-time", "1h");
    options.server = Some(proxy.url());
    let controller = Controller::start(&plane, &options).await?;
    let edited = PATCH.replace("vm.kept", "vm.other");
    for (patch, reason) in [(edited.as_str(), CHANGE_PENDING), (PATCH, CONVERGED)] {
        set_spec(&kubectl, "talosconfigpatch", NAME, &json!({"patch": patch})).await?;
        let reported = cluster.gets_reason(&node, reason).await;
        reported.map_err(|error| controller.explain(&error))?;
    }
    let status = cluster.stored(&node).await?.status.unwrap_or_default();
    ensure_eq!(status.config_hash, status.applied_hash);
    Ok(())
}
