//! What the controller does while it is interrupted: the request of a person, its end, and what the person does if a call was lost.

use crate::crash::Planes;
use crate::crash::calls::INSTALL;
use anyhow::Result;
use async_trait::async_trait;
use ichor_ground::{eventually, leftovers};
use ichor_simulator::{Action, Call, Fault, Fleet, NodeHandle};
use k8s_openapi::api::core::v1::Node;
use kube::Api;
use kube::api::{DeleteParams, ListParams};

/// The gRPC code FailedPrecondition, with which a node rejects a request while another sequence runs.
const BUSY: i32 = 9;

/// How a run ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The work is done.
    Done,
    /// A recorded call was lost [at-most-once]. A condition with this reason says how a person starts again.
    Lost(&'static str),
}

/// The work of the controller for one cluster.
#[async_trait(?Send)]
pub trait Work {
    /// Name of the cluster. The names of its machines begin with it.
    fn cluster(&self) -> &str;

    /// The machines.
    fn fleet(&self) -> &Fleet;

    /// Requests the work, and waits for its end, whatever happens to the controllers.
    async fn run(&self) -> Result<End>;

    /// Checks that the machines are in the state that `end` promises, and that no call was repeated.
    async fn check(&self, end: End) -> Result<()>;

    /// Does what a person has to do because of `reason`. Then the work must be done, and is checked again.
    async fn start_again(&self, reason: &'static str) -> Result<()>;

    /// Returns the machine `CLUSTER-SHORT`.
    fn node(&self, short: &str) -> Result<NodeHandle> {
        self.fleet().node(&format!("{}-{short}", self.cluster()))
    }

    /// Returns descriptions of the calls so far for each machine.
    fn calls(&self) -> Vec<(String, Vec<String>)> {
        let prefix = format!("{}-", self.cluster());
        let nodes = self.fleet().nodes().iter();
        nodes
            .map(|node| {
                let short = node.name().trim_start_matches(&prefix).to_owned();
                (short, node.calls().iter().map(describe).collect())
            })
            .collect()
    }
}

/// Describes a call by its method, and says whether a configuration only takes effect at the next boot, or never.
pub fn describe(call: &Call) -> String {
    let (method, request) = (call.name(), &call.request);
    if request["dry_run"] == true {
        format!("{method} (dry run)")
    } else if request["mode"] == "STAGED" {
        format!("{method} (staged)")
    } else if request["mode"] == "TRY" {
        format!("{method} (try)")
    } else if call.method.ends_with("LifecycleService/Upgrade") {
        INSTALL.to_owned()
    } else {
        method.to_owned()
    }
}

/// Makes a node reject the next call of a method.
pub fn reject_next(node: &NodeHandle, method: &str) {
    let rejection = Action::Refuse {
        code: BUSY,
        message: "another sequence is in progress".to_owned(),
    };
    node.fault(Fault::on(method, rejection).times(1));
}

/// Whether a call was rejected because of [`reject_next`].
pub fn is_rejected(call: &Call) -> bool {
    call.code.as_deref() == Some("FailedPrecondition")
}

/// Stops the machines and deletes all objects, so that the next run starts without them.
pub async fn clean_up(work: Box<dyn Work>, planes: &Planes) -> Result<()> {
    let plane = &*planes.replicas.plane;
    eventually("the deletion of all objects", async || {
        leftovers::delete_all(plane).await.map(Some)
    })
    .await?;
    let names: Vec<_> = work
        .fleet()
        .nodes()
        .iter()
        .map(NodeHandle::hostname)
        .collect();
    // The machines are stopped first, because they would register their Nodes again.
    drop(work);
    let how = DeleteParams::default();
    let nodes: Api<Node> = Api::all(plane.client().await?);
    nodes
        .delete_collection(&how, &ListParams::default())
        .await?;
    if let Some(shared) = planes.managed.get() {
        let own = format!("kubernetes.io/hostname in ({})", names.join(","));
        let nodes: Api<Node> = Api::all(shared.client().await?);
        nodes
            .delete_collection(&how, &ListParams::default().labels(&own))
            .await?;
    }
    Ok(())
}
